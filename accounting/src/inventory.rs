//! Compact in-memory cache of a cluster's allocations and of the objects that own them.
//!
//! Names are interned, the allocations of a block are one array, and sums are updated
//! incrementally. The cache implements [`Evidence`], and tracks which blocks and nodes a change may
//! affect, so that a pass need not examine the whole cluster. The operator and `ipamctl` each own
//! and update their own instance.
//!
//! The cache is in this crate because `ipamctl check` needs it without the operator. It stores no
//! verdicts: judging is cheap, so the operator remembers only leaks.

mod answers;
mod attempts;
mod blocks;
mod completeness;
mod evidence;
mod lists;
mod marks;
mod nodes;
mod objects;
mod quarantine;
mod release;
mod reports;
mod sandboxes;
mod services;
mod sums;

pub use blocks::{BlockFacts, BlockOwner, EntryFacts};
pub use completeness::{Completeness, EmptyKinds, Trust};
pub use quarantine::Quarantine;
pub use reports::Reporter;
pub use sandboxes::Handles;
pub use services::{ServiceFacts, ServiceState, Services};
pub use sums::{NO_AFFINITY, NO_POOL, Sum, UNKNOWN_NODE};

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;

use hashbrown::DefaultHashBuilder;
use ipnet::IpNet;
use rustc_hash::{FxHashMap, FxHashSet};
use smallvec::SmallVec;

use crate::Time;
pub use crate::compat::inventory::*;
use crate::facts::{
    EntryFingerprint, HandleKey, Lookup, NodeId, OwnerClass, PodFacts, PodId, UnixSeconds, VmId,
    VmiFacts,
};
use crate::judge::{Allocation, Evidence, judge, node_has_departed};
use crate::names::Names;
use crate::prefix_lengths::PrefixLengths;
use crate::schedule::{Member, Wait, wait};
use crate::set::{addr_at, ordinal_of};
use crate::text_index::TextIndex;
use crate::tracker::Tracker;
use answers::Answers;
use completeness::Population;
use lists::Positions;
use marks::Marked;

/// Index of a block; reused after the block is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BlockId(pub u32);

/// Position of an allocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AllocRef {
    /// Block that contains the allocation.
    pub block: BlockId,
    /// Ordinal of the address in the block.
    pub ordinal: u16,
}

/// Stands for "no id" in the compact fields of a [`Slot`].
pub(crate) const NONE: u32 = u32::MAX;

/// The variant of an [`OwnerClass`], without its id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tag {
    Pod,
    Tunnel,
    Vm,
    Windows,
    Unowned,
    Other,
}

/// One allocated address that is not cooling. The struct takes 40 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slot {
    /// Sequence number of the allocation.
    pub seq: i64,
    /// Fingerprint of the attribute entry.
    pub entry: EntryFingerprint,
    handle: u32,
    /// Id of the pod, VM or Service, or the type of the tunnel, as `tag` says.
    subject: u32,
    node: u32,
    allocated: Option<UnixSeconds>,
    /// Unlike `allocated`, this is kept for every kind of owner, and no verdict depends on it.
    recorded: Option<UnixSeconds>,
    /// Ordinal of the address in the block.
    pub ordinal: u16,
    tag: Tag,
}

fn id(n: u32) -> Option<u32> {
    (n != NONE).then_some(n)
}

impl Slot {
    /// Returns the handle, if the allocation has one.
    pub fn handle(&self) -> Option<HandleKey> {
        id(self.handle).map(HandleKey)
    }

    /// Returns the node that the owner attributes name.
    pub fn node(&self) -> Option<NodeId> {
        id(self.node).map(NodeId)
    }

    /// Returns when the address was recorded for its owner, in whole seconds: the timestamp of the
    /// owner attributes, or the time of an adoption.
    pub fn recorded(&self) -> Option<Time> {
        self.recorded.and_then(UnixSeconds::time)
    }

    /// Returns the type of a tunnel address, as an index into
    /// [`TUNNEL_TYPES`](crate::facts::TUNNEL_TYPES).
    pub fn tunnel(&self) -> Option<usize> {
        if self.tag != Tag::Tunnel {
            return None;
        }
        id(self.subject).map(|tunnel| tunnel as usize)
    }

    /// Returns the kind of owner, with its id.
    pub fn class(&self) -> OwnerClass {
        match self.tag {
            Tag::Pod => OwnerClass::Pod(PodId(self.subject)),
            Tag::Tunnel => OwnerClass::Tunnel,
            Tag::Vm => OwnerClass::Vm(id(self.subject).map(VmId)),
            Tag::Windows => OwnerClass::Windows,
            Tag::Unowned => OwnerClass::Unowned,
            Tag::Other => OwnerClass::Other,
        }
    }
}

