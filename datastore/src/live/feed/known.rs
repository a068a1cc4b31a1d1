//! The names of the objects of a kind, from which a list shows the deleted ones.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use crate::live::object::{ListedObject, Name};

/// Known objects as `namespace/name`.
#[derive(Default)]
pub(super) struct Known {
    objects: BTreeMap<Box<str>, Seen>,
    /// Number of the list that is being read or was read last.
    list: u32,
}

#[derive(Clone, Copy)]
struct Seen {
    /// Number of the list in which, or after which, the object was last delivered.
    list: u32,
    /// Hash of its revision.
    revision: u32,
}

fn key((namespace, name): &Name) -> String {
    format!("{namespace}/{name}")
}

impl Known {
    pub fn begin_list(&mut self) {
        self.list = self.list.wrapping_add(1);
    }

    /// Records an object. Returns whether it is new or has changed.
    pub fn put(&mut self, object: &ListedObject) -> bool {
        let mut hasher = DefaultHasher::new();
        object.revision.hash(&mut hasher);
        let (list, revision) = (self.list, hasher.finish() as u32);
        let seen = Seen { list, revision };
        let before = self.objects.insert(key(&object.name).into(), seen);
        before.is_none_or(|before| before.revision != revision)
    }

    pub fn remove(&mut self, name: &Name) {
        self.objects.remove(key(name).as_str());
    }

    /// Removes and returns the objects that the complete list did not contain.
    pub fn end_list(&mut self) -> Vec<Name> {
        let list = self.list;
        let gone = self.objects.extract_if(.., |_, seen| seen.list != list);
        // Names contain no slash.
        let name = |key: &str| key.split_once('/').map(|(a, b)| (a.into(), b.into()));
        gone.filter_map(|(key, _)| name(&key)).collect()
    }
}
