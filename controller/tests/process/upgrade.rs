//! Tests an upgrade to a later version of the chart and the rollback: one configuration file with
//! two versions of the operator.

use std::path::Path;
use std::process::Command;

use ipam_objects::ApiGroup;
use serde_json::{Value, json};

use super::chart::{Installed, until};
use super::{get, repo};

/// Creates the chart of a later version, whose operator has an additional configuration key.
fn next_chart(folder: &Path) -> String {
    let copied = Command::new("cp")
        .arg("-r")
        .arg(repo("charts/ipam-operator"))
        .arg(folder)
        .status()
        .expect("runs");
    assert!(copied.success());
    let chart = folder.join("ipam-operator");
    let edit = |name: &str, change: &dyn Fn(String) -> String| {
        let text = std::fs::read_to_string(chart.join(name)).expect("found");
        std::fs::write(chart.join(name), change(text)).expect("written");
    };
    edit("Chart.yaml", &|text| {
        let version = concat!("ersion: ", env!("CARGO_PKG_VERSION"));
        text.replace(version, "ersion: 99.0.0")
    });
    edit("values.schema.json", &|text| {
        let mut schema: Value = serde_json::from_str(&text).expect("JSON");
        schema["properties"]["config"]["properties"]["gc"]["properties"]["newKey"] =
            json!({ "type": "integer" });
        schema.to_string()
    });
    chart.display().to_string()
}

/// The old pods see the new file first and keep their values. A newly started old operator reports
/// the unknown key and exits without releasing anything. After the rollback, everything is as
/// before.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn upgrade_and_rollback_keep_the_operator_running() {
    let installed = Installed::new(
        ApiGroup::V3,
        "examples/leaky-cluster.v3.yaml",
        &["--set", "config.gc.leakGracePeriod=1h"],
    )
    .await;
    let folder = tempfile::tempdir().expect("a folder");
    let next = next_chart(folder.path());
    installed.pod("ipam-0").await;
    let mut old = installed.start("ipam-0", None).await;
    let address = old.address();
    let has_line = |line: &str| {
        get(&address, "/metrics").is_some_and(|(_, page)| page.lines().any(|l| l == line))
    };
    until("the old operator runs", async || {
        has_line("ipam_operator_leader 1") && has_line("ipam_gc_grace_period_seconds 3600")
    })
    .await;

    let values = [
        "--set",
        "config.gc.leakGracePeriod=2h",
        "--set",
        "config.gc.newKey=3",
    ];
    installed.plane.helm(
        &[
            &[
                "upgrade",
                "ipam-operator",
                &next,
                "--namespace",
                "ops",
                "--reset-values",
                "--set",
                "config.mode=enforce",
            ][..],
            &values,
        ]
        .concat(),
    );
    installed.mount().await;
    until("the old operator rejects the file", async || {
        has_line("ipam_operator_config_last_reload_successful 0")
    })
    .await;
    assert!(
        has_line("ipam_gc_grace_period_seconds 3600")
            && has_line("ipam_operator_condition{condition=\"ConfigAccepted\"} 0")
    );
    assert!(
        get(&address, "/readyz").is_some_and(|(head, _)| head.contains("200")),
        "the old operator keeps its values"
    );
    let (code, text) = installed.run_to_exit("ipam-0").await;
    assert!(
        code == Some(1) && text.contains("gc.newKey"),
        "a newly started old operator reports the unknown key: {code:?} {text}"
    );

    installed
        .plane
        .helm(&["rollback", "ipam-operator", "1", "--namespace", "ops"]);
    installed.mount().await;
    until("file valid again", async || {
        has_line("ipam_operator_config_last_reload_successful 1")
    })
    .await;
    assert!(
        has_line("ipam_gc_grace_period_seconds 3600")
            && has_line("ipam_operator_condition{condition=\"ConfigAccepted\"} 1")
    );
    let role = installed
        .object("/apis/rbac.authorization.k8s.io/v1/clusterroles/ipam-operator")
        .await;
    assert_eq!(
        role["metadata"]["labels"]["helm.sh/chart"],
        concat!("ipam-operator-", env!("CARGO_PKG_VERSION"))
    );
    old.stop("-TERM");
}
