//! Release of addresses and blocks, and claims of CIDRs.

mod clients;
mod config;
mod unlabelled;

use std::net::IpAddr;
use std::pin::pin;

use futures::executor::block_on;
use ipam::affinity::{AffinityRelease, ReleaseConditions};
use ipam::block::Stale;
use ipam::cold::Collected;
use ipam::mem::Verb;
use ipam::model::{
    Affinity, AffinityKind, AffinityState, BlockKind, ConfigKind, HandleKind, NodeKind, PoolKind,
};
use ipam::owners::{OwnerUpdate, Side};
use ipam::store::{Revision, StoreError};
use ipam::{
    AssignIp, AutoAssign, Block, Config, Error, Handle, HandleId, Outcome, Owner, Release, Use,
};
use ipam_accounting::facts::Attrs;
use ipam_lab::faulty::row_name;
use ipam_lab::{Lab, all_in, cidr, go, ip, net, want};

fn host(name: &str) -> Owner {
    Owner::Host(name.into())
}

fn release(lab: &Lab, releases: &[Release]) -> Vec<Outcome> {
    let report = block_on(lab.ipam.release_ips(releases)).expect("released");
    releases
        .iter()
        .map(|r| report.outcomes[&r.ip()].clone())
        .collect()
}

fn assign(lab: &Lab, at: &str, host: &str, handle: Option<&str>) {
    let args = AssignIp::new(ip(at), host);
    block_on(
        lab.ipam
            .assign_ip(&handle.map_or(args.clone(), |h| args.handle(h))),
    )
    .expect("assigned");
    lab.wait_ms(1);
}

fn seq(lab: &Lab, at: &str) -> i64 {
    let block = lab.block_of(ip(at));
    block.seq_of(block.cidr.ordinal(ip(at)).expect("inside"))
}

fn exact(at: &str, handle: Option<&str>, seq: i64) -> Release {
    Release::exact(ip(at), handle, seq, None)
}

#[test]
fn releases_only_the_exact_allocation() {
    let lab = Lab::new(&["192.168.0.0/16"], &["n"]);
    assert_eq!(
        release(&lab, &[Release::anything(ip("1.1.1.1"))]),
        [Outcome::AlreadyFree],
        "outside all pools"
    );
    assert_eq!(
        release(&lab, &[Release::anything(ip("192.168.1.0"))]),
        [Outcome::AlreadyFree],
        "in a pool, but in no block"
    );
    assign(&lab, "192.168.0.1", "n", None);
    assign(&lab, "192.168.0.2", "n", None);
    let right = seq(&lab, "192.168.0.1");
    assert!(
        matches!(
            release(&lab, &[exact("192.168.0.1", None, right + 1)])[..],
            [Outcome::Stale(_)]
        ),
        "wrong sequence number"
    );
    assert!(
        matches!(
            release(&lab, &[exact("192.168.0.1", Some("fakehandle"), right)])[..],
            [Outcome::Stale(_)]
        ),
        "wrong handle"
    );
    assert_eq!(lab.block_of(ip("192.168.0.1")).in_use().len(), 2);
    assert_eq!(
        release(&lab, &[exact("192.168.0.1", None, right)]),
        [Outcome::Released]
    );
    assert_eq!(
        lab.block_of(ip("192.168.0.2")).in_use(),
        [ip("192.168.0.2")],
        "the other address is kept"
    );
    assert_eq!(
        release(&lab, &[Release::anything(ip("192.168.0.3"))]),
        [Outcome::AlreadyFree],
        "in a block, but never assigned"
    );
    assert_eq!(
        release(&lab, &[Release::anything(ip("192.168.0.2"))]),
        [Outcome::Released],
        "assigned"
    );
}

