//! Releases what reports of `check` list as leaked.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;

use ipam::audit::{Finding, FindingKind, ObjectName};
use ipam::model::{ClusterKind, HandleKind};
use ipam::repair::Repaired;
use ipam::{Clock as _, HandleId, Row};
use ipam_accounting::plural::quantity;
use ipam_inspect::client::like_calico;
use ipam_objects::names::calico_uid;
use ipam_objects::text::ip;
use ipam_objects::wire::ClusterDetails;

use super::candidates::{Expected, Identity};
use super::{ReleaseResult, ReleaseStatus, Wanted, failure};
use crate::Error;
use crate::checked::report::{LeakedHandle, Report, read_report, version};
use crate::output::note;
use crate::signals::interruptible;
use crate::snapshot::Loaded;

impl LeakedHandle {
    /// Returns a result for the handle.
    pub(super) fn result(&self, result: ReleaseStatus, reason: impl Into<String>) -> ReleaseResult {
        ReleaseResult::of_object(format!("ipamhandle/{}", self.id), result, reason)
    }
}

/// Checks that the reports belong to the current state of the cluster, and returns the addresses and
/// handles that all of them list as leaked. Adds a result for each entry that cannot be used.
pub(super) fn leaked_in_all(
    loaded: &Loaded,
    files: &[PathBuf],
    force: bool,
    results: &mut Vec<ReleaseResult>,
) -> Result<Wanted, Error> {
    let reports = files
        .iter()
        .map(|file| read_report(file))
        .collect::<Result<Vec<_>, _>>()?;
    let information = loaded.information().ok_or(Error::NoClusterInformation)?;
    require_current(&reports, files, &information, force)?;
    let is_locked = information.value.ready == Some(false);
    if !is_locked {
        refuse_unless_forced(
            "the datastore is not locked. Run `ipamctl lock` first",
            force,
        )?;
    }
    let addresses = common_addresses(&reports, is_locked, results);
    let handles = common_handles(&reports, results);
    if addresses.is_empty() && handles.is_empty() && results.is_empty() {
        note("note: no address or handle is listed as leaked in every report");
    }
    Ok(Wanted { addresses, handles })
}

/// Requires that all reports are of this cluster and its version of Calico, and that one was
/// written in the current state of the datastore.
fn require_current(
    reports: &[Report],
    files: &[PathBuf],
    information: &Row<ClusterKind>,
    force: bool,
) -> Result<(), Error> {
    let ours = version(&ClusterDetails::of(information));
    for (report, file) in reports.iter().zip(files) {
        let file = file.display();
        if report.cluster_guid != information.value.guid {
            return Err(Error::Refused(format!(
                "report {file} belongs to another cluster"
            )));
        }
        if report.version != ours {
            let theirs = &report.version;
            let why = format!(
                "report {file} was written for Calico {theirs}, but the cluster runs {ours}"
            );
            refuse_unless_forced(&why, force)?;
        }
    }
    let is_current =
        |report: &Report| report.cluster_information_revision == information.revision.0;
    if !reports.iter().any(is_current) {
        return Err(Error::Refused(
            "all reports are out of date, because the datastore was locked or unlocked, or Calico \
             was changed, after they were written. Write a new report"
                .into(),
        ));
    }
    Ok(())
}

fn refuse_unless_forced(why: &str, force: bool) -> Result<(), Error> {
    if !force {
        return Err(Error::Refused(format!(
            "{why} (add --force to continue anyway)"
        )));
    }
    note(format_args!("warning: {why}"));
    Ok(())
}

/// Returns the allocations that a report lists as leaked.
fn leaked_allocations(
    report: &Report,
    results: &mut Vec<ReleaseResult>,
) -> BTreeMap<IpAddr, Vec<Identity>> {
    let mut leaked = BTreeMap::<IpAddr, Vec<Identity>>::new();
    for (key, all) in &report.allocations {
        for a in all.iter().filter(|a| !a.in_use && !a.cooling_down) {
            let text = if a.ip.is_empty() { key } else { &a.ip };
            let handle = Some(HandleId::new(&a.handle).as_str().to_owned());
            let identity = Identity {
                handle: handle.filter(|handle| !handle.is_empty()),
                seq: a.sequence_number,
            };
            match ip(text) {
                Ok(ip) => leaked.entry(ip).or_default().push(identity),
                Err(why) => results.push(ReleaseResult::of_object(
                    format!("ip/{text}"),
                    ReleaseStatus::Refused,
                    format!("in the report, {why}"),
                )),
            }
        }
    }
    leaked
}

/// Returns the allocations that every report lists as leaked.
fn common_addresses(
    reports: &[Report],
    is_locked: bool,
    results: &mut Vec<ReleaseResult>,
) -> Vec<Expected> {
    let lists: Vec<_> = reports
        .iter()
        .map(|r| leaked_allocations(r, results))
        .collect();
    let listed: BTreeSet<IpAddr> = lists.iter().flat_map(BTreeMap::keys).copied().collect();
    let in_both = |a: &Identity, b: &Identity| {
        let same = a.handle == b.handle && a.seq.zip(b.seq).is_none_or(|(a, b)| a == b);
        same.then(|| Identity {
            seq: a.seq.or(b.seq),
            ..a.clone()
        })
    };
    let expected = |ip: &IpAddr| {
        let per_report = lists
            .iter()
            .map(|list| list.get(ip).cloned().unwrap_or_default());
        let common = per_report.reduce(|ours, theirs| {
            let shared = |a| theirs.iter().find_map(|b| in_both(a, b));
            ours.iter().filter_map(shared).collect()
        });
        Some(Expected {
            allocations: Some(common.filter(|common| !common.is_empty())?),
            ..Expected::any(*ip)
        })
    };
    let mut wanted: Vec<Expected> = listed.iter().filter_map(expected).collect();
    note_disputed(listed.len() - wanted.len(), "address", "addresses");
    let lacks_seq = |e: &Expected| e.allocations.iter().flatten().any(|a| a.seq.is_none());
    // Tunnels, VMs and other programs use a handle again, which only the lock rules out.
    let why = "the report has no sequence number, so the allocation may be a new one: run `ipamctl \
               lock`, and write a new report";
    let unsure = wanted.extract_if(.., |e| !is_locked && lacks_seq(e));
    results
        .extend(unsure.map(|e| ReleaseResult::new(e.ip, ReleaseStatus::Refused, why.to_owned())));
    if wanted.iter().any(lacks_seq) {
        note(
            "note: the report has no sequence numbers (old calicoctl versions omit them), so \
             allocations are identified by their handles",
        );
    }
    wanted
}

