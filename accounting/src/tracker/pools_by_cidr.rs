//! Finds the pool of a block without visiting all pools.

use std::collections::BTreeMap;

use ipnet::IpNet;

use super::PoolId;
use crate::prefix_lengths::PrefixLengths;

/// The pools that have a CIDR.
#[derive(Debug, Default)]
pub(super) struct PoolsByCidr {
    /// By CIDR without host bits, and then by name.
    pools: BTreeMap<IpNet, BTreeMap<String, PoolId>>,
    lengths: PrefixLengths,
}

impl PoolsByCidr {
    pub(super) fn insert(&mut self, cidr: IpNet, name: &str, id: PoolId) {
        let equal = self.pools.entry(cidr.trunc()).or_default();
        equal.insert(name.into(), id);
        self.lengths.add(cidr);
    }

    pub(super) fn remove(&mut self, cidr: IpNet, name: &str) {
        if let Some(equal) = self.pools.get_mut(&cidr.trunc()) {
            equal.remove(name);
            if equal.is_empty() {
                self.pools.remove(&cidr.trunc());
            }
            self.lengths.remove(cidr);
        }
    }

    /// Returns the first by name of the most specific pools that contain a block.
    pub(super) fn best_for(&self, block: IpNet) -> Option<PoolId> {
        let lengths = self.lengths.in_family_of(block.network()).rev();
        let equal = lengths
            .filter(|length| *length <= block.prefix_len())
            .filter_map(|length| IpNet::new(block.network(), length).ok())
            .find_map(|net| self.pools.get(&net.trunc()))?;
        equal.values().next().copied()
    }
}
