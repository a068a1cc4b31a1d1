//! Tests opt-outs and variables that would protect less than their authors intended.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::process::Command;

use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{create, remove, replace};
use ipam_tests::crash::assert_no_crash;
use serde_json::{Value, json};

use super::chart::{Installed, until};
use super::page::start_on_example;
use super::{get, get_as, operator};

const HEAD: &str = "apiVersion: ipam-operator/v1\nkind: OperatorConfig\n";

/// A cluster with two leaks: 10.9.0.1 of namespace `shop` and 10.9.0.2 of namespace `web`.
/// `SHOP` stands for further metadata of the namespace.
const DUMP: &str = "\
{apiVersion: v1, kind: Node, metadata: {name: n1}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: shop, SHOP}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: web}}
---
{apiVersion: v1, kind: Pod, metadata: {name: other, namespace: web}}
---
{apiVersion: crd.projectcalico.org/v1, kind: IPPool, metadata: {name: v4},
  spec: {cidr: 10.9.0.0/24, blockSize: 30}}
---
{apiVersion: crd.projectcalico.org/v1, kind: IPAMBlock, metadata: {name: 10-9-0-0-30},
  spec: {cidr: 10.9.0.0/30, affinity: 'host:n1', allocations: [null, 0, 1, null],
    unallocated: [0, 3], attributes: [
      {handle_id: a, secondary: {namespace: shop, pod: a, node: n1}},
      {handle_id: b, secondary: {namespace: web, pod: b, node: n1}}]}}
";

/// Returns the exit status, standard output and standard error.
fn run(command: &mut Command) -> (Option<i32>, String, String) {
    let done = command.env("NO_COLOR", "1").output().expect("runs");
    assert_no_crash(&done);
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    (done.status.code(), text(&done.stdout), text(&done.stderr))
}

/// Simulates the cluster. Returns the released addresses, or `None` for a refusal, and the messages.
fn simulate(config: impl AsRef<[u8]>, shop: &str) -> (Option<String>, String) {
    let folder = tempfile::tempdir().expect("a folder");
    let [file, dump] = ["config", "dump"].map(|name| folder.path().join(name));
    std::fs::write(&file, config).expect("written");
    std::fs::write(&dump, format!("---\n{}", DUMP.replace("SHOP", shop))).expect("written");
    let mut command = operator(&["run", "--fast-forward", "-o", "json", "--complete", "Pod"]);
    let (code, out, err) = run(command.arg("--config").arg(file).arg("--load").arg(dump));
    if code != Some(0) {
        assert_eq!((code, out.as_str()), (Some(1), ""), "{err}");
        return (None, err);
    }
    let timeline: Value = serde_json::from_str(&out).expect("JSON");
    let events = timeline["events"].as_array().expect("events").iter();
    let released = events.filter(|event| event["action"] == "release-address");
    let released: Vec<&str> = released.filter_map(|event| event["ip"].as_str()).collect();
    (Some(released.join(" ")), err)
}

#[test]
fn simulation_refuses_opt_outs_with_a_mistake() {
    for (body, named) in [
        ("optOut: {namespaces: ['db, shop']}", "\"db, shop\" is not"),
        ("optOut: {namespaces: [Shop]}", "\"Shop\" is not"),
        ("optOut: {nodes: [node/n1]}", "\"node/n1\" is not"),
        ("optOut: {pools: [10.9.0.0/24]}", "\"10.9.0.0/24\" is not"),
        (
            "optOut.namespaces: [db]\noptOut: {namespaces: [shop]}",
            "optOut.namespaces: is given twice",
        ),
    ] {
        let (released, err) = simulate(format!("{HEAD}{body}"), "");
        assert!(released.is_none() && err.contains(named), "{body}: {err}");
    }
}

