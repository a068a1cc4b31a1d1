//! Judges entries of the configuration by what they keep. An entry outlives its object on purpose,
//! so one that matches no object may be the only thing that keeps an address.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::net::IpAddr;

use ipam_accounting::Inventory;
use ipam_accounting::plural::quantity;
use ipam_accounting::set::overlap;
use ipnet::IpNet;

use super::review::Unmatched;
use super::{ActiveOptOuts, OptOutKind, OptOutReview, OptOutWarning, namespace_of};

/// Maximum number of addresses, and of blocks, that a description names.
const NAMED: usize = 3;

/// What the opt-outs that match no object do.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct OptOutEffects {
    /// Entries, labels and annotations that keep nothing.
    pub ineffective: Vec<OptOutWarning>,
    /// Entries that keep something, although they match no object.
    pub keeping: Vec<KeepingEntry>,
}

/// An entry of the configuration that matches no object, and still keeps addresses or blocks.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeepingEntry {
    /// The key and the entry, which stay the same while the description changes.
    pub entry: String,
    /// Whether the entry certainly means what it keeps. Otherwise it may be a mistake.
    pub is_certain: bool,
    /// Description of the entry and of what it keeps.
    pub text: String,
}

impl OptOutEffects {
    /// Judges the opt-outs. The cache of `opt_outs` must have all blocks.
    pub fn judge(review: &OptOutReview, opt_outs: &ActiveOptOuts<'_>) -> Self {
        let unmatched = review.unmatched(opt_outs.configured);
        let mut of_namespaces = kept_by_namespaces(opt_outs.cache, &unmatched);
        let mut effects = Self::default();
        for entry in unmatched {
            let kept = match entry {
                Unmatched::Name(OptOutKind::Pool, name) => kept_by_pool(opt_outs, name),
                Unmatched::Name(OptOutKind::Node, name) => kept_by_node(opt_outs.cache, name),
                Unmatched::Name(_, name) => of_namespaces.remove(name).unwrap_or_default(),
                Unmatched::Cidr(net) => kept_by_cidr(opt_outs.cache, net),
            };
            match describe(opt_outs.cache, entry, &kept) {
                Some(keeping) => effects.keeping.push(keeping),
                None => effects.ineffective.push(entry.warning()),
            }
        }
        effects.ineffective.extend(review.stray_warnings());
        effects
    }

    /// Returns the descriptions that a user should act on.
    pub fn warnings(&self) -> impl Iterator<Item = &str> {
        let doubtful = self.keeping.iter().filter(|entry| !entry.is_certain);
        let ineffective = self.ineffective.iter().map(|warning| warning.text.as_str());
        ineffective.chain(doubtful.map(|entry| entry.text.as_str()))
    }

    /// Returns the descriptions of the entries that work as intended.
    pub fn notes(&self) -> impl Iterator<Item = &str> {
        let certain = self.keeping.iter().filter(|entry| entry.is_certain);
        certain.map(|entry| entry.text.as_str())
    }
}

/// What one entry excludes from releases.
#[derive(Debug, Default)]
struct Kept {
    addresses: BTreeSet<IpAddr>,
    /// Blocks, including those of which only an affinity exists.
    blocks: BTreeSet<IpNet>,
    /// Whether a block is kept only because the CIDR of the pool is unknown.
    is_guessed: bool,
}

impl Kept {
    /// Returns the description; `None` if nothing is kept.
    fn text(&self) -> Option<String> {
        let addresses = counted(&self.addresses, "address", "addresses");
        let blocks = counted(&self.blocks, "block", "blocks");
        match (addresses, blocks) {
            (Some(addresses), Some(blocks)) => Some(format!("{addresses} and {blocks}")),
            (addresses, blocks) => addresses.or(blocks),
        }
    }
}

/// Returns the number of items with the first of them; `None` if there are none.
fn counted(items: &BTreeSet<impl Display>, one: &str, many: &str) -> Option<String> {
    if items.is_empty() {
        return None;
    }
    let mut named: Vec<String> = items.iter().take(NAMED).map(ToString::to_string).collect();
    if items.len() > NAMED {
        named.push("...".into());
    }
    let count = quantity(items.len(), one, many);
    Some(format!("{count} ({})", named.join(", ")))
}

