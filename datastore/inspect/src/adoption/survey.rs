//! The first read: the cases that a cache shows.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam::BlockCidr;
use ipam::audit::{FindingSubject, IpamScope, MissingKinds, SubjectRow};
use ipam::handle_ids;
use ipam_accounting::facts::{Lookup, NodeId, OwnerClass, PodId};
use ipam_accounting::inventory::{BlockOwner, RowState, Slot};
use ipam_accounting::{Evidence as _, Inventory};

use super::case::{Case, Unadoptable, User, UserKind};
use super::handles::KnownHandles;
use super::holder::Holder;

/// The addresses that are not allocated to the one pod or node that reports them.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// The cases, sorted by address.
    pub cases: Vec<Case>,
    /// The existing block of each address that has one.
    pub(super) blocks: BTreeMap<IpAddr, BlockCidr>,
    /// The blocks that exist or have an affinity, if an address has none.
    pub(super) known_blocks: BTreeSet<BlockCidr>,
    /// Blocks that an interrupted adoption may have left without a confirmed affinity.
    pub(super) unfinished: BTreeSet<BlockCidr>,
    pub(super) handles: KnownHandles,
    /// The nodes that Calico's IPAM does not serve. No lost block returns to them for their pods.
    pub(super) foreign_nodes: BTreeSet<String>,
}

impl Survey {
    /// Returns whether an adoption would write anything, as far as is known.
    pub fn has_work(&self) -> bool {
        !self.unfinished.is_empty() || self.cases.iter().any(|case| case.obstacle.is_none())
    }

    /// Returns the blocks that lack a confirmed affinity. After a second read, these are only the
    /// blocks of an interrupted adoption.
    pub fn unfinished(&self) -> &BTreeSet<BlockCidr> {
        &self.unfinished
    }

    /// Finds the cases among all reported addresses, as far as the scope has them.
    pub fn in_scope(cache: &Inventory, scope: &IpamScope) -> Self {
        let of_pods = cache.reported().map(|(ip, _)| ip);
        let of_nodes = cache.reported_by_nodes().map(|(ip, _)| ip);
        Self::of(cache, scope, of_pods.chain(of_nodes))
    }

    /// Finds the cases of some addresses as if a pool contained each of them.
    pub(super) fn in_any_pool(
        cache: &Inventory,
        scope: &IpamScope,
        ips: impl Iterator<Item = IpAddr>,
    ) -> Self {
        let cases = ips.filter_map(|ip| case_in_any_pool(cache, scope, ip));
        Self::with_cases(cache, scope, cases.collect())
    }

    fn of(cache: &Inventory, scope: &IpamScope, ips: impl Iterator<Item = IpAddr>) -> Self {
        let cases = ips.filter_map(|ip| case_of(cache, scope, ip));
        Self::with_cases(cache, scope, cases.collect())
    }

    fn with_cases(cache: &Inventory, scope: &IpamScope, cases: Vec<Case>) -> Self {
        let foreign = cache.live_nodes().filter(|n| scope.is_foreign_node(*n));
        let mut survey = Self {
            foreign_nodes: foreign.map(|node| cache.node_text(node).into()).collect(),
            cases,
            unfinished: without_affinity(cache),
            ..Self::default()
        };
        survey.cases.sort_by_key(|case| case.ip);
        survey.cases.dedup_by_key(|case| case.ip);
        for case in &survey.cases {
            let allocated = cache.allocations_at(case.ip).map(|(_, block, _)| block);
            let mut blocks = allocated.chain(cache.blocks_with(case.ip).map(|(_, block)| block));
            if let Some(cidr) = blocks.next().and_then(|b| BlockCidr::new(b.cidr).ok()) {
                survey.blocks.insert(case.ip, cidr);
            }
            survey.handles.learn_from(cache, case);
        }
        if survey.blocks.len() < survey.cases.len() {
            survey.known_blocks = known_blocks(cache);
        }
        survey
    }
}

fn known_blocks(cache: &Inventory) -> BTreeSet<BlockCidr> {
    let existing = cache.blocks().map(|(_, block)| block.cidr);
    let affinities = cache.concerned_nodes().flat_map(|node| cache.rows(node));
    let all = existing.chain(affinities.map(|(cidr, _)| cidr));
    all.filter_map(|cidr| BlockCidr::new(cidr).ok()).collect()
}

/// Finds the cases among all reported addresses. `missing` are the kinds that the cache may lack.
pub fn survey(cache: &Inventory, missing: MissingKinds, scope: &IpamScope) -> Survey {
    if missing.blocks {
        return Survey::default();
    }
    Survey::in_scope(cache, scope)
}

