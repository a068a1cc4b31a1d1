//! Extraction of the facts that decide which addresses a node can get.

use ipam_accounting::facts::HostFacts;

use super::{CoreObject, address};

/// Annotations with the addresses that Calico has detected on a node.
pub(super) const OWN_ADDRESSES: [&str; 2] = [
    "projectcalico.org/IPv4Address",
    "projectcalico.org/IPv6Address",
];
/// Annotations that a node has while it runs WireGuard for IPv4, and for IPv6.
pub(super) const WIREGUARD: [&str; 2] = [
    "projectcalico.org/WireguardPublicKey",
    "projectcalico.org/WireguardPublicKeyV6",
];
/// Type of the entries of `status.addresses` that are read.
pub(super) const INTERNAL: &str = "InternalIP";
/// Labels by which providers mark their virtual nodes.
const VIRTUAL: [(&str, &str); 3] = [
    ("type", "virtual-kubelet"),
    ("eks.amazonaws.com/compute-type", "fargate"),
    ("liqo.io/type", "virtual-node"),
];

impl CoreObject {
    /// Extracts the facts of a node that audits read. What cannot be parsed is left out.
    pub(super) fn host(&self) -> HostFacts {
        let (mut host, labels) = (HostFacts::default(), self.node_labels());
        let has = |(key, value): (&str, &str)| labels.get(key).is_some_and(|v| v == value);
        host.windows = labels
            .get("kubernetes.io/os")
            .is_some_and(|os| os == "windows");
        host.is_virtual = VIRTUAL.into_iter().any(has);
        host.set_labels(&labels);
        host.wireguard = WIREGUARD.map(|key| self.annotation(key).is_some_and(|v| !v.is_empty()));
        let listed = self.status.iter().flat_map(|s| &s.addresses).flatten();
        let internal = listed
            .filter(|entry| entry.kind.as_deref() == Some(INTERNAL))
            .filter_map(|entry| entry.address.as_deref());
        let detected = OWN_ADDRESSES.iter().filter_map(|key| self.annotation(key));
        host.addresses = internal.chain(detected).filter_map(address).collect();
        host.addresses.sort_unstable();
        host.addresses.dedup();
        if let Some(spec) = &self.spec {
            let cidrs = spec.pod_cidr.iter().chain(spec.pod_cidrs.iter().flatten());
            host.pod_cidrs = cidrs.filter_map(|cidr| cidr.parse().ok()).collect();
            host.pod_cidrs.dedup();
        }
        host
    }
}