#[test]
fn releases_addresses_of_disabled_and_deleted_pools_in_one_call() {
    let lab = Lab::new(
        &["10.0.0.0/24@30", "11.0.0.0/24@30", "fe80:ba:ad:beef::/120"],
        &["node1:p=x", "node2:p=x", "node3:p=y", "node4:p=y"],
    );
    lab.change_pool("10.0.0.0/24", |p| p.node_selector = "p == 'x'".into());
    lab.change_pool("11.0.0.0/24", |p| p.node_selector = "p == 'y'".into());
    let mut ips: Vec<IpAddr> = Vec::new();
    for node in ["node1", "node2", "node3", "node4"] {
        for (n4, n6, times) in [(1, 1, 6), (13, 0, 1)] {
            for _ in 0..times {
                let got = lab
                    .assign(&AutoAssign::new(node, Use::Workload).v4(n4).v6(n6))
                    .expect("assigned");
                ips.extend(
                    [got.v4, got.v6]
                        .into_iter()
                        .flatten()
                        .flat_map(|g| g.ips)
                        .map(|n| n.addr()),
                );
            }
        }
    }
    assert_eq!(ips.len(), 100);
    lab.change_pool("11.0.0.0/24", |p| p.disabled = true);
    lab.store.take::<PoolKind>(&"10.0.0.0/24".to_owned());
    let releases: Vec<_> = ips.iter().map(|i| Release::anything(*i)).collect();
    assert!(
        release(&lab, &releases)
            .iter()
            .all(|o| *o == Outcome::Released),
        "although their pools are disabled or deleted"
    );
    // Released twice in one call, and not assigned twice afterwards.
    let lab = Lab::new(&["10.0.0.0/26"], &["n"]);
    assert_eq!(lab.ips(&want("n", 64).handle("all")).len(), 64);
    let twice = [
        Release::anything(ip("10.0.0.1")),
        Release::anything(ip("10.0.0.1")),
    ];
    assert_eq!(
        release(&lab, &twice),
        [Outcome::Released, Outcome::Released]
    );
    assert_eq!(lab.count("all"), Some(63));
    assign(&lab, "10.0.0.1", "n", None);
    assert!(lab.ips(&want("n", 1)).is_empty());
    lab.assert_clean();
}

#[test]
fn a_stale_decision_never_releases_a_newer_allocation() {
    for release_block in [false, true] {
        let lab = Lab::new(&["10.0.0.0/30@30"], &["testnode"]);
        for round in 0..10 {
            let at = lab.ips(&want("testnode", 1).handle("t"))[0].to_string();
            let old = seq(&lab, &at);
            if release_block {
                let done = block_on(lab.ipam.release_block_affinity(
                    &host("testnode"),
                    cidr("10.0.0.0/30"),
                    ReleaseConditions::default(),
                ));
                assert_eq!(done, Ok(AffinityRelease::Ownership));
            }
            block_on(lab.ipam.release_by_handle(&HandleId::new("t"))).expect("released");
            assert_eq!(lab.blocks().is_empty(), release_block);
            lab.wait_ms(1);
            assign(&lab, &at, "testnode", Some("t"));
            assert!(
                matches!(
                    release(&lab, &[exact(&at, Some("t"), old)])[..],
                    [Outcome::Stale(_)]
                ),
                "round {round}"
            );
            assert_eq!(lab.count("t"), Some(1));
            assert_eq!(
                release(&lab, &[exact(&at, Some("t"), seq(&lab, &at))]),
                [Outcome::Released]
            );
        }
        lab.assert_clean();
    }
}

