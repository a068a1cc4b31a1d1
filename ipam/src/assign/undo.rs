//! Frees the addresses of a request that requires all of them, if some are missing.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::family::Carried;
use super::request::{Assigned, AutoAssign, FamilyAssignment};
use crate::Ipam;
use crate::block::Stale;
use crate::clock::Clock;
use crate::datastore::Datastore;
use crate::error::chain;
use crate::release::Outcome;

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
        carried: &mut Carried,
    ) {
        let has = [&out.v4, &out.v6].map(|got| got.as_ref().map_or(0, |got| got.ips.len()));
        if carried.taken.is_empty() || has == args.num {
            return;
        }
        let done = self.release_ips(&carried.taken).await;
        for got in [&mut out.v4, &mut out.v6].into_iter().flatten() {
            match &done {
                Ok(report) => got.remove_freed(&report.outcomes),
                Err(e) if !got.ips.is_empty() => got.say_kept(e),
                Err(_) => {}
            }
        }
        let behind = done.into_iter().flat_map(|report| report.handles_behind);
        carried.behind = behind.map(|(_, why)| why).next().or(carried.behind.take());
    }
}

impl FamilyAssignment {
    /// Removes the addresses that are no longer allocated, or not to this call.
    fn remove_freed(&mut self, outcomes: &BTreeMap<IpAddr, Outcome>) {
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
                    self.say_kept(e);
                }
                Some(Outcome::Failed(e)) => {
                    self.ips.push(ip);
                    self.say_kept(e);
                }
                Some(Outcome::Stale(why @ Stale::Entry)) => {
                    self.ips.push(ip);
                    self.say_kept(why);
                }
                None => self.ips.push(ip),
            }
        }
        if freed > 0 {
            self.say(format!(
                "assigned addresses freed again because others are missing: {freed}"
            ));
        }
    }

    fn say_kept(&mut self, why: &dyn std::error::Error) {
        self.say(format!(
            "assigned addresses were not freed again: {}",
            chain(why)
        ));
    }
}
