//! Adoption of addresses that are in use without an allocation.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::pin::pin;

use futures::executor::block_on;
use futures::future::poll_immediate;
use ipam::adopt::{ADOPTED, Adopt, Adopted, Adoption, AdoptionReport};
use ipam::handle_ids::Tunnel;
use ipam::mem::Verb;
use ipam::model::{Affinity, AffinityKind, AffinityState, BlockKind, Handle, HandleKind};
use ipam::{AssignIp, Error, HandleId, Outcome, Owner, Release, StoreError, UndecodableObject};
use ipam_lab::faulty::row_name;
use ipam_lab::{Lab, cidr, go_until, ip, start, want};

const BLOCK: &str = "10.0.0.0/29";

/// Returns a lab whose pool has one block of eight addresses.
fn lab() -> Lab {
    Lab::new(&["10.0.0.0/29@29"], &["a", "b"])
}

/// Returns a request for pods, each given as address, node and handle.
fn request(pods: &[(&str, &str, &str)]) -> Adopt {
    let mut request = Adopt::default();
    for (at, node, handle) in pods {
        request.add(Adoption::pod(ip(at), node, "ns", handle, handle).since(start()));
    }
    request
}

fn adopt(lab: &Lab, request: &Adopt) -> AdoptionReport {
    let report = block_on(lab.ipam.adopt(request)).expect("readable");
    lab.wait_ms(1);
    report
}

fn undo_of(report: &AdoptionReport, at: &str) -> Release {
    match &report.outcomes[&ip(at)] {
        Adopted::Recorded(undo) => undo.clone(),
        other => panic!("{at}: {other:?}"),
    }
}

fn release(lab: &Lab, release: Release) -> Outcome {
    let at = release.ip();
    let report = block_on(lab.ipam.release_ips(&[release])).expect("readable");
    report.outcomes[&at].clone()
}

/// Returns every allocation as `address handle`.
fn held(lab: &Lab) -> Vec<String> {
    let mut all = Vec::new();
    for row in lab.store.rows::<BlockKind>() {
        for (ordinal, entry) in row.value.allocated() {
            let at = row.key.ip(ordinal).expect("in the block");
            all.extend(entry.handle.iter().map(|handle| format!("{at} {handle}")));
        }
    }
    all
}

fn lose_block(lab: &Lab) {
    lab.store.take::<BlockKind>(&cidr(BLOCK)).expect("a block");
}

/// Sets the count of the handle `h`, as another client would.
fn set_count(lab: &Lab, count: i64) {
    let handle = Handle {
        id: "h".into(),
        blocks: [(cidr(BLOCK), count)].into(),
    };
    lab.put::<HandleKind>(HandleId::new("h"), handle);
}

/// Returns the number of writes by kind.
fn writes(lab: &Lab) -> BTreeMap<&'static str, u64> {
    let mut writes = BTreeMap::new();
    for ((verb, kind), count) in lab.store.requests() {
        if !matches!(verb, Verb::Get | Verb::List) {
            *writes.entry(kind).or_default() += count;
        }
    }
    writes
}

#[test]
fn an_adopted_address_is_not_assigned_until_its_handle_is_released() {
    let lab = lab();
    let first = lab.ips(&want("a", 1).handle("h"));
    lab.release(first[0]);
    adopt(&lab, &request(&[("10.0.0.0", "a", "h")]));
    let block = lab.block(BLOCK).expect("a block");
    let owner = &block.attributes_of(first[0]).expect("allocated").active;
    let time = "2024-10-04 00:00:00 +0000 UTC";
    let want_owner = [
        (ADOPTED, time),
        ("namespace", "ns"),
        ("node", "a"),
        ("pod", "h"),
        ("timestamp", time),
    ];
    let found = Vec::from_iter(owner.iter().map(|(k, v)| (k.as_str(), v.as_str())));
    assert_eq!(found, want_owner);
    let others = lab.ips(&want("a", 8).handle("other"));
    assert!(
        others.len() == 7 && !others.contains(&first[0]),
        "{others:?}"
    );
    lab.assert_clean();
    let released = block_on(lab.ipam.release_by_handle(&HandleId::new("h")));
    assert_eq!(released.expect("released").ips, first);
    lab.assert_clean();
}

