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
         masked by an overlapping pool.";
    POOL_AVAILABLE "ipam_ippool_available" Gauge Active ["ippool"]
        "Number of addresses in the pool that are not allocated, in cooldown or reserved.";
    POOL_CLAIMED_AVAILABLE "ipam_ippool_claimed_available" Gauge Active ["ippool"]
        "Number of available addresses in the pool's claimed blocks.";
    POOL_UNCLAIMED "ipam_ippool_blocks_unclaimed" Gauge Active ["ippool"]
        "Number of unclaimed blocks in the pool.";
    POOL_EMPTY "ipam_ippool_blocks_empty" Gauge Active ["ippool"]
        "Number of blocks in the pool that belong to a node but have no allocations.";
    COOLING "ipam_allocations_cooling" Gauge Active ["ippool"]
        "Number of released addresses that are in cooldown.";
    LEAKS "ipam_gc_leaks" Gauge Active ["ippool", "state"] "Number of leaked addresses by state.";
    OLDEST "ipam_gc_oldest_candidate_age_seconds" Gauge Active ["ippool"]
        "Seconds since the oldest leak was detected. Excludes addresses that are opted out, or \
         held back by their handle or node.";
    HELD_HANDLES "ipam_gc_held_handles" Gauge Active ["reason"]
        "Number of handles whose leaked addresses are kept because another address of the handle \
         is opted out, in use or possibly in use.";
    GRACE "ipam_gc_grace_period_seconds" Gauge Active []
        "Leak grace period in seconds. If 0, leaked addresses are released only on deleted nodes.";
    OPT_OUTS "ipam_gc_opt_outs" Gauge Active ["object"]
        "Number of objects that are excluded from releases by annotation or configuration.";
    DEPARTED "ipam_departed_nodes" Gauge Active ["state"]
        "Number of deleted nodes that still have blocks or addresses, by state.";
    AT_LIMIT "ipam_nodes_at_block_limit" Gauge Active ["ip_version"]
        "Number of nodes that have reached the limit of blocks per node.";
    POOL_FOR_NODES "ipam_ippool_room_for_nodes" Gauge Active ["ippool"]
        "Number of additional nodes that can claim a block in the pool. Only exported for enabled \
         pools.";
    POOL_NEW_NODE "ipam_ippool_new_node_room" Gauge Active ["ippool"]
        "Number of addresses that a new node could get from this pool and the other pools that \
         the same nodes use. Only exported for pools that nodes use.";
    POOL_LOW "ipam_ippool_nodes_low_on_room" Gauge Active ["ippool"]
        "Number of nodes using the pool that are running out of addresses. They can get fewer \
         than `metrics.lowRoom` addresses and have more free pod slots than addresses, or they \
         compete for the last blocks.";
    POOL_WITHOUT "ipam_ippool_nodes_without_room" Gauge Active ["ippool"]
        "Number of nodes using the pool that could run another pod but have no address left for \
         it.";
    NODE_ROOM "ipam_node_room" Gauge Active ["node", "ip_version", "limit"]
        "Number of addresses that a node can still get. Only exported for nodes that are running \
         out, and limited to the 100 lowest values.";
    PODS_WITHOUT_POOL "ipam_pods_without_pool" Gauge Active ["ip_version"]
        "Number of pods that are over a minute old and have no address, if no node has a pool for \
         this IP version. Otherwise 0. Only exported for IP versions that pods need.";
    FINDINGS "ipam_findings" Gauge Active ["kind", "severity"]
        "Number of inconsistencies, by kind and severity. `used-twice`, `used-by-other`, \
         `node-address-used` and `tunnel-duplicate` are updated continuously. Other kinds are \
         updated by each consistency check.";
    LAST_AUDIT "ipam_findings_last_audit_timestamp_seconds" Gauge Active []
        "Unix time at which the last consistency check finished.";
    USED_UNALLOCATED "ipam_used_unallocated" Gauge Active ["ippool"]
        "Number of addresses in the pool that pods or tunnels use without an allocation.";
    USED_WITHOUT_POOL "ipam_used_without_pool" Gauge Active ["ip_version"]
        "Number of addresses that pods use in blocks that belong to no pool. Not exported while a \
         pool cannot be decoded.";
    RECLAIMED "ipam_gc_reclamations_total" Counter Always ["ippool", "reason"]
        "Number of leaked addresses released by the operator.";
    REFUSALS "ipam_gc_refusals_total" Counter Always ["reason"]
        "Number of planned releases that were cancelled, for example because the address was in \
         use, by reason.";
    FAILURES "ipam_gc_failures_total" Counter Always ["action", "class"]
        "Number of failed releases, repairs, adoptions, confirmations and consistency checks, by \
         action and error class.";
    COLLECTED "ipam_gc_cold_collected_total" Counter Always ["ippool"]
        "Number of addresses freed after their cooldown.";
    FREED "ipam_gc_blocks_freed_total" Counter Always ["ippool"]
        "Number of empty blocks released by the operator.";
    CLEANED "ipam_gc_nodes_cleaned_total" Counter Always []
        "Number of deleted nodes whose addresses and blocks have all been released.";
    REPAIRS "ipam_gc_repairs_total" Counter Always ["kind"]
        "Number of repaired handles and affinities by kind of finding.";
    ADOPTED "ipam_gc_adoptions_total" Counter Always []
        "Number of missing allocations that the operator has restored.";
    AUDIT_DECISIONS "ipam_gc_audit_decisions_total" Counter Always []
        "Number of addresses that the operator selected for release in audit mode. Each \
         allocation is counted once.";
    AUDIT_RELEASED "ipam_gc_audit_released_elsewhere_total" Counter Always []
        "Number of addresses selected for release in audit mode that another component later \
         released.";
    AUDIT_CONTRADICTED "ipam_gc_audit_contradicted_total" Counter Always []
        "Number of release decisions in audit mode that proved wrong. A pod or node later reported \
         the address, although its allocation had not changed.";
    BUILD "ipam_operator_build_info" Gauge Always ["version", "revision"]
        "Version and revision of the build. The value is always 1.";
    LEADER "ipam_operator_leader" Gauge Always []
        "1 if this replica is the leader, 0 if it is a standby.";
    MODE "ipam_operator_mode" Gauge Always ["mode"]
        "1 for the configured mode (enforce or audit), 0 for the other mode.";
    CONDITION "ipam_operator_condition" Gauge Always ["condition"]
        "Status conditions of the operator: 1 if the condition is true, 0 if it is false.";
    BRAKE_SHARE "ipam_operator_brake_share" Gauge Active []
        "Share of pod and VM addresses, from 0 to 1, that are due for release or were released \
         within `brake.window`. Excludes deleted nodes.";
    LAST_PASS "ipam_operator_last_successful_pass_timestamp_seconds" Gauge Active []
        "Unix time of the last reconciliation in which no action failed.";
    PASSES "ipam_operator_passes_total" Counter Always ["result"]
        "Number of reconciliations, by result. A reconciliation compares addresses with their \
         owners and releases leaked addresses.";
    PASS_SECONDS "ipam_operator_pass_duration_seconds" Histogram Always ["phase"]
        "Duration of reconciliations in seconds, by phase (plan or execute).";
    WAITING "ipam_operator_actions_waiting" Gauge Always ["action"]
        "Number of planned actions held back by the circuit breaker or the rate limit.";
    QUEUE "ipam_operator_queue_depth" Gauge Always []
        "Number of watch events waiting to be processed.";
    QUEUE_CAPACITY "ipam_operator_queue_capacity" Gauge Always []
        "Maximum number of watch events that can be queued.";
    TASKS "ipam_operator_tasks" Gauge Always []
        "Number of asynchronous tasks, such as watches and API server connections. Excludes the \
         HTTP servers and leader election.";
    SILENCE "ipam_operator_dependency_silence_seconds" Gauge Always ["dependency"]
        "Seconds that the operator has been waiting for a response from the dependency, including \
         retries. 0 if no request is pending.";
    DEADLINE "ipam_operator_dependency_deadline_seconds" Gauge Always ["dependency"]
        "Seconds without a response after which the dependency is considered unresponsive.";
    SYNCED "ipam_operator_watch_synced" Gauge Always ["kind"]
        "1 if the cache for this kind is synced, or if the API server does not serve this \
         optional kind. Otherwise 0.";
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
        "API server time minus local time, in seconds.";
    DROPPED "ipam_operator_events_dropped_total" Counter Always []
        "Number of Kubernetes Events that the operator dropped.";
    TENANCY_LINES_DROPPED "ipam_operator_tenancy_lines_dropped_total" Counter Always []
        "Number of allocation history lines (`log.tenancies`) that were dropped because they \
         could not be written to the log.";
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
