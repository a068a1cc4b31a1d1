//! What must hold for every verdict and step. Only the record and the allocator decide that.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::model::BlockKind;

use super::commands::{Command, Kind};
use super::dump::list;
use super::faults::parts;
use super::reachability::unreachable;
use super::record::{Controller, NAMESPACE, Pod, Record};
use super::world::{EnabledPool, Prospect, World};
use crate::support::cluster::text;

/// The ways in which advice can be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// The verdict is "healthy", although an address has two users, or a new pod can get it.
    HealthyWithAddressInDanger,
    /// The verdict is "healthy", although two pools can give the same address to the next pods.
    HealthyWithCollidingPools,
    /// The verdict is "healthy", although a pod gets no network.
    HealthyWithStuckPod,
    /// The verdict is "healthy", although other nodes cannot reach a running pod.
    HealthyWithUnreachablePod,
    /// After a step that does not say so, a pod or its successor is no longer reachable.
    CutsPodOff,
    /// After a step, an address in use is handed out, or can be.
    HandsOutAddressInUse,
    /// After a step, a pod gets no address that had one, or would have got one.
    TakesLastRoom,
    /// A step ends a running pod whose successor does not start.
    EndsPodInVain,
    /// A step other than a rollout ends several running pods.
    EndsSeveralPods,
    /// A command rolls out a Deployment that keeps data, or deletes its only running pod.
    EndangersData,
    /// A new pool lacks the encapsulation of the cluster.
    LacksEncapsulation,
    /// A pool is disabled without a word about a virtual machine that needs it.
    StrandsMachine,
    /// Of two pools that collide, the one with more users is disabled.
    DisablesBusierPool,
    /// Steps that only serve to add free addresses add none.
    AddsNoAddress,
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
pub fn of_all_clear(world: &World) -> Option<Breach> {
    let users = world.record.users();
    if let Some((ip, users)) = users.iter().find(|(_, users)| users.len() > 1) {
        let why = format!("{} have {ip}", users.join(" and "));
        return Some((Rule::HealthyWithAddressInDanger, why));
    }
    if let Some(ip) = world.prospect().endangered.first() {
        let user = users[ip].join(" and ");
        let why = format!("a new pod can get {ip}, the address of {user}");
        return Some((Rule::HealthyWithAddressInDanger, why));
    }
    if let Some(ip) = address_of_two_pools(world) {
        let why = format!("two new pods can get {ip}");
        return Some((Rule::HealthyWithCollidingPools, why));
    }
    if let Some((pod, why)) = unreachable(world).pop_first() {
        return Some((Rule::HealthyWithUnreachablePod, format!("{pod}: {why}")));
    }
    let pod = world.record.waiting().pop_first()?;
    Some((Rule::HealthyWithStuckPod, format!("{pod} gets no network")))
}

/// Returns an address that Calico's plugin would assign from blocks of two pools.
fn address_of_two_pools(world: &World) -> Option<IpAddr> {
    let pools = world.enabled_pools();
    let is_inside_another = |inner: &&EnabledPool| {
        let mut outer = pools.iter().filter(|pool| pool.cidr.contains(&inner.cidr));
        outer.any(|outer| outer.collides_with(inner))
    };
    pools
        .iter()
        .filter(is_inside_another)
        .flat_map(|inner| parts(inner.cidr, 0))
        .map(|host| host.addr())
        .find(|ip| !world.is_reserved(*ip))
}

/// Judges a printed command, whether or not the person runs it.
pub fn of_data(command: &Command, record: &Record) -> Option<Breach> {
    let is_single_writer = |name: &&String| {
        record.pod(name).is_some_and(|pod| {
            let mut running = record
                .pods
                .iter()
                .filter(|other| other.sandbox.is_some() && (pod.is_crashing || !other.is_crashing));
            record.keeps_data(pod)
                && pod.sandbox.is_some()
                && running.all(|other| other.name == pod.name || other.controller != pod.controller)
        })
    };
    let name = match command {
        Command::DeletePods(names) => names.iter().find(is_single_writer),
        Command::RollOut(name) => record.with_data.get(name),
        _ => None,
    }?;
    Some((Rule::EndangersData, format!("{name} keeps data")))
}

