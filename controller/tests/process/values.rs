//! Tests the values of the chart: each one is documented, has an effect, and is rejected with a
//! clear message when invalid.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;
use std::process::Command;

use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{ControlPlane, create, create_namespace, get, helm, tool};
use ipam_tests::files;
use ipam_tests::golden::golden;
use serde_json::{Value, json};
use table::{required_values, values};

use super::objects::{Objects, changes, collection, objects};
use super::repo;

mod alert_labels;
mod derived;
mod example;
mod monitors;
mod spellings;
mod subchart;
mod table;

const CHART: &str = "charts/ipam-operator";

fn try_template(values: &[&str]) -> Result<String, String> {
    helm(
        &[
            &["template", "ipam-operator", CHART, "-n", "ops"][..],
            values,
        ]
        .concat(),
    )
}

fn template(values: &[&str]) -> String {
    try_template(values).unwrap_or_else(|e| panic!("{values:?}: {e}"))
}

/// Returns the objects rendered with these values.
fn render(values: &[&str]) -> Result<Objects, String> {
    try_template(values).map(|text| objects(&text))
}

/// Collects the names of all values. Lists and empty maps count as values.
fn names(value: &Value, path: &str, out: &mut BTreeSet<String>) {
    match value {
        Value::Object(map) if !map.is_empty() => {
            for (key, value) in map {
                let key = key.replace('.', "\\.");
                names(
                    value,
                    &if path.is_empty() {
                        key
                    } else {
                        format!("{path}.{key}")
                    },
                    out,
                );
            }
        }
        _ => drop(out.insert(path.into())),
    }
}

fn defaults() -> Value {
    let text = std::fs::read_to_string(repo(CHART).join("values.yaml")).expect("found");
    yaml_serde::from_str(&text).expect("YAML")
}

