//! A printed copy of a pool keeps the `spec` of its model, because Calico may assume no default.

use std::process::Command;

use ipam_objects::ApiGroup;
use ipam_tests::calico;
use ipam_tests::control_plane::{create, get, tool};
use ipam_tests::lab::cluster::Cluster;
use ipam_tests::lab::objects;
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::support::cluster::text;
use crate::support::fixtures::roomy;
use crate::support::lab::Lab;
use crate::support::shell::repo;
use crate::support::simulated::{Simulated, created};

fn with_model(spec: Value) -> Cluster {
    roomy().pool("model", "10.1.0.0/24").spec(spec)
}

/// Returns the command that creates a pool.
fn creation(cluster: &Cluster, arguments: &str, range: &str) -> String {
    let command = format!("ipamctl simulate --add-pool {arguments}");
    Simulated::of(cluster, &command, range).commands.remove(0)
}

fn printed_spec(cluster: &Cluster, arguments: &str) -> Value {
    created(&creation(cluster, arguments, "10.9.0.0/24"))["spec"].take()
}

fn bare_copy() -> Value {
    json!({"cidr": "10.9.0.0/24", "blockSize": 29, "ipipMode": "Never", "vxlanMode": "Never"})
}

/// Returns the fields of a pool's `spec` in a release of Calico, or else in the newest.
fn fields(release: &str) -> Vec<String> {
    let file = std::fs::read_to_string(repo("tests/data/crds/v1.yaml")).expect("found");
    let mut crd = yaml_serde::Deserializer::from_str(&file)
        .map(|document| Value::deserialize(document).expect("YAML"))
        .find(|crd| crd["spec"]["names"]["kind"] == "IPPool")
        .expect("defined");
    calico::downgrade(&mut crd, release);
    let spec = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    let fields = spec["properties"].as_object().expect("fields");
    fields.keys().cloned().collect()
}

/// Returns the default of a field and another value; none for the fields that are not copied.
fn values(field: &str) -> Vec<Value> {
    match field {
        "cidr" | "disabled" => Vec::new(),
        "allowedUses" => vec![json!(["Workload", "Tunnel"]), json!(["Workload"])],
        "assignmentMode" => vec![json!("Automatic"), json!("Manual")],
        "blockSize" => vec![json!(26), json!(28)],
        "disableBGPExport" | "natOutgoing" => vec![json!(false), json!(true)],
        "ipipMode" | "vxlanMode" => vec![json!("Never"), json!("CrossSubnet")],
        "namespaceSelector" => vec![json!(""), json!("has(team)")],
        "nodeSelector" => vec![json!("all()"), json!("!has(edge)")],
        _ => panic!("add values for the field {field}"),
    }
}

#[test]
fn a_copy_keeps_every_field_of_the_crd() {
    for field in fields("") {
        for value in values(&field) {
            let model = with_model(json!({&field: value}));
            let mut expected = bare_copy();
            expected[&field] = value;
            assert_eq!(printed_spec(&model, "model-2=CIDR"), expected);
        }
    }
    let disabled = with_model(json!({"disabled": true}));
    assert_eq!(printed_spec(&disabled, "model-2=CIDR"), bare_copy());
}

#[test]
fn options_override_the_model() {
    let model = with_model(json!({"nodeSelector": "has(edge)"}));
    let arguments = "model-2=CIDR --block-size model-2=27 --pool-selector model-2=all()";
    let spec = printed_spec(&model, arguments);
    assert_eq!(spec["blockSize"], 27);
    assert_eq!(spec["nodeSelector"], "all()");
}

#[test]
fn only_a_copy_for_load_balancers_gains_an_assignment_mode() {
    for (model, expected) in [
        (json!({"allowedUses": ["LoadBalancer"]}), json!("Automatic")),
        (
            json!({"allowedUses": ["LoadBalancer"], "assignmentMode": "Manual"}),
            json!("Manual"),
        ),
        (json!({"allowedUses": ["Workload"]}), Value::Null),
    ] {
        let spec = printed_spec(&with_model(model), "model-2=CIDR");
        assert_eq!(spec["assignmentMode"], expected, "{spec}");
    }
}

