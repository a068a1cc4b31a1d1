//! Running pods that may have lost their routes, and the quickest cure.

use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::cluster::{printed, text};
use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::{of_pod, of_tunnel};
use crate::support::simulated::{Simulated, created, patched, with_pool_at};
use crate::support::wording::wording;

const RESTORING: &str = "#restoring-a-pool";
const TUNNEL_POOL: &str = "#a-pool-for-vxlan-tunnels";

fn vxlan() -> Value {
    json!({"vxlanMode": "Always", "ipipMode": "Never"})
}

/// Returns two nodes with a pod each, and no pool.
fn running() -> Cluster {
    Cluster::new("v3.32.1")
        .node("a")
        .labelled("zone", "a")
        .node("b")
        .used("10.0.0.0/29", "a", 1)
        .used("10.0.0.128/29", "b", 1)
}

fn beside_another_pool() -> Cluster {
    running().pool("new", "10.1.0.0/24")
}

/// Diagnoses a cluster, and asserts whether it warns of lost traffic.
#[track_caller]
fn doctor(cluster: &Cluster, warns: bool) -> Diagnosed {
    let found = Diagnosed::of(cluster, &[]);
    assert_eq!(
        found.item.to_string().contains("unreachable"),
        warns,
        "{:#}",
        found.item
    );
    found
}

#[test]
fn a_deleted_pool_is_restored_before_its_pods_are_restarted() {
    let wording = wording!();
    let cluster = beside_another_pool();
    let found = doctor(&cluster, true);
    found
        .needs(&["outside-pools"])
        .affects(&["10.0.0.0", "10.0.0.128"])
        .suggests(&["delete pod"])
        .worded(&wording);
    let problem = &found.problems()[0];
    assert_eq!(problem["severity"], "outage");
    assert!(
        text(&problem["steps"][0]["text"]).contains(RESTORING),
        "{problem:#}"
    );
    let condition = text(&problem["steps"][1]["makeSure"]);
    assert!(condition.contains("cannot be restored"), "{problem:#}");
    for name in ["old", "new-2"] {
        printed(
            &cluster,
            &format!("simulate --add-pool {name}=10.0.0.0/24 --block-size {name}=29"),
        )
        .mentions(&[RESTORING])
        .never_suggests(&["kubectl create"]);
    }
    doctor(&cluster.pool("old", "10.0.0.0/24"), false).reports(&[]);
}

#[test]
fn a_deleted_pool_is_restored_before_a_retired_one_is_enabled() {
    let retired = |cluster: Cluster| {
        let pool = cluster.pool("retired", "10.1.0.0/24").disabled();
        pool.block("10.1.0.0/29", "a", &[])
    };
    let found = doctor(&retired(running()), true);
    let first = &found.needs(&["no-pool"]).problems()[0]["steps"][0];
    assert!(text(&first["text"]).contains(RESTORING), "{first:#}");
    let none_deleted = retired(running().pool("old", "10.0.0.0/24").disabled());
    printed(&none_deleted, "doctor").omits(&[RESTORING]);
}

#[test]
fn a_deleted_pool_is_not_restored_over_a_pool_a_node_or_a_service() {
    for cluster in [
        beside_another_pool().pool("within", "10.0.0.64/26"),
        beside_another_pool()
            .node("c")
            .annotated("projectcalico.org/IPv4Address", "10.0.0.70/26"),
        beside_another_pool().service("dns", "10.0.0.70"),
    ] {
        doctor(&cluster, true)
            .needs(&["outside-pools"])
            .suggests(&["delete pod"]);
        printed(&cluster, "doctor").omits(&[RESTORING]);
    }
}

