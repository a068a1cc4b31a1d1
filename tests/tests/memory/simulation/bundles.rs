//! Support bundles as their tools write them, and damaged ones: what is lost is never taken for
//! deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use ipam_dump::{CompleteKind, load_facts, save};
use ipam_objects::text::time;
use ipam_operator::config::OperatorConfig;
use ipam_operator::operator::session::Session;
use ipam_tests::forms::{
    Files, PACKINGS, SYNTAXES, cluster, gzip, list, resource, tar, typed, velero, write, yaml, zip,
};
use serde_json::{Value, json};

/// The addresses that a simulation releases, and its notes.
type Outcome = (BTreeSet<String>, String);

fn simulate(paths: &[PathBuf], complete: &[CompleteKind]) -> Result<Outcome, String> {
    let run = |paths: &[PathBuf], complete| {
        let session = Session::load(paths, complete, &OperatorConfig::default(), &mut |_| {});
        let mut session = session.map_err(|e| e.to_string())?;
        let saved = tempfile::NamedTempFile::new().expect("a file");
        save(&session.dump, saved.path()).expect("saved");
        let document = session.fast_forward(time("2026-11-29T20:00:00Z").expect("a time"));
        let released = document
            .events
            .iter()
            .filter_map(|e| Some(e.ip?.to_string()));
        Ok::<(Outcome, _), String>(((released.collect(), session.dump.notes.join("\n")), saved))
    };
    let (outcome, saved) = run(paths, complete)?;
    let (again, _) = run(&[saved.path().into()], &[]).expect("the saved copy loads");
    assert_eq!(again.0, outcome.0, "the saved copy knows what is missing");
    Ok(outcome)
}

/// Simulates with files that are named one by one.
fn named(files: &Files, complete: &[CompleteKind]) -> Result<Outcome, String> {
    let folder = tempfile::tempdir().expect("a folder");
    simulate(&write(folder.path(), files), complete)
}

fn in_folder(files: &Files, complete: &[CompleteKind]) -> Outcome {
    let folder = tempfile::tempdir().expect("a folder");
    write(folder.path(), files);
    simulate(&[folder.path().into()], complete).expect("loads")
}

fn in_archive(files: &Files, complete: &[CompleteKind]) -> Outcome {
    named(&vec![file("bundle.tar.gz", gzip(&tar(files)))], complete).expect("loads")
}

fn file(name: &str, content: impl Into<Vec<u8>>) -> (String, Vec<u8>) {
    (name.into(), content.into())
}

/// Returns the leaks of `cluster(1)` in the namespaces with these numbers.
fn leaks_of(namespaces: &[usize]) -> BTreeSet<String> {
    let leaks = (0..50)
        .step_by(10)
        .filter(|i| namespaces.contains(&(i % 7)));
    leaks.map(|i| format!("10.0.0.{i}")).collect()
}

fn leaks() -> BTreeSet<String> {
    leaks_of(&[0, 1, 2, 3, 4, 5, 6])
}

fn objects(wanted: impl Fn(&Value) -> bool) -> Vec<Value> {
    cluster(1).into_iter().filter(wanted).collect()
}

fn pods_of(namespace: &str) -> Vec<Value> {
    objects(|o| o["metadata"]["namespace"] == namespace)
}

fn calico() -> (String, Vec<u8>) {
    let rows = objects(|o| o["apiVersion"] != "v1");
    file("calico.yaml", yaml(&list(&rows)))
}

/// A log with a pod that would keep a leaked address if the log were read.
fn log() -> String {
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "ns0", "name": "p0-0"}});
    format!("{pod}\n---\n[{{ \"no end")
}

