//! Many concurrent calls that take turns at every store request. The schedule explorer covers every
//! order of two calls.

use std::collections::BTreeSet;
use std::pin::pin;

use futures::executor::block_on;
use futures::future::join_all;
use ipam::Error;
use ipam::affinity::ReleaseConditions;
use ipam::mem::Verb;
use ipam::model::{Affinity, AffinityKind, AffinityState, BlockKind};
use ipam::store::StoreError;
use ipam::{
    AssignIp, Block, BlockCidr, Clock as _, HandleId, HandleRelease, Outcome, Owner, Release,
};
use ipam_lab::faulty::row_name;
use ipam_lab::{Lab, cidr, go_until, ip, net, want};

/// Asserts that every affinity is confirmed and matches the owner of its block.
fn assert_affinities_match(lab: &Lab) {
    let blocks: BTreeSet<String> = lab
        .blocks()
        .into_iter()
        .map(|(cidr, owner)| format!("{owner} {cidr} confirmed"))
        .collect();
    assert_eq!(lab.rows().into_iter().collect::<BTreeSet<_>>(), blocks);
}

const BLOCK: &str = "10.0.0.0/26";

fn key(host: &str) -> (Owner, BlockCidr) {
    (Owner::Host(host.into()), cidr(BLOCK))
}

/// Writes the affinity as another process would.
fn set_row(lab: &Lab, host: &str, state: AffinityState) {
    lab.put::<AffinityKind>(
        key(host),
        Affinity {
            state,
            indexed: true,
        },
    );
}

/// Creates the block as another process would.
fn make_block(lab: &Lab, host: &str) {
    let block = Block::new(
        cidr(BLOCK),
        None,
        lab.clock.now().timestamp_nanos_opt().expect("in range"),
    )
    .expect("fits");
    lab.store.take::<BlockKind>(&cidr(BLOCK));
    lab.put::<BlockKind>(
        cidr(BLOCK),
        Block {
            affinity: Some(format!("host:{host}")),
            ..block
        },
    );
}

#[test]
fn every_host_gets_an_address_from_half_as_many_blocks() {
    let hosts: Vec<String> = (0..32).map(|n| format!("host-{n}")).collect();
    let lab = Lab::new(
        &["10.0.0.0/22"],
        &hosts.iter().map(String::as_str).collect::<Vec<_>>(),
    );
    let requests: Vec<_> = hosts.iter().map(|h| want(h, 1).handle(h)).collect();
    let got = block_on(join_all(requests.iter().map(|r| lab.ipam.auto_assign(r))));
    let ips: Vec<_> = got
        .into_iter()
        .map(|g| g.expect("assigned").v4.expect("requested").ips)
        .collect();
    assert!(ips.iter().all(|i| i.len() == 1), "exactly one address each");
    assert_eq!(
        ips.iter()
            .flatten()
            .map(|n| n.addr())
            .collect::<BTreeSet<_>>()
            .len(),
        32
    );
    assert_eq!((lab.rows().len(), lab.blocks().len()), (16, 16));
    assert_affinities_match(&lab);
    for (host, ips) in hosts.iter().zip(&ips) {
        let own = lab
            .store
            .rows::<BlockKind>()
            .into_iter()
            .find(|b| b.value.affinity.as_deref() == Some(&format!("host:{host}")));
        assert!(
            own.is_none_or(|b| b.key.ordinal(ips[0].addr()).is_some()),
            "{host} owns a block, but got {}",
            ips[0]
        );
        assert_eq!(lab.count(host), Some(1));
    }
    lab.assert_clean();
}

