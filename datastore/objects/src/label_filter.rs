//! Removes the labels that nothing reads from a dump that is shared with others.
//!
//! Labels of nodes and namespaces often contain the name of a cluster or a customer. A label stays
//! only if the selector of a pool refers to it, or if the programs read it themselves.

use std::collections::BTreeSet;

use ipam::Selector;
use serde_json::{Map, Value};

use crate::facts::{NODE_LABELS, is_read_node_label};
use crate::opt_out::resembling;

/// Filters the labels of the objects of one dump. The pools must come before nodes and namespaces.
#[derive(Clone, Debug, Default)]
pub struct LabelFilter {
    /// Keys to which the node selectors of the pools refer.
    node_keys: BTreeSet<String>,
    /// Keys to which the namespace selectors of the pools refer.
    namespace_keys: BTreeSet<String>,
    remaining: BTreeSet<String>,
}

impl LabelFilter {
    /// Records the selectors of a pool, or removes the unused labels of a node or namespace.
    pub fn apply(&mut self, object: &mut Value) {
        match object["kind"].as_str() {
            Some("IPPool") => {
                let spec = &object["spec"];
                self.node_keys.extend(selector_keys(&spec["nodeSelector"]));
                self.namespace_keys
                    .extend(selector_keys(&spec["namespaceSelector"]));
            }
            Some("Node") => {
                let is_read = |key: &str, value: &str| {
                    self.node_keys.contains(key) || is_read_node_label(key, value)
                };
                self.remaining.extend(retain_labels(object, &is_read));
            }
            Some("Namespace") => {
                let is_read = |key: &str, _: &str| self.namespace_keys.contains(key);
                self.remaining.extend(retain_labels(object, &is_read));
            }
            _ => {}
        }
    }

    /// Returns the keys of the labels that remain on nodes and namespaces.
    pub fn remaining(&self) -> &BTreeSet<String> {
        &self.remaining
    }
}

/// Returns the keys of the labels to which a selector refers. An invalid selector refers to none.
fn selector_keys(text: &Value) -> Vec<String> {
    let selector = text.as_str().and_then(|text| text.parse().ok());
    selector.map(label_keys).unwrap_or_default()
}

fn label_keys(selector: Selector) -> Vec<String> {
    match selector {
        Selector::All | Selector::Global => Vec::new(),
        Selector::Has(key)
        | Selector::Compare(key, ..)
        | Selector::In(key, _)
        | Selector::NotIn(key, _) => vec![key],
        Selector::Not(part) => label_keys(*part),
        Selector::And(parts) | Selector::Or(parts) => {
            parts.into_iter().flat_map(label_keys).collect()
        }
    }
}

/// Keeps the labels that are read, also among those that Calico stores in an annotation. Returns
/// the keys that remain.
fn retain_labels(object: &mut Value, is_read: &impl Fn(&str, &str) -> bool) -> Vec<String> {
    let retain = |labels: &mut Map<String, Value>| {
        labels.retain(|key, value| is_read(key, value.as_str().unwrap_or_default()));
    };
    let mut remaining = Vec::new();
    // The programs warn of a label that looks like an opt-out, for which its key is enough.
    let stray = resembling(&object["metadata"]["labels"]);
    if let Some(Value::Object(labels)) = object.pointer_mut("/metadata/labels") {
        retain(labels);
        for (key, empty) in stray {
            labels.entry(key).or_insert(empty);
        }
        remaining.extend(labels.keys().cloned());
    }
    if let Some(annotations) = object.pointer_mut("/metadata/annotations")
        && let Some(Value::String(text)) = annotations.get_mut(NODE_LABELS)
        && let Ok(mut labels) = serde_json::from_str(text)
    {
        retain(&mut labels);
        remaining.extend(labels.keys().cloned());
        *text = Value::Object(labels).to_string();
    }
    remaining
}

#[cfg(test)]
mod tests {
    use serde::Deserialize as _;
    use serde_json::json;

    use super::*;
    use crate::facts::CoreObject;

    /// Returns an object after a filter that has seen a pool with these selectors.
    fn filtered(selectors: &Value, mut object: Value) -> (Value, Vec<String>) {
        let mut filter = LabelFilter::default();
        filter.apply(&mut json!({"kind": "IPPool", "spec": selectors}));
        filter.apply(&mut object);
        (object, filter.remaining().iter().cloned().collect())
    }

    #[test]
    fn a_label_stays_if_a_selector_for_its_kind_refers_to_it() {
        let selectors = json!({
            "nodeSelector": "has(a) && !(b == '1' || c in {'1'}) && d not in {'1'}",
            "namespaceSelector": "e starts with '1'",
        });
        let labels = json!({"a": "1", "b": "1", "c": "1", "d": "1", "e": "1", "f": "1"});
        for (kind, expected) in [("Node", &["a", "b", "c", "d"][..]), ("Namespace", &["e"])] {
            let object = json!({"kind": kind, "metadata": {"labels": labels}});
            let (object, remaining) = filtered(&selectors, object);
            assert_eq!(remaining, expected);
            let kept: Value = expected.iter().map(|key| (*key, "1")).collect();
            assert_eq!(object["metadata"]["labels"], kept);
        }
    }

    #[test]
    fn the_facts_of_a_node_survive_without_its_private_labels() {
        let labels = json!({
            "kubernetes.io/os": "windows",
            "eks.amazonaws.com/compute-type": "fargate",
            "projectcalico.org/node-network-during-migration": "flannel",
            "ipam-operator/do-not-release": "secret",
            "type": "secret",
        });
        let annotated = json!({"zone": "a", "customer": "secret"}).to_string();
        let node = json!({"kind": "Node",
            "metadata": {"labels": labels, "annotations": {NODE_LABELS: annotated}}});
        let (node, remaining) = filtered(&json!({"nodeSelector": "zone == 'a'"}), node);
        assert!(!node.to_string().contains("secret"), "{node}");
        assert_eq!(remaining.len(), 5, "{remaining:?}");
        let facts = CoreObject::deserialize(&node).expect("a node").node();
        assert!(facts.host.windows && facts.host.is_virtual && facts.migrating);
        let labels = facts.host.labels();
        assert_eq!(labels["zone"], "a");
        assert_eq!(labels["ipam-operator/do-not-release"], "");
    }
}
