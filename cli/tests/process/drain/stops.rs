//! Where the plan of `drain` has to stop or to ask, and that it goes on once its advice is followed.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::drain::outages::{
    DISABLE, PoolUsers as _, assert_order, last_of_its_family, plan, ready, way_back, web,
};
use crate::drain::{
    DRAIN, Workloads as _, advice, commands, commands_with_probe, drained, enabled, items,
    only_reserves, owned, printed_plan,
};
use crate::support::cluster::text;
use crate::support::printed::Printed;
use crate::support::simulated::listed;
use crate::support::wording::wording;

/// The name of the node that is not ready.
const DEAD: &str = "dead";

/// A node that does not respond, and its repair.
pub trait DeadNode {
    fn dead_node(self) -> Self;
    fn repaired(self) -> Self;
}

impl DeadNode for Cluster {
    fn dead_node(self) -> Self {
        self.node("dead").with(ready("Unknown"))
    }

    fn repaired(mut self) -> Self {
        for object in &mut self.0 {
            if object["kind"] == "Node" {
                object["status"] = ready("True")["status"].clone();
            }
        }
        self
    }
}

/// Returns the description of the first step that mentions all of these identifiers.
#[track_caller]
fn step_about(list: &Value, identifiers: &[&str]) -> Printed {
    let found = advice(list)
        .into_iter()
        .find(|step| identifiers.iter().all(|part| step.contains(part)));
    Printed(
        found
            .unwrap_or_else(|| panic!("{identifiers:?}: {list:#}"))
            .into(),
    )
}

