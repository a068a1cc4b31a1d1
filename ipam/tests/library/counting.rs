//! Counts of a handle during concurrent calls.

use std::pin::pin;

use futures::executor::block_on;
use ipam::mem::Verb;
use ipam::model::{BlockKind, HandleKind};
use ipam::store::{Kind, StoreError};
use ipam::{AssignIp, AutoAssign, Error, Handle, HandleId, HandleRelease, Release, Use};
use ipam_lab::faulty::row_name;
use ipam_lab::{Lab, cidr, go_until, ip, net, want};

const BLOCK: &str = "10.0.0.0/26";

fn counted<K: Kind>(lab: &Lab, verb: Verb) -> u64 {
    lab.store
        .requests()
        .get(&(verb, K::NAME))
        .copied()
        .unwrap_or(0)
}

/// Creates an empty block of host `a`.
fn claimed() -> Lab {
    let lab = Lab::new(&[BLOCK, "fd00::/122"], &["a"]);
    block_on(lab.ipam.claim_affinity(net(BLOCK), "a")).expect("claimed");
    lab
}

/// Makes handle `h` count an address of the block, although none is allocated.
fn put_count(lab: &Lab) {
    lab.put::<HandleKind>(
        HandleId::new("h"),
        Handle {
            id: "h".into(),
            blocks: [(cidr(BLOCK), 1)].into(),
        },
    );
}

/// Other processes release the block, delete the handle, whose blocks no longer exist, and claim
/// the block again.
fn recreate_block(lab: &Lab) {
    let other = lab.client();
    block_on(other.release_affinity(net(BLOCK), "a", false)).expect("released");
    assert_eq!(
        block_on(other.release_by_handle(&HandleId::new("h"))),
        Ok(HandleRelease::default())
    );
    assert_eq!(lab.count("h"), None);
    lab.wait_ms(1);
    block_on(other.claim_affinity(net(BLOCK), "a")).expect("claimed");
}

#[test]
fn counts_an_address_again_if_its_block_was_recreated() {
    for explicit in [false, true] {
        let lab = claimed();
        let any = want("a", 1).handle("h");
        let this = AssignIp::new(ip("10.0.0.7"), "a").handle("h");
        let mut call = pin!(async {
            if explicit {
                lab.ipam.assign_ip(&this).await.map(drop)
            } else {
                lab.ipam.auto_assign(&any).await.map(drop)
            }
        });
        go_until(&mut call, || lab.count("h") == Some(1));
        recreate_block(&lab);
        assert_eq!(
            (block_on(call), lab.count("h")),
            (Ok(()), Some(1)),
            "explicit: {explicit}"
        );
        lab.assert_clean();
    }
}

#[test]
fn counts_addresses_that_became_free_before_the_second_attempt() {
    let lab = Lab::new(&["10.0.0.0/30@30"], &["a"]);
    lab.ips(&want("a", 3));
    let request = want("a", 3).handle("h").max_per_handle(3);
    let mut call = pin!(lab.ipam.auto_assign(&request));
    go_until(&mut call, || lab.count("h") == Some(1));
    let _ = block_on(
        lab.client()
            .release_ips(&["10.0.0.0", "10.0.0.1"].map(|at| Release::anything(ip(at)))),
    )
    .expect("released");
    assert_eq!(
        block_on(call)
            .expect("assigned")
            .v4
            .expect("requested")
            .ips
            .len(),
        3
    );
    assert_eq!(lab.count("h"), Some(3));
    lab.assert_clean();
}

/// Creates a block of host `a` for each family.
fn both_families() -> (Lab, AutoAssign) {
    let lab = Lab::new(&["10.0.0.0/24@30", "fd00::/120@126"], &["a"]);
    lab.assign(&want("a", 1).v6(1)).expect("assigned");
    (lab, want("a", 1).v6(1).handle("h"))
}

/// Creating the handle counts the addresses of both families. When IPv6 has its turn, the block is
/// full.
#[test]
fn the_count_of_an_ipv6_address_follows_it_into_another_block() {
    for fails in [false, true] {
        let (lab, request) = both_families();
        let mut call = pin!(lab.ipam.auto_assign(&request));
        go_until(&mut call, || lab.count("h") == Some(2));
        let rest = AutoAssign::new("a", Use::Workload).v6(3);
        block_on(lab.client().auto_assign(&rest)).expect("assigned");
        if fails {
            let away = StoreError::Unavailable("503".into());
            lab.faulty
                .fail_reading(row_name::<HandleKind>(&HandleId::new("h")), away);
        }
        let got = block_on(call).expect("assigned");
        let [v4, v6] = [got.v4, got.v6].map(|got| got.expect("requested"));
        assert_eq!((v4.ips.len(), v6.ips.len(), lab.blocks().len()), (1, 1, 3));
        if fails {
            assert_eq!(lab.count("h"), Some(3));
            let why = "a count of the handle was not lowered: ";
            assert!(v6.messages.iter().any(|m| m.starts_with(why)), "{v6:?}");
        } else {
            assert_eq!(lab.count("h"), Some(2));
            lab.assert_clean();
        }
    }
}

/// After a crash, a count without an address would exhaust the limit of the handle.
#[test]
fn a_handle_with_a_limit_counts_each_address_when_it_is_taken() {
    let (lab, request) = both_families();
    let request = request.max_per_handle(1);
    let mut call = pin!(lab.ipam.auto_assign(&request));
    go_until(&mut call, || lab.count("h").is_some());
    assert_eq!(lab.count("h"), Some(1));
    block_on(call).expect("assigned");
    assert_eq!(lab.count("h"), Some(2));
    lab.assert_clean();
}

