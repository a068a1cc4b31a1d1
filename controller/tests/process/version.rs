//! Tests that every place shows the same version and revision.

use std::process::Command;

use serde_json::Value;

use super::{Running, get, operator, repo};

const VERSION: &str = env!("CARGO_PKG_VERSION");

fn output(command: &mut Command) -> String {
    let output = command.output().expect("runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

#[test]
fn flag_page_status_and_metric_show_the_revision_of_the_sources() {
    let example = ["run", "--load", "examples/leaky-cluster.yaml"];
    let mut running = Running::start(operator(&example).args(["--listen", "127.0.0.1:0"]));
    let metrics = running.address();
    let admin = running.address();
    running.wait_for("10.48.25.128");
    let (_, page) = get(&admin, "/").expect("answers");
    let (_, metrics) = get(&metrics, "/metrics").expect("answers");
    let (_, status) = get(&admin, "/status").expect("answers");
    let status: Value = serde_json::from_str(&status).expect("JSON");

    assert_eq!(status["version"], VERSION);
    let revision = status["revision"].as_str().expect("a revision");
    let sources = match option_env!("IPAM_REVISION") {
        Some(stated) => stated.to_owned(),
        None => output(&mut Command::new(repo("release/revision"))),
    };
    // A change of the manual does not compile the program again.
    assert_eq!(
        revision.trim_end_matches("-dirty"),
        sources.trim_end_matches("-dirty")
    );

    let shown = match revision {
        "unknown" => format!("{VERSION} (unknown revision: built without git)"),
        known => format!("{VERSION} ({known})"),
    };
    let flag = output(&mut operator(&["--version"]));
    assert_eq!(flag, format!("ipam-operator {shown}"));
    assert!(page.contains(&format!("version {shown}<")), "{page}");
    let info = metrics
        .lines()
        .find(|l| l.starts_with("ipam_operator_build_info{"));
    let info = info.expect("a series");
    assert!(info.contains(&format!("version=\"{VERSION}\"")), "{info}");
    assert!(info.contains(&format!("revision=\"{revision}\"")), "{info}");
}
