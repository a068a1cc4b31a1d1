//! What `check` and `show --node` say about problems that have not hurt yet, and about the addresses
//! of load balancers.

use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::cluster::{Examined as _, text};
use crate::support::wording::wording;

/// Returns a cluster whose two blocks belong to the nodes a and b; that of b has `pods` pods.
fn two_blocks(version: &str, pods: usize) -> Cluster {
    let cluster = Cluster::new(version).pool("p", "10.0.0.0/28");
    let cluster = cluster.node("a").used("10.0.0.0/29", "a", 1);
    cluster.node("b").used("10.0.0.8/29", "b", pods)
}

fn own_address(ip: &str) -> Value {
    json!({"status": {"addresses": [{"type": "InternalIP", "address": ip}]}})
}

#[test]
fn a_node_that_gets_no_address_is_reported() {
    let wording = wording!();
    let next = "node-without-room Node/c";
    let cluster = two_blocks("v3.32.0", 1).node("c");
    cluster.finds(0, &[]);
    let strict = cluster.clone().strict();
    strict.finds(2, &[next]).worded(&wording);
    for (node, found) in [("c", 1), ("a", 0)] {
        assert_eq!(strict.run(&["check", "--node", node]).0.len(), found);
    }
    let selector = |field: &str, text: &str| json!({"spec": {field: text}});
    let labelled = cluster
        .clone()
        .with(json!({"metadata": {"labels": {"far": ""}}}));
    let unselected = labelled.change("IPPool", selector("nodeSelector", "!has(far)"));
    unselected.finds(2, &[next]).worded(&wording);
    let of_a_team = selector("namespaceSelector", "has(team)");
    cluster.change("IPPool", of_a_team).finds(0, &[]);
    // The pods name the pool in an annotation.
    let on_request = selector("nodeSelector", "!all()");
    two_blocks("v3.32.0", 1)
        .change("IPPool", on_request)
        .finds(0, &[]);
}

#[test]
fn an_empty_block_is_room_only_from_v3_32() {
    two_blocks("v3.32.0", 0).node("c").strict().finds(0, &[]);
    let old = two_blocks("v3.31.7", 0).node("c").strict();
    let found = old.finds(2, &["node-without-room Node/c"]);
    assert!(text(&found[0]["message"]).contains("10.0.0.8/29"));
}

#[test]
fn a_windows_node_needs_strict_affinity() {
    let windows = json!({"metadata": {"labels": {"kubernetes.io/os": "windows"}}});
    let cluster = two_blocks("v3.32.0", 0).node("w").with(windows);
    cluster.finds(2, &["strict-affinity-required Node/w"]);
    cluster.strict().finds(0, &[]);
}

#[test]
fn a_node_that_gets_no_tunnel_address_is_reported() {
    let cluster = two_blocks("v3.32.0", 1).node("c").strict();
    let key = json!({"metadata": {"annotations": {"projectcalico.org/WireguardPublicKey": "k"}}});
    let mode = |field: &str| json!({"spec": {field: "CrossSubnet"}});
    for (cluster, kind) in [
        (cluster.clone().change("IPPool", mode("vxlanMode")), "vxlan"),
        (cluster.clone().change("IPPool", mode("ipipMode")), "ipip"),
        (cluster.with(key), "wireguard"),
    ] {
        let found = cluster.finds(
            2,
            &["node-without-room Node/c", "tunnel-without-room Node/c"],
        );
        let message = text(&found[1]["message"]);
        assert!(
            message.contains(&format!("{kind}TunnelAddress")),
            "{message}"
        );
    }
}

#[test]
fn tunnel_addresses_of_an_abandoned_mode_are_reported() {
    let tunnel = |kind: &str| json!({"node": "a", "type": format!("{kind}TunnelAddress")});
    let reports = |kind: &str, ip: &str| json!({"metadata": {"annotations": {format!("projectcalico.org/IPv4{kind}"): ip}}});
    let cluster = Cluster::new("v3.28.5")
        .pool("p", "10.0.0.0/24")
        .with(json!({"spec": {"vxlanMode": "Always"}}))
        .block(
            "10.0.0.0/29",
            "a",
            &["vxlan", "ipip", "wireguard"].map(tunnel),
        )
        .node("a");
    let unused = ["tunnel-unused IP/10.0.0.1", "tunnel-unused IP/10.0.0.2"];
    cluster.finds(2, &unused);
    let reported = cluster
        .with(reports("IPIPTunnelAddr", "10.0.0.1"))
        .with(reports("WireguardInterfaceAddr", "10.0.0.2"));
    reported.finds(2, &unused[..1]);
    let both = reported.pool("q", "10.1.0.0/24");
    both.with(json!({"spec": {"ipipMode": "Always"}}))
        .finds(0, &[]);
}

