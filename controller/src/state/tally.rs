//! The numbers of the circuit breaker by block, so that a pass counts only what has changed.

use imbl::{HashSet, OrdSet};
use ipam_accounting::Time;
use ipam_accounting::schedule::GracePeriods;
use ipnet::IpNet;

use crate::state::ledger::{SharedMap, TimerKey, Timers};

/// Addresses that the circuit breaker counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Count {
    /// Allocated addresses.
    pub total: u64,
    /// Leaks whose wait is over.
    pub due: u64,
}

/// The counts of all blocks, and their sum.
#[derive(Clone, Default)]
pub(crate) struct Tally {
    by_block: SharedMap<IpNet, Count>,
    sum: Count,
    outdated: OrdSet<IpNet>,
    /// Times at which a count changes although its block does not.
    expiry: Timers,
    basis: Option<Basis>,
}

/// What all counts depend on.
#[derive(Clone)]
struct Basis {
    limits: GracePeriods,
    /// Other names of existing nodes.
    aliases: HashSet<Box<str>>,
}

/// A tally follows from the view and the rest of the ledger, so it tells no two ledgers apart.
impl std::fmt::Debug for Tally {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tally").finish_non_exhaustive()
    }
}

impl Tally {
    /// Returns the sum of all blocks.
    pub(crate) fn sum(&self) -> Count {
        self.sum
    }

    /// Records that a block, its leaks or the actions on it may have changed.
    pub(crate) fn outdate(&mut self, block: IpNet) {
        if self.basis.is_some() && !self.outdated.contains(&block) {
            self.outdated.insert(block);
        }
    }

    /// Returns the blocks that must be counted again; `None` if all must be.
    pub(crate) fn take_outdated(
        &mut self,
        limits: GracePeriods,
        aliases: &HashSet<Box<str>>,
        now: Time,
    ) -> Option<Vec<IpNet>> {
        let basis = self.basis.as_ref();
        if basis.is_none_or(|basis| basis.limits != limits || basis.aliases != *aliases) {
            *self = Self {
                basis: Some(Basis {
                    limits,
                    aliases: aliases.clone(),
                }),
                ..Self::default()
            };
            return None;
        }
        for expired in self.expiry.take_due(now) {
            if let TimerKey::Block(block) = expired {
                self.outdate(block);
            }
        }
        Some(std::mem::take(&mut self.outdated).into_iter().collect())
    }

    /// Sets the count of a block, and the time at which it changes by itself.
    pub(crate) fn set(&mut self, block: IpNet, count: Count, expires: Option<Time>) {
        let before = match count.total {
            0 => self.by_block.remove(&block),
            _ => self.by_block.insert(block, count),
        };
        let before = before.unwrap_or_default();
        self.sum = Count {
            total: self.sum.total - before.total + count.total,
            due: self.sum.due - before.due + count.due,
        };
        self.expiry.clear(TimerKey::Block(block));
        if let Some(at) = expires {
            self.expiry.lower(TimerKey::Block(block), at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_blocks_are_counted_again_after_a_change_of_the_grace_periods_or_the_aliases() {
        let mut tally = Tally::default();
        let mut counts_all = |minutes, aliases: &[&str]| {
            let limits = GracePeriods {
                grace: chrono::TimeDelta::minutes(minutes),
                ..GracePeriods::default()
            };
            let aliases = aliases.iter().map(|name| Box::<str>::from(*name)).collect();
            let outdated = tally.take_outdated(limits, &aliases, Time::UNIX_EPOCH);
            outdated.is_none()
        };
        assert!(counts_all(15, &[]), "the first count");
        assert!(!counts_all(15, &[]));
        assert!(counts_all(5, &[]));
        assert!(counts_all(5, &["a"]));
        assert!(!counts_all(5, &["a"]));
    }
}
