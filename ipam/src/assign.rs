//! Assignment of addresses: any free address, or a given one.
//!
//! # Special cases
//!
//! * A pool with an invalid CIDR is skipped, and the reason is reported.
//! * A host fills its blocks in the order of their addresses. Calico goes by their names.
//! * Without any pool of a family, the error says that none has large enough blocks.
//! * A block that reservations cover completely is not claimed.
//! * If a pool no longer selects a node, an assignment gives up at most two of the node's blocks in
//!   that pool, unless it has to list all blocks anyway. Each remaining block is released with its
//!   last address, or by the operator.
//!
//! # Overlapping blocks
//!
//! Blocks can overlap, for example after a pool was created again with another block size. An
//! assignment creates no block that overlaps a block that it has listed, and lists the blocks again
//! after every 32 new ones. Another client can still create an overlapping block in between.
//!
//! Nothing is borrowed from a block that overlaps another. An assignment from one of the host's own
//! blocks does not search for overlapping ones, because that needs a list of all blocks. Audits
//! report them as `blocks-overlap`.

mod family;
mod ip;
mod known_pools;
mod reads;
mod request;
mod turns;
mod undo;

use self::family::FamilyHandover;
pub(crate) use self::family::SharedCounts;
pub(crate) use self::known_pools::{KnownPools, RoomQuestion};
pub use self::reads::AssignmentSnapshot;
pub use self::request::{
    AssignIp, Assigned, AutoAssign, DEFAULT_MAX_BLOCKS, EnsureBlock, EnsuredBlocks,
    FamilyAssignment, LOAD_BALANCER, MAX_ADDRESSES, MIN_CLAIM_AGE,
};
pub(crate) use self::turns::HostQueues;
use crate::clock::Clock;
pub use crate::compat::assign::*;
use crate::pools::Family;
use crate::store::Datastore;
use crate::{Error, Ipam};

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Assigns free addresses, IPv4 first.
    ///
    /// **`Ok` may contain fewer addresses than requested, or none.** Check
    /// [`FamilyAssignment::shortfall`] for each requested family. Checking
    /// [`FamilyAssignment::stopped`] is not enough, because that field is `None` if the pools are
    /// full. The addresses of an incomplete result stay allocated until the caller releases them,
    /// unless the request is [`AutoAssign::all_or_nothing`].
    ///
    /// IPv6 is not attempted if IPv4 ends with an error, or falls short in an all-or-nothing
    /// request. `v6` is then `None` although IPv6 was requested, so treat that as a shortfall.
    ///
    /// **A repeated request takes more addresses**, even with the same handle. Once the handle is
    /// at its [`AutoAssign::max_per_handle`], the request returns the handle's addresses instead.
    /// That option excludes `all_or_nothing`, so before you repeat an all-or-nothing request, look
    /// up [the handle's addresses](Self::ips_by_handle), and use or release them. The crate's
    /// example `in_memory` shows a whole dual-stack caller.
    ///
    /// Each address has the prefix length of its block, such as /26, unless
    /// [the handle already held it](FamilyAssignment::ips). Use [`IpNet::addr`](crate::IpNet::addr)
    /// to get the address alone.
    ///
    /// # Errors
    /// An error means that this call has left no address assigned. If the call fails after it has
    /// assigned an address, or after a write that may have done so, the result is `Ok`. The error is
    /// then in [`FamilyAssignment::stopped`], and the uncertain addresses are in
    /// [`FamilyAssignment::unknown`].
    ///
    /// # Examples
    /// The pool 10.0.0.0/30 has four addresses, so the second request gets none:
    ///
    /// ```
    /// use ipam::{AutoAssign, Family, Use};
    ///
    /// # let lab = ipam_lab::Lab::new(&["10.0.0.0/30@30"], &["node-1"]);
    /// # let ipam = &lab.ipam;
    /// # futures::executor::block_on(async {
    /// let request = AutoAssign::new("node-1", Use::Workload).v4(4).handle("first");
    /// let assigned = ipam.auto_assign(&request).await?.v4.expect("IPv4 was requested");
    /// if let Some(reason) = assigned.shortfall(Family::V4) {
    ///     // The handle may hold some addresses, which the caller must use or release.
    ///     return Err(reason.into());
    /// }
    /// assert_eq!(assigned.ips[0].to_string(), "10.0.0.0/30");
    ///
    /// let request = AutoAssign::new("node-1", Use::Workload).v4(1).handle("second");
    /// let assigned = ipam.auto_assign(&request).await?.v4.expect("IPv4 was requested");
    /// assert!(assigned.ips.is_empty() && assigned.stopped.is_none());
    /// assert!(assigned.shortfall(Family::V4).is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// # }).unwrap();
    /// ```
    #[doc(alias = "AutoAssign")]
    pub async fn auto_assign(&self, args: &AutoAssign) -> Result<Assigned, Error> {
        args.check()?;
        let mut handover = FamilyHandover::default();
        let mut out = self.assign_families(args, &mut handover).await;
        self.undo_prefetched(args, &mut handover).await;
        self.free_if_incomplete(args, &mut out, &mut handover).await;
        let handle = args.handle.as_deref().unwrap_or_default();
        let count_error = handover.count_error;
        let families = || [&out.v4, &out.v6].into_iter().flatten();
        let may_hold_addresses =
            families().any(|result| !result.ips.is_empty() || !result.unknown.is_empty());
        if let Some(why) = families().find_map(|result| result.stopped.clone())
            && !may_hold_addresses
        {
            return Err(why.with_count_error(handle, count_error));
        }
        if let Some(last) = out.v6.as_mut().or(out.v4.as_mut()) {
            last.add_count_error(count_error);
        }
        Ok(out)
    }

    async fn assign_families(&self, args: &AutoAssign, handover: &mut FamilyHandover) -> Assigned {
        let mut out = Assigned::default();
        for (family, slot) in [(Family::V4, &mut out.v4), (Family::V6, &mut out.v6)] {
            if args.num[family] == 0 {
                continue;
            }
            let result = match self.assign_family(args, family, handover).await {
                Ok(result) => result,
                Err(e) => FamilyAssignment {
                    requested: args.num[family],
                    stopped: Some(e),
                    ..FamilyAssignment::default()
                },
            };
            // A call without its IPv4 addresses takes none of IPv6, so that concurrent calls for the
            // last addresses cannot each prevent the other.
            let ends = result.stopped.is_some() || (args.all_or_nothing && !result.is_met());
            *slot = Some(result);
            if ends {
                break;
            }
        }
        out
    }
}
