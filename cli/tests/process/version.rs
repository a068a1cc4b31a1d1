//! Tests that the flag and the command show the same version and revision.

use std::process::Command;

use serde_json::Value;

use crate::docs::assert_described;
use crate::shell::{repo, run};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Returns version and revision as `--version` shows them.
fn shown() -> String {
    let (text, _, _) = run(&["--version"]);
    text.trim().trim_start_matches("ipamctl ").to_owned()
}

/// Replaces the revision of the program, which changes with every commit.
pub fn with_fixed_revision(text: &str) -> String {
    if text.contains(&format!("{VERSION} (")) {
        text.replace(&shown(), &format!("{VERSION} (COMMIT)"))
    } else {
        text.to_owned()
    }
}

#[test]
fn flag_and_command_show_the_revision_of_the_sources() {
    let (json, _, _) = run(&["version", "--client", "-o", "json"]);
    let json: Value = serde_json::from_str(&json).expect("JSON");
    assert_described(&json);
    assert_eq!(json["items"][0]["version"], VERSION);
    let revision = json["items"][0]["revision"].as_str().expect("a revision");
    let script = Command::new(repo("release/revision")).output();
    let found = String::from_utf8(script.expect("runs").stdout).expect("text");
    let sources = option_env!("IPAM_REVISION").unwrap_or(found.trim());
    // A change of the manual does not compile the program again.
    assert_eq!(
        revision.trim_end_matches("-dirty"),
        sources.trim_end_matches("-dirty")
    );

    let expected = match revision {
        "unknown" => format!("{VERSION} (unknown revision: built without git)"),
        known => format!("{VERSION} ({known})"),
    };
    assert_eq!(shown(), expected);
    let (table, _, _) = run(&["version", "--client"]);
    assert_eq!(
        table,
        format!("COMPONENT  VERSION\nipamctl    {expected}\n")
    );
}
