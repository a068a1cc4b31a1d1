//! `drain` rolls out no Deployment or StatefulSet whose pods keep data, and leaves such pods to
//! their runbook.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use super::outages::DISABLE;
use crate::drain::{
    OLD, Workloads as _, commands, drained, enabled, is_kept_by, items, owned, printed_plan,
};
use crate::support::cluster::text;
use crate::support::fixtures::{not_ready, of_pod};
use crate::support::lab::lab;
use crate::support::printed::Printed;
use crate::support::shell::{NOW, folder, name, run};
use crate::support::wording::wording;

pub const RUNBOOK: &str = "#pods-that-keep-data";
const POOLS: &str = "cni.projectcalico.org/ipv4pools";

pub fn claim() -> Value {
    json!({"name": "data", "persistentVolumeClaim": {"claimName": "private"}})
}

pub fn host_path() -> Value {
    json!({"name": "data", "hostPath": {"path": "/private"}})
}

pub fn scratch() -> Value {
    json!({"name": "cache", "emptyDir": {}})
}

/// Runs `drain` with these options, and returns its result.
fn drain(options: &[&str]) -> Value {
    let (out, notes, _) = run(&[&["drain", "old", "-o", "json"], options].concat());
    serde_json::from_str(&out).unwrap_or_else(|_| panic!("{notes}"))
}

/// Runs `drain` on a dump that has all pods and templates of a cluster.
fn plan_with(cluster: &Cluster, options: &[&str]) -> Value {
    let pods = cluster.0.iter().filter(|o| o["kind"] == "Pod").count();
    let mark = json!({"ipam-operator/objects": format!("Pod={pods},PodTemplate=0")});
    let list = json!({"apiVersion": "v1", "kind": "List", "items": cluster.0,
        "metadata": {"annotations": mark}});
    let file = ipam_tests::dumps::file(&list.to_string());
    drain(&[options, &["--from", name(&file), "--now", NOW]].concat())
}

fn plan(cluster: &Cluster) -> Value {
    plan_with(cluster, &[])
}

/// Gives the last pod a controller and volumes.
pub fn of_workload(cluster: Cluster, kind: &str, name: &str, volumes: &[Value]) -> Cluster {
    let mut owner = match kind {
        "Deployment" => owned("apps/v1", "ReplicaSet", &format!("{name}-7d9c")),
        _ => owned("apps/v1", kind, name),
    };
    owner["metadata"]["ownerReferences"][0]["uid"] = name.into();
    cluster.with(owner).spec(json!({ "volumes": volumes }))
}

/// Returns a cluster whose pool `old` has one pod of the workload `db`.
fn with_db(kind: &str, volume: Value) -> Cluster {
    of_workload(drained().resident(), kind, "db", &[volume])
}

/// Adds a storage monitor, a database, a web server and a log agent in 10.0.0.0/29.
fn with_four_workloads(cluster: Cluster) -> Cluster {
    let workloads = [
        ("Deployment", "mon", vec![scratch(), host_path()]),
        ("StatefulSet", "db", vec![claim(), scratch()]),
        ("Deployment", "web", vec![scratch()]),
        ("DaemonSet", "logs", vec![host_path()]),
    ];
    let owners: Vec<Value> = workloads
        .iter()
        .map(|(_, pod, _)| of_pod(pod, "a"))
        .collect();
    let mut cluster = cluster.block("10.0.0.0/29", "a", &owners);
    for (at, (kind, name, volumes)) in workloads.into_iter().enumerate() {
        let with_pod = cluster.pod(name, "a", &format!("10.0.0.{at}"));
        cluster = of_workload(with_pod, kind, name, &volumes);
    }
    cluster
}

/// Returns a cluster with these workloads, in which no pod waits.
fn mixed() -> Cluster {
    let cluster = Cluster::new("v3.32.0")
        .node("a")
        .pool("new", "10.1.0.0/24")
        .pool("old", "10.0.0.0/27")
        .disabled();
    with_four_workloads(cluster)
}

