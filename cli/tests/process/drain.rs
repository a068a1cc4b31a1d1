//! `drain` on dumps: what keeps a pool from being deleted, and the commands that it prints.

mod controllers;
pub mod data;
mod guard;
mod live;
pub mod outages;
mod permissions;
mod planned_pools;
mod races;
mod replacements;
mod secondary;
mod stops;
mod tunnels;

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::support::cluster::text;
use crate::support::printed::Printed;
use crate::support::shell::{NOW, dump, golden, name, run, session};
use crate::support::simulated::{created, listed, ran};
use crate::support::wording::wording;

pub const DRAIN: &str = "drain old --skip-templates";
const OLD: &str = r#"["old"]"#;

/// A cluster whose pool `old` is disabled and empty.
pub fn drained() -> Cluster {
    let cluster = Cluster::new("v3.32.0").pool("old", "10.0.0.0/27");
    let cluster = cluster.with(json!({"spec": {"disabled": true}}));
    let cluster = cluster.pool("new", "10.1.0.0/28").node("a");
    let cluster = cluster
        .used("10.1.0.0/29", "a", 1)
        .core("Namespace", "other");
    let cluster = cluster
        .starting("elsewhere", "a")
        .with(owned("apps/v1", "DaemonSet", "agent"));
    cluster.with(json!({"metadata": {"namespace": "other"}}))
}

pub fn enabled(cluster: Cluster) -> Cluster {
    cluster.change("IPPool", json!({"spec": {"disabled": false}}))
}

pub fn owned(version: &str, kind: &str, name: &str) -> Value {
    let owner = json!({"apiVersion": version, "kind": kind, "name": name, "controller": true});
    json!({"metadata": {"ownerReferences": [owner], "labels": {"pod-template-hash": "7d9c"}}})
}

fn owner(pod: &str) -> Value {
    json!({"namespace": "ns", "pod": pod, "node": "a"})
}

/// The workloads of a cluster whose pool is drained.
pub trait Workloads {
    /// Adds a pod with the first address of the pool `old`.
    fn resident(self) -> Self;
    /// Adds a pod that is just starting, and so does not hang.
    fn starting(self, name: &str, node: &str) -> Self;
    /// Adds a workload without pods.
    fn workload(self, version: &str, kind: &str, name: &str, template: Value) -> Self;
}

impl Workloads for Cluster {
    fn resident(self) -> Self {
        let cluster = self.block("10.0.0.0/29", "a", &[owner("x")]);
        cluster.pod("x", "a", "10.0.0.0")
    }

    fn starting(self, name: &str, node: &str) -> Self {
        self.waiting(name, node)
            .with(json!({"metadata": {"creationTimestamp": NOW}}))
    }

    fn workload(self, version: &str, kind: &str, name: &str, template: Value) -> Self {
        let spec = match kind {
            "CronJob" => json!({"jobTemplate": {"spec": {"template": template}}}),
            _ => json!({ "template": template }),
        };
        let more = json!({"apiVersion": version, "metadata": {"namespace": "ns"}, "spec": spec});
        self.core(kind, name).with(more)
    }
}

pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Returns the commands of all steps, without the one that checks again.
pub fn commands_with_probe(list: &Value) -> Vec<&str> {
    let all = items(&list["summary"]["steps"]).flat_map(|step| items(&step["commands"]));
    all.map(text)
        .filter(|c| !c.starts_with("ipamctl drain"))
        .collect()
}

/// Returns those of the commands that are not about the pod that proves that new pods start.
pub fn commands(list: &Value) -> Vec<&str> {
    let mut all = commands_with_probe(list);
    all.retain(|command| !command.contains("ipamctl-probe"));
    all
}

/// Asserts that the plan only reserves a range.
#[track_caller]
pub fn only_reserves(list: &Value, range: &str) {
    let [known] = commands_with_probe(list)[..] else {
        panic!("{list:#}");
    };
    let reserved = &created(known)["spec"]["reservedCIDRs"];
    assert_eq!(*reserved, json!([range]));
}

/// Asserts that the pool must not be deleted because of exactly one resident, given as `remedy
/// kind/name`, and asserts the commands.
#[track_caller]
pub fn is_kept_by(cluster: &Cluster, resident: &str, want: &[&str]) {
    let (list, code) = listed(Some(cluster), DRAIN);
    let line = |item: &Value| {
        let [remedy, kind, name] = ["remedy", "kind", "name"].map(|f| text(&item[f]));
        format!("{remedy} {kind}/{name}")
    };
    assert_eq!(
        Vec::from_iter(items(&list["items"]).map(line)),
        [resident],
        "{list:#}"
    );
    assert_eq!((text(&list["summary"]["verdict"]), code), ("unsafe", 2));
    assert_eq!(commands(&list), want, "{list:#}");
}

