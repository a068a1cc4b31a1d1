//! Reads of single objects, such as the recheck before a release.

mod access;
mod many;

use ipam::StoreError;
use ipam_accounting::facts::Lookup;
use ipam_objects::facts::CoreObject;
use ipam_objects::group::ApiGroup;
use ipam_objects::resources::place;
use ipam_objects::update::{ControllerSettings, ResourceKind};
use serde_json::{Value, json};

pub use self::access::{PodAccess, PodSample};
pub use self::many::{NamedObjects, Take};
use crate::connection::Connection;
use crate::direct_reads;
use crate::object::path_of;
use crate::response::Purpose;

const LOG_TARGET: &str = "ipam_datastore::live::lookup";

/// Reads the current state of a pod, node, VM or VM instance by namespace (empty for nodes) and
/// name. Only a "not found" response for this object proves that it is absent; every other failure
/// is inconclusive.
pub async fn lookup(
    connection: &Connection,
    watched: ResourceKind,
    namespace: &str,
    name: &str,
) -> Lookup<CoreObject> {
    if name.is_empty() || (namespace.is_empty() != (watched == ResourceKind::Node)) {
        return Lookup::Unsure;
    }
    // The API group of these kinds does not depend on the group of Calico's objects.
    let (kind, all) = place(watched, ApiGroup::V3);
    let object = (namespace.to_owned(), name.to_owned());
    let answer = connection.recheck(kind, &path_of(&all, &object)).await;
    let answer = answer.into_result(Purpose::Get, kind);
    direct_reads::report_response(connection, &all, &object, &answer);
    match answer {
        Ok(body) => match serde_json::from_slice::<CoreObject>(&body) {
            Ok(object)
                if object
                    .metadata
                    .as_ref()
                    .is_some_and(|m| m.name.as_deref() == Some(name)) =>
            {
                Lookup::Seen(object)
            }
            _ => Lookup::Unsure,
        },
        Err(StoreError::Absent) => Lookup::Absent,
        Err(e) => {
            tracing::warn!(target: LOG_TARGET, kind, namespace, name, error = %e, "recheck failed");
            Lookup::Unsure
        }
    }
}

/// Reads the configuration of Calico's kube-controllers; `None` if there is none.
///
/// # Errors
/// The configuration cannot be read.
pub async fn controllers_settings(
    connection: &Connection,
    group: ApiGroup,
) -> Result<Option<ControllerSettings>, StoreError> {
    let (kind, path) = place(ResourceKind::Settings, group);
    match connection
        .read(Purpose::Get, kind, &format!("{path}/default"))
        .await
        .into_result(Purpose::Get, kind)
    {
        Ok(body) => {
            let object = serde_json::from_slice(&body)
                .map_err(|e| StoreError::Unavailable(e.to_string()))?;
            Ok(Some(ControllerSettings::read(&object).0))
        }
        Err(StoreError::Absent | StoreError::NotServed(_)) => Ok(None),
        Err(e) => Err(e),
    }
}

/// Returns the version of the API server.
///
/// # Errors
/// The version cannot be read.
pub async fn server_version(connection: &Connection) -> Result<String, StoreError> {
    let kind = "Version";
    let path = "/version";
    let answer = connection.read(Purpose::Get, kind, path).await;
    let body = answer.into_result(Purpose::Get, kind)?;
    let version: Value =
        serde_json::from_slice(&body).map_err(|e| StoreError::Unavailable(e.to_string()))?;
    Ok(version["gitVersion"].as_str().unwrap_or("unknown").into())
}

/// Returns the name under which the API server knows the user, or `None` if it does not tell.
pub async fn authenticated_user(connection: &Connection) -> Option<String> {
    let kind = "SelfSubjectReview";
    // Kubernetes 1.27 has only the beta.
    for version in ["authentication.k8s.io/v1", "authentication.k8s.io/v1beta1"] {
        let path = format!("/apis/{version}/selfsubjectreviews");
        let request = json!({ "apiVersion": version, "kind": kind });
        let body = request.to_string().into_bytes();
        let answer = connection.write(Purpose::Create, kind, &path, body).await;
        match answer.into_result(Purpose::Create, kind) {
            Ok(body) => {
                let review: Value = serde_json::from_slice(&body).ok()?;
                let name = review["status"]["userInfo"]["username"].as_str()?;
                return (!name.is_empty()).then(|| name.into());
            }
            Err(StoreError::Absent | StoreError::NotServed(_)) => {}
            Err(_) => return None,
        }
    }
    None
}

