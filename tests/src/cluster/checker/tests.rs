//! Histories with a planted error, each of which the checker must report.

use std::time::Duration;

use serde_json::{Value, json};

use super::{Checker, Limits};
use crate::cluster::view::CONTAINER;
use crate::cluster::writes::{Write, WrittenKind};

const SECOND: Duration = Duration::from_secs(1);

/// A history that is written step by step, a second apart.
struct History {
    checker: Checker,
    at: Duration,
}

impl History {
    /// A node with a running pod that has the first address of a pool of four.
    fn new() -> Self {
        let limits = Limits {
            reclaim: 10 * SECOND,
            recovery: 5 * SECOND,
            assign: 10 * SECOND,
        };
        let mut history = Self {
            checker: Checker::new(limits),
            at: Duration::ZERO,
        };
        history.write(WrittenKind::Node, "a", json!({}));
        history.write(
            WrittenKind::Pool,
            "pool",
            json!({ "spec": { "cidr": "10.0.0.0/30" } }),
        );
        history.block("10.0.0.0/31", &["h:web", ""]);
        history.handle("h", 1);
        history.pod("web", "Running", &["10.0.0.0"]);
        history
    }

    fn put(&mut self, kind: WrittenKind, name: &str, object: Option<Value>) {
        self.at += SECOND;
        let name = name.into();
        self.checker.apply(self.at, &Write { kind, name, object });
        self.checker.tick(self.at);
    }

    fn write(&mut self, kind: WrittenKind, name: &str, object: Value) {
        self.put(kind, name, Some(object));
    }

    fn remove(&mut self, kind: WrittenKind, name: &str) {
        self.put(kind, name, None);
    }

    fn wait(&mut self, seconds: u32) {
        for _ in 0..seconds {
            self.at += SECOND;
            self.checker.tick(self.at);
        }
    }

    fn pod(&mut self, name: &str, phase: &str, ips: &[&str]) {
        let ips: Vec<_> = ips.iter().map(|ip| json!({ "ip": ip })).collect();
        let status = json!({ "phase": phase, "podIPs": ips });
        let pod = json!({ "spec": { "nodeName": "a" }, "status": status });
        self.write(WrittenKind::Pod, &format!("ns/{name}"), pod);
    }

    /// Writes a block of node `a` with its addresses as `handle:pod`, `cooling` or nothing.
    fn block(&mut self, cidr: &str, slots: &[&str]) {
        let attribute = |slot: &&str| match slot.split_once(':') {
            Some((handle, pod)) => {
                json!({ "handle_id": handle, "secondary": { "namespace": "ns", "pod": pod } })
            }
            None => json!({ "releasedAt": "2026-01-01T00:00:00Z" }),
        };
        let attributes: Vec<Value> = slots.iter().map(attribute).collect();
        let index = |(n, slot): (usize, &&str)| {
            if slot.is_empty() {
                json!(null)
            } else {
                json!(n)
            }
        };
        let allocations: Vec<Value> = slots.iter().enumerate().map(index).collect();
        let spec = json!({ "cidr": cidr, "affinity": "host:a", "allocations": allocations,
            "attributes": attributes });
        self.write(WrittenKind::Block, cidr, json!({ "spec": spec }));
    }

    fn handle(&mut self, name: &str, count: u64) {
        let spec = json!({ "handleID": name, "block": { "10.0.0.0/31": count } });
        self.write(WrittenKind::Handle, name, json!({ "spec": spec }));
    }

    fn found(&self) -> Vec<String> {
        self.checker.finish()
    }

    fn assert_finds(&self, what: &str) {
        let found = self.found();
        assert!(
            found.len() == 1 && found[0].contains(what),
            "{found:?}, not {what}"
        );
    }
}

