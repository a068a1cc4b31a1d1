//! Decoding of blocks and handles straight from JSON, without their [`Extra`].
//!
//! A large cluster has a million handles, and as many entries in its blocks. Building a tree of
//! values for them takes several times as long as parsing their text. So the usual objects are
//! decoded here, and all others are left to [`decode_from`](super::decode_from), which also says
//! what is wrong with them.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use ipam::block::{Attribute, Block};
use ipam::ids::{BlockCidr, HandleId};
use ipam::model::{BlockKind, Handle, HandleKind};
use ipam::store::{Extra, Kind, Revision, Row, Uid};
use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::block::require_usable;
use super::{Wire, parse_time};
use crate::facts::fields;
use crate::group::ApiGroup;

/// A row without its [`Extra`].
#[derive(Debug, PartialEq)]
pub struct LeanRow<K: Kind> {
    /// The row, which is not half deleted.
    pub row: Row<K>,
    /// The API group, if the object states it, and states that it is of this kind.
    pub group: Option<ApiGroup>,
}

/// Decodes a block or a handle. Returns `None` for other kinds, and for an object that is unusual
/// in any way.
pub fn decode_lean<K: Wire>(text: &str) -> Option<LeanRow<K>> {
    if K::NAME == BlockKind::NAME {
        same_kind(decode::<BlockKind, _>(text, BlockSpec::into_block)?)
    } else if K::NAME == HandleKind::NAME {
        same_kind(decode::<HandleKind, _>(text, HandleSpec::into_handle)?)
    } else {
        None
    }
}

/// Returns a row of a known kind to generic code that has asked for this kind.
fn same_kind<Known: Kind, K: Kind>(row: LeanRow<Known>) -> Option<LeanRow<K>> {
    let row: &mut dyn Any = &mut Some(row);
    row.downcast_mut::<Option<LeanRow<K>>>()?.take()
}

fn decode<'a, K: Wire, Spec: Deserialize<'a>>(
    text: &'a str,
    convert: impl FnOnce(Spec) -> Option<(K::Key, K::Value)>,
) -> Option<LeanRow<K>> {
    let Mapping(object) = serde_json::from_str::<Mapping<Object<'_, Spec>>>(text).ok()?;
    let Mapping(metadata) = object.metadata;
    let (key, value) = convert(object.spec.0)?;
    if metadata.name != K::object_name(&key) {
        return None;
    }
    let group = object.api_version.and_then(ApiGroup::of);
    Some(LeanRow {
        group: group.filter(|group| object.kind == Some(K::kind(*group))),
        row: Row {
            key,
            value,
            revision: Revision(metadata.resource_version),
            uid: Uid(metadata.uid),
            extra: Extra::NONE,
        },
    })
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Object<'a, Spec> {
    api_version: Option<&'a str>,
    kind: Option<&'a str>,
    #[serde(borrow)]
    metadata: Mapping<Metadata<'a>>,
    spec: Mapping<Spec>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata<'a> {
    name: &'a str,
    resource_version: String,
    uid: String,
}

#[derive(Deserialize)]
struct HandleSpec<'a> {
    #[serde(rename = "handleID")]
    id: String,
    #[serde(borrow)]
    block: Entries<&'a str, i64>,
    deleted: Option<bool>,
}

impl HandleSpec<'_> {
    fn into_handle(self) -> Option<(HandleId, Handle)> {
        if self.deleted == Some(true) {
            return None;
        }
        let id = self.id;
        let blocks = parse_keys(self.block)?;
        Some((HandleId::new(&id), Handle { id, blocks }))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct BlockSpec<'a> {
    cidr: &'a str,
    affinity: Option<String>,
    affinity_claim_time: Option<&'a str>,
    allocations: Vec<Option<u32>>,
    unallocated: Vec<u32>,
    #[serde(borrow)]
    attributes: Vec<Mapping<AttributeSpec<'a>>>,
    sequence_number: Option<i64>,
    #[serde(borrow)]
    sequence_number_for_allocation: Option<Entries<&'a str, i64>>,
    deleted: Option<bool>,
}

impl BlockSpec<'_> {
    fn into_block(self) -> Option<(BlockCidr, Block)> {
        let seq = self.sequence_number.unwrap_or(0);
        if self.deleted == Some(true) || seq < 0 {
            return None;
        }
        let attributes = self.attributes.into_iter();
        let attributes = attributes.map(|Mapping(entry)| entry.into_attribute());
        let block = Block {
            cidr: self.cidr.parse().ok()?,
            affinity: self.affinity.filter(|affinity| !affinity.is_empty()),
            claim_time: optional_time(self.affinity_claim_time)?,
            allocations: self.allocations,
            unallocated: self.unallocated,
            attributes: attributes.collect::<Option<_>>()?,
            seq,
            seqs: parse_keys(self.sequence_number_for_allocation.unwrap_or_default())?,
        };
        require_usable(&block).ok()?;
        Some((block.cidr, block))
    }
}

/// Unknown fields of an entry are part of its identity, so they cannot be skipped.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct AttributeSpec<'a> {
    #[serde(rename = "handle_id")]
    handle: Option<String>,
    secondary: Option<Entries<String, String>>,
    alternate_owner_attrs: Option<Entries<String, String>>,
    released_at: Option<&'a str>,
}

impl AttributeSpec<'_> {
    fn into_attribute(self) -> Option<Attribute> {
        Some(Attribute {
            handle: self.handle,
            active: self.secondary.unwrap_or_default().0,
            alternate: self.alternate_owner_attrs.unwrap_or_default().0,
            released_at: optional_time(self.released_at)?,
            extra: Extra::NONE,
        })
    }
}

/// Parses a time that may be absent. Returns `None` if it is invalid.
fn optional_time(text: Option<&str>) -> Option<Option<ipam::Time>> {
    match text {
        Some(text) => parse_time(text).map(Some),
        None => Some(None),
    }
}

/// Parses the keys of a map. Returns `None` if one is invalid, or a number is negative.
fn parse_keys<K: Ord + std::str::FromStr>(map: Entries<&str, i64>) -> Option<BTreeMap<K, i64>> {
    let mut parsed = BTreeMap::new();
    for (key, number) in map.0 {
        parsed.insert(key.parse().ok()?, (number >= 0).then_some(number)?);
    }
    Some(parsed)
}

/// A struct that must be written as a mapping; serde would accept a list, too.
struct Mapping<T>(T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Mapping<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mapping = fields(from)?.map(Self);
        mapping.ok_or_else(|| D::Error::custom("is null"))
    }
}

/// A map that has no key twice; serde would keep the last.
#[derive(Default)]
struct Entries<K, V>(BTreeMap<K, V>);

impl<'de, K: Deserialize<'de> + Ord, V: Deserialize<'de>> Deserialize<'de> for Entries<K, V> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(EntriesVisitor(PhantomData))
    }
}

struct EntriesVisitor<K, V>(PhantomData<(K, V)>);

impl<'de, K: Deserialize<'de> + Ord, V: Deserialize<'de>> Visitor<'de> for EntriesVisitor<K, V> {
    type Value = Entries<K, V>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut from: A) -> Result<Self::Value, A::Error> {
        let mut map = BTreeMap::new();
        while let Some((key, value)) = from.next_entry()? {
            if map.insert(key, value).is_some() {
                return Err(A::Error::custom("duplicate key"));
            }
        }
        Ok(Entries(map))
    }
}

#[cfg(test)]
mod tests;
