//! Finds the installed operators, and reads their configuration files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use ipam::StoreError;
use ipam::store::Freshness;
use ipam_client::admin::OPERATOR;
use ipam_client::reader::ObjectReader;
use ipam_client::store::{KubeStore, escaped};
use ipam_dump::config_file;
use serde_json::Value;

use crate::remembered::LeaseName;

/// Selects the pods of the chart whatever `nameOverride` is.
const OF_THE_CHART: &str = concat!(
    "helm.sh/chart in (ipam-operator-0.1.0,ipam-operator-",
    env!("CARGO_PKG_VERSION"),
    ")"
);

/// The configuration files of all operators in a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InstalledConfigs {
    /// The text of each file, or why it cannot be read, by a description of its place.
    pub files: BTreeMap<String, Result<String, String>>,
    /// Whether no operator was found, but one without pods would not have been: listing Deployments
    /// is forbidden.
    pub may_be_stopped: bool,
}

/// What is known of all operators in a cluster.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct InstalledOperators {
    /// Their configuration files.
    pub configs: InstalledConfigs,
    /// The Leases that they use if they elect a leader.
    pub leases: BTreeSet<LeaseName>,
}

/// A container that runs the operator.
struct Instance {
    namespace: String,
    container: Value,
    source: Option<Source>,
}

impl Instance {
    /// Returns the name of the Lease. `file` is the text of the configuration file.
    fn lease(&self, file: &str) -> LeaseName {
        let file = config_file::parse(file).map_or(Value::Null, Value::Object);
        let setting = |option: &str, key: &str| {
            let variable = format!("IPAM_OPERATOR_{}", option.replace('-', "_").to_uppercase());
            let variable = items(&self.container["env"]).rfind(|v| v["name"] == variable);
            let places = [
                option_value(&self.container, option),
                variable.and_then(|variable| variable["value"].as_str()),
                file["leaderElection"][key].as_str(),
                file[format!("leaderElection.{key}")].as_str(),
            ];
            let mut values = places.into_iter().flatten();
            values.find(|value| !value.is_empty()).map(str::to_owned)
        };
        LeaseName {
            namespace: setting("lease-namespace", "leaseNamespace")
                .unwrap_or_else(|| self.namespace.clone()),
            name: setting("lease-name", "leaseName").unwrap_or_else(|| "ipam-operator".into()),
        }
    }
}

/// Where an operator gets its configuration file from.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    /// A key of a ConfigMap, as namespace, name and key.
    ConfigMap(String, String, String),
    /// Another place, as namespace and description.
    Other(String, String),
}

/// Reads the configuration file of every operator that has a Deployment or a pod. `own` is the
/// namespace and name of the pod in which this program may be running: the operator may not read its
/// ConfigMap, but has the file.
pub async fn installed_configs(store: &KubeStore, own: Option<(&str, &str)>) -> InstalledConfigs {
    installed_operators(store, own).await.configs
}

/// Does the same as [`installed_configs`], and also finds the names of the operators' Leases.
pub async fn installed_operators(
    store: &KubeStore,
    own: Option<(&str, &str)>,
) -> InstalledOperators {
    let mut lists = vec![("Deployment", "/apis/apps/v1/deployments", String::new())];
    let pods = |by, selector| {
        (
            "Pod",
            "/api/v1/pods",
            format!("&{by}={}", escaped(selector)),
        )
    };
    lists.extend([OPERATOR, OF_THE_CHART].map(|labels| pods("labelSelector", labels)));
    let own_fields = own.map(|(ns, name)| format!("metadata.namespace={ns},metadata.name={name}"));
    lists.extend(own_fields.iter().map(|own| pods("fieldSelector", own)));

    let mut sources = BTreeMap::<Source, Option<PathBuf>>::new();
    let mut installed = InstalledConfigs::default();
    let mut instances = Vec::new();
    for (kind, path, selector) in lists {
        let mut take = |object: Value| {
            let metadata = &object["metadata"];
            let spec = &object["spec"];
            let namespace = text(&metadata["namespace"]);
            let name = text(&metadata["name"]);
            let pod = spec.pointer("/template/spec").unwrap_or(spec);
            let has_ended = matches!(text(&object["status"]["phase"]), "Succeeded" | "Failed");
            for container in items(&pod["containers"]).filter(|c| !has_ended && is_operator(c)) {
                let found = config_source(namespace, pod, container);
                instances.push(Instance {
                    namespace: namespace.into(),
                    container: container.clone(),
                    source: found.as_ref().map(|(source, _)| source.clone()),
                });
                let Some((source, file)) = found else {
                    continue;
                };
                let local = sources.entry(source).or_default();
                if kind == "Pod" && own == Some((namespace, name)) {
                    *local = file;
                }
            }
        };
        let list =
            ObjectReader::new(store).each(kind, path, &selector, Freshness::Latest, &mut take);
        match list.await {
            Ok(_) => {}
            Err(StoreError::Forbidden(_)) if kind == "Deployment" => {
                installed.may_be_stopped = true
            }
            Err(e) => {
                let place = format!("the list of {kind}s");
                installed.files.insert(place, Err(e.to_string()));
            }
        }
    }
    installed.may_be_stopped &= instances.is_empty();
    let mut texts = BTreeMap::new();
    for (source, local) in sources {
        let (place, read) = read_config_text(store, source.clone()).await;
        let read = read.or_else(|why| match local {
            Some(file) => config_file::read(&file).map_err(|e| format!("{why}; {e}")),
            None => Err(why),
        });
        texts.insert(source, read.clone().unwrap_or_default());
        installed.files.insert(place, read);
    }
    let lease = |instance: &Instance| {
        let file = instance
            .source
            .as_ref()
            .and_then(|source| texts.get(source));
        instance.lease(file.map_or("", String::as_str))
    };
    InstalledOperators {
        configs: installed,
        leases: instances.iter().map(lease).collect(),
    }
}

