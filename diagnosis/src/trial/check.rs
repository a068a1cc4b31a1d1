//! The checks that a change must pass.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use ipam::Row;
use ipam::capacity::Survey;
use ipam::capacity::by_name::serves_only_by_name;
use ipam::model::PoolKind;
use ipam::pools::{Family, Use};
use ipam_accounting::facts::NodeId;
use ipam_accounting::set::overlap;
use ipnet::IpNet;

use super::users::User;
use super::{Change, Setting, Trial};
use crate::Affected;
use crate::facts::cidrs_of;
use crate::need::Need;
use crate::placement::{Host, Shortfall};

/// Number of addresses or nodes that a refusal names.
const NAMED: usize = 3;

/// What a change would do. Displayed as a clause that begins with a verb.
#[derive(Clone, Debug)]
pub(crate) enum Harm {
    /// These addresses are in use, and would become assignable.
    Exposes(BTreeMap<IpAddr, User>),
    /// These pods would lose their last room.
    LastRoom(Vec<Loser>),
    /// The VXLAN tunnels of these nodes would lose their last address.
    LastTunnel(Vec<Loser>),
    /// The pool would overlap the enabled pool with this name.
    OverlapsPool(String),
    /// The pool, whose blocks have the prefix length `size`, would overlap a block of another size.
    OverlapsBlock { block: IpNet, size: u8 },
    /// No pod has used the pool, so others than pods may use its addresses.
    NotForPods {
        /// Whether the Tigera operator manages the pool.
        is_managed: bool,
    },
    /// New pods would need an address of this family, and get none on these nodes.
    NewFamily {
        family: Family,
        nodes: BTreeSet<String>,
    },
}

/// A pod or tunnel that would lose its last room.
#[derive(Clone, Debug)]
pub(crate) struct Loser {
    pub family: Family,
    /// The pools in which it has room now.
    pub pools: Vec<String>,
    pub shortfall: Shortfall,
}

/// Names the first nodes of the losers.
fn nodes_of(losers: &[Loser]) -> String {
    let nodes: BTreeSet<_> = losers.iter().map(|loser| &loser.shortfall.node).collect();
    Affected::of(nodes).phrase(NAMED)
}

impl fmt::Display for Harm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exposes(users) => {
                let users = users
                    .iter()
                    .map(|(ip, user)| format!("{ip} ({})", user.name));
                let users = Affected::of(users).phrase(NAMED);
                write!(
                    f,
                    "would let pods get addresses that are already in use: {users}"
                )
            }
            Self::LastRoom(losers) => {
                let nodes = nodes_of(losers);
                write!(f, "would leave no free address for new pods on {nodes}")
            }
            Self::LastTunnel(losers) => write!(
                f,
                "would leave no VXLAN tunnel address for {}, and so cut pods off from other nodes",
                nodes_of(losers)
            ),
            Self::OverlapsPool(pool) => write!(f, "would overlap pool {pool}"),
            Self::OverlapsBlock { block, size } => {
                write!(
                    f,
                    "would overlap block {block}, which does not match the block size {size}"
                )
            }
            Self::NewFamily { family, nodes } => write!(
                f,
                "would make the Tigera operator request an IPv{} address for every new pod, which \
                 pods on {} could not get",
                family.number(),
                Affected::of(nodes).phrase(NAMED)
            ),
            Self::NotForPods { .. } => f.write_str(
                "may assign addresses that belong to another network. The pool has no blocks and \
                 no pods, so it may exist only to exempt that network from NAT",
            ),
        }
    }
}

impl Harm {
    /// Returns what a person can do.
    fn way_out(&self) -> &'static str {
        match self {
            Self::Exposes(_) => {
                "Use a different range, or first reserve the network that contains these addresses"
            }
            Self::LastRoom(_) => "First add a pool that these pods can use",
            Self::LastTunnel(_) => {
                "First add a VXLAN pool that allows tunnels (see \
                 docs/runbooks.md#a-pool-for-vxlan-tunnels)"
            }
            Self::OverlapsPool(_) | Self::OverlapsBlock { .. } => {
                "Use a different range, or the same block size as the existing blocks"
            }
            Self::NewFamily { .. } => "First add a pool of that IP family that all pods can use",
            Self::NotForPods { is_managed: true } => {
                "Enable the pool in the Installation only if you know that it is intended for pods"
            }
            Self::NotForPods { is_managed: false } => {
                "Enable the pool only if you know that it is intended for pods"
            }
        }
    }
}

