//! Addresses of pools that pods or nodes report although no block allocates them.
//!
//! Each update marks the few addresses that it can affect, so a healthy cluster of any size costs
//! next to nothing. Watches lag by different times, and pods report an address for a moment after
//! its release, so a marked address is only a suspect until a second read has confirmed it.
//!
//! These addresses are tracked as updates arrive, and not by audits, because the next pod may get
//! one of them. They are reported even behind most closed gates, because a restore of etcd may hit
//! the operator's own address.

use std::collections::BTreeMap;
use std::net::IpAddr;

use chrono::TimeDelta;
use ipam::model::PoolKind;
use ipam::pools::{Enabled, Family, enabled};
use ipam::store::{Row, RowEvent};
use ipam_accounting::facts::Lookup;
use ipam_accounting::set::addr_at;
use ipam_accounting::{Inventory, Time};
use ipam_inspect::adoption::Case;
use ipam_objects::Update;
use ipnet::IpNet;

use crate::state::background_read::BackgroundRead;
use crate::state::strangers::{Strangers, is_allocated};

/// Time for which the cache must show a suspect before its second read. A kubelet reports the end
/// of a sandbox well within it.
pub(super) const SETTLE: TimeDelta = TimeDelta::seconds(20);
/// Longest time between two reads of a suspect.
pub(super) const MAX_PAUSE: TimeDelta = TimeDelta::minutes(10);

#[derive(Debug, Default)]
struct Suspect {
    /// When the first review saw it, by the steady clock.
    since: Option<Time>,
    /// When it is read again; `None` means as soon as it has settled.
    next_read: Option<Time>,
    /// What the last read found, if that confirmed it.
    confirmed: Option<Box<Case>>,
    /// Whether it had itself been unallocated for the settling time when its last read began. For a
    /// report, it is enough that its user has not owned it for that long.
    is_adoptable: bool,
    /// Whether a read of it has succeeded.
    was_read: bool,
    /// Whether it may have been unallocated for long without a result of a read: it was there at
    /// the first review, or its read is overdue.
    is_unchecked: bool,
}

/// The addresses that are, or seem to be, in use without an allocation.
#[derive(Debug, Default)]
pub struct Unallocated {
    suspects: BTreeMap<IpAddr, Suspect>,
    pub(crate) read: BackgroundRead<IpAddr>,
    /// Whether the suspects are complete. Until then, updates need not be examined.
    is_scanned: bool,
    was_reviewed: bool,
    /// The pools that can assign addresses, as of the last review that had suspects.
    enabled: Vec<Enabled>,
    /// Number of confirmed addresses by pool, as of the last review or read.
    by_pool: BTreeMap<String, u64>,
}

fn is_suspect(cache: &Inventory, ip: IpAddr) -> bool {
    if is_allocated(cache, ip) {
        return false;
    }
    let is_reported = cache.reporters(ip).next().is_some() || !cache.node_reporters(ip).is_empty();
    is_reported && is_in_pool(cache, ip)
}

fn is_in_pool(cache: &Inventory, ip: IpAddr) -> bool {
    cache
        .tracker
        .pools()
        .any(|(_, _, cidr)| cidr.is_some_and(|net| net.contains(&ip)))
}

impl Unallocated {
    /// Examines the addresses that an update can affect, after it was applied to `cache`.
    pub(super) fn apply(&mut self, update: &Update, cache: &Inventory) {
        if !self.is_scanned {
            return;
        }
        match update {
            Update::Pod(_, _, Lookup::Seen(pod)) => self.examine(pod.ips.iter().copied(), cache),
            Update::Node(_, Lookup::Seen(node)) => {
                self.examine(node.tunnels.iter().map(|tunnel| tunnel.ip), cache);
            }
            Update::Block(RowEvent::Put(row)) => self.examine(addresses(row.key.net()), cache),
            Update::Block(RowEvent::Gone(cidr)) => self.examine(addresses(cidr.net()), cache),
            _ => {}
        }
    }

    fn examine(&mut self, ips: impl Iterator<Item = IpAddr>, cache: &Inventory) {
        for ip in ips {
            if is_suspect(cache, ip) {
                self.suspects.entry(ip).or_default();
            } else {
                self.suspects.remove(&ip);
            }
        }
    }

    /// Lets the next review examine every reported address.
    pub fn mark_all(&mut self) {
        self.is_scanned = false;
    }

