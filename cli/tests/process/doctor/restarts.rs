//! A step ends a running pod only if its successor starts, and never several at once.

use ipam_tests::lab::cluster::Cluster;
use serde_json::json;

use crate::support::cluster::{on_dump, printed};
use crate::support::diagnosed::Diagnosed;
use crate::support::printed::Printed;
use crate::support::simulated::created;
use crate::support::wording::wording;

/// Three pods have addresses of a deleted pool.
fn replaced(pool: &str) -> Cluster {
    Cluster::new("v3.31.0")
        .node("a")
        .used("10.0.0.0/29", "a", 3)
        .pool("new", pool)
}

fn of_database(mut cluster: Cluster) -> Cluster {
    let owner =
        json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "controller": true});
    for pod in cluster
        .0
        .iter_mut()
        .filter(|object| object["kind"] == "Pod")
    {
        pod["metadata"]["ownerReferences"] = json!([owner]);
    }
    cluster
}

#[test]
fn a_workload_is_rolled_out_and_other_pods_go_one_at_a_time() {
    let wording = wording!();
    let cluster = replaced("10.1.0.0/24");
    for command in ["doctor", "check"] {
        printed(&cluster, command)
            .suggests(&["kubectl delete pod -n ns p-10.0.0.0", "ipamctl doctor"])
            .never_suggests(&["delete pod -n ns p-10.0.0.1", "delete pod -n ns p-10.0.0.2"])
            .worded(&wording);
        printed(&of_database(cluster.clone()), command)
            .suggests(&["rollout restart statefulset/db"])
            .never_suggests(&["kubectl delete pod"])
            .mentions(&["RollingUpdate"]);
    }
    let tight = of_database(cluster)
        .reserve("10.1.0.0/24")
        .spec(json!({"reservedCIDRs": ["10.1.0.0/30", "10.1.0.4/31"]}));
    let tight = tight.change("IPPool", json!({"spec": {"cidr": "10.1.0.0/29"}}));
    printed(&tight, "doctor")
        .suggests(&["kubectl delete pod -n ns p-10.0.0.0", "ipamctl doctor"])
        .never_suggests(&["delete pod -n ns p-10.0.0.1", "rollout restart"]);
}

#[test]
fn a_rollout_does_not_end_the_owner_of_a_shared_address() {
    let shared = replaced("10.0.0.0/24")
        .pod("x", "a", "10.0.0.1")
        .pod("y", "a", "10.0.0.2");
    printed(&of_database(shared), "doctor")
        .suggests(&["kubectl delete pod -n ns x", "ipamctl doctor"])
        .never_suggests(&["delete pod -n ns y", "rollout restart"]);
}

#[test]
fn a_drain_tries_the_replicas_outside_its_pool_too() {
    let wording = wording!();
    let cluster = replaced("10.1.0.0/24")
        .spec(json!({"nodeSelector": "!has(apart)"}))
        .pool("old", "10.0.0.0/24")
        .disabled();
    let drain = "drain old --skip-templates";
    printed(&of_database(cluster.clone()), drain).suggests(&["rollout restart statefulset/db"]);
    let shared = of_database(cluster.clone().used("10.1.0.0/29", "a", 1)).pod("x", "a", "10.1.0.0");
    printed(&shared, drain)
        .never_suggests(&["rollout restart"])
        .mentions(&["p-10.1.0.0"])
        .worded(&wording);
    let apart = cluster
        .node("b")
        .labelled("apart", "yes")
        .pool("other", "10.2.0.0/24")
        .disabled()
        .used("10.2.0.0/29", "b", 1);
    printed(&of_database(apart), drain)
        .never_suggests(&["rollout restart"])
        .mentions(&["p-10.2.0.0"])
        .worded(&wording);
}

