//! Computes the detailed gauges of the cluster from the current state, at every publication.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use ipam::model::{Config, Pool};
use ipam::pools::{Family, enabled};
use ipam::store::Row;
use ipam_accounting::facts::NodeId;
use ipam_accounting::inventory::{BlockOwner, CachedBlock, NO_POOL, Slot};
use ipam_accounting::schedule::{HeldBy, LeakState, Member, NodeState, departed};
use ipam_accounting::tracker::{Counts, PoolId};
use ipam_accounting::{Evidence as _, Inventory, Time, Verdict, VerdictKind, judge};
use ipam_diagnosis::used_without_pool;
use ipam_inspect::block_limit::nodes_at_limit;
use ipam_inspect::empty_blocks::{Kept, affinities_without_block, obstacle, obstacle_of_affinity};
use ipam_inspect::release_rules::AnyLeakState;
use ipam_metrics::{Samples, further as series};
use ipnet::IpNet;

use crate::clocks::Now;
use crate::observe::census::Census;
use crate::observe::departed::DepartedState;
use crate::plan::brake::is_counted_by_brake;
use crate::state::brake::BrakeState;
use crate::state::ledger::{LeakEntry, Ledger};
use crate::state::opt_outs::{ActiveOptOuts, OptOutKind};
use crate::state::policy::{Mode, Policy};
use crate::state::view::View;

/// Address families, with their label values in metrics.
pub const FAMILIES: [(Family, &str); 2] = [(Family::V4, "4"), (Family::V6, "6")];

/// Totals over the blocks of a pool.
#[derive(Clone, Copy, Debug, Default)]
pub struct InBlocks {
    /// Number of blocks.
    pub blocks: u64,
    /// Number of blocks that belong to a node and have no allocated address.
    pub empty: u64,
    /// Number of addresses in their cooldown.
    pub cooling: u64,
}

/// The state from which gauges are computed.
pub struct Gauges<'a> {
    /// Cached cluster state.
    pub view: &'a View,
    /// Timers and other state that the operator remembers between passes.
    pub ledger: &'a Ledger,
    /// Effective policy.
    pub policy: &'a Policy,
    /// Current time.
    pub now: Now,
    /// Computed once, and shared by gauges and events.
    pools: OnceCell<Vec<(&'a str, PoolId, Counts)>>,
    departed: OnceCell<Vec<(NodeId, DepartedState)>>,
}

impl<'a> Gauges<'a> {
    /// Creates the gauges; each value is computed when first needed.
    pub fn new(view: &'a View, ledger: &'a Ledger, policy: &'a Policy, now: Now) -> Self {
        Self {
            view,
            ledger,
            policy,
            now,
            pools: OnceCell::new(),
            departed: OnceCell::new(),
        }
    }

    /// Returns the address counts of every pool.
    pub fn pool_counts(&self) -> &[(&'a str, PoolId, Counts)] {
        let tracker = &self.view.cache.tracker;
        self.pools.get_or_init(|| {
            tracker
                .pools()
                .map(|(name, id, _)| (name, id, tracker.pool_counts(id)))
                .collect()
        })
    }

    /// Returns the departed nodes that are not cleaned up yet, with their states.
    pub fn departed(&self) -> &[(NodeId, DepartedState)] {
        let with_state = |node| {
            let (state, _) = self.state_by_addresses(node);
            (node, self.after_departure(node, state))
        };
        self.departed
            .get_or_init(|| self.departed_nodes().map(with_state).collect())
    }

    /// Takes the states of the departed nodes from a census, which saves judging all of them.
    pub(super) fn with_departed_of(mut self, census: &mut Census) -> Self {
        self.departed = census.departed(&self).into();
        self
    }

    /// Returns the departed nodes that are not cleaned up yet.
    pub(super) fn departed_nodes(&self) -> impl Iterator<Item = NodeId> {
        let cache = &self.view.cache;
        let nodes = cache.concerned_nodes();
        nodes.filter(|node| cache.node(*node).is_absent() && !only_serves_others(cache, *node))
    }

    fn opt_outs(&self) -> ActiveOptOuts<'_> {
        ActiveOptOuts::new(
            &self.view.cache,
            &self.view.annotated,
            &self.policy.opt_outs,
        )
    }

