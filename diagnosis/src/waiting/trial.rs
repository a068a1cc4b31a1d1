//! Assignments in a copy of the IPAM objects, which show why a pod has no address.

use std::collections::BTreeMap;
use std::net::IpAddr;

use futures::executor::block_on;
use ipam::audit::OtherIpam;
use ipam::capacity::{Capacity, Shortage, Simulation};
use ipam::model::{Config, NodeKind};
use ipam::pools::{Enabled, Family, enabled};
use ipam_accounting::facts::OwnerClass;
use ipam_objects::capabilities::Feature;
use ipam_objects::requests::{NO_IPAM, POOLS, PodGroup, PodRequest};

use super::Pod;
use super::cause::Cause;
use super::fixed::FixedAddresses;
use crate::naming::{NamedBy, Naming};
use crate::room::Wish;
use crate::{Facts, Forecast, Requests};

const FAMILIES: [Family; 2] = [Family::V4, Family::V6];
/// Maximum number of pods that get an address. Further ones are only asked whether they would.
const ASSIGNED: usize = 5000;

/// What a pod meets in the trial.
pub(super) enum Tried {
    /// It gets an address for each of these wishes.
    Served(Vec<Wish>),
    /// It gets none for this wish. The shortage is `None` if a named pool is unusable.
    Short(Box<Wish>, Option<Shortage>),
    /// It waits for another cause.
    Other(Cause),
}

/// Assigns addresses to waiting pods in a copy of the IPAM objects, by the same rules as in a
/// cluster. The addresses stay assigned, so that several pods compete as they do in a cluster.
pub(super) struct Trial<'a> {
    facts: &'a Facts<'a>,
    requests: Requests<'a>,
    /// The objects before the first assignment.
    pub before: Capacity,
    /// The enabled pools of IPv4, and of IPv6.
    pub enabled: [Vec<Enabled>; 2],
    simulation: Simulation,
    assigned: usize,
    fixed: FixedAddresses<'a>,
    /// Whether a pod needs IPv4, and IPv6, unless an annotation chooses.
    families: [bool; 2],
    /// The groups of the pods that name pools themselves, by namespace and name.
    naming_pods: BTreeMap<(&'a str, &'a str), &'a PodGroup>,
    doubt: Option<Doubt>,
}

/// Something that is unknown about Calico.
struct Doubt {
    unknown: &'static str,
    /// A simulation that assumes the worst about it.
    worst: Simulation,
}

impl Doubt {
    fn of(facts: &Facts<'_>, capacity: &Capacity) -> Option<Self> {
        let takes_over = facts.calico.known(Feature::EmptyBlockTakeOver);
        let unknown = match (takes_over, facts.config) {
            (Some(_), Some(_)) => return None,
            (Some(_), None) => "the IPAM configuration, which is unknown",
            (None, Some(_)) => "the version of Calico, which is unknown",
            (None, None) => "the version of Calico and the IPAM configuration, which are unknown",
        };
        let config = facts.config.cloned().unwrap_or_else(|| Config {
            strict_affinity: true,
            ..Config::default()
        });
        let worst = capacity.clone().with_config(config);
        let worst = worst.with_take_over(takes_over.unwrap_or(false));
        let worst = worst.simulation(facts.now);
        Some(Self { unknown, worst })
    }
}

