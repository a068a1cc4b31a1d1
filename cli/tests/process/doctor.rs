//! What `doctor` finds in a dump, and whether its commands end the problem.

use serde_json::{Value, json};

use crate::cluster::{Cluster, annotated, text};
use crate::sandboxes::{ADDRESS_TAKEN, POOL_FULL, of_calico};
use crate::shell::{NOW, dump, golden, name, run, session};

/// A diagnosis in JSON.
pub struct Diagnosed {
    pub item: Value,
    pub status: i32,
}

impl Diagnosed {
    pub fn of(cluster: &Cluster, options: &[&str]) -> Self {
        let (items, _, status) = cluster
            .complete()
            .run(&[&["doctor", "--complete", "Pod"], options].concat());
        let item = items[0].clone();
        Self { item, status }
    }

    fn problems(&self) -> &[Value] {
        self.item["problems"].as_array().expect("a list")
    }

    /// Asserts the kinds of the problems that need a person, and the exit status that follows.
    #[track_caller]
    pub fn needs(&self, kinds: &[&str]) -> &Self {
        let needed = self.problems().iter().filter(|p| p["needsPerson"] == true);
        let found = Vec::from_iter(needed.map(|problem| text(&problem["kind"])));
        assert_eq!(found, kinds, "{:#}", self.item);
        let status = if kinds.is_empty() { 0 } else { 2 };
        assert_eq!(self.status, status, "{:#}", self.item);
        self
    }

    /// Returns the commands of the first problem.
    pub fn commands(&self) -> Vec<&str> {
        let steps = self.problems()[0]["steps"].as_array().expect("a list");
        let commands = steps.iter().filter_map(|step| step["command"].as_str());
        commands.collect()
    }

    /// Asserts that the first problem contains a text.
    #[track_caller]
    pub fn says(&self, part: &str) -> &Self {
        let problem = &self.problems()[0];
        assert!(problem.to_string().contains(part), "{part}: {problem:#}");
        self
    }

    fn row(&self, name: &str) -> &Value {
        let areas = self.item["areas"].as_array().expect("a list");
        let area = areas.iter().find(|area| area["area"] == name);
        area.expect("exists")
    }

    pub fn area(&self, name: &str) -> &str {
        text(&self.row(name)["status"])
    }

    pub fn figures(&self, name: &str) -> &str {
        text(&self.row(name)["message"])
    }
}

impl Cluster {
    /// Gives each allocation a handle of its own, as in a cluster.
    pub fn complete(&self) -> Self {
        let mut objects = self.0.clone();
        let mut handles = Self(Vec::new());
        for block in objects.iter_mut().filter(|o| o["kind"] == "IPAMBlock") {
            let name = text(&block["metadata"]["name"]).to_owned();
            let cidr = text(&block["spec"]["cidr"]).to_owned();
            let entries = block["spec"]["attributes"].as_array_mut().expect("a list");
            let entries = entries.iter_mut().enumerate();
            for (at, entry) in entries.filter(|(_, entry)| entry["releasedAt"].is_null()) {
                let id = format!("k8s-pod-network.{name}-{at}");
                entry["handle_id"] = json!(id);
                let spec = json!({"handleID": id, "block": {&cidr: 1}});
                handles = handles.calico("IPAMHandle", &id, spec);
            }
        }
        Self([objects, handles.0].concat())
    }

    /// Adds a full block, of whose addresses the last `leaks` belong to pods that are gone.
    pub fn leaking(self, cidr: &str, node: &str, leaks: usize) -> Self {
        let mut cluster = self.used(cidr, node, 8);
        // The pods come before the affinity and the block.
        let end = cluster.0.len() - 2;
        cluster.0.drain(end - leaks..end);
        cluster
    }

    /// Adds so many waiting pods.
    pub fn with_waiting(self, pods: usize, node: &str) -> Self {
        (0..pods).fold(self, |all, n| all.waiting(&format!("w{n}"), node))
    }

