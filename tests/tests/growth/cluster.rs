//! Clusters of any size, even and skewed.
//!
//! For each block there are four leaks, six addresses in use, a pod whose address is not allocated,
//! a pod that waits, and a handle without addresses, unless the shape says otherwise.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::ops::Range;

use ipam::Time;
use ipam_inspect::tenancy::{Ended, Event, Line, LineId, Tenancy};
use ipam_objects::opt_out::DO_NOT_RELEASE;
use ipam_objects::requests::POOLS;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

const BLOCK_SIZE: u32 = 16;
pub const LEAKED: Range<u32> = 0..4;
pub const USED: Range<u32> = 4..10;
const ALLOCATED: Range<u32> = 0..USED.end;
const UNALLOCATED: u32 = USED.end;
const CREATED: &str = "2024-01-01T00:00:00Z";
/// Long enough before [`CREATED`] to prove that an allocation belongs to an earlier pod.
const EARLIER: &str = "2000-01-01T00:00:00Z";
const DEPARTED: &str = "departed";
/// The handle of the tunnel addresses of that node.
const TUNNELS: &str = "vxlan-tunnel-addr-departed";

/// What the addresses of a cluster have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Shape {
    /// Nothing: nodes, namespaces, pods and handles grow with the cluster.
    Even,
    /// All have one handle, so no leak is released.
    OneHandle,
    /// The leaks have one handle, and the other addresses another.
    HandleOfLeaks,
    /// The same, and an empty block overlaps each block.
    Overlapping,
    /// All are on one node, except that most leaks are on one that has departed: those of pods, and
    /// tunnel addresses with and without a handle. More pods wait than the blocks have room for,
    /// and no further block may be claimed.
    OneNode,
    /// All are in one namespace.
    OneNamespace,
    /// One pod has a sandbox with many networks, and all leaks: half in a sandbox each, and half in
    /// the networks of one. Another pod fails to start, and has many sandboxes.
    OnePod,
    /// Each namespace has a full pool of its own: half of them name it, and the others are selected
    /// by it. More pods wait than a release would start.
    OwnPools,
}

impl Shape {
    pub const ALL: [Self; 8] = [
        Self::Even,
        Self::OneHandle,
        Self::HandleOfLeaks,
        Self::Overlapping,
        Self::OneNode,
        Self::OneNamespace,
        Self::OnePod,
        Self::OwnPools,
    ];
}

/// To whom an address belongs.
pub struct Owner {
    pub namespace: String,
    pub pod: String,
    pub node: String,
    /// Empty if the allocation has no handle.
    pub handle: String,
    /// Whether the pod reports the address.
    reports: bool,
    /// Time of the allocation.
    timestamp: &'static str,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Cluster {
    pub shape: Shape,
    pub blocks: u32,
}

fn address(block: u32, ordinal: u32) -> Ipv4Addr {
    Ipv4Addr::from((10 << 24) + block * BLOCK_SIZE + ordinal)
}

fn cidr(block: u32) -> String {
    format!("{}/28", address(block, 0))
}

fn handle_of(network: &str, sandbox: u32) -> String {
    format!("{network}.{sandbox:064x}")
}

fn calico(kind: &str, name: &str, spec: Value) -> Value {
    let mut object = core(kind, name);
    object["apiVersion"] = "crd.projectcalico.org/v1".into();
    object["spec"] = spec;
    object
}

fn core(kind: &str, name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name,
        "creationTimestamp": CREATED, "resourceVersion": "1",
        "uid": "c1f0c7a2-0000-4000-8000-000000000000"}})
}

/// Returns a pod that runs with these addresses, or waits if there are none.
fn pod(owner: &Owner, ips: &[Ipv4Addr]) -> Value {
    let mut pod = core("Pod", &owner.pod);
    pod["metadata"]["namespace"] = json!(owner.namespace);
    pod["spec"] = json!({"nodeName": owner.node});
    pod["status"] = match ips.first() {
        Some(ip) => json!({"phase": "Running", "podIP": ip}),
        None => json!({"phase": "Pending"}),
    };
    if ips.len() > 1 {
        let networks = Value::from_iter(ips.iter().map(|ip| json!({"ips": [ip]})));
        pod["metadata"]["annotations"] =
            json!({"k8s.v1.cni.cncf.io/network-status": networks.to_string()});
    }
    pod
}

/// Returns a block without an owner or allocations, with the leaked addresses of another block.
fn empty_block_inside(block: u32) -> Value {
    let cidr = format!("{}/30", address(block, 0));
    let spec = json!({"cidr": cidr, "deleted": false, "strictAffinity": false, "attributes": [],
        "allocations": [null, null, null, null], "unallocated": [0, 1, 2, 3]});
    calico("IPAMBlock", &cidr.replace(['.', '/'], "-"), spec)
}

