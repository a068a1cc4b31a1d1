//! Explanation of one address.

use std::net::IpAddr;

use chrono::TimeDelta;
use ipam::BlockCidr;
use ipam::model::BlockKind;
use ipam_accounting::explain::ExplainedAllocation;
use ipam_accounting::facts::OwnerClass;
use ipam_accounting::schedule::{GracePeriods, LeakState, Wait};
use ipam_accounting::{Time, Verdict, VerdictKind};
use ipam_client::times::object_times;
use ipam_objects::text::to_rfc3339;
use schemars::JsonSchema;
use serde::Serialize;

use super::obstacles::obstacles;
use crate::output::{Item, Screen, as_optional_text, as_text};
use crate::snapshot::Loaded;

/// Another address that is released only together with the explained one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RelatedAddress {
    /// The address.
    pub ip: IpAddr,
    /// Verdict on the address.
    #[serde(serialize_with = "as_text")]
    #[schemars(with = "String")]
    pub verdict: VerdictKind,
    /// Reason for the verdict.
    pub why: &'static str,
}

/// State of an address, with the evidence for it.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ExplainedAddress {
    /// The address.
    pub ip: IpAddr,
    /// `in-use`, `leaked`, `unknown`, `cooling` or `not-allocated`.
    #[serde(serialize_with = "as_text")]
    #[schemars(with = "String")]
    pub verdict: VerdictKind,
    /// Name of the rule that led to the verdict; docs/rules.md explains the rules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule: Option<&'static str>,
    /// Reason for the verdict.
    pub why: String,
    /// CIDR of the block.
    pub block: Option<String>,
    /// Owner of the block.
    pub block_owner: Option<String>,
    /// Name of the pool.
    pub pool: Option<String>,
    /// Handle of the allocation.
    pub handle: Option<String>,
    /// Sequence number of the allocation.
    pub seq: Option<i64>,
    /// Owner of the allocation.
    pub owner: Option<String>,
    /// Node of the allocation.
    pub node: Option<String>,
    /// Facts that were examined.
    pub evidence: Vec<String>,
    /// Other addresses of the same handle.
    pub others_of_handle: Vec<RelatedAddress>,
    /// Addresses of other handles of the same pod sandbox.
    pub others_of_sandbox: Vec<RelatedAddress>,
    /// State of the leak, as in the output of `check`; missing if the address is not leaked.
    #[serde(
        skip_serializing_if = "Option::is_none",
        serialize_with = "as_optional_text"
    )]
    #[schemars(with = "Option<String>")]
    pub state: Option<LeakState>,
    /// When the operator would release the address, as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<String>,
    /// What would change the verdict.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub would_change: Option<&'static str>,
    /// Why the address cannot be assigned; empty if it can.
    pub obstacles: Vec<String>,
    /// Pods, as `namespace/name`, for which IPAM has no address, and that could receive this one if
    /// it were free. At most ten pods are named, and only if a single address is explained.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub waiting_pods: Vec<String>,
}

impl Item for ExplainedAddress {
    const KIND: &'static str = "Explanation";

    fn name(&self) -> String {
        format!("ip/{}", self.ip)
    }
}

fn related(list: &[(IpAddr, Verdict)]) -> Vec<RelatedAddress> {
    list.iter()
        .map(|(ip, verdict)| RelatedAddress {
            ip: *ip,
            verdict: verdict.kind(),
            why: verdict.reason(),
        })
        .collect()
}

