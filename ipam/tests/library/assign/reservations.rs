//! Addresses that a host reserves in each of its blocks.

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
