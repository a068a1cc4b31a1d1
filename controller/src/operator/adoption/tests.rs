//! Tests of the operator's adoption on its thread, which is cancelled after each of its writes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ipam::MemStore;
use ipam::mem::StoredKind;
use ipam::model::{AffinityKind, BlockKind, ClusterInfo, ClusterKind, HandleKind};
use ipam::store::{Extra, Freshness, Listing, Revision, Row, Scanned, Table, Uid};
use ipam_objects::facts::CoreObject;
use ipam_tests::faulty::Faulty;
use serde_json::json;
use tokio::sync::{Notify, mpsc};

use super::*;
use crate::clocks::RealClocks;
use crate::operator::tests::{Loop, QUIET};

/// The pods on node `a`. The first has its allocation, and the block of the last two is lost.
const PODS: [(&str, &str); 4] = [
    ("p0", "10.0.0.0"),
    ("p1", "10.0.0.1"),
    ("p8", "10.0.0.64"),
    ("p9", "10.0.0.65"),
];

/// The objects after the adoption.
const ADOPTED: [&str; 10] = [
    "10.0.0.0 h0",
    "10.0.0.1 adopted.p1",
    "10.0.0.64 adopted.p8",
    "10.0.0.65 adopted.p9",
    "adopted.p1 counts 1",
    "adopted.p8 counts 1",
    "adopted.p9 counts 1",
    "affinity 10.0.0.0/26 true",
    "affinity 10.0.0.64/26 true",
    "h0 counts 1",
];

/// A store that withholds the answer to one write, which has taken effect.
#[derive(Clone)]
struct Stalling {
    store: Faulty,
    /// Number of the write, from 1.
    at: usize,
    writes: Arc<AtomicUsize>,
    /// Announces the stall, and is closed when the adoption has ended.
    stalled: mpsc::UnboundedSender<()>,
    answer: Arc<Notify>,
}

impl Stalling {
    async fn answered<T>(&self, result: T) -> T {
        if self.writes.fetch_add(1, Ordering::SeqCst) + 1 == self.at {
            self.stalled.send(()).expect("the test waits");
            self.answer.notified().await;
            // The answer of a server arrives in a later poll, however quick the test has been.
            tokio::task::yield_now().await;
        }
        result
    }
}

impl<K: StoredKind> Table<K> for Stalling {
    async fn get(&self, key: &K::Key) -> Result<Option<Row<K>>, StoreError> {
        Table::<K>::get(&self.store, key).await
    }

    async fn list(&self, select: &K::Select, fresh: Freshness) -> Result<Listing<K>, StoreError> {
        Table::<K>::list(&self.store, select, fresh).await
    }

    async fn create(&self, key: &K::Key, value: K::Value) -> Result<Row<K>, StoreError> {
        let written = Table::<K>::create(&self.store, key, value).await;
        self.answered(written).await
    }

    async fn update(&self, row: Row<K>) -> Result<Row<K>, StoreError> {
        let written = Table::<K>::update(&self.store, row).await;
        self.answered(written).await
    }

    async fn delete(&self, row: &Row<K>) -> Result<(), StoreError> {
        let written = Table::<K>::delete(&self.store, row).await;
        self.answered(written).await
    }

    async fn scan(&self, each: &mut (dyn FnMut(Scanned<K>) + Send)) -> Result<(), StoreError> {
        Table::<K>::scan(&self.store, each).await
    }

    async fn purge(&self, row: &Row<K>) -> Result<(), StoreError> {
        let written = Table::<K>::purge(&self.store, row).await;
        self.answered(written).await
    }
}

fn pods_and_nodes() -> Vec<CoreObject> {
    let pods = PODS.map(|(name, ip)| {
        json!({"kind": "Pod", "metadata": {"namespace": "ns", "name": name, "uid": name},
            "spec": {"nodeName": "a"}, "status": {"phase": "Running", "podIP": ip}})
    });
    let node = json!({"kind": "Node", "metadata": {"name": "a"}});
    let decode = |object| serde_json::from_value(object).expect("a pod or node");
    pods.into_iter().chain([node]).map(decode).collect()
}

