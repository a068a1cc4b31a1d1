//! The dump of a cluster, as `collect` would write it, and the program that reads it.

use std::net::IpAddr;
use std::path::Path;

use chrono::SecondsFormat;
use ipam::Time;
use ipam::mem::StoredKind;
use ipam::model::{AffinityKind, BlockKind, ConfigKind, HandleKind, PoolKind, ReservationKind};
use ipam_objects::wire::{Wire, encode};
use ipnet::IpNet;
use serde_json::{Value, json};

use super::record::{Controller, Delay, NAMESPACE, Node, Pod, Record, Service};
use super::world::{GROUP, World};
use crate::support::shell::{name, run};

/// The annotation of a Node with the address of its tunnel.
pub const TUNNEL: &str = "projectcalico.org/IPv4VXLANTunnelAddr";
const KUBEVIRT: &str = "kubevirt.io/v1";
const LOCK_REASON: &str = "ipam-operator/lock-reason";

/// The kinds of which a dump states that it has all objects.
const COUNTED: [&str; 8] = [
    "BlockAffinity",
    "IPAMBlock",
    "IPAMHandle",
    "IPPool",
    "Namespace",
    "Node",
    "Pod",
    "Service",
];

fn rfc3339(time: Time) -> String {
    time.to_rfc3339_opts(SecondsFormat::Secs, true)
}

pub fn rows<K: Wire + StoredKind>(world: &World) -> Vec<Value> {
    let rows = world.store.rows::<K>();
    rows.iter().map(|row| encode(row, GROUP).into()).collect()
}

fn node(record: &Record, node: &Node) -> Value {
    let mut annotations = json!({});
    let mut addresses = Vec::new();
    for (ip, network) in node.addresses.iter().zip(&record.node_networks) {
        let version = if ip.is_ipv4() { 4 } else { 6 };
        let key = format!("projectcalico.org/IPv{version}Address");
        annotations[key] = format!("{ip}/{}", network.prefix_len()).into();
        addresses.push(json!({"type": "InternalIP", "address": ip}));
    }
    if let Some(ip) = node.tunnel {
        annotations[TUNNEL] = json!(ip);
    }
    let created = rfc3339(ipam_tests::lab::start());
    json!({"apiVersion": "v1", "kind": "Node",
        "metadata": {"name": node.name, "creationTimestamp": created, "annotations": annotations},
        "spec": {"podCIDR": node.pod_cidrs.first(), "podCIDRs": node.pod_cidrs},
        "status": {"addresses": addresses, "conditions": [{"type": "Ready", "status": "True"}]}})
}

fn pod(record: &Record, pod: &Pod) -> Value {
    let mut object = json!({"apiVersion": "v1", "kind": "Pod",
        "metadata": {"namespace": NAMESPACE, "name": pod.name, "uid": format!("uid-{}", pod.name),
            "creationTimestamp": rfc3339(pod.created)},
        "spec": {"nodeName": pod.node}, "status": {"phase": "Pending"}});
    if let Some(controller) = &pod.controller {
        let (version, kind, name) = match controller {
            Controller::Deployment(name) => ("apps/v1", "ReplicaSet", format!("{name}-1")),
            Controller::Machine(name) => (KUBEVIRT, "VirtualMachineInstance", name.clone()),
        };
        object["metadata"]["labels"] = json!({"pod-template-hash": "1"});
        object["metadata"]["ownerReferences"] =
            json!([{"apiVersion": version, "kind": kind, "name": name, "controller": true}]);
    }
    if record.keeps_data(pod) {
        object["spec"]["volumes"] = json!([{"persistentVolumeClaim": {"claimName": "data"}}]);
    }
    let is_ready = if pod.sandbox.is_some() {
        "True"
    } else {
        "False"
    };
    let conditions = json!([{"type": "PodReadyToStartContainers", "status": is_ready}]);
    object["status"]["conditions"] = conditions.clone();
    let Some(sandbox) = pod.sandbox.as_ref().or(pod.dead_sandbox.as_ref()) else {
        return object;
    };
    let ips = &sandbox.addresses;
    let with_prefix = |ip: &IpAddr| IpNet::from(*ip).to_string();
    let nets = Vec::from_iter(ips.iter().map(with_prefix));
    object["metadata"]["annotations"] = json!({
        "cni.projectcalico.org/containerID": sandbox.container,
        "cni.projectcalico.org/podIP": nets[0],
        "cni.projectcalico.org/podIPs": nets.join(",")});
    if pod.sandbox.is_none() {
        object["status"] = json!({"phase": "Running", "conditions": conditions,
            "containerStatuses": [{"name": "main", "state": {"terminated": {"exitCode": 255}}}]});
        return object;
    }
    let state = if pod.is_crashing {
        json!({"waiting": {"reason": "CrashLoopBackOff"}})
    } else {
        json!({"running": {}})
    };
    object["status"] = json!({"phase": "Running", "conditions": conditions, "podIP": ips[0],
        "podIPs": Value::from_iter(ips.iter().map(|ip| json!({"ip": ip}))),
        "containerStatuses": [{"name": "main", "state": state}]});
    object
}

