//! The only cache of cluster state. [`View::apply`] is its only writer.

mod findings;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam::audit::{AssignerHints, MissingKinds};
use ipam::capacity::{RoomCache, Survey};
use ipam::model::{ClusterInfo, Config, PoolKind};
use ipam::store::{Kind, Row, RowEvent};
use ipam_accounting::facts::Lookup;
use ipam_accounting::inventory::Dirty;
use ipam_accounting::set::overlap;
use ipam_accounting::{Evidence as _, Inventory, Time, Verdict, judge};
use ipam_inspect::adoption::Reviewed;
use ipam_inspect::client::{config_in_force, has_cooldown};
use ipam_inspect::named_pools::NamedPools;
use ipam_objects::capabilities::{Capabilities, Feature};
use ipam_objects::opt_out::OptOut;
use ipam_objects::update::{ControllerSettings, ResourceKind, SyncState};
use ipam_objects::wire::ClusterDetails;
use ipam_objects::{ApiGroup, Update};
use ipnet::IpNet;

use crate::state::conflicts::Conflicts;
use crate::state::opt_outs::{OptOutAnnotations, OptOutKind, OptOutReview};
use crate::state::strangers::Strangers;
use crate::state::unallocated::Unallocated;

/// Why the operator must not act at the moment.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotReady {
    /// Some kinds are not synced.
    #[error("the operator has not synced its cache of {0}")]
    NotSynced(String),
    /// The server now serves another API group than the one that is watched.
    #[error("Calico now uses the API group {0}, so the operator is reloading its caches")]
    OtherGroup(ApiGroup),
    /// `datastoreReady` is false.
    #[error("the datastore is locked (datastoreReady is false in ClusterInformation)")]
    DatastoreLocked,
    /// A live cluster has no `ClusterInformation`.
    #[error("ClusterInformation does not exist, so the datastore is treated as locked")]
    NoClusterInformation,
    /// The `ClusterInformation` could not be decoded, so the datastore may be locked.
    #[error("ClusterInformation cannot be decoded ({0}), so the datastore may be locked")]
    ClusterUnclear(String),
    /// The IPAM configuration is invalid or could not be decoded.
    #[error("the IPAM configuration is invalid: {0}")]
    ConfigInvalid(String),
    /// The cluster is not the one that the configuration names.
    #[error("the cluster's GUID is {found:?}, but datastore.clusterGUID is {wanted:?}")]
    WrongCluster {
        /// GUID of the cluster.
        found: String,
        /// GUID in the configuration.
        wanted: String,
    },
    /// The operator's own pod was not found in the cluster.
    #[error("{0}, so the operator may be connected to the wrong cluster")]
    SelfCheck(String),
}

/// Why the operator does not find itself in the cluster.
#[derive(Debug, thiserror::Error)]
enum SelfCheckError {
    #[error("the operator's own pod {pod} was not found")]
    PodMissing { pod: String },
    #[error("the node of the operator's own pod {pod} was not found")]
    NodeMissing { pod: String },
    #[error("the operator's own address {ip} is in block {block}, but not in use there")]
    AddressNotInUse { ip: IpAddr, block: IpNet },
}

/// A condition that must hold before the operator decides anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Gate {
    /// All required kinds are synced.
    Synced,
    /// The server still serves the API group that is watched.
    ApiGroupStable,
    /// The cluster is the one that the configuration names.
    ClusterMatches,
    /// The datastore is not locked.
    DatastoreReady,
    /// The IPAM configuration is valid.
    IpamConfigValid,
    /// The operator's own pod is found in the cluster, with its addresses in use.
    SelfCheck,
}

impl Gate {
    /// All gates, in the order in which they are checked.
    pub const ALL: [Self; 6] = [
        Self::ApiGroupStable,
        Self::Synced,
        Self::ClusterMatches,
        Self::DatastoreReady,
        Self::IpamConfigValid,
        Self::SelfCheck,
    ];
}

/// The pod in which the operator runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnPod {
    /// Namespace of the pod.
    pub namespace: String,
    /// Name of the pod.
    pub name: String,
}

impl NotReady {
    /// Returns whether this reason also makes the process not ready. A locked datastore or an
    /// invalid IPAM configuration does not: the operator itself works.
    pub fn unready(&self) -> bool {
        !matches!(self, Self::DatastoreLocked | Self::ConfigInvalid(_))
    }
}

