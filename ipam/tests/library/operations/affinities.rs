//! Releases of the affinities of one block and of a host.

use super::*;

#[test]
fn releases_the_affinity_of_one_block() {
    let lab = Lab::new(0);
    lab.block("10.0.0.0/30", Some("host:a"), &[("h", 1)]);
    let release = |must_be_empty, seq| {
        block_on(lab.ipam.release_block_affinity(
            &host("a"),
            cidr("10.0.0.0/30"),
            ReleaseConditions {
                must_be_empty,
                seq,
                ..ReleaseConditions::default()
            },
        ))
    };
    let before = lab.stored("10.0.0.0/30");
    assert_eq!(
        release(true, None),
        Err(Error::NotEmpty(cidr("10.0.0.0/30")))
    );
    assert_eq!(release(true, Some(1)), Err(Error::Conflict));
    assert_eq!(lab.stored("10.0.0.0/30"), before, "nothing was written");
    // The block has another owner: the stale affinity is deleted, the block is kept.
    lab.put::<AffinityKind>(
        (host("b"), cidr("10.0.0.0/30")),
        Affinity {
            state: AffinityState::Confirmed,
            indexed: true,
        },
    );
    let theirs = block_on(lab.ipam.release_block_affinity(
        &host("b"),
        cidr("10.0.0.0/30"),
        ReleaseConditions::default(),
    ));
    assert_eq!(
        (theirs, lab.stored("10.0.0.0/30")),
        (Ok(AffinityRelease::NotOurs), before)
    );
    // Allowed although the block is not empty.
    assert_eq!(release(false, None), Ok(AffinityRelease::Ownership));
    let block = lab.stored("10.0.0.0/30").expect("found");
    assert_eq!(
        (block.affinity, block.claim_time, block.seq),
        (None, None, 1001)
    );
    assert!(lab.store.rows::<AffinityKind>().is_empty());
    lab.block("10.0.0.4/30", Some("host:a"), &[]);
    let empty = block_on(lab.ipam.release_block_affinity(
        &host("a"),
        cidr("10.0.0.4/30"),
        ReleaseConditions {
            must_be_empty: true,
            seq: Some(1000),
            ..ReleaseConditions::default()
        },
    ));
    assert_eq!(
        (empty, lab.stored("10.0.0.4/30")),
        (Ok(AffinityRelease::Block), None)
    );
}

#[test]
fn the_next_attempt_completes_an_interrupted_release() {
    let lab = Lab::new(0);
    lab.block("10.0.0.0/30", Some("host:a"), &[]);
    lab.faulty.fail(
        row_name::<BlockKind>(&cidr("10.0.0.0/30")),
        Some(StoreError::Unavailable("cut".into())),
    );
    let release = || {
        block_on(lab.ipam.release_block_affinity(
            &host("a"),
            cidr("10.0.0.0/30"),
            ReleaseConditions {
                must_be_empty: true,
                ..ReleaseConditions::default()
            },
        ))
    };
    assert!(release().is_err_and(|e| e.class() == ErrorClass::UnknownOutcome));
    assert_eq!(
        lab.store.rows::<AffinityKind>()[0].value.state,
        AffinityState::PendingDeletion,
        "the deletion may still take effect"
    );
    lab.faulty
        .fail(row_name::<BlockKind>(&cidr("10.0.0.0/30")), None);
    assert_eq!(release(), Ok(AffinityRelease::Block));
    assert!(lab.store.rows::<AffinityKind>().is_empty());
}

#[test]
fn keeps_blocks_with_cooling_addresses_and_stops_at_an_invalid_configuration() {
    let lab = Lab::new(60);
    lab.block("10.0.0.0/30", Some("host:a"), &[("h", 1)]);
    lab.release(&[exact("10.0.0.0", "h", 1000)]);
    let release = || {
        block_on(lab.ipam.release_block_affinity(
            &host("a"),
            cidr("10.0.0.0/30"),
            ReleaseConditions {
                must_be_empty: true,
                ..ReleaseConditions::default()
            },
        ))
    };
    assert_eq!(release(), Err(Error::NotEmpty(cidr("10.0.0.0/30"))));
    lab.put::<ConfigKind>(
        (),
        Config {
            max_blocks_per_host: 3,
            ..Config::default()
        },
    );
    assert!(
        matches!(release(), Err(Error::InvalidConfig(_))),
        "the cooldown is unknown"
    );
    assert!(block_on(lab.ipam.release_ips(&[exact("10.0.0.0", "h", 1000)])).is_err());
    lab.put::<ConfigKind>(
        (),
        Config {
            cooldown_seconds: 60,
            ..Config::default()
        },
    );
    lab.wait(60);
    assert_eq!(release(), Ok(AffinityRelease::Block));
}

#[test]
fn releases_the_blocks_of_a_host() {
    let lab = Lab::new(0);
    lab.block("10.0.0.0/30", Some("host:a"), &[]);
    lab.block("10.0.0.4/30", Some("host:a"), &[("h", 1)]);
    lab.block("fd00::/126", Some("host:a"), &[]);
    lab.block("10.0.0.8/30", Some("host:b"), &[]);
    lab.put::<AffinityKind>(
        (host("a"), cidr("10.0.1.0/30")),
        Affinity {
            state: AffinityState::Pending,
            indexed: false,
        },
    );
    let report = block_on(lab.ipam.release_host("a", true)).expect("listed");
    assert!(!report.complete());
    let left: Vec<String> = lab
        .store
        .rows::<BlockKind>()
        .iter()
        .map(|r| r.key.to_string())
        .collect();
    assert_eq!(left, ["10.0.0.4/30", "10.0.0.8/30"]);
    assert_eq!(
        lab.store.rows::<AffinityKind>().len(),
        2,
        "the affinity without a block is deleted"
    );
    assert!(
        block_on(lab.ipam.release_host("nobody", true))
            .expect("listed")
            .complete()
    );
    assert!(
        block_on(lab.ipam.release_host("a", false))
            .expect("listed")
            .complete()
    );
    assert_eq!(lab.stored("10.0.0.4/30").map(|b| b.affinity), Some(None));
}
