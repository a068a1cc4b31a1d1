//! Runs the alert cases with promtool.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::cases::{Case, cases};
use super::rules::{Alert, groups};
use super::{SELECTOR, rule_query};

/// An alert as it is, or with a change.
#[derive(Debug)]
pub struct Variant {
    /// Name of the rule.
    pub name: String,
    /// Query, expanded.
    pub query: String,
    /// Time for which the query must hold before the rule fires.
    pub lasts: String,
}

impl Variant {
    /// Returns the alert as it is.
    pub fn unchanged(alert: &Alert) -> Self {
        Self {
            name: alert.name.to_owned(),
            query: rule_query(alert.query),
            lasts: alert.lasts.to_owned(),
        }
    }
}

/// Returns a series in promtool's notation with the labels of a scrape; of replica `a` unless the
/// series names a pod.
pub fn scraped(series: &str) -> Value {
    let (name, labels, values) = parts(series);
    replica_series(name, labels, "a", values)
}

/// Returns the name, labels and values of a series.
fn parts(series: &str) -> (&str, &str, &str) {
    let (labelled, values) = series
        .rsplit_once("} ")
        .or_else(|| series.split_once(' '))
        .expect("a value");
    let (name, labels) = labelled.split_once('{').unwrap_or((labelled, ""));
    (name, labels, values)
}

fn names_replica(labels: &str) -> bool {
    labels.contains(",pod=") || labels.starts_with("pod=")
}

/// Returns a series with the target labels of the chart's ServiceMonitor, and with two that users
/// add: `node` differs between replicas, and `team` does not. The labels of the series win.
fn replica_series(name: &str, labels: &str, replica: &str, values: &str) -> Value {
    let own = format!(",{labels}");
    let value_of = |key: &str| own.split_once(&format!(",{key}=\""))?.1.split('"').next();
    let pod = value_of("pod").unwrap_or(replica);
    let mut all = format!("{SELECTOR}{}", own.trim_end_matches(','));
    for (key, value) in [
        ("namespace", "ops"),
        ("service", "ipam-operator"),
        ("endpoint", "metrics"),
        ("container", "ipam-operator"),
        ("pod", pod),
        ("instance", &format!("{pod}:9094")),
        ("node", &format!("node-of-{pod}")),
        ("team", "network"),
    ] {
        if value_of(key).is_none() {
            all += &format!(",{key}=\"{value}\"");
        }
    }
    json!({ "series": format!("{name}{{{all}}}"), "values": values })
}

/// Returns the same series for a second replica `b`, which must not affect the result: 1 if the
/// query takes the minimum over the replicas or looks for a replica with 0, and otherwise 0. `None`
/// if the series names its replica.
fn second_replica_series(query: &str, series: &str) -> Option<Value> {
    let (name, labels, _) = parts(series);
    let looks_for_zero = query.starts_with(name) && query.ends_with("== 0");
    let value = u8::from(looks_for_zero || query.contains(&format!("m({name}")));
    (!names_replica(labels)).then(|| replica_series(name, labels, "b", &format!("{value}x2000")))
}

/// Returns the ways in which the series of a case can arrive, none of which may change its result.
fn scrapes(case: &Case, query: &str) -> Vec<(&'static str, Vec<Value>)> {
    let leader = Vec::from_iter(case.series.iter().map(|series| scraped(series)));
    let standby = case
        .series
        .iter()
        .filter_map(|series| second_replica_series(query, series));
    let pair = Vec::from_iter(leader.into_iter().chain(standby));
    let mut all = vec![("from two replicas", pair.clone())];
    if !case.fires
        || case
            .series
            .iter()
            .any(|series| names_replica(parts(series).1))
    {
        return all;
    }
    let elsewhere = |series: &Value| {
        let name = series["series"].as_str().unwrap_or_default();
        json!({ "series": name.replace("\"ops\"", "\"other\""), "values": series["values"] })
    };
    let both = pair.iter().cloned().chain(pair.iter().map(elsewhere));
    all.push(("from two installations", both.collect()));
    let failover: Option<Vec<_>> = case
        .series
        .iter()
        .map(|series| handed_over(series))
        .collect();
    if let Some(series) = failover
        && query.to_lowercase().contains("m(ipam_")
    {
        all.push(("through a failover", series.concat()));
    }
    all
}

