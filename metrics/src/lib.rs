//! Names, help texts and labels of all metrics, and their encoding. Independent of the controller.
//!
//! Ten metrics have exactly the names and labels of Calico's kube-controllers, so that existing
//! dashboards keep working. They therefore have no common prefix, and the counter has no suffix
//! `_total`.
//!
//! ```
//! use ipam_metrics::{MetricsPage, PoolSize, UsageReport};
//!
//! let page = MetricsPage::default();
//! let size = PoolSize { size: 256.0, ..PoolSize::default() };
//! page.publish(UsageReport {
//!     pools: [("default".to_owned(), size)].into(),
//!     ..UsageReport::default()
//! });
//! assert!(page.text().contains("ipam_ippool_size{ippool=\"default\"} 256"));
//! ```

mod compat;
mod encode;
pub mod further;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

pub use compat::root::*;
pub use further::Samples;
use prometheus::core::{Collector, Desc};
use prometheus::proto::{Counter, Gauge, LabelPair, Metric, MetricFamily, MetricType};

use self::encode::PageChunks;

/// Page that describes each alert, and what to do about it: the URL that `IPAM_RUNBOOKS` contained
/// during the build, or else the path in the repository.
pub const RUNBOOKS: &str = match option_env!("IPAM_RUNBOOKS") {
    Some(url) if !url.is_empty() => url,
    _ => "docs/runbooks.md",
};

/// Names of a pool and a node.
pub type PoolNode = (String, String);

/// Values of the ten Calico metrics.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UsageReport {
    /// Size and reserved addresses by pool.
    pub pools: BTreeMap<String, PoolSize>,
    /// Nodes for which every pool gets an explicit 0; must be sorted.
    pub nodes: Vec<String>,
    /// Number of allocated addresses that are not cooling.
    pub in_use: BTreeMap<PoolNode, u64>,
    /// Number of allocated addresses in blocks that do not belong to the node.
    pub borrowed: BTreeMap<PoolNode, u64>,
    /// Number of blocks.
    pub blocks: BTreeMap<PoolNode, u64>,
    /// Number of leaked addresses that have not been released.
    pub candidates: BTreeMap<PoolNode, u64>,
    /// Number of leaked addresses released since the start of the process.
    pub reclamations: BTreeMap<PoolNode, u64>,
    /// Number of allocated addresses by node.
    pub per_node: BTreeMap<String, u64>,
    /// Number of borrowed addresses by node.
    pub borrowed_per_node: BTreeMap<String, u64>,
    /// Number of blocks by owner.
    pub blocks_per_node: BTreeMap<String, u64>,
}

/// Address counts of a pool.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct PoolSize {
    /// Number of all addresses.
    pub size: f64,
    /// Number of addresses that reservations cover.
    pub reserved: f64,
}

/// Name, help text and label names. No help text may contain the name of another metric, because
/// Calico's own tests search the whole page for names.
type Series = (&'static str, &'static str, &'static [&'static str]);

const IN_USE: Series = (
    "ipam_allocations_in_use",
    "Number of allocated addresses including leaked ones, by pool and node. Addresses in their \
     cooldown are not counted.",
    &["ippool", "node"],
);
const BORROWED: Series = (
    "ipam_allocations_borrowed",
    "Number of allocated addresses in blocks of other owners, by pool and node.",
    &["ippool", "node"],
);
const BLOCKS: Series = (
    "ipam_blocks",
    "Number of blocks, by pool and owning node.",
    &["ippool", "node"],
);
const CANDIDATES: Series = (
    "ipam_allocations_gc_candidates",
    "Number of allocated addresses that appear to be leaked and have not been released yet.",
    &["ippool", "node"],
);
const RECLAMATIONS: Series = (
    "ipam_allocations_gc_reclamations",
    "Number of leaked addresses released since the start of the process.",
    &["ippool", "node"],
);
const SIZE: Series = (
    "ipam_ippool_size",
    "Number of addresses in the pool.",
    &["ippool"],
);
const RESERVED: Series = (
    "ipam_ippool_reserved",
    "Number of addresses in the pool that are reserved.",
    &["ippool"],
);
const PER_NODE: Series = (
    "ipam_allocations_per_node",
    "Number of allocated addresses, by node.",
    &["node"],
);
const BORROWED_PER_NODE: Series = (
    "ipam_allocations_borrowed_per_node",
    "Number of allocated addresses in blocks of other owners, by node.",
    &["node"],
);
const BLOCKS_PER_NODE: Series = (
    "ipam_blocks_per_node",
    "Number of blocks in all pools, by owning node.",
    &["node"],
);

