//! Sends Kubernetes events. An event that cannot be sent is dropped and counted; it delays only
//! other events.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ipam::{Clock as _, SystemClock};
use ipam_client::events::{self, NewEvent, ObjectReference};
use ipam_client::{Connection, Dependency, uid as uid_at};
use ipam_objects::ApiGroup;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::execute::event::ActionKind;
use crate::observe::events::{PendingEvent, Regarding};

/// Identity of the operator's own pod, for events.
#[derive(Clone, Debug, Default)]
pub(crate) struct Identity {
    /// Namespace of the pod; empty outside of a pod.
    pub namespace: String,
    /// Name of the pod.
    pub name: String,
    /// UID of the pod.
    pub uid: String,
}

impl Identity {
    /// Reads the identity from environment variables.
    pub(crate) fn from_variables(get: impl Fn(&str) -> Option<String>) -> Self {
        let variable = |name: &str| get(name).unwrap_or_default();
        Self {
            namespace: variable("POD_NAMESPACE"),
            name: variable("POD_NAME"),
            uid: variable("POD_UID"),
        }
    }

    /// Returns whether the operator runs in a pod.
    pub(crate) fn is_pod(&self) -> bool {
        !self.namespace.is_empty() && !self.name.is_empty()
    }
}

/// Time limits of the requests for one event.
#[derive(Clone, Copy)]
struct Timeouts {
    /// For looking up the UID of the event's object. After it, the event is sent without UID.
    look_up: Duration,
    /// For sending the event. After it, the event is dropped.
    sending: Duration,
}

const TIMEOUTS: Timeouts = Timeouts {
    look_up: Duration::from_secs(4),
    sending: Duration::from_secs(6),
};

/// The operator's own objects, which events can be about.
struct OwnObjects<'a> {
    pod: &'a Identity,
    lease_namespace: &'a str,
    lease_name: &'a str,
}

/// Why an event was not sent.
#[derive(Debug, thiserror::Error)]
enum SendError {
    #[error("{}", ipam::error::chain(.0))]
    Request(kube::Error),
    #[error("no response within {} s", .0.as_secs())]
    Timeout(Duration),
}

/// Sends the received events one after the other. Events that cannot be sent are dropped and
/// counted in `unsent`.
pub(crate) async fn send(
    connection: &Connection,
    group: &Mutex<ApiGroup>,
    me: &Identity,
    lease: (&str, &str),
    queue: mpsc::Receiver<PendingEvent>,
    unsent: &AtomicU64,
) {
    let (lease_namespace, lease_name) = lease;
    let own = OwnObjects {
        pod: me,
        lease_namespace,
        lease_name,
    };
    send_within(TIMEOUTS, connection, group, &own, queue, unsent).await;
}

async fn send_within(
    timeouts: Timeouts,
    connection: &Connection,
    group: &Mutex<ApiGroup>,
    own: &OwnObjects<'_>,
    mut queue: mpsc::Receiver<PendingEvent>,
    unsent: &AtomicU64,
) {
    while let Some(note) = queue.recv().await {
        let group = *group
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner);
        let Some(mut about) = object_reference(&note.regarding, group, own) else {
            continue;
        };
        if let Some(path) = path_for_uid(&note.regarding, group) {
            let look_up = timeout(timeouts.look_up, uid_at(connection, &path));
            about.uid = look_up.await.ok().flatten();
        }
        let liveness = connection.liveness();
        liveness.expect(Dependency::Event);
        let request = create_event(connection, own.pod, &note, &about);
        let result = match timeout(timeouts.sending, request).await {
            Ok(response) => response.map_err(SendError::Request),
            Err(_) => Err(SendError::Timeout(timeouts.sending)),
        };
        // A refusal is an answer, too.
        if matches!(
            result,
            Ok(()) | Err(SendError::Request(kube::Error::Api(_)))
        ) {
            liveness.answered(Dependency::Event);
        }
        if let Err(error) = result {
            unsent.fetch_add(1, Ordering::Relaxed);
            let error = error.to_string();
            tracing::debug!(reason = note.reason.as_str(), error, "failed to send event");
        }
    }
}

async fn create_event(
    connection: &Connection,
    me: &Identity,
    note: &PendingEvent,
    about: &ObjectReference,
) -> kube::Result<()> {
    let event = NewEvent {
        about,
        time: SystemClock.now(),
        is_warning: note.warning,
        reason: note.reason.as_str(),
        action: note.action.map_or("Observe", ActionKind::as_str),
        note: &note.text,
        reporter: "ipam-operator",
        instance: &me.name,
    };
    events::create(connection, event).await
}

/// Returns the path at which the UID of an event's object is looked up, if it is looked up.
fn path_for_uid(about: &Regarding, group: ApiGroup) -> Option<String> {
    match about {
        Regarding::Node(name) => Some(format!("/api/v1/nodes/{name}")),
        Regarding::Pod(namespace, name) => {
            Some(format!("/api/v1/namespaces/{namespace}/pods/{name}"))
        }
        Regarding::Pool(name) => Some(format!("/apis/{}/ippools/{name}", group.api_version())),
        Regarding::Own
        | Regarding::Namespace(_)
        | Regarding::Cluster
        | Regarding::IpamConfig
        | Regarding::Controllers
        | Regarding::Lease => None,
    }
}