/// Why a step is not given: what it would do, and what a person can do instead.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{what} is not safe, because it {harm}. {}", harm.way_out())]
pub struct Refusal {
    what: String,
    pub(crate) harm: Harm,
}

impl Refusal {
    pub(super) fn new(change: &Change, harm: Harm) -> Self {
        let what = match change {
            Change::Cool | Change::Release(_) | Change::FreeBlocks(_) => {
                "releasing the addresses".into()
            }
            Change::Adopt => "adopting the addresses".into(),
            Change::AddPool(pool) if !pool.is_chosen() => "adding such a pool".into(),
            Change::AddPool(pool) => format!("adding a pool with the CIDR {}", pool.cidr),
            Change::Enable(pool) | Change::Reopen(pool) => format!("enabling pool {pool}"),
            Change::Disable { pool, .. } => format!("disabling pool {pool}"),
            Change::Delete(pool) => format!("deleting pool {pool}"),
            Change::Reserve { nets, .. } => {
                format!("reserving {}", Affected::of(nets).phrase(NAMED))
            }
            Change::Configure(Setting::StrictAffinity(true)) => "turning on strict affinity".into(),
            Change::Configure(Setting::StrictAffinity(false)) => {
                "turning off strict affinity".into()
            }
            Change::Configure(Setting::BlockLimit(_)) => "changing the block limit".into(),
            Change::Configure(Setting::PermitNewBlocks) => {
                "turning on automatic block allocation".into()
            }
        };
        Self { what, harm }
    }
}

