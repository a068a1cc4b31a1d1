//! Assignments in a copy of the IPAM objects, which show why a pod has no address.

use std::collections::BTreeMap;
use std::net::IpAddr;

use futures::executor::block_on;
use ipam::assign::AutoAssign;
use ipam::block::{Attribute, Block};
use ipam::error::chain;
use ipam::mem::StoredKind;
use ipam::model::{AffinityKind, BlockKind, ConfigKind, NodeKind, PoolKind, ReservationKind};
use ipam::pools::{Family, PoolError, Use, enabled};
use ipam::store::Scanned;
use ipam::{Error as IpamError, Ipam, MemStore, Row, StoreError, SystemClock, Table};
use ipam_accounting::facts::is_windows_handle;
use ipam_datastore::ApiGroup;
use ipam_datastore::live::address_requests::{AddressRequest, POOLS};
use ipam_datastore::wire::{ClusterDetails, Wire as _};
use ipnet::IpNet;

use crate::commands::lock::origin;
use crate::snapshot::Loaded;

/// Why IPAM has no address for a pod, and what can be done.
pub(super) struct Shortage {
    pub reason: String,
    pub remedy: String,
}

impl Shortage {
    fn locked(origin: &str) -> Self {
        Self {
            reason: format!("the datastore is locked ({origin}), so Calico assigns no addresses"),
            remedy: "run `ipamctl unlock` when the datastore need not be locked any more".into(),
        }
    }

    fn no_pool(name: &str) -> Self {
        let [v4, v6] = POOLS;
        Self {
            reason: format!("the pod requests pool {name}, which does not exist"),
            remedy: format!("correct the annotation {v4} or {v6} of the pod or its namespace"),
        }
    }
}

/// Assigns addresses to waiting pods in a copy of the IPAM objects, by the same rules as in a
/// cluster. The addresses stay assigned, so that several pods compete as they do in a cluster.
pub(super) struct Trial<'a> {
    loaded: &'a Loaded,
    ipam: Ipam<MemStore, SystemClock>,
    /// Number of addresses that a pod needs of each family.
    v4: usize,
    v6: usize,
}

impl<'a> Trial<'a> {
    /// Copies all rows that an assignment reads.
    ///
    /// # Errors
    /// The blocks cannot be read.
    pub fn new(loaded: &'a Loaded) -> Result<Self, StoreError> {
        fn copy<K: StoredKind>(from: &MemStore, to: &MemStore) {
            from.rows::<K>()
                .into_iter()
                .for_each(|row| to.put(row, false));
        }
        let (from, store) = (&loaded.dump.store, MemStore::new());
        copy::<AffinityKind>(from, &store);
        copy::<ConfigKind>(from, &store);
        copy::<NodeKind>(from, &store);
        copy::<PoolKind>(from, &store);
        copy::<ReservationKind>(from, &store);
        let each = &mut |scanned: Scanned<BlockKind>| {
            if let Scanned::Row(row) = scanned {
                let value = without_owners(row.value);
                store.put::<BlockKind>(Row { value, ..row }, false);
            }
        };
        block_on(Table::<BlockKind>::scan(&loaded.rows(), each))?;

        // A cluster may have pools of a family that its pods do not use.
        let pools = loaded.pools();
        let pods = loaded
            .cache
            .live_pods()
            .filter(|(_, pod)| !pod.host_network);
        let (mut v4, mut v6) = (false, false);
        for ip in pods.flat_map(|(_, pod)| &pod.ips) {
            v4 |= ip.is_ipv4();
            v6 |= ip.is_ipv6();
        }
        if !v4 && !v6 {
            v6 = !enabled(&pools, Family::V6).is_empty();
            v4 = !v6 || !enabled(&pools, Family::V4).is_empty();
        }
        Ok(Self {
            loaded,
            ipam: Ipam::new(store, SystemClock),
            v4: v4.into(),
            v6: v6.into(),
        })
    }

