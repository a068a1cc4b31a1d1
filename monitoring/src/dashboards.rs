//! The four dashboards.

mod operator;

use super::panels::Look::{Lines, Stacked, Stat, Table};
use super::panels::{Dashboard, Panel};
use super::rules::FILL;

/// Returns all dashboards.
pub fn all() -> [Dashboard; 4] {
    [overview(), pool(), node(), operator::dashboard()]
}

/// Returns the sums over all pools by labels, which may include `ip_version`.
fn sum_by(labels: &str, query: &str) -> String {
    format!(
        "sum by ({labels}) (({query}) * on (ippool) group_left (ip_version) \
         group by (ippool, ip_version) (M(ipam_ippool_info)))"
    )
}

/// Returns the sums by a label and by IP version, which is written as `IPv4` or `IPv6`. Addresses
/// outside of all pools are summed without a version.
fn by_family(label: &str, query: &str) -> String {
    let in_pools = sum_by(&format!("{label}, ip_version"), query);
    format!(
        "label_replace({in_pools}, \"ip_version\", \"IPv$1\", \"ip_version\", \"(.+)\") or \
         sum by ({label}) (({query}) unless on (ippool) M(ipam_ippool_info))"
    )
}

/// Description of panels that show how full pools are.
const FULL: &str = "Share of the usable addresses that is allocated or in cooldown. At 100 %, new pods \
                    get no address.";

/// The conditions without which the leader releases nothing.
const PRECONDITIONS: &str =
    "Synced|APIGroupStable|DatastoreReady|ClusterMatches|SelfCheck|IPAMConfigValid|WritesPermitted";

/// Returns the tiles that say whether pods get addresses, and whether the operator acts.
fn current_state() -> Vec<Panel> {
    let tile = |title, query: &str| Panel::new(title, Stat, "locale", 3, &[("", query)]);
    let assignable = "sum by (ip_version) (M(ipam_ippool_available) * M(ipam_ippool_allocatable) \
        * on (ippool) group_left (ip_version) group by (ippool, ip_version) \
        (M(ipam_ippool_info{assignment_mode=\"Automatic\", allowed_uses=~\"(.*,)?Workload(,.*)?\"})))";
    let fullest = format!("topk(1, {FILL} and M(ipam_ippool_allocatable) == 1)");
    let of_leader = "and ignoring (mode, condition) ipam_operator_leader{$sel} == 1";
    let mode = format!(
        "3 * group(ipam_operator_condition{{$sel, condition=~\"{PRECONDITIONS}\"}} == 0 {of_leader}) \
         or max(ipam_operator_mode{{$sel, mode=\"enforce\"}} * ignoring (mode, condition) \
         (2 - ipam_operator_condition{{$sel, condition=\"Paused\"}}) {of_leader})"
    );
    let breaker = "max(2 * M(ipam_operator_condition{condition=\"BrakeEngaged\"}) \
        or M(ipam_operator_condition{condition=\"BrakeAllowed\"}))";
    vec![
        Panel::new(
            "Addresses for pods",
            Stat,
            "locale",
            6,
            &[("IPv{{ip_version}}", assignable)],
        )
        .red_at_zero()
        .about(
            "Number of available addresses in the enabled pools that pods use by default. \
             Selectors and limits can keep them from some nodes: see the next tile.",
        ),
        tile(
            "Nodes without room",
            "max(M(ipam_ippool_nodes_without_room))",
        )
        .thresholds(1.0, 1.0)
        .about("Number of nodes whose next pod gets no address, in the pool with most of them."),
        Panel::new(
            "Fullest enabled pool",
            Stat,
            "percentunit",
            3,
            &[("{{ippool}}", &fullest)],
        )
        .thresholds(0.8, 0.9)
        .about(FULL),
        tile("Leaked addresses", "sum(M(ipam_gc_leaks))").about(
            "Number of addresses that are allocated but not used. \
             `ipamctl top namespaces` shows them by namespace.",
        ),
        tile("Mode", &mode)
            .states(&[
                ("audit", "blue"),
                ("paused", "yellow"),
                ("enforce", "green"),
                ("blocked", "red"),
            ])
            .about(
                "The leader releases addresses only in enforce mode. If it is blocked, \
                 `ipamctl status` says why.",
            ),
        tile("Circuit breaker", breaker)
            .states(&[
                ("clear", "green"),
                ("permitted", "yellow"),
                ("engaged", "red"),
            ])
            .about("While it is engaged, the leaks of existing nodes are not released."),
        tile(
            "Leader",
            "clamp_max(sum(ipam_operator_leader{$sel}), 2) or vector(0)",
        )
        .states(&[("none", "red"), ("one", "green"), ("several", "yellow")])
        .about("Only a leader releases addresses, and exports the figures of this dashboard."),
    ]
}

