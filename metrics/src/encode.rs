//! Encodes a report in the Prometheus text format, in chunks: the page of a large cluster has tens
//! of megabytes and should never be in memory as a whole.
//!
//! The encoder of the `prometheus` crate allocates a string for every label of every sample, which
//! is too slow for half a million series. A test ensures that both encoders produce identical
//! output.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;

use crate::{
    BLOCKS, BLOCKS_PER_NODE, BORROWED, BORROWED_PER_NODE, CANDIDATES, IN_USE, PER_NODE, PoolNode,
    PoolSize, RECLAMATIONS, RESERVED, SIZE, Series, UsageReport,
};

/// Values of a series: by pool and node, by node, or by pool. `seeded` series have an explicit 0
/// for every pool and node without a value.
enum Values {
    Pairs {
        select: fn(&UsageReport) -> &BTreeMap<PoolNode, u64>,
        seeded: bool,
    },
    Nodes(fn(&UsageReport) -> &BTreeMap<String, u64>),
    Pools(fn(&PoolSize) -> f64),
}

/// A series, and where a report has its values.
struct Entry {
    series: Series,
    /// Prometheus type.
    kind: &'static str,
    values: Values,
}

/// The series sorted by name, the order in which a `prometheus` registry gathers them.
const ORDER: [Entry; 10] = [
    Entry {
        series: BORROWED,
        kind: "gauge",
        values: Values::Pairs {
            select: |r| &r.borrowed,
            seeded: true,
        },
    },
    Entry {
        series: BORROWED_PER_NODE,
        kind: "gauge",
        values: Values::Nodes(|r| &r.borrowed_per_node),
    },
    Entry {
        series: CANDIDATES,
        kind: "gauge",
        values: Values::Pairs {
            select: |r| &r.candidates,
            seeded: true,
        },
    },
    Entry {
        series: RECLAMATIONS,
        kind: "counter",
        values: Values::Pairs {
            select: |r| &r.reclamations,
            seeded: false,
        },
    },
    Entry {
        series: IN_USE,
        kind: "gauge",
        values: Values::Pairs {
            select: |r| &r.in_use,
            seeded: true,
        },
    },
    Entry {
        series: PER_NODE,
        kind: "gauge",
        values: Values::Nodes(|r| &r.per_node),
    },
    Entry {
        series: BLOCKS,
        kind: "gauge",
        values: Values::Pairs {
            select: |r| &r.blocks,
            seeded: false,
        },
    },
    Entry {
        series: BLOCKS_PER_NODE,
        kind: "gauge",
        values: Values::Nodes(|r| &r.blocks_per_node),
    },
    Entry {
        series: RESERVED,
        kind: "gauge",
        values: Values::Pools(|s| s.reserved),
    },
    Entry {
        series: SIZE,
        kind: "gauge",
        values: Values::Pools(|s| s.size),
    },
];

/// A node that gets an explicit 0.
struct SeededNode {
    name: String,
    /// The end of its line with the value 0, which is the same in every series and pool.
    zero_line_end: String,
}

/// Iterator over the chunks of a page. A chunk is a whole series or, for series by pool and node,
/// the header or one pool. Series without samples are omitted.
pub struct PageChunks {
    report: Arc<UsageReport>,
    nodes: Vec<SeededNode>,
    zeros: bool,
    /// Index of the next series in [`ORDER`].
    next: usize,
    /// Remaining pools of the current series, in reverse order.
    pools: Vec<String>,
}

impl PageChunks {
    pub(crate) fn new(report: Arc<UsageReport>, zeros: bool) -> Self {
        let seeded = if zeros { &report.nodes[..] } else { &[] };
        let nodes = seeded
            .iter()
            .map(|name| SeededNode {
                name: name.clone(),
                zero_line_end: format!("{}\"}} 0\n", escaped(name)),
            })
            .collect();
        Self {
            report,
            nodes,
            zeros,
            next: 0,
            pools: Vec::new(),
        }
    }

    /// Returns the pools of a series in reverse order.
    fn pools_of(&self, values: &BTreeMap<PoolNode, u64>, seeded: bool) -> Vec<String> {
        let mut pools: BTreeSet<&String> = values.keys().map(|(pool, _)| pool).collect();
        if seeded && self.zeros && !self.nodes.is_empty() {
            pools.extend(self.report.pools.keys());
        }
        pools.into_iter().rev().cloned().collect()
    }

    /// Writes one line per node of a pool, sorted by node: its value, or 0 for a seeded node
    /// without a value.
    fn write_pool(
        &self,
        out: &mut String,
        (name, _, _): Series,
        pool: &str,
        values: &BTreeMap<PoolNode, u64>,
        seeded: bool,
    ) {
        let seeds = if seeded && self.report.pools.contains_key(pool) {
            &self.nodes[..]
        } else {
            &[]
        };
        let start = format!("{name}{{ippool=\"{}\",node=\"", escaped(pool));
        out.reserve(seeds.len() * (start.len() + 48));
        let mut values = values
            .range((pool.to_owned(), String::new())..)
            .take_while(|((p, _), _)| p == pool)
            .map(|((_, node), value)| (node, *value))
            .peekable();
        let write_line = |out: &mut String, node: &str, value: u64| {
            let _ = writeln!(out, "{start}{}\"}} {value}", escaped(node));
        };
        for seed in seeds {
            while let Some((node, value)) = values.next_if(|(node, _)| **node < seed.name) {
                write_line(out, node, value);
            }
            match values.next_if(|(node, _)| **node == seed.name) {
                Some((node, value)) => write_line(out, node, value),
                None => {
                    out.push_str(&start);
                    out.push_str(&seed.zero_line_end);
                }
            }
        }
        for (node, value) in values {
            write_line(out, node, value);
        }
    }

    /// Returns a whole series, or only the header if the series is split by pool.
    fn begin_series(&mut self, entry: &Entry) -> String {
        let (name, help, _) = entry.series;
        let mut out = format!("# HELP {name} {help}\n# TYPE {name} {}\n", entry.kind);
        let report = self.report.clone();
        let has_samples = match entry.values {
            Values::Pairs { select, seeded } => {
                self.pools = self.pools_of(select(&report), seeded);
                !self.pools.is_empty()
            }
            Values::Nodes(select) => {
                let values = select(&report);
                for (node, value) in values {
                    let _ = writeln!(out, "{name}{{node=\"{}\"}} {value}", escaped(node));
                }
                !values.is_empty()
            }
            Values::Pools(select) => {
                for (pool, size) in &report.pools {
                    let value = select(size);
                    let _ = writeln!(out, "{name}{{ippool=\"{}\"}} {value}", escaped(pool));
                }
                !report.pools.is_empty()
            }
        };
        if has_samples { out } else { String::new() }
    }
}

impl Iterator for PageChunks {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        if let Some(pool) = self.pools.pop() {
            let entry = &ORDER[self.next - 1];
            let Values::Pairs { select, seeded } = entry.values else {
                return None;
            };
            let mut out = String::new();
            self.write_pool(&mut out, entry.series, &pool, select(&self.report), seeded);
            return Some(out);
        }
        let entry = ORDER.get(self.next)?;
        self.next += 1;
        Some(self.begin_series(entry))
    }
}

/// Escapes a label value for the text format.
pub(crate) fn escaped(value: &str) -> String {
    value
        .replace('\\', "\\\\")
        .replace('\n', "\\n")
        .replace('"', "\\\"")
}