#[test]
fn an_address_is_never_taken_from_its_owner() {
    let lab = lab();
    lab.ips(&want("a", 1).handle("owner"));
    let report = adopt(
        &lab,
        &request(&[("10.0.0.0", "a", "h"), ("10.0.0.1", "a", "i")]),
    );
    assert_eq!(report.outcomes[&ip("10.0.0.0")], Adopted::Held);
    assert_eq!(held(&lab), ["10.0.0.0 owner", "10.0.0.1 i"]);
    assert_eq!(lab.count("h"), None);
    assert_eq!(report.blocks, []);
    lab.assert_clean();
}

#[test]
fn the_count_is_taken_back_if_another_owner_is_faster() {
    let lab = lab();
    lab.ips(&want("a", 1).handle("first"));
    let request = request(&[("10.0.0.1", "a", "h")]);
    let mut adoption = pin!(lab.ipam.adopt(&request));
    go_until(&mut adoption, || lab.count("h").is_some());
    let faster = AssignIp::new(ip("10.0.0.1"), "a").handle("faster");
    block_on(lab.client().assign_ip(&faster)).expect("assigned");
    let report = block_on(adoption).expect("readable");
    assert_eq!(report.outcomes[&ip("10.0.0.1")], Adopted::Held);
    assert_eq!(held(&lab), ["10.0.0.0 first", "10.0.0.1 faster"]);
    assert_eq!(lab.count("h"), None);
}

/// The earlier count may be that of an assignment that is still under way.
#[test]
fn only_what_the_adoption_has_added_to_a_count_is_taken_back() {
    let lab = lab();
    lab.ips(&want("a", 1).handle("first"));
    set_count(&lab, 1);
    let request = request(&[("10.0.0.1", "a", "h"), ("10.0.0.2", "a", "h")]);
    let mut adoption = pin!(lab.ipam.adopt(&request));
    go_until(&mut adoption, || lab.count("h") == Some(2));
    lab.ips(&want("a", 2).handle("faster"));
    block_on(adoption).expect("readable");
    assert_eq!(held(&lab)[1..], ["10.0.0.1 faster", "10.0.0.2 faster"]);
    assert_eq!(lab.count("h"), Some(1));
}

#[test]
fn a_count_that_a_repair_has_taken_back_is_left_alone() {
    let lab = lab();
    lab.ips(&want("a", 1).handle("h"));
    let request = request(&[("10.0.0.1", "a", "h")]);
    let mut adoption = pin!(lab.ipam.adopt(&request));
    go_until(&mut adoption, || lab.count("h") == Some(2));
    lab.ips(&want("a", 1).handle("faster"));
    set_count(&lab, 1);
    let before = writes(&lab)["IPAMHandle"];
    block_on(adoption).expect("readable");
    assert_eq!(held(&lab), ["10.0.0.0 h", "10.0.0.1 faster"]);
    assert_eq!(lab.count("h"), Some(1));
    assert_eq!(writes(&lab)["IPAMHandle"], before);
}

/// The write may still take effect.
#[test]
fn the_count_stays_if_the_write_of_the_block_gets_no_answer() {
    let lab = lab();
    let no_answer = StoreError::Unavailable("no answer".into());
    lab.faulty
        .fail(row_name::<BlockKind>(&cidr(BLOCK)), Some(no_answer));
    let report = adopt(&lab, &request(&[("10.0.0.1", "a", "h")]));
    let outcome = &report.outcomes[&ip("10.0.0.1")];
    assert!(matches!(outcome, Adopted::Failed(_)), "{outcome:?}");
    assert_eq!(lab.count("h"), Some(1));
}

#[test]
fn a_handle_that_is_deleted_before_the_block_is_written_is_counted_again() {
    let lab = lab();
    let request = request(&[("10.0.0.1", "a", "h")]);
    let mut adoption = pin!(lab.ipam.adopt(&request));
    go_until(&mut adoption, || lab.count("h").is_some());
    lab.store.take::<HandleKind>(&HandleId::new("h"));
    block_on(adoption).expect("readable");
    assert_eq!(lab.count("h"), Some(1));
    lab.assert_clean();
}

