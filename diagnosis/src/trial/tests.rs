//! Small clusters in memory, on which the tests try changes.

mod checks;
mod wording;

use futures::executor::block_on;
use ipam::audit::{AddressUsers, AnyFinding, AnyFindingKind, FindingKind, IpamScope, ObjectName};
use ipam::capacity::Capacity;
use ipam::model::{Config, ConfigKind};
use ipam::pools::Family;
use ipam::{Inventory, Time};
use ipam_dump::{Dump, Loader};
use ipam_inspect::adoption::Reviewed;
use ipam_inspect::opt_outs::{ActiveOptOuts, OptOutAnnotations, OptOuts};
use ipam_lab::cluster::Cluster;
use ipam_objects::facts::CoreObject;
use ipam_objects::networks::Networks;
use ipam_objects::requests::add_networks;
use ipam_objects::{ApiGroup, Update};
use serde_json::{Value, json};

use super::*;
use crate::{Lock, OperatorPresence, Requests, Target, diagnose};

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

/// Returns a cluster with the node `a`.
fn one_node() -> Cluster {
    Cluster::default().core("Namespace", "ns").zone("a")
}

/// The nodes, pods and blocks that these tests use.
trait Shorthands {
    /// Adds a node whose label `zone` is its name.
    fn zone(self, name: &str) -> Self;
    fn node_at(self, name: &str, ip: &str) -> Self;
    /// Adds a pod on node `a` that reports an address, and is named after it.
    fn pod_at(self, ip: &str) -> Self;
    /// Adds the block 10.0.0.0/29 of node `a`, whose first addresses are allocated to pods that
    /// need not exist.
    fn first_block(self, used: usize) -> Self;
    /// Adds the pods that have the first addresses of the block.
    fn running(self, pods: usize) -> Self;
}

impl Shorthands for Cluster {
    fn zone(self, name: &str) -> Self {
        self.node(name).labelled("zone", name)
    }

    fn node_at(self, name: &str, ip: &str) -> Self {
        let addresses = json!([{"type": "InternalIP", "address": ip}]);
        self.zone(name)
            .with(json!({"status": { "addresses": addresses }}))
    }

    fn pod_at(self, ip: &str) -> Self {
        self.pod(ip, "a", ip)
    }

    fn first_block(self, used: usize) -> Self {
        let owner = |n| json!({"namespace": "ns", "pod": format!("10.0.0.{n}"), "node": "a"});
        self.block(
            "10.0.0.0/29",
            "a",
            &(0..used).map(owner).collect::<Vec<_>>(),
        )
    }

    fn running(self, pods: usize) -> Self {
        (0..pods).fold(self, |all, n| all.pod_at(&format!("10.0.0.{n}")))
    }
}

fn load(cluster: &Cluster, cache: &mut Inventory) -> Dump {
    let mut sink = |update: Update| update.apply(cache);
    let mut loader = Loader::new(&mut sink);
    let mut networks = Networks::default();
    for kind in ["Pod", "Node"] {
        loader.listed(kind);
    }
    for object in &cluster.0 {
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

/// A cluster, and the findings of its audit.
#[derive(Clone)]
struct Audited {
    cluster: Cluster,
    findings: Vec<AnyFinding>,
}

impl Tried for Audited {
    fn audited(&self) -> Audited {
        self.clone()
    }
}

impl Tried for Cluster {
    fn audited(&self) -> Audited {
        Audited {
            cluster: self.clone(),
            findings: Vec::new(),
        }
    }
}

/// A cluster on which changes are tried.
trait Tried {
    fn audited(&self) -> Audited;

    fn finding(
        &self,
        kind: AnyFindingKind,
        object: (&str, &str),
        family: Option<Family>,
    ) -> Audited {
        let object = ObjectName {
            kind: object.0.into(),
            name: object.1.into(),
        };
        let mut finding = AnyFinding::new(kind, object, "a message".into());
        finding.family = family;
        let mut audited = self.audited();
        audited.findings.push(finding);
        audited
    }

    fn waiting_tunnel(&self, node: &str, family: Family) -> Audited {
        let kind = AnyFindingKind::Basic(FindingKind::TunnelWithoutRoom);
        self.finding(kind, ("Node", node), Some(family))
    }

    fn with_facts<T>(&self, test: impl FnOnce(Facts<'_>) -> T) -> T {
        let mut cache = Inventory::new();
        let Audited { cluster, findings } = self.audited();
        let dump = load(&cluster, &mut cache);
        cache.set_time(Some(NOW));
        let config = dump.store.rows::<ConfigKind>().pop();
        let config = config.map_or_else(Config::default, |row| row.value);
        let capacity = block_on(Capacity::read(&dump.store, Vec::new())).expect("read");
        let annotations = OptOutAnnotations::default();
        let configured = OptOuts::default();
        let scope = IpamScope::default();
        let pods = cluster.0.iter().filter(|object| object["kind"] == "Pod");
        let pods: Vec<CoreObject> = pods
            .map(|pod| serde_json::from_value(pod.clone()).expect("decodes"))
            .collect();
        let users = AddressUsers::new(&cache, &scope);
        let mut reviewed = Reviewed::default();
        block_on(reviewed.include(&dump.store, &pods, &cache, &scope, users.unallocated()))
            .expect("read");
        test(Facts {
            cache: &cache,
            now: NOW,
            pools: &dump.store.rows(),
            config: Some(&config),
            calico: &dump.capabilities(),
            calico_controller: None,
            group: ApiGroup::V1,
            scope: &scope,
            has_hidden_pods: false,
            opt_outs: ActiveOptOuts::new(&cache, &annotations, &configured),
            lock: &Lock::Open,
            operator: &OperatorPresence::Absent,
            findings: Some(&findings),
            reviewed: Some(&reviewed),
            capacity: Some(&capacity.with_config(config.clone())),
            requests: Some(Requests {
                dump: &dump,
                events: None,
                collected_at: None,
            }),
            gaps: &[],
        })
    }

    fn with_trial<T>(&self, test: impl FnOnce(Trial<'_>) -> T) -> T {
        self.with_facts(|facts| test(Trial::new(&facts).expect("has a copy")))
    }

    /// Returns the steps of a change, or the harm for which it is refused.
    fn take(&self, change: Change) -> Result<Vec<Step>, Harm> {
        self.with_trial(|mut trial| trial.take(change).map_err(|refusal| refusal.harm))
    }

    /// Returns the steps of the first problem.
    fn advice(&self) -> Vec<Step> {
        self.with_facts(|facts| diagnose(&facts).problems.remove(0).steps)
    }
}
