//! Loading of dumps into a store and a cache, object by object.
//!
//! A dump is split into objects before they are parsed, so it is never in memory as a whole.
//! `coverage`, `owners` and `completeness` find out what a dump may lack, and `losses` decides
//! what a damaged file means.

mod again;
mod completeness;
mod coverage;
mod decode;
mod live;
mod losses;
mod outline;
mod owners;
mod reading;
mod relay;
mod services;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use hashbrown::HashMap;
use ipam::MemStore;
use ipam::model::{HandleKind, Node, NodeKind};
use ipam::selector::Labels;
use ipam::store::{Extra, Revision, Row, Uid};
use ipam_accounting::facts::Lookup;
use ipam_accounting::inventory::{Completeness, Services};
use ipam_accounting::plural::quantity;
use ipam_objects::bad::{QuarantinedObject, concerns_handles, holds};
use ipam_objects::facts::CoreObject;
use ipam_objects::group::ApiGroup;
use ipam_objects::opt_out::OptOut;
use ipam_objects::requests::{PodRequests, add_undecodable_namespace, restrict_requests};
use ipam_objects::update::{ControllerSettings, ResourceKind, Update};
use ipam_objects::wire::{FieldError, field_error};
use serde_json::{Map, Value};

pub use self::again::read_core_objects;
use self::coverage::Coverage;
use self::decode::{DecodedObject, decode_core, decode_row};
use self::owners::Owners;
use self::relay::relay;
use crate::complete::CompleteKind;
use crate::error::DumpError;
use crate::groups::{Groups, is_used};
use crate::loaded::Dump;
use crate::notes::Notes;
use crate::places::RowsInFiles;
use crate::rows::DumpRows;
use crate::source::Input;

/// Loads dumps from files, folders and archives; `-` is standard input. Changes for a cache are
/// passed to `sink`, and the number of objects read so far to `progress`.
///
/// # Errors
/// An input cannot be read, or there are blocks of both API groups without a cluster information.
pub fn load(
    files: &[PathBuf],
    complete: &[CompleteKind],
    sink: &mut (dyn FnMut(Update) + Send),
    progress: &mut dyn FnMut(u64),
) -> Result<Dump, DumpError> {
    load_with(Loader::new(sink), files, complete, false, progress)
}

/// Does the same as [`load`], but leaves blocks and handles in the files, which takes much less
/// memory: the store of the dump does not contain them. [`Dump::rows`] reads them when they are
/// needed.
///
/// # Errors
/// Those of [`load`].
pub fn load_facts(
    files: &[PathBuf],
    complete: &[CompleteKind],
    sink: &mut (dyn FnMut(Update) + Send),
    progress: &mut dyn FnMut(u64),
) -> Result<Dump, DumpError> {
    relay(sink, |sink| {
        load_with(Loader::new(sink), files, complete, true, progress)
    })
}

/// Loads dumps. `leave_in_files` says whether blocks and handles stay in the files.
fn load_with(
    mut loader: Loader<'_>,
    files: &[PathBuf],
    complete: &[CompleteKind],
    leave_in_files: bool,
    progress: &mut dyn FnMut(u64),
) -> Result<Dump, DumpError> {
    let inputs = Input::all(files)?;
    let (groups, note) = Groups::choose(&inputs)?;
    loader.groups = groups;
    loader.notes.extend(note);
    reading::read(&mut loader, &inputs, leave_in_files, &|_| {}, progress)?;
    Ok(loader.finish(inputs, complete))
}

/// Builds a [`Dump`] from the objects of files or of a cluster.
pub struct Loader<'a> {
    sink: &'a mut (dyn FnMut(Update) + Send),
    store: MemStore,
    groups: Groups,
    bad: Vec<QuarantinedObject>,
    /// Messages for the user, one line each.
    pub notes: Notes,
    counts: BTreeMap<String, u64>,
    /// Number of objects of each kind that is not used.
    unused: BTreeMap<String, u64>,
    /// Kinds that were listed completely from a cluster.
    listed: BTreeSet<&'static str>,
    /// Kinds that a read of a cluster has left out on purpose.
    unread: BTreeSet<&'static str>,
    settings: Option<ControllerSettings>,
    coverage: Coverage,
    owners: Owners,
    /// Kinds of which the dump is known to have all objects, and known to lack some.
    complete: BTreeSet<&'static str>,
    partial: BTreeSet<&'static str>,
    /// See [`Dump::gaps`].
    gaps: BTreeSet<&'static str>,
    /// Labels of the namespaces.
    labels: BTreeMap<String, Labels>,
    requests: PodRequests,
    services: Services,
    /// Whether a block that was listed from a cluster has an address of a Service.
    pub needs_services: bool,
    /// Kinds with an object that could not be decoded and has no readable name.
    nameless: BTreeSet<String>,
    /// See [`Dump::partly_read`].
    partly_read: BTreeSet<(usize, usize)>,
    /// Blocks and handles that stay in the files.
    left: Option<RowsInFiles>,
    /// Hashes of the content read under each key.
    seen: HashMap<u64, u64>,
    copies: u64,
    cluster: Option<ClusterSeen>,
}

