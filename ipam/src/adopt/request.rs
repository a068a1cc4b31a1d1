//! What is to be adopted.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam_accounting::facts::{Attrs, TUNNEL_TYPES};

use crate::block::Attribute;
use crate::clock::Time;
use crate::handle_ids::{self, Tunnel};
use crate::ids::BlockCidr;

/// Owner attribute that marks an adopted allocation. Its value is the time of the adoption.
pub const ADOPTED: &str = "adopted";

/// An address with the owner that uses it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Adoption {
    pub(super) ip: IpAddr,
    pub(super) node: String,
    pub(super) handle: String,
    attrs: Attrs,
    pub(super) is_tunnel: bool,
}

impl Adoption {
    /// Describes the address of a pod on a node.
    ///
    /// Whoever releases `handle` frees the address, so it must not be that of an earlier sandbox.
    pub fn pod(ip: IpAddr, node: &str, namespace: &str, pod: &str, handle: &str) -> Self {
        let attrs = [("node", node), ("namespace", namespace), ("pod", pod)];
        Self {
            ip,
            node: node.into(),
            handle: handle.into(),
            attrs: attrs.map(|(key, value)| (key.into(), value.into())).into(),
            is_tunnel: false,
        }
    }

    /// Describes a tunnel address, which gets its usual handle. It is not adopted if that handle has
    /// another address.
    pub fn tunnel(ip: IpAddr, node: &str, tunnel: Tunnel) -> Self {
        let [ipip, vxlan_v4, vxlan_v6, wireguard_v4, wireguard_v6] = TUNNEL_TYPES;
        let kind = match tunnel {
            Tunnel::Ipip => ipip,
            Tunnel::VxlanV4 => vxlan_v4,
            Tunnel::VxlanV6 => vxlan_v6,
            Tunnel::WireguardV4 => wireguard_v4,
            Tunnel::WireguardV6 => wireguard_v6,
        };
        let attrs = [("node", node), ("type", kind)];
        Self {
            ip,
            node: node.into(),
            handle: handle_ids::tunnel(tunnel, node),
            attrs: attrs.map(|(key, value)| (key.into(), value.into())).into(),
            is_tunnel: true,
        }
    }

    /// Sets the time that is recorded as that of the allocation, such as the creation of the pod.
    #[must_use]
    pub fn since(mut self, time: Time) -> Self {
        self.attrs.insert("timestamp".into(), as_in_go(time));
        self
    }

    /// Returns the attribute entry of the allocation.
    pub(super) fn entry(&self, now: Time) -> Attribute {
        let mut active = self.attrs.clone();
        active.insert(ADOPTED.into(), as_in_go(now));
        Attribute {
            handle: Some(self.handle.clone()),
            active,
            ..Attribute::default()
        }
    }
}

/// Formats a time as Calico's plugin does.
fn as_in_go(time: Time) -> String {
    time.format("%Y-%m-%d %H:%M:%S +0000 UTC").to_string()
}

/// Request for [`Ipam::adopt`](crate::Ipam::adopt).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Adopt {
    pub(super) adoptions: BTreeMap<IpAddr, Adoption>,
    /// The node of every address that is in use, adopted or not.
    used: BTreeMap<IpAddr, String>,
    pub(super) windows: BTreeSet<String>,
}

impl Adopt {
    /// Adds an address to adopt. It replaces an earlier adoption of the same address.
    pub fn add(&mut self, adoption: Adoption) {
        self.used.insert(adoption.ip, adoption.node.clone());
        self.adoptions.insert(adoption.ip, adoption);
    }

    /// Names an address that is in use on a node, and is not to be adopted. If its block is written,
    /// the address is assigned last. If `node` is empty, the address gives nobody a claim to its block.
    pub fn avoid(&mut self, ip: IpAddr, node: &str) {
        self.used.entry(ip).or_insert_with(|| node.into());
    }

    /// Names a node that runs Windows. A lost IPv4 block of it gets the reservations of such a host.
    pub fn windows_node(&mut self, node: &str) {
        self.windows.insert(node.into());
    }

    /// Returns the addresses of a block that are in use, each with its node.
    pub(super) fn used_in(&self, cidr: BlockCidr) -> impl Iterator<Item = (IpAddr, &str)> {
        let used = self
            .used
            .range(cidr.net().network()..=cidr.net().broadcast());
        used.map(|(ip, node)| (*ip, node.as_str()))
    }

    /// Returns the adoptions in a block.
    pub(super) fn adoptions_in(&self, cidr: BlockCidr) -> impl Iterator<Item = &Adoption> {
        let range = cidr.net().network()..=cidr.net().broadcast();
        self.adoptions.range(range).map(|(_, adoption)| adoption)
    }
}
