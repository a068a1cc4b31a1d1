//! Takes addresses from one block and counts them in the handle.

use ipnet::IpNet;

use super::HANDLE_LIMIT_TRIES;
use super::state::Assignment;
use crate::block::Block;
use crate::clock::{Clock, Time};
use crate::handles::{CountError, Counted};
use crate::ids::BlockCidr;
use crate::model::BlockKind;
use crate::modify::{ModifyError, RETRIES};
use crate::pools::Family;
use crate::queries::HandleAddresses;
use crate::store::{Datastore, Row, StoreError, Table};
use crate::{Error, Ipam};

/// Why an assignment uses a block.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BlockSource {
    /// The block belongs to the owner. It is passed over if that has changed.
    Own,
    /// The owner borrows addresses, regardless of who has the block.
    Borrowed,
}

/// Result of an attempt to take addresses from a block.
enum BlockAttempt {
    /// The block supplied what it had, possibly nothing.
    Finished,
    /// The handle is at its limit and already holds these addresses, which satisfy the request.
    HandleHas(Vec<IpNet>),
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Takes addresses from one block. Returns whether the request is complete.
    pub(super) async fn take_from_block(
        &self,
        assignment: &mut Assignment<'_>,
        cidr: BlockCidr,
        row: Option<Row<BlockKind>>,
        source: BlockSource,
    ) -> Result<bool, Error> {
        let prefetched = assignment
            .prefetched
            .counted
            .take_if(|(block, _)| *block == cidr);
        let mut counted = prefetched.map(|(_, counted)| counted).unwrap_or_default();
        counted.set_last_row(assignment.handle.take());
        assignment.count_second(&mut counted);
        let done = self
            .take_counted(assignment, cidr, row, source, &mut counted)
            .await;
        assignment.handle = counted.take_last_row();
        assignment.prefetched.counted = counted
            .take_second()
            .or(assignment.prefetched.counted.take());
        let unknown = matches!(done, Err(Error::UnknownOutcome(_)));
        if let Some(handle) = assignment.args.handle.as_deref()
            && !unknown
        {
            // Undo the count of addresses that were not taken, but never after a write whose
            // outcome is unknown: these addresses may be allocated.
            self.undo_increment(handle, cidr, &mut counted).await;
        }
        let count_error = counted.take_count_error();
        let done = match (done, &assignment.args.handle) {
            (Err(e), Some(handle)) => return Err(e.with_count_error(handle, count_error)),
            (done, _) => done?,
        };
        assignment.result.add_count_error(count_error);
        match done {
            BlockAttempt::Finished => {}
            BlockAttempt::HandleHas(ips) => assignment.result.ips = ips,
        }
        Ok(assignment.missing() == 0)
    }

    /// Takes addresses from one block. `counted` tracks how many addresses the handle counts for
    /// this block beyond those that were taken.
    async fn take_counted(
        &self,
        assignment: &mut Assignment<'_>,
        cidr: BlockCidr,
        mut row: Option<Row<BlockKind>>,
        source: BlockSource,
        counted: &mut Counted,
    ) -> Result<BlockAttempt, Error> {
        let is_own = source == BlockSource::Own;
        let mut tries_at_limit = 0;
        for _ in 0..RETRIES {
            let current = match row.take() {
                Some(row) => Some(row),
                None => self.read_decodable_block(assignment, cidr).await?,
            };
            let Some(current) = current else {
                return Ok(BlockAttempt::Finished);
            };
            self.undo_count_if_recreated(assignment, cidr, &current, counted)
                .await;
            if is_own && !current.value.belongs_to(&assignment.owner) {
                return Ok(BlockAttempt::Finished);
            }
            let mut block = with_cooled_freed(&current.value, self.clock.now(), assignment);
            let taken = assign_missing(&mut block, assignment, source);
            if taken.is_empty() {
                return Ok(BlockAttempt::Finished);
            }
            let handle = assignment.args.handle.as_deref();
            let n = taken.len();
            if !self.raise_count(assignment, cidr, n, counted).await? {
                tries_at_limit += 1;
                if let Some(ips) = self.addresses_at_limit(assignment, tries_at_limit).await? {
                    return Ok(BlockAttempt::HandleHas(ips));
                }
                continue;
            }
            block.seq = block.next_seq();
            let row = Row {
                value: block,
                ..current
            };
            match Table::<BlockKind>::update(&self.store, row).await {
                Ok(written) => {
                    counted.record_allocated(if handle.is_some() { n } else { 0 });
                    assignment.record_write(&written, &taken);
                    assignment.result.ips.extend(taken);
                    assignment.last_block = is_own.then_some(written);
                    return Ok(BlockAttempt::Finished);
                }
                Err(StoreError::Conflict | StoreError::Absent | StoreError::Exists) => {}
                Err(e @ StoreError::Unavailable(_)) => {
                    assignment.result.unknown.extend(taken);
                    return Err(Error::UnknownOutcome(e));
                }
                Err(e) => return Err(Error::Store(e)),
            }
        }
        Err(Error::TooManyRetries)
    }