fn overview() -> Dashboard {
    let pools = vec![
        Panel::new(
            "Pools",
            Table,
            "locale",
            24,
            &[
                ("Enabled", "M(ipam_ippool_allocatable)"),
                ("Size", "M(ipam_ippool_size)"),
                (
                    "Allocated",
                    "sum without (node) (M(ipam_allocations_in_use))",
                ),
                ("Reserved", "M(ipam_ippool_reserved)"),
                ("In cooldown", "M(ipam_allocations_cooling)"),
                ("Available", "M(ipam_ippool_available)"),
                ("Fill", FILL),
                ("Unclaimed blocks", "M(ipam_ippool_blocks_unclaimed)"),
                (
                    "Time until full",
                    "M(ipam_ippool_available) / \
                     (-deriv((M(ipam_ippool_available))[6h:5m]) > 0) / 86400",
                ),
            ],
        )
        .leads("ippool", "ipam-pool")
        .about(
            "Time until full assumes that the pool fills as in the last six hours. Click a \
             pool to open its dashboard.",
        ),
    ];
    let leaks = vec![
        Panel::new(
            "Leaked addresses by state",
            Stacked,
            "locale",
            12,
            &[(
                "{{state}} {{ip_version}}",
                &by_family("state", "M(ipam_gc_leaks)"),
            )],
        ),
        Panel::new(
            "Age of the oldest leak",
            Lines,
            "s",
            12,
            &[("{{ippool}}", "M(ipam_gc_oldest_candidate_age_seconds)")],
        ),
        Panel::new(
            "Leaked addresses released per hour by reason",
            Lines,
            "locale",
            12,
            &[(
                "{{reason}} {{ip_version}}",
                &by_family("reason", "3600 * C(ipam_gc_reclamations_total)"),
            )],
        ),
        Panel::new(
            "Refused releases per hour by reason",
            Lines,
            "locale",
            12,
            &[("{{reason}}", "3600 * C(ipam_gc_refusals_total)")],
        ),
    ];
    let nodes = vec![
        Panel::new(
            "Addresses per node (top 20)",
            Lines,
            "locale",
            12,
            &[("{{node}}", "topk(20, M(ipam_allocations_per_node))")],
        )
        .leads("node", "ipam-node"),
        Panel::new(
            "Blocks per node (top 20)",
            Lines,
            "locale",
            12,
            &[("{{node}}", "topk(20, M(ipam_blocks_per_node))")],
        )
        .leads("node", "ipam-node"),
        Panel::new(
            "Borrowed addresses per node (top 20)",
            Lines,
            "locale",
            8,
            &[(
                "{{node}}",
                "topk(20, M(ipam_allocations_borrowed_per_node))",
            )],
        )
        .leads("node", "ipam-node"),
        Panel::new(
            "Deleted nodes with blocks or addresses, by state",
            Stacked,
            "locale",
            8,
            &[("{{state}}", "M(ipam_departed_nodes)")],
        ),
        Panel::new(
            "Nodes that have reached the block limit",
            Lines,
            "locale",
            8,
            &[("IPv{{ip_version}}", "M(ipam_nodes_at_block_limit)")],
        )
        .thresholds(1.0, 1.0),
    ];
    let consistency = vec![
        Panel::new(
            "Audit findings",
            Table,
            "locale",
            12,
            &[("Count", "M(ipam_findings) > 0")],
        ),
        Panel::new(
            "Handles with leaked addresses that are kept, by reason",
            Lines,
            "locale",
            12,
            &[("{{reason}}", "M(ipam_gc_held_handles)")],
        ),
        Panel::new(
            "Addresses in use without an allocation",
            Lines,
            "locale",
            24,
            &[("{{ippool}}", "M(ipam_used_unallocated)")],
        ),
    ];
    let rows = vec![
        ("Current state", current_state()),
        ("Pools", pools),
        ("Room", room()),
        ("Leaks", leaks),
        ("Nodes", nodes),
        ("Consistency", consistency),
    ];
    Dashboard {
        uid: "ipam-overview",
        title: "IPAM / overview",
        variable: None,
        rows,
    }
}

