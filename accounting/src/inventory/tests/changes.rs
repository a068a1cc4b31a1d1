//! Which blocks and nodes a change marks as changed, and when a missing object counts as deleted.

use super::*;

#[test]
fn an_allocation_is_found_in_whichever_block_has_it() {
    let mut inv = Inventory::new();
    let ip = |text: &str| -> IpAddr { text.parse().expect("an address") };
    put(
        &mut inv,
        "10.0.0.0/28",
        Some("a"),
        &[(1, "outer", "p", "a", 1), (5, "both", "p", "a", 1)],
    );
    put(
        &mut inv,
        "10.0.0.0/30",
        Some("b"),
        &[(2, "inner", "q", "b", 1)],
    );
    put(
        &mut inv,
        "10.0.0.4/30",
        Some("b"),
        &[(1, "again", "q", "b", 1)],
    );
    let found = |text: &str| {
        inv.allocations_at(ip(text))
            .map(|(_, _, s)| inv.handle_text(s.handle().expect("one")))
            .collect::<Vec<_>>()
    };
    assert_eq!(
        found("10.0.0.1"),
        ["outer"],
        "the smaller block has it free"
    );
    assert_eq!(
        (found("10.0.0.2"), found("10.0.0.5")),
        (vec!["inner"], vec!["again", "both"])
    );
    assert_eq!((found("10.0.0.3").len(), found("10.0.0.16").len()), (0, 0));
    inv.take_dirty();
    let facts = PodFacts {
        ips: [ip("10.0.0.1")].into_iter().collect(),
        ..PodFacts::default()
    };
    inv.put_pod("ns", "r", Lookup::Seen(facts));
    assert_eq!(
        inv.take_dirty().blocks.len(),
        3,
        "every block that has the address is looked at again, and what overlaps it"
    );
}

#[test]
fn a_pod_that_is_not_understood_any_more_vouches_for_what_it_did_before() {
    let mut inv = Inventory::new();
    let [one, two, three] =
        ["10.0.0.1", "10.0.0.2", "fd00::3"].map(|ip| ip.parse::<IpAddr>().expect("an address"));
    let facts = |ips: &[IpAddr]| PodFacts {
        ips: ips.iter().copied().collect(),
        reported: true,
        ..PodFacts::default()
    };
    let vouched = |inv: &Inventory| [one, two, three].map(|ip| inv.reporter(ip, None).is_some());
    inv.put_pod("ns", "p", Lookup::Unsure);
    assert_eq!(vouched(&inv), [false; 3], "nothing was ever known");
    inv.put_pod("ns", "p", Lookup::Seen(facts(&[one, three])));
    inv.put_pod("ns", "p", Lookup::Unsure);
    assert_eq!(
        inv.pod(inv.pod_id("ns", "p").expect("known")),
        Lookup::Unsure
    );
    assert_eq!(vouched(&inv), [true, false, true]);
    inv.put_pod("ns", "p", Lookup::Unsure);
    assert_eq!(vouched(&inv), [true, false, true], "still");
    inv.put_pod(
        "ns",
        "p",
        Lookup::Seen(PodFacts {
            unclear: true,
            ..facts(&[two])
        }),
    );
    assert_eq!(vouched(&inv), [true, true, true], "a part of it");
    inv.put_pod("ns", "p", Lookup::Seen(facts(&[two])));
    assert_eq!(vouched(&inv), [false, true, false], "understood again");
    inv.put_pod("ns", "p", Lookup::Unsure);
    inv.put_pod(
        "ns",
        "p",
        Lookup::Seen(PodFacts {
            unclear: true,
            finished: Some(crate::facts::Finished::Failed),
            ..facts(&[two])
        }),
    );
    assert_eq!(vouched(&inv), [false; 3], "finished");
    inv.put_pod("ns", "p", Lookup::Seen(facts(&[two])));
    inv.put_pod("ns", "p", Lookup::Unsure);
    inv.put_pod("ns", "p", Lookup::Absent);
    assert_eq!(vouched(&inv), [false; 3], "gone");
    assert!(inv.last_vouched.is_empty());
    assert_eq!(inv.pod_id("ns", "p"), None);
}

#[test]
fn an_empty_list_of_pods_or_nodes_proves_nothing_and_an_empty_list_of_vms_does() {
    let mut inv = Inventory::new();
    let all = Completeness {
        pods: Trust::Full,
        nodes: true,
        vms: true,
        vmis: true,
        affinities: true,
        not_if_empty: true,
    };
    inv.set_completeness(all.clone());
    assert_eq!(
        inv.empty_kinds(),
        EmptyKinds::default(),
        "nothing names one"
    );
    put(&mut inv, "10.0.0.0/30", Some("a"), &[(0, "h", "p", "a", 1)]);
    assert_eq!(
        inv.empty_kinds(),
        EmptyKinds {
            pods: true,
            nodes: true
        }
    );
    let pod = inv.pod_id("ns", "p").expect("known");
    let node = inv.node_id("a").expect("known");
    assert_eq!(
        (inv.pod(pod), inv.node(node)),
        (Lookup::Unsure, Lookup::Unsure)
    );
    inv.put_vm("ns", "v", Lookup::Seen(()));
    let vm = inv.vm_id("ns", "v").expect("known");
    inv.acquire_vm("ns", "v");
    inv.put_vm("ns", "v", Lookup::Absent);
    assert_eq!(
        (inv.vm(vm), inv.vmi(vm)),
        (Lookup::Absent, Lookup::Absent),
        "there is not a single one"
    );
    inv.put_node("b", Lookup::Seen(NodeFacts::default()));
    assert_eq!(
        (inv.node(node), inv.empty_kinds()),
        (
            Lookup::Absent,
            EmptyKinds {
                pods: true,
                nodes: false
            }
        )
    );
    inv.put_pod("ns", "q", Lookup::Seen(PodFacts::default()));
    assert_eq!(
        (inv.pod(pod), inv.empty_kinds()),
        (Lookup::Absent, EmptyKinds::default())
    );
    inv.put_pod("ns", "q", Lookup::Absent);
    assert!(inv.empty_kinds().pods);
    inv.set_completeness(Completeness {
        pods: Trust::Nothing,
        ..all.clone()
    });
    assert_eq!(
        inv.empty_kinds(),
        EmptyKinds::default(),
        "their list is not complete"
    );
    inv.set_completeness(Completeness {
        not_if_empty: false,
        ..all
    });
    assert_eq!(
        inv.empty_kinds(),
        EmptyKinds::default(),
        "a dump says what it is complete in"
    );
}

