//! Adoption: records addresses again that are in use, but have lost their allocation.
//!
//! Strict affinity, the limit of blocks, reservations, disabled pools and cooldowns restrict new
//! assignments. They do not apply here.
//!
//! # Guarantees
//!
//! * An address is never taken from another owner.
//! * No block is created over another one. If the block size of the pool would lead to that, a lost
//!   block gets the size of the block or affinity that is in the way.
//! * Handles are counted first, then each block is written once, and last a block that was lost gets
//!   its affinity. An affinity without a block would make its node create an empty one.
//! * A call may stop after any write. The same call then completes the work, and counts nothing
//!   twice.
//! * No [exact release](Release::exact) that was decided earlier matches an adopted allocation.
//!
//! # Assumptions
//!
//! The caller has found out that the owner uses the address, and checks that again afterwards. The
//! release that has removed the earlier allocation is no longer under way.

mod counts;
mod layout;
mod request;
mod write;

use std::collections::BTreeMap;
use std::net::IpAddr;

use futures::{StreamExt as _, stream};

use self::layout::Layout;
#[doc(hidden)]
pub use self::layout::restored_block;
pub use self::request::{ADOPTED, Adopt, Adoption};
use crate::clock::Clock;
use crate::ids::{BlockCidr, HandleId, Owner};
use crate::store::Datastore;
use crate::{Error, Ipam, Release};

/// Result of an adoption for one address.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Adopted {
    /// The address is allocated now. The release undoes exactly this allocation.
    Recorded(Release),
    /// The address is among those that a Windows host reserves in its restored block, as its tunnel
    /// address is.
    Reserved,
    /// The handle has the address already.
    Unchanged,
    /// Another owner has the address.
    Held,
    /// The address was not adopted. After [`Error::UnknownOutcome`], it may have been. Its handle
    /// may count it, until the next attempt or index repair.
    Failed(Error),
}

/// A lost block that exists again.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestoredBlock {
    /// CIDR of the block.
    pub cidr: BlockCidr,
    /// Its owner.
    pub owner: Owner,
    /// Why the affinity is not confirmed, so that nodes do not route to the block. The next adoption
    /// tries again.
    pub error: Option<Error>,
}

/// Result of [`Ipam::adopt`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AdoptionReport {
    /// Result for each address.
    pub outcomes: BTreeMap<IpAddr, Adopted>,
    /// Blocks that were created, or that an interrupted adoption had left without their affinity.
    pub blocks: Vec<RestoredBlock>,
    /// Handles whose count may be wrong, with the reason. Index repair corrects the counts later.
    pub handles_behind: Vec<(HandleId, String)>,
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Allocates addresses to the owners that already use them. Reads all blocks.
    ///
    /// A block that does not exist is created for the owner that its affinity names, or else for the
    /// node that uses most of its addresses. That node assigns from it at once, so the request must
    /// name all addresses that are in use in such a block.
    ///
    /// # Errors
    /// The pools, blocks or affinities could not be read. Errors are returned only before the first
    /// write; later failures are part of the report.
    pub async fn adopt(&self, request: &Adopt) -> Result<AdoptionReport, Error> {
        let mut report = AdoptionReport::default();
        let mut layout = Layout::read(&self.store, request).await?;
        let mut sites = layout.sites(request, &mut report.outcomes);
        let counts = self.count_adoptions(&mut sites, &mut report).await;

        let writes = sites.into_iter().map(|site| self.write_site(site, request));
        let written: Vec<_> = self.concurrently(writes.collect()).await;
        for block in written {
            report.outcomes.extend(block.outcomes);
            report.blocks.extend(block.restored);
        }

        let unfinished = layout.unfinished().into_iter();
        let writes = unfinished.map(|(owner, cidr)| self.give_affinity(owner, cidr));
        let finished = self.concurrently(writes.collect()).await;
        report.blocks.extend(finished);

        report.handles_behind = self.settle_counts(counts, &report.outcomes).await;
        Ok(report)
    }

    /// Runs steps side by side, and returns their results in order.
    async fn concurrently<F: Future>(&self, steps: Vec<F>) -> Vec<F::Output> {
        stream::iter(steps).buffered(self.in_flight).collect().await
    }
}