    /// Assigns addresses to a pod. Returns why that fails, or `None` if there are enough addresses.
    pub fn shortage(
        &self,
        namespace: &str,
        node: &str,
        request: &AddressRequest,
    ) -> Option<Shortage> {
        if let Some(origin) = locked_by(self.loaded) {
            return Some(Shortage::locked(&origin));
        }
        if !request.addresses.is_empty() {
            return request.addresses.iter().find_map(|ip| self.taken(*ip));
        }
        let pools = self.loaded.pools();
        let named = |family| named_pools(&pools, request, family);
        let (v4, v6) = match (named(Family::V4), named(Family::V6)) {
            (Ok(v4), Ok(v6)) => (v4, v6),
            (Err(name), _) | (_, Err(name)) => return Some(Shortage::no_pool(&name)),
        };
        let labels = self.loaded.dump.namespaces.get(namespace).cloned();
        let request = AutoAssign::new(node, Use::Workload)
            .v4(self.v4)
            .v6(self.v6)
            .pools(Family::V4, &v4)
            .pools(Family::V6, &v6)
            .namespace(labels.unwrap_or_default());
        let (reason, error) = match block_on(self.ipam.auto_assign(&request)) {
            Err(e) => (chain(&e), Some(e)),
            Ok(assigned) => {
                let families = [(assigned.v4, Family::V4), (assigned.v6, Family::V6)];
                families.into_iter().find_map(|(got, family)| {
                    let got = got?;
                    Some((got.shortfall(family)?, got.stopped))
                })?
            }
        };
        let group = self.loaded.dump.group.unwrap_or(ApiGroup::V1);
        let remedy = match error {
            Some(e) => remedy(&e, node, group),
            None if self.loaded.config().strict_affinity => {
                "run `ipamctl top nodes` to see which nodes have free addresses that only they can \
                 use, or add a pool"
                    .into()
            }
            None => {
                "run `ipamctl check --only leaked` to find addresses that can be released, or add \
                 a pool"
                    .into()
            }
        };
        Some(Shortage { reason, remedy })
    }
}

impl Trial<'_> {
    /// Returns why a pod cannot get this address, if it is allocated.
    fn taken(&self, ip: IpAddr) -> Option<Shortage> {
        let cache = &self.loaded.cache;
        let (_, _, slot) = cache.allocations_at(ip).next()?;
        let owner = cache.owner_text(slot);
        let owner = owner.unwrap_or_else(|| "an unknown owner".into());
        Some(Shortage {
            reason: format!("the pod requests address {ip}, which is allocated to {owner}"),
            remedy: format!(
                "run `ipamctl explain {ip}` to see whether the address can be released"
            ),
        })
    }
}

/// Returns who has locked the datastore, and why, if it is locked.
pub(super) fn locked_by(loaded: &Loaded) -> Option<String> {
    let information = loaded.information()?;
    let is_locked = information.value.ready == Some(false);
    is_locked.then(|| origin(&ClusterDetails::of(&information).lock_reason))
}

/// Returns the pools of a family that a pod requests by name or CIDR.
///
/// # Errors
/// The name of a pool that does not exist.
pub(super) fn named_pools(
    pools: &[Row<PoolKind>],
    request: &AddressRequest,
    family: Family,
) -> Result<Vec<IpNet>, String> {
    let cidr = |text: &String| {
        let pool = pools.iter().find(|row| row.key == *text);
        let named = pool.and_then(|row| row.value.cidr.clone().ok());
        named
            .or_else(|| text.parse().ok())
            .ok_or_else(|| text.clone())
    };
    let requested = &request.pools[usize::from(family == Family::V6)];
    requested.iter().map(cidr).collect()
}

/// Returns a block in which allocations name neither handle nor owner: an assignment needs neither,
/// and the blocks of a large cluster have a million of them. Reservations of Windows hosts and
/// cooldowns are kept.
fn without_owners(mut block: Block) -> Block {
    let mut entries: Vec<Attribute> = Vec::new();
    for index in block.allocations.iter_mut().flatten() {
        let Some(old) = block.attributes.get(*index as usize) else {
            continue;
        };
        let entry = Attribute {
            handle: old
                .handle
                .clone()
                .filter(|handle| is_windows_handle(handle)),
            released_at: old.released_at,
            ..Attribute::default()
        };
        let known = entries.iter().position(|known| *known == entry);
        *index = known.unwrap_or_else(|| {
            entries.push(entry);
            entries.len() - 1
        }) as u32;
    }
    Block {
        attributes: entries,
        seqs: BTreeMap::new(),
        ..block
    }
}

