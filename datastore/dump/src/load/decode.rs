//! Decoding of the objects of a dump. An object is decoded without knowledge of the others, so that
//! several threads can share the work.

use std::borrow::Cow;
use std::hash::Hash;
use std::sync::LazyLock;

use ipam::mem::StoredKind;
use ipam::model::{
    AffinityKind, BlockKind, ClusterKind, ConfigKind, HandleKind, PoolKind, ReservationKind,
};
use ipam::store::RowEvent;
use ipam_accounting::facts::Lookup;
use ipam_objects::facts::{CoreObject, NETWORKS, stray_keys_of_object};
use ipam_objects::group::ApiGroup;
use ipam_objects::networks::{Networks, may_configure};
use ipam_objects::opt_out::{OptOut, stray_keys_of_pool};
use ipam_objects::pod_events::{is_start_event, mentions_start_event};
use ipam_objects::requests::{
    Requester, add_networks, add_requester, add_start_event, add_template,
};
use ipam_objects::resources::of_kind;
use ipam_objects::services;
use ipam_objects::update::{ControllerSettings, ResourceKind, Update, stray_keys_update};
use ipam_objects::wire::{Decoded, FieldError, Wire, WireObject, decode, decode_from, field_error};
use ipam_objects::workloads::{POD_TEMPLATE, has_template, read_template};
use memchr::memmem::Finder;
use serde_json::{Map, Value};
use smallvec::{SmallVec, smallvec};

use super::{Before, CORE, Loader, TWICE};
use crate::batch::{Batch, BatchedText};
use crate::groups::is_used;
use crate::input::error::{InputError, InputErrorKind};
use crate::input::parse::typed;
use crate::input::piece::{Head, TextFormat};
use crate::objects::{Contents, contents, error_kind_of_non_object, hash};
use crate::places::Place;
use crate::rows::{lean_row, row_hash};
use crate::source::Input;

const NO_KIND: &str = "this is not a Kubernetes object: kind or apiVersion is missing";

/// Applies a decoded object to a loader. Returns why the object cannot be used, if that is so.
type Apply = Box<dyn FnOnce(&mut Loader<'_>) -> Option<FieldError> + Send>;

/// The name of a kind. Those of the numerous objects need no memory of their own.
pub(super) type KindName = Cow<'static, str>;

/// A decoded object.
pub(super) struct DecodedObject {
    /// Kind and API group, if the object is a row that is used.
    pub row: Option<(KindName, ApiGroup)>,
    pub apply: Apply,
}

impl DecodedObject {
    /// Returns an object that is not a row, or not used.
    fn other(apply: impl FnOnce(&mut Loader<'_>) + Send + 'static) -> Self {
        Self {
            row: None,
            apply: Box::new(|loader| {
                apply(loader);
                None
            }),
        }
    }
}

/// The objects and lists in a text, each with its kind, which is `List` for every list.
pub(super) type DecodedText = SmallVec<[Result<(KindName, DecodedObject), InputError>; 1]>;

/// Decodes the texts of a batch. `leave_in_files` says whether blocks and handles stay in the files.
pub(super) fn decode_batch(
    batch: &Batch,
    inputs: &[Input],
    leave_in_files: bool,
) -> Vec<DecodedText> {
    let decode = |(text, at): (&str, &BatchedText)| {
        let place = &at.place;
        decode_text(
            text,
            place.source.form,
            &|| at.head(inputs),
            leave_in_files.then_some(place),
        )
    };
    batch.texts().map(decode).collect()
}

fn decode_text(
    text: &str,
    form: TextFormat,
    head: &dyn Fn() -> Result<Head, InputError>,
    leave_in_files: Option<&Place>,
) -> DecodedText {
    let may_be_row = names_group(text);
    if may_be_row
        && let Some(place) = leave_in_files
        && let Some(row) = usual_row::<HandleKind>(text, place, |_| None)
            .or_else(|| usual_row::<BlockKind>(text, place, block_update))
    {
        return smallvec![Ok(row)];
    }
    if !may_be_row && let Some(core) = core_object(text, form, head) {
        let kind = match used_kind(&core) {
            Some(kind) => kind.into(),
            None => core.kind.clone().unwrap_or_default().into(),
        };
        return smallvec![Ok((kind, decode_core(&core)))];
    }
    let Contents { objects, lists } = match contents(text, form, head) {
        Ok(contents) => contents,
        Err(error) => return smallvec![Err(error)],
    };
    let objects = objects.into_iter().map(|object| {
        let Head { kind, api_version } = Head::from_fields(&object);
        let Some((kind, _)) = kind.zip(api_version) else {
            let object = Value::Object(object);
            let why = NO_KIND.to_owned() + wrapping_of(&object);
            return Err(InputError::new(error_kind_of_non_object(&object), 1, why));
        };
        Ok((kind.into(), decode_object(object, leave_in_files)?))
    });
    let lists = lists.into_iter().map(|list| {
        let kind = if list.head.kind.is_some() { "List" } else { "" };
        Ok((
            kind.into(),
            DecodedObject::other(|loader| loader.coverage.list(list)),
        ))
    });
    objects.chain(lists).collect()
}

/// Returns whether a text has the name of an API group of Calico, as that of a row does.
fn names_group(text: &str) -> bool {
    const START: &str = "projectcalico.org/v";
    static FINDER: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new(START));
    let text = text.as_bytes();
    let mut places = FINDER.find_iter(text);
    places.any(|at| matches!(text.get(at + START.len()), Some(b'1' | b'3')))
}

/// Decodes a text directly if it is a usual row of a kind that stays in the files.
fn usual_row<K: Wire<Value: Hash> + StoredKind>(
    text: &str,
    place: &Place,
    update: ToUpdate<K>,
) -> Option<(KindName, DecodedObject)> {
    if !text.contains(K::NAME) {
        return None;
    }
    let (group, row) = lean_row::<K>(text, place.source.form, None)?;
    let decoded = Decoded {
        row,
        half_deleted: false,
    };
    let object = DecodedObject {
        row: Some((K::NAME.into(), group)),
        apply: leave(decoded, place, update),
    };
    Some((K::NAME.into(), object))
}

/// Returns the end of the error for a value without a kind: what has written it, and the remedy.
fn wrapping_of(value: &Value) -> &'static str {
    if value["type"].is_string() && value["object"].is_object() {
        "; it is an event of a watch: list the objects without --watch"
    } else if value["resources"].is_array() {
        "; it is a result of Ansible: pass it through `jq .resources`"
    } else if value.get("api_version").is_some() {
        "; its fields have the names of the Python client: save the objects with \
         sanitize_for_serialization, or with kubectl"
    } else {
        ""
    }
}

