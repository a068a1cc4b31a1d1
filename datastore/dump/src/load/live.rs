//! Objects that were listed from a cluster.

use std::sync::Arc;

use ipam::MonotonicClock;
use ipam::model::{BlockKind, HandleKind};
use ipam::store::{Kind as _, Row, RowEvent};
use ipam_objects::bad::concerns_handles;
use ipam_objects::group::ApiGroup;
use ipam_objects::services;
use ipam_objects::update::Update;

use super::Loader;
use crate::loaded::Dump;
use crate::packed::Packed;

impl Loader<'_> {
    /// Records that a kind was left out on purpose, so that its lack needs no note.
    pub fn unread(&mut self, kind: &'static str) {
        self.unread.insert(kind);
    }

    /// Applies a block, which is kept in `packed` instead of the store.
    pub fn pack_block(&mut self, group: ApiGroup, row: Row<BlockKind>, packed: &mut Packed) {
        self.count_row(BlockKind::NAME, group);
        let mut entries = row.value.attributes.iter();
        self.needs_services |= entries.any(|entry| entry.active.contains_key(services::ATTRIBUTE));
        let row = packed.add_block(row);
        self.pass(Some(Update::Block(RowEvent::Put(row))));
    }

    /// Applies a handle, which is kept in `packed` instead of the store.
    pub fn pack_handle(&mut self, group: ApiGroup, row: Row<HandleKind>, packed: &mut Packed) {
        self.count_row(HandleKind::NAME, group);
        packed.add_handle(row);
    }

    fn count_row(&mut self, kind: &str, group: ApiGroup) {
        if self.groups.admits(kind, group) == Ok(true) {
            self.count(kind);
        }
    }

    /// Returns the dump of a cluster. `latest` was started when its latest list began to arrive.
    pub fn finish_live(self, mut packed: Option<Packed>, latest: Option<MonotonicClock>) -> Dump {
        // The quarantine of a block depends on the handles that name it.
        if let Some(packed) = &mut packed
            && concerns_handles(&self.bad)
        {
            for row in packed.take_handles() {
                self.store.put(row, false);
            }
        }
        let mut dump = self.finish(Vec::new(), &[]);
        dump.packed = packed.map(Arc::new);
        dump.latest = latest;
        dump
    }
}
