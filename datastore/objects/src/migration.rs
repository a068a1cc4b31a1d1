//! Calico's migration from `crd.projectcalico.org/v1` to CRDs of `projectcalico.org/v3`, during and
//! after which both groups store IPAM objects.
//!
//! The migration locks both groups, copies all objects, and unlocks v3 only. Nodes that have not
//! been restarted yet still read v1, so the lock keeps them from assigning addresses that v3 does
//! not know of. The frozen copy stays until the `DatastoreMigration` is deleted.

use serde_json::Value;

use crate::group::ApiGroup;

/// What the cluster information of one API group says.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Readiness {
    /// There is no cluster information.
    #[default]
    Missing,
    /// The datastore may be used.
    Ready,
    /// The datastore is locked.
    Locked,
}

impl Readiness {
    /// Reads a cluster information. Calico ignores objects of another name than `default`.
    pub fn read(object: &Value) -> Self {
        match object["spec"]["datastoreReady"].as_bool() {
            _ if object["metadata"]["name"] != "default" => Self::Missing,
            Some(false) => Self::Locked,
            _ => Self::Ready,
        }
    }
}

/// State of a cluster in which both API groups store IPAM objects, or may do so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Migration {
    /// v3 has no cluster information, or is locked while v1 is ready. Calico uses v1.
    NotStarted,
    /// Both groups are ready. v1 counts as the one in use.
    BothReady,
    /// Neither group is ready: the migration is running, or v3 was locked after it.
    BothLocked,
    /// Calico uses v3, and v1 must stay locked.
    Finished,
    /// v1 is not ready, and v3 is unavailable: it may be Calico's API server, or store the objects.
    Unknown,
}

impl Migration {
    /// Returns the API group whose objects count.
    pub fn group(self) -> ApiGroup {
        match self {
            Self::NotStarted | Self::BothReady | Self::Unknown => ApiGroup::V1,
            Self::BothLocked | Self::Finished => ApiGroup::V3,
        }
    }
}

/// Returns the state that the cluster information of the two groups shows.
pub fn migration_state(v1: Readiness, v3: Readiness) -> Migration {
    match (v1, v3) {
        (Readiness::Ready, Readiness::Ready) => Migration::BothReady,
        (Readiness::Ready, _) | (_, Readiness::Missing) => Migration::NotStarted,
        (_, Readiness::Locked) => Migration::BothLocked,
        (_, Readiness::Ready) => Migration::Finished,
    }
}
