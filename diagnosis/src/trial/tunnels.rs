//! The check that a change leaves each node an address for its VXLAN tunnel.
//!
//! calico-node gives up that address as soon as no enabled pool offers it. The node then exchanges
//! no traffic with the pods of any VXLAN pool, even if it runs none of them itself.

use ipam::audit::TunnelPools;
use ipam::capacity::Capacity;
use ipam::pools::{Family, Use};
use ipam_accounting::facts::NodeId;
use ipam_inspect::tunnel_pools;
use ipnet::IpNet;

use super::{Change, Loser, Trial, model_of};
use crate::cut_off::{OverlayPools, vxlan_tunnel};
use crate::placement::{FAMILIES, Host, Placement, Shortfall};

/// The tunnel of a node that loses a pool.
struct Move {
    host: Host,
    /// The names of the pools that it loses.
    from: Vec<String>,
    /// The pools that it has left.
    to: Vec<IpNet>,
}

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
        // A pool that would mask another one is refused for its overlap.
        if !matches!(change, Change::Disable { .. } | Change::Delete(_)) {
            return Vec::new();
        }
        let facts = self.facts();
        let modes = self.tunnel_modes();
        if modes.vxlan.is_empty() {
            return Vec::new();
        }
        let copy_before = self.copy();
        let copy_after = self.after(change.clone()).copy();
        let mut losers = Vec::new();
        for family in FAMILIES {
            let before = OverlayPools::vxlan(facts.calico, copy_before.pool_rows(), &modes, family);
            let after = OverlayPools::vxlan(facts.calico, copy_after.pool_rows(), &modes, family);
            if let Some((before, after)) = before.zip(after)
                && after.are_needed(facts.cache)
            {
                let moves = self.moves(family, &before.without(&after), &after);
                losers.extend(self.unplaced(family, moves, &copy_after, &modes));
            }
        }
        losers
    }

    /// Returns the tunnels that need a new address, because the `closed` pools give way to those
    /// that are `left`.
    fn moves(
        &self,
        family: Family,
        closed: &OverlayPools<'_>,
        left: &OverlayPools<'_>,
    ) -> Vec<Move> {
        let cache = self.facts().cache;
        let mut moves = Vec::new();
        for node in cache.live_nodes() {
            let host = Host::of(cache, node);
            let from: Vec<_> = closed.of_node(&host).map(|p| p.name.clone()).collect();
            if !host.runs_calico_node() || from.is_empty() {
                continue;
            }
            let to: Vec<_> = left.of_node(&host).map(|pool| pool.cidr).collect();
            if !self.keeps_tunnel(node, vxlan_tunnel(family), &to) {
                moves.push(Move { host, from, to });
            }
        }
        moves
    }

    /// Returns the tunnels that get no address in a copy. They all move at once, and so compete.
    fn unplaced(
        &self,
        family: Family,
        moves: Vec<Move>,
        copy: &Capacity,
        modes: &TunnelPools,
    ) -> Vec<Loser> {
        if moves.is_empty() {
            return Vec::new();
        }
        let tunnel = vxlan_tunnel(family);
        let mut survey = copy.survey(self.now());
        let mut placement = Placement::new(copy.clone(), modes.clone(), self.now());
        let mut losers = Vec::new();
        for Move { host, from, to } in moves {
            let shortfall = if to.is_empty() {
                Some(Shortfall::of_lost_tunnel(&host, tunnel, family))
            } else if self.facts().can_simulate() {
                placement.addresses(&host, Use::Tunnel, family, &to, 1);
                placement.shortfalls.pop()
            } else {
                let request = host.request(Use::Tunnel).pools(family, &to);
                let room = survey.node(&request, family, host.labels.clone());
                (room.total() == 0)
                    .then(|| Shortfall::new(&host, Use::Tunnel, family, 1, room.reason()))
            };
            losers.extend(shortfall.map(|shortfall| Loser {
                family,
                pools: from,
                shortfall,
            }));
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
