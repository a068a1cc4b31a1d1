//! Splitting of JSON into objects.
//!
//! A dump can have gigabytes. [`Splitter`] therefore finds the objects of a list by their brackets
//! alone, which is many times faster than a parser that reads from a stream. Everything else, with
//! an empty object in place of each one that was found, is then parsed as usual.

use std::fmt;
use std::io::BufRead;
use std::ops::Range;

use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use super::error::DumpError;
use super::piece::{Head, ObjectText, Piece, TextFormat};

/// Stands for an object that was passed on already.
const DONE: &str = "{}";

/// Name of the field that contains the objects of a list.
const ITEMS: &[u8] = b"items";

/// Passes every object of a JSON text to `each`, then the end of the document. The text starts at
/// the position `start` of the input.
pub(super) fn cut_json(
    name: &str,
    input: impl BufRead,
    start: u64,
    each: &mut impl FnMut(Piece<'_>) -> Result<(), DumpError>,
) -> Result<(), DumpError> {
    let mut give = |text: &str, bytes: Range<u64>| {
        each(Piece::Object(ObjectText {
            text,
            form: TextFormat::Json,
            line: 1,
            document: 0,
            bytes,
        }))
    };
    let splitter = Splitter {
        read: start,
        ..Splitter::default()
    };
    let (rest, end) = splitter.split(name, input, &mut give)?;
    let mut failed = None;
    // What is left is not a copy of the input, so its objects are only known to be in the whole.
    let mut give = |text: &str| give(text, start..end).map_err(|e| failed = Some(e)).is_ok();
    let mut reader = serde_json::Deserializer::from_str(&rest);
    let done = Top(&mut give)
        .deserialize(&mut reader)
        .and_then(|head| reader.end().map(|()| head));
    match (failed, done) {
        (Some(e), _) => Err(e),
        (None, done) => {
            let (head, metadata) = done.map_err(|e| DumpError::new(name, e.to_string()))?;
            each(Piece::Metadata(&metadata))?;
            each(Piece::End(head))
        }
    }
}

/// Finds the objects in the top-level array, or in the field `items` of the top-level object.
#[derive(Default)]
struct Splitter {
    /// Position in the input after the text that was read.
    read: u64,
    /// Number of open brackets.
    depth: usize,
    /// Number of open brackets directly inside the list of objects; 0 outside of the list.
    list: usize,
    in_string: bool,
    /// Whether the next character of a string is escaped.
    escaped: bool,
    /// Start of the last string in the top-level object.
    string: Vec<u8>,
    /// Whether the next value is that of the field `items`.
    of_items: bool,
    /// The current object, as far as read.
    object: Vec<u8>,
    /// The text without the objects.
    rest: Vec<u8>,
}

impl Splitter {
    /// Passes each object with its position to `give`. Returns the rest of the text, and the
    /// position of its end.
    fn split(
        mut self,
        name: &str,
        mut input: impl BufRead,
        give: &mut impl FnMut(&str, Range<u64>) -> Result<(), DumpError>,
    ) -> Result<(String, u64), DumpError> {
        let unreadable = |e: &dyn fmt::Display| DumpError::new(name, e.to_string());
        loop {
            let buffer = input.fill_buf().map_err(|e| unreadable(&e))?;
            if buffer.is_empty() {
                self.rest.append(&mut self.object);
                let rest = String::from_utf8(self.rest).map_err(|e| unreadable(&e))?;
                return Ok((rest, self.read));
            }
            let mut rest = buffer;
            while !rest.is_empty() {
                let inside = self.in_object();
                let (part, ends) = self.part(rest);
                let (text, after) = rest.split_at(part);
                rest = after;
                self.read += text.len() as u64;
                if inside || ends || self.in_object() {
                    self.object.extend_from_slice(text);
                } else {
                    self.rest.extend_from_slice(text);
                }
                if ends {
                    let object = std::str::from_utf8(&self.object).map_err(|e| unreadable(&e))?;
                    give(object, self.read - object.len() as u64..self.read)?;
                    self.object.clear();
                    self.rest.extend_from_slice(DONE.as_bytes());
                }
            }
            let read = buffer.len();
            input.consume(read);
        }
    }

    /// Returns whether the current position is inside an object of the list.
    fn in_object(&self) -> bool {
        self.list > 0 && self.depth > self.list
    }

    /// Returns the length of the text up to the next start or end of an object, and whether an
    /// object ends there.
    fn part(&mut self, text: &[u8]) -> (usize, bool) {
        let mut at = 0;
        while let Some(&byte) = text.get(at) {
            if self.in_string {
                at += self.string(&text[at..]);
                continue;
            }
            match byte {
                b'"' => {
                    self.in_string = true;
                    self.string.clear();
                }
                b':' if self.depth == 1 => self.of_items = self.string == ITEMS,
                b',' if self.depth == 1 => self.of_items = false,
                b'{' | b'[' => {
                    if self.list > 0 && self.depth == self.list && at > 0 {
                        // The text before the object is a part of its own.
                        return (at, false);
                    }
                    let opens_list = self.depth == 0 || self.depth == 1 && self.of_items;
                    self.depth += 1;
                    if byte == b'[' && opens_list && self.list == 0 {
                        self.list = self.depth;
                    }
                }
                b'}' | b']' => {
                    let inside = self.in_object();
                    self.depth = self.depth.saturating_sub(1);
                    if inside && !self.in_object() {
                        return (at + 1, true);
                    }
                    if self.depth < self.list {
                        self.list = 0;
                    }
                }
                _ => {}
            }
            at += 1;
        }
        (at, false)
    }

    /// Reads a string up to its end, and returns the number of bytes read.
    fn string(&mut self, text: &[u8]) -> usize {
        if std::mem::take(&mut self.escaped) {
            return 1;
        }
        let end = text.iter().position(|byte| matches!(byte, b'"' | b'\\'));
        let content = &text[..end.unwrap_or(text.len())];
        if self.depth == 1 && self.string.len() <= ITEMS.len() {
            let most = content.len().min(ITEMS.len() + 1);
            self.string.extend_from_slice(&content[..most]);
        }
        let Some(end) = end else {
            return text.len();
        };
        if text[end] == b'"' {
            self.in_string = false;
        } else {
            self.escaped = true;
            // A name with an escaped character is left to the parser.
            self.string.push(b'\\');
        }
        end + 1
    }
}

/// Visitor of a top-level object or array. Calls back with the text of every object and returns the
/// kind and `apiVersion` of the top level, with the metadata if that is a list.
struct Top<'a, F>(&'a mut F);

