//! Parser for the response to a list request, in JSON or protobuf. It returns items as their bytes
//! arrive, so a long list is never in memory as a whole.

use serde::Deserialize;
use serde_json::value::RawValue;

use crate::item::Item;
use crate::malformed::{LONGEST, Malformed};
use crate::protobuf::{ListParser, MAGIC, Schema};

/// The last items of a response, and its metadata.
#[derive(Debug)]
pub(crate) struct Page {
    pub items: Vec<Item>,
    pub end: PageEnd,
}

/// Metadata of a page.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PageEnd {
    /// Continue token of the next page; `None` on the last page.
    #[serde(rename = "continue")]
    pub next: Option<String>,
    /// Revision of the list.
    pub resource_version: String,
    /// Number of items after this page; unknown for a list with a selector.
    pub remaining_item_count: Option<u64>,
}

/// What was parsed and not yet returned.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    pub items: Vec<Item>,
    pub end: PageEnd,
}

/// What comes next in a response.
#[derive(Debug)]
enum Expected {
    Start,
    Field,
    FirstItem,
    Item,
    AfterField,
    End,
    Protobuf(ListParser),
}

/// Parser of one response.
#[derive(Debug)]
pub(crate) struct PageParser {
    schema: Option<Schema>,
    expected: Expected,
    /// Bytes that were received and not yet parsed.
    buffer: Vec<u8>,
    found: Progress,
    /// Whether a response in JSON has the key `items`.
    has_items: bool,
}

/// Splits a character from JSON text.
fn after(character: u8, text: &[u8]) -> Option<&[u8]> {
    text.trim_ascii_start().strip_prefix(&[character])
}

/// Splits a value from JSON text. Something must follow it, or a number might be incomplete.
fn value<'a, T: Deserialize<'a>>(text: &'a [u8]) -> Option<(T, &'a [u8])> {
    let mut values = serde_json::Deserializer::from_slice(text).into_iter();
    let value = values.next()?.ok()?;
    let rest = text.get(values.byte_offset()..)?;
    (!rest.is_empty()).then_some((value, rest))
}

impl PageParser {
    /// Creates a parser that also accepts protobuf if there is a schema.
    pub fn new(schema: Option<Schema>) -> Self {
        Self {
            schema,
            expected: Expected::Start,
            buffer: Vec::new(),
            found: Progress::default(),
            has_items: false,
        }
    }

    /// Adds the next bytes of the response. Returns the number of bytes that wait to be parsed.
    pub fn receive(&mut self, bytes: &[u8]) -> usize {
        self.buffer.extend_from_slice(bytes);
        self.buffer.len()
    }

    /// Returns the items that are complete.
    pub fn items(&mut self) -> Result<Vec<Item>, Malformed> {
        let mut buffer = std::mem::take(&mut self.buffer);
        let mut parsed = 0;
        while let Some(size) = self.step(&buffer[parsed..])? {
            parsed += size;
        }
        buffer.drain(..parsed);
        if buffer.len() > LONGEST {
            return Err(Malformed::ItemTooLong);
        }
        self.buffer = buffer;
        Ok(std::mem::take(&mut self.found.items))
    }

    /// Returns the revision of the list, if it was parsed. Custom resources have it after the items.
    pub fn revision(&self) -> Option<&str> {
        let revision = self.found.end.resource_version.as_str();
        (!revision.is_empty()).then_some(revision)
    }

    /// Returns the remaining items and the metadata, after the last byte of the response.
    pub fn finish(mut self) -> Result<Page, Malformed> {
        let items = self.items()?;
        let is_complete = match &self.expected {
            Expected::Protobuf(parser) => parser.is_complete() && self.buffer.is_empty(),
            Expected::End => self.has_items && self.buffer.trim_ascii().is_empty(),
            _ => false,
        };
        if !is_complete {
            return Err(Malformed::IncompleteList);
        }
        // A response without a revision is not from an API server, and its lack of items proves
        // nothing.
        let mut end = self.found.end;
        if end.resource_version.is_empty() {
            return Err(Malformed::NoRevision);
        }
        end.next = end.next.filter(|next| !next.is_empty());
        Ok(Page { items, end })
    }

    /// Parses the next piece. Returns its size, or `None` if `bytes` do not begin with a valid one.
    fn step(&mut self, bytes: &[u8]) -> Result<Option<usize>, Malformed> {
        match (&mut self.expected, self.schema) {
            (Expected::Protobuf(parser), _) => parser.step(bytes, &mut self.found),
            (Expected::Start, Some(schema)) if bytes.starts_with(MAGIC) => {
                self.expected = Expected::Protobuf(ListParser::new(schema));
                Ok(Some(MAGIC.len()))
            }
            _ => Ok(self.json(bytes).map(|(expected, rest)| {
                self.expected = expected;
                bytes.len() - rest.len()
            })),
        }
    }

