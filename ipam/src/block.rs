//! A block and all changes to it, in memory.
//!
//! A method that returns an error leaves the block unchanged. No method reads a clock; callers pass
//! the current time.

mod adopt;
mod facts;
mod prospect;
mod release;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use chrono::TimeDelta;
use ipam_accounting::facts::{Attrs, EntryFingerprint, is_windows_handle, sanitise};
use ipam_accounting::set::Ranges;
use ipnet::IpNet;

use crate::clock::Time;
pub use crate::compat::block::*;
use crate::error::ErrorClass;
use crate::ids::{BlockCidr, HandleId, Owner};
use crate::row::Extra;

pub(crate) use self::prospect::is_over;
pub(crate) use self::prospect::{Availability, Prospect};
pub use self::release::{BlockRelease, HandleCheck, ReleaseOption, Released, Stale};

/// An entry in the attribute list of a block: the handle and the owners of one or more addresses.
/// Several addresses may share an entry, so entries are replaced, never edited in place.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Attribute {
    /// Handle id as stored.
    pub handle: Option<String>,
    /// Attributes of the active owner.
    pub active: Attrs,
    /// Attributes of the alternate owner, such as the other pod of a live migration.
    pub alternate: Attrs,
    /// Time of the release, if the addresses of this entry are in their cooldown.
    pub released_at: Option<Time>,
    /// Stored fields that the library does not model.
    pub extra: Extra,
}

impl Attribute {
    /// Returns whether the entry belongs to `handle`. The stored id is sanitised for the
    /// comparison.
    pub fn is_of(&self, handle: &HandleId) -> bool {
        self.handle
            .as_deref()
            .is_some_and(|h| sanitise(h) == handle.as_str())
    }

    /// Returns a fingerprint of the whole entry, including fields that are not modelled.
    /// Fingerprints are comparable only within one process.
    pub fn fingerprint(&self) -> EntryFingerprint {
        EntryFingerprint::of(self)
    }

    fn is_host_reserved(&self) -> bool {
        self.handle.as_deref().is_some_and(is_windows_handle)
    }
}

/// Describes the problem if an entry was released more than 5 seconds after `now`.
pub(crate) fn released_ahead(index: u32, at: Time, now: Time) -> Option<String> {
    (at - now > TimeDelta::seconds(5)).then(|| {
        format!(
            "attributes[{index}] has a release time in the future; check the clocks of the nodes"
        )
    })
}

/// Addresses that a host reserves at the start and end of each of its blocks, as Windows hosts do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostReserve {
    /// Number of addresses at the start of the block.
    pub first: u32,
    /// Number of addresses at the end of the block.
    pub last: u32,
    /// Handle to which the reserved addresses are allocated.
    pub handle: String,
    /// Human-readable description, stored as the attribute `note`.
    pub note: String,
}

/// A block of addresses with its allocations.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Block {
    /// CIDR of the block.
    pub cidr: BlockCidr,
    /// Owner as stored; see [`Block::owner`].
    pub affinity: Option<String>,
    /// Time of the claim. `None` is treated as very long ago.
    pub claim_time: Option<Time>,
    /// Index into `attributes` for each ordinal; `None` means that the address is free.
    pub allocations: Vec<Option<u32>>,
    /// Queue of free ordinals. The first one is assigned next.
    pub unallocated: Vec<u32>,
    /// Attribute entries, to which `allocations` refers.
    pub attributes: Vec<Attribute>,
    /// Sequence number of the block, incremented with every update.
    pub seq: i64,
    /// Sequence number of each allocation, by ordinal: that of the block at the time of the
    /// allocation. A missing entry means 0.
    pub seqs: BTreeMap<u32, i64>,
}

/// Reason why a block refused an operation. The block is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BlockError {
    /// The address is outside the block.
    #[error("{0} is not in block {1}")]
    Outside(IpAddr, BlockCidr),
    /// The address is allocated or in its cooldown.
    #[error("{0} is already assigned")]
    AlreadyAssigned(IpAddr),
    /// The address is free.
    #[error("{0} is not assigned")]
    NotAssigned(IpAddr),
    /// The address is in its cooldown.
    #[error("{0} is in its cooldown")]
    InCooldown(IpAddr),
    /// The block does not belong to the owner that the caller requires.
    #[error("block {0} does not belong to {1}")]
    NotOwner(BlockCidr, Owner),
    /// The host reservation leaves no address to assign.
    #[error("a host reservation of {0} addresses does not fit into block {1}")]
    ReserveTooLarge(u32, BlockCidr),
    /// The sequence number of the block is the highest possible one, so another allocation could
    /// not be told apart from earlier ones.
    #[error("block {0} has no sequence number left for another allocation")]
    LastSequenceNumber(BlockCidr),
}