/// Returns an operator that adopts with one request at a time, and its store.
fn operator() -> (Loop, MemStore) {
    let mut script =
        "node a\npool p 10.0.0.0/24\nblock 10.0.0.0/26 a .0=h0:ns/p0@a\nhandles".to_owned();
    for (name, ip) in PODS {
        script += &format!("\npod ns/{name} on a ips {ip}");
    }
    let test = Loop::new(&script, |config| {
        config.adopt = true;
        config.max_in_flight = 1;
    });
    let store = test.memory.clone();
    (test, store)
}

#[tokio::test]
async fn addresses_that_were_dismissed_return_when_calico_is_stated() {
    // The tunnel shows that Calico runs on the node.
    let script = "node a cidr 10.0.0.0/24 tunnels ipip=10.9.0.1\npool p 10.0.0.0/24\n\
                  pod ns/p0 on a ips 10.0.0.2";
    let mut test = Loop::new(script, |_| {});
    test.pass().await;
    let due = |test: &mut Loop| {
        let mut found = Vec::new();
        for _ in 0..3 {
            let now = test.context.clocks.both().steady;
            let suspects = test.operator.due_suspects(now).unwrap_or_default();
            found.extend(addresses(&suspects.cases).map(|ip| ip.to_string()));
            test.later(RETRY);
        }
        found.dedup();
        found
    };
    assert_eq!(due(&mut test), [""; 0]);
    let mut config = test.operator.config.clone();
    config.assigned_by = Some(ipam::audit::Assigner::Calico);
    test.operator.apply_config(&config);
    assert_eq!(due(&mut test), ["10.0.0.2"]);
}

#[tokio::test]
async fn nothing_is_adopted_before_the_hints_are_read() {
    let (mut test, _) = operator();
    test.operator.await_hints();
    assert!(due_adoption(&mut test).await.is_none());
    let now = test.context.clocks.both().steady;
    test.operator
        .learn_hints(ipam::audit::AssignerHints::default(), now);
    let due = due_adoption(&mut test).await.expect("an adoption");
    let wanted = Vec::from_iter(due.wanted.iter().map(ToString::to_string));
    assert_eq!(wanted, ["10.0.0.1", "10.0.0.64", "10.0.0.65"]);
}

#[tokio::test]
async fn a_statement_does_not_wait_for_the_hints() {
    let (mut test, _) = operator();
    test.operator.await_hints();
    test.operator.config.assigned_by = Some(ipam::audit::Assigner::Calico);
    assert!(due_adoption(&mut test).await.is_some());
}

/// Runs a pass, lets the suspects settle, and reads them again. Returns what is to be adopted.
async fn due_adoption(test: &mut Loop) -> Option<DueAdoption> {
    test.pass().await;
    let mut found = None;
    for _ in 0..2 {
        let now = test.context.clocks.both().steady;
        found = test.operator.due_suspects(now).or(found);
        test.later(RETRY);
    }
    let suspects = found?;
    let read: Vec<IpAddr> = addresses(&suspects.cases).collect();
    let confirmed = adoption::confirm(&test.store, &pods_and_nodes(), suspects).await;
    let confirmed = confirmed.expect("readable");
    let observer = &mut test.context.observer;
    test.operator.observe_suspects(&read, &confirmed, observer)
}

async fn until_done(test: &mut Loop) {
    let thread = test.operator.adoption.thread.as_mut();
    let step = thread.expect("an adoption runs").await;
    test.operator
        .adoption_step_done(step, &test.feed, &mut test.context);
}

/// Describes the allocations, the handles, and whether each affinity is confirmed.
fn objects(store: &MemStore) -> Vec<String> {
    let mut lines = Vec::new();
    for row in store.rows::<BlockKind>() {
        for (ordinal, entry) in row.value.allocated() {
            let ip = row.key.ip(ordinal).expect("in the block");
            lines.push(format!(
                "{ip} {}",
                entry.handle.as_deref().expect("a handle")
            ));
        }
    }
    for row in store.rows::<HandleKind>() {
        for count in row.value.blocks.values() {
            lines.push(format!("{} counts {count}", row.key));
        }
    }
    for row in store.rows::<AffinityKind>() {
        lines.push(format!(
            "affinity {} {}",
            row.key.1,
            row.value.state.is_confirmed()
        ));
    }
    lines.sort();
    lines
}

