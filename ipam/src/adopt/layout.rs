//! The block into which each address is adopted, and who gets a lost block.
//!
//! In a recreated block, addresses that are in use but cannot be adopted are queued after all other
//! free addresses, so Calico assigns them last.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use futures::try_join;
use ipam_accounting::facts::WINDOWS_HANDLE;
use ipnet::IpNet;

use super::Adopted;
use super::request::{ADOPTED, Adopt, Adoption};
use crate::Error;
use crate::block::{Block, HostReserve};
use crate::ids::{BlockCidr, HandleId, Owner, check_handle, check_host};
use crate::model::{AffinityKind, AffinitySelection, AffinityState, BlockKind, Pool, PoolKind};
use crate::pools::{Family, block_for, containing_pool, enabled, pool_for};
use crate::store::{Datastore, Freshness, Row, Scanned, StoreError, Table, UndecodableObject};

/// A block with the addresses that are to be adopted in it.
pub(super) struct Site<'a> {
    pub cidr: BlockCidr,
    /// The block as it was read; `None` if it is lost.
    pub row: Option<Row<BlockKind>>,
    /// Who gets the block if it has to be created.
    pub owner: Owner,
    is_windows: bool,
    pub adoptions: Vec<&'a Adoption>,
}

impl Site<'_> {
    /// Returns the block as it is created, before anything is adopted.
    pub fn new_block(&self) -> Result<Block, Error> {
        let reserve = HostReserve {
            first: 3,
            last: 1,
            handle: WINDOWS_HANDLE.into(),
            note: "windows host rsvd".into(),
        };
        // A Windows host cannot have claimed a block that is too small for its reservations.
        let reserves = self.is_windows
            && Family::of(self.cidr.net()) == Family::V4
            && self.cidr.size() > reserve.first + reserve.last;
        let mut block = Block::new(self.cidr, reserves.then_some(&reserve), 0)?;
        block.affinity = Some(self.owner.to_string());
        Ok(block)
    }
}

/// What an adoption needs to know of all blocks.
#[derive(Default)]
struct Blocks {
    /// The blocks that contain an address to adopt.
    wanted: BTreeMap<BlockCidr, Row<BlockKind>>,
    all: BTreeSet<BlockCidr>,
    undecodable: Vec<UndecodableObject>,
    /// The blocks that have an adopted address, with their owners.
    with_adopted: Vec<(Owner, BlockCidr)>,
    /// The handles of the tunnels to adopt that have an address.
    busy_tunnels: BTreeSet<HandleId>,
}

impl Blocks {
    async fn read(store: &impl Table<BlockKind>, request: &Adopt) -> Result<Self, StoreError> {
        let tunnels = request.adoptions.values().filter(|a| a.is_tunnel);
        let tunnels: BTreeSet<HandleId> = tunnels.map(|a| HandleId::new(&a.handle)).collect();
        let mut blocks = Self::default();
        let mut each = |scanned| match scanned {
            Scanned::Row(row) => blocks.add(row, request, &tunnels),
            Scanned::Bad(object) => blocks.undecodable.push(object),
            Scanned::Restart => blocks = Self::default(),
            Scanned::HalfDeleted(_) => {}
        };
        store.scan(&mut each).await?;
        Ok(blocks)
    }

    fn add(&mut self, row: Row<BlockKind>, request: &Adopt, tunnels: &BTreeSet<HandleId>) {
        self.all.insert(row.key);
        let entries = || row.value.allocated().map(|(_, entry)| entry);
        if entries().any(|entry| entry.active.contains_key(ADOPTED)) {
            let owned = row.value.owner().map(|owner| (owner, row.key));
            self.with_adopted.extend(owned);
        }
        if !tunnels.is_empty() {
            let held = entries().filter(|entry| entry.released_at.is_none());
            let handles = held.filter_map(|entry| entry.handle.as_deref().map(HandleId::new));
            self.busy_tunnels
                .extend(handles.filter(|handle| tunnels.contains(handle)));
        }
        if request.adoptions_in(row.key).next().is_some() {
            self.wanted.insert(row.key, row);
        }
    }
}

