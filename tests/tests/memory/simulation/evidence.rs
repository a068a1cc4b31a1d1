//! Evidence for addresses in Kubernetes objects, from the text of the objects to the releases that
//! follow, on a live node and with all timers.

mod multus;

use std::io::Write as _;
use std::path::PathBuf;

use ipam_accounting::VerdictKind;
use ipam_accounting::explain::Explanation;
use ipam_accounting::schedule::GracePeriods;
use ipam_inspect::release_rules::AnyLeakState;
use ipam_objects::text::time;
use ipam_operator::config::OperatorConfig;
use ipam_operator::operator::session::Session;
use ipam_tests::lab::objects::{calico, node};
use ipamctl::check::{CheckReport, check};
use ipamctl::show::assignment;
use ipamctl::snapshot::{Loaded, loaded};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

const NOW: &str = "2026-11-29T20:00:00Z";

/// Writes a dump of node `a`, a pod that runs there, and the given objects.
fn dump(objects: &[Value]) -> NamedTempFile {
    let mut items = vec![
        node("a", json!({})),
        pod(
            "settled",
            json!({}),
            json!({ "phase": "Running", "podIP": "10.9.9.9" }),
        ),
        calico("IPPool", "p", json!({ "cidr": "10.0.0.0/16" })),
    ];
    items.extend_from_slice(objects);
    let mut file = NamedTempFile::new().expect("a file");
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": items });
    file.write_all(list.to_string().as_bytes())
        .expect("written");
    file
}

fn pod(name: &str, mut metadata: Value, status: Value) -> Value {
    (metadata["name"], metadata["namespace"]) = (name.into(), "ns".into());
    // A pod in another namespace makes the list of pods count as complete.
    if name == "settled" {
        metadata["namespace"] = "other".into();
    }
    json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": { "nodeName": "a" },
        "status": status })
}

/// Creates a block of node `a` with the given handles and owners, each at its ordinal.
fn block(cidr: &str, held: &[(u32, &str, Value)]) -> Value {
    let prefix: u32 = cidr
        .split('/')
        .nth(1)
        .expect("a prefix")
        .parse()
        .expect("a number");
    let size = 1 << (32 - prefix);
    let index = |ordinal: u32| held.iter().position(|h| h.0 == ordinal);
    let attributes: Vec<Value> = held
        .iter()
        .map(|(_, handle, owner)| json!({ "handle_id": handle, "secondary": owner }))
        .collect();
    json!({
        "apiVersion": "crd.projectcalico.org/v1",
        "kind": "IPAMBlock",
        "metadata": { "name": cidr.replace(['.', '/'], "-"), "resourceVersion": "1", "uid": cidr },
        "spec": {
            "affinity": "host:a",
            "allocations": (0..size).map(index).collect::<Vec<_>>(),
            "attributes": attributes,
            "cidr": cidr,
            "deleted": false,
            "sequenceNumber": 9,
            "sequenceNumberForAllocation": held.iter().map(|h| (h.0.to_string(),
                json!(1))).collect::<serde_json::Map<_, _>>(),
            "strictAffinity": false,
            "unallocated": (0..size).filter(|o| index(*o).is_none()).collect::<Vec<_>>()
        }
    })
}

fn of_pod(name: &str) -> Value {
    json!({ "namespace": "ns", "pod": name, "node": "a" })
}

/// Returns the addresses that the operator releases within a day, in order, each with the time.
fn released(objects: &[Value]) -> Vec<String> {
    let file = dump(objects);
    let paths = [PathBuf::from(file.path())];
    let mut session =
        Session::load(&paths, &[], &OperatorConfig::default(), &mut |_| {}).expect("loads");
    let document = session.fast_forward(time(NOW).expect("a time"));
    assert_eq!(document.summary.not_ready, None);
    document
        .events
        .iter()
        .filter_map(|e| Some(format!("{} {}", e.at.format("%H:%M:%S"), e.ip?)))
        .collect()
}

fn load(objects: &[Value]) -> Loaded {
    let file = dump(objects);
    let source = ipamctl::args::InputArgs {
        from: vec![file.path().into()],
        ..Default::default()
    };
    loaded(&source, &[]).expect("loads")
}

