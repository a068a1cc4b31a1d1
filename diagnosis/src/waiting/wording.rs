//! The sentences for each [`Cause`].

use std::fmt;
use std::net::IpAddr;

use ipam_objects::pod_events::SandboxEvent;
use ipam_objects::requests::NO_IPAM;
use ipam_objects::text::to_rfc3339;

use super::Pod;
use super::cause::{Cause, FixedObstacle, NoAddress, PerPod, Source, Uncertainty};
use super::fixed::block_with_owner;
use crate::Facts;

const FREE: &str = "IPAM has free addresses for the pod";

/// What a diagnosis cannot see, although it decides whether a pod gets an address.
const UNSEEN: &str =
    "the node's CNI configuration could not be checked, and may specify other pools or IP families";

/// A cause in words.
pub(super) struct Wording {
    /// The cause in words that fit all pods of its group.
    pub summary: String,
    /// The cause in words about one pod. JSON shows it as the field `reason`.
    pub reason: String,
    pub evidence: Vec<String>,
}

impl Wording {
    fn new(summary: impl Into<String>, reason: impl Into<String>) -> Self {
        Self {
            summary: summary.into(),
            reason: reason.into(),
            evidence: Vec::new(),
        }
    }

    /// Returns the wording of a cause that is the same for a pod and for its group.
    fn alike(text: impl Into<String>) -> Self {
        let text = text.into();
        Self::new(text.clone(), text)
    }

    fn with_unseen_configuration(mut self) -> Self {
        self.evidence.push(UNSEEN.into());
        self
    }

    /// Adds the sentence `consequence` if there is a refusal. Only the pod's reason gives the
    /// details of the refusal, because they may differ within a group.
    fn with_refusal(self, consequence: &str, refusal: Option<&PerPod<NoAddress>>) -> Self {
        match refusal {
            Some(PerPod(refusal)) => Self {
                summary: format!("{}. {consequence}", self.summary),
                reason: format!("{}. {consequence} ({refusal})", self.reason),
                ..self
            },
            None => self,
        }
    }
}

impl Cause {
    /// Returns the sentences for a pod that has this cause.
    pub(super) fn wording(&self, facts: &Facts<'_>, pod: &Pod<'_>) -> Wording {
        let node = facts.cache.node_text(pod.node);
        match self {
            Self::InvalidAnnotation {
                namespace, error, ..
            } => Wording::new(format!("in namespace {namespace}, {error}"), error),
            Self::RejectedAnnotation { source, key } => Wording::alike(format!(
                "{source}, so the Calico CNI plugin rejects the annotation {key}"
            )),
            Self::NodeMissing(_) => Wording::alike(format!("node {node} does not exist")),
            Self::NodeNotReady => Wording::new(
                "the pod's node is not ready",
                format!("{FREE}, but node {node} is not ready"),
            ),
            Self::NodeNotSetUp { .. } => {
                Wording::alike("IPAM has free addresses, but calico-node has not set up the node")
            }
            Self::BeforeFirstPool => {
                Wording::alike("calico-node has not started on the node, and there is no pool yet")
            }
            Self::OtherIpam { source, refusal } => Wording::alike(source.to_string()).with_refusal(
                "This is inferred from the running pods. If the node does use Calico IPAM, the pod \
                 cannot get an address",
                refusal.as_ref(),
            ),
            Self::HoldsAddress {
                ip: PerPod(ip),
                refusal,
            } => Wording::new(
                "IPAM has already assigned an address, so a later stage of pod startup is failing \
                 or stuck",
                format!(
                    "IPAM has already assigned {ip} to the pod, so a later stage of pod startup is \
                     failing or stuck"
                ),
            )
            .with_refusal(
                "If the sandbox has to be recreated, the pod will not get an address",
                refusal.as_ref(),
            ),
            Self::HasAddressOfMachine => Wording::alike(
                "the pod reuses the address of its virtual machine, so it is waiting for something \
                 else",
            ),
            Self::MachineWithoutPool {
                ip: PerPod(ip),
                disabled_pool,
            } => machine_without_pool(*ip, disabled_pool.as_deref()),
            Self::MachineHandleLeft { handle } => Wording::alike(format!(
                "the virtual machine gets no address, because its handle {handle} still counts one \
                 that was released"
            )),
            Self::FixedAddress { ip, obstacle } => Wording::alike(format!(
                "the pod requests address {ip}, which {}",
                obstacle.clause(facts)
            )),
            Self::OldSandbox(ip) => Wording::alike(format!(
                "the pod's fixed address {ip} is still allocated to an earlier sandbox, so every \
                 new sandbox fails"
            )),
            Self::SandboxesLeft {
                attempts: PerPod(attempts),
                refusal: PerPod(refusal),
                ..
            } => sandboxes_left(*attempts, refusal.as_ref()),
            Self::ReadsLockedGroup => Wording::alike(
                "the CNI plugin reported a locked datastore. Unless the datastore was just \
                 unlocked, the node is still using the locked crd.projectcalico.org/v1 API",
            ),
            Self::OtherNetwork { network, pools } => other_network(network, pools.as_deref()),
            Self::EarlierIpamError => Wording::alike(
                "the last attempt failed with an IPAM error, but IPAM has free addresses now",
            )
            .with_unseen_configuration(),
            Self::UnknownError => {
                Wording::alike("the network plugin fails, although IPAM has free addresses")
            }
            Self::UnrelatedError => Wording::alike(
                "IPAM has free addresses, and the sandbox error does not refer to the network",
            ),
            Self::NoFailureReported => Wording::new(
                "IPAM has free addresses, and no Event reports a failed sandbox",
                format!("{FREE}, and no Event reports a failed sandbox"),
            )
            .with_unseen_configuration(),
            Self::Stalled { event, refusal } => stalled(*event).with_refusal(
                "A new sandbox would not get an address either",
                refusal.as_ref(),
            ),
            Self::EventsUnread => Wording::new(
                "IPAM has free addresses. No Events were read, so the cause is unknown",
                format!("{FREE}. No Events were read, so the cause is unknown"),
            )
            .with_unseen_configuration(),
            Self::Uncertain(uncertainty) => Wording::alike(uncertainty.to_string()),
        }
    }
}

