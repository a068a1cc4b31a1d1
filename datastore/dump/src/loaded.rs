//! What is loaded from the input files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ipam::audit::MissingKinds;
use ipam::mem::StoredKind;
use ipam::model::ClusterKind;
use ipam::selector::Labels;
use ipam::{MemStore, Row, UndecodableObject};
use ipam_accounting::inventory::{Completeness, Quarantine, Services};
use ipam_objects::capabilities::Capabilities;
use ipam_objects::group::ApiGroup;
use ipam_objects::requests::PodRequests;
use ipam_objects::update::ControllerSettings;

use crate::collection::Collection;
use crate::mark::Mark;
use crate::notes::Topic;
use crate::packed::Packed;
use crate::places::RowsInFiles;
use crate::rows::DumpRows;
use crate::source::Input;

/// A loaded dump.
#[derive(Debug)]
pub struct Dump {
    /// Rows of Calico's IPAM objects.
    pub store: MemStore,
    /// API group of the rows; `None` if there are no rows.
    pub group: Option<ApiGroup>,
    /// Objects that cannot be decoded.
    pub bad: Vec<UndecodableObject>,
    /// Everything that must not be released because of [`Self::bad`].
    pub holds: Quarantine,
    /// Kinds of rows of which the dump has no object, or not all.
    pub missing: MissingKinds,
    /// Kinds of which the dump is complete, so that a missing object proves its absence. The sink
    /// has received the exceptions as uncertain objects, such as the pods of a namespace of which
    /// the dump has none.
    pub completeness: Completeness,
    /// Configuration of Calico's kube-controllers, if present.
    pub settings: Option<ControllerSettings>,
    /// Labels of the namespaces, by name.
    pub namespaces: BTreeMap<String, Labels>,
    /// The pods that wait for an address, and what they request.
    pub requests: PodRequests,
    /// The Services, against which a cache can judge the addresses of load balancers.
    pub services: Services,
    /// Messages for the user, one line each.
    pub notes: Vec<String>,
    /// Number of objects by kind, including kinds that are not used.
    pub counts: BTreeMap<String, u64>,
    /// The topic of each of the notes.
    pub(crate) note_topics: Vec<Topic>,
    pub(crate) inputs: Arc<[Input]>,
    /// Members of the inputs that could be read only in part, each after the index of its input.
    pub(crate) partly_read: BTreeSet<(usize, usize)>,
    /// Rows that stay in the files; `None` if the store contains all rows.
    pub(crate) left: Option<Arc<RowsInFiles>>,
    /// Blocks and handles of a cluster, in addition to those of the store.
    pub(crate) packed: Option<Arc<Packed>>,
    /// Started when the latest list of a cluster began to arrive.
    pub(crate) latest: Option<ipam::MonotonicClock>,
    pub(crate) complete: BTreeSet<&'static str>,
    pub(crate) gaps: BTreeSet<&'static str>,
    /// Mark for a saved copy.
    pub(crate) mark: Mark,
    pub(crate) collection: Collection,
}

impl Dump {
    /// Returns whether the dump is known to have all objects of a kind, such as `IPAMBlock`: they
    /// were listed from a cluster, or the dump or the user says so.
    pub fn is_complete(&self, kind: &str) -> bool {
        self.complete.contains(kind)
    }

    /// Returns the kinds of which objects seem to be missing that could keep any leaked address:
    /// by reporting it, by an opt-out, or by another address of its handle.
    pub fn gaps(&self) -> Vec<&'static str> {
        self.gaps.iter().copied().collect()
    }

    /// Returns what Calico can do, according to the cluster information.
    pub fn capabilities(&self) -> Capabilities {
        let rows = self.store.rows::<ClusterKind>();
        rows.first().map(Capabilities::of).unwrap_or_default()
    }

    /// Returns the time since the latest list of a cluster began to arrive; zero for other objects.
    pub fn age(&self) -> Duration {
        self.latest.map_or(Duration::ZERO, |clock| clock.elapsed())
    }

    /// Returns all rows, wherever they are.
    pub fn rows(&self) -> DumpRows {
        DumpRows::new(
            self.store.clone(),
            self.left.clone().map(|left| (self.inputs.clone(), left)),
            self.group.unwrap_or(ApiGroup::V1),
        )
        .with_packed(self.packed.clone())
    }
}

/// Replaces or removes a row of a cluster. The cache is not told.
pub fn replace_row<K: StoredKind>(dump: &mut Dump, key: &K::Key, row: Option<Row<K>>) {
    if let Some(packed) = &mut dump.packed {
        Arc::make_mut(packed).remove::<K>(key);
    }
    match row {
        Some(row) => dump.store.put(row, false),
        None => drop(dump.store.take::<K>(key)),
    }
}
