//! Evaluates the migration guide's query for enforce mode with promtool, eight days after the
//! installation.

use std::process::Command;

use ipam_tests::control_plane::tool;
use serde_json::{Value, json};

use super::repo;

const DECISIONS: &str = "ipam_gc_audit_decisions_total";
const CONTRADICTED: &str = "ipam_gc_audit_contradicted_total";
const UNALLOCATED: &str = r#"ipam_used_unallocated{ippool="pods"}"#;
const CONFLICTS: [&str; 4] = [
    r#"ipam_findings{kind="used-twice"}"#,
    r#"ipam_findings{kind="used-by-other"}"#,
    r#"ipam_findings{kind="node-address-used"}"#,
    r#"ipam_findings{kind="tunnel-duplicate"}"#,
];
const OTHER_FINDING: &str = r#"ipam_findings{kind="block-unowned-empty"}"#;

// Hourly samples in promtool's notation.
const NEVER: &str = "0x192";
const SINCE_FIRST_HOUR: &str = "0 1x191";
const SINCE_MIDWEEK: &str = "0x99 1x92";
const ONCE_IN_MIDWEEK: &str = "0x99 1 0x91";
const ONLY_ON_FIRST_DAY: &str = "0 1x10 0x180";
const ONLY_SIX_DAYS: &str = "_x48 1x144";
const MISSING: &str = "_x192";

/// Returns a promtool test of a week that differs in one series from a good week, in which the
/// operator made its only decision right after the installation.
fn week(query: &str, changed: &str, values: &str, approves: bool) -> Value {
    let series: Vec<Value> = [DECISIONS, CONTRADICTED, UNALLOCATED, OTHER_FINDING]
        .into_iter()
        .chain(CONFLICTS)
        .map(|name| {
            let values = if name == changed {
                values
            } else if name == DECISIONS {
                SINCE_FIRST_HOUR
            } else {
                NEVER
            };
            json!({ "series": name, "values": values })
        })
        .collect();
    json!({
        "name": format!("{changed} {values}"),
        "interval": "1h",
        "input_series": series,
        "promql_expr_test": [{
            "expr": format!("count({query}) or vector(0)"),
            "eval_time": "8d",
            "exp_samples": [{ "labels": "{}", "value": u8::from(approves) }],
        }],
    })
}

#[test]
#[ignore = "needs tests/tools"]
fn the_query_approves_enforce_mode_only_after_a_week_without_mistakes() {
    let guide = std::fs::read_to_string(repo("docs/migration.md")).expect("found");
    let (_, rest) = guide.split_once("```promql\n").expect("a query");
    let (query, _) = rest.split_once("\n```").expect("an end");
    // The guide says to omit the last line if nothing leaks.
    let (without_last_line, _) = query.rsplit_once('\n').expect("several lines");

    let mut tests = vec![
        week(query, DECISIONS, NEVER, false),
        week(without_last_line, DECISIONS, NEVER, true),
    ];
    for query in [query, without_last_line] {
        tests.extend([
            week(query, DECISIONS, SINCE_FIRST_HOUR, true),
            week(query, DECISIONS, SINCE_MIDWEEK, true),
            week(query, DECISIONS, ONLY_SIX_DAYS, false),
            week(query, CONTRADICTED, SINCE_FIRST_HOUR, false),
            // A restart resets the counter.
            week(query, CONTRADICTED, ONCE_IN_MIDWEEK, false),
            week(query, CONTRADICTED, ONLY_ON_FIRST_DAY, true),
            week(query, UNALLOCATED, ONCE_IN_MIDWEEK, false),
            week(query, UNALLOCATED, MISSING, false),
            week(query, OTHER_FINDING, SINCE_FIRST_HOUR, true),
        ]);
        tests.extend(CONFLICTS.map(|kind| week(query, kind, ONCE_IN_MIDWEEK, false)));
    }

    let file = tempfile::NamedTempFile::new().expect("a file");
    let all = json!({ "evaluation_interval": "1d", "tests": tests });
    std::fs::write(file.path(), all.to_string()).expect("written");
    let done = Command::new(tool("promtool"))
        .args(["test", "rules"])
        .arg(file.path())
        .output()
        .expect("promtool runs");
    let output = String::from_utf8([done.stdout, done.stderr].concat()).expect("text");
    assert!(done.status.success(), "{output}");
}
