//! Explains the verdict on an address: the rule, the evidence, and what would change the verdict.

use std::borrow::Cow;
use std::net::IpAddr;

use chrono::SecondsFormat;
use ipnet::IpNet;

pub use crate::compat::explain::*;
use crate::facts::{Lookup, NodeId, OwnerClass, PodId, VmId};
use crate::inventory::{AllocRef, BlockOwner, CachedBlock, Inventory, Reporter, Slot};
use crate::judge::{Evidence as _, InUse, Leak, Unknown, Verdict, VerdictKind, judge};
use crate::schedule::Wait;

/// The evidence for an address that no pod or node of the cache reports.
pub const UNREPORTED: &str = "no running pod or node reports the address";

/// Number of the addresses of a pod that its description lists. The explanation of each of them
/// repeats it.
const MOST_REPORTED: usize = 8;

/// Everything that the cache knows about one address.
#[derive(Clone, Debug, PartialEq)]
pub struct Explanation {
    /// The address.
    pub ip: IpAddr,
    /// Block that allocates the address, otherwise the smallest block whose range contains it;
    /// `None` if there is no such block.
    pub block: Option<IpNet>,
    /// Owner of the block, as text for people.
    pub block_owner: Option<String>,
    /// Name of the block's pool; `None` if no pool contains the block.
    pub pool: Option<String>,
    /// Allocation of the address; `None` if the address is free or cooling.
    pub allocation: Option<ExplainedAllocation>,
    /// Pods and nodes that report the address.
    pub reported_by: Vec<Reporter>,
    /// Undecodable block that may allocate the address; `None` if a decoded block allocates it.
    pub undecodable_block: Option<UndecodableBlock>,
}

/// A block whose content is unknown because an object cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UndecodableBlock {
    /// The block with this CIDR cannot be decoded.
    Cidr(IpNet),
    /// A block or affinity cannot be decoded, and its CIDR is unknown.
    Unknown,
}

impl UndecodableBlock {
    /// Returns the undecodable block that may allocate `ip`.
    pub fn of(cache: &Inventory, ip: IpAddr) -> Option<Self> {
        cache
            .undecodable_block_with(ip)
            .map(Self::Cidr)
            .or(cache.holds.all_blocks.then_some(Self::Unknown))
    }

    /// Returns why the state of the address is unknown.
    pub fn reason(self) -> String {
        match self {
            Self::Cidr(net) => format!("block {net} cannot be decoded"),
            Self::Unknown => "a block or affinity whose CIDR is unknown cannot be decoded".into(),
        }
    }
}

/// An allocation with its verdict and the evidence for it.
#[derive(Clone, Debug, PartialEq)]
pub struct ExplainedAllocation {
    /// Block and ordinal of the allocation.
    pub at: AllocRef,
    /// Sanitised handle id.
    pub handle: Option<String>,
    /// Sequence number of the allocation.
    pub seq: i64,
    /// Owner as `namespace/pod`, `vm:namespace/name`, `service:namespace/name` or a tunnel type.
    pub owner: Option<String>,
    /// Node that the owner attributes name.
    pub node: Option<String>,
    /// Verdict on the allocation.
    pub verdict: Verdict,
    /// What the leak waits for before its release; `None` if the address is not leaked.
    pub wait: Option<Wait>,
    /// Evidence that was examined, one fact per entry.
    pub evidence: Vec<String>,
    /// Other addresses of the same handle, with their verdicts.
    pub others: Vec<(IpAddr, Verdict)>,
    /// Addresses of the other handles of the same pod sandbox, with their verdicts.
    pub sandbox: Vec<(IpAddr, Verdict)>,
}

impl Explanation {
    /// Explains an address from the content of the cache.
    pub fn of(cache: &Inventory, ip: IpAddr) -> Self {
        let mut explanation = Self::without_others(cache, ip);
        if let Some(allocation) = &mut explanation.allocation {
            add_others(cache, allocation);
        }
        explanation
    }

    /// Explains an address, but lists no other address of its handle or sandbox. Unlike
    /// [`Self::of`], this takes no longer if a handle has thousands of addresses.
    pub fn without_others(cache: &Inventory, ip: IpAddr) -> Self {
        let reported_by = cache.reporter_names(ip);
        let mut explanation = Self {
            ip,
            block: None,
            block_owner: None,
            pool: None,
            allocation: None,
            reported_by,
            undecodable_block: UndecodableBlock::of(cache, ip),
        };
        let allocation = cache.allocations_at(ip).next();
        let block = match allocation {
            Some((_, block, _)) => Some(block),
            None => cache.blocks_with(ip).next().map(|(_, block)| block),
        };
        let Some(block) = block else {
            return explanation;
        };
        let tracker = &cache.tracker;
        explanation.block = Some(block.cidr);
        explanation.pool = tracker
            .pool_of(block.cidr)
            .map(|p| tracker.pool_name(p).to_owned());
        explanation.block_owner = Some(match block.owner {
            BlockOwner::Host(node) => format!("node {}", cache.node_text(node)),
            BlockOwner::Virtual => "virtual, for example a load balancer".into(),
            BlockOwner::Nobody => "none".into(),
        });
        if let Some((at, _, slot)) = allocation {
            explanation.undecodable_block = None;
            explanation.allocation = Some(explain_allocation(
                cache,
                at,
                block,
                slot,
                &explanation.reported_by,
            ));
        }
        explanation
    }

