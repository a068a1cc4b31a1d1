//! What is the same for all allocations that are released together. There may be thousands, so it
//! is worked out for only one of them.

use std::collections::BTreeMap;

use ipam_accounting::Inventory;
use ipam_accounting::facts::HandleKey;
use ipam_accounting::inventory::AllocRef;

/// A value for each [release unit](Inventory::release_unit) of a cache that does not change.
#[derive(Clone, Debug)]
pub struct ByUnit<T> {
    values: Vec<T>,
    /// The position of the value of each handle.
    positions: BTreeMap<HandleKey, usize>,
}

impl<T> Default for ByUnit<T> {
    fn default() -> Self {
        Self {
            values: Vec::new(),
            positions: BTreeMap::new(),
        }
    }
}

impl<T: Clone> ByUnit<T> {
    /// Returns the value of the unit of the allocation at `at`. If there is none yet, `find` works
    /// it out from the allocations of the unit.
    pub fn get_or_find(
        &mut self,
        cache: &Inventory,
        at: AllocRef,
        find: impl FnOnce(&[AllocRef]) -> T,
    ) -> T {
        let Some(handle) = cache.slot(at).and_then(|(_, slot)| slot.handle()) else {
            return find(&[at]);
        };
        if let Some(position) = self.positions.get(&handle) {
            return self.values[*position].clone();
        }
        let unit = cache.released_with(handle);
        let value = find(&unit);
        // Most units have one address, and are not asked for again.
        if unit.len() > 1 {
            for handle in cache.sandbox(handle) {
                self.positions.insert(handle, self.values.len());
            }
            self.values.push(value.clone());
        }
        value
    }
}