/// Decodes a text directly into the fields that are used, if its object is not a row. Most objects
/// of a dump are pods.
fn core_object(
    text: &str,
    form: TextFormat,
    head: &dyn Fn() -> Result<Head, InputError>,
) -> Option<CoreObject> {
    let mut core = typed::<CoreObject>(text, form)?;
    if core.kind.is_none()
        && let Ok(head) = head()
        && let Some((kind, version)) = head.item_type()
    {
        core.kind = Some(kind.into());
        core.api_version.get_or_insert_with(|| version.into());
    }
    let is_row = ApiGroup::of(core.api_version.as_deref()?).is_some();
    let is_list = core.kind.as_deref()?.ends_with("List");
    let is_service = core.kind.as_deref() == Some(services::KIND);
    let name = core.metadata.as_ref().and_then(|m| m.name.as_deref());
    let may_request = has_template(core.kind.as_deref()?)
        && (text.contains("cni.projectcalico.org") || text.contains(NETWORKS))
        || may_configure(core.kind.as_deref()?, name.unwrap_or_default());
    let is_of_start = core.kind.as_deref() == Some("Event") && mentions_start_event(text);
    (!is_row && !is_list && !is_service && !may_request && !is_of_start).then_some(core)
}

fn decode_object(
    object: Map<String, Value>,
    leave_in_files: Option<&Place>,
) -> Result<DecodedObject, InputError> {
    if let Some(networks) = Networks::from_object(&object) {
        return Ok(DecodedObject::other(move |loader| {
            add_networks(&mut loader.requests, networks)
        }));
    }
    if is_start_event(&object) {
        return Ok(DecodedObject::other(move |loader| {
            add_start_event(&mut loader.requests, object)
        }));
    }
    let Some(template) = read_template(&object) else {
        return decode_by_kind(object, leave_in_files);
    };
    let kind = object.get("kind").and_then(Value::as_str);
    let is_collected = kind == Some(POD_TEMPLATE);
    // A virtual machine is also an owner of addresses.
    let is_owner = kind == Some("VirtualMachine");
    let owner = is_owner.then(|| decode_by_kind(object, leave_in_files));
    let owner = owner.transpose()?;
    Ok(DecodedObject::other(move |loader| {
        add_template(&mut loader.requests, template);
        if is_collected {
            loader.count(POD_TEMPLATE);
        }
        if let Some(owner) = owner {
            (owner.apply)(loader);
        }
    }))
}

