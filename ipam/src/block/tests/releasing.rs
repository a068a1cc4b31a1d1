//! Releases of the addresses of a block, and their cooldown.

use super::*;

#[test]
fn a_host_releases_what_it_owns() {
    let mut b = b24();
    place(&mut b, &[13, 26, 39], of("lucky"));
    let out = b.release(&[any(13)], at(0), NO_COOLDOWN).expect("inside");
    assert_eq!(
        (out.results, out.counts),
        (vec![(ip(13), Released::Yes)], counts(&[("lucky", 1)]))
    );
    assert_eq!((b.in_use(), b.attributes.len()), (vec![ip(26), ip(39)], 1));
    let out = b
        .release(&[any(13), any(26), any(39)], at(0), NO_COOLDOWN)
        .expect("inside");
    assert_eq!(
        out.results,
        [
            (ip(13), Released::AlreadyFree),
            (ip(26), Released::Yes),
            (ip(39), Released::Yes)
        ]
    );
    assert!(b.in_use().is_empty() && b.attributes.is_empty());
    place(&mut b, &[5], Attribute::default());
    let out = b.release(&[any(5)], at(0), NO_COOLDOWN).expect("inside");
    assert_eq!(
        (out.results, out.counts),
        (vec![(ip(5), Released::Yes)], counts(&[]))
    );
    ok(&b);
}

#[test]
fn stale_options_are_left_alone_and_the_rest_goes() {
    let mut b = b24();
    place(&mut b, &[13, 14, 15, 16], of("new"));
    b.seqs.extend([(13, 10), (14, 10), (15, 10)]);
    let options = [
        with_handle(13, "new"),
        with_handle(14, "old"),
        ReleaseOption {
            seq: Some(999),
            ..with_handle(15, "new")
        },
        ReleaseOption {
            seq: Some(0),
            ..any(16)
        },
    ];
    let out = b.release(&options, at(0), NO_COOLDOWN).expect("inside");
    assert_eq!(
        out.results,
        [
            (ip(13), Released::Yes),
            (ip(14), Released::Stale(Stale::Handle)),
            (
                ip(15),
                Released::Stale(Stale::Sequence {
                    stored: 10,
                    expected: 999
                })
            ),
            (ip(16), Released::Yes),
        ]
    );
    assert_eq!(
        b.in_use(),
        [ip(14), ip(15)],
        "a missing number reads as 0, so .16 went"
    );
    let none = ReleaseOption {
        handle: HandleCheck::None,
        ..any(14)
    };
    let out = b.release(&[none], at(0), NO_COOLDOWN).expect("inside");
    assert_eq!(
        out.results,
        [(ip(14), Released::Stale(Stale::Handle))],
        "none was expected"
    );
}

#[test]
fn an_address_given_twice_counts_once() {
    let mut b = b24();
    place(&mut b, &[13], of("h"));
    let out = b
        .release(&[with_handle(13, "wrong"), any(13)], at(0), NO_COOLDOWN)
        .expect("inside");
    assert_eq!(
        (out.results, out.counts),
        (vec![(ip(13), Released::Yes)], counts(&[("h", 1)]))
    );
}

#[test]
fn free_or_cooling_is_already_free_whatever_is_expected() {
    let mut b = b24();
    place(&mut b, &[13], of("h"));
    b.release(&[any(13)], at(0), TimeDelta::seconds(60))
        .expect("inside");
    let before = b.clone();
    let options = [
        ReleaseOption {
            seq: Some(77),
            ..with_handle(13, "other")
        },
        ReleaseOption {
            seq: Some(77),
            ..any(99)
        },
    ];
    let out = b
        .release(&options, at(1), TimeDelta::seconds(60))
        .expect("inside");
    assert_eq!(
        out.results,
        [
            (ip(13), Released::AlreadyFree),
            (ip(99), Released::AlreadyFree)
        ]
    );
    assert_eq!(b, before);
}

