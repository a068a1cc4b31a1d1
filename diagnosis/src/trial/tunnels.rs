//! The check that a change leaves each node an address for its VXLAN tunnel.
//!
//! calico-node gives up that address as soon as no enabled pool offers it. The node then exchanges
//! no traffic with the pods of any VXLAN pool, even if it runs none of them itself.

use ipam::audit::TunnelPools;
use ipam::pools::Use;
use ipam_accounting::facts::NodeId;
use ipam_inspect::tunnel_pools;
use ipnet::IpNet;

use super::{Change, Loser, Trial, model_of};
use crate::cut_off::{VxlanPools, vxlan_tunnel};
use crate::placement::{FAMILIES, Host, Shortfall};

impl Trial<'_> {
    /// Returns the encapsulation of the pools after the changes. A new pool has that of its model.
    pub(crate) fn tunnel_modes(&self) -> TunnelPools {
        let pools = self.facts().pools;
        let mut modes = tunnel_pools(pools).unwrap_or_default();
        for new in self.new_pools() {
            let model = model_of(pools, &new.name, new.family());
            for names in [&mut modes.ipip, &mut modes.vxlan] {
                if model.is_some_and(|model| names.contains(&model.key)) {
                    names.insert(new.name.clone());
                }
            }
        }
        modes
    }

    /// Returns the nodes whose VXLAN tunnel has an address only before a change.
    pub(crate) fn tunnel_losers(&self, change: &Change) -> Vec<Loser> {
        let may_close_pool = match change {
            Change::Disable { .. } | Change::Delete(_) => true,
            // A pool that would mask another one is refused for its overlap.
            Change::AddPool(_) | Change::Enable(_) | Change::Reopen(_) => false,
            Change::Cool
            | Change::Release(_)
            | Change::FreeBlocks(_)
            | Change::Adopt
            | Change::Reserve { .. }
            | Change::Configure(_) => false,
        };
        if !may_close_pool {
            return Vec::new();
        }
        let facts = self.facts();
        let modes = self.tunnel_modes();
        if modes.vxlan.is_empty() {
            return Vec::new();
        }
        let copy_before = self.copy();
        let copy_after = self.after(change.clone()).copy();
        let mut survey = copy_after.survey(self.now());
        let mut losers = Vec::new();
        for family in FAMILIES {
            let before = VxlanPools::new(facts, copy_before.pool_rows(), &modes, family);
            let after = VxlanPools::new(facts, copy_after.pool_rows(), &modes, family);
            let Some((before, after)) = before.zip(after) else {
                continue;
            };
            if !after.are_needed(facts.cache) {
                continue;
            }
            let tunnel = vxlan_tunnel(family);
            for node in facts.cache.live_nodes() {
                let host = Host::of(facts.cache, node);
                let Some((had, left)) = before.of_node(&host).zip(after.of_node(&host)) else {
                    continue;
                };
                if had == left || self.keeps_tunnel(node, tunnel, &left) {
                    continue;
                }
                let shortfall = if left.is_empty() {
                    Shortfall::of_lost_tunnel(&host, tunnel, family)
                } else {
                    let request = host.request(Use::Tunnel).pools(family, &left);
                    let room = survey.node(&request, family, host.labels.clone());
                    if room.total() > 0 {
                        continue;
                    }
                    Shortfall::new(&host, Use::Tunnel, family, 1, room.reason())
                };
                let closed: Vec<_> = had.into_iter().filter(|p| !left.contains(p)).collect();
                losers.push(Loser {
                    family,
                    pools: before.names(&closed),
                    shortfall,
                });
            }
        }
        losers
    }

    /// Returns whether a node has the address of a tunnel in one of these pools.
    fn keeps_tunnel(&self, node: NodeId, tunnel: usize, pools: &[IpNet]) -> bool {
        let facts = self.facts().cache.node_facts(node);
        facts
            .iter()
            .flat_map(|facts| &facts.tunnels)
            .any(|address| {
                usize::from(address.tunnel) == tunnel
                    && pools.iter().any(|p| p.contains(&address.ip))
            })
    }
}
