//! The part of a [`Capacity`] that concerns some requests.
//!
//! Each namespace may have its own pool, so remedies are tried on a copy of only the pools
//! concerned.

use std::collections::BTreeSet;

use ipnet::IpNet;

use super::simulation::row;
use super::{AssignmentRows, Capacity};
use crate::Ranges;
use crate::assign::AutoAssign;
use crate::model::PoolKind;
use crate::pools::{Family, PoolError};
use crate::selector::Labels;

impl Capacity {
    /// Returns a copy of only what decides about these requests, each for one family and on a node
    /// with these labels. Trials in it cost as much as their pools are large, not the cluster.
    ///
    /// The requests get as many addresses in it as in a complete copy. That stays so if addresses
    /// are freed, the configuration is changed, or an allocatable pool of a new name is added within
    /// `planned`. The reason for which a request has no pool may differ.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    #[must_use]
    pub fn excerpt(&self, requests: &[(AutoAssign, Family, Labels)], planned: &[IpNet]) -> Self {
        let Some(mut nets) = self.pools_of(requests) else {
            return self.clone();
        };
        nets.extend(planned.iter().map(IpNet::trunc));
        // A block may be larger than a pool, and the largest comes first.
        let first_blocks = nets
            .iter()
            .filter_map(|net| self.blocks.overlapping(*net).next());
        let first_blocks = Vec::from_iter(first_blocks.map(|cidr| cidr.net()));
        nets.extend(first_blocks);
        let blocks = self
            .blocks
            .excerpt(nets.iter().flat_map(|net| self.blocks.overlapping(*net)));

        let ranges: Ranges = nets.into_iter().collect();
        let mut owners = BTreeSet::from_iter(blocks.rows().filter_map(|row| row.value.owner()));
        owners.extend(requests.iter().map(|(request, ..)| request.owner()));
        let affinities = owners.iter().filter_map(|owner| self.affinities.get(owner));
        let affinities = affinities
            .flatten()
            .filter(|row| ranges.overlaps(row.cidr().net()));
        let pools = self
            .pools
            .enabled()
            .filter(|pool| ranges.overlaps(pool.cidr));
        let pools = pools.map(|pool| row::<PoolKind>(pool.name.clone(), pool.pool.clone()));
        let rows = AssignmentRows {
            blocks: Vec::new(),
            affinities: affinities.cloned().collect(),
            pools: pools.collect(),
            reservations: Vec::new(),
        };
        Self {
            snapshot: self.snapshot.clone(),
            blocks,
            reservations: self.reservations.clone(),
            takes_over: self.takes_over,
            collects: self.collects,
            accepts_any_limit: self.accepts_any_limit,
            ..Self::new(rows, self.bad.clone())
        }
    }

    /// Returns the CIDRs of the pools that the requests name or may use; `None` if another pool
    /// makes one of them fail.
    fn pools_of(&self, requests: &[(AutoAssign, Family, Labels)]) -> Option<BTreeSet<IpNet>> {
        let mut nets = BTreeSet::new();
        for (request, family, labels) in requests {
            nets.extend(request.pools[*family].iter().map(IpNet::trunc));
            match self.pools.qualify(request, *family, labels) {
                Ok(qualified) => nets.extend(qualified.pools.iter().map(|pool| pool.cidr)),
                Err(PoolError::BadSelector(..)) => return None,
                Err(_) => {}
            }
        }
        Some(nets)
    }
}
