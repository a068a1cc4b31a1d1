//! Small clusters, described object by object, and what the program says about their dumps.

use ipam::Clock as _;
use ipnet::IpNet;
use serde_json::{Value, json};

use crate::support::fixtures::config;
use crate::support::shell::{NOW, dump, name, run};

/// The objects of a cluster. All pods are in the namespace `ns`.
#[derive(Clone)]
pub struct Cluster(pub Vec<Value>);

/// Adds the fields of `more` to an object, at every depth.
fn merge(object: &mut Value, more: Value) {
    match more {
        Value::Object(fields) => {
            for (key, value) in fields {
                merge(&mut object[key], value);
            }
        }
        value => *object = value,
    }
}

/// Returns the part of an object with one annotation of Calico's CNI plugin.
pub fn annotated(key: &str, value: &str) -> Value {
    json!({"metadata": {"annotations": {format!("cni.projectcalico.org/{key}"): value}}})
}

impl Cluster {
    /// Creates a cluster with this version of Calico and the default configuration.
    pub fn new(version: &str) -> Self {
        let spec =
            json!({"calicoVersion": version, "clusterType": "k8s,kdd", "datastoreReady": true});
        let config = json!({"strictAffinity": false, "autoAllocateBlocks": true});
        Self(Vec::new())
            .calico("ClusterInformation", "default", spec)
            .calico("IPAMConfig", "default", config)
            .core("Namespace", "ns")
    }

    pub fn calico(mut self, kind: &str, name: &str, spec: Value) -> Self {
        self.0.push(
            json!({"apiVersion": "crd.projectcalico.org/v1", "kind": kind,
            "metadata": {"name": name}, "spec": spec}),
        );
        self
    }

    pub fn core(mut self, kind: &str, name: &str) -> Self {
        self.0
            .push(json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}}));
        self
    }

    /// Adds fields to the last object.
    pub fn with(mut self, more: Value) -> Self {
        merge(self.0.last_mut().expect("an object"), more);
        self
    }

    /// Adds fields to the first object of a kind.
    pub fn change(mut self, kind: &str, more: Value) -> Self {
        let object = self.0.iter_mut().find(|object| object["kind"] == kind);
        merge(object.expect("exists"), more);
        self
    }

    pub fn strict(self) -> Self {
        self.change("IPAMConfig", json!({"spec": {"strictAffinity": true}}))
    }

    pub fn node(self, name: &str) -> Self {
        self.core("Node", name)
    }

    /// Adds a pool with blocks of eight addresses.
    pub fn pool(self, name: &str, cidr: &str) -> Self {
        let size = if cidr.contains(':') { 125 } else { 29 };
        self.calico("IPPool", name, json!({"cidr": cidr, "blockSize": size}))
    }

    pub fn reserve(self, cidr: &str) -> Self {
        self.calico("IPReservation", "r", json!({"reservedCIDRs": [cidr]}))
    }

    /// Adds a pod that has not started.
    pub fn waiting(self, name: &str, node: &str) -> Self {
        self.core("Pod", name)
            .with(json!({"metadata": {"namespace": "ns"},
            "spec": {"nodeName": node}, "status": {"phase": "Pending"}}))
    }

    /// Adds a pod that reports an address, without an allocation.
    pub fn pod(self, name: &str, node: &str, ip: &str) -> Self {
        let status = json!({"status": {"phase": "Running", "podIP": ip}});
        self.waiting(name, node).with(status)
    }

    /// Adds a block with its affinity, whose first addresses have these owners.
    pub fn block(self, cidr: &str, node: &str, owners: &[Value]) -> Self {
        let (name, used) = (cidr.replace(['.', '/'], "-"), owners.len());
        let entries = owners.iter().map(|owner| json!({ "secondary": owner }));
        let affinity =
            json!({"cidr": cidr, "node": node, "state": "confirmed", "deleted": "false"});
        let spec = json!({"cidr": cidr, "affinity": format!("host:{node}"),
            "strictAffinity": false, "deleted": false, "attributes": Value::from_iter(entries),
            "allocations": Value::from_iter((0..8).map(|n| (n < used).then_some(n))),
            "unallocated": Value::from_iter(used..8)});
        self.calico("BlockAffinity", &format!("{node}-{name}"), affinity)
            .calico("IPAMBlock", &name, spec)
    }

    /// Adds a block whose first addresses belong to running pods, which are named after them.
    pub fn used(mut self, cidr: &str, node: &str, pods: usize) -> Self {
        let net: IpNet = cidr.parse().expect("a CIDR");
        let mut owners = Vec::new();
        for ip in net.subnets(32).expect("IPv4").take(pods) {
            let (ip, name) = (ip.addr().to_string(), format!("p-{}", ip.addr()));
            owners.push(json!({"namespace": "ns", "pod": name, "node": node}));
            self = self.pod(&name, node, &ip);
        }
        self.block(cidr, node, &owners)
    }

    /// Runs a command, and returns the items of its result, its notes and its exit status.
    pub fn run(&self, command: &[&str]) -> (Vec<Value>, String, i32) {
        let file = dump(&self.0);
        let further = ["-o", "json", "--from", name(&file), "--now", NOW];
        let (text, notes, code) = run(&[command, &further].concat());
        let list: Value = serde_json::from_str(&text).unwrap_or_else(|_| panic!("{notes}"));
        let items = list["items"].as_array().expect("a list").clone();
        (items, notes, code.expect("not killed"))
    }

    /// Asserts the exit status of `check`, and all that it finds: each entry is the start of `kind
    /// object: message`. Returns the entries of the result.
    #[track_caller]
    pub fn finds(&self, status: i32, want: &[&str]) -> Vec<Value> {
        let (items, _, code) = self.run(&["check"]);
        let line = |item: &Value| {
            let [kind, object, message] = ["kind", "object", "message"].map(|f| text(&item[f]));
            format!("{kind} {object}: {message}")
        };
        let found: Vec<String> = items.iter().map(line).collect();
        let fits = found
            .iter()
            .zip(want)
            .all(|(line, want)| line.starts_with(want));
        assert!(fits && found.len() == want.len(), "{found:#?}");
        assert_eq!(code, status, "{found:#?}");
        items
    }

    /// Asserts the exit status of `stuck`, and that it lists one pod, with this text in its reason.
    #[track_caller]
    pub fn waits(&self, status: i32, reason: &str) {
        let (items, _, code) = self.run(&["stuck"]);
        let fits = matches!(&items[..], [pod] if text(&pod["reason"]).contains(reason));
        assert!(fits && code == status, "{reason}: {code}: {items:#?}");
    }
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

