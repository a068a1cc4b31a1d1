//! Updates of blocks, block affinities and pools.

use std::net::IpAddr;

use ipnet::IpNet;
use smallvec::SmallVec;

use super::{AffinityRow, AllocRef, BlockId, CachedBlock, Inventory, NONE, Slot, Tag, grow};
use crate::Time;
use crate::facts::{
    Attrs, EntryFingerprint, NodeId, OwnerClass, TUNNEL_TYPES, UnixSeconds, allocated_at, classify,
    sanitise,
};
use crate::tracker::{BlockUse, PoolId};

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
fn service(e: &EntryFacts<'_>) -> Option<String> {
    let namespace = e.active.get("namespace")?;
    let name = e.active.get("service")?;
    Some(format!("{namespace}/{name}"))
}

struct Entry {
    tag: Tag,
    subject: u32,
    node: u32,
    handle: u32,
    cooling: bool,
    allocated: Option<UnixSeconds>,
    fingerprint: EntryFingerprint,
}

impl Inventory {
    /// Adds or replaces a block.
    pub fn put_block(&mut self, facts: &BlockFacts<'_>) {
        let cidr = facts.cidr;
        let id = self.block_ids.get(&cidr).copied();
        let old = id.and_then(|id| self.blocks[id.0 as usize].take());
        let id = id.unwrap_or_else(|| self.new_block(cidr));
        let entries: Vec<Entry> = facts.entries.iter().map(|e| self.enter(e)).collect();
        let mut slots = Vec::with_capacity(facts.allocated.len());
        let mut cooling = 0;
        let mut cold_since = None::<Time>;
        for &(ordinal, entry, seq) in &facts.allocated {
            let Some(e) = entries.get(entry as usize) else {
                continue;
            };
            if e.cooling {
                cooling += 1;
                let since = facts.entries[entry as usize].released_at;
                cold_since = cold_since.into_iter().chain(since).min();
            } else {
                slots.push(self.new_slot(e, ordinal, seq));
            }
        }
        entries.iter().for_each(|e| self.leave(e));
        let owner = match facts.owner {
            BlockOwner::Nobody => BlockOwner::Nobody,
            BlockOwner::Virtual => BlockOwner::Virtual,
            BlockOwner::Host(name) => BlockOwner::Host(self.acquire_node(name)),
        };
        let slots: Box<[Slot]> = slots.into();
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
            self.count_block(old, pool, -1);
            self.disown(old);
        }
        let in_use = new.slots.len() as u32;
        self.tracker
            .put_block(cidr, BlockUse::new(cidr, in_use, cooling, facts.free));
        self.count_block(&new, self.tracker.pool_of(cidr), 1);
        if let BlockOwner::Host(node) = owner {
            self.node_slots[node.0 as usize].owned.insert(cidr, id);
            self.dirty.nodes.insert(node);
        }
        self.blocks[id.0 as usize] = Some(new);
        self.dirty.blocks.insert(id);
    }

    /// Removes a block.
    pub fn remove_block(&mut self, cidr: IpNet) {
        let Some(id) = self.block_ids.remove(&cidr) else {
            return;
        };
        let Some(old) = self.blocks[id.0 as usize].take() else {
            return;
        };
        self.count_block(&old, self.tracker.pool_of(cidr), -1);
        self.relink(id, &old.slots, &[]);
        self.disown(&old);
        self.tracker.remove_block(cidr);
        let length = (matches!(cidr, IpNet::V6(_)), cidr.prefix_len());
        if let Some(n) = self.block_lengths.get_mut(&length) {
            *n -= 1;
            if *n == 0 {
                self.block_lengths.remove(&length);
            }
        }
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
        if self.node_slots[node.0 as usize]
            .rows
            .remove(&cidr)
            .is_some()
        {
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

    fn recount_moved(&mut self, moved: &[(IpNet, Option<PoolId>, Option<PoolId>)]) {
        for &(cidr, from, to) in moved {
            let Some(&id) = self.block_ids.get(&cidr) else {
                continue;
            };
            if let Some(block) = self.blocks[id.0 as usize].take() {
                self.count_block(&block, from, -1);
                self.count_block(&block, to, 1);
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
        *self
            .block_lengths
            .entry((matches!(cidr, IpNet::V6(_)), cidr.prefix_len()))
            .or_default() += 1;
        id
    }

    fn disown(&mut self, block: &CachedBlock) {
        if let BlockOwner::Host(node) = block.owner {
            self.node_slots[node.0 as usize].owned.remove(&block.cidr);
            self.dirty.nodes.insert(node);
            self.release_node(node);
        }
    }

    /// Interns the names of an attribute entry once for all addresses that use the entry.
    fn enter(&mut self, e: &EntryFacts<'_>) -> Entry {
        if e.released_at.is_some() {
            let allocated = None;
            let fingerprint = e.fingerprint;
            return Entry {
                tag: Tag::Other,
                subject: NONE,
                node: NONE,
                handle: NONE,
                cooling: true,
                allocated,
                fingerprint,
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
                let service = service(e).map(|key| self.service_names.acquire(&key));
                (Tag::Other, service.unwrap_or(NONE))
            }
        };
        // If the handle names a VM, the address belongs to the VM, which outlives its pods. The age
        // of the allocation compared with a pod is then meaningless.
        let of_pod = tag == Tag::Pod && !handle.is_some_and(|h| h.contains(".vmi."));
        let allocated = if of_pod {
            allocated_at(e.active, e.alternate)
        } else {
            None
        };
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
            cooling: false,
            allocated,
            fingerprint: e.fingerprint,
        }
    }

    fn new_slot(&mut self, e: &Entry, ordinal: u16, seq: i64) -> Slot {
        self.share(e);
        let Entry {
            tag,
            subject,
            node,
            handle,
            allocated,
            fingerprint: entry,
            ..
        } = *e;
        Slot {
            seq,
            entry,
            handle,
            subject,
            node,
            allocated,
            ordinal,
            tag,
        }
    }

    fn share(&mut self, e: &Entry) {
        for (names, id) in [(&mut self.handles, e.handle), (&mut self.nodes, e.node)] {
            if id != NONE {
                names.share(id);
            }
        }
        match e.tag {
            Tag::Pod => self.pods.share(e.subject),
            Tag::Vm if e.subject != NONE => self.vms.share(e.subject),
            Tag::Other if e.subject != NONE => self.service_names.share(e.subject),
            _ => {}
        }
    }

    fn leave(&mut self, e: &Entry) {
        self.release_names(e.tag, e.subject, e.node, e.handle);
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
        let mut o = old.iter().peekable();
        let mut n = new.iter().peekable();
        loop {
            match (o.peek(), n.peek()) {
                (None, None) => break,
                (Some(a), Some(b)) if a.ordinal == b.ordinal => {
                    if a == b {
                        // Creating the new slot added references to names that the unchanged old
                        // slot already holds.
                        self.release_names(a.tag, a.subject, a.node, a.handle);
                    } else {
                        self.unlink(block, a);
                        self.link(block, b);
                    }
                    o.next();
                    n.next();
                }
                (Some(a), b) if b.is_none_or(|b| a.ordinal < b.ordinal) => {
                    self.unlink(block, a);
                    o.next();
                }
                (_, Some(b)) => {
                    self.link(block, b);
                    n.next();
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
        match slot.tag {
            Tag::Pod => self.pod_slots[slot.subject as usize].allocs.push(at),
            Tag::Vm if slot.subject != NONE => self.vm_slots[slot.subject as usize].allocs.push(at),
            _ => {}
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
        match slot.tag {
            Tag::Pod => self.pod_slots[slot.subject as usize]
                .allocs
                .retain(|m| *m != at),
            Tag::Vm if slot.subject != NONE => self.vm_slots[slot.subject as usize]
                .allocs
                .retain(|m| *m != at),
            _ => {}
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
        let blocks: SmallVec<[BlockId; 1]> = self.blocks_with(ip).map(|(id, _)| id).collect();
        self.dirty.blocks.extend(blocks);
        let allocs: SmallVec<[AllocRef; 1]> = self.allocations_at(ip).map(|(at, ..)| at).collect();
        self.mark_allocations(&allocs);
    }
}
