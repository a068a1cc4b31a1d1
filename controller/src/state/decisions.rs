//! The record of audit mode: what became of the addresses that the operator would have released.
//!
//! A decision is followed for as long as its allocation exists, so the record has at most one entry
//! for each allocation in the cache. Everything else is a count.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::IpAddr;

use ipam::audit::has_not_started;
use ipam_accounting::facts::{EntryFingerprint, Lookup};
use ipam_accounting::inventory::{Dirty, Reporter, Slot};
use ipam_accounting::{Evidence as _, Inventory, Time};
use ipnet::IpNet;

use crate::state::background_read::BackgroundRead;

/// The numbers of the record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DecisionCounts {
    /// When this process first acted in audit mode, by the wall clock; `None` if it never has.
    pub since: Option<Time>,
    /// Number of allocations that the operator would have released.
    pub decided: u64,
    /// How many of them something else has released since.
    pub released_elsewhere: u64,
    /// How many of them a pod or node has reported since.
    pub contradicted: u64,
}

/// An address that the operator would have released, and that turned out to be in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contradiction {
    /// The address.
    pub ip: IpAddr,
    /// Handle of its allocation.
    pub handle: Option<String>,
    /// The pod or node that reports the address.
    pub reporter: Reporter,
}

/// What identifies an allocation among those of one address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub seq: i64,
    pub entry: EntryFingerprint,
}

impl From<&Slot> for Identity {
    fn from(slot: &Slot) -> Self {
        Self {
            seq: slot.seq,
            entry: slot.entry,
        }
    }
}

#[derive(Clone, Debug)]
struct Decision {
    allocation: Identity,
    is_contradicted: bool,
}

/// The decisions whose allocations still exist.
#[derive(Clone, Debug, Default)]
pub struct Decisions {
    /// The numbers since the start of the process.
    pub counts: DecisionCounts,
    by_block: BTreeMap<IpNet, BTreeMap<u16, Decision>>,
    /// Decisions whose address was reported. The watch of pods may be ahead of the watch of blocks,
    /// so the report may be about a later allocation, and the block must be read.
    reported: BTreeMap<IpNet, BTreeMap<u16, Contradiction>>,
    pub(crate) read: BackgroundRead<IpNet>,
}

/// Returns the first pod or node that uses an address. A pod from a backup has the annotations of its
/// original, so these count only once the pod has started.
fn first_user(cache: &Inventory, ip: IpAddr) -> Option<Reporter> {
    let pods = cache
        .reporters(ip)
        .filter(|pod| !matches!(cache.pod(*pod), Lookup::Seen(facts) if has_not_started(facts)))
        .map(|pod| Reporter::Pod(cache.pod_text(pod).into()));
    let nodes = cache
        .node_reporters(ip)
        .iter()
        .map(|node| Reporter::Node(cache.node_text(*node).into()));
    pods.chain(nodes).min()
}

impl Decisions {
    /// Records that the operator would release an allocation. Each counts only once.
    pub(crate) fn decide(&mut self, block: IpNet, ordinal: u16, allocation: Identity) {
        if let Entry::Vacant(entry) = self.by_block.entry(block).or_default().entry(ordinal) {
            entry.insert(Decision {
                allocation,
                is_contradicted: false,
            });
            self.counts.decided += 1;
        }
    }

    /// Stops following an address that the operator has released itself.
    pub(crate) fn forget(&mut self, block: IpNet, ordinal: u16) {
        if let Some(decisions) = self.by_block.get_mut(&block) {
            decisions.remove(&ordinal);
        }
    }

    /// Compares the decisions about changed and deleted blocks with the cache.
    pub(crate) fn review(&mut self, cache: &Inventory, dirty: &Dirty) {
        self.by_block.retain(|cidr, decisions| {
            let block = cache.block_of(*cidr);
            let is_unchanged = block.is_some_and(|(id, _)| !dirty.blocks.contains(&id));
            // The allocations of a block that cannot be decoded may still exist.
            if is_unchanged || (block.is_none() && cache.holds.block(*cidr)) {
                return true;
            }
            decisions.retain(|ordinal, decision| {
                let found = block.and_then(|(_, block)| Some((block, block.slot(*ordinal)?)));
                let same = found.filter(|(_, slot)| Identity::from(*slot) == decision.allocation);
                let Some((block, slot)) = same else {
                    self.counts.released_elsewhere += u64::from(!decision.is_contradicted);
                    return false;
                };
                let ip = block.ip(slot);
                if !decision.is_contradicted
                    && let Some(reporter) = first_user(cache, ip)
                {
                    let contradiction = Contradiction {
                        ip,
                        handle: slot.handle().map(|key| cache.handle_text(key).into()),
                        reporter,
                    };
                    let reported = self.reported.entry(*cidr).or_default();
                    reported.insert(*ordinal, contradiction);
                }
                true
            });
            !decisions.is_empty()
        });
    }

    /// Returns a block that must be read, because the address of a decision in it was reported.
    pub(crate) fn next_to_read(&self) -> Option<IpNet> {
        self.reported.keys().next().copied()
    }

    /// Takes the result of reading a block: `stored` returns the allocation of an ordinal. Returns
    /// the decisions that are contradicted, because their allocation has outlasted the report.
    pub(crate) fn confirm(
        &mut self,
        block: IpNet,
        stored: impl Fn(u16) -> Option<Identity>,
    ) -> Vec<Contradiction> {
        self.read.succeed(&block);
        let mut contradictions = Vec::new();
        for (ordinal, contradiction) in self.reported.remove(&block).unwrap_or_default() {
            let decisions = self.by_block.get_mut(&block);
            if let Some(decision) = decisions.and_then(|all| all.get_mut(&ordinal))
                && stored(ordinal) == Some(decision.allocation)
            {
                decision.is_contradicted = true;
                self.counts.contradicted += 1;
                contradictions.push(contradiction);
            }
        }
        contradictions
    }

    /// Returns the number of decisions that are still followed.
    pub fn followed(&self) -> usize {
        self.by_block.values().map(BTreeMap::len).sum()
    }
}
