//! Assignment of addresses: any free address, or a given one.

mod family;
mod ip;
mod reads;
mod request;
mod turns;
mod undo;

use self::family::Carried;
pub use self::reads::AssignmentSnapshot;
use self::request::at;
pub use self::request::{
    AssignIp, Assigned, AutoAssign, DEFAULT_MAX_BLOCKS, EnsureBlock, EnsuredBlocks,
    FamilyAssignment, LOAD_BALANCER, MAX_ADDRESSES, MIN_CLAIM_AGE,
};
pub(crate) use self::turns::HostQueues;
use crate::clock::Clock;
pub use crate::compat::assign::*;
use crate::datastore::Datastore;
use crate::pools::Family;
use crate::{Error, Ipam};

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Assigns addresses, IPv4 first. Fewer addresses than requested are not an error:
    /// [`FamilyAssignment::stopped`] holds the reason, if there is one. Each address has the prefix
    /// length of its block; callers narrow it.
    ///
    /// # Errors
    /// Returns the error that ended the assignment if no address was assigned and none may have
    /// been assigned by a write whose outcome is unknown.
    pub async fn auto_assign(&self, args: &AutoAssign) -> Result<Assigned, Error> {
        args.check()?;
        let mut carried = Carried::default();
        let mut out = self.assign_families(args, &mut carried).await;
        self.undo_ahead(args, &mut carried).await;
        self.free_if_incomplete(args, &mut out, &mut carried).await;
        let (handle, behind) = (args.handle.as_deref().unwrap_or_default(), carried.behind);
        let families = || [&out.v4, &out.v6].into_iter().flatten();
        let holds = families().any(|got| !got.ips.is_empty() || !got.unknown.is_empty());
        if let Some(why) = families().find_map(|got| got.stopped.clone())
            && !holds
        {
            return Err(why.with_behind(handle, behind));
        }
        if let Some(last) = out.v6.as_mut().or(out.v4.as_mut()) {
            last.say_behind(behind);
        }
        Ok(out)
    }

    async fn assign_families(&self, args: &AutoAssign, carried: &mut Carried) -> Assigned {
        let mut out = Assigned::default();
        for (family, slot) in [(Family::V4, &mut out.v4), (Family::V6, &mut out.v6)] {
            if args.num[at(family)] == 0 {
                continue;
            }
            let got = match self.assign_family(args, family, carried).await {
                Ok(got) => got,
                Err(e) => FamilyAssignment {
                    requested: args.num[at(family)],
                    stopped: Some(e),
                    ..FamilyAssignment::default()
                },
            };
            // A call without its IPv4 addresses takes none of IPv6, so that concurrent calls for the
            // last addresses cannot each prevent the other.
            let ends = got.stopped.is_some() || args.all_or_nothing && !got.is_met();
            *slot = Some(got);
            if ends {
                break;
            }
        }
        out
    }
}
