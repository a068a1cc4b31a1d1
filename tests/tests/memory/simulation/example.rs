//! The example cluster, in both API groups: which addresses are released, when, and what remains.

mod figures;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use chrono::TimeDelta;
use data_encoding::HEXLOWER;
use ipam::audit::AuditSnapshot;
use ipam::clock::Time;
use ipam_accounting::schedule::LeakState;
use ipam_dump::save;
use ipam_objects::text::{time, to_rfc3339};
use ipam_operator::clocks::Now;
use ipam_operator::config::OperatorConfig;
use ipam_operator::execute::event::ActionKind;
use ipam_operator::observe::census::Census;
use ipam_operator::observe::counters::ProcessMetrics;
use ipam_operator::observe::gauges::Gauges;
use ipam_operator::observe::usage::usage;
use ipam_operator::operator::session::Session;
use ipam_operator::operator::timeline::Document;
use ipam_operator::state::policy::Mode;
use ipam_tests::golden::golden;
use ipam_tests::{data, repo};
use ipnet::IpNet;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

const GROUPS: [&str; 2] = [
    "examples/leaky-cluster.yaml",
    "examples/leaky-cluster.v3.yaml",
];

fn start() -> Time {
    time("2026-11-29T20:35:20Z").expect("a time")
}

fn session(file: &str, audit: bool) -> Session {
    Session::load(
        &[repo(file)],
        &[],
        &OperatorConfig {
            mode: if audit { Mode::Audit } else { Mode::Enforce },
            ..OperatorConfig::default()
        },
        &mut |_| {},
    )
    .expect("loads")
}

fn run(file: &str, audit: bool) -> (Session, Document) {
    let mut session = session(file, audit);
    let document = session.fast_forward(start());
    (session, document)
}

/// Returns the events as (minutes since the start, action, subject).
fn events_of(document: &Document) -> BTreeSet<(i64, String, String)> {
    let subject = |e: &ipam_operator::execute::event::ActionEvent| {
        e.ip.map(|ip| ip.to_string())
            .or(e.block.clone())
            .or(e.node.clone())
            .unwrap_or_default()
    };
    document
        .events
        .iter()
        .map(|e| {
            (
                (e.at - start()).num_minutes(),
                e.action.as_str().to_owned(),
                subject(e),
            )
        })
        .collect()
}

fn at(minute: i64, action: &str, subjects: &[&str]) -> impl Iterator<Item = (i64, String, String)> {
    subjects
        .iter()
        .map(|s| (minute, action.to_owned(), (*s).to_owned()))
        .collect::<Vec<_>>()
        .into_iter()
}

/// Addresses of a pod that has not reported any, allocated weeks before the pod was created, so
/// they belong to an earlier pod of the same name. The stored verdicts were computed without these
/// times, and say that the addresses are in use.
const OF_AN_EARLIER_POD: [&str; 2] = ["10.48.7.12", "fd00:10:48::708"];

/// Returns the rows of `verdicts.json`, corrected for the current rules.
fn verdict_rows() -> Vec<Value> {
    let mut rows = data("leaky-cluster.verdicts.json")
        .as_array()
        .expect("rows")
        .clone();
    for ip in OF_AN_EARLIER_POD {
        let row = rows.iter_mut().find(|r| r["ip"] == ip).expect("listed");
        assert_eq!(row["verdict"], "in use", "{ip} needs no exception");
        (row["verdict"], row["when"]) = ("leaked".into(), "grace".into());
    }
    rows
}

/// Returns the addresses with the given verdict and release time.
fn verdicts(verdict: &str, when: &str) -> Vec<String> {
    let fits = |r: &&Value| r["verdict"] == verdict && r["when"] == when;
    verdict_rows()
        .iter()
        .filter(fits)
        .map(|r| r["ip"].as_str().expect("an address").to_owned())
        .collect()
}

