//! An object of a list or a watch, in the encoding in which it has arrived.

use std::borrow::Cow;

use ipam_objects::facts::CoreObject;
use ipam_objects::facts::protobuf::{Node, Pod};
use serde_json::value::{RawValue, to_raw_value};

use crate::malformed::Malformed;
use crate::object::{ListedObject, Shape, name_of, read_object};

/// An object in JSON, or the fields that are read of a pod or node in protobuf.
#[derive(Debug)]
pub enum Item {
    /// Any object.
    Json(Box<RawValue>),
    /// A pod from protobuf.
    Pod(Box<Pod>),
    /// A node from protobuf.
    Node(Box<Node>),
}

impl Item {
    /// Decodes the object. Protobuf is requested only for [`Shape::Core`].
    ///
    /// # Errors
    /// The item is not an object, or the object has no name.
    pub fn into_object(self, shape: Shape) -> Result<ListedObject, Malformed> {
        match self {
            Self::Json(text) => read_object(&text, shape),
            Self::Pod(pod) => ListedObject::from_core((*pod).into()).require_name(),
            Self::Node(node) => ListedObject::from_core((*node).into()).require_name(),
        }
    }

    /// Returns the fields that are used of an object that is not a row, with its name in them.
    ///
    /// # Errors
    /// The object cannot be decoded.
    pub fn into_core(self) -> Result<CoreObject, UnclearItem> {
        match self {
            Self::Json(text) => {
                serde_json::from_str(text.get()).map_err(|why| UnclearItem { text, why })
            }
            Self::Pod(pod) => Ok((*pod).into()),
            Self::Node(node) => Ok((*node).into()),
        }
    }

    /// Returns the object as JSON, the format of dumps. For a pod, that takes longer than to read it.
    pub fn json(&self) -> serde_json::Result<Cow<'_, RawValue>> {
        match self {
            Self::Json(text) => Ok(Cow::Borrowed(text)),
            Self::Pod(pod) => to_raw_value(pod).map(Cow::Owned),
            Self::Node(node) => to_raw_value(node).map(Cow::Owned),
        }
    }

    /// Returns the name of the object as `namespace/name`, if it has one.
    pub(crate) fn name(&self) -> Option<Box<str>> {
        let (namespace, name) = match self {
            Self::Json(text) => return name_of(text),
            Self::Pod(pod) => pod.name(),
            Self::Node(node) => node.name(),
        };
        (!name.is_empty()).then(|| [namespace, name].join("/").into())
    }
}

/// An item that cannot be decoded.
#[derive(Debug)]
pub struct UnclearItem {
    /// The item.
    pub text: Box<RawValue>,
    /// What is wrong with it.
    pub why: serde_json::Error,
}
