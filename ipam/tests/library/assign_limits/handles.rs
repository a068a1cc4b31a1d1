//! The limit on the addresses of a handle.

use super::*;

#[test]
fn huge_counts_of_a_damaged_handle_are_added_without_overflow() {
    let lab = Lab::new(&["10.0.0.0/24"], &["a"]);
    let blocks = ["10.9.0.0/26", "10.9.1.0/26"].map(|c| (cidr(c), i64::MAX));
    let damaged = Handle {
        id: "h".into(),
        blocks: blocks.into(),
    };
    lab.put::<HandleKind>(HandleId::new("h"), damaged);
    let limited = lab.assign(&want("a", 1).handle("h").max_per_handle(5));
    assert!(
        matches!(limited, Err(Error::InsufficientByHandle { .. })),
        "{limited:?}"
    );
    assert_eq!(lab.ips(&want("a", 1).handle("h")).len(), 1);
}

/// Another client fills the handle up while the call has one of its two addresses.
#[test]
fn a_call_at_the_limit_returns_the_address_that_it_has_assigned() {
    let lab = Lab::new(&["10.0.0.0/28@30"], &["a", "b"]);
    // Each block has one free address.
    lab.put_blocks(3, 1, |n| if n == 2 { "a".into() } else { "b".into() });
    let two = want("a", 2).handle("h").max_per_handle(3);
    let mut call = std::pin::pin!(lab.ipam.auto_assign(&two));
    let own = || {
        lab.block("10.0.0.8/30")
            .is_some_and(|b| b.unallocated.is_empty())
    };
    go_until(&mut call, own);
    for other in ["10.0.0.3", "10.0.0.7"] {
        let request = AssignIp::new(ip(other), "b").handle("h");
        block_on(lab.client().assign_ip(&request)).expect("assigned");
    }
    let got = block_on(call).expect("assigned").v4.expect("requested");
    let got: Vec<_> = got.ips.iter().map(|ip| ip.addr()).collect();
    assert_eq!(got, [ip("10.0.0.11"), ip("10.0.0.3")]);
    assert_eq!(lab.count("h"), Some(3));
}