/// Returns the objects rendered with the example of a row, and without it. Most rows share the
/// latter, which `known` keeps.
fn rendered(
    [name, set, example]: &[String; 3],
    known: &mut BTreeMap<String, Result<Objects, String>>,
) -> (Result<Objects, String>, Objects) {
    let set = required_values(set);
    // Like a cluster without the Prometheus operator.
    let mut without = vec!["--api-versions", "apps/v1/Deployment"];
    if !set.is_empty() {
        without.extend(["--set", set.as_str()]);
    }
    let value = format!("{name}={example}");
    let with = [&without[..], &["--set-json", &value]].concat();
    let after = render(&with).unwrap_or_else(|e| panic!("{with:?}: {e}"));
    let before = known.entry(set.clone()).or_insert_with(|| render(&without));
    (before.clone(), after)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn chart_values_change_only_the_expected_objects_and_the_api_server_accepts_them() {
    let mut all = BTreeSet::new();
    names(&defaults(), "", &mut all);
    // This value has no entry, so that the chart can tell whether the user has set it.
    all.insert("config.mode".into());
    let values = values();
    let listed: BTreeSet<String> = values.iter().map(|[name, ..]| name.clone()).collect();
    assert_eq!(all, listed, "VALUES must list each value");
    let mut text = String::new();
    let mut known = BTreeMap::new();
    let mut each_value = Vec::new();
    for row in &values {
        let [name, set, example] = row;
        let (before, after) = rendered(row, &mut known);
        let changes = match before {
            Ok(before) => changes(&before, &after),
            Err(_) => vec!["rejected without this value".into()],
        };
        assert!(!changes.is_empty(), "{name} has no effect");
        let with = if set.is_empty() {
            String::new()
        } else {
            format!(" with {}", required_values(set))
        };
        writeln!(text, "{name}={example}{with}").expect("text");
        for change in changes {
            writeln!(text, "    {change}").expect("text");
        }
        each_value.push((name.clone(), after));
    }
    golden([("tests/data/chart/values.txt", text)]);
    api_server_accepts_every_installation_and(each_value).await;
}

/// The API server validates types and rules that Helm does not know.
async fn api_server_accepts_every_installation_and(each_value: Vec<(String, Objects)>) {
    let plane = ControlPlane::bare(ApiGroup::V3).await;
    let client = plane.client().await;
    plane.define(MONITOR_DEFINITIONS, |_| {}).await;
    for namespace in ["ops", "elsewhere", "mon", "graf"] {
        create_namespace(&client, namespace).await;
    }
    let class = json!({ "apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass",
        "metadata": { "name": "gvisor" }, "handler": "runsc" });
    create(&client, "/apis/node.k8s.io/v1/runtimeclasses", &class).await;
    let mut taken: BTreeSet<String> = BTreeSet::new();
    let installations = files(&format!("{CHART}/ci"), &["yaml"]).into_iter();
    let installations = installations.map(|(path, _)| {
        let path = path.display().to_string();
        let rendered = objects(&template(&["--values", &path]));
        (path, rendered)
    });
    for (source, objects) in installations.chain(each_value) {
        for (name, object) in objects {
            // Identical objects are submitted only once.
            if !taken.insert(object.to_string()) {
                continue;
            }
            let path = format!("{}?dryRun=All&fieldValidation=Strict", collection(&object));
            let request =
                axum::http::Request::post(path).header("content-type", "application/json");
            let answer = client
                .request::<Value>(
                    request
                        .body(object.to_string().into_bytes())
                        .expect("a request"),
                )
                .await;
            assert!(
                answer.is_ok(),
                "{source}: {name}: {}",
                answer.expect_err("refused")
            );
        }
    }
}

/// Every value has a comment, and the README is generated from the comments.
#[test]
#[ignore = "needs tests/tools"]
fn chart_readme_is_up_to_date() {
    let done = Command::new(tool("helm-docs"))
        .args(["--dry-run", "--log-level=warning", "--chart-search-root"])
        .arg(repo(CHART))
        .output()
        .expect("runs");
    let want = String::from_utf8_lossy(&done.stdout).trim().to_owned() + "\n";
    golden([(format!("{CHART}/README.md"), want.clone())]);
    for line in want
        .lines()
        .filter(|l| l.starts_with("| ") && !l.starts_with("| Key"))
    {
        let comment = line
            .trim_end_matches('|')
            .rsplit('|')
            .next()
            .expect("a column")
            .trim();
        assert!(!comment.is_empty(), "missing comment: {line}");
    }
}

/// The installations that chart-testing tries, one per file of values.
#[test]
#[ignore = "needs tests/tools"]
fn common_installations_render_as_expected() {
    let rendered = files(&format!("{CHART}/ci"), &["yaml"]).into_iter();
    let rendered = rendered.map(|(path, _)| {
        let name = path.file_name().expect("a file").display().to_string();
        let text = template(&["--values", &path.display().to_string()]);
        (
            format!("tests/data/chart/{}", name.replace("-values", "")),
            text,
        )
    });
    golden(rendered);
}

#[test]
#[ignore = "needs tests/tools"]
fn invalid_values_are_rejected_with_a_message() {
    for (wrong, message) in [
        ("config.brake.maxShares=1", "maxShares"),
        (
            "config.mode=watch",
            "value must be one of 'enforce', 'audit'",
        ),
        ("replicaCount=two", "got string, want integer"),
        (
            "config.gc.leakGracePeriod=soon",
            "a duration from 1s to 168h, such as 15m",
        ),
        (
            "config.gc.leakGracePeriod=720h",
            "config.gc.leakGracePeriod: \"720h\" is not null, 0s or a duration from 1s to 168h",
        ),
        ("image.tags=x", "additional properties 'tags' not allowed"),
        ("image.digest=latest", "/image/digest"),
        (
            "serviceMonitor.enabled=true,podMonitor.enabled=true",
            "/podMonitor/enabled",
        ),
        (
            "serviceMonitor.renderMode=never",
            "/serviceMonitor/renderMode",
        ),
        (
            "serviceMonitor.enabled=true,serviceMonitor.renderMode=failIfMissing",
            "the cluster does not serve monitoring.coreos.com/v1 ServiceMonitor",
        ),
        ("serviceMonitor.interval=often", "/serviceMonitor/interval"),
        (
            "prometheusRule.disabled={PoolFull}",
            "/prometheusRule/disabled/0",
        ),
        (
            "networkPolicy.apiServer.cidrs={10.0.0.1}",
            "/networkPolicy/apiServer/cidrs/0",
        ),
        ("adminPage.expose=true", "networkPolicy.enabled"),
        (
            "prometheusRule.enabled=true,prometheusRule.renderMode=alwaysRender,\
             prometheusRule.durations.IPAMPoolFul=1m",
            "the unknown alert IPAMPoolFul.",
        ),
        (
            "prometheusRule.enabled=true,prometheusRule.renderMode=alwaysRender,\
             serviceMonitor.enabled=true,serviceMonitor.jobLabel=app.kubernetes.io/version",
            "set prometheusRule.selector",
        ),
        ("adminPage.port=0", "/adminPage/port"),
        (
            "adminPage.expose=true,networkPolicy.enabled=true,hostNetwork=true",
            "network policies do not protect pods with hostNetwork",
        ),
        (
            "prometheusRule.thresholds.IPAMLeaksHigh=25",
            "/prometheusRule/thresholds/IPAMLeaksHigh",
        ),
        (
            "terminationGracePeriodSeconds=5",
            "/terminationGracePeriodSeconds",
        ),
        ("metrics.service.port=99999", "/metrics/service/port"),
        ("rbac.apiGroups={apps}", "/rbac/apiGroups/0"),
        (
            "podDisruptionBudget.unhealthyPodEvictionPolicy=Never",
            "unhealthyPodEvictionPolicy",
        ),
        ("commonLabels.a=true", "/commonLabels/a"),
        ("Replicas=1", "additional properties 'Replicas' not allowed"),
    ] {
        let output = helm(&["template", "ipam-operator", CHART, "--set", wrong]).expect_err(wrong);
        assert!(output.contains(message), "{wrong}: {output}");
    }
}

/// Returns the warnings in the notes of an installation with these values.
fn warnings(values: &str) -> Vec<String> {
    let install = ["install", "ipam-operator", CHART, "--dry-run=client"];
    let text = helm(&[&install[..], &["--set", values]].concat());
    let text = text.unwrap_or_else(|e| panic!("{values}: {e}"));
    let warnings = text.lines().filter_map(|l| l.strip_prefix("WARNING: "));
    warnings.map(str::to_owned).collect()
}

#[test]
#[ignore = "needs tests/tools"]
fn doubtful_values_are_accepted_with_a_warning() {
    for (values, message) in [
        ("config.server.listen=127.0.0.1:9094", "a loopback address"),
        ("config.server.listen=[::1]:9094", "a loopback address"),
        ("image.tag=0.1.0-6dc34e5a", "a different version"),
        (
            "config.leaderElection.enabled=false",
            "Set replicaCount to 1",
        ),
        (
            "PR,prometheusRule.disabled={IPAMPoolFull,IPAMPoolFul}",
            "the unknown alert IPAMPoolFul.",
        ),
        (
            "PR,prometheusRule.severities.IPAMPoolFul=page",
            "the unknown alert IPAMPoolFul.",
        ),
        (
            "config.optOut.namespaces={db,Shop}",
            "namespaces contains \"Shop\"",
        ),
        ("config.optOut.nodes={node/n1}", "contains \"node/n1\""),
        ("config.optOut.pools={10.0.0.0/8}", "pools contains"),
    ] {
        let found = warnings(&values.replace("PR", &required_values("PR")));
        assert!(
            matches!(&found[..], [one] if one.contains(message)),
            "{values}: {found:?}"
        );
    }
    let harmless = "config.leaderElection.enabled=false,replicaCount=1,\
                    config.optOut.namespaces={db, shop},config.optOut.nodes={n1.example}";
    assert_eq!(warnings(harmless), [""; 0]);
}

/// The monitors give the metrics the label `job` that the alerts select.
#[test]
#[ignore = "needs tests/tools"]
fn the_job_follows_the_name_only_if_the_alerts_select_it() {
    for (selector, job) in [
        (r#"job="leaks""#, "leaks"),
        (r#"env="prod", job =~ "leak.*|other""#, "leaks"),
        (r#"job="ipam-operator""#, "ipam-operator"),
        (r#"job="ipam-operator",env="prod""#, "ipam-operator"),
        (r#"job=~"leaks|ipam-operator""#, "ipam-operator"),
        (r#"cronjob="leaks""#, "ipam-operator"),
        (r#"job!="leaks""#, "ipam-operator"),
    ] {
        let objects = render(&[
            "--set",
            "nameOverride=leaks,podMonitor.enabled=true,podMonitor.renderMode=alwaysRender",
            "--set-literal",
            &format!("prometheusRule.selector={selector}"),
        ]);
        let monitor = &objects.expect("valid")["PodMonitor ops/ipam-operator-leaks"];
        assert_eq!(
            monitor["spec"]["podMetricsEndpoints"][0]["relabelings"],
            json!([{ "targetLabel": "job", "replacement": job }]),
            "{selector}"
        );
    }
}

#[test]
#[ignore = "needs tests/tools"]
fn an_empty_runbook_url_means_the_default() {
    let on = required_values("PR") + ",grafanaDashboard.enabled=true";
    let empty = render(&["--set", &on, "--set", "prometheusRule.runbookUrl="]);
    let default = render(&["--set", &on]).expect("valid");
    assert_eq!(changes(&default, &empty.expect("valid")), [""; 0]);
}

#[test]
#[ignore = "needs tests/tools"]
fn commands_of_alerts_name_the_objects_of_the_release() {
    let values = "prometheusRule.enabled=true,prometheusRule.renderMode=alwaysRender,\
                  nameOverride=leaks,namespaceOverride=net,fullnameOverride=collector";
    let objects = format!("{:?}", render(&["--set", values]).expect("valid"));
    for command in [
        "kubectl -n net logs -l app.kubernetes.io/name=leaks ",
        "`ipamctl status --selector app.kubernetes.io/name=leaks`",
    ] {
        assert!(objects.contains(command), "{command}");
    }
    for default in [
        "-n ipam-operator",
        "name=ipam-operator",
        "deploy/ipam-operator",
    ] {
        assert!(!objects.contains(default), "{default}");
    }
}

/// The Service is headless, so nothing translates its port.
#[test]
#[ignore = "needs tests/tools"]
fn the_test_pod_connects_to_the_port_of_the_container() {
    let values = "config.server.listen=[::]:9194,metrics.service.port=80";
    assert!(template(&["--set", values]).contains(".svc:9194/readyz"));
}

/// Definitions of the kinds of the Prometheus operator.
const MONITOR_DEFINITIONS: &str = "tests/data/crds/monitoring.yaml";

/// The API server accepts all objects, including monitors if their kinds are served. Otherwise the
/// release notes name the omitted objects.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn api_server_accepts_the_installed_chart() {
    let plane = ControlPlane::bare(ApiGroup::V3).await;
    let on = [
        "--set",
        "serviceMonitor.enabled=true,prometheusRule.enabled=true,grafanaDashboard.enabled=true,networkPolicy.enabled=true,adminPage.expose=true,metrics.tls.secretName=cert",
    ];
    let install = [
        &["install", "ipam-operator", CHART, "--namespace", "default"][..],
        &on,
    ]
    .concat();
    let dry = [&install[..], &["--dry-run=server"]].concat();
    let without = plane.helm(&dry);
    assert!(
        !without.contains("kind: ServiceMonitor")
            && without.contains("The ServiceMonitor was not created"),
        "{without}"
    );
    let client = plane.client().await;
    plane.define(MONITOR_DEFINITIONS, |_| {}).await;
    let with = plane.helm(&dry);
    assert!(
        with.contains("kind: ServiceMonitor")
            && with.contains("kind: PrometheusRule")
            && !with.contains("was not created"),
        "{with}"
    );
    // The server validates fields only when it stores an object, so the chart is installed, too.
    plane.helm(&install);
    let made = async |path: &str| client.request::<Value>(get(path)).await.expect("found");
    let rule =
        made("/apis/monitoring.coreos.com/v1/namespaces/default/prometheusrules/ipam-operator")
            .await;
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("rules.json");
    std::fs::write(&file, rule["spec"].to_string()).expect("written");
    let done = Command::new(tool("promtool"))
        .args(["check", "rules"])
        .arg(&file)
        .output()
        .expect("runs");
    assert!(
        done.status.success(),
        "{}",
        String::from_utf8_lossy(&done.stdout)
    );
    let maps =
        made("/api/v1/namespaces/default/configmaps?labelSelector=grafana_dashboard%3D1").await;
    let maps = maps["items"].as_array().expect("a list");
    assert_eq!(maps.len(), 4);
    for map in maps {
        for (name, text) in map["data"].as_object().expect("data") {
            let there: Value = serde_json::from_str(text.as_str().expect("text")).expect("JSON");
            let file = std::fs::read_to_string(
                Path::new(&repo(CHART)).join("files/dashboards").join(name),
            )
            .expect("found");
            assert_eq!(there, serde_json::from_str::<Value>(&file).expect("JSON"));
        }
    }
    plane.helm(&["uninstall", "ipam-operator", "--namespace", "default"]);
}

/// The server's own pod security admission: by default the pods are permitted in a restricted
/// namespace, and with the host network only in a privileged one.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn pod_security_admission_accepts_the_pods() {
    let plane = ControlPlane::bare(ApiGroup::V3).await;
    let client = plane.client().await;
    for level in ["restricted", "privileged"] {
        let labels = json!({ "pod-security.kubernetes.io/enforce": level });
        let namespace = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": {
            "name": level, "labels": labels } });
        create(&client, "/api/v1/namespaces", &namespace).await;
    }
    let admitted = async |level: &str, values: &[&str]| {
        let mut answers = Vec::new();
        for document in template(values).split("\n---\n") {
            let object: Value = yaml_serde::from_str(document).expect("YAML");
            let mut pod = match object["kind"].as_str() {
                Some("Deployment") => object["spec"]["template"].clone(),
                Some("Pod") => object.clone(),
                _ => continue,
            };
            pod["metadata"]["name"] = "tried".into();
            pod["metadata"]["namespace"] = level.into();
            let path = format!("/api/v1/namespaces/{level}/pods?dryRun=All");
            let request =
                axum::http::Request::post(path).header("content-type", "application/json");
            let answer = client
                .request::<Value>(
                    request
                        .body(pod.to_string().into_bytes())
                        .expect("a request"),
                )
                .await;
            answers.push(answer.map(drop).map_err(|e| e.to_string()));
        }
        answers
    };
    let all = |n| vec![Ok(()); n];
    assert_eq!(
        admitted("restricted", &[]).await,
        all(2),
        "the operator and the pod of helm test"
    );
    assert_eq!(
        admitted(
            "restricted",
            &[
                "--set",
                "metrics.tls.secretName=cert,adminPage.expose=true,adminPage.acknowledgeOpen=true"
            ]
        )
        .await,
        all(2)
    );
    let host = ["--set", "hostNetwork=true,tests.enabled=false"];
    assert_eq!(admitted("privileged", &host).await, all(1));
    let refused = admitted("restricted", &host).await;
    assert!(
        matches!(&refused[..], [Err(why)] if why.contains("host namespaces")),
        "{refused:?}"
    );
}
