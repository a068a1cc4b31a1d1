//! Extraction of the facts that decide which addresses a node can get.

use ipam_accounting::facts::{HostFacts, UnixSeconds};
use serde_json::Value;

use super::{CoreObject, MIGRATION, address};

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
/// Type of the entry of `status.conditions` that is read.
pub(super) const READY: &str = "Ready";
/// Keys of the taints by which an administrator or a cloud provider states that a machine is off.
pub(super) const SHUT_DOWN: [&str; 2] = [
    "node.kubernetes.io/out-of-service",
    "node.cloudprovider.kubernetes.io/shutdown",
];
/// Label that has the operating system of a node.
const OS: &str = "kubernetes.io/os";
/// Labels by which providers mark their virtual nodes.
const VIRTUAL: [(&str, &str); 3] = [
    ("type", "virtual-kubelet"),
    ("eks.amazonaws.com/compute-type", "fargate"),
    ("liqo.io/type", "virtual-node"),
];

/// Returns whether the facts of a node depend on a label, regardless of any selector.
pub(crate) fn is_read_node_label(key: &str, value: &str) -> bool {
    key == OS || key == MIGRATION || VIRTUAL.contains(&(key, value))
}

impl CoreObject {
    /// Extracts the facts of a node that no verdict depends on. What cannot be parsed is left out.
    pub(super) fn host(&self) -> HostFacts {
        let mut host = HostFacts::default();
        let labels = self.node_labels();
        let has = |(key, value): (&str, &str)| labels.get(key).is_some_and(|v| v == value);
        host.windows = labels.get(OS).is_some_and(|os| os == "windows");
        host.is_virtual = VIRTUAL.into_iter().any(has);
        host.set_labels(&labels);
        host.wireguard = WIREGUARD.map(|key| self.annotation(key).is_some_and(|v| !v.is_empty()));
        let listed = self.status.iter().flat_map(|s| &s.addresses).flatten();
        let internal = listed
            .filter(|entry| entry.kind.as_deref() == Some(INTERNAL))
            .filter_map(|entry| entry.address.as_deref());
        let detected = OWN_ADDRESSES.iter().filter_map(|key| self.annotation(key));
        host.has_calico_node = detected.clone().any(|text| !text.is_empty());
        host.set_networks(detected.clone().filter_map(|text| text.parse().ok()));
        host.addresses = internal.chain(detected).filter_map(address).collect();
        host.addresses.sort_unstable();
        host.addresses.dedup();
        if let Some(spec) = &self.spec {
            let cidrs = spec.pod_cidr.iter().chain(spec.pod_cidrs.iter().flatten());
            host.pod_cidrs = cidrs.filter_map(|cidr| cidr.parse().ok()).collect();
            host.pod_cidrs.dedup();
            let taints = spec.taints.iter().flatten();
            let mut keys = taints.filter_map(|taint| taint.key.as_deref());
            host.is_shut_down = keys.any(|key| SHUT_DOWN.contains(&key));
        }
        let allocatable = self.status.as_ref().and_then(|s| s.allocatable.as_ref());
        host.max_pods = allocatable.and_then(|resources| whole_number(&resources["pods"]));
        let mut conditions = self.status.iter().flat_map(|s| &s.conditions).flatten();
        let ready = conditions.find(|condition| condition.kind == READY);
        host.is_not_ready = ready.is_some_and(|c| c.status != "True" && c.status != true);
        let metadata = self.metadata.as_ref();
        host.created = metadata.and_then(|m| UnixSeconds::parse(m.creation_timestamp.as_deref()?));
        host
    }
}

/// Parses a quantity as the API server writes whole numbers: 1000 becomes `1k`.
fn whole_number(quantity: &Value) -> Option<u32> {
    let Value::String(text) = quantity else {
        return quantity.as_u64()?.try_into().ok();
    };
    let units = [("k", 1_000), ("Ki", 1 << 10), ("M", 1_000_000), ("", 1)];
    units.into_iter().find_map(|(suffix, factor)| {
        let number: u32 = text.strip_suffix(suffix)?.parse().ok()?;
        number.checked_mul(factor)
    })
}

#[cfg(test)]
mod tests {
    use serde::Deserialize as _;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_node_keeps_its_leaks_while_it_is_not_ready_and_not_known_to_be_off() {
        let ready = |status: &str| json!([{"type": "Ready", "status": status}]);
        let taint = |key: &str| json!([{"key": "other"}, {"key": key, "effect": "NoSchedule"}]);
        for (conditions, taints, want) in [
            (ready("True"), Value::Null, false),
            (json!([]), Value::Null, false),
            (ready("False"), Value::Null, true),
            (
                ready("Unknown"),
                taint("node.kubernetes.io/unreachable"),
                true,
            ),
            (
                ready("Unknown"),
                taint("node.kubernetes.io/out-of-service"),
                false,
            ),
            (
                ready("False"),
                taint("node.cloudprovider.kubernetes.io/shutdown"),
                false,
            ),
        ] {
            let node = json!({"spec": {"taints": taints}, "status": {"conditions": conditions}});
            let host = CoreObject::deserialize(&node).expect("decodes").host();
            assert_eq!(host.keeps_leaks(), want, "{node}");
        }
    }

    #[test]
    fn the_pod_capacity_is_a_quantity_and_never_makes_a_node_undecodable() {
        for (allocatable, want) in [
            (json!({"cpu": "4", "pods": "110"}), Some(110)),
            (json!({"pods": "1k"}), Some(1000)),
            (json!({"pods": 250}), Some(250)),
            (json!({"pods": "many"}), None),
            (json!({"pods": "5000M"}), None),
            (json!(["pods"]), None),
        ] {
            let node = json!({"status": {"allocatable": allocatable}});
            let node = CoreObject::deserialize(&node).expect("decodes");
            assert_eq!(node.host().max_pods, want, "{allocatable}");
        }
    }
}