    /// Drops the suspects that `cache` no longer shows, and returns those that are due for a read.
    /// The pause before their next read is as long as they have been suspects.
    pub(super) fn review<'a>(
        &mut self,
        cache: &Inventory,
        strangers: &mut Strangers,
        pools: impl Iterator<Item = &'a Row<PoolKind>>,
        now: Time,
    ) -> Vec<IpAddr> {
        self.suspects.retain(|ip, _| is_suspect(cache, *ip));
        if !std::mem::replace(&mut self.is_scanned, true) {
            let of_pods = cache.reported().map(|(ip, _)| ip);
            let of_nodes = cache.reported_by_nodes().map(|(ip, _)| ip);
            // In this order, the addresses of a block follow each other, which saves time.
            let mut reported: Vec<IpAddr> = of_pods.chain(of_nodes).collect();
            reported.sort_unstable();
            self.examine(reported.into_iter(), cache);
        }
        if !self.suspects.is_empty() {
            let rows = Vec::from_iter(pools.cloned());
            self.enabled = [Family::V4, Family::V6]
                .map(|family| enabled(&rows, family))
                .concat();
        }
        self.read
            .retain(|ip| self.suspects.contains_key(ip) || strangers.has_unread(*ip));
        let is_first_review = !std::mem::replace(&mut self.was_reviewed, true);
        let mut due = Vec::new();
        for (ip, suspect) in &mut self.suspects {
            let age = now - *suspect.since.get_or_insert(now);
            let is_overdue = !suspect.was_read && age >= SETTLE * 2;
            suspect.is_unchecked |= is_first_review || is_overdue;
            let is_settled = age.max(now - strangers.follow(*ip, cache, now)) >= SETTLE;
            let is_due =
                self.read.has_failed(ip) || suspect.next_read.is_none_or(|next| next <= now);
            if is_settled && is_due && self.read.may_start(now) {
                suspect.next_read = Some(now + age.clamp(SETTLE, MAX_PAUSE));
                suspect.is_adoptable = age >= SETTLE;
                due.push(*ip);
            }
        }
        self.count();
        due
    }

    /// Makes all suspects that have settled due for another read.
    pub(crate) fn expire(&mut self) {
        for suspect in self.suspects.values_mut() {
            suspect.next_read = None;
        }
    }

    /// Stops following an address that needs no allocation, such as one from host-local.
    pub(crate) fn dismiss(&mut self, ip: IpAddr) {
        self.suspects.remove(&ip);
    }

    /// Returns whether an address was unallocated for long enough before its last read, and still is.
    pub(crate) fn is_adoptable(&self, ip: IpAddr) -> bool {
        self.suspects
            .get(&ip)
            .is_some_and(|suspect| suspect.is_adoptable)
    }

    /// Returns whether an address has stayed unallocated since its last read began.
    pub(crate) fn is_unchanged_since_read(&self, ip: IpAddr) -> bool {
        self.suspects
            .get(&ip)
            .is_some_and(|suspect| suspect.next_read.is_some())
    }

    /// Records that a read of the addresses `read` has confirmed `cases`, which are sorted by
    /// address. Returns those that were not confirmed before.
    pub(crate) fn record<'a>(&mut self, read: &[IpAddr], cases: &'a [Case]) -> Vec<&'a Case> {
        let mut new = Vec::new();
        for ip in read {
            self.read.succeed(ip);
            // The address may have been allocated during the read.
            let Some(suspect) = self.suspects.get_mut(ip) else {
                continue;
            };
            let found = cases.binary_search_by_key(ip, |case| case.ip).ok();
            let case = found.map(|at| &cases[at]).filter(|c| c.is_unprotected());
            if suspect.confirmed.is_none() {
                new.extend(case);
            }
            suspect.confirmed = case.cloned().map(Box::new);
            suspect.was_read = true;
            suspect.is_unchecked = false;
        }
        self.count();
        new
    }

    fn count(&mut self) {
        let mut by_pool = BTreeMap::<&str, u64>::new();
        for pool in self
            .confirmed()
            .filter_map(|case| case.pool_at_risk(&self.enabled))
        {
            *by_pool.entry(pool).or_default() += 1;
        }
        let owned = by_pool.into_iter().map(|(pool, n)| (pool.to_owned(), n));
        self.by_pool = owned.collect();
    }

    /// Returns all suspects, confirmed or not, in ascending order.
    pub(crate) fn suspects(&self) -> impl Iterator<Item = IpAddr> {
        self.suspects.keys().copied()
    }

    /// Returns the addresses that a second read has confirmed, in ascending order.
    pub fn confirmed(&self) -> impl Iterator<Item = &Case> {
        let suspects = self.suspects.values();
        suspects.filter_map(|suspect| suspect.confirmed.as_deref())
    }

    /// Returns whether the absence of confirmed addresses means that there are none.
    pub(crate) fn is_checked(&self) -> bool {
        self.was_reviewed
            && !self.read.is_failing()
            && self.suspects.values().all(|suspect| !suspect.is_unchecked)
    }

    /// Returns the number of confirmed addresses in a pool.
    pub fn in_pool(&self, pool: &str) -> u64 {
        self.by_pool.get(pool).copied().unwrap_or(0)
    }
}

fn addresses(block: IpNet) -> impl Iterator<Item = IpAddr> {
    (0..=u16::MAX).map_while(move |ordinal| addr_at(block, ordinal.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::cluster;

    #[test]
    fn the_pause_between_reads_doubles_up_to_ten_minutes() {
        let (_, _, mut view) = cluster("node a\npool p 10.0.0.0/24\npod ns/p on a ips 10.0.0.5");
        let is_read = |seconds: &i64| {
            let now = Time::UNIX_EPOCH + TimeDelta::seconds(*seconds);
            !view.review_unallocated(now).is_empty()
        };
        let reads = Vec::from_iter((0..2000).filter(is_read));
        assert_eq!(reads, [20, 40, 80, 160, 320, 640, 1240, 1840]);
    }

    #[test]
    fn a_later_suspect_is_unchecked_only_while_its_read_is_overdue() {
        let (_, _, mut view) = cluster("node a\npool p 10.0.0.0/24\npod ns/p on a ips 10.0.0.5");
        view.unallocated.was_reviewed = true;
        let mut due = Vec::new();
        for (seconds, is_checked) in [(0, true), (20, true), (39, true), (40, false)] {
            due = view.review_unallocated(Time::UNIX_EPOCH + TimeDelta::seconds(seconds));
            assert_eq!(view.unallocated.is_checked(), is_checked, "{seconds} s");
        }
        view.unallocated.record(&due, &[]);
        assert!(view.unallocated.is_checked());
    }
}
