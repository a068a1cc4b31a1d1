//! What the inputs themselves show about missing objects: marks, pages of lists, and cuts.
//!
//! A kind is incomplete if a list has `continue` or `remainingItemCount` and a later page is missing,
//! or if there are fewer objects than `collect` recorded in the annotation `ipam-operator/objects`.
//! If YAML ends in the middle of a line or of a pod, the last kind is incomplete, and so is every
//! kind whose objects are spread over the file. A final `---` line shows that the file is complete.

use std::collections::{BTreeMap, BTreeSet};

use super::losses::TextState;
use super::outline::Outline;
use crate::bundle::is_backup_of_pod;
use crate::collection::Collection;
use crate::error::DumpError;
use crate::input::disguise::{BARE_CR, CONVERT_BARE_CR};
use crate::input::piece::List;
use crate::mark::{Mark, tracked};

/// Kinds of which a dump lacks objects.
pub(super) struct Shortfall {
    pub kinds: BTreeSet<&'static str>,
    /// What shows that objects are missing.
    pub why: String,
    /// What the user can do.
    pub remedy: &'static str,
    /// Whether objects are missing whatever the user states.
    pub certain: bool,
}

/// What all inputs show so far.
#[derive(Default)]
pub(super) struct Coverage {
    /// Kinds of which an input has all objects, according to its mark.
    pub marked: BTreeSet<&'static str>,
    /// Pods whose text may be cut off, by namespace and name.
    pub cut_pods: Vec<(String, String)>,
    /// Whether pods are from a Velero backup, which leaves out those that are being deleted.
    pub is_backup: bool,
    /// What `collect` has recorded in the inputs.
    pub collection: Collection,
    shortfalls: Vec<Shortfall>,
    /// All lists, each with the name of its input and the kinds that it may contain.
    lists: Vec<(List, String, BTreeSet<&'static str>)>,
    current: Contents,
}

/// What one input contains.
#[derive(Default)]
struct Contents {
    counts: BTreeMap<&'static str, u64>,
    /// Kind of the last object.
    last: Option<&'static str>,
    /// Kinds whose objects are not all in one place.
    scattered: BTreeSet<&'static str>,
    lists: Vec<List>,
}

impl Coverage {
    /// Counts an object of the current input.
    pub fn object(&mut self, kind: &str) {
        let kind = tracked(kind);
        let input = &mut self.current;
        let before = std::mem::replace(&mut input.last, kind);
        let Some(kind) = kind else { return };
        let count = input.counts.entry(kind).or_default();
        if *count > 0 && before != Some(kind) {
            input.scattered.insert(kind);
        }
        *count += 1;
    }

    /// Records a list of the current input that is not part of its outline.
    pub fn list(&mut self, list: List) {
        self.current.lists.push(list);
    }

    /// Records that objects are missing.
    pub fn lacks(&mut self, shortfall: Shortfall) {
        self.shortfalls.push(shortfall);
    }

