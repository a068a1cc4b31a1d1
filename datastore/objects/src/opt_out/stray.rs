//! Labels and annotations that look like an opt-out, but have no effect.

use std::fmt;

use serde_json::{Map, Value};

use super::DO_NOT_RELEASE;
use crate::text::letters;
use crate::wire::V3_METADATA;

/// The key of a label or annotation that looks like an opt-out, but has no effect.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StrayKey {
    /// The key of a label.
    Label(String),
    /// The key of an annotation.
    Annotation(String),
}

impl fmt::Display for StrayKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Label(key) => write!(f, "label {key}"),
            Self::Annotation(key) => write!(f, "annotation {key}"),
        }
    }
}

/// Returns whether a key has the prefix of this project, or nearly is the key of the opt-out.
fn resembles(key: &str) -> bool {
    // Every key of every pod passes here, and hardly any contains one of these words.
    let has = |word: &[u8]| {
        let mut parts = key.as_bytes().windows(word.len());
        parts.any(|part| part.eq_ignore_ascii_case(word))
    };
    if !has(b"ipam") && !has(b"release") {
        return false;
    }
    let (prefix, name) = key.split_once('/').unwrap_or(("", key));
    let near = |text, want| strsim::damerau_levenshtein(&letters(text), &letters(want)) <= 2;
    letters(prefix) == "ipamoperator"
        || prefix.starts_with("ipam-operator.")
        || near(key, DO_NOT_RELEASE)
        || (near(name, "do-not-release") && (prefix.is_empty() || has(b"ipam") || has(b"calico")))
}

/// Returns the labels or annotations that a dump must keep to give the same warnings as the cluster.
/// Their values may be private, and are left out.
pub fn resembling(all: &Value) -> Map<String, Value> {
    let keys = all.as_object().into_iter().flat_map(Map::keys);
    let keys = keys.filter(|key| resembles(key));
    keys.map(|key| (key.clone(), "".into())).collect()
}

impl StrayKey {
    /// Returns the stray ones among the keys of an object. `can_opt_out` tells whether the annotation
    /// has an effect on objects of its kind.
    pub(crate) fn among<'a>(
        can_opt_out: bool,
        labels: impl Iterator<Item = &'a String>,
        annotations: impl Iterator<Item = &'a String>,
    ) -> Vec<Self> {
        let annotations = annotations.filter(|key| resembles(key));
        let labels = labels.filter(|key| resembles(key));
        let mut keys: Vec<Self> = annotations.cloned().map(Self::Annotation).collect();
        keys.extend(labels.cloned().map(Self::Label));
        // Beside the annotation that has an effect, the same key as a label misleads nobody.
        let effective = |key: &Self| matches!(key, Self::Annotation(key) if key == DO_NOT_RELEASE);
        if can_opt_out && keys.iter().any(effective) {
            keys.retain(|(Self::Label(key) | Self::Annotation(key))| key != DO_NOT_RELEASE);
        }
        keys.sort();
        keys.dedup();
        keys
    }
}

/// Returns the stray keys of a pool, including those in the v3 metadata that a v1 object stores.
pub fn stray_keys_of_pool(pool: &Map<String, Value>) -> Vec<StrayKey> {
    let outside = pool.get("metadata").unwrap_or(&Value::Null);
    let inside = outside["annotations"][V3_METADATA].as_str();
    let inside: Value = inside
        .and_then(|text| serde_json::from_str(text).ok())
        .unwrap_or_default();
    let keys = |field: &'static str| {
        let maps = [outside, &inside].map(|metadata| metadata[field].as_object());
        maps.into_iter().flatten().flat_map(Map::keys)
    };
    StrayKey::among(true, keys("labels"), keys("annotations"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn near_misses_resemble_the_key_and_keys_of_others_do_not() {
        for key in [
            "ipam-operator/donotrelease",
            "ipam-operator/Do-Not-Release",
            "ipam-operator/keep",
            "ipam-operator.io/do-not-release",
            "ipam_operator/do_not_release",
            "ipam-operater/do-not-relase",
            "ipam-operator.do-not-release",
            "projectcalico.org/do-not-release",
            "do-not-release",
        ] {
            assert!(resembles(key), "{key}");
        }
        for key in [
            "release",
            "meta.helm.sh/release-name",
            "karpenter.sh/do-not-disrupt",
            "example.com/do-not-release",
            "ipam.cluster.x-k8s.io/pool",
            "cni.projectcalico.org/ipAddrsNoIpam",
        ] {
            assert!(!resembles(key), "{key}");
        }
    }

    #[test]
    fn keys_in_the_v3_metadata_of_a_pool_are_found() {
        let stray = |inside: Value| {
            let pool = json!({"metadata": {"annotations": {V3_METADATA: inside.to_string()}}});
            stray_keys_of_pool(pool.as_object().expect("a map"))
        };
        let key = json!({DO_NOT_RELEASE: "true"});
        let label = StrayKey::Label(DO_NOT_RELEASE.into());
        assert_eq!(stray(json!({"labels": key})), [label]);
        assert_eq!(stray(json!({"labels": key, "annotations": key})), []);
    }
}