#[test]
fn a_pod_that_comes_and_goes_is_no_error() {
    let mut history = History::new();
    history.remove(WrittenKind::Pod, "ns/web");
    history.block("10.0.0.0/31", &["cooling", ""]);
    history.remove(WrittenKind::Handle, "h");
    history.block("10.0.0.0/31", &["", ""]);
    history.wait(100);
    assert_eq!(history.found(), [""; 0]);
    assert_eq!(history.checker.times_to_reclaim(), [SECOND]);
}

#[test]
fn the_address_of_a_running_pod_is_neither_free_nor_cooling_nor_that_of_another_pod() {
    for (slot, what) in [
        ("", "10.0.0.0 of ns/web is free"),
        ("cooling", "10.0.0.0 of ns/web is cooling down"),
        ("h:other", "10.0.0.0 of ns/web is allocated to ns/other"),
    ] {
        let mut history = History::new();
        if slot.ends_with("other") {
            history.pod("other", "Pending", &[]);
        }
        history.block("10.0.0.0/31", &[slot, ""]);
        // The error is reported although it has passed.
        history.block("10.0.0.0/31", &["h:web", ""]);
        history.assert_finds(what);
    }
}

#[test]
fn two_pods_do_not_share_an_address() {
    let mut history = History::new();
    history.pod("other", "Running", &["10.0.0.0"]);
    history.assert_finds("10.0.0.0 of ns/other is allocated to ns/web");
}

#[test]
fn the_tunnel_address_of_a_node_is_allocated_to_it() {
    let mut history = History::new();
    let annotations = json!({ "projectcalico.org/IPv4IPIPTunnelAddr": "10.0.0.1" });
    let node = json!({ "metadata": { "annotations": annotations } });
    history.write(WrittenKind::Node, "a", node);
    history.assert_finds("10.0.0.1 of node a is free");
}

#[test]
fn a_leak_is_reclaimed_in_time() {
    let mut history = History::new();
    history.remove(WrittenKind::Pod, "ns/web");
    history.wait(5);
    history.assert_finds("10.0.0.0 of ns/web is still leaked after 5.0 s");
    let mut late = History::new();
    late.remove(WrittenKind::Pod, "ns/web");
    late.remove(WrittenKind::Handle, "h");
    late.wait(8);
    late.block("10.0.0.0/31", &["", ""]);
    assert_eq!(late.found(), [""; 0], "exactly at the limit");
    let mut late = History::new();
    late.remove(WrittenKind::Pod, "ns/web");
    late.remove(WrittenKind::Handle, "h");
    late.wait(9);
    late.block("10.0.0.0/31", &["", ""]);
    late.assert_finds("a leak of ns/web was reclaimed after 11.0 s");
}

#[test]
fn only_the_wait_for_the_control_plane_extends_the_time_of_a_leak() {
    let found = |stalled: u32, working: u32| {
        let mut history = History::new();
        history.remove(WrittenKind::Handle, "h");
        history.remove(WrittenKind::Pod, "ns/web");
        history.checker.stalls.begin(history.at);
        history.wait(stalled);
        history.checker.stalls.end(history.at);
        history.wait(working - 1);
        history.block("10.0.0.0/31", &["", ""]);
        history.found()
    };
    let late = |seconds| format!("a leak of ns/web was reclaimed after {seconds}.0 s");
    assert_eq!(found(7, 10), [""; 0]);
    assert_eq!(found(7, 11), [late(18)]);
    assert_eq!(found(239, 1), [""; 0]);
    assert_eq!(found(240, 1), [late(241)]);
}

#[test]
fn a_leak_is_reclaimed_soon_after_the_last_disturbance() {
    let found = |before: u32, leader: &str, seconds: u32| {
        let mut history = History::new();
        let lead = |history: &mut History, holder: &str| {
            let lease = json!({ "spec": { "holderIdentity": holder } });
            history.write(WrittenKind::Lease, "lease", lease);
        };
        lead(&mut history, "a");
        history.remove(WrittenKind::Handle, "h");
        history.remove(WrittenKind::Pod, "ns/web");
        history.wait(before);
        lead(&mut history, leader);
        history.wait(seconds - 1);
        history.block("10.0.0.0/31", &["", ""]);
        history.found()
    };
    let late = |seconds| format!("a leak of ns/web was reclaimed after {seconds}.0 s");
    assert_eq!(found(10, "b", 5), [""; 0]);
    assert_eq!(found(10, "b", 6), [late(17)]);
    assert_eq!(found(10, "a", 5), [late(16)]);
    assert_eq!(found(238, "b", 1), [""; 0]);
    assert_eq!(found(239, "b", 1), [late(241)]);
}

