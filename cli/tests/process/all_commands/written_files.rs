//! The files that commands write: reports of partial dumps, and unusual targets.

use std::collections::BTreeSet;
use std::fs;
use std::fs::{File, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;

use ipam_tests::crash::assert_no_crash;
use serde_json::Value;

use crate::support::shell::{GROUPS, NOW, dump, example, folder, ipamctl, name, repo, result, run};

fn text(path: &Path) -> &str {
    path.to_str().expect("text")
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).expect("readable")
}

fn check(from: &str, report: &str) -> Command {
    ipamctl(&["check", "--from", from, "--now", NOW, "--report", report])
}

/// Returns the report of the example, as it is written to an ordinary file.
fn report() -> String {
    let (_dir, folder) = folder();
    let path = folder.join("report");
    assert_no_crash(&check(GROUPS[0], text(&path)).output().expect("runs"));
    read(&path)
}

/// Returns the addresses and handles that a report of these objects calls unused, and the notes.
fn unused(items: &[Value], more: &[&str]) -> (BTreeSet<String>, String) {
    let ((_dir, folder), from) = (folder(), dump(items));
    let path = folder.join("report");
    let done = check(name(&from), text(&path)).args(more).output();
    let (_, notes, _) = result(&done.expect("runs"));
    let report: Value = serde_json::from_str(&read(&path)).expect("JSON");
    let addresses = report["allocations"].as_object().expect("a map").iter();
    let addresses =
        addresses.filter(|(_, a)| a[0]["inUse"] == false && a[0]["coolingDown"] != true);
    let handles = report["leakedHandles"].as_array().into_iter().flatten();
    let handles = handles.map(|handle| handle["ID"].as_str().expect("an id").to_owned());
    let unused = addresses.map(|(ip, _)| ip.clone()).chain(handles);
    (unused.collect(), notes)
}

#[test]
fn a_report_of_a_partial_dump_lists_no_address_as_unused() {
    let (whole, notes) = unused(&example(), &[]);
    assert!(whole.contains("10.48.7.10") && !whole.contains("10.48.7.0"));
    let only = "note: if the operator's configuration has opt-outs, specify it with --config. \
                Otherwise, the report lists the leaks that they protect as unused\n";
    let assumed = notes.strip_prefix(only).unwrap_or_default();
    assert!(
        assumed.starts_with("warning: the report treats 1 node missing from the dump as deleted"),
        "{notes}"
    );
    let is_handle = |name: &String| name.contains("k8s");
    let handles: BTreeSet<String> = whole.iter().filter(|n| is_handle(n)).cloned().collect();
    let without = |kind: &str, namespace: Option<&str>| {
        let mut items = example();
        items.retain(|o| o["kind"] != kind || o["metadata"]["namespace"].as_str() != namespace);
        items
    };
    for (kind, namespace) in [
        ("Pod", Some("shop")),
        ("Pod", Some("batch")),
        ("Namespace", None),
        ("Node", None),
        ("IPPool", None),
    ] {
        let (listed, notes) = unused(&without(kind, namespace), &[]);
        assert_eq!(listed, handles, "{kind}");
        let warning = format!(
            "every address as in use, because the dump may be missing objects of kind {kind}."
        );
        assert!(notes.contains(&warning), "{notes}");
    }
    let (listed, notes) = unused(&without("Pod", Some("batch")), &["--complete", "Pod"]);
    assert!(listed.is_superset(&whole) && !listed.contains("10.48.7.0"));
    assert_eq!(notes, only);
}

#[test]
fn a_report_keeps_the_handles_of_a_block_that_the_dump_lacks() {
    let (whole, _) = unused(&example(), &[]);
    let mut items = example();
    items.retain(|o| o["metadata"]["name"] != "10-48-7-0-26");
    let (listed, _) = unused(&items, &[]);
    assert_eq!(Vec::from_iter(listed.difference(&whole)), [""; 0]);
    assert!(listed.contains("k8s-pod-network.dead0000"));
}

