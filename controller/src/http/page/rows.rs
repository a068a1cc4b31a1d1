//! Data rows that the pages list.

use std::collections::BTreeMap;
use std::net::IpAddr;

use chrono::TimeDelta;
use ipam::pools::PoolState;
use ipam_accounting::Time;
use ipam_accounting::inventory::{AllocRef, BlockOwner, CachedBlock, Slot};
use ipam_accounting::schedule::LeakState;
use ipam_accounting::tracker::Counts;
use ipam_accounting::{Verdict, judge};
use ipam_inspect::release_rules::{AnyLeakState, Obstacle};
use ipam_objects::text::network;
use ipnet::IpNet;

use crate::clocks::Now;
use crate::observe::gauges::{Gauges, InBlocks};
use crate::observe::room::{Rooms, ShortNodes};
use crate::observe::snapshot::StateSnapshot;
use crate::plan::{Action, Observed, Plan, next_due, plan};

/// A pool.
pub struct PoolView {
    /// Name of the pool.
    pub name: String,
    /// CIDR of the pool.
    pub cidr: String,
    /// Address counts.
    pub counts: Counts,
    /// Available addresses in blocks with an affinity.
    pub claimed_available: u128,
    /// Number of blocks with an affinity.
    pub blocks: u64,
    /// Number of blocks without an affinity.
    pub unclaimed: u128,
    /// Number of leaked addresses. `counts.in_use` does not include them.
    pub leaks: u64,
    /// Whether the assigned share has reached `events.poolNearlyFull`.
    pub nearly_full: bool,
    /// Whether the pool can be used.
    pub state: PoolState,
    /// Numbers of its nodes that are low on room, and that have none; `None` if unknown.
    pub(crate) short: Option<ShortNodes>,
}

impl PoolView {
    /// Returns the share of usable addresses that is taken; 0 for a pool without usable addresses.
    pub fn fill(&self) -> f64 {
        self.counts.fill().unwrap_or(0.0)
    }

    /// Returns the share of available addresses that lies in blocks with an affinity.
    pub fn fragmentation(&self) -> f64 {
        if self.counts.available == 0 {
            0.0
        } else {
            self.claimed_available as f64 / self.counts.available as f64
        }
    }
}

/// A block.
pub struct BlockView {
    /// CIDR of the block.
    pub cidr: IpNet,
    /// Name of the pool.
    pub pool: String,
    /// Node that the block belongs to, if any.
    pub node: Option<String>,
    /// Address counts.
    pub counts: Counts,
    /// Number of leaked addresses in the block. `counts.in_use` does not include them.
    pub leaks: usize,
}

impl BlockView {
    /// Returns the share of addresses that is in use.
    pub fn share(&self) -> f64 {
        self.counts.in_use as f64 / (self.counts.capacity as f64).max(1.0)
    }

    /// Returns the name of the node that the block belongs to, or `no node`.
    pub fn owner(&self) -> &str {
        self.node.as_deref().unwrap_or("no node")
    }
}

/// An allocated address.
pub struct AddressView {
    /// The address.
    pub ip: IpAddr,
    /// Name of the pool.
    pub pool: String,
    /// Owner of the allocation.
    pub owner: String,
    /// Node named by the attributes of the allocation.
    pub node: String,
    /// Verdict on the allocation.
    pub verdict: Verdict,
    /// State of a leak; `None` if the address is not known to be leaked.
    pub state: Option<AnyLeakState>,
    /// Time at which the leak was first observed, by the steady clock.
    pub since: Option<Time>,
    /// Time at which the release is due.
    pub due: Option<Time>,
    /// Reason for which a leaked address is kept; `None` if it is not held back.
    pub held: Option<Obstacle>,
}

/// How a name matches a search text.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Match {
    /// The name contains the text.
    Partial,
    /// The name is the text.
    Exact,
}

