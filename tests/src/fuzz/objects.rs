//! Stored objects of all kinds: Calico's IPAM objects, pods, nodes, namespaces and VMs.

use ipam::model::{
    AffinityKind, BlockKind, ClusterKind, ConfigKind, HandleKind, PoolKind, ReservationKind,
};
use ipam_objects::ApiGroup;
use ipam_objects::facts::{CoreObject, pruned};
use ipam_objects::wire::{Wire, decode, encode};
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::Input;

/// Places at which newer versions and other programs may add fields.
const PLACES: [&str; 6] = [
    "",
    "/metadata",
    "/metadata/annotations",
    "/metadata/labels",
    "/spec",
    "/spec/attributes/0",
];

/// Decodes an IPAM object and encodes it again. Returns `None` if the object cannot be decoded.
pub fn rewritten(object: &Value) -> Option<Value> {
    fn of<K: Wire>(object: &Value) -> Option<Value> {
        let group = ApiGroup::of(object["apiVersion"].as_str()?)?;
        let decoded = decode::<K>(object.as_object()?.clone(), group).ok()?;
        Some(encode(&decoded.row, group).into())
    }
    match object["kind"].as_str()? {
        "IPAMBlock" => of::<BlockKind>(object),
        "BlockAffinity" => of::<AffinityKind>(object),
        "IPAMHandle" => of::<HandleKind>(object),
        "IPPool" => of::<PoolKind>(object),
        "IPReservation" => of::<ReservationKind>(object),
        "IPAMConfig" | "IPAMConfiguration" => of::<ConfigKind>(object),
        "ClusterInformation" => of::<ClusterKind>(object),
        _ => None,
    }
}

/// Checks that unknown fields survive a write, and that facts do not depend on how an object was
/// stored.
pub fn check(input: &Input<'_>) {
    let mut object = input.changed.clone();
    // The API server stores no object without a UID.
    if object["metadata"]["uid"].is_string() {
        for place in PLACES {
            if let Some(Value::Object(fields)) = object.pointer_mut(place) {
                fields.insert("unknownField".into(), json!({"a": [1, null]}));
            }
        }
        keeps_unknown_fields(&object);
    }
    if input.intact["apiVersion"] == "v1"
        && let Ok(core) = CoreObject::deserialize(&input.changed)
    {
        facts(&input.changed, &core);
    }
}

fn keeps_unknown_fields(object: &Value) {
    let Some(written) = rewritten(object) else {
        return;
    };
    for place in PLACES {
        let path = format!("{place}/unknownField");
        assert_eq!(written.pointer(&path), object.pointer(&path), "{path}");
    }
    assert_eq!(rewritten(&written).as_ref(), Some(&written));
}

fn facts(object: &Value, core: &CoreObject) {
    let reduced = CoreObject::deserialize(&pruned(object)).expect("fields of a valid object");
    let mut node = core.node();
    // Only nodes keep all their labels, and only for them are these facts read.
    if object["kind"] != "Node" {
        node.host = reduced.node().host;
    }
    assert_eq!((node, core.vmi()), (reduced.node(), reduced.vmi()));
    assert_eq!(core.opt_out(), reduced.opt_out());
    if object["kind"] == "Pod" {
        let pod = core.pod();
        assert_eq!(pod, reduced.pod());
        let mut bare = object.clone();
        bare["metadata"]["annotations"] = Value::Null;
        let bare = CoreObject::deserialize(&bare).expect("fields of a valid object");
        let ips = bare.pod().ips;
        assert!(
            ips.iter().all(|ip| pod.ips.contains(ip)),
            "annotations remove an address"
        );
    }
}
