//! Tests of the main loop on an in-memory cluster.
//!
//! Where the runtime's time is paused, it advances to the next timer whenever all tasks are idle.

use std::sync::atomic::{AtomicUsize, Ordering};

use ipam::model::{BlockKind, HandleKind};
use ipam::store::{Freshness, Listing, Table};
use ipam::{Handle, HandleId};
use ipam_accounting::inventory::{AffinityRow, RowState};
use ipam_client::KubeStore;
use ipam_metrics::Samples;
use ipam_objects::Update;
use ipam_objects::update::{ControllerSettings, ResourceKind, SyncState};
use ipam_tests::faulty::{Faulty, row_name};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::*;
use crate::clocks::RealClocks;
use crate::config::IndexRepairMode;
use crate::config::file::FollowedConfig;
use crate::execute::guard::Refusal;
use crate::execute::recheck::NoRecheck;
use crate::leadership::Leadership;
use crate::observe::diagnosis::Known;
use crate::observe::status::PassSummary;
use crate::operator::context::LoopGuard;
use crate::state::ledger::PreviewedAction;
use crate::state::policy::Mode;
use crate::state::sources::MemFeed;
use crate::testing::{Log, cluster, running_ledger};

/// A cluster without leaks: the pods report their addresses.
pub(crate) const QUIET: &str = "node a\npool p 10.0.0.0/24 size 30\nblock 10.0.0.0/30 a \
                                .0=h0:ns/p0@a\npod ns/p0 on a ips 10.0.0.0\nhandles";
/// A leak of a departed node, which is due at once.
pub(crate) const LEAK: &str =
    "node a\npool p 10.0.0.0/24\nblock 10.0.0.0/30 left .0=h0:ns/p0@left\nhandles";

/// More passes than any of these tests needs: reaching this number means a busy loop.
const MAX_PASSES: usize = 500;

/// A source that counts the published passes.
pub(crate) struct Feed {
    feed: MemFeed,
    passes: AtomicUsize,
    /// Interval at which an update is delivered.
    every: Option<Duration>,
    /// If set, each drain delivers a changed grace period, which interrupts a pass.
    grace: Option<TimeDelta>,
    /// The cluster that the source claims to watch.
    pub(crate) cluster: Option<KubeStore>,
    /// Number of updates that it claims to have left.
    pub(crate) waiting: usize,
}

impl UpdateSource for Feed {
    fn drain(&mut self, sink: &mut (dyn FnMut(Update) + Send)) -> Result<bool, Invalidated> {
        if *self.passes.get_mut() > MAX_PASSES {
            return Err(Invalidated("busy loop".into()));
        }
        if let Some(grace) = &mut self.grace {
            *grace += TimeDelta::seconds(1);
            sink(Update::Settings(Some(ControllerSettings {
                leak_grace: Some(*grace),
                unclear: false,
                other_collector: false,
            })));
        }
        self.feed.drain(sink)
    }

    async fn ready(&mut self) {
        match self.every {
            Some(every) => pause(every).await,
            None => std::future::pending().await,
        }
    }

    fn cluster(&self) -> Option<KubeStore> {
        self.cluster.clone()
    }

    fn queue(&self) -> (usize, usize) {
        (self.waiting, self.waiting)
    }

    fn samples(&self) -> Samples {
        self.passes.fetch_add(1, Ordering::Relaxed);
        Samples::default()
    }
}

/// An operator on an in-memory cluster, with its observer.
pub(crate) struct Loop {
    pub(crate) store: Faulty,
    /// The same objects, without faults.
    pub(crate) memory: ipam::MemStore,
    pub(crate) operator: Operator,
    pub(crate) feed: Feed,
    pub(crate) context: RunContext,
}

