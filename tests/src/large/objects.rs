//! The objects of the large cluster. Each is a function of its number, so that nothing has to be
//! remembered between writing them and checking what the operator says about them.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use ipam::block::{Attribute, Block};
use ipam::ids::{BlockCidr, HandleId, Owner};
use ipam::model::{Affinity, AffinityState, Handle};
use ipam_accounting::facts::Attrs;
use ipnet::Ipv4Net;
use serde_json::{Value, json};

/// Number of pods. Each has an address and a handle of its own.
pub const PODS: u32 = 100_000;
/// Number of nodes. Each owns one block of 64 addresses and runs 62 or 63 pods, so that its block
/// is nearly full.
pub const NODES: u32 = 1_600;
/// Number of IP pools; nodes are spread over them evenly.
pub const POOLS: u32 = 4;
/// Number of namespaces; pods are spread over them evenly.
pub const NAMESPACES: u32 = 50;
/// Number of allocations whose pod does not exist. They wait for the grace period, which is longer
/// than a run.
pub const LEAKS: u32 = 10;
/// Number of handles of which no block has an address. The first audit finds exactly these.
pub const ORPHANS: u32 = 20;

/// Returns random hexadecimal digits that depend on `seed` only.
fn hex(seed: u64, digits: usize) -> String {
    let mut random = fastrand::Rng::with_seed(seed);
    (0..digits).map(|_| random.digit(16)).collect()
}

fn base(node: u32) -> u32 {
    let per_pool = NODES / POOLS;
    (10 << 24) | ((node / per_pool) << 16) | ((node % per_pool) * 64)
}

fn address(node: u32, ordinal: u32) -> Ipv4Addr {
    Ipv4Addr::from(base(node) + ordinal)
}

fn host_address(node: u32) -> Ipv4Addr {
    Ipv4Addr::from((172 << 24) | (16 << 16) | (node + 256))
}

/// Returns the name of a node.
pub fn node_name(node: u32) -> String {
    let [a, b, c, d] = host_address(node).octets();
    format!("ip-{a}-{b}-{c}-{d}.eu-central-1.compute.internal")
}

/// Returns the name of a namespace.
pub fn namespace(number: u32) -> String {
    format!("team-{number:02}")
}

/// Returns the number of the first pod of a node, or the number of all pods for the node after the
/// last.
pub fn first_pod(node: u32) -> u32 {
    node * (PODS / NODES) + node / 2
}

/// A pod, and where it runs.
#[derive(Clone, Copy, Debug)]
pub struct NodePlace {
    /// Number of the pod.
    pub pod: u32,
    node: u32,
    /// Ordinal of its address in the block of the node; ordinal 0 is the tunnel of the node.
    ordinal: u32,
}

/// Returns every pod of the first `nodes` nodes, node by node.
pub fn places(nodes: u32) -> impl Iterator<Item = NodePlace> {
    (0..nodes).flat_map(|node| {
        let first = first_pod(node);
        (first..first_pod(node + 1)).map(move |pod| NodePlace {
            pod,
            node,
            ordinal: pod - first + 1,
        })
    })
}

fn pod_name(pod: u32) -> String {
    format!(
        "{}-{}-{}",
        deployment(pod),
        hex(u64::from(pod / 20), 10),
        hex(u64::from(pod) | 1 << 32, 5)
    )
}

fn deployment(pod: u32) -> String {
    format!("service-{:04}", pod / 20)
}

fn pod_namespace(pod: u32) -> String {
    namespace(pod % NAMESPACES)
}

fn container_id(pod: u32) -> String {
    hex(u64::from(pod) | 2 << 32, 64)
}

fn handle_id(pod: u32) -> String {
    format!("k8s-pod-network.{}", container_id(pod))
}

fn tunnel_handle(node: u32) -> String {
    format!("vxlan-tunnel-addr-{}", node_name(node))
}

/// Returns the pool of a number.
pub fn pool(number: u32, version: &str) -> Value {
    json!({
        "apiVersion": version, "kind": "IPPool", "metadata": { "name": format!("pool-{number}") },
        "spec": {
            "cidr": format!("10.{number}.0.0/17"), "blockSize": 26, "nodeSelector": "all()",
                "vxlanMode": "Always", "ipipMode": "Never",
            "natOutgoing": true, "allowedUses": ["Workload", "Tunnel"],
                "assignmentMode": "Automatic",
        },
    })
}

/// Returns the configuration of Calico's own controllers.
pub fn controllers(version: &str) -> Value {
    json!({
        "apiVersion": version, "kind": "KubeControllersConfiguration", "metadata": {
            "name": "default" },
        "spec": { "controllers": { "node": { "leakGracePeriod": "15m0s",
            "reconcilerPeriod": "5m0s", "syncLabels": "Enabled" } } },
    })
}

