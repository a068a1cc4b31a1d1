//! Claims of blocks that other hosts win, release or make impossible.

mod overlapping;

use std::net::IpAddr;
use std::pin::pin;

use chrono::TimeDelta;
use futures::executor::block_on;
use futures::future::{join, join_all};
use ipam::affinity::ReleaseConditions;
use ipam::mem::{StoredKind, Verb};
use ipam::model::{Affinity, AffinityKind, AffinityState, BlockKind, HandleKind};
use ipam::order::BlockOrder;
use ipam::store::{Kind, Revision, StoreError};
use ipam::{
    AssignIp, Block, ClaimedBlocks, Clock as _, Error, ErrorClass, Family, Freshness, HandleId,
    Owner,
};
use ipam_lab::faulty::row_name;
use ipam_lab::{Lab, all_in, cidr, go, go_until, ip, net, want};
use ipnet::IpNet;

const BLOCK: &str = "10.0.0.0/26";

fn host(name: &str) -> Owner {
    Owner::Host(name.into())
}

fn put_row(lab: &Lab, owner: &str, c: &str, state: AffinityState) {
    lab.put::<AffinityKind>(
        (host(owner), cidr(c)),
        Affinity {
            state,
            indexed: true,
        },
    );
}

/// Creates an empty block that a host claimed `minutes` ago, with its affinity.
fn put_block(lab: &Lab, owner: &str, c: &str, minutes: i64) {
    let claim_time = Some(lab.clock.now() - TimeDelta::minutes(minutes));
    let block = Block::new(cidr(c), None, 1000).expect("fits");
    lab.put::<BlockKind>(
        cidr(c),
        Block {
            affinity: Some(format!("host:{owner}")),
            claim_time,
            ..block
        },
    );
    put_row(lab, owner, c, AffinityState::Confirmed);
}

fn cidrs(lab: &Lab) -> Vec<String> {
    lab.blocks().into_iter().map(|(block, _)| block).collect()
}

fn counted<K: Kind>(lab: &Lab, verb: Verb) -> u64 {
    lab.store
        .requests()
        .get(&(verb, K::NAME))
        .copied()
        .unwrap_or(0)
}

#[test]
fn a_release_does_not_delete_a_block_that_was_claimed_again() {
    let lab = Lab::new(&[BLOCK], &["a"]);
    put_block(&lab, "a", BLOCK, 2);
    let a = host("a");
    let mut release = pin!(lab.ipam.release_block_affinity(
        &a,
        cidr(BLOCK),
        ReleaseConditions::default()
    ));
    go_until(&mut release, || {
        lab.rows() == ["host:a 10.0.0.0/26 pendingDeletion"]
    });
    // The release has read the block and is about to delete it.
    assert_eq!(
        block_on(lab.client().claim_affinity(net(BLOCK), "a")),
        Ok(ClaimedBlocks {
            claimed: vec![cidr(BLOCK)],
            ..ClaimedBlocks::default()
        })
    );
    assert_eq!(block_on(release), Err(Error::Conflict));
    assert_eq!(
        (lab.rows(), cidrs(&lab)),
        (
            vec!["host:a 10.0.0.0/26 confirmed".to_owned()],
            vec![BLOCK.to_owned()]
        )
    );
}

#[test]
fn a_claim_rewrites_an_affinity_under_release_before_it_creates_the_block() {
    let lab = Lab::new(&[BLOCK], &["a"]);
    put_row(&lab, "a", BLOCK, AffinityState::PendingDeletion);
    let a = host("a");
    let mut release = pin!(lab.ipam.release_block_affinity(
        &a,
        cidr(BLOCK),
        ReleaseConditions::default()
    ));
    go_until(&mut release, || counted::<BlockKind>(&lab, Verb::Get) == 1);
    // The release has found no block and is about to delete the affinity.
    let other = lab.client();
    let mut claim = pin!(other.claim_affinity(net(BLOCK), "a"));
    go_until(&mut claim, || lab.block(BLOCK).is_some());
    assert_eq!(block_on(release), Err(Error::Conflict));
    assert_eq!(lab.rows(), ["host:a 10.0.0.0/26 pending"]);
    assert_eq!(
        block_on(claim),
        Ok(ClaimedBlocks {
            claimed: vec![cidr(BLOCK)],
            ..ClaimedBlocks::default()
        })
    );
    assert_eq!(lab.rows(), ["host:a 10.0.0.0/26 confirmed"]);
}

