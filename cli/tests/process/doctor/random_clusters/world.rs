//! A cluster in memory: Calico's objects in a store, and the kubelets and calico-nodes that assign
//! addresses from it with the library.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use chrono::TimeDelta;
use futures::executor::block_on;
use ipam::clock::SimClock;
use ipam::handle_ids::Tunnel;
use ipam::mem::StoredKind;
use ipam::model::{
    AffinityKind, BlockKind, ConfigKind, HandleKind, NodeKind, PoolKind, ReservationKind,
};
use ipam::{
    Attrs, AutoAssign, Error, Family, HandleId, Ipam, MemStore, Table, Time, Use, handle_ids,
};
use ipam_objects::ApiGroup;
use ipam_objects::wire::{Wire, decode, encode};
use ipam_tests::lab::start;
use ipnet::IpNet;
use serde_json::{Value, json};

use super::record::{Controller, NAMESPACE, Node, Pod, Record, Sandbox};

pub const GROUP: ApiGroup = ApiGroup::V1;
/// Blocks have eight addresses.
pub const BLOCK_BITS: u8 = 3;
/// Longer than a pod counts as starting, and than any guard waits.
const A_WHILE: TimeDelta = TimeDelta::minutes(20);
/// More addresses than the pools of a family have.
const ALL: usize = 2000;

pub struct World {
    pub store: MemStore,
    pub record: Record,
    pub now: Time,
    /// Whether Calico is so new that a node takes over the empty blocks of others.
    pub takes_over: bool,
    /// Makes names and IDs unique.
    serial: u32,
}

/// What the nodes would get if each alone asked for all that it can get.
pub struct Prospect {
    /// For each node, the number of pods that would get addresses which nobody uses.
    pub room: BTreeMap<String, usize>,
    /// The number of unused addresses that the nodes would get, summed over nodes and families.
    pub addresses: usize,
    /// The addresses in use that would be handed out.
    pub endangered: BTreeSet<IpAddr>,
}

pub struct EnabledPool {
    pub name: String,
    pub cidr: IpNet,
    pub block_size: u8,
}

impl EnabledPool {
    pub fn has_block(&self, block: IpNet) -> bool {
        self.cidr.contains(&block) && block.prefix_len() == self.block_size
    }

    /// Returns whether each of the pools would create blocks over those of the other.
    pub fn collides_with(&self, other: &Self) -> bool {
        let overlaps = self.cidr.contains(&other.cidr) || other.cidr.contains(&self.cidr);
        overlaps && self.block_size != other.block_size
    }
}

fn copy_rows<K: StoredKind>(from: &MemStore, to: &MemStore) {
    for row in from.rows::<K>() {
        to.put(row, false);
    }
}

impl Clone for World {
    fn clone(&self) -> Self {
        let store = MemStore::new();
        copy_rows::<AffinityKind>(&self.store, &store);
        copy_rows::<BlockKind>(&self.store, &store);
        copy_rows::<ConfigKind>(&self.store, &store);
        copy_rows::<HandleKind>(&self.store, &store);
        copy_rows::<NodeKind>(&self.store, &store);
        copy_rows::<PoolKind>(&self.store, &store);
        copy_rows::<ReservationKind>(&self.store, &store);
        Self {
            store,
            record: self.record.clone(),
            ..*self
        }
    }
}

fn attrs(entries: &[(&str, &str)]) -> Attrs {
    let entries = entries.iter();
    entries.map(|&(k, v)| (k.into(), v.into())).collect()
}

impl World {
    pub fn new(record: Record, takes_over: bool) -> Self {
        Self {
            store: MemStore::new(),
            record,
            now: start(),
            takes_over,
            serial: 0,
        }
    }

    /// Returns the library. For an older Calico its clock stands still, so that no claim of a block
    /// becomes old enough to be taken over.
    pub fn ipam(&self) -> Ipam<MemStore, SimClock> {
        let now = if self.takes_over { self.now } else { start() };
        Ipam::new(self.store.clone(), SimClock::new(now))
    }

    pub fn unique(&mut self, prefix: &str) -> String {
        self.serial += 1;
        format!("{prefix}{}", self.serial)
    }

