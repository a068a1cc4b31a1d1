//! Decoding of the events of one kind into updates of a cache.

use std::collections::{BTreeMap, BTreeSet};

use ipam::store::RowEvent;
use ipam_accounting::facts::Lookup;
use ipam_objects::bad::QuarantinedObject;
use ipam_objects::facts::{CoreObject, stray_keys_of_object};
use ipam_objects::group::ApiGroup;
use ipam_objects::opt_out::{OptOut, StrayKey, stray_keys_of_pool};
use ipam_objects::resources::place;
use ipam_objects::update::{
    ControllerSettings, ResourceKind, SyncState, Update, stray_keys_update,
};
use ipam_objects::wire::{FieldError, Wire, decode_item, field_error};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use crate::feed::FeedEvent;
use crate::object::{Content, Name, Shape, fields};

const LOG_TARGET: &str = "ipam_datastore::live::kinds";

/// Name of the only object of a singleton kind.
const SINGLETON: &str = "default";

/// A decoded event of a kind.
#[derive(Debug)]
pub(crate) enum DecodedEvent {
    /// A change for the cache.
    Update(Update),
    /// The synchronisation state of the kind.
    Sync(ResourceKind, SyncState),
    /// An object cannot be decoded; `None` if it can be decoded again or was deleted.
    Bad(ResourceKind, Name, Option<Box<QuarantinedObject>>),
    /// All cached state is invalid, for the given reason.
    Invalidated(String),
}

/// Returns how much of the objects of a kind is decoded.
pub fn shape(watched: ResourceKind) -> Shape {
    match watched {
        ResourceKind::Pod
        | ResourceKind::Node
        | ResourceKind::Namespace
        | ResourceKind::Vm
        | ResourceKind::Vmi => Shape::Core,
        _ => Shape::Row,
    }
}

/// Converts the events of one kind into updates.
pub(crate) struct Decoder {
    watched: ResourceKind,
    kind: &'static str,
    objects: Box<dyn Objects>,
    bad: BTreeSet<Name>,
    /// Objects without their [`main_field`].
    incomplete: BTreeSet<Name>,
    /// Current opt-out annotations by object.
    opted: BTreeMap<Name, OptOut>,
    /// Objects with keys that only look like an opt-out.
    stray: BTreeSet<Name>,
}

/// Maximum number of objects per kind that are logged individually when they cannot be decoded. An
/// audit reports all of them.
const LOGGED_OBJECTS: usize = 20;

/// Converts the objects of one kind into updates.
trait Objects: Send {
    /// Handles an added or changed row with these fields.
    fn put(
        &mut self,
        name: &Name,
        fields: Map<String, Value>,
        out: &mut Vec<Update>,
    ) -> Result<(), FieldError>;
    /// Handles an added or changed pod, node, namespace, VM or VM instance.
    fn put_core(&mut self, _: &Name, _: &CoreObject, _: &mut Vec<Update>) {}
    /// Handles an object that was deleted or, if `why` is given, cannot be decoded.
    fn gone(&mut self, name: &Name, why: Option<&FieldError>, out: &mut Vec<Update>);
}

impl Decoder {
    pub(crate) fn new(watched: ResourceKind, group: ApiGroup) -> Self {
        fn rows<K: Wire>(group: ApiGroup, update: fn(RowEvent<K>) -> Update) -> Box<dyn Objects> {
            Box::new(Rows {
                group,
                keys: BTreeMap::new(),
                update,
            })
        }
        let objects: Box<dyn Objects> = match watched {
            ResourceKind::Block => rows(group, Update::Block),
            ResourceKind::Affinity => rows(group, Update::Affinity),
            ResourceKind::Pool => rows(group, Update::Pool),
            ResourceKind::Reservation => rows(group, Update::Reservation),
            ResourceKind::Config => Box::new(Single {
                group,
                update: Update::Config,
            }),
            ResourceKind::Cluster => Box::new(Single {
                group,
                update: Update::Cluster,
            }),
            ResourceKind::Settings => Box::new(Controllers),
            ResourceKind::Namespace => Box::new(Named),
            ResourceKind::Pod | ResourceKind::Node | ResourceKind::Vm | ResourceKind::Vmi => {
                Box::new(Core(watched))
            }
        };
        Self {
            watched,
            kind: place(watched, group).0,
            objects,
            bad: BTreeSet::new(),
            incomplete: BTreeSet::new(),
            opted: BTreeMap::new(),
            stray: BTreeSet::new(),
        }
    }

