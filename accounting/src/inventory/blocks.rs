//! Updates of blocks, block affinities and pools.

use std::net::IpAddr;

use ipnet::IpNet;
use smallvec::SmallVec;

use super::sums::Direction;
use super::{
    AffinityRow, AllocRef, Allocs, BlockId, CachedBlock, Inventory, NONE, PodSlot, Slot, Tag,
    VmSlot, grow,
};
use crate::Time;
use crate::facts::{
    Attrs, EntryFingerprint, NodeId, OwnerClass, TUNNEL_TYPES, UnixSeconds, allocated_at, classify,
    sanitise,
};
use crate::tracker::{BlockUse, Moved};

/// Owner of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlockOwner<N> {
    /// The block has no owner.
    Nobody,
    /// The block belongs to a node.
    Host(N),
    /// The block belongs to a virtual owner, such as the load balancer.
    Virtual,
}

/// One entry of a block's attribute list.
#[derive(Clone, Copy, Debug)]
pub struct EntryFacts<'a> {
    /// Handle id as stored.
    pub handle: Option<&'a str>,
    /// Attributes of the active owner.
    pub active: &'a Attrs,
    /// Attributes of the alternate owner.
    pub alternate: &'a Attrs,
    /// Time at which the addresses of this entry were released; `None` if they are in use.
    pub released_at: Option<Time>,
    /// Fingerprint of the complete entry, including fields that this struct omits.
    pub fingerprint: EntryFingerprint,
}

/// Facts about a stored block.
#[derive(Debug)]
pub struct BlockFacts<'a> {
    /// CIDR of the block.
    pub cidr: IpNet,
    /// Sequence number of the block.
    pub seq: i64,
    /// Resource version of the stored block.
    pub revision: &'a str,
    /// Owner of the block.
    pub owner: BlockOwner<&'a str>,
    /// Time at which the block was claimed; `None` if unknown.
    pub claim_time: Option<Time>,
    /// Attribute entries.
    pub entries: Vec<EntryFacts<'a>>,
    /// Allocated ordinals in ascending order, each with the index of its attribute entry and its
    /// sequence number.
    pub allocated: Vec<(u16, u32, i64)>,
    /// Ordinals in the free queue.
    pub free: &'a [u32],
}

/// Returns the type of a tunnel address, as an index into [`TUNNEL_TYPES`].
fn tunnel_type(e: &EntryFacts<'_>) -> u32 {
    let owner = if e.active.is_empty() {
        e.alternate
    } else {
        e.active
    };
    let at = owner
        .get("type")
        .and_then(|t| TUNNEL_TYPES.iter().position(|known| known == t));
    at.map_or(NONE, |at| at as u32)
}

/// Returns the Service, as `namespace/name`, to whose load balancer an address is allocated.
fn service_key(e: &EntryFacts<'_>) -> Option<String> {
    let namespace = e.active.get("namespace")?;
    let name = e.active.get("service")?;
    Some(format!("{namespace}/{name}"))
}

/// Returns the list of allocations of the pod or VM that owns `slot`.
fn allocations_of_owner<'a>(
    pods: &'a mut [PodSlot],
    vms: &'a mut [VmSlot],
    slot: &Slot,
) -> Option<&'a mut Allocs> {
    match slot.class() {
        OwnerClass::Pod(pod) => Some(&mut pods[pod.0 as usize].allocs),
        OwnerClass::Vm(Some(vm)) => Some(&mut vms[vm.0 as usize].allocs),
        _ => None,
    }
}

/// An attribute entry whose names are interned.
struct Entry {
    tag: Tag,
    subject: u32,
    node: u32,
    handle: u32,
    released_at: Option<Time>,
    allocated: Option<UnixSeconds>,
    recorded: Option<UnixSeconds>,
    fingerprint: EntryFingerprint,
}

/// The allocated addresses of a block.
struct Allocations {
    slots: Box<[Slot]>,
    cooling: u32,
    cold_since: Option<Time>,
}

