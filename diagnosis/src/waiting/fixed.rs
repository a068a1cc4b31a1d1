//! The trial of pods that name their addresses.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::net::IpAddr;

use futures::executor::block_on;
use ipam::assign::AssignIp;
use ipam::block::BlockError;
use ipam::capacity::{Capacity, TrialClock};
use ipam::error::chain;
use ipam::model::BlockKind;
use ipam::pools::{PoolError, Use};
use ipam::{BlockCidr, Error, Inventory, Ipam, MemStore, Time};
use ipam_accounting::Verdict;
use ipam_accounting::facts::{OwnerClass, PodId};
use ipam_accounting::inventory::BlockOwner;
use ipam_accounting::judge::InUse;
use ipam_inspect::client::has_cooldown;
use ipam_objects::capabilities::checks_use_of_fixed_addresses;
use ipam_objects::requests::{PodGroup, fixed_addresses};

use super::Pod;
use super::cause::{FixedObstacle, PerPod};
use crate::{Facts, Forecast, Requests};

/// Assigns fixed addresses in a copy of the IPAM objects, which is made for the first of them.
pub(super) struct FixedAddresses<'a> {
    facts: &'a Facts<'a>,
    forecast: &'a Forecast<'a>,
    requests: Requests<'a>,
    capacity: &'a Capacity,
    ipam: OnceCell<Ipam<MemStore, TrialClock>>,
    groups: OnceCell<BTreeMap<PodId, &'a PodGroup>>,
}

impl<'a> FixedAddresses<'a> {
    pub(super) fn new(
        facts: &'a Facts<'a>,
        forecast: &'a Forecast<'a>,
        requests: Requests<'a>,
        capacity: &'a Capacity,
    ) -> Self {
        Self {
            facts,
            forecast,
            requests,
            capacity,
            ipam: OnceCell::new(),
            groups: OnceCell::new(),
        }
    }

    /// Returns whether an address is allocated to a pod, and is no leak of an earlier pod of its name.
    pub(super) fn is_held(&self, pod: &Pod<'_>, ip: IpAddr) -> bool {
        let mut allocations = self.facts.cache.allocations_at(ip);
        allocations.any(|(at, _, slot)| {
            slot.class() == OwnerClass::Pod(pod.id) && self.forecast.leak(at).is_none()
        })
    }

    /// Assigns the address that a pod requests. Returns why that fails.
    pub(super) fn assign(&self, pod: &Pod<'_>, ip: IpAddr) -> Option<FixedObstacle> {
        let dump = self.requests.dump;
        let ipam = self.ipam.get_or_init(|| {
            self.capacity
                .trial(dump.store.rows(), self.facts.observed_at())
        });
        let node = self.facts.cache.node_text(pod.node);
        let mut request = AssignIp::new(ip, node);
        if checks_use_of_fixed_addresses(self.facts.calico) {
            request = request.intended_use(Use::Workload);
        }
        let error = block_on(ipam.assign_ip(&request)).err()?;
        if let Error::Pool(PoolError::UseNotAllowed { pool, .. }) = error {
            return Some(FixedObstacle::NotForWorkloads { pool });
        }
        // No release helps while strict affinity keeps the address from the node.
        if let Error::Block(BlockError::NotOwner(block, _)) = error {
            return Some(FixedObstacle::ForeignBlock {
                block,
                node: pod.node,
            });
        }
        if let Some(obstacle) = self.obstacle_of_allocation(pod, ip) {
            return Some(obstacle);
        }
        Some(match &error {
            Error::AlreadyAssigned(_) => match self.end_of_cooldown(ipam.store(), ip) {
                Some(end) if has_cooldown(self.facts.calico) => FixedObstacle::Cooling(end),
                Some(_) => FixedObstacle::CoolingForGood,
                None => FixedObstacle::Taken,
            },
            Error::Pool(PoolError::NotInPool(_)) => FixedObstacle::OutsidePools,
            other => FixedObstacle::Refused(chain(other)),
        })
    }

    /// Returns when the cooldown of an address ends; `None` if it is not in its cooldown.
    fn end_of_cooldown(&self, copy: &MemStore, ip: IpAddr) -> Option<Time> {
        let (_, block) = self.facts.cache.blocks_with(ip).next()?;
        let cidr = BlockCidr::new(block.cidr).ok()?;
        let (row, _) = copy.peek::<BlockKind>(&cidr)?;
        let released = row.value.entry(cidr.ordinal(ip)?)?.released_at?;
        released.checked_add_signed(self.facts.config?.cooldown())
    }

    /// Returns the obstacle for an address that is allocated.
    fn obstacle_of_allocation(&self, pod: &Pod<'_>, ip: IpAddr) -> Option<FixedObstacle> {
        let cache = self.facts.cache;
        let (at, block, slot) = cache.allocations_at(ip).next()?;
        let owner = cache.owner_text(slot);
        let Some(&leak) = self.forecast.leak(at) else {
            let verdict = cache.member(block, slot, self.facts.now).verdict;
            return Some(if matches!(verdict, Verdict::Unknown(_)) {
                FixedObstacle::Allocated { owner }
            } else if matches!(slot.class(), OwnerClass::Vm(_)) {
                FixedObstacle::OfMachine { owner }
            } else if let OwnerClass::Pod(holder) = slot.class()
                && let Verdict::InUse(InUse::ReportedByPod | InUse::NotReportedYet) = verdict
                && let Some(obstacle) = self.obstacle_of_holder(pod, holder, ip)
            {
                obstacle
            } else {
                FixedObstacle::InUse { owner }
            });
        };
        Some(if leak.obstacle.is_none() {
            FixedObstacle::Leaked {
                owner,
                leak: PerPod(leak),
            }
        } else if let Some(node) = leak.unready_node() {
            FixedObstacle::OnUnreadyNode {
                owner,
                node,
                leak: PerPod(leak),
            }
        } else {
            FixedObstacle::Allocated { owner }
        })
    }

    /// Returns the obstacle for an address that a pod holds, if that pod needs steps of its own.
    fn obstacle_of_holder(
        &self,
        pod: &Pod<'_>,
        holder: PodId,
        ip: IpAddr,
    ) -> Option<FixedObstacle> {
        let group = self.group_of(holder)?;
        let node = self.facts.node_of(holder)?;
        if group.is_deleted {
            let is_stuck = self.facts.is_not_ready(node);
            return is_stuck.then_some(FixedObstacle::HolderOnUnreadyNode { holder, node });
        }
        let is_replica = group.namespace == pod.namespace
            && group.workload.is_some()
            && group.workload.as_ref() == pod.controller;
        let has_requested = fixed_addresses(&group.annotations).any(|requested| requested == ip);
        (!is_replica && !has_requested).then_some(FixedObstacle::HeldByChance { holder })
    }

    fn group_of(&self, pod: PodId) -> Option<&'a PodGroup> {
        let groups = self
            .groups
            .get_or_init(|| self.requests.pod_groups(self.facts.cache).collect());
        groups.get(&pod).copied()
    }
}

/// Returns the CIDR of a block with its owner.
pub(super) fn block_with_owner(cache: &Inventory, cidr: BlockCidr) -> String {
    match cache.block_of(cidr.net()).map(|(_, block)| block.owner) {
        Some(BlockOwner::Host(node)) => format!("{cidr} of node {}", cache.node_text(node)),
        _ => cidr.to_string(),
    }
}
