//! Times of single objects, which explain their state to people.

use chrono::{DateTime, Utc};
use ipam_objects::group::ApiGroup;
use ipam_objects::resources::place;
use ipam_objects::update::ResourceKind;
use serde_json::Value;

use crate::connection::Connection;
use crate::managed_fields::decode_read_only;
use crate::object::escaped;
use crate::response::Purpose;

/// Times of a pod or node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ObjectTimes {
    /// Time at which the deletion of the object was requested, plus its termination grace period.
    pub deleted: Option<DateTime<Utc>>,
    /// Time since which the object has not been ready; `None` if it is ready.
    pub not_ready: Option<DateTime<Utc>>,
}

/// Reads the times of a pod, or of a node if `namespace` is empty. Returns `None` if the object
/// cannot be read.
pub async fn object_times(
    connection: &Connection,
    namespace: &str,
    name: &str,
) -> Option<ObjectTimes> {
    let (kind, path) = if namespace.is_empty() {
        let (kind, path) = place(ResourceKind::Node, ApiGroup::V3);
        (kind, format!("{path}/{}", escaped(name)))
    } else {
        let namespace = escaped(namespace);
        let name = escaped(name);
        ("Pod", format!("/api/v1/namespaces/{namespace}/pods/{name}"))
    };
    let answer = connection.read(Purpose::Get, kind, &path).await;
    let body = answer.into_result(Purpose::Get, kind).ok()?;
    decode_read_only(body).ok().map(|object| times(&object))
}

/// Reads the times from the metadata of an object.
pub fn times(object: &Value) -> ObjectTimes {
    let time = |value: &Value| {
        DateTime::parse_from_rfc3339(value.as_str()?)
            .ok()
            .map(|t| t.to_utc())
    };
    let conditions = object["status"]["conditions"].as_array();
    let ready = conditions
        .into_iter()
        .flatten()
        .find(|c| c["type"] == "Ready" && c["status"] != "True");
    ObjectTimes {
        deleted: time(&object["metadata"]["deletionTimestamp"]),
        not_ready: ready.and_then(|c| time(&c["lastTransitionTime"])),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::Server;
    use serde_json::json;

    #[tokio::test(start_paused = true)]
    async fn times_of_pods_and_nodes_are_read() {
        let mut server = Server::new();
        let connection = server.connection.clone();
        let object = json!({"metadata": {"deletionTimestamp": "2026-11-29T10:00:00Z"}});
        for (namespace, path) in [
            ("", "GET /api/v1/nodes/x"),
            ("ns", "GET /api/v1/namespaces/ns/pods/x"),
        ] {
            let read = object_times(&connection, namespace, "x");
            let answers = vec![(200, object.to_string())];
            let (found, requests) = server.answering(answers, read).await;
            assert_eq!(
                (found, requests[0].0.as_str()),
                (Some(times(&object)), path)
            );
        }
    }

    #[test]
    fn only_objects_that_are_not_ready_have_a_time() {
        let of = |status: &str| {
            times(&json!({
                "metadata": {"deletionTimestamp": "2026-11-29T10:00:00Z"},
                "status": {"conditions": [
                    {"type": "DiskPressure", "status": "False", "lastTransitionTime": "2026-11-01T00:00:00Z"},
                    {"type": "Ready", "status": status, "lastTransitionTime": "2026-11-29T09:00:00Z"},
                ]},
            }))
        };
        let at = |text: &str| Some(text.parse().expect("a time"));
        for (status, not_ready) in [("True", None), ("Unknown", at("2026-11-29T09:00:00Z"))] {
            let deleted = at("2026-11-29T10:00:00Z");
            assert_eq!(of(status), ObjectTimes { deleted, not_ready }, "{status}");
        }
        assert_eq!(times(&json!({})), ObjectTimes::default());
    }
}
