//! Pools over the addresses of nodes and Services: `check` finds them, and `drain` and `simulate`
//! find them before pods move there.

use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::drain::outages::web;
use crate::drain::{DRAIN, advice, commands, enabled, items, only_reserves};
use crate::support::cluster::{Examined as _, text};
use crate::support::simulated::listed;
use crate::support::wording::wording;

fn node_at(cluster: Cluster, ip: &str) -> Cluster {
    let addresses = json!([{"type": "InternalIP", "address": ip}]);
    cluster.change("Node", json!({"status": { "addresses": addresses }}))
}

fn kinds(findings: &Value) -> Vec<&str> {
    items(findings).map(|f| text(&f["kind"])).collect()
}

/// A cluster with one pod, which has the address 10.0.0.0.
fn one_pod() -> Cluster {
    let cluster = Cluster::new("v3.32.0").pool("p", "10.0.0.0/24");
    cluster.node("a").used("10.0.0.0/29", "a", 1)
}

#[test]
fn a_cluster_ip_in_a_pool_is_a_finding_until_the_advice_is_followed() {
    let wording = wording!();
    let services = |cluster: Cluster| {
        let cluster = cluster
            .service("dns", "10.0.0.0")
            .service("api", "10.0.0.1");
        cluster.service("headless", "None")
    };
    let findings = [
        "service-address-used IP/10.0.0.0",
        "pool-contains-services IPPool/p",
    ];
    services(one_pod()).finds(2, &findings).worded(&wording);
    let only = ["check", "--kind", "service-address-used", "-n", "ns"];
    assert_eq!(services(one_pod()).run(&only).0.len(), 1);

    let restarted = Cluster::new("v3.32.0").pool("p", "10.0.0.0/24").node("a");
    let restarted = restarted.used("10.0.0.8/29", "a", 1);
    services(restarted).reserve("10.0.0.0/29").finds(0, &[]);
}

#[test]
fn drain_moves_no_pod_to_a_pool_that_could_give_it_the_address_of_another() {
    for (cluster, kind, range) in [
        (
            node_at(web(), "10.1.0.12"),
            "pool-contains-nodes",
            "10.1.0.8/29",
        ),
        (
            web().service("dns", "10.1.0.12"),
            "pool-contains-services",
            "10.1.0.12/32",
        ),
    ] {
        let (list, _) = listed(Some(&enabled(cluster.clone())), DRAIN);
        only_reserves(&list, range);
        assert_eq!(kinds(&list["summary"]["room"]["findings"]), [kind]);
        assert!(advice(&list)[0].contains("IPReservation"), "{list:#}");

        let (list, _) = listed(Some(&enabled(cluster.reserve(range))), DRAIN);
        assert_eq!(commands(&list).len(), 3, "{list:#}");
    }
    // Leaving such a pool is what the user should do.
    let (list, _) = listed(Some(&enabled(node_at(web(), "10.0.0.12"))), DRAIN);
    assert_eq!(commands(&list).len(), 3, "{list:#}");
}

#[test]
fn simulate_fails_for_a_finding_that_its_changes_add() {
    let add = "simulate --add-pool 192.0.2.0/24 --add-pods 1";
    for (cluster, kind) in [
        (node_at(one_pod(), "192.0.2.11"), "pool-contains-nodes"),
        (
            one_pod().service("dns", "192.0.2.11"),
            "pool-contains-services",
        ),
    ] {
        let (list, code) = listed(Some(&cluster), add);
        assert_eq!((kinds(&list["summary"]["findings"]), code), (vec![kind], 2));
        let (list, code) = listed(Some(&cluster), &format!("{add} --reserve 192.0.2.0/26"));
        assert_eq!((kinds(&list["summary"]["findings"]), code), (vec![], 0));
    }
    let known = node_at(one_pod(), "10.0.0.99");
    let (list, code) = listed(Some(&known), "simulate --add-pods 1");
    let found = kinds(&list["summary"]["findings"]);
    assert_eq!((found, code), (vec!["pool-contains-nodes"], 0));
}
