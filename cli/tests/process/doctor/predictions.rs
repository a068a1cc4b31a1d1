//! What Calico and the Tigera operator are going to do, which the running pods do not show.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::support::cluster::{Examined as _, printed, text};
use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::{of_pod, roomy};
use crate::support::shell::NOW;

const ZONE_A: &str = "zone == 'a'";

fn created(time: &str) -> Value {
    json!({"metadata": {"creationTimestamp": format!("2026-11-29T{time}:00Z")}})
}

/// Returns a cluster with two nodes, whose IPv4 pods have run since 10:00.
fn ipv4_cluster(version: &str, cluster_type: &str) -> Cluster {
    let details = json!({"spec": {"clusterType": cluster_type}});
    let mut cluster = Cluster::new(version)
        .change("ClusterInformation", details)
        .pool("four", "10.0.0.0/24")
        .with(created("09:00"));
    for (node, block) in [("a", "10.0.0.0"), ("b", "10.0.0.8")] {
        let pod = format!("on-{node}");
        cluster = cluster
            .node(node)
            .labelled("zone", node)
            .block(&format!("{block}/29"), node, &[of_pod(&pod, node)])
            .pod(&pod, node, block)
            .with(created("10:00"));
    }
    cluster
}

fn of_tigera() -> Cluster {
    ipv4_cluster("v3.28.0", "k8s,kdd,operator")
}

/// Adds the first IPv6 pool, at 12:00.
fn with_ipv6(cluster: Cluster, spec: Value) -> Cluster {
    let cluster = cluster.pool("six", "fd00::/112");
    cluster.with(created("12:00")).spec(spec)
}

fn doctor(cluster: &Cluster) -> Diagnosed {
    Diagnosed::of(cluster, &[])
}

#[test]
fn any_enabled_pool_makes_new_pods_need_its_family() {
    for (spec, kind) in [
        (json!({"nodeSelector": ZONE_A}), "no-pool-selects"),
        (json!({"assignmentMode": "Manual"}), "no-pool-selects"),
        (json!({"allowedUses": ["LoadBalancer"]}), "no-pool"),
    ] {
        let cluster = with_ipv6(of_tigera(), spec);
        doctor(&cluster).needs(&[kind]).mentions(&["six"]);
        printed(&cluster, "doctor").mentions(&[
            "six",
            "docs/capacity.md#ip-families-under-the-tigera-operator",
        ]);
        let (rows, _, status) = cluster.run(&["room"]);
        let is_full =
            |row: &Value| row["node"] == "b" && row["family"] == "IPv6" && row["room"] == 0;
        assert!(rows.iter().any(is_full) && status == 2, "{rows:#?}");

        let found = doctor(&cluster.waiting("w", "b"));
        found.needs(&[kind]).mentions(&["six"]);
        found.affects(&["ns/w"]);
    }
}

#[test]
fn a_second_family_is_harmless_unless_the_tigera_operator_asks_for_it() {
    let of_zone = || json!({"nodeSelector": ZONE_A});
    for cluster in [
        with_ipv6(of_tigera(), json!({})),
        with_ipv6(of_tigera(), of_zone()).disabled(),
        with_ipv6(ipv4_cluster("v3.27.5", "k8s,kdd,operator"), of_zone()),
        with_ipv6(ipv4_cluster("v3.28.0", "k8s,kdd"), of_zone()),
    ] {
        doctor(&cluster).needs(&[]);
    }
}

#[test]
fn a_pod_that_started_after_the_pool_outweighs_the_prediction() {
    let cluster = with_ipv6(of_tigera(), json!({"nodeSelector": ZONE_A}));
    let cluster = cluster.change("Pod", created("12:01"));
    doctor(&cluster).needs(&[]);

    // The pod has started before the rollout of calico-node reached its node.
    let with_calico_node = |time| {
        let pod =
            json!({"metadata": {"namespace": "calico-system"}, "spec": {"hostNetwork": true}});
        let cluster = cluster.clone().pod("calico-node-x", "a", "192.0.2.1");
        cluster.with(pod).with(created(time))
    };
    doctor(&with_calico_node("12:02")).needs(&["no-pool-selects"]);
    doctor(&with_calico_node("12:00")).needs(&[]);
}

#[test]
fn a_pod_on_a_node_that_the_rollout_has_not_reached_proves_nothing() {
    let pod = json!({"metadata": {"namespace": "calico-system"}, "spec": {"hostNetwork": true}});
    let cluster = with_ipv6(of_tigera(), json!({"nodeSelector": ZONE_A}))
        .change("Pod", created("12:05"))
        .pod("calico-node-a", "a", "192.0.2.1")
        .with(pod.clone())
        .with(created("09:00"))
        .pod("calico-node-b", "b", "192.0.2.2")
        .with(pod);
    doctor(&cluster.clone().with(created("12:01"))).needs(&["no-pool-selects"]);
    doctor(&cluster.with(created("09:00"))).needs(&[]);
}

