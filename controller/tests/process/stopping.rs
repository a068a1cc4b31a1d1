//! Tests which writes a running pass must no longer make after the state has changed.

use std::net::IpAddr;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use ipam::model::{AffinityKind, AffinityState, BlockKind, ClusterInfo, ClusterKind, HandleKind};
use ipam::store::{Extra, Revision, Row, Uid};
use ipam::{BlockCidr, HandleId, Ipam, MemStore, StoreError};
use ipam_accounting::facts::{Lookup, PodFacts};
use ipam_client::Invalidated;
use ipam_objects::Update;
use ipam_operator::clocks::RealClocks;
use ipam_operator::config::file::FollowedConfig;
use ipam_operator::config::{OperatorConfig, Overrides};
use ipam_operator::execute::guard::{ExecutionGuard, NoopGuard, Refusal};
use ipam_operator::execute::recheck::{LiveNode, NoRecheck, Recheck};
use ipam_operator::execute::report::PassReport;
use ipam_operator::leadership::Leadership;
use ipam_operator::operator::context::RunContext;
use ipam_operator::operator::pass::Pass;
use ipam_operator::plan::Action;
use ipam_operator::state::brake::Limit;
use ipam_operator::state::rate::Rate;
use ipam_operator::state::sources::{MemFeed, UpdateSource};
use ipam_tests::faulty::{Faulty, row_name};
use tokio::sync::{Notify, mpsc};

use super::tasks::{allocated, cluster, context, on_first_query, test_config};

/// Four blocks of a departed node, with two leaks each.
const LEAKS: &str = "node a\npool p 10.0.0.0/16\ndatastore ready\n\
    block 10.0.0.0/30 gone .0=h0:ns/p0@gone .1=h1:ns/p1@gone\n\
    block 10.0.0.4/30 gone .0=h4:ns/p4@gone .1=h5:ns/p5@gone\n\
    block 10.0.0.8/30 gone .0=h8:ns/p8@gone .1=h9:ns/p9@gone\n\
    block 10.0.0.12/30 gone .0=h12:ns/p12@gone .1=h13:ns/p13@gone\n\
    handles";

fn ips<const N: usize>(last: [u8; N]) -> Vec<IpAddr> {
    last.into_iter()
        .map(|n| IpAddr::from([10, 0, 0, n]))
        .collect()
}

fn all_leaks() -> Vec<IpAddr> {
    ips([0, 1, 4, 5, 8, 9, 12, 13])
}

fn without_limits() -> OperatorConfig {
    OperatorConfig {
        rate: Rate {
            per_second: 0,
            burst: 1,
            per_pass: 10_000,
        },
        brake: Limit {
            share: 1.0,
            addresses: 1_000_000,
            window: chrono::TimeDelta::hours(1),
        },
        ..test_config()
    }
}

fn lock_datastore(store: &MemStore) {
    let value = ClusterInfo {
        guid: "g".into(),
        ready: Some(false),
    };
    let (revision, uid) = (Revision("locked".into()), Uid("u".into()));
    store.put::<ClusterKind>(
        Row {
            key: (),
            value,
            revision,
            uid,
            extra: Extra::NONE,
        },
        false,
    );
}

/// A feed that also delivers the given updates.
struct FeedWithUpdates(MemFeed, Arc<Mutex<Vec<Update>>>);

impl UpdateSource for FeedWithUpdates {
    fn drain(&mut self, sink: &mut (dyn FnMut(Update) + Send)) -> Result<bool, Invalidated> {
        self.1
            .lock()
            .expect("not poisoned")
            .drain(..)
            .for_each(&mut *sink);
        self.0.drain(sink)
    }

    async fn ready(&mut self) {
        self.0.ready().await;
    }
}

fn count_refusals(done: &PassReport, why: Refusal) -> usize {
    done.refusals
        .iter()
        .filter(|(refusal, _)| *refusal == why)
        .count()
}

#[tokio::test]
async fn datastore_locked_during_recheck_is_not_written() {
    let config = without_limits();
    let (store, mut feed, mut operator) = cluster(LEAKS, &config);
    let locks = store.clone();
    let recheck = on_first_query(move || lock_datastore(&locks));
    let clocks = RealClocks::starting_at(None);
    let ipam = Ipam::new(store.clone(), clocks);
    let done = operator
        .step(&ipam, &recheck, &mut feed, clocks.both())
        .await
        .expect("success");
    assert_eq!(allocated(&store), all_leaks());
    assert!(
        done.is_outdated() && count_refusals(&done, Refusal::Outdated) >= 8,
        "{done:?}"
    );
    let next = operator
        .step(&ipam, &NoRecheck, &mut feed, clocks.both())
        .await
        .expect("success");
    assert_eq!(
        next.not_ready.map(|why| why.to_string()).as_deref(),
        Some("the datastore is locked (datastoreReady is false in ClusterInformation)")
    );
    assert_eq!(allocated(&store), all_leaks());
}

