//! Tells the Lease of an uninstalled operator from that of an operator outside of the cluster.
//!
//! `helm uninstall` removes the permissions together with the pods, so the leader often cannot give
//! up its Lease. A running leader renews its Lease at least every two seconds.
//!
//! If the operator's Lease is held but no pod exists, as is the case just after `helm uninstall`,
//! `doctor` waits up to 15 seconds to see whether the Lease is renewed.

use std::time::Duration;

use ipam::Time;
use ipam_inspect::remembered::Lease;
use tokio::time::interval;

use super::promptly;
use crate::snapshot::ClusterClient;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Shortest observation, because the clock of a running leader may be behind that of the server.
const MIN_WAIT: Duration = Duration::from_secs(3);
/// Longest observation, which covers the default duration of the Lease.
const MAX_WAIT: Duration = Duration::from_secs(15);

/// Waits for the end of a Lease, and returns whether nobody has renewed it until then. Returns
/// false if that cannot be observed. `now` is the time of the API server.
pub(super) async fn expires_unrenewed(cluster: &ClusterClient, lease: &Lease, now: Time) -> bool {
    let remaining = lease.expires().and_then(|end| (end - now).to_std().ok());
    let wait = remaining.unwrap_or_default().max(MIN_WAIT);
    if wait > MAX_WAIT {
        return false;
    }
    let mut polls = interval(POLL_INTERVAL);
    let start = polls.tick().await;
    loop {
        let is_last = polls.tick().await - start >= wait;
        // A list needs the same permission as the search that has found the Lease.
        let Ok(leases) = promptly(Lease::list(&cluster.store, &lease.name)).await else {
            return false;
        };
        let is_renewed = |current: &Lease| {
            current.name == lease.name
                && current.holder.is_some()
                && current.expires() != lease.expires()
        };
        if leases.iter().any(is_renewed) {
            return false;
        }
        if is_last {
            return true;
        }
    }
}
