//! Answers that take all allocations of a pod or node, and that are asked for with each of them.

use std::hash::Hash;
use std::sync::{Mutex, PoisonError};

use rustc_hash::FxHashMap;

use super::Inventory;

/// The answers to one question, by its subject.
#[derive(Debug)]
pub(super) struct Answers<K, V>(Mutex<FxHashMap<K, V>>);

impl<K, V> Default for Answers<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Hash + Eq, V: Copy> Answers<K, V> {
    /// Returns the answer for a subject. `find` is called if there is none yet, and must not ask
    /// the same question.
    pub fn get_or_find(&self, subject: K, find: impl FnOnce() -> V) -> V {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *known.entry(subject).or_insert_with(find)
    }
}

impl Inventory {
    /// Forgets all answers. Every change of a block, pod or node must call this.
    pub(super) fn forget_answers(&mut self) {
        self.aliases = Answers::default();
        self.has_unready_node = Answers::default();
        self.sandbox_counts = Answers::default();
    }
}
