//! What a pseudonymised dump keeps of the labels.

use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::lab::lab;
use crate::support::shell::run;

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn a_pseudonymised_dump_keeps_only_the_labels_that_are_read() {
    let cluster = Cluster::new("v3.32.1")
        .core("Namespace", "shop")
        .labelled("tier", "web")
        .labelled("owner", "secret-team")
        .node("a")
        .labelled("zone", "east")
        .labelled("example.com/cluster", "secret-prod")
        .pool("p", "10.0.0.0/24")
        .spec(json!({"nodeSelector": "zone == 'east'", "namespaceSelector": "has(tier)"}));
    let lab = lab(cluster).await;
    let collect = ["collect", "-", "--kubeconfig", &lab.kubeconfig];
    let (plain, ..) = run(&collect);
    assert!(plain.contains("secret-team") && plain.contains("secret-prod"));

    let (text, notes, _) = run(&[&collect[..], &["--pseudonymize"]].concat());
    let dump: Value = serde_json::from_str(&text).expect("JSON");
    let labels: Vec<&Value> = dump["items"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|object| &object["metadata"]["labels"])
        .filter(|labels| labels.as_object().is_some_and(|labels| !labels.is_empty()))
        .collect();
    assert_eq!(labels, [&json!({"tier": "web"}), &json!({"zone": "east"})]);
    assert!(notes.contains("tier, zone"), "{notes}");
}