#[tokio::test]
async fn address_reported_during_recheck_is_kept() {
    let config = without_limits();
    let (store, feed, mut operator) = cluster(LEAKS, &config);
    let updates = Arc::<Mutex<Vec<Update>>>::default();
    let mut feed = FeedWithUpdates(feed, updates.clone());
    let other = PodFacts {
        ips: [ips([5])[0]].into_iter().collect(),
        ..PodFacts::default()
    };
    let recheck = on_first_query(move || {
        updates.lock().expect("not poisoned").push(Update::Pod(
            "ns".into(),
            "other".into(),
            Lookup::Seen(other),
        ))
    });
    let clocks = RealClocks::starting_at(None);
    let ipam = Ipam::new(store.clone(), clocks);
    let done = operator
        .step(&ipam, &recheck, &mut feed, clocks.both())
        .await
        .expect("success");
    assert!(done.is_outdated(), "{done:?}");
    assert_eq!(allocated(&store), all_leaks());
    operator
        .step(&ipam, &NoRecheck, &mut feed, clocks.both())
        .await
        .expect("success");
    assert_eq!(
        allocated(&store),
        ips([5]),
        "the other addresses are released without a backoff"
    );
}

/// The first pass loses the reply for one block, and cannot write another. The second pass corrects
/// the handles of the first before it releases the addresses of the second.
#[tokio::test]
async fn address_reported_during_the_correction_of_a_handle_is_kept() {
    let config = without_limits();
    let (store, feed, mut operator) = cluster(LEAKS, &config);
    let updates = Arc::<Mutex<Vec<Update>>>::default();
    let mut feed = FeedWithUpdates(feed, updates.clone());
    let faulty = Faulty::new(store.clone());
    let block = |cidr: &str| row_name::<BlockKind>(&cidr.parse().expect("a block"));
    faulty.lose_answer(block("10.0.0.0/30"));
    faulty.fail_once(block("10.0.0.4/30"), StoreError::Invalid("refused".into()));
    let other = PodFacts {
        ips: ips([5]).into_iter().collect(),
        ..PodFacts::default()
    };
    let report = Update::Pod("ns".into(), "other".into(), Lookup::Seen(other));
    faulty.after_write(row_name::<HandleKind>(&HandleId::new("h0")), move |_| {
        updates.lock().expect("not poisoned").push(report);
    });
    let clocks = RealClocks::starting_at(None);
    let ipam = Ipam::new(faulty, clocks);
    let mut now = clocks.both();
    for _ in 0..3 {
        let step = operator.step(&ipam, &NoRecheck, &mut feed, now);
        step.await.expect("success");
        now.steady += chrono::TimeDelta::seconds(10);
    }
    assert_eq!(allocated(&store), ips([5]));
    assert_eq!(handles(&store), ["h5"]);
}

#[tokio::test]
async fn block_is_kept_if_its_address_is_reported_during_the_pass() {
    for reports in [false, true] {
        let config = without_limits();
        let (store, feed, mut operator) =
            cluster(&format!("{LEAKS}\nblock 10.0.1.0/30 empty"), &config);
        let updates = Arc::<Mutex<Vec<Update>>>::default();
        let mut feed = FeedWithUpdates(feed, updates.clone());
        let facts = PodFacts {
            ips: [IpAddr::from([10, 0, 1, 2])].into_iter().collect(),
            ..PodFacts::default()
        };
        let update = reports.then(|| Update::Pod("ns".into(), "other".into(), Lookup::Seen(facts)));
        let recheck = on_first_query(move || updates.lock().expect("not poisoned").extend(update));
        let clocks = RealClocks::starting_at(None);
        let ipam = Ipam::new(store.clone(), clocks);
        for _ in 0..3 {
            operator
                .step(&ipam, &recheck, &mut feed, clocks.both())
                .await
                .expect("success");
        }
        assert!(
            allocated(&store).is_empty(),
            "leaks in other blocks are released"
        );
        let left: Vec<String> = store
            .rows::<BlockKind>()
            .iter()
            .map(|row| row.key.to_string())
            .collect();
        assert_eq!(
            left,
            if reports {
                vec!["10.0.1.0/30"]
            } else {
                Vec::new()
            }
        );
    }
}

