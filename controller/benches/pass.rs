//! Benchmarks of a pass: `cargo bench -p ipam-operator`. Measures a full scan, ingestion, report
//! and scrape of a whole cluster, and a pass after a change of one block. The throughput column is
//! per allocation.

use std::collections::VecDeque;

use divan::counter::ItemsCount;
use divan::{Bencher, black_box};
use ipam::model::Config;
use ipam_metrics::MetricsPage;
use ipam_operator::clocks::Now;
use ipam_operator::execute::index_repair::IndexRepair;
use ipam_operator::observe::census::Census;
use ipam_operator::observe::gauges::Gauges;
use ipam_operator::observe::room::Rooms;
use ipam_operator::observe::snapshot::StateSnapshot;
use ipam_operator::observe::usage::usage;
use ipam_operator::plan::plan;
use ipam_operator::state::ledger::Ledger;
use ipam_operator::state::policy::Policy;
use ipam_operator::state::view::View;
use ipam_tests::generated::{Generated, PER_BLOCK, now};

const SIZES: [u32; 3] = [64_000, 150_000, 1_000_000];

fn main() {
    divan::main();
}

fn view(addresses: u32) -> View {
    Generated::new(addresses, 0).view
}

fn policy() -> Policy {
    Policy::default()
}

/// Scans and plans with every block marked as changed and nothing due.
#[divan::bench(args = SIZES, sample_count = 10, sample_size = 1)]
fn scan_and_plan(bencher: Bencher<'_, '_>, n: u32) {
    let (mut view, mut ledger) = (view(n), Ledger::default());
    bencher.counter(ItemsCount::new(n)).bench_local(|| {
        view.cache.mark_all();
        let dirty = view.take_dirty();
        let (plan, remembered) = plan(
            &view,
            &ledger,
            dirty,
            Now::both(now()),
            &policy(),
            &Config::default(),
        );
        ledger = remembered;
        black_box(plan)
    });
}

/// One in 64 addresses is leaked: each of them is evaluated with its handle, and gets a timer.
#[divan::bench(args = SIZES, sample_count = 5, sample_size = 1)]
fn scan_and_plan_leaky(bencher: Bencher<'_, '_>, n: u32) {
    let mut view = Generated::new(n, n / 64).view;
    let mut ledger = Ledger::default();
    bencher.counter(ItemsCount::new(n)).bench_local(|| {
        view.cache.mark_all();
        let dirty = view.take_dirty();
        let (plan, remembered) = plan(
            &view,
            &ledger,
            dirty,
            Now::both(now()),
            &policy(),
            &Config::default(),
        );
        ledger = remembered;
        black_box(plan)
    });
}

/// Applies the change of one block and runs a pass.
#[divan::bench(args = SIZES, sample_count = 200, sample_size = 1)]
fn one_block_pass(bencher: Bencher<'_, '_>, n: u32) {
    let generated = Generated::new(n, 0);
    let mut changes = generated.changes();
    let mut view = generated.view;
    let dirty = view.take_dirty();
    let (_, mut ledger) = plan(
        &view,
        &Ledger::default(),
        dirty,
        Now::both(now()),
        &policy(),
        &Config::default(),
    );
    bencher
        .with_inputs(|| changes.next().expect("endless"))
        .bench_local_values(|update| {
            view.apply(&update);
            let dirty = view.take_dirty();
            let (plan, remembered) = plan(
                &view,
                &ledger,
                dirty,
                Now::both(now()),
                &policy(),
                &Config::default(),
            );
            ledger = remembered;
            black_box(plan)
        });
}

/// Applies a block whose allocations are all new.
#[divan::bench(args = SIZES, sample_count = 200, sample_size = 1)]
fn ingest_block(bencher: Bencher<'_, '_>, n: u32) {
    let generated = Generated::new(n, 0);
    let mut changes = generated.changes();
    let mut view = generated.view;
    bencher
        .counter(ItemsCount::new(PER_BLOCK))
        .with_inputs(|| changes.next().expect("endless"))
        .bench_local_values(|update| view.apply(&update));
}

/// Computes the usage report.
#[divan::bench(args = SIZES, sample_count = 10, sample_size = 1)]
fn make_report(bencher: Bencher<'_, '_>, n: u32) {
    let (view, ledger) = (view(n), Ledger::default());
    bencher.bench_local(|| black_box(usage(&view, &ledger, &Census::default())));
}

/// Encodes the metrics page in chunks, as it is sent: 50 pools and every node.
#[divan::bench(args = SIZES, sample_count = 10, sample_size = 1)]
fn scrape(bencher: Bencher<'_, '_>, n: u32) {
    let (view, ledger, page) = (view(n), Ledger::default(), MetricsPage::default());
    page.publish(usage(&view, &ledger, &Census::default()));
    bencher.bench_local(|| {
        page.pieces()
            .map(|piece| black_box(piece).len())
            .sum::<usize>()
    });
}

/// Computes the reserved addresses of a /8 from the text of 10 000 reservations.
#[divan::bench]
fn reserved_of_a_slash_8(bencher: Bencher<'_, '_>) {
    let entries: Vec<String> = (0..10_000u32)
        .map(|i| format!(" 10.{}.{}.{}/{}", i % 251, i / 251, i % 7 * 32, 27 + i % 6))
        .collect();
    let pool = "10.0.0.0/8".parse().expect("a CIDR");
    bencher.bench(|| {
        black_box(ipam_accounting::reserved::reserved_in_cidr(
            pool,
            entries.iter().map(String::as_str),
        ))
    });
}

/// Computes the detailed gauges.
#[divan::bench(args = SIZES, sample_count = 5, sample_size = 1)]
fn make_gauges(bencher: Bencher<'_, '_>, n: u32) {
    let (view, ledger, policy) = (view(n), Ledger::default(), policy());
    let gauges = Gauges::new(&view, &ledger, &policy, Now::both(now()));
    bencher.bench_local(|| black_box(gauges.samples(&Config::default(), &Census::default())));
}

/// Counts the room of all nodes, each of which may use all 50 pools.
#[divan::bench(args = SIZES, sample_count = 5, sample_size = 1)]
fn count_room(bencher: Bencher<'_, '_>, n: u32) {
    let state = StateSnapshot {
        view: &view(n),
        ledger: &Ledger::default(),
        policy: &policy(),
        inherits_zero_grace: false,
        repairs_index: false,
        adopts: false,
        nearly_full: 0.9,
        low_room: 10,
        now: Now::both(now()),
        skew: None,
        index_repair: &IndexRepair::default(),
        recent: &VecDeque::new(),
    };
    bencher.bench_local(|| black_box(Rooms::count(&state).expect("the view is synced")));
}
