//! The dashboard of one pool. An IPv4 and an IPv6 pool cannot share an axis.

use super::{UTILIZATION, leaks_by_state, releases, with_history};
use crate::panels::Look::{Lines, Stacked};
use crate::panels::{Dashboard, Format, Panel, Row, Variable};

/// Returns the query for a gauge of the selected pool.
fn of_pool(gauge: &str) -> String {
    format!("M({gauge}{{ippool=~\"$ippool\"}})")
}

pub fn dashboard() -> Dashboard {
    let allocated = of_pool("ipam_allocations_in_use");
    let growth = vec![
        utilization(),
        Panel::new("Addresses that are not free", Stacked, 12, Format::count())
            .query("allocated", &format!("sum({allocated})"))
            .query("in cooldown", &of_pool("ipam_allocations_cooling")),
        Panel::new("Addresses per node (top 20)", Lines, 24, Format::count())
            .query("{{node}}", &format!("topk(20, {allocated})"))
            .links("node", "ipam-node"),
    ];
    let released = "H(ipam_gc_reclamations_total{ippool=~\"$ippool\"})";
    let leaks = vec![
        leaks_by_state("{{state}}", &of_pool("ipam_gc_leaks")),
        releases("{{reason}}", released),
    ];
    Dashboard {
        uid: "ipam-pool",
        title: "IPAM / pool",
        variable: Some(Variable {
            name: "ippool",
            series: "ipam_ippool_size",
            allows_all: false,
        }),
        rows: vec![
            Row::open("Current state", vec![settings(), addresses(), blocks()]),
            Row::open("Growth", growth),
            Row::open("Leaks", leaks),
        ],
    }
}

fn settings() -> Panel {
    Panel::table("Settings", 24)
        .label("Pool", "ippool")
        .label("CIDR", "cidr")
        .label("IP version", "ip_version")
        .label("Block size", "block_size")
        .label("Allowed uses", "allowed_uses")
        .label("Assignment mode", "assignment_mode")
        .query("", &of_pool("ipam_ippool_info"))
        .value(
            "Enabled",
            Format::yes_or_no(),
            &of_pool("ipam_ippool_allocatable"),
        )
        .height(4)
        .about(
            "A pool is not enabled if it is disabled, being deleted or masked by an overlapping \
             pool. Nodes then claim no new blocks in it.",
        )
}

fn addresses() -> Panel {
    let allocated = format!(
        "sum without (node) ({})",
        of_pool("ipam_allocations_in_use")
    );
    let cooling = of_pool("ipam_allocations_cooling");
    let free = of_pool("ipam_ippool_available");
    let claimed = format!(
        "{} / ({free} > 0)",
        of_pool("ipam_ippool_claimed_available")
    );
    let share = Format::percent().color_from(0.95, "yellow");
    Panel::table("Addresses", 24)
        .label("Pool", "ippool")
        .value("Size", Format::count(), &of_pool("ipam_ippool_size"))
        .value("Allocated", Format::count(), &allocated)
        .value("In cooldown", Format::count(), &cooling)
        .value(
            "Reserved",
            Format::count(),
            &of_pool("ipam_ippool_reserved"),
        )
        .value("Free", Format::count(), &free)
        .value("Free, but claimed", share, &claimed)
        .height(4)
        .about(
            "\"Free, but claimed\" is the share of the free addresses that lies in blocks claimed \
             by nodes. Near 100 %, a new node must borrow addresses from other nodes.",
        )
}

fn blocks() -> Panel {
    let mut panel = Panel::table("Blocks", 24).label("Pool", "ippool");
    for (title, gauge) in [
        ("Unclaimed blocks", "ipam_ippool_blocks_unclaimed"),
        ("Claimed, but empty", "ipam_ippool_blocks_empty"),
        ("New nodes that fit", "ipam_ippool_room_for_nodes"),
        ("Addresses for a new node", "ipam_ippool_new_node_room"),
    ] {
        panel = panel.value(title, Format::count(), &of_pool(gauge));
    }
    panel.height(4)
}

fn utilization() -> Panel {
    let free = of_pool("ipam_ippool_available");
    let usable = format!(
        "({} - {} > 0)",
        of_pool("ipam_ippool_size"),
        of_pool("ipam_ippool_reserved")
    );
    let tomorrow = format!("1 - clamp_min(predict_linear(({free})[6h:5m], 86400), 0) / {usable}");
    let format = Format::percent().thresholds(0.8, 0.9);
    Panel::new("Utilization", Lines, 12, format)
        .query("actual", &format!("1 - {free} / {usable}"))
        .query(
            "forecast for 24 hours later",
            &with_history(&format!("clamp_min({tomorrow}, 0)")),
        )
        .about(UTILIZATION)
}
