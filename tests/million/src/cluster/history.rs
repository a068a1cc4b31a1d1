//! The recent changes of a resource, from which watches are served.

use std::collections::VecDeque;
use std::time::Duration;

use crate::objects::Object;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeType {
    Added,
    Modified,
    Deleted,
}

impl ChangeType {
    /// Returns the type of the watch event.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Added => "ADDED",
            Self::Modified => "MODIFIED",
            Self::Deleted => "DELETED",
        }
    }
}

#[derive(Clone, Debug)]
pub struct Change {
    pub at: Duration,
    pub revision: u32,
    pub what: ChangeType,
    pub object: Object,
}

#[derive(Default)]
pub struct History {
    changes: VecDeque<Change>,
    /// The oldest revision after which all changes are known.
    start: u32,
}

impl History {
    pub fn push(&mut self, change: Change) {
        self.changes.push_back(change);
    }

    pub fn drop_before(&mut self, time: Duration) {
        while let Some(change) = self.changes.pop_front_if(|change| change.at < time) {
            self.start = change.revision;
        }
    }

    pub fn restart_at(&mut self, revision: u32) {
        self.changes.clear();
        self.start = revision;
    }

    /// Returns the changes after a revision; `None` if it has expired.
    pub fn after(&self, revision: u32) -> Option<impl Iterator<Item = &Change>> {
        let first = self
            .changes
            .partition_point(|change| change.revision <= revision);
        (revision >= self.start).then(|| self.changes.range(first..))
    }
}
