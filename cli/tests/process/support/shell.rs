//! Runs the built program, and records what it prints.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use ipam_tests::crash::assert_no_crash;
use ipam_tests::program;

use crate::support::lab::Lab;

pub use ipam_tests::repo;

/// Time as of which the example is judged.
pub const NOW: &str = "2026-11-29T20:35:20Z";
/// Time as of which utilization is shown: the ages of blocks are then equal in all examples.
pub const LATER: &str = "2026-12-02T00:00:00Z";
/// The example in both API groups.
pub const GROUPS: [&str; 2] = [
    "examples/leaky-cluster.yaml",
    "examples/leaky-cluster.v3.yaml",
];

/// Returns a call of the program, without the configuration of the user.
pub fn ipamctl(args: &[&str]) -> Command {
    let mut command = Command::new(program(env!("CARGO_BIN_EXE_ipamctl")));
    command.args(args).current_dir(repo("."));
    for name in [
        "KUBECONFIG",
        "KUBERC",
        "KUBECTL_KUBERC",
        "KUBERNETES_SERVICE_HOST",
        "COLUMNS",
        "IPAM_OPERATOR_COMPATIBILITY",
        "NO_COLOR",
    ] {
        command.env_remove(name);
    }
    command.env("HOME", "/nonexistent").env("USER", "alice");
    command
}

/// Returns standard output, standard error and the exit status. Leaves out the note that names the
/// cluster, whose port differs in each run. Fails the test if the program has crashed.
pub fn result(output: &Output) -> (String, String, Option<i32>) {
    assert_no_crash(output);
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("text");
    let errors = text(&output.stderr);
    let lines = errors.split_inclusive('\n');
    let lines = lines.filter(|line| !line.starts_with("note: the cluster is https://127.0.0.1:"));
    (text(&output.stdout), lines.collect(), output.status.code())
}

pub fn run(args: &[&str]) -> (String, String, Option<i32>) {
    result(&ipamctl(args).output().expect("runs"))
}

/// Runs commands with additional arguments, and returns what a user would see. The commands are
/// written as on a command line.
pub fn session(commands: &[&str], further: &[&str], columns: Option<&str>) -> String {
    let mut out = String::new();
    for line in commands {
        let mut args: Vec<&str> = line.split_whitespace().collect();
        args.extend(further);
        let mut command = ipamctl(&args);
        command.envs(columns.map(|width| ("COLUMNS", width)));
        let (stdout, stderr, code) = result(&command.output().expect("runs"));
        out += &format!("$ ipamctl {line}\n{}", with_fixed_revision(&stdout));
        out.extend(stderr.lines().map(|line| format!("[stderr] {line}\n")));
        out += &format!("[exit status {}]\n\n", code.expect("not killed"));
    }
    // The name of a temporary dump differs in each run.
    match further.iter().skip_while(|word| **word != "--from").nth(1) {
        Some(file) if file.contains("/.tmp") => out.replace(file, "DUMP"),
        _ => out,
    }
}

/// Returns a text without the files that its suggested commands name.
pub fn without_files(text: &str) -> String {
    let mut parts = text.split(" --from=");
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        out += &part[part.find(['`', '\n']).unwrap_or(part.len())..];
    }
    out
}

/// Compares a text with the stored one.
pub fn golden(name: &str, text: String) {
    goldens([(name.to_owned(), text)]);
}

/// Compares texts with the stored ones.
pub fn goldens(files: impl IntoIterator<Item = (String, String)>) {
    let files = files.into_iter();
    let paths = files.map(|(name, text)| (format!("cli/tests/golden/{name}"), text));
    ipam_tests::golden::golden(paths);
}

/// Writes a dump with these objects.
pub fn dump(items: &[serde_json::Value]) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let list = serde_json::json!({ "apiVersion": "v1", "kind": "List", "items": items });
    std::fs::write(file.path(), list.to_string()).expect("written");
    file
}

/// Returns the objects of the example.
pub fn example() -> Vec<serde_json::Value> {
    let text = std::fs::read_to_string(repo(GROUPS[0])).expect("readable");
    let list: serde_json::Value = yaml_serde::from_str(&text).expect("YAML");
    list["items"].as_array().expect("a list").clone()
}

/// Returns the path of a temporary file as text.
pub fn name(file: &tempfile::NamedTempFile) -> &str {
    file.path().to_str().expect("text")
}

/// Returns a new folder.
pub fn folder() -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().expect("a folder");
    let path = dir.path().to_owned();
    (dir, path)
}

/// Runs `adopt` on a terminal, answers its question, and returns the screen.
pub fn answered(lab: &Lab, answer: &str) -> String {
    let script = r#"echo "$1" | script -qec '"$IPAMCTL" adopt' /dev/null"#;
    let mut shell = std::process::Command::new("sh");
    shell
        .args(["-c", script, "sh", answer])
        .env("IPAMCTL", env!("CARGO_BIN_EXE_ipamctl"))
        .env("KUBECONFIG", &lab.kubeconfig);
    result(&shell.output().expect("runs")).0
}

/// Runs a script in a folder. `$0` is the program.
pub fn shell(folder: &Path, script: &str) -> (String, String, Option<i32>) {
    let mut command = Command::new("bash");
    command.args(["-c", script, env!("CARGO_BIN_EXE_ipamctl")]);
    result(&command.current_dir(folder).output().expect("runs"))
}

pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Returns version and revision as `--version` shows them.
pub fn shown() -> String {
    let (text, _, _) = run(&["--version"]);
    text.trim().trim_start_matches("ipamctl ").to_owned()
}

/// Replaces the revision of the program, which changes with every commit.
pub fn with_fixed_revision(text: &str) -> String {
    if text.contains(&format!("{VERSION} (")) {
        text.replace(&shown(), &format!("{VERSION} (COMMIT)"))
    } else {
        text.to_owned()
    }
}

pub fn words(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

pub const NOTE: &str = "note: only the related objects were read";

const OF_THE_PRESENT: &str = "this output shows the current state";

/// Removes the notes that only the read of a cluster prints from a session.
pub fn without_narrow_notes(session: &str) -> String {
    let lines = session
        .lines()
        .filter(|line| !line.contains(NOTE) && !line.contains(OF_THE_PRESENT));
    lines.map(|line| format!("{line}\n")).collect()
}
