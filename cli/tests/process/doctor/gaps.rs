//! What `doctor` could not check is never green: each kind that a dump may lack, and each read that
//! a server may refuse. The server is a mock on loopback.

use axum::Router;
use http::{StatusCode, Uri};
use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::cluster::{Examined as _, text};
use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::{SandboxEvents as _, roomy, waiting_for_host_local, with_operator};
use crate::support::served::{response, run_against};

/// Returns the areas that are not checked, except the operator, which a dump never shows.
fn unchecked(item: &Value) -> String {
    let areas = item["areas"].as_array().expect("a list").iter();
    let areas = areas.filter(|area| area["status"] == "not-checked" && area["area"] != "operator");
    Vec::from_iter(areas.map(|area| text(&area["area"]))).join(" ")
}

/// Asserts the areas that are not checked, and the verdict and exit status that follow.
#[track_caller]
fn assert_unchecked(found: &Diagnosed, areas: &str, case: &str) {
    let (verdict, status) = match areas {
        "" => ("healthy", 0),
        _ => ("incomplete", 2),
    };
    let item = &found.item;
    assert_eq!(
        (&*unchecked(item), text(&item["verdict"]), found.status),
        (areas, verdict, status),
        "{case}: {item:#}"
    );
}

fn without(cluster: &Cluster, kind: &str) -> Cluster {
    let mut cluster = cluster.clone();
    cluster.0.retain(|object| object["kind"] != kind);
    cluster
}

#[test]
fn each_kind_that_a_dump_lacks_leaves_its_lines_unchecked() {
    let whole = roomy()
        .pod("other", "a", "192.0.2.1")
        .with(json!({"metadata": {"namespace": "sys"}, "spec": {"hostNetwork": true}}))
        .core("Namespace", "sys")
        .complete();
    for (kind, areas) in [
        ("nothing", ""),
        ("ClusterInformation", "lock"),
        ("IPAMConfig", "pools nodes"),
        ("Namespace", "pools nodes"),
        ("IPAMHandle", "conflicts"),
        ("IPPool", "pools conflicts nodes"),
        ("BlockAffinity", "pools conflicts nodes"),
        ("IPAMBlock", "pools conflicts leaks nodes"),
        ("Node", "pools conflicts leaks nodes"),
        ("Pod", "pools pods conflicts leaks nodes"),
    ] {
        let (items, _, status) = without(&whole, kind).run(&["doctor"]);
        let item = items[0].clone();
        assert_unchecked(&Diagnosed { item, status }, areas, kind);
    }
}

#[test]
fn the_fate_of_a_leak_depends_on_the_kinds_that_can_opt_out() {
    let leaking = roomy().leaking("10.0.0.8/29", "a", 1);
    for (kind, areas) in [
        ("nothing", ""),
        ("Namespace", "pools leaks nodes"),
        ("IPPool", "pools conflicts leaks nodes"),
    ] {
        let found = with_operator(&without(&leaking, kind), "mode: enforce");
        assert_unchecked(&found, areas, kind);
    }
}

#[test]
fn an_owner_of_a_kind_that_a_dump_lacks_may_be_gone() {
    for owner in [
        json!({"namespace": "ns", "service": "lb", "type": "LoadBalancer"}),
        json!({"namespace": "ns", "pod": "virt-launcher-v-1", "node": "a", "vmi-name": "v",
            "vm-name": "v"}),
    ] {
        let case = owner.to_string();
        let cluster = roomy().block("10.0.0.8/29", "a", &[owner]);
        assert_unchecked(&Diagnosed::of(&cluster, &[]), "leaks", &case);
    }
}

#[test]
fn a_stuck_pod_is_not_cleared_without_events() {
    let cluster = waiting_for_host_local();
    assert_eq!(Diagnosed::of(&cluster, &[]).area("pods"), "not-checked");
    let with_events = cluster.failing("another-pod", "failed");
    assert_eq!(Diagnosed::of(&with_events, &[]).area("pods"), "attention");
}

