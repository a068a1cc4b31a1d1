//! The templates of workloads that request pools or addresses for future pods.

use ipam::StoreError;
use ipam::store::Freshness;
use ipam_objects::workloads::{KINDS, Template, WorkloadKind, read_template, template_object};
use serde_json::{Map, Value};

use crate::reader::ObjectReader;
use crate::store::KubeStore;

/// Lists all kinds of workloads, and returns the templates that request pools or addresses.
///
/// # Errors
/// A kind that the server serves cannot be listed.
pub async fn templates(store: &KubeStore) -> Result<Vec<Template>, StoreError> {
    let mut found = Vec::new();
    for WorkloadKind {
        version,
        kind,
        plural,
    } in KINDS
    {
        let root = if version == "v1" { "api" } else { "apis" };
        let path = format!("/{root}/{version}/{plural}");
        let mut take = |mut object: Map<String, Value>| {
            // Items of a list do not name their kind.
            object.insert("apiVersion".into(), version.into());
            object.insert("kind".into(), kind.into());
            found.extend(read_template(&object));
        };
        let listed = ObjectReader::new(store).each(kind, &path, "", Freshness::Latest, &mut take);
        match listed.await {
            Err(StoreError::NotServed(_)) if kind == "VirtualMachine" => {}
            listed => drop(listed?),
        }
    }
    Ok(found)
}

/// Returns whether an object is a pool that has been closed, and may be deleted next. Only then are
/// the templates worth their lists in a dump.
pub fn is_drained(kind: &str, object: &Map<String, Value>) -> bool {
    let is_closed = |spec: &Value| spec["disabled"] == true || spec["nodeSelector"] == "!all()";
    kind == "IPPool" && object.get("spec").is_some_and(is_closed)
}

/// Returns the [`templates`] as objects for a dump, unless the user may not list workloads.
pub async fn collect_templates(store: &KubeStore) -> Result<Option<Vec<Value>>, StoreError> {
    let found = match templates(store).await {
        Err(StoreError::Forbidden(_) | StoreError::NotServed(_)) => return Ok(None),
        found => found?,
    };
    Ok(Some(found.iter().map(template_object).collect()))
}
