//! Texts of objects that one thread decodes together.

use std::ops::Range;
use std::sync::Arc;

use crate::input::error::{InputError, Start};
use crate::input::piece::{Head, ObjectText};
use crate::places::{Place, Source};
use crate::source::Input;
use crate::workers::BATCH;

/// Number of texts in a batch. Each needs more memory than a short text.
const TEXTS: usize = 4096;

/// Texts of objects, which may be from several inputs.
#[derive(Default)]
pub(crate) struct Batch {
    text: String,
    objects: Vec<BatchedText>,
}

/// The text of an object.
pub(crate) struct BatchedText {
    /// Position in the text of the batch.
    text: Range<usize>,
    pub start: Start,
    pub place: Place,
}

impl BatchedText {
    /// Returns what the object inherits from its list.
    pub fn head(&self, inputs: &[Input]) -> Result<Head, InputError> {
        let source = self.place.source;
        inputs[source.input].head(source.member, source.list)
    }
}

impl Batch {
    /// Adds the text of an object from a member of an input.
    pub fn add(&mut self, (input, member): (usize, usize), object: &ObjectText<'_>) {
        let place = Place {
            source: Source {
                input,
                member,
                list: object.list,
                form: object.form,
            },
            bytes: object.bytes.clone(),
            resolved: object.is_resolved.then(|| Arc::from(object.text)),
        };
        self.add_text(object.text, object.start, place);
    }

    pub fn add_text(&mut self, text: &str, start: Start, place: Place) {
        if self.objects.is_empty() {
            // A text that grows is copied several times.
            self.text.reserve(2 * BATCH as usize);
        }
        let before = self.text.len();
        self.text.push_str(text);
        let text = before..self.text.len();
        self.objects.push(BatchedText { text, start, place });
    }

    /// Returns whether the batch is large enough to be decoded.
    pub fn is_full(&self) -> bool {
        self.text.len() as u64 >= BATCH || self.objects.len() >= TEXTS
    }

    /// Returns the texts, each with its place.
    pub fn texts(&self) -> impl Iterator<Item = (&str, &BatchedText)> {
        let objects = self.objects.iter();
        objects.map(|object| (&self.text[object.text.clone()], object))
    }
}
