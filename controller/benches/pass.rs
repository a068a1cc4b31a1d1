//! Benchmarks of a pass: `cargo bench -p ipam-operator`. Measures a full scan, ingestion, report
//! and scrape of a whole cluster, and a pass after a change of one block. The throughput column is
//! per allocation.

use std::collections::VecDeque;

use divan::counter::ItemsCount;
use divan::{Bencher, black_box};
use ipam::model::Config;
use ipam_metrics::MetricsPage;
use ipam_objects::Update;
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
use ipam_tests::synthetic::{BLOCK, block, leak_one_a_block, now, view};

const SIZES: [u32; 3] = [64_000, 150_016, 1_000_000];

fn main() {
    divan::main();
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
    let (mut view, mut ledger) = (view(n), Ledger::default());
    leak_one_a_block(&mut view, n);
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
    let (mut view, mut ledger, mut seq) = (view(n), Ledger::default(), 2);
    let dirty = view.take_dirty();
    (_, ledger) = plan(
        &view,
        &ledger,
        dirty,
        Now::both(now()),
        &policy(),
        &Config::default(),
    );
    bencher
        .with_inputs(|| {
            seq += 1;
            block(n / 2 / BLOCK * BLOCK, seq, seq % 2 == 0)
        })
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
    let (mut view, mut seq) = (view(n), 2);
    let update = |seq| -> Update { block(n / 2 / BLOCK * BLOCK, seq, false) };
    bencher
        .counter(ItemsCount::new(BLOCK))
        .with_inputs(|| {
            seq += 1;
            update(seq)
        })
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
