//! Tests of `follow`.

use ipam::MonotonicClock;
use ipam_accounting::inventory::Quarantine;
use ipam_objects::bad::QuarantinedObject;
use ipam_objects::wire::FieldError;
use serde_json::json;
use tokio::time::timeout;

use super::*;
use crate::fake::{
    BodySender, ReceivedRequest, Server, empty_block, now, page, pass, refusal, row,
};

fn watcher() -> (ClusterWatcher, mpsc::Sender<Message>) {
    let (out, messages) = mpsc::channel(CAPACITY);
    let store = Server::new().store();
    let quarantine = QuarantineTracker::new().0;
    (
        ClusterWatcher {
            store,
            messages,
            next: None,
            tasks: JoinSet::new(),
            invalidated: None,
            completeness: Completeness::default(),
            quarantine,
        },
        out,
    )
}

fn bad_block(n: usize) -> DecodedEvent {
    let cidr = format!("10.{}.{}.0/26", n / 256, n % 256);
    let name = format!("10-{}-{}-0-26", n / 256, n % 256);
    let attributes: Vec<_> = (0..64)
        .map(|i| json!({"handle_id": format!("k8s-pod-network.{n}-{i}"), "secondary": {}}))
        .collect();
    let object = json!({"metadata": {"name": name}, "spec": {"cidr": cidr, "attributes": attributes,
        "allocations": 7}});
    let error = FieldError {
        field: "spec.allocations".into(),
        why: "is not a list".into(),
    };
    DecodedEvent::Bad(
        ResourceKind::Block,
        (String::new(), name),
        Some(Box::new(QuarantinedObject::new(
            "IPAMBlock",
            &object,
            &error,
        ))),
    )
}

#[tokio::test(start_paused = true)]
async fn server_clock_is_sampled_without_discovery() {
    let mut server = Server::new();
    let mut task = JoinSet::new();
    task.spawn(sample_clock(server.connection.clone()));
    let mut last = now().await - DISCOVERY_INTERVAL;
    for n in 0..6 {
        assert_eq!(
            server.connection.traffic().skew().is_some(),
            n > 5,
            "after {n} answers"
        );
        let request = server.request().await;
        assert_eq!(
            (request.what.as_str(), (request.at - last).as_secs()),
            ("GET /version", DISCOVERY_INTERVAL.as_secs())
        );
        last = request.at;
        request
            .status(403, &[("date", "Thu, 01 Jan 2026 00:00:00 GMT")])
            .await;
    }
    drop(server.request().await);
    assert!(
        server.connection.traffic().skew().is_some(),
        "error responses have a date as well"
    );
}

#[tokio::test]
async fn absences_are_proven_only_while_the_kind_is_fully_synced() {
    let kinds = [
        (
            ResourceKind::Pod,
            Completeness {
                pods: Trust::Full,
                ..Completeness::default()
            },
        ),
        (
            ResourceKind::Node,
            Completeness {
                nodes: true,
                ..Completeness::default()
            },
        ),
        (
            ResourceKind::Vm,
            Completeness {
                vms: true,
                ..Completeness::default()
            },
        ),
        (
            ResourceKind::Vmi,
            Completeness {
                vmis: true,
                ..Completeness::default()
            },
        ),
        (
            ResourceKind::Affinity,
            Completeness {
                affinities: true,
                ..Completeness::default()
            },
        ),
    ];
    for (watched, known) in kinds {
        let (mut watcher, out) = watcher();
        for (sync, want) in [
            (SyncState::Full, &known),
            (
                SyncState::NotSynced("late".into()),
                &Completeness::default(),
            ),
            (SyncState::Full, &known),
            (SyncState::NotServed, &Completeness::default()),
        ] {
            out.try_send(Message::Kind(DecodedEvent::Sync(watched, sync.clone())))
                .map_err(drop)
                .expect("room");
            let mut updates = Vec::new();
            watcher
                .drain(&mut |update| updates.push(update))
                .expect("the cache stays valid");
            let completeness = updates.iter().find_map(|update| {
                if let Update::Completeness(completeness) = update {
                    Some(completeness)
                } else {
                    None
                }
            });
            assert_eq!(completeness, Some(want), "{watched} {sync:?}");
        }
    }
}

