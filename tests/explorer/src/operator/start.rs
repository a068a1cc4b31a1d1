//! The initial state of the schedules of a cluster.

use std::sync::Arc;

use chrono::TimeDelta;
use ipam::mem::StoredKind;
use ipam::model::{
    AffinityKind, BlockKind, ClusterInfo, ClusterKind, HandleKind, Node as NodeLabels, NodeKind,
    PoolKind,
};
use ipam::store::{Revision, Row, RowEvent, Uid};
use ipam::{BlockCidr, MemStore};
use ipam_accounting::inventory::Quarantine;
use ipam_objects::Update;
use ipam_objects::update::{ResourceKind, SyncState};
use ipam_operator::clocks::SimClock;
use ipam_operator::config::OperatorConfig;
use ipam_tests::lab::{cidr, pool};

use super::cluster::{Cluster, State};
use super::events::Event;
use super::replica::WATCHES;
use super::scenarios::Setup;
use crate::fixtures::now;
use crate::gate::Gate;
use crate::seeds::row;

/// Half a grace period.
pub(super) const HALF_GRACE: TimeDelta = TimeDelta::minutes(5);

/// The initial state of the schedules of a cluster.
pub(super) struct Start {
    pub(super) setup: Setup,
    blocks: Vec<Row<BlockKind>>,
    affinities: Vec<Row<AffinityKind>>,
    handles: Vec<Row<HandleKind>>,
    pub(super) state: State,
    pub(super) config: OperatorConfig,
    /// Updates of kinds that do not change.
    pub(super) settings: Vec<Update>,
}

/// Returns the rows of a store with revisions that no other store uses.
fn saved<K: StoredKind>(store: &MemStore) -> Vec<Row<K>> {
    let renamed = |row: Row<K>| Row {
        revision: Revision(format!("s{}", row.revision.0)),
        uid: Uid(format!("s{}", row.uid.0)),
        ..row
    };
    store.rows::<K>().into_iter().map(renamed).collect()
}

impl Start {
    /// Creates the pods of a cluster, and executes its first events.
    pub(super) fn new(setup: Setup) -> Self {
        let mut start = Self {
            blocks: Vec::new(),
            affinities: Vec::new(),
            handles: Vec::new(),
            state: State::default(),
            config: OperatorConfig {
                leak_grace: Some(HALF_GRACE * 2),
                ..OperatorConfig::default()
            },
            settings: Vec::new(),
            setup,
        };
        start.config.brake.addresses = start.setup.brake;
        start.config.brake.window = HALF_GRACE * 6;
        start.config.rate.per_second = 0;
        let store = start.store();
        let gate = Gate::new(&store, 1, false);
        let clock = Arc::new(SimClock::new(now() - TimeDelta::hours(1)));
        let cluster = Cluster::new(State::default(), (&store, &gate), 0, &clock, start.size());
        for node in &start.setup.nodes {
            cluster.apply(Event::Join(*node), 0);
        }
        for (pod, node, count) in &start.setup.pods {
            cluster.start(*pod, *node, *count);
            cluster.apply(Event::Report(*pod), 0);
        }
        for event in &start.setup.before {
            cluster.apply(*event, 0);
        }
        start.state = cluster.state().clone();
        (start.blocks, start.affinities) = (saved(&store), saved(&store));
        start.handles = saved(&store);
        start.settings = start.settings();
        start
    }

    /// Returns the number of addresses in the pool.
    pub(super) fn size(&self) -> usize {
        let net = pool(self.setup.pool).cidr.expect("a pool");
        1 << (32 - net.prefix_len())
    }

    /// Returns the updates of kinds that do not change.
    fn settings(&self) -> Vec<Update> {
        let steady = |kind: &ResourceKind| !WATCHES.iter().any(|kinds| kinds.contains(kind));
        let kinds = ResourceKind::ALL.into_iter().filter(steady);
        let mut all: Vec<_> = kinds.map(|k| Update::Sync(k, SyncState::Full)).collect();
        let ready = ClusterInfo {
            guid: "g".into(),
            ready: Some(true),
        };
        all.push(Update::Cluster(Ok(RowEvent::Put(row::<ClusterKind>(
            (),
            ready,
        )))));
        if let Some(hidden) = self.undecodable() {
            let mut holds = Quarantine::default();
            holds.blocks.insert(hidden.net());
            let block = self.blocks.iter().find(|row| row.key == hidden);
            for (_, entry) in block.into_iter().flat_map(|row| row.value.allocated()) {
                holds.hold_handle(entry.handle.as_deref().unwrap_or_default());
            }
            all.push(Update::Quarantine(holds));
        }
        all
    }

    fn undecodable(&self) -> Option<BlockCidr> {
        self.setup.undecodable.map(cidr)
    }

    /// Returns whether the operator can decode the object of an update.
    pub(super) fn decodes(&self, update: &Update) -> bool {
        let block = match update {
            Update::Block(RowEvent::Put(row)) => Some(row.key),
            Update::Block(RowEvent::Gone(cidr)) => Some(*cidr),
            _ => None,
        };
        block.is_none() || block != self.undecodable()
    }

    /// Creates a store with the initial rows.
    pub(super) fn store(&self) -> MemStore {
        let store = MemStore::new();
        let name = self.setup.pool;
        store.put(row::<PoolKind>(name.into(), pool(name)), false);
        for node in ["a", "b", "c"] {
            let labels = NodeLabels {
                labels: Default::default(),
            };
            store.put(row::<NodeKind>(node.into(), labels), false);
        }
        let Self {
            blocks,
            affinities,
            handles,
            ..
        } = self;
        blocks.iter().for_each(|r| store.put(r.clone(), false));
        affinities.iter().for_each(|r| store.put(r.clone(), false));
        handles.iter().for_each(|r| store.put(r.clone(), false));
        store
    }
}