fn decode_by_kind(
    object: Map<String, Value>,
    leave_in_files: Option<&Place>,
) -> Result<DecodedObject, InputError> {
    let text_field = |field: &str| object.get(field).and_then(Value::as_str).map(str::to_owned);
    let (Some(kind), Some(version)) = (text_field("kind"), text_field("apiVersion")) else {
        return Err(InputError::new(InputErrorKind::ObjectsLost, 1, NO_KIND));
    };
    Ok(match ApiGroup::of(&version) {
        Some(group) => decode_row(&kind, group, object, leave_in_files),
        None if version == "v1" && kind == services::KIND => {
            DecodedObject::other(move |loader| loader.service(&object.into()))
        }
        None if !CORE.contains(&(version.as_str(), kind.as_str())) => {
            DecodedObject::other(move |loader| loader.count_unused(&kind, &version))
        }
        None => match serde_json::from_value::<CoreObject>(Value::Object(object.clone())) {
            Ok(core) => decode_core(&core),
            Err(e) => {
                let error = field_error("object", e.to_string());
                DecodedObject::other(move |loader| loader.bad_core(&kind, &object.into(), &error))
            }
        },
    })
}

/// Returns the kind of an object that is not a row, if that kind is used.
fn used_kind(core: &CoreObject) -> Option<&'static str> {
    let stated = (core.api_version.as_deref()?, core.kind.as_deref()?);
    let (_, kind) = CORE.into_iter().find(|used| *used == stated)?;
    Some(kind)
}

/// Extracts what is used of an object that is not a row.
pub(super) fn decode_core(core: &CoreObject) -> DecodedObject {
    let Some(kind) = used_kind(core) else {
        let kind = core.kind.clone().unwrap_or_default();
        let version = core.api_version.clone().unwrap_or_default();
        return DecodedObject::other(move |loader| loader.count_unused(&kind, &version));
    };
    let metadata = core.metadata.as_ref();
    let Some(name) = metadata.and_then(|m| m.name.clone()) else {
        let error = field_error("metadata.name", "is missing");
        return DecodedObject::other(move |loader| loader.bad_core(kind, &Value::Null, &error));
    };
    let about_node =
        matches!(kind, "Node" | "Namespace").then(|| (core.node_labels(), core.opt_out()));
    let namespace = match metadata {
        Some(metadata) if kind != "Node" => metadata.namespace.clone().unwrap_or_default(),
        _ => String::new(),
    };
    let facts = facts(core, kind, &namespace, &name);
    let requester = match &facts {
        Some((_, Update::Pod(_, _, Lookup::Seen(pod)))) => Requester::of_pod(core, pod),
        _ => (kind == "Namespace").then(|| Requester::of_namespace(core)),
    };
    let key = hash(&(kind, &namespace, &name));
    let stray = stray_keys_of_object(core, about_node.is_some());
    let stray = Some(stray).filter(|keys| !keys.is_empty());
    let stray =
        stray.and_then(|keys| Some(stray_keys_update(of_kind(kind)?, &namespace, &name, keys)));
    DecodedObject::other(move |loader| {
        loader.count(kind);
        loader.pass(stray);
        if let Some(requester) = requester {
            add_requester(&mut loader.requests, &namespace, &name, requester);
        }
        if let Some((labels, opt_out)) = about_node {
            loader.record_labels(kind, &name, labels, opt_out);
        }
        if let Some((content, update)) = facts {
            loader.pass_once((kind, &namespace, &name), (key, content), update);
        }
    })
}

/// Extracts the facts of an object, with their hash. There are none of a namespace.
fn facts(core: &CoreObject, kind: &str, namespace: &str, name: &str) -> Option<(u64, Update)> {
    let namespace = namespace.to_owned();
    let name = name.to_owned();
    Some(match kind {
        "Pod" => {
            let facts = core.pod();
            let content = hash(&facts);
            (content, Update::Pod(namespace, name, Lookup::Seen(facts)))
        }
        "Node" => {
            let facts = core.node();
            (hash(&facts), Update::Node(name, Lookup::Seen(facts)))
        }
        "VirtualMachine" => (0, Update::Vm(namespace, name, Lookup::Seen(()))),
        "VirtualMachineInstance" => {
            let facts = core.vmi();
            let content = hash(&facts);
            (content, Update::Vmi(namespace, name, Lookup::Seen(facts)))
        }
        _ => return None,
    })
}

