//! A sequential model of the operations: the answer that each of them must give if no other client
//! writes meanwhile and no call fails. It shares only the stored rows with the library.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam::affinity::AffinityRelease;
use ipam::block::{BlockError, Stale};
use ipam::pools::PoolError;
use ipam::{BlockCidr, Error, HandleId, HandleRelease, Outcome, Owner};
use ipam_tests::lab::{cidr, ip};

use super::fixtures::{BLOCK, BLOCK_SEQ, BLOCK_V6, Bad, HELD, OTHER};
use super::ops::{Answer, Op, OperationResult, RELEASED, Success};
use super::seeds::SeedRows;
use super::stored::{Holding, Slot, Stored, StoredBlock};

/// The stored rows, and what never changes during a schedule.
pub(super) struct Model<'a> {
    pub(super) rows: &'a SeedRows,
    pub(super) stored: &'a Stored,
}

/// Turns the answer to a request for two addresses into that to a request for both or none.
fn two_or_none(answer: Answer) -> Answer {
    match answer? {
        Success::Assigned(1, stopped) => stopped.map_or(Ok(Success::Assigned(0, None)), Err),
        all_or_none => Ok(all_or_none),
    }
}

impl Model<'_> {
    /// Returns the answer to an operation.
    pub(super) fn answer(&self, op: Op) -> Answer {
        match op {
            Op::AssignA => self.assign("a", 2, "h1", None),
            Op::AssignBoth => self.assign_both("a"),
            Op::BothOrNone => two_or_none(self.assign_both("a")),
            Op::TwoOrNone => two_or_none(self.assign("a", 2, "s", None)),
            Op::AssignB => self.assign("b", 1, "h2", None),
            Op::AssignMore => self.assign("a", 1, "s", None),
            Op::AssignOne => self.assign("a", 1, "h3", Some(1)),
            Op::AssignIp => self.assign_ip(ip("10.0.0.1"), "h4"),
            Op::Release => Ok(Success::Outcomes(self.release())),
            Op::ReleaseHandle => self.release_handle(),
            Op::Reuse => self.reuse(),
            Op::Move => self.move_ip(),
            Op::SetOwner => self.set_owner(),
            Op::ReleaseAffinity => self.release_affinity(cidr(BLOCK)),
            Op::ReleaseSecond => self.release_affinity(cidr(BLOCK_V6)),
            Op::ReleaseHost => Ok(Success::Host(self.release_host("a"))),
            Op::EnsureB => self.ensure("b"),
            Op::ClaimB => self.claim("b"),
            Op::ClaimA => self.claim("a"),
            Op::Collect => self.collect(),
            Op::Adopt | Op::AdoptAndUndo => self.adopt(),
        }
    }

    /// Returns the errors that an operation can meet in this state, at its beginning or later.
    pub(super) fn errors(&self, op: Op) -> Vec<Error> {
        let second = (op == Op::Reuse).then(|| self.assign_ip(ip(HELD.0), "s"));
        let answers = [Some(self.answer(op)), second].into_iter().flatten();
        answers
            .flat_map(|answer| OperationResult::new(answer).errors())
            .collect()
    }

    fn block(&self) -> Option<&StoredBlock> {
        self.stored.blocks.get(&cidr(BLOCK))
    }

    /// Returns the undecodable block that overlaps this block, if its CIDR is known.
    fn bad_over(&self, cidr: BlockCidr) -> Option<BlockCidr> {
        match self.rows.bad {
            Some(Bad::Block(Some(bad))) => {
                let overlaps = cidr.net().contains(&bad.net()) || bad.net().contains(&cidr.net());
                overlaps.then_some(bad)
            }
            _ => None,
        }
    }

    fn bad_anywhere(&self) -> Option<Error> {
        let bad = self.rows.bad.as_ref();
        let unplaced = bad.filter(|bad| **bad == Bad::Block(None))?;
        Some(Error::UnplacedBlock(unplaced.object().to_string()))
    }

    /// Returns the error of reading an object if that cannot be decoded.
    fn readable(&self, object: Bad) -> Result<(), Error> {
        match &self.rows.bad {
            Some(bad) if *bad == object => Err(Error::Store(bad.error())),
            _ => Ok(()),
        }
    }

    fn readable_block(&self) -> Result<(), Error> {
        self.readable(Bad::Block(Some(cidr(BLOCK))))
    }

    fn readable_handle(&self, handle: &str) -> Result<(), Error> {
        match self.rows.bad {
            Some(Bad::Handle(bad)) if bad == handle => self.readable(Bad::Handle(bad)),
            _ => Ok(()),
        }
    }

    /// Returns the number of addresses that a host can get from a block, which it may claim, take
    /// over or borrow from.
    fn available(&self, at: BlockCidr, host: &str) -> usize {
        if self.bad_over(at).is_some() {
            return 0;
        }
        let size = at.size() as usize;
        match self.stored.blocks.get(&at) {
            None if self.creatable(at, host) => size,
            None => 0,
            Some(block) if block.owner.as_deref() == Some(host) => block.free(),
            Some(block) if self.may_take_over(block) => size,
            Some(block) if !self.rows.config.strict_affinity => block.free(),
            Some(_) => 0,
        }
    }

    /// Returns whether a host may create a block: automatically, or to complete an interrupted
    /// claim.
    fn creatable(&self, at: BlockCidr, host: &str) -> bool {
        let begun = self.stored.affinities.contains_key(&(host.into(), at));
        self.bad_anywhere().is_none() && (self.rows.config.auto_allocate_blocks || begun)
    }

    fn may_take_over(&self, block: &StoredBlock) -> bool {
        let readable =
            block.owner.as_deref() != Some("a") || !matches!(self.rows.bad, Some(Bad::Affinity(_)));
        block.is_empty()
            && block.free() > 0
            && (block.owner.is_none() || !block.young)
            && readable
            && self.rows.config.auto_allocate_blocks
            && self.bad_anywhere().is_none()
    }

    fn pool(&self) -> Vec<BlockCidr> {
        let blocks = [BLOCK, OTHER].map(cidr);
        blocks[..1 + usize::from(self.rows.two_blocks)].to_vec()
    }

    fn assign(&self, host: &str, want: usize, handle: &str, max: Option<i64>) -> Answer {
        let available: usize = self
            .pool()
            .into_iter()
            .map(|at| self.available(at, host))
            .sum();
        let got = available.min(want);
        let disabled = !self.rows.config.auto_allocate_blocks;
        let stopped = (got < want && disabled).then_some(Error::AutoAllocateDisabled);
        if got == 0 {
            return stopped.map_or(Ok(Success::Assigned(0, None)), Err);
        }
        self.readable_handle(handle)?;
        let counts = self.stored.counts.get(handle).into_iter().flatten();
        let counted: i64 = counts.map(|(_, n)| n).sum();
        if max.is_none_or(|max| counted + got as i64 <= max) {
            return Ok(Success::Assigned(got, stopped));
        }
        // At its limit, the handle gets the address that it has.
        match self.stored.has(handle).into_values().sum::<i64>() {
            0 => Err(Error::InsufficientByHandle {
                handle: handle.into(),
                have: 0,
                need: want,
            }),
            _ => Ok(Success::Assigned(want, None)),
        }
    }

    fn assign_both(&self, host: &str) -> Answer {
        let families = [BLOCK, BLOCK_V6].map(cidr).into_iter();
        let got = families.map(|at| self.available(at, host).min(1)).sum();
        Ok(Success::Assigned(got, None))
    }

    fn assign_ip(&self, ip: IpAddr, handle: &str) -> Answer {
        self.readable_block()?;
        let owner = Owner::Host("b".into());
        match self.block() {
            Some(block) if block.owner.is_some() || !block.is_empty() => {
                if self.rows.config.strict_affinity && block.owner.as_deref() != Some("b") {
                    return Err(BlockError::NotOwner(cidr(BLOCK), owner).into());
                }
                if !matches!(self.stored.slot(ip), Some(Slot::Free | Slot::Cooled)) {
                    return Err(Error::AlreadyAssigned(ip));
                }
            }
            _ => {
                let begun = self
                    .stored
                    .affinities
                    .contains_key(&("b".into(), cidr(BLOCK)));
                let begun = begun && self.block().is_none();
                if !begun && !self.rows.config.auto_allocate_blocks {
                    return Err(Error::AutoAllocateDisabled);
                }
                self.bad_anywhere().map_or(Ok(()), Err)?;
                if let Some(bad) = self.bad_over(cidr(BLOCK)) {
                    let why = format!("block {BLOCK} overlaps block {bad}");
                    return Err(Error::InvalidArgument(why));
                }
            }
        }
        self.readable_handle(handle)?;
        Ok(Success::Done)
    }

    fn release(&self) -> BTreeMap<IpAddr, Outcome> {
        let outcome = |at: IpAddr| {
            if let Err(e) = self.readable_block() {
                return Outcome::Failed(e);
            }
            match self.block().and_then(|_| self.stored.slot(at)) {
                Some(Slot::Held(held)) if held.seq != HELD.1 => Outcome::Stale(Stale::Sequence {
                    stored: held.seq,
                    expected: HELD.1,
                }),
                Some(Slot::Held(held)) if held.handle != "s" => Outcome::Stale(Stale::Handle),
                Some(Slot::Held(_)) => Outcome::Released,
                _ => Outcome::AlreadyFree,
            }
        };
        RELEASED.map(|at| (ip(at), outcome(ip(at)))).into()
    }

    fn release_handle(&self) -> Answer {
        self.readable_handle("s")?;
        let Some(named) = self.stored.counts.get("s") else {
            return Err(Error::HandleNotFound(HandleId::new("s")));
        };
        if let Some(bad) = named.keys().find_map(|at| self.bad_over(*at)) {
            let failed = Error::InBlock(bad, Box::new(Bad::Block(Some(bad)).error().into()));
            let elsewhere = HandleRelease {
                ips: self.held_in(named.keys().copied()),
                ..HandleRelease::default()
            };
            return Err(if elsewhere.ips.is_empty() {
                failed
            } else {
                Error::Release(elsewhere, Box::new(failed))
            });
        }
        Ok(Success::Freed(self.held_in(named.keys().copied())))
    }

    /// Returns the addresses of `s` in these blocks.
    fn held_in(&self, blocks: impl Iterator<Item = BlockCidr>) -> Vec<IpAddr> {
        let blocks: BTreeSet<BlockCidr> = blocks.collect();
        let held = self.stored.held().into_iter();
        held.filter(|(handle, ip)| {
            handle == "s" && blocks.iter().any(|at| at.ordinal(*ip).is_some())
        })
        .map(|(_, ip)| ip)
        .collect()
    }

    fn reuse(&self) -> Answer {
        let outcomes = self.release();
        let released = |at: &&IpAddr| outcomes[*at] == Outcome::Released;
        let gone: Vec<IpAddr> = outcomes.keys().filter(released).copied().collect();
        if gone.is_empty() {
            return Ok(Success::Outcomes(outcomes));
        }
        let mut after = self.stored.clone();
        let cools = self.rows.config.cooldown_seconds > 0;
        if let Some(block) = after.blocks.get_mut(&cidr(BLOCK)) {
            for at in gone.iter().filter_map(|ip| cidr(BLOCK).ordinal(*ip)) {
                block.slots[at as usize] = if cools { Slot::Cooling } else { Slot::Free };
            }
        }
        let (rows, stored) = (self.rows, &after);
        Model { rows, stored }.assign_ip(ip(HELD.0), "s")
    }

    /// Returns the allocation of the address that operations on owners name.
    fn holding(&self) -> Result<&Holding, Error> {
        let at = ip(HELD.0);
        self.readable_block()?;
        match self.stored.slot(at) {
            Some(Slot::Held(held)) => Ok(held),
            Some(Slot::Cooling) => Err(Error::InCooldown(at)),
            Some(Slot::Free | Slot::Cooled) => Err(Error::NotAssigned(at)),
            None => Err(self.bad_anywhere().unwrap_or(Error::NotAssigned(at))),
        }
    }

    fn move_ip(&self) -> Answer {
        let held = self.holding()?;
        if held.pod.as_deref() != Some("s") {
            return Err(Error::OtherOwner(ip(HELD.0), "active"));
        }
        if held.handle != "h5" {
            self.readable_handle(&held.handle)?;
        }
        Ok(Success::Done)
    }

    fn set_owner(&self) -> Answer {
        if self.holding()?.handle == "s" {
            Ok(Success::Done)
        } else {
            Err(Error::OtherHandle(ip(HELD.0), "s".into()))
        }
    }

    fn release_affinity(&self, at: BlockCidr) -> Answer {
        self.readable(Bad::Affinity("a"))?;
        self.readable_block()?;
        let (block, done) = (self.stored.blocks.get(&at), self.released(at, "a"));
        if let (Some(block), AffinityRelease::Block | AffinityRelease::Ownership) = (block, done) {
            if block.seq != BLOCK_SEQ {
                return Err(Error::Conflict);
            }
            if !block.is_empty() {
                return Err(Error::NotEmpty(at));
            }
        }
        Ok(Success::Affinity(done))
    }

    /// Returns the result of releasing the affinity of a host, whether the block is empty or not.
    fn released(&self, at: BlockCidr, host: &str) -> AffinityRelease {
        let row = self.stored.affinities.contains_key(&(host.into(), at));
        match self.stored.blocks.get(&at) {
            None if row => AffinityRelease::Row,
            None => AffinityRelease::Nothing,
            Some(block) => {
                let leftover = block.owner.is_none() && row && block.is_empty();
                match (
                    leftover || block.owner.as_deref() == Some(host),
                    block.is_empty(),
                ) {
                    (false, _) => AffinityRelease::NotOurs,
                    (true, true) => AffinityRelease::Block,
                    (true, false) => AffinityRelease::Ownership,
                }
            }
        }
    }

    fn release_host(&self, host: &str) -> BTreeMap<BlockCidr, Result<AffinityRelease, Error>> {
        let of_host = |at: &BlockCidr| self.stored.concerns(*at, host);
        let done = |at: BlockCidr| -> Result<AffinityRelease, Error> {
            if let Some(bad) = self.bad_over(at) {
                return Err(Bad::Block(Some(bad)).error().into());
            }
            self.readable(Bad::Affinity("a"))?;
            Ok(self.released(at, host))
        };
        let blocks = self.pool().into_iter().filter(of_host);
        blocks.map(|at| (at, done(at))).collect()
    }

    fn ensure(&self, host: &str) -> Answer {
        let own = |block: &StoredBlock| block.owner.as_deref() == Some(host);
        let has = self.stored.blocks.values().any(own);
        let free = |at: &BlockCidr| match self.stored.blocks.get(at) {
            None => self.bad_over(*at).is_none() && self.creatable(*at, host),
            Some(block) => self.may_take_over(block),
        };
        if has || self.pool().iter().any(free) {
            Ok(Success::Done)
        } else if !self.rows.config.auto_allocate_blocks {
            Err(Error::AutoAllocateDisabled)
        } else {
            Err(PoolError::NoQualifiedPool("no block is free".into()).into())
        }
    }

    fn claim(&self, host: &'static str) -> Answer {
        if let Some(bad) = self.bad_over(cidr(BLOCK)) {
            return Err(Error::Overlap(bad));
        }
        self.bad_anywhere().map_or(Ok(()), Err)?;
        if let Some(block) = self.block()
            && block.owner.as_deref() != Some(host)
        {
            return Ok(Success::Claimed(false));
        }
        self.readable(Bad::Affinity(host))
            .map_err(|e| Error::Claim(Vec::new(), Box::new(e)))?;
        Ok(Success::Claimed(true))
    }

    fn adopt(&self) -> Answer {
        match self.stored.slot(ip(HELD.0)) {
            Some(Slot::Held(held)) if held.handle != "s" => Err(Error::AlreadyAssigned(ip(HELD.0))),
            _ => Ok(Success::Done),
        }
    }

    fn collect(&self) -> Answer {
        self.readable_block()?;
        let cooled = |ip: &IpAddr| self.stored.slot(*ip) == Some(&Slot::Cooled);
        let all = (0..4).filter_map(|ordinal| cidr(BLOCK).ip(ordinal));
        Ok(Success::Freed(all.filter(cooled).collect()))
    }
}
