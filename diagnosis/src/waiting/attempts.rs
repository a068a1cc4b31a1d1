//! Assignments in a copy of the IPAM objects, which show why a pod has no address.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::net::IpAddr;

use ipam::audit::OtherIpam;
use ipam::capacity::{Capacity, Shortage};
use ipam::model::{Config, NodeKind};
use ipam::pools::{Enabled, Family, enabled};
use ipam_accounting::facts::VmId;
use ipam_accounting::launchers::{LAUNCHER, is_launcher_of};
use ipam_objects::capabilities::Feature;
use ipam_objects::requests::{POOLS, PodGroup, PodRequest};
use ipnet::IpNet;

use super::Pod;
use super::cause::{Cause, NoAddress, PerPod, Uncertainty};
use super::fixed::FixedAddresses;
use crate::machines::{OrphanHandle, orphan_handles, persistent_addresses};
use crate::message::{is_ipam_error, lacks_calico_node};
use crate::naming::Naming;
use crate::need::{Need, usual_families};
use crate::placement::{FAMILIES, Host, Placement};
use crate::{Facts, Forecast, Lock, Requests};

/// Maximum number of pods that get an address. Further ones are only asked whether they would.
const ASSIGNED: usize = 5000;

/// What a pod meets in the copy.
pub(super) enum Tried {
    /// It gets an address for each of these needs.
    Served(Vec<Need>),
    /// It gets none for the need with the index `at`.
    Short {
        needs: Vec<Need>,
        at: usize,
        /// `None` if a named pool is unusable.
        shortage: Option<Shortage>,
    },
    /// It waits for another cause.
    Other(Cause),
}

/// Assigns addresses to waiting pods in a copy of the IPAM objects, by the same rules as in a
/// cluster. The addresses stay assigned, so that several pods compete as they do in a cluster.
pub(super) struct Attempts<'a> {
    facts: &'a Facts<'a>,
    forecast: &'a Forecast<'a>,
    requests: Requests<'a>,
    /// The objects before the first assignment.
    pub before: Capacity,
    /// The enabled pools of IPv4, and of IPv6.
    pub enabled: [Vec<Enabled>; 2],
    placement: Placement,
    assigned: usize,
    fixed: FixedAddresses<'a>,
    /// What a pod needs unless an annotation chooses.
    families: Vec<Family>,
    /// The groups of the pods that name pools themselves, by namespace and name.
    naming_pods: BTreeMap<(&'a str, &'a str), &'a PodGroup>,
    doubt: Option<Doubt>,
    machines: OnceCell<Vec<(VmId, IpAddr)>>,
    orphans: OnceCell<Vec<OrphanHandle<'a>>>,
    full_pools: OnceCell<Vec<IpNet>>,
}

/// Something that is unknown about Calico.
struct Doubt {
    unknown: Uncertainty,
    /// A copy that assumes the worst about it.
    worst: Placement,
}

impl Doubt {
    fn new(facts: &Facts<'_>, capacity: &Capacity) -> Option<Self> {
        let takes_over = facts.calico.known(Feature::EmptyBlockTakeOver);
        let unknown = match (takes_over, facts.config) {
            (Some(_), Some(_)) => return None,
            (Some(_), None) => Uncertainty::Config,
            (None, Some(_)) => Uncertainty::Version,
            (None, None) => Uncertainty::VersionAndConfig,
        };
        let config = facts.config.cloned().unwrap_or_else(|| Config {
            strict_affinity: true,
            ..Config::default()
        });
        let worst = capacity.clone().with_config(config);
        let worst = worst.with_take_over(takes_over.unwrap_or(false));
        let worst = Placement::new(worst, Default::default(), facts.observed_at());
        Some(Self { unknown, worst })
    }
}

