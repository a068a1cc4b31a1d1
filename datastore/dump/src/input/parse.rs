//! Parsing of the text of one object, within the limits. Lines are counted from the start of that
//! text.

use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;

use super::disguise::{NO_BREAK_SPACE, NO_BREAK_SPACES};
use super::encoding::BOM;
use super::error::InputError;
use super::lenient::{Budget, may_merge};
use super::limits::VALUES;
use super::noise::FENCE;
use super::piece::TextFormat;
use super::yaml::scan;

fn json(text: &str) -> Result<Value, serde_json::Error> {
    let mut reader = serde_json::Deserializer::from_str(text);
    let value = Budget::for_text(text).decode(&mut reader)?;
    reader.end().map(|()| value)
}

fn from_json_error(error: &serde_json::Error) -> InputError {
    InputError::syntax(error.line(), error.to_string())
}

fn from_yaml_error(error: &yaml_serde::Error) -> InputError {
    InputError::syntax(
        error.location().map_or(1, |at| at.line()),
        error.to_string(),
    )
}

/// Returns whether a text in flow style is meant to be JSON: its first key is in quotes.
fn is_json(text: &str) -> bool {
    text.starts_with(['{', '['])
        && text
            .trim_start_matches(['{', '[', ' ', '\t', '\r', '\n'])
            .starts_with('"')
}

/// Returns the first mistake in the start of a JSON value, other than that its end is missing.
pub(super) fn mistake_in_json(start: &str) -> Option<InputError> {
    let error = serde_json::from_str::<IgnoredAny>(start).err()?;
    (is_json(start) && !error.is_eof()).then(|| from_json_error(&error))
}

/// Parses a text into a value, with merge keys applied.
pub(crate) fn value(text: &str, form: TextFormat) -> Result<Value, InputError> {
    // The JSON parser is ten times as fast, and accepts escapes that the other does not.
    let as_json = match (form == TextFormat::Flow).then(|| json(text)) {
        Some(Ok(value)) => return Ok(value),
        Some(Err(e)) if e.is_data() => return Err(from_json_error(&e)),
        Some(Err(e)) if is_json(text) => Some(from_json_error(&e)),
        _ => None,
    };
    let as_yaml = scan(text).and_then(|_| {
        let reader = yaml_serde::Deserializer::from_str(text);
        let budget = match form {
            TextFormat::Entry(_) => Budget::for_entry(text),
            _ => Budget::for_text(text),
        };
        budget.decode(reader).map_err(|e| from_yaml_error(&e))
    });
    let explain = |error: InputError| {
        as_json
            .or_else(|| wrong_space_near(text, error.line))
            .unwrap_or(error)
    };
    match (as_yaml.map_err(explain)?, form) {
        (Value::Array(mut entries), TextFormat::Entry(_)) => match entries.pop() {
            Some(value) if entries.is_empty() => Ok(value),
            _ => Err(InputError::syntax(
                1,
                "the items of this list are not on lines of their own",
            )),
        },
        (value, _) => Ok(value),
    }
}

/// Parses a text directly into a type, which is faster if the type skips most fields. Returns
/// `None` if that fails, or if only [`value`] can parse the text correctly and within the limits.
pub(crate) fn typed<T: DeserializeOwned>(text: &str, form: TextFormat) -> Option<T> {
    // Only a text of this length can have too many values, and a type does not count them.
    if text.len() > VALUES {
        return None;
    }
    if form == TextFormat::Flow {
        match serde_json::from_str(text) {
            Err(e) if e.is_syntax() => {}
            parsed => return parsed.ok(),
        }
    }
    if may_merge(text) || scan(text).ok()?.iter().any(|name| name.is_alias) {
        return None;
    }
    match form {
        TextFormat::Entry(_) => yaml_serde::from_str(text).ok().map(|[only]: [T; 1]| only),
        _ => yaml_serde::from_str(text).ok(),
    }
}

/// Returns a text if a JSON parser alone reads it as [`value`] does, or not at all.
pub(crate) fn plain_json(text: &str, form: TextFormat) -> Option<&str> {
    let has_merge_key = || memchr::memchr(b'<', text.as_bytes()).is_some() && text.contains("<<");
    (form == TextFormat::Flow && text.len() <= VALUES && !has_merge_key()).then_some(text)
}

/// Parses the documents of a short text that are not empty.
pub(crate) fn documents(text: &str) -> Result<Vec<Value>, InputError> {
    let text = text.trim_start_matches(BOM);
    if let Ok(value @ Value::Object(_)) = json(text) {
        return Ok(vec![value]);
    }
    yaml_documents(text).map_err(|error| pasted_wrongly(text).unwrap_or(error))
}

/// Returns the first line of an invalid text that shows a mistake of copying and pasting.
fn pasted_wrongly(text: &str) -> Option<InputError> {
    let mistake = |line: &str| match line.trim_start_matches(' ') {
        text if text.starts_with(FENCE) => Some("this is a fence of Markdown: remove it"),
        text if text.starts_with(NO_BREAK_SPACE) => Some(NO_BREAK_SPACES),
        _ if is_json(text.trim_start()) => None,
        text => wrong_space(text),
    };
    let mut lines = text.lines().zip(1..);
    lines.find_map(|(line, number)| Some(InputError::syntax(number, mistake(line)?)))
}

/// Returns a wrong kind of space in the line of an error, or in the last line with content before
/// it. Elsewhere in an object, such a character may be part of a valid value.
fn wrong_space_near(text: &str, error_line: usize) -> Option<InputError> {
    let mut last_two = [None, None];
    for (line, number) in text.lines().zip(1..=error_line) {
        let content = line.trim_start_matches(' ');
        if !content.is_empty() && !content.starts_with('#') {
            last_two = [last_two[1], Some((content, number))];
        }
    }
    last_two
        .into_iter()
        .flatten()
        .find_map(|(content, number)| Some(InputError::syntax(number, wrong_space(content)?)))
}

/// Describes a tab or no-break space where YAML needs a space. `line` has no leading spaces.
fn wrong_space(line: &str) -> Option<&'static str> {
    if line.starts_with('\t') {
        Some("this line is indented with a tab: use spaces")
    } else if has_no_break_space_after_key(line) {
        Some("a no-break space follows the key: replace it with a space")
    } else {
        None
    }
}

fn has_no_break_space_after_key(line: &str) -> bool {
    line.split_once(':')
        .is_some_and(|(key, value)| !key.contains('#') && value.starts_with(NO_BREAK_SPACE))
}

fn yaml_documents(text: &str) -> Result<Vec<Value>, InputError> {
    scan(text)?;
    let budget = Budget::for_text(text);
    let mut documents = Vec::new();
    for document in yaml_serde::Deserializer::from_str(text) {
        let value = budget.decode(document).map_err(|e| from_yaml_error(&e))?;
        documents.extend((!value.is_null()).then_some(value));
    }
    Ok(documents)
}
