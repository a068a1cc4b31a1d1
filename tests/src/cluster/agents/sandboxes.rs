//! What kubelets know of the sandboxes of running pods, whatever the API server says.

use tokio::sync::OwnedMutexGuard;

use super::{Agents, Progress, Sandbox};
use crate::cluster::plugin::Network;

impl Agents {
    /// Returns the sandbox of each existing pod that has one, with the pod's `namespace/name`.
    pub fn sandboxes(&self) -> Vec<(String, Network)> {
        let state = self.state();
        let existing = state.pods.values().filter(|pod| pod.object.is_some());
        let up = existing.filter_map(|pod| match &pod.sandbox {
            Sandbox::Up(network, _) => Some((pod.name.clone(), network.clone())),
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
        let (uid, _turn) = self.take_turn(name).await?;
        let Sandbox::Up(old, _) = self.state().pods[&uid].sandbox.clone() else {
            return Err("no sandbox".into());
        };
        let reports = self.reports(name, &uid);
        self.tear_down(name, &uid, old).await?;
        let network = self.plugin.add(name, &reports.read().await?, None).await?;
        reports.annotate(&network.ips, &network.container).await?;
        reports.addresses(&network).await?;
        self.set_sandbox(&uid, Sandbox::Up(network, Progress::Running))
    }

    /// Lets a kubelet forget the sandbox of a running pod without a call of the network plugin, as
    /// after a power cut. The pod keeps its phase and its annotations, and needs a new sandbox.
    /// `prefix` is the beginning of its `namespace/name`.
    ///
    /// # Errors
    /// There is no such pod, or the request failed.
    pub async fn lose_sandbox(&self, prefix: &str) -> Result<(), String> {
        let mut names = self.sandboxes().into_iter().map(|(name, _)| name);
        let name = names
            .find(|name| name.starts_with(prefix))
            .ok_or("no such pod")?;
        let (uid, _turn) = self.take_turn(&name).await?;
        self.set_sandbox(&uid, Sandbox::Absent)?;
        self.reports(&name, &uid).sandbox_lost().await
    }

    /// Writes the addresses of a sandbox to the status of its pod. The annotations are the plugin's,
    /// which writes them only when it sets up a sandbox.
    ///
    /// # Errors
    /// The request failed.
    pub async fn report_status(&self, name: &str) -> Result<(), String> {
        let (uid, _turn) = self.take_turn(name).await?;
        let Sandbox::Up(network, _) = self.state().pods[&uid].sandbox.clone() else {
            return Ok(());
        };
        self.reports(name, &uid).addresses(&network).await
    }

    /// Waits for the current step of a pod, and holds back the next. Returns the UID of the pod.
    async fn take_turn(&self, name: &str) -> Result<(String, OwnedMutexGuard<()>), String> {
        let uid = self.state().names.get(name).ok_or("no such pod")?.clone();
        let turn = self.state().pods[&uid].turn.clone();
        Ok((uid, turn.lock_owned().await))
    }

    fn set_sandbox(&self, uid: &str, sandbox: Sandbox) -> Result<(), String> {
        let mut state = self.state();
        state.pods.get_mut(uid).ok_or("the pod has ended")?.sandbox = sandbox;
        Ok(())
    }
}
