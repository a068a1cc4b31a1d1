//! Tests of `kinds`.

use ipam_objects::opt_out::DO_NOT_RELEASE;
use ipam_objects::resources::of_kind;
use serde_json::json;

use super::*;
use crate::object::read_object;

/// Returns the events for an object, each as `opt-out YES`, `node`, `pool` or `bad`.
fn put(decoder: &mut Decoder, object: &Value) -> Vec<String> {
    let text = RawValue::from_string(object.to_string()).expect("JSON");
    let object = read_object(&text, shape(decoder.watched)).expect("an object");
    decode(decoder, FeedEvent::Put(object.name, object.content))
}

fn decode(decoder: &mut Decoder, event: FeedEvent) -> Vec<String> {
    let describe = |event| match event {
        DecodedEvent::Update(Update::OptOut(_, _, opt_out)) => {
            format!(
                "opt-out {}",
                opt_out.map_or("-".into(), |opt_out| opt_out.value)
            )
        }
        DecodedEvent::Update(Update::Node(_, facts)) => if matches!(facts, Lookup::Unsure) {
            "unsure"
        } else {
            "node"
        }
        .into(),
        DecodedEvent::Update(Update::Pool(_)) => "pool".into(),
        DecodedEvent::Update(other) => format!("{other:?}"),
        DecodedEvent::Bad(_, _, item) => if item.is_some() { "bad" } else { "good" }.into(),
        other => format!("{other:?}"),
    };
    decoder.decode(event).into_iter().map(describe).collect()
}

#[test]
fn node_heartbeats_do_not_repeat_the_opt_out() {
    let mut decoder = Decoder::new(ResourceKind::Node, ApiGroup::V1);
    let node = |opt_out: &str, beat: u64| {
        json!({"metadata": {"name": "n",
        "resourceVersion": beat.to_string(), "annotations": {DO_NOT_RELEASE: opt_out}}})
    };
    assert_eq!(
        put(&mut decoder, &node("true", 1)),
        ["opt-out true", "node"]
    );
    for beat in 2..5 {
        assert_eq!(put(&mut decoder, &node("true", beat)), ["node"]);
    }
    assert_eq!(
        put(&mut decoder, &node("false", 5)),
        ["opt-out false", "node"]
    );
    assert_eq!(
        put(&mut decoder, &json!({"metadata": {"name": "n"}})),
        ["opt-out -", "node"]
    );
    assert_eq!(
        put(&mut decoder, &json!({"metadata": {"name": "n"}})),
        ["node"]
    );
    put(&mut decoder, &node("true", 6));
    assert_eq!(
        decode(&mut decoder, FeedEvent::Gone((String::new(), "n".into())))
            .last()
            .map(String::as_str),
        Some("opt-out -")
    );
}

#[test]
fn opt_out_remains_valid_while_the_object_cannot_be_decoded() {
    let mut nodes = Decoder::new(ResourceKind::Node, ApiGroup::V1);
    put(
        &mut nodes,
        &json!({"metadata": {"name": "n", "annotations": {DO_NOT_RELEASE: "true"}}}),
    );
    assert_eq!(
        put(
            &mut nodes,
            &json!({"metadata": {"name": "n", "annotations": 7}})
        ),
        ["bad", "opt-out unreadable", "unsure"]
    );
    assert_eq!(
        put(&mut nodes, &json!({"metadata": {"name": "n"}})),
        ["opt-out -", "node", "good"]
    );
    let mut pools = Decoder::new(ResourceKind::Pool, ApiGroup::V3);
    let pool = |spec: Value, annotations: Value| {
        json!({"metadata": {"name": "p",
        "annotations": annotations}, "spec": spec})
    };
    let good = json!({"cidr": "10.0.0.0/16"});
    let yes = json!({DO_NOT_RELEASE: "true"});
    assert_eq!(
        put(&mut pools, &pool(good.clone(), yes.clone())),
        ["pool", "opt-out true"]
    );
    assert_eq!(
        put(&mut pools, &pool(json!({"cidr": 7}), json!(null))),
        ["bad", "pool"]
    );
    assert_eq!(
        put(
            &mut pools,
            &pool(json!({"cidr": 7}), json!({DO_NOT_RELEASE: "false"}))
        ),
        ["bad"],
        "a value that permits releases is ignored"
    );
    assert_eq!(
        put(&mut pools, &pool(good, json!(null))),
        ["pool", "opt-out -", "good"]
    );
    assert_eq!(
        put(&mut pools, &pool(json!({"cidr": 7}), yes.clone())),
        ["bad", "opt-out true", "pool"],
        "a value that forbids releases is used"
    );
    assert_eq!(
        decode(&mut pools, FeedEvent::Gone((String::new(), "p".into()))),
        ["opt-out -", "good"]
    );
}

