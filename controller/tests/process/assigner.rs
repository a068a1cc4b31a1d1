//! Tests that an operator without audits weighs who assigns the addresses.

use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{ControlPlane, create};
use serde_json::json;

use super::chart::until;
use super::{Running, get, operator};

/// A pod has an address of its pod CIDR and of a pool, and there is no block.
const AMBIGUOUS: &str = "\
items:
- {apiVersion: crd.projectcalico.org/v1, kind: ClusterInformation, metadata: {name: default},
   spec: {calicoVersion: v3.31.0, clusterGUID: g, clusterType: 'k8s,bgp', datastoreReady: true}}
- {apiVersion: crd.projectcalico.org/v1, kind: IPPool, metadata: {name: p}, spec: {cidr: 10.0.0.0/16}}
- {apiVersion: v1, kind: Node, spec: {podCIDR: 10.0.0.0/24}, status: {},
   metadata: {name: a, annotations: {projectcalico.org/IPv4Address: 192.0.2.1/24}}}
- {apiVersion: v1, kind: Pod, metadata: {namespace: default, name: p},
   spec: {nodeName: a, containers: [{name: c, image: i}]}, status: {phase: Running, podIP: 10.0.0.2}}
";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn without_audits_the_doubt_is_exported_until_calico_config_decides() {
    let plane = ControlPlane::start(ApiGroup::V1).await;
    let (objects, config) = (plane.file("objects"), plane.file("operator"));
    std::fs::write(&objects, AMBIGUOUS).expect("written");
    plane.fill(objects.to_str().expect("text")).await;
    let settings = json!({"apiVersion": "ipam-operator/v1", "kind": "OperatorConfig",
        "gc": {"indexRepair": "off"}});
    std::fs::write(&config, settings.to_string()).expect("written");
    let awaits = async |sample: &str| {
        let mut command = operator(&["run", "--listen=127.0.0.1:0", "--config"]);
        command.arg(&config).arg("--kubeconfig");
        let mut running = Running::start(command.arg(plane.file("kubeconfig")));
        let metrics = running.address();
        let has_sample = |(_, page): (_, String)| page.contains(sample);
        until(sample, async || {
            get(&metrics, "/metrics").is_some_and(has_sample)
        })
        .await;
        running.stop("-TERM");
    };
    awaits(r#"ipam_findings{kind="assigner-unknown",severity="warning"} 1"#).await;

    let calico_config = json!({"metadata": {"name": "calico-config"},
        "data": {"cni_network_config": r#"{"ipam": {"type": "calico-ipam"}}"#}});
    let path = "/api/v1/namespaces/kube-system/configmaps";
    create(&plane.client().await, path, &calico_config).await;
    awaits(r#"ipam_used_unallocated{ippool="p"} 1"#).await;
}
