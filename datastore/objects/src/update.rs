//! Changes reported by watches and dumps: the only input of a cache.

use std::fmt;

use ipam::ids::Owner;
use ipam::model::{
    AffinityKind, AffinityState, BlockKind, ClusterKind, ConfigKind, PoolKind, ReservationKind,
};
use ipam::store::RowEvent;
use ipam_accounting::Inventory;
use ipam_accounting::facts::{Lookup, NodeFacts, PodFacts, VmiFacts};
use ipam_accounting::inventory::{AffinityRow, Completeness, Quarantine, RowState};
use serde_json::{Map, Value};

use crate::group::ApiGroup;
use crate::opt_out::{OptOut, StrayKey};
use crate::text::go_duration;

/// Leak collection settings of Calico's kube-controllers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ControllerSettings {
    /// Leak grace period; `None` means that leak collection is off.
    pub leak_grace: Option<chrono::TimeDelta>,
    /// Whether the grace period could not be parsed.
    pub unclear: bool,
    /// Whether Calico's own kube-controllers are configured to collect leaks as well.
    pub other_collector: bool,
}

impl ControllerSettings {
    /// Reads the settings from a KubeControllersConfiguration. An invalid duration disables leak
    /// collection and is reported in the returned message.
    pub fn read(object: &Map<String, Value>) -> (Self, Option<String>) {
        let grace = object
            .get("spec")
            .map(|s| &s["controllers"]["node"]["leakGracePeriod"]);
        let mut settings = Self {
            leak_grace: None,
            unclear: false,
            other_collector: has_other_collector(object),
        };
        let Some(text) = grace.and_then(Value::as_str) else {
            return (settings, None);
        };
        let leak_grace = go_duration(text);
        settings.leak_grace = leak_grace;
        settings.unclear = leak_grace.is_none();
        let note = || {
            format!(
                "KubeControllersConfiguration: leakGracePeriod {text:?} is not a valid duration, \
                 and counts as 0s unless gc.leakGracePeriod is set"
            )
        };
        (settings, leak_grace.is_none().then(note))
    }

    /// Returns whether Calico's collector is switched off by its grace period. That does not stop
    /// its node controller from cleaning up deleted nodes.
    pub fn has_no_grace(&self) -> bool {
        !self.other_collector && !self.unclear && self.leak_grace.is_none_or(|g| g.is_zero())
    }
}

/// Returns whether Calico's node controller is enabled with a positive leak grace period. The
/// status of the object takes precedence over its spec.
fn has_other_collector(object: &Map<String, Value>) -> bool {
    let at = |path: &str| {
        object
            .get(path.split('/').next()?)
            .and_then(|v| v.pointer(&path[path.find('/')?..]))
    };
    let node = match at("status/environmentVars/ENABLED_CONTROLLERS").and_then(Value::as_str) {
        Some(list) => list.split(',').any(|name| name.trim() == "node"),
        None => at("spec/controllers/node").is_some_and(|node| !node.is_null()),
    };
    let grace = at("status/runningConfig/controllers/node/leakGracePeriod")
        .or_else(|| at("spec/controllers/node/leakGracePeriod"));
    node && grace
        .and_then(Value::as_str)
        .and_then(go_duration)
        .is_some_and(|grace| grace > chrono::TimeDelta::zero())
}

/// A kind of resource that is watched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ResourceKind {
    /// Blocks.
    Block,
    /// Affinities.
    Affinity,
    /// Pools.
    Pool,
    /// Reservations.
    Reservation,
    /// The IPAM configuration.
    Config,
    /// The cluster information.
    Cluster,
    /// The controllers' configuration.
    Settings,
    /// Pods.
    Pod,
    /// Nodes.
    Node,
    /// Namespaces.
    Namespace,
    /// Virtual machines.
    Vm,
    /// Virtual machine instances.
    Vmi,
}

impl ResourceKind {
    /// All kinds.
    pub const ALL: [Self; 12] = [
        Self::Block,
        Self::Affinity,
        Self::Pool,
        Self::Reservation,
        Self::Config,
        Self::Cluster,
        Self::Settings,
        Self::Pod,
        Self::Node,
        Self::Namespace,
        Self::Vm,
        Self::Vmi,
    ];

    /// Returns whether a cluster may lack the kind.
    pub fn optional(self) -> bool {
        !matches!(
            self,
            Self::Block | Self::Affinity | Self::Pool | Self::Pod | Self::Node | Self::Namespace
        )
    }
}

impl ResourceKind {
    /// Returns the name of the kind in metrics and probes.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Block => "block",
            Self::Affinity => "affinity",
            Self::Pool => "pool",
            Self::Reservation => "reservation",
            Self::Config => "config",
            Self::Cluster => "cluster",
            Self::Settings => "settings",
            Self::Pod => "pod",
            Self::Node => "node",
            Self::Namespace => "namespace",
            Self::Vm => "vm",
            Self::Vmi => "vmi",
        }
    }
}

impl fmt::Display for ResourceKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Block => "blocks",
            Self::Affinity => "affinities",
            Self::Pool => "pools",
            Self::Reservation => "reservations",
            Self::Config => "configuration",
            Self::Cluster => "cluster information",
            Self::Settings => "controllers' configuration",
            Self::Pod => "pods",
            Self::Node => "nodes",
            Self::Namespace => "namespaces",
            Self::Vm => "VMs",
            Self::Vmi => "VM instances",
        })
    }
}

/// Synchronisation state of a kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SyncState {
    /// All objects are known.
    Full,
    /// The server does not serve the kind.
    NotServed,
    /// Not all objects are known, for the given reason.
    NotSynced(String),
}

