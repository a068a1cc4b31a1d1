//! Addresses that may be in conflict: several pods or nodes report them, or one that is not their
//! owner does.
//!
//! Each update marks the few addresses that it can affect, so a healthy cluster of any size costs
//! next to nothing. The test for a candidate is cheap, and accepts more addresses than the rules of
//! the audit do. Those rules decide about a candidate once it has settled, and a read of its objects
//! confirms the result.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipam::audit::{AnyFinding, FindingKind};
use ipam::store::RowEvent;
use ipam_accounting::facts::Lookup;
use ipam_accounting::inventory::{CachedBlock, Slot};
use ipam_accounting::judge::InUse;
use ipam_accounting::{Inventory, Time, Verdict, judge};
use ipam_objects::Update;
use rustc_hash::FxHashSet;

use crate::state::background_read::BackgroundRead;
use crate::state::strangers::Strangers;
use crate::state::unallocated::{MAX_PAUSE, SETTLE};

/// The kinds of findings that are conflicts.
pub(crate) const KINDS: [FindingKind; 4] = [
    FindingKind::UsedByOther,
    FindingKind::UsedTwice,
    FindingKind::NodeAddressUsed,
    FindingKind::TunnelDuplicate,
];

/// Findings of these kinds, by address.
pub type ConflictsByAddress = BTreeMap<IpAddr, Vec<AnyFinding>>;

/// Returns the address of a finding that is a conflict, and `None` for all other findings.
pub(crate) fn address_of(finding: &AnyFinding) -> Option<IpAddr> {
    if KINDS.contains(&finding.kind.basic()?) {
        finding.object.name.parse().ok()
    } else {
        None
    }
}

/// The last attempt to confirm a candidate.
#[derive(Debug)]
struct Read {
    at: Time,
    /// What the cache showed at that time; `None` if the attempt has failed.
    shown: Option<Vec<AnyFinding>>,
}

#[derive(Debug, Default)]
struct Candidate {
    /// When the first review saw it or one of its strangers, by the steady clock.
    since: Option<Time>,
    last_read: Option<Read>,
}

impl Candidate {
    /// Returns when the candidate is read next. The pause is as long as it has been a candidate,
    /// unless the cache shows other findings than at the last read.
    fn next_read(&self, shown: &[AnyFinding]) -> Option<Time> {
        let since = self.since?;
        Some(match &self.last_read {
            None => since + SETTLE,
            Some(Read { at, shown: None }) => *at,
            Some(read) if read.shown.as_deref() != Some(shown) => read.at + SETTLE,
            Some(read) => read.at + (read.at - since).min(MAX_PAUSE),
        })
    }
}

/// The addresses that are, or seem to be, in conflict.
#[derive(Debug, Default)]
pub struct Conflicts {
    candidates: BTreeMap<IpAddr, Candidate>,
    /// The addresses of nodes. Those of deleted nodes stay until the next scan.
    node_addresses: FxHashSet<IpAddr>,
    /// Whether the candidates are complete. Until then, updates need not be examined.
    is_scanned: bool,
    /// Time of the first review, by the steady clock.
    first_review: Option<Time>,
    /// Whether the candidates of the first review have been decided.
    is_checked: bool,
    pub(crate) read: BackgroundRead<IpAddr>,
}

/// Returns whether a pod or node reports an allocation that has another owner.
fn is_reported_by_other(cache: &Inventory, block: &CachedBlock, slot: &Slot) -> bool {
    matches!(
        judge(&cache.allocation(block, slot), cache),
        Verdict::InUse(InUse::ReportedByOther | InUse::ReportedByNode)
    )
}

/// Returns whether an address has several users. A node counts as a user of its own address.
fn is_shared(cache: &Inventory, node_addresses: &FxHashSet<IpAddr>, ip: IpAddr) -> bool {
    let reporters = cache.reporters(ip).take(2).count() + cache.node_reporters(ip).len();
    reporters + usize::from(node_addresses.contains(&ip)) > 1
}

fn is_candidate(cache: &Inventory, node_addresses: &FxHashSet<IpAddr>, ip: IpAddr) -> bool {
    is_shared(cache, node_addresses, ip)
        || cache
            .allocations_at(ip)
            .any(|(_, block, slot)| is_reported_by_other(cache, block, slot))
}

impl Conflicts {
    /// Examines the addresses that an update can affect, after it was applied to `cache`.
    pub(super) fn apply(&mut self, update: &Update, cache: &Inventory) {
        if !self.is_scanned {
            return;
        }
        match update {
            Update::Pod(_, _, Lookup::Seen(pod)) => self.examine(pod.ips.iter().copied(), cache),
            Update::Node(_, Lookup::Seen(node)) => {
                self.node_addresses.extend(&node.host.addresses);
                self.examine(node.host.addresses.iter().copied(), cache);
                self.examine(node.tunnels.iter().map(|tunnel| tunnel.ip), cache);
            }
            Update::Block(RowEvent::Put(row)) => {
                if let Some((_, block)) = cache.block_of(row.key.net()) {
                    self.examine_block(block, cache);
                }
            }
            _ => {}
        }
    }

