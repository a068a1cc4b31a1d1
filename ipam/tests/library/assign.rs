//! Automatic assignment, borrowing, limits, `ensure_block`, reservations, host reserves, explicit
//! addresses and reclaiming of blocks.

mod all_or_nothing;

mod boundaries;

mod reservations;

use futures::executor::block_on;
use ipam::mem::Verb;
use ipam::model::{Affinity, AffinityKind, AffinityState, BlockKind, PoolKind, ReservationKind};
use ipam::store::{Kind as _, StoreError};
use ipam::{AssignIp, AutoAssign, EnsureBlock, Error, Family, HandleId, HostReserve, Owner, Use};
use ipam_lab::faulty::row_name;
use ipam_lab::{Lab, all_in, cidr, ip, net, want, windows};
use ipnet::IpNet;

const V6: &str = "fd80:24e2:f998:72d6::/120";

#[test]
fn uses_the_same_block_until_its_pool_is_deleted() {
    let lab = Lab::new(&["10.0.0.0/24"], &["host-a", "host-b"]);
    let first = lab.ips(&want("host-a", 1))[0];
    let block = lab.block_of(first);
    assert_eq!(
        (block.affinity.as_deref(), block.claim_time.is_some()),
        (Some("host:host-a"), true)
    );
    assert_eq!(
        lab.rows(),
        [format!("host:host-a {} confirmed", block.cidr)]
    );
    let second = lab.ips(&want("host-a", 1))[0];
    assert!(block.cidr.ordinal(second).is_some() && second != first);
    assert_eq!(lab.rows().len(), 1);
    lab.store.take::<PoolKind>(&"10.0.0.0/24".into());
    lab.put::<PoolKind>("20.0.0.0/24".into(), ipam_lab::pool("20.0.0.0/24"));
    all_in(&lab.ips(&want("host-b", 1)), "20.0.0.0/24");
    all_in(&lab.ips(&want("host-a", 1)), "20.0.0.0/24");
    lab.assert_clean();
}

#[test]
fn returns_addresses_with_the_prefix_length_of_their_block() {
    for (v4, v6, m4, m6) in [
        (
            "192.168.1.0/24@32",
            "fd80:24e2:f998:72d6::/120@128",
            32,
            128,
        ),
        (
            "192.168.0.0/16@20",
            "fd80:24e2:f998:72d6::/110@116",
            20,
            116,
        ),
        (
            "192.168.1.0/24@26",
            "fd80:24e2:f998:72d6::/120@122",
            26,
            122,
        ),
    ] {
        let lab = Lab::new(&[v4, v6], &["a"]);
        let got = lab
            .assign(
                &AutoAssign::new("a", Use::Workload)
                    .v4(1)
                    .v6(1)
                    .pools(Family::V4, &[net(v4.split('@').next().expect("text"))]),
            )
            .expect("assigned");
        let g4 = got.v4.expect("requested");
        let g6 = got.v6.expect("requested");
        assert_eq!(
            (
                g4.ips[0].prefix_len(),
                g6.ips[0].prefix_len(),
                g4.requested,
                g4.messages.len()
            ),
            (m4, m6, 1, 0)
        );
    }
    let lab = Lab::new(&["10.0.0.0/30@30"], &["a"]);
    lab.reserve("r", &["10.0.0.0/31", "10.0.0.3"]);
    let got = lab.assign(&want("a", 64)).expect("assigned");
    assert_eq!(got.v4.expect("requested").ips, [net("10.0.0.2/30")]);
    assert!(
        got.v6.is_none(),
        "a family that was not requested has no result"
    );
}

