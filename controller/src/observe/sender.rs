//! Sends Kubernetes events. An event that cannot be sent is dropped and counted; it delays only
//! other events.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ipam::{Clock as _, SystemClock};
use ipam_client::{Connection, Dependency, KubeStore, uid as uid_at};
use ipam_objects::ApiGroup;
use ipam_objects::text::is_unprintable;
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use kube::api::PostParams;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::execute::event::ActionKind;
use crate::observe::events::{PendingEvent, Regarding};

/// Identity of the operator's own pod, for events.
#[derive(Clone, Debug, Default)]
pub struct Identity {
    /// Namespace of the pod; empty outside of a pod.
    pub namespace: String,
    /// Name of the pod.
    pub name: String,
    /// UID of the pod.
    pub uid: String,
}

impl Identity {
    /// Reads the identity from environment variables.
    pub fn from_variables(get: impl Fn(&str) -> Option<String>) -> Self {
        let of = |name: &str| get(name).unwrap_or_default();
        Self {
            namespace: of("POD_NAMESPACE"),
            name: of("POD_NAME"),
            uid: of("POD_UID"),
        }
    }

    /// Returns whether the operator runs in a pod.
    pub fn is_pod(&self) -> bool {
        !self.namespace.is_empty() && !self.name.is_empty()
    }
}

const REPORTER: &str = "ipam-operator";
/// Maximum length of `reportingInstance`.
const LONGEST_INSTANCE: usize = 128;
/// Maximum length of the name of an event, without the dot and the 16 digits of its time.
const LONGEST_PREFIX: usize = 253 - 17;

/// Timeouts for looking up the UID of an event's object, and for sending the event. If the look-up
/// times out, the event is sent without UID; if sending times out, the event is dropped.
const LIMITS: (Duration, Duration) = (Duration::from_secs(4), Duration::from_secs(6));

/// Sends the received events one after the other. Events that cannot be sent are dropped and
/// counted in `unsent`.
pub async fn send(
    connection: &Connection,
    group: &Mutex<ApiGroup>,
    me: &Identity,
    lease: (&str, &str),
    queue: mpsc::Receiver<PendingEvent>,
    unsent: &AtomicU64,
) {
    send_within(LIMITS, connection, group, (me, lease), queue, unsent).await;
}

async fn send_within(
    (longest_look_up, longest_sending): (Duration, Duration),
    connection: &Connection,
    group: &Mutex<ApiGroup>,
    (me, lease): (&Identity, (&str, &str)),
    mut queue: mpsc::Receiver<PendingEvent>,
    unsent: &AtomicU64,
) {
    while let Some(note) = queue.recv().await {
        let group = *group
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner);
        let store = KubeStore::new(connection.clone(), group);
        let Some(reference) = reference(&store, me, lease, &note.regarding, longest_look_up).await
        else {
            continue;
        };
        let liveness = connection.liveness();
        liveness.expect(Dependency::Event);
        let (answered, error) =
            match timeout(longest_sending, publish(connection, me, &note, &reference)).await {
                Ok(Ok(())) => (true, None),
                Ok(Err(e)) => (
                    matches!(e, kube::Error::Api(_)),
                    Some(ipam::error::chain(&e)),
                ),
                Err(_) => (
                    false,
                    Some(format!(
                        "no response within {} s",
                        longest_sending.as_secs()
                    )),
                ),
            };
        if answered {
            liveness.answered(Dependency::Event);
        }
        if let Some(error) = error {
            unsent.fetch_add(1, Ordering::Relaxed);
            tracing::debug!(reason = note.reason.as_str(), error, "failed to send event");
        }
    }
}