/// Returns the description of a source, and its text.
async fn read_config_text(store: &KubeStore, source: Source) -> (String, Result<String, String>) {
    let (namespace, name, key) = match source {
        Source::ConfigMap(namespace, name, key) => (namespace, name, key),
        Source::Other(namespace, what) => {
            let why = "the file does not come from a ConfigMap volume".into();
            return (format!("{what} in namespace {namespace}"), Err(why));
        }
    };
    let path = [&namespace, &name].map(|part| escaped(part));
    let path = format!("/api/v1/namespaces/{}", path.join("/configmaps/"));
    let body = ObjectReader::new(store).get("ConfigMap", &path).await;
    let read = body.map_err(|e| e.to_string()).and_then(|body| {
        let object: Value = serde_json::from_slice(&body).map_err(|e| e.to_string())?;
        let text = object["data"][&key].as_str().map(str::to_owned);
        text.ok_or_else(|| "the key does not exist".into())
    });
    (format!("{key} of ConfigMap {namespace}/{name}"), read)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(list: &Value) -> impl DoubleEndedIterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Returns the command and the arguments of a container.
fn words(container: &Value) -> Vec<&str> {
    let all = items(&container["command"]).chain(items(&container["args"]));
    all.map(text).collect()
}

/// Returns the value that the arguments of a container give to a long option.
fn option_value<'a>(container: &'a Value, option: &str) -> Option<&'a str> {
    let words = words(container);
    words.iter().enumerate().find_map(|(at, word)| {
        match word.strip_prefix("--")?.strip_prefix(option)? {
            "" => words.get(at + 1).copied(),
            rest => rest.strip_prefix('='),
        }
    })
}

/// Returns whether a container runs the operator on the cluster. Other projects have the same name,
/// but not the command `run`, which is the default of the image.
fn is_operator(container: &Value) -> bool {
    let words = words(container);
    let is_ours = |path: &str| {
        let last = path.rsplit('/').next().unwrap_or(path);
        last.split([':', '@']).next() == Some("ipam-operator")
    };
    let image = text(&container["image"]).split('@').next();
    let names = [
        Some(text(&container["name"])),
        image,
        words.first().copied(),
    ];
    names.into_iter().flatten().any(is_ours) && (words.is_empty() || words.contains(&"run"))
}

/// Returns the source of the configuration file of a container, and its path if that is known.
/// `None` if the operator has no such file.
fn config_source(
    namespace: &str,
    pod: &Value,
    container: &Value,
) -> Option<(Source, Option<PathBuf>)> {
    const VARIABLE: &str = "IPAM_OPERATOR_CONFIG";
    let other = |what: String| Source::Other(namespace.into(), what);
    let variable = items(&container["env"]).rfind(|variable| variable["name"] == VARIABLE);
    let file = match (option_value(container, "config"), variable) {
        (Some(file), _) => file,
        (None, Some(variable)) if variable["valueFrom"].is_null() => text(&variable["value"]),
        (None, None) if items(&container["envFrom"]).next().is_none() => "",
        (None, _) => {
            let what = format!("the file that {VARIABLE} may name");
            return Some((other(what), None));
        }
    };
    if file.is_empty() {
        return None;
    }
    // The working directory of the image is the root.
    let path = Path::new("/").join(file);
    let source = match mounted_config_map(pod, container, &path) {
        Some((name, key)) => Source::ConfigMap(namespace.into(), name, key),
        None => other(format!("the file {file}")),
    };
    Some((source, Some(path)))
}

