//! The operator and `ipamctl check` report the same findings on the same dump.

use serde_json::{Value, json};

use crate::findings::{Found, count, example, on_a_dump};

#[test]
fn the_findings_agree_on_dumps_that_lack_a_kind() {
    for file in [
        "examples/leaky-cluster.yaml",
        "examples/leaky-cluster.v3.yaml",
    ] {
        let items = example(file);
        let all = on_a_dump(&items, "all");
        assert!(
            count(&all, "handle-count") > 0
                && count(&all, "handle-orphan") > 0
                && count(&all, "affinity-without-block") > 0,
            "{all:?}"
        );
        let without = |kind: &str| {
            let rest: Vec<Value> = items
                .iter()
                .filter(|o| o["kind"] != kind)
                .cloned()
                .collect();
            assert!(rest.len() < items.len(), "{file} has no {kind}");
            on_a_dump(&rest, &format!("without {kind}"))
        };
        for kind in [
            "Pod",
            "Node",
            "VirtualMachine",
            "VirtualMachineInstance",
            "IPReservation",
            "IPPool",
        ] {
            without(kind);
        }
        let of = |found: Found, prefixes: &[&str]| {
            found
                .iter()
                .filter(|f| prefixes.iter().any(|p| f.0.starts_with(p)))
                .count()
        };
        assert_eq!(
            of(without("IPAMHandle"), &["handle-"]),
            0,
            "{file}: a dump without handles has no findings on handles"
        );
        assert_eq!(
            of(
                without("BlockAffinity"),
                &["affinity-", "block-without-affinity", "duplicate-affinity"]
            ),
            0
        );
        assert_eq!(
            of(
                without("IPAMBlock"),
                &["affinity-", "handle-", "used-unallocated"]
            ),
            0,
            "{file}: a dump without blocks has no findings on blocks"
        );
    }
}

/// Returns variants of an object that cannot be decoded.
fn undecodable(object: &Value) -> Vec<Value> {
    let with = |path: &str, value: Value| {
        let mut object = object.clone();
        *object.pointer_mut(path).expect("found") = value;
        object
    };
    match object["kind"].as_str().unwrap_or_default() {
        "IPAMBlock" => {
            vec![
                with("/spec/cidr", json!("rubbish")),
                with("/spec/allocations", json!([7])),
                with("/spec/attributes", json!(3)),
            ]
        }
        "BlockAffinity" => {
            vec![
                with("/spec/cidr", json!("rubbish")),
                with("/spec/state", json!(7)),
            ]
        }
        "IPAMHandle" => vec![
            with("/spec/block", json!({"rubbish": 1})),
            with("/metadata/name", json!("another")),
            with("/spec/handleID", json!(7)),
            with("/metadata", json!({})),
        ],
        "IPPool" | "IPReservation" | "Pod" | "Node" => {
            vec![with("/spec", json!(7)), with("/metadata/labels", json!(7))]
        }
        _ => Vec::new(),
    }
}

#[test]
#[ignore = "needs optimisation"]
fn the_findings_agree_on_undecodable_and_duplicate_objects() {
    for file in [
        "examples/leaky-cluster.yaml",
        "examples/leaky-cluster.v3.yaml",
    ] {
        let mut items = example(file);
        items.iter_mut().for_each(|object| {
            if object["metadata"]["labels"].is_null() {
                object["metadata"]["labels"] = json!({});
            }
        });
        for kind in [
            "IPAMBlock",
            "BlockAffinity",
            "IPAMHandle",
            "IPPool",
            "IPReservation",
            "Pod",
            "Node",
        ] {
            let at = items
                .iter()
                .position(|o| o["kind"] == kind)
                .expect("one of each");
            for bad in undecodable(&items[at]) {
                let mut changed = items.clone();
                let case = format!("{kind}: {bad}");
                changed[at] = bad;
                on_a_dump(&changed, &case);
            }
            let mut twice = items[at].clone();
            twice["metadata"]["resourceVersion"] = json!("another");
            twice["metadata"]["generation"] = json!(99);
            if kind == "Pod" || kind == "Node" {
                twice["status"] = json!({});
            }
            on_a_dump(&[&items[..], &[twice]].concat(), &format!("{kind} twice"));
        }
    }
}