#[test]
fn a_report_never_replaces_an_input() {
    let (_dir, folder) = folder();
    let [input, link, other] = ["dump", "link", "other"].map(|name| folder.join(name));
    fs::copy(repo(GROUPS[0]), &input).expect("copied");
    symlink("dump", &link).expect("linked");
    fs::hard_link(&input, &other).expect("linked");
    let from = text(&input);
    for (from, to) in [(from, &input), (from, &link), (from, &other), ("-", &input)] {
        let stdin = File::open(&input).expect("readable");
        let (_, err, code) = result(&check(from, text(to)).stdin(stdin).output().expect("runs"));
        assert!(
            code == Some(1) && err.contains("is also the input"),
            "{err}"
        );
        assert!(read(&input) == read(&repo(GROUPS[0])), "{}", to.display());
    }
}

#[test]
fn a_replaced_file_keeps_its_links_and_permissions() {
    let (_dir, folder) = folder();
    let [file, link, usual] = ["file", "link", "usual"].map(|name| folder.join(name));
    let mode = |path: &Path| path.metadata().expect("exists").permissions().mode() & 0o777;
    symlink("file", &link).expect("linked");
    assert_no_crash(&check(GROUPS[0], text(&link)).output().expect("runs"));
    fs::write(&usual, "").expect("written");
    assert_eq!(mode(&file), mode(&usual), "a new file follows the umask");

    fs::write(&file, "old").expect("written");
    fs::set_permissions(&file, Permissions::from_mode(0o640)).expect("changed");
    let reader = File::open(&file).expect("readable");
    assert_no_crash(&check(GROUPS[0], text(&link)).output().expect("runs"));
    assert!(link.is_symlink() && read(&file) == report());
    assert_eq!(mode(&file), 0o640);
    assert!(std::io::read_to_string(reader).expect("readable") == "old");
    assert_eq!(folder.read_dir().expect("readable").count(), 3);
}

/// Runs the program from a shell script, in which it is `"$@"`.
fn in_shell(script: &str, folder: &Path, args: &[&str]) -> (String, String, Option<i32>) {
    let mut shell = Command::new("sh");
    shell.args(["-c", script, "sh", env!("CARGO_BIN_EXE_ipamctl")]);
    result(&shell.args(args).current_dir(folder).output().expect("runs"))
}

#[test]
fn a_failed_write_keeps_the_old_file() {
    let from = repo(GROUPS[0]);
    for (file, args) in [
        (
            "old",
            &["check", "--from", text(&from), "--report", "old"][..],
        ),
        ("ipamctl.1", &["man", "."]),
        ("ipamctl-show.1", &["man", "."]),
    ] {
        let (_dir, folder) = folder();
        fs::write(folder.join(file), "old").expect("written");
        let (_, err, code) = in_shell("trap '' XFSZ; ulimit -f 1; \"$@\"", &folder, args);
        assert!(code == Some(1) && err.contains("File too large"), "{err}");
        assert_eq!(read(&folder.join(file)), "old");
        assert_eq!(folder.read_dir().expect("readable").count(), 1, "{file}");
    }
}

#[test]
fn pipes_and_descriptors_are_written_directly() {
    let from = repo(GROUPS[0]);
    let args = ["check", "--now", NOW, "--from", text(&from)];
    let (report, table) = (report(), run(&args).0);
    for (script, want) in [
        (
            "\"$@\" --report /dev/stdout | cat > out",
            format!("{report}{table}"),
        ),
        (
            "\"$@\" --report /dev/stdout > out",
            format!("{report}{table}"),
        ),
        (
            "echo old > out; \"$@\" --report /dev/stdout >> out",
            format!("old\n{report}{table}"),
        ),
        (
            "echo old > out; \"$@\" --report /dev/fd/3 3>> out",
            format!("old\n{report}"),
        ),
        (
            "mkfifo p; timeout 120 cat p > out & \"$@\" --report p; wait; test -p p || : > out",
            report.clone(),
        ),
    ] {
        let (_dir, folder) = folder();
        let (_, err, _) = in_shell(script, &folder, &args);
        assert!(read(&folder.join("out")) == want, "{script}: {err}");
    }
}
