//! Block limits, explicit addresses, blocks of other hosts, requested pools and limits per handle.

use std::pin::pin;

use futures::executor::block_on;
use ipam::mem::Verb;
use ipam::model::{AffinityKind, BlockKind, HandleKind, PoolKind};
use ipam::store::{Revision, StoreError};
use ipam::{
    AssignIp, AutoAssign, Clock as _, EnsureBlock, Error, Family, Handle, HandleId, Owner, Use,
};
use ipam_lab::faulty::row_name;
use ipam_lab::{Lab, all_in, cidr, go_until, ip, net, want, windows};
use ipnet::IpNet;

const V6: &str = "fd80:24e2:f998:72d6::/120";

#[test]
fn does_not_claim_or_borrow_beyond_the_block_limit() {
    for (v6, pool) in [(false, "192.168.1.0/24"), (true, V6)] {
        for (limit, n) in [(1, 64), (2, 128)] {
            let lab = Lab::new(&[pool], &["a"]);
            let (n4, n6) = if v6 { (0, 256) } else { (256, 0) };
            let got = lab
                .assign(
                    &AutoAssign::new("a", Use::Workload)
                        .v4(n4)
                        .v6(n6)
                        .max_blocks(limit),
                )
                .expect("a partial result");
            let g = if v6 { got.v6 } else { got.v4 }.expect("requested");
            assert_eq!(
                (g.ips.len(), g.stopped),
                (n, Some(Error::BlockLimit(limit)))
            );
            assert!(g.messages.len() == 1 && g.messages[0].contains(&format!("limit of {limit} ")));
        }
    }
    let lab = Lab::new(&["10.0.0.0/25"], &["a", "b"]);
    lab.ips(&want("a", 64));
    lab.ips(&want("b", 1));
    assert_eq!(
        lab.assign(&want("a", 1).max_blocks(1)),
        Err(Error::BlockLimit(1)),
        "nothing is borrowed"
    );
}

#[test]
fn enforces_the_block_limit_per_host_and_family() {
    let lab = Lab::new(&["10.0.0.0/28@30"], &["host1", "host2"]);
    lab.config(|c| (c.strict_affinity, c.max_blocks_per_host) = (true, 2));
    for _ in 0..8 {
        assert_eq!(lab.ips(&want("host1", 1).handle("h")).len(), 1);
    }
    assert_eq!(
        lab.assign(&want("host1", 1).handle("h")),
        Err(Error::BlockLimit(2))
    );
    assert_eq!(lab.ips(&want("host2", 1)).len(), 1);
    assert_eq!(
        lab.assign(&want("host1", 1).max_blocks(3)),
        Err(Error::BlockLimit(2))
    );
    lab.config(|c| c.max_blocks_per_host = 3);
    assert_eq!(
        lab.assign(&want("host1", 1).max_blocks(2)),
        Err(Error::BlockLimit(2))
    );
    assert_eq!(lab.ips(&want("host1", 1)).len(), 1);
    let lab = Lab::new(&["10.0.0.0/24@32"], &["a"]);
    let got = lab
        .assign(&want("a", 25))
        .expect("a partial result")
        .v4
        .expect("requested");
    assert_eq!(
        (got.ips.len(), got.stopped),
        (20, Some(Error::BlockLimit(20)))
    );
    // Only the request sets a limit. At the limit, a block of the host has a free address.
    let lab = Lab::new(&["10.0.0.0/28@30"], &["a"]);
    assert_eq!(lab.ips(&want("a", 8)).len(), 8);
    lab.release(lab.block(&lab.blocks()[0].0).expect("found").in_use()[0]);
    assert_eq!(lab.ips(&want("a", 1).max_blocks(2)).len(), 1);
    assert_eq!(
        lab.assign(&want("a", 1).max_blocks(2)),
        Err(Error::BlockLimit(2))
    );
    // Only blocks in pools that the request may use count towards the limit.
    let lab = Lab::new(&["10.0.0.0/26", "20.0.0.0/26"], &["a"]);
    lab.ips(&want("a", 1).pools(Family::V4, &[net("10.0.0.0/26")]));
    assert_eq!(
        lab.ips(
            &want("a", 1)
                .max_blocks(1)
                .pools(Family::V4, &[net("20.0.0.0/26")])
        )
        .len(),
        1
    );
    assert_eq!(
        lab.assign(&want("a", 127).max_blocks(1))
            .expect("no error")
            .v4
            .and_then(|g| g.stopped),
        Some(Error::BlockLimit(1))
    );
    // Each address family has its own count.
    let lab = Lab::new(&["10.0.0.0/26", V6], &["a"]);
    assert!(
        lab.assign(
            &AutoAssign::new("a", Use::Workload)
                .v4(1)
                .v6(1)
                .max_blocks(1)
        )
        .is_ok_and(|g| g.v6.is_some_and(|g| g.ips.len() == 1))
    );
}

