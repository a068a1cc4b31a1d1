//! Who assigns the addresses of pods: the evidence, and what a user can state.

use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{ControlPlane, create};
use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::support::cluster::{Examined as _, text};
use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::{SandboxEvents as _, with_operator};
use crate::support::lab::Lab;
use crate::support::printed::Printed;
use crate::support::shell::{answered, dump, name, run};
use crate::support::wording::wording;

const UNKNOWN: &str = "assigner-unknown";
const UNALLOCATED: &str = "used-unallocated";

/// Returns a node of Calico whose two pods have addresses of its pod CIDR, and no allocations.
fn without_pool() -> Cluster {
    let address = json!({"projectcalico.org/IPv4Address": "192.0.2.1/24"});
    let container = json!({"spec": {"containers": [{"name": "c", "image": "i"}]}});
    Cluster::new("v3.31.0")
        .node("a")
        .with(json!({"metadata": {"annotations": address}, "spec": {"podCIDR": "10.0.1.0/24"}}))
        .pod("one", "a", "10.0.1.2")
        .with(container.clone())
        .pod("two", "a", "10.0.1.3")
        .with(container)
}

/// Adds a pool over those addresses, and a block elsewhere, so that a dump does not lack blocks.
fn ambiguous() -> Cluster {
    let owner = json!({"node": "a", "type": "wireguardTunnelAddress"});
    let tunnel = json!({"projectcalico.org/IPv4WireguardInterfaceAddr": "10.0.9.0"});
    without_pool()
        .change("Node", json!({"metadata": {"annotations": tunnel}}))
        .pool("p", "10.0.0.0/16")
        .block("10.0.9.0/29", "a", &[owner])
}

/// Signs of who assigns the addresses.
pub trait Evidence {
    fn with_affinity(self, cidr: &str, state: &str) -> Self;
    fn with_handle_of(self, cidr: &str) -> Self;
    fn with_tunnel_at(self, ip: &str) -> Self;
    fn of_type(self, words: &str) -> Self;
}

impl Evidence for Cluster {
    fn with_affinity(self, cidr: &str, state: &str) -> Self {
        let spec = json!({"cidr": cidr, "node": "a", "state": state, "deleted": "false"});
        let name = format!("a-{}", cidr.replace(['.', '/'], "-"));
        self.calico("BlockAffinity", &name, spec)
    }

    fn with_handle_of(self, cidr: &str) -> Self {
        let spec = json!({"handleID": "k8s-pod-network.one", "block": {cidr: 1}});
        self.calico("IPAMHandle", "k8s-pod-network.one", spec)
    }

    fn with_tunnel_at(self, ip: &str) -> Self {
        let tunnel = json!({"projectcalico.org/IPv4IPIPTunnelAddr": ip});
        self.change("Node", json!({"metadata": {"annotations": tunnel}}))
    }

    fn of_type(self, words: &str) -> Self {
        let spec = json!({"spec": {"clusterType": words}});
        self.change("ClusterInformation", spec)
    }
}

/// Returns whom `doctor`, `check` and `adopt` take for the assigner of pod `two`, if they agree.
#[track_caller]
fn assigner(cluster: &Cluster) -> &'static str {
    let of_kinds = |items: &[Value]| {
        let has = |kind: &str| items.iter().any(|item| item["kind"] == kind);
        match (has(UNKNOWN), has(UNALLOCATED)) {
            (true, _) => "uncertain",
            (false, true) => "calico",
            (false, false) => "other",
        }
    };
    let diagnosis = Diagnosed::of(cluster, &[]).item;
    let of_doctor = of_kinds(diagnosis["problems"].as_array().expect("a list"));
    let of_check = of_kinds(&cluster.complete().run(&["check"]).0);
    let file = dump(&cluster.complete().0);
    let (plan, notes, status) = run(&["adopt", "--dry-run", "--from", name(&file)]);
    let of_adopt = match status {
        Some(1) if notes.contains("--assigned-by") => "uncertain",
        _ if plan.contains("ns/two") => "calico",
        _ => "other",
    };
    assert_eq!([of_check, of_adopt], [of_doctor; 2], "{plan}{notes}");
    of_doctor
}

