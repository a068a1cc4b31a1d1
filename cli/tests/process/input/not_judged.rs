//! Input with gaps: nothing that is only missing counts as deleted, and the last line of a result
//! says what was not judged.

use std::path::Path;

use ipam_objects::ApiGroup;
use ipam_tests::control_plane::ControlPlane;
use ipam_tests::forms::{Files, gzip, list, resource, tar, write, yaml};
use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::cluster::{Examined as _, text};
use crate::support::lab::Lab;
use crate::support::printed::Printed;
use crate::support::shell::{GROUPS, NOW, dump, example, folder, name, run, without_files};
use crate::support::wording::wording;

const UNREACHABLE: &str = "Error from server: error dialing backend: dial tcp 192.0.2.7:10250: \
                           connect: no route to host\n";

/// Returns nodes `n0`, `n1` and so on, each with Calico's pod, a tunnel at `.0` and a pod at `.1`.
fn nodes(count: usize) -> Cluster {
    let mut cluster = Cluster::new("v3.32.0").pool("p", "10.0.0.0/16");
    for n in 0..count {
        let node = format!("n{n}");
        let pod = format!("web-{n}");
        let owners = [
            json!({"type": "vxlanTunnelAddress", "node": node}),
            json!({"namespace": "ns", "pod": pod, "node": node}),
        ];
        cluster = cluster
            .node(&node)
            .block(&format!("10.0.{n}.0/29"), &node, &owners)
            .pod(&pod, &node, &format!("10.0.{n}.1"))
            .pod(&format!("calico-{n}"), &node, &format!("192.0.2.{n}"))
            .with(json!({"metadata": {"namespace": "sys"}, "spec": {"hostNetwork": true}}));
    }
    cluster.core("Namespace", "sys")
}

/// Keeps only the Nodes and the pods of these nodes.
fn selected(mut cluster: Cluster, nodes: &[&str], pods_of: &[&str]) -> Cluster {
    cluster.0.retain(|object| match text(&object["kind"]) {
        "Node" => nodes.contains(&text(&object["metadata"]["name"])),
        "Pod" => pods_of.contains(&text(&object["spec"]["nodeName"])),
        _ => true,
    });
    cluster
}

/// What `check --report` says.
struct Checked {
    leaked: Vec<String>,
    /// The addresses that calicoctl would release.
    unused: Vec<String>,
    notes: String,
}

fn checked(cluster: &Cluster, further: &[&str]) -> Checked {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let command = ["check", "--only", "leaked", "--report", name(&file)];
    let (items, notes, _) = cluster.run(&[&command, further].concat());
    let report = std::fs::read(file.path()).expect("a report");
    let report: Value = serde_json::from_slice(&report).expect("JSON");
    let allocations = report["allocations"].as_object().expect("a map").iter();
    let unused = allocations.filter(|(_, all)| all[0]["inUse"] == false);
    Checked {
        leaked: Vec::from_iter(items.iter().map(|a| text(&a["allocation"]["ip"]).into())),
        unused: unused.map(|(ip, _)| ip.clone()).collect(),
        notes,
    }
}

#[test]
fn a_dump_of_some_nodes_proves_nothing_about_the_others() {
    for (count, kept, pods_of) in [
        (3, &["n0"][..], &["n0"][..]),
        (2, &["n0"], &["n0"]),
        (5, &["n0", "n1"], &["n0", "n1"]),
        (3, &[], &["n0"]),
        (3, &["n0"], &[]),
    ] {
        let found = checked(&selected(nodes(count), kept, pods_of), &[]);
        let case = format!("{count}, {kept:?}, {pods_of:?}: {}", found.notes);
        assert_eq!([found.leaked, found.unused].concat(), [""; 0], "{case}");
        assert!(found.notes.contains("limited to some nodes"), "{case}");
    }
}