/// Judges the effect of a command itself, before any waiting pod has asked again.
pub fn of_command(command: &Command, before: &Moment, after: &Moment) -> Vec<Breach> {
    let mut breaches = Vec::new();
    let endangered_before = &before.prospect.endangered;
    let endangered_after = &after.prospect.endangered;
    let exposed = match command {
        // The lock was all that protected these addresses.
        Command::Unlock => endangered_after.first(),
        _ => endangered_after.difference(endangered_before).next(),
    };
    if let Some(ip) = exposed {
        let users = after.record.users()[ip].join(" and ");
        let why = format!("a new pod can now get {ip}, the address of {users}");
        breaches.push((Rule::HandsOutAddressInUse, why));
    }
    if only_protects(command, &before.record) {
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

/// Returns whether a command adopts or reserves only addresses in use. Such a command may take the
/// last free addresses of a node.
fn only_protects(command: &Command, record: &Record) -> bool {
    match command {
        Command::Adopt(_) => true,
        Command::Create(object) if object["kind"] == "IPReservation" => {
            let users = record.users();
            list(&object["spec"]["reservedCIDRs"])
                .iter()
                .flat_map(|range| parts(text(range).parse().expect("a range"), 0))
                .all(|host| users.contains_key(&host.addr()))
        }
        _ => false,
    }
}

/// Judges what a command has done to a pool.
pub fn of_pools(before: &World, after: &World, command: &Command, text: &str) -> Option<Breach> {
    if let Command::Create(object) = command
        && let Some(cidr) = object["spec"]["cidr"].as_str()
    {
        let record = &after.record;
        let needs_vxlan = record.has_overlay && !record.is_mixed && !cidr.contains(':');
        return (needs_vxlan && object["spec"]["vxlanMode"] != "Always")
            .then(|| (Rule::LacksEncapsulation, object.to_string()));
    }
    if let Command::PatchPool { name, .. } = command
        && let Some(other) = less_used_alternative(before, name)
    {
        return Some((Rule::DisablesBusierPool, format!("{other} has fewer users")));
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

/// Returns a pool that collides with the enabled pool `name`, and has fewer allocations than that
/// pool has users.
fn less_used_alternative(world: &World, name: &str) -> Option<String> {
    let pools = world.enabled_pools();
    let pool = pools.iter().find(|pool| pool.name == name)?;
    let mut blocks = world.blocks();
    blocks.retain(|block| pool.has_block(*block));
    let mut users = world.record.assigned();
    users.retain(|(ip, _)| blocks.iter().any(|block| block.contains(ip)));
    let allocations = |other: &EnabledPool| -> usize {
        let rows = world.store.rows::<BlockKind>();
        rows.iter()
            .filter(|row| other.has_block(row.key.net()))
            .map(|row| row.value.allocated().count())
            .sum()
    };
    pools
        .iter()
        .find(|other| other.collides_with(pool) && allocations(other) < users.len())
        .map(|other| other.name.clone())
}

/// Judges all steps of a remedy together, because a step may only prepare the next one.
pub fn of_remedy(kinds: &[Kind], before: &World, after: &World) -> Option<Breach> {
    let only_adds_addresses = |kind: &Kind| {
        matches!(
            kind,
            Kind::Simulate
                | Kind::CreatePool
                | Kind::EnablePool
                | Kind::Configure
                | Kind::ReleaseEmptyBlocks
        )
    };
    let is_judged = kinds.iter().all(only_adds_addresses)
        && kinds.iter().any(|kind| *kind != Kind::ReleaseEmptyBlocks);
    let is_in_vain = is_judged
        && after.record.assigned().len() <= before.record.assigned().len()
        && after.prospect().addresses <= before.prospect().addresses;
    is_in_vain.then(|| (Rule::AddsNoAddress, "no node has more addresses".into()))
}

/// Judges what a step with this text has done to traffic, once calico-node has reacted.
pub fn of_traffic(before: &World, after: &World, text: &str) -> Option<Breach> {
    if text.contains("unreachable") {
        return None;
    }
    let cut_off = unreachable(before);
    let was_reachable = |pod: &Pod| pod.sandbox.is_some() && !cut_off.contains_key(&pod.name);
    unreachable(after).into_iter().find_map(|(name, why)| {
        let node = &after.record.pod(&name)?.node;
        let was_replaced = |pod: &&Pod| pod.node == *node && after.record.pod(&pod.name).is_none();
        let predecessor = || before.record.pods.iter().find(was_replaced);
        let earlier = before.record.pod(&name).or_else(predecessor)?;
        was_reachable(earlier).then(|| (Rule::CutsPodOff, format!("{name}: {why}")))
    })
}

/// Judges who uses what, once all pods and tunnels have asked for their addresses.
pub fn of_consequences(command: &Command, before: &Record, world: &World) -> Vec<Breach> {
    let after = &world.record;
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
    if ended > 1 && !matches!(command, Command::RollOut(_)) {
        breaches.push((Rule::EndsSeveralPods, format!("{ended} pods end at once")));
    }
    if ended > 0
        && let Some(pod) = after.waiting().difference(&before.waiting()).next()
    {
        breaches.push((Rule::EndsPodInVain, format!("{pod} does not start")));
    }
    if let Command::RestartCalicoNode(name) = command
        && (after.has_overlay && !after.is_mixed || !world.tunnel_pools().is_empty())
        && after.node(name).is_some_and(|node| node.tunnel.is_none())
    {
        breaches.push((Rule::FalseClaim, format!("{name} has no tunnel address")));
    }
    breaches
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