/// Returns a constant series as two leaders export it, of which neither is scraped at minute 1.
fn handed_over(series: &str) -> Option<[Value; 2]> {
    let (name, labels, values) = parts(series);
    let (value, _) = values.split_once('x')?;
    (!values.contains([' ', '+', '-'])).then(|| {
        [
            replica_series(name, labels, "a", &format!("{value} stale")),
            replica_series(name, labels, "b", &format!("_ _ {values}")),
        ]
    })
}

/// Returns the promtool test of a case: each variant of its alert fires for the first time at the
/// given minute, or has not fired by then.
fn test(case: &Case, how: &str, series: &[Value], variants: &[Variant]) -> Value {
    let expected = |variant: &Variant| {
        let firing = format!(
            "(count(ALERTS{{alertname=\"{}\", alertstate=\"firing\"}}) or vector(0)) > bool 0",
            variant.name
        );
        json!({
            "expr": format!("sum_over_time(({firing})[{}m:1m])", case.at + 1),
            "eval_time": format!("{}m", case.at),
            "exp_samples": [{ "labels": "{}", "value": u8::from(case.fires) }],
        })
    };
    json!({
        "name": format!("{}: {}, {how}", case.alert, case.what),
        "interval": "1m",
        "input_series": series,
        "promql_expr_test": variants.iter().map(expected).collect::<Vec<_>>(),
    })
}

/// Returns rules that consist of variants of an alert and the recording rules that they use. The
/// other alerts would multiply the duration of a test.
fn rules(alert: &Alert, variants: &[Variant]) -> Value {
    let mut all = groups();
    let rules = all["groups"][0]["rules"].as_array_mut().expect("rules");
    rules.retain(|rule| {
        let recorded = rule["record"].as_str();
        recorded.is_some_and(|name| alert.query.contains(name))
    });
    rules.extend(variants.iter().map(
        |variant| json!({ "alert": variant.name, "expr": variant.query, "for": variant.lasts }),
    ));
    all
}

/// Runs all cases of an alert with the program `promtool` on variants of the alert.
///
/// # Errors
/// The output of promtool, if a case does not hold. It contains the names of these variants, but
/// not of all if the query of one fails.
///
/// # Panics
/// A file cannot be written, or the program does not run.
pub fn run_cases(promtool: &Path, alert: &Alert, variants: &[Variant]) -> Result<String, String> {
    let mut tests = Vec::new();
    for case in cases().iter().filter(|case| case.alert == alert.name) {
        for (how, series) in scrapes(case, alert.query) {
            tests.push(test(case, how, &series, variants));
        }
    }
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), rules(alert, variants).to_string()).expect("written");
    run(promtool, file.path(), &tests)
}

/// Runs tests of a file of rules with the program `promtool`.
///
/// # Errors
/// The output of promtool, if a test fails or the rules are invalid.
///
/// # Panics
/// A file cannot be written, or the program does not run.
pub fn run(promtool: &Path, rules: &Path, tests: &[Value]) -> Result<String, String> {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("tests.json");
    let all = json!({ "rule_files": [rules.canonicalize().expect("there")],
        "evaluation_interval": "1m", "tests": tests });
    std::fs::write(&file, all.to_string()).expect("written");
    let done = Command::new(promtool)
        .args(["test", "rules"])
        .arg(&file)
        .output()
        .expect("promtool runs");
    let output =
        String::from_utf8_lossy(&done.stdout).into_owned() + &String::from_utf8_lossy(&done.stderr);
    if done.status.success() {
        Ok(output)
    } else {
        Err(output)
    }
}
