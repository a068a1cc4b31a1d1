//! What it means that a file has no objects, or cannot be read to its end.
//!
//! A damaged file that the user has named is an error. One in a folder or an archive is not,
//! because bundles have such files; instead, the kinds that it may have had are incomplete.
//!
//! If the path of a damaged file contains a kind, as `pods.yaml` and `nodes/n1.yaml` do, only that
//! kind is incomplete. Otherwise all kinds are. A kubectl error among the objects counts as damage.
//!
//! If a file contains only an error, and neither the error nor the path mentions a kind, all kinds
//! are incomplete except those that `collect` counted and those with a complete list in their own
//! file. A line such as `Connection to bastion closed.` makes the kinds in its file incomplete,
//! unless it follows the end of a list.

use std::collections::BTreeSet;

use ipam_accounting::plural::quantity;
use ipam_objects::text::one_line;

use super::Loader;
use super::coverage::Shortfall;
use super::outline::Outline;
use crate::bundle::{KubectlError, Preview, kind_of_file, kinds_of_path, path_names};
use crate::error::DumpError;
use crate::input::disguise::{BARE_CR, CONVERT_BARE_CR};
use crate::input::error::{InputError, InputErrorKind};
use crate::input::packing::Origin;
use crate::mark::{KINDS, tracked};

/// Number of files that a note names, and of those that get a note each if that adds no kind.
const LISTED: usize = 3;

type Kinds = BTreeSet<&'static str>;

/// What the objects and errors of a text have shown so far.
pub(super) struct TextState {
    pub name: String,
    origin: Origin,
    pub preview: Preview,
    /// Kinds of its objects.
    kinds: BTreeSet<String>,
    /// The error to report: the first one, unless that is only the effect of a later one.
    error: Option<InputError>,
    /// Whether an error shows that objects are lost.
    is_damaged: bool,
}

impl TextState {
    pub fn new(name: &str, origin: Origin, preview: Preview) -> Self {
        Self {
            name: one_line(name).into(),
            origin,
            preview,
            kinds: BTreeSet::new(),
            error: None,
            is_damaged: false,
        }
    }

    /// Records an object or a list.
    pub fn object(&mut self, kind: &str) {
        if !kind.is_empty() && !self.kinds.contains(kind) {
            self.kinds.insert(kind.into());
        }
    }

    /// Records an error.
    ///
    /// # Errors
    /// The user has named the file, and the error shows that it is damaged.
    pub fn record_error(&mut self, error: InputError) -> Result<(), DumpError> {
        let Preview {
            is_data, resembles, ..
        } = self.preview;
        let is_early = error.kind == InputErrorKind::UnendedList;
        self.is_damaged |= match error.kind {
            InputErrorKind::NotKubernetes => false,
            InputErrorKind::Syntax => resembles || self.origin.is_chosen() && is_data,
            InputErrorKind::NotText => resembles || is_data,
            InputErrorKind::ObjectsLost | InputErrorKind::UnendedList => true,
        };
        if self
            .error
            .as_ref()
            .is_none_or(|first| first.kind == InputErrorKind::UnendedList)
        {
            self.error = Some(error);
        }
        match self.dump_error() {
            Some(error) if self.is_damaged && self.origin.is_chosen() && !is_early => Err(error),
            _ => Ok(()),
        }
    }

    fn dump_error(&self) -> Option<DumpError> {
        let error = self.error.as_ref()?;
        let mut why = error.message.clone();
        if self.preview.has_bare_cr {
            why = format!("{BARE_CR}. {CONVERT_BARE_CR}. Without that, reading fails: {why}");
        }
        Some(DumpError::new(error.location(&self.name), why))
    }

    fn line_end_error(&self) -> Option<DumpError> {
        let error = || DumpError::new(&self.name, format!("{BARE_CR}. {CONVERT_BARE_CR}"));
        self.preview.has_bare_cr.then(error)
    }

    /// Returns the kinds of which the text may have had further objects.
    fn suspects(&self) -> Kinds {
        let named = kinds_of_path(&self.name);
        let is_as_named = if self.kinds.is_empty() {
            !named.is_empty()
        } else {
            self.kinds.iter().all(|kind| path_names(&self.name, kind))
        };
        if self.origin == Origin::Container || !is_as_named {
            return KINDS.into();
        }
        let seen = self.kinds.iter().filter_map(|kind| tracked(kind));
        seen.chain(named).collect()
    }
}

/// What was skipped or lost in all texts so far.
#[derive(Default)]
pub(super) struct Losses {
    /// Number of texts without objects.
    skipped: u64,
    /// The first names of these texts.
    skipped_names: Vec<String>,
    /// Number of warnings, prompts and logs around objects.
    remarks: u64,
    /// The place of the first of them.
    first_remark: Option<String>,
    shortfalls: Vec<Shortfall>,
    lost: Kinds,
    /// Errors that are all that a file has, where neither they nor its path name a kind.
    unattributed: Vec<String>,
    /// Kinds that have a file of their own with a whole list.
    listed: Kinds,
    /// Number of losses that have no note of their own.
    further: u64,
    /// Why the first text that the user has named has no objects.
    refusal: Option<DumpError>,
    has_objects: bool,
}