fn expected(released: impl Fn(&str) -> Vec<String>) -> BTreeSet<(i64, String, String)> {
    let mut want = BTreeSet::new();
    for (minute, when) in [
        (0, "now"),
        (15, "grace"),
        (15, "max(5 min, grace)"),
        (15, "with its node"),
    ] {
        want.extend(
            released(when)
                .into_iter()
                .map(|ip| (minute, "release-address".to_owned(), ip)),
        );
    }
    want
}

#[test]
fn releases_the_expected_addresses_at_the_expected_times() {
    for file in GROUPS {
        let (session, document) = run(file, false);
        let mut want = expected(|when| verdicts("leaked", when));
        assert_eq!(want.len(), 27);
        want.extend(at(
            0,
            "collect-cold",
            &["10.48.7.0/26", "10.48.39.192/26", "fd00:10:48::7c0/122"],
        ));
        want.extend(at(0, "release-block", &["10.48.51.0/26"]));
        want.extend(at(0, "release-host", &["node-drained"]));
        want.extend(at(
            2,
            "collect-cold",
            &["10.48.25.128/26", "fd00:10:48::200/122"],
        ));
        want.extend(at(
            15,
            "release-block",
            &["10.48.50.0/26", "10.48.52.0/26", "fd00:10:48::200/122"],
        ));
        let cold = [
            "10.48.7.0/26",
            "10.48.25.128/26",
            "10.48.39.192/26",
            "10.48.42.0/26",
            "10.48.46.128/26",
            "10.51.0.48/29",
        ];
        want.extend(at(17, "collect-cold", &cold));
        want.extend(at(
            17,
            "collect-cold",
            &[
                "fd00:10:48::700/122",
                "fd00:10:48::7c0/122",
                "fd00:10:48::b80/122",
                "fd00:10:48::e80/122",
            ],
        ));
        want.extend(at(
            17,
            "release-block",
            &["10.48.25.128/26", "10.51.0.48/29"],
        ));
        want.extend(at(17, "release-host", &["node-gone"]));
        assert_eq!(events_of(&document), want, "{file}");
        assert_eq!(document.events.len(), want.len(), "no event occurs twice");

        // What remains: addresses on each side of every limit.
        let held: Vec<_> = document.held.iter().map(|h| h.ip.to_string()).collect();
        assert_eq!(held, verdicts("leaked", "held"));
        let stays: BTreeMap<_, _> = [("in-use", 82), ("leaked", 1), ("unknown", 1)].into();
        assert_eq!(
            (&document.summary.verdicts, document.summary.blocks),
            (&stays, 11),
            "{file}"
        );
        let mut left = BTreeSet::new();
        for row in session.dump.store.rows::<ipam::model::BlockKind>() {
            left.extend(row.value.in_use().into_iter().map(|ip| ip.to_string()));
        }
        let kept = ["in use", "unknown"]
            .into_iter()
            .flat_map(|v| verdicts(v, ""))
            .chain(verdicts("leaked", "held"));
        assert_eq!(left, kept.collect(), "{file}");
        assert_eq!(left.len(), 84);
        assert_known_findings(&document, file);
    }
}

fn assert_known_findings(document: &Document, file: &str) {
    let kinds: Vec<&str> = document
        .findings
        .iter()
        .map(|f| f["kind"].as_str())
        .collect();
    assert_eq!(
        kinds,
        [
            "handle-count",
            "handle-orphan",
            "half-deleted",
            "affinity-pending-without-block",
            "affinity-without-block"
        ],
        "{file}"
    );
}

#[test]
fn audit_mode_reports_the_same_addresses_and_writes_nothing() {
    for file in GROUPS {
        let (session, document) = run(file, true);
        let released = |want: &BTreeSet<(i64, String, String)>| {
            want.iter()
                .filter(|(_, a, _)| a == "release-address")
                .cloned()
                .collect::<BTreeSet<_>>()
        };
        assert_eq!(
            released(&events_of(&document)),
            expected(|when| verdicts("leaked", when)),
            "{file}"
        );
        assert_eq!(
            document
                .events
                .iter()
                .filter(|e| e.action == ActionKind::ReleaseAddress)
                .count(),
            27,
            "each address once"
        );
        assert!(
            session.dump.store.only_read(),
            "{:?}",
            session.dump.store.requests()
        );
        assert_known_findings(&document, file);
        let out = tempfile::NamedTempFile::new().expect("a file");
        save(&session.dump, out.path()).expect("saves");
        let (saved, loaded) = (
            std::fs::read_to_string(out.path()).expect("found"),
            std::fs::read_to_string(repo(file)).expect("found"),
        );
        assert_eq!(
            saved.split_once('\n').map(|(_, rest)| rest),
            Some(loaded.as_str()),
            "the saved dump is unchanged"
        );
    }
}

