//! Finds the installed operators, and reads their configuration files.

mod installation;
mod state;
mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use ipam::StoreError;
use ipam::store::Freshness;
use ipam_client::admin::OPERATOR;
use ipam_client::managed_fields::decode_read_only;
use ipam_client::object::escaped;
use ipam_client::reader::ObjectReader;
use ipam_client::store::KubeStore;
use ipam_dump::config_file;
use serde_json::Value;

use self::installation::Workload;
pub use self::installation::{Installation, InstalledPod};
pub use self::state::{Breaker, Condition, Health, IdleLeader, OperatorState, Overdue};
pub use self::values::{ConfiguredValues, UnknownValue};
use crate::remembered::LeaseName;

/// Selects the pods of the chart whatever `nameOverride` is.
const OF_THE_CHART: &str = concat!(
    "helm.sh/chart in (ipam-operator-0.1.0,ipam-operator-0.1.1,ipam-operator-0.1.2,",
    "ipam-operator-0.1.3,ipam-operator-0.1.4,ipam-operator-0.1.5,ipam-operator-0.1.6,",
    "ipam-operator-0.1.7,ipam-operator-0.1.8,ipam-operator-0.1.9,ipam-operator-0.1.10,",
    "ipam-operator-0.1.11,ipam-operator-0.1.12,ipam-operator-",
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
    /// The operators, sorted by their namespaces and Leases.
    pub installations: Vec<Installation>,
    /// Why a list of Deployments or pods has failed, so that an operator may be missing.
    pub failed_search: Option<String>,
}

/// A container that runs the operator.
struct Instance {
    namespace: String,
    workload: Workload,
    container: Value,
    source: Option<Source>,
    /// Path of the configuration file in the container, if it is known.
    path: Option<PathBuf>,
    /// Whether this program may be running in the same pod.
    is_own: bool,
}

/// Where an operator gets its configuration file from.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    /// A key of a ConfigMap.
    ConfigMap {
        namespace: String,
        name: String,
        key: String,
    },
    /// Another place, which `what` describes.
    Other { namespace: String, what: String },
}

impl Source {
    fn describe(&self) -> String {
        match self {
            Self::ConfigMap {
                namespace,
                name,
                key,
            } => format!("{key} of ConfigMap {namespace}/{name}"),
            Self::Other { namespace, what } => format!("{what} in namespace {namespace}"),
        }
    }

    /// Reads the text of the file from the API server.
    async fn read(&self, store: &KubeStore) -> Result<String, ConfigError> {
        let Self::ConfigMap {
            namespace,
            name,
            key,
        } = self
        else {
            return Err(ConfigError::NoConfigMap);
        };
        let path = format!(
            "/api/v1/namespaces/{}/configmaps/{}",
            escaped(namespace),
            escaped(name)
        );
        let body = ObjectReader::new(store).get("ConfigMap", &path).await?;
        let object: Value = decode_read_only(body)?;
        let text = object["data"][key].as_str().ok_or(ConfigError::NoKey)?;
        Ok(text.to_owned())
    }

    /// Reads the text of the file from the API server, or else from the `local` path.
    async fn read_or_open(
        &self,
        store: &KubeStore,
        local: Option<&Path>,
    ) -> Result<String, ConfigError> {
        match (self.read(store).await, local) {
            (Err(remote), Some(path)) => config_file::read(path).map_err(|local| {
                let remote = Box::new(remote);
                ConfigError::NeitherPlace { remote, local }
            }),
            (read, _) => read,
        }
    }
}

/// Why the configuration file of an operator cannot be read.
#[derive(Debug, thiserror::Error)]
enum ConfigError {
    #[error("the file does not come from a ConfigMap volume")]
    NoConfigMap,
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("the key does not exist")]
    NoKey,
    #[error("{remote}; {local}")]
    NeitherPlace {
        remote: Box<ConfigError>,
        local: std::io::Error,
    },
}

/// A list that may have objects with a container of the operator.
struct Search {
    kind: &'static str,
    path: &'static str,
    /// Further parameters, each with a leading `&`.
    selector: String,
}

impl Search {
    /// Returns the lists of all Deployments, of the operator's pods, and of the `own` pod.
    fn all(own: Option<(&str, &str)>) -> Vec<Self> {
        let deployments = Self {
            kind: "Deployment",
            path: "/apis/apps/v1/deployments",
            selector: String::new(),
        };
        let mut searches = vec![
            deployments,
            Self::pods("labelSelector", OPERATOR),
            Self::pods("labelSelector", OF_THE_CHART),
        ];
        if let Some((namespace, name)) = own {
            let fields = format!("metadata.namespace={namespace},metadata.name={name}");
            searches.push(Self::pods("fieldSelector", &fields));
        }
        searches
    }

    fn pods(parameter: &str, selector: &str) -> Self {
        Self {
            kind: "Pod",
            path: "/api/v1/pods",
            selector: format!("&{parameter}={}", escaped(selector)),
        }
    }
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
    let mut configs = InstalledConfigs::default();
    let mut instances = Vec::new();
    let mut failed_search = None;
    for Search {
        kind,
        path,
        selector,
    } in Search::all(own)
    {
        let mut take = |object: Value| instances.extend(instances_in(kind, &object, own));
        let list =
            ObjectReader::new(store).each(kind, path, &selector, Freshness::Latest, &mut take);
        match list.await {
            Ok(_) => {}
            Err(StoreError::Forbidden(_)) if kind == "Deployment" => configs.may_be_stopped = true,
            Err(e) => {
                let place = format!("the list of {kind}s");
                failed_search = Some(format!("{kind}s cannot be listed: {e}"));
                configs.files.insert(place, Err(e.to_string()));
            }
        }
    }
    configs.may_be_stopped &= instances.is_empty();