/// Describes what an entry keeps; `None` if it is certain to keep nothing.
fn describe(cache: &Inventory, entry: Unmatched<'_>, kept: &Kept) -> Option<KeepingEntry> {
    let what = kept.text();
    let effect = match &what {
        Some(what) if kept.is_guessed => format!(
            "and its CIDR is unknown, so the entry protects everything outside the pools, which is \
             {what}. If these do not belong to that pool, correct the entry so that their leaks \
             can be released"
        ),
        Some(what) => format!(
            "but still protects {what}. If you remove the entry, leaks there can be released"
        ),
        None if has_undecodable_block(cache) => {
            "but may protect addresses in a block that cannot be decoded".into()
        }
        None => return None,
    };
    Some(KeepingEntry {
        entry: entry.label(),
        is_certain: what.is_some() && !kept.is_guessed,
        text: format!("{}, {effect}", entry.warning().text),
    })
}

fn has_undecodable_block(cache: &Inventory) -> bool {
    let is_missing = |cidr: &IpNet| cache.block_of(*cidr).is_none();
    cache.holds.all_blocks || cache.holds.blocks.iter().any(is_missing)
}

fn kept_by_pool(opt_outs: &ActiveOptOuts<'_>, name: &str) -> Kept {
    let cache = opt_outs.cache;
    let rows = cache.concerned_nodes().flat_map(|node| cache.rows(node));
    let blocks = cache.blocks().map(|(_, block)| block.cidr);
    let mut kept = Kept::default();
    for cidr in blocks.chain(rows.map(|(cidr, _)| cidr)) {
        if !opt_outs.lost_pool_covers(name, cidr) {
            continue;
        }
        kept.is_guessed |=
            opt_outs.is_outside_pools(cidr) && !opt_outs.annotated.pools.contains_key(name);
        kept.blocks.insert(cidr);
        if let Some((_, block)) = cache.block_of(cidr) {
            kept.addresses
                .extend(block.slots.iter().map(|slot| block.ip(slot)));
        }
    }
    kept
}

fn kept_by_node(cache: &Inventory, name: &str) -> Kept {
    let Some(node) = cache.node_id(name) else {
        return Kept::default();
    };
    let allocations = cache.allocations_of(node);
    let blocks = cache.owned_blocks(node).map(|(cidr, _)| cidr);
    let rows = cache.rows(node).map(|(cidr, _)| cidr);
    Kept {
        addresses: allocations.map(|(_, block, slot)| block.ip(slot)).collect(),
        blocks: blocks.chain(rows).collect(),
        is_guessed: false,
    }
}

/// Returns what each of the unmatched namespaces keeps, from one scan of all allocations.
fn kept_by_namespaces<'a>(
    cache: &Inventory,
    unmatched: &[Unmatched<'a>],
) -> BTreeMap<&'a str, Kept> {
    let mut namespaces = BTreeMap::new();
    for entry in unmatched {
        if let Unmatched::Name(OptOutKind::Namespace, name) = entry {
            namespaces.insert(*name, Kept::default());
        }
    }
    if namespaces.is_empty() {
        return namespaces;
    }
    for (_, block) in cache.blocks() {
        for slot in &block.slots {
            if let Some(kept) = namespace_of(cache, slot).and_then(|ns| namespaces.get_mut(ns)) {
                kept.addresses.insert(block.ip(slot));
            }
        }
    }
    namespaces
}

fn kept_by_cidr(cache: &Inventory, net: IpNet) -> Kept {
    let blocks = cache.blocks().filter(|(_, block)| overlap(block.cidr, net));
    let addresses = blocks.flat_map(|(_, block)| block.slots.iter().map(|slot| block.ip(slot)));
    Kept {
        addresses: addresses.filter(|ip| net.contains(ip)).collect(),
        ..Kept::default()
    }
}