/// Asserts the remedies of [`mixed`], and that only the other two workloads are rolled out.
#[track_caller]
fn assert_only_stateless_rollouts(list: &Value) {
    let mut found = Vec::new();
    let mut rollouts = Vec::new();
    for item in items(&list["items"]) {
        found.push((text(&item["addresses"][0]), text(&item["remedy"])));
        if item["remedy"] == "restart" {
            let kind = text(&item["kind"]).to_lowercase();
            rollouts.push(format!("{kind}/{}", text(&item["name"])));
        }
    }
    found.sort_unstable();
    let want = [
        ("10.0.0.0", "delete-pods"),
        ("10.0.0.1", "delete-pods"),
        ("10.0.0.2", "restart"),
        ("10.0.0.3", "restart"),
    ];
    assert_eq!(found, want, "{list:#}");
    let restarted: Vec<&str> = commands(list)
        .into_iter()
        .filter_map(|command| command.split_once("rollout restart "))
        .filter_map(|(_, rest)| rest.split(' ').next())
        .collect();
    assert_eq!(restarted, rollouts, "{list:#}");
}

#[test]
fn only_deployments_and_stateful_sets_with_data_lose_their_commands() {
    let list = plan(&mixed());
    assert_only_stateless_rollouts(&list);
    printed_plan(&list).worded(&wording!());
    for kind in ["Deployment", "StatefulSet"] {
        for volume in [claim(), host_path()] {
            let cluster = with_db(kind, volume);
            is_kept_by(&cluster, &format!("delete-pods {kind}/db"), &[]);
            printed_plan(&plan(&cluster)).mentions(&[RUNBOOK]);
        }
        printed_plan(&plan(&with_db(kind, scratch()))).suggests(&["rollout restart"]);
    }
}

