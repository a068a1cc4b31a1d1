//! Converts objects from JSON to the protobuf encoding of Kubernetes.

use chrono::DateTime;
use prost::encoding::encode_varint;
use serde_json::Value;

const SCHEMA: &str = include_str!("schema.txt");

/// Appends the start of a field that has a length.
pub fn begin_field(number: u64, length: usize, out: &mut Vec<u8>) {
    encode_varint((number << 3) | 2, out);
    encode_varint(length as u64, out);
}

/// Returns the size of a field that has a length, and a number below 16.
pub fn field_size(length: usize) -> usize {
    1 + prost::length_delimiter_len(length) + length
}

/// Returns a field that has a length.
pub fn field(number: u64, content: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    begin_field(number, content.len(), &mut out);
    out.extend_from_slice(content);
    out
}

fn integer(number: u64, value: u64) -> Vec<u8> {
    let mut out = Vec::new();
    encode_varint(number << 3, &mut out);
    encode_varint(value, &mut out);
    out
}

/// Returns the start of an envelope, which an object of this length must follow.
pub fn begin_envelope(version: &str, kind: &str, length: usize) -> Vec<u8> {
    let names = [field(1, version.as_bytes()), field(2, kind.as_bytes())].concat();
    let mut out = [b"k8s\0".to_vec(), field(1, &names)].concat();
    begin_field(2, length, &mut out);
    out
}

/// Encodes an object as the message of this name in `schema.txt`.
pub fn message(name: &str, object: &Value) -> Vec<u8> {
    let mut out = Vec::new();
    for line in SCHEMA
        .lines()
        .filter_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
    {
        let mut words = line.split(' ');
        let value = &object[words.next().expect("a field")];
        let number = words
            .next()
            .and_then(|word| word.parse().ok())
            .expect("a number");
        out.extend(encode(number, words.next().unwrap_or_default(), value));
    }
    out
}

fn encode(number: u64, of_type: &str, value: &Value) -> Vec<u8> {
    match (value, of_type) {
        (Value::Null, _) => Vec::new(),
        (Value::Bool(flag), _) => integer(number, u64::from(*flag)),
        (Value::Number(value), _) => integer(number, value.as_u64().expect("an integer")),
        (Value::String(text), "Time") => {
            let seconds = DateTime::parse_from_rfc3339(text)
                .expect("a time")
                .timestamp();
            field(number, &integer(1, seconds.unsigned_abs()))
        }
        (Value::String(text), "Quantities") => field(number, &field(1, text.as_bytes())),
        (Value::String(text), _) => field(number, text.as_bytes()),
        (Value::Array(items), _) => items
            .iter()
            .flat_map(|item| encode(number, of_type, item))
            .collect(),
        (Value::Object(entries), "Texts" | "Quantities") => {
            let entry = |(key, value): (&String, &Value)| {
                field(
                    number,
                    &[field(1, key.as_bytes()), encode(2, of_type, value)].concat(),
                )
            };
            entries.iter().flat_map(entry).collect()
        }
        (Value::Object(_), "Json") => field(number, &field(1, value.to_string().as_bytes())),
        (Value::Object(_), _) => field(number, &message(of_type, value)),
    }
}
