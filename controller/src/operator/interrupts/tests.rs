//! Tests which updates end a running pass.

use std::sync::Arc;

use chrono::TimeDelta;
use ipam::model::{ClusterKind, ConfigKind};
use ipam::store::{Extra, Kind, Revision, Row, Uid};
use ipam_accounting::facts::{NodeFacts, PodFacts, TunnelAddr};
use ipam_client::Invalidated;
use ipam_objects::update::ResourceKind;
use serde_json::json;

use super::*;

fn row<K: Kind<Key = ()>>(value: K::Value) -> Result<RowEvent<K>, String> {
    Ok(RowEvent::Put(Row {
        key: (),
        value,
        revision: Revision("1".into()),
        uid: Uid("u".into()),
        extra: Extra::NONE,
    }))
}

fn config(cooldown_seconds: u32) -> Update {
    Update::Config(row::<ConfigKind>(Config {
        cooldown_seconds,
        ..Config::default()
    }))
}

fn cluster(ready: Option<bool>) -> Update {
    Update::Cluster(row::<ClusterKind>(ClusterInfo {
        guid: "g".into(),
        ready,
    }))
}

fn opt_out(name: &str, says: Option<&str>) -> Update {
    let object =
        json!({ "metadata": { "annotations": { ipam_objects::opt_out::DO_NOT_RELEASE: says } } });
    Update::OptOut(
        ResourceKind::Namespace,
        name.into(),
        says.and_then(|_| OptOut::read(object.as_object()?)),
    )
}

fn settings(other_collector: bool) -> Update {
    Update::Settings(Some(ControllerSettings {
        leak_grace: None,
        unclear: false,
        other_collector,
    }))
}

#[test]
fn only_changed_premises_invalidate_a_plan() {
    let mut view = View::live();
    let updates = [
        config(60),
        cluster(Some(true)),
        opt_out("kept", Some("true")),
        settings(false),
    ];
    updates.iter().for_each(|update| view.apply(update));
    let premises = Premises::from_view(&view);
    let upsets = [
        config(61),
        Update::Config(Err("cannot be decoded".into())),
        Update::Config(Ok(RowEvent::Gone(()))),
        cluster(Some(false)),
        Update::Cluster(Ok(RowEvent::Gone(()))),
        Update::Cluster(Err("cannot be decoded".into())),
        opt_out("new", Some("true")),
        settings(true),
        Update::Settings(None),
        Update::Sync(ResourceKind::Pod, SyncState::NotSynced("410".into())),
        Update::Sync(ResourceKind::Vm, SyncState::NotSynced("410".into())),
        Update::Sync(ResourceKind::Block, SyncState::NotServed),
        Update::OtherGroup(Some(ipam_objects::ApiGroup::V1)),
        holds(|holds| holds.all_handles = true),
        holds(|holds| holds.all_nodes = true),
        holds(|holds| holds.all_blocks = true),
        holds(|holds| holds.nodes = ["n".into()].into()),
        holds(|holds| holds.blocks = ["10.0.0.0/30".parse().expect("a CIDR")].into()),
        holds(|holds| holds.hold_handle("released")),
    ];
    let next = PendingRelease {
        handles: ["released".into()].into(),
        ..PendingRelease::default()
    };
    upsets
        .iter()
        .for_each(|update| assert!(premises.upset_by(update, &next), "{update:?}"));
    // Repeated annotations, which arrive whenever an annotated object is written, and objects that
    // are rechecked before each release.
    let ordinary = updates.into_iter().chain([
        opt_out("kept", None),
        opt_out("new", Some("false")),
        Update::Sync(ResourceKind::Pod, SyncState::Full),
        Update::Sync(ResourceKind::Vm, SyncState::NotServed),
        Update::OtherGroup(None),
        Update::Config(Ok(RowEvent::Synced)),
        Update::Cluster(Ok(RowEvent::Synced)),
        Update::Pod("ns".into(), "p".into(), Lookup::Absent),
        holds(|holds| holds.hold_handle("another")),
    ]);
    ordinary.for_each(|update| assert!(!premises.upset_by(&update, &next), "{update:?}"));
}

fn holds(change: impl FnOnce(&mut Quarantine)) -> Update {
    let mut holds = Quarantine::default();
    change(&mut holds);
    Update::Quarantine(holds)
}

fn block(cidr: &str, seq: i64) -> Update {
    let key: BlockCidr = cidr.parse().expect("a block");
    let value = ipam::Block {
        seq,
        ..ipam::Block::new(key, None, 0).expect("a block")
    };
    let revision = Revision(seq.to_string());
    let uid = Uid("u".into());
    Update::Block(RowEvent::Put(Row {
        key,
        value,
        revision,
        uid,
        extra: Extra::NONE,
    }))
}

