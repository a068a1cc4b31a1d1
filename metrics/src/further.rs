//! The metrics that Calico's kube-controllers do not have: names, labels, help texts and samples.
//!
//! No name contains the name of one of the ten Calico metrics, and no label has a value per address
//! or pod, which would make the number of series grow with the workload.

use std::collections::BTreeMap;
use std::fmt::Write as _;

pub use crate::compat::further::*;
use crate::encode::escaped;

/// Prometheus type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeriesKind {
    /// A value that can rise and fall.
    Gauge,
    /// A value that only rises during the lifetime of the process.
    Counter,
    /// Observations counted in buckets.
    Histogram,
}

/// Replicas that expose a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visibility {
    /// Only the leader: the metric describes the cluster, and sums over replicas would count twice.
    Active,
    /// Every replica that has been the leader at least once.
    EverActive,
    /// Every replica.
    Always,
}

/// Definition of a metric.
#[derive(Debug, PartialEq, Eq)]
pub struct SeriesDefinition {
    /// Name of the metric.
    pub name: &'static str,
    /// Prometheus type.
    pub kind: SeriesKind,
    /// Replicas that expose the metric.
    pub shown: Visibility,
    /// Label names.
    pub labels: &'static [&'static str],
    /// Help text.
    pub help: &'static str,
}

macro_rules! series {
    ($($id:ident $name:literal $kind:ident $shown:ident [$($label:literal),*] $help:literal;)*) => {
        $(#[doc = $help] pub const $id: SeriesDefinition =
            SeriesDefinition { name: $name, kind: SeriesKind::$kind, shown: Visibility::$shown,
                labels: &[$($label),*], help: $help };)*
        /// All metrics of this module.
        pub const FURTHER: &[&SeriesDefinition] = &[$(&$id),*];
    };
}

