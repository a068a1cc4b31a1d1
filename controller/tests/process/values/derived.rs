//! Tests values from which the chart derives more than the field of the same name.

use super::*;

fn deployment(values: &str) -> Value {
    let objects = render(&["--set", values]).expect("valid");
    objects["Deployment ops/ipam-operator"]["spec"].clone()
}

fn gc(values: &str) -> Value {
    let objects = render(&["--set", values]).expect("valid");
    let file = objects["ConfigMap ops/ipam-operator"]["data"]["config.yaml"].as_str();
    yaml_serde::from_str::<Value>(file.expect("text")).expect("YAML")["gc"].clone()
}

#[test]
#[ignore = "needs tests/tools"]
fn virtual_machines_are_not_watched_without_the_permission() {
    assert_eq!(gc("rbac.kubevirt=false"), json!({ "kubevirt": "off" }));
    for (granted_elsewhere, want) in [
        ("config.gc.kubevirt=auto", json!({ "kubevirt": "auto" })),
        ("rbac.create=false", Value::Null),
        ("rbac.extraRules[0].apiGroups={kubevirt.io}", Value::Null),
    ] {
        let values = format!("rbac.kubevirt=false,{granted_elsewhere}");
        assert_eq!(gc(&values), want, "{values}");
    }
}

/// Helm reads `off` in a file of values as false.
#[test]
#[ignore = "needs tests/tools"]
fn off_needs_no_quotes() {
    assert_eq!(
        gc("config.mode=enforce,config.gc.kubevirt=false,config.gc.indexRepair=false"),
        json!({ "kubevirt": "off", "indexRepair": "off" })
    );
}

/// `--wait` of Helm 3 waits only for the replicas that a rolling update must keep available.
#[test]
#[ignore = "needs tests/tools"]
fn a_single_replica_is_replaced_without_a_rolling_update() {
    let strategy = |values| deployment(values)["strategy"].clone();
    assert_eq!(strategy("replicaCount=1"), json!({ "type": "Recreate" }));
    for values in [
        "replicaCount=2",
        "replicaCount=1,strategy.rollingUpdate.maxSurge=1",
    ] {
        assert_eq!(strategy(values)["type"], "RollingUpdate", "{values}");
    }
}

#[test]
#[ignore = "needs tests/tools"]
fn a_probe_of_another_type_replaces_the_request() {
    let spec = deployment(
        "livenessProbe.tcpSocket.port=metrics,startupProbe.exec.command={x},\
         readinessProbe.grpc.port=1",
    );
    let container = &spec["template"]["spec"]["containers"][0];
    assert_eq!(
        ["startupProbe", "livenessProbe", "readinessProbe"].map(|probe| container[probe].clone()),
        [
            json!({ "exec": { "command": ["x"] }, "periodSeconds": 2, "failureThreshold": 30 }),
            json!({ "tcpSocket": { "port": "metrics" }, "periodSeconds": 10, "failureThreshold": 3 }),
            json!({ "grpc": { "port": 1 }, "periodSeconds": 5, "failureThreshold": 2 }),
        ]
    );
}

/// The API server refuses the type `Recreate` if the fields of the rolling update remain.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn an_upgrade_changes_the_strategy_in_both_directions() {
    let plane = ControlPlane::bare(ApiGroup::V3).await;
    let path = "/apis/apps/v1/namespaces/default/deployments/ipam-operator";
    for server_side in ["--server-side=true", "--server-side=false"] {
        for (replicas, want) in [(2, "RollingUpdate"), (1, "Recreate"), (2, "RollingUpdate")] {
            let value = format!("--set=replicaCount={replicas}");
            plane.helm(&["upgrade", "-i", "ipam-operator", CHART, server_side, &value]);
            let stored = plane.client().await.request::<Value>(get(path)).await;
            assert_eq!(stored.expect("found")["spec"]["strategy"]["type"], want);
        }
    }
}