#[tokio::test]
async fn quarantine_of_a_thousand_blocks_is_computed_once_and_in_time() {
    let quarantine = |blocks| {
        let (mut watcher, out) = watcher();
        (0..blocks).for_each(|n| {
            out.try_send(Message::Kind(bad_block(n)))
                .map_err(drop)
                .expect("room")
        });
        let clock = MonotonicClock::start();
        let mut updates = Vec::new();
        watcher
            .drain(&mut |update| updates.push(update))
            .expect("the cache stays valid");
        (watcher, out, updates, clock.elapsed())
    };
    let (.., of_a_tenth) = quarantine(100);
    let (mut watcher, out, updates, took) = quarantine(1000);
    // A square would take 100 times as long.
    ipam_lab::speed::assert_within("the quarantine", took, 40 * of_a_tenth);
    let [Update::Quarantine(holds)] = &updates[..] else {
        panic!("{} updates", updates.len())
    };
    assert!(holds.all_handles && holds.blocks.len() == 1000 && holds.handles.len() == 64_000);
    // An update of a quarantined block that does not change the quarantine reports nothing.
    out.try_send(Message::Kind(bad_block(7)))
        .map_err(drop)
        .expect("room");
    let mut updates = Vec::new();
    assert!(
        watcher
            .drain(&mut |update| updates.push(update))
            .expect("the cache stays valid")
            && updates.is_empty(),
        "{updates:?}"
    );
}

/// Answers for a cluster of v3 without VMs, with a block that cannot be decoded, a pod, and a
/// handle in this block.
fn cluster(request: &ReceivedRequest) -> (u16, String) {
    let path = request
        .what
        .trim_start_matches("GET ")
        .split('?')
        .next()
        .unwrap_or_default();
    let object = match path {
        _ if request.what.contains("watch=1") => return (200, String::new()),
        "/apis" => {
            return (
                200,
                json!({"groups": [{"name": "projectcalico.org"}]}).to_string(),
            );
        }
        "/apis/projectcalico.org/v3/ipamhandles" => {
            return (
                200,
                page(
                    "9",
                    "",
                    &[row(
                        "h",
                        &json!({"handleID": "h", "block": {"10.0.0.0/30": 1}}),
                    )],
                ),
            );
        }
        path if path.starts_with("/apis/kubevirt.io/") => return refusal(404),
        "/apis/projectcalico.org/v3/ipamblocks" => {
            let mut spec = empty_block();
            spec["attributes"] = json!(7);
            row("10-0-0-0-30", &spec)
        }
        "/api/v1/pods" => json!({"metadata": {"name": "p", "namespace": "ns"}}),
        _ => return (200, page("9", "", &[])),
    };
    (200, page("9", "", &[object]))
}

/// Starts to watch a kind that has these objects. Returns the body of the watch, too.
async fn watching(
    server: &mut Server,
    kind: ResourceKind,
    objects: &[serde_json::Value],
) -> (mpsc::Receiver<Message>, (JoinSet<()>, BodySender)) {
    let (out, messages) = mpsc::channel(CAPACITY);
    let mut tasks = JoinSet::new();
    let timings = Timings {
        silence: Duration::from_secs(1800),
        ..Timings::default()
    };
    tasks.spawn(watch_kind(
        server.store(),
        kind,
        timings,
        out,
        Arc::default(),
    ));
    server.request().await.page("9", "", objects).await;
    (messages, (tasks, server.request().await.begin(200, &[])))
}

/// A conversion webhook returns an invalid block and is then repaired, which causes no event.
#[tokio::test(start_paused = true)]
async fn undecodable_objects_are_read_again() {
    let mut server = Server::new();
    let mut invalid = empty_block();
    invalid["attributes"] = json!(7);
    let block = row("10-0-0-0-30", &invalid);
    let (mut messages, _watch) = watching(&mut server, ResourceKind::Block, &[block]).await;
    let mut last = now().await;
    let mut is_bad = async || loop {
        if let Some(Message::Kind(DecodedEvent::Bad(.., item))) = messages.recv().await {
            return item.is_some();
        }
    };
    assert!(is_bad().await);
    for (spec, seconds) in [(&invalid, 10), (&invalid, 20), (&empty_block(), 40)] {
        let request = server.request().await;
        assert!(
            request
                .what
                .ends_with("/ipamblocks?limit=500&fieldSelector=metadata.name%3D10-0-0-0-30"),
            "{}",
            request.what
        );
        assert_eq!((request.at - last).as_secs(), seconds);
        last = request.at;
        request.page("9", "", &[row("10-0-0-0-30", spec)]).await;
    }
    assert!(!is_bad().await);
}

