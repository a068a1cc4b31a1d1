//! Frees the addresses of a request that requires all of them, if some are missing.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::family::FamilyHandover;
use super::request::{Assigned, AutoAssign, FamilyAssignment};
use crate::Ipam;
use crate::block::Stale;
use crate::clock::Clock;
use crate::error::chain;
use crate::release::Outcome;
use crate::store::Datastore;

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Frees the addresses that a call has taken for an
    /// [all-or-nothing](AutoAssign::all_or_nothing) request, unless it has got all of them.
    /// Addresses that may still be allocated remain in the result.
    ///
    /// A release names exactly the allocation that the call has written. If another client has
    /// released the address or changed its owner since, the address is left alone.
    pub(super) async fn free_if_incomplete(
        &self,
        args: &AutoAssign,
        out: &mut Assigned,
        handover: &mut FamilyHandover,
    ) {
        let count = |result: &Option<FamilyAssignment>| result.as_ref().map_or(0, |r| r.ips.len());
        let is_complete = count(&out.v4) == args.num.v4 && count(&out.v6) == args.num.v6;
        if handover.undo.is_empty() || is_complete {
            return;
        }
        // IPv6 is attempted only once IPv4 is complete, so only IPv4 can be freed for the other family.
        let ipv6_causes = out.v6.as_ref().map(FamilyAssignment::causes);
        let done = self.release_ips(&handover.undo).await;
        for (result, causes) in [(&mut out.v4, ipv6_causes), (&mut out.v6, None)] {
            let Some(result) = result else { continue };
            match &done {
                Ok(report) => result.remove_freed(&report.outcomes, causes),
                Err(e) if !result.ips.is_empty() => result.add_undo_error(e),
                Err(_) => {}
            }
        }
        if let Ok(report) = done
            && let Some((_, why)) = report.handles_behind.into_iter().next()
        {
            handover.count_error = Some(why);
        }
    }
}

impl FamilyAssignment {
    /// Removes the addresses that are no longer allocated, or not to this call. `ipv6_causes` are
    /// given if the addresses were freed only because those of IPv6 are missing.
    fn remove_freed(
        &mut self,
        outcomes: &BTreeMap<IpAddr, Outcome>,
        ipv6_causes: Option<Vec<String>>,
    ) {
        let mut freed = 0;
        for ip in std::mem::take(&mut self.ips) {
            match outcomes.get(&ip.addr()) {
                Some(
                    Outcome::Released
                    | Outcome::AlreadyFree
                    | Outcome::Stale(Stale::Sequence { .. } | Stale::Handle),
                ) => freed += 1,
                Some(Outcome::Unknown(e)) => {
                    self.unknown.push(ip);
                    self.add_undo_error(e);
                }
                Some(Outcome::Failed(e)) => {
                    self.ips.push(ip);
                    self.add_undo_error(e);
                }
                Some(Outcome::Stale(why @ Stale::Entry)) => {
                    self.ips.push(ip);
                    self.add_undo_error(why);
                }
                None => self.ips.push(ip),
            }
        }
        if freed > 0 {
            self.add_message(match ipv6_causes {
                Some(causes) => format!(
                    "assigned addresses freed again because IPv6 addresses are missing: {}",
                    causes.join("; ")
                ),
                None => {
                    format!("assigned addresses freed again because others are missing: {freed}")
                }
            });
        }
    }

    fn add_undo_error(&mut self, why: &dyn std::error::Error) {
        self.add_message(format!(
            "assigned addresses were not freed again: {}",
            chain(why)
        ));
    }
}
