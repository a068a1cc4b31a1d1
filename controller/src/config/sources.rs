//! Sources of configuration values. Flags take precedence over environment variables, these over
//! the configuration file, and the file over the defaults.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use ipam_dump::config_file;
use ipam_inspect::opt_outs::{OptOutKind, OptOutSettings};
use serde_json::{Map, Value};

use super::keys::{KEYS, Key, key};
use crate::compat::lease_grace_warning;

/// Source of a configuration value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ValueSource {
    /// A flag, by name.
    Flag(&'static str),
    /// An environment variable, by name.
    Variable(String),
    /// The configuration file, by path.
    File(String),
    /// The `KubeControllersConfiguration` of the cluster.
    Cluster,
    /// The built-in default.
    Default,
}

impl fmt::Display for ValueSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ValueSource::Flag(name) => write!(f, "flag --{name}"),
            ValueSource::Variable(name) => write!(f, "env {name}"),
            ValueSource::File(path) => write!(f, "file {path}"),
            ValueSource::Cluster => f.write_str("KubeControllersConfiguration/default"),
            ValueSource::Default => f.write_str("default"),
        }
    }
}

/// All problems of a configuration, one per line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.join("\n"))]
pub struct ConfigError(pub Vec<String>);

/// The values of all configuration keys, with their sources.
#[derive(Clone, Debug, PartialEq)]
pub struct Values {
    values: BTreeMap<&'static str, (Value, ValueSource)>,
    /// Remarks on individual keys.
    pub notes: BTreeMap<&'static str, Remark>,
    /// The opt-outs of the file. Their mistakes do not prevent a start, but suspend all writes.
    pub(super) opt_outs: OptOutSettings,
}

/// A remark on the value of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remark {
    /// The value of the file is overridden by a flag or variable.
    Overridden(ValueSource),
    /// The value is permitted, but not recommended.
    Unwise(String),
    /// The value in the file has changed and takes effect after a restart.
    NeedsRestart,
}

impl fmt::Display for Remark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Remark::Overridden(by) => write!(f, "the value in the file is overridden by {by}"),
            Remark::Unwise(why) => f.write_str(why),
            Remark::NeedsRestart => f.write_str("changed in the file, effective after a restart"),
        }
    }
}

/// Values given outside of the configuration file.
#[derive(Clone, Debug, Default)]
pub struct Overrides {
    /// Values of flags, by configuration key.
    pub flags: BTreeMap<&'static str, String>,
    /// Environment variables.
    pub variables: BTreeMap<String, String>,
}

impl Overrides {
    /// Returns the text that a flag, or else a variable, gives for a key.
    fn text_for(&self, key: &Key) -> Option<(&str, ValueSource)> {
        if let Some(text) = self.flags.get(key.path) {
            return Some((text, ValueSource::Flag(key.flag?)));
        }
        let name = key.variable()?;
        Some((self.variable(&name)?, ValueSource::Variable(name)))
    }

    /// Returns the value of a variable that is not empty.
    fn variable(&self, name: &str) -> Option<&str> {
        Some(self.variables.get(name)?.trim()).filter(|text| !text.is_empty())
    }

    /// Adds to `wrong` if Calico's own variable names a datastore other than Kubernetes.
    fn check_datastore_type(&self, wrong: &mut Vec<String>) {
        if let Some(datastore) = self.variable("DATASTORE_TYPE")
            && !datastore.eq_ignore_ascii_case("kubernetes")
        {
            wrong.push(format!(
                "DATASTORE_TYPE: {datastore:?} is not supported; the datastore must be kubernetes"
            ));
        }
    }

    /// Gives the key `datastore.apiGroup` the value of Calico's own variable, unless it names a
    /// group.
    fn apply_calico_group(
        &self,
        values: &mut BTreeMap<&'static str, (Value, ValueSource)>,
        wrong: &mut Vec<String>,
    ) {
        if let Some(group) = self.variable("CALICO_API_GROUP")
            && let Some((value, source)) = values.get_mut("datastore.apiGroup")
            && value == "auto"
        {
            if super::keys::group(group).is_none() {
                wrong.push(format!(
                    "CALICO_API_GROUP: {group:?} is neither projectcalico.org/v3 \
                     nor crd.projectcalico.org/v1"
                ));
            }
            *value = group.into();
            *source = ValueSource::Variable("CALICO_API_GROUP".into());
        }
    }
}