#[test]
fn only_the_latest_state_of_a_block_is_kept() {
    let mut kept = Kept::default();
    (0..10_000).for_each(|seq| kept.push(block("10.0.0.0/30", seq)));
    kept.push(block("10.0.0.4/30", 1));
    assert!(kept.size < 10, "{}", kept.size);
    // Only the last state of the quarantine is kept.
    (0..1000).for_each(|n| kept.push(holds(|holds| holds.hold_handle(&n.to_string()))));
    assert!(
        kept.size < 10
            && matches!(&kept.updates.pop(),
                Some(Update::Quarantine(holds)) if holds.handle("999")),
        "{}",
        kept.size
    );
    // After a deletion, the earlier state of a block must not be replaced any more.
    kept.push(Update::Block(RowEvent::Gone(
        "10.0.0.0/30".parse().expect("a block"),
    )));
    kept.push(block("10.0.0.0/30", 1));
    kept.push(block("10.0.0.0/30", 2));
    let text = |update: &Update| match update {
        Update::Block(RowEvent::Put(row)) => format!("{} {}", row.key, row.value.seq),
        _ => "gone".into(),
    };
    let updates: Vec<String> = kept.updates.iter().map(text).collect();
    assert_eq!(
        updates,
        ["10.0.0.0/30 9999", "10.0.0.4/30 1", "gone", "10.0.0.0/30 2"]
    );
}

#[test]
fn pods_report_addresses_until_they_are_finished() {
    let ip = |last: u8| IpAddr::from([10, 0, 0, last]);
    let now = Time::UNIX_EPOCH;
    let pod = |last, from| {
        let facts = PodFacts {
            ips: [ip(9), ip(last)].into_iter().collect(),
            finished_from: from,
            ..PodFacts::default()
        };
        Update::Pod("ns".into(), "p".into(), Lookup::Seen(facts))
    };
    let node = |last| {
        let tunnels = [TunnelAddr {
            tunnel: 0,
            ip: ip(last),
        }]
        .into_iter()
        .collect();
        Update::Node(
            "n".into(),
            Lookup::Seen(NodeFacts {
                tunnels,
                ..NodeFacts::default()
            }),
        )
    };
    assert_eq!(
        (
            reports(&pod(2, None), Some(now)),
            reports(&node(1), Some(now))
        ),
        (vec![ip(9), ip(2)], vec![ip(1)])
    );
    assert_eq!(
        reports(&pod(2, Some(now)), Some(now)),
        Vec::<IpAddr>::new(),
        "network removed"
    );
    assert_eq!(
        reports(&pod(2, Some(now)), None).len(),
        2,
        "unknown without the current time"
    );
    assert_eq!(
        reports(
            &pod(2, Some(now + chrono::TimeDelta::seconds(1))),
            Some(now)
        )
        .len(),
        2,
        "it still runs"
    );
    assert_eq!(
        reports(
            &Update::Pod("ns".into(), "p".into(), Lookup::Absent),
            Some(now)
        ),
        Vec::<IpAddr>::new()
    );
}

#[test]
fn addresses_reported_during_a_pass_are_found_by_block() {
    let updates = [(5, 0), (200, 1)].map(|(last, n)| {
        let facts = PodFacts {
            ips: [IpAddr::from([10, 0, 0, last])].into_iter().collect(),
            ..PodFacts::default()
        };
        Update::Pod("ns".into(), format!("p{n}"), Lookup::Seen(facts))
    });
    let mut source = OneTimeSource(updates.into());
    let watch = Interrupts::new(
        &crate::execute::guard::NoopGuard,
        &View::live(),
        &mut source,
    );
    assert_eq!(watch.halt(), None);
    let reported = |cidr: &str| watch.reported(cidr.parse().expect("a block")).len();
    assert_eq!(
        ["10.0.0.0/30", "10.0.0.4/30", "10.0.0.8/30", "10.0.0.192/26"].map(reported),
        [0, 1, 0, 1]
    );
}

#[test]
fn every_state_of_a_block_is_kept_for_the_record_of_tenancies() {
    let states: Vec<Update> = (0..3).map(|seq| block("10.0.0.0/30", seq)).collect();
    let mut source = OneTimeSource(states.clone());
    let guard = crate::execute::guard::NoopGuard;
    let watch = Interrupts::new(&guard, &View::live(), &mut source).with_every_state(true);
    assert_eq!(watch.halt(), None);
    assert_eq!(watch.into_updates(), states);
}

/// A source that delivers these updates once.
struct OneTimeSource(Vec<Update>);

impl UpdateSource for OneTimeSource {
    fn drain(&mut self, sink: &mut (dyn FnMut(Update) + Send)) -> Result<bool, Invalidated> {
        self.0.drain(..).for_each(&mut *sink);
        Ok(true)
    }

    fn ready(&mut self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }
}

/// A source that delivers no updates, only a clock skew.
struct SkewSource(Arc<Mutex<Option<TimeDelta>>>);

impl UpdateSource for SkewSource {
    fn drain(&mut self, _: &mut (dyn FnMut(Update) + Send)) -> Result<bool, Invalidated> {
        Ok(false)
    }

