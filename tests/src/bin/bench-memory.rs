//! Measures resident memory: of a process that has read a view, by number of allocations, and of an
//! audit by number of handles. Each size runs in a process of its own. The figure of a view includes
//! what the allocator keeps of the reader's memory.
//!
//! `bench-memory` runs everything, `bench-memory audit [N]` only the audit.

use std::io::Write as _;
use std::process::Command;

use ipam::audit::{AuditSnapshot, MissingKinds, audit};
use ipam::{Clock as _, SystemClock};
use ipam_client::{Access, Connection, KubeStore};
use ipam_million::server::{Limits, Server};
use ipam_objects::ApiGroup;
use ipam_operator::clocks::Now;
use ipam_operator::plan::plan;
use ipam_operator::state::ledger::Ledger;
use ipam_operator::state::policy::Policy;
use ipam_tests::dumps::file;
use ipam_tests::generated::{Generated, now};

/// Default number of handles of an audit.
const HANDLES: u32 = 100_000;

/// Returns a field of the process's status, in KiB.
fn status(field: &str) -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status
        .lines()
        .find_map(|l| l.strip_prefix(field))
        .unwrap_or_default();
    line.split_whitespace()
        .next()
        .and_then(|n| n.parse().ok())
        .unwrap_or(0)
}

fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let number = |text: &str| text.parse().expect("a number");
    match args[..] {
        [] => {
            for n in [64_000, 150_000, 1_000_000] {
                serve("view-at", n);
            }
            serve("audit-at", HANDLES);
        }
        ["audit"] => serve("audit-at", HANDLES),
        ["audit", n] => serve("audit-at", number(n)),
        ["audit-at", kubeconfig, n] => run(audits(kubeconfig, number(n))),
        ["view-at", kubeconfig, n] => loads(kubeconfig, number(n)),
        [n] => serve("view-at", number(n)),
        _ => panic!("bench-memory [N | audit [N]]"),
    }
}

fn run_self(args: &[&str]) {
    let me = std::env::current_exe().expect("a path");
    assert!(
        Command::new(me)
            .args(args)
            .status()
            .expect("runs")
            .success()
    );
}

fn run(task: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("a runtime")
        .block_on(task);
}

fn loads(kubeconfig: &str, n: u32) {
    let mut view = Generated::read(kubeconfig.as_ref()).view;
    let dirty = view.take_dirty();
    let policy = Policy::default();
    let (planned, _ledger) = plan(
        &view,
        &Ledger::default(),
        dirty,
        Now::both(now()),
        &policy,
        &Default::default(),
    );
    let kib = status("VmRSS:");
    println!(
        "{n:>9} allocations  {:>5} MB  {:>4} bytes each  ({} actions)",
        kib / 1000,
        kib * 1024 / u64::from(n.max(1)),
        planned.actions.len()
    );
}

/// Serves `n` addresses, each with a handle, to a process that runs `measurement`.
fn serve(measurement: &str, n: u32) {
    let server = Server::start(n, 0, Limits::QUIET).expect("a server");
    let kubeconfig = file(&server.kubeconfig());
    let path = kubeconfig.path().to_str().expect("text");
    run_self(&[measurement, path, &n.to_string()]);
}

/// Audits a server with `n` handles.
async fn audits(kubeconfig: &str, n: u32) {
    let connection = Connection::new(Access {
        kubeconfig: Some(kubeconfig.into()),
        context: None,
    })
    .await
    .expect("connects");
    let store = KubeStore::new(connection, ApiGroup::V1);
    // Resets the peak.
    drop(
        std::fs::OpenOptions::new()
            .write(true)
            .open("/proc/self/clear_refs")
            .and_then(|mut f| f.write_all(b"5")),
    );
    let (before, start) = (status("VmRSS:"), SystemClock.now());
    let snapshot = AuditSnapshot::read(&store, Vec::new(), MissingKinds::default())
        .await
        .expect("readable");
    let read = SystemClock.now();
    let findings = audit(&snapshot, None, SystemClock.now());
    let (peak, holding) = (status("VmHWM:"), status("VmRSS:"));
    drop(snapshot);
    let mb = |kib: u64| (kib.saturating_sub(before)) as f64 / 1024.0;
    println!(
        "{n:>9} handles      audit adds {:.1} MiB at its peak, {:.1} MiB at its end, {:.1} MiB \
         after it; {} ms of reading, {} ms of checking, {} findings",
        mb(peak),
        mb(holding),
        mb(status("VmRSS:")),
        (read - start).num_milliseconds(),
        (SystemClock.now() - read).num_milliseconds(),
        findings.len(),
    );
}
