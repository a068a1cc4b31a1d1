//! Clients that only release or do not collect cooled addresses, and releases of one exact
//! allocation.

use super::*;

#[test]
fn a_client_without_collection_never_frees_cooled_addresses() {
    let lab = Lab::new(&["10.0.0.0/26"], &["host-a"]);
    block_on(lab.ipam.set_config(&Config {
        cooldown_seconds: 60,
        ..Config::default()
    }))
    .expect("stored");
    let got = lab.ips(&want("host-a", 2));
    lab.release(got[0]);
    lab.wait(600);
    let careful = lab.ipam.collecting(false);
    let cooling = || {
        lab.block("10.0.0.0/26")
            .expect("found")
            .allocated()
            .filter(|(_, a)| a.released_at.is_some())
            .count()
    };
    let _ = block_on(careful.release_ips(&[Release::anything(got[1])])).expect("released");
    assert_eq!(cooling(), 2, "a release frees nothing");
    lab.wait(600);
    let config = block_on(careful.get_config()).expect("valid");
    assert_eq!(
        block_on(careful.collect_cold(&config, cidr("10.0.0.0/26"))),
        Ok(Collected::default())
    );
    let conditions = ReleaseConditions {
        must_be_empty: true,
        ..ReleaseConditions::default()
    };
    let released = block_on(careful.release_block_affinity(
        &host("host-a"),
        cidr("10.0.0.0/26"),
        conditions.clone(),
    ));
    assert_eq!(
        (released, cooling()),
        (Err(Error::NotEmpty(cidr("10.0.0.0/26"))), 2),
        "nor does the release of the block"
    );
    let again = block_on(careful.assign_ip(&AssignIp::new(got[0], "host-a")));
    assert!(again.is_err(), "nor does an assignment: {again:?}");
    let other = block_on(careful.auto_assign(&want("host-a", 64))).expect("assigned");
    let other = other.v4.expect("requested").ips;
    assert_eq!(
        other.len(),
        62,
        "the two cooling addresses are not assigned"
    );
    // A client that collects frees the addresses; without a cooldown, every client does.
    assert_eq!(
        block_on(lab.ipam.collect_cold(&config, cidr("10.0.0.0/26"))).map(|c| c.ips.len()),
        Ok(2)
    );
    let config = Config {
        cooldown_seconds: 0,
        ..Config::default()
    };
    block_on(lab.ipam.set_config(&config)).expect("stored");
    let _ = block_on(careful.release_ips(&[Release::anything(got[0])])).expect("released");
    let _ = block_on(careful.release_ips(&[Release::anything(other[0].addr())])).expect("released");
    assert_eq!(cooling(), 0);
}

#[test]
fn a_release_only_client_keeps_blocks_and_cooled_addresses() {
    for only in [true, false] {
        let lab = Lab::new(&["10.0.0.0/26"], &["host-a"]);
        lab.config(|c| c.cooldown_seconds = 0);
        let got = lab.ips(&want("host-a", 1));
        // The pool no longer selects the node, so the block must be released once it is empty.
        lab.change_pool("10.0.0.0/26", |p| {
            p.node_selector = "zone == 'other'".into()
        });
        let releases = [Release::anything(got[0])];
        let done = if only {
            block_on(lab.ipam.only_releasing().release_ips(&releases))
        } else {
            block_on(lab.ipam.release_ips(&releases))
        };
        assert_eq!(done.expect("released").outcomes[&got[0]], Outcome::Released);
        assert_eq!(lab.blocks().len(), usize::from(only));
    }
    let lab = Lab::new(&["10.0.0.0/26"], &["host-a"]);
    lab.config(|c| c.cooldown_seconds = 60);
    let got = lab.ips(&want("host-a", 2));
    lab.release(got[0]);
    lab.wait(600);
    let _ = block_on(
        lab.ipam
            .only_releasing()
            .release_ips(&[Release::anything(got[1])]),
    )
    .expect("released");
    assert_eq!(
        lab.block("10.0.0.0/26").expect("found").allocated().count(),
        2,
        "both are cooling"
    );
}

