//! The Tigera operator stops requesting an IP family whose last pool is disabled.

use ipam_tests::lab::cluster::Cluster;
use serde_json::json;

use crate::drain::owned;
use crate::support::cluster::printed;
use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::of_pod;

/// Returns a cluster whose only pod has started with an IPv6 address, whose pool is now disabled.
fn after_ipv6(cluster_type: &str) -> Cluster {
    let installed = json!({"spec": {"clusterType": cluster_type}});
    let both = json!({"status": {"podIPs": [{"ip": "10.0.0.0"}, {"ip": "fd00::"}]}});
    Cluster::new("v3.32.1")
        .change("ClusterInformation", installed)
        .node("a")
        .pool("v4", "10.0.0.0/24")
        .pool("v6", "fd00::/120")
        .disabled()
        .pod("dual", "a", "10.0.0.0")
        .with(both)
        .block("10.0.0.0/29", "a", &[of_pod("dual", "a")])
        .calico(
            "BlockAffinity",
            "a-fd00---125",
            json!({"cidr": "fd00::/125", "node": "a", "state": "confirmed", "deleted": "false"}),
        )
        .calico(
            "IPAMBlock",
            "fd00---125",
            json!({"cidr": "fd00::/125", "affinity": "host:a",
                "allocations": [0, null, null, null, null, null, null, null],
                "unallocated": [1, 2, 3, 4, 5, 6, 7],
                "attributes": [{"secondary": of_pod("dual", "a")}]}),
        )
}

#[test]
fn a_disabled_family_is_not_enabled_again_under_the_tigera_operator() {
    let cluster = after_ipv6("k8s,kdd,operator");
    Diagnosed::of(&cluster, &[]).reports(&["disabled-pool"]);
    printed(&cluster, "doctor").never_suggests(&[r#""disabled":false"#]);
    Diagnosed::of(&after_ipv6("k8s,kdd"), &[]).needs(&["no-pool"]);
}

#[test]
fn a_family_whose_pool_is_deleted_is_still_needed() {
    let mut cluster = after_ipv6("k8s,kdd,operator");
    cluster.0.retain(|o| o["metadata"]["name"] != "v6");
    Diagnosed::of(&cluster, &[]).needs(&["no-pool"]);
}

#[test]
fn no_pool_is_added_for_the_tunnels_of_a_disabled_family() {
    let mut cluster = after_ipv6("k8s,kdd,operator");
    let pool = cluster.0.iter_mut().find(|o| o["metadata"]["name"] == "v6");
    pool.expect("a pool")["spec"]["vxlanMode"] = "Always".into();
    Diagnosed::of(&cluster, &[])
        .needs(&["disabled-pool"])
        .suggests(&["drain v6"]);
    printed(&cluster, "drain v6 --skip-templates").omits(&["#a-pool-for-vxlan-tunnels"]);
}

#[test]
fn the_only_family_of_the_pods_is_still_needed() {
    let installed = json!({"spec": {"clusterType": "k8s,kdd,operator"}});
    let cluster = Cluster::new("v3.32.1")
        .change("ClusterInformation", installed)
        .node("a")
        .used("10.0.0.0/29", "a", 1)
        .pool("v4", "10.0.0.0/24")
        .disabled()
        .pool("balancers", "fd00::/120")
        .spec(json!({"allowedUses": ["LoadBalancer"]}));
    Diagnosed::of(&cluster, &[]).needs(&["no-pool"]);
}

#[test]
fn a_disabled_ipv4_pool_is_enabled_again_under_the_tigera_operator() {
    for mode in ["ipipMode", "vxlanMode"] {
        let mut cluster = after_ipv6("k8s,kdd,operator");
        for pool in cluster.0.iter_mut().filter(|o| o["kind"] == "IPPool") {
            let is_ipv4 = pool["metadata"]["name"] == "v4";
            pool["spec"]["disabled"] = is_ipv4.into();
            pool["spec"][mode] = if is_ipv4 { "Always" } else { "Never" }.into();
        }
        Diagnosed::of(&cluster, &[]).needs(&["no-pool"]);
        printed(&cluster, "doctor")
            .suggests(&[r#"/v4 --type merge -p '{"spec":{"disabled":false"#]);
    }
}

#[test]
fn drain_empties_the_pool_of_an_unwanted_family() {
    let drain = |cluster_type| {
        let owner = owned("apps/v1", "ReplicaSet", "web-7d9c");
        let cluster = after_ipv6(cluster_type).change("Pod", owner);
        printed(&cluster, "drain v6 --skip-templates")
    };
    drain("k8s,kdd,operator")
        .suggests(&["rollout restart deployment/web"])
        .never_suggests(&["--add-pool"]);
    drain("k8s,kdd")
        .suggests(&["--add-pool"])
        .never_suggests(&["rollout restart"]);
}