impl Loop {
    /// Creates the loop. Audits are off unless `config` enables them.
    pub(crate) fn new(script: &str, config: impl FnOnce(&mut OperatorConfig)) -> Self {
        let mut wanted = OperatorConfig {
            index_repair: IndexRepairMode::Off,
            ..OperatorConfig::default()
        };
        config(&mut wanted);
        let (store, feed, view) = cluster(script);
        let clocks = RealClocks::starting_at(None);
        let (configured, _) = FollowedConfig::first(Default::default(), None, clocks.both().wall)
            .expect("the defaults are valid");
        let mut operator = Operator::new(view, &wanted);
        operator.ledger = running_ledger();
        let context = RunContext::new(
            clocks,
            (configured, wanted),
            Leadership::alone(clocks),
            mpsc::channel(64).0,
            false,
            Box::new(|_| {}),
        );
        let feed = Feed {
            feed,
            passes: AtomicUsize::new(0),
            every: None,
            grace: None,
            cluster: None,
            waiting: 0,
        };
        Self {
            memory: store.clone(),
            store: Faulty::new(store),
            operator,
            feed,
            context,
        }
    }

    /// Runs the loop for some time. Returns the number of passes.
    async fn run(&mut self, time: Duration) -> usize {
        let ipam = Ipam::new(self.store.clone(), self.context.clocks);
        let ended = timeout(
            time,
            self.operator
                .passes(&ipam, &NoRecheck, &mut self.feed, &mut self.context),
        )
        .await;
        assert!(ended.is_err(), "{ended:?}");
        std::mem::take(self.feed.passes.get_mut())
    }

    /// Runs a single pass and publishes its results.
    pub(crate) async fn pass(&mut self) {
        let ipam = Ipam::new(self.store.clone(), self.context.clocks);
        let now = self.context.clocks.both();
        let done = self
            .operator
            .step(&ipam, &NoRecheck, &mut self.feed, now)
            .await
            .expect("an in-memory feed stays valid");
        self.operator
            .report(&mut self.context, &self.feed, &done, now);
    }

    pub(crate) async fn keep_up(&mut self) -> bool {
        let ipam = Ipam::new(self.store.clone(), self.context.clocks);
        self.operator
            .audit_and_repair(&ipam, &mut self.feed, &mut self.context)
            .await
    }

    /// Waits, as the main loop does, until the running audit has finished.
    pub(crate) async fn audited(&mut self) {
        for _ in 0..20 {
            if self.operator.audit.is_some() {
                self.operator
                    .wait(&mut self.feed, &mut self.context, None)
                    .await;
            }
        }
        assert!(
            self.operator.audit.is_none() && self.operator.index_repair.at.is_some(),
            "the findings were stored"
        );
    }

    /// Returns whether the status page says that a read has failed. No write may count as refused.
    pub(crate) fn shows_failed_read(&self) -> bool {
        assert!(self.context.observer.refused_writes.messages().is_empty());
        let policy = self.operator.policy();
        let state =
            self.operator
                .snapshot(&policy, self.context.clocks.both(), &self.context.recent);
        !Known::of(&state, &PassSummary::default())
            .facts()
            .gaps
            .is_empty()
    }

    /// Advances the clock.
    pub(crate) fn later(&mut self, by: TimeDelta) {
        let now = self.context.clocks.both().steady + by;
        self.context.clocks = RealClocks::starting_at(Some(now));
    }

    /// Returns the minutes until the next audit is due.
    fn next_audit(&self) -> Option<i64> {
        let now = self.context.clocks.both().steady + TimeDelta::seconds(1);
        (0..60).find(|minutes| {
            self.operator
                .index_repair
                .due(now + TimeDelta::minutes(*minutes))
        })
    }

    async fn blocks(&self) -> usize {
        self.list().await.len()
    }

    async fn addresses_in_use(&self) -> usize {
        let blocks = self.list().await;
        blocks.iter().map(|row| row.value.in_use().len()).sum()
    }

    async fn list(&self) -> Listing<BlockKind> {
        let fresh = Freshness::Latest;
        let blocks = Table::list(&self.store, &Default::default(), fresh).await;
        blocks.expect("listed")
    }
}

