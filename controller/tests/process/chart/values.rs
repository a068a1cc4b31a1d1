//! Tests values of the chart on a cluster.

use std::path::Path;

use ipam_operator::config::keys::{KEYS, Key, ValueKind};
use ipam_tests::crash::assert_no_crash;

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

/// Returns a valid value of a key that needs a restart, other than that of the chart.
fn other_value(key: &Key) -> &'static str {
    match (key.path, key.kind) {
        ("log.format", _) => "text",
        ("gc.kubevirt", _) => "off",
        (_, ValueKind::Flag) if key.default == "true" => "false",
        (_, ValueKind::Flag) => "true",
        (_, ValueKind::Group) => "v1",
        (_, ValueKind::Whole(..)) => "4",
        (_, ValueKind::Duration(_)) => "7s",
        (_, ValueKind::Endpoint(_)) => "127.0.0.1:9000",
        _ => "other",
    }
}

/// The file of a running replica changes, as it does without the chart.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn status_names_a_setting_that_waits_for_a_restart() {
    let installed = Installed::new(ApiGroup::V3, "examples/leaky-cluster.v3.yaml", &[]).await;
    installed.pod("ipam-0").await;
    let mut running = installed.start("ipam-0", None).await;
    let _metrics = running.address();
    let admin = running.address();
    let ipamctl = Path::new(env!("CARGO_BIN_EXE_ipam-operator")).with_file_name("ipamctl");
    let names_the_key = async |admin: &str| {
        let mut status = std::process::Command::new(&ipamctl);
        let done = status.args(["status", "--address", admin]).output();
        let done = done.expect("runs");
        assert_no_crash(&done);
        let text = String::from_utf8(done.stdout).expect("text");
        let has_passed = text.contains("finished its last reconciliation");
        let is_condition = |line: &str| {
            line.contains("Condition ConfigNeedsRestart on ") && line.contains(" has been True ")
        };
        has_passed.then(|| text.lines().any(is_condition) && text.contains("log.tenancies"))
    };
    let tenancies = ["--set", "config.log.tenancies=true"];
    for (values, waits) in [
        (&[][..], false),
        (&tenancies, true),
        (&[], false),
        (&tenancies, true),
    ] {
        installed.upgrade(values);
        installed.mount().await;
        let is_shown = async || names_the_key(&admin).await == Some(waits);
        until(&format!("status with {values:?}"), is_shown).await;
    }

    running.stop("-TERM");
    let mut running = installed.start("ipam-0", None).await;
    let _metrics = running.address();
    let admin = running.address();
    running.wait_for("tenancy=began");
    until("nothing waits", async || {
        names_the_key(&admin).await == Some(false)
    })
    .await;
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
    let at_default = "config.log.tenancies=false,config.datastore.maxInFlight=16";
    assert_eq!(checksum(&["--set", at_default]), plain);
    // The two files of TLS must be set together, so each change starts from these values.
    let tls = "config.server.tls.certFile=a,config.server.tls.keyFile=b";
    let before = checksum(&["--set", tls]);
    for key in KEYS.iter().filter(|key| !key.live) {
        let value = format!("config.{}={}", key.path, other_value(key));
        let after = checksum(&["--set", tls, "--set", &value]);
        assert_ne!(after, before, "{value} needs a restart");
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
