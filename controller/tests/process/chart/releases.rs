//! Tests that the values and installations of every release keep working.
//!
//! The folder of each release in `tests/compat/releases` has its chart, and values that a user could
//! have written for it. Everything that the released chart makes of these values, the current chart
//! must make too. Additions pass.

use std::path::Path;

use ipam_tests::control_plane::{create_namespace, helm};

use super::*;
use crate::objects::{Objects, changes, collection, objects};
use crate::repo;

const RELEASES: &str = "tests/compat/releases";

/// Their schemas have one form for each key of `config`, and their frozen values omit some keys.
const BEFORE_6DC34E5: [&str; 2] = ["251a9ad", "0d8f45f"];

/// Helm spends most of its time on the OpenAPI schemas. The tests in `values` validate the objects.
const NO_SCHEMAS: &str = "--disable-openapi-validation";

const ADVICE: &str = "Users of this release rely on that. Make the chart accept and render it as \
                      before, and add the new form beside it. Never edit tests/compat/releases.";

/// Returns the names of all releases.
fn releases() -> Vec<String> {
    let folders = std::fs::read_dir(repo(RELEASES)).expect("found");
    let folders = folders.map(|entry| entry.expect("readable"));
    let names: Vec<String> = folders
        .filter(|entry| entry.path().is_dir())
        .map(|entry| entry.file_name().display().to_string())
        .collect();
    assert!(names.len() >= 3, "{names:?}");
    names
}

pub(super) fn released_chart(release: &str) -> String {
    format!("{RELEASES}/{release}/chart.tgz")
}

/// Returns the flags that tests/compat/old-versions.md prescribes for users of a release.
fn setting(release: &str) -> &'static [&'static str] {
    match release {
        "251a9ad" => &["--set", "config.compatibility=251a9ad"],
        _ => &[],
    }
}

/// A Helm release in a namespace of the same name.
pub(super) struct Installation<'a> {
    pub plane: &'a ControlPlane,
    name: String,
}

impl<'a> Installation<'a> {
    pub fn new(plane: &'a ControlPlane, name: &str, chart: &str, flags: &[&str]) -> Self {
        let name = name.to_owned();
        let installation = Self { plane, name };
        let install = [&[chart, "--create-namespace", NO_SCHEMAS], flags].concat();
        installation.helm(&["install"], &install);
        installation
    }

    /// Runs a command of Helm on the release, and returns the output.
    pub fn helm(&self, command: &[&str], rest: &[&str]) -> String {
        let release = [&self.name, "-n", &self.name];
        self.plane.helm(&[command, &release, rest].concat())
    }

    /// Upgrades the release, and returns the output with the notes.
    pub fn upgrade(&self, chart: &str, flags: &[&str]) -> String {
        self.helm(&["upgrade"], &[&[chart, NO_SCHEMAS], flags].concat())
    }

    /// Reads the object of this kind that has the default name.
    pub async fn object(&self, api: &str, kind: &str) -> Value {
        let namespace = (!kind.starts_with("Cluster")).then_some(&self.name);
        let metadata = json!({ "name": format!("{}-{NAME}", self.name), "namespace": namespace });
        self.stored(&json!({ "apiVersion": api, "kind": kind, "metadata": metadata }))
            .await
    }

    async fn stored(&self, object: &Value) -> Value {
        let name = object["metadata"]["name"].as_str().expect("a name");
        let path = format!("{}/{name}", collection(object));
        let client = self.plane.client().await;
        let stored = client.request(get_request(&path)).await;
        stored.unwrap_or_else(|e| panic!("{path}: {e}"))
    }

    /// Reads all objects of the release, without the fields that differ after each write.
    async fn objects(&self) -> Objects {
        let mut all = objects(&self.helm(&["get", "manifest"], &[]));
        for object in all.values_mut() {
            *object = self.stored(object).await;
            for field in ["generation", "managedFields", "resourceVersion"] {
                take(&mut object["metadata"], field);
            }
        }
        all
    }
}