/// The ten Calico metrics.
pub const ALL: [Series; 10] = [
    IN_USE,
    BORROWED,
    BLOCKS,
    CANDIDATES,
    RECLAMATIONS,
    SIZE,
    RESERVED,
    PER_NODE,
    BORROWED_PER_NODE,
    BLOCKS_PER_NODE,
];

/// State that is determined at every scrape and overrides what was published.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AtScrape {
    /// Whether this replica is a standby. Metrics that describe the cluster are then omitted, even
    /// if this replica published them while it was the leader.
    pub passive: bool,
    /// Additional samples, which replace published ones with the same labels.
    pub samples: Samples,
}

struct ScrapeHook(Box<dyn Fn() -> AtScrape + Send + Sync>);

impl std::fmt::Debug for ScrapeHook {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ScrapeHook")
    }
}

/// The metrics page, which encodes the latest published report and samples. Clones share their
/// content. The ten Calico metrics are absent until a report is published.
#[derive(Clone, Debug, Default)]
pub struct MetricsPage {
    latest: Arc<Mutex<Option<Arc<UsageReport>>>>,
    further: Arc<Mutex<Arc<Samples>>>,
    /// Whether explicit zeros of metrics by pool and node are omitted.
    without_zeros: Arc<AtomicBool>,
    at_scrape: Arc<OnceLock<ScrapeHook>>,
}

impl MetricsPage {
    /// Replaces the report.
    pub fn publish(&self, report: UsageReport) {
        replace_locked(&self.latest, Some(Arc::new(report)));
    }

