//! The pieces into which a text is split.

use std::ops::Range;

use serde_json::Value;

use super::error::Start;
use super::noise::Noise;

/// Text format of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TextFormat {
    /// An entry of a YAML list whose dash is at this column.
    Entry(usize),
    /// A YAML document in block style.
    Document,
    /// JSON, or YAML in flow style.
    Flow,
}

/// A piece of a text.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Piece<'a> {
    /// Text that is not an object: the frame of a list in block style, comments, separators.
    Frame(&'a str),
    /// An object.
    Object(ObjectText<'a>),
    /// The end of the list with this index.
    End(usize, List),
    /// A line that is no part of a document, with its number.
    Noise(Noise, usize, &'a str),
}

/// The text of an object.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ObjectText<'a> {
    pub text: &'a str,
    pub form: TextFormat,
    pub start: Start,
    /// Index of the list whose field `items` contains the object.
    pub list: Option<usize>,
    /// Position of the text in the whole.
    pub bytes: Range<u64>,
    /// Whether the text differs from these bytes, because it has the values of other objects in
    /// place of its aliases.
    pub is_resolved: bool,
}

/// A list, without its objects.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct List {
    pub head: Head,
    pub metadata: Value,
    /// Number of objects.
    pub items: u64,
}

/// Kind and `apiVersion` at the top level of a document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Head {
    pub kind: Option<String>,
    pub api_version: Option<String>,
}

impl Head {
    /// Reads the fields of a document.
    pub fn from_fields(fields: &serde_json::Map<String, Value>) -> Self {
        let text = |field: &str| fields.get(field).and_then(Value::as_str).map(str::to_owned);
        Self {
            kind: text("kind"),
            api_version: text("apiVersion"),
        }
    }

    /// Returns the kind and `apiVersion` of the items if the document is a list of one kind.
    pub fn item_type(&self) -> Option<(&str, &str)> {
        let kind = self
            .kind
            .as_deref()?
            .strip_suffix("List")
            .filter(|kind| !kind.is_empty())?;
        Some((kind, self.api_version.as_deref()?))
    }
}
