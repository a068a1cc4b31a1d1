//! Decides whether an allocated address is in use or leaked.
//!
//! The planner, the recheck before a release, `ipamctl` and the reference model of the tests all
//! use this function. It does not depend on the time: whether a pod is finished is part of the
//! evidence, and [`schedule`](crate::schedule) determines how long a leak must wait.
//!
//! # Special cases
//!
//! * A pod whose status has no address is treated as starting, even if an annotation has one.
//! * Until the kubelet reports a sandbox or an address, a pod's annotations may be copies from a
//!   backup or a manifest. They protect an allocated address, but cause no finding about an
//!   unallocated address. A static pod's annotations always count, because the kubelet may never
//!   fill in its status.
//! * `pod-network-gone` uses the API server's clock, and does not apply while that is unknown.
//! * `pod-sandbox-replaced` identifies the current sandbox by the `containerID` annotation. Because
//!   the annotation can lag, newer addresses and addresses of uncertain order are kept.
//! * An IPv4-mapped IPv6 address is equal to its IPv4 form.

use std::fmt;
use std::net::IpAddr;

use crate::facts::{
    Finished, Lookup, NodeId, OwnerClass, PodFacts, PodId, UnixSeconds, VmId, VmiFacts,
};

/// One allocated address that is not cooling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allocation {
    /// The address.
    pub ip: IpAddr,
    /// Kind of owner, with its id.
    pub class: OwnerClass,
    /// Node that the owner attributes name.
    pub node: Option<NodeId>,
    /// Time of the allocation; `None` if the owner attributes do not contain a valid one.
    pub allocated: Option<UnixSeconds>,
}

/// Seconds by which an allocation must precede the creation of its pod to count as older than the
/// pod. The margin covers clock skew between the node, which stamps the allocation, and the API
/// server, which stamps the pod.
const OLDER_THAN_ITS_POD: u32 = 600;

/// Source of facts about the objects that may use an address.
///
/// Your own implementation must also provide [`Self::is_outside_default_network`], or a secondary
/// address in use can count as leaked.
pub trait Evidence {
    /// Looks up a node.
    fn node(&self, node: NodeId) -> Lookup<()>;
    /// Looks up a pod.
    fn pod(&self, pod: PodId) -> Lookup<&PodFacts>;
    /// Looks up a VM.
    fn vm(&self, vm: VmId) -> Lookup<()>;
    /// Looks up a VM instance.
    fn vmi(&self, vm: VmId) -> Lookup<VmiFacts>;
    /// Returns a pod that reports `ip` and [vouches](PodFacts::vouches) for the address, preferably
    /// `owner`.
    fn reporter(&self, ip: IpAddr, owner: Option<PodId>) -> Option<PodId>;
    /// Returns whether one of the pods that report `ip` runs `vm`. Only the reason of a verdict
    /// depends on it: the address is in use either way.
    fn vm_reports(&self, _ip: IpAddr, _vm: VmId) -> bool {
        true
    }
    /// Returns an existing node that reports `ip` as a tunnel address, preferably `of`.
    fn node_reporter(&self, ip: IpAddr, of: Option<NodeId>) -> Option<NodeId>;
    /// Returns whether `ip` is allocated to a load balancer, and a Service is known to use it.
    fn service_uses(&self, _ip: IpAddr) -> bool {
        false
    }
    /// Returns how the allocation of `ip` to `pod` relates to the current sandbox of that pod.
    fn sandbox_relation(&self, _ip: IpAddr, _pod: PodId, _facts: &PodFacts) -> SandboxRelation {
        SandboxRelation::Undetermined
    }
    /// Returns whether the handle with which `ip` is allocated to `pod` contains a container id and
    /// a network other than `k8s-pod-network`. A pod may use such an address without reporting it.
    ///
    /// **Implement this method to keep the secondary addresses that a pod does not list.** The
    /// default is `false`, with which [`judge`] calls such an address leaked although it may be in
    /// use, unless the pod requests its networks in an annotation. A wrapper of another `Evidence`
    /// must forward the method.
    fn is_outside_default_network(&self, _ip: IpAddr, _pod: PodId) -> bool {
        false
    }
}

/// How an allocation relates to the current sandbox of its pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SandboxRelation {
    /// The allocation belongs to another sandbox, which was set up before the current one.
    Earlier,
    /// The pod reports another address of the same network.
    ReportedNetwork,
    /// The allocation may belong to the current sandbox, or to a later one.
    Undetermined,
}

