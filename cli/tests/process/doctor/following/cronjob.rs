//! The CronJob of the manual, with its own arguments and permissions, beside a real operator.

use std::path::Path;

use http::Method;
use ipam_tests::cluster::TestCluster;
use ipam_tests::cluster::operators::NAMESPACE;
use ipam_tests::control_plane::ControlPlane;
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::LARGE;
use super::stage::Plane;
use crate::support::cluster::text;
use crate::support::diagnosed::Diagnosed;
use crate::support::printed::Printed;
use crate::support::roles::{CRONJOB, OPERATOR_ROLE, ROLES, administer, kubeconfig_of, kubectl};
use crate::support::shell::{ipamctl, repo, result, words};
use crate::support::wording::wording;

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";

fn file(path: &str) -> String {
    std::fs::read_to_string(repo(path)).expect("found")
}

/// Applies a file of the manual, in the namespace that the operator has in the tests.
fn apply(plane: &ControlPlane, path: &str) {
    let namespace = format!("namespace: {NAMESPACE}");
    let manifest = file(path).replace("namespace: ipam-operator", &namespace);
    // Otherwise, the time of day would decide whether the namespace gets a pod.
    let manifest = manifest.replace("\n  schedule:", "\n  suspend: true\n  schedule:");
    let copy = plane.file("manifest.yaml");
    std::fs::write(&copy, manifest).expect("written");
    administer(plane, &format!("apply -f {}", copy.display()));
}

/// Returns the specification of the CronJob's Jobs.
fn job() -> Value {
    let manifest = file(CRONJOB);
    let documents = yaml_serde::Deserializer::from_str(&manifest);
    let mut objects = documents.map(|document| Value::deserialize(document).expect("YAML"));
    let cronjob = objects.find(|object| object["kind"] == "CronJob");
    cronjob.expect("a CronJob")["spec"]["jobTemplate"]["spec"].take()
}

#[test]
fn the_cronjob_runs_the_program_of_the_image_as_the_chart_would() {
    let job = job();
    assert!(job["activeDeadlineSeconds"].is_u64());
    let pod = &job["template"]["spec"];
    let container = &pod["containers"][0];
    let values = file("charts/ipam-operator/values.yaml");
    let values: Value = yaml_serde::from_str(&values).expect("YAML");
    assert_eq!(pod["securityContext"], values["podSecurityContext"]);
    assert_eq!(container["securityContext"], values["securityContext"]);
    let repository = text(&values["image"]["repository"]);
    let image = format!("{repository}:{}", env!("CARGO_PKG_VERSION"));
    assert_eq!(container["image"], image);

    let dockerfile = file("Dockerfile");
    let (_, install) = dockerfile.split_once("install -D -t /out").expect("found");
    let (install, _) = install.split_once("\n#").expect("an end");
    let folder = install.split(' ').next().expect("a folder");
    assert!(install.contains("/dist/ipamctl\""), "{install}");
    let program = Path::new(folder).join("ipamctl");
    assert_eq!(container["command"], json!([program]));
}

/// The container of the CronJob, as a process with its service account.
struct Monitor<'a> {
    cluster: &'a TestCluster,
    account: String,
    kubeconfig: String,
}

impl<'a> Monitor<'a> {
    /// Applies the files of the manual, which must meet the restricted Pod Security Standard.
    async fn apply(cluster: &'a TestCluster) -> Self {
        let plane = cluster.plane.read().await;
        let warn = "pod-security.kubernetes.io/warn=restricted";
        administer(&plane, &format!("label namespace {NAMESPACE} {warn}"));
        for path in [ROLES, OPERATOR_ROLE, CRONJOB] {
            apply(&plane, path);
        }
        let account = text(&job()["template"]["spec"]["serviceAccountName"]).to_owned();
        let kubeconfig = kubeconfig_of(&plane, NAMESPACE, &account).await;
        Self {
            cluster,
            account,
            kubeconfig,
        }
    }

    async fn may(&self, request: &str) -> bool {
        let user = format!("system:serviceaccount:{NAMESPACE}:{}", self.account);
        let plane = self.cluster.plane.read().await;
        let asked = kubectl(&plane, &format!("auth can-i {request} --as={user}"));
        match String::from_utf8_lossy(&asked.stdout).trim() {
            "yes" => true,
            "no" => false,
            _ => panic!("{asked:?}"),
        }
    }

    /// Waits until the API server has applied a change of the permissions.
    async fn until_it_may(&self, request: &str, may: bool) {
        let is_applied = async || self.may(request).await == may;
        self.cluster.until(request, is_applied).await;
    }

