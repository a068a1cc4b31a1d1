//! What the absence of an object from a dump proves.

use std::collections::BTreeSet;

use ipam::audit::MissingKinds;
use ipam_accounting::facts::Lookup;
use ipam_accounting::inventory::{Completeness, Trust};
use ipam_objects::text::any_of;
use ipam_objects::update::Update;

use super::Loader;
use crate::complete::CompleteKind;
use crate::mark::Mark;
use crate::notes::Topic;

/// Kinds of the owners of addresses.
const OWNERS: [&str; 4] = ["Pod", "Node", "VirtualMachine", "VirtualMachineInstance"];

impl Loader<'_> {
    /// Determines of which kinds the dump has all objects, and of which it lacks some. `stated` are
    /// the kinds that the user declares complete.
    pub(super) fn settle_kinds(&mut self, stated: &[CompleteKind]) {
        let is_stated = |kind: &&str| kind.parse().is_ok_and(|k| stated.contains(&k));
        let mut noted = BTreeSet::new();
        for mut shortfall in self.coverage.shortfalls() {
            let certain = shortfall.certain;
            shortfall.kinds.retain(|kind| certain || !is_stated(kind));
            let kinds = Vec::from_iter(shortfall.kinds);
            let note = format!(
                "{}. A missing {} may still exist in the cluster. {}",
                shortfall.why.trim_end_matches('.'),
                any_of(&kinds),
                shortfall.remedy
            );
            if !kinds.is_empty() && noted.insert(note.clone()) {
                self.notes.push(note);
            }
            self.partial.extend(kinds);
        }
        self.complete.extend(OWNERS.into_iter().filter(is_stated));
        self.complete
            .extend(self.listed.union(&self.coverage.marked));
        self.complete.retain(|kind| !self.partial.contains(kind));
        if self.partial.contains("Pod") {
            for (namespace, name) in std::mem::take(&mut self.coverage.cut_pods) {
                (self.sink)(Update::Pod(namespace, name, Lookup::Unsure));
            }
        }
    }

    /// Returns whether the dump is known to have all objects of a kind.
    pub(super) fn is_complete(&self, kind: &str) -> bool {
        self.complete.contains(kind)
    }

    /// Returns whether the objects were listed from a cluster.
    fn is_live(&self) -> bool {
        !self.listed.is_empty() || !self.unread.is_empty()
    }

    /// Returns whether a kind seems to have been left out of the dump.
    fn lacks(&self, kind: &str) -> bool {
        !self.counts.contains_key(kind) && !self.is_complete(kind)
    }

    /// Returns whether a kind is missing although it was wanted.
    fn misses(&self, kind: &str) -> bool {
        self.lacks(kind) && !self.unread.contains(kind)
    }

    /// Returns whether nothing shows that objects of a kind are missing.
    fn has(&self, kind: &str) -> bool {
        !self.lacks(kind) && !self.partial.contains(kind)
    }

    pub(super) fn completeness(&mut self) -> Completeness {
        let trusted = |kind: &str| self.has(kind) && !self.nameless.contains(kind);
        let namespaces = &self.owners.present.pods;
        let pods = match namespaces.first() {
            _ if !trusted("Pod") => Trust::Nothing,
            Some(only) if namespaces.len() == 1 && !self.is_complete("Pod") => {
                Trust::Namespace(only.clone())
            }
            _ => Trust::Full,
        };
        let completeness = Completeness {
            pods,
            nodes: trusted("Node"),
            vms: trusted("VirtualMachine"),
            vmis: trusted("VirtualMachineInstance"),
            affinities: self.has("BlockAffinity"),
            // For a dump, `has` above requires at least one object of the kind.
            not_if_empty: self.is_live(),
        };
        // Most clusters have no KubeVirt, and no address that depends on it.
        let names_vms = !self.owners.named.vms.is_empty();
        let matters = |kind: &&str| names_vms || !kind.starts_with("VirtualMachine");
        let owners = OWNERS.into_iter().filter(matters);
        let missing: Vec<&str> = owners.filter(|k| self.misses(k)).collect();
        if self.is_live() {
            if !missing.is_empty() && names_vms {
                self.notes.push(format!(
                    "the cluster serves no {} objects, so addresses that depend on them are not \
                     treated as leaked",
                    any_of(&missing)
                ));
            }
        } else if !missing.is_empty() {
            self.notes.push_about(
                Topic::AbsentOwners,
                format!(
                    "the dump contains no {} objects, so addresses that depend on them are not \
                     treated as leaked. If the cluster has none, add `--complete {}`",
                    any_of(&missing),
                    missing.join(",")
                ),
            );
        }
        if let Trust::Namespace(only) = &completeness.pods {
            let note = format!(
                "the dump contains pods only from namespace {only}, so pods in other namespaces \
                 are unknown. If there are no other pods, add `--complete Pod`"
            );
            self.notes.push_about(Topic::IncompleteOwners, note);
        }
        if self.coverage.is_backup && !self.is_complete("Pod") {
            self.gaps.insert("Pod");
            let note = "a Velero backup omits terminating pods and pods that its filters exclude, \
                so addresses shown as leaked may still be in use. If the backup contains every \
                pod in the cluster, add `--complete Pod`";
            self.notes.push_about(Topic::IncompleteOwners, note.into());
        }
        if completeness.pods != Trust::Full {
            self.gaps.insert("Pod");
        }
        completeness
    }

    /// Returns the kinds of rows of which the dump has no object or not all, and adds a note that
    /// names the former.
    pub(super) fn missing(&mut self) -> MissingKinds {
        let kinds = ["IPAMBlock", "BlockAffinity", "IPAMHandle", "IPPool"];
        let names: Vec<&str> = kinds.into_iter().filter(|k| self.misses(k)).collect();
        if !names.is_empty() {
            let source = if self.is_live() {
                "the cluster serves"
            } else {
                "the dump contains"
            };
            self.notes.push_about(
                Topic::AbsentKind,
                format!(
                    "{source} no {} objects, so the checks that need them are skipped",
                    any_of(&names)
                ),
            );
        }
        let [blocks, affinities, handles, pools] = kinds.map(|kind| !self.has(kind));
        if blocks {
            self.gaps.insert("IPAMBlock");
        }
        MissingKinds {
            blocks,
            affinities,
            handles,
            pools,
        }
    }

    /// Adds a note if objects that may have an opt-out are missing.
    pub(super) fn note_opt_outs(&mut self) {
        // A namespace that only allocations name may have been deleted, but not that of a pod.
        let unlisted =
            |names: &BTreeSet<String>| names.iter().any(|n| !self.labels.contains_key(n));
        let named = &self.owners.named;
        let present = &self.owners.present;
        if !self.is_complete("Namespace")
            && unlisted(&present.pods)
            && (unlisted(&named.pods) || unlisted(&named.vms))
        {
            self.gaps.insert("Namespace");
        }
        let mut doubtful = Vec::new();
        for kind in ["Namespace", "Node", "IPPool"] {
            if !self.has(kind) || self.gaps.contains(kind) {
                self.gaps.insert(kind);
                if !self.unread.contains(kind) {
                    doubtful.push(kind);
                }
            }
        }
        if let Some(first) = doubtful.first() {
            let topic = if self.lacks(first) {
                Topic::AbsentKind
            } else {
                Topic::Other
            };
            let (absent, partial): (Vec<&str>, Vec<&str>) =
                doubtful.iter().copied().partition(|kind| self.lacks(kind));
            let mut missing = Vec::new();
            if !absent.is_empty() {
                missing.push(format!("contains no {} objects", any_of(&absent)));
            }
            if !partial.is_empty() {
                missing.push(format!("is missing some {} objects", any_of(&partial)));
            }
            self.notes.push_about(
                topic,
                format!(
                    "the dump {}, so any opt-outs set on those objects are not applied",
                    missing.join(" and ")
                ),
            );
        }
    }

    /// Returns the mark for a saved copy of the dump. A simulation changes the number of rows, so
    /// the mark does not call them complete.
    pub(super) fn mark(&self) -> Mark {
        let mut mark = Mark(self.partial.iter().map(|kind| (*kind, None)).collect());
        for kind in OWNERS.into_iter().chain(["Namespace"]) {
            if self.is_complete(kind) {
                mark.complete(kind, self.counts.get(kind).copied().unwrap_or(0));
            }
        }
        mark
    }
}
