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
    /// Calico runs, so it keeps its data somewhere else.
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