#[tokio::test(start_paused = true)]
async fn idle_loop_runs_a_pass_every_five_seconds() {
    assert_eq!(
        Loop::new(QUIET, |_| {}).run(Duration::from_secs(59)).await,
        12
    );
}

#[tokio::test(start_paused = true)]
async fn writes_of_a_pass_trigger_the_next_one() {
    let mut test = Loop::new(LEAK, |_| {});
    test.run(Duration::from_secs(4)).await;
    assert_eq!(
        test.blocks().await,
        0,
        "the address was released, and then the empty block"
    );
}

#[tokio::test(start_paused = true)]
async fn interrupted_passes_do_not_cause_a_busy_loop() {
    let mut test = Loop::new(LEAK, |_| {});
    test.feed.grace = Some(TimeDelta::minutes(1));
    let passes = test.run(Duration::from_secs(10)).await;
    assert!((10..50).contains(&passes), "{passes}");
    assert_eq!(test.blocks().await, 1, "no pass wrote anything");
}

#[tokio::test(start_paused = true)]
async fn frequent_updates_are_debounced() {
    let mut test = Loop::new(QUIET, |_| {});
    test.feed.every = Some(Duration::from_millis(10));
    let passes = test.run(Duration::from_secs(10)).await;
    assert!(
        (30..=40).contains(&passes),
        "{passes} passes for a thousand updates"
    );
}

#[tokio::test(start_paused = true)]
async fn full_scan_finds_leaks_without_updates() {
    for (interval, left) in [(TimeDelta::hours(1), 1), (TimeDelta::zero(), 0)] {
        let mut test = Loop::new(LEAK, |config| config.full_scan = Some(interval));
        test.operator.view.take_dirty();
        test.run(Duration::from_secs(60)).await;
        assert_eq!(test.blocks().await, left, "{interval}");
    }
}

#[test]
fn full_scan_interval_follows_the_grace_period() {
    let interval = |full_scan, grace| {
        let test = Loop::new(QUIET, |config| {
            (config.full_scan, config.leak_grace) = (full_scan, Some(grace))
        });
        test.operator.full_scan_interval()
    };
    let seconds = TimeDelta::seconds;
    assert_eq!(
        interval(Some(seconds(7)), TimeDelta::minutes(15)),
        seconds(7),
        "the configured interval"
    );
    let waits = [0, 1, 60, 900, 7200].map(|grace| interval(None, seconds(grace)).num_seconds());
    assert_eq!(waits, [300, 1, 30, 450, 900]);
}

#[tokio::test(start_paused = true)]
async fn queries_are_answered_with_and_without_updates() {
    for every in [None, Some(Duration::from_millis(10))] {
        let mut test = Loop::new(QUIET, |_| {});
        test.feed.every = every;
        let status = test.context.observer.status.clone();
        let question = status.ask(|state| state.view.cache.blocks().count());
        let (_, answer) = tokio::join!(test.run(Duration::from_secs(1)), question);
        assert_eq!(answer, Some(1), "{every:?}");
    }
}

#[tokio::test]
async fn audit_starts_if_enabled_and_due_and_wakes_the_loop_at_its_end() {
    for (wanted, due, begins) in [
        (IndexRepairMode::Report, true, true),
        (IndexRepairMode::Report, false, false),
        (IndexRepairMode::Off, true, false),
        (IndexRepairMode::Off, false, false),
    ] {
        let mut test = Loop::new(QUIET, |config| config.index_repair = wanted);
        if !due {
            test.operator
                .index_repair
                .postpone(test.context.clocks.both().steady + TimeDelta::hours(1));
        }
        assert!(!test.keep_up().await, "no repairs are pending");
        assert_eq!(test.operator.audit.is_some(), begins, "{wanted:?} {due}");
        if begins {
            test.audited().await;
        }
    }
}