/// A block in the cache.
#[derive(Clone, Debug)]
pub struct CachedBlock {
    /// CIDR of the block.
    pub cidr: IpNet,
    /// Sequence number of the block.
    pub seq: i64,
    /// Resource version of the stored block.
    pub revision: Box<str>,
    /// Owner of the block.
    pub owner: BlockOwner<NodeId>,
    /// Time at which the block was claimed; `None` if unknown, which counts as long ago.
    pub claim_time: Option<Time>,
    /// Allocations that are not cooling, by ordinal.
    pub slots: Box<[Slot]>,
    /// Number of cooling addresses.
    pub cooling: u32,
    /// Earliest `releasedAt` of the cooling addresses; `None` if none is cooling.
    pub cold_since: Option<Time>,
}

impl CachedBlock {
    /// Returns whether the block contains no allocation except host reservations, and no cooling
    /// address.
    pub fn is_empty(&self) -> bool {
        self.cooling == 0 && self.slots.iter().all(|s| s.tag == Tag::Windows)
    }

    /// Returns the allocation at `ordinal`.
    pub fn slot(&self, ordinal: u16) -> Option<&Slot> {
        let at = self
            .slots
            .binary_search_by_key(&ordinal, |s| s.ordinal)
            .ok()?;
        self.slots.get(at)
    }

    /// Returns the address of an allocation.
    pub fn ip(&self, slot: &Slot) -> IpAddr {
        addr_at(self.cidr, u128::from(slot.ordinal)).unwrap_or(self.cidr.network())
    }
}

/// State of a block affinity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowState {
    /// Confirmed; also the empty state that old versions of Calico stored.
    Confirmed,
    /// The node is claiming the block.
    Pending,
    /// The release of the block was started, and possibly interrupted.
    PendingDeletion,
}

/// A block affinity of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AffinityRow {
    /// State of the affinity.
    pub state: RowState,
    /// Resource version of the stored affinity.
    pub revision: Box<str>,
}

/// What the cache knows about an object.
#[derive(Clone, Debug, Default, PartialEq)]
enum Known<T> {
    #[default]
    Missing,
    Decoded(T),
    Undecodable,
}

impl<T> From<Lookup<T>> for Known<T> {
    fn from(lookup: Lookup<T>) -> Self {
        match lookup {
            Lookup::Seen(facts) => Known::Decoded(facts),
            Lookup::Absent => Known::Missing,
            Lookup::Unsure => Known::Undecodable,
        }
    }
}

impl<T> Known<T> {
    fn exists(&self) -> bool {
        !matches!(self, Known::Missing)
    }

    fn decoded(&self) -> Option<&T> {
        match self {
            Known::Decoded(facts) => Some(facts),
            Known::Missing | Known::Undecodable => None,
        }
    }

    /// Returns the facts. A missing object is absent only if the list of its kind is `trusted`.
    fn lookup(&self, trusted: bool) -> Lookup<&T> {
        match self {
            Known::Decoded(facts) => Lookup::Seen(facts),
            Known::Missing if trusted => Lookup::Absent,
            Known::Missing | Known::Undecodable => Lookup::Unsure,
        }
    }
}

type Allocs = SmallVec<[AllocRef; 1]>;

#[derive(Debug, Default)]
struct PodSlot {
    facts: Known<PodFacts>,
    allocs: Allocs,
}

#[derive(Debug, Default)]
struct NodeSlot {
    facts: Known<crate::facts::NodeFacts>,
    /// Tunnel addresses that the node reports. Kept while the node exists but cannot be decoded.
    reports: SmallVec<[IpAddr; 1]>,
    owned: BTreeMap<IpNet, BlockId>,
    /// Number of allocations that name the node, by block.
    touched: BTreeMap<BlockId, u32>,
    rows: BTreeMap<IpNet, AffinityRow>,
}

#[derive(Debug, Default)]
struct VmSlot {
    vm: Known<()>,
    vmi: Known<VmiFacts>,
    allocs: Allocs,
}

/// Blocks and nodes that changed since the previous call of [`Inventory::take_dirty`].
#[derive(Debug, Default)]
pub struct Dirty {
    /// Blocks in which a verdict may have changed.
    pub blocks: FxHashSet<BlockId>,
    /// Nodes that were added or removed, or whose blocks or affinities changed.
    pub nodes: FxHashSet<NodeId>,
    /// CIDRs of removed blocks.
    pub removed: Vec<IpNet>,
}

/// A map with keys that tenants can choose, because pod annotations contain addresses. The hash key
/// is random to prevent collision attacks.
type Keyed<K, V> = HashMap<K, V, DefaultHashBuilder>;

