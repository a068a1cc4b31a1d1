//! Who is adopted under which handle, on a cluster that does not change.

use ipam::HandleId;
use ipam::model::HandleKind;
use ipam_accounting::judge::{InUse, Leak};
use ipam_accounting::{Verdict, judge};
use ipam_lab::cidr;

use super::*;

fn handle(network: &str, digit: char) -> String {
    format!("{network}.{}", container(digit))
}

#[test]
fn a_surviving_handle_of_the_running_sandbox_is_used() {
    let web = with_sandbox(pod("web", &["10.0.0.1"]), "10.0.0.1/32", 'a');
    let cluster = Cluster::new([web]);
    cluster.allocate("10.0.0.1", "web", &handle("net", 'a'));
    cluster.allocate("10.0.0.9", "web", &handle("side", 'a'));
    cluster.lab.store.take::<BlockKind>(&cidr(BLOCK));
    cluster.adopt();
    assert_eq!(cluster.held(), ["10.0.0.1 net.a", "10.0.0.9 side.a"]);
    cluster.lab.assert_clean();
}

#[test]
fn the_handle_of_the_other_family_is_used() {
    let web = pod("web", &["10.0.0.1", "fd00::1"]);
    let cluster = Cluster::new([with_sandbox(web, "10.0.0.1/32,fd00::1/128", 'a')]);
    cluster.allocate("fd00::1", "web", &handle("net", 'a'));
    cluster.allocate("10.0.0.2", "other", &handle("side", 'b'));
    cluster.adopt();
    assert_eq!(
        cluster.held(),
        ["10.0.0.1 net.a", "10.0.0.2 side.b", "fd00::1 net.a"]
    );
    cluster.lab.assert_clean();
}

#[test]
fn the_network_of_other_pods_is_used_only_if_there_is_one() {
    for (networks, want) in [
        (&[][..], "10.0.0.1 adopted.uid-web"),
        (&["net"], "10.0.0.1 net.a"),
        (&["net", "side"], "10.0.0.1 adopted.uid-web"),
    ] {
        let cluster = Cluster::new([with_sandbox(pod("web", &["10.0.0.1"]), "10.0.0.1/32", 'a')]);
        for (network, at) in networks.iter().zip(["10.0.0.2", "10.0.0.3"]) {
            cluster.allocate(at, "other", &handle(network, 'b'));
        }
        cluster.adopt();
        assert_eq!(cluster.held()[0], want, "{networks:?}");
    }
}

#[test]
fn the_networks_of_other_nodes_count_only_if_the_own_node_shows_none() {
    for (own, want) in [(None, "10.0.0.1 far.a"), (Some("net"), "10.0.0.1 net.a")] {
        let cluster = Cluster::new([with_sandbox(pod("web", &["10.0.0.1"]), "10.0.0.1/32", 'a')]);
        let elsewhere = [("namespace", "ns"), ("pod", "far"), ("node", "b")];
        cluster.allocate_to("10.0.0.2", &elsewhere, &handle("far", 'b'));
        if let Some(network) = own {
            cluster.allocate("10.0.0.3", "other", &handle(network, 'c'));
        }
        cluster.adopt();
        assert_eq!(cluster.held()[0], want);
    }
}

/// After a restore, the annotations and the allocations are those of an earlier sandbox.
#[test]
fn the_deletion_of_an_earlier_sandbox_does_not_free_an_adopted_address() {
    let one = with_sandbox(pod("one", &["10.0.0.5"]), "10.0.0.1/32", 'a');
    // Its IPv4 address happens to be the same as before.
    let two = pod("two", &["10.0.0.2", "fd00::6"]);
    let two = with_sandbox(two, "10.0.0.2/32,fd00::2/128", 'b');
    let cluster = Cluster::new([one, two]);
    cluster.allocate("10.0.0.1", "one", &handle("net", 'a'));
    cluster.allocate("fd00::2", "two", &handle("net", 'b'));
    cluster.adopt();
    for earlier in [handle("net", 'a'), handle("net", 'b'), "ns.one".into()] {
        drop(block_on(
            cluster.lab.ipam.release_by_handle(&HandleId::new(&earlier)),
        ));
    }
    let want = [
        "10.0.0.2 adopted.uid-two",
        "10.0.0.5 adopted.uid-one",
        "fd00::6 adopted.uid-two",
    ];
    assert_eq!(cluster.held(), want);
}