/// Returns the content of a singleton object, `None` if it does not exist, or the error if it could
/// not be decoded.
pub(crate) fn content<K: Kind>(
    update: &Result<RowEvent<K>, String>,
) -> Option<Result<K::Value, String>> {
    match update {
        Ok(RowEvent::Put(row)) => Some(Ok(row.value.clone())),
        Ok(_) => None,
        Err(e) => Some(Err(e.clone())),
    }
}

/// Kinds that a store in memory delivers. All other kinds of a dump are loaded at the start.
const STORE_KINDS: [ResourceKind; 6] = [
    ResourceKind::Block,
    ResourceKind::Affinity,
    ResourceKind::Pool,
    ResourceKind::Reservation,
    ResourceKind::Config,
    ResourceKind::Cluster,
];

/// Kinds that every installation of Calico's IPAM serves.
const IPAM: [ResourceKind; 3] = [
    ResourceKind::Block,
    ResourceKind::Affinity,
    ResourceKind::Pool,
];

/// The cached state of the cluster.
#[derive(Debug, Default)]
pub struct View {
    /// Blocks, allocations, affinities and their owners.
    pub cache: Inventory,
    /// Free and cooling addresses, which the cache only counts.
    room: RoomCache,
    config: Option<Result<Config, String>>,
    cluster: Option<Result<ClusterInfo, String>>,
    capabilities: Capabilities,
    settings: Option<ControllerSettings>,
    pools: BTreeMap<String, Row<PoolKind>>,
    sync: BTreeMap<ResourceKind, SyncState>,
    /// Kinds that were synced, and are being listed again.
    relisting: BTreeSet<ResourceKind>,
    /// Whether a kind has been listed again since the last [`take_relisted`](Self::take_relisted).
    relisted: bool,
    other_group: Option<ApiGroup>,
    /// Opt-outs from the annotations of cluster objects.
    pub annotated: OptOutAnnotations,
    /// What is needed to find opt-outs without effect.
    pub review: OptOutReview,
    /// The pools that namespaces name. No watch reports them, so each audit reads them.
    pub named_pools: NamedPools,
    /// What else shows who assigns the addresses: the configuration, and what each audit reads.
    pub hints: AssignerHints,
    /// Addresses that pods and nodes report without an allocation.
    pub unallocated: Unallocated,
    /// Addresses that may be in conflict.
    pub conflicts: Conflicts,
    /// Pods and nodes that report an address which they do not own.
    pub(crate) strangers: Strangers,
    /// What the pods of a dump say about the users of addresses, which never changes. The findings of
    /// a cluster are reviewed by reading it again instead.
    pub(crate) reviewed_dump: Reviewed,
    /// Nodes that were opted out when they were last seen.
    left_opted_out: BTreeSet<String>,
    /// GUID of the only cluster in which the operator may act; empty allows any cluster.
    pub cluster_guid: String,
    /// The operator's own pod; `None` outside of a cluster.
    pub me: Option<OwnPod>,
    /// API group of the IPAM objects, if it is known.
    pub group: Option<ApiGroup>,
    /// Kinds of rows that a dump lacks.
    pub(crate) missing: MissingKinds,
    /// Why the datastore is locked, if a reason was given.
    pub(crate) lock_reason: Option<String>,
    /// Whether the view follows a live cluster, not a dump.
    live: bool,
}

impl View {
    /// Creates an empty view for a dump. Its gates are closed until all kinds are synced.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty view for a live cluster. Its gates are closed until all kinds are synced.
    pub fn live() -> Self {
        Self {
            live: true,
            ..Self::default()
        }
    }

    /// Returns whether the view follows a live cluster, not a dump.
    pub fn is_live(&self) -> bool {
        self.live
    }

