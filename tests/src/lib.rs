//! Test harness of the project; not part of any release.
//!
//! [`script`] runs the text cases below `tests/cases`: each describes a cluster, actions and
//! expected results.

pub mod browser;
pub mod calico;
pub mod cluster;
pub mod contract;
pub mod control_plane;
pub mod crash;
pub mod dumps;
pub mod forms;
pub mod fuzz;
pub mod generated;
pub mod golden;
pub mod hammer;
pub mod large;
pub mod proxy;
pub mod script;
pub mod terminal;
pub mod tools;

use std::path::{Path, PathBuf};

pub use ipam_lab::{self as lab, data, faulty, say, speed};

/// Returns the path of a file of the repository.
pub fn repo(path: &str) -> PathBuf {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.parent().expect("a parent").join(path)
}

/// Returns the program to run for one that Cargo has `built` for the tests: that one, or the one of
/// its name in the folder `IPAM_PROGRAMS`, which is absolute or relative to the repository.
///
/// # Panics
/// The folder lacks the program.
pub fn program(built: &str) -> PathBuf {
    let Some(folder) = std::env::var_os("IPAM_PROGRAMS") else {
        return built.into();
    };
    let name = Path::new(built).file_name().expect("a file");
    let other = repo("").join(folder).join(name);
    assert!(
        other.is_file(),
        "there is no {}: IPAM_PROGRAMS must name a folder with ipamctl and ipam-operator",
        other.display()
    );
    other
}

/// Returns whether a file of the repository contains only tests or tools for tests.
pub fn is_test(file: &Path) -> bool {
    let path = file.strip_prefix(repo("")).unwrap_or(file);
    path.iter()
        .any(|part| part == "tests" || part == "tests.rs")
}

/// Returns the files below a folder of the repository that have one of these extensions, sorted by
/// path, with their texts.
///
/// # Panics
/// A file or folder cannot be read, or there is no such file.
pub fn files(below: &str, extensions: &[&str]) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    let mut open = vec![repo(below)];
    while let Some(dir) = open.pop() {
        for entry in std::fs::read_dir(&dir)
            .expect("readable")
            .map(|e| e.expect("readable").path())
        {
            if entry.is_dir() {
                open.push(entry);
            } else if entry
                .extension()
                .is_some_and(|e| extensions.iter().any(|x| e == *x))
            {
                let text = std::fs::read_to_string(&entry).expect("text");
                found.push((entry, text));
            }
        }
    }
    assert!(
        !found.is_empty(),
        "{below} has no files of type {extensions:?}"
    );
    found.sort();
    found
}
