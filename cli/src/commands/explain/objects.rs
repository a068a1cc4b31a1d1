//! Explanations of pods, virtual machines, nodes and handles.

use std::collections::BTreeSet;

use ipam::audit::FindingKind;
use ipam::model::AffinityKind;
use ipam::{HandleId, Owner};
use ipam_accounting::explain::pod_line;
use ipam_accounting::facts::{Lookup, NodeId, PodId};
use ipam_accounting::plural::quantity;
use ipam_accounting::{Evidence as _, VerdictKind};
use ipam_diagnosis::{Fate, Step, Target, changes};
use ipam_inspect::empty_blocks::of_deleted_nodes;
use ipam_inspect::release_rules::AnyLeakState;

use super::address::field;
use super::{ExplainTarget, ExplainedAddress};
use crate::output::{Screen, TextTable, text as column};
use crate::snapshot::Loaded;
use crate::steps::{sentence, steps_text};
use crate::waiting::StuckPod;

/// Number of addresses of an object beyond which each gets only a row of a table.
const MOST_IN_DETAIL: usize = 8;

/// Formats the explanation of an object, followed by its addresses. `waiting` holds the pod or the
/// pods of the node, as far as they wait for an address.
pub(super) fn text(
    loaded: &Loaded,
    target: &ExplainTarget,
    addresses: &[ExplainedAddress],
    waiting: &[StuckPod],
    named: &Target,
    screen: &Screen,
) -> String {
    let head = match target {
        ExplainTarget::Address(_) => String::new(),
        ExplainTarget::Pod(pod) => pod_text(loaded, *pod, addresses, waiting, screen),
        ExplainTarget::Vm(vm) => field(screen, "VM:", loaded.cache.vm_text(*vm)),
        ExplainTarget::Handle(handle) => handle_text(loaded, handle, screen),
        ExplainTarget::Node(node) => {
            return node_text(loaded, *node, addresses, waiting, named, screen);
        }
    };
    if addresses.len() > MOST_IN_DETAIL {
        return format!("{head}\n{}", address_table(addresses, screen));
    }
    let texts = addresses.iter().map(|address| address.text(screen));
    let parts = Some(head).filter(|head| !head.is_empty()).into_iter();
    parts.chain(texts).collect::<Vec<_>>().join("\n")
}

fn pod_text(
    loaded: &Loaded,
    pod: PodId,
    addresses: &[ExplainedAddress],
    waiting: &[StuckPod],
    screen: &Screen,
) -> String {
    let cache = &loaded.cache;
    let name = cache.pod_text(pod);
    let mut out = field(screen, "Pod:", &format!("{name} {}", pod_line(cache, pod)));
    if addresses.is_empty() {
        let why = match cache.pod(pod) {
            Lookup::Seen(facts) if facts.host_network => "the pod uses the host network",
            Lookup::Seen(facts) if facts.node.is_none() => "the pod is not scheduled yet",
            Lookup::Seen(_) => "no address is allocated to the pod",
            _ => "no address is allocated to a pod with this name",
        };
        out += &field(screen, "Addresses:", &format!("none ({why})"));
    }
    let explained = |pod: &&StuckPod| addresses.is_empty() || pod.leaks;
    for pod in waiting.iter().filter(explained) {
        out += &field(screen, "Reason:", &pod.explanation);
        out += &field(screen, "Fix:", &pod.remedy);
    }
    out
}

fn handle_text(loaded: &Loaded, handle: &HandleId, screen: &Screen) -> String {
    let mut out = field(screen, "Handle:", handle.as_str());
    match loaded.handle(handle) {
        None => out += &field(screen, "Object:", "the IPAMHandle object does not exist"),
        Some(row) => {
            let counts = row.value.blocks.iter();
            let counts: Vec<String> = counts
                .map(|(cidr, n)| format!("{n} in block {cidr}"))
                .collect();
            let counts = if counts.is_empty() {
                "none".into()
            } else {
                counts.join(", ")
            };
            out += &field(
                screen,
                "Counted:",
                &format!("{counts} (according to the IPAMHandle object)"),
            );
        }
    }
    let has_any = loaded
        .cache
        .handle_id(handle.as_str())
        .is_some_and(|id| !loaded.cache.members(id).is_empty());
    if !has_any {
        out += &field(
            screen,
            "Addresses:",
            "none (no block contains an address with this handle)",
        );
    }
    out
}

