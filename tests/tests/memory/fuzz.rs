//! A moment of each fuzz target, old objects, and large inputs.

use std::time::Duration;

use ipam::MonotonicClock;
use ipam_tests::fuzz::{Input, TARGETS, corpus, objects};
use serde_json::{Value, json};

use crate::report_target::REPORT;

#[test]
#[ignore = "needs optimisation"]
fn random_changes_of_valid_inputs_violate_no_condition() {
    for target in TARGETS.iter().chain([&REPORT]) {
        let violations = target.run(0..target.share);
        assert_eq!(violations, 0, "{}", target.name);
    }
}

#[test]
#[ignore = "needs optimisation"]
fn valid_inputs_violate_no_condition() {
    for target in TARGETS.iter().chain([&REPORT]) {
        target.check_corpus();
    }
}

/// Returns the fields that were lost or changed. Empty fields may be left out.
fn lost(before: &Value, after: &Value, path: &str) -> Vec<String> {
    let inside = |name: &str, value, other| lost(value, other, &format!("{path}/{name}"));
    match (before, after) {
        (Value::Object(fields), _) => {
            let fields = fields.iter();
            fields
                .flat_map(|(name, value)| inside(name, value, &after[name]))
                .collect()
        }
        (Value::Array(items), _) => {
            let items = items.iter().enumerate();
            items
                .flat_map(|(n, value)| inside(&n.to_string(), value, &after[n]))
                .collect()
        }
        _ if before == after || before.is_null() || before == "" => Vec::new(),
        _ => vec![format!("{path}: {before} became {after}")],
    }
}

#[test]
fn objects_of_old_versions_and_other_programs_lose_nothing_when_written() {
    let mut count = 0;
    for object in corpus("object") {
        let version = object["apiVersion"].as_str().expect("a version");
        let is_row = version.contains("projectcalico.org");
        if is_row && object["kind"] != "KubeControllersConfiguration" {
            let written = objects::rewritten(object).unwrap_or_else(|| panic!("{object}"));
            assert_eq!(lost(object, &written, ""), Vec::<String>::new());
            count += 1;
        }
    }
    assert!(count > 30, "{count}");
}

#[test]
#[ignore = "run by tests/long/speed"]
fn time_grows_linearly_with_the_size_of_the_input() {
    let addresses = |n| (0..n).map(|n: u32| std::net::Ipv4Addr::from(n).to_string());
    let list = |n| addresses(n).collect::<Vec<_>>();
    let pod = |metadata, status| {
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata,
            "status": status})
    };
    let inputs: [(&str, &dyn Fn(u32) -> Value); 9] = [
        ("object", &|n| {
            let prefix = 32 - n.ilog2();
            let entry = |i: u32| json!({ "handle_id": i.to_string() });
            let allocations: Vec<u32> = (0..n).collect();
            let attributes: Value = (0..n).map(entry).collect();
            json!({"apiVersion": "projectcalico.org/v3", "kind": "IPAMBlock",
                "metadata": {"name": format!("10-0-0-0-{prefix}"), "uid": "u"},
                "spec": {"cidr": format!("10.0.0.0/{prefix}"), "allocations": allocations,
                    "unallocated": [], "attributes": attributes}})
        }),
        ("object", &|n| {
            let blocks: serde_json::Map<String, Value> = addresses(n)
                .map(|ip| (format!("{ip}/32"), 1.into()))
                .collect();
            json!({"apiVersion": "projectcalico.org/v3", "kind": "IPAMHandle",
                "metadata": {"name": "h", "uid": "u"},
                "spec": {"handleID": "h", "block": blocks}})
        }),
        ("object", &|n| {
            let annotation = json!({"cni.projectcalico.org/podIPs": list(n).join(",")});
            pod(json!({ "annotations": annotation }), json!({}))
        }),
        ("object", &|n| {
            let ips: Value = addresses(n).map(|ip| json!({ "ip": ip })).collect();
            pod(json!({}), json!({ "podIPs": ips }))
        }),
        ("selector", &|n| {
            format!("a in {{'{}'}}", list(n).join("','")).into()
        }),
        ("selector", &|n| {
            format!("{}all()", "a != 'b' && ".repeat(n as usize)).into()
        }),
        ("name", &|n| "10-".repeat(n as usize).into()),
        ("dump", &|n| {
            let object =
                |name| json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}});
            json!({"items": addresses(n).map(object).collect::<Value>()})
        }),
        ("config", &|n| {
            json!({"apiVersion": "ipam-operator/v1", "kind": "OperatorConfig",
                "optOut": {"cidrs": list(n)}})
        }),
    ];
    for (name, input) in inputs {
        let target = TARGETS
            .iter()
            .find(|target| target.name == name)
            .expect("a target");
        let took = |size, times| -> Duration {
            let value = input(size);
            let (changed, mangled) = (value.clone(), false);
            let input = Input {
                intact: &value,
                changed,
                mangled,
            };
            let clock = MonotonicClock::start();
            (0..times).for_each(|_| (target.check)(&input));
            clock.elapsed()
        };
        // An input takes as long as 16 inputs of a 16th of its size, and 16 times as long if the
        // time is quadratic. Other processes disturb both measurements alike, as they are equally
        // long.
        let linear = (0..10).any(|_| took(1 << 14, 1) < took(1 << 10, 16) * 4);
        let small = input(2);
        assert!(linear, "{name}: {small}");
        let is_row = small["spec"].is_object() && name == "object";
        assert!(!is_row || objects::rewritten(&small).is_some(), "{small}");
    }
}
