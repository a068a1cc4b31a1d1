//! The room of the namespaces that name their pools.

use ipam::StoreError;
use ipam_inspect::named_pools::{NamespaceRoom, read_namespaces};
use schemars::JsonSchema;
use serde::Serialize;

use crate::Error;
use crate::snapshot::Loaded;

/// How many more addresses of one family the pods in a namespace can get from the pools that the
/// namespace requests.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RoomOfNamespace {
    /// Name of the namespace.
    pub namespace: String,
    /// `IPv4` or `IPv6`.
    pub family: String,
    /// The pools that the namespace annotation requests.
    pub pools: Vec<String>,
    /// Number of additional pods that can get an address on the node with the least room. Only
    /// nodes that run the namespace's pods are considered, or any node if the namespace has no
    /// pods.
    pub room: u128,
    /// Number of these nodes that have no address left for a new pod in the namespace.
    pub nodes_without_room: usize,
    /// Explanation of the limit.
    pub reason: String,
}

impl From<&NamespaceRoom> for RoomOfNamespace {
    fn from(room: &NamespaceRoom) -> Self {
        Self {
            namespace: room.namespace.clone(),
            family: format!("IPv{}", room.family.number()),
            pools: room.pools.clone(),
            room: room.total(),
            nodes_without_room: room.full_nodes.len(),
            reason: room.reason(),
        }
    }
}

/// Adds the annotations of a cluster's namespaces. Returns whether they are known: a role for this
/// command need not allow their list.
pub(super) fn read(loaded: &mut Loaded) -> Result<bool, Error> {
    let calico = loaded.capabilities().clone();
    let Some(cluster) = &loaded.cluster else {
        return Ok(true);
    };
    let requests = &mut loaded.dump.requests;
    match cluster.wait(read_namespaces(&cluster.store, &calico, requests)) {
        Ok(_) => Ok(true),
        Err(StoreError::Forbidden(_)) => Ok(false),
        Err(e) => Err(e.into()),
    }
}
