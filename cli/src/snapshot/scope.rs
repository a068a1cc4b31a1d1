//! What Calico's IPAM does in the loaded cluster: whether it assigns the addresses, and to whom it
//! can give one.

use futures::executor::block_on;
use ipam::Row;
use ipam::StoreError;
use ipam::audit::{Assigner, AssignerHints, IpamScope};
use ipam::capacity::Capacity;
use ipam::error::chain;
use ipam::model::{BlockKind, Config, ConfigKind, PoolKind};
use ipam::store::Kind as _;
use ipam_accounting::facts::{Lookup, NodeId, PodFacts};
use ipam_accounting::{Evidence as _, Time};
use ipam_client::networks::default_network;
use ipam_client::presence::{Presence, presence};
use ipam_dump::DumpError;
use ipam_inspect::client::like_plugin;
use ipam_inspect::named_pools::requested_pools;
use ipam_inspect::scope_of;
use ipam_inspect::tigera::pods_choosing_families;
use ipam_objects::networks::networks_in_files;

use super::{ClusterClient, Loaded};
use crate::Error;
use crate::opt_outs::find_operators;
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
    pub(crate) fn hangs(&self, now: Time) -> bool {
        !self.facts.is_young(now)
    }
}

impl Loaded {
    /// Returns which pods get their addresses from Calico's IPAM.
    pub(crate) fn scope(&self) -> IpamScope {
        self.scope_with_pools(&self.pools())
    }

    /// Returns the same for the cluster with other pools.
    pub(crate) fn scope_with_pools(&self, pools: &[Row<PoolKind>]) -> IpamScope {
        let calico = self.dump.capabilities();
        scope_of(&self.cache, self.dump.missing, &calico, self.hints(), pools)
            .with_requested_pools(requested_pools(&self.dump.requests, &calico))
    }

    fn scope_with(&self, hints: &AssignerHints) -> IpamScope {
        let calico = self.dump.capabilities();
        scope_of(
            &self.cache,
            self.dump.missing,
            &calico,
            hints,
            &self.pools(),
        )
    }

    /// Returns the hints that need no request.
    fn hints_of_pods(&self) -> AssignerHints {
        let calico = self.dump.capabilities();
        let mut hints = AssignerHints::default();
        hints.pods_choosing_families =
            pods_choosing_families(&self.cache, &calico, &self.dump.requests);
        hints
    }

    /// Takes the user's word for who assigns the addresses, if there is one. The first counts.
    pub(crate) fn state_assigner(&mut self, stated: Option<Assigner>) {
        if stated.is_some() && self.stated.is_none() {
            self.stated = stated;
            let mut hints = self.hints_of_pods();
            hints.stated = stated;
            self.hints = hints.into();
        }
    }

    /// Requires that it is known who assigns the addresses.
    pub(crate) fn require_assigner(&self) -> Result<(), Error> {
        let scope = self.scope();
        if scope.assigner().is_some() {
            return Ok(());
        }
        if scope.may_use_etcd() {
            return Err(Error::Refused(
                scope.describe(&self.cache).unwrap_or_default(),
            ));
        }
        let doubt = scope.describe(&self.cache).unwrap_or_default();
        let otherwise = if scope.is_statement_contradicted() {
            "see docs/runbooks.md#pods-of-another-plugin"
        } else {
            "add --assigned-by other"
        };
        Err(Error::Refused(format!(
            "{doubt}. Check the first file in /etc/cni/net.d on a node. If its IPAM type is \
             calico-ipam, add --assigned-by calico. Otherwise, {otherwise}"
        )))
    }

    /// Returns what the configuration of an installed operator states.
    pub(crate) fn stated_by_operator(&self) -> Option<Assigner> {
        let cluster = self.cluster.as_ref()?;
        let installed = self.installed.clone();
        let installed = installed.unwrap_or_else(|| cluster.wait(find_operators(cluster)));
        let mut operators = installed.installations.iter();
        let stated = operators.next()?.values.assigned_by()?;
        // No installation speaks for another.
        let agree = operators.all(|other| other.values.assigned_by() == Some(stated));
        agree.then_some(stated)
    }

    /// Returns what else shows who assigns the addresses. The first call reads it, unless the
    /// allocations of the pods leave no doubt.
    pub(super) fn hints(&self) -> &AssignerHints {
        self.hints.get_or_init(|| {
            let mut hints = self.hints_of_pods();
            if self.is_narrow() || !AssignerHints::are_needed(&self.cache) {
                return hints;
            }
            let calico = self.dump.capabilities();
            let networks = match &self.cluster {
                Some(cluster) => cluster.wait(default_network(&cluster.store, &calico)).ok(),
                None => Some(networks_in_files(&self.dump.requests).clone()),
            };
            match networks {
                Some(found) => found.inform(&calico, &mut hints),
                None => hints.is_config_unread = true,
            }
            hints.stated = self.stated_by_operator();
            if hints.stated.is_none() && self.scope_with(&hints).of_cluster().is_some() {
                // Handles only ever speak for Calico, so nothing is written for lack of them.
                let read = match &self.cluster {
                    Some(cluster) => cluster.wait(hints.read_handles(&cluster.store)),
                    None => block_on(hints.read_handles(&self.rows())),
                };
                if let Err(e) = read
                    && !matches!(e, StoreError::NotServed(_))
                {
                    note(format_args!(
                        "warning: cannot list IPAMHandles ({}), so it is unknown whether Calico \
                         IPAM has lost its blocks",
                        chain(&e)
                    ));
                }
            }
            hints
        })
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

    /// Returns the configuration in force, unless it cannot be decoded or a dump may have left it out.
    pub(crate) fn known_config(&self) -> Option<Config> {
        let is_stored = !self.dump.store.rows::<ConfigKind>().is_empty();
        let mut bad = self.dump.bad.iter();
        let is_default = self.dump.is_complete(BlockKind::NAME)
            && !bad.any(|object| object.kind.starts_with(ConfigKind::NAME));
        (is_stored || is_default).then(|| self.config_in_force())
    }

    /// Returns what decides whether a node gets an address from this cluster's Calico.
    pub(crate) fn capacity(&self) -> Result<Capacity, StoreError> {
        let capacity = match self.audited.get() {
            Some(capacity) => capacity.clone(),
            None => block_on(Capacity::read(&self.rows(), self.dump.bad.clone()))?,
        };
        Ok(like_plugin(
            capacity,
            self.config_in_force(),
            self.capabilities(),
        ))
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
