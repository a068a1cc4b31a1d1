//! The dashboard of the operator itself.

use crate::panels::Look::{Lines, Stat, States};
use crate::panels::{Dashboard, Format, Panel, Row};

/// The conditions that are false in normal operation, except `OtherCollectorActive`.
const NORMALLY_FALSE: &str = "Paused|BrakeEngaged|BrakeAllowed|MassDeparture|EmptyKind|\
                              ReclaimingDisabled|ConfigNeedsRestart";

pub fn dashboard() -> Dashboard {
    Dashboard {
        uid: "ipam-operator",
        title: "IPAM / operator",
        variable: None,
        rows: vec![
            Row::open("Health", health()),
            Row::open("Releases", releases()),
            Row::collapsed("API server", api_server()),
            Row::collapsed("Process", process()),
        ],
    }
}

fn health() -> Vec<Panel> {
    let age = |title, format, gauge: &str| {
        Panel::new(title, Stat, 8, format).query("", &format!("time() - M({gauge})"))
    };
    let normally_true = format!(
        "m(ipam_operator_condition{{condition!~\"{NORMALLY_FALSE}|OtherCollectorActive\"}})"
    );
    // In audit mode, calico-kube-controllers is expected to release leaks.
    let normally_false = format!(
        "M(ipam_operator_condition{{condition=~\"{NORMALLY_FALSE}\"}}) \
         or (M(ipam_operator_condition{{condition=\"OtherCollectorActive\"}}) \
         and on () M(ipam_operator_mode{{mode=\"enforce\"}}) == 1)"
    );
    let wants_true = Format::states(&[("false", "red"), ("true", "green")]);
    let wants_false = Format::states(&[("false", "green"), ("true", "yellow")]);
    let roles = Format::states(&[("standby", "#6b7280"), ("leader", "blue")]);
    vec![
        age(
            "Time since the last successful reconciliation",
            Format::seconds()
                .color_from(900.0, "yellow")
                .color_from(1800.0, "red"),
            "ipam_operator_last_successful_pass_timestamp_seconds",
        )
        .about(
            "A long time means that the operator hangs or is blocked. A short time does not mean \
             that releases succeed, because reconciliations between two retries count as \
             successful. See the graph of failed actions.",
        ),
        age(
            "Time since the last consistency check",
            Format::seconds().thresholds(7200.0, 14400.0),
            "ipam_findings_last_audit_timestamp_seconds",
        )
        .about(
            "The operator compares blocks, handles and affinities once in every \
             `gc.auditInterval`, unless `gc.indexRepair` is off. The colours assume the default \
             of one hour.",
        ),
        Panel::new("Leak grace period", Stat, 8, Format::seconds())
            .query("", "M(ipam_gc_grace_period_seconds)"),
        Panel::new("Conditions that should be true", States, 12, wants_true)
            .query("{{condition}}", &normally_true)
            .height(10)
            .about("`ipamctl status` explains each condition that is false."),
        Panel::new("Conditions that should be false", States, 12, wants_false)
            .query("{{condition}}", &normally_false)
            .height(10)
            .about("`ipamctl status` explains each condition that is true."),
        Panel::new("Leader", States, 24, roles)
            .query("{{pod}}", "ipam_operator_leader{$sel}")
            .height(5),
    ]
}

fn releases() -> Vec<Panel> {
    let failures = "sum without (action) (H(ipam_gc_failures_total))";
    let counted = "Addresses that the circuit breaker counts";
    vec![
        Panel::new("Failed actions in the past hour", Lines, 8, Format::count())
            .query("{{class}}", failures),
        Panel::new(
            "Cancelled releases in the past hour",
            Lines,
            8,
            Format::count(),
        )
        .query("{{reason}}", "H(ipam_gc_refusals_total)"),
        Panel::new(counted, Lines, 8, Format::percent())
            .query("due or recently released", "M(ipam_operator_brake_share)"),
    ]
}

fn api_server() -> Vec<Panel> {
    let latency = "histogram_quantile(0.99, C(ipam_operator_api_request_duration_seconds_bucket))";
    vec![
        Panel::new("Requests", Lines, 12, Format::unit("reqps").decimals(2)).query(
            "{{verb}} {{resource}} {{code}}",
            "C(ipam_operator_api_requests_total)",
        ),
        Panel::new("Latency (99th percentile)", Lines, 12, Format::seconds())
            .query("{{verb}}", latency),
    ]
}

fn process() -> Vec<Panel> {
    let replicas = "count by (version, revision) (ipam_operator_build_info{$sel})";
    // The counter has whole seconds, so a shorter window shows only spikes.
    let cores = "increase(process_cpu_seconds_total{$sel}[15m]) / 900";
    vec![
        Panel::new("Memory", Lines, 8, Format::unit("bytes"))
            .query("{{pod}}", "process_resident_memory_bytes{$sel}")
            .about("Resident memory of each replica."),
        Panel::new("CPU cores", Lines, 8, Format::unit("none").decimals(3))
            .query("{{pod}}", cores)
            .about("CPU cores that each replica uses, averaged over 15 minutes."),
        Panel::table("Versions", 8)
            .label("Version", "version")
            .label("Commit", "revision")
            .value("Replicas", Format::count(), replicas)
            .about("Number of replicas that run each version of the operator."),
    ]
}
