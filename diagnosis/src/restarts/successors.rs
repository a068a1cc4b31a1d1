//! Whether the successor of a pod would start.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam::audit::OtherIpam;
use ipam::capacity::Survey;
use ipam::pools::{Family, Use, enabled, pool_for};
use ipam_accounting::Evidence as _;
use ipam_accounting::facts::{NodeId, OwnerClass, PodId};
use ipam_inspect::named_pools::cidrs_of_pools;
use ipam_objects::capabilities::checks_use_of_fixed_addresses;
use ipam_objects::requests::{PodGroup, PodRequest, is_down_with_data, keeps_data};
use ipam_objects::workloads::Workload;

use crate::cut_off::nodes_without_tunnel;
use crate::machines::VmPod;
use crate::message::{is_ipam_error, other_network};
use crate::naming::Naming;
use crate::need::{Need, Tight, TunnelNeeds, index_of, relevant_labels, usual_families};
use crate::pending::waiting_pods;
use crate::placement::{Host, Placement, Shortfall};
use crate::rollout::{DataWorkloads, needs_data_runbook};
use crate::trial::Trial;
use crate::{Affected, Command, Facts, Requests, Step, runbooks};

/// Number of pods that a sentence names.
const NAMED: usize = 3;

/// Why no command ends a pod.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Obstacle {
    /// An annotation requests an address that the successor must not get, or cannot.
    FixedAddress,
    InvalidRequest,
    Static,
    VirtualMachine,
    /// Its node is not ready, or that of another pod of its StatefulSet.
    NodeNotReady,
    /// Its end would free an address that somebody else uses.
    OwnsSharedAddress,
    /// Its end would free the address of a node or Service.
    OwnsExternalAddress,
    /// The successor may get an address in a VXLAN pool, and its node has no pool for the tunnel.
    NoTunnelPool,
    /// The successor would get no address.
    NoRoom,
    /// Another pod of its workload waits, or IPAM fails for a cause that no object shows.
    NewPodsWait,
}

impl Obstacle {
    /// Returns one step for each obstacle, which names its pods.
    pub(crate) fn steps(facts: &Facts<'_>, pods: &[(PodId, Self)]) -> Vec<Step> {
        let mut by_obstacle = BTreeMap::<Self, Vec<PodId>>::new();
        for &(pod, obstacle) in pods {
            by_obstacle.entry(obstacle).or_default().push(pod);
        }
        let has_data = |pod: &PodId| {
            let (namespace, name) = facts.cache.pod_name(*pod);
            let requests = facts.requests.map(|requests| &requests.dump.requests);
            requests.is_some_and(|requests| needs_data_runbook(requests, namespace, name, None))
        };
        let step = |(obstacle, pods): (Self, Vec<PodId>)| {
            let names = pods.iter().map(|pod| facts.cache.pod_text(*pod));
            obstacle
                .step(&Affected::of(names).phrase(NAMED))
                .with_data_link(obstacle.is_left_to_user() && pods.iter().any(has_data))
        };
        by_obstacle.into_iter().map(step).collect()
    }

    /// Returns whether the user removes the obstacle in a way that also replaces the pod.
    fn is_left_to_user(self) -> bool {
        matches!(
            self,
            Self::FixedAddress | Self::InvalidRequest | Self::Static
        )
    }