#[tokio::test]
async fn standby_audits_a_minute_later_than_a_leader() {
    let mut test = Loop::new(QUIET, |config| {
        config.index_repair = IndexRepairMode::Report;
    });
    test.operator.set_active(false);
    for (seconds, begins) in [(0, false), (30, false), (30, true)] {
        test.later(TimeDelta::seconds(seconds));
        test.keep_up().await;
        assert_eq!(test.operator.audit.is_some(), begins);
    }
    test.audited().await;
}

#[tokio::test]
async fn failed_audit_is_retried_after_five_minutes() {
    let mut test = Loop::new(QUIET, |_| {});
    test.operator.audited(
        Err((
            ipam::ErrorClass::Forbidden,
            "no right to list handles".into(),
        )),
        &mut test.context,
    );
    assert_eq!(test.next_audit(), Some(5));
    assert!(test.shows_failed_read());
    test.operator
        .index_repair
        .replace(Vec::new(), test.context.clocks.both());
    assert!(!test.shows_failed_read());
}

#[tokio::test(start_paused = true)]
async fn audit_that_takes_too_long_is_reported_and_retried() {
    let mut test = Loop::new(QUIET, |_| {});
    let log = Log::default();
    let _installed = log.install();
    let read = timeout(Duration::ZERO, std::future::pending()).await;
    test.operator.audit_read(Ok(read), &mut test.context);
    let reported = log.lines("not read within 30 min");
    assert_eq!(reported.len(), 1, "{}", log.text());
    assert_eq!(test.next_audit(), Some(5));
}

/// Repairs a handle that counts an unallocated address, after a grace period of three minutes.
/// `meanwhile` runs before the repair, and the next audit is due ten minutes later. Returns whether
/// the repair is left for later, whether the handle still exists, and the minutes until the next
/// audit.
async fn repaired(
    meanwhile: impl AsyncFnOnce(&Loop, &HandleId),
) -> (Loop, (bool, bool, Option<i64>)) {
    let mut test = Loop::new(QUIET, |config| {
        (config.index_repair, config.leak_grace) =
            (IndexRepairMode::Repair, Some(TimeDelta::minutes(3)))
    });
    let id = HandleId::new("h1");
    let value = Handle {
        id: "h1".into(),
        blocks: [("10.0.0.0/30".parse().expect("a block"), 1)].into(),
    };
    Table::<HandleKind>::create(&test.store, &id, value)
        .await
        .expect("created");
    test.keep_up().await;
    test.audited().await;
    assert_eq!(test.operator.index_repair.findings().count(), 1);
    test.later(TimeDelta::minutes(3));
    test.operator
        .index_repair
        .postpone(test.context.clocks.both().steady + TimeDelta::minutes(10));
    meanwhile(&test, &id).await;
    let unfinished = test.keep_up().await;
    let there = Table::<HandleKind>::get(&test.store, &id)
        .await
        .expect("read")
        .is_some();
    let next = test.next_audit();
    (test, (unfinished, there, next))
}

#[tokio::test]
async fn failed_repairs_are_retried_soon() {
    let (test, done) = repaired(async |_, _| {}).await;
    assert_eq!(done, (false, false, Some(10)));
    assert_eq!(
        test.context.observer.counters.repairs.values().sum::<u64>(),
        1
    );
    let changed = repaired(async |test, id| {
        let row = Table::<HandleKind>::get(&test.store, id)
            .await
            .expect("read");
        let mut row = row.expect("found");
        row.value.blocks.values_mut().for_each(|count| *count += 1);
        Table::<HandleKind>::update(&test.store, row)
            .await
            .expect("written");
    });
    assert_eq!(
        changed.await.1,
        (false, true, Some(3)),
        "it is audited again first"
    );
    let (test, refused) = repaired(async |test, id| {
        test.store.fail(
            row_name::<HandleKind>(id),
            Some(ipam::StoreError::Forbidden(
                "no right to write handles".into(),
            )),
        )
    })
    .await;
    assert_eq!(refused, (false, true, Some(5)));
    assert!(
        test.context
            .observer
            .refused_writes
            .messages()
            .iter()
            .any(|why| why.contains("no right to write handles")),
        "{:?}",
        test.context.observer.refused_writes
    );
    let (test, stopped) = repaired(async |test, _| test.context.observer.status.stop()).await;
    assert_eq!(stopped, (true, true, Some(10)), "the repair remains due");
    assert!(test.context.observer.counters.repairs.is_empty());
}