#[test]
fn one_pod_with_data_is_enough_for_its_workload() {
    let with_other_pod = |workload: &str, namespace: &str| {
        let cluster = with_db("StatefulSet", scratch())
            .core("Namespace", "third")
            .starting("db-1", "a")
            .with(json!({"metadata": {"namespace": namespace}}));
        plan(&of_workload(cluster, "StatefulSet", workload, &[claim()]))
    };
    assert_eq!(
        with_other_pod("db", "ns")["items"][0]["remedy"],
        "delete-pods"
    );
    assert_eq!(
        with_other_pod("queue", "ns")["items"][0]["remedy"],
        "restart"
    );
    assert_eq!(
        with_other_pod("db", "third")["items"][0]["remedy"],
        "restart"
    );
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn a_real_server_and_its_pseudonymized_dump_show_which_pods_keep_data() {
    let lab = lab(mixed()).await;
    let (_dir, path) = folder();
    let file = path.join("dump.yaml").display().to_string();
    let live = ["--kubeconfig", lab.kubeconfig.as_str()];
    assert_only_stateless_rollouts(&drain(&live));

    for options in [&[][..], &["--pseudonymize"]] {
        let (_, notes, status) = run(&[&["collect", &file], options, &live].concat());
        assert_eq!(status, Some(0), "{notes}");
        let dump = std::fs::read_to_string(&file).expect("written");
        assert!(!dump.contains("private"), "{dump}");
        assert_only_stateless_rollouts(&drain(&["--from", &file]));
    }
}

/// Adds a second pod of the StatefulSet `db`, on the node `b` and outside of the pool.
fn with_replica_on(cluster: Cluster, node: Value) -> Cluster {
    let cluster = cluster
        .node("b")
        .with(node)
        .block("10.1.0.8/29", "b", &[of_pod("db-1", "b")])
        .pod("db-1", "b", "10.1.0.8");
    of_workload(cluster, "StatefulSet", "db", &[claim()])
}

/// Returns the description of the step with a remedy.
fn step_of(list: &Value, remedy: &str) -> Option<Printed> {
    items(&list["summary"]["steps"])
        .map(|step| text(&step["description"]))
        .find(|description| description.contains(&format!("({remedy})")))
        .map(|description| Printed(description.into()))
}

#[test]
fn no_step_replaces_the_pods_of_a_database_with_a_pod_on_an_unready_node() {
    let wording = wording!();
    let database = with_db("StatefulSet", claim());
    let requesting = database.clone().with(annotated("ipv4pools", OLD));
    for (cluster, remedy) in [(database, "delete-pods"), (requesting, "pod-annotation")] {
        let healthy = plan(&with_replica_on(cluster.clone(), json!({})));
        step_of(&healthy, remedy)
            .expect("a step")
            .mentions(&["healthy"]);
        printed_plan(&healthy).omits(&["StatefulSet ns/db"]);

        let stalled = plan(&with_replica_on(cluster, not_ready()));
        assert_eq!(stalled["items"][0]["remedy"], remedy);
        assert!(step_of(&stalled, remedy).is_none(), "{stalled:#}");
        printed_plan(&stalled)
            .mentions(&["StatefulSet ns/db", "node b"])
            .never_suggests(&["rollout restart", "delete pod "])
            .worded(&wording);
    }

    let beside_others = plan(&with_replica_on(mixed(), not_ready()));
    step_of(&beside_others, "delete-pods")
        .expect("the monitor has a step")
        .mentions(&["StatefulSet ns/db"])
        .worded(&wording);
}

#[test]
fn the_step_for_a_secondary_network_leaves_out_such_a_database() {
    let status = json!([{"ips": ["10.0.0.0"]}]).to_string();
    let database = with_db("StatefulSet", claim())
        .annotated("k8s.v1.cni.cncf.io/network-status", &status)
        .with(json!({"status": {"podIP": "10.1.0.5"}}))
        .reserve("10.1.0.5/32");
    let step = |list: &Value| step_of(list, "secondary-network").expect("a step");
    step(&plan(&with_replica_on(database.clone(), json!({}))))
        .mentions(&["healthy"])
        .omits(&["StatefulSet ns/db"]);

    let stalled = plan(&with_replica_on(database, not_ready()));
    step(&stalled).mentions(&["StatefulSet ns/db"]);
    printed_plan(&stalled).mentions(&["node b"]);
}

#[test]
fn the_replicas_outside_the_pool_are_guarded_as_for_a_rollout() {
    let database = with_replica_on(with_db("StatefulSet", claim()), json!({}));
    assert!(step_of(&plan(&database), "delete-pods").is_some());
    let list = plan(&database.pod("twin", "b", "10.1.0.8"));
    assert!(step_of(&list, "delete-pods").is_none(), "{list:#}");
    printed_plan(&list).mentions(&["ns/db-1"]);
}

#[test]
fn no_step_replaces_a_pod_with_data_whose_replacement_would_not_start() {
    let fixed = annotated("ipAddrs", r#"["10.0.0.5"]"#);
    let cluster = with_db("StatefulSet", claim()).workload("apps/v1", "StatefulSet", "db", fixed);
    let list = plan(&cluster);
    assert!(step_of(&list, "fixed-address").is_some(), "{list:#}");
    assert!(step_of(&list, "delete-pods").is_none(), "{list:#}");
}

#[test]
fn a_template_is_edited_by_hand_before_the_pool_is_disabled() {
    let wording = wording!();
    let request = || annotated("ipv4pools", OLD);
    let cluster = |volume: Value, pods: Value, template: Value| {
        let cluster = with_db("StatefulSet", volume).with(pods);
        enabled(cluster.workload("apps/v1", "StatefulSet", "db", template))
    };
    let moving = |cluster: &Cluster| plan_with(cluster, &["--to", "new"]);

    printed_plan(&moving(&cluster(scratch(), request(), request())))
        .suggests(&["patch statefulset/db", DISABLE]);

    let with_data = cluster(claim(), request(), request());
    let list = moving(&with_data);
    assert_eq!(list["items"][0]["remedy"], "template-annotation");
    assert_eq!(commands(&list), [""; 0], "{list:#}");
    printed_plan(&list)
        .mentions(&["StatefulSet ns/db", POOLS, r#"["new"]"#, RUNBOOK])
        .worded(&wording);

    let beside_stateless = with_data.workload("apps/v1", "Deployment", "web", request());
    printed_plan(&plan(&beside_stateless))
        .suggests(&["patch deployment/web"])
        .never_suggests(&["statefulset/db", DISABLE])
        .worded(&wording);

    // After the edit, the plan goes on with the pods, which still have the old annotation.
    let list = moving(&cluster(
        claim(),
        request(),
        annotated("ipv4pools", r#"["new"]"#),
    ));
    assert!(step_of(&list, "pod-annotation").is_some(), "{list:#}");
    printed_plan(&list)
        .suggests(&[DISABLE])
        .never_suggests(&["statefulset/db"]);
}

#[test]
fn a_template_is_edited_by_hand_in_a_disabled_pool_too() {
    let request = annotated("ipv4pools", OLD);
    let list = plan(&mixed().workload("apps/v1", "Deployment", "mon", request));
    step_of(&list, "template-annotation")
        .expect("a step")
        .mentions(&["Deployment ns/mon"]);
    printed_plan(&list)
        .suggests(&["rollout restart deployment/web"])
        .never_suggests(&["deployment/mon"]);
}

#[test]
fn every_step_that_has_the_user_replace_a_pod_with_data_links_its_runbook() {
    let wording = wording!();
    let resident = || drained().resident();
    let database = owned("postgresql.cnpg.io/v1", "Cluster", "db");
    let of_operator = || resident().with(database.clone());
    let fixed = annotated("ipAddrs", r#"["10.0.0.0"]"#);
    for (remedy, cluster) in [
        ("delete-pods", of_operator()),
        (
            "delete-pods",
            resident().with(owned("apps/v1", "ReplicaSet", "db")),
        ),
        (
            "pod-annotation",
            of_operator().with(annotated("ipv4pools", OLD)),
        ),
        ("fixed-address", of_operator().with(fixed)),
        (
            "invalid-annotation",
            of_operator().with(annotated("ipv4pools", "invalid")),
        ),
        ("no-controller", resident()),
        (
            "static-pod",
            resident().annotated("kubernetes.io/config.mirror", "x"),
        ),
    ] {
        let step = |volume: Value| {
            let list = plan(&cluster.clone().spec(json!({"volumes": [volume]})));
            step_of(&list, remedy).unwrap_or_else(|| panic!("{list:#}"))
        };
        step(claim())
            .mentions(&["healthy", RUNBOOK])
            .worded(&wording);
        step(scratch()).omits(&["healthy", RUNBOOK]);
    }

    let machine = resident()
        .with(owned("kubevirt.io/v1", "VirtualMachineInstance", "vm"))
        .spec(json!({"volumes": [claim()]}));
    printed_plan(&plan(&machine))
        .mentions(&["#virtual-machines"])
        .omits(&[RUNBOOK]);
}

#[test]
fn the_pods_of_a_stalled_daemon_set_with_data_are_left_to_the_runbook() {
    let stalled = |volume: Value| {
        let cluster = with_db("DaemonSet", volume.clone())
            .node("b")
            .with(not_ready())
            .block("10.1.0.8/29", "b", &[of_pod("db-1", "b")])
            .pod("db-1", "b", "10.1.0.8");
        printed_plan(&plan(&of_workload(cluster, "DaemonSet", "db", &[volume])))
    };
    stalled(host_path()).mentions(&["DaemonSet ns/db", "healthy", RUNBOOK]);
    stalled(scratch())
        .mentions(&["DaemonSet ns/db"])
        .omits(&[RUNBOOK]);
}