/// Returns the object of a node.
pub fn node(node: u32) -> Value {
    let (name, zone) = (node_name(node), ["a", "b", "c"][node as usize % 3]);
    json!({
        "apiVersion": "v1", "kind": "Node",
        "metadata": {
            "name": name,
            "annotations": {
                "csi.volume.kubernetes.io/nodeid": format!("{{\"ebs.csi.aws.com\":\"i-{}\"}}",
                    hex(u64::from(node) | 3 << 32, 17)),
                "node.alpha.kubernetes.io/ttl": "30",
                "projectcalico.org/IPv4Address": format!("{}/20", host_address(node)),
                "projectcalico.org/IPv4VXLANTunnelAddr": address(node, 0).to_string(),
                "volumes.kubernetes.io/controller-managed-attach-detach": "true",
            },
            "labels": {
                "beta.kubernetes.io/arch": "amd64", "beta.kubernetes.io/os": "linux",
                "kubernetes.io/arch": "amd64", "kubernetes.io/os": "linux",
                    "kubernetes.io/hostname": name,
                "node.kubernetes.io/instance-type": "m6i.4xlarge",
                    "node-pool": format!("general-{zone}"),
                "topology.kubernetes.io/region": "eu-central-1",
                    "topology.kubernetes.io/zone": format!("eu-central-1{zone}"),
            },
        },
        "spec": { "providerID": format!("aws:///eu-central-1{zone}/i-{}",
            hex(u64::from(node) | 3 << 32, 17)) },
        "status": node_status(node),
    })
}

fn node_status(node: u32) -> Value {
    let capacity = json!({ "cpu": "16", "memory": "64313476Ki", "pods": "110",
        "ephemeral-storage": "104779756Ki" });
    let condition = |kind: &str, status: &str, reason: &str, message: &str| {
        let time = "2026-11-29T08:15:00Z";
        json!({ "type": kind, "status": status, "reason": reason, "message": message,
            "lastHeartbeatTime": time, "lastTransitionTime": time })
    };
    let images: Vec<Value> = (0..12)
        .map(|i| {
            let image = format!(
                "registry.example.test/platform/service-{:04}",
                (node + i * 131) % 5_000
            );
            json!({ "names": [format!("{image}@sha256:{}", hex(u64::from(node * 16 + i), 64)),
                format!("{image}:v1.{i}.0")], "sizeBytes": 52_428_800 + i })
        })
        .collect();
    json!({
        "addresses": [{ "type": "InternalIP", "address": host_address(node).to_string() }, {
            "type": "Hostname", "address": node_name(node) }],
        "allocatable": capacity, "capacity": capacity,
        "conditions": [
            condition("MemoryPressure", "False", "KubeletHasSufficientMemory",
                "kubelet has sufficient memory available"),
            condition("DiskPressure", "False", "KubeletHasNoDiskPressure", "kubelet has no disk \
                                                                            pressure"),
            condition("PIDPressure", "False", "KubeletHasSufficientPID", "kubelet has sufficient \
                                                                          PID available"),
            condition("Ready", "True", "KubeletReady", "kubelet is posting ready status"),
        ],
        "images": images,
        "nodeInfo": {
            "architecture": "amd64", "bootID": hex(u64::from(node), 32),
                "containerRuntimeVersion": "containerd://2.1.4",
            "kernelVersion": "6.12.40-63.114.amzn2023.x86_64", "kubeProxyVersion": "",
                "kubeletVersion": "v1.37.2",
            "machineID": hex(u64::from(node) | 4 << 32, 32), "operatingSystem": "linux",
                "osImage": "Amazon Linux 2023",
            "systemUUID": hex(u64::from(node) | 5 << 32, 32),
        },
    })
}

/// Returns the object of a pod: a web service of one container, ready.
pub fn pod(place: NodePlace) -> Value {
    let NodePlace { pod, node, ordinal } = place;
    let (app, ip) = (deployment(pod), address(node, ordinal));
    let replica_set = format!("{app}-{}", hex(u64::from(pod / 20), 10));
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {
            "name": pod_name(pod), "namespace": pod_namespace(pod),
            "annotations": {
                "cni.projectcalico.org/containerID": container_id(pod),
                "cni.projectcalico.org/podIP": format!("{ip}/32"),
                "cni.projectcalico.org/podIPs": format!("{ip}/32"),
            },
            "labels": {
                "app.kubernetes.io/name": app, "app.kubernetes.io/instance": app,
                    "app.kubernetes.io/managed-by": "Helm",
                "pod-template-hash": hex(u64::from(pod / 20), 10), "team": pod_namespace(pod),
            },
            "ownerReferences": [{
                "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": replica_set,
                    "uid": uid(u64::from(pod / 20) | 7 << 32),
                "controller": true, "blockOwnerDeletion": true,
            }],
        },
        "spec": {
            "nodeName": node_name(node), "serviceAccountName": "default",
                "automountServiceAccountToken": false,
            "containers": [{
                "name": "app", "image": format!("registry.example.test/platform/{app}:v1.4.2"),
                    "imagePullPolicy": "IfNotPresent",
                "ports": [{ "name": "http", "containerPort": 8080, "protocol": "TCP" }],
                "resources": { "requests": { "cpu": "100m", "memory": "256Mi" }, "limits": {
                    "memory": "256Mi" } },
            }],
        },
        "status": pod_status(place),
    })
}

