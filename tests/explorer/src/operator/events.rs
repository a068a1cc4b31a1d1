//! Changes of the cluster that the operator does not cause.

use crate::gate::{OBJECTS, RowSet};

/// Number of a pod. Pods from [`STEADY`] on run all the time.
pub type Pod = u8;
/// Name of a node. Node `a` exists all the time.
pub type Node = char;

/// First pod that never ends.
pub(super) const STEADY: Pod = 7;

/// A change of the cluster that the operator does not cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    /// A pod starts on a node, and the CNI plugin assigns an address to it.
    Start(Pod, Node),
    /// As `Start`, with the handle of the pod's last sandbox, whose addresses are released first.
    StartAgain(Pod, Node),
    /// The status of a pod shows its last address.
    Report(Pod),
    /// A pod ends, and the plugin releases its addresses.
    End(Pod),
    /// A pod ends, but its addresses are not released.
    Lose(Pod),
    /// A pod is deleted by force: its object disappears while its containers still run.
    Force(Pod),
    /// The containers of a pod that was deleted by force end. Its addresses are not released.
    Stop(Pod),
    /// Another client releases the addresses of a pod that has ended.
    Release(Pod),
    /// A node registers.
    Join(Node),
    /// The kubelet of a node falls silent, and the node is marked as not ready. Its containers go on
    /// running, whatever happens to their pods.
    Silence(Node),
    /// A silent kubelet works again, and its node is ready.
    Return(Node),
    /// The machine of a silent kubelet is switched off, and its node is tainted as out of service.
    Fence(Node),
    /// A node without running pods is deleted.
    Depart(Node),
    /// A pod starts and reports the addresses that are still allocated to another pod, which has
    /// ended.
    Adopt(Pod, Pod),
    /// Addresses of the namespace must not be released any more.
    ExcludeNamespace,
    /// Addresses of a node must not be released any more.
    ExcludeNode(Node),
    /// The objects of most pods disappear by mistake, while the containers still run.
    VanishPods,
    /// The objects of all nodes but `a` disappear by mistake, with those of their pods, while the
    /// containers still run.
    VanishNodes,
    /// The objects that have disappeared by mistake return.
    Restore,
}

impl Event {
    /// Returns what the event reads or changes. It commutes with a request for anything else.
    pub(super) fn rows(self) -> RowSet {
        match self {
            Self::Start(..)
            | Self::StartAgain(..)
            | Self::End(_)
            | Self::Adopt(..)
            | Self::ExcludeNamespace => RowSet::MAX,
            Self::Release(_) => !OBJECTS,
            _ => OBJECTS,
        }
    }

    /// Returns whether the watches show the event at once. The operator cannot react to it in any
    /// other way, because no recheck reads what has changed.
    pub(super) fn is_seen_at_once(self) -> bool {
        matches!(self, Self::Adopt(..) | Self::ExcludeNamespace)
    }
}
