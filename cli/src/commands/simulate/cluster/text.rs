//! The comparison of a cluster before and after changes, for people.

use ipam_accounting::plural::{quantity, readable};

use super::{ClusterFigures, PoolFigures, SimulateArgs, SimulatedPool, SimulationSummary};
use crate::output::{Screen, TextTable, WIDE, number, text as column};

fn pools_text(pools: &[SimulatedPool], screen: &Screen) -> String {
    let mut table = TextTable::new([
        column("POOL", 0),
        column("CIDR", 5),
        column("STATE", 3),
        number("BLOCK SIZE", 4),
        number("FILL", 0),
        number("FREE", WIDE),
        number("FREE BLOCKS", 0),
        number("BORROWED", 1),
        number("ROUTES", 2),
    ]);
    for pool in pools {
        let both = |cell: &dyn Fn(&PoolFigures) -> String| match (
            pool.before.as_ref().map(cell),
            cell(&pool.after),
        ) {
            (Some(before), after) if before != after => format!("{before} -> {after}"),
            (_, after) => after,
        };
        table.row([
            pool.name.clone(),
            pool.cidr.clone(),
            if pool.before.is_some() {
                both(&|f| f.state.into())
            } else {
                "new".into()
            },
            both(&|f| f.block_size.to_string()),
            both(&PoolFigures::fill_text),
            both(&|f| readable(f.free)),
            both(&|f| readable(f.free_blocks)),
            both(&|f| f.borrowed.to_string()),
            both(&|f| f.routes.to_string()),
        ]);
    }
    table.render(screen)
}

pub(super) fn text(
    args: &SimulateArgs,
    pools: &[SimulatedPool],
    summary: &SimulationSummary,
    screen: &Screen,
) -> String {
    let mut totals = TextTable::new([
        column("CLUSTER", 0),
        number("BEFORE", 0),
        number("AFTER", 0),
    ]);
    let mut row = |name: &str, figure: fn(&ClusterFigures) -> usize| {
        let before = figure(&summary.before).to_string();
        let after = figure(&summary.after).to_string();
        totals.row([name.into(), before, after]);
    };
    row("Nodes", |f| f.nodes);
    row("Nodes without room", |f| f.nodes_without_room);
    row("Pods", |f| f.pods);
    row("Pods without an address", |f| f.pods_without_address);
    row("Borrowed addresses", |f| f.borrowed);
    row("Routes", |f| f.routes);
    let mut out = format!("{}\n{}\n", pools_text(pools, screen), totals.render(screen));
    if args.reclaim_leaks {
        let n = quantity(
            summary.reclaimed,
            "leaked address is",
            "leaked addresses are",
        );
        out += &screen.fold(&format!("{n} released in the simulation."), 0);
    }
    let result = match (&summary.first_failure, summary.after.nodes_without_room) {
        (Some(first), _) => format!("At the first failure, {}.", first.describe()),
        (None, 0) => "Every pod gets an address.".into(),
        (None, n) => format!(
            "Every pod gets an address, but {} no address left for another pod.",
            quantity(n, "node has", "nodes have")
        ),
    };
    out += &screen.fold(&result, 0);
    for finding in &summary.findings {
        out += &finding.finding_text(screen);
    }
    out
}
