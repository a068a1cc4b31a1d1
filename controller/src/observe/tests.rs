//! Tests of metrics and probes after passes, and after a loss of leadership or of the cluster.

use std::time::Duration;

use ipam::{ErrorClass, SystemClock};
use ipam_accounting::inventory::EmptyKinds;
use ipam_metrics::UsageReport as Counted;
use ipam_objects::Update;
use ipam_objects::update::{ResourceKind, SyncState};

use super::*;
use crate::config::IndexRepairMode;
use crate::execute::event::ActionKind;
use crate::execute::guard::Refusal;
use crate::execute::report::Failure;
use crate::leadership::Leadership;
use crate::observe::changes::empty_kinds;
use crate::operator::tests::{LEAK, Loop, QUIET};
use crate::state::rate::Rate;
use crate::state::view::NotReady;
use crate::testing::Log;

/// Returns the observer of a leader that has published gauges of a cluster.
fn leader() -> (Observer, Leadership) {
    let clocks = RealClocks::starting_at(None);
    let leadership = Leadership::until(0);
    leadership.set_until(Duration::MAX);
    let (status, _) = Status::new(clocks, leadership.clone());
    let (queue, _) = mpsc::channel(1);
    let mut observer = Observer::new(clocks, status, &OperatorConfig::default(), queue, false);
    observer.depend_on(Dependencies::new(|| {
        vec![(
            ipam_client::Dependency::List("IPAMHandle"),
            Duration::from_secs(200),
        )]
    }));
    observer
        .cluster
        .count(&series::FINDINGS, &["block-unowned-empty", "info"], 2_u64);
    let mut out = observer.cluster.clone();
    out.count(&series::LEADER, &[], 1_u64);
    out.count(&series::SYNCED, &["pod"], 1_u64);
    out.count(&series::CONDITION, &["Synced"], 1_u64);
    observer.page.publish_further(out);
    let mut counted = Counted {
        nodes: vec!["a".into()],
        ..Counted::default()
    };
    counted.reclamations.insert(("p".into(), "a".into()), 7);
    counted.in_use.insert(("p".into(), "a".into()), 3);
    observer.page.publish(counted);
    observer
        .conditions
        .set(ConditionType::Synced, true, "", SystemClock.now());
    observer.status.set(PassSummary {
        conditions: observer.conditions.clone(),
        kinds: vec![("pod".into(), None)],
        ..PassSummary::default()
    });
    (observer, leadership)
}

fn has_line(observer: &Observer, line: &str) -> bool {
    observer.page.text().lines().any(|l| l == line)
}

fn has_cluster_metrics(observer: &Observer) -> bool {
    ["ipam_findings{", "ipam_allocations_in_use{"]
        .iter()
        .any(|series| observer.page.text().contains(series))
}

#[test]
fn cluster_metrics_end_with_leadership_even_if_the_loop_hangs() {
    let (observer, leadership) = leader();
    assert!(has_line(&observer, "ipam_operator_leader 1") && has_cluster_metrics(&observer));
    leadership.set_until(Duration::ZERO);
    assert!(
        has_line(&observer, "ipam_operator_leader 0") && !has_cluster_metrics(&observer),
        "{}",
        observer.page.text()
    );
    assert!(
        has_line(
            &observer,
            "ipam_allocations_gc_reclamations{ippool=\"p\",node=\"a\"} 7"
        ),
        "counters are kept"
    );
}

#[test]
fn lost_cluster_leaves_no_gauges() {
    let (mut observer, _) = leader();
    observer.lose_cluster("the store was replaced");
    assert!(!has_cluster_metrics(&observer), "{}", observer.page.text());
    assert!(has_line(
        &observer,
        "ipam_operator_watch_synced{kind=\"pod\"} 0"
    ));
    assert!(has_line(
        &observer,
        "ipam_operator_condition{condition=\"Synced\"} 0"
    ));
    assert!(has_line(
        &observer,
        "ipam_allocations_gc_reclamations{ippool=\"p\",node=\"a\"} 7"
    ));
    assert!(
        has_line(&observer, "ipam_operator_leader 1"),
        "the Lease is still held"
    );
    let (ready, why) = observer.status.ready();
    assert!(
        !ready && why.contains("Synced: the store was replaced"),
        "{why}"
    );
    assert!(
        observer.cluster == Samples::default(),
        "the next pass publishes none either"
    );
}

