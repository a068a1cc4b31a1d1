//! Assignment for one family: from the owner's blocks, then from a new block, then from the blocks
//! of other hosts.

mod ahead;
mod claim;
mod ensure;
mod reading;
mod take;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use futures::join;
use ipam_accounting::set::Ranges;
use ipnet::IpNet;

use self::ahead::Ahead;
use self::reading::Reading;
use super::reads::AssignmentSnapshot;
use super::request::{AutoAssign, DEFAULT_MAX_BLOCKS, FamilyAssignment, at, block_limit};
use super::turns::{HostTurn, Lists, Span};
use crate::block::Block;
use crate::blocks::BlockIndex;
use crate::claim::{CREATED_PER_READING, ClaimError, Owned};
use crate::clock::{Clock, Time};
use crate::datastore::Datastore;
use crate::error::chain;
use crate::handles::{CountError, Counted};
use crate::ids::{BlockCidr, Owner};
use crate::model::{AffinityKind, BlockKind, HandleKind};
use crate::modify::{ModifyError, RETRIES};
use crate::order::BlockOrder;
use crate::pools::{Family, PoolError, PoolRequest, QualifiedPools, certain, qualify};
use crate::release::Release;
use crate::store::{Freshness, Row, StoreError, Table};
use crate::{Error, Ipam};

/// Maximum number of the host's own blocks that are read one by one. If they are full, all blocks
/// are listed, which shows where there is room.
const MAX_BLOCKS_READ: usize = 2;
/// Number of attempts for a handle at its limit. The handle may count addresses that a concurrent
/// call has not taken yet and may still give up.
pub(super) const CAP_TRIES: usize = 3;

/// State of an assignment for one family.
struct Work<'a> {
    args: &'a AutoAssign,
    family: Family,
    owner: Owner,
    seen: Arc<AssignmentSnapshot>,
    /// All blocks, if `seen` was read consistently and during this call.
    blocks: Option<BlockIndex>,
    /// When `seen` was read; `None` if `seen` must not be shared with the next call, such as a
    /// snapshot that the caller supplied.
    read: Option<Span>,
    /// Whether an earlier call has read `seen`, while this call waited.
    inherited: bool,
    /// Object of the handle as it was created for the other family.
    handle: Option<Row<HandleKind>>,
    ahead: Ahead,
    /// The owner's block that was written or read last.
    last: Option<Row<BlockKind>>,
    claim: QualifiedPools,
    got: FamilyAssignment,
    /// How to free the assigned addresses again, if the request may require that.
    taken: Vec<Release>,
    /// Blocks that were tried and have nothing left for this call.
    tried: BTreeSet<BlockCidr>,
    /// Number of claims lost to other hosts.
    lost: usize,
    /// Whether addresses whose cooldown has ended are freed.
    collects: bool,
}

