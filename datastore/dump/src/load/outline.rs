//! The text around the objects of a file: its lists, its noise, and how it ends.

use serde_json::Value;

use crate::input::error::InputError;
use crate::input::noise::Noise;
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
}

/// The end of a file that was probably cut off.
pub(super) struct Cut {
    /// Namespace and name of the last object, if it is a pod.
    pub pod: Option<(String, String)>,
}

impl Outline {
    /// Takes the next piece of the file.
    pub fn take(&mut self, piece: Piece<'_>) {
        match piece {
            Piece::Frame(_) => self.open = None,
            Piece::Object(object) => {
                // JSON and YAML in flow style cannot be parsed without their end.
                let closed =
                    object.form == TextFormat::Flow || object.text.trim_end().ends_with('}');
                self.open = (!closed).then_some((object.form, object.list));
                if !closed {
                    object.text.clone_into(&mut self.text);
                }
            }
            Piece::End(_, list) => self.lists.push(list),
            Piece::Noise(noise, line, text) => {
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
        self.cut = match self.open {
            Some((form, list)) if !is_whole(&text, form) => find_cut(&text, form, &|| head(list)),
            _ => None,
        };
    }
}

/// Parses the last text of a file, and returns the cut if it ends within a line or a pod.
fn find_cut(
    text: &str,
    form: TextFormat,
    head: &dyn Fn() -> Result<Head, InputError>,
) -> Option<Cut> {
    let last = Value::Object(objects(text, form, head).ok()?.pop()?);
    let is_pod = last["kind"] == "Pod";
    let metadata = &last["metadata"];
    // Every pod has a spec, and every stored one a phase.
    let is_stored = !metadata["resourceVersion"].is_null();
    let lacks_fields = last["spec"].is_null() || (is_stored && last["status"]["phase"].is_null());
    if text.ends_with('\n') && !(is_pod && lacks_fields) {
        return None;
    }
    let field = |name: &str| metadata[name].as_str().unwrap_or_default().to_owned();
    Some(Cut {
        pod: is_pod.then(|| (field("namespace"), field("name"))),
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
