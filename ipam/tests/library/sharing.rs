//! Concurrent calls of one process share reads and writes where this is safe, and only there. The
//! store yields to other calls at each request.

use std::pin::pin;

use futures::executor::block_on;
use futures::future::{join, join3};
use ipam::mem::Verb;
use ipam::model::{AffinityKind, BlockKind, PoolKind, ReservationKind};
use ipam::store::Kind;
use ipam::{AssignIp, Assigned, AutoAssign, Error, Freshness, Release};
use ipam_lab::{Lab, all_in, go, ip, want};

fn ips(got: Result<Assigned, Error>) -> Vec<std::net::IpAddr> {
    got.expect("assigned")
        .v4
        .expect("requested")
        .ips
        .iter()
        .map(ipnet::IpNet::addr)
        .collect()
}

fn counted<K: Kind>(lab: &Lab, verb: Verb) -> u64 {
    lab.store
        .requests()
        .get(&(verb, K::NAME))
        .copied()
        .unwrap_or(0)
}

fn lab() -> Lab {
    let lab = Lab::new(&["10.0.0.0/24"], &["a"]);
    lab.ips(&want("a", 1));
    lab
}

#[test]
fn concurrent_calls_share_their_reads() {
    let lab = lab();
    let before = (
        counted::<PoolKind>(&lab, Verb::List),
        counted::<BlockKind>(&lab, Verb::Get),
    );
    let one = want("a", 1);
    let two = want("a", 1);
    let (one, two) = block_on(join(lab.ipam.auto_assign(&one), lab.ipam.auto_assign(&two)));
    assert_eq!([ips(one), ips(two)].concat().len(), 2);
    assert_eq!(
        (
            counted::<PoolKind>(&lab, Verb::List),
            counted::<BlockKind>(&lab, Verb::Get)
        ),
        (before.0 + 1, before.1 + 1)
    );
}

#[test]
fn a_later_call_reads_again() {
    let lab = lab();
    let one = want("a", 1);
    let two = want("a", 1);
    let mut one = pin!(lab.ipam.auto_assign(&one));
    go(&mut one, 2);
    lab.change_pool("10.0.0.0/24", |p| p.disabled = true);
    lab.change_pool("20.0.0.0/24", |p| p.disabled = false);
    let (one, two) = block_on(join(one, lab.ipam.auto_assign(&two)));
    all_in(&ips(one), "10.0.0.0/24");
    all_in(&ips(two), "20.0.0.0/24");
}

#[test]
fn latest_freshness_uses_only_reads_that_started_after_the_call() {
    let lab = lab();
    let latest = want("a", 1).fresh(Freshness::Latest);
    let before = counted::<PoolKind>(&lab, Verb::List);
    let mut one = pin!(lab.ipam.auto_assign(&latest));
    // The lists of the first call are in flight when the other calls start.
    go(&mut one, 1);
    let rest = join(lab.ipam.auto_assign(&latest), lab.ipam.auto_assign(&latest));
    let (one, (two, three)) = block_on(join(one, rest));
    assert_eq!([ips(one), ips(two), ips(three)].concat().len(), 3);
    assert_eq!(
        counted::<PoolKind>(&lab, Verb::List),
        before + 2,
        "one list for the first call, and one for the other two"
    );
}

/// The second call reads a cache without the new reservation. The third one, which wants the latest
/// state, does not take these lists over.
#[test]
fn latest_freshness_is_never_met_by_cached_lists() {
    let lab = lab();
    lab.faulty.lag::<ReservationKind>();
    let cached = want("a", 1);
    let latest = want("a", 1).fresh(Freshness::Latest);
    let mut one = pin!(lab.ipam.auto_assign(&cached));
    // The lists of the first call are complete when the others start.
    go(&mut one, 2);
    lab.reserve("all", &["10.0.0.0/24", "20.0.0.0/24"]);
    let rest = join(lab.ipam.auto_assign(&cached), lab.ipam.auto_assign(&latest));
    let (_, (two, three)) = block_on(join(one, rest));
    assert_eq!((ips(two).len(), ips(three)), (1, vec![]));
}

/// Whether a block is created is decided on the latest lists.
#[test]
fn nothing_is_created_from_cached_lists() {
    let lab = Lab::new(&["10.0.0.0/29@30"], &["a", "b"]);
    lab.faulty.lag::<BlockKind>();
    lab.faulty.lag::<ReservationKind>();
    lab.reserve("half", &["10.0.0.0/30"]);
    assert_eq!(lab.ips(&want("a", 4)).len(), 4);
    all_in(&lab.ips(&want("b", 4)), "10.0.0.4/30");
    assert_eq!(lab.blocks().len(), 1);
    assert_eq!(
        lab.faulty.never(),
        ["scan of IPAMBlock"],
        "no cached list of blocks is read"
    );
}

#[test]
fn reads_a_block_again_that_was_full() {
    // With strict affinity nothing is borrowed: only the host's own block can serve the requests.
    for strict in [false, true] {
        let lab = Lab::new(&["10.0.0.0/30@30"], &["a"]);
        lab.strict(strict);
        lab.ips(&want("a", 3));
        let one = want("a", 1);
        let two = want("a", 1);
        let mut one = pin!(lab.ipam.auto_assign(&one));
        let mut two = pin!(lab.ipam.auto_assign(&two));
        go(&mut one, 1);
        go(&mut two, 1);
        let first = ips(block_on(one));
        // Another process releases an address before the second call proceeds.
        let _ = block_on(
            lab.client()
                .release_ips(&[Release::anything(ip("10.0.0.0"))]),
        )
        .expect("released");
        assert_ne!(first, [ip("10.0.0.0")]);
        assert_eq!(ips(block_on(two)), [ip("10.0.0.0")], "strict: {strict}");
    }
}

