//! Splitting of JSON and of YAML in flow style, by their brackets.

use memchr::{memchr, memchr2};
use serde_json::Value;

use super::{Held, Splitter, Stop, Within};
use crate::input::error::InputError;
use crate::input::limits::{NESTING, too_deep};
use crate::input::parse::{mistake_in_json, value};
use crate::input::piece::{Head, List, Piece, TextFormat};

/// Finds the end of a value in a text that arrives in parts.
#[derive(Default)]
struct Brackets {
    /// Number of open brackets.
    depth: usize,
    /// The byte that ends the current string or comment.
    until: Option<u8>,
    /// Whether the next byte of a string is escaped.
    is_escaped: bool,
    /// Whether a scalar without quotes has begun, in which a quote is an ordinary character.
    in_plain: bool,
    /// Whether that scalar is an anchor or a tag, which a blank ends.
    in_property: bool,
    previous: u8,
}

/// Why [`Brackets::read`] has stopped.
#[derive(PartialEq, Eq)]
enum Event {
    /// The part is used up.
    More,
    End,
    /// A list has begun as the value of a field of the outermost mapping.
    List,
    TooDeep,
}

impl Brackets {
    /// Reads up to the next event, and returns the number of bytes read.
    fn read(&mut self, text: &[u8]) -> (usize, Event) {
        let mut at = 0;
        while let Some(&byte) = text.get(at) {
            if let Some(end) = self.until {
                at += self.read_until(end, &text[at..]);
                continue;
            }
            let previous = std::mem::replace(&mut self.previous, byte);
            at += 1;
            match byte {
                b' ' | b'\t' | b'\r' | b'\n' => {
                    self.in_plain &= previous != b':' && !self.in_property;
                    at += text[at..].iter().take_while(|byte| **byte == b' ').count();
                }
                b',' | b']' | b'}' if self.depth == 0 => return (at - 1, Event::End),
                b',' => self.in_plain = false,
                b'{' | b'[' => {
                    self.depth += 1;
                    self.in_plain = false;
                    if self.depth > NESTING {
                        return (at, Event::TooDeep);
                    } else if self.depth == 2 && byte == b'[' {
                        return (at, Event::List);
                    }
                }
                b'}' | b']' => {
                    self.depth -= 1;
                    self.in_plain = false;
                    if self.depth == 0 {
                        return (at, Event::End);
                    }
                }
                b'#' if !self.in_plain || previous.is_ascii_whitespace() => {
                    self.until = Some(b'\n')
                }
                _ if self.in_plain => {}
                b'"' => at += self.read_strings(&text[at..]),
                b'\'' => self.until = Some(byte),
                b':' | b'?' => {}
                _ => {
                    self.in_plain = true;
                    self.in_property = matches!(byte, b'&' | b'!');
                }
            }
        }
        (at, Event::More)
    }

    /// Reads a string in double quotes that has begun, and those that follow it after a colon or a
    /// comma, as most of compact JSON does. Returns the number of bytes read.
    fn read_strings(&mut self, text: &[u8]) -> usize {
        let mut at = 0;
        while let Some(length) = length_of_plain_string(&text[at..]) {
            at += length + 1;
            match text[at..] {
                [b':' | b',', b'"', ..] if self.depth > 0 => at += 2,
                _ => return at,
            }
        }
        self.until = Some(b'"');
        at
    }

    /// Reads a string or comment, and returns the number of bytes read.
    fn read_until(&mut self, end: u8, text: &[u8]) -> usize {
        if std::mem::take(&mut self.is_escaped) {
            return 1;
        }
        let Some(found) = memchr2(end, if end == b'"' { b'\\' } else { end }, text) else {
            return text.len();
        };
        if text[found] == end {
            self.until = None
        } else {
            self.is_escaped = true
        }
        found + 1
    }
}

