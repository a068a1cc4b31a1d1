//! Reads the Leases of operators: who leads, what the circuit breaker has counted, and the CIDRs of
//! excluded pools. Once such a pool is deleted, nothing else says which blocks its opt-out covers.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use chrono::TimeDelta;
use ipam::store::Freshness;
use ipam::{StoreError, Time};
use ipam_client::managed_fields::decode_read_only;
use ipam_client::object::escaped;
use ipam_client::reader::ObjectReader;
use ipam_client::store::KubeStore;
use ipam_objects::text::time;
use ipnet::IpNet;
use serde::Deserialize;
use serde_json::Value;

use crate::brake::Allowance;

/// Key of the annotation in which a leader stores its history.
pub const HISTORY: &str = "ipam-operator/history";

const LEASES: &str = "/apis/coordination.k8s.io/v1";

/// Leaves out the Leases of nodes, of which there are thousands.
const NO_NODES: &str = "metadata.namespace!=kube-node-lease";

/// The name of a Lease.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaseName {
    /// Its namespace.
    pub namespace: String,
    pub(crate) name: String,
}

impl fmt::Display for LeaseName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// The CIDRs of each pool, by its name. A pool has several if Leases disagree.
pub type RememberedPools = BTreeMap<String, BTreeSet<IpNet>>;

/// The parts of a history that others need.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct History {
    /// Numbers of releases, by seconds since 1970.
    released: BTreeMap<i64, u64>,
    allowance: Option<UsedAllowance>,
    pools: BTreeMap<String, IpNet>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct UsedAllowance {
    up_to: u64,
    until: String,
    used: u64,
}

impl History {
    /// Like the operator, ignores a history that cannot be read.
    fn of(lease: &Value) -> Self {
        let text = lease["metadata"]["annotations"][HISTORY].as_str();
        let history = text.and_then(|text| serde_json::from_str(text).ok());
        history.unwrap_or_default()
    }
}

/// The Lease of an operator.
#[derive(Clone, Debug)]
pub struct Lease {
    /// Its name.
    pub name: LeaseName,
    /// Pod or host of the replica that holds it; `None` if the last one has given it up.
    pub holder: Option<String>,
    /// End of its validity, by the clock of that replica.
    expires: Option<Time>,
    history: History,
}

impl Lease {
    /// Largest difference from the API server's clock that the operator accepts of its own.
    const SKEW: TimeDelta = TimeDelta::seconds(30);

    /// Extracts the facts of an object.
    pub fn of(object: &Value) -> Self {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let spec = &object["spec"];
        let identity = text(&spec["holderIdentity"]);
        let holder = identity.rsplit_once('_').map_or(&*identity, |(pod, _)| pod);
        let seconds = spec["leaseDurationSeconds"].as_i64().unwrap_or_default();
        let renewed = time(&text(&spec["renewTime"])).ok();
        Self {
            name: LeaseName {
                namespace: text(&object["metadata"]["namespace"]),
                name: text(&object["metadata"]["name"]),
            },
            holder: (!holder.is_empty()).then(|| holder.to_owned()),
            expires: renewed.and_then(|at| at.checked_add_signed(TimeDelta::try_seconds(seconds)?)),
            history: History::of(object),
        }
    }

    /// Reads a Lease; `None` if it does not exist.
    ///
    /// # Errors
    /// It cannot be read.
    pub async fn read(store: &KubeStore, name: &LeaseName) -> Result<Option<Self>, StoreError> {
        Ok(get(store, name).await?.as_ref().map(Self::of))
    }

    /// Reads the Leases that have the same name as `like`, in any namespace.
    ///
    /// # Errors
    /// They cannot be listed.
    pub async fn list(store: &KubeStore, like: &LeaseName) -> Result<Vec<Self>, StoreError> {
        let mut leases = Vec::new();
        let fields = format!("metadata.name={},{NO_NODES}", like.name);
        list(store, &fields, &mut |lease| leases.push(Self::of(&lease))).await?;
        Ok(leases)
    }

    /// Returns the end of its validity, by the clock of the replica that has written it.
    pub fn expires(&self) -> Option<Time> {
        self.expires
    }

    /// Returns whether a replica has written the Lease lately, by the API server's time `now`.
    pub fn is_fresh(&self, now: Time) -> bool {
        self.expires.is_some_and(|end| now - end <= Self::SKEW)
    }

    /// Returns the number of releases after `start` that the circuit breaker counts.
    pub fn released_since(&self, start: Time) -> u64 {
        let recent = self.history.released.range(start.timestamp() + 1..);
        recent.fold(0, |sum, (_, count)| sum.saturating_add(*count))
    }

