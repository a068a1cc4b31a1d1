//! Tests of the operations on a single block in memory.

mod releasing;

use ipam_accounting::inventory::BlockOwner as FactOwner;

use super::*;
use ipam_accounting::reserved::reserved_set;

fn b24() -> Block {
    Block::new("100.64.0.0/24".parse().expect("a CIDR"), None, 1000).expect("fits")
}

fn ip(last: u8) -> IpAddr {
    IpAddr::from([100, 64, 0, last])
}

fn at(seconds: i64) -> Time {
    Time::UNIX_EPOCH + TimeDelta::seconds(100_000 + seconds)
}

fn place(block: &mut Block, ordinals: &[u32], entry: Attribute) {
    block.attributes.push(entry);
    let index = block.attributes.len() as u32 - 1;
    for o in ordinals {
        block.allocations[*o as usize] = Some(index);
    }
    block.unallocated.retain(|o| !ordinals.contains(o));
}

fn of(handle: &str) -> Attribute {
    Attribute {
        handle: Some(handle.into()),
        ..Attribute::default()
    }
}

fn cooling(since: Time) -> Attribute {
    Attribute {
        released_at: Some(since),
        ..Attribute::default()
    }
}

fn ranges(cidr: &str) -> Ranges {
    reserved_set([cidr]).ranges()
}

fn any(last: u8) -> ReleaseOption {
    ReleaseOption {
        ip: ip(last),
        handle: HandleCheck::Any,
        seq: None,
        entry: None,
        unused: false,
    }
}

fn with_handle(last: u8, handle: &str) -> ReleaseOption {
    ReleaseOption {
        handle: HandleCheck::Is(HandleId::new(handle)),
        ..any(last)
    }
}

/// Asserts that the block violates no invariant.
fn ok(block: &Block) {
    assert_eq!(block.defects(at(1_000_000)), []);
}

fn counts(pairs: &[(&str, i64)]) -> BTreeMap<HandleId, i64> {
    pairs.iter().map(|(h, n)| (HandleId::new(h), *n)).collect()
}

const NO_COOLDOWN: TimeDelta = TimeDelta::zero();

#[test]
fn a_new_block_and_its_first_addresses() {
    let mut b = b24();
    assert!(b.is_empty() && b.in_use().is_empty() && b.unallocated == (0..256).collect::<Vec<_>>());
    place(&mut b, &[10, 20], of("tens"));
    assert!(!b.is_empty());
    assert_eq!(b.in_use(), [ip(10), ip(20)]);
    ok(&b);
}

#[test]
fn host_reservations_are_no_use() {
    for handle in [
        "windows-reserved-ipam-handle",
        "Windows-Reserved-IPAM-Handle",
    ] {
        let mut b = b24();
        place(&mut b, &[255], of(handle));
        assert!(b.is_empty());
    }
    let mut b = b24();
    place(&mut b, &[3], cooling(at(0)));
    assert!(!b.is_empty(), "cooling addresses make a block non-empty");
    let mut b = b24();
    place(&mut b, &[3], Attribute::default());
    assert!(!b.is_empty(), "so do addresses without handle");
}

#[test]
fn free_and_reserved() {
    let mut b = b24();
    place(&mut b, &[10, 20, 210, 220], of("tens"));
    assert_eq!(
        (b.free(&Ranges::default()), b.reserved(&Ranges::default())),
        (252, 0)
    );
    let half = ranges("100.64.0.128/25");
    assert_eq!((b.free(&half), b.reserved(&half)), (126, 128));
    let all = ranges("100.64.0.128/24");
    assert_eq!((b.free(&all), b.reserved(&all)), (0, 256));
}

#[test]
fn every_address_of_a_handle_is_released() {
    let mut b = b24();
    for (ordinals, handle) in [
        (&[3][..], "singleton"),
        (&[10, 20], "tens"),
        (&[33], "thirties"),
        (&[34], "thirties"),
    ] {
        place(&mut b, ordinals, of(handle));
    }
    for (handle, ips) in [
        ("unknown", &[][..]),
        ("singleton", &[ip(3)]),
        ("tens", &[ip(10), ip(20)]),
        ("thirties", &[ip(33), ip(34)]),
    ] {
        assert_eq!(b.by_handle(&HandleId::new(handle)), ips);
    }
}

