//! Why an API server has no IPAM objects.

use ipam::store::Freshness;
use serde::de::IgnoredAny;

use crate::discovery::served_group;
use crate::reader::ObjectReader;
use crate::store::KubeStore;

/// The state of Calico in a cluster that serves none of its API groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// No pod of Calico exists.
    NotInstalled,
    /// Calico runs, so it keeps its data somewhere else, or its CRDs were deleted.
    OtherDatastore,
}

/// Returns the state of Calico; `None` if the server has one of its API groups, or does not answer.
pub async fn presence(store: &KubeStore) -> Option<Presence> {
    if served_group(store.connection()).await.ok()?.is_some() {
        return None;
    }
    // Calico's manifests and the Tigera operator give these labels to the pods on the nodes.
    let selector = "&labelSelector=k8s-app%20in%20(calico-node,canal)";
    let mut found = Presence::NotInstalled;
    let mut take = |_: IgnoredAny| found = Presence::OtherDatastore;
    let pods = ObjectReader::new(store).each(
        "Pod",
        "/api/v1/pods",
        selector,
        Freshness::Latest,
        &mut take,
    );
    pods.await.ok()?;
    Some(found)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fake::{Server, page, refusal};

    #[tokio::test(start_paused = true)]
    async fn pods_of_calico_without_its_api_groups_show_another_datastore() {
        let none = (200, page("9", "", &[]));
        let one = (200, page("9", "", &[json!({"metadata": {"name": "p"}})]));
        for (group, pods, want) in [
            ("apps", none, Some(Presence::NotInstalled)),
            ("apps", one.clone(), Some(Presence::OtherDatastore)),
            ("apps", refusal(403), None),
            ("crd.projectcalico.org", one, None),
        ] {
            let mut server = Server::new();
            let store = server.store();
            let groups = (200, json!({"groups": [{"name": group}]}).to_string());
            let (found, _) = server.answering(vec![groups, pods], presence(&store)).await;
            assert_eq!(found, want, "{group}");
        }
    }
}
