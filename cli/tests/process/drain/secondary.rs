//! Which addresses of a pod count as those of a secondary network.

use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::drain::{drained, is_kept_by, owned};
use crate::support::fixtures::of_pod;

const REQUEST: &str = "k8s.v1.cni.cncf.io/networks";
const STATUS: &str = "k8s.v1.cni.cncf.io/network-status";
const SECONDARY: &str = "secondary-network Job/j";
const PRIMARY: &str = "job Job/j";
/// The first address of the pool `old`.
const DRAINED: &str = "10.0.0.0";
/// The first address of the second block of the pool `new`.
const ELSEWHERE: &str = "10.1.0.8";
/// An address of another IPAM.
const FOREIGN: &str = "10.9.0.1";

fn allocation(network: &str, sandbox: u8) -> Value {
    json!({"handle_id": format!("{network}.{sandbox:064x}"), "secondary": of_pod("x", "a")})
}

/// Adds a block whose first address has this allocation.
fn with_block(cluster: Cluster, first: &str, allocation: Value) -> Cluster {
    cluster
        .block(&format!("{first}/29"), "a", &[json!({})])
        .spec(json!({"attributes": [allocation]}))
}

fn with_pod(cluster: Cluster, primary: &str) -> Cluster {
    cluster
        .pod("x", "a", primary)
        .with(owned("batch/v1", "Job", "j"))
}

/// Asserts the resident of a cluster, both with and without a request on its last object.
#[track_caller]
fn has_resident(cluster: Cluster, resident: &str) {
    is_kept_by(&cluster, resident, &[]);
    is_kept_by(&cluster.annotated(REQUEST, "side"), resident, &[]);
}

#[test]
fn a_listed_address_is_secondary() {
    let cluster = with_block(drained(), ELSEWHERE, allocation("cni0", 1));
    let cluster = with_block(cluster, DRAINED, allocation("side", 2));
    let status = json!([{"ips": [ELSEWHERE]}, {"ips": [DRAINED]}]).to_string();
    has_resident(
        with_pod(cluster, ELSEWHERE).annotated(STATUS, &status),
        SECONDARY,
    );
}

#[test]
fn an_unlisted_address_of_the_current_sandbox_is_secondary() {
    let cluster = with_block(drained(), DRAINED, allocation("side", 1));
    has_resident(with_pod(cluster.clone(), FOREIGN), SECONDARY);
    let cluster = with_block(cluster, ELSEWHERE, allocation("cni0", 1));
    has_resident(with_pod(cluster, ELSEWHERE), SECONDARY);
}

#[test]
fn the_reported_address_of_a_renamed_primary_network_is_not_secondary() {
    let cluster = with_block(drained(), DRAINED, allocation("cni0", 1));
    has_resident(with_pod(cluster, DRAINED), PRIMARY);
}

#[test]
fn a_stale_address_of_a_renamed_primary_network_is_not_secondary() {
    let stale = with_block(drained(), DRAINED, allocation("cni0", 1));
    let renamed = with_block(stale.clone(), ELSEWHERE, allocation("k8s-pod-network", 2));
    has_resident(with_pod(renamed, ELSEWHERE), PRIMARY);

    let without_container = stale.block("10.1.0.8/29", "a", &[of_pod("x", "a")]);
    has_resident(with_pod(without_container, ELSEWHERE), PRIMARY);
}
