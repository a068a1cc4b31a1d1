//! Keeps writes out of the API group that Calico does not use, during and after its migration.

use ipam::model::ClusterKind;
use ipam::{Row, StoreError, Table};
use ipam_client::KubeStore;
use ipam_client::discovery::migration;
use ipam_objects::ApiGroup;
use ipam_objects::capabilities::Capabilities;
use ipam_objects::migration::Migration;
use ipam_objects::wire::ClusterDetails;

use super::ClusterClient;
use crate::Error;
use crate::args::ClusterArgs;

/// Why v1 must stay locked, and what to do instead.
pub(crate) const LEFT_BEHIND: &str = "Calico's migration to projectcalico.org/v3 leaves \
    crd.projectcalico.org/v1 locked on purpose, because nodes could otherwise assign an address \
    twice: use --api-group projectcalico.org/v3";

/// Returns whether `ipamctl lock` has locked the datastore.
pub(crate) fn is_our_lock(information: &Row<ClusterKind>) -> bool {
    information.value.ready == Some(false) && ClusterDetails::of(information).lock_reason.is_some()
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
        if group == ApiGroup::V1 {
            return self.require_current_v1(args);
        }
        match self.migration() {
            Ok(Some(Migration::BothLocked)) => self.require_choice(args),
            // A user who names the group may have no access to the other one.
            Err(_) if args.names_group() => Ok(()),
            Err(e) => match self.information_of(group) {
                Ok(Some(row)) if row.value.ready != Some(false) => Ok(()),
                _ => Err(e),
            },
            Ok(_) => Ok(()),
        }
    }

    fn require_current_v1(&self, args: &ClusterArgs) -> Result<(), Error> {
        let v1 = ApiGroup::V1;
        let v3 = ApiGroup::V3;
        let information = match self.information_of(v1) {
            Ok(Some(row)) if row.value.ready != Some(false) => return Ok(()),
            Ok(row) => row,
            // Not every command needs this object.
            Err(StoreError::Forbidden(_) | StoreError::NotServed(_)) => return Ok(()),
            Err(e) => return Err(e.into()),
        };
        let is_ours = information.as_ref().is_some_and(is_our_lock);
        let calico = information.as_ref().map(Capabilities::of);
        match self.migration() {
            Ok(Some(Migration::BothLocked)) if is_ours => self.require_choice(args),
            _ if is_ours => Ok(()),
            Ok(Some(state)) if state.group() == v3 => Err(Error::Refused(LEFT_BEHIND.into())),
            _ if !calico.unwrap_or_default().can_migrate() => Ok(()),
            Ok(Some(Migration::Unknown)) => {
                let doubt = format!(
                    "{v3} is unavailable, so it is unknown whether Calico's migration has locked \
                     {v1} on purpose"
                );
                if !args.names_group() {
                    return Err(Error::Refused(format!(
                        "{doubt}: try again later, or check `kubectl get datastoremigrations`, and \
                         if Calico was never migrated, add --api-group {v1}"
                    )));
                }
                self.note_once(format!("warning: {doubt}"));
                Ok(())
            }
            state => state.map(drop),
        }
    }

    /// Requires `--api-group` while both groups are locked.
    fn require_choice(&self, args: &ClusterArgs) -> Result<(), Error> {
        let group = self.store.group();
        let v1 = ApiGroup::V1;
        let v3 = ApiGroup::V3;
        if args.names_group() {
            if !self.has_our_lock(group) {
                self.note_once(format!(
                    "warning: both API groups are locked, and the lock of {group} is not from \
                     ipamctl: Calico's migration may be running"
                ));
            }
            return Ok(());
        }
        let advice = if self.has_our_lock(v1) {
            format!(", and ipamctl has locked {v1}: to use that group, add --api-group {v1}")
        } else {
            format!(
                ", so Calico's migration to {v3} may be running: check `kubectl get \
             datastoremigrations`, and if it is complete, add --api-group {v3}"
            )
        };
        let variable = match args.api_group {
            Some(_) => " (CALICO_API_GROUP is not enough)",
            None => "",
        };
        Err(Error::Refused(format!(
            "both API groups are locked{advice}{variable}"
        )))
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
            "both API groups store IPAM objects{state}: name the one that Calico uses with \
             --api-group"
        )))
    }
}