/// Asserts that there is neither a verdict nor a command, and returns the reasons.
#[track_caller]
pub fn is_in_doubt(cluster: &Cluster, command: &str) -> Printed {
    let (list, code) = listed(Some(cluster), command);
    let summary = &list["summary"];
    assert_eq!(
        (text(&summary["verdict"]), code),
        ("unknown", 2),
        "{list:#}"
    );
    assert_eq!(summary["steps"], json!([]));
    let reasons: Vec<&str> = items(&summary["reasons"]).map(text).collect();
    Printed(reasons.join("\n"))
}

#[test]
fn only_a_disabled_and_unused_pool_may_be_deleted() {
    let empty_block = drained().block("10.0.0.0/29", "a", &[]);
    let finished = drained()
        .pod("x", "a", "10.0.0.1")
        .with(annotated("ipv4pools", OLD));
    let finished = finished.with(json!({"status": {"phase": "Succeeded"}}));
    for cluster in [drained(), empty_block, finished] {
        let (list, code) = listed(Some(&cluster), "drain 10.0.0.0/27 --skip-templates");
        let delete = "kubectl delete ippools.crd.projectcalico.org/old";
        assert_eq!((commands(&list), code), (vec![delete], 0), "{list:#}");
    }
    let (list, code) = listed(Some(&enabled(drained())), DRAIN);
    let disable = r#"kubectl patch ippools.crd.projectcalico.org/old --type merge -p '{"spec":{"disabled":true}}'"#;
    assert_eq!((commands(&list), code), (vec![disable], 2));
}

#[test]
fn an_address_that_multus_does_not_list_belongs_to_a_secondary_network() {
    let of_multus = |primary: &str| {
        let status = json!([{"ips": [primary]}]).to_string();
        drained()
            .block("10.0.0.0/29", "a", &[owner("x")])
            .pod("x", "a", primary)
            .with(owned("batch/v1", "Job", "j"))
            .annotated("k8s.v1.cni.cncf.io/networks", "side")
            .annotated("k8s.v1.cni.cncf.io/network-status", &status)
    };
    is_kept_by(&of_multus("10.9.0.1"), "secondary-network Job/j", &[]);
    is_kept_by(&of_multus("10.0.0.0"), "job Job/j", &[]);
}

