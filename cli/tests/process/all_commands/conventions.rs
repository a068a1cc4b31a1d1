//! What users expect of every command: errors, pipes, colours, formats.

use std::fs::{File, OpenOptions};
use std::io::{Read as _, Write as _};
use std::process::Stdio;

use serde_json::{Value, json};

use crate::support::shell::{
    GROUPS, NOW, dump, example, folder, golden, ipamctl, name, repo, result, run, session,
    without_files,
};

#[test]
fn invalid_calls_fail_with_one_reason() {
    let empty = dump(&[json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}})]);
    let nothing = format!("check --from {}", name(&empty));
    let commands = [
        "show",
        "release 10.0.0.1",
        "show --ip 10.240.0.300",
        "explain 10.0.0.300 --from examples/leaky-cluster.yaml",
        "release 10.240.0.300",
        "release",
        "check --from /no/such/file",
        &nothing,
        "check --complete Pod",
        "check -o report.json",
        "configure",
        "configure --strictaffinity maybe",
        "configure --max-blocks-per-host x",
        "configure --max-blocks-per-host -1",
        "configure --kubevirt-ip-persistence maybe",
        "configure --ip-cooldown-seconds -5",
        "configure --ip-cooldown-seconds 1201",
        "split pool 3",
        "split pool 0",
        "split pool 1",
        "split pool -2",
        "split pool many",
        "split 4",
        "split pool 4 --name other",
        "show -n shop --from examples/leaky-cluster.yaml",
        "show --kubeconfig /no/such/file",
        "diff examples/leaky-cluster.yaml",
        "check --node node-x --from examples/leaky-cluster.yaml",
        "check --pool default --from examples/leaky-cluster.yaml",
        "explain fd00::x --from examples/leaky-cluster.yaml",
        "explain 10.48.7.0/26 --from examples/leaky-cluster.yaml",
        "explain ippool/default-v4 --from examples/leaky-cluster.yaml",
    ];
    let text = session(&commands, &[], None);
    assert_eq!(
        text.matches("[exit status 1]").count(),
        commands.len(),
        "2 would mean that problems were found: {text}"
    );
    golden("errors.txt", text.replace(name(&empty), "nodes.json"));
}

#[test]
fn an_unusable_cluster_is_named_once() {
    let shown = |variable: &str, args: &[&str]| {
        let done = ipamctl(args).env("KUBECONFIG", variable).output();
        result(&done.expect("runs"))
    };
    let (_, err, code) = shown("/no/such/file", &["show"]);
    let expected = "ipamctl: failed to connect to the API server: the variable KUBECONFIG names \
                    /no/such/file, which does not exist\n";
    assert_eq!((err.as_str(), code), (expected, Some(1)));

    let file = tempfile::NamedTempFile::new().expect("a file");
    let config = json!({
        "clusters": [{"name": "c", "cluster": {"server": "https://127.0.0.1:1"}}],
        "users": [{"name": "u", "user": {"token": "x"}}],
        "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
        "current-context": "x",
    });
    std::fs::write(file.path(), config.to_string()).expect("written");
    let (_, err, code) = shown(name(&file), &["show"]);
    let expected = "ipamctl: API server https://127.0.0.1:1/: the connection is refused\n";
    assert_eq!((err.as_str(), code), (expected, Some(1)));
    // The version of the program itself is known nevertheless.
    let (out, err, code) = shown(name(&file), &["version"]);
    assert_eq!((err.as_str(), code), ("", Some(0)));
    assert!(
        out.contains("ipamctl") && out.contains("unknown: "),
        "{out}"
    );
}

#[test]
fn an_address_may_follow_the_option_from() {
    let (out, err, code) = run(&["explain", "--from", GROUPS[0], "10.48.7.10"]);
    assert!(code == Some(0) && out.contains("10.48.7.10"), "{err}");
}

#[test]
fn watched_commands_show_the_new_result_when_the_objects_change() {
    let mut items = example();
    items.retain(|object| object["metadata"]["name"] != "10-48-7-0-26");
    for command in [&["show"][..], &["check"], &["top", "pools"]] {
        let (_dir, folder) = folder();
        let file = folder.join("dump");
        std::fs::copy(repo(GROUPS[0]), &file).expect("copied");
        let from = ["--from", file.to_str().expect("text"), "--now", NOW];
        let result = || run(&[command, &from].concat()).0;
        let before = result();
        let mut child = ipamctl(&[command, &from, &["--watch=1s"]].concat())
            .stdout(Stdio::piped())
            .spawn()
            .expect("runs");
        let mut output = child.stdout.take().expect("piped");
        let mut shown = |expected: &str| {
            let mut text = vec![0; expected.len()];
            output.read_exact(&mut text).expect("a result");
            assert_eq!(String::from_utf8_lossy(&text), expected);
        };
        shown(&before);
        std::fs::rename(dump(&items).path(), &file).expect("replaced");
        let after = result();
        assert_ne!(after, before);
        shown(&after);
        child.kill().expect("killed");
        child.wait().expect("ends");
    }
}

