//! Turns the loaded objects into the input of a diagnosis.

use ipam::audit::IpamScope;
use ipam::capacity::Capacity;
use ipam::model::{Config, PoolKind};
use ipam::{Row, StoreError};
use ipam_accounting::Time;
use ipam_client::networks::readable_networks;
use ipam_diagnosis::{
    Command, Facts, Lock, OperatorPresence, ReleaseGuard, Requests, Step, Target,
};
use ipam_inspect::adoption::Reviewed;
use ipam_inspect::pod_events::PodEvents;
use ipam_objects::ApiGroup;
use ipam_objects::requests::add_networks;
use ipam_objects::wire::ClusterDetails;

use crate::args::{ClusterArgs, InputArgs};
use crate::datastore_lock::may_unlock;
use crate::opt_outs::OptOutArgs;
use crate::snapshot::Loaded;

/// The loaded objects, and what [`Facts`] borrows beside them.
pub(crate) struct Known<'a> {
    loaded: &'a Loaded,
    now: Time,
    pools: Vec<Row<PoolKind>>,
    config: Option<Config>,
    scope: IpamScope,
    lock: Lock,
    operator: OperatorPresence,
    capacity: Option<Capacity>,
    reviewed: Option<&'a Reviewed>,
    events: Option<PodEvents>,
}

impl<'a> Known<'a> {
    /// Collects what is known as of `now`.
    pub(crate) fn of(loaded: &'a Loaded, now: Time) -> Self {
        Self {
            loaded,
            now,
            pools: loaded.pools(),
            config: loaded.known_config(),
            scope: loaded.scope(),
            lock: lock(loaded),
            operator: loaded.operator.clone().unwrap_or_else(|| {
                OperatorPresence::Unknown("this command does not look for the operator".into())
            }),
            capacity: None,
            reviewed: loaded.reviewed.get(),
            events: None,
        }
    }

    /// Adds what the trial of waiting pods and of remedies needs. `events` is `None` if they are
    /// unknown.
    ///
    /// # Errors
    /// The blocks or pods cannot be read.
    pub(crate) fn with_requests(self, events: Option<PodEvents>) -> Result<Self, StoreError> {
        Ok(Self {
            capacity: Some(self.loaded.capacity()?),
            reviewed: Some(self.loaded.review_unallocated()?),
            events,
            ..self
        })
    }

    /// Returns the facts without findings and gaps, which the caller may add.
    pub(crate) fn facts(&self) -> Facts<'_> {
        let loaded = self.loaded;
        Facts {
            cache: &loaded.cache,
            now: self.now,
            pools: &self.pools,
            config: self.config.as_ref(),
            calico: loaded.capabilities(),
            calico_controller: loaded.dump.settings,
            group: loaded.dump.group.unwrap_or(ApiGroup::V1),
            scope: &self.scope,
            has_hidden_pods: loaded.has_hidden_pods(),
            opt_outs: loaded.active_opt_outs(),
            lock: &self.lock,
            operator: &self.operator,
            findings: None,
            reviewed: self.reviewed,
            capacity: self.capacity.as_ref(),
            requests: self.capacity.as_ref().map(|_| Requests {
                dump: &loaded.dump,
                events: self.events.as_ref(),
                collected_at: loaded.collected_at,
            }),
            gaps: &[],
        }
    }
}

impl Loaded {
    /// Returns steps that let pods get addresses, or a referral to `doctor` in their place. Only the
    /// list of all pods shows whether a change of the cluster exposes an address that is in use.
    pub(crate) fn safe_steps(&self, steps: &[Step]) -> Vec<Step> {
        let mut commands = steps.iter().flat_map(|step| &step.command);
        if self.is_narrow() && commands.any(Command::needs_cluster) {
            let text = "to get the suggested steps, run a check that reads all pods";
            return vec![Step::ask_doctor(text)];
        }
        steps.to_vec()
    }

