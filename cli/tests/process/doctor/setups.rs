//! Setups that work although they are unusual, and remedies that are only half done.

use ipam_tests::lab::cluster::Cluster;
use serde_json::json;

use crate::support::cluster::printed;
use crate::support::diagnosed::Diagnosed;
use crate::support::wording::wording;

fn with_pool(cidr: &str) -> Cluster {
    Cluster::new("v3.32.1")
        .node("a")
        .annotated("projectcalico.org/IPv4Address", "192.168.1.21/24")
        .pool("p", cidr)
}

#[test]
fn a_limit_without_strict_affinity_is_a_note() {
    let wording = wording!();
    let cluster = with_pool("10.0.0.0/24")
        .leaking("10.0.0.0/29", "a", 1)
        .change("IPAMConfig", json!({"spec": {"maxBlocksPerHost": 4}}));
    Diagnosed::of(&cluster, &[]).needs(&["leaks"]);
    Diagnosed::of(&cluster, &[]).reports(&["leaks", "limit-without-strict-affinity"]);
    printed(&cluster, "doctor").worded(&wording);
    printed(&cluster, "room").mentions(&["a IPv4 24 "]);
}

#[test]
fn a_node_for_which_calico_is_not_meant_is_a_note() {
    let wording = wording!();
    let hybrid = with_pool("10.0.0.0/16")
        .spec(json!({"nodeSelector": "!has(cloud)"}))
        .used("10.0.0.0/29", "a", 2)
        .pod("dns", "b", "172.31.1.7")
        .node("b");
    printed(&hybrid, "doctor")
        .never_suggests(&["kubectl delete pod"])
        .mentions(&["#pods-of-another-plugin"])
        .worded(&wording);
    let unselected = hybrid.labelled("cloud", "yes");
    Diagnosed::of(&unselected, &[]).needs(&[]);
    printed(&unselected, "check")
        .mentions(&["other-ipam"])
        .omits(&["node-without-room"]);
    let with_calico = unselected.annotated("projectcalico.org/IPv4Address", "192.168.1.22/24");
    printed(&with_calico, "check").mentions(&["node-without-room"]);
}

#[test]
fn an_installation_is_evidence_only_of_another_ipam() {
    let wording = wording!();
    let installed = |ipam: &str| {
        with_pool("10.0.0.0/16")
            .change(
                "ClusterInformation",
                json!({"spec": {"clusterType": "k8s,operator,kdd"}}),
            )
            .change("Node", json!({"spec": {"podCIDR": "10.0.1.0/24"}}))
            .pod("web", "a", "10.0.1.5")
            .core("Installation", "default")
            .with(json!({"apiVersion": "operator.tigera.io/v1"}))
            .spec(json!({"cni": {"ipam": {"type": ipam}}}))
    };
    Diagnosed::of(&installed("HostLocal"), &[]).reports(&[]);
    printed(&installed("HostLocal"), "doctor")
        .mentions(&["host-local"])
        .worded(&wording);
    Diagnosed::of(&installed("Calico"), &[]).needs(&["assigner-unknown"]);
    let handle = json!({"handleID": "h", "block": {"10.0.1.0/29": 1}});
    printed(
        &installed("HostLocal").calico("IPAMHandle", "h", handle),
        "doctor",
    )
    .omits(&["host-local"]);
}

#[test]
fn a_pool_over_the_nodes_stays_a_problem_until_their_blocks_are_reserved() {
    let wording = wording!();
    let cluster = with_pool("192.168.0.0/16").used("192.168.64.0/29", "a", 1);
    for cluster in [cluster.clone(), cluster.clone().reserve("192.168.1.21/32")] {
        Diagnosed::of(&cluster, &[])
            .needs(&["pool-contains-nodes"])
            .suggests(&["192.168.1.0/24"])
            .worded(&wording);
    }
    let reserved = cluster.reserve("192.168.1.0/24");
    Diagnosed::of(&reserved, &[]).needs(&[]);
    let claimed = Diagnosed::of(&reserved.used("192.168.1.16/29", "a", 0), &[]);
    assert!(
        claimed
            .needs(&["block-contains-nodes"])
            .mentions(&["#a-pool-over-another-network"])
            .commands()
            .is_empty()
    );
    let small = with_pool("192.168.1.0/24").used("192.168.1.64/29", "a", 1);
    Diagnosed::of(&small, &[]).suggests(&["192.168.1.16/29"]);
}

