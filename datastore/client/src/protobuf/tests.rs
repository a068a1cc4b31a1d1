//! Both encodings give the same facts. The encoder here shares nothing with the decoder.

use std::collections::BTreeSet;

use ipam_objects::facts::{CoreObject, pruned};
use proptest::collection::vec;
use proptest::prelude::*;
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::*;
use crate::object::Shape;
use crate::page::tests::parsed;
use crate::watch::tests::described;

/// Numbers of fields in `k8s.io/api`, by the name of their parent. Some of them are not read.
const NUMBERS: &str = "
    Pod: metadata=1 spec=2 status=3
    Node: metadata=1 spec=2 status=3
    metadata: name=1 generateName=2 namespace=3 uid=5 resourceVersion=6 generation=7
    metadata: creationTimestamp=8 deletionTimestamp=9 labels=11 annotations=12 ownerReferences=13
    ownerReferences: kind=1 name=3 apiVersion=5 controller=6
    spec: containers=2 nodeName=10 hostNetwork=11 hostPID=12 podCIDR=1 providerID=3 podCIDRs=7
    spec: taints=5 volumes=1
    volumes: name=1
    volumeSource: hostPath=1 emptyDir=2 persistentVolumeClaim=10
    hostPath: path=1
    persistentVolumeClaim: claimName=1
    taints: key=1 value=2 effect=3
    containers: name=1 image=2
    PodStatus: phase=1 conditions=2 hostIP=5 podIP=6 containerStatuses=8 podIPs=12
    PodStatus: initContainerStatuses=10 ephemeralContainerStatuses=13
    NodeStatus: addresses=5 volumesInUse=9 allocatable=2 conditions=4
    conditions: type=1 status=2 lastTransitionTime=4
    podIPs: ip=1
    addresses: type=1 address=2
    containerStatuses: name=1 state=2 lastState=3
    initContainerStatuses: name=1 state=2 lastState=3
    ephemeralContainerStatuses: name=1 state=2 lastState=3
    state: waiting=1 running=2 terminated=3
    lastState: terminated=3
    terminated: exitCode=1 startedAt=5 finishedAt=6
    running: startedAt=1
    Status: message=3 reason=4 code=6";

fn varint(mut number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}

fn field(number: u64, value: &[u8]) -> Vec<u8> {
    let length = varint(value.len() as u64);
    [&varint(number << 3 | 2), &length, value].concat()
}

fn encoded(parent: &str, object: &Value) -> Vec<u8> {
    let lines = NUMBERS.lines().filter_map(|l| l.trim().split_once(": "));
    let fields = lines.filter(|(name, _)| *name == parent);
    let fields = fields.flat_map(|(_, all)| all.split(' ').filter_map(|f| f.split_once('=')));
    let mut left = object.as_object().expect("an object").clone();
    let mut bytes = Vec::new();
    for (name, number) in fields {
        let number = number.parse().expect("a number");
        bytes.extend(match left.remove(name) {
            // Pods and nodes have different numbers for their conditions.
            Some(value) if name == "status" && value.is_object() => {
                field(number, &encoded(&format!("{parent}Status"), &value))
            }
            Some(value) => encoded_field(name, number, &value),
            // Go writes the zero values that JSON omits.
            None if ["namespace", "uid", "creationTimestamp"].contains(&name) => field(number, b""),
            None => Vec::new(),
        });
    }
    assert!(left.is_empty(), "no numbers for {left:?}");
    bytes
}

