//! Addresses for pods and tunnels, assigned in a copy of the IPAM objects by the real allocator.

use std::net::IpAddr;

use futures::executor::block_on;
use ipam::assign::{AutoAssign, LOAD_BALANCER};
use ipam::audit::TunnelPools;
use ipam::capacity::{Capacity, Placed, Shortage, Simulation, pod_request};
use ipam::model::PoolKind;
use ipam::pools::{Enabled, Family, Use, enabled};
use ipam::selector::Labels;
use ipam::{Row, Time};
use ipam_accounting::Inventory;
use ipam_accounting::facts::{NodeId, TUNNEL_TYPES};
use ipam_accounting::plural::quantity;
use ipnet::IpNet;
use schemars::JsonSchema;
use serde::Serialize;

use crate::naming::{NamedBy, Unusable};
use crate::need::Need;

/// Both families, in the order of all arrays with an entry for each.
pub const FAMILIES: [Family; 2] = [Family::V4, Family::V6];

/// A node, existing or planned.
#[derive(Clone, Debug, Default)]
pub struct Host {
    /// Its name.
    pub name: String,
    /// Its labels.
    pub labels: Labels,
    /// Whether it runs Windows.
    pub windows: bool,
    /// Whether a provider runs its pods somewhere else, without calico-node.
    pub is_virtual: bool,
    /// Whether the node runs WireGuard for IPv4, and for IPv6.
    pub wireguard: [bool; 2],
}

impl Host {
    /// Returns a node of the cluster, if it exists and can be decoded.
    pub fn from_node(cache: &Inventory, node: NodeId) -> Option<Self> {
        let host = &cache.node_facts(node)?.host;
        Some(Self {
            name: cache.node_text(node).into(),
            labels: host.labels(),
            windows: host.windows,
            is_virtual: host.is_virtual,
            wireguard: host.wireguard,
        })
    }

    /// Does the same, and knows only the name of any other node.
    pub fn of(cache: &Inventory, node: NodeId) -> Self {
        Self::from_node(cache, node).unwrap_or_else(|| Self {
            name: cache.node_text(node).into(),
            ..Self::default()
        })
    }

    /// Returns the owner of the blocks of load balancers.
    pub fn of_load_balancers() -> Self {
        Self {
            name: LOAD_BALANCER.into(),
            ..Self::default()
        }
    }

    /// Returns whether it runs the calico-node of Linux, which takes tunnel addresses from pools.
    pub(crate) fn runs_calico_node(&self) -> bool {
        !self.windows && !self.is_virtual
    }

    /// Returns the request of the node, without the numbers of addresses.
    pub fn request(&self, purpose: Use) -> AutoAssign {
        match purpose {
            Use::Workload => pod_request(&self.name, self.windows),
            other => AutoAssign::new(&self.name, other),
        }
    }
}

/// Addresses that a node does not get.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Shortfall {
    /// Name of the node; `load-balancer` for the addresses of Services.
    pub node: String,
    /// `IPv4` or `IPv6`.
    pub family: &'static str,
    /// What needs the addresses: `Workload`, `Tunnel` or `LoadBalancer`.
    #[serde(rename = "use")]
    pub purpose: &'static str,
    /// Number of addresses that were requested.
    pub wanted: usize,
    /// Number of those that were not assigned.
    pub missing: usize,
    /// Why they were not assigned.
    pub reason: String,
}

impl Shortfall {
    /// Records that a node gets none of `n` addresses.
    pub fn new(host: &Host, purpose: Use, family: Family, n: usize, reason: String) -> Self {
        Self {
            node: host.name.clone(),
            family: if family == Family::V4 { "IPv4" } else { "IPv6" },
            purpose: purpose.as_str(),
            wanted: n,
            missing: n,
            reason,
        }
    }

    /// Records that the next pod of a node gets no address.
    pub(crate) fn of_pod(host: &Host, family: Family, reason: String) -> Self {
        Self::new(host, Use::Workload, family, 1, reason)
    }

    /// Records that no enabled pool has an address for a tunnel of a node.
    pub(crate) fn of_lost_tunnel(host: &Host, tunnel: usize, family: Family) -> Self {
        let kind = TUNNEL_TYPES.get(tunnel).copied().unwrap_or_default();
        let why = format!(
            "no other pool has the right encapsulation for {kind} and lists Tunnel in its \
             allowedUses"
        );
        Self::new(host, Use::Tunnel, family, 1, why)
    }

