//! The text of the operator's configuration file, which both programs read.

use std::io::{Error, ErrorKind};
use std::path::Path;

use serde::Deserialize as _;
use serde_json::{Map, Value};

use crate::dump::Lenient;

/// Reads a file in UTF-8, or in UTF-16 with a byte order mark.
///
/// # Errors
/// The file cannot be read, or has another encoding.
pub fn read(path: &Path) -> Result<String, Error> {
    let invalid = |why: String| Error::new(ErrorKind::InvalidData, why);
    let bytes = std::fs::read(path)?;
    let unit: fn([u8; 2]) -> u16 = match bytes[..] {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => {
            return String::from_utf8(bytes).map_err(|e| {
                let valid = &e.as_bytes()[..e.utf8_error().valid_up_to()];
                let line = valid.split(|byte| *byte == b'\n').count();
                invalid(format!("line {line} is not UTF-8: save the file as UTF-8"))
            });
        }
    };
    let (pairs, rest) = bytes.as_chunks();
    let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
    let text = String::from_utf16(&units).ok().filter(|_| rest.is_empty());
    text.ok_or_else(|| invalid("the text is not valid UTF-16: save the file as UTF-8".into()))
}

/// Parses the text into its mapping, with YAML merge keys applied.
///
/// # Errors
/// The text is not one YAML mapping, or repeats a key within a mapping.
pub fn parse(text: &str) -> Result<Map<String, Value>, String> {
    let mut documents = Vec::new();
    for document in yaml_serde::Deserializer::from_str(text.trim_start_matches('\u{feff}')) {
        let Lenient(value) = Lenient::deserialize(document).map_err(|e| e.to_string())?;
        documents.extend((!value.is_null()).then_some(value));
    }
    match documents.pop() {
        _ if !documents.is_empty() => Err("must be one YAML document, but has several".into()),
        Some(Value::Object(map)) => Ok(map),
        _ => Err("must be a mapping of configuration keys".into()),
    }
}

/// Removes `apiVersion` and `kind` from the mapping, and returns what is wrong with them.
pub fn take_header(file: &mut Map<String, Value>) -> Vec<String> {
    let header = [
        ("apiVersion", "ipam-operator/v1"),
        ("kind", "OperatorConfig"),
    ];
    let wrong = |(name, want): (&str, &str)| match file.remove(name) {
        Some(found) if found == want => None,
        Some(found) => Some(format!("{name}: {found} is not {want}")),
        None => Some(format!("{name}: missing, must be {want}")),
    };
    header.into_iter().filter_map(wrong).collect()
}