/// The cluster that a dump is of, and where it says so.
struct ClusterSeen {
    guid: String,
    place: String,
}

impl<'a> Loader<'a> {
    /// Creates a loader that passes the change of each object to `sink`.
    pub fn new(sink: &'a mut (dyn FnMut(Update) + Send)) -> Self {
        Self {
            sink,
            store: MemStore::new(),
            groups: Groups::default(),
            bad: Vec::new(),
            notes: Notes::default(),
            counts: BTreeMap::new(),
            unused: BTreeMap::new(),
            listed: BTreeSet::new(),
            unread: BTreeSet::new(),
            settings: None,
            coverage: Coverage::default(),
            owners: Owners::default(),
            complete: BTreeSet::new(),
            partial: BTreeSet::new(),
            gaps: BTreeSet::new(),
            labels: BTreeMap::new(),
            requests: PodRequests::default(),
            services: Services::default(),
            needs_services: false,
            nameless: BTreeSet::new(),
            partly_read: BTreeSet::new(),
            left: None,
            seen: HashMap::new(),
            copies: 0,
            cluster: None,
        }
    }
}

/// Problem of an object that a dump contains with different contents.
const TWICE: &str = "appears twice in the dump, with different content";

/// What was read before under the key of an object.
enum Before {
    Nothing,
    Same,
    Different,
}

