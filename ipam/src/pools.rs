//! Pool qualification: decides which pools, and thereby which blocks, a request may use.
//!
//! [`enabled`] excludes pools that are masked by an overlapping pool. [`qualify`] returns the
//! [`QualifiedPools`] of a request, with the reason for every pool that was rejected. All decisions
//! about whether a request may use a block are made there.

mod error;
mod state;

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;

use ipam_accounting::set::overlap;
use ipnet::IpNet;

use crate::block::HostReserve;
pub use crate::compat::pools::*;
use crate::ids::BlockCidr;
use crate::model::{Allocatable, Pool, PoolKind};
use crate::selector::{Labels, Selector, SelectorError};
use crate::store::{Listing, Row};

pub use self::error::PoolError;
pub use self::state::PoolState;

/// Why a pool is rejected for its node selector.
const NODE_NOT_SELECTED: &str = "its node selector does not select the node";
/// Why a pool is rejected for its namespace selector.
const NAMESPACE_NOT_SELECTED: &str = "its namespace selector does not select the namespace";

/// Intended use of addresses, which the pool must allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Use {
    /// Pods and virtual machines.
    Workload,
    /// Tunnel addresses of nodes.
    Tunnel,
    /// Services of type `LoadBalancer`.
    LoadBalancer,
}

impl Use {
    /// Returns the name of the use in the field `allowedUses` of a pool.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Workload => "Workload",
            Self::Tunnel => "Tunnel",
            Self::LoadBalancer => "LoadBalancer",
        }
    }
}

/// An address family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    /// IPv4.
    V4,
    /// IPv6.
    V6,
}

impl Family {
    /// Returns the family of a CIDR.
    pub fn of(net: IpNet) -> Self {
        if matches!(net, IpNet::V4(_)) {
            Family::V4
        } else {
            Family::V6
        }
    }

    /// Returns the family of an address.
    pub fn of_ip(ip: IpAddr) -> Self {
        if ip.is_ipv4() { Family::V4 } else { Family::V6 }
    }

    /// Returns the number of bits of an address.
    pub fn bits(self) -> u8 {
        if self == Family::V4 { 32 } else { 128 }
    }

    /// Returns `4` or `6`.
    pub fn number(self) -> u8 {
        if self == Family::V4 { 4 } else { 6 }
    }
}

/// An enabled pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Enabled {
    /// Name of the pool.
    pub name: String,
    /// CIDR of the pool, without host bits.
    pub cidr: IpNet,
    /// The pool as stored.
    pub pool: Pool,
    /// The parsed node selector.
    pub node_selector: Result<Selector, SelectorError>,
    /// The parsed namespace selector.
    pub namespace_selector: Result<Selector, SelectorError>,
}

/// Returns the enabled pools of a family, sorted by name, without those that an overlapping pool
/// masks.
///
/// # Examples
/// The pool 10.0.0.0/16 is marked as allocatable. It masks the new pool 10.0.1.0/24, which is not
/// marked yet:
///
/// ```
/// use ipam::model::PoolKind;
/// use ipam::{Family, Freshness, Table, pools};
///
/// # let lab = ipam_lab::Lab::new(&["10.0.0.0/16", "10.0.1.0/24"], &["node-1"]);
/// # let ipam = &lab.ipam;
/// # futures::executor::block_on(async {
/// # lab.change_pool("10.0.0.0/16", |pool| pool.allocatable = ipam::model::Allocatable::True);
/// let listing = Table::<PoolKind>::list(ipam.store(), &(), Freshness::Latest).await?;
/// // A pool that cannot be decoded is not among the rows, although it may mask other pools.
/// assert!(listing.undecodable.is_empty());
///
/// let enabled = pools::enabled(&listing.rows, Family::V4);
/// let cidrs: Vec<_> = enabled.iter().map(|pool| pool.cidr.to_string()).collect();
/// assert_eq!(cidrs, ["10.0.0.0/16"]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// # }).unwrap();
/// ```
#[doc(alias = "GetEnabledPools")]
pub fn enabled(pools: &[Row<PoolKind>], family: Family) -> Vec<Enabled> {
    let parsed = enabled_rows(pools, family).map(|(row, cidr)| Enabled {
        name: row.key.clone(),
        cidr,
        node_selector: row.value.node_selector.parse(),
        namespace_selector: row.value.namespace_selector.parse(),
        pool: row.value.clone(),
    });
    let mut enabled = Vec::from_iter(parsed);
    enabled.sort_by(|a, b| a.name.cmp(&b.name));
    enabled
}