#[test]
fn pods_in_a_pool_without_any_evidence_are_not_healthy() {
    assert_eq!(assigner(&ambiguous()), "uncertain");
    let found = Diagnosed::of(&ambiguous(), &[]);
    found.needs(&[UNKNOWN]);
    for area in ["pools", "conflicts", "nodes"] {
        assert_eq!(found.area(area), "problem", "{area}");
    }
    let findings = ambiguous().finds(2, &["other-ipam", UNKNOWN]);
    for finding in findings.iter() {
        assert!(text(&finding["advice"]).contains("--assigned-by calico"));
    }
}

#[test]
fn what_is_left_of_a_block_in_use_outweighs_calico_config() {
    let host_local = || ambiguous().configured("host-local");
    let (used, unused) = ("10.0.1.0/29", "10.0.1.8/29");
    let affinity = |cidr, state| assigner(&host_local().with_affinity(cidr, state));
    assert_eq!(affinity(used, "confirmed"), "calico");
    assert_eq!(affinity(used, "pending"), "other");
    assert_eq!(affinity(unused, "confirmed"), "other");
    assert_eq!(assigner(&host_local().with_handle_of(used)), "calico");
    assert_eq!(assigner(&host_local().with_handle_of(unused)), "other");
}

#[test]
fn calico_config_counts_except_with_the_tigera_operator() {
    for (ipam, want) in [("host-local", "other"), ("calico-ipam", "calico")] {
        let cluster = ambiguous().configured(ipam);
        assert_eq!(assigner(&cluster), want);
        assert_eq!(assigner(&cluster.of_type("k8s,operator")), "uncertain");
    }
    let found = Diagnosed::of(&ambiguous().configured("host-local"), &[]);
    assert_eq!(found.needs(&[]).item["verdict"], "healthy");
}

#[test]
fn a_tunnel_without_its_block_shows_calico_unless_host_local_has_that_address() {
    assert_eq!(assigner(&ambiguous().with_tunnel_at("10.0.1.0")), "calico");
    let of_host_local = ambiguous().with_tunnel_at("10.0.1.1");
    assert_eq!(assigner(&of_host_local), "uncertain");
    assert_eq!(assigner(&of_host_local.of_type("k8s,canal")), "other");
}

/// `upgrade-ipam` has recorded two pods. One has ended, and host-local has reused its address.
#[test]
fn a_block_left_by_upgrade_ipam_does_not_outweigh_calico_config() {
    let with_block = |kept: Value| {
        let gone = json!({"namespace": "ns", "pod": "gone", "node": "a"});
        ambiguous()
            .configured("host-local")
            .block("10.0.1.8/29", "a", &[kept, gone])
            .pod("kept", "a", "10.0.1.8")
            .pod("new", "a", "10.0.1.9")
    };
    let mut kept = json!({"namespace": "ns", "pod": "kept", "node": "a"});
    let upgraded = with_block(kept.clone());
    assert_eq!(assigner(&upgraded), "other");
    Diagnosed::of(&upgraded, &[]).needs(&[]);
    let file = dump(&upgraded.0);
    let (plan, _, status) = run(&["adopt", "--dry-run", "--from", name(&file)]);
    assert_eq!(status, Some(0), "{plan}");

    // Only Calico's plugin records the time.
    kept["timestamp"] = "2026-01-01 00:00:00 +0000 UTC".into();
    assert_eq!(assigner(&with_block(kept)), "calico");
}

#[test]
fn the_configuration_of_the_operator_states_the_answer() {
    with_operator(&ambiguous(), "datastore: {assignedBy: other}").needs(&[]);
    with_operator(&ambiguous(), "datastore: {assignedBy: auto}").needs(&[UNKNOWN]);
    let found = with_operator(&ambiguous(), "datastore: {assignedBy: calico}");
    let commands = found.needs(&[UNALLOCATED]).commands();
    assert_eq!(commands, ["ipamctl adopt --assigned-by=calico"]);
}

/// Writes a list with these annotations.
fn annotated_dump(objects: &[Value], annotations: &Value) -> NamedTempFile {
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects,
        "metadata": {"annotations": annotations}});
    let file = dump(&[]);
    std::fs::write(&file, list.to_string()).expect("written");
    file
}

/// Runs `doctor` on a list with these annotations.
fn examine(objects: &[Value], annotations: &Value) -> (String, String, Option<i32>) {
    let file = annotated_dump(objects, annotations);
    run(&["doctor", "--from", name(&file)])
}

