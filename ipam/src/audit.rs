//! Consistency checks of a whole store, shared by the operator, the command line tool and the
//! tests.
//!
//! An audit only reports findings. Which of them may be repaired, and when, is the caller's
//! decision.

pub(crate) mod confirm;
mod finding;
mod handles;
mod pods;
mod read;
mod rows;
mod unclear;
mod used;

use std::collections::{BTreeMap, BTreeSet};

use ipam_accounting::Inventory;

pub use self::finding::{Finding, FindingKind, FindingSubject, ObjectName, Severity, SubjectRow};
pub use self::read::AuditSnapshot;
pub use self::unclear::MissingKinds;
use crate::block::released_ahead;
use crate::clock::Time;
pub use crate::compat::audit::*;

/// Returns the findings of a snapshot, sorted and without duplicates. With `cluster`, also compares
/// the allocations with the addresses that pods and nodes report.
pub fn audit(snapshot: &AuditSnapshot, cluster: Option<&Inventory>, now: Time) -> Vec<Finding> {
    let mut findings: BTreeSet<Finding> = snapshot.findings.iter().cloned().collect();
    for (cidr, entry, at) in &snapshot.released {
        if let Some(message) = released_ahead(*entry, *at, now) {
            findings.insert(Finding::new(
                FindingKind::BlockInvalid,
                ObjectName::of_block(*cidr),
                message,
            ));
        }
    }
    if let Some(cluster) = cluster {
        used::used(snapshot, cluster, &mut findings);
        pods::pods(cluster, &mut findings);
    }
    findings.into_iter().collect()
}

/// Returns the number of findings of each kind.
pub fn count(findings: &[Finding]) -> BTreeMap<&'static str, usize> {
    let mut counts = BTreeMap::new();
    findings
        .iter()
        .for_each(|f| *counts.entry(f.kind.name()).or_default() += 1);
    counts
}