fn take(object: &mut Value, field: &str) -> Value {
    let removed = object.as_object_mut().and_then(|map| map.remove(field));
    removed.unwrap_or_default()
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Returns one entry for each permission of a role.
fn permissions(rules: &Value) -> Value {
    let mut all = json!({});
    for rule in items(rules) {
        for group in items(&rule["apiGroups"]) {
            for resource in items(&rule["resources"]) {
                for verb in items(&rule["verbs"]) {
                    let names = &rule["resourceNames"];
                    let key = format!("{verb} {resource} of {group}, names {names}");
                    all[key.replace('"', "")] = true.into();
                }
            }
        }
    }
    all
}

/// Returns the rules by name, with the parts that values decide. Queries and texts may improve.
fn alerts(spec: &Value) -> Value {
    let mut all = json!({});
    for rule in items(&spec["groups"])
        .iter()
        .flat_map(|g| items(&g["rules"]))
    {
        let name = rule["alert"].as_str().or(rule["record"].as_str());
        let entry = &mut all[name.expect("a name")];
        *entry = json!({ "labels": rule["labels"], "for": rule["for"] });
        for link in ["runbook_url", "dashboard_url"] {
            if let Some(url) = rule["annotations"].get(link) {
                entry[link] = url.clone();
            }
        }
        let query = rule["expr"].as_str().expect("a query");
        for selector in query.split('{').skip(1) {
            let first = selector.split([',', '}']).next().unwrap_or_default();
            entry["selects"][first] = true.into();
        }
        for threshold in query.split("> ").filter(|rest| rest.starts_with("0.")) {
            entry["thresholds"][threshold.split(' ').next().unwrap_or_default()] = true.into();
        }
    }
    all
}

/// Replaces the ways in which a monitor sets the label `job` by the result.
fn resolve_job(monitor: &mut Value, endpoints: &str) {
    let label = take(&mut monitor["spec"], "jobLabel");
    let label = label.as_str().unwrap_or_default();
    let mut job = monitor["metadata"]["labels"].get(label).cloned();
    let endpoint = &mut monitor["spec"][endpoints][0];
    let all = take(endpoint, "relabelings");
    let (of_job, others): (Vec<_>, Vec<_>) =
        items(&all).iter().partition(|r| r["targetLabel"] == "job");
    if let Some(last) = of_job.last() {
        job = Some(last["replacement"].clone());
    }
    endpoint["relabelings"] = json!(others);
    monitor["job"] = job.unwrap_or_else(|| format!("the label {label}").into());
}

/// Returns the objects in a form in which equal meanings are equal, and additions move nothing.
fn meaning(mut all: Objects) -> Objects {
    for object in all.values_mut() {
        let kind = object["kind"].as_str().expect("a kind").to_owned();
        match kind.as_str() {
            "Role" | "ClusterRole" => object["rules"] = permissions(&object["rules"]),
            "PrometheusRule" => object["spec"] = alerts(&object["spec"]),
            "ServiceMonitor" => resolve_job(object, "endpoints"),
            "PodMonitor" => resolve_job(object, "podMetricsEndpoints"),
            "ConfigMap" => {
                for (name, file) in object["data"].as_object_mut().expect("data") {
                    let text = file.as_str().expect("text");
                    if name == "config.yaml" {
                        let mut config: Value = yaml_serde::from_str(text).expect("YAML");
                        config["mode"] = config["mode"].as_str().unwrap_or("enforce").into();
                        *file = config;
                    } else if name.starts_with("ipam-") {
                        let dashboard: Value = serde_json::from_str(text).expect("JSON");
                        *file = dashboard["uid"].clone();
                    }
                }
            }
            _ => {}
        }
    }
    all
}

/// Returns whether a difference from a release is intended.
fn is_excepted(release: &str, line: &str) -> bool {
    // The checksum only restarts the pods, as a change of the two labels does.
    let versions = [
        "helm.sh/chart",
        "app.kubernetes.io/version",
        "checksum/config",
    ];
    let of_251a9ad = [
        // The operator of the same release no longer makes these requests.
        "rules.list leases",
        "rules.watch leases",
        "rules.patch leases",
        // The hour that the query looked back has moved to this field.
        "IPAMLeaksNotReclaimed.for",
    ];
    // Conflicts no longer wait for the hourly consistency check, and the alert fires sooner.
    let sooner = "IPAMAddressConflict.for: \"10m\"";
    versions.iter().any(|label| line.contains(label))
        || line.contains(sooner)
        || release == "251a9ad" && of_251a9ad.iter().any(|part| line.contains(part))
}

#[track_caller]
fn assert_nothing_is_lost(release: &str, case: &str, before: Objects, after: Objects) {
    let mut lost = changes(&meaning(before), &meaning(after));
    lost.retain(|line| line.starts_with('-') && !is_excepted(release, line));
    assert!(
        lost.is_empty(),
        "release {release}, {case}: the chart no longer creates\n{}\n{ADVICE}",
        lost.join("\n")
    );
}

/// Unpacks the chart of a release, and returns the folder that contains its files.
fn unpack(release: &str, into: &Path) -> std::path::PathBuf {
    let done = std::process::Command::new("tar")
        .arg("-xzf")
        .arg(repo(&released_chart(release)))
        .arg("-C")
        .arg(into)
        .status();
    assert!(done.expect("runs").success());
    into.join(NAME)
}

#[test]
#[ignore = "needs tests/tools"]
fn released_values_render_as_they_did() {
    for release in releases() {
        let folder = tempfile::tempdir().expect("a folder");
        let defaults = unpack(&release, folder.path()).join("values.yaml");
        let defaults = defaults.to_str().expect("text");
        let frozen = format!("{RELEASES}/{release}/values.yaml");
        let others = "serviceMonitor.enabled=false,podMonitor.enabled=true,\
                      podDisruptionBudget.minAvailable=null,podDisruptionBudget.maxUnavailable=2,\
                      hostNetwork=true,hostUsers=null,adminPage.acknowledgeOpen=true,\
                      serviceAccount.create=false,image.digest=sha256:"
            .to_owned()
            + &"0".repeat(64);
        for values in [
            &["-f", &frozen][..],
            &["-f", &frozen, "--set", &others],
            &["-f", defaults, "--set", "image.tag=v9"],
        ] {
            let render = |chart: &str, more: &[&str]| {
                let template = ["template", NAME, chart, "-n", NAMESPACE];
                let text = helm(&[&template, values, more].concat());
                objects(&text.unwrap_or_else(|e| panic!("{chart} {values:?}: {e}\n{ADVICE}")))
            };
            // Without a cluster, the chart cannot see which mode was in effect.
            let mode: &[&str] = match release.as_str() {
                "251a9ad" => &["--set", "config.mode=enforce"],
                _ => &[],
            };
            let before = render(&released_chart(&release), &[]);
            let after = render(CHART, &[setting(&release), mode].concat());
            assert_nothing_is_lost(&release, &values.join(" "), before, after);
        }
    }
}

/// Collects the places at which the schema `now` may refuse a value that `then` accepts.
fn narrowed(then: &Value, now: &Value, path: &str, out: &mut Vec<String>) {
    for (name, old) in then["properties"].as_object().into_iter().flatten() {
        let path = format!("{path}.{name}");
        match now["properties"].get(name) {
            Some(new) => narrowed(old, new, &path, out),
            None => out.push(format!("{path} is gone")),
        }
    }
    let set = |value: &Value| value.as_array().cloned().unwrap_or(vec![value.clone()]);
    for (keyword, new) in now.as_object().into_iter().flatten() {
        let old = &then[keyword];
        let numbers = old.as_f64().zip(new.as_f64());
        let accepts = match keyword.as_str() {
            "description" | "title" | "default" => true,
            // New properties restrict values only where any property was permitted.
            "properties" if then["additionalProperties"] != false && path != ".global" => {
                let mut names = new.as_object().expect("properties").keys();
                names.all(|name| old.get(name).is_some())
            }
            "properties" => true,
            "items" | "additionalProperties" if old.is_object() && new.is_object() => {
                narrowed(old, new, &format!("{path}[]"), out);
                true
            }
            "type" | "enum" => !old.is_null() && set(old).iter().all(|v| set(new).contains(v)),
            "minimum" | "exclusiveMinimum" => numbers.is_some_and(|(old, new)| new <= old),
            "maximum" | "exclusiveMaximum" => numbers.is_some_and(|(old, new)| new >= old),
            _ => old == new,
        };
        if !accepts {
            out.push(format!("{path}: {keyword} was {old}, and is {new}"));
        }
    }
}

/// Reduces each key of `config` to the schema of its usual form or null, without the syntax of
/// strings. `values/spellings.rs` checks that it is no narrower than the operator's.
fn usual_forms(schema: &mut Value) {
    let forms = schema["if"]["anyOf"].as_array();
    if let Some(forms) = forms.or(schema["anyOf"].as_array()).cloned() {
        *schema = forms[0].clone();
        if schema["type"].is_string() && forms.contains(&json!({ "type": "null" })) {
            schema["type"] = json!([schema["type"], "null"]);
        }
    }
    let keywords = schema.as_object_mut().expect("a schema");
    keywords.retain(|keyword, _| !["pattern", "not", "maxLength"].contains(&keyword.as_str()));
    keywords.get_mut("items").into_iter().for_each(usual_forms);
    let properties = keywords
        .get_mut("properties")
        .and_then(Value::as_object_mut);
    properties
        .into_iter()
        .flatten()
        .for_each(|(_, key)| usual_forms(key));
}

#[test]
fn schema_accepts_every_released_value() {
    let schema = |chart: &Path| -> Value {
        let text = std::fs::read_to_string(chart.join("values.schema.json")).expect("found");
        serde_json::from_str(&text).expect("JSON")
    };
    for release in releases() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut then = schema(&unpack(&release, folder.path()));
        if !BEFORE_6DC34E5.contains(&release.as_str()) {
            usual_forms(&mut then["properties"]["config"]);
        }
        let mut found = Vec::new();
        let mut now = schema(&repo(CHART));
        usual_forms(&mut now["properties"]["config"]);
        narrowed(&then, &now, "", &mut found);
        assert!(found.is_empty(), "release {release}: {found:#?}\n{ADVICE}");
    }
}