#[test]
fn nothing_is_released_while_the_v1_metadata_annotation_cannot_be_decoded() {
    for watched in [
        ResourceKind::Namespace,
        ResourceKind::Node,
        ResourceKind::Pool,
    ] {
        let mut decoder = Decoder::new(watched, ApiGroup::V1);
        let object = |annotations: Value| {
            json!({"metadata": {"name": "x",
            "annotations": annotations}, "spec": {"cidr": "10.0.0.0/16"}})
        };
        let inside = json!({"annotations": {DO_NOT_RELEASE: "true"}}).to_string();
        let mut opt_outs = |annotations: Value| {
            let events = put(&mut decoder, &object(annotations)).into_iter();
            events
                .filter(|event| event.starts_with("opt-out"))
                .collect::<Vec<_>>()
        };
        assert_eq!(
            opt_outs(json!({"projectcalico.org/metadata": inside})),
            ["opt-out true"],
            "{watched}"
        );
        assert_eq!(
            opt_outs(json!({"projectcalico.org/metadata": "rubbish"})),
            ["opt-out unreadable"],
            "{watched}"
        );
        assert_eq!(
            opt_outs(json!({"projectcalico.org/metadata": "rubbish", DO_NOT_RELEASE: "false"})),
            [""; 0],
            "{watched}: still unreadable"
        );
        assert_eq!(
            opt_outs(json!({"projectcalico.org/metadata": "{}"})),
            ["opt-out -"],
            "{watched}: the annotation was removed"
        );
    }
}

#[test]
fn every_kind_has_an_api_path_in_both_groups() {
    for (watched, group, kind, path) in [
        (
            ResourceKind::Block,
            ApiGroup::V1,
            "IPAMBlock",
            "/apis/crd.projectcalico.org/v1/ipamblocks",
        ),
        (
            ResourceKind::Pool,
            ApiGroup::V3,
            "IPPool",
            "/apis/projectcalico.org/v3/ippools",
        ),
        (
            ResourceKind::Config,
            ApiGroup::V1,
            "IPAMConfig",
            "/apis/crd.projectcalico.org/v1/ipamconfigs",
        ),
        (
            ResourceKind::Config,
            ApiGroup::V3,
            "IPAMConfiguration",
            "/apis/projectcalico.org/v3/ipamconfigurations",
        ),
        (ResourceKind::Node, ApiGroup::V1, "Node", "/api/v1/nodes"),
        (
            ResourceKind::Vm,
            ApiGroup::V3,
            "VirtualMachine",
            "/apis/kubevirt.io/v1/virtualmachines",
        ),
    ] {
        assert_eq!(place(watched, group), (kind, path.to_owned()));
        assert_eq!(of_kind(kind), Some(watched));
    }
    assert_eq!(of_kind("IPAMHandle"), None, "handles are not watched");
}

/// Returns an object with this namespace and name.
fn object(namespace: &str, name: &str, spec: &Value) -> Value {
    json!({"metadata": {"namespace": namespace, "name": name}, "spec": spec})
}

#[test]
fn affinity_replaces_one_with_the_same_name_and_another_owner() {
    let mut decoder = Decoder::new(ResourceKind::Affinity, ApiGroup::V3);
    let mut of = |owner: &str, deleted: bool| {
        let spec = json!({"state": "confirmed", "node": "n", "type": owner, "cidr": "10.0.0.0/26",
            "deleted": deleted});
        let describe = |event: String| {
            event.split_inclusive('(').take(2).collect::<String>()
                + if event.contains("Host") {
                    "host"
                } else {
                    "virtual"
                }
        };
        put(&mut decoder, &object("", "n-10-0-0-0-26", &spec))
            .into_iter()
            .map(describe)
            .collect::<Vec<_>>()
    };
    assert_eq!(of("host", false), ["Affinity(Put(host"]);
    assert_eq!(
        of("host", false),
        ["Affinity(Put(host"],
        "the same affinity again"
    );
    assert_eq!(
        of("virtual", false),
        ["Affinity(Gone(host", "Affinity(Put(virtual"]
    );
    assert_eq!(
        of("virtual", true),
        ["Affinity(Gone(virtual"],
        "half deleted"
    );
    assert_eq!(of("virtual", true), [""; 0]);
}

