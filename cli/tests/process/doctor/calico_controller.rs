//! Calico's own controller is a part of the forecast.

use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::{not_ready, of_pod, two_pools, with_operator};
use crate::support::printed::Printed;
use crate::support::shell::{NOW, dump, name, run};
use crate::support::wording::wording;

/// Times of allocations: 15 minutes before [`NOW`], a second later, and a second after it.
const OLD: &str = "2026-11-29T20:20:20Z";
const RECENT: &str = "2026-11-29T20:20:21Z";
const FUTURE: &str = "2026-11-29T20:35:21Z";

fn allocated(pod: &str, node: &str, time: &str) -> Value {
    let mut owner = of_pod(pod, node);
    owner["timestamp"] = json!(time);
    owner
}

/// Returns a cluster with the leak 10.1.0.0, which was allocated at this time.
fn leaking(time: &str) -> Cluster {
    two_pools().block("10.1.0.0/29", "a", &[allocated("db", "a", time)])
}

/// Calico's controller in a cluster.
pub trait Controller {
    /// Adds Calico's controller. Its pod is the last object.
    fn with_controller(self, grace: &str) -> Self;
}

impl Controller for Cluster {
    fn with_controller(self, grace: &str) -> Self {
        let spec = json!({"controllers": {"node": {"leakGracePeriod": grace}}});
        self.calico("KubeControllersConfiguration", "default", spec)
            .core("Namespace", "kube-system")
            .pod("calico-kube-controllers-7d9c-x", "a", "192.0.2.1")
            .with(json!({"metadata": {"namespace": "kube-system"}, "spec": {"hostNetwork": true}}))
    }
}

fn doctor(cluster: &Cluster) -> Diagnosed {
    Diagnosed::of(cluster, &[])
}

/// Returns what each command says about the leak 10.1.0.0.
fn advice(cluster: &Cluster) -> [Printed; 3] {
    let file = dump(&cluster.complete().0);
    let further = ["--from", name(&file), "--now", NOW, "--complete", "Pod"];
    ["doctor -o wide", "check", "explain 10.1.0.0"]
        .map(|line| Printed(run(&line.split(' ').chain(further).collect::<Vec<_>>()).0))
}

#[test]
fn only_a_leak_that_is_younger_than_its_grace_period_needs_nobody() {
    let wording = wording!();
    let recent = leaking(RECENT).with_controller("15m");
    doctor(&recent).needs(&[]).worded(&wording);
    with_operator(&recent, "mode: audit").needs(&[]);
    for time in [OLD, FUTURE, "no time"] {
        let found = doctor(&leaking(time).with_controller("15m"));
        found.needs(&["leaks"]).worded(&wording);
        assert_eq!(found.commands(), ["ipamctl release --all-leaked"]);
    }
    doctor(&leaking(OLD).with_controller("16m")).needs(&[]);
}

#[test]
fn no_command_says_that_its_leaks_stay() {
    let wording = wording!();
    for time in [RECENT, OLD] {
        for said in advice(&leaking(time).with_controller("15m")) {
            said.worded(&wording);
        }
    }
}

#[test]
fn a_controller_that_does_not_run_releases_nothing() {
    let wording = wording!();
    let running = || leaking(RECENT).with_controller("15m");
    let other_controllers = json!({"status": {"environmentVars": {"ENABLED_CONTROLLERS": "pod"}}});
    let unheard = running().with(json!({"spec": {"nodeName": "silent"}}));
    for cluster in [
        leaking(RECENT).with_controller("0s"),
        running().change("KubeControllersConfiguration", other_controllers),
        running().with(json!({"metadata": {"name": "other"}})),
        running().with(json!({"metadata": {"namespace": "ns"}})),
        running().with(json!({"status": {"phase": "Failed"}})),
        unheard.node("silent").with(not_ready()),
    ] {
        doctor(&cluster).needs(&["leaks"]).worded(&wording);
    }
}

#[test]
fn it_keeps_the_address_of_a_finished_pod_that_reports_none() {
    let wording = wording!();
    let cluster = || leaking(RECENT).with_controller("15m");
    let failed = || json!({"status": {"phase": "Failed"}});
    let reporting = cluster().pod("db", "a", "10.1.0.0").with(failed());
    doctor(&reporting).needs(&[]).worded(&wording);
    let silent = cluster().waiting("db", "a").with(failed());
    doctor(&silent).needs(&["leaks"]).worded(&wording);
}