impl Work<'_> {
    fn missing(&self) -> usize {
        self.got.requested - self.got.ips.len() - self.got.unknown.len()
    }

    fn cap(&self) -> u32 {
        block_limit(&self.seen.config, self.args.max_blocks).unwrap_or(DEFAULT_MAX_BLOCKS)
    }

    /// Returns the text that determines the order of blocks: the host name, so that all processes
    /// of a host start with the same block. After a lost claim the text changes; otherwise many
    /// hosts that claim at once would follow each other from block to block.
    fn start(&self) -> Cow<'_, str> {
        let host = self.args.host.as_str();
        if self.lost == 0 {
            host.into()
        } else {
            format!("{host} {}", self.lost).into()
        }
    }

    /// Returns the owner's affinities, in any state, for blocks that the request may use.
    fn owned(&self) -> Vec<Row<AffinityKind>> {
        let usable = |row: &&Row<AffinityKind>| {
            Family::of(row.key.1.net()) == self.family && self.claim.may_use(row.key.1)
        };
        self.seen.rows.iter().filter(usable).cloned().collect()
    }

    /// Returns the block of an affinity if it was written last and has free addresses. A block that
    /// seems full must be read again, because addresses may have been released since.
    fn remembered(&mut self, row: &Row<AffinityKind>, now: Time) -> Option<Row<BlockKind>> {
        let confirmed = row.value.state.is_confirmed();
        let last = self
            .last
            .take_if(|last| confirmed && last.key == row.key.1)?;
        self.after_collecting(&last.value, now).0.then_some(last)
    }

    /// Returns the blocks of the last consistent read.
    fn index(&self) -> &BlockIndex {
        static NONE: std::sync::LazyLock<BlockIndex> = std::sync::LazyLock::new(Default::default);
        self.blocks.as_ref().unwrap_or(&NONE)
    }

    /// Returns whether a block has room for this request, and whether it is empty.
    fn after_collecting(&self, block: &Block, now: Time) -> (bool, bool) {
        let cooldown = crate::frees_after(self.collects, &self.seen.config);
        block.after_collecting(now, cooldown, &self.seen.reserved)
    }

    /// Returns the blocks with an address to assign, and whether each is empty.
    fn with_room(&self, now: Time) -> impl Iterator<Item = (&Row<BlockKind>, bool)> {
        let cooldown = crate::frees_after(self.collects, &self.seen.config);
        let blocks = self.index().with_room(&self.seen.reserved).iter();
        blocks.filter_map(move |(row, prospect)| {
            let (room, empty) = prospect.at(now, cooldown);
            room.then_some((&**row, empty))
        })
    }

    /// Records the current state of a block.
    fn put(&mut self, row: Row<BlockKind>) {
        if let Some(blocks) = &mut self.blocks {
            blocks.put(row);
        }
    }

    /// Records a block as this call has written it, with the addresses taken from it.
    fn wrote(&mut self, row: &Row<BlockKind>, taken: &[IpNet]) {
        if self.args.all_or_nothing {
            let unused = |ip: &IpNet| Release::unused(&row.value, ip.addr());
            self.taken.extend(taken.iter().filter_map(unused));
        }
        self.put(row.clone());
    }

    /// Removes a block from what was read, because it no longer exists. Its claim can then be
    /// finished.
    fn remove(&mut self, cidr: BlockCidr) {
        if let Some(blocks) = &mut self.blocks {
            blocks.remove(cidr);
        }
    }

    /// Removes the owner's affinity for a block from what was read, because it no longer exists.
    fn forget(&mut self, cidr: BlockCidr) {
        let rows = &mut Arc::make_mut(&mut self.seen).rows;
        rows.retain(|row| row.key.1 != cidr);
    }

    /// Passes over a block that cannot be decoded, and reports it to the caller.
    fn pass_over(&mut self, cidr: BlockCidr, e: &StoreError) {
        self.tried.insert(cidr);
        self.got.say(format!("skipped block {cidr}: {e}"));
    }

    /// Reports why pools were not used, if the request was not met.
    fn say_not_used(&mut self) {
        if self.missing() == 0 {
            return;
        }
        for (name, why) in &self.claim.not_taken {
            self.got.say(format!("pool {name} was not used: {why}"));
        }
        for object in &self.seen.pools.undecodable {
            let why = StoreError::Undecodable(object.clone().into());
            self.got.say(why.to_string());
        }
    }

    fn strict(&self) -> Option<&Owner> {
        self.seen.config.strict_affinity.then_some(&self.owner)
    }
}

/// Result of an attempt to take addresses from a block.
enum BlockAttempt {
    /// The block supplied what it had, possibly nothing.
    Some,
    /// The handle is at its limit and already holds these addresses, which satisfy the request.
    HandleHas(Vec<IpNet>),
}

/// What an assignment for one family leaves for the other family.
#[derive(Default)]
pub(super) struct Carried {
    /// Why the count of addresses that were counted ahead could not be lowered.
    pub(super) behind: Option<String>,
    /// How to free the addresses of both families again, if the request may require that.
    pub(super) taken: Vec<Release>,
    reading: Option<Reading>,
    handle: Option<Row<HandleKind>>,
    ahead: Ahead,
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    pub(super) async fn assign_family(
        &self,
        args: &AutoAssign,
        family: Family,
        carried: &mut Carried,
    ) -> Result<FamilyAssignment, Error> {
        let owner = args.owner();
        let mut turn = self.turns.wait(&owner, family).await;
        if turn.waited() {
            // In the meantime, index repair may have corrected a count without addresses.
            self.undo_ahead(args, carried).await;
        }
        let first = self.first_reading(args, &owner, &mut turn, carried).await?;
        let claim = self.qualified(args, family, &first.seen)?;
        let reserved_by = args.reserve[at(family)].as_ref().map(|r| r.handle.clone());
        let got = FamilyAssignment {
            requested: args.num[at(family)],
            reserved_by,
            ..FamilyAssignment::default()
        };
        let mut work = Work {
            args,
            family,
            owner,
            seen: first.seen,
            blocks: first.blocks,
            read: first.read,
            inherited: first.inherited,
            handle: carried.handle.take(),
            last: turn.take_block().or_else(|| carried.ahead.block.take()),
            ahead: std::mem::take(&mut carried.ahead),
            claim,
            got,
            taken: Vec::new(),
            tried: BTreeSet::new(),
            lost: 0,
            collects: self.collects,
        };
        let done = self.fill(&mut work, &turn).await;
        if let Err(e @ Error::BlockLimit(_)) = &done {
            work.got.say(e.to_string());
        }
        // After these errors, what was read is still what the store contains.
        let intact = matches!(
            done,
            Ok(()) | Err(Error::BlockLimit(_) | Error::AutoAllocateDisabled)
        );
        work.say_not_used();
        work.got.stopped = done.err();
        carried.ahead = work.ahead;
        carried.taken.append(&mut work.taken);
        if intact {
            if family == Family::V4 && args.num[at(Family::V6)] > 0 {
                carried.reading = Some(Reading {
                    seen: work.seen.clone(),
                    blocks: work.blocks.clone(),
                    // The queue of the other family has its own periods.
                    read: None,
                    inherited: work.inherited,
                });
            }
            carried.handle = work.handle;
            let lists = work.read.map(|span| Lists {
                seen: work.seen,
                blocks: work.blocks,
                span,
            });
            turn.leave(lists, work.last);
        }
        Ok(work.got)
    }

