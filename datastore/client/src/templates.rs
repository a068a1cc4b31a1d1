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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fake::{ReceivedRequest, Server, page, refusal};

    #[tokio::test(start_paused = true)]
    async fn templates_are_collected_only_if_all_kinds_but_virtual_machines_are_listed() {
        let annotations = json!({"cni.projectcalico.org/ipv4pools": "[\"p\"]"});
        let workload = [json!({"metadata": {"name": "a"},
            "spec": {"template": {"metadata": {"annotations": annotations}}}})];
        let both = json!(["deployment.a", "replicationcontroller.a"]);
        for (refused, code, want) in [
            ("/virtualmachines?", 404, Some(both)),
            ("/virtualmachines?", 403, None),
            ("/jobs?", 404, None),
        ] {
            let cluster = |request: &ReceivedRequest| match request.what.as_str() {
                "GET /apis/apps/v1/deployments?limit=500"
                | "GET /api/v1/replicationcontrollers?limit=500" => (200, page("9", "", &workload)),
                what if what.contains(refused) => refusal(code),
                _ => (200, page("9", "", &[])),
            };
            let mut server = Server::new();
            let store = server.store();
            let found = server.during(collect_templates(&store), cluster).await;
            let name = |object: Value| object["metadata"]["name"].clone();
            let found = found.expect("no failure");
            let names = found.map(|all| Value::from_iter(all.into_iter().map(name)));
            assert_eq!(names, want, "{code} for {refused}");
        }
    }

    #[test]
    fn pool_is_drained_if_it_is_disabled_or_selects_no_node() {
        for (kind, spec, want) in [
            ("IPPool", json!({"disabled": true}), true),
            ("IPPool", json!({"nodeSelector": "!all()"}), true),
            ("IPPool", json!({"nodeSelector": "all()"}), false),
            ("Other", json!({"disabled": true}), false),
        ] {
            let object = Map::from_iter([("spec".into(), spec)]);
            assert_eq!(is_drained(kind, &object), want, "{kind} {object:?}");
        }
    }
}