    /// Stores an object, in place of one with the same name.
    pub fn put<K: Wire + StoredKind>(&self, object: &Value) -> Result<(), String> {
        let fields = object.as_object().cloned().unwrap_or_default();
        let decoded = decode::<K>(fields, GROUP).map_err(|e| e.to_string())?;
        self.store.put(decoded.row, false);
        Ok(())
    }

    pub fn add_pool(&self, name: &str, cidr: IpNet, disabled: bool) {
        self.add_pool_with_blocks(name, cidr, disabled, BLOCK_BITS);
    }

    /// Stores a pool whose blocks have so many bits for hosts.
    pub fn add_pool_with_blocks(&self, name: &str, cidr: IpNet, disabled: bool, block_bits: u8) {
        let has_tunnels = self.record.has_overlay && Family::of(cidr) == Family::V4;
        let pool = json!({"apiVersion": GROUP.api_version(), "kind": "IPPool",
            "metadata": {"name": name},
            "spec": {"cidr": cidr, "blockSize": cidr.max_prefix_len() - block_bits,
                "disabled": disabled, "vxlanMode": if has_tunnels { "Always" } else { "Never" }}});
        self.put::<PoolKind>(&pool).expect("a pool");
    }

    pub fn has_pool(&self, name: &str) -> bool {
        self.store.peek::<PoolKind>(&name.to_owned()).is_some()
    }

    /// Returns whether the pool existed.
    pub fn delete_pool(&mut self, name: &str) -> bool {
        let Some((row, _)) = self.store.peek::<PoolKind>(&name.to_owned()) else {
            return false;
        };
        self.store.take::<PoolKind>(&row.key);
        self.record.deleted_pools.extend(row.value.cidr.ok());
        true
    }

    /// Returns the ranges of all pools, enabled or not.
    pub fn pools(&self) -> Vec<IpNet> {
        let rows = self.store.rows::<PoolKind>().into_iter();
        rows.filter_map(|row| row.value.cidr.ok()).collect()
    }

    pub fn is_in_enabled_pool(&self, ip: IpAddr) -> bool {
        let pools = self.enabled_pools();
        pools.iter().any(|pool| pool.cidr.contains(&ip))
    }

    /// Returns the pools that are not disabled.
    pub fn enabled_pools(&self) -> Vec<EnabledPool> {
        let rows = self.store.rows::<PoolKind>().into_iter();
        rows.filter(|row| !row.value.disabled)
            .map(|row| EnabledPool {
                name: row.key,
                cidr: row.value.cidr.expect("a range"),
                block_size: row.value.block_size,
            })
            .collect()
    }

    pub fn is_reserved(&self, ip: IpAddr) -> bool {
        let rows = self.store.rows::<ReservationKind>();
        rows.iter().any(|row| row.value.set().ranges().contains(ip))
    }

    /// Returns the ranges of all blocks.
    pub fn blocks(&self) -> Vec<IpNet> {
        let rows = self.store.rows::<BlockKind>();
        rows.iter().map(|row| row.key.net()).collect()
    }

    pub fn add_node(&mut self, name: &str, addresses: Vec<IpAddr>) {
        let node = ipam::model::Node {
            labels: BTreeMap::new(),
        };
        block_on(Table::<NodeKind>::create(&self.store, &name.into(), node)).expect("created");
        self.record.nodes.push(Node {
            name: name.into(),
            addresses,
            tunnel: None,
            pod_cidrs: Vec::new(),
        });
    }

    /// Schedules a pod, and returns its name.
    pub fn add_pod(&mut self, node: &str) -> String {
        self.add_pod_of(None, node)
    }

    pub fn add_pod_of(&mut self, controller: Option<Controller>, node: &str) -> String {
        let name = match &controller {
            Some(Controller::Machine(machine)) => self.unique(&format!("virt-launcher-{machine}-")),
            _ => self.unique("pod-"),
        };
        self.add_named_pod(&name, controller, node);
        name
    }

    pub fn add_named_pod(&mut self, name: &str, controller: Option<Controller>, node: &str) {
        self.record.pods.push(Pod {
            name: name.into(),
            node: node.into(),
            created: self.now,
            controller,
            sandbox: None,
            dead_sandbox: None,
            is_crashing: false,
        });
    }

    /// Removes a pod without a call of the network plugin.
    pub fn lose_pod(&mut self, name: &str) -> Option<Pod> {
        let at = self.record.pods.iter().position(|pod| pod.name == name)?;
        Some(self.record.pods.remove(at))
    }

