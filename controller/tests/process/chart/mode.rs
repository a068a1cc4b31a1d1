//! Tests the mode that the chart chooses if the values name none.

use super::releases::{Installation, released_chart};
use super::*;
use crate::objects::objects;

/// Returns the mode in a ConfigMap of the chart, and checks that the ClusterRole suits it.
fn mode(map: &Value, role: &Value) -> String {
    let file = map["data"]["config.yaml"].as_str().expect("a file");
    let file: Value = yaml_serde::from_str(file).expect("YAML");
    // Without the key, the default of the operator applies.
    let mode = file["mode"].as_str().unwrap_or("enforce");
    let writes = role["rules"].to_string().contains("\"update\"");
    assert_eq!(writes, mode == "enforce", "permissions in {mode} mode");
    mode.to_owned()
}

impl Installation<'_> {
    async fn mode(&self) -> String {
        let map = self.object("v1", "ConfigMap").await;
        let role = self.object("rbac.authorization.k8s.io/v1", "ClusterRole");
        mode(&map, &role.await)
    }
}

#[test]
#[ignore = "needs tests/tools"]
fn empty_mode_installs_audit_mode() {
    let render = |values: &str| {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), values).expect("written");
        let path = file.path().to_str().expect("text");
        let template = ["template", NAME, CHART, "-n", NAMESPACE, "-f", path];
        let text = ipam_tests::control_plane::helm(&template);
        objects(&text.unwrap_or_else(|e| panic!("{values}: {e}")))
    };
    let audit = render("config: {mode: audit}");
    for values in [
        "config:\n  mode:\n",
        "config: {mode: ''}",
        "config:\n",
        "config: {}",
        "",
    ] {
        let all = render(values);
        let map = &all["ConfigMap ops/ipam-operator"];
        let found = mode(map, &all["ClusterRole ipam-operator"]);
        assert_eq!(found, "audit", "{values}");
        assert_eq!(all, audit, "{values}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn upgrades_from_251a9ad_keep_enforce_mode_until_a_mode_is_set() {
    let plane = ControlPlane::bare(ApiGroup::V3).await;
    let installation = Installation::new(&plane, "kept", &released_chart("251a9ad"), &[]);
    let reset = "--reset-values";
    for flags in [
        &["--set", "replicaCount=3"][..],
        &["--reuse-values"],
        &[reset],
    ] {
        let notes = installation.upgrade(CHART, flags);
        assert_eq!(installation.mode().await, "enforce", "{flags:?}");
        assert!(notes.contains("This mode was carried over"), "{notes}");
    }
    for values in ["config.mode=audit", "config.mode=null", "config=null"] {
        installation.upgrade(CHART, &[reset, "--set", values]);
        assert_eq!(installation.mode().await, "audit", "{values}");
        installation.upgrade(CHART, &["--reuse-values"]);
        assert_eq!(installation.mode().await, "audit", "{values}, reused");
        installation.upgrade(CHART, &[reset]);
        assert_eq!(installation.mode().await, "audit", "{values}, then none");
        installation.upgrade(&released_chart("251a9ad"), &[reset]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn only_enforce_mode_of_251a9ad_is_inherited() {
    let plane = ControlPlane::bare(ApiGroup::V3).await;
    let (first, second) = (released_chart("251a9ad"), released_chart("0d8f45f"));
    let cases = [
        (first.as_str(), "config.mode=enforce", "enforce", "enforce"),
        (&first, "config.mode=audit", "audit", "audit"),
        (&second, "config.mode=enforce", "enforce", "audit"),
        (&second, "config.mode=null", "enforce", "audit"),
        (CHART, "config.mode=enforce", "enforce", "audit"),
    ];
    for (number, (chart, values, before, after)) in cases.into_iter().enumerate() {
        let name = format!("case-{number}");
        let installation = Installation::new(&plane, &name, chart, &["--set", values]);
        assert_eq!(installation.mode().await, before, "{chart} {values}");
        installation.upgrade(CHART, &["--reset-values"]);
        assert_eq!(installation.mode().await, after, "{chart} {values}");
    }

    let own_roles = ["--set", "rbac.create=false"];
    let installation = Installation::new(&plane, "own-roles", &first, &own_roles);
    installation.upgrade(CHART, &own_roles);
    let map = installation.object("v1", "ConfigMap").await;
    assert!(map["data"].to_string().contains("mode: enforce"), "{map}");
}