/// Returns the UID of the object at a path, or `None` if it cannot be read.
pub async fn uid(connection: &Connection, path: &str) -> Option<String> {
    let body = connection
        .read(Purpose::Get, "object", path)
        .await
        .into_result(Purpose::Get, "object")
        .ok()?;
    serde_json::from_slice::<CoreObject>(&body)
        .ok()?
        .metadata?
        .uid
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::{Server, absent, refusal};

    fn result<T>(found: &Lookup<T>) -> &'static str {
        match found {
            Lookup::Seen(_) => "seen",
            Lookup::Absent => "absent",
            Lookup::Unsure => "unsure",
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_not_found_response_for_the_object_proves_its_absence() {
        let mut server = Server::new();
        let connection = server.connection.clone();
        let named = |name: &str| (200, json!({"metadata": {"name": name}}).to_string());
        let pod = "GET /api/v1/namespaces/n%2Ds/pods/x";
        let node = "GET /api/v1/nodes/x";
        for (watched, namespace, answer, path, want) in [
            (ResourceKind::Pod, "n-s", named("x"), pod, "seen"),
            (ResourceKind::Pod, "n-s", named("other"), pod, "unsure"),
            (ResourceKind::Pod, "n-s", (200, "{}".into()), pod, "unsure"),
            (
                ResourceKind::Pod,
                "n-s",
                (200, "rubbish".into()),
                pod,
                "unsure",
            ),
            (ResourceKind::Pod, "n-s", absent(), pod, "absent"),
            (ResourceKind::Pod, "n-s", refusal(404), pod, "unsure"),
            (ResourceKind::Node, "", named("x"), node, "seen"),
            (ResourceKind::Node, "", refusal(403), node, "unsure"),
            (
                ResourceKind::Vm,
                "a",
                named("x"),
                "GET /apis/kubevirt.io/v1/namespaces/a/virtualmachines/x",
                "seen",
            ),
            (
                ResourceKind::Vmi,
                "a",
                absent(),
                "GET /apis/kubevirt.io/v1/namespaces/a/virtualmachineinstances/x",
                "absent",
            ),
        ] {
            let (found, requests) = server
                .answering(
                    vec![answer.clone()],
                    lookup(&connection, watched, namespace, "x"),
                )
                .await;
            assert_eq!(
                (requests[0].0.as_str(), result(&found)),
                (path, want),
                "{answer:?}"
            );
        }
        // With an empty name, or a namespace that does not fit the kind, the server would return
        // another resource.
        for (watched, namespace, name) in [
            (ResourceKind::Pod, "ns", ""),
            (ResourceKind::Pod, "", "x"),
            (ResourceKind::Node, "ns", "x"),
            (ResourceKind::Node, "", ""),
        ] {
            let (found, requests) = server
                .answering(Vec::new(), lookup(&connection, watched, namespace, name))
                .await;
            assert_eq!(
                (result(&found), requests.len()),
                ("unsure", 0),
                "{watched} {namespace:?} {name:?}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn missing_settings_differ_from_unreadable_settings() {
        let mut server = Server::new();
        let connection = server.connection.clone();
        let object = json!({"spec": {"controllers": {"node": {"leakGracePeriod": "20m"}}}});
        let settings = ControllerSettings {
            leak_grace: Some(chrono::TimeDelta::minutes(20)),
            unclear: false,
            other_collector: true,
        };
        for (answer, want) in [
            ((200, object.to_string()), Ok(Some(settings))),
            (absent(), Ok(None)),
            (refusal(404), Ok(None)),
            (refusal(403), Err(StoreError::Forbidden("403: no".into()))),
        ] {
            let (found, requests) = server
                .answering(
                    vec![answer],
                    controllers_settings(&connection, ApiGroup::V3),
                )
                .await;
            assert_eq!(
                (found, requests[0].0.as_str()),
                (
                    want,
                    "GET /apis/projectcalico.org/v3/kubecontrollersconfigurations/default"
                )
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn version_of_the_server_is_read() {
        let mut server = Server::new();
        let connection = server.connection.clone();
        let answers = vec![(200, json!({"gitVersion": "v1.35.0"}).to_string())];
        let (version, requests) = server.answering(answers, server_version(&connection)).await;
        assert_eq!(
            (version, requests[0].0.as_str()),
            (Ok("v1.35.0".into()), "GET /version")
        );
    }

    #[tokio::test(start_paused = true)]
    async fn the_user_is_known_if_the_server_serves_a_review_in_any_version() {
        let mut server = Server::new();
        let connection = server.connection.clone();
        let review = json!({"status": {"userInfo": {"username": "anna"}}});
        let anna = || (201, review.to_string());
        for (answers, version, want) in [
            (vec![anna()], "v1", Some("anna")),
            (vec![refusal(404), anna()], "v1beta1", Some("anna")),
            (vec![refusal(404), refusal(404)], "v1beta1", None),
            (vec![refusal(403)], "v1", None),
        ] {
            let asking = authenticated_user(&connection);
            let (user, requests) = server.answering(answers, asking).await;
            assert_eq!(user.as_deref(), want);
            assert_eq!(
                requests.last().expect("a request").0,
                format!("POST /apis/authentication.k8s.io/{version}/selfsubjectreviews")
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_object_has_a_uid_if_it_can_be_read() {
        let mut server = Server::new();
        let connection = server.connection.clone();
        for (answer, want) in [
            (
                (200, json!({"metadata": {"uid": "u"}}).to_string()),
                Some("u".to_owned()),
            ),
            (absent(), None),
        ] {
            assert_eq!(
                server
                    .answering(vec![answer], uid(&connection, "/api/v1/nodes/n"))
                    .await
                    .0,
                want
            );
        }
    }
}
