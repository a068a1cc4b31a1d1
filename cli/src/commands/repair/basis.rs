//! The state of the datastore that a repair relies on, and how long it must wait in that state.

use std::time::Duration;

use chrono::TimeDelta;
use ipam::model::ClusterKind;
use ipam::store::{Revision, Row};
use ipam_client::discovery::discover;

use super::RepairArgs;
use crate::Error;
use crate::output::note;
use crate::snapshot::{Loaded, Read, Source};

/// Minimum time between the two audits while Calico may write: the default leak grace period.
const UNLOCKED_WAIT: TimeDelta = TimeDelta::minutes(15);
/// Default of `--wait`, which is meant for a locked datastore.
const DEFAULT_WAIT: TimeDelta = TimeDelta::minutes(1);

/// The datastore at the first audit.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Basis {
    guid: String,
    /// Revision of the cluster information, if the datastore is locked.
    lock: Option<Revision>,
}

impl Basis {
    /// Reads the state of the datastore.
    ///
    /// # Errors
    /// The datastore is in a state in which the operator would not repair it either.
    pub(super) fn new(loaded: &Loaded, args: &RepairArgs) -> Result<Self, Error> {
        let Row::<ClusterKind> {
            value, revision, ..
        } = loaded.information().ok_or(Error::NoClusterInformation)?;
        let lock = (value.ready == Some(false)).then_some(revision);
        if lock.is_none() && !args.force {
            let config = loaded.config();
            config
                .validate_stored()
                .map_err(ipam::Error::InvalidConfig)?;
        }
        let guid = value.guid;
        Ok(Self { guid, lock })
    }

    /// Returns the time between the two audits, and announces a long one.
    ///
    /// # Errors
    /// `--wait` is too short.
    pub(super) fn wait(&self, args: &RepairArgs) -> Result<Duration, Error> {
        let why = "the datastore is not locked, so an allocation in progress can look like an \
                   inconsistency";
        let wait = if self.lock.is_some() || args.wait >= UNLOCKED_WAIT {
            args.wait
        } else if args.wait == DEFAULT_WAIT && !args.given.has("wait") {
            note(format_args!(
                "note: {why}. The objects will be checked again in 15 minutes and then repaired"
            ));
            UNLOCKED_WAIT
        } else if args.force {
            note(format_args!("warning: {why}"));
            args.wait
        } else {
            return Err(Error::Refused(format!(
                "{why}. Set --wait to at least 15m, or add --force"
            )));
        };
        Ok(wait.to_std().unwrap_or_default())
    }

    /// Reads all objects and the opt-outs again.
    ///
    /// # Errors
    /// They cannot be read, or the datastore is no longer the one of the first audit.
    pub(super) fn read_again(&self, loaded: Loaded, args: &RepairArgs) -> Result<Loaded, Error> {
        let changed = |what: &str| {
            let why = format!("{what} between the two checks. Run the command again");
            Err(Error::Refused(why))
        };
        let cluster = loaded.cluster.ok_or(Error::NoKubeconfig)?;
        if args.cluster.api_group.is_none()
            && cluster.wait(discover(cluster.store.connection()))? != cluster.store.group()
        {
            return changed("the cluster has changed its API group");
        }
        cluster.require_known_group(&args.cluster)?;
        let mut loaded = Loaded::read(Source::connected(cluster), Read::ALL_UNCONFIRMED)?;
        let problems = args.opt_outs.apply(&mut loaded)?;
        problems.require_complete(args.force)?;
        let now = Self::new(&loaded, args)?;
        if now.guid != self.guid {
            return changed("the datastore was replaced");
        }
        if now.lock != self.lock && !args.force {
            return changed("the datastore was locked or unlocked, or Calico was changed,");
        }
        Ok(loaded)
    }
}
