//! Conversion between the stored objects of both API groups and rows.
//!
//! The reader is lenient, the writer strict. Fields that are not modelled stay in the row's
//! [`Extra`] as JSON: the whole object without the modelled fields. Writing restores them, so no
//! field is ever lost.

mod block;
mod lean;
mod modes;
mod pools;
mod rows;
mod singles;

use chrono::{DateTime, Datelike as _, SecondsFormat, Utc};
use ipam::model::{
    AffinityKind, BlockKind, ClusterKind, ConfigKind, HandleKind, NodeKind, PoolKind,
    ReservationKind,
};
use ipam::store::{Extra, Kind, Revision, Row, Uid};
use serde_json::{Map, Value, json};

use crate::group::ApiGroup;

pub use lean::{LeanRow, decode_lean, decode_lean_with_owners};
pub use modes::{Encapsulation, state_modes, stored_spec};
pub(crate) use pools::{MANAGED_BY, is_of_tigera_operator};
pub use pools::{PoolControllers, part_of_pool};
pub use singles::{ClusterDetails, locked};

/// Annotation in which an object of `crd.projectcalico.org/v1` contains the metadata of v3, which may
/// include annotations.
pub(crate) const V3_METADATA: &str = "projectcalico.org/metadata";

/// A field that cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {why}")]
pub struct FieldError {
    /// Path of the field, such as `spec.allocations[3]`.
    pub field: String,
    /// Cause of the error.
    pub why: String,
}

/// Returns the error for the field with this path.
pub fn field_error(field: impl Into<String>, why: impl Into<String>) -> FieldError {
    FieldError {
        field: field.into(),
        why: why.into(),
    }
}

/// A decoded row.
#[derive(Clone, Debug, PartialEq)]
pub struct Decoded<K: Kind> {
    /// The row.
    pub row: Row<K>,
    /// Whether the deletion of the row has begun but is not complete.
    pub half_deleted: bool,
}

/// A kind that is stored as an object of the API server.
pub trait Wire: Kind {
    /// Whether a cluster may do without the kind. If the API server does not serve it, there are no
    /// such objects.
    const OPTIONAL: bool = false;

    /// Takes the modelled fields out of an object and leaves the rest in it. The returned flag
    /// is true if the row is half deleted.
    ///
    /// # Errors
    /// The first field that cannot be decoded.
    fn take(
        object: &mut WireObject,
        group: ApiGroup,
    ) -> Result<(Self::Key, Self::Value, bool), FieldError>;

    /// Writes the modelled fields into an object.
    fn put(key: &Self::Key, value: &Self::Value, group: ApiGroup, object: &mut WireObject);

    /// Returns the object name of a key.
    fn object_name(key: &Self::Key) -> String;

    /// Returns the `kind` of the object.
    fn kind(group: ApiGroup) -> &'static str;

    /// Returns the plural name of the kind, as used in API paths.
    fn plural(group: ApiGroup) -> &'static str;

    /// Returns the label selector for a list. Conditions that a label selector cannot express are
    /// checked by [`Self::chosen`].
    fn selector(_: &Self::Select) -> Option<String> {
        None
    }

    /// Returns whether a row belongs to a selection.
    fn chosen(_: &Self::Select, _: &Row<Self>) -> bool {
        true
    }

    /// Returns the row found under the object name of a key if the row belongs to that key.
    fn under(key: &Self::Key, row: Row<Self>) -> Option<Row<Self>> {
        (row.key == *key).then_some(row)
    }
}

/// A kind that a store has a table for: a kind of [`Wire`], or nodes.
///
/// Only this crate may assume that nodes will never implement `Wire`. So a store in another crate
/// cannot implement `Table` once for `K: Wire` and once for nodes. It tells them apart by this trait.
pub trait TableKind: Kind {
    /// [`WireClass`] or [`NodeClass`].
    type Class: Send + Sync;
}

/// The class of the kinds that implement [`Wire`].
#[derive(Debug)]
pub enum WireClass {}

/// The class of nodes, which are only read.
#[derive(Debug)]
pub enum NodeClass {}

impl<K: Wire> TableKind for K {
    type Class = WireClass;
}

impl TableKind for NodeKind {
    type Class = NodeClass;
}

