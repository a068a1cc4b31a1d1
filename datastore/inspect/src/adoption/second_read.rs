//! The second read, which decides every case again.
//!
//! Blocks are read before pods. A pod that reports an address before and after its block shows it
//! as free has not merely started or ended in between.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam::adopt::{ADOPTED, restored_block};
use ipam::audit::WantedRows;
use ipam::handle_ids;
use ipam::model::{HandleKind, PoolKind};
use ipam::pools::{enabled, pool_for};
use ipam::store::Freshness;
use ipam::{Attribute, Block, BlockCidr, Datastore, Family, IpNet, StoreError, Table};
use ipam_accounting::facts::classify;
use ipam_objects::facts::PodNetwork;

use super::case::{Case, Unadoptable, User, UserKind};
use super::current::CurrentUsers;
use super::handles::of_unknown_sandbox;
use super::holder::Holder;
use super::survey::Survey;
use super::users::{Found, MAX_READ_BY_NAME, Users, Wanted};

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
    let rows = Rows::read(store, &survey, MAX_READ_BY_NAME).await?;
    let wanted = Wanted::named(survey.cases.iter().flat_map(|case| &case.users));
    let found = users.read(&wanted).await?;
    let users = CurrentUsers::new(store, &survey, &found).await?;
    rows.decide_again(&mut survey, users);
    refuse_fixed_addresses(store, &mut survey, &found).await?;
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
    let rows = Rows::read(store, &survey, 0).await?;
    let of_cases = survey.cases.iter().map(|case| IpNet::from(case.ip));
    let lost = rows.places.values().filter(|cidr| rows.is_lost(**cidr));
    let addresses = of_cases.chain(lost.map(|cidr| cidr.net())).collect();
    let wanted = Wanted::default().and_all_users_of(addresses);
    let found = users.read(&wanted).await?;
    let users = CurrentUsers::new(store, &survey, &found).await?;
    rows.decide_again(&mut survey, users);
    choose_handles(store, &mut survey, &found, |_| true).await?;
    Ok((survey, found))
}

/// Refuses the addresses that pods ask for, as far as [`plan`] would. Only for these does the handle
/// decide whether they can be adopted, so the handles are hardly ever listed.
pub(super) async fn refuse_fixed_addresses(
    store: &impl Table<HandleKind>,
    survey: &mut Survey,
    found: &Found,
) -> Result<(), StoreError> {
    choose_handles(store, survey, found, |pod| pod.has_fixed_addresses).await
}

/// Chooses the handles for the adoptable addresses of tunnels, and of the wanted pods.
async fn choose_handles(
    store: &impl Table<HandleKind>,
    survey: &mut Survey,
    found: &Found,
    is_wanted: fn(&PodNetwork) -> bool,
) -> Result<(), StoreError> {
    let pod_of = |user: &User| found.pod_of(user).filter(|(_, pod)| is_wanted(pod));
    let adoptable = survey.cases.iter().filter(|case| case.obstacle.is_none());
    let pods = adoptable.filter_map(|case| pod_of(case.users.first()?));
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
        } else if let Some((name, pod)) = pod_of(user) {
            case.handle = survey.handles.of_plugin(name, pod, case.ip);
            match case.handle {
                Some(_) => {}
                // The next sandbox would be refused its address.
                None if pod.has_fixed_addresses => case.obstacle = Some(Unadoptable::FixedAddress),
                None => case.handle = of_unknown_sandbox(pod),
            }
        }
    }
    Ok(())
}

/// What the IPAM objects say about the cases now.
#[derive(Default)]
struct Rows {
    /// The block of each address, which may not exist.
    places: BTreeMap<IpAddr, BlockCidr>,
    blocks: Blocks,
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
            let restored = || restored_block(case.ip, pool?, &survey.known_blocks);
            if let Some(cidr) = existing.or_else(restored) {
                rows.places.insert(case.ip, cidr);
            }
        }
        rows.blocks = Blocks::read(store, &rows.places, &survey.unfinished, by_name).await?;
        Ok(rows)
    }

    fn is_lost(&self, cidr: BlockCidr) -> bool {
        !self.blocks.existing.contains(&cidr)
    }

    fn decide_again(&self, survey: &mut Survey, mut users: CurrentUsers) {
        let cases = std::mem::take(&mut survey.cases).into_iter();
        let again = |before| self.case_again(before, &mut users);
        survey.cases = cases.filter_map(again).collect();
        let with_adopted = &self.blocks.with_adopted;
        survey.unfinished.retain(|cidr| with_adopted.contains(cidr));
    }

    /// Returns a case as it is now, if both reads show it.
    fn case_again(&self, before: Case, users: &mut CurrentUsers) -> Option<Case> {
        let cidr = *self.places.get(&before.ip)?;
        let entry = self.blocks.entries.get(&before.ip);
        if entry.is_some() != before.holder.is_some() || self.blocks.undecodable.contains(&cidr) {
            return None;
        }
        let holder = entry.map(|entry| {
            let (class, node) = classify(entry.handle.as_deref(), &entry.active, &entry.alternate);
            Holder::new(class, node)
        });
        let mut case = users.decide(before, holder)?;
        case.lost_block = self.is_lost(cidr).then_some(cidr);
        Some(case)
    }
}
