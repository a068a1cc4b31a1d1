//! Cuts a release at one write, and checks what the operator leaves of it with its default settings.

use chrono::TimeDelta;
use futures::executor::block_on;
use ipam::mem::Verb;
use ipam::model::{AffinityKind, BlockKind, ClusterKind, HandleKind};
use ipam::store::{Extra, Row, StoreError, Table};
use ipam::{BlockCidr, HandleId, Ipam, MemStore, Owner, Time};
use ipam_operator::clocks::{Now, SimClock};
use ipam_operator::config::OperatorConfig;
use ipam_operator::execute::guard::{ExecutionGuard, NoopGuard};
use ipam_operator::execute::index_repair::IndexRepair;
use ipam_operator::execute::recheck::NoRecheck;
use ipam_operator::operator::Operator;
use ipam_operator::state::policy::Mode;
use ipam_operator::state::sources::{MemFeed, UpdateSource as _};
use ipam_tests::faulty::{Faulty, row_name};
use ipam_tests::script::start;

use super::tasks::{allocated, cluster};

/// A node with a block in use, which must survive everything.
const BASE: &str = "node a\npool p 10.0.0.0/16\npod ns/web on a ips 10.0.0.0\n\
    block 10.0.0.0/30 a .0=web:ns/web@a\n";
const SPARE: &str = "10.0.0.4/30";
/// The address of a deleted virtual machine, beside one in use.
const LEAK: &str = "pod ns/db on a ips 10.0.0.4\n\
    block 10.0.0.4/30 a .0=db:ns/db@a .1=vm:vm=ns/v@a\nhandles";

fn cidr(text: &str) -> BlockCidr {
    text.parse().expect("a block")
}

fn block(text: &str) -> String {
    row_name::<BlockKind>(&cidr(text))
}

fn affinity(node: &str, block: &str) -> (Owner, BlockCidr) {
    (Owner::Host(node.into()), cidr(block))
}

fn handle(id: &str) -> String {
    row_name::<HandleKind>(&HandleId::new(id))
}

fn timeout() -> StoreError {
    StoreError::Unavailable("timeout".into())
}

struct Running {
    store: MemStore,
    faulty: Faulty,
    feed: MemFeed,
    operator: Operator,
    now: Time,
}

impl Running {
    /// Starts the operator, and stops one second before the end of the grace period.
    fn new(script: &str) -> Self {
        let config = OperatorConfig::default();
        let (store, feed, operator) = cluster(&format!("{BASE}{script}"), &config);
        let mut running = Self {
            faulty: Faulty::new(store.clone()),
            store,
            feed,
            operator,
            now: start(),
        };
        running.pass();
        running.now += TimeDelta::minutes(15) - TimeDelta::seconds(1);
        running
    }

    fn ipam(&self) -> Ipam<Faulty, SimClock> {
        Ipam::new(self.faulty.clone(), SimClock::new(self.now))
    }

    /// Runs one pass, and returns when the next is due.
    fn pass(&mut self) -> Option<Time> {
        let ipam = self.ipam();
        let now = Now::both(self.now);
        let step = self.operator.step(&ipam, &NoRecheck, &mut self.feed, now);
        block_on(step).expect("valid").next_due
    }

    /// Runs the pass at the end of the grace period.
    fn release(&mut self) {
        self.now += TimeDelta::seconds(1);
        self.pass();
    }

    /// Runs a pass for the latest changes, and then only those that the operator asks for.
    fn run_for(&mut self, time: TimeDelta) {
        let end = self.now + time;
        self.pass();
        while let Some(due) = self.pass().filter(|due| *due <= end) {
            self.now = self.now.max(due);
        }
        self.now = end;
    }

    fn run_a_minute(&mut self) {
        self.run_for(TimeDelta::minutes(1));
    }

    /// Runs a consistency check, and its repairs after a grace period.
    fn check_and_repair(&mut self) {
        self.pass();
        let snapshot = block_on(IndexRepair::read(self.store.clone(), &self.feed)).expect("read");
        let Operator {
            index_repair, view, ..
        } = &mut self.operator;
        index_repair.observe(&snapshot, view, Now::both(self.now));
        self.now += TimeDelta::minutes(15);
        let ipam = self.ipam();
        let repairs = self
            .operator
            .repair_findings(&ipam, &mut self.feed, &NoopGuard, self.now);
        assert_eq!(block_on(repairs).failed, []);
    }

    fn affinities(&self) -> Vec<String> {
        let rows = self.store.rows::<AffinityKind>();
        rows.iter().map(|row| row.key.1.to_string()).collect()
    }

