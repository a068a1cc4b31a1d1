//! Requests for addresses, and their results.

use std::net::IpAddr;
use std::sync::Arc;

use chrono::TimeDelta;
use ipam_accounting::facts::Attrs;
use ipnet::IpNet;

use super::reads::AssignmentSnapshot;
use crate::Error;
use crate::block::HostReserve;
use crate::ids::{BlockCidr, Owner, check_handle, check_host};
use crate::model::Config;
use crate::per_family::PerFamily;
use crate::pools::{Family, PoolError, PoolRequest, Use};
use crate::selector::Labels;
use crate::store::Freshness;

/// Name of the virtual owner of load-balancer addresses.
pub const LOAD_BALANCER: &str = "load-balancer";
/// Maximum number of blocks per host if neither the configuration nor the request sets a limit.
pub const DEFAULT_MAX_BLOCKS: u32 = 20;
/// Maximum number of addresses of a family in one call.
pub const MAX_ADDRESSES: usize = 65_536;

/// Minimum time since a block was claimed before the empty block may be released or taken over, so
/// that a host can use a block that it has just claimed.
pub const MIN_CLAIM_AGE: TimeDelta = TimeDelta::minutes(1);

/// A request for addresses. Create one with [`AutoAssign::new`] and add the optional parts.
#[derive(Clone, Debug)]
pub struct AutoAssign {
    pub(crate) host: String,
    pub(crate) intended_use: Use,
    /// Number of addresses to assign.
    pub(crate) num: PerFamily<usize>,
    pub(crate) handle: Option<String>,
    pub(crate) attrs: Attrs,
    pub(crate) pools: PerFamily<Vec<IpNet>>,
    pub(crate) reserve: PerFamily<Option<HostReserve>>,
    pub(crate) max_blocks: u32,
    pub(crate) max_per_handle: Option<u32>,
    pub(crate) all_or_nothing: bool,
    pub(crate) namespace: Option<Labels>,
    pub(crate) windows: bool,
    /// Whether the host gets only one block, unless it already has several.
    pub(crate) single_block: bool,
    pub(crate) fresh: Freshness,
    pub(crate) snapshot: Option<Arc<AssignmentSnapshot>>,
}

impl AutoAssign {
    /// Creates a request of `host`. The number of addresses is set with [`Self::v4`] and
    /// [`Self::v6`].
    pub fn new(host: &str, intended_use: Use) -> Self {
        Self {
            host: host.into(),
            intended_use,
            num: PerFamily::default(),
            handle: None,
            attrs: Attrs::new(),
            pools: PerFamily::default(),
            reserve: PerFamily::default(),
            max_blocks: 0,
            max_per_handle: None,
            all_or_nothing: false,
            namespace: None,
            windows: false,
            single_block: false,
            fresh: Freshness::Cached,
            snapshot: None,
        }
    }

    /// Returns what one family requires of its pools, on a node with these labels.
    pub(super) fn pool_request<'a>(&'a self, family: Family, node: &'a Labels) -> PoolRequest<'a> {
        PoolRequest {
            family,
            intended_use: self.intended_use.as_str(),
            named: &self.pools[family],
            host: &self.host,
            node,
            namespace: self.namespace.as_ref(),
            reserve: self.reserve[family].as_ref(),
        }
    }

    /// Sets the number of IPv4 addresses.
    #[must_use]
    pub fn v4(mut self, count: usize) -> Self {
        self.num.v4 = count;
        self
    }

    /// Sets the number of IPv6 addresses.
    #[must_use]
    pub fn v6(mut self, count: usize) -> Self {
        self.num.v6 = count;
        self
    }

    /// Restricts a family to these pools, which are tried in this order.
    #[must_use]
    pub fn pools(mut self, family: Family, pools: &[IpNet]) -> Self {
        self.pools[family] = pools.to_vec();
        self
    }

    /// Sets the addresses that the host reserves for itself in each new block of a family.
    #[must_use]
    pub fn reserve(mut self, family: Family, reserve: HostReserve) -> Self {
        self.reserve[family] = Some(reserve);
        self
    }

    /// Requires all requested addresses, of both families. If some are missing, the call frees those
    /// that it has assigned. They have no cooldown, because nothing has used them; with one, pods that
    /// wait for the last addresses of both families could hinder each other forever.
    ///
    /// Nothing may use an address of the handle before the call has returned. The option therefore
    /// excludes [`Self::max_per_handle`], which lets concurrent calls share addresses, for this
    /// request and for all others of the handle.
    ///
    /// Addresses that could not be freed are part of the result. They stay allocated until the caller
    /// releases them, and so do the addresses of a call that was dropped.
    #[must_use]
    pub fn all_or_nothing(mut self) -> Self {
        self.all_or_nothing = true;
        self
    }

