//! The records of the releases are unchanged, and cover the names that no example produces.

use std::collections::BTreeSet;
use std::fs::{read, read_dir, read_to_string};
use std::path::PathBuf;
use std::process::Command;

use ipam::ErrorClass;
use ipam::audit::AnyFindingKind;
use ipam_accounting::Verdict;
use ipam_client::direct_reads::CONTRADICTED;
use ipam_client::traffic::Relist;
use ipam_diagnosis::ProblemKind;
use ipam_inspect::adoption::Unadoptable;
use ipam_tests::repo;
use sha2::{Digest as _, Sha256};

/// The reasons for which an address is not adopted.
const NOT_ADOPTED: [Unadoptable; 12] = [
    Unadoptable::Held,
    Unadoptable::ReportedTwice,
    Unadoptable::NoIpam,
    Unadoptable::ForeignNode,
    Unadoptable::OtherPlugin,
    Unadoptable::VirtualMachine,
    Unadoptable::StaleAnnotation,
    Unadoptable::StaleStatus,
    Unadoptable::NotInStatus,
    Unadoptable::NotRunning,
    Unadoptable::FixedAddress,
    Unadoptable::TunnelHandleTaken,
];

/// Returns every file of every release.
fn recorded() -> Vec<PathBuf> {
    let list = |folder| {
        read_dir(folder)
            .expect("a folder")
            .map(|e| e.expect("readable").path())
    };
    list(repo("tests/compat/releases")).flat_map(list).collect()
}

/// A rename in the whole repository would otherwise rename what the compatibility test expects, too.
#[test]
fn recorded_releases_are_unchanged() {
    let line = |path: PathBuf| {
        let digest = Sha256::digest(read(&path).expect("readable"));
        let digest: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
        let name = path.strip_prefix(repo("tests/compat")).expect("below");
        format!("{digest}  {}", name.display())
    };
    let mut frozen = recorded();
    // No other file has these checks of earlier releases.
    frozen.push(repo("tests/compat/earlier_api.rs"));
    let found: BTreeSet<String> = frozen.into_iter().map(line).collect();
    let sums = read_to_string(repo("tests/compat/releases.sha256")).expect("readable");
    let sums: BTreeSet<String> = sums.lines().map(Into::into).collect();
    let changed: Vec<_> = found.symmetric_difference(&sums).collect();
    assert!(
        changed.is_empty(),
        "a recorded release never changes: restore these files, or for a new release see \
         CONTRIBUTING.md\n{changed:#?}"
    );
}

/// Returns the version of each recorded release, as its chart states it.
fn recorded_versions() -> BTreeSet<String> {
    let version = |chart: PathBuf| {
        let mut tar = Command::new("tar");
        tar.arg("-xzOf").arg(&chart).arg("ipam-operator/Chart.yaml");
        let text = String::from_utf8(tar.output().expect("tar runs").stdout).expect("text");
        let found = text.lines().find_map(|line| line.strip_prefix("version: "));
        found
            .unwrap_or_else(|| panic!("{chart:?} has no version"))
            .to_owned()
    };
    let charts = recorded()
        .into_iter()
        .filter(|path| path.ends_with("chart.tgz"));
    charts.map(version).collect()
}

/// Otherwise one number would name two different programs.
#[test]
fn the_current_version_is_not_that_of_a_recorded_release() {
    let versions = recorded_versions();
    assert!(versions.contains("0.1.0"), "{versions:?}");
    let current = env!("CARGO_PKG_VERSION");
    assert!(
        !versions.contains(current),
        "{current} has been published: raise the version, as CONTRIBUTING.md describes"
    );
}

#[test]
fn ipamctl_looks_for_the_chart_of_each_recorded_release() {
    let source = read_to_string(repo("datastore/inspect/src/installed.rs")).expect("readable");
    for version in recorded_versions() {
        let label = format!("ipam-operator-{version},");
        assert!(source.contains(&label), "add {version} to OF_THE_CHART");
    }
}

/// Returns the current names of a list of `names.txt`.
fn names(list: &str) -> Vec<&'static str> {
    match list {
        "rule" => Verdict::all()
            .map(Verdict::rule)
            .chain(NOT_ADOPTED.map(Unadoptable::name))
            .collect(),
        "finding" => AnyFindingKind::all().map(AnyFindingKind::name).collect(),
        "error" => ErrorClass::ALL.map(ErrorClass::as_str).to_vec(),
        "problem" => ProblemKind::ALL.iter().map(|kind| kind.as_str()).collect(),
        "relist" => [&Relist::ALL.map(Relist::as_str)[..], &[CONTRADICTED]].concat(),
        _ => panic!("there is no list {list}"),
    }
}

#[test]
fn released_names_of_rules_findings_and_faults_still_exist() {
    // The records up to 0.1.3 name no list, and contain no problems.
    let unlisted = ["rule", "finding", "error", "relist"].map(names).concat();
    let exists = |line: &str| match line.split_once(' ') {
        Some((list, name)) => names(list).contains(&name),
        None => unlisted.contains(&line),
    };
    let files = recorded()
        .into_iter()
        .filter(|path| path.ends_with("names.txt"));
    let released: String = files
        .map(|path| read_to_string(path).expect("readable"))
        .collect();
    assert!(released.contains("finding used-unallocated\n"));
    let lost: Vec<&str> = released.lines().filter(|line| !exists(line)).collect();
    assert!(lost.is_empty(), "restore these released names: {lost:?}");
}
