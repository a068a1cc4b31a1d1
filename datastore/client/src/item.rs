//! An object of a list or a watch, in the encoding in which it has arrived.

use ipam_objects::facts::protobuf::{Node, Pod};
use serde_json::value::{RawValue, to_raw_value};

use crate::malformed::Malformed;
use crate::object::read_object;
use crate::object::{ListedObject, Shape};

/// An object in JSON, or the fields that are read of a pod or node in protobuf.
#[derive(Debug)]
pub(crate) enum Item {
    Json(Box<RawValue>),
    Pod(Box<Pod>),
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

    /// Returns the object as JSON, the format of dumps.
    pub fn into_json(self) -> serde_json::Result<Box<RawValue>> {
        match self {
            Self::Json(text) => Ok(text),
            Self::Pod(pod) => to_raw_value(&pod),
            Self::Node(node) => to_raw_value(&node),
        }
    }
}