    /// Returns whether pods lack the addresses.
    pub fn is_of_pods(&self) -> bool {
        self.purpose == Use::Workload.as_str()
    }

    /// Returns a sentence, without a capital and a full stop.
    pub fn describe(&self) -> String {
        let node = &self.node;
        let family = self.family;
        let reason = &self.reason;
        let count = |one, many| {
            if self.missing == self.wanted {
                quantity(self.wanted, one, many)
            } else {
                format!("{} of {} {many}", self.missing, self.wanted)
            }
        };
        let what = if self.is_of_pods() {
            count("pod", "pods")
        } else if self.purpose == Use::Tunnel.as_str() {
            "its tunnel".into()
        } else {
            let what = count("load balancer", "load balancers");
            return format!("no {family} address is available for {what}: {reason}");
        };
        format!("node {node} cannot get an {family} address for {what}: {reason}")
    }
}

/// Assigns addresses by the rules of the cluster, and records which are missing.
pub struct Placement {
    simulation: Simulation,
    enabled: Vec<Enabled>,
    tunnels: TunnelPools,
    /// In the order of the requests.
    pub shortfalls: Vec<Shortfall>,
    /// Is told how many addresses were assigned so far.
    progress: Box<dyn Fn(u64)>,
    assigned: u64,
}

impl Placement {
    /// Begins the assignments in a copy. `tunnels` says which pools have an encapsulation.
    pub fn new(capacity: Capacity, tunnels: TunnelPools, now: Time) -> Self {
        let pools = capacity.pool_rows();
        Self {
            enabled: FAMILIES.map(|family| enabled(pools, family)).concat(),
            simulation: capacity.simulation(now),
            tunnels,
            shortfalls: Vec::new(),
            assigned: 0,
            progress: Box::new(|_| {}),
        }
    }

    /// Reports the number of assigned addresses whenever it grows.
    #[must_use]
    pub fn with_progress(mut self, progress: impl Fn(u64) + 'static) -> Self {
        self.progress = Box::new(progress);
        self
    }

    fn assign(&mut self, host: &Host, request: &AutoAssign, family: Family, n: usize) -> Placed {
        let placed = block_on(self.simulation.assign(request, family, &host.labels, n));
        self.assigned += placed.ips.len() as u64;
        (self.progress)(self.assigned);
        placed
    }

    fn record_shortage(
        &mut self,
        host: &Host,
        purpose: Use,
        family: Family,
        n: usize,
        got: &Placed,
    ) {
        if let Some(why) = &got.shortage {
            self.shortfalls.push(Shortfall {
                missing: n - got.ips.len(),
                ..Shortfall::new(host, purpose, family, n, why.to_string())
            });
        }
    }

    /// Assigns `n` addresses from the pools that are `named`, or else from any.
    pub fn addresses(
        &mut self,
        host: &Host,
        purpose: Use,
        family: Family,
        named: &[IpNet],
        n: usize,
    ) {
        let request = host.request(purpose).pools(family, named);
        let placed = self.assign(host, &request, family, n);
        self.record_shortage(host, purpose, family, n, &placed);
    }

    /// Assigns the addresses of `n` pods with these needs. As with the plugin, a pod without its
    /// first address asks for no second, and one without the second gives the first back.
    pub fn pods(&mut self, host: &Host, needs: &[Need], n: usize) -> Started {
        let mut started = Started {
            count: n,
            ..Started::default()
        };
        for (at, need) in needs.iter().enumerate() {
            let got = self.assign_to_pods(host, need, started.count);
            if got.ips.len() < started.count {
                started.refusal = Some((at, got.shortage));
            }
            started.count = got.ips.len();
            let returned = started.ips.split_off(started.count.min(started.ips.len()));
            self.simulation.free(&returned);
            started.ips.extend(got.ips);
        }
        started
    }

