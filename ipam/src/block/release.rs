//! Releases of addresses, in memory.

use std::collections::BTreeMap;
use std::net::IpAddr;

use chrono::TimeDelta;
use ipam_accounting::facts::EntryFingerprint;

use super::{Block, BlockError};
use crate::clock::Time;
use crate::ids::HandleId;

/// Condition of a release on the handle of the address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HandleCheck {
    /// Any handle, or none.
    Any,
    /// The allocation must have no handle.
    None,
    /// The allocation must have this handle.
    Is(HandleId),
}

/// An address to release, with the conditions for its release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReleaseOption {
    /// Address to release.
    pub ip: IpAddr,
    /// Condition on the handle.
    pub handle: HandleCheck,
    /// Required sequence number of the allocation; `None` accepts any.
    pub seq: Option<i64>,
    /// Required fingerprint of the attribute entry; `None` accepts any. This condition detects a
    /// change of owner, which changes neither the handle nor the sequence number.
    pub entry: Option<EntryFingerprint>,
    /// Whether nothing has used the address since it was assigned. The address is then free at once,
    /// without a cooldown.
    pub unused: bool,
}

/// Reason why an address was not released: the allocation is not the one that the caller expected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Stale {
    /// The allocation has another sequence number.
    #[error("the sequence number of the allocation is {stored}, not {expected}")]
    #[doc(alias = "ErrorBadSequenceNumber")]
    Sequence {
        /// Sequence number in the block.
        stored: i64,
        /// Sequence number that the caller expected.
        expected: i64,
    },
    /// The allocation has another handle, or has one although none was expected.
    #[error("the address is allocated to another handle")]
    Handle,
    /// The attribute entry differs from the expected one.
    #[error("the attributes of the allocation have changed")]
    Entry,
}

/// Result of a release for one address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Released {
    /// The address was released.
    Yes,
    /// The address was already free or in its cooldown.
    AlreadyFree,
    /// The allocation did not meet the conditions and was left unchanged.
    Stale(Stale),
}

/// Result of a release in one block.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BlockRelease {
    /// Result for each address, in the order of the request. If an address was requested several
    /// times, only the last request counts.
    pub results: Vec<(IpAddr, Released)>,
    /// Number of released addresses per sanitised handle id.
    pub counts: BTreeMap<HandleId, i64>,
}

impl Block {
    /// Releases addresses, whose cooldown begins at `now`. [Unused](ReleaseOption::unused) addresses
    /// have none.
    ///
    /// Addresses that are already free or do not meet their conditions are left unchanged and
    /// reported as such. If any address was released, addresses whose cooldown is over are
    /// [freed](Self::collect).
    ///
    /// # Errors
    /// An address is outside the block.
    pub fn release(
        &mut self,
        options: &[ReleaseOption],
        now: Time,
        cooldown: impl Into<Option<TimeDelta>>,
    ) -> Result<BlockRelease, BlockError> {
        let numbered = options.iter().enumerate();
        let last: BTreeMap<IpAddr, usize> = numbered.map(|(at, option)| (option.ip, at)).collect();
        let mut out = BlockRelease::default();
        let mut due = Vec::new();
        let mut unused = Vec::new();
        for (at, option) in options.iter().enumerate() {
            let ordinal = self.ordinal(option.ip)?;
            if last[&option.ip] != at {
                continue;
            }
            let result = self.may_release(ordinal, option);
            if result == Released::Yes {
                let list = if option.unused { &mut unused } else { &mut due };
                list.push(ordinal);
                if let Some(h) = self.entry(ordinal).and_then(|a| a.handle.as_deref()) {
                    *out.counts.entry(HandleId::new(h)).or_default() += 1;
                }
            }
            out.results.push((option.ip, result));
        }
        if !due.is_empty() || !unused.is_empty() {
            let seq = self.seq;
            self.start_cooldown(&due, now);
            self.seqs.extend(due.into_iter().map(|o| (o, seq)));
            self.requeue_unused(unused);
            self.collect(now, cooldown);
        }
        Ok(out)
    }

    /// Returns unused addresses to the head of the queue, where an assignment has taken them.
    fn requeue_unused(&mut self, unused: Vec<u32>) {
        for o in &unused {
            self.allocations[*o as usize] = None;
            self.seqs.remove(o);
        }
        self.unallocated.splice(0..0, unused);
    }

    fn may_release(&self, ordinal: u32, option: &ReleaseOption) -> Released {
        let Some(entry) = self.entry(ordinal).filter(|a| a.released_at.is_none()) else {
            return Released::AlreadyFree;
        };
        if let Some(expected) = option.seq
            && expected != self.seq_of(ordinal)
        {
            return Released::Stale(Stale::Sequence {
                stored: self.seq_of(ordinal),
                expected,
            });
        }
        let fits = match &option.handle {
            HandleCheck::Any => true,
            HandleCheck::None => entry.handle.is_none(),
            HandleCheck::Is(handle) => entry.is_of(handle),
        };
        if !fits {
            return Released::Stale(Stale::Handle);
        }
        if option
            .entry
            .is_none_or(|expected| expected == entry.fingerprint())
        {
            Released::Yes
        } else {
            Released::Stale(Stale::Entry)
        }
    }

    /// Releases all addresses of a handle, or only those with the sequence number `seq`, and
    /// returns them. Then frees the addresses whose [cooldown is over](Self::collect).
    ///
    /// Unlike [`Self::release`], this method keeps the sequence numbers of the released addresses.
    pub fn release_by_handle(
        &mut self,
        handle: &HandleId,
        seq: Option<i64>,
        now: Time,
        cooldown: impl Into<Option<TimeDelta>>,
    ) -> Vec<IpAddr> {
        let due: Vec<u32> = self
            .allocated()
            .filter(|(o, a)| {
                a.is_of(handle)
                    && a.released_at.is_none()
                    && seq.is_none_or(|s| s == self.seq_of(*o))
            })
            .map(|(o, _)| o)
            .collect();
        if !due.is_empty() {
            self.start_cooldown(&due, now);
        }
        self.collect(now, cooldown);
        due.into_iter().filter_map(|o| self.cidr.ip(o)).collect()
    }
}