    /// Sets the labels of the namespace of the workload.
    #[must_use]
    pub fn namespace(mut self, labels: Labels) -> Self {
        self.namespace = Some(labels);
        self
    }

    /// Marks the caller as a Windows host, which cannot use the blocks of other hosts.
    #[must_use]
    pub fn windows(mut self) -> Self {
        self.windows = true;
        self
    }

    /// Sets how fresh the pools, reservations and affinities must be.
    #[must_use]
    pub fn fresh(mut self, fresh: Freshness) -> Self {
        self.fresh = fresh;
        self
    }

    /// Supplies a snapshot from the caller's own watches, which saves the first read. Several
    /// requests can share one snapshot.
    #[must_use]
    pub fn snapshot(mut self, snapshot: impl Into<Arc<AssignmentSnapshot>>) -> Self {
        self.snapshot = Some(snapshot.into());
        self
    }

    pub(crate) fn owner(&self) -> Owner {
        owner(&self.host, Some(self.intended_use.as_str()))
    }

    pub(super) fn check(&self) -> Result<(), Error> {
        check_host(&self.host)?;
        if let Some(handle) = &self.handle {
            check_handle(handle)?;
        }
        let larger_count = self.num.v4.max(self.num.v6);
        if larger_count == 0 {
            return Err(Error::InvalidArgument("both counts are 0".into()));
        }
        if larger_count > MAX_ADDRESSES {
            return Err(Error::InvalidArgument(format!(
                "a count is above {MAX_ADDRESSES}"
            )));
        }
        if self.all_or_nothing && self.max_per_handle.is_some() {
            return Err(Error::InvalidArgument(
                "all_or_nothing and max_per_handle are mutually exclusive".into(),
            ));
        }
        for family in [Family::V4, Family::V6] {
            if let Some(wrong) = self.pools[family]
                .iter()
                .find(|p| Family::of(**p) != family)
            {
                return Err(PoolError::WrongFamily(*wrong, family.number()).into());
            }
        }
        Ok(())
    }
}

/// A request for a block in each family for which a host reservation is given. Create one with
/// [`EnsureBlock::new`].
#[derive(Clone, Debug)]
pub struct EnsureBlock(pub(super) AutoAssign);

impl EnsureBlock {
    /// Creates a request of `host`.
    pub fn new(host: &str) -> Self {
        Self(AutoAssign::new(host, Use::Workload))
    }

    /// Requests a block of a family. If a new block is created, `reserve` tells which addresses the
    /// host reserves for itself in the block.
    #[must_use]
    pub fn family(self, family: Family, reserve: HostReserve) -> Self {
        Self(self.0.reserve(family, reserve))
    }

    /// Marks the caller as a Windows host, which cannot use the blocks of other hosts.
    #[must_use]
    pub fn windows(self) -> Self {
        Self(self.0.windows())
    }

    /// Restricts a family to these pools, which are tried in this order.
    #[must_use]
    pub fn pools(self, family: Family, pools: &[IpNet]) -> Self {
        Self(self.0.pools(family, pools))
    }
}

/// Blocks of a host. A family is `None` if no block of it was requested.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EnsuredBlocks {
    /// IPv4.
    pub v4: Option<BlockCidr>,
    /// IPv6.
    pub v6: Option<BlockCidr>,
}

/// A request for a given address. Create one with [`AssignIp::new`] and add the optional parts.
#[derive(Clone, Debug)]
#[doc(alias = "AssignIPArgs")]
pub struct AssignIp {
    pub(super) ip: IpAddr,
    pub(super) host: String,
    pub(super) handle: Option<String>,
    pub(super) attrs: Attrs,
    pub(super) intended_use: Option<String>,
    pub(super) reserve: Option<HostReserve>,
    pub(super) max_blocks: u32,
    pub(super) max_per_handle: Option<u32>,
}

impl AssignIp {
    /// Creates a request of `host` for the address `ip`.
    pub fn new(ip: IpAddr, host: &str) -> Self {
        Self {
            ip,
            host: host.into(),
            handle: None,
            attrs: Attrs::new(),
            intended_use: None,
            reserve: None,
            max_blocks: 0,
            max_per_handle: None,
        }
    }

    /// Sets the intended use: a [`Use`], or its name in the allowed uses of a pool. The allowed
    /// uses of the pool are checked only if this is set and not empty.
    #[must_use]
    pub fn intended_use(mut self, intended_use: impl AsRef<str>) -> Self {
        let name = intended_use.as_ref();
        self.intended_use = (!name.is_empty()).then(|| name.into());
        self
    }

    /// Sets the addresses that the host reserves for itself if a new block is created.
    #[must_use]
    pub fn reserve(mut self, reserve: HostReserve) -> Self {
        self.reserve = Some(reserve);
        self
    }