#[test]
fn releases_a_judged_allocation_only_if_its_attributes_are_unchanged() {
    let lab = Lab::new(&["10.0.0.0/26"], &["host-a"]);
    let attrs = [
        ("pod", "virt-launcher-v"),
        ("namespace", "ns"),
        ("vmi-name", "v"),
        ("node", "host-a"),
    ];
    let attrs: Attrs = attrs
        .into_iter()
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect();
    let ip = lab.ips(&want("host-a", 1).handle("h").attrs(attrs.clone()))[0];
    let block = || lab.block("10.0.0.0/26").expect("found");
    let judged = block().attributes_of(ip).expect("assigned").fingerprint();
    let seq = block().seq_of(block().cidr.ordinal(ip).expect("inside"));
    let release = || {
        let exact = Release::exact(ip, Some("h"), seq, None).judged(judged);
        block_on(lab.ipam.release_ips(&[exact]))
            .expect("read")
            .outcomes
            .remove(&ip)
    };
    // The VM is created again: the address now names another pod, and all else is unchanged.
    let mut renamed = attrs.clone();
    renamed.insert("pod".into(), "virt-launcher-v-2".into());
    let set = |attrs: &Attrs| OwnerUpdate {
        active: Side {
            set: Some(attrs.clone()),
            ..Side::default()
        },
        ..OwnerUpdate::default()
    };
    block_on(lab.ipam.set_owner_attributes(ip, "h", &set(&renamed))).expect("set");
    assert_eq!(
        block().seq_of(block().cidr.ordinal(ip).expect("inside")),
        seq
    );
    assert_eq!(release(), Some(Outcome::Stale(Stale::Entry)));
    // An alternate owner is added: the target of a live migration.
    let mut both = set(&attrs);
    both.alternate.set = Some(renamed);
    block_on(lab.ipam.set_owner_attributes(ip, "h", &both)).expect("set");
    assert_eq!(release(), Some(Outcome::Stale(Stale::Entry)));
    // Restores the owners for which the release was decided.
    let back = OwnerUpdate {
        alternate: Side {
            clear: true,
            ..Side::default()
        },
        ..OwnerUpdate::default()
    };
    block_on(lab.ipam.set_owner_attributes(ip, "h", &back)).expect("set");
    assert_eq!(release(), Some(Outcome::Released));
}

#[test]
fn releases_a_block_that_must_be_empty_only_when_it_is() {
    let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
    let block = lab.block_of(lab.ips(&want("a", 1).handle("h"))[0]).cidr;
    let release_affinity = || block_on(lab.ipam.release_affinity(block.net(), "a", true));
    let before = (lab.rows(), lab.blocks());
    assert_eq!(release_affinity(), Err(Error::NotEmpty(block)));
    assert_eq!((lab.rows(), lab.blocks()), before);
    block_on(lab.ipam.release_by_handle(&HandleId::new("h"))).expect("released");
    assert_eq!(
        (release_affinity(), lab.rows().len(), lab.blocks().len()),
        (Ok(()), 0, 0)
    );
}

#[test]
fn a_release_by_handle_reports_a_count_that_it_could_not_lower() {
    let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
    let ips = lab.ips(&want("a", 1).handle("h"));
    lab.faulty.fail_once(
        row_name::<HandleKind>(&HandleId::new("h")),
        StoreError::Invalid("no".into()),
    );
    let done = block_on(lab.ipam.release_by_handle(&HandleId::new("h"))).expect("released");
    assert_eq!(done.ips, ips);
    assert!(done.behind.is_some_and(|why| why.contains("no")));
    assert_eq!(lab.count("h"), Some(1));
}

#[test]
fn releases_an_address_whose_handle_is_missing_or_lacks_the_block() {
    let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
    let at = lab.ips(&want("a", 1).handle("elsewhere"))[0].to_string();
    let other = Handle {
        id: "elsewhere".into(),
        blocks: [(cidr("10.0.9.0/30"), 1)].into(),
    };
    lab.put::<HandleKind>(HandleId::new("elsewhere"), other.clone());
    let report = block_on(
        lab.ipam
            .release_ips(&[exact(&at, Some("elsewhere"), seq(&lab, &at))]),
    )
    .expect("ran");
    assert_eq!(
        (
            report.outcomes[&ip(&at)].clone(),
            report.handles_behind.len()
        ),
        (Outcome::Released, 1)
    );
    assert_eq!(
        lab.store.rows::<HandleKind>()[0].value,
        other,
        "the other count is kept"
    );

    let at = lab.ips(&want("a", 1).handle("gone"))[0].to_string();
    lab.faulty.fail_once(
        row_name::<HandleKind>(&HandleId::new("gone")),
        StoreError::Absent,
    );
    let report = block_on(
        lab.ipam
            .release_ips(&[exact(&at, Some("gone"), seq(&lab, &at))]),
    )
    .expect("ran");
    assert_eq!(
        (report.outcomes[&ip(&at)].clone(), report.handles_behind),
        (Outcome::Released, Vec::new()),
        "another process has deleted the handle"
    );
}

