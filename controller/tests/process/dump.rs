//! Tests the operator on a dump: fast-forward simulation, and the real main loop with its HTTP
//! ports.

use ipam_tests::dumps::file;
use ipam_tests::lab::cluster::Cluster;
use serde_json::json;

use super::{Running, get, operator, repo};

const RUN: [&str; 5] = [
    "run",
    "--load",
    "examples/leaky-cluster.yaml",
    "--now",
    "2026-11-29T20:35:20Z",
];

fn golden(name: &str, got: &str) {
    ipam_tests::golden::golden([(format!("controller/tests/golden/{name}"), got.to_owned())]);
}

#[test]
fn fast_forward_prints_a_timeline() {
    let text = |extra: &[&str]| {
        let out = operator(&RUN).args(extra).output().expect("runs");
        assert!(
            out.status.success(),
            "{}",
            String::from_utf8_lossy(&out.stderr)
        );
        String::from_utf8(out.stdout).expect("text")
    };
    golden("timeline.txt", &text(&["--fast-forward"]));
    golden("timeline.json", &text(&["--fast-forward", "-o", "json"]));
    golden(
        "timeline.audit.txt",
        &text(&["--fast-forward", "--mode", "audit"]),
    );
}

/// Returns what `--fast-forward` prints for a cluster in a mode.
fn timeline(cluster: &Cluster, mode: &str) -> String {
    let list = json!({"apiVersion": "v1", "kind": "List", "items": cluster.complete().0});
    let dump = file(&list.to_string());
    let mut command = operator(&["run", "--fast-forward", "--complete", "Pod", "--mode", mode]);
    let out = command
        .arg("--load")
        .arg(dump.path())
        .output()
        .expect("runs");
    assert!(out.status.success(), "{out:?}");
    String::from_utf8(out.stdout).expect("text")
}

fn two_nodes() -> Cluster {
    let cluster = Cluster::new("v3.32.1").pool("p", "10.0.0.0/24");
    cluster.node("a").node("b").used("10.0.0.0/29", "a", 1)
}

#[test]
fn deleted_affinity_is_not_reported_as_a_released_block() {
    let spec = json!({"cidr": "10.0.0.0/29", "node": "b", "state": "pendingDeletion"});
    let cluster = two_nodes().calico("BlockAffinity", "b-10-0-0-0-29", spec);
    for mode in ["enforce", "audit"] {
        let text = timeline(&cluster, mode);
        assert!(text.contains("the affinity for 10.0.0.0/29"), "{text}");
        assert!(text.contains("1 leftover block affinity"), "{text}");
        assert!(!text.contains("address block"), "{text}");
    }
}

#[test]
fn annotations_of_a_restored_pod_are_no_conflict() {
    let restored = two_nodes()
        .waiting("copy", "b")
        .annotated("cni.projectcalico.org/podIPs", "10.0.0.0/32")
        .with(json!({"status": {"conditions": [
            {"type": "PodReadyToStartContainers", "status": "False"}]}}));
    let text = timeline(&restored, "enforce");
    assert!(!text.contains("used-twice"), "{text}");
    let running = two_nodes().pod("copy", "b", "10.0.0.0");
    assert!(timeline(&running, "enforce").contains("used-twice"));
}

#[test]
fn files_without_any_object_are_an_error() {
    for text in ["", "# nothing\n", "apiVersion: v1\nkind: List\nitems: []\n"] {
        let dump = file(text);
        let mut command = operator(&["run", "--fast-forward", "--load"]);
        let out = command.arg(dump.path()).output().expect("runs");
        assert_eq!(
            (out.status.code(), out.stdout.len()),
            (Some(1), 0),
            "{text:?}"
        );
    }
}

#[test]
fn invalid_arguments_and_input_exit_with_1() {
    for args in [
        &["run"][..],
        &["run", "--load", "x", "-o", "json"],
        &["run", "--load", "x", "--leak-grace-period", "soon"],
    ] {
        assert_eq!(
            operator(args)
                .env("KUBECONFIG", "/no/such/file")
                .output()
                .expect("runs")
                .status
                .code(),
            Some(1),
            "{args:?}"
        );
    }
    let out = operator(&["run", "--load", "/no/such/file", "--fast-forward"])
        .output()
        .expect("runs");
    let err = String::from_utf8(out.stderr).expect("text");
    assert_eq!(
        (out.status.code(), err.lines().count()),
        (Some(1), 1),
        "{err}"
    );
}