#[test]
fn addresses_of_services_count_as_used() {
    let cluster = with_pool("10.0.0.0/16").used("10.0.0.0/29", "a", 1);
    let reserved = cluster
        .clone()
        .service("s", "10.0.9.1")
        .reserve("10.0.9.1/32");
    Diagnosed::of(&reserved, &[])
        .needs(&[])
        .reports(&["pool-in-service-cidr"]);
    let balanced = |ip: &str| {
        cluster
            .clone()
            .service("s", "10.96.0.1")
            .spec(json!({"type": "LoadBalancer"}))
            .with(json!({"status": {"loadBalancer": {"ingress": [{"ip": ip}]}}}))
    };
    printed(&balanced("10.1.0.1"), "simulate --add-pool p-2=10.1.0.0/24")
        .never_suggests(&["kubectl create"])
        .mentions(&["10.1.0.1", "ns/s"]);
    Diagnosed::of(&balanced("10.0.0.0"), &[]).needs(&["service-address-used"]);
}

#[test]
fn room_is_claimed_only_for_the_default_network() {
    let wording = wording!();
    let message = r#"error adding container to network "second": failed to request IPv4 addresses"#;
    let event = json!({"metadata": {"namespace": "ns"}, "reason": "FailedCreatePodSandBox",
        "involvedObject": {"kind": "Pod", "namespace": "ns", "name": "w"}, "message": message});
    let cluster = with_pool("10.0.0.0/16")
        .used("10.0.0.0/29", "a", 1)
        .waiting("w", "a")
        .core("Event", "e")
        .with(event);
    printed(&cluster, "stuck")
        .mentions(&["second"])
        .worded(&wording);
}

#[test]
fn a_restored_pool_spares_the_blocks_of_nodes_and_copies_no_special_pool() {
    let wording = wording!();
    let cluster = with_pool("10.9.0.0/24")
        .spec(json!({"nodeSelector": "!all()"}))
        .used("10.9.0.0/29", "a", 1)
        .used("192.168.64.0/29", "a", 1);
    printed(
        &cluster,
        "simulate --add-pool back=192.168.0.0/16 --block-size back=29",
    )
    .suggests(&["192.168.1.16/29"])
    .mentions(&["#restoring-a-pool"])
    .worded(&wording);
}

#[test]
fn calico_without_objects_in_kubernetes_is_not_called_healthy() {
    let wording = wording!();
    let cluster = Cluster::default()
        .core("Namespace", "ns")
        .node("a")
        .pod("web", "a", "10.0.0.1")
        .pod("calico-node-x", "a", "192.0.2.1")
        .spec(json!({"hostNetwork": true}));
    printed(&cluster, "doctor")
        .mentions(&["etcd", "calicoctl ipam check"])
        .worded(&wording);
}

#[test]
fn a_node_that_still_has_flannel_is_told_to_finish_its_migration() {
    let wording = wording!();
    let cluster = with_pool("10.0.0.0/16")
        .used("10.0.0.0/29", "a", 1)
        .node("b")
        .labelled("projectcalico.org/node-network-during-migration", "flannel")
        .spec(json!({"podCIDR": "10.0.2.0/24"}))
        .used("10.0.2.0/29", "b", 0)
        .pod("web", "b", "10.0.2.2");
    printed(&cluster, "doctor")
        .never_suggests(&["ipamctl adopt", "kubectl delete pod"])
        .mentions(&["#pods-of-another-plugin"])
        .worded(&wording);
}