/// Returns a block other than `cidr` that shares addresses with it.
fn overlapping(blocks: &BTreeSet<BlockCidr>, cidr: BlockCidr) -> Option<BlockCidr> {
    let larger = std::iter::successors(cidr.net().supernet(), IpNet::supernet);
    let mut larger = larger.map_while(|net| BlockCidr::new(net).ok());
    // Blocks are ordered by their first address, and then from the largest to the smallest.
    let next = blocks.range(cidr..).find(|other| **other != cidr).copied();
    let smaller = next.filter(|other| cidr.net().contains(&other.net()));
    larger.find(|other| blocks.contains(other)).or(smaller)
}

/// Returns the block that is restored for an address in no block. It has the size of the pool's
/// blocks, unless one of the `known` blocks, which exist or have an affinity, shows that the pool had
/// another block size. It never exceeds the pool, because its node would assign all of it.
#[doc(hidden)]
pub fn restored_block(ip: IpAddr, pool: &Pool, known: &BTreeSet<BlockCidr>) -> Option<BlockCidr> {
    let of_pool = block_for(ip, pool)?;
    let former = overlapping(known, of_pool).and_then(|other| {
        let net = IpNet::new(ip, other.net().prefix_len()).ok()?;
        BlockCidr::new(net).ok()
    });
    let is_in_pool = |block: &BlockCidr| {
        let range = pool.cidr.as_ref();
        range.is_ok_and(|range| range.contains(&block.net()))
    };
    Some(former.filter(is_in_pool).unwrap_or(of_pool))
}

/// The pools, blocks and affinities before an adoption.
pub(super) struct Layout {
    pools: Vec<Row<PoolKind>>,
    blocks: Blocks,
    affinities: BTreeMap<BlockCidr, BTreeMap<Owner, AffinityState>>,
    /// Blocks that an affinity names, or that this adoption creates.
    claimed: BTreeSet<BlockCidr>,
    undecodable_affinities: Vec<UndecodableObject>,
}

impl Layout {
    pub async fn read<S: Datastore>(store: &S, request: &Adopt) -> Result<Self, StoreError> {
        let (pools, blocks, listed) = try_join!(
            Table::<PoolKind>::list(store, &(), Freshness::Latest),
            Blocks::read(store, request),
            Table::<AffinityKind>::list(store, &AffinitySelection::All, Freshness::Latest),
        )?;
        let mut affinities = BTreeMap::<_, BTreeMap<_, _>>::new();
        for row in listed.rows {
            let (owner, cidr) = row.key;
            let of_block = affinities.entry(cidr).or_default();
            of_block.insert(owner, row.value.state);
        }
        Ok(Self {
            pools: pools.rows,
            blocks,
            claimed: affinities.keys().copied().collect(),
            affinities,
            undecodable_affinities: listed.undecodable,
        })
    }

