//! Decides what an assignment reads, and what it takes over from others.

use std::sync::Arc;

use super::FamilyHandover;
use super::state::Assignment;
use crate::assign::KnownPools;
use crate::assign::reads::AssignmentSnapshot;
use crate::assign::request::AutoAssign;
use crate::assign::turns::{HostTurn, Lists, ReadPeriod};
use crate::block_index::BlockIndex;
use crate::clock::Clock;
use crate::ids::Owner;
use crate::model::PoolKind;
use crate::pools::{Family, PoolError, QualifiedPools, qualify, without_uncertain};
use crate::store::{Datastore, Freshness, Listing, StoreError};
use crate::{Error, Ipam};

/// What an assignment for one family begins with. The fields are those of [`Assignment`].
pub(super) struct AssignmentLists {
    pub(super) snapshot: Arc<AssignmentSnapshot>,
    pub(super) blocks: Option<BlockIndex>,
    pub(super) read_period: Option<ReadPeriod>,
    pub(super) inherited: bool,
}

impl From<Arc<AssignmentSnapshot>> for AssignmentLists {
    fn from(snapshot: Arc<AssignmentSnapshot>) -> Self {
        Self {
            snapshot,
            blocks: None,
            read_period: None,
            inherited: false,
        }
    }
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Returns what the other family of this request read, the caller's snapshot, the lists of the
    /// previous call, or a new read, in this order of preference.
    pub(super) async fn first_lists(
        &self,
        args: &AutoAssign,
        owner: &Owner,
        turn: &mut HostTurn,
        handover: &mut FamilyHandover,
    ) -> Result<AssignmentLists, Error> {
        if let Some(lists) = handover.lists.take()
            && !turn.waited()
        {
            return Ok(lists);
        }
        if let Some(snapshot) = &args.snapshot {
            // What this call changes would be missing from the lists of an earlier call.
            drop(turn.take_lists(args.fresh));
            let mut snapshot = snapshot.clone();
            if snapshot.rows.iter().any(|row| *row.owner() != *owner) {
                let rows = &mut Arc::make_mut(&mut snapshot).rows;
                rows.retain(|row| *row.owner() == *owner);
            }
            return Ok(snapshot.into());
        }
        if let Some(Lists {
            snapshot,
            blocks,
            period,
        }) = turn.take_lists(args.fresh)
        {
            return Ok(AssignmentLists {
                snapshot,
                blocks: if turn.covers(period) { blocks } else { None },
                read_period: Some(period),
                inherited: true,
            });
        }
        let began = turn.calls_joined();
        let snapshot = Arc::new(self.read_all(owner, args.fresh).await?);
        Ok(AssignmentLists {
            read_period: Some(turn.period_since(began, args.fresh)),
            ..snapshot.into()
        })
    }

    pub(super) fn qualify_pools(
        &self,
        args: &AutoAssign,
        family: Family,
        snapshot: &AssignmentSnapshot,
    ) -> Result<Arc<QualifiedPools>, Error> {
        check_windows(args, snapshot)?;
        let wanted = args.pool_request(family, &snapshot.node);
        let pools = qualify(&without_uncertain(&snapshot.pools), &wanted);
        pools.map(Arc::new).map_err(|e| refusal(e, &snapshot.pools))
    }

    /// Reads everything consistently. Whether to claim a new block, to borrow addresses or to
    /// report "no space" is decided on such data only.
    pub(super) async fn read_consistently(
        &self,
        assignment: &mut Assignment<'_>,
        turn: &HostTurn,
    ) -> Result<(), Error> {
        // The part of this call's own first read that is kept is as old as that read.
        let (began, own_snapshot) = match assignment.read_period {
            Some(period) if !assignment.inherited => (period.began(), Some(&*assignment.snapshot)),
            _ => (turn.calls_joined(), None),
        };
        let (snapshot, blocks) = self.read_again(&assignment.owner, own_snapshot).await?;
        assignment.pools = self.qualify_pools(assignment.args, assignment.family, &snapshot)?;
        assignment.snapshot = Arc::new(snapshot);
        assignment.blocks = Some(blocks);
        assignment.read_period = Some(turn.period_since(began, Freshness::Latest));
        assignment.inherited = false;
        // The lists show which of these blocks have room by now, or do not exist any more.
        assignment.tried.clear();
        Ok(())
    }
}

/// Qualifies the pools of a request among known ones, in place of those of the snapshot.
pub(super) fn qualify_known(
    args: &AutoAssign,
    family: Family,
    snapshot: &AssignmentSnapshot,
    known: &KnownPools,
) -> Result<Arc<QualifiedPools>, Error> {
    check_windows(args, snapshot)?;
    let pools = known.qualify(args, family, &snapshot.node);
    pools.map_err(|e| refusal(e, known.listing()))
}

fn check_windows(args: &AutoAssign, snapshot: &AssignmentSnapshot) -> Result<(), Error> {
    if args.windows && !snapshot.config.strict_affinity {
        return Err(Error::StrictAffinityRequired);
    }
    Ok(())
}

/// Returns the error of a request for which no pool qualifies.
fn refusal(e: PoolError, pools: &Listing<PoolKind>) -> Error {
    let why = match &e {
        PoolError::NoQualifiedPool(why) => why.clone(),
        PoolError::NoneForNode(_) | PoolError::Unknown(_) => e.to_string(),
        _ => return e.into(),
    };
    // The pool that is missing may be one that cannot be decoded.
    match pools.undecodable.first() {
        Some(object) => {
            let object = StoreError::Undecodable(object.clone().into());
            PoolError::NoQualifiedPool(format!("{why}; {object}")).into()
        }
        None => e.into(),
    }
}
