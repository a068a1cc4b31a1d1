//! The findings of the operator and of `ipamctl check`, in a form in which they can be compared.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use futures::executor::block_on;
use ipam::audit::AnyFinding;
use ipam_accounting::Time;
use ipam_accounting::schedule::GracePeriods;
use ipam_objects::text::time;
use ipam_operator::clocks::Now;
use ipam_operator::config::OperatorConfig;
use ipam_operator::execute::index_repair::IndexRepair;
use ipam_operator::operator::session::Session;
use ipam_operator::state::sources::{MemFeed, UpdateSource as _};
use ipamctl::args::InputArgs;
use ipamctl::check::check;
use ipamctl::snapshot::{Loaded, loaded};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

/// Kind, object and message of each finding: the parts that both outputs contain.
pub type Found = BTreeSet<(String, String, String)>;

pub fn now() -> Time {
    time("2026-11-29T20:35:20Z").expect("a time")
}

pub fn found<'a>(findings: impl Iterator<Item = &'a AnyFinding>) -> Found {
    findings
        .map(|f| {
            (
                f.kind.name().into(),
                f.object.to_string(),
                f.message.clone(),
            )
        })
        .collect()
}

pub fn checked(mut loaded: Loaded) -> Found {
    let report = check(&mut loaded, &GracePeriods::default(), now()).expect("readable");
    report
        .findings
        .iter()
        .map(|f| (f["kind"].clone(), f["object"].clone(), f["message"].clone()))
        .collect()
}

pub fn count(found: &Found, kind: &str) -> usize {
    found.iter().filter(|f| f.0 == kind).count()
}

/// Returns the findings of the operator's main loop on a dump.
fn audited(session: &mut Session) -> Found {
    let mut feed = MemFeed::of(&session.dump);
    let view = &mut session.operator.view;
    feed.drain(&mut |update| view.apply(&update))
        .expect("memory is never invalidated");
    view.cache.set_time(Some(now()));
    let snapshot =
        block_on(IndexRepair::read(session.dump.store.clone(), &feed)).expect("memory can be read");
    let mut index_repair = IndexRepair::default();
    index_repair.observe(&snapshot, view, Now::both(now()));
    found(index_repair.findings())
}

/// Returns the findings on a dump of these objects, after checking that all tools agree.
pub fn on_a_dump(items: &[Value], case: &str) -> Found {
    let mut file = NamedTempFile::new().expect("a file");
    file.write_all(
        json!({"apiVersion": "v1", "kind": "List", "items": items})
            .to_string()
            .as_bytes(),
    )
    .expect("written");
    let path = file.path().to_path_buf();
    let by_check = checked(
        loaded(
            &InputArgs {
                from: vec![path.clone()],
                ..InputArgs::default()
            },
            &[],
        )
        .expect("loads"),
    );
    let mut session =
        Session::load(&[path], &[], &OperatorConfig::default(), &mut |_| {}).expect("loads");
    assert_eq!(audited(&mut session), by_check, "main loop: {case}");
    assert_eq!(
        found(session.findings(now()).iter()),
        by_check,
        "fast-forward: {case}"
    );
    by_check
}

pub fn example(file: &str) -> Vec<Value> {
    let path: PathBuf = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file);
    let dump: Value =
        yaml_serde::from_str(&std::fs::read_to_string(path).expect("the example")).expect("YAML");
    dump["items"].as_array().expect("a list").clone()
}