#[test]
fn a_cluster_that_only_enforces_policy_is_healthy_without_a_statement() {
    let counts = "BlockAffinity=0,IPAMBlock=0,IPAMHandle=0,IPPool=0,Namespace=1,Node=1,Pod=2";
    let annotations = json!({"ipam-operator/objects": counts});
    let diagnose = |words| examine(&without_pool().of_type(words).0, &annotations);
    let (diagnosis, _, status) = diagnose("k8s,operator");
    assert_eq!(status, Some(0), "{diagnosis}");
    let (diagnosis, ..) = diagnose("k8s,operator,bgp");
    assert!(diagnosis.contains("--assigned-by calico"), "{diagnosis}");
}

#[test]
fn the_loss_of_all_objects_of_calico_is_not_taken_for_another_ipam() {
    let counts = "BlockAffinity=0,IPAMBlock=0,IPAMHandle=0,IPPool=0,Namespace=1,Node=1,Pod=2";
    let mut objects = without_pool().0;
    objects.retain(|object| object["kind"] != "ClusterInformation");
    let (diagnosis, ..) = examine(&objects, &json!({"ipam-operator/objects": counts}));
    assert!(diagnosis.contains("--assigned-by calico"), "{diagnosis}");
}

/// Only calico-node writes the version and the word `bgp`. calico-kube-controllers and Typha
/// recreate a deleted ClusterInformation without them.
#[test]
fn a_cluster_type_without_a_version_does_not_rule_out_lost_blocks() {
    for (words, version, want) in [
        ("k8s,kdd", None, &[UNKNOWN][..]),
        ("typha,kdd", None, &[UNKNOWN]),
        ("k8s,kdd", Some(""), &[UNKNOWN]),
        ("k8s,kdd", Some("v3.32.1"), &[]),
        ("k8s,kdd", Some("master"), &[]),
        ("k8s,canal,kdd", None, &[]),
    ] {
        let mut spec = json!({"clusterType": words, "datastoreReady": true});
        if let Some(version) = version {
            spec["calicoVersion"] = version.into();
        }
        let mut cluster = without_pool();
        cluster.0.retain(|o| o["kind"] != "ClusterInformation");
        let cluster = cluster.calico("ClusterInformation", "default", spec);
        let counts = "BlockAffinity=0,IPAMBlock=0,IPAMHandle=0,IPPool=0,Namespace=1,Node=1,Pod=2";
        let file = annotated_dump(&cluster.0, &json!({"ipam-operator/objects": counts}));
        let result = follow("ipamctl doctor", &["--from", name(&file)]);
        let problems = result["items"][0]["problems"].as_array().expect("a list");
        let kinds: Vec<&str> = problems.iter().map(|p| text(&p["kind"])).collect();
        assert_eq!(kinds, want, "{words} {version:?}");
        if want.is_empty() {
            assert_healthy(&result);
        }
    }
}