series! {
    POOL_INFO "ipam_ippool_info" Gauge Active ["ippool", "cidr", "ip_version", "block_size",
        "allowed_uses", "assignment_mode"]
        "Attributes of an IP pool. The value is always 1.";
    POOL_ALLOCATABLE "ipam_ippool_allocatable" Gauge Active ["ippool"]
        "1 if nodes can claim new blocks in the pool, 0 if the pool is disabled, being deleted or \
         masked by a larger pool.";
    POOL_AVAILABLE "ipam_ippool_available" Gauge Active ["ippool"]
        "Number of addresses of the pool that are neither allocated nor in cooldown nor reserved.";
    POOL_CLAIMED_AVAILABLE "ipam_ippool_claimed_available" Gauge Active ["ippool"]
        "Number of available addresses of the pool that lie in blocks claimed by nodes.";
    POOL_UNCLAIMED "ipam_ippool_blocks_unclaimed" Gauge Active ["ippool"]
        "Number of blocks of the pool that have not been claimed yet.";
    POOL_EMPTY "ipam_ippool_blocks_empty" Gauge Active ["ippool"]
        "Number of blocks of the pool that belong to a node and have no allocated address.";
    COOLING "ipam_allocations_cooling" Gauge Active ["ippool"]
        "Number of released addresses that are in their cooldown.";
    LEAKS "ipam_gc_leaks" Gauge Active ["ippool", "state"] "Number of leaked addresses by state.";
    OLDEST "ipam_gc_oldest_candidate_age_seconds" Gauge Active ["ippool"]
        "Time in seconds since the oldest leaked address was first observed as leaked. Addresses that are \
         opted out, held back by their handle or waiting for their node are not counted.";
    HELD_HANDLES "ipam_gc_held_handles" Gauge Active ["reason"]
        "Number of handles with a leaked address that is kept, because another address of the same \
         handle is or may be in use, or is opted out.";
    GRACE "ipam_gc_grace_period_seconds" Gauge Active []
        "Leak grace period in seconds. 0 if only leaked addresses of departed nodes are released.";
    OPT_OUTS "ipam_gc_opt_outs" Gauge Active ["object"]
        "Number of objects that are excluded from releases by annotation or configuration.";
    DEPARTED "ipam_departed_nodes" Gauge Active ["state"]
        "Number of nodes that no longer exist and still have blocks or addresses, by state.";
    AT_LIMIT "ipam_nodes_at_block_limit" Gauge Active ["ip_version"]
        "Number of nodes that have reached the limit of blocks per node.";
    POOL_FOR_NODES "ipam_ippool_room_for_nodes" Gauge Active ["ippool"]
        "Number of further nodes that can get a block of the enabled pool.";
    POOL_NEW_NODE "ipam_ippool_new_node_room" Gauge Active ["ippool"]
        "Number of addresses that a further node would get from the pool and from the other pools \
         that its nodes use. Only for pools that nodes use.";
    POOL_LOW "ipam_ippool_nodes_low_on_room" Gauge Active ["ippool"]
        "Number of nodes of the pool that can get fewer addresses than metrics.lowRoom, and than \
         their kubelets have places for pods, or that compete for its last blocks.";
    POOL_WITHOUT "ipam_ippool_nodes_without_room" Gauge Active ["ippool"]
        "Number of nodes of the pool that can get no address, although their kubelets have a place \
         for a pod.";
    NODE_ROOM "ipam_node_room" Gauge Active ["node", "ip_version", "limit"]
        "Number of addresses that a node can still get. Only for nodes that are low on room, and \
         at most the 100 lowest values.";
    FINDINGS "ipam_findings" Gauge Active ["kind", "severity"]
        "Number of inconsistencies, by kind and severity. The address conflicts `used-twice`, \
         `used-by-other` and `node-address-used` are current; the other kinds are from the last audit.";
    LAST_AUDIT "ipam_findings_last_audit_timestamp_seconds" Gauge Active []
        "Unix time at which the last audit of blocks, handles and affinities ended.";
    USED_UNALLOCATED "ipam_used_unallocated" Gauge Active ["ippool"]
        "Number of addresses of the pool that pods or tunnels use although they are not allocated.";
    RECLAIMED "ipam_gc_reclamations_total" Counter EverActive ["ippool", "reason"]
        "Number of leaked addresses released by the operator.";
    REFUSALS "ipam_gc_refusals_total" Counter EverActive ["reason"]
        "Number of planned releases that were not carried out, because the address was in use or an \
         object had changed, by reason.";
    FAILURES "ipam_gc_failures_total" Counter EverActive ["action", "class"]
        "Number of releases, repairs, adoptions and audits that failed, by action and error class.";
    COLLECTED "ipam_gc_cold_collected_total" Counter EverActive ["ippool"]
        "Number of addresses freed after their cooldown.";
    FREED "ipam_gc_blocks_freed_total" Counter EverActive ["ippool"]
        "Number of empty blocks released by the operator.";
    CLEANED "ipam_gc_nodes_cleaned_total" Counter EverActive []
        "Number of departed nodes whose addresses and blocks have all been released.";
    REPAIRS "ipam_gc_repairs_total" Counter EverActive ["kind"]
        "Number of repaired handles and affinities by kind of finding.";
    ADOPTED "ipam_gc_adoptions_total" Counter EverActive []
        "Number of addresses in use that the operator has recorded again.";
    AUDIT_DECISIONS "ipam_gc_audit_decisions_total" Counter EverActive []
        "Number of addresses that the operator would have released in audit mode. Each allocation \
         counts once.";
    AUDIT_RELEASED "ipam_gc_audit_released_elsewhere_total" Counter EverActive []
        "Number of addresses that the operator would have released in audit mode, and that \
         something else has released since.";
    AUDIT_CONTRADICTED "ipam_gc_audit_contradicted_total" Counter EverActive []
        "Number of addresses that the operator would have released in audit mode, and that a pod \
         or node later reported under the same allocation.";
    BUILD "ipam_operator_build_info" Gauge Always ["version", "revision"]
        "Version and revision of the build. The value is always 1.";
    LEADER "ipam_operator_leader" Gauge Always []
        "1 if this replica is the leader, 0 if it is a standby.";
    MODE "ipam_operator_mode" Gauge Always ["mode"]
        "1 for the configured mode (enforce or audit), 0 for the other mode.";
    CONDITION "ipam_operator_condition" Gauge Always ["condition"]
        "Status conditions of the operator: 1 if the condition is true, 0 if it is false.";
    BRAKE_SHARE "ipam_operator_brake_share" Gauge Active []
        "Share of the addresses of pods and virtual machines that are due for release or were \
         released within the window of the circuit breaker, from 0 to 1.";
    LAST_PASS "ipam_operator_last_successful_pass_timestamp_seconds" Gauge Active []
        "Unix time at which the operator last completed a pass without a failed action.";
    PASSES "ipam_operator_passes_total" Counter Always ["result"]
        "Number of passes, in which the operator compares all addresses with their owners and \
         releases leaked ones, by result.";
    PASS_SECONDS "ipam_operator_pass_duration_seconds" Histogram Always ["phase"]
        "Duration of the operator's passes in seconds, by phase (plan or execute).";
    WAITING "ipam_operator_actions_waiting" Gauge Always ["action"]
        "Number of planned actions that wait for the circuit breaker or the rate limit.";
    QUEUE "ipam_operator_queue_depth" Gauge Always []
        "Number of watch events that wait to be processed.";
    QUEUE_CAPACITY "ipam_operator_queue_capacity" Gauge Always []
        "Maximum number of watch events that can wait to be processed.";
    TASKS "ipam_operator_tasks" Gauge Always []
        "Number of asynchronous tasks of the operator, such as watches and connections to the API \
         server. Tasks of the ports and of leader election are not counted.";
    SILENCE "ipam_operator_dependency_silence_seconds" Gauge Always ["dependency"]
        "Time in seconds for which a response of the remote dependency has been outstanding, \
         including retries. 0 if no response is outstanding.";
    DEADLINE "ipam_operator_dependency_deadline_seconds" Gauge Always ["dependency"]
        "Time in seconds without a response after which the remote dependency counts as not \
         responding.";
    SYNCED "ipam_operator_watch_synced" Gauge Always ["kind"]
        "1 if the cache of the kind is synced, or if the kind is optional and not served by the \
         API server; 0 otherwise.";
    LAST_EVENT "ipam_operator_watch_last_event_timestamp_seconds" Gauge Always ["kind"]
        "Unix time of the last watch event, by kind of object.";
    RELISTS "ipam_operator_watch_relists_total" Counter Always ["kind", "reason"]
        "Number of times that the operator listed all objects of a kind, by kind and reason.";
    BAD_OBJECTS "ipam_operator_bad_objects" Gauge Always ["kind"]
        "Number of objects that the operator cannot decode, by kind.";
    REQUESTS "ipam_operator_api_requests_total" Counter Always ["verb", "resource", "code"]
        "Number of Kubernetes API requests by verb, resource and status code.";
    REQUEST_SECONDS "ipam_operator_api_request_duration_seconds" Histogram Always ["verb"]
        "Duration of Kubernetes API requests in seconds.";
    RELOADED "ipam_operator_config_last_reload_successful" Gauge Always []
        "1 if the last reload of the configuration file succeeded, 0 otherwise.";
    RELOADED_AT "ipam_operator_config_last_reload_success_timestamp_seconds" Gauge Always []
        "Unix time of the last successful reload of the configuration file.";
    SKEW "ipam_operator_clock_skew_seconds" Gauge Always []
        "Clock of the API server minus the local clock, in seconds.";
    DROPPED "ipam_operator_events_dropped_total" Counter Always []
        "Number of Kubernetes events that were dropped instead of being sent.";
    TENANCY_LINES_DROPPED "ipam_operator_tenancy_lines_dropped_total" Counter Always []
        "Number of lines of `log.tenancies` that were dropped, because the log did not take them.";
}