    /// Returns what is left of an allowance.
    pub fn rest_of(&self, allow: Allowance) -> Allowance {
        let is_same = |stored: &&UsedAllowance| {
            stored.up_to == allow.up_to && time(&stored.until) == Ok(allow.until)
        };
        let stored = self.history.allowance.as_ref().filter(is_same);
        Allowance {
            up_to: allow.up_to.saturating_sub(stored.map_or(0, |s| s.used)),
            ..allow
        }
    }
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
    match list(store, NO_NODES, &mut take).await {
        Ok(()) => {}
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

async fn list(
    store: &KubeStore,
    fields: &str,
    take: &mut (dyn FnMut(Value) + Send),
) -> Result<(), StoreError> {
    let selector = format!("&fieldSelector={}", escaped(fields));
    let path = format!("{LEASES}/leases");
    let list = ObjectReader::new(store).each("Lease", &path, &selector, Freshness::Latest, take);
    list.await.map(drop)
}

async fn get(store: &KubeStore, lease: &LeaseName) -> Result<Option<Value>, StoreError> {
    let namespace = escaped(&lease.namespace);
    let name = escaped(&lease.name);
    let path = format!("{LEASES}/namespaces/{namespace}/leases/{name}");
    match ObjectReader::new(store).get("Lease", &path).await {
        Ok(body) => decode_read_only(body)
            .map(Some)
            .map_err(|e| StoreError::Unavailable(format!("Lease {lease} cannot be read: {e}"))),
        Err(StoreError::Absent) => Ok(None),
        Err(e) => Err(e),
    }
}

/// Adds the pools of a Lease.
fn add_pools(pools: &mut RememberedPools, lease: &Value) {
    for (name, cidr) in History::of(lease).pools {
        pools.entry(name).or_default().insert(cidr);
    }
}

#[cfg(test)]
mod tests {
    use ipam_client::fake::{Server, absent, page, refusal};
    use serde_json::json;

    use super::*;

    fn name(namespace: &str) -> LeaseName {
        LeaseName {
            namespace: namespace.into(),
            name: "op".into(),
        }
    }

    /// Returns a Lease that remembers the CIDR of the pool `p`.
    fn lease(namespace: &str, cidr: &str) -> Value {
        let history = json!({"pools": {"p": cidr}}).to_string();
        json!({"metadata": {"namespace": namespace, "name": "op",
            "annotations": {HISTORY: history}}})
    }

    fn list_of_two() -> (u16, String) {
        let leases = [lease("a", "10.1.0.0/16"), lease("b", "10.2.0.0/16")];
        (200, page("1", "", &leases))
    }

    fn pools(cidrs: &[&str]) -> RememberedPools {
        let cidrs = cidrs.iter().map(|cidr| cidr.parse().expect("a CIDR"));
        [("p".into(), cidrs.collect())].into()
    }

    #[tokio::test(start_paused = true)]
    async fn pools_come_from_all_leases_or_else_from_those_of_the_installed_operators() {
        let installed = BTreeSet::from([name("a"), name("b")]);
        let of_b = (200, lease("b", "10.2.0.0/16").to_string());
        for (answers, want) in [
            (vec![list_of_two()], pools(&["10.1.0.0/16", "10.2.0.0/16"])),
            (vec![refusal(403), absent(), of_b], pools(&["10.2.0.0/16"])),
        ] {
            let mut server = Server::new();
            let store = server.store();
            let read = remembered_pools(&store, &installed);
            assert_eq!(server.answering(answers, read).await.0, Ok(want));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_forbidden_list_is_an_error_if_no_operator_is_installed() {
        let mut server = Server::new();
        let store = server.store();
        let installed = BTreeSet::new();
        let read = remembered_pools(&store, &installed);
        let (found, _) = server.answering(vec![refusal(403)], read).await;
        assert!(matches!(found, Err(StoreError::Forbidden(_))), "{found:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_is_read_in_its_own_namespace_or_in_all() {
        let mut server = Server::new();
        let store = server.store();
        let wanted = name("a");
        let answers = vec![(200, lease("a", "10.1.0.0/16").to_string())];
        let read = Lease::read(&store, &wanted);
        let (found, requests) = server.answering(answers, read).await;
        assert_eq!(found.expect("read").expect("exists").name, wanted);
        assert!(requests[0].0.ends_with("/namespaces/a/leases/op"));

        let read = Lease::list(&store, &wanted);
        let (found, _) = server.answering(vec![list_of_two()], read).await;
        let names = found.expect("read").into_iter().map(|lease| lease.name);
        assert_eq!(Vec::from_iter(names), [name("a"), name("b")]);
    }
}
