//! Decodes the items of a list as they arrive.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::io;

use ipam_objects::facts::{CoreObject, protobuf};
use ipam_objects::update::ResourceKind;
use prost::Message as _;
use serde::Deserialize;

use super::Read;

/// The fields of Calico's objects that are used, for all kinds together.
#[derive(Deserialize)]
struct Row<'a> {
    #[expect(dead_code, reason = "only the cost of decoding counts")]
    metadata: Metadata,
    #[serde(default, borrow)]
    spec: Spec<'a>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
#[expect(dead_code, reason = "only the cost of decoding counts")]
struct Metadata {
    name: String,
    uid: String,
    resource_version: String,
    labels: Option<BTreeMap<String, String>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec<'a> {
    cidr: String,
    affinity: String,
    node: String,
    state: String,
    allocations: Vec<Option<u32>>,
    unallocated: Vec<u32>,
    attributes: Vec<Attribute>,
    sequence_number: u64,
    /// With numbers as keys, a text that ends inside a key would not count as incomplete.
    #[serde(borrow)]
    sequence_number_for_allocation: BTreeMap<&'a str, u64>,
}

#[derive(Deserialize)]
#[expect(dead_code, reason = "only the cost of decoding counts")]
struct Attribute {
    handle_id: String,
    secondary: BTreeMap<String, String>,
}

pub struct Decoder {
    kind: ResourceKind,
    /// The bytes that were received, and not decoded yet.
    buffer: Vec<u8>,
    has_reached_items: bool,
}

impl Decoder {
    pub fn new(kind: ResourceKind) -> Self {
        Self {
            kind,
            buffer: Vec::new(),
            has_reached_items: false,
        }
    }

    /// Decodes the items that these bytes complete.
    pub fn receive(&mut self, data: &[u8], read: &mut Read) -> io::Result<()> {
        self.buffer.extend_from_slice(data);
        let is_protobuf = [ResourceKind::Pod, ResourceKind::Node].contains(&self.kind);
        let mut rest = self.buffer.as_slice();
        if !self.has_reached_items {
            let items = if is_protobuf {
                after_envelope(rest)
            } else {
                after_head(rest)
            };
            let Some(items) = items else { return Ok(()) };
            rest = items;
            self.has_reached_items = true;
        }
        loop {
            let after = if is_protobuf {
                message(self.kind, rest, read)?
            } else {
                row(rest, read)?
            };
            let Some(after) = after else { break };
            rest = after;
        }
        let used = self.buffer.len() - rest.len();
        self.buffer.drain(..used);
        Ok(())
    }
}

/// Returns the number and the length of the first field, and the bytes after its header.
fn header(mut bytes: &[u8]) -> Option<(usize, usize, &[u8])> {
    let key = prost::decode_length_delimiter(&mut bytes).ok()?;
    let length = prost::decode_length_delimiter(&mut bytes).ok()?;
    Some((key >> 3, length, bytes))
}

fn after_envelope(bytes: &[u8]) -> Option<&[u8]> {
    let (_, length_of_type, rest) = header(bytes.strip_prefix(b"k8s\0")?)?;
    let (_, _, list) = header(rest.get(length_of_type..)?)?;
    Some(list)
}

fn after_head(bytes: &[u8]) -> Option<&[u8]> {
    let start = br#""items":["#;
    let at = bytes
        .windows(start.len())
        .position(|window| window == start)?;
    bytes.get(at + start.len()..)
}

/// Decodes a field of a list, and returns the bytes after it; `None` if it is incomplete.
fn message<'a>(
    kind: ResourceKind,
    bytes: &'a [u8],
    read: &mut Read,
) -> io::Result<Option<&'a [u8]>> {
    let Some((number, length, rest)) = header(bytes) else {
        return Ok(None);
    };
    let Some((content, rest)) = rest.split_at_checked(length) else {
        return Ok(None);
    };
    let is_item = number == 2;
    if is_item && kind == ResourceKind::Pod {
        let pod = CoreObject::from(protobuf::Pod::decode(content).map_err(io::Error::other)?);
        read.reported += black_box(pod.pod()).ips.as_slice().len();
    } else if is_item {
        let node = CoreObject::from(protobuf::Node::decode(content).map_err(io::Error::other)?);
        black_box(node.node());
    }
    Ok(Some(rest))
}

/// Decodes an item of JSON, and returns the bytes after it; `None` if there is no complete one.
fn row<'a>(bytes: &'a [u8], read: &mut Read) -> io::Result<Option<&'a [u8]>> {
    let bytes = bytes.strip_prefix(b",").unwrap_or(bytes);
    if !bytes.starts_with(b"{") {
        return Ok(None);
    }
    let mut rows = serde_json::Deserializer::from_slice(bytes).into_iter::<Row<'_>>();
    match rows.next() {
        Some(Ok(row)) => {
            read.allocated += black_box(row).spec.allocations.iter().flatten().count();
            Ok(Some(&bytes[rows.byte_offset()..]))
        }
        Some(Err(e)) if !e.is_eof() => Err(e.into()),
        _ => Ok(None),
    }
}