/// Returns the objects that do not depend on the size.
fn settings(shape: Shape) -> Vec<Value> {
    let information = json!({"calicoVersion": "v3.30.0", "clusterType": "k8s,kdd",
        "clusterGUID": "guid", "datastoreReady": true});
    let may_claim = shape != Shape::OneNode;
    let config = json!({"strictAffinity": !may_claim, "autoAllocateBlocks": may_claim});
    let (main, namespaces) = match shape {
        Shape::OwnPools => ("10.32.0.0/12", "!has(team)"),
        _ => ("10.0.0.0/12", ""),
    };
    let pool = |name, cidr| {
        let spec = json!({"cidr": cidr, "blockSize": 28, "namespaceSelector": namespaces});
        calico("IPPool", name, spec)
    };
    // With an opt-out, every leak is checked against it.
    let mut excluded = core("Node", "excluded");
    excluded["metadata"]["annotations"] = json!({DO_NOT_RELEASE: "true"});
    // A dump whose pods are all in one namespace, or on one node, would count as partial.
    let mut agent = core("Pod", "agent");
    agent["metadata"]["namespace"] = "kube-system".into();
    agent["spec"] = json!({"nodeName": "excluded", "hostNetwork": true});
    agent["status"] = json!({"phase": "Running", "podIP": "192.0.2.1"});
    vec![
        calico("ClusterInformation", "default", information),
        calico("IPAMConfig", "default", config),
        pool("main", main),
        pool("spare", "10.16.0.0/12"),
        core("Namespace", "kube-system"),
        excluded,
        agent,
    ]
}

/// Returns the namespace of a block, and a pool of that block which serves no other namespace.
fn namespace_with_pool(block: u32) -> [Value; 2] {
    let name = format!("team-{block}");
    let mut namespace = core("Namespace", &name);
    let mut spec = json!({"cidr": cidr(block), "blockSize": 28});
    namespace["metadata"]["labels"] = json!({"team": name});
    if block.is_multiple_of(2) {
        namespace["metadata"]["annotations"] = json!({POOLS[0]: json!([name]).to_string()});
        spec["nodeSelector"] = "!all()".into();
    } else {
        spec["namespaceSelector"] = format!("team == '{name}'").into();
    }
    [namespace, calico("IPPool", &name, spec)]
}

impl Cluster {
    /// Returns the number of leaks that nothing keeps.
    pub fn releasable(self) -> usize {
        match self.shape {
            Shape::OneHandle => 0,
            _ => self.blocks as usize * LEAKED.len(),
        }
    }

    /// Returns the ordinals that are allocated in each block.
    fn allocated(self) -> Range<u32> {
        match self.shape {
            Shape::OwnPools => 0..BLOCK_SIZE,
            _ => ALLOCATED,
        }
    }

    /// Returns the pods that wait for an address, and belong to a block.
    fn waiting(self, block: u32) -> impl Iterator<Item = Owner> {
        let count = match self.shape {
            Shape::OneNode => 8,
            Shape::OwnPools => 5,
            _ => 1,
        };
        (0..count).map(move |number| Owner {
            pod: format!("waiting-{block}-{number}"),
            ..self.owner(block, UNALLOCATED)
        })
    }

    fn node_of(self, block: u32) -> String {
        match self.shape {
            Shape::OneNode => "node-0".into(),
            _ => format!("node-{block}"),
        }
    }

    pub fn owner(self, block: u32, ordinal: u32) -> Owner {
        let number = block * BLOCK_SIZE + ordinal;
        let mut owner = Owner {
            namespace: format!("team-{block}"),
            pod: format!("pod-{number}"),
            node: self.node_of(block),
            handle: handle_of("k8s-pod-network", number),
            reports: !LEAKED.contains(&ordinal),
            timestamp: CREATED,
        };
        let of_one_pod = |pod: &str, owner| Owner {
            namespace: "team-0".into(),
            pod: pod.into(),
            node: "node-0".into(),
            ..owner
        };
        let network = format!("network-{number}");
        match (self.shape, ordinal) {
            (Shape::OneHandle, _) | (Shape::HandleOfLeaks | Shape::Overlapping, 4..) => {
                owner.handle = "shared".into()
            }
            (Shape::HandleOfLeaks | Shape::Overlapping, _) => owner.handle = "leaked".into(),
            (Shape::OneNode, 0) => owner.node = DEPARTED.into(),
            (Shape::OneNode, 1) => {
                owner.node = DEPARTED.into();
                owner.handle = TUNNELS.into();
            }
            (Shape::OneNode, 2) => {
                owner.node = DEPARTED.into();
                owner.handle.clear();
            }
            (Shape::OneNamespace, _) => owner.namespace = "team-0".into(),
            (Shape::OnePod, 0..2) => owner = of_one_pod("running", owner),
            (Shape::OnePod, 2..4) => {
                owner.handle = handle_of(&network, u32::MAX);
                owner.timestamp = EARLIER;
                owner = of_one_pod("running", owner);
            }
            (Shape::OnePod, 4..8) => {
                owner.reports = false;
                owner = of_one_pod("starting", owner);
            }
            // Of a pod that reports more than 256 addresses, none counts as leaked.
            (Shape::OnePod, 8) if block < 250 => {
                owner.handle = handle_of(&network, u32::MAX - 1);
                owner = of_one_pod("running", owner);
            }
            _ => {}
        }
        owner
    }

