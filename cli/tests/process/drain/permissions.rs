//! What `drain` reads of a cluster besides its IPAM objects, and that a dump of `collect` gives the
//! same answer. The server is a mock on loopback.

use axum::Router;
use http::{StatusCode, Uri};
use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::drain::outages::PoolUsers as _;
use crate::drain::{Workloads as _, items};
use crate::support::cluster::text;
use crate::support::served::{quiet, response, run_against};
use crate::support::shell::{folder, run};
use crate::support::wording::wording;

const ATTACHMENTS: &str = "/network-attachment-definitions";

/// Returns a server with these objects, which refuses the paths that end with `forbidden`. It
/// serves the API group of Multus only if there is such an object.
fn server(cluster: &Cluster, forbidden: &'static str) -> Router {
    let cluster = cluster.clone();
    Router::new().fallback(move |uri: Uri| async move {
        let path = uri.path();
        let find = |kind: &str| cluster.0.iter().find(|object| object["kind"] == kind);
        let refusal = |code: StatusCode| (code, json!({"kind": "Status"}).to_string());
        let found = if path.ends_with(forbidden) {
            return refusal(StatusCode::FORBIDDEN);
        } else if path.ends_with("/kube-system/configmaps/calico-config") {
            find("ConfigMap").cloned()
        } else if path.starts_with("/apis/k8s.cni.cncf.io") {
            let object = find("NetworkAttachmentDefinition");
            object.map(|object| json!({"metadata": {"resourceVersion": "1"}, "items": [object]}))
        } else {
            return response(&cluster, path);
        };
        match found {
            Some(object) => (StatusCode::OK, object.to_string()),
            None => refusal(StatusCode::NOT_FOUND),
        }
    })
}

/// Returns the verdict and the remedies.
fn answer((out, err, _): (String, String, Option<i32>)) -> String {
    let list: Value = serde_json::from_str(&out).unwrap_or_else(|_| panic!("{err}"));
    let mut words = vec![text(&list["summary"]["verdict"])];
    words.extend(items(&list["items"]).map(|item| text(&item["remedy"])));
    words.join(" ")
}

/// Asserts the answer on the cluster, and on its dump with pseudonyms.
async fn assert_answer(cluster: &Cluster, forbidden: &'static str, want: &str) {
    const DRAIN: &[&str] = &["drain", "old", "-o", "json"];
    let live = run_against(server(cluster, forbidden), DRAIN).await;
    assert_eq!(answer(live), want, "{forbidden}");
    let collect = &["collect", "-", "--pseudonymize"];
    let (dump, err, code) = run_against(server(cluster, forbidden), collect).await;
    assert_eq!(code, Some(0), "{err}");
    assert!(!dump.contains("side") && !dump.contains("front"), "{dump}");
    let (_dir, path) = folder();
    let file = path.join("dump.json").display().to_string();
    std::fs::write(&file, &dump).expect("written");
    let collected = run(&[DRAIN, &["--from", &file]].concat());
    assert_eq!(answer(collected), want, "{forbidden}: {dump}");
}

#[tokio::test]
async fn a_cluster_and_its_dump_show_what_uses_the_pool_without_an_allocation() {
    let old = r#"["old"]"#;
    let ingress = json!({"status": {"loadBalancer": {"ingress": [{"ip": "10.0.0.9"}]}}});
    let serving = quiet().load_balancer("ipv4pools", "[]").with(ingress);
    let networks = r#"[{"name": "side", "ips": ["10.0.0.9/27"]}]"#;
    let request = json!({"metadata": {"annotations": {"k8s.v1.cni.cncf.io/networks": networks}}});
    let dead = json!({"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}});
    for (cluster, want) in [
        (quiet().calico_config("[]"), "safe"),
        (quiet().calico_config(old), "unsafe cni-configuration"),
        (quiet().attachment(old), "unsafe cni-configuration"),
        (serving, "unsafe load-balancer"),
        (
            quiet().load_balancer("ipv4pools", old),
            "unsafe service-annotation",
        ),
        (
            quiet().waiting("x", "a").with(request),
            "unsafe fixed-address",
        ),
        (
            quiet().resident().change("Node", dead),
            "unsafe node-not-ready",
        ),
    ] {
        assert_answer(&cluster, "nothing", want).await;
    }
}

#[tokio::test]
async fn a_missing_permission_is_a_doubt_on_a_cluster_and_in_its_dump() {
    for forbidden in ["/services", "/calico-config", ATTACHMENTS] {
        assert_answer(&quiet().attachment("[]"), forbidden, "unknown").await;
    }
    // Nobody needs a permission for a kind that the cluster does not have.
    assert_answer(&quiet(), ATTACHMENTS, "safe").await;
}

#[tokio::test]
async fn services_that_may_not_be_listed_leave_the_check_of_the_pools_incomplete() {
    let wording = wording!();
    let cluster = quiet().service("dns", "10.1.0.12");
    let (dump, ..) = run_against(server(&cluster, "/services"), &["collect", "-"]).await;
    let (_dir, path) = folder();
    let file = path.join("dump.json").display().to_string();
    std::fs::write(&file, &dump).expect("written");
    for command in [&["check"][..], &["simulate", "--add-pods", "1"]] {
        let (live, err, _) = run_against(server(&cluster, "/services"), command).await;
        let doubt = live.lines().last().unwrap_or_else(|| panic!("{err}"));
        wording.add(doubt);
        let (collected, err, _) = run(&[command, &["--from", &file]].concat());
        assert_eq!(collected.lines().last(), Some(doubt), "{err}");
        let (permitted, ..) = run_against(server(&cluster, "nothing"), command).await;
        assert!(!permitted.contains(doubt), "{permitted}");
    }
}

#[tokio::test]
async fn check_and_simulate_read_the_services_of_a_cluster_without_load_balancers() {
    let cluster = quiet().service("dns", "10.1.0.12");
    for command in [&["check"][..], &["simulate", "--add-pods", "1"]] {
        let (out, err, _) = run_against(server(&cluster, "nothing"), command).await;
        assert!(out.contains("pool-contains-services"), "{out}{err}");
    }
}

#[tokio::test]
async fn doctor_misses_calico_config_only_if_that_cannot_be_read() {
    const CONFIG: &str = "/api/v1/namespaces/kube-system/configmaps/calico-config";
    const LIST: &str = "/apis/k8s.cni.cncf.io/v1/network-attachment-definitions";
    let cluster = quiet().attachment("[]");
    for (broken, is_missed) in [(CONFIG, true), (LIST, false)] {
        let refuse = axum::routing::get(|| async { StatusCode::BAD_REQUEST });
        let app = server(&cluster, "nothing").route(broken, refuse);
        let (out, err, _) = run_against(app, &["doctor", "-o", "json"]).await;
        assert!(out.contains("\"areas\""), "{err}");
        assert_eq!(out.contains("calico-config"), is_missed, "{out}");
    }
}
