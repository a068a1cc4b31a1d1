//! Facts about a node that decide which addresses its pods and tunnels can get.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;

use crate::facts::UnixSeconds;

/// Facts about a node for audits, counts of its room and releases. No verdict depends on them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct HostFacts {
    /// The node's own addresses in the cluster's network.
    pub addresses: Vec<IpAddr>,
    /// `spec.podCIDRs`: the ranges from which the plugin host-local would assign addresses.
    pub pod_cidrs: Vec<IpNet>,
    /// Whether calico-node has recorded an address of the node, as it does when it starts.
    pub has_calico_node: bool,
    /// Whether the node runs WireGuard for IPv4, and for IPv6.
    pub wireguard: [bool; 2],
    /// Whether the node runs Windows.
    pub windows: bool,
    /// Whether a provider runs the pods of the node somewhere else, without a CNI plugin.
    pub is_virtual: bool,
    /// Whether the node has the condition `Ready` with another status than `True`.
    pub is_not_ready: bool,
    /// Whether a taint of the node states that its machine is switched off.
    pub is_shut_down: bool,
    /// `metadata.creationTimestamp`; `None` if missing or invalid.
    pub created: Option<UnixSeconds>,
    /// `status.allocatable.pods`: how many pods the kubelet accepts; `None` if unknown.
    pub max_pods: Option<u32>,
    /// Keys and values, each followed by [`END`]. A map would take three times the memory.
    labels: Box<str>,
    networks: Box<[IpNet]>,
}

/// A character that no valid label contains.
const END: char = '\0';

impl HostFacts {
    /// Returns whether the node keeps its leaks: only a working kubelet ends the containers of a
    /// deleted pod, so they may still run.
    pub fn keeps_leaks(&self) -> bool {
        self.is_not_ready && !self.is_shut_down
    }

    /// Returns the labels that node selectors match.
    pub fn labels(&self) -> BTreeMap<String, String> {
        let mut parts = self.labels.split_terminator(END).map(str::to_owned);
        std::iter::from_fn(|| parts.next().zip(parts.next())).collect()
    }

    /// Returns the networks in which calico-node has found the node's own addresses.
    // Public only for the other crates of this repository, like the setter.
    #[doc(hidden)]
    pub fn networks(&self) -> &[IpNet] {
        &self.networks
    }

    #[doc(hidden)]
    pub fn set_networks(&mut self, networks: impl Iterator<Item = IpNet>) {
        self.networks = networks.map(|network| network.trunc()).collect();
    }

    /// Replaces the labels.
    pub fn set_labels(&mut self, labels: &BTreeMap<String, String>) {
        let mut packed = String::new();
        for (key, value) in labels {
            if !key.contains(END) && !value.contains(END) {
                for part in [key, value] {
                    packed.push_str(part);
                    packed.push(END);
                }
            }
        }
        self.labels = packed.into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_kept_with_empty_values() {
        let labels = [("a", ""), ("b", "1"), ("c\0", "2"), ("d", "")];
        let mut labels = BTreeMap::from(labels.map(|(k, v)| (k.to_owned(), v.to_owned())));
        let mut facts = HostFacts::default();
        facts.set_labels(&labels);
        labels.remove("c\0");
        assert_eq!(facts.labels(), labels);
    }
}