    fn step(self, pods: &str) -> Step {
        let why = match self {
            Self::VirtualMachine => {
                let text = format!(
                    "do not delete {pods}, because that would stop a virtual machine or \
                     disconnect its disks"
                );
                return Step::see(text, runbooks::VMS);
            }
            Self::NoTunnelPool => {
                let text = format!(
                    "do not delete {pods} yet, because a replacement pod may be unreachable from \
                     other nodes. First add a VXLAN pool that allows tunnels"
                );
                return Step::see(text, runbooks::TUNNEL_POOL);
            }
            Self::NewPodsWait => {
                let text =
                    format!("do not delete {pods} yet. First find out why new pods cannot start");
                return Step::run(text, Command::ipamctl("stuck"));
            }
            Self::FixedAddress => "the ipAddrs or ipAddrsNoIpam annotation must be changed first",
            Self::InvalidRequest => "an annotation would prevent the replacement pod from starting",
            Self::Static => {
                "kubectl can delete only the mirror pod of a static pod, which keeps running"
            }
            Self::NodeNotReady => "a node that is not ready would block the replacement pod",
            Self::NoRoom => "a replacement pod would not get an address",
            Self::OwnsExternalAddress => {
                "the deletion would free the address of a node or Service, which must be reserved \
                 first"
            }
            Self::OwnsSharedAddress => {
                "the deletion would free an address that another pod or tunnel also uses"
            }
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
pub(crate) struct Successors<'a> {
    facts: Facts<'a>,
    requests: Requests<'a>,
    /// The cluster in which the successors start.
    trial: Trial<'a>,
    usual: Vec<Family>,
    survey: RefCell<Survey>,
    groups: BTreeMap<PodId, &'a PodGroup>,
    replicas: BTreeMap<Owner<'a>, Vec<PodId>>,
    waiting: BTreeMap<Owner<'a>, Vec<PodId>>,
    pub(super) data_workloads: DataWorkloads<'a>,
    /// The addresses of nodes and Services that a pod would get if they were free.
    external: BTreeSet<IpAddr>,
    tunnels: TunnelNeeds,
    without_tunnel: BTreeSet<(NodeId, Family)>,
    /// Whether IPAM refuses a pod for which the copy has room, as when a file on its node names a deleted pool.
    is_copy_wrong: bool,
}

fn owner_of(group: &PodGroup) -> Option<Owner<'_>> {
    let workload = group.workload.as_ref().filter(|w| !w.name.is_empty())?;
    Some((&group.namespace, workload))
}

impl<'a> Successors<'a> {
    pub(crate) fn new(facts: &Facts<'a>, requests: Requests<'a>, trial: Trial<'a>) -> Self {
        let mut groups = BTreeMap::new();
        let mut replicas = BTreeMap::<_, Vec<_>>::new();
        for (pod, group) in requests.pod_groups(facts.cache) {
            groups.insert(pod, group);
            if let Some(owner) = owner_of(group) {
                replicas.entry(owner).or_default().push(pod);
            }
        }
        let tunnels = TunnelNeeds::new(facts.pools);
        let copy = trial.copy();
        let mut all = Self {
            facts: *facts,
            requests,
            usual: usual_families(facts),
            groups,
            replicas,
            waiting: BTreeMap::new(),
            data_workloads: DataWorkloads::new(&requests.dump.requests),
            external: trial.unreserved_external_addresses(copy.pool_rows()),
            without_tunnel: nodes_without_tunnel(facts, copy.pool_rows(), &tunnels.modes),
            survey: copy.survey(trial.now()).into(),
            trial,
            tunnels,
            is_copy_wrong: false,
        };
        for pod in waiting_pods(facts, requests) {
            if let Some(owner) = all.workload(pod.id) {
                all.waiting.entry(owner).or_default().push(pod.id);
            }
            let is_refusal = |error| is_ipam_error(error) && other_network(error).is_none();
            all.is_copy_wrong = all.is_copy_wrong
                || pod.failure().is_some_and(is_refusal)
                    && matches!(pod.request, Ok(PodRequest::Any { .. }))
                    && all.other_ipam(pod.id).is_none()
                    && all.lack(pod.id, 1).is_none();
        }
        all
    }

    pub(super) fn workload(&self, pod: PodId) -> Option<Owner<'a>> {
        owner_of(self.groups.get(&pod)?)
    }

    pub(crate) fn replicas(&self, namespace: &'a str, workload: &'a Workload) -> &[PodId] {
        self.replicas
            .get(&(namespace, workload))
            .map_or(&[], Vec::as_slice)
    }

    /// Returns whether a pod keeps data, or belongs to a workload that does.
    pub(super) fn keeps_data(&self, pod: PodId) -> bool {
        let (namespace, name) = self.facts.cache.pod_name(pod);
        keeps_data(&self.requests.dump.requests, namespace, name)
            || self
                .workload(pod)
                .is_some_and(|(_, workload)| self.data_workloads.contains(namespace, workload))
    }

