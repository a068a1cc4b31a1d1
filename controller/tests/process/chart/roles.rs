//! Tests leader election with Roles other than the one of the chart.

use axum::http::StatusCode;

use super::*;

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
/// Verbs for the Lease in the Role of version 251a9ad.
const OLD_VERBS: [&str; 4] = ["get", "list", "watch", "patch"];

fn lease() -> String {
    format!("/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases/{NAME}")
}

/// Installs the chart in audit mode, with a Lease that another replica holds.
async fn installed() -> Installed {
    let values = ["--set", "config.mode=audit,config.gc.leakGracePeriod=2s"];
    let installed = Installed::new(ApiGroup::V3, "examples/leaky-cluster.v3.yaml", &values).await;
    installed.pod("ipam-0").await;
    let object = json!({ "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": { "name": NAME, "annotations": { "kept": "yes" } },
        "spec": { "holderIdentity": "other", "leaseDurationSeconds": 60 } });
    let leases = format!("/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases");
    create(&installed.plane.client().await, &leases, &object).await;
    installed
}

async fn edit(installed: &Installed, path: &str, change: impl FnOnce(&mut Value)) {
    let mut object = installed.object(path).await;
    change(&mut object);
    // The change must not fail because of a renewal.
    object["metadata"] = json!({});
    let patch = axum::http::Request::patch(path)
        .header("content-type", "application/merge-patch+json")
        .body(object.to_string().into_bytes());
    let client = installed.plane.client().await;
    let done = client.request_text(patch.expect("a request")).await;
    done.expect("patched");
}

/// Replaces the verbs that the Role permits for the Lease of the operator.
async fn permit(installed: &Installed, verbs: &[&str]) {
    let role = format!("{RBAC}/namespaces/{NAMESPACE}/roles/{NAME}");
    edit(installed, &role, |role| {
        role["rules"] = json!([{ "apiGroups": ["coordination.k8s.io"], "resources": ["leases"],
            "resourceNames": [NAME], "verbs": verbs }]);
    })
    .await;
}

async fn set_holder(installed: &Installed, holder: Option<&str>) {
    edit(installed, &lease(), |lease| {
        lease["spec"] = json!({ "holderIdentity": holder, "leaseDurationSeconds": 60 });
    })
    .await;
}

async fn until_ready_says(address: &str, code: &str, parts: &[&str]) {
    until(&format!("/readyz: {code} with {parts:?}"), async || {
        get(address, "/readyz").is_some_and(|(head, text)| {
            head.contains(code) && parts.iter().all(|part| text.contains(part))
        })
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn replica_leads_with_the_permissions_of_251a9ad() {
    let installed = installed().await;
    permit(&installed, &OLD_VERBS).await;
    // In audit mode, that release could not read single blocks, affinities and handles.
    let cluster_role = format!("{RBAC}/clusterroles/{NAME}");
    edit(&installed, &cluster_role, |role| {
        for rule in role["rules"].as_array_mut().expect("rules") {
            let resources = rule["resources"].to_string();
            if resources.contains("ipamblocks") || resources.contains("ipamhandles") {
                let verbs = rule["verbs"].as_array_mut().expect("verbs");
                verbs.retain(|verb| verb != "get");
            }
        }
    })
    .await;
    set_holder(&installed, None).await;
    let proxy = installed.proxy().await;
    let mut running = installed.start("ipam-0", Some(&proxy)).await;
    let address = running.address();
    until_ready_says(&address, "200", &["\nactive\nleader\n"]).await;
    running.wait_for("would release address");
    until("the audit has findings", async || {
        let orphans = "ipam_findings{kind=\"handle-orphan\",severity=\"warning\"} 1";
        page_has(&address, orphans)
    })
    .await;

    // A renewal arrives after another replica has taken over, and must not replace its record.
    proxy.spoil(Method::PATCH, "/leases/", Spoil::LandLate);
    running.wait_for("no response within");
    set_holder(&installed, Some("other")).await;
    assert_eq!(proxy.land().await, [StatusCode::CONFLICT]);
    until_ready_says(&address, "200", &["\npassive\nstandby\n"]).await;
    let stored = installed.object(&lease()).await;
    assert_eq!(stored["spec"]["holderIdentity"], "other");

    // The Role is upgraded while the replica runs, and rolled back.
    permit(&installed, &["get", "update"]).await;
    set_holder(&installed, None).await;
    until_ready_says(&address, "200", &["\nleader\n"]).await;
    permit(&installed, &OLD_VERBS).await;
    proxy.seen();
    until("the Lease is patched again", async || {
        proxy.seen().iter().any(|seen| seen.starts_with("PATCH"))
    })
    .await;
    running.stop("-TERM");
    let stored = installed.object(&lease()).await;
    assert_eq!(stored["spec"]["holderIdentity"], Value::Null, "released");
    assert_eq!(stored["metadata"]["annotations"]["kept"], "yes");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn replica_that_may_not_acquire_the_lease_is_not_ready() {
    let denied = "not ready: no permission to acquire the Lease: ";
    let installed = installed().await;
    let version = async || installed.object(&lease()).await["metadata"]["resourceVersion"].take();
    let before = version().await;
    permit(&installed, &["get"]).await;
    let mut running = installed.start("ipam-0", None).await;
    let (address, admin) = (running.address(), running.address());

    // The Lease of the other replica has not expired, as during a rolling update.
    until_ready_says(&address, "503", &[denied, "cannot update", "\nstandby\n"]).await;
    let (_, status) = get(&admin, "/status").expect("answers");
    assert!(status.contains("\"unready\": \"no permission"), "{status}");
    permit(&installed, &OLD_VERBS).await;
    until_ready_says(&address, "200", &["\nstandby\n"]).await;
    assert_eq!(version().await, before, "a standby changes nothing");

    permit(&installed, &["update"]).await;
    until_ready_says(&address, "503", &[denied, "cannot get"]).await;
    remove(&installed.plane.client().await, &lease()).await;
    permit(&installed, &["get", "update"]).await;
    until_ready_says(&address, "503", &[denied, "cannot create"]).await;
    running.stop("-TERM");
}