impl StateSnapshot<'_> {
    /// Returns all pools, sorted by name.
    pub fn pools(&self) -> Vec<PoolView> {
        let cache = &self.view.cache;
        let gauges = self.gauges();
        let in_blocks = gauges.in_blocks();
        let mut leaks: BTreeMap<&str, u64> = BTreeMap::new();
        for (block, _, _) in self.ledger.leaks() {
            *leaks.entry(cache.pool_text(block)).or_default() += 1;
        }
        let all: Vec<_> = self.view.pools().cloned().collect();
        let rooms = Rooms::count(self);
        let mut rows: Vec<PoolView> = Vec::new();
        for (name, id, mut counts) in gauges.pool_counts().iter().copied() {
            let Some(pool) = self.view.pools().find(|p| p.key == name) else {
                continue;
            };
            let cidr = pool
                .value
                .cidr
                .as_ref()
                .map_or_else(|_| "invalid".into(), ToString::to_string);
            let unclaimed = cache.tracker.blocks_unclaimed(id, pool.value.block_size);
            let InBlocks { blocks, .. } = in_blocks.get(name).copied().unwrap_or_default();
            let leaks = leaks.get(name).copied().unwrap_or(0);
            let nearly_full = counts.fill().is_some_and(|fill| fill >= self.nearly_full);
            counts.in_use = counts.in_use.saturating_sub(leaks.into());
            rows.push(PoolView {
                name: name.into(),
                cidr,
                counts,
                claimed_available: cache.tracker.claimed_available(id),
                blocks,
                unclaimed,
                leaks,
                nearly_full,
                state: PoolState::of(&all, name),
                short: rooms.as_ref().map(|rooms| rooms.short_in(name)),
            });
        }
        rows.sort_by(|a, b| a.name.cmp(&b.name));
        rows
    }

    /// Returns the row of a block.
    pub fn block(&self, block: &CachedBlock) -> BlockView {
        let cache = &self.view.cache;
        let leaks = self.ledger.leaks_in(block.cidr);
        let mut counts = cache.tracker.block_counts(block.cidr).unwrap_or_default();
        counts.in_use = counts.in_use.saturating_sub(leaks as u128);
        BlockView {
            cidr: block.cidr,
            pool: self.view.cache.pool_text(block.cidr).into(),
            node: if let BlockOwner::Host(node) = block.owner {
                Some(cache.node_text(node).into())
            } else {
                None
            },
            counts,
            leaks,
        }
    }

    /// Returns the blocks of a pool or node, or all blocks, sorted by CIDR.
    pub fn blocks(&self, pool: Option<&str>, node: Option<&str>) -> Vec<BlockView> {
        let wanted = |r: &BlockView| {
            pool.is_none_or(|p| p == r.pool) && node.is_none_or(|n| r.node.as_deref() == Some(n))
        };
        let all = self.view.cache.blocks().map(|(_, b)| self.block(b));
        all.filter(wanted).collect()
    }

    /// Returns the row of an allocated address.
    fn address(&self, gauges: &Gauges<'_>, block: &CachedBlock, slot: &Slot) -> AddressView {
        let cache = &self.view.cache;
        let entry = self.ledger.leak(block.cidr, slot.ordinal);
        AddressView {
            ip: block.ip(slot),
            pool: self.view.cache.pool_text(block.cidr).into(),
            owner: cache.owner_text(slot).unwrap_or_default(),
            node: slot
                .node()
                .map_or_else(String::new, |n| cache.node_text(n).into()),
            verdict: judge(&cache.allocation(block, slot), cache),
            state: entry.map(|e| gauges.state(block, slot, e)),
            since: entry.map(|e| e.since),
            due: entry.and_then(|e| self.policy.limits.due(e.wait, e.since)),
            held: entry.and_then(|e| e.held),
        }
    }

    /// Returns the row of an allocation, if it exists.
    pub fn one(&self, at: AllocRef) -> Option<AddressView> {
        self.view
            .cache
            .slot(at)
            .map(|(block, slot)| self.address(&self.gauges(), block, slot))
    }

    /// Returns the allocated addresses of a block, in order.
    pub fn addresses(&self, block: &CachedBlock) -> Vec<AddressView> {
        let gauges = self.gauges();
        block
            .slots
            .iter()
            .map(|slot| self.address(&gauges, block, slot))
            .collect()
    }

    /// Returns at most `most` known leaks, in the order in which they are due; those that are held
    /// back come last.
    pub fn leaks(&self, most: usize) -> Vec<AddressView> {
        let gauges = self.gauges();
        let mut all: Vec<_> = self
            .leaked()
            .map(|(block, slot, e)| {
                let due = self.policy.limits.due(e.wait, e.since);
                let order = (
                    e.held.is_some(),
                    due.is_none(),
                    due,
                    block.cidr,
                    slot.ordinal,
                );
                (order, (block, slot))
            })
            .collect();
        all.sort_unstable_by_key(|(order, _)| *order);
        all.into_iter()
            .take(most)
            .map(|(_, (block, slot))| self.address(&gauges, block, slot))
            .collect()
    }

    /// Returns the allocated addresses of pods on a node and of the node itself, including those in
    /// blocks of other nodes.
    pub fn addresses_of_node(&self, node: &str) -> Vec<AddressView> {
        let cache = &self.view.cache;
        let gauges = self.gauges();
        let of_node = cache.node_id(node).into_iter();
        let mut rows: Vec<AddressView> = of_node
            .flat_map(|id| cache.allocations_of(id))
            .map(|(_, block, slot)| self.address(&gauges, block, slot))
            .collect();
        rows.sort_by_key(|row| row.ip);
        rows
    }

    /// Returns the first `most` addresses in a prefix, or with this owner, pod, node or handle. If
    /// there are none, a part of such a name is sufficient.
    pub fn search(&self, q: &str, most: usize) -> Vec<AddressView> {
        let net = prefix(q);
        let blocks = self.view.cache.blocks();
        let all = blocks.flat_map(|(_, b)| b.slots.iter().map(move |slot| (b, slot)));
        let mut exact = Vec::new();
        let mut partial = Vec::new();
        for (block, slot) in all {
            let found = match net {
                Some(net) => net.contains(&block.ip(slot)).then_some(Match::Exact),
                None => self.match_names(slot, q),
            };
            match found {
                Some(Match::Exact) => exact.push((block, slot)),
                Some(Match::Partial) if partial.len() < most => partial.push((block, slot)),
                _ => {}
            }
            if exact.len() == most {
                break;
            }
        }
        let found = if exact.is_empty() { partial } else { exact };
        let gauges = self.gauges();
        found
            .into_iter()
            .map(|(block, slot)| self.address(&gauges, block, slot))
            .collect()
    }

    /// Compares a search text with the names of the owner, node and handle of an allocation. The
    /// name of a pod matches without its namespace.
    fn match_names(&self, slot: &Slot, q: &str) -> Option<Match> {
        let cache = &self.view.cache;
        let matches = |name: &str| {
            if !name.contains(q) {
                None
            } else if name == q || name.rsplit('/').next() == Some(q) {
                Some(Match::Exact)
            } else {
                Some(Match::Partial)
            }
        };
        let names = [
            slot.node().and_then(|n| matches(cache.node_text(n))),
            slot.handle().and_then(|h| matches(cache.handle_text(h))),
            cache.owner_text(slot).and_then(|owner| matches(&owner)),
        ];
        names.into_iter().flatten().max()
    }

    /// Returns the number of addresses whose release the circuit breaker holds back, by pool and
    /// reason.
    pub fn braked(&self) -> BTreeMap<(&str, &'static str), u64> {
        let cache = &self.view.cache;
        let gauges = self.gauges();
        let mut braked = BTreeMap::new();
        for (block, slot, entry) in self.leaked() {
            if gauges.state(block, slot, entry) == LeakState::Brake {
                let key = (cache.pool_text(block.cidr), entry.leak.reason());
                *braked.entry(key).or_default() += 1;
            }
        }
        braked
    }

    /// Returns the plan of the next pass and its time. What the pass
    /// would remember is discarded. Pods whose deletion ends until then are not yet finished in the
    /// plan.
    pub fn next_plan(&self) -> Option<(Time, Plan)> {
        let config = self.view.gate().ok()?;
        let at = next_due(self.view, self.ledger, self.now, self.policy)?.max(self.now.steady);
        let now = Now {
            steady: at,
            wall: self.now.wall(at),
        };
        let (plan, _) = plan(
            self.view,
            self.ledger,
            Default::default(),
            now,
            self.policy,
            &config,
        );
        Some((at, plan))
    }
}