#[test]
fn concurrent_requests_of_one_host_get_different_addresses() {
    let lab = Lab::new(&["10.0.0.0/25"], &["a"]);
    let request = want("a", 1).handle("h");
    let processes: Vec<_> = (0..4).map(|_| lab.client()).collect();
    let got = block_on(join_all(
        processes.iter().map(|ipam| ipam.auto_assign(&request)),
    ));
    let ips: BTreeSet<_> = got
        .into_iter()
        .flat_map(|g| g.expect("assigned").v4.expect("requested").ips)
        .map(|n| n.addr())
        .collect();
    assert_eq!((ips.len(), lab.count("h")), (4, Some(4)));
    assert!(lab.blocks().len() <= 2);
    assert_affinities_match(&lab);
    // Two concurrent releases.
    let handle = HandleId::new("h");
    let done = block_on(join_all(
        (0..2).map(|_| lab.ipam.release_by_handle(&handle)),
    ));
    let released: usize = done.into_iter().flatten().map(|done| done.ips.len()).sum();
    assert_eq!((released, lab.count("h")), (4, None), "each address once");
    lab.assert_clean();
}

#[test]
fn concurrent_claims_of_one_host_all_succeed() {
    let lab = Lab::new(&["10.0.0.0/22"], &["a"]);
    let claims = block_on(join_all(
        (0..4).map(|_| lab.ipam.claim_affinity(net("10.0.0.0/22"), "a")),
    ));
    for claim in claims {
        assert_eq!(
            claim.map(|done| (done.claimed.len(), done.of_others.len())),
            Ok((16, 0))
        );
    }
    assert_eq!(lab.rows().len(), 16);
    assert_affinities_match(&lab);
    let given =
        block_on(join_all((0..4).map(|_| {
            lab.ipam.release_affinity(net("10.0.0.0/22"), "a", false)
        })));
    assert!(given.iter().all(Result::is_ok), "{given:?}");
    assert!(lab.rows().is_empty() && lab.blocks().is_empty());
}

#[test]
fn a_claim_retries_after_a_concurrent_release() {
    let lab = Lab::new(&[BLOCK], &["a"]);
    let mut claim = pin!(lab.ipam.claim_affinity(net(BLOCK), "a"));
    go_until(&mut claim, || lab.block(BLOCK).is_some());
    assert_eq!(lab.rows(), ["host:a 10.0.0.0/26 pending"]);
    set_row(&lab, "a", AffinityState::PendingDeletion);
    lab.store.take::<BlockKind>(&cidr(BLOCK));
    let updates = |lab: &Lab| {
        lab.store
            .requests()
            .get(&(Verb::Update, "BlockAffinity"))
            .copied()
            .unwrap_or(0)
    };
    let before = updates(&lab);
    go_until(&mut claim, || updates(&lab) > before);
    assert_eq!(
        lab.rows(),
        ["host:a 10.0.0.0/26 pendingDeletion"],
        "not confirmed, because the block was deleted"
    );
    assert_eq!(
        block_on(claim).map(|done| done.claimed.len()),
        Ok(1),
        "claimed again"
    );
    assert_eq!(lab.blocks().len(), 1);
    assert_affinities_match(&lab);
}

#[test]
fn a_release_deletes_nothing_after_a_concurrent_claim() {
    let lab = Lab::new(&[BLOCK], &["a"]);
    set_row(&lab, "a", AffinityState::Confirmed);
    make_block(&lab, "a");
    let (owner, block) = key("a");
    let mut release = pin!(lab.ipam.release_block_affinity(
        &owner,
        block,
        ReleaseConditions::default()
    ));
    go_until(&mut release, || {
        lab.rows() == ["host:a 10.0.0.0/26 pendingDeletion"]
    });
    lab.wait_ms(1);
    set_row(&lab, "a", AffinityState::Pending);
    make_block(&lab, "a");
    assert_eq!(block_on(release), Err(Error::Conflict));
    assert_eq!(
        (lab.rows(), lab.blocks().len()),
        (vec!["host:a 10.0.0.0/26 pending".to_owned()], 1)
    );
}