/// Marks an object as being deleted, as after a deletion that was interrupted.
fn half_delete<K: StoredKind>(lab: &Lab, key: &K::Key) {
    let row = lab.store.take::<K>(key).expect("found");
    lab.store.put::<K>(row, true);
}

#[test]
fn an_assignment_purges_half_deleted_objects() {
    let lab = Lab::new(&[BLOCK], &["a"]);
    lab.ips(&want("a", 1).handle("h"));
    half_delete::<BlockKind>(&lab, &cidr(BLOCK));
    half_delete::<AffinityKind>(&lab, &(host("a"), cidr(BLOCK)));
    half_delete::<HandleKind>(&lab, &HandleId::new("h"));
    assert_eq!(lab.ips(&want("a", 1).handle("h")), [ip("10.0.0.0")]);
    assert_eq!(
        (lab.rows(), lab.count("h")),
        (vec!["host:a 10.0.0.0/26 confirmed".to_owned()], Some(1))
    );
    lab.assert_clean();
}

#[test]
fn a_claim_of_an_owned_block_does_not_search_for_half_deleted_blocks() {
    let lab = Lab::new(&[BLOCK], &["a", "b"]);
    put_block(&lab, "b", BLOCK, 2);
    assert_eq!(
        block_on(lab.ipam.claim_affinity(net(BLOCK), "a")),
        Ok(ClaimedBlocks {
            of_others: vec![cidr(BLOCK)],
            ..ClaimedBlocks::default()
        })
    );
    assert_eq!(
        counted::<BlockKind>(&lab, Verb::List),
        1,
        "one list, to find overlapping blocks"
    );
}

#[test]
fn a_failed_claim_returns_the_blocks_claimed_before_the_error() {
    let lab = Lab::new(&["10.0.0.0/24"], &["a"]);
    let no = StoreError::Invalid("no".into());
    lab.faulty
        .fail_once(row_name::<BlockKind>(&cidr("10.0.0.64/26")), no.clone());
    let claimed = block_on(lab.ipam.claim_affinity(net("10.0.0.0/24"), "a"));
    assert_eq!(
        claimed,
        Err(Error::Claim(vec![cidr(BLOCK)], Box::new(Error::Store(no))))
    );
}

#[test]
fn completes_a_pending_claim_even_at_the_block_limit() {
    let lab = Lab::new(&["10.0.0.0/24"], &["a", "b"]);
    put_block(&lab, "b", "10.0.0.64/26", 0);
    put_row(&lab, "a", "10.0.0.128/26", AffinityState::Pending);
    all_in(&lab.ips(&want("a", 1).max_blocks(1)), "10.0.0.128/26");
    lab.assert_clean();
}

#[test]
fn deletes_and_does_not_count_affinities_whose_block_cannot_be_created() {
    let lab = Lab::new(&["10.0.0.0/24@28"], &["a", "b"]);
    assert_eq!(lab.ips(&want("a", 32)).len(), 32);
    let before = (lab.rows(), lab.blocks());
    let free = |n: &u8| lab.block(&format!("10.0.0.{n}/28")).is_none();
    let [other_size, in_the_way, ..] =
        (0..16u8).map(|n| n * 16).filter(free).collect::<Vec<_>>()[..]
    else {
        panic!("14 blocks are free")
    };
    // Left over from an earlier block size of the pool: an affinity, and a block that overlaps a
    // block of the current size.
    put_row(
        &lab,
        "a",
        &format!("10.0.0.{other_size}/30"),
        AffinityState::Pending,
    );
    put_row(
        &lab,
        "a",
        &format!("10.0.0.{in_the_way}/28"),
        AffinityState::Pending,
    );
    put_block(&lab, "b", &format!("10.0.0.{in_the_way}/30"), 0);
    assert_eq!(
        lab.assign(&want("a", 1).max_blocks(2)),
        Err(Error::BlockLimit(2))
    );
    let theirs = |text: &String| text.starts_with("host:b");
    assert_eq!(
        lab.rows()
            .into_iter()
            .filter(|row| !theirs(row))
            .collect::<Vec<_>>(),
        before.0
    );
    assert_eq!(
        lab.blocks()
            .into_iter()
            .filter(|(_, owner)| !theirs(owner))
            .collect::<Vec<_>>(),
        before.1
    );
    assert_eq!(lab.ips(&want("a", 1).max_blocks(3)).len(), 1);
}

