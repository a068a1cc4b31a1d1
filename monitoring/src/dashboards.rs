//! The four dashboards, and the panels and queries that they share.
//!
//! A panel must serve a runbook or an everyday question. Titles and tables must fit a screen of
//! 1,440 pixels. `tests/long/monitoring` checks what the panels display.

mod current_state;
mod node;
mod operator;
mod overview;
mod pool;

use super::panels::Look::{Lines, Stacked};
use super::panels::{Dashboard, Format, Panel};

/// Returns all dashboards.
pub fn all() -> [Dashboard; 4] {
    [
        overview::dashboard(),
        pool::dashboard(),
        node::dashboard(),
        operator::dashboard(),
    ]
}

/// Description of panels that show how full pools are.
const UTILIZATION: &str = "Share of the usable addresses that is allocated or in cooldown. At \
                           100 %, new pods get no address from the pool.";

/// Colours of the states of leaks and deleted nodes. Red and orange states need attention if they
/// last, blue states are a normal wait, and purple states follow from a setting.
const STATE_COLORS: &[(&str, &str)] = &[
    ("brake", "red"),
    ("due", "orange"),
    ("node-not-ready", "dark-orange"),
    ("unknown", "dark-orange"),
    ("paused", "yellow"),
    ("gc-off", "dark-yellow"),
    ("handle-held", "light-yellow"),
    ("in-use", "light-yellow"),
    ("kept", "super-light-yellow"),
    ("grace", "blue"),
    ("with-node", "super-light-blue"),
    ("cooling", "super-light-blue"),
    ("audit", "purple"),
    ("opted-out", "super-light-purple"),
];

/// The conditions without which the leader stops updating its gauges.
const GATES: &str = "Synced|APIGroupStable|DatastoreReady|ClusterMatches|SelfCheck|IPAMConfigValid";

/// Restricts a query of series that all replicas export to those of the leader.
fn of_leader(query: &str) -> String {
    format!("({query} and ignoring (mode, condition) ipam_operator_leader{{$sel}} == 1)")
}

/// Returns a query that has a result if one of these conditions of the leader has this value.
fn condition_is(conditions: &str, value: u8) -> String {
    of_leader(&format!(
        "ipam_operator_condition{{$sel, condition=~\"{conditions}\"}} == {value}"
    ))
}

/// Hides the result of a query while the gauges only keep their last values.
fn current(query: &str) -> String {
    format!("(({query}) unless on () {})", condition_is(GATES, 0))
}

fn leaks_by_state(legend: &'static str, query: &str) -> Panel {
    Panel::new("Leaked addresses by state", Stacked, 12, Format::count())
        .query(legend, query)
        .series_colors(STATE_COLORS)
        .about(
            "Number of addresses that are allocated but not used. The state shows why a leak has \
             not been released yet. Leaks in `grace` are in the normal grace period, and leaks in \
             `due` are released next. Run `ipamctl explain ADDRESS` for details.",
        )
}

fn releases(legend: &'static str, query: &str) -> Panel {
    let title = "Leaked addresses released in the past hour";
    Panel::new(title, Lines, 12, Format::count())
        .query(legend, query)
        .about(
            "Number of leaked addresses that the operator released in the hour before each point, \
             by the reason for the leak.",
        )
}

/// Returns the table of the nodes that are low on addresses, from a query of `ipam_node_room`.
fn nodes_low_on_addresses(width: u32, free: &str) -> Panel {
    let counted = current("M(ipam_ippool_nodes_low_on_room)");
    let none = placeholder("node", "none", &counted);
    // The row "none" must not claim that 0 addresses are free.
    let query = format!("sort({free}) or on () {none} - 1");
    let format = Format::count()
        .text_at(-1, "-")
        .color_from(0.0, "red")
        .color_from(1.0, "yellow");
    Panel::table("Nodes that are running out of addresses", width)
        .label("Node", "node")
        .label("IP version", "ip_version")
        .label("Limited by", "limit")
        .value("Free addresses", format, &query)
        .about(
            "Nodes that can get only a few more addresses, although their kubelets accept more \
             pods. `ipamctl room` shows the fix for each node.",
        )
}

/// Returns a query for one series with the value 0 and a word as its label, which exists as long as
/// `evidence` has a result. A fixed text for "No data" would also appear while the operator is down.
fn placeholder(label: &str, word: &str, evidence: &str) -> String {
    format!("label_replace(0 * group({evidence}), \"{label}\", \"{word}\", \"\", \"\")")
}

/// Restricts a query by pool to the pools that have an hour of history. Without it, the pods that
/// start after an installation would predict a full pool.
fn with_history(forecast: &str) -> String {
    format!("({forecast}) and on (ippool) ipam_ippool_available{{$sel}} offset 1h")
}
