//! Tests that the flag and the command show the same version and revision.

use std::process::Command;

use serde_json::Value;

use crate::support::schema::assert_described;
use crate::support::shell::{VERSION, repo, run, shown};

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