#[test]
fn guard_reports_steps_and_halts_on_shutdown() {
    let test = Loop::new(QUIET, |_| {});
    let watch = test.context.guard();
    let status = &test.context.observer.status;
    assert_eq!((watch.halt(), status.has_beaten()), (None, false));
    watch.beat();
    assert!(status.has_beaten());
    watch.step("planning");
    assert!(
        status.current_step().starts_with("step=planning "),
        "{}",
        status.current_step()
    );
    let before = test.context.clocks.both().steady;
    let by_the_clock = watch.seconds() - (before - Time::UNIX_EPOCH).as_seconds_f64();
    assert!((0.0..60.0).contains(&by_the_clock), "{by_the_clock}");
    status.stop();
    assert_eq!(watch.halt(), Some(Refusal::NotLeader));
}

#[test]
fn changed_configuration_file_halts_the_pass() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let write = |body: &str| {
        std::fs::write(
            file.path(),
            format!("apiVersion: ipam-operator/v1\nkind: OperatorConfig\n{body}"),
        )
        .expect("written")
    };
    write("");
    let now = Time::UNIX_EPOCH;
    let (configured, _) =
        FollowedConfig::first(Default::default(), Some(file.path().into()), now).expect("valid");
    let test = Loop::new(QUIET, |_| {});
    let watch = LoopGuard {
        status: &test.context.observer.status,
        config_file: &configured,
        now,
    };
    assert_eq!(watch.halt(), None);
    write("paused: true\n");
    assert_eq!(watch.halt(), Some(Refusal::Outdated));
}

#[test]
fn changed_mode_resets_previews() {
    let mut test = Loop::new(QUIET, |config| config.mode = Mode::Audit);
    let block = "10.0.0.0/30".parse().expect("a CIDR");
    test.operator
        .ledger
        .show(block, PreviewedAction::Collection, 1);
    let mut config = test.operator.config.clone();
    config.paused = true;
    test.operator.apply_config(&config);
    assert_eq!(test.operator.ledger.shown(), 1);
    config.mode = Mode::Enforce;
    test.operator.apply_config(&config);
    assert_eq!(test.operator.ledger.shown(), 0);
}

#[test]
fn a_new_configuration_makes_an_audit_due_only_if_audits_were_off() {
    for (before, is_due) in [
        (IndexRepairMode::Off, true),
        (IndexRepairMode::Report, false),
    ] {
        let mut operator = Loop::new(QUIET, |config| config.index_repair = before).operator;
        let now = Time::UNIX_EPOCH;
        let hour = TimeDelta::hours(1);
        let policy = operator.policy();
        operator.index_repair.schedule(hour, before, &policy, now);
        let mut config = operator.config.clone();
        config.index_repair = IndexRepairMode::Repair;
        operator.apply_config(&config);
        assert_eq!(operator.index_repair.due(now), is_due, "{before:?}");
    }
}

#[test]
fn new_leader_audits_at_once() {
    let mut operator = Operator::new(View::new(), &OperatorConfig::default());
    let now = Time::UNIX_EPOCH;
    let hour = TimeDelta::hours(1);
    let policy = operator.policy();
    let repair = IndexRepairMode::Repair;
    operator.index_repair.schedule(hour, repair, &policy, now);
    for (active, due) in [(true, false), (false, false), (true, true)] {
        operator.set_active(active);
        assert_eq!(operator.index_repair.due(now), due, "active: {active}");
    }
    operator.index_repair.postpone(now + hour);
    operator.set_active(false);
    operator.set_active(true);
    assert!(!operator.index_repair.due(now), "a retry is not early");
}

