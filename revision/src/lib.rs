//! Finds the commit from which a program is compiled.
//!
//! This is a macro and not a build script, because Cargo compiles the library of a package again
//! whenever its build script has run, and then all that depends on it. With a macro in `main.rs`, a
//! new commit compiles only that file. The macro also runs whenever a source of the program has
//! changed, so it notices uncommitted changes.

use std::path::{Path, PathBuf};
use std::process::Command;

use proc_macro::TokenStream;

/// The variable that states the revision where the sources have no repository, as in the image.
const VARIABLE: &str = "IPAM_REVISION";

/// Expands to the revision of the calling package, as an `Option<&'static str>`: the hash of the
/// commit, followed by `-dirty` if tracked files differ from it.
///
/// It comes from the variable `IPAM_REVISION`, else from the record that `cargo package` has left,
/// else from git. The result is `None` if none of them knows it.
#[proc_macro]
pub fn revision(_: TokenStream) -> TokenStream {
    let package = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    let mut watched = Vec::new();
    let revision = match stated_revision() {
        Some(revision) => Some(revision),
        None if package.join("Cargo.toml.orig").exists() => packaged_revision(&package),
        None if is_in_own_repository(&package) => {
            watched = files_of_head(&package);
            checked_out_revision(&package)
        }
        None => None,
    };
    // Cargo compiles the caller again if a variable or file that the compiler has read changes.
    let mut code = format!("const _: Option<&str> = option_env!({VARIABLE:?});");
    for file in watched {
        code += &format!("const _: &[u8] = include_bytes!({file:?});");
    }
    format!("{{ {code} let revision: Option<&'static str> = {revision:?}; revision }}")
        .parse()
        .expect("the debug form of a string is a literal")
}

fn stated_revision() -> Option<String> {
    let revision = std::env::var(VARIABLE).ok()?;
    (!matches!(revision.as_str(), "" | "unknown")).then_some(revision)
}

fn packaged_revision(package: &Path) -> Option<String> {
    let record = std::fs::read_to_string(package.join(".cargo_vcs_info.json")).ok()?;
    if !is_top_level_folder(json_value(&record, "path_in_vcs")?) {
        return None;
    }
    let is_dirty = json_value(&record, "dirty") == Some("true");
    Some(describe(json_value(&record, "sha1")?, is_dirty))
}

/// Returns the value of a key in the record of a package, which has one key on each line. A JSON
/// parser would have to be compiled a second time for this macro.
fn json_value<'a>(record: &'a str, key: &str) -> Option<&'a str> {
    let (_, rest) = record.split_once(&format!("\"{key}\":"))?;
    Some(rest.lines().next()?.trim_matches([' ', '"', ',']))
}

/// Returns whether a path in a repository is where this project has its programs. At any other
/// depth, the sources were copied into the repository of another project.
fn is_top_level_folder(path: &str) -> bool {
    Path::new(path).components().count() == 1
}

fn is_in_own_repository(package: &Path) -> bool {
    let tracked = git(package, &["ls-files", "--full-name", "Cargo.toml"]).unwrap_or_default();
    tracked
        .strip_suffix("/Cargo.toml")
        .is_some_and(is_top_level_folder)
}

fn checked_out_revision(package: &Path) -> Option<String> {
    let commit = git(package, &["rev-parse", "--verify", "HEAD"])?;
    let changes = git(package, &["status", "--porcelain", "--untracked-files=no"])?;
    Some(describe(&commit, !changes.is_empty()))
}

fn describe(commit: &str, is_dirty: bool) -> String {
    let suffix = if is_dirty { "-dirty" } else { "" };
    format!("{commit}{suffix}")
}

/// Returns files of the repository of which one changes when another commit is checked out or made.
fn files_of_head(package: &Path) -> Vec<String> {
    let existing = |name: &str| {
        let path = package.join(git(package, &["rev-parse", "--git-path", name])?);
        path.is_file().then_some(path.to_str()?.to_owned())
    };
    // A packed branch has no file until its next commit, which the log or else the index shows.
    let branch = git(package, &["rev-parse", "--symbolic-full-name", "HEAD"])
        .and_then(|branch| existing(&branch))
        .or_else(|| existing("logs/HEAD"))
        .or_else(|| existing("index"));
    existing("HEAD").into_iter().chain(branch).collect()
}

/// Returns the output of git; `None` if it is not installed or fails.
fn git(folder: &Path, arguments: &[&str]) -> Option<String> {
    let output = Command::new("git")
        .arg("--no-optional-locks")
        .args(arguments)
        .current_dir(folder)
        // In a hook of another repository, these name that repository.
        .env_remove("GIT_DIR")
        .env_remove("GIT_WORK_TREE")
        .env_remove("GIT_INDEX_FILE")
        .output()
        .ok()?;
    let text = String::from_utf8_lossy(&output.stdout);
    output.status.success().then(|| text.trim().to_owned())
}
