//! Reads a value of the configuration in any of its spellings. The file, flags and variables take
//! the same ones, and [`chart`](super::chart) gives them to Helm.

use ipam_objects::ApiGroup;
use ipam_objects::text::{
    BOOLEANS, duration, go_duration, integer, listen_address, network, share, time,
};
use serde_json::{Value, json};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

use super::keys::{ValueKind, go_text};

/// Range of the number of addresses in `brake.allow`.
pub(super) const UP_TO: ValueKind = ValueKind::Whole(1, 1_000_000);

/// Log levels, each with the names that Calico and other programs have for it. Helm reads an
/// unquoted `off` as false.
pub(super) const LEVELS: [&[&str]; 6] = [
    &["off", "none", "false"],
    &["error", "err", "fatal", "panic"],
    &["warn", "warning"],
    &["info"],
    &["debug"],
    &["trace"],
];

/// Returns a string, number or boolean as text, without the spaces around it.
fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.trim().into()),
        // Helm cannot tell 16.0 from 16.
        Value::Number(number) => Some(number.as_f64()?.to_string()),
        Value::Bool(flag) => Some(flag.to_string()),
        _ => None,
    }
}

impl ValueKind {
    /// Returns the words of a kind that has a fixed set, in lower case, each with its value.
    pub(super) fn words(self) -> Vec<(&'static str, Value)> {
        let own = |word: &&'static str| (*word, json!(word));
        let booleans = BOOLEANS.iter();
        let booleans = booleans.flat_map(|(value, words)| words.map(|word| (word, *value)));
        match self {
            Self::Flag => booleans.map(|(word, value)| (word, json!(value))).collect(),
            Self::OneOf(words) => {
                let mut all: Vec<_> = words.iter().map(own).collect();
                if words.contains(&"off") {
                    let means_off = booleans.filter(|(word, on)| !on && *word != "off");
                    all.extend(means_off.map(|(word, _)| (word, json!("off"))));
                }
                all
            }
            Self::Group => {
                let names = [
                    "auto",
                    "v1",
                    "v3",
                    ApiGroup::V3.api_version(),
                    ApiGroup::V1.api_version(),
                ];
                names.iter().map(own).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Returns a value in its usual spelling; `None` if it is not permitted.
    pub(super) fn read(self, value: &Value) -> Option<Value> {
        let text = || scalar(value);
        let list_of = |is_valid: fn(&str) -> bool| {
            let mut items = value.as_array()?.iter();
            items
                .all(|item| item.as_str().is_some_and(is_valid))
                .then(|| value.clone())
        };
        match self {
            Self::Flag | Self::OneOf(_) | Self::Group => {
                let text = text()?.to_lowercase();
                let (_, meaning) = self.words().into_iter().find(|(word, _)| *word == text)?;
                Some(meaning)
            }
            // A number has lost its spelling: 1.10 has become 1.1.
            Self::Text => Some(value.as_str()?.trim().into()),
            Self::DnsName => {
                let name = value.as_str()?.trim();
                (name.is_empty() || is_dns_name(name)).then(|| name.into())
            }
            Self::Whole(least, most) => {
                let number = integer::<u64>(&text()?).ok()?;
                (least..=most).contains(&number).then(|| number.into())
            }
            Self::Share(least, most) => {
                let number = share(&text()?).ok()?;
                let usual = value.as_number().map_or(json!(number), |n| json!(n));
                (least..=most).contains(&number).then_some(usual)
            }
            Self::Duration(span) if value.is_null() => span.none.then_some(Value::Null),
            Self::Duration(span) => match text()?.as_str() {
                "" | "null" => span.none.then_some(Value::Null),
                text => {
                    let length = duration(text).ok().filter(|d| span.has(*d))?;
                    let is_go_syntax = go_duration(text).is_some();
                    Some(if is_go_syntax {
                        text.into()
                    } else {
                        go_text(length).into()
                    })
                }
            },
            Self::Names => list_of(|name| !name.is_empty()),
            Self::Cidrs => list_of(|cidr| network(cidr).is_some()),
            Self::Allow if value.is_null() => Some(Value::Null),
            Self::Allow => {
                let map = value.as_object().filter(|map| map.len() == 2)?;
                let until = map.get("until")?.as_str().filter(|t| time(t).is_ok())?;
                Some(json!({ "upTo": UP_TO.read(map.get("upTo")?)?, "until": until.trim() }))
            }
            Self::Endpoint(may_be_off) => match value.as_str()?.trim() {
                "" => may_be_off.then(|| "".into()),
                text => Some(listen_address(text).ok()?.to_string().into()),
            },
            // Only a string can name a module.
            Self::LogLevel => log_filter(&text()?)
                .filter(|filter| value.is_string() || stray_word(filter).is_none())
                .map(Value::from),
        }
    }
}

fn is_dns_name(text: &str) -> bool {
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let is_label =
        |label: &str| (1..=63).contains(&label.len()) && label.trim_matches('-') == label;
    text.len() <= 253
        && text
            .split('.')
            .all(|label| is_label(label) && label.chars().all(allowed))
}

/// Returns filter directives with the level names of tracing; `None` if they are invalid.
fn log_filter(text: &str) -> Option<String> {
    let level = |word: &str| {
        let lower = word.trim().to_lowercase();
        let known = LEVELS.iter().find(|names| names.contains(&lower.as_str()));
        known.map_or(word.trim(), |names| names[0]).to_owned()
    };
    let directive = |part: &str| match part.rsplit_once('=') {
        Some((target, word)) => format!("{}={}", target.trim(), level(word)),
        None => level(part),
    };
    let mut parts: Vec<String> = text.split(',').map(directive).collect();
    parts.retain(|part| !part.is_empty());
    // On its own, a word that is no level would select a module, and turn the rest of the log off.
    let has_level = parts.iter().any(|part| part.parse::<LevelFilter>().is_ok());
    if !has_level && stray_word(&parts.join(",")).is_some() {
        parts.insert(0, "info".into());
    }
    let filter = parts.join(",");
    (!text.is_empty() && EnvFilter::try_new(&filter).is_ok()).then_some(filter)
}

/// Returns a directive of a log filter that is a single word, but no level.
pub(super) fn stray_word(filter: &str) -> Option<&str> {
    let is_stray =
        |part: &&str| !part.contains(['=', '[', ']']) && part.parse::<LevelFilter>().is_err();
    filter.split(',').find(is_stray)
}