#[test]
fn releases_blocks_of_a_deleted_pool() {
    let lab = Lab::new(&["10.0.0.0/24@30", "20.0.0.0/24"], &["a", "b"]);
    for _ in 0..12 {
        lab.ips(
            &want("a", 1)
                .handle("h")
                .pools(ipam::Family::V4, &[net("10.0.0.0/24")]),
        );
    }
    lab.ips(&want("b", 1).pools(ipam::Family::V4, &[net("20.0.0.0/24")]));
    lab.store.take::<PoolKind>(&"10.0.0.0/24".to_owned());
    assert!(
        block_on(lab.ipam.release_host("a", false))
            .expect("listed")
            .complete()
    );
    assert!(
        matches!(&lab.rows()[..],
            [row] if row.starts_with("host:b 20.0.0.") && row.ends_with("/26 confirmed")),
        "{:?}",
        lab.rows()
    );
    let ownerless = |lab: &Lab| {
        lab.blocks()
            .iter()
            .filter(|(_, owner)| owner.is_empty())
            .count()
    };
    assert_eq!((lab.blocks().len(), ownerless(&lab)), (4, 3));
    block_on(lab.ipam.release_by_handle(&HandleId::new("h"))).expect("released");
    assert_eq!((lab.blocks().len(), lab.count("h")), (1, None));
    block_on(lab.ipam.release_pool_affinities(net("10.0.0.0/24"))).expect("released");
    assert_eq!(lab.rows().len(), 1, "affinities of other pools are kept");
    lab.ips(&want("a", 1).pools(ipam::Family::V4, &[net("20.0.0.0/24")]));
    assert_eq!(lab.rows().len(), 2, "affinities of two hosts");
    block_on(lab.ipam.release_pool_affinities(net("20.0.0.0/24"))).expect("released");
    assert_eq!((lab.rows().len(), ownerless(&lab)), (0, 2));
}

#[test]
fn claims_and_releases_whole_cidrs() {
    let lab = Lab::new(
        &["192.168.1.0/24", "10.0.0.0/24", "30.0.0.0/26"],
        &["host-a", "host-b"],
    );
    let claim = |c: &str, host: &str| {
        block_on(lab.ipam.claim_affinity(net(c), host))
            .map(|done| (done.claimed.len(), done.of_others.len()))
    };
    assert_eq!(claim("192.168.1.0/26", "host-a"), Ok((1, 0)));
    assert_eq!(
        claim("192.168.1.0/27", "host-a"),
        Err(Error::SmallerThanBlock(net("192.168.1.0/27"), 26))
    );
    assign(&lab, "10.0.0.1", "host-a", None);
    assert_eq!(
        claim("10.0.0.5/24", "host-b"),
        Ok((3, 1)),
        "the CIDR is truncated"
    );
    block_on(
        lab.ipam
            .release_affinity(net("10.0.0.0/24"), "host-b", true),
    )
    .expect("released");
    assert_eq!(claim("10.0.0.0/24", "host-a"), Ok((4, 0)));
    assert_eq!(claim("10.0.0.0/24", "host-b"), Ok((0, 4)));
    assert_eq!(
        claim("1.2.3.0/24", "host-a"),
        Err(Error::NotInPool(net("1.2.3.0/24")))
    );
    assert!(
        block_on(lab.ipam.release_affinity(net("1.2.3.0/24"), "host-a", true)).is_err(),
        "the CIDR is in no pool"
    );
    assert!(
        claim("30.0.0.0/24", "host-a").is_err() && lab.block("30.0.0.0/26").is_none(),
        "the CIDR is larger than its pool"
    );
    lab.change_pool("192.168.1.0/24", |p| p.disabled = true);
    block_on(
        lab.ipam
            .release_affinity(net("192.168.1.0/24"), "host-a", true),
    )
    .expect("released");
    assert!(lab.block("192.168.1.0/26").is_none());
    lab.assert_clean();
}

