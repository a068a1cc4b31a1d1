//! Small clusters in memory, on which the tests try changes.

mod checks;
mod wording;

use futures::executor::block_on;
use ipam::audit::{AnyFinding, AnyFindingKind, FindingKind, IpamScope, ObjectName};
use ipam::capacity::Capacity;
use ipam::model::{Config, ConfigKind};
use ipam::pools::Family;
use ipam::{Inventory, Time};
use ipam_dump::{Dump, Loader};
use ipam_inspect::opt_outs::{ActiveOptOuts, OptOutAnnotations, OptOuts};
use ipam_objects::networks::Networks;
use ipam_objects::requests::add_networks;
use ipam_objects::{ApiGroup, Update};
use serde_json::{Value, json};

use super::*;
use crate::{Lock, Operator, Requests, Target, diagnose};

const NOW: Time = Time::UNIX_EPOCH;

fn net(text: &str) -> IpNet {
    text.parse().expect("a CIDR")
}

fn ip(text: &str) -> IpAddr {
    text.parse().expect("an address")
}

fn reserve(cidr: &str) -> Change {
    let nets = vec![net(cidr)];
    Change::Reserve { prefix: "r", nets }
}

fn commands(steps: &[Step]) -> Vec<String> {
    let commands = steps.iter().flat_map(|step| &step.command);
    commands.map(|c| c.line(&Target::default())).collect()
}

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

/// The objects of a cluster, and the findings of its audit. All pods are in the namespace `ns`.
#[derive(Clone, Default)]
struct Cluster {
    objects: Vec<Value>,
    findings: Vec<AnyFinding>,
}

impl Cluster {
    /// Returns a cluster with the node `a`.
    fn new() -> Self {
        Self::default().object("Namespace", "ns").node("a")
    }

