//! Promotion of the target pod of a migrated VM to the active owner of the VM's addresses.

use std::net::IpAddr;

use crate::clock::Clock;
pub use crate::compat::promote::*;
use crate::ids::HandleId;
use crate::owners::{OwnerRef, OwnerUpdate, Side};
use crate::queries::HandleAddresses;
use crate::store::Datastore;
use crate::{Error, Ipam};

/// Maximum number of attempts for an address whose owners change concurrently.
const TRIES: usize = 5;

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Makes `target` the active owner of every address of a VM's handle, and the previous active
    /// owner the alternate one. Addresses that `target` already owns are left alone, so an
    /// interrupted promotion can be repeated.
    ///
    /// # Errors
    /// * [`Error::HandleNotFound`] if the handle does not exist or has no address.
    /// * [`Error::NoAlternateOwner`] if an address has no alternate owner, and
    ///   [`Error::OtherAlternateOwner`] if its alternate owner is not `target`.
    /// * [`Error::OtherOwner`] if the owners of an address were not the expected ones in each of five
    ///   attempts, for example because another client kept changing them.
    /// * [`Error::Store`] if the handle or one of its blocks cannot be read.
    /// * The other errors of [`Self::set_owner_attributes`].
    ///
    /// The call stops at the first address that fails. The addresses before it stay promoted.
    pub async fn promote(&self, handle: &str, target: &OwnerRef) -> Result<(), Error> {
        let HandleAddresses { ips, unreadable } =
            self.readable_ips(handle).await?.unwrap_or_default();
        // A block that cannot be read may have more addresses of the VM.
        if let Some(e) = unreadable {
            return Err(e.into());
        }
        if ips.is_empty() {
            return Err(Error::HandleNotFound(HandleId::new(handle)));
        }
        for ip in ips {
            let mut tries = 1;
            while let Err(e) = self.promote_ip(ip, handle, target).await {
                let again = matches!(e, Error::OtherOwner(..)) && tries < TRIES;
                if !again {
                    return Err(e);
                }
                tries += 1;
            }
        }
        Ok(())
    }

    async fn promote_ip(&self, ip: IpAddr, handle: &str, target: &OwnerRef) -> Result<(), Error> {
        let now = self.assignment_attributes(ip).await?;
        if target.matches(&now.active) {
            return Ok(());
        }
        if now.alternate.is_empty() {
            return Err(Error::NoAlternateOwner(ip));
        }
        if !target.matches(&now.alternate) {
            return Err(Error::OtherAlternateOwner(ip));
        }
        let named = |key: &str| now.active.get(key).cloned().unwrap_or_default();
        let source = OwnerRef {
            namespace: named("namespace"),
            name: named("pod"),
        };
        let gone = now.active.is_empty();
        let active = Side {
            set: Some(now.alternate),
            expect: (!gone).then_some(source),
            expect_empty: gone,
            ..Side::default()
        };
        let alternate = Side {
            set: (!gone).then_some(now.active),
            clear: gone,
            expect: Some(target.clone()),
            ..Side::default()
        };
        self.set_owner_attributes(ip, handle, &OwnerUpdate { active, alternate })
            .await
    }
}