    /// Returns the names of the objects that cannot be decoded or lack their [`main_field`].
    pub(crate) fn doubtful(&self) -> impl Iterator<Item = &Name> {
        self.bad.union(&self.incomplete)
    }

    pub(crate) fn decode(&mut self, event: FeedEvent) -> Vec<DecodedEvent> {
        match event {
            FeedEvent::Put(name, content) => self.put(name, content),
            FeedEvent::Gone(name) => {
                self.incomplete.remove(&name);
                let mut updates = Vec::new();
                self.objects.gone(&name, None, &mut updates);
                updates.extend(self.opt_out(&name, None));
                updates.extend(self.stray_keys(&name, Vec::new()));
                self.end_quarantine(name, updates)
            }
            FeedEvent::Synced => {
                if !self.bad.is_empty() {
                    tracing::warn!(
                        target: LOG_TARGET,
                        kind = self.kind,
                        objects = self.bad.len(),
                        "some objects cannot be decoded"
                    );
                }
                vec![DecodedEvent::Sync(self.watched, SyncState::Full)]
            }
            FeedEvent::NotServed => vec![DecodedEvent::Sync(self.watched, SyncState::NotServed)],
            FeedEvent::NotSynced(why) => {
                vec![DecodedEvent::Sync(self.watched, SyncState::NotSynced(why))]
            }
            FeedEvent::WentBack => vec![DecodedEvent::Invalidated(format!(
                "the resource version of {} has decreased: etcd was probably restored from a \
                 backup",
                self.watched
            ))],
        }
    }

    /// Converts an added or changed object.
    fn put(&mut self, name: Name, content: Content) -> Vec<DecodedEvent> {
        match content {
            Content::Core(core) => self.put_core(name, &core),
            Content::Row(object, text) => self.put_row(name, object, &text),
            Content::Unclear(object, why) => {
                let error = field_error("object", why);
                self.quarantine(name, object, &error, Vec::new())
            }
        }
    }

    fn put_core(&mut self, name: Name, core: &CoreObject) -> Vec<DecodedEvent> {
        let mut updates = Vec::new();
        updates.extend(self.opt_out(&name, core.opt_out()));
        self.objects.put_core(&name, core, &mut updates);
        let can_opt_out = matches!(self.watched, ResourceKind::Node | ResourceKind::Namespace);
        updates.extend(self.stray_keys(&name, stray_keys_of_object(core, can_opt_out)));
        self.end_quarantine(name, updates)
    }

    fn put_row(
        &mut self,
        name: Name,
        object: Map<String, Value>,
        text: &RawValue,
    ) -> Vec<DecodedEvent> {
        let mut updates = Vec::new();
        self.note_completeness(&name, &object);
        let opt_out = OptOut::read(&object);
        if self.watched == ResourceKind::Pool {
            updates.extend(self.stray_keys(&name, stray_keys_of_pool(&object)));
        }
        if let Err(error) = self.objects.put(&name, object, &mut updates) {
            // The attempt has consumed the fields, which came from this text.
            let object = fields(text).unwrap_or_default();
            return self.quarantine(name, object, &error, updates);
        }
        updates.extend(self.opt_out(&name, opt_out));
        self.end_quarantine(name, updates)
    }

