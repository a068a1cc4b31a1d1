//! Tests the commented settings of `examples/values.yaml` by uncommenting them.

use serde_json::Value;

use super::spellings::with_file;
use crate::repo;

/// The first key of each commented paragraph, and what the paragraph adds to the rendered chart.
const EXAMPLES: [(&str, &[&str]); 5] = [
    ("log", &["tenancies: true"]),
    ("paused", &["\npaused: true"]),
    ("brake", &["upTo: 812"]),
    ("optOut", &["- shop"]),
    (
        "serviceMonitor",
        &["ServiceMonitor ", "PrometheusRule ", "grafana_dashboard"],
    ),
];

/// Returns the example with these paragraphs uncommented. The first line of a paragraph is prose.
fn uncommented(keys: &[&str]) -> String {
    let example = std::fs::read_to_string(repo("examples/values.yaml")).expect("found");
    assert_eq!(example.matches("\n\n").count(), EXAMPLES.len());
    let mut paragraphs = Vec::new();
    for paragraph in example.split("\n\n") {
        let (_, settings) = paragraph.split_once('\n').expect("several lines");
        if keys
            .iter()
            .any(|key| settings.contains(&format!("# {key}:")))
        {
            paragraphs.push(settings.replace("# ", ""));
        } else {
            paragraphs.push(paragraph.to_owned());
        }
    }
    paragraphs.join("\n")
}

/// Returns the names and labels of the rendered objects, and the operator's configuration.
fn rendered(values: &str) -> String {
    let objects = with_file(values).unwrap_or_else(|e| panic!("{values}: {e}"));
    let describe = |(name, object): (&String, &Value)| {
        let config = object["data"]["config.yaml"].as_str().unwrap_or_default();
        format!("{name} {}\n{config}", object["metadata"]["labels"])
    };
    objects.iter().map(describe).collect()
}

#[test]
#[ignore = "needs tests/tools"]
fn commented_examples_work_alone_and_together() {
    let all = EXAMPLES.map(|(key, _)| key);
    for keys in all.chunks(1).chain([&all[..]]) {
        let text = rendered(&uncommented(keys).replace("mode: audit", "mode: enforce"));
        for kept in ["mode: enforce", "leakGracePeriod: 15m"] {
            assert!(text.contains(kept), "{keys:?} loses {kept}: {text}");
        }
        for (key, effects) in EXAMPLES {
            for effect in effects {
                assert_eq!(
                    text.contains(effect),
                    keys.contains(&key),
                    "{keys:?}, {effect}: {text}"
                );
            }
        }
    }
}
