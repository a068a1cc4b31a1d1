//! From when a leak may be released without a grace period. The recheck refuses it earlier, and
//! advice names that time.

use chrono::TimeDelta;
use ipam_accounting::facts::UnixSeconds;
use ipam_accounting::inventory::{AllocRef, CachedBlock, Slot};
use ipam_accounting::judge::Leak;
use ipam_accounting::{Inventory, Time, judge};

use crate::by_unit::ByUnit;

/// Seconds after which a pod has certainly reported a new address.
pub const REPORTED_AFTER: u32 = 600;

/// Returns until when an allocation may belong to a new sandbox of a pod that still reports the
/// address of its old one; `None` if it cannot.
pub(super) fn young_until(leak: Leak, allocated: Option<UnixSeconds>) -> Option<Time> {
    let pod_exists = matches!(
        leak,
        Leak::PodOtherAddress | Leak::PodOtherNode | Leak::PodRecreated | Leak::SandboxReplaced
    );
    if !pod_exists {
        return None;
    }
    Some(allocated?.time()? + TimeDelta::seconds(REPORTED_AFTER.into()))
}

/// Until when the release units of a cache that does not change are too young for a release.
#[derive(Clone, Debug, Default)]
pub struct YoungUnits {
    alone: ByUnit<Option<Time>>,
    with_rivals: ByUnit<Option<Time>>,
}

impl YoungUnits {
    /// Returns until when the recheck keeps the leak at `at` from a user, because it is young, or
    /// an allocation that is released with it, or one of these addresses in another block. The time
    /// may have passed.
    pub fn until(&mut self, cache: &Inventory, at: AllocRef) -> Option<Time> {
        let latest_alone = |unit: &[AllocRef]| {
            let until = |(block, slot): (&CachedBlock, &Slot)| {
                let allocation = cache.allocation(block, slot);
                young_until(judge(&allocation, cache).leak()?, allocation.allocated)
            };
            unit.iter().filter_map(|at| until(cache.slot(*at)?)).max()
        };
        self.with_rivals.get_or_find(cache, at, |unit| {
            let mut latest = latest_alone(unit);
            let slots = unit.iter().filter_map(|at| cache.slot(*at));
            for (block, slot) in slots.filter(|(block, _)| cache.tracker.overlaps(block.cidr)) {
                for (rival, ..) in cache.allocations_at(block.ip(slot)) {
                    latest = latest.max(self.alone.get_or_find(cache, rival, latest_alone));
                }
            }
            latest
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A pod whose sandbox was recreated reports its old address until the new sandbox is ready.
    #[test]
    fn a_new_address_of_an_existing_pod_is_young_for_ten_minutes() {
        let allocated = UnixSeconds::parse("2026-01-01T00:00:00Z");
        let end = "2026-01-01T00:10:00Z".parse().ok();
        assert_eq!(young_until(Leak::PodOtherAddress, allocated), end);
        assert_eq!(young_until(Leak::PodOtherAddress, None), None);
        assert_eq!(young_until(Leak::PodGone, allocated), None);
    }
}
