//! The dashboard of the whole cluster.

use super::{
    STATE_COLORS, current, current_state, leaks_by_state, nodes_low_on_addresses, placeholder,
    releases, with_history,
};
use crate::panels::Look::{Stacked, Stat};
use crate::panels::{Dashboard, Format, Panel, Row};
use crate::rules::FILL;

pub fn dashboard() -> Dashboard {
    let low_nodes = nodes_low_on_addresses(24, "M(ipam_node_room)")
        .links("node", "ipam-node")
        .height(5);
    let leaks = vec![
        leaks_by_state(
            "{{state}} {{ip_version}}",
            &by_family("state", "M(ipam_gc_leaks)"),
        ),
        releases(
            "{{reason}} {{ip_version}}",
            &by_family("reason", "H(ipam_gc_reclamations_total)"),
        ),
        audit_record(),
    ];
    Dashboard {
        uid: "ipam-overview",
        title: "IPAM / overview",
        variable: None,
        rows: vec![
            Row::open("Current state", current_state::tiles()),
            Row::open("Consistency", vec![findings(), deleted_nodes()]),
            Row::open("IP capacity", vec![pools(), low_nodes]),
            Row::open("Leaks", leaks),
        ],
    }
}

/// Returns the sums by a label and by IP version, which is written as `IPv4` or `IPv6`. Addresses
/// outside of all pools are summed without a version.
fn by_family(label: &str, query: &str) -> String {
    let in_pools = format!(
        "sum by ({label}, ip_version) (({query}) * on (ippool) group_left (ip_version) \
         group by (ippool, ip_version) (M(ipam_ippool_info)))"
    );
    format!(
        "label_replace({in_pools}, \"ip_version\", \"IPv$1\", \"ip_version\", \"(.+)\") or \
         sum by ({label}) (({query}) unless on (ippool) M(ipam_ippool_info))"
    )
}

fn pools() -> Panel {
    let allocated = "sum without (node) (M(ipam_allocations_in_use))";
    let utilization = Format::percent()
        .color_from(0.8, "yellow")
        .color_from(0.9, "red");
    let time_left =
        with_history("M(ipam_ippool_available) / (-deriv((M(ipam_ippool_available))[6h:5m]) > 0)");
    let new_nodes = "M(ipam_ippool_room_for_nodes)";
    Panel::table("Pools", 24)
        .label("Pool", "ippool")
        .value("Enabled", Format::yes_or_no(), "M(ipam_ippool_allocatable)")
        .value("Size", Format::count(), "M(ipam_ippool_size)")
        .value("Allocated", Format::count(), allocated)
        .value("Free", Format::count(), "M(ipam_ippool_available)")
        .value("Utilization", utilization, FILL)
        .value("Time until full", Format::time_left(), &time_left)
        .value("New nodes that fit", Format::count(), new_nodes)
        .links("ippool", "ipam-pool")
        .height(6)
        .about(
            "\"Time until full\" continues the trend of the last six hours. It appears only if a \
             pool is filling and has an hour of history. \"New nodes that fit\" is the number of \
             additional nodes that can get a block. Click a pool to open its dashboard.",
        )
}

fn audit_record() -> Panel {
    // `increase` would extrapolate, and drop the decisions of the first day after a week.
    let week = |counter: &str| format!("sum(max_over_time({counter}{{$sel}}[7d]))");
    let decisions = week("ipam_gc_audit_decisions_total");
    let released = week("ipam_gc_audit_released_elsewhere_total");
    let contradicted = week("ipam_gc_audit_contradicted_total");
    // 0 is not green, because no contradiction among few decisions is no evidence.
    let alarming = Format::count().color_from(0.5, "red");
    Panel::new("Audit mode results", Stat, 24, Format::count())
        .query("Would have released", &decisions)
        .query("Since released by others", &released)
        .value("Found in use while still allocated", alarming, &contradicted)
        .about(
            "Number of addresses that the operator would have released, and what happened to them \
             afterwards. Each replica that ran in the past 7 days counts from its start, so a restart \
             or failover counts a remaining leak again. If an address was found in use, find the \
             cause before you switch to enforce mode.",
        )
}

fn findings() -> Panel {
    // The series of conflicts are absent while the operator cannot confirm one.
    let checked = current(
        "time() - M(ipam_findings_last_audit_timestamp_seconds) < 14400 \
         and on () M(ipam_findings{kind=\"used-twice\"})",
    );
    let none = placeholder("kind", "none", &checked);
    let unchecked = placeholder("kind", "not checked", "M(ipam_ippool_size)");
    let query = format!("M(ipam_findings) > 0 or on () {none} or on () {unchecked}");
    let severities = Format::words(&[("error", "red"), ("warning", "yellow")]);
    Panel::table("Findings of the consistency check", 12)
        .label("Finding", "kind")
        .formatted_label("Severity", severities, "severity")
        .value("Count", Format::count().text_at(0, "-"), &query)
        .about(
            "Inconsistencies between IPAM objects, pods and nodes. `ipamctl doctor` shows their \
             causes and fixes. \"Not checked\" means that no consistency check has succeeded in \
             the past four hours, that `gc.indexRepair` is off, or that the operator is blocked or \
             cannot confirm a conflict.",
        )
}

fn deleted_nodes() -> Panel {
    let title = "Deleted nodes that still have blocks or addresses";
    Panel::new(title, Stacked, 12, Format::count())
        .query("{{state}}", "M(ipam_departed_nodes)")
        .series_colors(STATE_COLORS)
}
