//! The result of `room` as text.

use std::collections::{BTreeMap, BTreeSet};

use ipam_accounting::plural::{quantity, readable};

use super::{RoomOfNode, RoomOfPool, RoomSummary};
use crate::output::{Screen, TextTable, WIDE, number, text as column};
use crate::snapshot::NotJudged;

/// Maximum number of nodes that a sentence names.
const NAMED: usize = 3;

/// Ranks of columns, which decide what a narrow screen leaves out.
const ALWAYS: u8 = 0;
const ESSENTIAL: u8 = 1;
const USEFUL: u8 = 2;
const DETAIL: u8 = 3;
const MINOR_DETAIL: u8 = 4;

/// Formats a number with its maximum, either of which may be unknown.
fn out_of(number: Option<impl ToString>, most: Option<u32>) -> String {
    match (number.map(|n| n.to_string()), most) {
        (number, Some(most)) => format!("{}/{most}", number.as_deref().unwrap_or("?")),
        (number, None) => number.unwrap_or_else(|| "?".into()),
    }
}

fn node_table(rows: &[RoomOfNode], screen: &Screen) -> String {
    let mut table = TextTable::new([
        column("NODE", ALWAYS),
        column("FAMILY", ALWAYS),
        number("ROOM", ALWAYS),
        number("OWN", USEFUL),
        number("CLAIMABLE", DETAIL),
        number("BORROWABLE", MINOR_DETAIL),
        number("PODS", ESSENTIAL),
        column("LIMIT", ALWAYS),
        number("BLOCKS", WIDE),
        column("POOLS", WIDE),
    ]);
    for row in rows {
        table.row([
            row.node.clone(),
            row.family.clone(),
            readable(row.room),
            readable(row.own),
            readable(row.claimable),
            readable(row.borrowable),
            out_of(row.pods, row.max_pods),
            row.limit.into(),
            out_of(Some(row.blocks), row.block_limit),
            row.pools.join(","),
        ]);
    }
    table.render(screen)
}

fn pool_table(pools: &[RoomOfPool], screen: &Screen) -> String {
    let mut table = TextTable::new([
        column("POOL", ALWAYS),
        column("CIDR", USEFUL),
        number("BLOCK SIZE", DETAIL),
        number("IPS FREE", ESSENTIAL),
        number("UNCLAIMED BLOCKS", WIDE),
        number("EMPTY BLOCKS", WIDE),
        number("MORE NODES", ALWAYS),
    ]);
    for pool in pools {
        table.row([
            pool.name.clone(),
            pool.cidr.clone(),
            format!("/{}", pool.block_size),
            readable(pool.free),
            readable(pool.unclaimed_blocks),
            readable(pool.empty_blocks),
            readable(pool.more_nodes),
        ]);
    }
    table.render(screen)
}

/// Explains each limit that a node meets before the limit of its kubelet, or has met already.
fn remedies(rows: &[RoomOfNode], screen: &Screen) -> Vec<String> {
    let mut limits = BTreeMap::<_, BTreeSet<&str>>::new();
    for row in rows.iter().filter(|row| row.runs_out || row.room == 0) {
        let nodes = limits.entry((row.limit, &row.reason, row.remedy));
        nodes.or_default().insert(&row.node);
    }
    let parts = limits.into_iter().map(|((limit, reason, remedy), nodes)| {
        let nodes = quantity(nodes.len(), "node", "nodes");
        screen.fold(&format!("{limit} ({nodes}): {reason}"), 0)
            + &screen.fold(&format!("Remedy: {remedy}"), 2)
    });
    parts.collect()
}

/// Says on how many nodes the next pod gets an address.
fn next_pod_sentence(rows: &[RoomOfNode], summary: &RoomSummary) -> Option<String> {
    let all = summary.nodes;
    let reaches_pod_limit = |row: &RoomOfNode| !row.runs_out && row.max_pods.is_some();
    let sentence = match summary.without_room {
        0 if rows.is_empty() => return None,
        0 if rows.iter().all(reaches_pod_limit) => {
            "Each node could reach the pod limit of its kubelet, if it alone grew.".into()
        }
        0 => "The next pod gets an address on each node.".into(),
        _ if all == 1 => "The next pod gets no address on this node.".into(),
        full => format!("The next pod gets no address on {full} of {all} nodes."),
    };
    Some(sentence)
}

fn totals(rows: &[RoomOfNode], shown: usize, summary: &RoomSummary) -> String {
    let mut sentences = Vec::new();
    if shown < rows.len() {
        let all = rows.len();
        sentences.push(format!("{shown} of {all} rows shown; --limit 0 shows all."));
    }
    sentences.extend(next_pod_sentence(rows, summary));
    let contested = rows.iter().filter(|row| row.contested);
    let contested = BTreeSet::from_iter(contested.map(|row| &row.node)).len();
    if contested > 0 {
        sentences.push(format!(
            "{contested} nodes cannot borrow and are about to need a block, but fewer are left: add \
             a pool."
        ));
    }
    let without = &summary.without_pool;
    if !without.is_empty() {
        let mut names = without[..without.len().min(NAMED)].join(", ");
        if without.len() > NAMED {
            names += &format!(" and {} more", without.len() - NAMED);
        }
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

pub(super) fn text(
    rows: &[RoomOfNode],
    summary: &RoomSummary,
    limit: usize,
    screen: &Screen,
) -> String {
    let shown = if limit == 0 {
        rows.len()
    } else {
        limit.min(rows.len())
    };
    let mut parts = Vec::new();
    if !rows.is_empty() {
        parts.push(node_table(&rows[..shown], screen));
    }
    if !summary.pools.is_empty() {
        parts.push(pool_table(&summary.pools, screen));
    }
    parts.extend(remedies(rows, screen));
    parts.push(screen.fold(&totals(rows, shown, summary), 0));
    parts.join("\n")
}
