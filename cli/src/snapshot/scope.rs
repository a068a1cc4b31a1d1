//! What Calico's IPAM does in the loaded cluster: whether it assigns the addresses, and to whom it
//! can give one.

use futures::executor::block_on;
use ipam::StoreError;
use ipam::audit::IpamScope;
use ipam::capacity::Capacity;
use ipam::model::{BlockKind, Config, ConfigKind, PoolKind};
use ipam::store::Kind as _;
use ipam_accounting::facts::{Lookup, NodeId, PodFacts};
use ipam_accounting::{Evidence as _, Time};
use ipam_client::presence::{Presence, presence};
use ipam_dump::DumpError;
use ipam_objects::capabilities::Feature;

use super::{ClusterClient, Loaded};
use crate::Error;
use crate::output::{CommandResult, Item, OutputArgs, note};

/// A pod that has no address yet.
pub(crate) struct WaitingPod<'a> {
    pub namespace: &'a str,
    pub name: &'a str,
    pub node: NodeId,
    facts: &'a PodFacts,
}

impl WaitingPod<'_> {
    /// Returns whether the pod has waited for longer than a start takes, or its age is unknown.
    pub fn hangs(&self, now: Time) -> bool {
        !self.facts.is_young(now)
    }
}

impl Loaded {
    /// Returns which pods get their addresses from Calico's IPAM.
    pub(crate) fn scope(&self) -> IpamScope {
        let is_canal = self.dump.capabilities().is_canal();
        IpamScope::of(&self.cache, self.dump.missing, is_canal)
    }

    /// Prints a note if some pods do not get their addresses from Calico's IPAM.
    pub(crate) fn note_scope(&self) {
        // That is inferred from the pods, which not every command reads of a cluster.
        if self.cluster.is_some() && !self.dump.is_complete("Pod") {
            return;
        }
        if let Some(text) = self.scope().describe(&self.cache) {
            note(format_args!("note: {text}"));
        }
    }

    /// Returns the pods on a node for which the kubelet tries to set up a sandbox.
    pub(crate) fn waiting_pods(&self) -> impl Iterator<Item = WaitingPod<'_>> {
        self.dump
            .requests
            .waiting()
            .filter_map(|(namespace, name)| {
                let Lookup::Seen(pod) = self.cache.pod(self.cache.pod_id(namespace, name)?) else {
                    return None;
                };
                Some(WaitingPod {
                    namespace,
                    name,
                    node: pod.node?,
                    facts: pod,
                })
            })
    }

    /// Returns the IPAM configuration, unless it cannot be decoded or a dump may have left it out.
    pub(crate) fn known_config(&self) -> Option<Config> {
        let is_stored = !self.dump.store.rows::<ConfigKind>().is_empty();
        let mut bad = self.dump.bad.iter();
        let is_default = self.dump.is_complete(BlockKind::NAME)
            && !bad.any(|object| object.kind.starts_with(ConfigKind::NAME));
        (is_stored || is_default).then(|| self.config())
    }

    /// Returns what decides whether a node gets an address from this cluster's Calico.
    pub(crate) fn capacity(&self) -> Result<Capacity, StoreError> {
        let capacity = match self.audited.get() {
            Some(capacity) => capacity.clone(),
            None => block_on(Capacity::read(&self.rows(), self.dump.bad.clone()))?,
        };
        let takes_over = self.capabilities().has(Feature::EmptyBlockTakeOver);
        Ok(capacity
            .with_config(self.config())
            .with_take_over(takes_over))
    }
}

/// Returns the error of a read, or what kind of cluster it is if the server has no blocks at all.
pub(super) fn unserved(cluster: &ClusterClient, e: DumpError) -> Error {
    let is_unserved = |kind| e.why == StoreError::NotServed(kind).to_string();
    if !is_unserved(BlockKind::NAME) && !is_unserved(PoolKind::NAME) {
        return e.into();
    }
    match cluster.wait(presence(&cluster.store)) {
        Some(Presence::NotInstalled) => Error::NoCalico,
        Some(Presence::OtherDatastore) => Error::OtherDatastore,
        None => e.into(),
    }
}

/// Returns the result of a command that looks for problems, which a cluster without Calico does not
/// have.
pub(crate) fn without_calico<T: Item>(
    result: Result<CommandResult, Error>,
    output: &OutputArgs,
) -> Result<CommandResult, Error> {
    let Err(e @ Error::NoCalico) = result else {
        return result;
    };
    note(format_args!("note: {e}"));
    let text = output.render::<T>(&[], |_| String::new())?;
    Ok(CommandResult::done(text))
}
