//! The CNI configurations that a cluster stores.

use ipam::StoreError;
use ipam::store::Freshness;
use ipam_objects::capabilities::Capabilities;
use ipam_objects::networks::{
    ATTACHMENT, ATTACHMENT_VERSION, CALICO_CONFIG, CONFIG_MAP, INSTALLATION, INSTALLATION_VERSION,
    Networks,
};
use serde_json::{Map, Value};

use crate::managed_fields::decode_read_only;
use crate::reader::ObjectReader;
use crate::response::unreadable;
use crate::store::KubeStore;

/// Reads the ConfigMap of Calico's manifests, and the NetworkAttachmentDefinitions.
///
/// # Errors
/// An object cannot be read for another reason than a missing permission.
pub async fn networks(store: &KubeStore) -> Result<Networks, StoreError> {
    let (all, errors) = readable_networks(store).await;
    let is_failure = |e: &StoreError| !matches!(e, StoreError::Forbidden(_));
    errors.into_iter().find(is_failure).map_or(Ok(all), Err)
}

/// Does the same as [`networks`], but a kind counts as unread after any error. Also returns the errors.
pub async fn readable_networks(store: &KubeStore) -> (Networks, Vec<StoreError>) {
    let mut all = Networks::default();
    let mut errors = Vec::new();
    let (default, secondary) = futures::join!(calico_config(store), attachments(store));
    for (kind, read) in [(CONFIG_MAP, default), (ATTACHMENT, secondary)] {
        match read {
            Ok(found) => all.merge(found),
            Err(StoreError::Absent | StoreError::NotServed(_)) => {}
            Err(e) => {
                all.unread.insert(kind.into());
                errors.push(e);
            }
        }
    }
    (all, errors)
}

/// Reads only what configures the default network: the Installation of the Tigera operator, or the
/// ConfigMap of Calico's manifests. Without the permission, the latter counts as unread.
///
/// # Errors
/// It exists, and cannot be read for another reason than a missing permission.
pub async fn default_network(
    store: &KubeStore,
    calico: &Capabilities,
) -> Result<Networks, StoreError> {
    if calico.is_operator_managed() {
        return tigera_installation(store).await;
    }
    let mut none = Networks::default();
    match calico_config(store).await {
        Err(StoreError::Absent | StoreError::NotServed(_)) => Ok(none),
        Err(StoreError::Forbidden(_)) => {
            none.unread.insert(CONFIG_MAP.into());
            Ok(none)
        }
        read => read,
    }
}

/// Reads the Installation of the Tigera operator. Without the permission, it says nothing.
///
/// # Errors
/// It exists, and cannot be read for another reason than a missing permission.
pub async fn tigera_installation(store: &KubeStore) -> Result<Networks, StoreError> {
    let path = format!("/apis/{INSTALLATION_VERSION}/installations/default");
    match read_one(store, INSTALLATION, &path).await {
        Err(StoreError::Absent | StoreError::NotServed(_) | StoreError::Forbidden(_)) => {
            Ok(Networks::default())
        }
        read => read,
    }
}

async fn calico_config(store: &KubeStore) -> Result<Networks, StoreError> {
    let path = format!("/api/v1/namespaces/kube-system/configmaps/{CALICO_CONFIG}");
    read_one(store, CONFIG_MAP, &path).await
}

async fn read_one(
    store: &KubeStore,
    kind: &'static str,
    path: &str,
) -> Result<Networks, StoreError> {
    let body = ObjectReader::new(store).get(kind, path).await?;
    let object = decode_read_only(body).map_err(|e| unreadable(kind, &e))?;
    Ok(Networks::from_object(&object).unwrap_or_default())
}

async fn attachments(store: &KubeStore) -> Result<Networks, StoreError> {
    // The server checks the permission for a list before it looks whether the kind exists.
    let group = format!("/apis/{ATTACHMENT_VERSION}");
    ObjectReader::new(store).get(ATTACHMENT, &group).await?;
    let mut all = Networks::default();
    let mut take = |mut object: Map<String, Value>| {
        // Items of a list need not name their kind.
        object.insert("apiVersion".into(), ATTACHMENT_VERSION.into());
        object.insert("kind".into(), ATTACHMENT.into());
        all.merge(Networks::from_object(&object).unwrap_or_default());
    };
    let path = format!("{group}/network-attachment-definitions");
    let listed = ObjectReader::new(store).each(ATTACHMENT, &path, "", Freshness::Latest, &mut take);
    listed.await?;
    Ok(all)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fake::{Server, absent, refusal};

    #[tokio::test(start_paused = true)]
    async fn default_network_is_read_missing_or_unread() {
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": "calico-config"}, "data": {"cni_network_config": "{}"}});
        // The numbers of configurations and of unread kinds.
        for (answer, want) in [
            ((200, map.to_string()), Some((1, 0))),
            (absent(), Some((0, 0))),
            (refusal(403), Some((0, 1))),
            (refusal(500), None),
        ] {
            let mut server = Server::new();
            let store = server.store();
            let calico = Capabilities::default();
            let read = server.during(default_network(&store, &calico), |_| answer.clone());
            let found = read.await.ok();
            let numbers = found.map(|found| (found.configs.len(), found.unread.len()));
            assert_eq!(numbers, want, "{answer:?}");
        }
    }
}