/// Diagnoses a cluster whose server answers the paths that end with `refused` with an error. Returns
/// the message of the program if it gives no diagnosis.
async fn live(
    cluster: &Cluster,
    refused: &'static str,
    code: StatusCode,
) -> Result<Diagnosed, String> {
    let cluster = cluster.complete();
    let app = Router::new().fallback(move |uri: Uri| async move {
        let refusal = |code: StatusCode| (code, json!({"kind": "Status"}).to_string());
        match uri.path() {
            path if path.ends_with(refused) => refusal(code),
            path if path.ends_with("/calico-config") => refusal(StatusCode::NOT_FOUND),
            path => response(&cluster, path),
        }
    });
    let (out, err, status) = run_against(app, &["doctor", "-o", "json"]).await;
    let status = status.expect("not killed");
    if status == 1 {
        return Err(err);
    }
    let list: Value = serde_json::from_str(&out).unwrap_or_else(|_| panic!("{err}"));
    let item = list["items"][0].clone();
    Ok(Diagnosed { item, status })
}

#[tokio::test]
async fn each_refused_read_leaves_its_lines_unchecked() {
    let forbidden = StatusCode::FORBIDDEN;
    for (cluster, refused, code, areas) in [
        (roomy(), "nothing", forbidden, ""),
        (roomy(), "/services", forbidden, "pools conflicts"),
        (roomy(), "/calico-config", forbidden, "pools nodes"),
        (
            roomy(),
            "/calico-config",
            StatusCode::BAD_REQUEST,
            "pools nodes",
        ),
        (roomy(), "/network-attachment-definitions", forbidden, ""),
        (roomy(), "/ipamhandles", StatusCode::NOT_FOUND, "conflicts"),
        (
            roomy(),
            "/clusterinformations",
            StatusCode::NOT_FOUND,
            "lock",
        ),
        (waiting_for_host_local(), "nothing", forbidden, ""),
        (waiting_for_host_local(), "/events", forbidden, "pods"),
    ] {
        let found = live(&cluster, refused, code).await.expect("a diagnosis");
        assert_unchecked(&found, areas, refused);
    }
}

#[tokio::test]
async fn an_operator_that_cannot_be_looked_for_is_not_checked() {
    for (refused, line, status) in [("nothing", "ok", 0), ("/deployments", "not-checked", 2)] {
        let found = live(&roomy(), refused, StatusCode::FORBIDDEN).await;
        let found = found.expect("a diagnosis");
        assert_eq!((found.area("operator"), found.status), (line, status));
    }
}

#[tokio::test]
async fn any_other_refused_list_ends_the_command() {
    for (refused, kind) in [
        ("/pods", "Pod"),
        ("/nodes", "Node"),
        ("/namespaces", "Namespace"),
        ("/virtualmachines", "VirtualMachine"),
        ("/virtualmachineinstances", "VirtualMachineInstance"),
        ("/ipamblocks", "IPAMBlock"),
        ("/blockaffinities", "BlockAffinity"),
        ("/ipamhandles", "IPAMHandle"),
        ("/ippools", "IPPool"),
        ("/ipreservations", "IPReservation"),
        ("/ipamconfigs", "IPAMConfig"),
        ("/clusterinformations", "ClusterInformation"),
        (
            "/kubecontrollersconfigurations",
            "KubeControllersConfiguration",
        ),
    ] {
        let message = live(&roomy(), refused, StatusCode::FORBIDDEN).await.err();
        let message = message.unwrap_or_else(|| panic!("a diagnosis without {kind}"));
        assert!(message.contains(kind), "{kind}: {message}");
    }
}

#[tokio::test]
async fn refused_events_are_mentioned_if_a_pod_is_terminating() {
    let deleted = json!({"metadata": {"deletionTimestamp": "2020-01-01T00:00:00Z"}});
    for (cluster, has_note) in [(roomy().change("Pod", deleted), true), (roomy(), false)] {
        let cluster = cluster.complete();
        let app = Router::new().fallback(move |uri: Uri| async move {
            match uri.path() {
                "/api/v1/events" => (StatusCode::FORBIDDEN, json!({"kind": "Status"}).to_string()),
                path => response(&cluster, path),
            }
        });
        let (_, err, _) = run_against(app, &["doctor"]).await;
        assert_eq!(err.contains("Events cannot be read"), has_note, "{err}");
    }
}