    for (source, local) in sources_with_local_paths(&instances) {
        let read = source.read_or_open(store, local).await;
        let read = read.map_err(|e| e.to_string());
        configs.files.insert(source.describe(), read);
    }

    let installations = Installation::all(instances, &configs);
    InstalledOperators {
        leases: installations.iter().map(|one| one.lease.clone()).collect(),
        configs,
        installations,
        failed_search,
    }
}

/// Returns the containers of a Deployment or pod that run the operator.
fn instances_in(kind: &str, object: &Value, own: Option<(&str, &str)>) -> Vec<Instance> {
    if matches!(text(&object["status"]["phase"]), "Succeeded" | "Failed") {
        return Vec::new();
    }
    let namespace = text(&object["metadata"]["namespace"]);
    let name = text(&object["metadata"]["name"]);
    let spec = &object["spec"];
    let pod = spec.pointer("/template/spec").unwrap_or(spec);
    let mut instances = Vec::new();
    for container in items(&pod["containers"]).filter(|c| is_operator(c)) {
        let (source, path) = config_source(namespace, pod, container).unzip();
        instances.push(Instance {
            namespace: namespace.into(),
            workload: Workload::of(kind, object),
            container: container.clone(),
            source,
            path: path.flatten(),
            is_own: kind == "Pod" && own == Some((namespace, name)),
        });
    }
    instances
}

/// Returns each source once, with the path at which this program may find the file itself.
fn sources_with_local_paths(instances: &[Instance]) -> BTreeMap<&Source, Option<&Path>> {
    let mut sources = BTreeMap::new();
    for instance in instances {
        let Some(source) = &instance.source else {
            continue;
        };
        let local = sources.entry(source).or_default();
        if instance.is_own {
            *local = instance.path.as_deref();
        }
    }
    sources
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
    let other = |what: String| Source::Other {
        namespace: namespace.into(),
        what,
    };
    let variable = items(&container["env"]).rfind(|variable| variable["name"] == VARIABLE);
    let file = match (option_value(container, "config"), variable) {
        (Some(file), _) => file,
        (None, Some(variable)) if variable["valueFrom"].is_null() => text(&variable["value"]),
        (None, None) if items(&container["envFrom"]).next().is_none() => "",
        (None, _) => {
            let what = format!("the file that {VARIABLE} may specify");
            return Some((other(what), None));
        }
    };
    if file.is_empty() {
        return None;
    }
    // The working directory of the image is the root.
    let path = Path::new("/").join(file);
    let source = match mounted_config_map(pod, container, &path) {
        Some((name, key)) => Source::ConfigMap {
            namespace: namespace.into(),
            name,
            key,
        },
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
    use ipam_client::fake::{ReceivedRequest, Server, page, refusal};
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
                Some((Source::ConfigMap { name, key, .. }, _)) => format!("{name} {key}"),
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
            let values =
                ConfiguredValues::new(container, config_file::parse(file).unwrap_or_default());
            assert_eq!(values.lease("ns").to_string(), want);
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

    /// Returns the pod or Deployment `ns/op`, which has the file at `path` from a ConfigMap.
    fn operator(path: &Path) -> Value {
        let mount = json!({"name": "v", "mountPath": path, "subPath": "key"});
        let container = json!({"name": "ipam-operator", "args": ["run", "--config", path],
            "volumeMounts": [mount]});
        let volume = json!({"name": "v", "configMap": {"name": "map"}});
        json!({"metadata": {"name": "op", "namespace": "ns"},
            "spec": {"containers": [container], "volumes": [volume]}})
    }

    /// Returns the files of a cluster whose only objects are a ConfigMap and those in the list of
    /// `plural`. The user may not read the kind `forbidden`.
    async fn configs(
        (plural, objects): (&str, &[Value]),
        forbidden: &str,
        own: Option<(&str, &str)>,
    ) -> InstalledConfigs {
        let mut server = Server::new();
        let store = server.store();
        let answer = |request: &ReceivedRequest| match request.what.as_str() {
            what if what.contains(forbidden) => refusal(403),
            "GET /api/v1/namespaces/ns/configmaps/map" => {
                (200, json!({"data": {"key": "remote"}}).to_string())
            }
            what if what.contains(plural) => (200, page("1", "", objects)),
            _ => (200, page("1", "", &[])),
        };
        server.during(installed_configs(&store, own), answer).await
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_own_pod_has_the_file_of_a_config_map_that_cannot_be_read() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), "local").expect("written");
        let objects = [operator(file.path())];
        for (plural, forbidden, own, want) in [
            ("pods", "nothing", "op", Some("remote")),
            ("pods", "configmaps", "op", Some("local")),
            ("pods", "configmaps", "other", None),
            ("deployments", "configmaps", "op", None),
        ] {
            let found = configs((plural, &objects), forbidden, Some(("ns", own))).await;
            let text = found.files["key of ConfigMap ns/map"].as_deref().ok();
            assert_eq!(text, want, "{plural} {forbidden} {own}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_forbidden_list_of_pods_is_an_error_and_one_of_deployments_a_doubt() {
        let found = configs(("pods", &[]), "pods", None).await;
        assert!(found.files["the list of Pods"].is_err() && !found.may_be_stopped);
        let found = configs(("pods", &[]), "deployments", None).await;
        assert!(found.files.is_empty() && found.may_be_stopped);
    }
}
