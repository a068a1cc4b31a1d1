//! Runs the first commands of the README as they are written, with Rust alone.
//!
//! A script takes the place of `cargo`, and starts the operator that was built for the tests.
//! The tests of `ipamctl` run `doctor`, and `commands.rs` those that need a cluster.

use std::path::Path;
use std::process::Command;

use ipam_operator::config::OperatorConfig;
use tempfile::TempDir;

use super::{Running, get, repo};

mod test_command;

const CARGO: &str = concat!(
    "case \"$*\" in\n",
    "  'run --bin ",
    env!("CARGO_PKG_NAME"),
    " -- '*) exec '",
    env!("CARGO_BIN_EXE_ipam-operator"),
    "' \"${@:5}\" ;;\n",
    "  *) echo \"unexpected: cargo $*\" >&2; exit 1 ;;\n",
    "esac",
);

fn readme() -> String {
    std::fs::read_to_string(repo("README.md")).expect("found")
}

/// Returns the contents of the README's code blocks in a language.
fn blocks(language: &str) -> Vec<String> {
    let text = readme();
    let fence = format!("\n```{language}\n");
    let starts = text.split(&fence).skip(1);
    let blocks = starts.filter_map(|rest| rest.split_once("```"));
    blocks.map(|(block, _)| block.to_owned()).collect()
}

/// Returns a command of the README by its position.
fn command(position: usize) -> String {
    let all = blocks("sh").concat();
    all.lines().nth(position).expect("a command").to_owned()
}

fn write_script(path: &Path, body: &str) {
    std::fs::create_dir_all(path.parent().expect("a folder")).expect("made");
    // If this process opened the file, the child of another test could inherit it, and keep it busy.
    let write = r#"printf '#!/usr/bin/env bash\n%s\n' "$0" > "$1" && chmod +x "$1""#;
    output(Command::new("sh").args(["-c", write, body]).arg(path));
}

/// A shell in the clone, with the stand-in for `cargo`.
struct Shell(TempDir);

impl Shell {
    fn new() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        write_script(&folder.path().join("cargo"), CARGO);
        Self(folder)
    }

    fn command(&self, line: &str) -> Command {
        let path = std::env::var("PATH").unwrap_or_default();
        let mut command = Command::new("bash");
        command
            .args(["-c", &format!("exec {line}")])
            .current_dir(repo("."))
            .env("PATH", format!("{}:{path}", self.0.path().display()))
            .env("KUBECONFIG", "/no/such/file")
            .env_remove("TEST_BUILD")
            .env_remove("BLESS");
        command
    }
}

fn output(command: &mut Command) -> String {
    let output = command.output().expect("bash runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn the_first_command_reclaims_leaks_and_ends_with_the_summary_that_is_shown() {
    let text = output(&mut Shell::new().command(&command(0)));
    assert!(text.contains("  released 10.48.46.137 "), "{text}");
    // The tunnel address of a node that exists.
    assert!(!text.contains("10.48.46.135"), "{text}");
    let shown = blocks("text").into_iter().next().expect("a summary");
    assert!(shown.starts_with("Summary:\n"), "{shown}");
    assert!(text.ends_with(&shown), "{text}");
}

#[test]
fn the_last_command_serves_the_page_and_the_metrics() {
    let defaults = OperatorConfig::default();
    for url in [
        format!("<http://{}>", defaults.admin_listen),
        format!("<http://{}/metrics>", defaults.listen),
    ] {
        assert!(readme().contains(&url), "the README lacks {url}");
    }
    // A program of the developer may be using the default ports.
    let shell = Shell::new();
    let line = blocks("sh").pop().expect("a command");
    let mut command = shell.command(&line);
    command.env("IPAM_OPERATOR_LISTEN", "127.0.0.1:0");
    command.env("IPAM_OPERATOR_ADMIN_LISTEN", "127.0.0.1:0");
    let mut running = Running::start(&mut command);
    let metrics = running.address();
    let admin = running.address();
    running.wait_for("10.48.25.128");
    // The main loop renders the page after it has published the metrics of its pass.
    let (_, page) = get(&admin, "/").expect("answers");
    assert!(page.contains("default-v4"), "{page}");
    let (_, metrics) = get(&metrics, "/metrics").expect("answers");
    assert!(metrics.contains("\nipam_ippool_size{"), "{metrics}");
    running.stop("-INT");
}

#[test]
fn a_workflow_runs_the_commands_of_both_programs_on_macos() {
    let workflow = std::fs::read_to_string(repo(".github/workflows/checks.yml")).expect("found");
    let (_, job) = workflow.split_once("runs-on: macos").expect("a job");
    for line in [command(0), command(2)] {
        assert!(job.contains(&line), "the job lacks {line}");
    }
}

#[test]
fn the_nightly_workflow_runs_the_first_two_commands() {
    let workflow = std::fs::read_to_string(repo(".github/workflows/nightly.yml")).expect("found");
    let steps = format!("- run: {}\n      - run: {}\n", command(0), command(1));
    assert!(workflow.contains(&steps), "the workflow lacks {steps}");
}

/// The container lacks these packages, and `tests/run long` does not install them.
#[test]
fn the_long_jobs_of_the_nightly_workflow_get_a_browser_and_jq() {
    let read = |path| std::fs::read_to_string(repo(path)).expect("found");
    let workflow = read(".github/workflows/nightly.yml");
    let (_, job) = workflow.split_once("\n  long:\n").expect("a job");
    let (setup, _) = job.split_once("run: tests/run long").expect("a step");
    assert!(setup.contains("uses: ./.github/actions/tools\n"), "{setup}");

    let action = read(".github/actions/tools/action.yml");
    let installed: Vec<&str> = action
        .lines()
        .filter_map(|line| line.trim_start().strip_prefix("apt-get install "))
        .flat_map(str::split_whitespace)
        .collect();
    for package in ["chromium", "fonts-dejavu-core", "jq"] {
        assert!(installed.contains(&package), "the action lacks {package}");
    }
}