#[test]
fn attributes_of_an_address() {
    let mut b = b24();
    assert_eq!(
        b.attributes_of(ip(32)),
        Err(BlockError::NotAssigned(ip(32)))
    );
    let attrs = |k: &str| Attrs::from([("is".to_owned(), k.to_owned())]);
    let entry = Attribute {
        active: attrs("active"),
        alternate: attrs("alternate"),
        ..of("hand")
    };
    place(&mut b, &[32], entry.clone());
    place(&mut b, &[33], cooling(at(0)));
    assert_eq!(b.attributes_of(ip(32)), Ok(&entry));
    assert_eq!(b.attributes_of(ip(33)), Err(BlockError::InCooldown(ip(33))));
    let outside = IpAddr::from([100, 64, 1, 0]);
    let before = b.clone();
    assert!(b.attributes_of(outside).is_err());
    assert!(b.assign(outside, None, &Attrs::new(), None).is_err());
    assert!(
        b.release(
            &[
                any(32),
                ReleaseOption {
                    ip: outside,
                    ..any(0)
                }
            ],
            at(0),
            NO_COOLDOWN
        )
        .is_err()
    );
    assert_eq!(b, before);
}

#[test]
fn handles_end_at_a_carriage_return() {
    let mut b = b24();
    place(&mut b, &[5], of("abc\r junk"));
    assert_eq!(b.by_handle(&HandleId::new("abc")), [ip(5)]);
    let out = b
        .release(&[with_handle(5, "abc")], at(0), NO_COOLDOWN)
        .expect("inside");
    assert_eq!(out.counts, counts(&[("abc", 1)]));
    assert!(b.is_empty());
}

#[test]
fn addresses_held_by_other_nodes() {
    let of_node = |n: &str| Attribute {
        active: Attrs::from([("node".to_owned(), n.to_owned())]),
        ..Attribute::default()
    };
    let mut b = Block::new("10.0.0.0/29".parse().expect("a CIDR"), None, 1).expect("fits");
    b.affinity = Some("host:myhost".into());
    b.attributes = vec![
        of_node("myhost"),
        of_node("otherhost"),
        of_node("anotherhost"),
    ];
    b.allocations = vec![
        Some(1),
        Some(0),
        Some(2),
        Some(3),
        None,
        None,
        None,
        Some(2),
    ];
    let held: Vec<(String, String)> = b
        .held_by_others()
        .into_iter()
        .map(|(n, ip)| (n, ip.to_string()))
        .collect();
    let want = [
        ("otherhost", "10.0.0.0"),
        ("anotherhost", "10.0.0.2"),
        ("anotherhost", "10.0.0.7"),
    ];
    assert_eq!(held, want.map(|(n, ip)| (n.to_owned(), ip.to_owned())));
}

#[test]
fn clone_is_deep() {
    let mut b = b24();
    b.affinity = Some("host:a".into());
    place(&mut b, &[5], of("h"));
    b.claim_time = Some(at(0));
    let copy = b.clone();
    let before = format!("{b:?}");
    b.release(&[any(5)], at(0), TimeDelta::seconds(60))
        .expect("inside");
    b.affinity = None;
    b.claim_time = None;
    b.seq = 7;
    b.unallocated.clear();
    b.seqs.clear();
    b.attributes[0].active.insert("k".into(), "v".into());
    assert!(format!("{copy:?}") == before && format!("{b:?}") != before);
}

#[test]
fn handing_out_from_the_head() {
    let mut b = b24();
    let got = b
        .auto_assign(2, Some("h"), &Attrs::new(), None, &Ranges::default())
        .expect("no check");
    assert_eq!(
        got.iter().map(ToString::to_string).collect::<Vec<_>>(),
        ["100.64.0.0/24", "100.64.0.1/24"]
    );
    assert_eq!((b.seq_of(0), b.seq_of(1), b.seq), (1000, 1000, 1000));
    b.unallocated = vec![4, 5, 6, 7];
    let got = b
        .auto_assign(2, Some("h"), &Attrs::new(), None, &ranges("100.64.0.5"))
        .expect("no check");
    assert_eq!(got.len(), 2);
    assert_eq!(b.unallocated, [5, 7]);
    assert_eq!(
        b.auto_assign(10, None, &Attrs::new(), None, &Ranges::default())
            .map(|g| g.len()),
        Ok(2)
    );
    assert_eq!(
        b.auto_assign(10, None, &Attrs::new(), None, &Ranges::default())
            .map(|g| g.len()),
        Ok(0)
    );
}

