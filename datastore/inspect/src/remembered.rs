//! Reads the CIDRs of excluded pools that operators remember in their Leases. Once such a pool is
//! deleted, nothing else in the cluster says which blocks its opt-out covers.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use ipam::StoreError;
use ipam::store::Freshness;
use ipam_client::object::escaped;
use ipam_client::reader::ObjectReader;
use ipam_client::store::KubeStore;
use ipnet::IpNet;
use serde::Deserialize;
use serde_json::Value;

/// Key of the annotation in which a leader stores its history.
pub const HISTORY: &str = "ipam-operator/history";

const LEASES: &str = "/apis/coordination.k8s.io/v1";

/// The name of a Lease.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaseName {
    pub(crate) namespace: String,
    pub(crate) name: String,
}

impl fmt::Display for LeaseName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// The CIDRs of each pool, by its name. A pool has several if Leases disagree.
pub type RememberedPools = BTreeMap<String, BTreeSet<IpNet>>;

/// The part of a history that concerns pools.
#[derive(Deserialize)]
struct History {
    #[serde(default)]
    pools: BTreeMap<String, IpNet>,
}

/// Returns the pools that any Lease remembers: an operator may also run outside of the cluster. A
/// user who may not list Leases, such as the operator's own account, gets those of `installed`.
///
/// # Errors
/// The Leases cannot be read.
pub async fn remembered_pools(
    store: &KubeStore,
    installed: &BTreeSet<LeaseName>,
) -> Result<RememberedPools, StoreError> {
    let mut pools = RememberedPools::new();
    let mut take = |lease: Value| add_pools(&mut pools, &lease);
    // Every node has a Lease in this namespace.
    let selector = escaped("metadata.namespace!=kube-node-lease");
    let selector = format!("&fieldSelector={selector}");
    let path = format!("{LEASES}/leases");
    let list =
        ObjectReader::new(store).each("Lease", &path, &selector, Freshness::Latest, &mut take);
    match list.await {
        Ok(_) => {}
        Err(StoreError::Forbidden(_)) if !installed.is_empty() => {
            for name in installed {
                if let Some(lease) = get(store, name).await? {
                    take(lease);
                }
            }
        }
        Err(e) => return Err(e),
    }
    Ok(pools)
}

async fn get(store: &KubeStore, lease: &LeaseName) -> Result<Option<Value>, StoreError> {
    let namespace = escaped(&lease.namespace);
    let name = escaped(&lease.name);
    let path = format!("{LEASES}/namespaces/{namespace}/leases/{name}");
    match ObjectReader::new(store).get("Lease", &path).await {
        Ok(body) => serde_json::from_slice(&body)
            .map(Some)
            .map_err(|e| StoreError::Unavailable(format!("Lease {lease} cannot be read: {e}"))),
        Err(StoreError::Absent) => Ok(None),
        Err(e) => Err(e),
    }
}

/// Adds the pools of a Lease. Like the operator, ignores a history that cannot be read.
fn add_pools(pools: &mut RememberedPools, lease: &Value) {
    let text = lease["metadata"]["annotations"][HISTORY].as_str();
    let Some(history) = text.and_then(|text| serde_json::from_str::<History>(text).ok()) else {
        return;
    };
    for (name, cidr) in history.pools {
        pools.entry(name).or_default().insert(cidr);
    }
}