#[test]
fn assigns_every_address_of_a_pool() {
    let lab = Lab::new(&["192.168.1.0/24", V6], &["a"]);
    let got = lab
        .assign(&AutoAssign::new("a", Use::Workload).v4(256).v6(256))
        .expect("assigned");
    for g in [got.v4.expect("requested"), got.v6.expect("requested")] {
        assert_eq!(
            (g.ips.len(), g.messages.len(), g.shortfall(Family::V4)),
            (256, 0, None)
        );
    }
    let small = Lab::new(
        &["192.168.1.0/24@30", "fd80:24e2:f998:72d6::/120@126"],
        &["a"],
    );
    let got = small
        .assign(
            &AutoAssign::new("a", Use::Workload)
                .v4(256)
                .v6(256)
                .max_blocks(256),
        )
        .expect("assigned");
    assert_eq!(
        (got.v4.map(|g| g.ips.len()), got.v6.map(|g| g.ips.len())),
        (Some(256), Some(256))
    );
    for (v6, pool) in [(false, "192.168.1.0/24"), (true, V6)] {
        let lab = Lab::new(&["192.168.1.0/24", V6], &["a"]);
        let (n4, n6) = if v6 { (0, 257) } else { (257, 0) };
        let got = lab
            .assign(&AutoAssign::new("a", Use::Workload).v4(n4).v6(n6))
            .expect("no error");
        let g = if v6 { got.v6 } else { got.v4 }.expect("requested");
        assert_eq!((g.ips.len(), g.requested, g.stopped), (256, 257, None));
        assert!(
            g.messages.len() == 1 && g.messages[0].contains(pool),
            "{:?}",
            g.messages
        );
        lab.assert_clean();
    }
}

#[test]
fn invalid_requests_are_refused_before_a_block_is_claimed() {
    let lab = Lab::new(&["10.0.0.0/24"], &["a"]);
    let refused = |args: AutoAssign| lab.assign(&args).expect_err("refused");
    assert!(matches!(
        refused(want("a", 1).pools(Family::V4, &[net(V6)])),
        Error::Pool(_)
    ));
    assert!(matches!(
        refused(
            AutoAssign::new("a", Use::Workload)
                .v6(1)
                .pools(Family::V6, &[net("fe80::/120"), net("10.0.0.0/24")])
        ),
        Error::Pool(_)
    ));
    assert_eq!(
        refused(want("nobody", 1)),
        Error::NodeNotFound("nobody".into())
    );
    assert!(matches!(
        refused(AutoAssign::new("a", Use::Workload).v6(1)),
        Error::Pool(_)
    ));
    // Host names and handles that cannot be stored.
    for host in ["", "a b", &"h".repeat(254)] {
        assert!(
            matches!(refused(want(host, 1)), Error::Name(e) if e.argument == "host"),
            "{host:?}"
        );
    }
    for handle in [
        "",
        "with/slash",
        "with_underscore",
        "with\rreturn",
        "with space",
        ".dot",
        "a.-b",
        "net-.c",
        &"k".repeat(254),
    ] {
        assert!(
            matches!(refused(want("a", 1).handle(handle)),
                Error::Name(e) if e.argument == "handle"),
            "{handle:?}"
        );
    }
    assert!(
        matches!(refused(want("a", 0)), Error::InvalidArgument(_))
            && matches!(refused(want("a", 65_537)), Error::InvalidArgument(_))
    );
    assert!(lab.store.only_read() && lab.blocks().is_empty());
    assert_eq!(
        lab.ips(&want("a", 1).handle("Upper.Case")).len(),
        1,
        "upper case is allowed"
    );
}

#[test]
fn returns_the_ipv4_addresses_if_ipv6_fails() {
    let lab = Lab::new(&["10.0.0.0/24"], &["a"]);
    // The IPv4 address is allocated, so the result is returned with the IPv6 error.
    let got = lab
        .assign(&AutoAssign::new("a", Use::Workload).v4(1).v6(1))
        .expect("IPv4 is assigned");
    assert_eq!(got.v4.map(|g| (g.ips.len(), g.stopped)), Some((1, None)));
    assert!(
        got.v6
            .is_some_and(|g| g.ips.is_empty() && matches!(g.stopped, Some(Error::Pool(_))))
    );
    let lab = Lab::new(&[V6], &["a"]);
    assert!(
        lab.assign(&AutoAssign::new("a", Use::Workload).v4(1).v6(1))
            .is_err(),
        "IPv6 is not attempted"
    );
    assert!(lab.blocks().is_empty());
}