impl BlockError {
    /// Returns what the caller can do about the error.
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::Outside(..) | Self::ReserveTooLarge(..) | Self::LastSequenceNumber(_) => {
                ErrorClass::Invalid
            }
            Self::NotAssigned(_) => ErrorClass::NotFound,
            Self::AlreadyAssigned(_) | Self::InCooldown(_) | Self::NotOwner(..) => {
                ErrorClass::Conflict
            }
        }
    }
}

/// Violation of an invariant of a block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockDefect {
    /// Whether the block is too damaged to act on (finding `bad-object`). Other defects are only
    /// reported (finding `block-invalid`).
    pub bad: bool,
    /// Description of the violation.
    pub message: String,
}

impl Block {
    /// Creates a block without an owner.
    ///
    /// `born` is the initial sequence number. Callers pass the current time in nanoseconds, so that
    /// a block that is deleted and created again never repeats a sequence number.
    ///
    /// # Errors
    /// The host reservation leaves no address to assign.
    pub fn new(
        cidr: BlockCidr,
        reserve: Option<&HostReserve>,
        born: i64,
    ) -> Result<Self, BlockError> {
        let size = cidr.size();
        let mut block = Self {
            cidr,
            affinity: None,
            claim_time: None,
            allocations: vec![None; size as usize],
            unallocated: (0..size).collect(),
            attributes: Vec::new(),
            seq: born,
            seqs: BTreeMap::new(),
        };
        if let Some(r) = reserve {
            let taken = r.first.saturating_add(r.last);
            if taken >= size {
                return Err(BlockError::ReserveTooLarge(taken, cidr));
            }
            let note = Attrs::from([("note".to_owned(), r.note.clone())]);
            block.attributes.push(Attribute {
                handle: Some(r.handle.clone()),
                active: note,
                ..Attribute::default()
            });
            block.unallocated = (r.first..size - r.last).collect();
            for ordinal in (0..r.first).chain(size - r.last..size) {
                block.allocations[ordinal as usize] = Some(0);
            }
        }
        Ok(block)
    }

    /// Returns the owner, or `None` if the stored text does not have the form of an [`Owner`].
    pub fn owner(&self) -> Option<Owner> {
        self.affinity.as_deref().and_then(Owner::parse)
    }

    /// Returns whether the block belongs to `owner`.
    pub(crate) fn belongs_to(&self, owner: &Owner) -> bool {
        self.owner().as_ref() == Some(owner)
    }

    /// Returns the attribute entry of an ordinal, or `None` if the address is free.
    pub fn entry(&self, ordinal: u32) -> Option<&Attribute> {
        let index = (*self.allocations.get(ordinal as usize)?)?;
        self.attributes.get(index as usize)
    }

    /// Returns all allocated ordinals with their entries, including those in their cooldown.
    pub fn allocated(&self) -> impl Iterator<Item = (u32, &Attribute)> {
        (0u32..)
            .zip(&self.allocations)
            .filter_map(|(o, index)| Some((o, self.attributes.get((*index)? as usize)?)))
    }

    /// Returns the sequence number of the next update. It stays at its maximum, which only a
    /// damaged block can have: [nothing is assigned](Self::may_assign) from such a block.
    pub(crate) fn next_seq(&self) -> i64 {
        self.seq.saturating_add(1)
    }

    /// Checks that the next allocation gets a sequence number that no later one will have.
    pub(crate) fn may_assign(&self) -> Result<(), BlockError> {
        if self.seq < i64::MAX {
            Ok(())
        } else {
            Err(BlockError::LastSequenceNumber(self.cidr))
        }
    }

    /// Returns the sequence number of the allocation at an ordinal, or 0 if none is stored.
    pub fn seq_of(&self, ordinal: u32) -> i64 {
        self.seqs.get(&ordinal).copied().unwrap_or(0)
    }

