//! Reports in the format of `calicoctl ipam check -o`, which `calicoctl ipam release` and `ipamctl
//! release` accept.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use futures::executor::block_on;
use ipam::audit::{Finding, FindingKind, SubjectRow};
use ipam::model::HandleKind;
use ipam::store::Scanned;
use ipam::{BlockCidr, HandleId, Owner, Table};
use ipam_accounting::facts::is_windows_handle;
use ipam_accounting::inventory::Reporter;
use ipam_accounting::plural::quantity;
use ipam_accounting::schedule::GracePeriods;
use ipam_accounting::{Evidence as _, Time, VerdictKind};
use ipam_dump::files::write_file;
use ipam_dump::input::read_json;
use ipam_objects::ApiGroup;
use ipam_objects::names::calico_uid;
use ipam_objects::wire::ClusterDetails;
use serde::{Deserialize, Deserializer, Serialize};

use super::{CheckedAllocation, each_allocation};
use crate::Error;
use crate::output::note;
use crate::snapshot::Loaded;

/// A report of all allocated addresses.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// Version of the program that wrote the report. Calico's tool requires its own version, which
    /// is also the version of the cluster.
    pub version: String,
    /// Unique id of the cluster.
    #[serde(rename = "clusterGUID")]
    pub cluster_guid: String,
    /// Whether the datastore was locked.
    pub datastore_locked: bool,
    /// Revision of the cluster information, which changes when the datastore is locked or unlocked.
    pub cluster_information_revision: String,
    /// Type of the cluster.
    pub cluster_type: String,
    /// All allocations by address. An address has several if blocks overlap.
    pub allocations: BTreeMap<String, Vec<ReportedAllocation>>,
    /// Handles that have no address in any block.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "handles_of_any_version")]
    pub leaked_handles: Vec<LeakedHandle>,
}

/// An allocation in a [`Report`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ReportedAllocation {
    /// The address.
    pub ip: String,
    /// Handle id as stored.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub handle: String,
    /// Sequence number of the allocation; `None` in reports of old versions.
    #[serde(deserialize_with = "possibly_rounded")]
    pub sequence_number: Option<i64>,
    /// Pod of the owner.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub pod: String,
    /// Namespace of the owner.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    /// Node of the allocation.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
    /// Type of the owner.
    #[serde(rename = "type", skip_serializing_if = "String::is_empty")]
    pub kind: String,
    /// Time of the allocation as stored.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub creation_timestamp: String,
    /// Whether the address must be kept, which is the case unless the report denies it.
    #[serde(default = "yes")]
    pub in_use: bool,
    /// Whether the block belongs to another node than the allocation.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub borrowed: bool,
    /// Whether the address is in its cooldown.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub cooling_down: bool,
    /// Who uses the address, or why the address is kept.
    pub owners: Option<Vec<String>>,
}

fn yes() -> bool {
    true
}

/// Reads a sequence number, which jq may have rewritten as `1.7e+18`.
fn possibly_rounded<'de, D: Deserializer<'de>>(from: D) -> Result<Option<i64>, D::Error> {
    let number = Option::<serde_json::Number>::deserialize(from)?;
    Ok(number.and_then(|n| n.as_i64().or_else(|| Some(n.as_f64()? as i64))))
}

/// Reads the handles. The first calicoctl to list them wrote only their ids, or `null` for none.
fn handles_of_any_version<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Vec<LeakedHandle>, D::Error> {
    let handle = |entry| match entry {
        serde_json::Value::String(id) => Ok(LeakedHandle {
            id,
            uid: None,
            revision: String::new(),
        }),
        entry => serde_json::from_value(entry).map_err(serde::de::Error::custom),
    };
    let entries = Option::<Vec<serde_json::Value>>::deserialize(from)?;
    entries.into_iter().flatten().map(handle).collect()
}

/// A handle without addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeakedHandle {
    /// Id of the handle.
    #[serde(rename = "ID")]
    pub id: String,
    /// UID of the object, as Calico's clients see it.
    #[serde(rename = "UID")]
    pub uid: Option<String>,
    /// Revision of the object; empty if the report has none.
    #[serde(rename = "Revision")]
    pub revision: String,
}

