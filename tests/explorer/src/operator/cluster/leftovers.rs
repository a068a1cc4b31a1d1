//! What an interrupted release may leave behind, judged from the rows of the store.

use ipam::model::{AffinityKind, AffinityState, BlockKind, HandleKind};

use super::{Cluster, Life};

impl Cluster {
    /// Permits the handles of the sandboxes that have ended to remain, because the replica that may
    /// be releasing them is killed or loses the lease.
    pub(in crate::operator) fn excuse_handles(&self) {
        let state = &mut *self.state();
        let ended = state.sandboxes.iter().filter(|s| s.life == Life::Ended);
        state.excused.extend(ended.map(|s| s.handle.clone()));
    }

    /// Returns an affinity or a handle that the operator must still remove.
    pub(in crate::operator) fn leftover(&self) -> Option<String> {
        self.stale_affinity().or_else(|| self.orphan_handle())
    }

    /// Returns an affinity that is not pending, and whose node does not own the block.
    fn stale_affinity(&self) -> Option<String> {
        let blocks = self.store.rows::<BlockKind>();
        let affinities = self.store.rows::<AffinityKind>();
        let stale = affinities.iter().find(|row| {
            let (owner, cidr) = &row.key;
            let block = blocks.iter().find(|block| block.key == *cidr);
            row.value.state != AffinityState::Pending
                && block.and_then(|block| block.value.owner()).as_ref() != Some(owner)
        })?;
        let (owner, cidr) = &stale.key;
        Some(format!("the stale affinity of {owner} for {cidr}"))
    }

    /// Returns a handle without an address that is not excused.
    fn orphan_handle(&self) -> Option<String> {
        let held = self.held();
        let state = self.state();
        let handles = self.store.rows::<HandleKind>();
        let orphan = handles.iter().map(|row| &row.value.id).find(|id| {
            !state.excused.contains(*id) && held.iter().all(|(_, handle)| handle != *id)
        })?;
        Some(format!("the orphan handle {orphan}"))
    }
}
