//! Lists and watches of pods and nodes in the protobuf encoding of Kubernetes. The API server needs
//! a quarter of the CPU time of JSON to send them.
//!
//! A response is recognised by its first bytes, so a server that answers in JSON needs no setting.

use prost::Message;
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

use crate::item::Item;
use crate::malformed::Malformed;
use crate::object::Shape;
use crate::page::{PageEnd, Progress};
use crate::watch::RawEvent;

/// First bytes of an object or a list.
pub(crate) const MAGIC: &[u8] = b"k8s\0";

/// Keys of the fields 1 and 2 if their values have a length.
const FIELD_1: u8 = 0x0a;
const FIELD_2: u8 = 0x12;

/// A kind that can be read as protobuf.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Schema {
    Pod,
    Node,
}

impl Schema {
    /// Returns the schema of the kind at an API path. A schema lacks the fields that are not read,
    /// so there is none for objects that are wanted whole.
    pub fn at(path: &str, shape: Shape) -> Option<Self> {
        if shape != Shape::Core {
            return None;
        }
        match path {
            "/api/v1/pods" => Some(Self::Pod),
            "/api/v1/nodes" => Some(Self::Node),
            _ => None,
        }
    }

    /// Returns the `Accept` header of a request for a kind with or without a schema.
    pub fn accept(schema: Option<Self>) -> Option<&'static str> {
        schema.map(|_| "application/vnd.kubernetes.protobuf, application/json")
    }

    /// Decodes an object without an envelope.
    fn decode(self, object: &[u8]) -> Result<Item, Malformed> {
        match self {
            Self::Pod => decoded(object).map(Item::Pod),
            Self::Node => decoded(object).map(Item::Node),
        }
    }
}

fn decoded<M: Message + Default>(bytes: &[u8]) -> Result<M, Malformed> {
    M::decode(bytes).map_err(Malformed::Protobuf)
}

/// The envelope of an object, `runtime.Unknown`.
#[derive(Message)]
struct Envelope {
    #[prost(bytes = "vec", tag = "2")]
    raw: Vec<u8>,
}

fn unwrapped(bytes: &[u8]) -> Result<Vec<u8>, Malformed> {
    let envelope = bytes.strip_prefix(MAGIC).ok_or(Malformed::NoEnvelope)?;
    Ok(decoded::<Envelope>(envelope)?.raw)
}

#[derive(Message, Serialize)]
struct Status {
    #[prost(string, tag = "3")]
    message: String,
    #[prost(string, tag = "4")]
    reason: String,
    #[prost(int32, tag = "6")]
    code: i32,
}

fn status_as_json(bytes: &[u8]) -> Result<Box<RawValue>, Malformed> {
    Ok(to_raw_value(&decoded::<Status>(bytes)?)?)
}

/// Converts the body of an error response; `None` if it is not protobuf.
pub(crate) fn status(body: &[u8]) -> Option<Box<RawValue>> {
    status_as_json(&unwrapped(body).ok()?).ok()
}

/// The metadata of a `Status`.
#[derive(Message)]
struct StatusMetadata {
    #[prost(message, required, tag = "1")]
    metadata: ListMeta,
}

/// Returns the continue token in the body of an error response; `None` if it is not protobuf.
pub(crate) fn token_of_status(body: &[u8]) -> Option<String> {
    let status: StatusMetadata = decoded(&unwrapped(body).ok()?).ok()?;
    status.metadata.next
}

#[derive(Message)]
struct WatchEvent {
    #[prost(string, tag = "1")]
    what: String,
    #[prost(message, required, tag = "2")]
    object: RawExtension,
}

#[derive(Message)]
struct RawExtension {
    #[prost(bytes = "vec", tag = "1")]
    raw: Vec<u8>,
}

/// Returns the type and the object of a frame of a watch.
pub(crate) fn event(schema: Schema, frame: &[u8]) -> Result<RawEvent, Malformed> {
    let event: WatchEvent = decoded(frame)?;
    let object = unwrapped(&event.object.raw)?;
    let object = match event.what.as_str() {
        "ERROR" => status_as_json(&object).map(Item::Json),
        _ => schema.decode(&object),
    };
    Ok(RawEvent {
        what: event.what,
        object: object?,
    })
}

#[derive(Message)]
struct ListMeta {
    #[prost(string, tag = "2")]
    resource_version: String,
    #[prost(string, optional, tag = "3")]
    next: Option<String>,
    #[prost(uint64, optional, tag = "4")]
    remaining_item_count: Option<u64>,
}

/// Position in a list. The list is a field of its envelope, and each item a field of the list.
#[derive(Debug)]
pub(crate) struct ListParser {
    schema: Schema,
    /// Number of bytes of the list that were not parsed yet; `None` before the list.
    left: Option<usize>,
}

impl ListParser {
    /// Creates a parser for the bytes after [`MAGIC`].
    pub fn new(schema: Schema) -> Self {
        Self { schema, left: None }
    }

    /// Returns whether the whole list was parsed.
    pub fn is_complete(&self) -> bool {
        self.left == Some(0)
    }

    /// Parses the next field. Returns its size, or `None` if `bytes` do not contain all of it.
    pub fn step(&mut self, bytes: &[u8], found: &mut Progress) -> Result<Option<usize>, Malformed> {
        let mut rest = bytes;
        let mut number = || prost::decode_length_delimiter(&mut rest).ok();
        let (Some(key), Some(length)) = (number(), number()) else {
            return Ok(None);
        };
        // The envelope and the list have only fields with a length.
        if key & 7 != 2 {
            return Err(Malformed::UnexpectedField(key >> 3));
        }
        let header = bytes.len() - rest.len();
        let key = u8::try_from(key);
        if self.left.is_none() && key == Ok(FIELD_2) {
            self.left = Some(length);
            return Ok(Some(header));
        }
        let Some(value) = rest.get(..length) else {
            return Ok(None);
        };
        if let Some(left) = self.left.filter(|left| *left > 0) {
            let left = left.checked_sub(header + length);
            self.left = Some(left.ok_or(Malformed::ItemExceedsList)?);
            match key {
                Ok(FIELD_1) => found.end = page_end(decoded(value)?),
                Ok(FIELD_2) => found.items.push(self.schema.decode(value)?),
                _ => {}
            }
        } else if key == Ok(FIELD_2) {
            return Err(Malformed::ItemAfterList);
        }
        Ok(Some(header + length))
    }
}

fn page_end(metadata: ListMeta) -> PageEnd {
    PageEnd {
        next: metadata.next,
        resource_version: metadata.resource_version,
        remaining_item_count: metadata.remaining_item_count,
    }
}

#[cfg(test)]
pub(crate) mod tests;
