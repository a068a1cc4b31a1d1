//! Counts the addresses that the steps of an assignment would find, one request after another.

use std::collections::BTreeMap;
use std::sync::Arc;

use ipam_accounting::set::overlap;
use ipnet::IpNet;

use super::claim::{can_finish, check_limits, claim_order, free_when_new, interrupted_claims};
use super::lists::{AssignmentLists, qualify_known};
use super::state::Assignment;
use super::supply::{Amount, Stock, Supply, free_addresses};
use crate::assign::known_pools::{KnownPools, PoolCriteria, ReserveSize};
use crate::assign::{AssignmentSnapshot, AutoAssign};
use crate::block_index::BlockIndex;
use crate::capacity::{Limit, NodeRoom, PoolRoom};
use crate::clock::{Clock, Time};
use crate::ids::BlockCidr;
use crate::pools::{Enabled, Family, QualifiedPools, is_only_unselected};
use crate::selector::Selector;
use crate::store::Datastore;
use crate::{Error, Ipam};

/// The pools of all requests with the same [`PoolCriteria`].
#[derive(Debug)]
struct Group {
    pools: Arc<QualifiedPools>,
    supplies: Vec<Arc<Supply>>,
    /// Whether two of the pools overlap, so that they must be counted together.
    overlaps: bool,
    /// Whether a pool that only its selectors keep from the requests has free addresses.
    has_alternative: bool,
}

/// All that a [`Supply`] depends on, apart from the rows.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct SupplyKey {
    /// CIDR and block size of each pool.
    pools: Vec<(IpNet, u8)>,
    /// Blocks that are claimed before all others.
    claimed: Vec<BlockCidr>,
    reserve: Option<ReserveSize>,
}

/// Free addresses in existing blocks.
struct FreeAddresses {
    /// In the blocks of the owner.
    own: u128,
    /// In blocks from which the owner would have to borrow.
    others: u128,
}

/// The results that are the same for many nodes. Valid for one state of the rows, at one moment.
#[derive(Debug)]
pub(crate) struct SharedCounts {
    pools: Arc<KnownPools>,
    groups: BTreeMap<PoolCriteria, Group>,
    supplies: BTreeMap<SupplyKey, Arc<Supply>>,
    /// The pools with a selector that have free addresses, by the reserve of the host.
    with_free: BTreeMap<(Family, Option<ReserveSize>), Vec<Enabled>>,
}

