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
pub(crate) enum Readiness {
    /// There is no cluster information.
    #[default]
    Missing,
    Ready,
    Locked,
}

impl Readiness {
    /// Reads a cluster information. Calico ignores objects of another name than `default`.
    pub(crate) fn of(object: &Value) -> Self {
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
    pub(crate) fn of(v1: Readiness, v3: Readiness) -> Self {
        match (v1, v3) {
            (Readiness::Ready, Readiness::Ready) => Self::BothReady,
            (Readiness::Ready, _) | (_, Readiness::Missing) => Self::NotStarted,
            (_, Readiness::Locked) => Self::BothLocked,
            (_, Readiness::Ready) => Self::Finished,
        }
    }

    /// Returns the API group whose objects count.
    pub fn group(self) -> ApiGroup {
        match self {
            Self::NotStarted | Self::BothReady | Self::Unknown => ApiGroup::V1,
            Self::BothLocked | Self::Finished => ApiGroup::V3,
        }
    }
}
