//! The history of the safeguards, which the leader of a release has left in its Lease.

use std::io::Write as _;

use chrono::{DateTime, TimeDelta, Utc};
use ipam::{Clock as _, SystemClock};
use ipam_operator::state::history::History;
use ipam_tests::control_plane::remove;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::facts::Facts;
use super::probe::Programs;
use super::{current, releases, sharing};
use crate::chart::until;

pub const ANNOTATION: &str = "ipam-operator/history";
const PARTS: [&str; 5] = ["released", "engaged", "allowance", "departed", "pools"];

// These are objects of the example cluster.
const EXCLUDED_POOL: &str = "old-disabled";
const LIVE_NODE: &str = "/api/v1/nodes/node-b";
const TRACES_OF_A_DEPARTED_NODE: [&str; 2] = [
    "ipamblocks/10-48-51-0-26",
    "blockaffinities/node-drained-10-48-51-0-26",
];

const CALICO: &str = "/apis/crd.projectcalico.org/v1";

/// Returns the history in a Lease, or null.
pub fn history(lease: &Value) -> Value {
    let text = lease["metadata"]["annotations"][ANNOTATION].as_str();
    serde_json::from_str(text.unwrap_or("null")).expect("JSON")
}

/// Returns a configuration whose circuit breaker engages once the allowance is used up.
fn configuration(leak_grace_period: &str, allowed_until: &str) -> NamedTempFile {
    let content = json!({
        "apiVersion": "ipam-operator/v1",
        "kind": "OperatorConfig",
        "mode": "enforce",
        "gc": { "leakGracePeriod": leak_grace_period },
        "brake": {
            "maxShare": 0.01,
            "minAddresses": 1,
            "allow": { "upTo": 2, "until": allowed_until },
        },
        "optOut": { "pools": [EXCLUDED_POOL] },
    });
    let mut file = NamedTempFile::new().expect("a file");
    write!(file, "{content}").expect("written");
    file
}

/// Gives an operator a reason to write each part of the history, and returns its Lease.
pub async fn lease_with_history(mut programs: Programs) -> Value {
    let allowed_until = SystemClock.now() + TimeDelta::hours(1);
    let file = configuration("1s", &allowed_until.format("%FT%TZ").to_string());
    programs.start_cluster("recorded-0", None).await;
    let arguments = format!("--config {}", file.path().display());
    programs.start(&arguments).await;
    until("the history has all of its parts", async || {
        let history = history(&programs.lease().await);
        PARTS.iter().all(|part| !history[part].is_null())
    })
    .await;
    programs.lease().await
}

/// Returns the releases whose Lease has a history, each with this Lease.
fn recorded_leases() -> Vec<(String, Value)> {
    let mut leases = Vec::new();
    for release in releases() {
        let lease = sharing::lease(&release);
        let is_older = ["251a9ad", "0d8f45f"].contains(&release.as_str());
        assert_eq!(history(&lease).is_null(), is_older, "{release}");
        if !is_older {
            leases.push((release, lease));
        }
    }
    assert!(!leases.is_empty());
    leases
}

fn time(value: &Value) -> DateTime<Utc> {
    value.as_str().expect("text").parse().expect("a time")
}

pub fn entries(map: &Value) -> impl Iterator<Item = (&String, &Value)> {
    map.as_object().into_iter().flatten()
}

/// Returns the history of a Lease as if it had been written just now, so that nothing has expired.
fn moved_to_the_present(lease: &Value) -> Value {
    let age = (SystemClock.now() - time(&lease["spec"]["renewTime"])).num_seconds();
    let mut history = history(lease);
    history["released"] = entries(&history["released"])
        .map(|(at, count)| {
            let at: i64 = at.parse().expect("seconds");
            ((at + age).to_string(), count.clone())
        })
        .collect();
    history["departed"] = entries(&history["departed"])
        .map(|(node, at)| (node.clone(), at.as_i64().expect("seconds") + age))
        .collect();
    let until = time(&history["allowance"]["until"]) + TimeDelta::seconds(age);
    history["allowance"]["until"] = until.to_rfc3339().into();
    history
}

fn released_addresses(history: &Value) -> u64 {
    let counts = entries(&history["released"]).map(|(_, count)| count.as_u64());
    counts.sum::<Option<u64>>().expect("numbers")
}

#[test]
fn every_value_of_a_released_history_is_read() {
    for (release, lease) in recorded_leases() {
        let stored = history(&lease);
        let opened: History = serde_json::from_str(&stored.to_string()).expect("readable");
        let mut before = Facts::default();
        before.json("$", &stored, true);
        let mut after = Facts::default();
        after.json("$", &serde_json::to_value(opened).expect("JSON"), true);
        let lost: Vec<_> = before.promised.difference(&after.promised).collect();
        assert!(lost.is_empty(), "release {release}: {lost:#?}");
    }
}

/// Only the Lease shows the history: no leak is due, and the pool and a departed node have left no
/// trace. With nothing due, the circuit breaker is not engaged.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn successor_continues_a_released_history() {
    let groups = sharing::groups();
    let mut leases = recorded_leases();
    leases.retain(|(release, _)| groups.iter().any(|group| group[0] == *release));
    for (release, mut lease) in leases {
        let before = moved_to_the_present(&lease);
        lease["metadata"]["annotations"][ANNOTATION] = before.to_string().into();
        let mut programs = current(&release);
        programs.start_cluster("successor-0", Some(lease)).await;
        let client = programs.client().await;
        remove(&client, &format!("{CALICO}/ippools/{EXCLUDED_POOL}")).await;
        for trace in TRACES_OF_A_DEPARTED_NODE {
            remove(&client, &format!("{CALICO}/{trace}")).await;
        }
        let file = configuration("1h", before["allowance"]["until"].as_str().expect("text"));
        let arguments = format!("--config {}", file.path().display());
        programs.start(&arguments).await;

        // A further departure makes the successor write the history from its own memory.
        remove(&client, LIVE_NODE).await;
        until("the successor has recorded a departure", async || {
            let after = history(&programs.lease().await);
            entries(&after["departed"]).any(|(node, _)| before["departed"][node].is_null())
        })
        .await;

        let after = history(&programs.lease().await);
        let context = format!("release {release}: {before} has become {after}");
        assert_eq!(
            released_addresses(&after),
            released_addresses(&before),
            "{context}"
        );
        assert_eq!(after["allowance"], before["allowance"], "{context}");
        assert_eq!(after["pools"], before["pools"], "{context}");
        for (node, _) in entries(&before["departed"]) {
            assert!(!after["departed"][node].is_null(), "{context}");
        }
    }
}
