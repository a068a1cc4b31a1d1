//! The controllers of pods, and what the templates of workloads request for future pods.

use serde_json::{Map, Value, json};

use crate::requests::RequestAnnotations;

/// Label by which a Deployment tells its ReplicaSets apart. Its value ends their names.
pub(crate) const TEMPLATE_HASH: &str = "pod-template-hash";

/// Kind under which `collect` writes the template of any workload.
pub const POD_TEMPLATE: &str = "PodTemplate";

/// A kind with a template for pods.
pub struct WorkloadKind {
    /// `apiVersion`.
    pub version: &'static str,
    /// `kind`.
    pub kind: &'static str,
    /// The name in API paths.
    pub plural: &'static str,
}

impl WorkloadKind {
    const fn new(version: &'static str, kind: &'static str, plural: &'static str) -> Self {
        Self {
            version,
            kind,
            plural,
        }
    }
}

/// All kinds with a template for pods.
pub const KINDS: [WorkloadKind; 8] = [
    WorkloadKind::new("apps/v1", "Deployment", "deployments"),
    WorkloadKind::new("apps/v1", "StatefulSet", "statefulsets"),
    WorkloadKind::new("apps/v1", "DaemonSet", "daemonsets"),
    WorkloadKind::new("apps/v1", "ReplicaSet", "replicasets"),
    WorkloadKind::new("batch/v1", "CronJob", "cronjobs"),
    WorkloadKind::new("batch/v1", "Job", "jobs"),
    WorkloadKind::new("v1", "ReplicationController", "replicationcontrollers"),
    WorkloadKind::new("kubevirt.io/v1", "VirtualMachine", "virtualmachines"),
];

/// An object that creates pods in its namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Workload {
    /// Kind of the object. The pods of a Deployment count for it, not for their ReplicaSet.
    pub kind: String,
    /// Name of the object; empty in a dump of an earlier release, which has only the kind.
    pub name: String,
    /// API group of the kind; empty for the core group.
    pub group: String,
}

impl Workload {
    pub(crate) fn new(api_version: &str, kind: &str, name: &str) -> Self {
        let (group, _) = api_version.split_once('/').unwrap_or_default();
        Self {
            kind: kind.into(),
            name: name.into(),
            group: group.into(),
        }
    }

    /// Returns the workload of a pod with this controller and this value of [`TEMPLATE_HASH`].
    pub(crate) fn of_pod(self, hash: Option<&str>) -> Self {
        let deployment = hash.and_then(|hash| self.name.strip_suffix(hash)?.strip_suffix('-'));
        match deployment {
            Some(name) if self.is("apps", "ReplicaSet") => Self::new("apps/v1", "Deployment", name),
            _ => self,
        }
    }

    /// Returns whether the object is of a kind. Other projects use the names of Kubernetes' kinds,
    /// so the API group counts.
    pub fn is(&self, group: &str, kind: &str) -> bool {
        self.group == group && self.kind == kind
    }

    /// Returns the path of fields from the object to its template for pods.
    pub fn template_path(&self) -> &'static [&'static str] {
        match self.kind.as_str() {
            "CronJob" => &["spec", "jobTemplate", "spec", "template"],
            _ => &["spec", "template"],
        }
    }
}

/// The template of a workload, if it has annotations that request pools or addresses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Template {
    /// Namespace of the workload.
    pub namespace: String,
    /// The workload.
    pub workload: Workload,
    /// The annotations that its next pod gets.
    pub annotations: RequestAnnotations,
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Returns whether objects of a kind may have a [`Template`].
pub fn has_template(kind: &str) -> bool {
    kind == POD_TEMPLATE || KINDS.iter().any(|known| known.kind == kind)
}

/// Returns the template as an object for a dump.
pub fn template_object(template: &Template) -> Value {
    let Workload { kind, name, group } = &template.workload;
    let version = match group.as_str() {
        "" => "v1".into(),
        group => format!("{group}/v1"),
    };
    let owner = json!({"apiVersion": version, "kind": kind, "name": name, "controller": true});
    let annotations = template.annotations.iter();
    let annotations: Map<_, _> = annotations.map(|(k, v)| (k.into(), v.into())).collect();
    json!({
        "apiVersion": "v1",
        "kind": POD_TEMPLATE,
        "metadata": {
            "namespace": template.namespace,
            "name": format!("{}.{name}", kind.to_lowercase()),
            "ownerReferences": [owner],
        },
        "template": {"metadata": {"annotations": annotations}},
    })
}

