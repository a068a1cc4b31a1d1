//! Blocks and handles of a cluster, packed into bytes. As rows, each allocation and each handle
//! takes a kilobyte, mostly in the nodes of small maps.

mod table;

use std::any::Any;
use std::collections::BTreeMap;

use chrono::DateTime;
use ipam::block::{Attribute, Block};
use ipam::model::{BlockKind, Handle, HandleKind};
use ipam::store::{Extra, Kind, Revision, Row, Uid};
use ipam::{BlockCidr, HandleId, Time};
use prost::Message;

pub use self::table::PackedTable;

/// Packed blocks and handles.
#[derive(Clone, Debug)]
pub struct Packed {
    blocks: PackedTable<BlockKind>,
    handles: PackedTable<HandleKind>,
}

impl Default for Packed {
    fn default() -> Self {
        Self {
            blocks: PackedTable::new(unpack_block),
            handles: PackedTable::new(unpack_handle),
        }
    }
}

impl Packed {
    /// Returns the rows of a kind, if they are packed.
    pub(crate) fn table<K: Kind>(&self) -> Option<&PackedTable<K>> {
        let tables: [&dyn Any; 2] = [&self.blocks, &self.handles];
        tables.into_iter().find_map(|table| table.downcast_ref())
    }

    pub(crate) fn remove<K: Kind>(&mut self, key: &K::Key) {
        let tables: [&mut dyn Any; 2] = [&mut self.blocks, &mut self.handles];
        for table in tables {
            if let Some(table) = table.downcast_mut::<PackedTable<K>>() {
                table.remove(key);
            }
        }
    }

    /// Removes all handles, and returns them.
    pub(crate) fn take_handles(&mut self) -> Vec<Row<HandleKind>> {
        let rows = self.handles.iter().collect();
        self.handles = PackedTable::new(unpack_handle);
        rows
    }

    /// Adds a block, and returns it: its texts are only borrowed for the packing, not copied.
    pub(crate) fn add_block(&mut self, row: Row<BlockKind>) -> Row<BlockKind> {
        let block = row.value;
        let entry = |entry: Attribute| PackedAttribute {
            handle: entry.handle,
            active: entry.active,
            alternate: entry.alternate,
            released_at: entry.released_at.map(PackedTime::new),
            extra: entry.extra.text().map(Into::into),
        };
        let indexes = block.allocations.iter();
        let packed = PackedBlock {
            cidr: row.key.to_string(),
            revision: row.revision.0,
            uid: row.uid.0,
            affinity: block.affinity,
            claim_time: block.claim_time.map(PackedTime::new),
            allocations: indexes.map(|index| index.map_or(-1, i64::from)).collect(),
            unallocated: block.unallocated,
            attributes: block.attributes.into_iter().map(entry).collect(),
            seq: block.seq,
            seqs: block.seqs,
        };
        self.blocks.add(&row.key, &packed);
        block_row(&row.key, packed)
    }

    pub(crate) fn add_handle(&mut self, row: Row<HandleKind>) {
        let counts = row.value.blocks.iter();
        let packed = PackedHandle {
            key: row.key.as_str().into(),
            revision: row.revision.0,
            uid: row.uid.0,
            blocks: counts.map(|(cidr, n)| (cidr.to_string(), *n)).collect(),
            id: Some(row.value.id).filter(|id| id != row.key.as_str()),
        };
        self.handles.add(&row.key, &packed);
    }
}

fn unpack_block(bytes: &mut &[u8]) -> Option<Row<BlockKind>> {
    let block = PackedBlock::decode_length_delimited(bytes).ok()?;
    Some(block_row(&block.cidr.parse().ok()?, block))
}

fn block_row(cidr: &BlockCidr, block: PackedBlock) -> Row<BlockKind> {
    let entry = |entry: PackedAttribute| Attribute {
        handle: entry.handle,
        active: entry.active,
        alternate: entry.alternate,
        released_at: entry.released_at.and_then(PackedTime::time),
        extra: entry.extra.as_deref().map_or(Extra::NONE, Extra::new),
    };
    let indexes = block.allocations.into_iter();
    Row {
        key: *cidr,
        value: Block {
            cidr: *cidr,
            affinity: block.affinity,
            claim_time: block.claim_time.and_then(PackedTime::time),
            allocations: indexes.map(|index| index.try_into().ok()).collect(),
            unallocated: block.unallocated,
            attributes: block.attributes.into_iter().map(entry).collect(),
            seq: block.seq,
            seqs: block.seqs,
        },
        revision: Revision(block.revision),
        uid: Uid(block.uid),
        extra: Extra::NONE,
    }
}

fn unpack_handle(bytes: &mut &[u8]) -> Option<Row<HandleKind>> {
    let handle = PackedHandle::decode_length_delimited(bytes).ok()?;
    let count = |(cidr, n): (String, i64)| Some((cidr.parse().ok()?, n));
    let blocks: Option<_> = handle.blocks.into_iter().map(count).collect();
    Some(Row {
        key: HandleId::new(&handle.key),
        value: Handle {
            id: handle.id.unwrap_or(handle.key),
            blocks: blocks?,
        },
        revision: Revision(handle.revision),
        uid: Uid(handle.uid),
        extra: Extra::NONE,
    })
}