    fn assign_to_pods(&mut self, host: &Host, need: &Need, n: usize) -> Placed {
        if n == 0 {
            return Placed::default();
        }
        if let Some(Unusable { entry, why }) = need.mistake() {
            let is_of_config = need
                .naming
                .as_ref()
                .is_some_and(|naming| naming.by == NamedBy::CniConfig);
            let source = if is_of_config {
                "calico-config"
            } else {
                "an annotation"
            };
            let why = format!("{source} specifies pool {entry}, which {why}");
            let shortfall = Shortfall::new(host, Use::Workload, need.family, n, why);
            self.shortfalls.push(shortfall);
            return Placed::default();
        }
        let placed = self.assign(host, &need.request(host), need.family, n);
        self.record_shortage(host, Use::Workload, need.family, n, &placed);
        placed
    }

    /// Returns the enabled pools for which a node needs a tunnel.
    pub fn tunnel_pools(&self, host: &Host, tunnel: usize) -> Vec<IpNet> {
        (self.tunnels).of_node(tunnel, &self.enabled, &host.labels, host.wireguard)
    }

    /// Assigns the address of a tunnel as calico-node does. Returns false if no pool gives the node
    /// such a tunnel.
    pub fn tunnel(&mut self, host: &Host, tunnel: usize) -> bool {
        let named = self.tunnel_pools(host, tunnel);
        let Some(family) = named.first().map(|pool| Family::of(*pool)) else {
            return false;
        };
        let request = host.request(Use::Tunnel).pools(family, &named);
        let placed = self.assign(host, &request, family, 1);
        let has_pool = !matches!(
            placed.shortage,
            Some(Shortage::Refused(ipam::Error::Pool(_)))
        );
        if has_pool {
            self.record_shortage(host, Use::Tunnel, family, 1, &placed);
        }
        has_pool
    }

    /// Records that a node loses a tunnel that pods need, because no enabled pool has it.
    pub fn lose_tunnel(&mut self, host: &Host, tunnel: usize, family: Family) {
        self.shortfalls
            .push(Shortfall::of_lost_tunnel(host, tunnel, family));
    }

    /// Ends the assignments.
    pub fn finish(self) -> PlacementResult {
        PlacementResult {
            capacity: self.simulation.finish(),
            shortfalls: self.shortfalls,
        }
    }
}

/// The pods that have got all of their addresses.
#[derive(Debug, Default)]
pub struct Started {
    /// Their number.
    pub count: usize,
    /// Their addresses.
    pub ips: Vec<IpAddr>,
    /// The index of the need that the others could not meet, and what IPAM has answered.
    pub(crate) refusal: Option<(usize, Option<Shortage>)>,
}

/// What a [`Placement`] leaves behind.
pub struct PlacementResult {
    /// The objects after all assignments.
    pub capacity: Capacity,
    /// What is missing, in the order of the requests.
    pub shortfalls: Vec<Shortfall>,
}

/// Why a pool that the user has named cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UnfitPool(pub(crate) String);

/// Returns the pool with a name or CIDR, and its CIDR.
///
/// # Errors
/// There is no such pool, several have the CIDR, or the CIDR of the pool is invalid.
pub fn find_pool(pools: &[Row<PoolKind>], text: &str) -> Result<(Row<PoolKind>, IpNet), UnfitPool> {
    let cidr = text.parse::<IpNet>().ok().map(|cidr| cidr.trunc());
    let is_meant = |row: &&Row<PoolKind>| {
        row.key == text || cidr.is_some_and(|cidr| row.value.cidr == Ok(cidr))
    };
    let describe = |row: &Row<PoolKind>| match &row.value.cidr {
        Ok(cidr) => format!("{} ({cidr})", row.key),
        Err(_) => row.key.clone(),
    };
    let why = match pools.iter().filter(is_meant).collect::<Vec<_>>()[..] {
        [row] => match &row.value.cidr {
            Ok(cidr) => return Ok((row.clone(), *cidr)),
            Err(invalid) => format!("the CIDR {invalid:?} of pool {text} is invalid"),
        },
        [] if pools.is_empty() => {
            format!("pool {text} does not exist, and the cluster has no other pools")
        }
        [] => {
            let all: Vec<String> = pools.iter().map(describe).collect();
            format!(
                "pool {text} does not exist. The existing pools are {}",
                all.join(", ")
            )
        }
        [first, second, ..] => format!(
            "pools {} and {} both have the CIDR {text}. Specify the pool by name",
            first.key, second.key
        ),
    };
    Err(UnfitPool(why))
}
