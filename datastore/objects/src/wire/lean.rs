//! Decoding of blocks and handles straight from JSON, without their [`Extra`].
//!
//! A large cluster has a million handles, and as many entries in its blocks. Building a tree of
//! values for them takes several times as long as parsing their text. So the usual objects are
//! decoded here, and all others are left to [`decode_from`](super::decode_from), which also says
//! what is wrong with them.
//!
//! A test compares the results of both decoders.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use ipam::block::{Attribute, Block};
use ipam::ids::{BlockCidr, HandleId};
use ipam::model::{BlockKind, Handle, HandleKind};
use ipam::store::{Extra, Kind, Revision, Row, Uid};
use ipam_accounting::facts::Attrs;
use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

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
        let convert = |spec: BlockSpec<'_, Owner>| spec.into_block(|_, owner| Some(owner.0));
        same_kind(decode::<BlockKind, _>(text, convert)?)
    } else if K::NAME == HandleKind::NAME {
        same_kind(decode::<HandleKind, _>(text, HandleSpec::into_handle)?)
    } else {
        None
    }
}

/// Does the same as [`decode_lean`] for an object that has been decoded before, and leaves out the
/// owner attributes of all addresses but these. They take half of the time of a block.
pub fn decode_lean_with_owners<K: Wire>(text: &str, of: &BTreeSet<IpAddr>) -> Option<LeanRow<K>> {
    if K::NAME != BlockKind::NAME {
        return decode_lean(text);
    }
    let convert = |spec: BlockSpec<'_, &RawValue>| {
        let wanted = spec.entries_of(of)?;
        spec.into_block(|index, owner| {
            if wanted.contains(&index) {
                serde_json::from_str(owner.get()).ok()
            } else {
                Some(Attrs::new())
            }
        })
    };
    same_kind(decode::<BlockKind, _>(text, convert)?)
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
struct HandleSpec {
    #[serde(rename = "handleID")]
    id: String,
    block: Numbers<BlockCidr>,
    deleted: Option<bool>,
}

impl HandleSpec {
    fn into_handle(self) -> Option<(HandleId, Handle)> {
        if self.deleted == Some(true) {
            return None;
        }
        let id = self.id;
        let blocks = self.block.0;
        Some((HandleId::new(&id), Handle { id, blocks }))
    }
}

/// `O` is the form in which owners are read.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct BlockSpec<'a, O> {
    cidr: &'a str,
    affinity: Option<String>,
    affinity_claim_time: Option<&'a str>,
    allocations: Vec<Option<u32>>,
    unallocated: Vec<u32>,
    #[serde(borrow)]
    attributes: Vec<Mapping<AttributeSpec<'a, O>>>,
    sequence_number: Option<i64>,
    sequence_number_for_allocation: Option<Numbers<u32>>,
    deleted: Option<bool>,
}

impl<O> BlockSpec<'_, O> {
    /// Returns the indexes of the entries to which these addresses are allocated.
    fn entries_of(&self, addresses: &BTreeSet<IpAddr>) -> Option<BTreeSet<u32>> {
        let cidr: BlockCidr = self.cidr.parse().ok()?;
        let inside = addresses.range(cidr.net().network()..=cidr.net().broadcast());
        let entry = |ip: &IpAddr| *self.allocations.get(cidr.ordinal(*ip)? as usize)?;
        Some(inside.filter_map(entry).collect())
    }

    /// `attributes_of` converts an owner of the entry with an index.
    fn into_block(
        self,
        attributes_of: impl Fn(u32, O) -> Option<Attrs>,
    ) -> Option<(BlockCidr, Block)> {
        let seq = self.sequence_number.unwrap_or(0);
        if self.deleted == Some(true) || seq < 0 {
            return None;
        }
        let mut attributes = Vec::with_capacity(self.attributes.len());
        for (index, Mapping(entry)) in (0..).zip(self.attributes) {
            attributes.push(entry.into_attribute(|owner| attributes_of(index, owner))?);
        }
        let block = Block {
            cidr: self.cidr.parse().ok()?,
            affinity: self.affinity.filter(|affinity| !affinity.is_empty()),
            claim_time: optional_time(self.affinity_claim_time)?,
            allocations: self.allocations,
            unallocated: self.unallocated,
            attributes,
            seq,
            seqs: self.sequence_number_for_allocation.unwrap_or_default().0,
        };
        require_usable(&block).ok()?;
        Some((block.cidr, block))
    }
}

/// Unknown fields of an entry are part of its identity, so they cannot be skipped.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct AttributeSpec<'a, O> {
    #[serde(rename = "handle_id")]
    handle: Option<String>,
    secondary: Option<O>,
    alternate_owner_attrs: Option<O>,
    released_at: Option<&'a str>,
}

impl<O> AttributeSpec<'_, O> {
    fn into_attribute(self, attributes_of: impl Fn(O) -> Option<Attrs>) -> Option<Attribute> {
        let owner = |owner: Option<O>| owner.map_or(Some(Attrs::new()), &attributes_of);
        Some(Attribute {
            handle: self.handle,
            active: owner(self.secondary)?,
            alternate: owner(self.alternate_owner_attrs)?,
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

/// A struct that must be written as a mapping; serde would accept a list, too.
struct Mapping<T>(T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Mapping<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mapping = fields(from)?.map(Self);
        mapping.ok_or_else(|| D::Error::custom("is null"))
    }
}

/// The attributes of an owner, with no key twice; serde would keep the last.
struct Owner(Attrs);

impl<'de> Deserialize<'de> for Owner {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let entry: Convert<(String, String), _> = Some;
        from.deserialize_map(Entries(entry)).map(Self)
    }
}

/// Numbers that are not negative, by valid and different keys.
#[derive(Default)]
struct Numbers<K>(BTreeMap<K, i64>);

impl<'de, K: FromStr + Ord> Deserialize<'de> for Numbers<K> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let entry: Convert<(&str, i64), _> =
            |(key, number)| Some((key.parse().ok()?, (number >= 0).then_some(number)?));
        from.deserialize_map(Entries(entry)).map(Self)
    }
}

/// Converts an entry of a map, unless it is invalid.
type Convert<From, To> = fn(From) -> Option<To>;

/// Reads a map whose entries are valid, and have different keys.
struct Entries<From, To>(Convert<From, To>);

impl<'de, A, B, K, V> Visitor<'de> for Entries<(A, B), (K, V)>
where
    A: Deserialize<'de>,
    B: Deserialize<'de>,
    K: Ord,
{
    type Value = BTreeMap<K, V>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut from: M) -> Result<Self::Value, M::Error> {
        let mut map = BTreeMap::new();
        while let Some(entry) = from.next_entry()? {
            let (key, value) = self.0(entry).ok_or_else(|| M::Error::custom("invalid entry"))?;
            if map.insert(key, value).is_some() {
                return Err(M::Error::custom("duplicate key"));
            }
        }
        Ok(map)
    }
}

#[cfg(test)]
mod tests;