#[derive(Message)]
struct PackedBlock {
    #[prost(string, tag = "1")]
    cidr: String,
    #[prost(string)]
    revision: String,
    #[prost(string)]
    uid: String,
    #[prost(string, optional)]
    affinity: Option<String>,
    #[prost(message, optional)]
    claim_time: Option<PackedTime>,
    /// A free address has a negative index.
    #[prost(sint64, repeated)]
    allocations: Vec<i64>,
    #[prost(uint32, repeated)]
    unallocated: Vec<u32>,
    #[prost(message, repeated)]
    attributes: Vec<PackedAttribute>,
    #[prost(int64)]
    seq: i64,
    #[prost(btree_map = "uint32, int64")]
    seqs: BTreeMap<u32, i64>,
}

#[derive(Message)]
struct PackedAttribute {
    #[prost(string, optional, tag = "1")]
    handle: Option<String>,
    #[prost(btree_map = "string, string")]
    active: BTreeMap<String, String>,
    #[prost(btree_map = "string, string")]
    alternate: BTreeMap<String, String>,
    #[prost(message, optional)]
    released_at: Option<PackedTime>,
    #[prost(string, optional)]
    extra: Option<String>,
}

#[derive(Message)]
struct PackedHandle {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(string)]
    revision: String,
    #[prost(string)]
    uid: String,
    #[prost(btree_map = "string, int64")]
    blocks: BTreeMap<String, i64>,
    /// The id as stored, if it differs from the key.
    #[prost(string, optional)]
    id: Option<String>,
}

#[derive(Message)]
struct PackedTime {
    #[prost(int64, tag = "1")]
    seconds: i64,
    #[prost(uint32)]
    nanoseconds: u32,
}

impl PackedTime {
    fn new(time: Time) -> Self {
        Self {
            seconds: time.timestamp(),
            nanoseconds: time.timestamp_subsec_nanos(),
        }
    }

    fn time(self) -> Option<Time> {
        DateTime::from_timestamp(self.seconds, self.nanoseconds)
    }
}

#[cfg(test)]
mod tests {
    use ipam_objects::group::ApiGroup;
    use ipam_objects::wire::{Wire, WireObject, decode_from};
    use serde_json::{Value, json};

    use super::*;

    fn row<K: Wire>(name: &str, spec: Value) -> Row<K> {
        let metadata = json!({"name": name, "uid": "u", "resourceVersion": "5"});
        let object = [("metadata".into(), metadata), ("spec".into(), spec)];
        let mut object = WireObject(object.into_iter().collect());
        decode_from(&mut object, ApiGroup::V1).expect("valid").row
    }

    #[test]
    fn rows_are_unpacked_as_they_were() {
        let block = json!({"cidr": "10.0.0.0/30", "affinity": "host:n", "sequenceNumber": 7,
            "affinityClaimTime": "2026-01-01T00:00:00.25Z", "allocations": [1, null, 0, 2],
            "unallocated": [1], "sequenceNumberForAllocation": {"0": 0, "2": 6},
            "attributes": [{"handle_id": "", "secondary": {"pod": "p", "": ""}, "future": [1],
                "alternateOwnerAttrs": {"pod": "q"}}, {"releasedAt": "1970-01-01T00:00:00Z"}, {}]});
        let block = row::<BlockKind>("10-0-0-0-30", block);
        let handle = json!({"handleID": "h\r\neth0", "block": {"10.0.0.0/30": 2, "fd00::/122": 0}});
        let handle = row::<HandleKind>("h", handle);
        let mut packed = Packed::default();
        assert_eq!(packed.add_block(block.clone()), block);
        packed.add_handle(handle.clone());
        let blocks = |packed: &Packed| packed.table::<BlockKind>()?.get(&block.key);
        assert_eq!(blocks(&packed), Some(block.clone()));
        packed.remove::<BlockKind>(&block.key);
        assert_eq!(blocks(&packed), None);
        assert_eq!(packed.take_handles(), [handle]);
    }

    #[test]
    fn rows_of_many_runs_are_found_and_removed() {
        let handle = |n: u32| {
            let id = format!("{:064x}", n.reverse_bits());
            row::<HandleKind>(&id, json!({"handleID": id, "block": {"10.0.0.0/30": n}}))
        };
        let mut handles = Vec::from_iter((0..1000).map(handle));
        let mut packed = Packed::default();
        for row in &handles {
            packed.add_handle(row.clone());
        }
        let removed = [handles.remove(999), handles.remove(300)];
        for row in &removed {
            packed.remove::<HandleKind>(&row.key);
        }
        for row in &handles {
            assert_eq!(packed.handles.get(&row.key).as_ref(), Some(row));
        }
        for row in removed.iter().chain([&handle(1000)]) {
            assert_eq!(packed.handles.get(&row.key), None);
        }
        assert_eq!(packed.take_handles(), handles);
        assert_eq!(packed.take_handles(), []);
    }
}