#[test]
fn releases_a_block_only_for_its_owner() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a", "b"]);
    block_on(lab.ipam.claim_affinity(net("10.0.0.0/26"), "b")).expect("claimed");
    let before = (lab.rows(), lab.blocks());
    block_on(lab.ipam.release_affinity(net("10.0.0.0/26"), "a", true)).expect("no error");
    assert_eq!((lab.rows(), lab.blocks()), before);
    // A block in use keeps its owner if the release requires an empty block.
    assign(&lab, "10.0.0.9", "b", None);
    let used = block_on(lab.ipam.release_affinity(net("10.0.0.0/26"), "b", true));
    assert!(
        matches!(used, Err(Error::NotEmpty(block)) if block == cidr("10.0.0.0/26")),
        "{used:?}"
    );
    let kept = lab.block("10.0.0.0/26").expect("found");
    assert_eq!(
        (kept.affinity.as_deref(), kept.in_use(), lab.rows()),
        (Some("host:b"), vec![ip("10.0.0.9")], before.0)
    );
    lab.release(ip("10.0.0.9"));
    // The release of one exact block returns the conflict, the release by CIDR retries.
    let exactly = || {
        block_on(lab.ipam.release_block_affinity(
            &host("b"),
            cidr("10.0.0.0/26"),
            ReleaseConditions::default(),
        ))
    };
    assign(&lab, "10.0.0.1", "b", None);
    lab.faulty.race_write(cidr("10.0.0.0/26"));
    assert_eq!(exactly(), Err(Error::Conflict));
    lab.faulty.race_write(cidr("10.0.0.0/26"));
    block_on(lab.ipam.release_affinity(net("10.0.0.0/26"), "b", false))
        .expect("at the second attempt");
    let left = lab.block("10.0.0.0/26").expect("it has an address");
    assert_eq!(
        (left.affinity.clone(), left.claim_time, left.in_use()),
        (None, None, vec![ip("10.0.0.1")])
    );
    // The block has no owner.
    let before = lab.store.rows::<BlockKind>();
    assert_eq!(exactly(), Ok(AffinityRelease::NotOurs));
    assert_eq!(lab.store.rows::<BlockKind>(), before);
    // A block of a virtual owner.
    let lab = Lab::new(&["10.0.0.0/26"], &[]);
    lab.change_pool("10.0.0.0/26", |p| {
        p.allowed_uses = vec!["LoadBalancer".into()]
    });
    let got = lab.ips(&AutoAssign::new("load-balancer", Use::LoadBalancer).v4(1));
    assert_eq!(lab.rows(), ["virtual:load-balancer 10.0.0.0/26 confirmed"]);
    lab.release(got[0]);
    let lb = Owner::Virtual("load-balancer".into());
    let done = block_on(lab.ipam.release_block_affinity(
        &lb,
        cidr("10.0.0.0/26"),
        ReleaseConditions {
            must_be_empty: true,
            ..ReleaseConditions::default()
        },
    ));
    assert_eq!(
        (done, lab.blocks().len(), lab.rows().len()),
        (Ok(AffinityRelease::Block), 0, 0)
    );
}

#[test]
fn keeps_empty_blocks_with_an_owner_and_deletes_those_without() {
    let lab = Lab::new(&["192.168.0.0/16"], &["n"]);
    lab.put::<BlockKind>(
        cidr("192.168.0.0/26"),
        Block::new(cidr("192.168.0.0/26"), None, 0).expect("fits"),
    );
    assign(&lab, "192.168.0.1", "n", None);
    let number = seq(&lab, "192.168.0.1");
    assert_eq!(
        release(&lab, &[exact("192.168.0.1", None, number)]),
        [Outcome::Released]
    );
    assert!(
        lab.block("192.168.0.0/26")
            .is_some_and(|b| b.is_empty() && b.affinity.as_deref() == Some("host:n")),
        "an empty block with an owner is kept"
    );
    // The only handle of a block that lost its owner.
    assign(&lab, "192.168.0.9", "n", Some("h"));
    let given = block_on(lab.ipam.release_block_affinity(
        &host("n"),
        cidr("192.168.0.0/26"),
        ReleaseConditions::default(),
    ));
    assert_eq!(given, Ok(AffinityRelease::Ownership));
    assert_eq!(
        block_on(lab.ipam.release_by_handle(&HandleId::new("h"))).map(|done| done.ips),
        Ok(vec![ip("192.168.0.9")])
    );
    assert_eq!((lab.blocks().len(), lab.count("h")), (0, None));
    lab.assert_clean();
}

