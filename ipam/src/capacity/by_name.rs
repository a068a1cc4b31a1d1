//! Pools that pods request by name, which therefore need not select any node.

use std::collections::BTreeSet;

use ipnet::IpNet;

use crate::model::Pool;
use crate::pools::Enabled;

/// The selector that matches no node on purpose.
pub const NO_NODE: &str = "!all()";

/// Returns whether the settings of a pool state that it serves only the pods that request it.
pub fn serves_only_by_name(pool: &Pool) -> bool {
    let selector: String = pool.node_selector.split_whitespace().collect();
    pool.manual || selector == NO_NODE
}

/// The pools that annotations and CNI configurations are known to request.
#[derive(Clone, Debug, Default)]
pub struct RequestedPools {
    names: BTreeSet<String>,
    cidrs: BTreeSet<IpNet>,
    /// Whether pods, namespaces and CNI configurations were all searched for requests.
    pub is_complete: bool,
}

impl RequestedPools {
    /// Adds pools, each given by its name or CIDR.
    pub fn add(&mut self, entries: &[String]) {
        for entry in entries {
            match entry.parse::<IpNet>() {
                Ok(cidr) => self.cidrs.insert(cidr.trunc()),
                Err(_) => self.names.insert(entry.clone()),
            };
        }
    }

    pub(super) fn contains(&self, pool: &Enabled) -> bool {
        self.names.contains(&pool.name) || self.cidrs.contains(&pool.cidr)
    }
}