#[test]
fn addresses_of_nodes_in_a_pool_are_reported() {
    let wording = wording!();
    let cluster = two_blocks("v3.32.0", 1).node("c");
    let used = "node-address-used IP/10.0.0.8";
    cluster
        .clone()
        .with(own_address("10.0.0.8"))
        .finds(2, &[used])
        .worded(&wording);
    let detected =
        json!({"metadata": {"annotations": {"projectcalico.org/IPv4Address": "10.0.0.8/24"}}});
    cluster
        .clone()
        .with(detected)
        .finds(2, &[used])
        .worded(&wording);
    let exposed = cluster.clone().with(own_address("10.0.0.12"));
    let pool = "pool-contains-nodes IPPool/p";
    exposed.finds(2, &[pool]).worded(&wording);
    exposed
        .reserve("10.0.0.12/30")
        .finds(2, &["pool-contains-nodes IPPool/p"])
        .worded(&wording);
    let exempt = cluster
        .with(own_address("192.0.2.1"))
        .pool("no-nat", "192.0.2.0/24");
    exempt
        .with(json!({"spec": {"nodeSelector": "!all()"}}))
        .finds(0, &[]);
}

#[test]
fn a_pool_that_cannot_assign_is_reported() {
    let wording = wording!();
    for spec in [
        json!({"cidr": "10.1.0.0/30"}),
        json!({"blockSize": 33}),
        json!({"cidr": "10.1.0/24"}),
        json!({"nodeSelector": "zone =="}),
    ] {
        let cluster = two_blocks("v3.32.0", 1).pool("q", "10.1.0.0/24");
        let cluster = cluster.with(json!({ "spec": spec }));
        cluster
            .finds(2, &["pool-unusable IPPool/q"])
            .worded(&wording);
        assert_eq!(cluster.run(&["check", "--pool", "q"]).0.len(), 1);
        cluster
            .with(json!({"spec": {"disabled": true}}))
            .finds(0, &[]);
    }
}

#[test]
fn show_counts_the_blocks_that_a_node_can_really_claim() {
    let claimable = |cluster: Cluster| {
        let (items, ..) = cluster.run(&["show", "--node", "a"]);
        ["claimableV4", "claimableV6"].map(|field| items[0][field].as_u64().expect("a number"))
    };
    assert_eq!(claimable(two_blocks("v3.32.0", 1)), [0, 0]);
    assert_eq!(claimable(two_blocks("v3.32.0", 0)), [1, 0]);
    assert_eq!(claimable(two_blocks("v3.31.7", 0)), [0, 0]);
    let more = two_blocks("v3.32.0", 1).pool("q", "10.1.0.0/27");
    assert_eq!(claimable(more.clone().reserve("10.1.0.8/29")), [3, 0]);
    let huge = more.pool("r", "10.2.0.0/16").pool("v6", "fd00::/48");
    assert_eq!(claimable(huge), [19, 20]);
}

/// Returns a cluster in which 10.9.0.0 is allocated to the Service `shop/web`.
fn load_balancer() -> Cluster {
    let owner = json!({"namespace": "shop", "service": "web", "type": "LoadBalancer"});
    let cluster = two_blocks("v3.30.7", 1)
        .pool("lb", "10.9.0.0/29")
        .spec(json!({"allowedUses": ["LoadBalancer"]}));
    cluster.block("10.9.0.0/29", "a", &[owner])
}

fn service(cluster: Cluster, key: (&str, &str), kind: &str, ips: &[&str]) -> Cluster {
    let ingress = Value::from_iter(ips.iter().map(|ip| json!({ "ip": ip })));
    cluster
        .core("Service", key.1)
        .with(json!({"metadata": {"namespace": key.0},
        "spec": {"type": kind}, "status": {"loadBalancer": {"ingress": ingress}}}))
}

#[test]
fn load_balancer_addresses_are_judged_against_services() {
    let wording = wording!();
    let with = |key, kind, ips: &[&str]| service(load_balancer(), key, kind, ips);
    let (web, other) = (("shop", "web"), ("shop", "other"));
    for used in [
        with(web, "LoadBalancer", &["10.9.0.0"]),
        with(web, "LoadBalancer", &[]),
        with(web, "LoadBalancer", &["fd00::1"]),
        with(other, "LoadBalancer", &["10.9.0.0"]),
    ] {
        used.finds(0, &[]);
        let (items, ..) = used.run(&["explain", "10.9.0.0"]);
        let said = ["verdict", "rule", "owner"].map(|field| text(&items[0][field]));
        assert_eq!(said, ["in-use", "service-exists", "service:shop/web"]);
    }
    let unknown = "unknown IP/10.9.0.0";
    for unused in [
        with(other, "ClusterIP", &[]),
        with(web, "ClusterIP", &[]),
        with(web, "LoadBalancer", &["10.9.0.5"]),
    ] {
        unused
            .finds(2, &[unknown, "service-gone IP/10.9.0.0"])
            .worded(&wording);
    }
    // A dump without the Services of the namespace proves nothing.
    load_balancer().finds(0, &[unknown]);
    with(("default", "kubernetes"), "ClusterIP", &[]).finds(0, &[unknown]);
}
