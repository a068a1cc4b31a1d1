//! The text around the objects of a file: its lists, its noise, and how it ends.

use serde_json::Value;

use crate::input::error::InputError;
use crate::input::noise::{Noise, is_interrupted};
use crate::input::piece::{Head, List, Piece, TextFormat};
use crate::mark::Mark;
use crate::objects::objects;

/// Number of the errors of kubectl that are kept of a file.
const MAX_ERRORS: usize = 100;

/// Number of characters that are kept of each.
const MAX_ERROR_LENGTH: usize = 300;

/// What the pieces of a file show, apart from its objects.
#[derive(Default)]
pub(super) struct Outline {
    /// The mark in the comments at its start.
    pub mark: Option<Mark>,
    /// The lists that have ended.
    pub lists: Vec<List>,
    /// Errors of kubectl, each with its line.
    pub errors: Vec<(usize, String)>,
    /// Number of warnings, prompts and logs.
    pub remarks: u64,
    /// The line of the first of them.
    pub first_remark: usize,
    /// The end of the file, if it was probably cut off.
    pub cut: Option<Cut>,
    /// Format and list of the last object, unless text follows that shows its end.
    open: Option<(TextFormat, Option<usize>)>,
    /// Text of that object.
    text: String,
    /// What the last piece shows about the end of the objects.
    last: Last,
    /// The line in which a session has ended where further objects may have been due.
    early_end: Option<usize>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Last {
    /// There is no object yet, or a list has marked the end of the last one.
    #[default]
    Whole,
    /// An object in block style. A list that ends with it has no mark of its end.
    BlockObject,
    /// An object in flow style, a field of a list, or the marker before another document.
    Closed,
}

/// The end of a file that was probably cut off.
#[derive(Default)]
pub(super) struct Cut {
    /// Namespace and name of the last object, if it is a pod.
    pub pod: Option<(String, String)>,
    /// The line with the end of a session, if that is what shows the cut.
    pub session_end: Option<usize>,
}

impl Outline {
    /// Takes the next piece of the file.
    pub fn take(&mut self, piece: Piece<'_>) {
        match piece {
            Piece::Frame(text) => {
                self.open = None;
                let ends_object = self.last == Last::BlockObject && !text.trim().is_empty();
                if ends_object || text.starts_with("---") {
                    self.last = Last::Closed;
                }
            }
            Piece::Object(object) => {
                self.last = match object.form {
                    TextFormat::Flow => Last::Closed,
                    TextFormat::Entry(_) | TextFormat::Document => Last::BlockObject,
                };
                // JSON and YAML in flow style cannot be parsed without their end.
                let closed = object.form == TextFormat::Flow;
                self.open = (!closed).then_some((object.form, object.list));
                if !closed {
                    object.text.clone_into(&mut self.text);
                }
            }
            Piece::End(_, list) => {
                if self.last == Last::Closed {
                    self.last = Last::Whole;
                }
                self.lists.push(list);
            }
            Piece::Noise(noise, line, text) => {
                if noise == Noise::SessionEnd && self.last != Last::Whole {
                    self.early_end.get_or_insert(line);
                }
                if self.remarks == 0 {
                    self.first_remark = line;
                }
                self.remarks += 1;
                if noise == Noise::Error && self.errors.len() < MAX_ERRORS {
                    self.errors
                        .push((line, text.chars().take(MAX_ERROR_LENGTH).collect()));
                } else if noise == Noise::Error {
                    // An error that names no resource stands for all others.
                    self.errors[MAX_ERRORS - 1] = (line, "kubectl has reported many errors".into());
                }
            }
        }
    }

    /// Ends the file, and finds out whether it ends in the middle of a line or of a pod. YAML in
    /// block style has no end, so a cut at any other place cannot be detected.
    pub fn end(&mut self, head: &dyn Fn(Option<usize>) -> Result<Head, InputError>) {
        let text = std::mem::take(&mut self.text);
        let is_interrupted = self.early_end.is_some() || is_interrupted(&text);
        self.cut = match self.open {
            Some(_) if self.early_end.is_none() && ends_in_flow_style(&text) => None,
            Some((form, list)) if is_interrupted || !is_whole(&text, form) => {
                find_cut(&text, form, is_interrupted, &|| head(list))
            }
            _ => None,
        };
        if self.early_end.is_some() {
            self.cut.get_or_insert_default().session_end = self.early_end;
        }
    }
}

/// Returns whether a text ends with a brace, other than in a line such as `resources: {}`, which
/// kubectl writes in the middle of a pod.
fn ends_in_flow_style(text: &str) -> bool {
    let trimmed = text.trim_end();
    trimmed.ends_with('}') && !(trimmed.ends_with(": {}") && text.ends_with('\n'))
}

/// Parses the last text of a file, and returns the cut if it ends within a line or a pod, or
/// the end of a session has interrupted it.
fn find_cut(
    text: &str,
    form: TextFormat,
    is_interrupted: bool,
    head: &dyn Fn() -> Result<Head, InputError>,
) -> Option<Cut> {
    let last = Value::Object(objects(text, form, head).ok()?.pop()?);
    let is_pod = last["kind"] == "Pod";
    let metadata = &last["metadata"];
    // Every pod has a spec, and every stored one a phase.
    let is_stored = !metadata["resourceVersion"].is_null();
    let lacks_fields = last["spec"].is_null() || (is_stored && last["status"]["phase"].is_null());
    if text.ends_with('\n') && !is_interrupted && !(is_pod && lacks_fields) {
        return None;
    }
    let field = |name: &str| metadata[name].as_str().unwrap_or_default().to_owned();
    Some(Cut {
        pod: is_pod.then(|| (field("namespace"), field("name"))),
        session_end: None,
    })
}

/// Returns whether the lines of an object show that it is not cut off. This saves parsing each
/// object twice if each has a file of its own.
fn is_whole(text: &str, form: TextFormat) -> bool {
    let mut lines = text.lines();
    let is_pod = || text.contains("Pod");
    text.ends_with('\n')
        && form == TextFormat::Document
        && (!is_pod()
            || lines.any(|l| l == "spec:")
                && lines.any(|l| l == "status:")
                && lines.any(|l| l.starts_with("  phase: ")))
}
