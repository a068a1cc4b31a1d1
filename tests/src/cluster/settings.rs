//! What the network plugin reads before it assigns an address: the lock, and the pools that a pod or
//! its namespace names.

use std::collections::BTreeMap;

use ipnet::IpNet;
use serde_json::Value;

use super::view::{POOLS_V4, POOLS_V6, annotation};
use super::writes::{Write, WrittenKind};

/// The objects that the plugin reads, as of the last write.
#[derive(Debug, Default)]
pub struct Settings {
    is_locked: bool,
    pools: BTreeMap<String, Value>,
    namespaces: BTreeMap<String, Value>,
}

impl Settings {
    pub fn apply(&mut self, write: &Write) {
        let object = write.object.clone().unwrap_or_default();
        match write.kind {
            WrittenKind::ClusterInformation => {
                self.is_locked = object["spec"]["datastoreReady"] == false;
            }
            WrittenKind::Pool => drop(self.pools.insert(write.name.clone(), object)),
            WrittenKind::Namespace => drop(self.namespaces.insert(write.name.clone(), object)),
            _ => {}
        }
    }

    /// Returns the pools that a pod requests, or why the plugin refuses the pod.
    pub fn admit(&self, pod: &Value) -> Result<Vec<IpNet>, String> {
        if self.is_locked {
            return Err("Calico is currently not ready to process requests".into());
        }
        let namespace = pod["metadata"]["namespace"].as_str().unwrap_or_default();
        let namespace = self.namespaces.get(namespace).unwrap_or(&Value::Null);
        let mut pools = Vec::new();
        for key in [POOLS_V4, POOLS_V6] {
            let list = match annotation(pod, key) {
                "" => annotation(namespace, key),
                own => own,
            };
            if list.is_empty() {
                continue;
            }
            let names: Vec<String> = serde_json::from_str(list).map_err(|e| e.to_string())?;
            for name in names {
                pools.push(self.cidr(&name)?);
            }
        }
        Ok(pools)
    }

    /// Returns the CIDR of a pool that is given by its name or its CIDR.
    fn cidr(&self, name: &str) -> Result<IpNet, String> {
        let pool = self.pools.get(name).unwrap_or(&Value::Null);
        let cidr = pool["spec"]["cidr"].as_str().unwrap_or(name);
        cidr.parse()
            .map_err(|_| format!("error parsing pool {name:?}: invalid CIDR address: {name}"))
    }
}
