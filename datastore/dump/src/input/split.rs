//! Splitting of a text into objects and what is between them.
//!
//! A dump can have gigabytes, and the parsers keep a whole document in memory. So objects are found
//! by their indentation (`block`) or their brackets (`flow`) alone, and each is parsed on its own.
//! This file reads what is between documents, where the style may change.

mod anchors;
mod block;
mod flow;
#[cfg(test)]
mod tests;

use std::io::BufRead as _;

use memchr::{memchr, memchr_iter, memmem, memrchr};

use self::anchors::Anchors;
use super::encoding::{BOM, checked};
use super::error::{InputError, InputErrorKind, Start};
use super::limits::{OBJECT, too_long};
use super::noise::{FENCE, Noise, end_of_log, hides_objects};
use super::piece::{ObjectText, Piece, TextFormat};
use super::stream::{AHEAD, Stream};

/// Number of bytes at the start of a line that decide what it is. JSON may be a single line.
const LINE_START: usize = 1024;

/// Length up to which an item of a list stays one piece although it has a field `items`. Only its
/// kind, which comes last, tells a list from another object with such a field.
const SHORT: usize = AHEAD / 2;

/// Why splitting has ended early.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Stop<E> {
    /// The text has an error.
    Invalid(InputError),
    /// The receiver of the pieces has returned this error.
    Refused(E),
}

impl<E> From<InputError> for Stop<E> {
    fn from(error: InputError) -> Self {
        Self::Invalid(error)
    }
}

/// Splits a text into pieces, in order. Frames and objects together equal a text in block style.
pub(crate) fn cut<E>(
    text: &mut Stream<'_>,
    each: &mut dyn FnMut(Piece<'_>) -> Result<(), E>,
) -> Result<(), Stop<E>> {
    let mut splitter = Splitter {
        text,
        each,
        next: Start { line: 1, column: 0 },
        lists: 0,
        is_nested: false,
        fences: 0,
        anchors: Anchors::default(),
    };
    splitter.documents()
}

/// Text that was read, but not passed on yet.
struct Held {
    bytes: Vec<u8>,
    start: Start,
    /// Position of the first byte.
    at: u64,
}

impl Held {
    fn text(&self) -> Result<&str, InputError> {
        checked(&self.bytes).map_err(|error| error.offset_by(self.start))
    }

    fn check_length(&self) -> Result<(), InputError> {
        if self.bytes.len() > OBJECT {
            Err(InputError::syntax(self.start.line, too_long()))
        } else {
            Ok(())
        }
    }
}

struct Splitter<'a, 's, E> {
    text: &'a mut Stream<'s>,
    each: &'a mut dyn FnMut(Piece<'_>) -> Result<(), E>,
    /// Where the next byte is.
    next: Start,
    /// Number of lists that have begun.
    lists: usize,
    /// Whether the current list is an item of another list.
    is_nested: bool,
    /// Number of the fences of Markdown that have been read, opening and closing ones.
    fences: usize,
    anchors: Anchors,
}

/// What a line is if no document is open.
enum Between {
    /// A byte order mark, which `cat` leaves at the start of each file.
    Bom,
    /// Blanks up to this length.
    Blank(usize),
    Comment,
    /// The marker of a document, and its length if the document starts on the same line.
    Marker(Option<usize>),
    Noise(Noise),
    /// The start of the log of a container, with the text that ends it.
    Log(Vec<u8>),
    /// A bracket after this many blanks.
    Flow(usize),
    Block,
}

impl Between {
    fn classify(line: &[u8]) -> Self {
        let text = line.trim_ascii_start();
        let after_marker = text.strip_prefix(b"---").or(text.strip_prefix(b"..."));
        if let Some(rest) =
            after_marker.filter(|rest| rest.first().is_none_or(u8::is_ascii_whitespace))
        {
            return Self::Marker(match rest.trim_ascii_start() {
                [] | [b'#', ..] => None,
                rest => Some(line.len() - rest.len()),
            });
        }
        if let Some(noise) = Noise::recognise(line) {
            return Self::Noise(noise);
        }
        match text {
            [] => Self::Blank(line.len()),
            [b'#' | b'%', ..] => Self::Comment,
            [b'{' | b'[', ..] => Self::Flow(line.len() - text.len()),
            _ if line.starts_with(BOM.as_bytes()) => Self::Bom,
            _ => end_of_log(line).map_or(Self::Block, Self::Log),
        }
    }
}