/// Settings can be decoded even if a conversion webhook has dropped all their fields.
#[tokio::test(start_paused = true)]
async fn settings_without_their_main_field_are_read_again() {
    for (kind, spec) in [
        (ResourceKind::Config, json!({"autoAllocateBlocks": true})),
        (ResourceKind::Cluster, json!({"datastoreReady": false})),
        (ResourceKind::Settings, json!({"controllers": {}})),
        (ResourceKind::Reservation, json!({"reservedCIDRs": []})),
    ] {
        let mut server = Server::new();
        let empty = row("default", &json!({}));
        let (mut messages, _watch) = watching(&mut server, kind, &[empty]).await;

        let request = server.request().await;
        assert!(request.what.ends_with("name%3Ddefault"), "{}", request.what);
        while messages.try_recv().is_ok() {}
        request.page("9", "", &[row("default", &spec)]).await;
        let update = messages.recv().await;
        assert!(matches!(
            update,
            Some(Message::Kind(DecodedEvent::Update(_)))
        ));
        let next = server.request().await.what;
        assert!(next.ends_with("?limit=1"), "not read a third time: {next}");
    }
}

#[tokio::test(start_paused = true)]
async fn several_objects_are_read_again_in_one_list() {
    let mut server = Server::new();
    let empty = ["a", "b"].map(|name| row(name, &json!({})));
    let _watch = watching(&mut server, ResourceKind::Reservation, &empty).await;
    let list = "GET /apis/projectcalico.org/v3/ipreservations?limit=500";
    assert_eq!(server.request().await.what, list);
}

#[tokio::test(start_paused = true)]
async fn virtual_machines_are_watched_only_if_wanted_and_empty_lists_prove_nothing() {
    for kubevirt in [false, true] {
        let mut server = Server::new();
        let mut watcher = ClusterWatcher::new(&server.store(), None, kubevirt);
        let empty = |request: &ReceivedRequest| {
            if request.what.contains("watch=1") {
                return (200, String::new());
            }
            (200, page("9", "", &[]))
        };
        server.during(pass(Duration::from_secs(1)), empty).await;
        let mut last = None;
        let each = &mut |update| {
            if let Update::Completeness(completeness) = update {
                last = Some(completeness);
            }
        };
        watcher.drain(each).expect("the cache stays valid");
        let want = Completeness {
            pods: Trust::Full,
            nodes: true,
            vms: kubevirt,
            vmis: kubevirt,
            affinities: true,
            not_if_empty: true,
        };
        assert_eq!(last, Some(want));
    }
}

#[tokio::test(start_paused = true)]
async fn cluster_is_watched_despite_undecodable_objects_and_unserved_kinds() {
    let mut server = Server::new();
    let mut watcher = ClusterWatcher::new(&server.store(), Some(DISCOVERY_INTERVAL), true);
    let mut known = Vec::new();
    let mut pods = Vec::new();
    let mut holds = None::<Quarantine>;
    let mut rounds = 0;
    let work = async {
        while known.len() < ResourceKind::ALL.len()
            || holds.as_ref().is_none_or(|holds| holds.all_handles)
        {
            watcher.ready().await;
            let each = &mut |update| match update {
                Update::Sync(watched, sync) => known.push((watched, sync == SyncState::Full)),
                Update::Pod(namespace, name, _) => pods.push((namespace, name)),
                Update::Quarantine(held) => holds = Some(held),
                _ => {}
            };
            watcher.drain(each).expect("the cache stays valid");
            rounds += 1;
            assert!(rounds < 1000, "not reached: {known:?} {holds:?}");
        }
    };
    server.during(work, cluster).await;
    known.sort();
    assert_eq!(
        known,
        ResourceKind::ALL.map(|watched| (
            watched,
            !matches!(watched, ResourceKind::Vm | ResourceKind::Vmi)
        ))
    );
    assert_eq!(pods, [("ns".to_owned(), "p".to_owned())]);
    assert!(
        holds.is_some_and(|holds| holds.handle("h") && !holds.handle("other")),
        "only the handle with an address in the block is quarantined"
    );
    assert_eq!(
        watcher
            .bad()
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>(),
        ["IPAMBlock/10-0-0-0-30"]
    );
    let numbers = watcher.numbers();
    assert!(
        numbers.last_events.contains_key("Pod")
            && !numbers.last_events.contains_key("VirtualMachine"),
        "{:?}",
        numbers.last_events
    );
}

/// Returns the updates after the server has answered discovery with these groups.
async fn groups_are(
    server: &mut Server,
    messages: &mut mpsc::Receiver<Message>,
    groups: &[&str],
) -> Vec<String> {
    let groups: Vec<_> = groups.iter().map(|name| json!({ "name": name })).collect();
    server
        .request()
        .await
        .answer(200, &[], &json!({ "groups": groups }).to_string())
        .await;
    pass(Duration::from_secs(1)).await;
    let describe = |message| match message {
        Message::Kind(DecodedEvent::Update(Update::OtherGroup(group))) => format!("{group:?}"),
        Message::Kind(DecodedEvent::Invalidated(why)) => why,
        _ => unreachable!("no other message is sent"),
    };
    std::iter::from_fn(|| messages.try_recv().ok())
        .map(describe)
        .collect()
}

