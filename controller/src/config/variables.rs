//! Warnings about environment variables that have the prefix of the operator, but no effect.

use super::Overrides;
use super::keys::KEYS;

const PREFIX: &str = "IPAM_OPERATOR_";

impl Overrides {
    /// Returns a warning for each unknown variable, with the nearest known name.
    pub fn unknown_variables(&self) -> Vec<String> {
        let unknown = |(variable, value): (&String, &String)| {
            let name = variable.strip_prefix(PREFIX)?;
            let is_known =
                name == "CONFIG" || KEYS.iter().any(|k| k.variable().as_ref() == Some(variable));
            (!is_known && !value.is_empty() && !is_service_link(variable, value))
                .then(|| format!("{variable}: unknown variable, ignored; {}", advice(name)))
        };
        self.variables.iter().filter_map(unknown).collect()
    }
}

/// Returns whether the kubelet sets this variable for a Service whose name begins with
/// `ipam-operator`.
fn is_service_link(variable: &str, value: &str) -> bool {
    let words: Vec<&str> = variable.split('_').collect();
    let is_port = |words: &[&str]| matches!(words, ["PORT", _, "TCP" | "UDP" | "SCTP"]);
    variable.ends_with("_SERVICE_HOST")
        || words.windows(2).any(|pair| pair == ["SERVICE", "PORT"])
        || words.windows(3).any(is_port)
        || (variable.ends_with("_PORT") && value.contains("://"))
}

/// Returns what to set instead of a variable, which is given without the prefix. Users derive names
/// from the keys of the file as well as from the flags.
fn advice(name: &str) -> String {
    let plain = |text: &str| text.replace(['_', '-', '.'], "").to_lowercase();
    let name = plain(name);
    if name == "dryrun" {
        return format!("did you mean {PREFIX}MODE=audit?");
    }
    let suggest = |variable: String| format!("did you mean {variable}?");
    let mut known = vec![("config", suggest(format!("{PREFIX}CONFIG")))];
    for key in KEYS {
        let only_in_file = || format!("{} can be set only in the configuration file", key.path);
        let advice = key.variable().map_or_else(only_in_file, suggest);
        let names = key.flag.into_iter().chain([key.path]);
        known.extend(names.map(|name| (name, advice.clone())));
    }
    let score = |known: &str| strsim::normalized_damerau_levenshtein(&plain(known), &name);
    let nearest = known
        .into_iter()
        .max_by(|a, b| score(a.0).total_cmp(&score(b.0)));
    nearest.map(|(_, advice)| advice).unwrap_or_default()
}
