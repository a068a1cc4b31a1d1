//! Extraction of the facts of Services, against which load-balancer addresses are judged.

use ipam_accounting::inventory::ServiceFacts;
use serde_json::{Map, Value, json};

use crate::facts::address;

/// `kind` of a Service.
pub const KIND: &str = "Service";
/// Owner attribute of an allocation that names its Service.
pub const ATTRIBUTE: &str = "service";
/// API path of the Services of all namespaces.
pub const PATH: &str = "/api/v1/services";
/// Annotations with the IPv4 pools, and the IPv6 pools, from which a load balancer gets addresses.
const POOLS: [&str; 2] = ["projectcalico.org/ipv4pools", "projectcalico.org/ipv6pools"];
/// Annotation with the addresses that a load balancer requests.
const ADDRESSES: &str = "projectcalico.org/loadBalancerIPs";
/// The `loadBalancerClass` of Calico, which also serves Services that have none.
const CLASS: &str = "calico";

/// Returns whether an object is a block with an address of a Service.
pub fn names_service(object: &Map<String, Value>) -> bool {
    let entries = object.get("spec").and_then(|s| s["attributes"].as_array());
    let mut entries = entries.into_iter().flatten();
    entries.any(|entry| entry["secondary"][ATTRIBUTE].is_string())
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Returns the entries of an annotation with a JSON list; none if it is missing or invalid.
fn annotated(service: &Value, key: &str) -> Vec<String> {
    let text = service["metadata"]["annotations"][key].as_str();
    let list = text.and_then(|text| serde_json::from_str(text).ok());
    list.unwrap_or_default()
}

/// Returns the key `namespace/name` and the facts of a Service.
pub fn facts(service: &Value) -> (String, ServiceFacts) {
    let metadata = &service["metadata"];
    let spec = &service["spec"];
    let key = [&metadata["namespace"], &metadata["name"]];
    let key = key.map(|text| text.as_str().unwrap_or_default()).join("/");
    let parse = |ip: &Value| address(ip.as_str()?);
    let ingress = || items(&service["status"]["loadBalancer"]["ingress"]);
    let class = spec["loadBalancerClass"].as_str();
    let requested = items(&spec["externalIPs"]).chain([&spec["loadBalancerIP"]]);
    let cluster_ips = [&spec["clusterIP"]].into_iter();
    let cluster_ips = cluster_ips.chain(items(&spec["clusterIPs"]));
    let pools = POOLS.into_iter().flat_map(|key| annotated(service, key));
    let addresses = annotated(service, ADDRESSES);
    let mut facts = ServiceFacts::default();
    facts.is_load_balancer = spec["type"] == "LoadBalancer";
    facts.ingress = ingress().filter_map(|entry| parse(&entry["ip"])).collect();
    facts.requested = requested.filter_map(parse).collect();
    facts.cluster_ips = cluster_ips.filter_map(parse).collect();
    facts.cluster_ips.dedup();
    facts.annotated_pools = pools.collect();
    facts.annotated_addresses = addresses.iter().filter_map(|ip| address(ip)).collect();
    facts.has_other_class = class.is_some_and(|class| class != CLASS);
    facts.has_host_name = ingress().any(|entry| entry["hostname"].is_string());
    (key, facts)
}

/// Returns a Service with only what [`facts`] reads.
pub fn pruned(service: &Value) -> Value {
    let metadata = &service["metadata"];
    let (_, facts) = facts(service);
    let mut ingress = Vec::from_iter(facts.ingress.iter().map(|ip| json!({ "ip": ip })));
    // A host name or a class may identify the cluster, and only their presence is read.
    if facts.has_host_name {
        ingress.push(json!({"hostname": "set"}));
    }
    let mut pruned = json!({
        "apiVersion": "v1",
        "kind": KIND,
        "metadata": {"namespace": metadata["namespace"], "name": metadata["name"]},
        "spec": {
            "type": service["spec"]["type"],
            "clusterIPs": facts.cluster_ips,
            "externalIPs": facts.requested,
        },
        "status": {"loadBalancer": {"ingress": ingress}},
    });
    if facts.has_other_class {
        pruned["spec"]["loadBalancerClass"] = "other".into();
    }
    for key in POOLS.into_iter().chain([ADDRESSES]) {
        let list = annotated(service, key);
        if !list.is_empty() {
            pruned["metadata"]["annotations"][key] = json!(list).to_string().into();
        }
    }
    pruned
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pruned_services_give_the_same_facts_without_private_data() {
        let annotations = json!({POOLS[0]: r#"["a", "b"]"#, POOLS[1]: "secret",
            ADDRESSES: r#"["10.0.0.3"]"#, "other": "secret"});
        let service = json!({"metadata": {"namespace": "ns", "name": "a", "labels": {"x": "secret"},
                "annotations": annotations},
            "spec": {"type": "LoadBalancer", "externalIPs": ["10.0.0.1"], "loadBalancerIP": "10.0.0.2",
                "loadBalancerClass": "example.com/secret",
                "clusterIP": "10.96.0.9", "clusterIPs": ["10.96.0.9", "fd96::9"]},
            "status": {"loadBalancer": {"ingress": [{"hostname": "secret"}, {"ip": "fd00::1"}]}}});
        let less = pruned(&service);
        assert!(!less.to_string().contains("secret"), "{less}");
        let (key, kept) = facts(&less);
        assert_eq!((kept.ingress.len(), kept.requested.len()), (1, 2));
        assert_eq!(kept.cluster_ips.len(), 2);
        assert_eq!(kept.annotated_pools, ["a", "b"]);
        assert_eq!(kept.annotated_addresses.len(), 1);
        assert!(kept.has_other_class && kept.has_host_name);
        assert_eq!((key, kept), facts(&service));
    }
}
