//! An ended cooldown frees an address only where Calico has the cooldown.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::support::cluster::{Examined as _, printed};
use crate::support::diagnosed::{Diagnosed, printed_problem};
use crate::support::fixtures::of_pod;
use crate::support::shell::NOW;
use crate::support::wording::wording;

const RUNBOOK: &str = "#addresses-lost-in-their-cooldown";
const LONG_AGO: &str = "2020-01-01T00:00:00Z";

/// Returns a pool with one pod, whose other seven addresses have this entry.
fn pool_with(version: &str, entry: Value) -> Cluster {
    let entries = [json!({"secondary": of_pod("web", "a")}), entry];
    Cluster::new(version)
        .change("IPAMConfig", json!({"spec": {"ipCooldownSeconds": 600}}))
        .node("a")
        .pool("p", "10.0.0.0/29")
        .pod("web", "a", "10.0.0.0")
        .block("10.0.0.0/29", "a", &[])
        .spec(json!({"attributes": entries, "allocations": [0, 1, 1, 1, 1, 1, 1, 1], "unallocated": []}))
}

fn released_at(version: &str, time: &str) -> Cluster {
    pool_with(version, json!({"releasedAt": time}))
}

fn is_assignable(cluster: &Cluster) -> bool {
    let (items, ..) = cluster.run(&["explain", "10.0.0.1"]);
    assert_eq!(items[0]["verdict"], "cooling");
    let shown = printed(cluster, "explain 10.0.0.1").0;
    let answer = shown
        .lines()
        .find_map(|line| line.strip_prefix("Assignable:"));
    answer.expect("an answer").trim().starts_with("yes")
}

fn status_of_room(cluster: &Cluster) -> i32 {
    cluster.run(&["room", "--complete", "Pod"]).2
}

#[test]
fn an_ended_cooldown_counts_as_free_unless_calico_is_known_to_lack_it() {
    for version in ["v3.33.0", "master"] {
        let cluster = released_at(version, LONG_AGO);
        let found = Diagnosed::of(&cluster, &[]);
        found.needs(&[]);
        assert!(found.figures("pools").contains("7 of 8"), "{version}");
        assert!(is_assignable(&cluster), "{version}");
        assert_eq!(status_of_room(&cluster), 0, "{version}");
        assert!(!is_assignable(&released_at(version, NOW)), "{version}");
    }
}

#[test]
fn show_does_not_call_an_assignable_address_unavailable() {
    let wording = wording!();
    let cluster = released_at("v3.33.0", LONG_AGO);
    assert!(is_assignable(&cluster));
    printed(&cluster, "show --ip 10.0.0.1").worded(&wording);
}

#[test]
fn reservations_and_disabled_pools_apply_after_a_cooldown() {
    let reserved = released_at("v3.33.0", LONG_AGO).reserve("10.0.0.0/30");
    assert!(!is_assignable(&reserved));
    assert!(
        Diagnosed::of(&reserved, &[])
            .figures("pools")
            .contains("4 of 4")
    );
    let disabled =
        released_at("v3.33.0", LONG_AGO).change("IPPool", json!({"spec": {"disabled": true}}));
    assert!(!is_assignable(&disabled));
}

#[test]
fn nobody_waits_for_a_cooldown_that_calico_never_ends() {
    let wording = wording!();
    for time in [LONG_AGO, NOW] {
        let cluster = released_at("v3.32.1", time);
        assert!(!is_assignable(&cluster));
        assert_eq!(status_of_room(&cluster), 2);
        let waiting = cluster.waiting("w", "a");
        Diagnosed::of(&waiting, &[])
            .needs(&["pool-full"])
            .mentions(&[RUNBOOK])
            .worded(&wording);
        printed(&waiting, "stuck").mentions(&[RUNBOOK]);
        let fixed = waiting.with(annotated("ipAddrs", r#"["10.0.0.1"]"#));
        printed(&fixed, "stuck")
            .mentions(&[RUNBOOK])
            .omits(&["until"]);
    }
}

#[test]
fn a_release_beside_an_older_calico_promises_no_cooldown() {
    let leaked =
        |version| pool_with(version, json!({"secondary": of_pod("gone", "a")})).waiting("w", "a");
    printed(&leaked("v3.33.0"), "doctor").mentions(&["600 s"]);
    printed(&leaked("v3.32.1"), "doctor")
        .suggests(&["release --all-leaked"])
        .omits(&["cooldown"]);
    printed(&leaked("v3.32.1"), "show --configuration").mentions(&["600"]);
}

#[test]
fn the_erased_cooldowns_of_a_full_pool_are_counted_and_kept() {
    let erased = pool_with("v3.32.1", json!({})).waiting("w", "a");
    // A complete cluster would have a handle for each address.
    let (items, ..) = erased.run(&["doctor", "--complete", "Pod"]);
    printed_problem(&items[0]["problems"][0]).mentions(&["pool-full", "7 addresses", RUNBOOK]);
    assert!(
        erased
            .run(&["check", "--only", "leaked", "--complete", "Pod"])
            .0
            .is_empty()
    );
    let in_use = crate::support::fixtures::full(0).waiting("w", "a");
    printed(&in_use, "doctor").omits(&[RUNBOOK]);
}

#[test]
fn an_ended_cooldown_counts_as_free_beside_a_disabled_pool_of_the_same_range() {
    for (time, figures) in [(LONG_AGO, "7 of 8"), (NOW, "0 of 8")] {
        let cluster = released_at("v3.33.0", time)
            .pool("old", "10.0.0.0/29")
            .disabled();
        let found = Diagnosed::of(&cluster, &[]);
        assert!(
            found.figures("pools").contains(figures),
            "{}",
            found.figures("pools")
        );
    }
}