impl Inventory {
    /// Adds or replaces a block.
    pub fn put_block(&mut self, facts: &BlockFacts<'_>) {
        let cidr = facts.cidr;
        let id = self.block_ids.get(&cidr).copied();
        let old = id.and_then(|id| self.blocks[id.0 as usize].take());
        let id = id.unwrap_or_else(|| self.new_block(cidr));
        let Allocations {
            slots,
            cooling,
            cold_since,
        } = self.intern_allocations(facts);
        let owner = match facts.owner {
            BlockOwner::Nobody => BlockOwner::Nobody,
            BlockOwner::Virtual => BlockOwner::Virtual,
            BlockOwner::Host(name) => BlockOwner::Host(self.acquire_node(name)),
        };
        let old_slots = old.as_ref().map_or(&[][..], |b| &b.slots);
        self.relink(id, old_slots, &slots);
        let new = CachedBlock {
            cidr,
            seq: facts.seq,
            revision: facts.revision.into(),
            owner,
            claim_time: facts.claim_time,
            slots,
            cooling,
            cold_since,
        };
        let pool = old.as_ref().and_then(|b| self.tracker.pool_of(b.cidr));
        if let Some(old) = &old {
            self.count_block(old, pool, Direction::Subtract);
            self.unlink_owner(old);
        }
        let in_use = new.slots.len() as u32;
        self.tracker
            .put_block(cidr, BlockUse::new(cidr, in_use, cooling, facts.free));
        self.count_block(&new, self.tracker.pool_of(cidr), Direction::Add);
        if let BlockOwner::Host(node) = owner {
            self.node_slots[node.0 as usize].owned.insert(cidr, id);
            self.dirty.nodes.insert(node);
        }
        self.blocks[id.0 as usize] = Some(new);
        self.dirty.blocks.insert(id);
    }

    /// Converts the allocations of a block. Each slot holds one reference to each of its names.
    fn intern_allocations(&mut self, facts: &BlockFacts<'_>) -> Allocations {
        let entries: Vec<Entry> = facts.entries.iter().map(|e| self.intern_entry(e)).collect();
        let mut slots = Vec::with_capacity(facts.allocated.len());
        let mut cooling = 0;
        let mut cold_since = None::<Time>;
        for &(ordinal, index, seq) in &facts.allocated {
            let Some(entry) = entries.get(index as usize) else {
                continue;
            };
            if let Some(released_at) = entry.released_at {
                cooling += 1;
                cold_since = Some(cold_since.map_or(released_at, |since| since.min(released_at)));
            } else {
                slots.push(self.new_slot(entry, ordinal, seq));
            }
        }
        for entry in &entries {
            self.release_names(entry.tag, entry.subject, entry.node, entry.handle);
        }
        Allocations {
            slots: slots.into(),
            cooling,
            cold_since,
        }
    }

    /// Removes a block.
    pub fn remove_block(&mut self, cidr: IpNet) {
        let Some(id) = self.block_ids.remove(&cidr) else {
            return;
        };
        let Some(old) = self.blocks[id.0 as usize].take() else {
            return;
        };
        self.count_block(&old, self.tracker.pool_of(cidr), Direction::Subtract);
        self.relink(id, &old.slots, &[]);
        self.unlink_owner(&old);
        self.tracker.remove_block(cidr);
        self.block_lengths.remove(cidr);
        self.free_blocks.push(id.0);
        self.dirty.blocks.remove(&id);
        self.dirty.removed.push(cidr);
    }

    /// Adds or replaces a block affinity of a node.
    pub fn put_row(&mut self, node: &str, cidr: IpNet, row: AffinityRow) {
        let node_id = self.acquire_node(node);
        let known = self.node_slots[node_id.0 as usize].rows.insert(cidr, row);
        if known.is_some() {
            self.release_node(node_id);
        }
        self.dirty.nodes.insert(node_id);
    }

    /// Removes a block affinity of a node.
    pub fn remove_row(&mut self, node: &str, cidr: IpNet) {
        let Some(node) = self.node_id(node) else {
            return;
        };
        let rows = &mut self.node_slots[node.0 as usize].rows;
        if rows.remove(&cidr).is_some() {
            self.dirty.nodes.insert(node);
            self.release_node(node);
        }
    }