/// Returns the rows of the pools that [`enabled`] returns, each with its CIDR, in their given order.
fn enabled_rows(
    pools: &[Row<PoolKind>],
    family: Family,
) -> impl Iterator<Item = (&Row<PoolKind>, IpNet)> {
    let masking = pools.iter().filter(|row| masks(&row.value));
    let masking = Vec::from_iter(masking);
    pools.iter().filter_map(move |row| {
        let cidr = cidr_if_enabled(row, masking.iter().copied())?;
        (Family::of(cidr) == family).then_some((row, cidr))
    })
}

/// Returns whether a pool takes precedence over those that overlap it and are not checked yet.
fn masks(pool: &Pool) -> bool {
    !pool.disabled && (pool.deleting || pool.allocatable == Allocatable::True)
}

/// Returns the CIDR of a pool, without host bits, if the pool is enabled beside the `masking` ones.
fn cidr_if_enabled<'a>(
    row: &Row<PoolKind>,
    mut masking: impl Iterator<Item = &'a Row<PoolKind>>,
) -> Option<IpNet> {
    let pool = &row.value;
    if pool.deleting || pool.disabled || pool.allocatable == Allocatable::False {
        return None;
    }
    let cidr = pool.cidr.as_ref().ok()?.trunc();
    let overlaps = |other: &IpNet| overlap(other.trunc(), cidr);
    let is_masked = pool.allocatable != Allocatable::True
        && masking
            .any(|other| other.key != row.key && other.value.cidr.as_ref().is_ok_and(overlaps));
    (!is_masked).then_some(cidr)
}

/// Returns the pools, without those over which an undecodable pool may take precedence.
///
/// These are the pools that the pool controller has not checked yet, so they count as not
/// allocatable. Where no pool has the condition `Allocatable`, there is no pool controller, and no
/// pool takes precedence over another.
pub(crate) fn without_uncertain(pools: &Listing<PoolKind>) -> Cow<'_, [Row<PoolKind>]> {
    let unchecked = |row: &Row<PoolKind>| row.value.allocatable == Allocatable::Unstated;
    if pools.undecodable.is_empty() || pools.iter().all(unchecked) {
        return pools.rows.as_slice().into();
    }
    let mut rows = pools.rows.clone();
    for row in rows.iter_mut().filter(|row| unchecked(row)) {
        row.value.allocatable = Allocatable::False;
    }
    rows.into()
}

/// Returns the first pool, in the order of `pools`, that contains an address.
pub fn pool_for(ip: IpAddr, pools: &[Enabled]) -> Option<&Enabled> {
    pools.iter().find(|p| p.cidr.contains(&ip))
}

/// Returns the block of a pool that contains an address.
pub fn block_for(ip: IpAddr, pool: &Pool) -> Option<BlockCidr> {
    BlockCidr::new(IpNet::new(ip, pool.block_size).ok()?).ok()
}

/// Returns the block that contains an address according to the pools, enabled or not. The block may
/// not exist, for example because the block size of the pool was changed.
pub(crate) fn expected_block(ip: IpAddr, pools: &[Row<PoolKind>]) -> Option<BlockCidr> {
    block_for(ip, containing_pool(ip, pools)?)
}

/// Returns the first pool that contains an address, enabled or not.
pub(crate) fn containing_pool(ip: IpAddr, pools: &[Row<PoolKind>]) -> Option<&Pool> {
    let mut pools = pools.iter().map(|row| &row.value);
    pools.find(|pool| pool.cidr.as_ref().is_ok_and(|cidr| cidr.contains(&ip)))
}

/// Returns the longest block prefix that leaves room for addresses beside a host reservation.
///
/// # Errors
/// Returns an error if the reservation contains no address.
pub fn longest_prefix(family: Family, reserve: Option<&HostReserve>) -> Result<u8, PoolError> {
    let Some(reserve) = reserve else {
        return Ok(family.bits());
    };
    let reserved = reserve.first.saturating_add(reserve.last);
    if reserved == 0 {
        return Err(PoolError::EmptyReserve);
    }
    let host_bits = u32::BITS - reserved.leading_zeros();
    Ok(family.bits().saturating_sub(host_bits as u8))
}

