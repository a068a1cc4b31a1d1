//! The operator's second read and adoption of addresses that are in use without an allocation.

use futures::executor::block_on;
use ipam_accounting::facts::{Lookup, NodeFacts, PodFacts};
use ipam_inspect::adoption;
use ipam_inspect::adoption::Case;
use ipam_inspect::client::like_calico;
use ipam_objects::facts::{CoreObject, TUNNELS};
use serde_json::{Value, json};

use super::World;

impl World {
    /// Does what the main loop does between two passes, without its threads.
    pub(super) fn notice(&mut self) -> Result<(), String> {
        self.step();
        if let Some(suspects) = self.operator.due_suspects(self.now()) {
            let read: Vec<_> = suspects.cases.iter().map(|case| case.ip).collect();
            let users = self.pods_and_nodes();
            let ipam = like_calico(self.faulty.clone(), self.wall());
            let confirmed = block_on(adoption::confirm(&self.faulty, &users, suspects));
            let confirmed = confirmed.map_err(|e| e.to_string())?;
            let observer = &mut self.observed.context.observer;
            let operator = &mut self.operator;
            if let Some(due) = operator.observe_suspects(&read, &confirmed, observer) {
                let is_wanted = |case: &Case| due.wanted.contains(&case.ip);
                let report = block_on(adoption::adopt(&ipam, &users, due.survey, &is_wanted));
                observer.observe_adoptions(&report.map_err(|e| e.to_string())?);
            }
        }
        // In memory, a read of their objects would confirm all conflicts.
        let now = self.now();
        let batch = self.operator.due_conflicts(now);
        let confirmed = batch.values().flatten().cloned().collect();
        let observer = &mut self.observed.context.observer;
        self.operator
            .observe_conflicts(batch, confirmed, now, observer);
        self.step();
        Ok(())
    }

    /// Returns the objects that a second read finds: those of the cache, and the staged pods.
    fn pods_and_nodes(&self) -> Vec<CoreObject> {
        let cache = &self.operator.view.cache;
        let mut objects = Vec::new();
        for (id, facts) in cache.live_pods() {
            let (namespace, name) = cache.pod_name(id);
            let cached = facts.clone().map_node(|node| cache.node_text(node).into());
            let found = self.live.staged_pod(namespace, name);
            if let Lookup::Seen(facts) = found.unwrap_or(Lookup::Seen(cached)) {
                objects.push(running_pod(namespace, name, &facts));
            }
        }
        for id in cache.live_nodes() {
            let facts = cache.node_facts(id);
            objects.extend(facts.map(|facts| node(cache.node_text(id), facts)));
        }
        let decode = |object| serde_json::from_value(object).expect("a pod or node");
        objects.into_iter().map(decode).collect()
    }
}

/// Returns a pod that has its name as UID. If its sandbox is known, Calico has annotated its addresses.
fn running_pod(namespace: &str, name: &str, facts: &PodFacts<String>) -> Value {
    let ips: Vec<Value> = facts.ips.iter().map(|ip| json!({ "ip": ip })).collect();
    let mut annotations = json!({});
    if facts
        .sandbox
        .as_ref()
        .is_some_and(|s| s.container.is_some())
    {
        let ips = Vec::from_iter(facts.ips.iter().map(ToString::to_string));
        annotations["cni.projectcalico.org/podIPs"] = ips.join(",").into();
    }
    json!({ "kind": "Pod",
        "metadata": { "namespace": namespace, "name": name, "uid": name, "annotations": annotations,
            "creationTimestamp": super::start().to_rfc3339() },
        "spec": { "nodeName": facts.node, "hostNetwork": facts.host_network },
        "status": { "phase": if facts.finished.is_some() { "Succeeded" } else { "Running" },
            "podIPs": ips, "containerStatuses": [{ "state": { "running": {} } }] } })
}

fn node(name: &str, facts: &NodeFacts) -> Value {
    let mut annotations = json!({});
    for tunnel in &facts.tunnels {
        annotations[TUNNELS[usize::from(tunnel.tunnel)]] = json!(tunnel.ip);
    }
    json!({ "kind": "Node", "metadata": { "name": name, "annotations": annotations } })
}
