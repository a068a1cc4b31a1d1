//! Pools must state both encapsulation modes, or Felix may not start.

use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::drain::commands;
use crate::support::cluster::printed;
use crate::support::diagnosed::Diagnosed;
use crate::support::simulated::{Simulated, created, listed, patched};
use crate::support::wording::wording;

const DRAIN: &str = "drain old --skip-templates --complete Pod";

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

#[test]
fn a_missing_mode_is_noted_until_the_printed_patch_adds_it() {
    let wording = wording!();
    for (spec, patch) in [
        (json!({"vxlanMode": "Always"}), r#"{"ipipMode":"Never"}"#),
        (
            json!({"ipipMode": "CrossSubnet"}),
            r#"{"vxlanMode":"Never"}"#,
        ),
        (
            json!({"ipip": {"enabled": true}}),
            r#"{"vxlanMode":"Never"}"#,
        ),
    ] {
        let cluster = with_pool(spec);
        let found = Diagnosed::of(&cluster, &[]);
        found
            .needs(&[])
            .reports(&["pool-lacks-mode"])
            .affects(&["p"])
            .suggests(&[patch])
            .worded(&wording);
        Diagnosed::of(&patched(cluster, found.commands()[0]), &[]).reports(&[]);
    }
    for spec in [json!({}), json!({"vxlanMode": "Never"})] {
        Diagnosed::of(&with_pool(spec), &[]).reports(&[]);
    }
}

#[test]
fn both_modes_are_also_stated_with_native_v3_crds() {
    let mut cluster = with_pool(json!({"vxlanMode": "Always"}));
    for object in &mut cluster.0 {
        if object["apiVersion"] == "crd.projectcalico.org/v1" {
            object["apiVersion"] = "projectcalico.org/v3".into();
        }
    }
    cluster
        .0
        .retain(|object| object["kind"] != "IPAMConfig" && object["kind"] != "BlockAffinity");
    let (plan, _) = listed(Some(&cluster), "simulate --add-pool p-2=10.9.0.0/24");
    let pool = created(
        plan["summary"]["steps"][0]["command"]
            .as_str()
            .expect("a command"),
    );
    assert_eq!(pool["apiVersion"], "projectcalico.org/v3");
    assert_eq!(pool["spec"]["ipipMode"], "Never");
    let (diagnosis, _) = listed(Some(&cluster), "doctor");
    assert!(
        diagnosis
            .to_string()
            .contains("patch ippools.projectcalico.org/p "),
        "{diagnosis:#}"
    );
}

#[test]
fn the_last_pool_with_both_modes_is_deleted_only_after_the_patch() {
    let wording = wording!();
    let vxlan = json!({"vxlanMode": "Always", "ipipMode": "Never"});
    let ipip = json!({"vxlanMode": "Never", "ipipMode": "Always"});
    let cluster = with_pool(json!({"vxlanMode": "Always"}))
        .pool("old", "10.1.0.0/24")
        .disabled()
        .spec(vxlan.clone());
    let beside = |cidr, spec: &Value| {
        cluster
            .clone()
            .pool("third", cidr)
            .disabled()
            .spec(spec.clone())
    };
    let deleting = json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}});
    let assert_safe = |cluster: &Cluster| {
        let (plan, status) = listed(Some(cluster), DRAIN);
        assert_eq!(status, 0, "{plan:#}");
        assert_eq!(
            commands(&plan),
            ["kubectl delete ippools.crd.projectcalico.org/old"]
        );
    };

    printed(&cluster, DRAIN).worded(&wording);
    for cluster in [
        cluster.clone(),
        beside("10.2.0.0/24", &ipip),
        beside("fd00::/120", &vxlan),
        beside("10.2.0.0/24", &vxlan).with(deleting),
    ] {
        let (plan, status) = listed(Some(&cluster), DRAIN);
        assert_eq!(plan["summary"]["verdict"], "unsafe");
        assert_eq!(status, 2);
        let [patch] = commands(&plan)[..] else {
            panic!("{plan:#}");
        };
        assert_safe(&patched(cluster, patch));
    }
    assert_safe(&beside("10.2.0.0/24", &vxlan));
    assert_safe(&cluster.spec(ipip));
}
