//! What `doctor` finds in a dump, and whether its commands end the problem.

mod calico_controller;
mod collected;
mod contexts;
mod cooldown;
mod cut_off;
mod data;
mod fixed_addresses;
mod following;
mod gaps;
mod holders;
mod known_causes;
mod leak_advice;
mod leftovers;
mod only_replica;
mod operator_state;
mod overlaps;
mod permit;
mod pool_modes;
mod predictions;
mod random_clusters;
mod requested_pools;
mod reservations;
mod restarts;
mod room;
mod rows;
mod sandboxes;
mod screen;
mod selectors;
mod services;
mod setups;
mod tried_steps;
mod tunnel_room;
mod unwanted_family;
mod users;
mod withdrawn;

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::json;

use crate::support::cluster::{Examined as _, text};
use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::{
    SandboxEvents as _, full, roomy, waiting_for_host_local, with_operator, young,
};
use crate::support::sandbox_errors::{ADDRESS_TAKEN, POOL_FULL, of_calico};
use crate::support::shell::{NOW, dump, golden, name, run, session};
use crate::support::wording::wording;

fn doctor(cluster: &Cluster) -> Diagnosed {
    Diagnosed::of(cluster, &[])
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
    let wording = wording!();
    let cluster = roomy().leaking("10.0.0.8/29", "a", 3);
    let found = with_operator(&cluster, "mode: enforce");
    assert_eq!(found.needs(&[]).area("leaks"), "attention");
    found.reports(&["leaks"]).worded(&wording);
    assert_eq!(found.commands(), [""; 0]);
    let release = "ipamctl release --all-leaked --config=";
    for (config, fix) in [
        ("mode: audit", Some(release)),
        ("mode: enforce\npaused: true", Some(release)),
        ("mode: enforce\ngc: {leakGracePeriod: 0s}", Some(release)),
        (
            "mode: enforce\nbrake: {minAddresses: 3, maxShare: 0.2}",
            None,
        ),
    ] {
        let found = with_operator(&cluster, config);
        found.needs(&["leaks"]).worded(&wording);
        let commands = found.commands();
        if let Some(fix) = fix {
            assert_eq!(commands.len(), 1, "{commands:?}");
            assert!(commands[0].starts_with(fix), "{commands:?}");
        } else {
            assert_eq!(commands, [""; 0]);
            found.mentions(&["upTo"]);
        }
    }
    let just_below = "mode: enforce\nbrake: {minAddresses: 3, maxShare: 0.3}";
    with_operator(&cluster, just_below).needs(&[]);
}

#[test]
fn the_circuit_breaker_is_forecast_without_an_operator() {
    let wording = wording!();
    let leaked = |blocks: usize| {
        let cluster = roomy().pool("large", "10.1.0.0/16");
        let cidrs = (0..blocks).map(|n| format!("10.1.{n}.0/29"));
        doctor(&cidrs.fold(cluster, |all, cidr| all.leaking(&cidr, "a", 8)))
    };
    leaked(13)
        .needs(&["leaks"])
        .affects_count(104)
        .worded(&wording);
    let below = leaked(12);
    below.needs(&["leaks"]).worded(&wording);
    assert_eq!(below.problems()[0]["steps"][0]["makeSure"], json!(null));
}

#[test]
fn the_leaks_of_a_mass_departure_are_not_released_in_bulk() {
    let wording = wording!();
    let cluster = roomy().leaking("10.0.0.8/29", "gone-1", 8);
    let cluster = cluster.leaking("10.0.0.16/29", "gone-2", 8);
    let found = Diagnosed::of(&cluster, &["--complete", "Node"]);
    found.needs(&["leaks"]).worded(&wording);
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
    found.needs(&["locked"]).affects_count(3);
    assert!(found.problems()[0]["steps"][0]["makeSure"].is_string());
    assert_eq!(found.commands(), ["ipamctl unlock"]);
    assert_eq!(found.area("pods"), "problem");
    let both = full(0).change("ClusterInformation", locked);
    doctor(&both).needs(&["locked", "pool-full"]);
}

#[test]
fn free_addresses_clear_ipam_only_if_the_events_agree() {
    let wording = wording!();
    let cluster = roomy().waiting("w", "a");
    doctor(&cluster)
        .needs(&["waits-unexplained"])
        .worded(&wording);
    let refused = &of_calico(POOL_FULL);
    doctor(&cluster.clone().failing("w", refused))
        .needs(&["ipam-error-despite-room"])
        .worded(&wording)
        .mentions(&[POOL_FULL]);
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
    let wording = wording!();
    let config = json!({"ipam": {"ipv4_pools": ["10.1.0.0/24"]}}).to_string();
    let cluster = roomy()
        .pool("old", "10.1.0.0/24")
        .with(json!({"spec": {"disabled": true}}))
        .core("ConfigMap", "calico-config")
        .with(json!({"metadata": {"namespace": "kube-system"},
            "data": {"cni_network_config": config}}))
        .waiting("w", "a");
    cluster.waits(2, "pool-named-wrongly").worded(&wording);
    let found = doctor(&cluster);
    found
        .needs(&["pool-named-wrongly"])
        .mentions(&["ipv4_pools"]);
    let restart = "kubectl -n kube-system rollout restart daemonset/calico-node";
    assert_eq!(found.commands().last(), Some(&restart));
}

