//! Whether the successor of a pod would start.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::IpAddr;

use ipam::audit::OtherIpam;
use ipam::capacity::Survey;
use ipam::pools::{Family, Use, enabled, pool_for};
use ipam::selector::Labels;
use ipam_accounting::Evidence as _;
use ipam_accounting::facts::{Lookup, NodeId, OwnerClass, PodFacts, PodId};
use ipam_accounting::launchers::LAUNCHER;
use ipam_objects::requests::{PodGroup, PodRequest};
use ipam_objects::workloads::Workload;

use crate::naming::Naming;
use crate::need::{Need, usual_families};
use crate::placement::Host;
use crate::room_advice::Tight;
use crate::trial::Trial;
use crate::{Facts, Requests, Step, runbooks};

/// Why no command ends a pod.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Obstacle {
    /// An annotation requests an address that the successor must not get, or cannot.
    FixedAddress,
    InvalidRequest,
    Static,
    VirtualMachine,
    /// Its node is not ready, or that of another pod of its StatefulSet.
    NodeNotReady,
    /// Its end would free an address that somebody else uses.
    OwnsSharedAddress,
}

impl Obstacle {
    pub(super) fn step(self, pods: &str) -> Step {
        let why = match self {
            Self::VirtualMachine => {
                let text = format!("do not delete {pods}, where a virtual machine runs");
                return Step::see(text, runbooks::VMS);
            }
            Self::FixedAddress => "the annotation ipAddrs or ipAddrsNoIpam must change first",
            Self::InvalidRequest => "an annotation would keep a new pod from starting",
            Self::Static => "kubectl deletes only the mirror of a static pod",
            Self::NodeNotReady => "a node that is not ready would hold up the successor",
            Self::OwnsSharedAddress => "that would free another address that is used twice",
        };
        Step::see(
            format!("do not delete {pods}, because {why}"),
            runbooks::RESTART,
        )
    }
}

/// A workload with its namespace.
type Owner<'a> = (&'a str, &'a Workload);

/// The pods of a cluster, and the room that their successors would have.
pub(super) struct Successors<'a> {
    facts: Facts<'a>,
    requests: Requests<'a>,
    usual: Vec<Family>,
    survey: RefCell<Survey>,
    groups: BTreeMap<PodId, &'a PodGroup>,
    replicas: BTreeMap<Owner<'a>, Vec<PodId>>,
}

fn owner_of(group: &PodGroup) -> Option<Owner<'_>> {
    let workload = group.workload.as_ref().filter(|w| !w.name.is_empty())?;
    Some((&group.namespace, workload))
}

impl<'a> Successors<'a> {
    pub(super) fn new(facts: &Facts<'a>, requests: Requests<'a>, trial: &Trial<'_>) -> Self {
        let mut groups = BTreeMap::new();
        let mut replicas = BTreeMap::<_, Vec<_>>::new();
        for (group, names) in requests.dump.requests.groups() {
            for pod in names.filter_map(|name| facts.cache.pod_id(&group.namespace, name)) {
                groups.insert(pod, group);
                if let Some(owner) = owner_of(group) {
                    replicas.entry(owner).or_default().push(pod);
                }
            }
        }
        Self {
            facts: *facts,
            requests,
            usual: usual_families(facts),
            survey: trial.survey().into(),
            groups,
            replicas,
        }
    }