    /// Adds an Event about the sandbox of a pod.
    pub fn failing(self, pod: &str, message: &str) -> Self {
        self.core("Event", pod).with(json!({
            "metadata": {"namespace": "ns"}, "reason": "FailedCreatePodSandBox",
            "involvedObject": {"kind": "Pod", "namespace": "ns", "name": pod},
            "lastTimestamp": NOW, "message": message}))
    }
}

/// Returns a cluster with a node and a pool of eight blocks.
pub fn roomy() -> Cluster {
    let cluster = Cluster::new("v3.31.0")
        .node("a")
        .pool("default", "10.0.0.0/26");
    cluster.used("10.0.0.0/29", "a", 2)
}

/// Returns a cluster with a pool of two full blocks.
pub fn full(leaks: usize) -> Cluster {
    let cluster = Cluster::new("v3.31.0").pool("p", "10.0.0.0/28");
    let cluster = cluster.node("a").leaking("10.0.0.0/29", "a", leaks);
    cluster.node("b").used("10.0.0.8/29", "b", 8)
}

fn doctor(cluster: &Cluster) -> Diagnosed {
    Diagnosed::of(cluster, &[])
}

/// Diagnoses a cluster whose operator has this configuration.
pub fn with_operator(cluster: &Cluster, config: &str) -> Diagnosed {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let head = "apiVersion: ipam-operator/v1\nkind: OperatorConfig";
    std::fs::write(file.path(), format!("{head}\n{config}")).expect("written");
    Diagnosed::of(cluster, &["--config", name(&file)])
}

pub fn young() -> Value {
    json!({"metadata": {"creationTimestamp": "2026-11-29T20:35:00Z"}})
}

#[test]
fn a_cluster_with_starting_pods_is_healthy() {
    let found = doctor(&roomy().waiting("new", "a").with(young()));
    found.needs(&[]);
    assert_eq!(found.item["problems"], json!([]));
    assert_eq!(found.area("pods"), "ok");
    assert_eq!(found.area("operator"), "not-checked");
}

#[test]
fn leaks_need_a_person_unless_the_operator_releases_them() {
    let cluster = roomy().leaking("10.0.0.8/29", "a", 3);
    let found = with_operator(&cluster, "mode: enforce");
    assert_eq!(found.needs(&[]).area("leaks"), "attention");
    found.says("it is unknown whether it does");
    for (config, why) in [
        ("mode: audit", "audit mode"),
        ("mode: enforce\npaused: true", "paused"),
        ("mode: enforce\ngc: {leakGracePeriod: 0s}", "period of 0"),
        (
            "mode: enforce\nbrake: {minAddresses: 3, maxShare: 0.2}",
            "3 of 10 addresses",
        ),
    ] {
        let found = with_operator(&cluster, config);
        found.needs(&["leaks"]).says(why);
        let commands = found.commands();
        assert_eq!(commands.len(), 1, "{commands:?}");
        let release = "ipamctl release --all-leaked --config=";
        assert!(commands[0].starts_with(release), "{commands:?}");
    }
    let just_below = "mode: enforce\nbrake: {minAddresses: 3, maxShare: 0.3}";
    with_operator(&cluster, just_below).needs(&[]);
}

#[test]
fn the_circuit_breaker_is_forecast_without_an_operator() {
    let leaked = |blocks: usize| {
        let cluster = roomy().pool("large", "10.1.0.0/16");
        let cidrs = (0..blocks).map(|n| format!("10.1.{n}.0/29"));
        doctor(&cidrs.fold(cluster, |all, cidr| all.leaking(&cidr, "a", 8)))
    };
    leaked(13)
        .needs(&["leaks"])
        .says("104 of 106")
        .says("circuit breaker");
    assert!(!leaked(12).item.to_string().contains("circuit breaker"));
}

