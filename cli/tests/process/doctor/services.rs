//! What Calico's load balancer controller leaves undone.

use ipam_tests::lab::cluster::Cluster;
use serde_json::json;

use super::doctor;
use super::rows::with_balancers;
use crate::drain::{commands, printed_plan};
use crate::support::cluster::printed;
use crate::support::fixtures::roomy;
use crate::support::simulated::listed;
use crate::support::wording::wording;

const RUNBOOK: &str = "#services-without-an-address";

fn waiting(cluster: Cluster) -> Cluster {
    cluster.load_balancer("ipv4pools", "[]")
}

#[test]
fn one_note_names_the_services_that_wait_beside_free_addresses() {
    let wording = wording!();
    let served = with_balancers(2, json!({}));
    doctor(&served).needs(&[]).reports(&[]);
    let cluster = served
        .load_balancer("loadBalancerIPs", r#"["192.0.2.5"]"#)
        .service("late", "10.96.0.10")
        .spec(json!({"type": "LoadBalancer"}));
    doctor(&cluster)
        .needs(&[])
        .reports(&["service-waits"])
        .affects(&["ns/front", "ns/late"])
        .mentions(&[RUNBOOK])
        .worded(&wording);
}

#[test]
fn a_full_pool_explains_only_the_wait_for_any_address() {
    let full = with_balancers(8, json!({}));
    doctor(&waiting(full.clone())).reports(&["load-balancer-pool-full"]);
    doctor(&full.load_balancer("loadBalancerIPs", r#"["192.0.2.5"]"#))
        .needs(&[])
        .reports(&["load-balancer-pool-full", "service-waits"]);
}

#[test]
fn a_manual_pool_counts_only_if_the_service_requests_it() {
    let manual = with_balancers(2, json!({"assignmentMode": "Manual"}));
    for (annotation, value, kinds) in [
        ("ipv4pools", "[]", &[][..]),
        ("loadBalancerIPs", r#"["198.51.100.5"]"#, &[]),
        ("loadBalancerIPs", r#"["192.0.2.5"]"#, &["service-waits"]),
        ("ipv4pools", r#"["192.0.2.0/29"]"#, &["service-waits"]),
        (
            "ipv4pools",
            r#"["mistyped", "balancers"]"#,
            &["service-waits"],
        ),
    ] {
        doctor(&manual.clone().load_balancer(annotation, value))
            .needs(&[])
            .reports(kinds);
    }
}

#[test]
fn services_that_calico_does_not_serve_or_that_were_not_read_get_no_note() {
    let unread = roomy()
        .pool("balancers", "192.0.2.0/29")
        .spec(json!({"allowedUses": ["LoadBalancer"]}));
    for cluster in [
        waiting(roomy()),
        waiting(unread.clone().disabled()),
        waiting(unread.clone()).spec(json!({"loadBalancerClass": "example.com/other"})),
        unread,
    ] {
        let found = doctor(&cluster);
        assert_eq!(found.needs(&[]).reports(&[]).area("pools"), "ok");
    }
}

#[test]
fn a_restart_of_the_controller_follows_the_release_of_a_load_balancer_address() {
    let wording = wording!();
    let mut cluster = with_balancers(2, json!({}));
    cluster
        .0
        .retain(|object| object["metadata"]["name"] != "s0");
    doctor(&cluster)
        .reports(&["service-gone"])
        .suggests(&["release --unowned 192.0.2.0"])
        .mentions(&[RUNBOOK])
        .worded(&wording);
}

#[test]
fn drain_leaves_the_empty_blocks_of_load_balancers_to_calicoctl() {
    let wording = wording!();
    let calicoctl = "calicoctl delete ippool balancers";
    let drain = "drain balancers --skip-templates --complete Pod";
    let cluster = with_balancers(0, json!({"disabled": true})).service("db", "10.96.0.2");
    let (plan, _) = listed(Some(&cluster), drain);
    assert_eq!(
        commands(&plan),
        ["kubectl delete ippools.crd.projectcalico.org/balancers"]
    );
    printed_plan(&plan).mentions(&[calicoctl]).worded(&wording);

    let mut without_block = cluster;
    without_block
        .0
        .retain(|o| o["kind"] == "IPPool" || o["spec"]["cidr"] != "192.0.2.0/29");
    printed_plan(&listed(Some(&without_block), drain).0)
        .suggests(&["kubectl delete"])
        .omits(&[calicoctl]);
}

/// Returns the Service `s0`, which reports 192.0.2.0 and also holds 192.0.2.1, since these minutes.
fn recreated(minutes: [Option<u8>; 2]) -> Cluster {
    let entries = minutes.map(|minute| {
        let mut owner = json!({"namespace": "ns", "service": "s0", "type": "LoadBalancer"});
        if let Some(minute) = minute {
            owner["timestamp"] = json!(format!("2026-11-29 19:{minute:02}:00 +0000 UTC"));
        }
        json!({"secondary": owner})
    });
    let cluster = with_balancers(2, json!({})).spec(json!({"attributes": entries}));
    without(cluster, "s1")
}

fn without(mut cluster: Cluster, name: &str) -> Cluster {
    cluster
        .0
        .retain(|object| object["metadata"]["name"] != name);
    cluster
}

#[test]
fn only_an_older_address_of_a_recreated_service_is_to_be_released() {
    let wording = wording!();
    let newer = [Some(1), Some(2)];
    doctor(&recreated(newer))
        .reports(&["service-gone"])
        .worded(&wording);
    for command in ["doctor", "check"] {
        printed(&recreated([Some(2), Some(1)]), command)
            .suggests(&["release --unowned 192.0.2.1"])
            .omits(&["192.0.2.0"]);
        for minutes in [newer, [Some(1), Some(1)], [Some(1), None], [None, Some(1)]] {
            printed(&recreated(minutes), command)
                .never_suggests(&["--unowned"])
                .mentions(&[RUNBOOK]);
        }
        printed(
            &without(recreated(newer), "s0").service("db", "10.96.0.2"),
            command,
        )
        .suggests(&["release --unowned 192.0.2.0 192.0.2.1"]);
    }
}

#[test]
fn the_only_allocation_of_a_service_that_reports_another_address_is_to_be_released() {
    let mut cluster = with_balancers(1, json!({}));
    let service = cluster.0.iter_mut().find(|o| o["metadata"]["name"] == "s0");
    service.expect("exists")["status"]["loadBalancer"]["ingress"] = json!([{"ip": "198.51.100.1"}]);
    doctor(&cluster).suggests(&["release --unowned 192.0.2.0"]);
}