fn checked(loaded: &mut Loaded) -> CheckReport {
    let now = time(NOW).expect("a time");
    check(loaded, &GracePeriods::default(), now).expect("readable")
}

#[test]
fn a_terminating_pod_keeps_its_address_while_it_may_run() {
    let deleted = |at: &str| {
        json!({ "deletionTimestamp": at, "annotations": {
        "cni.projectcalico.org/podIP": "" } })
    };
    let status = |ip: &str, state: Value| {
        json!({ "phase": "Running", "podIP": ip,
        "containerStatuses": [{ "state": state }] })
    };
    let (runs, ended) = (
        json!({ "running": {} }),
        json!({ "terminated": { "exitCode": 0 } }),
    );
    let objects = [
        // The termination grace period of the pod ends in two hours, and its container runs.
        pod(
            "runs",
            deleted("2026-11-29T22:00:00Z"),
            status("10.0.0.0", runs.clone()),
        ),
        pod(
            "overdue",
            deleted("2026-11-29T19:00:00Z"),
            status("10.0.0.1", runs),
        ),
        pod(
            "ended",
            deleted("2026-11-29T22:00:00Z"),
            status("10.0.0.2", ended.clone()),
        ),
        pod(
            "past",
            deleted("2026-11-29T19:59:00Z"),
            status("10.0.0.3", ended.clone()),
        ),
        pod(
            "just",
            deleted("2026-11-29T19:59:01Z"),
            status("10.0.0.4", ended.clone()),
        ),
        pod(
            "unreadable",
            deleted("two hours ago"),
            status("10.0.0.5", ended),
        ),
        block(
            "10.0.0.0/28",
            &[
                (0, "g", of_pod("runs")),
                (1, "h", of_pod("overdue")),
                (2, "i", of_pod("ended")),
                (3, "j", of_pod("past")),
                (4, "k", of_pod("just")),
                (5, "l", of_pod("unreadable")),
            ],
        ),
    ];
    assert_eq!(
        released(&objects),
        [
            "20:15:00 10.0.0.3",
            "20:15:01 10.0.0.4",
            "22:16:00 10.0.0.2"
        ]
    );
    let mut loaded = load(&objects);
    let leaked = |report: CheckReport| {
        report
            .allocations
            .iter()
            .filter(|a| a.verdict == VerdictKind::Leaked)
            .map(|a| a.ip.to_string())
            .collect::<Vec<_>>()
    };
    assert_eq!(leaked(checked(&mut loaded)), ["10.0.0.3"]);
    assert_eq!(
        leaked(
            check(
                &mut loaded,
                &GracePeriods::default(),
                time("2026-11-29T22:01:00Z").expect("a time")
            )
            .expect("readable")
        ),
        ["10.0.0.2", "10.0.0.3", "10.0.0.4"]
    );
}

#[test]
fn addresses_of_secondary_networks_are_in_use() {
    let status =
        |ips: &str| format!("[{{\"name\":\"net\",\"interface\":\"net1\",\"ips\":[\"{ips}\"]}}]");
    let annotations = json!({
        "k8s.v1.cni.cncf.io/network-status": status("10.0.0.1"),
        "k8s.v1.cni.cncf.io/networks-status": status("10.0.0.2"),
        "cni.projectcalico.org/podIPs": "10.0.0.9/24"
    });
    let objects = [
        pod(
            "p",
            json!({ "annotations": annotations }),
            json!({ "phase": "Running", "podIP": "10.0.0.0" }),
        ),
        block(
            "10.0.0.0/28",
            &[0, 1, 2, 3, 8, 9].map(|o| {
                (
                    o,
                    ["g", "h", "i", "j", "k", "l", "m", "n", "o", "q"][o as usize],
                    of_pod("p"),
                )
            }),
        ),
    ];
    // Addresses that no annotation names are released; 10.0.0.9/24 stands for the address, not the
    // network.
    assert_eq!(
        released(&objects),
        ["20:15:00 10.0.0.3", "20:15:00 10.0.0.8"]
    );
}