fn room() -> Vec<Panel> {
    vec![
        Panel::new(
            "Nodes that are low on room",
            Lines,
            "locale",
            8,
            &[
                ("low {{ippool}}", "M(ipam_ippool_nodes_low_on_room)"),
                ("none {{ippool}}", "M(ipam_ippool_nodes_without_room)"),
            ],
        )
        .thresholds(1.0, 1.0),
        Panel::new(
            "Room of these nodes (lowest 20)",
            Lines,
            "locale",
            8,
            &[(
                "{{node}} IPv{{ip_version}} {{limit}}",
                "bottomk(20, M(ipam_node_room))",
            )],
        )
        .leads("node", "ipam-node"),
        Panel::new(
            "Room for new nodes",
            Table,
            "locale",
            8,
            &[
                ("Nodes with a block", "M(ipam_ippool_room_for_nodes)"),
                ("Addresses of the next", "M(ipam_ippool_new_node_room)"),
            ],
        )
        .leads("ippool", "ipam-pool"),
    ]
}

fn pool() -> Dashboard {
    let of = |name: &str| format!("M({name}{{ippool=~\"$ippool\"}})");
    let available = of("ipam_ippool_available");
    let fill = format!(
        "1 - {available} / ({} - {} > 0)",
        of("ipam_ippool_size"),
        of("ipam_ippool_reserved")
    );
    let ahead = format!(
        "1 - clamp_min(predict_linear(({available})[6h:5m], 86400), 0) / ({} - {} > 0)",
        of("ipam_ippool_size"),
        of("ipam_ippool_reserved")
    );
    let addresses = vec![
        Panel::new(
            "Addresses",
            Stacked,
            "locale",
            12,
            &[
                (
                    "allocated {{ippool}}",
                    &format!("sum without (node) ({})", of("ipam_allocations_in_use")),
                ),
                ("in cooldown {{ippool}}", &of("ipam_allocations_cooling")),
                ("reserved {{ippool}}", &of("ipam_ippool_reserved")),
                ("available {{ippool}}", &available),
            ],
        ),
        Panel::new(
            "Fill, and forecast for 24 hours",
            Lines,
            "percentunit",
            12,
            &[("{{ippool}}", &fill), ("{{ippool}} in 24 h", &ahead)],
        )
        .thresholds(0.8, 0.9)
        .about(FULL),
        Panel::new(
            "Size",
            Stat,
            "locale",
            5,
            &[("{{ippool}}", &of("ipam_ippool_size"))],
        ),
        Panel::new(
            "Empty blocks",
            Stat,
            "locale",
            5,
            &[("{{ippool}}", &of("ipam_ippool_blocks_empty"))],
        ),
        Panel::new(
            "Unclaimed blocks",
            Stat,
            "locale",
            5,
            &[("{{ippool}}", &of("ipam_ippool_blocks_unclaimed"))],
        ),
        Panel::new(
            "Fragmentation",
            Stat,
            "percentunit",
            5,
            &[(
                "{{ippool}}",
                &format!(
                    "{} / ({available} > 0)",
                    of("ipam_ippool_claimed_available")
                ),
            )],
        )
        .thresholds(0.8, 0.95)
        .about(
            "Share of the available addresses that lies in blocks claimed by nodes. Near 100 %, new \
             nodes must borrow addresses.",
        ),
        Panel::new(
            "Enabled",
            Stat,
            "bool_yes_no",
            4,
            &[("{{ippool}}", &of("ipam_ippool_allocatable"))],
        )
        .about(
            "No if the pool is disabled, being deleted or masked by a larger pool. Nodes then claim no \
             new blocks in it.",
        ),
        Panel::new(
            "Pool attributes",
            Table,
            "locale",
            24,
            &[("", &of("ipam_ippool_info"))],
        ),
    ];
    let leaks = vec![
        Panel::new(
            "Leaked addresses by state",
            Stacked,
            "locale",
            12,
            &[(
                "{{state}}",
                &format!("sum without (ippool) ({})", of("ipam_gc_leaks")),
            )],
        ),
        Panel::new(
            "Leaked addresses released per hour by reason",
            Lines,
            "locale",
            12,
            &[(
                "{{reason}}",
                "3600 * sum without (ippool) (C(ipam_gc_reclamations_total{ippool=~\"$ippool\"}))",
            )],
        ),
        Panel::new(
            "Addresses freed after cooldown and blocks released, per hour",
            Lines,
            "locale",
            12,
            &[
                (
                    "addresses {{ippool}}",
                    "3600 * C(ipam_gc_cold_collected_total{ippool=~\"$ippool\"})",
                ),
                (
                    "blocks {{ippool}}",
                    "3600 * C(ipam_gc_blocks_freed_total{ippool=~\"$ippool\"})",
                ),
            ],
        ),
        Panel::new(
            "Age of the oldest leak",
            Lines,
            "s",
            12,
            &[("{{ippool}}", &of("ipam_gc_oldest_candidate_age_seconds"))],
        ),
    ];
    let nodes = vec![
        Panel::new(
            "Blocks per node (top 20)",
            Lines,
            "locale",
            12,
            &[("{{node}}", &format!("topk(20, {})", of("ipam_blocks")))],
        )
        .leads("node", "ipam-node"),
        Panel::new(
            "Borrowed addresses per node (top 20)",
            Lines,
            "locale",
            12,
            &[(
                "{{node}}",
                &format!("topk(20, {})", of("ipam_allocations_borrowed")),
            )],
        )
        .leads("node", "ipam-node"),
    ];
    let rows = vec![("Addresses", addresses), ("Leaks", leaks), ("Nodes", nodes)];
    Dashboard {
        uid: "ipam-pool",
        title: "IPAM / pool",
        variable: Some(("ippool", "ipam_ippool_size")),
        rows,
    }
}

fn node() -> Dashboard {
    let of = |name: &str| format!("M({name}{{node=~\"$node\"}})");
    let top = |name: &str| format!("topk(20, {})", of(name));
    let panels = vec![
        Panel::new(
            "Allocated addresses by pool (top 20)",
            Stacked,
            "locale",
            12,
            &[("{{node}} {{ippool}}", &top("ipam_allocations_in_use"))],
        ),
        Panel::new(
            "Borrowed addresses by pool (top 20)",
            Lines,
            "locale",
            12,
            &[("{{node}} {{ippool}}", &top("ipam_allocations_borrowed"))],
        ),
        Panel::new(
            "Blocks by pool (top 20)",
            Lines,
            "locale",
            12,
            &[("{{node}} {{ippool}}", &top("ipam_blocks"))],
        ),
        Panel::new(
            "Leaked addresses by pool (top 20)",
            Lines,
            "locale",
            12,
            &[(
                "{{node}} {{ippool}}",
                &top("ipam_allocations_gc_candidates"),
            )],
        ),
    ];
    Dashboard {
        uid: "ipam-node",
        title: "IPAM / node",
        variable: Some(("node", "ipam_allocations_per_node")),
        rows: vec![("Node", panels)],
    }
}
