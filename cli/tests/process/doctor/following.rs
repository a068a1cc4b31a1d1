//! The advice of `doctor` is followed on a cluster with real controllers.
//!
//! Each incident is staged, `doctor` runs, and the commands on its screen run as they are printed.
//! Then all pods must run, and `doctor` must find the cluster healthy. Both times, a dump from
//! `collect` must have the problems of the cluster.
//!
//! The variable `INCIDENT` selects the incidents whose name contains its value.

mod cronjob;
mod stage;
mod user;

use futures::future::LocalBoxFuture;
use http::Method;
use ipam_tests::cluster::faults::PluginFault;
use ipam_tests::lab::cluster::annotated;
use ipam_tests::say;
use serde_json::json;

use self::stage::{DEPLOYMENTS, Plane, STATEFUL_SETS, Stage, USERS_RANGE, template};
use crate::support::cluster::text;
use crate::support::wording::wording;

/// Stages an incident, follows the advice, and checks the result.
type Incident = for<'a> fn(&'a Stage<'a>) -> LocalBoxFuture<'a, ()>;

const INCIDENTS: [(&str, Incident); 12] = [
    ("leaks-alone", |s| Box::pin(leaks_without_operator(s))),
    ("leaks-audit", |s| Box::pin(leaks_in_audit_mode(s))),
    ("leaks-breaker", |s| Box::pin(leaks_behind_the_breaker(s))),
    ("full-pool", |s| Box::pin(full_pool(s))),
    ("strict-affinity", |s| Box::pin(strict_affinity(s))),
    ("block-limit", |s| Box::pin(block_limit(s))),
    ("no-pool", |s| Box::pin(no_pool(s))),
    ("forgotten-lock", |s| Box::pin(forgotten_lock(s))),
    ("misnamed-pool", |s| Box::pin(misnamed_pool(s))),
    ("fixed-new-name", |s| Box::pin(fixed(s, DEPLOYMENTS))),
    ("fixed-same-name", |s| Box::pin(fixed(s, STATEFUL_SETS))),
    ("busy", |s| Box::pin(busy_and_healthy(s))),
];

/// Two blocks of eight addresses. Each node has one, and takes its tunnel address from it.
const SMALL: &str = "0.0/28@29";
/// Room for all pods of an incident, in blocks of eight addresses.
const LARGE: &str = "0.0/22@29";

/// The 16 addresses: 2 tunnels, 2 pods of `db`, and 12 leaks.
async fn leaks_without_operator(stage: &Stage<'_>) {
    stage.begin(SMALL).await;
    let leaks = stage.leak(12).await;
    stage.deploy_waiting("web", 3, template()).await;
    stage.follow_the_advice("pool-full", 3, &leaks).await;
}

/// The operator has one of the addresses.
async fn leaks_in_audit_mode(stage: &Stage<'_>) {
    stage.begin(SMALL).await;
    let leaks = stage.leak(11).await;
    stage.install(&[]).await;
    stage.deploy_waiting("web", 3, template()).await;
    let found = stage.follow_the_advice("pool-full", 3, &leaks).await;
    wording!().add(text(&found.problems()[0]["evidence"][0]));
}

/// The first installation on a cluster in which 11 of the 14 addresses of pods are leaked.
async fn leaks_behind_the_breaker(stage: &Stage<'_>) {
    stage.begin(SMALL).await;
    let leaks = stage.leak(11).await;
    let values = [
        "config.mode=enforce",
        "config.gc.leakGracePeriod=1s",
        "config.brake.minAddresses=10",
    ];
    stage.install(&values).await;
    stage.until_the_breaker_engages().await;
    stage.deploy_waiting("web", 3, template()).await;
    let found = stage.follow_the_advice("pool-full", 3, &leaks).await;
    wording!().add(text(&found.problems()[0]["evidence"][0]));
}

async fn full_pool(stage: &Stage<'_>) {
    stage.begin(SMALL).await;
    stage.deploy_running("cart", 12, template()).await;
    stage.deploy_waiting("web", 3, template()).await;
    stage.follow_the_advice("pool-full", 3, &[]).await;
}

/// The first node has filled its block, and may not borrow the free addresses of the second.
async fn strict_affinity(stage: &Stage<'_>) {
    stage.configure(json!({"strictAffinity": true})).await;
    stage.begin(SMALL).await;
    stage.deploy_running("cart", 5, stage.on_first_node()).await;
    stage.deploy_waiting("web", 3, stage.on_first_node()).await;
    stage.follow_the_advice("strict-affinity", 3, &[]).await;
}