    /// Records for which block the handle is counted. Another UID than before means that the block
    /// was deleted and created again, so the count for the old block is undone.
    async fn undo_count_if_recreated(
        &self,
        assignment: &Assignment<'_>,
        cidr: BlockCidr,
        block: &Row<BlockKind>,
        counted: &mut Counted,
    ) {
        let counted_uid = counted.block.replace(block.uid.clone());
        if counted_uid.is_some_and(|uid| uid != block.uid)
            && let Some(handle) = assignment.args.handle.as_deref()
        {
            self.undo_increment(handle, cidr, counted).await;
        }
    }

    /// Reads a block. One that cannot be decoded is reported in the result, and counts as missing.
    async fn read_decodable_block(
        &self,
        assignment: &mut Assignment<'_>,
        cidr: BlockCidr,
    ) -> Result<Option<Row<BlockKind>>, StoreError> {
        match Table::<BlockKind>::get(&self.store, &cidr).await {
            Err(e @ StoreError::Undecodable(_)) => {
                assignment.skip_undecodable(cidr, &e);
                Ok(None)
            }
            read => read,
        }
    }

    /// Raises the handle's count until it covers `taken` addresses. Returns false if the handle
    /// would exceed its limit.
    async fn raise_count(
        &self,
        assignment: &Assignment<'_>,
        cidr: BlockCidr,
        taken: usize,
        counted: &mut Counted,
    ) -> Result<bool, Error> {
        let Some(handle) = assignment.args.handle.as_deref() else {
            return Ok(true);
        };
        while counted.unallocated() < taken as i64 {
            match self
                .increment_handle(
                    handle,
                    cidr,
                    taken as i64 - counted.unallocated(),
                    assignment.args.max_per_handle,
                    counted,
                )
                .await
            {
                Ok(()) => {}
                Err(ModifyError::Own(CountError::Full)) => return Ok(false),
                Err(e) => return Err(Error::from_count_error(handle, e)),
            }
        }
        Ok(true)
    }

    /// Decides what happens when the handle is at its limit. Returns the addresses that the handle
    /// holds, at most as many as requested, if they satisfy the request; `None` to try again.
    async fn addresses_at_limit(
        &self,
        assignment: &Assignment<'_>,
        tries: usize,
    ) -> Result<Option<Vec<IpNet>>, Error> {
        let handle = assignment.args.handle.as_deref().unwrap_or_default();
        let HandleAddresses { ips, unreadable } =
            self.readable_ips(handle).await?.unwrap_or_default();
        let mut has: Vec<IpNet> = ips
            .into_iter()
            .filter(|ip| Family::of_ip(*ip) == assignment.family)
            .map(IpNet::from)
            .collect();
        // What this call has assigned comes first: nobody else would learn of it.
        let assigned = &assignment.result.ips;
        has.sort_by_key(|ip| !assigned.iter().any(|own| own.addr() == ip.addr()));
        if has.len() >= assignment.result.requested {
            has.truncate(assignment.result.requested);
            return Ok(Some(has));
        }
        // A block that cannot be read may have more addresses of the handle.
        if let Some(e) = unreadable {
            return Err(e.into());
        }
        if tries >= HANDLE_LIMIT_TRIES {
            return Err(Error::InsufficientByHandle {
                handle: handle.into(),
                have: has.len(),
                need: assignment.result.requested,
            });
        }
        Ok(None)
    }
}

/// Returns a copy of the block in which addresses whose cooldown has ended are free.
pub(super) fn with_cooled_freed(block: &Block, now: Time, assignment: &Assignment<'_>) -> Block {
    let mut block = block.clone();
    block.collect(
        now,
        crate::frees_after(assignment.collects, &assignment.snapshot.config),
    );
    block
}

/// Assigns as many of the missing addresses as a block has, in memory. A block that refuses the
/// request gives none.
fn assign_missing(
    block: &mut Block,
    assignment: &Assignment<'_>,
    source: BlockSource,
) -> Vec<IpNet> {
    let required_owner = match source {
        BlockSource::Own => Some(&assignment.owner),
        BlockSource::Borrowed => assignment.required_owner(),
    };
    let args = assignment.args;
    let reserved = &assignment.snapshot.reserved;
    let taken = block.auto_assign(
        assignment.missing(),
        args.handle.as_deref(),
        &args.attrs,
        required_owner,
        reserved,
    );
    taken.unwrap_or_default()
}
