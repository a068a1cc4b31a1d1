//! JSON schemas of the configuration: of the usual form of each value, and of every
//! [spelling](super::spelling). They cannot check the range of a value that is written as a string.

use ipam_objects::text::DURATION_UNITS;
use serde_json::{Map, Value, json};

use super::keys::{KEYS, Key, ValueKind};
use super::show::plain;
use super::spelling::{LEVELS, UP_TO};

/// Returns the schema of the file, with these types for sections and `key_schema` for each key.
pub(super) fn tree(types: &Value, key_schema: impl Fn(&Key) -> Value) -> Value {
    let section = |types: Value| json!({ "type": types, "additionalProperties": false, "properties": Map::new() });
    let mut root = section(json!("object"));
    root["properties"] = json!({
        "apiVersion": { "const": "ipam-operator/v1" },
        "kind": { "const": "OperatorConfig" },
    });
    for key in KEYS {
        let mut place = &mut root;
        let (above, name) = key.path.rsplit_once('.').unwrap_or(("", key.path));
        for part in above.split('.').filter(|p| !p.is_empty()) {
            place = &mut place["properties"][part];
            if place.is_null() {
                *place = section(types.clone());
            }
        }
        let mut schema = key_schema(key);
        schema["description"] =
            format!("{} Default: {}.", key.help, plain(&key.default_value())).into();
        place["properties"][name] = schema;
    }
    root
}

/// Returns the schema of the usual form of a key. Programs read its type, range and words.
pub(super) fn usual(key: &Key) -> Value {
    const GO_DURATION: &str = "^([0-9]+(\\.[0-9]+)?(ns|us|µs|ms|s|m|h))+$|^0$";
    match key.kind {
        ValueKind::Flag => json!({ "type": "boolean" }),
        ValueKind::OneOf(words) => json!({ "enum": words }),
        ValueKind::Group => {
            json!({ "enum": ["auto", "v1", "v3", "projectcalico.org/v3",
                "crd.projectcalico.org/v1"] })
        }
        ValueKind::Text | ValueKind::DnsName | ValueKind::Endpoint(true) => {
            json!({ "type": "string" })
        }
        ValueKind::LogLevel | ValueKind::Endpoint(false) => {
            json!({ "type": "string", "minLength": 1 })
        }
        ValueKind::Whole(least, most) => {
            json!({ "type": "integer", "minimum": least, "maximum": most })
        }
        ValueKind::Share(least, most) => {
            json!({ "type": "number", "minimum": least, "maximum": most })
        }
        ValueKind::Duration(_) if key.kind.check(&Value::Null).is_ok() => {
            json!({ "type": ["string", "null"], "pattern": GO_DURATION })
        }
        ValueKind::Duration(_) => json!({ "type": "string", "pattern": GO_DURATION }),
        ValueKind::Names | ValueKind::Cidrs => {
            json!({ "type": "array", "items": { "type": "string", "minLength": 1 } })
        }
        ValueKind::Allow => json!({
            "type": ["object", "null"],
            "additionalProperties": false,
            "required": ["upTo", "until"],
            "properties": {
                "upTo": { "type": "integer", "minimum": 1, "maximum": 1_000_000 },
                "until": { "type": "string", "format": "date-time" },
            },
        }),
    }
}

const NUMBER: &str = r"([0-9]+\.?[0-9]*|\.[0-9]+)";
const OCTET: &str = "(25[0-5]|2[0-4][0-9]|1[0-9]{2}|[1-9]?[0-9])";
const PORT: &str =
    "0*([0-9]{1,4}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])";
const LABEL: &str = "[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?";
const TIME: &str =
    r"[0-9]{4}(-[0-9]{2}){2}[Tt ][0-9]{2}(:[0-9]{2}){2}(\.[0-9]+)?([Zz]|[-+][0-9]{2}:[0-9]{2})";

/// Returns the schema of the strings that match a pattern, apart from the spaces around them.
fn string(pattern: &str) -> Value {
    json!({ "type": "string", "pattern": format!(r"^\s*({pattern})\s*$") })
}

