//! The text around the objects of an input: the metadata of its lists, and how it ends.

use serde_json::Value;

use super::super::input::Input;
use super::super::objects::objects;
use super::super::piece::{List, Piece, TextFormat};

/// What the pieces of an input show, apart from its objects.
#[derive(Default)]
pub(super) struct Outline {
    /// The lists that have ended.
    pub lists: Vec<List>,
    /// The current document, as far as read.
    current: List,
    /// Format and document of the last object, unless text follows that shows its end.
    open: Option<(TextFormat, usize)>,
    /// Text of that object.
    text: String,
}

/// The end of an input that was probably cut off.
pub(super) struct Cut {
    /// Namespace and name of the last object, if it is a pod.
    pub pod: Option<(String, String)>,
}

impl Outline {
    /// Takes the next piece of the input.
    pub fn take(&mut self, piece: &Piece<'_>) {
        match piece {
            Piece::Frame(_) => self.open = None,
            Piece::Object(object) => {
                self.current.items += 1;
                // JSON and YAML in flow style cannot be parsed without their end.
                let closed = object.text.trim_end().ends_with('}');
                self.open = (!closed).then_some((object.form, object.document));
                if !closed {
                    object.text.clone_into(&mut self.text);
                }
            }
            Piece::Metadata(metadata) => self.current.metadata = (*metadata).clone(),
            Piece::End(head) => {
                let mut list = std::mem::take(&mut self.current);
                if !list.metadata.is_null() {
                    list.kind.clone_from(&head.kind);
                    self.lists.push(list);
                }
            }
        }
    }

    /// Returns the cut, if the input ends in the middle of a line or of a pod. YAML in block style
    /// has no end, so a cut at any other place cannot be detected.
    pub fn cut(&self, input: &Input) -> Option<Cut> {
        let (form, document) = self.open?;
        let head = || input.head(form, document).map_err(|e| e.why);
        let last = Value::Object(objects(&self.text, form, &head).ok()?.pop()?);
        let (is_pod, metadata) = (last["kind"] == "Pod", &last["metadata"]);
        // Every pod has a spec, and every stored one a phase.
        let in_pod = last["spec"].is_null()
            || (!metadata["resourceVersion"].is_null() && last["status"]["phase"].is_null());
        let text = |field: &str| metadata[field].as_str().unwrap_or_default().to_owned();
        (!self.text.ends_with('\n') || (is_pod && in_pod)).then(|| Cut {
            pod: is_pod.then(|| (text("namespace"), text("name"))),
        })
    }
}