/// Returns the handles that every report lists as leaked.
fn common_handles(reports: &[Report], results: &mut Vec<ReleaseResult>) -> Vec<LeakedHandle> {
    fn by_id(report: &Report) -> BTreeMap<&str, &LeakedHandle> {
        let handles = report.leaked_handles.iter();
        handles.map(|handle| (handle.id.as_str(), handle)).collect()
    }
    let lists: Vec<_> = reports.iter().map(by_id).collect();
    let listed: BTreeMap<_, _> = lists.iter().flatten().collect();
    let everywhere = |h: &LeakedHandle| lists.iter().all(|list| list.get(&*h.id) == Some(&h));
    let mut common: Vec<LeakedHandle> = listed.values().map(|h| (**h).clone()).collect();
    common.retain(everywhere);
    note_disputed(listed.len() - common.len(), "handle", "handles");
    let why = "the report has no revision of the handle, which may have been used again: write a \
               new report, or run `ipamctl repair`";
    let unsure = common.extract_if(.., |handle| handle.revision.is_empty());
    results.extend(unsure.map(|handle| handle.result(ReleaseStatus::Refused, why)));
    common
}

fn note_disputed(number: usize, singular: &str, plural: &str) {
    if number > 0 {
        note(format_args!(
            "note: skipping {} on which the reports disagree",
            quantity(number, singular, plural)
        ));
    }
}

/// Why a handle of an opted-out pool or node is kept.
const OPTED_OUT: &str = "the pool or node of the handle is excluded from releases";

fn is_opted_out(loaded: &Loaded, handle: &LeakedHandle) -> bool {
    let id = HandleId::new(&handle.id);
    let found = loaded.rows().find::<HandleKind>(&id);
    found.is_some_and(|row| {
        let blocks: Vec<_> = row.value.blocks.keys().map(|block| block.net()).collect();
        loaded.active_opt_outs().rows(&blocks, None)
    })
}

/// Returns the handles that no opt-out keeps, and adds a result for each of the others.
pub(super) fn not_opted_out(
    loaded: &Loaded,
    mut handles: Vec<LeakedHandle>,
    results: &mut Vec<ReleaseResult>,
) -> Vec<LeakedHandle> {
    let kept = handles.extract_if(.., |handle| is_opted_out(loaded, handle));
    results.extend(kept.map(|handle| handle.result(ReleaseStatus::Refused, OPTED_OUT)));
    handles
}

/// Deletes handles that still have no address in any block, and have not changed since the reports.
pub(super) fn release_handles(
    loaded: &Loaded,
    handles: &[LeakedHandle],
) -> Result<Vec<ReleaseResult>, Error> {
    if handles.is_empty() {
        return Ok(Vec::new());
    }
    let Some(cluster) = &loaded.cluster else {
        return Ok(Vec::new());
    };
    let findings = loaded.findings(loaded.clock().now())?;
    let ipam = like_calico(interruptible(cluster.store.clone()), loaded.clock());
    let results = handles.iter().map(|handle| {
        if is_opted_out(loaded, handle) {
            return handle.result(ReleaseStatus::Refused, OPTED_OUT);
        }
        let Some(finding) = finding_if_unchanged(loaded, &findings, handle) else {
            let reason = "the handle has an address, or has changed since the report";
            return handle.result(ReleaseStatus::Refused, reason);
        };
        match cluster.wait(ipam.repair(finding)) {
            Ok(Repaired::Done) => {
                handle.result(ReleaseStatus::Released, "the handle had no address")
            }
            Ok(Repaired::Stale | Repaired::NoRule) => handle.result(
                ReleaseStatus::Refused,
                "the handle has changed in the meantime",
            ),
            Err(e) => handle.result(ReleaseStatus::Failed, failure(&e)),
        }
    });
    Ok(results.collect())
}

/// Returns the finding that a handle has no address, if the handle is still the reported one.
fn finding_if_unchanged<'a>(
    loaded: &Loaded,
    findings: &'a [Finding],
    handle: &LeakedHandle,
) -> Option<&'a Finding> {
    let id = HandleId::new(&handle.id);
    let row = loaded.rows().find::<HandleKind>(&id)?;
    let uid = calico_uid(&row.uid.0, loaded.dump.group?);
    // calicoctl before v3.27.5 reports the UID as it is stored.
    let is_its = |reported: &String| *reported == uid || *reported == row.uid.0;
    let same = row.revision.0 == handle.revision && handle.uid.as_ref().is_none_or(is_its);
    if !same {
        return None;
    }
    let about = |finding: &&Finding| {
        let seen = finding
            .subject
            .as_ref()
            .and_then(|subject| subject.seen.as_ref());
        finding.kind == FindingKind::HandleOrphan
            && finding.object == ObjectName::of_handle(&id)
            && seen == Some(&row.revision)
    };
    findings.iter().find(about)
}
