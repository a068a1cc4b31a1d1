//! The lean decoder gives the row of the general one, or none.

use serde_json::{Value, json};

use super::*;
use crate::wire::{WireObject, decode_from};

fn block() -> Value {
    json!({
        "apiVersion": "crd.projectcalico.org/v1", "kind": "IPAMBlock",
        "metadata": {"name": "10-0-1-64-30", "uid": "u", "resourceVersion": "7", "generation": 2},
        "spec": {"cidr": "10.0.1.64/30", "affinity": "host:node-1",
            "affinityClaimTime": "2026-11-29T19:06:14Z",
            "allocations": [0, null, 1, null], "unallocated": [3, 1],
            "attributes": [
                {"handle_id": "net.0f3c", "secondary": {"pod": "web-0", "namespace": "default"},
                    "alternateOwnerAttrs": {"pod": "web-1"}},
                {"releasedAt": "2026-11-29T19:07:00Z"}],
            "sequenceNumber": 1_795_979_174_000_000_004i64,
            "sequenceNumberForAllocation": {"0": 1_795_979_174_000_000_001i64, "2": 3},
            "deleted": false, "strictAffinity": false}
    })
}

fn handle() -> Value {
    json!({
        "apiVersion": "projectcalico.org/v3", "kind": "IPAMHandle",
        "metadata": {"name": "net.0f3c", "uid": "u", "resourceVersion": "7"},
        "spec": {"handleID": "Net.0f3c", "block": {"10.0.1.64/30": 1, "fd00::/122": 2},
            "deleted": false}
    })
}

/// Returns every value that differs from this one in a single place.
fn variants(value: &Value) -> Vec<Value> {
    let others = json!([
        null,
        true,
        -1,
        0,
        1,
        2,
        1.5,
        4_294_967_296u64,
        u64::MAX,
        "",
        "x",
        "a\"b",
        "x\ry",
        "10.0.1.65/30",
        "9999-01-01T00:00:00Z",
        "2026-11-29T21:00:00.5+02:00",
        [],
        {}
    ]);
    let mut all = others.as_array().expect("a list").clone();
    match value {
        Value::Object(fields) => {
            all.push(fields.values().cloned().collect());
            for (name, inner) in fields {
                let mut without = fields.clone();
                without.remove(name);
                all.push(without.clone().into());
                let changed = variants(inner).into_iter().map(|v| (name.clone(), v));
                let renamed = ["future", "00", "4"].map(|name| (name.to_owned(), inner.clone()));
                for field in changed.chain(renamed) {
                    all.push(without.clone().into_iter().chain([field]).collect());
                }
            }
        }
        Value::Array(items) => {
            for (at, inner) in items.iter().enumerate() {
                for variant in variants(inner) {
                    let mut items = items.clone();
                    items[at] = variant;
                    all.push(items.into());
                }
            }
        }
        _ => {}
    }
    all
}

/// Compares the decoders, and returns whether the lean one has accepted the object.
fn is_decoded_alike<K: Wire>(object: &Value) -> bool {
    let Some(lean) = decode_lean::<K>(&object.to_string()) else {
        return false;
    };
    let mut fields = WireObject(object.as_object().expect("a mapping").clone());
    let general = decode_from::<K>(&mut fields, ApiGroup::V1);
    let general = general.map(|decoded| (decoded.row, decoded.half_deleted));
    assert_eq!(general, Ok((lean.row, false)), "{object}");
    true
}

fn compare_variants<K: Wire>(usual: &Value) {
    assert!(is_decoded_alike::<K>(usual));
    let (accepted, left): (Vec<_>, Vec<_>) =
        variants(usual).into_iter().partition(is_decoded_alike::<K>);
    assert!(accepted.len() > 10 && left.len() > 100);
}

#[test]
fn changed_blocks_and_handles_are_decoded_as_by_the_general_decoder_or_left_to_it() {
    compare_variants::<BlockKind>(&block());
    compare_variants::<HandleKind>(&handle());
}

#[test]
fn repeated_keys_are_left_to_the_general_decoder() {
    let text = block().to_string();
    for key in [r#""pod":"web-0""#, r#""2":3"#, r#""deleted":false"#] {
        let twice = text.replace(key, &format!("{key},{key}"));
        assert_eq!(decode_lean::<BlockKind>(&twice), None, "{key}");
    }
}

#[test]
fn the_group_is_known_only_with_the_right_kind() {
    let group = |object: &Value| decode_lean::<HandleKind>(&object.to_string()).map(|r| r.group);
    let mut object = handle();
    assert_eq!(group(&object), Some(Some(ApiGroup::V3)));
    object["kind"] = "IPAMHandleCopy".into();
    assert_eq!(group(&object), Some(None));
}

#[test]
fn only_the_owners_of_other_addresses_are_left_out() {
    let mut object = block();
    let owned = |pod: &str| json!({"handle_id": pod, "secondary": {"pod": pod}, "alternateOwnerAttrs": {"vm": pod}});
    object["spec"]["allocations"] = json!([1, null, 0, null]);
    object["spec"]["attributes"] = json!([owned("of-66"), owned("of-64")]);
    let text = object.to_string();
    for (addresses, with_owners) in [
        ("", [false, false]),
        ("10.0.1.64", [false, true]),
        (
            "10.0.1.63 10.0.1.65 10.0.1.66 10.0.1.68 ::a00:140",
            [true, false],
        ),
        ("10.0.1.64 10.0.1.66", [true, true]),
    ] {
        let mut want = decode_lean::<BlockKind>(&text).expect("usual");
        for (entry, has_owners) in want.row.value.attributes.iter_mut().zip(with_owners) {
            if !has_owners {
                entry.active.clear();
                entry.alternate.clear();
            }
        }
        let of = addresses
            .split_whitespace()
            .map(|ip| ip.parse().expect("an address"));
        let got = decode_lean_with_owners::<BlockKind>(&text, &of.collect());
        assert_eq!(got, Some(want), "{addresses}");
    }
}