impl Report {
    /// Creates a report of the loaded objects.
    ///
    /// # Errors
    /// There is no cluster information, without which no program accepts a report.
    pub fn new(
        loaded: &Loaded,
        findings: &[Finding],
        limits: &GracePeriods,
        now: Time,
    ) -> Result<Self, Error> {
        let information = loaded.information().ok_or(Error::NoClusterInformation)?;
        let details = ClusterDetails::of(&information);
        let mut allocations = BTreeMap::<String, Vec<ReportedAllocation>>::new();
        let doubt = doubt(loaded);
        each_allocation(loaded, limits, now, |row, ordinal, checked| {
            let owner = row.value.owner();
            let seq = row.value.seq_of(ordinal);
            let ip = checked.ip.to_string();
            allocations.entry(ip).or_default().push(reported(
                loaded,
                checked,
                owner,
                seq,
                doubt.as_deref(),
            ));
        })?;
        Ok(Self {
            version: version(&details),
            cluster_guid: information.value.guid.clone(),
            datastore_locked: information.value.ready == Some(false),
            cluster_information_revision: information.revision.0.clone(),
            cluster_type: details.cluster_type,
            allocations,
            leaked_handles: leaked_handles(loaded, findings)?,
        })
    }
}

/// Returns the version that a report of this cluster has. Calico's tool has the version of the
/// cluster, and accepts only reports of its own version.
pub(crate) fn version(details: &ClusterDetails) -> String {
    if details.calico_version.is_empty() {
        env!("CARGO_PKG_VERSION").into()
    } else {
        details.calico_version.clone()
    }
}

/// Returns why a missing object may keep any address that seems leaked. Calico's tool releases what
/// a report lists without another check, so such a report must list nothing.
fn doubt(loaded: &Loaded) -> Option<String> {
    if loaded.configured_partly {
        return Some("some of the installed operator's opt-outs are unknown".into());
    }
    if loaded.has_invalid_config() {
        return Some("the IPAM configuration is invalid".into());
    }
    if loaded.pod_access.is_doubtful() {
        return Some("missing pods could not be read by name".into());
    }
    let gaps = loaded.dump.gaps();
    (loaded.cluster.is_none() && !gaps.is_empty()).then(|| {
        format!(
            "the dump may be missing objects of kind {}",
            gaps.join(", ")
        )
    })
}

fn reported(
    loaded: &Loaded,
    a: CheckedAllocation,
    owner: Option<Owner>,
    seq: i64,
    doubt: Option<&str>,
) -> ReportedAllocation {
    let attribute = |name: &str| a.attributes.get(name).cloned().unwrap_or_default();
    let host = match owner {
        Some(Owner::Host(host)) => host,
        _ => String::new(),
    };
    let node = Some(attribute("node")).filter(|node| !node.is_empty());
    let node = node.unwrap_or_else(|| host.clone());
    let cooling = a.verdict == VerdictKind::Cooling;
    // An address that must not be released counts as in use, whoever reads the report.
    let leaked = a.verdict == VerdictKind::Leaked && !a.is_kept;
    let doubt = if leaked { doubt } else { None };
    let kept = !cooling && (!leaked || doubt.is_some());
    let users: Vec<String> = loaded
        .cache
        .reporter_names(a.ip)
        .iter()
        .map(|reporter| match reporter {
            Reporter::Pod(pod) => format!("Workload({pod})"),
            Reporter::Node(node) => format!("Node({node})"),
        })
        .collect();
    let owners = if !users.is_empty() {
        Some(users)
    } else if kept {
        Some(vec![doubt.unwrap_or(&a.why).to_owned()])
    } else {
        None
    };
    ReportedAllocation {
        ip: a.ip.to_string(),
        sequence_number: Some(seq),
        pod: attribute("pod"),
        namespace: attribute("namespace"),
        borrowed: node != host,
        node,
        kind: attribute("type"),
        creation_timestamp: attribute("timestamp"),
        in_use: kept,
        cooling_down: cooling,
        owners,
        handle: a
            .handle
            .filter(|handle| !is_windows_handle(handle))
            .unwrap_or_default(),
    }
}