    /// Returns the totals over the blocks of each pool, by pool name; blocks without a pool are
    /// listed under [`NO_POOL`].
    pub fn in_blocks(&self) -> BTreeMap<&'a str, InBlocks> {
        let cache = &self.view.cache;
        let mut pools: BTreeMap<&str, InBlocks> = BTreeMap::new();
        for (_, block) in cache.blocks() {
            let pool = pools.entry(cache.pool_text(block.cidr)).or_default();
            pool.blocks += 1;
            pool.empty += u64::from(matches!(block.owner, BlockOwner::Host(_)) && block.is_empty());
            pool.cooling += u64::from(block.cooling);
        }
        pools
    }

    /// Returns the state of a known leak.
    pub fn state(&self, block: &CachedBlock, slot: &Slot, entry: &LeakEntry) -> AnyLeakState {
        if self.opt_outs().allocation(block, slot).is_some() {
            return LeakState::OptedOut.into();
        }
        if let Some(obstacle) = entry.held {
            return obstacle.state(entry.wait);
        }
        let limits = &self.policy.limits;
        let state = match limits.leak_state(entry.wait, entry.since, self.now.steady) {
            LeakState::Due if self.policy.mode == Mode::Audit => LeakState::Audit,
            LeakState::Due if self.policy.paused => LeakState::Paused,
            LeakState::Due
                if self.ledger.brake.state() == BrakeState::Engaged
                    && is_counted_by_brake(self.view, self.ledger, slot) =>
            {
                LeakState::Brake
            }
            state => state,
        };
        state.into()
    }

    /// Returns the samples of all gauges.
    pub fn samples(&self, config: &Config, census: &Census) -> Samples {
        let mut out = Samples::default();
        self.add_pools(config, &mut out);
        self.add_deleted_pools(&mut out);
        self.add_leaks(census, &mut out);
        self.add_departed_nodes(&mut out);
        out.set(
            &series::GRACE,
            &[],
            self.policy.limits.grace.as_seconds_f64(),
        );
        for kind in OptOutKind::ALL {
            out.count(
                &series::OPT_OUTS,
                &[kind.as_str()],
                self.opt_outs().count(kind),
            );
        }
        out.set(&series::BRAKE_SHARE, &[], self.brake_share());
        out
    }

    /// Returns the share of addresses that the circuit breaker compares with its limit. The share
    /// is computed in every mode, so that audit mode shows what enforce mode would do.
    fn brake_share(&self) -> f64 {
        let mut counted = self.ledger.brake.counted;
        if counted.due + counted.released == 0 {
            return 0.0;
        }
        counted.total = self.ledger.tally.sum().total;
        counted.share()
    }

    fn add_pools(&self, config: &Config, out: &mut Samples) {
        let tracker = &self.view.cache.tracker;
        let rows: Vec<Row<ipam::model::PoolKind>> = self.view.pools().cloned().collect();
        let open: Vec<_> = [Family::V4, Family::V6]
            .into_iter()
            .flat_map(|family| enabled(&rows, family))
            .collect();
        // Unlike the counts, the rows include terminating pools.
        for row in &rows {
            let is_open = open.iter().any(|pool| pool.name == row.key);
            out.count(&series::POOL_ALLOCATABLE, &[&row.key], is_open);
        }
        let in_blocks = self.in_blocks();
        for (name, id, counts) in self.pool_counts().iter().copied() {
            let Some(pool) = rows.iter().find(|r| r.key == name).map(|r| &r.value) else {
                continue;
            };
            let blocks = in_blocks.get(name).copied().unwrap_or_default();
            let labels = pool_info_labels(name, pool);
            out.set(
                &series::POOL_INFO,
                &labels.each_ref().map(String::as_str),
                1.0,
            );
            out.set(&series::POOL_AVAILABLE, &[name], counts.available as f64);
            out.set(
                &series::POOL_CLAIMED_AVAILABLE,
                &[name],
                tracker.claimed_available(id) as f64,
            );
            out.set(
                &series::POOL_UNCLAIMED,
                &[name],
                tracker.blocks_unclaimed(id, pool.block_size) as f64,
            );
            out.count(&series::POOL_EMPTY, &[name], blocks.empty);
            out.count(&series::COOLING, &[name], blocks.cooling);
        }
        if let Some(pool) = in_blocks.get(NO_POOL).filter(|pool| pool.cooling > 0) {
            out.count(&series::COOLING, &[NO_POOL], pool.cooling);
        }
        for (family, version) in FAMILIES {
            out.count(
                &series::AT_LIMIT,
                &[version],
                self.at_limit(config, family).len() as u64,
            );
        }
    }

    fn add_deleted_pools(&self, out: &mut Samples) {
        let cache = &self.view.cache;
        if cache.holds.unknown_pools || self.view.missing.pools {
            return;
        }
        for (family, version) in FAMILIES {
            let addresses = used_without_pool(cache, self.view.pools(), family).count() as u64;
            out.count(&series::USED_WITHOUT_POOL, &[version], addresses);
        }
    }

    /// Returns the live nodes that may not claim another block of a family for ordinary workloads,
    /// each with its number of blocks.
    pub fn at_limit(&self, config: &Config, family: Family) -> Vec<(NodeId, u64)> {
        let rows: Vec<Row<ipam::model::PoolKind>> = self.view.pools().cloned().collect();
        let namespaces = &self.view.named_pools.namespace_labels;
        nodes_at_limit(&self.view.cache, &rows, namespaces, config, family)
    }

    fn add_leaks(&self, census: &Census, out: &mut Samples) {
        for (pool, _, _) in self.view.cache.tracker.pools() {
            for state in AnyLeakState::all() {
                out.set(&series::LEAKS, &[pool, state.as_str()], 0.0);
            }
            out.set(&series::OLDEST, &[pool], 0.0);
        }
        for (pool, leaks) in &census.pools {
            for (state, count) in &leaks.states {
                out.count(&series::LEAKS, &[pool, state.as_str()], *count);
            }
            if let Some((since, _)) = leaks.waiting_since.first_key_value() {
                let age = self.now.steady - *since;
                out.set(&series::OLDEST, &[pool], age.as_seconds_f64());
            }
        }
        for by in [HeldBy::InUse, HeldBy::Unknown, HeldBy::OptedOut] {
            let reason = held_label(by);
            let handles = census.held.get(reason).map_or(0, BTreeMap::len);
            out.count(&series::HELD_HANDLES, &[reason], handles as u64);
        }
    }

    fn add_departed_nodes(&self, out: &mut Samples) {
        for state in DepartedState::ALL {
            out.set(&series::DEPARTED, &[state.as_str()], 0.0);
        }
        for (_, state) in self.departed() {
            out.add(&series::DEPARTED, &[state.as_str()], 1.0);
        }
    }

    /// Returns the state of a departed node whose addresses and blocks are in `state`.
    pub(super) fn after_departure(&self, node: NodeId, state: DepartedState) -> DepartedState {
        let cache = &self.view.cache;
        let departures = &self.ledger.departures;
        let ends = departures.wait_ends(cache.node_text(node), self.policy.limits.grace);
        let is_waiting = ends.is_some_and(|end| self.now.steady < end);
        let may_be_hidden = !matches!(state, DepartedState::OptedOut | DepartedState::Grace);
        // Addresses whose cooldown has ended also stay until the operator writes their block.
        let needs_write = matches!(state, DepartedState::Due | DepartedState::Cooling);
        // A node that is only another name of an existing one is kept by the addresses in use.
        if is_waiting && may_be_hidden && cache.aliased_node(node).is_none() {
            DepartedState::Grace
        } else if needs_write && self.policy.mode == Mode::Audit {
            DepartedState::Audit
        } else if needs_write && self.policy.paused {
            DepartedState::Paused
        } else {
            state
        }
    }

    /// Returns what the addresses and blocks of a departed node say about it, and when that
    /// changes by the passage of time.
    pub(super) fn state_by_addresses(&self, node: NodeId) -> (DepartedState, Option<Time>) {
        let cache = &self.view.cache;
        if self.opt_outs().touches(node) {
            return (DepartedState::OptedOut, None);
        }
        let members = cache
            .allocations_of(node)
            .map(|(_, block, slot)| self.member(block, slot));
        let is_in_use = |(_, block, slot)| {
            let verdict = judge(&cache.allocation(block, slot), cache);
            matches!(verdict, Verdict::InUse(_))
        };
        let cools = |(_, id)| cache.block(id).is_some_and(|b| b.cooling > 0);
        match departed(members, &self.policy.limits, self.now.steady) {
            NodeState::Occupied if cache.allocations_of(node).any(is_in_use) => {
                (DepartedState::InUse, None)
            }
            NodeState::Occupied => (DepartedState::Unknown, None),
            NodeState::Waits(end) => (DepartedState::Grace, end),
            NodeState::Ready if cache.owned_blocks(node).any(cools) => {
                (DepartedState::Cooling, None)
            }
            NodeState::Ready => (DepartedState::Due, None),
        }
    }

    fn member(&self, block: &CachedBlock, slot: &Slot) -> Member {
        let entry = self.ledger.leak(block.cidr, slot.ordinal);
        let member =
            self.view
                .cache
                .member(block, slot, entry.map_or(self.now.steady, |e| e.since));
        Member {
            wait: entry.map_or(member.wait, |e| e.wait),
            ..member
        }
    }
}

