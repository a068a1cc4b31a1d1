//! Tests of the adoption on a cluster in memory.

mod decisions;
mod other_plugins;
mod owners;
mod races;
mod reviews;
mod writes;

use std::sync::Mutex;

use futures::executor::block_on;
use ipam::audit::{IpamScope, MissingKinds};
use ipam::model::{AffinityKind, BlockKind, PoolKind};
use ipam::{AssignIp, Attrs, Inventory, RowEvent, StoreError};
use ipam_accounting::facts::Lookup;
use ipam_accounting::inventory::{Completeness, Trust};
use ipam_inspect::adoption::*;
use ipam_lab::{Lab, ip};
use ipam_objects::Update;
use ipam_objects::facts::CoreObject;
use serde_json::{Value, json};

const BLOCK: &str = "10.0.0.0/29";

/// Returns a container id.
fn container(digit: char) -> String {
    digit.to_string().repeat(64)
}

/// Returns a running pod on node `a`, whose status has these addresses.
fn pod(name: &str, ips: &[&str]) -> Value {
    json!({"kind": "Pod",
        "metadata": {"namespace": "ns", "name": name, "uid": format!("uid-{name}"),
            "creationTimestamp": "2024-01-02T03:04:05Z"},
        "spec": {"nodeName": "a"},
        "status": {"phase": "Running",
            "podIPs": Value::from_iter(ips.iter().map(|ip| json!({ "ip": ip }))),
            "containerStatuses": [{"state": {"running": {}}}]}})
}

fn annotated(mut pod: Value, key: &str, value: &str) -> Value {
    pod["metadata"]["annotations"][format!("cni.projectcalico.org/{key}")] = value.into();
    pod
}

/// Adds what the plugin writes for a sandbox.
fn with_sandbox(pod: Value, ips: &str, digit: char) -> Value {
    let pod = annotated(pod, "containerID", &container(digit));
    let first = ips.split(',').next().unwrap_or_default();
    annotated(annotated(pod, "podIP", first), "podIPs", ips)
}

fn with_multus(mut pod: Value, ip: &str) -> Value {
    let status = json!([{"name": "pods", "default": true, "ips": [ip]}]);
    pod["metadata"]["annotations"]["k8s.v1.cni.cncf.io/network-status"] = status.to_string().into();
    pod
}

fn stopped(mut pod: Value) -> Value {
    pod["status"]["containerStatuses"] = json!([{"state": {"waiting": {}}}]);
    pod
}

fn node(name: &str) -> Value {
    json!({"kind": "Node", "metadata": {"name": name}})
}

fn with_tunnel(mut node: Value, ip: &str) -> Value {
    node["metadata"]["annotations"]["projectcalico.org/IPv4VXLANTunnelAddr"] = ip.into();
    node
}

fn decoded(objects: &[Value]) -> Vec<CoreObject> {
    let decode = |object: &Value| serde_json::from_value(object.clone()).expect("decodes");
    objects.iter().map(decode).collect()
}

/// Pods and nodes that change: each read finds the next state, and later ones the last.
struct Changing(Mutex<Vec<Vec<Value>>>);

impl Users for Changing {
    async fn read(&self, wanted: &Wanted) -> Result<Found, StoreError> {
        let objects = {
            let mut states = self.0.lock().expect("not poisoned");
            match states.len() {
                1 => states[0].clone(),
                _ => states.remove(0),
            }
        };
        decoded(&objects).read(wanted).await
    }
}

/// A cluster with a pool of each family, and the node `a`.
struct Cluster {
    lab: Lab,
    objects: Vec<Value>,
}

impl Cluster {
    fn new(objects: impl IntoIterator<Item = Value>) -> Self {
        Self {
            lab: Lab::new(&["10.0.0.0/24@29", "fd00::/120@125"], &["a"]),
            objects: [node("a")].into_iter().chain(objects).collect(),
        }
    }

    /// Allocates an address as the plugin on node `a` does.
    fn allocate(&self, at: &str, pod: &str, handle: &str) {
        self.allocate_to(
            at,
            &[("namespace", "ns"), ("pod", pod), ("node", "a")],
            handle,
        );
    }

    /// Allocates an address of a block of node `a` to the owner with these attributes.
    fn allocate_to(&self, at: &str, owner: &[(&str, &str)], handle: &str) {
        let owner = Attrs::from_iter(owner.iter().map(|&(key, value)| (key.into(), value.into())));
        let request = AssignIp::new(ip(at), "a").handle(handle).attrs(owner);
        block_on(self.lab.ipam.assign_ip(&request)).expect("assigned");
    }

    fn cache(&self) -> Inventory {
        let store = &self.lab.store;
        let mut updates = Vec::new();
        let pools = store.rows::<PoolKind>().into_iter().map(RowEvent::Put);
        updates.extend(pools.map(Update::Pool));
        let blocks = store.rows::<BlockKind>().into_iter().map(RowEvent::Put);
        updates.extend(blocks.map(Update::Block));
        let affinities = store.rows::<AffinityKind>().into_iter().map(RowEvent::Put);
        updates.extend(affinities.map(Update::Affinity));
        for object in decoded(&self.objects) {
            let name = object.metadata.as_ref().and_then(|m| m.name.clone());
            let name = name.expect("a name");
            updates.push(match object.kind.as_deref() {
                Some("Pod") => Update::Pod("ns".into(), name, Lookup::Seen(object.pod())),
                _ => Update::Node(name, Lookup::Seen(object.node())),
            });
        }
        updates.push(Update::Completeness(Completeness {
            pods: Trust::Full,
            nodes: true,
            affinities: true,
            ..Completeness::default()
        }));
        let mut cache = Inventory::new();
        updates.iter().for_each(|update| update.apply(&mut cache));
        cache
    }

    fn survey(&self) -> Survey {
        survey(&self.cache(), MissingKinds::default(), &self.scope())
    }

    fn scope(&self) -> IpamScope {
        IpamScope::of(&self.cache(), MissingKinds::default(), false)
    }

    /// Adopts everything, while the reads after the first find these pods and nodes.
    fn adopt_while(&self, states: Vec<Vec<Value>>) -> Report {
        let users = Changing(Mutex::new(states));
        block_on(adopt(&self.lab.ipam, &users, self.survey(), &|_| true)).expect("readable")
    }

    fn adopt(&self) -> Report {
        self.adopt_while(vec![self.objects.clone()])
    }

    /// Returns every allocation as `address handle`, with container ids cut to one digit.
    fn held(&self) -> Vec<String> {
        let mut all = Vec::new();
        for row in self.lab.store.rows::<BlockKind>() {
            for (ordinal, entry) in row.value.allocated() {
                let at = row.key.ip(ordinal).expect("in the block");
                let Some(handle) = &entry.handle else {
                    continue;
                };
                let cut = if handle.len() > 64 { 63 } else { 0 };
                all.push(format!("{at} {}", &handle[..handle.len() - cut]));
            }
        }
        all
    }
}

/// Describes each address of a report: its outcome, or its obstacle and who must be restarted.
fn lines(report: &Report) -> Vec<String> {
    let line = |Adopted { case, outcome }: &Adopted| match case.obstacle {
        Some(obstacle) if *outcome == Outcome::NotAdopted => {
            let restart = Vec::from_iter(case.to_restart().map(ToString::to_string));
            format!("{} {}: {}", case.ip, obstacle.name(), restart.join(", "))
        }
        _ => format!("{} {outcome:?}", case.ip),
    };
    report.addresses.iter().map(line).collect()
}