#[test]
fn silence_is_exported_between_passes() {
    let (observer, _leadership) = leader();
    assert!(has_line(
        &observer,
        "ipam_operator_dependency_silence_seconds{dependency=\"list/IPAMHandle\"} 200"
    ));
    assert!(has_line(
        &observer,
        "ipam_operator_condition{condition=\"DependenciesResponding\"} 0"
    ));
}

#[test]
fn condition_names_the_empty_kinds() {
    let condition = |pods, nodes| {
        let found = empty_kinds(EmptyKinds { pods, nodes });
        (found.status, found.message)
    };
    assert_eq!(condition(false, false), (false, String::new()));
    for (pods, nodes, which) in [
        (true, false, "list of pods is"),
        (false, true, "list of nodes is"),
        (true, true, "pods and nodes"),
    ] {
        let (holds, text) = condition(pods, nodes);
        assert!(holds && text.contains(which), "{text}");
    }
}

/// Asserts that the metrics page contains all of these lines.
fn assert_lines(observer: &Observer, lines: &[&str]) {
    let missing: Vec<&&str> = lines
        .iter()
        .filter(|line| !has_line(observer, line))
        .collect();
    assert!(
        missing.is_empty(),
        "{missing:#?} missing in\n{}",
        observer.page.text()
    );
}

const IN_USE: &str = "ipam_allocations_in_use{ippool=\"p\",node=\"a\"} 1";
const RECLAIMED: &str = "ipam_gc_reclamations_total{ippool=\"p\",reason=\"pod-gone\"} 0";

#[tokio::test]
async fn cluster_metrics_need_an_initial_sync_and_leadership() {
    let mut test = Loop::new(QUIET, |_| {});
    let pods = |sync| Update::Sync(ResourceKind::Pod, sync);
    test.operator
        .view
        .apply(&pods(SyncState::NotSynced("410".into())));
    test.pass().await;
    assert!(
        !test
            .context
            .observer
            .page
            .text()
            .contains("ippool=\"p\",node="),
        "the caches are not synced yet: {}",
        test.context.observer.page.text()
    );
    assert!(
        !test
            .context
            .observer
            .page
            .text()
            .contains("ipam_ippool_available")
    );
    test.operator.view.apply(&pods(SyncState::Full));
    test.pass().await;
    assert_lines(
        &test.context.observer,
        &[
            IN_USE,
            RECLAIMED,
            "ipam_ippool_available{ippool=\"p\"} 255",
            "ipam_operator_leader 1",
        ],
    );
    test.operator
        .view
        .apply(&pods(SyncState::NotSynced("410".into())));
    test.pass().await;
    assert_lines(
        &test.context.observer,
        &[
            IN_USE,
            RECLAIMED,
            "ipam_ippool_available{ippool=\"p\"} 255",
            "ipam_operator_watch_synced{kind=\"pod\"} 0",
        ],
    );
    test.operator.view.apply(&pods(SyncState::Full));
    test.operator.set_active(false);
    test.pass().await;
    assert_lines(
        &test.context.observer,
        &[RECLAIMED, "ipam_operator_leader 0"],
    );
    let page = test.context.observer.page.text();
    assert!(
        !page.contains(IN_USE) && !page.contains("ipam_ippool_available"),
        "{page}"
    );
}

#[tokio::test]
async fn a_zero_grace_period_of_calico_is_explained_in_its_condition() {
    for (grace, status, is_explained) in [("0s", false, true), ("15m", true, false)] {
        let mut test = Loop::new(QUIET, |_| {});
        let spec = serde_json::json!({"controllers": {"node": {"leakGracePeriod": grace}}});
        let object = serde_json::Map::from_iter([("spec".to_owned(), spec)]);
        let (settings, _) = ipam_objects::update::ControllerSettings::read(&object);
        let update = ipam_objects::Update::Settings(Some(settings));
        test.operator.view.apply(&update);
        test.pass().await;
        let mut conditions = test.context.observer.conditions.all();
        let found = conditions.find(|(kind, _)| *kind == ConditionType::OtherCollectorActive);
        let (_, condition) = found.expect("set");
        assert_eq!(
            (condition.status, condition.message.contains("deleted node")),
            (status, is_explained)
        );
    }
}