#[test]
fn a_dump_of_one_node_shows_its_leaks_and_those_of_nodes_said_to_be_deleted() {
    let gone = json!({"namespace": "ns", "pod": "gone", "node": "n0"});
    let cluster = selected(nodes(2), &["n0"], &["n0"]).block("10.0.9.0/29", "n0", &[gone]);
    assert_eq!(checked(&cluster, &[]).leaked, ["10.0.9.0"]);
    let stated = checked(&cluster, &["--complete", "Node"]);
    assert_eq!(stated.leaked, ["10.0.1.0", "10.0.1.1", "10.0.9.0"]);
    assert!(
        stated.unused.contains(&"10.0.1.1".into()),
        "{}",
        stated.notes
    );
    assert!(!stated.unused.contains(&"10.0.0.1".into()));
}

#[test]
fn a_report_warns_if_it_takes_a_few_absent_nodes_for_deleted() {
    let cluster = selected(nodes(3), &["n0", "n1"], &["n0", "n1"]);
    let warning = "the report treats 1 node missing from the dump as deleted";
    let found = checked(&cluster, &[]);
    assert_eq!(found.leaked, ["10.0.2.0", "10.0.2.1"]);
    assert!(found.notes.contains(warning), "{}", found.notes);
    let stated = checked(&cluster, &["--complete", "Node"]);
    assert!(!stated.notes.contains(warning), "{}", stated.notes);
}

/// Returns the last line of a command on a file or folder, and its exit status.
fn last_line(command: &str, input: &Path) -> (String, Option<i32>) {
    let mut args: Vec<&str> = command.split(' ').collect();
    args.extend(["--from", input.to_str().expect("text"), "--now", NOW]);
    let (out, err, status) = run(&args);
    let line = out
        .lines()
        .last()
        .unwrap_or_else(|| panic!("{command}: {err}"));
    (without_files(line), status)
}

#[test]
fn the_last_line_says_what_a_dump_does_not_show() {
    let wording = wording!();
    let file = dump(&selected(nodes(3), &["n0"], &["n0"]).0);
    let (line, status) = last_line("check --only leaked", file.path());
    assert_eq!(status, Some(0));
    Printed(line)
        .mentions(&["Pod", "Node", "IPAMHandle"])
        .worded(&wording);
    for command in ["stuck", "room", "simulate --add-pods 1"] {
        let (line, status) = last_line(command, file.path());
        Printed(line).mentions(&["Pod"]).worded(&wording);
        assert_eq!(status, Some(0), "{command}");
        let (line, _) = last_line(command, dump(&nodes(3).0).path());
        wording.add(&line);
    }
    let (out, ..) = run(&["check", "-o", "json", "--from", name(&file)]);
    let list: Value = serde_json::from_str(&out).expect("JSON");
    let first = &list["summary"]["notJudged"][0];
    wording.add(first.as_str().expect("a phrase"));
}

#[test]
fn a_new_pool_is_not_approved_on_a_dump_without_services() {
    let wording = wording!();
    let command = "simulate --add-pool 10.96.0.0/16 --add-pods 1";
    let (line, status) = last_line(command, dump(&nodes(1).0).path());
    assert_eq!(status, Some(0));
    wording.add(&line);
    let with_services = nodes(1).service("dns", "10.97.0.10");
    let (line, _) = last_line(command, dump(&with_services.0).path());
    wording.add(&line);
}

#[test]
fn the_last_line_counts_blocks_that_cannot_be_decoded() {
    let wording = wording!();
    let cluster = nodes(1).change("IPAMBlock", json!({"spec": {"allocations": "none"}}));
    let file = dump(&cluster.0);

    let (line, _) = last_line("check --only leaked", file.path());
    wording.add(&line);
    let (out, ..) = run(&["diff", name(&file), name(&file)]);
    wording.add(&out);
}

