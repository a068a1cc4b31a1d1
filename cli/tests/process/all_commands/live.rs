//! Every command on a live API server, in both API groups.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::process::Stdio;

use ipam::Table;
use ipam::model::ConfigKind;
use ipam_diagnosis::Fate;
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{create, create_namespace, remove, replace};
use serde_json::{Value, json};

use crate::all_commands::dumps::{CHECK, SHOW, TOP};
use crate::split::{
    splits_pools, splits_pools_despite_lost_responses, undoes_a_split_that_fails_halfway,
};
use crate::support::kubelet;
use crate::support::lab::Lab;
use crate::support::sandbox_errors::{POOL_FULL, of_calico};
use crate::support::shell::{
    GROUPS, LATER, NOW, dump, folder, golden, ipamctl, name, result, run, session, without_files,
    without_narrow_notes,
};

/// Returns what `check` has said of a dump, which does not show that no operator is installed.
/// The server has created its pods after the time of the check, so none has waited for long.
fn as_on_a_cluster(text: &str) -> String {
    let waiting = " Also, 1 pod is waiting for an IP address. Run `ipamctl doctor`.";
    let text = without_files(text).replace(waiting, "");
    let sentence = |fate: Fate| {
        let (first, rest) = fate.reason().split_at(1);
        first.to_uppercase() + rest
    };
    text.replace(Fate::UnknownOperator.reason(), Fate::NoOperator.reason())
        .replace(
            &sentence(Fate::UnknownOperator),
            &sentence(Fate::NoOperator),
        )
}

fn reads(lab: &Lab) {
    let live = |commands: &[&str], now| {
        session(
            commands,
            &["--kubeconfig", &lab.kubeconfig, "--now", now],
            None,
        )
    };
    golden("show.txt", without_narrow_notes(&live(&SHOW, LATER)));
    golden("top.txt", live(&TOP, NOW));
    // Unlike the example, a server shows that the Service of the load balancer does not exist.
    let service = json!({"apiVersion": "v1", "kind": "Service",
        "metadata": {"namespace": "shop", "name": "other"}});
    let services = dump(&[service]);
    let files = ["--from", GROUPS[0], "--from", name(&services), "--now", NOW];
    let checked = live(&CHECK, NOW);
    assert!(checked.contains("Service shop/front, which does not exist"));
    let checked = checked.replace(&format!(" --kubeconfig={}", lab.kubeconfig), "");
    assert_eq!(checked, as_on_a_cluster(&session(&CHECK, &files, None)));
}

async fn releases_only_what_is_leaked(lab: &Lab) {
    let (text, gone) = lab
        .released(&[
            // Leaked, of a departed node, in use, in use by a stopped VM, leaked but held by its
            // sandbox, cooling, without a known owner, and free.
            "release 10.48.7.10 10.48.25.128 10.48.7.0 10.48.7.15 fd00:10:48::e89 10.48.7.16 \
             10.50.0.8 10.48.50.9 --dry-run",
            "release 10.48.7.10",
            "release 10.48.7.10 10.48.25.128 10.48.7.0 10.48.7.15 fd00:10:48::e89 10.48.7.16 \
             10.50.0.8 10.48.50.9 --yes",
            "release 10.48.7.10 --yes",
        ])
        .await;
    assert_eq!(gone, ["10.48.7.10", "10.48.25.128"], "{text}");
    // The question shows the owner and the evidence on a narrow terminal, too.
    let commands = ["release 10.48.42.9", "repair --dry-run", "version --client"];
    let further = ["--kubeconfig", &lab.kubeconfig];
    let narrow = session(&commands, &further, Some("80"));
    golden("live/release.txt", text + &narrow);
}

async fn releases_addresses_without_owner_only_if_asked(lab: &Lab) {
    let client = lab.plane.client().await;
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"},
        "spec": {"ports": [{"port": 80}], "externalIPs": ["10.50.0.8"]}});
    create(&client, "/api/v1/namespaces/default/services", &service).await;
    let release = "release --unowned --yes 10.50.0.8 10.48.7.0";
    let (refused, gone) = lab.released(&[release]).await;
    assert_eq!(gone, [""; 0], "{refused}");
    remove(&client, "/api/v1/namespaces/default/services/web").await;
    let (text, gone) = lab.released(&[release]).await;
    assert_eq!(gone, ["10.50.0.8"], "{text}");
    golden("live/unowned.txt", refused + &text);
}

/// Writes a changed copy of a report.
fn changed(report: &Value, change: impl FnOnce(&mut Value)) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let mut report = report.clone();
    change(&mut report);
    std::fs::write(file.path(), report.to_string()).expect("written");
    file
}

