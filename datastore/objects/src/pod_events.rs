//! The Events of Kubernetes that show why a pod has not started or stopped.

use serde_json::{Map, Value};

/// What an Event says about the sandbox of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SandboxEvent {
    /// The kubelet could not create the sandbox.
    SandboxFailed,
    /// The kubelet has found an unusable sandbox, and is going to replace it.
    SandboxChanged,
    /// The kubelet could not stop the containers or remove the sandbox.
    KillFailed,
}

/// The reasons of such Events.
const REASONS: [(&str, SandboxEvent); 3] = [
    ("FailedCreatePodSandBox", SandboxEvent::SandboxFailed),
    ("SandboxChanged", SandboxEvent::SandboxChanged),
    ("FailedKillPod", SandboxEvent::KillFailed),
];

/// Returns what an Event with this reason says about the sandbox of a pod, if anything.
pub fn start_event(reason: &str) -> Option<SandboxEvent> {
    let (_, event) = REASONS.iter().find(|(known, _)| *known == reason)?;
    Some(*event)
}

/// Returns whether the text of an Event contains one of the reasons that [`start_event`] knows.
pub fn mentions_start_event(text: &str) -> bool {
    REASONS.iter().any(|(reason, _)| text.contains(reason))
}

/// Returns whether an object is an Event with one of the reasons that [`start_event`] knows.
pub fn is_start_event(object: &Map<String, Value>) -> bool {
    let text = |field: &str| object.get(field).and_then(Value::as_str);
    text("apiVersion") == Some("v1")
        && text("kind") == Some("Event")
        && text("reason").and_then(start_event).is_some()
}