/// Returns `kind` and plural name of every kind that a group stores.
pub fn stored_kinds(group: ApiGroup) -> [(&'static str, &'static str); 8] {
    fn kind_and_plural<K: Wire>(group: ApiGroup) -> (&'static str, &'static str) {
        (K::kind(group), K::plural(group))
    }
    [
        kind_and_plural::<BlockKind>(group),
        kind_and_plural::<AffinityKind>(group),
        kind_and_plural::<HandleKind>(group),
        kind_and_plural::<PoolKind>(group),
        kind_and_plural::<ReservationKind>(group),
        kind_and_plural::<ConfigKind>(group),
        kind_and_plural::<ClusterKind>(group),
        (
            "KubeControllersConfiguration",
            "kubecontrollersconfigurations",
        ),
    ]
}

/// An object that is being read or written.
#[derive(Clone, Debug, PartialEq)]
pub struct WireObject(pub Map<String, Value>);

impl WireObject {
    /// Returns the name of the object, or an empty string if it has none.
    pub fn name(&self) -> &str {
        self.metadata("name").unwrap_or_default()
    }

    /// Returns a string field of the metadata.
    pub fn metadata(&self, field: &str) -> Option<&str> {
        self.0.get("metadata")?.get(field)?.as_str()
    }

    /// Returns the metadata, which is created if missing.
    pub fn metadata_mut(&mut self) -> &mut Map<String, Value> {
        object_entry(&mut self.0, "metadata")
    }

    fn spec(&mut self) -> Result<Fields<'_>, FieldError> {
        match self.0.get_mut("spec") {
            Some(Value::Object(map)) => Ok(Fields {
                map,
                path: "spec".into(),
            }),
            Some(_) => Err(field_error("spec", "is not an object")),
            None => Err(field_error("spec", "is missing")),
        }
    }

    fn spec_mut(&mut self) -> &mut Map<String, Value> {
        object_entry(&mut self.0, "spec")
    }
}

fn object_entry<'a>(map: &'a mut Map<String, Value>, name: &str) -> &'a mut Map<String, Value> {
    let value = map.entry(name).or_insert_with(|| json!({}));
    if !value.is_object() {
        *value = json!({});
    }
    match value {
        Value::Object(map) => map,
        _ => unreachable!("made an object above"),
    }
}

/// The fields of an object at a path. Taking a field removes it from the object.
pub(crate) struct Fields<'a> {
    map: &'a mut Map<String, Value>,
    path: String,
}

impl Fields<'_> {
    pub(crate) fn field(&self, name: &str) -> String {
        format!("{}.{name}", self.path)
    }

    pub(crate) fn error(&self, name: &str, why: impl Into<String>) -> FieldError {
        field_error(self.field(name), why)
    }

    /// Takes the value of a field. A field that is `null` counts as absent.
    pub(crate) fn take(&mut self, name: &str) -> Option<Value> {
        self.map.remove(name).filter(|v| !v.is_null())
    }

    /// Returns the value of a field without removing it.
    pub(crate) fn peek(&self, name: &str) -> Option<&Value> {
        self.map.get(name).filter(|v| !v.is_null())
    }

    pub(crate) fn text(&mut self, name: &str) -> Result<Option<String>, FieldError> {
        match self.take(name) {
            None => Ok(None),
            Some(Value::String(s)) => Ok(Some(s)),
            Some(_) => Err(self.error(name, "is not a string")),
        }
    }

    pub(crate) fn required_text(&mut self, name: &str) -> Result<String, FieldError> {
        self.text(name)?
            .ok_or_else(|| self.error(name, "is missing"))
    }

    pub(crate) fn flag(&mut self, name: &str) -> Result<Option<bool>, FieldError> {
        match self.take(name) {
            None => Ok(None),
            Some(Value::Bool(b)) => Ok(Some(b)),
            Some(_) => Err(self.error(name, "is not true or false")),
        }
    }

    pub(crate) fn integer(&mut self, name: &str) -> Result<Option<i64>, FieldError> {
        let value = self.take(name);
        value.map(|v| integer(&v, || self.field(name))).transpose()
    }

    /// Decodes a non-negative integer that a map of the object contains.
    pub(crate) fn integer_of(
        &self,
        name: &str,
        entry: &str,
        value: &Value,
    ) -> Result<i64, FieldError> {
        integer(value, || self.field(&format!("{name}[{entry}]")))
    }

    pub(crate) fn list(&mut self, name: &str) -> Result<Option<Vec<Value>>, FieldError> {
        match self.take(name) {
            None => Ok(None),
            Some(Value::Array(list)) => Ok(Some(list)),
            Some(_) => Err(self.error(name, "is not a list")),
        }
    }

    pub(crate) fn object(&mut self, name: &str) -> Result<Option<Map<String, Value>>, FieldError> {
        match self.take(name) {
            None => Ok(None),
            Some(Value::Object(map)) => Ok(Some(map)),
            Some(_) => Err(self.error(name, "is not an object")),
        }
    }

    pub(crate) fn time(&mut self, name: &str) -> Result<Option<DateTime<Utc>>, FieldError> {
        let Some(text) = self.text(name)? else {
            return Ok(None);
        };
        parse_time(&text)
            .map(Some)
            .ok_or_else(|| self.error(name, format!("{text:?} is not a time")))
    }
}

