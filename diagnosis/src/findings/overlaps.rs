//! The steps for pools that overlap another pool, or blocks of another size. The side with fewer
//! allocations gives way.

use std::collections::BTreeSet;

use ipam::audit::contested_range;
use ipam::pools::Enabled;
use ipnet::IpNet;

use super::Remedies;
use crate::step::MOST_COMMANDS;
use crate::trial::{Change, Trial};
use crate::{Command, Step, runbooks};

fn disabling(pool: &str) -> Change {
    Change::Disable {
        pool: pool.into(),
        successor: None,
    }
}

impl Remedies<'_> {
    /// Returns the steps that disable these pools, each of which overlaps a pool that stays.
    pub(super) fn disable_overlapping(&self, pools: &BTreeSet<&str>) -> Vec<Step> {
        let Some(mut trial) = self.trial.clone() else {
            return Trial::ask_doctor();
        };
        let mut steps = Vec::new();
        for pool in pools.iter().take(MOST_COMMANDS) {
            // An old Tigera operator keeps a pool enabled, even if the pool is closed.
            let is_closed = self.facts.is_closed(pool);
            let (Ok(mut own), false) = (trial.take_with_room(disabling(pool)), is_closed) else {
                let text = format!("replace pool {pool}");
                steps.push(Step::see(text, runbooks::OVERLAPPING_POOLS));
                return steps;
            };
            if let Some(first) = own.first_mut() {
                first.conditions.push(format!(
                    "no annotation or CNI configuration specifies pool {pool}, because such pods \
                     would not start (see {})",
                    runbooks::OVERLAPPING_POOLS
                ));
            }
            let effect = format!("stops assignments from pool {pool}, which has fewer users");
            steps.extend(Step::achieving(own, &effect));
        }
        steps.push(Step::ask_doctor("then check the blocks that remain"));
        steps
    }

    /// Returns the steps that keep these pools from creating blocks over blocks of another size.
    pub(super) fn avoid_other_blocks(&self, pools: &BTreeSet<&str>) -> Vec<Step> {
        let Some(mut trial) = self.trial.clone() else {
            return Trial::ask_doctor();
        };
        let enabled = self.enabled_pools();
        let mut steps = Vec::new();
        for &pool in pools.iter().take(MOST_COMMANDS) {
            let effect = format!("keeps pool {pool} from creating blocks over the existing ones");
            let settings = enabled.iter().find(|enabled| enabled.name == pool);
            if let Some(nets) = settings.and_then(|pool| self.ranges_to_give_up(pool)) {
                let prefix = "other-blocks";
                steps.extend(trial.advise(Change::Reserve { prefix, nets }, &effect));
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

    /// Returns the unreserved ranges around the blocks of another size, if these blocks have fewer
    /// allocations than the pool's own blocks.
    fn ranges_to_give_up(&self, pool: &Enabled) -> Option<Vec<IpNet>> {
        let mut own_allocations = 0;
        let mut other_allocations = 0;
        let mut ranges = Vec::new();
        for (_, block) in self.facts.cache.blocks() {
            match contested_range(pool, block.cidr) {
                Some(range) if self.is_reserved(range) => {}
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
        (is_part_of_pool && other_allocations < own_allocations).then_some(ranges)
    }
}