#[test]
fn a_fully_reserved_block_keeps_its_owner() {
    let lab = Lab::new(&["10.0.0.0/25"], &["a"]);
    let first = lab.block_of(lab.ips(&want("a", 1))[0]).cidr;
    lab.reserve("r", &[&first.to_string()]);
    assert!(first.ordinal(lab.ips(&want("a", 1))[0]).is_none());
    assert_eq!(
        lab.rows(),
        [
            "host:a 10.0.0.0/26 confirmed",
            "host:a 10.0.0.64/26 confirmed"
        ]
    );
}

#[test]
fn an_explicit_address_uses_a_block_that_another_host_creates_concurrently() {
    let lab = Lab::new(&["10.0.0.0/24"], &["a", "b"]);
    let request = AssignIp::new(ip("10.0.0.3"), "a");
    let mut call = pin!(lab.ipam.assign_ip(&request));
    go_until(&mut call, || counted::<BlockKind>(&lab, Verb::Get) == 1);
    put_block(&lab, "b", BLOCK, 0);
    assert_eq!(block_on(call), Ok(None));
    assert_eq!(
        (lab.blocks(), lab.rows().len()),
        (vec![(BLOCK.into(), "host:b".into())], 1)
    );
    assert_eq!(lab.block(BLOCK).expect("found").in_use(), [ip("10.0.0.3")]);
}

#[test]
fn hosts_start_with_different_blocks_of_a_pool() {
    let hosts: Vec<String> = (0..16).map(|n| format!("host-{n}")).collect();
    let lab = Lab::new(
        &["10.0.0.0/16"],
        &hosts.iter().map(String::as_str).collect::<Vec<_>>(),
    );
    let requests: Vec<_> = hosts.iter().map(|h| want(h, 1)).collect();
    let got = block_on(join_all(requests.iter().map(|r| lab.ipam.auto_assign(r))));
    assert!(got.iter().all(Result::is_ok));
    assert_eq!(
        (lab.blocks().len(), counted::<BlockKind>(&lab, Verb::Create)),
        (16, 16),
        "no claim was lost"
    );
}

/// Returns the third byte of an IPv4 address.
fn third(ip: IpAddr) -> u8 {
    if let IpAddr::V4(ip) = ip {
        ip.octets()[2]
    } else {
        panic!("{ip} is not IPv4")
    }
}

#[test]
fn tries_a_distant_block_after_a_lost_claim_and_relists_after_several() {
    // Blocks that others create during the first claim: only the claimed one, or all.
    for (all, claims, lists) in [(false, 2, 1), (true, 4, 2)] {
        let lab = Lab::new(&["10.0.0.0/16@24"], &["a", "b"]);
        let request = want("a", 1);
        let mut call = pin!(lab.ipam.auto_assign(&request));
        go_until(&mut call, || !lab.rows().is_empty());
        let first = third(lab.store.rows::<AffinityKind>()[0].key.1.net().addr());
        (0..=255)
            .filter(|n| all || *n == first)
            .for_each(|n| put_block(&lab, "b", &format!("10.0.{n}.0/24"), 0));
        let got = block_on(call).expect("assigned").v4.expect("requested").ips[0].addr();
        assert_eq!(
            (
                counted::<BlockKind>(&lab, Verb::Create),
                counted::<BlockKind>(&lab, Verb::List)
            ),
            (claims, lists)
        );
        // If every host tried the next block, competing hosts would collide again and again.
        assert!(
            all || ![first, first.wrapping_add(1)].contains(&third(got)),
            "{got} after a lost claim of 10.0.{first}.0/24"
        );
    }
}