impl<'a> Attempts<'a> {
    pub(super) fn new(
        facts: &'a Facts<'a>,
        forecast: &'a Forecast<'a>,
        requests: Requests<'a>,
        capacity: &'a Capacity,
    ) -> Self {
        let asked = &requests.dump.requests;
        let enabled = FAMILIES.map(|family| enabled(facts.pools, family));
        let mut naming_pods = BTreeMap::new();
        for (group, names) in asked.groups() {
            if POOLS
                .iter()
                .any(|key| !group.annotations.list(key).is_empty())
            {
                naming_pods.extend(names.map(|name| ((group.namespace.as_str(), name), group)));
            }
        }
        Self {
            facts,
            forecast,
            requests,
            before: capacity.clone(),
            placement: Placement::new(capacity.clone(), Default::default(), facts.observed_at()),
            enabled,
            assigned: 0,
            fixed: FixedAddresses::new(facts, forecast, requests, capacity),
            families: usual_families(facts),
            naming_pods,
            doubt: Doubt::new(facts, capacity),
            machines: OnceCell::new(),
            orphans: OnceCell::new(),
            full_pools: OnceCell::new(),
        }
    }

    /// Returns what a pod meets, unless the datastore is locked.
    pub(super) fn run(&mut self, pod: &Pod<'_>) -> Tried {
        let attempts = self.facts.cache.start_attempts(pod.id);
        if attempts > 1 {
            let refusal = self.refusal_now(pod);
            return Tried::Other(Cause::SandboxesLeft {
                is_deadlocked: self.is_deadlocked(pod, refusal.as_ref()),
                attempts: PerPod(attempts),
                refusal: PerPod(refusal),
            });
        }
        if self.waits_for_calico_node(pod)
            && !self.requests.dump.missing.pools
            && self.facts.is_before_first_pool()
        {
            return Tried::Other(Cause::BeforeFirstPool);
        }
        if let Some(other) = self.facts.scope.of_node(pod.node) {
            let refusal = self.refusal_beside(pod, other);
            return Tried::Other(Cause::other_ipam(self.facts, pod, other, refusal));
        }
        let request = match &pod.request {
            Ok(request) => request,
            Err(annotation) => return Tried::Other(Cause::invalid_annotation(pod, annotation)),
        };
        if let Some(cause) = self.cause_of_machine(pod) {
            return Tried::Other(cause);
        }
        if let Some(cause) = self.cause_with_address(pod, request) {
            return Tried::Other(cause);
        }
        if let Some(cause) = self.cause_before_assignment(pod, request) {
            return Tried::Other(cause);
        }
        if let PodRequest::Fixed(ips) = request {
            for &ip in ips {
                if let Some(obstacle) = self.fixed.assign(pod, ip) {
                    return Tried::Other(Cause::FixedAddress { ip, obstacle });
                }
            }
        }
        self.assign(pod, self.needs(pod))
    }

    /// Returns whether a pod lacks a free address, and none of its sandboxes' addresses is a leak.
    /// That lasts, because only the address of a later sandbox would show that they were abandoned.
    fn is_deadlocked(&self, pod: &Pod<'_>, refusal: Option<&NoAddress>) -> bool {
        let allocations = self.facts.cache.pod_allocations(pod.id);
        if allocations
            .iter()
            .any(|at| self.forecast.leak(*at).is_some())
        {
            return false;
        }
        // The copy knows only the primary network.
        let has_other_networks = pod
            .facts
            .sandbox
            .as_ref()
            .is_some_and(|s| s.networks_unreported);
        refusal.is_some_and(NoAddress::is_lack_of_addresses)
            || has_other_networks && self.holds_full_pool(pod)
    }

    /// Returns whether the sandboxes of a pod hold addresses of a full pool.
    fn holds_full_pool(&self, pod: &Pod<'_>) -> bool {
        let cache = self.facts.cache;
        let full_pools = self.full_pools.get_or_init(|| {
            cache
                .tracker
                .pools()
                .filter(|(_, pool, _)| self.facts.pool_counts(*pool).available == 0)
                .filter_map(|(_, _, cidr)| cidr)
                .collect()
        });
        cache
            .pod_allocations(pod.id)
            .iter()
            .filter_map(|at| cache.block(at.block))
            .any(|block| full_pools.iter().any(|pool| pool.contains(&block.cidr)))
    }

