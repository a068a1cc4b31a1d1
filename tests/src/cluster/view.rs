//! What the checker and the simulated nodes read from pods, nodes and blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;
use serde_json::Value;

/// Annotations of pods.
pub const POD_IP: &str = "cni.projectcalico.org/podIP";
/// All addresses of a pod, separated by commas.
pub const POD_IPS: &str = "cni.projectcalico.org/podIPs";
/// ID of the sandbox that has the addresses.
pub const CONTAINER: &str = "cni.projectcalico.org/containerID";
/// Value of [`CONTAINER`] in annotations that show an older sandbox.
pub const OLDER: &str = "older";
/// Addresses that a pod requests, as a JSON list.
pub const FIXED: &str = "cni.projectcalico.org/ipAddrs";
/// IPv4 pools that a pod may use, as a JSON list.
pub const POOLS_V4: &str = "cni.projectcalico.org/ipv4pools";
/// IPv6 pools that a pod may use, as a JSON list.
pub const POOLS_V6: &str = "cni.projectcalico.org/ipv6pools";
/// Label of a pod that runs a virtual machine, with the name of the machine.
pub const MACHINE: &str = "vm.kubevirt.io/name";
/// Label of a pod to which a virtual machine is migrated.
pub const TARGET: &str = "kubevirt.io/migrationJobUID";
/// Owner of a tunnel address, followed by the name of its node.
pub const NODE: &str = "node ";
/// Owner of the addresses of a virtual machine, followed by `namespace/name`.
pub const VM: &str = "vm ";
/// Annotation of a node with its tunnel address.
pub const TUNNEL: &str = "projectcalico.org/IPv4IPIPTunnelAddr";
/// Reason for which a container waits after the network plugin has failed.
pub const CREATING: &str = "ContainerCreating";

/// Returns the text of an annotation, or an empty text.
pub fn annotation<'a>(object: &'a Value, key: &str) -> &'a str {
    object["metadata"]["annotations"][key]
        .as_str()
        .unwrap_or_default()
}

/// Returns the text of a label, or an empty text.
fn label<'a>(object: &'a Value, key: &str) -> &'a str {
    let labels = &object["metadata"]["labels"];
    labels[key].as_str().unwrap_or_default()
}

/// Returns the addresses of a list that is separated by commas; each may have a prefix length.
fn addresses(text: &str) -> BTreeSet<IpAddr> {
    let parts = text.split(',').filter_map(|part| part.split('/').next());
    parts.filter_map(|ip| ip.trim().parse().ok()).collect()
}

/// Returns the entries of a JSON list of texts.
fn list<T: std::str::FromStr>(text: &str) -> Vec<T> {
    let texts: Vec<String> = serde_json::from_str(text).unwrap_or_default();
    texts.iter().filter_map(|t| t.parse().ok()).collect()
}

/// Returns the tunnel addresses that a node reports.
pub fn tunnels(node: &Value) -> BTreeSet<IpAddr> {
    addresses(annotation(node, TUNNEL))
}

/// The part of a pod that matters for its addresses.
#[derive(Clone, Debug, Default)]
pub struct Pod {
    /// Node to which the pod is bound; empty if there is none.
    pub node: String,
    /// Whether the phase is `Running`.
    pub running: bool,
    /// Whether the phase is `Succeeded` or `Failed`.
    pub finished: bool,
    /// Whether the container has ended. The phase follows after the end of the sandbox.
    pub exited: bool,
    /// Whether the network plugin has failed, so that the pod stays in [`CREATING`].
    pub stuck: bool,
    /// Whether the pod is being deleted.
    pub deleting: bool,
    /// Whether the pod uses the network of its node.
    pub host_network: bool,
    /// Whether the network plugin has begun to remove the network of the pod.
    pub torn_down: bool,
    /// Addresses in the status.
    pub status: BTreeSet<IpAddr>,
    /// Addresses in the annotations.
    pub annotated: BTreeSet<IpAddr>,
    /// ID of the sandbox that has the addresses; empty if unknown.
    pub sandbox: String,
    /// Addresses that the pod requests.
    pub fixed: Vec<IpAddr>,
    /// Pools that the pod may use. If there are none of a family, the pod may use all of this
    /// family.
    pub pools: Vec<IpNet>,
    /// `namespace/name` of the virtual machine that the pod runs; empty if there is none.
    pub vm: String,
    /// Whether the virtual machine is migrated to the pod.
    pub target: bool,
}