/// Returns the files of `calicoctl cluster diags` for a cluster with Calico's API server.
fn diags() -> Files {
    let mut resources = BTreeMap::<_, Vec<Value>>::new();
    for object in cluster(1) {
        resources.entry(resource(&object)).or_default().push(object);
    }
    let mut view = resources["ippools.crd.projectcalico.org"].clone();
    view[0]["apiVersion"] = "projectcalico.org/v3".into();
    resources.insert("ippools.projectcalico.org".into(), view);
    let unknown = "error: the server doesn't have a resource type \"gateways\"\n";
    let secret = "data: {}\nmetadata:\n  ownerReferences:\n  - apiVersion: operator.tigera.io/v1\n";
    let mut files = vec![
        file("cluster/kubernetes/gateways.yaml", unknown),
        file("cluster/version.yaml", "clientVersion:\n  major: \"1\"\n"),
        file("cluster/namespaces/ns0.yaml", yaml(&list(&pods_of("ns0")))),
        file("nodes/n0/ns0/calico-node-x.log", log()),
        file(
            "nodes/n0/ns0/calico-node-x.txt",
            "Name: x\nAnnotations: {\"apiVersion\": \"v1\"}\n",
        ),
        file("tls/calico-system_node-certs.yaml", secret),
    ];
    for (name, all) in resources {
        let folder = if name.contains('.') {
            "crd"
        } else {
            "kubernetes"
        };
        files.push(file(
            &format!("cluster/{folder}/{name}.yaml"),
            yaml(&list(&all)),
        ));
        files.push(file(
            &format!("cluster/{folder}/{name}.txt"),
            "NAME   AGE\nx      1d\n",
        ));
    }
    files
}

/// Returns the files of `kubectl cluster-info dump --output-directory`, in the order in which it
/// prints them otherwise.
fn cluster_info(namespaces: &[&str], text: fn(&Value) -> String) -> Files {
    let mut files = vec![file(
        "nodes.json",
        text(&typed(&objects(|o| o["kind"] == "Node"))[0]),
    )];
    for namespace in namespaces {
        let events = json!({"apiVersion": "v1", "kind": "EventList", "items": []});
        files.push(file(&format!("{namespace}/events.json"), text(&events)));
        files.push(file(
            &format!("{namespace}/pods.json"),
            text(&typed(&pods_of(namespace))[0]),
        ));
        let of = format!("logs for container main of pod {namespace}/p ====\n");
        files.push(file(
            &format!("{namespace}/p/logs.txt"),
            format!("==== START {of}{}==== END {of}", log()),
        ));
    }
    files
}

fn must_gather() -> Files {
    let metrics = json!({"data": vec!["x".repeat(1000); 100]}).to_string();
    let mut files = vec![
        file("timestamp", "2026-11-29 20:00:00"),
        file("monitoring/rules.json", metrics),
        file("etcd_info/alarm_list.json", ""),
        file("audit_logs/audit.log.gz", gzip(log().as_bytes())),
        file("nodes/n0/core", b"\x7fELF\xff\x00"),
        file("namespaces/ns0/core/._pods.yaml", b"\x00\x05\x16\x07\xff"),
    ];
    for object in cluster(1) {
        let [name, namespace] =
            ["name", "namespace"].map(|f| object["metadata"][f].as_str().unwrap_or_default());
        let path = match resource(&object).as_str() {
            "pods" => format!("namespaces/{namespace}/pods/{name}/{name}.yaml"),
            "namespaces" => format!("namespaces/{name}/{name}.yaml"),
            other => {
                let (plural, group) = other.split_once('.').unwrap_or((other, "core"));
                format!("cluster-scoped-resources/{group}/{plural}/{name}.yaml")
            }
        };
        files.push(file(&path, format!("---\n{}", yaml(&object))));
    }
    files.push(file(
        "namespaces/ns0/core/pods.yaml",
        yaml(&typed(&pods_of("ns0"))[0]),
    ));
    files
}

#[test]
fn bundles_are_read_as_they_are() {
    for (files, skipped) in [
        (diags(), "skipped 13 files without Kubernetes objects: "),
        (
            must_gather(),
            "skipped 6 files without Kubernetes objects: ",
        ),
        (
            velero(&cluster(1)),
            "skipped 1 file without Kubernetes objects: ",
        ),
    ] {
        for (released, notes) in [in_folder(&files, &[]), in_archive(&files, &[])] {
            assert_eq!(released, leaks(), "{notes}");
            assert!(
                notes.contains(skipped) && !notes.contains("may still exist"),
                "{notes}"
            );
            assert!(
                notes.contains("more than once in the dump, with the same"),
                "{notes}"
            );
        }
    }
}