#[test]
fn a_pool_without_a_model_gets_no_defaults() {
    let cluster = with_model(json!({"natOutgoing": false, "assignmentMode": "Automatic"}));
    let spec = printed_spec(&cluster, "other=CIDR --block-size other=29");
    assert_eq!(spec, bare_copy());
}

/// Runs a command line with kubectl, which rejects unknown fields.
fn follow(lab: &Lab, line: &str) -> String {
    let script = format!("kubectl() {{ \"$0\" \"$@\"; }}; {line}");
    let done = Command::new("bash")
        .args(["-c", &script])
        .arg(tool("kubectl"))
        .env("KUBECONFIG", &lab.kubeconfig)
        .env("KUBECACHEDIR", lab.plane.file("discovery"))
        .output()
        .expect("runs");
    assert!(done.status.success(), "{line}: {done:?}");
    String::from_utf8(done.stdout).expect("text")
}

const POOLS: &str = "/apis/crd.projectcalico.org/v1/ippools";

async fn stored_spec(lab: &Lab, name: &str) -> Value {
    let client = lab.plane.client().await;
    let pool = client
        .request::<Value>(get(&format!("{POOLS}/{name}")))
        .await;
    pool.expect("stored")["spec"].take()
}

async fn the_runbook_finds_and_patches_a_pool(lab: &Lab) {
    let spec = json!({"cidr": "10.7.0.0/24", "allowedUses": ["LoadBalancer"]});
    let pool = objects::calico("IPPool", "earlier", spec);
    create(&lab.plane.client().await, POOLS, &pool).await;
    let page = std::fs::read_to_string(repo("docs/runbooks.md")).expect("found");
    let commands: Vec<&str> = page
        .lines()
        .filter(|line| line.starts_with("kubectl ") && line.contains("assignmentMode"))
        .collect();
    let [find, patch] = commands[..] else {
        panic!("{commands:?}");
    };
    let table = follow(lab, find);
    let affected: Vec<&str> = table
        .lines()
        .filter(|row| row.contains("LoadBalancer") && row.contains("<none>"))
        .filter_map(|row| row.split(' ').next())
        .collect();
    assert_eq!(affected, ["earlier"], "{table}");
    follow(lab, &patch.replace("NAME", "earlier"));
    assert_eq!(
        stored_spec(lab, "earlier").await["assignmentMode"],
        "Automatic"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn each_schema_accepts_the_printed_copies() {
    for release in ["v3.26", "v3.30", "v3.31", "v3.32", "v3.33"] {
        let lab = Lab::over(calico::start(ApiGroup::V1, release).await).await;
        let defaults: Value = fields(release)
            .iter()
            .filter_map(|field| Some((field, values(field).into_iter().next()?)))
            .collect();
        let cluster = with_model(defaults.clone())
            .pool("lb", "10.2.0.0/24")
            .spec(json!({"allowedUses": ["LoadBalancer"]}));
        follow(&lab, &creation(&cluster, "model-2=CIDR", "10.9.0.0/24"));
        let mut expected = defaults;
        expected["cidr"] = "10.9.0.0/24".into();
        assert_eq!(stored_spec(&lab, "model-2").await, expected, "{release}");

        if release != "v3.26" {
            follow(&lab, &creation(&cluster, "lb-2=CIDR", "10.8.0.0/24"));
            let stored = stored_spec(&lab, "lb-2").await;
            assert_eq!(text(&stored["assignmentMode"]), "Automatic", "{release}");
        }
        if release == "v3.31" {
            the_runbook_finds_and_patches_a_pool(&lab).await;
        }
    }
}

#[test]
fn the_template_of_the_runbook_keeps_a_negated_selector() {
    let page = std::fs::read_to_string(repo("docs/runbooks.md")).expect("found");
    let line = page
        .lines()
        .find(|line| line.starts_with("  nodeSelector:"));
    let filled = line.expect("a template").replace("SELECTOR", "!all()");
    let spec: Value = yaml_serde::from_str(&filled).expect("YAML");
    assert_eq!(spec["nodeSelector"], "!all()");
}
