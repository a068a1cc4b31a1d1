//! Invalid requests, failures of the store, and how they are reported.

use super::*;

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