#[test]
fn an_allocation_of_another_sandbox_makes_the_annotation_doubtful() {
    let web = pod("web", &["10.0.0.1", "fd00::1"]);
    let cluster = Cluster::new([with_sandbox(web, "10.0.0.1/32,fd00::1/128", 'a')]);
    cluster.allocate("fd00::1", "web", &handle("net", 'b'));
    cluster.adopt();
    assert_eq!(
        cluster.held(),
        ["10.0.0.1 adopted.uid-web", "fd00::1 net.b"]
    );
}

#[test]
fn an_adopted_address_is_in_use_until_its_sandbox_ends_and_then_leaked() {
    let rolled_back = |ip| with_sandbox(pod("web", &[ip]), "10.0.0.1/32", 'a');
    let mut cluster = Cluster::new([rolled_back("10.0.0.5")]);
    cluster.adopt();
    let mut finished = rolled_back("10.0.0.5");
    finished["status"]["phase"] = "Succeeded".into();
    let mut successor = pod("web", &[]);
    successor["metadata"]["creationTimestamp"] = "2024-10-05T00:00:00Z".into();
    let next_sandbox = with_sandbox(pod("web", &["10.0.0.6"]), "10.0.0.6/32", 'b');
    let succeeded = ipam_accounting::facts::Finished::Succeeded;
    for (now, want) in [
        (
            rolled_back("10.0.0.5"),
            Verdict::InUse(InUse::ReportedByPod),
        ),
        (
            stopped(rolled_back("10.0.0.5")),
            Verdict::InUse(InUse::ReportedByPod),
        ),
        (next_sandbox, Verdict::Leaked(Leak::PodOtherAddress)),
        (finished, Verdict::Leaked(Leak::PodFinished(succeeded))),
        (successor, Verdict::Leaked(Leak::PodRecreated)),
        (pod("other", &[]), Verdict::Leaked(Leak::PodGone)),
    ] {
        cluster.objects = vec![node("a"), now];
        let cache = cluster.cache();
        let (_, block, slot) = cache
            .allocations_at(ip("10.0.0.5"))
            .next()
            .expect("adopted");
        assert_eq!(judge(&cache.allocation(block, slot), &cache), want);
    }
}