/// Visitor of the items of a list.
struct Items<'a, F>(&'a mut F);

impl<'de, F: FnMut(&str) -> bool> DeserializeSeed<'de> for Top<'_, F> {
    type Value = (Head, Value);
    fn deserialize<D: Deserializer<'de>>(self, d: D) -> Result<Self::Value, D::Error> {
        d.deserialize_any(self)
    }
}

impl<'de, F: FnMut(&str) -> bool> Visitor<'de> for Top<'_, F> {
    type Value = (Head, Value);

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or a list of objects")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, seq: A) -> Result<Self::Value, A::Error> {
        Items(self.0).visit_seq(seq).map(|()| Default::default())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let (mut rest, mut listed) = (serde_json::Map::new(), false);
        while let Some(key) = map.next_key::<String>()? {
            if key == "items" {
                map.next_value_seed(Items(self.0))?;
                listed = true;
            } else if rest.contains_key(&key) {
                return Err(serde::de::Error::custom(format!("duplicate key {key}")));
            } else {
                rest.insert(key, map.next_value()?);
            }
        }
        let text = |field: &str| rest.get(field).and_then(Value::as_str).map(str::to_owned);
        let head = Head {
            kind: text("kind"),
            api_version: text("apiVersion"),
        };
        if !listed {
            (self.0)(&Value::Object(rest).to_string());
            return Ok((head, Value::Null));
        }
        Ok((head, rest.remove("metadata").unwrap_or_default()))
    }
}

