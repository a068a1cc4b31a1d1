//! Updates of the cache: after every step, the indexes must match the content of the blocks.

mod changes;
mod many;
mod pods;

use std::collections::BTreeSet;

use super::*;
use crate::facts::{Attrs, NodeFacts};
use proptest::prelude::*;
use rustc_hash::FxHashMap;

/// A container id.
const CONTAINER: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

fn net(s: &str) -> IpNet {
    s.parse().expect("a CIDR")
}

fn attrs(pairs: &[(&str, &str)]) -> Attrs {
    pairs
        .iter()
        .map(|(k, v)| ((*k).into(), (*v).into()))
        .collect()
}

/// Stores a block `10.0.0.x/30` of `owner` with allocations (ordinal, handle, pod, node, sequence
/// number). `vm:NAME` instead of a pod is a VM, and `vm:` without a name a VM that cannot be
/// identified.
fn put(
    inv: &mut Inventory,
    cidr: &str,
    owner: Option<&str>,
    held: &[(u16, &str, &str, &str, i64)],
) {
    let owner_of = |h: &(u16, &str, &str, &str, i64)| {
        let who =
            h.2.strip_prefix("vm:")
                .map_or(("pod", h.2), |vm| ("vmi-name", vm));
        attrs(&[("namespace", "ns"), who, ("node", h.3)])
    };
    let held = Vec::from_iter(held.iter().map(|h| (h.0, h.1, owner_of(h), h.4)));
    put_with_attrs(inv, cidr, owner, &held);
}

/// Stores a block with allocations (ordinal, handle, owner attributes, sequence number).
fn put_with_attrs(
    inv: &mut Inventory,
    cidr: &str,
    owner: Option<&str>,
    held: &[(u16, &str, Attrs, i64)],
) {
    let empty = Attrs::new();
    let entries = held.iter().map(|(_, handle, active, _)| EntryFacts {
        handle: Some(handle),
        active,
        alternate: &empty,
        released_at: None,
        fingerprint: EntryFingerprint::of(&(handle, active)),
    });
    let allocated: Vec<(u16, u32, i64)> = held
        .iter()
        .enumerate()
        .map(|(i, h)| (h.0, i as u32, h.3))
        .collect();
    let facts = BlockFacts {
        cidr: net(cidr),
        seq: 1,
        revision: "1",
        owner: owner.map_or(BlockOwner::Nobody, BlockOwner::Host),
        claim_time: None,
        entries: entries.collect(),
        allocated,
        free: &[],
    };
    inv.put_block(&facts);
}

