//! The commands `lock` and `unlock`: while the datastore is locked, Calico's CNI plugin, its
//! controller and the operator change no IPAM objects. calico-node ignores the lock.

use clap::Args;
use ipam::{StoreError, Table as _};
use ipam_diagnosis::Lock;
use ipam_objects::wire::{ClusterDetails, locked};
use schemars::JsonSchema;
use serde::Serialize;

use crate::Error;
use crate::args::ClusterArgs;
use crate::datastore_lock::information;
use crate::output::{CommandResult, Item, OutputArgs};
use crate::snapshot::ClusterClient;
use crate::user::user_name;

/// Arguments of `lock`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
While the datastore is locked, Felix stops on every node, so network policy and route changes are \
not applied. Pods that need an address cannot start, and pods cannot be deleted. A calico-node \
that starts can still claim a block and a tunnel address. Keep the lock brief, and run `ipamctl \
doctor` before you unlock, because a new pod can get any address that is in use but not allocated.")]
pub struct LockArgs {
    /// Reason for the lock, shown to other users.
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
#[command(after_long_help = "\
Run `ipamctl doctor` first and follow its steps, because `unlock` does not check addresses. If an \
address is in use but not allocated, for example after an etcd restore, a new pod can get the same \
address.")]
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
pub(crate) struct DatastoreLock {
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
                let why = "the API server accepted the write, but datastoreReady did not change. \
                           Check the cluster's admission webhooks and policies";
                return Err(Error::Refused(why.into()));
            }
            Err(StoreError::Forbidden(why) | StoreError::Invalid(why))
                if why.contains("admission webhook") =>
            {
                return Err(Error::Refused(format!(
                    "{why}. Calico's webhook allows only Calico components to change \
                     ClusterInformation. You can run `ipamctl repair` and `ipamctl release \
                     ADDRESS` without a lock"
                )));
            }
            // Another client has changed the object in the meantime.
            Err(StoreError::Conflict) => {}
            Err(e) => return Err(e.into()),
        }
    }
}

/// Runs the command `lock`.
///
/// # Errors
/// The cluster information cannot be read or written.
pub(crate) fn lock(args: &LockArgs) -> Result<CommandResult, Error> {
    let cluster = ClusterClient::connect_to_write(&args.cluster, false)?;
    cluster.require_group_to_lock(&args.cluster)?;
    let origin_of_lock = format!("{}: {}", user_name(&cluster), args.reason);
    let LockChange { changed, before } = set_lock(&cluster, Some(&origin_of_lock))?;
    let text = if changed {
        "The datastore is locked. Until you run `ipamctl unlock`, Felix stops on every node, so \
         network policy and route changes are not applied. Pods that need an address cannot start, \
         and pods cannot be deleted. A calico-node that starts may still claim a block and a \
         tunnel address. Before you unlock, run `ipamctl doctor` to check that every address in \
         use is allocated."
            .into()
    } else {
        format!(
            "The datastore was already locked {}. Run `ipamctl doctor` before you unlock it.",
            Lock::origin(&before)
        )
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
pub(crate) fn unlock(args: &UnlockArgs) -> Result<CommandResult, Error> {
    let cluster = ClusterClient::connect_to_write(&args.cluster, false)?;
    let LockChange { changed, before } = set_lock(&cluster, None)?;
    let text = if changed {
        let origin = Lock::origin(&before);
        format!(
            "The datastore is unlocked. It had been locked {origin}. If you have not run `ipamctl \
             doctor` before unlocking, run it now to check that every address in use is allocated."
        )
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