fn encoded_field(name: &str, number: u64, value: &Value) -> Vec<u8> {
    let integer = |number: u64, value: u64| [varint(number << 3), varint(value)].concat();
    match value {
        Value::String(time)
            if ["Timestamp", "At", "Time"]
                .iter()
                .any(|end| name.ends_with(end)) =>
        {
            let time = chrono::DateTime::parse_from_rfc3339(time).expect("a time");
            field(number, &integer(1, time.timestamp() as u64))
        }
        Value::String(text) => field(number, text.as_bytes()),
        Value::Array(all) => (all.iter())
            .flat_map(|one| encoded_field(name, number, one))
            .collect(),
        Value::Object(map) if ["labels", "annotations"].contains(&name) => (map.iter())
            .map(|(key, value)| [field(1, key.as_bytes()), encoded_field("", 2, value)].concat())
            .flat_map(|entry| field(number, &entry))
            .collect(),
        Value::Object(map) if name == "allocatable" => (map.iter())
            .map(|(key, value)| {
                [
                    field(1, key.as_bytes()),
                    field(2, &encoded_field("", 1, value)),
                ]
            })
            .flat_map(|entry| field(number, &entry.concat()))
            .collect(),
        // JSON has the fields of a volume's source in the volume itself.
        Value::Object(map) if name == "volumes" => {
            let mut source = map.clone();
            let own: Value = source.remove_entry("name").into_iter().collect();
            let source = field(2, &encoded("volumeSource", &source.into()));
            field(number, &[encoded(name, &own), source].concat())
        }
        Value::Object(_) => field(number, &encoded(name, value)),
        other => integer(number, other.as_u64().unwrap_or((*other == true).into())),
    }
}

fn envelope(raw: &[u8]) -> Vec<u8> {
    let types = field(1, &field(1, b"v1"));
    [
        MAGIC,
        &types,
        &field(2, raw),
        &field(3, b""),
        &field(4, b""),
    ]
    .concat()
}

/// Returns the response to a list request at revision 9.
pub fn list(kind: &str, objects: &[Value]) -> Vec<u8> {
    let items = objects.iter().flat_map(|o| field(2, &encoded(kind, o)));
    let metadata = field(1, &[field(2, b"9"), field(3, b"")].concat());
    envelope(&metadata.into_iter().chain(items).collect::<Vec<_>>())
}

fn frame(what: &str, kind: &str, object: &Value) -> Vec<u8> {
    let object = field(1, &envelope(&encoded(kind, object)));
    let event = [field(1, what.as_bytes()), field(2, &object)].concat();
    [&(event.len() as u32).to_be_bytes()[..], &event].concat()
}

