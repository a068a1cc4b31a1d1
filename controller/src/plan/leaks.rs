//! Release of leaked addresses. Each address is judged on its own; a handle is released as a whole,
//! together with the other handles of its pod sandbox.

use ipam::ids::BlockCidr;
use ipam_accounting::facts::{HandleKey, NodeId, OwnerClass};
use ipam_accounting::inventory::{AllocRef, BlockId, CachedBlock, Slot};
use ipam_accounting::schedule::{Member, Wait};
use ipam_accounting::{Inventory, Verdict, judge};
use ipam_inspect::release_rules::{Decision, Obstacle, unready_node};
use rustc_hash::FxHashSet;

use super::{Action, Leaked, Planner};
use crate::state::ledger::{PreviewedAction, SeenLeak};
use crate::state::outstanding::is_proven_in_use;

/// Allocations that are only released together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum ReleaseUnit {
    /// All handles of a pod sandbox, identified by the first one.
    Handle(HandleKey),
    /// An address without a handle.
    Single(AllocRef),
}

impl ReleaseUnit {
    /// Returns the unit with which an allocation is released, unless its handle is among the
    /// `known` ones. Adds the handles of the unit to these.
    pub(super) fn unless_known(
        cache: &Inventory,
        at: AllocRef,
        slot: &Slot,
        known: &mut FxHashSet<HandleKey>,
    ) -> Option<Self> {
        let Some(handle) = slot.handle() else {
            return Some(Self::Single(at));
        };
        if known.contains(&handle) {
            return None;
        }
        let sandbox = cache.sandbox(handle);
        known.extend(sandbox.iter().copied());
        sandbox.first().copied().map(Self::Handle)
    }
}