#[tokio::test(start_paused = true)]
async fn confirmed_change_of_the_api_group_invalidates_the_cache() {
    let mut server = Server::new();
    let notify = Arc::new(Notify::new());
    let mut task = JoinSet::new();
    let (out, mut messages) = mpsc::channel(CAPACITY);
    task.spawn(check_group(
        server.store(),
        DISCOVERY_INTERVAL,
        out,
        notify.clone(),
    ));
    let old = &["crd.projectcalico.org"][..];
    let new = &["projectcalico.org"][..];
    for (groups, expected) in [
        (new, &[][..]),
        (old, &["Some(V1)"]),
        (new, &["None"]),
        (&["apps"], &[]),
        (new, &[]),
        (old, &["Some(V1)"]),
    ] {
        assert_eq!(
            groups_are(&mut server, &mut messages, groups).await,
            expected
        );
    }
    // A kind that is not served any more triggers an immediate check. Such checks follow each other
    // quickly and do not count as confirmations.
    for _ in 0..5 {
        notify.notify_one();
        assert_eq!(groups_are(&mut server, &mut messages, old).await, [""; 0]);
    }
    assert_eq!(groups_are(&mut server, &mut messages, old).await, [""; 0]);
    server.request().await.status(403, &[]).await;
    assert_eq!(
        groups_are(&mut server, &mut messages, old).await,
        ["the API server now serves crd.projectcalico.org/v1"]
    );
    assert!(task.join_next().await.is_some(), "the task ends");
}

fn send_synced(out: &mpsc::Sender<Message>, watched: ResourceKind) {
    out.try_send(Message::Kind(DecodedEvent::Sync(watched, SyncState::Full)))
        .map_err(drop)
        .expect("room");
}

/// Returns the result of a drain and the kinds that it reported as fully synced.
fn drain(watcher: &mut ClusterWatcher) -> (Result<bool, Invalidated>, Vec<ResourceKind>) {
    let mut kinds = Vec::new();
    let any = watcher.drain(&mut |update| {
        if let Update::Sync(watched, _) = update {
            kinds.push(watched)
        }
    });
    (any, kinds)
}

#[tokio::test(start_paused = true)]
async fn repeated_calls_of_ready_lose_no_messages() {
    let (mut watcher, out) = watcher();
    watcher.tasks.spawn(std::future::pending());
    assert!(
        timeout(DISCOVERY_INTERVAL, watcher.ready()).await.is_err(),
        "there are no messages to deliver"
    );
    [ResourceKind::Pod, ResourceKind::Node, ResourceKind::Block]
        .into_iter()
        .for_each(|watched| send_synced(&out, watched));
    assert_eq!(watcher.queue(), (3, 1024));
    watcher.ready().await;
    watcher.ready().await;
    assert_eq!(
        drain(&mut watcher),
        (
            Ok(true),
            vec![ResourceKind::Pod, ResourceKind::Node, ResourceKind::Block]
        )
    );
    assert_eq!(
        (drain(&mut watcher), watcher.queue()),
        ((Ok(false), Vec::new()), (0, 1024))
    );
}

#[tokio::test(start_paused = true)]
async fn ended_watch_task_invalidates_the_cache_after_its_last_message() {
    let invalidated = Err(Invalidated("a watch task has ended unexpectedly".into()));
    for waits in [false, true] {
        let (mut watcher, out) = watcher();
        send_synced(&out, ResourceKind::Pod);
        watcher.tasks.spawn(async {});
        watcher.tasks.spawn(std::future::pending());
        pass(Duration::from_secs(1)).await;
        if waits {
            watcher.ready().await;
        }
        assert_eq!(
            drain(&mut watcher),
            (invalidated.clone(), vec![ResourceKind::Pod])
        );
        assert_eq!(drain(&mut watcher), (invalidated.clone(), Vec::new()));
    }
    let (mut watcher, _out) = watcher();
    watcher.tasks.spawn(async {});
    watcher.ready().await;
    assert_eq!(drain(&mut watcher), (invalidated, Vec::new()));
}

#[tokio::test]
async fn skew_is_measured_against_the_local_clock() {
    let (watcher, _out) = watcher();
    assert_eq!(watcher.skew(), None);
    (0..5).for_each(|_| {
        watcher
            .store
            .connection()
            .traffic()
            .date("Thu, 01 Jan 1970 00:00:00 GMT")
    });
    assert!(
        watcher
            .skew()
            .is_some_and(|skew| skew < TimeDelta::days(-365))
    );
}
