//! Encoding of blocks.

use std::collections::BTreeMap;

use ipam::block::{Attribute, Block};
use ipam::ids::BlockCidr;
use ipam::model::BlockKind;
use ipam::store::Extra;
use ipam_accounting::facts::Attrs;
use serde_json::{Map, Value, json};

use super::{FieldError, Fields, Wire, WireObject, integer, time};
use crate::group::ApiGroup;
use crate::names;
use crate::wire::field_error;

impl Wire for BlockKind {
    fn take(object: &mut WireObject, _: ApiGroup) -> Result<(BlockCidr, Block, bool), FieldError> {
        let mut spec = object.spec()?;
        let text = spec.required_text("cidr")?;
        let cidr: BlockCidr = text
            .parse()
            .map_err(|e| spec.error("cidr", format!("{e}")))?;
        let allocations = take_allocations(&mut spec)?;
        let unallocated = take_unallocated(&mut spec)?;
        let attributes = spec
            .list("attributes")?
            .ok_or_else(|| spec.error("attributes", "is missing"))?;
        let attributes = (0..)
            .zip(attributes)
            .map(|(i, v)| decode_attribute(v, i))
            .collect::<Result<_, _>>()?;
        let mut seqs = BTreeMap::new();
        for (ordinal, n) in spec
            .object("sequenceNumberForAllocation")?
            .into_iter()
            .flatten()
        {
            let name = "sequenceNumberForAllocation";
            let key: u32 = ordinal
                .parse()
                .map_err(|_| spec.error(&format!("{name}[{ordinal}]"), "is not an ordinal"))?;
            seqs.insert(key, spec.integer_of(name, &ordinal, &n)?);
        }
        let half_deleted = spec.flag("deleted")?.unwrap_or(false);
        spec.take("strictAffinity");
        let block = Block {
            cidr,
            affinity: spec.text("affinity")?.filter(|a| !a.is_empty()),
            claim_time: spec.time("affinityClaimTime")?,
            allocations,
            unallocated,
            attributes,
            seq: spec.integer("sequenceNumber")?.unwrap_or(0),
            seqs,
        };
        require_usable(&block)?;
        // Whoever finishes the deletion would free addresses that may be in use.
        if half_deleted && !block.is_empty() {
            return Err(field_error(
                "spec.deleted",
                "is set although addresses are allocated",
            ));
        }
        Ok((cidr, block, half_deleted))
    }

    fn put(_: &BlockCidr, block: &Block, _: ApiGroup, object: &mut WireObject) {
        let spec = object.spec_mut();
        let mut set = |name: &str, value: Value| spec.insert(name.into(), value);
        set("cidr", block.cidr.to_string().into());
        set("allocations", json!(block.allocations));
        set("unallocated", json!(block.unallocated));
        set(
            "attributes",
            block.attributes.iter().map(put_attribute).collect(),
        );
        set("sequenceNumber", block.seq.into());
        set("deleted", false.into());
        set("strictAffinity", false.into());
        let seqs: Map<String, Value> = block
            .seqs
            .iter()
            .map(|(o, n)| (o.to_string(), (*n).into()))
            .collect();
        set("sequenceNumberForAllocation", seqs.into());
        if let Some(affinity) = &block.affinity {
            set("affinity", affinity.as_str().into());
        }
        if let Some(at) = block.claim_time {
            set("affinityClaimTime", time(at));
        }
    }

    fn object_name(key: &BlockCidr) -> String {
        names::cidr_name(key.net())
    }

    fn kind(_: ApiGroup) -> &'static str {
        "IPAMBlock"
    }

    fn plural(_: ApiGroup) -> &'static str {
        "ipamblocks"
    }
}

/// Refuses a block that is too damaged to act on.
pub(super) fn require_usable(block: &Block) -> Result<(), FieldError> {
    // Whether a defect makes a block undecodable does not depend on the time.
    let defects = block.defects(chrono::DateTime::UNIX_EPOCH);
    match defects.into_iter().find(|defect| defect.bad) {
        Some(defect) => Err(field_error("spec", defect.message)),
        None => Ok(()),
    }
}

fn take_allocations(spec: &mut Fields<'_>) -> Result<Vec<Option<u32>>, FieldError> {
    let list = spec
        .list("allocations")?
        .ok_or_else(|| spec.error("allocations", "is missing"))?;
    let entry = |(i, v): (usize, Value)| {
        if v.is_null() {
            Ok(None)
        } else {
            decode_u32(&v, || format!("spec.allocations[{i}]")).map(Some)
        }
    };
    list.into_iter().enumerate().map(entry).collect()
}

fn take_unallocated(spec: &mut Fields<'_>) -> Result<Vec<u32>, FieldError> {
    let list = spec
        .list("unallocated")?
        .ok_or_else(|| spec.error("unallocated", "is missing"))?;
    list.iter()
        .enumerate()
        .map(|(i, v)| decode_u32(v, || format!("spec.unallocated[{i}]")))
        .collect()
}

fn decode_u32(value: &Value, path: impl Fn() -> String) -> Result<u32, FieldError> {
    let n = integer(value, &path)?;
    u32::try_from(n).map_err(|_| field_error(path(), format!("{n} is out of range")))
}

fn decode_attribute(value: Value, i: usize) -> Result<Attribute, FieldError> {
    let path = format!("spec.attributes[{i}]");
    let Value::Object(mut map) = value else {
        return Err(field_error(path, "is not an object"));
    };
    let mut fields = Fields {
        map: &mut map,
        path,
    };
    let entry = Attribute {
        handle: fields.text("handle_id")?,
        active: take_attrs(&mut fields, "secondary")?,
        alternate: take_attrs(&mut fields, "alternateOwnerAttrs")?,
        released_at: fields.time("releasedAt")?,
        extra: Extra::NONE,
    };
    let extra = if map.is_empty() {
        Extra::NONE
    } else {
        Extra::new(&Value::Object(map).to_string())
    };
    Ok(Attribute { extra, ..entry })
}

fn take_attrs(fields: &mut Fields<'_>, name: &str) -> Result<Attrs, FieldError> {
    let object = fields.object(name)?;
    let entry = |(key, value): (String, Value)| match value {
        Value::String(text) => Ok((key, text)),
        _ => Err(fields.error(&format!("{name}.{key}"), "is not a string")),
    };
    object.into_iter().flatten().map(entry).collect()
}

fn put_attribute(a: &Attribute) -> Value {
    let carried = a
        .extra
        .text()
        .and_then(|text| serde_json::from_str(text).ok());
    let mut map: Map<String, Value> = carried.unwrap_or_default();
    if let Some(handle) = &a.handle {
        map.insert("handle_id".into(), handle.as_str().into());
    }
    for (name, attrs) in [
        ("secondary", &a.active),
        ("alternateOwnerAttrs", &a.alternate),
    ] {
        if !attrs.is_empty() {
            map.insert(name.into(), json!(attrs));
        }
    }
    if let Some(at) = a.released_at {
        map.insert("releasedAt".into(), time(at));
    }
    map.into()
}
