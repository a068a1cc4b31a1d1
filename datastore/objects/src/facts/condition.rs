//! The conditions in the status of a pod or node.

use ipam_accounting::facts::UnixSeconds;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// The fields take any value, because YAML reads a `True` without quotes as a boolean.
#[derive(Debug, Deserialize)]
pub(super) struct Condition {
    #[serde(default, rename = "type")]
    pub kind: Value,
    #[serde(default)]
    pub status: Value,
    #[serde(default, rename = "lastTransitionTime", deserialize_with = "time")]
    pub since: Option<UnixSeconds>,
}

/// Ignores an invalid time, which must not make the object undecodable.
fn time<'de, D: Deserializer<'de>>(field: D) -> Result<Option<UnixSeconds>, D::Error> {
    let value = Value::deserialize(field)?;
    Ok(value.as_str().and_then(UnixSeconds::parse))
}