#[test]
fn entries_are_shared_only_when_equal_and_plain() {
    let mut b = b24();
    let attrs = Attrs::from([("pod".to_owned(), "p".to_owned())]);
    for a in [&attrs, &attrs, &Attrs::new()] {
        b.auto_assign(1, Some("h"), a, None, &Ranges::default())
            .expect("no check");
    }
    assert_eq!(b.attributes.len(), 2);
    place(
        &mut b,
        &[9],
        Attribute {
            alternate: attrs.clone(),
            ..of("g")
        },
    );
    b.auto_assign(1, Some("g"), &Attrs::new(), None, &Ranges::default())
        .expect("no check");
    assert_eq!(b.attributes.len(), 4);
}

#[test]
fn strict_asks_for_the_very_owner() {
    let a = Owner::Host("a".into());
    let other = Owner::Host("b".into());
    let virt = Owner::Virtual("a".into());
    for (affinity, who, fits) in [
        (Some("host:a"), &a, true),
        (Some("host:a"), &other, false),
        (None, &a, false),
        (Some("host:a"), &virt, false),
    ] {
        let mut b = Block {
            affinity: affinity.map(Into::into),
            ..b24()
        };
        let before = b.clone();
        assert_eq!(
            b.auto_assign(1, None, &Attrs::new(), Some(who), &Ranges::default())
                .is_ok(),
            fits,
            "{affinity:?} {who}"
        );
        assert_eq!(b == before, !fits);
        let mut b = before.clone();
        assert_eq!(
            b.assign(ip(7), None, &Attrs::new(), Some(who)).is_ok(),
            fits
        );
        let mut b = before;
        assert!(
            b.assign(ip(7), None, &Attrs::new(), None).is_ok(),
            "not strict: anybody"
        );
    }
}

#[test]
fn a_free_address_can_be_assigned_explicitly() {
    let mut b = b24();
    b.assign(ip(7), Some("h"), &Attrs::new(), None)
        .expect("free");
    assert!(!b.unallocated.contains(&7) && b.seq_of(7) == 1000);
    b.seqs.insert(7, 5);
    let before = b.clone();
    assert_eq!(
        b.assign(ip(7), Some("h"), &Attrs::new(), None),
        Err(BlockError::AlreadyAssigned(ip(7)))
    );
    assert_eq!(b, before);
    place(&mut b, &[8], cooling(at(0)));
    assert_eq!(
        b.assign(ip(8), Some("h"), &Attrs::new(), None),
        Err(BlockError::AlreadyAssigned(ip(8))),
        "cooling"
    );
}

#[test]
fn an_owner_change_leaves_the_others_of_the_entry_alone() {
    let mut b = b24();
    place(&mut b, &[1, 2], of("h"));
    b.update_ownership(ip(1), of("g")).expect("allocated");
    assert_eq!(
        (
            b.by_handle(&HandleId::new("h")),
            b.by_handle(&HandleId::new("g"))
        ),
        (vec![ip(2)], vec![ip(1)])
    );
    b.update_ownership(ip(2), of("g")).expect("allocated");
    assert_eq!(
        b.attributes.len(),
        1,
        "equal entries are shared, unused ones dropped"
    );
    assert!(b.update_ownership(ip(9), of("g")).is_err());
}

#[test]
fn a_host_reservation_takes_both_ends_or_does_not_fit() {
    let reserve = |first, last| HostReserve {
        first,
        last,
        handle: "windows-reserved-ipam-handle".into(),
        note: "windows host rsvd".into(),
    };
    let cidr = "10.0.0.0/29".parse().expect("a CIDR");
    let b = Block::new(cidr, Some(&reserve(3, 1)), 1).expect("fits");
    assert_eq!(b.unallocated, [3, 4, 5, 6]);
    assert!(b.is_empty() && b.seqs.is_empty());
    ok(&b);
    let other = HostReserve {
        first: 2,
        last: 1,
        handle: "test-handle".into(),
        note: "ipam ut".into(),
    };
    let b = Block::new("10.0.0.0/30".parse().expect("a CIDR"), Some(&other), 1).expect("fits");
    assert_eq!(
        (b.unallocated.as_slice(), b.allocations.as_slice()),
        (&[2][..], &[Some(0), Some(0), None, Some(0)][..])
    );
    assert_eq!(
        (
            b.attributes.len(),
            b.attributes[0].active["note"].as_str(),
            b.is_empty()
        ),
        (1, "ipam ut", false),
        "another handle is use"
    );
    assert!(
        Block::new(cidr, Some(&reserve(7, 1)), 1).is_err(),
        "as large as the block"
    );
    assert!(Block::new(cidr, Some(&reserve(u32::MAX, 1)), 1).is_err());
}

