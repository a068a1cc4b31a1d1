//! Block limits, requested pools, and blocks that their pool no longer selects.

mod explicit;
mod handles;
mod takeover;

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