    fn ready(&mut self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    fn skew(&self) -> Option<TimeDelta> {
        *self.0.lock().expect("not poisoned")
    }
}

#[test]
fn clock_jump_ends_the_pass() {
    let seconds = |s| Some(TimeDelta::seconds(s));
    let cases = [
        (seconds(0), seconds(31), true),
        (seconds(0), None, true),
        (seconds(0), seconds(-30), false),
        (None, seconds(99), false),
    ];
    for (before, now, ends) in cases {
        let skew = Arc::new(Mutex::new(before));
        let mut source = SkewSource(skew.clone());
        let watch = Interrupts::new(
            &crate::execute::guard::NoopGuard,
            &View::live(),
            &mut source,
        );
        assert_eq!(watch.halt(), None);
        *skew.lock().expect("not poisoned") = now;
        assert_eq!(
            watch.halt(),
            ends.then_some(Refusal::Outdated),
            "{before:?} {now:?}"
        );
    }
}

/// A source that delivers a thousand updates per drain, none of which invalidates a plan.
struct EndlessSource;

impl UpdateSource for EndlessSource {
    fn drain(&mut self, sink: &mut (dyn FnMut(Update) + Send)) -> Result<bool, Invalidated> {
        (0..1000).for_each(|n| sink(Update::Pod("ns".into(), format!("p{n}"), Lookup::Absent)));
        Ok(true)
    }

    fn ready(&mut self) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }
}

#[test]
fn too_many_updates_end_the_pass() {
    let mut source = EndlessSource;
    let watch = Interrupts::new(
        &crate::execute::guard::NoopGuard,
        &View::live(),
        &mut source,
    );
    for updates in 1..=263 {
        assert_eq!(watch.halt(), None, "{updates} thousand updates");
    }
    assert_eq!(
        watch.halt(),
        Some(Refusal::Outdated),
        "the limit is reached"
    );
    assert_eq!(watch.into_updates().len(), 263_000, "no update is lost");
}

#[test]
fn size_of_a_block_counts_its_allocations() {
    let Update::Block(RowEvent::Put(mut row)) = block("10.0.0.0/30", 1) else {
        panic!("a block")
    };
    row.value.allocations[..3].fill(Some(0));
    let mut kept = Kept::default();
    kept.push(Update::Block(RowEvent::Put(row)));
    assert_eq!(kept.size, 4);
}

/// The guard of a pass that releases 10.0.0.5 next.
#[derive(Default)]
struct RecordingGuard(Mutex<Vec<&'static str>>);

impl ExecutionGuard for RecordingGuard {
    fn beat(&self) {
        self.0.lock().expect("not poisoned").push("beat");
    }

    fn step(&self, name: &'static str) {
        self.0.lock().expect("not poisoned").push(name);
    }

    fn seconds(&self) -> f64 {
        42.5
    }
}

#[test]
fn conflicting_updates_end_the_pass() {
    let reporting = |last: u8| {
        let facts = PodFacts {
            ips: [IpAddr::from([10, 0, 0, last])].into_iter().collect(),
            ..PodFacts::default()
        };
        Update::Pod("ns".into(), "p".into(), Lookup::Seen(facts))
    };
    let gone = || Update::Pod("ns".into(), "p".into(), Lookup::Absent);
    let cases = [
        (vec![], false),
        (vec![gone()], false),
        (vec![reporting(6)], false),
        (vec![reporting(5)], true),
        (vec![cluster(Some(false)), gone()], true),
    ];
    for (updates, ends) in cases {
        let text = format!("{updates:?}");
        let watching = RecordingGuard::default();
        let mut source = OneTimeSource(updates);
        let watch = Interrupts::new(&watching, &View::live(), &mut source);
        watch.releasing(PendingRelease {
            ips: [IpAddr::from([10, 0, 0, 5])].into(),
            ..PendingRelease::default()
        });
        assert_eq!(watch.halt(), ends.then_some(Refusal::Outdated), "{text}");
        assert_eq!(
            watch.halt(),
            ends.then_some(Refusal::Outdated),
            "second call: {text}"
        );
    }
}

/// A source whose updates have become invalid.
struct InvalidatedSource;

impl UpdateSource for InvalidatedSource {
    fn drain(&mut self, _: &mut (dyn FnMut(Update) + Send)) -> Result<bool, Invalidated> {
        Err(Invalidated("a watch task has ended unexpectedly".into()))
    }

    fn ready(&mut self) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }
}

#[test]
fn invalidated_feed_ends_the_pass_and_progress_is_forwarded() {
    let watching = RecordingGuard::default();
    let mut source = InvalidatedSource;
    let watch = Interrupts::new(&watching, &View::live(), &mut source);
    watch.step("executing");
    watch.beat();
    assert_eq!(
        (watch.seconds(), watch.halt()),
        (42.5, Some(Refusal::Outdated))
    );
    assert_eq!(
        *watching.0.lock().expect("not poisoned"),
        ["executing", "beat"]
    );
}