impl ExplainedAddress {
    /// Explains an address.
    pub fn new(loaded: &Loaded, ip: IpAddr, limits: &GracePeriods, now: Time) -> Self {
        let e = loaded.explanation(ip);
        let (verdict, why) = e.verdict();
        let reported = e.reported_by.iter().map(|who| format!("reported by {who}"));
        let mut out = Self {
            ip,
            verdict,
            rule: None,
            why: why.into_owned(),
            block: e.block.map(|block| block.to_string()),
            block_owner: e.block_owner,
            pool: e.pool.or_else(|| pool_of(loaded, ip)),
            handle: None,
            seq: None,
            owner: None,
            node: None,
            evidence: reported.collect(),
            others_of_handle: Vec::new(),
            others_of_sandbox: Vec::new(),
            state: None,
            release: None,
            would_change: None,
            obstacles: Vec::new(),
            waiting_pods: Vec::new(),
        };
        if let Some(allocation) = &e.allocation {
            out.add_allocation(loaded, allocation, limits, now);
        } else if let Some(block) = e.undecodable_block {
            out.obstacles.push(block.reason());
        } else if let Some(released) = cooling_since(loaded, ip) {
            out.add_cooldown(released, loaded.config().cooldown(), now);
        } else {
            if out.block.is_some() {
                out.why = "the block has not allocated the address".into();
            }
            out.obstacles = obstacles(loaded, ip);
            if !out.evidence.is_empty() {
                let conflict = "the address is used without an allocation: whoever receives it \
                                will conflict with its user";
                out.obstacles.push(conflict.into());
            }
        }
        out
    }

    fn add_allocation(
        &mut self,
        loaded: &Loaded,
        a: &ExplainedAllocation,
        limits: &GracePeriods,
        now: Time,
    ) {
        self.rule = Some(a.verdict.rule());
        self.handle.clone_from(&a.handle);
        self.seq = Some(a.seq);
        self.owner.clone_from(&a.owner);
        self.node.clone_from(&a.node);
        self.evidence.clone_from(&a.evidence);
        self.evidence.extend(read_times(loaded, a));
        self.others_of_handle = related(&a.others);
        self.others_of_sandbox = related(&a.sandbox);
        self.would_change = Some(a.verdict.changes());
        self.obstacles.push("the address is allocated".into());
        if let Some(wait) = a.wait {
            let (state, held) = loaded.leak_state(a.at, wait, limits, now);
            self.state = Some(state);
            self.release = Some(match held {
                Some(by) => format!("not at present: {}", by.reason()),
                None => release_text(state, wait, limits),
            });
        }
    }

    fn add_cooldown(&mut self, released: Time, cooldown: TimeDelta, now: Time) {
        let verdict = Verdict::Cooling;
        self.verdict = verdict.kind();
        self.rule = Some(verdict.rule());
        self.why = verdict.reason().into();
        self.would_change = Some(verdict.changes());
        self.evidence
            .push(format!("released at {}", to_rfc3339(released)));
        let end = released + cooldown;
        self.obstacles.push(if end > now {
            format!("the cooldown ends at {}", to_rfc3339(end))
        } else {
            "the cooldown has ended; the next write to the block makes the address available".into()
        });
    }

    /// Formats the explanation.
    pub(super) fn text(&self, screen: &Screen) -> String {
        let mut out = String::new();
        let mut line = |label: &str, text: &str| out += &field(screen, label, text);
        let or_none = |text: &Option<String>| text.clone().unwrap_or_else(|| "none".into());
        line("Address:", &self.ip.to_string());
        if let Some(block) = &self.block {
            let owner = or_none(&self.block_owner);
            line("Block:", &format!("{block} (owner: {owner})"));
        }
        line("Pool:", &or_none(&self.pool));
        if let Some(seq) = self.seq {
            line("Handle:", &or_none(&self.handle));
            line("Sequence:", &seq.to_string());
            line("Owner:", &or_none(&self.owner));
            line("Node:", &or_none(&self.node));
        }
        let rule = self
            .rule
            .map_or_else(String::new, |rule| format!(" (rule {rule})"));
        line("Verdict:", &format!("{}: {}{rule}", self.verdict, self.why));
        for (i, fact) in self.evidence.iter().enumerate() {
            line(if i == 0 { "Evidence:" } else { "" }, fact);
        }
        for (label, others) in [
            ("Same handle:", &self.others_of_handle),
            ("Same sandbox:", &self.others_of_sandbox),
        ] {
            for (i, other) in others.iter().enumerate() {
                let text = format!("{} {}: {}", other.ip, other.verdict, other.why);
                line(if i == 0 { label } else { "" }, &text);
            }
        }
        if let Some(release) = &self.release {
            line("Released:", release);
        }
        if let Some(changes) = self.would_change {
            line("Changes if:", changes);
        }
        if self.seq.is_none() {
            let can = if self.obstacles.is_empty() {
                "yes"
            } else {
                "no"
            };
            line("Assignable:", can);
            for reason in &self.obstacles {
                line("", reason);
            }
        }
        for (i, pod) in self.waiting_pods.iter().enumerate() {
            line(if i == 0 { "Waiting pods:" } else { "" }, pod);
        }
        out
    }
}