/// Cache of a cluster's allocations and of the objects that own them.
#[derive(Debug, Default)]
pub struct Inventory {
    handles: Names,
    pods: Names,
    nodes: Names,
    vms: Names,
    service_names: Names,
    services: Services,
    handle_members: Vec<SmallVec<[AllocRef; 2]>>,
    in_handles: Positions,
    /// Positions in the allocations of pods and of VMs.
    in_owners: Positions,
    pod_slots: Vec<PodSlot>,
    node_slots: Vec<NodeSlot>,
    vm_slots: Vec<VmSlot>,
    blocks: Vec<Option<CachedBlock>>,
    free_blocks: Vec<u32>,
    block_ids: BTreeMap<IpNet, BlockId>,
    block_lengths: PrefixLengths,
    reporters_v4: Keyed<u32, PodId>,
    reporters_v6: Keyed<u128, PodId>,
    more_reporters: Keyed<IpAddr, Vec<PodId>>,
    node_reporters: Keyed<IpAddr, SmallVec<[NodeId; 1]>>,
    /// Handles that contain a container id and have an address, hashed by container id.
    containers: TextIndex,
    /// Current time by the API server's clock; `None` if unknown.
    time: Option<Time>,
    /// Pods that count as finished from a known time, ordered by that time.
    finishing: BTreeSet<(Time, PodId)>,
    /// Last known addresses of pods that can no longer be decoded, or only in part.
    last_vouched: FxHashMap<PodId, SmallVec<[IpAddr; 1]>>,
    sums: sums::Sums,
    /// Address counts by pool and block.
    pub tracker: Tracker,
    /// Handles, nodes and blocks in quarantine.
    pub holds: Quarantine,
    completeness: Completeness,
    population: Population,
    forgotten_nodes: u64,
    dirty: Dirty,
    marked: Marked,
    /// Whether a block may be unmarked. Until then, nothing has to find the blocks that a change
    /// affects.
    has_clean_blocks: bool,
    aliases: Answers<NodeId, Option<NodeId>>,
    has_unready_node: Answers<(), bool>,
    sandbox_counts: Answers<PodId, usize>,
}

/// Grows a large table by half instead of doubling it, to save memory.
fn grow<T: Default>(table: &mut Vec<T>, index: u32) {
    let wanted = index as usize + 1;
    if wanted > table.capacity() {
        table.reserve_exact((table.len() / 2).max(64).max(wanted - table.len()));
    }
    while table.len() < wanted {
        table.push(T::default());
    }
}

impl Inventory {
    /// Returns an empty cache, in which a missing object does not prove anything.
    pub fn new() -> Self {
        Self::default()
    }

    /// Replaces the quarantine. Marks everything as changed if the new one differs.
    pub fn set_quarantine(&mut self, holds: Quarantine) {
        if self.holds != holds {
            self.holds = holds;
            self.mark_all();
        }
    }

    /// Marks everything as changed, so that a full scan runs the same code as a small change.
    pub fn mark_all(&mut self) {
        self.dirty.blocks = self.block_ids.values().copied().collect();
        self.dirty.nodes = (0..self.nodes.bound() as u32)
            .map(NodeId)
            .filter(|n| self.concerns(*n))
            .collect();
    }

