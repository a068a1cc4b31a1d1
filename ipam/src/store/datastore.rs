//! The interface of a datastore with all kinds of objects that the library uses.

use crate::model::{
    AffinityKind, BlockKind, ClusterKind, ConfigKind, HandleKind, NodeKind, PoolKind,
    ReservationKind,
};
use crate::store::Table;

/// A datastore with all kinds of objects that the library uses.
pub trait Datastore:
    Clone
    + 'static
    + Table<BlockKind>
    + Table<AffinityKind>
    + Table<HandleKind>
    + Table<PoolKind>
    + Table<ReservationKind>
    + Table<ConfigKind>
    + Table<ClusterKind>
    + Table<NodeKind>
{
}

impl<S> Datastore for S where
    S: Clone
        + 'static
        + Table<BlockKind>
        + Table<AffinityKind>
        + Table<HandleKind>
        + Table<PoolKind>
        + Table<ReservationKind>
        + Table<ConfigKind>
        + Table<ClusterKind>
        + Table<NodeKind>
{
}