    pub(super) fn workload(&self, pod: PodId) -> Option<Owner<'a>> {
        owner_of(self.groups.get(&pod)?)
    }

    pub(super) fn replicas(&self, namespace: &'a str, workload: &'a Workload) -> &[PodId] {
        &self.replicas[&(namespace, workload)]
    }

    fn facts_of(&self, pod: PodId) -> Option<&'a PodFacts> {
        match self.facts.cache.pod(pod) {
            Lookup::Seen(facts) => Some(facts),
            _ => None,
        }
    }

    pub(super) fn other_ipam(&self, pod: PodId) -> Option<OtherIpam> {
        self.facts.scope.of_node(self.facts_of(pod)?.node?)
    }

    fn request(&self, pod: PodId) -> Option<PodRequest> {
        let group = self.groups.get(&pod)?;
        let inherited = self
            .requests
            .dump
            .requests
            .namespaces()
            .get(&group.namespace);
        group.annotations.request(inherited).ok()
    }

    fn is_on_unready_node(&self, pod: PodId) -> bool {
        let node = self
            .facts_of(pod)
            .and_then(|facts| self.facts.cache.node_facts(facts.node?));
        node.is_some_and(|node| node.host.is_not_ready)
    }

    fn is_shared(&self, ip: IpAddr) -> bool {
        let cache = self.facts.cache;
        cache.reporters(ip).count() + cache.node_reporters(ip).len() > 1
    }

    pub(super) fn obstacle(&self, pod: PodId) -> Option<Obstacle> {
        let cache = self.facts.cache;
        let (Some(facts), Some(request)) = (self.facts_of(pod), self.request(pod)) else {
            return Some(Obstacle::InvalidRequest);
        };
        let (_, name) = cache.pod_name(pod);
        let owner = self.workload(pod);
        let is_of = |kind| owner.filter(|(_, workload)| workload.kind == kind);
        let awaited =
            is_of("StatefulSet").map_or(std::slice::from_ref(&pod), |set| &self.replicas[&set]);
        let is_own = |ip: &&IpAddr| {
            cache
                .allocations_at(**ip)
                .any(|(_, _, slot)| slot.class() == OwnerClass::Pod(pod))
        };
        Some(match request {
            PodRequest::Unallocated(_) => Obstacle::FixedAddress,
            _ if facts.mirror => Obstacle::Static,
            _ if name.starts_with(LAUNCHER) || is_of("VirtualMachineInstance").is_some() => {
                Obstacle::VirtualMachine
            }
            PodRequest::Fixed(ips) if !ips.iter().all(|ip| self.can_be_requested(*ip)) => {
                Obstacle::FixedAddress
            }
            _ if awaited.iter().any(|pod| self.is_on_unready_node(*pod)) => Obstacle::NodeNotReady,
            _ if facts
                .ips
                .iter()
                .filter(is_own)
                .any(|ip| self.is_shared(*ip)) =>
            {
                Obstacle::OwnsSharedAddress
            }
            _ => return None,
        })
    }

    /// Returns whether the successor of the only user of an address gets it by asking for it.
    fn can_be_requested(&self, ip: IpAddr) -> bool {
        let pools = enabled(self.facts.pools, Family::of_ip(ip));
        let is_free = self.facts.cache.allocations_at(ip).next().is_none();
        // Under strict affinity, that depends on the node of the successor.
        let may_borrow = self
            .facts
            .config
            .is_some_and(|config| !config.strict_affinity);
        is_free && may_borrow && !self.is_shared(ip) && pool_for(ip, &pools).is_some()
    }

    /// Returns whether a rollout can replace a pod, as the last of so many.
    pub(super) fn can_roll(&self, pod: PodId, count: usize) -> bool {
        matches!(self.request(pod), Some(PodRequest::Any { .. }))
            && self.other_ipam(pod).is_none()
            && self.obstacle(pod).is_none()
            && self.lack(pod, count).is_none()
    }

    /// Returns the need that the successor of a pod may not meet, as the last of so many.
    pub(super) fn lack(&self, pod: PodId, count: usize) -> Option<Tight> {
        let facts = &self.facts;
        let node = self
            .facts_of(pod)?
            .node
            .filter(|_| self.other_ipam(pod).is_none())?;
        let group = self.groups.get(&pod)?;
        let labels = self.requests.dump.namespaces.get(&group.namespace);
        let needs = Need::of_families(&self.request(pod)?, &self.usual, |family, entries| {
            let naming = Naming::of_pod(facts, &group.namespace, Some(group), family, entries);
            Need::named_in(
                facts.pools,
                family,
                labels.cloned().unwrap_or_default(),
                naming,
            )
        });
        let host = Host::of(facts.cache, node);
        needs.into_iter().find_map(|need| {
            let room = need.room(&mut self.survey.borrow_mut(), &host);
            let is_short = need.unusable.is_some() || room.total() < count as u128;
            is_short.then_some(Tight { node, need, room })
        })
    }

    pub(super) fn tunnels_without_room(&self, tunnels: &[(NodeId, Family)]) -> Vec<Tight> {
        let lack = |&(node, family): &(NodeId, Family)| {
            let host = Host::of(self.facts.cache, node);
            let room =
                self.survey
                    .borrow_mut()
                    .node(&host.request(Use::Tunnel), family, host.labels);
            let need = Need::new(self.facts.pools, family, Labels::new(), &[]);
            (room.total() < tunnels.len() as u128).then_some(Tight { node, need, room })
        };
        tunnels.iter().filter_map(lack).collect()
    }
}