/// The waiting pods need two further blocks, and the pool has more than a hundred.
async fn block_limit(stage: &Stage<'_>) {
    let limit = json!({"strictAffinity": true, "maxBlocksPerHost": 1});
    stage.configure(limit).await;
    stage.begin(LARGE).await;
    stage.deploy_running("cart", 5, stage.on_first_node()).await;
    stage.deploy_waiting("web", 10, stage.on_first_node()).await;
    stage.follow_the_advice("block-limit", 10, &[]).await;
}

/// The only pool was deleted while pods use it, and the user still knows its range.
async fn no_pool(stage: &Stage<'_>) {
    stage.begin(&format!("{USERS_RANGE}@29")).await;
    stage.delete_the_pool().await;
    stage.deploy_waiting("web", 3, template()).await;
    stage.follow_the_advice("no-pool", 3, &[]).await;
}

async fn forgotten_lock(stage: &Stage<'_>) {
    stage.begin(LARGE).await;
    stage.user.run("ipamctl lock --context test").await;
    stage.deploy_waiting("web", 3, template()).await;
    stage.follow_the_advice("locked", 3, &[]).await;
}

async fn misnamed_pool(stage: &Stage<'_>) {
    stage.begin(LARGE).await;
    let path = format!("/api/v1/namespaces/{}", stage.namespace);
    let names = annotated("ipv4pools", &json!([user::MISTYPED]).to_string());
    stage.cluster.send(Method::PATCH, &path, names).await;
    stage.deploy_waiting("web", 3, template()).await;
    stage
        .follow_the_advice("pool-named-wrongly", 3, &[])
        .await
        .mentions(&[user::MISTYPED]);
}

/// After a power cut, the old sandbox of a pod holds the address that the pod asks for. The pod
/// that replaces it has another name in a Deployment, and the same in a StatefulSet.
async fn fixed(stage: &Stage<'_>, plural: &str) {
    stage.begin(LARGE).await;
    let ip = stage.address("3.77");
    let mut pod = template();
    pod["metadata"] = annotated("ipAddrs", &json!([ip]).to_string())["metadata"].take();
    stage.deploy(plural, "fixed", 1, pod).await;
    stage.until_running("fixed", 1).await;
    stage.cut_the_power("fixed").await;
    let leak = ip.parse().expect("an address");
    stage
        .follow_the_advice("old-sandbox", 1, &[leak])
        .await
        .mentions(&[&ip]);
}

/// Pods start and end all the time, and nodes join: first without an operator, then with one that
/// is going to release what a third of the pods of `web` leak.
async fn busy_and_healthy(stage: &Stage<'_>) {
    stage.begin(LARGE).await;
    stage.deploy_running("web", 12, template()).await;
    stage.start_endless_job().await;
    let stays_healthy = async |nodes: [&str; 2]| {
        let finished = stage.count("job", |pod| pod.finished);
        for node in nodes {
            stage.add_node(node).await;
            for _ in 0..2 {
                stage.restart("web").await;
                stage.assert_healthy().await;
            }
        }
        let since = stage.count("job", |pod| pod.finished) - finished;
        assert!(since > 0, "no pod has ended during the runs");
    };
    stays_healthy(["c", "d"]).await;
    // Only without leaks, because a dump does not show that an operator will release them.
    stage.user.diagnosis_of_dump().await.needs(&[]);

    stage.install(&["config.mode=enforce"]).await;
    let web = format!("{}/web", stage.namespace);
    let agents = stage.cluster.agents();
    agents.inject(PluginFault::DelLost, 34, &web);
    stage.restart("web").await;
    let leaks = async || stage.cluster.checker().leaks(&web).0 > 0;
    stage.cluster.until("addresses leak", leaks).await;
    stays_healthy(["e", "f"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn the_commands_of_doctor_end_each_incident() {
    let only = std::env::var("INCIDENT").unwrap_or_default();
    let mut incidents = Vec::from(INCIDENTS);
    incidents.retain(|(name, _)| name.contains(&only));
    assert!(!incidents.is_empty(), "no incident is named {only}");
    let plane = Plane::start().await;
    for (number, (name, incident)) in (1..).zip(incidents) {
        say(format!("== {name}"));
        let stage = plane.clear_stage(name, number).await;
        incident(&stage).await;
        assert_eq!(stage.cluster.checker().errors(), [""; 0], "{name}");
    }
}