#[test]
fn the_leaks_of_a_mass_departure_are_not_released_in_bulk() {
    let cluster = roomy().leaking("10.0.0.8/29", "gone-1", 8);
    let cluster = cluster.leaking("10.0.0.16/29", "gone-2", 8);
    let found = Diagnosed::of(&cluster, &["--complete", "Node"]);
    found.needs(&["leaks"]).says("the machines are gone");
    assert!(!found.item.to_string().contains("--all-leaked"));
    assert!(found.item.to_string().contains("check --only departed"));
    let mixed = cluster.leaking("10.0.0.24/29", "a", 1);
    let count = |part: &str| {
        let args = [
            "check",
            "--only",
            part,
            "--complete",
            "Node",
            "--complete",
            "Pod",
        ];
        mixed.run(&args).0.len()
    };
    assert_eq!([count("departed"), count("leaked")], [16, 17]);
}

#[test]
fn a_lock_is_one_problem_with_its_pods_and_comes_first() {
    let locked = json!({"spec": {"datastoreReady": false}});
    let cluster = roomy().change("ClusterInformation", locked.clone());
    doctor(&cluster).needs(&["locked"]);
    let found = doctor(&cluster.with_waiting(3, "a"));
    found
        .needs(&["locked"])
        .says("3 pods cannot start")
        .says("makeSure");
    assert_eq!(found.commands(), ["ipamctl unlock"]);
    assert_eq!(found.area("pods"), "problem");
    let both = full(0).change("ClusterInformation", locked);
    doctor(&both).needs(&["locked", "pool-full"]);
}

#[test]
fn free_addresses_clear_ipam_only_if_the_events_agree() {
    let cluster = roomy().waiting("w", "a");
    doctor(&cluster)
        .needs(&["waits-unexplained"])
        .says("CNI configuration");
    let refused = &of_calico(POOL_FULL);
    doctor(&cluster.clone().failing("w", refused))
        .needs(&["ipam-error-despite-room"])
        .says("wait for the retry")
        .says("CNI configuration")
        .says(POOL_FULL);
    let by_calico = &of_calico("error getting ClusterInformation: connection is unauthorized");
    doctor(&cluster.clone().failing("w", by_calico)).needs(&["sandbox-fails"]);
    let found = doctor(&cluster.clone().failing("another-pod", refused));
    assert_eq!(found.needs(&[]).area("pods"), "attention");
    // The event is that of an earlier pod of this name.
    let earlier = json!({"lastTimestamp": "2026-11-29T20:00:00Z"});
    let again = cluster.with(young()).failing("w", refused).with(earlier);
    assert_eq!(doctor(&again).needs(&[]).area("pods"), "ok");
}

#[test]
fn a_disabled_pool_in_the_cni_configuration_is_the_cause() {
    let config = json!({"ipam": {"ipv4_pools": ["10.1.0.0/24"]}}).to_string();
    let cluster = roomy()
        .pool("old", "10.1.0.0/24")
        .with(json!({"spec": {"disabled": true}}))
        .core("ConfigMap", "calico-config")
        .with(json!({"metadata": {"namespace": "kube-system"},
            "data": {"cni_network_config": config}}))
        .waiting("w", "a");
    cluster.waits(2, "calico-config names pool 10.1.0.0/24, which is disabled");
    let found = doctor(&cluster);
    found.needs(&["pool-named-wrongly"]).says("ipv4_pools");
    let restart = "kubectl -n kube-system rollout restart daemonset/calico-node";
    assert_eq!(found.commands().last(), Some(&restart));
}