#[test]
fn clock_skew_must_be_known_and_small_on_a_live_cluster() {
    let clock_skew = |in_step, skew| {
        let clocks = crate::observe::changes::clock_skew(in_step, skew);
        (clocks.status, clocks.message)
    };
    let config = OperatorConfig::default();
    let mut live = Operator::new(View::live(), &config);
    assert!(!live.policy().in_step);
    let (in_step, text) = clock_skew(live.policy().in_step, live.skew);
    assert!(!in_step && text.contains("not known yet"), "{text}");
    let seconds = |s: i64| Some(TimeDelta::seconds(s));
    for (skew, in_step) in [(30, true), (-30, true), (31, false), (-31, false)] {
        live.set_skew(seconds(skew));
        let (condition, text) = clock_skew(live.policy().in_step, live.skew);
        assert_eq!(
            (live.policy().in_step, condition),
            (in_step, in_step),
            "{skew}"
        );
        assert_eq!(text.contains("not freed"), !in_step, "{text}");
    }
    live.set_skew(None);
    assert!(!live.policy().in_step, "unknown clock skew");
    let dump = Operator::new(View::new(), &config);
    assert!(dump.policy().in_step);
    assert_eq!(
        clock_skew(dump.policy().in_step, dump.skew),
        (true, String::new())
    );
}

#[test]
fn full_scan_follows_when_clocks_begin_or_cease_to_agree() {
    let mut live = Operator::new(View::live(), &OperatorConfig::default());
    let net = "10.0.0.0/30".parse().expect("a CIDR");
    let row = AffinityRow {
        state: RowState::Confirmed,
        revision: "1".into(),
    };
    live.view.cache.put_row("a", net, row);
    let woken = |live: &mut Operator| !live.view.take_dirty().nodes.is_empty();
    assert!(woken(&mut live));
    live.set_skew(Some(TimeDelta::seconds(1)));
    assert!(woken(&mut live));
    live.set_skew(Some(TimeDelta::seconds(2)));
    assert!(!woken(&mut live), "the clocks still agree");
    live.set_skew(Some(TimeDelta::seconds(31)));
    assert!(woken(&mut live));
}

#[tokio::test]
async fn nothing_is_released_until_all_pods_are_known() {
    let mut it = Loop::new(LEAK, |c| c.leak_grace = Some(TimeDelta::nanoseconds(1)));
    for (state, left) in [
        (SyncState::NotSynced("listing".into()), 1),
        (SyncState::Full, 0),
    ] {
        it.operator
            .view
            .apply(&Update::Sync(ResourceKind::Pod, state));
        // After a relist, the first pass only begins the grace period.
        it.pass().await;
        it.pass().await;
        assert_eq!(it.addresses_in_use().await, left);
    }
}

#[tokio::test]
async fn one_list_of_handles_serves_all_batches_of_a_pass() {
    let mut script = String::from("node a\npool p 10.0.0.0/20\n");
    for block in 0..11 {
        let leaks = (0..256).map(|n| format!(".{n}=h{block}-{n}:ns/p{block}-{n}@left"));
        let leaks = Vec::from_iter(leaks).join(" ");
        script += &format!("block 10.0.{block}.0/24 a {leaks}\n");
    }
    let mut it = Loop::new(&(script + "handles"), |c| c.rate.per_second = 0);
    let lists = |it: &Loop| {
        let requests = it.memory.requests();
        let of_handles = requests.get(&(ipam::mem::Verb::List, "IPAMHandle"));
        of_handles.copied().unwrap_or(0)
    };
    let before = lists(&it);
    it.pass().await;
    assert_eq!(it.addresses_in_use().await, 0);
    assert_eq!(it.memory.rows::<HandleKind>().len(), 0);
    assert_eq!(lists(&it) - before, 1);
}