async fn releases_from_reports(lab: &Lab) {
    let first = tempfile::NamedTempFile::new().expect("a file");
    let check =
        |file: &tempfile::NamedTempFile| format!("check --now {NOW} --report {}", name(file));
    lab.session(&[&check(&first)]);
    let release = |files: &[&tempfile::NamedTempFile], more: &str| {
        let files = files
            .iter()
            .map(|file| format!(" --from-report {}", name(file)));
        format!("release{} {more} --yes", files.collect::<String>())
    };
    let refused = async |command: String, why: &str| {
        let (text, gone) = lab.released(&[&command]).await;
        assert!(
            gone.is_empty() && text.contains(why) && text.contains("[exit status 1]"),
            "{text}"
        );
    };
    refused(release(&[&first], ""), "not locked").await;
    let report = |file: &tempfile::NamedTempFile| -> Value {
        serde_json::from_slice(&std::fs::read(file.path()).expect("written")).expect("JSON")
    };
    let single = changed(&report(&first), |r| {
        let allocations = r["allocations"].as_object_mut().expect("an object");
        allocations.retain(|ip, _| ip == "10.48.42.9");
        r["leakedHandles"] = json!([]);
    });
    let (text, gone) = lab.released(&[&release(&[&single], "--force")]).await;
    assert_eq!(gone, ["10.48.42.9"], "{text}");
    assert!(
        text.contains("warning: the datastore is not locked"),
        "{text}"
    );
    lab.session(&["lock --reason maintenance"]);
    refused(release(&[&first], "--force"), "out of date").await;

    // Only one report must be current.
    let second = tempfile::NamedTempFile::new().expect("a file");
    lab.session(&[&check(&second)]);
    let report = report(&second);
    let other_cluster = changed(&report, |r| r["clusterGUID"] = "other".into());
    refused(release(&[&other_cluster], "--force"), "another cluster").await;
    let other_version = changed(&report, |r| r["version"] = "v0.0.1".into());
    refused(
        release(&[&other_version], ""),
        "was written for Calico v0.0.1",
    )
    .await;

    // A report that calls everything unused, as a program with a fault would write.
    let wrong = changed(&report, |r| {
        for a in r["allocations"]
            .as_object_mut()
            .expect("an object")
            .values_mut()
        {
            a[0]["inUse"] = false.into();
        }
        // These two were allocated again since.
        for ip in ["10.48.46.143", "10.48.39.203"] {
            r["allocations"][ip][0]["sequenceNumber"] = 7.into();
        }
        // The handle was created again.
        r["leakedHandles"][0]["Revision"] = "1".into();
    });
    let leaked: BTreeSet<String> = report["allocations"]
        .as_object()
        .expect("an object")
        .iter()
        .filter(|(_, a)| a[0]["inUse"] == false && a[0]["coolingDown"].is_null())
        .map(|(ip, _)| ip.clone())
        .collect();
    let handle = report["leakedHandles"][0]["ID"]
        .as_str()
        .expect("an id")
        .to_owned();
    let (text, gone) = lab.released(&[&release(&[&wrong], "")]).await;
    assert!(
        text.contains("[exit status 2]"),
        "some were refused: {text}"
    );
    let mut expected = leaked.clone();
    assert!(expected.remove("10.48.46.143") && expected.remove("10.48.39.203"));
    assert_eq!(
        gone.iter().cloned().collect::<BTreeSet<_>>(),
        expected,
        "{text}"
    );
    assert!(
        lab.handle(&handle).await.is_some(),
        "has changed since the report"
    );

    // The rest, which both reports list.
    let (text, gone) = lab.released(&[&release(&[&first, &second], "")]).await;
    assert_eq!(gone, ["10.48.39.203", "10.48.46.143"], "{text}");
    assert!(lab.handle(&handle).await.is_none());
    let (text, gone) = lab.released(&[&release(&[&first, &second], "")]).await;
    assert!(
        gone.is_empty() && text.contains("[exit status 2]"),
        "{text}"
    );
    lab.session(&["unlock"]);
}

async fn configures(lab: &Lab) {
    let text = lab.session(&[
        "configure --max-blocks-per-host 7 --strict-affinity false",
        "configure --strictaffinity=true --max-blocks-per-host 7 --dry-run",
        "show --configuration",
        "configure --strictaffinity=true --max-blocks-per-host 7",
        "configure --ip-cooldown-seconds 30 --kubevirt-ip-persistence Disabled",
        "show --configuration",
        "configure --ip-cooldown-seconds 0 --kubevirt-ip-persistence Enabled",
        "configure --max-blocks-per-host 0",
        "configure --strictaffinity=false",
        "show --configuration",
    ]);
    golden("live/configure.txt", text);
    let row = Table::<ConfigKind>::get(&lab.store, &())
        .await
        .expect("readable")
        .expect("exists");
    assert!(!row.value.strict_affinity);
}