/// Requirements of a request on its pools.
#[derive(Clone, Debug)]
pub struct PoolRequest<'a> {
    /// Address family of the request.
    pub family: Family,
    /// Intended use of the addresses.
    pub intended_use: &'a str,
    /// Pools that the request names. If there are any, selectors and the assignment mode are
    /// ignored; all other rules apply.
    pub named: &'a [IpNet],
    /// Name of the host, for error messages.
    pub host: &'a str,
    /// Labels of the node; empty for a virtual owner.
    pub node: &'a Labels,
    /// Labels of the namespace, if there is one.
    pub namespace: Option<&'a Labels>,
    /// Addresses that the host reserves in each block.
    pub reserve: Option<&'a HostReserve>,
}

/// The pools that a request may use. Every decision about whether a block may be used or released
/// for a request is made here.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QualifiedPools {
    /// Qualified pools, in the order in which they are tried.
    pub pools: Vec<Enabled>,
    /// Pools selected for the node, whatever their allowed uses. The node keeps their empty blocks.
    selected: Vec<Enabled>,
    enabled: Arc<[Enabled]>,
    /// Rejected pools, each with the reason.
    pub not_taken: Vec<(String, &'static str)>,
}

impl QualifiedPools {
    /// Returns the pools of a node outside of a request, for [`Self::gives_up`]. Every enabled pool
    /// that may select the node counts as selected, because a later request may use it.
    pub(crate) fn for_node(enabled: &Arc<[Enabled]>, node: &Labels) -> Self {
        let selected = enabled.iter().filter(|pool| !deselects(pool, node));
        Self {
            selected: selected.cloned().collect(),
            enabled: enabled.clone(),
            ..Self::default()
        }
    }

    /// Returns whether the request may use a block, that is, whether a qualified pool contains its
    /// base address.
    ///
    /// # Examples
    /// `rows` holds the pool 10.0.0.0/24, which selects all nodes, and the pool 10.1.0.0/24, which
    /// selects the nodes of zone `b`:
    ///
    /// ```
    /// use ipam::pools::{PoolRequest, qualify};
    /// use ipam::selector::Labels;
    /// use ipam::{Family, Use};
    ///
    /// # let lab = ipam_lab::Lab::new(&["10.0.0.0/24", "10.1.0.0/24"], &[]);
    /// # lab.change_pool("10.1.0.0/24", |pool| pool.node_selector = "zone == 'b'".into());
    /// # let rows = lab.store.rows::<ipam::model::PoolKind>();
    /// let request = PoolRequest {
    ///     family: Family::V4,
    ///     intended_use: Use::Workload.as_str(),
    ///     named: &[],
    ///     host: "node-1",
    ///     node: &Labels::from([("zone".into(), "a".into())]),
    ///     namespace: None,
    ///     reserve: None,
    /// };
    /// let qualified = qualify(&rows, &request)?;
    /// assert!(qualified.may_use("10.0.0.64/26".parse()?));
    /// assert!(!qualified.may_use("10.1.0.64/26".parse()?));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias = "MayUse")]
    #[doc(alias = "PoolClaim.MayUse")]
    pub fn may_use(&self, block: BlockCidr) -> bool {
        self.pools
            .iter()
            .any(|p| p.cidr.contains(&block.net().network()))
    }

    /// Returns whether the node should release an empty block: the pool of the block is enabled,
    /// and its node selector does not select the node. Conditions that concern only this request,
    /// such as the intended use, never cause a release.
    pub fn gives_up(&self, block: BlockCidr, node: &Labels) -> bool {
        let base = block.net().network();
        let taken = self.may_use(block) || self.selected.iter().any(|p| p.cidr.contains(&base));
        !taken && pool_for(base, &self.enabled).is_some_and(|p| deselects(p, node))
    }
}

/// Returns whether the node selector of a pool is valid and does not select the node.
pub fn deselects(pool: &Enabled, node: &Labels) -> bool {
    matches!(&pool.node_selector, Ok(selector) if !selector.matches(node))
}

/// Why a pool does not serve the requests of a node that name no pools.
// Public only for the other crates of this repository.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotForNode {
    /// The pool assigns addresses only on request.
    Manual,
    /// Its node selector does not match the node.
    NotSelected,
}

