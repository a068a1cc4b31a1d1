//! Takes the changes that were under way during a read out of the objects, so that their dump shows
//! only confirmed leaks and findings. A dump cannot be looked at twice.
//!
//! The edits only remove: an allocation that was being made or released, and a report of it.
//! Handles and affinities then follow the blocks. So no address becomes leaked.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam::audit::{AuditSnapshot, Finding, FindingKind, SubjectRow};
use ipam::clock::SimClock;
use ipam::mem::StoredKind;
use ipam::model::{AffinityKind, BlockKind, HandleKind, PoolKind};
use ipam::repair::Repaired;
use ipam::{BlockCidr, Row, StoreError};
use ipam_accounting::facts::{Lookup, OwnerClass};
use ipam_accounting::{Inventory, Time};
use ipam_client::object::Name;
use ipam_client::store::KubeStore;
use ipam_dump::{Dump, replace_row};
use ipam_objects::facts::{TUNNELS, address};
use ipam_objects::group::ApiGroup;
use ipam_objects::wire::{Wire, encode};
use serde_json::{Map, Value};

use crate::audit::audit_cluster;
use crate::client::like_calico;
use crate::confirm::{Place, Suspects, remove_allocations, remove_other_leaks};

/// Maximum number of rounds. An edit can make another one necessary: a pod is left out, then its
/// other addresses, then their handles.
const ROUNDS: usize = 8;

type Object = Map<String, Value>;

/// How the objects of a dump differ from those that were listed.
#[derive(Debug, Default)]
pub(super) struct Edits {
    /// Rows by kind and object name; `None` if the row is left out.
    rows: BTreeMap<(&'static str, String), Option<Object>>,
    /// Pods that are left out.
    pods: BTreeSet<Name>,
    /// Tunnel addresses that are left out, with their nodes.
    tunnels: BTreeSet<(String, IpAddr)>,
    /// Number of leaks and findings that were not confirmed.
    pub changed: usize,
}

impl Edits {
    /// Returns an object as it is written, if it is.
    pub fn apply(&mut self, kind: &'static str, mut object: Value) -> Option<Value> {
        if self.changed == 0 {
            return Some(object);
        }
        let text = |field: &str| object["metadata"][field].as_str().unwrap_or_default();
        let name: Name = (text("namespace").into(), text("name").into());
        if kind == "Pod" && self.pods.contains(&name) {
            return None;
        }
        if kind == "Node"
            && let Some(Value::Object(annotations)) = object.pointer_mut("/metadata/annotations")
        {
            annotations.retain(|key, value| {
                if !TUNNELS.contains(&key.as_str()) {
                    return true;
                }
                let ip = value.as_str().and_then(|text| address(text.trim()));
                ip.is_none_or(|ip| !self.tunnels.contains(&(name.1.clone(), ip)))
            });
        }
        if let Some(row) = self.rows.remove(&(kind, name.1))
            && let Some(Value::Object(new)) = row?.remove("spec")
            && let Some(Value::Object(spec)) = object.get_mut("spec")
        {
            spec.extend(new);
        }
        Some(object)
    }

    /// Returns the rows of a kind that were not listed, after all that were.
    pub fn added(&mut self, kind: &str) -> Vec<Object> {
        let rows = self.rows.extract_if(.., |(of, _), _| *of == kind);
        rows.filter_map(|(_, row)| row).collect()
    }
}

/// The objects of a cluster while they are edited.
pub(super) struct Settling {
    pub dump: Dump,
    pub cache: Inventory,
    pub group: ApiGroup,
    pub now: Time,
}

/// Returns whether the steps of a change that goes well can look like this finding.
fn can_be_transient(finding: &Finding) -> bool {
    use FindingKind::*;
    let of_address = [
        UsedUnallocated,
        UsedByOther,
        UsedTwice,
        TunnelUnreported,
        TunnelDuplicate,
        ServiceGone,
    ];
    finding.is_problem() && finding.subject.is_some() || of_address.contains(&finding.kind)
}

impl Settling {
    /// Confirms the leaks and findings, and returns the edits that remove all others.
    pub async fn edits(mut self, store: &KubeStore) -> Result<Edits, StoreError> {
        self.cache.set_time(Some(self.now));
        let (findings, pools) = self.findings().await?;
        let suspects = Suspects::new(findings, &self.cache, &pools, self.now);
        let dump = &mut self.dump;
        let cache = &mut self.cache;
        let confirmed = suspects.with_leaks(store, cache, dump.age()).await?;
        if confirmed.changed == 0 {
            return Ok(Edits::default());
        }
        let mut blocks = remove_other_leaks(&confirmed.leaks, dump, cache);
        let mut edits = Edits {
            changed: confirmed.changed,
            ..Edits::default()
        };
        let real = confirmed.findings.iter().map(|f| (f.kind, &f.object));
        let real = BTreeSet::from_iter(real);
        for _ in 0..ROUNDS {
            let (mut findings, _) = self.findings().await?;
            findings.retain(|f| !real.contains(&(f.kind, &f.object)));
            let mut is_edited = false;
            let mut places = Vec::new();
            for finding in &findings {
                is_edited |= match finding.object.name.parse() {
                    Ok(ip) if finding.subject.is_none() => {
                        self.leave_out(ip, &mut edits, &mut places)
                    }
                    _ => self.repair(finding, &mut edits).await,
                };
            }
            if !is_edited {
                break;
            }
            let dump = &mut self.dump;
            let cache = &mut self.cache;
            blocks.extend(remove_allocations(&places, dump, cache));
            blocks.extend(remove_other_leaks(&confirmed.leaks, dump, cache));
        }
        for cidr in &blocks {
            self.record::<BlockKind>(cidr, &mut edits);
        }
        Ok(edits)
    }