async fn repairs(lab: &Lab) {
    let allocated = lab.allocated().await;
    let text = lab.session(&[
        "repair --dry-run",
        "repair --yes --wait 0s",
        "lock --reason repair",
        "repair --yes --wait 0s",
        "repair --yes --wait 0s",
        "unlock",
    ]);
    golden("live/repair.txt", text);
    assert_eq!(lab.allocated().await, allocated);
}

/// Pods that request pools or addresses in annotations, and a locked datastore.
async fn finds_why_pods_wait(lab: &Lab) {
    let client = lab.plane.client().await;
    let pools = |text: &str| json!({"cni.projectcalico.org/ipv4pools": text});
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace",
        "metadata": {"name": "tenant", "annotations": pools("[\"old-disabled\"]")}});
    create(&client, "/api/v1/namespaces", &namespace).await;
    let pods = [
        ("as-namespace", json!({})),
        (
            "fixed",
            json!({"cni.projectcalico.org/ipAddrs": "[\"10.48.7.0\"]"}),
        ),
        ("free", pools("[\"10.48.0.0/18\"]")),
        ("misspelled", pools("[\"defualt\"]")),
    ];
    for (name, annotations) in pods {
        let pod = json!({"apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": name, "annotations": annotations},
            "spec": {"nodeName": "node-c", "containers": [{"name": "c", "image": "i"}]}});
        create(&client, "/api/v1/namespaces/tenant/pods", &pod).await;
    }
    // Pods that have just been created do not count as stuck.
    let later = "--now 2099-01-01T00:00:00Z";
    let (stuck, explain) = (
        format!("stuck -n tenant {later}"),
        "explain 10.48.7.0 -o yaml",
    );
    let text = lab.session(&[&stuck, explain, "lock --reason test", &stuck, "unlock"]);
    // The sequence numbers of the two examples differ.
    let lines = text.lines().filter(|line| !line.starts_with("  seq: "));
    let text = lines.map(|line| format!("{line}\n")).collect();
    golden("live/stuck.txt", text);
}

/// A failed or unwanted collection leaves neither a message about a pipe nor a part of a file.
async fn ends_collections_cleanly(lab: &Lab) {
    let collect = ["collect", "-", "--kubeconfig", &lab.kubeconfig];
    let mut child = ipamctl(&collect)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("runs");
    drop(child.stdout.take());
    let (_, err, code) = result(&child.wait_with_output().expect("ends"));
    assert_eq!((err.as_str(), code), ("", Some(0)));

    let (_dir, folder) = folder();
    let file = folder.join("dump");
    let access = lab.plane.access_as("nobody").kubeconfig.expect("a file");
    let path = |path: &std::path::Path| path.to_str().expect("text").to_owned();
    let (file_name, access) = (path(&file), path(&access));
    let (_, err, code) = run(&["collect", &file_name, "--kubeconfig", &access]);
    assert!(code == Some(1) && err.contains("forbidden"), "{err}");
    assert!(!file.exists());
    std::fs::write(&file, "old").expect("written");
    run(&["collect", &file_name, "--kubeconfig", &access]);
    assert_eq!(std::fs::read_to_string(&file).expect("kept"), "old");
    assert_eq!(folder.read_dir().expect("readable").count(), 1);
    let (_, err, code) = run(&["collect", &access, "--kubeconfig", &access]);
    assert!(
        code == Some(1) && err.contains("is also the input"),
        "{err}"
    );
}

async fn collects(lab: &Lab) {
    let live = lab.session(&[&format!("check --now {NOW}")]);
    for pseudonyms in [false, true] {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let more = if pseudonyms { " --pseudonymize" } else { "" };
        lab.session(&[&format!("collect {}{more}", name(&file))]);
        let text = std::fs::read_to_string(file.path()).expect("written");
        let dump = session(
            &[&format!("check --now {NOW}")],
            &["--from", name(&file)],
            None,
        );
        if pseudonyms {
            for secret in ["node-gone", "leaked-2", "\"vm-gone\"", "\"shop\""] {
                assert!(!text.contains(secret), "{secret}");
            }
            let totals = |text: &str| {
                let counts = |line: &&str| {
                    line.split_whitespace()
                        .next()
                        .is_some_and(|word| word.parse::<u32>().is_ok())
                };
                Vec::from_iter(text.lines().filter(counts).map(str::to_owned))
            };
            assert!(totals(&live).len() > 5, "{live}");
            assert_eq!(totals(&dump), totals(&live));
        } else {
            assert_eq!(as_on_a_cluster(&dump), live);
            assert!(!text.contains("managedFields"));
        }
        let marked = ipam_dump::load(&[file.path().into()], &[], &mut |_| {}, &mut |_| {});
        let marked = marked.expect("loads");
        let kinds = ["Pod", "Node", "Namespace", "VirtualMachine", "IPAMBlock"];
        assert_eq!(kinds.map(|kind| marked.is_complete(kind)), [true; 5]);
    }
}