fn pod_status(place: NodePlace) -> Value {
    let (ip, started) = (
        address(place.node, place.ordinal).to_string(),
        "2026-11-29T09:30:00Z",
    );
    let image = format!("registry.example.test/platform/{}", deployment(place.pod));
    let conditions: Vec<Value> = ["Initialized", "Ready", "ContainersReady", "PodScheduled"]
        .map(|kind| {
            json!({ "type": kind, "status": "True", "lastProbeTime": null,
            "lastTransitionTime": started })
        })
        .into();
    json!({
        "phase": "Running", "podIP": ip, "podIPs": [{ "ip": ip }],
            "hostIP": host_address(place.node).to_string(),
        "qosClass": "Burstable", "startTime": started, "conditions": conditions,
        "containerStatuses": [{
            "name": "app", "ready": true, "started": true, "restartCount": 0, "state": {
                "running": { "startedAt": started } }, "lastState": {},
            "image": format!("{image}:v1.4.2"), "imageID": format!("{image}@sha256:{}",
                hex(u64::from(place.pod / 20) | 8 << 32, 64)),
            "containerID": format!("containerd://{}", container_id(place.pod)),
        }],
    })
}

/// Returns a UID that depends on `seed` only.
pub fn uid(seed: u64) -> String {
    let digits = hex(seed, 32);
    format!(
        "{}-{}-{}-{}-{}",
        &digits[..8],
        &digits[8..12],
        &digits[12..16],
        &digits[16..20],
        &digits[20..]
    )
}

fn cidr(node: u32) -> BlockCidr {
    BlockCidr::new(
        Ipv4Net::new(Ipv4Addr::from(base(node)), 26)
            .expect("a prefix")
            .into(),
    )
    .expect("a block")
}

/// Returns the affinity of the block of a node.
pub fn affinity(node: u32) -> ((Owner, BlockCidr), Affinity) {
    (
        (Owner::Host(node_name(node)), cidr(node)),
        Affinity {
            state: AffinityState::Confirmed,
            indexed: true,
        },
    )
}

/// Whether one address of the block of this node is allocated to a pod that does not exist. Nodes
/// of even number have a free address left for it.
fn leaks(node: u32) -> bool {
    node.is_multiple_of(2) && node / 2 < LEAKS
}

fn owned_by<const N: usize>(pairs: [(&str, String); N]) -> Attrs {
    pairs
        .into_iter()
        .map(|(key, value)| (key.to_owned(), value))
        .collect()
}

fn of_a_pod(pod: u32, node: u32) -> Attribute {
    let active = owned_by([
        ("namespace", pod_namespace(pod)),
        ("pod", pod_name(pod)),
        ("node", node_name(node)),
    ]);
    Attribute {
        handle: Some(handle_id(pod)),
        active,
        ..Attribute::default()
    }
}

/// Returns the block of a node: the tunnel of the node, its pods, and perhaps a leak.
pub fn block(node: u32) -> (BlockCidr, Block) {
    let cidr = cidr(node);
    let mut block = Block::new(cidr, None, 1_764_000_000_000_000_000).expect("a block");
    block.affinity = Some(format!("host:{}", node_name(node)));
    let active = owned_by([
        ("node", node_name(node)),
        ("type", "vxlanTunnelAddress".into()),
    ]);
    let mut entries = vec![(
        0,
        Attribute {
            handle: Some(tunnel_handle(node)),
            active,
            ..Attribute::default()
        },
    )];
    let first = first_pod(node);
    entries.extend((first..first_pod(node + 1)).map(|pod| (pod - first + 1, of_a_pod(pod, node))));
    if leaks(node) {
        entries.push((63, of_a_pod(PODS + node / 2, node)));
    }
    for (index, (ordinal, attribute)) in entries.into_iter().enumerate() {
        block.allocations[ordinal as usize] = Some(index as u32);
        block.seqs.insert(ordinal, block.seq);
        block.unallocated.retain(|free| *free != ordinal);
        block.attributes.push(attribute);
    }
    (cidr, block)
}

/// Returns every handle of the first `nodes` nodes: of pods, of tunnels, of leaks, and of nothing.
pub fn handles(nodes: u32) -> impl Iterator<Item = (HandleId, Handle)> {
    let pods = places(nodes).map(|place| (handle_id(place.pod), place.node));
    let tunnels = (0..nodes).map(|node| (tunnel_handle(node), node));
    let leaks = (0..nodes)
        .filter(|node| leaks(*node))
        .map(|node| (handle_id(PODS + node / 2), node));
    let orphans = (0..ORPHANS).map(|n| (handle_id(PODS + LEAKS + n), n));
    pods.chain(tunnels)
        .chain(leaks)
        .chain(orphans)
        .map(|(id, node)| {
            let value = Handle {
                id,
                blocks: BTreeMap::from([(cidr(node), 1)]),
            };
            (HandleId::new(&value.id), value)
        })
}

#[cfg(test)]
mod tests;
