//! Keeps writes out of the API group that Calico does not use, during and after its migration.

use ipam::model::ClusterKind;
use ipam::{Row, StoreError, Table};
use ipam_client::KubeStore;
use ipam_client::discovery::migration;
use ipam_objects::ApiGroup;
use ipam_objects::capabilities::Capabilities;
use ipam_objects::migration::Migration;
use ipam_objects::wire::ClusterDetails;

use crate::Error;
use crate::args::ClusterArgs;
use crate::snapshot::ClusterClient;

/// Why v1 must stay locked, and what to do instead.
const LEFT_BEHIND: &str = "Calico's migration to projectcalico.org/v3 leaves \
                           crd.projectcalico.org/v1 locked on purpose, because nodes could \
                           otherwise assign an address twice. Use --api-group projectcalico.org/v3";

const V3_UNAVAILABLE: &str = "projectcalico.org/v3 is unavailable, so it is unknown whether \
    Calico's migration has locked crd.projectcalico.org/v1 on purpose";

/// Returns whether `ipamctl lock` has locked the datastore.
pub(crate) fn is_our_lock(information: &Row<ClusterKind>) -> bool {
    information.value.ready == Some(false) && ClusterDetails::of(information).lock_reason.is_some()
}

/// What a cluster shows about the API group of a connection.
enum GroupState {
    /// The group is ready, or it is v1 and shows no cluster information to this user.
    Usable,
    /// The group is v1, and `ipamctl lock` has locked it.
    V1LockedByUs(Result<Option<Migration>, Error>),
    /// The group is v1, and is not ready for another reason.
    V1Locked {
        migration: Result<Option<Migration>, Error>,
        /// Whether this version of Calico has the migration.
        can_migrate: bool,
    },
    /// The group is v3.
    V3(Result<Option<Migration>, Error>),
}

/// Whether a command may write to the API group.
enum Permission {
    Allow,
    /// The user has named the group, although it is in doubt.
    Warn(Doubt),
    /// The user must name the group.
    NeedsFlag(Doubt),
    /// Calico has migrated away from the group.
    LeftBehind,
}

/// Why it is unknown which API group Calico uses.
enum Doubt {
    BothLocked,
    V3Unavailable,
}

/// Decides whether a command may write. `is_named` says whether `--api-group` names the group.
///
/// # Errors
/// The decision depends on the state of the migration, which could not be read.
fn write_permission(state: GroupState, is_named: bool) -> Result<Permission, Error> {
    use GroupState::{Usable, V1Locked, V1LockedByUs, V3};
    let in_doubt = |doubt| {
        if is_named {
            Permission::Warn(doubt)
        } else {
            Permission::NeedsFlag(doubt)
        }
    };
    Ok(match state {
        Usable => Permission::Allow,
        V1LockedByUs(Ok(Some(Migration::BothLocked))) | V3(Ok(Some(Migration::BothLocked))) => {
            in_doubt(Doubt::BothLocked)
        }
        V1LockedByUs(_) | V3(Ok(_)) => Permission::Allow,
        V1Locked {
            migration,
            can_migrate,
        } => match migration {
            Ok(Some(state)) if state.group() == ApiGroup::V3 => Permission::LeftBehind,
            _ if !can_migrate => Permission::Allow,
            Ok(Some(Migration::Unknown)) => in_doubt(Doubt::V3Unavailable),
            Ok(_) => Permission::Allow,
            Err(e) => return Err(e),
        },
        // A user who names the group may have no access to the other one.
        V3(Err(_)) if is_named => Permission::Allow,
        V3(Err(e)) => return Err(e),
    })
}

fn is_ready(information: &Row<ClusterKind>) -> bool {
    information.value.ready != Some(false)
}

impl ClusterClient {
    /// Returns the state of Calico's migration, if both API groups may store IPAM objects.
    pub(crate) fn migration(&self) -> Result<Option<Migration>, Error> {
        Ok(self.wait(migration(self.store.connection()))?)
    }

    fn information_of(&self, group: ApiGroup) -> Result<Option<Row<ClusterKind>>, StoreError> {
        let store = KubeStore::new(self.store.connection().clone(), group);
        self.wait(Table::<ClusterKind>::get(&store, &()))
    }

    fn has_our_lock(&self, group: ApiGroup) -> bool {
        matches!(self.information_of(group), Ok(Some(row)) if is_our_lock(&row))
    }