/// Returns the position of the first double quote, unless an escape comes first or the text ends
/// soon. Most strings are too short for `memchr` to pay, so this looks at eight bytes at a time.
fn length_of_plain_string(text: &[u8]) -> Option<usize> {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    let (words, _) = text.as_chunks::<8>();
    for (index, word) in words.iter().enumerate() {
        // The lowest bit of the result is in the first byte that equals `byte`.
        let equal = |byte: u8| {
            let differences = u64::from_le_bytes(*word) ^ (ONES * u64::from(byte));
            differences.wrapping_sub(ONES) & !differences & (ONES << 7)
        };
        let found = equal(b'"') | equal(b'\\');
        if found != 0 {
            let at = found.trailing_zeros() as usize / 8;
            return (word[at] == b'"').then_some(8 * index + at);
        }
    }
    None
}

/// Returns whether a text ends with the key `items` and the bracket of its value.
fn opens_items(text: &[u8]) -> bool {
    let key = text.strip_suffix(b"[").map(<[u8]>::trim_ascii_end);
    let key = key
        .and_then(|key| key.strip_suffix(b":"))
        .unwrap_or_default();
    ["\"items\"", "'items'", "items"].iter().any(|name| {
        let before = key.trim_ascii_end().strip_suffix(name.as_bytes());
        before
            .and_then(<[u8]>::last)
            .is_some_and(|byte| b"{, \t\r\n".contains(byte))
    })
}

/// Returns whether a text contains the end of the list in which it starts.
fn closes(mut text: &[u8]) -> bool {
    let mut brackets = Brackets {
        depth: 1,
        ..Brackets::default()
    };
    loop {
        match brackets.read(text) {
            (length, Event::List) => text = &text[length..],
            (_, event) => return event != Event::More,
        }
    }
}

/// The items of a list, which are not part of the held text.
struct Items {
    index: usize,
    count: u64,
    /// Where they were in the held text, and how many line breaks they had.
    at: usize,
    lines: usize,
}

impl<E> Splitter<'_, '_, E> {
    /// Reads a document that starts at the next byte, which is a bracket.
    pub(super) fn flow_document(&mut self) -> Result<(), Stop<E>> {
        self.anchors.clear();
        match self.peek(1)? {
            [b'[', ..] => self.flow_items(Within::Array).map(drop),
            _ => self.flow_value(Within::Nothing, &mut self.hold()),
        }
    }

    /// Reads a list that starts at the next byte, and returns the number of its items.
    pub(super) fn flow_items(&mut self, within: Within) -> Result<u64, Stop<E>> {
        self.skip(1);
        self.rest_of_items(within)
    }

    fn rest_of_items(&mut self, within: Within) -> Result<u64, Stop<E>> {
        let mut count = 0;
        let mut is_due = true;
        let mut held = self.hold();
        loop {
            let why = match self.next_token()? {
                None => return Err(self.truncated().into()),
                Some(b']') => {
                    self.skip(1);
                    return Ok(count);
                }
                Some(b',') if !is_due => {
                    self.skip(1);
                    is_due = true;
                    continue;
                }
                Some(_) if !is_due => "expected `,` or `]` after an item of the list",
                Some(b',' | b'}') => "expected an item of the list",
                Some(_) => {
                    self.flow_value(within, &mut held)?;
                    count += 1;
                    is_due = false;
                    continue;
                }
            };
            return Err(InputError::syntax(self.next.line, why).into());
        }
    }

    /// Skips blanks and comments, and returns the next byte.
    fn next_token(&mut self) -> Result<Option<u8>, InputError> {
        let mut in_comment = false;
        loop {
            let next = self.peek(1)?;
            let length = match next.first() {
                Some(&byte) if byte == b'#' || in_comment => {
                    let end = memchr(b'\n', next);
                    in_comment = end.is_none();
                    end.map_or(next.len(), |end| end + 1)
                }
                Some(byte) if byte.is_ascii_whitespace() => {
                    next.len() - next.trim_ascii_start().len()
                }
                other => return Ok(other.copied()),
            };
            self.skip(length);
        }
    }

    fn truncated(&self) -> InputError {
        let line = self.next.line - usize::from(self.next.column == 0 && self.next.line > 1);
        InputError::syntax(
            line,
            "EOF before the closing bracket, so the file is probably truncated",
        )
    }

