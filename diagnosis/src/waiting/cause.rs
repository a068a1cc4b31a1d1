//! The causes for which a pod waits, other than a lack of free addresses.
//!
//! A [`Cause`] is a value. `wording` makes the sentences from it, and `steps` the suggested steps.

use std::cmp::Ordering;
use std::net::IpAddr;

use ipam::BlockCidr;
use ipam::Error;
use ipam::audit::OtherIpam;
use ipam::capacity::Shortage;
use ipam::pools::{Family, enabled, pool_for};
use ipam_accounting::Time;
use ipam_accounting::facts::{NodeId, PodId};
use ipam_objects::group::ApiGroup;
use ipam_objects::networks::networks_in_files;
use ipam_objects::pod_events::SandboxEvent;
use ipam_objects::requests::{ADDRESSES, InvalidAnnotation, NO_IPAM, PodRequest};

use super::Pod;
use super::stall::stalls;
use crate::message::{LOCKED, is_ipam_error, lacks_calico_node, other_network, refers_to_plugin};
use crate::naming::Unusable;
use crate::{Facts, Leak, ProblemKind, Requests};

/// Why a pod waits. Pods with equal causes form one group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    /// An annotation of the pod or of its namespace is invalid. `error` is that of its parser.
    InvalidAnnotation {
        namespace: String,
        of_namespace: bool,
        error: String,
    },
    /// Calico's plugin rejects this annotation, because it uses another IPAM.
    RejectedAnnotation { source: Source, key: &'static str },
    /// The node of the pod does not exist.
    NodeMissing(NodeId),
    /// IPAM has free addresses, but the node is not ready.
    NodeNotReady,
    /// IPAM has free addresses, but calico-node has not set up the node. Either the node lacks its
    /// tunnel, or only an Event shows that.
    NodeNotSetUp { lacks_tunnel: PerPod<bool> },
    /// calico-node has not completed a new installation.
    BeforeFirstPool,
    /// The pod does not get its address from Calico's IPAM. `refusal` is what the pod would meet if
    /// its node had just changed to Calico.
    OtherIpam {
        source: Source,
        refusal: Option<PerPod<NoAddress>>,
    },
    /// The sandbox of the pod has its address. `refusal` is what a new sandbox would meet.
    HoldsAddress {
        ip: PerPod<IpAddr>,
        refusal: Option<PerPod<NoAddress>>,
    },
    /// The pod gets the addresses of its virtual machine.
    HasAddressOfMachine,
    /// The address of the pod's virtual machine is in no enabled pool.
    MachineWithoutPool {
        ip: PerPod<IpAddr>,
        disabled_pool: Option<String>,
    },
    /// The handle of the pod's virtual machine still counts an address that was released, and Calico
    /// allows it only one of each family.
    MachineHandleLeft { handle: String },
    /// The pod requests an address that it cannot get.
    FixedAddress { ip: IpAddr, obstacle: FixedObstacle },
    /// The fixed address of the pod is still allocated to its own last sandbox. That allocation
    /// counts as in use for as long as the pod exists.
    OldSandbox(IpAddr),
    /// So many failed sandboxes still hold their addresses. `refusal` is what the next would meet.
    SandboxesLeft {
        /// Whether the next sandbox may find no free address, and none of theirs is a leak.
        is_deadlocked: bool,
        attempts: PerPod<usize>,
        refusal: PerPod<Option<NoAddress>>,
    },
    /// The plugin has met a lock, although the native v3 CRDs are not locked.
    ReadsLockedGroup,
    /// The pod gets no address on a secondary network, whose configuration lists these pools.
    OtherNetwork {
        network: String,
        pools: Option<Vec<String>>,
    },
    /// IPAM has free addresses now, but the last attempt failed in IPAM.
    EarlierIpamError,
    /// IPAM has free addresses, and a plugin fails with an error that is not recognised.
    UnknownError,
    /// IPAM has free addresses, and the error of the sandbox does not refer to the network.
    UnrelatedError,
    /// IPAM has free addresses, and no Event reports a failed sandbox.
    NoFailureReported,
    /// This Event keeps repeating. `refusal` is what a new sandbox would meet.
    Stalled {
        event: SandboxEvent,
        refusal: Option<PerPod<NoAddress>>,
    },
    /// IPAM has free addresses, and no Events were read.
    EventsUnread,
    /// It is unknown whether IPAM has an address for the pod.
    Uncertain(Uncertainty),
}