/// Checks that nothing is lost or wrong, and that node `a` cannot assign from the lost block before
/// that has all its addresses.
fn assert_harmless(found: &[String]) {
    let has = |prefix: &str| found.iter().any(|line| line.starts_with(prefix));
    let is_expected =
        |line: &String| ADOPTED.contains(&line.as_str()) || line == "affinity 10.0.0.64/26 false";
    assert!(found.iter().all(is_expected), "{found:?}");
    assert!(has("10.0.0.0 h0") && has("h0 counts 1"), "{found:?}");
    assert_eq!(has("10.0.0.64 "), has("10.0.0.65 "), "{found:?}");
    assert!(
        has("10.0.0.64 ") || !has("affinity 10.0.0.64/26"),
        "{found:?}"
    );
    for (name, ip) in &PODS[1..] {
        let is_counted = has(&format!("adopted.{name} counts 1"));
        assert!(is_counted || !has(&format!("{ip} ")), "{found:?}");
    }
}

fn set_ready(store: &MemStore, is_ready: bool) {
    let row = Row {
        key: (),
        value: ClusterInfo {
            guid: "g".into(),
            ready: Some(is_ready),
        },
        revision: Revision(is_ready.to_string()),
        uid: Uid("u".into()),
        extra: Extra::NONE,
    };
    store.put::<ClusterKind>(row, false);
}

/// Why an adoption must end.
#[derive(Clone, Copy, Debug)]
enum Cause {
    /// Leadership ends while the main loop is busy, so the thread itself must notice.
    Leadership,
    /// The datastore is locked.
    Gate,
}

/// Cancels an adoption after a write, and lets the next one complete it. Returns false if the adoption
/// has fewer writes.
async fn cancel_and_complete(cause: Cause, at: usize) -> bool {
    let (mut test, store) = operator();
    let due = due_adoption(&mut test).await.expect("three addresses");
    let (stalled, mut stalls) = mpsc::unbounded_channel();
    let writes = Arc::<AtomicUsize>::default();
    let answer = Arc::<Notify>::default();
    let stalling = Stalling {
        store: test.store.clone(),
        at,
        writes: writes.clone(),
        stalled,
        answer: answer.clone(),
    };
    test.operator
        .start_adoption(due, stalling, pods_and_nodes(), &mut test.context);
    if stalls.recv().await.is_none() {
        return false;
    }
    test.operator.end_forbidden_adoption();
    assert!(test.operator.adoption.thread.is_some(), "still permitted");
    match cause {
        Cause::Leadership => {
            test.context.leadership.set_until(std::time::Duration::ZERO);
            answer.notify_one();
            until_done(&mut test).await;
            // The next leader knows nothing of the adoption.
            test.context = operator().0.context;
            test.operator.adoption = AdoptionWork::default();
        }
        Cause::Gate => {
            set_ready(&store, false);
            test.pass().await;
            test.operator.end_forbidden_adoption();
            answer.notify_one();
            assert_eq!(stalls.recv().await, None, "the thread ends");
            assert!(due_adoption(&mut test).await.is_none());
            set_ready(&store, true);
        }
    }
    assert_eq!(writes.load(Ordering::SeqCst), at, "{cause:?}");
    assert_harmless(&objects(&store));

    if let Some(due) = due_adoption(&mut test).await {
        let store = test.store.clone();
        test.operator
            .start_adoption(due, store, pods_and_nodes(), &mut test.context);
        until_done(&mut test).await;
    }
    assert_eq!(objects(&store), ADOPTED, "{cause:?} after write {at}");
    true
}

#[tokio::test]
async fn a_cancelled_adoption_writes_no_more_does_no_harm_and_is_completed() {
    for cause in [Cause::Leadership, Cause::Gate] {
        let mut writes = 0;
        while cancel_and_complete(cause, writes + 1).await {
            writes += 1;
        }
        assert_eq!(writes, 6, "three handles, two blocks and an affinity");
    }
}