    async fn fill(&self, work: &mut Work<'_>, turn: &HostTurn) -> Result<(), Error> {
        if work.blocks.is_none() {
            self.give_up_deselected(work).await;
            if self.fill_owned(work).await? {
                return Ok(());
            }
            self.read_consistently(work, turn).await?;
        }
        loop {
            self.give_up_deselected(work).await;
            if self.fill_owned(work).await? || self.fill_without_affinity(work).await? {
                return Ok(());
            }
            // No block is created from the lists of an earlier call: they may be as old as this
            // call's wait, and the pool may have got another block size since.
            if !work.inherited || !self.may_claim(work) {
                break;
            }
            self.read_consistently(work, turn).await?;
        }
        for created in 1.. {
            if work.missing() == 0 {
                return Ok(());
            }
            // A pool may have got another block size since the lists were read.
            if created % CREATED_PER_READING == 0 {
                self.read_consistently(work, turn).await?;
            }
            let limit = Some(work.cap());
            let Some(row) = self.new_block(work, limit).await? else {
                break;
            };
            if self.take(work, row.key, Some(row), true).await? {
                return Ok(());
            }
        }
        if work.seen.config.strict_affinity {
            work.got
                .say("No more free affine blocks and strict affinity enabled".into());
            return Ok(());
        }
        self.borrow(work).await
    }

    /// Releases the affinities of empty blocks whose pools no longer select the node. Errors are
    /// only reported: the next assignment tries again. Before the blocks are listed, only a few are
    /// tried, because each costs several requests.
    async fn give_up_deselected(&self, work: &mut Work<'_>) {
        let now = self.clock.now();
        let rows: Vec<BlockCidr> = work
            .seen
            .rows
            .iter()
            .map(|row| row.key.1)
            .filter(|cidr| Family::of(cidr.net()) == work.family)
            .filter(|cidr| work.claim.gives_up(*cidr, &work.seen.node))
            .filter(|cidr| {
                let block = work.index().get(*cidr);
                block.is_none_or(|b| work.after_collecting(&b.value, now).1)
            })
            .collect();
        if work.blocks.is_none() && rows.len() > MAX_BLOCKS_READ {
            return;
        }
        for cidr in rows {
            let released = self.release_affinity_with_retries(&work.owner, cidr, true);
            match released.await {
                Ok(_) | Err(Error::NotEmpty(_)) => {}
                Err(e) => work
                    .got
                    .say(format!("block {cidr} was not released: {}", chain(&e))),
            }
        }
    }

    /// Takes addresses from the blocks that the owner has an affinity for. Returns whether the
    /// request is complete.
    async fn fill_owned(&self, work: &mut Work<'_>) -> Result<bool, Error> {
        let mut read = 0;
        for row in work.owned() {
            let cidr = row.key.1;
            if work.missing() == 0 {
                return Ok(true);
            }
            if work.tried.contains(&cidr) || work.seen.reserved.covers(cidr.net()) {
                continue;
            }
            let now = self.clock.now();
            // The affinity of a block that belongs to another host is deleted below.
            let own = |b: &&Row<BlockKind>| b.value.belongs_to(&work.owner);
            let known = work.index().get(cidr).filter(own);
            if known.is_some_and(|block| !work.after_collecting(&block.value, now).0) {
                continue;
            }
            if work.blocks.is_none() && read == MAX_BLOCKS_READ {
                return Ok(false);
            }
            read += 1;
            self.fill_one(work, row).await?;
        }
        Ok(work.missing() == 0)
    }

