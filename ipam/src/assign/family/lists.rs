//! Decides what an assignment reads, and what it takes over from others.

use std::sync::Arc;

use super::FamilyHandover;
use super::state::Assignment;
use crate::assign::reads::AssignmentSnapshot;
use crate::assign::request::AutoAssign;
use crate::assign::turns::{HostTurn, Lists, ReadPeriod};
use crate::block_index::BlockIndex;
use crate::clock::Clock;
use crate::ids::Owner;
use crate::pools::{
    Enabled, Family, PoolError, PoolRequest, QualifiedPools, enabled, qualify_among,
    without_uncertain,
};
use crate::store::{Datastore, Freshness, StoreError};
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
    ) -> Result<QualifiedPools, Error> {
        let enabled = enabled(&without_uncertain(&snapshot.pools), family).into();
        self.qualify_pools_among(args, family, snapshot, &enabled)
    }

    /// Does the same for a caller that has the enabled pools of the snapshot.
    pub(super) fn qualify_pools_among(
        &self,
        args: &AutoAssign,
        family: Family,
        snapshot: &AssignmentSnapshot,
        enabled: &Arc<[Enabled]>,
    ) -> Result<QualifiedPools, Error> {
        if args.windows && !snapshot.config.strict_affinity {
            return Err(Error::StrictAffinityRequired);
        }
        let wanted = PoolRequest {
            family,
            intended_use: args.intended_use.as_str(),
            named: &args.pools[family],
            host: &args.host,
            node: &snapshot.node,
            namespace: args.namespace.as_ref(),
            reserve: args.reserve[family].as_ref(),
        };
        qualify_among(&without_uncertain(&snapshot.pools), enabled, &wanted).map_err(|e| {
            let why = match &e {
                PoolError::NoQualifiedPool(why) => why.clone(),
                PoolError::NoneForNode(_) | PoolError::Unknown(_) => e.to_string(),
                _ => return e.into(),
            };
            // The pool that is missing may be one that cannot be decoded.
            match snapshot.pools.undecodable.first() {
                Some(object) => {
                    let object = StoreError::Undecodable(object.clone().into());
                    PoolError::NoQualifiedPool(format!("{why}; {object}")).into()
                }
                None => e.into(),
            }
        })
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