/// Decodes a row. `leave_in_files` is its place, if blocks and handles stay in the files.
pub(super) fn decode_row(
    kind: &str,
    group: ApiGroup,
    object: Map<String, Value>,
    leave_in_files: Option<&Place>,
) -> DecodedObject {
    let kind = kind.to_owned();
    if !is_used(&kind, group) {
        return DecodedObject::other(move |loader| loader.count_unused(&kind, group.api_version()));
    }
    let row = RawRow { group, object };
    let apply: Apply = match kind.as_str() {
        "IPAMBlock" => put_or_leave::<BlockKind>(row, leave_in_files, block_update),
        "BlockAffinity" => put::<AffinityKind>(row, |e| Some(Update::Affinity(e))),
        "IPAMHandle" => put_or_leave::<HandleKind>(row, leave_in_files, |_| None),
        "IPPool" => {
            let name = row.object.get("metadata").and_then(|m| m["name"].as_str());
            let opt_out = name.map(|name| (name.to_owned(), OptOut::read(&row.object)));
            let stray = stray_keys_of_pool(&row.object);
            let put = put::<PoolKind>(row, |e| Some(Update::Pool(e)));
            Box::new(|loader| {
                if let Some((name, opt_out)) = opt_out {
                    if !stray.is_empty() {
                        (loader.sink)(Update::StrayKeys(ResourceKind::Pool, name.clone(), stray));
                    }
                    loader.pass_opt_out(ResourceKind::Pool, name, opt_out);
                }
                put(loader)
            })
        }
        "IPReservation" => put::<ReservationKind>(row, |e| Some(Update::Reservation(e))),
        "IPAMConfig" | "IPAMConfiguration" => {
            put::<ConfigKind>(row, |e| Some(Update::Config(Ok(e))))
        }
        "ClusterInformation" => put::<ClusterKind>(row, |e| Some(Update::Cluster(Ok(e)))),
        "KubeControllersConfiguration" => {
            let (settings, note) = ControllerSettings::read(&row.object);
            Box::new(move |loader| {
                loader.notes.extend(note);
                loader.settings = Some(settings);
                (loader.sink)(Update::Settings(Some(settings)));
                None
            })
        }
        _ => Box::new(|_| None),
    };
    DecodedObject {
        row: Some((kind.into(), group)),
        apply,
    }
}

/// A row that is not decoded yet.
struct RawRow {
    group: ApiGroup,
    object: Map<String, Value>,
}

/// Returns what the sink is told about a row, if anything.
type ToUpdate<K> = fn(RowEvent<K>) -> Option<Update>;

fn block_update(event: RowEvent<BlockKind>) -> Option<Update> {
    Some(Update::Block(event))
}

/// Decodes a row that is stored, and passed to the sink.
fn put<K: Wire + StoredKind>(RawRow { group, object }: RawRow, update: ToUpdate<K>) -> Apply {
    let content = hash(&object);
    match decode::<K>(object, group) {
        Ok(decoded) => record(decoded, content, None, update),
        Err(e) => Box::new(|_| Some(e)),
    }
}

/// Decodes a row that stays in the files if it has a place, and is otherwise stored.
fn put_or_leave<K: Wire<Value: Hash> + StoredKind>(
    raw: RawRow,
    place: Option<&Place>,
    update: ToUpdate<K>,
) -> Apply {
    let Some(place) = place else {
        return put(raw, update);
    };
    match decode_from::<K>(&mut WireObject(raw.object), raw.group) {
        Ok(decoded) => leave(decoded, place, update),
        Err(e) => Box::new(|_| Some(e)),
    }
}

/// Records the place of a row. Its copies are compared by what is read of them.
fn leave<K: Wire<Value: Hash> + StoredKind>(
    decoded: Decoded<K>,
    place: &Place,
    update: ToUpdate<K>,
) -> Apply {
    let row = &decoded.row;
    let content = hash(&(&row.value, &row.revision, &row.uid, decoded.half_deleted));
    record(decoded, content, Some(place.clone()), update)
}

/// Stores a row, or else its place, and passes it to the sink. `content` is the hash by which a
/// second row of its key is told from a copy.
fn record<K: Wire + StoredKind>(
    Decoded { row, half_deleted }: Decoded<K>,
    content: u64,
    place: Option<Place>,
    update: ToUpdate<K>,
) -> Apply {
    let key = row.key.clone();
    let hashed = row_hash::<K>(&key);
    let stored = place.is_none().then(|| row.clone());
    let first = update(if half_deleted {
        RowEvent::Gone(key.clone())
    } else {
        RowEvent::Put(row)
    });
    Box::new(move |loader| match loader.compare(hashed, content) {
        Before::Nothing => {
            if let Some(place) = place {
                let left = loader.left.get_or_insert_default();
                left.places.entry(K::NAME).or_default().add(hashed, place);
            }
            if let Some(row) = stored {
                loader.store.put(row, half_deleted);
            }
            loader.pass(first);
            None
        }
        Before::Same => {
            if let Some(left) = &mut loader.left {
                left.repeated.entry(hashed).or_insert(true);
            }
            None
        }
        Before::Different => {
            loader.store.take::<K>(&key);
            if let Some(left) = &mut loader.left {
                left.repeated.insert(hashed, false);
            }
            loader.pass(update(RowEvent::Gone(key)));
            Some(field_error("object", TWICE))
        }
    })
}