/// A change of the cluster's state.
#[derive(Clone, Debug, PartialEq)]
pub enum Update {
    /// A block.
    Block(RowEvent<BlockKind>),
    /// An affinity.
    Affinity(RowEvent<AffinityKind>),
    /// A pool.
    Pool(RowEvent<PoolKind>),
    /// A reservation.
    Reservation(RowEvent<ReservationKind>),
    /// The IPAM configuration; an error if the object exists but cannot be decoded.
    Config(Result<RowEvent<ConfigKind>, String>),
    /// The cluster information; an error if the object exists but cannot be decoded.
    Cluster(Result<RowEvent<ClusterKind>, String>),
    /// A pod, by namespace and name.
    Pod(String, String, Lookup<PodFacts<String>>),
    /// A node.
    Node(String, Lookup<NodeFacts>),
    /// A VM, by namespace and name.
    Vm(String, String, Lookup<()>),
    /// A VM instance, by namespace and name.
    Vmi(String, String, Lookup<VmiFacts>),
    /// The kinds of which all objects are known, so that a missing object proves its absence.
    Completeness(Completeness),
    /// Everything that must not be released because of objects that cannot be decoded.
    Quarantine(Quarantine),
    /// The opt-out annotation of a pool, node or namespace, by name; `None` if there is no
    /// annotation or no such object.
    OptOut(ResourceKind, String, Option<OptOut>),
    /// The configuration of Calico's kube-controllers; `None` if there is none.
    Settings(Option<ControllerSettings>),
    /// The synchronisation state of a kind.
    Sync(ResourceKind, SyncState),
    /// The server serves another API group than the one that is watched; `None` if that is no
    /// longer the case.
    OtherGroup(Option<ApiGroup>),
    /// A namespace, by name, and whether it exists.
    Namespace(String, bool),
    /// The keys of an object that look like an opt-out, but have no effect. The name of an object
    /// in a namespace is `namespace/name`.
    StrayKeys(ResourceKind, String, Vec<StrayKey>),
}

impl Update {
    /// Applies the change to a cache. Configuration, cluster information, settings, opt-outs and
    /// synchronisation states are not part of the cache and are ignored.
    pub fn apply(&self, cache: &mut Inventory) {
        match self {
            Update::Block(RowEvent::Put(row)) => cache.put_block(&row.value.facts(&row.revision.0)),
            Update::Block(RowEvent::Gone(cidr)) => cache.remove_block(cidr.net()),
            Update::Affinity(RowEvent::Put(row)) => {
                let state = match row.value.state {
                    AffinityState::Pending => RowState::Pending,
                    AffinityState::PendingDeletion => RowState::PendingDeletion,
                    _ => RowState::Confirmed,
                };
                if let (Owner::Host(host), cidr) = &row.key {
                    cache.put_row(
                        host,
                        cidr.net(),
                        AffinityRow {
                            state,
                            revision: row.revision.0.as_str().into(),
                        },
                    );
                }
            }
            Update::Affinity(RowEvent::Gone((Owner::Host(host), cidr))) => {
                cache.remove_row(host, cidr.net())
            }
            Update::Pool(RowEvent::Put(row)) if row.value.deleting => cache.remove_pool(&row.key),
            Update::Pool(RowEvent::Put(row)) => {
                cache.put_pool(&row.key, row.value.cidr.clone().ok())
            }
            Update::Pool(RowEvent::Gone(name)) => cache.remove_pool(name),
            Update::Reservation(RowEvent::Put(row)) => {
                cache.tracker.put_reservation(&row.key, row.value.set())
            }
            Update::Reservation(RowEvent::Gone(name)) => cache.tracker.remove_reservation(name),
            Update::Pod(namespace, name, facts) => {
                let facts = match facts {
                    Lookup::Seen(f) => Lookup::Seen(borrow_facts(f)),
                    Lookup::Absent => Lookup::Absent,
                    Lookup::Unsure => Lookup::Unsure,
                };
                cache.put_pod(namespace, name, facts);
            }
            Update::Node(name, facts) => cache.put_node(name, facts.clone()),
            Update::Vm(namespace, name, facts) => cache.put_vm(namespace, name, *facts),
            Update::Vmi(namespace, name, facts) => cache.put_vmi(namespace, name, *facts),
            Update::Completeness(completeness) => cache.set_completeness(completeness.clone()),
            Update::Quarantine(holds) => cache.set_quarantine(holds.clone()),
            Update::Block(RowEvent::Synced)
            | Update::Affinity(_)
            | Update::Pool(RowEvent::Synced)
            | Update::Reservation(RowEvent::Synced)
            | Update::Config(_)
            | Update::Cluster(_)
            | Update::Settings(_)
            | Update::OptOut(..)
            | Update::Namespace(..)
            | Update::StrayKeys(..)
            | Update::Sync(..)
            | Update::OtherGroup(_) => {}
        }
    }
}

/// Returns the stray keys of an object, whose namespace may be empty.
pub fn stray_keys_update(
    kind: ResourceKind,
    namespace: &str,
    name: &str,
    keys: Vec<StrayKey>,
) -> Update {
    match namespace {
        "" => Update::StrayKeys(kind, name.into(), keys),
        _ => Update::StrayKeys(kind, format!("{namespace}/{name}"), keys),
    }
}

fn borrow_facts(f: &PodFacts<String>) -> PodFacts<&str> {
    PodFacts {
        node: f.node.as_deref(),
        ips: f.ips.clone(),
        reported: f.reported,
        host_network: f.host_network,
        finished: f.finished,
        finished_from: f.finished_from,
        primary: f.primary,
        unclear: f.unclear,
        created: f.created,
        mirror: f.mirror,
        sandbox: f.sandbox.clone(),
    }
}