/// Checks that every index matches the blocks, and that the sums equal a recount.
fn check(inv: &Inventory) {
    let held: BTreeSet<(AllocRef, Slot)> = inv
        .blocks()
        .flat_map(|(id, b)| {
            b.slots.iter().map(move |s| {
                (
                    AllocRef {
                        block: id,
                        ordinal: s.ordinal,
                    },
                    *s,
                )
            })
        })
        .collect();
    let by_handle: BTreeSet<AllocRef> = inv.handle_members.iter().flatten().copied().collect();
    assert_eq!(
        by_handle,
        held.iter()
            .filter(|(_, s)| s.handle != NONE)
            .map(|(a, _)| *a)
            .collect()
    );
    let by_pod: BTreeSet<AllocRef> = (0..inv.pod_slots.len() as u32)
        .flat_map(|pod| inv.pod_allocations(PodId(pod)).iter().copied())
        .collect();
    assert_eq!(
        by_pod,
        held.iter()
            .filter(|(_, s)| s.tag == Tag::Pod)
            .map(|(a, _)| *a)
            .collect()
    );
    let by_vm: BTreeSet<AllocRef> = (0..inv.vm_slots.len() as u32)
        .flat_map(|vm| inv.vm_allocations(VmId(vm)).iter().copied())
        .collect();
    assert_eq!(
        by_vm,
        held.iter()
            .filter(|(_, s)| matches!(s.class(), OwnerClass::Vm(Some(_))))
            .map(|(a, _)| *a)
            .collect()
    );
    for node in (0..inv.node_slots.len() as u32).map(NodeId) {
        let mine: BTreeSet<_> = inv
            .allocations_of(node)
            .map(|(b, _, s)| (b, s.ordinal))
            .collect();
        assert_eq!(
            mine,
            held.iter()
                .filter(|(_, s)| s.node == node.0)
                .map(|(a, s)| (a.block, s.ordinal))
                .collect()
        );
        let mut touched = BTreeMap::new();
        mine.iter()
            .for_each(|(block, _)| *touched.entry(*block).or_default() += 1);
        assert_eq!(inv.node_slots[node.0 as usize].touched, touched);
        let owned: BTreeSet<IpNet> = inv.owned_blocks(node).map(|(c, _)| c).collect();
        assert_eq!(
            owned,
            inv.blocks()
                .filter(|(_, b)| b.owner == BlockOwner::Host(node))
                .map(|(_, b)| b.cidr)
                .collect()
        );
    }
    let mut lengths = BTreeMap::new();
    inv.blocks().for_each(|(_, b)| {
        *lengths
            .entry((b.cidr.network().is_ipv6(), b.cidr.prefix_len()))
            .or_default() += 1
    });
    assert_eq!(inv.block_lengths.counts(), lengths);
    let sums: FxHashMap<_, _> = inv.sums().map(|(p, n, s)| ((p, n), s)).collect();
    assert_eq!(sums, inv.recount());
    let known: BTreeSet<HandleKey> = inv.containers.ids().map(HandleKey).collect();
    let with_container: BTreeSet<HandleKey> = held.iter().filter_map(|(_, s)| s.handle()).collect();
    assert_eq!(
        known,
        with_container
            .into_iter()
            .filter(|h| crate::facts::container_of_handle(inv.handle_text(*h)).is_some())
            .collect()
    );
    assert_eq!(inv.containers.ids().count(), known.len());
}

impl PartialOrd for Slot {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Slot {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.ordinal, self.seq, self.handle).cmp(&(other.ordinal, other.seq, other.handle))
    }
}

#[test]
fn blocks_move_between_owners_and_addresses_between_nodes() {
    let mut inv = Inventory::new();
    put(&mut inv, "10.0.0.0/30", Some("a"), &[(0, "h", "p", "a", 1)]);
    check(&inv);
    let a = inv.node_id("a").expect("known");
    assert_eq!(
        (inv.owned_blocks(a).count(), inv.allocations_of(a).count()),
        (1, 1)
    );
    // The affinity is released; the address still belongs to its node.
    put(&mut inv, "10.0.0.0/30", None, &[(0, "h", "p", "a", 1)]);
    check(&inv);
    assert_eq!(
        (inv.owned_blocks(a).count(), inv.allocations_of(a).count()),
        (0, 1)
    );
    // The block moves directly from one owner to another.
    put(&mut inv, "10.0.0.0/30", Some("a"), &[(0, "h", "p", "a", 1)]);
    put(&mut inv, "10.0.0.0/30", Some("b"), &[(0, "h", "p", "a", 1)]);
    check(&inv);
    let b = inv.node_id("b").expect("known");
    assert_eq!(
        (inv.owned_blocks(a).count(), inv.owned_blocks(b).count()),
        (0, 1)
    );
    // The owner of the address changes, but the sequence number does not.
    put(&mut inv, "10.0.0.0/30", Some("b"), &[(0, "h", "q", "b", 1)]);
    check(&inv);
    assert_eq!(
        (inv.node_id("a"), inv.pod_id("ns", "p")),
        (None, None),
        "nothing is left behind"
    );
    assert_eq!(inv.forgotten_nodes(), 1);
    put(&mut inv, "10.0.0.0/30", Some("b"), &[]);
    inv.remove_block(net("10.0.0.0/30"));
    check(&inv);
    assert_eq!((inv.node_id("b"), inv.handle_id("h")), (None, None));
    assert_eq!(inv.forgotten_nodes(), 2);
}

