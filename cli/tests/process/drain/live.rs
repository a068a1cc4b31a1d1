//! A pool is drained on a cluster with real controllers, by running the commands that `drain`
//! prints.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use http::Method;
use ipam_objects::ApiGroup;
use ipam_tests::cluster::TestCluster;
use ipam_tests::cluster::checker::Limits;
use ipam_tests::cluster::faults::PluginFault;
use ipam_tests::control_plane::tool;
use ipam_tests::lab::cluster::annotated;
use serde_json::{Value, json};

use crate::drain::outages::{DISABLE, cni_config, last_of_its_family};
use crate::drain::{commands, commands_with_probe, items};
use crate::support::cluster::text;
use crate::support::shell::{folder, result};

const OLD: &str = "10.2.0.0/27";

/// Only against hangs: no operator runs.
const LIMITS: Limits = Limits {
    reclaim: Duration::from_secs(900),
    recovery: Duration::from_secs(900),
    assign: Duration::from_secs(900),
};

/// Runs a command as a user who confirms releases, and who replaces the pool by the next one in an
/// editor. Returns its output and exit status.
async fn shell(command: &str) -> (String, i32) {
    let script = format!(
        "kubectl() {{ timeout 300 '{}' --cache-dir \"$HOME\" \"$@\"; }}\n\
         ipamctl() {{ [[ $1 == release ]] && set -- \"$@\" --yes; timeout 300 '{}' \"$@\"; }}\n{command}",
        tool("kubectl").display(),
        env!("CARGO_BIN_EXE_ipamctl")
    );
    let run = move || {
        let (_dir, home) = folder();
        let mut bash = Command::new("bash");
        bash.env("KUBE_EDITOR", "sed -i s,10.2.0.0,10.3.0.0,");
        // Only the options of the command lead to the cluster.
        bash.args(["-c", &script]).env("HOME", &home);
        bash.env("KUBECONFIG", home.join("none"))
            .env_remove("KUBERNETES_SERVICE_HOST");
        result(&bash.output().expect("runs"))
    };
    let (out, err, code) = tokio::task::spawn_blocking(run).await.expect("ends");
    assert!(matches!(code, Some(0 | 2)), "{command}: {out}{err}");
    (out, code.expect("not killed"))
}

async fn listed(command: &str) -> (Value, i32) {
    let (out, code) = shell(&format!("{command} -o json")).await;
    (serde_json::from_str(&out).expect("JSON"), code)
}

/// Returns the remedy, kind and number of addresses of each resident, sorted.
fn residents(list: &Value) -> Vec<String> {
    let line = |item: &Value| {
        let addresses = items(&item["addresses"]).count();
        format!(
            "{} {} {addresses}",
            text(&item["remedy"]),
            text(&item["kind"])
        )
    };
    let mut lines = Vec::from_iter(items(&list["items"]).map(line));
    lines.sort();
    lines
}

async fn create(cluster: &TestCluster, kind: &str, name: &str, replicas: u32, names_pool: bool) {
    let mut template = if names_pool {
        annotated("ipv4pools", &json!([OLD]).to_string())
    } else {
        json!({})
    };
    template["metadata"]["labels"] = json!({ "app": name });
    template["spec"] = json!({"containers": [{"name": "x", "image": "x"}],
        "automountServiceAccountToken": false, "terminationGracePeriodSeconds": 1});
    let (version, spec) = if kind == "CronJob" {
        template["spec"]["restartPolicy"] = "Never".into();
        let job = json!({"spec": { "template": template }});
        (
            "batch/v1",
            json!({"schedule": "@yearly", "suspend": true, "jobTemplate": job}),
        )
    } else {
        let selector = json!({"matchLabels": { "app": name }});
        (
            "apps/v1",
            json!({"replicas": replicas, "selector": selector, "template": template}),
        )
    };
    let object =
        json!({"apiVersion": version, "kind": kind, "metadata": { "name": name }, "spec": spec});
    let path = format!("/apis/{version}/namespaces/shop/{}s", kind.to_lowercase());
    cluster.send(Method::POST, &path, object).await;
}

/// Waits until five pods run, each with an address that begins with a text.
async fn until_all_run_in(cluster: &TestCluster, start: &str) {
    let run = async || {
        let pods = cluster.read("/api/v1/namespaces/shop/pods").await;
        let runs = |pod: &Value| {
            pod["status"]["phase"] == "Running" && text(&pod["status"]["podIP"]).starts_with(start)
        };
        items(&pods["items"]).count() == 5 && items(&pods["items"]).all(runs)
    };
    cluster
        .until(&format!("all pods run in {start}"), run)
        .await;
}