#[tokio::test]
async fn healthy_cluster_has_good_conditions_and_is_ready() {
    let mut test = Loop::new(QUIET, |_| {});
    test.operator.set_skew(Some(TimeDelta::zero()));
    test.pass().await;
    let line = |condition: &ConditionType| {
        let name = condition.as_str();
        let normal = u8::from(condition.normal());
        format!("ipam_operator_condition{{condition=\"{name}\"}} {normal}")
    };
    let lines: Vec<String> = ConditionType::ALL.iter().map(line).collect();
    assert_lines(
        &test.context.observer,
        &lines.iter().map(String::as_str).collect::<Vec<_>>(),
    );
    assert_lines(
        &test.context.observer,
        &[
            "ipam_operator_mode{mode=\"enforce\"} 1",
            "ipam_operator_mode{mode=\"audit\"} 0",
        ],
    );
    let kinds = "block affinity pool reservation config cluster settings pod node namespace vm vmi";
    let kinds: String = kinds
        .split(' ')
        .map(|kind| format!("{kind} ok\n"))
        .collect();
    let gates = "APIGroupStable open\nSynced open\nClusterMatches open\nDatastoreReady \
                 open\nIPAMConfigValid open\nSelfCheck open\n";
    assert_eq!(
        test.context.observer.status.ready(),
        (true, format!("ok\n{kinds}{gates}active\nleader\n"))
    );
    for kind in [ResourceKind::Pool, ResourceKind::Vm] {
        test.operator
            .view
            .apply(&Update::Sync(kind, SyncState::NotServed));
    }
    test.pass().await;
    let (ready, text) = test.context.observer.status.ready();
    assert!(
        !ready
            && text.contains("\npool not synced: pools (not served)\n")
            && text.contains("\nvm ok\n"),
        "{text}"
    );
}

#[tokio::test]
async fn waiting_actions_are_exported() {
    let two = "block 10.0.0.4/30 left .0=h4:ns/p4@left\nhandles";
    let mut test = Loop::new(&format!("{LEAK}\n{two}"), |config| {
        config.rate = Rate {
            per_pass: 1,
            ..config.rate
        }
    });
    test.pass().await;
    let waiting = |action, n| format!("ipam_operator_actions_waiting{{action=\"{action}\"}} {n}");
    assert_lines(
        &test.context.observer,
        &[
            &waiting("release-address", 1),
            &waiting("release-block", 0),
            &waiting("release-host", 0),
        ],
    );
}

#[tokio::test]
async fn findings_of_the_last_audit_are_exported() {
    let log = Log::default();
    let _installed = log.install();
    let mut test = Loop::new(
        "node a\npool p 10.0.0.0/24 size 30\nblock 10.0.0.0/30 a .0=h0:ns/p0@a\n\
         pod ns/p0 on a ips 10.0.0.0",
        |config| config.index_repair = IndexRepairMode::Report,
    );
    test.pass().await;
    assert!(
        !test.context.observer.page.text().contains("ipam_findings"),
        "no audit has finished yet"
    );
    test.keep_up().await;
    test.audited().await;
    test.later(GAUGE_INTERVAL);
    test.pass().await;
    let found =
        |kind, severity, n| format!("ipam_findings{{kind=\"{kind}\",severity=\"{severity}\"}} {n}");
    assert_lines(
        &test.context.observer,
        &[
            &found("handle-missing", "error", 1),
            &found("handle-orphan", "warning", 0),
        ],
    );
    assert!(
        test.context
            .observer
            .page
            .text()
            .contains("\nipam_findings_last_audit_timestamp_seconds ")
    );
    let lines = log.lines("audit found inconsistencies");
    assert!(
        matches!(&lines[..],
            [one] if one.contains("kind=\"handle-missing\"") && one.contains("count=1 ")),
        "{lines:#?}"
    );
}