    /// Returns each handle with the sum of its counts.
    fn handles(&self) -> Vec<String> {
        let rows = self.store.rows::<HandleKind>();
        rows.iter()
            .map(|row| format!("{}={}", row.key, row.value.blocks.values().sum::<i64>()))
            .collect()
    }

    fn addresses(&self) -> Vec<String> {
        let ips = allocated(&self.store);
        ips.iter().map(ToString::to_string).collect()
    }

    /// Runs the pass at the end of the grace period, after which the cache gets no further update.
    fn release_without_updates(&mut self) {
        self.feed = MemFeed::new(&MemStore::new());
        self.feed.drain(&mut drop).expect("valid");
        self.release();
    }

    /// Returns the number of reads of single blocks and handles so far.
    fn reads(&self) -> u64 {
        let requests = self.store.requests();
        let of_kind = |kind| requests.get(&(Verb::Get, kind)).copied().unwrap_or(0);
        of_kind("IPAMBlock") + of_kind("IPAMHandle")
    }

    fn half_delete_affinity(&self, node: &str, block: &str) {
        let row = self.store.take::<AffinityKind>(&affinity(node, block));
        self.store.put(row.expect("an affinity"), true);
    }

    fn half_delete_block(&self, block: &str) {
        let row = self.store.take::<BlockKind>(&cidr(block));
        self.store.put(row.expect("a block"), true);
    }
}

#[test]
fn affinity_is_removed_after_its_deletion_was_refused() {
    let mut running = Running::new("block 10.0.0.4/30 a");
    let last = row_name::<AffinityKind>(&affinity("a", SPARE));
    let faulty = running.faulty.clone();
    let refuse = move |_: &MemStore| faulty.fail_once(last, timeout());
    running.faulty.after_write(block(SPARE), refuse);
    running.release();
    assert_eq!(running.affinities(), ["10.0.0.0/30", SPARE]);
    running.run_a_minute();
    assert_eq!(running.affinities(), ["10.0.0.0/30"]);
}

#[test]
fn affinity_is_removed_if_the_deletion_of_its_block_is_unanswered_or_late() {
    for is_late in [false, true] {
        let mut running = Running::new("block 10.0.0.4/30 a");
        if is_late {
            running.faulty.fail_once(block(SPARE), timeout());
        } else {
            running.faulty.lose_answer(block(SPARE));
        }
        running.release();
        assert_eq!(
            running.store.take::<BlockKind>(&cidr(SPARE)).is_some(),
            is_late
        );
        running.run_a_minute();
        assert_eq!(running.affinities(), ["10.0.0.0/30"], "late: {is_late}");
    }
}

#[test]
fn handle_is_corrected_after_a_failed_write_or_a_lost_reply() {
    let faults: [fn(&Faulty); 3] = [
        |faulty| faulty.fail_once(handle("vm"), timeout()),
        |faulty| faulty.fail_once(handle("vm"), StoreError::Invalid("refused".into())),
        |faulty| faulty.lose_answer(block(SPARE)),
    ];
    for stage in faults {
        let mut running = Running::new(LEAK);
        stage(&running.faulty);
        running.release();
        assert_eq!(running.handles(), ["db=1", "vm=1", "web=1"]);
        running.run_a_minute();
        assert_eq!(running.addresses(), ["10.0.0.0", "10.0.0.4"]);
        assert_eq!(running.handles(), ["db=1", "web=1"]);
    }
}

/// The block becomes empty, and is released while the handle cannot be written.
#[test]
fn handle_is_corrected_within_a_minute_of_the_end_of_a_lasting_fault() {
    let mut running = Running::new("node b\nblock 10.0.0.4/30 b .1=vm:vm=ns/v@b\nhandles");
    running.faulty.fail(handle("vm"), Some(timeout()));
    running.release();
    running.run_for(TimeDelta::minutes(5));
    running.store.take::<BlockKind>(&cidr(SPARE));
    running.faulty.fail(handle("vm"), None);
    running.run_a_minute();
    assert_eq!(running.handles(), ["web=1"]);
}

#[test]
fn handle_in_two_blocks_is_corrected_if_one_reply_is_lost() {
    let script = format!("block 10.0.0.8/30 a .1=vm:vm=ns/v@a\n{LEAK}");
    let mut running = Running::new(&script);
    running.faulty.lose_answer(block(SPARE));
    running.release();
    running.run_a_minute();
    assert_eq!(running.addresses(), ["10.0.0.0", "10.0.0.4"]);
    assert_eq!(running.handles(), ["db=1", "web=1"]);
}