#[test]
fn a_claim_can_be_repeated_but_not_by_another_host() {
    let lab = Lab::new(&["10.1.0.0/16"], &["test-hostname", "other"]);
    lab.change_pool("10.1.0.0/16", |p| {
        p.allowed_uses.push("LoadBalancer".into())
    });
    let claim = |host: &str| {
        block_on(lab.ipam.claim_affinity(net("10.1.0.0/26"), host))
            .map(|done| (done.claimed.len(), done.of_others.len()))
    };
    assert_eq!(
        (claim("test-hostname"), claim("test-hostname")),
        (Ok((1, 0)), Ok((1, 0)))
    );
    assert_eq!((lab.rows().len(), lab.blocks().len()), (1, 1));
    assert_eq!(claim("other"), Ok((0, 1)));
    assert_eq!(
        lab.rows(),
        ["host:test-hostname 10.1.0.0/26 confirmed"],
        "no other affinity"
    );
    // A host and a virtual owner with the same name.
    let got = lab.ips(&AutoAssign::new("test-hostname", Use::LoadBalancer).v4(1));
    all_in(&got, "10.1.0.0/16");
    let of_virtual = lab.block_of(got[0]).cidr;
    assert_ne!(of_virtual, cidr("10.1.0.0/26"));
    lab.release(got[0]);
    for (owner, block) in [
        (host("test-hostname"), cidr("10.1.0.0/26")),
        (Owner::Virtual("test-hostname".into()), of_virtual),
    ] {
        let again =
            |conditions| block_on(lab.ipam.release_block_affinity(&owner, block, conditions));
        assert_eq!(
            again(ReleaseConditions {
                must_be_empty: true,
                ..ReleaseConditions::default()
            }),
            Ok(AffinityRelease::Block)
        );
        assert_eq!(
            again(ReleaseConditions::default()),
            Ok(AffinityRelease::Nothing)
        );
    }
    assert!(lab.rows().is_empty() && lab.blocks().is_empty());
}

#[test]
fn deletes_an_affinity_without_a_block_only_at_the_observed_revision() {
    let lab = Lab::new(&["10.0.0.0/16"], &["host-a"]);
    let a = host("host-a");
    let at = cidr("10.0.0.0/26");
    let put = |state| {
        lab.put::<AffinityKind>(
            (a.clone(), at),
            Affinity {
                state,
                indexed: true,
            },
        )
    };
    let revision = || lab.store.rows::<AffinityKind>()[0].revision.clone();
    let release_affinity = |seen: &Revision| {
        let conditions = ReleaseConditions {
            must_be_empty: true,
            row: Some(seen.clone()),
            ..ReleaseConditions::default()
        };
        block_on(lab.ipam.release_block_affinity(&a, at, conditions))
    };
    put(AffinityState::Pending);
    let seen = revision();
    // The host continues its claim: the affinity is written, the block does not exist yet.
    put(AffinityState::Confirmed);
    assert_eq!(release_affinity(&seen), Err(Error::Conflict));
    // The block exists and is empty; the affinity is unchanged since it was observed.
    let seen = revision();
    let mut block = Block::new(at, None, 1).expect("a block");
    block.affinity = Some(a.to_string());
    lab.put::<BlockKind>(at, block);
    assert_eq!(release_affinity(&seen), Err(Error::Conflict));
    assert_eq!(
        (lab.rows(), lab.blocks().len()),
        (vec!["host:host-a 10.0.0.0/26 confirmed".to_owned()], 1)
    );
    // Without the block, the affinity is deleted at the observed revision.
    lab.store.take::<BlockKind>(&at).expect("found");
    assert_eq!(release_affinity(&seen), Ok(AffinityRelease::Row));
    assert_eq!(release_affinity(&seen), Ok(AffinityRelease::Nothing));
}
