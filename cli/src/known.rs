//! Turns the loaded objects into the input of a diagnosis.

use ipam::Row;
use ipam::audit::IpamScope;
use ipam::model::{Config, PoolKind};
use ipam_accounting::Time;
use ipam_inspect::diagnosis::{Facts, Lock, Operator, Target};
use ipam_objects::ApiGroup;
use ipam_objects::wire::ClusterDetails;

use crate::args::{ClusterArgs, InputArgs};
use crate::commands::lock::may_unlock;
use crate::snapshot::{Loaded, origin};

/// The loaded objects, and what [`Facts`] borrows beside them.
pub(crate) struct Known<'a> {
    loaded: &'a Loaded,
    now: Time,
    pools: Vec<Row<PoolKind>>,
    config: Option<Config>,
    scope: IpamScope,
    lock: Lock,
    operator: Operator,
}

impl<'a> Known<'a> {
    /// Collects what is known as of `now`.
    pub fn of(loaded: &'a Loaded, now: Time, operator: Operator) -> Self {
        Self {
            loaded,
            now,
            pools: loaded.pools(),
            config: loaded.known_config(),
            scope: loaded.scope(),
            lock: lock(loaded),
            operator,
        }
    }

    /// Returns the facts without findings, requests and gaps, which the caller may add.
    pub fn facts(&self) -> Facts<'_> {
        let loaded = self.loaded;
        Facts {
            cache: &loaded.cache,
            now: self.now,
            pools: &self.pools,
            config: self.config.as_ref(),
            calico: loaded.capabilities(),
            group: loaded.dump.group.unwrap_or(ApiGroup::V1),
            scope: &self.scope,
            opt_outs: loaded.active_opt_outs(),
            lock: &self.lock,
            operator: &self.operator,
            findings: None,
            requests: None,
            gaps: &[],
        }
    }
}

fn lock(loaded: &Loaded) -> Lock {
    match loaded.information() {
        None => Lock::Unknown,
        Some(row) if row.value.ready == Some(false) => Lock::Locked {
            origin: origin(&ClusterDetails::of(&row).lock_reason),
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
