//! Stand-ins for Calico: the schemas of its older releases, and its pool controller.
//!
//! The definitions in `tests/data/crds` are those of the newest Calico. The variable
//! `CALICO_SCHEMAS`, such as `v3.26`, gives every control plane those of an older release.

use std::time::Duration;

use ipam_objects::ApiGroup;
use ipam_objects::capabilities::{CalicoRelease, Capabilities, Feature};
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::interval;

use crate::control_plane::{ControlPlane, get};

/// Fields of `spec`, each with its kinds and the first release that has it.
const FIELDS: [(&str, &str, &str); 8] = [
    ("BlockAffinity", "type", "v3.30"),
    ("IPPool", "assignmentMode", "v3.30"),
    ("IPPool", "namespaceSelector", "v3.31"),
    ("IPAMBlock", "affinityClaimTime", "v3.32"),
    ("IPAMBlock", "attributes.alternateOwnerAttrs", "v3.32"),
    (CONFIG, "kubeVirtVMAddressPersistence", "v3.32"),
    ("IPAMBlock", "attributes.releasedAt", "v3.33"),
    (CONFIG, "ipCooldownSeconds", "v3.33"),
];
const CONFIG: &str = "IPAMConfig IPAMConfiguration";

/// Returns the release that `CALICO_SCHEMAS` selects; empty for the newest.
pub fn selected() -> String {
    std::env::var("CALICO_SCHEMAS").unwrap_or_default()
}

/// Returns whether the selected release has a feature.
pub fn has(feature: Feature) -> bool {
    Capabilities::new(&selected(), "").has(feature)
}

/// Removes a key from all objects within a value.
fn strip(value: &mut Value, key: &str) {
    if let Value::Object(map) = value {
        map.remove(key);
        map.values_mut().for_each(|value| strip(value, key));
    }
}

fn remove(object: &mut Value, key: &str) {
    if let Some(map) = object.as_object_mut() {
        map.remove(key);
    }
}

/// Changes a definition to that of an older release. An empty release changes nothing.
///
/// # Panics
/// The release is not a version.
pub fn downgrade(crd: &mut Value, release: &str) {
    if release.is_empty() {
        return;
    }
    let release = CalicoRelease::parse(release).expect("a version such as v3.26");
    let lacks = |since| Some(release) < CalicoRelease::parse(since);
    let is_v1 = crd["spec"]["group"] == "crd.projectcalico.org";
    let kind = crd["spec"]["names"]["kind"].as_str().expect("a kind");
    let kind = kind.to_owned();
    let version = &mut crd["spec"]["versions"][0];
    if kind == "IPPool" && is_v1 && lacks("v3.33") {
        remove(version, "subresources");
        remove(
            &mut version["schema"]["openAPIV3Schema"]["properties"],
            "status",
        );
    }
    if kind == "KubeControllersConfiguration" && lacks("v3.32") {
        remove(version, "subresources");
    }
    let spec = &mut version["schema"]["openAPIV3Schema"]["properties"]["spec"];
    if lacks("v3.32") {
        strip(spec, "x-kubernetes-validations");
        strip(spec, "x-kubernetes-list-type");
    }
    if kind == "IPReservation" && lacks("v3.33") {
        strip(spec, "format");
    }
    if kind == "IPPool" && lacks("v3.32") {
        remove(&mut spec["properties"]["assignmentMode"], "default");
    }
    for (kinds, field, since) in FIELDS {
        if kinds.split(' ').any(|other| other == kind) && lacks(since) {
            let (object, name) = match field.split_once('.') {
                Some((list, name)) => (&mut spec["properties"][list]["items"], name),
                None => (&mut *spec, field),
            };
            remove(&mut object["properties"], name);
            if let Some(Value::Array(required)) = object.get_mut("required") {
                required.retain(|other| other != name);
            }
        }
    }
}

/// Starts a control plane with the schemas of a release, and without KubeVirt.
pub async fn start(group: ApiGroup, release: &str) -> ControlPlane {
    let plane = ControlPlane::bare(group).await;
    let file = match group {
        ApiGroup::V1 => "tests/data/crds/v1.yaml",
        ApiGroup::V3 => "tests/data/crds/v3.yaml",
    };
    plane.define(file, |crd| downgrade(crd, release)).await;
    plane
}

/// Removes the finalizers of disabled pools until the result is dropped. Like Calico's controller,
/// it leaves a pool alone that was deleted with its finalizer. Needs a runtime with a worker.
pub async fn pool_controller(plane: &ControlPlane) -> JoinSet<()> {
    let client = plane.client().await;
    let path = format!("/apis/{}/ippools", plane.group.api_version());
    let mut task = JoinSet::new();
    task.spawn(async move {
        let mut ticks = interval(Duration::from_millis(500));
        loop {
            ticks.tick().await;
            let mut list: Value = client.request(get(&path)).await.unwrap_or_default();
            for pool in list["items"].as_array_mut().into_iter().flatten() {
                let is_disabled = pool["spec"]["disabled"] == true;
                let metadata = pool["metadata"].as_object_mut().expect("metadata");
                if is_disabled
                    && !metadata.contains_key("deletionTimestamp")
                    && metadata.remove("finalizers").is_some()
                {
                    let name = metadata["name"].as_str().expect("a name");
                    let request = http::Request::put(format!("{path}/{name}"))
                        .header("content-type", "application/json")
                        .body(pool.to_string().into_bytes());
                    // After a conflict, the next round tries again.
                    drop(client.request_text(request.expect("a request")).await);
                }
            }
        }
    });
    task
}