fn stalled(event: SandboxEvent) -> Wording {
    let symptom = match event {
        SandboxEvent::SandboxChanged => "the Event SandboxChanged keeps repeating",
        SandboxEvent::SandboxFailed => "sandbox creation keeps timing out",
        SandboxEvent::KillFailed => "the network plugin cannot remove the pod's last sandbox",
    };
    Wording::alike(format!("{symptom}. The cause is unknown or outside IPAM"))
}

fn machine_without_pool(ip: IpAddr, disabled_pool: Option<&str>) -> Wording {
    let place = match disabled_pool {
        Some(pool) => format!("in the disabled pool {pool}"),
        None => "not in any enabled pool".into(),
    };
    Wording::new(
        format!("a virtual machine has a persistent address that is {place}"),
        format!("the pod's virtual machine has the persistent address {ip}, which is {place}"),
    )
}

fn sandboxes_left(attempts: usize, refusal: Option<&NoAddress>) -> Wording {
    let fails = format!(
        "sandbox creation fails repeatedly, and {attempts} of the pod's sandboxes still have \
         addresses allocated"
    );
    let reason = match refusal {
        Some(refusal) => format!("{fails}. The next attempt will not get an address ({refusal})"),
        None => fails,
    };
    Wording::new(
        "pod sandboxes fail repeatedly, and each failed attempt keeps its address",
        reason,
    )
}

fn other_network(network: &str, pools: Option<&[String]>) -> Wording {
    let source = pools.map_or_else(String::new, |pools| {
        format!(" from pool {}", pools.join(", "))
    });
    Wording::alike(format!(
        "the IPAM plugin for network \"{network}\" did not assign an address{source}"
    ))
}

impl FixedObstacle {
    /// Returns the obstacle as a clause that follows the address and "which".
    fn clause(&self, facts: &Facts<'_>) -> String {
        let cache = facts.cache;
        let name =
            |owner: &Option<String>| owner.clone().unwrap_or_else(|| "an unknown owner".into());
        match self {
            Self::Taken => "will be assigned to another waiting pod".into(),
            Self::Cooling(end) => format!("is in its cooldown until {}", to_rfc3339(*end)),
            Self::CoolingForGood => {
                "is in a cooldown that this version of Calico never ends".into()
            }
            Self::OutsidePools => "is not in any enabled pool".into(),
            Self::ForeignBlock { block, node } => format!(
                "is in block {}. Strict affinity prevents node {} from using that block",
                block_with_owner(cache, *block),
                cache.node_text(*node)
            ),
            Self::Refused(error) => format!("cannot be assigned ({error})"),
            Self::Leaked { owner, .. } => {
                format!("is leaked and still allocated to {}", name(owner))
            }
            Self::OnUnreadyNode { owner, node, .. } => format!(
                "may still be in use by {}, because node {} is not ready",
                name(owner),
                cache.node_text(*node)
            ),
            Self::HolderOnUnreadyNode { holder, node } => format!(
                "is allocated to {}. That pod cannot finish terminating, because node {} is not \
                 ready",
                cache.pod_text(*holder),
                cache.node_text(*node)
            ),
            Self::HeldByChance { holder } => format!(
                "is allocated to {}. That pod did not request the address",
                cache.pod_text(*holder)
            ),
            Self::NotForWorkloads { pool } => {
                format!("is in pool {pool}. That pool does not list Workload in its allowedUses")
            }
            Self::InUse { owner } | Self::OfMachine { owner } | Self::Allocated { owner } => {
                format!("is allocated to {}", name(owner))
            }
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let gets = if self.is_certain {
            "gets"
        } else {
            "seems to get"
        };
        let name = self.name;
        write!(
            f,
            "the pod {gets} its address from {name}, not from Calico IPAM"
        )
    }
}

impl fmt::Display for NoAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnusablePool(unusable) => write!(f, "pool {} {}", unusable.entry, unusable.why),
            Self::Shortage(shortage) => write!(f, "{shortage}"),
        }
    }
}

impl fmt::Display for Uncertainty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let depends = "whether IPAM has an address for the pod depends on";
        match self {
            Self::BypassesIpam => write!(
                f,
                "the pod bypasses IPAM with the annotation {NO_IPAM}, which works only if the CNI \
                 configuration enables feature_control.ip_addrs_no_ipam"
            ),
            Self::MissingKind(kind) => write!(
                f,
                "{kind} objects are missing from the dump, so it is unknown whether IPAM has a \
                 free address"
            ),
            Self::Namespace => write!(
                f,
                "{FREE}, but the pod's Namespace object was not read. Its labels or annotations \
                 may restrict the pod to other pools"
            ),
            Self::Config => write!(f, "{depends} the IPAM configuration, which is unknown"),
            Self::Version => write!(f, "{depends} the Calico version, which is unknown"),
            Self::VersionAndConfig => write!(
                f,
                "{depends} the Calico version and the IPAM configuration, which are unknown"
            ),
        }
    }
}