/// Why an address is in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum InUse {
    /// A Windows host reserves the address.
    HostReserved,
    /// The pod that owns the address reports it.
    ReportedByPod,
    /// A pod that does not own the address reports it; audits report the finding `used-by-other`.
    ReportedByOther,
    /// An existing node reports the address as a tunnel address, but the allocation does not record
    /// it as a tunnel address of that node.
    ReportedByNode,
    /// The address is a tunnel address of an existing node.
    TunnelOfLiveNode,
    /// The VM that owns the address exists.
    VmExists,
    /// The stand-alone VM instance that owns the address exists.
    VmiExists,
    /// The pod exists but has not reported its addresses yet.
    NotReportedYet,
    /// The address belongs to the load balancer of an existing Service.
    ServiceExists,
}

impl InUse {
    /// All reasons.
    pub const ALL: [Self; 9] = [
        Self::HostReserved,
        Self::ReportedByPod,
        Self::ReportedByOther,
        Self::ReportedByNode,
        Self::TunnelOfLiveNode,
        Self::VmExists,
        Self::VmiExists,
        Self::NotReportedYet,
        Self::ServiceExists,
    ];
}

/// Why an address is leaked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Leak {
    /// The address is a tunnel address of a departed node.
    NodeGone,
    /// Neither the VM nor a stand-alone VM instance exists.
    VmGone,
    /// The pod does not exist.
    PodGone,
    /// The pod is finished.
    PodFinished(Finished),
    /// The pod runs on another node and does not report the address.
    PodOtherNode,
    /// The pod reports other addresses only.
    PodOtherAddress,
    /// The pod of this name is not scheduled, and the node of the allocation does not exist.
    PodUnscheduled,
    /// The address was allocated long before the pod of this name was created, and that pod reports
    /// no address: the allocation belongs to an earlier pod of the same name.
    PodRecreated,
    /// The pod has not started, and the address belongs to a sandbox that a later attempt to start
    /// the pod has replaced.
    SandboxReplaced,
}

/// Why it is uncertain whether an address is in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Unknown {
    /// The owner is not a pod, tunnel or VM.
    NoOwner,
    /// The tunnel address names no node, or nothing certain is known about the node.
    NodeUnsure,
    /// The allocation does not identify its VM.
    VmNameless,
    /// Nothing certain is known about the VM.
    VmUnsure,
    /// Nothing certain is known about the pod.
    PodUnsure,
    /// The pod could not be decoded completely.
    PodUnclear,
    /// The address may belong to an additional network of the pod, whose addresses the pod does not
    /// have to report.
    NetworksUnreported,
}

impl Unknown {
    /// All reasons.
    pub const ALL: [Self; 7] = [
        Self::NoOwner,
        Self::NodeUnsure,
        Self::VmNameless,
        Self::VmUnsure,
        Self::PodUnsure,
        Self::PodUnclear,
        Self::NetworksUnreported,
    ];
}

/// Verdict on an allocated address. `Unknown` always counts as in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Verdict {
    /// The address is in use.
    InUse(InUse),
    /// The address was released and is in its cooldown.
    Cooling,
    /// The address is leaked: its owner does not exist or no longer uses it.
    Leaked(Leak),
    /// It is uncertain whether the address is in use, so it is kept.
    Unknown(Unknown),
}

/// A [`Verdict`] without its reason, or [`NotAllocated`](Self::NotAllocated). Displayed as in all
/// outputs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum VerdictKind {
    /// The address is in use.
    InUse,
    /// The address was released and is in its cooldown.
    Cooling,
    /// The address is leaked.
    Leaked,
    /// It is uncertain whether the address is in use.
    Unknown,
    /// The address is not allocated, so there is nothing to judge.
    NotAllocated,
}

impl VerdictKind {
    /// Returns the name of the verdict in outputs.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::InUse => "in-use",
            Self::Cooling => "cooling",
            Self::Leaked => "leaked",
            Self::Unknown => "unknown",
            Self::NotAllocated => "not-allocated",
        }
    }
}

impl fmt::Display for VerdictKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Verdict {
    /// Returns the reason of a leak; `None` for every other verdict.
    pub fn leak(self) -> Option<Leak> {
        match self {
            Verdict::Leaked(leak) => Some(leak),
            _ => None,
        }
    }

    /// Returns all verdicts.
    pub fn all() -> impl Iterator<Item = Self> {
        let in_use = InUse::ALL.into_iter().map(Self::InUse);
        let leaked = Leak::ALL.into_iter().map(Self::Leaked);
        let unknown = Unknown::ALL.into_iter().map(Self::Unknown);
        in_use.chain([Self::Cooling]).chain(leaked).chain(unknown)
    }