#[test]
fn what_restricts_assignments_does_not_restrict_an_adoption() {
    let lab = Lab::new(&["10.0.0.0/28@29"], &["a", "b"]);
    lab.config(|config| {
        config.strict_affinity = true;
        config.max_blocks_per_host = 1;
        config.cooldown_seconds = 600;
    });
    let cooling = lab.ips(&want("a", 1).handle("old"))[0];
    lab.release(cooling);
    lab.reserve("r", &["10.0.0.0/28"]);
    lab.change_pool("10.0.0.0/28", |pool| pool.disabled = true);
    lab.config(|config| config.auto_allocate_blocks = false);
    let own = lab.block_of(cooling).cidr;
    let beyond_limit = if own == cidr(BLOCK) {
        "10.0.0.9"
    } else {
        "10.0.0.1"
    };
    let cooling = cooling.to_string();
    let report = adopt(
        &lab,
        &request(&[(&cooling, "b", "h"), (beyond_limit, "a", "i")]),
    );
    let mut outcomes = report.outcomes.values();
    assert!(
        outcomes.all(|o| matches!(o, Adopted::Recorded(_))),
        "{report:?}"
    );
    assert_eq!(lab.block_of(ip(&cooling)).cold_since(), None);
    assert_eq!(
        lab.rows(),
        [
            "host:a 10.0.0.0/29 confirmed",
            "host:a 10.0.0.8/29 confirmed"
        ]
    );
}

#[test]
fn a_lost_block_returns_to_the_node_of_its_affinity_and_counts_nothing_twice() {
    let lab = lab();
    lab.ips(&want("a", 1).handle("h"));
    lab.ips(&want("b", 2).handle("i"));
    let before = (
        held(&lab),
        lab.store.rows::<HandleKind>(),
        lab.store.rows::<AffinityKind>(),
    );
    lose_block(&lab);
    let pods = [
        ("10.0.0.0", "a", "h"),
        ("10.0.0.1", "b", "i"),
        ("10.0.0.2", "b", "i"),
    ];
    let mut with_block = writes(&lab);
    *with_block.entry("IPAMBlock").or_default() += 1;
    let report = adopt(&lab, &request(&pods));
    assert_eq!(writes(&lab), with_block, "only the block is written");
    assert_eq!(report.blocks[0].owner, Owner::Host("a".into()));
    let after = (
        held(&lab),
        lab.store.rows::<HandleKind>(),
        lab.store.rows::<AffinityKind>(),
    );
    assert_eq!(after, before);
    lab.assert_clean();
}

#[test]
fn a_lost_block_without_affinity_goes_to_its_main_user_and_assigns_used_addresses_last() {
    let lab = lab();
    let mut request = request(&[("10.0.0.1", "a", "h"), ("10.0.0.5", "b", "i")]);
    request.avoid(ip("10.0.0.0"), "b");
    adopt(&lab, &request);
    assert_eq!(lab.rows(), ["host:b 10.0.0.0/29 confirmed"]);
    let next = lab.ips(&want("b", 8).handle("next"));
    assert_eq!(next, [2, 3, 4, 6, 7, 0].map(|n| ip(&format!("10.0.0.{n}"))));
    lab.assert_clean();
}

#[test]
fn a_lost_block_of_a_windows_node_has_its_reservations() {
    let lab = Lab::new(&["10.0.0.0/29@29", "fd00::/125@125"], &["a"]);
    let mut request = request(&[("10.0.0.4", "a", "h"), ("fd00::1", "a", "h")]);
    request.add(Adoption::tunnel(ip("10.0.0.1"), "a", Tunnel::VxlanV4));
    request.windows_node("a");
    let report = adopt(&lab, &request);
    assert_eq!(report.outcomes[&ip("10.0.0.1")], Adopted::Reserved);
    let reserved = |n| format!("10.0.0.{n} windows-reserved-ipam-handle");
    let own = ["10.0.0.4 h", "fd00::1 h"].map(String::from);
    let [v4, v6] = own;
    assert_eq!(
        held(&lab),
        [reserved(0), reserved(1), reserved(2), v4, reserved(7), v6]
    );
    assert_eq!(lab.count("vxlan-tunnel-addr-a"), None);
    lab.assert_clean();
}

