//! The objects of the server. Most are a few numbers, from which their bytes are generated.

pub mod block;
pub mod generated;
pub mod names;
pub mod protobuf;
pub mod stored;
mod template;
mod text;

use std::sync::Arc;

use serde_json::{Value, json};

use self::block::Block;
use self::generated::{Handle, Node, Pod};
use self::stored::Stored;

/// API group and version of Calico's objects.
pub const CALICO: &str = "crd.projectcalico.org/v1";
/// API group and version of objects that are reduced to their metadata.
pub const META: &str = "meta.k8s.io/v1";
/// Kind of these objects.
pub const PARTIAL: &str = "PartialObjectMetadata";
/// Revision of the generated objects at the start. All later ones have as many digits.
pub const FIRST_REVISION: u32 = 100_000_000;
const CREATED: &str = "2025-11-29T09:30:00Z";

/// The form in which a client wants objects.
#[derive(Clone, Copy, Debug, Default)]
pub struct Format {
    pub is_protobuf: bool,
    pub is_metadata: bool,
}

impl Format {
    /// Encodes an object, without the envelope of protobuf.
    pub fn encode(self, object: &Value) -> Vec<u8> {
        let partial =
            json!({ "apiVersion": META, "kind": PARTIAL, "metadata": object["metadata"] });
        let object = if self.is_metadata { &partial } else { object };
        if self.is_protobuf {
            protobuf::message(object["kind"].as_str().expect("a kind"), object)
        } else {
            object.to_string().into_bytes()
        }
    }
}

/// What identifies an object within its kind, and sorts a list.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub namespace: String,
    pub name: String,
}

impl Key {
    pub fn new(namespace: impl ToString, name: impl ToString) -> Self {
        Self {
            namespace: namespace.to_string(),
            name: name.to_string(),
        }
    }
}

/// An object at one revision.
#[derive(Clone, Debug)]
pub enum Object {
    Pod(Pod),
    Handle(Handle),
    Node(Node),
    Block(Arc<Block>),
    Stored(Arc<Stored>),
}

impl Object {
    pub fn key(&self) -> Key {
        match self {
            Self::Pod(pod) => Key::new(pod.sandbox.namespace(), pod.sandbox.pod_name()),
            Self::Handle(handle) => Key::new("", handle.sandbox.handle()),
            Self::Node(node) => Key::new("", names::node(node.0)),
            Self::Block(block) => Key::new("", block.name()),
            Self::Stored(stored) => stored.key.clone(),
        }
    }

    /// Returns the value of a field or a label, for selectors. Of the labels of a pod, only those
    /// that name its app and its team are known.
    pub fn selectable(&self, key: &str) -> Option<String> {
        Some(match (self, key) {
            (_, "metadata.name") => self.key().name,
            (_, "metadata.namespace") => self.key().namespace,
            (Self::Pod(pod), "spec.nodeName") => names::node(pod.sandbox.node()).to_string(),
            (Self::Pod(pod), "status.phase") => pod.stage.phase().into(),
            (Self::Pod(pod), "app.kubernetes.io/name") => pod.sandbox.app().to_string(),
            (Self::Pod(pod), "team") => pod.sandbox.namespace().to_string(),
            (Self::Node(_), _) => self.value()["metadata"]["labels"][key].as_str()?.into(),
            (Self::Stored(_), "spec.nodeName" | "status.phase" | "status.podIP") => {
                let (part, field) = key.split_once('.')?;
                self.value()[part][field].as_str()?.into()
            }
            (Self::Stored(stored), _) => stored.labels[key].as_str()?.into(),
            _ => return None,
        })
    }

    /// Appends the object, without the envelope of protobuf.
    pub fn write(&self, format: Format, out: &mut Vec<u8>) {
        match self {
            Self::Pod(pod) => pod.template(format).write(&pod.texts(), out),
            Self::Handle(handle) => handle.template(format).write(&handle.texts(), out),
            Self::Node(node) => node.template(format).write(&node.texts(), out),
            Self::Block(block) if format.is_metadata => {
                out.extend(format.encode(&json!({ "metadata": block.metadata() })));
            }
            Self::Block(block) => block.write(out),
            Self::Stored(_) if format.is_metadata => out.extend(format.encode(&self.value())),
            Self::Stored(stored) => out.extend_from_slice(&stored.json),
        }
    }

    pub fn bytes(&self, format: Format) -> Vec<u8> {
        let mut out = Vec::new();
        self.write(format, &mut out);
        out
    }

    /// Returns the length of [`Self::bytes`].
    pub fn size(&self, format: Format) -> usize {
        match self {
            Self::Pod(pod) => pod.template(format).size(),
            Self::Handle(handle) => handle.template(format).size(),
            Self::Node(node) => node.template(format).size(),
            Self::Block(_) | Self::Stored(_) => self.bytes(format).len(),
        }
    }

    pub fn value(&self) -> Value {
        serde_json::from_slice(&self.bytes(Format::default())).expect("JSON")
    }
}