    fn is_down(&self, pod: PodId) -> bool {
        let (namespace, name) = self.facts.cache.pod_name(pod);
        is_down_with_data(&self.requests.dump.requests, namespace, name)
    }

    /// Returns the Deployment or ReplicaSet of a pod that keeps data, if none of its other pods is
    /// running. Several running pods already share their data, and a terminating pod already has
    /// its replacement.
    pub(super) fn workload_with_single_writer(&self, pod: PodId) -> Option<&'a Workload> {
        let (namespace, workload) = self.workload(pod)?;
        let replaces_at_once =
            workload.is("apps", "Deployment") || workload.is("apps", "ReplicaSet");
        if !replaces_at_once || !self.keeps_data(pod) || self.is_terminating(pod) {
            return None;
        }
        // The new pod of a stuck rollout does not count, but replicas that are all down do.
        let is_down = self.is_down(pod);
        let is_peer = |other: &PodId| {
            *other != pod && self.is_running(*other) && (is_down || !self.is_down(*other))
        };
        let has_peer = self.replicas(namespace, workload).iter().any(is_peer);
        (!has_peer).then_some(workload)
    }

    pub(super) fn other_ipam(&self, pod: PodId) -> Option<OtherIpam> {
        self.facts.scope.of_node(self.facts.node_of(pod)?)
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
        let node = self.facts.node_of(pod);
        node.is_some_and(|node| self.facts.is_not_ready(node))
    }

    fn is_shared(&self, ip: IpAddr) -> bool {
        let cache = self.facts.cache;
        cache.reporters(ip).count() + cache.node_reporters(ip).len() > 1
    }

    /// Returns whether the end of a pod would let IPAM assign an address that somebody else uses.
    fn owns_shared_address(&self, pod: PodId) -> bool {
        let is_own = |ip: &&IpAddr| {
            self.facts
                .cache
                .allocations_at(**ip)
                .any(|(_, _, slot)| slot.class() == OwnerClass::Pod(pod))
        };
        self.facts.pod(pod).is_some_and(|facts| {
            facts
                .ips
                .iter()
                .filter(is_own)
                .any(|ip| self.is_shared(*ip) && !self.facts.is_reserved((*ip).into()))
        })
    }

    /// Returns whether a pod is known to have no controller. A dump without any has left them out.
    pub(super) fn is_bare(&self, pod: PodId) -> bool {
        !self.replicas.is_empty()
            && self
                .groups
                .get(&pod)
                .is_some_and(|group| group.workload.is_none())
    }

    /// Returns the harm that the replacement of a pod would do. This is the guard of every step of
    /// `doctor` and `drain` that replaces a pod, once no address is [endangered](Trial::endangered).
    pub(crate) fn harm(&self, pod: PodId) -> Option<Obstacle> {
        if self.owns_shared_address(pod) {
            Some(Obstacle::OwnsSharedAddress)
        } else if self
            .facts
            .pod(pod)?
            .ips
            .iter()
            .any(|ip| self.external.contains(ip))
        {
            Some(Obstacle::OwnsExternalAddress)
        } else {
            self.may_lack_tunnel(pod).then_some(Obstacle::NoTunnelPool)
        }
    }

    /// Returns the first obstacle for a pod of a rollout whose caller has not found room for it.
    pub(crate) fn harm_or_lack(&self, pod: PodId) -> Option<Obstacle> {
        let lacks = || self.runs_on_known_node(pod) && self.lack(pod, 1).is_some();
        self.harm(pod)
            .or_else(|| lacks().then_some(Obstacle::NoRoom))
    }

    pub(super) fn is_terminating(&self, pod: PodId) -> bool {
        self.groups.get(&pod).is_some_and(|group| group.is_deleted)
    }

    /// Returns whether a pod is running. Its node counts as ready if a dump lacks the nodes.
    fn is_running(&self, pod: PodId) -> bool {
        let has_address = self.facts.pod(pod).is_some_and(|pod| !pod.ips.is_empty());
        let node = self.facts.node_of(pod);
        let has_node = node.is_some_and(|node| !self.facts.cache.node(node).is_absent());
        has_address && has_node && !self.is_terminating(pod) && !self.is_on_unready_node(pod)
    }

    fn runs_on_known_node(&self, pod: PodId) -> bool {
        let node = self.facts.node_of(pod);
        self.is_running(pod) && node.is_some_and(|node| self.facts.cache.node_facts(node).is_some())
    }

    /// Returns the addresses that the successors of all these pods together do not get. One takes a
    /// further address unless the old one returns to a pool that it can use. An address for which
    /// an annotation names pools is left out, because a drain may change that annotation first.
    /// What a pod is known to lack (`has_no_room`) always counts.
    pub(crate) fn shortfalls(
        &self,
        pods: BTreeSet<PodId>,
        has_no_room: impl Fn(PodId) -> bool,
    ) -> Vec<Shortfall> {
        let facts = &self.facts;
        let mut counts = BTreeMap::<_, usize>::new();
        for pod in pods.into_iter().filter(|pod| self.runs_on_known_node(*pod)) {
            let Some(PodRequest::Any { pools: named, .. }) = self.request(pod) else {
                continue;
            };
            for tight in self.needs(pod).into_iter().flatten() {
                let is_plain = named[index_of(tight.need.family)].is_empty();
                let is_lacking = has_no_room(pod) && tight.is_short_of(1);
                let takes_more = !self.returns_address(pod, &tight.room.pools);
                if is_lacking || is_plain && takes_more {
                    *counts.entry((tight.node, tight.need)).or_default() += usize::from(takes_more);
                }
            }
        }
        let mut placement = Placement::new(self.trial.copy(), Default::default(), self.trial.now());
        for ((node, need), count) in counts {
            // Pods that return their addresses need one between them.
            placement.pods(&Host::of(facts.cache, node), &[need], count.max(1));
        }
        placement.shortfalls
    }

    /// Returns whether the end of a pod lets one of these pools assign its address again.
    fn returns_address(&self, pod: PodId, pools: &[String]) -> bool {
        let facts = &self.facts;
        let cidrs = cidrs_of_pools(facts.pools, pools).unwrap_or_default();
        let returns = |ip: &IpAddr| {
            cidrs.iter().any(|cidr| cidr.contains(ip)) && !facts.is_reserved((*ip).into())
        };
        facts
            .pod(pod)
            .is_some_and(|pod| pod.ips.iter().any(returns))
    }

    pub(super) fn obstacle(&self, pod: PodId) -> Option<Obstacle> {
        let cache = self.facts.cache;
        let (Some(facts), Some(request)) = (self.facts.pod(pod), self.request(pod)) else {
            return Some(Obstacle::InvalidRequest);
        };
        let (_, name) = cache.pod_name(pod);
        let owner = self.workload(pod);
        let awaited = owner
            .filter(|(_, workload)| workload.kind == "StatefulSet")
            .map_or(std::slice::from_ref(&pod), |set| &self.replicas[&set]);
        let mut waiting = owner
            .and_then(|owner| self.waiting.get(&owner))
            .into_iter()
            .flatten();
        Some(match request {
            PodRequest::Unallocated(_) => Obstacle::FixedAddress,
            _ if facts.mirror => Obstacle::Static,
            _ if VmPod::classify(name, owner.map(|(_, workload)| workload)).is_some() => {
                Obstacle::VirtualMachine
            }
            PodRequest::Fixed(ips) if !ips.iter().all(|ip| self.can_be_requested(*ip)) => {
                Obstacle::FixedAddress
            }
            _ if awaited.iter().any(|pod| self.is_on_unready_node(*pod)) => Obstacle::NodeNotReady,
            _ if let Some(harm) = self.harm(pod) => harm,
            _ if self.is_copy_wrong || waiting.any(|other| *other != pod) => Obstacle::NewPodsWait,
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
        let checks_use = checks_use_of_fixed_addresses(self.facts.calico);
        let has_pool =
            pool_for(ip, &pools).is_some_and(|pool| !checks_use || pool.pool.allows(Use::Workload));
        is_free && may_borrow && !self.is_shared(ip) && has_pool
    }

    /// Returns whether a rollout can replace a pod, as the last of so many.
    pub(super) fn can_roll(&self, pod: PodId, count: usize) -> bool {
        matches!(self.request(pod), Some(PodRequest::Any { .. }))
            && self.other_ipam(pod).is_none()
            && self.obstacle(pod).is_none()
            && self.lack(pod, count).is_none()
    }

    /// Returns whether the successor of a pod may use a VXLAN pool on a node without a tunnel.
    fn may_lack_tunnel(&self, pod: PodId) -> bool {
        if self.without_tunnel.is_empty() {
            return false;
        }
        let Some(node) = self.facts.node_of(pod) else {
            return false;
        };
        let is_cut_off = |family, pool: &String| {
            self.without_tunnel.contains(&(node, family)) && self.tunnels.modes.vxlan.contains(pool)
        };
        if let Some(PodRequest::Fixed(ips)) = self.request(pod) {
            return ips.iter().any(|ip| {
                let family = Family::of_ip(*ip);
                let pools = enabled(self.facts.pools, family);
                pool_for(*ip, &pools).is_some_and(|pool| is_cut_off(family, &pool.name))
            });
        }
        self.needs(pod).into_iter().flatten().any(|tight| {
            let mut pools = tight.room.pools.iter();
            pools.any(|pool| is_cut_off(tight.need.family, pool))
        })
    }

    /// Returns the need that the successor of a pod may not meet, as the last of so many.
    pub(super) fn lack(&self, pod: PodId, count: usize) -> Option<Tight> {
        self.needs(pod)?.find(|tight| tight.is_short_of(count))
    }

    /// Returns the families that the successor of a pod gets unless an annotation chooses. Windows
    /// nodes have their own CNI configuration, of which only the pod's addresses tell.
    fn families(&self, pod: PodId, host: &Host) -> Vec<Family> {
        let ips = self.facts.pod(pod).map_or(&[][..], |pod| &pod.ips[..]);
        let has = |family: &Family| ips.iter().any(|ip| Family::of_ip(*ip) == *family);
        let mut families = self.usual.clone();
        if host.windows && families.iter().any(has) {
            families.retain(has);
        }
        families
    }

    /// Returns each need of the successor of a pod, with its room on the same node.
    fn needs(&self, pod: PodId) -> Option<impl Iterator<Item = Tight>> {
        let facts = &self.facts;
        let node = facts
            .node_of(pod)
            .filter(|_| self.other_ipam(pod).is_none())?;
        let group = self.groups.get(&pod)?;
        let labels = self.requests.dump.namespaces.get(&group.namespace);
        let host = Host::of(facts.cache, node);
        let families = self.families(pod, &host);
        let needs = Need::of_families(&self.request(pod)?, &families, |family, entries| {
            let naming = Naming::of_pod(facts, &group.namespace, Some(group), family, entries);
            Need::named_in(
                facts.pools,
                family,
                relevant_labels(facts.pools, labels),
                naming,
            )
        });
        Some(needs.into_iter().map(move |need| {
            let need = self.trial.redirected(&need);
            let room = need.room(&mut self.survey.borrow_mut(), &host);
            Tight { node, need, room }
        }))
    }

    /// Returns the needs of those tunnels that may get no address in place of their present one.
    pub(super) fn tunnels_without_room(&self, tunnels: &[(NodeId, IpAddr)]) -> Vec<Tight> {
        let cache = self.facts.cache;
        let lack = |&(node, ip): &(NodeId, IpAddr)| {
            let host = Host::of(cache, node);
            let need = cache
                .node_facts(node)
                .and_then(|facts| facts.tunnels.iter().find(|reported| reported.ip == ip))
                .and_then(|reported| self.tunnels.get(&host, reported.tunnel.into()))
                .unwrap_or_else(|| Need::of_tunnel(Family::of_ip(ip), Vec::new()));
            let room = need.room(&mut self.survey.borrow_mut(), &host);
            (room.total() < tunnels.len() as u128).then_some(Tight { node, need, room })
        };
        tunnels.iter().filter_map(lack).collect()
    }
}
