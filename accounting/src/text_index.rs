//! An index of ids by the hashes of their texts, which are stored elsewhere.

use std::hash::BuildHasher as _;

use hashbrown::{DefaultHashBuilder, HashTable};

/// The hash of a text in one index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TextHash(u32);

impl TextHash {
    /// Returns the hash as the table needs it, which uses both the lowest and the highest bits.
    fn widened(self) -> u64 {
        u64::from(self.0) << 32 | u64::from(self.0)
    }
}

/// Ids by the hashes of their texts. Several ids may have the same text.
#[derive(Debug, Default)]
pub(crate) struct TextIndex {
    /// Each id with its hash. Otherwise, a table that grows would read all texts in random order.
    table: HashTable<(u32, TextHash)>,
    /// Randomly keyed, because tenants choose names and could otherwise provoke hash collisions.
    hasher: DefaultHashBuilder,
}

impl TextIndex {
    pub fn hash(&self, text: &[u8]) -> TextHash {
        TextHash(self.hasher.hash_one(text) as u32)
    }

    /// Returns the ids whose texts have this hash. The caller compares the texts.
    pub fn candidates(&self, hash: TextHash) -> impl Iterator<Item = u32> + use<'_> {
        let entries = self.table.iter_hash(hash.widened());
        entries.filter_map(move |&(id, own)| (own == hash).then_some(id))
    }

    pub fn insert(&mut self, hash: TextHash, id: u32) {
        self.table
            .insert_unique(hash.widened(), (id, hash), |(_, hash)| hash.widened());
    }

    pub fn remove(&mut self, hash: TextHash, id: u32) {
        let found = self.table.find_entry(hash.widened(), |(own, _)| *own == id);
        if let Ok(entry) = found {
            entry.remove();
        }
    }

    #[cfg(test)]
    pub fn ids(&self) -> impl Iterator<Item = u32> {
        self.table.iter().map(|(id, _)| *id)
    }
}
