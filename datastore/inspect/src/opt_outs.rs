//! Opt-outs: pools, namespaces, nodes and CIDRs whose addresses must not be released. Such
//! addresses are still counted and judged like all others.
//!
//! | module | content |
//! |---|---|
//! | `settings` | the entries of the configuration file, and their mistakes |
//! | `review` | warnings about entries, labels and annotations that have no effect |
//! | `effects` | what an entry keeps whose object is gone |

mod effects;
mod review;
mod settings;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use ipam::audit::{Finding, FindingKind, SubjectRow};
use ipam::model::PoolKind;
use ipam::{Owner, Row};
use ipam_accounting::facts::{NodeId, OwnerClass};
use ipam_accounting::inventory::{BlockOwner, CachedBlock, Slot};
use ipam_accounting::reserved::parse_padded_cidr;
use ipam_accounting::set::{AddrSet, Ranges};
use ipam_accounting::{Evidence as _, Inventory};
use ipam_objects::opt_out::OptOut;
use ipam_objects::text::canonical;
use ipam_objects::update::ResourceKind;
use ipnet::IpNet;

pub use self::effects::{KeepingEntry, OptOutEffects};
pub use self::review::{OptOutReview, OptOutWarning};
pub use self::settings::OptOutSettings;
use crate::adoption::is_lost_in_use;

/// Opt-outs from the configuration, by name and by address.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OptOuts {
    pools: BTreeSet<String>,
    namespaces: BTreeSet<String>,
    nodes: BTreeSet<String>,
    cidrs: Ranges,
    nets: BTreeSet<IpNet>,
}

/// The kind of object whose opt-out keeps an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OptOutKind {
    /// A pool that contains the block of the address.
    Pool,
    /// The namespace of the owner.
    Namespace,
    /// The node of the allocation.
    Node,
    /// A CIDR that contains the address.
    Cidr,
}

impl OptOutKind {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::Pool, Self::Namespace, Self::Node, Self::Cidr];

    /// Returns the value of the metric label.
    pub fn as_str(self) -> &'static str {
        match self {
            OptOutKind::Pool => "pool",
            OptOutKind::Namespace => "namespace",
            OptOutKind::Node => "node",
            OptOutKind::Cidr => "cidr",
        }
    }
}

impl OptOuts {
    /// Creates the opt-outs of the configuration, which apply whether or not the objects exist.
    pub fn configured(
        pools: Vec<String>,
        namespaces: Vec<String>,
        nodes: Vec<String>,
        cidrs: impl Iterator<Item = IpNet>,
    ) -> Self {
        let nets: BTreeSet<IpNet> = cidrs.map(canonical).collect();
        let mut set = AddrSet::new();
        nets.iter().for_each(|net| set.insert(*net));
        let pools = pools.into_iter().collect();
        let namespaces = namespaces.into_iter().collect();
        let nodes = nodes.into_iter().collect();
        Self {
            pools,
            namespaces,
            nodes,
            cidrs: set.ranges(),
            nets,
        }
    }

    fn names(&self, because: OptOutKind) -> Option<&BTreeSet<String>> {
        match because {
            OptOutKind::Pool => Some(&self.pools),
            OptOutKind::Namespace => Some(&self.namespaces),
            OptOutKind::Node => Some(&self.nodes),
            OptOutKind::Cidr => None,
        }
    }
}

fn because(watched: ResourceKind) -> Option<OptOutKind> {
    Some(match watched {
        ResourceKind::Pool => OptOutKind::Pool,
        ResourceKind::Namespace => OptOutKind::Namespace,
        ResourceKind::Node => OptOutKind::Node,
        _ => return None,
    })
}

/// Returns the namespace of the pod or VM that owns an allocation.
pub fn namespace_of<'a>(cache: &'a Inventory, slot: &Slot) -> Option<&'a str> {
    match slot.class() {
        OwnerClass::Pod(pod) => Some(cache.pod_name(pod).0),
        OwnerClass::Vm(Some(vm)) => Some(cache.vm_name(vm).0),
        _ => None,
    }
}

/// Returns whether a pool has the name that `ipamctl split` and calicoctl give to a part of the pool
/// `whole`, or to a part of such a part.
fn is_split_from(pool: &str, whole: &str) -> bool {
    let Some((parent, number)) = pool.strip_prefix("split-").and_then(|n| n.rsplit_once('-'))
    else {
        return false;
    };
    number.parse::<u32>().is_ok() && (parent == whole || is_split_from(parent, whole))
}

/// Opt-outs from the annotations of cluster objects.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OptOutAnnotations {
    says: BTreeMap<(OptOutKind, String), OptOut>,
    /// Last known CIDR of each pool, by name. The opt-out of a pool also covers its blocks while
    /// the pool is being deleted or cannot be decoded. `None` means that the pool is gone and had
    /// no blocks left. A pool that was never seen may be the pool of any block whose own pool is
    /// gone.
    pools: BTreeMap<String, Option<IpNet>>,
}