    /// Deletes a pod, and releases its addresses.
    pub fn end_pod(&mut self, name: &str) -> Option<Pod> {
        let pod = self.lose_pod(name)?;
        if let Some(sandbox) = &pod.sandbox {
            self.release(&handle_ids::pod("", &sandbox.container));
        }
        Some(pod)
    }

    /// Deletes a pod, whose controller schedules another one on the same node. Returns its name.
    pub fn replace_pod(&mut self, name: &str) -> Option<String> {
        let pod = self.end_pod(name)?;
        Some(self.add_pod_of(pod.controller, &pod.node))
    }

    fn release(&self, handle: &str) {
        match block_on(self.ipam().release_by_handle(&HandleId::new(handle))) {
            Ok(_) | Err(Error::HandleNotFound(_)) => {}
            Err(e) => panic!("{handle} is not released: {e}"),
        }
    }

    /// Returns the addresses that a request gets; none if it is refused.
    fn assign(&self, request: &AutoAssign) -> Vec<IpAddr> {
        let Ok(got) = block_on(self.ipam().auto_assign(request)) else {
            return Vec::new();
        };
        let families = [got.v4, got.v6].into_iter().flatten();
        families.flat_map(|f| f.ips).map(|ip| ip.addr()).collect()
    }

    /// Lets the kubelet try to set up the sandbox of a waiting pod. Returns whether the pod runs.
    pub fn start(&mut self, name: &str) -> bool {
        let node = &self.record.pod(name).expect("a pod").node;
        let outage = self.record.outage.as_ref();
        if self.record.is_locked || outage.is_some_and(|outage| outage.node == *node) {
            return false;
        }
        if self.record.delays.contains_key(name) {
            return false;
        }
        self.serial += 1;
        let container = format!("{:064x}", self.serial);
        let Pod {
            node, controller, ..
        } = self.record.pod(name).expect("a pod");
        let time = self.now.format("%Y-%m-%d %H:%M:%S +0000 UTC").to_string();
        let mut handle = handle_ids::pod("", &container);
        let mut owner = vec![
            ("namespace", NAMESPACE),
            ("pod", name),
            ("node", node),
            ("timestamp", &time),
        ];
        if let Some(Controller::Machine(machine)) = controller {
            handle = handle_ids::vm("", NAMESPACE, machine).expect("a name");
            owner.extend([("vmi-name", machine.as_str()), ("vm-name", machine)]);
        }
        let count = |family| usize::from(self.record.families.contains(&family));
        let request = AutoAssign::new(node, Use::Workload)
            .v4(count(Family::V4))
            .v6(count(Family::V6))
            .handle(&handle)
            .attrs(attrs(&owner))
            .all_or_nothing();
        let addresses = match block_on(self.ipam().ips_by_handle(&handle)).expect("read") {
            // Calico hands the addresses of a machine on only in enabled pools.
            Some(kept) => kept
                .into_iter()
                .filter(|ip| self.is_in_enabled_pool(*ip))
                .collect(),
            None => self.assign(&request),
        };
        if addresses.len() < self.record.families.len() {
            self.release(&handle_ids::pod("", &container));
            return false;
        }
        let pod = self.record.pods.iter_mut().find(|pod| pod.name == name);
        pod.expect("a pod").sandbox = Some(Sandbox {
            container,
            addresses,
        });
        true
    }

    /// Returns the pools from which every calico-node takes the address of its VXLAN tunnel.
    pub fn tunnel_pools(&self) -> Vec<IpNet> {
        let mut rows = self.store.rows::<PoolKind>();
        rows.retain(|row| {
            !row.value.disabled
                && row.value.allows(Use::Tunnel)
                && row.value.node_selector != "!all()"
                && encode(row, GROUP)["spec"]["vxlanMode"] == "Always"
        });
        rows.into_iter().filter_map(|r| r.value.cidr.ok()).collect()
    }