    /// Takes the permissions for a resource out of a role.
    async fn withdraw(&self, role: &str, resource: &str) {
        let path = format!("{RBAC}/{role}");
        let mut role = self.cluster.read(&path).await;
        let rules = role["rules"].as_array_mut().expect("a list");
        rules.retain(|rule| rule["resources"] != json!([resource]));
        let change = json!({ "rules": rules });
        self.cluster.send(Method::PATCH, &path, change).await;
    }

    fn run(&self, args: &[&str]) -> (String, Option<i32>) {
        let done = ipamctl(args).env("KUBECONFIG", &self.kubeconfig).output();
        let (stdout, stderr, status) = result(&done.expect("runs"));
        (words(&(stdout + &stderr)), status)
    }

    /// Runs the Job, and asserts its exit status and the status of the operator's line. Returns that
    /// line and the line of the leaks.
    #[track_caller]
    fn assert_job(&self, status: i32, operator: &str) -> Printed {
        let job = job();
        let args = job["template"]["spec"]["containers"][0]["args"].as_array();
        let args: Vec<&str> = args.expect("a list").iter().map(text).collect();
        let (log, found) = self.run(&args);
        assert_eq!(found, Some(status), "{log}");
        // The Job has an output format of its own, and the option cannot be repeated.
        let args = ["doctor", "-o", "json"];
        let done = ipamctl(&args).env("KUBECONFIG", &self.kubeconfig).output();
        let (json, ..) = result(&done.expect("runs"));
        let list: Value = serde_json::from_str(&json).expect("JSON");
        let found = Diagnosed {
            item: list["items"][0].clone(),
            status,
        };
        assert_eq!(found.area("operator"), operator, "{log}");
        // The API server's refusal contains the random name of a pod.
        let figures = found.figures("operator");
        let words: Vec<&str> = figures
            .split(' ')
            .map(|word| {
                if word.starts_with("\"ipam-operator-") {
                    "POD"
                } else {
                    word
                }
            })
            .collect();
        Printed(format!(
            "operator: {}\nleaks: {}",
            words.join(" "),
            found.figures("leaks")
        ))
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn the_cronjob_passes_only_while_the_operator_is_seen_to_work() {
    let wording = wording!();
    const FORWARD: &str = "create pods --subresource=portforward -n ipam-system";
    const LEASES: &str = "get leases -n ipam-system";

    let plane = Plane::start().await;
    let stage = plane.clear_stage("cronjob", 1).await;
    let cluster = stage.cluster;
    stage.begin(LARGE).await;
    let enforce = "config.mode=enforce";
    stage.install(&[enforce]).await;
    let monitor = Monitor::apply(cluster).await;
    monitor.until_it_may(FORWARD, true).await;
    monitor.until_it_may(LEASES, true).await;
    monitor.assert_job(0, "ok");
    let (said, status) = monitor.run(&["status"]);
    assert_eq!(status, Some(0), "{said}");
    let logs = "get pods --subresource=log -n ipam-system";
    assert!(monitor.may(logs).await);
    for request in [
        "create pods --subresource=portforward -n kube-system",
        "get pods --subresource=log -n kube-system",
        "get configmaps/other -n ipam-system",
        "get secrets -n ipam-system",
    ] {
        assert!(!monitor.may(request).await, "{request}");
    }

    // Without leaks, the Lease of the operator is proof enough.
    let operator_role = "namespaces/ipam-system/roles/ipamctl-operator";
    monitor.withdraw(operator_role, "pods/portforward").await;
    monitor.until_it_may(FORWARD, false).await;
    monitor.assert_job(0, "not-checked");
    monitor
        .withdraw("clusterroles/ipamctl-read", "leases")
        .await;
    monitor.until_it_may(LEASES, false).await;
    monitor.assert_job(2, "not-checked").worded(&wording);
    apply(&*cluster.plane.read().await, ROLES);
    monitor.until_it_may(LEASES, true).await;
    stage.leak(2).await;
    monitor.assert_job(2, "not-checked").worded(&wording);
    apply(&*cluster.plane.read().await, OPERATOR_ROLE);
    monitor.until_it_may(FORWARD, true).await;
    monitor.assert_job(0, "ok").worded(&wording);

    cluster.uninstall().await;
    let tight = "config.brake.minAddresses=1,config.brake.maxShare=1%";
    let hasty = "config.gc.leakGracePeriod=1s";
    stage.install(&[enforce, tight, hasty]).await;
    stage.until_the_breaker_engages().await;
    monitor.assert_job(2, "problem").worded(&wording);

    let scale = "-n ipam-system scale deployment ipam-operator --replicas=0";
    administer(&*cluster.plane.read().await, scale);
    let has_ended = async || {
        cluster
            .checker()
            .pods("ipam-system/ipam-operator", |_| true)
            == 0
    };
    cluster.until("the operator has ended", has_ended).await;
    monitor.assert_job(2, "problem").worded(&wording);
}