#[test]
fn the_name_of_a_service_goes_with_its_last_address() {
    let mut inv = Inventory::new();
    let owner = attrs(&[("namespace", "ns"), ("service", "front")]);
    put_with_attrs(&mut inv, "10.0.0.0/30", None, &[(0, "h", owner, 1)]);
    assert!(inv.service_names.find("ns/front").is_some());
    inv.remove_block(net("10.0.0.0/30"));
    assert_eq!(inv.service_names.find("ns/front"), None);
}

#[test]
fn a_new_sequence_number_on_the_same_handle_keeps_one_member() {
    let mut inv = Inventory::new();
    put(
        &mut inv,
        "10.0.0.0/30",
        Some("a"),
        &[(0, "h", "p", "a", 10)],
    );
    put(
        &mut inv,
        "10.0.0.0/30",
        Some("a"),
        &[(0, "h", "p", "a", 11)],
    );
    check(&inv);
    let h = inv.handle_id("h").expect("known");
    assert_eq!(inv.members(h).len(), 1);
    assert_eq!(inv.slot(inv.members(h)[0]).map(|(_, s)| s.seq), Some(11));
}

#[test]
fn reporters_are_found_while_any_of_them_reports() {
    let mut inv = Inventory::new();
    let ip: IpAddr = "10.0.0.1".parse().expect("an address");
    let facts = |ips: &[IpAddr]| {
        Lookup::Seen(PodFacts {
            ips: ips.iter().copied().collect(),
            reported: true,
            ..PodFacts::default()
        })
    };
    for _ in 0..2 {
        inv.put_pod("ns", "one", facts(&[ip]));
        inv.put_pod("ns", "two", facts(&[ip]));
    }
    let one = inv.pod_id("ns", "one");
    let two = inv.pod_id("ns", "two");
    assert_eq!(
        (inv.reporter(ip, one), inv.reporter(ip, two)),
        (one, two),
        "the owner is preferred"
    );
    inv.put_pod("ns", "one", facts(&[]));
    assert_eq!(inv.reporter(ip, None), two);
    inv.put_pod("ns", "two", Lookup::Absent);
    assert_eq!(inv.reporter(ip, None), None);
    let host = PodFacts {
        ips: [ip].into_iter().collect(),
        host_network: true,
        ..PodFacts::default()
    };
    inv.put_pod("ns", "one", Lookup::Seen(host));
    assert_eq!(
        inv.reporter(ip, None),
        None,
        "an address of the node vouches for nothing"
    );
}

#[test]
fn an_address_that_three_pods_report_is_in_use_until_the_last_of_them_goes() {
    let mut inv = Inventory::new();
    let ip: IpAddr = "10.0.0.1".parse().expect("an address");
    for pod in ["one", "two", "three"] {
        inv.put_pod(
            "ns",
            pod,
            Lookup::Seen(PodFacts {
                ips: [ip].into_iter().collect(),
                ..PodFacts::default()
            }),
        );
    }
    for (gone, left) in [
        ("one", &["pod ns/three", "pod ns/two"][..]),
        ("three", &["pod ns/two"]),
        ("two", &[]),
    ] {
        inv.put_pod("ns", gone, Lookup::Absent);
        let names = inv.reporter_names(ip);
        let names: Vec<String> = names.iter().map(ToString::to_string).collect();
        assert_eq!(names, left);
    }
}

#[test]
fn a_node_is_there_while_its_object_is_understood_or_not() {
    let mut inv = Inventory::new();
    put(&mut inv, "10.0.0.0/30", Some("a"), &[]);
    assert!(
        !inv.has_node("a") && !inv.has_node("never-heard-of"),
        "a block names it, which makes no object"
    );
    for (facts, there) in [
        (Lookup::Seen(NodeFacts::default()), true),
        (Lookup::Unsure, true),
        (Lookup::Absent, false),
    ] {
        inv.put_node("a", facts);
        assert_eq!(inv.has_node("a"), there);
    }
}