    /// Adds or replaces a pool. A pool whose CIDR is invalid (`None`) contains no blocks.
    pub fn put_pool(&mut self, name: &str, cidr: Option<IpNet>) {
        let moved = self.tracker.put_pool(name, cidr);
        self.recount_moved(&moved);
    }

    /// Removes a pool. Each of its blocks moves to the most specific remaining pool that contains
    /// the block.
    pub fn remove_pool(&mut self, name: &str) {
        let moved = self.tracker.remove_pool(name);
        self.recount_moved(&moved);
    }

    fn recount_moved(&mut self, moved: &[Moved]) {
        for &(cidr, from, to) in moved {
            let Some(&id) = self.block_ids.get(&cidr) else {
                continue;
            };
            if let Some(block) = self.blocks[id.0 as usize].take() {
                self.count_block(&block, from, Direction::Subtract);
                self.count_block(&block, to, Direction::Add);
                self.blocks[id.0 as usize] = Some(block);
            }
        }
    }

    fn new_block(&mut self, cidr: IpNet) -> BlockId {
        let id = BlockId(self.free_blocks.pop().unwrap_or_else(|| {
            self.blocks.push(None);
            (self.blocks.len() - 1) as u32
        }));
        self.block_ids.insert(cidr, id);
        self.block_lengths.add(cidr);
        id
    }

    fn unlink_owner(&mut self, block: &CachedBlock) {
        if let BlockOwner::Host(node) = block.owner {
            self.node_slots[node.0 as usize].owned.remove(&block.cidr);
            self.dirty.nodes.insert(node);
            self.release_node(node);
        }
    }

    /// Interns the names of an attribute entry once for all addresses that use the entry.
    fn intern_entry(&mut self, e: &EntryFacts<'_>) -> Entry {
        if e.released_at.is_some() {
            return Entry {
                tag: Tag::Other,
                subject: NONE,
                node: NONE,
                handle: NONE,
                released_at: e.released_at,
                allocated: None,
                recorded: None,
                fingerprint: e.fingerprint,
            };
        }
        let handle = e.handle.map(sanitise);
        let (class, node) = classify(handle, e.active, e.alternate);
        let (tag, subject) = match class {
            OwnerClass::Pod((ns, name)) => (Tag::Pod, self.acquire_pod(ns, name).0),
            OwnerClass::Vm(Some((ns, name))) => (Tag::Vm, self.acquire_vm(ns, name).0),
            OwnerClass::Vm(None) => (Tag::Vm, NONE),
            OwnerClass::Tunnel => (Tag::Tunnel, tunnel_type(e)),
            OwnerClass::Windows => (Tag::Windows, NONE),
            OwnerClass::Unowned => (Tag::Unowned, NONE),
            OwnerClass::Other => {
                let service = service_key(e).map(|key| self.service_names.acquire(&key));
                (Tag::Other, service.unwrap_or(NONE))
            }
        };
        // If the handle names a VM, the address belongs to the VM, which outlives its pods. The age
        // of the allocation compared with a pod is then meaningless.
        let of_pod = tag == Tag::Pod && !handle.is_some_and(|h| h.contains(".vmi."));
        let timestamp = allocated_at(e.active, e.alternate);
        let allocated = if of_pod { timestamp } else { None };
        // The timestamp of an adopted address is the creation of its pod.
        let adopted = e.active.get("adopted").and_then(|t| UnixSeconds::parse(t));
        let node = node.map_or(NONE, |n| self.acquire_node(n).0);
        let handle = handle.map_or(NONE, |h| {
            let id = self.handles.acquire(h);
            grow(&mut self.handle_members, id);
            id
        });
        Entry {
            tag,
            subject,
            node,
            handle,
            released_at: None,
            allocated,
            recorded: adopted.or(timestamp),
            fingerprint: e.fingerprint,
        }
    }

    fn new_slot(&mut self, e: &Entry, ordinal: u16, seq: i64) -> Slot {
        self.share_names(e);
        Slot {
            seq,
            entry: e.fingerprint,
            handle: e.handle,
            subject: e.subject,
            node: e.node,
            allocated: e.allocated,
            recorded: e.recorded,
            ordinal,
            tag: e.tag,
        }
    }