#[test]
fn blk_45_blk_46_blk_47_blk_48_blk_49_by_handle() {
    let mut b = b24();
    let go = |b: &mut Block, h: &str, seq| {
        b.release_by_handle(&HandleId::new(h), seq, at(0), NO_COOLDOWN)
            .len()
    };
    assert_eq!(go(&mut b, "nosuch", None), 0);
    place(&mut b, &[15], of("fifteen"));
    place(&mut b, &[20], of("twenty"));
    assert_eq!(go(&mut b, "fifteen", None), 1);
    assert_eq!(
        (b.in_use(), b.unallocated.last()),
        (vec![ip(20)], Some(&15))
    );

    let mut b = b24();
    for ordinals in [&[15][..], &[16], &[17, 18]] {
        place(&mut b, ordinals, of("teens"));
    }
    b.seqs.extend([(15, 10), (16, 10), (17, 999), (18, 10)]);
    assert_eq!(go(&mut b, "teens", Some(10)), 3);
    assert_eq!(b.in_use(), [ip(17)]);

    for groups in [&[&[15][..], &[25], &[35]][..], &[&[15, 25, 35]]] {
        let mut b = b24();
        groups.iter().for_each(|g| place(&mut b, g, of("h")));
        assert_eq!(go(&mut b, "h", None), 3);
        assert_eq!(b.unallocated[253..], [15, 25, 35]);
        ok(&b);
    }
}

#[test]
fn cooled_addresses_are_freed_in_order() {
    let mut b = b24();
    assert!(!b.collect(at(0), NO_COOLDOWN));
    b.attributes = vec![of("stray"), of("stray2")];
    place(&mut b, &[32], of("thirty-two"));
    assert!(b.collect(at(0), NO_COOLDOWN));
    assert_eq!((b.attributes.len(), b.allocations[32]), (1, Some(0)));

    let mut b = b24();
    place(&mut b, &[31, 33], cooling(at(-60)));
    place(&mut b, &[42, 44], cooling(at(60)));
    place(&mut b, &[52, 54], of("fifties"));
    b.seqs.extend([(31, 1), (33, 1), (42, 1)]);
    assert_eq!(b.cold_since(), Some(at(-60)));
    assert!(b.collect(at(0), TimeDelta::seconds(30)));
    assert_eq!((b.in_use().len(), b.unallocated.len()), (4, 252));
    assert_eq!(b.unallocated[250..], [31, 33]);
    assert_eq!(b.seqs.keys().collect::<Vec<_>>(), [&42]);
}

#[test]
fn cooldown_zero_and_the_exact_boundary() {
    let mut b = b24();
    place(&mut b, &[1], cooling(at(0)));
    place(&mut b, &[2], cooling(at(3600)));
    assert!(b.collect(at(0), NO_COOLDOWN) && b.in_use().is_empty());
    place(&mut b, &[1], cooling(at(-30)));
    place(&mut b, &[2], cooling(at(-29)));
    assert!(
        b.collect(at(0), TimeDelta::seconds(30)),
        "due at elapsed = cooldown"
    );
    assert_eq!(b.in_use(), [ip(2)]);
}

#[test]
fn cooling_in_a_block() {
    let mut b = Block { seq: 7, ..b24() };
    b.unallocated = vec![1];
    place(
        &mut b,
        &[0],
        Attribute {
            active: Attrs::from([("pod".into(), "p".into())]),
            ..of("h")
        },
    );
    b.seqs.insert(0, 3);
    b.release(&[any(0)], at(0), TimeDelta::seconds(60))
        .expect("inside");
    assert_eq!(b.entry(0), Some(&cooling(at(0))));
    assert_eq!((b.seq_of(0), b.unallocated.as_slice()), (7, &[1][..]));
    assert_eq!(
        b.clone()
            .auto_assign(2, None, &Attrs::new(), None, &Ranges::default())
            .map(|g| g.len()),
        Ok(1)
    );
    b.collect(at(61), TimeDelta::seconds(60));
    let got = b
        .auto_assign(2, None, &Attrs::new(), None, &Ranges::default())
        .expect("no check");
    assert_eq!(
        got.iter().map(|n| n.addr()).collect::<Vec<_>>(),
        [ip(1), ip(0)],
        "the longest idle first"
    );
}

#[test]
fn releasing_nothing_does_not_collect_and_by_handle_always_does() {
    let mut b = b24();
    place(&mut b, &[1], cooling(at(-60)));
    b.release(&[any(99)], at(0), TimeDelta::seconds(30))
        .expect("inside");
    assert_eq!(b.in_use(), [ip(1)]);
    b.release_by_handle(
        &HandleId::new("nosuch"),
        None,
        at(0),
        TimeDelta::seconds(30),
    );
    assert!(b.in_use().is_empty());
}