    /// Returns the latest report.
    pub fn latest(&self) -> Option<Arc<UsageReport>> {
        self.latest
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Sets the function that is called at every scrape. Only the first call has an effect.
    pub fn ask_at_scrape(&self, hook: impl Fn() -> AtScrape + Send + Sync + 'static) {
        drop(self.at_scrape.set(ScrapeHook(Box::new(hook))));
    }

    /// Returns the latest published samples of the additional metrics.
    pub fn further(&self) -> Arc<Samples> {
        self.further
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Replaces the samples of the additional metrics.
    pub fn publish_further(&self, samples: Samples) {
        replace_locked(&self.further, Arc::new(samples));
    }

    /// Sets whether metrics by pool and node contain an explicit 0 for pairs without a value.
    pub fn show_zeros(&self, yes: bool) {
        self.without_zeros.store(!yes, Ordering::Relaxed);
    }

    /// Removes the gauges that describe the cluster, which only the leader exposes. Counters
    /// remain.
    pub fn withdraw(&self) {
        if let Some(report) = self.latest() {
            replace_locked(&self.latest, Some(only_counters(&report)));
        }
    }

    /// Returns the page in the Prometheus text format, in chunks. The ten Calico metrics are absent
    /// until a report is published.
    pub fn pieces(&self) -> impl Iterator<Item = String> + Send + use<> {
        let zeros = !self.without_zeros.load(Ordering::Relaxed);
        let mut further = self.further();
        let mut report = self.latest();
        if let Some(ScrapeHook(hook)) = self.at_scrape.get() {
            let AtScrape { passive, samples } = hook();
            let mut all = if passive {
                further.for_standby()
            } else {
                (*further).clone()
            };
            all.extend(samples);
            further = Arc::new(all);
            if passive {
                report = report.map(|report| only_counters(&report));
            }
        }
        let calico_chunks = report
            .into_iter()
            .flat_map(move |report| PageChunks::new(report, zeros));
        calico_chunks
            .chain(std::iter::once_with(move || further.text()))
            .filter(|piece| !piece.is_empty())
    }

    /// Returns the whole page in the Prometheus text format.
    pub fn text(&self) -> String {
        self.pieces().collect()
    }
}

/// Replaces a value, and drops the old one only after the lock is released: dropping a large report
/// takes long enough to delay a scrape.
fn replace_locked<T>(place: &Mutex<T>, new: T) {
    let old = std::mem::replace(
        &mut *place.lock().unwrap_or_else(PoisonError::into_inner),
        new,
    );
    drop(old);
}

impl Collector for MetricsPage {
    fn desc(&self) -> Vec<&Desc> {
        // Label values change with the cluster, so there are no fixed descriptors. A golden test
        // checks the names.
        Vec::new()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let Some(report) = self.latest() else {
            return Vec::new();
        };
        let sizes = |select: fn(&PoolSize) -> f64| {
            report
                .pools
                .iter()
                .map(move |(pool, size)| (vec![pool.as_str()], select(size)))
        };
        let families = [
            by_pool_and_node(IN_USE, MetricType::GAUGE, &report.in_use, Some(&report)),
            by_pool_and_node(BORROWED, MetricType::GAUGE, &report.borrowed, Some(&report)),
            by_pool_and_node(BLOCKS, MetricType::GAUGE, &report.blocks, None),
            by_pool_and_node(
                CANDIDATES,
                MetricType::GAUGE,
                &report.candidates,
                Some(&report),
            ),
            by_pool_and_node(
                RECLAMATIONS,
                MetricType::COUNTER,
                &report.reclamations,
                None,
            ),
            metric_family(SIZE, MetricType::GAUGE, sizes(|s| s.size)),
            metric_family(RESERVED, MetricType::GAUGE, sizes(|s| s.reserved)),
            by_node(PER_NODE, &report.per_node),
            by_node(BORROWED_PER_NODE, &report.borrowed_per_node),
            by_node(BLOCKS_PER_NODE, &report.blocks_per_node),
        ];
        families.into_iter().flatten().collect()
    }
}

/// Returns a copy of a report that contains only its counters.
fn only_counters(report: &UsageReport) -> Arc<UsageReport> {
    Arc::new(UsageReport {
        reclamations: report.reclamations.clone(),
        ..UsageReport::default()
    })
}

fn by_node(series: Series, values: &BTreeMap<String, u64>) -> Option<MetricFamily> {
    metric_family(
        series,
        MetricType::GAUGE,
        values
            .iter()
            .map(|(node, n)| (vec![node.as_str()], *n as f64)),
    )
}

/// Returns a metric by pool and node, with an explicit 0 for every pool and node of `seeds`.
fn by_pool_and_node(
    series: Series,
    kind: MetricType,
    values: &BTreeMap<PoolNode, u64>,
    seeds: Option<&UsageReport>,
) -> Option<MetricFamily> {
    let mut all: BTreeMap<(&str, &str), u64> = BTreeMap::new();
    if let Some(report) = seeds {
        for pool in report.pools.keys() {
            for node in &report.nodes {
                all.insert((pool, node), 0);
            }
        }
    }
    for ((pool, node), value) in values {
        all.insert((pool, node), *value);
    }
    metric_family(
        series,
        kind,
        all.into_iter()
            .map(|((pool, node), n)| (vec![pool, node], n as f64)),
    )
}

fn metric_family<'a>(
    (name, help, labels): Series,
    kind: MetricType,
    samples: impl Iterator<Item = (Vec<&'a str>, f64)>,
) -> Option<MetricFamily> {
    let label = |(name, value): (&&str, &str)| {
        let mut pair = LabelPair::default();
        pair.set_name((*name).into());
        pair.set_value(value.into());
        pair
    };
    let sample = |(values, n): (Vec<&str>, f64)| {
        let mut metric = Metric::from_label(labels.iter().zip(values).map(label).collect());
        if kind == MetricType::COUNTER {
            let mut counter = Counter::default();
            counter.set_value(n);
            metric.set_counter(counter);
        } else {
            let mut gauge = Gauge::default();
            gauge.set_value(n);
            metric.set_gauge(gauge);
        }
        metric
    };
    let metrics: Vec<Metric> = samples.map(sample).collect();
    if metrics.is_empty() {
        return None;
    }
    let mut family = MetricFamily::default();
    family.set_name(name.into());
    family.set_help(help.into());
    family.set_field_type(kind);
    family.set_metric(metrics);
    Some(family)
}

#[cfg(test)]
mod tests;
