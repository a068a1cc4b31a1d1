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

impl SandboxEvent {
    const ALL: [Self; 3] = [Self::SandboxFailed, Self::SandboxChanged, Self::KillFailed];

    /// Returns the field `reason` of such an Event.
    pub fn reason(self) -> &'static str {
        match self {
            Self::SandboxFailed => "FailedCreatePodSandBox",
            Self::SandboxChanged => "SandboxChanged",
            Self::KillFailed => "FailedKillPod",
        }
    }
}

/// The word with which Multus introduces its configuration in an error.
const CONFIGURATION: &str = "StdinData";

/// Returns a message without the configuration of Multus, which may contain credentials.
///
/// The configuration usually ends the message. If it is a list of bytes, the cause follows it.
pub fn without_configuration(message: &str) -> String {
    let mut kept = String::new();
    let mut rest = message;
    while let Some((before, configuration)) = rest.split_once(CONFIGURATION) {
        kept += before.trim_end_matches([' ', ':', '\'']);
        rest = after_bytes(configuration).unwrap_or_default();
    }
    kept + rest
}

/// Returns what follows a list of bytes such as `:[123 125]` at the start of a text.
fn after_bytes(text: &str) -> Option<&str> {
    text.strip_prefix(":[")?
        .trim_start_matches(|c: char| c.is_ascii_digit() || c == ' ')
        .strip_prefix(']')
}

/// Returns what an Event with this reason says about the sandbox of a pod, if anything.
pub fn start_event(reason: &str) -> Option<SandboxEvent> {
    SandboxEvent::ALL
        .into_iter()
        .find(|event| event.reason() == reason)
}

/// Returns whether the text of an Event contains one of the reasons that [`start_event`] knows.
pub fn mentions_start_event(text: &str) -> bool {
    SandboxEvent::ALL
        .iter()
        .any(|event| text.contains(event.reason()))
}

/// Returns whether an object is an Event with one of the reasons that [`start_event`] knows.
pub fn is_start_event(object: &Map<String, Value>) -> bool {
    let text = |field: &str| object.get(field).and_then(Value::as_str);
    text("apiVersion") == Some("v1")
        && text("kind") == Some("Event")
        && text("reason").and_then(start_event).is_some()
}