/// Returns why a pool is not meant for a node, whatever the namespace and the use of a request are.
/// A pool whose selector is invalid is meant for every node: requests fail, and do not pass it over.
// Public only for the other crates of this repository.
#[doc(hidden)]
pub fn why_not_for_node(pool: &Enabled, node: &Labels) -> Option<NotForNode> {
    if pool.pool.manual {
        Some(NotForNode::Manual)
    } else {
        deselects(pool, node).then_some(NotForNode::NotSelected)
    }
}

/// Returns a selector of a pool, unless it is invalid.
fn valid<'a>(
    pool: &Enabled,
    selector: &'a Result<Selector, SelectorError>,
) -> Result<&'a Selector, PoolError> {
    selector
        .as_ref()
        .map_err(|e| PoolError::BadSelector(pool.name.clone(), e.to_string()))
}

/// Returns why a request that names no pools passes over a pool; `None` if it selects the pool.
fn why_passed_over(
    pool: &Enabled,
    wanted: &PoolRequest<'_>,
) -> Result<Option<&'static str>, PoolError> {
    static NO_LABELS: Labels = Labels::new();
    let namespace = wanted.namespace.unwrap_or(&NO_LABELS);
    Ok(match why_not_for_node(pool, wanted.node) {
        Some(NotForNode::Manual) => {
            Some("its addresses are assigned only on request (assignmentMode: Manual)")
        }
        Some(NotForNode::NotSelected) => Some(NODE_NOT_SELECTED),
        None => {
            valid(pool, &pool.node_selector)?;
            let namespaces = valid(pool, &pool.namespace_selector)?;
            (!namespaces.matches(namespace)).then_some(NAMESPACE_NOT_SELECTED)
        }
    })
}

/// Returns whether a request that names no pools could use a pool if its selectors matched.
pub(crate) fn is_only_unselected(pool: &Enabled, wanted: &PoolRequest<'_>) -> bool {
    let longest = longest_prefix(wanted.family, wanted.reserve);
    longest.is_ok_and(|longest| pool.pool.block_size <= longest)
        && pool.pool.allows(wanted.intended_use)
        && matches!(
            why_passed_over(pool, wanted),
            Ok(Some(NODE_NOT_SELECTED | NAMESPACE_NOT_SELECTED))
        )
}

/// Returns the pools that the request names or, if it names none, those that select its node and
/// namespace. Calls `reject` with the name of each pool that does not, and the reason.
fn select<'a>(
    pools: impl Iterator<Item = &'a Enabled> + Clone,
    wanted: &PoolRequest<'_>,
    reject: &mut impl FnMut(&str, &'static str),
) -> Result<Vec<&'a Enabled>, PoolError> {
    if !wanted.named.is_empty() {
        let named = wanted.named.iter().map(IpNet::trunc).map(|cidr| {
            let found = pools.clone().find(|p| p.cidr == cidr);
            found.ok_or(PoolError::Unknown(cidr))
        });
        return named.collect();
    }
    let mut selected = Vec::new();
    for pool in pools {
        match why_passed_over(pool, wanted)? {
            Some(why) => reject(&pool.name, why),
            None => selected.push(pool),
        }
    }
    Ok(selected)
}

/// Returns the pools that are selected for a request, if one of them allows its intended use. Calls
/// `reject` for the pools that it may not use.
fn choose<'a>(
    enabled: &'a [Enabled],
    wanted: &PoolRequest<'_>,
    reject: &mut impl FnMut(&str, &'static str),
) -> Result<Vec<&'a Enabled>, PoolError> {
    let family = wanted.family;
    let intended_use = wanted.intended_use;
    if let Some(wrong) = wanted.named.iter().find(|n| Family::of(**n) != family) {
        return Err(PoolError::WrongFamily(*wrong, family.number()));
    }
    let longest = longest_prefix(family, wanted.reserve)?;
    let fits = |pool: &&Enabled| pool.pool.block_size <= longest;
    for pool in enabled.iter().filter(|pool| !fits(pool)) {
        reject(&pool.name, "its blocks cannot hold the host's reservation");
    }
    if !enabled.iter().any(|pool| fits(&pool)) {
        return Err(PoolError::NoQualifiedPool(format!(
            "no enabled IPv{} pool with large enough blocks",
            family.number()
        )));
    }
    let selected = select(enabled.iter().filter(fits), wanted, reject)?;
    if selected.is_empty() {
        return Err(PoolError::NoneForNode(wanted.host.into()));
    }
    for pool in selected
        .iter()
        .filter(|pool| !pool.pool.allows(intended_use))
    {
        reject(
            &pool.name,
            "its allowedUses do not include the intended use",
        );
    }
    if !selected.iter().any(|pool| pool.pool.allows(intended_use)) {
        return Err(PoolError::NoQualifiedPool(format!(
            "no pools match the required use {intended_use}"
        )));
    }
    Ok(selected)
}