    /// Returns whether a proxy hides the pods of a namespace, or did so when `collect` wrote a dump.
    fn has_hidden_pods(&self) -> bool {
        let access = &self.pod_access;
        match self.cluster {
            Some(_) => !access.hidden.is_empty(),
            None => access.is_unconfirmed && self.dump.gaps().contains(&"Pod"),
        }
    }

    /// Returns the check of every step that suggests a release.
    pub(crate) fn release_guard(&self) -> ReleaseGuard {
        let operator = self.operator.as_ref().unwrap_or(&OperatorPresence::Absent);
        ReleaseGuard::new(lock(self), operator, self.has_hidden_pods())
    }

    /// Returns whether a pod needs a sandbox.
    pub(crate) fn has_waiting_pods(&self) -> bool {
        self.dump.requests.waiting().next().is_some()
    }

    /// Returns the Events of the waiting pods; `None` if files have no Events. Those of a cluster
    /// are listed only if a pod waits.
    pub(crate) fn pod_events(&self) -> Result<Option<PodEvents>, StoreError> {
        self.read_events(self.has_waiting_pods())
    }

    /// Does the same, but also lists the Events of a cluster if a sandbox has to be removed.
    pub(crate) fn pod_events_with_teardowns(&self) -> Result<Option<PodEvents>, StoreError> {
        self.read_events(PodEvents::are_needed(&self.dump.requests))
    }

    fn read_events(&self, are_needed: bool) -> Result<Option<PodEvents>, StoreError> {
        match &self.cluster {
            None => Ok(PodEvents::in_files(&self.dump)),
            Some(_) if !are_needed => Ok(None),
            Some(cluster) => {
                let events = PodEvents::read(&cluster.store, &self.dump.requests);
                cluster.wait(events).map(Some)
            }
        }
    }

    /// Reads what advice depends on beside the objects: the configured opt-outs, the state of the
    /// operator and the CNI configurations. Every command calls this before it advises a release or
    /// a restart, so that all give the same advice.
    pub(crate) fn prepare_advice(&mut self) -> Result<(), crate::Error> {
        if self.opt_out_args.is_none() {
            // The commands that have `--config` warn of mistakes in opt-outs.
            drop(OptOutArgs::default().apply(self)?);
        }
        self.read_networks();
        self.operator = Some(crate::operator_state::read(self));
        Ok(())
    }

    /// Adds the CNI configurations of a cluster, as far as the user may read them.
    pub(crate) fn read_networks(&mut self) {
        if let Some(cluster) = &self.cluster {
            let (found, _) = cluster.wait(readable_networks(&cluster.store));
            add_networks(&mut self.dump.requests, found);
        }
    }
}

pub(crate) fn lock(loaded: &Loaded) -> Lock {
    match loaded.information() {
        None => Lock::Unknown,
        Some(row) if row.value.ready == Some(false) => Lock::Locked {
            origin: Lock::origin(&ClusterDetails::of(&row).lock_reason),
            unlock: may_unlock(loaded),
        },
        Some(_) => Lock::Open,
    }
}

impl ClusterArgs {
    /// Returns the options that a suggested command needs to reach the same cluster.
    pub(crate) fn target(&self) -> Target {
        let named_group = self.api_group.filter(|_| self.names_group());
        Target {
            kubeconfig: self.kubeconfig.as_ref().map(|p| p.display().to_string()),
            context: self.context.clone(),
            api_group: named_group.map(|group| group.api_version().into()),
            files: Vec::new(),
            config: None,
            assigned_by: None,
        }
    }
}

impl InputArgs {
    /// Returns the options that a suggested command needs to read the same cluster or files.
    pub(crate) fn target(&self) -> Target {
        let files = self.from.iter().map(|path| path.display().to_string());
        Target {
            files: files.collect(),
            ..self.cluster.target()
        }
    }
}

impl OptOutArgs {
    /// Returns the options that a suggested command needs to read `source` with the same opt-outs.
    pub(crate) fn target(&self, source: &InputArgs) -> Target {
        Target {
            config: self.config.as_ref().map(|p| p.display().to_string()),
            ..source.target()
        }
    }
}