impl Values {
    /// Merges all sources.
    ///
    /// # Errors
    /// Returns all problems of the sources.
    pub fn gather(given: &Overrides, file: Option<(&str, &str)>) -> Result<Self, ConfigError> {
        let mut wrong = Vec::new();
        let mut merged = Self {
            values: BTreeMap::new(),
            notes: BTreeMap::new(),
            opt_outs: OptOutSettings::default(),
        };
        let mut in_file = BTreeMap::new();
        if let Some((path, text)) = file {
            match parse_file(text) {
                Ok(parsed) => {
                    merged.opt_outs = parsed.opt_outs;
                    for (key, value) in parsed.values {
                        in_file.insert(key, (value, ValueSource::File(path.into())));
                    }
                }
                Err(ConfigError(errors)) => {
                    wrong.extend(errors.into_iter().map(|e| format!("{path}: {e}")))
                }
            }
        }
        for key in KEYS {
            let (value, source) = merged.choose_value(key, given, in_file.remove(key.path));
            merged.insert_checked(key, &value, source, &mut wrong);
        }
        merged.note_lease_grace();
        merged.notes.extend(corrections(&merged.opt_outs));
        given.apply_calico_group(&mut merged.values, &mut wrong);
        given.check_datastore_type(&mut wrong);
        if wrong.is_empty() {
            Ok(merged)
        } else {
            Err(ConfigError(wrong))
        }
    }

    /// Returns the value of a key from the source that takes precedence, and notes if that
    /// overrides the file.
    fn choose_value(
        &mut self,
        key: &Key,
        given: &Overrides,
        in_file: Option<(Value, ValueSource)>,
    ) -> (Value, ValueSource) {
        let in_file = in_file.filter(|(value, _)| !value.is_null() || !key.may_be_blank());
        let Some((text, source)) = given.text_for(key) else {
            return in_file.unwrap_or_else(|| (key.default_value(), ValueSource::Default));
        };
        if in_file.is_some() {
            self.notes
                .insert(key.path, Remark::Overridden(source.clone()));
        }
        (text.into(), source)
    }

    /// Stores the value of a key. An invalid value is added to `wrong`, and stored as null.
    fn insert_checked(
        &mut self,
        key: &Key,
        value: &Value,
        source: ValueSource,
        wrong: &mut Vec<String>,
    ) {
        let path = key.path;
        let value = key.kind.read(value).unwrap_or_else(|| {
            let expected = key.kind.expected();
            wrong.push(format!("{path} ({source}): {value} is not {expected}"));
            Value::Null
        });
        if let Some(warning) = key.kind.warning(&value) {
            self.notes.entry(path).or_insert(Remark::Unwise(warning));
        }
        self.values.insert(path, (value, source));
    }

    /// Adds a remark if the grace of the Lease does not fit its duration.
    fn note_lease_grace(&mut self) {
        let (duration, _) = &self.values["leaderElection.leaseDuration"];
        let (grace, _) = &self.values["leaderElection.grace"];
        if let Some(why) = lease_grace_warning(duration, grace) {
            self.notes
                .insert("leaderElection.grace", Remark::Unwise(why));
        }
    }

    /// Returns the value of a key and its source.
    ///
    /// # Panics
    /// Panics if the key does not exist.
    pub fn get(&self, path: &str) -> &(Value, ValueSource) {
        self.values
            .get(path)
            .unwrap_or_else(|| panic!("unknown configuration key {path}"))
    }

