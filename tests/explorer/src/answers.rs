//! Judges the answer of an operation when it returns: by the model of [`super::model`], and by what
//! the operation did.
//!
//! If other clients or faults interfere, an operation may fail, but only with an error that one of
//! them explains.

use std::net::IpAddr;

use ipam::affinity::AffinityRelease;
use ipam::pools::PoolError;
use ipam::{BlockCidr, Error, ErrorClass, MemStore};
use ipam_tests::lab::{cidr, ip};

use super::fixtures::{BLOCK, BLOCK_V6, Bad, HELD};
use super::gate::{B, B6};
use super::model::Model;
use super::ops::{Answer, Op, OperationResult, Success};
use super::seeds::SeedRows;
use super::stored::{Slot, Stored, StoredBlock, is_reserved};

/// What happened while an operation ran.
pub(super) struct Interference<'a> {
    /// The stored state before the first call.
    pub(super) before: &'a Stored,
    /// Returns the stored states since then.
    pub(super) during: &'a dyn Fn() -> Vec<Stored>,
    /// Whether another client wrote rows that the operation may touch, or a list was outdated.
    pub(super) disturbed: bool,
    /// Whether a read failed.
    pub(super) read_failed: bool,
    /// Whether a write was lost or delayed.
    pub(super) write_lost: bool,
}

impl Interference<'_> {
    /// Checks the answer of an operation that has just ended.
    ///
    /// # Errors
    /// What is wrong with the answer.
    pub(super) fn judge(
        &self,
        rows: &SeedRows,
        op: Op,
        result: &OperationResult,
        store: &MemStore,
    ) -> Result<(), String> {
        for error in result.errors() {
            self.explain(rows, op, &error)?;
        }
        let incomplete = op.is_all_or_nothing() && result.owns.len() == 1;
        if incomplete && !self.read_failed && !self.write_lost {
            return Err("kept one of two addresses, although no call failed".into());
        }
        if self.disturbed || self.write_lost {
            return Ok(());
        }
        let (before, after) = (self.before, &Stored::of(store));
        let expected = Model {
            rows,
            stored: before,
        }
        .answer(op);
        // An assignment lowers only counts that it has raised itself.
        let counted = matches!(result.answer, Ok(Success::Assigned(..)))
            || before
                .counts
                .get("s")
                .is_some_and(|n| *n == before.has("s"));
        let readable = !self.read_failed && rows.bad != Some(Bad::Handle("s"));
        if result.behind && counted && readable {
            return Err("the count of the handle was right, but was not lowered".into());
        }
        let excused = self.read_failed && (incomplete || !result.errors().is_empty());
        if result.answer != expected && !excused {
            return Err(format!(
                "the answer is {:?} instead of {expected:?}; before: {before:?}",
                result.answer
            ));
        }
        follows(before, after, op, result)
    }

    /// Checks that an error has a cause: a failed call, the stored state at some moment during the
    /// operation, or a write of another client.
    fn explain(&self, rows: &SeedRows, op: Op, error: &Error) -> Result<(), String> {
        // A failed call can also prevent the correction of a count after another error.
        let error = match error {
            Error::HandleBehind(_, _, first) if self.write_lost || self.read_failed => first,
            error => error,
        };
        let possible = |stored: &Stored| Model { rows, stored }.errors(op).contains(error);
        let explained = match error.class() {
            ErrorClass::UnknownOutcome => self.write_lost,
            ErrorClass::Unavailable => self.read_failed,
            _ if self.disturbed && is_of_a_race(op, error) => true,
            _ => possible(self.before) || (self.during)().iter().any(possible),
        };
        if explained {
            Ok(())
        } else {
            Err(format!(
                "nothing explains the error {error:?} of class {}",
                error.class().as_str()
            ))
        }
    }
}

/// Returns whether an error can mean that another client was faster.
fn is_of_a_race(op: Op, error: &Error) -> bool {
    match error {
        Error::Conflict | Error::TooManyRetries => true,
        // Another client ended the interrupted claim that the host could have completed.
        Error::AutoAllocateDisabled => true,
        // Another client changed the only block that could have been taken over.
        Error::Pool(PoolError::NoQualifiedPool(_)) => op == Op::EnsureB,
        _ => false,
    }
}