#[test]
fn a_pod_that_waits_for_room_does_not_wait_for_it() {
    let wording = wording!();
    let mut owners = vec![allocated("db", "a", RECENT)];
    let mut cluster = Cluster::new("v3.32.0").node("a").pool("p", "10.1.0.0/29");
    for n in 1..8 {
        owners.push(of_pod(&format!("p{n}"), "a"));
        cluster = cluster.pod(&format!("p{n}"), "a", &format!("10.1.0.{n}"));
    }
    let cluster = cluster.block("10.1.0.0/29", "a", &owners);
    let found = doctor(&cluster.with_controller("15m").waiting("web", "a"));
    found.needs(&["pool-full"]).worded(&wording);
}

#[test]
fn it_does_not_excuse_a_circuit_breaker_that_holds() {
    let wording = wording!();
    let cluster = leaking(RECENT).with_controller("15m");
    let tight = "mode: enforce\nbrake: {minAddresses: 1, maxShare: 0.01}";
    let found = with_operator(&cluster, tight);
    found.needs(&["leaks"]).worded(&wording);
}

/// Returns a cluster with the leak 10.1.0.0 on a node that is not ready.
fn on_silent_node(grace: &str) -> Cluster {
    let owner = allocated("db", "silent", RECENT);
    let cluster = two_pools().block("10.1.0.0/29", "silent", &[owner]);
    let cluster = cluster.node("silent").with(not_ready());
    cluster.with_controller(grace)
}

#[test]
fn every_command_warns_that_it_releases_the_leaks_of_a_silent_node() {
    let wording = wording!();
    doctor(&on_silent_node("15m")).needs(&["leaks"]);
    for said in advice(&on_silent_node("15m")) {
        said.mentions(&["docs/migration.md"])
            .never_suggests(&["ipamctl release"]);
    }
    // This is what that page tells the reader to set.
    doctor(&on_silent_node("0s")).needs(&[]);
    for said in advice(&on_silent_node("0s")) {
        said.omits(&["docs/migration.md"]).worded(&wording);
    }
}

/// Returns the texts of the steps for the first problem.
fn steps(found: &Diagnosed) -> Vec<String> {
    let steps = found.item["problems"][0]["steps"].as_array();
    let steps = steps.expect("a list").iter();
    steps.map(Value::to_string).collect()
}

#[test]
fn nobody_is_told_to_stop_the_only_collector() {
    let wording = wording!();
    let cluster = on_silent_node("15m");
    // Only the last of these operators takes over from Calico's controller.
    for found in [
        doctor(&cluster),
        with_operator(&cluster, "mode: audit"),
        with_operator(&cluster, "mode: enforce\npaused: true"),
        with_operator(&cluster, "mode: enforce"),
    ] {
        let steps = steps(found.needs(&["leaks"]));
        let [repair, _taint, last] = &steps[..] else {
            panic!("{steps:#?}");
        };
        assert!(repair.contains("kubectl describe node silent"), "{repair}");
        assert!(last.contains("docs/migration.md"), "{last}");
        wording.add(last);
    }
}

#[test]
fn it_is_not_stopped_for_the_leaks_of_deleted_nodes() {
    let wording = wording!();
    let cluster = two_pools()
        .block("10.1.0.0/29", "gone-1", &[allocated("db", "gone-1", OLD)])
        .block("10.1.0.8/29", "gone-2", &[allocated("web", "gone-2", OLD)])
        .with_controller("15m");
    let found = Diagnosed::of(&cluster, &["--complete", "Node"]);
    found.needs(&["leaks"]).worded(&wording);
    let steps = steps(&found).concat();
    assert!(!steps.contains("docs/migration.md"), "{steps}");
}

#[test]
fn an_opt_out_that_it_ignores_needs_a_person() {
    let wording = wording!();
    let config = "mode: enforce\noptOut: {cidrs: [10.1.0.0/29]}";
    let found = |grace| with_operator(&leaking(RECENT).with_controller(grace), config);
    found("15m")
        .needs(&["leaks"])
        .mentions(&["docs/migration.md"])
        .worded(&wording);
    found("0s").needs(&[]);
}