#[test]
fn only_the_default_object_of_a_singleton_kind_is_used() {
    for (watched, added, deleted) in [
        (
            ResourceKind::Config,
            "Config(Ok(Put(",
            "Config(Ok(Gone(())))",
        ),
        (
            ResourceKind::Cluster,
            "Cluster(Ok(Put(",
            "Cluster(Ok(Gone(())))",
        ),
        (ResourceKind::Settings, "Settings(Some(", "Settings(None)"),
    ] {
        let mut decoder = Decoder::new(watched, ApiGroup::V3);
        let [seen] = &put(&mut decoder, &object("", "default", &json!({})))[..] else {
            panic!("{watched}")
        };
        assert!(seen.starts_with(added), "{seen}");
        assert_eq!(put(&mut decoder, &object("", "other", &json!({}))), [""; 0]);
        assert_eq!(
            decode(
                &mut decoder,
                FeedEvent::Gone((String::new(), "other".into()))
            ),
            [""; 0]
        );
        assert_eq!(
            decode(
                &mut decoder,
                FeedEvent::Gone((String::new(), "default".into()))
            ),
            [deleted]
        );
    }
    let mut decoder = Decoder::new(ResourceKind::Config, ApiGroup::V3);
    let bad = put(
        &mut decoder,
        &object("", "default", &json!({"strictAffinity": 7})),
    );
    assert_eq!(
        bad,
        [
            "bad",
            r#"Config(Err("spec.strictAffinity: is not true or false"))"#
        ]
    );
}

#[test]
fn pods_and_vms_are_seen_absent_or_unsure() {
    for (watched, kind) in [
        (ResourceKind::Pod, "Pod"),
        (ResourceKind::Vm, "Vm"),
        (ResourceKind::Vmi, "Vmi"),
    ] {
        let mut decoder = Decoder::new(watched, ApiGroup::V3);
        let [seen] = &put(&mut decoder, &object("ns", "x", &json!({})))[..] else {
            panic!("{watched}")
        };
        assert!(
            seen.starts_with(&format!(r#"{kind}("ns", "x", Seen("#)),
            "{seen}"
        );
        let unsure = format!(r#"{kind}("ns", "x", Unsure)"#);
        assert_eq!(
            put(&mut decoder, &object("ns", "x", &json!(7))),
            ["bad", &unsure]
        );
        let absent = format!(r#"{kind}("ns", "x", Absent)"#);
        assert_eq!(
            decode(&mut decoder, FeedEvent::Gone(("ns".into(), "x".into()))),
            [&absent, "good"]
        );
    }
}

#[test]
fn namespace_exists_until_it_is_deleted_even_if_it_cannot_be_decoded() {
    let mut decoder = Decoder::new(ResourceKind::Namespace, ApiGroup::V3);
    let exists = r#"Namespace("x", true)"#;
    assert_eq!(put(&mut decoder, &object("", "x", &json!({}))), [exists]);
    assert_eq!(
        put(&mut decoder, &object("", "x", &json!(7))),
        ["bad", exists]
    );
    assert_eq!(
        decode(&mut decoder, FeedEvent::Gone((String::new(), "x".into()))),
        [r#"Namespace("x", false)"#, "good"]
    );
}

#[test]
fn label_that_looks_like_an_opt_out_is_reported_until_it_is_removed() {
    let mut decoder = Decoder::new(ResourceKind::Pool, ApiGroup::V3);
    let plain = object("", "p", &json!({"cidr": "10.0.0.0/16"}));
    let mut labelled = plain.clone();
    labelled["metadata"]["labels"] = json!({DO_NOT_RELEASE: "true"});
    let stray = r#"StrayKeys(Pool, "p", [Label("ipam-operator/do-not-release")])"#;
    assert_eq!(put(&mut decoder, &labelled), [stray, "pool"]);
    let none = r#"StrayKeys(Pool, "p", [])"#;
    assert_eq!(put(&mut decoder, &plain), [none, "pool"]);
    assert_eq!(put(&mut decoder, &plain), ["pool"]);
}
