//! The top row of the overview.
//!
//! Whenever a critical alert fires, one of these tiles is red. On a healthy cluster, none is red or
//! yellow. A tile is green only if its value is current.

use super::{GATES, UTILIZATION, condition_is, current, of_leader};
use crate::panels::Look::Stat;
use crate::panels::{Format, Panel};
use crate::rules::FILL;

/// Returns a tile that shows a word for each of several states. Each state has a word, a colour and
/// a query. The tile shows the first state whose query has a result.
fn first_state(
    title: &'static str,
    width: u32,
    states: &[(&'static str, &'static str, String)],
) -> Panel {
    let mut words = Vec::new();
    let mut queries = Vec::new();
    for (value, (word, color, query)) in states.iter().enumerate() {
        words.push((*word, *color));
        queries.push(format!("{value} * group({query})"));
    }
    Panel::new(title, Stat, width, Format::states(&words)).query("", &queries.join(" or "))
}

pub fn tiles() -> Vec<Panel> {
    let fullest = format!("topk(1, {FILL} and M(ipam_ippool_allocatable) == 1)");
    let problems = Format::count().red_unless_zero();
    let utilization = Format::percent().thresholds(0.8, 0.9);
    vec![
        conflicts(),
        unallocated(),
        free_addresses(),
        Panel::new("Nodes without free addresses", Stat, 6, problems)
            .query("", &current("max(M(ipam_ippool_nodes_without_room))"))
            .about(
                "Number of nodes that have no address left for a new pod, in the pool with the \
                 most such nodes. `ipamctl room` shows the fix.",
            ),
        Panel::new("Fullest enabled pool", Stat, 6, utilization)
            .query("{{ippool}}", &current(&fullest))
            .about(UTILIZATION),
        Panel::new("Leaked addresses", Stat, 4, Format::count())
            .query("", &current("sum(M(ipam_gc_leaks))"))
            .about(
                "Number of addresses that are allocated but not used. Some leaks are normal. \
                 `ipamctl top namespaces` shows them by namespace.",
            ),
        mode(),
        circuit_breaker(),
        leader(),
    ]
}

fn conflicts() -> Panel {
    let kinds = "kind=~\"used-by-other|used-twice|node-address-used|tunnel-duplicate\"";
    // Like the alert, the tile keeps the count of a former leader until the new one has confirmed it.
    let recent = format!("sum(max by (kind) (last_over_time(ipam_findings{{$sel, {kinds}}}[2m])))");
    let now = current(&format!("sum(M(ipam_findings{{{kinds}}}))"));
    let format = Format::count().red_unless_zero();
    Panel::new("Address conflicts", Stat, 5, format)
        .query("", &format!("{recent} > 0 or {now}"))
        .about(
            "Number of addresses that are used twice, or by a pod or node other than their owner. \
             Traffic may reach the wrong pod. Run `ipamctl doctor`.",
        )
}

fn unallocated() -> Panel {
    // The operator also counts these addresses while the datastore is locked, as after a restore.
    let count = "sum(M(ipam_used_unallocated))";
    let format = Format::count().red_unless_zero();
    Panel::new("In use, but not allocated", Stat, 5, format)
        .query("", &format!("{count} > 0 or {}", current(count)))
        .about(
            "Number of addresses that pods or tunnels use, but that Calico IPAM considers \
             unallocated and may assign to new pods. Run `ipamctl adopt`.",
        )
}

fn free_addresses() -> Panel {
    let by_version = |free: &str| {
        format!(
            "sum by (ip_version) (({free}) * on (ippool) group_left (ip_version) \
             group by (ippool, ip_version) (M(ipam_ippool_info{{assignment_mode=\"Automatic\", \
             allowed_uses=~\"(.*,)?Workload(,.*)?\"}})))"
        )
    };
    // An IP version whose pools are all disabled is not in use, unless no other version is.
    let free = format!(
        "0 * (M(ipam_pods_without_pool) > 0) or ({} or on () {})",
        by_version("M(ipam_ippool_available) and M(ipam_ippool_allocatable) == 1"),
        by_version("0 * M(ipam_ippool_available)")
    );
    let format = Format::count().red_at_zero();
    Panel::new("Free addresses for pods", Stat, 8, format)
        .query("IPv{{ip_version}}", &current(&free))
        .about(
            "Number of free addresses in the enabled pools that pods use by default. Selectors \
             and block limits can prevent some nodes from using these addresses. The next tile \
             counts those nodes.",
        )
}

/// Returns a query that has a result if the operator has been failing for half an hour.
fn failing() -> String {
    // A reconciliation between two retries counts as successful, so its time is not enough.
    let failed_in_each_quarter = ["", " offset 15m", " offset 30m"].map(|offset| {
        format!(
            "sum(increase(ipam_gc_failures_total{{$sel, \
                 action!~\"audit|confirm\"}}[15m]{offset})) > 0"
        )
    });
    format!(
        "({}) or time() - M(ipam_operator_last_successful_pass_timestamp_seconds) > 1800",
        failed_in_each_quarter.join(" and ")
    )
}

fn mode_is(mode: &str) -> String {
    of_leader(&format!("ipam_operator_mode{{$sel, mode=\"{mode}\"}} == 1"))
}

fn mode() -> Panel {
    let blocked = condition_is(&format!("{GATES}|WritesPermitted"), 0);
    let off_by_accident = condition_is("ReclaimingDisabled", 1);
    let off_on_purpose = "M(ipam_gc_grace_period_seconds) == 0";
    let states = [
        ("blocked", "red", blocked),
        ("failing", "red", failing()),
        ("paused", "yellow", condition_is("Paused", 1)),
        ("audit", "blue", mode_is("audit")),
        ("deleted nodes only", "yellow", off_by_accident),
        ("deleted nodes only", "blue", off_on_purpose.into()),
        ("enforce", "green", mode_is("enforce")),
    ];
    first_state("Mode", 6, &states).about(
        "The operator releases leaked addresses only in enforce mode. \"Deleted nodes only\" means \
         that the leak grace period is 0; it is yellow if that value is inherited from Calico. \
         \"Failing\" means that actions have kept failing for 30 minutes, or that no \
         reconciliation has succeeded for that long; the operator's log has the errors. If the \
         operator is blocked, run `ipamctl status`.",
    )
}

fn circuit_breaker() -> Panel {
    let inactive = format!("{} or {}", mode_is("audit"), condition_is("Paused", 1));
    let states = [
        ("engaged", "red", condition_is("BrakeEngaged", 1)),
        ("permitted", "yellow", condition_is("BrakeAllowed", 1)),
        ("inactive", "blue", current(&inactive)),
        ("clear", "green", current(&condition_is("BrakeEngaged", 0))),
    ];
    first_state("Circuit breaker", 4, &states).about(
        "The circuit breaker engages when an unusually large share of the addresses is due for \
         release, but not for fewer than `brake.minAddresses` addresses. The operator then \
         releases only the addresses of deleted nodes until you permit the other releases. It is \
         inactive in audit mode and during a pause, however many addresses are leaked.",
    )
}

fn leader() -> Panel {
    let format = Format::states(&[("none", "red"), ("one", "green"), ("several", "yellow")]);
    let leaders = "clamp_max(sum(ipam_operator_leader{$sel}), 2) or vector(0)";
    Panel::new("Leader", Stat, 4, format)
        .query("", leaders)
        .about("Only the leader releases addresses and exports the metrics on this dashboard.")
}
