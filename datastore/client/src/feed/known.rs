//! The names of the objects of a kind, from which a list shows the deleted ones.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use crate::direct_reads::Found;
use crate::object::{ListedObject, Name};

/// Known objects as `namespace/name`.
#[derive(Default)]
pub(super) struct KnownObjects {
    objects: BTreeMap<Box<str>, LastDelivery>,
    /// Number of the list that is being read or was read last.
    list: u32,
    /// Objects that have changed since that list began, while it is being read.
    overtaken: BTreeSet<Box<str>>,
}

#[derive(Clone, Copy)]
struct LastDelivery {
    /// Number of the list in which, or after which, the object was last delivered.
    list: u32,
    /// Hash of its revision.
    revision: u32,
}

/// The state of an object, as far as it is needed to notice a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    /// Hash of the revision of an existing object.
    Revision(u32),
    Absent,
}

impl From<&Found> for Version {
    fn from(found: &Found) -> Self {
        match found {
            Found::Revision(revision) => Self::Revision(hash(revision)),
            Found::Absent => Self::Absent,
        }
    }
}

fn hash(revision: &str) -> u32 {
    let mut hasher = DefaultHasher::new();
    revision.hash(&mut hasher);
    hasher.finish() as u32
}

fn key((namespace, name): &Name) -> String {
    format!("{namespace}/{name}")
}

impl KnownObjects {
    pub fn begin_list(&mut self) {
        self.list = self.list.wrapping_add(1);
        self.overtaken.clear();
    }

    /// Records that the watch has delivered a change of an object during the list.
    pub fn overtake(&mut self, name: &Name) {
        self.overtaken.insert(key(name).into());
    }

    /// Returns whether the watch has made the item of an object in the list obsolete.
    pub fn is_overtaken(&self, name: &Name) -> bool {
        !self.overtaken.is_empty() && self.overtaken.contains(key(name).as_str())
    }

    /// Records an object. Returns whether it is new or has changed.
    pub fn put(&mut self, object: &ListedObject) -> bool {
        let revision = hash(&object.revision);
        let delivery = LastDelivery {
            list: self.list,
            revision,
        };
        let before = self.objects.insert(key(&object.name).into(), delivery);
        before.is_none_or(|before| before.revision != revision)
    }

    /// Returns the version in which an object was last delivered.
    pub fn version(&self, name: &Name) -> Version {
        match self.objects.get(key(name).as_str()) {
            Some(delivery) => Version::Revision(delivery.revision),
            None => Version::Absent,
        }
    }

    /// Removes an object. Returns whether it was known.
    pub fn remove(&mut self, name: &Name) -> bool {
        self.objects.remove(key(name).as_str()).is_some()
    }

    /// Removes and returns the objects that the complete list did not contain.
    pub fn end_list(&mut self) -> Vec<Name> {
        self.overtaken.clear();
        let list = self.list;
        let gone = self
            .objects
            .extract_if(.., |_, delivery| delivery.list != list);
        // Names contain no slash.
        let name = |key: &str| key.split_once('/').map(|(a, b)| (a.into(), b.into()));
        gone.filter_map(|(key, _)| name(&key)).collect()
    }
}