#[derive(Clone, Debug, PartialEq)]
enum Value {
    Number(f64),
    Histogram(Histogram),
}

#[derive(Clone, Debug, PartialEq)]
struct Histogram {
    buckets: Vec<Bucket>,
    count: u64,
    sum: f64,
}

#[derive(Clone, Debug, PartialEq)]
struct Bucket {
    upper_bound: f64,
    cumulative_count: u64,
}

/// The samples of one metric.
#[derive(Clone, Debug, PartialEq)]
struct SeriesSamples {
    series: &'static SeriesDefinition,
    by_labels: BTreeMap<Vec<String>, Value>,
}

/// Samples of the metrics in this module.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Samples(BTreeMap<&'static str, SeriesSamples>);

impl Samples {
    #[expect(
        clippy::disallowed_macros,
        reason = "the test profile enables them for this crate"
    )]
    fn put(&mut self, series: &'static SeriesDefinition, labels: &[&str], value: Value) {
        debug_assert_eq!(labels.len(), series.labels.len(), "{}", series.name);
        let labels = labels.iter().map(|l| (*l).to_owned()).collect();
        self.values_mut(series).insert(labels, value);
    }

    /// Returns the values of a metric by their labels, and adds the metric if it is missing.
    fn values_mut(
        &mut self,
        series: &'static SeriesDefinition,
    ) -> &mut BTreeMap<Vec<String>, Value> {
        let samples = self.0.entry(series.name).or_insert_with(|| SeriesSamples {
            series,
            by_labels: BTreeMap::new(),
        });
        &mut samples.by_labels
    }

    /// Sets a sample to a number.
    pub fn set(&mut self, series: &'static SeriesDefinition, labels: &[&str], value: f64) {
        self.put(series, labels, Value::Number(value));
    }

    /// Sets a sample to an integer, or to 1 or 0 for a boolean.
    pub fn count(&mut self, series: &'static SeriesDefinition, labels: &[&str], n: impl Into<u64>) {
        self.set(series, labels, n.into() as f64);
    }

    /// Adds to a sample, which starts at 0.
    pub fn add(&mut self, series: &'static SeriesDefinition, labels: &[&str], n: f64) {
        let key: Vec<String> = labels.iter().map(|l| (*l).to_owned()).collect();
        let before = match self.values_mut(series).get(&key) {
            Some(Value::Number(before)) => *before,
            _ => 0.0,
        };
        self.set(series, labels, before + n);
    }

    /// Sets a histogram. `counts` holds the number of observations per bucket, not cumulative;
    /// `bounds` holds the inclusive upper bounds of the buckets.
    pub fn histogram(
        &mut self,
        series: &'static SeriesDefinition,
        labels: &[&str],
        bounds: &[f64],
        counts: &[u64],
        count: u64,
        sum: f64,
    ) {
        let mut buckets = Vec::new();
        let mut cumulative_count = 0;
        for (&upper_bound, in_bucket) in bounds.iter().zip(counts) {
            cumulative_count += in_bucket;
            buckets.push(Bucket {
                upper_bound,
                cumulative_count,
            });
        }
        let histogram = Histogram {
            buckets,
            count,
            sum,
        };
        self.put(series, labels, Value::Histogram(histogram));
    }

    /// Adds other samples, which replace existing ones with the same labels.
    pub fn extend(&mut self, others: Samples) {
        for samples in others.0.into_values() {
            self.values_mut(samples.series).extend(samples.by_labels);
        }
    }

    /// Renames the values of one label of a counter or gauge. Samples whose labels become equal are
    /// added up.
    pub fn relabel(
        &mut self,
        series: &'static SeriesDefinition,
        label: &str,
        rename: impl Fn(&str) -> &str,
    ) {
        let Some(samples) = self.0.remove(series.name) else {
            return;
        };
        for (values, sample) in samples.by_labels {
            let pairs = series.labels.iter().zip(&values);
            let labels: Vec<&str> = pairs
                .map(|(name, value)| if *name == label { rename(value) } else { value })
                .collect();
            match sample {
                Value::Number(n) => self.add(series, &labels, n),
                histogram @ Value::Histogram(..) => self.put(series, &labels, histogram),
            }
        }
    }

    /// Returns the samples that a standby replica exposes.
    #[must_use]
    pub fn for_standby(&self) -> Self {
        Self(
            self.0
                .iter()
                .filter(|(_, samples)| samples.series.shown != Visibility::Active)
                .map(|(name, samples)| (*name, samples.clone()))
                .collect(),
        )
    }

    /// Encodes the samples in the Prometheus text format, sorted by name.
    pub fn text(&self) -> String {
        let mut out = String::new();
        for (name, SeriesSamples { series, by_labels }) in &self.0 {
            let kind = match series.kind {
                SeriesKind::Gauge => "gauge",
                SeriesKind::Counter => "counter",
                SeriesKind::Histogram => "histogram",
            };
            let _ = writeln!(out, "# HELP {name} {}\n# TYPE {name} {kind}", series.help);
            for (labels, value) in by_labels {
                let pairs: Vec<String> = series
                    .labels
                    .iter()
                    .zip(labels)
                    .map(|(l, v)| format!("{l}=\"{}\"", escaped(v)))
                    .collect();
                match value {
                    Value::Number(n) => write_line(&mut out, name, &pairs, *n),
                    Value::Histogram(histogram) => {
                        write_histogram(&mut out, name, &pairs, histogram)
                    }
                }
            }
        }
        out
    }
}