/// Returns what can be done about an error.
fn remedy(e: &IpamError, node: &str, group: ApiGroup) -> String {
    let suffix = group.api_version().split('/').next().unwrap_or_default();
    match e {
        IpamError::BlockLimit(_) => format!(
            "run `ipamctl check --only leaked --node {node}` to find addresses that can be \
             released, or raise the limit with `ipamctl configure --max-blocks-per-host`, which \
             requires strict affinity"
        ),
        IpamError::AutoAllocateDisabled => format!(
            "permit new blocks with `kubectl patch {}.{suffix} default --type merge -p \
             '{{\"spec\":{{\"autoAllocateBlocks\":true}}}}'`",
            ConfigKind::plural(group)
        ),
        IpamError::Pool(PoolError::NoneForNode(_)) => format!(
            "compare the labels of the node (`kubectl get node {node} --show-labels`) with the \
             selectors of the pools (`kubectl get ippools.{suffix} -o yaml`)"
        ),
        IpamError::Pool(PoolError::BadSelector(pool, _)) => {
            format!("correct the selector with `kubectl edit ippools.{suffix} {pool}`")
        }
        IpamError::Pool(_) => "run `ipamctl show` to see which pools are enabled".into(),
        IpamError::InvalidConfig(_) => {
            "correct the IPAM configuration with `ipamctl configure`".into()
        }
        IpamError::NodeNotFound(_) => format!(
            "run `kubectl get node {node}`; if the node does not return, delete the pod, so that \
             it is scheduled again"
        ),
        _ => "run `ipamctl check --only findings` to see which IPAM objects are damaged".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_remedy_names_a_command() {
        for error in [
            IpamError::BlockLimit(20),
            IpamError::AutoAllocateDisabled,
            IpamError::Pool(PoolError::NoneForNode("n".into())),
            IpamError::Pool(PoolError::BadSelector("p".into(), "x".into())),
            IpamError::Pool(PoolError::NoQualifiedPool("x".into())),
            IpamError::InvalidConfig("x".into()),
            IpamError::NodeNotFound("n".into()),
            IpamError::UnplacedBlock("IPAMBlock/x".into()),
        ] {
            for group in [ApiGroup::V1, ApiGroup::V3] {
                let text = remedy(&error, "node-1", group);
                let command = text.split('`').nth(1).unwrap_or_default();
                let program = command.split(' ').next();
                assert!(matches!(program, Some("kubectl" | "ipamctl")), "{text}");
            }
        }
    }

    #[test]
    fn blocks_without_owners_have_the_same_free_addresses() {
        let cidr = "10.0.0.0/29".parse().expect("a block");
        let mut block = Block::new(cidr, None, 1).expect("fits");
        let of = |handle: &str, released_at| Attribute {
            handle: Some(handle.into()),
            released_at,
            ..Attribute::default()
        };
        let released = Some(chrono::DateTime::UNIX_EPOCH);
        block.attributes = vec![
            of("a", None),
            of("windows-reserved-ipam-handle", None),
            of("b", None),
            of("c", released),
        ];
        block.allocations[..5].copy_from_slice(&[Some(0), Some(2), Some(3), Some(1), Some(2)]);
        block.unallocated = vec![5, 6, 7];
        let less = without_owners(block.clone());
        assert_eq!(less.attributes.len(), 3);
        let state = |block: &Block| -> Vec<_> {
            let entries = block.allocated().map(|(ordinal, entry)| {
                let is_windows = entry.handle.as_deref().is_some_and(is_windows_handle);
                (ordinal, entry.released_at, is_windows)
            });
            entries.collect()
        };
        assert_eq!(state(&less), state(&block));
        assert_eq!(less.unallocated, block.unallocated);
    }
}
