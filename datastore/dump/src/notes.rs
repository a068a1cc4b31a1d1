//! The notes about a dump, each with its topic, so that a command can leave out those that do not
//! concern it.

use crate::Dump;

/// What a note is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// The dump has no pods, nodes or virtual machines of some sort.
    AbsentOwners,
    /// The dump has some owners of a kind, but maybe not all.
    IncompleteOwners,
    /// The dump has no objects of another kind.
    AbsentKind,
    /// Anything else, such as a file that could not be read.
    Other,
}

impl Topic {
    /// Returns whether the note matters only to a command that judges the owners of addresses.
    pub fn is_about_owners(self) -> bool {
        match self {
            Self::AbsentOwners | Self::IncompleteOwners => true,
            Self::AbsentKind | Self::Other => false,
        }
    }

    /// Returns whether the note only says that objects are absent, as all are in an empty dump.
    pub fn is_about_absence(self) -> bool {
        match self {
            Self::AbsentOwners | Self::AbsentKind => true,
            Self::IncompleteOwners | Self::Other => false,
        }
    }
}

/// The notes that are collected while a dump is loaded.
#[derive(Debug, Default)]
pub struct Notes {
    pub(crate) texts: Vec<String>,
    /// The topic of each text.
    pub(crate) topics: Vec<Topic>,
}

impl Notes {
    pub(crate) fn push_about(&mut self, topic: Topic, text: String) {
        self.texts.push(text);
        self.topics.push(topic);
    }

    /// Adds a note whose topic is [`Topic::Other`].
    pub fn push(&mut self, text: String) {
        self.push_about(Topic::Other, text);
    }

    /// Adds such a note, if there is one.
    pub(crate) fn extend(&mut self, text: Option<String>) {
        if let Some(text) = text {
            self.push(text);
        }
    }
}

/// Returns the [`Dump::notes`] with their topics.
pub fn notes_with_topics(dump: &Dump) -> impl Iterator<Item = (Topic, &str)> {
    dump.notes.iter().enumerate().map(|(at, text)| {
        let topic = dump.note_topics.get(at).copied().unwrap_or(Topic::Other);
        (topic, text.as_str())
    })
}