impl<'a> Trial<'a> {
    pub fn new(facts: &'a Facts<'a>, forecast: &'a Forecast<'a>, requests: Requests<'a>) -> Self {
        let asked = &requests.dump.requests;
        let enabled = FAMILIES.map(|family| enabled(facts.pools, family));
        // A cluster may have pools of a family that its pods do not use.
        let families = asked.default_families().unwrap_or_else(|| {
            let [v4, v6] = enabled.each_ref().map(|pools| !pools.is_empty());
            [v4 || !v6, v6]
        });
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
            requests,
            before: requests.capacity.clone(),
            simulation: requests.capacity.clone().simulation(facts.now),
            enabled,
            assigned: 0,
            fixed: FixedAddresses::new(facts, forecast, requests),
            families,
            naming_pods,
            doubt: Doubt::of(facts, requests.capacity),
        }
    }

    /// Returns what a pod meets, unless the datastore is locked.
    pub fn run(&mut self, pod: &Pod<'_>) -> Tried {
        let attempts = self.facts.cache.start_attempts(pod.id);
        if attempts > 1 {
            let refusal = self.refusal_now(pod);
            return Tried::Other(Cause::failing_sandbox(pod, attempts, refusal));
        }
        if let Some(other) = self.facts.scope.of_node(pod.node) {
            let refusal = self.refusal_beside(pod, other);
            let condition = "that is inferred from the running pods, and if the node uses \
                             Calico's IPAM, the pod gets no address";
            return Tried::Other(
                Cause::other_ipam(pod, other).with_shortage_if(condition, refusal),
            );
        }
        let request = match &pod.request {
            Ok(request) => request,
            Err(annotation) => return Tried::Other(Cause::invalid(pod, annotation)),
        };
        if let Some(cause) = self.cause_with_address(pod, request) {
            return Tried::Other(cause);
        }
        if let Some(cause) = self.cause_before_assignment(pod, request) {
            return Tried::Other(cause);
        }
        if let PodRequest::Fixed(ips) = request
            && let Some(cause) = ips.iter().find_map(|ip| self.fixed.assign(pod, *ip))
        {
            return Tried::Other(cause);
        }
        self.assign(pod, self.wishes(pod))
    }

    /// Returns the cause for a pod on which the plugin has recorded an address that is still
    /// allocated to it.
    fn cause_with_address(&mut self, pod: &Pod<'_>, request: &PodRequest) -> Option<Cause> {
        let ip = self.held_address(pod)?;
        let is_first_start = pod.facts.sandbox.as_ref().is_some_and(|s| s.starting);
        let has_lost_sandbox = !is_first_start
            || pod
                .failure()
                .is_some_and(|message| message.contains(&ip.to_string()));
        if matches!(request, PodRequest::Fixed(ips) if ips.contains(&ip)) && has_lost_sandbox {
            return Some(Cause::own_sandbox(self.facts, pod, ip));
        }
        // Most such pods need no other sandbox, so they take no address from the pods that wait.
        let refusal = self.refusal_now(pod);
        let condition = "if its sandbox must be created again, the pod gets no address";
        Some(Cause::holds_address(pod, ip).with_shortage_if(condition, refusal))
    }

    fn held_address(&self, pod: &Pod<'_>) -> Option<IpAddr> {
        pod.facts.ips.iter().copied().find(|ip| {
            let mut slots = self.facts.cache.allocations_at(*ip);
            slots.any(|(_, _, slot)| slot.class() == OwnerClass::Pod(pod.id))
        })
    }

    /// Returns why no assignment is made for a pod, or none can be tried.
    fn cause_before_assignment(&self, pod: &Pod<'_>, request: &PodRequest) -> Option<Cause> {
        let dump = self.requests.dump;
        let node = self.facts.cache.node_text(pod.node);
        let has_node = dump.store.peek::<NodeKind>(&node.to_owned()).is_some();
        if matches!(request, PodRequest::Unallocated(_)) {
            let reason = format!(
                "the pod bypasses IPAM with the annotation {NO_IPAM}, which works only if the CNI \
                 configuration enables feature_control.ip_addrs_no_ipam"
            );
            Some(Cause::unknown(pod, reason))
        } else if dump.missing.pools {
            Some(with_missing_kind(pod, "IPPool"))
        } else if has_node {
            None
        } else if dump.completeness.nodes {
            Some(Cause::missing_node(pod, node))
        } else {
            Some(with_missing_kind(pod, "Node"))
        }
    }

    /// Returns what a pod would meet on a node that has just changed from another plugin to Calico.
    fn refusal_beside(&mut self, pod: &Pod<'_>, other: OtherIpam) -> Option<String> {
        let may_be_calico = other == OtherIpam::Plugin
            && self.enabled.iter().any(|pools| !pools.is_empty())
            && !self.facts.calico.is_canal();
        may_be_calico.then(|| self.refusal_now(pod))?
    }

    /// Returns why a pod would get no address if it were the only one that waits.
    fn refusal_now(&mut self, pod: &Pod<'_>) -> Option<String> {
        if self
            .cause_before_assignment(pod, pod.request.as_ref().ok()?)
            .is_some()
        {
            return None;
        }
        let wishes = self.wishes(pod);
        wishes.iter().find_map(|wish| match &wish.unusable {
            Some(unusable) => Some(format!("pool {} {}", unusable.entry, unusable.why)),
            None => self.shortage_now(wish).map(|why| why.to_string()),
        })
    }

    fn shortage_now(&mut self, Wish { need, .. }: &Wish) -> Option<Shortage> {
        let facts = self.facts;
        let request = need.request(facts);
        let labels = need.labels(facts);
        let room = self
            .before
            .room(&request, need.family, labels, 1, facts.now);
        room.shortage
    }

    /// Returns what a pod asks of the pools of each family that it needs; nothing if it names its
    /// addresses. A mistake in the pools of the other family counts, too.
    fn wishes(&self, pod: &Pod<'_>) -> Vec<Wish> {
        let Ok(PodRequest::Any { pools, families }) = &pod.request else {
            return Vec::new();
        };
        let needed = families.unwrap_or(self.families);
        let labels = self.requests.dump.namespaces.get(pod.namespace);
        let mut wishes = Vec::new();
        for (at, family) in FAMILIES.into_iter().enumerate() {
            let naming = self.naming(pod, family, &pools[at]);
            let is_mistaken = |naming: &Naming| naming.cidrs(self.facts, family).is_err();
            if needed[at] || naming.as_ref().is_some_and(is_mistaken) {
                let labels = labels.cloned().unwrap_or_default();
                wishes.push(Wish::new(self.facts, pod.node, family, labels, naming));
            }
        }
        wishes
    }

    /// Returns where the pools of a pod are named. `entries` are those of its annotations.
    fn naming(&self, pod: &Pod<'_>, family: Family, entries: &[String]) -> Option<Naming> {
        if entries.is_empty() {
            return Naming::of_cni_config(self.facts, family);
        }
        let key = POOLS[usize::from(family == Family::V6)];
        let by = match self.naming_pods.get(&(pod.namespace, pod.name)) {
            Some(group) if !group.annotations.list(key).is_empty() => NamedBy::Pod {
                namespace: pod.namespace.into(),
                workload: group.workload.clone(),
            },
            _ => NamedBy::Namespace(pod.namespace.into()),
        };
        let entries = entries.to_vec();
        Some(Naming { by, entries })
    }

    /// Assigns an address for each wish.
    fn assign(&mut self, pod: &Pod<'_>, mut wishes: Vec<Wish>) -> Tried {
        if let Some(at) = wishes.iter().position(|wish| wish.unusable.is_some()) {
            return Tried::Short(wishes.swap_remove(at).into(), None);
        }
        let refusal = if self.assigned < ASSIGNED {
            assign_all(self.facts, &mut self.simulation, &wishes)
        } else {
            let mut all = wishes.iter().enumerate();
            all.find_map(|(at, wish)| Some((at, self.shortage_now(wish)?)))
        };
        if let Some((at, shortage)) = refusal {
            return Tried::Short(wishes.swap_remove(at).into(), Some(shortage));
        }
        self.assigned += 1;
        if self.requests.dump.missing.blocks {
            return Tried::Other(with_missing_kind(pod, "IPAMBlock"));
        }
        if let Some(Doubt { unknown, worst }) = &mut self.doubt
            && self.assigned <= ASSIGNED
            && assign_all(self.facts, worst, &wishes).is_some()
        {
            let reason = format!("whether IPAM has an address for the pod depends on {unknown}");
            return Tried::Other(Cause::unknown(pod, reason));
        }
        Tried::Served(wishes)
    }
}

/// Assigns an address for each wish, or else none, as the plugin does. Returns the index of the
/// wish that gets none, and why.
fn assign_all(
    facts: &Facts<'_>,
    simulation: &mut Simulation,
    wishes: &[Wish],
) -> Option<(usize, Shortage)> {
    let mut ips = Vec::new();
    for (at, Wish { need, .. }) in wishes.iter().enumerate() {
        let request = need.request(facts);
        let placed = block_on(simulation.assign(&request, need.family, &need.labels(facts), 1));
        if let Some(shortage) = placed.shortage {
            simulation.free(&ips);
            return Some((at, shortage));
        }
        ips.extend(placed.ips);
    }
    None
}

/// Returns the cause for a pod about which a dump says too little.
fn with_missing_kind(pod: &Pod<'_>, kind: &str) -> Cause {
    let reason =
        format!("it is unknown whether IPAM has an address: the dump lacks objects of kind {kind}");
    Cause::unknown(pod, reason)
}
