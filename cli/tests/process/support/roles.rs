//! Users with limited permissions.

use std::process::Output;
use std::time::Duration;

use ipam_tests::control_plane::{ControlPlane, create};
use serde_json::{Value, json};
use tokio::time::interval;

use crate::support::shell::repo;

pub const ROLES: &str = "examples/ipamctl/roles.yaml";

pub const OPERATOR_ROLE: &str = "examples/ipamctl/operator-role.yaml";

pub const CRONJOB: &str = "examples/ipamctl/cronjob.yaml";

/// Runs kubectl as an administrator.
pub fn kubectl(plane: &ControlPlane, line: &str) -> Output {
    let mut kubectl = plane.kubectl();
    kubectl.args(line.split(' ')).current_dir(repo("."));
    kubectl.output().expect("runs")
}

/// Does the same with a command that must succeed without a warning.
pub fn administer(plane: &ControlPlane, line: &str) {
    let done = kubectl(plane, &format!("{line} --warnings-as-errors"));
    assert!(done.status.success(), "{line}: {done:?}");
}

/// Returns a kubeconfig of a service account.
pub async fn kubeconfig_of(plane: &ControlPlane, namespace: &str, account: &str) -> String {
    let access = plane.access_as(&plane.token_of(namespace, account).await);
    access.kubeconfig.expect("a file").display().to_string()
}

/// Waits until a user may list pods. The API server applies a new role binding with a delay.
pub async fn authorized(plane: &ControlPlane, user: &str) {
    let client = plane.client().await;
    let path = "/apis/authorization.k8s.io/v1/subjectaccessreviews";
    let review = json!({ "spec": { "user": user,
        "resourceAttributes": { "verb": "list", "resource": "pods" } } });
    let mut ticks = interval(Duration::from_millis(100));
    for _ in 0..600 {
        ticks.tick().await;
        if create(&client, path, &review).await["status"]["allowed"] == true {
            return;
        }
    }
    panic!("{user} is not authorized after one minute");
}

/// Returns the kubeconfig of a user who may list everything, and nothing else.
pub async fn lister(plane: &ControlPlane) -> String {
    let rules = json!([{"apiGroups": ["*"], "resources": ["*"], "verbs": ["list"]}]);
    user_with(plane, rules).await
}

/// Returns the kubeconfig of a user whose ClusterRole has these rules.
pub async fn user_with(plane: &ControlPlane, rules: Value) -> String {
    let (client, rbac) = (plane.client().await, "/apis/rbac.authorization.k8s.io/v1");
    let account = json!({"metadata": {"name": "lister"}});
    create(
        &client,
        "/api/v1/namespaces/default/serviceaccounts",
        &account,
    )
    .await;
    let role = json!({"metadata": {"name": "lister"}, "rules": rules});
    create(&client, &format!("{rbac}/clusterroles"), &role).await;
    let binding = json!({"metadata": {"name": "lister"},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "lister"},
        "subjects": [{"kind": "ServiceAccount", "name": "lister", "namespace": "default"}]});
    create(&client, &format!("{rbac}/clusterrolebindings"), &binding).await;
    authorized(plane, "system:serviceaccount:default:lister").await;
    let access = plane.access_as(&plane.token_of("default", "lister").await);
    access.kubeconfig.expect("a file").display().to_string()
}