#[test]
fn absence_proves_something_only_where_the_kind_was_there() {
    let mut inv = Inventory::new();
    put(&mut inv, "10.0.0.0/30", Some("a"), &[(0, "h", "p", "a", 1)]);
    let pod = inv.pod_id("ns", "p").expect("known");
    let node = inv.node_id("a").expect("known");
    assert_eq!(
        (inv.pod(pod), inv.node(node)),
        (Lookup::Unsure, Lookup::Unsure)
    );
    inv.set_completeness(Completeness {
        pods: Trust::Namespace("other".into()),
        nodes: true,
        ..Completeness::default()
    });
    assert_eq!(
        (inv.pod(pod), inv.node(node)),
        (Lookup::Unsure, Lookup::Absent)
    );
    inv.set_completeness(Completeness {
        pods: Trust::Namespace("ns".into()),
        nodes: true,
        ..Completeness::default()
    });
    assert_eq!(inv.pod(pod), Lookup::Absent);
    inv.put_pod("ns", "p", Lookup::Unsure);
    inv.put_node("a", Lookup::Seen(NodeFacts::default()));
    assert_eq!(
        (inv.pod(pod), inv.node(node)),
        (Lookup::Unsure, Lookup::Seen(()))
    );
}

#[test]
fn what_nodes_report_is_known_while_they_exist() {
    let mut inv = Inventory::new();
    let [one, two]: [IpAddr; 2] = ["10.0.0.1", "fd00::1"].map(|ip| ip.parse().expect("an address"));
    put(&mut inv, "10.0.0.0/30", Some("a"), &[(1, "h", "p", "a", 1)]);
    let facts = |ips: &[IpAddr]| {
        let tunnels = ips
            .iter()
            .map(|ip| crate::facts::TunnelAddr { tunnel: 0, ip: *ip })
            .collect();
        Lookup::Seen(NodeFacts {
            tunnels,
            ..NodeFacts::default()
        })
    };
    inv.put_node("a", facts(&[one, two, one]));
    inv.put_node("b", facts(&[one]));
    let a = inv.node_id("a");
    let b = inv.node_id("b");
    assert_eq!(
        (
            inv.node_reporter(one, a),
            inv.node_reporter(one, b),
            inv.node_reporter(two, b)
        ),
        (a, b, a)
    );
    inv.take_dirty();
    inv.put_node("a", facts(&[two]));
    inv.put_node("b", facts(&[]));
    assert_eq!(
        (inv.node_reporter(one, None), inv.node_reporter(two, None)),
        (None, a)
    );
    assert_eq!(
        inv.take_dirty().blocks.len(),
        1,
        "the block of the address is looked at again"
    );
    inv.put_node("a", Lookup::Unsure);
    assert_eq!(
        inv.node_reporter(two, None),
        a,
        "a node that is not understood exists"
    );
    inv.put_node("a", facts(&[one]));
    assert_eq!(
        (inv.node_reporter(one, None), inv.node_reporter(two, None)),
        (a, None)
    );
    let partly = |ips: &[IpAddr]| {
        facts(ips).map(|facts| NodeFacts {
            unclear: true,
            ..facts
        })
    };
    inv.put_node("a", partly(&[two, two]));
    assert_eq!(
        (inv.node_reporter(one, None), inv.node_reporter(two, None)),
        (a, a),
        "one of its addresses cannot be read any more"
    );
    inv.put_node("a", Lookup::Unsure);
    inv.put_node("a", Lookup::Absent);
    assert!(inv.node_reporters.is_empty());
}

#[test]
fn a_heartbeat_of_a_node_concerns_nothing() {
    let mut inv = Inventory::new();
    put(&mut inv, "10.0.0.0/30", Some("a"), &[(1, "h", "p", "a", 1)]);
    let mut marked = |facts| {
        inv.put_node("a", facts);
        !inv.take_dirty().nodes.is_empty()
    };
    assert!(marked(Lookup::Seen(NodeFacts::default())));
    assert!(!marked(Lookup::Seen(NodeFacts::default())));
    assert!(marked(Lookup::Seen(NodeFacts {
        migrating: true,
        ..NodeFacts::default()
    })));
    assert!(marked(Lookup::Unsure) && marked(Lookup::Absent));
}
