//! Tests that Helm's notes describe what the operator does with the given values.

use ipam_tests::control_plane::helm;

use super::CHART;
use crate::repo;

const ENFORCE: &str = "--set config.mode=enforce";

fn notes(values: &str) -> String {
    let install = ["install", "x", CHART, "--dry-run=client", "--set", values];
    let output = helm(&install).unwrap_or_else(|e| panic!("{values}: {e}"));
    let (_, notes) = output.split_once("\nNOTES:\n").expect("notes");
    notes.to_owned()
}

/// Returns what a text adds to the option that switches to enforce mode.
fn values_beside_enforce(text: &str) -> &str {
    let (_, rest) = text.split_once(ENFORCE).expect("a command");
    rest.split(['\n', '`']).next().unwrap_or_default()
}

#[test]
#[ignore = "needs tests/tools"]
fn notes_promise_releases_only_if_the_operator_makes_them() {
    let promise = "releases leaked IP addresses.";
    assert!(notes("config.mode=enforce,config.paused=no").contains(promise));
    for (values, hint) in [
        ("config.paused=true", "--set config.paused=false"),
        ("config.paused=yes", "--set config.paused=false"),
        ("replicaCount=0", "--set replicaCount=2"),
        ("config.gc.leakGracePeriod=0s", "only on deleted nodes"),
    ] {
        let notes = notes(&format!("config.mode=enforce,{values}"));
        assert!(!notes.contains(promise), "{notes}");
        assert!(notes.contains(hint), "{notes}");
    }
}

#[test]
#[ignore = "needs tests/tools"]
fn chart_and_manual_switch_to_enforce_mode_with_the_same_values() {
    let read = |path| std::fs::read_to_string(repo(path)).expect("found");
    let guide = read("docs/migration.md");
    let expected = values_beside_enforce(&guide);
    assert_eq!(values_beside_enforce(&notes("config.mode=audit")), expected);
    assert_eq!(
        values_beside_enforce(&read("charts/ipam-operator/README.md")),
        expected
    );

    // The command must not overwrite a grace period that the user has chosen.
    let chosen = notes("config.gc.leakGracePeriod=1h");
    assert_eq!(values_beside_enforce(&chosen), "");
}