#[test]
fn explicit_addresses_ignore_the_default_block_limit() {
    let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
    let assign = |text: &str, max| {
        block_on(
            lab.ipam
                .assign_ip(&AssignIp::new(ip(text), "a").max_blocks(max)),
        )
    };
    for n in 0..25 {
        assert_eq!(
            assign(&format!("10.0.0.{}", n * 4), 0),
            Ok(None),
            "the default limit of 20 does not apply"
        );
    }
    assert_eq!(assign("10.0.0.200", 25), Err(Error::BlockLimit(25)));
    assert_eq!(
        assign("10.0.0.1", 25),
        Ok(None),
        "an existing block needs no claim"
    );
    lab.config(|c| (c.strict_affinity, c.auto_allocate_blocks) = (true, false));
    assert_eq!(assign("10.0.0.200", 0), Err(Error::AutoAllocateDisabled));
}

#[test]
fn explicit_addresses_count_only_blocks_of_pools_that_allow_the_use() {
    let lab = Lab::new(&["10.0.0.0/24@30", "20.0.0.0/24@30"], &["a"]);
    for (pool, allowed) in [("10.0.0.0/24", "Workload"), ("20.0.0.0/24", "Tunnel")] {
        lab.change_pool(pool, |pool| pool.allowed_uses = vec![allowed.into()]);
    }
    let assign = |text: &str, intended| {
        let request = AssignIp::new(ip(text), "a").intended_use(intended);
        block_on(lab.ipam.assign_ip(&request.max_blocks(1)))
    };
    assert_eq!(assign("10.0.0.0", Use::Workload), Ok(None));
    assert_eq!(assign("20.0.0.0", Use::Tunnel), Ok(None));
    assert_eq!(assign("10.0.0.4", Use::Workload), Err(Error::BlockLimit(1)));
}

#[test]
fn assigns_explicit_addresses() {
    let lab = Lab::new(&["192.168.1.0/24", V6], &[]);
    let assign =
        |text: &str, host: &str| block_on(lab.ipam.assign_ip(&AssignIp::new(ip(text), host)));
    assert_eq!(assign("192.168.1.0", "a"), Ok(None), "no node is needed");
    assert_eq!(lab.rows(), ["host:a 192.168.1.0/26 confirmed"]);
    assert_eq!(assign("fd80:24e2:f998:72d6::", "a"), Ok(None));
    assert!(matches!(assign("1.1.1.1", "a"), Err(Error::Pool(_))));
    assert_eq!(
        assign("192.168.1.0", "a"),
        Err(Error::AlreadyAssigned(ip("192.168.1.0")))
    );
    assert_eq!(assign("192.168.1.1", "b"), Ok(None));
    lab.strict(true);
    assert!(matches!(assign("192.168.1.2", "b"), Err(Error::Block(_))));
    assert_eq!(
        lab.block("192.168.1.0/26")
            .map(|b| (b.affinity.clone(), b.in_use().len())),
        Some((Some("host:a".into()), 2))
    );
    lab.assert_clean();
}