#[test]
fn saving_never_replaces_an_input() {
    let example = std::fs::read_to_string(repo(RUN[2])).expect("readable");
    let settings = "apiVersion: ipam-operator/v1\nkind: OperatorConfig\n";
    let (dump, config) = (file(&example), file(settings));
    for (target, content) in [(&dump, example.as_str()), (&config, settings)] {
        let mut command = operator(&["run", "--fast-forward"]);
        for (flag, file) in [("--load", &dump), ("--config", &config), ("--save", target)] {
            command.arg(flag).arg(file.path());
        }
        let out = command.output().expect("runs");
        let err = String::from_utf8(out.stderr).expect("text");
        assert!(err.contains("is also the input"), "{err}");
        assert_eq!((out.status.code(), out.stdout.len()), (Some(1), 0));
        assert!(std::fs::read_to_string(target.path()).expect("readable") == content);
    }
}

#[test]
fn operator_serves_requests_and_saves_the_dump_on_exit() {
    let saved = tempfile::NamedTempFile::new().expect("a file");
    let path = saved.path().to_str().expect("text").to_owned();
    let mut running =
        Running::start(operator(&RUN).args(["--listen", "127.0.0.1:0", "--save", &path]));
    running.wait_for("no cluster is changed");
    let (address, admin) = (running.address(), running.address());
    // The first pass is over when the first release is logged.
    let line = running.wait_for("10.48.25.128");
    assert!(
        line.contains("simulated=true") && line.contains("release-address"),
        "{line}"
    );
    let ready = (0..100_000)
        .find_map(|_| get(&address, "/readyz").filter(|(head, _)| head.contains("200")))
        .expect("becomes ready");
    assert!(
        ready.1.starts_with("ok\n")
            && ready.1.contains("block ok\n")
            && ready.1.contains("DatastoreReady open\n"),
        "{}",
        ready.1
    );
    assert!(
        get(&address, "/healthz")
            .is_some_and(|(head, body)| head.contains("200") && body.starts_with("ok\nstep="))
    );
    let probe = operator(&["healthcheck", "--url", &format!("http://{address}/readyz")])
        .output()
        .expect("runs");
    assert!(
        probe.status.success() && probe.stdout.starts_with(b"ok\n"),
        "{probe:?}"
    );
    let lost = operator(&["healthcheck", "--url", &format!("http://{address}/nothing")])
        .output()
        .expect("runs");
    assert!(
        lost.status.code() == Some(1)
            && String::from_utf8_lossy(&lost.stderr).contains("the health check of"),
        "{lost:?}"
    );
    let page = get(&address, "/metrics").expect("answers").1;
    assert!(
        page.contains("ipam_ippool_size{ippool=\"default-v4\"} 16384\n"),
        "{page}"
    );
    for series in [
        "process_resident_memory_bytes ",
        "ipam_operator_pass_duration_seconds_count{phase=\"execute\"} ",
        "ipam_operator_build_info{",
    ] {
        assert!(
            page.lines().any(|l| l.starts_with(series)),
            "{series}: {page}"
        );
    }
    assert!(
        page.contains(
            "ipam_allocations_gc_reclamations{ippool=\"default-v4\",node=\"node-gone\"} 2\n"
        ),
        "{page}"
    );
    let json = |path: &str| {
        serde_json::from_str::<serde_json::Value>(&get(&admin, path).expect("answers").1)
            .expect("JSON")
    };
    let explained = json("/explain?ip=10.48.7.0");
    assert_eq!(
        (&explained["ip"], &explained["block"]),
        (&"10.48.7.0".into(), &"10.48.7.0/26".into()),
        "{explained:#}"
    );
    assert!(
        explained["rule"].is_string()
            && explained["evidence"].is_array()
            && explained["wouldChange"].is_string(),
        "{explained:#}"
    );
    assert!(
        get(&admin, "/explain?ip=x")
            .expect("answers")
            .0
            .contains("400")
    );
    let status = json("/status");
    assert_eq!(
        (
            &status["mode"],
            &status["leader"],
            &status["brake"]["state"]
        ),
        (&"enforce".into(), &true.into(), &"Clear".into()),
        "{status:#}"
    );
    assert!(json("/config").as_array().is_some_and(|keys| {
        keys.iter()
            .any(|k| k["key"] == "server.listen" && k["source"] == "flag --listen")
    }));
    running.stop("-INT");
    let saved = std::fs::read_to_string(saved.path()).expect("found");
    assert!(
        saved.starts_with("# Simulated") && !saved.contains("10-48-51-0-26"),
        "the block of node-drained has been released"
    );
}

