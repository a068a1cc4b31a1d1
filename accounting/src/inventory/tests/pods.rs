//! Sandboxes, and pods that are being deleted.

use super::*;
use crate::facts::SandboxFacts;
use crate::judge::{InUse, Leak, Verdict, judge};

fn sandbox(inv: &Inventory, handle: &str) -> Vec<String> {
    let mut found: Vec<String> = match inv.handle_id(handle) {
        Some(id) => inv
            .sandbox(id)
            .iter()
            .map(|h| inv.handle_text(*h).to_owned())
            .collect(),
        None => Vec::new(),
    };
    found.sort();
    found
}

#[test]
fn handles_of_one_container_owner_and_node_form_a_sandbox() {
    let mut inv = Inventory::new();
    let handles: Vec<String> = ["a", "b", "c", "d"]
        .iter()
        .map(|network| format!("{network}.{CONTAINER}"))
        .collect();
    let other = format!("a.{}", CONTAINER.replace('0', "f"));
    let [a, b, c, d] = [0, 1, 2, 3].map(|n| handles[n].as_str());
    put(
        &mut inv,
        "10.0.0.0/30",
        Some("n"),
        &[
            (0, a, "p", "n", 1),
            (1, &other, "p", "n", 1),
            (2, "plain", "p", "n", 1),
        ],
    );
    put(
        &mut inv,
        "10.0.0.4/30",
        Some("n"),
        &[
            (0, b, "p", "n", 1),
            (1, c, "q", "n", 1),
            (2, d, "p", "m", 1),
        ],
    );
    check(&inv);
    for handle in [a, b] {
        assert_eq!(sandbox(&inv, handle), [a, b]);
    }
    for alone in [c, d, other.as_str(), "plain"] {
        assert_eq!(
            sandbox(&inv, alone),
            [alone],
            "another owner, node or container, or none"
        );
    }
    let all = inv.released_with(inv.handle_id(a).expect("known"));
    let ips: BTreeSet<IpAddr> = all
        .iter()
        .filter_map(|at| inv.slot(*at))
        .map(|(block, slot)| block.ip(slot))
        .collect();
    assert_eq!(
        ips,
        ["10.0.0.0", "10.0.0.4"]
            .iter()
            .map(|ip| ip.parse().expect("an address"))
            .collect()
    );
    // A new address of `c` has the same owner and node as the others, so `c` joins their sandbox;
    // `d` joins through its own address.
    put(
        &mut inv,
        "10.0.0.8/30",
        Some("n"),
        &[(0, c, "p", "n", 1), (1, d, "q", "n", 1)],
    );
    for handle in [a, b, c, d] {
        assert_eq!(
            sandbox(&inv, handle),
            [a, b, c, d],
            "the same from every member"
        );
    }
    inv.take_dirty();
    inv.remove_block(net("10.0.0.4/30"));
    check(&inv);
    assert_eq!(
        (sandbox(&inv, a), sandbox(&inv, b)),
        (vec![a.to_owned(), c.to_owned()], vec![])
    );
    let dirty = inv.take_dirty().blocks;
    assert!(
        dirty.contains(&inv.block_of(net("10.0.0.0/30")).expect("there").0),
        "what is left is looked at again"
    );
}

#[test]
fn containers_whose_ids_have_the_same_hash_are_different_sandboxes() {
    let mut inv = Inventory::new();
    let own = format!("a.{CONTAINER}");
    let other = format!("b.{}", CONTAINER.replace('0', "f"));
    put(
        &mut inv,
        "10.0.0.0/30",
        None,
        &[(0, &own, "p", "n", 1), (1, &other, "p", "n", 1)],
    );
    let hash = inv.containers.hash(CONTAINER.as_bytes());
    let colliding = inv.handle_id(&other).expect("known");
    inv.containers.insert(hash, colliding.0);
    assert_eq!(sandbox(&inv, &own), [own.as_str()]);
}

/// The annotation that names the current sandbox may have been copied from another pod.
#[test]
fn only_a_sandbox_of_the_same_pod_on_the_same_node_replaces_an_earlier_one() {
    let earlier = format!("net.{}", CONTAINER.replace('0', "f"));
    let named = format!("net.{CONTAINER}");
    let owner = |pod, node, minute: u8| {
        let time = format!("2024-10-04 00:0{minute}:00 +0000 UTC");
        attrs(&[
            ("namespace", "ns"),
            ("pod", pod),
            ("node", node),
            ("timestamp", &time),
        ])
    };
    for (pod, node, want) in [
        ("p", "n", Verdict::Leaked(Leak::SandboxReplaced)),
        ("q", "n", Verdict::InUse(InUse::NotReportedYet)),
        ("p", "m", Verdict::InUse(InUse::NotReportedYet)),
    ] {
        let mut inv = Inventory::new();
        let held = [
            (0, earlier.as_str(), owner("p", "n", 1), 1),
            (1, named.as_str(), owner(pod, node, 2), 2),
        ];
        put_with_attrs(&mut inv, "10.0.0.0/30", None, &held);
        let sandbox = SandboxFacts {
            container: Some(CONTAINER.into()),
            starting: true,
            ..SandboxFacts::default()
        };
        let facts = PodFacts {
            node: Some("n"),
            sandbox: Some(sandbox.into()),
            ..PodFacts::default()
        };
        inv.put_pod("ns", "p", Lookup::Seen(facts));
        let (_, block) = inv.block_of(net("10.0.0.0/30")).expect("there");
        let verdict = judge(&inv.allocation(block, &block.slots[0]), &inv);
        assert_eq!(verdict, want, "{pod} on {node}");
    }
}

