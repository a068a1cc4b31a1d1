//! Advice to release leaks says from when the command works, and why the circuit breaker holds.

use chrono::{SubsecRound as _, TimeDelta};
use ipam::{Clock as _, SystemClock};
use ipam_objects::text::to_rfc3339;
use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::json;

use crate::support::cluster::{Examined as _, printed};
use crate::support::fixtures::{of_pod, two_pools};
use crate::support::lab::lab;
use crate::support::printed::Printed;
use crate::support::shell::{NOW, dump, name, run, words};
use crate::support::wording::wording;

/// A cluster in which the pod `db` has moved to node `b`, and waits for its fixed address 10.1.0.0,
/// which it got on node `a` at this time.
fn moved(allocated: &str) -> Cluster {
    let mut owner = of_pod("db", "a");
    owner["timestamp"] = json!(allocated);
    two_pools()
        .node("b")
        .block("10.1.0.0/29", "a", &[owner])
        .waiting("db", "b")
        .with(annotated("ipAddrs", r#"["10.1.0.0"]"#))
}

/// Returns what each command that advises a release prints.
fn advice(cluster: &Cluster) -> [String; 4] {
    let file = dump(&cluster.complete().0);
    let further = ["--from", name(&file), "--now", NOW, "--complete", "Pod"];
    ["doctor -o wide", "stuck", "check", "explain 10.1.0.0"].map(|line| {
        let command = Vec::from_iter(line.split(' ').chain(further));
        let said = run(&command).0;
        assert!(said.contains("ipamctl release"), "{line}: {said}");
        said
    })
}

#[test]
fn every_command_says_from_when_a_young_leak_can_be_released() {
    for said in advice(&moved("2026-11-29T20:25:21Z")) {
        assert!(said.contains("2026-11-29T20:35:21Z"), "{said}");
    }
    for said in advice(&moved("2026-11-29T20:25:20Z")) {
        assert!(!said.contains("2026-11-29T20:35:2"), "{said}");
    }
}

#[test]
fn advice_for_old_and_young_leaks_says_when_to_repeat_the_release() {
    let wording = wording!();
    let cluster = moved("2026-11-29T20:30:00Z").block("10.1.0.8/29", "a", &[of_pod("gone", "a")]);
    let [.., check, _] = advice(&cluster);
    Printed(check)
        .mentions(&["2026-11-29T20:40:00Z"])
        .worded(&wording);
}

#[test]
fn advice_says_that_an_invalid_configuration_prevents_the_release() {
    let wording = wording!();
    let invalid = json!({"spec": {"autoAllocateBlocks": false}});
    let cluster = two_pools()
        .block("10.1.0.0/29", "a", &[of_pod("gone", "a")])
        .change("IPAMConfig", invalid);
    let cluster = cluster.complete();
    wording.add_field(&cluster.run(&["check", "--only", "leaked"]).0, "advice");
    wording.add_field(&cluster.run(&["explain", "10.1.0.0"]).0, "remedy");
    printed(&cluster, "doctor").worded(&wording);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn the_refusal_of_a_young_leak_names_the_time_of_the_advice() {
    let now = SystemClock.now().trunc_subsecs(0);
    let minutes = |count| to_rfc3339(now + TimeDelta::minutes(count));
    let mut old = of_pod("db", "a");
    old["timestamp"] = json!(minutes(-11));
    let lab = lab(moved(&minutes(-1)).block("10.1.0.8/29", "a", &[old])).await;
    let advised = words(&lab.session(&["explain 10.1.0.0"]));
    assert!(advised.contains(&minutes(9)), "{advised}");
    let (said, gone) = lab.released(&["release --yes 10.1.0.0 10.1.0.8"]).await;
    assert_eq!(gone, ["10.1.0.8"], "{said}");
    assert!(said.contains(&minutes(9)), "{said}");
}