    /// Takes addresses from the block of an affinity.
    async fn fill_one(&self, work: &mut Work<'_>, mut row: Row<AffinityKind>) -> Result<(), Error> {
        let cidr = row.key.1;
        for _ in 0..RETRIES {
            let found = match work.remembered(&row, self.clock.now()) {
                Some(block) => Ok(Owned::Usable(Box::new(block))),
                None => {
                    let (found, ahead) =
                        join!(self.owned_block(&work.owner, &row), self.read_ahead(work));
                    work.ahead.block = ahead.or(work.ahead.block.take());
                    found
                }
            };
            match found {
                Ok(Owned::Usable(block)) => {
                    work.tried.insert(cidr);
                    self.take(work, cidr, Some(*block), true).await?;
                    return Ok(());
                }
                // An interrupted claim is finished where new blocks are claimed.
                Ok(Owned::NoBlock) => {
                    work.remove(cidr);
                    return Ok(());
                }
                // The affinity was deleted, so a claim must create a new one.
                Ok(Owned::Stale) => {
                    work.forget(cidr);
                    return Ok(());
                }
                Err(ClaimError::Stale) => {
                    match Table::<AffinityKind>::get(&self.store, &row.key).await? {
                        Some(again) => row = again,
                        None => {
                            work.forget(cidr);
                            return Ok(());
                        }
                    }
                }
                Err(ClaimError::Read(e @ StoreError::Undecodable(_))) => {
                    work.pass_over(cidr, &e);
                    return Ok(());
                }
                Err(e) => return Err(e.into()),
            }
        }
        Ok(())
    }

    /// Takes addresses from blocks that name the owner although it has no affinity for them, and
    /// restores the affinities. Returns whether the request is complete.
    async fn fill_without_affinity(&self, work: &mut Work<'_>) -> Result<bool, Error> {
        let now = self.clock.now();
        let rows: BTreeSet<BlockCidr> = work.seen.rows.iter().map(|row| row.key.1).collect();
        let own: Vec<BlockCidr> = work
            .with_room(now)
            .map(|(block, _)| block)
            .filter(|b| b.value.belongs_to(&work.owner) && !rows.contains(&b.key))
            .filter(|b| work.claim.may_use(b.key) && !work.tried.contains(&b.key))
            .map(|b| b.key)
            .collect();
        for cidr in own {
            if work.missing() == 0 {
                return Ok(true);
            }
            work.tried.insert(cidr);
            match self.restore_surely(&work.owner, cidr).await {
                Ok(Owned::Usable(block)) => {
                    self.take(work, cidr, Some(*block), true).await?;
                }
                Ok(Owned::NoBlock) => work.remove(cidr),
                Ok(Owned::Stale) | Err(ClaimError::Lost | ClaimError::Stale) => {}
                Err(ClaimError::Read(e @ StoreError::Undecodable(_))) => work.pass_over(cidr, &e),
                Err(e) => return Err(e.into()),
            }
        }
        Ok(work.missing() == 0)
    }

    /// Borrows addresses from existing blocks, without changing their owners.
    async fn borrow(&self, work: &mut Work<'_>) -> Result<(), Error> {
        let mut exhausted = Vec::new();
        for pool in work.claim.pools.clone() {
            let now = self.clock.now();
            let nonce = now.timestamp_nanos_opt().unwrap_or(0);
            let order = BlockOrder::new(pool.cidr, pool.pool.block_size, &work.args.host, nonce);
            let mut there: Vec<Row<BlockKind>> = work
                .with_room(now)
                .map(|(block, _)| block)
                .filter(|b| pool.cidr.contains(&b.key.net()))
                .cloned()
                .collect();
            there.sort_by_key(|b| order.place(b.key));
            for block in there {
                if work.missing() == 0 || self.take(work, block.key, Some(block), false).await? {
                    return Ok(());
                }
            }
            exhausted.push(pool.cidr.to_string());
        }
        if work.missing() > 0 {
            work.got.say(format!(
                "No IPs available in pools: [{}]",
                exhausted.join(" ")
            ));
        }
        Ok(())
    }
}

/// Returns a copy of the block in which addresses whose cooldown has ended are free.
fn collected(block: &Block, now: Time, work: &Work<'_>) -> Block {
    let mut block = block.clone();
    block.collect(now, crate::frees_after(work.collects, &work.seen.config));
    block
}