    pub(super) fn owner(&self) -> Owner {
        owner(&self.host, self.intended_use.as_deref())
    }
}

/// Adds the setters that both kinds of requests have.
macro_rules! common_options {
    ($($request:ident)*) => {$(
        impl $request {
            /// Sets the handle under which the addresses are released.
            #[must_use]
            pub fn handle(mut self, handle: &str) -> Self {
                self.handle = Some(handle.into());
                self
            }

            /// Sets the attributes of the owner of the addresses.
            #[must_use]
            pub fn attrs(mut self, attrs: Attrs) -> Self {
                self.attrs = attrs;
                self
            }

            /// Limits the number of blocks of a family that the host may have. The lower of this
            /// limit and the configured one applies; 0 sets no limit.
            #[must_use]
            pub fn max_blocks(mut self, max: u32) -> Self {
                self.max_blocks = max;
                self
            }

            /// Limits the number of addresses of a family that the handle may hold; 0 sets no
            /// limit. A handle at its limit succeeds with the addresses that it already holds, if
            /// they meet the request.
            #[must_use]
            pub fn max_per_handle(mut self, max: u32) -> Self {
                self.max_per_handle = (max > 0).then_some(max);
                self
            }
        }
    )*};
}
common_options!(AutoAssign AssignIp);

/// Returns the owner of the blocks from which a request is served.
pub(super) fn owner(host: &str, intended_use: Option<&str>) -> Owner {
    if intended_use == Some(Use::LoadBalancer.as_str()) {
        Owner::Virtual(host.into())
    } else {
        Owner::Host(host.into())
    }
}

/// Returns the lower of the configured and the requested block limit, where 0 means no limit;
/// `None` if neither is set.
pub(crate) fn block_limit(config: &Config, requested: u32) -> Option<u32> {
    [config.max_blocks_per_host, requested]
        .into_iter()
        .filter(|n| *n > 0)
        .min()
}

/// Result of a request for one family.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FamilyAssignment {
    /// Assigned addresses, each with the prefix length of its block. Addresses that the handle
    /// already held have the full prefix length (/32 or /128).
    pub ips: Vec<IpNet>,
    /// Addresses that may be assigned: the outcome of a write is unknown.
    pub unknown: Vec<IpNet>,
    /// Number of requested addresses.
    pub requested: usize,
    /// Messages for the user, without duplicates.
    pub messages: Vec<String>,
    /// Error that ended the assignment; `None` if the request was met or no address was left. Use
    /// [`Self::shortfall`] to check whether the request was met.
    pub stopped: Option<Error>,
    /// Handle of the host's reservation.
    pub reserved_by: Option<String>,
}

impl FamilyAssignment {
    pub(crate) fn add_message(&mut self, message: String) {
        if !self.messages.contains(&message) {
            self.messages.push(message);
        }
    }

    /// Reports that a count of the handle stays too high, if there is a reason.
    pub(super) fn add_count_error(&mut self, count_error: Option<String>) {
        if let Some(why) = count_error {
            self.add_message(format!("a count of the handle was not lowered: {why}"));
        }
    }

    pub(super) fn is_met(&self) -> bool {
        self.ips.len() >= self.requested
    }

    /// Returns the messages, followed by the error that ended the assignment unless they contain it.
    pub(super) fn causes(&self) -> Vec<String> {
        let mut causes = self.messages.clone();
        if let Some(error) = &self.stopped {
            let reason = crate::error::chain(error);
            if !causes.iter().any(|cause| cause.contains(&reason)) {
                causes.push(reason);
            }
        }
        causes
    }

    /// Returns a one-line description of what is missing, and why; `None` if the request was met.
    ///
    /// If an [all-or-nothing](AutoAssign::all_or_nothing) request has freed the addresses of this
    /// family because the other family fell short, the text names that family and its cause.
    pub fn shortfall(&self, family: Family) -> Option<String> {
        if self.is_met() {
            return None;
        }
        let mut parts = vec![format!(
            "Assigned {} out of {} requested IPv{} addresses",
            self.ips.len(),
            self.requested,
            family.number()
        )];
        parts.extend(self.causes());
        parts.extend(
            self.reserved_by
                .iter()
                .map(|h| format!("HostReservedAttr: {h}")),
        );
        Some(parts.join("; "))
    }
}

/// Result of a request. A family is `None` if no address of it was requested, or if the request
/// ended first: after an error in the other family, or because addresses of the other family are
/// missing from an [all-or-nothing](AutoAssign::all_or_nothing) request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assigned {
    /// IPv4.
    pub v4: Option<FamilyAssignment>,
    /// IPv6.
    pub v6: Option<FamilyAssignment>,
}