fn write_histogram(out: &mut String, name: &str, pairs: &[String], histogram: &Histogram) {
    let bucket_name = format!("{name}_bucket");
    let with_bound = |bound: &str| [pairs, &[format!("le=\"{bound}\"")]].concat();
    for bucket in &histogram.buckets {
        let pairs = with_bound(&bucket.upper_bound.to_string());
        write_line(out, &bucket_name, &pairs, bucket.cumulative_count as f64);
    }
    let count = histogram.count as f64;
    write_line(out, &bucket_name, &with_bound("+Inf"), count);
    write_line(out, &format!("{name}_sum"), pairs, histogram.sum);
    write_line(out, &format!("{name}_count"), pairs, count);
}

fn write_line(out: &mut String, name: &str, pairs: &[String], value: f64) {
    let labels = if pairs.is_empty() {
        String::new()
    } else {
        format!("{{{}}}", pairs.join(","))
    };
    let _ = writeln!(out, "{name}{labels} {value}");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ALL;

    #[test]
    fn b_1_no_name_and_no_help_contains_one_of_the_references() {
        for series in FURTHER {
            for (reference, _, _) in ALL {
                // Calico's own tests search the whole page for names such as `ipam_blocks`.
                assert!(
                    !series.name.contains(reference),
                    "{} contains {reference}",
                    series.name
                );
                assert!(!series.help.contains(reference), "{}", series.help);
            }
        }
    }

    #[test]
    fn b_2_b_3_labels_and_suffixes() {
        let never = [
            "ip",
            "handle",
            "pod",
            "namespace",
            "block",
            "instance",
            "job",
            "service",
            "container",
            "endpoint",
            "node",
        ];
        let mut names = std::collections::BTreeSet::new();
        for series in FURTHER {
            // The operator limits the number of nodes in this metric.
            let is_limited = |label: &str| **series == NODE_ROOM && label == "node";
            assert!(
                series
                    .labels
                    .iter()
                    .all(|l| !never.contains(l) || is_limited(l)),
                "{}",
                series.name
            );
            assert_eq!(
                series.name.ends_with("_total"),
                series.kind == SeriesKind::Counter,
                "{}",
                series.name
            );
            assert!(
                series.kind != SeriesKind::Histogram || series.name.ends_with("_seconds"),
                "{}",
                series.name
            );
            assert!(names.insert(series.name), "{} twice", series.name);
        }
    }

    #[test]
    fn they_are_written_as_prometheus_reads_them() {
        let mut samples = Samples::default();
        samples.count(&LEAKS, &["a\"b", "due"], 3_u64);
        samples.set(&GRACE, &[], 900.0);
        samples.histogram(&PASS_SECONDS, &["plan"], &[0.1, 1.0], &[2, 3], 6, 7.5);
        samples.add(&PASSES, &["ok"], 1.0);
        samples.add(&PASSES, &["ok"], 1.0);
        let text = samples.text();
        let lines: Vec<&str> = text.lines().filter(|l| !l.starts_with('#')).collect();
        assert_eq!(
            lines,
            [
                "ipam_gc_grace_period_seconds 900",
                "ipam_gc_leaks{ippool=\"a\\\"b\",state=\"due\"} 3",
                "ipam_operator_pass_duration_seconds_bucket{phase=\"plan\",le=\"0.1\"} 2",
                "ipam_operator_pass_duration_seconds_bucket{phase=\"plan\",le=\"1\"} 5",
                "ipam_operator_pass_duration_seconds_bucket{phase=\"plan\",le=\"+Inf\"} 6",
                "ipam_operator_pass_duration_seconds_sum{phase=\"plan\"} 7.5",
                "ipam_operator_pass_duration_seconds_count{phase=\"plan\"} 6",
                "ipam_operator_passes_total{result=\"ok\"} 2",
            ]
        );
        assert!(
            !samples.for_standby().text().contains("ipam_gc_"),
            "only the active one speaks of the cluster"
        );
        assert!(
            samples
                .for_standby()
                .text()
                .contains("ipam_operator_passes_total")
        );
    }
}
