//! Whom a change can harm: those who use an address that no allocation of their own protects, and
//! the pods that need room.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam::adopt::Adoption;
use ipam::audit::{AddressUser, AddressUsers};
use ipam::capacity::Capacity;
use ipam::pools::Family;
use ipam::selector::Labels;
use ipam_accounting::facts::NodeId;
use ipam_inspect::adoption::{Unadoptable, UserKind, case_in_any_pool};
use ipam_objects::requests::{PodRequest, RequestAnnotations};
use ipnet::IpNet;

use super::Change;
use crate::Facts;
use crate::naming::Naming;
use crate::need::{Need, index_of, usual_families};
use crate::pending::nodes_of_waiting_pods;
use crate::placement::FAMILIES;
use crate::room::WaitingTunnels;

/// What keeps IPAM from assigning the address of a user.
#[derive(Clone, Debug)]
pub(crate) enum Protection {
    Adoption(Adoption),
    Reservation,
    /// The address is that of a node or Service. Their network has further ones that nobody knows
    /// yet, so no pool is opened over it.
    Nothing,
}

/// Somebody who uses an address.
#[derive(Clone, Debug)]
pub(crate) struct User {
    /// Such as `pod shop/web` or `node a`.
    pub name: String,
    pub protection: Protection,
    pub is_node: bool,
    /// Whether the protection is an adoption that only the cache predicts.
    is_unconfirmed: bool,
}

impl User {
    pub(crate) fn can_be_protected(&self) -> bool {
        !matches!(self.protection, Protection::Nothing)
    }
}

/// The cluster before all changes, which the clones of a trial share.
pub(super) struct Subject<'a> {
    pub facts: Facts<'a>,
    pub capacity: &'a Capacity,
    pub tunnels: WaitingTunnels<'a>,
    /// The changes that protect the addresses in use. Each shortage may ask for them.
    pub protection: OnceCell<Vec<Change>>,
    users: OnceCell<BTreeMap<IpAddr, User>>,
    needs: OnceCell<BTreeMap<Need, BTreeSet<NodeId>>>,
}

impl<'a> Subject<'a> {
    pub(super) fn new(facts: Facts<'a>, capacity: &'a Capacity) -> Self {
        Self {
            facts,
            capacity,
            tunnels: WaitingTunnels::new(&facts, capacity),
            protection: OnceCell::new(),
            users: OnceCell::new(),
            needs: OnceCell::new(),
        }
    }

    pub(super) fn users(&self) -> &BTreeMap<IpAddr, User> {
        self.users.get_or_init(|| users(&self.facts))
    }

    /// Returns whether all pods were read whose addresses the simulation adopts.
    pub(super) fn are_pods_read(&self) -> bool {
        !self.users().values().any(|user| user.is_unconfirmed)
    }

    /// Returns the users of addresses in these ranges.
    pub(super) fn users_in(&self, nets: &[IpNet]) -> BTreeMap<IpAddr, &User> {
        let mut found = BTreeMap::new();
        for net in nets {
            let within = self.users().range(net.network()..=net.broadcast());
            found.extend(within.map(|(ip, user)| (*ip, user)));
        }
        found
    }

    /// Returns the nodes on which a pod, or a tunnel of a family, waits for an address, each with
    /// the number of such pods. A pod counts whatever it asks for.
    pub(super) fn waiting_by_node(&self, family: Family) -> BTreeMap<&'a str, usize> {
        let cache = self.facts.cache;
        let tunnels = self.tunnels.nodes.iter();
        let tunnels = tunnels.filter(|(_, of_tunnel)| *of_tunnel == family);
        let mut waiting: BTreeMap<_, _> = tunnels
            .map(|(node, _)| (cache.node_text(*node), 0))
            .collect();
        for node in nodes_of_waiting_pods(&self.facts) {
            if self.facts.scope.of_node(node).is_none() {
                *waiting.entry(cache.node_text(node)).or_default() += 1;
            }
        }
        waiting
    }

    /// Returns the needs of the next pods, each with the nodes on which it arises.
    pub(super) fn needs(&self) -> &BTreeMap<Need, BTreeSet<NodeId>> {
        self.needs.get_or_init(|| NextPods::new(&self.facts).all())
    }
}

fn users(facts: &Facts<'_>) -> BTreeMap<IpAddr, User> {
    let all = AddressUsers::new(facts.cache, facts.scope);
    let mut users: BTreeMap<IpAddr, User> = all
        .unallocated()
        .filter_map(|ip| Some((ip, pod_or_tunnel(facts, ip)?)))
        .collect();
    for (ip, external) in all.external() {
        let user = User {
            name: external.to_string(),
            protection: Protection::Nothing,
            is_node: matches!(external, AddressUser::Node(_)),
            is_unconfirmed: false,
        };
        users.insert(ip, user);
    }
    users
}

