//! Claims of a block without an assignment.

use std::sync::Arc;

use super::lists::AssignmentLists;
use super::state::Assignment;
use crate::assign::request::{AutoAssign, EnsureBlock, EnsuredBlocks};
use crate::claim::{ClaimError, Owned};
use crate::clock::Clock;
use crate::ids::BlockCidr;
use crate::model::BlockKind;
use crate::pools::Family;
use crate::store::{Datastore, Row, StoreError};
use crate::{Error, Ipam};

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Ensures that the host has a block in each requested family. An existing block is preferred,
    /// even if it is full; the block limit does not apply.
    ///
    /// # Errors
    /// See [`Error`]. After an error for IPv4, IPv6 is not tried. After one for IPv6,
    /// [`Error::Claim`] names the IPv4 block.
    ///
    /// # Examples
    /// A Windows host needs a block before its first pod starts. With strict affinity, which Windows
    /// requires, the host claims a block once, and later calls return the same block:
    ///
    /// ```
    /// use ipam::{EnsureBlock, Family, HostReserve};
    ///
    /// # let lab = ipam_lab::Lab::new(&["10.0.0.0/24"], &["node-1"]);
    /// # let ipam = &lab.ipam;
    /// # futures::executor::block_on(async {
    /// # lab.strict(true);
    /// let reserve = HostReserve {
    ///     first: 3,
    ///     last: 1,
    ///     handle: "windows-reserved-ipam-handle".into(),
    ///     note: "reserved by the host".into(),
    /// };
    /// let request = EnsureBlock::new("node-1").windows().family(Family::V4, reserve);
    /// let block = ipam.ensure_block(&request).await?.v4.expect("IPv4 was requested");
    /// assert_eq!(block.size(), 64);
    /// assert_eq!(ipam.ensure_block(&request).await?.v4, Some(block));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// # }).unwrap();
    /// ```
    #[doc(alias = "EnsureBlock")]
    pub async fn ensure_block(&self, request: &EnsureBlock) -> Result<EnsuredBlocks, Error> {
        let EnsureBlock(args) = request;
        let wanted = |family: Family| args.reserve[family].is_some();
        if !wanted(Family::V4) && !wanted(Family::V6) {
            return Err(Error::InvalidArgument("no family is requested".into()));
        }
        let mut out = EnsuredBlocks::default();
        if wanted(Family::V4) {
            out.v4 = Some(self.ensure_family(args, Family::V4).await?);
        }
        if wanted(Family::V6) {
            let block = self.ensure_family(args, Family::V6).await;
            out.v6 = Some(block.map_err(|e| match out.v4 {
                Some(claimed) => Error::Claim(vec![claimed], Box::new(e)),
                None => e,
            })?);
        }
        Ok(out)
    }

    async fn ensure_family(&self, args: &AutoAssign, family: Family) -> Result<BlockCidr, Error> {
        crate::ids::check_host(&args.host)?;
        let owner = args.owner();
        let mut turn = self.turns.wait(&owner, family).await;
        turn.forget();
        let (snapshot, blocks) = self.read_again(&owner, None).await?;
        let pools = self.qualify_pools(args, family, &snapshot)?;
        let lists = AssignmentLists {
            blocks: Some(blocks),
            ..Arc::new(snapshot).into()
        };
        let mut assignment = Assignment::new(args, family, lists, pools, self.collects);
        self.give_up_deselected(&mut assignment).await;
        for row in assignment.usable_affinities() {
            match self.owned_block(&assignment.owner, &row).await {
                Ok(Owned::Usable(block)) => return Ok(block.key),
                // The affinity was deleted, so a claim must create a new one.
                Ok(Owned::Stale) => assignment.forget_affinity(row.cidr()),
                Ok(Owned::NoBlock) => assignment.forget_block(row.cidr()),
                Err(ClaimError::Stale) => {}
                Err(ClaimError::Read(e @ StoreError::Undecodable(_))) => {
                    assignment.skip_undecodable(row.cidr(), &e);
                }
                Err(e) => return Err(e.into()),
            }
        }
        let own = |b: &&Row<BlockKind>| {
            assignment.pools.may_use(b.key) && b.value.belongs_to(&assignment.owner)
        };
        let without_affinity: Vec<_> = assignment
            .index()
            .rows()
            .filter(own)
            .map(|b| b.key)
            .collect();
        for cidr in without_affinity {
            match self.restore_with_retries(&assignment.owner, cidr).await {
                Ok(Owned::Usable(block)) => return Ok(block.key),
                Ok(Owned::NoBlock) => assignment.forget_block(cidr),
                Ok(Owned::Stale) => {}
                Err(ClaimError::Read(e @ StoreError::Undecodable(_))) => {
                    assignment.skip_undecodable(cidr, &e)
                }
                Err(e) => return Err(e.into()),
            }
        }
        let claimed = self.claim_next_block(&mut assignment, None).await?;
        claimed.map(|row| row.key).ok_or_else(|| {
            let mut why = vec!["no block is free".to_owned()];
            why.append(&mut assignment.result.messages);
            crate::pools::PoolError::NoQualifiedPool(why.join("; ")).into()
        })
    }
}
