//! Who really uses which address. The test keeps this record itself, and judges only by it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam::{Family, Time};
use ipnet::IpNet;

/// The namespace of all pods and Services.
pub const NAMESPACE: &str = "shop";
/// The pod with which `drain` proves that new pods start.
pub const PROBE: &str = "ipamctl-probe";

#[derive(Clone, Debug)]
pub struct Node {
    pub name: String,
    /// Its own addresses, one of each family.
    pub addresses: Vec<IpAddr>,
    pub tunnel: Option<IpAddr>,
    /// The ranges that Kubernetes has given it, which Calico's IPAM ignores.
    pub pod_cidrs: Vec<IpNet>,
}

#[derive(Clone, Debug)]
pub struct Pod {
    pub name: String,
    pub node: String,
    pub created: Time,
    pub controller: Option<Controller>,
    /// `None` while the pod waits.
    pub sandbox: Option<Sandbox>,
    /// A sandbox that a reboot has ended, and that the plugin has not removed.
    pub dead_sandbox: Option<Sandbox>,
    /// Whether its containers are in `CrashLoopBackOff`.
    pub is_crashing: bool,
}

/// What the Events show of a wait that has nothing to do with the network.
#[derive(Clone, Debug)]
pub enum Delay {
    EventsExpired,
    /// An Event with this reason keeps repeating.
    Event(String),
    /// The container runtime cannot create the sandbox.
    RuntimeError,
}

/// A failure of the network plugin on a node.
#[derive(Clone, Debug)]
pub struct Outage {
    pub node: String,
    pub since: Time,
}

/// What replaces a pod, if the dump shows that.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Controller {
    Deployment(String),
    /// A virtual machine, which keeps its addresses from one pod to the next.
    Machine(String),
}

#[derive(Clone, Debug)]
pub struct Sandbox {
    pub container: String,
    pub addresses: Vec<IpAddr>,
}

impl Pod {
    pub fn addresses(&self) -> &[IpAddr] {
        self.sandbox.as_ref().map_or(&[], |s| &s.addresses)
    }
}

#[derive(Clone, Debug)]
pub struct Service {
    pub name: String,
    pub addresses: Vec<IpAddr>,
}

#[derive(Clone, Debug, Default)]
pub struct Record {
    /// The families of which every pod needs an address.
    pub families: Vec<Family>,
    /// Whether the IPv4 pools use VXLAN. In a mixed cluster, the second pool may differ.
    pub has_overlay: bool,
    /// Whether pools differ in their encapsulation, their uses and their selectors.
    pub is_mixed: bool,
    pub is_locked: bool,
    /// Whether the dump has Events. Only an outage has Events about failed sandboxes.
    pub has_events: bool,
    pub outage: Option<Outage>,
    /// Pods that wait for something other than their network, by name.
    pub delays: BTreeMap<String, Delay>,
    /// The Deployments whose pods have a claim.
    pub with_data: BTreeSet<String>,
    pub nodes: Vec<Node>,
    pub pods: Vec<Pod>,
    pub services: Vec<Service>,
    /// What no object states, but a person knows.
    pub node_networks: Vec<IpNet>,
    pub service_networks: Vec<IpNet>,
    pub deleted_pools: Vec<IpNet>,
}

impl Record {
    /// Returns every address in use, with its users.
    pub fn users(&self) -> BTreeMap<IpAddr, Vec<String>> {
        let mut users = BTreeMap::<IpAddr, Vec<String>>::new();
        let mut add = |addresses: &[IpAddr], kind: &str, name: &str| {
            for ip in addresses {
                users.entry(*ip).or_default().push(format!("{kind} {name}"));
            }
        };
        for node in &self.nodes {
            add(&node.addresses, "node", &node.name);
            // A machine that has an address on two interfaces is one user.
            if let Some(ip) = node.tunnel
                && !node.addresses.contains(&ip)
            {
                add(&[ip], "the tunnel of", &node.name);
            }
        }
        for pod in &self.pods {
            add(pod.addresses(), "pod", &pod.name);
        }
        for service in &self.services {
            add(&service.addresses, "Service", &service.name);
        }
        users
    }

    /// Returns the addresses of pods and tunnels, each with the node on which it is used.
    pub fn assigned(&self) -> Vec<(IpAddr, &str)> {
        let mut all = Vec::new();
        for node in &self.nodes {
            all.extend(node.tunnel.map(|ip| (ip, node.name.as_str())));
        }
        for pod in &self.pods {
            all.extend(pod.addresses().iter().map(|ip| (*ip, pod.node.as_str())));
        }
        all
    }

    /// Returns the names of the pods that have no address.
    pub fn waiting(&self) -> BTreeSet<String> {
        let waiting = self.pods.iter().filter(|pod| pod.sandbox.is_none());
        waiting.map(|pod| pod.name.clone()).collect()
    }

    pub fn keeps_data(&self, pod: &Pod) -> bool {
        matches!(&pod.controller, Some(Controller::Deployment(name)) if self.with_data.contains(name))
    }

    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.name == name)
    }

    pub fn pod(&self, name: &str) -> Option<&Pod> {
        self.pods.iter().find(|pod| pod.name == name)
    }
}

/// Returns the range with so many bits for hosts at the start of a numbered part of the network.
pub fn range(family: Family, number: u8, host_bits: u8) -> IpNet {
    let first: IpAddr = match family {
        Family::V4 => [10, number, 0, 0].into(),
        Family::V6 => [0xfd00, number.into(), 0, 0, 0, 0, 0, 0].into(),
    };
    IpNet::new(first, family.bits() - host_bits).expect("a prefix")
}
