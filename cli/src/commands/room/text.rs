//! The result of `room` as text.

use ipam_accounting::plural::readable;
use ipam_diagnosis::Target;

use super::verdict::verdict;
use super::{RoomOfNamespace, RoomOfNode, RoomOfPool, Rooms};
use crate::output::{Screen, TextTable, WIDE, number, text as column};
use crate::steps::StepPrinter;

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
        column("LIMITED BY", ALWAYS),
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
        number("ASSIGNABLE", ESSENTIAL),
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

/// Formats the namespaces that name their pools, the tightest first.
fn namespace_table(rows: &[RoomOfNamespace], screen: &Screen) -> String {
    let mut table = TextTable::new([
        column("NAMESPACE", ALWAYS),
        column("FAMILY", ALWAYS),
        number("ROOM", ALWAYS),
        column("REQUESTED POOLS", ESSENTIAL),
    ]);
    for row in rows {
        table.row([
            row.namespace.clone(),
            row.family.clone(),
            readable(row.room),
            row.pools.join(","),
        ]);
    }
    table.render(screen)
}

/// Formats the first `limit` rows, or all if that is 0, and says how many there are.
fn limited<T>(rows: &[T], limit: usize, table: impl Fn(&[T]) -> String) -> String {
    let all = rows.len();
    if all == 0 {
        String::new()
    } else if limit == 0 || all <= limit {
        table(rows)
    } else {
        table(&rows[..limit])
            + &format!("Showing {limit} of {all} rows (use --limit 0 to list all).\n")
    }
}

pub(super) fn text(result: &Rooms, limit: usize, target: &Target, screen: &Screen) -> String {
    let Rooms {
        rows,
        summary,
        remedies,
    } = result;
    let mut parts = vec![
        limited(rows, limit, |rows| node_table(rows, screen)),
        limited(&summary.namespaces, limit, |rows| {
            namespace_table(rows, screen)
        }),
        limited(&summary.pools, 0, |pools| pool_table(pools, screen)),
    ];
    let printer = StepPrinter::default();
    for remedy in remedies {
        parts.push(screen.fold(&remedy.cause, 0) + &printer.text(&remedy.steps, target, screen));
    }
    parts.push(screen.fold(&verdict(rows, summary, target), 0));
    parts.retain(|part| !part.is_empty());
    parts.join("\n")
}