    /// Returns what changed since the previous call, and resets the record of changes.
    #[expect(
        clippy::disallowed_methods,
        reason = "collected in no particular order into a set"
    )]
    pub fn take_dirty(&mut self) -> Dirty {
        self.resolve_marks();
        let mut dirty = std::mem::take(&mut self.dirty);
        self.has_clean_blocks = !self.block_ids.is_empty();
        // A verdict also depends on overlapping blocks that contain the same address.
        let changed = dirty
            .blocks
            .iter()
            .filter_map(|id| self.block(*id))
            .map(|block| block.cidr);
        let overlapping = changed
            .filter(|cidr| self.tracker.overlaps(*cidr))
            .chain(dirty.removed.iter().copied());
        let others: Vec<_> = overlapping
            .flat_map(|cidr| self.tracker.overlapped_by(cidr))
            .collect();
        dirty
            .blocks
            .extend(others.iter().filter_map(|cidr| self.block_ids.get(cidr)));
        dirty
    }

    /// Returns the block with this id.
    pub fn block(&self, block: BlockId) -> Option<&CachedBlock> {
        self.blocks.get(block.0 as usize)?.as_ref()
    }

    /// Returns the block with this CIDR.
    pub fn block_of(&self, cidr: IpNet) -> Option<(BlockId, &CachedBlock)> {
        let id = *self.block_ids.get(&cidr)?;
        Some((id, self.block(id)?))
    }

    /// Returns all blocks, ordered by CIDR.
    pub fn blocks(&self) -> impl Iterator<Item = (BlockId, &CachedBlock)> {
        self.block_ids
            .values()
            .filter_map(|id| Some((*id, self.block(*id)?)))
    }

    /// Returns the blocks whose range contains `ip`, smallest first. There is more than one only if
    /// blocks overlap.
    pub fn blocks_with(&self, ip: IpAddr) -> impl Iterator<Item = (BlockId, &CachedBlock)> {
        let longest_first = self.block_lengths.in_family_of(ip).rev();
        longest_first.filter_map(move |length| {
            let cidr = IpNet::new(ip, length).ok()?.trunc();
            self.block_of(cidr)
        })
    }

    /// Returns the allocations of `ip` that are not cooling, in all blocks, smallest block first.
    pub fn allocations_at(
        &self,
        ip: IpAddr,
    ) -> impl Iterator<Item = (AllocRef, &CachedBlock, &Slot)> {
        self.blocks_with(ip).filter_map(move |(id, block)| {
            let ordinal = u16::try_from(ordinal_of(block.cidr, ip)?).ok()?;
            let slot = block.slot(ordinal)?;
            let at = AllocRef { block: id, ordinal };
            Some((at, block, slot))
        })
    }

    /// Returns the undecodable block whose range contains `ip`. A decoded block that is in
    /// quarantine only because of an undecodable affinity does not count.
    pub fn undecodable_block_with(&self, ip: IpAddr) -> Option<IpNet> {
        self.holds
            .blocks
            .iter()
            .find(|cidr| cidr.contains(&ip) && self.block_of(**cidr).is_none())
            .copied()
    }

    /// Returns the allocation at this position, with its block.
    pub fn slot(&self, at: AllocRef) -> Option<(&CachedBlock, &Slot)> {
        let block = self.block(at.block)?;
        Some((block, block.slot(at.ordinal)?))
    }

    /// Returns the allocations of a handle.
    pub fn members(&self, handle: HandleKey) -> &[AllocRef] {
        self.handle_members
            .get(handle.0 as usize)
            .map_or(&[], |m| m.as_slice())
    }

    /// Returns the text of a handle id.
    pub fn handle_text(&self, handle: HandleKey) -> &str {
        self.handles.text(handle.0)
    }

    /// Returns the interned id of a handle, if an allocation uses the handle.
    pub fn handle_id(&self, handle: &str) -> Option<HandleKey> {
        self.handles.find(handle).map(HandleKey)
    }

    /// Returns the name of a block's pool, or [`NO_POOL`] if the block has none.
    pub fn pool_text(&self, block: IpNet) -> &str {
        self.tracker
            .pool_of(block)
            .map_or(NO_POOL, |p| self.tracker.pool_name(p))
    }

    /// Returns the name of a node.
    pub fn node_text(&self, node: NodeId) -> &str {
        self.nodes.text(node.0)
    }

    /// Returns the interned id of a node name, if any cached object mentions the node.
    pub fn node_id(&self, name: &str) -> Option<NodeId> {
        self.nodes.find(name).map(NodeId)
    }

    /// Returns the key of a pod, `namespace/name`.
    pub fn pod_text(&self, pod: PodId) -> &str {
        self.pods.text(pod.0)
    }

    /// Returns the key of a VM, `namespace/name`.
    pub fn vm_text(&self, vm: VmId) -> &str {
        self.vms.text(vm.0)
    }

    /// Converts an allocation to the input of [`judge`](crate::judge()).
    pub fn allocation(&self, block: &CachedBlock, slot: &Slot) -> Allocation {
        Allocation {
            ip: block.ip(slot),
            class: slot.class(),
            node: slot.node(),
            allocated: slot.allocated,
        }
    }

    /// Judges an allocation now, and returns the verdict as input for the release schedule. `since`
    /// is the time at which the leak was first seen.
    pub fn member(&self, block: &CachedBlock, slot: &Slot, since: Time) -> Member {
        let allocation = self.allocation(block, slot);
        let verdict = judge(&allocation, self);
        let departed = || node_has_departed(&allocation, self);
        let wait = verdict.leak().map_or(Wait::Grace, |leak| {
            wait(leak, slot.class(), slot.handle().is_some(), departed())
        });
        Member {
            verdict,
            wait,
            since,
            host_reserved: slot.tag == Tag::Windows,
        }
    }

    /// Returns when a pod was created, if the pod exists and its creation time is valid.
    pub fn pod_created(&self, pod: PodId) -> Option<UnixSeconds> {
        if let Lookup::Seen(facts) = self.pod(pod) {
            facts.created
        } else {
            None
        }
    }

    /// Returns whether quarantine forbids releasing a handle together with its pod sandbox, or an
    /// address without a handle.
    pub fn is_held(&self, handle: Option<HandleKey>) -> bool {
        let held = |handle: &HandleKey| self.holds.handle(self.handle_text(*handle));
        handle.map_or(self.holds.all_handles, |handle| {
            self.sandbox(handle).iter().any(held)
        })
    }
}

#[cfg(test)]
mod tests;