impl<E> Splitter<'_, '_, E> {
    fn documents(&mut self) -> Result<(), Stop<E>> {
        let mut is_empty = true;
        loop {
            let between = match self.peek_line()? {
                [] if is_empty => return Err(InputError::syntax(0, "the input is empty").into()),
                [] => return Ok(()),
                line => Between::classify(line),
            };
            is_empty &= matches!(between, Between::Bom | Between::Blank(_));
            let mut held = self.hold();
            match between {
                Between::Bom => self.text.consume(BOM.len()),
                Between::Blank(length) => self.take(length, &mut held),
                Between::Comment | Between::Marker(None) => self.take_line(&mut held)?,
                Between::Marker(Some(length)) => {
                    self.skip(length);
                    held.bytes.extend(b"---\n");
                }
                Between::Noise(noise) => {
                    self.take_line(&mut held)?;
                    let line = String::from_utf8_lossy(&held.bytes);
                    self.fences += usize::from(line.starts_with(FENCE));
                    if noise != Noise::Error && hides_objects(line.trim_end()) {
                        let why = "objects follow other text in this line: remove that text";
                        return Err(InputError::new(
                            InputErrorKind::ObjectsLost,
                            held.start.line,
                            why,
                        )
                        .into());
                    }
                    self.emit(Piece::Noise(noise, held.start.line, line.trim_end()))?;
                    continue;
                }
                Between::Log(end) => self.skip_log(&end)?,
                Between::Flow(blanks) => {
                    self.skip(blanks);
                    self.flow_document()?;
                }
                Between::Block => self.block_document()?,
            }
            if !held.bytes.is_empty() {
                self.emit(Piece::Frame(&String::from_utf8_lossy(&held.bytes)))?;
            }
        }
    }

    /// Skips the log of a container, which may contain anything and lack its last line break.
    fn skip_log(&mut self, end: &[u8]) -> Result<(), Stop<E>> {
        let line = self.next.line;
        let finder = memmem::Finder::new(end);
        loop {
            let next = self.peek(2 * end.len())?;
            if let Some(found) = finder.find(next) {
                self.skip(found + end.len());
                return self.emit(Piece::Noise(Noise::Remark, line, "the log of a container"));
            }
            if next.len() < 2 * end.len() {
                let why = "the log that starts here has no end, so the file is probably truncated";
                return Err(InputError::new(InputErrorKind::ObjectsLost, line, why).into());
            }
            let length = next.len() - end.len();
            self.skip(length);
        }
    }

    fn peek(&mut self, length: usize) -> Result<&[u8], InputError> {
        Ok(self.text.peek(length)?)
    }

    /// Returns the start of the next line, or all of it with its line break.
    fn peek_line(&mut self) -> Result<&[u8], InputError> {
        let next = self.peek(LINE_START)?;
        let next = &next[..next.len().min(LINE_START)];
        Ok(memchr(b'\n', next).map_or(next, |end| &next[..=end]))
    }

    /// Returns the next [`SHORT`] bytes.
    fn peek_far(&mut self) -> Result<&[u8], InputError> {
        let next = self.peek(SHORT)?;
        Ok(&next[..next.len().min(SHORT)])
    }

    /// Returns an empty text at the current position.
    fn hold(&self) -> Held {
        Held {
            bytes: Vec::new(),
            start: self.next,
            at: self.text.position(),
        }
    }

    /// Consumes bytes that were looked at.
    fn skip(&mut self, length: usize) {
        let bytes = &self.text.buffered()[..length];
        match memrchr(b'\n', bytes) {
            Some(last) => {
                self.next.line += memchr_iter(b'\n', bytes).count();
                self.next.column = length - last - 1;
            }
            None => self.next.column += length,
        }
        self.text.consume(length);
    }

    /// Moves bytes that were looked at to `held`.
    fn take(&mut self, length: usize, held: &mut Held) {
        held.bytes
            .extend_from_slice(&self.text.buffered()[..length]);
        self.skip(length);
    }

    /// Moves the rest of the line to `held`.
    fn take_line(&mut self, held: &mut Held) -> Result<(), InputError> {
        loop {
            let next = self.peek(1)?;
            let end = memchr(b'\n', next);
            let length = next.len();
            let length = end.map_or(length, |end| end + 1);
            held.bytes.extend_from_slice(&next[..length]);
            self.text.consume(length);
            self.next.column += length;
            held.check_length()?;
            if end.is_some() {
                self.next.line += 1;
                self.next.column = 0;
            }
            if end.is_some() || length == 0 {
                return Ok(());
            }
        }
    }

    fn emit(&mut self, piece: Piece<'_>) -> Result<(), Stop<E>> {
        (self.each)(piece).map_err(Stop::Refused)
    }

    /// Passes on an object. Only an item of a list or array can share anchors with others.
    fn emit_object(
        &mut self,
        held: &Held,
        form: TextFormat,
        within: Within,
    ) -> Result<(), Stop<E>> {
        let text = held.text()?;
        let resolved = match within {
            Within::Nothing => None,
            _ => self
                .anchors
                .resolve(text, form, self.text.position())
                .map_err(|error| error.offset_by(held.start))?,
        };
        self.emit(Piece::Object(ObjectText {
            text: resolved.as_deref().unwrap_or(text),
            form,
            start: held.start,
            list: match within {
                Within::List(index) => Some(index),
                Within::Nothing | Within::Array => None,
            },
            bytes: held.at..held.at + text.len() as u64,
            is_resolved: resolved.is_some(),
        }))
    }

    /// Begins a list, and returns its index.
    fn begin_list(&mut self) -> usize {
        self.lists += 1;
        self.lists - 1
    }
}

/// What contains an object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Within {
    /// It is a document.
    Nothing,
    /// A document that is an array.
    Array,
    /// The field `items` of the list with this index.
    List(usize),
}
