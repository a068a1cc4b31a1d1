//! Advice is on the closed list and leads on, or names its cause and a runbook.

use ipam_tests::lab::cluster::Cluster;
use serde_json::json;

use crate::support::cluster::printed;
use crate::support::lab::lab;
use crate::support::printed::Printed;
use crate::support::shell::{name, run};
use crate::support::wording::wording;

fn one_node() -> Cluster {
    Cluster::new("v3.28.2")
        .node("a")
        .used("10.0.0.0/29", "a", 3)
}

#[test]
fn a_deleted_pool_over_a_node_returns_after_a_reservation() {
    let wording = wording!();
    let cluster = one_node()
        .node("b")
        .annotated("projectcalico.org/IPv4Address", "10.0.9.1/24");
    printed(
        &cluster,
        "simulate --add-pool p=10.0.0.0/16 --block-size p=29",
    )
    .suggests(&["10.0.9.0/29", "ippools.crd.projectcalico.org/p"])
    .worded(&wording);
}

#[test]
fn blocks_of_replaced_nodes_are_named() {
    let wording = wording!();
    let mut cluster = one_node()
        .strict()
        .pool("p", "10.0.0.0/27")
        .node("new")
        .waiting("w", "new");
    for n in 1..4 {
        cluster = cluster.block(&format!("10.0.0.{}/29", 8 * n), &format!("spot-{n}"), &[]);
    }
    printed(&cluster, "doctor")
        .mentions(&["10.0.0.8/29", "spot-1", "#blocks-of-replaced-nodes"])
        .worded(&wording);
}

#[test]
fn drain_raises_a_limit_that_no_pool_would_get_around() {
    let wording = wording!();
    let limited = |limit: u32| {
        one_node()
            .strict()
            .change("IPAMConfig", json!({"spec": {"maxBlocksPerHost": limit}}))
            .pool("old", "10.0.0.0/24")
            .disabled()
            .pool("new", "10.1.0.0/24")
            .spec(json!({"blockSize": 31}))
    };
    printed(&limited(1), "drain old")
        .suggests(&["--max-blocks-per-host 2"])
        .never_suggests(&["--add-pool"]);
    printed(&limited(2), "drain old")
        .never_suggests(&["--max-blocks-per-host", "--add-pool"])
        .worded(&wording);
}

#[test]
fn drain_raises_no_limit_for_a_tunnel_that_lacks_a_pool() {
    let tunnel = json!({"node": "a", "type": "vxlanTunnelAddress"});
    let cluster = one_node()
        .change("Node", json!({"metadata": {"annotations": {"projectcalico.org/IPv4VXLANTunnelAddr": "10.0.0.8"}}}))
        .block("10.0.0.8/29", "a", &[tunnel])
        .pool("old", "10.0.0.0/24")
        .spec(json!({"vxlanMode": "Always", "ipipMode": "Never"}))
        .pool("plain", "10.1.0.0/24");
    printed(&cluster, "drain old")
        .suggests(&["--add-pool old-2=CIDR"])
        .never_suggests(&["--max-blocks-per-host"]);
}

#[test]
fn drain_asks_for_one_pool_for_a_load_balancer() {
    let manual = json!({"allowedUses": ["LoadBalancer"], "assignmentMode": "Manual"});
    let owner = json!({"namespace": "ns", "service": "front", "type": "LoadBalancer"});
    let cluster = one_node()
        .pool("p", "10.0.0.0/24")
        .pool("lb", "192.0.2.0/29")
        .spec(manual.clone())
        .load_balancer("ipv4pools", r#"["lb"]"#)
        .block("192.0.2.0/29", "load-balancer", &[owner])
        .spec(json!({"affinity": "virtual:load-balancer"}));
    printed(&cluster, "drain lb")
        .suggests(&["--add-pool lb-2=CIDR"])
        .mentions(&["--to lb-2"]);
    let added = cluster.pool("lb-2", "198.51.100.0/29").spec(manual);
    printed(&added, "drain lb")
        .never_suggests(&["--add-pool"])
        .mentions(&["--to lb-2"]);
    printed(&added, "drain lb --to lb-2")
        .suggests(&["ippools.crd.projectcalico.org/lb --type merge"])
        .never_suggests(&["--add-pool"]);
}

#[test]
fn every_command_that_advises_a_release_knows_of_a_pause() {
    let wording = wording!();
    let config = ipam_tests::dumps::file(
        "apiVersion: ipam-operator/v1\nkind: OperatorConfig\nmode: enforce\npaused: true\n",
    );
    let cluster = Cluster::new("v3.32.1")
        .node("a")
        .pool("p", "10.0.0.0/29")
        .leaking("10.0.0.0/29", "a", 4)
        .waiting("w", "a");
    for command in ["doctor", "check", "explain 10.0.0.7", "explain ns/w"] {
        printed(&cluster, &format!("{command} --config {}", name(&config))).worded(&wording);
    }
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn room_and_split_read_the_namespaces() {
    let wording = wording!();
    let annotations = json!({"cni.projectcalico.org/ipv4pools": r#"["p"]"#, ipam_objects::opt_out::DO_NOT_RELEASE: "true"});
    let cluster = Cluster::new("v3.32.1")
        .change(
            "Namespace",
            json!({"metadata": {"annotations": annotations}}),
        )
        .node("a")
        .pool("p", "10.0.0.0/28")
        .leaking("10.0.0.0/29", "a", 4)
        .used("10.0.0.8/29", "a", 8);
    let lab = lab(cluster.complete()).await;
    Printed(lab.session(&["room"]))
        .suggests(&["--add-pool"])
        .never_suggests(&["--all-leaked"]);
    Printed(lab.session(&["split p 2 --dry-run"]))
        .mentions(&["namespace/ns"])
        .worded(&wording);
}

#[test]
fn a_refused_habit_gets_a_hint() {
    let wording = wording!();
    for line in [
        "ipam show",
        "explain pod web",
        "doctor examples/full-pool.yaml",
        "doctor --as admin",
    ] {
        let (_, notes, status) = run(&Vec::from_iter(line.split(' ')));
        let (_, note) = notes.split_once("note: ").expect("a note");
        assert_eq!(status, Some(1), "{notes}");
        wording.add(&format!("{line}: {note}"));
    }
}