/// A gap keeps the addresses out of a report, from which calicoctl would release them.
#[test]
fn a_backup_may_lack_running_pods() {
    let folder = tempfile::tempdir().expect("a folder");
    let paths = write(
        folder.path(),
        &[file("backup.tar", tar(&velero(&cluster(1))))],
    );
    for (complete, gaps) in [(&[][..], vec!["Pod"]), (&[CompleteKind::Pod], vec![])] {
        let dump = load_facts(&paths, complete, &mut |_| {}, &mut |_| {}).expect("loads");
        assert_eq!(dump.gaps(), gaps);
        assert_eq!(
            dump.notes.iter().any(|note| note.contains("Velero")),
            complete.is_empty()
        );
    }
}

#[test]
fn cluster_info_proves_leaks_only_in_its_namespaces() {
    let texts: [fn(&Value) -> String; 2] =
        [|v| format!("{v:#}\n"), |v| format!("---\n{}", yaml(v))];
    for text in texts {
        let mut files = cluster_info(&["ns0", "ns3"], text);
        let printed: Vec<u8> = files.iter().flat_map(|(_, bytes)| bytes.clone()).collect();
        let printed = named(&vec![calico(), file("stdout", printed)], &[]).expect("loads");
        assert!(
            printed.1.contains("skipped 2 warnings, prompts or logs"),
            "{}",
            printed.1
        );
        files.push(calico());
        for (released, notes) in [printed, in_folder(&files, &[])] {
            assert_eq!(released, leaks_of(&[0, 3]), "{notes}");
            assert!(
                notes.contains("no pods from namespaces ns1, ns2"),
                "{notes}"
            );
        }
    }
}

/// Returns all objects but every second pod, and those pods. No namespace or node shows the gap.
fn halves() -> ((String, Vec<u8>), Vec<Value>) {
    let (mut most, mut pods) = (objects(|o| o["kind"] != "Pod"), Vec::new());
    for (n, pod) in objects(|o| o["kind"] == "Pod").into_iter().enumerate() {
        if n % 2 == 0 { &mut most } else { &mut pods }.push(pod);
    }
    (file("most.yaml", yaml(&list(&most))), pods)
}

