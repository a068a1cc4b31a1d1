//! The dashboard of the operator itself.

use crate::panels::Look::{Lines, Stat, States, Table};
use crate::panels::{Dashboard, Panel};

/// Returns the dashboard.
pub fn dashboard() -> Dashboard {
    let roles = vec![
        Panel::new(
            "Leader",
            States,
            "locale",
            12,
            &[("{{pod}}", "ipam_operator_leader{$sel}")],
        ),
        Panel::new(
            "Mode",
            States,
            "locale",
            12,
            &[("{{mode}}", "M(ipam_operator_mode)")],
        ),
        Panel::new(
            "Conditions that should be yes",
            States,
            "locale",
            12,
            &[(
                "{{condition}}",
                "m(ipam_operator_condition{condition!~\"Paused|BrakeEngaged|BrakeAllowed|MassDeparture|OtherCollectorActive|EmptyKind|ReclaimingDisabled|ConfigNeedsRestart\"})",
            )],
        ),
        Panel::new(
            "Conditions that should be no",
            States,
            "locale",
            12,
            &[(
                "{{condition}}",
                // In audit mode, Calico's controller is expected.
                "M(ipam_operator_condition{condition=~\"Paused|BrakeEngaged|BrakeAllowed|MassDeparture|EmptyKind|ReclaimingDisabled|ConfigNeedsRestart\"}) \
                 or (M(ipam_operator_condition{condition=\"OtherCollectorActive\"}) \
                 and on () M(ipam_operator_mode{mode=\"enforce\"}) == 1)",
            )],
        ),
    ];
    let passes = vec![
        Panel::new(
            "Time since the last pass without failures",
            Stat,
            "s",
            6,
            &[(
                "",
                "time() - M(ipam_operator_last_successful_pass_timestamp_seconds)",
            )],
        )
        .thresholds(900.0, 1800.0),
        Panel::new(
            "Time since the last audit",
            Stat,
            "s",
            6,
            &[("", "time() - M(ipam_findings_last_audit_timestamp_seconds)")],
        )
        .thresholds(7200.0, 14400.0),
        Panel::new(
            "Leak grace period",
            Stat,
            "s",
            6,
            &[("", "M(ipam_gc_grace_period_seconds)")],
        ),
        Panel::new(
            "Objects excluded from releases",
            Stat,
            "locale",
            6,
            &[("{{object}}", "M(ipam_gc_opt_outs)")],
        ),
        Panel::new(
            "Passes per hour by result",
            Lines,
            "locale",
            12,
            &[("{{result}}", "3600 * C(ipam_operator_passes_total)")],
        ),
        Panel::new(
            "Duration of passes",
            Lines,
            "s",
            12,
            &[
                (
                    "{{phase}} median",
                    "histogram_quantile(0.5, C(ipam_operator_pass_duration_seconds_bucket))",
                ),
                (
                    "{{phase}} 99th percentile",
                    "histogram_quantile(0.99, C(ipam_operator_pass_duration_seconds_bucket))",
                ),
            ],
        ),
        Panel::new(
            "Nodes cleaned up, objects repaired and addresses adopted, per hour",
            Lines,
            "locale",
            12,
            &[
                ("nodes cleaned up", "3600 * C(ipam_gc_nodes_cleaned_total)"),
                ("repaired: {{kind}}", "3600 * C(ipam_gc_repairs_total)"),
                ("adopted addresses", "3600 * C(ipam_gc_adoptions_total)"),
            ],
        ),
        Panel::new(
            "Waiting actions",
            Lines,
            "locale",
            12,
            &[("{{action}}", "M(ipam_operator_actions_waiting)")],
        ),
        Panel::new(
            "Share of addresses that the circuit breaker counts",
            Lines,
            "percentunit",
            24,
            &[("due or recently released", "M(ipam_operator_brake_share)")],
        ),
    ];
    let watches = vec![
        Panel::new(
            "Caches synced",
            States,
            "locale",
            12,
            &[("{{kind}}", "m(ipam_operator_watch_synced)")],
        ),
        Panel::new(
            "Time since the last watch event",
            Lines,
            "s",
            12,
            &[(
                "{{kind}}",
                "time() - M(ipam_operator_watch_last_event_timestamp_seconds)",
            )],
        ),
        Panel::new(
            "Relists per hour",
            Lines,
            "locale",
            12,
            &[(
                "{{kind}} {{reason}}",
                "3600 * C(ipam_operator_watch_relists_total)",
            )],
        ),
        Panel::new(
            "Objects that cannot be decoded",
            Lines,
            "locale",
            12,
            &[("{{kind}}", "M(ipam_operator_bad_objects)")],
        )
        .thresholds(1.0, 1.0),
    ];
    let api = vec![
        Panel::new(
            "API requests",
            Lines,
            "reqps",
            12,
            &[(
                "{{verb}} {{resource}} {{code}}",
                "C(ipam_operator_api_requests_total)",
            )],
        ),
        Panel::new(
            "Latency of API requests (99th percentile)",
            Lines,
            "s",
            12,
            &[(
                "{{verb}}",
                "histogram_quantile(0.99, \
                            C(ipam_operator_api_request_duration_seconds_bucket))",
            )],
        ),
        Panel::new(
            "Write conflicts per hour (status 409)",
            Lines,
            "locale",
            12,
            &[(
                "{{resource}}",
                "3600 * sum without (verb, code) \
                                (C(ipam_operator_api_requests_total{code=\"409\"})) or on () \
                                vector(0)",
            )],
        ),
        Panel::new(
            "Failed actions per hour by class",
            Lines,
            "locale",
            12,
            &[(
                "{{class}}",
                "3600 * sum without (action) (C(ipam_gc_failures_total))",
            )],
        ),
        Panel::new(
            "Kubernetes events and lines of tenancies dropped per hour",
            Lines,
            "locale",
            12,
            &[
                ("events", "3600 * C(ipam_operator_events_dropped_total)"),
                (
                    "lines",
                    "3600 * C(ipam_operator_tenancy_lines_dropped_total)",
                ),
            ],
        ),
        Panel::new(
            "Time without a response from remote dependencies, relative to the deadline",
            Lines,
            "percentunit",
            12,
            &[(
                "{{dependency}} {{pod}}",
                "ipam_operator_dependency_silence_seconds{$sel} / \
                 ipam_operator_dependency_deadline_seconds{$sel}",
            )],
        )
        .thresholds(0.5, 1.0),
    ];
    let process = vec![
        Panel::new(
            "Versions",
            Table,
            "locale",
            24,
            &[(
                "Replicas",
                "count by (version, revision) (ipam_operator_build_info{$sel})",
            )],
        ),
        Panel::new(
            "Memory",
            Lines,
            "bytes",
            6,
            &[("{{pod}}", "process_resident_memory_bytes{$sel}")],
        )
        .about("Resident memory of each replica."),
        Panel::new(
            "CPU",
            Lines,
            "locale",
            6,
            &[(
                "{{pod}}",
                "rate(process_cpu_seconds_total{$sel}[$__rate_interval])",
            )],
        )
        .about("CPU cores that each replica uses."),
        Panel::new(
            "Restarts within an hour",
            Lines,
            "locale",
            6,
            &[("{{pod}}", "changes(process_start_time_seconds{$sel}[1h])")],
        )
        .about("Number of starts of each replica.")
        .thresholds(1.0, 3.0),
        Panel::new(
            "Clock of the API server minus local clock",
            Lines,
            "s",
            6,
            &[("{{pod}}", "ipam_operator_clock_skew_seconds{$sel}")],
        ),
    ];
    let rows = vec![
        ("Roles", roles),
        ("Passes", passes),
        ("Watches", watches),
        ("API", api),
        ("Process", process),
    ];
    Dashboard {
        uid: "ipam-operator",
        title: "IPAM / operator",
        variable: None,
        rows,
    }
}