/// Returns a pod and a node that together have every field that is read.
fn examples() -> [(Schema, &'static str, Value); 2] {
    let metadata = json!({"name": "a", "generateName": "b", "namespace": "c", "uid": "d",
        "resourceVersion": "7", "generation": 300, "creationTimestamp": "1970-01-01T00:00:00Z",
        "deletionTimestamp": "2026-11-02T03:04:05Z", "labels": {"zone": "a", "empty": ""},
        "annotations": {"cni.projectcalico.org/podIP": "", "note": "TEXT",
            "cni.projectcalico.org/podIPs": "10.0.0.3/32",
            "projectcalico.org/IPv4VXLANTunnelAddr": "10.0.0.2"},
        "ownerReferences": [{"apiVersion": "v1", "kind": "Node", "name": "e", "controller": true},
            {"kind": "TEXT"}]});
    let running = json!({"running": {"startedAt": "2026-11-01T00:00:00Z"}});
    let ended = json!({"terminated": {"exitCode": 137, "startedAt": "2026-11-01T00:00:00Z",
        "finishedAt": "2026-11-01T00:00:07Z"}});
    let containers = json!([{"name": "f", "state": running},
        {"state": {"waiting": {}}, "lastState": ended}, {"state": {"running": {}}},
        {"state": ended}]);
    let pod = json!({"metadata": metadata,
        "spec": {"containers": [{"name": "f", "image": "TEXT"}], "nodeName": "n",
            "hostNetwork": true, "hostPID": true, "volumes": [
                {"name": "h", "hostPath": {"path": "TEXT"}},
                {"name": "i", "persistentVolumeClaim": {"claimName": "j"}},
                {"name": "k", "emptyDir": {}}]},
        "status": {"phase": "Pending", "hostIP": "192.0.2.1", "podIP": "10.0.0.1",
            "podIPs": [{"ip": "10.0.0.1"}, {"ip": "fd00::1"}], "containerStatuses": containers,
            "initContainerStatuses": [containers[1], containers[0]],
            "ephemeralContainerStatuses": [containers[2]],
            "conditions": [{"type": "PodReadyToStartContainers", "status": "False",
                "lastTransitionTime": "2026-11-01T00:00:09Z"}]}});
    let node = json!({"metadata": metadata,
        "spec": {"podCIDR": "10.1.0.0/24", "podCIDRs": ["10.1.0.0/24", "fd01::/64"],
            "providerID": "TEXT", "taints": [
                {"key": "node.kubernetes.io/out-of-service", "value": "v", "effect": "NoExecute"}]},
        "status": {"volumesInUse": ["g"], "allocatable": {"cpu": "4", "pods": "110"}, "addresses": [
            {"type": "InternalIP", "address": "192.0.2.1"},
            {"type": "Hostname", "address": "TEXT"}],
            "conditions": [{"type": "Ready", "status": "Unknown"}]}});
    [(Schema::Pod, "Pod", pod), (Schema::Node, "Node", node)]
}

/// Removes optional fields and elements, and replaces each `TEXT`.
fn vary(value: &mut Value, keep: &mut impl Iterator<Item = bool>, text: &str) {
    const ALWAYS: [&str; 8] = [
        "metadata", "spec", "status", "state", "kind", "ip", "type", "address",
    ];
    let mut stays = |value: &mut Value, always: bool| {
        vary(value, keep, text);
        let is_empty = *value == json!([]) || *value == json!({});
        always || (keep.next() != Some(false) && !is_empty)
    };
    match value {
        Value::Object(map) => map.retain(|key, value| stays(value, ALWAYS.contains(&&**key))),
        Value::Array(all) => all.retain_mut(|value| stays(value, false)),
        Value::String(old) if old == "TEXT" => *old = text.into(),
        _ => {}
    }
}

/// Returns everything that is read of an object, and what a dump keeps of it.
fn read(kind: &str, mut object: Value) -> (String, Value) {
    object["apiVersion"] = "v1".into();
    object["kind"] = kind.into();
    let core = CoreObject::deserialize(&object).expect("decodes");
    let facts = format!("{core:#?} {:?} {:?}", core.pod(), core.node());
    (facts, pruned(&object))
}

fn to_json(schema: Schema, bytes: &[u8]) -> serde_json::Result<Box<RawValue>> {
    let item = schema.decode(bytes).expect("decodes");
    Ok(item.json()?.into_owned())
}

/// Returns everything that a single list keeps of an item.
fn listed(item: Item) -> String {
    let name = item.name();
    format!("{name:?} {:#?}", item.into_core().expect("decodes"))
}

/// Returns everything that a watch keeps of an item.
fn watched(item: Item) -> String {
    format!("{:#?}", item.into_object(Shape::Core))
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).expect("JSON")
}

/// A field that is added to `CoreObject` must be added to the examples, and then to the messages.
#[test]
fn examples_have_every_field_that_is_read() {
    let mut all = BTreeSet::new();
    let mut present = BTreeSet::new();
    for (schema, kind, object) in examples() {
        let converted = to_json(schema, &encoded(kind, &object)).expect("decodes");
        let found = read(kind, json(converted.get()));
        assert_eq!(found, read(kind, object));
        let fields = found.0.lines().filter(|line| line.starts_with(' '));
        for (name, value) in fields.filter_map(|line| line.split_once(": ")) {
            all.insert(name.to_owned());
            if !["None,", "[],", "{},", "false,", "\"\","].contains(&value) || name.contains('"') {
                present.insert(name.to_owned());
            }
        }
    }
    assert_eq!(Vec::from_iter(all.difference(&present)), [""; 0]);
}