impl Planner<'_> {
    /// Judges every allocation of the blocks. Returns the units with at least one leak, in the
    /// order of their addresses, and adds the nodes of all allocations to `nodes`.
    pub(super) fn scan(
        &mut self,
        blocks: &[BlockId],
        nodes: &mut FxHashSet<NodeId>,
    ) -> Vec<ReleaseUnit> {
        let mut leaked = Vec::new();
        let mut handles = FxHashSet::default();
        let mut leaked_ordinals = Vec::new();
        let mut unproven = Vec::new();
        let cache = &self.view.cache;
        for id in blocks {
            let Some(block) = cache.block(*id) else {
                continue;
            };
            self.ledger.backlog.remove_block(block.cidr);
            self.ledger.tally.outdate(block.cidr);
            self.ledger.examined += block.slots.len() as u64;
            leaked_ordinals.clear();
            unproven.clear();
            let mut last_node = None;
            for slot in &block.slots {
                if slot.node() != last_node {
                    last_node = slot.node();
                    nodes.extend(last_node);
                }
                let verdict = judge(&cache.allocation(block, slot), cache);
                if !is_proven_in_use(verdict) {
                    unproven.push((slot, verdict));
                }
                if matches!(verdict, Verdict::Leaked(_)) {
                    leaked_ordinals.push(slot.ordinal);
                    let at = AllocRef {
                        block: *id,
                        ordinal: slot.ordinal,
                    };
                    leaked.extend(ReleaseUnit::unless_known(cache, at, slot, &mut handles));
                }
            }
            self.ledger.outstanding.update(block.cidr, &unproven);
            if self.ledger.has_leaks(block.cidr) {
                self.ledger.keep_leaks(block.cidr, &leaked_ordinals);
            }
        }
        leaked
    }

    /// Plans the release of the units that are due, and schedules a check of those that will be.
    pub(super) fn release_due_units(&mut self, leaked: Vec<ReleaseUnit>) {
        for unit in leaked {
            let Decision::Open {
                due: Some(due),
                nodes,
            } = self.decide(unit)
            else {
                continue;
            };
            // Tunnel addresses are released with their node.
            if !nodes.is_empty() {
                continue;
            }
            if due <= self.now {
                self.release(unit);
            } else if let Some(at) = self.members(unit).first()
                && let Some(block) = self.view.cache.block(at.block)
            {
                self.wake_block(block.cidr, due);
            }
        }
    }

    /// Returns the allocations of a unit, sorted by address.
    pub(super) fn members(&self, unit: ReleaseUnit) -> Vec<AllocRef> {
        match unit {
            ReleaseUnit::Single(at) => vec![at],
            ReleaseUnit::Handle(handle) => {
                let mut members = self.view.cache.released_with(handle);
                members.sort_by_key(|at| {
                    (self.view.cache.block(at.block).map(|b| b.cidr), at.ordinal)
                });
                members
            }
        }
    }

    /// Decides about a unit, and records each of its leaks with the reason that holds it, if any.
    pub(super) fn decide(&mut self, unit: ReleaseUnit) -> Decision {
        let members = self.members(unit);
        let view = self.view;
        let limits = self.policy.limits;
        let rules = self.rules();
        let mut judged = std::mem::take(&mut self.judged);
        let member = |block: &CachedBlock, slot: &Slot| self.member(block, slot);
        let mut decision = rules.decide(&members, member, &limits, &mut judged);
        self.judged = judged;
        // The rules do not know the aliases that only the ledger remembers.
        let mut slots = members.iter().filter_map(|at| view.cache.slot(*at));
        if matches!(decision, Decision::Open { .. })
            && let Some(node) = slots.find_map(|(_, slot)| self.unready_node_behind(slot.node()?))
        {
            decision = Decision::Kept(Obstacle::NodeNotReady(node));
        }
        let held = match decision {
            Decision::Kept(obstacle) => Some(obstacle),
            Decision::NotLeaked | Decision::Open { .. } => None,
        };
        for at in &members {
            if let Some(block) = view.cache.block(at.block) {
                self.ledger.set_held(block.cidr, at.ordinal, held);
            }
        }
        decision
    }

    /// Returns the state of one allocation for the schedule, and records a leak in the ledger.
    pub(super) fn member(&mut self, block: &CachedBlock, slot: &Slot) -> Member {
        let mut member = self.view.cache.member(block, slot, self.now);
        if member.wait == Wait::Now && self.is_suspect_departure(block.cidr, slot) {
            member.wait = Wait::Grace;
        }
        let Some(leak) = member.verdict.leak() else {
            return member;
        };
        let pod_created = match slot.class() {
            OwnerClass::Pod(pod) => self.view.cache.pod_created(pod),
            _ => None,
        };
        let unready =
            unready_node(&self.view.cache, slot).or_else(|| self.unready_node_behind(slot.node()?));
        let since = self.ledger.see_leak(
            block,
            slot,
            SeenLeak {
                leak,
                pod_created,
                wait: member.wait,
                is_suspended: unready.is_some(),
            },
            self.now,
        );
        // A leak that was held before a suspect departure must not be due at that moment.
        let node = slot.node().map(|node| self.view.cache.node_text(node));
        let departed = node.and_then(|name| self.ledger.departures.waits(name));
        if let Some(since) = departed.filter(|at| *at > since) {
            self.ledger.restart_leak(block.cidr, slot.ordinal, since);
            return Member { since, ..member };
        }
        Member { since, ..member }
    }

    /// Plans the release of all addresses of a unit, once in a pass.
    pub(super) fn release(&mut self, unit: ReleaseUnit) {
        if !self.considered.insert(unit) {
            return;
        }
        let members = self.members(unit);
        if members.iter().any(|at| self.defer_if_settling(at.block)) {
            return;
        }
        let leaked: Vec<Leaked> = members.iter().filter_map(|at| self.leaked(*at)).collect();
        let shown = |leak: &Leaked| {
            self.is_audit()
                && self.ledger.was_shown(
                    leak.block.net(),
                    &PreviewedAction::Address(leak.at.ordinal),
                    leak.seq,
                )
        };
        if leaked.len() == members.len() && !leaked.is_empty() && !leaked.iter().all(shown) {
            for leak in &leaked {
                self.ledger
                    .backlog
                    .remove(leak.block.net(), leak.at.ordinal);
            }
            self.plan.actions.push(Action::Release(leaked));
        }
    }

    pub(super) fn leaked(&self, at: AllocRef) -> Option<Leaked> {
        let cache = &self.view.cache;
        let (block, slot) = cache.slot(at)?;
        Some(Leaked {
            at,
            block: BlockCidr::new(block.cidr).ok()?,
            ip: block.ip(slot),
            handle: slot.handle().map(|h| cache.handle_text(h).into()),
            seq: slot.seq,
            entry: slot.entry,
            // A leak without a ledger entry is only released if no wait is required.
            wait: self
                .ledger
                .leak(block.cidr, slot.ordinal)
                .map_or(Wait::Now, |known| known.wait),
            node: slot.node().map(|n| cache.node_text(n).into()),
            owner: cache.owner_text(slot),
            leak: judge(&cache.allocation(block, slot), cache).leak()?,
        })
    }
}
