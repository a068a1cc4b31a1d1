//! What the Helm chart needs to accept the same configuration as the operator: a schema for the
//! syntax of values, and the data with which its templates check their ranges.

use ipam_objects::text::DURATION_UNITS;
use serde_json::{Map, Value, json};

use super::keys::{KEYS, Key, ValueKind};
use super::schema::{forms, tree};
use super::spelling::UP_TO;

/// Returns the schema of the value `config`.
pub fn schema() -> Value {
    let types = json!(["object", "null"]);
    let mut root = tree(&types, key_schema);
    root["type"] = types;
    root
}

fn key_schema(key: &Key) -> Value {
    let mut forms = forms(key.kind);
    // Null is how Helm removes a value. Without a mode, the chart chooses one.
    forms.push(match key.path {
        "mode" => json!({ "enum": [null, ""] }),
        _ => json!({ "type": "null" }),
    });
    // Helm prints this part when it refuses a value, and a pattern would tell the user nothing.
    let refusal = match key.kind {
        ValueKind::Flag => json!({ "enum": [true, false] }),
        ValueKind::OneOf(words) => json!({ "enum": words }),
        kind => json!({ "const": kind.expected() }),
    };
    json!({ "if": { "anyOf": forms }, "else": refusal })
}

/// Returns the content of `files/config.json`, which the templates interpret.
pub fn rules() -> Value {
    let mut keys = Map::new();
    let mut add_rule = |path: &str, kind: ValueKind, default: Value| {
        if let Some(mut rule) = rule(kind) {
            rule["expected"] = kind.expected().into();
            rule["default"] = default;
            keys.insert(path.to_owned(), rule);
        }
    };
    for key in KEYS {
        add_rule(key.path, key.kind, key.default_value());
    }
    add_rule("brake.allow.upTo", UP_TO, Value::Null);
    let mut units = Map::new();
    for (names, nanoseconds) in DURATION_UNITS {
        for name in names {
            units.insert((*name).to_owned(), json!(nanoseconds as u64));
        }
    }
    // The pods restart when one of these keys changes.
    let restart = KEYS.iter().filter(|key| !key.live);
    let restart = Map::from_iter(restart.map(|key| (key.path.to_owned(), key.default_value())));
    json!({ "keys": keys, "nanoseconds": units, "restart": restart })
}

/// Returns how a template reads a value; `None` if the schema is enough.
fn rule(kind: ValueKind) -> Option<Value> {
    Some(match kind {
        ValueKind::Flag | ValueKind::OneOf(_) | ValueKind::Group => {
            let words = kind.words().into_iter();
            let words = words.map(|(word, value)| (word.to_owned(), value));
            json!({ "type": "word", "words": Map::from_iter(words) })
        }
        ValueKind::Whole(least, most) => json!({ "type": "integer", "least": least, "most": most }),
        ValueKind::Share(least, most) => json!({ "type": "share", "least": least, "most": most }),
        ValueKind::Duration(span) => {
            json!({ "type": "duration", "least": span.least, "most": span.most, "zero": span.zero })
        }
        ValueKind::Endpoint(_) => json!({ "type": "address" }),
        ValueKind::Text | ValueKind::DnsName | ValueKind::LogLevel => json!({ "type": "text" }),
        ValueKind::Names | ValueKind::Cidrs | ValueKind::Allow => return None,
    })
}