#[test]
fn a_handle_is_held_with_its_sandbox() {
    let mut inv = Inventory::new();
    let a = format!("a.{CONTAINER}");
    let b = format!("b.{CONTAINER}");
    put(
        &mut inv,
        "10.0.0.0/30",
        Some("n"),
        &[
            (0, &a, "p", "n", 1),
            (1, &b, "p", "n", 1),
            (2, "z", "p", "n", 1),
        ],
    );
    let mut holds = Quarantine::default();
    holds.hold_handle(&b);
    inv.set_quarantine(holds);
    assert_eq!(
        [a.as_str(), &b, "z"].map(|h| inv.is_held(inv.handle_id(h))),
        [true, true, false]
    );
}

fn minute(n: i64) -> Time {
    Time::UNIX_EPOCH + chrono::TimeDelta::minutes(n)
}

/// Returns a pod that reports 10.0.0.1, is being deleted, and counts as finished from `from`.
fn deleting(from: Time) -> Lookup<PodFacts<&'static str>> {
    let ip: IpAddr = "10.0.0.1".parse().expect("an address");
    Lookup::Seen(PodFacts {
        ips: [ip].into_iter().collect(),
        reported: true,
        finished_from: Some(from),
        ..PodFacts::default()
    })
}

#[test]
fn a_pod_that_is_being_deleted_finishes_when_its_moment_comes() {
    let mut inv = Inventory::new();
    let ip: IpAddr = "10.0.0.1".parse().expect("an address");
    put(&mut inv, "10.0.0.0/30", Some("a"), &[(1, "h", "p", "a", 1)]);
    inv.put_pod("ns", "p", deleting(minute(5)));
    inv.put_pod(
        "ns",
        "elsewhere",
        Lookup::Seen(PodFacts {
            finished_from: Some(minute(4)),
            ..PodFacts::default()
        }),
    );
    let pod = inv.pod_id("ns", "p").expect("known");
    let finished = |inv: &Inventory| match inv.pod(pod) {
        Lookup::Seen(facts) => (facts.finished.is_some(), inv.reporter(ip, None).is_none()),
        other => panic!("{other:?}"),
    };
    inv.take_dirty();
    assert_eq!(
        (finished(&inv), inv.next_finish()),
        ((false, false), None),
        "the time is not known"
    );
    let just_before = minute(5) - chrono::TimeDelta::nanoseconds(1);
    inv.set_time(Some(just_before));
    assert_eq!(
        (finished(&inv), inv.next_finish()),
        ((false, false), Some(minute(5))),
        "unrelated changes trigger no evaluation"
    );
    assert!(inv.take_dirty().blocks.is_empty());
    inv.set_time(Some(minute(5)));
    assert_eq!((finished(&inv), inv.next_finish()), ((true, true), None));
    assert_eq!(
        inv.take_dirty().blocks.len(),
        1,
        "its block is looked at again"
    );
    // The clock was wrong and has been corrected.
    inv.set_time(Some(just_before));
    assert_eq!(
        (finished(&inv), inv.take_dirty().blocks.len()),
        ((false, false), 1)
    );
    inv.set_time(Some(minute(6)));
    assert_eq!(finished(&inv), (true, true));
    inv.set_time(None);
    assert_eq!(finished(&inv), (false, false));
    inv.set_time(Some(minute(6)));
    // A pod that is updated later is judged by the time of that update.
    inv.put_pod("ns", "p", deleting(minute(6)));
    assert_eq!(finished(&inv), (true, true));
    inv.put_pod("ns", "p", deleting(minute(7)));
    assert_eq!(
        (finished(&inv), inv.next_finish()),
        ((false, false), Some(minute(7)))
    );
    inv.put_pod("ns", "p", Lookup::Absent);
    inv.put_pod("ns", "elsewhere", Lookup::Absent);
    assert!(inv.finishing.is_empty());
}

#[test]
fn the_next_pod_to_finish_is_one_on_which_an_address_depends() {
    let mut inv = Inventory::new();
    put(
        &mut inv,
        "10.0.0.0/30",
        Some("a"),
        &[(0, "h", "owner", "a", 1)],
    );
    let without_address = |from| {
        deleting(from).map(|facts| PodFacts {
            ips: SmallVec::new(),
            ..facts
        })
    };
    inv.put_pod("ns", "neither", without_address(minute(1)));
    inv.put_pod("ns", "owner", without_address(minute(2)));
    inv.put_pod("ns", "reporter", deleting(minute(3)));
    let mut next = |now| {
        inv.set_time(Some(minute(now)));
        inv.next_finish()
    };
    assert_eq!(
        [0, 1, 2, 3].map(&mut next),
        [Some(minute(2)), Some(minute(2)), Some(minute(3)), None]
    );
}
