//! Setups that work although they are unusual, and remedies that are only half done.

use ipam_tests::lab::cluster::Cluster;
use serde_json::json;

use crate::support::cluster::says;
use crate::support::diagnosed::Diagnosed;

fn with_pool(cidr: &str) -> Cluster {
    Cluster::new("v3.32.1")
        .node("a")
        .annotated("projectcalico.org/IPv4Address", "192.168.1.21/24")
        .pool("p", cidr)
}

#[test]
fn a_limit_without_strict_affinity_is_a_note() {
    let cluster = with_pool("10.0.0.0/24")
        .leaking("10.0.0.0/29", "a", 1)
        .change("IPAMConfig", json!({"spec": {"maxBlocksPerHost": 4}}));
    Diagnosed::of(&cluster, &[]).needs(&["leaks"]);
    says(&cluster, "doctor", &["Note: maxBlocksPerHost", "!valid"]);
    says(&cluster, "room", &["a IPv4 24 "]);
}

#[test]
fn a_node_for_which_calico_is_not_meant_is_a_note() {
    let hybrid = with_pool("10.0.0.0/16")
        .spec(json!({"nodeSelector": "!has(cloud)"}))
        .used("10.0.0.0/29", "a", 2)
        .pod("dns", "b", "172.31.1.7")
        .node("b");
    says(
        &hybrid,
        "doctor",
        &["another CNI plugin", "!delete pod", "!remove"],
    );
    let unselected = hybrid.labelled("cloud", "yes");
    Diagnosed::of(&unselected, &[]).needs(&[]);
    says(&unselected, "check", &["other-ipam", "!node-without-room"]);
    let with_calico = unselected.annotated("projectcalico.org/IPv4Address", "192.168.1.22/24");
    says(&with_calico, "check", &["node-without-room"]);
}

#[test]
fn an_installation_is_evidence_only_of_another_ipam() {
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
    says(
        &installed("HostLocal"),
        "doctor",
        &["host-local", "!uncertain", "!not healthy"],
    );
    says(&installed("Calico"), "doctor", &["uncertain who assigns"]);
    let handle = json!({"handleID": "h", "block": {"10.0.1.0/29": 1}});
    says(
        &installed("HostLocal").calico("IPAMHandle", "h", handle),
        "doctor",
        &["!host-local"],
    );
}

#[test]
fn a_pool_over_the_nodes_stays_a_problem_until_their_blocks_are_reserved() {
    let cluster = with_pool("192.168.0.0/16").used("192.168.64.0/29", "a", 1);
    for cluster in [cluster.clone(), cluster.clone().reserve("192.168.1.21/32")] {
        Diagnosed::of(&cluster, &[])
            .needs(&["pool-contains-nodes"])
            .says("IPReservation for 192.168.1.0/24")
            .says("NAT");
    }
    let reserved = cluster.reserve("192.168.1.0/24");
    Diagnosed::of(&reserved, &[]).needs(&[]);
    let claimed = Diagnosed::of(&reserved.used("192.168.1.16/29", "a", 0), &[]);
    assert!(
        claimed
            .needs(&["block-contains-nodes"])
            .says("runbooks.md")
            .commands()
            .is_empty()
    );
    let small = with_pool("192.168.1.0/24").used("192.168.1.64/29", "a", 1);
    Diagnosed::of(&small, &[]).says("IPReservation for 192.168.1.16/29");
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
        .says("pool-in-service-cidr");
    let balanced = |ip: &str| {
        cluster
            .clone()
            .service("s", "10.96.0.1")
            .spec(json!({"type": "LoadBalancer"}))
            .with(json!({"status": {"loadBalancer": {"ingress": [{"ip": ip}]}}}))
    };
    says(
        &balanced("10.1.0.1"),
        "simulate --add-pool p-2=10.1.0.0/24",
        &["10.1.0.1 of Service ns/s", "!kubectl create"],
    );
    Diagnosed::of(&balanced("10.0.0.0"), &[]).needs(&["service-address-used"]);
}

#[test]
fn room_is_claimed_only_for_the_default_network() {
    let message = r#"error adding container to network "second": failed to request IPv4 addresses"#;
    let event = json!({"metadata": {"namespace": "ns"}, "reason": "FailedCreatePodSandBox",
        "involvedObject": {"kind": "Pod", "namespace": "ns", "name": "w"}, "message": message});
    let cluster = with_pool("10.0.0.0/16")
        .used("10.0.0.0/29", "a", 1)
        .waiting("w", "a")
        .core("Event", "e")
        .with(event);
    says(
        &cluster,
        "stuck",
        &["IPAM of network second", "!has free addresses"],
    );
}

#[test]
fn a_restored_pool_spares_the_blocks_of_nodes_and_copies_no_special_pool() {
    let cluster = with_pool("10.9.0.0/24")
        .spec(json!({"nodeSelector": "!all()"}))
        .used("10.9.0.0/29", "a", 1)
        .used("192.168.64.0/29", "a", 1);
    says(
        &cluster,
        "simulate --add-pool back=192.168.0.0/16 --block-size back=29",
        &[
            "disabled true",
            "original manifest",
            "IPReservation for 192.168.1.16/29",
        ],
    );
}

#[test]
fn calico_without_objects_in_kubernetes_is_not_called_healthy() {
    let cluster = Cluster::default()
        .core("Namespace", "ns")
        .node("a")
        .pod("web", "a", "10.0.0.1")
        .pod("calico-node-x", "a", "192.0.2.1")
        .spec(json!({"hostNetwork": true}));
    says(
        &cluster,
        "doctor",
        &["data in etcd", "calicoctl ipam check"],
    );
}

#[test]
fn a_node_that_still_has_flannel_is_told_to_finish_its_migration() {
    let cluster = with_pool("10.0.0.0/16")
        .used("10.0.0.0/29", "a", 1)
        .node("b")
        .labelled("projectcalico.org/node-network-during-migration", "flannel")
        .spec(json!({"podCIDR": "10.0.2.0/24"}))
        .used("10.0.2.0/29", "b", 0)
        .pod("web", "b", "10.0.2.2");
    says(
        &cluster,
        "doctor",
        &["Finish the migration of b", "!ipamctl adopt", "!delete pod"],
    );
}
