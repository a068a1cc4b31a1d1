//! The objects of a store, without what two correct libraries may write differently.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::model::{AffinityKind, BlockKind, ConfigKind, HandleKind};
use ipam::store::{Freshness, Kind};
use ipam::{Block, Datastore, MemStore, Row, Table, Time};

async fn rows<K: Kind>(store: &impl Table<K>) -> Vec<Row<K>> {
    store
        .list(&K::Select::default(), Freshness::Latest)
        .await
        .expect("listed")
        .rows
}

pub fn is_allocated(store: &MemStore, ip: IpAddr) -> bool {
    store
        .rows::<BlockKind>()
        .iter()
        .any(|row| row.value.attributes_of(ip).is_ok())
}

/// Returns one line for each object and allocation. `before` is the state before the call.
pub async fn lines(store: &impl Datastore, before: &MemStore) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    let config = rows::<ConfigKind>(store).await.pop().map(|row| row.value);
    lines.insert(format!("{:?}", config.unwrap_or_default()));
    for row in rows::<AffinityKind>(store).await {
        lines.insert(format!("{:?} {:?}", row.key, row.value));
    }
    for row in rows::<HandleKind>(store).await {
        lines.insert(format!("{:?}", row.value));
    }
    for row in rows::<BlockKind>(store).await {
        let old = before.peek::<BlockKind>(&row.key).map(|(row, _)| row.value);
        lines.extend(of_block(&row.value, old));
    }
    lines
}

fn of_block(block: &Block, old: Option<Block>) -> Vec<String> {
    // The numbers of a new block begin with the time in nanoseconds.
    let old = old.filter(|old| block.seq.abs_diff(old.seq) < 1000);
    let first = old.as_ref().map_or(block.seq, |old| old.seq);
    let cidr = block.cidr;
    let mut lines = vec![format!(
        "{cidr} {:?} +{} {:?} claimed: {}",
        block.affinity,
        block.seq - first,
        block.unallocated,
        block.claim_time.is_some()
    )];
    for (ordinal, entry) in block.allocated() {
        let mut entry = entry.clone();
        if old
            .as_ref()
            .and_then(|old| old.entry(ordinal)?.released_at)
            .is_none()
        {
            entry.released_at = entry.released_at.map(|_| Time::UNIX_EPOCH);
        }
        let seq = block.seqs.get(&ordinal).map(|seq| seq - first);
        lines.push(format!("{cidr} #{ordinal} {seq:?} {entry:?}"));
    }
    lines
}
