//! What is wrong with a text, and where.

use std::io;

/// What an error says about the file in which it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InputErrorKind {
    /// The text is valid, but has nothing to do with Kubernetes.
    NotKubernetes,
    /// The text is not valid YAML or JSON, or exceeds a limit.
    Syntax,
    /// The bytes are not text.
    NotText,
    /// Objects are lost: reading has failed, or an object has no kind.
    ObjectsLost,
    /// The kind of an item is unknown because of an error later in its list.
    UnendedList,
}

/// What is wrong with a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InputError {
    pub kind: InputErrorKind,
    /// The line, counted from 1; 0 if the error is in no particular line.
    pub line: usize,
    pub message: String,
}

/// Where a text starts in its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Start {
    /// The line, counted from 1.
    pub line: usize,
    /// Number of bytes before the text in that line.
    pub column: usize,
}

impl InputError {
    pub fn new(kind: InputErrorKind, line: usize, message: impl Into<String>) -> Self {
        let message = message.into();
        Self {
            kind,
            line,
            message,
        }
    }

    pub fn syntax(line: usize, message: impl Into<String>) -> Self {
        Self::new(InputErrorKind::Syntax, line, message)
    }

    /// Converts an error of a part of a file to one of the file. Parsers name up to two positions in
    /// their messages, and offer no other access to the second.
    pub fn offset_by(self, start: Start) -> Self {
        let mut parts = self.message.split(" at line ");
        let mut message = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            message += " at line ";
            message += &offset_position(part, start).unwrap_or_else(|| part.to_owned());
        }
        Self::new(self.kind, start.line + self.line.saturating_sub(1), message)
    }

    /// Returns the name of the file with the line, if there is one.
    pub fn location(&self, name: &str) -> String {
        match self.line {
            0 => name.to_owned(),
            line => format!("{name}:{line}"),
        }
    }
}

/// Moves the position at the start of a text such as `2 column 5, while parsing`.
fn offset_position(text: &str, start: Start) -> Option<String> {
    let (line, rest) = text.split_once(" column ")?;
    let (column, rest) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
    let line: u32 = line.parse().ok()?;
    let column: u32 = column.parse().ok()?;
    let column = column as usize + if line == 1 { start.column } else { 0 };
    let line = start.line + line.saturating_sub(1) as usize;
    Some(format!("{line} column {column}{rest}"))
}

impl From<io::Error> for InputError {
    fn from(error: io::Error) -> Self {
        Self::new(InputErrorKind::ObjectsLost, 0, error.to_string())
    }
}
