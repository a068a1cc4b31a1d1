//! Requests to release an address.

use std::net::IpAddr;

use ipam_accounting::facts::EntryFingerprint;

use crate::block::{Block, HandleCheck, ReleaseOption};
use crate::ids::{BlockCidr, HandleId};

/// An allocation to release, with the conditions for its release.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(alias = "ReleaseOptions")]
pub struct Release {
    pub(super) option: ReleaseOption,
    pub(super) block: Option<BlockCidr>,
}

impl Release {
    /// Selects the allocation with exactly this address, handle and sequence number. With `None` as
    /// handle, the allocation must have no handle. `block` is the block of the address, if known,
    /// and saves a search.
    pub fn exact(ip: IpAddr, handle: Option<&str>, seq: i64, block: Option<BlockCidr>) -> Self {
        let handle = handle.map_or(HandleCheck::None, |h| HandleCheck::Is(HandleId::new(h)));
        Self {
            option: ReleaseOption {
                ip,
                handle,
                seq: Some(seq),
                entry: None,
                unused: false,
            },
            block,
        }
    }

    /// Adds the condition that the attribute entry is still exactly the one on which the caller
    /// based the decision. This detects a change of owner: [`Ipam::set_owner_attributes`](crate::Ipam::set_owner_attributes) changes
    /// neither the handle nor the sequence number.
    #[must_use]
    pub fn judged(mut self, entry: EntryFingerprint) -> Self {
        self.option.entry = Some(entry);
        self
    }

    /// Selects the allocation with this address and handle, whatever its sequence number. An
    /// address that was released and allocated to the same handle again is released, too.
    pub fn of_handle(ip: IpAddr, handle: &str) -> Self {
        Self {
            option: ReleaseOption {
                ip,
                handle: HandleCheck::Is(HandleId::new(handle)),
                seq: None,
                entry: None,
                unused: false,
            },
            block: None,
        }
    }

    /// Selects any allocation of an address, whatever its handle. Only for explicit requests of an
    /// administrator: the address may have been allocated again since the decision.
    pub fn anything(ip: IpAddr) -> Self {
        Self {
            option: ReleaseOption {
                ip,
                handle: HandleCheck::Any,
                seq: None,
                entry: None,
                unused: false,
            },
            block: None,
        }
    }

    /// Selects an allocation as it is stored in `block`. Nothing must have used the address since it
    /// was assigned, because it has no cooldown. Returns `None` if the address is free.
    pub(crate) fn unused(block: &Block, ip: IpAddr) -> Option<Self> {
        let ordinal = block.cidr.ordinal(ip)?;
        let entry = block.entry(ordinal)?;
        let seq = block.seq_of(ordinal);
        let exact = Self::exact(ip, entry.handle.as_deref(), seq, Some(block.cidr));
        let mut release = exact.judged(entry.fingerprint());
        release.option.unused = true;
        Some(release)
    }

    /// Returns the address to release.
    pub fn ip(&self) -> IpAddr {
        self.option.ip
    }

    pub(super) fn handle(&self) -> Option<&HandleId> {
        if let HandleCheck::Is(handle) = &self.option.handle {
            Some(handle)
        } else {
            None
        }
    }

    pub(super) fn allocation(&self) -> Allocation {
        Allocation {
            ip: self.option.ip,
            seq: self.option.seq,
            entry: self.option.entry,
        }
    }
}

/// Identifies an allocation.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Allocation {
    ip: IpAddr,
    seq: Option<i64>,
    entry: Option<EntryFingerprint>,
}