/// Returns the remaining handles.
fn handles(store: &MemStore) -> Vec<String> {
    store
        .rows::<HandleKind>()
        .iter()
        .map(|row| row.key.to_string())
        .collect()
}

/// Runs one step on a store that calls `then` when the second block is written.
async fn step_with_write_hook(
    then: impl FnOnce(&MemStore) + Send + 'static,
    config: OperatorConfig,
    context: Option<&mut RunContext>,
) -> MemStore {
    let (store, mut feed, mut operator) = cluster(LEAKS, &config);
    let faulty = Faulty::new(store.clone());
    let second: BlockCidr = "10.0.0.4/30".parse().expect("a block");
    faulty.after_write(row_name::<BlockKind>(&second), then);
    let clocks = RealClocks::starting_at(None);
    let ipam = Ipam::new(faulty, clocks).with_in_flight(1);
    match context {
        None => drop(
            operator
                .step(&ipam, &NoRecheck, &mut feed, clocks.both())
                .await
                .expect("success"),
        ),
        Some(context) => drop(operator.passes(&ipam, &NoRecheck, &mut feed, context).await),
    }
    store
}

#[tokio::test]
async fn locking_the_datastore_stops_further_releases() {
    let store = step_with_write_hook(lock_datastore, without_limits(), None).await;
    assert_eq!(allocated(&store), ips([8, 9, 12, 13]));
    assert_eq!(
        handles(&store),
        ["h12", "h13", "h8", "h9"],
        "handles of released addresses are deleted"
    );
}

#[tokio::test]
async fn shutdown_writes_no_further_block_but_finishes_the_handles() {
    let (config, clocks) = (without_limits(), RealClocks::starting_at(None));
    let mut context = context(config.clone(), Leadership::alone(clocks), clocks);
    let status = context.observer.status.clone();
    let store = step_with_write_hook(move |_| status.stop(), config, Some(&mut context)).await;
    assert_eq!(allocated(&store), ips([8, 9, 12, 13]));
    assert_eq!(handles(&store), ["h12", "h13", "h8", "h9"]);
}

/// The shutdown begins while the first of two blocks is deleted.
#[tokio::test]
async fn shutdown_finishes_the_affinity_of_a_deleted_block() {
    let config = without_limits();
    let script = "node a\npool p 10.0.0.0/16\ndatastore ready\n\
        block 10.0.0.0/30 dead\nblock 10.0.0.4/30 dead";
    let (store, mut feed, mut operator) = cluster(script, &config);
    let clocks = RealClocks::starting_at(None);
    let mut context = context(config, Leadership::alone(clocks), clocks);
    let status = context.observer.status.clone();
    let faulty = Faulty::new(store.clone());
    let first: BlockCidr = "10.0.0.0/30".parse().expect("a block");
    faulty.after_write(row_name::<BlockKind>(&first), move |_| status.stop());
    let ipam = Ipam::new(faulty, clocks);
    operator
        .passes(&ipam, &NoRecheck, &mut feed, &mut context)
        .await;
    let second: BlockCidr = "10.0.0.4/30".parse().expect("a block");
    let blocks = store.rows::<BlockKind>().into_iter().map(|row| row.key);
    assert_eq!(blocks.collect::<Vec<_>>(), [second]);
    let affinities = store.rows::<AffinityKind>();
    let affinities = affinities.iter().map(|row| (row.key.1, row.value.state));
    assert_eq!(
        affinities.collect::<Vec<_>>(),
        [(second, AffinityState::Confirmed)]
    );
}

/// The reply to the write of a block is lost, and the shutdown begins before the next pass.
#[tokio::test]
async fn shutdown_corrects_the_handles_that_an_earlier_write_has_left() {
    let config = without_limits();
    let (store, mut feed, mut operator) = cluster(LEAKS, &config);
    let clocks = RealClocks::starting_at(None);
    let mut context = context(config, Leadership::alone(clocks), clocks);
    let status = context.observer.status.clone();
    let faulty = Faulty::new(store.clone());
    let first = row_name::<BlockKind>(&"10.0.0.0/30".parse().expect("a block"));
    faulty.lose_answer(first.clone());
    faulty.after_write(first, move |_| status.stop());
    let ipam = Ipam::new(faulty, clocks).with_in_flight(1);
    operator
        .passes(&ipam, &NoRecheck, &mut feed, &mut context)
        .await;
    assert_eq!(allocated(&store), ips([4, 5, 8, 9, 12, 13]));
    assert_eq!(handles(&store), ["h12", "h13", "h4", "h5", "h8", "h9"]);
}