/// A detail in which the pods of one group may differ. Comparisons ignore it.
#[derive(Clone, Copy, Debug)]
pub(super) struct PerPod<T>(pub T);

impl<T> PartialEq for PerPod<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for PerPod<T> {}

impl<T> PartialOrd for PerPod<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> Ord for PerPod<T> {
    fn cmp(&self, _: &Self) -> Ordering {
        Ordering::Equal
    }
}

/// The IPAM that serves a pod instead of Calico's IPAM.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Source {
    pub name: &'static str,
    pub is_certain: bool,
}

/// Why a pod would get no address if no other pod were waiting.
#[derive(Clone, Debug)]
pub(super) enum NoAddress {
    UnusablePool(Unusable),
    Shortage(Shortage),
}

impl NoAddress {
    /// Returns whether a released address could help. It cannot if the pod has no usable pool.
    pub(super) fn is_lack_of_addresses(&self) -> bool {
        matches!(
            self,
            Self::Shortage(
                Shortage::Exhausted
                    | Shortage::StrictAffinity
                    | Shortage::Refused(Error::BlockLimit(_) | Error::AutoAllocateDisabled)
            )
        )
    }
}

/// What keeps a pod from the address that it requests.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FixedObstacle {
    /// The address goes to another waiting pod.
    Taken,
    /// The address is in its cooldown until this time.
    Cooling(Time),
    /// The address is in a cooldown, and this version of Calico never ends it.
    CoolingForGood,
    OutsidePools,
    /// The address is in this pool, which does not allow the use `Workload`.
    NotForWorkloads {
        pool: String,
    },
    /// Strict affinity keeps the addresses of this block from the node of the pod.
    ForeignBlock {
        block: BlockCidr,
        node: NodeId,
    },
    /// The library has refused the assignment with this error.
    Refused(String),
    /// The address is leaked, and can be released.
    Leaked {
        owner: Option<String>,
        leak: PerPod<Leak>,
    },
    /// The address is leaked on a node that is not ready.
    OnUnreadyNode {
        owner: Option<String>,
        node: NodeId,
        leak: PerPod<Leak>,
    },
    /// The pod that holds the address is terminating on this node, which is not ready.
    HolderOnUnreadyNode {
        holder: PodId,
        node: NodeId,
    },
    /// A pod of another workload has got the address without requesting it.
    HeldByChance {
        holder: PodId,
    },
    /// Any other owner of the allocation uses the address.
    InUse {
        owner: Option<String>,
    },
    /// A virtual machine keeps the address, whether it runs or not.
    OfMachine {
        owner: Option<String>,
    },
    /// The address is allocated, and either its use is uncertain or its release is forbidden.
    Allocated {
        owner: Option<String>,
    },
}

/// Why it is unknown whether IPAM has an address for a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Uncertainty {
    /// The pod bypasses IPAM, which the CNI configuration must permit.
    BypassesIpam,
    /// The dump lacks the objects of this kind.
    MissingKind(&'static str),
    /// The namespace of the pod was not read.
    Namespace,
    /// The result depends on the IPAM configuration, which is unknown.
    Config,
    /// The result depends on the version of Calico, which is unknown.
    Version,
    /// The result depends on the version or the configuration, and both are unknown.
    VersionAndConfig,
}

impl Cause {
    /// Returns the cause for a pod with an invalid annotation.
    pub(super) fn invalid_annotation(pod: &Pod<'_>, annotation: &InvalidAnnotation) -> Self {
        Self::InvalidAnnotation {
            namespace: pod.namespace.into(),
            of_namespace: annotation.of_namespace,
            error: annotation.to_string(),
        }
    }

