//! Asks the diagnosis what gives nodes and namespaces more room.

use std::cell::LazyCell;
use std::collections::BTreeMap;

use ipam::audit::AnyFinding;
use ipam::capacity::{NamespaceRequest, NodeRoom};
use ipam::pools::Family;
use ipam_accounting::facts::NodeId;
use ipam_diagnosis::{Affected, Facts, Forecast, Remedies, RoomAdvice, Step, Target};

use super::RoomOfNode;

/// The remedy for a node that never meets its limit.
const NEEDS_NOTHING: &str = "no action is needed, because the node has enough addresses to reach \
    its kubelet's pod limit";

/// A row, and what it was made from.
pub(super) struct Counted {
    pub row: RoomOfNode,
    pub node: NodeId,
    pub family: Family,
    pub room: NodeRoom,
}

/// A limit that is worth a remedy.
pub(super) struct Remedy {
    /// Who meets which limit.
    pub cause: String,
    pub steps: Vec<Step>,
}

impl Remedy {
    /// Returns whether a step releases leaks.
    pub(super) fn releases(&self) -> bool {
        let release = Some(Forecast::release_all());
        self.steps.iter().any(|step| step.command == release)
    }
}

/// How a node stands with its limit, the worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    /// It has met the limit, or will before its kubelet is full.
    RunsOut,
    /// All of its room is in the blocks of others.
    Borrows,
    Fine,
}

/// Nodes with equal keys have one remedy.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    standing: Standing,
    limit: &'static str,
    reason: String,
    pools: Vec<String>,
    family: Family,
}

impl Counted {
    fn key(&self) -> Key {
        let row = &self.row;
        let standing = if row.runs_out || row.room == 0 {
            Standing::RunsOut
        } else if row.own == 0 && row.claimable == 0 {
            Standing::Borrows
        } else {
            Standing::Fine
        };
        Key {
            standing,
            limit: row.limit,
            reason: row.reason.clone(),
            pools: row.pools.clone(),
            family: self.family,
        }
    }
}

/// Describes the limit that some nodes meet; `None` if it needs no remedy. `is_full` says that none
/// of them has an address left.
fn describe_limit(key: &Key, names: &Affected, is_full: bool) -> Option<String> {
    let Key { limit, reason, .. } = key;
    let (noun, has, each) = match names.count {
        1 => ("Node", "has", ""),
        _ => ("Nodes", "have", ". This happens on each node"),
    };
    let nodes = format!("{noun} {}", names.phrase(2));
    match key.standing {
        Standing::RunsOut if is_full => Some(format!(
            "{nodes} {has} no address left for a new pod ({limit}){each} because {reason}."
        )),
        Standing::RunsOut => Some(format!(
            "{nodes} can run out of addresses ({limit}){each} when {reason}."
        )),
        Standing::Borrows => Some(format!(
            "{nodes} cannot claim a new block ({limit}), so new pods must borrow addresses \
             from other blocks."
        )),
        Standing::Fine => None,
    }
}

/// Fills in the remedy of each row, which must be sorted by room. Returns those that are needed.
pub(super) fn for_nodes(
    facts: &Facts<'_>,
    counted: &mut [Counted],
    namespace: &NamespaceRequest,
    target: &Target,
) -> Vec<Remedy> {
    let mut groups = BTreeMap::<Key, Vec<&mut Counted>>::new();
    for node in counted {
        groups.entry(node.key()).or_default().push(node);
    }
    let advice = LazyCell::new(|| RoomAdvice::new(facts));
    let mut remedies = Vec::<Remedy>::new();
    for (key, members) in groups {
        let nodes = Vec::from_iter(members.iter().map(|member| (member.node, &member.room)));
        let names_no_pool = namespace.pools.iter().all(Vec::is_empty);
        let steps = match key.standing {
            Standing::Fine => None,
            Standing::Borrows if names_no_pool => {
                let advice = advice.as_ref();
                advice.map(|advice| advice.end_borrowing(key.family, &key.pools, nodes.len()))
            }
            Standing::RunsOut | Standing::Borrows => {
                let advice = advice.as_ref();
                advice.map(|advice| advice.for_nodes(&nodes, key.family, namespace))
            }
        };
        let steps = steps.unwrap_or_else(|| vec![Step::say(NEEDS_NOTHING)]);
        let names = Affected::of(members.iter().map(|member| &member.row.node));
        let is_full = members.iter().all(|member| member.row.room == 0);
        let cause = describe_limit(&key, &names, is_full);
        let remedy = Step::joined(&steps, target);
        for member in members {
            member.row.remedy.clone_from(&remedy);
        }
        if let Some(cause) = cause {
            // Both families may meet the same limit.
            match remedies.iter_mut().find(|known| known.cause == cause) {
                Some(known) => {
                    let new = Vec::from_iter(
                        steps.into_iter().filter(|step| !known.steps.contains(step)),
                    );
                    known.steps.extend(new);
                }
                None => remedies.push(Remedy { cause, steps }),
            }
        }
    }
    remedies
}

/// Returns the remedies for the findings about namespaces without room.
pub(super) fn for_namespaces(facts: &Facts<'_>, full: &[AnyFinding]) -> Vec<Remedy> {
    let facts = Facts {
        findings: Some(full),
        ..*facts
    };
    let groups = Remedies::new(&facts).groups(full);
    let remedies = groups.into_iter().filter_map(|group| {
        let first = group.findings.first()?;
        let mut cause = format!("Namespace {} {}.", first.object.name, first.message);
        let others = group.findings[1..]
            .iter()
            .map(|finding| &finding.object.name);
        if group.findings.len() > 1 {
            cause += &format!(" The same applies to {}.", Affected::of(others).phrase(3));
        }
        let steps = group.steps;
        Some(Remedy { cause, steps })
    });
    remedies.collect()
}
