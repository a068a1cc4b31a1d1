//! The annotations of Multus can prove that an address is in use, but not that it is unused.

use ipam_accounting::{VerdictKind, judge};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::{block, load, of_pod, pod, released};

const CURRENT: u8 = 2;
const EARLIER: u8 = 1;
/// The address of a deleted pod, which shows that the operator releases leaks.
const LEAK: &str = "10.0.0.15";
/// The secondary networks, each with the last octets of its addresses in the current sandbox.
const SECONDARY: [(&str, [u32; 2]); 2] = [("side", [1, 2]), ("storage", [3, 4])];

/// Which addresses the status lists for a network; `None` if it omits the network.
type Listed = Option<[bool; 2]>;
const COMPLETE: Listed = Some([true, true]);

/// A running pod with the networks of [`SECONDARY`].
#[derive(Debug)]
struct MultusPod {
    /// Whether an annotation requests these networks.
    has_request: bool,
    /// Whether its primary address comes from Calico IPAM.
    has_calico_ipam: bool,
    /// Whether Calico's plugin has recorded the sandbox on the pod.
    is_annotated: bool,
    lists_primary: bool,
    listed: [Listed; 2],
}

const HEALTHY: MultusPod = MultusPod {
    has_request: true,
    has_calico_ipam: true,
    is_annotated: true,
    lists_primary: true,
    listed: [COMPLETE; 2],
};

fn container(sandbox: u8) -> String {
    format!("{sandbox:064x}")
}

impl MultusPod {
    fn object(&self) -> Value {
        let primary = if self.has_calico_ipam {
            "10.0.0.0"
        } else {
            "10.8.0.1"
        };
        let mut status = Vec::new();
        if self.lists_primary {
            status.push(json!({"name": "primary", "ips": [primary]}));
        }
        for ((name, octets), listed) in SECONDARY.into_iter().zip(self.listed) {
            let Some(listed) = listed else { continue };
            let ips: Vec<_> = octets
                .into_iter()
                .zip(listed)
                .filter(|(_, is_listed)| *is_listed)
                .map(|(octet, _)| format!("10.0.0.{octet}"))
                .collect();
            status.push(json!({"name": name, "ips": ips}));
        }
        let mut annotations = json!({
            "k8s.v1.cni.cncf.io/network-status": json!(status).to_string(),
        });
        if self.has_request {
            annotations["k8s.v1.cni.cncf.io/networks"] = "side,storage".into();
        }
        if self.is_annotated {
            annotations["cni.projectcalico.org/containerID"] = container(CURRENT).into();
        }
        pod(
            "gw",
            json!({"annotations": annotations, "creationTimestamp": "2026-11-29T10:00:00Z"}),
            json!({"phase": "Running", "podIP": primary}),
        )
    }

    /// Returns the pod and its block. `stale` is the network and the time of an allocation that an
    /// earlier sandbox has left at 10.0.0.9.
    fn cluster(&self, stale: Option<(&str, &str)>) -> [Value; 2] {
        let allocation = |octet: u32, network: &str, sandbox: u8, time: &str| {
            let mut owner = of_pod("gw");
            owner["timestamp"] = format!("2026-11-29 {time}:00 +0000 UTC").into();
            (octet, format!("{network}.{}", container(sandbox)), owner)
        };
        let mut all = vec![(15, "gone".to_owned(), of_pod("gone"))];
        if self.has_calico_ipam {
            all.push(allocation(0, "primary", CURRENT, "10:05"));
        }
        for (network, octets) in SECONDARY {
            all.extend(octets.map(|octet| allocation(octet, network, CURRENT, "10:05")));
        }
        all.extend(stale.map(|(network, time)| allocation(9, network, EARLIER, time)));
        let held: Vec<_> = all
            .iter()
            .map(|(octet, handle, owner)| (*octet, handle.as_str(), owner.clone()))
            .collect();
        [self.object(), block("10.0.0.0/28", &held)]
    }
}