#[test]
fn a_leak_is_timed_while_a_new_pod_of_the_same_name_waits() {
    let mut history = History::new();
    history.remove(WrittenKind::Handle, "h");
    history.remove(WrittenKind::Pod, "ns/web");
    history.write(WrittenKind::Pod, "ns/web", json!({}));
    history.pod("web", "Pending", &[]);
    history.block("10.0.0.0/31", &["", ""]);
    assert_eq!(history.checker.times_to_reclaim(), [3 * SECOND]);
    history.block("10.0.0.0/31", &["new:web", ""]);
    assert_eq!(
        history.checker.leaks("ns/"),
        (0, 1),
        "the address of the new pod is no leak"
    );
}

#[test]
fn an_evicted_pod_uses_its_address_while_its_object_exists() {
    let mut history = History::new();
    let pod = json!({ "metadata": { "deletionTimestamp": "2026-01-01T00:00:00Z" },
        "spec": { "nodeName": "a" },
        "status": { "phase": "Running", "podIPs": [{ "ip": "10.0.0.0" }] } });
    history.write(WrittenKind::Pod, "ns/web", pod);
    history.remove(WrittenKind::Node, "a");
    history.wait(100);
    assert_eq!(history.found(), [""; 0]);
    history.remove(WrittenKind::Handle, "h");
    history.block("10.0.0.0/31", &["cooling", ""]);
    history.assert_finds("10.0.0.0 of ns/web is cooling down");
}

#[test]
fn a_pod_with_another_address_leaks_its_first_one() {
    let mut history = History::new();
    history.block("10.0.0.0/31", &["h:web", "h:web"]);
    history.handle("h", 2);
    assert_eq!(history.checker.leaks("ns/"), (1, 0));
}

#[test]
fn a_pod_waits_only_while_its_pool_is_full() {
    let mut history = History::new();
    history.pod("new", "Pending", &[]);
    history.wait(10);
    assert_eq!(history.found(), [""; 0]);
    history.wait(1);
    history.assert_finds("ns/new has no address after 11 s");
    let mut full = History::new();
    full.write(
        WrittenKind::Pool,
        "pool",
        json!({ "spec": { "cidr": "10.0.0.0/32" } }),
    );
    full.pod("new", "Pending", &[]);
    full.wait(100);
    assert_eq!(full.found(), [""; 0]);
}

#[test]
fn a_node_keeps_one_empty_block_and_a_departed_node_none() {
    let mut history = History::new();
    history.block("10.0.0.2/32", &[""]);
    history.wait(100);
    assert_eq!(history.found(), [""; 0]);
    history.block("10.0.0.3/32", &[""]);
    history.assert_finds("a keeps the empty blocks [\"10.0.0.2/32\", \"10.0.0.3/32\"]");
    let mut departed = History::new();
    departed.block("10.0.0.2/32", &[""]);
    departed.remove(WrittenKind::Node, "a");
    departed.assert_finds("a keeps the empty blocks [\"10.0.0.2/32\"]");
}

#[test]
fn handles_count_their_addresses() {
    let mut history = History::new();
    history.handle("h", 2);
    history.assert_finds("handle h counts 2 addresses but has 1");
    history.remove(WrittenKind::Handle, "h");
    history.assert_finds("handle h counts 0 addresses but has 1");
}

