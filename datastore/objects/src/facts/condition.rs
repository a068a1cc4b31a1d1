//! The conditions in the status of a pod or node.

use serde::Deserialize;
use serde_json::Value;

/// The fields take any value, because YAML reads a `True` without quotes as a boolean.
#[derive(Debug, Deserialize)]
pub(super) struct Condition {
    #[serde(default, rename = "type")]
    pub kind: Value,
    #[serde(default)]
    pub status: Value,
}