/// Returns the kubeconfig of a user who may not list workloads.
async fn without_workloads(cluster: &TestCluster) -> String {
    let rule = json!({"apiGroups": ["", "projectcalico.org", "kubevirt.io", "k8s.cni.cncf.io"],
        "resources": ["*"], "verbs": ["get", "list"]});
    let role = json!({"metadata": {"name": "reader"}, "rules": [rule]});
    let binding = json!({"metadata": {"name": "reader"},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "reader"},
        "subjects": [{"kind": "ServiceAccount", "name": "default", "namespace": "shop"}]});
    for (plural, object) in [("clusterroles", role), ("clusterrolebindings", binding)] {
        let path = format!("/apis/rbac.authorization.k8s.io/v1/{plural}");
        cluster.send(Method::POST, &path, object).await;
    }
    let plane = cluster.plane.read().await;
    crate::support::roles::authorized(&plane, "system:serviceaccount:shop:default").await;
    let access = plane.access_as(&plane.token_of("shop", "default").await);
    access.kubeconfig.expect("a file").display().to_string()
}

const CALICO_NODE: &str = "/apis/apps/v1/namespaces/kube-system/daemonsets";

/// Creates a CNI configuration and a secondary network that name the pool, and a calico-node that
/// selects no node.
async fn install_networks(cluster: &TestCluster) {
    let config = cni_config(&json!([OLD]).to_string());
    let labels = json!({"app": "calico-node"});
    let env = json!([{"name": "CALICO_IPV4POOL_CIDR", "value": OLD}]);
    let pod =
        json!({"nodeSelector": labels, "containers": [{"name": "x", "image": "x", "env": env}]});
    let daemon = json!({"metadata": {"name": "calico-node"}, "spec": {
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod}}});
    let map =
        json!({"metadata": {"name": "calico-config"}, "data": {"cni_network_config": config}});
    let plural = "network-attachment-definitions";
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let definition = json!({"metadata": {"name": format!("{plural}.k8s.cni.cncf.io")}, "spec": {
        "group": "k8s.cni.cncf.io", "scope": "Namespaced",
        "names": {"plural": plural, "kind": "NetworkAttachmentDefinition"},
        "versions": [{"name": "v1", "served": true, "storage": true,
            "schema": {"openAPIV3Schema": schema}}]}});
    for (path, object) in [
        (CALICO_NODE, daemon),
        ("/api/v1/namespaces/kube-system/configmaps", map),
        (
            "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
            definition,
        ),
    ] {
        cluster.send(Method::POST, path, object).await;
    }
    let path = format!("/apis/k8s.cni.cncf.io/v1/namespaces/shop/{plural}");
    let is_served = async || cluster.get(&path).await.is_some();
    cluster.until("Multus is installed", is_served).await;
    let attachment = json!({"apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition",
        "metadata": {"name": "side"}, "spec": { "config": config }});
    cluster.send(Method::POST, &path, attachment).await;
}

/// Follows a plan until its first pod has started, and then takes the way back.
async fn turn_back(cluster: &TestCluster, drain: &str) {
    let (list, _) = listed(drain).await;
    let mut steps = items(&list["summary"]["steps"]);
    let disable = steps.find(|step| text(&step["commands"][0]).contains(DISABLE));
    let probe = steps.next().expect("a step after it");
    let pool = "/apis/projectcalico.org/v3/ippools/old";
    shell(text(&disable.expect("a step")["commands"][0])).await;
    assert_eq!(cluster.read(pool).await["spec"]["disabled"], true);
    for command in items(&probe["commands"])
        .take(2)
        .chain(items(&probe["wayBack"]))
    {
        shell(text(command)).await;
    }
    assert_ne!(cluster.read(pool).await["spec"]["disabled"], true);
}

/// Runs the commands that precede the deletion of the last pool of a family.
async fn switch_off_default_pools(cluster: &TestCluster, access: &str) {
    let drain = "drain only6 --skip-templates";
    let (list, _) = crate::support::simulated::listed(Some(&last_of_its_family()), drain);
    for command in &commands(&list)[..2] {
        shell(&format!("{command} {access}")).await;
    }
    let daemon = cluster.read(&format!("{CALICO_NODE}/calico-node")).await;
    assert_eq!(
        daemon["spec"]["template"]["spec"]["containers"][0]["env"],
        json!([{"name": "NO_DEFAULT_POOLS", "value": "true"}])
    );
}

