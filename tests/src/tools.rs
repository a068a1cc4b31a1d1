//! The programs that tests/tools/install provides.
//!
//! `cargo test` needs none of them, because each test that uses one has the attribute
//! `#[ignore = "needs tests/tools"]`. `tests/tools/nextest` runs these tests, too, and so does
//! `cargo test --workspace NAME -- --include-ignored`.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;

use crate::repo;

/// Folder of the programs. The first use builds them, which takes minutes.
static PROGRAMS: LazyLock<PathBuf> = LazyLock::new(|| {
    let done = Command::new(repo("tests/tools/install"))
        .stderr(Stdio::inherit())
        .output()
        .expect("tests/tools/install runs");
    assert!(done.status.success(), "tests/tools/install failed");
    PathBuf::from(String::from_utf8_lossy(&done.stdout).trim())
});

/// Returns the path of a program of tests/tools.
///
/// # Panics
/// As [`require_ignored`], or the programs cannot be installed.
pub fn tool(name: &str) -> PathBuf {
    require_ignored();
    PROGRAMS.join(name)
}

/// Keeps the calling test out of a plain `cargo test`.
///
/// # Panics
/// This process is a test binary that was not asked for ignored tests. cargo-nextest asks for them
/// test by test, so `tests/run` notices a missing attribute, too.
pub fn require_ignored() {
    let program = std::env::current_exe().expect("the path of this program");
    let asked = std::env::args_os().any(|arg| arg == "--ignored" || arg == "--include-ignored");
    assert!(
        asked || !is_test_program(&program),
        "this test needs more than Rust: give it the attribute #[ignore = \"needs tests/tools\"]"
    );
}

/// Returns whether a program is a test. Cargo leaves tests in the directory `deps`, or from version
/// 1.100 in `out`, and links other programs into the directory of the profile.
fn is_test_program(program: &Path) -> bool {
    program
        .parent()
        .is_some_and(|dir| dir.ends_with("deps") || dir.ends_with("out"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_is_recognised_wherever_this_cargo_has_put_it() {
        let program = std::env::current_exe().expect("the path of this program");
        assert!(is_test_program(&program), "{}", program.display());
    }

    #[test]
    fn tests_of_both_layouts_are_told_from_other_programs() {
        for (path, is_test) in [
            ("target/debug/deps/memory-01", true),
            ("target/debug/build/ipam-tests/01/out/memory-01", true),
            ("target/debug/bench-api", false),
        ] {
            assert_eq!(is_test_program(Path::new(path)), is_test, "{path}");
        }
    }
}
