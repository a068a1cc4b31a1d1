//! The rows of a dump, of which blocks and handles may stay in the files.
//!
//! `ipamctl` keeps only the places of the blocks and handles of a dump, and reads them again when
//! it needs them. Those of a cluster are kept packed and compressed instead.

use std::any::Any;
use std::collections::{BTreeSet, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::thread;

use ipam::MemStore;
use ipam::mem::StoredKind;
use ipam::model::{BlockKind, HandleKind};
use ipam::store::{Freshness, Kind, Listing, Row, Scanned, StoreError, Table};
use ipam_objects::group::ApiGroup;
use ipam_objects::wire::{
    Decoded, Wire, WireObject, decode_from, decode_lean, decode_lean_with_owners,
};
use serde_json::{Map, Value};

use crate::batch::Batch;
use crate::error::DumpError;
use crate::input::parse::plain_json;
use crate::input::piece::TextFormat;
use crate::objects::{hash, objects};
use crate::packed::{Packed, PackedTable};
use crate::places::RowsInFiles;
use crate::source::Input;
use crate::workers::Workers;

/// Returns whether the rows of a kind can stay in the files. A large cluster has a million handles,
/// and blocks with as many attributes.
fn stays_in_files<K: Kind>() -> bool {
    [BlockKind::NAME, HandleKind::NAME].contains(&K::NAME)
}

/// Returns the hash of the key of a row.
pub(crate) fn row_hash<K: Wire>(key: &K::Key) -> u64 {
    hash(&(K::NAME, K::object_name(key)))
}

/// Decodes a usual block or handle, which is much faster than to parse its text into values.
/// `owners` has the addresses whose owner attributes are needed, unless all are.
pub(crate) fn lean_row<K: Wire>(
    text: &str,
    form: TextFormat,
    owners: Option<&BTreeSet<IpAddr>>,
) -> Option<(ApiGroup, Row<K>)> {
    let text = plain_json(text, form)?;
    let lean = match owners {
        Some(addresses) => decode_lean_with_owners::<K>(text, addresses)?,
        None => decode_lean::<K>(text)?,
    };
    Some((lean.group?, lean.row))
}

/// Read access to all rows of a dump.
#[derive(Clone, Debug)]
pub struct DumpRows {
    memory: MemStore,
    /// The files, with the rows that the memory does not contain.
    files: Option<(Arc<[Input]>, Arc<RowsInFiles>)>,
    /// Rows of a cluster that the memory does not contain.
    packed: Option<Arc<Packed>>,
    group: ApiGroup,
    /// The addresses whose owner attributes are needed, unless all are.
    owners: Option<Arc<BTreeSet<IpAddr>>>,
}

/// Returns rows that are read faster, because their blocks may lack the owner attributes of all
/// addresses but these.
pub fn with_owners_only_of(rows: DumpRows, addresses: BTreeSet<IpAddr>) -> DumpRows {
    DumpRows {
        owners: Some(Arc::new(addresses)),
        ..rows
    }
}

impl DumpRows {
    /// Creates the access. `files` holds the files, if they contain rows that the memory does not.
    pub(crate) fn new(
        memory: MemStore,
        files: Option<(Arc<[Input]>, Arc<RowsInFiles>)>,
        group: ApiGroup,
    ) -> Self {
        Self {
            memory,
            files,
            packed: None,
            owners: None,
            group,
        }
    }

    pub(crate) fn with_packed(self, packed: Option<Arc<Packed>>) -> Self {
        Self { packed, ..self }
    }

    fn packed<K: Kind>(&self) -> Option<&PackedTable<K>> {
        self.packed.as_ref()?.table()
    }

    /// Returns the files if they contain the rows of a kind.
    fn files_of<K: Kind>(&self) -> Option<&(Arc<[Input]>, Arc<RowsInFiles>)> {
        if stays_in_files::<K>() {
            self.files.as_ref()
        } else {
            None
        }
    }

    /// Returns the row with this key. A row in the files is returned without its
    /// [`Extra`](ipam::store::Extra).
    pub fn find<K: Wire + StoredKind>(&self, key: &K::Key) -> Option<Row<K>> {
        let mut found = None;
        let done = self.some::<K>(&[key.clone()].into(), &mut |row| found = Some(row));
        done.ok().and(found)
    }

    /// Passes the rows with these keys to `each`. Rows in the files are passed without their
    /// [`Extra`](ipam::store::Extra).
    ///
    /// # Errors
    /// The files cannot be read again.
    pub fn some<K: Wire + StoredKind>(
        &self,
        keys: &BTreeSet<K::Key>,
        each: &mut dyn FnMut(Row<K>),
    ) -> Result<(), StoreError> {
        let Some((inputs, left)) = self.files_of::<K>() else {
            let stored = |key| self.memory.peek::<K>(key).map(|(row, _)| row);
            let row = |key| stored(key).or_else(|| self.packed::<K>()?.get(key));
            keys.iter().filter_map(row).for_each(each);
            return Ok(());
        };
        let hashes: HashSet<u64> = keys.iter().map(row_hash::<K>).collect();
        let select = |hash| hashes.contains(&hash);
        let done = self.read::<K>(inputs, left, &select, &mut |scanned| {
            if let Scanned::Row(row) = scanned
                && keys.contains(&row.key)
            {
                each(row);
            }
        });
        done.map_err(|e| StoreError::Unavailable(e.to_string()))
    }

    /// Reads the texts of the rows of a kind whose key has a hash that `select` accepts, and passes
    /// all rows in these texts to `each`.
    fn read<K: Wire>(
        &self,
        inputs: &[Input],
        left: &RowsInFiles,
        select: &dyn Fn(u64) -> bool,
        each: &mut dyn FnMut(Scanned<K>),
    ) -> Result<(), DumpError> {
        let Some(places) = left.places.get(K::NAME) else {
            return Ok(());
        };
        let group = self.group;
        let owners = self.owners.as_deref();
        let mut copies = HashSet::new();
        let mut take = |rows: Result<Vec<Decoded<K>>, DumpError>| {
            for Decoded { row, half_deleted } in rows? {
                let mut is_wanted = || {
                    let key = row_hash::<K>(&row.key);
                    let repeated = left.repeated.get(&key);
                    repeated.is_none_or(|identical| *identical && copies.insert(key))
                };
                if left.repeated.is_empty() || is_wanted() {
                    each(if half_deleted {
                        Scanned::HalfDeleted(row)
                    } else {
                        Scanned::Row(row)
                    });
                }
            }
            Ok(())
        };
        thread::scope(|scope| {
            let mut workers = Workers::new(scope, move |batch: &Batch| {
                decode_batch::<K>(batch, inputs, group, owners)
            });
            places.read(inputs, select, &mut |batch| {
                workers.start(batch).map_or(Ok(()), |(_, rows)| take(rows))
            })?;
            while let Some((_, rows)) = workers.oldest() {
                take(rows)?;
            }
            Ok(())
        })
    }
}

/// Reads the rows of a kind in a batch.
fn decode_batch<K: Wire>(
    batch: &Batch,
    inputs: &[Input],
    group: ApiGroup,
    owners: Option<&BTreeSet<IpAddr>>,
) -> Result<Vec<Decoded<K>>, DumpError> {
    let mut rows = Vec::new();
    for (text, at) in batch.texts() {
        let source = at.place.source;
        if let Some((stated, row)) = lean_row::<K>(text, source.form, owners) {
            if stated == group {
                let half_deleted = false;
                rows.push(Decoded { row, half_deleted });
            }
            continue;
        }
        let found = objects(text, source.form, &|| at.head(inputs));
        let found =
            found.map_err(|e| DumpError::new(&inputs[source.input].file.name, e.message))?;
        rows.extend(found.into_iter().filter_map(|object| decode(object, group)));
    }
    Ok(rows)
}

/// Decodes an object if it is of this kind.
fn decode<K: Wire>(object: Map<String, Value>, group: ApiGroup) -> Option<Decoded<K>> {
    let is = |field: &str, value: &str| object.get(field).is_some_and(|v| v == value);
    if !is("kind", K::kind(group)) || !is("apiVersion", group.api_version()) {
        return None;
    }
    // Objects that cannot be decoded are part of the dump's own list.
    decode_from::<K>(&mut WireObject(object), group).ok()
}

/// Returns a row of a known kind to generic code that has asked for this kind.
fn same_kind<Known: Kind, K: Kind>(row: Scanned<Known>) -> Scanned<K> {
    let mut row = Some(row);
    let same = (&mut row as &mut dyn Any).downcast_mut::<Option<Scanned<K>>>();
    same.and_then(Option::take)
        .expect("kinds of the same name are the same type")
}

fn read_only<T>() -> Result<T, StoreError> {
    Err(StoreError::Invalid("a dump is read-only".into()))
}

/// Rows in the files can only be scanned: operations would look up too many single ones.
impl<K: StoredKind> Table<K> for DumpRows {
    async fn get(&self, key: &K::Key) -> Result<Option<Row<K>>, StoreError> {
        if self.files_of::<K>().is_some() {
            return Err(StoreError::NotServed(K::NAME));
        }
        let stored = Table::<K>::get(&self.memory, key).await?;
        Ok(stored.or_else(|| self.packed::<K>()?.get(key)))
    }

    async fn list(&self, select: &K::Select, fresh: Freshness) -> Result<Listing<K>, StoreError> {
        if self.files_of::<K>().is_some() {
            return Err(StoreError::NotServed(K::NAME));
        }
        let mut listing = Table::<K>::list(&self.memory, select, fresh).await?;
        if let Some(packed) = self.packed::<K>() {
            listing.rows.extend(packed.iter());
            listing.rows.sort_by(|a, b| a.key.cmp(&b.key));
        }
        Ok(listing)
    }

    async fn scan(&self, each: &mut (dyn FnMut(Scanned<K>) + Send)) -> Result<(), StoreError> {
        let Some((inputs, left)) = self.files_of::<K>() else {
            if let Some(packed) = self.packed::<K>() {
                packed.iter().for_each(|row| each(Scanned::Row(row)));
            }
            return Table::<K>::scan(&self.memory, each).await;
        };
        let read = if K::NAME == BlockKind::NAME {
            self.read::<BlockKind>(inputs, left, &|_| true, &mut |row| each(same_kind(row)))
        } else {
            self.read::<HandleKind>(inputs, left, &|_| true, &mut |row| each(same_kind(row)))
        };
        read.map_err(|e| StoreError::Unavailable(e.to_string()))
    }

    async fn create(&self, _: &K::Key, _: K::Value) -> Result<Row<K>, StoreError> {
        read_only()
    }

    async fn update(&self, _: Row<K>) -> Result<Row<K>, StoreError> {
        read_only()
    }

    async fn delete(&self, _: &Row<K>) -> Result<(), StoreError> {
        read_only()
    }

    async fn purge(&self, _: &Row<K>) -> Result<(), StoreError> {
        read_only()
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use futures::executor::block_on;
    use ipam::audit::AuditSnapshot;
    use ipam::store::Extra;
    use serde_json::json;

    use super::*;
    use crate::Dump;
    use crate::{load, load_facts};

    fn block(cidr: &str, node: &str) -> Value {
        json!({
            "apiVersion": "crd.projectcalico.org/v1", "kind": "IPAMBlock",
            "metadata": {"name": cidr.replace(['.', '/'], "-")},
            "spec": {"cidr": cidr, "affinity": format!("host:{node}"), "deleted": false,
                "strictAffinity": false, "allocations": [0, null, null, null],
                "unallocated": [1, 2, 3], "attributes": [{"handle_id": "h"}]},
        })
    }

    /// Rows that stay in the files lead to the same result as rows in memory, also if the files
    /// contain objects twice or objects that cannot be decoded.
    #[test]
    fn rows_in_files_equal_rows_in_memory() {
        let handle = json!({
            "apiVersion": "crd.projectcalico.org/v1", "kind": "IPAMHandle",
            "metadata": {"name": "h"}, "spec": {"handleID": "h", "block": {"10.0.0.0/30": 2}},
        });
        let mut bad = block("10.0.0.8/30", "n");
        bad["spec"]["allocations"] = json!("rubbish");
        let items = [
            handle.clone(),
            block("10.0.0.0/30", "n"),
            block("10.0.0.0/30", "n"),
            block("10.0.0.4/30", "n"),
            block("10.0.0.4/30", "other"),
            block("10.0.0.4/30", "other"),
            bad,
            handle,
        ];
        let file = tempfile::NamedTempFile::new().expect("a file");
        let list = json!({"apiVersion": "v1", "kind": "List", "items": items});
        std::fs::write(file.path(), list.to_string()).expect("written");
        let single = tempfile::NamedTempFile::new().expect("a file");
        let text = format!("\n{:#}", block("10.0.1.0/30", "n"));
        std::fs::write(single.path(), text).expect("written");
        let files: [PathBuf; 3] = [
            file.path().into(),
            single.path().into(),
            "../../examples/leaky-cluster.yaml".into(),
        ];
        for files in [&files[..2], &files[2..]] {
            let stored = load(files, &[], &mut |_| {}, &mut |_| {}).expect("loads");
            let left = load_facts(files, &[], &mut |_| {}, &mut |_| {}).expect("loads");
            assert!(left.store.rows::<BlockKind>().is_empty());
            assert_eq!(left.bad, stored.bad);
            let read = |dump: &Dump| {
                let rows = with_owners_only_of(dump.rows(), BTreeSet::new());
                let bad = dump.bad.clone();
                let snapshot = block_on(AuditSnapshot::read(&rows, bad, dump.missing));
                snapshot.expect("readable").findings
            };
            assert_eq!(read(&left), read(&stored));
            for row in stored.store.rows::<BlockKind>() {
                let row = Row {
                    extra: Extra::NONE,
                    ..row
                };
                assert_eq!(left.rows().find::<BlockKind>(&row.key), Some(row));
            }
        }
    }
}