#[test]
fn assigns_a_released_address_again_only_after_the_others() {
    let lab = Lab::new(&["10.0.0.0/24@30"], &["wrap-node"]);
    let mut seen = Vec::new();
    for _ in 0..5 {
        let got = lab.ips(&want("wrap-node", 1))[0];
        seen.push(got);
        lab.release(got);
    }
    let mut four = seen[..4].to_vec();
    four.sort();
    four.dedup();
    assert_eq!((four.len(), seen[4]), (4, seen[0]));
    assert_eq!(lab.blocks().len(), 1);
    let got = lab.ips(&want("wrap-node", 13));
    all_in(&got, "10.0.0.0/24");
    assert!(got.len() == 13 && lab.blocks().len() >= 4);
    lab.assert_clean();
}

#[test]
fn distinguishes_long_host_names_with_the_same_beginning() {
    let hosts = [
        format!("{}a", "h".repeat(251)),
        format!("{}b", "h".repeat(251)),
    ];
    let lab = Lab::new(
        &["10.0.0.0/24", "fe80:ba:ad:beef::/120"],
        &[&hosts[0], &hosts[1]],
    );
    for h in &hosts {
        let got = lab
            .assign(&AutoAssign::new(h, Use::Workload).v4(1).v6(1))
            .expect("assigned");
        assert_eq!(
            (got.v4.map(|g| g.ips.len()), got.v6.map(|g| g.ips.len())),
            (Some(1), Some(1))
        );
    }
    for h in &hosts {
        let six: Vec<String> = lab
            .rows()
            .into_iter()
            .filter(|r| r.starts_with(&format!("host:{h} fe80")))
            .collect();
        assert_eq!(six.len(), 1);
    }
}

#[test]
fn strict_affinity_and_disabled_block_creation_limit_a_request() {
    let lab = Lab::new(&["192.168.1.0/26", "192.168.1.64/26"], &["a"]);
    lab.strict(true);
    let got = lab
        .assign(&want("a", 256).pools(Family::V4, &[net("192.168.1.0/26")]))
        .expect("no error")
        .v4
        .expect("requested");
    assert_eq!(
        (got.ips.len(), got.stopped, got.messages),
        (
            64,
            None,
            vec!["No more free affine blocks and strict affinity enabled".to_owned()]
        )
    );
    let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
    lab.strict(true);
    lab.ips(&want("a", 2));
    lab.config(|c| c.auto_allocate_blocks = false);
    let got = lab
        .assign(&want("a", 3))
        .expect("a partial result")
        .v4
        .expect("requested");
    assert_eq!(
        (got.ips.len(), got.stopped),
        (2, Some(Error::AutoAllocateDisabled))
    );
    assert_eq!(lab.assign(&want("a", 1)), Err(Error::AutoAllocateDisabled));
    assert_eq!(lab.blocks().len(), 1);
}

#[test]
fn reports_failed_writes_and_retries_conflicts() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a"]);
    lab.ips(&want("a", 1));
    let name = row_name::<BlockKind>(&cidr("10.0.0.0/26"));
    for (error, check) in [
        (
            StoreError::Conflict,
            (|e| e == Error::TooManyRetries) as fn(Error) -> bool,
        ),
        (StoreError::Invalid("no".into()), |e| {
            matches!(e, Error::Store(_))
        }),
    ] {
        lab.faulty.fail(name.clone(), Some(error.clone()));
        let reads = || {
            lab.store
                .requests()
                .get(&(Verb::Get, "IPAMBlock"))
                .copied()
                .unwrap_or(0)
        };
        let before = reads();
        assert!(lab.assign(&want("a", 1).handle("h")).is_err_and(check));
        assert_eq!(lab.count("h"), None, "the count is reverted");
        let attempts = if error == StoreError::Conflict {
            100..=101
        } else {
            0..=1
        };
        assert!(
            attempts.contains(&(reads() - before)),
            "{} attempts after {error}",
            reads() - before
        );
        lab.faulty.fail(name.clone(), None);
    }
    // Without a response, the handle keeps its count, and the addresses are reported as unknown.
    lab.faulty
        .fail(name.clone(), Some(StoreError::Unavailable("cut".into())));
    let got = lab
        .assign(&want("a", 1).handle("h"))
        .expect("no error")
        .v4
        .expect("requested");
    assert!(
        got.ips.is_empty()
            && got.unknown.len() == 1
            && matches!(got.stopped, Some(Error::UnknownOutcome(_)))
    );
    assert_eq!(lab.count("h"), Some(1));
    lab.faulty.fail(name, None);
    // One write conflict.
    let before = lab.block("10.0.0.0/26").expect("found");
    lab.faulty.race_write(cidr("10.0.0.0/26"));
    assert_eq!(lab.ips(&want("a", 1).handle("g")).len(), 1);
    assert_eq!(
        lab.block("10.0.0.0/26").expect("found").seq,
        before.seq + 2,
        "one conflicting and one successful write"
    );
    assert_eq!(lab.count("g"), Some(1));
}

