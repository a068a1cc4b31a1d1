//! What an audit cannot know, because objects are missing or cannot be decoded.

use std::collections::BTreeSet;

use crate::ids::BlockCidr;
use crate::model::{AffinityKind, BlockKind, HandleKind};
use crate::store::{Kind as _, UndecodableObject};

/// Kinds of objects that a source does not contain, or only in part. Checks that depend on them are
/// skipped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MissingKinds {
    /// There are no blocks.
    pub blocks: bool,
    /// There are no affinities.
    pub affinities: bool,
    /// There are no handles.
    pub handles: bool,
    /// There are no pools.
    pub pools: bool,
}

/// What undecodable objects may refer to. Checks of rows that depend on these are skipped.
pub(super) struct Unclear {
    /// Blocks that cannot be decoded, and blocks of affinities that cannot be decoded.
    pub(super) blocks: BTreeSet<BlockCidr>,
    /// Blocks that cannot be decoded.
    pub(super) bad_blocks: BTreeSet<BlockCidr>,
    /// Whether there may be blocks of unknown CIDR: one cannot be decoded, or blocks were not read.
    pub(super) all_blocks: bool,
    /// Handles that cannot be decoded.
    pub(super) handles: BTreeSet<String>,
    /// Whether a handle cannot be decoded and its id is unknown.
    pub(super) all_handles: bool,
    /// Whether an affinity cannot be decoded and its block is unknown.
    pub(super) all_affinities: bool,
}

impl Unclear {
    pub(super) fn new(bad: &[UndecodableObject], missing: MissingKinds) -> Self {
        let of_kind = |kind: &'static str| bad.iter().filter(move |b| b.kind == kind);
        Self {
            blocks: bad.iter().filter_map(|b| b.block).collect(),
            bad_blocks: of_kind(BlockKind::NAME).filter_map(|b| b.block).collect(),
            all_blocks: missing.blocks || of_kind(BlockKind::NAME).any(|b| b.block.is_none()),
            handles: bad.iter().filter_map(|b| b.handle.clone()).collect(),
            all_handles: of_kind(HandleKind::NAME).any(|b| b.handle.is_none()),
            all_affinities: of_kind(AffinityKind::NAME).any(|b| b.block.is_none()),
        }
    }
}
