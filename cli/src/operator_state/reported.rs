//! What a replica of any version says about itself at `/status`.
//!
//! Anybody who may create a pod can give it the labels of the operator, so this is only that pod's
//! own word.

use ipam_diagnosis::{Condition, Diagnosis};
use ipam_inspect::brake::Counted;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// Limits that no operator reaches, so that no pod can fill the screen.
const MAX_CONDITIONS: usize = 40;
const MAX_CHARACTERS: usize = 2000;

/// The status of a replica. Fields that its version lacks are empty.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Reported {
    pub leader: bool,
    /// Empty before the first pass.
    pub mode: String,
    pub paused: bool,
    pub unready: Option<String>,
    pub last_pass: Option<String>,
    pub next_due: Option<String>,
    pub note: Option<String>,
    pub audit_record: Option<AuditRecord>,
    conditions: Vec<ReportedCondition>,
    brake: Option<Brake>,
    #[serde(deserialize_with = "without_advice")]
    pub diagnosis: Option<Diagnosis>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct ReportedCondition {
    #[serde(rename = "type")]
    pub name: String,
    pub status: String,
    reason: String,
    pub message: String,
    pub since: String,
}

/// What became of the addresses that a replica would have released in audit mode.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct AuditRecord {
    pub since: String,
    pub decisions: u64,
    pub released_elsewhere: u64,
    pub contradicted: u64,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct Brake {
    state: String,
    due: u64,
    total: u64,
    window: u64,
}

/// Decodes a diagnosis, unless its version has another form of it. Nothing that a port advises may
/// reach an administrator.
fn without_advice<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Diagnosis>, D::Error> {
    let mut diagnosis = Diagnosis::deserialize(&Value::deserialize(from)?).ok();
    for problem in diagnosis.iter_mut().flat_map(|found| &mut found.problems) {
        problem.steps.clear();
        problem.evidence.clear();
    }
    Ok(diagnosis)
}

fn shorten_texts(value: &mut Value) {
    match value {
        Value::String(text) => {
            if let Some((end, _)) = text.char_indices().nth(MAX_CHARACTERS) {
                text.replace_range(end.., "…");
            }
        }
        Value::Array(items) => items.iter_mut().for_each(shorten_texts),
        Value::Object(fields) => fields.values_mut().for_each(shorten_texts),
        _ => {}
    }
}

impl ReportedCondition {
    fn is_normal(&self) -> bool {
        self.reason == "AsExpected"
    }
}

impl Reported {
    /// Decodes an answer. Its error is a message, like those of reading the port.
    pub(crate) fn decode(answer: &Value) -> Result<Self, String> {
        let mut answer = answer.clone();
        shorten_texts(&mut answer);
        let mut status = Self::deserialize(&answer)
            .map_err(|e| format!("the response is not a valid status ({e})"))?;
        status.conditions.truncate(MAX_CONDITIONS);
        Ok(status)
    }

    pub(crate) fn is_audit_mode(&self) -> bool {
        self.mode == "audit"
    }

    /// Returns the conditions that a correct installation does not have.
    pub(crate) fn bad_conditions(&self) -> impl Iterator<Item = &ReportedCondition> {
        let abnormal = self.conditions.iter().filter(|c| !c.is_normal());
        abnormal.filter(|c| !Condition::is_expected(&c.name, self.is_audit_mode()))
    }

    /// Returns the message that Calico still cleans up deleted nodes, for which no published
    /// version has a field. So these words of the message must not change.
    pub(crate) fn caveat(&self) -> Option<&str> {
        let found = self
            .conditions
            .iter()
            .find(|c| c.name == Condition::OTHER_COLLECTOR && c.is_normal())?;
        found
            .message
            .contains("deleted node")
            .then_some(&found.message)
    }

    /// Returns the numbers of the circuit breaker, if it is engaged.
    pub(crate) fn engaged(&self) -> Option<Counted> {
        let brake = self.brake.as_ref()?;
        (brake.state == "Engaged").then_some(Counted {
            due: brake.due,
            total: brake.total,
            released: brake.window,
        })
    }

    /// Returns the number of releases within the window of the circuit breaker.
    pub(crate) fn released(&self) -> u64 {
        self.brake.as_ref().map_or(0, |brake| brake.window)
    }
}
