//! Objects of older versions of Calico and of other programs, in both API groups: how they are
//! judged, and that a write keeps everything that is not known.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr};

use chrono::TimeDelta;
use futures::executor::block_on;
use ipam::Ipam;
use ipam::assign::AssignIp;
use ipam::model::BlockKind;
use ipam_accounting::schedule::{GracePeriods, LeakState};
use ipam_accounting::{Time, VerdictKind};
use ipam_dump::CompleteKind;
use ipam_objects::ApiGroup;
use ipam_objects::wire::encode;
use ipam_operator::clocks::SimClock;
use ipam_operator::config::OperatorConfig;
use ipam_operator::execute::event::ActionKind;
use ipam_operator::operator::session::Session;
use ipam_tests::dumps::file;
use ipam_tests::fuzz::objects::rewritten;
use ipam_tests::golden::golden_tables;
use ipam_tests::lab::objects;
use ipam_tests::repo;
use ipamctl::args::InputArgs;
use ipamctl::check::{CheckReport, check};
use ipamctl::snapshot::loaded;
use serde::Deserialize;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

const CORPUS: &str = "tests/data/foreign-objects.yaml";
const GROUPS: [ApiGroup; 2] = [ApiGroup::V1, ApiGroup::V3];
/// Kinds of which a missing object does not exist.
const COMPLETE: [CompleteKind; 3] = [
    CompleteKind::Pod,
    CompleteKind::VirtualMachine,
    CompleteKind::VirtualMachineInstance,
];

#[derive(Deserialize)]
struct Corpus {
    allocations: Vec<Allocation>,
    objects: Vec<Stored>,
}

#[derive(Deserialize)]
struct Allocation {
    what: String,
    entry: Value,
    rule: String,
    released: String,
}

#[derive(Deserialize)]
struct Stored {
    what: String,
    stored: Vec<Value>,
    written: Option<Value>,
    findings: Vec<String>,
    actions: Vec<String>,
}

fn corpus() -> Corpus {
    let text = std::fs::read_to_string(repo(CORPUS)).expect("found");
    yaml_serde::from_str(&text).expect("rows")
}

fn now() -> Time {
    "2026-11-29T20:00:00Z".parse().expect("a time")
}

/// Returns an object as this group stores it, with fields that no version knows.
fn stored(object: &Value, group: ApiGroup) -> Value {
    let mut object = object.clone();
    object["apiVersion"] = group.api_version().into();
    object["metadata"]["uid"] = "u".into();
    object["metadata"]["resourceVersion"] = "7".into();
    for part in ["metadata", "spec"] {
        object[part]["futureField"] = json!({ "a": [1, null] });
    }
    let spec = &mut object["spec"];
    if group == ApiGroup::V3 && spec["deleted"].is_string() {
        spec["deleted"] = (spec["deleted"] == "true").into();
    }
    object
}

/// Returns a pod on the only node, which reports an address.
fn pod(namespace: &str, name: &str, ip: IpAddr) -> Value {
    objects::pod(namespace, name, "node-1", &[&ip.to_string()])
}

/// Writes a dump of the objects, in a cluster with one node and no pods of the corpus.
fn dump(objects: &[Value], group: ApiGroup) -> NamedTempFile {
    let is_single = |object: &Value| object["spec"]["cidr"] == "10.0.0.0/32";
    let block_size = if objects.iter().any(is_single) {
        32
    } else {
        30
    };
    let mut items = vec![
        json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": "node-1" } }),
        json!({ "apiVersion": group.api_version(), "kind": "IPPool",
            "metadata": { "name": "p" }, "spec": { "cidr": "10.0.0.0/16", "blockSize": block_size } }),
    ];
    // Pods of two namespaces show that the list of pods is complete.
    for namespace in ["a", "b"] {
        let mut other = pod(namespace, "other", Ipv4Addr::LOCALHOST.into());
        other["spec"]["hostNetwork"] = true.into();
        items.push(other);
    }
    items.extend_from_slice(objects);
    file(&json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string())
}

fn session(dump: &NamedTempFile) -> Session {
    let (files, config) = ([dump.path().into()], OperatorConfig::default());
    Session::load(&files, &COMPLETE, &config, &mut |_| {}).expect("loads")
}

