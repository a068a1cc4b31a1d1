//! The trial of pods that name their addresses.

use std::cell::OnceCell;
use std::net::IpAddr;

use futures::executor::block_on;
use ipam::assign::AssignIp;
use ipam::block::BlockError;
use ipam::capacity::{Capacity, TrialClock};
use ipam::error::chain;
use ipam::pools::PoolError;
use ipam::{BlockCidr, Error, Inventory, Ipam, MemStore};
use ipam_accounting::facts::OwnerClass;
use ipam_accounting::inventory::BlockOwner;
use ipam_objects::requests::ADDRESSES;

use super::Pod;
use super::cause::{Cause, edit_pod};
use crate::{Command, Facts, Fate, Forecast, Requests, Step, changes};

/// Assigns fixed addresses in a copy of the IPAM objects, which is made for the first of them.
pub(super) struct FixedAddresses<'a> {
    facts: &'a Facts<'a>,
    forecast: &'a Forecast<'a>,
    requests: Requests<'a>,
    capacity: &'a Capacity,
    ipam: OnceCell<Ipam<MemStore, TrialClock>>,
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
    pub(super) fn assign(&self, pod: &Pod<'_>, ip: IpAddr) -> Option<Cause> {
        let dump = self.requests.dump;
        let ipam = self
            .ipam
            .get_or_init(|| self.capacity.trial(dump.store.rows(), self.facts.now));
        let cache = self.facts.cache;
        let node = cache.node_text(pod.node);
        let error = block_on(ipam.assign_ip(&AssignIp::new(ip, node))).err()?;
        // No release helps while strict affinity keeps the address from the node.
        if !matches!(error, Error::Block(BlockError::NotOwner(..)))
            && let Some(cause) = self.cause_of_allocation(ip)
        {
            return Some(cause);
        }
        let correct = format!("correct the annotation {ADDRESSES} of the pod");
        let (why, step) = match &error {
            Error::AlreadyAssigned(_) => (
                "is in its cooldown, or goes to another waiting pod".into(),
                explain("see the cooldown and the waiting pods", ip),
            ),
            Error::Pool(PoolError::NotInPool(_)) => {
                ("lies in no enabled pool".into(), edit_pod(pod, &correct))
            }
            Error::Block(BlockError::NotOwner(block, _)) => (
                format!(
                    "lies in block {}, and strict affinity keeps it from node {node}",
                    block_with_owner(cache, *block)
                ),
                edit_pod(
                    pod,
                    &format!("run the pod on the node of the block, or {correct}"),
                ),
            ),
            other => (
                format!("is refused: {}", chain(other)),
                explain("see what keeps the address from being assigned", ip),
            ),
        };
        Some(Cause::fixed_address(ip, &why, step))
    }

    /// Returns the cause for an address that is allocated.
    fn cause_of_allocation(&self, ip: IpAddr) -> Option<Cause> {
        let cache = self.facts.cache;
        let (at, _, slot) = cache.allocations_at(ip).next()?;
        let owner = cache.owner_text(slot);
        let owner = owner.unwrap_or_else(|| "an unknown owner".into());
        if let Some(leak) = self.forecast.leak(at)
            && leak.obstacle.is_none()
        {
            let why = format!("is leaked, and still allocated to {owner}");
            let release = changes::release().value(ip);
            let step = self.forecast.release_of("release it", &[leak], release);
            return Some(Cause::fixed_address(ip, &why, step));
        }
        if let Some(leak) = self.forecast.leak(at)
            && let Some(node) = leak.unready_node()
        {
            let node = cache.node_text(node);
            let reason = format!(
                "the pod requests address {ip}, which {owner} may still use, because node {node} \
                 is not ready"
            );
            let steps = self.forecast.steps_for(Fate::NodeNotReady, &[leak]);
            return Some(Cause::refusal("fixed-address", reason, steps));
        }
        let step = explain("see whether the address can be released", ip);
        Some(Cause::fixed_address(
            ip,
            &format!("is allocated to {owner}"),
            step,
        ))
    }
}

fn explain(text: &str, ip: IpAddr) -> Step {
    Step::run(text, Command::ipamctl("explain").value(ip))
}

/// Returns the CIDR of a block with its owner.
pub(super) fn block_with_owner(cache: &Inventory, cidr: BlockCidr) -> String {
    match cache.block_of(cidr.net()).map(|(_, block)| block.owner) {
        Some(BlockOwner::Host(node)) => format!("{cidr} of node {}", cache.node_text(node)),
        _ => cidr.to_string(),
    }
}