/// Returns the addresses that the operator releases within a day, sorted as text.
fn released_addresses(objects: &[Value]) -> Vec<String> {
    let mut addresses: Vec<String> = released(objects)
        .iter()
        .map(|line| line.split_once(' ').expect("a time").1.into())
        .collect();
    addresses.sort();
    addresses
}

fn addresses_with(kind: VerdictKind, objects: &[Value]) -> Vec<String> {
    let loaded = load(objects);
    let cache = &loaded.cache;
    cache
        .blocks()
        .flat_map(|(_, block)| block.slots.iter().map(|slot| cache.allocation(block, slot)))
        .filter(|allocation| judge(allocation, cache).kind() == kind)
        .map(|allocation| allocation.ip.to_string())
        .collect()
}

#[test]
fn a_complete_status_leaves_no_address_unknown() {
    for has_calico_ipam in [true, false] {
        let objects = MultusPod {
            has_calico_ipam,
            ..HEALTHY
        }
        .cluster(None);
        assert_eq!(addresses_with(VerdictKind::Unknown, &objects), [""; 0]);
        assert_eq!(addresses_with(VerdictKind::Leaked, &objects), [LEAK]);
    }
}

#[test]
fn the_addresses_of_unlisted_networks_are_unknown_and_kept() {
    let pod = MultusPod {
        has_calico_ipam: false,
        listed: [None, None],
        ..HEALTHY
    };
    let objects = pod.cluster(None);
    assert_eq!(released_addresses(&objects), [LEAK]);
    assert_eq!(
        addresses_with(VerdictKind::Unknown, &objects),
        ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"]
    );
}

#[test]
fn a_stale_allocation_is_released_only_with_proof() {
    let annotated = MultusPod {
        has_calico_ipam: false,
        ..HEALTHY
    };
    let unannotated = MultusPod {
        is_annotated: false,
        ..annotated
    };
    for (proof, pod, stale) in [
        ("the primary network", &HEALTHY, ("primary", "10:09")),
        (
            "the sandbox of the primary address",
            &HEALTHY,
            ("side", "10:01"),
        ),
        ("the annotated sandbox", &annotated, ("side", "10:01")),
        ("the age of the pod", &unannotated, ("side", "09:00")),
    ] {
        let objects = pod.cluster(Some(stale));
        assert_eq!(released_addresses(&objects), [LEAK, "10.0.0.9"], "{proof}");
    }
    let unproven = unannotated.cluster(Some(("side", "10:01")));
    assert_eq!(released_addresses(&unproven), [LEAK]);
}

#[test]
fn without_a_request_a_stale_allocation_is_released_only_with_proof() {
    let pod = MultusPod {
        has_request: false,
        listed: [None, None],
        ..HEALTHY
    };
    for (proof, stale) in [
        ("the primary network", ("primary", "10:09")),
        ("the sandbox of the primary address", ("side", "10:01")),
        ("the age of the pod", ("side", "09:00")),
        ("the default network", ("k8s-pod-network", "10:09")),
    ] {
        let objects = pod.cluster(Some(stale));
        assert_eq!(released_addresses(&objects), [LEAK, "10.0.0.9"], "{proof}");
    }
    let unproven = pod.cluster(Some(("side", "10:09")));
    assert_eq!(released_addresses(&unproven), [LEAK]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn omissions_from_the_annotations_make_no_address_of_the_current_sandbox_releasable(
        has_request: bool,
        has_calico_ipam: bool,
        is_annotated: bool,
        lists_primary: bool,
        listed: [Listed; 2],
    ) {
        let pod = MultusPod { has_request, has_calico_ipam, is_annotated, lists_primary, listed };
        let objects = pod.cluster(None);
        prop_assert_eq!(released_addresses(&objects), [LEAK]);
        prop_assert_eq!(addresses_with(VerdictKind::Leaked, &objects), [LEAK]);
    }
}
