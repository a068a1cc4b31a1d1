//! What a narrow read asks for next, given the objects that it has.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::HandleId;
use ipam::model::PoolKind;
use ipam_accounting::facts::{Lookup, NodeId, OwnerClass, PodId};
use ipam_accounting::inventory::{BlockOwner, CachedBlock, Slot};
use ipam_accounting::{Evidence as _, Inventory};
use ipam_objects::update::ResourceKind;
use ipnet::IpNet;

use super::query::{Key, Kind, Query};
use super::{Excerpt, Subject, has_served_pod, is_in_use};

/// Host bits of a block of Calico's default size.
const USUAL_BITS: u8 = 6;
/// Host bits of the largest block that Calico permits.
const MOST_BITS: u8 = 12;
/// Number of pods that are tried to find one that Calico's IPAM has served.
const WITNESSES: usize = 3;

struct Plan<'a> {
    excerpt: &'a Excerpt,
    cache: &'a Inventory,
    /// CIDR and block size of each pool.
    pools: Vec<(IpNet, u8)>,
    open: BTreeSet<Query>,
    /// Pods whose addresses have been located. Each of these addresses leads to its pod again.
    located: BTreeSet<PodId>,
    /// Handles whose blocks have been asked for. Each address of a handle leads to it again.
    handles: BTreeSet<HandleId>,
}

/// Returns the queries for a subject that have not been answered; none if the read is complete.
pub(super) fn next(excerpt: &Excerpt, cache: &Inventory, subject: &Subject) -> BTreeSet<Query> {
    let pools = excerpt.rows::<PoolKind>(Kind::Watched(ResourceKind::Pool));
    let pools = pools.filter_map(|row| Some((row.value.cidr.ok()?, row.value.block_size)));
    let mut plan = Plan {
        excerpt,
        cache,
        pools: pools.collect(),
        open: BTreeSet::new(),
        located: BTreeSet::new(),
        handles: BTreeSet::new(),
    };
    match subject {
        Subject::Verdict(ip) => plan.verdict(*ip),
        Subject::Address(ip) => plan.address(*ip),
        Subject::Pod(namespace, name) => plan.pods(namespace.as_deref(), name),
        Subject::Node(name) => plan.node(name),
        Subject::Handle(id) => plan.handle(id),
        Subject::Name(name) => plan.name(name),
        Subject::Room(name) => plan.room(name),
    }
    plan.open
}

/// Returns the node on which an address is probably used.
fn place(block: &CachedBlock, slot: &Slot) -> Option<NodeId> {
    match block.owner {
        BlockOwner::Host(owner) => slot.node().or(Some(owner)),
        _ => slot.node(),
    }
}