fn checked(dump: &NamedTempFile) -> CheckReport {
    let source = InputArgs {
        from: vec![dump.path().into()],
        ..InputArgs::default()
    };
    let mut loaded = loaded(&source, &COMPLETE).expect("loads");
    check(&mut loaded, &GracePeriods::default(), now()).expect("readable")
}

/// Returns an address in the block of a row.
fn address(row: usize, ordinal: u8) -> IpAddr {
    let row = u8::try_from(row).expect("few rows");
    Ipv4Addr::new(10, 0, row, ordinal).into()
}

/// Returns one block per row. Its first address has the entry of the row.
fn blocks(rows: &[Allocation], group: ApiGroup) -> Vec<Value> {
    let block = |(n, row): (usize, &Allocation)| {
        let mut entry = row.entry.clone();
        entry["futureField"] = 1.into();
        let block = json!({ "kind": "IPAMBlock", "metadata": { "name": format!("10-0-{n}-0-30") },
            "spec": { "cidr": format!("10.0.{n}.0/30"), "affinity": "host:node-1",
                "allocations": [0, null, null, null], "unallocated": [1, 2, 3],
                "attributes": [entry] } });
        stored(&block, group)
    };
    rows.iter().enumerate().map(block).collect()
}

fn released(state: Option<LeakState>) -> &'static str {
    match state {
        None => "never",
        Some(LeakState::Grace) => "after the grace period",
        Some(LeakState::WithNode) => "with the other addresses of the node",
        Some(other) => other.as_str(),
    }
}

#[test]
fn allocations_of_other_programs_are_released_only_if_their_owner_is_gone() {
    let rows = corpus().allocations;
    for group in GROUPS {
        let blocks = blocks(&rows, group);
        let dump = dump(&blocks, group);
        let report = checked(&dump);
        let mut leaked = BTreeSet::new();
        for (n, row) in rows.iter().enumerate() {
            let found = &report.allocations[n];
            assert_eq!(found.ip, address(n, 0));
            let state = (
                found.rule,
                released(found.state.and_then(|state| state.basic())),
            );
            assert_eq!(state, (&*row.rule, &*row.released), "{}", row.what);
            leaked.extend(found.state.map(|state| (found.ip, state)));
        }

        let mut session = session(&dump);
        let ipam = Ipam::new(session.dump.store.clone(), SimClock::new(now()));
        for n in 0..rows.len() {
            let request = AssignIp::new(address(n, 3), "node-1").handle("new");
            block_on(ipam.assign_ip(&request)).expect("free");
        }
        let document = session.fast_forward(now());
        let releases = document.events.iter();
        let releases = releases.filter(|event| event.action == ActionKind::ReleaseAddress);
        let mut done = BTreeSet::new();
        for event in releases {
            let (ip, waited) = (event.ip.expect("an address"), event.at - now());
            let state = *leaked.iter().find(|(leak, _)| *leak == ip).expect("a leak");
            assert!(state.1 != LeakState::Grace || waited >= TimeDelta::minutes(15));
            done.insert(state);
        }
        assert_eq!(done, leaked);

        // Both writes have kept what the other entries contain.
        for (n, row) in session.dump.store.rows::<BlockKind>().iter().enumerate() {
            let written = Value::Object(encode(row, group));
            let mut before = blocks[n].clone();
            assert_eq!(
                written["spec"]["futureField"],
                before["spec"]["futureField"]
            );
            let entry = before["spec"]["attributes"][0].as_object_mut();
            let entry = entry.expect("an entry");
            entry.retain(|_, value| !value.is_null());
            if !leaked.iter().any(|(ip, _)| *ip == address(n, 0)) {
                assert_eq!(written["spec"]["attributes"][0], json!(entry));
            }
        }
    }
}

#[test]
fn reported_addresses_are_in_use_whoever_has_allocated_them() {
    let rows = corpus().allocations;
    let mut objects = blocks(&rows, ApiGroup::V1);
    objects.extend((0..rows.len()).map(|n| pod("a", &format!("pod-{n}"), address(n, 0))));
    let dump = dump(&objects, ApiGroup::V1);
    for found in checked(&dump).allocations {
        assert_eq!(found.verdict, VerdictKind::InUse, "{}", found.ip);
    }
    let events = session(&dump).fast_forward(now()).events;
    assert!(events.is_empty(), "{events:?}");
}

