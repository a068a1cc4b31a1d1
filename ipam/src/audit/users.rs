//! Answers who uses an address, for the consistency check, `ipamctl explain` and the simulation of
//! suggested steps.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use ipam_accounting::facts::Lookup;
use ipam_accounting::{Evidence as _, Inventory};

use super::scope::IpamScope;

/// A user of an address. Pods and Services are named `namespace/name`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AddressUser<'a> {
    /// A pod, which may run a virtual machine.
    Pod(&'a str),
    /// A tunnel interface of this node.
    Tunnel(&'a str),
    /// The node itself.
    Node(&'a str),
    /// A Service that has the address as its cluster IP.
    ClusterIp(&'a str),
    /// A Service whose load balancer got the address from another provider than Calico.
    LoadBalancer(&'a str),
}

impl<'a> AddressUser<'a> {
    /// Returns the name of the pod, node or Service.
    pub fn name(self) -> &'a str {
        match self {
            Self::Pod(name)
            | Self::Tunnel(name)
            | Self::Node(name)
            | Self::ClusterIp(name)
            | Self::LoadBalancer(name) => name,
        }
    }

    /// Returns whether IPAM never allocates an address to this user.
    pub fn is_external(self) -> bool {
        match self {
            Self::Pod(_) | Self::Tunnel(_) => false,
            Self::Node(_) | Self::ClusterIp(_) | Self::LoadBalancer(_) => true,
        }
    }
}

impl fmt::Display for AddressUser<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pod(name) => write!(f, "pod {name}"),
            Self::Tunnel(name) | Self::Node(name) => write!(f, "node {name}"),
            Self::ClusterIp(name) | Self::LoadBalancer(name) => write!(f, "Service {name}"),
        }
    }
}

/// The users of all addresses of a cluster.
#[derive(Clone, Debug)]
pub struct AddressUsers<'a> {
    cluster: &'a Inventory,
    /// The nodes and Services, for which the cache has no index by address.
    external: BTreeMap<IpAddr, Vec<AddressUser<'a>>>,
}

impl<'a> AddressUsers<'a> {
    /// Indexes the addresses of the nodes and Services of a cluster.
    pub fn new(cluster: &'a Inventory, scope: &IpamScope) -> Self {
        let mut external = BTreeMap::<IpAddr, Vec<AddressUser<'a>>>::new();
        let mut add = |ip: &IpAddr, user| external.entry(*ip).or_default().push(user);
        // A virtual node reports the address of the pod that runs it.
        for node in cluster.live_nodes().filter(|node| !scope.is_virtual(*node)) {
            let facts = cluster.node_facts(node);
            for ip in facts.iter().flat_map(|facts| &facts.host.addresses) {
                add(ip, AddressUser::Node(cluster.node_text(node)));
            }
        }
        for (name, service) in cluster.services().iter() {
            for ip in &service.cluster_ips {
                add(ip, AddressUser::ClusterIp(name));
            }
            for ip in &service.ingress {
                if !is_allocated_to_service(cluster, *ip) {
                    add(ip, AddressUser::LoadBalancer(name));
                }
            }
        }
        Self { cluster, external }
    }

    /// Returns the users of an address, sorted by kind and name.
    pub fn at(&self, ip: IpAddr) -> Vec<AddressUser<'a>> {
        let cluster = self.cluster;
        let mut users = self.external.get(&ip).cloned().unwrap_or_default();
        for pod in cluster.reporters(ip) {
            // The status of a terminating pod keeps its address after the network was removed.
            let has_lost_network =
                matches!(cluster.pod(pod), Lookup::Seen(facts) if facts.finished_from.is_some());
            if !has_lost_network {
                users.push(AddressUser::Pod(cluster.pod_text(pod)));
            }
        }
        for node in cluster.node_reporters(ip) {
            users.push(AddressUser::Tunnel(cluster.node_text(*node)));
        }
        users.sort_unstable();
        users.dedup();
        users
    }

    /// Returns the addresses of nodes and Services in ascending order, each with its user.
    pub fn external(&self) -> impl Iterator<Item = (IpAddr, AddressUser<'a>)> {
        self.external
            .iter()
            .flat_map(|(ip, users)| users.iter().map(|user| (*ip, *user)))
    }

    /// Returns the addresses that pods or tunnels report and that have no allocation, in no
    /// particular order. An address may appear twice.
    pub fn unallocated(&self) -> impl Iterator<Item = IpAddr> {
        let of_pods = self.cluster.reported().map(|(ip, _)| ip);
        let of_tunnels = self.cluster.reported_by_nodes().map(|(ip, _)| ip);
        of_pods
            .chain(of_tunnels)
            .filter(|ip| self.cluster.allocations_at(*ip).next().is_none())
    }
}

fn is_allocated_to_service(cluster: &Inventory, ip: IpAddr) -> bool {
    cluster
        .allocations_at(ip)
        .any(|(_, _, slot)| cluster.service_text(slot).is_some())
}