    fn object(mut self, kind: &str, name: &str) -> Self {
        let object = json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}});
        self.objects.push(object);
        self
    }

    /// Adds fields to the last object.
    fn with(mut self, more: Value) -> Self {
        merge(self.objects.last_mut().expect("an object"), more);
        self
    }

    fn spec(self, spec: Value) -> Self {
        self.with(json!({ "spec": spec }))
    }

    fn labelled(self, key: &str, value: &str) -> Self {
        self.with(json!({"metadata": {"labels": {key: value}}}))
    }

    fn annotated(self, key: &str, value: &str) -> Self {
        self.with(json!({"metadata": {"annotations": {key: value}}}))
    }

    fn calico(self, kind: &str, name: &str, spec: Value) -> Self {
        let version = json!({"apiVersion": ApiGroup::V1.api_version()});
        self.object(kind, name).with(version).spec(spec)
    }

    fn strict(self) -> Self {
        let spec = json!({"strictAffinity": true, "autoAllocateBlocks": true});
        self.calico("IPAMConfig", "default", spec)
    }

    /// Adds a pool with blocks of eight addresses.
    fn pool(self, name: &str, cidr: &str) -> Self {
        let size = net(cidr).max_prefix_len() - 3;
        self.calico("IPPool", name, json!({"cidr": cidr, "blockSize": size}))
    }

    fn disabled(self) -> Self {
        self.spec(json!({"disabled": true}))
    }

    fn reservation(self, cidr: &str) -> Self {
        self.calico("IPReservation", "r", json!({"reservedCIDRs": [cidr]}))
    }

    /// Adds a node whose label `zone` is its name.
    fn node(self, name: &str) -> Self {
        self.object("Node", name).labelled("zone", name)
    }

    fn node_at(self, name: &str, ip: &str) -> Self {
        let addresses = json!([{"type": "InternalIP", "address": ip}]);
        self.node(name)
            .with(json!({"status": { "addresses": addresses }}))
    }

    fn waiting(self, name: &str, node: &str) -> Self {
        let fields = json!({"metadata": {"namespace": "ns"}, "status": {"phase": "Pending"}});
        let pod = self.object("Pod", name).with(fields);
        pod.spec(json!({ "nodeName": node }))
    }

    /// Adds a pod on node `a` that reports an address, and is named after it.
    fn pod(self, ip: &str) -> Self {
        let status = json!({"status": {"phase": "Running", "podIP": ip}});
        self.waiting(ip, "a").with(status)
    }

    /// Adds the block 10.0.0.0/29 of node `a`, whose first addresses are allocated to pods that
    /// need not exist.
    fn block(self, used: usize) -> Self {
        let cidr = "10.0.0.0/29";
        let affinity = json!({"cidr": cidr, "node": "a", "state": "confirmed", "deleted": "false"});
        let owner = |n| json!({"namespace": "ns", "pod": format!("10.0.0.{n}"), "node": "a"});
        let entry = |n| json!({"secondary": owner(n)});
        let block = json!({
            "cidr": cidr,
            "affinity": "host:a",
            "strictAffinity": false,
            "attributes": Value::from_iter((0..used).map(entry)),
            "allocations": Value::from_iter((0..8).map(|n| (n < used).then_some(n))),
            "unallocated": Value::from_iter(used..8),
        });
        self.calico("BlockAffinity", "a-10-0-0-0-29", affinity)
            .calico("IPAMBlock", "10-0-0-0-29", block)
    }

    /// Adds the pods that have the first addresses of the block.
    fn running(self, pods: usize) -> Self {
        (0..pods).fold(self, |all, n| all.pod(&format!("10.0.0.{n}")))
    }

    fn finding(
        mut self,
        kind: AnyFindingKind,
        object: (&str, &str),
        family: Option<Family>,
    ) -> Self {
        let object = ObjectName {
            kind: object.0.into(),
            name: object.1.into(),
        };
        let mut finding = AnyFinding::new(kind, object, "a message".into());
        finding.family = family;
        self.findings.push(finding);
        self
    }

    fn waiting_tunnel(self, node: &str, family: Family) -> Self {
        let kind = AnyFindingKind::Basic(FindingKind::TunnelWithoutRoom);
        self.finding(kind, ("Node", node), Some(family))
    }

    fn load(&self, cache: &mut Inventory) -> Dump {
        let mut sink = |update: Update| update.apply(cache);
        let mut loader = Loader::new(&mut sink);
        let mut networks = Networks::default();
        for kind in ["Pod", "Node"] {
            loader.listed(kind);
        }
        for object in &self.objects {
            let fields = object.as_object().expect("an object");
            if let Some(found) = Networks::from_object(fields) {
                networks.merge(found);
            } else if object["apiVersion"] == "v1" {
                loader.core(&serde_json::from_value(object.clone()).expect("decodes"));
            } else {
                let kind = object["kind"].as_str().expect("a kind");
                loader
                    .row(kind, ApiGroup::V1, fields.clone())
                    .expect("loads");
            }
        }
        let mut dump = loader.finish(Vec::new(), &[]);
        assert_eq!(dump.bad, []);
        add_networks(&mut dump.requests, networks);
        dump
    }

    fn with_facts<T>(&self, test: impl FnOnce(Facts<'_>) -> T) -> T {
        let mut cache = Inventory::new();
        let dump = self.load(&mut cache);
        cache.set_time(Some(NOW));
        let config = dump.store.rows::<ConfigKind>().pop();
        let config = config.map_or_else(Config::default, |row| row.value);
        let capacity = block_on(Capacity::read(&dump.store, Vec::new())).expect("read");
        let annotations = OptOutAnnotations::default();
        let configured = OptOuts::default();
        test(Facts {
            cache: &cache,
            now: NOW,
            pools: &dump.store.rows(),
            config: Some(&config),
            calico: &dump.capabilities(),
            calico_controller: None,
            group: ApiGroup::V1,
            scope: &IpamScope::default(),
            opt_outs: ActiveOptOuts::new(&cache, &annotations, &configured),
            lock: &Lock::Open,
            operator: &Operator::Absent,
            findings: Some(&self.findings),
            reviewed: None,
            capacity: Some(&capacity.with_config(config.clone())),
            requests: Some(Requests {
                dump: &dump,
                events: None,
            }),
            gaps: &[],
        })
    }

    fn with_trial<T>(&self, test: impl FnOnce(Trial<'_>) -> T) -> T {
        self.with_facts(|facts| test(Trial::new(&facts).expect("has a copy")))
    }

    /// Returns the steps of a change, or the text of its refusal.
    fn take(&self, change: Change) -> Result<Vec<Step>, String> {
        self.with_trial(|mut trial| trial.take(change).map_err(|refusal| refusal.to_string()))
    }

    /// Returns the steps of the first problem.
    fn advice(&self) -> Vec<Step> {
        self.with_facts(|facts| diagnose(&facts).problems.remove(0).steps)
    }
}
