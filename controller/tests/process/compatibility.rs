//! The compatibility test: the programs and libraries still offer what each release offered.
//!
//! A folder of `tests/compat/releases` has the files that a release has written, and its surface:
//! probes, such as command lines, each with the facts that the release has shown. The test repeats
//! the probes. Every recorded fact must hold; new facts do not matter.

mod dumps;
mod facts;
mod history;
mod probe;
mod record;
#[path = "../../../tests/compat/rust.rs"]
mod rust;
mod sharing;
mod supersede;
mod tenancies;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use self::facts::Facts;
use self::probe::Programs;
use super::repo;

const ON_FILES: &str = "surface.txt";
const ON_CLUSTER: &str = "surface-cluster.txt";

const ADVICE: &str = "\
What a release offered must keep working. Restore the old name or meaning beside the new one, in \
the `compat` module of the crate, and never edit tests/compat/releases. Only if the released result \
was wrong, describe the correction in docs/upgrading.md and add it to tests/compat/exceptions.yaml.";

/// The only reasons for which something that a release offered may be missing.
#[derive(Clone, Copy, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Reason {
    CorrectedResult,
    RustSignature,
    HolderIdentity,
    AuditMessage,
}

/// An entry of `tests/compat/exceptions.yaml`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Exception {
    releases: Vec<String>,
    reason: Reason,
    probe: String,
    #[serde(default)]
    facts: Vec<String>,
    page: String,
}

fn read(path: impl AsRef<Path>) -> String {
    let path = path.as_ref();
    std::fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

fn exceptions() -> Vec<Exception> {
    yaml_serde::from_str(&read(repo("tests/compat/exceptions.yaml"))).expect("exceptions")
}

fn folder(release: &str) -> PathBuf {
    repo("tests/compat/releases").join(release)
}

fn releases() -> BTreeSet<String> {
    let entries = std::fs::read_dir(folder("")).expect("a folder");
    let names = entries.map(|entry| entry.expect("readable").file_name());
    names.map(|name| name.to_string_lossy().into()).collect()
}

/// Returns the probes of a surface, each with its facts.
fn probes(surface: &str) -> Vec<(&str, Vec<&str>)> {
    let mut probes: Vec<(&str, Vec<&str>)> = Vec::new();
    for line in surface
        .lines()
        .filter(|l| !l.is_empty() && !l.starts_with('#'))
    {
        match line.strip_prefix("  ") {
            Some(fact) => probes.last_mut().expect("a probe").1.push(fact),
            None => probes.push((line, Vec::new())),
        }
    }
    probes
}

/// Returns a line for each lost fact without an exception, and for each exception without a loss.
fn complaints(lost: &[&str], excepted: &[&str]) -> Vec<String> {
    let breaks = lost.iter().filter(|fact| !excepted.contains(fact));
    let unneeded = excepted.iter().filter(|fact| !lost.contains(fact));
    breaks
        .map(|fact| format!("no longer true: {fact}"))
        .chain(unneeded.map(|fact| format!("remove from tests/compat/exceptions.yaml: {fact}")))
        .collect()
}

/// The results of probes by their [inputs](Programs::inputs). Most releases record the same probes.
type Observed = BTreeMap<Vec<PathBuf>, (Facts, String)>;

/// Repeats the probes of the releases of a [group](sharing::groups), each with its own files, and
/// returns a report that is empty if all is well.
async fn compare(
    programs: &mut Programs,
    group: &[String],
    surface: &str,
    observed: &mut Observed,
) -> String {
    let exceptions = exceptions();
    let texts: Vec<String> = group
        .iter()
        .map(|release| read(folder(release).join(surface)))
        .collect();
    let mut recorded = BTreeMap::<_, Vec<_>>::new();
    let mut orders = Vec::new();
    for (release, text) in group.iter().zip(&texts) {
        let mut order = Vec::new();
        for (probe, facts) in probes(text) {
            recorded.entry(probe).or_default().push((release, facts));
            order.push(probe);
        }
        orders.push(order);
    }
    let mut report = String::new();
    for probe in sharing::in_order(orders) {
        for (release, mut lost) in recorded.remove(probe).expect("recorded") {
            programs.use_files_of(folder(release));
            let (facts, error) = &*match observed.entry(programs.inputs(probe)) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(programs.observe(probe).await),
            };
            lost.retain(|fact| !facts.has(fact) && !programs.accepts_hidden(probe, fact));
            let excepted: Vec<&str> = exceptions
                .iter()
                .filter(|e| e.releases.contains(release) && e.probe == probe)
                .flat_map(|e| e.facts.iter().map(String::as_str))
                .collect();
            let complaints = complaints(&lost, &excepted);
            if !complaints.is_empty() {
                let _ = writeln!(report, "release {release}, {probe}");
                for line in complaints.iter().chain([error]).filter(|l| !l.is_empty()) {
                    let _ = writeln!(report, "    {line}");
                }
            }
        }
    }
    report
}