/// Extracts the template of a workload, or one that `collect` has written. Returns `None` if it
/// requests nothing, or if no pod will be made from it.
pub fn read_template(object: &Map<String, Value>) -> Option<Template> {
    let field = |name: &str| object.get(name).unwrap_or(&Value::Null);
    let version = text(field("apiVersion"));
    let kind = text(field("kind"));
    let metadata = field("metadata");
    let owner = items(&metadata["ownerReferences"]).find(|o| o["controller"] == true);
    let (workload, template) = if (version, kind) == ("v1", POD_TEMPLATE) {
        let [version, kind, name] = ["apiVersion", "kind", "name"].map(|f| Some(&owner?[f]));
        let workload = Workload::new(text(version?), text(kind?), text(name?));
        (workload, field("template"))
    } else {
        KINDS
            .iter()
            .find(|k| k.version == version && k.kind == kind)?;
        let workload = Workload::new(version, kind, text(&metadata["name"]));
        let path = workload.template_path()[1..].iter();
        (workload, path.fold(field("spec"), |at, name| &at[name]))
    };
    let is_idle = match kind {
        // The template of the Deployment counts; its other revisions are history.
        "ReplicaSet" => owner.is_some_and(|owner| owner["kind"] == "Deployment"),
        "Job" => items(&field("status")["conditions"])
            .any(|c| c["status"] == "True" && matches!(text(&c["type"]), "Complete" | "Failed")),
        _ => false,
    };
    let all = &template["metadata"]["annotations"];
    let annotations = RequestAnnotations::among(|key| all[key].as_str());
    let counts = !is_idle && template["spec"]["hostNetwork"] != true;
    (counts && !annotations.is_empty()).then(|| Template {
        namespace: text(&metadata["namespace"]).into(),
        workload,
        annotations,
    })
}

#[cfg(test)]
mod tests {
    use serde::Deserialize as _;

    use super::*;
    use crate::facts::{CoreObject, pruned};
    use crate::pseudonyms::Pseudonyms;
    use crate::requests::POOLS;

    fn workload(pod: &Value) -> Option<Workload> {
        CoreObject::deserialize(pod).expect("a pod").workload()
    }

    fn pod(owner: Value) -> Value {
        json!({"kind": "Pod", "metadata": {"name": "secret-7d9c-x", "namespace": "ns",
            "labels": {TEMPLATE_HASH: "7d9c"}, "ownerReferences": [owner]}})
    }

    fn controller(version: &str, kind: &str, name: &str) -> Value {
        json!({"apiVersion": version, "kind": kind, "name": name, "controller": true})
    }

    fn template(object: &Value) -> Option<Template> {
        read_template(object.as_object().expect("an object"))
    }

    #[test]
    fn a_pod_counts_for_its_controller_or_for_the_deployment_above() {
        for (owner, want) in [
            (
                controller("apps/v1", "ReplicaSet", "web-7d9c"),
                Some("apps Deployment web"),
            ),
            (
                controller("apps/v1", "ReplicaSet", "web"),
                Some("apps ReplicaSet web"),
            ),
            (
                controller("apps.kruise.io/v1", "ReplicaSet", "web-7d9c"),
                Some("apps.kruise.io ReplicaSet web-7d9c"),
            ),
            (json!({"kind": "ConfigMap", "name": "only-an-owner"}), None),
            // As earlier releases of `collect` wrote it.
            (json!({"kind": "StatefulSet"}), Some(" StatefulSet ")),
        ] {
            for pod in [pod(owner.clone()), pruned(&pod(owner.clone()))] {
                let found = workload(&pod).map(|w| [w.group, w.kind, w.name].join(" "));
                assert_eq!(found.as_deref(), want, "{pod}");
            }
        }
    }

    #[test]
    fn pods_and_templates_of_a_workload_get_the_same_pseudonym() {
        let names = Pseudonyms::default();
        let pod = pod(controller("apps/v1", "ReplicaSet", "secret-7d9c"));
        let annotations = json!({POOLS[0]: "[\"p\"]", POOLS[1]: "secret", "other": "secret"});
        let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment",
            "metadata": {"name": "secret", "namespace": "secret"},
            "spec": {"template": {"metadata": {"annotations": annotations}}}});
        let whole = template(&deployment).expect("requests a pool");
        assert_eq!(template(&template_object(&whole)).as_ref(), Some(&whole));
        let pod = names.core(pruned(&pod));
        let hidden = names.core(template_object(&whole));
        assert!(
            !format!("{pod}{hidden}").contains("secret"),
            "{pod}{hidden}"
        );
        let hidden = template(&hidden).expect("requests a pool");
        assert_eq!(hidden.annotations.list(POOLS[0]), ["p"]);
        assert_eq!(workload(&pod), Some(hidden.workload));
    }

    #[test]
    fn only_templates_from_which_pods_can_follow_count() {
        let spec = json!({"template": {"metadata": {"annotations": {POOLS[0]: "[\"p\"]"}}}});
        let object = |version: &str, kind: &str, spec: &Value| json!({"apiVersion": version, "kind": kind, "metadata": {"name": "a"}, "spec": spec});
        let cron = json!({"jobTemplate": {"spec": spec}});
        assert!(template(&object("batch/v1", "CronJob", &cron)).is_some());
        assert!(template(&object("example.org/v1", "Job", &spec)).is_none());

        let mut job = object("batch/v1", "Job", &spec);
        job["status"] = json!({"conditions": [{"type": "Suspended", "status": "True"}]});
        assert!(template(&job).is_some());
        job["status"]["conditions"][0]["type"] = "Complete".into();
        assert!(template(&job).is_none());

        let mut set = object("apps/v1", "ReplicaSet", &spec);
        assert!(template(&set).is_some());
        set["metadata"]["ownerReferences"] = json!([controller("apps/v1", "Deployment", "a")]);
        assert!(template(&set).is_none());

        let mut daemon = object("apps/v1", "DaemonSet", &spec);
        daemon["spec"]["template"]["spec"] = json!({"hostNetwork": true});
        assert!(template(&daemon).is_none());
    }
}