#[test]
fn handle_stays_while_its_block_has_the_address() {
    let mut running = Running::new(LEAK);
    running.faulty.fail(block(SPARE), Some(timeout()));
    running.release();
    running.run_a_minute();
    assert_eq!(running.addresses(), ["10.0.0.0", "10.0.0.4", "10.0.0.5"]);
    assert_eq!(running.handles(), ["db=1", "vm=1", "web=1"]);
}

#[test]
fn writes_of_unknown_outcome_cost_no_more_reads_than_refused_ones() {
    let reads_after = |error| {
        let mut running = Running::new(LEAK);
        running.faulty.fail(block(SPARE), Some(error));
        running.release();
        running.run_for(TimeDelta::minutes(30));
        assert_eq!(running.handles(), ["db=1", "vm=1", "web=1"]);
        running.reads()
    };
    let refused = reads_after(StoreError::Invalid("refused".into()));
    assert!(refused > 10, "{refused}");
    assert_eq!(reads_after(timeout()), refused);
}

/// The handle also counts an address that the plugin has yet to write to the block.
#[test]
fn address_of_several_failed_writes_is_subtracted_once() {
    let mut running = Running::new(LEAK);
    let found = running.store.peek::<HandleKind>(&HandleId::new("vm"));
    let (mut row, _) = found.expect("a handle");
    row.value.blocks.insert(cidr(SPARE), 2);
    running.store.put(row, false);
    running.faulty.fail(block(SPARE), Some(timeout()));
    running.release();
    running.run_a_minute();
    running.faulty.fail(block(SPARE), None);
    running.faulty.lose_answer(block(SPARE));
    running.run_for(TimeDelta::minutes(10));
    assert_eq!(running.addresses(), ["10.0.0.0", "10.0.0.4"]);
    assert_eq!(running.handles(), ["db=1", "vm=1", "web=1"]);
}

#[test]
fn last_attempt_for_a_handle_ignores_the_cache() {
    let mut running = Running::new(LEAK);
    running.faulty.lose_answer(block(SPARE));
    running.release_without_updates();
    running.run_for(TimeDelta::minutes(5));
    assert_eq!(running.handles(), ["db=1", "vm=1", "web=1"]);
    running.run_for(TimeDelta::minutes(10));
    assert_eq!(running.handles(), ["db=1", "web=1"]);
}

/// The retry in the second block succeeds before the cache shows the release in the first.
#[test]
fn handle_in_two_blocks_is_corrected_although_the_cache_lags() {
    let script = format!("block 10.0.0.8/30 a .1=vm:vm=ns/v@a\n{LEAK}");
    let mut running = Running::new(&script);
    running.faulty.lose_answer(block(SPARE));
    running.faulty.fail_once(block("10.0.0.8/30"), timeout());
    running.release_without_updates();
    running.run_a_minute();
    assert_eq!(running.addresses(), ["10.0.0.0", "10.0.0.4"]);
    assert_eq!(running.handles(), ["db=1", "web=1"]);
}

/// Rolls Calico back between the plan of a pass and its execution.
struct Rollback(MemStore);