    /// Returns the verdict without its reason.
    pub fn kind(self) -> VerdictKind {
        match self {
            Verdict::InUse(_) => VerdictKind::InUse,
            Verdict::Cooling => VerdictKind::Cooling,
            Verdict::Leaked(_) => VerdictKind::Leaked,
            Verdict::Unknown(_) => VerdictKind::Unknown,
        }
    }

    /// Returns the reason as text for people.
    pub fn reason(self) -> &'static str {
        match self {
            Verdict::Cooling => "it was released but is not yet freed in its block",
            Verdict::InUse(why) => match why {
                InUse::HostReserved => "it is reserved by a Windows host",
                InUse::ReportedByPod => "its pod reports the address",
                InUse::ReportedByOther => "a pod other than its owner reports the address",
                InUse::ReportedByNode => "a node reports it as its tunnel address",
                InUse::TunnelOfLiveNode => "it is the tunnel address of an existing node",
                InUse::VmExists => "its VM exists",
                InUse::VmiExists => "its VM instance exists",
                InUse::NotReportedYet => "its pod has not reported its addresses yet",
                InUse::ServiceExists => "it is the load balancer address of an existing Service",
            },
            Verdict::Leaked(leak) => leak.reason(),
            Verdict::Unknown(why) => match why {
                Unknown::NoOwner => "its recorded owner is not a pod, tunnel or VM",
                Unknown::NodeUnsure => "it is uncertain whether its node exists",
                Unknown::VmNameless => "the allocation does not identify its VM",
                Unknown::VmUnsure => "it is uncertain whether its VM exists",
                Unknown::PodUnsure => "it is uncertain whether its pod exists",
                Unknown::PodUnclear => "its pod cannot be decoded completely",
                Unknown::NetworksUnreported => {
                    "its pod may use it on an additional network without reporting it"
                }
            },
        }
    }
}

impl Leak {
    /// All reasons.
    pub const ALL: [Self; 11] = [
        Self::PodGone,
        Self::PodFinished(Finished::Succeeded),
        Self::PodFinished(Finished::Failed),
        Self::PodFinished(Finished::NetworkGone),
        Self::PodOtherNode,
        Self::PodOtherAddress,
        Self::PodRecreated,
        Self::PodUnscheduled,
        Self::VmGone,
        Self::NodeGone,
        Self::SandboxReplaced,
    ];

    /// Returns the name of the rule that found the leak; `docs/reference/rules.md` explains each rule.
    pub fn rule(self) -> &'static str {
        match self {
            Leak::NodeGone => "tunnel-of-departed-node",
            Leak::VmGone => "vm-gone",
            Leak::PodGone => "pod-gone",
            Leak::PodFinished(Finished::Succeeded | Finished::Failed) => "pod-finished",
            Leak::PodFinished(Finished::NetworkGone) => "pod-network-gone",
            Leak::PodOtherNode => "pod-on-other-node",
            Leak::PodOtherAddress => "pod-has-other-address",
            Leak::PodUnscheduled => "pod-unscheduled",
            Leak::PodRecreated => "pod-recreated",
            Leak::SandboxReplaced => "pod-sandbox-replaced",
        }
    }

    /// Returns the reason as text for people.
    pub fn reason(self) -> &'static str {
        match self {
            Leak::NodeGone => "it is the tunnel address of a deleted node",
            Leak::VmGone => "its VM and VM instance do not exist",
            Leak::PodGone => "its pod does not exist",
            Leak::PodFinished(Finished::Succeeded) => "its pod has finished (Succeeded)",
            Leak::PodFinished(Finished::Failed) => "its pod has finished (Failed)",
            Leak::PodFinished(Finished::NetworkGone) => {
                "its pod is being deleted, and the pod's network has been removed"
            }
            Leak::PodOtherNode => "its pod runs on another node",
            Leak::PodOtherAddress => "its pod reports other addresses",
            Leak::PodUnscheduled => {
                "its node was deleted, and the current pod with that name has no node or address"
            }
            Leak::PodRecreated => {
                "it was allocated more than 10 minutes before its pod was recreated, \
                 and the new pod reports no address"
            }
            Leak::SandboxReplaced => "it was left behind by a failed attempt to start its pod",
        }
    }
}