/// Checks that the stored state `after` an operation follows from the state `before` the operation
/// and from its result.
fn follows(
    before: &Stored,
    after: &Stored,
    op: Op,
    result: &OperationResult,
) -> Result<(), String> {
    let mut held = before.held();
    held.retain(|held| !result.gone.contains(held));
    if op == Op::Move && !result.owns.is_empty() {
        held.retain(|(_, at)| *at != ip(HELD.0));
    }
    held.extend(result.owns.iter().cloned());
    let after_held = after.held();
    // Other clients may change what the operation does not touch.
    let concerned = |held: &&(String, IpAddr)| {
        let block = if held.1.is_ipv4() { B } else { B6 };
        !is_reserved(&held.0) && op.touches() & block != 0
    };
    if !held
        .iter()
        .filter(concerned)
        .eq(after_held.iter().filter(concerned))
    {
        return Err(format!(
            "allocations before: {:?}, result: {result:?}, allocations after: {:?}",
            before.held(),
            after.held()
        ));
    }
    for handle in op.ends().iter().chain(op.may_leave()) {
        let exact = |stored: &Stored| {
            let counts = stored.counts.get(*handle).cloned().unwrap_or_default();
            counts == stored.has(handle)
        };
        if exact(before) && !exact(after) && !result.behind {
            return Err(format!(
                "handle {handle} has {:?}, and counts {:?}",
                after.has(handle),
                after.counts.get(*handle)
            ));
        }
    }
    if let Some(host) = op.only_host() {
        let (before, after) = (of_others(before, host), of_others(after, host));
        if before != after {
            return Err(format!("changed {before:?} of others to {after:?}"));
        }
    }
    if holds(before, after, op, &result.answer) {
        Ok(())
    } else {
        Err(format!(
            "{:?} does not hold; before: {before:?}, after: {after:?}",
            result.answer
        ))
    }
}

/// Returns whether the statement of an answer about the store is true.
fn holds(before: &Stored, after: &Stored, op: Op, answer: &Answer) -> bool {
    let at = cidr(BLOCK);
    let released = |at: BlockCidr, done: &AffinityRelease| match done {
        AffinityRelease::Block => !after.blocks.contains_key(&at) && !after.concerns(at, "a"),
        AffinityRelease::Nothing => before.blocks == after.blocks,
        _ => !after.concerns(at, "a"),
    };
    match (op, answer) {
        (Op::ClaimA, Ok(Success::Claimed(true))) => after.is_of(at, "a"),
        (Op::ClaimB, Ok(Success::Claimed(true))) => after.is_of(at, "b"),
        (Op::Adopt, Ok(_)) => {
            let is_adopted = after.held().contains(&("s".into(), ip(HELD.0)));
            is_adopted
                && (before.blocks.contains_key(&at) || after.is_of(at, "a") || after.is_of(at, "b"))
        }
        (Op::EnsureB, Ok(_)) => after.blocks.keys().any(|at| after.is_of(*at, "b")),
        (_, Ok(Success::Assigned(0, _))) if op.is_all_or_nothing() => {
            // Addresses that were taken and freed again have no cooldown.
            let free = |stored: &Stored| stored.blocks.get(&at).map(StoredBlock::free);
            free(before) == free(after)
        }
        (Op::SetOwner, Ok(_)) => {
            matches!(after.slot(ip(HELD.0)), Some(Slot::Held(held)) if held.alternate)
        }
        (Op::SetOwner, Err(_)) => before.blocks == after.blocks,
        (Op::Collect, Ok(_)) => {
            let slots = after.blocks.get(&at).into_iter().flat_map(|b| &b.slots);
            slots.into_iter().all(|slot| *slot != Slot::Cooled)
        }
        (Op::ReleaseSecond, Ok(Success::Affinity(done))) => released(cidr(BLOCK_V6), done),
        (_, Ok(Success::Affinity(done))) => released(at, done),
        (_, Ok(Success::Host(blocks))) => blocks
            .iter()
            .all(|(at, done)| done.as_ref().is_ok_and(|done| released(*at, done)) || done.is_err()),
        _ => true,
    }
}

/// Returns the blocks of all hosts but one.
fn of_others<'a>(stored: &'a Stored, host: &str) -> Vec<(&'a BlockCidr, &'a StoredBlock)> {
    let is_other = |block: &StoredBlock| block.owner.as_deref().is_some_and(|of| of != host);
    let blocks = stored.blocks.iter();
    blocks.filter(|(_, block)| is_other(block)).collect()
}