#[test]
fn a_pod_on_a_new_node_does_not_hide_the_steps_for_lost_pools() {
    let counts = "BlockAffinity=0,IPAMBlock=0,IPAMHandle=0,IPPool=0,Namespace=1,Node=2,Pod=3";
    let error = "stat /var/lib/calico/nodename: no such file or directory";
    let cluster = without_pool().of_type("k8s,bgp").configured("calico-ipam");
    let cluster = cluster.node("b").waiting("w", "b").failing("w", error);
    let (diagnosis, ..) = examine(&cluster.0, &json!({"ipam-operator/objects": counts}));
    assert!(diagnosis.contains("--add-pool"), "{diagnosis}");
    assert!(!diagnosis.contains("kubectl logs"), "{diagnosis}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn adopt_warns_if_the_pool_does_not_recognise_a_restored_block() {
    for (lost, is_warned) in [("10.0.1.0/28", true), ("10.0.1.0/29", false)] {
        let lab = lab(&ambiguous().with_affinity(lost, "confirmed")).await;
        let kubeconfig = lab.plane.file("kubeconfig").display().to_string();
        for mode in ["--dry-run", "--yes"] {
            let (text, notes, _) = run(&["adopt", mode, "--kubeconfig", &kubeconfig]);
            assert!(text.contains(lost), "{mode}: {text}{notes}");
            let has_warned = notes.contains("warning:");
            assert_eq!(has_warned, is_warned, "{mode}: {notes}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn adopt_warns_once_if_it_asks_and_doctor_then_names_the_cause() {
    let lab = lab(&ambiguous().with_affinity("10.0.1.0/28", "confirmed")).await;
    let screen = answered(&lab, "y");
    assert!(screen.contains("10.0.1.0/28"), "{screen}");
    assert_eq!(screen.matches("warning:").count(), 1, "{screen}");
    let diagnosis = lab.session(&["doctor -o json"]);
    assert!(diagnosis.contains("block-size-mismatch"), "{diagnosis}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn adopt_warns_if_it_cannot_look_for_handles_of_lost_blocks() {
    let cluster = ambiguous().configured("host-local");
    let lab = lab(&cluster.with_handle_of("10.0.1.0/29")).await;
    let calico = [
        "ipamblocks",
        "blockaffinities",
        "ippools",
        "clusterinformations",
        "kubecontrollersconfigurations",
        "ipamconfigs",
        "ipreservations",
    ];
    let rules = json!([
        {"apiGroups": ["", "apps", "apiextensions.k8s.io"], "resources": ["*"], "verbs": ["get", "list"]},
        {"apiGroups": ["crd.projectcalico.org"], "resources": calico, "verbs": ["get", "list"]},
    ]);
    let kubeconfig = crate::support::roles::user_with(&lab.plane, rules).await;
    let (_, notes, _) = run(&["adopt", "--dry-run", "--kubeconfig", &kubeconfig]);
    assert!(notes.contains("IPAMHandle"), "{notes}");
}

#[test]
fn no_inference_overrules_a_calico_config_that_names_calico() {
    let elsewhere = || {
        let with_pool = without_pool().pool("p", "10.9.0.0/16");
        with_pool.block("10.9.0.0/29", "a", &[])
    };
    assert_eq!(assigner(&elsewhere()), "other");
    assert_eq!(
        assigner(&elsewhere().configured("calico-ipam")),
        "uncertain"
    );
}

/// Adds a pod with an allocation from `upgrade-ipam`, or with one from Calico's plugin.
fn with_served_pod(is_from_plugin: bool) -> Cluster {
    let mut owner = json!({"namespace": "ns", "pod": "kept", "node": "a"});
    if is_from_plugin {
        owner["timestamp"] = "2026-01-01 00:00:00 +0000 UTC".into();
    }
    let gone = json!({"namespace": "ns", "pod": "gone", "node": "a"});
    let container = json!({"spec": {"containers": [{"name": "c", "image": "i"}]}});
    ambiguous()
        .block("10.0.1.8/29", "a", &[owner, gone])
        .pod("kept", "a", "10.0.1.8")
        .with(container.clone())
        .pod("new", "a", "10.0.1.9")
        .with(container)
}

#[test]
fn an_allocation_by_calicos_plugin_contradicts_the_statement_of_another_ipam() {
    let stated = ["--assigned-by", "other"];
    Diagnosed::of(&with_served_pod(false), &stated).needs(&[]);
    let found = Diagnosed::of(&with_served_pod(true), &stated);
    let commands = found.needs(&[UNKNOWN]).commands();
    let (command, _) = commands[0].split_once(" --from").expect("a dump");
    assert_eq!(command, "ipamctl doctor --assigned-by calico");
    assert_eq!(commands[0].matches("--assigned-by").count(), 1);
}

#[test]
fn no_command_states_an_uncertain_source_as_a_fact() {
    let wording = wording!();
    let file = dump(&ambiguous().waiting("w", "a").complete().0);
    for command in [&["doctor"][..], &["stuck"], &["room"], &["drain", "p"]] {
        let (out, ..) = run(&[command, &["--from", name(&file)]].concat());
        assert!(!out.is_empty(), "{command:?}");
        wording.add(&out);
    }
}

#[test]
fn explain_takes_the_answer_from_its_configuration() {
    let file = dump(&ambiguous().complete().0);
    let advises_adoption = |answer: &str| {
        let config = dump(&[]);
        let content = json!({"apiVersion": "ipam-operator/v1", "kind": "OperatorConfig",
            "datastore": {"assignedBy": answer}});
        std::fs::write(&config, content.to_string()).expect("written");
        let options = ["--from", name(&file), "--config", name(&config)];
        let (out, notes, _) = run(&[&["explain", "10.0.1.2"][..], &options].concat());
        (out + &notes).contains("ipamctl adopt")
    };
    assert_eq!(["calico", "other"].map(advises_adoption), [true, false]);
}

#[test]
fn a_dump_that_records_empty_kinds_is_examined() {
    let error = "stat /var/lib/calico/nodename: no such file or directory";
    let waiting = Cluster::new("v3.31.0").node("a").waiting("w", "a");
    let objects = waiting.failing("w", error).0;
    let examine = |annotations| examine(&objects, &annotations);
    let counts = "BlockAffinity=0,IPAMBlock=0,IPAMHandle=0,IPPool=0,Namespace=1,Node=1,Pod=1";
    let (diagnosis, notes, status) = examine(json!({"ipam-operator/objects": counts}));
    assert_eq!(status, Some(2), "{notes}");
    let logs = "kubectl logs -n kube-system daemonset/calico-node";
    assert!(diagnosis.contains(logs), "{diagnosis}");
    assert!(!diagnosis.contains("--add-pool"), "{diagnosis}");
    assert_eq!(examine(json!({})).2, Some(1));
}

#[test]
fn a_first_pool_is_suggested_only_once_calico_node_has_run() {
    let counts = "BlockAffinity=0,IPAMBlock=0,IPAMHandle=0,IPPool=0,Namespace=1,Node=1,Pod=1";
    let annotations = json!({"ipam-operator/objects": counts});
    let started = Cluster::new("v3.31.0")
        .configured("calico-ipam")
        .node("a")
        .waiting("w", "a");
    let mut crashing = started.clone();
    crashing
        .0
        .retain(|object| object["kind"] != "ClusterInformation");
    for (cluster, has_run) in [
        (started, true),
        (crashing.clone(), false),
        (
            crashing.failing("w", "failed to reserve sandbox name"),
            false,
        ),
    ] {
        let (diagnosis, notes, status) = examine(&cluster.0, &annotations);
        assert_eq!(status, Some(2), "{notes}");
        assert_eq!(diagnosis.contains("--add-pool"), has_run, "{diagnosis}");
        assert_eq!(diagnosis.contains("kubectl logs"), !has_run, "{diagnosis}");
    }
}

async fn lab(cluster: &Cluster) -> Lab {
    let plane = ControlPlane::start(ApiGroup::V1).await;
    plane.fill(name(&dump(&cluster.complete().0))).await;
    Lab::over(plane).await
}

/// Creates the Deployment of an operator that states an answer.
async fn install_operator(lab: &Lab, answer: &str) {
    let labels = json!({"app": "o"});
    let container = json!({"name": "ipam-operator", "image": "i",
        "args": ["run", format!("--assigned-by={answer}")]});
    let operator = json!({"metadata": {"name": "o"}, "spec": {"selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}}}});
    let path = "/apis/apps/v1/namespaces/kube-system/deployments";
    create(&lab.plane.client().await, path, &operator).await;
}

/// Runs a printed command, and returns its result.
#[track_caller]
fn follow(line: &str, further: &[&str]) -> Value {
    let words = shlex::split(line).expect("a command");
    let words = Vec::from_iter(words[1..].iter().map(String::as_str));
    let (json, notes, _) = run(&[&words, further, &["-o", "json"]].concat());
    serde_json::from_str(&json).unwrap_or_else(|_| panic!("{line}: {notes}"))
}

fn diagnose(lab: &Lab) -> Value {
    follow("ipamctl doctor", &["--kubeconfig", &lab.kubeconfig])
}

/// Returns the command of the first step whose condition has a text, in a first problem of a kind.
#[track_caller]
fn step(result: &Value, kind: &str, condition: &str) -> String {
    let problem = &result["items"][0]["problems"][0];
    assert_eq!(problem["kind"], kind, "{result:#}");
    let mut steps = problem["steps"].as_array().expect("a list").iter();
    let step = steps.find(|step| text(&step["makeSure"]).contains(condition));
    text(&step.expect("a step")["command"]).into()
}

#[track_caller]
fn assert_healthy(result: &Value) {
    assert_eq!(result["items"][0]["verdict"], "healthy", "{result:#}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn the_step_for_each_answer_leads_to_a_healthy_cluster() {
    let lab = lab(&ambiguous()).await;
    let allocated = async || Vec::from_iter(lab.allocated().await.iter().map(ToString::to_string));
    let uncertain = diagnose(&lab);

    assert_healthy(&follow(&step(&uncertain, UNKNOWN, "host-local"), &[]));
    lab.session(&["adopt --yes", "adopt --yes --assigned-by other"]);
    assert_eq!(allocated().await, ["10.0.9.0"]);

    let of_calico = follow(&step(&uncertain, UNKNOWN, "calico-ipam"), &[]);
    follow(&step(&of_calico, UNALLOCATED, ""), &["--yes"]);
    assert_eq!(allocated().await, ["10.0.1.2", "10.0.1.3", "10.0.9.0"]);
    assert_healthy(&diagnose(&lab));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn a_cluster_answers_through_calico_config_or_its_operator() {
    let lab = lab(&ambiguous()).await;
    let client = lab.plane.client().await;
    let config = Cluster(Vec::new()).configured("host-local").0.remove(0);
    let path = "/api/v1/namespaces/kube-system/configmaps";
    create(&client, path, &config).await;
    assert_healthy(&diagnose(&lab));
    let plan = follow(
        "ipamctl adopt --dry-run",
        &["--kubeconfig", &lab.kubeconfig],
    );
    assert_eq!(plan["items"], json!([]), "{plan:#}");

    install_operator(&lab, "calico").await;
    let plan = follow(&step(&diagnose(&lab), UNALLOCATED, ""), &["--dry-run"]);
    assert_eq!(plan["items"][0]["result"], "would-adopt", "{plan:#}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn a_lost_pool_without_blocks_and_tunnels_is_restored_after_the_answer() {
    let wording = wording!();
    let without_ranges = without_pool().change("Node", json!({"spec": {"podCIDR": ""}}));
    let lab = lab(&without_ranges.of_type("k8s,bgp")).await;
    let uncertain = diagnose(&lab);
    assert_healthy(&follow(&step(&uncertain, UNKNOWN, "host-local"), &[]));

    let of_calico = follow(&step(&uncertain, UNKNOWN, "calico-ipam"), &[]);
    let simulate = step(&of_calico, "no-pool", "").replace("CIDR", "10.0.0.0/16");
    let simulated = follow(&simulate, &[]);
    let steps = simulated["summary"]["steps"].as_array().expect("a list");
    let commands = Vec::from_iter(steps.iter().map(|step| text(&step["command"])));
    let ["", adoption, ..] = commands[..] else {
        panic!("{simulated:#}");
    };
    Printed(text(&steps[0]["text"]).into())
        .mentions(&["ipv4-1", "10.0.0.0/16", "26", "all()"])
        .worded(&wording);
    let pool = json!({"apiVersion": "crd.projectcalico.org/v1", "kind": "IPPool",
        "metadata": {"name": "ipv4-1"},
        "spec": {"cidr": "10.0.0.0/16", "blockSize": 26, "disabled": true}});
    let path = "/apis/crd.projectcalico.org/v1/ippools";
    create(&lab.plane.client().await, path, &pool).await;
    follow(adoption, &["--yes"]);
    let allocated = Vec::from_iter(lab.allocated().await.iter().map(ToString::to_string));
    assert_eq!(allocated, ["10.0.1.2", "10.0.1.3"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn doctor_finds_an_operator_whose_statement_is_outdated() {
    let lab = Lab::new(ApiGroup::V1).await;
    install_operator(&lab, "other").await;
    step(&diagnose(&lab), UNKNOWN, "calico-ipam");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn nothing_leads_to_an_adoption_that_calico_config_rules_out() {
    let lab = lab(&with_served_pod(false).configured("host-local")).await;
    let answers = lab.session(&["explain 10.0.1.9", "show --ip 10.0.1.9"]);
    assert!(!answers.contains("ipamctl adopt"), "{answers}");

    let may_not_get = crate::support::roles::lister(&lab.plane).await;
    let (_, notes, status) = run(&["adopt", "--yes", "--kubeconfig", &may_not_get]);
    assert_eq!(status, Some(1), "{notes}");
    assert!(notes.contains("calico-config"), "{notes}");
}