impl<'de, F: FnMut(&str) -> bool> DeserializeSeed<'de> for Items<'_, F> {
    type Value = ();
    fn deserialize<D: Deserializer<'de>>(self, d: D) -> Result<(), D::Error> {
        d.deserialize_any(self)
    }
}

impl<'de, F: FnMut(&str) -> bool> Visitor<'de> for Items<'_, F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of objects")
    }

    /// Accepts `null`, as which the API server may write an empty list.
    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<(), A::Error> {
        while let Some(item) = seq.next_element::<Box<RawValue>>()? {
            if item.get() != DONE && !(self.0)(item.get()) {
                return Err(serde::de::Error::custom("stopped"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    /// Splits a text that arrives in pieces of this size.
    fn objects(text: &str, size: usize) -> Result<Vec<String>, String> {
        let mut found = Vec::new();
        let input = std::io::BufReader::with_capacity(size, text.as_bytes());
        let done = cut_json("f", input, 0, &mut |piece| {
            if let Piece::Object(object) = piece {
                let there = &text[object.bytes.start as usize..object.bytes.end as usize];
                assert!(there == object.text || there == text, "{there}");
                found.push(object.text.to_owned());
            }
            Ok(())
        });
        done.map(|()| found).map_err(|e| e.to_string())
    }

    fn value() -> impl Strategy<Value = Value> {
        let text = prop_oneof![Just("items".to_owned()), "[\"\\\\{}\\[\\],:a\u{e9}]{0,6}"];
        let leaf = prop_oneof![
            any::<bool>().prop_map(Value::from),
            text.clone().prop_map(Value::from)
        ];
        leaf.prop_recursive(3, 20, 4, move |inner| {
            let fields = prop::collection::btree_map(text.clone(), inner.clone(), 0..4);
            prop_oneof![
                prop::collection::vec(inner, 0..4).prop_map(Value::from),
                fields.prop_map(|fields| fields
                    .into_iter()
                    .collect::<serde_json::Map<_, _>>()
                    .into()),
            ]
        })
    }

    proptest! {
        /// Whatever the objects contain, and wherever the input is interrupted.
        #[test]
        fn finds_the_objects_of_a_list(
            items in prop::collection::vec(prop::collection::btree_map("[a-c]|items", value(), 0..3), 0..4),
            other in value(),
            (pretty, size) in (any::<bool>(), 1usize..20),
        ) {
            let items: Vec<Value> = items.into_iter().map(|i| json!(i)).collect();
            let list = json!({ "before": other, "items": items, "kind": "List", "metadata": other });
            for whole in [list, Value::Array(items.clone())] {
                let text = if pretty { format!("{whole:#}") } else { whole.to_string() };
                let found = objects(&text, size).expect("valid");
                let found: Vec<Value> = found.iter().map(|o| o.parse().expect("valid")).collect();
                prop_assert_eq!(&found, &items);
            }
        }
    }

    #[test]
    fn lists_that_are_not_valid_json_are_refused() {
        for broken in [
            r#"{"items":[{"a":1} {"a":2}]}"#,
            r#"{"items":[{"a":1},]}"#,
            r#"{"items":[{"a":1}"#,
            r#"{"items":[{"a":1}]}}"#,
            r#"{"kind":"A","kind":"B"}"#,
        ] {
            assert!(objects(broken, 64).is_err(), "{broken}");
        }
        assert_eq!(objects(r#"{"items":null,"kind":"List"}"#, 64), Ok(vec![]));
        assert_eq!(
            objects(r#"{"items":[{},7]}"#, 64),
            Ok(vec!["{}".into(), "7".into()])
        );
    }
}
