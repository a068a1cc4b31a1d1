//! `drain` on dumps in which the plain steps would lead into an outage, or never end.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::drain::{
    DRAIN, Workloads as _, advice, commands, commands_with_probe, drained, enabled, is_in_doubt,
    is_kept_by, items, owned, printed_plan,
};
use crate::support::cluster::text;
use crate::support::shell::NOW;
use crate::support::simulated::listed;
use crate::support::wording::wording;

const POOL: &str = "ippools.crd.projectcalico.org/old";
/// A part of the command that disables a pool.
pub const DISABLE: &str = r#"{"spec":{"disabled":true}}"#;
const RESTART: &str = "kubectl -n ns rollout restart deployment/web";

/// Returns a CNI configuration as Calico's manifests have it, with a list of IPv4 pools.
pub fn cni_config(pools: &str) -> String {
    format!(r#"{{"plugins": [{{"mtu": __CNI_MTU__, "ipam": {{"ipv4_pools": {pools}}}}}]}}"#)
}

/// What can name a pool, or use its addresses.
pub trait PoolUsers {
    fn calico_config(self, pools: &str) -> Self;
    fn attachment(self, pools: &str) -> Self;
}

impl PoolUsers for Cluster {
    fn calico_config(self, pools: &str) -> Self {
        let data = json!({"cni_network_config": cni_config(pools)});
        self.core("ConfigMap", "calico-config")
            .with(json!({"metadata": {"namespace": "kube-system"}, "data": data}))
    }

    fn attachment(self, pools: &str) -> Self {
        self.core("NetworkAttachmentDefinition", "side").with(
            json!({"apiVersion": "k8s.cni.cncf.io/v1", "metadata": {"namespace": "ns"},
                "spec": {"config": cni_config(pools)}}),
        )
    }
}

/// A cluster with one pod of a Deployment in the disabled pool.
pub fn web() -> Cluster {
    let owner = owned("apps/v1", "ReplicaSet", "web-7d9c");
    drained().resident().with(owner)
}

/// Returns the part of a node with its condition `Ready`.
pub fn ready(status: &str) -> Value {
    json!({"status": {"conditions": [{"type": "Ready", "status": status}]}})
}

pub fn plan(cluster: &Cluster) -> Value {
    listed(Some(cluster), DRAIN).0
}

/// Asserts that there are commands with these parts, in this order.
#[track_caller]
pub fn assert_order(list: &Value, parts: &[&str]) {
    printed_plan(list).suggests(parts);
}

pub fn way_back(list: &Value) -> Vec<&str> {
    let steps = items(&list["summary"]["steps"]);
    let commands = steps.flat_map(|step| items(&step["wayBack"]));
    commands.map(text).collect()
}

#[test]
fn a_cni_configuration_that_names_the_pool_is_changed_before_it_is_disabled() {
    let edit = [
        "kubectl edit -n kube-system configmap/calico-config",
        "kubectl -n kube-system rollout restart daemonset/calico-node",
        "kubectl -n kube-system rollout status daemonset/calico-node",
    ];
    for pools in [r#"["old"]"#, r#"["new", "10.0.0.0/27"]"#] {
        let resident = "cni-configuration ConfigMap/calico-config";
        is_kept_by(&drained().calico_config(pools), resident, &edit);
        let list = plan(&enabled(web().calico_config(pools)));
        assert_order(&list, &[edit[0], edit[2], DISABLE, RESTART]);
    }
    is_kept_by(
        &drained().attachment(r#"["old"]"#),
        "cni-configuration NetworkAttachmentDefinition/side",
        &["kubectl edit -n ns network-attachment-definitions.k8s.cni.cncf.io/side"],
    );
    let others = drained().calico_config("[]").attachment(r#"["new"]"#);
    assert_eq!(plan(&others)["summary"]["verdict"], "safe");
    let unclear = drained().calico_config("__POOLS__");
    is_in_doubt(&unclear, DRAIN).mentions(&["kube-system/calico-config"]);
}

#[test]
fn an_unseen_cni_configuration_is_told_of_before_the_pool_is_disabled() {
    let wording = wording!();
    let unseen = plan(&enabled(web()));
    assert!(advice(&unseen)[0].contains("/etc/cni/net.d"), "{unseen:#}");
    printed_plan(&unseen).suggests(&[DISABLE]).worded(&wording);
    printed_plan(&plan(&enabled(web().calico_config("[]")))).omits(&["/etc/cni/net.d"]);
}

#[test]
fn one_new_pod_starts_before_any_is_replaced() {
    let run = "kubectl -n ns run ipamctl-probe";
    let wait = "kubectl -n ns wait pod/ipamctl-probe";
    let list = plan(&enabled(web()));
    assert_order(&list, &[DISABLE, run, wait, RESTART]);
    let enable =
        format!(r#"kubectl patch {POOL} --type merge -p '{{"spec":{{"disabled":false}}}}'"#);
    assert_eq!(way_back(&list)[0], enable);

    let template = annotated("ipv4pools", r#"["old"]"#);
    let closed = web().workload("apps/v1", "Deployment", "api", template);
    assert_order(&plan(&closed), &[wait, "patch deployment/api", RESTART]);

    // An annotation overrides the CNI configuration, so a pod of this namespace would prove nothing.
    let pinned = web().change("Namespace", annotated("ipv4pools", r#"["new"]"#));
    assert_order(&plan(&pinned), &["kubectl -n other run ipamctl-probe"]);
}

#[test]
fn nothing_is_disabled_or_restarted_while_pods_hang() {
    let since = |time: &str| json!({"metadata": {"creationTimestamp": time}});
    let hanging = || {
        web()
            .waiting("try", "a")
            .with(since("2020-01-01T00:00:00Z"))
    };
    for (cluster, ways_back) in [(hanging(), 1), (enabled(hanging()), 0)] {
        let list = plan(&cluster);
        assert_eq!(commands_with_probe(&list), ["ipamctl stuck"], "{list:#}");
        assert!(advice(&list)[0].contains("ns/try"), "{list:#}");
        assert_eq!(way_back(&list).len(), ways_back, "{list:#}");
    }
    for explained in [
        hanging().with(since(NOW)),
        hanging().with(annotated("ipv4pools", r#"["old"]"#)),
        hanging().with(annotated("ipv4pools", r#"["typo"]"#)),
        (hanging().with(json!({"spec": {"nodeName": "dead"}})))
            .node("dead")
            .with(ready("Unknown")),
    ] {
        assert_order(&plan(&explained), &[RESTART]);
    }
}

#[test]
fn an_entry_in_the_installation_is_changed_as_its_release_needs_before_the_deletion() {
    let wording = wording!();
    let edit = "kubectl edit installation.operator.tigera.io/default";
    let delete = format!("kubectl delete {POOL}");
    for (version, has_replacement) in [
        ("v3.26.5", true),
        ("v3.27.4", true),
        ("master", true),
        ("v3.28.0", false),
    ] {
        let spec = json!({"calicoVersion": version, "clusterType": "k8s,operator,kdd"});
        let list = plan(&drained().change("ClusterInformation", json!({ "spec": spec })));
        let printed = printed_plan(&list);
        printed.suggests(&[edit, &delete]).worded(&wording);
        assert_eq!(
            printed.0.contains("10.1.0.0/28"),
            has_replacement,
            "{list:#}"
        );
    }
}

/// A cluster whose disabled and empty pool `only6` is the last of its family.
pub fn last_of_its_family() -> Cluster {
    let cluster = drained().pool("only6", "fd00::/120");
    cluster.with(json!({"spec": {"disabled": true}}))
}

#[test]
fn default_pools_are_switched_off_before_the_last_pool_of_a_family_is_deleted() {
    let drain = "drain only6 --skip-templates";
    let (list, _) = listed(Some(&last_of_its_family()), drain);
    let set = "kubectl -n kube-system set env daemonset/calico-node NO_DEFAULT_POOLS=true \
               CALICO_IPV4POOL_CIDR- CALICO_IPV6POOL_CIDR-";
    assert_order(&list, &[set, "rollout status", "kubectl delete"]);

    let sibling = last_of_its_family().pool("other6", "fd01::/120");
    let sibling = sibling.with(json!({"spec": {"disabled": true}}));
    assert_eq!(commands(&listed(Some(&sibling), drain).0).len(), 1);
}

#[test]
fn services_that_request_the_pool_keep_it() {
    for (annotation, value) in [
        ("ipv4pools", r#"["old", "new"]"#),
        ("ipv4pools", r#"["10.0.0.0/27"]"#),
        ("loadBalancerIPs", r#"["10.0.0.9"]"#),
    ] {
        let cluster = drained().load_balancer(annotation, value);
        is_kept_by(&cluster, "service-annotation Service/front", &[]);
        let internal = cluster.with(json!({"spec": {"type": "ClusterIP"}}));
        assert_eq!(plan(&internal)["summary"]["verdict"], "safe");
    }
}

#[test]
fn a_pool_for_load_balancers_needs_all_services_with_their_annotations() {
    let wording = wording!();
    let pool = drained().change("IPPool", json!({"spec": {"allowedUses": ["LoadBalancer"]}}));
    is_in_doubt(&pool, DRAIN).worded(&wording);
    let all = pool.service("dns", "10.96.0.10");
    let all = all.with(json!({"metadata": {"namespace": "other"}}));
    let all = all.load_balancer("ipv4pools", r#"["new"]"#);
    assert_eq!(plan(&all)["summary"]["verdict"], "safe");
    // As an earlier release of `collect` wrote it.
    let stripped = json!({"metadata": {"annotations": null}, "spec": {"clusterIP": null}});
    is_in_doubt(&all.with(stripped), DRAIN).worded(&wording);
}

#[test]
fn an_address_that_is_requested_on_a_secondary_network_keeps_the_pool() {
    let networks = r#"[{"name": "side", "ips": ["10.0.0.9/27"]}]"#;
    let request = json!({"metadata": {"annotations": {"k8s.v1.cni.cncf.io/networks": networks}}});
    let pod = drained().starting("x", "a").with(request.clone());
    is_kept_by(&pod, "fixed-address Pod/x", &[]);
    let idle = drained().workload("apps/v1", "StatefulSet", "s", request);
    is_kept_by(&idle, "fixed-address StatefulSet/s", &[]);
}

#[test]
fn nothing_waits_for_a_node_that_is_not_ready() {
    let deleted = || web().with(json!({"metadata": {"deletionTimestamp": NOW}}));
    let tunnel = json!({"node": "a", "type": "ipipTunnelAddress"});
    let tunnel = drained().block("10.0.0.0/29", "a", &[tunnel]);
    for cluster in [web(), deleted(), tunnel] {
        let dead = cluster.change("Node", ready("Unknown"));
        is_kept_by(&dead, "node-not-ready Node/", &[]);
    }
    let alive = deleted().change("Node", ready("True"));
    is_kept_by(&alive, "terminating Deployment/web", &[]);

    // The rollout of a StatefulSet would stop at its pod on the dead node.
    let db = || owned("apps/v1", "StatefulSet", "db");
    let cluster = drained().resident().with(db());
    let cluster = cluster.node("dead").with(ready("Unknown"));
    let list = plan(&cluster.pod("db-1", "dead", "10.0.0.20").with(db()));
    assert_eq!(commands(&list), [""; 0], "{list:#}");
    assert!(advice(&list)[0].contains("node-not-ready"), "{list:#}");
}