/// Returns the schemas of the forms that a value of this kind may have.
pub(super) fn forms(kind: ValueKind) -> Vec<Value> {
    let list = |items: Value| vec![json!({ "type": "array", "items": items })];
    match kind {
        ValueKind::Flag | ValueKind::OneOf(_) | ValueKind::Group => words(kind),
        ValueKind::Text => vec![json!({ "type": "string" })],
        ValueKind::DnsName => {
            let mut name = string(&format!(r"({LABEL}(\.{LABEL})*)?"));
            name["maxLength"] = 253.into();
            vec![name]
        }
        ValueKind::Whole(least, most) => vec![
            json!({ "type": "integer", "minimum": least, "maximum": most }),
            string(r"\+?[0-9]+"),
        ],
        ValueKind::Share(least, most) => vec![
            json!({ "type": "number", "minimum": least, "maximum": most }),
            string(&format!(r"\+?{NUMBER}([Ee][-+]?[0-9]+)?\s*%?")),
        ],
        ValueKind::Duration(span) => {
            let units = DURATION_UNITS.map(|(names, _)| names.join("|")).join("|");
            let none = if span.none { "|null|" } else { "" };
            let text = string(&format!(r"\+?({NUMBER}\s*({units})\s*)+|\+?0{none}"));
            let zero = span.zero.then(|| json!({ "const": 0 }));
            [text].into_iter().chain(zero).collect()
        }
        ValueKind::Names => list(json!({ "type": "string", "minLength": 1 })),
        ValueKind::Cidrs => list(string(&cidr())),
        ValueKind::Allow => vec![json!({
            "type": "object",
            "additionalProperties": false,
            "required": ["upTo", "until"],
            "properties": { "upTo": { "anyOf": forms(UP_TO) }, "until": string(TIME) },
        })],
        ValueKind::Endpoint(may_be_off) => {
            let off = if may_be_off { "|" } else { "" };
            let hosts = format!(r"localhost|{}|\[{}(%[0-9]+)?\]", ipv4(), ipv6(7));
            vec![string(&format!("({hosts})?:{PORT}{off}"))]
        }
        ValueKind::LogLevel => {
            let level = any_case(LEVELS.concat());
            let directive = format!(r"\s*([-:\w][^=,]*(=\s*({level}|\+?0*[0-5])?\s*)?)?");
            // The syntax of spans and fields is left to the operator.
            let mut filter = string(&format!(r"{directive}(,{directive})*|.*\[.*"));
            filter["not"] = string("");
            vec![filter, json!({ "enum": [false, 0, 1, 2, 3, 4, 5] })]
        }
    }
}

/// Returns the forms of a kind with a fixed set of words.
fn words(kind: ValueKind) -> Vec<Value> {
    let words = kind.words();
    // YAML turns some words into booleans and numbers.
    let unquoted = words.iter().filter_map(|(word, _)| word.parse().ok());
    let mut values: Vec<Value> = Vec::new();
    for value in words.iter().map(|(_, value)| value.clone()).chain(unquoted) {
        if !values.contains(&value) {
            values.push(value);
        }
    }
    let spelled = string(&any_case(words.iter().map(|(word, _)| *word)));
    let boolean = matches!(kind, ValueKind::Flag).then(|| json!({ "type": "boolean" }));
    let forms = [json!({ "enum": values }), spelled];
    boolean.into_iter().chain(forms).collect()
}

/// Returns a pattern for these words in any case. The patterns of JSON schema have no flag for that.
fn any_case<'a>(words: impl IntoIterator<Item = &'a str>) -> String {
    let letter = |c: char| match c {
        'a'..='z' => format!("[{}{c}]", c.to_ascii_uppercase()),
        '.' => r"\.".into(),
        _ => c.into(),
    };
    let words = words.into_iter().map(|w| w.chars().map(letter).collect());
    words.collect::<Vec<String>>().join("|")
}

fn ipv4() -> String {
    format!(r"{OCTET}(\.{OCTET}){{3}}")
}

/// Returns a pattern for IPv6 addresses: eight groups, or at most `around` of them around `::`. The
/// last two may be written as an IPv4 address.
fn ipv6(around: usize) -> String {
    const GROUP: &str = "[0-9A-Fa-f]{1,4}";
    let last_two = format!(r"({GROUP}:{GROUP}|[0-9]{{1,3}}(\.[0-9]{{1,3}}){{3}})");
    let shortened = (0..=around).map(|after: usize| {
        let head = match (around - after).min(7) {
            0 => String::new(),
            most => format!("(({GROUP}:){{0,{}}}{GROUP})?", most - 1),
        };
        match after {
            0 => format!("{head}::"),
            1 => format!("{head}::{GROUP}"),
            _ => format!("{head}::({GROUP}:){{{}}}{last_two}", after - 2),
        }
    });
    let shortened: Vec<String> = shortened.collect();
    format!("(({GROUP}:){{6}}{last_two}|{})", shortened.join("|"))
}

fn cidr() -> String {
    // With a prefix length, the operator also takes octets that have leading zeros, and a `::` that
    // stands for no group.
    let padded = "(25[0-5]|2[0-4][0-9]|[01]?[0-9]{1,2})";
    let v4 = format!(r"{}|{padded}(\.{padded}){{3}}/(3[0-2]|[0-2]?[0-9])", ipv4());
    let length = "(12[0-8]|1[01][0-9]|0?[0-9]{1,2})";
    format!("{v4}|{}|{}/{length}", ipv6(7), ipv6(8))
}
