//! Whether a missing object counts as deleted, which requires that all objects of its kind are
//! known.

use super::Inventory;
use crate::facts::PodId;

/// Scope in which all pods are known, so that a missing pod certainly does not exist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Trust {
    /// All pods of the cluster are known.
    Full,
    /// Only the pods of this namespace are known completely.
    Namespace(String),
    /// The known pods may be incomplete.
    #[default]
    Nothing,
}

/// Kinds whose objects are known completely, so that a missing object certainly does not exist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Completeness {
    /// Scope in which all pods are known.
    pub pods: Trust,
    /// Whether all nodes are known.
    pub nodes: bool,
    /// Whether all virtual machines are known.
    pub vms: bool,
    /// Whether all virtual machine instances are known.
    pub vmis: bool,
    /// Whether all block affinities are known.
    pub affinities: bool,
    /// If `true`, an empty list of pods or nodes counts as incomplete, so it makes no address a
    /// leak. Every running cluster has pods and nodes, so such a list is probably wrong. This does
    /// not apply to VMs, because clusters without VMs are common.
    pub not_if_empty: bool,
}

/// Number of known pods and nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Population {
    pub(super) pods: usize,
    pub(super) nodes: usize,
}

/// Whether an object existed before an update, and whether it exists after it.
#[derive(Clone, Copy)]
pub(super) struct Existence {
    pub(super) before: bool,
    pub(super) after: bool,
}

/// Kinds whose complete list is empty although an allocation names an object of the kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EmptyKinds {
    /// Whether the list of pods is suspiciously empty.
    pub pods: bool,
    /// Whether the list of nodes is suspiciously empty.
    pub nodes: bool,
}

impl Inventory {
    /// Sets which kinds are known completely, and marks everything as changed.
    pub fn set_completeness(&mut self, completeness: Completeness) {
        self.completeness = completeness;
        self.mark_all();
    }

    /// Returns which kinds are known completely.
    pub fn completeness(&self) -> &Completeness {
        &self.completeness
    }

    /// Counts an object that was added or removed. The first and the last object of a kind may
    /// change every verdict, so they mark everything as changed.
    pub(super) fn update_population(
        &mut self,
        counter: impl Fn(&mut Population) -> &mut usize,
        exists: Existence,
    ) {
        let count = counter(&mut self.population);
        let was_empty = *count == 0;
        *count = (*count + usize::from(exists.after)).saturating_sub(usize::from(exists.before));
        let is_empty = *count == 0;
        if self.completeness.not_if_empty && is_empty != was_empty {
            self.mark_all();
        }
    }

    /// Returns whether a missing object of a kind proves that the object does not exist, given the
    /// number of known objects. Assumes that the kind is known completely.
    pub(super) fn absence_is_proof(&self, known: usize) -> bool {
        known > 0 || !self.completeness.not_if_empty
    }

    /// Returns which lists of pods and nodes are empty although an allocation names a pod or node.
    /// Such a list is probably wrong, so a missing object proves nothing.
    pub fn empty_kinds(&self) -> EmptyKinds {
        let pods = self.completeness.pods != Trust::Nothing
            && !self.absence_is_proof(self.population.pods);
        let nodes = self.completeness.nodes && !self.absence_is_proof(self.population.nodes);
        EmptyKinds {
            pods: pods && self.pod_slots.iter().any(|pod| !pod.allocs.is_empty()),
            nodes: nodes && self.node_slots.iter().any(|node| !node.touched.is_empty()),
        }
    }

    /// Returns whether this pod, if it is missing, certainly does not exist.
    pub(super) fn pod_trusted(&self, pod: PodId) -> bool {
        if !self.absence_is_proof(self.population.pods) {
            return false;
        }
        match &self.completeness.pods {
            Trust::Full => true,
            Trust::Nothing => false,
            Trust::Namespace(only) => {
                let (namespace, _) = self.pod_name(pod);
                namespace == only
            }
        }
    }
}