#[test]
fn the_only_pool_keeps_its_steps() {
    let wording = wording!();
    // A dump without any pool does not show that one was deleted.
    doctor(&running(), false);
    let deleted = running()
        .pool("balancers", "fd00::/120")
        .spec(json!({"allowedUses": ["LoadBalancer"]}));
    doctor(&deleted, true)
        .needs(&["no-pool"])
        .suggests(&["--add-pool"])
        .worded(&wording);
    let disabled = running().pool("old", "10.0.0.0/24").disabled();
    doctor(&disabled, false).needs(&["no-pool"]);
    doctor(&disabled.spec(vxlan()), true)
        .needs(&["no-pool"])
        .suggests(&[r#"{"disabled":false}"#])
        .worded(&wording);
}

#[test]
fn pods_keep_their_routes_in_a_retired_pool_and_with_another_plugin() {
    let both = beside_another_pool()
        .spec(vxlan())
        .pool("old", "10.0.0.0/24")
        .spec(vxlan());
    let deleting = json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}});
    doctor(&both.clone().disabled(), false)
        .needs(&["disabled-pool"])
        .suggests(&["drain old"]);
    doctor(&both.clone().with(deleting), false)
        .needs(&["deleting-pool"])
        .suggests(&["drain old"]);
    doctor(&both.pod("foreign", "a", "192.168.0.5"), false).needs(&["outside-pools"]);
}

#[test]
fn the_last_pool_for_vxlan_tunnels_is_enabled_again() {
    let wording = wording!();
    let old = |cluster: Cluster| cluster.pool("old", "10.0.0.0/24").spec(vxlan());
    let successor = |spec| beside_another_pool().spec(vxlan()).spec(spec);
    let only_pods = json!({"allowedUses": ["Workload"]});
    let only_zone_a =
        successor(json!({"nodeSelector": "zone == 'a'"})).pool("plain", "10.2.0.0/24");
    let separate = old(running())
        .spec(only_pods.clone())
        .pool("tunnels", "10.3.0.0/24")
        .spec(vxlan())
        .spec(json!({"allowedUses": ["Tunnel"]}));
    let all = ["ns/p-10.0.0.0", "ns/p-10.0.0.128"];
    for (cluster, pods) in [
        (old(beside_another_pool()), &all[..]),
        (old(successor(only_pods)), &all),
        (old(only_zone_a), &all[1..]),
        (separate, &all),
    ] {
        let cluster = cluster.disabled();
        let found = doctor(&cluster, true);
        found
            .needs(&["disabled-pool"])
            .affects(pods)
            .worded(&wording);
        let pool = &cluster.0.last().expect("the pool")["metadata"]["name"];
        printed(&cluster, &format!("drain {} --skip-templates", text(pool)))
            .mentions(&["unreachable", TUNNEL_POOL])
            .never_suggests(&["kubectl delete ippools"]);
        doctor(&patched(cluster, found.commands()[0]), false).reports(&[]);
    }
    let drained = running()
        .pool("plain", "10.0.0.0/24")
        .pool("old", "10.1.0.0/24");
    doctor(&drained.spec(vxlan()).disabled(), false).reports(&[]);
}

#[test]
fn only_a_lost_block_takes_the_route_of_an_unallocated_address() {
    let cluster = running().pool("p", "10.0.0.0/24");
    for (ip, is_lost) in [("10.0.0.9", true), ("10.0.0.1", false)] {
        doctor(&cluster.clone().pod("db", "a", ip), is_lost)
            .needs(&["used-unallocated"])
            .suggests(&["ipamctl adopt"]);
    }
}

#[test]
fn a_terminating_pool_cuts_pods_off_only_if_it_was_the_last_for_tunnels() {
    let deleting = json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}});
    for (cluster, kind) in [
        (running(), "no-pool"),
        (beside_another_pool(), "deleting-pool"),
    ] {
        let cluster = cluster.pool("old", "10.0.0.0/24").with(deleting.clone());
        let plain = doctor(&cluster, false);
        let encapsulated = doctor(&cluster.spec(vxlan()), true);
        let command = if kind == "no-pool" {
            "--add-pool"
        } else {
            "drain old"
        };
        for found in [plain, encapsulated] {
            found.needs(&[kind]).suggests(&[command]);
        }
    }
}

#[test]
fn a_pool_that_is_lost_with_its_blocks_gets_no_guessed_settings() {
    let cluster = running()
        .pool("p", "10.0.0.0/24")
        .pod("db", "a", "10.5.0.1");
    doctor(&cluster, false).mentions(&[RESTORING]);
    printed(&cluster, "simulate --add-pool old=10.5.0.0/24")
        .mentions(&[RESTORING])
        .never_suggests(&["IPPool"]);
}

/// Returns the running pods in a VXLAN pool that is only for workloads.
fn without_tunnels() -> Cluster {
    running()
        .pool("pods", "10.0.0.0/24")
        .spec(vxlan())
        .spec(json!({"allowedUses": ["Workload"]}))
}