    fn examine(&mut self, ips: impl Iterator<Item = IpAddr>, cache: &Inventory) {
        for ip in ips {
            if is_candidate(cache, &self.node_addresses, ip) {
                self.candidates.entry(ip).or_default();
            } else {
                self.candidates.remove(&ip);
            }
        }
    }

    fn examine_block(&mut self, block: &CachedBlock, cache: &Inventory) {
        for slot in &block.slots {
            if is_reported_by_other(cache, block, slot) {
                self.candidates.entry(block.ip(slot)).or_default();
            }
        }
    }

    fn scan(&mut self, cache: &Inventory) {
        self.node_addresses = cache
            .live_nodes()
            .filter_map(|node| cache.node_facts(node))
            .flat_map(|facts| facts.host.addresses.iter().copied())
            .collect();
        let of_pods = cache.reported().map(|(ip, _)| ip);
        let of_nodes = cache.reported_by_nodes().map(|(ip, _)| ip);
        for ip in of_pods.chain(of_nodes) {
            if is_shared(cache, &self.node_addresses, ip) {
                self.candidates.entry(ip).or_default();
            }
        }
        for (_, block) in cache.blocks() {
            self.examine_block(block, cache);
        }
    }

    /// Lets the next review examine every address.
    pub fn mark_all(&mut self) {
        self.is_scanned = false;
    }

    /// Drops the candidates that `cache` no longer shows, and returns those that have settled.
    pub(crate) fn review(
        &mut self,
        cache: &Inventory,
        strangers: &mut Strangers,
        now: Time,
    ) -> Vec<IpAddr> {
        strangers.review(cache);
        if !std::mem::replace(&mut self.is_scanned, true) {
            self.scan(cache);
        }
        self.candidates
            .retain(|ip, _| is_candidate(cache, &self.node_addresses, *ip));
        self.first_review.get_or_insert(now);
        let mut settled = Vec::new();
        for (ip, candidate) in &mut self.candidates {
            let oldest = strangers.follow(*ip, cache, now);
            if now - *candidate.since.get_or_insert(oldest) >= SETTLE {
                settled.push(*ip);
            }
        }
        settled
    }

    /// Returns the addresses of `shown` that are due for a read. Those that were never read come
    /// first, so that a new conflict does not wait behind known ones.
    pub(crate) fn due(
        &mut self,
        shown: &ConflictsByAddress,
        strangers: &Strangers,
        now: Time,
    ) -> Vec<IpAddr> {
        let mut due = Vec::new();
        let mut has_undecided_first = false;
        self.read
            .retain(|ip| shown.contains_key(ip) || strangers.has_unread(*ip));
        for (ip, candidate) in &self.candidates {
            let findings = shown.get(ip);
            if let Some(findings) = findings
                && let Some(at) = candidate.next_read(findings)
                && at <= now
                && self.read.may_start(now)
            {
                let is_read = candidate.last_read.is_some();
                due.push((is_read, at, *ip));
            }
            if let Some(since) = candidate.since
                && Some(since) <= self.first_review
                && candidate.last_read.is_none()
            {
                has_undecided_first |= findings.is_some() || now - since < SETTLE;
            }
        }
        self.is_checked |= !has_undecided_first;
        due.sort_unstable();
        due.into_iter().map(|(_, _, ip)| ip).collect()
    }

    /// Records that the objects of these findings were read.
    pub(crate) fn record_read(&mut self, read: ConflictsByAddress, now: Time) {
        for (ip, shown) in read {
            self.read.succeed(&ip);
            if let Some(candidate) = self.candidates.get_mut(&ip) {
                let shown = Some(shown);
                candidate.last_read = Some(Read { at: now, shown });
            }
        }
    }

    /// Records that the objects of these findings could not be read.
    pub(crate) fn record_failure(&mut self, batch: &ConflictsByAddress, now: Time) {
        for ip in batch.keys() {
            if let Some(candidate) = self.candidates.get_mut(ip) {
                candidate.last_read = Some(Read {
                    at: now,
                    shown: None,
                });
            }
        }
        self.read.fail(batch.keys().copied(), now);
    }

    /// Returns whether the absence of confirmed conflicts means that there are none.
    pub(crate) fn is_checked(&self) -> bool {
        self.is_checked && !self.read.is_failing()
    }
}
