//! Displays the effective configuration.

use std::fmt::Write as _;

use ipam_objects::text::one_line;
use ipam_objects::update::ControllerSettings;
use serde_json::{Value, json};

use super::keys::{KEYS, Key, go_text};
use super::{ValueSource, Values};

/// An entry of the effective configuration.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Line {
    /// Path of the key.
    pub key: &'static str,
    /// Effective value.
    pub value: Value,
    /// Source of the value.
    pub source: ValueSource,
    /// Remark on the value; empty if there is none.
    pub note: String,
}

/// Returns an entry for every key. If no grace period is configured, the setting of the cluster's
/// `KubeControllersConfiguration` takes its place.
pub(crate) fn lines(values: &Values, settings: Option<ControllerSettings>) -> Vec<Line> {
    let line = |key: &Key| {
        let (value, source) = values.get(key.path).clone();
        let note = values
            .notes
            .get(key.path)
            .map(ToString::to_string)
            .unwrap_or_default();
        let mut line = Line {
            key: key.path,
            value,
            source,
            note,
        };
        if key.path == "gc.leakGracePeriod"
            && line.value.is_null()
            && let Some(settings) = settings
        {
            let grace = settings.leak_grace.unwrap_or_default();
            line.value = go_text(grace).into();
            line.source = ValueSource::Cluster;
            if grace.is_zero() {
                line.note = "leaked addresses are released only on deleted nodes".into();
            }
        }
        line
    };
    KEYS.iter().map(line).collect()
}

/// Formats a value for people: a string without quotes, unless it is empty.
pub(super) fn plain(value: &Value) -> String {
    match value.as_str() {
        Some(text) if !text.is_empty() => text.into(),
        _ => value.to_string(),
    }
}

/// A longer value, such as a list of opt-outs, extends beyond its column. Rust panics if it has to
/// pad a text to more than 65,535 characters.
const MAX_VALUE_WIDTH: usize = 200;

/// Formats the entries as a text table.
pub(crate) fn table(lines: &[Line]) -> String {
    let rows: Vec<[String; 4]> = lines
        .iter()
        .map(|l| {
            [
                l.key.into(),
                one_line(&plain(&l.value)).into(),
                l.source.to_string(),
                l.note.clone(),
            ]
        })
        .collect();
    let head = ["KEY", "VALUE", "SOURCE", "NOTE"].map(str::to_owned);
    let width = |i: usize| {
        rows.iter()
            .chain([&head])
            .map(|r| r[i].chars().count())
            .max()
            .unwrap_or_default()
    };
    let key_width = width(0);
    let value_width = width(1).min(MAX_VALUE_WIDTH);
    let source_width = width(2);
    let mut out = String::new();
    for [key, value, source, note] in [&head].into_iter().chain(&rows) {
        let _ = write!(
            out,
            "{key:key_width$}  {value:value_width$}  {source:source_width$}  {note}"
        );
        out.truncate(out.trim_end().len());
        out.push('\n');
    }
    out
}

/// Formats the entries as a JSON list.
pub(crate) fn list(lines: &[Line]) -> Value {
    let object = |l: &Line| {
        let mut object = json!({ "key": l.key, "value": l.value, "source": l.source.to_string() });
        if !l.note.is_empty() {
            object["note"] = l.note.as_str().into();
        }
        object
    };
    lines.iter().map(object).collect()
}

/// Returns the JSON schema of the configuration file, with the usual form of each value.
pub(crate) fn schema() -> Value {
    super::schema::tree(&"object".into(), super::schema::usual)
}