#[test]
fn each_kind_of_pod_has_its_remedy() {
    let pod = |more: Value| drained().resident().with(more);
    let restart =
        ["restart", "status"].map(|v| format!("kubectl -n ns rollout {v} deployment/web"));
    let web = || pod(owned("apps/v1", "ReplicaSet", "web-7d9c"));
    is_kept_by(
        &web(),
        "restart Deployment/web",
        &[&restart[0], &restart[1]],
    );
    for (more, resident) in [
        (
            annotated("ipAddrs", r#"["10.0.0.0"]"#),
            "fixed-address Deployment/web",
        ),
        (
            annotated("ipv6pools", "new"),
            "invalid-annotation Deployment/web",
        ),
        (
            json!({"metadata": {"deletionTimestamp": NOW}}),
            "terminating Deployment/web",
        ),
        (owned("batch/v1", "Job", "j"), "job Job/j"),
        (
            owned("apps.kruise.io/v1", "StatefulSet", "s"),
            "delete-pods StatefulSet/s",
        ),
        (owned("v1", "Node", "a"), "static-pod Pod/x"),
        (
            owned("kubevirt.io/v1", "VirtualMachineInstance", "v"),
            "virtual-machine VirtualMachine/v",
        ),
        (
            json!({"metadata": {"ownerReferences": []}}),
            "no-controller Pod/x",
        ),
        // As an earlier release of `collect` wrote it.
        (
            json!({"metadata": {"ownerReferences": [{"kind": "ReplicaSet"}]}}),
            "unknown-controller Pod/x",
        ),
    ] {
        is_kept_by(&web().with(more), resident, &[]);
    }
    let mut stripped = web();
    for object in &mut stripped.0 {
        object["metadata"]["ownerReferences"] = Value::Null;
    }
    is_kept_by(&stripped, "unknown-controller Pod/x", &[]);
    let status = json!({"k8s.v1.cni.cncf.io/network-status": r#"[{"ips": ["10.0.0.0"]}]"#});
    let secondary = json!({"metadata": {"annotations": status}, "status": {"podIP": "10.1.0.5"}});
    is_kept_by(
        &web().with(secondary).reserve("10.1.0.5/32"),
        "secondary-network Deployment/web",
        &[],
    );
}

#[test]
fn an_address_counts_with_or_without_an_allocation() {
    is_kept_by(
        &drained().pod("x", "a", "10.0.0.20"),
        "no-controller Pod/x",
        &[],
    );
    let held = |owner: Value| drained().block("10.0.0.0/29", "a", &[owner]);
    is_kept_by(
        &held(owner("x")).starting("x", "a"),
        "no-controller Pod/x",
        &[],
    );
    is_kept_by(
        &held(owner("gone")),
        "leaked /",
        &["ipamctl release 10.0.0.0"],
    );
    is_kept_by(
        &held(json!({"note": "?"})),
        "unknown /",
        &["ipamctl explain 10.0.0.0"],
    );
    let vm = json!({"namespace": "ns", "vmi-name": "v"});
    is_kept_by(&held(vm), "virtual-machine VirtualMachine/v", &[]);
    let service = json!({"namespace": "ns", "service": "s", "type": "LoadBalancer"});
    let balancer = held(service);
    // A pool like the drained one would have no address for it.
    is_kept_by(&balancer, "load-balancer Service/s", &[]);
    let for_balancers = json!({"spec": {"allowedUses": ["LoadBalancer"]}});
    let make_room = ["ipamctl simulate --add-pool old-2=CIDR"];
    let allowing = balancer.clone().change("IPPool", for_balancers.clone());
    let allowing = allowing.service("s", "10.96.0.9");
    is_kept_by(&allowing, "load-balancer Service/s", &make_room);
    let beside = balancer.pool("front", "10.2.0.0/29").with(for_balancers);
    let make_room = ["ipamctl simulate --add-pool front-2=CIDR"];
    is_kept_by(
        &beside.reserve("10.2.0.0/29"),
        "load-balancer Service/s",
        &make_room,
    );
    let restart = ["kubectl -n kube-system rollout restart daemonset/calico-node"];
    let tunnel = json!({"node": "a", "type": "ipipTunnelAddress"});
    is_kept_by(&held(tunnel), "tunnel Node/", &restart);
    let reported = json!({"projectcalico.org/IPv4VXLANTunnelAddr": "10.0.0.9"});
    let reported = drained().change("Node", json!({"metadata": {"annotations": reported}}));
    is_kept_by(&reported, "tunnel Node/", &restart);
}

#[test]
fn whatever_would_make_a_new_pod_hang_counts() {
    let both = annotated("ipv4pools", r#"["10.0.0.0/27", "new"]"#);
    let annotate =
        r#"kubectl annotate --overwrite namespace/ns 'cni.projectcalico.org/ipv4pools=["new"]'"#;
    is_kept_by(
        &drained().change("Namespace", both),
        "namespace-annotation Namespace/ns",
        &[annotate],
    );
    let names = || annotated("ipv4pools", OLD);
    is_kept_by(
        &drained().waiting("x", "").with(names()),
        "pod-annotation Pod/x",
        &[],
    );
    let floating = annotated("floatingIPs", r#"["10.0.0.7"]"#);
    is_kept_by(
        &drained()
            .reserve("10.1.0.5/32")
            .pod("x", "a", "10.1.0.5")
            .with(floating),
        "fixed-address Pod/x",
        &[],
    );
    let patch = concat!(
        r#"kubectl -n ns patch cronjob/c --type merge -p '{"spec":{"jobTemplate":{"spec":{"template":"#,
        r#"{"metadata":{"annotations":{"cni.projectcalico.org/ipv4pools":null}}}}}}}'"#
    );
    let cron = drained().workload("batch/v1", "CronJob", "c", names());
    is_kept_by(&cron, "template-annotation CronJob/c", &[patch]);
    is_kept_by(
        &drained().workload("batch/v1", "Job", "j", names()),
        "pod-annotation Job/j",
        &[],
    );
    let fixed = annotated("ipAddrs", r#"["10.0.0.7"]"#);
    let idle = drained().workload("apps/v1", "StatefulSet", "s", fixed);
    is_kept_by(&idle, "fixed-address StatefulSet/s", &[]);

    // The running pod has no annotation, but its successor would.
    let (list, _) = listed(
        Some(&idle.resident().with(owned("apps/v1", "StatefulSet", "s"))),
        DRAIN,
    );
    assert_eq!(
        (items(&list["items"]).count(), commands(&list)),
        (2, vec![])
    );
}

#[test]
fn an_incomplete_or_damaged_dump_proves_nothing() {
    let wording = wording!();
    is_in_doubt(&drained(), "drain old").worded(&wording);
    for kind in ["Pod", "Node", "Namespace", "IPAMBlock"] {
        let mut cluster = drained();
        cluster.0.retain(|object| object["kind"] != kind);
        is_in_doubt(&cluster, DRAIN).mentions(&[kind]);
    }
    let mut filtered = drained().block("10.0.0.0/29", "a", &[owner("x")]);
    filtered.0.pop();
    is_in_doubt(&filtered, DRAIN).mentions(&["IPAMBlock"]);
    for kind in ["Pod", "Node", "Namespace"] {
        let cluster = drained().core(kind, "bad").with(json!({"spec": 7}));
        is_in_doubt(&cluster, DRAIN).worded(&wording);
    }
    let block = drained().block("10.0.0.0/29", "a", &[]);
    is_in_doubt(&block.with(json!({"spec": {"allocations": 7}})), DRAIN).worded(&wording);
    is_in_doubt(&drained().pod("x", "a", "10.0.0.?"), DRAIN).mentions(&["Pod/ns/x"]);
    let locked = drained().change(
        "ClusterInformation",
        json!({"spec": {"datastoreReady": false}}),
    );
    is_in_doubt(&locked, DRAIN).worded(&wording);
    is_in_doubt(&drained().pool("wide", "10.0.0.0/24"), DRAIN).mentions(&["wide"]);
}

#[test]
fn nothing_is_disabled_or_restarted_while_other_pools_lack_room() {
    let wording = wording!();
    let shortfall = |cluster: &Cluster, command: &str| {
        let (list, code) = listed(Some(&enabled(cluster.clone())), command);
        let add = "ipamctl simulate --add-pool old-2=CIDR";
        assert_eq!((commands(&list), code), (vec![add], 2), "{list:#}");
        let first = &list["summary"]["room"]["shortfalls"][0];
        format!(
            "{} {} {}",
            text(&first["node"]),
            text(&first["use"]),
            first["missing"]
        )
    };
    // The pool `new` has 15 free addresses.
    let many = |n| {
        drained()
            .used("10.0.0.0/29", "a", 8)
            .used("10.0.0.8/29", "a", n)
    };
    let (list, _) = listed(Some(&many(7)), DRAIN);
    assert_eq!(
        list["summary"]["room"],
        json!({"pods": {"new": 15}, "shortfalls": []})
    );
    assert_eq!(shortfall(&many(8), DRAIN), "a Workload 1");
    let strict = drained()
        .strict()
        .node("b")
        .used("10.1.0.8/29", "b", 1)
        .node("idle");
    assert_eq!(shortfall(&strict, DRAIN), "idle Workload 1");
    let tunnel = json!({"node": "a", "type": "ipipTunnelAddress"});
    let ipip = drained().change("IPPool", json!({"spec": {"ipipMode": "Always"}}));
    let ipip = ipip.block("10.0.0.8/29", "a", &[tunnel]).resident();
    assert_eq!(shortfall(&ipip, DRAIN), "a Tunnel 1");

    let third = drained().resident().pool("third", "10.2.0.0/28");
    let (list, _) = listed(Some(&enabled(third)), &format!("{DRAIN} --to third"));
    assert_eq!(list["summary"]["room"]["pods"], json!({"new": 1}));
    printed_plan(&list).worded(&wording);
    assert_eq!(commands(&list), [""; 0]);
}

/// Returns the descriptions of all steps.
pub fn advice(list: &Value) -> Vec<&str> {
    let steps = items(&list["summary"]["steps"]);
    steps.map(|step| text(&step["description"])).collect()
}

/// Returns the descriptions and the commands of all steps, one in each line.
pub fn printed_plan(list: &Value) -> Printed {
    let mut lines = Vec::new();
    for step in items(&list["summary"]["steps"]) {
        lines.push(text(&step["description"]).to_owned());
        lines.extend(items(&step["commands"]).map(|command| format!("    {}", text(command))));
    }
    Printed(lines.join("\n"))
}

#[test]
fn no_pod_is_replaced_that_would_get_no_address_of_the_other_family() {
    let ips = json!({"status": {"podIPs": [{"ip": "10.0.0.0"}, {"ip": "fd00::1"}]}});
    let web = drained().resident().with(ips);
    let web = web.with(owned("apps/v1", "StatefulSet", "s"));
    let closed = |cluster: Cluster| {
        let cluster = cluster.pool("old6", "fd00::/120");
        cluster.with(json!({"spec": {"disabled": true}}))
    };
    let (list, _) = listed(Some(&closed(web.clone())), DRAIN);
    let shortfall = &list["summary"]["room"]["shortfalls"][0];
    assert_eq!(
        (text(&shortfall["family"]), commands(&list)),
        ("IPv6", vec!["ipamctl doctor"])
    );

    let served = |cluster: Cluster| closed(cluster).pool("new6", "fd01::/120");
    let (list, _) = listed(Some(&served(web.clone())), DRAIN);
    assert_eq!(commands(&list).len(), 2, "{list:#}");
    let names_old6 = || annotated("ipv6pools", r#"["old6"]"#);
    let pinned = served(web.clone()).change("Namespace", names_old6());
    is_kept_by(&pinned, "invalid-annotation StatefulSet/s", &[]);

    // A change of the template would replace the pod, too.
    let both = web.with(names_old6()).with(annotated("ipv4pools", OLD));
    let template = both.0.last().expect("the pod").clone();
    let both = served(both).workload("apps/v1", "StatefulSet", "s", template);
    let (list, _) = listed(Some(&both), DRAIN);
    assert_eq!(commands(&list), [""; 0]);
    assert!(advice(&list)[2].contains("template-annotation"), "{list:#}");
}

#[test]
fn an_ipv6_pool_is_drained_like_any_other() {
    let pools = drained()
        .pool("old6", "fd00::/48")
        .pool("new6", "fd01::/48");
    let pools = pools.change("Namespace", annotated("ipv6pools", r#"["fd00:0::/48"]"#));
    let cluster = pools.pod("x", "a", "fd00::1");
    let command = "drain FD00::/48 --to fd01::/48 --skip-templates";
    let (list, code) = listed(Some(&cluster), command);
    let annotate =
        r#"kubectl annotate --overwrite namespace/ns 'cni.projectcalico.org/ipv6pools=["new6"]'"#;
    assert_eq!((commands(&list)[0], code), (annotate, 2));
    assert_eq!(list["summary"]["room"]["pods"], json!({"new6": 1}));
}

#[test]
fn the_first_step_names_what_pods_would_lose_in_their_next_pool() {
    for (spec, lost) in [
        (json!({"natOutgoing": true}), "natOutgoing"),
        (json!({"nat-outgoing": true}), "natOutgoing"),
        (
            json!({"vxlanMode": "CrossSubnet", "ipipMode": "Never"}),
            "encapsulation",
        ),
        (json!({"disableBGPExport": true}), "disableBGPExport"),
    ] {
        let spec = json!({ "spec": spec });
        let for_tunnels =
            json!({"vxlanMode": "Always", "ipipMode": "Never", "allowedUses": ["Tunnel"]});
        let mut cluster = enabled(drained())
            .resident()
            .change("IPPool", spec.clone())
            .pool("tunnels", "10.2.0.0/28")
            .spec(for_tunnels);
        let (list, _) = listed(Some(&cluster), DRAIN);
        assert!(advice(&list)[0].contains(lost), "{list:#}");

        cluster.0.retain(|pool| pool["metadata"]["name"] != "new");
        let same = cluster.pool("new", "10.1.0.0/28").with(spec);
        let (list, _) = listed(Some(&same), DRAIN);
        assert!(!advice(&list).concat().contains(lost), "{list:#}");
    }
}

#[test]
fn the_deletion_tells_of_blocks_that_it_leaves_behind() {
    let wording = wording!();
    let empty_block = drained().block("10.0.0.0/29", "a", &[]);
    let mut native = empty_block.clone();
    native.0.retain(|object| object["kind"] != "IPAMConfig");
    for object in native.0.iter_mut().filter(|o| o["apiVersion"] != "v1") {
        object["apiVersion"] = "projectcalico.org/v3".into();
        if object["kind"] == "BlockAffinity" {
            object["spec"]["deleted"] = false.into();
        }
    }
    for cluster in [drained(), empty_block, native] {
        let (list, _) = listed(Some(&cluster), DRAIN);
        wording.add(advice(&list)[1]);
    }
}

#[test]
fn a_pool_of_the_tigera_operator_is_changed_in_its_installation() {
    let wording = wording!();
    let label =
        json!({"metadata": {"labels": {"app.kubernetes.io/managed-by": "tigera-operator"}}});
    let managed = drained().change("IPPool", label);
    let old = json!({"spec": {"calicoVersion": "v3.28.2"}});
    let old = enabled(managed.clone()).change("ClusterInformation", old);
    let closed = old
        .clone()
        .change("IPPool", json!({"spec": {"nodeSelector": "!all()"}}));
    for (cluster, setting, status) in [
        (enabled(managed.clone()), "disableNewAllocations: true", 2),
        (managed, "spec.calicoNetwork.ipPools", 0),
        (old, "!all()", 2),
        (closed, "10.0.0.0/27", 0),
    ] {
        let (list, code) = listed(Some(&cluster), DRAIN);
        printed_plan(&list).mentions(&[setting]).worded(&wording);
        let edit = "kubectl edit installation.operator.tigera.io/default";
        assert_eq!((commands(&list)[0], code), (edit, status));
    }
}

#[test]
fn names_stay_one_word_of_a_command() {
    let cluster = drained()
        .resident()
        .with(owned("apps/v1", "DaemonSet", "x; touch y"));
    let (list, _) = listed(Some(&cluster), DRAIN);
    assert_eq!(
        commands(&list)[0],
        "kubectl -n ns rollout restart 'daemonset/x; touch y'"
    );
}

#[test]
fn a_watch_ends_when_the_pool_can_be_deleted() {
    let file = dump(&drained().0);
    let (out, _, code) = run(&[
        "drain",
        "old",
        "--skip-templates",
        "--watch",
        "--from",
        name(&file),
    ]);
    assert_eq!(
        (out.matches("kubectl delete").count(), code),
        (1, Some(0)),
        "{out}"
    );

    // A script must not take the end of the output for that.
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let mut command =
        crate::support::shell::ipamctl(&["drain", "new", "--watch", "--from", name(&file)]);
    let done = command.stdout(writer).output().expect("runs");
    assert_eq!(done.status.code(), Some(2));
}

#[test]
fn bad_pools_are_refused() {
    let wording = wording!();
    let cluster = drained()
        .pool("v6", "fd00::/120")
        .pool("twin", "10.1.0.0/28");
    for command in [
        "drain",
        "drain olf",
        "drain 10.0.0.0/28",
        "drain 10.1.0.0/28",
        "drain old --to old",
        "drain old --to v6",
        "drain new --to old",
    ] {
        let (out, err, code) = ran(Some(&cluster), command);
        assert_eq!((out.as_str(), code), ("", 1), "{command}: {err}");
        wording.add(&format!("$ ipamctl {command}\n{err}"));
    }
}

#[test]
fn both_commands_fit_80_columns() {
    let from = ["--from", "examples/two-pools.yaml", "--now", NOW];
    let commands = [
        "drain old",
        "drain old -o wide",
        "drain new",
        "simulate --disable-pool old --pods 20",
    ];
    golden("planning.80.txt", session(&commands, &from, Some("80")));
}

#[test]
fn the_plan_for_a_new_cluster_lists_each_block_size() {
    let commands = ["simulate --new-cluster --nodes 300"];
    golden("new-cluster.100.txt", session(&commands, &[], Some("100")));
}

/// The example of `room` has a test of its own.
#[test]
fn the_manual_shows_what_the_commands_print() {
    let page = "docs/capacity.md";
    ipam_tests::golden::golden([(page, with_current_output(page))]);
}

/// Returns a page in which the output of each command is what the command prints now.
fn with_current_output(page: &str) -> String {
    let start = "```text\n$ ipamctl ";
    let text = std::fs::read_to_string(crate::support::shell::repo(page)).expect("found");
    let mut parts = text.split(start);
    let mut made = parts.next().expect("an introduction").to_owned();
    for part in parts {
        let (command, rest) = part.split_once('\n').expect("a command");
        let (_, after) = rest.split_once("```").expect("an end");
        let mut program = crate::support::shell::ipamctl(&Vec::from_iter(command.split(' ')));
        let (out, err, code) =
            crate::support::shell::result(&program.env("COLUMNS", "100").output().expect("runs"));
        assert_ne!(code, Some(1), "{err}");
        made += &format!("{start}{command}\n{out}```{after}");
    }
    made
}