#[test]
fn the_reservations_in_an_existing_block_of_a_windows_node_are_not_adopted() {
    let lab = lab();
    for (at, is_held) in [("10.0.0.4", false), ("10.0.0.2", true)] {
        let mut request = request(&[(at, "a", "h")]);
        request.windows_node("a");
        let report = adopt(&lab, &request);
        assert_eq!(report.outcomes[&ip(at)] == Adopted::Held, is_held, "{at}");
    }
}

#[test]
fn a_lost_block_of_four_addresses_has_no_reservations_for_windows() {
    let lab = Lab::new(&["10.0.0.0/29@30"], &["a"]);
    let mut request = request(&[("10.0.0.1", "a", "h")]);
    request.windows_node("a");
    adopt(&lab, &request);
    assert_eq!(held(&lab), ["10.0.0.1 h"]);
}

#[test]
fn a_tunnel_is_adopted_unless_its_handle_has_another_address() {
    let lab = lab();
    lab.ips(&want("a", 1).handle("ipip-tunnel-addr-a"));
    let mut request = Adopt::default();
    request.add(Adoption::tunnel(ip("10.0.0.1"), "a", Tunnel::Ipip));
    request.add(Adoption::tunnel(ip("10.0.0.2"), "a", Tunnel::WireguardV4));
    let report = adopt(&lab, &request);
    let taken = Error::HandleHasOthers("ipip-tunnel-addr-a".into(), ip("10.0.0.1"));
    assert_eq!(report.outcomes[&ip("10.0.0.1")], Adopted::Failed(taken));
    assert_eq!(
        held(&lab),
        [
            "10.0.0.0 ipip-tunnel-addr-a",
            "10.0.0.2 wireguard-tunnel-addr-a"
        ]
    );
    let block = lab.block(BLOCK).expect("a block");
    let entry = block.attributes_of(ip("10.0.0.2")).expect("allocated");
    assert_eq!(entry.active["type"], "wireguardTunnelAddress");
}

#[test]
fn a_lost_block_keeps_its_size_if_that_of_the_pool_is_in_the_way() {
    for (size, with_affinity) in [(28, true), (28, false), (30, true)] {
        let lab = Lab::new(&["10.0.0.0/27@29"], &["a"]);
        adopt(&lab, &request(&[("10.0.0.1", "a", "h")]));
        adopt(&lab, &request(&[("10.0.0.9", "a", "g")]));
        lose_block(&lab);
        if !with_affinity {
            let key = (Owner::parse("host:a").expect("an owner"), cidr(BLOCK));
            lab.store.take::<AffinityKind>(&key).expect("an affinity");
        }
        lab.change_pool("10.0.0.0/27", |pool| pool.block_size = size);
        adopt(&lab, &request(&[("10.0.0.1", "a", "h")]));
        assert_eq!(held(&lab), ["10.0.0.1 h", "10.0.0.9 g"], "{size}");
        assert!(lab.block(BLOCK).is_some(), "{size}");
    }
}

#[test]
fn a_lost_block_is_not_restored_beyond_a_pool_that_has_shrunk() {
    let lab = Lab::new(&["10.0.0.0/27@29"], &["a"]);
    adopt(&lab, &request(&[("10.0.0.1", "a", "h")]));
    lose_block(&lab);
    lab.change_pool("10.0.0.0/27", |pool| {
        pool.cidr = Ok(cidr("10.0.0.0/30").net());
        pool.block_size = 31;
    });
    let report = adopt(&lab, &request(&[("10.0.0.1", "a", "h")]));
    let outcome = report.outcomes.values().next();
    let overlap = Error::Overlap(cidr(BLOCK));
    assert!(matches!(outcome, Some(Adopted::Failed(e)) if *e == overlap));
    assert!(lab.block(BLOCK).is_none());
}

