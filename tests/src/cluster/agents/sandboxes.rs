//! What kubelets know of the sandboxes of running pods, whatever the API server says.

use serde_json::{Value, json};

use super::{Agents, Sandbox, conditions, path};
use crate::cluster::plugin::Network;

impl Agents {
    /// Returns the sandbox of each existing pod that has one, with the pod's `namespace/name`.
    pub fn sandboxes(&self) -> Vec<(String, Network)> {
        let state = self.state();
        let existing = state.pods.values().filter(|pod| pod.object.is_some());
        let up = existing.filter_map(|pod| match &pod.sandbox {
            Sandbox::Up { network, .. } => Some((pod.name.clone(), network.clone())),
            _ => None,
        });
        up.collect()
    }

    /// Replaces the sandbox of a running pod, as after a crash of its pause container. The pod keeps
    /// its UID, and gets other addresses.
    ///
    /// # Errors
    /// The pod has no sandbox, or a request failed.
    pub async fn restart_sandbox(&self, name: &str) -> Result<(), String> {
        let (uid, object, old) = {
            let state = self.state();
            let uid = state.names.get(name).ok_or("no such pod")?;
            let entry = &state.pods[uid];
            let (Some(object), Sandbox::Up { network, .. }) = (&entry.object, &entry.sandbox)
            else {
                return Err("no sandbox".into());
            };
            (uid.clone(), object.clone(), network.clone())
        };
        self.tear_down(name, old, true).await?;
        let network = self.plugin.add(name, &object, None).await?;
        self.report(&path(name), &network.ips, &network.container)
            .await?;
        self.report_status(name, &network).await?;
        let reported = true;
        let mut state = self.state();
        let entry = state.pods.get_mut(&uid).ok_or("the pod has ended")?;
        entry.sandbox = Sandbox::Up { network, reported };
        Ok(())
    }

    /// Writes the addresses of a sandbox to the status of its pod. The annotations are the plugin's,
    /// which writes them only when it sets up a sandbox.
    ///
    /// # Errors
    /// The request failed.
    pub async fn report_status(&self, name: &str, network: &Network) -> Result<(), String> {
        let ips: Vec<Value> = network.addresses().map(|ip| json!({ "ip": ip })).collect();
        let status = json!({ "status": { "podIP": ips[0]["ip"], "podIPs": ips,
            "conditions": conditions(true) } });
        self.patch(&format!("{}/status", path(name)), status).await
    }
}