#[test]
fn config_command_shows_values_with_their_sources() {
    let file = config_file("gc: {auditInterval: 2h}\nmode: audit\n");
    let path = file.path().to_str().expect("text");
    let out = operator(&["config", "--config", path, "--brake-max-share", "0.7"])
        .env("IPAM_OPERATOR_PAUSED", "true")
        .output()
        .expect("runs");
    let text = String::from_utf8(out.stdout).expect("text");
    assert!(out.status.success(), "{text}");
    let line = |key: &str| {
        text.lines()
            .find(|l| l.split_whitespace().next() == Some(key))
            .map(|l| l.split_whitespace().skip(1).collect::<Vec<_>>().join(" "))
    };
    assert_eq!(
        line("brake.maxShare").as_deref(),
        Some("0.7 flag --brake-max-share")
    );
    assert_eq!(
        line("paused").as_deref(),
        Some("true env IPAM_OPERATOR_PAUSED")
    );
    assert_eq!(line("gc.auditInterval"), Some(format!("2h file {path}")));
    assert_eq!(line("release.burst").as_deref(), Some("500 default"));
    for form in ["json", "yaml"] {
        let out = operator(&["config", "--config", path, "-o", form])
            .output()
            .expect("runs");
        let list: serde_json::Value = yaml_serde::from_slice(&out.stdout).expect("a list");
        assert!(
            list.as_array().is_some_and(|l| l
                .iter()
                .any(|k| k["key"] == "mode" && k["value"] == "audit")),
            "{form}"
        );
    }
    let wrong = operator(&["config", "--config", path, "--mode", "watch"])
        .output()
        .expect("runs");
    assert_eq!(wrong.status.code(), Some(1));
    assert!(
        String::from_utf8_lossy(&wrong.stderr)
            .contains("mode (flag --mode): \"watch\" is not one of enforce, audit")
    );
}

fn config_file(body: &str) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(
        file.path(),
        format!("apiVersion: ipam-operator/v1\nkind: OperatorConfig\n{body}"),
    )
    .expect("written");
    file
}

#[test]
fn valid_configuration_changes_apply_without_a_restart() {
    let file = config_file("paused: true\nlog: {format: json}\n");
    let path = file.path().to_str().expect("text").to_owned();
    let mut running =
        Running::start(operator(&RUN).args(["--listen", "127.0.0.1:0", "--config", &path]));
    let field = |line: &str, name: &str| {
        serde_json::from_str::<serde_json::Value>(line).expect("a line of JSON")[name]
            .as_str()
            .map(str::to_owned)
    };
    let address = field(&running.wait_for("serving metrics"), "address").expect("an address");
    let write = |body: &str| {
        drop(std::fs::write(
            &path,
            format!("apiVersion: ipam-operator/v1\nkind: OperatorConfig\n{body}"),
        ))
    };
    let metric = |line: &str| {
        (0..100_000).find(|_| {
            get(&address, "/metrics").is_some_and(|(_, page)| page.lines().any(|l| l == line))
        })
    };
    metric("ipam_operator_condition{condition=\"Paused\"} 1").expect("paused");
    metric("ipam_gc_leaks{ippool=\"default-v4\",state=\"paused\"} 2").expect("leaks wait");
    write("paused: maybe\nlog: {format: json}\n");
    running.wait_for("keeping the previous values");
    metric("ipam_operator_config_last_reload_successful 0").expect("updated");
    metric("ipam_operator_condition{condition=\"Paused\"} 1").expect("still paused");
    write("paused: false\nlog: {format: json}\n");
    let line = running.wait_for("would release address");
    // The audit trail contains everything that is needed to follow a release.
    for name in [
        "action", "ip", "handle", "block", "pool", "node", "owner", "rule", "why", "since",
        "evidence",
    ] {
        assert!(
            field(&line, name).is_some_and(|v| !v.is_empty()),
            "{name} of {line}"
        );
    }
    assert!(
        serde_json::from_str::<serde_json::Value>(&line).expect("JSON")["seq"].is_i64(),
        "{line}"
    );
    metric("ipam_operator_config_last_reload_successful 1").expect("updated");
    running.stop("-TERM");
}

