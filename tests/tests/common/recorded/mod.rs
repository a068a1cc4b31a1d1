//! Replays the calls that Calico's library has answered. `tests/data/recorded` describes them.

mod calls;
mod state;

use std::fs::File;
use std::io::{BufRead as _, BufReader};

use flate2::read::GzDecoder;
use ipam::clock::SimClock;
use ipam::{Datastore, Ipam, MemStore};
use ipam_tests::repo;
use serde_json::{Value, json};

/// Differences of the recording after which this library now does what Calico did.
const MENDED: [&str; 1] = ["fault: queue order"];

/// One call differed for another reason, and also in the order of two queues. As in Calico, an
/// address that has cooled now comes before those that the call releases.
fn mend_queues(case: &mut Value) {
    if case["id"] == "77/44" {
        let blocks = &mut case["ourChanges"]["blocks"];
        blocks["10-1-24-0-29"]["spec"]["unallocated"] = json!([1, 0, 5]);
        blocks["10-2-3-0-30"]["spec"]["unallocated"] = json!([2, 1]);
    }
}

/// Of the 32 addresses of pool `a`, four are in use in the block of a nested pool. Calico counts the
/// whole block as available, and the recorded version of this library none of it.
fn mend_counts(case: &mut Value) {
    if case["id"] == "15/9" {
        case["ourResult"]["pools"]["a"]["available"] = json!(28);
    }
}

/// With overlapping blocks, the addresses may differ from Calico's, but none may be allocated already.
const OVERLAP: &str = "fault: borrows an address that an overlapping block has allocated";

const KINDS: [(&str, &str); 7] = [
    ("config", "IPAMConfig"),
    ("pools", "IPPool"),
    ("reservations", "IPReservation"),
    ("blocks", "IPAMBlock"),
    ("affinities", "BlockAffinity"),
    ("handles", "IPAMHandle"),
    ("nodes", "Node"),
];

/// Returns the objects of a recorded state after these changes.
fn objects(start: &Value, changes: &Value) -> Vec<Value> {
    let mut objects = Vec::new();
    for (field, kind) in KINDS {
        let mut all = start[field].as_object().cloned().unwrap_or_default();
        all.extend(changes[field].as_object().cloned().unwrap_or_default());
        for (name, recorded) in all {
            let Value::Object(fields) = recorded else {
                continue;
            };
            let version = if kind == "Node" {
                "v1"
            } else {
                "crd.projectcalico.org/v1"
            };
            let mut object =
                json!({"apiVersion": version, "kind": kind, "metadata": {"name": name}});
            for (key, value) in fields {
                match key.as_str() {
                    "spec" | "status" => object[key] = value,
                    "deleting" => {
                        object["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z")
                    }
                    _ => object["metadata"][key] = value,
                }
            }
            objects.push(object);
        }
    }
    objects
}

pub fn in_memory(objects: &[Value]) -> MemStore {
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
    ipam_tests::dumps::load(&[&list.to_string()])
        .expect("loads")
        .dump
        .store
}

/// Replays every `step`-th call on a store that has only its objects.
pub async fn replay<S: Datastore>(step: usize, store_with: impl AsyncFn(&[Value]) -> S) {
    let file = File::open(repo("tests/data/recorded/calls.jsonl.gz")).expect("exists");
    let reasons = std::fs::read_to_string(repo("tests/data/recorded/README.md")).expect("exists");
    let mut failures = Vec::new();
    let mut count = 0;
    for line in BufReader::new(GzDecoder::new(file)).lines().step_by(step) {
        let mut case: Value = serde_json::from_str(&line.expect("read")).expect("JSON");
        mend_queues(&mut case);
        mend_counts(&mut case);
        let difference = case["difference"].as_str().unwrap_or_default();
        if let Some((_, name)) = difference.split_once(": ") {
            assert!(reasons.contains(&format!("| {name} |")), "{name}");
        }
        let store = store_with(&objects(&case["start"], &Value::Null)).await;
        if let Err(why) = replay_one(store, &case, difference).await {
            failures.push(format!(
                "{} {} {difference}: {why}",
                case["id"], case["call"]["op"]
            ));
        }
        count += 1;
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert_eq!(count, 341_usize.div_ceil(step));
}

async fn replay_one<S: Datastore>(store: S, case: &Value, difference: &str) -> Result<(), String> {
    let before = in_memory(&objects(&case["start"], &Value::Null));
    let ipam = Ipam::new(store.clone(), SimClock::new(calls::parsed(&case["now"])));
    let got = calls::call(&ipam, &case["call"]).await;
    if difference == OVERLAP {
        let is_held =
            |ip: &Value| state::is_allocated(&before, calls::parsed::<ipnet::IpNet>(ip).addr());
        assert!(calls::list(&case["ourResult"]["v4"]).any(is_held));
        return if calls::list(&got["v4"]).any(is_held) {
            Err(got.to_string())
        } else {
            Ok(())
        };
    }
    let (want, changes) = if difference.is_empty() || MENDED.contains(&difference) {
        (&case["result"], &case["changes"])
    } else {
        (&case["ourResult"], &case["ourChanges"])
    };
    if !calls::agree(&got, want) {
        return Err(format!("{got} instead of {want}"));
    }
    let want = state::lines(&in_memory(&objects(&case["start"], changes)), &before).await;
    let got = state::lines(&store, &before).await;
    if got != want {
        return Err(format!(
            "{:?} instead of {:?}",
            Vec::from_iter(got.difference(&want)),
            Vec::from_iter(want.difference(&got))
        ));
    }
    Ok(())
}
