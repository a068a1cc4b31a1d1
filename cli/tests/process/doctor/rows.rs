//! The state of each row of `doctor` agrees with its figures.

use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::{full, roomy};
use crate::support::simulated::with_pool_at;
use crate::support::wording::wording;

fn doctor(cluster: &Cluster) -> Diagnosed {
    Diagnosed::of(cluster, &[])
}

/// Returns a cluster whose pool for load balancers has these settings, and `used` of 8 addresses in
/// use.
pub(super) fn with_balancers(used: usize, settings: Value) -> Cluster {
    // A dump with the Services of several namespaces counts as having all of them.
    let mut cluster = roomy()
        .service("kubernetes", "10.96.0.1")
        .with(json!({"metadata": {"namespace": "default"}}))
        .pool("balancers", "192.0.2.0/29")
        .with(json!({"spec": {"allowedUses": ["LoadBalancer"]}}))
        .with(json!({ "spec": settings }));
    let mut owners = Vec::new();
    for n in 0..used {
        let name = format!("s{n}");
        let status = json!({"loadBalancer": {"ingress": [{"ip": format!("192.0.2.{n}")}]}});
        cluster = cluster
            .service(&name, &format!("10.96.1.{n}"))
            .with(json!({"spec": {"type": "LoadBalancer"}, "status": status}));
        owners.push(json!({"namespace": "ns", "service": name, "type": "LoadBalancer"}));
    }
    let mut cluster = cluster
        .block("192.0.2.0/29", "load-balancer", &owners)
        .with(json!({"spec": {"affinity": "virtual:load-balancer"}}));
    let affinity = cluster.0.len() - 2;
    cluster.0[affinity]["spec"]["type"] = json!("virtual");
    cluster
}

#[test]
fn a_full_pool_for_load_balancers_needs_a_person_while_a_service_waits() {
    let wording = wording!();
    let late = |cluster: Cluster| cluster.load_balancer("ipv4pools", "[]");
    let found = doctor(&with_balancers(7, json!({})));
    assert_eq!(found.needs(&[]).area("pools"), "ok");
    let used_up = with_balancers(8, json!({}));
    assert_eq!(doctor(&used_up).needs(&[]).area("pools"), "attention");

    let waiting = late(used_up);
    let found = doctor(&waiting);
    found
        .needs(&["load-balancer-pool-full"])
        .affects(&["ns/front"])
        .worded(&wording);
    assert_eq!(found.area("pools"), "problem");
    let cured = with_pool_at(waiting, &found, "198.51.100.0");
    let pool = cured.0.last().expect("the pool");
    assert_eq!(pool["spec"]["allowedUses"], json!(["LoadBalancer"]));
    assert_eq!(pool["spec"]["assignmentMode"], "Automatic");
    // Nothing in a dump assigns the address.
    doctor(&cured).needs(&[]).reports(&["service-waits"]);
}

#[test]
fn a_service_of_another_load_balancer_does_not_wait_for_calico() {
    let waiting = with_balancers(8, json!({})).load_balancer("ipv4pools", "[]");
    let with = |fields: Value| doctor(&waiting.clone().with(fields));
    let of_class = |class: &str| json!({"spec": {"loadBalancerClass": class}});
    with(of_class("calico")).needs(&["load-balancer-pool-full"]);
    with(of_class("service.k8s.aws/nlb")).needs(&[]);
    let ingress = json!([{"hostname": "front.example.com"}]);
    with(json!({"status": {"loadBalancer": {"ingress": ingress}}})).needs(&[]);
}

#[test]
fn a_manual_pool_lacks_room_only_for_the_services_that_name_it() {
    let wording = wording!();
    let manual = with_balancers(8, json!({"assignmentMode": "Manual"}));
    doctor(&manual.clone().load_balancer("ipv4pools", "[]")).needs(&[]);
    doctor(&manual.load_balancer("ipv4pools", r#"["balancers"]"#))
        .needs(&["load-balancer-pool-full"])
        .mentions(&["projectcalico.org/ipv4pools"])
        .worded(&wording);
}

#[test]
fn a_full_pool_is_not_ok_although_another_has_room() {
    let wording = wording!();
    let found = doctor(&full(0).pool("q", "10.1.0.0/24"));
    assert_eq!(found.needs(&[]).area("pools"), "attention");
    wording.add(found.figures("pools"));
}

#[test]
fn nodes_that_are_low_on_room_are_counted_once() {
    let wording = wording!();
    let cluster = Cluster::new("v3.31.0").strict().pool("p", "10.0.0.0/28");
    let cluster = cluster.node("a").used("10.0.0.0/29", "a", 2);
    let found = doctor(&cluster.node("b").used("10.0.0.8/29", "b", 2));
    assert_eq!(found.needs(&[]).area("nodes"), "attention");
    found.reports(&["low-on-room"]).affects(&["a", "b"]);
    wording.add(found.figures("nodes"));
}
