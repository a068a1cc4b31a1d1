//! Small clusters, described object by object.

use ipnet::IpNet;
use serde_json::{Value, json};

use crate::objects::{self, merge};

/// The objects of a cluster. All pods are in the namespace `ns`.
#[derive(Clone, Default)]
pub struct Cluster(pub Vec<Value>);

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

    /// Adds an object.
    pub fn object(mut self, object: Value) -> Self {
        self.0.push(object);
        self
    }

    /// Adds an object of Calico.
    pub fn calico(self, kind: &str, name: &str, spec: Value) -> Self {
        self.object(objects::calico(kind, name, spec))
    }

    /// Adds an object of Kubernetes.
    pub fn core(self, kind: &str, name: &str) -> Self {
        self.object(objects::core(kind, name))
    }

    /// Adds fields to the last object.
    pub fn with(mut self, more: Value) -> Self {
        merge(self.0.last_mut().expect("an object"), more);
        self
    }

    /// Adds fields to the `spec` of the last object.
    pub fn spec(self, spec: Value) -> Self {
        self.with(json!({ "spec": spec }))
    }

    /// Adds a label to the last object.
    pub fn labelled(self, key: &str, value: &str) -> Self {
        self.with(json!({"metadata": {"labels": {key: value}}}))
    }

    /// Adds an annotation to the last object.
    pub fn annotated(self, key: &str, value: &str) -> Self {
        self.with(json!({"metadata": {"annotations": {key: value}}}))
    }

    /// Disables the last object, which is a pool.
    pub fn disabled(self) -> Self {
        self.spec(json!({"disabled": true}))
    }

    /// Adds fields to the first object of a kind.
    pub fn change(mut self, kind: &str, more: Value) -> Self {
        let object = self.0.iter_mut().find(|object| object["kind"] == kind);
        merge(object.expect("exists"), more);
        self
    }

    /// Switches strict affinity on.
    pub fn strict(self) -> Self {
        if self.0.iter().any(|object| object["kind"] == "IPAMConfig") {
            return self.change("IPAMConfig", json!({"spec": {"strictAffinity": true}}));
        }
        let spec = json!({"strictAffinity": true, "autoAllocateBlocks": true});
        self.calico("IPAMConfig", "default", spec)
    }

    /// Adds a node.
    pub fn node(self, name: &str) -> Self {
        self.core("Node", name)
    }

    /// Adds a pool with blocks of eight addresses.
    pub fn pool(self, name: &str, cidr: &str) -> Self {
        let size = if cidr.contains(':') { 125 } else { 29 };
        self.calico("IPPool", name, json!({"cidr": cidr, "blockSize": size}))
    }

    /// Adds a Service with a cluster IP.
    pub fn service(self, name: &str, cluster_ip: &str) -> Self {
        self.core("Service", name)
            .with(json!({"metadata": {"namespace": "ns"}, "spec": {"clusterIP": cluster_ip}}))
    }

    /// Adds a Service of the type LoadBalancer, with an annotation of Calico.
    pub fn load_balancer(self, annotation: &str, value: &str) -> Self {
        let annotations = json!({format!("projectcalico.org/{annotation}"): value});
        self.service("front", "10.96.0.9").with(
            json!({"metadata": {"annotations": annotations}, "spec": {"type": "LoadBalancer"}}),
        )
    }

    /// Adds a reservation.
    pub fn reserve(self, cidr: &str) -> Self {
        self.calico("IPReservation", "r", json!({"reservedCIDRs": [cidr]}))
    }

    /// Adds a pod that has not started.
    pub fn waiting(self, name: &str, node: &str) -> Self {
        self.object(objects::pod("ns", name, node, &[]))
    }

    /// Adds a pod that reports an address, without an allocation.
    pub fn pod(self, name: &str, node: &str, ip: &str) -> Self {
        self.object(objects::pod("ns", name, node, &[ip]))
    }

    /// Adds a block with its affinity, whose first addresses have these owners.
    pub fn block(self, cidr: &str, node: &str, owners: &[Value]) -> Self {
        let name = cidr.replace(['.', ':', '/'], "-");
        let entries = owners.iter().map(|owner| json!({ "secondary": owner }));
        let affinity =
            json!({"cidr": cidr, "node": node, "state": "confirmed", "deleted": "false"});
        self.calico("BlockAffinity", &format!("{node}-{name}"), affinity)
            .object(objects::block(cidr, node, entries))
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

    /// Gives each allocation a handle of its own, as in a cluster.
    pub fn complete(&self) -> Self {
        let mut objects = self.0.clone();
        let mut handles = Self(Vec::new());
        for block in objects.iter_mut().filter(|o| o["kind"] == "IPAMBlock") {
            let name = block["metadata"]["name"]
                .as_str()
                .expect("a text")
                .to_owned();
            let cidr = block["spec"]["cidr"].as_str().expect("a text").to_owned();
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

    /// Adds a `calico-config` with this type of IPAM.
    pub fn configured(self, ipam: &str) -> Self {
        let config =
            format!(r#"{{"plugins": [{{"mtu": __CNI_MTU__, "ipam": {{"type": "{ipam}"}}}}]}}"#);
        self.core("ConfigMap", "calico-config")
            .with(json!({"metadata": {"namespace": "kube-system"},
                "data": {"cni_network_config": config}}))
    }
}
