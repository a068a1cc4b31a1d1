//! Tests that Helm's notes describe what the operator does with the given values.

use ipam_tests::control_plane::helm;

use super::{CHART, NAME};
use crate::repo;

fn notes(values: &str) -> String {
    let install = [
        "install",
        NAME,
        CHART,
        "-n",
        NAME,
        "--dry-run=client",
        "--set",
        values,
    ];
    let output = helm(&install).unwrap_or_else(|e| panic!("{values}: {e}"));
    let (_, notes) = output.split_once("\nNOTES:\n").expect("notes");
    notes.to_owned()
}

#[test]
#[ignore = "needs tests/tools"]
fn notes_promise_releases_only_if_the_operator_makes_them() {
    let promise = "releases leaked IP addresses.";
    assert!(notes("config.mode=enforce,config.paused=no").contains(promise));
    for (values, hint) in [
        ("config.paused=true", "To resume, remove"),
        ("config.paused=yes", "To resume, remove"),
        ("replicaCount=0", "set replicaCount to 2"),
        ("config.gc.leakGracePeriod=0s", "only on deleted nodes"),
    ] {
        let notes = notes(&format!("config.mode=enforce,{values}"));
        assert!(!notes.contains(promise), "{notes}");
        assert!(notes.contains(hint), "{notes}");
    }
}

#[test]
#[ignore = "needs tests/tools"]
fn chart_and_manual_apply_the_values_file_with_the_same_command() {
    let inherited = notes("config.mode=audit").replace("CHART", CHART);
    let command = |start| {
        let mut lines = inherited.lines().map(str::trim);
        lines.find(|line| line.starts_with(start)).expect(start)
    };
    let read = |path| std::fs::read_to_string(repo(path)).expect("found");
    for page in [
        "README.md",
        "charts/ipam-operator/README.md",
        "docs/install.md",
        "docs/migration.md",
        "docs/operations.md",
        "docs/upgrading.md",
    ] {
        assert!(read(page).contains(command("helm upgrade ")), "{page}");
    }
    assert!(read("docs/upgrading.md").contains(command("helm get values ")));

    // The notes ask for a grace period only if the user has not chosen one.
    let key = "config.gc.leakGracePeriod";
    assert!(inherited.contains(key));
    assert!(!notes(&format!("{key}=1h")).contains(key));
}