    /// Returns the cause for a pod that does not get its address from Calico's IPAM.
    pub(super) fn other_ipam(
        facts: &Facts<'_>,
        pod: &Pod<'_>,
        other: OtherIpam,
        refusal: Option<NoAddress>,
    ) -> Self {
        let source = Source {
            name: other.name(),
            is_certain: other == OtherIpam::VirtualNode || facts.scope.assigner().is_some(),
        };
        let key = match pod.request {
            Ok(PodRequest::Fixed(_)) => Some(ADDRESSES),
            Ok(PodRequest::Unallocated(_)) => Some(NO_IPAM),
            Ok(PodRequest::Any { .. }) | Err(_) => None,
        };
        match key {
            Some(key) if other == OtherIpam::HostLocal => Self::RejectedAnnotation { source, key },
            _ => Self::OtherIpam {
                source,
                refusal: refusal.map(PerPod),
            },
        }
    }

    /// Returns the cause for the pod of a virtual machine that has these addresses.
    pub(super) fn of_machine(facts: &Facts<'_>, ips: &[IpAddr]) -> Self {
        let is_closed =
            |ip: &&IpAddr| pool_for(**ip, &enabled(facts.pools, Family::of_ip(**ip))).is_none();
        let Some(ip) = ips.iter().find(is_closed) else {
            return Self::HasAddressOfMachine;
        };
        let disabled_pool = facts
            .pools
            .iter()
            .filter(|row| row.value.disabled && !row.value.deleting)
            .find(|row| row.value.cidr.as_ref().is_ok_and(|cidr| cidr.contains(ip)))
            .map(|row| row.key.clone());
        Self::MachineWithoutPool {
            ip: PerPod(*ip),
            disabled_pool,
        }
    }

    /// Returns the cause for a pod that has got its addresses in the simulation. That does not clear
    /// IPAM unless the Events of the pod agree.
    pub(super) fn despite_room(facts: &Facts<'_>, requests: Requests<'_>, pod: &Pod<'_>) -> Self {
        if !requests.dump.namespaces.contains_key(pod.namespace) {
            return Self::Uncertain(Uncertainty::Namespace);
        }
        if facts.is_not_ready(pod.node) {
            return Self::NodeNotReady;
        }
        match pod.failure() {
            Some(error) => Self::of_failure(facts, requests, error),
            None if requests.events.is_some() => Self::NoFailureReported,
            None => Self::EventsUnread,
        }
    }

    /// Replaces a harmless cause if there is evidence that the pod gets no sandbox.
    pub(super) fn or_stall(self, facts: &Facts<'_>, pod: &Pod<'_>) -> Self {
        let stalls = stalls(facts, pod);
        let was_refused_last = pod.event.is_some_and(|event| {
            let mut removals = stalls.iter().filter(|s| s.kind == SandboxEvent::KillFailed);
            is_ipam_error(&event.message) && removals.all(|removal| removal.last < event.last)
        });
        // Deleting a pod frees no fixed address while the plugin cannot remove sandboxes.
        let is_unproven = matches!(self, Self::OldSandbox(_)) && !was_refused_last;
        if self.assess(facts, pod).needs_person && !is_unproven {
            return self;
        }
        let Some(event) = stalls.iter().map(|series| series.kind).max() else {
            return self;
        };
        let refusal = if let Self::HoldsAddress { refusal, .. } = self {
            refusal
        } else {
            None
        };
        Self::Stalled { event, refusal }
    }

    /// Returns what the error of a plugin says about a pod for which IPAM has addresses.
    fn of_failure(facts: &Facts<'_>, requests: Requests<'_>, error: &str) -> Self {
        let is_of_ipam = is_ipam_error(error);
        if is_of_ipam && error.contains(LOCKED) && facts.group == ApiGroup::V3 {
            Self::ReadsLockedGroup
        } else if is_of_ipam && let Some(network) = other_network(error) {
            let pools = networks_in_files(&requests.dump.requests)
                .configs
                .iter()
                .find(|config| config.name == network)
                .and_then(|config| config.pools.clone());
            Self::OtherNetwork {
                network: network.into(),
                pools,
            }
        } else if lacks_calico_node(error) {
            Self::NodeNotSetUp {
                lacks_tunnel: PerPod(false),
            }
        } else if is_of_ipam {
            Self::EarlierIpamError
        } else if refers_to_plugin(error) {
            Self::UnknownError
        } else {
            Self::UnrelatedError
        }
    }

