//! Frees addresses after their cooldown in blocks that no other operation writes.
//!
//! Every assignment and release also frees the cooled-down addresses of the block that it writes.
//! This module covers the remaining blocks.

use std::convert::Infallible;
use std::net::IpAddr;

use crate::block::{Block, BlockError};
use crate::clock::Clock;
use crate::ids::BlockCidr;
use crate::model::{BlockKind, Config};
use crate::modify::{Change, modify};
use crate::store::Datastore;
use crate::{Error, Ipam};

/// Result of freeing the cooled-down addresses of a block.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Collected {
    /// Addresses that became free, in ascending order.
    pub ips: Vec<IpAddr>,
    /// Whether the block was deleted because it was empty and had no owner.
    pub block_deleted: bool,
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Frees the addresses of a block whose cooldown is over. The block is written only if
    /// something changes. An empty block without an owner is then deleted, because no other
    /// operation would do so.
    ///
    /// # Errors
    /// See [`Error`]. A block that does not exist is not an error.
    ///
    /// # Examples
    /// A released address is freed only after its cooldown. This client has a simulated clock:
    ///
    /// ```
    /// use std::time::Duration;
    /// use ipam::{AssignIp, Clock as _, Config, Error, HandleId};
    ///
    /// # let lab = ipam_lab::Lab::new(&["10.0.0.0/24"], &["node-1"]);
    /// # let ipam = &lab.ipam;
    /// # futures::executor::block_on(async {
    /// # let clock = &lab.clock;
    /// let config = Config { cooldown_seconds: 120, ..ipam.get_config().await? };
    /// ipam.set_config(&config).await?;
    /// let ip = "10.0.0.7".parse()?;
    /// ipam.assign_ip(&AssignIp::new(ip, "node-1").handle("web")).await?;
    /// let block = ipam.assignment_attributes(ip).await?.block;
    ///
    /// ipam.release_by_handle(&HandleId::new("web")).await?;
    /// assert!(ipam.collect_cold(&config, block).await?.ips.is_empty());
    /// assert_eq!(ipam.assignment_attributes(ip).await, Err(Error::InCooldown(ip)));
    ///
    /// clock.set(clock.now() + Duration::from_secs(121));
    /// assert_eq!(ipam.collect_cold(&config, block).await?.ips, [ip]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// # }).unwrap();
    /// ```
    #[doc(alias = "GarbageCollectColdIPs")]
    pub async fn collect_cold(&self, config: &Config, cidr: BlockCidr) -> Result<Collected, Error> {
        let done = modify::<BlockKind, _, _, Infallible, _>(&self.store, &cidr, |row| {
            let Some(row) = row else {
                return Ok(Change::Keep(Collected::default()));
            };
            let mut block = row.value.clone();
            let before: Vec<IpAddr> = block.in_use();
            if !block.collect(self.clock.now(), self.frees_after(config)) {
                return Ok(Change::Keep(Collected::default()));
            }
            let is_free =
                |ip: &IpAddr| matches!(block.attributes_of(*ip), Err(BlockError::NotAssigned(_)));
            let ips = before.into_iter().filter(is_free).collect();
            Ok(write_or_delete(block, |block_deleted| Collected {
                ips,
                block_deleted,
            }))
        });
        Ok(done.await?)
    }
}

/// Decides how to store a changed block: with its next sequence number, or, if the block is empty
/// and has no owner, by deleting it. `answer` receives whether the block is deleted.
pub(crate) fn write_or_delete<T>(
    mut block: Block,
    answer: impl FnOnce(bool) -> T,
) -> Change<Block, T> {
    if block.affinity.is_none() && block.is_empty() {
        return Change::Delete(answer(true));
    }
    block.seq = block.next_seq();
    Change::Write(block, answer(false))
}
