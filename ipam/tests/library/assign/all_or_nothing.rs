//! Requests for addresses of both families that require all of them.

use std::net::IpAddr;
use std::pin::pin;

use super::*;
use ipam::block::BlockError;
use ipam::model::ConfigKind;
use ipam::owners::{OwnerUpdate, Side};
use ipam::{Assigned, Attrs, FamilyAssignment};
use ipam_lab::go_until;

const V4_BLOCK: &str = "10.0.0.0/30";
const V6_BLOCK: &str = "fd00::/126";

fn v6(n: usize) -> AutoAssign {
    AutoAssign::new("a", Use::Workload).v6(n)
}

/// Returns a request for an address of each family under the handle `h`.
fn both() -> AutoAssign {
    v6(1).v4(1).handle("h").all_or_nothing()
}

/// Creates a lab with one block of each family, whose IPv6 addresses are all allocated. An IPv4
/// address is in its cooldown of a minute.
fn without_v6() -> Lab {
    let lab = Lab::new(&["10.0.0.0/30@30", "fd00::/126@126"], &["a"]);
    lab.config(|c| c.cooldown_seconds = 60);
    let first = lab.ips(&want("a", 1))[0];
    lab.release(first);
    assert_eq!(lab.ips(&v6(4)).len(), 4);
    lab
}

fn count(got: &Option<FamilyAssignment>) -> usize {
    got.as_ref().map_or(0, |got| got.ips.len())
}

fn has_both(got: Result<Assigned, Error>) -> bool {
    got.is_ok_and(|got| (count(&got.v4), count(&got.v6)) == (1, 1))
}

#[test]
fn keeps_no_address_if_the_other_family_has_no_pool() {
    for pool in ["10.0.0.0/24", V6] {
        let lab = Lab::new(&[pool], &["a"]);
        assert!(matches!(lab.assign(&both()), Err(Error::Pool(_))), "{pool}");
        let blocks = lab.store.rows::<BlockKind>();
        assert!(blocks.iter().all(|block| block.value.is_empty()), "{pool}");
        assert_eq!(lab.count("h"), None, "{pool}");
        lab.assert_clean();
    }
}

#[test]
fn addresses_that_were_not_used_are_free_at_once_and_in_their_old_order() {
    for (n4, n6) in [(1, 1), (3, 1), (3, 5)] {
        let lab = without_v6();
        let before = lab.block(V4_BLOCK).expect("found");
        let got = lab.assign(&both().v4(n4).v6(n6)).expect("no error");
        assert_eq!((count(&got.v4), count(&got.v6)), (0, 0));
        let [v4, v6] = [got.v4, got.v6].map(|got| got.expect("requested"));
        assert_eq!(
            v4.shortfall(Family::V4),
            Some(format!(
                "Assigned 0 out of {n4} requested IPv4 addresses; assigned addresses freed again \
                 because IPv6 addresses are missing: No IPs available in pools: [fd00::/126]"
            ))
        );
        assert!(v6.shortfall(Family::V6).is_some() && v6.stopped.is_none());
        let mut after = lab.block(V4_BLOCK).expect("found");
        assert_eq!(after.seq, before.seq + 2, "an assignment and a release");
        after.seq = before.seq;
        assert_eq!(after, before);
        assert_eq!(lab.count("h"), None);
        lab.assert_clean();
        // The address that was released earlier is still in its cooldown.
        assert_eq!(lab.ips(&want("a", 4)).len(), 3);
        let first = ip("10.0.0.0");
        let block = lab.block(V4_BLOCK).expect("found");
        let cooling = block.attributes_of(first).map(drop);
        assert_eq!(cooling, Err(BlockError::InCooldown(first)));
    }
}

