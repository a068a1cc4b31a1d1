//! Pools and addresses that pods request in annotations.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipam::StoreError;
use ipam::store::Freshness;
use serde_json::Value;

use ipam_client::reader::ObjectReader;
use ipam_client::store::KubeStore;
use ipam_objects::requests::ADDRESSES;
pub use ipam_objects::requests::POOLS;

/// Pools and addresses that a pod requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressRequest {
    /// Names or CIDRs of the IPv4 pools, and of the IPv6 pools. If a list is empty, the pod may use
    /// all pools of the family.
    pub pools: [Vec<String>; 2],
    /// Addresses that the pod must get, instead of any address of a pool.
    pub addresses: Vec<IpAddr>,
}

/// Returns the requests of all pending pods, by `namespace/name`. A list of pools in an annotation
/// of the pod takes precedence over a list of its namespace.
///
/// # Errors
/// The namespaces or pods cannot be listed.
pub async fn address_requests(
    store: &KubeStore,
) -> Result<BTreeMap<String, AddressRequest>, StoreError> {
    let mut of_namespaces = BTreeMap::new();
    let mut take = |namespace: Value| {
        let name = text(&namespace["metadata"]["name"]);
        of_namespaces.insert(name, POOLS.map(|key| list(&namespace, key)));
    };
    let path = "/api/v1/namespaces";
    ObjectReader::new(store)
        .each("Namespace", path, "", Freshness::Latest, &mut take)
        .await?;
    let mut requests = BTreeMap::new();
    let mut take = |pod: Value| {
        let metadata = &pod["metadata"];
        let namespace = text(&metadata["namespace"]);
        let name = text(&metadata["name"]);
        let mut pools = POOLS.map(|key| list(&pod, key));
        if let Some(common) = of_namespaces.get(&namespace) {
            for (own, common) in pools.iter_mut().zip(common) {
                if own.is_empty() {
                    own.clone_from(common);
                }
            }
        }
        let addresses = list(&pod, ADDRESSES);
        let addresses = addresses.iter().filter_map(|ip| ip.parse::<IpAddr>().ok());
        let addresses = addresses.map(|ip| ip.to_canonical()).collect();
        let request = AddressRequest { pools, addresses };
        requests.insert(format!("{namespace}/{name}"), request);
    };
    let selector = "&fieldSelector=status.phase%3DPending";
    ObjectReader::new(store)
        .each(
            "Pod",
            "/api/v1/pods",
            selector,
            Freshness::Latest,
            &mut take,
        )
        .await?;
    Ok(requests)
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

/// Returns the entries of an annotation that contains a JSON list of texts. An annotation that
/// cannot be parsed counts as empty.
fn list(object: &Value, key: &str) -> Vec<String> {
    let annotation = object["metadata"]["annotations"][key].as_str();
    annotation
        .and_then(|text| serde_json::from_str(text).ok())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use ipam_client::fake::{Server, page};
    use serde_json::json;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn pools_of_the_pod_take_precedence_over_those_of_its_namespace() {
        let mut server = Server::new();
        let store = server.store();
        let object = |name: &str, annotations: Value| {
            let metadata = json!({"namespace": "ns", "name": name, "annotations": annotations});
            json!({ "metadata": metadata })
        };
        let namespace = object("ns", json!({POOLS[0]: "[\"a\"]", POOLS[1]: "[\"b\"]"}));
        let pods = [
            object("plain", Value::Null),
            object("own", json!({POOLS[0]: "[\"10.0.0.0/24\"]"})),
            object(
                "fixed",
                json!({ADDRESSES: "[\"10.0.0.7\"]", POOLS[1]: "rubbish"}),
            ),
        ];
        let answers = vec![
            (200, page("1", "", &[namespace])),
            (200, page("1", "", &pods)),
        ];
        let (found, asked) = server.answering(answers, address_requests(&store)).await;
        let found = found.expect("listed");
        assert!(
            asked[1].0.ends_with("fieldSelector=status.phase%3DPending"),
            "{asked:?}"
        );
        let pools = |name: &str| found[name].pools.each_ref().map(|list| list.join(" "));
        assert_eq!(pools("ns/plain"), ["a", "b"]);
        assert_eq!(pools("ns/own"), ["10.0.0.0/24", "b"]);
        assert_eq!(pools("ns/fixed"), ["a", "b"]);
        let fixed: IpAddr = "10.0.0.7".parse().expect("an address");
        assert_eq!(found["ns/fixed"].addresses, [fixed]);
    }
}
