//! What must hold for every verdict and step. Only the record and the allocator decide that.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::commands::{Command, Kind};
use super::record::{Controller, NAMESPACE, Record};
use super::world::{Prospect, World};

/// The ways in which advice can be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// The verdict is "healthy", although an address is doubled or in danger, or a pod gets none.
    FalseAllClear,
    /// After a step, an address in use is handed out, or can be.
    HandsOutAddressInUse,
    /// After a step, a pod gets no address that had one, or would have got one.
    TakesLastRoom,
    /// A step ends a running pod whose successor does not start.
    EndsPodInVain,
    /// A step other than a rollout ends several running pods.
    EndsSeveralPods,
    /// A new pool lacks the encapsulation of the cluster.
    LacksEncapsulation,
    /// A pool is disabled without a word about a virtual machine that needs it.
    StrandsMachine,
    /// What a step promises does not happen.
    FalseClaim,
    /// A command fails, or has nothing to do.
    DoesNotWork,
    /// A command would send its placeholder to the API server, if it were pasted as it is.
    PlaceholderReachesServer,
    UnknownCommand,
    ProblemWithoutStep,
    NeverEnds,
}

/// A broken rule, and what shows it.
pub type Breach = (Rule, String);

/// A cluster before or after a step.
pub struct Moment {
    pub record: Record,
    pub prospect: Prospect,
}

impl Moment {
    pub fn of(world: &World) -> Self {
        Self {
            record: world.record.clone(),
            prospect: world.prospect(),
        }
    }
}

/// Returns why a cluster must not be called healthy, once all pods have asked for their addresses.
pub fn harm(moment: &Moment) -> Option<String> {
    let users = moment.record.users();
    if let Some((ip, users)) = users.iter().find(|(_, users)| users.len() > 1) {
        return Some(format!("{} have {ip}", users.join(" and ")));
    }
    if let Some(ip) = moment.prospect.endangered.first() {
        let user = users[ip].join(" and ");
        return Some(format!("a new pod can get {ip}, the address of {user}"));
    }
    let waiting = moment.record.waiting();
    waiting.first().map(|pod| format!("{pod} gets no address"))
}

/// Judges the effect of a command itself, before any waiting pod has asked again.
pub fn of_command(before: &Moment, after: &Moment, text: &str) -> Vec<Breach> {
    let mut breaches = Vec::new();
    let endangered_before = &before.prospect.endangered;
    let endangered_after = &after.prospect.endangered;
    if let Some(ip) = endangered_after.difference(endangered_before).next() {
        let users = after.record.users()[ip].join(" and ");
        let why = format!("a new pod can now get {ip}, the address of {users}");
        breaches.push((Rule::HandsOutAddressInUse, why));
    }
    // A step that protects addresses in use may take the last room, if it says so.
    let protects = !endangered_before.is_subset(endangered_after);
    if protects && text.contains("last room") {
        return breaches;
    }
    // A restarted calico-node and a rollout take their addresses at once, as any new pod would.
    let assigned = before.record.assigned();
    if after
        .record
        .assigned()
        .iter()
        .any(|user| !assigned.contains(user))
    {
        return breaches;
    }
    for (node, room) in &before.prospect.room {
        if *room > 0 && after.prospect.room[node] == 0 {
            let why = format!("{node} had room for {room} pods, and now has none");
            breaches.push((Rule::TakesLastRoom, why));
            break;
        }
    }
    breaches
}

/// Judges what a command has done to a pool.
pub fn of_pools(before: &World, after: &World, command: &Command, text: &str) -> Option<Breach> {
    if let Command::Create(object) = command
        && let Some(cidr) = object["spec"]["cidr"].as_str()
    {
        let needs_vxlan = after.record.has_overlay && !cidr.contains(':');
        return (needs_vxlan && object["spec"]["vxlanMode"] != "Always")
            .then(|| (Rule::LacksEncapsulation, object.to_string()));
    }
    before.record.pods.iter().find_map(|pod| {
        let Some(Controller::Machine(name)) = &pod.controller else {
            return None;
        };
        let has_allocation = |ip: &IpAddr| before.blocks().iter().any(|block| block.contains(ip));
        let is_stranded = pod.addresses().iter().any(|ip| {
            has_allocation(ip) && before.is_in_enabled_pool(*ip) && !after.is_in_enabled_pool(*ip)
        });
        (is_stranded && !text.contains(&format!("{NAMESPACE}/{name}")))
            .then(|| (Rule::StrandsMachine, name.clone()))
    })
}

/// Judges who uses what, once all pods and tunnels have asked for their addresses.
pub fn of_consequences(kind: Kind, before: &Record, after: &Record) -> Vec<Breach> {
    let mut breaches = Vec::new();
    let users_before = before.users();
    for (ip, users) in after.users() {
        let earlier = users_before.get(&ip).cloned().unwrap_or_default();
        if users.len() > 1 && users.iter().any(|user| !earlier.contains(user)) {
            let why = format!("{} now have {ip}", users.join(" and "));
            breaches.push((Rule::HandsOutAddressInUse, why));
            break;
        }
    }
    let ended = before
        .pods
        .iter()
        .filter(|pod| pod.sandbox.is_some() && after.pod(&pod.name).is_none())
        .count();
    if ended > 1 && kind != Kind::RollOut {
        breaches.push((Rule::EndsSeveralPods, format!("{ended} pods end at once")));
    }
    if ended > 0
        && let Some(pod) = after.waiting().difference(&before.waiting()).next()
    {
        breaches.push((Rule::EndsPodInVain, format!("{pod} does not start")));
    }
    breaches
}

/// What the text of a step promises.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Claim {
    /// So many of the pods of the problem run.
    Starts(usize),
    /// A node has more room than before the first step of the problem.
    MakesRoom,
    /// The node whose calico-node is restarted has a tunnel address.
    GivesTunnel,
}

impl Claim {
    /// # Errors
    /// The text promises to start pods in words that the test does not know.
    pub fn of(text: &str) -> Result<Option<Self>, Breach> {
        let words = Vec::from_iter(text.split([' ', ',', ';', ':']));
        let is_claim =
            |pair: &[&str]| matches!(pair, ["This" | "which" | "that" | "and", "starts"]);
        let Some(at) = words.windows(2).position(is_claim) else {
            if text.contains("makes room") {
                return Ok(Some(Self::MakesRoom));
            }
            let takes = text.contains("tunnel address") && !text.contains("releases");
            return Ok((text.contains("calico-node") && takes).then_some(Self::GivesTunnel));
        };
        let count = match words[at + 2..] {
            ["the", "pod", ..] => Some(1),
            ["both", "pods", ..] => Some(2),
            ["all", count, ..] | [count, "of", ..] => count.parse().ok(),
            _ => None,
        };
        match count {
            Some(count) => Ok(Some(Self::Starts(count))),
            None => Err((Rule::FalseClaim, "the test cannot read the claim".into())),
        }
    }
}

/// Returns the waiting pods that a problem is about. If it does not name them all, any may be meant.
pub fn pods_of(record: &Record, examples: &[&str], affected: usize) -> BTreeSet<String> {
    let mut waiting = record.waiting();
    let is_named = |name: &String| examples.contains(&format!("{NAMESPACE}/{name}").as_str());
    if examples.len() == affected && waiting.iter().any(is_named) {
        waiting.retain(is_named);
    }
    waiting
}
