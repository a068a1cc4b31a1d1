//! Counts the addresses that the steps of an assignment would find, one request after another.

use std::collections::BTreeMap;
use std::sync::Arc;

use ipam_accounting::set::overlap;
use ipnet::IpNet;

use super::claim::{can_finish, check_limits, free_when_new, interrupted, order};
use super::lists::AssignmentLists;
use super::state::Assignment;
use super::supply::{Amount, Supply, free};
use crate::assign::request::at;
use crate::assign::{AssignmentSnapshot, AutoAssign};
use crate::block_index::BlockIndex;
use crate::capacity::{Limit, NodeRoom, PoolRoom};
use crate::clock::Clock;
use crate::ids::BlockCidr;
use crate::pools::{Enabled, Family, QualifiedPools, Use, certain, deselects, enabled};
use crate::selector::Labels;
use crate::store::Datastore;
use crate::{Error, Ipam};

/// The addresses that a host keeps at the start and at the end of a block.
type Kept = Option<(u32, u32)>;

/// All that the qualification of pools reads of a request and of its node.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Question {
    family: Family,
    intended_use: Use,
    named: Vec<IpNet>,
    namespace: Option<Labels>,
    kept: Kept,
    windows: bool,
    /// For each enabled pool, whether its node selector rejects the node.
    deselected: Vec<bool>,
}

/// The pools of all requests with the same [`Question`].
#[derive(Debug)]
struct Group {
    pools: QualifiedPools,
    supplies: Vec<Arc<Supply>>,
    /// Whether two of the pools overlap, so that they must be counted together.
    overlaps: bool,
    /// Whether a pool that only its selectors keep from the requests has free addresses.
    has_alternative: bool,
}

/// Pools with their block sizes, blocks that are claimed before all others, and what a host keeps.
type SupplyKey = (Vec<(IpNet, u8)>, Vec<BlockCidr>, Kept);

/// The results that are the same for many nodes. Valid for one state of the rows, at one moment.
#[derive(Debug)]
pub(crate) struct SharedCounts {
    /// Enabled pools of IPv4, and of IPv6.
    enabled: [Vec<Enabled>; 2],
    groups: BTreeMap<Question, Group>,
    supplies: BTreeMap<SupplyKey, Arc<Supply>>,
}

impl SharedCounts {
    pub(crate) fn new(snapshot: &AssignmentSnapshot) -> Self {
        let pools = certain(&snapshot.pools);
        Self {
            enabled: [Family::V4, Family::V6].map(|family| enabled(&pools, family)),
            groups: BTreeMap::new(),
            supplies: BTreeMap::new(),
        }
    }

    /// Returns how many lists of pools were qualified, and how many were counted.
    #[cfg(test)]
    pub(crate) fn work(&self) -> (usize, usize) {
        (self.groups.len(), self.supplies.len())
    }
}

