//! Tests values of the chart on a cluster.

use super::*;

/// Write permissions are revoked or were never granted: the operator continues with those of audit
/// mode. Every write is refused and reported, and nothing else is affected.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn missing_write_permissions_are_reported() {
    let values = [&QUICK[..], &["--set", "config.mode=audit"]].concat();
    let installed = Installed::new(ApiGroup::V3, "examples/leaky-cluster.v3.yaml", &values).await;
    installed.pod("ipam-0").await;
    let mut running = installed
        .start_with("ipam-0", None, &["--mode", "enforce"])
        .await;
    let address = running.address();
    until("the condition is exported", async || {
        page_has(
            &address,
            "ipam_operator_condition{condition=\"WritesPermitted\"} 0",
        )
    })
    .await;
    until("the probe shows the condition", async || {
        get(&address, "/readyz").is_some_and(|(_, text)| text.contains("WritesPermitted: "))
    })
    .await;
    let (head, text) = get(&address, "/readyz").expect("answers");
    assert!(head.contains("200"), "the replica stays ready: {text}");
    let failed = |page: &str| {
        page.lines().any(|l| {
            l.starts_with("ipam_gc_failures_total{")
                && l.contains("class=\"forbidden\"")
                && !l.ends_with(" 0")
        })
    };
    until("failures are counted", async || {
        get(&address, "/metrics").is_some_and(|(_, page)| failed(&page))
    })
    .await;
    let events = format!("/apis/events.k8s.io/v1/namespaces/{NAMESPACE}/events");
    let event = async || {
        installed.object(&events).await["items"]
            .as_array()
            .is_some_and(|all| all.iter().any(|e| e["reason"] == "WritesForbidden"))
    };
    until("an event is sent", event).await;
    let refused = installed
        .plane
        .audited()
        .iter()
        .filter(|(.., code)| *code == 403)
        .count();
    assert!(refused > 0 && refused < 500, "{refused} refused requests");
    running.stop("-TERM");
}

/// Runs `helm lint`, and checks the effects of values: changes of live keys do not restart the
/// pods, other changes do. `values.rs` covers invalid values.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn pods_restart_only_if_changed_values_require_it() {
    let plane = ControlPlane::bare(ApiGroup::V3).await;
    plane.helm(&["lint", "--strict", CHART]);
    let checksum = |values: &[&str]| {
        let text = plane.helm(&[&["template", NAME, CHART][..], values].concat());
        text.lines()
            .find(|l| l.contains("checksum/config:"))
            .expect("a checksum")
            .trim()
            .to_owned()
    };
    let plain = checksum(&[]);
    for live in [
        "config.paused=true",
        "config.mode=enforce",
        "config.brake.minAddresses=5",
        "config.log.level=debug",
        "config.gc.indexRepair=repair",
        "config.gc.adopt=true",
    ] {
        assert_eq!(checksum(&["--set", live]), plain, "{live} needs no restart");
    }
    for restart in [
        "config.log.format=text",
        "config.datastore.maxInFlight=4",
        "config.leaderElection.leaseDuration=20s",
        "config.gc.kubevirt=off",
    ] {
        assert_ne!(
            checksum(&["--set", restart]),
            plain,
            "{restart} needs a restart"
        );
    }
    let verbs = |values: &[&str]| {
        plane.helm(
            &[
                &[
                    "template",
                    NAME,
                    CHART,
                    "--show-only",
                    "templates/rbac.yaml",
                ][..],
                values,
            ]
            .concat(),
        )
    };
    for (adopt, is_granted) in [
        ("true", true),
        ("True", true),
        ("false", false),
        ("no", false),
    ] {
        let values = format!("config.mode=enforce,config.gc.adopt={adopt}");
        let text = verbs(&["--set-string", &values]);
        assert_eq!(
            text.contains("ipamhandles, ipamblocks]"),
            is_granted,
            "{adopt}"
        );
    }
    let audit = verbs(&["--set", "config.mode=audit,config.gc.adopt=true"]);
    let ours = audit.split("coordination.k8s.io").next().expect("text");
    assert!(
        !ours.contains("update") && !ours.contains("delete") && ours.matches("create").count() == 1,
        "audit mode writes nothing but events: {ours}"
    );
}

/// The chart checks its configuration with files that the operator generates.
#[test]
fn chart_has_the_rules_of_the_configuration() {
    let path = format!("{CHART}/values.schema.json");
    let text = std::fs::read_to_string(ipam_tests::repo(&path)).expect("found");
    let mut schema: Value = serde_json::from_str(&text).expect("JSON");
    schema["properties"]["config"] = ipam_operator::config::chart::schema();
    let rules = ipam_operator::config::chart::rules();
    ipam_tests::golden::golden([
        (path, format!("{schema:#}\n")),
        (format!("{CHART}/files/config.json"), format!("{rules:#}\n")),
    ]);
}