    /// Does what calico-node does when it starts: it keeps a tunnel address that the Node reports,
    /// that is allocated to it and that lies in one of its pools, and otherwise takes another one.
    pub fn start_calico_node(&mut self, name: &str) {
        let pools = self.tunnel_pools();
        let handle = handle_ids::tunnel(Tunnel::VxlanV4, name);
        let allocated = block_on(self.ipam().ips_by_handle(&handle)).expect("read");
        if let Some(ip) = self.record.node(name).and_then(|node| node.tunnel)
            && allocated.is_some_and(|all| all.contains(&ip))
            && pools.iter().any(|pool| pool.contains(&ip))
        {
            return;
        }
        self.release(&handle);
        if pools.is_empty() {
            return self.set_tunnel(name, None);
        }
        let request = AutoAssign::new(name, Use::Tunnel)
            .v4(1)
            .pools(Family::V4, &pools)
            .handle(&handle)
            .attrs(attrs(&[("node", name), ("type", "vxlanTunnelAddress")]));
        self.set_tunnel(name, self.assign(&request).pop());
    }

    pub fn set_tunnel(&mut self, name: &str, tunnel: Option<IpAddr>) {
        let node = self.record.nodes.iter_mut().find(|node| node.name == name);
        node.expect("a node").tunnel = tunnel;
    }

    /// Lets a while pass, in which all tunnels and pods that lack an address ask for one.
    /// calico-node also follows the changes of pools without a restart.
    pub fn settle(&mut self) {
        let pools = self.tunnel_pools();
        let is_offered = |ip: IpAddr| pools.iter().any(|pool| pool.contains(&ip));
        for _ in 0..2 {
            for node in self.record.nodes.clone() {
                if !node.tunnel.is_some_and(is_offered) {
                    self.start_calico_node(&node.name);
                }
            }
            for name in self.record.waiting() {
                self.start(&name);
            }
            self.now += A_WHILE;
        }
    }

    /// Lets each node take all that it can get, each in a copy of its own.
    pub fn prospect(&self) -> Prospect {
        let users = self.record.users();
        let mut room = BTreeMap::new();
        let mut addresses = 0;
        let mut endangered = BTreeSet::new();
        for node in &self.record.nodes {
            let copy = self.clone();
            let mut pods = usize::MAX;
            for family in &self.record.families {
                let request = AutoAssign::new(&node.name, Use::Workload);
                let request = match family {
                    Family::V4 => request.v4(ALL),
                    Family::V6 => request.v6(ALL),
                };
                let got = copy.assign(&request).into_iter();
                let (used, unused): (Vec<_>, Vec<_>) = got.partition(|ip| users.contains_key(ip));
                endangered.extend(used);
                pods = pods.min(unused.len());
                addresses += unused.len();
            }
            room.insert(node.name.clone(), pods);
        }
        let assigned = self.record.assigned().into_iter().map(|(ip, _)| ip);
        endangered.extend(assigned.filter(|ip| self.is_claimed_again(*ip)));
        Prospect {
            room,
            addresses,
            endangered,
        }
    }

    /// Returns how many addresses the pods and the tunnels of all nodes could get together.
    pub fn joint_room(&self) -> usize {
        let copy = self.clone();
        let for_tunnels = self.tunnel_pools();
        let mut requests = Vec::new();
        for node in &self.record.nodes {
            let of_pods = || AutoAssign::new(&node.name, Use::Workload);
            requests.extend([of_pods().v4(ALL), of_pods().v6(ALL)]);
            if !for_tunnels.is_empty() {
                let of_tunnel = AutoAssign::new(&node.name, Use::Tunnel).v4(ALL);
                requests.push(of_tunnel.pools(Family::V4, &for_tunnels));
            }
        }
        requests.iter().map(|all| copy.assign(all).len()).sum()
    }

    /// Returns whether Calico's plugin would claim a block around an address, over an existing one.
    /// It looks up a block by its exact range, whereas the library avoids all that overlap.
    fn is_claimed_again(&self, ip: IpAddr) -> bool {
        if self.is_reserved(ip) {
            return false;
        }
        let blocks = self.blocks();
        let pools = self.store.rows::<PoolKind>().into_iter();
        let mut pools = pools.map(|row| row.value).filter(|pool| !pool.disabled);
        pools.any(|pool| {
            if !pool.cidr.is_ok_and(|cidr| cidr.contains(&ip)) {
                return false;
            }
            let claimed = IpNet::new(ip, pool.block_size).expect("a prefix").trunc();
            let overlaps = |block: &IpNet| block.contains(&claimed) || claimed.contains(block);
            !blocks.contains(&claimed) && blocks.iter().any(overlaps)
        })
    }
}