#[test]
fn borrows_from_a_block_that_could_not_be_taken_over() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a", "b"]);
    lab.release(lab.ips(&want("a", 1))[0]);
    lab.wait(61);
    // The empty block of host a gets an address between the check and the attempt to take over the
    // block.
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
    assert_eq!(lab.ips(&want("b", 1)).len(), 1, "62 addresses are free");
}

#[test]
fn does_not_use_a_configuration_that_was_read_before_the_call() {
    for fresh in [Freshness::Cached, Freshness::Latest] {
        let lab = Lab::new(&["10.0.0.0/24@32"], &["a"]);
        lab.ips(&want("a", 1));
        let one = want("a", 1).fresh(fresh);
        let two = want("a", 1).fresh(fresh);
        let mut one = pin!(lab.ipam.auto_assign(&one));
        // The first call has read the configuration.
        go(&mut one, 2);
        lab.config(|c| (c.strict_affinity, c.auto_allocate_blocks) = (true, false));
        let mut two = pin!(lab.ipam.auto_assign(&two));
        go(&mut two, 1);
        let (one, two) = block_on(join(one, two));
        assert!(one.is_ok(), "{one:?}");
        assert_eq!(two, Err(Error::AutoAllocateDisabled), "{fresh:?}");
    }
}

#[test]
fn a_claim_keeps_a_pending_affinity_despite_a_concurrent_release() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a"]);
    let key = (Owner::Host("a".into()), cidr("10.0.0.0/26"));
    lab.put::<AffinityKind>(
        key.clone(),
        Affinity {
            state: AffinityState::Pending,
            indexed: true,
        },
    );
    let seen = lab.store.rows::<AffinityKind>()[0].revision.clone();
    let conditions = ReleaseConditions {
        must_be_empty: true,
        row: Some(seen),
        ..ReleaseConditions::default()
    };
    let mut release = pin!(lab.ipam.release_block_affinity(&key.0, key.1, conditions));
    go_until(&mut release, || {
        lab.store.requests().contains_key(&(Verb::Get, "IPAMBlock"))
    });
    // The release has found no block. Now another process creates the block.
    let other = lab.client();
    let request = want("a", 1);
    let mut claim = pin!(other.auto_assign(&request));
    go_until(&mut claim, || lab.block("10.0.0.0/26").is_some());
    block_on(release).expect("released");
    assert_eq!(
        block_on(claim)
            .expect("assigned")
            .v4
            .expect("requested")
            .ips
            .len(),
        1
    );
    assert_eq!(lab.rows().len(), 1);
    lab.assert_clean();
}

/// The third affinity of the host is stale, and its block is the only one that can be had.
#[test]
fn a_stale_affinity_does_not_prevent_taking_over_its_block() {
    let lab = Lab::new(&["10.0.0.0/28@30"], &["a", "b"]);
    lab.strict(true);
    for block in ["10.0.0.0/30", "10.0.0.4/30"] {
        put_block(&lab, "a", block, 10);
    }
    assert_eq!(lab.ips(&want("a", 8)).len(), 8);
    put_block(&lab, "b", "10.0.0.8/30", 10);
    put_row(&lab, "a", "10.0.0.8/30", AffinityState::Confirmed);
    put_block(&lab, "b", "10.0.0.12/30", 0);
    all_in(&lab.ips(&want("a", 1)), "10.0.0.8/30");
}

/// Another client has marked the affinity in the meantime, and may be about to delete the block.
#[test]
fn a_release_does_not_take_back_the_mark_of_another_client() {
    let lab = Lab::new(&[BLOCK], &["a"]);
    put_block(&lab, "a", BLOCK, 2);
    let a = host("a");
    let mut release = pin!(lab.ipam.release_block_affinity(
        &a,
        cidr(BLOCK),
        ReleaseConditions::default()
    ));
    go_until(&mut release, || counted::<BlockKind>(&lab, Verb::Get) == 1);
    put_row(&lab, "a", BLOCK, AffinityState::PendingDeletion);
    assert_eq!(block_on(release), Err(Error::Conflict));
    assert_eq!(lab.rows(), ["host:a 10.0.0.0/26 pendingDeletion"]);
}

