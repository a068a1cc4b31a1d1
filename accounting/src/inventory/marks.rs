//! Which blocks a change affects through handles and pods.
//!
//! A change of one address may allow or prevent the release of all addresses of its sandbox. There
//! may be thousands, and all may change, so their blocks are only looked up once for each pass.

use rustc_hash::FxHashSet;

use super::{AllocRef, BlockId, Inventory};
use crate::facts::{HandleKey, PodId};

/// Handles and pods whose allocations have to be checked again. An id may have been reused since,
/// which only causes a needless check.
#[derive(Debug, Default)]
pub(super) struct Marked {
    handles: FxHashSet<HandleKey>,
    pods: FxHashSet<PodId>,
}

impl Inventory {
    /// Marks the blocks of these allocations, and of all allocations released with them, as
    /// changed.
    pub(super) fn mark_allocations(&mut self, allocs: &[AllocRef]) {
        if !self.has_clean_blocks {
            return;
        }
        for at in allocs {
            self.dirty.blocks.insert(at.block);
            if let Some(handle) = self.slot(*at).and_then(|(_, slot)| slot.handle()) {
                self.mark_handle(handle);
            }
        }
    }

    /// Marks the blocks of a handle, and of all handles with its container id, as changed.
    pub(super) fn mark_handle(&mut self, handle: HandleKey) {
        if self.has_clean_blocks {
            self.marked.handles.insert(handle);
        }
    }

    /// Marks all allocations of a pod as changed.
    pub(super) fn mark_pod(&mut self, pod: PodId) {
        if self.has_clean_blocks {
            self.marked.pods.insert(pod);
        }
    }

    /// Marks the blocks of the marked pods and handles.
    pub(super) fn resolve_marks(&mut self) {
        for pod in std::mem::take(&mut self.marked.pods) {
            self.mark_allocations(&self.pod_slots[pod.0 as usize].allocs.clone());
        }
        let mut done = FxHashSet::default();
        let mut blocks: Vec<BlockId> = Vec::new();
        for handle in std::mem::take(&mut self.marked.handles) {
            // A handle without addresses has lost its name.
            if self.members(handle).is_empty() || done.contains(&handle) {
                continue;
            }
            blocks.extend(self.members(handle).iter().map(|at| at.block));
            for other in self.same_container(handle) {
                done.insert(other);
                blocks.extend(self.members(other).iter().map(|at| at.block));
            }
        }
        for block in blocks {
            self.dirty.blocks.insert(block);
        }
    }
}