    fn share_names(&mut self, e: &Entry) {
        if e.handle != NONE {
            self.handles.share(e.handle);
        }
        if e.node != NONE {
            self.nodes.share(e.node);
        }
        match e.tag {
            Tag::Pod => self.pods.share(e.subject),
            Tag::Vm if e.subject != NONE => self.vms.share(e.subject),
            Tag::Other if e.subject != NONE => self.service_names.share(e.subject),
            _ => {}
        }
    }

    fn release_names(&mut self, tag: Tag, subject: u32, node: u32, handle: u32) {
        match tag {
            Tag::Pod => self.release_pod(subject),
            Tag::Vm if subject != NONE => self.release_vm(subject),
            Tag::Other if subject != NONE => drop(self.service_names.release(subject)),
            _ => {}
        }
        if node != NONE {
            self.release_node(NodeId(node));
        }
        if handle != NONE {
            self.handles.release(handle);
        }
    }

    /// Updates the indexes from the old allocations of a block to the new ones; both must be in
    /// ascending order of ordinals.
    fn relink(&mut self, block: BlockId, old: &[Slot], new: &[Slot]) {
        self.forget_answers();
        let mut old = old.iter().peekable();
        let mut new = new.iter().peekable();
        loop {
            match (old.peek(), new.peek()) {
                (None, None) => break,
                (Some(before), Some(after)) if before.ordinal == after.ordinal => {
                    if before == after {
                        // Creating the new slot added references to names that the unchanged old
                        // slot already holds.
                        self.release_names(before.tag, before.subject, before.node, before.handle);
                    } else {
                        self.unlink(block, before);
                        self.link(block, after);
                    }
                    old.next();
                    new.next();
                }
                (Some(removed), after)
                    if after.is_none_or(|after| removed.ordinal < after.ordinal) =>
                {
                    self.unlink(block, removed);
                    old.next();
                }
                (_, Some(added)) => {
                    self.link(block, added);
                    new.next();
                }
                (Some(_), None) => unreachable!("handled by the previous arm"),
            }
        }
    }

    fn link(&mut self, block: BlockId, slot: &Slot) {
        let at = AllocRef {
            block,
            ordinal: slot.ordinal,
        };
        if slot.handle != NONE {
            self.join_handle(slot.handle, at);
        }
        self.mark_other_sandboxes(slot);
        if let Some(allocs) = allocations_of_owner(&mut self.pod_slots, &mut self.vm_slots, slot) {
            self.in_owners.push(allocs, at);
        }
        if slot.node != NONE {
            *self.node_slots[slot.node as usize]
                .touched
                .entry(block)
                .or_default() += 1;
        }
    }

    fn unlink(&mut self, block: BlockId, slot: &Slot) {
        let at = AllocRef {
            block,
            ordinal: slot.ordinal,
        };
        if slot.handle != NONE {
            self.leave_handle(slot.handle, at);
        }
        self.mark_other_sandboxes(slot);
        if let Some(allocs) = allocations_of_owner(&mut self.pod_slots, &mut self.vm_slots, slot) {
            self.in_owners.remove(allocs, at);
        }
        if slot.node != NONE {
            let touched = &mut self.node_slots[slot.node as usize].touched;
            if let Some(n) = touched.get_mut(&block) {
                *n -= 1;
                if *n == 0 {
                    touched.remove(&block);
                }
            }
            self.dirty.nodes.insert(NodeId(slot.node));
        }
        self.release_names(slot.tag, slot.subject, slot.node, slot.handle);
    }

    /// Marks the blocks whose range contains `ip` as changed.
    pub(super) fn mark_ip(&mut self, ip: IpAddr) {
        if !self.has_clean_blocks {
            return;
        }
        let blocks: SmallVec<[BlockId; 1]> = self.blocks_with(ip).map(|(id, _)| id).collect();
        self.dirty.blocks.extend(blocks);
        let allocs: SmallVec<[AllocRef; 1]> = self.allocations_at(ip).map(|(at, ..)| at).collect();
        self.mark_allocations(&allocs);
    }
}
