//! The sentences for each [`Cause`].

use std::fmt;
use std::net::IpAddr;

use ipam_objects::requests::NO_IPAM;

use super::Pod;
use super::cause::{Cause, FixedObstacle, NoAddress, PerPod, Source, Uncertainty};
use super::fixed::block_with_owner;
use super::stall::{MAX_WAIT, Stall};
use crate::Facts;

const FREE: &str = "IPAM has free addresses for the pod";

/// What a diagnosis cannot see, although it decides whether a pod gets an address.
const UNSEEN: &str =
    "the node's CNI configuration could not be checked, and may specify other pools or IP families";

/// A cause in words.
pub(super) struct Wording {
    /// The cause in words that fit all pods of its group.
    pub summary: String,
    /// The cause in words about one pod. Scripts may compare it, as the JSON field `reason`.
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

    /// Adds the refusal, if any, that the pod meets under a condition. The group gets the sentence
    /// `summary` instead.
    fn with_refusal(
        self,
        summary: &str,
        condition: &str,
        refusal: Option<&PerPod<NoAddress>>,
    ) -> Self {
        match refusal {
            Some(PerPod(refusal)) => Self {
                summary: format!("{}. {summary}", self.summary),
                reason: format!("{}; {condition}: {refusal}", self.reason),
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
                "{source}, so Calico's plugin rejects the annotation {key}"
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
                "that is inferred from the running pods, and if the node uses Calico's IPAM, the \
                 pod gets no address",
                refusal.as_ref(),
            ),
            Self::HoldsAddress {
                ip: PerPod(ip),
                refusal,
            } => Wording::new(
                "IPAM has already assigned an address, so a later stage of pod startup is failing \
                 or stuck",
                format!("IPAM has given the pod {ip}, so a later step of its start fails or hangs"),
            )
            .with_refusal(
                "If the sandbox has to be recreated, the pod will not get an address",
                "if its sandbox must be created again, the pod gets no address",
                refusal.as_ref(),
            ),
            Self::HasAddressOfMachine => Wording::new(
                "the pod reuses the address of its virtual machine, so it is waiting for something \
                 else",
                "the pod gets the address of its virtual machine, so it waits for something else",
            ),
            Self::MachineWithoutPool {
                ip: PerPod(ip),
                disabled_pool,
            } => machine_without_pool(*ip, disabled_pool.as_deref()),
            Self::FixedAddress { ip, obstacle } => Wording::alike(format!(
                "the pod requests address {ip}, which {}",
                obstacle.clause(facts)
            )),
            Self::OldSandbox(ip) => Wording::new(
                format!(
                    "the pod's fixed address {ip} is still allocated to an earlier sandbox, so \
                     every new sandbox fails"
                ),
                format!(
                    "an earlier sandbox of the pod still holds its fixed address {ip}, so each new \
                     one is refused"
                ),
            ),
            Self::SandboxesLeft {
                attempts: PerPod(attempts),
                refusal: PerPod(refusal),
            } => sandboxes_left(*attempts, refusal.as_ref()),
            Self::ReadsLockedGroup => Wording::new(
                "the CNI plugin reported a locked datastore. Unless the datastore was just \
                 unlocked, the node is still using the locked crd.projectcalico.org/v1 API",
                "the plugin has met a lock, so unless one was just lifted, the node still reads \
                 the locked crd.projectcalico.org/v1",
            ),
            Self::OtherNetwork { network, pools } => other_network(network, pools.as_deref()),
            Self::EarlierIpamError => Wording::new(
                "the last attempt failed with an IPAM error, but IPAM has free addresses now",
                format!("{FREE} now, but the last attempt failed in IPAM"),
            )
            .with_unseen_configuration(),
            Self::UnknownError => Wording::new(
                "the pod sandbox fails with an unrecognized error. IPAM has free addresses, but \
                 may still be the cause",
                "the sandbox fails with an unknown error, so IPAM may be the cause despite its \
                 free addresses",
            )
            .with_unseen_configuration(),
            Self::NoFailureReported => Wording::new(
                "IPAM has free addresses, and no Event reports a failed sandbox",
                format!("{FREE}, and no Event reports a failed sandbox"),
            )
            .with_unseen_configuration(),
            Self::Stalled { stall, refusal } => stalled(*stall).with_refusal(
                "A new sandbox would not get an address either",
                "a new sandbox would also get no address",
                refusal.as_ref(),
            ),
            Self::EventsUnread => Wording::new(
                "IPAM has free addresses. No Events are available, so the cause is unknown",
                format!("{FREE}. No Events are available, so the cause is unknown"),
            )
            .with_unseen_configuration(),
            Self::Uncertain(uncertainty @ Uncertainty::MissingKind(kind)) => Wording::new(
                format!(
                    "{kind} objects are missing from the dump, so it is unknown whether IPAM has a \
                     free address"
                ),
                uncertainty.to_string(),
            ),
            Self::Uncertain(uncertainty) => Wording::alike(uncertainty.to_string()),
        }
    }
}

