//! Builds a small program with the macro in each way in which users build the real ones.

use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

const MAIN: &str = r#"
fn main() {
    println!("{}", ipam_revision::revision!().unwrap_or("none"));
}
"#;

/// Functions for the scripts. `show` builds and runs the program.
const PRELUDE: &str = r#"
commit() { git add . && git -c user.name=x -c user.email=x commit --quiet --allow-empty --message x; }
show() { cargo run --quiet --bin program; }
"#;

/// A folder with the sources of a workspace in `project`, and without a repository.
struct Sources(TempDir);

impl Sources {
    fn new() -> Self {
        let sources = Self(tempfile::tempdir().expect("a folder"));
        let package = |name: &str, rest: &str| {
            format!("[package]\nname = \"{name}\"\nversion = \"1.0.0\"\nedition = \"2024\"\n{rest}")
        };
        let workspace = "[workspace]\nresolver = \"3\"\nmembers = [\"program\"]\n";
        let uses = "[dependencies]\nipam-revision = { path = \"../revision\", version = \"1\" }\n";
        let is_macro = "[lib]\nproc-macro = true\n";
        sources.write("Cargo.toml", workspace);
        sources.write(".gitignore", "Cargo.lock\n");
        sources.write("program/Cargo.toml", &package("program", uses));
        sources.write("program/src/main.rs", MAIN);
        sources.write("program/src/lib.rs", "");
        sources.write("revision/Cargo.toml", &package("ipam-revision", is_macro));
        sources.write("revision/src/lib.rs", include_str!("../src/lib.rs"));
        sources
    }

    fn committed() -> Self {
        let sources = Self::new();
        sources.run("git init --quiet && commit");
        sources
    }

    fn project(&self) -> PathBuf {
        self.0.path().join("project")
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.project().join(path);
        std::fs::create_dir_all(path.parent().expect("a folder")).expect("made");
        std::fs::write(path, text).expect("written");
    }

    /// Runs a script in the project, and returns its output.
    fn run(&self, script: &str) -> String {
        let output = Command::new("bash")
            .args(["-euo", "pipefail", "-c", &format!("{PRELUDE}{script}")])
            .current_dir(self.project())
            .env("CARGO_HOME", self.0.path().join("cargo"))
            .env("CARGO_TARGET_DIR", self.0.path().join("target"))
            .env("CARGO_TERM_COLOR", "never")
            .env_remove("IPAM_REVISION")
            // Users build without the wrapper of our tests, which needs a shell on the path.
            .env_remove("RUSTC_WORKSPACE_WRAPPER")
            .output()
            .expect("bash runs");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{script}: {errors}");
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    fn head(&self) -> String {
        self.run("git rev-parse HEAD")
    }

    /// Packages the program, and returns what it prints if it is built from that package.
    fn revision_of_package(&self) -> String {
        self.run(
            r#"
            patch="patch.crates-io.ipam-revision.path='$PWD/revision'"
            cargo package --quiet --offline --no-verify --exclude-lockfile --allow-dirty -p program
            cd "$(mktemp -d -p ..)"
            tar -xzmf "$CARGO_TARGET_DIR/package/program-1.0.0.crate"
            cd program-1.0.0
            cargo run --quiet --offline --config "$patch""#,
        )
    }
}

#[test]
#[ignore = "needs git"]
fn a_new_commit_changes_the_revision_and_compiles_only_the_binary() {
    let sources = Sources::committed();
    assert_eq!(sources.run("show"), sources.head());
    let compiled = || {
        let log = sources.run("cargo build --verbose --bin program 2>&1");
        let files = log.split(' ').filter(|word| word.ends_with(".rs"));
        files.map(PathBuf::from).collect::<Vec<_>>()
    };
    for change in [
        "commit",
        "git pack-refs --all && show && commit",
        "git checkout --quiet HEAD~",
        "commit",
    ] {
        sources.run(change);
        assert_eq!(compiled(), [Path::new("program/src/main.rs")], "{change}");
        assert_eq!(sources.run("show"), sources.head(), "{change}");
        assert_eq!(compiled(), [] as [&Path; 0], "{change}");
    }
}

#[test]
#[ignore = "needs git"]
fn an_uncommitted_change_of_the_library_is_shown() {
    let sources = Sources::committed();
    sources.write("notes.txt", "untracked");
    assert_eq!(sources.run("show"), sources.head());
    sources.write("program/src/lib.rs", "// changed");
    assert_eq!(sources.run("show"), sources.head() + "-dirty");
    assert_eq!(sources.run("commit && show"), sources.head());
}

#[test]
#[ignore = "needs git"]
fn an_installation_from_git_has_the_revision() {
    let sources = Sources::committed();
    let script = r#"
        unset CARGO_TARGET_DIR
        cargo install --quiet --debug --git "file://$PWD" program
        "$CARGO_HOME/bin/program""#;
    assert_eq!(sources.run(script), sources.head());
    sources.run("commit");
    assert_eq!(sources.run(script), sources.head());
}

#[test]
#[ignore = "needs git"]
fn a_package_has_the_revision_from_which_it_was_made() {
    let sources = Sources::committed();
    assert_eq!(sources.revision_of_package(), sources.head());
    sources.write("program/src/lib.rs", "// changed");
    assert_eq!(sources.revision_of_package(), sources.head() + "-dirty");
}

#[test]
#[ignore = "needs git"]
fn without_a_repository_only_the_variable_states_a_revision() {
    let sources = Sources::new();
    assert_eq!(sources.run("show"), "none");
    assert_eq!(sources.run(r#"IPAM_REVISION='a"b' show"#), "a\"b");
    assert_eq!(sources.run("IPAM_REVISION=unknown show"), "none");
}

#[test]
#[ignore = "needs git"]
fn without_the_program_git_the_build_succeeds() {
    let sources = Sources::committed();
    let script = r#"
        mkdir ../bin
        for tool in cargo rustc cc ld; do
          ! found=$(command -v $tool) || ln -s "$found" ../bin
        done
        PATH=$PWD/../bin show"#;
    assert_eq!(sources.run(script), "none");
}

#[test]
#[ignore = "needs git"]
fn the_revision_of_an_enclosing_repository_is_not_taken() {
    let sources = Sources::new();
    sources.run("cd .. && git init --quiet && commit");
    assert_eq!(sources.run("show"), "none");
    assert_eq!(sources.revision_of_package(), "none");
}
