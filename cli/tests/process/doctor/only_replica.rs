//! A step that stops the only replica of a workload asks first whether the workload can spare it.

use ipam_tests::lab::cluster::Cluster;

use crate::drain::{DRAIN, Workloads as _, advice, drained, owned};
use crate::support::cluster::text;
use crate::support::diagnosed::Diagnosed;
use crate::support::simulated::listed;

#[test]
fn only_a_deployment_rolls_out_its_only_replica() {
    for (kind, owner, command) in [
        ("StatefulSet", "db", "kubectl delete pod -n ns p-10.0.0.0"),
        ("DaemonSet", "db", "kubectl delete pod -n ns p-10.0.0.0"),
        (
            "ReplicaSet",
            "db-7d9c",
            "kubectl -n ns rollout restart deployment/db",
        ),
    ] {
        let cluster = Cluster::new("v3.31.0")
            .node("a")
            .pool("new", "10.1.0.0/24")
            .used("10.0.0.0/29", "a", 1)
            .change("Pod", owned("apps/v1", kind, owner));
        let found = Diagnosed::of(&cluster, &[]);
        assert_eq!(found.commands()[0], command);
        // The first step restores the pool.
        let condition = text(&found.problems()[0]["steps"][1]["makeSure"]);
        assert_eq!(
            condition.contains(kind),
            kind != "ReplicaSet",
            "{condition}"
        );
    }
}

#[test]
fn a_drain_asks_whether_a_stateful_set_can_spare_a_pod() {
    for (kind, owner, is_asked) in [
        ("StatefulSet", "db", true),
        ("ReplicaSet", "db-7d9c", false),
    ] {
        let cluster = drained().resident().with(owned("apps/v1", kind, owner));
        let (list, _) = listed(Some(&cluster), DRAIN);
        assert!(list.to_string().contains("rollout restart"), "{list:#}");
        assert_eq!(
            advice(&list).concat().contains("StatefulSet"),
            is_asked,
            "{list:#}"
        );
    }
}