#[test]
fn nothing_is_written_for_what_cannot_be_adopted() {
    let mut vm = pod("vm", &["10.0.0.6"]);
    vm["metadata"]["ownerReferences"] = json!([{"kind": "VirtualMachineInstance"}]);
    let mut secondary = pod("multi", &["10.0.0.11"]);
    secondary["metadata"]["annotations"]["k8s.v1.cni.cncf.io/network-status"] =
        r#"[{"ips": ["10.0.0.12"]}]"#.into();
    let mut unscheduled = pod("unscheduled", &["10.0.0.16"]);
    unscheduled["spec"] = json!({});
    let mut cluster = Cluster::new([
        pod("late", &["10.0.0.1"]),
        pod("owner", &["10.0.0.2"]),
        pod("intruder", &["10.0.0.2"]),
        pod("twin-1", &["10.0.0.3"]),
        pod("twin-2", &["10.0.0.3"]),
        annotated(
            pod("bypass", &["10.0.0.4"]),
            "ipAddrsNoIpam",
            r#"["10.0.0.4"]"#,
        ),
        annotated(pod("fixed", &["10.0.0.5"]), "ipAddrs", r#"["10.0.0.5"]"#),
        vm,
        stopped(pod("crashed", &["10.0.0.7"])),
        with_sandbox(pod("moved", &["10.0.0.9"]), "10.0.0.10/32", 'a'),
        secondary,
        pod("on-tunnel", &["10.0.0.13"]),
        with_tunnel(node("b"), "10.0.0.13"),
        annotated(
            pod("reserved", &["10.0.0.15"]),
            "ipAddrsNoIpam",
            r#"["10.0.0.15"]"#,
        ),
        unscheduled,
        pod("outside", &["192.0.2.1"]),
    ]);
    cluster.objects[0] = with_tunnel(node("a"), "10.0.0.14");
    cluster.allocate("10.0.0.0", "tunnel", "vxlan-tunnel-addr-a");
    cluster.allocate("10.0.0.1", "gone", "h1");
    cluster.allocate("10.0.0.2", "owner", "h2");
    cluster.allocate("10.0.0.9", "moved", "h3");
    cluster.allocate("10.0.0.11", "multi", "h4");
    cluster.lab.reserve("r", &["10.0.0.15"]);
    let rows = |store: &ipam::MemStore| (store.rows::<BlockKind>(), store.rows::<HandleKind>());
    let before = rows(&cluster.lab.store);
    let report = cluster.adopt();
    let want = [
        "10.0.0.1 held-by-other: pod ns/late",
        "10.0.0.2 reported-twice: pod ns/intruder",
        "10.0.0.3 reported-twice: pod ns/twin-1, pod ns/twin-2",
        "10.0.0.4 bypasses-ipam: ",
        "10.0.0.5 fixed-address: pod ns/fixed",
        "10.0.0.6 virtual-machine: pod ns/vm",
        "10.0.0.7 not-running: pod ns/crashed",
        "10.0.0.10 stale-annotation: pod ns/moved",
        "10.0.0.12 not-in-status: ",
        "10.0.0.13 reported-twice: pod ns/on-tunnel",
        "10.0.0.14 tunnel-handle-taken: node a",
        "10.0.0.15 Changed",
        "10.0.0.16 not-in-status: pod ns/unscheduled",
    ];
    assert_eq!(lines(&report), want);
    assert_eq!(rows(&cluster.lab.store), before);
    let unprotected = report.addresses.iter().filter(|a| a.case.is_unprotected());
    let unprotected = Vec::from_iter(unprotected.map(|a| a.case.ip));
    assert_eq!(
        unprotected,
        [3, 5, 6, 7, 13, 14, 16].map(|n| ip(&format!("10.0.0.{n}")))
    );
}

/// After a restore, the same pod has the newer address in its status, and its sandbox is ready.
#[test]
fn the_old_address_of_a_new_sandbox_is_harmless_only_if_the_kubelet_says_so() {
    let moved = || with_sandbox(pod("web", &["10.0.0.1"]), "10.0.0.2/32", 'b');
    let stayed = || with_sandbox(pod("web", &["10.0.0.1"]), "10.0.0.1/32", 'a');
    let not_running = "10.0.0.1 not-running: pod ns/web";
    for (mut web, is_ready, want, is_unprotected) in [
        (
            stopped(moved()),
            Some("False"),
            "10.0.0.1 stale-status: ",
            false,
        ),
        (stopped(moved()), Some("True"), not_running, true),
        (stopped(moved()), None, not_running, true),
        (stopped(stayed()), Some("False"), not_running, true),
        (moved(), Some("False"), "10.0.0.1 Adopted", true),
    ] {
        if let Some(status) = is_ready {
            web["status"]["conditions"] =
                json!([{"type": "PodReadyToStartContainers", "status": status}]);
        }
        let cluster = Cluster::new([web]);
        cluster.allocate("10.0.0.2", "web", &handle("net", 'b'));
        let users = decoded(&cluster.objects);
        let alarm = block_on(confirm(&cluster.lab.store, &users, cluster.survey()));
        let alarm = alarm.expect("readable").cases;
        assert_eq!(alarm[0].is_unprotected(), is_unprotected, "{want}");
        assert_eq!(
            alarm[0].to_restart().count() + ipam_diagnosis::steps_without_restart(&alarm).len(),
            usize::from(want != "10.0.0.1 Adopted")
        );
        assert_eq!(lines(&cluster.adopt()), [want]);
    }
}

#[test]
fn a_sandbox_that_was_replaced_is_in_nobodys_way() {
    let mut moved = stopped(with_sandbox(
        pod("moved", &["10.0.0.1"]),
        "10.0.0.2/32",
        'b',
    ));
    moved["status"]["conditions"] =
        json!([{"type": "PodReadyToStartContainers", "status": "False"}]);
    let mut cluster = Cluster::new([moved, pod("web", &["10.0.0.1"])]);
    cluster.allocate("10.0.0.2", "moved", "h");
    assert_eq!(lines(&cluster.adopt()), ["10.0.0.1 Adopted"]);
    assert_eq!(cluster.held(), ["10.0.0.1 adopted.uid-web", "10.0.0.2 h"]);
    cluster.objects.pop();
    assert_eq!(lines(&cluster.adopt()), ["10.0.0.1 Changed"]);
}

#[test]
fn a_fixed_address_is_adopted_under_the_handle_of_the_plugin() {
    let web = with_sandbox(pod("web", &["10.0.0.1"]), "10.0.0.1/32", 'a');
    let cluster = Cluster::new([annotated(web, "ipAddrs", r#"["10.0.0.1"]"#)]);
    cluster.allocate("10.0.0.1", "web", &handle("net", 'a'));
    cluster.lab.store.take::<BlockKind>(&cidr(BLOCK));
    cluster.adopt();
    assert_eq!(cluster.held(), ["10.0.0.1 net.a"]);
}

#[test]
fn nothing_is_adopted_for_another_ipam() {
    let mut host_local = node("a");
    host_local["spec"]["podCIDR"] = "10.0.0.0/28".into();
    let mut flannel = node("a");
    flannel["metadata"]["labels"]["projectcalico.org/node-network-during-migration"] =
        "flannel".into();
    let mut provider = node("a");
    provider["metadata"]["labels"]["type"] = "virtual-kubelet".into();
    for (node, want, is_ours) in [
        (node("a"), &["10.0.0.1 Adopted"][..], true),
        (host_local, &[], false),
        (flannel, &["10.0.0.1 foreign-node: "], false),
        (provider, &["10.0.0.1 foreign-node: "], false),
    ] {
        let mut cluster = Cluster::new([pod("web", &["10.0.0.1"])]);
        cluster.objects[0] = node;
        assert_eq!(lines(&cluster.adopt()), want);
        assert_eq!(cluster.held().len(), usize::from(is_ours));
    }
}

/// One adopted pod would make the others pass for Calico's. The tunnel is Calico's in any case.
#[test]
fn a_pod_of_host_local_is_not_adopted_when_its_node_has_lost_its_range() {
    let mut registered_again = node("b");
    registered_again["spec"]["podCIDR"] = "10.0.0.32/28".into();
    for other in [node("c"), node("b"), registered_again] {
        let mut stray = pod("stray", &["10.0.0.17"]);
        stray["spec"]["nodeName"] = "b".into();
        let (one, two) = (pod("one", &["10.0.0.1"]), pod("two", &["10.0.0.2"]));
        let mut cluster = Cluster::new([one, two, stray, other]);
        cluster.objects[0] = with_tunnel(node("a"), "10.0.0.65");
        cluster.objects[0]["spec"]["podCIDR"] = "10.0.0.0/28".into();
        assert_eq!(lines(&cluster.adopt()), ["10.0.0.65 Adopted"]);
        assert_eq!(cluster.held(), ["10.0.0.65 vxlan-tunnel-addr-a"]);
    }
}

#[test]
fn a_lost_block_is_restored_whole_whatever_is_wanted() {
    let mut cluster = Cluster::new([
        stopped(pod("crashed", &["10.0.0.0"])),
        pod("wanted", &["10.0.0.1"]),
        pod("neighbour", &["10.0.0.2"]),
        pod("elsewhere", &["10.0.0.9"]),
    ]);
    cluster.objects[0] = with_tunnel(node("a"), "10.0.0.3");
    let survey = cluster.survey();
    // Its kubelet reports it only after the first read.
    cluster.objects.push(pod("late", &["10.0.0.4"]));
    let users = decoded(&cluster.objects);
    let is_wanted = |case: &Case| case.ip == ip("10.0.0.1");
    let report = block_on(adopt(&cluster.lab.ipam, &users, survey, &is_wanted)).expect("readable");
    let want = [
        "10.0.0.1 adopted.uid-wanted",
        "10.0.0.2 adopted.uid-neighbour",
        "10.0.0.3 vxlan-tunnel-addr-a",
    ];
    assert_eq!(cluster.held(), want);
    assert_eq!((report.addresses.len(), report.left_out), (3, 2));
    assert_eq!(
        cluster.lab.block(BLOCK).expect("restored").unallocated,
        [5, 6, 7, 0, 4]
    );
    cluster.lab.assert_clean();
}

#[test]
fn a_lost_block_is_planned_with_its_former_size_also_in_a_disabled_pool() {
    let cluster = Cluster::new([pod("web", &["10.0.0.1"])]);
    cluster.allocate("10.0.0.1", "web", "h");
    cluster.lab.store.take::<BlockKind>(&cidr(BLOCK));
    cluster.lab.change_pool("10.0.0.0/24", |pool| {
        pool.block_size = 28;
        pool.disabled = true;
    });
    let users = decoded(&cluster.objects);
    let planned = block_on(plan(&cluster.lab.store, &users, cluster.survey())).expect("readable");
    assert_eq!(planned.cases[0].lost_block, Some(cidr(BLOCK)));
}

/// The files of a dump have objects of many kinds.
#[test]
fn a_namespace_with_the_name_of_a_node_does_not_hide_its_tunnel() {
    let tunnel = with_tunnel(node("b"), "10.0.0.1");
    let namespace = json!({"kind": "Namespace", "metadata": {"name": "b"}});
    let cluster = Cluster::new([tunnel.clone()]);
    cluster.adopt_while(vec![vec![tunnel, namespace]]);
    assert_eq!(cluster.held(), ["10.0.0.1 vxlan-tunnel-addr-b"]);
}

#[test]
fn a_node_that_runs_windows_gets_its_reservations_back() {
    let mut cluster = Cluster::new([pod("web", &["10.0.0.4"])]);
    cluster.objects[0] = with_tunnel(node("a"), "10.0.0.1");
    cluster.objects[0]["metadata"]["labels"]["kubernetes.io/os"] = "windows".into();
    assert_eq!(
        lines(&cluster.adopt()),
        ["10.0.0.1 Adopted", "10.0.0.4 Adopted"]
    );
    assert_eq!(
        cluster.lab.block(BLOCK).expect("restored").unallocated,
        [3, 5, 6]
    );
    assert_eq!(cluster.survey().cases, []);
}

#[test]
fn only_the_affinity_of_an_interrupted_adoption_is_work() {
    let cluster = Cluster::new([pod("web", &["10.0.0.1"]), pod("db", &["10.0.0.9"])]);
    cluster.allocate("10.0.0.9", "db", "h");
    cluster.adopt();
    for row in cluster.lab.store.rows::<AffinityKind>() {
        cluster.lab.store.take::<AffinityKind>(&row.key);
    }
    let confirmed = || {
        let users = decoded(&cluster.objects);
        block_on(confirm(&cluster.lab.store, &users, cluster.survey())).expect("readable")
    };
    assert!(confirmed().has_work());
    assert_eq!(*confirmed().unfinished(), [cidr(BLOCK)].into());
    cluster.adopt();
    assert_eq!(cluster.lab.rows(), ["host:a 10.0.0.0/29 confirmed"]);
    assert!(!confirmed().has_work());
}

#[test]
fn all_pods_leave_a_shared_address_but_a_tunnel_stays() {
    let of = |kind: &str, owner: &str, mut pod: Value| {
        pod["metadata"]["ownerReferences"] =
            json!([{"apiVersion": "apps/v1", "kind": kind, "name": owner, "controller": true}]);
        pod
    };
    let cluster = Cluster::new([
        of("StatefulSet", "db", pod("db-0", &["10.0.0.1", "fd00::1"])),
        of("StatefulSet", "db", pod("db-1", &["10.0.0.2"])),
        pod("bare", &["10.0.0.1", "fd00::1"]),
        with_tunnel(node("b"), "10.0.0.2"),
    ]);
    let report = cluster.adopt();
    let users = report
        .addresses
        .iter()
        .flat_map(|row| row.case.to_restart());
    let mut users = Vec::from_iter(users.map(ToString::to_string));
    users.sort();
    users.dedup();
    assert_eq!(users, ["pod ns/bare", "pod ns/db-0", "pod ns/db-1"]);
}
