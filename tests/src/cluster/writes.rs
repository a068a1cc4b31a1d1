//! Every write to etcd, in the order in which it took effect.
//!
//! A watch of the API server shows each kind on its own, and misses changes while the server
//! restarts. The history of etcd has neither limit, so a check of it needs no tolerance.

use data_encoding::BASE64;
use futures::TryStreamExt as _;
use http_body_util::BodyExt as _;
use kube::Client;
use serde_json::{Value, json};

/// Kinds whose writes are observed, by the part of the etcd key that names them.
const KINDS: [(&str, WrittenKind); 11] = [
    ("/pods/", WrittenKind::Pod),
    ("/minions/", WrittenKind::Node),
    ("/registry/namespaces/", WrittenKind::Namespace),
    ("/clusterinformations/", WrittenKind::ClusterInformation),
    ("/ippools/", WrittenKind::Pool),
    ("/ipamblocks/", WrittenKind::Block),
    ("/blockaffinities/", WrittenKind::Affinity),
    ("/ipamhandles/", WrittenKind::Handle),
    ("/virtualmachines/", WrittenKind::Machine),
    ("/configmaps/ipam-system/", WrittenKind::ConfigMap),
    ("/leases/ipam-system/", WrittenKind::Lease),
];

/// A kind of objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WrittenKind {
    /// Pods.
    Pod,
    /// Nodes.
    Node,
    /// Namespaces.
    Namespace,
    /// Calico's ClusterInformation.
    ClusterInformation,
    /// IP pools.
    Pool,
    /// IPAM blocks.
    Block,
    /// Block affinities.
    Affinity,
    /// IPAM handles.
    Handle,
    /// KubeVirt virtual machines.
    Machine,
    /// ConfigMaps of the operator.
    ConfigMap,
    /// Leases of the operator.
    Lease,
}

/// A write of one object.
#[derive(Clone, Debug)]
pub struct Write {
    /// Kind of the object.
    pub kind: WrittenKind,
    /// Name of the object, with its namespace if it has one: `namespace/name`.
    pub name: String,
    /// The new object; `None` if it was deleted.
    pub object: Option<Value>,
}

/// Passes every write since `revision` to `each`, until the connection ends. `revision` becomes
/// that of the next write.
pub async fn follow(etcd: &Client, revision: &mut u64, mut each: impl FnMut(Write)) {
    let range = json!({ "create_request": { "key": BASE64.encode(b"/registry/"),
        "range_end": BASE64.encode(b"/registry0"), "start_revision": revision.to_string() } });
    let request = http::Request::post("/v3/watch").body(range.to_string().into_bytes().into());
    let Ok(answer) = etcd.send(request.expect("a request")).await else {
        return;
    };
    let mut body = answer.into_body().into_data_stream();
    let mut text = Vec::new();
    while let Ok(Some(part)) = body.try_next().await {
        let searched = text.len();
        text.extend_from_slice(&part);
        let Some(end) = text[searched..].iter().rposition(|byte| *byte == b'\n') else {
            continue;
        };
        let rest = text.split_off(searched + end + 1);
        for line in text.split(|byte| *byte == b'\n').filter(|l| !l.is_empty()) {
            let message: Value = serde_json::from_slice(line).expect("JSON");
            assert!(message["result"]["canceled"] != true, "{message}");
            for event in message["result"]["events"].as_array().into_iter().flatten() {
                let written = event["kv"]["mod_revision"].as_str();
                *revision = written
                    .and_then(|r| r.parse().ok())
                    .map_or(*revision, |r: u64| r + 1);
                decode(event).into_iter().for_each(&mut each);
            }
        }
        text = rest;
    }
}

/// Returns the last write of each existing object, and the current revision.
pub(super) async fn current(etcd: &Client) -> (Vec<Write>, u64) {
    let range =
        json!({ "key": BASE64.encode(b"/registry/"), "range_end": BASE64.encode(b"/registry0") });
    let all = crate::control_plane::create(etcd, "/v3/kv/range", &range).await;
    let revision = all["header"]["revision"].as_str().expect("a revision");
    let entries = all["kvs"].as_array().into_iter().flatten();
    let writes = entries.filter_map(|entry| decode(&json!({ "kv": entry })));
    (writes.collect(), revision.parse().expect("a number"))
}

/// Decodes an event; returns `None` if its kind is not observed.
fn decode(event: &Value) -> Option<Write> {
    let bytes = |field: &str| BASE64.decode(event["kv"][field].as_str()?.as_bytes()).ok();
    let key = String::from_utf8(bytes("key")?).ok()?;
    let (part, kind) = KINDS.into_iter().find(|(part, _)| key.contains(part))?;
    let object = if event["type"] == "DELETE" {
        None
    } else {
        let mut object: Value =
            serde_json::from_slice(&bytes("value")?).expect("the API server stores JSON");
        // Nothing reads this field, which takes most of the memory of a pod.
        object["metadata"]["managedFields"].take();
        Some(object)
    };
    let name = key.split_once(part)?.1.to_owned();
    Some(Write { kind, name, object })
}