#[test]
fn no_block_is_created_outside_the_pools_or_over_another_one() {
    let lab = Lab::new(&["10.0.0.0/27@30"], &["a"]);
    lab.put_blocks(1, 4, |_| "a".into());
    lab.change_pool("10.0.0.0/27", |pool| pool.block_size = 31);
    adopt(&lab, &request(&[("10.0.0.6", "a", "g")]));
    lab.spoil("10.0.0.8/30");
    lab.change_pool("10.0.0.0/27", |pool| pool.block_size = 29);
    let pods = ["10.0.0.1", "10.0.0.5", "10.0.0.13", "10.0.1.1"].map(|at| (at, "a", "h"));
    let report = adopt(&lab, &request(&pods));
    let error = |at| match &report.outcomes[&ip(at)] {
        Adopted::Failed(e) => e.clone(),
        other => panic!("{at}: {other:?}"),
    };
    assert_eq!(error("10.0.0.5"), Error::Overlap(cidr("10.0.0.6/31")));
    assert!(matches!(
        error("10.0.0.13"),
        Error::Store(StoreError::Undecodable(_))
    ));
    assert!(matches!(error("10.0.1.1"), Error::NotInPool(_)));
    assert_eq!(held(&lab), ["10.0.0.1 h", "10.0.0.6 g"]);
}

#[test]
fn an_undecodable_affinity_only_keeps_its_block_from_being_created() {
    let lab = Lab::new(&["10.0.0.0/28@29"], &["a"]);
    adopt(&lab, &request(&[("10.0.0.1", "a", "h")]));
    for block in [BLOCK, "10.0.0.8/29"] {
        lab.faulty.bad::<AffinityKind>(UndecodableObject {
            kind: "BlockAffinity".into(),
            name: block.into(),
            message: "spec.node is missing".into(),
            block: Some(cidr(block)),
            handle: None,
        });
    }
    adopt(
        &lab,
        &request(&[("10.0.0.2", "a", "i"), ("10.0.0.9", "a", "j")]),
    );
    assert_eq!(held(&lab), ["10.0.0.1 h", "10.0.0.2 i"]);
}

/// The request need not name the other addresses of a block that exists.
#[test]
fn a_block_that_vanishes_during_the_adoption_is_not_created() {
    let lab = lab();
    lab.ips(&want("a", 1).handle("other"));
    let request = request(&[("10.0.0.1", "a", "h")]);
    let mut adoption = pin!(lab.ipam.adopt(&request));
    go_until(&mut adoption, || lab.count("h").is_some());
    lose_block(&lab);
    let report = block_on(adoption).expect("readable");
    assert_eq!(
        report.outcomes[&ip("10.0.0.1")],
        Adopted::Failed(Error::Conflict)
    );
    assert_eq!(lab.block(BLOCK), None);
}

/// A restore rolls the sequence number back to the one that the lost allocation had.
#[test]
fn no_release_from_before_the_loss_matches() {
    for is_block_lost in [false, true] {
        let lab = lab();
        lab.ips(&want("a", 1).handle("first"));
        let snapshot = lab.block(BLOCK).expect("a block");
        let at = lab.ips(&want("a", 1).handle("h"))[0];
        let seq = lab.block_of(at).seq_of(1);
        lab.put::<BlockKind>(cidr(BLOCK), snapshot);
        if is_block_lost {
            lose_block(&lab);
        }
        adopt(&lab, &request(&[("10.0.0.1", "a", "h")]));
        let outcome = release(&lab, Release::exact(at, Some("h"), seq, None));
        assert!(matches!(outcome, Outcome::Stale(_)), "{outcome:?}");
    }
}

#[test]
fn an_undo_releases_only_the_adopted_allocation() {
    let lab = lab();
    let report = adopt(
        &lab,
        &request(&[("10.0.0.0", "a", "h"), ("10.0.0.1", "a", "h")]),
    );
    let undo = undo_of(&report, "10.0.0.0");
    assert_eq!(release(&lab, undo.clone()), Outcome::Released);
    assert_eq!(held(&lab), ["10.0.0.1 h"]);
    lab.assert_clean();
    let again = AssignIp::new(ip("10.0.0.0"), "a").handle("h");
    block_on(lab.ipam.assign_ip(&again)).expect("assigned");
    assert!(matches!(release(&lab, undo), Outcome::Stale(_)));
}