impl Losses {
    /// Counts a text without objects.
    pub fn skip(&mut self, name: &str) {
        self.skipped += 1;
        if self.skipped_names.len() < LISTED {
            self.skipped_names.push(one_line(name).into());
        }
    }

    /// Ends a text, and returns whether it has an error.
    ///
    /// # Errors
    /// The user has named the file, and it is damaged.
    pub fn end(&mut self, text: &mut TextState, outline: &Outline) -> Result<bool, DumpError> {
        // The API server responds with a Status in place of the objects that it refuses.
        let has_status = text.kinds.remove("Status");
        let has_lists =
            text.kinds.remove("List") || outline.lists.iter().any(|l| l.head.kind.is_some());
        let has_objects = has_lists || !text.kinds.is_empty();
        self.has_objects |= has_objects;
        let errors = outline.errors.iter();
        let mut errors =
            errors.map(|(line, why)| DumpError::new(format!("{}:{line}", text.name), why));
        let mut expected = Kinds::new();
        if text.preview.is_data && !has_objects {
            expected = kinds_of_path(&text.name);
        }
        for error in errors.clone() {
            match KubectlError::parse(&error.why) {
                KubectlError::NotServed(kinds) => expected.retain(|kind| !kinds.contains(kind)),
                KubectlError::Missing(kinds) => self.lose(kinds, error.to_string()),
                KubectlError::Unknown => self.lose_unnamed(text, has_objects, error.to_string()),
            }
        }
        if has_status {
            let why = format!("{} contains an API server error", text.name);
            self.lose_unnamed(text, has_objects, why);
        }
        if has_lists && !has_status && outline.errors.is_empty() && text.error.is_none() {
            let kind = kind_of_file(&text.name);
            self.listed
                .extend(kind.filter(|kind| text.kinds.iter().all(|other| other == kind)));
        }
        let loss = if text.is_damaged || has_objects {
            text.dump_error()
        } else {
            None
        };
        match loss {
            Some(error) if text.origin.is_chosen() => return Err(error),
            Some(error) => self.lose(text.suspects(), error.to_string()),
            None if has_objects => {
                self.remarks += outline.remarks;
                if outline.remarks > 0 && self.first_remark.is_none() {
                    self.first_remark = Some(format!("{}:{}", text.name, outline.first_remark));
                }
            }
            None => {
                if text.preview.has_bare_cr {
                    self.skip(&format!("{} ({BARE_CR})", text.name));
                } else {
                    self.skip(&text.name);
                }
                if !expected.is_subset(&self.lost) {
                    self.lose(expected, format!("{} has no Kubernetes objects", text.name));
                }
                if text.origin.is_chosen() && self.refusal.is_none() {
                    self.refusal = errors
                        .next()
                        .or(text.dump_error())
                        .or(text.line_end_error());
                }
            }
        }
        Ok(text.error.is_some())
    }

    /// Records an error that names no resource.
    fn lose_unnamed(&mut self, text: &TextState, has_objects: bool, why: String) {
        if has_objects || !kinds_of_path(&text.name).is_empty() {
            self.lose(text.suspects(), why);
        } else {
            self.unattributed.push(why);
        }
    }

    fn lose(&mut self, kinds: Kinds, why: String) {
        if self.shortfalls.len() >= LISTED && kinds.is_subset(&self.lost) {
            self.further += 1;
            return;
        }
        self.lost.extend(&kinds);
        self.shortfalls.push(Shortfall {
            kinds,
            why,
            remedy: "Replace the file, or omit it if it contained no such objects",
            certain: true,
        });
    }

    /// Passes the notes and the incomplete kinds to the loader.
    ///
    /// # Errors
    /// No text has objects, and one that the user has named shows why.
    pub fn finish(mut self, loader: &mut Loader<'_>) -> Result<(), DumpError> {
        // The command that failed was not the one that listed a kind which another file has.
        let mut unlisted = Kinds::from(KINDS);
        unlisted
            .retain(|kind| !self.listed.contains(kind) && !loader.coverage.marked.contains(kind));
        for why in std::mem::take(&mut self.unattributed) {
            self.lose(unlisted.clone(), why);
        }
        if !self.has_objects
            && let Some(refusal) = self.refusal
        {
            return Err(refusal);
        }
        if self.skipped > 0 {
            let files = quantity(self.skipped, "file", "files");
            let mut names = self.skipped_names.join(", ");
            let more = self.skipped - self.skipped_names.len() as u64;
            if more > 0 {
                names += &format!(" and {more} more");
            }
            loader.notes.push(format!(
                "skipped {files} without Kubernetes objects: {names}"
            ));
        }
        if let Some(first) = self.first_remark {
            let what = quantity(
                self.remarks,
                "warning, prompt or log",
                "warnings, prompts or logs",
            );
            loader.notes.push(format!(
                "skipped {what} around the objects, starting at {first}"
            ));
        }
        for shortfall in self.shortfalls {
            if shortfall.kinds.is_empty() {
                loader.notes.push(format!(
                    "{}. Some objects in this file were not read",
                    shortfall.why
                ))
            } else {
                loader.coverage.lacks(shortfall)
            }
        }
        if self.further > 0 {
            let what = quantity(self.further, "more error", "more errors");
            loader
                .notes
                .push(format!("the files contain {what} of this kind"));
        }
        Ok(())
    }
}
