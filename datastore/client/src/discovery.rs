//! Detection of the API group that a cluster uses, and of the schemas that it serves.
//!
//! The group that serves `IPAMBlock` counts. Calico's API server shows some v1 objects in v3, but
//! never the blocks. If both groups serve blocks, the state of Calico's [`Migration`] decides.

use futures::future::join_all;
use http::StatusCode;
use ipam::StoreError;
use ipam_objects::capabilities::{Capabilities, Feature, with_definitions, with_schemas};
use ipam_objects::group::ApiGroup;
use ipam_objects::migration::{Migration, Readiness, migration_state};
use ipam_objects::wire::stored_kinds;
use serde_json::Value;

use crate::connection::{ConnectError, Connection};
use crate::response::{ApiResponse, Purpose};
use crate::store::KubeStore;

/// API path of the CustomResourceDefinitions.
const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

/// Returns the groups of Calico among the names of API groups, v1 first.
pub fn listed<'a>(groups: impl IntoIterator<Item = &'a str>) -> Vec<ApiGroup> {
    let groups: Vec<&str> = groups.into_iter().collect();
    let has = |group: &ApiGroup| {
        group
            .api_version()
            .split_once('/')
            .is_some_and(|(name, _)| groups.contains(&name))
    };
    [ApiGroup::V1, ApiGroup::V3]
        .into_iter()
        .filter(has)
        .collect()
}

/// Returns the error for a discovery that has failed.
pub fn failed(e: StoreError) -> ConnectError {
    match e {
        StoreError::Unavailable(why) => ConnectError::new(why),
        e => ConnectError::new(format!("discovery: {}", ipam::error::chain(&e))),
    }
}

