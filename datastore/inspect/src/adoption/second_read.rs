//! The second read, which decides every case again.
//!
//! Blocks are read before pods. A pod that reports an address before and after its block shows it
//! as free has not merely started or ended in between.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam::adopt::ADOPTED;
use ipam::audit::WantedRows;
use ipam::handle_ids;
use ipam::model::{PoolKind, ReservationKind};
use ipam::pools::{block_for, enabled, pool_for};
use ipam::store::Freshness;
use ipam::{Attribute, Block, BlockCidr, Datastore, Family, IpNet, StoreError, Table};
use ipam_accounting::facts::classify;
use ipam_accounting::set::Ranges;

use super::case::{Case, Holder, Obstacle, User, UserKind};
use super::handles::of_unknown_sandbox;
use super::survey::Survey;
use super::users::{FEW, Found, Users, Wanted};

/// Returns the cases that still hold when their blocks and their known users are read again.
///
/// # Errors
/// The objects cannot be read.
pub async fn confirm(
    store: &impl Datastore,
    users: &impl Users,
    mut survey: Survey,
) -> Result<Survey, StoreError> {
    if survey.cases.is_empty() && survey.unfinished.is_empty() {
        return Ok(survey);
    }
    let mut rows = Rows::read(store, &survey, FEW).await?;
    let wanted = Wanted::named(survey.cases.iter().flat_map(|case| &case.users));
    let found = users.read(&wanted).await?;
    rows.reserved = reserved_for(store, &survey.cases, &found).await?;
    rows.decide_again(&mut survey, &found);
    Ok(survey)
}

/// Does the same as [`confirm`] with all pods and nodes, and chooses the handles.
///
/// # Errors
/// The objects cannot be read.
pub async fn plan(
    store: &impl Datastore,
    users: &impl Users,
    survey: Survey,
) -> Result<Survey, StoreError> {
    Ok(plan_with_users(store, users, survey).await?.0)
}

/// Does the same as [`plan`], and also returns all nodes, and the pods of the cases and of the lost
/// blocks.
pub(super) async fn plan_with_users(
    store: &impl Datastore,
    users: &impl Users,
    mut survey: Survey,
) -> Result<(Survey, Found), StoreError> {
    if survey.cases.is_empty() && survey.unfinished.is_empty() {
        return Ok((survey, Found::default()));
    }
    // The files of a dump can only be scanned.
    let mut rows = Rows::read(store, &survey, 0).await?;
    let of_cases = survey.cases.iter().map(|case| IpNet::from(case.ip));
    let lost = rows.places.values().filter(|cidr| rows.is_lost(**cidr));
    let addresses = of_cases.chain(lost.map(|cidr| cidr.net())).collect();
    let wanted = Wanted::default().and_all_users_of(addresses);
    let found = users.read(&wanted).await?;
    rows.reserved = reserved_for(store, &survey.cases, &found).await?;
    rows.decide_again(&mut survey, &found);

    let adoptable = survey.cases.iter().filter(|case| case.obstacle.is_none());
    let pods = adoptable.filter_map(|case| found.pod_of(case.users.first()?));
    let containers = BTreeSet::from_iter(pods.filter_map(|(_, pod)| pod.current_container()));
    if !containers.is_empty() {
        survey.handles.read(store, &containers).await?;
    }
    for case in survey.cases.iter_mut().filter(|c| c.obstacle.is_none()) {
        let [user] = case.users.as_slice() else {
            continue;
        };
        if let UserKind::Tunnel(tunnel) = user.kind {
            case.handle = Some(handle_ids::tunnel(tunnel, &user.node));
        } else if let Some((name, pod)) = found.pod_of(user) {
            case.handle = survey.handles.of_plugin(name, pod, rows.places[&case.ip]);
            match case.handle {
                Some(_) => {}
                // The next sandbox would be refused its address.
                None if pod.has_fixed_addresses => case.obstacle = Some(Obstacle::FixedAddress),
                None => case.handle = of_unknown_sandbox(pod),
            }
        }
    }
    Ok((survey, found))
}

/// Returns the reserved addresses, or none if no case depends on them.
pub(super) async fn reserved_for(
    store: &impl Table<ReservationKind>,
    cases: &[Case],
    found: &Found,
) -> Result<Ranges, StoreError> {
    let has_other_plugin = (found.pods.values()).any(|pod| !pod.of_other_plugins.is_empty());
    if !has_other_plugin && !cases.iter().any(Case::needs_only_reservation) {
        return Ok(Ranges::default());
    }
    let all = store.list(&(), Freshness::Latest).await?;
    let nets = all
        .iter()
        .flat_map(|row| Vec::from_iter(row.value.set().nets()));
    Ok(nets.collect())
}

/// What the IPAM objects say about the cases now.
#[derive(Default)]
struct Rows {
    /// The block of each address, which may not exist.
    places: BTreeMap<IpAddr, BlockCidr>,
    blocks: Blocks,
    reserved: Ranges,
}