impl OptOutAnnotations {
    /// Sets or removes the opt-out annotation of an object.
    pub fn put(&mut self, watched: ResourceKind, name: &str, says: Option<OptOut>) {
        let Some(because) = because(watched) else {
            return;
        };
        match says {
            Some(says) => drop(self.says.insert((because, name.into()), says)),
            None => drop(self.says.remove(&(because, name.into()))),
        }
    }

    /// Returns the opt-out annotation of an object, if any.
    pub fn of(&self, watched: ResourceKind, name: &str) -> Option<&OptOut> {
        self.get(because(watched)?, name)
    }

    /// Records the CIDR of a pool. Returns whether the pool had another CIDR before.
    pub fn put_pool(&mut self, name: &str, cidr: IpNet) -> bool {
        self.pools
            .insert(name.into(), Some(cidr))
            .flatten()
            .is_some_and(|before| before != cidr)
    }

    /// Calls [`Self::put_pool`] for a stored pool. A zero-padded CIDR makes the pool unusable, but
    /// still says what its opt-out covers.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub fn put_pool_row(&mut self, row: &Row<PoolKind>) -> bool {
        let cidr = match &row.value.cidr {
            Ok(cidr) => Some(*cidr),
            Err(text) => parse_padded_cidr(text),
        };
        cidr.is_some_and(|cidr| self.put_pool(&row.key, cidr.trunc()))
    }

    /// Records the CIDR that a pool had before this process started, unless the pool was seen since.
    pub fn recall_pool(&mut self, name: String, cidr: IpNet) {
        self.pools.entry(name).or_insert(Some(cidr));
    }

    /// Forgets the CIDRs of pools, except those that are `wanted` or opted out.
    pub fn keep_pools(&mut self, wanted: impl Fn(&str, IpNet) -> bool) {
        let says = &self.says;
        let holds = |name: &String| {
            says.get(&(OptOutKind::Pool, name.clone()))
                .is_some_and(OptOut::holds)
        };
        for (name, place) in &mut self.pools {
            place.take_if(|cidr| !wanted(name, *cidr) && !holds(name));
        }
    }

    /// Returns the opt-out annotation of an object, if any.
    pub fn get(&self, because: OptOutKind, name: &str) -> Option<&OptOut> {
        self.says.get(&(because, name.into()))
    }

    /// Returns all opt-out annotations.
    pub fn all(&self) -> impl Iterator<Item = (OptOutKind, &str, &OptOut)> {
        self.says
            .iter()
            .map(|((because, name), says)| (*because, name.as_str(), says))
    }
}

/// All opt-outs in force. An object is opted out if either its annotation or the configuration says
/// so.
#[derive(Clone, Copy)]
pub struct ActiveOptOuts<'a> {
    cache: &'a Inventory,
    annotated: &'a OptOutAnnotations,
    configured: &'a OptOuts,
}

impl<'a> ActiveOptOuts<'a> {
    /// Combines the opt-outs of the cluster and of the configuration for the objects in the cache.
    pub fn new(
        cache: &'a Inventory,
        annotated: &'a OptOutAnnotations,
        configured: &'a OptOuts,
    ) -> Self {
        Self {
            cache,
            annotated,
            configured,
        }
    }

    /// Returns whether an object is opted out.
    pub fn object(&self, because: OptOutKind, name: &str) -> bool {
        self.configured
            .names(because)
            .is_some_and(|names| names.contains(name))
            || self.annotated.get(because, name).is_some_and(OptOut::holds)
    }

    /// Returns the number of opt-outs of a kind that are in force.
    pub fn count(&self, because: OptOutKind) -> u64 {
        let Some(names) = self.configured.names(because) else {
            return self.configured.nets.len() as u64;
        };
        let said = self
            .annotated
            .all()
            .filter(|(b, name, says)| *b == because && says.holds() && !names.contains(*name));
        (names.len() + said.count()) as u64
    }

    /// Returns the last known CIDRs of the pools that the configuration excludes.
    pub fn configured_pools(&self) -> impl Iterator<Item = (String, IpNet)> {
        let names = self.configured.pools.iter();
        names.filter_map(|name| Some((name.clone(), (*self.annotated.pools.get(name)?)?)))
    }

    /// Returns whether any opted-out pool covers a block, even if the block counts for another pool.
    fn pool(&self, block: IpNet) -> bool {
        let annotated = self
            .annotated
            .all()
            .filter(|(because, _, says)| *because == OptOutKind::Pool && says.holds())
            .map(|(_, name, _)| name);
        let configured = self.configured.pools.iter().map(String::as_str);
        annotated
            .chain(configured)
            .any(|name| match self.current_cidr(name) {
                Some(cidr) => cidr.contains(&block),
                None => self.lost_pool_covers(name, block),
            })
    }