#[test]
fn assigns_addresses_although_affinities_and_blocks_disagree() {
    let row = |lab: &Lab, state| {
        lab.put::<AffinityKind>(
            (Owner::Host("a".into()), cidr("10.0.0.0/26")),
            Affinity {
                state,
                indexed: true,
            },
        )
    };
    // The affinity exists and its block does not, for example after an interrupted claim.
    for state in [
        AffinityState::Confirmed,
        AffinityState::Pending,
        AffinityState::PendingDeletion,
    ] {
        let lab = Lab::new(&["10.0.0.0/24"], &["a"]);
        row(&lab, state);
        all_in(&lab.ips(&want("a", 1)), "10.0.0.0/26");
        assert_eq!(lab.rows(), ["host:a 10.0.0.0/26 confirmed"]);
        lab.assert_clean();
    }
    // The empty state of old affinities counts as confirmed.
    let lab = Lab::new(&["10.0.0.0/26"], &["a"]);
    lab.ips(&want("a", 1));
    row(&lab, AffinityState::Old);
    lab.ips(&want("a", 1));
    assert_eq!(lab.rows(), ["host:a 10.0.0.0/26 old"]);
    // A pending affinity whose block the host already owns: rewritten once, then confirmed.
    row(&lab, AffinityState::Pending);
    let seq = lab.block("10.0.0.0/26").expect("found").seq;
    lab.ips(&want("a", 1));
    assert_eq!(
        (lab.rows(), lab.block("10.0.0.0/26").map(|b| b.seq)),
        (
            vec!["host:a 10.0.0.0/26 confirmed".to_owned()],
            Some(seq + 2)
        )
    );
    // The block belongs to another host.
    let lab = Lab::new(&["10.0.0.0/25"], &["a", "b"]);
    lab.strict(true);
    let theirs = lab.block_of(lab.ips(&want("b", 1))[0]).cidr;
    lab.put::<AffinityKind>(
        (Owner::Host("a".into()), theirs),
        Affinity {
            state: AffinityState::Confirmed,
            indexed: true,
        },
    );
    let ours = lab.block_of(lab.ips(&want("a", 1))[0]).cidr;
    assert_ne!(ours, theirs);
    lab.assert_clean();
}

#[test]
fn load_balancer_blocks_have_a_virtual_owner_and_need_no_node() {
    let lab = Lab::new(&["10.0.0.0/26"], &[]);
    lab.change_pool("10.0.0.0/26", |p| {
        p.allowed_uses = vec!["LoadBalancer".into()]
    });
    lab.ips(&AutoAssign::new("load-balancer", Use::LoadBalancer).v4(1));
    assert_eq!(lab.rows(), ["virtual:load-balancer 10.0.0.0/26 confirmed"]);
    let lab = Lab::new(&["10.0.0.0/26"], &[]);
    lab.change_pool("10.0.0.0/26", |p| {
        p.allowed_uses = vec!["LoadBalancer".into()]
    });
    block_on(lab.ipam.assign_ip(
        &AssignIp::new(ip("10.0.0.5"), "load-balancer").intended_use(Use::LoadBalancer),
    ))
    .expect("assigned");
    assert_eq!(
        lab.blocks(),
        [("10.0.0.0/26".to_owned(), "virtual:load-balancer".to_owned())]
    );
}