/// Returns a reference to the object that an event is about. Only that of the operator's own pod
/// has a UID.
fn object_reference(
    about: &Regarding,
    group: ApiGroup,
    own: &OwnObjects<'_>,
) -> Option<ObjectReference> {
    let non_empty = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    let object = |version: &str, kind: &str, namespace: &str, name: &str| ObjectReference {
        api_version: Some(version.into()),
        kind: Some(kind.into()),
        name: Some(name.into()),
        // `kubectl describe` finds the events of a cluster-scoped object only without one.
        namespace: non_empty(namespace),
        ..ObjectReference::default()
    };
    let calico_object = |kind: &str, name: &str| object(group.api_version(), kind, "", name);
    Some(match about {
        Regarding::Own if own.pod.is_pod() => ObjectReference {
            uid: non_empty(&own.pod.uid),
            ..object("v1", "Pod", &own.pod.namespace, &own.pod.name)
        },
        // Outside of a cluster there is no pod that the event could refer to.
        Regarding::Own => return None,
        Regarding::Node(name) => object("v1", "Node", "", name),
        Regarding::Namespace(name) => object("v1", "Namespace", "", name),
        Regarding::Pod(namespace, name) => object("v1", "Pod", namespace, name),
        Regarding::Pool(name) => calico_object("IPPool", name),
        Regarding::Cluster => calico_object("ClusterInformation", "default"),
        Regarding::IpamConfig if group == ApiGroup::V1 => calico_object("IPAMConfig", "default"),
        Regarding::IpamConfig => calico_object("IPAMConfiguration", "default"),
        Regarding::Controllers => calico_object("KubeControllersConfiguration", "default"),
        Regarding::Lease => object(
            "coordination.k8s.io/v1",
            "Lease",
            own.lease_namespace,
            own.lease_name,
        ),
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::AtomicBool;

    use axum::Router;
    use axum::body::Bytes;
    use axum::extract::State;
    use axum::http::{Method, StatusCode};
    use axum::response::{IntoResponse as _, Response};
    use futures::future;

    use super::*;
    use crate::observe::events::EventReason;
    use crate::testing::Server;

    #[derive(Clone, Default)]
    struct Shared {
        silent: Arc<AtomicBool>,
        events: Arc<Mutex<Vec<String>>>,
    }

    async fn serve(State(shared): State<Shared>, method: Method, body: Bytes) -> Response {
        if shared.silent.load(Ordering::Relaxed) {
            return future::pending().await;
        }
        if method == Method::GET {
            return (
                StatusCode::NOT_FOUND,
                r#"{"kind":"Status","code":404,"reason":"NotFound","message":"no"}"#,
            )
                .into_response();
        }
        let text = String::from_utf8_lossy(&body).into_owned();
        shared
            .events
            .lock()
            .expect("not poisoned")
            .push(text.clone());
        (StatusCode::CREATED, text).into_response()
    }

    fn note(regarding: Regarding, reason: EventReason) -> PendingEvent {
        PendingEvent {
            regarding,
            reason,
            warning: false,
            action: None,
            text: "text".into(),
        }
    }

    async fn until(holds: impl Fn() -> bool) {
        let mut every = tokio::time::interval(Duration::from_millis(5));
        let all = async {
            while !holds() {
                every.tick().await;
            }
        };
        timeout(Duration::from_secs(20), all)
            .await
            .expect("within 20 s");
    }

    /// The server accepts requests and never answers: each event is abandoned in time and counted,
    /// the silence is measured, and later events are sent when the server answers again.
    #[tokio::test]
    async fn unresponsive_server_delays_events_only_briefly() {
        assert!(TIMEOUTS.look_up + TIMEOUTS.sending <= Duration::from_secs(10));
        let shared = Shared::default();
        let mut server =
            Server::start(Router::new().fallback(serve).with_state(shared.clone())).await;
        let connection = server.connection().await;
        shared.silent.store(true, Ordering::Relaxed);
        let (sender, queue) = mpsc::channel(4);
        for (about, reason) in [
            (Regarding::Node("a".into()), EventReason::NodeKept),
            (Regarding::Cluster, EventReason::DatastoreLocked),
        ] {
            sender.try_send(note(about, reason)).expect("room");
        }
        let unsent = Arc::new(AtomicU64::default());
        let c = connection.clone();
        let n = unsent.clone();
        server.tasks.spawn(async move {
            let timeouts = Timeouts {
                look_up: Duration::from_millis(50),
                sending: Duration::from_millis(100),
            };
            let me = Identity {
                namespace: "ops".into(),
                name: "ipam-0".into(),
                uid: "u".into(),
            };
            let own = OwnObjects {
                pod: &me,
                lease_namespace: "ops",
                lease_name: "l",
            };
            send_within(timeouts, &c, &Mutex::new(ApiGroup::V3), &own, queue, &n).await;
        });
        until(|| unsent.load(Ordering::Relaxed) == 2).await;
        let silence = || {
            connection
                .liveness()
                .silences()
                .into_iter()
                .find(|(d, _)| *d == Dependency::Event)
                .expect("used")
                .1
        };
        assert!(
            silence() >= Duration::from_millis(100),
            "since the first event: {:?}",
            silence()
        );
        shared.silent.store(false, Ordering::Relaxed);
        sender
            .try_send(note(Regarding::Lease, EventReason::BecameLeader))
            .expect("room");
        until(|| {
            !shared.events.lock().expect("not poisoned").is_empty() && silence() == Duration::ZERO
        })
        .await;
        assert!(
            shared.events.lock().expect("not poisoned")[0].contains("BecameLeader"),
            "abandoned events are not sent later"
        );
        assert_eq!(unsent.load(Ordering::Relaxed), 2);
    }
}
