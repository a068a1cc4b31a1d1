//! The pieces into which input is split.

use std::ops::Range;

use serde_json::Value;

/// Text format of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TextFormat {
    /// An entry of a YAML list whose dash is at this column.
    Entry(usize),
    /// A YAML document.
    Document,
    /// JSON.
    Json,
}

/// A piece of input.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Piece<'a> {
    /// Text that is not an object: the frame of a list, comments, separators.
    Frame(&'a str),
    /// An object.
    Object(ObjectText<'a>),
    /// The metadata of the list that the current document is. Its text is part of a frame.
    Metadata(&'a Value),
    /// The end of a document.
    End(Head),
}

/// The text of an object.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ObjectText<'a> {
    pub text: &'a str,
    pub form: TextFormat,
    /// Line of the input at which the text starts.
    pub line: usize,
    /// Index of the document that contains the object.
    pub document: usize,
    /// Position of the text in the input, or of a larger text that contains the object.
    pub bytes: Range<u64>,
}

/// A list, without its objects.
#[derive(Debug, Default)]
pub(super) struct List {
    pub kind: Option<String>,
    pub metadata: Value,
    /// Number of objects.
    pub items: u64,
}

/// Kind and `apiVersion` at the top level of a document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Head {
    pub kind: Option<String>,
    pub api_version: Option<String>,
}

impl Head {
    /// Returns the kind and `apiVersion` of the items if the document is a list of one kind.
    pub(super) fn of_items(&self) -> Option<(&str, &str)> {
        let kind = self
            .kind
            .as_deref()?
            .strip_suffix("List")
            .filter(|kind| !kind.is_empty())?;
        Some((kind, self.api_version.as_deref()?))
    }
}