    /// Applies one update.
    pub fn apply(&mut self, update: &Update) {
        self.review.apply(update);
        match update {
            Update::Block(RowEvent::Synced) => self.mark_synced(ResourceKind::Block),
            Update::Affinity(RowEvent::Synced) => self.mark_synced(ResourceKind::Affinity),
            Update::Pool(RowEvent::Synced) => self.mark_synced(ResourceKind::Pool),
            Update::Reservation(RowEvent::Synced) => self.mark_synced(ResourceKind::Reservation),
            Update::Config(Ok(RowEvent::Synced)) => self.mark_synced(ResourceKind::Config),
            Update::Cluster(Ok(RowEvent::Synced)) => self.mark_synced(ResourceKind::Cluster),
            Update::Sync(watched, sync) => self.set_sync(*watched, sync.clone()),
            Update::OtherGroup(group) => self.other_group = *group,
            Update::Config(config) => {
                self.config = content(config);
                // The cooldown determines what is due.
                self.cache.mark_all();
            }
            Update::Cluster(cluster) => {
                self.cluster = content(cluster);
                let had_cooldown = has_cooldown(&self.capabilities);
                if let Ok(event) = cluster {
                    self.capabilities.apply(event);
                }
                if has_cooldown(&self.capabilities) != had_cooldown {
                    self.cache.mark_all();
                }
                if let Ok(RowEvent::Put(row)) = cluster {
                    self.lock_reason = ClusterDetails::of(row).lock_reason;
                }
            }
            Update::Settings(settings) => {
                self.settings = *settings;
                // The grace period determines what is due.
                self.cache.mark_all();
            }
            Update::Pool(event) => {
                self.apply_pool(event);
                update.apply(&mut self.cache);
            }
            Update::Block(event) => {
                self.room.apply_block(event);
                update.apply(&mut self.cache);
            }
            Update::Reservation(event) => {
                self.room.apply_reservation(event);
                update.apply(&mut self.cache);
            }
            Update::OptOut(watched, name, opt_out) => {
                self.apply_opt_out(*watched, name, opt_out.clone())
            }
            Update::Node(name, facts) => {
                if matches!(facts, Lookup::Seen(_)) {
                    self.left_opted_out.remove(name);
                }
                update.apply(&mut self.cache);
            }
            _ => update.apply(&mut self.cache),
        }
        self.unallocated.apply(update, &self.cache);
        self.conflicts.apply(update, &self.cache);
        self.strangers.apply(update, &self.cache);
    }

    /// Returns the addresses without an allocation that are due for a second read.
    pub(crate) fn review_unallocated(&mut self, now: Time) -> Vec<IpAddr> {
        self.unallocated
            .review(&self.cache, &mut self.strangers, self.pools.values(), now)
    }

    fn apply_pool(&mut self, event: &RowEvent<PoolKind>) {
        let before: Vec<_> = self.pools().map(|row| row.value.cidr.clone()).collect();
        match event {
            RowEvent::Put(row) => {
                // The opt-out of the pool may now cover other blocks.
                if self.annotated.put_pool_row(row) {
                    self.cache.mark_all();
                }
                self.pools.insert(row.key.clone(), row.clone());
            }
            RowEvent::Gone(name) => drop(self.pools.remove(name)),
            RowEvent::Synced => {}
        }
        self.strangers.set_pools(self.pools.values());
        // A node keeps its last block only while a pool contains the block.
        if !self.pools().map(|row| &row.value.cidr).eq(&before) {
            self.cache.mark_all();
            self.unallocated.mark_all();
        }
        // The last CIDR of a deleted pool is kept while the pool has blocks: the configuration may
        // opt the pool out.
        self.annotated.keep_pools(|name, cidr| {
            self.pools.contains_key(name)
                || self
                    .cache
                    .blocks()
                    .any(|(_, block)| cidr.contains(&block.cidr))
        });
    }

    fn apply_opt_out(&mut self, watched: ResourceKind, name: &str, opt_out: Option<OptOut>) {
        if self.annotated.of(watched, name) == opt_out.as_ref() {
            return;
        }
        let was_opted_out = self
            .annotated
            .get(OptOutKind::Node, name)
            .is_some_and(OptOut::holds);
        // The annotation disappears with the node, but the addresses of an opted-out node must
        // still wait for the grace period. Nodes may disappear while their list is not synced, when
        // the absence of a node proves nothing yet.
        if watched == ResourceKind::Node
            && opt_out.is_none()
            && was_opted_out
            && !self.cache.has_node(name)
        {
            let cache = &self.cache;
            self.left_opted_out
                .retain(|left| cache.node_id(left).is_some());
            self.left_opted_out.insert(name.into());
        }
        self.annotated.put(watched, name, opt_out);
        self.cache.mark_all();
    }

    /// Returns whether a departed node was opted out when it was last seen.
    pub fn left_opted_out(&self, node: &str) -> bool {
        self.left_opted_out.contains(node)
    }