    /// Returns the verdict on the address, with its reason. The cache does not contain which
    /// addresses are cooling, so these count as not allocated.
    pub fn verdict(&self) -> (VerdictKind, Cow<'static, str>) {
        if let Some(allocation) = &self.allocation {
            let verdict = allocation.verdict;
            return (verdict.kind(), verdict.reason().into());
        }
        if let Some(block) = self.undecodable_block {
            return (VerdictKind::Unknown, block.reason().into());
        }
        let why = match self.block {
            Some(_) => "the address is unallocated in its block, or is in cooldown",
            None => "no block contains the address",
        };
        (VerdictKind::NotAllocated, why.into())
    }
}

fn explain_allocation(
    cache: &Inventory,
    at: AllocRef,
    block: &CachedBlock,
    slot: &Slot,
    reported_by: &[Reporter],
) -> ExplainedAllocation {
    let verdict = judge(&cache.allocation(block, slot), cache);
    let is_leaked = verdict.leak().is_some();
    let evidence = match cache.service_state(block.ip(slot), slot) {
        Some((service, state)) if reported_by.is_empty() => {
            vec![format!("Service {service} {}", state.describe(service))]
        }
        _ => evidence(cache, slot.class(), slot.node(), reported_by),
    };
    ExplainedAllocation {
        at,
        handle: slot.handle().map(|h| cache.handle_text(h).to_owned()),
        seq: slot.seq,
        owner: cache.owner_text(slot),
        node: slot.node().map(|n| cache.node_text(n).to_owned()),
        verdict,
        wait: is_leaked.then(|| cache.member(block, slot, crate::Time::UNIX_EPOCH).wait),
        evidence,
        others: Vec::new(),
        sandbox: Vec::new(),
    }
}

/// Adds the addresses that are released together with an allocation.
fn add_others(cache: &Inventory, allocation: &mut ExplainedAllocation) {
    let Some(handle) = cache
        .slot(allocation.at)
        .and_then(|(_, slot)| slot.handle())
    else {
        return;
    };
    for at in cache.released_with(handle) {
        if at != allocation.at
            && let Some((block, other)) = cache.slot(at)
        {
            let verdict = judge(&cache.allocation(block, other), cache);
            if other.handle() == Some(handle) {
                allocation.others.push((block.ip(other), verdict));
            } else {
                allocation.sandbox.push((block.ip(other), verdict));
            }
        }
    }
    allocation.others.sort_by_key(|(ip, _)| *ip);
    allocation.sandbox.sort_by_key(|(ip, _)| *ip);
}

fn evidence(
    cache: &Inventory,
    class: OwnerClass,
    node: Option<NodeId>,
    reported_by: &[Reporter],
) -> Vec<String> {
    let mut lines = Vec::new();
    match class {
        OwnerClass::Pod(pod) => lines.push(format!(
            "pod {} {}",
            cache.pod_text(pod),
            pod_line(cache, pod)
        )),
        OwnerClass::Vm(Some(vm)) => lines.extend(vm_lines(cache, vm)),
        OwnerClass::Vm(None) => lines.push("the allocation does not identify its VM".into()),
        _ => {}
    }
    if let Some(node) = node {
        lines.push(format!(
            "node {} {}",
            cache.node_text(node),
            lookup_state(&cache.node(node))
        ));
    }
    if reported_by.is_empty() {
        lines.push(UNREPORTED.into());
    }
    lines.extend(
        reported_by
            .iter()
            .map(|who| format!("{who} reports the address")),
    );
    lines
}

fn lookup_state<T>(lookup: &Lookup<T>) -> &'static str {
    match lookup {
        Lookup::Seen(_) => "exists",
        Lookup::Absent => "does not exist",
        Lookup::Unsure => "may or may not exist",
    }
}

