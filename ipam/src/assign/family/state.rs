//! What an assignment for one family has read, tried and assigned so far.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use ipnet::IpNet;

use super::lists::AssignmentLists;
use super::prefetched::Prefetched;
use crate::assign::reads::AssignmentSnapshot;
use crate::assign::request::{AutoAssign, FamilyAssignment, block_limit};
use crate::assign::turns::ReadPeriod;
use crate::block::{Availability, Block};
use crate::block_index::BlockIndex;
use crate::clock::Time;
use crate::ids::{BlockCidr, Owner};
use crate::model::{AffinityKind, BlockKind, HandleKind};
use crate::order::BlockOrder;
use crate::pools::{Family, QualifiedPools};
use crate::release::Release;
use crate::store::{Row, StoreError};

/// State of an assignment for one family.
pub(super) struct Assignment<'a> {
    pub(super) args: &'a AutoAssign,
    pub(super) family: Family,
    pub(super) owner: Owner,
    pub(super) snapshot: Arc<AssignmentSnapshot>,
    /// All blocks, if `snapshot` was read consistently and during this call.
    pub(super) blocks: Option<BlockIndex>,
    /// When `snapshot` was read; `None` if `snapshot` must not be shared with the next call, such as a
    /// snapshot that the caller supplied.
    pub(super) read_period: Option<ReadPeriod>,
    /// Whether an earlier call has read `snapshot`, while this call waited.
    pub(super) inherited: bool,
    /// Object of the handle as it was created for the other family.
    pub(super) handle: Option<Row<HandleKind>>,
    pub(super) prefetched: Prefetched,
    /// The owner's block that was written or read last.
    pub(super) last_block: Option<Row<BlockKind>>,
    pub(super) pools: Arc<QualifiedPools>,
    pub(super) result: FamilyAssignment,
    /// How to free the assigned addresses again, if the request may require that.
    pub(super) undo: Vec<Release>,
    /// Blocks that were tried and have nothing left for this call.
    pub(super) tried: BTreeSet<BlockCidr>,
    /// Number of claims lost to other hosts.
    pub(super) lost_claims: usize,
    /// Whether addresses whose cooldown has ended are freed.
    pub(super) collects: crate::Collection,
}

impl<'a> Assignment<'a> {
    /// Begins an assignment that has read `lists` and tried nothing yet.
    pub(super) fn new(
        args: &'a AutoAssign,
        family: Family,
        lists: AssignmentLists,
        pools: Arc<QualifiedPools>,
        collects: crate::Collection,
    ) -> Self {
        Self {
            args,
            family,
            owner: args.owner(),
            snapshot: lists.snapshot,
            blocks: lists.blocks,
            read_period: lists.read_period,
            inherited: lists.inherited,
            handle: None,
            prefetched: Prefetched::default(),
            last_block: None,
            pools,
            result: FamilyAssignment::default(),
            undo: Vec::new(),
            tried: BTreeSet::new(),
            lost_claims: 0,
            collects,
        }
    }

    pub(super) fn missing(&self) -> usize {
        self.result.requested - self.result.ips.len() - self.result.unknown.len()
    }

    /// Returns whether the owner is limited to one block by its CNI configuration. That is a file on
    /// the host, so only a second block shows that it lacks the usual setting.
    pub(super) fn has_single_block(&self) -> bool {
        self.args.single_block && self.count_owned() <= 1
    }

    pub(super) fn max_blocks(&self) -> u32 {
        if self.has_single_block() {
            return 1;
        }
        let config = &self.snapshot.config;
        block_limit(config, self.args.max_blocks).unwrap_or(config.block_limit())
    }