/// Does the same as [`survey`] for some addresses.
pub fn survey_of(
    cache: &Inventory,
    missing: MissingKinds,
    scope: &IpamScope,
    ips: impl IntoIterator<Item = IpAddr>,
) -> Survey {
    if missing.blocks {
        return Survey::default();
    }
    Survey::of(cache, scope, ips.into_iter())
}

/// Returns the case of an address, if it has one. The cache must have its block, if there is one.
pub fn case_of(cache: &Inventory, scope: &IpamScope, ip: IpAddr) -> Option<Case> {
    case_in(cache, scope, ip, || pool_of(cache, ip))
}

/// Does the same as [`case_of`] for an address that a finding calls unallocated. Its node may look
/// foreign, but a second read has then shown otherwise.
pub fn case_of_finding(cache: &Inventory, scope: &IpamScope, ip: IpAddr) -> Option<Case> {
    case_with(
        cache,
        scope,
        ip,
        || pool_of(cache, ip),
        |pod| pod_user(cache, scope, ip, pod),
    )
}

/// Does the same as [`case_of`] as if a pool contained the address, as one that is planned will.
pub fn case_in_any_pool(cache: &Inventory, scope: &IpamScope, ip: IpAddr) -> Option<Case> {
    case_in(cache, scope, ip, || {
        Some(pool_of(cache, ip).unwrap_or_default())
    })
}

fn case_in(
    cache: &Inventory,
    scope: &IpamScope,
    ip: IpAddr,
    pool: impl FnOnce() -> Option<String>,
) -> Option<Case> {
    let user = |pod| {
        let mut user = pod_user(cache, scope, ip, pod)?;
        refuse_on_foreign_node(cache, scope, (ip, pod), &mut user);
        Some(user)
    };
    case_with(cache, scope, ip, pool, user)
}

fn case_with(
    cache: &Inventory,
    scope: &IpamScope,
    ip: IpAddr,
    pool: impl FnOnce() -> Option<String>,
    pod_user: impl Fn(PodId) -> Option<User>,
) -> Option<Case> {
    let slot = cache.allocations_at(ip).next().map(|(_, _, slot)| slot);
    let is_in_order = match slot {
        Some(slot) => is_only_of_its_owner(cache, ip, slot),
        None => cache.holds.all_blocks || cache.undecodable_block_with(ip).is_some(),
    };
    if is_in_order {
        return None;
    }
    let pods = cache.reporters(ip);
    let mut users = Vec::from_iter(pods.filter_map(pod_user));
    users.sort_by_cached_key(ToString::to_string);
    let mut nodes = cache.node_reporters(ip).to_vec();
    nodes.sort_by_key(|node| cache.node_text(*node));
    users.extend(
        nodes
            .iter()
            .filter_map(|node| node_user(cache, scope, ip, *node)),
    );
    // Another IPAM does not look at the allocations that are left of earlier pods.
    if slot.is_some_and(|slot| matches!(slot.class(), OwnerClass::Pod(_)))
        && let [user] = &users[..]
        && user.pod().is_some()
        && user.is_foreign
    {
        return None;
    }
    let holder = slot.map(|slot| holder(cache, slot));
    Case::decide(ip, pool(), users, holder)
}

/// Returns whether a finding is about a handle or affinity that must be kept, because its block is
/// missing while addresses of that block are in use. Adoption reads the previous owners from these
/// objects, and nodes route to the block only as long as its affinity exists.
pub fn needs_rows(cache: &Inventory, subject: &FindingSubject) -> bool {
    let blocks = match &subject.row {
        SubjectRow::Handle(_, blocks) => blocks.as_slice(),
        SubjectRow::Affinity(_, cidr) => std::slice::from_ref(cidr),
        SubjectRow::Block(_) => return false,
    };
    blocks.iter().any(|cidr| is_lost_in_use(cache, *cidr))
}

/// Returns whether a block is missing while addresses of it are in use.
pub fn is_lost_in_use(cache: &Inventory, cidr: BlockCidr) -> bool {
    let needs_allocation = |pod| match cache.pod(pod) {
        Lookup::Seen(facts) => !facts.sandbox.as_ref().is_some_and(|s| s.bypasses_ipam),
        Lookup::Absent | Lookup::Unsure => true,
    };
    let is_unprotected = |ip| {
        (cache.reporters(ip).any(needs_allocation) || !cache.node_reporters(ip).is_empty())
            && cache.blocks_with(ip).next().is_none()
    };
    cache.block_of(cidr.net()).is_none()
        && (0..cidr.size())
            .filter_map(|n| cidr.ip(n))
            .any(is_unprotected)
}

