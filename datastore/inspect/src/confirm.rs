//! The second read of a live cluster, which confirms leaks and findings.
//!
//! Lists show different moments, and the start or end of a pod takes several writes. So a healthy
//! cluster always has some objects that look like a leak or a finding, though never the same ones
//! for long. A suspect counts only if its objects, read again, still show it.
//!
//! Lists at one revision would not help, because they too can fall between the writes of one call
//! of the CNI plugin. A finding rests on `claims` about single objects, such as "this handle
//! exists", and is confirmed if they are still true. A leak is confirmed if `judge` gives the same
//! verdict with the owner as it is at the second read.
//!
//! # Guarantees
//!
//! * Every suspect is confirmed or dropped. If the objects cannot be read, there is no result.
//! * The objects are read again at most twice, and only once if there are many suspects. Few
//!   objects of a kind are read by name, and many with one list.
//! * While pods start or end, the last read is five seconds after the latest list began.
//!
//! # Timing
//!
//! A *suspect* is a leak or finding of the first read. The times count from the moment at which the
//! last list of the first read began to arrive.
//!
//! | situation | second read |
//! |---|---|
//! | no suspect | none |
//! | the cluster is not busy | after 0.5 s |
//! | the cluster is busy | after 0.5 s, and for the remaining suspects once more after 5 s |
//! | too many suspects to read by name | once, after 5 s, with one list of each kind concerned |
//!
//! A cluster is *busy* if a pod has got an address within the last two minutes, if a pod is just
//! ending after its deletion, or if a suspect has changed since the first read. A deletion by force
//! leaves no trace, so it does not count. `check --report` treats every cluster as busy, and so
//! does a read with the finding `tunnel-missing`.
//!
//! Up to 32 objects of a kind are read by name. On large clusters, the limit is one object for
//! every 200 allocations. Without the permission to get single objects, their kind is listed.
//!
//! A conflict between pods is confirmed if one of them still uses an address that is not allocated
//! to it, even if the allocation has changed since the first read.

mod about;
mod claims;
mod objects;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use chrono::TimeDelta;
use ipam::audit::{AnyFinding, AnyFindingKind, CurrentRows, Finding, WantedRows};
use ipam::block::{HandleCheck, ReleaseOption};
use ipam::model::{BlockKind, PoolKind};
use ipam::{BlockCidr, Row, RowEvent, StoreError};
use ipam_accounting::facts::{OwnerClass, UnixSeconds};
use ipam_accounting::inventory::AllocRef;
use ipam_accounting::judge::{InUse, Leak};
use ipam_accounting::{Evidence as _, Inventory, Time, Verdict, judge};
use ipam_client::direct_reads::{self, Found};
use ipam_client::store::KubeStore;
use ipam_dump::{Dump, replace_row};
use ipam_objects::resources::place;
use ipam_objects::update::{ResourceKind, Update};
use ipam_objects::wire::Wire as _;

use self::claims::{Claim, claims, is_still_conflict};
use self::objects::{CurrentObjects, WantedObjects};
use crate::by_unit::ByUnit;
use crate::recheck::LiveEvidence;

/// Time from the first read to the second, in which a call of the CNI plugin usually ends.
const SOON: Duration = Duration::from_millis(500);
/// Time from the first read to the last read at a busy cluster. It covers a call of the plugin that
/// has to retry, a status that the kubelet writes late, and the two seconds that it gives to the
/// containers of a pod that was deleted by force.
const SETTLED: Duration = Duration::from_secs(5);
/// Seconds for which a cluster counts as busy after a pod has got an address or was deleted.
const RECENT: u32 = 120;

/// Returns the number of objects of a kind that are read by name. A request costs the server as
/// much as 50 to 100 items of a list, so the limit grows with the list that these reads replace.
fn max_reads_by_name(allocations: usize) -> usize {
    (allocations / 200).max(32)
}

/// An address in its block.
pub(crate) type Place = (BlockCidr, IpAddr);

/// An allocation that looks leaked.
#[derive(Debug)]
struct LeakSuspect {
    at: AllocRef,
    place: Place,
    leak: Leak,
    allocation: Claim,
}

/// Leaks and findings that are not confirmed yet.
#[derive(Debug)]
pub struct Suspects {
    leaks: Vec<LeakSuspect>,
    /// Each finding with what it says about objects other than its subject.
    findings: Vec<(AnyFinding, Vec<Claim>)>,
    pools: Vec<Row<PoolKind>>,
    /// The current owners of allocations that turned out to be in use.
    owners: Vec<Update>,
    max_by_name: usize,
    is_busy: bool,
    now: Time,
    changed: usize,
}