    fn block(self, block: u32) -> [Value; 2] {
        let allocated = self.allocated();
        let attributes = self.allocated().map(|ordinal| {
            let owner = self.owner(block, ordinal);
            let secondary = match owner.handle.as_str() {
                TUNNELS | "" => json!({"node": owner.node, "type": "vxlanTunnelAddress"}),
                _ => json!({"namespace": owner.namespace, "pod": owner.pod, "node": owner.node,
                    "timestamp": owner.timestamp}),
            };
            let handle = (!owner.handle.is_empty()).then_some(owner.handle);
            json!({"handle_id": handle, "secondary": secondary})
        });
        let allocations = (0..BLOCK_SIZE).map(|n| allocated.contains(&n).then_some(n));
        let sequence = self.allocated().map(|n| (n.to_string(), n));
        let node = self.node_of(block);
        let cidr = cidr(block);
        let name = cidr.replace(['.', '/'], "-");
        let spec = json!({"cidr": cidr, "affinity": format!("host:{node}"), "deleted": false,
            "strictAffinity": false, "allocations": Value::from_iter(allocations),
            "attributes": Value::from_iter(attributes), "sequenceNumber": allocated.end,
            "sequenceNumberForAllocation": Value::from_iter(sequence),
            "unallocated": Value::from_iter(allocated.end..BLOCK_SIZE)});
        let affinity =
            json!({"cidr": cidr, "node": node, "state": "confirmed", "deleted": "false"});
        [
            calico("IPAMBlock", &name, spec),
            calico("BlockAffinity", &format!("{node}-{name}"), affinity),
        ]
    }

    fn handles(self) -> Vec<Value> {
        let mut counts = BTreeMap::<String, BTreeMap<String, u32>>::new();
        for block in 0..self.blocks {
            let handles = self
                .allocated()
                .map(|ordinal| self.owner(block, ordinal).handle);
            for handle in handles.chain([format!("orphan-{block}")]) {
                let blocks = counts.entry(handle).or_default();
                *blocks.entry(cidr(block)).or_default() += 1;
            }
        }
        counts.remove("");
        let handle = |(id, blocks): (String, _)| {
            calico("IPAMHandle", &id, json!({"handleID": id, "block": blocks}))
        };
        counts.into_iter().map(handle).collect()
    }

    /// Returns the pods, with their nodes, their namespaces and the pools of these.
    fn workloads(self) -> Vec<Value> {
        let mut pods = BTreeMap::<String, (Owner, Vec<Ipv4Addr>)>::new();
        for block in 0..self.blocks {
            for ordinal in USED.start..self.allocated().end.max(UNALLOCATED + 1) {
                let owner = self.owner(block, ordinal);
                let reported = owner.reports.then(|| address(block, ordinal));
                let (_, ips) = pods.entry(owner.pod.clone()).or_insert((owner, Vec::new()));
                ips.extend(reported);
            }
            for waiting in self.waiting(block) {
                pods.insert(waiting.pod.clone(), (waiting, Vec::new()));
            }
        }
        let namespaces = BTreeSet::from_iter(pods.values().map(|(owner, _)| &owner.namespace));
        let nodes = BTreeSet::from_iter(pods.values().map(|(owner, _)| &owner.node));
        let mut objects = Vec::from_iter(pods.values().map(|(owner, ips)| pod(owner, ips)));
        if self.shape == Shape::OwnPools {
            objects.extend((0..self.blocks).flat_map(namespace_with_pool));
        } else {
            objects.extend(namespaces.iter().map(|name| core("Namespace", name)));
        }
        objects.extend(nodes.iter().map(|name| core("Node", name)));
        objects
    }

    pub fn objects(self) -> Vec<Value> {
        let mut objects = settings(self.shape);
        objects.extend((0..self.blocks).flat_map(|block| self.block(block)));
        if self.shape == Shape::Overlapping {
            objects.extend((0..self.blocks).map(empty_block_inside));
        }
        objects.extend(self.handles());
        objects.extend(self.workloads());
        objects
    }

    /// Returns a log of the operator, in which each owner has had the first address for a minute.
    pub fn log(self) -> String {
        let owners =
            (0..self.blocks).flat_map(|block| ALLOCATED.map(move |n| self.owner(block, n)));
        let minute = |number: u64| Time::UNIX_EPOCH + chrono::TimeDelta::minutes(number as i64);
        let line = |(number, owner): (u64, Owner)| {
            let tenancy = Tenancy {
                ip: address(0, 0).into(),
                owner: format!("{}/{}", owner.namespace, owner.pod),
                node: owner.node,
                handle: owner.handle,
                seq: 100 + number as i64,
                from: Some(minute(number)),
            };
            let event = Event::Ended(Ended {
                tenancy,
                pool: "main".into(),
                last_seen: minute(number),
                until: minute(number + 1),
            });
            let line = Line {
                event,
                cluster: "guid".into(),
                id: LineId {
                    observer: 1,
                    number,
                },
            };
            format!("{line}\n")
        };
        (1..).zip(owners).map(line).collect()
    }
}
