//! Runs the scripts of the tests in a copy in which stand-ins take the place of the tools.

use super::*;

const RUST: &str = concat!(env!("CARGO_PKG_RUST_VERSION"), ".0");

struct Checkout(Shell);

impl Checkout {
    fn with(files: &[&str]) -> Self {
        let shell = Shell::new();
        for file in [".ci/run", "tests/run", "Cargo.toml"].iter().chain(files) {
            let copy = shell.0.path().join(file);
            std::fs::create_dir_all(copy.parent().expect("a folder")).expect("made");
            std::os::unix::fs::symlink(repo(file), copy).expect("linked");
        }
        Self(shell)
    }

    fn script(&self, name: &str, body: &str) {
        let path = self.0.0.path().join(name);
        drop(std::fs::remove_file(&path));
        write_script(&path, body);
    }

    /// Returns whether a command succeeds, and all that it prints.
    fn run(&self, line: &str) -> (bool, String) {
        let folder = self.0.0.path();
        let mut command = self.0.command(&format!("{line} 2>&1"));
        command.current_dir(folder).env("IPAM_TOOLS", folder);
        let done = command.output().expect("bash runs");
        let text = String::from_utf8(done.stdout).expect("text");
        (done.status.success(), text)
    }
}

#[test]
fn ci_runs_the_test_command_and_then_the_rest_and_fails_with_either() {
    let checkout = Checkout::with(&[]);
    let calls = format!("{}tests/run rest\n", blocks("sh")[1]);
    for failing in ["none", "quick", "rest"] {
        let body = format!("echo \"$0 $*\"; [[ $1 != {failing} ]]");
        checkout.script("tests/run", &body);
        assert_eq!(checkout.run(".ci/run"), (failing == "none", calls.clone()));
    }
}

#[test]
fn the_quick_tests_are_optimised_only_together_with_the_rest() {
    let checkout = Checkout::with(&["tests/tools/test-build.sh"]);
    checkout.script("tests/tools/install", "pwd");
    checkout.script("cargo", "echo \"cargo $*\"; exit 1");
    for (line, is_optimised) in [
        ("tests/run quick", false),
        ("tests/run", true),
        (".ci/run", true),
    ] {
        let (_, text) = checkout.run(line);
        let build = text.lines().find(|line| line.starts_with("cargo test "));
        assert_eq!(
            build.map(|line| line.contains("optimised.toml")),
            Some(is_optimised),
            "{line}: {text}"
        );
    }
}

#[test]
fn lints_fail_the_run_only_with_the_rust_of_the_project_and_never_stop_the_tests() {
    let checkout = Checkout::with(&["tests/tools/test-build.sh"]);
    for tool in [
        "cargo-deny",
        "tests/tools/lint-scripts",
        "tests/tools/check-stages",
    ] {
        checkout.script(tool, "");
    }
    checkout.script("tests/tools/install", "pwd");
    checkout.script(
        "tests/tools/nextest",
        "echo \"ignored tests: $RUN_IGNORED\"",
    );
    checkout.script("cargo", "echo \"finding of $1\"; exit 1");
    for (version, passes) in [(RUST, false), ("1.999.0", true)] {
        checkout.script("rustc", &format!("echo rustc {version}"));
        let (passed, text) = checkout.run("tests/run rest");
        assert_eq!(passed, passes, "{text}");
        assert!(
            passes || text.ends_with("\nformatting\nlints\ndocumentation\n"),
            "{text}"
        );
        for line in ["of fmt", "of clippy", "of doc", "ignored tests: only"] {
            assert!(text.contains(line), "{line}: {text}");
        }
    }
}

#[test]
fn the_full_run_names_all_missing_prerequisites_before_it_compiles() {
    let checkout = Checkout::with(&[
        "tests/tools/install",
        "tests/tools/go.mod",
        "tests/tools/go.sum",
    ]);
    checkout.script("cargo", &format!("[[ $1 != clippy ]] && echo {RUST}"));
    checkout.script("go", "echo go version go1.19.8 linux/amd64");
    checkout.script("python3", "echo No module named pip >&2; exit 1");
    checkout.script("npm", "echo 10.9.0");
    let (passed, text) = checkout.run("tests/run");
    assert!(!passed && text.ends_with("tests/run quick\n"), "{text}");
    let (_, missing) = text.split_once("are missing:").expect("a list");
    for line in [
        "Go, version 1.",
        "found 1.19.8",
        "pip for",
        "Clippy: not found",
    ] {
        assert_eq!(missing.matches(line).count(), 1, "{line}: {text}");
    }
    assert!(!missing.contains("npm"), "{text}");
}
