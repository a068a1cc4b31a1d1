//! The commands `lock` and `unlock`: while the datastore is locked, Calico and the operator change
//! no IPAM objects.

use clap::Args;
use ipam::model::ClusterKind;
use ipam::{Row, StoreError, Table};
use ipam_datastore::wire::{ClusterDetails, locked};
use schemars::JsonSchema;
use serde::Serialize;

use crate::Error;
use crate::args::ClusterArgs;
use crate::output::{CommandResult, Item, OutputArgs, note};
pub use crate::snapshot::origin;
use crate::snapshot::{ClusterClient, Loaded};

/// Arguments of `lock`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
While the datastore is locked, pods that need an address do not start. Unlock the datastore with \
     `ipamctl unlock` as soon as possible.")]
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

/// Requires that the datastore is locked, so that no allocation or release is in progress. `force`
/// turns the error into a warning.
///
/// # Errors
/// There is no cluster information, or the datastore is not locked.
pub fn require_lock(loaded: &Loaded, force: bool) -> Result<(), Error> {
    let information = loaded.information().ok_or(Error::NoClusterInformation)?;
    if information.value.ready == Some(false) {
        return Ok(());
    }
    let why = "the datastore is not locked: run `ipamctl lock` first";
    if force {
        note(format_args!("warning: {why}"));
        return Ok(());
    }
    Err(Error::Refused(format!("{why} (--force accepts this)")))
}

/// Locks or unlocks the datastore. Returns whether that changed its state, and who had locked it,
/// with the reason.
fn set(cluster: &ClusterClient, reason: Option<&str>) -> Result<(bool, Option<String>), Error> {
    loop {
        let row = information(cluster)?;
        let before = ClusterDetails::of(&row).lock_reason;
        let is_locked = row.value.ready == Some(false);
        if is_locked == reason.is_some() {
            return Ok((false, before));
        }
        match cluster.wait(cluster.store.update(locked(row, reason))) {
            Ok(_) => return Ok((true, before)),
            // Another client has changed the object in the meantime.
            Err(StoreError::Conflict) => {}
            Err(e) => return Err(e.into()),
        }
    }
}

/// Returns the name of the user who runs the program.
fn user() -> String {
    let names = ["USER", "LOGNAME", "USERNAME"].into_iter();
    let mut names = names.filter_map(|name| std::env::var(name).ok());
    let name = names.find(|name| !name.is_empty());
    name.unwrap_or_else(|| "an unknown user".into())
}

/// Runs the command `lock`.
///
/// # Errors
/// The cluster information cannot be read or written.
pub fn lock(args: &LockArgs) -> Result<CommandResult, Error> {
    let cluster = ClusterClient::connect(&args.cluster)?;
    let origin_of_lock = format!("{}: {}", user(), args.reason);
    let (changed, before) = set(&cluster, Some(&origin_of_lock))?;
    let text = if changed {
        "The datastore is locked. Pods that need an address do not start until you run `ipamctl \
         unlock`."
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
    let cluster = ClusterClient::connect(&args.cluster)?;
    let (changed, before) = set(&cluster, None)?;
    let text = if changed {
        let origin = origin(&before);
        format!("The datastore is unlocked. It had been locked {origin}.")
    } else {
        "The datastore was not locked.".into()
    };
    let state = DatastoreLock {
        locked: false,
        changed,
        reason: before.filter(|_| changed),
    };
    let text = args.output.render(&[state], |s| s.fold(&text, 0))?;
    Ok(CommandResult::done(text))
}