fn with_tunnel_pool(cluster: Cluster) -> Cluster {
    cluster
        .pool("tunnels", "10.3.0.0/24")
        .spec(vxlan())
        .spec(json!({"allowedUses": ["Tunnel"]}))
}

#[test]
fn pods_need_a_pool_for_tunnels_even_if_none_is_disabled() {
    let wording = wording!();
    let selects_no_node =
        with_tunnel_pool(without_tunnels()).spec(json!({"nodeSelector": "!all()"}));
    for cluster in [without_tunnels(), selects_no_node.clone()] {
        let found = doctor(&cluster, true);
        found
            .needs(&["no-tunnel-pool"])
            .affects(&["ns/p-10.0.0.0", "ns/p-10.0.0.128"])
            .mentions(&[TUNNEL_POOL])
            .worded(&wording);
        assert_eq!(found.problems()[0]["severity"], "outage");
    }
    printed(
        &selects_no_node.disabled(),
        "drain tunnels --skip-templates",
    )
    .mentions(&["unreachable", TUNNEL_POOL])
    .never_suggests(&["kubectl delete ippools"]);
    doctor(&with_tunnel_pool(without_tunnels()), false).reports(&[]);
}

#[test]
fn no_pod_is_moved_to_a_vxlan_pool_without_tunnels() {
    let for_pods = beside_another_pool()
        .spec(vxlan())
        .spec(json!({"allowedUses": ["Workload"]}));
    printed(&for_pods, "doctor")
        .mentions(&["a replacement pod may be unreachable", TUNNEL_POOL])
        .never_suggests(&["kubectl delete pod"]);
    printed(&with_tunnel_pool(for_pods), "doctor").suggests(&["kubectl delete pod"]);
}

