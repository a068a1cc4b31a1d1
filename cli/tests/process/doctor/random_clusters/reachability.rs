//! Which running pods other nodes cannot reach. The model reads only the stored objects and the
//! record, and has only rules that a scenario of `tests/long/traffic` confirms with packets.
//!
//! | a pod is cut off if | scenarios |
//! |---|---|
//! | its VXLAN pool is deleted | `restore`, `restore-only-pool` |
//! | it is in a VXLAN pool, and its block is missing | `adopt` |
//! | it is in a VXLAN pool, and its node has no tunnel address | `disable`, `no-tunnel-pool` |
//! | it is outside VXLAN pools, and another node has an affinity for its node's block that is not `pending` | `bgp-claimed` |
//!
//! The model says nothing about an address in overlapping pools that differ in encapsulation.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipam::model::{AffinityKind, BlockKind, PoolKind};
use ipnet::IpNet;
use serde_json::Value;

use super::dump::rows;
use super::record::Record;
use super::world::World;
use crate::support::cluster::text;

/// The `spec` of each object that decides about routes.
struct Objects {
    pools: Vec<Value>,
    blocks: Vec<Value>,
    affinities: Vec<Value>,
}

fn specs(objects: Vec<Value>) -> Vec<Value> {
    objects.into_iter().map(|o| o["spec"].clone()).collect()
}

/// Returns the objects whose `cidr` contains an address.
fn around(specs: &[Value], ip: IpAddr) -> Vec<&Value> {
    let cidr = |spec: &Value| text(&spec["cidr"]).parse::<IpNet>().expect("a range");
    specs.iter().filter(|s| cidr(s).contains(&ip)).collect()
}

/// Returns the pods that are cut off, by name, each with the reason.
pub fn unreachable(world: &World) -> BTreeMap<String, &'static str> {
    let objects = Objects {
        pools: specs(rows::<PoolKind>(world)),
        blocks: specs(rows::<BlockKind>(world)),
        affinities: specs(rows::<AffinityKind>(world)),
    };
    let record = &world.record;
    let mut cut_off = BTreeMap::new();
    for pod in &record.pods {
        let obstacle = |ip: &IpAddr| objects.obstacle(record, *ip, &pod.node);
        if let Some(why) = pod.addresses().iter().find_map(obstacle) {
            cut_off.insert(pod.name.clone(), why);
        }
    }
    cut_off
}

impl Objects {
    fn obstacle(&self, record: &Record, ip: IpAddr, node: &str) -> Option<&'static str> {
        let pools = around(&self.pools, ip);
        let is_vxlan = |pool: &&Value| pool["vxlanMode"] == "Always";
        let was_vxlan = record.has_overlay
            && ip.is_ipv4()
            && record.deleted_pools.iter().any(|pool| pool.contains(&ip));
        if pools.is_empty() && was_vxlan {
            Some("its pool is deleted")
        } else if !pools.is_empty() && pools.iter().all(is_vxlan) {
            self.obstacle_in_tunnel(record, ip, node)
        } else if pools.iter().any(is_vxlan) {
            None
        } else {
            self.is_blackholed(record, ip, node)
                .then_some("another node has an affinity for its block")
        }
    }

    fn obstacle_in_tunnel(&self, record: &Record, ip: IpAddr, node: &str) -> Option<&'static str> {
        if around(&self.blocks, ip).is_empty() {
            return Some("its block is missing");
        }
        let has_tunnel = record.node(node)?.tunnel.is_some();
        (!has_tunnel).then_some("its node has no tunnel address")
    }

    fn is_blackholed(&self, record: &Record, ip: IpAddr, node: &str) -> bool {
        let is_stale = |affinity: &Value, block: &Value| {
            let other = text(&affinity["node"]);
            affinity["cidr"] == block["cidr"]
                && affinity["state"] != "pending"
                && other != node
                && record.node(other).is_some()
        };
        around(&self.blocks, ip)
            .into_iter()
            .filter(|block| block["affinity"] == format!("host:{node}"))
            .any(|block| self.affinities.iter().any(|a| is_stale(a, block)))
    }
}