#[test]
fn a_claim_creates_at_most_1024_blocks() {
    let lab = Lab::new(&["10.0.0.0/15@26"], &["a"]);
    let claim = |c: &str| block_on(lab.ipam.claim_affinity(net(c), "a"));
    let refused = claim("10.0.0.0/15");
    assert!(matches!(refused, Err(Error::InvalidArgument(_))));
    assert!(lab.blocks().is_empty());
    assert_eq!(
        claim("10.0.0.0/16").map(|done| done.claimed.len()),
        Ok(1024)
    );
    // Half of the blocks exist now.
    let before = counted::<BlockKind>(&lab, Verb::List);
    assert_eq!(
        claim("10.0.0.0/15").map(|done| done.claimed.len()),
        Ok(2048)
    );
    let lists = counted::<BlockKind>(&lab, Verb::List) - before;
    assert_eq!(lists, 64, "all blocks are listed before each 32 claims");
}

/// Another process of the host confirms the affinity of the only block first, or begins to release
/// it.
#[test]
fn an_assignment_uses_a_block_whose_affinity_another_process_has_changed() {
    for state in [AffinityState::Confirmed, AffinityState::PendingDeletion] {
        let lab = Lab::new(&[BLOCK], &["a"]);
        lab.strict(true);
        let request = want("a", 1);
        let mut assign = pin!(lab.ipam.auto_assign(&request));
        go_until(&mut assign, || lab.block(BLOCK).is_some());
        put_row(&lab, "a", BLOCK, state);
        let got = block_on(assign).expect("assigned").v4.expect("requested");
        assert_eq!(got.ips.len(), 1, "{got:?}");
        assert_eq!(lab.rows(), ["host:a 10.0.0.0/26 confirmed"]);
    }
}

#[test]
fn an_address_in_a_new_block_leaves_other_affinities_alone() {
    let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
    lab.ips(&want("a", 1));
    let elsewhere = AssignIp::new(ip("10.0.0.200"), "a");
    block_on(lab.ipam.assign_ip(&elsewhere)).expect("assigned");
    assert_eq!(lab.rows().len(), 2);
    assert!(lab.rows().iter().all(|row| row.ends_with(" confirmed")));
}

#[test]
fn an_own_block_without_affinity_is_not_used_for_other_pools() {
    let lab = Lab::new(&["10.0.0.0/30@30", "20.0.0.0/30@30"], &["a", "b"]);
    lab.strict(true);
    put_block(&lab, "b", "10.0.0.0/30", 0);
    put_block(&lab, "a", "20.0.0.0/30", 10);
    let own = (host("a"), cidr("20.0.0.0/30"));
    lab.store.take::<AffinityKind>(&own);
    let wanted = want("a", 1).pools(Family::V4, &[net("10.0.0.0/30")]);
    assert!(lab.ips(&wanted).is_empty());
}

/// One block refuses the release, and the answer about the next is lost.
#[test]
fn a_release_of_a_cidr_reports_an_unknown_outcome_first() {
    let lab = Lab::new(&["10.0.0.0/29@30"], &["a"]);
    for block in ["10.0.0.0/30", "10.0.0.4/30"] {
        put_block(&lab, "a", block, 10);
    }
    lab.faulty.fail_once(
        row_name::<BlockKind>(&cidr("10.0.0.0/30")),
        StoreError::Invalid("no".into()),
    );
    let second = (host("a"), cidr("10.0.0.4/30"));
    lab.faulty.lose_answer(row_name::<AffinityKind>(&second));
    let done = block_on(lab.ipam.release_affinity(net("10.0.0.0/29"), "a", true));
    assert_eq!(done.map_err(|e| e.class()), Err(ErrorClass::UnknownOutcome));
}