#[test]
fn no_pod_is_moved_to_a_fixed_address_without_a_tunnel() {
    let requests = json!({"cni.projectcalico.org/ipAddrs": r#"["10.1.0.9"]"#});
    let for_pods = Cluster::new("v3.32.1")
        .calico(
            "IPAMConfig",
            "default",
            json!({"autoAllocateBlocks": true, "strictAffinity": false}),
        )
        .node("a")
        .block("10.0.0.0/29", "a", &[of_pod("fixed", "a")])
        .pod("fixed", "a", "10.0.0.0")
        .with(json!({"metadata": {"annotations": requests}}))
        .pool("new", "10.1.0.0/24")
        .spec(vxlan())
        .spec(json!({"allowedUses": ["Workload"]}));
    printed(&for_pods, "doctor")
        .mentions(&[TUNNEL_POOL])
        .never_suggests(&["kubectl delete pod"]);
    printed(&with_tunnel_pool(for_pods), "doctor").suggests(&["kubectl delete pod"]);
}

#[test]
fn a_node_needs_no_pool_for_tunnels_without_pods_or_with_windows() {
    let only_zone_a =
        with_tunnel_pool(without_tunnels()).spec(json!({"nodeSelector": "has(zone)"}));
    doctor(&only_zone_a, true).affects(&["ns/p-10.0.0.128"]);
    let change_b = |more: Value| {
        let mut cluster = only_zone_a.clone();
        let node = cluster.0.iter_mut().find(|o| o["metadata"]["name"] == "b");
        node.expect("a node")["metadata"]["labels"] = more;
        cluster
    };
    doctor(
        &change_b(json!({"kubernetes.io/os": "windows"})).strict(),
        false,
    );
    doctor(&change_b(json!({"zone": "b"})).node("new"), false).reports(&[]);
    let plain = without_tunnels().spec(json!({"vxlanMode": "Never"}));
    doctor(&plain, false).reports(&[]);
}

/// Returns a VXLAN pool that was created again with another block size, beside another pool.
fn resized_beside(other: Value) -> Cluster {
    beside_another_pool()
        .spec(other)
        .pool("old", "10.0.0.0/24")
        .spec(vxlan())
        .spec(json!({"blockSize": 28}))
}

#[test]
fn the_last_pool_for_tunnels_is_disabled_only_after_another_is_added() {
    let wording = wording!();
    let ipip = json!({"vxlanMode": "Never", "ipipMode": "Always"});
    let only_pods =
        json!({"vxlanMode": "Always", "ipipMode": "Never", "allowedUses": ["Workload"]});
    for other in [ipip, only_pods] {
        let cluster = resized_beside(other);
        let found = doctor(&cluster, false);
        found.needs(&["block-size-mismatch"]).worded(&wording);
        let commands = found.commands();
        assert!(commands[0].contains("--add-pool old-2="), "{commands:?}");
        let followed = patched(
            with_pool_at(cluster.clone(), &found, "10.4.0.0"),
            commands[1],
        );
        doctor(&followed, false).needs(&["disabled-pool"]);

        // The pool cannot be enabled again, so whoever has disabled it gets a copy.
        let disabled = patched(cluster, commands[1]);
        let found = doctor(&disabled, true);
        doctor(&with_pool_at(disabled, &found, "10.4.0.0"), false);
    }
    let found = doctor(&resized_beside(vxlan()), false);
    assert!(found.commands()[0].contains(r#"{"disabled":true}"#));
}

#[test]
fn an_overlapping_pool_gives_way_only_after_a_pool_for_tunnels_is_added() {
    let cluster = running()
        .pool("small", "10.0.0.0/24")
        .spec(vxlan())
        .pool("large", "10.0.0.0/16")
        .spec(json!({"blockSize": 28, "vxlanMode": "Never", "ipipMode": "Always"}))
        .used("10.0.9.0/28", "a", 8);
    let found = doctor(&cluster, false);
    let commands = found.commands();
    assert!(commands[0].contains("--add-pool small-2="), "{commands:?}");
    let followed = patched(with_pool_at(cluster, &found, "10.4.0.0"), commands[1]);
    doctor(&followed, false);
}

#[test]
fn a_new_pool_hides_its_routes_if_the_other_pools_do() {
    for is_hidden in [true, false] {
        let cluster = running()
            .pool("p", "10.0.0.0/24")
            .spec(json!({"disableBGPExport": is_hidden}));
        let simulated = Simulated::of(
            &cluster,
            "ipamctl simulate --add-pool more=CIDR",
            "10.4.0.0/24",
        );
        let pool = created(&simulated.commands[0]);
        assert_eq!(pool["spec"]["disableBGPExport"] == true, is_hidden);
    }
}

#[test]
fn the_tunnels_of_all_nodes_must_fit_into_the_other_pool() {
    for (pods, needs_pool) in [(7, true), (6, false)] {
        let cluster = running()
            .pool("old", "10.0.0.0/24")
            .spec(vxlan())
            .spec(json!({"blockSize": 28}))
            .pool("small", "10.1.0.0/29")
            .spec(vxlan())
            .used("10.1.0.0/29", "a", pods)
            .pool("plain", "10.2.0.0/24");
        let found = doctor(&cluster, false);
        assert_eq!(found.commands()[0].contains("--add-pool"), needs_pool);
    }
}

#[test]
fn a_pool_that_pods_request_by_name_is_not_blamed_for_a_disabled_one() {
    let cluster = with_tunnel_pool(without_tunnels())
        .disabled()
        .pool("static", "10.5.0.0/24")
        .spec(vxlan())
        .spec(json!({"nodeSelector": "!all()"}))
        .used("10.5.0.0/29", "a", 1);
    doctor(&cluster, true)
        .needs(&["disabled-pool"])
        .suggests(&["/tunnels "]);
    printed(&cluster, "drain tunnels --skip-templates").never_suggests(&["kubectl delete ippools"]);
}

#[test]
fn simulate_and_drain_keep_a_pool_that_is_only_for_tunnels() {
    let cluster = |spec| {
        with_tunnel_pool(without_tunnels().spec(spec))
            .block("10.3.0.0/29", "c", &[of_tunnel("c")])
            .node("c")
            .annotated("projectcalico.org/IPv4VXLANTunnelAddr", "10.3.0.0")
    };
    let kind = "lists Tunnel in its allowedUses";
    for command in [
        "simulate --disable-pool tunnels",
        "drain tunnels --skip-templates",
    ] {
        printed(&cluster(json!({})), command).mentions(&[kind]);
        printed(&cluster(json!({"vxlanMode": "Never"})), command).omits(&[kind]);
    }
}