#[test]
fn explicit_assignment_retries_conflicts_and_reverts_counts_after_errors() {
    for max in [0, 1] {
        let lab = Lab::new(&["10.0.0.0/26"], &[]);
        block_on(lab.ipam.assign_ip(&AssignIp::new(ip("10.0.0.1"), "a"))).expect("assigned");
        lab.faulty.race_write(cidr("10.0.0.0/26"));
        block_on(
            lab.ipam.assign_ip(
                &AssignIp::new(ip("10.0.0.2"), "a")
                    .handle("h")
                    .max_per_handle(max),
            ),
        )
        .expect("assigned");
        assert_eq!(lab.count("h"), Some(1));
    }
    let lab = Lab::new(&["10.0.0.0/26"], &[]);
    block_on(lab.ipam.assign_ip(&AssignIp::new(ip("10.0.0.1"), "b"))).expect("assigned");
    block_on(lab.ipam.assign_ip(&AssignIp::new(ip("10.0.0.2"), "a"))).expect("in b's block");
    lab.faulty.fail(
        row_name::<HandleKind>(&HandleId::new("h")),
        Some(StoreError::Invalid("no".into())),
    );
    assert!(matches!(
        block_on(
            lab.ipam
                .assign_ip(&AssignIp::new(ip("10.0.0.3"), "a").handle("h"))
        ),
        Err(Error::Store(_))
    ));
    assert!(
        !lab.block("10.0.0.0/26")
            .expect("found")
            .in_use()
            .contains(&ip("10.0.0.3"))
    );
    lab.faulty
        .fail(row_name::<HandleKind>(&HandleId::new("h")), None);
    lab.faulty.fail(
        row_name::<BlockKind>(&cidr("10.0.0.0/26")),
        Some(StoreError::Invalid("no".into())),
    );
    assert_eq!(
        block_on(
            lab.ipam
                .assign_ip(&AssignIp::new(ip("10.0.0.3"), "a").handle("h"))
        ),
        Err(Error::Store(StoreError::Invalid("no".into())))
    );
    assert_eq!(lab.count("h"), None, "the count is reverted");
}

#[test]
fn takes_over_empty_blocks_of_other_hosts_after_a_minute() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a", "b"]);
    lab.strict(true);
    let a = lab.ips(&want("a", 1))[0];
    assert!(lab.ips(&want("b", 1)).is_empty());
    lab.release(a);
    lab.wait(58);
    assert!(
        lab.ips(&want("b", 1)).is_empty(),
        "claimed less than a minute ago"
    );
    lab.wait(3);
    assert_eq!(lab.ips(&want("b", 1)).len(), 1);
    assert_eq!(lab.rows(), ["host:b 10.0.0.0/26 confirmed"]);
    lab.assert_clean();
    // A block without a claim time counts as old. It is taken over only if it has assignable
    // addresses.
    let change = |lab: &Lab, change: &dyn Fn(&mut ipam::Block)| {
        let mut b = lab.block("10.0.0.0/26").expect("found");
        change(&mut b);
        b.seq += 1;
        lab.put::<BlockKind>(cidr("10.0.0.0/26"), b);
    };
    lab.release(lab.block("10.0.0.0/26").expect("found").in_use()[0]);
    change(&lab, &|b| b.claim_time = None);
    lab.reserve("all", &["10.0.0.0/24"]);
    assert!(lab.ips(&want("a", 1)).is_empty());
    lab.reserve("all", &[]);
    assert_eq!(lab.ips(&want("a", 1)).len(), 1);
    // An empty block without an owner.
    lab.release(lab.block("10.0.0.0/26").expect("found").in_use()[0]);
    change(&lab, &|b| (b.affinity, b.claim_time) = (None, None));
    lab.store
        .take::<AffinityKind>(&(Owner::Host("a".into()), cidr("10.0.0.0/26")));
    assert_eq!(lab.ips(&want("b", 1)).len(), 1);
    // A block with a cooling address is not taken over.
    lab.config(|c| c.cooldown_seconds = 600);
    lab.release(lab.block("10.0.0.0/26").expect("found").in_use()[0]);
    lab.wait(120);
    assert!(lab.ips(&want("a", 1)).is_empty());
    lab.wait(600);
    assert_eq!(lab.ips(&want("a", 1)).len(), 1);
    lab.assert_clean();
}

