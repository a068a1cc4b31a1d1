//! Releases all addresses of a handle.

use std::convert::Infallible;
use std::net::IpAddr;

use futures::try_join;
use ipam_accounting::facts::sanitise;

use crate::clock::Clock;
use crate::cold::write_or_delete;
use crate::handles::HandleRelease;
use crate::ids::{BlockCidr, HandleId, Owner};
use crate::model::{BlockKind, Config, HandleKind, PoolKind};
use crate::modify::{Change, modify};
use crate::store::{Datastore, Freshness, Table};
use crate::{Error, ErrorClass, Ipam};

/// What the release of a handle did in one block.
#[derive(Default)]
struct ReleasedInBlock {
    ips: Vec<IpAddr>,
    /// Owner of the block, if the block was written.
    owner: Option<Owner>,
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Releases all addresses of a handle. [`HandleId::new`] makes the argument from the text that
    /// the other methods take. Unlike for [`Self::ips_by_handle`], a missing handle is an error.
    ///
    /// The handle is deleted with its last address, or if none of its blocks exists any more. Other
    /// entries of the handle that refer to missing blocks are left to index repair.
    ///
    /// # Errors
    /// The handle does not exist, the datastore could not be read, or a block could not be changed
    /// ([`Error::InBlock`]). In the last case, the addresses in the other blocks are still
    /// released, and [`Error::Release`] lists them.
    ///
    /// # Examples
    /// The handle `web` has the address `ip`. A caller that may repeat the release, as a CNI plugin
    /// does, must accept [`Error::HandleNotFound`]:
    ///
    /// ```
    /// use ipam::{Error, HandleId};
    ///
    /// # let lab = ipam_lab::Lab::new(&["10.0.0.0/24"], &["node-1"]);
    /// # let ipam = &lab.ipam;
    /// # futures::executor::block_on(async {
    /// # let ip = "10.0.0.7".parse()?;
    /// # ipam.assign_ip(&ipam::AssignIp::new(ip, "node-1").handle("web")).await?;
    /// let handle = HandleId::new("web");
    /// let released = ipam.release_by_handle(&handle).await?;
    /// assert_eq!(released.ips, [ip]);
    /// if let Some(reason) = released.behind {
    ///     eprintln!("the count of {handle} stays too high until a repair: {reason}");
    /// }
    ///
    /// let repeated = ipam.release_by_handle(&handle).await;
    /// assert_eq!(repeated, Err(Error::HandleNotFound(handle)));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// # }).unwrap();
    /// ```
    #[doc(alias = "ReleaseByHandle")]
    pub async fn release_by_handle(&self, handle: &HandleId) -> Result<HandleRelease, Error> {
        let (config, pools, row) = try_join!(
            self.get_config(),
            self.list::<PoolKind>((), Freshness::Cached),
            async { Ok(Table::<HandleKind>::get(&self.store, handle).await?) }
        )?;
        let row = row
            .filter(|r| sanitise(&r.value.id) == handle.as_str())
            .ok_or_else(|| Error::HandleNotFound(handle.clone()))?;
        let mut ips = Vec::new();
        let mut counts = Vec::new();
        let mut has_missing_block = false;
        let mut failed = None;
        let mut changed = Vec::new();
        for &cidr in row.value.blocks.keys() {
            match self.release_handle_in_block(handle, cidr, &config).await {
                Ok(Some(released)) => {
                    // A block without addresses of the handle keeps its entry, which index repair
                    // corrects.
                    let n = released.ips.len() as i64;
                    if n > 0 {
                        counts.push((cidr, n));
                    }
                    ips.extend(released.ips);
                    changed.push((cidr, released.owner));
                }
                Ok(None) => has_missing_block = true,
                Err(e) => {
                    let e = Error::InBlock(cidr, Box::new(e));
                    // The first error, or one after which the state is unknown.
                    if failed.is_none() || e.class() == ErrorClass::UnknownOutcome {
                        failed = Some(e);
                    }
                }
            }
        }
        let count_error = if counts.is_empty() {
            None
        } else {
            self.decrement_handle(&row, &counts).await
        };
        if has_missing_block {
            self.delete_handle_without_blocks(handle).await;
        }
        let done = HandleRelease {
            ips,
            behind: count_error.map(|(_, why)| why),
            blocks_kept: self.release_deselected_blocks(changed, &pools).await,
        };
        match failed {
            None => Ok(done),
            Some(e) if done.ips.is_empty() => Err(e),
            Some(e) => Err(Error::Release(done, Box::new(e))),
        }
    }

    /// Releases the addresses of a handle in one block. Returns `None` if the block does not exist.
    async fn release_handle_in_block(
        &self,
        handle: &HandleId,
        cidr: BlockCidr,
        config: &Config,
    ) -> Result<Option<ReleasedInBlock>, Error> {
        let released = modify::<BlockKind, _, _, Infallible, _>(&self.store, &cidr, |row| {
            let Some(row) = row else {
                return Ok(Change::Keep(None));
            };
            let mut block = row.value.clone();
            let (since, cooldown) = self.prepare_release(&mut block, config);
            let ips = block.release_by_handle(handle, None, since, cooldown);
            if ips.is_empty() {
                return Ok(Change::Keep(Some(ReleasedInBlock::default())));
            }
            let owner = block.owner();
            Ok(write_or_delete(block, |_| {
                Some(ReleasedInBlock { ips, owner })
            }))
        });
        Ok(released.await?)
    }
}
