//! Clusters and pods whose addresses do not come from Calico's IPAM.

use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{ControlPlane, create};
use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::json;

use crate::support::cluster::{Examined as _, text};
use crate::support::lab::Lab;
use crate::support::shell::{dump, name, run};
use crate::support::wording::wording;

const OTHER_IPAM: &str = "other-ipam ClusterInformation/default";

/// Returns a cluster in which two pods on node a have addresses of a pool without an allocation. The
/// only allocation is the tunnel address of node b.
fn unallocated() -> Cluster {
    let tunnel = json!({"node": "b", "type": "ipipTunnelAddress"});
    Cluster::new("v3.28.5")
        .pool("p", "10.0.0.0/16")
        .with(json!({"spec": {"ipipMode": "Always"}}))
        .node("a")
        .node("b")
        .with(json!({"metadata": {"annotations": {"projectcalico.org/IPv4IPIPTunnelAddr": "10.0.1.8"}}}))
        .block("10.0.1.8/29", "b", &[tunnel])
        .pod("one", "a", "10.0.1.2")
        .pod("two", "a", "10.0.1.3")
}

fn host_local() -> Cluster {
    unallocated().change("Node", json!({"spec": {"podCIDRs": ["10.0.1.0/24"]}}))
}

/// Returns the same cluster with a `calico-config` that names host-local.
fn known_host_local() -> Cluster {
    host_local().configured("host-local")
}