#[test]
fn does_not_assign_reserved_addresses_automatically() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a"]);
    assert_eq!(lab.ips(&want("a", 64).handle("h")).len(), 64);
    let lab = Lab::new(&["10.0.0.0/26"], &["a"]);
    lab.reserve("r1", &["10.0.0.1/32", "10.0.0.32/30"]);
    lab.reserve("r2", &["11.0.0.0/30", "10.0.0.17/32"]);
    let got = lab.ips(&want("a", 64));
    assert_eq!(got.len(), 58);
    for text in ["10.0.0.1", "10.0.0.17", "10.0.0.32", "10.0.0.35"] {
        assert!(!got.contains(&ip(text)), "{text}");
    }
    block_on(lab.ipam.assign_ip(&AssignIp::new(ip("10.0.0.17"), "a"))).expect("still allowed");
    // An allocated address that is reserved later stays allocated; once released, it is not
    // assigned again.
    lab.reserve("r3", &["10.0.0.5"]);
    assert!(
        lab.block_of(ip("10.0.0.5"))
            .in_use()
            .contains(&ip("10.0.0.5"))
    );
    lab.release(ip("10.0.0.5"));
    assert!(lab.ips(&want("a", 1)).is_empty());
    // A fully reserved block is neither created nor borrowed from.
    let lab = Lab::new(&["10.0.0.0/25"], &["a", "b"]);
    lab.reserve("r", &["10.0.0.0/26"]);
    assert_eq!(lab.ips(&want("a", 128)).len(), 64);
    assert_eq!(lab.blocks().len(), 1);
}

#[test]
fn utilization_lists_every_pool_and_failed_reads_are_returned() {
    let lab = Lab::new(&["10.0.0.0/26", "10.0.1.0/26", "10.0.2.0/26", V6], &["a"]);
    lab.change_pool("10.0.1.0/26", |p| p.disabled = true);
    lab.change_pool("10.0.2.0/26", |p| p.deleting = true);
    let names = |lab: &Lab| {
        block_on(lab.ipam.utilization(&[]))
            .map(|u| u.into_iter().filter_map(|p| p.name).collect::<Vec<_>>())
    };
    assert_eq!(
        names(&lab),
        Ok(["10.0.0.0/26", "10.0.1.0/26", "10.0.2.0/26", V6]
            .map(String::from)
            .to_vec()),
        "disabled pools, pools that are being deleted, and both families"
    );
    lab.faulty.fail_reading(
        ReservationKind::NAME.into(),
        StoreError::Invalid("no".into()),
    );
    let failed = Error::Store(StoreError::Invalid("no".into()));
    assert_eq!(lab.assign(&want("a", 1)), Err(failed.clone()));
    assert_eq!(
        block_on(
            lab.ipam
                .ensure_block(&EnsureBlock::new("a").family(Family::V4, windows()))
        ),
        Err(failed)
    );
    assert_eq!(names(&lab), Err(StoreError::Invalid("no".into())));
    assert!(lab.blocks().is_empty() && lab.store.only_read());
}

#[test]
fn host_reservations_apply_to_new_blocks() {
    let lab = Lab::new(&["192.168.1.0/24", V6], &["w"]);
    lab.strict(true);
    let both = |n4, n6| {
        AutoAssign::new("w", Use::Workload)
            .v4(n4)
            .v6(n6)
            .reserve(Family::V4, windows())
            .reserve(Family::V6, windows())
    };
    let got = lab.assign(&both(256, 256)).expect("no error");
    for g in [got.v4.expect("requested"), got.v6.expect("requested")] {
        assert_eq!((g.ips.len(), g.messages.len()), (240, 1));
    }
    let lab = Lab::new(&["100.0.0.0/24", "200.0.0.0/24"], &["w"]);
    let request = |p: &str, n| {
        lab.ips(
            &want("w", n)
                .reserve(Family::V4, windows())
                .pools(Family::V4, &[net(p)]),
        )
    };
    let one = request("100.0.0.0/24", 1)[0];
    let two = request("200.0.0.0/24", 1)[0];
    assert!(
        lab.block_of(one)
            .attributes
            .iter()
            .any(|a| a.handle.as_deref() == Some("windows-reserved-ipam-handle")),
        "the reserved addresses belong to the handle of the reservation"
    );
    assert_eq!(
        (
            lab.block_of(request("100.0.0.0/24", 1)[0]).cidr,
            lab.block_of(request("200.0.0.0/24", 1)[0]).cidr
        ),
        (lab.block_of(one).cidr, lab.block_of(two).cidr)
    );
    lab.strict(true);
    all_in(&request("200.0.0.0/24", 238), "200.0.0.0/24");
    assert!(request("200.0.0.0/24", 1).is_empty());
    // An existing block is used unchanged.
    let lab = Lab::new(&["10.0.0.0/26"], &["w"]);
    lab.ips(&want("w", 1));
    assert_eq!(
        lab.ips(&want("w", 63).reserve(Family::V4, windows())).len(),
        63
    );
    // An explicit address creates its block with the addresses that the host reserves.
    let lab = Lab::new(&["10.0.0.0/24@29"], &[]);
    let assign = |text: &str| {
        block_on(
            lab.ipam
                .assign_ip(&AssignIp::new(ip(text), "w").reserve(windows())),
        )
        .map(drop)
    };
    assert_eq!(assign("10.0.0.5"), Ok(()));
    let block = lab.block("10.0.0.0/29").expect("created");
    assert_eq!(
        block
            .allocations
            .iter()
            .map(Option::is_some)
            .collect::<Vec<_>>(),
        [true, true, true, false, false, true, false, true]
    );
    assert_eq!(
        assign("10.0.0.1"),
        Err(Error::AlreadyAssigned(ip("10.0.0.1")))
    );
}