/// The result of a second read.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Confirmed {
    /// Those of [`Self::all_findings`] that a [`Finding`] can express.
    pub findings: Vec<Finding>,
    /// The findings that still hold.
    pub all_findings: Vec<AnyFinding>,
    /// Number of leaks and findings that were dropped, because their objects have changed.
    pub changed: usize,
    pub(crate) leaks: BTreeSet<Place>,
    owners: Vec<Update>,
}

impl Suspects {
    /// Creates the suspects of an audit of `cache` that has seen these pools.
    pub fn new(
        findings: Vec<Finding>,
        cache: &Inventory,
        pools: &[Row<PoolKind>],
        now: Time,
    ) -> Self {
        let findings = findings.into_iter().map(AnyFinding::from).collect();
        Self::of_any(findings, cache, pools, now)
    }

    /// Does the same as [`Self::new`] for findings of all kinds.
    pub fn of_any(
        findings: Vec<AnyFinding>,
        cache: &Inventory,
        pools: &[Row<PoolKind>],
        now: Time,
    ) -> Self {
        // After a change of the pools, calico-node needs a moment to assign its tunnel addresses.
        let lacks_tunnel = findings
            .iter()
            .any(|f| f.kind == AnyFindingKind::TunnelMissing);
        Self::of_settled(findings, cache, pools, now).patient(lacks_tunnel || is_busy(cache, now))
    }