    /// Ends the current input.
    pub fn end(&mut self, text: &TextState, outline: Outline) -> Result<(), DumpError> {
        let name = &text.name;
        let mut contents = std::mem::take(&mut self.current);
        self.is_backup |= is_backup_of_pod(name);
        if let Some(cut) = outline.cut {
            let mut kinds = std::mem::take(&mut contents.scattered);
            kinds.extend(contents.last);
            if contents.last == Some("IPAMBlock") {
                // The name of an owner may be cut off, and then names nothing that exists.
                kinds.extend(["Pod", "Node", "VirtualMachine"]);
            }
            self.cut_pods.extend(cut.pod);
            let (why, remedy) = match cut.session_end {
                Some(line) => {
                    // Objects may follow, so any kind may be the one that was cut off.
                    kinds.extend(contents.counts.keys());
                    let why = format!(
                        "{name}:{line} shows that a terminal session ended, so the output may be \
                         incomplete"
                    );
                    (why, "If the file is complete, replace that line with `---`")
                }
                None if text.preview.has_bare_cr => (format!("{name}: {BARE_CR}"), CONVERT_BARE_CR),
                None => (
                    format!("{name} ends in the middle of a line or object and may be truncated"),
                    "If the file is complete, add `---` as its last line",
                ),
            };
            self.shortfalls.push(Shortfall {
                kinds,
                why,
                remedy,
                certain: false,
            });
        }
        contents.lists.extend(outline.lists);
        // The comment of a saved dump is newer than the annotations that were copied with a list.
        let marks: Vec<Mark> = match outline.mark {
            Some(mark) => vec![mark],
            None => {
                let lists = contents.lists.iter();
                lists
                    .filter_map(|l| Mark::from_metadata(&l.metadata))
                    .collect()
            }
        };
        for mark in marks {
            self.mark(name, mark, &contents.counts);
        }
        for list in contents.lists.into_iter().filter(|l| !l.metadata.is_null()) {
            self.collection
                .merge(&list.metadata)
                .map_err(|error| DumpError::new(name, error.to_string()))?;
            let kinds = match list
                .head
                .kind
                .as_deref()
                .and_then(|k| k.strip_suffix("List"))
            {
                None | Some("") => contents.counts.keys().copied().collect(),
                Some(kind) => tracked(kind).into_iter().collect(),
            };
            self.lists.push((list, name.to_owned(), kinds));
        }
        Ok(())
    }

    /// Compares a mark with the number of objects in its input.
    fn mark(&mut self, name: &str, mark: Mark, counts: &BTreeMap<&'static str, u64>) {
        let mut fewer = BTreeSet::new();
        let mut partial = BTreeSet::new();
        for (kind, stated) in mark.0 {
            match stated {
                None => partial.insert(kind),
                Some(n) if counts.get(kind).copied().unwrap_or(0) < n => fewer.insert(kind),
                // Every running cluster has pods and nodes, so an empty list is probably wrong.
                Some(0) if matches!(kind, "Pod" | "Node") => false,
                Some(_) => self.marked.insert(kind),
            };
        }
        let (owners, others) = fewer
            .iter()
            .partition(|kind| matches!(**kind, "Pod" | "Node"));
        let of_owners = "Use the original file. If you removed pods or nodes on purpose, add \
            `--complete Pod` or `--complete Node`";
        for (kinds, remedy) in [(owners, of_owners), (others, "Use the original file")] {
            self.shortfalls.push(Shortfall {
                kinds,
                why: format!("{name} has fewer objects than when it was written"),
                remedy,
                certain: false,
            });
        }
        self.shortfalls.push(Shortfall {
            kinds: partial,
            why: format!("{name} was saved from a partial dump"),
            remedy: "Use a complete dump",
            certain: true,
        });
    }

    /// Returns what is missing, after the last input. A shortfall may have no kinds.
    pub fn shortfalls(&mut self) -> Vec<Shortfall> {
        let mut all = std::mem::take(&mut self.shortfalls);
        for (page, name, kinds) in self.lists.iter().filter(|(list, ..)| continues(list)) {
            if !self.lists.iter().any(|(next, ..)| follows(page, next)) {
                all.push(Shortfall {
                    kinds: kinds.clone(),
                    why: format!("{name} has a list that continues on another page"),
                    remedy: "To get all pages, run kubectl without `--raw`",
                    certain: true,
                });
            }
        }
        all
    }
}

/// Returns the number of objects on the pages after a list, if the list states it.
fn remaining(list: &List) -> Option<u64> {
    list.metadata["remainingItemCount"].as_u64()
}

/// Returns whether a list is a page other than the last.
fn continues(list: &List) -> bool {
    let token = &list.metadata["continue"];
    !(token.is_null() || token == "") || remaining(list).is_some_and(|n| n > 0)
}

/// Returns whether `next` is the page after `page`. All pages have the same `resourceVersion`.
fn follows(page: &List, next: &List) -> bool {
    let after = if continues(next) {
        remaining(next)
    } else {
        Some(0)
    };
    let rest = after.and_then(|n| n.checked_add(next.items));
    next.items > 0
        && next.head.kind == page.head.kind
        && next.metadata["resourceVersion"] == page.metadata["resourceVersion"]
        && rest.is_some()
        && rest == remaining(page)
}