fn leaked_handles(loaded: &Loaded, findings: &[Finding]) -> Result<Vec<LeakedHandle>, Error> {
    let group = loaded.dump.group.unwrap_or(ApiGroup::V1);
    let orphans: BTreeMap<&HandleId, &str> = findings
        .iter()
        .filter(|finding| finding.kind == FindingKind::HandleOrphan)
        .filter(|finding| !loaded.active_opt_outs().keeps(finding))
        .filter_map(|finding| {
            let subject = finding.subject.as_ref()?;
            match &subject.row {
                SubjectRow::Handle(handle, _) => Some((handle, subject.seen.as_ref()?.0.as_str())),
                _ => None,
            }
        })
        .collect();
    // The addresses of a handle may be in a block that was left out of the dump.
    let all_blocks = loaded.dump.is_complete("IPAMBlock");
    let known = |block: &BlockCidr| all_blocks || loaded.cache.block_of(block.net()).is_some();
    let mut leaked = Vec::new();
    let each = &mut |scanned: Scanned<HandleKind>| {
        if let Scanned::Row(row) = scanned
            && let Some(revision) = orphans.get(&row.key)
            && row.value.blocks.keys().all(known)
        {
            let uid = Some(row.uid.0).filter(|uid| !uid.is_empty());
            leaked.push(LeakedHandle {
                id: row.value.id,
                uid: uid.map(|uid| calico_uid(&uid, group)),
                revision: (*revision).into(),
            });
        }
    };
    block_on(Table::<HandleKind>::scan(&loaded.rows(), each))?;
    leaked.sort_by(|a, b| a.id.cmp(&b.id));
    Ok(leaked)
}

/// Writes a report to a file, which must not be one of `inputs`.
pub(crate) fn write(
    loaded: &Loaded,
    findings: &[Finding],
    limits: &GracePeriods,
    now: Time,
    path: &Path,
    inputs: &[PathBuf],
) -> Result<(), Error> {
    let report = Report::new(loaded, findings, limits, now)?;
    let failed = |e: std::io::Error| Error::File(path.display().to_string(), e);
    write_file(path, inputs, failed, |out| {
        serde_json::to_writer_pretty(&mut *out, &report).map_err(|e| failed(e.into()))?;
        out.write_all(b"\n").map_err(failed)
    })?;
    if let Some(why) = doubt(loaded) {
        let remedy = match loaded.cluster {
            _ if loaded.has_invalid_config() => "fix the problem described in the note above",
            _ if loaded.pod_access.is_doubtful() => {
                "read the cluster as a user with permission to get all pods"
            }
            Some(_) => "fix the problem described in the warning above",
            None => "write the dump with `ipamctl collect FILE`, or follow the notes above",
        };
        note(format_args!(
            "warning: the report lists every address as in use, because {why}. To get a usable \
             report, {remedy}"
        ));
    }
    Ok(())
}

/// Reads a report, in any packing and encoding that a dump may have. `-` is standard input.
///
/// # Errors
/// The file cannot be read, or is not a report.
pub fn read_report(path: &Path) -> Result<Report, Error> {
    let name = path.display().to_string();
    let file = read_json(path).map_err(|e| Error::File(name.clone(), e))?;
    if let Some(line) = file.skipped.first() {
        note(format!(
            "skipped warnings or prompts around the report, starting at {name}:{line}"
        ));
    }
    serde_json::from_str(&file.text).map_err(|e| Error::Report(name, e))
}

/// Warns if a report takes nodes for deleted that a dump may only have left out. Nothing in the dump
/// shows that if they are few, and calicoctl releases what a report lists without another check.
pub(crate) fn warn_of_absent_nodes(loaded: &Loaded) {
    let dump = &loaded.dump;
    // With a gap, the report lists every address as in use.
    if dump.is_complete("Node") || dump.is_complete("Pod") || !dump.gaps().is_empty() {
        return;
    }
    let cache = &loaded.cache;
    let absent = cache.concerned_nodes().filter(|node| {
        cache.node(*node).is_absent() && cache.allocations_of(*node).next().is_some()
    });
    if let count @ 1.. = absent.count() {
        note(format_args!(
            "warning: the report treats {} missing from the dump as deleted. If the dump covers \
             only some nodes, do not use the report. Otherwise, add --complete Node",
            quantity(count, "node", "nodes")
        ));
    }
}