    /// Creates the suspects of findings that a cache has shown for a while, so that it does not
    /// matter whether the cluster is busy.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub fn of_settled(
        findings: Vec<AnyFinding>,
        cache: &Inventory,
        pools: &[Row<PoolKind>],
        now: Time,
    ) -> Self {
        let with_claims = |finding: AnyFinding| {
            let claims = claims(&finding, cache, pools);
            (finding, claims)
        };
        Self {
            leaks: Vec::new(),
            findings: findings.into_iter().map(with_claims).collect(),
            pools: pools.to_vec(),
            owners: Vec::new(),
            max_by_name: max_reads_by_name(
                cache.blocks().map(|(_, block)| block.slots.len()).sum(),
            ),
            is_busy: false,
            now,
            changed: 0,
        }
    }

    /// Waits as on a busy cluster if `is_wanted`. A cluster looks quiet although a pod was just
    /// deleted by force, because that leaves no object with a time.
    #[must_use]
    pub fn patient(mut self, is_wanted: bool) -> Self {
        self.is_busy |= is_wanted;
        self
    }

    /// Confirms the findings. `age` is the time since the objects were in the audited state.
    ///
    /// # Errors
    /// The objects cannot be read again.
    pub async fn confirm(self, store: &KubeStore, age: Duration) -> Result<Confirmed, StoreError> {
        self.read_until_settled(store, &Inventory::new(), age).await
    }

    /// Confirms the findings, and all leaks of a cluster that was read into `dump` and `cache`. If
    /// an allocation turns out to be in use, the cache gets its current owner. The allocations of the
    /// other dropped leaks are removed from both.
    ///
    /// # Errors
    /// The objects cannot be read again.
    pub async fn confirm_with_leaks(
        self,
        store: &KubeStore,
        (dump, cache): (&mut Dump, &mut Inventory),
        age: Duration,
    ) -> Result<Confirmed, StoreError> {
        let confirmed = self.with_leaks(store, cache, age).await?;
        confirmed.owners.iter().for_each(|owner| owner.apply(cache));
        if confirmed.changed > 0 {
            remove_other_leaks(&confirmed.leaks, dump, cache);
        }
        Ok(confirmed)
    }

    /// Confirms the findings and the leaks of `cache`, which stays as it is.
    pub(crate) async fn with_leaks(
        mut self,
        store: &KubeStore,
        cache: &mut Inventory,
        age: Duration,
    ) -> Result<Confirmed, StoreError> {
        // The objects may be judged at a later time, when more pods count as finished.
        let time = cache.time();
        cache.set_time(Some(Time::MAX_UTC));
        self.leaks = suspected_leaks(cache);
        let confirmed = self.read_until_settled(store, cache, age).await;
        cache.set_time(time);
        confirmed
    }

    async fn read_until_settled(
        mut self,
        store: &KubeStore,
        cache: &Inventory,
        age: Duration,
    ) -> Result<Confirmed, StoreError> {
        #[expect(
            clippy::disallowed_methods,
            reason = "operations that are under way need time to end"
        )]
        let after = |time: Duration| tokio::time::sleep(time.saturating_sub(age));
        let soon = after(SOON);
        let settled = after(SETTLED);
        let mut is_done = !self.needs_second_read();
        let (rows, objects) = self.wanted(cache);
        if !is_done && age < SETTLED && rows.most().max(objects.most()) <= self.max_by_name {
            soon.await;
            Box::pin(self.read_again(store, cache)).await?;
            is_done = !self.needs_second_read() || (!self.is_busy && self.changed == 0);
        }
        if !is_done {
            settled.await;
            Box::pin(self.read_again(store, cache)).await?;
        }
        let all_findings: Vec<AnyFinding> = self.findings.into_iter().map(|(f, _)| f).collect();
        Ok(Confirmed {
            findings: all_findings
                .iter()
                .filter_map(AnyFinding::to_basic)
                .collect(),
            all_findings,
            changed: self.changed,
            leaks: self.leaks.iter().map(|leak| leak.place).collect(),
            owners: self.owners,
        })
    }

    /// Returns whether any suspect depends on objects that can be read again.
    fn needs_second_read(&self) -> bool {
        let mut findings = self.findings.iter();
        !self.leaks.is_empty() || findings.any(|(f, all)| f.subject.is_some() || !all.is_empty())
    }

    fn wanted(&self, cache: &Inventory) -> (WantedRows, WantedObjects) {
        let mut rows = WantedRows::default();
        let mut objects = WantedObjects::default();
        for (finding, claims) in &self.findings {
            if let Some(basic) = finding.to_basic() {
                rows.finding(&basic);
            }
            claims.iter().for_each(|c| c.want(&mut rows, &mut objects));
        }
        for leak in &self.leaks {
            leak.allocation.want(&mut rows, &mut objects);
            let Some((_, slot)) = cache.slot(leak.at) else {
                continue;
            };
            if let Some(node) = slot.node().filter(|node| cache.node(*node).is_absent()) {
                objects.add(ResourceKind::Node, ("", cache.node_text(node)));
            }
            match slot.class() {
                OwnerClass::Pod(pod) => objects.add(ResourceKind::Pod, cache.pod_name(pod)),
                OwnerClass::Vm(Some(vm)) => {
                    objects.add(ResourceKind::Vm, cache.vm_name(vm));
                    objects.add(ResourceKind::Vmi, cache.vm_name(vm));
                }
                _ => {}
            }
        }
        (rows, objects)
    }

    /// Reads the objects of all suspects again, and drops those that no longer hold.
    async fn read_again(&mut self, store: &KubeStore, cache: &Inventory) -> Result<(), StoreError> {
        let (rows, objects) = self.wanted(cache);
        let objects = objects.read(store, self.max_by_name, &self.pools, self.now);
        let (mut rows, objects) = futures::try_join!(rows.read(store, self.max_by_name), objects)?;
        self.report_blocks(store, &rows).await;
        let before = self.leaks.len() + self.findings.len();
        self.is_busy |= objects.has_pod_without_network();
        for (finding, claims) in std::mem::take(&mut self.findings) {
            let mut holds = match finding.to_basic() {
                Some(basic) => rows.confirms(&basic).await,
                None => true,
            };
            for claim in &claims {
                holds = holds && claim.holds(&rows, &objects).await;
            }
            holds = holds || is_still_conflict((finding.kind, &claims), &rows, &objects).await;
            if holds {
                self.findings.push((finding, claims));
            }
        }
        self.judge_leaks_again(cache, &rows, &objects).await;
        self.changed += before - self.leaks.len() - self.findings.len();
        Ok(())
    }

    /// Tells the watch of blocks in which state the blocks of the claims were found. The store does
    /// that only for rows that it reads by name, and these may come from a list.
    async fn report_blocks(&self, store: &KubeStore, rows: &CurrentRows) {
        let claims = self.findings.iter().flat_map(|(_, claims)| claims);
        let blocks: BTreeSet<BlockCidr> = claims.filter_map(Claim::block).collect();
        let (_, path) = place(ResourceKind::Block, store.group());
        for cidr in blocks {
            let found = match rows.block(cidr).await {
                Ok(Some(row)) => Found::Revision(row.revision.0),
                Ok(None) => Found::Absent,
                Err(_) => continue,
            };
            let name = (String::new(), BlockKind::object_name(&cidr));
            direct_reads::report(store.connection(), &path, &name, found);
        }
    }

    async fn judge_leaks_again(
        &mut self,
        cache: &Inventory,
        rows: &CurrentRows,
        objects: &CurrentObjects,
    ) {
        let all: Vec<AllocRef> = self.leaks.iter().map(|leak| leak.at).collect();
        let evidence = LiveEvidence::gather(cache, objects, all.into_iter()).await;
        let mut firsts = ByUnit::default();
        let mut sandbox =
            |leak: &LeakSuspect| firsts.get_or_find(cache, leak.at, |unit| unit.first().copied());
        // An address that turns out to be in use keeps the others of its sandbox.
        let mut used = BTreeSet::new();
        for leak in std::mem::take(&mut self.leaks) {
            let Some((block, slot)) = cache.slot(leak.at) else {
                continue;
            };
            let is_leaked = match judge(&cache.allocation(block, slot), &evidence) {
                // The pod names a still later sandbox, whose allocation the cache lacks.
                Verdict::InUse(InUse::NotReportedYet) => leak.leak == Leak::SandboxReplaced,
                // The pod is newer than the first read, so its release may be under way.
                Verdict::Leaked(Leak::PodFinished(_)) => leak.leak != Leak::PodGone,
                verdict => verdict.leak().is_some(),
            };
            let is_allocated = rows.block(leak.place.0).await.is_ok()
                && leak.allocation.holds(rows, objects).await;
            if !is_leaked {
                used.extend(sandbox(&leak));
                if is_allocated {
                    self.owners.extend(objects.owner_of(cache, slot));
                }
            } else if is_allocated {
                self.leaks.push(leak);
            }
        }
        self.leaks
            .retain(|leak| sandbox(leak).is_none_or(|sandbox| !used.contains(&sandbox)));
    }
}

