//! Pools whose selector matches no node, by mistake or on purpose.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::json;

use crate::support::cluster::Examined as _;
use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::roomy;

fn selecting(selector: &str) -> Cluster {
    roomy().change("IPPool", json!({"spec": {"nodeSelector": selector}}))
}

/// Asserts the problems of `doctor`, and that `room` agrees.
#[track_caller]
fn needs(cluster: &Cluster, kinds: &[&str]) {
    let found = Diagnosed::of(cluster, &[]);
    found.needs(kinds);
    let (_, _, status) = cluster.complete().run(&["room", "--complete", "Pod"]);
    assert_eq!(status, found.status);
}

#[test]
fn a_selector_that_leaves_pods_without_a_pool_is_a_problem() {
    let mistyped = selecting("zone == 'a'");
    needs(&mistyped, &["no-pool-selects"]);
    Diagnosed::of(&mistyped, &[]).mentions(&["zone == 'a'", "!all()"]);

    let with_requested_pool = mistyped
        .clone()
        .pool("egress", "10.1.0.0/24")
        .spec(json!({"nodeSelector": "!all()"}))
        .used("10.1.0.0/29", "a", 1);
    needs(&with_requested_pool, &["no-pool-selects"]);

    let label = json!({"metadata": {"labels": {"zone": "a"}}});
    needs(&mistyped.change("Node", label), &[]);
}

#[test]
fn a_pool_that_is_requested_by_name_need_not_select_a_node() {
    let unselected = || selecting("has(never)");
    for cluster in [
        selecting("! all()"),
        unselected().change("IPPool", json!({"spec": {"assignmentMode": "Manual"}})),
        unselected().change("Namespace", annotated("ipv4pools", r#"["default"]"#)),
        unselected().change("Pod", annotated("ipv4pools", r#"["10.0.0.0/26"]"#)),
        unselected().core("ConfigMap", "calico-config").with(json!({
            "metadata": {"namespace": "kube-system"},
            "data": {"cni_network_config": r#"{"ipam": {"ipv4_pools": ["default"]}}"#}})),
    ] {
        needs(&cluster, &[]);
    }
}

#[test]
fn a_pool_may_be_meant_for_a_node_group_that_is_scaled_to_zero() {
    let cluster = roomy().pool("gpu", "10.1.0.0/24");
    needs(&cluster.spec(json!({"nodeSelector": "has(gpu)"})), &[]);
}

#[test]
fn a_namespace_that_was_not_read_may_request_the_pool() {
    let renamed = json!({"metadata": {"name": "other"}});
    let cluster = selecting("has(never)")
        .complete()
        .change("Namespace", renamed);
    for command in ["doctor", "room"] {
        let (items, _, _) = cluster.run(&[command, "--complete", "Pod"]);
        assert!(!json!(items).to_string().contains("selects"), "{items:?}");
    }
}