proptest! {
    #[test]
    fn protobuf_and_json_give_the_same_facts(
        keep in vec(proptest::bool::weighted(0.8), 200),
        text in "[\\PC\\n\"\\\\]{0,200}",
        size in 1..300usize,
    ) {
        for (schema, kind, whole) in examples() {
            let mut varied = whole.clone();
            vary(&mut varied, &mut keep.iter().copied(), &text);
            let objects = [varied.clone(), whole];
            let (items, end) = parsed(&list(kind, &objects), Some(schema), size).expect("a list");
            prop_assert_eq!((end.resource_version.as_str(), end.next), ("9", None));
            prop_assert_eq!(
                Vec::from_iter(items.iter().map(|item| read(kind, json(item)))),
                objects.map(|object| read(kind, object))
            );
            let frames = ["ADDED", "DELETED"].map(|what| frame(what, kind, &varied)).concat();
            prop_assert_eq!(
                described(&frames, Some(schema), size),
                ["put", "gone"].map(|what| format!("{what} {}", items[0]))
            );
        }
    }

    #[test]
    fn watch_and_list_get_the_same_object_from_protobuf_as_from_json(
        keep in vec(proptest::bool::weighted(0.8), 200),
        text in "[\\PC\\n\"\\\\]{0,200}",
    ) {
        for (schema, kind, whole) in examples() {
            let mut varied = whole.clone();
            vary(&mut varied, &mut keep.iter().copied(), &text);
            for object in [whole, varied] {
                let from_protobuf = || schema.decode(&encoded(kind, &object)).expect("decodes");
                let from_json = || Item::Json(to_raw_value(&object).expect("JSON"));
                prop_assert_eq!(watched(from_protobuf()), watched(from_json()));
                prop_assert_eq!(listed(from_protobuf()), listed(from_json()));
            }
        }
    }
}

#[test]
fn watch_reads_an_annotation_that_is_not_utf8_as_in_json() {
    let entry = [field(1, b"note"), field(2, b"a\xffb")].concat();
    let metadata = [field(1, b"a"), field(12, &entry)].concat();
    let pod = Schema::Pod.decode(&field(1, &metadata)).expect("decodes");
    assert!(watched(pod).contains("\"note\": \"a\u{fffd}b\""));
}

#[test]
fn truncated_list_never_lacks_items() {
    let [(schema, kind, pod), _] = examples();
    let whole = list(kind, &[pod.clone(), pod]);
    for length in 0..whole.len() {
        let items = parsed(&whole[..length], Some(schema), 512).map(|(items, _)| items.len());
        assert!(!matches!(items, Ok(0 | 1)), "{length} bytes");
    }
}

#[test]
fn field_without_a_length_is_refused_by_its_number() {
    let body = [MAGIC, &encoded_field("", 3, &json!(1))].concat();
    let why = parsed(&body, Some(Schema::Pod), 512).expect_err("no list");
    assert_eq!(why.to_string(), "unexpected protobuf field 3");
}

#[test]
fn annotation_that_is_not_utf8_is_read_as_in_json() {
    let entry = [field(1, b"note"), field(2, b"a\xffb")].concat();
    let converted = to_json(Schema::Pod, &field(1, &field(12, &entry)));
    let annotations = &json(converted.expect("decodes").get())["metadata"]["annotations"];
    assert_eq!(annotations["note"], "a\u{fffd}b");
}

#[test]
fn bookmarks_and_errors_are_read() {
    let refusal = json!({"message": "too old", "reason": "Expired", "code": 410});
    let bookmark = json!({"metadata": {"resourceVersion": "12"}});
    let frames = [
        frame("BOOKMARK", "Pod", &bookmark),
        frame("ERROR", "Status", &refusal),
    ];
    assert_eq!(
        described(&frames.concat(), Some(Schema::Pod), 5),
        ["bookmark 12", "error 410 too old"]
    );
    let body = envelope(&encoded("Status", &refusal));
    let response = crate::response::ApiResponse::Http(http::StatusCode::GONE, body);
    assert_eq!(response.describe(), "410: too old");
}
