//! Creates Kubernetes Events, for the operator and for `ipamctl`.

use chrono::{DateTime, Utc};
use ipam_objects::text::is_unprintable;
pub use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use kube::api::PostParams;

use crate::connection::Connection;

/// Maximum length of the text of an event in bytes: the limit of the Kubernetes API.
pub const LONGEST_NOTE: usize = 1024;
/// Maximum length of `reportingInstance`.
const LONGEST_INSTANCE: usize = 128;
/// Maximum length of the name of an event, without the dot and the 16 digits of its time.
const LONGEST_PREFIX: usize = 253 - 17;

/// The content of an event.
#[derive(Clone, Copy, Debug)]
pub struct NewEvent<'a> {
    /// The object that the event is about.
    pub about: &'a ObjectReference,
    /// When it happened.
    pub time: DateTime<Utc>,
    /// Whether the type is `Warning` instead of `Normal`.
    pub is_warning: bool,
    /// Why the event is sent, as one word.
    pub reason: &'a str,
    /// What was done, as one word.
    pub action: &'a str,
    /// Text for people, of at most [`LONGEST_NOTE`] bytes.
    pub note: &'a str,
    /// Name of the program.
    pub reporter: &'a str,
    /// Name of the program's pod; empty if there is none.
    pub instance: &'a str,
}

/// Creates an event, with one request that has no time limit.
///
/// # Errors
/// The request failed.
pub async fn create(connection: &Connection, new: NewEvent<'_>) -> kube::Result<()> {
    let time = Timestamp::from_microsecond(new.time.timestamp_micros()).unwrap_or_default();
    let instance = if new.instance.is_empty() {
        new.reporter
    } else {
        new.instance
    };
    let object = new.about.name.as_deref().unwrap_or_default();
    let event = Event {
        metadata: ObjectMeta {
            name: Some(event_name(object, new.reporter, time)),
            ..ObjectMeta::default()
        },
        event_time: Some(MicroTime(time)),
        type_: Some(if new.is_warning { "Warning" } else { "Normal" }.into()),
        reason: Some(new.reason.into()),
        note: Some(new.note.replace(is_unprintable, " ")),
        action: Some(new.action.into()),
        regarding: Some(new.about.clone()),
        reporting_controller: Some(new.reporter.into()),
        reporting_instance: Some(instance.chars().take(LONGEST_INSTANCE).collect()),
        ..Event::default()
    };
    // Events about cluster-scoped objects are stored in the namespace `default`.
    let namespace = new.about.namespace.as_deref().unwrap_or("default");
    let events = Api::<Event>::namespaced(connection.client(), namespace);
    events.create(&PostParams::default(), &event).await?;
    Ok(())
}

/// Returns a valid name for an event about an object of any name. The recorder of kube-runtime
/// appends to the whole name, and the API server refuses the result if it is too long.
fn event_name(object: &str, reporter: &str, time: Timestamp) -> String {
    let valid = |c: char| match c {
        'a'..='z' | '0'..='9' => c,
        _ => '-',
    };
    let start: String = object.chars().take(LONGEST_PREFIX).map(valid).collect();
    let start = Some(start.trim_matches('-')).filter(|start| !start.is_empty());
    format!("{}.{:x}", start.unwrap_or(reporter), time.as_nanosecond())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::fake::Server;

    #[tokio::test(start_paused = true)]
    async fn event_is_sent_with_all_its_fields_and_a_printable_note() {
        let about = ObjectReference {
            kind: Some("IPPool".into()),
            name: Some("pool-1".into()),
            ..ObjectReference::default()
        };
        let new = NewEvent {
            about: &about,
            time: DateTime::from_timestamp(1, 0).expect("a time"),
            is_warning: true,
            reason: "Full",
            action: "Check",
            note: "no\u{1b}room",
            reporter: "ipam-operator",
            instance: "operator-0",
        };
        let want = json!({
            "apiVersion": "events.k8s.io/v1",
            "kind": "Event",
            "metadata": {"name": "pool-1.3b9aca00"},
            "eventTime": "1970-01-01T00:00:01.000000Z",
            "type": "Warning",
            "reason": "Full",
            "action": "Check",
            "note": "no room",
            "regarding": {"kind": "IPPool", "name": "pool-1"},
            "reportingController": "ipam-operator",
            "reportingInstance": "operator-0",
        });
        let mut server = Server::new();
        let connection = server.connection.clone();
        let answers = vec![(201, want.to_string())];
        let (done, requests) = server.answering(answers, create(&connection, new)).await;
        done.expect("created");
        let (what, body) = &requests[0];
        let path = "POST /apis/events.k8s.io/v1/namespaces/default/events";
        assert_eq!(what.trim_end_matches('?'), path);
        assert_eq!(serde_json::from_str::<Value>(body).expect("JSON"), want);
    }

    #[test]
    fn name_of_an_event_is_valid_for_any_object() {
        let time = Timestamp::from_second(1_800_000_000).expect("a time");
        let name = |object: &str| event_name(object, "ipamctl", time);
        assert_eq!(name(":node.7:"), "node-7.18fae27693b40000");
        assert_eq!(name("::"), "ipamctl.18fae27693b40000");
        assert_eq!(name(&"a".repeat(253)).len(), 253);
    }
}