#[test]
fn an_ipv6_address_is_not_counted_any_more_if_ipv4_fails() {
    for (error, left) in [
        (StoreError::Invalid("full disk".into()), None),
        // The IPv4 address may be allocated, so it stays counted.
        (StoreError::Unavailable("no response".into()), Some(1)),
    ] {
        let (lab, request) = both_families();
        let block = lab.blocks()[0].0.clone();
        lab.faulty
            .fail_once(row_name::<BlockKind>(&cidr(&block)), error);
        let got = lab.assign(&request);
        let unknown = got.map(|got| got.v4.expect("requested").unknown.len());
        assert_eq!((unknown.ok(), lab.count("h")), (left.map(|_| 1), left));
    }
}

#[test]
fn a_call_at_the_handle_limit_waits_for_the_call_that_reached_it() {
    for explicit in [false, true] {
        let lab = claimed();
        // Addresses of the other family do not count.
        lab.assign(&AutoAssign::new("a", Use::Workload).v6(1).handle("h"))
            .expect("assigned");
        let any = want("a", 1).handle("h").max_per_handle(1);
        let this = AssignIp::new(ip("10.0.0.0"), "a")
            .handle("h")
            .max_per_handle(1);
        let [one, two] = [lab.client(), lab.client()];
        let mut one = pin!(one.auto_assign(&any));
        go_until(&mut one, || lab.count("h") == Some(2));
        let mut two = pin!(async {
            if explicit {
                two.assign_ip(&this).await.map(drop)
            } else {
                two.auto_assign(&any).await.map(drop)
            }
        });
        // The call reads the block, then the blocks of the handle.
        let before = counted::<BlockKind>(&lab, Verb::Get);
        go_until(&mut two, || {
            counted::<BlockKind>(&lab, Verb::Get) == before + 3
        });
        assert_eq!(
            block_on(one).expect("assigned").v4.expect("requested").ips,
            [net("10.0.0.0/26")]
        );
        assert_eq!(
            (block_on(two), lab.count("h")),
            (Ok(()), Some(2)),
            "explicit: {explicit}"
        );
        assert_eq!(lab.block(BLOCK).expect("found").in_use(), [ip("10.0.0.0")]);
        lab.assert_clean();
    }
}

#[test]
fn a_count_without_an_address_still_counts_towards_the_handle_limit() {
    let lab = claimed();
    put_count(&lab);
    let assigned = block_on(
        lab.ipam.assign_ip(
            &AssignIp::new(ip("10.0.0.7"), "a")
                .handle("h")
                .max_per_handle(1),
        ),
    );
    assert_eq!(
        assigned,
        Err(Error::HandleHasOthers("h".into(), ip("10.0.0.7")))
    );
    assert!(lab.block(BLOCK).expect("found").is_empty());
}

#[test]
fn a_handle_limit_of_zero_means_no_limit() {
    let lab = Lab::new(&[BLOCK], &["a"]);
    assert_eq!(
        lab.ips(&want("a", 2).handle("h").max_per_handle(0)).len(),
        2
    );
}

#[test]
fn a_release_by_handle_without_addresses_writes_nothing() {
    let lab = claimed();
    put_count(&lab);
    assert_eq!(
        block_on(lab.ipam.release_by_handle(&HandleId::new("h"))),
        Ok(HandleRelease::default())
    );
    let written =
        [Verb::Create, Verb::Update, Verb::Delete].map(|verb| counted::<HandleKind>(&lab, verb));
    assert_eq!(
        (written, lab.count("h")),
        ([0, 0, 0], Some(1)),
        "index repair corrects the count"
    );
}

#[test]
fn deletes_a_handle_without_blocks_despite_a_concurrent_change() {
    let lab = Lab::new(&[BLOCK], &["a"]);
    put_count(&lab);
    lab.faulty.fail_once(
        row_name::<HandleKind>(&HandleId::new("h")),
        StoreError::Conflict,
    );
    assert_eq!(
        (
            block_on(lab.ipam.release_by_handle(&HandleId::new("h"))),
            lab.count("h")
        ),
        (Ok(HandleRelease::default()), None)
    );
}

/// One failed request must not leave a count that silently exhausts the limit of the handle.
#[test]
fn a_count_that_could_not_be_lowered_is_reported() {
    for explicit in [false, true] {
        let lab = claimed();
        let refused = StoreError::Invalid("full disk".into());
        lab.faulty
            .fail_once(row_name::<BlockKind>(&cidr(BLOCK)), refused);
        let away = StoreError::Unavailable("503".into());
        lab.faulty
            .fail_reading(row_name::<HandleKind>(&HandleId::new("h")), away);
        let failed = if explicit {
            let this = AssignIp::new(ip("10.0.0.7"), "a").handle("h");
            block_on(lab.ipam.assign_ip(&this)).map(drop)
        } else {
            lab.assign(&want("a", 1).handle("h")).map(drop)
        };
        assert_eq!(lab.count("h"), Some(1));
        let why = ipam::error::chain(&failed.expect_err("the disk is full"));
        for part in ["full disk", "handle h", "503"] {
            assert!(why.contains(part), "explicit: {explicit}, {why}");
        }
    }
}