/// Returns the prefix that a search text names: a CIDR, or the first octets of an IPv4 address.
pub(super) fn prefix(q: &str) -> Option<IpNet> {
    let first_octets = q.strip_prefix("::ffff:").unwrap_or(q);
    let octets: Vec<&str> = first_octets.trim_end_matches('.').split('.').collect();
    if q.contains('.') && octets.len() < 4 && !q.contains('/') {
        let missing = ".0".repeat(4 - octets.len());
        return format!("{}{missing}/{}", octets.join("."), 8 * octets.len())
            .parse()
            .ok();
    }
    if q.contains('/') { network(q) } else { None }
}

/// A planned action in words.
pub(super) struct ActionDescription {
    /// What is done.
    pub what: &'static str,
    /// The addresses, block or node concerned.
    pub object: String,
    /// Reason for the action.
    pub why: &'static str,
}

/// Describes an action.
pub(super) fn describe(action: &Action) -> ActionDescription {
    match action {
        Action::Release(members) => {
            let ips: Vec<String> = members.iter().map(|m| m.ip.to_string()).collect();
            ActionDescription {
                what: "release addresses",
                object: ips.join(", "),
                why: members.first().map_or("", |m| m.leak.reason()),
            }
        }
        Action::CollectCold(block) => ActionDescription {
            what: "free addresses after cooldown",
            object: block.to_string(),
            why: "cooldown has ended",
        },
        Action::ReleaseBlock {
            node,
            block,
            observed: Observed::RowOnly { .. },
            ..
        } => ActionDescription {
            what: "delete block affinity",
            object: format!("{block} of {node}"),
            why: "the node does not own the block",
        },
        Action::ReleaseBlock { node, block, .. } => ActionDescription {
            what: "release block",
            object: format!("{block} of {node}"),
            why: "the block is empty",
        },
        Action::ReleaseHost(node) => ActionDescription {
            what: "clean up node",
            object: node.clone(),
            why: "the node was deleted, and all its blocks are released",
        },
    }
}

/// Formats a duration for display, in its two largest units.
pub(super) fn span(span: TimeDelta) -> String {
    let s = span.num_seconds();
    match (s / 86_400, s / 3600 % 24, s / 60 % 60, s % 60) {
        (0, 0, 0, s) => format!("{s} s"),
        (0, 0, m, s) => format!("{m} min {s} s"),
        (0, h, m, _) => format!("{h} h {m} min"),
        (d, h, _, _) => format!("{d} d {h} h"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_texts_that_name_a_prefix() {
        let is = |q: &str| prefix(q).map(|net| net.to_string());
        for (q, net) in [
            ("10.48.7.0/26", "10.48.7.0/26"),
            ("10.48.7", "10.48.7.0/24"),
            ("10.48.", "10.48.0.0/16"),
            ("10.", "10.0.0.0/8"),
            ("fd00::/64", "fd00::/64"),
        ] {
            assert_eq!(is(q).as_deref(), Some(net), "{q}");
        }
        for q in ["10", "node.example", "web-0", "10.300", ""] {
            assert_eq!(is(q), None, "{q}");
        }
    }
}
