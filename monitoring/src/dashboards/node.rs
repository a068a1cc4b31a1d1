//! The dashboard of the selected nodes.

use super::{nodes_low_on_addresses, placeholder};
use crate::panels::Look::Lines;
use crate::panels::{Dashboard, Format, Panel, Row, Variable};

/// Returns the query for a gauge of the selected nodes.
fn of_nodes(gauge: &str) -> String {
    format!("M({gauge}{{node=~\"$node\"}})")
}

/// Returns a graph of the 20 highest values of a gauge by node and pool.
fn top(title: &'static str, gauge: &str, about: &'static str) -> Panel {
    // With `metrics.nodeSeries: nonzero`, a healthy cluster lacks some of these gauges.
    let none = placeholder("node", "none", "M(ipam_ippool_size)");
    let query = format!("topk(20, {}) or on () {none}", of_nodes(gauge));
    Panel::new(title, Lines, 12, Format::count())
        .query("{{node}} {{ippool}}", &query)
        .about(about)
}

pub fn dashboard() -> Dashboard {
    let panels = vec![
        nodes_low_on_addresses(24, &of_nodes("ipam_node_room")).height(5),
        top(
            "Allocated addresses (top 20)",
            "ipam_allocations_in_use",
            "Number of allocated addresses by node and pool, including leaked addresses.",
        ),
        top(
            "Leaked addresses (top 20)",
            "ipam_allocations_gc_candidates",
            "Number of addresses that are allocated but not used, by node and pool.",
        ),
        top(
            "Blocks (top 20)",
            "ipam_blocks",
            "Number of blocks that a node has claimed, by pool.",
        ),
        top(
            "Borrowed addresses (top 20)",
            "ipam_allocations_borrowed",
            "Number of addresses that a node uses from blocks that it has not claimed, by pool.",
        ),
    ];
    Dashboard {
        uid: "ipam-node",
        title: "IPAM / node",
        variable: Some(Variable {
            name: "node",
            series: "ipam_allocations_per_node",
            allows_all: true,
        }),
        rows: vec![Row::open("Nodes", panels)],
    }
}