    /// Reads an object or a list of objects. `held` only lends its memory.
    fn flow_value(&mut self, within: Within, held: &mut Held) -> Result<(), Stop<E>> {
        held.bytes.clear();
        held.start = self.next;
        held.at = self.text.position();
        let mut brackets = Brackets::default();
        let mut items = None;
        loop {
            let (length, event) = brackets.read(self.peek(1)?);
            self.take(length, held);
            let error = match event {
                Event::End => break,
                Event::TooDeep => Some(InputError::syntax(self.next.line, too_deep())),
                Event::More if length == 0 => Some(self.truncated()),
                _ => held.check_length().err(),
            };
            if let Some(error) = error {
                // A missing quote or bracket has its effect far from its place.
                let mistake = mistake_in_json(&with_lines(held, items.as_ref()));
                return Err(mistake
                    .map_or(error, |error| error.offset_by(held.start))
                    .into());
            }
            let is_item = matches!(within, Within::List(_));
            if event == Event::List
                && items.is_none()
                && opens_items(&held.bytes)
                && !(is_item && (self.is_nested || closes(self.peek_far()?)))
            {
                let index = self.begin_list();
                let at = held.bytes.len();
                let line = self.next.line;
                let was_nested = std::mem::replace(&mut self.is_nested, is_item);
                let count = self.rest_of_items(Within::List(index))?;
                self.is_nested = was_nested;
                let lines = self.next.line - line;
                items = Some(Items {
                    index,
                    count,
                    at,
                    lines,
                });
                held.bytes.push(b']');
                brackets.depth -= 1;
            }
        }
        held.check_length()?;
        match items {
            None => self.emit_object(held, TextFormat::Flow, within),
            Some(items) => self.end_list(held, &items),
        }
    }

    /// Parses what a list has apart from its items.
    fn end_list(&mut self, held: &Held, items: &Items) -> Result<(), Stop<E>> {
        let frame = value(held.text()?, TextFormat::Flow).map_err(|error| {
            let again = value(&with_lines(held, Some(items)), TextFormat::Flow);
            again.err().unwrap_or(error).offset_by(held.start)
        })?;
        match frame {
            Value::Object(mut fields)
                if fields
                    .get("items")
                    .and_then(Value::as_array)
                    .is_some_and(Vec::is_empty) =>
            {
                let list = List {
                    head: Head::from_fields(&fields),
                    metadata: fields.remove("metadata").unwrap_or_default(),
                    items: items.count,
                };
                self.emit(Piece::End(items.index, list))
            }
            _ => Err(InputError::syntax(held.start.line, "this is not a list of objects").into()),
        }
    }
}

/// Returns a text with line breaks in place of its items, for the line of an error.
fn with_lines(held: &Held, items: Option<&Items>) -> String {
    let (at, lines) = items.map_or((0, 0), |items| (items.at, items.lines));
    let [before, after] = [&held.bytes[..at], &held.bytes[at..]].map(String::from_utf8_lossy);
    format!("{before}{}{after}", "\n".repeat(lines))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A part of one byte is too short for the fast way through strings.
    #[test]
    fn a_value_ends_at_the_same_place_whatever_its_parts_are() {
        for padding in 0..9 {
            for string in ["}", r#"\"}"#, r"\\", "#]", "é\u{a2}!}", r#"a":"]","'"#] {
                let pad = "x".repeat(padding);
                let value = format!(r#"{{"{pad}":"{pad}{string}","b":{{"":""}},"c":"d"}}"#);
                let text = format!(r#"{value},"next":"}}        ""#);
                for part in 1..=text.len() {
                    let mut brackets = Brackets::default();
                    let mut read = 0;
                    for part in text.as_bytes().chunks(part) {
                        let (length, event) = brackets.read(part);
                        read += length;
                        if event == Event::End {
                            break;
                        }
                    }
                    assert_eq!(read, value.len(), "{text} in parts of {part}");
                }
            }
        }
    }
}
