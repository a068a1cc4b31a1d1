//! What lists select, and what a row keeps when it is stored.

use super::*;

pub(super) async fn selections(backend: &impl Backend) {
    let store = backend.store();
    let confirmed = Affinity {
        state: AffinityState::Confirmed,
        indexed: true,
    };
    let last = if has(Feature::LoadBalancerIpam) {
        Owner::Virtual("load-balancer".into())
    } else {
        Owner::Host("node-3".into())
    };
    let keys: Vec<(Owner, BlockCidr)> = [
        (Owner::Host("node-1".into()), "10.0.0.64/26"),
        (Owner::Host("node-1".into()), "10.0.0.0/26"),
        (Owner::Host("node-2".into()), "10.0.0.128/26"),
        (last, "fd00::/122"),
    ]
    .map(|(owner, block)| (owner, cidr(block)))
    .into();
    for key in &keys {
        Table::<AffinityKind>::create(&store, key, confirmed.clone())
            .await
            .expect("created");
    }
    let listed = async |select: AffinitySelection, fresh| {
        let rows = Table::<AffinityKind>::list(&store, &select, fresh)
            .await
            .expect("listed");
        rows.into_iter().map(|r| r.key).collect::<Vec<_>>()
    };
    let mut sorted = keys.clone();
    sorted.sort();
    assert_eq!(
        listed(AffinitySelection::All, Freshness::Latest).await,
        sorted,
        "by key"
    );
    let first = [keys[1].clone(), keys[0].clone()];
    assert_eq!(
        listed(AffinitySelection::Of(keys[0].0.clone()), Freshness::Latest).await,
        first
    );
    assert_eq!(
        listed(
            AffinitySelection::Of(Owner::Virtual("node-1".into())),
            Freshness::Latest
        )
        .await,
        []
    );
    assert_eq!(
        listed(AffinitySelection::Of(keys[3].0.clone()), Freshness::Latest).await,
        [keys[3].clone()]
    );
    assert_eq!(
        listed(AffinitySelection::NotIndexed, Freshness::Latest).await,
        []
    );
    // A scan has neither a selection nor an order.
    let mut scanned = Vec::new();
    Table::<AffinityKind>::scan(&store, &mut |s| {
        scanned.extend(if let Scanned::Row(row) = s {
            Some(row.key)
        } else {
            None
        })
    })
    .await
    .expect("scanned");
    scanned.sort();
    assert_eq!(scanned, sorted);
    // A cached list may be stale, but may lack only the newest rows.
    assert!(
        listed(AffinitySelection::All, Freshness::Cached)
            .await
            .iter()
            .all(|k| keys.contains(k))
    );
    for name in ["b", "a"] {
        let text = if name == "a" {
            "10.1.0.0/24@28"
        } else {
            "10.2.0.0/24"
        };
        Table::<PoolKind>::create(&store, &name.to_owned(), pool(text))
            .await
            .expect("created");
    }
    let pools = Table::<PoolKind>::list(&store, &(), Freshness::Latest)
        .await
        .expect("listed");
    assert_eq!(
        pools
            .iter()
            .map(|p| (p.key.as_str(), p.value.block_size))
            .collect::<Vec<_>>(),
        [("a", 28), ("b", 26)]
    );
    assert_eq!(pools[0].value, pool("10.1.0.0/24@28"));
}

pub(super) async fn contents(backend: &impl Backend) {
    let store = backend.store();
    let key = cidr("fd00:10:244::40/126");
    let mut block = Block::new(key, None, 1_795_979_174_000_000_004).expect("fits");
    block.affinity = Some("host:node-1".into());
    block.claim_time = has(Feature::EmptyBlockTakeOver).then_some(
        Utc.with_ymd_and_hms(2026, 11, 29, 19, 6, 14)
            .single()
            .expect("a time"),
    );
    let owner = [
        ("pod".to_owned(), "web-0".to_owned()),
        ("namespace".into(), "default".into()),
    ];
    let ip = |n| key.ip(n).expect("inside");
    block
        .assign(
            ip(1),
            Some("k8s-pod-network.0f3c"),
            &owner.clone().into(),
            None,
        )
        .expect("free");
    block
        .assign(ip(3), None, &Default::default(), None)
        .expect("free");
    let entry = Attribute {
        alternate: owner.into(),
        ..block.attributes_of(ip(1)).expect("assigned").clone()
    };
    if has(Feature::VmPersistence) {
        block.update_ownership(ip(1), entry).expect("assigned");
    }
    let released = Utc
        .with_ymd_and_hms(2026, 11, 29, 19, 7, 0)
        .single()
        .expect("a time");
    block
        .assign(ip(2), Some("gone"), &Default::default(), None)
        .expect("free");
    let cooldown = TimeDelta::hours(has(Feature::Cooldown).into());
    block.release_by_handle(&HandleId::new("gone"), None, released, cooldown);
    let stored = Table::<BlockKind>::create(&store, &key, block.clone())
        .await
        .expect("created");
    assert_eq!(stored.value, block);
    assert_eq!(
        Table::<BlockKind>::get(&store, &key)
            .await
            .expect("read")
            .map(|r| r.value),
        Some(block.clone())
    );
    let changed = Block {
        affinity: None,
        claim_time: None,
        seq: block.seq + 1,
        ..block
    };
    let stored = Table::<BlockKind>::update(
        &store,
        Row {
            value: changed.clone(),
            ..stored
        },
    )
    .await
    .expect("updated");
    assert_eq!(stored.value, changed, "absent fields are removed");
    let reserved = Reservation {
        entries: vec!["10.0.0.0/30".into(), "fd00::1/128".into()],
    };
    let row = Table::<ReservationKind>::create(&store, &"r".into(), reserved.clone())
        .await
        .expect("created");
    assert_eq!(row.value, reserved);
}

pub(super) async fn singles(backend: &impl Backend) {
    let store = backend.store();
    assert_eq!(Table::<ConfigKind>::get(&store, &()).await, Ok(None));
    let config = Config {
        strict_affinity: true,
        auto_allocate_blocks: false,
        max_blocks_per_host: 7,
        vm_address_persistence: !has(Feature::VmPersistence),
        cooldown_seconds: if has(Feature::Cooldown) { 30 } else { 0 },
    };
    let row = Table::<ConfigKind>::create(&store, &(), config.clone())
        .await
        .expect("created");
    assert_eq!(row.value, config);
    let row = Table::<ConfigKind>::update(
        &store,
        Row {
            value: Config::default(),
            ..row
        },
    )
    .await
    .expect("updated");
    assert_eq!(Table::<ConfigKind>::get(&store, &()).await, Ok(Some(row)));
    assert_eq!(
        Table::<NodeKind>::get(&store, &"missing".into()).await,
        Ok(None)
    );
}