impl Cluster {
    /// Gives each allocation a handle of its own, as in a cluster.
    pub fn complete(&self) -> Self {
        let mut objects = self.0.clone();
        let mut handles = Self(Vec::new());
        for block in objects.iter_mut().filter(|o| o["kind"] == "IPAMBlock") {
            let name = text(&block["metadata"]["name"]).to_owned();
            let cidr = text(&block["spec"]["cidr"]).to_owned();
            let entries = block["spec"]["attributes"].as_array_mut().expect("a list");
            let entries = entries.iter_mut().enumerate();
            for (at, entry) in entries.filter(|(_, entry)| entry["releasedAt"].is_null()) {
                let id = format!("k8s-pod-network.{name}-{at}");
                entry["handle_id"] = json!(id);
                let spec = json!({"handleID": id, "block": {&cidr: 1}});
                handles = handles.calico("IPAMHandle", &id, spec);
            }
        }
        Self([objects, handles.0].concat())
    }

    /// Adds a full block, of whose addresses the last `leaks` belong to pods that are gone.
    pub fn leaking(self, cidr: &str, node: &str, leaks: usize) -> Self {
        let mut cluster = self.used(cidr, node, 8);
        // The pods come before the affinity and the block.
        let end = cluster.0.len() - 2;
        cluster.0.drain(end - leaks..end);
        cluster
    }

    /// Adds so many waiting pods.
    pub fn with_waiting(self, pods: usize, node: &str) -> Self {
        (0..pods).fold(self, |all, n| all.waiting(&format!("w{n}"), node))
    }

    /// Adds an Event about the sandbox of a pod.
    pub fn failing(self, pod: &str, message: &str) -> Self {
        self.core("Event", pod).with(json!({
            "metadata": {"namespace": "ns"}, "reason": "FailedCreatePodSandBox",
            "involvedObject": {"kind": "Pod", "namespace": "ns", "name": pod},
            "lastTimestamp": NOW, "message": message}))
    }
}

/// Runs a command on the dump of a cluster, and returns its standard output and error.
pub fn on_dump(cluster: &Cluster, command: &[&str]) -> (String, String) {
    let file = dump(&cluster.0);
    let input = [
        "--from",
        name(&file),
        "--now",
        NOW,
        "--complete",
        "Pod,Node",
    ];
    let (out, err, _) = run(&[command, &input].concat());
    (out, err)
}

/// Returns the items of a command's result. Unlike [`Cluster::run`], it passes no time.
pub fn items(cluster: &Cluster, command: &[&str]) -> Vec<Value> {
    let file = dump(&cluster.0);
    let (json, notes, _) = run(&[command, &["-o", "json", "--from", name(&file)]].concat());
    let result: Value = serde_json::from_str(&json).unwrap_or_else(|_| panic!("{notes}"));
    result["items"].as_array().expect("a list").clone()
}
