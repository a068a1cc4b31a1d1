//! The commands `lock` and `unlock`: while the datastore is locked, Calico's CNI plugin, its
//! controller and the operator change no IPAM objects. calico-node ignores the lock.

use clap::Args;
use ipam::model::ClusterKind;
use ipam::{Row, StoreError, Table};
use ipam_client::lookup::authenticated_user;
use ipam_diagnosis::Unlock;
use ipam_objects::ApiGroup;
use ipam_objects::migration::Migration;
use ipam_objects::wire::{ClusterDetails, locked};
use schemars::JsonSchema;
use serde::Serialize;

use crate::Error;
use crate::args::ClusterArgs;
use crate::output::{CommandResult, Item, OutputArgs};
pub use crate::snapshot::origin;
use crate::snapshot::{ClusterClient, Loaded};
use crate::write_guard::is_our_lock;

/// Arguments of `lock`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
While the datastore is locked, Felix stops on every node, so changes of network policies and routes \
     are not applied. Pods that need an address do not start, and pods cannot be deleted. \
     Tunnels ignore the lock: a calico-node that starts may still claim a block and an address. \
     Unlock the datastore with `ipamctl unlock` as soon as possible.")]
pub struct LockArgs {
    /// Why the datastore is locked, for others who find it locked.
    #[arg(long, value_name = "TEXT", default_value = "no reason given")]
    pub reason: String,

    /// The cluster to connect to.
    #[command(flatten)]
    pub cluster: ClusterArgs,

    /// Output options.
    #[command(flatten)]
    pub output: OutputArgs,
}

/// Arguments of `unlock`.
#[derive(Debug, Args)]
pub struct UnlockArgs {
    /// The cluster to connect to.
    #[command(flatten)]
    pub cluster: ClusterArgs,

    /// Output options.
    #[command(flatten)]
    pub output: OutputArgs,
}

/// State of the datastore after the command `lock` or `unlock`.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct DatastoreLock {
    /// Whether the datastore is locked.
    pub locked: bool,
    /// Whether the command has changed that.
    pub changed: bool,
    /// Who has or had locked the datastore, and why.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl Item for DatastoreLock {
    const KIND: &'static str = "DatastoreLock";

    fn name(&self) -> String {
        "clusterinformation/default".into()
    }
}

/// Returns the cluster information.
///
/// # Errors
/// There is none, or it cannot be read.
pub fn information(cluster: &ClusterClient) -> Result<Row<ClusterKind>, Error> {
    let row = cluster.wait(Table::<ClusterKind>::get(&cluster.store, &()))?;
    row.ok_or(Error::NoClusterInformation)
}

fn is_left_behind(group: ApiGroup, migration: Option<Migration>) -> bool {
    group == ApiGroup::V1 && migration.is_some_and(|state| state.group() != group)
}

/// Returns whether the lock of the datastore may be lifted: only if it cannot be that of Calico's
/// migration.
pub(crate) fn may_unlock(loaded: &Loaded) -> Unlock {
    *loaded.may_unlock.get_or_init(|| judge_lock(loaded))
}

/// Returns who has locked the datastore, and why, if it is locked.
pub(crate) fn locked_by(loaded: &Loaded) -> Option<String> {
    let information = loaded.information()?;
    let is_locked = information.value.ready == Some(false);
    is_locked.then(|| origin(&ClusterDetails::of(&information).lock_reason))
}

fn judge_lock(loaded: &Loaded) -> Unlock {
    let is_ours = loaded.information().is_some_and(|row| is_our_lock(&row));
    let without_v3 = if is_ours || !loaded.capabilities().can_migrate() {
        Unlock::Safe
    } else {
        Unlock::Unsure
    };
    let Some(cluster) = &loaded.cluster else {
        return without_v3;
    };
    match cluster.migration() {
        Ok(state) if is_left_behind(cluster.store.group(), state) => Unlock::Never,
        Ok(Some(Migration::BothLocked)) | Err(_) => Unlock::Unsure,
        Ok(Some(Migration::Unknown)) => without_v3,
        Ok(_) => Unlock::Safe,
    }
}

