//! Consistency checks of a whole store, shared by the operator, the command line tool and the
//! tests.
//!
//! An audit only reports findings. Which of them may be repaired, and when, is the caller's
//! decision.
//!
//! # Which function to use
//!
//! Start with [`audit_all`], which is the only function that reports every kind of finding. It
//! takes an [`AuditSnapshot`] of the store, and an [`Inventory`] of the cluster.
//!
//! | Function | Use it if |
//! |---|---|
//! | [`audit_all`] | you want all findings |
//! | [`audit()`] | you have only the store, and no inventory of the cluster |
//! | [`audit_installation`] | your code needs the type [`Finding`], which lacks some kinds |
//! | [`audit_pools`] | you want to check a change of the pools before you make it |

mod again;
mod any_finding;
mod assigner;
pub(crate) mod confirm;
mod finding;
mod handle_ids;
mod handles;
mod hosts;
mod nodes;
mod overlaps;
mod pods;
mod pools;
mod read;
pub(crate) mod reservations;
mod rows;
pub(crate) mod scope;
mod services;
mod unclear;
mod used;
mod users;

use std::collections::{BTreeMap, BTreeSet};

use ipam_accounting::Inventory;

pub use self::again::{CurrentRows, WantedRows};
pub use self::any_finding::{AnyFinding, AnyFindingKind};
pub use self::assigner::{Assigner, AssignerHints};
pub use self::finding::{Finding, FindingKind, FindingSubject, ObjectName, Severity, SubjectRow};
// Public only for the other crates of this repository.
#[doc(hidden)]
pub use self::hosts::is_joining;
pub use self::nodes::{Installation, TunnelPools};
#[doc(hidden)]
pub use self::overlaps::contested_range;
pub use self::read::AuditSnapshot;
pub use self::scope::{IpamScope, OtherIpam};
pub use self::unclear::MissingKinds;
#[doc(hidden)]
pub use self::used::has_not_started;
#[doc(hidden)]
pub use self::users::{AddressUser, AddressUsers};
use crate::block::released_ahead;
use crate::capacity::Capacity;
use crate::clock::Time;
pub use crate::compat::audit::*;
use crate::model::ClusterKind;
use crate::store::Kind as _;

/// Returns the findings of a snapshot, sorted and without duplicates. With `cluster`, also compares
/// the allocations with the addresses that pods and nodes report.
///
/// **An empty result does not prove that the cluster is consistent.** This function reports no kind
/// outside [`AnyFindingKind::Basic`], so it misses errors such as [`AnyFindingKind::PoolsOverlap`]
/// and [`AnyFindingKind::ServiceAddressUsed`]. It also omits the findings about nodes and pools
/// that [`audit_installation`] adds. Use [`audit_all`] to get every kind.
pub fn audit(snapshot: &AuditSnapshot, cluster: Option<&Inventory>, now: Time) -> Vec<Finding> {
    let mut findings = row_findings(snapshot, now);
    if let Some(cluster) = cluster {
        let is_canal = false;
        let scope =
            IpamScope::of(cluster, snapshot.missing, is_canal).with_pools(cluster, &snapshot.pools);
        check_cluster(snapshot, cluster, &scope, &mut findings);
    }
    findings.into_iter().collect()
}

/// Returns the findings of [`audit`], and also the nodes and pools that can get or give no address
/// in this installation of Calico. These are the findings of [`audit_all`] that have a
/// [`FindingKind`].
///
/// Start with [`audit_all`] instead, because this function omits errors such as
/// [`AnyFindingKind::PoolsOverlap`].
pub fn audit_installation(
    snapshot: &AuditSnapshot,
    cluster: &Inventory,
    installation: &Installation,
    now: Time,
) -> Vec<Finding> {
    let all = audit_all(snapshot, cluster, installation, now);
    all.iter().filter_map(AnyFinding::to_basic).collect()
}