    /// Returns whether calico-node has not started for a pod. The Event that says so expires, but
    /// the ClusterInformation, which calico-node creates, stays missing.
    fn waits_for_calico_node(&self, pod: &Pod<'_>) -> bool {
        match pod.failure() {
            Some(error) if lacks_calico_node(error) => true,
            Some(error) if is_ipam_error(error) => false,
            Some(_) | None => {
                *self.facts.lock == Lock::Unknown
                    && !self.requests.dump.counts.contains_key("ClusterInformation")
                    && self.facts.scope.of_node(pod.node).is_none()
            }
        }
    }

    /// Returns the cause for a pod to which an address is still allocated: its fixed one, or one that
    /// the plugin has recorded on it.
    fn cause_with_address(&mut self, pod: &Pod<'_>, request: &PodRequest) -> Option<Cause> {
        let fixed = match request {
            PodRequest::Fixed(ips) => ips.iter().copied().find(|ip| self.fixed.is_held(pod, *ip)),
            _ => None,
        };
        if let Some(ip) = fixed
            && !self.is_of_present_sandbox(pod, ip)
        {
            return Some(Cause::OldSandbox(ip));
        }
        if fixed.is_none() && pod.was_refused_since_allocation(self.facts.cache) {
            return None;
        }
        let mut recorded = pod.facts.ips.iter().copied();
        let is_allocated = |ip: &IpAddr| pod.allocation(self.facts.cache, *ip).is_some();
        let ip = fixed.or_else(|| recorded.find(is_allocated))?;
        // Most such pods need no other sandbox, so they take no address from the pods that wait.
        Some(Cause::HoldsAddress {
            ip: PerPod(ip),
            refusal: self.refusal_now(pod).map(PerPod),
        })
    }

    /// Returns whether an address of a pod is that of a sandbox which is starting. The annotations
    /// alone do not show that, because they outlive a sandbox that got no DEL.
    fn is_of_present_sandbox(&self, pod: &Pod<'_>, ip: IpAddr) -> bool {
        let is_confirmed = self.requests.events.is_some() && pod.facts.ips.contains(&ip);
        pod.is_first_start()
            && !pod.has_failed_since_allocation(self.facts.cache)
            && (pod.is_young || is_confirmed)
    }

    /// Returns why no assignment is made for a pod, or none can be tried.
    fn cause_before_assignment(&self, pod: &Pod<'_>, request: &PodRequest) -> Option<Cause> {
        let dump = self.requests.dump;
        let node = self.facts.cache.node_text(pod.node);
        let has_node = dump.store.peek::<NodeKind>(&node.to_owned()).is_some();
        if matches!(request, PodRequest::Unallocated(_)) {
            Some(Cause::Uncertain(Uncertainty::BypassesIpam))
        } else if dump.missing.pools {
            Some(Cause::Uncertain(Uncertainty::MissingKind("IPPool")))
        } else if has_node {
            None
        } else if dump.completeness.nodes {
            Some(Cause::NodeMissing(pod.node))
        } else {
            Some(Cause::Uncertain(Uncertainty::MissingKind("Node")))
        }
    }

    /// Returns what a pod would meet on a node that has just changed from another plugin to Calico.
    fn refusal_beside(&mut self, pod: &Pod<'_>, other: OtherIpam) -> Option<NoAddress> {
        let may_be_calico = other == OtherIpam::Plugin
            && self.enabled.iter().any(|pools| !pools.is_empty())
            && !self.facts.calico.is_canal();
        may_be_calico.then(|| self.refusal_now(pod))?
    }