#[test]
#[ignore = "needs optimisation"]
fn a_file_of_pods_that_cannot_be_read_makes_missing_pods_unknown() {
    let (most, pods) = halves();
    let whole = yaml(&list(&pods));
    let forbidden = "Error from server (Forbidden): pods is forbidden: User \"a\" cannot list resource \"pods\"\n";
    let status = json!({"apiVersion": "v1", "kind": "Status", "code": 403}).to_string();
    let bare = typed(&pods)[0]["items"].to_string();
    let packed = gzip(whole.as_bytes());
    for lost in [
        file("pods.yaml", ""),
        file("pods.yaml", "NAME   READY\nweb    1/1\n"),
        file("pods.json", "{}"),
        file("b/resources/pods/namespaces/ns1/p0-1.json", "{\"apiV"),
        file("pods/p0-1/p0-1.yaml", vec![0; 100]),
        file("rest.yaml", forbidden),
        file("rest.yaml", "Unable to connect to the server: EOF\n"),
        file("rest.json", status),
        file("rest.json", bare),
        file("rest.json", json!({"result": pods}).to_string()),
        file("rest.json", format!("All pods\n{}", list(&pods))),
        file("rest.txt", format!("All pods\n{:#}", list(&pods))),
        file("rest.yaml", b"\xff\xd8 encrypted"),
        file("rest.yaml", whole.replacen("spec:", "spec: [", 1)),
        file("rest.txt", &whole[..whole.len() / 2]),
        file("rest.yaml.gz", &packed[..packed.len() / 2]),
        file("rest.zst", b"\x28\xb5\x2f\xfd"),
        file("pods.txt.gz", &packed[..20]),
        file("pods.out", forbidden),
        file("rest.json", format!("me@host:~$ {}\n", list(&pods))),
        file(
            "rest.yaml",
            format!("{}{}", yaml(&list(&[])), SYNTAXES[3].1(&pods)),
        ),
        file(
            "rest.zip",
            [
                zip(&[file("a.yaml", whole.clone())]),
                zip(&[file("b", "b")]),
            ]
            .concat(),
        ),
        file("rest.yaml.zst", b"\x28\xb5\x2f\xfd"),
        file(
            "rest",
            &tar(&[file("a", "a"), file("b.yaml", whole.clone())])[..1024],
        ),
    ] {
        let name = lost.0.clone();
        let files = vec![most.clone(), lost];
        // The statement of the user does not outweigh the evidence.
        for (released, notes) in [
            in_folder(&files, &[]),
            in_archive(&files, &[CompleteKind::Pod]),
        ] {
            assert_eq!(released, BTreeSet::new(), "{name}: {notes}");
            let is_said = |note: &str| {
                note.contains(&name) && note.contains("Pod") && note.contains("may still exist")
            };
            assert!(notes.lines().any(is_said), "{name}: {notes}");
        }
        assert!(
            named(&files, &[])
                .ok()
                .is_none_or(|(released, _)| released.is_empty()),
            "{name}"
        );
    }
    for name in ["rest.yaml", "rest.txt", "rest.log", "rest"] {
        assert_eq!(
            in_folder(&vec![most.clone(), file(name, whole.clone())], &[]).0,
            leaks()
        );
    }
}

#[test]
fn no_cut_of_a_list_in_a_bundle_makes_an_address_in_use_leaked() {
    let (most, pods) = halves();
    for (syntax, text) in SYNTAXES
        .iter()
        .filter(|(name, _)| name.contains("list") || *name == "kyaml")
    {
        let text = text(&pods);
        for end in (1..4).map(|n| n * text.len() / 4) {
            let files = vec![most.clone(), file("rest.json", &text[..end])];
            let (released, notes) = in_folder(&files, &[]);
            assert_eq!(released, BTreeSet::new(), "{syntax}, {end}: {notes}");
            assert!(notes.contains("rest.json:"), "{syntax}, {end}: {notes}");
            assert!(named(&files, &[]).is_err(), "{syntax}, {end}");
        }
    }
}

#[test]
fn a_damaged_file_of_another_kind_is_only_noted() {
    let event = json!({"apiVersion": "v1", "kind": "Event", "metadata": {"name": "e"}});
    let events = list(&[event.clone(), event]).to_string();
    let mut files = diags();
    files.push(file("events.json", &events[..events.len() / 3 * 2]));
    files.push(file(
        "secrets.yaml",
        "Error from server (Forbidden): cannot list resource \"secrets\"\n",
    ));
    for (n, error) in [
        "(NotFound): configmaps \"calico-config\" not found",
        "(NotFound): Unable to list \"projectcalico.org/v3, Resource=tiers\": the server could not",
        "(MethodNotAllowed): the server does not allow this method on the requested resource",
    ]
    .iter()
    .enumerate()
    {
        files.push(file(
            &format!("x{n}.yaml"),
            format!("Error from server {error}\n"),
        ));
    }
    let (released, notes) = in_archive(&files, &[]);
    assert_eq!(released, leaks(), "{notes}");
    for place in [
        "bundle.tar.gz/events.json:1: EOF",
        "bundle.tar.gz/secrets.yaml:1: Error from",
    ] {
        assert!(notes.contains(place), "{notes}");
    }
}

