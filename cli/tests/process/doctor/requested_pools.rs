//! Another pool changes the addresses of pods that request a full pool, so its step asks first.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::support::cluster::{printed, text};
use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::full;
use crate::support::wording::wording;

const RUNBOOK: &str = "#a-requested-pool-is-full";

fn request() -> Value {
    annotated("ipv4pools", r#"["p"]"#)
}

/// Returns the commands of the steps that have the condition.
fn conditional(cluster: &Cluster) -> Vec<String> {
    let found = Diagnosed::of(cluster, &[]);
    found.needs(&["pool-full"]).suggests(&["--add-pool"]);
    let steps = found.problems()[0]["steps"].as_array().expect("a list");
    steps
        .iter()
        .filter(|step| text(&step["makeSure"]).contains(RUNBOOK))
        .map(|step| text(&step["command"]).to_owned())
        .collect()
}

#[test]
fn the_step_that_adds_a_pool_asks_whether_other_addresses_are_wanted() {
    let wording = wording!();
    let of_pod = full(0).waiting("w", "a").with(request());
    let of_namespace = full(0).change("Namespace", request()).waiting("w", "a");
    for cluster in [of_pod, of_namespace] {
        let [command] = &conditional(&cluster)[..] else {
            panic!("{:?}", cluster.0);
        };
        assert!(command.contains("--add-pool p-2="), "{command}");
        Diagnosed::of(&cluster, &[]).worded(&wording);
        for command in ["stuck", "explain ns/w"] {
            printed(&cluster, command).mentions(&[RUNBOOK]);
        }
    }
}

#[test]
fn a_pool_that_no_annotation_requests_needs_no_such_condition() {
    let plain = full(0).waiting("w", "a");
    assert_eq!(conditional(&plain), [""; 0]);

    let config = r#"{"plugins": [{"ipam": {"type": "calico-ipam", "ipv4_pools": ["p"]}}]}"#;
    let listed = plain
        .configured("calico-ipam")
        .with(json!({"data": {"cni_network_config": config}}));
    Diagnosed::of(&listed, &[]).suggests(&["configmap calico-config"]);
    assert_eq!(conditional(&listed), [""; 0]);
}

#[test]
fn a_release_keeps_the_pods_in_the_pool_that_they_request() {
    let cluster = full(3).waiting("w", "a").with(request());
    printed(&cluster, "doctor")
        .suggests(&["ipamctl release"])
        .omits(&[RUNBOOK]);
}