    async fn findings(&self) -> Result<(Vec<Finding>, Vec<Row<PoolKind>>), StoreError> {
        let dump = &self.dump;
        let rows = self.dump.rows();
        let snapshot = AuditSnapshot::read_once(&rows, dump.bad.clone(), dump.missing).await?;
        let calico = dump.capabilities();
        let mut findings = audit_cluster(&snapshot, &self.cache, &calico, None, self.now);
        findings.retain(can_be_transient);
        Ok((findings, snapshot.pools))
    }

    /// Leaves out the reports of an address. Its allocation is added to `places`, unless the owner
    /// reports the address: then both stay. Returns whether anything is left out.
    fn leave_out(&mut self, ip: IpAddr, edits: &mut Edits, places: &mut Vec<Place>) -> bool {
        let cache = &mut self.cache;
        let mut pods = Vec::from_iter(cache.reporters(ip));
        let mut nodes = cache.node_reporters(ip).to_vec();
        let before = places.len();
        for (_, block, slot) in cache.allocations_at(ip) {
            let reporters = pods.len() + nodes.len();
            pods.retain(|pod| slot.class() != OwnerClass::Pod(*pod));
            nodes.retain(|node| slot.tunnel().is_none() || slot.node() != Some(*node));
            if pods.len() + nodes.len() == reporters {
                places.extend(BlockCidr::new(block.cidr).map(|cidr| (cidr, ip)));
            }
        }
        let is_edited = places.len() > before || !pods.is_empty() || !nodes.is_empty();
        for pod in pods {
            let (namespace, name) = cache.pod_name(pod);
            let name: Name = (namespace.into(), name.into());
            cache.put_pod(&name.0, &name.1, Lookup::Absent);
            edits.pods.insert(name);
        }
        for node in nodes {
            let name = cache.node_text(node).to_owned();
            if let Some(mut facts) = cache.node_facts(node).cloned() {
                facts.tunnels.retain(|tunnel| tunnel.ip != ip);
                cache.put_node(&name, Lookup::Seen(facts));
                edits.tunnels.insert((name, ip));
            }
        }
        is_edited
    }

    /// Makes a handle or an affinity match the blocks. Returns whether anything has changed.
    async fn repair(&mut self, finding: &Finding, edits: &mut Edits) -> bool {
        // The surplus affinities of a block have findings of their own.
        if finding.kind == FindingKind::DuplicateAffinity {
            return false;
        }
        let Some(subject) = &finding.subject else {
            return false;
        };
        match &subject.row {
            SubjectRow::Handle(handle, blocks) => {
                self.unpack::<HandleKind>(handle);
                blocks.iter().for_each(|b| self.unpack::<BlockKind>(b));
            }
            SubjectRow::Affinity(_, cidr) | SubjectRow::Block(cidr) => {
                self.unpack::<BlockKind>(cidr)
            }
        }
        let ipam = like_calico(self.dump.store.clone(), SimClock::new(self.now));
        if !matches!(ipam.repair(finding).await, Ok(Repaired::Done)) {
            return false;
        }
        match &subject.row {
            SubjectRow::Handle(handle, _) => self.record::<HandleKind>(handle, edits),
            SubjectRow::Affinity(owner, cidr) => {
                self.record::<AffinityKind>(&(owner.clone(), *cidr), edits)
            }
            SubjectRow::Block(cidr) => {
                let block = self.dump.store.peek::<BlockKind>(cidr);
                match block.and_then(|(row, _)| row.value.owner()) {
                    Some(owner) => self.record::<AffinityKind>(&(owner, *cidr), edits),
                    None => self.record::<BlockKind>(cidr, edits),
                }
            }
        }
        true
    }

    /// Moves a row into the store, where a repair finds it.
    fn unpack<K: Wire + StoredKind>(&mut self, key: &K::Key) {
        if self.dump.store.peek::<K>(key).is_none() {
            let row = self.dump.rows().find::<K>(key);
            replace_row(&mut self.dump, key, row);
        }
    }

    fn record<K: Wire + StoredKind>(&self, key: &K::Key, edits: &mut Edits) {
        let row = self.dump.store.peek::<K>(key);
        let object = row.map(|(row, _)| encode(&row, self.group));
        let name = (K::kind(self.group), K::object_name(key));
        edits.rows.insert(name, object);
    }
}