async fn start() -> TestCluster {
    let cluster = TestCluster::start(ApiGroup::V3, Path::new("no operator"), LIMITS).await;
    cluster.add_pool("old", &format!("{OLD}@29"), "shop").await;
    cluster.add_pool("v6", "fd00:2::/120@124", "shop").await;
    cluster.add_pool("tunnels", "10.9.0.0/28@30", "").await;
    let path = "/apis/projectcalico.org/v3/ippools/tunnels";
    let uses = json!({"spec": {"allowedUses": ["Tunnel"]}});
    cluster.send(Method::PATCH, path, uses).await;
    for node in ["node-1", "node-2"] {
        cluster.add_node(node, "a", "shop").await;
    }
    for (name, mut namespace) in [
        ("shop", json!({})),
        ("empty", annotated("ipv4pools", r#"["old"]"#)),
    ] {
        namespace["metadata"]["name"] = name.into();
        cluster
            .send(Method::POST, "/api/v1/namespaces", namespace)
            .await;
    }
    install_networks(&cluster).await;
    create(&cluster, "Deployment", "web", 3, false).await;
    create(&cluster, "StatefulSet", "db", 2, true).await;
    create(&cluster, "Deployment", "scaled-down", 0, true).await;
    create(&cluster, "CronJob", "yearly", 0, true).await;
    until_all_run_in(&cluster, "10.2.0.").await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn the_printed_commands_drain_a_pool_until_it_can_be_deleted() {
    let cluster = start().await;
    let kubeconfig = cluster.plane.read().await.file("kubeconfig");
    let access = format!("--kubeconfig {}", kubeconfig.display());
    let drain = format!("ipamctl drain old {access}");
    let (_dir, path) = folder();
    let collected = async |options: &str| {
        let file = path.join("dump").display().to_string();
        shell(&format!("ipamctl collect {file} {options} {access}")).await;
        listed(&format!("ipamctl drain old --from {file}")).await
    };

    let (list, code) = listed(&drain).await;
    let mut want = vec![
        "cni-configuration ConfigMap 0",
        "cni-configuration NetworkAttachmentDefinition 0",
        "namespace-annotation Namespace 0",
        "restart Deployment 3",
        "template-annotation CronJob 0",
        "template-annotation Deployment 0",
        "template-annotation StatefulSet 2",
    ];
    assert_eq!(residents(&list), want, "{list:#}");
    let add_pool = format!(
        "ipamctl simulate --add-pool old-2=CIDR --kubeconfig={}",
        kubeconfig.display()
    );
    assert_eq!(commands(&list), [add_pool], "there is no other pool");
    assert_eq!(code, 2);
    // A dump has the templates only once a pool is disabled.
    want.retain(|line| !(line.starts_with("template") && line.ends_with('0')));
    assert_eq!(residents(&collected("--pseudonymize").await.0), want);

    // Nodes prefer `old` for as long as it is enabled.
    cluster.add_pool("second", "10.3.0.0/27@29", "shop").await;
    turn_back(&cluster, &drain).await;
    cluster
        .agents()
        .inject(PluginFault::DelLost, 100, "shop/web");
    let mut ran = Vec::new();
    let follow = async || {
        let (list, code) = listed(&drain).await;
        for command in commands_with_probe(&list).into_iter().filter(|_| code != 0) {
            let deletes = command.contains(" delete ") && !command.contains("pod/ipamctl-probe");
            assert!(!deletes, "{list:#}");
            assert_eq!(shell(command).await.1, 0, "{command}");
            ran.push(command.to_owned());
        }
        code == 0
    };
    cluster.until("the verdict is safe", follow).await;
    let count = |part: &str| ran.iter().filter(|command| command.contains(part)).count();
    assert_eq!(count(" edit "), 2, "{ran:#?}");
    assert!(count("wait pod/ipamctl-probe") > 0, "{ran:#?}");
    assert!(count("ipamctl release") > 0, "{ran:#?}");
    assert_eq!(count("rollout restart deployment/web"), 1, "{ran:#?}");

    until_all_run_in(&cluster, "10.3.0.").await;
    assert_eq!(collected("--pseudonymize").await.1, 0);
    create(&cluster, "CronJob", "late", 0, true).await;
    for (list, code) in [collected("").await, listed(&drain).await] {
        assert_eq!(
            (residents(&list), code),
            (vec!["template-annotation CronJob 0".into()], 2)
        );
    }
    shell(&format!("kubectl {access} -n shop delete cronjob late")).await;
    let reader = format!(
        "ipamctl drain old --kubeconfig {}",
        without_workloads(&cluster).await
    );
    assert_eq!(listed(&reader).await.0["summary"]["verdict"], "unknown");
    assert_eq!(listed(&format!("{reader} --skip-templates")).await.1, 0);
    let (list, code) = listed(&format!("{drain} --watch=1s")).await;
    assert_eq!((commands(&list).len(), code), (1, 0), "{list:#}");
    shell(commands(&list)[0]).await;
    assert_eq!(
        cluster.get("/apis/projectcalico.org/v3/ippools/old").await,
        None
    );

    let scale = format!("kubectl {access} -n shop scale deployment/scaled-down --replicas 1");
    shell(&format!(
        "{scale} && kubectl {access} -n shop rollout status deployment/scaled-down"
    ))
    .await;
    switch_off_default_pools(&cluster, &access).await;
    assert_eq!(cluster.checker().errors(), [""; 0]);
}