/// The receiver of this operator's events is closed.
#[tokio::test]
async fn dropped_and_unsent_events_are_counted() {
    let mut test = Loop::new(LEAK, |_| {});
    test.pass().await;
    assert_eq!(
        test.context.observer.dropped, 1,
        "the event about the released address"
    );
    test.context.observer.events.dropped = 20;
    test.context.observer.unsent.store(300, Ordering::Relaxed);
    test.pass().await;
    assert_lines(
        &test.context.observer,
        &["ipam_operator_events_dropped_total 321"],
    );
}

#[tokio::test]
async fn changes_of_readiness_are_logged_once() {
    let log = Log::default();
    let _installed = log.install();
    let mut test = Loop::new(QUIET, |_| {});
    for (sync, ready, undecided) in [
        (SyncState::Full, 1, 0),
        (SyncState::Full, 1, 0),
        (SyncState::NotSynced("410".into()), 1, 1),
        (SyncState::NotSynced("410".into()), 1, 1),
        (SyncState::Full, 2, 1),
    ] {
        test.operator
            .view
            .apply(&Update::Sync(ResourceKind::Pod, sync));
        test.pass().await;
        assert_eq!(
            (
                log.lines("became ready").len(),
                log.lines("not ready, skipping pass").len()
            ),
            (ready, undecided),
            "{}",
            log.text()
        );
    }
}

/// After a start, the first reason is always that the caches are not synced.
#[tokio::test]
async fn a_locked_datastore_is_logged_after_another_reason() {
    let log = Log::default();
    let _installed = log.install();
    let mut test = Loop::new(QUIET, |_| {});
    let locked = ipam::Row {
        key: (),
        value: ipam::model::ClusterInfo {
            guid: "g".into(),
            ready: Some(false),
        },
        revision: ipam::store::Revision("1".into()),
        uid: ipam::store::Uid("u".into()),
        extra: ipam::store::Extra::NONE,
    };
    let locked = Update::Cluster(Ok(ipam::store::RowEvent::Put(locked)));
    test.operator.view.apply(&locked);
    let listing = SyncState::NotSynced("listing".into());
    for (sync, lines) in [(listing, 0), (SyncState::Full, 1), (SyncState::Full, 1)] {
        let sync = Update::Sync(ResourceKind::Pod, sync);
        test.operator.view.apply(&sync);
        test.pass().await;
        let found = log.lines("datastore locked, skipping pass");
        assert_eq!(found.len(), lines, "{}", log.text());
    }
}

#[test]
fn passes_refusals_and_failures_are_counted_by_reason() {
    let now = SystemClock.now();
    let mut metrics = ProcessMetrics::default();
    let failure = Failure {
        action: ActionKind::ReleaseBlock,
        class: ErrorClass::Conflict,
        text: String::new(),
    };
    for report in [
        PassReport {
            refusals: vec![
                (Refusal::InUse, String::new()),
                (Refusal::InUse, String::new()),
            ],
            ..PassReport::default()
        },
        PassReport {
            failures: vec![failure],
            ..PassReport::default()
        },
        PassReport {
            not_ready: Some(NotReady::DatastoreLocked),
            ..PassReport::default()
        },
        PassReport::default(),
    ] {
        metrics.pass(&report, now);
    }
    let text = metrics.samples(&Totals::default(), true).text();
    for line in [
        "ipam_gc_refusals_total{reason=\"in-use\"} 2",
        "ipam_gc_refusals_total{reason=\"unknown\"} 0",
        "ipam_gc_failures_total{action=\"release-block\",class=\"conflict\"} 1",
        "ipam_gc_failures_total{action=\"release-address\",class=\"conflict\"} 0",
        "ipam_operator_passes_total{result=\"ok\"} 2",
        "ipam_operator_passes_total{result=\"failed\"} 1",
        "ipam_operator_passes_total{result=\"not-ready\"} 1",
    ] {
        assert!(text.lines().any(|l| l == line), "{line} is missing: {text}");
    }
}
