//! The annotation that forbids releasing the addresses of a pool, namespace or node.

mod stray;

use serde_json::{Map, Value};

pub use self::stray::StrayKey;
pub use self::stray::{resembling, stray_keys_of_pool};
use crate::wire::V3_METADATA;

/// Key of the annotation, on pools, namespaces and nodes.
pub const DO_NOT_RELEASE: &str = "ipam-operator/do-not-release";

/// Value of the opt-out annotation of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OptOut {
    /// The value as written; text form if it is not a string.
    pub value: String,
    /// Whether the annotation was found in the v3 metadata that a v1 object stores.
    pub inside: bool,
}

impl OptOut {
    /// Reads the annotation from the metadata of an object. If it is present twice, a value that
    /// forbids releases takes precedence. Metadata that cannot be read may contain such a value, and
    /// forbids releases as well.
    pub fn read(object: &Map<String, Value>) -> Option<Self> {
        let metadata = object.get("metadata").unwrap_or(&Value::Null);
        match &metadata["annotations"] {
            Value::Object(annotations) => Self::of(|key| annotations.get(key).map(text)),
            Value::Null if metadata.is_null() || metadata.is_object() => None,
            _ => Some(Self::unreadable(false)),
        }
    }

    /// Reads the annotation through a lookup by annotation key.
    pub fn of(annotation: impl Fn(&str) -> Option<String>) -> Option<Self> {
        let outside = annotation(DO_NOT_RELEASE).map(|value| Self {
            value,
            inside: false,
        });
        let inside = annotation(V3_METADATA).and_then(|kept| Self::of_v3_metadata(&kept));
        match (outside, inside) {
            (Some(outside), Some(inside)) => Some(if inside.holds() && !outside.holds() {
                inside
            } else {
                outside
            }),
            (outside, inside) => outside.or(inside),
        }
    }

    fn of_v3_metadata(kept: &str) -> Option<Self> {
        let kept = serde_json::from_str::<Map<String, Value>>(kept);
        match kept.as_ref().map(|kept| kept.get("annotations")) {
            Ok(None | Some(Value::Null)) => None,
            Ok(Some(Value::Object(annotations))) => Some(Self {
                value: text(annotations.get(DO_NOT_RELEASE)?),
                inside: true,
            }),
            _ => Some(Self::unreadable(true)),
        }
    }

    fn unreadable(inside: bool) -> Self {
        let value = "unreadable".into();
        Self { value, inside }
    }

    /// Returns whether releases are forbidden. Any value except `false`, `0` and `f` forbids them.
    pub fn holds(&self) -> bool {
        !["false", "0", "f"]
            .iter()
            .any(|no| self.value.eq_ignore_ascii_case(no))
    }

    /// Returns whether the value is a recognised boolean.
    pub fn valid(&self) -> bool {
        !self.holds()
            || ["true", "1", "t"]
                .iter()
                .any(|yes| self.value.eq_ignore_ascii_case(yes))
    }
}

/// Converts a value to text. A value that is not a string is invalid as an annotation, but its
/// author intended something, so it is not ignored.
fn text(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(annotations: Value) -> Option<(bool, bool, bool)> {
        let object = json!({ "metadata": { "annotations": annotations } });
        OptOut::read(object.as_object().expect("a map")).map(|o| (o.holds(), o.valid(), o.inside))
    }

    #[test]
    fn ambiguous_values_forbid_releases() {
        for yes in ["true", "1", "t", "TRUE", "True"] {
            assert_eq!(
                read(json!({ DO_NOT_RELEASE: yes })),
                Some((true, true, false)),
                "{yes}"
            );
        }
        for no in ["false", "0", "f", "FALSE"] {
            assert_eq!(
                read(json!({ DO_NOT_RELEASE: no })),
                Some((false, true, false)),
                "{no}"
            );
        }
        for unclear in [
            json!(""),
            json!("yes"),
            json!("no"),
            json!(" false"),
            json!(true),
            json!(false),
        ] {
            let clear = unclear.is_boolean();
            assert_eq!(
                read(json!({ DO_NOT_RELEASE: unclear })),
                Some((unclear != json!(false), clear, false)),
                "{unclear}"
            );
        }
        assert_eq!(read(json!({ "other": "true" })), None);
    }

    #[test]
    fn v1_metadata_annotation_is_read_and_a_yes_takes_precedence() {
        let inside = |value: &str| json!({ "annotations": { DO_NOT_RELEASE: value } }).to_string();
        assert_eq!(
            read(json!({ V3_METADATA: inside("true") })),
            Some((true, true, true))
        );
        assert_eq!(
            read(json!({ V3_METADATA: inside("true"), DO_NOT_RELEASE: "false" })),
            Some((true, true, true))
        );
        assert_eq!(
            read(json!({ V3_METADATA: inside("false"), DO_NOT_RELEASE: "true" })),
            Some((true, true, false))
        );
    }

    #[test]
    fn unreadable_metadata_forbids_releases() {
        let forbids = |metadata: Value| {
            let object = json!({ "metadata": metadata });
            OptOut::read(object.as_object().expect("a map")).is_some_and(|o| o.holds())
        };
        let inside = |kept: Value| forbids(json!({ "annotations": { V3_METADATA: kept } }));
        for good in [json!(null), json!({}), json!({ "annotations": null })] {
            assert!(!forbids(good.clone()), "{good}");
        }
        for good in ["{}", "{\"annotations\":{}}", "{\"annotations\":null}"] {
            assert!(!inside(json!(good)), "{good}");
        }
        for bad in [json!("x"), json!([]), json!({ "annotations": "x" })] {
            assert!(forbids(bad.clone()), "{bad}");
        }
        for bad in [
            json!("rubbish"),
            json!("[]"),
            json!(7),
            json!("{\"annotations\":\"x\"}"),
        ] {
            assert!(inside(bad.clone()), "{bad}");
        }
    }
}