#[test]
fn a_fixed_address_is_freed_from_an_old_sandbox_or_a_leak() {
    let wording = wording!();
    let asking = |owner: &str| {
        let owner = json!({"namespace": "ns", "pod": owner, "node": "a"});
        let cluster = roomy().block("10.0.0.8/29", "a", &[owner]);
        cluster
            .waiting("w", "a")
            .with(annotated("ipAddrs", r#"["10.0.0.8"]"#))
    };
    let starting = asking("w").with(annotated("podIP", "10.0.0.8/32"));
    let without_failure = starting.clone().failing("another-pod", "failed");
    without_failure
        .waits(0, "waits-with-address")
        .worded(&wording);
    let ended = starting.with(json!({"status": {"phase": "Running"}}));
    ended.waits(2, "old-sandbox").worded(&wording);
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
    let wording = wording!();
    for (allocated, warns) in [("20:30", true), ("20:20", false)] {
        let timestamp = format!("2026-11-29 {allocated}:00 +0000 UTC");
        let owner = json!({"namespace": "ns", "pod": "w", "node": "a", "timestamp": timestamp});
        let cluster = roomy()
            .block("10.0.0.8/29", "a", &[owner])
            .waiting("w", "a");
        let cluster = cluster.with(annotated("ipAddrs", r#"["10.0.0.8"]"#));
        let found = doctor(&cluster.failing("w", &of_calico(ADDRESS_TAKEN)));
        found.needs(&["old-sandbox"]).worded(&wording);
        let condition = text(&found.problems()[0]["steps"][0]["makeSure"]);
        assert_eq!(condition.contains("2026-11-29T"), warns, "{condition}");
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
    found.needs(&["tunnel-missing"]).mentions(&["ns/w"]);
    assert_eq!(found.area("pods"), "problem");
    let found = doctor(&cluster("10.0.0.0/29"));
    found
        .needs(&["strict-affinity"])
        .suggests(&["spec.nodeName=b"]);
}

#[test]
fn many_pods_with_one_cause_fit_on_one_screen() {
    let wording = wording!();
    let file = dump(&full(0).with_waiting(200, "a").complete().0);
    for command in ["doctor", "stuck"] {
        let line = format!("{command} --now {NOW}");
        let out = session(&[&line], &["--from", name(&file)], Some("80"));
        let lines = out.lines().skip(1).filter(|line| !line.starts_with('['));
        let lines = Vec::from_iter(lines.filter(|line| !line.is_empty()));
        assert!(lines.len() <= 22 && out.contains("200"), "{out}");
        assert!(lines.iter().all(|line| line.chars().count() <= 80), "{out}");
        wording.add(&out);
    }
}

#[test]
fn stuck_counts_the_pods_that_are_too_young_to_be_listed() {
    let wording = wording!();
    let file = dump(&full(0).waiting("w", "a").with(young()).0);
    let (out, _, status) = run(&["stuck", "--now", NOW, "--from", name(&file)]);
    assert_eq!(status, Some(0), "{out}");
    wording.add(&out);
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

#[test]
fn a_used_up_range_of_host_local_is_not_healthy() {
    let cluster = waiting_for_host_local();
    let used_up = &of_calico(
        "failed to allocate for range 0: no IP addresses available in range set: 10.0.0.1-10.0.0.6",
    );
    doctor(&cluster.failing("w", used_up))
        .needs(&["waits-for-other-plugin"])
        .mentions(&["host-local"]);
}

#[test]
fn steps_that_name_one_pod_do_not_forget_the_others() {
    let wording = wording!();
    let invalid = |cluster: Cluster, pod: &str| {
        cluster
            .waiting(pod, "a")
            .with(annotated("ipv4pools", "default"))
    };
    let one = invalid(roomy(), "v");
    let steps = |found: &Diagnosed| found.problems()[0]["steps"].as_array().map(Vec::len);
    assert_eq!(steps(&doctor(&one)), Some(1));
    let found = doctor(&invalid(one, "w"));
    found
        .needs(&["invalid-annotation"])
        .affects(&["ns/v", "ns/w"])
        .worded(&wording);
    assert_eq!(steps(&found), Some(2));
}

#[test]
fn the_released_reason_of_stuck_stays_unless_an_event_contradicts_it() {
    let wording = wording!();
    let released = "IPAM has free addresses for the pod, so it waits for something else";
    let cluster = || roomy().waiting("w", "a");
    for (cluster, is_released) in [
        (cluster(), true),
        (cluster().failing("another-pod", "IPAM failed"), true),
        (cluster().failing("w", "no space left on device"), false),
        (cluster().failing("w", &of_calico(POOL_FULL)), false),
    ] {
        let (pods, ..) = cluster.run(&["stuck"]);
        assert_eq!(pods[0]["reason"] == released, is_released, "{pods:?}");
        wording.add_field(&pods, "reason");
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
