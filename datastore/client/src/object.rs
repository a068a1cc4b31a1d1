//! Objects of lists and watches.

use ipam::Row;
use ipam_objects::facts::CoreObject;
use ipam_objects::group::ApiGroup;
use ipam_objects::wire::{Wire, WireObject, decode_from, decode_lean};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use crate::malformed::Malformed;
use crate::managed_fields::decode_read_only;

/// Namespace (empty for cluster-scoped kinds) and name.
pub type Name = (String, String);

/// Escapes a text for use in a URL.
pub fn escaped(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
}

/// Returns the API path of an object of the kind at `all`, such as `/api/v1/pods`.
pub(crate) fn path_of(all: &str, (namespace, name): &Name) -> String {
    let name = escaped(name);
    match all.rsplit_once('/') {
        Some((root, plural)) if !namespace.is_empty() => {
            format!("{root}/namespaces/{}/{plural}/{name}", escaped(namespace))
        }
        _ => format!("{all}/{name}"),
    }
}

/// How much of an object is decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Only the fields of a [`CoreObject`]; everything else is skipped while decoding.
    Core,
    /// Every field, because rows carry the fields that are not modelled.
    Row,
}

/// Content of an object, decoded as far as its kind requires.
#[derive(Debug)]
pub enum Content {
    /// A pod, node, namespace, VM or VM instance.
    Core(Box<CoreObject>),
    /// The fields of a row, and the JSON text from which they were decoded.
    Row(Map<String, Value>, Box<RawValue>),
    /// The fields of an object that cannot be decoded, and the error.
    Unclear(Map<String, Value>, String),
}

/// An object of a list or a watch.
#[derive(Debug)]
pub struct ListedObject {
    /// Namespace and name.
    pub name: Name,
    /// `resourceVersion`.
    pub revision: String,
    /// Remaining content.
    pub content: Content,
}

impl ListedObject {
    pub(crate) fn require_name(self) -> Result<Self, Malformed> {
        if self.name.1.is_empty() {
            Err(Malformed::NoName)
        } else {
            Ok(self)
        }
    }

    pub(crate) fn from_core(mut core: CoreObject) -> Self {
        let mut name = Name::default();
        let mut revision = String::new();
        if let Some(metadata) = &mut core.metadata {
            name = (
                metadata.namespace.take().unwrap_or_default(),
                metadata.name.take().unwrap_or_default(),
            );
            revision = metadata.resource_version.take().unwrap_or_default();
        }
        Self {
            name,
            revision,
            content: Content::Core(Box::new(core)),
        }
    }

    fn from_fields(
        map: Map<String, Value>,
        content: impl FnOnce(Map<String, Value>) -> Content,
    ) -> Self {
        let text = |field: &str| {
            map.get("metadata")
                .and_then(|m| m[field].as_str())
                .unwrap_or_default()
                .to_owned()
        };
        let name = (text("namespace"), text("name"));
        let revision = text("resourceVersion");
        Self {
            name,
            revision,
            content: content(map),
        }
    }
}

/// Decodes an object.
///
/// # Errors
/// The text is not an object, or the object has no name.
pub fn read_object(text: &RawValue, shape: Shape) -> Result<ListedObject, Malformed> {
    let object = match shape {
        Shape::Core => {
            match CoreObject::deserialize(&mut serde_json::Deserializer::from_str(text.get())) {
                Ok(core) => ListedObject::from_core(core),
                Err(e) => ListedObject::from_fields(decode_read_only(text.get())?, |map| {
                    Content::Unclear(map, e.to_string())
                }),
            }
        }
        Shape::Row => ListedObject::from_fields(serde_json::from_str(text.get())?, |map| {
            Content::Row(map, text.to_owned())
        }),
    };
    object.require_name()
}

/// Decodes all fields of an object.
///
/// # Errors
/// The text is not an object.
pub fn fields(text: &RawValue) -> serde_json::Result<Map<String, Value>> {
    serde_json::from_str(text.get())
}

/// Decodes a block or handle without its further metadata, which is most of a handle. Returns `None`
/// if the object is half-deleted or cannot be decoded.
pub fn lean_row<K: Wire>(text: &RawValue, group: ApiGroup) -> Option<Row<K>> {
    if let Some(lean) = decode_lean(text.get()) {
        return Some(lean.row);
    }
    let decoded = decode_from::<K>(&mut WireObject(fields(text).ok()?), group).ok()?;
    (!decoded.half_deleted).then_some(decoded.row)
}

/// Returns the name of an object as `namespace/name`, if it has one.
pub(crate) fn name_of(text: &RawValue) -> Option<Box<str>> {
    #[derive(Deserialize)]
    struct Named {
        metadata: Names,
    }

    #[derive(Deserialize)]
    struct Names {
        namespace: Option<String>,
        name: String,
    }

    let Names { namespace, name } = serde_json::from_str::<Named>(text.get()).ok()?.metadata;
    Some(format!("{}/{name}", namespace.unwrap_or_default()).into())
}

#[cfg(test)]
mod tests {
    use ipam::model::BlockKind;
    use serde_json::value::to_raw_value;

    use super::*;
    use crate::fake::{empty_block, row};

    #[test]
    fn half_deleted_block_is_no_row() {
        for (deleted, want) in [(false, Some("10.0.0.0/30")), (true, None)] {
            let mut spec = empty_block();
            spec["deleted"] = deleted.into();
            let text = to_raw_value(&row("10-0-0-0-30", &spec)).expect("JSON");
            let block = lean_row::<BlockKind>(&text, ApiGroup::V3);
            assert_eq!(block.map(|row| row.key.to_string()).as_deref(), want);
        }
    }
}
