//! Edge cases of automatic assignment.

use super::*;
use ipam::{EnsureBlock, EnsuredBlocks, Use};

#[test]
fn borrowing_skips_reserved_addresses_and_creates_no_block() {
    let lab = Lab::new(&["10.0.0.0/28@30"], &["a", "b"]);
    assert_eq!(lab.ips(&want("a", 12)).len(), 12);
    let blocks = lab.blocks();
    let all = ["10.0.0.0/30", "10.0.0.4/30", "10.0.0.8/30", "10.0.0.12/30"];
    let missing = all
        .iter()
        .find(|cidr| blocks.iter().all(|(block, _)| block != *cidr))
        .expect("one of four");
    // One block is full, one has a free address, one has a free address but is reserved, and one is
    // reserved and does not exist.
    lab.reserve("r", &[missing, &blocks[1].0]);
    let room = net(&blocks[0].0).network();
    let reserved = net(&blocks[1].0).network();
    lab.release(room);
    lab.release(reserved);
    assert_eq!(lab.ips(&want("b", 2)), [room]);
    assert_eq!(lab.blocks(), blocks);
}

#[test]
fn skips_a_pool_with_an_invalid_cidr() {
    let lab = Lab::new(&["10.0.0.0/24", "10.0.1.0/24"], &["a"]);
    lab.change_pool("10.0.0.0/24", |pool| pool.cidr = Err("rubbish".into()));
    let got = lab.ips(&want("a", 300));
    assert_eq!(got.len(), 256);
    all_in(&got, "10.0.1.0/24");
    lab.change_pool("10.0.1.0/24", |pool| pool.cidr = Err("rubbish".into()));
    assert!(matches!(lab.assign(&want("a", 1)), Err(Error::Pool(_))));
}

#[test]
fn reports_a_shortfall_if_host_reservations_leave_too_few_addresses() {
    let strict = "No more free affine blocks and strict affinity enabled";
    for (n4, n6, messages) in [
        (257, 0, vec![strict]),
        (0, 257, vec![strict]),
        (240, 0, vec![]),
        (241, 0, vec![strict]),
    ] {
        let lab = Lab::new(&["192.168.1.0/24", V6], &["w"]);
        lab.strict(true);
        let args = AutoAssign::new("w", Use::Workload)
            .v4(n4)
            .v6(n6)
            .reserve(Family::V4, windows())
            .reserve(Family::V6, windows());
        let done = lab.assign(&args).expect("no error");
        let done = if n4 > 0 { done.v4 } else { done.v6 }.expect("requested");
        assert_eq!((done.ips.len(), done.stopped), (240, None), "{n4} {n6}");
        assert_eq!(done.messages, messages, "{n4} {n6}");
        assert_eq!(done.reserved_by, Some(windows().handle));
    }
}

#[test]
fn accepts_requests_for_up_to_65536_addresses_per_family() {
    let lab = Lab::new(&["10.0.0.0/30@30", "fd00::/126@126"], &["a"]);
    let got = lab
        .assign(&AutoAssign::new("a", Use::Workload).v4(65_536).v6(65_536))
        .expect("all free addresses");
    assert_eq!(
        [got.v4, got.v6].map(|got| got.map(|got| (got.ips.len(), got.requested))),
        [Some((4, 65_536)); 2]
    );
    for (n4, n6) in [(65_537, 0), (0, 65_537)] {
        let refused = lab.assign(&AutoAssign::new("a", Use::Workload).v4(n4).v6(n6));
        assert_eq!(
            refused,
            Err(Error::InvalidArgument("a count is above 65536".into()))
        );
    }
}

#[test]
fn reports_the_shortfall_of_a_family_without_pools() {
    let lab = Lab::new(&["10.0.0.0/24"], &["a"]);
    let got = lab
        .assign(&AutoAssign::new("a", Use::Workload).v4(1).v6(3))
        .expect("IPv4 is assigned")
        .v6
        .expect("requested");
    let reason = got.stopped.as_ref().expect("there is no pool");
    assert_eq!(
        got.shortfall(Family::V6),
        Some(format!(
            "Assigned 0 out of 3 requested IPv6 addresses; {reason}"
        ))
    );
}

#[test]
fn a_shortfall_gives_its_reason_once() {
    for (may_claim, reason) in [
        (true, Error::BlockLimit(1)),
        (false, Error::AutoAllocateDisabled),
    ] {
        let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
        lab.ips(&want("a", 1));
        lab.strict(true);
        lab.config(|config| config.auto_allocate_blocks = may_claim);
        let got = lab.assign(&want("a", 9).max_blocks(may_claim.into()));
        let got = got.expect("three are assigned").v4.expect("requested");
        let text = got.shortfall(Family::V4).expect("six are missing");
        assert_eq!(text.matches(&reason.to_string()).count(), 1, "{text}");
    }
}

#[test]
fn ensures_a_block_without_a_namespace() {
    let lab = Lab::new(&["10.0.0.0/26"], &["w"]);
    lab.change_pool("10.0.0.0/26", |pool| {
        pool.namespace_selector = "!has(team)".into()
    });
    let args = EnsureBlock::new("w").family(Family::V4, windows());
    assert_eq!(
        block_on(lab.ipam.ensure_block(&args)),
        Ok(EnsuredBlocks {
            v4: Some(cidr("10.0.0.0/26")),
            v6: None
        })
    );
    assert_eq!(lab.rows(), ["host:w 10.0.0.0/26 confirmed"]);
}