/// Judges one allocation that is not cooling.
///
/// Host reservations are decided first, then reports by any pod or node, and only then the state of
/// the recorded owner: a reported address is in use, regardless of its recorded owner.
///
/// # Guarantees
///
/// * An address is leaked only if the evidence proves it. Missing or undecodable evidence results
///   in [`Verdict::Unknown`].
/// * The verdict depends on the arguments alone, so the planner, the recheck and `ipamctl` agree.
///
/// # Assumptions
///
/// `evidence` answers [`Lookup::Absent`] only for objects that are known not to exist.
///
/// # Examples
/// `cache` is an [`Inventory`](crate::Inventory) in which 10.0.0.7 is allocated to the pod
/// `shop/web-0`. The cache has other pods, but not that pod. Only [`Verdict::Leaked`] means a leak,
/// and even a leak must [wait](crate::schedule) and be confirmed before its address is released.
///
/// ```
/// use ipam_accounting::inventory::{Completeness, Trust};
/// use ipam_accounting::judge::{Leak, Unknown};
/// use ipam_accounting::{Verdict, judge};
///
/// # use ipam_accounting::facts::{Attrs, EntryFingerprint, Lookup, PodFacts};
/// # use ipam_accounting::inventory::{BlockFacts, BlockOwner, EntryFacts, Inventory};
/// # let owner = [("namespace", "shop"), ("pod", "web-0"), ("node", "node-1")];
/// # let owner: Attrs = owner.map(|(key, value)| (key.into(), value.into())).into();
/// # let mut cache = Inventory::new();
/// # cache.put_block(&BlockFacts {
/// #     cidr: "10.0.0.0/26".parse()?,
/// #     seq: 2,
/// #     revision: "1",
/// #     owner: BlockOwner::Host("node-1"),
/// #     claim_time: None,
/// #     entries: vec![EntryFacts {
/// #         handle: Some("sandbox-1"),
/// #         active: &owner,
/// #         alternate: &Attrs::new(),
/// #         released_at: None,
/// #         fingerprint: EntryFingerprint::of(&owner),
/// #     }],
/// #     allocated: vec![(7, 0, 1)],
/// #     free: &[],
/// # });
/// # cache.put_pod("shop", "web-1", Lookup::Seen(PodFacts {
/// #     node: None,
/// #     ips: Default::default(),
/// #     reported: false,
/// #     host_network: false,
/// #     finished: None,
/// #     finished_from: None,
/// #     primary: 0,
/// #     unclear: false,
/// #     created: None,
/// #     mirror: false,
/// #     sandbox: None,
/// # }));
/// let (_, block, slot) = cache.allocations_at("10.0.0.7".parse()?).next().expect("allocated");
/// let allocation = cache.allocation(block, slot);
///
/// // A missing pod proves nothing while the cache may lack some pods.
/// assert_eq!(judge(&allocation, &cache), Verdict::Unknown(Unknown::PodUnsure));
///
/// // Set this only after the list of all pods has been read without an error.
/// let completeness = Completeness { pods: Trust::Full, not_if_empty: true, ..Default::default() };
/// cache.set_completeness(completeness);
/// assert_eq!(judge(&allocation, &cache), Verdict::Leaked(Leak::PodGone));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn judge(allocation: &Allocation, evidence: &impl Evidence) -> Verdict {
    let Allocation {
        ip, class, node, ..
    } = *allocation;
    if class == OwnerClass::Windows {
        return Verdict::InUse(InUse::HostReserved);
    }
    let owner = if let OwnerClass::Pod(pod) = class {
        Some(pod)
    } else {
        None
    };
    if let Some(reporter) = evidence.reporter(ip, owner) {
        let own = match class {
            OwnerClass::Vm(Some(vm)) => evidence.vm_reports(ip, vm),
            // An allocation that names no owner belongs to the pod that reports the address.
            OwnerClass::Vm(None) | OwnerClass::Unowned => true,
            _ => owner == Some(reporter),
        };
        return Verdict::InUse(if own {
            InUse::ReportedByPod
        } else {
            InUse::ReportedByOther
        });
    }
    let tunnel_of = if class == OwnerClass::Tunnel {
        node
    } else {
        None
    };
    if let Some(reporter) = evidence.node_reporter(ip, tunnel_of) {
        let own = tunnel_of == Some(reporter);
        return Verdict::InUse(if own {
            InUse::TunnelOfLiveNode
        } else {
            InUse::ReportedByNode
        });
    }
    match class {
        OwnerClass::Other if evidence.service_uses(ip) => Verdict::InUse(InUse::ServiceExists),
        OwnerClass::Windows | OwnerClass::Unowned | OwnerClass::Other => {
            Verdict::Unknown(Unknown::NoOwner)
        }
        OwnerClass::Tunnel => judge_tunnel(node, evidence),
        OwnerClass::Vm(vm) => judge_vm(vm, evidence),
        OwnerClass::Pod(pod) => judge_pod(allocation, pod, evidence),
    }
}