#[test]
fn findings_of_a_kind_are_logged_in_one_line() {
    use std::fmt::Write as _;
    let folder = tempfile::tempdir().expect("a folder");
    let dump = folder.path().join("dump.yaml");
    let mut text =
        std::fs::read_to_string(repo("examples/leaky-cluster.yaml")).expect("the example");
    for n in 0..300 {
        let spec =
            format!("{{handleID: unused-{n:03}, deleted: false, block: {{10.48.7.0/26: 1}}}}");
        let _ = write!(
            text,
            "---\napiVersion: crd.projectcalico.org/v1\nkind: IPAMHandle\nmetadata: {{name: \
             unused-{n:03}}}\nspec: {spec}\n"
        );
    }
    std::fs::write(&dump, text).expect("written");
    let path = dump.to_str().expect("text");
    let mut running = Running::start(
        operator(&["run", "--load", path, "--listen", "127.0.0.1:0"])
            .args(["--now", "2026-11-29T20:35:20Z"]),
    );
    let line = running.wait_for("unused-");
    assert!(
        line.contains("audit found inconsistencies") && line.contains("unused-000"),
        "{line}"
    );
    let count = line
        .split("count=")
        .nth(1)
        .and_then(|rest| rest.split(' ').next()?.parse::<u32>().ok());
    assert!(
        count.is_some_and(|n| n >= 300) && line.matches("unused-").count() <= 10,
        "{line}"
    );
    running.stop("-TERM");
    let more: Vec<String> = running
        .lines
        .iter()
        .filter(|l| l.contains("unused-"))
        .collect();
    assert_eq!(more, Vec::<String>::new());
}

/// Metrics and probes are served over TLS, and a changed certificate is reloaded without a restart.
#[tokio::test(flavor = "multi_thread")]
async fn tls_certificate_is_reloaded() {
    let folder = tempfile::tempdir().expect("a folder");
    let paths = ["cert.pem", "key.pem"].map(|name| folder.path().join(name).display().to_string());
    let write = |name: &str| {
        let key = rcgen::generate_simple_self_signed([name.to_owned()]).expect("a certificate");
        std::fs::write(&paths[1], key.signing_key.serialize_pem()).expect("written");
        std::fs::write(&paths[0], key.cert.pem()).expect("written");
    };
    write("first.test");
    let mut running = Running::start(operator(&RUN).args([
        "--listen",
        "127.0.0.1:0",
        "--tls-cert-file",
        &paths[0],
        "--tls-key-file",
        &paths[1],
    ]));
    let address = running.address();
    let healthcheck = |more: &[&str]| {
        operator(
            &[
                &["healthcheck", "--url", &format!("https://{address}/readyz")][..],
                more,
            ]
            .concat(),
        )
        .output()
        .expect("runs")
    };
    // The port opens before the operator is ready.
    super::chart::until("the operator is ready", async || {
        healthcheck(&["--insecure"]).status.success()
    })
    .await;
    let verified = healthcheck(&[]);
    assert!(
        !verified.status.success()
            && String::from_utf8_lossy(&verified.stderr).contains("invalid peer certificate"),
        "the certificate is self-signed: {verified:?}"
    );
    let mut config = kube::Config::new(format!("https://{address}").parse().expect("an address"));
    config.accept_invalid_certs = true;
    let client = kube::Client::try_from(config).expect("a client");
    let ask = async || {
        client
            .request_text(
                axum::http::Request::get("/healthz")
                    .body(Vec::new())
                    .expect("a request"),
            )
            .await
    };
    super::chart::until("the server responds", async || {
        ask().await.is_ok_and(|text| text.starts_with("ok\n"))
    })
    .await;
    assert!(
        get(&address, "/healthz").is_none_or(|(head, _)| !head.contains("200")),
        "plain HTTP is refused"
    );
    write("second.test");
    running.wait_for("reloaded TLS certificate");
    running.stop("-TERM");
}