/// Collects the properties of a schema for which the values have no example.
fn unset(schema: &Value, values: &Value, path: &str, out: &mut Vec<String>) {
    for (name, property) in schema["properties"].as_object().into_iter().flatten() {
        let path = format!("{path}.{name}");
        match values.get(name) {
            Some(value) => unset(property, value, &path, out),
            None => out.push(path),
        }
    }
}

#[test]
fn recorded_values_set_every_value_of_their_chart() {
    let mut complete = releases();
    complete.retain(|release| !BEFORE_6DC34E5.contains(&release.as_str()));
    assert!(!complete.is_empty());
    for release in complete {
        let folder = tempfile::tempdir().expect("a folder");
        let schema = unpack(&release, folder.path()).join("values.schema.json");
        let schema = std::fs::read_to_string(schema).expect("found");
        let values = repo(&format!("{RELEASES}/{release}/values.yaml"));
        let values = std::fs::read_to_string(values).expect("found");
        let mut missing = Vec::new();
        unset(
            &serde_json::from_str(&schema).expect("JSON"),
            &yaml_serde::from_str(&values).expect("YAML"),
            "",
            &mut missing,
        );
        assert!(missing.is_empty(), "release {release}: {missing:#?}");
    }
}

/// Starts a control plane that accepts the objects of the frozen values.
async fn start_plane() -> ControlPlane {
    let plane = ControlPlane::bare(ApiGroup::V3).await;
    let monitors = "tests/data/crds/monitoring.yaml";
    plane.define(monitors, |_| {}).await;
    for namespace in ["net", "mon"] {
        create_namespace(&plane.client().await, namespace).await;
    }
    plane
}