#[test]
fn releases_an_address_after_the_block_size_of_its_pool_changed() {
    let lab = Lab::new(&["10.0.0.0/24@28"], &["a"]);
    assign(&lab, "10.0.0.1", "a", None);
    lab.change_pool("10.0.0.0/24", |pool| pool.block_size = 26);
    assert_eq!(
        release(&lab, &[Release::anything(ip("10.0.0.1"))]),
        [Outcome::Released]
    );
    assert_eq!(
        lab.block("10.0.0.0/28").expect("found").in_use(),
        Vec::<IpAddr>::new()
    );
}

#[test]
fn returns_the_reason_of_a_failed_release() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a"]);
    assign(&lab, "10.0.0.1", "a", Some("h"));
    let block = cidr("10.0.0.0/26");
    let why = StoreError::Invalid("too many requests".into());
    let fail = || {
        lab.faulty
            .fail_once(row_name::<BlockKind>(&block), why.clone())
    };
    fail();
    let failed = release(&lab, &[Release::anything(ip("10.0.0.1"))]);
    assert_eq!(failed, [Outcome::Failed(Error::Store(why.clone()))]);
    fail();
    let failed = block_on(lab.ipam.release_by_handle(&HandleId::new("h")));
    let why = Box::new(Error::Store(why.clone()));
    assert_eq!(failed, Err(Error::InBlock(block, why)));
}

/// The pool no longer selects the node, whose empty block is therefore released.
#[test]
fn a_release_reports_an_empty_block_that_it_could_not_release() {
    for by_handle in [false, true] {
        let lab = Lab::new(&["10.0.0.0/30@30"], &["a"]);
        let ips = lab.ips(&want("a", 1).handle("h"));
        lab.change_pool("10.0.0.0/30", |pool| pool.node_selector = "has(x)".into());
        let away = StoreError::Unavailable("503".into());
        lab.faulty
            .fail_reading(row_name::<NodeKind>(&"a".into()), away);
        let report = if by_handle {
            let done = block_on(lab.ipam.release_by_handle(&HandleId::new("h")));
            format!("{:?}", done.expect("released"))
        } else {
            let done = block_on(lab.ipam.release_ips(&[Release::anything(ips[0])]));
            format!("{:?}", done.expect("released"))
        };
        assert!(report.contains("503"), "by handle: {by_handle}, {report}");
        assert_eq!(lab.blocks().len(), 1);
    }
}

/// The first pool never selects the node, and the second pool overlaps it.
#[test]
fn a_node_keeps_an_empty_block_while_an_overlapping_pool_selects_the_node() {
    for (selector, is_kept) in [("all()", true), ("has(zone)", true), ("has(y)", false)] {
        for by_handle in [false, true] {
            let lab = Lab::new(&["10.0.0.0/29@30", "10.0.0.0/30@30"], &["a:zone=1"]);
            let request = want("a", 1).pools(ipam::pools::Family::V4, &[net("10.0.0.0/30")]);
            let ips = lab.ips(&request.handle("h"));
            lab.change_pool("10.0.0.0/29", |pool| pool.node_selector = "has(x)".into());
            lab.change_pool("10.0.0.0/30", |pool| pool.node_selector = selector.into());
            if by_handle {
                block_on(lab.ipam.release_by_handle(&HandleId::new("h"))).expect("released");
            } else {
                lab.release(ips[0]);
            }
            let block = lab.block("10.0.0.0/30");
            assert_eq!(block.is_some(), is_kept, "{selector}, {by_handle}");
        }
    }
}