    /// Returns the quarantine of an object that cannot be decoded, and only then the `updates` so
    /// far and its removal.
    fn quarantine(
        &mut self,
        name: Name,
        object: Map<String, Value>,
        error: &FieldError,
        mut updates: Vec<Update>,
    ) -> Vec<DecodedEvent> {
        if self.bad.len() < LOGGED_OBJECTS && !self.bad.contains(&name) {
            tracing::warn!(target: LOG_TARGET, kind = self.kind, name = %name.1, error = %error,
                "object cannot be decoded");
        }
        // The previous value remains valid unless the readable part forbids releases.
        if let Some(opt_out) = OptOut::read(&object).filter(OptOut::holds) {
            updates.extend(self.opt_out(&name, Some(opt_out)));
        }
        self.objects.gone(&name, Some(error), &mut updates);
        self.bad.insert(name.clone());
        let quarantined = QuarantinedObject::new(self.kind, &Value::Object(object), error);
        let mut events = vec![DecodedEvent::Bad(
            self.watched,
            name,
            Some(Box::new(quarantined)),
        )];
        events.extend(updates.into_iter().map(DecodedEvent::Update));
        events
    }

    /// Returns the `updates` of an object, and only then the end of its quarantine, if it had one.
    fn end_quarantine(&mut self, name: Name, updates: Vec<Update>) -> Vec<DecodedEvent> {
        let mut events: Vec<_> = updates.into_iter().map(DecodedEvent::Update).collect();
        if self.bad.remove(&name) {
            events.push(DecodedEvent::Bad(self.watched, name, None));
        }
        events
    }

    fn note_completeness(&mut self, name: &Name, object: &Map<String, Value>) {
        let is_missing =
            |field: &&str| object.get("spec").is_none_or(|spec| spec[*field].is_null());
        let Some(field) = main_field(self.watched).filter(is_missing) else {
            self.incomplete.remove(name);
            return;
        };
        if self.incomplete.insert(name.clone()) {
            tracing::info!(target: LOG_TARGET, kind = self.kind, name = %name.1, field, "object lacks a field and will be read again");
        }
    }

    /// Returns an update if the opt-out annotation has changed. Nodes are updated with every
    /// heartbeat, which would repeat the same value.
    fn opt_out(&mut self, name: &Name, opt_out: Option<OptOut>) -> Option<Update> {
        if !matches!(
            self.watched,
            ResourceKind::Pool | ResourceKind::Node | ResourceKind::Namespace
        ) || self.opted.get(name) == opt_out.as_ref()
        {
            return None;
        }
        match &opt_out {
            Some(opt_out) => drop(self.opted.insert(name.clone(), opt_out.clone())),
            None => drop(self.opted.remove(name)),
        }
        Some(Update::OptOut(self.watched, name.1.clone(), opt_out))
    }

    /// Returns an update if the object has or had stray keys.
    fn stray_keys(&mut self, name: &Name, keys: Vec<StrayKey>) -> Option<Update> {
        if !keys.is_empty() {
            self.stray.insert(name.clone());
        } else if !self.stray.remove(name) {
            return None;
        }
        Some(stray_keys_update(self.watched, &name.0, &name.1, keys))
    }
}

/// Returns a field of `spec` that hardly any object lacks, for the kinds that can be decoded without
/// any field. An object without this field may have been converted wrongly.
fn main_field(kind: ResourceKind) -> Option<&'static str> {
    match kind {
        ResourceKind::Config => Some("autoAllocateBlocks"),
        ResourceKind::Cluster => Some("datastoreReady"),
        ResourceKind::Settings => Some("controllers"),
        ResourceKind::Reservation => Some("reservedCIDRs"),
        _ => None,
    }
}

/// Converts rows. Their keys are remembered by object name to report deletions.
struct Rows<K: Wire> {
    group: ApiGroup,
    keys: BTreeMap<Name, K::Key>,
    update: fn(RowEvent<K>) -> Update,
}

impl<K: Wire> Objects for Rows<K> {
    fn put(
        &mut self,
        name: &Name,
        fields: Map<String, Value>,
        out: &mut Vec<Update>,
    ) -> Result<(), FieldError> {
        let decoded = decode_item::<K>(fields, self.group)?;
        // A half-deleted row counts as deleted. An object may also have been replaced by one with
        // the same name and another key.
        if decoded.half_deleted
            || self
                .keys
                .get(name)
                .is_some_and(|key| *key != decoded.row.key)
        {
            self.gone(name, None, out);
        }
        if !decoded.half_deleted {
            self.keys.insert(name.clone(), decoded.row.key.clone());
            out.push((self.update)(RowEvent::Put(decoded.row)));
        }
        Ok(())
    }

