//! Measures resident memory: of a view by number of allocations, and of an audit by number of
//! handles. Each size runs in a process of its own.
//!
//! `bench-memory` runs everything, `bench-memory audit [N]` only the audit.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::time::Duration;

use axum::Router;
use axum::extract::{Query, Request};
use ipam::audit::{AuditSnapshot, MissingKinds, audit};
use ipam::{Clock as _, SystemClock};
use ipam_client::{Access, Connection, KubeStore};
use ipam_objects::ApiGroup;
use ipam_operator::clocks::Now;
use ipam_operator::plan::plan;
use ipam_operator::state::ledger::Ledger;
use ipam_operator::state::policy::Policy;
use ipam_tests::synthetic::{now, view};
use serde::Deserialize;
use serde_json::json;

/// Default number of handles of an audit.
const HANDLES: usize = 100_000;
/// Number of addresses per block, and number of allocated addresses among them.
const BLOCK: (usize, usize) = (64, 50);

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
            for n in ["64000", "150016", "1000000"] {
                run_self(&[n]);
            }
            run_self(&["audit"]);
        }
        ["audit"] => run_self(&["audit", &HANDLES.to_string()]),
        ["audit", n] => run(audits(number(n))),
        ["serve", n] => run(serve(number(n))),
        [n] => loads(n.parse().expect("a number")),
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

fn loads(n: u32) {
    let mut view = view(n);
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

/// Audits a server with `n` handles of one address each.
async fn audits(n: usize) {
    let me = std::env::current_exe().expect("a path");
    let mut server = Command::new(me)
        .args(["serve", &n.to_string()])
        .stdout(Stdio::piped())
        .spawn()
        .expect("runs");
    let mut address = String::new();
    BufReader::new(server.stdout.take().expect("piped"))
        .read_line(&mut address)
        .expect("a URL");
    let dir = tempfile::tempdir().expect("a folder");
    let config = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "test", "cluster": {"server": address.trim()}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "none"}}],
        "users": [{"name": "none", "user": {}}],
        "current-context": "test",
    });
    let kubeconfig = dir.path().join("kubeconfig");
    std::fs::write(&kubeconfig, config.to_string()).expect("written");
    let connection = Connection::new(Access {
        kubeconfig: Some(kubeconfig),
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
    drop((server.kill(), server.wait()));
}

#[derive(Deserialize)]
struct Page {
    limit: Option<usize>,
    #[serde(rename = "continue")]
    next: Option<usize>,
}

/// Serves the lists of a cluster with `n` handles in pages, after printing the address of the
/// server.
async fn serve(n: usize) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    listener.set_nonblocking(true).expect("set");
    println!("http://{}", listener.local_addr().expect("bound"));
    let blocks = n.div_ceil(BLOCK.1);
    let app = Router::new().fallback(move |Query(asked): Query<Page>, request: Request| async move {
        let (total, object): (usize,
            fn(usize) -> String) = match request.uri().path().rsplit('/').next() {
            Some("ipamhandles") => (n, handle),
            Some("ipamblocks") => (blocks, block),
            Some("blockaffinities") => (blocks, affinity),
            _ => (0, handle),
        };
        let from = asked.next.unwrap_or(0);
        let to = asked.limit.map_or(total, |limit| total.min(from + limit));
        let items = (from..to).map(object).collect::<Vec<_>>().join(",");
        let next = if to < total { format!("\"continue\":\"{to}\",") } else { String::new() };
        format!("{{\"apiVersion\":\"v1\",\"items\":[{items}],\"kind\":\"List\",\"metadata\":{{{next}\"resourceVersion\":\"1\"}}}}")
    });
    let served = axum::serve(
        tokio::net::TcpListener::from_std(listener).expect("a port"),
        app,
    );
    // Normally the parent process kills this process; otherwise the timeout ends it.
    drop(tokio::time::timeout(Duration::from_secs(600), served.into_future()).await);
}

