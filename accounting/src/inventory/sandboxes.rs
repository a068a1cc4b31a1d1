//! Pod sandboxes: the handles of one container, one per network, which are released together.

use std::collections::BTreeSet;

use smallvec::{SmallVec, smallvec};

use super::{AllocRef, Inventory, Slot, Tag};
use crate::facts::{CONTAINER_ID, HandleKey, container_of_handle};
use crate::names::Names;
use crate::text_index::TextHash;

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
        let mut others: SmallVec<[HandleKey; 4]> = self.same_container(handle).collect();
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
        let mut handles = BTreeSet::new();
        for (block, slot) in members.iter().filter_map(|at| self.slot(*at)) {
            if !self.tracker.overlaps(block.cidr) {
                continue;
            }
            for (at, _, other) in self.allocations_at(block.ip(slot)) {
                rivals.push(at);
                if let Some(handle) = other.handle()
                    && !handles.contains(&handle)
                {
                    handles.extend(self.sandbox(handle));
                    rivals.extend(self.released_with(handle));
                }
            }
        }
        if rivals.is_empty() {
            return rivals;
        }
        let members = BTreeSet::from_iter(members.iter().copied());
        rivals.sort_unstable();
        rivals.dedup();
        rivals.retain(|at| !members.contains(at));
        rivals
    }

    fn places(&self, handle: HandleKey) -> impl Iterator<Item = Place> + '_ {
        self.members(handle)
            .iter()
            .filter_map(|at| self.slot(*at))
            .map(|(_, slot)| place(slot))
    }

    /// Returns the hash of a handle's container id, or `None` if the handle contains none.
    fn container_hash(&self, handle: u32) -> Option<TextHash> {
        container_of_handle(self.handle_text(HandleKey(handle)))
            .map(|id| self.containers.hash(id.as_bytes()))
    }

    /// Returns every other handle with the same container id as `handle`.
    pub(super) fn same_container(&self, handle: HandleKey) -> impl Iterator<Item = HandleKey> + '_ {
        self.container_hash(handle.0)
            .into_iter()
            .flat_map(|hash| self.containers.candidates(hash))
            .filter(move |other| *other != handle.0)
            .filter(move |other| {
                container(&self.handles, *other) == container(&self.handles, handle.0)
            })
            .map(HandleKey)
    }

    /// Adds an address to a handle.
    pub(super) fn join_handle(&mut self, handle: u32, at: AllocRef) {
        let members = &mut self.handle_members[handle as usize];
        self.in_handles.push(members, at);
        let is_first = members.len() == 1;
        if is_first && let Some(hash) = self.container_hash(handle) {
            self.containers.insert(hash, handle);
        }
        self.mark_handle(HandleKey(handle));
    }

    /// Removes an address from a handle.
    pub(super) fn leave_handle(&mut self, handle: u32, at: AllocRef) {
        let members = &mut self.handle_members[handle as usize];
        self.in_handles.remove(members, at);
        if !members.is_empty() {
            return self.mark_handle(HandleKey(handle));
        }
        // The handle is gone, so another one stands for its container.
        let other = self.same_container(HandleKey(handle)).next();
        if let Some(other) = other {
            self.mark_handle(other);
        }
        if let Some(hash) = self.container_hash(handle) {
            self.containers.remove(hash, handle);
        }
    }
}
