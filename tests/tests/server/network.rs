//! Network failures and an overloaded API server, simulated by a proxy that corrupts responses.

use std::time::Duration;

use backon::{ConstantBuilder, Retryable as _};
use http::Method;
use ipam::mem::Verb;
use ipam::model::{
    AffinityKind, AffinitySelection, BlockKind, Handle, HandleKind, PoolKind, ReservationKind,
};
use ipam::store::{Freshness, Row, Scanned, StoreError, Table};
use ipam::{AutoAssign, Block, BlockCidr, HandleId, Ipam, SystemClock, Use};
use ipam_client::KubeStore;
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{ControlPlane, create};
use ipam_tests::lab::cidr;
use ipam_tests::proxy::{Proxied, Spoil};
use serde_json::json;

fn key() -> HandleId {
    HandleId::new("h")
}

fn value(n: i64) -> Handle {
    Handle {
        id: "h".into(),
        blocks: [(cidr("10.0.0.0/26"), n)].into(),
    }
}

async fn read(store: &KubeStore) -> Option<Row<HandleKind>> {
    Table::<HandleKind>::get(store, &key()).await.expect("read")
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn unanswered_writes_are_unknown_and_never_repeated() {
    let Proxied {
        plane: _plane,
        proxy,
        store,
        ..
    } = Proxied::start().await;
    let unknown = |done: Result<Row<HandleKind>, StoreError>| {
        assert!(matches!(done, Err(StoreError::Unavailable(_))), "{done:?}")
    };
    // The write succeeds, but the response is lost.
    proxy.spoil(Method::POST, "ipamhandles", Spoil::CutAnswer);
    unknown(Table::<HandleKind>::create(&store, &key(), value(1)).await);
    let one = read(&store).await.expect("it was written");
    proxy.spoil(Method::PUT, "ipamhandles", Spoil::CutAnswer);
    unknown(
        Table::<HandleKind>::update(
            &store,
            Row {
                value: value(2),
                ..one.clone()
            },
        )
        .await,
    );
    let two = read(&store).await.expect("found");
    assert_eq!(two.value, value(2), "it was written");
    // The write does not happen.
    proxy.spoil(Method::PUT, "ipamhandles", Spoil::CutRequest);
    unknown(
        Table::<HandleKind>::update(
            &store,
            Row {
                value: value(3),
                ..two.clone()
            },
        )
        .await,
    );
    for code in [401, 429, 500, 503, 504] {
        proxy.spoil(Method::PUT, "ipamhandles", Spoil::Answer(code));
        unknown(
            Table::<HandleKind>::update(
                &store,
                Row {
                    value: value(3),
                    ..two.clone()
                },
            )
            .await,
        );
    }
    assert_eq!(read(&store).await, Some(two.clone()), "it was not written");
    proxy.seen();
    proxy.spoil(Method::DELETE, "ipamhandles", Spoil::CutAnswer);
    let done = Table::<HandleKind>::delete(&store, &two).await;
    assert!(matches!(done, Err(StoreError::Unavailable(_))));
    assert_eq!(proxy.seen().len(), 1, "once each");
    assert!(read(&store).await.is_none() && proxy.done());
    let writes = [Verb::Create, Verb::Update, Verb::Delete]
        .map(|v| store.connection().requests()[&(v, "IPAMHandle")]);
    assert_eq!(writes, [1, 7, 1], "one request per call");
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn a_write_that_timed_out_can_take_effect_later() {
    let Proxied {
        plane: _plane,
        proxy,
        store,
        direct,
    } = Proxied::start().await;
    proxy.spoil(Method::POST, "ipamhandles", Spoil::LandLate);
    let done = Table::<HandleKind>::create(&store, &key(), value(1)).await;
    assert!(
        matches!(&done, Err(StoreError::Unavailable(why)) if why.contains("within 10 s")),
        "{done:?}"
    );
    assert_eq!(read(&direct).await, None);
    assert_eq!(proxy.land().await, [201]);
    assert_eq!(
        read(&direct).await.map(|row| row.value),
        Some(value(1)),
        "the write has taken effect after the client gave up"
    );
    // An update that arrives after another client has written the object changes nothing.
    let row = read(&direct).await.expect("found");
    proxy.spoil(Method::PUT, "ipamhandles", Spoil::LandLate);
    assert!(
        Table::<HandleKind>::update(
            &store,
            Row {
                value: value(2),
                ..row.clone()
            }
        )
        .await
        .is_err()
    );
    Table::<HandleKind>::update(
        &direct,
        Row {
            value: value(3),
            ..row
        },
    )
    .await
    .expect("written");
    assert_eq!(proxy.land().await, [409]);
    assert_eq!(read(&direct).await.map(|row| row.value), Some(value(3)));
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn a_write_times_out_while_etcd_does_not_respond() {
    let plane = ControlPlane::start(ApiGroup::V3).await;
    let store = KubeStore::new(plane.connection().await, ApiGroup::V3);
    let frozen = plane.freeze_etcd();
    let done = Table::<HandleKind>::create(&store, &key(), value(1)).await;
    assert!(
        matches!(&done, Err(StoreError::Unavailable(why)) if why.contains("within 10 s")),
        "{done:?}"
    );
    drop(frozen);
    // The object may exist now, later or never: a retry finds out.
    let again = || async {
        match Table::<HandleKind>::create(&store, &key(), value(1)).await {
            Ok(_) | Err(StoreError::Exists) => Ok(()),
            Err(e) => Err(e),
        }
    };
    let done = again
        .retry(
            ConstantBuilder::default()
                .with_delay(Duration::from_millis(500))
                .with_max_times(60),
        )
        .await;
    assert_eq!(done, Ok(()), "writes succeed again");
    assert_eq!(read(&store).await.map(|row| row.value), Some(value(1)));
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn retries_reads_a_limited_number_of_times() {
    let Proxied {
        plane: _plane,
        proxy,
        store,
        ..
    } = Proxied::start().await;
    Table::<HandleKind>::create(&store, &key(), value(1))
        .await
        .expect("created");
    for how in [
        Spoil::CutAnswer,
        Spoil::CutRequest,
        Spoil::Answer(429),
        Spoil::Answer(503),
    ] {
        proxy.spoil(Method::GET, "ipamhandles", how);
        assert!(read(&store).await.is_some());
        proxy.spoil(Method::GET, "ipamhandles", Spoil::CutAnswer);
        let rows = Table::<HandleKind>::list(&store, &(), Freshness::Latest)
            .await
            .expect("listed");
        assert_eq!(rows.len(), 1, "an interrupted list is repeated");
    }
    proxy.seen();
    for _ in 0..4 {
        proxy.spoil(Method::GET, "ipamhandles", Spoil::Answer(503));
    }
    assert!(matches!(
        Table::<HandleKind>::get(&store, &key()).await,
        Err(StoreError::Unavailable(_))
    ));
    assert_eq!(proxy.seen().len(), 4);
    for (code, refused) in [(403, true), (400, true), (404, false)] {
        proxy.spoil(Method::GET, "ipamhandles", Spoil::Answer(code));
        let done = Table::<HandleKind>::get(&store, &key()).await;
        assert!(
            matches!(
                (&done, refused),
                (Err(StoreError::Forbidden(_) | StoreError::Invalid(_)), true)
                    | (Err(StoreError::NotServed(_)), false)
            ),
            "{done:?}"
        );
        assert_eq!(proxy.seen().len(), 1, "not retried");
    }
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn cached_lists_have_no_limit_and_lists_by_host_use_a_label_selector() {
    let Proxied {
        plane: _plane,
        proxy,
        store,
        ..
    } = Proxied::start().await;
    drop(Table::<PoolKind>::list(&store, &(), Freshness::Cached).await);
    drop(Table::<PoolKind>::list(&store, &(), Freshness::Latest).await);
    let of = AffinitySelection::Of(ipam::Owner::Host("node-a".into()));
    drop(Table::<AffinityKind>::list(&store, &of, Freshness::Cached).await);
    drop(Table::<AffinityKind>::list(&store, &AffinitySelection::All, Freshness::Latest).await);
    let labels = "projectcalico%2Eorg%2Fhostname%2Dhash%3DPY3TQE2E3XMTETLM2MJO3UITKPFB27YUJ4T4E5XGPEJON3SM4QAA%2C\
                  projectcalico%2Eorg%2Faffinity%2Dtype%3Dhost";
    assert_eq!(
        proxy.seen(),
        [
            "GET /apis/projectcalico.org/v3/ippools?resourceVersion=0".to_owned(),
            "GET /apis/projectcalico.org/v3/ippools?limit=500".into(),
            format!(
                "GET /apis/projectcalico.org/v3/blockaffinities?resourceVersion=0&labelSelector={labels}"
            ),
            "GET /apis/projectcalico.org/v3/blockaffinities?limit=500".into(),
        ]
    );
}

/// If the pages of a list expire while it is read, the list restarts. A scan reports the restart,
/// and the objects before it do not count.
#[tokio::test]
#[ignore = "needs tests/tools"]
async fn lists_and_scans_restart_when_their_pages_expire() {
    let Proxied {
        plane: _plane,
        proxy,
        store,
        direct,
    } = Proxied::start().await;
    // Blocks are large: a page of a scan has 100 objects, a page of a list 500.
    let keys: Vec<_> = (0..501)
        .map(|n| cidr(&format!("10.{}.{}.0/30", n / 256, n % 256)))
        .collect();
    for key in &keys {
        Table::<BlockKind>::create(&direct, key, Block::new(*key, None, 7).expect("fits"))
            .await
            .expect("created");
    }
    let scan = async || {
        let mut seen = Vec::new();
        let done = Table::<BlockKind>::scan(&store, &mut |scanned| seen.push(scanned)).await;
        (done, seen)
    };
    let rows = |seen: &[Scanned<BlockKind>]| {
        seen.iter()
            .map(|s| {
                if let Scanned::Row(row) = s {
                    Some(row.key)
                } else {
                    None
                }
            })
            .collect::<Vec<_>>()
    };
    let all = || keys.iter().copied().map(Some);
    let (done, seen) = scan().await;
    let sorted = |mut keys: Vec<Option<BlockCidr>>| {
        keys.sort();
        keys
    };
    assert_eq!((done, sorted(rows(&seen))), (Ok(()), all().collect()));
    assert_eq!(proxy.seen().len(), 6, "in six pages");

    proxy.spoil(Method::GET, "continue=", Spoil::Answer(410));
    let (done, seen) = scan().await;
    assert_eq!(done, Ok(()));
    assert!(
        seen[..100].iter().all(|s| matches!(s, Scanned::Row(_))) && seen[100] == Scanned::Restart
    );
    assert_eq!(sorted(rows(&seen[101..])), all().collect::<Vec<_>>());
    proxy.spoil(Method::GET, "continue=", Spoil::Answer(410));
    let listed = Table::<BlockKind>::list(&store, &(), Freshness::Latest)
        .await
        .expect("listed");
    assert_eq!(
        listed.iter().map(|row| row.key).collect::<Vec<_>>(),
        keys,
        "each once, sorted"
    );
    // The number of restarts is limited.
    (0..3).for_each(|_| proxy.spoil(Method::GET, "continue=", Spoil::Answer(410)));
    let why = "the list of IPAMBlock did not reach its end in 3 attempts: the API server or the \
               network is too slow to finish it before its continue token expires";
    assert_eq!(scan().await.0, Err(StoreError::Unavailable(why.into())));
    assert!(proxy.done());
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn deletes_a_known_object_with_one_request() {
    let Proxied {
        plane: _plane,
        proxy,
        store,
        ..
    } = Proxied::start().await;
    let row = Table::<HandleKind>::create(&store, &key(), value(1))
        .await
        .expect("created");
    proxy.seen();
    assert_eq!(Table::<HandleKind>::delete(&store, &row).await, Ok(()));
    assert_eq!(
        proxy.seen(),
        ["DELETE /apis/projectcalico.org/v3/ipamhandles/h"]
    );
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn reports_an_assignment_with_unknown_outcome() {
    let Proxied {
        plane,
        proxy,
        store,
        ..
    } = Proxied::start().await;
    plane.fill("examples/leaky-cluster.v3.yaml").await;
    let ipam = Ipam::new(store, SystemClock);
    proxy.spoil(Method::PUT, "ipamblocks", Spoil::CutAnswer);
    let got = ipam
        .auto_assign(&AutoAssign::new("node-a", Use::Workload).v4(1).handle("h"))
        .await
        .expect("no error")
        .v4
        .expect("requested");
    assert_eq!((got.ips.len(), got.unknown.len()), (0, 1));
    assert_eq!(
        ipam.ips_by_handle("h").await,
        Ok(Some(vec![got.unknown[0].addr()])),
        "the address is assigned, and its handle counts it"
    );
    assert_eq!(
        ipam.release_by_handle(&HandleId::new("h"))
            .await
            .map(|done| done.ips),
        Ok(vec![got.unknown[0].addr()])
    );
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn reads_an_expired_token_again_from_its_file() {
    let plane = ControlPlane::start(ApiGroup::V1).await;
    let store = KubeStore::new(plane.connection().await, ApiGroup::V1);
    Table::<HandleKind>::create(&store, &key(), value(1))
        .await
        .expect("created");
    std::fs::write(plane.token_file(), "wrong").expect("written");
    let other = KubeStore::new(plane.connection().await, ApiGroup::V1);
    assert!(
        matches!(
            Table::<HandleKind>::get(&other, &key()).await,
            Err(StoreError::Invalid(_))
        ),
        "refused while the token is wrong"
    );
    std::fs::write(plane.token_file(), "second").expect("written");
    // The token file is read again after at most five seconds.
    let again = || async { Table::<HandleKind>::get(&other, &key()).await };
    let row = again
        .retry(
            ConstantBuilder::default()
                .with_delay(Duration::from_millis(500))
                .with_max_times(20),
        )
        .await;
    assert!(row.expect("the new token is used").is_some());
    std::fs::write(plane.token_file(), "nobody").expect("written");
    let nobody = KubeStore::new(plane.connection().await, ApiGroup::V1);
    let refused = Table::<HandleKind>::list(&nobody, &(), Freshness::Latest).await;
    assert!(
        matches!(refused, Err(StoreError::Forbidden(why)) if why.contains("ipamhandles")),
        "the error names the kind"
    );
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn reports_objects_kept_by_a_finalizer_and_kinds_that_are_not_served() {
    let Proxied {
        plane,
        store,
        proxy: _proxy,
        ..
    } = Proxied::start().await;
    let client = plane.client().await;
    let handle = json!({
        "apiVersion": "projectcalico.org/v3",
        "kind": "IPAMHandle",
        "metadata": {"name": "h", "finalizers": ["test.invalid/held"]},
        "spec": {"handleID": "h", "block": {"10.0.0.0/26": 1}},
    });
    create(&client, "/apis/projectcalico.org/v3/ipamhandles", &handle).await;
    let row = read(&store).await.expect("found");
    let held = Table::<HandleKind>::delete(&store, &row).await;
    assert!(
        matches!(held, Err(StoreError::Unavailable(_))),
        "marked, not deleted: {held:?}"
    );
    assert!(read(&store).await.is_some());
    plane.undefine("ipreservations.projectcalico.org").await;
    let scanned = || async {
        match Table::<ReservationKind>::scan(&store, &mut |_| ()).await {
            Err(StoreError::NotServed(kind)) => Ok(kind),
            other => Err(format!("{other:?}")),
        }
    };
    let gone = scanned
        .retry(
            ConstantBuilder::default()
                .with_delay(Duration::from_millis(200))
                .with_max_times(100),
        )
        .await;
    assert_eq!(gone, Ok("IPReservation"));
    assert_eq!(
        Table::<ReservationKind>::list(&store, &(), Freshness::Latest).await,
        Ok(Default::default()),
        "a cluster without this kind has no reservations"
    );
    assert_eq!(
        Table::<PoolKind>::list(&store, &(), Freshness::Latest).await,
        Ok(Default::default()),
        "other kinds are still served"
    );
}