impl Loader<'_> {
    /// Applies an object. Decoding takes an object apart, so `whole` returns it as it was.
    fn apply(
        &mut self,
        object: DecodedObject,
        place: &dyn Fn() -> String,
        whole: &dyn Fn() -> Map<String, Value>,
    ) -> Result<(), DumpError> {
        if let Some((kind, group)) = &object.row {
            let is_admitted = self.groups.admits(kind, *group).map_err(|why| {
                let object = Value::Object(whole());
                let name = object["metadata"]["name"].as_str().unwrap_or("?");
                DumpError::new(place(), format!("{kind}/{name} {why}"))
            })?;
            if !is_admitted {
                self.count_unused(kind, group.api_version());
                return Ok(());
            }
            self.count(kind);
            if kind == "ClusterInformation" {
                self.require_same_cluster(&whole().into(), place())?;
            }
        }
        let problem = (object.apply)(self);
        if let (Some((kind, _)), Some(problem)) = (&object.row, problem) {
            self.bad_row(kind, &whole().into(), &problem);
        }
        Ok(())
    }

    /// Refuses the information of a second cluster, whose pods would be compared with the
    /// addresses of the first.
    fn require_same_cluster(
        &mut self,
        information: &Value,
        place: String,
    ) -> Result<(), DumpError> {
        let guid = information["spec"]["clusterGUID"].as_str();
        let Some(guid) = guid.filter(|guid| !guid.is_empty()) else {
            return Ok(());
        };
        let first = self.cluster.get_or_insert_with(|| ClusterSeen {
            guid: guid.into(),
            place: place.clone(),
        });
        if first.guid == guid {
            return Ok(());
        }
        let why = format!(
            "the files are of two clusters: this one has the GUID {guid:?}, and that of {} has \
             {:?}; name the files of one cluster at a time",
            first.place, first.guid
        );
        Err(DumpError::new(place, why))
    }

    /// Counts an object of a kind that is not used. If a used kind has the same name in another API
    /// group, the object is counted with its `apiVersion`.
    fn count_unused(&mut self, kind: &str, version: &str) {
        let same = CORE.iter().any(|(_, used)| *used == kind)
            || [ApiGroup::V1, ApiGroup::V3]
                .iter()
                .any(|g| is_used(kind, *g));
        let name = if same {
            format!("{kind} of {version}")
        } else {
            kind.to_owned()
        };
        *self.unused.entry(name).or_default() += 1;
    }

    /// Records that a kind was listed completely, so that a missing object proves its absence.
    pub fn listed(&mut self, kind: &'static str) {
        self.listed.insert(kind);
    }

    /// Applies an object that is not a row.
    pub fn core(&mut self, core: &CoreObject) {
        (decode_core(core).apply)(self);
    }

    /// Applies a row that was not read from a file.
    pub fn row(
        &mut self,
        kind: &str,
        group: ApiGroup,
        object: Map<String, Value>,
    ) -> Result<(), DumpError> {
        self.needs_services |= ipam_objects::services::names_service(&object);
        let decoded = decode_row(kind, group, object.clone(), None);
        self.apply(decoded, &|| kind.to_owned(), &|| object.clone())
    }

    fn count(&mut self, kind: &str) {
        self.coverage.object(kind);
        match self.counts.get_mut(kind) {
            Some(count) => *count += 1,
            None => drop(self.counts.insert(kind.into(), 1)),
        }
    }

    /// Passes a change to the sink, if there is one.
    fn pass(&mut self, update: Option<Update>) {
        if let Some(update) = update {
            self.owners.record(&update);
            (self.sink)(update);
        }
    }

    /// Keeps what only nodes and namespaces are read for.
    fn record_labels(&mut self, kind: &str, name: &str, labels: Labels, opt_out: Option<OptOut>) {
        if kind == "Namespace" {
            self.labels.insert(name.into(), labels);
            (self.sink)(Update::Namespace(name.into(), true));
            return self.pass_opt_out(ResourceKind::Namespace, name.into(), opt_out);
        }
        // The release of affinities that a pool no longer selects reads the labels of the node.
        let node = Row {
            key: name.to_owned(),
            value: Node { labels },
            revision: Revision("dump".into()),
            uid: Uid(name.into()),
            extra: Extra::NONE,
        };
        self.store.put::<NodeKind>(node, false);
        self.pass_opt_out(ResourceKind::Node, name.into(), opt_out);
    }

    fn pass_opt_out(&mut self, watched: ResourceKind, name: String, opt_out: Option<OptOut>) {
        if opt_out.is_some() {
            self.pass(Some(Update::OptOut(watched, name, opt_out)));
        }
    }

    /// Passes an object to the sink. A second object with the same key and different content marks
    /// the object as one that cannot be decoded.
    fn pass_once(
        &mut self,
        (kind, namespace, name): (&str, &str, &str),
        (key, content): (u64, u64),
        update: Update,
    ) {
        match self.compare(key, content) {
            Before::Nothing => self.pass(Some(update)),
            Before::Same => {}
            Before::Different => {
                let object =
                    serde_json::json!({ "metadata": { "namespace": namespace, "name": name } });
                self.quarantine(kind, &object, &field_error("object", TWICE));
            }
        }
    }

    /// Compares an object with what was read before under its key. Both are given as hashes.
    fn compare(&mut self, key: u64, content: u64) -> Before {
        match self.seen.insert(key, content) {
            None => Before::Nothing,
            Some(before) if before == content => {
                self.copies += 1;
                Before::Same
            }
            Some(_) => Before::Different,
        }
    }

    /// Counts and quarantines an object that cannot be decoded.
    pub fn bad_core(&mut self, kind: &str, object: &Value, error: &FieldError) {
        self.count(kind);
        if kind == "Namespace" {
            add_undecodable_namespace(&mut self.requests);
        }
        self.quarantine(kind, object, error);
    }

    fn quarantine(&mut self, kind: &str, object: &Value, error: &FieldError) {
        let text = |field: &str| object["metadata"][field].as_str().map(str::to_owned);
        let namespace = text("namespace").unwrap_or_default();
        let name = text("name");
        // The opt-out of an object applies even if the rest of the object cannot be decoded.
        let opt_out = object.as_object().and_then(OptOut::read);
        match (kind, name.clone()) {
            ("Node", Some(name)) => self.pass_opt_out(ResourceKind::Node, name, opt_out),
            ("Namespace", Some(name)) => self.pass_opt_out(ResourceKind::Namespace, name, opt_out),
            _ => {}
        }
        let update = match (kind, name) {
            ("Pod", Some(name)) => Some(Update::Pod(namespace, name, Lookup::Unsure)),
            ("Node", Some(name)) => {
                self.store.take::<NodeKind>(&name);
                Some(Update::Node(name, Lookup::Unsure))
            }
            ("VirtualMachine", Some(name)) => Some(Update::Vm(namespace, name, Lookup::Unsure)),
            ("VirtualMachineInstance", Some(name)) => {
                Some(Update::Vmi(namespace, name, Lookup::Unsure))
            }
            ("Pod" | "Node" | "VirtualMachine" | "VirtualMachineInstance", None) => {
                self.nameless.insert(kind.into());
                None
            }
            _ => return,
        };
        self.bad.push(QuarantinedObject::new(kind, object, error));
        self.pass(update);
    }

    fn bad_row(&mut self, kind: &str, object: &Value, error: &FieldError) {
        self.bad.push(QuarantinedObject::new(kind, object, error));
        match kind {
            "ClusterInformation" => (self.sink)(Update::Cluster(Err(error.to_string()))),
            "IPAMConfig" | "IPAMConfiguration" => {
                (self.sink)(Update::Config(Err(error.to_string())))
            }
            _ => {}
        }
    }

    /// Adds notes on repeated objects and on kinds that are not used.
    fn note_ignored_objects(&mut self) {
        if self.copies > 0 {
            let copies = quantity(self.copies, "object appears", "objects appear");
            self.notes.push(format!(
                "{copies} more than once in the dump, with the same content"
            ));
        }
        if !self.unused.is_empty() {
            let kinds = self.unused.iter().map(|(kind, n)| format!("{kind} ({n})"));
            let kinds = Vec::from_iter(kinds).join(", ");
            self.notes.push(format!("ignored objects: {kinds}"));
        }
    }

    /// Returns the dump. `complete` has the kinds of which the user says that no object is missing.
    pub fn finish(mut self, inputs: Vec<Input>, complete: &[CompleteKind]) -> Dump {
        let inputs = Arc::<[Input]>::from(inputs);
        let left = self.left.take().map(Arc::new);
        let rows = DumpRows::new(
            self.store.clone(),
            left.clone().map(|left| (inputs.clone(), left)),
            self.groups.group().unwrap_or(ApiGroup::V1),
        );
        self.settle_kinds(complete);
        let mut completeness = self.completeness();
        if let Err(e) = self.doubt_owners(&completeness, &rows) {
            self.notes.push(format!("missing owners are unknown: {e}"));
            completeness = Completeness::default();
        }
        let missing = self.missing();
        let mark = self.mark();
        self.note_opt_outs();
        let handles = if concerns_handles(&self.bad) {
            self.store.rows::<HandleKind>()
        } else {
            Vec::new()
        };
        let mut holds = holds(&self.bad, (!handles.is_empty()).then_some(&handles));
        // A departed node may have addresses in use in a block that the dump lacks.
        holds.all_nodes |= self.partial.contains("IPAMBlock");
        holds.unknown_pools |= self.partial.contains("IPPool");
        (self.sink)(Update::Completeness(completeness.clone()));
        (self.sink)(Update::Quarantine(holds.clone()));
        self.note_ignored_objects();
        let services = self.take_services();
        self.counts.extend(self.unused);
        let mut dump = Dump {
            services,
            store: self.store,
            group: self.groups.group(),
            bad: self.bad.into_iter().map(|b| b.what).collect(),
            holds,
            missing,
            completeness,
            settings: self.settings,
            namespaces: self.labels,
            requests: self.requests,
            notes: self.notes.texts,
            note_topics: self.notes.topics,
            counts: self.counts,
            inputs,
            partly_read: self.partly_read,
            left,
            packed: None,
            latest: None,
            complete: self.complete,
            gaps: self.gaps,
            mark,
            collection: self.coverage.collection,
        };
        let calico = dump.capabilities();
        restrict_requests(&mut dump.requests, &calico);
        dump
    }
}

