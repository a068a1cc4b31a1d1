//! What Calico's load balancer controller leaves undone.

use ipam_tests::lab::cluster::Cluster;
use serde_json::json;

use super::doctor;
use super::rows::with_balancers;
use crate::drain::{commands, printed_plan};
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