    /// Returns why a pod would get no address if it were the only one that waits.
    fn refusal_now(&mut self, pod: &Pod<'_>) -> Option<NoAddress> {
        if self
            .cause_before_assignment(pod, pod.request.as_ref().ok()?)
            .is_some()
        {
            return None;
        }
        let host = Host::of(self.facts.cache, pod.node);
        let needs = self.needs(pod);
        needs.iter().find_map(|need| match &need.unusable {
            Some(unusable) => Some(NoAddress::UnusablePool(unusable.clone())),
            None => self.shortage_now(&host, need).map(NoAddress::Shortage),
        })
    }

    fn shortage_now(&mut self, host: &Host, need: &Need) -> Option<Shortage> {
        let request = need.request(host);
        let labels = host.labels.clone();
        let room = self
            .before
            .room(&request, need.family, labels, 1, self.facts.observed_at());
        room.shortage
    }

    /// Returns what a pod asks of the pools; nothing if it names its addresses.
    fn needs(&self, pod: &Pod<'_>) -> Vec<Need> {
        let Ok(request) = &pod.request else {
            return Vec::new();
        };
        let labels = self.requests.dump.namespaces.get(pod.namespace);
        let group = self.naming_pods.get(&(pod.namespace, pod.name)).copied();
        Need::of_families(request, &self.families, |family, entries| {
            let labels = labels.cloned().unwrap_or_default();
            Need::named_in(
                self.facts.pools,
                family,
                labels,
                Naming::of_pod(self.facts, pod.namespace, group, family, entries),
            )
        })
    }

    /// Returns the cause for a pod that gets no new address, because its virtual machine has some, or
    /// because its handle says so.
    fn cause_of_machine(&self, pod: &Pod<'_>) -> Option<Cause> {
        let cache = self.facts.cache;
        let persists = self
            .facts
            .config
            .is_none_or(|config| config.vm_address_persistence);
        if !persists || !pod.name.starts_with(LAUNCHER) {
            return None;
        }
        let all = self
            .machines
            .get_or_init(|| persistent_addresses(cache, |_| true));
        let own = all.iter().filter(|(vm, _)| cache.runs_vm(pod.id, *vm));
        let ips: Vec<_> = own.map(|(_, ip)| *ip).collect();
        if !ips.is_empty() {
            return Some(Cause::of_machine(self.facts, &ips));
        }
        let orphans = self.orphans.get_or_init(|| orphan_handles(self.facts));
        let own = orphans
            .iter()
            .find(|orphan| is_launcher_of((pod.namespace, pod.name), orphan.machine))?;
        Some(Cause::MachineHandleLeft {
            handle: own.id.into(),
        })
    }

    /// Assigns an address for each need.
    fn assign(&mut self, pod: &Pod<'_>, needs: Vec<Need>) -> Tried {
        let host = Host::of(self.facts.cache, pod.node);
        let refusal = if let Some(at) = needs.iter().position(|need| need.unusable.is_some()) {
            Some((at, None))
        } else if self.assigned < ASSIGNED {
            self.placement.pods(&host, &needs, 1).refusal
        } else {
            let mut all = needs.iter().enumerate();
            all.find_map(|(at, need)| Some((at, Some(self.shortage_now(&host, need)?))))
        };
        if let Some((at, shortage)) = refusal {
            return Tried::Short {
                needs,
                at,
                shortage,
            };
        }
        self.assigned += 1;
        if self.requests.dump.missing.blocks {
            return Tried::Other(Cause::Uncertain(Uncertainty::MissingKind("IPAMBlock")));
        }
        if let Some(Doubt { unknown, worst }) = &mut self.doubt
            && self.assigned <= ASSIGNED
            && worst.pods(&host, &needs, 1).refusal.is_some()
        {
            return Tried::Other(Cause::Uncertain(*unknown));
        }
        Tried::Served(needs)
    }
}