#[test]
fn the_output_is_deterministic_and_equal_for_both_api_groups() {
    let once = |file| {
        let (_, document) = run(file, false);
        (
            document.text(GROUPS[0], start()),
            serde_json::to_string(&document).expect("JSON"),
        )
    };
    let output = once(GROUPS[0]);
    assert_eq!(output, once(GROUPS[0]));
    assert_eq!(
        output,
        once(GROUPS[1]),
        "both API groups give the same output"
    );
    let (text, json) = output;
    let (_, audit) = run(GROUPS[0], true);
    let audit = audit.text(GROUPS[0], start());
    golden([
        ("controller/tests/golden/timeline.txt", text),
        ("controller/tests/golden/timeline.json", json + "\n"),
        ("controller/tests/golden/timeline.audit.txt", audit),
    ]);
}

#[test]
fn simulation_stops_after_a_day() {
    let config = OperatorConfig {
        leak_grace: Some(TimeDelta::hours(25)),
        ..OperatorConfig::default()
    };
    let mut session = Session::load(&[repo(GROUPS[0])], &[], &config, &mut |_| {}).expect("loads");
    let document = session.fast_forward(start());
    assert!(document.summary.stopped);
    assert!(
        document
            .events
            .iter()
            .all(|e| e.at < start() + TimeDelta::hours(24))
    );
}

#[test]
fn the_saved_result_has_the_same_findings_and_needs_no_action() {
    for file in GROUPS {
        let (session, document) = run(file, false);
        let out = tempfile::NamedTempFile::new().expect("a file");
        save(&session.dump, out.path()).expect("saves");
        let saved = std::fs::read_to_string(out.path()).expect("found");
        assert!(
            saved.starts_with("# Simulated"),
            "the first line marks the dump as simulated"
        );
        // Changed objects keep the identity and revision that they had in the original cluster.
        let revision = |text: &str, name: &str| {
            let list: Value = yaml_serde::from_str(text).expect("YAML");
            let item = list["items"]
                .as_array()
                .and_then(|i| i.iter().find(|o| o["metadata"]["name"] == name))
                .cloned();
            item.map(|o| {
                (
                    o["metadata"]["resourceVersion"].clone(),
                    o["metadata"]["uid"].clone(),
                    o["spec"]["sequenceNumber"].clone(),
                )
            })
        };
        let loaded = std::fs::read_to_string(repo(file)).expect("found");
        let (before, after) = (
            revision(&loaded, "10-48-46-128-26").expect("found"),
            revision(&saved, "10-48-46-128-26").expect("found"),
        );
        assert_eq!((&before.0, &before.1), (&after.0, &after.1));
        assert_eq!(
            after.2.as_i64(),
            before.2.as_i64().map(|n| n + 2),
            "one release, one collection"
        );
        assert!(
            revision(&saved, "10-48-50-0-26").is_none()
                && revision(&loaded, "10-48-50-0-26").is_some()
        );

        // Loaded again: the same state, the same findings, the held address, and no further
        // actions.
        let mut again = Session::load(
            &[out.path().to_path_buf()],
            &[],
            &OperatorConfig::default(),
            &mut |_| {},
        )
        .expect("loads");
        let later = again.fast_forward(start() + TimeDelta::hours(1));
        assert_eq!(
            (later.events.len(), &later.findings, &later.summary.verdicts),
            (0, &document.findings, &document.summary.verdicts)
        );
    }
}
