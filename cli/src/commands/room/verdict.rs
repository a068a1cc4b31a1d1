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
            "The datastore is locked, so no pod can get an address, even on nodes with free \
             addresses. Run `{doctor}`."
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
            "{contested} nodes will soon need a new block and cannot borrow addresses, but there \
             are not enough blocks left for all of them. Add a pool."
        ));
    }
    if !summary.without_pool.is_empty() {
        let names = Affected::of(&summary.without_pool).phrase(NAMED);
        sentences.push(format!(
            "No pool is intended for {names}, and no pod there currently needs an address."
        ));
    }
    sentences.extend(NotJudged(summary.not_judged.clone()).sentence());
    if sentences.is_empty() {
        sentences.push("No node gets its addresses from Calico IPAM.".into());
    }
    sentences.join(" ")
}

fn full_nodes(summary: &RoomSummary) -> Option<String> {
    let all = summary.nodes;
    match summary.without_room {
        0 => None,
        _ if all == 1 => Some("New pods cannot get an address on this node.".into()),
        full => Some(format!(
            "New pods cannot get an address on {full} of {all} nodes."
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
            " The same problem affects {}.",
            quantity(more, "more node", "more nodes")
        ),
    };
    Some(format!(
        "On node {}, {} pods are waiting for an IP address, but only {} can get one.{others}",
        first.node, first.waiting, first.room
    ))
}

fn full_namespaces(summary: &RoomSummary) -> Option<String> {
    let full = summary.namespaces.iter().filter(|row| row.room == 0);
    let names = Affected::of(BTreeSet::from_iter(full.map(|row| &row.namespace)));
    let (noun, requester) = match names.count {
        0 => return None,
        1 => ("namespace", "the namespace requests"),
        _ => ("namespaces", "these namespaces request"),
    };
    Some(format!(
        "New pods in {noun} {} cannot get an address from the pools that {requester}.",
        names.phrase(NAMED)
    ))
}

/// Says that no node lacks room. The rows say nothing about namespaces that name their pools.
fn all_clear(rows: &[RoomOfNode], summary: &RoomSummary) -> Option<String> {
    let reaches_pod_limit = |row: &RoomOfNode| !row.runs_out && row.max_pods.is_some();
    let sentence = if rows.is_empty() {
        return None;
    } else if !summary.namespaces.is_empty() {
        "Every node has an address for a new pod that does not request a specific pool."
    } else if rows.iter().all(reaches_pod_limit) {
        "Each node has enough addresses to reach its kubelet's pod limit, assuming that the \
         other nodes do not grow."
    } else {
        "Every node has an address for a new pod."
    };
    Some(sentence.into())
}