#[test]
fn deletes_the_affinity_of_a_lost_claim_even_if_the_first_attempt_fails() {
    let lab = Lab::new(&[BLOCK], &["a", "b"]);
    let request = want("a", 1);
    let mut call = pin!(lab.ipam.auto_assign(&request));
    go_until(&mut call, || !lab.rows().is_empty());
    set_row(&lab, "b", AffinityState::Confirmed);
    make_block(&lab, "b");
    lab.faulty.fail_once(
        row_name::<AffinityKind>(&key("a")),
        StoreError::Invalid("no".into()),
    );
    let got = block_on(call).expect("borrowed").v4.expect("requested");
    assert_eq!(got.ips, [net("10.0.0.0/26")]);
    assert_eq!(
        lab.rows(),
        ["host:a 10.0.0.0/26 pending", "host:b 10.0.0.0/26 confirmed"]
    );
    assert_eq!(lab.ips(&want("a", 1)), [ip("10.0.0.1")]);
    assert_eq!(
        (lab.rows(), lab.blocks()),
        (
            vec!["host:b 10.0.0.0/26 confirmed".into()],
            vec![(BLOCK.into(), "host:b".into())]
        )
    );
    lab.assert_clean();
}

#[test]
fn keeps_a_block_that_gets_an_address_during_its_release() {
    let lab = Lab::new(&[BLOCK], &["a"]);
    set_row(&lab, "a", AffinityState::Confirmed);
    make_block(&lab, "a");
    let mut release = pin!(lab.ipam.release_affinity(net(BLOCK), "a", false));
    go_until(&mut release, || {
        lab.rows() == ["host:a 10.0.0.0/26 pendingDeletion"]
    });
    let other = lab.client();
    block_on(other.assign_ip(&AssignIp::new(ip("10.0.0.7"), "a").handle("h"))).expect("assigned");
    assert_eq!(block_on(release), Ok(()));
    let left = lab.block(BLOCK).expect("it has an address");
    assert_eq!(
        (left.affinity.clone(), left.in_use(), lab.rows().len()),
        (None, vec![ip("10.0.0.7")], 0)
    );
    lab.assert_clean();
}

#[test]
fn claims_a_block_whose_affinity_already_exists() {
    for state in [
        AffinityState::Confirmed,
        AffinityState::PendingDeletion,
        AffinityState::Pending,
    ] {
        let lab = Lab::new(&[BLOCK], &["a"]);
        set_row(&lab, "a", state);
        assert_eq!(
            block_on(lab.ipam.claim_affinity(net(BLOCK), "a")).map(|done| done.claimed.len()),
            Ok(1)
        );
        assert_affinities_match(&lab);
        // Without a block, the affinity is written as pending before it is confirmed, so that a
        // process that releases the affinity at its old revision gets a conflict.
        assert_eq!(
            lab.store.requests()[&(Verb::Update, "BlockAffinity")],
            2,
            "{state:?}"
        );
    }
    // Another process of the host confirms first.
    let lab = Lab::new(&[BLOCK], &["a"]);
    let mut claim = pin!(lab.ipam.claim_affinity(net(BLOCK), "a"));
    go_until(&mut claim, || lab.block(BLOCK).is_some());
    set_row(&lab, "a", AffinityState::Confirmed);
    assert_eq!(block_on(claim).map(|done| done.claimed.len()), Ok(1));
    assert_affinities_match(&lab);
}

/// Creates a block without an owner, with one address of `h`.
fn orphan() -> (Lab, Release) {
    let lab = Lab::new(&[BLOCK], &["a"]);
    block_on(
        lab.ipam
            .assign_ip(&AssignIp::new(ip("10.0.0.7"), "a").handle("h")),
    )
    .expect("assigned");
    block_on(lab.ipam.release_affinity(net(BLOCK), "a", false)).expect("released");
    let block = lab.block(BLOCK).expect("it has an address");
    let number = block.seq_of(7);
    (
        lab,
        Release::exact(ip("10.0.0.7"), Some("h"), number, Some(cidr(BLOCK))),
    )
}