/// Applies a JSON merge patch.
fn patch(value: &mut Value, changes: &Value) {
    let Some(changes) = changes.as_object() else {
        *value = changes.clone();
        return;
    };
    if !value.is_object() {
        *value = json!({});
    }
    for (name, change) in changes {
        if change.is_null() {
            value.as_object_mut().expect("an object").remove(name);
        } else {
            patch(&mut value[name.as_str()], change);
        }
    }
}

/// Returns what is wrong about a row in one of the groups.
fn mistakes(row: &Stored, group: ApiGroup) -> Vec<String> {
    let mut wrong = Vec::new();
    let mut compare = |found: Value, expected: Value| {
        if found != expected {
            wrong.push(format!(
                "{} in {group}: {found} is not {expected}",
                row.what
            ));
        }
    };
    let objects: Vec<Value> = row.stored.iter().map(|o| stored(o, group)).collect();
    let dump = dump(&objects, group);
    let findings = checked(&dump).findings;
    let findings: Vec<&str> = findings.iter().map(|finding| &*finding["kind"]).collect();
    compare(json!(findings), json!(row.findings));
    let document = session(&dump).fast_forward(now());
    let actions = document.events.iter().map(|event| event.action.as_str());
    compare(actions.collect(), json!(row.actions));
    // The operator causes no inconsistencies.
    compare(document.findings.len().into(), findings.len().into());

    let Some(changes) = &row.written else {
        let kept = ["half-deleted", "bad-object"];
        compare(
            findings.iter().any(|kind| kept.contains(kind)).into(),
            true.into(),
        );
        if findings.contains(&"bad-object") {
            compare(rewritten(&objects[0]).is_none().into(), true.into());
        }
        return wrong;
    };
    let mut expected = objects[0].clone();
    patch(&mut expected, changes);
    if group == ApiGroup::V3 && expected["kind"] == "BlockAffinity" {
        expected["spec"]["deleted"] = false.into();
    }
    compare(rewritten(&objects[0]).unwrap_or_default(), expected);
    wrong
}

#[test]
fn objects_of_older_versions_are_upgraded_without_loss() {
    let rows = corpus().objects;
    let each = rows.iter().flat_map(|row| GROUPS.map(|group| (row, group)));
    let wrong: Vec<String> = each.flat_map(|(row, group)| mistakes(row, group)).collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn names(names: &[String]) -> String {
    let names: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
    if names.is_empty() {
        "–".into()
    } else {
        names.join(", ")
    }
}

#[test]
fn the_table_of_old_and_foreign_objects_is_up_to_date() {
    let corpus = corpus();
    let mut allocations =
        String::from("| The allocation names | Rule | Released |\n|---|---|---|\n");
    for row in corpus.allocations {
        let _ = writeln!(
            allocations,
            "| {} | `{}` | {} |",
            row.what, row.rule, row.released
        );
    }
    let mut objects = String::from(
        "| Object | Findings | Actions of the operator | Fields that the next write corrects |\n\
         |---|---|---|---|\n",
    );
    for row in corpus.objects {
        let parts = row.written.as_ref().and_then(Value::as_object);
        let fields = parts.into_iter().flatten().flat_map(|(part, fields)| {
            let fields = fields.as_object().expect("fields").keys();
            fields.map(move |field| format!("{part}.{field}"))
        });
        let written = match &row.written {
            Some(_) => names(&fields.collect::<Vec<_>>()),
            None => "is not written".into(),
        };
        let (findings, actions) = (names(&row.findings), names(&row.actions));
        let _ = writeln!(
            objects,
            "| {} | {findings} | {actions} | {written} |",
            row.what
        );
    }
    golden_tables(
        "tests/data/foreign-objects.md",
        &[
            (
                "allocations in tests/data/foreign-objects.yaml",
                allocations,
            ),
            ("objects in tests/data/foreign-objects.yaml", objects),
        ],
    );
}