#[test]
fn every_output_shows_addresses_kept_with_their_pod_sandbox() {
    let id = "0123456789abcdef".repeat(4);
    let objects = [
        pod(
            "p",
            json!({}),
            json!({ "phase": "Running", "podIP": "10.0.0.0" }),
        ),
        block(
            "10.0.0.0/30",
            &[
                (0, &format!("net1.{id}"), of_pod("p")),
                (1, "net1.0123", of_pod("p")),
            ],
        ),
        block(
            "10.0.1.0/30",
            &[(0, &format!("k8s-pod-network.{id}"), of_pod("p"))],
        ),
    ];
    assert_eq!(released(&objects), ["20:15:00 10.0.0.1"]);
    let mut loaded = load(&objects);
    let states: Vec<_> = checked(&mut loaded)
        .allocations
        .iter()
        .map(|a| (a.ip.to_string(), a.state.map(AnyLeakState::as_str)))
        .collect();
    assert_eq!(
        states,
        [
            ("10.0.0.0".into(), None),
            ("10.0.0.1".into(), Some("grace")),
            ("10.0.1.0".into(), Some("handle-held"))
        ]
    );
    let explained = Explanation::of(&loaded.cache, "10.0.1.0".parse().expect("an address"))
        .allocation
        .expect("allocated");
    assert_eq!(
        explained
            .sandbox
            .iter()
            .map(|(ip, _)| ip.to_string())
            .collect::<Vec<_>>(),
        ["10.0.0.0"]
    );
    assert!(explained.others.is_empty());
}

#[test]
fn keeps_a_tunnel_address_that_a_renamed_node_reports() {
    let tunnel = |node: &str| json!({ "type": "vxlanTunnelAddress", "node": node });
    let objects = [
        node(
            "new",
            json!({ "projectcalico.org/IPv4VXLANTunnelAddr": "10.0.0.0" }),
        ),
        block(
            "10.0.0.0/30",
            &[
                (0, "vxlan-tunnel-addr-old", tunnel("old")),
                (1, "vxlan-tunnel-addr-older", tunnel("older")),
            ],
        ),
    ];
    assert_eq!(released(&objects), ["20:00:00 10.0.0.1"]);
    assert!(
        checked(&mut load(&objects))
            .findings
            .iter()
            .all(|f| f["kind"] != "used-by-other")
    );
}

#[test]
fn every_command_finds_allocations_in_overlapping_blocks() {
    let objects = [
        pod(
            "p",
            json!({}),
            json!({ "phase": "Running", "podIP": "10.0.0.1" }),
        ),
        block("10.0.0.0/28", &[(1, "outer", of_pod("p"))]),
        block("10.0.0.0/30", &[(2, "inner", of_pod("q"))]),
    ];
    let mut loaded = load(&objects);
    let report = checked(&mut loaded);
    assert_eq!(
        report
            .allocations
            .iter()
            .map(|a| (a.ip.to_string(), a.verdict.as_str()))
            .collect::<Vec<_>>(),
        [("10.0.0.1".into(), "in-use"), ("10.0.0.2".into(), "leaked")]
    );
    assert!(
        report
            .findings
            .iter()
            .all(|f| f["kind"] != "used-unallocated"),
        "{:?}",
        report.findings
    );
    for (ip, block, handle, state) in [
        ("10.0.0.1", "10.0.0.0/28", "outer", "in-use"),
        ("10.0.0.2", "10.0.0.0/30", "inner", "leaked"),
    ] {
        let ip = ip.parse().expect("an address");
        let explained = Explanation::of(&loaded.cache, ip);
        assert_eq!(
            explained.block.map(|b| b.to_string()).as_deref(),
            Some(block)
        );
        assert_eq!(
            explained.allocation.and_then(|a| a.handle).as_deref(),
            Some(handle)
        );
        let shown = serde_json::to_value(assignment(&loaded, ip)).expect("JSON");
        assert_eq!(
            (&shown["state"], &shown["block"], &shown["handle"]),
            (&json!(state), &json!(block), &json!(handle))
        );
    }
    let shown = serde_json::to_value(assignment(&loaded, "10.0.0.3".parse().expect("an address")))
        .expect("JSON");
    assert_eq!(
        (&shown["state"], &shown["block"]),
        (&json!("not-assigned"), &json!("10.0.0.0/30"))
    );
    let pools = serde_json::to_value(ipamctl::show::utilization(&loaded)).expect("JSON");
    assert_eq!(
        (&pools[0]["capacity"], &pools[0]["available"]),
        (&json!(65536), &json!(65534))
    );
}