/// Returns whether a pod has got an address, or was deleted, shortly before or after `now`.
fn is_busy(cache: &Inventory, now: Time) -> bool {
    let now = UnixSeconds::of(now);
    let is_recent = |at: Option<UnixSeconds>| {
        (at.zip(now)).is_some_and(|(at, now)| at.since(now).max(now.since(at)) <= RECENT)
    };
    let mut allocations = cache.blocks().flat_map(|(_, block)| {
        let slots = block.slots.iter();
        slots.map(move |slot| cache.allocation(block, slot).allocated)
    });
    let mut pods = cache.live_pods();
    allocations.any(is_recent)
        || pods.any(|(_, pod)| is_recent(pod.finished_from.and_then(UnixSeconds::of)))
}

fn suspected_leaks(cache: &Inventory) -> Vec<LeakSuspect> {
    let mut leaks = Vec::new();
    for (id, block) in cache.blocks() {
        for slot in &block.slots {
            if let Some(leak) = judge(&cache.allocation(block, slot), cache).leak()
                && let Ok(cidr) = BlockCidr::new(block.cidr)
            {
                let ordinal = slot.ordinal;
                let place = (cidr, block.ip(slot));
                leaks.push(LeakSuspect {
                    at: AllocRef { block: id, ordinal },
                    place,
                    leak,
                    allocation: Claim::allocation(place, Some(slot)),
                });
            }
        }
    }
    leaks
}

/// Removes the allocations that are or will be leaked, other than the confirmed ones. Returns their
/// blocks.
pub(crate) fn remove_other_leaks(
    confirmed: &BTreeSet<Place>,
    dump: &mut Dump,
    cache: &mut Inventory,
) -> BTreeSet<BlockCidr> {
    let time = cache.time();
    cache.set_time(Some(Time::MAX_UTC));
    let places = suspected_leaks(cache).into_iter().map(|leak| leak.place);
    let others: Vec<Place> = places.filter(|place| !confirmed.contains(place)).collect();
    cache.set_time(time);
    remove_allocations(&others, dump, cache)
}

/// Removes allocations from the objects that were read. Returns their blocks.
pub(crate) fn remove_allocations(
    places: &[Place],
    dump: &mut Dump,
    cache: &mut Inventory,
) -> BTreeSet<BlockCidr> {
    let mut blocks: BTreeMap<BlockCidr, Vec<ReleaseOption>> = BTreeMap::new();
    for (cidr, ip) in places {
        blocks.entry(*cidr).or_default().push(ReleaseOption {
            ip: *ip,
            handle: HandleCheck::Any,
            seq: None,
            entry: None,
            unused: true,
        });
    }
    for (cidr, addresses) in &blocks {
        let row = dump.rows().find::<BlockKind>(cidr);
        let Some(mut row) = row else { continue };
        // Without a cooldown nothing else is freed, so the time does not matter.
        let cooldown = None::<TimeDelta>;
        drop(row.value.release(addresses, Time::UNIX_EPOCH, cooldown));
        Update::Block(RowEvent::Put(row.clone())).apply(cache);
        replace_row(dump, cidr, Some(row));
    }
    blocks.into_keys().collect()
}