#[test]
fn a_failed_takeover_does_not_fail_the_request() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a", "b"]);
    lab.strict(true);
    lab.release(lab.ips(&want("a", 1))[0]);
    lab.wait(61);
    lab.faulty.fail(
        row_name::<BlockKind>(&cidr("10.0.0.0/26")),
        Some(StoreError::Invalid("no".into())),
    );
    // A definite error on the block of another host does not fail the request, but no address of
    // that block may be assigned.
    let got = lab
        .assign(&want("b", 1))
        .expect("no error")
        .v4
        .expect("requested");
    assert_eq!(
        (got.ips, got.messages),
        (
            Vec::new(),
            vec!["No more free affine blocks and strict affinity enabled".to_owned()]
        )
    );
    assert_eq!(
        lab.blocks(),
        [("10.0.0.0/26".to_owned(), "host:a".to_owned())]
    );
}

#[test]
fn releases_blocks_that_their_pool_no_longer_selects() {
    let lab = Lab::new(&["10.0.0.0/24", "20.0.0.0/24"], &["a:foo=bar"]);
    lab.change_pool("10.0.0.0/24", |p| p.node_selector = "foo=='bar'".into());
    lab.change_pool("20.0.0.0/24", |p| p.node_selector = "foo!='bar'".into());
    let got = lab.ips(&want("a", 300));
    all_in(&got, "10.0.0.0/24");
    assert_eq!(got.len(), 256);
    // The pool no longer selects the node: the block is deleted with its last address.
    for by_handle in [false, true] {
        let lab = Lab::new(&["10.0.0.0/24"], &["a:foo=bar"]);
        lab.change_pool("10.0.0.0/24", |p| p.node_selector = "foo=='bar'".into());
        let ips: Vec<_> = ["h0", "h1", "h2"]
            .iter()
            .map(|h| (lab.ips(&want("a", 1).handle(h))[0], *h))
            .collect();
        let release = |(ip, handle): (std::net::IpAddr, &str)| {
            if by_handle {
                drop(
                    block_on(lab.ipam.release_by_handle(&HandleId::new(handle))).expect("released"),
                )
            } else {
                lab.release(ip)
            }
        };
        release(ips[0]);
        assert_eq!(lab.rows().len(), 1);
        lab.change_pool("10.0.0.0/24", |p| p.node_selector = "foo!='bar'".into());
        release(ips[1]);
        assert_eq!((lab.rows().len(), lab.blocks().len()), (1, 1));
        release(ips[2]);
        assert_eq!(
            (lab.rows().len(), lab.blocks().len()),
            (0, 0),
            "by handle: {by_handle}"
        );
    }
    // The pool stops selecting the node after all releases: the next request cleans up.
    let lab = Lab::new(&["10.0.0.0/24"], &["a:foo=bar"]);
    lab.ips(&want("a", 3))
        .into_iter()
        .for_each(|i| lab.release(i));
    lab.change_pool("10.0.0.0/24", |p| p.node_selector = "foo!='bar'".into());
    assert_eq!(lab.rows().len(), 1);
    lab.put::<PoolKind>("20.0.0.0/24".into(), ipam_lab::pool("20.0.0.0/24"));
    all_in(&lab.ips(&want("a", 3)), "20.0.0.0/24");
    assert_eq!((lab.rows().len(), lab.blocks().len()), (1, 1));
    // A block in use is not released.
    lab.change_pool("20.0.0.0/24", |p| p.node_selector = "foo!='bar'".into());
    lab.put::<PoolKind>("30.0.0.0/24".into(), ipam_lab::pool("30.0.0.0/24"));
    all_in(&lab.ips(&want("a", 1)), "30.0.0.0/24");
    assert_eq!(lab.rows().len(), 2);
}