/// The outcome of locking or unlocking.
struct LockChange {
    changed: bool,
    /// Who had locked the datastore, and why.
    before: Option<String>,
}

/// Locks the datastore if there is a reason, and unlocks it otherwise.
fn set_lock(cluster: &ClusterClient, reason: Option<&str>) -> Result<LockChange, Error> {
    loop {
        let row = information(cluster)?;
        let before = ClusterDetails::of(&row).lock_reason;
        let is_locked = row.value.ready == Some(false);
        if is_locked == reason.is_some() {
            return Ok(LockChange {
                changed: false,
                before,
            });
        }
        match cluster.wait(cluster.store.update(locked(row, reason))) {
            Ok(stored) if stored.value.ready == Some(reason.is_none()) => {
                return Ok(LockChange {
                    changed: true,
                    before,
                });
            }
            Ok(_) => {
                let why = "the API server has accepted the write, but has not changed \
                           datastoreReady: check its admission webhooks and policies";
                return Err(Error::Refused(why.into()));
            }
            Err(StoreError::Forbidden(why) | StoreError::Invalid(why))
                if why.contains("admission webhook") =>
            {
                return Err(Error::Refused(format!(
                    "{why}; Calico's webhook lets only Calico's own components change \
                     ClusterInformation, and `ipamctl repair` and `ipamctl release ADDRESS` need \
                     no lock"
                )));
            }
            // Another client has changed the object in the meantime.
            Err(StoreError::Conflict) => {}
            Err(e) => return Err(e.into()),
        }
    }
}

/// Returns the name of the user who runs the program. A pod often has none in its environment, so
/// the API server is asked then.
pub(crate) fn user_name(cluster: &ClusterClient) -> String {
    let names = ["USER", "LOGNAME", "USERNAME"].into_iter();
    let mut names = names.filter_map(|name| std::env::var(name).ok());
    let local = names.find(|name| !name.is_empty());
    let name = local.or_else(|| cluster.wait(authenticated_user(cluster.store.connection())));
    name.unwrap_or_else(|| "an unknown user".into())
}

/// Runs the command `lock`.
///
/// # Errors
/// The cluster information cannot be read or written.
pub fn lock(args: &LockArgs) -> Result<CommandResult, Error> {
    let cluster = ClusterClient::connect_to_write(&args.cluster, false)?;
    cluster.require_group_to_lock(&args.cluster)?;
    let origin_of_lock = format!("{}: {}", user_name(&cluster), args.reason);
    let LockChange { changed, before } = set_lock(&cluster, Some(&origin_of_lock))?;
    let text = if changed {
        "The datastore is locked. Until you run `ipamctl unlock`, Felix stops on every node, so \
         changes of network policies and routes are not applied; pods that need an address do not \
         start, and pods cannot be deleted. A calico-node that starts may still claim a block and a \
         tunnel address."
            .into()
    } else {
        format!("The datastore was already locked {}.", origin(&before))
    };
    let state = DatastoreLock {
        locked: true,
        changed,
        reason: if changed {
            Some(origin_of_lock)
        } else {
            before
        },
    };
    let text = args.output.render(&[state], |s| s.fold(&text, 0))?;
    Ok(CommandResult::done(text))
}

/// Runs the command `unlock`.
///
/// # Errors
/// The cluster information cannot be read or written.
pub fn unlock(args: &UnlockArgs) -> Result<CommandResult, Error> {
    let cluster = ClusterClient::connect_to_write(&args.cluster, false)?;
    let LockChange { changed, before } = set_lock(&cluster, None)?;
    let text = if changed {
        let origin = origin(&before);
        format!("The datastore is unlocked. It had been locked {origin}.")
    } else {
        "The datastore was not locked.".into()
    };
    let state = DatastoreLock {
        locked: false,
        changed,
        reason: if changed { before } else { None },
    };
    let text = args.output.render(&[state], |s| s.fold(&text, 0))?;
    Ok(CommandResult::done(text))
}