#[test]
fn nothing_relies_on_a_change_of_calico_config_that_cannot_reach_the_nodes() {
    let wording = wording!();
    let closed = web().calico_config(r#"["old"]"#).dead_node();
    let open = enabled(closed.clone());
    for (cluster, ways_back) in [(&open, 0), (&closed, 1)] {
        let list = plan(cluster);
        assert_eq!(commands_with_probe(&list), [""; 0], "{list:#}");
        step_about(&list, &["calico-config", DEAD]).worded(&wording);
        assert_eq!(way_back(&list).len(), ways_back, "{list:#}");
    }
    let secondary = plan(&open.clone().attachment(r#"["old"]"#));
    let edit = "kubectl edit -n ns network-attachment-definitions.k8s.cni.cncf.io/side";
    assert_eq!(commands_with_probe(&secondary), [edit]);

    let goes_on = [
        "edit -n kube-system configmap/calico-config",
        "rollout status",
        DISABLE,
    ];
    assert_order(&plan(&open.clone().repaired()), &goes_on);
    let windows = json!({"metadata": {"labels": {"kubernetes.io/os": "windows"}}});
    assert_order(&plan(&open.with(windows)), &goes_on);
}

#[test]
fn the_rollout_of_calico_config_is_told_of_before_the_pool_is_disabled() {
    let wording = wording!();
    for cluster in [web().calico_config("[]"), web().calico_config(r#"["old"]"#)] {
        printed_plan(&plan(&enabled(cluster)))
            .mentions(&["calico-config"])
            .suggests(&[DISABLE])
            .worded(&wording);
    }
    let edited = enabled(web().calico_config("[]").dead_node());
    step_about(&plan(&edited), &["calico-config", DEAD]).worded(&wording);
    printed_plan(&plan(&enabled(web()))).omits(&["calico-config"]);
}

#[test]
fn the_last_pool_of_a_family_stays_while_calico_node_cannot_roll_out() {
    let wording = wording!();
    let drain = "drain only6 --skip-templates";
    let cluster = last_of_its_family().dead_node();
    let (list, code) = listed(Some(&cluster), drain);
    assert_eq!((commands(&list), code), (vec![], 0), "{list:#}");
    step_about(&list, &["calico-node", DEAD]).worded(&wording);

    let (list, _) = listed(Some(&cluster.repaired()), drain);
    assert_order(&list, &["set env", "rollout status", "kubectl delete"]);
}

#[test]
fn tunnels_are_not_left_to_a_rollout_that_cannot_end() {
    let wording = wording!();
    let tunnel = json!({"node": "a", "type": "ipipTunnelAddress"});
    let list = plan(&drained().block("10.0.0.0/29", "a", &[tunnel]).dead_node());
    assert_eq!(commands(&list), [""; 0], "{list:#}");
    step_about(&list, &["tunnel", DEAD]).worded(&wording);
}

#[test]
fn a_workload_whose_rollout_cannot_end_has_a_step() {
    let wording = wording!();
    for kind in ["DaemonSet", "StatefulSet"] {
        let owner = || owned("apps/v1", kind, "db");
        let stalled = |running: Cluster| running.dead_node().starting("y", "dead").with(owner());
        let running = drained().resident().with(owner());
        let objects = [kind, "ns/db", DEAD];

        let cluster = stalled(running.clone());
        let list = plan(&cluster);
        assert_eq!(commands(&list), [""; 0], "{list:#}");
        step_about(&list, &objects).worded(&wording);
        assert_order(&plan(&cluster.repaired()), &["rollout restart"]);

        let names_pool = || annotated("ipv4pools", r#"["old"]"#);
        let pinned = stalled(running.with(names_pool()));
        let template = pinned.clone().workload("apps/v1", kind, "db", names_pool());
        step_about(&plan(&template), &objects).worded(&wording);
        let patched = pinned.workload("apps/v1", kind, "db", json!({}));
        step_about(&plan(&patched), &objects).worded(&wording);
    }
}

#[test]
fn the_pools_to_which_tunnels_and_load_balancers_move_are_audited() {
    let tunnel = json!({"node": "a", "type": "ipipTunnelAddress"});
    let balancer = json!({"namespace": "ns", "service": "s", "type": "LoadBalancer"});
    let addresses = json!([{"type": "InternalIP", "address": "192.0.2.11"}]);
    for (purpose, owner, range) in [
        ("Tunnel", tunnel, "192.0.2.8/29"),
        ("LoadBalancer", balancer, "192.0.2.11/32"),
    ] {
        let only_pods = enabled(web())
            .change("Node", json!({"status": { "addresses": addresses }}))
            .pool("wide", "192.0.2.0/24")
            .spec(json!({"allowedUses": [purpose], "ipipMode": "Always"}));
        assert_order(&plan(&only_pods), &[DISABLE]);

        let cluster = only_pods.block("10.0.0.8/29", "a", &[owner]);
        let list = plan(&cluster);
        let findings = items(&list["summary"]["room"]["findings"]);
        let kinds = Vec::from_iter(findings.map(|finding| text(&finding["kind"])));
        assert_eq!(kinds, ["pool-contains-nodes"], "{list:#}");
        only_reserves(&list, range);
        assert_order(&plan(&cluster.reserve("192.0.2.8/29")), &[DISABLE]);
    }
}

/// A cluster of the Tigera operator before v3.28, with one pod in the pool `new`.
fn old_installation() -> Cluster {
    let spec = json!({"calicoVersion": "v3.27.3", "clusterType": "k8s,operator,kdd"});
    drained().change("ClusterInformation", json!({ "spec": spec }))
}

#[test]
fn the_pool_that_serves_the_pods_takes_over_the_entry_in_the_installation() {
    let idle = old_installation().pool("egress", "10.9.0.0/28");
    let unselected = idle.clone().spec(json!({"nodeSelector": "!all()"}));
    for cluster in [idle, unselected.used("10.9.0.0/29", "a", 2)] {
        printed_plan(&plan(&cluster))
            .mentions(&["10.1.0.0/28"])
            .omits(&["10.9.0.0/28"])
            .suggests(&["kubectl delete"]);
    }
}

#[test]
fn an_unclear_successor_in_the_installation_is_asked_for() {
    let wording = wording!();
    let egress = || old_installation().pool("egress", "10.9.0.0/28");
    let tie = egress().used("10.9.0.0/29", "a", 1);
    let unselected = egress().spec(json!({"nodeSelector": "!all()"}));
    let last = old_installation().pool("only6", "fd00::/120");
    let last = last.spec(json!({"disabled": true}));
    for (cluster, command) in [
        (&tie, DRAIN),
        (&unselected, "drain old --skip-templates --to egress"),
        (&last, "drain only6 --skip-templates"),
    ] {
        let (list, code) = listed(Some(cluster), command);
        assert_eq!((commands(&list), code), (vec![], 0), "{list:#}");
        step_about(&list, &["--to"]).worded(&wording);
    }
    let (list, _) = listed(Some(&tie), &format!("{DRAIN} --to new"));
    printed_plan(&list)
        .mentions(&["10.1.0.0/28"])
        .suggests(&["kubectl delete"]);
}

#[test]
fn the_deletion_waits_for_pods_that_hang() {
    let wording = wording!();
    let since = json!({"metadata": {"creationTimestamp": "2020-01-01T00:00:00Z"}});
    let (list, code) = listed(Some(&drained().waiting("try", "a").with(since)), DRAIN);
    assert_eq!((text(&list["summary"]["verdict"]), code), ("safe", 0));
    assert_order(&list, &["ipamctl stuck", "kubectl delete"]);
    wording.add(advice(&list)[0]);
    assert_eq!(way_back(&list).len(), 1, "{list:#}");
}