proptest! {
    #[test]
    fn indexes_mirror_the_blocks_after_every_step(steps in prop::collection::vec((0u8..4, 0u8..4,
        prop::collection::btree_map(0u16..4, (0u8..3, 0u8..4, 0u8..3, 0i64..3), 0..4)), 1..40)) {
        let mut inv = Inventory::new();
        inv.put_pool("p", Some(net("10.0.0.0/28")));
        for (block, owner, held) in steps {
            let cidr = format!("10.0.0.{}/30", block * 4);
            let names = ["x", "y", "z"];
            let owners = ["x", "y", "vm:v", "vm:"];
            let a = format!("a.{CONTAINER}");
            let b = format!("b.{CONTAINER}");
            let handles = [a.as_str(), b.as_str(), "z"];
            let named = held.iter().map(|(o, (h, p, n, s))| (*o, handles[*h as usize],
                owners[*p as usize], names[*n as usize], *s));
            let held: Vec<_> = named.collect();
            match owner {
                3 => inv.remove_block(net(&cidr)),
                0 => put(&mut inv, &cidr, None, &held),
                n => put(&mut inv, &cidr, Some(names[n as usize]), &held),
            }
            if block == 2 { inv.remove_pool("p") } else { inv.put_pool("p",
                Some(net("10.0.0.0/29"))) }
            check(&inv);
        }
        for block in 0..4 {
            inv.remove_block(net(&format!("10.0.0.{}/30", block * 4)));
        }
        check(&inv);
        for name in ["x", "y", "z"] {
            prop_assert_eq!((inv.node_id(name), inv.pod_id("ns", name), inv.handle_id(name)),
                (None, None, None), "nothing is left behind");
        }
        prop_assert_eq!(inv.vm_id("ns", "v"), None);
    }
}

#[test]
fn a_change_wakes_only_the_blocks_that_depend_on_it() {
    let mut inv = Inventory::new();
    put(&mut inv, "10.0.0.0/30", Some("a"), &[(1, "h", "p", "a", 1)]);
    put(&mut inv, "10.0.0.4/30", Some("b"), &[(1, "g", "q", "b", 1)]);
    for pod in ["p", "q", "pending"] {
        inv.put_pod("ns", pod, Lookup::Seen(PodFacts::default()));
    }
    let block = |inv: &Inventory, cidr: &str| inv.block_of(net(cidr)).expect("there").0;
    let woken = |inv: &mut Inventory| {
        let dirty = inv.take_dirty();
        let mut blocks: Vec<BlockId> = dirty.blocks.into_iter().collect();
        blocks.sort_unstable();
        (blocks, dirty.nodes.len())
    };
    woken(&mut inv);
    inv.put_pod("ns", "p", Lookup::Absent);
    assert_eq!(woken(&mut inv), (vec![block(&inv, "10.0.0.0/30")], 0));
    inv.put_pod("ns", "pending", Lookup::Absent);
    assert_eq!(
        woken(&mut inv),
        (vec![], 0),
        "no allocation names it, and it reports no address"
    );
    inv.mark_all();
    assert_eq!(
        woken(&mut inv),
        (
            vec![block(&inv, "10.0.0.0/30"), block(&inv, "10.0.0.4/30")],
            2
        ),
        "a full scan"
    );
}

#[test]
fn an_address_that_goes_wakes_its_handle_and_its_node_and_one_that_stays_wakes_nothing() {
    let mut inv = Inventory::new();
    put(&mut inv, "10.0.0.0/30", Some("a"), &[(3, "h", "p", "b", 1)]);
    put(&mut inv, "10.0.0.4/30", Some("a"), &[(0, "h", "p", "b", 1)]);
    let woken = |inv: &mut Inventory| {
        let dirty = inv.take_dirty();
        let blocks: BTreeSet<IpNet> = dirty
            .blocks
            .into_iter()
            .filter_map(|id| inv.block(id))
            .map(|block| block.cidr)
            .collect();
        let nodes: BTreeSet<&str> = dirty
            .nodes
            .into_iter()
            .map(|node| inv.node_text(node))
            .collect();
        format!("{blocks:?} {nodes:?}")
    };
    woken(&mut inv);
    put(
        &mut inv,
        "10.0.0.0/30",
        Some("a"),
        &[(0, "g", "q", "a", 1), (3, "h", "p", "b", 1)],
    );
    assert_eq!(woken(&mut inv), r#"{10.0.0.0/30} {"a"}"#);
    put(&mut inv, "10.0.0.0/30", Some("a"), &[(0, "g", "q", "a", 1)]);
    assert_eq!(woken(&mut inv), r#"{10.0.0.0/30, 10.0.0.4/30} {"a", "b"}"#);
}