#[test]
fn ensures_a_block_in_the_requested_pools() {
    let lab = Lab::new(
        &[
            "10.0.0.0/24",
            "20.0.0.0/24",
            "30.0.0.0/24",
            "fe80::/112",
            "90.0.0.0/24@31",
        ],
        &["w"],
    );
    lab.change_pool("30.0.0.0/24", |p| p.disabled = true);
    let ensure = |pools: &[&str]| {
        let pools: Vec<IpNet> = pools.iter().map(|p| net(p)).collect();
        block_on(
            lab.ipam.ensure_block(
                &EnsureBlock::new("w")
                    .family(Family::V4, windows())
                    .pools(Family::V4, &pools),
            ),
        )
    };
    for (pools, named) in [
        (&["10.0.0.0/24", "30.0.0.0/24"][..], "30.0.0.0/24"),
        (&["fe80::/112"], "fe80::/112"),
        (&["90.0.0.0/24", "10.0.0.0/24"], "90.0.0.0/24"),
        (&["10.0.0.0/24", "40.0.0.0/24"], "40.0.0.0/24"),
    ] {
        assert!(
            ensure(pools).is_err_and(|e| e.to_string().contains(named)),
            "{pools:?}"
        );
    }
    assert!(lab.blocks().is_empty());
    let first = ensure(&["10.0.0.0/24", "20.0.0.0/24"]).expect("ensured");
    let block = first.v4.expect("IPv4");
    assert!(net("10.0.0.0/24").contains(&block.net()));
    assert_eq!(ensure(&["10.0.0.0/24", "20.0.0.0/24"]), Ok(first));
    assert_eq!(ensure(&[]), Ok(first));
    // The blocks of the first pool are too small for the reservation of the host.
    let small = Lab::new(&["10.0.0.0/24@31", "20.0.0.0/24"], &["a"]);
    let request = EnsureBlock::new("a").family(Family::V4, windows());
    let ensured = block_on(small.ipam.ensure_block(&request)).expect("ensured");
    let block = ensured.v4.expect("IPv4").net();
    assert!(net("20.0.0.0/24").contains(&block));
    let six = block_on(
        lab.ipam.ensure_block(
            &EnsureBlock::new("w")
                .family(Family::V6, windows())
                .pools(Family::V4, &[net("10.0.0.0/24")])
                .pools(Family::V6, &[net("fe80::/112")]),
        ),
    )
    .expect("ensured");
    assert!(
        six.v4.is_none() && six.v6.is_some_and(|b| net("fe80::/112").contains(&b.net())),
        "each family has its own list of pools"
    );
}

