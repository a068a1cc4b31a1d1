//! Affinities without index labels, and their upgrade.

use super::*;

#[test]
fn releases_affinities_without_labels_and_refuses_invalid_host_names() {
    let lab = Lab::new(&["10.0.0.0/16@24"], &["n"]);
    let old = |c: &str| {
        lab.put::<BlockKind>(cidr(c), Block::new(cidr(c), None, 1000).expect("fits"));
        lab.put::<AffinityKind>(
            (host("n"), cidr(c)),
            Affinity {
                state: AffinityState::Confirmed,
                indexed: false,
            },
        );
    };
    old("10.0.0.0/24");
    old("10.0.1.0/24");
    let mut used = lab.block("10.0.1.0/24").expect("found");
    used.assign(ip("10.0.1.7"), None, &Default::default(), None)
        .expect("free");
    lab.put::<BlockKind>(cidr("10.0.1.0/24"), used);
    assert_eq!(
        block_on(lab.ipam.release_pool_affinities(net("10.0.0.0/16"))),
        Ok(())
    );
    assert_eq!(
        (lab.rows().len(), lab.blocks()),
        (0, vec![("10.0.1.0/24".into(), String::new())]),
        "the block in use is kept without an owner"
    );
    for name in ["", "a b"] {
        let before = lab.store.requests();
        let refused = block_on(lab.ipam.release_block_affinity(
            &host(name),
            cidr("10.0.1.0/24"),
            ReleaseConditions::default(),
        ));
        assert!(matches!(refused, Err(Error::Name(e)) if e.argument == "host"));
        assert!(matches!(
            block_on(lab.ipam.remove_host(name)),
            Err(Error::Name(_))
        ));
        assert!(matches!(
            block_on(lab.ipam.upgrade_host(name)),
            Err(Error::Name(_))
        ));
        assert_eq!(lab.requests_since(&before), 0, "nothing was read");
    }
}

#[test]
fn a_failed_upgrade_of_one_affinity_does_not_stop_the_others() {
    let lab = Lab::new(&["10.10.0.0/16"], &["host-a"]);
    let blocks = ["10.10.0.0/26", "10.10.0.64/26", "10.10.0.128/26"];
    for c in blocks {
        lab.put::<AffinityKind>(
            (host("host-a"), cidr(c)),
            Affinity {
                state: AffinityState::Confirmed,
                indexed: false,
            },
        );
    }
    lab.faulty.fail_once(
        row_name::<AffinityKind>(&(host("host-a"), cidr(blocks[0]))),
        StoreError::Invalid("no".into()),
    );
    assert_eq!(
        block_on(lab.ipam.upgrade_host("host-a")),
        Err(Error::Store(StoreError::Invalid("no".into())))
    );
    let indexed = || {
        lab.store
            .rows::<AffinityKind>()
            .iter()
            .filter(|r| r.value.indexed)
            .count()
    };
    assert_eq!(indexed(), 2);
    assert_eq!(
        (block_on(lab.ipam.upgrade_host("host-a")), indexed()),
        (Ok(1), 3),
        "the next call upgrades the rest"
    );
}

#[test]
fn upgrades_only_the_affinities_of_the_host_and_only_once() {
    let lab = Lab::new(&["10.10.0.0/16"], &["host-a", "host-b"]);
    for (h, c) in [
        ("host-a", "10.10.0.0/26"),
        ("host-a", "10.10.0.64/26"),
        ("host-b", "10.10.1.0/26"),
    ] {
        lab.put::<AffinityKind>(
            (host(h), cidr(c)),
            Affinity {
                state: AffinityState::Confirmed,
                indexed: false,
            },
        );
    }
    assert_eq!(block_on(lab.ipam.upgrade_host("host-a")), Ok(2));
    let indexed: Vec<bool> = lab
        .store
        .rows::<AffinityKind>()
        .iter()
        .map(|r| r.value.indexed)
        .collect();
    assert_eq!(indexed, [true, true, false]);
    let before = lab.store.requests();
    assert_eq!(block_on(lab.ipam.upgrade_host("host-a")), Ok(0));
    assert_eq!(lab.requests_since(&before), 1, "one list, no write");
}