#[test]
fn a_canal_cluster_is_named_in_the_status_and_raises_no_alert() {
    let dump = tempfile::NamedTempFile::new().expect("a file");
    let objects = "\
kind: List
items:
- {apiVersion: crd.projectcalico.org/v1, kind: ClusterInformation, metadata: {name: default},
   spec: {clusterType: 'k8s,canal,kdd', datastoreReady: true}}
- {apiVersion: crd.projectcalico.org/v1, kind: IPPool, metadata: {name: p}, spec: {cidr: 10.0.0.0/16}}
- {apiVersion: v1, kind: Node, metadata: {name: a}}
- {apiVersion: v1, kind: Pod, metadata: {namespace: ns, name: p}, spec: {nodeName: a},
   status: {phase: Running, podIP: 10.0.0.2}}
metadata: {annotations: {ipam-operator/objects: 'IPAMBlock=0'}}
";
    std::fs::write(&dump, objects).expect("written");
    let path = dump.path().to_str().expect("text");
    let mut running = Running::start(&mut operator(&[
        "run",
        "--load",
        path,
        "--listen",
        "127.0.0.1:0",
    ]));
    let (address, admin) = (running.address(), running.address());
    running.wait_for("found pods outside of Calico's IPAM");
    let with = |address: &str, path: &str, part: &str| {
        let mut bodies = (0..100_000).filter_map(|_| Some(get(address, path)?.1));
        bodies.find(|body| body.contains(part)).expect(part)
    };
    with(&admin, "/status", "this is a Canal cluster");
    let metrics = with(&address, "/metrics", "ipam_findings{");
    let found = metrics
        .lines()
        .filter(|line| line.starts_with("ipam_findings{") && !line.ends_with(" 0"));
    assert_eq!(
        found.collect::<Vec<_>>(),
        ["ipam_findings{kind=\"other-ipam\",severity=\"info\"} 1"]
    );
    running.stop("-TERM");
}

#[test]
fn an_uncertain_assigner_is_reported_until_something_decides() {
    let objects = "\
kind: List
metadata: {annotations: {ipam-operator/objects: 'IPAMBlock=0'}}
items:
- {apiVersion: crd.projectcalico.org/v1, kind: IPPool, metadata: {name: p}, spec: {cidr: 10.0.0.0/16}}
- {apiVersion: v1, kind: Node, spec: {podCIDR: 10.0.0.0/24},
   metadata: {name: a, annotations: {projectcalico.org/IPv4Address: 192.0.2.1/24}}}
- {apiVersion: v1, kind: Pod, metadata: {namespace: ns, name: p}, spec: {nodeName: a},
   status: {phase: Running, podIP: 10.0.0.2}}
";
    let config = r#"- {apiVersion: v1, kind: ConfigMap, metadata: {name: calico-config},
   data: {cni_network_config: '{"ipam": {"type": "host-local"}}'}}
"#;
    let handle = "\
- {apiVersion: crd.projectcalico.org/v1, kind: IPAMHandle, metadata: {name: h},
   spec: {handleID: h, block: {10.0.0.0/26: 1}}}
";
    for (further, answer, want) in [
        ("", "auto", &["assigner-unknown", "other-ipam"][..]),
        ("", "other", &["other-ipam"]),
        ("", "calico", &["used-unallocated"]),
        (config, "auto", &["other-ipam"]),
        (handle, "auto", &["handle-orphan", "used-unallocated"]),
    ] {
        let dump = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&dump, [objects, further].concat()).expect("written");
        let path = dump.path().to_str().expect("text");
        let mut command = operator(&["run", "--load", path, "--listen", "127.0.0.1:0"]);
        let mut running = Running::start(command.args(["--assigned-by", answer]));
        let address = running.address();
        let mut pages = (0..100_000).filter_map(|_| Some(get(&address, "/metrics")?.1));
        let page = pages.find(|page| page.contains("\nipam_findings_last_audit"));
        let page = page.expect("an audit");
        let found = page.lines().filter(|line| !line.ends_with(" 0"));
        let kinds =
            found.filter_map(|l| l.strip_prefix("ipam_findings{kind=\"")?.split('"').next());
        assert_eq!(Vec::from_iter(kinds), want, "{answer} {further}");
        running.stop("-TERM");
    }
}

#[test]
fn a_closed_pipe_is_no_panic() {
    let example = "examples/leaky-cluster.yaml";
    for args in [
        &["config", "-o", "json"][..],
        &["config", "--schema"],
        &["run", "--load", example, "--fast-forward"],
    ] {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        let mut command = operator(args);
        command
            .stdout(writer.try_clone().expect("cloned"))
            .stderr(writer);
        assert_eq!(command.status().expect("runs").code(), Some(0), "{args:?}");
    }
}