/// Returns the findings of all kinds about an installation of Calico, sorted and without duplicates.
///
/// Start with this function. The [other functions](self#which-function-to-use) run only some of its
/// checks.
pub fn audit_all(
    snapshot: &AuditSnapshot,
    cluster: &Inventory,
    installation: &Installation,
    now: Time,
) -> Vec<AnyFinding> {
    let mut basic = row_findings(snapshot, now);
    let scope = IpamScope::of_installation(cluster, snapshot.missing, installation)
        .with_pools(cluster, &snapshot.pools);
    check_cluster(snapshot, cluster, &scope, &mut basic);
    let mut all: BTreeSet<AnyFinding> = basic.into_iter().map(AnyFinding::from).collect();
    all.extend(nodes::node_findings(
        snapshot,
        cluster,
        &scope,
        installation,
        now,
    ));
    all.extend(unknown_assigner(&scope));
    all.extend(hosts::unready_nodes(cluster, now));
    all.extend(hosts::nodes_of_other_plugins(
        snapshot,
        cluster,
        &scope,
        installation,
    ));
    all.extend(pools::families_without_pool(snapshot, cluster, &scope));
    all.extend(pools::pool_findings(
        &snapshot.pools,
        &snapshot.capacity,
        cluster,
        &scope,
    ));
    let users = AddressUsers::new(cluster, &scope);
    all.extend(services::used_cluster_ips(snapshot, cluster, &users));
    all.into_iter().collect()
}

/// Returns the findings of [`audit_all`] about pools, for a cluster that has the pools, reservations
/// and blocks of `planned`.
///
/// To check a cluster as it is, use [`audit_all`].
pub fn audit_pools(planned: &Capacity, cluster: &Inventory, scope: &IpamScope) -> Vec<AnyFinding> {
    pools::pool_findings(planned.pool_rows(), planned, cluster, scope)
}

/// Returns the findings that need nothing but the rows of the store.
fn row_findings(snapshot: &AuditSnapshot, now: Time) -> BTreeSet<Finding> {
    let mut findings: BTreeSet<Finding> = snapshot.findings.iter().cloned().collect();
    for entry in &snapshot.released {
        if let Some(message) = released_ahead(entry.index, entry.released_at, now) {
            findings.insert(Finding::new(
                FindingKind::BlockInvalid,
                ObjectName::of_block(entry.block),
                message,
            ));
        }
    }
    findings
}

/// Adds the findings that compare the allocations with pods and nodes.
fn check_cluster(
    snapshot: &AuditSnapshot,
    cluster: &Inventory,
    scope: &IpamScope,
    findings: &mut BTreeSet<Finding>,
) {
    if let Some(message) = scope.describe(cluster) {
        let object = ObjectName::new(ClusterKind::NAME, "default");
        findings.insert(Finding::new(FindingKind::OtherIpam, object, message));
    }
    used::check_used_addresses(snapshot, cluster, scope, findings);
    pods::check_pods(cluster, findings);
}

/// Returns a finding if it is uncertain who assigns the addresses of pods.
fn unknown_assigner(scope: &IpamScope) -> Option<AnyFinding> {
    let message = "pods are not checked for missing allocations. If the cluster uses Calico IPAM, \
                   a new pod may get the address of a running pod";
    scope.assigner().is_none().then(|| {
        let object = ObjectName::new(ClusterKind::NAME, "default");
        AnyFinding::new(AnyFindingKind::AssignerUnknown, object, message.into())
    })
}

/// Joins the first names with commas, and counts the others.
fn join_first_names(names: &[String]) -> String {
    const NAMED: usize = 3;
    match names.split_at_checked(NAMED) {
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

/// Returns the number of findings of each kind.
pub fn count(findings: &[Finding]) -> BTreeMap<&'static str, usize> {
    let mut counts = BTreeMap::new();
    for finding in findings {
        *counts.entry(finding.kind.name()).or_default() += 1;
    }
    counts
}