fn kept(args: &AutoAssign, family: Family) -> Kept {
    let reserve = args.reserve[at(family)].as_ref();
    reserve.map(|reserve| (reserve.first, reserve.last))
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Begins an assignment that has `blocks` until the caller takes them back.
    pub(super) fn on_paper<'a>(
        &self,
        (args, family): (&'a AutoAssign, Family),
        snapshot: &Arc<AssignmentSnapshot>,
        blocks: &mut BlockIndex,
        pools: QualifiedPools,
    ) -> Assignment<'a> {
        let lists = AssignmentLists {
            blocks: Some(std::mem::take(blocks)),
            ..snapshot.clone().into()
        };
        Assignment::new(args, family, lists, pools, self.collects)
    }

    /// Counts the room for a request. Reads nothing from the store, and leaves `blocks` as they are.
    pub(crate) fn count_node(
        &self,
        (args, family): (&AutoAssign, Family),
        snapshot: &Arc<AssignmentSnapshot>,
        blocks: &mut BlockIndex,
        shared: &mut SharedCounts,
    ) -> Result<NodeRoom, Error> {
        let enabled = shared.enabled[at(family)].iter();
        let question = Question {
            family,
            intended_use: args.intended_use,
            named: args.pools[at(family)].clone(),
            namespace: args.namespace.clone(),
            kept: kept(args, family),
            windows: args.windows,
            deselected: enabled.map(|p| deselects(p, &snapshot.node)).collect(),
        };
        let mut group = match shared.groups.remove(&question) {
            Some(group) => group,
            None => self.group((args, family), snapshot, blocks, shared)?,
        };
        let mut assignment = self.on_paper((args, family), snapshot, blocks, group.pools);
        let begun = finish_claims(&mut assignment);
        let mut room = if group.overlaps && !begun.is_empty() {
            let supply = self.supply(&assignment, &assignment.pools.pools, &begun, shared);
            self.draw(&assignment, &[supply], &begun)
        } else {
            self.draw(&assignment, &group.supplies, &begun)
        };
        if room.limit == Limit::PoolFull && group.has_alternative {
            room.limit = Limit::Selector;
        }
        *blocks = assignment.blocks.unwrap_or_default();
        group.pools = assignment.pools;
        shared.groups.insert(question, group);
        Ok(room)
    }

    /// Qualifies and counts the pools of a request.
    fn group(
        &self,
        (args, family): (&AutoAssign, Family),
        snapshot: &Arc<AssignmentSnapshot>,
        blocks: &mut BlockIndex,
        shared: &mut SharedCounts,
    ) -> Result<Group, Error> {
        let pools = self.qualified(args, family, snapshot)?;
        let assignment = self.on_paper((args, family), snapshot, blocks, pools);
        let pools = &assignment.pools.pools;
        let overlaps = any_overlap(pools);
        let parts = pools.chunks(if overlaps { pools.len() } else { 1 });
        let supplies =
            Vec::from_iter(parts.map(|part| self.supply(&assignment, part, &[], shared)));
        let has_alternative = self.has_alternative(&assignment, shared);
        *blocks = assignment.blocks.unwrap_or_default();
        Ok(Group {
            pools: assignment.pools,
            supplies,
            overlaps,
            has_alternative,
        })
    }

    /// Counts what each enabled pool has for a host without blocks. `args` is a request of one.
    pub(crate) fn count_pools(
        &self,
        args: &AutoAssign,
        snapshot: &Arc<AssignmentSnapshot>,
        blocks: &mut BlockIndex,
        shared: &mut SharedCounts,
    ) -> Vec<PoolRoom> {
        let mut rooms = Vec::new();
        for pool in shared.enabled.concat() {
            let request = (args, Family::of(pool.cidr));
            let assignment = self.on_paper(request, snapshot, blocks, QualifiedPools::default());
            let supply = self.supply(&assignment, std::slice::from_ref(&pool), &[], shared);
            let may_claim =
                assignment.index().unplaced().is_none() && check_limits(&assignment, None).is_ok();
            *blocks = assignment.blocks.unwrap_or_default();
            rooms.push(PoolRoom {
                name: pool.name,
                cidr: pool.cidr,
                block_size: pool.pool.block_size,
                unclaimed: supply.unclaimed.iter().map(|s| s.all.blocks).sum(),
                empty: supply.empty.iter().map(|s| s.all.blocks).sum(),
                free: supply.free(),
                may_claim,
            });
        }
        rooms
    }

    fn supply(
        &self,
        assignment: &Assignment<'_>,
        pools: &[Enabled],
        claimed: &[BlockCidr],
        shared: &mut SharedCounts,
    ) -> Arc<Supply> {
        let sizes = pools.iter().map(|p| (p.cidr, p.pool.block_size)).collect();
        let kept = kept(assignment.args, assignment.family);
        let known = shared.supplies.entry((sizes, claimed.to_vec(), kept));
        let now = self.clock.now();
        let count = || Supply::count(assignment, pools, claimed, self.takes_over, now).into();
        known.or_insert_with(count).clone()
    }

    /// Returns whether a pool that only its selectors keep from a request has free addresses.
    fn has_alternative(&self, assignment: &Assignment<'_>, shared: &mut SharedCounts) -> bool {
        let others = shared.enabled[at(assignment.family)].iter();
        let others = others.filter(|pool| {
            assignment
                .pools
                .is_only_unselected(pool, assignment.args.intended_use)
        });
        let others: Vec<Enabled> = others.cloned().collect();
        (others.chunks(1)).any(|pool| self.supply(assignment, pool, &[], shared).free() > 0)
    }

    /// Follows [`Self::fill`]: the owner's blocks, the claims that it has `begun`, new blocks, empty
    /// blocks of others, and then their free addresses.
    fn draw(
        &self,
        assignment: &Assignment<'_>,
        supplies: &[Arc<Supply>],
        begun: &[BlockCidr],
    ) -> NodeRoom {
        let now = self.clock.now();
        let index = assignment.index();
        let mut mine = index.blocks_of(&assignment.owner).to_vec();
        mine.retain(|cidr| assignment.pools.may_use(*cidr));
        let lendable = supplies.iter().map(|supply| supply.lendable);
        let mut own = 0;
        let mut others = lendable.sum::<u128>();
        for row in mine.iter().filter_map(|cidr| index.get(*cidr)) {
            let free = free(assignment, row, now);
            own += free;
            if supplies.iter().any(|supply| supply.lends(row.key)) {
                others -= free;
            }
        }
        // While a block may be anywhere, nothing is claimed, and so no limit ends an assignment.
        let may_claim = index.unplaced().is_none();
        let allowed = check_limits(assignment, Some(assignment.cap()));
        let most = (allowed.as_ref()).map_or(0, |left| if may_claim { *left as u128 } else { 0 });
        let mut claimed = Amount::default();
        let unclaimed = supplies.iter().flat_map(|s| &s.unclaimed);
        let empty = supplies.iter().flat_map(|s| &s.empty);
        let mut stocks = unclaimed
            .map(|s| (s, begun))
            .chain(empty.map(|s| (s, &*mine)));
        let has_more = stocks.any(|(stock, except)| {
            let start = || order(assignment, &stock.pool, now).start();
            stock.take(start, most - claimed.blocks, except, &mut claimed)
        });
        let is_stopped = may_claim && claimed.blocks == most;
        (begun.iter()).for_each(|cidr| claimed.add(1, free_when_new(assignment, *cidr)));
        let may_borrow = assignment.strict().is_none();
        let borrowable = if may_borrow && !is_stopped { others } else { 0 };
        let total = own + claimed.addresses + borrowable;
        let reserved = supplies.iter().map(|supply| supply.reserved);
        let sizes = (assignment.pools.pools.iter()).map(|pool| pool.pool.block_size);
        let host_bits = (assignment.family.bits()).saturating_sub(sizes.max().unwrap_or(0));
        let block = 1u128.checked_shl(host_bits.into()).unwrap_or(u128::MAX);
        let has_block = assignment.count_owned() > 0 || claimed.blocks > 0;
        let ends_with_single_block = may_claim && has_block && assignment.has_single_block();
        let limit = match allowed {
            _ if !may_claim => Limit::Undecodable,
            // Further blocks in the pools would not help such a host.
            _ if ends_with_single_block => Limit::BlockLimit,
            Err(Error::AutoAllocateDisabled) if has_more => Limit::NoNewBlocks,
            _ if is_stopped && (has_more || may_borrow && others > 0) => Limit::BlockLimit,
            // A few reserved addresses, such as those of gateways, are not what fills a pool.
            _ if reserved.fold(0, u128::saturating_add) >= block.max(total + others + 1) => {
                Limit::Reservation
            }
            _ if others == 0 => Limit::PoolFull,
            _ if !may_borrow && !assignment.args.windows => Limit::StrictAffinity,
            _ if !may_borrow || claimed.blocks == 0 => Limit::NoFreeBlock,
            _ => Limit::PoolFull,
        };
        NodeRoom {
            own,
            claimable: claimed.addresses,
            borrowable,
            may_borrow,
            blocks: assignment.count_owned().saturating_sub(begun.len()),
            new_blocks: claimed.blocks,
            block_limit: assignment.cap(),
            pools: (assignment.pools.pools.iter().map(|p| p.name.clone())).collect(),
            limit,
            refusal: None,
            ends_with_single_block,
        }
    }
}

/// Returns the blocks of the interrupted claims that an assignment would finish, and forgets the
/// affinities that it would delete.
fn finish_claims(assignment: &mut Assignment<'_>) -> Vec<BlockCidr> {
    let mut begun = Vec::<BlockCidr>::new();
    if assignment.index().unplaced().is_some() {
        return begun;
    }
    for cidr in interrupted(assignment).iter().map(|row| row.cidr()) {
        let is_apart = begun.iter().all(|other| !overlap(other.net(), cidr.net()));
        if is_apart && can_finish(assignment, cidr) {
            begun.push(cidr)
        } else {
            assignment.forget(cidr)
        }
    }
    begun
}

fn any_overlap(pools: &[Enabled]) -> bool {
    let mut nets: Vec<IpNet> = pools.iter().map(|pool| pool.cidr).collect();
    nets.sort_unstable();
    (nets.iter().zip(nets.iter().skip(1))).any(|(a, b)| overlap(*a, *b))
}