#[test]
fn named_files_without_objects_are_skipped_unless_there_is_nothing_else() {
    let files = diags();
    let (released, notes) = named(
        &files
            .iter()
            .filter(|(name, _)| name.starts_with("cluster"))
            .cloned()
            .collect(),
        &[],
    )
    .expect("loads");
    assert_eq!(released, leaks(), "{notes}");
    let error = named(&files[..1].into(), &[]).expect_err("refused");
    assert!(
        error.contains("gateways.yaml:1: error: the server"),
        "{error}"
    );
}

#[test]
fn a_damaged_archive_that_the_user_names_is_refused() {
    let files = diags();
    let (plain, zipped) = (tar(&files), zip(&files));
    let packed = gzip(&plain);
    let mut changed = packed.clone();
    changed[packed.len() - 6] ^= 1;
    for (bytes, why) in [
        (plain[..plain.len() - 1024].to_vec(), "its end is missing"),
        (plain[..600].into(), "tar archive is damaged or truncated"),
        ([&plain[..], &plain[..]].concat(), "more data follows"),
        (
            packed[..packed.len() / 2].into(),
            "gzip file is damaged or truncated",
        ),
        (changed, "checksum"),
        (
            zipped[..zipped.len() - 30].into(),
            "zip archive is damaged or truncated",
        ),
        (b"\xfd7zXZ\0".into(), "compressed with xz"),
        (
            (0..7).fold(b"a".to_vec(), |inner, _| gzip(&inner)),
            "packings are inside each other",
        ),
    ] {
        let error = named(&vec![file("bundle", bytes)], &[]).expect_err(why);
        assert!(error.contains("bundle: ") && error.contains(why), "{error}");
    }
    let padded = [packed, vec![0; 2000]].concat();
    assert_eq!(
        named(&vec![file("bundle", padded)], &[]).expect("loads").0,
        leaks()
    );
}

#[test]
fn a_zip_archive_inside_another_packing_has_a_limit() {
    let mut inner = vec![0; (64 << 20) + 1];
    inner[..4].copy_from_slice(b"PK\x03\x04");
    let (released, notes) = named(
        &vec![halves().0, file("b.tar", tar(&[file("a.zip", inner)]))],
        &[],
    )
    .expect("loads");
    assert!(
        released.is_empty() && notes.contains("a limit of 64 MiB"),
        "{notes}"
    );
}

/// As `jq -s` or `yq` make it of several outputs of kubectl. The inner list exceeds the limit for
/// one object.
#[test]
#[ignore = "needs optimisation"]
fn a_list_of_long_lists_is_split() {
    let (mut all, filler) = (cluster(1), "x".repeat(400_000));
    for pod in all.iter_mut().filter(|o| o["kind"] == "Pod") {
        pod["metadata"]["annotations"] = json!({"note": filler});
    }
    let lists = [list(&all), list(&[])];
    for text in [list(&lists).to_string(), yaml(&list(&lists))] {
        let folder = tempfile::tempdir().expect("a folder");
        let paths = write(folder.path(), &[file("all", text)]);
        let dump = load_facts(&paths, &[], &mut |_| {}, &mut |_| {}).expect("loads");
        assert_eq!((dump.counts["Pod"], dump.gaps()), (45, vec![]));
    }
}

#[test]
fn a_file_that_changes_between_two_readings_is_an_error() {
    for (_, pack) in PACKINGS {
        let folder = tempfile::tempdir().expect("a folder");
        let path = write(folder.path(), &pack(vec![calico()])).remove(0);
        let dump =
            load_facts(&[folder.path().into()], &[], &mut |_| {}, &mut |_| {}).expect("loads");
        let key = ["10.0.0.0/26".parse().expect("a CIDR")].into();
        let (rows, mut found) = (dump.rows(), 0);
        rows.some::<ipam::model::BlockKind>(&key, &mut |_| found += 1)
            .expect("readable");
        std::fs::write(path, "[]").expect("written");
        let error = rows
            .some::<ipam::model::BlockKind>(&key, &mut |_| found += 1)
            .expect_err("changed");
        assert!(
            found == 1 && error.to_string().contains("has changed"),
            "{error}"
        );
    }
}