async fn publish(
    connection: &Connection,
    me: &Identity,
    note: &PendingEvent,
    about: &ObjectReference,
) -> kube::Result<()> {
    let now = Timestamp::from_microsecond(SystemClock.now().timestamp_micros()).unwrap_or_default();
    let instance = if me.name.is_empty() {
        REPORTER
    } else {
        &me.name
    };
    let event = Event {
        metadata: ObjectMeta {
            name: Some(event_name(about.name.as_deref().unwrap_or_default(), now)),
            ..ObjectMeta::default()
        },
        event_time: Some(MicroTime(now)),
        type_: Some(if note.warning { "Warning" } else { "Normal" }.into()),
        reason: Some(note.reason.as_str().into()),
        note: Some(note.text.replace(is_unprintable, " ")),
        action: Some(note.action.map_or("Observe", ActionKind::as_str).into()),
        regarding: Some(about.clone()),
        reporting_controller: Some(REPORTER.into()),
        reporting_instance: Some(instance.chars().take(LONGEST_INSTANCE).collect()),
        ..Event::default()
    };
    // Events about cluster-scoped objects are stored in the namespace `default`.
    let namespace = about.namespace.as_deref().unwrap_or("default");
    let events = Api::<Event>::namespaced(connection.client(), namespace);
    events.create(&PostParams::default(), &event).await?;
    Ok(())
}

/// Returns a valid name for an event about an object of any name. The recorder of kube-runtime
/// appends to the whole name, and the API server refuses the result if it is too long.
fn event_name(object: &str, now: Timestamp) -> String {
    let valid = |c: char| match c {
        'a'..='z' | '0'..='9' => c,
        _ => '-',
    };
    let start: String = object.chars().take(LONGEST_PREFIX).map(valid).collect();
    let start = Some(start.trim_matches('-')).filter(|start| !start.is_empty());
    format!("{}.{:x}", start.unwrap_or(REPORTER), now.as_nanosecond())
}

/// Returns the UID of the object at a path; `None` if the look-up fails or times out.
async fn uid(store: &KubeStore, longest: Duration, path: &str) -> Option<String> {
    timeout(longest, uid_at(store.connection(), path))
        .await
        .ok()
        .flatten()
}

/// Returns a reference to the object that an event is about, with its UID if available.
async fn reference(
    store: &KubeStore,
    me: &Identity,
    lease: (&str, &str),
    about: &Regarding,
    longest: Duration,
) -> Option<ObjectReference> {
    let group = store.group().api_version();
    let object = |version: &str, kind: &str, namespace: &str, name: &str, uid: Option<String>| {
        ObjectReference {
            api_version: Some(version.into()),
            kind: Some(kind.into()),
            name: Some(name.into()),
            // `kubectl describe` finds the events of a cluster-scoped object only without one.
            namespace: Some(namespace.to_owned()).filter(|name| !name.is_empty()),
            uid,
            ..ObjectReference::default()
        }
    };
    Some(match about {
        Regarding::Own if me.is_pod() => object(
            "v1",
            "Pod",
            &me.namespace,
            &me.name,
            Some(me.uid.clone()).filter(|u| !u.is_empty()),
        ),
        // Outside of a cluster there is no pod that the event could refer to.
        Regarding::Own => return None,
        Regarding::Node(name) => object(
            "v1",
            "Node",
            "",
            name,
            uid(store, longest, &format!("/api/v1/nodes/{name}")).await,
        ),
        Regarding::Namespace(name) => object("v1", "Namespace", "", name, None),
        Regarding::Pod(ns, name) => object(
            "v1",
            "Pod",
            ns,
            name,
            uid(
                store,
                longest,
                &format!("/api/v1/namespaces/{ns}/pods/{name}"),
            )
            .await,
        ),
        Regarding::Pool(name) => object(
            group,
            "IPPool",
            "",
            name,
            uid(store, longest, &format!("/apis/{group}/ippools/{name}")).await,
        ),
        Regarding::Cluster => object(group, "ClusterInformation", "", "default", None),
        Regarding::IpamConfig => object(
            group,
            if store.group() == ApiGroup::V1 {
                "IPAMConfig"
            } else {
                "IPAMConfiguration"
            },
            "",
            "default",
            None,
        ),
        Regarding::Controllers => {
            object(group, "KubeControllersConfiguration", "", "default", None)
        }
        Regarding::Lease => object("coordination.k8s.io/v1", "Lease", lease.0, lease.1, None),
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
        assert!(LIMITS.0 + LIMITS.1 <= Duration::from_secs(10));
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
            let limits = (Duration::from_millis(50), Duration::from_millis(100));
            let me = Identity {
                namespace: "ops".into(),
                name: "ipam-0".into(),
                uid: "u".into(),
            };
            send_within(
                limits,
                &c,
                &Mutex::new(ApiGroup::V3),
                (&me, ("ops", "l")),
                queue,
                &n,
            )
            .await;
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