    /// Returns the kind of its problem.
    pub(super) fn kind(&self) -> ProblemKind {
        match self {
            Self::InvalidAnnotation { .. } | Self::RejectedAnnotation { .. } => {
                ProblemKind::InvalidAnnotation
            }
            Self::NodeMissing(_) => ProblemKind::NodeMissing,
            Self::NodeNotReady => ProblemKind::WaitsForNode,
            Self::NodeNotSetUp { .. } | Self::BeforeFirstPool => ProblemKind::WaitsForCalicoNode,
            Self::OtherIpam { .. } => ProblemKind::WaitsForOtherPlugin,
            Self::HoldsAddress { .. } | Self::HasAddressOfMachine => ProblemKind::WaitsWithAddress,
            Self::MachineWithoutPool { .. } => ProblemKind::VmWithoutPool,
            Self::MachineHandleLeft { .. } => ProblemKind::VmHandleLeft,
            Self::FixedAddress { .. } => ProblemKind::FixedAddress,
            Self::OldSandbox(_) => ProblemKind::OldSandbox,
            Self::SandboxesLeft { .. } | Self::UnknownError => ProblemKind::SandboxFails,
            Self::ReadsLockedGroup => ProblemKind::ReadsLockedGroup,
            Self::OtherNetwork { .. } => ProblemKind::OtherNetwork,
            Self::EarlierIpamError => ProblemKind::IpamErrorDespiteRoom,
            Self::Stalled { .. } => ProblemKind::SandboxFails,
            Self::NoFailureReported | Self::UnrelatedError => ProblemKind::WaitsElsewhere,
            Self::EventsUnread | Self::Uncertain(_) => ProblemKind::WaitsUnexplained,
        }
    }

    /// Returns what this cause means for a pod.
    pub(super) fn assess(&self, facts: &Facts<'_>, pod: &Pod<'_>) -> Assessment {
        let refused = Assessment {
            is_shortage: true,
            has_room: false,
            needs_person: true,
        };
        let unexplained = Assessment {
            is_shortage: false,
            ..refused
        };
        // A cause outside of IPAM is harmless only if the network does not fail.
        let elsewhere = Assessment {
            needs_person: pod.is_failing(),
            ..unexplained
        };
        match self {
            Self::Uncertain(_) if facts.requests.is_some_and(|r| r.events.is_some()) => elsewhere,
            Self::InvalidAnnotation { .. }
            | Self::RejectedAnnotation { .. }
            | Self::NodeMissing(_)
            | Self::MachineWithoutPool { .. }
            | Self::MachineHandleLeft { .. }
            | Self::FixedAddress { .. }
            | Self::OldSandbox(_) => refused,
            Self::SandboxesLeft {
                refusal: PerPod(refusal),
                ..
            } => Assessment {
                is_shortage: refusal.is_some(),
                ..refused
            },
            Self::NodeNotSetUp {
                lacks_tunnel: PerPod(true),
            }
            | Self::BeforeFirstPool
            | Self::Uncertain(_) => unexplained,
            Self::Stalled { refusal, .. } => Assessment {
                is_shortage: refusal.is_some(),
                ..unexplained
            },
            Self::EventsUnread => Assessment {
                has_room: true,
                ..unexplained
            },
            Self::OtherIpam { refusal, .. } | Self::HoldsAddress { refusal, .. } => Assessment {
                is_shortage: refusal.is_some(),
                ..elsewhere
            },
            Self::NodeNotReady | Self::NoFailureReported => Assessment {
                has_room: pod.failure().is_none(),
                ..elsewhere
            },
            Self::NodeNotSetUp {
                lacks_tunnel: PerPod(false),
            }
            | Self::HasAddressOfMachine
            | Self::ReadsLockedGroup
            | Self::OtherNetwork { .. }
            | Self::EarlierIpamError
            | Self::UnrelatedError
            | Self::UnknownError => elsewhere,
        }
    }
}

/// What a cause means for a pod.
#[derive(Clone, Copy, Debug)]
pub(super) struct Assessment {
    /// Whether IPAM has no address for the pod, or refuses its request.
    pub is_shortage: bool,
    /// Whether IPAM has addresses for the pod, and nothing that was read contradicts that.
    pub has_room: bool,
    /// Whether IPAM or Calico is at fault, or may be.
    pub needs_person: bool,
}
