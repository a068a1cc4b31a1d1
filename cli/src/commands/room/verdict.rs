//! The sentences that end the result of `room`.

use std::collections::BTreeSet;

use ipam_accounting::plural::quantity;
use ipam_diagnosis::{Affected, Command, Target};

use super::{RoomOfNode, RoomSummary};
use crate::snapshot::NotJudged;

/// Maximum number of nodes or namespaces that a sentence names.
const NAMED: usize = 3;

/// Returns what the rows mean for the next pods.
pub(super) fn verdict(rows: &[RoomOfNode], summary: &RoomSummary, target: &Target) -> String {
    let mut sentences = Vec::new();
    if summary.locked {
        let doctor = Command::ipamctl("doctor").line(target);
        sentences.push(format!(
            "The datastore is locked, so no pod gets an address, whatever the room: run `{doctor}`."
        ));
    }
    sentences.extend(full_nodes(summary));
    sentences.extend(overdrawn_nodes(rows));
    let is_clear = sentences.is_empty();
    sentences.extend(full_namespaces(summary));
    if is_clear {
        sentences.extend(all_clear(rows, summary));
    }
    let contested = rows.iter().filter(|row| row.contested);
    let contested = BTreeSet::from_iter(contested.map(|row| &row.node)).len();
    if contested > 0 {
        sentences.push(format!(
            "{contested} nodes cannot borrow and are about to need a block, but fewer are left: add \
             a pool."
        ));
    }
    if !summary.without_pool.is_empty() {
        let names = Affected::of(&summary.without_pool).phrase(NAMED);
        sentences.push(format!(
            "No pool is meant for {names}, where no pod needs an address now."
        ));
    }
    sentences.extend(NotJudged(summary.not_judged.clone()).sentence());
    if sentences.is_empty() {
        sentences.push("No node gets its addresses from Calico's IPAM.".into());
    }
    sentences.join(" ")
}

fn full_nodes(summary: &RoomSummary) -> Option<String> {
    let all = summary.nodes;
    match summary.without_room {
        0 => None,
        _ if all == 1 => Some("The next pod gets no address on this node.".into()),
        full => Some(format!(
            "The next pod gets no address on {full} of {all} nodes."
        )),
    }
}

/// Names the tightest node that has room, but less than its pods wait for.
fn overdrawn_nodes(rows: &[RoomOfNode]) -> Option<String> {
    let is_overdrawn = |row: &&RoomOfNode| (1..row.waiting as u128).contains(&row.room);
    let nodes = BTreeSet::from_iter(rows.iter().filter(is_overdrawn).map(|row| &row.node));
    let first = rows.iter().find(is_overdrawn)?;
    let others = match nodes.len() - 1 {
        0 => String::new(),
        more => format!(
            "; likewise on {}",
            quantity(more, "more node", "more nodes")
        ),
    };
    Some(format!(
        "On node {}, {} pods wait, and only {} an address{others}.",
        first.node,
        first.waiting,
        quantity(first.room, "gets", "get")
    ))
}

fn full_namespaces(summary: &RoomSummary) -> Option<String> {
    let full = summary.namespaces.iter().filter(|row| row.room == 0);
    let names = Affected::of(BTreeSet::from_iter(full.map(|row| &row.namespace)));
    let (noun, named) = match names.count {
        0 => return None,
        1 => ("namespace", "it names"),
        _ => ("the namespaces", "they name"),
    };
    Some(format!(
        "The next pod of {noun} {} gets no address from the pools that {named}.",
        names.phrase(NAMED)
    ))
}

/// Says that no node lacks room. The rows say nothing about namespaces that name their pools.
fn all_clear(rows: &[RoomOfNode], summary: &RoomSummary) -> Option<String> {
    let reaches_pod_limit = |row: &RoomOfNode| !row.runs_out && row.max_pods.is_some();
    let sentence = if rows.is_empty() {
        return None;
    } else if !summary.namespaces.is_empty() {
        "A pod that names no pool gets an address on each node."
    } else if rows.iter().all(reaches_pod_limit) {
        "Each node could reach the pod limit of its kubelet, if it alone grew."
    } else {
        "The next pod gets an address on each node."
    };
    Some(sentence.into())
}