impl Plan<'_> {
    fn want(&mut self, query: Query) {
        if !self.excerpt.answered.contains(&query) {
            self.open.insert(query);
        }
    }

    fn has(&self, query: &Query) -> bool {
        self.excerpt.answered.contains(query)
    }

    /// Finds the block of an address. A block outlives its pool, so its size may be any.
    fn locate(&mut self, ip: IpAddr) {
        if self.cache.blocks_with(ip).next().is_some() {
            return;
        }
        let all = IpNet::from(ip).prefix_len();
        let block = |length| Some(Query::block(IpNet::new(ip, length).ok()?.trunc()));
        let pools = self.pools.iter().filter(|(cidr, _)| cidr.contains(&ip));
        let mut likely: Vec<Query> = pools.filter_map(|(_, length)| block(*length)).collect();
        if likely.is_empty() {
            likely.extend(block(all - USUAL_BITS));
        }
        if likely.iter().all(|query| self.has(query)) {
            likely.extend((all - MOST_BITS..=all).filter_map(block));
        }
        likely.into_iter().for_each(|query| self.want(query));
    }

    /// Finds the blocks of the addresses that a pod reports. Those of other networks are in no pool.
    fn locate_all(&mut self, pod: PodId) {
        let Lookup::Seen(facts) = self.cache.pod(pod) else {
            return;
        };
        if !facts.vouches() || !self.located.insert(pod) {
            return;
        }
        for ip in facts.ips.iter() {
            if self.pools.iter().any(|(cidr, _)| cidr.contains(ip)) {
                self.locate(*ip);
            }
        }
    }

    fn pods_on(&mut self, node: Option<NodeId>) {
        if let Some(node) = node {
            self.want(Query::PodsOn(self.cache.node_text(node).into()));
        }
    }

    /// Reads the recorded node of an allocation, and its owner unless that is a pod.
    fn owner_but_pod(&mut self, slot: &Slot) {
        let cache = self.cache;
        if let Some(node) = slot.node() {
            self.want(Query::node(cache.node_text(node)));
        }
        if let OwnerClass::Vm(Some(vm)) = slot.class() {
            let (namespace, name) = cache.vm_name(vm);
            self.want(Query::object(ResourceKind::Vm, namespace, name));
            self.want(Query::object(ResourceKind::Vmi, namespace, name));
        }
        if let Some((namespace, name)) = cache.service_text(slot).and_then(|s| s.split_once('/')) {
            self.want(Query::Object(Key::new(Kind::Service, namespace, name)));
        }
    }

    fn owner(&mut self, slot: &Slot) {
        self.owner_but_pod(slot);
        if let OwnerClass::Pod(pod) = slot.class()
            && !matches!(self.cache.pod(pod), Lookup::Seen(_))
        {
            let (namespace, name) = self.cache.pod_name(pod);
            self.want(Query::object(ResourceKind::Pod, namespace, name));
        }
    }

    fn verdict(&mut self, ip: IpAddr) {
        let cache = self.cache;
        self.locate(ip);
        if let Some((_, block, slot)) = cache.allocations_at(ip).next() {
            self.owner(slot);
            if self.open.is_empty() && !is_in_use(cache, block, slot) {
                self.pods_on(place(block, slot));
            }
        }
    }

    fn address(&mut self, ip: IpAddr) {
        let cache = self.cache;
        self.locate(ip);
        for (_, block, slot) in cache.allocations_at(ip) {
            self.owner(slot);
            self.pods_on(place(block, slot));
            if let Some(handle) = slot.handle() {
                self.blocks_of_handle(&HandleId::new(cache.handle_text(handle)));
            }
        }
        cache.reporters(ip).for_each(|pod| self.locate_all(pod));
    }

    fn blocks_of_handle(&mut self, id: &HandleId) {
        if !self.handles.insert(id.clone()) {
            return;
        }
        self.want(Query::handle(id));
        let blocks = self.excerpt.handle(id).map(|row| row.value.blocks);
        for cidr in blocks.unwrap_or_default().into_keys() {
            self.want(Query::block(cidr.net()));
        }
    }

    fn handle(&mut self, id: &HandleId) {
        let cache = self.cache;
        self.blocks_of_handle(id);
        let members = cache.handle_id(id.as_str()).map(|id| cache.members(id));
        for at in members.unwrap_or_default() {
            if let Some((block, slot)) = cache.slot(*at) {
                self.address(block.ip(slot));
            }
        }
    }

    fn pods(&mut self, namespace: Option<&str>, name: &str) {
        let cache = self.cache;
        self.want(match namespace {
            Some(namespace) => Query::object(ResourceKind::Pod, namespace, name),
            None => Query::PodsNamed(name.into()),
        });
        let is_meant = |pod: PodId| {
            let found = cache.pod_name(pod);
            found.1 == name && namespace.is_none_or(|namespace| found.0 == namespace)
        };
        let pods: Vec<_> = cache
            .live_pods()
            .filter(|(pod, _)| is_meant(*pod))
            .collect();
        let [(pod, facts)] = pods[..] else { return };
        // What earlier sandboxes of the pod have left is in the blocks of its node.
        if let Some(node) = facts.node {
            self.host(cache.node_text(node));
        }
        let slots = cache.pod_allocations(pod).iter();
        let allocated = slots.filter_map(|at| cache.slot(*at));
        if !facts.host_network {
            for ip in facts.ips.iter() {
                self.address(*ip);
            }
        }
        for (block, slot) in allocated {
            self.address(block.ip(slot));
        }
    }

    /// Reads a node with its pods, affinities and blocks.
    fn host(&mut self, name: &str) {
        let cache = self.cache;
        let labelled = Query::Affinities(name.into());
        self.want(Query::node(name));
        self.want(Query::PodsOn(name.into()));
        if !self.has(&labelled) {
            return self.want(labelled);
        }
        let Some(node) = cache.node_id(name) else {
            return;
        };
        let mut owned = cache.owned_blocks(node);
        if cache.rows(node).next().is_none() || owned.any(|(b, _)| cache.row(node, b).is_none()) {
            self.want(Query::UnlabelledAffinities(name.into()));
        }
        for (cidr, _) in cache.rows(node) {
            self.want(Query::block(cidr));
        }
    }

    /// Reads who uses the addresses of a node whose pods are listed, and those that others have
    /// borrowed from it. Borrowers are read by name: they may be on dozens of nodes, and a server
    /// without consistent lists from its cache reads all pods from etcd for each node.
    fn users(&mut self, node: NodeId) {
        let cache = self.cache;
        let owned = cache
            .owned_blocks(node)
            .filter_map(|(_, id)| cache.block(id));
        let inside = owned.flat_map(|block| block.slots.iter().map(move |slot| (block, slot)));
        let named = cache
            .allocations_of(node)
            .map(|(_, block, slot)| (block, slot));
        for (block, slot) in inside.chain(named) {
            if place(block, slot) == Some(node) {
                self.owner_but_pod(slot)
            } else {
                self.owner(slot)
            }
        }
    }

    fn node(&mut self, name: &str) {
        let cache = self.cache;
        self.host(name);
        let Some(node) = cache.node_id(name) else {
            return;
        };
        self.users(node);
        // Addresses that are in none of the node's blocks are borrowed.
        if self.open.is_empty() {
            let pods = cache.live_pods().filter(|(_, pod)| pod.node == Some(node));
            pods.for_each(|(pod, _)| self.locate_all(pod));
            let tunnels = cache.node_facts(node).map(|facts| &facts.tunnels);
            for tunnel in tunnels.into_iter().flatten() {
                self.locate(tunnel.ip);
            }
        }
    }

    fn name(&mut self, name: &str) {
        let id = HandleId::new(name);
        self.want(Query::node(name));
        self.want(Query::handle(&id));
        if self.cache.has_node(name) {
            self.node(name);
        } else if self.excerpt.handle(&id).is_some() {
            self.handle(&id);
        } else if self.open.is_empty() {
            self.pods(None, name);
        }
    }

    fn room(&mut self, name: &str) {
        let cache = self.cache;
        self.want(Query::node(name));
        self.want(Query::PodsOn(name.into()));
        self.want(Query::All(ResourceKind::Namespace));
        if let Some(node) = cache.node_id(name) {
            self.users(node);
        }
        if self.open.is_empty() && cache.has_node(name) && !has_served_pod(cache) {
            let is_pod = |slot: &&Slot| matches!(slot.class(), OwnerClass::Pod(_));
            let blocks = cache.blocks();
            let slots = blocks.filter_map(|(_, block)| block.slots.iter().find(is_pod));
            slots.take(WITNESSES).for_each(|slot| self.owner(slot));
        }
    }
}