#[test]
fn the_shortfall_of_each_family_names_the_family_that_is_missing() {
    let shortfalls = |lab: &Lab, request: &AutoAssign| {
        let got = lab.assign(request).expect("no error");
        [
            got.v4.and_then(|v4| v4.shortfall(Family::V4)),
            got.v6.and_then(|v6| v6.shortfall(Family::V6)),
        ]
    };
    let lab = Lab::new(&["10.0.0.0/30@30", "fd00::/126@126"], &["a"]);
    let [v4, v6] = shortfalls(&lab, &both().v6(5));
    assert_eq!(
        v4.expect("freed"),
        "Assigned 0 out of 1 requested IPv4 addresses; assigned addresses freed again because \
         IPv6 addresses are missing: No IPs available in pools: [fd00::/126]"
    );
    assert_eq!(
        v6.expect("missing"),
        "Assigned 0 out of 5 requested IPv6 addresses; No IPs available in pools: [fd00::/126]; \
         assigned addresses freed again because others are missing: 4"
    );

    let [v4, v6] = shortfalls(&lab, &both().v4(5));
    assert_eq!(
        v4.expect("missing"),
        "Assigned 0 out of 5 requested IPv4 addresses; No IPs available in pools: [10.0.0.0/30]; \
         assigned addresses freed again because others are missing: 4"
    );
    assert_eq!(v6, None);
}

#[test]
fn keeps_all_addresses_if_the_families_need_different_numbers() {
    let lab = Lab::new(&["10.0.0.0/30@30", "fd00::/126@126"], &["a"]);
    let got = lab.assign(&both().v4(2)).expect("no error");
    assert_eq!((count(&got.v4), count(&got.v6)), (2, 1));
    assert_eq!(lab.count("h"), Some(3));
    lab.assert_clean();
}

#[test]
fn takes_no_ipv6_address_if_ipv4_addresses_are_missing() {
    let lab = Lab::new(&["10.0.0.0/30@30", "fd00::/126@126"], &["a"]);
    let got = lab.assign(&both().v4(5)).expect("no error");
    assert_eq!((count(&got.v4), got.v6), (0, None));
    assert_eq!((lab.block(V6_BLOCK), lab.count("h")), (None, None));
    assert_eq!(lab.ips(&want("a", 4)).len(), 4);
    lab.assert_clean();
}

#[test]
fn addresses_that_the_handle_already_has_stay_allocated() {
    let lab = without_v6();
    let held = lab.ips(&want("a", 1).handle("h"));
    assert!(!has_both(lab.assign(&both())));
    assert_eq!(block_on(lab.ipam.ips_by_handle("h")), Ok(Some(held)));
    assert_eq!(lab.count("h"), Some(1));
    lab.assert_clean();
    // A concurrent call at the limit would share the addresses of this call.
    let refused = lab.assign(&both().max_per_handle(1));
    assert!(matches!(refused, Err(Error::InvalidArgument(_))));
}

/// With a cooldown for unused addresses, each call would take the address of one family, and start a
/// new cooldown, before that of the other family is over.
#[test]
fn a_pod_gets_the_last_addresses_although_their_cooldowns_end_at_different_times() {
    let lab = Lab::new(&["10.0.0.0/32@32", "fd00::/128@128"], &["a"]);
    lab.config(|c| c.cooldown_seconds = 2);
    assert!(has_both(lab.assign(&both())));
    lab.release(ip("10.0.0.0"));
    lab.wait(1);
    lab.release(ip("fd00::"));
    let mut calls = 1..=60;
    let last = calls.find(|_| {
        lab.wait(1);
        let done = has_both(lab.assign(&both()));
        if !done {
            // The kubelet also ends the failed sandbox.
            let released = block_on(lab.ipam.release_by_handle(&HandleId::new("h")));
            assert!(released.is_ok() || matches!(released, Err(Error::HandleNotFound(_))));
        }
        done
    });
    assert_eq!(last, Some(3), "the call after both cooldowns");
    lab.assert_clean();
}

/// Runs a request up to the assignment of the IPv4 address, then `meanwhile`, then the rest.
fn interrupted(lab: &Lab, meanwhile: impl FnOnce(IpAddr)) -> Assigned {
    let request = both();
    let assigned = || {
        let block = lab.block(V4_BLOCK).expect("found");
        block.by_handle(&HandleId::new("h"))
    };
    let mut call = pin!(lab.ipam.auto_assign(&request));
    go_until(&mut call, || !assigned().is_empty());
    meanwhile(assigned()[0]);
    block_on(call).expect("no error")
}