async fn describes_the_installation(lab: &Lab) {
    let event = json!({"apiVersion": "v1", "kind": "Event", "type": "Warning",
        "metadata": {"name": "starting.1"}, "reason": "FailedCreatePodSandBox",
        "message": of_calico(POOL_FULL),
        "involvedObject": {"kind": "Pod", "namespace": "batch", "name": "starting"}});
    let client = lab.plane.client().await;
    create(&client, "/api/v1/namespaces/batch/events", &event).await;
    let text = lab.session(&["version", "status", "stuck -n batch"]);
    let row = |name: &str| {
        let line = text.lines().find(|line| line.starts_with(name));
        line.expect("shown").to_owned()
    };
    let (server, group) = (row("API server"), row("API group"));
    assert!(
        server.contains(" v1.") && group.contains(lab.plane.group.api_version()),
        "{text}"
    );
    let text = text
        .replace(&server, "API server (version)")
        .replace(&group, "API group (group)");
    golden("live/version.txt", text);
}

/// The API server forwards the port of the operator's pod through the kubelet of its node.
async fn shows_the_state_of_the_operator(lab: &Lab) {
    let client = lab.plane.client().await;
    let status = json!({"mode": "audit", "paused": false, "leader": true, "conditions": []});
    let port = kubelet::start("ipam/operator-0", "/status", status.to_string()).await;
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node-op"}});
    let mut node = create(&client, "/api/v1/nodes", &node).await;
    node["status"] = json!({
        "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": port}},
    });
    replace(&client, "/api/v1/nodes/node-op/status", &node).await;
    create_namespace(&client, "ipam").await;
    let labels = json!({"app.kubernetes.io/name": "ipam-operator"});
    let containers = json!([{"name": "operator", "image": "ipam-operator:1"}]);
    let pod = json!({"apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": "operator-0", "labels": labels},
        "spec": {"nodeName": "node-op", "containers": containers}});
    create(&client, "/api/v1/namespaces/ipam/pods", &pod).await;
    golden(
        "live/status.txt",
        lab.session(&["status", "status -n shop"]),
    );
}

async fn on_a_server(group: ApiGroup) {
    let lab = Lab::new(group).await;
    reads(&lab);
    collects(&lab).await;
    ends_collections_cleanly(&lab).await;
    releases_only_what_is_leaked(&lab).await;
    releases_addresses_without_owner_only_if_asked(&lab).await;
    releases_from_reports(&lab).await;
    repairs(&lab).await;
    finds_why_pods_wait(&lab).await;
    configures(&lab).await;
    let _calico = ipam_tests::calico::pool_controller(&lab.plane).await;
    undoes_a_split_that_fails_halfway(&lab).await;
    splits_pools_despite_lost_responses(&lab).await;
    splits_pools(&lab).await;
    describes_the_installation(&lab).await;
    shows_the_state_of_the_operator(&lab).await;
}

// While the test waits for the program, a worker runs the proxy and the kubelet.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn every_command_on_a_v1_cluster() {
    on_a_server(ApiGroup::V1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn every_command_on_a_v3_cluster() {
    on_a_server(ApiGroup::V3).await;
}

#[test]
fn status_shows_the_state_that_the_operator_reports() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    let child = ipamctl(&["status", "--address", &address])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("runs");
    let (mut stream, _) = listener.accept().expect("asked");
    let mut request = [0; 256];
    let n = stream.read(&mut request).expect("a request");
    assert!(request[..n].starts_with(b"GET /status?diagnosis=true "));
    let body = json!({
        "mode": "enforce", "paused": false, "leader": true, "note": "pods get their addresses elsewhere",
        "lastPass": "2026-11-30T11:59:58Z", "nextDue": "2026-11-30T12:00:00Z",
        "brake": {"state": "Engaged", "due": 812, "total": 9000},
        "conditions": [
            {"type": "Synced", "status": "True", "reason": "AsExpected", "message": "", "since": "x"},
            {"type": "BrakeEngaged", "status": "True", "reason": "NotGood",
             "message": "812 of 9000 addresses are due", "since": "2026-11-30T11:00:00Z"},
        ],
    });
    write!(stream, "HTTP/1.0 200 OK\r\n\r\n{body}").expect("answered");
    drop(stream);
    let (out, err, code) = result(&child.wait_with_output().expect("ends"));
    assert_eq!((err.as_str(), code), ("", Some(2)));
    let (before, rest) = out.split_once("until: \"").expect("a time");
    let (_, after) = rest.split_once('Z').expect("a time");
    golden(
        "status.txt",
        format!("{before}until: \"TIME{after}").replace(&address, "ADDRESS"),
    );
}
