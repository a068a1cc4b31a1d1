//! The opt-outs of the operator's configuration, and opt-outs without effect.

use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{create, get, remove, replace};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::support::cluster::{items, printed};
use crate::support::fixtures::{config, of_pod, roomy};
use crate::support::lab::Lab;
use crate::support::printed::Printed;
use crate::support::roles::authorized;
use crate::support::shell::{GROUPS, NOW, folder, ipamctl, name, result, run};
use crate::support::wording::wording;

fn on_example(args: &[&str]) -> (String, String, Option<i32>) {
    run(&[args, &["--from", GROUPS[0], "--now", NOW]].concat())
}

#[test]
fn check_and_explain_show_what_a_configuration_file_holds() {
    let wording = wording!();
    let file = config("optOut: {cidrs: ['::ffff:10.48.46.143'], nodes: [node-z]}");
    let report = NamedTempFile::new().expect("a file");
    let (out, err, _) = on_example(&["explain", "10.48.46.143", "--config", name(&file)]);
    Printed(out + &err)
        .mentions(&["node-z"])
        .never_suggests(&["ipamctl release"])
        .worded(&wording);
    let check = ["check", "--config", name(&file), "--report", name(&report)];
    let (out, ..) = on_example(&check);
    let held = out.lines().filter(|line| line.contains("opted-out"));
    let held: Vec<_> = held.filter_map(|l| l.split_whitespace().next()).collect();
    assert_eq!(held, ["10.48.46.143"], "{out}");
    let report: Value =
        serde_json::from_slice(&std::fs::read(report.path()).expect("written")).expect("JSON");
    let in_use = |ip: &str| report["allocations"][ip][0]["inUse"].clone();
    assert_eq!(
        [in_use("10.48.46.143"), in_use("10.48.46.144")],
        [true, false]
    );

    let wrong = config("optOut: {namespaces: [Shop]}");
    let (_, err, code) = on_example(&["check", "--config", name(&wrong)]);
    assert!(code == Some(1) && err.contains("\"Shop\" is not"), "{err}");
}

#[test]
fn arguments_accept_ipv4_mapped_addresses() {
    for command in [&["explain"][..], &["show", "--ip"]] {
        let of = |ip| on_example(&[command, &[ip]].concat());
        for form in ["::ffff:10.48.7.10", "ip/::ffff:a30:70a", "10.48.7.10/32"] {
            assert_eq!(of(form), of("10.48.7.10"), "{form}");
        }
    }
}

/// The ConfigMap and Deployment of the chart, which is installed under another name.
const OBJECTS: [&str; 2] = [
    "/api/v1/namespaces/ops/configmaps/gc",
    "/apis/apps/v1/namespaces/ops/deployments/gc",
];

fn install(lab: &Lab, values: &str) {
    let command = "upgrade --install gc charts/ipam-operator -n ops --create-namespace \
                   --set nameOverride=gc,replicaCount=0,config.mode=enforce --set";
    let args: Vec<&str> = command.split_whitespace().chain([values]).collect();
    lab.plane.helm(&args);
}