/// Returns whether an allocated address has one user, who owns it. That is true of nearly all.
fn is_only_of_its_owner(cache: &Inventory, ip: IpAddr, slot: &Slot) -> bool {
    let mut pods = cache.reporters(ip);
    match (slot.class(), cache.node_reporters(ip)) {
        (OwnerClass::Pod(owner), []) => pods.all(|pod| pod == owner),
        // The tunnel of a node that no longer exists is that of the same node under a new name.
        (OwnerClass::Tunnel, [node]) => {
            let is_other = |owner| owner != *node && cache.node(owner) == Lookup::Seen(());
            pods.next().is_none() && !slot.node().is_some_and(is_other)
        }
        _ => false,
    }
}

fn pod_user(cache: &Inventory, scope: &IpamScope, ip: IpAddr, pod: PodId) -> Option<User> {
    let Lookup::Seen(facts) = cache.pod(pod) else {
        return None;
    };
    // The status of such a pod still shows the address, which was rightly released.
    if facts.finished_from.is_some() {
        return None;
    }
    let node = facts.node.map_or("", |node| cache.node_text(node));
    let mut user = User::of_facts(ip, cache.pod_name(pod), node, facts);
    user.is_foreign = scope.is_foreign(cache, facts.node, ip);
    Some(user)
}

fn refuse_on_foreign_node(
    cache: &Inventory,
    scope: &IpamScope,
    (ip, pod): (IpAddr, PodId),
    user: &mut User,
) {
    // Calico may serve a secondary network of such a node.
    if let Lookup::Seen(facts) = cache.pod(pod)
        && let Some(node) = facts.node.filter(|node| scope.is_foreign_node(*node))
        && facts
            .ips
            .iter()
            .take(facts.primary.into())
            .any(|own| *own == ip)
    {
        user.refuse_as_foreign(Unadoptable::ForeignNode);
        user.is_in_doubt =
            user.obstacle == Some(Unadoptable::ForeignNode) && scope.trusts_plugin(cache, node, ip);
    }
}

fn node_user(cache: &Inventory, scope: &IpamScope, ip: IpAddr, node: NodeId) -> Option<User> {
    let mut user = User::of_node(ip, cache.node_text(node), cache.node_facts(node)?)?;
    user.is_foreign = scope.is_foreign(cache, Some(node), ip);
    if let UserKind::Tunnel(tunnel) = user.kind
        && let Some(handle) = cache.handle_id(&handle_ids::tunnel(tunnel, &user.node))
        && !cache.members(handle).is_empty()
    {
        user.obstacle = Some(Unadoptable::TunnelHandleTaken);
    }
    Some(user)
}

fn holder(cache: &Inventory, slot: &Slot) -> Holder {
    let class = match slot.class() {
        OwnerClass::Pod(pod) => OwnerClass::Pod(cache.pod_name(pod)),
        OwnerClass::Vm(vm) => OwnerClass::Vm(vm.map(|vm| cache.vm_name(vm))),
        OwnerClass::Tunnel => OwnerClass::Tunnel,
        OwnerClass::Windows => OwnerClass::Windows,
        OwnerClass::Unowned => OwnerClass::Unowned,
        OwnerClass::Other => OwnerClass::Other,
    };
    let node = slot.node().map(|node| cache.node_text(node));
    Holder::new(class, node)
}

/// Returns the name of the smallest pool that contains an address.
pub fn pool_of(cache: &Inventory, ip: IpAddr) -> Option<String> {
    let pools = cache.tracker.pools();
    let pools = pools.filter_map(|(name, _, cidr)| Some((name, cidr?)));
    let containing = pools.filter(|(_, cidr)| cidr.contains(&ip));
    let (name, _) = containing.max_by_key(|(_, cidr)| cidr.prefix_len())?;
    Some(name.into())
}

/// Returns the blocks with addresses whose node has no affinity for them, or a pending one.
fn without_affinity(cache: &Inventory) -> BTreeSet<BlockCidr> {
    let mut found = BTreeSet::new();
    if !cache.completeness().affinities {
        return found;
    }
    for (_, block) in cache.blocks() {
        if let BlockOwner::Host(node) = block.owner
            && matches!(
                cache.row_state(node, block.cidr),
                None | Some(RowState::Pending)
            )
            && !block.is_empty()
        {
            found.extend(BlockCidr::new(block.cidr).ok());
        }
    }
    found
}
