//! Handles, pods and nodes with many addresses.

use super::*;

fn woken(inv: &mut Inventory) -> Vec<String> {
    let blocks = inv.take_dirty().blocks.into_iter();
    let cidrs = BTreeSet::from_iter(blocks.filter_map(|id| Some(inv.block(id)?.cidr)));
    cidrs.iter().map(ToString::to_string).collect()
}

#[test]
fn handles_that_go_before_a_pass_wake_what_is_left_of_their_sandbox() {
    let handles = ["a", "b", "c"].map(|network| format!("{network}.{CONTAINER}"));
    let cidrs = ["10.0.0.0/30", "10.0.0.4/30", "10.0.0.8/30"];
    for [first, second, left] in [[0, 1, 2], [0, 2, 1], [1, 2, 0]] {
        let mut inv = Inventory::new();
        for (cidr, handle) in cidrs.iter().zip(&handles) {
            put(&mut inv, cidr, None, &[(0, handle.as_str(), "p", "n", 1)]);
        }
        woken(&mut inv);
        inv.remove_block(net(cidrs[first]));
        inv.remove_block(net(cidrs[second]));
        assert_eq!(woken(&mut inv), [cidrs[left]]);
        assert_eq!(woken(&mut inv), [""; 0]);
    }
}

#[test]
fn the_number_of_sandboxes_follows_the_blocks() {
    let mut inv = Inventory::new();
    inv.put_pod("ns", "p", Lookup::Seen(PodFacts::default()));
    let pod = inv.pod_id("ns", "p").expect("known");
    let cidr = |n: usize| format!("10.0.{n}.0/30");
    for n in 0..50 {
        let handle = format!("net.{n:064x}");
        put(&mut inv, &cidr(n), None, &[(0, &handle, "p", "n", 1)]);
        assert_eq!(inv.start_attempts(pod), n + 1);
    }
    for n in 0..50 {
        inv.remove_block(net(&cidr(n)));
        assert_eq!(inv.start_attempts(pod), 49 - n);
        check(&inv);
    }
}

#[test]
fn an_alias_follows_the_pod_the_node_and_the_block() {
    let mut inv = Inventory::new();
    let held = [(0, "h", "p", "short", 1), (1, "g", "q", "short", 1)];
    put(&mut inv, "10.0.0.0/30", None, &held);
    let alias = |inv: &Inventory| {
        let other = inv.aliased_node(inv.node_id("short").expect("known"));
        other.map(|node| inv.node_text(node).to_owned())
    };
    let running = || {
        Lookup::Seen(PodFacts {
            node: Some("long"),
            ips: [IpAddr::from([10, 0, 0, 0])].into_iter().collect(),
            ..PodFacts::default()
        })
    };
    inv.put_pod("ns", "p", running());
    assert_eq!(alias(&inv), None);
    inv.put_node("long", Lookup::Seen(NodeFacts::default()));
    assert_eq!(alias(&inv).as_deref(), Some("long"));
    inv.put_pod("ns", "p", Lookup::Absent);
    assert_eq!(alias(&inv), None);
    inv.put_pod("ns", "p", running());
    assert_eq!(alias(&inv).as_deref(), Some("long"));
    put(&mut inv, "10.0.0.0/30", None, &held[1..]);
    assert_eq!(alias(&inv), None);
}

#[test]
fn the_description_of_a_pod_lists_eight_addresses() {
    let mut inv = Inventory::new();
    let facts = PodFacts {
        ips: (1..=10).map(|n| IpAddr::from([10, 0, 0, n])).collect(),
        reported: true,
        ..PodFacts::default()
    };
    inv.put_pod("ns", "p", Lookup::Seen(facts));
    assert_eq!(
        crate::explain::pod_line(&inv, inv.pod_id("ns", "p").expect("known")),
        "exists and reports 10.0.0.1, 10.0.0.2, 10.0.0.3, 10.0.0.4, 10.0.0.5, 10.0.0.6, 10.0.0.7, \
         10.0.0.8 and 2 more"
    );
}