#[test]
fn counts_of_addresses_name_the_blocks_that_they_leave_out() {
    let wording = wording!();
    let damaged = nodes(1).change("IPAMBlock", json!({"spec": {"sequenceNumber": "9"}}));

    for command in [&["show"][..], &["show", "--blocks"], &["top", "pools"]] {
        let (_, notes, _) = run(&[command, &["--from", name(&dump(&damaged.0))]].concat());
        wording.add(&notes);
        let (_, notes, _) = run(&[command, &["--from", name(&dump(&nodes(1).0))]].concat());
        wording.add(&notes);
    }
}

/// Returns the example as `calicoctl cluster diags` writes it, with one more file.
fn diags(root: &str, path: &str, content: &str) -> Files {
    let mut objects = example();
    objects.sort_by_key(resource);
    let file = |same: &[Value]| {
        let path = format!("{root}/cluster/all/{}.yaml", resource(&same[0]));
        (path, yaml(&list(same)).into_bytes())
    };
    let mut files: Files = objects
        .chunk_by(|a, b| resource(a) == resource(b))
        .map(file)
        .collect();
    files.push((format!("{root}/{path}"), content.into()));
    files
}

/// Returns the last line of `check` on files in a folder, and requires the same for an archive.
fn check_bundle(files: &Files) -> (String, Option<i32>) {
    let (_guard, root) = folder();
    write(&root.join("plain"), files);
    let archive = write(&root, &[("b.tar.gz".into(), gzip(&tar(files)))]);
    let found = last_line("check", &root.join("plain"));
    assert_eq!(last_line("check", &archive[0]), found);
    found
}

#[test]
fn an_error_in_a_file_without_objects_hides_no_problem_of_a_bundle() {
    let want = last_line("check", Path::new(GROUPS[0]));
    assert_eq!(want.1, Some(2));
    let named = "calico-diagnostics-20261129_200000";
    for (root, path, content) in [
        (named, "nodes/n1/bpf-conntrack.json", UNREACHABLE),
        (named, "nodes/n1/other.json", "[{\"id\": 1}, {"),
        ("case", "nodes/n1/bpf-conntrack.json", UNREACHABLE),
        ("case", "nodes/gpu-nodes-1/bpf-routes.json", "[]"),
    ] {
        assert_eq!(check_bundle(&diags(root, path, content)), want, "{path}");
    }
}

#[test]
fn an_error_without_a_kind_spares_the_kinds_that_have_a_whole_file() {
    let (line, status) = check_bundle(&diags("case", "cluster/all/gateways.yaml", UNREACHABLE));
    assert_eq!((line, status), last_line("check", Path::new(GROUPS[0])));
    let (line, _) = check_bundle(&diags("case", "more/pods.yaml", UNREACHABLE));
    assert!(
        line.contains("on Pod objects, which may be missing from the dump. Also"),
        "{line}"
    );
    // A file with a longer name may be one of several parts.
    let mut parts = diags("case", "rest.yaml", UNREACHABLE);
    for (path, _) in &mut parts {
        *path = path.replace("pods.yaml", "pods-1.yaml");
    }
    let (line, _) = check_bundle(&parts);
    assert!(
        line.contains("on Pod objects, which may be missing from the dump. Also"),
        "{line}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn a_cluster_that_lists_no_pod_is_not_called_clean() {
    let plane = ControlPlane::start(ApiGroup::V1).await;
    let file = dump(&selected(nodes(2), &["n0", "n1"], &[]).0);
    plane.fill(name(&file)).await;
    let lab = Lab::over(plane).await;
    for command in ["check --only leaked", "stuck", "room", "repair --dry-run"] {
        let mut args: Vec<&str> = command.split(' ').collect();
        args.extend(["--kubeconfig", &lab.kubeconfig]);
        let (out, err, status) = run(&args);
        let want = "anything that depends on Pod objects, because the cluster returned none.\n";
        assert!(out.ends_with(want), "{command}: {out}{err}");
        assert!(
            err.contains("the API server returned no pods"),
            "{command}: {err}"
        );
        assert_eq!(status, Some(0), "{command}");
    }
}