#[test]
fn an_adoption_that_stops_anywhere_is_completed_by_the_next() {
    let pods = [
        ("10.0.0.1", "a", "h"),
        ("fd00::1", "a", "h"),
        ("10.0.0.2", "a", "i"),
    ];
    let mut states = std::collections::BTreeSet::new();
    for trips in 0.. {
        let lab = Lab::new(&["10.0.0.0/29@29", "fd00::/125@125"], &["a"]);
        let client = lab.client().with_in_flight(1);
        let all = request(&pods);
        let has_ended = {
            let mut adoption = pin!(client.adopt(&all));
            (0..trips).any(|_| block_on(poll_immediate(&mut adoption)).is_some())
        };
        states.insert(writes(&lab));
        // An affinity without its block would make the node create an empty one.
        assert!(lab.rows().len() <= lab.blocks().len(), "after {trips}");
        // A caller asks only for what is still unallocated.
        let done = held(&lab);
        let is_left = |pod: &(&str, &str, &str)| !done.contains(&format!("{} {}", pod.0, pod.2));
        adopt(
            &lab,
            &request(&Vec::from_iter(pods.into_iter().filter(is_left))),
        );
        assert_eq!(held(&lab), ["10.0.0.1 h", "10.0.0.2 i", "fd00::1 h"]);
        assert_eq!([lab.count("h"), lab.count("i")], [Some(2), Some(1)]);
        assert_eq!(
            lab.rows(),
            [
                "host:a 10.0.0.0/29 confirmed",
                "host:a fd00::/125 confirmed"
            ]
        );
        lab.assert_clean();
        if has_ended {
            break;
        }
    }
    assert_eq!(states.len(), 7, "before and after each of six writes");
}

#[test]
fn a_pending_affinity_of_an_adopted_block_is_confirmed_once() {
    let lab = lab();
    adopt(&lab, &request(&[("10.0.0.1", "a", "h")]));
    let pending = Affinity {
        state: AffinityState::Pending,
        indexed: true,
    };
    lab.put::<AffinityKind>((Owner::Host("a".into()), cidr(BLOCK)), pending);
    assert_eq!(adopt(&lab, &Adopt::default()).blocks.len(), 1);
    assert_eq!(lab.rows(), ["host:a 10.0.0.0/29 confirmed"]);
    assert_eq!(adopt(&lab, &Adopt::default()).blocks, []);
}

#[test]
fn an_address_whose_handle_cannot_be_written_is_assigned_last() {
    let lab = lab();
    let forbidden = StoreError::Forbidden("no".into());
    let row = row_name::<HandleKind>(&HandleId::new("h"));
    lab.faulty.fail_once(row, forbidden.clone());
    let report = adopt(
        &lab,
        &request(&[("10.0.0.0", "a", "h"), ("10.0.0.1", "a", "i")]),
    );
    assert_eq!(
        report.outcomes[&ip("10.0.0.0")],
        Adopted::Failed(forbidden.into())
    );
    assert_eq!(held(&lab), ["10.0.0.1 i"]);
    assert_eq!(
        lab.block(BLOCK).expect("a block").unallocated.last(),
        Some(&0)
    );
}

#[test]
fn ten_thousand_addresses_take_one_write_for_each_block_and_handle() {
    let lab = Lab::new(&["10.0.0.0/16", "fd00::/112"], &["a"]);
    let mut request = Adopt::default();
    for n in 0..5000_u32 {
        let v4 = IpAddr::from(Ipv4Addr::from(0x0a00_0000 + n));
        let handle = format!("h{n}");
        for at in [v4, ip(&format!("fd00::{n:x}"))] {
            request.add(Adoption::pod(at, "a", "ns", &handle, &handle));
        }
    }
    adopt(&lab, &request);
    let blocks = 2 * 5000_u64.div_ceil(64);
    let want = [
        ("BlockAffinity", blocks),
        ("IPAMBlock", blocks),
        ("IPAMHandle", 5000),
    ];
    assert_eq!(writes(&lab), want.into());
    assert_eq!(held(&lab).len(), 10_000);
    lab.assert_clean();
    let again = adopt(&lab, &request);
    assert!(again.outcomes.values().all(|o| *o == Adopted::Unchanged));
    assert_eq!(writes(&lab), want.into());
}