#[test]
fn to_chk_10_invariants() {
    let base = || Block::new("10.0.0.0/30".parse().expect("a CIDR"), None, 1).expect("fits");
    let with = |change: &dyn Fn(&mut Block)| {
        let mut b = base();
        change(&mut b);
        b.defects(at(0))
            .into_iter()
            .map(|f| (f.bad, f.message))
            .collect::<Vec<_>>()
    };
    assert_eq!(with(&|_| {}), []);
    let bad = |change: &dyn Fn(&mut Block), word: &str| {
        let faults = with(change);
        assert!(
            faults.iter().any(|(bad, m)| *bad && m.contains(word)),
            "{word}: {faults:?}"
        );
    };
    bad(
        &|b| {
            b.allocations[0] = Some(99);
            b.unallocated.remove(0);
        },
        "attributes[99]",
    );
    bad(&|b| b.unallocated = vec![0, 1, 1, 2, 3], "ordinal 1 twice");
    bad(
        &|b| {
            b.attributes.push(of("h"));
            b.allocations[1] = Some(0);
        },
        "both allocated",
    );
    bad(
        &|b| b.unallocated = vec![0, 1, 2, 3, 99],
        "ordinal 99, which is outside",
    );
    bad(
        &|b| {
            b.allocations.pop();
        },
        "3 entries",
    );
    let invalid = |change: &dyn Fn(&mut Block), word: &str| {
        let faults = with(change);
        assert!(
            faults.len() == 1 && !faults[0].0 && faults[0].1.contains(word),
            "{word}: {faults:?}"
        );
    };
    invalid(&|b| b.attributes.push(of("h")), "used by no address");
    invalid(&|b| place(b, &[0], cooling(at(60))), "future");
    invalid(
        &|b| {
            b.unallocated.pop();
        },
        "1 address is neither",
    );
    assert_eq!(
        with(&|b| place(b, &[0], cooling(at(5)))),
        [],
        "skew counts beyond 5 s only"
    );
}

#[test]
fn an_address_in_its_cooldown_belongs_to_nobody_although_its_entry_names_a_handle_and_a_node() {
    let mut b = b24();
    let entry = Attribute {
        active: [("node".into(), "n2".into())].into(),
        ..of("h")
    };
    let released = Attribute {
        released_at: Some(at(0)),
        ..entry.clone()
    };
    place(&mut b, &[1], entry);
    place(&mut b, &[2], released);
    assert_eq!(b.by_handle(&HandleId::new("h")), [ip(1)]);
    assert_eq!(b.held_by_others(), [("n2".into(), ip(1))]);
}

#[test]
fn the_largest_block_has_facts_for_each_address() {
    let mut b = Block::new("10.0.0.0/16".parse().expect("a CIDR"), None, 1000).expect("fits");
    let taken = b.auto_assign(1 << 16, None, &Attrs::new(), None, &Ranges::default());
    assert_eq!(taken.map(|ips| ips.len()), Ok(1 << 16));
    let facts = b.facts("1");
    let ordinals = facts.allocated.iter().map(|(ordinal, _, _)| *ordinal);
    assert!(ordinals.eq(0..=u16::MAX) && facts.free.is_empty());
}

#[test]
fn the_cache_is_told_whether_a_host_something_else_or_nobody_has_a_block() {
    let owners = [
        (Some("host:n1"), FactOwner::Host("n1")),
        (Some("virtual:load-balancer"), FactOwner::Virtual),
        (Some("n1"), FactOwner::Nobody),
        (None, FactOwner::Nobody),
    ];
    for (affinity, owner) in owners {
        let block = Block {
            affinity: affinity.map(Into::into),
            ..b24()
        };
        assert_eq!(block.facts("1").owner, owner, "{affinity:?}");
    }
}

#[test]
fn an_address_beyond_the_entries_of_a_damaged_block_is_outside_of_it() {
    let mut b = b24();
    b.allocations.truncate(7);
    assert_eq!(
        b.assign(ip(7), None, &Attrs::new(), None),
        Err(BlockError::Outside(ip(7), b.cidr))
    );
    assert_eq!(b.assign(ip(6), None, &Attrs::new(), None), Ok(()));
}