/// Width of the labels.
const LABEL: usize = 14;

/// Formats a labelled text; continuation lines are indented.
pub(super) fn field(screen: &Screen, label: &str, text: &str) -> String {
    let folded = screen.fold(text, LABEL);
    format!("{label:LABEL$}{}", &folded[LABEL..])
}

/// Returns the pool that contains an address outside of all blocks.
fn pool_of(loaded: &Loaded, ip: IpAddr) -> Option<String> {
    let mut pools = loaded.cache.tracker.pools();
    let found = pools.find(|(_, _, cidr)| cidr.is_some_and(|cidr| cidr.contains(&ip)));
    found.map(|(name, _, _)| name.into())
}

/// Returns when a cooling address was released.
fn cooling_since(loaded: &Loaded, ip: IpAddr) -> Option<Time> {
    loaded.cache.blocks_with(ip).find_map(|(_, block)| {
        let cidr = BlockCidr::new(block.cidr).ok()?;
        let row = loaded.rows().find::<BlockKind>(&cidr)?;
        row.value.entry(cidr.ordinal(ip)?)?.released_at
    })
}

/// Describes when the operator would release an address that nothing holds back.
fn release_text(state: LeakState, wait: Wait, limits: &GracePeriods) -> String {
    let grace = match wait {
        _ if state == LeakState::GcOff => {
            return "never automatically, because the leak grace period is 0".into();
        }
        Wait::Now => return "at once, because the node has departed".into(),
        Wait::WithNode => return "after all other addresses of the departed node".into(),
        Wait::Grace => limits.grace,
        Wait::VmGrace => limits.grace.max(limits.vm_floor),
    };
    let minutes = grace.num_minutes();
    let seconds = grace.num_seconds() % 60;
    let grace = match (minutes, seconds) {
        (0, seconds) => format!("{seconds} s"),
        (minutes, 0) => format!("{minutes} min"),
        (minutes, seconds) => format!("{minutes} min {seconds} s"),
    };
    format!("{grace} after the operator first observed the leak (leak grace period)")
}

/// Reads since when the owner of an allocation is being deleted, and its node is not ready. Only a
/// live cluster is asked.
fn read_times(loaded: &Loaded, a: &ExplainedAllocation) -> Vec<String> {
    let Some(cluster) = &loaded.cluster else {
        return Vec::new();
    };
    let cache = &loaded.cache;
    let mut found = Vec::new();
    let times_of = |namespace: &str, name: &str| match &loaded.by_name.excerpt {
        Some(excerpt) => excerpt.times(namespace, name),
        None => cluster.wait(object_times(cluster.store.connection(), namespace, name)),
    };
    let pod = cache.slot(a.at).and_then(|(_, slot)| match slot.class() {
        OwnerClass::Pod(pod) => Some(cache.pod_name(pod)),
        _ => None,
    });
    if let Some((namespace, name)) = pod
        && let Some(times) = times_of(namespace, name)
        && let Some(at) = times.deleted
    {
        let at = to_rfc3339(at);
        found.push(format!(
            "pod {namespace}/{name} is being deleted, due at {at}"
        ));
    }
    if let Some(node) = &a.node
        && let Some(times) = times_of("", node)
        && let Some(since) = times.not_ready
    {
        let since = to_rfc3339(since);
        found.push(format!("node {node} has not been ready since {since}"));
    }
    found
}
