//! The cluster of `ipam_million` as a view of the operator, for benchmarks and large pages.
//!
//! Each node has four blocks, and each block 50 allocated addresses.

use std::net::Ipv4Addr;
use std::path::Path;

use chrono::TimeDelta;
use ipam::MemStore;
use ipam::clock::Time;
use ipam::model::{BlockKind, PoolKind};
use ipam::store::{Revision, Row, RowEvent};
use ipam_client::{Access, Connection, KubeStore};
use ipam_inspect::{ClusterRead, Kinds};
use ipam_million::server::{Limits, Server};
use ipam_objects::{ApiGroup, Update};
use ipam_operator::state::sources::{MemFeed, UpdateSource as _};
use ipam_operator::state::view::View;
use ipnet::Ipv4Net;

use crate::dumps::file;

/// Number of allocated addresses of a block.
pub const PER_BLOCK: u32 = 50;
/// Number of pools that replace the server's only one. They cover 1.28 million allocations.
const POOLS: u32 = 50;

/// Returns the time at which the cluster is examined, long after its objects were created.
pub fn now() -> Time {
    Time::UNIX_EPOCH + TimeDelta::days(21_000)
}

/// A synced view, and one of its blocks.
pub struct Generated {
    /// The view.
    pub view: View,
    block: Row<BlockKind>,
}

impl Generated {
    /// Creates a cluster with as many allocated addresses, of which `leaks` have no pod.
    ///
    /// # Panics
    /// The caller is asynchronous, or the server fails.
    pub fn new(addresses: u32, leaks: u32) -> Self {
        let server = Server::start(addresses, leaks, Limits::QUIET).expect("a server");
        Self::read(file(&server.kubeconfig()).path())
    }

    /// Reads the cluster from a server that is already running.
    ///
    /// # Panics
    /// The caller is asynchronous, or the server fails.
    pub fn read(kubeconfig: &Path) -> Self {
        let mut view = View::new();
        // A read does not report that a kind is synced, but the feed of an empty store does.
        MemFeed::new(&MemStore::new())
            .drain(&mut |update| view.apply(&update))
            .expect("an in-memory feed stays valid");
        let mut block = None;
        let mut apply = |update: Update| match &update {
            Update::Pool(RowEvent::Put(pool)) => split(pool).for_each(|part| view.apply(&part)),
            Update::Block(RowEvent::Put(row)) => {
                block.get_or_insert_with(|| row.clone());
                view.apply(&update);
            }
            _ => view.apply(&update),
        };
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        runtime.block_on(async {
            let access = Access {
                kubeconfig: Some(kubeconfig.into()),
                context: None,
            };
            let connection = Connection::new(access).await.expect("connects");
            let store = KubeStore::new(connection, ApiGroup::V1);
            let read = ClusterRead::of(Kinds::VERDICTS).run(&store, &mut apply);
            read.await.expect("readable");
        });
        let block = block.expect("the cluster has a block");
        Self { view, block }
    }

    /// Returns an endless series of changes of one block. After each, all its allocations are new.
    pub fn changes(&self) -> impl Iterator<Item = Update> + use<> {
        let mut row = self.block.clone();
        std::iter::repeat_with(move || {
            let block = &mut row.value;
            block.seq += 1;
            block.seqs.values_mut().for_each(|seq| *seq = block.seq);
            row.revision = Revision(block.seq.to_string());
            Update::Block(RowEvent::Put(row.clone()))
        })
    }
}

/// Returns [`POOLS`] adjacent pools from 10.0.0.0 on, with the settings of `pool`.
fn split(pool: &Row<PoolKind>) -> impl Iterator<Item = Update> {
    (0..POOLS).map(|number| {
        let first = Ipv4Addr::from((10 << 24) + (number << 15));
        let mut part = pool.clone();
        part.key = format!("pool-{number:02}");
        part.value.cidr = Ok(Ipv4Net::new(first, 17).expect("a prefix").into());
        Update::Pool(RowEvent::Put(part))
    })
}