    fn json<'a>(&mut self, text: &'a [u8]) -> Option<(Expected, &'a [u8])> {
        let either = |more: Expected, last: u8, then: Expected, text| {
            let more = after(b',', text).map(|rest| (more, rest));
            more.or_else(|| Some((then, after(last, text)?)))
        };
        match self.expected {
            Expected::Start => Some((Expected::Field, after(b'{', text)?)),
            Expected::Field => self.field(text),
            Expected::FirstItem => match text.trim_ascii_start() {
                [] => None,
                [b']', rest @ ..] => Some((Expected::AfterField, rest)),
                _ => Some((Expected::Item, text)),
            },
            Expected::Item => {
                let (item, rest) = value::<&RawValue>(text)?;
                let next = either(Expected::Item, b']', Expected::AfterField, rest)?;
                self.found.items.push(Item::Json(item.to_owned()));
                Some(next)
            }
            Expected::AfterField => either(Expected::Field, b'}', Expected::End, text),
            Expected::End | Expected::Protobuf(_) => None,
        }
    }

    fn field<'a>(&mut self, text: &'a [u8]) -> Option<(Expected, &'a [u8])> {
        let (name, rest) = value::<String>(text)?;
        let rest = after(b':', rest)?;
        self.has_items |= name == "items";
        let rest = match name.as_str() {
            "items" => match after(b'[', rest) {
                Some(rest) => return Some((Expected::FirstItem, rest)),
                // A typed API may encode an empty list as `null`.
                None => value::<()>(rest)?.1,
            },
            "metadata" => {
                let (end, rest) = value(rest)?;
                self.found.end = end;
                rest
            }
            _ => value::<&RawValue>(rest)?.1,
        };
        Some((Expected::AfterField, rest))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Parses a response that arrives in pieces of `size` bytes.
    pub fn parsed(
        body: &[u8],
        schema: Option<Schema>,
        size: usize,
    ) -> Result<(Vec<String>, PageEnd), Malformed> {
        let mut parser = PageParser::new(schema);
        let mut items = Vec::new();
        for piece in body.chunks(size) {
            parser.receive(piece);
            items.extend(parser.items()?);
        }
        let Page { items: rest, end } = parser.finish()?;
        let text = |item: Item| item.json().expect("JSON").to_string();
        Ok((items.into_iter().chain(rest).map(text).collect(), end))
    }

    #[test]
    fn items_and_metadata_come_in_any_order_and_in_any_pieces() {
        let end = |next: Option<&str>, revision: &str, remaining_item_count| PageEnd {
            next: next.map(Into::into),
            resource_version: revision.into(),
            remaining_item_count,
        };
        for (body, items, end) in [
            (
                r#"{"metadata":{"continue":"c","resourceVersion":"7"},"items":[-1.5e3,22],"n":10}"#,
                &["-1.5e3", "22"][..],
                end(Some("c"), "7", None),
            ),
            (
                " {\"items\" : [ {\"ä\":\"],\\\"\"}\n,[]\n],\"metadata\":{\"continue\":\"\",
                \"resourceVersion\":\"8\",\"remainingItemCount\":4} }\n",
                &["{\"ä\":\"],\\\"\"}", "[]"],
                end(None, "8", Some(4)),
            ),
            (
                r#"{"items":null,"metadata":{"resourceVersion":"9"}}"#,
                &[],
                end(None, "9", None),
            ),
            (
                r#"{"metadata":{"resourceVersion":"9"},"items":[ ]}"#,
                &[],
                end(None, "9", None),
            ),
        ] {
            for size in 1..=body.len() {
                let found = parsed(body.as_bytes(), Some(Schema::Pod), size).expect(body);
                assert!(found.0 == items && found.1 == end, "{size}: {found:?}");
            }
            for length in 0..body.trim_end().len() {
                assert!(parsed(&body.as_bytes()[..length], None, 7).is_err());
            }
        }
    }

    #[test]
    fn only_a_valid_response_with_a_revision_is_a_list() {
        let revision = r#""metadata":{"resourceVersion":"9"}"#;
        for broken in [
            "[]".into(),
            "{}".into(),
            r#"{"items":[]}"#.into(),
            r#"{"metadata":{"resourceVersion":""},"items":[]}"#.into(),
            format!("{{{revision}}}"),
            format!(r#"{{{revision},"items":{{}}}}"#),
            format!(r#"{{{revision},"items":[1,]}}"#),
            format!(r#"{{{revision},"items":[1 2]}}"#),
            format!(r#"{{{revision},"items":[]}} {{}}"#),
        ] {
            assert!(parsed(broken.as_bytes(), None, 99).is_err(), "{broken}");
        }
    }

    #[test]
    fn at_most_64_mib_wait_for_the_end_of_an_item() {
        let mut parser = PageParser::new(None);
        parser.receive(&vec![b'x'; 64 << 20]);
        assert!(parser.items().is_ok());
        parser.receive(b"x");
        assert!(matches!(parser.items(), Err(Malformed::ItemTooLong)));
    }
}
