//! The steps for pools that overlap another pool, or blocks of another size. The side with fewer
//! allocations gives way.

use std::collections::BTreeSet;

use ipam::audit::contested_range;
use ipam::pools::{Enabled, Family, Use};
use ipnet::IpNet;

use super::Remedies;
use crate::fatal_reservation::{FatalReservation, see_unless_fatal};
use crate::step::MAX_COMMANDS;
use crate::trial::{Change, Trial};
use crate::{Command, Step, runbooks};

fn disabling(pool: &str) -> Change {
    Change::Disable {
        pool: pool.into(),
        successor: None,
    }
}

fn protects_blocks_from(pool: &str) -> String {
    format!("prevents pool {pool} from creating blocks that overlap existing blocks")
}

impl Remedies<'_> {
    /// Returns the steps that disable these pools, each of which overlaps a pool that stays.
    pub(super) fn disable_overlapping(&self, pools: &BTreeSet<&str>) -> Vec<Step> {
        let Some(mut trial) = self.trial.clone() else {
            return Trial::ask_doctor();
        };
        let may_disable = FatalReservation::find(&self.facts).is_none();
        let mut steps = Vec::new();
        for pool in pools.iter().take(MAX_COMMANDS) {
            let mut own = Vec::new();
            if may_disable && self.is_dispensable(&trial, pool) {
                own = trial.take_with_room(disabling(pool)).unwrap_or_default();
            }
            if own.is_empty() {
                steps.extend(self.reserve_blocks_of_others(&mut trial, pools));
                let text = format!("replace pool {pool}");
                steps.push(see_unless_fatal(
                    &self.facts,
                    &text,
                    runbooks::OVERLAPPING_POOLS,
                ));
                return steps;
            }
            if let Some(first) = own.first_mut() {
                first.conditions.push(format!(
                    "no annotation or CNI configuration specifies pool {pool}. Pods that request a \
                     disabled pool cannot start (see {})",
                    runbooks::OVERLAPPING_POOLS
                ));
            }
            let effect = format!(
                "stops new assignments from pool {pool}, which is less used than the pool that it \
                 overlaps"
            );
            steps.extend(Step::achieving(own, &effect));
        }
        steps.push(Step::ask_doctor("then check the remaining blocks"));
        steps
    }

    /// Returns whether a pool can be disabled without any other change, as far as the objects show.
    fn is_dispensable(&self, trial: &Trial<'_>, name: &str) -> bool {
        let (own, others): (Vec<Enabled>, Vec<Enabled>) = self
            .enabled_pools()
            .into_iter()
            .partition(|pool| pool.name == name);
        let Some(own) = own.first() else {
            return false;
        };
        let has_substitute = |purpose: Use| {
            others.iter().any(|other| {
                Family::of(other.cidr) == Family::of(own.cidr) && other.pool.allows(purpose)
            })
        };
        // The simulation itself checks only that pods and VXLAN tunnels still get addresses.
        let is_only_source = [Use::Tunnel, Use::LoadBalancer]
            .into_iter()
            .any(|purpose| own.pool.allows(purpose) && !has_substitute(purpose));
        // An old Tigera operator keeps a pool enabled, even if the pool is closed.
        !is_only_source && !self.facts.is_closed(name) && !trial.is_requested(own.cidr)
    }

    /// Returns the reservations that protect the blocks of the `replaced` pools from the pools that
    /// stay.
    fn reserve_blocks_of_others(
        &self,
        trial: &mut Trial<'_>,
        replaced: &BTreeSet<&str>,
    ) -> Vec<Step> {
        let mut steps = Vec::new();
        for pool in self.enabled_pools() {
            let name = pool.name.as_str();
            if self.overlapping_pools.contains(name)
                && !replaced.contains(name)
                && let Some(reservation) = self.reservation_of_other_blocks(&pool)
            {
                steps.extend(trial.advise(reservation, &protects_blocks_from(name)));
            }
        }
        steps
    }

    /// Returns the steps that keep these pools from creating blocks over blocks of another size.
    pub(super) fn avoid_other_blocks(&self, pools: &BTreeSet<&str>) -> Vec<Step> {
        let Some(mut trial) = self.trial.clone() else {
            return Trial::ask_doctor();
        };
        let enabled = self.enabled_pools();
        let mut steps = Vec::new();
        for &pool in pools.iter().take(MAX_COMMANDS) {
            let effect = protects_blocks_from(pool);
            let settings = enabled.iter().find(|enabled| enabled.name == pool);
            if let Some(change) = settings.and_then(|pool| self.reservation_of_other_blocks(pool)) {
                steps.extend(trial.advise(change, &effect));
                continue;
            }
            if let Some(reservation) = FatalReservation::find(&self.facts) {
                steps.push(reservation.instead_of(&format!("disable or replace pool {pool}")));
                continue;
            }
            // The block size of a pool cannot change.
            if !self.facts.is_closed(pool) {
                steps.extend(trial.advise(disabling(pool), &effect));
            }
            let drain = Command::ipamctl("drain").value(pool);
            steps.push(Step::run("see how to move the pods out of the pool", drain));
        }
        steps
    }

    /// Returns the reservation of the ranges around the blocks of another size, if these blocks have
    /// fewer allocations than the pool's own blocks.
    fn reservation_of_other_blocks(&self, pool: &Enabled) -> Option<Change> {
        let mut own_allocations = 0;
        let mut other_allocations = 0;
        let mut ranges = Vec::new();
        for (_, block) in self.facts.cache.blocks() {
            match contested_range(pool, block.cidr) {
                Some(range) if self.facts.is_reserved(range) => {}
                Some(range) => {
                    other_allocations += block.slots.len();
                    ranges.push(range);
                }
                None if pool.cidr.contains(&block.cidr) => own_allocations += block.slots.len(),
                None => {}
            }
        }
        let ranges = IpNet::aggregate(&ranges);
        let is_part_of_pool = !ranges.is_empty() && ranges != [pool.cidr];
        (is_part_of_pool && other_allocations < own_allocations).then_some(Change::Reserve {
            prefix: "other-blocks",
            nets: ranges,
        })
    }
}