/// Returns the pools that every request rejects, with the reason.
fn unreadable(all: &[Row<PoolKind>]) -> impl Iterator<Item = (String, &'static str)> {
    let rows = all.iter().filter(|row| row.value.cidr.is_err());
    rows.map(|row| (row.key.clone(), "its CIDR is invalid"))
}

/// Determines the pools that a request may use. [`QualifiedPools::may_use`] has an example.
///
/// # Errors
/// See [`PoolError`].
pub fn qualify(
    all: &[Row<PoolKind>],
    wanted: &PoolRequest<'_>,
) -> Result<QualifiedPools, PoolError> {
    let mut not_taken = Vec::from_iter(unreadable(all));
    let mut reject = |name: &str, why| not_taken.push((name.to_owned(), why));
    let qualified = qualify_among(&enabled(all, wanted.family).into(), wanted, &mut reject)?;
    Ok(QualifiedPools {
        not_taken,
        ..qualified
    })
}

/// Does the same as [`qualify`] for a caller that has the [`enabled`] pools of the family, but
/// passes the rejected ones to `reject` instead of listing them.
pub(crate) fn qualify_among(
    enabled: &Arc<[Enabled]>,
    wanted: &PoolRequest<'_>,
    reject: &mut impl FnMut(&str, &'static str),
) -> Result<QualifiedPools, PoolError> {
    let selected = choose(enabled, wanted, reject)?;
    let usable = selected
        .iter()
        .filter(|p| p.pool.allows(wanted.intended_use));
    Ok(QualifiedPools {
        pools: usable.copied().cloned().collect(),
        selected: selected.into_iter().cloned().collect(),
        enabled: enabled.clone(),
        not_taken: Vec::new(),
    })
}

/// Returns the pools of [`qualify`] without copying any, for a caller with many requests, which has
/// the [`enabled`] pools of the family. Calls `reject` with each entry of
/// [`QualifiedPools::not_taken`].
///
/// # Errors
/// Those of [`qualify`].
// Public only for the other crates of this repository.
#[doc(hidden)]
pub fn qualify_borrowed<'a>(
    all: &[Row<PoolKind>],
    enabled: &'a [Enabled],
    wanted: &PoolRequest<'_>,
    mut reject: impl FnMut(&str, &'static str),
) -> Result<Vec<&'a Enabled>, PoolError> {
    unreadable(all).for_each(|(name, why)| reject(&name, why));
    let mut pools = choose(enabled, wanted, &mut reject)?;
    pools.retain(|pool| pool.pool.allows(wanted.intended_use));
    Ok(pools)
}

/// Returns the pool and the block of an explicitly requested address. Only the allowed uses of the
/// pool are checked, not its selectors or assignment mode.
///
/// # Errors
/// Returns an error if the address lies in no enabled pool, or if `intended_use` is given and the
/// pool does not allow it.
pub fn pool_for_assign(
    all: &[Row<PoolKind>],
    ip: IpAddr,
    intended_use: Option<&str>,
) -> Result<(Enabled, BlockCidr), PoolError> {
    let enabled = enabled(all, Family::of_ip(ip));
    let pool = pool_for(ip, &enabled).ok_or(PoolError::NotInPool(ip))?;
    if let Some(wanted) = intended_use
        && !pool.pool.allows(wanted)
    {
        let allowed = pool.pool.allowed_uses.join(", ");
        return Err(PoolError::UseNotAllowed {
            ip,
            pool: pool.name.clone(),
            wanted: wanted.into(),
            allowed,
        });
    }
    let block = block_for(ip, &pool.pool).ok_or(PoolError::NotInPool(ip))?;
    Ok((pool.clone(), block))
}

#[cfg(test)]
mod tests;