fn current(release: &str) -> Programs {
    let operator = Path::new(env!("CARGO_BIN_EXE_ipam-operator"));
    Programs::new(
        operator.parent().expect("a folder"),
        &repo("."),
        &folder(release),
    )
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs optimisation"]
async fn programs_offer_what_each_release_offered() {
    let mut report = String::new();
    let mut observed = Observed::new();
    for group in sharing::groups() {
        let mut programs = current(&group[0]).on_dump().await;
        report += &compare(&mut programs, &group, ON_FILES, &mut observed).await;
    }
    assert!(report.is_empty(), "{ADVICE}\n\n{report}");
}

/// The operator takes over each form of the Lease, and `ipamctl` reads each release's report.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn programs_succeed_each_release_on_an_api_server() {
    let mut report = String::new();
    let mut observed = Observed::new();
    for group in sharing::groups() {
        let mut programs = current(&group[0]).on_cluster("successor-0").await;
        report += &compare(&mut programs, &group, ON_CLUSTER, &mut observed).await;
        if group == ["251a9ad"] {
            let run = rust::release_251a9ad::program::on_cluster(programs.kubeconfig());
            run.await.expect("the program reads the cluster");
        }
    }
    assert!(report.is_empty(), "{ADVICE}\n\n{report}");
}

#[test]
fn every_exception_is_used_and_on_the_upgrade_page() {
    let exceptions = exceptions();
    for e in &exceptions {
        let pages: &[&str] = if matches!(e.reason, Reason::RustSignature) {
            &["tests/compat/old-interfaces.md"]
        } else {
            &["docs/upgrading.md", "tests/compat/old-versions.md"]
        };
        assert!(
            pages.iter().any(|page| read(repo(page)).contains(&e.page)),
            "describe this in {}: {e:?}",
            pages[0]
        );
        let allowed = match e.reason {
            Reason::CorrectedResult => !e.releases.is_empty(),
            Reason::RustSignature => e.releases == ["251a9ad"] && e.facts.is_empty(),
            Reason::HolderIdentity => e.releases == ["251a9ad"] && e.probe == "holder LEASE",
            Reason::AuditMessage => {
                e.releases == ["251a9ad"] && e.facts.iter().all(|f| f.contains(": message = "))
            }
        };
        assert!(allowed, "the reason does not cover this exception: {e:?}");
        if e.reason == Reason::RustSignature {
            continue;
        }
        for release in &e.releases {
            let surface = [ON_FILES, ON_CLUSTER]
                .map(|s| read(folder(release).join(s)))
                .concat();
            let used = !e.facts.is_empty() && surface.lines().any(|line| line == e.probe);
            assert!(
                used,
                "remove {release} from tests/compat/exceptions.yaml: {e:?}"
            );
        }
    }
    for release in releases() {
        let line = format!("\"releases/{release}\");");
        assert!(
            read(repo("tests/compat/rust.rs")).contains(&line),
            "add {release} to rust.rs"
        );
        let files = std::fs::read_dir(folder(&release)).expect("a folder");
        let code: String = files
            .map(|entry| entry.expect("readable").path())
            .filter(|path| path.extension().is_some_and(|extension| extension == "rs"))
            .map(read)
            .collect();
        let marked = code
            .split("// exception ")
            .skip(1)
            .filter_map(|m| m.split(':').next());
        let listed = exceptions
            .iter()
            .filter(|e| e.releases.contains(&release) && e.reason == Reason::RustSignature);
        assert_eq!(
            marked.collect::<BTreeSet<_>>(),
            listed.map(|e| e.probe.as_str()).collect(),
            "the Rust program of {release} and tests/compat/exceptions.yaml must agree"
        );
    }
}

/// The checksums freeze both files, and `tests/compat/supersede` moves lines between them.
#[test]
fn every_recorded_check_of_the_rust_interface_is_compiled() {
    let with_api: Vec<String> = releases()
        .into_iter()
        .filter(|release| folder(release).join("api.rs").exists())
        .collect();
    let [newest] = &with_api[..] else {
        panic!(
            "only the newest release keeps its api.rs, see tests/compat/README.md: {with_api:?}"
        );
    };
    let modules = read(repo("tests/compat/rust.rs"));
    let both = format!(
        "#[rustfmt::skip]\n#[path = \"releases/{newest}/api.rs\"]\nmod api;\n\
         #[rustfmt::skip]\nmod earlier_api;\n"
    );
    assert!(modules.contains(&both), "rust.rs lacks {both}");
    let last = format!("\"releases/{newest}\");\n");
    assert!(modules.ends_with(&last), "{newest} is not the last release");
}

#[test]
fn additions_pass_but_losses_and_unneeded_exceptions_fail() {
    let facts = |json: &str| {
        let mut facts = Facts::default();
        facts.json("$", &serde_json::from_str(json).expect("JSON"), false);
        facts
    };
    let released = facts(r#"{"items": [{"state": "leaked", "seq": 1, "pool": null}]}"#).promised;
    let check = |json: &str, excepted: &[&str]| {
        let now = facts(json);
        let lost = released.iter().map(String::as_str).filter(|f| !now.has(f));
        complaints(&lost.collect::<Vec<_>>(), excepted)
    };
    let more =
        r#"{"items": [{"state": "leaked", "seq": 2, "pool": "a"}, {"state": "new"}], "n": 2}"#;
    assert_eq!(check(more, &[]), [""; 0]);

    let changed = r#"{"items": [{"state": "lost", "seq": "1"}]}"#;
    let state = r#"$.items[].state = "leaked""#;
    let lost = ["$.items[].pool exists", "$.items[].seq: number", state];
    let lost = lost.map(|fact| format!("no longer true: {fact}"));
    assert_eq!(check(changed, &[]), lost);
    assert_eq!(check(changed, &[state]), lost[..2]);
    let unneeded = format!("remove from tests/compat/exceptions.yaml: {state}");
    assert_eq!(check(more, &[state]), [unneeded]);
}
