//! Reads the data on which an assignment is decided: cached where that suffices, consistently where
//! it does not.

use futures::try_join;
use ipam_accounting::set::{AddrSet, Ranges};

use crate::block_index::BlockIndex;
use crate::clock::Clock;
use crate::ids::Owner;
use crate::model::{
    AffinityKind, AffinitySelection, BlockKind, Config, NodeKind, PoolKind, ReservationKind,
};
use crate::queries::check_decodable;
use crate::selector::Labels;
use crate::store::Datastore;
use crate::store::{Freshness, Listing, Row, Table};
use crate::{Error, Ipam};

/// Data for an assignment that a caller with its own watches can supply.
#[derive(Clone, Debug)]
pub struct AssignmentSnapshot {
    /// IPAM configuration.
    pub config: Config,
    /// Labels of the node.
    pub node: Labels,
    /// All pools, and those that cannot be decoded.
    pub pools: Listing<PoolKind>,
    /// Reserved addresses.
    pub reserved: Ranges,
    /// Affinities of the owner.
    pub rows: Vec<Row<AffinityKind>>,
}

/// Returns the reserved addresses.
///
/// # Errors
/// A reservation cannot be decoded: its addresses may be used outside of the cluster, and must not
/// be assigned.
fn reserved_addresses(rows: &Listing<ReservationKind>) -> Result<Ranges, Error> {
    check_decodable(rows)?;
    let sets: Vec<AddrSet> = rows.iter().map(|r| r.value.set()).collect();
    Ok(sets.iter().flat_map(AddrSet::nets).collect())
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Reads configuration, node, pools, reservations and affinities concurrently.
    pub(super) async fn read_all(
        &self,
        owner: &Owner,
        fresh: Freshness,
    ) -> Result<AssignmentSnapshot, Error> {
        let rows = AffinitySelection::Of(owner.clone());
        let (config, node, pools, reservations, rows) = try_join!(
            self.get_config(),
            self.node_labels(owner),
            self.list::<PoolKind>((), fresh),
            self.list::<ReservationKind>((), fresh),
            self.list::<AffinityKind>(rows, fresh),
        )?;
        Ok(AssignmentSnapshot {
            config,
            node,
            pools,
            reserved: reserved_addresses(&reservations)?,
            rows: rows.rows,
        })
    }

    /// Reads everything that decides about new blocks consistently. The configuration and the node
    /// are always read by name, which is consistent, so those of `own`, which was read during this
    /// call, are kept.
    pub(super) async fn read_again(
        &self,
        owner: &Owner,
        own: Option<&AssignmentSnapshot>,
    ) -> Result<(AssignmentSnapshot, BlockIndex), Error> {
        let latest = Freshness::Latest;
        let by_name = async {
            match own {
                Some(own) => Ok((own.config.clone(), own.node.clone())),
                None => try_join!(self.get_config(), self.node_labels(owner)),
            }
        };
        let ((config, node), pools, reservations, rows, blocks) = try_join!(
            by_name,
            self.list::<PoolKind>((), latest),
            self.list::<ReservationKind>((), latest),
            self.list::<AffinityKind>(AffinitySelection::Of(owner.clone()), latest),
            self.list::<BlockKind>((), latest),
        )?;
        let snapshot = AssignmentSnapshot {
            config,
            node,
            pools,
            reserved: reserved_addresses(&reservations)?,
            rows: rows.rows,
        };
        Ok((snapshot, blocks.into()))
    }

    pub(crate) async fn list<K: crate::store::Kind>(
        &self,
        select: K::Select,
        fresh: Freshness,
    ) -> Result<Listing<K>, Error>
    where
        S: Table<K>,
    {
        Table::<K>::list(&self.store, &select, fresh)
            .await
            .map_err(Error::Store)
    }

    /// Returns the labels of the owner's node; empty for a virtual owner.
    pub(crate) async fn node_labels(&self, owner: &Owner) -> Result<Labels, Error> {
        let Owner::Host(name) = owner else {
            return Ok(Labels::new());
        };
        let row = Table::<NodeKind>::get(&self.store, name)
            .await
            .map_err(Error::Store)?;
        row.map(|r| r.value.labels)
            .ok_or_else(|| Error::NodeNotFound(name.clone()))
    }

    /// Returns the configuration as stored, without validation, so that an invalid one can be
    /// repaired.
    pub(crate) async fn stored_config(
        &self,
    ) -> Result<Option<Row<crate::model::ConfigKind>>, Error> {
        Ok(Table::<crate::model::ConfigKind>::get(&self.store, &()).await?)
    }
}