impl ExecutionGuard for Rollback {
    fn step(&self, name: &'static str) {
        if name == "executing" {
            let (row, _) = self.0.peek::<ClusterKind>(&()).expect("stored");
            let extra = Extra::new(r#"{"spec": {"calicoVersion": "v3.32.1"}}"#);
            self.0.put(Row { extra, ..row }, false);
        }
    }
}

/// A pod reports the cooling address 10.0.0.4, which a release without a cooldown would free.
#[test]
fn rollback_during_a_pass_frees_no_address_that_a_pod_reports() {
    let mut running = Running::new(
        "calico v3.33.0\ncooldown 1200\npod ns/db on a ips 10.0.0.4\n\
         block 10.0.0.4/30 a .0~1s .1=h1:ns/p1@a\nblock 10.0.0.8/30 a .1=h2:ns/p2@a",
    );
    running.now += TimeDelta::seconds(1);
    let ipam = running.ipam();
    let rollback = Rollback(running.store.clone());
    let now = Now::both(running.now);
    let pass = running
        .operator
        .guarded_step(&ipam, &NoRecheck, &mut running.feed, now, &rollback);
    assert!(block_on(pass).expect("valid").is_outdated());
    running.run_a_minute();
    // These include the cooling addresses.
    assert_eq!(running.addresses(), ["10.0.0.0", "10.0.0.4", "10.0.0.5"]);
}

#[test]
fn address_is_not_released_while_its_handle_cannot_be_read() {
    let mut running = Running::new(LEAK);
    running.faulty.fail_reading(handle("vm"), timeout());
    running.release();
    assert_eq!(running.addresses(), ["10.0.0.0", "10.0.0.4", "10.0.0.5"]);
    assert!(running.faulty.never().is_empty());
    running.run_a_minute();
    assert_eq!(running.addresses(), ["10.0.0.0", "10.0.0.4"]);
    assert_eq!(running.handles(), ["db=1", "web=1"]);
}

/// The plugin has counted a new address, and has yet to write its block.
#[test]
fn handle_that_the_plugin_counts_again_stays() {
    let mut running = Running::new(LEAK);
    running.faulty.fail_once(handle("vm"), timeout());
    running.release();
    let found = running.store.peek::<HandleKind>(&HandleId::new("vm"));
    let (mut row, _) = found.expect("left behind");
    row.value.blocks.insert(cidr(SPARE), 2);
    block_on(Table::<HandleKind>::update(&running.store, row)).expect("counted");
    running.run_a_minute();
    assert_eq!(running.handles(), ["db=1", "vm=2", "web=1"]);
}

#[test]
fn count_of_a_lost_block_stays() {
    let mut running = Running::new(LEAK);
    running.faulty.fail_once(block(SPARE), timeout());
    running.release();
    running.store.take::<BlockKind>(&cidr(SPARE));
    running.run_a_minute();
    assert_eq!(running.handles(), ["db=1", "vm=1", "web=1"]);
}

/// Returns whether the half-deleted affinity of node `b`, and its half-deleted block, outlast a
/// consistency check.
fn outlast_check(script: &str, change: impl Fn(&mut OperatorConfig)) -> (bool, bool) {
    let mut running = Running::new(script);
    let mut config = OperatorConfig::default();
    change(&mut config);
    running.operator.apply_config(&config);
    running.half_delete_affinity("b", SPARE);
    running.half_delete_block(SPARE);
    running.check_and_repair();
    assert_eq!(running.affinities(), ["10.0.0.0/30"]);
    let store = &running.store;
    (
        store.peek::<AffinityKind>(&affinity("b", SPARE)).is_some(),
        store.peek::<BlockKind>(&cidr(SPARE)).is_some(),
    )
}

#[test]
fn half_deleted_objects_are_removed_unless_an_empty_block_would_be_kept() {
    let empty = "node b\nblock 10.0.0.4/30 b\n";
    assert_eq!(outlast_check(empty, |_| {}), (false, false));
    let with_address = "node b\nblock 10.0.0.4/30 b .0=h:ns/p@b";
    assert_eq!(outlast_check(with_address, |_| {}), (false, true));
    for reason in [
        "pod ns/p on b ips 10.0.0.5",
        "opt-out node b",
        "opt-out pool p",
        "node b migrating",
        "hold block 10.0.0.4/30",
    ] {
        let script = format!("{empty}{reason}");
        assert_eq!(outlast_check(&script, |_| {}), (true, true), "{reason}");
    }
    let settings: [fn(&mut OperatorConfig); 3] = [
        |config| config.mode = Mode::Audit,
        |config| config.paused = true,
        |config| config.leak_grace = Some(TimeDelta::zero()),
    ];
    for change in settings {
        assert_eq!(outlast_check(empty, change), (true, true));
    }
}

#[test]
fn half_deleted_handle_is_only_reported() {
    let mut running = Running::new("handles");
    let id = HandleId::new("web");
    let row = running.store.take::<HandleKind>(&id);
    running.store.put(row.expect("a handle"), true);
    running.check_and_repair();
    assert!(running.store.peek::<HandleKind>(&id).is_some());
}

/// Calico's plugin finds a half-deleted block only through its affinity.
#[test]
fn affinity_stays_until_its_half_deleted_block_is_removed() {
    let mut running = Running::new("block 10.0.0.4/30 a\nrow a 10.0.0.4/30 pendingDeletion");
    running.half_delete_block(SPARE);
    running.run_a_minute();
    assert_eq!(running.affinities(), ["10.0.0.0/30", SPARE]);
    running.check_and_repair();
    running.run_a_minute();
    assert!(running.store.peek::<BlockKind>(&cidr(SPARE)).is_none());
    assert_eq!(running.affinities(), ["10.0.0.0/30"]);
}