fn stalled(stall: Stall) -> Wording {
    let symptom = match stall {
        Stall::SandboxKeepsChanging => "the Event SandboxChanged keeps repeating".into(),
        Stall::Unexplained => format!(
            "there has been no sandbox for at least {} minutes, and no Event shows why",
            MAX_WAIT.num_minutes()
        ),
    };
    Wording::alike(format!("{symptom}. The cause is unknown or outside IPAM"))
}

fn machine_without_pool(ip: IpAddr, disabled_pool: Option<&str>) -> Wording {
    let place = match disabled_pool {
        Some(pool) => format!("the disabled pool {pool}"),
        None => "no enabled pool".into(),
    };
    Wording::new(
        format!("a virtual machine has a persistent address that is in {place}"),
        format!("its virtual machine keeps address {ip}, which is in {place}"),
    )
}

fn sandboxes_left(attempts: usize, refusal: Option<&NoAddress>) -> Wording {
    let fails =
        format!("its sandbox fails repeatedly, and {attempts} attempts still hold their addresses");
    let reason = match refusal {
        Some(refusal) => format!("{fails}; the next attempt gets no address: {refusal}"),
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
    Wording::new(
        format!("the IPAM plugin of network {network} did not assign an address{source}"),
        format!("the IPAM of network {network} has given no address{source}"),
    )
}

impl FixedObstacle {
    /// Returns the obstacle as a clause that follows the address and "which".
    fn clause(&self, facts: &Facts<'_>) -> String {
        let cache = facts.cache;
        let name =
            |owner: &Option<String>| owner.clone().unwrap_or_else(|| "an unknown owner".into());
        match self {
            Self::Taken => "is in its cooldown, or goes to another waiting pod".into(),
            Self::OutsidePools => "lies in no enabled pool".into(),
            Self::ForeignBlock { block, node } => format!(
                "lies in block {}, and strict affinity keeps it from node {}",
                block_with_owner(cache, *block),
                cache.node_text(*node)
            ),
            Self::Refused(error) => format!("is refused: {error}"),
            Self::Leaked { owner, .. } => {
                format!("is leaked, and still allocated to {}", name(owner))
            }
            Self::OnUnreadyNode { owner, node, .. } => format!(
                "{} may still use, because node {} is not ready",
                name(owner),
                cache.node_text(*node)
            ),
            Self::NotForWorkloads { pool } => {
                format!("is in pool {pool}, and that pool does not allow the use Workload")
            }
            Self::InUse { owner } | Self::Allocated { owner } => {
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
            "the pod {gets} its address from {name}, not from Calico's IPAM"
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
                "it is unknown whether IPAM has an address: the dump lacks objects of kind {kind}"
            ),
            Self::Namespace => write!(
                f,
                "{FREE}, unless a label or an annotation of its namespace, which is unknown, \
                 restricts it to other pools"
            ),
            Self::Config => write!(f, "{depends} the IPAM configuration, which is unknown"),
            Self::Version => write!(f, "{depends} the version of Calico, which is unknown"),
            Self::VersionAndConfig => write!(
                f,
                "{depends} the version of Calico and the IPAM configuration, which are unknown"
            ),
        }
    }
}