/// The request itself needs only the block in the other pool.
#[test]
fn releases_two_empty_blocks_of_a_drained_pool_without_listing_blocks() {
    let lab = Lab::new(&["10.0.0.0/24@30", "20.0.0.0/24"], &["a"]);
    let other = want("a", 1).pools(Family::V4, &[net("20.0.0.0/24")]);
    lab.ips(&other);
    lab.put_blocks(2, 4, |_| "a".into());
    lab.change_pool("10.0.0.0/24", |pool| pool.node_selector = "has(x)".into());
    let lists = || lab.store.requests()[&(Verb::List, "IPAMBlock")];
    let before = lists();
    all_in(&lab.ips(&want("a", 1)), "20.0.0.0/24");
    assert_eq!((lab.blocks().len(), lists()), (1, before));
}

#[test]
fn uses_only_the_requested_pools() {
    let lab = Lab::new(&["10.0.0.0/24", "20.0.0.0/24", "30.0.0.0/24"], &["a"]);
    lab.change_pool("30.0.0.0/24", |p| p.disabled = true);
    let from = |pools: &[&str], n| {
        let pools: Vec<IpNet> = pools.iter().map(|p| net(p)).collect();
        lab.assign(&want("a", n).pools(Family::V4, &pools))
    };
    let ips = |pools: &[&str], n| -> Vec<std::net::IpAddr> {
        from(pools, n)
            .expect("assigned")
            .v4
            .expect("requested")
            .ips
            .iter()
            .map(IpNet::addr)
            .collect()
    };
    assert!(from(&["10.0.0.0/24", "30.0.0.0/24"], 1).is_err());
    assert!(
        from(&["10.0.0.0/24", "40.0.0.0/24"], 1)
            .is_err_and(|e| e.to_string().contains("40.0.0.0/24")),
        "the error names the unknown pool"
    );
    let one = ips(&["10.0.0.0/24"], 1)[0];
    let two = ips(&["20.0.0.0/24"], 1)[0];
    assert_eq!(
        (
            lab.block_of(ips(&["10.0.0.0/24"], 1)[0]).cidr,
            lab.block_of(ips(&["20.0.0.0/24"], 1)[0]).cidr
        ),
        (lab.block_of(one).cidr, lab.block_of(two).cidr),
        "each pool continues with its block"
    );
    all_in(&ips(&["10.0.0.0/24", "20.0.0.0/24"], 1), "10.0.0.0/24");
    assert_eq!(ips(&["10.0.0.0/24", "20.0.0.0/24"], 300).len(), 300);
    assert_eq!(ips(&["10.0.0.0/24", "20.0.0.0/24"], 300).len(), 512 - 305);
    assert!(
        ips(&["20.0.0.0/24"], 1).is_empty(),
        "never from another pool"
    );
    lab.assert_clean();
}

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
fn returns_the_addresses_assigned_before_the_block_limit() {
    for (limit, got) in [(1, 64), (2, 128)] {
        let lab = Lab::new(&["192.168.1.0/24"], &["a"]);
        let v4 = lab
            .assign(&want("a", 256).max_blocks(limit))
            .expect("no error")
            .v4
            .expect("requested");
        assert_eq!(
            (v4.ips.len(), v4.stopped, v4.messages.len()),
            (got, Some(Error::BlockLimit(limit)), 1)
        );
    }
    let lab = Lab::new(&[V6], &["a"]);
    let args = AutoAssign::new("a", Use::Workload).v6(256).max_blocks(1);
    let got = lab.assign(&args).expect("a partial result");
    let v6 = got.v6.expect("requested");
    assert_eq!(
        (v6.ips.len(), v6.stopped, got.v4),
        (64, Some(Error::BlockLimit(1)), None)
    );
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

#[test]
fn does_not_take_over_a_block_that_is_in_use_again() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a", "b"]);
    lab.strict(true);
    lab.release(lab.ips(&want("a", 1))[0]);
    lab.wait(61);
    // The owner assigns an address after the block was listed as empty, and before the block is
    // taken over.
    let (mut row, _) = lab
        .store
        .peek::<BlockKind>(&cidr("10.0.0.0/26"))
        .expect("found");
    row.value
        .assign(ip("10.0.0.7"), None, &Default::default(), None)
        .expect("free");
    row.value.seq += 1;
    row.revision = Revision("used again".into());
    lab.faulty.race(row);
    assert!(lab.ips(&want("b", 1)).is_empty());
    let block = lab.block("10.0.0.0/26").expect("found");
    assert_eq!(
        (block.affinity.as_deref(), block.in_use()),
        (Some("host:a"), vec![ip("10.0.0.7")])
    );
}

