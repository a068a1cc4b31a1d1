//! Fingerprints of the attribute entries of blocks.

use std::hash::{BuildHasher as _, DefaultHasher, Hash, Hasher, RandomState};
use std::sync::LazyLock;

/// Number of bytes that are hashed together. A usual entry has half as many.
const COLLECTED: usize = 512;

/// A hash of a complete attribute entry of a block: its handle, both owners, and all other fields.
///
/// The hash key is random per process. A tenant who controls the content of an entry can therefore
/// not construct a collision with another entry, and a fingerprint has no meaning outside the
/// process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct EntryFingerprint(u64);

impl EntryFingerprint {
    /// Computes the fingerprint of an entry.
    pub fn of(entry: &impl Hash) -> Self {
        static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        let mut input = Input {
            hasher: KEY.build_hasher(),
            bytes: [0; COLLECTED],
            filled: 0,
        };
        entry.hash(&mut input);
        Self(input.finish())
    }
}

/// Collects what is hashed. SipHash is much faster on the whole than on its many small parts.
struct Input {
    /// Has all bytes but those that are collected.
    hasher: DefaultHasher,
    bytes: [u8; COLLECTED],
    filled: usize,
}

impl Hasher for Input {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        if let Some(room) = self.bytes[self.filled..].get_mut(..bytes.len()) {
            room.copy_from_slice(bytes);
            self.filled += bytes.len();
        } else {
            self.hasher.write(&self.bytes[..self.filled]);
            self.hasher.write(bytes);
            self.filled = 0;
        }
    }

    fn finish(&self) -> u64 {
        let mut hasher = self.hasher.clone();
        hasher.write(&self.bytes[..self.filled]);
        hasher.finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn every_byte_of_a_long_entry_counts() {
        let lengths = [100, COLLECTED - 100, 2 * COLLECTED, 10];
        let entry = lengths.map(|length| vec![0_u8; length]);
        let mut seen = HashSet::from([EntryFingerprint::of(&entry)]);
        assert!(seen.contains(&EntryFingerprint::of(&entry.clone())));
        for (part, length) in lengths.into_iter().enumerate() {
            for at in 0..length {
                let mut other = entry.clone();
                other[part][at] = 1;
                assert!(seen.insert(EntryFingerprint::of(&other)), "{part}, {at}");
            }
        }
    }
}