#[test]
fn enforces_the_address_limit_of_a_handle() {
    let lab = Lab::new(&["10.0.0.0/24", V6], &["a"]);
    let capped = AutoAssign::new("a", Use::Workload)
        .v4(1)
        .v6(1)
        .handle("h")
        .max_per_handle(1);
    let first = lab.assign(&capped).expect("assigned");
    let blocks = (lab.store.rows::<BlockKind>(), lab.count("h"));
    let again = lab.assign(&capped).expect("assigned");
    for (a, b) in [(first.v4, again.v4), (first.v6, again.v6)] {
        let a = a.expect("requested");
        let b = b.expect("requested");
        assert_eq!(
            (a.ips[0].addr(), b.ips[0].addr(), b.ips[0].prefix_len()),
            (b.ips[0].addr(), a.ips[0].addr(), b.ips[0].max_prefix_len()),
            "existing addresses are returned as single-address networks"
        );
    }
    assert_eq!(
        (lab.store.rows::<BlockKind>(), lab.count("h")),
        blocks,
        "nothing was written"
    );
    assert_eq!(
        block_on(lab.ipam.ips_by_handle("h")).map(|ips| ips.map(|i| i.len())),
        Ok(Some(2))
    );
    block_on(lab.ipam.release_by_handle(&HandleId::new("h"))).expect("released");
    assert_eq!(block_on(lab.ipam.ips_by_handle("h")), Ok(None));
    // An explicit request at the limit succeeds only for the address that the handle already has.
    let assign = |text: &str| {
        block_on(
            lab.ipam
                .assign_ip(&AssignIp::new(ip(text), "a").handle("g").max_per_handle(1)),
        )
        .map(drop)
    };
    assert_eq!((assign("10.0.0.1"), assign("10.0.0.1")), (Ok(()), Ok(())));
    assert!(
        assign("10.0.0.2").is_err_and(|e| e.to_string().contains("already has IP(s) allocated"))
    );
    assert_eq!(lab.count("g"), Some(1));
    // With a limit of two, the third request returns one of the first two addresses.
    let two = want("a", 1).handle("two").max_per_handle(2);
    let x = lab.ips(&two)[0];
    let y = lab.ips(&two)[0];
    let z = lab.ips(&two)[0];
    assert!(x != y && (z == x || z == y) && lab.count("two") == Some(2));
    // Without a limit, the second assignment of an address fails.
    let plain = |text: &str| {
        block_on(
            lab.ipam
                .assign_ip(&AssignIp::new(ip(text), "a").handle("own")),
        )
        .map(drop)
    };
    assert_eq!(plain("10.0.0.200"), Ok(()));
    assert_eq!(
        plain("10.0.0.200"),
        Err(Error::AlreadyAssigned(ip("10.0.0.200")))
    );
    // The handle has fewer addresses than requested: the request fails and claims no block.
    let lab = Lab::new(&["10.0.0.0/24"], &["a"]);
    lab.ips(&want("a", 1).handle("h"));
    let blocks = lab.blocks();
    assert!(matches!(
        lab.assign(&want("a", 2).handle("h").max_per_handle(2)),
        Err(Error::InsufficientByHandle {
            have: 1,
            need: 2,
            ..
        })
    ));
    assert_eq!((lab.blocks(), lab.count("h")), (blocks, Some(1)));
    // A handle that does not exist yet is limited in the same way.
    let fresh = lab.assign(&want("a", 3).handle("fresh").max_per_handle(2));
    assert!(
        matches!(
            fresh,
            Err(Error::InsufficientByHandle {
                have: 0,
                need: 3,
                ..
            })
        ),
        "{fresh:?}"
    );
    assert_eq!(lab.count("fresh"), None);
    // The handle counts its addresses in all blocks.
    let lab = Lab::new(&["10.0.0.0/28@30"], &["a"]);
    assert_eq!(
        (
            lab.ips(&want("a", 5).handle("five").max_per_handle(5))
                .len(),
            lab.count("five")
        ),
        (5, Some(5))
    );
    assert_eq!(
        (
            lab.ips(&want("a", 10).handle("ten")).len(),
            lab.count("ten")
        ),
        (10, Some(10))
    );
    assert_eq!(
        (
            lab.ips(&want("a", 5).handle("rest")).len(),
            lab.count("rest")
        ),
        (1, Some(1)),
        "assigned addresses count, not requested ones"
    );
    block_on(lab.ipam.release_by_handle(&HandleId::new("ten"))).expect("released");
    assert_eq!(lab.count("ten"), None);
    lab.assert_clean();
}

#[test]
fn handles_count_per_block_and_are_limited_per_family() {
    let lab = Lab::new(&["10.0.0.0/24", V6], &["a"]);
    let one = |n4, n6| {
        lab.assign(
            &AutoAssign::new("a", Use::Workload)
                .v4(n4)
                .v6(n6)
                .handle("h")
                .max_per_handle(1),
        )
        .expect("assigned")
    };
    assert!(one(1, 0).v4.is_some_and(|g| g.ips.len() == 1));
    assert!(one(0, 1).v6.is_some_and(|g| g.ips.len() == 1));
    assert_eq!(lab.count("h"), Some(2));
    let counts = |lab: &Lab, handle: &str| {
        let (row, _) = lab
            .store
            .peek::<HandleKind>(&HandleId::new(handle))
            .expect("found");
        let mut counts: Vec<i64> = row.value.blocks.into_values().collect();
        counts.sort_unstable();
        counts
    };
    lab.ips(&want("a", 1).handle("g"));
    lab.ips(&want("a", 1).handle("g"));
    assert_eq!(counts(&lab, "g"), [2]);
    let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
    lab.ips(&want("a", 10).handle("ten"));
    assert_eq!(counts(&lab, "ten"), [2, 4, 4]);
}
