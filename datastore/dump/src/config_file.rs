//! The text of the operator's configuration file, which both programs read.

use std::io::Error;
use std::path::Path;

use serde_json::{Map, Value};

use crate::input::parse::documents;
use crate::input::read_config;

/// Reads a file, in any packing and encoding that a dump may have.
///
/// # Errors
/// The file cannot be read, is too long, or is not text.
pub fn read(path: &Path) -> Result<String, Error> {
    read_config(path)
}

/// Parses the text into its mapping, with YAML merge keys applied.
///
/// # Errors
/// The text is not one YAML mapping, repeats a key within a mapping, or exceeds a limit.
pub fn parse(text: &str) -> Result<Map<String, Value>, String> {
    let mut documents = documents(text).map_err(|error| {
        if error.message.contains(" at line ") {
            error.message
        } else {
            format!("line {}: {}", error.line, error.message)
        }
    })?;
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