    /// Groups the adoptions by block. Those that are impossible get their outcome in `outcomes`.
    pub fn sites<'a>(
        &mut self,
        request: &'a Adopt,
        outcomes: &mut BTreeMap<IpAddr, Adopted>,
    ) -> Vec<Site<'a>> {
        let families = [Family::V4, Family::V6];
        let assigning = families.map(|family| enabled(&self.pools, family)).concat();
        let known = &self.blocks.all | &self.claimed;
        let mut by_block = BTreeMap::<BlockCidr, Vec<&Adoption>>::new();
        for (&ip, adoption) in &request.adoptions {
            // A disabled pool may overlap the one that has replaced it.
            let pool = match pool_for(ip, &assigning) {
                Some(enabled) => Some(&enabled.pool),
                None => containing_pool(ip, &self.pools),
            };
            let if_lost = pool.and_then(|pool| restored_block(ip, pool, &known));
            match self.place(adoption, if_lost) {
                Ok(cidr) => {
                    self.claimed.insert(cidr);
                    by_block.entry(cidr).or_default().push(adoption);
                }
                Err(e) => drop(outcomes.insert(ip, Adopted::Failed(e))),
            }
        }
        let mut sites = Vec::new();
        for (cidr, adoptions) in by_block {
            let owner = self.owner_of_lost(cidr, request);
            sites.push(Site {
                cidr,
                row: self.blocks.wanted.remove(&cidr),
                is_windows: request.windows.contains(owner.name()),
                owner,
                adoptions,
            });
        }
        sites
    }

    /// Returns the block of an adoption. `if_lost` is the one to create; `None` outside the pools.
    fn place(&self, adoption: &Adoption, if_lost: Option<BlockCidr>) -> Result<BlockCidr, Error> {
        let ip = adoption.ip;
        check_host(&adoption.node)?;
        check_handle(&adoption.handle)?;
        let if_lost = if_lost.ok_or(Error::NotInPool(ip.into()))?;
        let existing = self.block_with(ip);
        let cidr = existing.map_or(if_lost, |row| row.key);
        self.require_decodable(cidr, existing.is_some())?;
        if let Some(other) = overlapping(&self.blocks.all, cidr) {
            return Err(Error::Overlap(other));
        }
        if existing.is_none()
            && let Some(other) = overlapping(&self.claimed, cidr)
        {
            return Err(Error::Overlap(other));
        }
        let is_allocated = existing.is_some_and(|row| row.value.attributes_of(ip).is_ok());
        let handle = HandleId::new(&adoption.handle);
        if !is_allocated && self.blocks.busy_tunnels.contains(&handle) {
            return Err(Error::HandleHasOthers(adoption.handle.clone(), ip));
        }
        Ok(cidr)
    }

    /// Returns the smallest block that contains an address to adopt.
    fn block_with(&self, ip: IpAddr) -> Option<&Row<BlockKind>> {
        let nets = std::iter::successors(Some(IpNet::from(ip)), IpNet::supernet);
        let mut cidrs = nets.map_while(|net| BlockCidr::new(net).ok());
        cidrs.find_map(|cidr| self.blocks.wanted.get(&cidr))
    }

    /// Checks that no undecodable block may have addresses of a block, and that no undecodable
    /// affinity names it if it has to be created.
    fn require_decodable(&self, cidr: BlockCidr, exists: bool) -> Result<(), Error> {
        let overlaps = |object: &&UndecodableObject| {
            object.block.is_some_and(|other| {
                other.net().contains(&cidr.net()) || cidr.net().contains(&other.net())
            })
        };
        let blocks = &self.blocks.undecodable;
        if let Some(object) = blocks.iter().find(|object| object.block.is_none()) {
            return Err(Error::UnplacedBlock(object.to_string()));
        }
        let mut obstacle = blocks.iter().find(overlaps);
        if !exists {
            obstacle = obstacle.or(self.undecodable_affinities.iter().find(overlaps));
        }
        match obstacle {
            Some(object) => Err(StoreError::Undecodable(Box::new(object.clone())).into()),
            None => Ok(()),
        }
    }

    /// Returns who gets a block if it is lost.
    fn owner_of_lost(&self, cidr: BlockCidr, request: &Adopt) -> Owner {
        /// The earlier field decides.
        #[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
        struct Claim {
            is_confirmed: bool,
            has_affinity: bool,
            addresses: usize,
        }
        let mut claims = BTreeMap::<Owner, Claim>::new();
        for (_, node) in request.used_in(cidr).filter(|(_, node)| !node.is_empty()) {
            claims
                .entry(Owner::Host(node.into()))
                .or_default()
                .addresses += 1;
        }
        for (owner, state) in self.affinities.get(&cidr).into_iter().flatten() {
            let claim = claims.entry(owner.clone()).or_default();
            claim.has_affinity = true;
            claim.is_confirmed = state.is_confirmed();
        }
        let ranked = claims
            .into_iter()
            .map(|(owner, claim)| (Reverse(claim), owner));
        let (_, owner) = ranked.min().expect("a site has an address in use");
        owner
    }

    /// Returns the blocks that an interrupted adoption has left without a confirmed affinity.
    pub fn unfinished(&self) -> Vec<(Owner, BlockCidr)> {
        let is_unfinished = |(owner, cidr): &&(Owner, BlockCidr)| {
            let state = self.affinities.get(cidr).and_then(|all| all.get(owner));
            state.is_none_or(|state| *state == AffinityState::Pending)
        };
        let blocks = self.blocks.with_adopted.iter();
        blocks.filter(is_unfinished).cloned().collect()
    }
}