/// Returns the name and key of the ConfigMap that provides a file of a container.
fn mounted_config_map(pod: &Value, container: &Value, file: &Path) -> Option<(String, String)> {
    let mounts = items(&container["volumeMounts"])
        .filter_map(|mount| Some((mount, file.strip_prefix(text(&mount["mountPath"])).ok()?)));
    let (mount, rest) = mounts.min_by_key(|(_, rest)| rest.components().count())?;
    let inside: PathBuf = Path::new(text(&mount["subPath"]))
        .components()
        .chain(rest.components())
        .collect();
    let volume = items(&pod["volumes"]).find(|volume| volume["name"] == mount["name"])?;
    let map = volume.get("configMap")?;
    let key = match items(&map["items"]).next() {
        None => inside.to_str()?,
        Some(_) => {
            let item = items(&map["items"]).find(|item| Path::new(text(&item["path"])) == inside);
            text(&item?["key"])
        }
    };
    Some((text(&map["name"]).into(), key.into()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_file_is_traced_through_arguments_variables_and_mounts() {
        let pod = json!({"volumes": [
            {"name": "plain", "configMap": {"name": "a"}},
            {"name": "renamed", "configMap": {"name": "b", "items": [{"key": "k", "path": "x/y"}]}},
            {"name": "secret", "secret": {"secretName": "c"}}]});
        let mounts = json!([
            {"name": "plain", "mountPath": "/etc/op/"},
            {"name": "plain", "mountPath": "/etc/op/single", "subPath": "other.yaml"},
            {"name": "renamed", "mountPath": "/etc/op/renamed"},
            {"name": "secret", "mountPath": "/secret"}]);
        let variable = json!([{"name": "IPAM_OPERATOR_CONFIG", "value": "/etc/op/v.yaml"}]);
        let indirect = json!([{"name": "IPAM_OPERATOR_CONFIG", "valueFrom": {}}]);
        for (mut container, want) in [
            (json!({"args": ["--config=/etc/op/c.yaml"]}), "a c.yaml"),
            (json!({"args": ["--config", "etc/op/c"]}), "a c"),
            (json!({"env": variable}), "a v.yaml"),
            (
                json!({"command": ["--config=/etc/op/c"], "env": variable}),
                "a c",
            ),
            (json!({"args": ["--config=/etc/op/single"]}), "a other.yaml"),
            (json!({"args": ["--config=/etc/op/renamed/x/y"]}), "b k"),
            (json!({"args": ["--config=/secret/c"]}), "unreadable"),
            (json!({"args": ["--config=/etc/opt/c"]}), "unreadable"),
            (json!({"env": indirect}), "unreadable"),
            (json!({"envFrom": [{}]}), "unreadable"),
            (json!({"args": ["run"]}), "none"),
        ] {
            container["volumeMounts"] = mounts.clone();
            let found = match config_source("ns", &pod, &container) {
                Some((Source::ConfigMap(_, name, key), _)) => format!("{name} {key}"),
                Some(_) => "unreadable".into(),
                None => "none".into(),
            };
            assert_eq!(found, want, "{container}");
        }
    }

    #[test]
    fn the_lease_is_named_by_arguments_then_variables_then_the_file() {
        let file = "leaderElection: {leaseName: nested}\nleaderElection.leaseNamespace: dotted";
        let variable = json!([{"name": "IPAM_OPERATOR_LEASE_NAME", "value": "variable"}]);
        for (container, file, want) in [
            (json!({}), "", "ns/ipam-operator"),
            (json!({}), file, "dotted/nested"),
            (json!({"env": variable}), file, "dotted/variable"),
            (
                json!({"args": ["--lease-namespace=a", "--lease-name", "b"], "env": variable}),
                file,
                "a/b",
            ),
        ] {
            let instance = Instance {
                namespace: "ns".into(),
                container,
                source: None,
            };
            assert_eq!(instance.lease(file).to_string(), want);
        }
    }

    #[test]
    fn only_containers_that_run_this_operator_count() {
        for (container, want) in [
            (json!({"name": "ipam-operator", "args": ["run"]}), true),
            (json!({"image": "r:5000/x/ipam-operator:1@sha256:0"}), true),
            (json!({"command": ["/bin/ipam-operator", "run"]}), true),
            (json!({"name": "web", "args": ["run"]}), false),
            (json!({"image": "ipam-operator", "args": ["config"]}), false),
            (
                json!({"name": "ipam-operator", "args": ["--config=/of/another/project"]}),
                false,
            ),
        ] {
            assert_eq!(is_operator(&container), want, "{container}");
        }
    }
}
