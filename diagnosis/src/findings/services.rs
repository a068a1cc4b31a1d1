//! The steps for load balancer addresses that their Services do not report.
//!
//! Calico writes the addresses of a recreated Service and of its predecessor into the status in
//! turn. So only their ages show which one is left over.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipam::audit::AnyFinding;
use ipam::pools::Family;
use ipam_accounting::inventory::ServiceState;
use ipam_accounting::{Inventory, Time};

use super::Remedies;
use super::cause::address;
use super::steps::MAX_NAMES;
use crate::fatal_reservation::FatalReservation;
use crate::step::first_steps;
use crate::{Affected, Step, changes, runbooks};

/// The allocations of a Service in one family.
#[derive(Default)]
pub(super) struct Allocations {
    count: usize,
    newest: Option<Time>,
}

pub(super) type AllocationsByService<'a> = BTreeMap<(&'a str, Family), Allocations>;

fn allocations_by_service(cache: &Inventory) -> AllocationsByService<'_> {
    let mut all = AllocationsByService::new();
    for (_, block) in cache.blocks() {
        for slot in &block.slots {
            if let Some(service) = cache.service_text(slot) {
                let own = all.entry((service, Family::of(block.cidr))).or_default();
                own.count += 1;
                own.newest = own.newest.max(slot.recorded());
            }
        }
    }
    all
}

impl Remedies<'_> {
    pub(super) fn release_unowned(&self, findings: &[&AnyFinding]) -> Vec<Step> {
        // The release waits too, because no later check would ask for the restart that it needs.
        if let Some(reservation) = FatalReservation::find(&self.facts) {
            let action = "release the addresses or restart calico-kube-controllers";
            return vec![reservation.instead_of(action)];
        }
        let (doubtful, left_over): (Vec<_>, Vec<_>) = findings
            .iter()
            .copied()
            .filter_map(address)
            .partition(|ip| self.may_be_current(*ip));
        let mut steps = first_steps(left_over.chunks(MAX_NAMES).map(|ips| {
            Step::run(
                "release the addresses manually. The `loadbalancer` controller of \
                 calico-kube-controllers normally does this when it is running",
                changes::release().words("--unowned").values(ips),
            )
        }));
        if !left_over.is_empty() {
            steps.push(Step::see(
                "after the release, restart calico-kube-controllers. Otherwise, a recreated \
                 Service keeps losing its address",
                runbooks::SERVICES,
            ));
        }
        if !doubtful.is_empty() {
            let text = format!(
                "do not release {} yet. A recreated Service alternates between several addresses, \
                 so first find out which one is left over",
                Affected::of(&doubtful).phrase(3)
            );
            steps.push(Step::see(text, runbooks::SERVICES));
        }
        steps
    }

    /// Returns whether a load balancer has several allocations in the family of `ip`, and none is
    /// known to be newer.
    fn may_be_current(&self, ip: IpAddr) -> bool {
        let cache = self.facts.cache;
        cache.allocations_at(ip).any(|(_, block, slot)| {
            let Some((service, ServiceState::OtherAddress)) = cache.service_state(ip, slot) else {
                return false;
            };
            let all = self.services.get_or_init(|| allocations_by_service(cache));
            let own = &all[&(service, Family::of(block.cidr))];
            let is_older = slot.recorded().is_some_and(|time| Some(time) < own.newest);
            own.count > 1 && !is_older
        })
    }
}