fn node_text(
    loaded: &Loaded,
    node: NodeId,
    addresses: &[ExplainedAddress],
    waiting: &[StuckPod],
    named: &Target,
    screen: &Screen,
) -> String {
    let cache = &loaded.cache;
    let name = cache.node_text(node);
    let state = match cache.node(node) {
        Lookup::Seen(()) => "exists",
        Lookup::Absent => "was deleted (its Node object does not exist)",
        Lookup::Unsure => "may or may not exist",
    };
    let mut out = field(screen, "Node:", &format!("{name} {state}"));
    let blocks: Vec<String> = cache
        .owned_blocks(node)
        .map(|(cidr, _)| cidr.to_string())
        .collect();
    let owner = Owner::Host(name.into());
    let rows = loaded.dump.store.rows::<AffinityKind>();
    let without = rows.iter().filter(|row| row.key.0 == owner);
    let without = without.filter(|row| !blocks.contains(&row.key.1.to_string()));
    let without: Vec<String> = without.map(|row| row.key.1.to_string()).collect();
    for (label, list) in [("Blocks:", &blocks), ("No block:", &without)] {
        if !list.is_empty() {
            out += &field(screen, label, &list.join(", "));
        }
    }
    let departed = cache.node(node).is_absent();
    if departed && !blocks.is_empty() {
        out += &match kept_by(addresses) {
            Some(addresses) => field(screen, "Kept by:", &addresses),
            None => empty_blocks_text(loaded, name, named, screen),
        };
    }
    for (i, pod) in waiting.iter().enumerate() {
        let label = if i == 0 { "Waiting pods:" } else { "" };
        let text = format!("{}: {}", pod.full_name(), pod.explanation);
        out += &field(screen, label, &text);
    }
    if !addresses.is_empty() {
        out.push('\n');
        out += &address_table(addresses, screen);
    }
    out
}

fn address_table(addresses: &[ExplainedAddress], screen: &Screen) -> String {
    let mut table = TextTable::new([
        column("ADDRESS", 0),
        column("VERDICT", 0),
        column("RULE", 1),
        column("OWNER", 2),
        column("RELEASE", 3),
    ]);
    for a in addresses {
        table.row([
            a.ip.to_string(),
            a.verdict.to_string(),
            rule(a).into(),
            a.owner.clone().unwrap_or_else(|| a.used_by.join(", ")),
            a.release.clone().unwrap_or_default(),
        ]);
    }
    table.render(screen)
}

/// Formats each remedy for the addresses once.
pub(super) fn remedies(addresses: &[ExplainedAddress], target: &Target, screen: &Screen) -> String {
    let mut seen = BTreeSet::new();
    let mut out = String::new();
    for address in addresses.iter().filter(|a| !a.steps.is_empty()) {
        if seen.insert((address.fate, &address.remedy)) {
            let conflict = match address.seq {
                Some(_) => "an address is used by a pod or node that does not own it",
                None => "IPAM may assign an address that is already in use to another pod",
            };
            let cause = address.fate.map_or(conflict, Fate::reason);
            let heading = format!("{} Suggested steps:", sentence(cause, '.'));
            out += &format!("\n{}", screen.fold(&heading, 0));
            out += &steps_text(&address.steps, target, 2, screen);
        }
    }
    out
}

/// Returns the rule of an address, or the finding of one that is in use without an allocation.
fn rule(address: &ExplainedAddress) -> &'static str {
    if address.used_by.is_empty() {
        address.rule.unwrap_or_default()
    } else {
        FindingKind::UsedUnallocated.name()
    }
}

/// Says for each block of a departed node without addresses what keeps it, or how to release it.
fn empty_blocks_text(loaded: &Loaded, node: &str, named: &Target, screen: &Screen) -> String {
    let mut blocks = of_deleted_nodes(&loaded.cache, loaded.active_opt_outs());
    blocks.0.retain(|block| block.node == node);
    let mut out = String::new();
    for block in &blocks.0 {
        if let Some(kept) = block.kept {
            out += &field(screen, "Kept:", &format!("{}, because {kept}", block.cidr));
        }
    }
    if let count @ 1.. = blocks.releasable().count() {
        let are = quantity(count, "block is", "blocks are");
        let step = Step::run(
            "if no operator releases empty blocks, release them manually",
            changes::release_empty_blocks(),
        );
        let remedy = format!(
            "{are} empty; {}",
            loaded.release_guard().apply(step).clause(named)
        );
        out += &field(screen, "Fix:", &remedy);
    }
    out
}

/// Describes the addresses that keep the blocks of a departed node, if there are any.
fn kept_by(addresses: &[ExplainedAddress]) -> Option<String> {
    let count = |test: &dyn Fn(&ExplainedAddress) -> bool| {
        addresses.iter().filter(|address| test(address)).count()
    };
    let is = |a: &ExplainedAddress, kind| a.verdict == kind;
    let held = |a: &ExplainedAddress| a.state.is_some_and(AnyLeakState::is_held);
    let parts = [
        (
            count(&|a| is(a, VerdictKind::InUse)),
            "address in use",
            "addresses in use",
        ),
        (
            count(&|a| is(a, VerdictKind::Unknown)),
            "address that may be in use",
            "addresses that may be in use",
        ),
        (
            count(&|a| is(a, VerdictKind::Leaked) && held(a)),
            "leaked address that is held back",
            "leaked addresses that are held back",
        ),
        (
            count(&|a| is(a, VerdictKind::Leaked) && !held(a)),
            "leaked address that is waiting to be released",
            "leaked addresses that are waiting to be released",
        ),
    ];
    let parts: Vec<String> = parts
        .into_iter()
        .filter(|(n, ..)| *n > 0)
        .map(|(n, singular, plural)| quantity(n, singular, plural))
        .collect();
    (!parts.is_empty()).then(|| parts.join(", "))
}
