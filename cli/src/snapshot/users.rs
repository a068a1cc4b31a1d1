//! Who uses an address, according to the loaded objects and a confirmation of their pods.

use std::collections::BTreeMap;
use std::net::IpAddr;

use futures::executor::block_on;
use ipam::StoreError;
use ipam::audit::{AddressUser, AddressUsers};
use ipam_inspect::adoption::Reviewed;

use super::Loaded;

impl Loaded {
    /// Returns the users of each of these addresses.
    ///
    /// # Errors
    /// The pods cannot be read again.
    pub(crate) fn users_of(
        &self,
        ips: impl Iterator<Item = IpAddr> + Clone,
    ) -> Result<BTreeMap<IpAddr, Vec<AddressUser<'_>>>, StoreError> {
        let all = AddressUsers::new(&self.cache, &self.scope());
        let is_unallocated = |ip: &IpAddr| self.cache.allocations_at(*ip).next().is_none();
        let reviewed = self.review_pods(ips.clone().filter(is_unallocated))?;
        Ok(ips.map(|ip| (ip, reviewed.users_at(&all, ip))).collect())
    }

    /// Returns how `adopt` would decide about every address that is in use without an allocation.
    ///
    /// # Errors
    /// The pods cannot be read again.
    pub(crate) fn review_unallocated(&self) -> Result<&Reviewed, StoreError> {
        if let Some(reviewed) = self.reviewed_unallocated.get() {
            return Ok(reviewed);
        }
        let all = AddressUsers::new(&self.cache, &self.scope());
        let reviewed = self.review_pods(all.unallocated())?;
        Ok(self.reviewed_unallocated.get_or_init(|| reviewed))
    }

    /// Reads the pods that report these unallocated addresses, and adds the result to that of the
    /// consistency check. If the pods stay unread, no step suggests `adopt` for them.
    fn review_pods(&self, ips: impl Iterator<Item = IpAddr>) -> Result<Reviewed, StoreError> {
        let mut reviewed = self.reviewed.get().cloned().unwrap_or_default();
        if self.dump.missing.blocks || self.is_narrow() {
            return Ok(reviewed);
        }
        let cache = &self.cache;
        let scope = self.scope();
        let result = match &self.cluster {
            Some(cluster) => {
                let store = &cluster.store;
                cluster.wait(reviewed.include(store, store, cache, &scope, ips))
            }
            None => block_on(reviewed.include(&self.rows(), &self.dump, cache, &scope, ips)),
        };
        match result {
            Ok(()) | Err(StoreError::Forbidden(_)) => Ok(reviewed),
            Err(e) => Err(e),
        }
    }
}
