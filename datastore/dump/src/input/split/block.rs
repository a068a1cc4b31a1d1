//! Splitting of a YAML document in block style, by the indentation of its lines.

use serde_json::{Value, json};

use super::{Between, Held, SHORT, Splitter, Stop, Within};
use crate::input::disguise::{NO_BREAK_SPACE, NO_BREAK_SPACES};
use crate::input::error::InputError;
use crate::input::noise::{FENCE, Noise, is_prose};
use crate::input::parse::value;
use crate::input::piece::{List, Piece, TextFormat};
use crate::input::yaml::UNICODE_BREAKS;

const STRAY: &str = "this line is neither an item of the list nor a field of the document: \
                     remove it if it does not belong to the dump";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// Before `items`, or inside a document that is a single object.
    Head,
    /// After `items:`, before its first entry.
    Opening,
    /// Inside the entries, whose dashes are at this column.
    Entries(usize),
    /// After the entries.
    Tail,
}

/// A document, as far as read.
struct Document {
    /// Column of its fields.
    base: usize,
    mode: Mode,
    within: Within,
    list: List,
    held: Held,
    /// Number of its last line.
    line: usize,
    /// If it is an item of a list, the column of its dash, for which the held text has a space.
    dash: Option<usize>,
}

/// What the start of a line shows.
#[derive(Clone, Copy)]
struct Line {
    indent: usize,
    is_idle: bool,
    is_entry: bool,
    /// Whether a tab follows the indentation.
    has_tab: bool,
    /// Position of the bracket, if the line has the items of a list in flow style.
    bracket: Option<usize>,
}

fn indent(line: &[u8]) -> usize {
    line.iter().take_while(|byte| **byte == b' ').count()
}

/// Returns the length of the Unicode line break with which a text starts.
fn unicode_break(text: &[u8]) -> Option<usize> {
    UNICODE_BREAKS
        .into_iter()
        .find(|line_break| text.starts_with(line_break.as_bytes()))
        .map(str::len)
}

/// Returns the value of a field if the text starts with that field.
fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let quotes = ['"', '\''];
    let value = text.trim_start_matches(quotes).strip_prefix(name)?;
    let value = value
        .trim_start_matches(quotes)
        .trim_start_matches(' ')
        .strip_prefix(':');
    let value = value.filter(|v| v.is_empty() || v.starts_with(char::is_whitespace))?;
    Some(value.split(" #").next().unwrap_or(value).trim())
}

/// Returns whether a text starts with a field.
fn is_field(text: &str) -> bool {
    text.starts_with(|c: char| c.is_alphanumeric() || matches!(c, '"' | '\'' | '_'))
        && text.contains(':')
}

/// Returns the field `metadata` of the frame of a list whose fields are at the column `base`.
fn metadata(frame: &str, base: usize) -> Option<Value> {
    let lines = frame.split_inclusive('\n');
    let mut lines = lines.map(|line| &line[indent(line.as_bytes()).min(base)..]);
    let first = lines.find(|line| field(line, "metadata").is_some())?;
    let text = first.to_owned() + &lines.take_while(|l| !is_field(l)).collect::<String>();
    match value(&text, TextFormat::Document) {
        Ok(mut fields) => fields.get_mut("metadata").map(Value::take),
        // The text may be cut off in the token for the next page.
        Err(_) => text.contains("continue").then(|| json!({"continue": "?"})),
    }
}

/// Returns the number of lines before the first that shows objects in the frame of a list, where
/// they would be lost. Only values for aliases belong there.
fn hidden_object(frame: &str, base: usize) -> Option<usize> {
    let is_hidden = |line: &str| {
        let text = line.trim_start_matches([' ', '\t', '-']);
        line.len() - text.len() > base && field(text, "apiVersion").is_some()
    };
    let mut before_anchors = frame.lines().take_while(|line| !line.contains(": &"));
    before_anchors.position(is_hidden)
}

/// Returns the column of the dashes, if a text starts with entries that have at least the
/// indentation `base` and do not end in it.
fn endless_entries(text: &[u8], base: usize) -> Option<usize> {
    let column = indent(text);
    let is_inside = |line: &[u8]| {
        indent(line) >= base || line.trim_ascii().is_empty() || unicode_break(line).is_some()
    };
    let is_endless = text.len() == SHORT && text.split(|byte| *byte == b'\n').all(is_inside);
    (is_endless && text[column..].starts_with(b"- ")).then_some(column)
}

impl Document {
    fn new(base: usize, held: Held) -> Self {
        Self {
            base,
            mode: Mode::Head,
            within: Within::Nothing,
            list: List::default(),
            line: held.start.line,
            held,
            dash: None,
        }
    }

