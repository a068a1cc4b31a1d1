//! A plain reader of the objects that the operator reads. Its time and CPU usage are the reference
//! for the limits of the operator.
//!
//! It lists the same kinds with the same client (TLS, HTTP, credentials), with a concurrent task
//! for each kind. Each list is one consistent response in the cheapest encoding, and is discarded
//! without being decoded.

use std::process::Command;

use futures::TryFutureExt as _;
use ipam::MonotonicClock;
use ipam_client::{Access, Connection};
use ipam_objects::ApiGroup;
use ipam_objects::wire::stored_kinds;
use ipam_tests::control_plane::get;
use ipam_tests::large::process::cpu_seconds;
use kube::Client;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

const ACCEPT: &str = "application/vnd.kubernetes.protobuf, application/json";

/// Amount of data read, with the time and CPU time used.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Read {
    /// Size of the responses in bytes.
    pub bytes: u64,
    /// Seconds from the start of the process.
    pub seconds: f64,
    /// CPU seconds from the start of the process, in user and kernel mode.
    pub cpu: f64,
}

/// Measurements of a reader.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct ReaderReport {
    /// Measurement after the initial set of every kind.
    pub sets: Read,
    /// Measurement after the lists that an audit reads, in addition.
    pub with_lists: Read,
}

/// Returns the paths of the kinds that the operator watches.
fn followed(group: ApiGroup) -> Vec<String> {
    let stored = stored_kinds(group)
        .into_iter()
        .filter(|(kind, _)| *kind != "IPAMHandle");
    let stored = stored.map(|(_, plural)| format!("/apis/{}/{plural}", group.api_version()));
    let core = ["pods", "nodes", "namespaces"].map(|plural| format!("/api/v1/{plural}"));
    let machines = ["virtualmachines", "virtualmachineinstances"]
        .map(|plural| format!("/apis/kubevirt.io/v1/{plural}"));
    core.into_iter().chain(machines).chain(stored).collect()
}

/// Returns the paths of the kinds that an audit lists.
fn audited(group: ApiGroup) -> Vec<String> {
    let plurals = [
        "ipamhandles",
        "ipamblocks",
        "blockaffinities",
        "ippools",
        "ipreservations",
    ];
    plurals
        .map(|plural| format!("/apis/{}/{plural}", group.api_version()))
        .into()
}

/// Error of a reader.
pub type ReaderFailure = Box<dyn std::error::Error + Send + Sync>;

/// Reads a list, and returns its size.
async fn list(client: Client, path: String) -> Result<u64, ReaderFailure> {
    let mut request = get(&path);
    (request.headers_mut()).insert(http::header::ACCEPT, ACCEPT.parse()?);
    let body = client.request_stream(request).await?;
    Ok(futures::io::copy_buf(body, &mut futures::io::sink()).await?)
}

async fn all(client: &Client, paths: Vec<String>) -> Result<Read, ReaderFailure> {
    let (mut tasks, mut sum) = (JoinSet::new(), Read::default());
    for path in paths {
        tasks.spawn(list(client.clone(), path.clone()).map_err(move |e| format!("{path}: {e}")));
    }
    while let Some(done) = tasks.join_next().await {
        sum.bytes += done.expect("a reader does not panic")?;
    }
    Ok(sum)
}

/// Reads everything in this process; `clock` was started together with the process.
///
/// # Errors
/// A request failed, or its response was not as expected.
pub async fn read(
    access: Access,
    group: ApiGroup,
    clock: MonotonicClock,
) -> Result<ReaderReport, ReaderFailure> {
    let client = Connection::new(access).await?.client();
    let taken = |read: Read| Read {
        seconds: clock.elapsed().as_secs_f64(),
        cpu: cpu_seconds("self").expect("counted"),
        ..read
    };
    let sets = taken(all(&client, followed(group)).await?);
    let lists = all(&client, audited(group)).await?;
    Ok(ReaderReport {
        sets,
        with_lists: taken(Read {
            bytes: sets.bytes + lists.bytes,
            ..Read::default()
        }),
    })
}

/// Reads the lists at these paths side by side, and returns their size in bytes.
///
/// # Errors
/// A request failed.
pub async fn lists(access: Access, paths: Vec<String>) -> Result<u64, ReaderFailure> {
    let client = Connection::new(access).await?.client();
    Ok(all(&client, paths).await?.bytes)
}

/// Reads everything in a separate process.
///
/// # Errors
/// The error output of the reader. An API server may refuse requests until its caches are filled
/// after a start.
pub fn start(access: &Access, group: ApiGroup) -> Result<ReaderReport, String> {
    let me = std::env::current_exe().map_err(|e| e.to_string())?;
    let group = if group == ApiGroup::V1 { "v1" } else { "v3" };
    let file = access.kubeconfig.as_ref().expect("a file");
    let done = Command::new(me)
        .args(["reader", group])
        .arg(file)
        .output()
        .map_err(|e| e.to_string())?;
    if !done.status.success() {
        return Err(String::from_utf8_lossy(&done.stderr).trim().to_owned());
    }
    serde_json::from_slice(&done.stdout).map_err(|e| e.to_string())
}
