//! Pools must state both encapsulation modes, or Felix may not start.

use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::simulated::{Simulated, created};

fn with_pool(spec: Value) -> Cluster {
    Cluster::new("v3.32.1")
        .node("a")
        .used("10.0.0.0/29", "a", 2)
        .pool("p", "10.0.0.0/24")
        .spec(spec)
}

#[test]
fn a_printed_pool_states_both_modes() {
    for (spec, ipip, vxlan) in [
        (
            json!({"vxlanMode": "Always", "ipipMode": "Never"}),
            "Never",
            "Always",
        ),
        (
            json!({"vxlanMode": "Always", "ipipMode": ""}),
            "Never",
            "Always",
        ),
        (json!({"ipipMode": "CrossSubnet"}), "CrossSubnet", "Never"),
        (json!({}), "Never", "Never"),
        (json!({"ipip": {"enabled": false}}), "Never", "Never"),
        (json!({"ipip": {"enabled": true}}), "Always", "Never"),
        (
            json!({"ipip": {"enabled": true, "mode": "cross-subnet"}}),
            "CrossSubnet",
            "Never",
        ),
    ] {
        for name in ["p-2", "other"] {
            let command = format!("ipamctl simulate --add-pool {name}=CIDR");
            let simulated = Simulated::of(&with_pool(spec.clone()), &command, "10.9.0.0/24");
            let pool = created(&simulated.commands[0]);
            assert_eq!(pool["spec"]["ipipMode"], ipip, "{name}: {spec}");
            assert_eq!(pool["spec"]["vxlanMode"], vxlan, "{name}: {spec}");
        }
    }
}
