//! The operator and `ipamctl check` report the same findings on the same input, for dumps and for
//! clusters.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::executor::block_on;
use ipam::audit::AnyFinding;
use ipam_accounting::Inventory;
use ipam_accounting::Time;
use ipam_accounting::schedule::GracePeriods;
use ipam_client::{ClusterWatcher, KubeStore};
use ipam_inspect::snapshot;
use ipam_objects::ApiGroup;
use ipam_objects::text::time;
use ipam_operator::clocks::Now;
use ipam_operator::config::OperatorConfig;
use ipam_operator::execute::index_repair::IndexRepair;
use ipam_operator::operator::session::Session;
use ipam_operator::state::sources::{MemFeed, UpdateSource as _};
use ipam_operator::state::view::View;
use ipam_tests::control_plane::{ControlPlane, create, remove};
use ipamctl::args::InputArgs;
use ipamctl::check::check;
use ipamctl::snapshot::{Loaded, loaded};
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tokio::time::timeout;

/// Kind, object and message of each finding: the parts that both outputs contain.
type Found = BTreeSet<(String, String, String)>;

fn now() -> Time {
    time("2026-11-29T20:35:20Z").expect("a time")
}

fn found<'a>(findings: impl Iterator<Item = &'a AnyFinding>) -> Found {
    findings
        .map(|f| {
            (
                f.kind.name().into(),
                f.object.to_string(),
                f.message.clone(),
            )
        })
        .collect()
}

fn checked(mut loaded: Loaded) -> Found {
    let report = check(&mut loaded, &GracePeriods::default(), now()).expect("readable");
    report
        .findings
        .iter()
        .map(|f| (f["kind"].clone(), f["object"].clone(), f["message"].clone()))
        .collect()
}

/// Returns the findings of the operator's main loop on a dump.
fn audited(session: &mut Session) -> Found {
    let mut feed = MemFeed::of(&session.dump);
    let view = &mut session.operator.view;
    feed.drain(&mut |update| view.apply(&update))
        .expect("memory is never invalidated");
    view.cache.set_time(Some(now()));
    let snapshot =
        block_on(IndexRepair::read(session.dump.store.clone(), &feed)).expect("memory can be read");
    let mut index_repair = IndexRepair::default();
    index_repair.observe(&snapshot, view, Now::both(now()));
    found(index_repair.findings())
}

/// Returns the findings on a dump of these objects, after checking that all tools agree.
fn on_a_dump(items: &[Value], case: &str) -> Found {
    let mut file = NamedTempFile::new().expect("a file");
    file.write_all(
        json!({"apiVersion": "v1", "kind": "List", "items": items})
            .to_string()
            .as_bytes(),
    )
    .expect("written");
    let path = file.path().to_path_buf();
    let by_check = checked(
        loaded(
            &InputArgs {
                from: vec![path.clone()],
                ..InputArgs::default()
            },
            &[],
        )
        .expect("loads"),
    );
    let mut session =
        Session::load(&[path], &[], &OperatorConfig::default(), &mut |_| {}).expect("loads");
    assert_eq!(audited(&mut session), by_check, "main loop: {case}");
    assert_eq!(
        found(session.findings(now()).iter()),
        by_check,
        "fast-forward: {case}"
    );
    by_check
}

fn example(file: &str) -> Vec<Value> {
    let path: PathBuf = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file);
    let dump: Value =
        yaml_serde::from_str(&std::fs::read_to_string(path).expect("the example")).expect("YAML");
    dump["items"].as_array().expect("a list").clone()
}

fn count(found: &Found, kind: &str) -> usize {
    found.iter().filter(|f| f.0 == kind).count()
}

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

/// Returns the findings of the operator on a cluster, and those of `ipamctl check`.
async fn on_a_cluster(store: &KubeStore) -> (Found, Found) {
    let (mut follower, mut view) = (ClusterWatcher::new(store, None, true), View::live());
    loop {
        follower
            .drain(&mut |update| view.apply(&update))
            .expect("in sync");
        if view.gate().is_ok() {
            break;
        }
        timeout(Duration::from_secs(60), follower.ready())
            .await
            .unwrap_or_else(|_| panic!("{:?}", view.gate().err()));
    }
    let read = IndexRepair::read(store.clone(), &follower)
        .await
        .expect("readable");
    let mut index_repair = IndexRepair::default();
    index_repair.observe(&read, &view, Now::both(now()));
    let mut cache = Inventory::new();
    let dump = snapshot(store, &mut |update| update.apply(&mut cache))
        .await
        .expect("readable");
    let by_check = tokio::task::block_in_place(|| checked(Loaded::new(dump, cache)));
    (found(index_repair.findings()), by_check)
}

async fn on_a_server(group: ApiGroup, file: &str) {
    let plane = ControlPlane::start(group).await;
    plane.fill(file).await;
    let store = KubeStore::new(plane.connection().await, group);
    let (by_operator, by_check) = on_a_cluster(&store).await;
    assert_eq!(by_operator, by_check);
    let on_the_dump = on_a_dump(&example(file), file);
    assert_eq!(
        by_operator, on_the_dump,
        "a cluster and its dump have the same findings"
    );

    // A handle and a block that the CRD schemas accept, but that cannot be decoded.
    let client = plane.client().await;
    let path = |plural: &str| format!("/apis/{}/{plural}", group.api_version());
    let object = |kind: &str, name: &str, spec: Value| {
        json!({"apiVersion": group.api_version(),
        "kind": kind, "metadata": {"name": name}, "spec": spec})
    };
    create(
        &client,
        &path("ipamhandles"),
        &object(
            "IPAMHandle",
            "bad",
            json!({"handleID": "bad", "block": {"rubbish": 1}, "deleted": false}),
        ),
    )
    .await;
    let block = json!({"cidr": "10.99.0.0/30", "allocations": [null, null, null, null],
        "unallocated": [0, 0], "attributes": [], "strictAffinity": false, "deleted": false});
    create(
        &client,
        &path("ipamblocks"),
        &object("IPAMBlock", "10-99-0-0-30", block),
    )
    .await;
    let (by_operator, by_check) = on_a_cluster(&store).await;
    assert_eq!(by_operator, by_check);
    let bad: Vec<&str> = by_operator
        .iter()
        .filter(|f| f.0 == "bad-object")
        .map(|f| f.1.as_str())
        .collect();
    assert!(
        bad.contains(&"IPAMHandle/bad") && bad.contains(&"IPAMBlock/10-99-0-0-30"),
        "{bad:?}"
    );

    // A list without any handle is still complete: every handle is missing.
    let handles = snapshot(&store, &mut |_| {})
        .await
        .expect("readable")
        .store
        .rows::<ipam::model::HandleKind>();
    for row in handles {
        remove(
            &client,
            &format!(
                "{}/{}",
                path("ipamhandles"),
                row.key.as_str().to_lowercase()
            ),
        )
        .await;
    }
    remove(&client, &format!("{}/bad", path("ipamhandles"))).await;
    let (by_operator, by_check) = on_a_cluster(&store).await;
    assert_eq!(by_operator, by_check);
    assert!(
        count(&by_operator, "handle-missing") > 20,
        "{by_operator:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn the_findings_agree_on_a_v1_cluster() {
    on_a_server(ApiGroup::V1, "examples/leaky-cluster.yaml").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn the_findings_agree_on_a_v3_cluster() {
    on_a_server(ApiGroup::V3, "examples/leaky-cluster.v3.yaml").await;
}