fn judge_tunnel(node: Option<NodeId>, evidence: &impl Evidence) -> Verdict {
    match node.map(|n| evidence.node(n)) {
        Some(Lookup::Seen(())) => Verdict::InUse(InUse::TunnelOfLiveNode),
        Some(Lookup::Absent) => Verdict::Leaked(Leak::NodeGone),
        Some(Lookup::Unsure) | None => Verdict::Unknown(Unknown::NodeUnsure),
    }
}

fn judge_vm(vm: Option<VmId>, evidence: &impl Evidence) -> Verdict {
    let Some(vm) = vm else {
        return Verdict::Unknown(Unknown::VmNameless);
    };
    match (evidence.vm(vm), evidence.vmi(vm)) {
        (Lookup::Seen(()), _) => Verdict::InUse(InUse::VmExists),
        (_, Lookup::Seen(vmi)) if !vmi.owned_by_vm => Verdict::InUse(InUse::VmiExists),
        (Lookup::Unsure, _) | (_, Lookup::Unsure) => Verdict::Unknown(Unknown::VmUnsure),
        (Lookup::Absent, _) => Verdict::Leaked(Leak::VmGone),
    }
}

fn judge_pod(allocation: &Allocation, pod: PodId, evidence: &impl Evidence) -> Verdict {
    let facts = match evidence.pod(pod) {
        Lookup::Seen(facts) => facts,
        Lookup::Absent => return Verdict::Leaked(Leak::PodGone),
        Lookup::Unsure => return Verdict::Unknown(Unknown::PodUnsure),
    };
    if let Some(how) = facts.finished {
        return Verdict::Leaked(Leak::PodFinished(how));
    }
    if facts.unclear {
        return Verdict::Unknown(Unknown::PodUnclear);
    }
    if facts.ips.contains(&allocation.ip) {
        return Verdict::InUse(InUse::ReportedByPod);
    }
    // A recorded node that does not exist may be the pod's own, by the name that the plugin uses.
    let recorded = allocation.node.map(|node| evidence.node(node));
    if recorded == Some(Lookup::Seen(())) && facts.node.is_some() && facts.node != allocation.node {
        return Verdict::Leaked(Leak::PodOtherNode);
    }
    let sandbox = facts.sandbox.as_deref();
    let relation = || evidence.sandbox_relation(allocation.ip, pod, facts);
    if facts.reported {
        let may_be_unreported = sandbox.is_some_and(|s| s.networks_unreported)
            || evidence.is_outside_default_network(allocation.ip, pod);
        let may_be_used = may_be_unreported
            && !predates(allocation, facts)
            && relation() == SandboxRelation::Undetermined;
        return if may_be_used {
            Verdict::Unknown(Unknown::NetworksUnreported)
        } else {
            Verdict::Leaked(Leak::PodOtherAddress)
        };
    }
    if facts.node.is_none() && recorded == Some(Lookup::Absent) {
        return Verdict::Leaked(Leak::PodUnscheduled);
    }
    // A pod that names any address, even only in an annotation, may be about to report this one.
    if facts.ips.is_empty() && predates(allocation, facts) {
        return Verdict::Leaked(Leak::PodRecreated);
    }
    let starts_there = sandbox.is_some_and(|s| s.starting) && facts.node == allocation.node;
    if starts_there && !facts.mirror && relation() == SandboxRelation::Earlier {
        return Verdict::Leaked(Leak::SandboxReplaced);
    }
    Verdict::InUse(InUse::NotReportedYet)
}

/// Returns whether an address was allocated so long before its pod was created that an earlier pod
/// of the same name must have owned it.
fn predates(allocation: &Allocation, facts: &PodFacts) -> bool {
    let times = facts.created.zip(allocation.allocated);
    !facts.mirror && times.is_some_and(|(created, at)| created.since(at) > OLDER_THAN_ITS_POD)
}

/// Returns whether the departure of its node proves that nothing runs with an allocation. A node
/// that does not exist proves nothing while the pod runs on a node of another name, because the
/// plugin may call that node by the recorded name.
pub fn node_has_departed(allocation: &Allocation, evidence: &impl Evidence) -> bool {
    let absent = |node| evidence.node(node).is_absent();
    allocation.node.is_some_and(absent) && node_of_pod(allocation, evidence).is_none()
}

/// Returns the node of the unfinished pod that owns an allocation, if it is not the recorded node.
pub fn node_of_pod(allocation: &Allocation, evidence: &impl Evidence) -> Option<NodeId> {
    let OwnerClass::Pod(pod) = allocation.class else {
        return None;
    };
    match evidence.pod(pod) {
        Lookup::Seen(facts) if facts.finished.is_none() && facts.node != allocation.node => {
            facts.node
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests;
