//! Decoding of objects whose `managedFields` are nested beyond the limit of the JSON parser.
//!
//! The API server accepts such fields from any editor of a namespace, also in the template of a pod
//! or claim. One such object must not make its whole kind unreadable.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;

/// Maximum depth of the rest of an object, which bounds the recursion.
const MAX_DEPTH: usize = 128;

/// Decodes an object. If that fails, decodes it again without any key `managedFields`.
///
/// The result must never be written back, because it may lack a label or other data with that key.
///
/// # Errors
/// Both attempts have failed. The error is that of the first.
pub fn decode_read_only<T: DeserializeOwned>(json: impl AsRef<[u8]>) -> serde_json::Result<T> {
    let json = json.as_ref();
    let retry = || {
        let text = serde_json::from_slice(json).ok()?;
        T::deserialize(without_managed_fields(text, MAX_DEPTH)?).ok()
    };
    serde_json::from_slice(json).or_else(|error| retry().ok_or(error))
}

/// Decodes one level at a time, because the parser skips a raw value of any depth.
fn without_managed_fields(text: &RawValue, max_depth: usize) -> Option<Value> {
    let text = text.get();
    let decode = |inner| without_managed_fields(inner, max_depth.checked_sub(1)?);
    if text.starts_with('{') {
        let mut fields: BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
        fields.remove("managedFields");
        fields
            .into_iter()
            .map(|(key, value)| Some((key, decode(value)?)))
            .collect()
    } else if text.starts_with('[') {
        let items: Vec<&RawValue> = serde_json::from_str(text).ok()?;
        items.into_iter().map(decode).collect()
    } else {
        serde_json::from_str(text).ok()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn nested(levels: usize) -> String {
        r#"{"a":"#.repeat(levels) + "1" + &"}".repeat(levels)
    }

    #[test]
    fn managed_fields_are_dropped_only_from_an_object_that_cannot_be_decoded() {
        let object = |fields: &str| {
            format!(
                r#" {{"metadata": {{"managedFields": 1, "name": "managedFields"}},
                "claims": [ {{"managedFields": [{fields}], "size": 1.5}}, null, [], {{}} ]}}"#
            )
        };
        let whole = object(&nested(5));
        assert_eq!(
            decode_read_only::<Value>(&whole).expect("decoded"),
            serde_json::from_str::<Value>(&whole).expect("JSON")
        );
        let want = json!({"metadata": {"name": "managedFields"},
            "claims": [{"size": 1.5}, null, [], {}]});
        for levels in [150, 100_000] {
            let found: Value = decode_read_only(object(&nested(levels))).expect("decoded");
            assert_eq!(found, want);
        }
    }

    #[test]
    fn first_error_is_reported_if_the_object_has_another_fault() {
        let fields = nested(150);
        for rest in [nested(10_000), "[".into(), "\"no object\"".into()] {
            let text = format!(r#"{{"managedFields": {{"a": {fields}}}, "spec": {rest}}}"#);
            type Object = BTreeMap<String, BTreeMap<String, Value>>;
            let first = serde_json::from_str::<Object>(&text).expect_err("too deep");
            let error = decode_read_only::<Object>(&text).expect_err("invalid");
            assert_eq!(error.to_string(), first.to_string());
        }
    }
}
