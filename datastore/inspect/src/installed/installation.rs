//! One installed operator: its Deployment, its pods and its configuration.

use std::collections::BTreeMap;

use ipam_dump::config_file;
use serde_json::{Map, Value};

use super::{ConfiguredValues, InstalledConfigs, Instance, items, text};
use crate::remembered::LeaseName;

/// The Deployment and the pods of one namespace that use one Lease.
#[derive(Clone, Debug)]
pub struct Installation {
    /// Namespace of its pods.
    pub namespace: String,
    /// The Lease that it uses if it elects a leader.
    pub lease: LeaseName,
    /// Its configuration: that of the Deployment, or else of a pod.
    pub values: ConfiguredValues,
    /// Why `values` lacks the configuration file.
    pub unread_file: Option<String>,
    /// Name of its Deployment, if one was found.
    pub deployment: Option<String>,
    /// Whether it has a Deployment that wants no pod.
    pub is_scaled_down: bool,
    /// Its pods that have not finished.
    pub pods: Vec<InstalledPod>,
}

/// A pod of the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstalledPod {
    /// Its name.
    pub name: String,
    /// Whether a container runs in it.
    pub is_running: bool,
    /// Whether its condition `Ready` is false.
    pub is_unready: bool,
    /// Whether its kubelet has last reported all of its containers as ready.
    pub has_ready_containers: bool,
}

impl InstalledPod {
    /// Returns whether it is unready only because its node is: Kubernetes then changes the condition
    /// of the pod, but not the status of its containers, which may well go on running.
    pub fn is_on_silent_node(&self) -> bool {
        self.is_running && self.is_unready && self.has_ready_containers
    }
}

/// The object in which a container of the operator was found.
pub(super) enum Workload {
    Deployment { name: String, is_scaled_down: bool },
    Pod(InstalledPod),
}

impl Workload {
    pub(super) fn of(kind: &str, object: &Value) -> Self {
        let name = text(&object["metadata"]["name"]).to_owned();
        if kind != "Pod" {
            let is_scaled_down = object["spec"]["replicas"] == 0;
            return Self::Deployment {
                name,
                is_scaled_down,
            };
        }
        let status = &object["status"];
        let runs = |container: &Value| container["state"]["running"].is_object();
        let says_unready = |c: &Value| c["type"] == "Ready" && c["status"] == "False";
        Self::Pod(InstalledPod {
            name,
            is_running: items(&status["containerStatuses"]).any(runs),
            is_unready: items(&status["conditions"]).any(says_unready),
            has_ready_containers: items(&status["containerStatuses"]).all(|c| c["ready"] == true),
        })
    }
}

impl Installation {
    /// Groups containers by their namespace and Lease. The first of each group gives the
    /// configuration, and a pod of any namespace can name any Lease.
    pub(super) fn all(instances: Vec<Instance>, configs: &InstalledConfigs) -> Vec<Self> {
        let mut groups = BTreeMap::new();
        for instance in instances {
            let file = file_of(&instance, configs);
            let unread_file = file.as_ref().err().cloned();
            let values = ConfiguredValues::new(instance.container, file.unwrap_or_default());
            let lease = values.lease(&instance.namespace);
            let key = (instance.namespace.clone(), lease.clone());
            let installation = groups.entry(key).or_insert(Self {
                namespace: instance.namespace,
                lease,
                values,
                unread_file,
                deployment: None,
                is_scaled_down: false,
                pods: Vec::new(),
            });
            installation.add(instance.workload);
        }
        groups.into_values().collect()
    }

    fn add(&mut self, workload: Workload) {
        match workload {
            Workload::Deployment {
                name,
                is_scaled_down,
            } => {
                self.deployment = Some(name);
                self.is_scaled_down = is_scaled_down;
            }
            Workload::Pod(pod) => {
                // Several lists show the same pod.
                self.pods.retain(|known| known.name != pod.name);
                self.pods.push(pod);
            }
        }
    }
}

/// Returns the content of the configuration file of a container, or why it is unknown.
fn file_of(instance: &Instance, configs: &InstalledConfigs) -> Result<Map<String, Value>, String> {
    let place = instance.source.as_ref().map(|source| source.describe());
    let Some((place, text)) = place.and_then(|place| configs.files.get_key_value(&place)) else {
        return Ok(Map::new());
    };
    let file = text.clone().and_then(|text| config_file::parse(&text));
    file.map_err(|why| format!("{place}: {why}"))
}