#[test]
fn opt_outs_apply_however_they_are_written() {
    let (released, err) = simulate(format!("{HEAD}optOut: {{namespaces: [' shop']}}"), "");
    assert_eq!(released.as_deref(), Some("10.9.0.2"));
    assert!(
        err.contains("ignoring the spaces around \" shop\""),
        "{err}"
    );

    let plain = format!("{HEAD}optOut: {{namespaces: [shop]}}\n");
    let utf16 = format!("\u{feff}{plain}");
    let key = "{ipam-operator/do-not-release: 'true'}";
    for (config, shop) in [
        (
            format!("{HEAD}optOut: {{cidrs: ['::ffff:10.9.0.1']}}").into_bytes(),
            String::new(),
        ),
        (
            format!("{HEAD}optOut: {{cidrs: ['::ffff:10.9.0.0/127']}}").into(),
            String::new(),
        ),
        (
            format!("{HEAD}optOut: {{<<: {{namespaces: [shop]}}}}").into(),
            String::new(),
        ),
        (format!("\u{feff}{plain}gc:\n---\n").into(), String::new()),
        (
            utf16.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            String::new(),
        ),
        (
            HEAD.into(),
            format!("labels: &keys {key}, annotations: {{<<: *keys}}"),
        ),
        (HEAD.into(), format!("<<: {{annotations: {key}}}")),
    ] {
        let (released, err) = simulate(&config, &shop);
        let what = format!("{} {shop}: {err}", String::from_utf8_lossy(&config));
        assert_eq!(released.as_deref(), Some("10.9.0.2"), "{what}");
        assert!(!err.to_lowercase().contains("warn"), "{what}");
    }
}

#[test]
fn simulation_warns_of_opt_outs_without_effect() {
    for (body, shop, want) in [
        (
            "optOut: {namespaces: [shpo]}",
            "",
            "optOut.namespaces: \"shpo\" matches no existing namespace",
        ),
        ("optOut: {nodes: [n2]}", "", "\"n2\" matches no existing"),
        ("optOut: {pools: [v6]}", "", "\"v6\" matches no existing"),
        ("optOut: {cidrs: [10.8.0.1]}", "", "10.8.0.1/32 is outside"),
        (
            "",
            "labels: {ipam-operator/do-not-release: 'true'}",
            "namespace shop has the label ipam-operator/do-not-release, but this has no effect",
        ),
        (
            "",
            "annotations: {ipam-operator/donotrelease: 'true'}",
            "namespace shop has the annotation ipam-operator/donotrelease, but this has no effect",
        ),
    ] {
        let (released, err) = simulate(format!("{HEAD}{body}"), shop);
        assert_eq!(released.as_deref(), Some("10.9.0.1 10.9.0.2"), "{err}");
        assert!(err.contains(want), "{want}: {err}");
    }
}

#[test]
fn unknown_variables_cause_a_warning_and_service_links_do_not() {
    let warnings = |variables: &[(&str, &str)]| {
        let mut command = operator(&["config"]);
        for (name, value) in variables {
            command.env(format!("IPAM_OPERATOR_{name}"), value);
        }
        let (code, _, err) = run(&mut command);
        assert_eq!(code, Some(0), "{err}");
        err
    };
    for (name, advice) in [
        ("DRY_RUN", "did you mean IPAM_OPERATOR_MODE=audit?"),
        ("PAUSE", "did you mean IPAM_OPERATOR_PAUSED?"),
        (
            "GC_LEAK_GRACE_PERIOD",
            "did you mean IPAM_OPERATOR_LEAK_GRACE_PERIOD?",
        ),
        (
            "OPT_OUT_NAMESPACES",
            "optOut.namespaces can be set only in the configuration file",
        ),
    ] {
        let want = format!("warning: IPAM_OPERATOR_{name}: unknown variable, ignored; {advice}\n");
        assert_eq!(warnings(&[(name, "true")]), want);
    }
    assert!(warnings(&[("PORT", "9000")]).contains("IPAM_OPERATOR_PORT: unknown"));
    let links = [
        ("SERVICE_HOST", "10.96.0.7"),
        ("SERVICE_PORT", "9094"),
        ("SERVICE_PORT_METRICS", "9094"),
        ("PORT", "tcp://10.96.0.7:9094"),
        ("PORT_9094_TCP", "tcp://10.96.0.7:9094"),
        ("PORT_9094_TCP_ADDR", "10.96.0.7"),
        ("PORT_9094_TCP_PORT", "9094"),
        ("ADMIN_PORT", "tcp://10.96.0.8:9095"),
        ("ADMIN_SERVICE_HOST", "10.96.0.8"),
    ];
    assert_eq!(warnings(&links), "");
    let example = "examples/leaky-cluster.yaml";
    let mut simulation = operator(&["run", "--fast-forward", "--load", example]);
    let (_, _, log) = run(simulation.env("IPAM_OPERATOR_PAUSE", "true"));
    assert!(log.contains("IPAM_OPERATOR_PAUSE: unknown"), "{log}");
}

#[test]
fn variables_need_not_be_utf_8() {
    let latin = OsStr::from_bytes(b"M\xfcller");
    let (code, _, err) = run(operator(&["config"]).env("X", latin).env(latin, "x"));
    assert_eq!((code, err.as_str()), (Some(0), ""));
    let (code, _, err) = run(operator(&["config"]).env("IPAM_OPERATOR_MODE", latin));
    assert!(
        code == Some(1) && err.contains("IPAM_OPERATOR_MODE"),
        "{err}"
    );
}

