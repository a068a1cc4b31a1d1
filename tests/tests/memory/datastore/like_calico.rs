//! The library in memory does what Calico's does.

use ipam::clock::SimClock;
use ipam::model::PoolKind;
use ipam::owners::OwnerRef;
use ipam::{AutoAssign, Error, HandleId, Ipam, MemStore, Outcome, Release, TimeDelta, Use};
use ipam_tests::lab::cluster::Cluster;
use ipam_tests::lab::{ip, start};
use serde_json::{Value, json};

use crate::recorded::{in_memory, replay};

#[tokio::test]
async fn recorded_calls_have_the_same_effects_in_memory() {
    replay(1, async |objects| in_memory(objects)).await;
}

/// Returns a pool whose eight addresses are all allocated, under these settings.
fn full_pool(settings: Value) -> MemStore {
    let cluster = Cluster::new("v3.33.0")
        .change("IPAMConfig", json!({"spec": settings}))
        .pool("p", "10.0.0.0/29")
        .node("a")
        .used("10.0.0.0/29", "a", 8);
    in_memory(&cluster.complete().0)
}

fn handle(ordinal: u8) -> HandleId {
    HandleId::new(&format!("k8s-pod-network.10-0-0-0-29-{ordinal}"))
}

#[tokio::test]
async fn another_release_ends_no_cooldown_early() {
    let clock = SimClock::new(start());
    let ipam = Ipam::new(full_pool(json!({"ipCooldownSeconds": 5})), &clock);
    let next = async || {
        let assigned = ipam
            .auto_assign(&AutoAssign::new("a", Use::Workload).v4(3))
            .await
            .expect("answered");
        Vec::from_iter(
            assigned
                .v4
                .expect("requested")
                .ips
                .iter()
                .map(|net| net.addr()),
        )
    };
    ipam.release_by_handle(&handle(0)).await.expect("released");
    clock.set(start() + TimeDelta::milliseconds(4001));
    ipam.release_by_handle(&handle(1)).await.expect("released");
    let report = ipam
        .release_ips(&[Release::anything(ip("10.0.0.2"))])
        .await
        .expect("read");
    assert_eq!(report.outcomes[&ip("10.0.0.2")], Outcome::Released);
    assert!(next().await.is_empty());
    clock.set(start() + TimeDelta::seconds(5));
    assert_eq!(next().await, [ip("10.0.0.0")]);
}

#[tokio::test]
async fn a_limit_of_zero_does_not_restrict_a_move() {
    let ipam = Ipam::new(full_pool(json!({})), SimClock::new(start()));
    let owner = OwnerRef {
        namespace: "ns".into(),
        name: "p-10.0.0.1".into(),
    };
    assert_eq!(
        ipam.move_ip_to_handle(ip("10.0.0.1"), "new", &owner, Some(0))
            .await,
        Ok(None)
    );
    assert_eq!(
        ipam.ips_by_handle("new").await,
        Ok(Some(vec![ip("10.0.0.1")]))
    );
}

#[tokio::test]
async fn addresses_outside_of_all_pools_are_counted() {
    let ipam = Ipam::new(full_pool(json!({})), SimClock::new(start()));
    ipam.release_by_handle(&handle(0)).await.expect("released");
    ipam.store().take::<PoolKind>(&"p".into());
    let counts = ipam.utilization(&[]).await.expect("read")[0].counts;
    assert_eq!(
        (counts.capacity, counts.in_use, counts.available),
        (8, 7, 0)
    );
}

#[tokio::test]
async fn a_limit_without_strict_affinity_is_accepted_only_on_request_and_never_written() {
    let ipam = Ipam::new(
        full_pool(json!({"maxBlocksPerHost": 4})),
        SimClock::new(start()),
    );
    assert!(matches!(
        ipam.release_by_handle(&handle(0)).await,
        Err(Error::InvalidConfig(_))
    ));
    let ipam = ipam.accepting_limit_without_strict_affinity();
    let released = ipam.without_cleanup().release_by_handle(&handle(0)).await;
    assert_eq!(released.expect("released").ips, [ip("10.0.0.0")]);
    let config = ipam.get_config().await.expect("accepted");
    assert!(matches!(
        ipam.set_config(&config).await,
        Err(Error::InvalidConfig(_))
    ));
    let invalid = full_pool(json!({"maxBlocksPerHost": 4, "autoAllocateBlocks": false}));
    assert!(matches!(
        ipam.with_store(invalid).get_config().await,
        Err(Error::InvalidConfig(_))
    ));
}
