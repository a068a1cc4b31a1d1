//! What takes room in pools although nobody uses it: leaks, and the blocks of deleted nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam_accounting::facts::OwnerClass;
use ipam_accounting::inventory::{AllocRef, Trust};
use ipam_accounting::judge::Unknown;
use ipam_accounting::plural::quantity;
use ipam_accounting::{Evidence as _, Verdict};
use ipam_inspect::empty_blocks::{Kept, of_deleted_nodes, old_enough_at};
use ipnet::IpNet;

use super::measure::Measure;
use crate::trial::Trial;
use crate::{Affected, Facts, Forecast, Leak, runbooks};

/// An unused block of a deleted node.
#[derive(Debug)]
struct DesertedBlock {
    cidr: IpNet,
    node: String,
    /// Whether it is empty only once the leaks are released.
    has_leaks: bool,
    /// What keeps it from `release --empty-blocks`.
    kept: Option<Kept>,
}

/// The blocks of deleted nodes, by the name of their pool.
#[derive(Debug, Default)]
pub(in crate::room) struct DesertedBlocks(BTreeMap<String, Vec<DesertedBlock>>);

impl DesertedBlocks {
    pub(crate) fn new(facts: &Facts<'_>, forecast: &Forecast<'_>) -> Self {
        let cache = facts.cache;
        let mut found = Self::default();
        let mut add = |cidr: IpNet, node: &str, has_leaks: bool, kept: Option<Kept>| {
            let node = node.to_owned();
            let of_pool = found.0.entry(cache.pool_text(cidr).into()).or_default();
            of_pool.push(DesertedBlock {
                cidr,
                node,
                has_leaks,
                kept,
            });
        };
        for block in of_deleted_nodes(cache, facts.opt_outs).0 {
            add(block.cidr, &block.node, false, block.kept);
        }
        let has_cooldown = facts
            .config
            .is_some_and(|config| config.cooldown_seconds > 0);
        if has_cooldown || cache.completeness().pods != Trust::Full {
            return found;
        }
        let goes = |block, ordinal| {
            let leak = forecast.leak(AllocRef { block, ordinal });
            leak.is_some_and(Leak::can_be_released)
        };
        for node in cache.concerned_nodes() {
            let mut own = cache.allocations_of(node);
            if !cache.node(node).is_absent() || !own.all(|(id, _, slot)| goes(id, slot.ordinal)) {
                continue;
            }
            for (cidr, id) in cache.owned_blocks(node) {
                let Some(block) = cache.block(id).filter(|block| !block.slots.is_empty()) else {
                    continue;
                };
                let mut ordinals = block.slots.iter().map(|slot| slot.ordinal);
                if ordinals.all(|ordinal| goes(id, ordinal))
                    && old_enough_at(block).is_none_or(|from| from <= facts.now)
                    && !cache.needs_block(block)
                {
                    add(cidr, cache.node_text(node), true, None);
                }
            }
        }
        found
    }
}

/// What a user can release in some pools.
#[derive(Default)]
pub(super) struct Unused<'a> {
    pub leaks: Vec<&'a Leak>,
    /// The leaked addresses of other pools that somebody else uses. The same command releases them,
    /// so the trial must check them.
    used_elsewhere: Vec<IpAddr>,
    blocks: Vec<&'a DesertedBlock>,
    kept: Vec<&'a DesertedBlock>,
}

impl<'a> Unused<'a> {
    pub(super) fn in_pools(
        facts: &Facts<'_>,
        forecast: &'a Forecast<'_>,
        deserted: &'a DesertedBlocks,
        trial: &Trial<'_>,
        pools: &[String],
    ) -> Self {
        let leaks = forecast.releasable_in(facts.cache, pools);
        let is_released = |ip: &IpAddr| {
            facts.cache.allocations_at(*ip).any(|(at, block, _)| {
                forecast.leak(at).is_some_and(Leak::can_be_released)
                    && !pools.iter().any(|p| p == facts.cache.pool_text(block.cidr))
            })
        };
        let used_elsewhere = if leaks.is_empty() {
            Vec::new()
        } else {
            trial.used_addresses().filter(is_released).collect()
        };
        let blocks = pools.iter().filter_map(|pool| deserted.0.get(pool));
        let (blocks, kept) = blocks.flatten().partition(|block| block.kept.is_none());
        Self {
            leaks,
            used_elsewhere,
            blocks,
            kept,
        }
    }