impl Pod {
    /// Decodes a pod.
    pub fn decode(object: &Value) -> Self {
        let (spec, status) = (&object["spec"], &object["status"]);
        let annotated = object["metadata"]["annotations"][POD_IP].as_str();
        let phase = status["phase"].as_str().unwrap_or_default();
        let ips = status["podIPs"].as_array().into_iter().flatten();
        let namespace = object["metadata"]["namespace"].as_str().unwrap_or_default();
        let pools = [POOLS_V4, POOLS_V6].map(|key| list::<IpNet>(annotation(object, key)));
        let vm = Some(label(object, MACHINE)).filter(|name| !name.is_empty());
        Self {
            node: spec["nodeName"].as_str().unwrap_or_default().into(),
            running: phase == "Running",
            finished: ["Succeeded", "Failed"].contains(&phase),
            exited: status["containerStatuses"][0]["state"]["terminated"].is_object(),
            stuck: status["containerStatuses"][0]["state"]["waiting"]["reason"] == CREATING,
            deleting: object["metadata"]["deletionTimestamp"].is_string(),
            host_network: spec["hostNetwork"] == true,
            torn_down: annotated == Some(""),
            status: ips
                .filter_map(|ip| ip["ip"].as_str()?.parse().ok())
                .collect(),
            annotated: addresses(annotation(object, POD_IPS)),
            sandbox: annotation(object, CONTAINER).trim_end_matches(OLDER).into(),
            fixed: list(annotation(object, FIXED)),
            pools: pools.concat(),
            vm: vm.map_or_else(String::new, |name| format!("{namespace}/{name}")),
            target: !label(object, TARGET).is_empty(),
        }
    }

    /// Returns the addresses in the status and the annotations.
    pub fn reported(&self) -> impl Iterator<Item = IpAddr> {
        self.status.iter().chain(&self.annotated).copied()
    }

    /// Returns the addresses that carry traffic.
    pub fn used(&self) -> BTreeSet<IpAddr> {
        if self.running && !self.host_network && !self.torn_down {
            self.status.clone()
        } else {
            BTreeSet::new()
        }
    }

    /// Returns whether the pod is on a node and needs an address.
    pub fn waits(&self) -> bool {
        let ended = self.finished || self.deleting || self.torn_down;
        !self.node.is_empty() && !ended && !self.host_network && self.reported().next().is_none()
    }
}

impl fmt::Display for Pod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "on {:?}, status {:?}, annotations {:?} of sandbox \"{:.8}\"",
            self.node, self.status, self.annotated, self.sandbox
        )?;
        for (holds, state) in [
            (self.stuck, "stuck"),
            (self.running, "running"),
            (self.exited, "exited"),
            (self.finished, "finished"),
            (self.deleting, "being deleted"),
        ] {
            if holds {
                write!(f, ", {state}")?;
            }
        }
        Ok(())
    }
}

/// State of an address that is not free.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ObservedAddress {
    /// The address was released, and cannot be assigned yet.
    Cooling,
    /// The address is allocated.
    Used {
        /// Handle of the allocation.
        handle: String,
        /// `namespace/name` of a pod, [`NODE`] or [`VM`] with a name, or an empty text.
        owner: String,
    },
}

impl fmt::Display for ObservedAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cooling => f.write_str("cooling down"),
            Self::Used { handle, owner } => write!(f, "allocated to {owner} as {handle}"),
        }
    }
}

/// A block.
#[derive(Clone, Debug)]
pub struct ObservedBlock {
    /// Addresses of the block.
    pub net: IpNet,
    /// Node that has the affinity.
    pub host: Option<String>,
    /// Addresses that are not free.
    pub slots: BTreeMap<IpAddr, ObservedAddress>,
}

impl ObservedBlock {
    /// Decodes a block; returns `None` if it is marked as deleted.
    ///
    /// # Panics
    /// The block is not valid.
    pub fn decode(object: &Value) -> Option<Self> {
        let spec = &object["spec"];
        if spec["deleted"] == true {
            return None;
        }
        let net: IpNet = spec["cidr"].as_str()?.parse().expect("a CIDR");
        let address = |ordinal: usize| match net.network() {
            IpAddr::V4(ip) => IpAddr::from((u32::from(ip) + ordinal as u32).to_be_bytes()),
            IpAddr::V6(ip) => IpAddr::from((u128::from(ip) + ordinal as u128).to_be_bytes()),
        };
        let allocations = spec["allocations"].as_array().expect("a list");
        let slot = |index: &Value| {
            let entry = &spec["attributes"][index.as_u64()? as usize];
            assert!(entry.is_object(), "{index} is no attribute of {net}");
            Some(slot(entry))
        };
        let slots = allocations.iter().enumerate();
        let host = spec["affinity"]
            .as_str()
            .and_then(|a| a.strip_prefix("host:"));
        Some(Self {
            net,
            host: host.map(Into::into),
            slots: slots
                .filter_map(|(n, index)| Some((address(n), slot(index)?)))
                .collect(),
        })
    }
}

fn slot(entry: &Value) -> ObservedAddress {
    if entry["releasedAt"].is_string() {
        return ObservedAddress::Cooling;
    }
    let text = |field: &str| entry["secondary"][field].as_str().unwrap_or_default();
    let handle = entry["handle_id"].as_str().unwrap_or_default();
    let owner = if let Some((_, vm)) = handle.split_once(".vmi.") {
        // The attributes name the pod of the machine, which may have ended.
        format!("{VM}{}", vm.replacen('.', "/", 1))
    } else if text("type").ends_with("TunnelAddress") {
        format!("{NODE}{}", text("node"))
    } else if text("pod").is_empty() {
        String::new()
    } else {
        format!("{}/{}", text("namespace"), text("pod"))
    };
    let handle = handle.into();
    ObservedAddress::Used { handle, owner }
}
