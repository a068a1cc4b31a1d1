//! Takes addresses from one block and counts them in the handle.

use ipnet::IpNet;

use super::CAP_TRIES;
use super::state::Assignment;
use crate::block::Block;
use crate::clock::{Clock, Time};
use crate::handles::{CountError, Counted};
use crate::ids::BlockCidr;
use crate::model::BlockKind;
use crate::modify::{ModifyError, RETRIES};
use crate::pools::Family;
use crate::store::{Datastore, Row, StoreError, Table};
use crate::{Error, Ipam};

/// Result of an attempt to take addresses from a block.
enum BlockAttempt {
    /// The block supplied what it had, possibly nothing.
    Some,
    /// The handle is at its limit and already holds these addresses, which satisfy the request.
    HandleHas(Vec<IpNet>),
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Takes addresses from one block. Returns whether the request is complete.
    pub(super) async fn take(
        &self,
        assignment: &mut Assignment<'_>,
        cidr: BlockCidr,
        row: Option<Row<BlockKind>>,
        affine: bool,
    ) -> Result<bool, Error> {
        let prefetched = assignment.prefetched.counted.take_if(|(of, _)| *of == cidr);
        let mut counted = prefetched.map(|(_, counted)| counted).unwrap_or_default();
        counted.know(assignment.handle.take());
        assignment.count_second(&mut counted);
        let done = self
            .take_counted(assignment, cidr, row, affine, &mut counted)
            .await;
        assignment.handle = counted.row();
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
            BlockAttempt::Some => {}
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
        affine: bool,
        counted: &mut Counted,
    ) -> Result<BlockAttempt, Error> {
        let mut capped = 0;
        for _ in 0..RETRIES {
            let Some(current) = (match row.take() {
                Some(row) => Some(row),
                None => match Table::<BlockKind>::get(&self.store, &cidr).await {
                    Err(e @ StoreError::Undecodable(_)) => {
                        assignment.skip_undecodable(cidr, &e);
                        None
                    }
                    read => read?,
                },
            }) else {
                return Ok(BlockAttempt::Some);
            };
            // Another UID means that the block was deleted and created again; the count was for the
            // old block.
            if counted
                .block
                .replace(current.uid.clone())
                .is_some_and(|before| before != current.uid)
            {
                self.give_counts_back(assignment, cidr, counted).await;
            }
            if affine && !current.value.belongs_to(&assignment.owner) {
                return Ok(BlockAttempt::Some);
            }
            let mut block = collected(&current.value, self.clock.now(), assignment);
            let check = if affine {
                Some(&assignment.owner)
            } else {
                assignment.strict()
            };
            let handle = assignment.args.handle.as_deref();
            let attrs = &assignment.args.attrs;
            let taken = block
                .auto_assign(
                    assignment.missing(),
                    handle,
                    attrs,
                    check,
                    &assignment.snapshot.reserved,
                )
                .unwrap_or_default();
            if taken.is_empty() {
                return Ok(BlockAttempt::Some);
            }
            let n = taken.len();
            if !self.count_more(assignment, cidr, n, counted).await? {
                capped += 1;
                if let Some(ips) = self.at_cap(assignment, capped).await? {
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
                    counted.took(if handle.is_some() { n } else { 0 });
                    assignment.record_write(&written, &taken);
                    assignment.result.ips.extend(taken);
                    assignment.last_block = affine.then_some(written);
                    return Ok(BlockAttempt::Some);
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

    /// Raises the handle's count until it covers `taken` addresses. Returns false if the handle
    /// would exceed its limit.
    pub(super) async fn count_more(
        &self,
        assignment: &Assignment<'_>,
        cidr: BlockCidr,
        taken: usize,
        counted: &mut Counted,
    ) -> Result<bool, Error> {
        let Some(handle) = assignment.args.handle.as_deref() else {
            return Ok(true);
        };
        while counted.n() < taken as i64 {
            match self
                .increment_handle(
                    handle,
                    cidr,
                    taken as i64 - counted.n(),
                    assignment.args.max_per_handle,
                    counted,
                )
                .await
            {
                Ok(()) => {}
                Err(ModifyError::Own(CountError::Full)) => return Ok(false),
                Err(e) => return Err(Error::of_count(handle, e)),
            }
        }
        Ok(true)
    }

    pub(super) async fn give_counts_back(
        &self,
        assignment: &Assignment<'_>,
        cidr: BlockCidr,
        counted: &mut Counted,
    ) {
        if let Some(handle) = assignment.args.handle.as_deref() {
            self.undo_increment(handle, cidr, counted).await;
        }
    }

    /// Decides what happens when the handle is at its limit. Returns the addresses that the handle
    /// holds, at most as many as requested, if they satisfy the request; `None` to try again.
    pub(super) async fn at_cap(
        &self,
        assignment: &Assignment<'_>,
        tries: usize,
    ) -> Result<Option<Vec<IpNet>>, Error> {
        let handle = assignment.args.handle.as_deref().unwrap_or_default();
        let (has, unreadable) = self.readable_ips(handle).await?.unwrap_or_default();
        let mut has: Vec<IpNet> = has
            .into_iter()
            .filter(|ip| Family::of_ip(*ip) == assignment.family)
            .map(IpNet::from)
            .collect();
        // What this call has assigned comes first: nobody else would learn of it.
        let assigned = |ip: &IpNet| {
            assignment
                .result
                .ips
                .iter()
                .any(|own| own.addr() == ip.addr())
        };
        has.sort_by_key(|ip| !assigned(ip));
        if has.len() >= assignment.result.requested {
            return Ok(Some(
                has.into_iter().take(assignment.result.requested).collect(),
            ));
        }
        // A block that cannot be read may have more addresses of the handle.
        if let Some(e) = unreadable {
            return Err(e.into());
        }
        if tries >= CAP_TRIES {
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
pub(super) fn collected(block: &Block, now: Time, assignment: &Assignment<'_>) -> Block {
    let mut block = block.clone();
    block.collect(
        now,
        crate::frees_after(assignment.collects, &assignment.snapshot.config),
    );
    block
}