impl SharedCounts {
    pub(crate) fn new(pools: Arc<KnownPools>) -> Self {
        Self {
            pools,
            with_free: BTreeMap::new(),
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

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Begins an assignment that has `blocks` until the caller takes them back.
    pub(super) fn begin_dry_run<'a>(
        &self,
        args: &'a AutoAssign,
        family: Family,
        snapshot: &Arc<AssignmentSnapshot>,
        blocks: &mut BlockIndex,
        pools: Arc<QualifiedPools>,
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
        args: &AutoAssign,
        family: Family,
        snapshot: &Arc<AssignmentSnapshot>,
        blocks: &mut BlockIndex,
        shared: &mut SharedCounts,
    ) -> Result<NodeRoom, Error> {
        let criteria = shared.pools.criteria(args, family, &snapshot.node);
        let group = match shared.groups.remove(&criteria) {
            Some(group) => group,
            None => self.count_group(args, family, snapshot, blocks, shared)?,
        };
        let mut assignment =
            self.begin_dry_run(args, family, snapshot, blocks, group.pools.clone());
        let begun = finish_claims(&mut assignment);
        let mut room = if group.overlaps && !begun.is_empty() {
            let supply = self.cached_supply(&assignment, &assignment.pools.pools, &begun, shared);
            self.count_room(&assignment, &[supply], &begun)
        } else {
            self.count_room(&assignment, &group.supplies, &begun)
        };
        if room.limit == Limit::PoolFull && group.has_alternative {
            room.limit = Limit::Selector;
        }
        *blocks = assignment.blocks.unwrap_or_default();
        shared.groups.insert(criteria, group);
        Ok(room)
    }

    /// Qualifies and counts the pools of a request.
    fn count_group(
        &self,
        args: &AutoAssign,
        family: Family,
        snapshot: &Arc<AssignmentSnapshot>,
        blocks: &mut BlockIndex,
        shared: &mut SharedCounts,
    ) -> Result<Group, Error> {
        let pools = qualify_known(args, family, snapshot, &shared.pools)?;
        let assignment = self.begin_dry_run(args, family, snapshot, blocks, pools);
        let pools = &assignment.pools.pools;
        let overlaps = any_overlap(pools);
        let parts = pools.chunks(if overlaps { pools.len() } else { 1 });
        let supplies =
            Vec::from_iter(parts.map(|part| self.cached_supply(&assignment, part, &[], shared)));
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
        let pools = shared.pools.clone();
        for pool in pools.enabled() {
            let family = Family::of(pool.cidr);
            let assignment = self.begin_dry_run(args, family, snapshot, blocks, Arc::default());
            let supply = self.cached_supply(&assignment, std::slice::from_ref(pool), &[], shared);
            let may_claim =
                assignment.index().unplaced().is_none() && check_limits(&assignment, None).is_ok();
            *blocks = assignment.blocks.unwrap_or_default();
            rooms.push(PoolRoom {
                name: pool.name.clone(),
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

    fn cached_supply(
        &self,
        assignment: &Assignment<'_>,
        pools: &[Enabled],
        claimed: &[BlockCidr],
        shared: &mut SharedCounts,
    ) -> Arc<Supply> {
        let known = shared.supplies.entry(SupplyKey {
            pools: pools.iter().map(|p| (p.cidr, p.pool.block_size)).collect(),
            claimed: claimed.to_vec(),
            reserve: ReserveSize::of(assignment.args, assignment.family),
        });
        let now = self.clock.now();
        let count = || Supply::count(assignment, pools, claimed, self.takes_over, now).into();
        known.or_insert_with(count).clone()
    }

    /// Returns whether a pool that only its selectors keep from a request has free addresses.
    fn has_alternative(&self, assignment: &Assignment<'_>, shared: &mut SharedCounts) -> bool {
        let (args, family) = (assignment.args, assignment.family);
        if !args.pools[family].is_empty() {
            return false;
        }
        let key = (family, ReserveSize::of(args, family));
        let with_free = match shared.with_free.remove(&key) {
            Some(pools) => pools,
            None => self.pools_with_free(assignment, shared),
        };
        let wanted = args.pool_request(family, &assignment.snapshot.node);
        let found = with_free
            .iter()
            .any(|pool| is_only_unselected(pool, &wanted));
        shared.with_free.insert(key, with_free);
        found
    }

    /// Returns the enabled pools of a family that have a selector, and free addresses.
    fn pools_with_free(
        &self,
        assignment: &Assignment<'_>,
        shared: &mut SharedCounts,
    ) -> Vec<Enabled> {
        let pools = shared.pools.clone();
        let may_be_unselected = |pool: &&Enabled| {
            let selectors = [&pool.node_selector, &pool.namespace_selector];
            Family::of(pool.cidr) == assignment.family
                && selectors
                    .iter()
                    .any(|selector| **selector != Ok(Selector::All))
        };
        let has_free = |pool: &&Enabled| {
            let supply = self.cached_supply(assignment, std::slice::from_ref(*pool), &[], shared);
            supply.free() > 0
        };
        pools
            .enabled()
            .filter(may_be_unselected)
            .filter(has_free)
            .cloned()
            .collect()
    }

    /// Follows [`Self::fill`]: the owner's blocks, the claims that it has `begun`, new blocks, empty
    /// blocks of others, and then their free addresses.
    fn count_room(
        &self,
        assignment: &Assignment<'_>,
        supplies: &[Arc<Supply>],
        begun: &[BlockCidr],
    ) -> NodeRoom {
        let now = self.clock.now();
        let index = assignment.index();
        let mut own_blocks = index.blocks_of(&assignment.owner).to_vec();
        own_blocks.retain(|cidr| assignment.pools.may_use(*cidr));
        let FreeAddresses { own, others } = count_free(assignment, supplies, &own_blocks, now);

        // While a block may be anywhere, nothing is claimed, and so no limit ends an assignment.
        let may_claim = index.unplaced().is_none();
        let allowed = check_limits(assignment, Some(assignment.max_blocks()));
        let max_claims = match allowed {
            Ok(left) if may_claim => left as u128,
            _ => 0,
        };
        let Claims {
            mut claimed,
            has_more_blocks,
        } = count_claims(assignment, supplies, begun, &own_blocks, max_claims, now);
        let is_at_limit = may_claim && claimed.blocks == max_claims;
        for cidr in begun {
            claimed.add(1, free_when_new(assignment, *cidr));
        }

        let may_borrow = assignment.required_owner().is_none();
        let borrowable = if may_borrow && !is_at_limit {
            others
        } else {
            0
        };
        let has_block = assignment.count_owned() > 0 || claimed.blocks > 0;
        let end = EndOfGrowth {
            may_claim,
            may_borrow,
            is_at_limit,
            has_more_blocks,
            ends_with_single_block: may_claim && has_block && assignment.has_single_block(),
            is_auto_allocate_disabled: matches!(allowed, Err(Error::AutoAllocateDisabled)),
            claimed_blocks: claimed.blocks,
            available: own + claimed.addresses + others,
            free_of_others: others,
        };
        let pools = &assignment.pools.pools;
        NodeRoom {
            own,
            claimable: claimed.addresses,
            borrowable,
            may_borrow,
            blocks: assignment.count_owned().saturating_sub(begun.len()),
            new_blocks: claimed.blocks,
            block_limit: assignment.max_blocks(),
            pools: pools.iter().map(|pool| pool.name.clone()).collect(),
            limit: end.limit(assignment, supplies),
            refusal: None,
            ends_with_single_block: end.ends_with_single_block,
        }
    }
}

/// The state in which a host gets no further address.
struct EndOfGrowth {
    may_claim: bool,
    may_borrow: bool,
    /// Whether the host has claimed as many blocks as it may.
    is_at_limit: bool,
    /// Whether blocks are left that it may not claim any more.
    has_more_blocks: bool,
    ends_with_single_block: bool,
    is_auto_allocate_disabled: bool,
    claimed_blocks: u128,
    /// Number of the addresses that it has got until then, or that only others can get.
    available: u128,
    /// Free addresses in blocks from which it would have to borrow.
    free_of_others: u128,
}

impl EndOfGrowth {
    /// Returns what keeps the host from getting more.
    fn limit(&self, assignment: &Assignment<'_>, supplies: &[Arc<Supply>]) -> Limit {
        let could_borrow = self.may_borrow && self.free_of_others > 0;
        if !self.may_claim {
            Limit::Undecodable
        } else if self.ends_with_single_block {
            // Further blocks in the pools would not help such a host.
            Limit::BlockLimit
        } else if self.has_more_blocks && self.is_auto_allocate_disabled {
            Limit::NoNewBlocks
        } else if self.is_at_limit && (self.has_more_blocks || could_borrow) {
            Limit::BlockLimit
        } else if is_mostly_reserved(assignment, supplies, self.available) {
            Limit::Reservation
        } else if self.free_of_others == 0 {
            Limit::PoolFull
        } else if !self.may_borrow && !assignment.args.windows {
            Limit::StrictAffinity
        } else if !self.may_borrow || self.claimed_blocks == 0 {
            Limit::NoFreeBlock
        } else {
            Limit::PoolFull
        }
    }
}

/// What a host would get by claiming blocks.
struct Claims {
    claimed: Amount,
    /// Whether blocks are left that it may not claim any more.
    has_more_blocks: bool,
}

/// Counts at most `max_claims` blocks: first new ones, then empty ones of other hosts.
fn count_claims(
    assignment: &Assignment<'_>,
    supplies: &[Arc<Supply>],
    begun: &[BlockCidr],
    own_blocks: &[BlockCidr],
    max_claims: u128,
    now: Time,
) -> Claims {
    let mut claimed = Amount::default();
    let mut take_from = |stock: &Stock, except: &[BlockCidr]| {
        let start = || claim_order(assignment, &stock.pool, now).start();
        stock.take(start, max_claims - claimed.blocks, except, &mut claimed)
    };
    let mut unclaimed = supplies.iter().flat_map(|supply| &supply.unclaimed);
    let mut empty = supplies.iter().flat_map(|supply| &supply.empty);
    let has_more_blocks = unclaimed.any(|stock| take_from(stock, begun))
        || empty.any(|stock| take_from(stock, own_blocks));
    Claims {
        claimed,
        has_more_blocks,
    }
}

fn count_free(
    assignment: &Assignment<'_>,
    supplies: &[Arc<Supply>],
    own_blocks: &[BlockCidr],
    now: Time,
) -> FreeAddresses {
    let index = assignment.index();
    let mut own = 0;
    let mut others: u128 = supplies.iter().map(|supply| supply.lendable).sum();
    for row in own_blocks.iter().filter_map(|cidr| index.get(*cidr)) {
        let free = free_addresses(assignment, row, now);
        own += free;
        if supplies.iter().any(|supply| supply.lends(index, row.key)) {
            others -= free;
        }
    }
    FreeAddresses { own, others }
}

/// Returns whether reservations withhold more addresses than the `available` ones, and at least
/// those of a block. A few reserved addresses, such as those of gateways, are not what fills a
/// pool.
fn is_mostly_reserved(
    assignment: &Assignment<'_>,
    supplies: &[Arc<Supply>],
    available: u128,
) -> bool {
    let reserved = supplies
        .iter()
        .map(|supply| supply.reserved)
        .fold(0, u128::saturating_add);
    let prefixes = assignment
        .pools
        .pools
        .iter()
        .map(|pool| pool.pool.block_size);
    let host_bits = assignment
        .family
        .bits()
        .saturating_sub(prefixes.max().unwrap_or(0));
    let smallest_block = 1u128.checked_shl(host_bits.into()).unwrap_or(u128::MAX);
    reserved >= smallest_block.max(available + 1)
}

/// Returns the blocks of the interrupted claims that an assignment would finish, and forgets the
/// affinities that it would delete.
fn finish_claims(assignment: &mut Assignment<'_>) -> Vec<BlockCidr> {
    let mut begun = Vec::<BlockCidr>::new();
    if assignment.index().unplaced().is_some() {
        return begun;
    }
    for cidr in interrupted_claims(assignment).iter().map(|row| row.cidr()) {
        let is_apart = begun.iter().all(|other| !overlap(other.net(), cidr.net()));
        if is_apart && can_finish(assignment, cidr) {
            begun.push(cidr)
        } else {
            assignment.forget_affinity(cidr)
        }
    }
    begun
}

fn any_overlap(pools: &[Enabled]) -> bool {
    let mut nets: Vec<IpNet> = pools.iter().map(|pool| pool.cidr).collect();
    nets.sort_unstable();
    nets.windows(2).any(|pair| overlap(pair[0], pair[1]))
}
