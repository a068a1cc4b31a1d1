//! Advice is on the closed list and leads on, or names its cause and a runbook.

use ipam_tests::lab::cluster::Cluster;
use serde_json::json;

use crate::support::cluster::says;
use crate::support::lab::lab;
use crate::support::shell::{assert_says, name, run};

fn one_node() -> Cluster {
    Cluster::new("v3.28.2")
        .node("a")
        .used("10.0.0.0/29", "a", 3)
}

#[test]
fn a_deleted_pool_over_a_node_returns_after_a_reservation() {
    let cluster = one_node()
        .node("b")
        .annotated("projectcalico.org/IPv4Address", "10.0.9.1/24");
    says(
        &cluster,
        "simulate --add-pool p=10.0.0.0/16 --block-size p=29",
        &[
            "disabled true",
            "IPReservation for 10.0.9.0/29",
            "Enable pool p",
        ],
    );
}

#[test]
fn blocks_of_replaced_nodes_are_named() {
    let mut cluster = one_node()
        .strict()
        .pool("p", "10.0.0.0/27")
        .node("new")
        .waiting("w", "new");
    for n in 1..4 {
        cluster = cluster.block(&format!("10.0.0.{}/29", 8 * n), &format!("spot-{n}"), &[]);
    }
    says(
        &cluster,
        "doctor",
        &[
            "10.0.0.8/29 of spot-1",
            "one of 3 that are missing",
            "#blocks-of-replaced-nodes",
        ],
    );
}

#[test]
fn drain_raises_a_limit_that_no_pool_would_get_around() {
    let limited = |limit: u32| {
        one_node()
            .strict()
            .change("IPAMConfig", json!({"spec": {"maxBlocksPerHost": limit}}))
            .pool("old", "10.0.0.0/24")
            .disabled()
            .pool("new", "10.1.0.0/24")
            .spec(json!({"blockSize": 31}))
    };
    says(
        &limited(1),
        "drain old",
        &["--max-blocks-per-host 2", "!--add-pool"],
    );
    says(&limited(2), "drain old", &["have room on every node"]);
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
    says(&cluster, "drain lb", &["--add-pool lb-2=CIDR", "--to lb-2"]);
    let added = cluster.pool("lb-2", "198.51.100.0/29").spec(manual);
    says(&added, "drain lb", &["--to lb-2", "!--add-pool"]);
    says(
        &added,
        "drain lb --to lb-2",
        &["Disable the pool", "!--add-pool"],
    );
}

#[test]
fn every_command_that_advises_a_release_knows_of_a_pause() {
    let config = ipam_tests::dumps::file(
        "apiVersion: ipam-operator/v1\nkind: OperatorConfig\nmode: enforce\npaused: true\n",
    );
    let cluster = Cluster::new("v3.32.1")
        .node("a")
        .pool("p", "10.0.0.0/29")
        .leaking("10.0.0.0/29", "a", 4)
        .waiting("w", "a");
    for command in ["doctor", "check", "explain 10.0.0.7", "explain ns/w"] {
        says(
            &cluster,
            &format!("{command} --config {}", name(&config)),
            &["pause is over"],
        );
    }
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn room_and_split_read_the_namespaces() {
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
    assert_says(&lab.session(&["room"]), &["--add-pool", "!--all-leaked"]);
    assert_says(
        &lab.session(&["split p 2 --dry-run"]),
        &["new pools instead: namespace/ns"],
    );
}

#[test]
fn a_refused_habit_gets_a_hint() {
    for (line, hint) in [
        ("ipam show", "leave out the word ipam"),
        ("explain pod web", "pod/NAME"),
        ("doctor examples/full-pool.yaml", "--from"),
        ("doctor --as admin", "kubeconfig"),
    ] {
        let (_, notes, status) = run(&Vec::from_iter(line.split(' ')));
        let (_, note) = notes.split_once("note: ").expect("a note");
        assert!(note.contains(hint) && status == Some(1), "{notes}");
    }
}