    fn current_cidr(&self, pool: &str) -> Option<IpNet> {
        let (_, _, cidr) = self
            .cache
            .tracker
            .pools()
            .find(|(name, ..)| *name == pool)?;
        cidr
    }

    /// Returns the names of the existing pools that contain a block, which need not exist.
    fn pools_containing(&self, block: IpNet) -> impl Iterator<Item = &'a str> {
        self.cache
            .tracker
            .pools()
            .filter(move |(_, _, cidr)| cidr.is_some_and(|cidr| cidr.contains(&block)))
            .map(|(name, ..)| name)
    }

    fn is_outside_pools(&self, block: IpNet) -> bool {
        self.pools_containing(block).next().is_none()
    }

    /// Returns whether the opt-out of the pool `lost`, whose current CIDR is unknown, covers a block.
    fn lost_pool_covers(&self, lost: &str, block: IpNet) -> bool {
        if self
            .pools_containing(block)
            .any(|pool| is_split_from(pool, lost))
        {
            return true;
        }
        match self.annotated.pools.get(lost) {
            Some(cidr) => cidr.is_some_and(|cidr| cidr.contains(&block)),
            // A pool that this process never saw may be the pool of any block without one.
            None => self.is_outside_pools(block),
        }
    }

    /// Returns whether a node is opted out, also if the plugin calls it by another name.
    fn node(&self, node: NodeId) -> bool {
        let named = |node| self.object(OptOutKind::Node, self.cache.node_text(node));
        let any = || self.count(OptOutKind::Node) > 0;
        named(node)
            || (self.cache.node(node).is_absent()
                && any()
                && self.cache.aliased_node(node).is_some_and(named))
    }

    /// Returns the opt-out that keeps an allocation, if any.
    pub fn allocation(&self, block: &CachedBlock, slot: &Slot) -> Option<OptOutKind> {
        let namespace = namespace_of(self.cache, slot);
        if self.pool(block.cidr) {
            Some(OptOutKind::Pool)
        } else if namespace.is_some_and(|ns| self.object(OptOutKind::Namespace, ns)) {
            Some(OptOutKind::Namespace)
        } else if slot.node().is_some_and(|node| self.node(node)) {
            Some(OptOutKind::Node)
        } else {
            self.configured
                .cidrs
                .contains(block.ip(slot))
                .then_some(OptOutKind::Cidr)
        }
    }

    /// Returns whether a block is opted out: its addresses are not collected, and the block is not
    /// released.
    pub fn block(&self, block: &CachedBlock) -> bool {
        self.pool(block.cidr) || matches!(block.owner, BlockOwner::Host(node) if self.node(node))
    }

    /// Returns whether objects that refer to these blocks or to this node must not be changed.
    pub fn rows(&self, blocks: &[IpNet], node: Option<&str>) -> bool {
        node.is_some_and(|node| self.object(OptOutKind::Node, node))
            || blocks.iter().any(|cidr| {
                self.pool(*cidr)
                    || self
                        .cache
                        .block_of(*cidr)
                        .is_some_and(|(_, b)| self.block(b))
            })
    }

    /// Returns whether a finding must not be repaired: its objects are opted out, or the repair would
    /// delete a block, or what is left of a lost one, although a pod or node reports one of its
    /// addresses.
    pub fn keeps(&self, finding: &Finding) -> bool {
        let block = finding
            .deleted_block()
            .and_then(|cidr| self.cache.block_of(cidr.net()));
        if block.is_some_and(|(_, block)| self.cache.needs_block(block)) {
            return true;
        }
        let is_needed = |subject| crate::adoption::needs_rows(self.cache, subject);
        if finding.subject.as_ref().is_some_and(is_needed) {
            return true;
        }
        match finding.subject.as_ref().map(|subject| &subject.row) {
            None => false,
            // The cache does not have a half-deleted block.
            Some(SubjectRow::Block(cidr))
                if finding.kind == FindingKind::HalfDeleted
                    && is_lost_in_use(self.cache, *cidr) =>
            {
                true
            }
            Some(SubjectRow::Affinity(Owner::Host(node), cidr)) => {
                self.rows(&[cidr.net()], Some(node))
            }
            Some(SubjectRow::Block(cidr) | SubjectRow::Affinity(_, cidr)) => {
                self.rows(&[cidr.net()], None)
            }
            Some(SubjectRow::Handle(_, blocks)) => {
                let blocks: Vec<IpNet> = blocks.iter().map(|block| block.net()).collect();
                self.rows(&blocks, None)
            }
        }
    }

    /// Returns whether anything of a departed node is opted out.
    pub fn touches(&self, node: NodeId) -> bool {
        self.node(node)
            || self
                .cache
                .allocations_of(node)
                .any(|(_, block, slot)| self.allocation(block, slot).is_some())
            || self
                .cache
                .owned_blocks(node)
                .any(|(_, id)| self.cache.block(id).is_some_and(|b| self.block(b)))
            || self.cache.rows(node).any(|(cidr, _)| self.pool(cidr))
    }
}
