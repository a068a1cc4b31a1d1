//! The chart as a dependency of another chart.

use std::os::unix::fs::symlink;

use ipam_tests::control_plane::helm;
use ipam_tests::repo;
use serde_json::json;

use super::{CHART, Objects, objects, render};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Renders a parent chart whose dependency on the chart has one further field.
fn render_parent(field: &str, setting: &str, values: &[&str]) -> Objects {
    let mut dependency = json!({ "name": "ipam-operator", "version": VERSION });
    dependency[field] = json!(setting);
    let parent = json!({ "apiVersion": "v2", "name": "platform", "version": "1.0.0",
        "dependencies": [dependency] });
    let folder = tempfile::tempdir().expect("a folder");
    std::fs::write(folder.path().join("Chart.yaml"), parent.to_string()).expect("written");
    std::fs::create_dir(folder.path().join("charts")).expect("made");
    let chart = repo(CHART).canonicalize().expect("found");
    symlink(chart, folder.path().join("charts/ipam-operator")).expect("linked");

    let path = folder.path().to_str().expect("text");
    let template = ["template", "platform", path, "-n", "ops"];
    objects(&helm(&[&template[..], values].concat()).expect("valid"))
}

#[test]
#[ignore = "needs tests/tools"]
fn a_condition_switches_the_chart_on_and_off() {
    let with = |value: &str| render_parent("condition", "ipam-operator.enabled", &["--set", value]);
    let enabled = with("ipam-operator.enabled=true");
    assert!(enabled.contains_key("Deployment ops/platform-ipam-operator"));
    assert_eq!(with("ipam-operator.enabled=false"), Objects::new());
}

/// No template reads the value, so the operator would keep running.
#[test]
#[ignore = "needs tests/tools"]
fn disabling_the_chart_without_a_parent_is_refused() {
    let error = render(&["--set", "enabled=false"]).expect_err("refused");
    assert!(error.contains("/enabled"), "{error}");
}

#[test]
#[ignore = "needs tests/tools"]
fn an_alias_keeps_the_label_by_which_ipamctl_finds_the_operator() {
    let rendered = render_parent("alias", "ipam", &[]);
    let deployment = &rendered["Deployment ops/platform-ipam"];
    let label = format!("ipam-operator-{VERSION}");
    for object in rendered.values().chain([&deployment["spec"]["template"]]) {
        assert_eq!(object["metadata"]["labels"]["helm.sh/chart"], label);
    }
    // A selector is immutable, so it must keep following the alias.
    assert_eq!(
        deployment["spec"]["selector"]["matchLabels"],
        json!({ "app.kubernetes.io/name": "ipam", "app.kubernetes.io/instance": "platform" })
    );
}

#[test]
#[ignore = "needs tests/tools"]
fn the_name_override_undoes_an_alias() {
    let values = ["--set", "myIpam.nameOverride=ipam-operator"];
    assert_eq!(
        render_parent("alias", "myIpam", &values),
        render_parent("alias", "ipam-operator", &[])
    );
}
