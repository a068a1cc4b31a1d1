//! Pod sandboxes: the handles of one container, one per network, which are released together.

use std::hash::BuildHasher as _;

use smallvec::{SmallVec, smallvec};

use super::{AllocRef, Inventory, Slot, Tag};
use crate::facts::{CONTAINER_ID, HandleKey, container_of_handle};
use crate::names::Names;

/// Handles of one sandbox, in ascending order of their ids.
pub type Handles = SmallVec<[HandleKey; 1]>;

/// Owner and node of an allocation. Handles of one sandbox share them, in addition to the container
/// id.
#[derive(PartialEq)]
struct Place {
    tag: Tag,
    subject: u32,
    node: u32,
}

fn place(slot: &Slot) -> Place {
    Place {
        tag: slot.tag,
        subject: slot.subject,
        node: slot.node,
    }
}

/// Returns the container id of a handle that is known to contain one.
fn container(handles: &Names, handle: u32) -> &[u8] {
    let text = handles.bytes(handle);
    &text[text.len().saturating_sub(CONTAINER_ID)..]
}

impl Inventory {
    /// Returns the handles of the pod sandbox that `handle` belongs to, including `handle`.
    ///
    /// Handles belong to the same sandbox if they contain the same container id and have an address
    /// with the same owner on the same node. While one of these addresses is in use, the sandbox
    /// exists, so its handles are released together or not at all. A handle without a container id
    /// is alone in its sandbox.
    pub fn sandbox(&self, handle: HandleKey) -> Handles {
        let mut found: Handles = smallvec![handle];
        let mut others: SmallVec<[HandleKey; 4]> = self
            .same_container(handle, self.container_hash(handle.0))
            .collect();
        if others.is_empty() {
            return found;
        }
        // Collects the transitive closure of handles that share an owner and node, so that the
        // result does not depend on the handle at which the search starts.
        let mut places: SmallVec<[Place; 4]> = self.places(handle).collect();
        while let Some(at) = others
            .iter()
            .position(|other| self.places(*other).any(|place| places.contains(&place)))
        {
            let other = others.swap_remove(at);
            places.extend(self.places(other));
            found.push(other);
        }
        found.sort_unstable();
        found
    }

    /// Returns the allocations that are released together with those of `handle`, including its
    /// own.
    pub fn released_with(&self, handle: HandleKey) -> Vec<AllocRef> {
        self.sandbox(handle)
            .iter()
            .flat_map(|handle| self.members(*handle))
            .copied()
            .collect()
    }

    /// Returns the allocations of the same addresses in overlapping blocks, together with the
    /// allocations that would be released with them. Unless all of these are leaked, an address of
    /// `members` may be in use.
    pub fn rivals(&self, members: &[AllocRef]) -> Vec<AllocRef> {
        let mut rivals = Vec::new();
        for (block, slot) in members.iter().filter_map(|at| self.slot(*at)) {
            if !self.tracker.overlaps(block.cidr) {
                continue;
            }
            for (at, _, other) in self.allocations_at(block.ip(slot)) {
                rivals.push(at);
                if let Some(handle) = other.handle() {
                    rivals.extend(self.released_with(handle));
                }
            }
        }
        rivals.sort_unstable();
        rivals.dedup();
        rivals.retain(|at| !members.contains(at));
        rivals
    }

    /// Marks the blocks of these allocations, and of all allocations released with them, as
    /// changed.
    pub(super) fn mark_allocations(&mut self, allocs: &[AllocRef]) {
        if !self.has_clean_blocks {
            return;
        }
        for at in allocs {
            self.dirty.blocks.insert(at.block);
            if let Some(handle) = self.slot(*at).and_then(|(_, slot)| slot.handle()) {
                let blocks = self.released_with(handle).into_iter().map(|at| at.block);
                self.dirty.blocks.extend(blocks);
            }
        }
    }

    fn places(&self, handle: HandleKey) -> impl Iterator<Item = Place> + '_ {
        self.members(handle)
            .iter()
            .filter_map(|at| self.slot(*at))
            .map(|(_, slot)| place(slot))
    }

    /// Returns the hash of a handle's container id, or `None` if the handle contains none.
    fn container_hash(&self, handle: u32) -> Option<u64> {
        container_of_handle(self.handle_text(HandleKey(handle)))
            .map(|id| self.hasher.hash_one(id.as_bytes()))
    }

    /// Returns every other handle with the same container id as `handle`. `hash` is the hash of
    /// that container id.
    fn same_container(
        &self,
        handle: HandleKey,
        hash: Option<u64>,
    ) -> impl Iterator<Item = HandleKey> + '_ {
        hash.into_iter()
            .flat_map(|hash| self.containers.iter_hash(hash))
            .copied()
            .filter(move |other| *other != handle.0)
            .filter(move |other| {
                container(&self.handles, *other) == container(&self.handles, handle.0)
            })
            .map(HandleKey)
    }

    /// Adds an address to a handle.
    pub(super) fn join_handle(&mut self, handle: u32, at: AllocRef) {
        let members = &mut self.handle_members[handle as usize];
        members.push(at);
        let is_first = members.len() == 1;
        let hash = self.container_hash(handle);
        if is_first && let Some(hash) = hash {
            let handles = &self.handles;
            let hasher = &self.hasher;
            self.containers.insert_unique(hash, handle, |other| {
                hasher.hash_one(container(handles, *other))
            });
        }
        self.mark_others(handle, hash, at);
    }

    /// Removes an address from a handle.
    pub(super) fn leave_handle(&mut self, handle: u32, at: AllocRef) {
        let members = &mut self.handle_members[handle as usize];
        members.retain(|member| *member != at);
        let was_last = members.is_empty();
        let hash = self.container_hash(handle);
        if was_last
            && let Some(hash) = hash
            && let Ok(entry) = self.containers.find_entry(hash, |other| *other == handle)
        {
            entry.remove();
        }
        self.mark_others(handle, hash, at);
    }

    /// Marks the blocks of the other addresses of a handle and its container as changed: a change
    /// of one address may allow or prevent the release of all.
    fn mark_others(&mut self, handle: u32, hash: Option<u64>, at: AllocRef) {
        if !self.has_clean_blocks {
            return;
        }
        let own = self.handle_members[handle as usize]
            .iter()
            .filter(|member| **member != at);
        let others = self
            .same_container(HandleKey(handle), hash)
            .flat_map(|other| self.members(other));
        let blocks: SmallVec<[_; 4]> = own.chain(others).map(|member| member.block).collect();
        self.dirty.blocks.extend(blocks);
    }
}
