//! Reads the logs of the operator's pods, as `kubectl logs` does.

use std::fmt;
use std::time::Duration;

use http_body_util::BodyExt as _;
use ipam::StoreError;
use ipam::error::chain;
use ipam::store::Freshness;
use serde_json::Value;
use tokio::time::timeout;

use crate::connection::Connection;
use crate::object::escaped;
use crate::reader::ObjectReader;
use crate::response::{ApiResponse, Purpose};
use crate::store::KubeStore;

/// Name of the operator's container in the chart.
const CONTAINER: &str = "ipam-operator";
/// Time after which a log that delivers nothing counts as unreadable.
const SILENCE: Duration = Duration::from_secs(30);

/// The log of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodLog {
    /// Namespace of the pod.
    pub namespace: String,
    /// Name of the pod.
    pub pod: String,
    container: String,
    /// Whether it is the log of the container before the last restart.
    pub is_previous: bool,
}

impl fmt::Display for PodLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let which = if self.is_previous { "previous " } else { "" };
        write!(f, "the {which}log of {}/{}", self.namespace, self.pod)
    }
}

/// Returns the logs of the pods that a label selector selects in a namespace, or in all.
///
/// # Errors
/// The pods cannot be listed.
pub async fn find(
    store: &KubeStore,
    namespace: Option<&str>,
    selector: &str,
) -> Result<Vec<PodLog>, StoreError> {
    let path = namespace.map_or("/api/v1/pods".into(), |namespace| {
        format!("/api/v1/namespaces/{}/pods", escaped(namespace))
    });
    let selector = format!("&labelSelector={}", escaped(selector));
    let mut logs = Vec::new();
    let mut take = |pod: Value| logs.extend(logs_of(&pod));
    ObjectReader::new(store)
        .each("Pod", &path, &selector, Freshness::Latest, &mut take)
        .await?;
    Ok(logs)
}

fn logs_of(pod: &Value) -> Vec<PodLog> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let containers = &pod["spec"]["containers"];
    let container = named(containers, CONTAINER).unwrap_or(&containers[0]);
    let current = PodLog {
        namespace: text(&pod["metadata"]["namespace"]),
        pod: text(&pod["metadata"]["name"]),
        container: text(&container["name"]),
        is_previous: false,
    };
    let status = named(&pod["status"]["containerStatuses"], &current.container);
    let mut logs = Vec::new();
    if status.is_some_and(|status| status["restartCount"].as_u64() > Some(0)) {
        logs.push(PodLog {
            is_previous: true,
            ..current.clone()
        });
    }
    logs.push(current);
    logs
}

fn named<'a>(list: &'a Value, name: &str) -> Option<&'a Value> {
    list.as_array()?.iter().find(|item| item["name"] == name)
}

impl PodLog {
    /// Passes the log to `sink` as it arrives: all that the node has kept, or only the `last` part.
    ///
    /// # Errors
    /// The log cannot be read, or only in part.
    pub async fn read(
        &self,
        connection: &Connection,
        last: Option<Duration>,
        sink: &mut dyn FnMut(&[u8]),
    ) -> Result<(), StoreError> {
        let mut path = format!(
            "/api/v1/namespaces/{}/pods/{}/log?container={}&previous={}",
            escaped(&self.namespace),
            escaped(&self.pod),
            escaped(&self.container),
            self.is_previous
        );
        if let Some(last) = last {
            path += &format!("&sinceSeconds={}", last.as_secs().max(1));
        }
        let silent = || ApiResponse::Nothing(format!("no response for {} s", SILENCE.as_secs()));
        let read = async {
            let opened = timeout(SILENCE, connection.open(path.as_str().into())).await;
            let mut body = opened.map_err(|_| silent())??;
            while let Some(frame) = timeout(SILENCE, body.frame()).await.map_err(|_| silent())? {
                let frame = frame.map_err(|e| ApiResponse::Nothing(chain(&e)))?;
                if let Some(data) = frame.data_ref() {
                    sink(data);
                }
            }
            Ok::<_, ApiResponse>(())
        };
        match read.await {
            Ok(()) => Ok(()),
            Err(refusal) => refusal.into_result(Purpose::Get, "Pod").map(drop),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fake::{Server, page, refusal};

    /// Returns a pod whose first container has restarted, and a second one with this name.
    fn pod(name: &str, second: &str, restarts: u64) -> Value {
        let statuses = json!([
            {"name": "first", "restartCount": 3},
            {"name": second, "restartCount": restarts},
        ]);
        json!({"metadata": {"namespace": "ipam", "name": name},
            "spec": {"containers": [{"name": "first"}, {"name": second}]},
            "status": {"containerStatuses": statuses}})
    }

    #[tokio::test(start_paused = true)]
    async fn logs_are_those_of_the_operator_or_the_first_container_also_before_a_restart() {
        let mut server = Server::new();
        let store = server.store();
        let pods = [
            pod("a", "ipam-operator", 0),
            pod("b", "ipam-operator", 1),
            pod("c", "other", 0),
        ];
        let answers = vec![(200, page("9", "", &pods))];
        let search = find(&store, Some("ipam"), "a=b");
        let (logs, requests) = server.answering(answers, search).await;
        let list = "GET /api/v1/namespaces/ipam/pods?limit=500&labelSelector=a%3Db";
        assert_eq!(requests[0].0, list);
        let logs = logs.expect("listed");
        assert_eq!(
            Vec::from_iter(logs.iter().map(|log| format!("{log}: {}", log.container))),
            [
                "the log of ipam/a: ipam-operator",
                "the previous log of ipam/b: ipam-operator",
                "the log of ipam/b: ipam-operator",
                "the previous log of ipam/c: first",
                "the log of ipam/c: first",
            ]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn log_is_passed_on_unless_it_is_refused() {
        let mut server = Server::new();
        let connection = server.connection.clone();
        let log = PodLog {
            namespace: "ipam".into(),
            pod: "a".into(),
            container: "c".into(),
            is_previous: true,
        };
        let path = "GET /api/v1/namespaces/ipam/pods/a/log?container=c&previous=true";
        let forbidden = Err(StoreError::Forbidden("403: no".into()));
        for (answer, result, want) in [
            ((200, "a line\n".into()), Ok(()), "a line\n"),
            (refusal(403), forbidden, ""),
        ] {
            let mut text = String::new();
            let sink = &mut |bytes: &[u8]| text += &String::from_utf8_lossy(bytes);
            let read = log.read(&connection, Some(Duration::from_secs(90)), sink);
            let (done, requests) = server.answering(vec![answer], read).await;
            assert_eq!((done, text.as_str()), (result, want));
            assert_eq!(requests[0].0, format!("{path}&sinceSeconds=90"));
        }
    }
}