    /// Resets keys that need a restart to their values in `running`, and returns the keys that
    /// differed.
    pub fn keep_until_restart(&mut self, running: &Self) -> Vec<&'static str> {
        let mut differ = Vec::new();
        for key in KEYS.iter().filter(|k| !k.live) {
            let before = running.get(key.path);
            if self.get(key.path).0 != before.0 {
                differ.push(key.path);
                self.notes.insert(key.path, Remark::NeedsRestart);
            }
            self.values.insert(key.path, before.clone());
        }
        differ
    }

    /// Returns the keys whose values differ from `before`.
    pub fn changed_from(&self, before: &Self) -> Vec<&'static str> {
        KEYS.iter()
            .map(|k| k.path)
            .filter(|path| self.get(path).0 != before.get(path).0)
            .collect()
    }
}

/// Returns a remark for each list of opt-outs with corrected entries.
fn corrections(opt_outs: &OptOutSettings) -> impl Iterator<Item = (&'static str, Remark)> {
    OptOutKind::ALL.into_iter().filter_map(|kind| {
        let own = opt_outs
            .corrections
            .iter()
            .filter(|(list, _)| *list == kind);
        let texts: Vec<&str> = own.map(|(_, text)| text.as_str()).collect();
        (!texts.is_empty()).then(|| (kind.key(), Remark::Unwise(texts.join("; "))))
    })
}

/// The content of a configuration file.
struct ParsedFile {
    /// The values as written, by key.
    values: BTreeMap<&'static str, Value>,
    opt_outs: OptOutSettings,
}

fn parse_file(text: &str) -> Result<ParsedFile, ConfigError> {
    let mut map = config_file::parse(text).map_err(|e| ConfigError(vec![e]))?;
    let mut wrong = config_file::take_header(&mut map);
    let mut values = BTreeMap::new();
    collect_values("", &map, &mut values, &mut wrong);
    let opt_outs = OptOutSettings::of(&map);
    for kind in OptOutKind::ALL {
        values
            .entry(kind.key())
            .and_modify(|list| *list = opt_outs.entries(kind).into());
    }
    if wrong.is_empty() {
        Ok(ParsedFile { values, opt_outs })
    } else {
        Err(ConfigError(wrong))
    }
}

/// Collects the values of the section at the path `above`, and of all sections in it.
fn collect_values(
    above: &str,
    map: &Map<String, Value>,
    values: &mut BTreeMap<&'static str, Value>,
    wrong: &mut Vec<String>,
) {
    for (name, value) in map {
        let path = if above.is_empty() {
            name.clone()
        } else {
            format!("{above}.{name}")
        };
        if let Some(key) = key(&path) {
            values.insert(key.path, value.clone());
            continue;
        }
        let prefix = format!("{path}.");
        let is_section = KEYS.iter().any(|key| key.path.starts_with(&prefix));
        // Without a space after its colon, a key and its value are one valid text in YAML.
        let text = if is_section {
            value.as_str()
        } else {
            Some(name.as_str())
        };
        if let Some(text) = text
            && text.contains('\u{a0}')
        {
            wrong.push(format!(
                "{path}: {text:?} has a no-break space: replace it with a space"
            ));
            continue;
        }
        if !is_section {
            wrong.push(format!(
                "{path}: unknown key; did you mean {}?",
                most_similar_key(&path)
            ));
            continue;
        }
        match value {
            Value::Object(section) => collect_values(&path, section, values, wrong),
            // All keys of the section may be commented out.
            Value::Null => {}
            _ => wrong.push(format!(
                "{path}: {value} is not a mapping of configuration keys"
            )),
        }
    }
}

/// Returns the most similar key or group of keys, as a suggestion for a misspelt one.
fn most_similar_key(path: &str) -> String {
    let groups = KEYS
        .iter()
        .flat_map(|k| k.path.match_indices('.').map(|(at, _)| &k.path[..at]))
        .collect::<BTreeSet<_>>();
    let all = KEYS.iter().map(|k| k.path).chain(groups);
    let score = |name: &&str| (strsim::normalized_damerau_levenshtein(name, path) * 1e6) as i64;
    all.max_by_key(score).unwrap_or_default().into()
}