    /// Returns the kinds that must be synced.
    pub fn required(&self) -> &'static [ResourceKind] {
        if self.live {
            &ResourceKind::ALL
        } else {
            &STORE_KINDS
        }
    }

    /// Returns the pools, sorted by name.
    pub fn pools(&self) -> impl Iterator<Item = &Row<PoolKind>> {
        self.pools.values()
    }

    /// Returns whether it is certain that no pool has an address of a block. An empty list of pools
    /// is probably wrong, and proves nothing.
    pub(crate) fn is_outside_pools(&self, block: IpNet) -> bool {
        let is_apart = |row: &Row<PoolKind>| {
            let cidr = row.value.cidr.as_ref();
            cidr.is_ok_and(|cidr| !overlap(*cidr, block))
        };
        !self.pools.is_empty() && !self.cache.holds.unknown_pools && self.pools().all(is_apart)
    }

    /// Returns the IPAM configuration, if it is known. A dump without one may have left it out.
    pub(crate) fn known_config(&self) -> Option<Config> {
        match &self.config {
            Some(config) => config.clone().ok(),
            None => self.live.then(Config::default),
        }
    }

    /// Returns a survey of the room of nodes and pools; `None` if an object that decides about all
    /// of them is missing or cannot be decoded.
    pub(crate) fn survey(&self, now: Time) -> Option<Survey> {
        let holds = &self.cache.holds;
        if holds.unknown_pools || holds.all_blocks || (self.missing.pools && self.pools.is_empty())
        {
            return None;
        }
        self.at(Gate::Synced).ok()?;
        let pools = self.pools().cloned().collect();
        let config = self.ipam_config().ok()?;
        let takes_over = self.capabilities.has(Feature::EmptyBlockTakeOver);
        Some(
            self.room
                .survey(&self.cache, pools, config, takes_over, now),
        )
    }

    /// Returns the sync state of a kind, or `None` if nothing is known yet.
    pub fn sync(&self, watched: ResourceKind) -> Option<&SyncState> {
        self.sync.get(&watched)
    }

    /// Returns the IPAM configuration, or the error if it could not be decoded.
    pub(crate) fn config(&self) -> Option<&Result<Config, String>> {
        self.config.as_ref()
    }

    /// Returns the cluster information, or the error if it could not be decoded.
    pub(crate) fn cluster(&self) -> Option<&Result<ClusterInfo, String>> {
        self.cluster.as_ref()
    }

    /// Returns what the cluster's Calico can do, according to the cluster information.
    pub fn capabilities(&self) -> &Capabilities {
        &self.capabilities
    }

    /// Returns the GUID of the cluster, if known.
    pub fn guid(&self) -> Option<&str> {
        let cluster = self.cluster.as_ref()?.as_ref().ok()?;
        Some(&cluster.guid)
    }

    fn mark_synced(&mut self, watched: ResourceKind) {
        self.set_sync(watched, SyncState::Full);
    }

    fn set_sync(&mut self, watched: ResourceKind, sync: SyncState) {
        let is_full = sync == SyncState::Full;
        let was_full = self.sync.insert(watched, sync) == Some(SyncState::Full);
        if is_full {
            self.relisted |= self.relisting.remove(&watched);
        } else if was_full {
            self.relisting.insert(watched);
        }
    }

    /// Returns whether a kind has been listed again since the last call, which may have begun and
    /// ended between two passes.
    pub(crate) fn take_relisted(&mut self) -> bool {
        std::mem::take(&mut self.relisted)
    }

    /// Returns why a kind is not synced, or `None` if it is.
    pub fn lacks(&self, watched: ResourceKind) -> Option<String> {
        match self.sync.get(&watched) {
            Some(SyncState::Full) => None,
            Some(SyncState::NotServed) if watched.optional() => None,
            Some(SyncState::NotServed) => Some(format!("{watched} (not served)")),
            Some(SyncState::NotSynced(why)) => Some(format!("{watched} ({why})")),
            None => Some(format!("{watched} (not listed yet)")),
        }
    }

    /// Checks all gates. Returns the IPAM configuration with which the operator may act.
    ///
    /// # Errors
    /// The reason of the first closed gate.
    pub fn gate(&self) -> Result<Config, NotReady> {
        Gate::ALL.into_iter().try_for_each(|gate| self.at(gate))?;
        Ok(config_in_force(self.ipam_config()?, &self.capabilities))
    }

    fn ipam_config(&self) -> Result<Config, NotReady> {
        let config = match &self.config {
            None => Config::default(),
            Some(Ok(config)) => config.clone(),
            Some(Err(e)) => return Err(NotReady::ConfigInvalid(e.clone())),
        };
        config.validate_stored().map_err(NotReady::ConfigInvalid)?;
        Ok(config)
    }

    /// Checks one gate.
    ///
    /// # Errors
    /// The reason why the gate is closed.
    pub fn at(&self, gate: Gate) -> Result<(), NotReady> {
        match gate {
            Gate::ApiGroupStable => match self.other_group {
                Some(group) => Err(NotReady::OtherGroup(group)),
                None => Ok(()),
            },
            Gate::Synced => self.check_synced(),
            Gate::ClusterMatches => self.check_guid(),
            Gate::DatastoreReady => self.check_unlocked(),
            Gate::IpamConfigValid => self.ipam_config().map(drop),
            Gate::SelfCheck => self
                .self_check()
                .map_err(|e| NotReady::SelfCheck(e.to_string())),
        }
    }

    fn check_synced(&self) -> Result<(), NotReady> {
        let served = |kind: &ResourceKind| self.sync.get(kind) != Some(&SyncState::NotServed);
        if self.live && !self.sync.is_empty() && !IPAM.iter().any(served) {
            return Err(NotReady::NotSynced(
                "IPAM objects, because the API server does not serve them. Calico is not \
                 installed, it stores its data in etcd, or its CRDs were deleted, so the operator \
                 cannot release addresses"
                    .into(),
            ));
        }
        let lacking: Vec<String> = self
            .required()
            .iter()
            .filter_map(|kind| self.lacks(*kind))
            .collect();
        if lacking.is_empty() {
            Ok(())
        } else {
            Err(NotReady::NotSynced(lacking.join(", ")))
        }
    }

    fn check_unlocked(&self) -> Result<(), NotReady> {
        match &self.cluster {
            Some(Err(e)) => Err(NotReady::ClusterUnclear(e.clone())),
            None if self.live => Err(NotReady::NoClusterInformation),
            Some(Ok(cluster)) if cluster.ready == Some(false) => Err(NotReady::DatastoreLocked),
            // A datastore counts as ready if the field is not set. A dump needs no cluster
            // information.
            _ => Ok(()),
        }
    }

    fn check_guid(&self) -> Result<(), NotReady> {
        let wanted = self.cluster_guid.as_str();
        if wanted.is_empty() || self.guid() == Some(wanted) {
            return Ok(());
        }
        Err(NotReady::WrongCluster {
            found: self.guid().unwrap_or("unknown").into(),
            wanted: wanted.into(),
        })
    }

    /// Checks that the operator's own pod and its node exist, and that each address of the pod that
    /// lies in a block is in use there. This detects a connection to the wrong cluster.
    fn self_check(&self) -> Result<(), SelfCheckError> {
        let Some(me) = &self.me else { return Ok(()) };
        let pod = format!("{}/{}", me.namespace, me.name);
        let found = self
            .cache
            .pod_id(&me.namespace, &me.name)
            .map(|id| self.cache.pod(id));
        let Some(Lookup::Seen(facts)) = found else {
            return Err(SelfCheckError::PodMissing { pod });
        };
        let node_exists = facts
            .node
            .is_some_and(|node| self.cache.node(node) == Lookup::Seen(()));
        if !node_exists {
            return Err(SelfCheckError::NodeMissing { pod });
        }
        if facts.host_network {
            return Ok(());
        }
        for &ip in &facts.ips {
            let Some((_, block)) = self.cache.blocks_with(ip).next() else {
                continue;
            };
            let is_in_use = self.cache.allocations_at(ip).any(|(_, block, slot)| {
                let verdict = judge(&self.cache.allocation(block, slot), &self.cache);
                matches!(verdict, Verdict::InUse(_))
            });
            if !is_in_use {
                return Err(SelfCheckError::AddressNotInUse {
                    ip,
                    block: block.cidr,
                });
            }
        }
        Ok(())
    }

    /// Returns the settings of Calico's `KubeControllersConfiguration`, if there is one.
    pub fn settings(&self) -> Option<ControllerSettings> {
        self.settings
    }

    /// Returns the blocks and nodes that changed since the last call.
    pub fn take_dirty(&mut self) -> Dirty {
        self.cache.take_dirty()
    }
}

#[cfg(test)]
mod tests;