    fn gone(&mut self, name: &Name, _: Option<&FieldError>, out: &mut Vec<Update>) {
        out.extend(
            self.keys
                .remove(name)
                .map(|key| (self.update)(RowEvent::Gone(key))),
        );
    }
}

/// Converts the object of a singleton kind.
struct Single<K: Wire> {
    group: ApiGroup,
    /// A variant of [`Update`], which has an error as its text.
    update: fn(Result<RowEvent<K>, String>) -> Update,
}

impl<K: Wire<Key = ()>> Objects for Single<K> {
    fn put(
        &mut self,
        name: &Name,
        fields: Map<String, Value>,
        out: &mut Vec<Update>,
    ) -> Result<(), FieldError> {
        if name.1 == SINGLETON {
            out.push((self.update)(Ok(RowEvent::Put(
                decode_item::<K>(fields, self.group)?.row,
            ))));
        }
        Ok(())
    }

    fn gone(&mut self, name: &Name, why: Option<&FieldError>, out: &mut Vec<Update>) {
        if name.1 == SINGLETON {
            out.push((self.update)(
                why.map_or(Ok(RowEvent::Gone(())), |e| Err(e.to_string())),
            ));
        }
    }
}

/// Converts the configuration of Calico's kube-controllers.
struct Controllers;

impl Objects for Controllers {
    fn put(
        &mut self,
        name: &Name,
        fields: Map<String, Value>,
        out: &mut Vec<Update>,
    ) -> Result<(), FieldError> {
        if name.1 == SINGLETON {
            let (settings, note) = ControllerSettings::read(&fields);
            if let Some(note) = note {
                tracing::warn!(target: LOG_TARGET, "{note}");
            }
            out.push(Update::Settings(Some(settings)));
        }
        Ok(())
    }

    fn gone(&mut self, name: &Name, _: Option<&FieldError>, out: &mut Vec<Update>) {
        if name.1 == SINGLETON {
            out.push(Update::Settings(None));
        }
    }
}

/// Ignores all fields except the metadata.
struct Named;

impl Objects for Named {
    fn put(
        &mut self,
        _: &Name,
        _: Map<String, Value>,
        _: &mut Vec<Update>,
    ) -> Result<(), FieldError> {
        Ok(())
    }

    fn put_core(&mut self, name: &Name, _: &CoreObject, out: &mut Vec<Update>) {
        out.push(Update::Namespace(name.1.clone(), true));
    }

    fn gone(&mut self, name: &Name, why: Option<&FieldError>, out: &mut Vec<Update>) {
        out.push(Update::Namespace(name.1.clone(), why.is_some()));
    }
}

/// Converts pods, nodes, VMs and VM instances.
struct Core(ResourceKind);

impl Core {
    fn update(&self, (namespace, name): &Name, seen: Lookup<&CoreObject>) -> Option<Update> {
        let namespace = namespace.clone();
        let name = name.clone();
        Some(match self.0 {
            ResourceKind::Pod => Update::Pod(namespace, name, seen.map(CoreObject::pod)),
            ResourceKind::Node => Update::Node(name, seen.map(CoreObject::node)),
            ResourceKind::Vm => Update::Vm(namespace, name, seen.map(|_| ())),
            ResourceKind::Vmi => Update::Vmi(namespace, name, seen.map(CoreObject::vmi)),
            _ => return None,
        })
    }
}

impl Objects for Core {
    fn put(
        &mut self,
        _: &Name,
        _: Map<String, Value>,
        _: &mut Vec<Update>,
    ) -> Result<(), FieldError> {
        Ok(())
    }

    fn put_core(&mut self, name: &Name, core: &CoreObject, out: &mut Vec<Update>) {
        out.extend(self.update(name, Lookup::Seen(core)));
    }

    fn gone(&mut self, name: &Name, why: Option<&FieldError>, out: &mut Vec<Update>) {
        out.extend(self.update(
            name,
            if why.is_some() {
                Lookup::Unsure
            } else {
                Lookup::Absent
            },
        ));
    }
}

#[cfg(test)]
mod tests;