/// A guard whose clock advances by two seconds at every reading, and which permits a limited number
/// of actions.
struct TestGuard {
    seconds: AtomicUsize,
    left: AtomicUsize,
}

impl ExecutionGuard for TestGuard {
    fn seconds(&self) -> f64 {
        (2 * self.seconds.fetch_add(1, Ordering::Relaxed)) as f64
    }

    fn halt(&self) -> Option<Refusal> {
        let left = self
            .left
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| {
                left.checked_sub(1)
            });
        left.is_err().then_some(Refusal::NotLeader)
    }
}

/// Releases the empty blocks of six departed nodes, `gone0` to `gone5`, in one pass that is guarded
/// by `guard` and a second one without a guard. Returns the blocks that remain after each pass, by
/// the number of their node.
async fn release_blocks(guard: &impl ExecutionGuard, resume: Option<Action>) -> [Vec<u8>; 2] {
    let config = without_limits();
    let lines: Vec<String> = (0..6)
        .map(|n| format!("block 10.0.{n}.0/30 gone{n}"))
        .collect();
    let (store, mut feed, mut operator) = cluster(
        &format!(
            "node a\npool p 10.0.0.0/16\ndatastore ready\n{}",
            lines.join("\n")
        ),
        &config,
    );
    let (clocks, policy) = (RealClocks::starting_at(None), operator.policy());
    let (ipam, now) = (Ipam::new(store.clone(), clocks), clocks.both());
    let node = |row: &Row<BlockKind>| {
        if let IpAddr::V4(ip) = row.key.net().network() {
            ip.octets()[2]
        } else {
            u8::MAX
        }
    };
    let left = || {
        store
            .rows::<BlockKind>()
            .iter()
            .map(node)
            .collect::<Vec<_>>()
    };
    operator.ledger.resume = resume.map(|action| action.resume());
    feed.drain(&mut |update| operator.view.apply(&update))
        .expect("delivered");
    let pass = Pass {
        view: &mut operator.view,
        ledger: &mut operator.ledger,
        ipam: &ipam,
        recheck: &NoRecheck,
        guard,
    };
    let done = pass.run(&policy, now).await;
    let first = left();
    assert!(
        done.failures.is_empty() && done.refusals.is_empty(),
        "{done:?}"
    );
    assert_eq!(
        operator.ledger.resume.is_some(),
        !first.is_empty(),
        "the next pass must know where to resume"
    );
    assert!(
        first.is_empty() || done.next_due == Some(now.steady),
        "deferred actions are due at once: {:?}",
        done.next_due
    );
    feed.drain(&mut |update| operator.view.apply(&update))
        .expect("delivered");
    let pass = Pass {
        view: &mut operator.view,
        ledger: &mut operator.ledger,
        ipam: &ipam,
        recheck: &NoRecheck,
        guard: &NoopGuard,
    };
    pass.run(&policy, now).await;
    assert_eq!(operator.ledger.done.nodes_cleaned, 6);
    [first, left()]
}

