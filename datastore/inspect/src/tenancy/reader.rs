//! Finds the lines of one address, pod or node in any text.
//!
//! Lines are found by their start and their end, so no prefix or wrapper needs to be known. Of the
//! line of another address only the number is read, and only if the line is intact.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use memchr::memmem::{self, Finder};
use memchr::{memchr, memrchr};

use super::coverage::{Coverage, Observer};
use super::line::{ENDED, OBSERVER, OBSERVER_DIGITS, TAG, encoded};
use super::records::SplitLines;
use super::{Ended, Event, Line, LineId, Tenancy};

/// Length that no line exceeds.
const LONGEST_LINE: usize = 8 << 10;
/// Length from which a text without a newline is searched without waiting for one.
const LONGEST_REST: usize = 1 << 20;
/// Parts of the targets of the operator's other lines. Earlier versions did not defuse what these
/// quote.
const OTHER_TARGETS: [&str; 2] = ["ipam_operator:", "ipam_datastore:"];

/// What tenancies are looked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// An address.
    Address(IpAddr),
    /// A pod or another owner, by the end of its name: `namespace/name`, or only `name`.
    Owner(String),
    /// A node.
    Node(String),
    /// A node, or an owner in any namespace.
    Name(String),
}

impl Subject {
    /// Returns whether a tenancy is one of the subject.
    pub fn has(&self, tenancy: &Tenancy) -> bool {
        let is_owner = |name: &str| {
            let rest = tenancy.owner.strip_suffix(name);
            rest.is_some_and(|rest| rest.is_empty() || rest.ends_with(['/', ':']))
        };
        match self {
            Self::Address(ip) => tenancy.ip == *ip,
            Self::Owner(name) => is_owner(name),
            Self::Node(name) => tenancy.node == *name,
            Self::Name(name) => tenancy.node == *name || is_owner(name),
        }
    }

    /// Returns a text that all lines of the subject contain.
    fn needle(&self) -> String {
        match self {
            Self::Address(ip) => format!("={ip} "),
            Self::Owner(name) | Self::Node(name) | Self::Name(name) => {
                format!("{} ", encoded(name))
            }
        }
    }
}

/// Collects what logs say about a subject. They may come in any order, and repeat each other.
pub struct LogReader {
    pub(super) subject: Subject,
    /// GUID of the cluster whose lines count; `None` accepts all.
    cluster: Option<String>,
    tag: Finder<'static>,
    last_field: Finder<'static>,
    needle: Finder<'static>,
    /// The text after the last newline.
    rest: Vec<u8>,
    split: SplitLines,
    observers: BTreeMap<u64, Observer>,
    pub(super) ended: BTreeSet<Ended>,
    clusters: BTreeSet<String>,
}

impl LogReader {
    /// Creates a reader. If the GUID of a `cluster` is given, lines of other clusters are ignored.
    pub fn new(subject: Subject, cluster: Option<&str>) -> Self {
        Self {
            tag: Finder::new(TAG),
            last_field: Finder::new(OBSERVER),
            needle: Finder::new(&subject.needle()).into_owned(),
            subject,
            cluster: cluster.map(Into::into),
            rest: Vec::new(),
            split: SplitLines::default(),
            observers: BTreeMap::new(),
            ended: BTreeSet::new(),
            clusters: BTreeSet::new(),
        }
    }

    /// Reads the next part of a log, which may end anywhere.
    pub fn feed(&mut self, bytes: &[u8]) {
        let (Some(first), Some(last)) = (memchr(b'\n', bytes), memrchr(b'\n', bytes)) else {
            self.rest.extend_from_slice(bytes);
            if self.rest.len() > LONGEST_REST {
                // A line that is read twice does no harm.
                let overlap = self.rest[self.rest.len() - LONGEST_LINE..].to_vec();
                self.read_rest();
                self.rest = overlap;
            }
            return;
        };
        self.rest.extend_from_slice(&bytes[..first]);
        self.read_rest();
        self.read(&bytes[first..last]);
        self.rest.extend_from_slice(&bytes[last + 1..]);
    }

    /// Reads what is left of a log whose last line has no newline.
    pub fn end_of_log(&mut self) {
        self.read_rest();
        self.split = SplitLines::default();
    }

    /// Returns whether any line was found, whatever its subject.
    pub fn has_lines(&self) -> bool {
        !self.observers.is_empty()
    }

    /// Returns the GUIDs in the markers and in the lines of the subject, including ignored ones.
    pub fn clusters(&self) -> &BTreeSet<String> {
        &self.clusters
    }

    /// Returns the periods of which no line is missing.
    pub fn coverage(&self) -> Coverage {
        Coverage::of(self.observers.values())
    }

    fn read_rest(&mut self) {
        let rest = std::mem::take(&mut self.rest);
        self.read(&rest);
    }

    fn read(&mut self, text: &[u8]) {
        self.search(text);
        for line in self.split.join(text) {
            self.search(&line);
        }
    }

    fn search(&mut self, text: &[u8]) {
        let mut next = self.tag.find(text);
        while let Some(start) = next {
            let after = start + TAG.len();
            next = self.tag.find(&text[after..]).map(|at| after + at);
            let limit = next.unwrap_or(text.len()).min(start + LONGEST_LINE);
            let Some(last_field) = self.last_field.find(&text[start..limit]) else {
                continue;
            };
            let end = start + last_field + OBSERVER.len() + OBSERVER_DIGITS;
            let Some(line) = text.get(start..end) else {
                continue;
            };
            if line.starts_with(ENDED.as_bytes()) && self.needle.find(line).is_none() {
                if let Some(id) = LineId::of(line) {
                    self.count(id);
                }
            } else if !is_quoted(&text[..start], &text[end..])
                && let Some(line) = str::from_utf8(line).ok().and_then(Line::parse)
            {
                self.add(line);
            }
        }
    }

    fn count(&mut self, id: LineId) -> &mut Observer {
        let observer = self.observers.entry(id.observer).or_default();
        observer.count(id.number);
        observer
    }

    fn add(&mut self, Line { event, cluster, id }: Line) {
        let is_wanted = self.cluster.as_ref().is_none_or(|own| *own == cluster);
        self.clusters.insert(cluster);
        if !is_wanted {
            return;
        }
        match event {
            Event::Ended(ended) => {
                self.count(id);
                if self.subject.has(&ended.tenancy) {
                    self.ended.insert(ended);
                }
            }
            Event::Marker(marker) => {
                let is_blind = match self.subject {
                    Subject::Address(ip) => marker.unread.iter().any(|cidr| cidr.contains(&ip)),
                    _ => !marker.unread.is_empty(),
                };
                self.count(id).mark(id.number, &marker, is_blind);
            }
        }
    }
}

/// Returns whether what stands between two texts is a part of another line of the operator.
fn is_quoted(before: &[u8], after: &[u8]) -> bool {
    let before = &before[before.len().saturating_sub(LONGEST_LINE)..];
    let before = &before[memrchr(b'\n', before).unwrap_or(0)..];
    let after = &after[..after.len().min(LONGEST_LINE)];
    let after = &after[..memchr(b'\n', after).unwrap_or(after.len())];
    OTHER_TARGETS.iter().any(|target| {
        let names = |text| memmem::find(text, target.as_bytes()).is_some();
        names(before) || names(after)
    })
}