#[test]
fn standard_input_is_read() {
    let mut child = ipamctl(&["check", "--from", "-", "--now", NOW])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("runs");
    let text = std::fs::read(repo(GROUPS[0])).expect("readable");
    let mut input = child.stdin.take().expect("piped");
    input.write_all(&text).expect("written");
    drop(input);
    let (out, _, code) = result(&child.wait_with_output().expect("ends"));
    let file = run(&["check", "--from", GROUPS[0], "--now", NOW]).0;
    assert_eq!((code, without_files(&out)), (Some(2), without_files(&file)));
}

#[test]
fn a_closed_pipe_ends_quietly_and_a_full_disk_is_an_error() {
    let args = ["check", "--show-all-ips", "-o", "json", "--from", GROUPS[0]];
    let mut child = ipamctl(&args)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("runs");
    // The reader takes one byte and leaves. The output is larger than the buffer of a pipe.
    let mut reader = child.stdout.take().expect("piped");
    reader.read_exact(&mut [0]).expect("output");
    drop(reader);
    let (_, err, code) = result(&child.wait_with_output().expect("ends"));
    assert_eq!((err.as_str(), code), ("", Some(2)));

    let full = OpenOptions::new()
        .write(true)
        .open("/dev/full")
        .expect("a device");
    let done = ipamctl(&args).stdout(full).output().expect("runs");
    let (_, err, code) = result(&done);
    assert_eq!(code, Some(1));
    assert!(
        err.contains("failed to write the output: No space left"),
        "{err}"
    );
}

#[test]
fn colours_are_for_terminals_only() {
    let coloured = |variables: &[(&str, &str)]| {
        let mut command = ipamctl(&["check", "--from", GROUPS[0]]);
        let done = command.envs(variables.iter().copied()).output();
        result(&done.expect("runs")).0.contains('\x1b')
    };
    assert!(!coloured(&[]), "not a terminal");
    assert!(coloured(&[("CLICOLOR_FORCE", "1")]));
    assert!(!coloured(&[("CLICOLOR_FORCE", "1"), ("NO_COLOR", "1")]));
}

#[test]
fn kubectl_plugin_names_itself_as_kubectl_does() {
    let (_dir, path) = folder();
    let plugin = path.join("kubectl-ipam");
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_ipamctl"), &plugin).expect("linked");
    for command in ["show", "split"] {
        let done = std::process::Command::new(&plugin)
            .args([command, "--help"])
            .output();
        let (out, _, code) = result(&done.expect("runs"));
        let usage = format!("Usage: kubectl ipam {command}");
        assert!(code == Some(0) && out.contains(&usage), "{out}");
    }
}

#[test]
fn completions_and_manual_pages_are_generated() {
    for shell in ["bash", "zsh", "fish", "powershell"] {
        let (out, _, code) = run(&["completion", shell]);
        assert!(code == Some(0) && out.contains("explain"), "{shell}");
    }
    let (_dir, path) = folder();
    assert_eq!(run(&["man", path.to_str().expect("text")]).2, Some(0));
    let page = std::fs::read_to_string(path.join("ipamctl-release.1")).expect("a page");
    assert!(page.contains("leaked"), "{page}");
}

#[test]
fn reports_have_the_format_of_calicoctl() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let args = [
        "check",
        "--from",
        GROUPS[0],
        "--now",
        NOW,
        "--report",
        name(&file),
    ];
    assert_eq!(run(&args).2, Some(2));
    let report: Value =
        serde_json::from_reader(File::open(file.path()).expect("written")).expect("JSON");
    let mut selected = report.clone();
    let allocations = selected["allocations"].as_object_mut().expect("an object");
    assert_eq!(allocations.len(), 114);
    // In use, leaked, leaked but held, cooling, tunnel, uncertain, borrowed.
    let shown = [
        "10.48.7.0",
        "10.48.7.10",
        "fd00:10:48::e89",
        "10.48.7.16",
        "10.48.7.7",
        "10.50.0.8",
        "10.48.46.144",
    ];
    allocations.retain(|ip, _| shown.contains(&ip.as_str()));
    golden("report.json", format!("{selected:#}\n"));
    // No address that must be kept looks releasable to another program.
    let leaked = report["allocations"]
        .as_object()
        .expect("an object")
        .values();
    let leaked = leaked.filter(|a| a[0]["inUse"] == false && a[0]["coolingDown"].is_null());
    assert_eq!(leaked.count(), 27);
}