#[test]
fn blocks_are_looked_at_again_after_every_adoption_and_every_failure() {
    let down = StoreError::Unavailable("down".into());
    for step in [
        Ok(AdoptionStep::Adopted(Ok(Report::default()))),
        Ok(AdoptionStep::Adopted(Err(ipam::Error::Conflict))),
        Ok(AdoptionStep::Read(Vec::new(), Err(down))),
        Err(ThreadError::Panicked("adoption")),
    ] {
        assert!(may_leave_blocks_unfinished(&step), "{step:?}");
    }
    let read = Ok(AdoptionStep::Read(Vec::new(), Ok(Survey::default())));
    assert!(!may_leave_blocks_unfinished(&read));
}

#[tokio::test]
async fn blocks_are_looked_at_a_minute_after_a_failure() {
    let (mut test, _) = operator();
    let before = test.context.clocks.both().steady;
    let failure = Err(ThreadError::Panicked("adoption"));
    test.operator
        .adoption_step_done(failure, &test.feed, &mut test.context);
    let at = test.operator.adoption.finish_at.expect("a time");
    assert_eq!((at - before).num_minutes(), 1);
}

/// Returns the addresses that are due for a second read; `None` if no read is due.
fn due_after(test: &mut Loop, seconds: i64) -> Option<Vec<String>> {
    let now = Time::UNIX_EPOCH + TimeDelta::seconds(seconds);
    let due = test.operator.due_suspects(now)?;
    Some(addresses(&due.cases).map(|ip| ip.to_string()).collect())
}

#[test]
fn permission_to_adopt_causes_no_needless_reads() {
    let mut healthy = Loop::new(QUIET, |config| config.adopt = true);
    assert_eq!(due_after(&mut healthy, 0), None);
    let (mut test, _) = operator();
    let reads = [0, 20, 39, 40].map(|seconds| due_after(&mut test, seconds).is_some());
    assert_eq!(reads, [false, true, false, true]);
}

#[test]
fn of_two_unconfirmed_addresses_only_the_one_on_a_foreign_node_is_not_read_again() {
    let script = "node a\nnode c migrating\npool p 10.0.0.0/24\n\
                  block 10.0.0.0/29 a .0=h0:ns/p0@a\npod ns/p0 on a ips 10.0.0.0\n\
                  pod ns/lost on a ips 10.0.0.5\npod ns/other on c ips 10.0.0.33 sandbox 1";
    let mut test = Loop::new(script, |_| {});
    assert_eq!(due_after(&mut test, 0), None);
    let both = ["10.0.0.5", "10.0.0.33"];
    assert_eq!(due_after(&mut test, 20).expect("a read"), both);
    let read = both.map(|ip| ip.parse().expect("an address"));
    let observer = &mut test.context.observer;
    test.operator
        .observe_suspects(&read, &Survey::default(), observer);
    assert_eq!(due_after(&mut test, 40).expect("a read"), ["10.0.0.5"]);
}

#[test]
fn suspects_are_reviewed_at_most_every_four_seconds() {
    let (mut test, _) = operator();
    let start = test.context.clocks.both().steady;
    // They have settled after 20 s.
    for (seconds, confirmed) in [(0, 0), (19, 0), (21, 0), (25, 3)] {
        let now = start + TimeDelta::seconds(seconds);
        test.context.clocks = RealClocks::starting_at(Some(now));
        test.operator
            .watch_unallocated(&test.feed, &mut test.context);
        let found = test.operator.view.unallocated.confirmed().count();
        assert_eq!(found, confirmed, "after {seconds} s");
    }
}

#[test]
fn a_refused_read_is_shown_until_a_retry_succeeds() {
    let (mut test, _) = operator();
    let due_in = |test: &mut Loop, seconds| {
        test.later(TimeDelta::seconds(seconds));
        test.operator
            .due_suspects(test.context.clocks.both().steady)
    };
    due_in(&mut test, 0);
    let survey = due_in(&mut test, 600).expect("a read");
    let read: Vec<IpAddr> = addresses(&survey.cases).collect();
    let refused = AdoptionStep::Read(read.clone(), Err(StoreError::Forbidden("no".into())));
    test.operator
        .adoption_step_done(Ok(refused), &test.feed, &mut test.context);
    assert!(due_in(&mut test, 4).is_none());
    let survey = due_in(&mut test, 12).expect("a retry");
    assert!(test.shows_failed_read());
    test.operator
        .observe_suspects(&read, &survey, &mut test.context.observer);
    assert!(!test.shows_failed_read());
}