/// Returns the JSON of a response, which is null if the path does not exist.
fn json_or_null(answer: ApiResponse, kind: &'static str) -> Result<Value, StoreError> {
    match answer.into_result(Purpose::Get, kind) {
        Ok(body) => serde_json::from_slice(&body).map_err(|e| StoreError::Invalid(e.to_string())),
        Err(StoreError::Absent | StoreError::NotServed(_)) => Ok(Value::Null),
        Err(e) => Err(e),
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Returns those of Calico's API groups that the server lists.
pub async fn groups(connection: &Connection) -> Result<Vec<ApiGroup>, StoreError> {
    let answer = connection.read(Purpose::Get, "APIGroup", "/apis").await;
    let body = answer.into_result(Purpose::Get, "APIGroup")?;
    let found: Value =
        serde_json::from_slice(&body).map_err(|e| StoreError::Invalid(e.to_string()))?;
    Ok(listed(
        items(&found["groups"]).filter_map(|group| group["name"].as_str()),
    ))
}

/// Whether an API group serves blocks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ServesBlocks {
    Yes,
    No,
    /// The status 503, with which the API server reports that an aggregated server is down.
    Unavailable,
}

async fn serves_blocks(
    connection: &Connection,
    group: ApiGroup,
) -> Result<ServesBlocks, StoreError> {
    let path = format!("/apis/{}", group.api_version());
    let answer = connection.read(Purpose::Get, "APIGroup", &path).await;
    if group == ApiGroup::V3 && answer.code() == Some(StatusCode::SERVICE_UNAVAILABLE) {
        return Ok(ServesBlocks::Unavailable);
    }
    let found = json_or_null(answer, "APIGroup")?;
    let mut resources = items(&found["resources"]);
    if resources.any(|r| r["name"] == "ipamblocks") {
        Ok(ServesBlocks::Yes)
    } else {
        Ok(ServesBlocks::No)
    }
}

/// Returns whether Calico's API server answers for `projectcalico.org/v3`. It validates objects
/// before it stores them in the other group.
pub async fn validates_in_v3(connection: &Connection) -> bool {
    let is_listed = groups(connection)
        .await
        .is_ok_and(|all| all.contains(&ApiGroup::V3));
    is_listed && serves_blocks(connection, ApiGroup::V3).await == Ok(ServesBlocks::No)
}

/// Reads the cluster information of a group. The operator may only list it, and a user of `ipamctl
/// lock` may only get it.
async fn readiness(connection: &Connection, group: ApiGroup) -> Result<Readiness, StoreError> {
    let kind = "ClusterInformation";
    let path = format!("/apis/{}/clusterinformations", group.api_version());
    match json_or_null(connection.read(Purpose::List, kind, &path).await, kind) {
        Ok(list) => Ok(items(&list["items"])
            .map(Readiness::read)
            .find(|readiness| *readiness != Readiness::Missing)
            .unwrap_or_default()),
        Err(StoreError::Forbidden(_)) => {
            let path = format!("{path}/default");
            let object = json_or_null(connection.read(Purpose::Get, kind, &path).await, kind)?;
            Ok(Readiness::read(&object))
        }
        Err(e) => Err(e),
    }
}

/// What the server says about the API group.
enum Found {
    /// The server lists no group of Calico.
    Nothing,
    Group(ApiGroup),
    /// v1 is not ready, and v3 is unavailable, probably because it is an aggregated server.
    OnlyV1Responds,
}

async fn find_group(connection: &Connection) -> Result<Found, StoreError> {
    match groups(connection).await?[..] {
        [] => return Ok(Found::Nothing),
        [only] => return Ok(Found::Group(only)),
        _ => {}
    }
    // The usual cluster is recognised without a request to Calico's API server, which may be down.
    let v1_serves = serves_blocks(connection, ApiGroup::V1).await? == ServesBlocks::Yes;
    let v1 = readiness(connection, ApiGroup::V1).await;
    if v1_serves && v1 == Ok(Readiness::Ready) {
        return Ok(Found::Group(ApiGroup::V1));
    }
    Ok(match serves_blocks(connection, ApiGroup::V3).await? {
        ServesBlocks::Unavailable => Found::OnlyV1Responds,
        ServesBlocks::No => Found::Group(ApiGroup::V1),
        ServesBlocks::Yes if !v1_serves => Found::Group(ApiGroup::V3),
        ServesBlocks::Yes => {
            let v3 = readiness(connection, ApiGroup::V3).await?;
            Found::Group(migration_state(v1?, v3).group())
        }
    })
}

/// Returns the [`initial_group`], or v1 if there is none, as Calico does.
///
/// # Errors
/// The server does not respond, or refuses a request.
pub async fn discover(connection: &Connection) -> Result<ApiGroup, ConnectError> {
    Ok(initial_group(connection).await?.unwrap_or(ApiGroup::V1))
}

/// Returns the API group for a client that has none yet: the [`served_group`], or v1 if v3 is
/// unavailable. A locked cluster must stay usable while Calico's API server is down.
///
/// # Errors
/// The server does not respond, or refuses a request.
pub async fn initial_group(connection: &Connection) -> Result<Option<ApiGroup>, ConnectError> {
    Ok(match find_group(connection).await.map_err(failed)? {
        Found::Nothing => None,
        Found::Group(group) => Some(group),
        Found::OnlyV1Responds => Some(ApiGroup::V1),
    })
}

/// Queries which API group the cluster uses. Returns `None` if the server lists neither, because
/// Calico is not installed or because the server is still starting.
///
/// # Errors
/// The server does not respond, or refuses a request. This says nothing about the group.
pub async fn served_group(connection: &Connection) -> Result<Option<ApiGroup>, ConnectError> {
    match find_group(connection).await.map_err(failed)? {
        Found::Nothing => Ok(None),
        Found::Group(group) => Ok(Some(group)),
        Found::OnlyV1Responds => Err(ConnectError::new(format!(
            "discovery: {} is unavailable",
            ApiGroup::V3
        ))),
    }
}

/// Returns the state of Calico's migration, or `None` if it is certain that only one group counts.
///
/// # Errors
/// The server does not respond, or refuses a request.
pub async fn migration(connection: &Connection) -> Result<Option<Migration>, ConnectError> {
    read_migration(connection).await.map_err(failed)
}

/// Unlike [`find_group`], this asks v3 even if v1 is ready, because a migration may have begun.
async fn read_migration(connection: &Connection) -> Result<Option<Migration>, StoreError> {
    if groups(connection).await?.len() < 2 {
        return Ok(None);
    }
    if serves_blocks(connection, ApiGroup::V1).await? != ServesBlocks::Yes {
        return Ok(None);
    }
    match serves_blocks(connection, ApiGroup::V3).await? {
        ServesBlocks::No => Ok(None),
        ServesBlocks::Unavailable => {
            let v1 = readiness(connection, ApiGroup::V1).await?;
            Ok((v1 != Readiness::Ready).then_some(Migration::Unknown))
        }
        ServesBlocks::Yes => {
            let v1 = readiness(connection, ApiGroup::V1).await?;
            let v3 = readiness(connection, ApiGroup::V3).await?;
            Ok(Some(migration_state(v1, v3)))
        }
    }
}

/// Adds what the schemas of the store's API group say to the capabilities of the cluster
/// information. Schemas that cannot be read add nothing.
pub async fn with_served_schemas(store: &KubeStore, known: Capabilities) -> Capabilities {
    let connection = store.connection();
    let group = store.group();
    if let Some(definitions) = definitions_with_features(connection, group).await {
        return with_definitions(known, group, &definitions);
    }
    // Every user may read this, but it has all kinds of the group, and is never compressed.
    let path = format!("/openapi/v3/apis/{}", group.api_version());
    match read_json(connection, "OpenAPI", &path).await {
        Some(document) => with_schemas(known, group, &document),
        None => known,
    }
}

/// Returns the CustomResourceDefinitions of the kinds whose fields show features, if all of them can
/// be read.
async fn definitions_with_features(connection: &Connection, group: ApiGroup) -> Option<Vec<Value>> {
    let (group_name, _) = group.api_version().split_once('/')?;
    let mut reads = Vec::new();
    for (kind, plural) in stored_kinds(group) {
        if Feature::ALL
            .iter()
            .any(|feature| feature.field(group).0 == kind)
        {
            let path = format!("{DEFINITIONS}/{plural}.{group_name}");
            reads.push(
                async move { read_json(connection, "CustomResourceDefinition", &path).await },
            );
        }
    }
    join_all(reads).await.into_iter().collect()
}

async fn read_json(connection: &Connection, kind: &'static str, path: &str) -> Option<Value> {
    let answer = connection.read(Purpose::Get, kind, path).await;
    let body = answer.into_result(Purpose::Get, kind).ok()?;
    serde_json::from_slice(&body).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fake::{ReceivedRequest, Server, page, refusal, row};

    /// Answers for a group in one of the states of the tests' tables.
    fn answer(state: &str, path: &str) -> (u16, String) {
        let information = row("default", &json!({"datastoreReady": state != "locked"}));
        let resource = if state == "view" {
            "ippools"
        } else {
            "ipamblocks"
        };
        match (state, path) {
            ("unlisted", _) => panic!("a group that is not listed needs no request"),
            ("down", _) => refusal(503),
            (_, "") => (200, json!({"resources": [{"name": resource}]}).to_string()),
            ("get-only", "/clusterinformations/default") => (200, information.to_string()),
            ("forbidden" | "get-only", _) => refusal(403),
            ("failing", _) => refusal(500),
            ("empty", _) => (200, page("1", "", &[])),
            _ => (200, page("1", "", &[information])),
        }
    }

    /// Answers for a cluster whose groups are in these states.
    fn cluster(v1: &'static str, v3: &'static str) -> impl Fn(&ReceivedRequest) -> (u16, String) {
        let states = [("crd.projectcalico.org", v1), ("projectcalico.org", v3)];
        move |request| {
            for (group, state) in states {
                if let Some(rest) = request.what.strip_prefix(&format!("GET /apis/{group}/")) {
                    return answer(state, &rest["v1".len()..]);
                }
            }
            let listed = states.iter().filter(|(_, state)| *state != "unlisted");
            let names: Vec<_> = listed.map(|(name, _)| json!({ "name": name })).collect();
            (200, json!({ "groups": names }).to_string())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_large_document_of_schemas_is_read_only_if_a_definition_is_refused() {
        let kinds = [
            ("ipamblocks", "IPAMBlock", "cidr"),
            ("ippools", "IPPool", "assignmentMode"),
            (
                "ipamconfigurations",
                "IPAMConfiguration",
                "ipCooldownSeconds",
            ),
        ];
        let schema = |kind: &str, field: &str| {
            json!({"x-kubernetes-group-version-kind": [{"kind": kind}],
                "properties": {"spec": {"properties": {field: {}}}}})
        };
        for (refused, documents) in [("nothing", 0), ("ippools", 1)] {
            let mut asked = Vec::new();
            let cluster = |request: &ReceivedRequest| {
                asked.push(request.what.clone());
                for (plural, kind, field) in kinds {
                    if request.what != format!("GET {DEFINITIONS}/{plural}.projectcalico.org") {
                        continue;
                    }
                    if plural == refused {
                        return refusal(403);
                    }
                    let versions = json!([
                        {"name": "v2", "schema": {"openAPIV3Schema": schema(kind, "other")}},
                        {"name": "v3", "schema": {"openAPIV3Schema": schema(kind, field)}},
                    ]);
                    let spec = json!({"names": {"kind": kind}, "versions": versions});
                    return (200, json!({ "spec": spec }).to_string());
                }
                assert_eq!(request.what, "GET /openapi/v3/apis/projectcalico.org/v3");
                let schemas = kinds.map(|(_, kind, field)| (kind, schema(kind, field)));
                let schemas = Value::from_iter(schemas);
                (200, json!({"components": {"schemas": schemas}}).to_string())
            };
            let mut server = Server::new();
            let store = server.store();
            let read = with_served_schemas(&store, Capabilities::default());
            let calico = server.during(read, cluster).await;
            let known: Vec<_> = Feature::ALL.iter().map(|f| calico.known(*f)).collect();
            assert_eq!(known, [true, false, false, true].map(Some), "{refused}");
            assert_eq!(asked.len(), kinds.len() + documents, "{asked:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_group_with_the_current_blocks_is_chosen() {
        let v1 = Ok(Some(ApiGroup::V1));
        let v3 = Ok(Some(ApiGroup::V3));
        // The states of v1 and v3, the group at the start, and the group for a running operator.
        for (of_v1, of_v3, initial, later) in [
            ("unlisted", "unlisted", Ok(None), Ok(None)),
            ("locked", "unlisted", v1, v1),
            ("unlisted", "locked", v3, v3),
            ("ready", "down", v1, v1),
            ("locked", "view", v1, v1),
            ("forbidden", "view", v1, v1),
            ("ready", "ready", v1, v1),
            ("ready", "locked", v1, v1),
            ("locked", "empty", v1, v1),
            ("locked", "locked", v3, v3),
            ("locked", "ready", v3, v3),
            ("locked", "get-only", v3, v3),
            ("empty", "ready", v3, v3),
            ("view", "ready", v3, v3),
            ("locked", "down", v1, Err(())),
            ("locked", "failing", Err(()), Err(())),
            ("locked", "forbidden", Err(()), Err(())),
            ("failing", "ready", Err(()), Err(())),
        ] {
            let mut server = Server::new();
            let connection = server.connection.clone();
            let both = async {
                let initial = initial_group(&connection).await.map_err(drop);
                (initial, served_group(&connection).await.map_err(drop))
            };
            let found = server.during(both, cluster(of_v1, of_v3)).await;
            assert_eq!(found, (initial, later), "v1 {of_v1}, v3 {of_v3}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn there_is_a_migration_only_if_both_groups_may_store_blocks() {
        for (of_v1, of_v3, want) in [
            ("locked", "unlisted", Ok(None)),
            ("unlisted", "ready", Ok(None)),
            ("locked", "view", Ok(None)),
            ("view", "ready", Ok(None)),
            ("ready", "down", Ok(None)),
            ("locked", "down", Ok(Some(Migration::Unknown))),
            ("ready", "locked", Ok(Some(Migration::NotStarted))),
            ("ready", "ready", Ok(Some(Migration::BothReady))),
            ("locked", "locked", Ok(Some(Migration::BothLocked))),
            ("locked", "ready", Ok(Some(Migration::Finished))),
            ("ready", "forbidden", Err(())),
        ] {
            let mut server = Server::new();
            let connection = server.connection.clone();
            let read = migration(&connection);
            let found = server.during(read, cluster(of_v1, of_v3)).await;
            assert_eq!(found.map_err(drop), want, "v1 {of_v1}, v3 {of_v3}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_api_server_of_calico_validates() {
        for of_v3 in ["view", "unlisted", "down", "ready"] {
            let mut server = Server::new();
            let connection = server.connection.clone();
            let read = validates_in_v3(&connection);
            let validates = server.during(read, cluster("ready", of_v3)).await;
            assert_eq!(validates, of_v3 == "view", "{of_v3}");
        }
    }
}
