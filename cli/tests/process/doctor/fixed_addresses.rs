//! Pods that request an address which a virtual machine has, or which is in its cooldown.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::support::cluster::printed;
use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::of_pod;
use crate::support::shell::NOW;
use crate::support::wording::wording;

/// Returns a cluster in which a pod requests 10.0.0.8, which has this entry in its block.
fn requested(entry: Value, cooldown_seconds: u32) -> Cluster {
    let cooldown = json!({"spec": {"ipCooldownSeconds": cooldown_seconds}});
    Cluster::new("v3.33.0")
        .change("IPAMConfig", cooldown)
        .node("a")
        .pool("p", "10.0.0.0/24")
        .used("10.0.0.0/29", "a", 1)
        .block("10.0.0.8/29", "a", &[json!({})])
        .spec(json!({"attributes": [entry]}))
        .waiting("w", "a")
        .with(annotated("ipAddrs", r#"["10.0.0.8"]"#))
}

#[test]
fn a_virtual_machine_is_not_stopped_for_its_address() {
    let wording = wording!();
    let owner = json!({"namespace": "ns", "vmi-name": "db", "vm-name": "db", "node": "a"});
    let cluster = requested(json!({"secondary": owner}), 0)
        .core("VirtualMachine", "db")
        .with(json!({"apiVersion": "kubevirt.io/v1", "metadata": {"namespace": "ns"}}));
    Diagnosed::of(&cluster, &[])
        .needs(&["fixed-address"])
        .mentions(&["#virtual-machines"])
        .worded(&wording);
    let of_running_pod = requested(json!({"secondary": of_pod("db", "a")}), 0)
        .pod("db", "a", "10.0.0.8")
        .with(annotated("ipAddrs", r#"["10.0.0.8"]"#));
    printed(&of_running_pod, "doctor")
        .mentions(&["Recreate"])
        .omits(&["#virtual-machines"]);
}

#[test]
fn the_cooldown_of_a_requested_address_is_named() {
    let wording = wording!();
    let released: ipam::Time = NOW.parse().expect("a time");
    let end = (released + chrono::TimeDelta::minutes(10)).format("%Y-%m-%dT%H:%M:%SZ");
    Diagnosed::of(&requested(json!({"releasedAt": NOW}), 600), &[])
        .mentions(&[&end.to_string()])
        .worded(&wording);
    let leaked = |seconds| requested(json!({"secondary": of_pod("gone", "a")}), seconds);
    printed(&leaked(600), "doctor")
        .suggests(&["release 10.0.0.8"])
        .mentions(&["600"]);
    printed(&leaked(0), "doctor").omits(&["cooldown"]);
}