    /// Reads the start of a line. Returns `None` if the document ends before it.
    fn classify_line(&self, line: &[u8]) -> Option<Line> {
        let indent = indent(line);
        let text = &line[indent..];
        let is_entry = matches!(text, [b'-'] | [b'-', b' ' | b'\t' | b'\r' | b'\n', ..]);
        let is_outer = indent <= self.base && !is_entry;
        if line.is_empty()
            || is_outer
                && matches!(
                    Between::classify(line),
                    Between::Bom | Between::Marker(_) | Between::Noise(_) | Between::Log(_)
                )
        {
            return None;
        }
        let opens = match self.mode {
            Mode::Opening => text.starts_with(b"["),
            Mode::Head if is_outer => field(&String::from_utf8_lossy(text), "items")
                .is_some_and(|v| v.starts_with('[') && v != "[]"),
            _ => false,
        };
        Some(Line {
            indent,
            is_idle: matches!(text.trim_ascii_start(), [] | [b'#', ..]),
            is_entry,
            has_tab: text.starts_with(b"\t"),
            bracket: opens.then(|| memchr::memchr(b'[', line)).flatten(),
        })
    }

    fn syntax_error(&self, why: impl Into<String>) -> InputError {
        InputError::syntax(self.line, why)
    }

    /// Processes a line with a field of the document.
    fn read_field(&mut self, text: &str) -> Result<(), InputError> {
        let head = &mut self.list.head;
        for (name, value) in [
            ("kind", &mut head.kind),
            ("apiVersion", &mut head.api_version),
        ] {
            if let Some(text) = field(text, name)
                && value
                    .replace(text.trim_matches(['"', '\'']).into())
                    .is_some()
            {
                let why =
                    format!("this is a second {name}: separate the documents with a line ---");
                return Err(InputError::syntax(self.line, why));
            }
        }
        match (self.mode, field(text, "items")) {
            _ if text.starts_with(NO_BREAK_SPACE) && !text.trim().is_empty() => {
                Err(self.syntax_error(NO_BREAK_SPACES))
            }
            (Mode::Tail, _) if !is_field(text) || self.within == Within::Array => {
                Err(self.syntax_error(STRAY))
            }
            (Mode::Tail, Some(_)) => {
                Err(self
                    .syntax_error("this is a second list: separate the documents with a line ---"))
            }
            (Mode::Head, _) if text.starts_with('{') => Err(self.syntax_error(
                "a new document starts here: remove the text above it, or add a line ---",
            )),
            (Mode::Head, Some("" | "[]")) => {
                self.mode = Mode::Opening;
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

impl<E> Splitter<'_, '_, E> {
    /// Reads a document up to the line that ends it.
    pub(super) fn block_document(&mut self) -> Result<(), Stop<E>> {
        self.anchors.clear();
        let document = Document::new(indent(self.peek_line()?), self.hold());
        self.rest_of_document(document)
    }

    fn rest_of_document(&mut self, mut document: Document) -> Result<(), Stop<E>> {
        let first = document.line;
        while let Some(line) = document.classify_line(self.peek_line()?) {
            if self.is_nested && !line.is_idle && line.indent < document.base {
                break;
            }
            document.line = self.next.line;
            if line.is_entry && document.line == first {
                document.mode = Mode::Entries(line.indent);
                document.within = Within::Array;
            } else if !line.is_idle {
                self.before_line(&mut document, line, first)?;
            }
            if let Some(bracket) = line.bracket {
                self.take(bracket, &mut document.held);
                let within = self.begin_items(&mut document)?;
                document.list.items = self.flow_items(within)?;
                document.mode = Mode::Tail;
                document.held = self.hold();
                continue;
            }
            let start = document.held.bytes.len();
            self.take_line(&mut document.held)?;
            let is_outside = matches!(document.mode, Mode::Head | Mode::Tail);
            if is_outside && !line.is_idle && line.indent <= document.base {
                let text = &document.held.bytes[start + line.indent..];
                let text = String::from_utf8_lossy(text).into_owned();
                document.read_field(&text)?;
            } else if let Mode::Entries(column) = document.mode
                && (line.indent == column && line.is_entry || line.indent == column + 2)
                && let Some(text) = document.held.bytes.get(start + column + 2..)
                && text.trim_ascii_end() == b"items:"
            {
                self.inner_list(&mut document, column)?;
            }
            if matches!(document.mode, Mode::Head | Mode::Entries(_)) {
                self.take_unicode_breaks(&mut document.held)?;
            }
        }
        self.end_document(document)
    }

    /// Moves the Unicode line breaks at the start of a line to `held`. Each is an empty line of a
    /// string, and the indentation of the next line follows it.
    fn take_unicode_breaks(&mut self, held: &mut Held) -> Result<(), InputError> {
        while let Some(length) = unicode_break(self.peek(char::MAX_LEN_UTF8)?) {
            self.take(length, held);
            held.check_length()?;
        }
        Ok(())
    }

    /// Reads the rest of an entry whose last line has the field `items`, if it is a long list.
    fn inner_list(&mut self, outer: &mut Document, dash: usize) -> Result<(), Stop<E>> {
        let base = dash + 2;
        let Some(column) = endless_entries(self.peek_far()?, base) else {
            return Ok(());
        };
        if self.is_nested {
            return Ok(());
        }
        let mut inner = Document::new(base, std::mem::replace(&mut outer.held, self.hold()));
        if let Some(byte @ b'-') = inner.held.bytes.get_mut(dash) {
            *byte = b' ';
            inner.dash = Some(dash);
        }
        let head = inner.held.text()?.to_owned();
        for line in head.lines().filter(|line| indent(line.as_bytes()) == base) {
            inner.read_field(&line[base..])?;
        }
        self.begin_items(&mut inner)?;
        inner.mode = Mode::Entries(column);
        self.is_nested = true;
        self.rest_of_document(inner)?;
        self.is_nested = false;
        outer.held = self.hold();
        outer.list.items += 1;
        Ok(())
    }

    /// Ends what a line does not continue. `first` is the number of the document's first line.
    fn before_line(
        &mut self,
        document: &mut Document,
        line: Line,
        first: usize,
    ) -> Result<(), Stop<E>> {
        match document.mode {
            Mode::Entries(column) if line.has_tab && line.indent <= column => {
                let why = "this line is indented with a tab, but YAML allows only spaces";
                return Err(document.syntax_error(why).into());
            }
            // Only the first line was indented, as after careless pasting.
            Mode::Head if line.indent < document.base && document.line == first + 1 => {
                let excess = document.base - line.indent;
                document.held.bytes.drain(..excess);
                document.held.at += excess as u64;
                document.base = line.indent;
            }
            Mode::Opening if line.bracket.is_some() => {}
            Mode::Opening if line.is_entry => {
                self.begin_items(document)?;
                document.mode = Mode::Entries(line.indent);
            }
            // The field is not a list, which the parser reports.
            Mode::Opening if line.indent > document.base => document.mode = Mode::Head,
            Mode::Opening => {
                self.begin_items(document)?;
                document.mode = Mode::Tail;
            }
            Mode::Entries(column) if line.indent <= column => {
                let is_next = line.indent == column && line.is_entry;
                if !is_next && line.indent > document.base {
                    return Err(document.syntax_error(STRAY).into());
                }
                self.emit_entry(document, column)?;
                if !is_next {
                    document.mode = Mode::Tail;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Passes on the frame before the items of a list.
    fn begin_items(&mut self, document: &mut Document) -> Result<Within, Stop<E>> {
        let held = &document.held;
        let read = self.text.position();
        let anchors = self
            .anchors
            .resolve(held.text()?, TextFormat::Document, read);
        anchors.map_err(|error| error.offset_by(held.start))?;
        document.within = Within::List(self.begin_list());
        self.emit_frame(document)?;
        Ok(document.within)
    }

    fn emit_frame(&mut self, document: &mut Document) -> Result<(), Stop<E>> {
        let held = std::mem::replace(&mut document.held, self.hold());
        let text = held.text()?;
        if let Some(metadata) = metadata(text, document.base) {
            document.list.metadata = metadata;
        }
        if let Some(before) = hidden_object(text, document.base) {
            let why =
                "this object is not an item of the list: separate the documents with a line ---";
            return Err(InputError::syntax(held.start.line + before, why).into());
        }
        match document.dash.take() {
            _ if text.is_empty() => Ok(()),
            Some(at) => self.emit(Piece::Frame(&[&text[..at], &text[at + 1..]].join("-"))),
            None => self.emit(Piece::Frame(text)),
        }
    }

    fn emit_entry(&mut self, document: &mut Document, column: usize) -> Result<(), Stop<E>> {
        // An inner list has passed on its own pieces.
        if document.held.bytes.is_empty() {
            return Ok(());
        }
        self.emit_object(&document.held, TextFormat::Entry(column), document.within)?;
        document.list.items += 1;
        document.held.bytes.clear();
        document.held.start = self.next;
        document.held.at = self.text.position();
        Ok(())
    }

    fn end_document(&mut self, mut document: Document) -> Result<(), Stop<E>> {
        if document.mode == Mode::Head {
            let is_markdown = self.fences > 0 || self.peek_line()?.starts_with(FENCE.as_bytes());
            // Between two fences, a sentence may stand in place of objects that were left out.
            let is_outside = self.fences.is_multiple_of(2);
            if is_markdown && is_outside && is_prose(document.held.text()?) {
                let line = document.held.start.line;
                return self.emit(Piece::Noise(Noise::Remark, line, "text around a fence"));
            }
            return self.emit_object(&document.held, TextFormat::Document, Within::Nothing);
        }
        // The last entry may lack its end, so it is not passed on.
        if document.within != Within::Array && document.list.head.kind.is_none() {
            let why = "the list has no kind, so the file is probably truncated: kubectl writes the kind last";
            return Err(document.syntax_error(why).into());
        }
        match document.mode {
            Mode::Entries(column) => self.emit_entry(&mut document, column)?,
            Mode::Opening => _ = self.begin_items(&mut document)?,
            Mode::Head | Mode::Tail => self.emit_frame(&mut document)?,
        }
        match document.within {
            Within::List(index) => self.emit(Piece::End(index, document.list)),
            Within::Nothing | Within::Array => Ok(()),
        }
    }
}
