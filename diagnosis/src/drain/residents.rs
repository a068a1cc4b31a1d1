//! Everything that holds, reports or requests an address of a pool, grouped by workload.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam_accounting::facts::{NodeId, PodFacts};
use ipam_objects::requests::PodGroup;
use ipam_objects::workloads::{Template, Workload};
use schemars::JsonSchema;
use serde::Serialize;

use super::pool::Edits;
use crate::rollout::DataWorkloads;
pub(super) use crate::rollout::rolls;

mod search;
mod secondary;

/// The action that moves a user of the pool to another pool. The values are in the order of the
/// steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Remedy {
    /// The pods or tunnels are on nodes that are not ready.
    NodeNotReady,
    /// A CNI configuration lists the pool.
    CniConfiguration,
    /// An annotation requests a specific address in the pool.
    FixedAddress,
    /// A pod annotation requests the pool, and does not come from an editable pod template.
    PodAnnotation,
    /// An annotation is invalid or requests another pool that is not enabled, so a replacement pod
    /// would not start.
    InvalidAnnotation,
    /// The address belongs to a secondary network, whose configuration may list the pool.
    SecondaryNetwork,
    /// A Service annotation requests the pool or one of its addresses.
    ServiceAnnotation,
    /// A namespace annotation requests the pool.
    NamespaceAnnotation,
    /// An annotation in the workload's pod template requests the pool.
    TemplateAnnotation,
    /// A rolling restart moves the pods.
    Restart,
    /// The pods keep data, or their controller has no known rolling restart. They must be replaced
    /// one at a time, as the application requires.
    DeletePods,
    /// The pods stop when their Job finishes.
    Job,
    /// The pods are being deleted.
    Terminating,
    /// Nothing would replace the pod.
    NoController,
    /// The dump does not identify the pod's controller.
    UnknownController,
    /// The kubelet runs the pod from a file.
    StaticPod,
    /// The address belongs to a virtual machine.
    VirtualMachine,
    /// The address belongs to a Service.
    LoadBalancer,
    /// The addresses are tunnel addresses of nodes.
    Tunnel,
    /// Windows nodes keep the addresses in their blocks.
    WindowsBlock,
    /// The addresses are leaked.
    Leaked,
    /// The addresses are leaked, but something prevents their release.
    Kept,
    /// It is uncertain what uses the addresses.
    Unknown,
}

impl Remedy {
    /// Returns whether a new pod would hang once the pool is disabled, so that no command may
    /// replace the pods.
    pub(super) fn forbids_restart(self) -> bool {
        (Self::FixedAddress..=Self::SecondaryNetwork).contains(&self)
    }

    /// Returns whether the step tells the user to replace the pods of a workload, without a command.
    pub(super) fn is_replacement_by_hand(self) -> bool {
        matches!(
            self,
            Self::PodAnnotation | Self::SecondaryNetwork | Self::DeletePods
        )
    }

    /// Returns whether the user has to replace pods for the remedy, with or without a workload.
    /// Virtual machines have their own runbook.
    pub(super) fn leaves_replacement_to_user(self) -> bool {
        self.forbids_restart()
            || matches!(
                self,
                Self::DeletePods | Self::NoController | Self::StaticPod
            )
    }

    /// Returns whether the remedy ends pods, and relies on new ones to start.
    pub(super) fn replaces_pods(self) -> bool {
        matches!(
            self,
            Self::TemplateAnnotation
                | Self::Restart
                | Self::DeletePods
                | Self::NoController
                | Self::StaticPod
                | Self::VirtualMachine
        )
    }
}

/// Something that holds, reports or requests addresses of a pool.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Resident {
    /// Kind of the workload or other object; `Node` for nodes, and empty for addresses without an
    /// owner.
    pub kind: String,
    /// Namespace of the object.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    /// Name of the object; missing if the entry covers several objects.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The action that moves the object out of the pool.
    pub remedy: Remedy,
    /// Its addresses in the pool; none if it only requests the pool.
    pub addresses: BTreeSet<IpAddr>,
    /// Names of its pods, or of the nodes.
    pub members: BTreeSet<String>,
    #[serde(skip)]
    pub(super) workload: Option<Workload>,
    /// The changes that its annotations need.
    #[serde(skip)]
    pub(super) edits: Edits,
    /// Whether it has the name or the CIDR of the pool in a list.
    #[serde(skip)]
    pub(super) names_pool: bool,
}

/// The templates of workloads that request pools or addresses.
pub struct Templates {
    /// Those that were read.
    pub known: Vec<Template>,
    /// Whether there are no others.
    pub are_all: bool,
    /// Why others may name the pool, unless the user has stated that none does.
    pub doubt: Option<String>,
}

/// The addresses that other pools have to supply.
#[derive(Default)]
pub(super) struct Moves<'a> {
    /// Numbers of pods, by node.
    pub pods: BTreeMap<(NodeId, &'a PodGroup), usize>,
    /// Nodes on which one of these pods has both families.
    pub dual_stack: BTreeSet<NodeId>,
    /// Tunnels, by node and type.
    pub tunnels: BTreeSet<(NodeId, usize)>,
    pub load_balancers: usize,
}

impl<'a> Moves<'a> {
    fn add_pod(&mut self, group: &'a PodGroup, pod: &PodFacts) {
        let Some(node) = pod.node else { return };
        *self.pods.entry((node, group)).or_default() += 1;
        let primary = || pod.ips.iter().take(pod.primary.into());
        if primary().any(IpAddr::is_ipv4) && primary().any(IpAddr::is_ipv6) {
            self.dual_stack.insert(node);
        }
    }
}

/// A workload with its namespace.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WorkloadName<'a> {
    pub namespace: &'a str,
    pub workload: &'a Workload,
}

/// All users of a pool.
pub(super) struct Residents<'a> {
    /// Sorted by remedy, namespace, kind and name.
    pub all: Vec<Resident>,
    /// Number of their addresses.
    pub addresses: usize,
    pub moves: Moves<'a>,
    /// Workloads whose rollout would wait for pods on nodes that are not ready, with these nodes.
    pub stalled: BTreeMap<WorkloadName<'a>, BTreeSet<&'a str>>,
    pub data_workloads: DataWorkloads<'a>,
}