impl Trial<'_> {
    /// Returns the worst that a change would do.
    pub(super) fn harm_of(&self, change: &Change) -> Option<Harm> {
        let after = self.after(change.clone());
        if let Some(overlap) = after.overlap(change) {
            return Some(overlap);
        }
        let exposed = self.exposed(change, &after);
        let has_hopeless_user = !exposed.values().all(User::can_be_protected);
        if !has_hopeless_user
            && let Change::Enable(name) = change
            && self.is_of_unknown_purpose(name)
        {
            let is_managed = self.facts().is_managed(name);
            return Some(Harm::NotForPods { is_managed });
        }
        if !exposed.is_empty() {
            return Some(Harm::Exposes(exposed));
        }
        if let Some(harm) = self.harm_of_new_family(change, &after) {
            return Some(harm);
        }
        let losers = self.losers(change, &after);
        if !losers.is_empty() {
            return Some(Harm::LastRoom(losers));
        }
        let losers = self.tunnel_losers(change);
        (!losers.is_empty()).then_some(Harm::LastTunnel(losers))
    }

    /// Returns whose last room an adoption would take. That is no reason against it.
    pub(crate) fn cost_of_adoption(&self) -> Option<Harm> {
        self.harm_of(&Change::Adopt)
    }

    /// Returns what the pool that a change opens would share addresses with. Calico's own client
    /// refuses such a pool, and its CRDs do not.
    fn overlap(&self, change: &Change) -> Option<Harm> {
        let name = match change {
            Change::AddPool(pool) if pool.is_chosen() => &pool.name,
            Change::Enable(name) | Change::Reopen(name) => name,
            _ => return None,
        };
        let facts = self.facts();
        let cidr = self.cidr_of(name)?;
        let size = self.pool(name)?.block_size;
        let mut pools = facts
            .pools
            .iter()
            .filter(|row| row.key != *name && !row.value.disabled);
        let overlaps = |other: &IpNet| overlap(*other, cidr);
        if let Some(row) = pools.find(|row| row.value.cidr.as_ref().is_ok_and(overlaps)) {
            return Some(Harm::OverlapsPool(row.key.clone()));
        }
        let mut blocks = facts.cache.blocks().map(|(_, block)| block.cidr);
        let block = blocks.find(|block| overlaps(block) && block.prefix_len() != size)?;
        Some(Harm::OverlapsBlock { block, size })
    }

    fn is_of_unknown_purpose(&self, name: &str) -> bool {
        // Nodes leave a disabled pool that is only for tunnels, so it has no blocks either.
        if self
            .pool(name)
            .is_some_and(|pool| pool.allowed_uses == [Use::Tunnel.as_str()])
        {
            return false;
        }
        let facts = self.facts();
        self.cidr_of(name).is_some_and(|cidr| {
            !facts.has_blocks(cidr) && !facts.cache.reported().any(|(ip, _)| cidr.contains(&ip))
        })
    }

    /// Returns the addresses in use that are assignable only after a change.
    fn exposed(&self, change: &Change, after: &Self) -> BTreeMap<IpAddr, User> {
        let reach = match change {
            Change::Cool | Change::Adopt | Change::Reserve { .. } => Vec::new(),
            Change::AddPool(pool) if !pool.is_chosen() => Vec::new(),
            Change::AddPool(pool) => vec![pool.cidr],
            Change::Release(ips) => ips.iter().copied().map(IpNet::from).collect(),
            Change::FreeBlocks(cidrs) => cidrs.clone(),
            Change::Enable(pool) | Change::Reopen(pool) => Vec::from_iter(self.cidr_of(pool)),
            // A pool that another one has masked may take over.
            Change::Disable { .. } | Change::Delete(_) => cidrs_of(self.facts().pools),
            Change::Configure(Setting::StrictAffinity(true)) => Vec::new(),
            Change::Configure(_) => self.pools_of_pods(),
        };
        let users = self.subject.users_in(&reach);
        if users.is_empty() {
            return BTreeMap::new();
        }
        let before = self.copy();
        let mut after = after.copy();
        // The operator's copy cannot release, so only pools and reservations decide.
        if matches!(change, Change::Release(_)) {
            after.remove_blocks(|_| true);
        }
        // The setting may have been all that kept pods from an address.
        let is_setting = matches!(change, Change::Configure(_));
        users
            .into_iter()
            .filter(|(ip, _)| after.can_assign(*ip) && (is_setting || !before.can_assign(*ip)))
            .map(|(ip, user)| (ip, user.clone()))
            .collect()
    }

    /// Returns the ranges of the pools that have blocks, or that serve pods which do not name them.
    fn pools_of_pods(&self) -> Vec<IpNet> {
        let facts = self.facts();
        let ranges = facts.pools.iter().filter_map(|row| {
            let cidr = row.value.cidr.clone().ok()?;
            let is_used = !serves_only_by_name(&row.value) || facts.has_blocks(cidr);
            let is_of_nodes = row.value.allows(Use::Workload) || row.value.allows(Use::Tunnel);
            (is_used && is_of_nodes).then_some(cidr)
        });
        ranges.collect()
    }

    /// Returns the pods that have room only before a change.
    fn losers(&self, change: &Change, after: &Self) -> Vec<Loser> {
        let may_take_room = match change {
            Change::Cool | Change::Release(_) | Change::FreeBlocks(_) => false,
            Change::AddPool(pool) => pool.is_chosen(),
            Change::Configure(setting) => setting.restricts(&self.config()),
            Change::Adopt
            | Change::Enable(_)
            | Change::Reopen(_)
            | Change::Disable { .. }
            | Change::Delete(_)
            | Change::Reserve { .. } => true,
        };
        if !may_take_room {
            return Vec::new();
        }
        let mut survey_before = self.survey();
        let mut survey_after = after.survey();
        let mut losers = Vec::new();
        for (need, nodes) in self.subject.needs() {
            let need_before = self.redirected(need);
            let need_after = after.redirected(need);
            for node in nodes {
                let host = Host::of(self.facts().cache, *node);
                let left = need_after.room(&mut survey_after, &host);
                if left.total() > 0 || need.mistake().is_some() {
                    continue;
                }
                let room = need_before.room(&mut survey_before, &host);
                if room.total() > 0 {
                    losers.push(Loser {
                        family: need.family,
                        pools: room.pools,
                        shortfall: Shortfall::of_pod(&host, need.family, left.reason()),
                    });
                }
            }
        }
        losers
    }

    /// Returns what the next pods of a node need of the other family, if they name no pools for it.
    pub(crate) fn other_need(&self, node: NodeId, family: Family) -> Option<&Need> {
        let (need, _) = self.subject.needs().iter().find(|(need, nodes)| {
            need.family != family
                && need.naming.is_none()
                && need.named.is_empty()
                && nodes.contains(&node)
        })?;
        Some(need)
    }

    /// Returns the addresses in use that a new pod can get.
    pub(crate) fn endangered(&self) -> BTreeMap<IpAddr, User> {
        if self.facts().scope.of_cluster().is_some() {
            return BTreeMap::new();
        }
        self.endangered_in(&self.pools_of_pods())
    }

    /// Returns the addresses in use that can be assigned in these ranges.
    pub(crate) fn endangered_in(&self, nets: &[IpNet]) -> BTreeMap<IpAddr, User> {
        let copy = LazyCell::new(|| self.copy());
        self.subject
            .users_in(nets)
            .into_iter()
            .filter(|(ip, _)| copy.can_assign(*ip))
            .map(|(ip, user)| (ip, user.clone()))
            .collect()
    }

    pub(crate) fn survey(&self) -> Survey {
        let mut capacity = self.copy();
        // The labels of namespaces come with the requests.
        if self.facts().requests.is_none() {
            capacity = capacity.for_any_namespace();
        }
        capacity.survey(self.now())
    }

    /// Returns whether a change only keeps IPAM from assigning addresses that are in use.
    pub(super) fn only_protects(&self, change: &Change) -> bool {
        let Change::Reserve { nets, .. } = change else {
            return false;
        };
        let users = self.subject.users_in(nets);
        let cache = self.facts().cache;
        let is_used = |ip: IpAddr| users.contains_key(&ip) || cache.reporters(ip).next().is_some();
        let addresses = nets
            .iter()
            .flat_map(|net| net.subnets(net.max_prefix_len()));
        addresses.flatten().all(|single| is_used(single.addr()))
    }

    /// Returns the addresses of pods and tunnels that lie in no enabled pool, and have no
    /// allocation.
    pub(crate) fn unallocated_outside_pools(&self, family: Family) -> Vec<IpAddr> {
        let everything = match family {
            Family::V4 => IpNet::V4(Default::default()),
            Family::V6 => IpNet::V6(Default::default()),
        };
        let rows = self.facts().pools.iter().filter(|row| !row.value.disabled);
        let pools = cidrs_of(rows);
        let mut users = self.subject.users_in(&[everything]);
        users.retain(|ip, user| user.can_be_protected() && !pools.iter().any(|p| p.contains(ip)));
        users.into_keys().collect()
    }

    /// Returns whether an annotation or a CNI configuration that was read specifies a pool.
    pub(crate) fn is_requested(&self, pool: IpNet) -> bool {
        let mut named = self.subject.needs().keys().flat_map(|need| &need.named);
        named.any(|cidr| cidr.trunc() == pool)
    }

    /// Returns whether a reservation has an address before the changes.
    pub(crate) fn is_reserved(&self, ip: IpAddr) -> bool {
        self.subject.capacity.is_reserved(ip)
    }

    /// Returns the addresses that a pod, a tunnel, a node or a Service uses without an allocation.
    pub(crate) fn used_addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.subject.users().keys().copied()
    }

    /// Returns the unreserved addresses of nodes and Services in the enabled ones of these pools.
    pub(crate) fn unreserved_external_addresses(
        &self,
        pools: &[Row<PoolKind>],
    ) -> BTreeSet<IpAddr> {
        let open = pools.iter().filter(|row| !row.value.disabled);
        let mut users = self.subject.users_in(&cidrs_of(open));
        users.retain(|_, user| !user.can_be_protected());
        self.unreserved(users.into_keys()).collect()
    }

    /// Returns whether a pod, a tunnel, a node or a Service uses an address in these ranges.
    pub(crate) fn has_users_in(&self, nets: &[IpNet]) -> bool {
        !self.subject.users_in(nets).is_empty()
    }
}