fn metadata(name: &str, n: usize) -> String {
    format!(
        "{{\"annotations\":{{\"projectcalico.org/metadata\":\"{{\\\"creationTimestamp\\\":null}}\"}},\"creationTimestamp\":\"2026-11-29T19:06:14Z\",\
         \"generation\":1,\"managedFields\":[{{\"apiVersion\":\"crd.projectcalico.org/v1\",\"fieldsType\":\"FieldsV1\",\"fieldsV1\":{{\"f:metadata\":\
         {{\"f:annotations\":{{\".\":{{}},\"f:projectcalico.org/metadata\":{{}}}}}},\"f:spec\":{{\".\":{{}},\"f:block\":{{}},\"f:deleted\":{{}},\"f:handleID\":{{}}}}}},\
         \"manager\":\"calico\",\"operation\":\"Update\",\"time\":\"2026-11-29T19:06:14Z\"}}],\"name\":\"{name}\",\"resourceVersion\":\"{}\",\
         \"uid\":\"c1f0c7a2-0000-4000-8000-{n:012}\"}}",
        10_000_000 + n
    )
}

fn object(kind: &str, name: &str, n: usize, spec: &str) -> String {
    format!(
        "{{\"apiVersion\":\"crd.projectcalico.org/v1\",\"kind\":\"{kind}\",\"metadata\":{},\"spec\":{spec}}}",
        metadata(name, n)
    )
}

fn handle_id(n: usize) -> String {
    format!(
        "k8s-pod-network.{:064x}",
        (n as u128 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835)
    )
}

fn cidr(block: usize) -> (String, String) {
    let address = 0x0a00_0000 + (block * BLOCK.0) as u32;
    let ip = std::net::Ipv4Addr::from(address);
    (
        format!("{ip}/26"),
        format!("{}-26", ip.to_string().replace('.', "-")),
    )
}

fn handle(n: usize) -> String {
    let (id, cidr) = (handle_id(n), cidr(n / BLOCK.1).0);
    object(
        "IPAMHandle",
        &id,
        n,
        &format!("{{\"block\":{{\"{cidr}\":1}},\"deleted\":false,\"handleID\":\"{id}\"}}"),
    )
}

fn affinity(n: usize) -> String {
    let (cidr, name) = cidr(n);
    let spec = format!(
        "{{\"cidr\":\"{cidr}\",\"deleted\":\"false\",\"node\":\"node-{n:05}\",\"state\":\"confirmed\",\"type\":\"host\"}}"
    );
    object("BlockAffinity", &format!("node-{n:05}-{name}"), n, &spec)
}

fn block(n: usize) -> String {
    let (cidr, name) = cidr(n);
    let all = |of: &dyn Fn(usize) -> String, n: std::ops::Range<usize>| {
        n.map(of).collect::<Vec<_>>().join(",")
    };
    let entry = |i: usize| {
        format!(
            "{{\"handle_id\":\"{}\",\"secondary\":{{\"namespace\":\"namespace-{}\",\"node\":\"node-{n:05}\",\"pod\":\"deployment-{n:05}-6c7d9f8b4d-{i:05}\",\"timestamp\":\"2026-11-29 19:06:14.123456789 +0000 UTC\"}}}}",
            handle_id(n * BLOCK.1 + i),
            i % 20
        )
    };
    let spec = format!(
        "{{\"affinity\":\"host:node-{n:05}\",\"allocations\":[{},{}],\"attributes\":[{}],\"cidr\":\"{cidr}\",\"deleted\":false,\"sequenceNumber\":50,\"sequenceNumberForAllocation\":{{{}}},\"strictAffinity\":false,\"unallocated\":[{}]}}",
        all(&|i| i.to_string(), 0..BLOCK.1),
        all(&|_| "null".into(), BLOCK.1..BLOCK.0),
        all(&entry, 0..BLOCK.1),
        all(&|i| format!("\"{i}\":{i}"), 0..BLOCK.1),
        all(&|i| i.to_string(), BLOCK.1..BLOCK.0),
    );
    object("IPAMBlock", &name, n, &spec)
}