#[tokio::test]
async fn releases_of_blocks_resume_in_the_next_pass_after_five_seconds() {
    let nothing = Vec::new;
    assert_eq!(
        release_blocks(&NoopGuard, None).await,
        [nothing(), nothing()]
    );
    // Each reading of the clock takes two seconds.
    let guard = || TestGuard {
        seconds: AtomicUsize::new(0),
        left: AtomicUsize::new(usize::MAX),
    };
    assert_eq!(
        release_blocks(&guard(), None).await,
        [vec![1, 2, 3, 4, 5], nothing()]
    );
    assert_eq!(
        release_blocks(&guard(), Some(Action::ReleaseHost("gone3".into()))).await,
        [vec![0, 1, 2, 4, 5], nothing()],
        "resumes at the given node"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn pausing_during_recheck_stops_all_writes() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let write = |path: &Path, paused: bool| {
        std::fs::write(
            path,
            format!("apiVersion: ipam-operator/v1\nkind: OperatorConfig\npaused: {paused}\n"),
        )
        .expect("written");
    };
    write(file.path(), false);
    let (config, clocks) = (without_limits(), RealClocks::starting_at(None));
    let path = file.path().to_path_buf();
    let (configured, _) =
        FollowedConfig::first(Overrides::default(), Some(path.clone()), clocks.both().wall)
            .expect("valid");
    let leadership = Leadership::alone(clocks);
    let mut context = RunContext::new(
        clocks,
        (configured, config.clone()),
        leadership,
        mpsc::channel(64).0,
        false,
        Box::new(|_| {}),
    );
    let (store, mut feed, mut operator) = cluster(LEAKS, &config);
    let recheck = on_first_query(move || write(&path, true));
    let ipam = Ipam::new(store.clone(), clocks);
    let (status, stop) = (context.observer.status.clone(), context.stop.clone());
    let paused = async {
        super::chart::until("it is paused", async || {
            status.report().is_some_and(|r| r.paused)
        })
        .await;
        status.stop();
        stop.notify_one();
    };
    tokio::join!(
        operator.passes(&ipam, &recheck, &mut feed, &mut context),
        paused
    );
    assert_eq!(allocated(&store), all_leaks());
}

/// A recheck that counts its queries.
#[derive(Default)]
struct CountingRecheck(AtomicUsize);

impl Recheck for CountingRecheck {
    async fn pod(&self, _: &str, _: &str) -> Option<Lookup<PodFacts<String>>> {
        self.0.fetch_add(1, Ordering::Relaxed);
        None
    }
}

#[tokio::test]
async fn no_recheck_after_leadership_is_lost() {
    for (left, asked) in [(0, 0), (usize::MAX, 8)] {
        let config = without_limits();
        let (store, mut feed, mut operator) = cluster(LEAKS, &config);
        feed.drain(&mut |update| operator.view.apply(&update))
            .expect("delivered");
        let (clocks, recheck, policy) = (
            RealClocks::starting_at(None),
            CountingRecheck::default(),
            operator.policy(),
        );
        let guard = TestGuard {
            seconds: AtomicUsize::new(0),
            left: AtomicUsize::new(left),
        };
        let ipam = Ipam::new(store.clone(), clocks);
        let pass = Pass {
            view: &mut operator.view,
            ledger: &mut operator.ledger,
            ipam: &ipam,
            recheck: &recheck,
            guard: &guard,
        };
        pass.run(&policy, clocks.both()).await;
        assert_eq!(recheck.0.into_inner(), asked);
        assert_eq!(
            allocated(&store),
            if left == 0 { all_leaks() } else { Vec::new() }
        );
    }
}

#[tokio::test]
async fn changed_configuration_and_leadership_apply_to_the_next_pass() {
    let paused = OperatorConfig {
        paused: true,
        ..without_limits()
    };
    for acts in [false, true] {
        let (store, mut feed, mut operator) = cluster(
            LEAKS,
            &if acts {
                paused.clone()
            } else {
                without_limits()
            },
        );
        operator.set_active(acts);
        let clocks = RealClocks::starting_at(None);
        let ipam = Ipam::new(store.clone(), clocks);
        operator
            .step(&ipam, &NoRecheck, &mut feed, clocks.both())
            .await
            .expect("success");
        assert_eq!(allocated(&store), all_leaks(), "nothing may be written");
        if acts {
            operator.apply_config(&without_limits());
        } else {
            operator.set_active(true);
        }
        operator
            .step(&ipam, &NoRecheck, &mut feed, clocks.both())
            .await
            .expect("success");
        assert!(allocated(&store).is_empty());
    }
}

/// A recheck whose queries for pods and nodes wait for each other, which succeeds only if they run
/// concurrently.
#[derive(Default)]
struct ConcurrentRecheck {
    pods: Notify,
    nodes: Notify,
}

impl Recheck for ConcurrentRecheck {
    async fn pod(&self, _: &str, _: &str) -> Option<Lookup<PodFacts<String>>> {
        self.nodes.notify_one();
        self.pods.notified().await;
        self.pods.notify_one();
        Some(Lookup::Absent)
    }

    async fn node(&self, _: &str) -> Option<Lookup<LiveNode>> {
        self.nodes.notified().await;
        self.pods.notify_one();
        Some(Lookup::Absent)
    }

    /// Waits far longer than the queries take.
    async fn time_limit(&self) {
        for _ in 0..10_000 {
            tokio::task::yield_now().await;
        }
    }
}

#[tokio::test]
async fn pods_and_nodes_are_rechecked_concurrently() {
    let config = without_limits();
    let (store, mut feed, mut operator) = cluster(LEAKS, &config);
    let clocks = RealClocks::starting_at(None);
    let ipam = Ipam::new(store.clone(), clocks);
    let recheck = ConcurrentRecheck::default();
    operator
        .step(&ipam, &recheck, &mut feed, clocks.both())
        .await
        .expect("success");
    assert!(
        allocated(&store).is_empty(),
        "sequential queries get no answer"
    );
}