#[test]
fn a_drain_frees_the_address_of_a_node_or_service_only_where_no_pod_gets_it() {
    let wording = wording!();
    let cluster = of_database(replaced("10.1.0.0/24").pool("old", "10.0.0.0/24").used(
        "10.1.0.0/29",
        "a",
        1,
    ));
    let users_of = |ip: &str| {
        let address = format!("{ip}/32");
        [
            cluster.clone().service("dns", ip),
            cluster
                .clone()
                .node("b")
                .annotated("projectcalico.org/IPv4Address", &address),
        ]
    };
    let drain = "drain old --skip-templates";
    let rollout = ["rollout restart statefulset/db"];
    for outside in users_of("10.1.0.0") {
        printed(&outside, drain)
            .never_suggests(&rollout)
            .mentions(&["p-10.1.0.0"])
            .worded(&wording);
        printed(&outside.reserve("10.1.0.0/32"), drain).suggests(&rollout);
    }
    for mut inside in users_of("10.0.0.0") {
        printed(&inside, drain).suggests(&rollout);
        let old = inside.0.iter_mut().find(|o| o["metadata"]["name"] == "old");
        old.expect("a pool")["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        let recent = json!({"spec": {"calicoVersion": "v3.32.1"}});
        printed(&inside.change("ClusterInformation", recent), drain).suggests(&rollout);
    }
}

#[test]
fn no_pod_is_ended_while_new_ones_fail() {
    let wording = wording!();
    let event = json!({"metadata": {"namespace": "ns"}, "reason": "FailedCreatePodSandBox",
        "involvedObject": {"kind": "Pod", "namespace": "ns", "name": "w"},
        "message": "error parsing pool old"});
    let cluster = replaced("10.1.0.0/24").waiting("w", "a");
    for cluster in [
        of_database(cluster.clone()),
        cluster.core("Event", "e").with(event),
    ] {
        for command in ["doctor", "check"] {
            printed(&cluster, command)
                .suggests(&["ipamctl stuck"])
                .never_suggests(&["kubectl delete pod", "rollout restart"])
                .worded(&wording);
        }
    }
}

#[test]
fn a_pod_without_a_controller_needs_its_manifest() {
    let wording = wording!();
    let cluster = of_database(replaced("10.0.0.0/24")).pod("x", "a", "10.0.0.1");
    printed(&cluster, "doctor")
        .suggests(&["kubectl delete pod -n ns x"])
        .worded(&wording);
}

#[test]
fn the_room_or_the_unlock_comes_first() {
    let wording = wording!();
    let unselected = replaced("10.1.0.0/24").spec(json!({"nodeSelector": "!all()"}));
    printed(&unselected, "doctor")
        .suggests(&["--add-pool"])
        .never_suggests(&["kubectl delete pod"])
        .worded(&wording);
    let disabled = unselected.pool("old", "10.0.0.0/24").disabled();
    printed(&disabled, "doctor")
        .suggests(&["ippools.crd.projectcalico.org/old"])
        .worded(&wording);
    let locked = replaced("10.0.0.0/24").pod("x", "a", "10.0.0.1").change(
        "ClusterInformation",
        json!({"spec": {"datastoreReady": false}}),
    );
    for command in ["doctor", "check", "explain 10.0.0.1"] {
        printed(&locked, command)
            .suggests(&["ipamctl unlock"])
            .never_suggests(&["kubectl delete pod"])
            .worded(&wording);
    }
}

#[test]
fn an_address_that_the_unlock_may_free_is_reserved_before_it() {
    let shared = replaced("10.0.0.0/24").pod("x", "a", "10.0.0.1");
    let mut taken = shared.clone();
    taken
        .0
        .retain(|object| object["metadata"]["name"] != "p-10.0.0.1");
    for open in [shared, taken.clone(), taken.waiting("p-10.0.0.1", "a")] {
        printed(&open, "doctor").never_suggests(&["IPReservation"]);
        let locked = open.change(
            "ClusterInformation",
            json!({"spec": {"datastoreReady": false}}),
        );
        let found = Diagnosed::of(&locked, &[]);
        let [reserve, "ipamctl unlock", ..] = found.commands()[..] else {
            panic!("{:#}", found.item);
        };
        assert_eq!(
            created(reserve)["spec"]["reservedCIDRs"],
            json!(["10.0.0.1/32"])
        );
        let reserved = Diagnosed::of(&locked.reserve("10.0.0.1/32"), &[]);
        assert_eq!(reserved.commands()[0], "ipamctl unlock");
    }
}

#[test]
fn the_unlock_for_a_waiting_pod_follows_the_protection_of_addresses() {
    let locked = replaced("10.0.0.0/22").waiting("w", "a").change(
        "ClusterInformation",
        json!({"spec": {"datastoreReady": false}}),
    );
    let mut many = locked.clone();
    for n in 0..=256 {
        many = many.pod(
            &format!("virt-launcher-{n}-x"),
            "a",
            &format!("10.0.{}.{}", 1 + n / 256, n % 256),
        );
    }
    let few = locked.pod("x", "a", "10.0.0.1").pod("y", "a", "10.0.0.5");
    for command in ["stuck", "explain ns/w"] {
        printed(&few, command).suggests(&["ipamctl adopt", "10.0.0.1/32", "ipamctl unlock"]);
        printed(&many, command)
            .suggests(&["ipamctl unlock"])
            .mentions(&["#after-a-restore-of-etcd"]);
    }
}

#[test]
fn pods_with_swapped_addresses_are_restarted_once_these_are_reserved() {
    let wording = wording!();
    let mut cluster = replaced("10.0.0.0/24");
    for (owned, used) in [("10.0.0.0", "10.0.0.1"), ("10.0.0.1", "10.0.0.0")] {
        let name = format!("p-{owned}");
        cluster
            .0
            .retain(|object| object["metadata"]["name"] != name);
        let restored = json!({"cni.projectcalico.org/podIPs": format!("{owned}/32")});
        cluster = cluster
            .pod(&name, "a", used)
            .with(json!({"metadata": {"annotations": restored}}));
    }
    printed(&cluster, "doctor")
        .never_suggests(&["kubectl delete pod"])
        .mentions(&["#restarting-pods"])
        .worded(&wording);
    printed(&cluster.reserve("10.0.0.0/31"), "doctor")
        .suggests(&["kubectl delete pod -n ns p-10.0.0.0", "ipamctl doctor"])
        .never_suggests(&["delete pod -n ns p-10.0.0.1"]);
}

#[test]
fn calico_node_is_found_after_a_migration_from_canal() {
    let cluster = replaced("10.0.0.0/24")
        .change(
            "ClusterInformation",
            json!({"spec": {"clusterType": "k8s,canal"}}),
        )
        .node("b")
        .annotated("projectcalico.org/IPv4VXLANTunnelAddr", "10.0.0.1");
    printed(&cluster, "doctor")
        .suggests(&["spec.nodeName=b"])
        .mentions(&["(calico-node,canal,"]);
}

/// Runs a command on a cluster in which the pod of a virtual machine waits, which has 10.0.0.0.
fn with_machine(is_disabled: bool, command: &str) -> Printed {
    let handle = "k8s-pod-network.vmi.ns.db";
    let owner = json!({"namespace": "ns", "vmi-name": "db", "vm-name": "db", "node": "a"});
    let mut cluster = Cluster::new("v3.32.1")
        .node("a")
        .pool("new", "10.1.0.0/24")
        .used("10.1.0.0/29", "a", 1)
        .complete()
        .pool("old", "10.0.0.0/29")
        .spec(json!({"disabled": is_disabled}))
        .waiting("virt-launcher-db-x7k2p", "a")
        .block("10.0.0.0/29", "a", std::slice::from_ref(&owner))
        .spec(json!({"attributes": [{"handle_id": handle, "secondary": owner}]}));
    for kind in ["VirtualMachine", "VirtualMachineInstance"] {
        cluster = cluster
            .core(kind, "db")
            .with(json!({"apiVersion": "kubevirt.io/v1", "metadata": {"namespace": "ns"}}));
    }
    if command.starts_with("drain") {
        cluster
            .0
            .retain(|object| object["status"]["phase"] != "Pending");
    }
    let (out, notes) = on_dump(&cluster, &Vec::from_iter(command.split(' ')));
    Printed(out + &notes)
}

#[test]
fn a_virtual_machine_needs_its_pool_but_no_further_address() {
    let wording = wording!();
    let warning = ["ns/db", "#virtual-machines"];
    with_machine(false, "drain old --to new")
        .mentions(&warning)
        .never_suggests(&["rollout restart", "kubectl delete pod"])
        .worded(&wording);
    with_machine(false, "simulate --disable-pool old")
        .mentions(&warning)
        .worded(&wording);
    with_machine(false, "stuck")
        .never_suggests(&["--add-pool"])
        .worded(&wording);
    with_machine(true, "stuck")
        .mentions(&["10.0.0.0"])
        .suggests(&[r#"/old --type merge -p '{"spec":{"disabled":false}}'"#])
        .worded(&wording);
}
