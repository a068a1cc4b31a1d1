//! Detection of the API group that a cluster uses.

use serde::Deserialize;

use super::connection::{ConnectError, Connection};
use super::response::Purpose;
use super::store::KubeStore;
use crate::capabilities::Capabilities;
pub use crate::compat::discovery::*;
use crate::group::ApiGroup;

#[derive(Deserialize)]
struct Groups {
    groups: Vec<Named>,
}

#[derive(Deserialize)]
struct Named {
    name: String,
}

/// Chooses the API group from the names of the served groups. Where both are served, it chooses v1,
/// because v3 is then an aggregated API server on top of v1.
pub(crate) fn preferred<'a>(groups: impl IntoIterator<Item = &'a str>) -> Option<ApiGroup> {
    let groups: Vec<&str> = groups.into_iter().collect();
    let has = |group: &ApiGroup| {
        group
            .api_version()
            .split_once('/')
            .is_some_and(|(name, _)| groups.contains(&name))
    };
    [ApiGroup::V1, ApiGroup::V3].into_iter().find(has)
}

/// Returns the [`served_group`], or v1 if there is none, as Calico does.
///
/// # Errors
/// The server does not respond, or refuses the request.
pub async fn discover(connection: &Connection) -> Result<ApiGroup, ConnectError> {
    Ok(served_group(connection).await?.unwrap_or(ApiGroup::V1))
}

/// Queries which API group the server serves. Returns `None` if the server lists neither, because
/// Calico is not installed or because the server is still starting.
///
/// # Errors
/// The server does not respond, or refuses the request.
pub async fn served_group(connection: &Connection) -> Result<Option<ApiGroup>, ConnectError> {
    let answer = connection
        .read(Purpose::Get, "APIGroup", "/apis")
        .await
        .into_result(Purpose::Get, "APIGroup");
    let body =
        answer.map_err(|e| ConnectError::new(format!("discovery: {}", ipam::error::chain(&e))))?;
    let found: Groups =
        serde_json::from_slice(&body).map_err(|e| ConnectError::new(format!("discovery: {e}")))?;
    Ok(preferred(found.groups.iter().map(|g| g.name.as_str())))
}

/// Adds what the schemas of the store's API group say to the capabilities of the cluster
/// information. Schemas that cannot be read add nothing.
pub async fn with_served_schemas(store: &KubeStore, known: Capabilities) -> Capabilities {
    let path = format!("/openapi/v3/apis/{}", store.group().api_version());
    let answer = store
        .connection()
        .read(Purpose::Get, "OpenAPI", &path)
        .await;
    let body = answer.into_result(Purpose::Get, "OpenAPI").ok();
    match body.and_then(|body| serde_json::from_slice(&body).ok()) {
        Some(document) => known.with_schemas(store.group(), &document),
        None => known,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn v3_is_chosen_only_if_v1_is_not_served() {
        let (v1, v3) = ("crd.projectcalico.org", "projectcalico.org");
        for (groups, want) in [
            (&["apps"][..], None),
            (&[v1], Some(ApiGroup::V1)),
            (&[v3, v1], Some(ApiGroup::V1)),
            (&["apps", v3], Some(ApiGroup::V3)),
        ] {
            assert_eq!(preferred(groups.iter().copied()), want, "{groups:?}");
        }
    }
}
