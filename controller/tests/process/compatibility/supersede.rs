//! Tests that recording a release keeps every check of the earlier ones.

use std::process::{Command, Output};

use tempfile::TempDir;

use super::{read, repo};

/// Returns an `api.rs` with one check for each item.
fn api(items: &[&str]) -> String {
    let checks: String = items
        .iter()
        .map(|item| format!("    /* {item} */ const _: () = ();\n"))
        .collect();
    format!(
        "//! A comment.\n\nmacro_rules! released {{ () => {{\n    // Not checked: nothing.\n    \
         fn helper() {{}}\n{checks}}}}}\n\nreleased!(); // Advice.\n"
    )
}

/// A small `tests/compat`, whose newest release `v1` has the checks `kept` and `changed`.
struct Records(TempDir);

impl Records {
    fn new() -> Self {
        let records = Self(tempfile::tempdir().expect("a directory"));
        records.write("supersede", &read(repo("tests/compat/supersede")));
        records.write("rust.rs", "#[path = \"releases/v1/api.rs\"]\nmod api;\n");
        records.write("earlier_api.rs", &api(&["oldest"]));
        records.write("releases/v1/api.rs", &api(&["kept", "changed"]));
        records.write("releases/v1/names.txt", "rule pod-gone\n");
        records.run_ok("sha256sum earlier_api.rs releases/v1/* > releases.sha256");
        records
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.0.path().join(name);
        std::fs::create_dir_all(path.parent().expect("a directory")).expect("made");
        std::fs::write(path, text).expect("written");
    }

    fn read(&self, name: &str) -> String {
        read(self.0.path().join(name))
    }

    fn run(&self, script: &str) -> Output {
        let mut bash = Command::new("bash");
        bash.args(["-ec", script]).current_dir(self.0.path());
        bash.output().expect("bash runs")
    }

    fn run_ok(&self, script: &str) {
        let done = self.run(script);
        assert!(done.status.success(), "{done:?}");
    }

    /// Records and freezes a release, and returns the items that `earlier_api.rs` then checks.
    fn record(&self, release: &str, items: &[&str]) -> Vec<String> {
        self.write(&format!("releases/{release}/api.rs"), &api(items));
        self.run_ok(&format!(
            "bash supersede {release}
            sha256sum releases/{release}/* >> releases.sha256
            diff <(sort releases.sha256) <(sha256sum earlier_api.rs releases/*/* | sort)
            test \"$(echo releases/*/api.rs)\" = releases/{release}/api.rs
            grep -F releases/{release}/api.rs rust.rs"
        ));
        self.read("earlier_api.rs")
            .lines()
            .filter_map(|line| line.strip_prefix("    /* ")?.split_once(' '))
            .map(|(item, _)| item.to_owned())
            .collect()
    }
}

#[test]
fn checks_that_a_new_release_lacks_are_carried_forward() {
    let records = Records::new();
    assert_eq!(
        records.record("v2", &["kept", "new"]),
        ["changed", "oldest"]
    );
    assert_eq!(
        records.record("v3", &["kept", "oldest"]),
        ["changed", "new"]
    );
    let all = ["changed", "kept", "new", "oldest"];
    assert_eq!(records.record("v4", &[]), all);

    let code = |text: &str| -> Vec<String> {
        text.lines()
            .filter(|line| !line.trim_start().starts_with("//"))
            .map(str::to_owned)
            .collect()
    };
    assert_eq!(code(&records.read("earlier_api.rs")), code(&api(&all)));
    assert_eq!(records.record("v5", &all), [""; 0]);
}

#[test]
fn a_recording_does_not_approve_a_deleted_check() {
    for file in ["earlier_api.rs", "releases/v1/api.rs"] {
        let records = Records::new();
        let sums = records.read("releases.sha256");
        records.write(file, &api(&[]));
        records.write("releases/v2/api.rs", &api(&["kept"]));
        let done = records.run("bash supersede v2");
        assert_eq!(done.status.code(), Some(2), "{done:?}");
        assert!(String::from_utf8_lossy(&done.stderr).starts_with(file));
        assert_eq!(records.read("releases.sha256"), sums);
        assert!(records.0.path().join("releases/v1/api.rs").exists());
    }
}