/// The blocks of the cases.
#[derive(Default)]
struct Blocks {
    existing: BTreeSet<BlockCidr>,
    undecodable: BTreeSet<BlockCidr>,
    with_adopted: BTreeSet<BlockCidr>,
    /// The allocations of the addresses.
    entries: BTreeMap<IpAddr, Attribute>,
}

impl Blocks {
    fn add(&mut self, block: &Block, places: &BTreeMap<IpAddr, BlockCidr>) {
        let cidr = block.cidr;
        self.existing.insert(cidr);
        let mut entries = block.allocated();
        if entries.any(|(_, entry)| entry.active.contains_key(ADOPTED)) {
            self.with_adopted.insert(cidr);
        }
        for (ip, _) in places.range(cidr.net().network()..=cidr.net().broadcast()) {
            if let Ok(entry) = block.attributes_of(*ip) {
                self.entries.insert(*ip, entry.clone());
            }
        }
    }

    /// Reads the blocks of the cases, and those that may be `unfinished`.
    async fn read(
        store: &impl Datastore,
        places: &BTreeMap<IpAddr, BlockCidr>,
        unfinished: &BTreeSet<BlockCidr>,
        by_name: usize,
    ) -> Result<Self, StoreError> {
        let mut wanted = WantedRows::default();
        for (ip, cidr) in places {
            wanted.block(*cidr, Some(*ip));
        }
        for cidr in unfinished {
            wanted.block(*cidr, None);
        }
        let current = wanted.read(store, by_name).await?;
        let mut blocks = Self::default();
        for cidr in BTreeSet::from_iter(places.values().chain(unfinished).copied()) {
            match current.block(cidr).await {
                Ok(Some(row)) => blocks.add(&row.value, places),
                Ok(None) => {}
                Err(_) => drop(blocks.undecodable.insert(cidr)),
            }
        }
        Ok(blocks)
    }
}

impl Rows {
    /// Reads the rows. Up to `by_name` blocks are read one by one.
    async fn read<S: Datastore>(
        store: &S,
        survey: &Survey,
        by_name: usize,
    ) -> Result<Self, StoreError> {
        let pools = Table::<PoolKind>::list(store, &(), Freshness::Latest).await?;
        let assigning = [Family::V4, Family::V6].map(|family| enabled(&pools, family));
        let assigning = assigning.concat();
        let mut rows = Self::default();
        for case in &survey.cases {
            let named = pools.iter().find(|p| Some(&p.key) == case.pool.as_ref());
            let pool = pool_for(case.ip, &assigning).map(|enabled| &enabled.pool);
            let pool = pool.or(named.map(|row| &row.value));
            let existing = survey.blocks.get(&case.ip).copied();
            if let Some(cidr) = existing.or_else(|| block_for(case.ip, pool?)) {
                rows.places.insert(case.ip, cidr);
            }
        }
        rows.blocks = Blocks::read(store, &rows.places, &survey.unfinished, by_name).await?;
        Ok(rows)
    }

    fn is_lost(&self, cidr: BlockCidr) -> bool {
        !self.blocks.existing.contains(&cidr)
    }

    fn decide_again(&self, survey: &mut Survey, found: &Found) {
        let mut users = found.users();
        let cases = std::mem::take(&mut survey.cases).into_iter();
        let again = |before: Case| self.case_again(users.remove(&before.ip)?, before);
        survey.cases = cases.filter_map(again).collect();
        let with_adopted = &self.blocks.with_adopted;
        survey.unfinished.retain(|cidr| with_adopted.contains(cidr));
    }

    /// Returns a case as it is now, if both reads show it.
    fn case_again(&self, mut users: Vec<User>, before: Case) -> Option<Case> {
        let ip = before.ip;
        let cidr = *self.places.get(&ip)?;
        let entry = self.blocks.entries.get(&ip);
        let earlier = |user: &User| before.users.iter().find(|earlier| earlier.is(user));
        let is_same = entry.is_some() == before.holder.is_some()
            && users.iter().any(|user| earlier(user).is_some());
        if !is_same || self.blocks.undecodable.contains(&cidr) {
            return None;
        }
        for user in &mut users {
            if let Some(earlier) = earlier(user) {
                user.inherit(earlier, self.reserved.contains(ip));
            }
        }
        let holder = entry.map(|entry| {
            let (class, node) = classify(entry.handle.as_deref(), &entry.active, &entry.alternate);
            Holder { class, node }
        });
        let mut case = Case::decide(ip, before.pool, users, holder)?;
        case.lost_block = self.is_lost(cidr).then_some(cidr);
        let only_bypasses = case.finding_kind() == ipam::audit::FindingKind::UsedUnreserved;
        (!only_bypasses || !self.reserved.contains(ip)).then_some(case)
    }
}