#[test]
fn describes_a_shortfall_in_one_line() {
    let got = |have: usize, requested, messages: &[&str], reserved_by: Option<&str>| {
        let mut g = ipam::FamilyAssignment {
            ips: vec![net("10.0.0.1/26"); have],
            requested,
            reserved_by: reserved_by.map(Into::into),
            ..ipam::FamilyAssignment::default()
        };
        g.messages = messages.iter().map(|m| (*m).to_owned()).collect();
        g.shortfall(Family::V4)
    };
    assert_eq!(
        (got(1, 1, &[], None), got(256, 256, &[], None)),
        (None, None)
    );
    assert_eq!(
        got(0, 1, &["strict"], None).as_deref(),
        Some("Assigned 0 out of 1 requested IPv4 addresses; strict")
    );
    assert_eq!(
        got(0, 1, &["limit of 20"], None).as_deref(),
        Some("Assigned 0 out of 1 requested IPv4 addresses; limit of 20")
    );
    assert_eq!(
        got(
            0,
            1,
            &["No IPs available in pools: [192.168.0.0/24 192.168.1.0/24]"],
            None
        )
        .as_deref(),
        Some(
            "Assigned 0 out of 1 requested IPv4 addresses; No IPs available in pools: \
             [192.168.0.0/24 192.168.1.0/24]"
        )
    );
    assert_eq!(
        got(0, 1, &[], Some("w")).as_deref(),
        Some("Assigned 0 out of 1 requested IPv4 addresses; HostReservedAttr: w")
    );
    assert_eq!(
        got(0, 1, &["limit", "exhausted"], Some("w")).as_deref(),
        Some("Assigned 0 out of 1 requested IPv4 addresses; limit; exhausted; HostReservedAttr: w")
    );
    let lab = Lab::new(&["10.0.0.0/26", "10.0.1.0/26"], &["a"]);
    let messages = lab
        .assign(&want("a", 200))
        .expect("no error")
        .v4
        .expect("requested")
        .messages;
    assert_eq!(
        messages,
        ["No IPs available in pools: [10.0.0.0/26 10.0.1.0/26]"],
        "one message"
    );
}

#[test]
fn borrows_addresses_from_other_hosts_unless_affinity_is_strict() {
    let lab = Lab::new(&["10.0.0.0/28@28"], &["host1:foo=bar", "host2:foo=bar"]);
    lab.change_pool("10.0.0.0/28", |p| p.node_selector = "foo=='bar'".into());
    let both = |h1: &str, h2: &str| {
        (
            lab.ips(&want("host1", 1).handle(h1)).len(),
            lab.ips(&want("host2", 1).handle(h2)).len(),
        )
    };
    assert_eq!(both("handle-1", "handle-2"), (1, 1));
    let rows = lab.rows();
    lab.strict(true);
    assert_eq!(both("handle-3", "handle-4"), (1, 0));
    lab.strict(false);
    assert_eq!(both("handle-5", "handle-6"), (1, 1));
    assert_eq!((lab.rows(), lab.blocks().len()), (rows, 1));
    for h in ["handle-2", "handle-1"] {
        assert_eq!(
            block_on(lab.ipam.release_by_handle(&HandleId::new(h))).map(|done| done.ips.len()),
            Ok(1),
            "a borrowed address is released like any other"
        );
    }
    lab.assert_clean();
    let lab = Lab::new(&["10.0.0.0/25"], &["a", "b"]);
    lab.ips(&want("a", 1));
    lab.ips(&want("b", 1));
    let got = lab.ips(&want("a", 64));
    let own = lab
        .blocks()
        .iter()
        .find(|(_, o)| o == "host:a")
        .map(|(c, _)| net(c))
        .expect("found");
    assert_eq!(
        (got.len(), got.iter().filter(|i| own.contains(*i)).count()),
        (64, 63)
    );
    lab.assert_clean();
}

#[test]
fn a_node_that_no_pool_selects_gets_no_address() {
    let lab = Lab::new(&["10.0.0.0/30@30"], &["host1:foo=bar", "host2"]);
    lab.change_pool("10.0.0.0/30", |p| p.node_selector = "foo=='bar'".into());
    assert_eq!(lab.ips(&want("host1", 3)).len(), 3);
    lab.node("host1");
    lab.node("host2:foo=bar");
    assert!(
        lab.assign(&want("host1", 1))
            .is_err_and(|e| e.to_string().contains("host1"))
    );
    assert_eq!(lab.ips(&want("host2", 1)).len(), 1);
    assert_eq!(
        lab.blocks(),
        [("10.0.0.0/30".to_owned(), "host:host1".to_owned())]
    );
}
