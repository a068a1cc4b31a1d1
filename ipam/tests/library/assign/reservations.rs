//! Reservations, and addresses that a host reserves in each of its blocks.

use super::*;
use ipam::{EnsureBlock, Use};

#[test]
fn hosts_reserve_the_first_and_last_addresses_of_each_block() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a"]);
    block_on(
        lab.ipam
            .ensure_block(&EnsureBlock::new("a").family(Family::V4, windows())),
    )
    .expect("ensured");
    lab.reserve("r1", &["10.0.0.1/32", "10.0.0.32/30"]);
    lab.reserve("r2", &["10.0.0.17/32"]);
    assert_eq!(lab.ips(&want("a", 64)).len(), 55);

    let lab = Lab::new(&["10.0.0.0/30@30"], &["a"]);
    let reserve = HostReserve {
        first: 2,
        last: 1,
        handle: "test-handle".into(),
        note: "ipam ut".into(),
    };
    let got = lab
        .assign(
            &AutoAssign::new("a", Use::Tunnel)
                .v4(1)
                .reserve(Family::V4, reserve),
        )
        .expect("assigned")
        .v4
        .expect("requested");
    assert_eq!(
        (got.ips, got.reserved_by.as_deref()),
        (vec![net("10.0.0.2/30")], Some("test-handle"))
    );

    let lab = Lab::new(&["100.0.0.0/24"], &["w"]);
    lab.strict(true);
    let got = lab.ips(&want("w", 256).reserve(Family::V4, windows()).windows());
    assert_eq!(got.len(), 240);
    for n in [
        0u8, 1, 2, 63, 64, 65, 66, 127, 128, 129, 130, 191, 192, 193, 194, 255,
    ] {
        assert!(
            !got.contains(&std::net::IpAddr::from([100, 0, 0, n])),
            "{n}"
        );
    }
    let big = HostReserve {
        first: 32,
        last: 33,
        ..windows()
    };
    assert!(matches!(
        lab.assign(&want("w", 1).reserve(Family::V4, big)),
        Err(Error::Pool(_))
    ));
    lab.strict(false);
    assert_eq!(
        lab.assign(&want("w", 1).windows()),
        Err(Error::StrictAffinityRequired)
    );

    let hosts = ["w1", "w2", "l1", "l2"];
    let lab = Lab::new(&["100.0.0.0/24"], &hosts);
    lab.strict(true);
    for h in hosts {
        lab.ips(&want(h, 1).reserve(Family::V4, windows()));
    }
    for h in hosts {
        assert_eq!(
            lab.ips(&want(h, 100).reserve(Family::V4, windows())).len(),
            59
        );
    }
}

#[test]
fn does_not_assign_reserved_addresses_automatically() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a"]);
    assert_eq!(lab.ips(&want("a", 64).handle("h")).len(), 64);
    let lab = Lab::new(&["10.0.0.0/26"], &["a"]);
    lab.reserve("r1", &["10.0.0.1/32", "10.0.0.32/30"]);
    lab.reserve("r2", &["11.0.0.0/30", "10.0.0.17/32"]);
    let got = lab.ips(&want("a", 64));
    assert_eq!(got.len(), 58);
    for text in ["10.0.0.1", "10.0.0.17", "10.0.0.32", "10.0.0.35"] {
        assert!(!got.contains(&ip(text)), "{text}");
    }
    block_on(lab.ipam.assign_ip(&AssignIp::new(ip("10.0.0.17"), "a"))).expect("still allowed");
    // An allocated address that is reserved later stays allocated; once released, it is not
    // assigned again.
    lab.reserve("r3", &["10.0.0.5"]);
    assert!(
        lab.block_of(ip("10.0.0.5"))
            .in_use()
            .contains(&ip("10.0.0.5"))
    );
    lab.release(ip("10.0.0.5"));
    assert!(lab.ips(&want("a", 1)).is_empty());
    // A fully reserved block is neither created nor borrowed from.
    let lab = Lab::new(&["10.0.0.0/25"], &["a", "b"]);
    lab.reserve("r", &["10.0.0.0/26"]);
    assert_eq!(lab.ips(&want("a", 128)).len(), 64);
    assert_eq!(lab.blocks().len(), 1);
}

#[test]
fn host_reservations_apply_to_new_blocks() {
    let lab = Lab::new(&["192.168.1.0/24", V6], &["w"]);
    lab.strict(true);
    let both = |n4, n6| {
        AutoAssign::new("w", Use::Workload)
            .v4(n4)
            .v6(n6)
            .reserve(Family::V4, windows())
            .reserve(Family::V6, windows())
    };
    let got = lab.assign(&both(256, 256)).expect("no error");
    for g in [got.v4.expect("requested"), got.v6.expect("requested")] {
        assert_eq!((g.ips.len(), g.messages.len()), (240, 1));
    }
    let lab = Lab::new(&["100.0.0.0/24", "200.0.0.0/24"], &["w"]);
    let request = |p: &str, n| {
        lab.ips(
            &want("w", n)
                .reserve(Family::V4, windows())
                .pools(Family::V4, &[net(p)]),
        )
    };
    let one = request("100.0.0.0/24", 1)[0];
    let two = request("200.0.0.0/24", 1)[0];
    assert!(
        lab.block_of(one)
            .attributes
            .iter()
            .any(|a| a.handle.as_deref() == Some("windows-reserved-ipam-handle")),
        "the reserved addresses belong to the handle of the reservation"
    );
    assert_eq!(
        (
            lab.block_of(request("100.0.0.0/24", 1)[0]).cidr,
            lab.block_of(request("200.0.0.0/24", 1)[0]).cidr
        ),
        (lab.block_of(one).cidr, lab.block_of(two).cidr)
    );
    lab.strict(true);
    all_in(&request("200.0.0.0/24", 238), "200.0.0.0/24");
    assert!(request("200.0.0.0/24", 1).is_empty());
    // An existing block is used unchanged.
    let lab = Lab::new(&["10.0.0.0/26"], &["w"]);
    lab.ips(&want("w", 1));
    assert_eq!(
        lab.ips(&want("w", 63).reserve(Family::V4, windows())).len(),
        63
    );
    // An explicit address creates its block with the addresses that the host reserves.
    let lab = Lab::new(&["10.0.0.0/24@29"], &[]);
    let assign = |text: &str| {
        block_on(
            lab.ipam
                .assign_ip(&AssignIp::new(ip(text), "w").reserve(windows())),
        )
        .map(drop)
    };
    assert_eq!(assign("10.0.0.5"), Ok(()));
    let block = lab.block("10.0.0.0/29").expect("created");
    assert_eq!(
        block
            .allocations
            .iter()
            .map(Option::is_some)
            .collect::<Vec<_>>(),
        [true, true, true, false, false, true, false, true]
    );
    assert_eq!(
        assign("10.0.0.1"),
        Err(Error::AlreadyAssigned(ip("10.0.0.1")))
    );
}
