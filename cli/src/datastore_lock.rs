//! Whether the datastore is locked, by whom, and whether the lock may be lifted.

use ipam::model::ClusterKind;
use ipam::{Row, Table};
use ipam_diagnosis::{Lock, Unlock};
use ipam_objects::ApiGroup;
use ipam_objects::migration::Migration;
use ipam_objects::wire::ClusterDetails;

use crate::Error;
use crate::snapshot::{ClusterClient, Loaded};
use crate::write_guard::is_our_lock;

/// Returns the cluster information.
///
/// # Errors
/// There is none, or it cannot be read.
pub(crate) fn information(cluster: &ClusterClient) -> Result<Row<ClusterKind>, Error> {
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
    is_locked.then(|| Lock::origin(&ClusterDetails::of(&information).lock_reason))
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
        // After v3.32.1, the migration locks v1 before it creates the cluster information of v3.
        Ok(Some(Migration::Unknown | Migration::NotStarted)) => without_v3,
        Ok(_) => Unlock::Safe,
    }
}
