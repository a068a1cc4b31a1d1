//! The mark by which a dump states of which kinds it has all objects.
//!
//! The mark has the number of objects of each kind, such as `Node=4,Pod=48`, so that it proves
//! nothing once objects were filtered out or cut off. It is an annotation of the list or a comment
//! at the start of the file, both of which other readers ignore.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::{Value, json};

/// Key of the annotation and of the comment.
const KEY: &str = "ipam-operator/objects";

/// Stands in place of the number if objects are known to be missing.
const PARTIAL: &str = "partial";

/// Kinds for which the absence of an object has consequences.
pub(crate) const KINDS: [&str; 11] = [
    "Pod",
    "Node",
    "Namespace",
    "Service",
    "PodTemplate",
    "VirtualMachine",
    "VirtualMachineInstance",
    "IPAMBlock",
    "BlockAffinity",
    "IPAMHandle",
    "IPPool",
];

/// Returns the name of a kind if the absence of its objects has consequences.
pub(crate) fn tracked(kind: &str) -> Option<&'static str> {
    KINDS.into_iter().find(|known| *known == kind)
}

/// Number of all objects of each kind; `None` if the dump is known to lack some.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mark(pub(super) BTreeMap<&'static str, Option<u64>>);

impl Mark {
    /// Records that the dump has all objects of a kind, and their number.
    pub fn complete(&mut self, kind: &str, objects: u64) {
        self.0.extend(tracked(kind).map(|k| (k, Some(objects))));
    }

    /// Records that pods are known to be missing.
    pub fn set_lacks_pods(&mut self) {
        self.0.insert("Pod", None);
    }

    /// Returns whether pods are known to be missing.
    pub fn lacks_pods(&self) -> bool {
        self.0.get("Pod") == Some(&None)
    }

    /// Returns the metadata of a list with this mark.
    pub fn metadata(&self) -> Value {
        json!({ "annotations": { KEY: self.to_string() } })
    }

    /// Returns the mark as a line of YAML; nothing if the mark is empty.
    pub fn comment(&self) -> String {
        if self.0.is_empty() {
            String::new()
        } else {
            format!("# {KEY}: {self}\n")
        }
    }

    /// Reads the mark in the metadata of a list.
    pub fn from_metadata(metadata: &Value) -> Option<Self> {
        metadata["annotations"][KEY].as_str().map(Self::parse)
    }

    /// Reads the first mark in the comments at the start of a file.
    pub fn from_comments(start: &[u8]) -> Option<Self> {
        let start = String::from_utf8_lossy(start);
        let lines = start.trim_start_matches('\u{feff}').lines().map(str::trim);
        lines
            .filter(|line| !line.is_empty() && *line != "---")
            .map_while(|line| line.strip_prefix('#'))
            .find_map(|line| line.trim().strip_prefix(KEY)?.strip_prefix(':'))
            .map(Self::parse)
    }

    /// Skips kinds that a later version may add. What is not a number proves nothing.
    fn parse(text: &str) -> Self {
        let entry = |entry: &str| {
            let (kind, objects) = entry.trim().split_once('=')?;
            Some((tracked(kind)?, objects.parse().ok()))
        };
        Self(text.split(',').filter_map(entry).collect())
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.0.iter().map(|(kind, objects)| match objects {
            Some(n) => format!("{kind}={n}"),
            None => format!("{kind}={PARTIAL}"),
        });
        f.write_str(&entries.collect::<Vec<_>>().join(","))
    }
}