#[test]
fn a_pod_that_chooses_its_family_proves_nothing() {
    let cluster = ipv4_cluster("v3.30.0", "k8s,kdd,operator");
    let cluster = with_ipv6(cluster, json!({"nodeSelector": ZONE_A}));
    let cluster = cluster.change("Pod", created("12:01"));
    let ipv4 = annotated("ipFamilies", r#"["IPv4"]"#);
    for (kind, annotation) in [
        ("Pod", annotated("ipAddrs", r#"["10.0.0.0"]"#)),
        ("Pod", ipv4.clone()),
        ("Namespace", ipv4),
    ] {
        doctor(&cluster.clone().change(kind, annotation)).needs(&["no-pool-selects"]);
    }
}

#[test]
fn the_first_pool_of_a_family_must_serve_every_node() {
    let simulate = |cluster: Cluster, selector: &str| {
        let selector = format!("six={selector}");
        let add = [
            "simulate",
            "--add-pool",
            "six=fd00::/64",
            "--pool-selector",
            &selector,
        ];
        let (_, _, status) = cluster
            .complete()
            .run(&[&add[..], &["--complete", "Pod"]].concat());
        status
    };
    assert_eq!(simulate(of_tigera(), ZONE_A), 2);
    assert_eq!(simulate(of_tigera(), "all()"), 0);
    assert_eq!(simulate(ipv4_cluster("v3.28.0", "k8s,kdd"), ZONE_A), 0);
}

#[test]
fn no_pod_is_deleted_whose_replacement_lacks_the_second_family() {
    let deletes_pod = |cluster: Cluster| {
        let found = doctor(&cluster.pod("twin", "b", "10.0.0.8"));
        found.item.to_string().contains("kubectl delete pod")
    };
    assert!(deletes_pod(with_ipv6(of_tigera(), json!({}))));
    assert!(!deletes_pod(with_ipv6(
        of_tigera(),
        json!({"allowedUses": ["LoadBalancer"]})
    )));
}

#[test]
fn a_fixed_address_needs_a_pool_for_workloads_from_v3_33() {
    let stuck = |version: &str| {
        let cluster = Cluster::new(version).node("a").pool("p", "10.0.0.0/24");
        let cluster = cluster
            .used("10.0.0.0/29", "a", 1)
            .pool("tunnels", "10.9.0.0/24");
        let cluster = cluster
            .spec(json!({"allowedUses": ["Tunnel"]}))
            .waiting("w", "a");
        cluster
            .with(annotated("ipAddrs", r#"["10.9.0.1"]"#))
            .run(&["stuck"])
    };
    let (pods, _, status) = stuck("v3.33.0");
    assert_eq!(status, 2);
    assert!(text(&pods[0]["reason"]).contains("tunnels"));
    assert!(text(&pods[0]["remedy"]).contains("kubectl edit pod -n ns w"));
    assert_eq!(stuck("v3.32.1").2, 0);
}

/// Returns a cluster whose pool `old` is held by a finalizer, and has a pod.
fn with_deleted_pool(annotations: Value) -> Cluster {
    roomy()
        .pool("old", "10.1.0.0/24")
        .with(json!({"metadata": {"deletionTimestamp": NOW, "annotations": annotations}}))
        .used("10.1.0.0/29", "a", 1)
}

#[test]
fn a_pool_stays_open_if_calico_does_not_see_its_deletion() {
    let is_unallocated = |metadata: Option<Value>| {
        let annotations = metadata.map(|m| json!({"projectcalico.org/metadata": m.to_string()}));
        let cluster = with_deleted_pool(annotations.unwrap_or(json!({})));
        let cluster = cluster.pod("web", "a", "10.1.0.1");
        let (findings, ..) = cluster.complete().run(&["check"]);
        findings
            .iter()
            .any(|finding| finding["kind"] == "used-unallocated")
    };
    assert!(is_unallocated(Some(json!({"creationTimestamp": NOW}))));
    assert!(!is_unallocated(Some(json!({"deletionTimestamp": NOW}))));
    assert!(!is_unallocated(None));
}

#[test]
fn drain_disables_a_deleted_pool_before_v3_31() {
    let disables = |version: &str| {
        let details = json!({"spec": {"calicoVersion": version}});
        let cluster = with_deleted_pool(json!({})).change("ClusterInformation", details);
        let plan = printed(&cluster, "drain old");
        plan.commands()
            .iter()
            .any(|command| command.contains(r#""disabled":true"#))
    };
    assert!(disables("v3.30.4"));
    assert!(!disables("v3.31.0"));
}