/// Describes a pod: whether it exists, where it runs, and which addresses it reports.
pub fn pod_line(cache: &Inventory, pod: PodId) -> String {
    let Lookup::Seen(facts) = cache.pod(pod) else {
        return lookup_state(&cache.pod(pod)).into();
    };
    let mut clauses = vec![match facts.node {
        Some(node) => format!("exists on node {}", cache.node_text(node)),
        None => String::from("exists"),
    }];
    if facts.finished.is_some() {
        clauses.push("has finished".into());
    } else if let Some(from) = facts.finished_from {
        let from = from.to_rfc3339_opts(SecondsFormat::Secs, true);
        clauses.push(format!("is considered finished from {from}"));
    }
    if facts.unclear {
        clauses.push("cannot be fully decoded".into());
    }
    if facts.host_network {
        clauses.push("uses the host network".into());
    }
    let listed = facts.ips.iter().take(MOST_REPORTED);
    let ips: Vec<String> = listed.map(ToString::to_string).collect();
    let mut line = clauses.join(", ");
    if ips.is_empty() {
        line += " and reports no address";
    } else {
        line += &format!(" and reports {}", ips.join(", "));
    }
    if facts.ips.len() > ips.len() {
        line += &format!(" and {} more", facts.ips.len() - ips.len());
    }
    let attempts = cache.start_attempts(pod);
    if attempts > 1 {
        line += &format!(" (it has not started, and {attempts} of its sandboxes have addresses)");
    }
    line
}

fn vm_lines(cache: &Inventory, vm: VmId) -> [String; 2] {
    let vmi = match cache.vmi(vm) {
        Lookup::Seen(facts) if facts.owned_by_vm => "exists and is owned by a VM",
        other => lookup_state(&other),
    };
    [
        format!("VM {} {}", cache.vm_text(vm), lookup_state(&cache.vm(vm))),
        format!("VM instance {} {vmi}", cache.vm_text(vm)),
    ]
}

impl Verdict {
    /// Returns the name of the rule that produced the verdict; `docs/reference/rules.md` explains each rule.
    pub fn rule(self) -> &'static str {
        match self {
            Verdict::Cooling => "cooling-down",
            Verdict::InUse(why) => match why {
                InUse::HostReserved => "host-reservation",
                InUse::ReportedByPod => "reported-by-own-pod",
                InUse::ReportedByOther => "reported-by-another-pod",
                InUse::ReportedByNode => "reported-by-node",
                InUse::TunnelOfLiveNode => "tunnel-of-live-node",
                InUse::VmExists => "vm-exists",
                InUse::VmiExists => "vmi-exists",
                InUse::NotReportedYet => "pod-without-address",
                InUse::ServiceExists => "service-exists",
            },
            Verdict::Leaked(leak) => leak.rule(),
            Verdict::Unknown(why) => match why {
                Unknown::NoOwner => "no-known-owner",
                Unknown::NodeUnsure => "node-unknown",
                Unknown::VmNameless => "vm-without-name",
                Unknown::VmUnsure => "vm-unknown",
                Unknown::PodUnsure => "pod-unknown",
                Unknown::PodUnclear => "pod-undecodable",
                Unknown::NetworksUnreported => "pod-networks-unreported",
            },
        }
    }

    /// Returns what would change the verdict.
    pub fn changes(self) -> &'static str {
        match self {
            Verdict::Cooling => "its block is written after the cooldown",
            Verdict::InUse(why) => match why {
                InUse::HostReserved => "the Windows host releases the block",
                InUse::ReportedByPod | InUse::ReportedByOther => {
                    "the pod that reports the address terminates or stops reporting it"
                }
                InUse::ReportedByNode => {
                    "the node that reports the address is deleted or stops reporting it"
                }
                InUse::TunnelOfLiveNode => "its node is deleted",
                InUse::VmExists | InUse::VmiExists => "its VM and VM instance are deleted",
                InUse::NotReportedYet => "its pod reports other addresses or terminates",
                InUse::ServiceExists => "its Service is deleted or reports another address",
            },
            Verdict::Leaked(leak) => match leak {
                Leak::PodGone | Leak::VmGone | Leak::NodeGone => {
                    "a pod or node reports the address, or its owner exists again"
                }
                Leak::PodFinished(_) => "another pod or a node reports the address",
                Leak::PodOtherNode
                | Leak::PodOtherAddress
                | Leak::PodUnscheduled
                | Leak::PodRecreated
                | Leak::SandboxReplaced => "its pod, another pod or a node reports the address",
            },
            Verdict::Unknown(why) => match why {
                Unknown::NoOwner => {
                    "the address is released manually (do this only if it is not in use)"
                }
                Unknown::NodeUnsure => "it becomes clear whether its node exists",
                Unknown::VmNameless => "its attributes or its handle identify its VM",
                Unknown::VmUnsure => "the API server serves the VM API, and all VMs can be listed",
                Unknown::PodUnsure => "all pods can be listed",
                Unknown::PodUnclear => "the status and annotations of its pod can be decoded",
                Unknown::NetworksUnreported => "its pod reports the address, or terminates",
            },
        }
    }
}

#[cfg(test)]
mod tests;