/// An operator that is scaled to 0 has no pods, and its opt-outs apply nevertheless.
async fn keeps_what_the_operator_keeps(lab: &Lab) {
    install(lab, "config.optOut.namespaces={db, shop}");
    let (text, gone) = lab
        .released(&["release --yes 10.48.46.139 10.48.7.14"])
        .await;
    assert_eq!(gone, ["10.48.7.14"], "{text}");
    let file = config("optOut: {cidrs: [10.48.46.141]}");
    let release = format!(
        "release --yes 10.48.46.139 10.48.46.141 ::ffff:10.48.46.143 --config {}",
        name(&file)
    );
    let (text, gone) = lab.released(&[&release]).await;
    assert_eq!(gone, ["10.48.46.143"], "{text}");
    for command in ["check -n shop", "explain 10.48.46.139"] {
        let text = lab.session(&[&format!("{command} -o json")]);
        assert!(text.contains(r#""state": "opted-out""#), "{text}");
    }
}

async fn needs_force_for_invalid_opt_outs(lab: &Lab) {
    install(lab, "config.optOut.namespaces={Batch,shop}");
    let release = "release --yes 10.48.46.139 10.48.46.144";
    for command in [release, "repair --yes --wait 0s"] {
        let (text, gone) = lab.released(&[command]).await;
        let why = "are invalid in config.yaml of ConfigMap ops/gc (optOut.namespaces: \"Batch\"";
        assert!(
            gone.is_empty() && text.contains(why) && text.contains("[exit status 1]"),
            "{text}"
        );
    }
    // Whoever reads a report cannot know what the invalid entry was meant to protect.
    let file = NamedTempFile::new().expect("a file");
    let text = lab.session(&[&format!("check --report {}", name(&file))]);
    assert!(text.contains("warning:"), "{text}");
    let report: Value =
        serde_json::from_slice(&std::fs::read(file.path()).expect("written")).expect("JSON");
    assert_eq!(report["allocations"]["10.48.46.144"][0]["inUse"], true);
    let (text, gone) = lab.released(&[&format!("{release} --force")]).await;
    assert_eq!(gone, ["10.48.46.144"], "{text}");
}

/// The report is older than the opt-out.
async fn keeps_objects_of_reports_and_repairs(lab: &Lab) {
    install(lab, "config.optOut.namespaces={shop}");
    let file = NamedTempFile::new().expect("a file");
    let check = format!("check --report {}", name(&file));
    lab.session(&["lock --reason test", &check]);
    let mut report: Value =
        serde_json::from_slice(&std::fs::read(file.path()).expect("written")).expect("JSON");
    let allocations = report["allocations"].as_object_mut().expect("an object");
    allocations.retain(|ip, _| ["10.48.46.138", "10.48.39.205"].contains(&ip.as_str()));
    allocations["10.48.39.205"][0]["ip"] = "::ffff:10.48.39.205".into();
    std::fs::write(file.path(), report.to_string()).expect("written");

    install(lab, "config.optOut.nodes={node-a,node-c}");
    let release = format!("release --yes --from-report {}", name(&file));
    let (text, gone) = lab.released(&[&release]).await;
    assert_eq!(gone, ["10.48.39.205"], "{text}");
    let text = lab.session(&["repair --yes --wait 0s", "unlock"]);
    assert!(
        text.contains("repaired: affinity-without-block: BlockAffinity/node-b")
            && !text.contains("node-c"),
        "{text}"
    );
    assert!(lab.handle("k8s-pod-network.dead0000").await.is_some());
}

/// The service account of the operator may read neither Deployments nor ConfigMaps.
async fn works_with_the_permissions_of_the_operator(lab: &Lab) {
    authorized(&lab.plane, "system:serviceaccount:ops:gc").await;
    let access = lab.plane.access_as(&lab.plane.token_of("ops", "gc").await);
    let release = async |ips: &[&str], pod: Option<&str>| {
        let before = lab.allocated().await;
        let mut command = ipamctl(&["release", "--yes"]);
        command.args(ips).env("POD_NAMESPACE", "ops");
        command.envs(pod.map(|name| ("POD_NAME", name)));
        command.envs(access.kubeconfig.iter().map(|file| ("KUBECONFIG", file)));
        let (_, err, _) = result(&command.output().expect("runs"));
        let after = lab.allocated().await;
        let gone = before.difference(&after).map(ToString::to_string);
        (gone.collect::<Vec<_>>(), err)
    };
    let client = lab.plane.client().await;
    let [map, deployment] = OBJECTS.map(|path| client.request::<Value>(get(path)));
    let (map, deployment) = (map.await.expect("found"), deployment.await.expect("found"));
    let (_folder, mounted) = folder();
    let text = map["data"]["config.yaml"].as_str().expect("text");
    std::fs::write(mounted.join("config.yaml"), text).expect("written");
    let pod = deployment["spec"]["template"].to_string();
    let pod = pod.replace("/etc/ipam-operator", mounted.to_str().expect("text"));
    let mut pod: Value = serde_json::from_str(&pod).expect("JSON");
    pod["metadata"]["name"] = "gc-0".into();
    pod["spec"]["priorityClassName"] = Value::Null;
    create(&client, "/api/v1/namespaces/ops/pods", &pod).await;

    let ips = ["10.48.46.141", "10.48.39.203"];
    let (gone, err) = release(&ips, None).await;
    let why = "cannot be read from config.yaml of ConfigMap ops/gc (forbidden";
    assert!(gone.is_empty() && err.contains(why), "{err}");
    let (before_force, _) = err.split_once("--force").expect("the last resort");
    assert!(before_force.contains("ipamctl-operator"), "{err}");
    let (gone, err) = release(&ips, Some("gc-0")).await;
    let note =
        "note: listing Services is forbidden, so load balancer addresses are not evaluated\n";
    assert_eq!((gone, err), (vec![ips[1].into()], note.into()));

    // No operator can be seen, so the permissions of earlier versions suffice.
    remove(&client, "/api/v1/namespaces/ops/pods/gc-0").await;
    let (gone, err) = release(&["10.48.39.204"], None).await;
    assert_eq!(gone, ["10.48.39.204"], "{err}");
    assert!(err.contains("not allowed to list Deployments"), "{err}");
}

async fn collects_keys_without_effect(lab: &Lab) {
    let client = lab.plane.client().await;
    let pool = "/apis/projectcalico.org/v3/ippools/tunnels";
    for (path, field, key) in [
        ("/api/v1/namespaces/batch", "annotations", "donotrelease"),
        (pool, "labels", "do-not-release"),
    ] {
        let mut object: Value = client.request(get(path)).await.expect("found");
        object["metadata"][field] = json!({format!("ipam-operator/{key}"): "private"});
        replace(&client, path, &object).await;
    }
    let file = NamedTempFile::new().expect("a file");
    let mut texts = vec![lab.session(&["check"])];
    for option in ["", "--pseudonymize"] {
        lab.session(&[&format!("collect {} {option}", name(&file))]);
        texts.push(run(&["check", "--from", name(&file)]).1);
    }
    let dump = std::fs::read_to_string(file.path()).expect("written");
    assert!(!dump.contains("private"));
    for text in texts {
        assert!(
            text.contains("has the annotation ipam-operator/donotrelease, but this has no effect")
                && text.contains("pool tunnels has the label ipam-operator/do-not-release,"),
            "{text}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn commands_respect_the_opt_outs_of_an_installed_operator() {
    let lab = Lab::new(ApiGroup::V3).await;
    keeps_what_the_operator_keeps(&lab).await;
    needs_force_for_invalid_opt_outs(&lab).await;
    keeps_objects_of_reports_and_repairs(&lab).await;
    works_with_the_permissions_of_the_operator(&lab).await;
    collects_keys_without_effect(&lab).await;
}

#[test]
fn explain_names_the_kind_of_opt_out() {
    let wording = wording!();
    let leaking = roomy().leaking("10.0.0.8/29", "a", 1);
    let explain = ["explain", "10.0.0.15"];
    assert_eq!(items(&leaking, &explain)[0].get("optedOut"), None);
    for (kind, by) in [
        ("IPPool", "pool"),
        ("Namespace", "namespace"),
        ("Node", "node"),
    ] {
        let annotation =
            json!({"metadata": {"annotations": {"ipam-operator/do-not-release": "true"}}});
        let cluster = leaking.clone().change(kind, annotation);
        assert_eq!(
            items(&cluster, &explain)[0]["optedOut"],
            json!({"by": by, "ip": "10.0.0.15"})
        );
        printed(&cluster, "explain 10.0.0.15").worded(&wording);
    }
}

#[test]
fn explain_names_the_opt_out_of_another_address_of_the_handle() {
    let entry = json!({"handle_id": "h", "secondary": of_pod("gone", "a")});
    let cluster = roomy()
        .block("10.0.0.8/29", "a", &[Value::Null, Value::Null])
        .spec(json!({"attributes": [entry, entry]}));
    let file = config("optOut: {cidrs: [10.0.0.9]}");
    let explained = items(&cluster, &["explain", "10.0.0.8", "--config", name(&file)]);
    assert_eq!(
        explained[0]["optedOut"],
        json!({"by": "cidr", "ip": "10.0.0.9"})
    );
}

#[test]
fn the_opt_out_of_a_zero_padded_pool_covers_its_range_in_another_pool() {
    let cluster = roomy()
        .leaking("10.0.0.8/29", "a", 1)
        .leaking("10.0.0.16/29", "a", 1)
        .pool("kept", "010.0.0.8/29")
        .annotated("ipam-operator/do-not-release", "true");
    printed(&cluster, "explain 10.0.0.15").never_suggests(&["ipamctl release"]);
    printed(&cluster, "explain 10.0.0.23").suggests(&["ipamctl release 10.0.0.23"]);
}
