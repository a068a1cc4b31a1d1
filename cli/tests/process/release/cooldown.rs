//! `release` starts a cooldown only where Calico has it.

use ipam::model::BlockKind;
use ipam::{Freshness, Table};
use ipam_tests::lab::cluster::Cluster;
use serde_json::json;

use crate::support::fixtures::of_pod;
use crate::support::lab::{Lab, lab};

const INFORMATION: &str = "/apis/crd.projectcalico.org/v1/clusterinformations/default";

async fn cooling(lab: &Lab) -> Vec<String> {
    let listing = Table::<BlockKind>::list(&lab.store, &(), Freshness::Latest).await;
    let rows = listing.expect("listed").rows;
    let allocated = lab.allocated().await;
    rows.iter()
        .flat_map(|row| row.value.in_use())
        .filter(|ip| !allocated.contains(ip))
        .map(|ip| ip.to_string())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn the_cooldown_of_a_release_follows_the_version_of_calico() {
    let leak = || [of_pod("gone", "a")];
    let cluster = Cluster::new("v3.33.0")
        .change("IPAMConfig", json!({"spec": {"ipCooldownSeconds": 600}}))
        .pool("p", "10.1.0.0/24")
        .node("a")
        .block("10.1.0.0/29", "a", &leak())
        .block("10.1.0.8/29", "a", &leak())
        .block("10.1.0.16/29", "a", &leak())
        // A release without a cooldown would free the cooling address, which a pod reports.
        .block("10.1.0.24/29", "a", &[json!({}), json!({})])
        .spec(json!({"attributes": [{"secondary": of_pod("gone", "a")}, {"releasedAt": "2999-01-01T00:00:00Z"}]}))
        .pod("web", "a", "10.1.0.25");
    let lab = lab(cluster).await;
    for (version, ip) in [
        ("v3.33.0", "10.1.0.0"),
        ("master", "10.1.0.8"),
        ("v3.32.1", "10.1.0.16"),
    ] {
        lab.patch(INFORMATION, json!({"spec": {"calicoVersion": version}}))
            .await;
        let (text, released) = lab.released(&[&format!("release {ip} --yes")]).await;
        assert_eq!(released, [ip], "{text}");
    }
    let (text, released) = lab.released(&["release 10.1.0.24 --yes"]).await;
    assert!(released.is_empty(), "{text}");
    assert_eq!(cooling(&lab).await, ["10.1.0.0", "10.1.0.8", "10.1.0.25"]);
}
