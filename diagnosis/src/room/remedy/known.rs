//! The known causes of a shortage that no tried step removes: a reservation, leaks that are held
//! back, and empty blocks that are about to be released. They are named before a pool is added.

use std::collections::BTreeMap;

use ipam::model::ReservationKind;
use ipam_accounting::inventory::{BlockId, BlockOwner, Trust};
use ipam_accounting::plural::quantity;
use ipam_accounting::{Evidence as _, Inventory};
use ipam_inspect::empty_blocks::obstacle;
use ipnet::IpNet;

use super::{Planner, Side};
use crate::facts::cidrs_of;
use crate::placement::Host;
use crate::room::{Lack, Usage};
use crate::trial::Change;
use crate::{Affected, Facts, Fate, Leak, Step, runbooks};

/// Maximum number of objects that a sentence names.
const NAMED: usize = 3;

impl Planner<'_> {
    /// Names the reservations in full pools. Returns whether they cover the pools completely
    /// although no address needs that protection, in which case another pool is not the fix.
    pub(super) fn blames_reservation(&mut self) -> bool {
        let Side { key, shortage } = self.own;
        let Usage {
            usable, reserved, ..
        } = shortage.usage;
        if key.lack != Lack::Full || reserved == 0 {
            return false;
        }
        let rows = self.facts.pools.iter();
        let ranges = cidrs_of(rows.filter(|row| key.pools.contains(&row.key)));
        let by = reservations_in(self.facts, &ranges);
        let pools = key.pools_phrase();
        let are_all_pods_read =
            self.facts.cache.completeness().pods == Trust::Full && !self.facts.has_hidden_pods;
        if usable > 0 || !are_all_pods_read || self.draft.trial.has_users_in(&ranges) {
            let addresses = quantity(reserved, "address", "addresses");
            let evidence = format!("{addresses} in {pools} cannot be assigned because of {by}");
            self.plan.evidence.push(evidence);
            return false;
        }
        let text = format!(
            "if no pods, nodes, Services or other hosts use the range of {pools}, remove that \
             range from {by}. A reservation applies even to pods that request the pool explicitly"
        );
        self.plan
            .steps
            .push(Step::see(text, runbooks::RESERVED_POOL));
        true
    }

    /// Names the leaks that `release --all-leaked` keeps. Returns whether it is enough to release
    /// those of a mass departure, which a person can confirm.
    pub(super) fn blames_held_leaks(&mut self, sides: &[Side<'_>], pools: &[String]) -> bool {
        let mut held = self.forecast.leaks_in(self.facts.cache, pools);
        held.retain(|leak| !leak.can_be_released());
        let (of_deleted_nodes, kept): (Vec<&Leak>, Vec<&Leak>) =
            held.into_iter().partition(|leak| leak.obstacle.is_none());
        if let Some(fate) = kept.iter().map(|leak| leak.fate).min() {
            let evidence = self.held_back(&kept, fate);
            if self.would_suffice(sides, &kept, Vec::new()) {
                // Their pods may still run, so a pool remains the fix.
                let text = format!("before you add IP capacity, note that {evidence}");
                self.plan.steps.push(Step::say(text));
            } else {
                self.plan.evidence.push(evidence);
            }
        }
        if of_deleted_nodes.is_empty() {
            return false;
        }
        let evidence = self.held_back(&of_deleted_nodes, Fate::MassDeparture);
        let mut steps = self
            .forecast
            .steps_for(Fate::MassDeparture, &of_deleted_nodes);
        if let Some(step) = steps.last_mut() {
            step.text += &format!(". {evidence}");
        }
        self.plan.steps.extend(steps);
        if self.would_suffice(sides, &of_deleted_nodes, Vec::new()) {
            return true;
        }
        let blocks = emptied_blocks(self.facts.cache, &of_deleted_nodes);
        let is_enough = self.would_suffice(sides, &of_deleted_nodes, blocks);
        if is_enough && !self.facts.release_guard().forbids_releases() {
            let text = "then release the deleted nodes' empty blocks";
            self.plan.steps.push(Step::see(text, runbooks::KEPT_BLOCKS));
        }
        is_enough
    }

    fn held_back(&self, leaks: &[&Leak], fate: Fate) -> String {
        let addresses = quantity(leaks.len(), "leaked address is", "leaked addresses are");
        let pools = self.own.key.pools_phrase();
        format!(
            "{addresses} held back in {pools}, because {}",
            fate.reason()
        )
    }

    /// Returns whether the shortage would end with the release of these leaks and blocks.
    fn would_suffice(&self, sides: &[Side<'_>], leaks: &[&Leak], blocks: Vec<IpNet>) -> bool {
        let ips = leaks.iter().map(|leak| leak.ip).collect();
        let released = self.draft.after(Change::Release(ips));
        let freed = released.after(Change::FreeBlocks(blocks));
        let shortage = self.own.shortage;
        let gained = leaks.len().saturating_sub(shortage.pods.len());
        let usage = Usage {
            free: shortage.usage.free.saturating_add(gained as u128),
            ..shortage.usage
        };
        !usage.is_nearly_full() && self.judge(&freed, sides).is_best
    }

    /// Names the empty blocks of other nodes whose release is going to help.
    pub(super) fn name_spare_blocks(&mut self, sides: &[Side<'_>]) {
        if self.own.key.lack != Lack::StrictAffinity {
            return;
        }
        let spare = self.spare_blocks();
        let freed = Change::FreeBlocks(spare.keys().copied().collect());
        let hoped = self.draft.after(freed);
        if spare.is_empty()
            || self.judge(&hoped, sides).outcome <= self.judge(&self.draft, sides).outcome
        {
            return;
        }
        let names = spare
            .iter()
            .map(|(cidr, node)| format!("{cidr} on node {node}"));
        self.plan.steps.push(Step::say(format!(
            "wait for an empty block to be released ({}). calico-kube-controllers, or the \
             operator in enforce mode, releases an empty block after the grace period (15 minutes \
             by default). Continue with the next step only if you cannot wait, if the block is not \
             released, or if it is not enough",
            Affected::of(names).phrase(NAMED)
        )));
    }

    /// Returns the empty blocks that the nodes of the shortage could use, each with its node, which
    /// has another block and does not need it.
    fn spare_blocks(&self) -> BTreeMap<IpNet, &str> {
        let facts = self.facts;
        let cache = facts.cache;
        let family = self.own.key.family;
        let queue = self.own.shortage.queue(Some(family), &[]);
        let mut capacity = self.draft.trial.copy_for(queue.keys());
        let mut spare = BTreeMap::new();
        let Some((pods, need)) = queue
            .keys()
            .find_map(|pods| Some((pods, pods.needs.first()?)))
        else {
            return spare;
        };
        let host = Host::of(cache, pods.node);
        let request = need.request(&host);
        let wanted = queue.len().max(NAMED);
        for cidr in capacity.withheld(&request, family, host.labels, wanted, facts.observed_at()) {
            if let Some((_, block)) = cache.block_of(cidr.net())
                && let BlockOwner::Host(node) = block.owner
                && cache.node_facts(node).is_some_and(|node| !node.migrating)
                && obstacle(cache, block).is_none()
                && !facts.opt_outs.block(block)
                && cache
                    .owned_blocks(node)
                    .any(|(other, _)| other != block.cidr && !spare.contains_key(&other))
            {
                spare.insert(block.cidr, cache.node_text(node));
            }
        }
        spare
    }
}

/// Names the IPReservations that overlap these ranges, if the caller has read their names.
fn reservations_in(facts: &Facts<'_>, ranges: &[IpNet]) -> String {
    let all = facts
        .requests
        .map(|r| r.dump.store.rows::<ReservationKind>());
    let overlapping = all.into_iter().flatten().filter(|row| {
        let reserved = row.value.set().ranges();
        ranges.iter().any(|range| reserved.overlaps(*range))
    });
    let names = Affected::of(overlapping.map(|row| row.key));
    if names.count == 0 {
        return "an IPReservation".into();
    }
    format!("IPReservation {}", names.phrase(NAMED))
}

/// Returns the blocks of deleted nodes that have no other allocations than these leaks.
fn emptied_blocks(cache: &Inventory, leaks: &[&Leak]) -> Vec<IpNet> {
    let mut counts = BTreeMap::<BlockId, usize>::new();
    for leak in leaks {
        *counts.entry(leak.at.block).or_default() += 1;
    }
    let emptied = counts.into_iter().filter_map(|(id, count)| {
        let block = cache.block(id)?;
        let is_deserted = matches!(block.owner, BlockOwner::Host(n) if cache.node(n).is_absent());
        (is_deserted && block.slots.len() == count).then_some(block.cidr)
    });
    emptied.collect()
}
