//! Fingerprints of the attribute entries of blocks.

use std::hash::{BuildHasher as _, Hash, Hasher, RandomState};
use std::sync::LazyLock;

use smallvec::SmallVec;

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
        let mut input = Input(SmallVec::new());
        entry.hash(&mut input);
        Self(input.finish())
    }
}

/// Collects what is hashed. SipHash is much faster on the whole than on its many small parts.
struct Input(SmallVec<[u8; 512]>);

impl Hasher for Input {
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn finish(&self) -> u64 {
        static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        KEY.hash_one(self.0.as_slice())
    }
}