    /// Returns the ways to release it, the shortest first.
    pub(super) fn candidates(&self) -> Vec<Vec<Measure>> {
        let release = || {
            let own = self.leaks.iter().map(|leak| leak.ip);
            Measure::Release(own.chain(self.used_elsewhere.iter().copied()).collect())
        };
        let all: Vec<_> = self.blocks.iter().map(|block| block.cidr).collect();
        let empty = self.blocks.iter().filter(|block| !block.has_leaks);
        let empty: Vec<_> = empty.map(|block| block.cidr).collect();
        let mut candidates = Vec::new();
        if !self.leaks.is_empty() {
            candidates.push(vec![release()]);
        }
        if !empty.is_empty() {
            candidates.push(vec![Measure::FreeBlocks(empty)]);
        }
        if !self.leaks.is_empty() && !all.is_empty() {
            candidates.push(vec![release(), Measure::FreeBlocks(all)]);
        }
        candidates
    }

    /// Names what the steps release, and the leaks also if no step does.
    pub(super) fn evidence(&self, releases: bool, frees_blocks: bool) -> Vec<String> {
        let mut evidence = Vec::new();
        if frees_blocks {
            let freed = self
                .blocks
                .iter()
                .filter(|block| releases || !block.has_leaks);
            let blocks = quantity(
                freed.clone().count(),
                "unused block belongs",
                "unused blocks belong",
            );
            let nodes = Affected::of(freed.map(|block| &block.node).collect::<BTreeSet<_>>());
            evidence.push(format!("{blocks} to deleted nodes: {}", nodes.phrase(3)));
        }
        let leaked = quantity(self.leaks.len(), "address is", "addresses are");
        match self.leaks.iter().map(|leak| leak.fate).max() {
            Some(fate) if releases => {
                let reason = crate::step::capitalized(fate.reason());
                evidence.push(format!("{leaked} leaked. {reason}"));
            }
            Some(_) if !frees_blocks => {
                evidence.push(format!(
                    "{leaked} leaked, but releasing leaks would not free enough addresses at once"
                ));
            }
            _ => {}
        }
        if let Some(why) = self.kept.iter().find_map(|block| block.kept) {
            let blocks = Affected::of(
                self.kept
                    .iter()
                    .map(|block| format!("{} on {}", block.cidr, block.node)),
            );
            evidence.push(format!(
                "empty blocks of deleted nodes ({}) are not released because {why}. See {}",
                blocks.phrase(2),
                runbooks::KEPT_BLOCKS
            ));
        }
        evidence
    }
}

/// Counts the allocations of pools that name no owner at all, as after an erased cooldown.
pub(super) fn without_owner(facts: &Facts<'_>, pools: &[String]) -> Option<String> {
    let cache = facts.cache;
    let count = cache
        .tracker
        .pools()
        .filter(|(name, ..)| pools.iter().any(|pool| pool == name))
        .flat_map(|(_, pool, _)| cache.tracker.blocks_of(pool))
        .filter_map(|cidr| cache.block_of(cidr))
        .flat_map(|(_, block)| &block.slots)
        .filter(|slot| slot.class() == OwnerClass::Unowned && slot.handle().is_none())
        .count();
    (count > 0).then(|| {
        format!(
            "{} no recorded owner, and may have been lost in a cooldown. See {}",
            quantity(count, "address has", "addresses have"),
            runbooks::COOLDOWN
        )
    })
}

/// Returns the addresses of pools that are leaked if the pods that a dump lacks do not exist.
pub(super) fn may_be_leaked(
    facts: &Facts<'_>,
    forecast: &Forecast<'_>,
    pools: &[String],
) -> Vec<IpAddr> {
    let cache = facts.cache;
    let may_lack_pods = facts.requests.is_some() && cache.completeness().pods != Trust::Full;
    let mut ips = Vec::new();
    if !may_lack_pods || forecast.uncertain() == 0 {
        return ips;
    }
    for (_, block) in cache.blocks() {
        if !pools.iter().any(|pool| pool == cache.pool_text(block.cidr)) {
            continue;
        }
        for slot in &block.slots {
            if cache.member(block, slot, facts.now).verdict == Verdict::Unknown(Unknown::PodUnsure)
            {
                ips.push(block.ip(slot));
            }
        }
    }
    ips
}