#[test]
fn host_local_is_named_once_and_is_no_problem() {
    let wording = wording!();
    let tunnel =
        json!({"metadata": {"annotations": {"projectcalico.org/IPv4IPIPTunnelAddr": "10.0.1.1"}}});
    let cluster = known_host_local().change("Node", tunnel);
    cluster.finds(0, &[OTHER_IPAM]).worded(&wording);
    for command in [&["show"][..], &["top", "pools"], &["stuck"]] {
        let (_, notes, code) = cluster.run(command);
        assert_eq!(
            (notes.matches("host-local").count(), code),
            (1, 0),
            "{notes}"
        );
    }
    let waiting = cluster.waiting("w", "a");
    waiting.waits(0, "waits-for-other-plugin").worded(&wording);
    let fixed = waiting.with(annotated("ipAddrs", r#"["10.0.1.9"]"#));
    fixed.waits(2, "invalid-annotation").worded(&wording);
}

#[test]
fn a_collision_is_named_beside_host_local() {
    let wording = wording!();
    let twice = "used-twice IP/10.0.1.8";
    let cluster = known_host_local().pod("hit", "a", "10.0.1.8");
    cluster.finds(2, &[twice, OTHER_IPAM]).worded(&wording);
}

#[test]
fn canal_is_recognised_without_any_ipam_object() {
    let wording = wording!();
    let canal = json!({"spec": {"clusterType": "k8s,canal,kdd"}});
    let with_pool = unallocated().change("ClusterInformation", canal.clone());
    with_pool.finds(0, &[OTHER_IPAM]).worded(&wording);
    let bare = Cluster::new("v3.26.5")
        .node("a")
        .pod("one", "a", "10.0.1.2");
    bare.change("ClusterInformation", canal)
        .finds(0, &[OTHER_IPAM])
        .worded(&wording);
}

fn cluster_of_another_plugin() -> Cluster {
    let cluster = Cluster::new("v3.28.5").pool("p", "10.0.0.0/16").node("a");
    cluster
        .pod("one", "a", "172.31.0.2")
        .pod("two", "a", "172.31.0.3")
}

#[test]
fn another_plugin_is_named_once() {
    let wording = wording!();
    let cluster = cluster_of_another_plugin();
    cluster.finds(0, &[OTHER_IPAM]).worded(&wording);
    cluster
        .waiting("w", "a")
        .waits(0, "waits-for-other-plugin")
        .worded(&wording);
    let selects_none = json!({"spec": {"nodeSelector": "has(absent)"}});
    let changing = cluster_of_another_plugin().change("IPPool", selects_none);

    changing
        .waiting("w", "a")
        .waits(2, "waits-for-other-plugin")
        .worded(&wording);
    let disabled = json!({"spec": {"disabled": true}});
    let policy_only = cluster_of_another_plugin().change("IPPool", disabled);
    policy_only
        .waiting("w", "a")
        .waits(0, "waits-for-other-plugin")
        .worded(&wording);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn a_cluster_that_has_lost_its_pools_and_blocks_is_not_that_of_another_plugin() {
    let mut cluster = cluster_of_another_plugin();
    cluster.0.retain(|object| object["kind"] != "IPPool");
    for pod in cluster.0.iter_mut().filter(|o| o["kind"] == "Pod") {
        pod["spec"]["containers"] = json!([{"name": "c", "image": "i"}]);
    }
    let plane = ControlPlane::start(ApiGroup::V1).await;
    plane.fill(name(&dump(&cluster.0))).await;
    let lab = Lab::over(plane).await;
    let text = lab.session(&["check"]);
    assert!(
        text.contains("other-ipam") && text.contains("[exit status 0]"),
        "{text}"
    );
    let tunnel = json!({"projectcalico.org/IPv4IPIPTunnelAddr": "172.31.0.1"});
    lab.patch(
        "/api/v1/nodes/a",
        json!({"metadata": {"annotations": tunnel}}),
    )
    .await;
    let text = lab.session(&["check"]);
    assert!(
        !text.contains("other-ipam")
            && text.contains("no-pool")
            && text.contains("[exit status 2]"),
        "{text}"
    );
}

/// These pods are in danger: their blocks were lost, or Calico has begun to assign from their range.
#[test]
fn unallocated_addresses_are_errors_where_calico_may_assign_them() {
    let errors = [
        "used-unallocated IP/10.0.1.2",
        "used-unallocated IP/10.0.1.3",
    ];
    unallocated().finds(2, &errors);
    let other_range = json!({"spec": {"podCIDR": "10.0.7.0/24"}});
    let canal = json!({"spec": {"clusterType": "k8s,canal,kdd"}});
    let migrated = unallocated().change("ClusterInformation", canal);
    migrated.change("Node", other_range).finds(2, &errors);
    let started = json!({"projectcalico.org/IPv4Address": "192.0.2.1/24"});
    let mixed = host_local().used("10.0.9.0/29", "b", 1);
    let with_calico_node = mixed.change("Node", json!({"metadata": {"annotations": started}}));
    with_calico_node.finds(2, &errors);
}

#[test]
fn pods_on_a_node_without_calico_need_a_reservation_and_no_adoption() {
    let mixed = host_local().used("10.0.9.0/29", "b", 1);
    let errors = ["used-unreserved IP/10.0.1.2", "used-unreserved IP/10.0.1.3"];
    mixed.finds(2, &errors);
    mixed.clone().reserve("10.0.1.0/30").finds(0, &[]);

    let file = dump(&mixed.pod("lost", "b", "10.0.9.5").0);
    let (json, _, code) = run(&["adopt", "--dry-run", "-ojson", "--from", name(&file)]);
    let list: serde_json::Value = serde_json::from_str(&json).expect("JSON");
    let rows = &list["items"];
    let row = |n: usize| [text(&rows[n]["address"]), text(&rows[n]["result"])];
    let want = [
        ["10.0.1.2", "refused"],
        ["10.0.1.3", "refused"],
        ["10.0.9.5", "would-adopt"],
    ];
    assert_eq!(([0, 1, 2].map(row), code), (want, Some(2)));
    assert_eq!(rows[0]["obstacle"], "foreign-node");

    for command in [&["show", "--ip"][..], &["explain"]] {
        let (found, _, _) = run(&[command, &["10.0.1.2", "--from", name(&file)]].concat());
        assert!(found.contains("pod ns/one"), "{found}");
    }
}

fn calico() -> Cluster {
    let cluster = Cluster::new("v3.28.5").pool("p", "10.0.0.0/16").node("a");
    cluster.used("10.0.0.0/29", "a", 2)
}

#[test]
fn pods_on_virtual_nodes_are_no_problem() {
    let wording = wording!();
    // The node has the address of the pod that represents it.
    let own = json!([{"type": "InternalIP", "address": "10.0.0.1"}]);
    let node =
        json!({"metadata": {"labels": {"type": "virtual-kubelet"}}, "status": {"addresses": own}});
    let cluster = calico().node("v").with(node).pod("far", "v", "172.31.0.2");
    cluster.finds(0, &[OTHER_IPAM]).worded(&wording);
    cluster
        .clone()
        .waiting("w", "v")
        .waits(0, "waits-for-other-plugin")
        .worded(&wording);
    let near = cluster.pod("near", "a", "172.31.0.3");
    near.finds(2, &["outside-pools IP/172.31.0.3", OTHER_IPAM])
        .worded(&wording);
}

#[test]
fn an_address_that_bypasses_ipam_needs_a_reservation() {
    let wording = wording!();
    let fixed = |ip: &str| {
        let annotation = annotated("ipAddrsNoIpam", &json!([ip]).to_string());
        calico().pod("fixed", "a", ip).with(annotation)
    };
    let found = fixed("10.0.0.200").finds(2, &["used-unreserved IP/10.0.0.200"]);
    assert!(text(&found[0]["advice"]).contains("IPReservation"));
    fixed("10.0.0.200").reserve("10.0.0.200/32").finds(0, &[]);
    fixed("172.31.0.2").finds(0, &[]);
    fixed("10.0.0.1")
        .finds(2, &["used-twice IP/10.0.0.1"])
        .worded(&wording);
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn a_server_without_the_crds_has_no_calico_or_one_on_etcd() {
    let wording = wording!();
    let plane = ControlPlane::bare(ApiGroup::V1).await;
    let kubeconfig = plane.access().kubeconfig.expect("a file");
    let kubeconfig = kubeconfig.to_str().expect("text");
    let ends_with_a_note = |command: &str, status: i32| {
        let (_, notes, code) = run(&[command, "--kubeconfig", kubeconfig]);
        assert_eq!(
            (notes.lines().count(), code),
            (1, Some(status)),
            "{command}: {notes}"
        );
        wording.add(&notes);
    };
    for (command, status) in [("check", 0), ("stuck", 0), ("show", 1)] {
        ends_with_a_note(command, status);
    }
    let pod = json!({"metadata": {"name": "c", "labels": {"k8s-app": "calico-node"}},
        "spec": {"containers": [{"name": "c", "image": "i"}]}});
    let client = plane.client().await;
    create(&client, "/api/v1/namespaces/kube-system/pods", &pod).await;
    ends_with_a_note("check", 1);
}