/// The first call fills one block of the host, and takes its last address from the next block.
#[test]
fn a_shared_block_is_not_mistaken_for_another_one() {
    let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
    lab.put_blocks(2, 2, |_| "a".into());
    let one = want("a", 3);
    let two = want("a", 1).handle("h");
    let (one, two) = block_on(join(lab.ipam.auto_assign(&one), lab.ipam.auto_assign(&two)));
    assert_eq!((ips(one).len(), ips(two)), (3, vec![ip("10.0.0.7")]));
    lab.assert_clean();
}

#[test]
fn retries_if_a_shared_block_has_changed() {
    let lab = lab();
    let one = want("a", 1);
    let two = want("a", 1).handle("h");
    let mut one = pin!(lab.ipam.auto_assign(&one));
    let mut two = pin!(lab.ipam.auto_assign(&two));
    go(&mut one, 1);
    go(&mut two, 1);
    let first = ips(block_on(one));
    let theirs = ips(block_on(lab.client().auto_assign(&want("a", 1))));
    let second = ips(block_on(two));
    assert_eq!(
        [first, theirs, second]
            .concat()
            .iter()
            .collect::<std::collections::BTreeSet<_>>()
            .len(),
        3
    );
    assert_eq!(lab.count("h"), Some(1));
    lab.assert_clean();
}

#[test]
fn cancelled_calls_do_not_block_the_next_call() {
    let lab = lab();
    let requests: [AutoAssign; 3] = [want("a", 1), want("a", 1), want("a", 1)];
    let mut calls: Vec<_> = requests
        .iter()
        .map(|r| Box::pin(lab.ipam.auto_assign(r)))
        .collect();
    for call in &mut calls {
        go(&mut call.as_mut(), 1);
    }
    // Cancels a waiting call and the call in progress.
    drop(calls.remove(1));
    drop(calls.remove(0));
    assert_eq!(ips(block_on(calls.remove(0))).len(), 1);
    assert_eq!(ips(block_on(lab.ipam.auto_assign(&requests[0]))).len(), 1);
    lab.assert_clean();
}

#[test]
fn the_next_call_uses_the_block_that_the_previous_call_claimed() {
    let lab = Lab::new(&["10.0.0.0/24"], &["a"]);
    let one = want("a", 1);
    let two = want("a", 1);
    let (one, two) = block_on(join(lab.ipam.auto_assign(&one), lab.ipam.auto_assign(&two)));
    assert_eq!([ips(one), ips(two)].concat().len(), 2);
    assert_eq!(
        (
            lab.blocks().len(),
            counted::<AffinityKind>(&lab, Verb::List)
        ),
        (1, 2),
        "one cached and one consistent list"
    );
}

#[test]
fn reads_the_configuration_again_before_it_claims_a_block() {
    let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
    lab.ips(&want("a", 3));
    let one = want("a", 1);
    let two = want("a", 1);
    let mut one = pin!(lab.ipam.auto_assign(&one));
    let mut two = pin!(lab.ipam.auto_assign(&two));
    go(&mut one, 1);
    go(&mut two, 1);
    go(&mut one, 1);
    // The lists have been read, and serve both calls.
    lab.config(|c| (c.strict_affinity, c.auto_allocate_blocks) = (true, false));
    assert_eq!(ips(block_on(one)).len(), 1);
    assert_eq!(block_on(two), Err(Error::AutoAllocateDisabled));
    assert_eq!(lab.blocks().len(), 1);
}

/// The lists of earlier calls are as old as the last call's wait. The second of two calls gets only
/// affinities from the first one, but the third of three calls also gets all blocks.
#[test]
fn reads_pools_and_blocks_again_before_it_claims_a_block() {
    for earlier in [1, 2] {
        let lab = Lab::new(&["10.0.0.0/24@28"], &["a", "b"]);
        let mut requests = vec![want("a", 16); earlier];
        requests.push(want("a", 256));
        let calls = requests.iter().map(|r| Box::pin(lab.ipam.auto_assign(r)));
        let mut calls: Vec<_> = calls.collect();
        for call in &mut calls {
            go(&mut call.as_mut(), 1);
        }
        let last = calls.pop().expect("the request for the rest");
        for call in calls {
            assert_eq!(ips(block_on(call)).len(), 16);
        }
        // The pool is created again with another block size, and another host claims a block.
        lab.change_pool("10.0.0.0/24", |pool| pool.block_size = 27);
        let theirs = ips(block_on(lab.client().auto_assign(&want("b", 32))));
        assert_eq!(theirs.len(), 32);
        assert!(!ips(block_on(last)).is_empty());
        lab.assert_clean();
    }
}

#[test]
fn an_explicit_assignment_invalidates_shared_blocks() {
    let lab = lab();
    // The last address of the host's block.
    let at = lab.store.rows::<BlockKind>()[0].key.ip(63).expect("inside");
    let one = want("a", 1);
    let explicit = AssignIp::new(at, "a");
    let two = want("a", 1);
    let before = counted::<BlockKind>(&lab, Verb::Update);
    let done = block_on(join3(
        lab.ipam.auto_assign(&one),
        lab.ipam.assign_ip(&explicit),
        lab.ipam.auto_assign(&two),
    ));
    assert_eq!(
        ([ips(done.0), ips(done.2)].concat().len(), done.1),
        (2, Ok(None))
    );
    assert_eq!(
        counted::<BlockKind>(&lab, Verb::Update),
        before + 3,
        "no write is lost"
    );
}