/// Kinds other than rows that are used, as `apiVersion` and `kind`.
const CORE: [(&str, &str); 5] = [
    ("v1", "Pod"),
    ("v1", "Node"),
    ("v1", "Namespace"),
    ("kubevirt.io/v1", "VirtualMachine"),
    ("kubevirt.io/v1", "VirtualMachineInstance"),
];

#[cfg(test)]
mod tests {
    use super::*;

    /// The text is decoded in several parts at the same time, and split further meanwhile.
    #[test]
    fn the_first_error_of_a_file_is_reported() {
        let note = "x".repeat(1000);
        let pods: String = (0..2000)
            .map(|n| {
                format!("- {{apiVersion: v1, kind: Pod, metadata: {{name: p{n}, x: {note}}}}}\n")
            })
            .collect();
        let file = tempfile::NamedTempFile::new().expect("a file");
        let read = |text: String| {
            std::fs::write(file.path(), text).expect("written");
            let mut counted = 0;
            let loaded = load(&[file.path().into()], &[], &mut |_| {}, &mut |n| {
                counted = n
            });
            let name = file.path().display().to_string();
            let done = loaded.map(|dump| dump.counts.get("Pod").copied());
            (done.map_err(|e| e.to_string().replace(&name, "f")), counted)
        };
        let (done, counted) = read(format!("items:\n{pods}kind: List\n"));
        assert_eq!((done, counted), (Ok(Some(2000)), 2000));
        // The list has no kind, which is noticed at its end.
        let broken = "- {a: [}\n";
        for (text, line) in [
            (format!("items:\n{pods}{broken}{pods}{broken}{pods}"), 2002),
            (format!("items:\n{broken}{pods}"), 2),
            (format!("items:\n{pods}{broken}"), 2002),
        ] {
            let (done, counted) = read(text);
            let error = done.expect_err("refused");
            assert!(error.starts_with(&format!("f:{line}: ")), "{error}");
            assert_eq!(counted, line - 2);
        }
        let error = read(format!("items:\n{pods}")).0.expect_err("refused");
        assert!(error.contains("truncated"), "{error}");
    }
}