#[test]
fn a_fixed_address_is_freed_from_an_old_sandbox_or_a_leak() {
    let asking = |owner: &str| {
        let owner = json!({"namespace": "ns", "pod": owner, "node": "a"});
        let cluster = roomy().block("10.0.0.8/29", "a", &[owner]);
        cluster
            .waiting("w", "a")
            .with(annotated("ipAddrs", r#"["10.0.0.8"]"#))
    };
    let starting = asking("w").with(annotated("podIP", "10.0.0.8/32"));
    let without_failure = starting.clone().failing("another-pod", "failed");
    without_failure.waits(0, "a later step");
    let ended = starting.with(json!({"status": {"phase": "Running"}}));
    ended.waits(2, "an earlier sandbox");
    let steps = [
        "kubectl delete pod -n ns w",
        "ipamctl release --all-leaked -n ns --node a",
    ];
    assert_eq!(doctor(&ended).needs(&["old-sandbox"]).commands(), steps);
    assert_eq!(
        doctor(&asking("gone")).commands(),
        ["ipamctl release 10.0.0.8"]
    );
}

#[test]
fn a_recent_fixed_address_is_no_leak_for_a_successor_of_the_same_name() {
    for (allocated, warns) in [("20:30", true), ("20:20", false)] {
        let timestamp = format!("2026-11-29 {allocated}:00 +0000 UTC");
        let owner = json!({"namespace": "ns", "pod": "w", "node": "a", "timestamp": timestamp});
        let cluster = roomy()
            .block("10.0.0.8/29", "a", &[owner])
            .waiting("w", "a");
        let cluster = cluster.with(annotated("ipAddrs", r#"["10.0.0.8"]"#));
        let found = doctor(&cluster.failing("w", &of_calico(ADDRESS_TAKEN)));
        let problem = found.needs(&["old-sandbox"]).item.to_string();
        assert_eq!(problem.contains("not under the same name before"), warns);
    }
}

#[test]
fn a_node_without_a_tunnel_is_one_problem_with_its_pods() {
    let vxlan = json!({"spec": {"vxlanMode": "Always"}});
    let cluster = |cidr: &str| {
        let cluster = Cluster::new("v3.31.0")
            .strict()
            .pool("p", cidr)
            .with(vxlan.clone());
        let tunnel = json!({"node": "a", "type": "vxlanTunnelAddress"});
        let reported = json!({"projectcalico.org/IPv4VXLANTunnelAddr": "10.0.0.0"});
        let cluster = cluster
            .node("a")
            .with(json!({"metadata": {"annotations": reported}}));
        cluster
            .block("10.0.0.0/29", "a", &[tunnel])
            .node("b")
            .with(json!({"metadata": {"creationTimestamp": "2026-11-01T00:00:00Z"}}))
            .waiting("w", "b")
    };
    let found = doctor(&cluster("10.0.0.0/24"));
    found
        .needs(&["tunnel-missing"])
        .says("1 pod waits for calico-node: ns/w");
    assert_eq!(found.area("pods"), "problem");
    let found = doctor(&cluster("10.0.0.0/29"));
    found
        .needs(&["strict-affinity"])
        .says("restart calico-node on b");
}

#[test]
fn many_pods_with_one_cause_fit_on_one_screen() {
    let file = dump(&full(0).with_waiting(200, "a").complete().0);
    for (command, total) in [
        ("doctor", "200 pods cannot start"),
        ("stuck", "200 pods wait for an address, with 1 cause."),
    ] {
        let line = format!("{command} --now {NOW}");
        let out = session(&[&line], &["--from", name(&file)], Some("80"));
        let lines = out.lines().skip(1).filter(|line| !line.starts_with('['));
        let lines = Vec::from_iter(lines.filter(|line| !line.is_empty()));
        assert!(lines.len() <= 22 && out.contains(total), "{out}");
        assert!(lines.iter().all(|line| line.chars().count() <= 80), "{out}");
    }
}

#[test]
fn stuck_counts_the_pods_that_are_too_young_to_be_listed() {
    let file = dump(&full(0).waiting("w", "a").with(young()).0);
    let (out, _, status) = run(&["stuck", "--now", NOW, "--from", name(&file)]);
    let counted = "1 younger pod has no address, and IPAM refuses 1";
    assert!(out.contains(counted) && status == Some(0), "{out}");
}

#[test]
fn screens_are_as_stored() {
    let strict = Cluster::new("v3.31.0").strict().pool("p", "10.0.0.0/29");
    let strict = strict.node("a").used("10.0.0.0/29", "a", 1).node("b");
    let mut out = String::new();
    for cluster in [
        roomy(),
        full(5).with_waiting(3, "a"),
        strict.waiting("w", "b"),
    ] {
        let file = dump(&cluster.complete().0);
        out += &session(
            &["doctor --complete Pod"],
            &["--now", NOW, "--from", name(&file)],
            None,
        );
    }
    let example = ["--now", NOW, "--from", "examples/leaky-cluster.yaml"];
    golden(
        "doctor.txt",
        out + &session(&["doctor", "doctor -o wide"], &example, None),
    );
}

/// Returns a cluster whose pod `w` waits on a node with the plugin host-local.
pub fn waiting_for_host_local() -> Cluster {
    let cluster = Cluster::new("v3.31.0")
        .pool("p", "10.9.0.0/16")
        .node("a")
        .with(json!({"spec": {"podCIDR": "10.0.0.0/29", "podCIDRs": ["10.0.0.0/29"]}}));
    let running = |all: Cluster, n: u8| {
        let pod = all.pod(&format!("p{n}"), "a", &format!("10.0.0.{n}"));
        pod.with(annotated("podIP", &format!("10.0.0.{n}/32")))
    };
    (2..7).fold(cluster, running).waiting("w", "a")
}

#[test]
fn a_used_up_range_of_host_local_is_not_healthy() {
    let cluster = waiting_for_host_local();
    let used_up = &of_calico(
        "failed to allocate for range 0: no IP addresses available in range set: 10.0.0.1-10.0.0.6",
    );
    doctor(&cluster.failing("w", used_up))
        .needs(&["waits-for-other-plugin"])
        .says("host-local");
}

#[test]
fn steps_that_name_one_pod_do_not_forget_the_others() {
    let invalid = |cluster: Cluster, pod: &str| {
        cluster
            .waiting(pod, "a")
            .with(annotated("ipv4pools", "default"))
    };
    let one = invalid(roomy(), "v");
    assert!(!doctor(&one).item.to_string().contains("do the same"));
    doctor(&invalid(one, "w"))
        .needs(&["invalid-annotation"])
        .says("do the same for 1 more pod");
}

#[test]
fn the_released_reason_of_stuck_stays_unless_an_event_contradicts_it() {
    let released = "IPAM has free addresses for the pod, so it waits for something else";
    let corrected = "IPAM has free addresses for the pod now, but the last attempt failed in IPAM";
    let unknown = "the sandbox fails with an unknown error, so IPAM may be the cause despite its \
                   free addresses";
    let cluster = || roomy().waiting("w", "a");
    for (cluster, want) in [
        (cluster(), released),
        (cluster().failing("another-pod", "IPAM failed"), released),
        (cluster().failing("w", "no space left on device"), unknown),
        (cluster().failing("w", &of_calico(POOL_FULL)), corrected),
    ] {
        assert_eq!(cluster.run(&["stuck"]).0[0]["reason"], want);
    }
}

#[test]
fn all_commands_give_one_remedy_for_an_address_that_another_owns() {
    let gone = json!({"namespace": "ns", "pod": "gone", "node": "a"});
    let twice = roomy().pod("alien", "a", "10.0.0.1");
    let by_other = roomy().block("10.0.0.8/29", "a", &[gone]);
    let by_other = by_other.pod("alien", "a", "10.0.0.8");
    for (cluster, kind, ip) in [
        (twice, "used-twice", "10.0.0.1"),
        (by_other, "used-by-other", "10.0.0.8"),
    ] {
        let restart = "kubectl delete pod -n ns alien";
        let unprotected = cluster.clone().pod("late", "a", "10.0.0.5");
        for (cluster, want) in [
            (cluster, &[restart][..]),
            (unprotected, &["ipamctl adopt", restart]),
        ] {
            let found = doctor(&cluster);
            let problem = found.problems().last().expect("a problem");
            let steps = problem["steps"].as_array().expect("a list").iter();
            assert_eq!(Vec::from_iter(steps.map(|s| text(&s["command"]))), want);

            let first = |command: &[&str]| cluster.complete().run(command).0.remove(0);
            let advice = first(&["check", "--kind", kind])["advice"].clone();
            let commands = Vec::from_iter(text(&advice).split('`').skip(1).step_by(2));
            assert_eq!(commands, want, "{advice}");
            assert_eq!(first(&["explain", ip])["remedy"], advice);
            let shown = first(&["show", "--ip", ip]);
            assert_eq!(shown["remedy"], advice);
            assert_eq!(shown["usedBy"], json!(["pod ns/alien"]));
        }
    }
}
