//! What is wrong with a text, and where.

use std::io;

/// What a flaw says about the file in which it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FlawKind {
    /// The text is valid, but has nothing to do with Kubernetes.
    Foreign,
    /// The text is not valid YAML or JSON, or exceeds a limit.
    Syntax,
    /// The bytes are not text.
    Binary,
    /// Objects are lost: reading has failed, or an object has no kind.
    Lost,
    /// The kind of an item is unknown because of a flaw later in its list.
    Unended,
}

/// What is wrong with a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Flaw {
    pub kind: FlawKind,
    /// The line, counted from 1; 0 if the flaw is in no particular line.
    pub line: usize,
    pub why: String,
}

/// Where a text starts in its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Start {
    /// The line, counted from 1.
    pub line: usize,
    /// Number of bytes before the text in that line.
    pub column: usize,
}

impl Flaw {
    pub fn new(kind: FlawKind, line: usize, why: impl Into<String>) -> Self {
        let why = why.into();
        Self { kind, line, why }
    }

    pub fn syntax(line: usize, why: impl Into<String>) -> Self {
        Self::new(FlawKind::Syntax, line, why)
    }

    /// Converts a flaw of a part of a file to one of the file. Parsers name up to two positions in
    /// their messages, and offer no other access to the second.
    pub fn within(self, start: Start) -> Self {
        let mut parts = self.why.split(" at line ");
        let mut why = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            why += " at line ";
            why += &moved(part, start).unwrap_or_else(|| part.to_owned());
        }
        Self::new(self.kind, start.line + self.line.saturating_sub(1), why)
    }

    /// Returns the name of the file with the line, if there is one.
    pub fn place(&self, name: &str) -> String {
        match self.line {
            0 => name.to_owned(),
            line => format!("{name}:{line}"),
        }
    }
}

/// Moves the position at the start of a text such as `2 column 5, while parsing`.
fn moved(text: &str, start: Start) -> Option<String> {
    let (line, rest) = text.split_once(" column ")?;
    let (column, rest) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
    let (line, column): (u32, u32) = (line.parse().ok()?, column.parse().ok()?);
    let column = column as usize + if line == 1 { start.column } else { 0 };
    let line = start.line + line.saturating_sub(1) as usize;
    Some(format!("{line} column {column}{rest}"))
}

impl From<io::Error> for Flaw {
    fn from(error: io::Error) -> Self {
        Self::new(FlawKind::Lost, 0, error.to_string())
    }
}