#[test]
fn an_address_of_an_earlier_pod_of_the_same_name_is_reported() {
    let mut history = History::new();
    let pod = json!({ "metadata": { "annotations": { CONTAINER: "newer" } },
        "spec": { "nodeName": "a" },
        "status": { "phase": "Running", "podIPs": [{ "ip": "10.0.0.0" }] } });
    history.write(WrittenKind::Pod, "ns/web", pod);
    history.assert_finds("10.0.0.0 of ns/web is allocated to ns/web as h");
}

#[test]
fn a_pod_has_an_address_of_each_family() {
    let mut history = History::new();
    let pool = json!({ "spec": { "cidr": "fd00::/126" } });
    history.write(WrittenKind::Pool, "pool6", pool);
    assert_eq!(history.found(), [""; 0]);
    history.pod("web", "Running", &["10.0.0.0"]);
    history.assert_finds("ns/web runs without an IPv6 address");
}

#[test]
fn a_pod_waits_while_a_pool_of_either_family_is_full() {
    for (cidr, finds) in [("fd00::/128", false), ("fd00::/127", true)] {
        let mut history = History::new();
        let pool = json!({ "spec": { "cidr": cidr } });
        history.write(WrittenKind::Pool, "pool6", pool);
        history.block("fd00::/128", &["other:other"]);
        history.pod("new", "Pending", &[]);
        history.wait(11);
        let found = history.found();
        let waits = found
            .iter()
            .any(|text| text.contains("ns/new has no address"));
        assert_eq!(waits, finds, "{cidr}: {found:?}");
    }
}

#[test]
fn a_virtual_machine_keeps_its_address_until_it_is_deleted() {
    let vm = "net.vmi.ns.db:virt-launcher";
    let stopped = || {
        let mut history = History::new();
        history.write(WrittenKind::Machine, "ns/db", json!({}));
        history.handle("net.vmi.ns.db", 1);
        history.block("10.0.0.0/31", &["h:web", vm]);
        history.wait(100);
        assert_eq!(history.found(), [""; 0]);
        history
    };
    let mut released = stopped();
    released.remove(WrittenKind::Handle, "net.vmi.ns.db");
    released.block("10.0.0.0/31", &["h:web", ""]);
    released.assert_finds("10.0.0.1 of vm ns/db is free");
    let mut deleted = stopped();
    deleted.remove(WrittenKind::Machine, "ns/db");
    assert_eq!(deleted.checker.leaks("ns/db"), (1, 0));
    deleted.assert_finds("10.0.0.1 of vm ns/db is still leaked");
}

#[test]
fn a_leak_that_another_collector_may_have_reclaimed_is_not_judged() {
    let mut history = History::new();
    history.checker.assist("ns/");
    history.remove(WrittenKind::Pod, "ns/web");
    history.remove(WrittenKind::Handle, "h");
    history.wait(20);
    history.block("10.0.0.0/31", &["", ""]);
    assert_eq!(history.found(), [""; 0]);
    assert_eq!(history.checker.leaks("ns/"), (0, 1));
    assert!(history.checker.times_to_reclaim().is_empty());
}

#[test]
fn an_affinity_without_a_block_of_its_node_is_reported() {
    let affinity = |node, cidr| json!({ "spec": { "node": node, "cidr": cidr } });
    for (node, cidr) in [("a", "10.0.0.2/31"), ("b", "10.0.0.0/31")] {
        let mut history = History::new();
        history.write(WrittenKind::Affinity, "used", affinity("a", "10.0.0.0/31"));
        history.write(WrittenKind::Affinity, "stale", affinity(node, cidr));
        history.assert_finds("affinity stale has no block");
    }
}

#[test]
fn an_empty_block_without_a_node_is_reported() {
    let mut history = History::new();
    let spec = json!({ "cidr": "10.0.0.2/31", "allocations": [null, null] });
    history.write(WrittenKind::Block, "unowned", json!({ "spec": spec }));
    history.assert_finds("empty block 10.0.0.2/31 has no node");
}
