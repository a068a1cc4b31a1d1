//! The check that the deletion of a pool leaves each node a pool for its tunnel.
//!
//! A node without pods needs one too: the API server reaches webhooks through the tunnel.

use ipam::pools::Family;
use ipam_inspect::tunnel_pools;

use super::{Encapsulation, OverlayPools, closed_for_tunnels};
use crate::need::is_unwanted;
use crate::placement::Host;
use crate::{Affected, Facts, Step, runbooks};

/// A closed pool that is the last one for the tunnels of some nodes, while pods use another pool of
/// its encapsulation.
pub(crate) struct LastTunnelPool {
    encapsulation: Encapsulation,
    nodes: Affected,
}

impl LastTunnelPool {
    /// Checks a pool that no pod uses any more.
    pub(crate) fn find(facts: &Facts<'_>, pool: &str, family: Family) -> Option<Self> {
        let cache = facts.cache;
        if cache.holds.unknown_pools || is_unwanted(facts, family) {
            return None;
        }
        let modes = tunnel_pools(facts.pools)?;
        let encapsulation = [Encapsulation::Vxlan, Encapsulation::Ipip]
            .into_iter()
            .find(|encapsulation| encapsulation.pools(&modes).contains(pool))?;
        let overlay = OverlayPools::new(facts.calico, facts.pools, &modes, family, encapsulation)?;
        let (_, served) = closed_for_tunnels(facts, &[pool.to_owned()].into(), family).pop()?;
        let mut nodes: Vec<String> = cache
            .live_nodes()
            .map(|node| Host::of(cache, node))
            .filter(|host| served.matches(&host.labels) && overlay.lacks_tunnel(host))
            .map(|host| host.name)
            .collect();
        if nodes.is_empty() || !overlay.have_pods(cache) {
            return None;
        }
        nodes.sort();
        Some(Self {
            encapsulation,
            nodes: Affected::of(nodes),
        })
    }

    /// Returns why the pool must not be deleted, as a clause.
    pub(crate) fn reason(&self) -> String {
        format!(
            "no other pool provides {} tunnel addresses for {}",
            self.encapsulation.name(),
            self.nodes_phrase()
        )
    }

    pub(crate) fn step(&self) -> Step {
        let text = format!(
            "first add a pool for the {} tunnels of {}, or drain the other pools with this \
             encapsulation too",
            self.encapsulation.name(),
            self.nodes_phrase()
        );
        Step::see(text, runbooks::TUNNEL_POOL)
    }

    fn nodes_phrase(&self) -> String {
        let noun = if self.nodes.count == 1 {
            "node"
        } else {
            "nodes"
        };
        format!("{noun} {}", self.nodes.phrase(3))
    }
}
