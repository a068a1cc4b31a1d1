//! Aliases of anchors in earlier items of a list, as PyYAML writes them for shared values. Items
//! are parsed separately, so each such alias is replaced by its value.

use std::collections::{BTreeSet, HashMap};

use memchr::memchr;
use serde_json::Value;

use crate::input::error::InputError;
use crate::input::limits::{ALIASES, OBJECT, too_aliased};
use crate::input::parse::value;
use crate::input::piece::TextFormat;
use crate::input::yaml::scan;

/// The anchors of the current document.
#[derive(Default)]
pub(super) struct Anchors {
    /// The value of each anchor as JSON, which has one line and so keeps the numbers of all lines.
    values: HashMap<String, String>,
    /// Length of the names and values.
    kept: usize,
    /// Length of all values that have replaced an alias, in any document.
    inserted: u64,
}

impl Anchors {
    /// Begins a document.
    pub fn clear(&mut self) {
        self.values = HashMap::new();
        self.kept = 0;
    }

    /// Returns the text with values in place of the aliases of earlier anchors, if it has any, and
    /// records its own anchors. `read` is the length of the input so far.
    pub fn resolve(
        &mut self,
        text: &str,
        form: TextFormat,
        read: u64,
    ) -> Result<Option<String>, InputError> {
        let has = |byte| memchr(byte, text.as_bytes()).is_some();
        if !(has(b'&') || !self.values.is_empty() && has(b'*')) {
            return Ok(None);
        }
        let mut own = BTreeSet::new();
        let mut resolved = String::new();
        let mut copied = 0;
        // The parser reports what exceeds a limit.
        for name in scan(text).unwrap_or_default() {
            let key = &text[name.bytes.clone()];
            if !name.is_alias {
                own.insert(key);
            } else if let Some(value) = self.values.get(key)
                && !own.contains(key)
            {
                resolved += &text[copied..name.bytes.start - 1];
                resolved += value;
                copied = name.bytes.end;
                self.inserted += value.len() as u64;
                if resolved.len() > OBJECT || self.inserted > ALIASES as u64 * read {
                    return Err(InputError::syntax(1, too_aliased()));
                }
            }
        }
        let resolved = (copied > 0).then(|| resolved + &text[copied..]);
        if !own.is_empty() {
            self.record(resolved.as_deref().unwrap_or(text), form, &own)?;
        }
        Ok(resolved)
    }

    /// Gets the values of anchors from the parser, by a list of their aliases after the text.
    fn record(
        &mut self,
        text: &str,
        form: TextFormat,
        names: &BTreeSet<&str>,
    ) -> Result<(), InputError> {
        let aliases: Vec<String> = names.iter().map(|name| format!("*{name} ")).collect();
        let aliases = aliases.join(",");
        let end = if text.ends_with('\n') { "" } else { "\n" };
        let indent = &text[..text.len() - text.trim_start_matches(' ').len()];
        let (extended, place) = match form {
            TextFormat::Entry(_) => (format!("{text}{end}{indent}- [{aliases}]"), "/1"),
            TextFormat::Document => (
                format!("{text}{end}{indent}<anchors>: [{aliases}]"),
                "/<anchors>",
            ),
            TextFormat::Flow => (format!("[{text}{end}, [{aliases}]]"), "/1"),
        };
        let whole = value(&extended, TextFormat::Document).unwrap_or_default();
        let mut values = whole
            .pointer(place)
            .and_then(Value::as_array)
            .into_iter()
            .flatten();
        for name in names {
            // If the text has an error, an earlier anchor of the same name must not take its place.
            let old = match values.next().map(Value::to_string) {
                Some(value) => {
                    self.kept += name.len() + value.len();
                    self.values.insert((*name).into(), value)
                }
                None => self.values.remove(*name),
            };
            self.kept -= old.map_or(0, |old| name.len() + old.len());
        }
        if self.kept > OBJECT {
            Err(InputError::syntax(1, too_aliased()))
        } else {
            Ok(())
        }
    }
}
