//! Finds the Helm release to which a pod of the operator belongs.

use ipam::store::Freshness;
use ipam_client::object::escaped;
use ipam_client::reader::ObjectReader;
use ipam_client::store::KubeStore;
use serde_json::Value;

const INSTANCE: &str = "app.kubernetes.io/instance";

/// Returns the name of the Helm release of a pod, unless a Deployment shows that `helm upgrade` in
/// the namespace of the pod is not the way to change it.
///
/// Whoever owns that namespace writes these objects, so they are never followed into another one.
pub async fn helm_release(store: &KubeStore, namespace: &str, pod: &str) -> Option<String> {
    let list = async |kind, api: &str, plural: &str, selector: String| {
        let path = format!("/{api}/namespaces/{}/{plural}", escaped(namespace));
        let mut found = Vec::new();
        let mut take = |mut object: Value| found.push(object["metadata"].take());
        let reader = ObjectReader::new(store);
        // What cannot be listed shows nothing.
        drop(
            reader
                .each(kind, &path, &selector, Freshness::Latest, &mut take)
                .await,
        );
        found
    };
    let by_name = format!(
        "&fieldSelector={}",
        escaped(&format!("metadata.name={pod}"))
    );
    let pods = list("Pod", "api/v1", "pods", by_name).await;
    let release = pods.first()?["labels"][INSTANCE].as_str()?;
    let by_release = format!(
        "&labelSelector={}",
        escaped(&format!("{INSTANCE}={release}"))
    );
    let deployments = list("Deployment", "apis/apps/v1", "deployments", by_release).await;
    let is_of_release = |metadata: &Value| {
        let annotations = &metadata["annotations"];
        annotations["meta.helm.sh/release-name"] == release
            && annotations["meta.helm.sh/release-namespace"] == namespace
            && metadata["labels"]["helm.toolkit.fluxcd.io/name"].is_null()
    };
    deployments
        .iter()
        .all(is_of_release)
        .then(|| release.into())
}
