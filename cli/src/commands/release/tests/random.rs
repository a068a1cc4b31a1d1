//! Small random clusters with departed nodes, shared handles, overlapping blocks, opt-outs and
//! undecodable objects.

use fastrand::Rng;
use ipnet::Ipv4Net;
use serde_json::{Value, json};

const NODES: [&str; 4] = ["n0", "n1", "n2", "n3"];
const NAMESPACES: [&str; 2] = ["shop", "db"];
/// Blocks of the pools `old` and `new`, and one without a pool.
const BLOCKS: [&str; 5] = [
    "10.0.0.0/29",
    "10.0.0.8/29",
    "10.0.0.16/29",
    "10.0.1.0/29",
    "10.0.2.0/29",
];
const OVERLAPPING: &str = "10.0.0.0/30";

pub(super) struct RandomCluster {
    pub has_invalid_config: bool,
    rng: Rng,
    objects: Vec<Value>,
    opt_outs: Value,
    owners: usize,
}

impl RandomCluster {
    pub(super) fn new(seed: u64) -> Self {
        let mut cluster = Self {
            has_invalid_config: false,
            rng: Rng::with_seed(seed),
            objects: Vec::new(),
            opt_outs: json!({}),
            owners: 0,
        };
        cluster.add_settings();
        cluster.add_nodes();
        for cidr in BLOCKS {
            cluster.add_block(cidr, 3);
        }
        if cluster.one_in(3) {
            cluster.add_block(OVERLAPPING, 3);
        }
        cluster.choose_opt_outs();
        cluster
    }

    /// Adds blocks without allocations to both pools.
    pub(super) fn with_empty_blocks(mut self) -> Self {
        for cidr in ["10.0.0.32/29", "10.0.1.32/29", "10.0.1.64/29"] {
            self.add_block(cidr, 0);
        }
        self
    }

    pub(super) fn dump(&self) -> String {
        json!({"apiVersion": "v1", "kind": "List", "items": self.objects}).to_string()
    }

    pub(super) fn config(&self) -> String {
        let config = json!({"apiVersion": "ipam-operator/v1", "kind": "OperatorConfig",
            "optOut": self.opt_outs});
        config.to_string()
    }

    fn one_in(&mut self, cases: u32) -> bool {
        self.rng.u32(..cases) == 0
    }

    fn pick(&mut self, names: &[&'static str]) -> &'static str {
        names[self.rng.usize(..names.len())]
    }

    fn add_calico(&mut self, kind: &str, name: &str, spec: Value) {
        let object = json!({"apiVersion": "crd.projectcalico.org/v1", "kind": kind,
            "metadata": {"name": name}, "spec": spec});
        self.objects.push(object);
    }

    fn add_core(&mut self, kind: &str, name: &str) {
        let object = json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}});
        self.objects.push(object);
    }

    fn add_pod(&mut self, namespace: &str, name: &str, node: &str, status: Value) {
        let pod = json!({"apiVersion": "v1", "kind": "Pod",
            "metadata": {"namespace": namespace, "name": name},
            "spec": {"nodeName": node}, "status": status});
        self.objects.push(pod);
    }

    fn add_settings(&mut self) {
        let information = json!({"calicoVersion": "v3.33.0", "clusterGUID": "g",
            "clusterType": "k8s,kdd", "datastoreReady": true});
        self.add_calico("ClusterInformation", "default", information);
        self.has_invalid_config = self.one_in(30);
        let config = json!({"strictAffinity": false,
            "autoAllocateBlocks": !self.has_invalid_config});
        self.add_calico("IPAMConfig", "default", config);
        let old = json!({"cidr": "10.0.0.0/24", "blockSize": 29, "disabled": true});
        self.add_calico("IPPool", "old", old);
        let new = json!({"cidr": "10.0.1.0/24", "blockSize": 29});
        self.add_calico("IPPool", "new", new);
        for namespace in NAMESPACES {
            self.add_core("Namespace", namespace);
        }
    }

    fn add_nodes(&mut self) {
        for node in NODES {
            if node == NODES[0] || self.one_in(3) {
                self.add_core("Node", node);
            }
            if self.one_in(12) {
                let undecodable = json!({"cidr": "10.0.1.64/29", "node": node, "state": 7});
                self.add_calico(
                    "BlockAffinity",
                    &format!("{node}-10-0-1-64-29"),
                    undecodable,
                );
            }
        }
    }

    /// Adds a block of which at most the first `used` addresses are allocated.
    fn add_block(&mut self, cidr: &str, used: usize) {
        let net: Ipv4Net = cidr.parse().expect("a CIDR");
        let node = self.pick(&NODES);
        let mut attributes = Vec::new();
        let mut allocations = Vec::new();
        let mut unallocated = Vec::new();
        for (ordinal, host) in net.subnets(32).expect("IPv4").enumerate() {
            let ip = host.addr().to_string();
            if ordinal < used && !self.one_in(4) {
                allocations.push(Some(attributes.len()));
                attributes.push(self.allocation(&ip, node));
                continue;
            }
            allocations.push(None);
            unallocated.push(ordinal);
            if self.one_in(25) {
                let status = json!({"phase": "Running", "podIP": ip});
                let name = format!("unallocated-{}", self.objects.len());
                self.add_pod("shop", &name, NODES[0], status);
            }
        }
        let name = cidr.replace(['.', '/'], "-");
        let mut block = json!({"cidr": cidr, "strictAffinity": false, "deleted": false,
            "attributes": attributes, "allocations": allocations, "unallocated": unallocated});
        if !self.one_in(5) {
            block["affinity"] = format!("host:{node}").into();
            let affinity =
                json!({"cidr": cidr, "node": node, "state": "confirmed", "deleted": "false"});
            self.add_calico("BlockAffinity", &format!("{node}-{name}"), affinity);
        }
        self.add_calico("IPAMBlock", &name, block);
    }

    /// Returns the entry of an allocation in a block of `host`, and adds its pod if that exists.
    fn allocation(&mut self, ip: &str, host: &'static str) -> Value {
        let node = if self.one_in(6) {
            self.pick(&NODES)
        } else {
            host
        };
        let namespace = self.pick(&NAMESPACES);
        self.owners += 1;
        let name = format!("p{}", self.owners);
        let mut handle = name.clone();
        let mut owner = json!({"namespace": namespace, "pod": name, "node": node});
        let status = |phase: &str| json!({"phase": phase, "podIP": ip});
        match self.rng.u32(..16) {
            0..5 => {
                handle = format!("tunnel-{name}");
                owner = json!({"node": node, "type": "vxlanTunnelAddress"});
            }
            5..7 => self.add_pod(namespace, &name, node, status("Running")),
            7 => self.add_pod(namespace, &name, node, status("Succeeded")),
            8 => owner = json!({"node": node}),
            // The pod does not exist.
            _ => {}
        }
        if self.one_in(6) {
            handle = self.pick(&["shared-a", "shared-b"]).into();
        }
        json!({"handle_id": handle, "secondary": owner})
    }

    fn choose_opt_outs(&mut self) {
        for (key, entries) in [
            ("pools", &["new", "deleted"][..]),
            ("namespaces", &NAMESPACES),
            ("nodes", &NODES),
            ("cidrs", &["10.0.0.1", "10.0.0.8/31", "10.0.2.0/24"]),
        ] {
            if self.one_in(7) {
                self.opt_outs[key] = json!([self.pick(entries)]);
            }
        }
    }
}