/// Installs each release, and upgrades it with the flags that `flags` returns for its values file.
async fn released_installations_upgrade(flags: fn(&str) -> Vec<&str>) {
    let plane = start_plane().await;
    for release in releases() {
        let frozen = format!("{RELEASES}/{release}/values.yaml");
        let file = ["-f", &frozen];
        let installation = Installation::new(&plane, "ops", &released_chart(&release), &file);
        let before = installation.objects().await;
        let flags = [&flags(&frozen), setting(&release)].concat();
        installation.upgrade(CHART, &flags);
        let after = installation.objects().await;
        assert_nothing_is_lost(&release, &flags.join(" "), before, after);
        installation.helm(&["uninstall"], &[]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn released_installations_upgrade_with_their_stored_values() {
    released_installations_upgrade(|_| vec!["--reuse-values"]).await;
}

/// `released_values_render_as_they_did` compares the same objects without a server.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "run by tests/long/variants"]
async fn released_installations_upgrade_with_their_values_file() {
    released_installations_upgrade(|file| vec!["-f", file]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn upgrade_from_251a9ad_warns_about_expanded_extra_objects() {
    let plane = ControlPlane::bare(ApiGroup::V3).await;
    let object = json!([{ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "texts" },
        "data": { "legend": "pool {{ .ippool }}" } }]);
    let values = ["--set-json", &format!("extraObjects={object}")];
    let installation = Installation::new(&plane, "ops", &released_chart("251a9ad"), &values);
    let advice = "To keep the objects exactly as written, set config.compatibility to 251a9ad";
    let dry_run = [&["--reuse-values", "--dry-run=server"], setting("251a9ad")].concat();
    assert!(!installation.upgrade(CHART, &dry_run).contains(advice));
    assert!(installation.upgrade(CHART, &values).contains(advice));
    assert!(!installation.upgrade(CHART, &values).contains(advice));
}