fn parse_time(text: &str) -> Option<DateTime<Utc>> {
    let time = DateTime::parse_from_rfc3339(text).ok()?.to_utc();
    // A time is rounded up when it is written, and the format ends with the year 9999.
    (0..9999).contains(&time.year()).then_some(time)
}

/// Decodes a non-negative integer. A number that `i64` cannot represent exactly is an error. Only an
/// error needs the path, and a cluster has millions of numbers.
pub(crate) fn integer(value: &Value, path: impl FnOnce() -> String) -> Result<i64, FieldError> {
    let why = match value.as_i64() {
        Some(n) if n >= 0 => return Ok(n),
        Some(n) => format!("{n} is negative"),
        None if value.is_u64() => format!("{value} is 2^63 or more"),
        None => format!("{value} is not an integer"),
    };
    Err(field_error(path(), why))
}

/// Formats a time in whole seconds. Rounds up, because rounding down would end a cooldown too
/// early.
pub(crate) fn time(t: DateTime<Utc>) -> Value {
    ipam::clock::round_up(t)
        .to_rfc3339_opts(SecondsFormat::Secs, true)
        .into()
}

/// Decodes an object as a row.
///
/// # Errors
/// The first field that cannot be decoded, or an object name that does not match the fields.
pub fn decode<K: Wire>(
    object: Map<String, Value>,
    group: ApiGroup,
) -> Result<Decoded<K>, FieldError> {
    let mut object = WireObject(object);
    let mut decoded = decode_from::<K>(&mut object, group)?;
    decoded.row.extra = Extra::new(&Value::Object(object.0).to_string());
    Ok(decoded)
}

/// Takes a row without its [`Extra`] out of an object.
///
/// # Errors
/// Those of [`decode`].
pub fn decode_from<K: Wire>(
    object: &mut WireObject,
    group: ApiGroup,
) -> Result<Decoded<K>, FieldError> {
    let (key, value, half_deleted) = K::take(object, group)?;
    if object.name() != K::object_name(&key) {
        return Err(field_error(
            "metadata.name",
            format!(
                "{:?} is not the name of its object, {:?}",
                object.name(),
                K::object_name(&key)
            ),
        ));
    }
    let revision = Revision(
        object
            .metadata("resourceVersion")
            .unwrap_or_default()
            .into(),
    );
    let uid = Uid(object.metadata("uid").unwrap_or_default().into());
    Ok(Decoded {
        row: Row {
            key,
            value,
            revision,
            uid,
            extra: Extra::NONE,
        },
        half_deleted,
    })
}

/// Decodes an object of a list or watch. Items of lists do not name their kind.
pub fn decode_item<K: Wire>(
    mut object: Map<String, Value>,
    group: ApiGroup,
) -> Result<Decoded<K>, FieldError> {
    object.insert("apiVersion".into(), group.api_version().into());
    object.insert("kind".into(), K::kind(group).into());
    decode::<K>(object, group)
}

/// Encodes a row as an object. An existing row keeps all fields that are not modelled.
pub fn encode<K: Wire>(row: &Row<K>, group: ApiGroup) -> Map<String, Value> {
    let carried = row
        .extra
        .text()
        .and_then(|text| serde_json::from_str(text).ok());
    let mut object = WireObject(carried.unwrap_or_else(|| new_object::<K>(&row.key, group)));
    K::put(&row.key, &row.value, group, &mut object);
    object.0
}

fn new_object<K: Wire>(key: &K::Key, group: ApiGroup) -> Map<String, Value> {
    let mut object = WireObject(Map::new());
    object
        .0
        .insert("apiVersion".into(), group.api_version().into());
    object.0.insert("kind".into(), K::kind(group).into());
    object
        .metadata_mut()
        .insert("name".into(), K::object_name(key).into());
    if group == ApiGroup::V1 {
        object.metadata_mut().insert(
            "annotations".into(),
            json!({ "projectcalico.org/metadata": "{}" }),
        );
    }
    object.0
}

#[cfg(test)]
mod tests;