/// Returns whether all that remains of a departed node are blocks whose addresses are used
/// elsewhere. Nothing is to be cleaned up for as long as those addresses live.
fn only_serves_others(cache: &Inventory, node: NodeId) -> bool {
    let is_used = |kept| matches!(kept, Some(Kept::Allocated | Kept::Reported));
    let mut blocks = cache
        .owned_blocks(node)
        .filter_map(|(_, id)| cache.block(id));
    cache.allocations_of(node).next().is_none()
        && blocks.all(|block| is_used(obstacle(cache, block)))
        && affinities_without_block(cache, node)
            .all(|(cidr, _)| is_used(obstacle_of_affinity(cache, cidr)))
}

/// Returns the metric label of the reason for which a handle is kept.
pub(super) fn held_label(by: HeldBy) -> &'static str {
    match by {
        HeldBy::InUse | HeldBy::OtherBlock => VerdictKind::InUse.as_str(),
        HeldBy::Unknown | HeldBy::BadObject => VerdictKind::Unknown.as_str(),
        HeldBy::OptedOut => LeakState::OptedOut.as_str(),
    }
}

/// Returns the label values of the series that describes a pool.
fn pool_info_labels(name: &str, pool: &Pool) -> [String; 6] {
    let cidr = pool.cidr.as_ref().ok().copied();
    let mut uses = pool.allowed_uses.clone();
    uses.sort();
    let version = match cidr {
        Some(IpNet::V4(_)) => "4",
        Some(IpNet::V6(_)) => "6",
        None => "",
    };
    let mode = if pool.manual { "Manual" } else { "Automatic" };
    [
        name.into(),
        cidr.map_or_else(String::new, |c| c.to_string()),
        version.into(),
        pool.block_size.to_string(),
        uses.join(","),
        mode.into(),
    ]
}