#[test]
fn queries_accept_ipv4_mapped_addresses() {
    let (_running, _, admin) = start_on_example();
    let (_, body) = get(&admin, "/explain?ip=::ffff:10.48.7.0").expect("answers");
    let explained: Value = serde_json::from_str(&body).expect("JSON");
    assert_eq!(explained["ip"], "10.48.7.0", "{body}");
    for path in [
        "/search?q=::ffff:10.48.7.0/122",
        "/search?q=::ffff:10.48.7",
        "/block?cidr=::ffff:10.48.7.0/122",
    ] {
        let (_, page) = get_as(&admin, path, "text/html").expect("answers");
        assert!(page.contains("/explain?ip=10.48.7.10\""), "{path}: {page}");
    }
}

/// The mistake is there at the start, is corrected, and returns with a reload.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn operator_writes_nothing_while_an_opt_out_has_a_mistake() {
    let values = |list| ["--set", "config.gc.leakGracePeriod=1s", "--set", list];
    let wrong = values("config.optOut.namespaces={Shop}");
    let installed = Installed::new(ApiGroup::V3, "examples/leaky-cluster.v3.yaml", &wrong).await;
    installed.pod("ipam-0").await;
    let mut running = installed.start("ipam-0", None).await;
    let (address, admin) = (running.address(), running.address());
    let has = |part: &str| get(&address, "/metrics").is_some_and(|(_, page)| page.contains(part));
    let state = |ip: &str| {
        let (_, body) = get(&admin, &format!("/explain?ip={ip}")).expect("answers");
        serde_json::from_str::<Value>(&body).unwrap_or_default()
    };
    let has_event = async |reason: &str, part: &str| {
        let events = installed.object("/apis/events.k8s.io/v1/events").await;
        let mut events = events["items"].as_array().expect("a list").iter();
        events
            .any(|e| e["reason"] == reason && e["note"].as_str().is_some_and(|n| n.contains(part)))
    };
    // Leaks of the namespaces shop and batch.
    let (shop, batch) = ("10.48.46.139", "10.48.46.137");
    until("the leak is due", async || state(shop)["state"] == "paused").await;
    let line = running.wait_for("opt-outs may be incomplete");
    assert!(line.contains("Shop"), "{line}");
    until("an event", async || has_event("ConfigUnsafe", "Shop").await).await;
    let (_, status) = get(&admin, "/status").expect("answers");
    assert!(status.contains("nothing is released: optOut.namespaces: \\\"Shop\\\""));
    assert!(has("condition=\"ConfigAccepted\"} 0\n"));
    assert!(get(&address, "/readyz").is_some_and(|(head, _)| head.contains("200")));
    for (verb, group, resource, _) in installed.plane.audited() {
        let reads = ["get", "list", "watch"].contains(&verb.as_str());
        assert!(reads || group != "projectcalico.org", "{verb} {resource}");
    }

    installed.upgrade(&values("config.optOut.namespaces={later, shop}"));
    installed.mount().await;
    running.wait_for("ignoring the spaces around");
    until("a release", async || state(batch)["verdict"] != "leaked").await;
    assert_eq!(state(shop)["state"], "opted-out");
    let unmatched = "\"later\" matches no existing namespace";
    until("a warning", async || {
        has_event("OptOutIneffective", unmatched).await
    })
    .await;

    let client = installed.plane.client().await;
    let mut node = installed.object("/api/v1/nodes/node-b").await;
    node["metadata"]["labels"]["ipam-operator/do-not-release"] = "true".into();
    replace(&client, "/api/v1/nodes/node-b", &node).await;
    let pod = json!({"metadata": {"name": "p", "annotations": {"ipam-operator/do-not-release": "t"}},
        "spec": {"containers": [{"name": "x", "image": "x"}]}});
    create(&client, "/api/v1/namespaces/shop/pods", &pod).await;
    for part in ["node node-b has the label", "pod shop/p has the annotation"] {
        until(part, async || has_event("OptOutIneffective", part).await).await;
    }
    remove(&client, "/api/v1/namespaces/shop/pods/p").await;

    installed.upgrade(&values("config.optOut.namespaces={sh*}"));
    installed.mount().await;
    running.wait_for("opt-outs may be incomplete");
    until("the leak waits", async || state(shop)["state"] == "paused").await;
    running.stop("-TERM");
}