    /// Requires that the API group is the one that Calico uses. Where the cluster does not show
    /// that, only `--api-group` decides: a variable may have been set long before the migration.
    ///
    /// # Errors
    /// The group was left behind, or is in doubt and not named on the command line.
    pub(crate) fn require_known_group(&self, args: &ClusterArgs) -> Result<(), Error> {
        let group = self.store.group();
        let state = if group == ApiGroup::V1 {
            self.read_v1_state()?
        } else {
            self.read_v3_state(args.names_group())
        };
        let refusal = match write_permission(state, args.names_group())? {
            Permission::Allow => return Ok(()),
            Permission::Warn(doubt) => {
                self.warn_of(&doubt);
                return Ok(());
            }
            Permission::NeedsFlag(Doubt::BothLocked) => self.both_locked_refusal(args),
            Permission::NeedsFlag(Doubt::V3Unavailable) => format!(
                "{V3_UNAVAILABLE}. Try again later, or run `kubectl get datastoremigrations`. If \
                 Calico was never migrated, add --api-group {group}"
            ),
            Permission::LeftBehind => LEFT_BEHIND.into(),
        };
        Err(Error::Refused(refusal))
    }

    /// Reads the cluster information of v1, and the state of the migration unless v1 is ready.
    fn read_v1_state(&self) -> Result<GroupState, StoreError> {
        let information = match self.information_of(ApiGroup::V1) {
            Ok(Some(row)) if is_ready(&row) => return Ok(GroupState::Usable),
            Ok(row) => row,
            // Not every command needs this object.
            Err(StoreError::Forbidden(_) | StoreError::NotServed(_)) => {
                return Ok(GroupState::Usable);
            }
            Err(e) => return Err(e),
        };
        let migration = self.migration();
        if information.as_ref().is_some_and(is_our_lock) {
            return Ok(GroupState::V1LockedByUs(migration));
        }
        let calico = information.as_ref().map(Capabilities::of);
        Ok(GroupState::V1Locked {
            migration,
            can_migrate: calico.unwrap_or_default().can_migrate(),
        })
    }

    /// Reads the state of the migration, and the cluster information of v3 if only that can decide.
    fn read_v3_state(&self, is_named: bool) -> GroupState {
        let migration = self.migration();
        if migration.is_err()
            && !is_named
            && let Ok(Some(row)) = self.information_of(self.store.group())
            && is_ready(&row)
        {
            return GroupState::Usable;
        }
        GroupState::V3(migration)
    }

    /// Prints a warning about the named group, unless `ipamctl` has locked it.
    fn warn_of(&self, doubt: &Doubt) {
        let group = self.store.group();
        match doubt {
            Doubt::V3Unavailable => self.note_once(format!("warning: {V3_UNAVAILABLE}")),
            Doubt::BothLocked if self.has_our_lock(group) => {}
            Doubt::BothLocked => self.note_once(format!(
                "warning: both API groups are locked, and ipamctl did not lock {group}. Calico's \
                 migration may be running"
            )),
        }
    }

    /// Says which group to name while both are locked.
    fn both_locked_refusal(&self, args: &ClusterArgs) -> String {
        let v1 = ApiGroup::V1;
        let v3 = ApiGroup::V3;
        let advice = if self.has_our_lock(v1) {
            format!(", and ipamctl has locked {v1}. To use that group, add --api-group {v1}")
        } else {
            format!(
                ", so Calico's migration to {v3} may be running. Run `kubectl get \
                 datastoremigrations`. If the migration is complete, add --api-group {v3}"
            )
        };
        let variable = match args.api_group {
            Some(_) => " (CALICO_API_GROUP is not enough)",
            None => "",
        };
        format!("both API groups are locked{advice}{variable}")
    }

    /// Requires `--api-group` if a lock of v1 would turn this program and the operator to v3.
    ///
    /// # Errors
    /// v1 is ready, v3 has a cluster information too, and the command line names no group.
    pub(crate) fn require_group_to_lock(&self, args: &ClusterArgs) -> Result<(), Error> {
        if args.names_group() {
            return Ok(());
        }
        let state = match self.migration() {
            Ok(Some(Migration::BothReady)) => " and are unlocked",
            Ok(Some(Migration::NotStarted)) if self.information_of(ApiGroup::V3)?.is_some() => {
                ", and only projectcalico.org/v3 is locked"
            }
            _ => return Ok(()),
        };
        Err(Error::Refused(format!(
            "both API groups store IPAM objects{state}. Specify the group that Calico uses with \
             --api-group"
        )))
    }
}