    /// Returns the text that determines the order of blocks: the host name, so that all processes
    /// of a host start with the same block. After a lost claim the text changes; otherwise many
    /// hosts that claim at once would follow each other from block to block.
    pub(super) fn order_seed(&self) -> Cow<'_, str> {
        let host = self.args.host.as_str();
        if self.lost_claims == 0 {
            host.into()
        } else {
            format!("{host} {}", self.lost_claims).into()
        }
    }

    /// Returns the owner's affinities, in any state, for blocks that the request may use.
    pub(super) fn usable_affinities(&self) -> Vec<Row<AffinityKind>> {
        let usable = |row: &&Row<AffinityKind>| {
            Family::of(row.cidr().net()) == self.family && self.pools.may_use(row.cidr())
        };
        self.snapshot.rows.iter().filter(usable).cloned().collect()
    }

    /// Returns the number of blocks that count towards the owner's limit.
    pub(super) fn count_owned(&self) -> usize {
        let counts =
            |cidr: BlockCidr| Family::of(cidr.net()) == self.family && self.pools.may_use(cidr);
        let rows = &self.snapshot.rows;
        self.index().count_owned(&self.owner, rows, counts)
    }

    /// Returns the block of an affinity if it was written last and has free addresses. A block that
    /// seems full must be read again, because addresses may have been released since.
    pub(super) fn take_last_block(
        &mut self,
        row: &Row<AffinityKind>,
        now: Time,
    ) -> Option<Row<BlockKind>> {
        let confirmed = row.value.state.is_confirmed();
        let last = self
            .last_block
            .take_if(|last| confirmed && last.key == row.cidr())?;
        self.availability(&last.value, now).has_room.then_some(last)
    }

    /// Returns the blocks of the last consistent read.
    pub(super) fn index(&self) -> &BlockIndex {
        static NONE: std::sync::LazyLock<BlockIndex> = std::sync::LazyLock::new(Default::default);
        self.blocks.as_ref().unwrap_or(&NONE)
    }

    /// Returns whether a block has room for this request, and whether it is empty.
    pub(super) fn availability(&self, block: &Block, now: Time) -> Availability {
        let cooldown = crate::frees_after(self.collects, &self.snapshot.config);
        block.availability(now, cooldown, &self.snapshot.reserved)
    }

    /// Returns the blocks of a pool that have an address to assign, in an order of this pool.
    /// Those that overlap another block are left out, because that may have allocated the address.
    pub(super) fn blocks_with_room(
        &self,
        order: &BlockOrder,
        now: Time,
    ) -> impl Iterator<Item = (&Row<BlockKind>, Availability)> + use<'_> {
        let cooldown = crate::frees_after(self.collects, &self.snapshot.config);
        let blocks = self.index().with_room(&self.snapshot.reserved);
        order
            .arrange(blocks, |block| block.row.key)
            .map(move |block| (&*block.row, block.prospect.at(now, cooldown)))
            .filter(|(_, availability)| availability.has_room)
            .filter(|(block, _)| self.index().is_separate(block.key))
    }

    /// Records the current state of a block.
    pub(super) fn record_block(&mut self, row: Row<BlockKind>) {
        if let Some(blocks) = &mut self.blocks {
            blocks.put(row);
        }
    }

    /// Records a block as this call has written it, with the addresses taken from it.
    pub(super) fn record_write(&mut self, row: &Row<BlockKind>, taken: &[IpNet]) {
        if self.args.all_or_nothing {
            let unused = |ip: &IpNet| Release::unused(&row.value, ip.addr());
            self.undo.extend(taken.iter().filter_map(unused));
        }
        self.record_block(row.clone());
    }

    /// Removes a block from what was read, because it no longer exists. Its claim can then be
    /// finished.
    pub(super) fn forget_block(&mut self, cidr: BlockCidr) {
        if let Some(blocks) = &mut self.blocks {
            blocks.remove(cidr);
        }
    }

    /// Removes the owner's affinity for a block from what was read, because it no longer exists.
    pub(super) fn forget_affinity(&mut self, cidr: BlockCidr) {
        let rows = &mut Arc::make_mut(&mut self.snapshot).rows;
        rows.retain(|row| row.cidr() != cidr);
    }

    /// Passes over a block that cannot be decoded, and reports it to the caller.
    pub(super) fn skip_undecodable(&mut self, cidr: BlockCidr, e: &StoreError) {
        self.tried.insert(cidr);
        self.result
            .add_message(format!("skipped block {cidr}: {e}"));
    }

    /// Reports why pools were not used, if the request was not met.
    pub(super) fn add_unused_pools(&mut self) {
        if self.missing() == 0 {
            return;
        }
        for (name, why) in &self.pools.not_taken {
            self.result
                .add_message(format!("pool {name} was not used: {why}"));
        }
        for object in &self.snapshot.pools.undecodable {
            let why = StoreError::Undecodable(object.clone().into());
            self.result.add_message(why.to_string());
        }
    }

    /// Returns the owner that a block must have to be used, if affinity is strict.
    pub(super) fn required_owner(&self) -> Option<&Owner> {
        self.snapshot.config.strict_affinity.then_some(&self.owner)
    }
}