/// Returns the reason and the message of the Event that the kubelet repeats for a pod, and since when.
fn repeated_event<'a>(record: &'a Record, pod: &Pod) -> Option<(&'a str, &'a str, Time)> {
    let failed = "FailedCreatePodSandBox";
    if let Some(delay) = record.delays.get(&pod.name) {
        return match delay {
            Delay::EventsExpired => None,
            Delay::Event(reason) => Some((reason, "still waiting", pod.created)),
            Delay::RuntimeError => Some((failed, "failed to get sandbox image", pod.created)),
        };
    }
    let outage = record.outage.as_ref()?;
    if pod.node != outage.node || pod.sandbox.is_some() {
        None
    } else if pod.dead_sandbox.is_some() {
        // The kubelet makes no new attempt until the dead sandbox is removed.
        Some(("SandboxChanged", "", outage.since))
    } else {
        Some((failed, "desc = context deadline exceeded", outage.since))
    }
}

/// Returns the Events that have not expired.
fn events(world: &World) -> Vec<Value> {
    let event = |kind: &str, name: &str, (reason, message, since): (&str, &str, Time)| {
        json!({"apiVersion": "v1", "kind": "Event",
            "metadata": {"namespace": NAMESPACE, "name": format!("{name}.1")},
            "involvedObject": {"kind": kind, "namespace": NAMESPACE, "name": name},
            "reason": reason, "message": message, "count": 1 + (world.now - since).num_minutes(),
            "firstTimestamp": rfc3339(since), "lastTimestamp": rfc3339(world.now)})
    };
    let mut events = vec![event("Service", "web", ("Type", "", world.now))];
    for pod in &world.record.pods {
        if let Some(repeated) = repeated_event(&world.record, pod) {
            events.push(event("Pod", &pod.name, repeated));
        }
    }
    events
}

fn service(service: &Service) -> Value {
    json!({"apiVersion": "v1", "kind": "Service",
        "metadata": {"namespace": NAMESPACE, "name": service.name},
        "spec": {"type": "ClusterIP", "clusterIP": service.addresses[0],
            "clusterIPs": service.addresses}})
}

pub fn write(world: &World, path: &Path) {
    let record = &world.record;
    let version = if world.takes_over {
        "v3.32.1"
    } else {
        "v3.30.2"
    };
    let lock = record
        .is_locked
        .then(|| json!({LOCK_REASON: "anna with ipamctl: a restore"}));
    let mut items = vec![
        json!({"apiVersion": GROUP.api_version(), "kind": "ClusterInformation",
            "metadata": {"name": "default", "annotations": lock},
            "spec": {"calicoVersion": version, "clusterType": "k8s,kdd",
                "datastoreReady": !record.is_locked}}),
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}),
    ];
    items.extend(rows::<ConfigKind>(world));
    items.extend(rows::<PoolKind>(world));
    items.extend(rows::<ReservationKind>(world));
    items.extend(rows::<BlockKind>(world));
    items.extend(rows::<AffinityKind>(world));
    items.extend(rows::<HandleKind>(world));
    items.extend(record.nodes.iter().map(|each| node(record, each)));
    items.extend(record.pods.iter().map(|each| pod(record, each)));
    if record.has_events {
        items.extend(events(world));
    }
    items.extend(record.services.iter().map(service));
    for pod in &record.pods {
        if let Some(Controller::Machine(name)) = &pod.controller {
            let metadata = json!({"namespace": NAMESPACE, "name": name});
            items.extend(
                ["VirtualMachine", "VirtualMachineInstance"].map(
                    |kind| json!({"apiVersion": KUBEVIRT, "kind": kind, "metadata": metadata}),
                ),
            );
        }
    }
    let counts = COUNTED.map(|kind| {
        let count = items.iter().filter(|item| item["kind"] == kind).count();
        format!("{kind}={count}")
    });
    let list = json!({"apiVersion": "v1", "kind": "List", "items": items,
        "metadata": {"annotations": {"ipam-operator/objects": counts.join(",")}}});
    std::fs::write(path, list.to_string()).expect("written");
}

/// Runs a command of `ipamctl` on a dump of the cluster, and returns its output, notes and status.
pub fn run_on_dump(world: &World, command: &[&str]) -> (String, String, Option<i32>) {
    let file = tempfile::NamedTempFile::new().expect("a file");
    write(world, file.path());
    let now = rfc3339(world.now);
    let mut args = [command, &["--from", name(&file)]].concat();
    if command[0] != "adopt" {
        args.extend(["--now", &now]);
    }
    run(&args)
}

/// Does the same, and returns the JSON, or else what the program has printed instead.
pub fn ask(world: &World, command: &[&str]) -> Result<Value, String> {
    let (output, notes, _) = run_on_dump(world, &[command, &["-o", "json"]].concat());
    serde_json::from_str(&output).map_err(|_| format!("{output}{notes}"))
}

pub fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