#[test]
fn takes_over_a_block_that_contains_only_host_reservations() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a", "b"]);
    lab.strict(true);
    block_on(
        lab.ipam
            .ensure_block(&EnsureBlock::new("a").family(Family::V4, windows())),
    )
    .expect("ensured");
    assert_eq!(lab.block("10.0.0.0/26").expect("found").in_use().len(), 4);
    lab.wait(58);
    assert!(
        lab.ips(&want("b", 1)).is_empty(),
        "claimed less than a minute ago"
    );
    lab.wait(3);
    assert_eq!(
        lab.ips(&want("b", 64)).len(),
        64,
        "the takeover removes the reservations"
    );
    assert_eq!(lab.rows(), ["host:b 10.0.0.0/26 confirmed"]);
}

#[test]
fn does_not_take_over_a_block_that_was_claimed_again() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a", "b"]);
    lab.strict(true);
    lab.release(lab.ips(&want("a", 1))[0]);
    lab.wait(61);
    // After the list, the owner releases the block and claims it again: the block is still empty,
    // but about to be used.
    let (mut row, _) = lab
        .store
        .peek::<BlockKind>(&cidr("10.0.0.0/26"))
        .expect("found");
    row.value.claim_time = Some(lab.clock.now());
    row.value.seq += 1;
    row.revision = Revision("claimed again".into());
    lab.faulty.race(row);
    assert!(lab.ips(&want("b", 1)).is_empty());
    assert_eq!(lab.rows(), ["host:a 10.0.0.0/26 confirmed"]);
}

#[test]
fn does_not_take_over_a_block_after_the_cooldown_was_extended() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a", "b"]);
    lab.config(|c| (c.strict_affinity, c.cooldown_seconds) = (true, 60));
    lab.release(lab.ips(&want("a", 1))[0]);
    lab.wait(61);
    let lists = || lab.store.requests()[&(Verb::List, "IPAMBlock")];
    let request = want("b", 1);
    let before = lists();
    let mut call = pin!(lab.ipam.auto_assign(&request));
    go_until(&mut call, || lists() > before);
    // The block was empty according to the configuration that the call has read.
    lab.config(|c| c.cooldown_seconds = 600);
    assert_eq!(
        block_on(call).expect("no error").v4.expect("requested").ips,
        []
    );
    assert_eq!(
        lab.blocks(),
        [("10.0.0.0/26".to_owned(), "host:a".to_owned())]
    );
}

#[test]
fn explicit_assignment_increments_the_sequence_number_of_the_block() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a"]);
    lab.ips(&want("a", 1));
    let before = lab.block("10.0.0.0/26").expect("found").seq;
    block_on(lab.ipam.assign_ip(&AssignIp::new(ip("10.0.0.7"), "a"))).expect("assigned");
    let block = lab.block("10.0.0.0/26").expect("found");
    assert_eq!((block.seq_of(7), block.seq), (before, before + 1));
}
