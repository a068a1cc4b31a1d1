//! Asks the leader how long it has seen each leak.

use std::collections::BTreeMap;
use std::net::IpAddr;

use chrono::TimeDelta;
use serde::Deserialize as _;

use super::ask;
use crate::snapshot::ClusterClient;

/// Returns the ages of the leaks. The result is empty if the pod does not report them, as in
/// versions before 0.1.4, and the diagnosis then says that the ages are unknown.
pub(super) async fn read(
    cluster: &ClusterClient,
    namespace: &str,
    pod: &str,
    port: u16,
) -> BTreeMap<IpAddr, TimeDelta> {
    let status = ask(cluster, namespace, pod, port, "/status?leaks=true").await;
    let status = status.unwrap_or_default();
    let seconds = BTreeMap::<IpAddr, u32>::deserialize(&status["leakAgeSeconds"]);
    seconds
        .unwrap_or_default()
        .into_iter()
        .map(|(ip, seconds)| (ip, TimeDelta::seconds(seconds.into())))
        .collect()
}