#[test]
fn concurrent_releases_free_the_last_address_of_a_block_once() {
    let (lab, release) = orphan();
    let releases = [release];
    let mut slow = pin!(lab.ipam.release_ips(&releases));
    let reads = |lab: &Lab| {
        lab.store
            .requests()
            .get(&(Verb::Get, "IPAMBlock"))
            .copied()
            .unwrap_or(0)
    };
    let before = reads(&lab);
    go_until(&mut slow, || reads(&lab) > before);
    // The release has seen the address and is about to delete the block; another process deletes
    // the block first.
    let quick = block_on(lab.client().release_ips(&releases)).expect("released");
    assert_eq!(quick.outcomes[&ip("10.0.0.7")], Outcome::Released);
    // Later the address is assigned again, with the same handle.
    lab.wait_ms(1);
    block_on(
        lab.client()
            .assign_ip(&AssignIp::new(ip("10.0.0.7"), "a").handle("h")),
    )
    .expect("assigned");
    let slow = block_on(slow).expect("released");
    assert!(
        matches!(
            slow.outcomes[&ip("10.0.0.7")],
            Outcome::Stale(_) | Outcome::AlreadyFree
        ),
        "{slow:?}"
    );
    assert_eq!(
        (lab.count("h"), lab.block_of(ip("10.0.0.7")).in_use()),
        (Some(1), vec![ip("10.0.0.7")])
    );
    lab.assert_clean();
}

#[test]
fn does_not_decrement_a_handle_that_was_recreated() {
    let (lab, release) = orphan();
    let releases = [release];
    let mut slow = pin!(lab.ipam.release_ips(&releases));
    go_until(&mut slow, || lab.blocks().is_empty());
    // The release has not yet decremented the handle. A second process finds no block and deletes
    // the handle; a third creates the handle again with a new count.
    assert_eq!(
        block_on(lab.client().release_by_handle(&HandleId::new("h"))),
        Ok(HandleRelease::default())
    );
    assert_eq!(lab.count("h"), None);
    lab.wait_ms(1);
    block_on(
        lab.client()
            .assign_ip(&AssignIp::new(ip("10.0.0.9"), "a").handle("h")),
    )
    .expect("assigned");
    assert_eq!(
        block_on(slow).expect("released").outcomes[&ip("10.0.0.7")],
        Outcome::Released
    );
    assert_eq!(lab.count("h"), Some(1));
    lab.assert_clean();
}

/// The handle gets a second address after the release has read how many it has.
#[test]
fn a_release_by_handle_lowers_the_count_of_a_concurrent_assignment() {
    let lab = Lab::new(&[BLOCK], &["a"]);
    let first = lab.ips(&want("a", 1).handle("h"));
    let handle = HandleId::new("h");
    let reads = |kind| lab.store.requests().get(&(Verb::Get, kind)).copied();
    let before = reads("IPAMHandle");
    let mut release = pin!(lab.ipam.release_by_handle(&handle));
    go_until(&mut release, || reads("IPAMHandle") > before);
    let second = block_on(lab.client().auto_assign(&want("a", 1).handle("h"))).expect("assigned");
    let second = second.v4.expect("requested").ips[0].addr();
    let done = block_on(release).expect("released");
    assert_eq!((done.ips, done.behind), (vec![first[0], second], None));
    assert_eq!(lab.count("h"), None);
    lab.assert_clean();
}

/// The block is deleted after it was listed, and its affinity is left.
#[test]
fn claims_an_own_block_again_that_disappeared() {
    let lab = Lab::new(&["10.0.0.0/30@30"], &["a"]);
    let ips = lab.ips(&want("a", 4));
    let lists = || {
        lab.store
            .requests()
            .get(&(Verb::List, "IPAMBlock"))
            .copied()
    };
    let before = lists();
    let request = want("a", 1);
    let mut call = pin!(lab.ipam.auto_assign(&request));
    let reads = || lab.store.requests().get(&(Verb::Get, "IPAMBlock")).copied();
    let read = reads();
    go_until(&mut call, || reads() > read);
    // The block was full. When it is listed, it is empty.
    let releases: Vec<Release> = ips.into_iter().map(Release::anything).collect();
    let _ = block_on(lab.client().release_ips(&releases)).expect("released");
    go_until(&mut call, || lists() > before);
    lab.store.take::<BlockKind>(&cidr("10.0.0.0/30"));
    let got = block_on(call).expect("no error").v4.expect("requested");
    assert_eq!(got.ips.len(), 1, "{got:?}");
    lab.assert_clean();
}