#[test]
fn an_address_that_another_client_has_released_or_taken_over_is_not_freed() {
    let lab = without_v6();
    lab.config(|c| c.cooldown_seconds = 0);
    let other = lab.client();
    let got = interrupted(&lab, |ip| {
        block_on(other.release_by_handle(&HandleId::new("h"))).expect("released");
        let again = AssignIp::new(ip, "a").handle("h");
        assert_eq!(block_on(other.assign_ip(&again)), Ok(None));
    });
    assert_eq!(
        count(&got.v4),
        0,
        "the new allocation is not that of the call"
    );
    assert_eq!(lab.count("h"), Some(1));
    lab.assert_clean();

    let lab = without_v6();
    let other = lab.client();
    let attrs: Attrs = [("pod".into(), "p".into())].into();
    let got = interrupted(&lab, |ip| {
        let active = Side {
            set: Some(attrs.clone()),
            ..Side::default()
        };
        let alternate = Side::default();
        let update = OwnerUpdate { active, alternate };
        block_on(other.set_owner_attributes(ip, "h", &update)).expect("changed");
    });
    let v4 = got.v4.expect("requested");
    let entry = block_on(lab.ipam.assignment_attributes(v4.ips[0].addr()));
    assert_eq!(entry.expect("allocated").active, attrs);
    assert_eq!(
        v4.messages,
        ["assigned addresses were not freed again: the attributes of the allocation have changed"]
    );
    assert_eq!(lab.count("h"), Some(1));
    lab.assert_clean();
}

#[test]
fn addresses_that_may_still_be_allocated_are_part_of_the_result() {
    let name = |block| row_name::<BlockKind>(&cidr(block));
    for (error, ips, unknown) in [
        (StoreError::Invalid("no".into()), 1, 0),
        (StoreError::Unavailable("cut".into()), 0, 1),
    ] {
        let lab = without_v6();
        let got = interrupted(&lab, |_| lab.faulty.fail(name(V4_BLOCK), Some(error)));
        let v4 = got.v4.expect("requested");
        assert_eq!((v4.ips.len(), v4.unknown.len()), (ips, unknown));
        assert!(v4.messages[0].contains("not freed again"), "{v4:?}");
        lab.faulty.fail(name(V4_BLOCK), None);
        let released = block_on(lab.ipam.release_by_handle(&HandleId::new("h")));
        assert_eq!(released.expect("found").ips.len(), 1);
        lab.assert_clean();
    }
    // The configuration, without which nothing is released, can no longer be read.
    let lab = without_v6();
    let got = interrupted(&lab, |_| {
        let error = StoreError::Unavailable("cut".into());
        lab.faulty.fail_reading(row_name::<ConfigKind>(&()), error);
    });
    let [v4, v6] = [got.v4, got.v6].map(|got| got.expect("requested"));
    assert_eq!((v4.ips.len(), v6.ips.len()), (1, 0));
    let kept = |got: &FamilyAssignment| got.messages.iter().any(|m| m.contains("not freed again"));
    assert_eq!((kept(&v4), kept(&v6)), (true, false));
    // The IPv6 address may have been assigned, so the handle keeps its count.
    let lab = without_v6();
    lab.release(ip("fd00::"));
    lab.wait(61);
    lab.faulty.lose_answer(name(V6_BLOCK));
    let got = lab.assign(&both()).expect("an address may be allocated");
    let v6 = got.v6.as_ref().expect("requested");
    assert!(matches!(v6.stopped, Some(Error::UnknownOutcome(_))));
    let freed = got.v4.as_ref().and_then(|v4| v4.shortfall(Family::V4));
    let cause = "IPv6 addresses are missing: the outcome of a write is unknown";
    assert!(
        freed.as_ref().is_some_and(|text| text.contains(cause)),
        "{freed:?}"
    );
    assert_eq!(
        (count(&got.v4), &v6.unknown[..]),
        (0, &[net("fd00::/126")][..])
    );
    assert_eq!(lab.count("h"), Some(1));
    lab.assert_clean();
}