    /// Returns whether only host reservations are allocated. An address in its cooldown counts as
    /// allocated.
    pub fn is_empty(&self) -> bool {
        self.allocations.iter().flatten().all(|i| {
            self.attributes
                .get(*i as usize)
                .is_some_and(Attribute::is_host_reserved)
        })
    }

    /// Returns all allocated addresses, including those in their cooldown.
    pub fn in_use(&self) -> Vec<IpAddr> {
        self.allocated()
            .filter_map(|(o, _)| self.cidr.ip(o))
            .collect()
    }

    /// Returns the addresses of a handle. An address in its cooldown belongs to no handle.
    pub fn by_handle(&self, handle: &HandleId) -> Vec<IpAddr> {
        self.allocated()
            .filter(|(_, a)| a.is_of(handle) && a.released_at.is_none())
            .filter_map(|(o, _)| self.cidr.ip(o))
            .collect()
    }

    /// Returns the addresses whose attributes name a node that does not own the block, each with
    /// the name of that node.
    pub fn held_by_others(&self) -> Vec<(String, IpAddr)> {
        let owner = self.owner();
        let own = match &owner {
            Some(Owner::Host(name)) => Some(name.as_str()),
            _ => None,
        };
        let node = |a: &Attribute| {
            a.active
                .get("node")
                .filter(|n| Some(n.as_str()) != own)
                .cloned()
        };
        self.allocated()
            .filter(|(_, a)| a.released_at.is_none())
            .filter_map(|(o, a)| Some((node(a)?, self.cidr.ip(o)?)))
            .collect()
    }

    /// Returns the number of free addresses that are not reserved.
    pub fn free(&self, reserved: &Ranges) -> u32 {
        self.unallocated
            .iter()
            .filter(|o| self.cidr.ip(**o).is_some_and(|ip| !reserved.contains(ip)))
            .count() as u32
    }

    /// Returns the number of reserved addresses, whether allocated or not.
    pub fn reserved(&self, reserved: &Ranges) -> u32 {
        reserved.count_in(self.cidr.net()) as u32
    }

    /// Returns the attribute entry of an allocated address.
    ///
    /// # Errors
    /// The address is outside the block, free, or in its cooldown.
    pub fn attributes_of(&self, ip: IpAddr) -> Result<&Attribute, BlockError> {
        let ordinal = self.ordinal(ip)?;
        match self.entry(ordinal) {
            None => Err(BlockError::NotAssigned(ip)),
            Some(a) if a.released_at.is_some() => Err(BlockError::InCooldown(ip)),
            Some(a) => Ok(a),
        }
    }

    /// Assigns up to `num` addresses from the head of the queue of free addresses, skipping
    /// reserved ones.
    ///
    /// Returns each address with the prefix length of the block. Fewer than `num` addresses, or
    /// none, are not an error.
    ///
    /// # Errors
    /// The block does not belong to the owner in `check`, or has no sequence number left.
    pub fn auto_assign(
        &mut self,
        num: usize,
        handle: Option<&str>,
        attrs: &Attrs,
        check: Option<&Owner>,
        reserved: &Ranges,
    ) -> Result<Vec<IpNet>, BlockError> {
        self.check_owner(check)?;
        self.may_assign()?;
        let mut taken = Vec::new();
        let mut left = Vec::with_capacity(self.unallocated.len());
        for &o in &self.unallocated {
            let open =
                taken.len() < num && self.cidr.ip(o).is_some_and(|ip| !reserved.contains(ip));
            if open { taken.push(o) } else { left.push(o) }
        }
        if taken.is_empty() {
            return Ok(Vec::new());
        }
        let index = self.find_or_add_entry(owned_by(handle, attrs));
        self.unallocated = left;
        for &o in &taken {
            self.allocations[o as usize] = Some(index);
            self.seqs.insert(o, self.seq);
        }
        let mask = self.cidr.net().prefix_len();
        Ok(taken
            .into_iter()
            .filter_map(|o| IpNet::new(self.cidr.ip(o)?, mask).ok())
            .collect())
    }