fn pod_or_tunnel(facts: &Facts<'_>, ip: IpAddr) -> Option<User> {
    let case = facts.case(ip, case_in_any_pool)?;
    let user = case.users.first()?;
    let protection = match (case.obstacle, &user.kind) {
        (Some(Unadoptable::StaleAnnotation | Unadoptable::StaleStatus), _) => return None,
        (Some(_), _) => Protection::Reservation,
        (None, UserKind::Tunnel(tunnel)) => {
            Protection::Adoption(Adoption::tunnel(ip, &user.node, *tunnel))
        }
        (None, UserKind::Pod(pod)) => {
            // In a trial, any handle will do that no other pod has.
            let handle = format!("adopted.{}.{}", pod.namespace, pod.name);
            Protection::Adoption(Adoption::pod(
                ip,
                &user.node,
                &pod.namespace,
                &pod.name,
                &handle,
            ))
        }
    };
    let name = user.to_string();
    Some(User {
        name,
        protection,
        is_node: false,
        is_unconfirmed: case.obstacle.is_none() && !case.are_pods_read(),
    })
}

/// Finds the pods that may start next: a successor of each pod, a pod of the namespace `default` on
/// each node, and a pod of each namespace on one node.
struct NextPods<'a> {
    facts: &'a Facts<'a>,
    usual: Vec<Family>,
    of_cni_config: [Option<Naming>; 2],
    /// Whether a pool selects namespaces. Otherwise, their pods have the same needs.
    do_labels_matter: bool,
    /// The nodes that Calico's IPAM serves.
    nodes: BTreeSet<NodeId>,
}

impl<'a> NextPods<'a> {
    fn new(facts: &'a Facts<'a>) -> Self {
        let nodes = facts.cache.live_nodes();
        let mut pools = facts.pools.iter();
        Self {
            facts,
            usual: usual_families(facts),
            of_cni_config: FAMILIES.map(|family| Naming::of_cni_config(facts, family)),
            do_labels_matter: pools.any(|row| !row.value.namespace_selector.is_empty()),
            nodes: nodes
                .filter(|n| facts.scope.of_node(*n).is_none())
                .collect(),
        }
    }

    fn all(&self) -> BTreeMap<Need, BTreeSet<NodeId>> {
        let mut all = BTreeMap::<Need, BTreeSet<NodeId>>::new();
        let mut add = |namespace: &str, pod: &RequestAnnotations, nodes: BTreeSet<NodeId>| {
            for need in self.needs(namespace, pod) {
                all.entry(need).or_default().extend(&nodes);
            }
        };
        let plain = RequestAnnotations::default();
        add("default", &plain, self.nodes.clone());
        if let Some(requests) = self.facts.requests {
            for namespace in requests.dump.namespaces.keys() {
                add(
                    namespace,
                    &plain,
                    self.nodes.iter().copied().take(1).collect(),
                );
            }
            for (group, names) in requests.dump.requests.groups() {
                let nodes = names.filter_map(|name| self.node_of(&group.namespace, name));
                add(&group.namespace, &group.annotations, nodes.collect());
            }
        }
        all
    }

    fn node_of(&self, namespace: &str, pod: &str) -> Option<NodeId> {
        let pod = self.facts.cache.pod_id(namespace, pod)?;
        self.facts
            .node_of(pod)
            .filter(|node| self.nodes.contains(node))
    }

    fn needs(&self, namespace: &str, pod: &RequestAnnotations) -> Vec<Need> {
        let dump = self.facts.requests.map(|requests| requests.dump);
        let inherited = dump.and_then(|dump| dump.requests.namespaces().get(namespace));
        let Ok(request @ PodRequest::Any { .. }) = pod.request(inherited) else {
            return Vec::new();
        };
        let labels = match dump.and_then(|dump| dump.namespaces.get(namespace)) {
            Some(labels) if self.do_labels_matter => labels.clone(),
            _ => Labels::new(),
        };
        Need::of_families(&request, &self.usual, |family, entries| {
            let entries = match &self.of_cni_config[index_of(family)] {
                Some(naming) if entries.is_empty() => &naming.entries,
                _ => entries,
            };
            Need::new(self.facts.pools, family, labels.clone(), entries)
        })
    }
}