    /// Assigns a specific address, even if it is reserved.
    ///
    /// # Errors
    /// The address is outside the block, allocated, or in its cooldown; or the block does not
    /// belong to the owner in `check`, or has no sequence number left.
    pub fn assign(
        &mut self,
        ip: IpAddr,
        handle: Option<&str>,
        attrs: &Attrs,
        check: Option<&Owner>,
    ) -> Result<(), BlockError> {
        self.check_owner(check)?;
        let ordinal = self.ordinal(ip)?;
        if self.allocations[ordinal as usize].is_some() {
            return Err(BlockError::AlreadyAssigned(ip));
        }
        self.may_assign()?;
        let index = self.find_or_add_entry(owned_by(handle, attrs));
        self.allocations[ordinal as usize] = Some(index);
        self.unallocated.retain(|o| *o != ordinal);
        self.seqs.insert(ordinal, self.seq);
        Ok(())
    }

    /// Frees the addresses whose cooldown is over, and removes unused attribute entries. Returns
    /// whether anything changed.
    ///
    /// Freed addresses join the end of the queue in ascending order. With a cooldown of zero, all
    /// cooling addresses are freed, whatever the clock says. With `None`, no address is freed.
    pub fn collect(&mut self, now: Time, cooldown: impl Into<Option<TimeDelta>>) -> bool {
        let cooldown = cooldown.into();
        let cooled = |a: &Attribute| {
            a.released_at
                .is_some_and(|since| is_over(since, now, cooldown))
        };
        let free: Vec<u32> = self
            .allocated()
            .filter(|(_, a)| cooled(a))
            .map(|(o, _)| o)
            .collect();
        for o in &free {
            self.allocations[*o as usize] = None;
            self.unallocated.push(*o);
            self.seqs.remove(o);
        }
        self.remove_unused_entries() || !free.is_empty()
    }

    /// Returns the time of the earliest release among the addresses in their cooldown.
    pub fn cold_since(&self) -> Option<Time> {
        self.allocated().filter_map(|(_, a)| a.released_at).min()
    }

    /// Replaces the handle and the owners of an allocated address. Other addresses that share its
    /// attribute entry keep theirs.
    ///
    /// # Errors
    /// The address is outside the block, free, or in its cooldown.
    pub fn update_ownership(&mut self, ip: IpAddr, to: Attribute) -> Result<(), BlockError> {
        self.attributes_of(ip)?;
        let ordinal = self.ordinal(ip)?;
        let index = self.find_or_add_entry(to);
        self.allocations[ordinal as usize] = Some(index);
        self.remove_unused_entries();
        Ok(())
    }

    fn ordinal(&self, ip: IpAddr) -> Result<u32, BlockError> {
        self.cidr
            .ordinal(ip)
            .filter(|o| (*o as usize) < self.allocations.len())
            .ok_or(BlockError::Outside(ip, self.cidr))
    }

    fn check_owner(&self, check: Option<&Owner>) -> Result<(), BlockError> {
        match check {
            Some(owner) if self.affinity.as_deref() != Some(owner.to_string().as_str()) => {
                Err(BlockError::NotOwner(self.cidr, owner.clone()))
            }
            _ => Ok(()),
        }
    }

    fn find_or_add_entry(&mut self, wanted: Attribute) -> u32 {
        let found = self.attributes.iter().position(|a| *a == wanted);
        found.unwrap_or_else(|| {
            self.attributes.push(wanted);
            self.attributes.len() - 1
        }) as u32
    }

    fn start_cooldown(&mut self, ordinals: &[u32], now: Time) {
        self.attributes.push(Attribute {
            released_at: Some(now),
            ..Attribute::default()
        });
        let index = self.attributes.len() as u32 - 1;
        for ordinal in ordinals {
            self.allocations[*ordinal as usize] = Some(index);
        }
    }

    /// Removes attribute entries that no address uses, and renumbers the others. Returns whether
    /// any entry was removed.
    fn remove_unused_entries(&mut self) -> bool {
        let used: BTreeSet<u32> = self.allocations.iter().flatten().copied().collect();
        if used.len() >= self.attributes.len() {
            return false;
        }
        let new_index: BTreeMap<u32, u32> = used.iter().copied().zip(0..).collect();
        let mut indexes = 0..;
        self.attributes
            .retain(|_| indexes.next().is_some_and(|i| used.contains(&i)));
        for index in self.allocations.iter_mut().flatten() {
            *index = new_index[index];
        }
        true
    }
}

fn owned_by(handle: Option<&str>, attrs: &Attrs) -> Attribute {
    Attribute {
        handle: handle.map(Into::into),
        active: attrs.clone(),
        ..Attribute::default()
    }
}

#[cfg(test)]
mod tests;
