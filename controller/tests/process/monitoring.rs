//! Tests the alerts and dashboards of the chart: they are generated from `monitoring/src`,
//! and checked and run by promtool.

mod live;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;
use std::process::Command;

use ipam_metrics::further::{FURTHER, SeriesKind};
use ipam_monitoring::cases::cases;
use ipam_monitoring::rules::{ALERTS, RECORDED, groups};
use ipam_monitoring::series;
use ipam_monitoring::{dashboards, promtool};
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{helm, tool};
use ipam_tests::golden::golden;
use ipam_tests::say;
use serde_json::{Value, json};

use super::chart::{Installed, until};
use super::{get, repo};

const FILES: &str = "charts/ipam-operator/files";

/// Runs promtool, which must succeed, and returns its output.
fn run_promtool(args: &[&str]) -> String {
    let done = Command::new(tool("promtool"))
        .args(args)
        .output()
        .expect("promtool runs");
    let output =
        String::from_utf8_lossy(&done.stdout).into_owned() + &String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success(), "promtool {args:?}: {output}");
    output
}

/// Returns the generated files of the chart with their expected contents.
fn files() -> Vec<(String, String)> {
    let rules = format!(
        "# Made from monitoring/src: BLESS=1 cargo test --workspace --test process \
         monitoring\n{}",
        yaml_serde::to_string(&groups()).expect("YAML")
    );
    let mut files = vec![(format!("{FILES}/rules.yaml"), rules)];
    for dashboard in dashboards::all() {
        files.push((
            format!("{FILES}/dashboards/{}.json", dashboard.uid),
            format!("{:#}\n", dashboard.json()),
        ));
    }
    files
}

#[test]
fn alerts_and_dashboards_of_the_chart_are_up_to_date() {
    golden(files());
}

/// Runs promtool tests on the rules of the chart, which must succeed, and returns the output.
fn test_rules(tests: &[Value]) -> String {
    promtool::run(
        tool("promtool").as_ref(),
        &repo(FILES).join("rules.yaml"),
        tests,
    )
    .unwrap_or_else(|e| panic!("{e}"))
}

#[test]
#[ignore = "needs tests/tools"]
fn alerts_fire_only_when_expected() {
    let output = run_promtool(&[
        "check",
        "rules",
        &repo(FILES).join("rules.yaml").display().to_string(),
    ]);
    assert!(
        output.contains(&format!("{} rules found", ALERTS.len() + RECORDED.len())),
        "{output}"
    );
    let cases = cases();
    for alert in ALERTS {
        let commands = ["`ipamctl ", "`kubectl ", "`timedatectl`"];
        assert!(
            commands.iter().any(|c| alert.description.contains(c)),
            "{}: no command",
            alert.name
        );
        for fires in [true, false] {
            assert!(
                cases
                    .iter()
                    .any(|c| c.alert == alert.name && c.fires == fires),
                "{} {fires}: no case",
                alert.name
            );
        }
        assert!(
            alert
                .query
                .split(" on (")
                .skip(1)
                .all(|labels| labels.starts_with("cluster") || labels.starts_with(") absent(")),
            "{}: the metrics of several clusters would be combined",
            alert.name
        );
        let unchanged = [promtool::Variant::unchanged(alert)];
        promtool::run_cases(&tool("promtool"), alert, &unchanged).unwrap_or_else(|e| panic!("{e}"));
    }
    say(format_args!(
        "{} alerts, {} cases",
        ALERTS.len(),
        cases.len()
    ));
}

/// Checks the annotations of an alert after template expansion.
#[test]
#[ignore = "needs tests/tools"]
fn alert_annotations_are_expanded() {
    let series = [
        "ipam_ippool_size{cluster=\"c\",ippool=\"p\"} 256x60",
        "ipam_ippool_reserved{cluster=\"c\",ippool=\"p\"} 56x60",
        "ipam_ippool_available{cluster=\"c\",ippool=\"p\"} 10x60",
        "ipam_ippool_allocatable{cluster=\"c\",ippool=\"p\"} 1x60",
    ];
    test_rules(&[json!({
        "interval": "1m",
        "input_series": series.map(promtool::scraped),
        "alert_rule_test": [{ "eval_time": "20m", "alertname": "IPAMPoolNearlyFull",
            "exp_alerts": [{
            "exp_labels": { "severity": "warning", "job": "ipam-operator", "cluster": "c",
                "namespace": "ops", "team": "network", "ippool": "p" },
            "exp_annotations": {
                "summary": "IP pool p in cluster c is 95% full.",
                "description": "Once pool p is full, new pods cannot get an address from it. Add a \
                    pool, or run `ipamctl check` to look for leaked addresses and see why they \
                    have not been released.",
                "runbook_url": "docs/runbooks.md#ipampoolnearlyfull",
            },
        }] }],
    })]);
}

#[test]
#[ignore = "needs tests/tools"]
fn alert_summaries_distinguish_singular_and_plural() {
    let name = "IPAMNodesLowOnRoom";
    let alert = ALERTS.iter().find(|a| a.name == name).expect("an alert");
    let test = |(nodes, subject): (u8, &str)| {
        let series =
            format!("ipam_ippool_nodes_low_on_room{{cluster=\"c\",ippool=\"p\"}} {nodes}x60");
        json!({
            "interval": "1m",
            "input_series": [promtool::scraped(&series)],
            "alert_rule_test": [{ "eval_time": "20m", "alertname": name, "exp_alerts": [{
                "exp_labels": { "severity": "warning", "job": "ipam-operator", "cluster": "c",
                    "namespace": "ops", "team": "network", "ippool": "p" },
                "exp_annotations": {
                    "summary": format!("{subject} running out of addresses from IP pool p."),
                    "description": alert.description,
                    "runbook_url": "docs/runbooks.md#ipamnodeslowonroom",
                },
            }] }],
        })
    };
    let subjects = [
        (1, "1 node in cluster c is"),
        (4, "4 nodes in cluster c are"),
    ];
    test_rules(&subjects.map(test));
}

/// Replaces the variables of a dashboard in a query, so that it selects everything.
fn without_variables(query: &str) -> String {
    query
        .replace("$job", "ipam-operator")
        .replace("$cluster", "")
        .replace("$ippool", ".+")
        .replace("$node", ".+")
}

/// Returns the rows and panels of a dashboard, including the panels of collapsed rows.
fn panels(dashboard: &Value) -> Vec<&Value> {
    let mut all = Vec::new();
    for panel in dashboard["panels"].as_array().expect("panels") {
        all.push(panel);
        all.extend(panel["panels"].as_array().into_iter().flatten());
    }
    all
}

/// Returns all queries of a dashboard: title, and query with its variables replaced.
fn queries(dashboard: &Value) -> Vec<(String, String)> {
    let plain =
        |q: &Value| without_variables(&q.as_str().expect("text").replace("$__rate_interval", "5m"));
    let mut all = Vec::new();
    for panel in panels(dashboard) {
        for target in panel["targets"].as_array().into_iter().flatten() {
            all.push((
                panel["title"].as_str().expect("a title").to_owned(),
                plain(&target["expr"]),
            ));
        }
    }
    for a in dashboard["annotations"]["list"].as_array().expect("a list") {
        all.push((format!("annotation {}", a["name"]), plain(&a["expr"])));
    }
    all
}

/// Returns the metric names that the operator may export, and those that recording rules create.
fn known_metrics() -> BTreeSet<String> {
    let ten = [
        "ipam_allocations_in_use",
        "ipam_allocations_borrowed",
        "ipam_allocations_gc_candidates",
        "ipam_allocations_gc_reclamations",
        "ipam_blocks",
        "ipam_ippool_size",
        "ipam_ippool_reserved",
        "ipam_allocations_per_node",
        "ipam_allocations_borrowed_per_node",
        "ipam_blocks_per_node",
    ];
    let of_a_process = [
        "up",
        "process_start_time_seconds",
        "process_resident_memory_bytes",
        "process_cpu_seconds_total",
    ];
    let mut known: BTreeSet<String> = ten
        .into_iter()
        .chain(of_a_process)
        .map(Into::into)
        .collect();
    for s in FURTHER {
        known.insert(if s.kind == SeriesKind::Histogram {
            format!("{}_bucket", s.name)
        } else {
            s.name.into()
        });
    }
    known.extend(RECORDED.iter().map(|(name, _)| (*name).to_owned()));
    known
}

#[test]
fn queries_use_only_existing_metrics_and_omit_none_by_accident() {
    let known = known_metrics();
    let mut used = BTreeSet::new();
    let rules = groups();
    let exprs = rules["groups"]
        .as_array()
        .expect("groups")
        .iter()
        .flat_map(|g| g["rules"].as_array().expect("rules"))
        .map(|r| r["expr"].as_str().expect("text").to_owned());
    let panels = dashboards::all()
        .into_iter()
        .flat_map(|d| queries(&d.json()))
        .map(|(_, q)| q);
    for query in exprs.chain(panels) {
        for name in series(&query) {
            assert!(known.contains(&name), "{name}: {query}");
            used.insert(name);
        }
    }
    let unused: BTreeSet<&str> = known.difference(&used).map(String::as_str).collect();
    let without_a_query = [
        // A series first appears with its value, so a rate misses the first releases of each node.
        "ipam_allocations_gc_reclamations",
        // The panels use the same figures by pool.
        "ipam_allocations_borrowed_per_node",
        "ipam_allocations_per_node",
        "ipam_blocks_per_node",
        // The condition ConfigAccepted says the same.
        "ipam_operator_config_last_reload_success_timestamp_seconds",
        "ipam_operator_config_last_reload_successful",
        // No runbook needs these, and the status page or the log has the details.
        "ipam_gc_adoptions_total",
        "ipam_gc_blocks_freed_total",
        "ipam_gc_cold_collected_total",
        "ipam_gc_nodes_cleaned_total",
        "ipam_gc_oldest_candidate_age_seconds",
        "ipam_gc_opt_outs",
        "ipam_gc_repairs_total",
        "ipam_operator_actions_waiting",
        "ipam_operator_bad_objects",
        // These are for bug reports.
        "ipam_operator_events_dropped_total",
        "ipam_operator_pass_duration_seconds_bucket",
        "ipam_operator_passes_total",
        "ipam_operator_queue_capacity",
        "ipam_operator_queue_depth",
        "ipam_operator_tasks",
        "ipam_operator_tenancy_lines_dropped_total",
        "ipam_operator_watch_last_event_timestamp_seconds",
        "ipam_operator_watch_relists_total",
    ];
    assert_eq!(unused, without_a_query.into());
}

/// With `compatibility: 251a9ad`, the values of these labels have underscores instead of hyphens.
#[test]
fn queries_accept_both_spellings_of_label_values() {
    let panels = dashboards::all().into_iter();
    let panels = panels.flat_map(|d| queries(&d.json())).map(|(_, q)| q);
    let alerts = ALERTS.iter().map(|alert| alert.query.to_owned());
    let mut checked = 0;
    for query in alerts.chain(panels) {
        let parts: Vec<&str> = query.split('"').collect();
        for pair in parts.chunks_exact(2) {
            let (before, value) = (pair[0], pair[1]);
            let label = before.trim_end_matches(['=', '!', '~']);
            let renamed = ["state", "reason", "class", "result"];
            if renamed.iter().any(|name| label.ends_with(name)) {
                let rest = if before.ends_with('~') {
                    value.replace("[-_]", "")
                } else {
                    value.to_owned()
                };
                assert!(!rest.contains(['-', '_']), "use [-_] for {value}: {query}");
                checked += 1;
            }
        }
    }
    assert!(checked > 0);
}

#[test]
fn dashboards_have_a_valid_layout() {
    let titles: BTreeSet<String> = dashboards::all()
        .iter()
        .map(|d| d.title.to_owned())
        .collect();
    assert_eq!(titles.len(), 4);
    for dashboard in dashboards::all() {
        let json = dashboard.json();
        let panels = panels(&json);
        let ids: BTreeSet<_> = panels.iter().map(|p| p["id"].as_u64()).collect();
        assert_eq!(ids.len(), panels.len(), "ids of panels are unique");
        let mut taken = BTreeSet::new();
        for p in panels {
            let about = p["description"].as_str().unwrap_or_default();
            assert!(p["type"] == "row" || !about.is_empty(), "{}", p["title"]);
            let at = |name: &str| p["gridPos"][name].as_u64().expect("a number");
            assert!(at("x") + at("w") <= 24, "{}", p["title"]);
            for cell in (at("y")..at("y") + at("h"))
                .flat_map(|y| (at("x")..at("x") + at("w")).map(move |x| (x, y)))
            {
                assert!(
                    taken.insert(cell),
                    "{}: {} overlaps another panel",
                    dashboard.uid,
                    p["title"]
                );
            }
        }
        for name in ["datasource", "cluster", "job"] {
            assert!(
                json["templating"]["list"]
                    .as_array()
                    .is_some_and(|l| l.iter().any(|v| v["name"] == name)),
                "{name}"
            );
        }
    }
}

/// The widths are estimates in pixels, for a screen that is 1,440 pixels wide.
#[test]
fn titles_and_columns_fit_a_small_screen() {
    const GRID_UNIT: usize = 58;
    const CHARACTER: usize = 7;
    const TITLE_MARGINS: usize = 68;
    const MIN_COLUMN: usize = 150;
    const CELL_MARGINS: usize = 12;
    let mut cut = Vec::new();
    for dashboard in dashboards::all() {
        for panel in panels(&dashboard.json()) {
            let width = panel["gridPos"]["w"].as_u64().expect("a width") as usize * GRID_UNIT;
            let title = panel["title"].as_str().expect("a title");
            if title.len() * CHARACTER + TITLE_MARGINS > width {
                cut.push(title.to_owned());
            }
            let Some(columns) = panel["transformations"][1]["options"]["renameByName"].as_object()
            else {
                continue;
            };
            let column_width = width / columns.len().max(1);
            for header in columns.values().filter_map(Value::as_str) {
                if column_width < MIN_COLUMN.max(header.len() * CHARACTER + CELL_MARGINS) {
                    cut.push(format!("{title}: {header}"));
                }
            }
        }
    }
    assert_eq!(cut, [""; 0]);
}

/// On a new cluster, the first pods would otherwise predict a full pool.
#[test]
#[ignore = "needs tests/tools"]
fn forecasts_need_an_hour_of_history() {
    let series = [
        "ipam_ippool_size{ippool=\"p\"} 4096x90",
        "ipam_ippool_reserved{ippool=\"p\"} 0x90",
        "ipam_ippool_available{ippool=\"p\"} 4000-10x90",
    ];
    let mut checks = Vec::new();
    for dashboard in dashboards::all() {
        for (_, query) in queries(&dashboard.json()) {
            if !query.contains("deriv(") && !query.contains("predict_linear(") {
                continue;
            }
            for (time, forecasts) in [("55m", 0), ("65m", 1)] {
                checks.push(json!({
                    "expr": format!("count({query}) or vector(0)"),
                    "eval_time": time,
                    "exp_samples": [{ "labels": "{}", "value": forecasts }],
                }));
            }
        }
    }
    assert!(!checks.is_empty());
    test_rules(&[json!({
        "interval": "1m",
        "input_series": series.map(promtool::scraped),
        "promql_expr_test": checks,
    })]);
}

/// A failed action waits for its retry, and the reconciliations in between count as successful.
#[test]
#[ignore = "needs tests/tools"]
fn the_mode_is_failing_only_if_failures_last() {
    let [overview, ..] = dashboards::all();
    let overview = overview.json();
    let found = panels(&overview).into_iter().find(|p| p["title"] == "Mode");
    let tile = found.expect("a tile");
    let query = without_variables(tile["targets"][0]["expr"].as_str().expect("a query"));
    let states = tile["fieldConfig"]["defaults"]["mappings"][0]["options"]
        .as_object()
        .expect("states");
    let test = |(failures, word): (&str, &str)| {
        let state = states.values().find(|state| state["text"] == word);
        let failures = format!("ipam_gc_failures_total{{action=\"release-address\"}} {failures}");
        let series = [
            "ipam_operator_leader 1x60",
            "ipam_operator_mode{mode=\"enforce\"} 1x60",
            "ipam_operator_last_successful_pass_timestamp_seconds 0+60x60",
            &failures,
        ];
        json!({
            "name": failures,
            "interval": "1m",
            "input_series": series.map(promtool::scraped),
            "promql_expr_test": [{
                "expr": query,
                "eval_time": "55m",
                "exp_samples": [{ "labels": "{}", "value": state.expect("a state")["index"] }],
            }],
        })
    };
    test_rules(&[("0+0.2x60", "failing"), ("0x44 0+5x5 25x10", "enforce")].map(test));
}

/// Conventions that Grafana's dashboard-linter asks for; `.lint` in the chart names the exclusions.
#[test]
fn dashboards_follow_the_conventions_of_grafana() {
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    for dashboard in dashboards::all() {
        let json = dashboard.json();
        assert_eq!(json["editable"], false, "{}", dashboard.uid);
        for variable in list(&json["templating"]["list"]) {
            // 2 reloads the values when the time range changes.
            let reloads = variable["type"] != "query" || variable["refresh"] == 2;
            assert!(reloads, "{variable}");
        }
        for panel in panels(&json).iter().filter(|p| p["type"] != "row") {
            let title = &panel["title"];
            assert_eq!(panel["datasource"]["uid"], "${datasource}", "{title}");
            assert_ne!(panel["fieldConfig"]["defaults"]["unit"], "", "{title}");
            assert!(!list(&panel["targets"]).is_empty(), "{title}");
            for target in list(&panel["targets"]) {
                let query = target["expr"].as_str().expect("a query");
                let count = |part: &str| query.matches(part).count();
                assert_eq!(count("{job=~\"$job\""), series(query).len(), "{query}");
                assert_eq!(count("rate("), count("[$__rate_interval]"), "{query}");
                let of_counters = count("rate(") + count("increase(") + count("max_over_time(");
                assert!(count("_total{") <= of_counters, "{query}");
            }
        }
    }
}

/// Converts a metrics page into series for promtool: counters grow and available addresses decrease
/// by one per minute.
fn promtool_series(page: &str) -> Vec<Value> {
    let counters: BTreeSet<&str> = page
        .lines()
        .filter_map(|l| l.strip_prefix("# TYPE ")?.strip_suffix(" counter"))
        .collect();
    // No node of the example is low on room.
    assert!(!page.contains("ipam_node_room{"));
    let mut all = vec![
        promtool::scraped("up 1x400"),
        promtool::scraped("ipam_node_room{node=\"node-a\",ip_version=\"4\"} 1x400"),
    ];
    for line in page
        .lines()
        .filter(|l| !l.starts_with('#') && !l.is_empty())
    {
        let (name, value) = line.rsplit_once(' ').expect("a value");
        let of = name.split('{').next().expect("a name");
        let grows = counters.contains(of) || of.ends_with("_bucket") || of.ends_with("_total");
        let mut values = value.to_owned();
        let _ = write!(
            values,
            "{}x400",
            match of {
                _ if grows => "+1",
                "ipam_ippool_available" => "-0.001",
                _ => "+0",
            }
        );
        all.push(promtool::scraped(&format!("{name} {values}")));
    }
    all
}

/// Runs all queries on the metrics of an operator on a real cluster.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn dashboard_queries_return_data() {
    let installed = Installed::new(
        ApiGroup::V3,
        "examples/leaky-cluster.v3.yaml",
        &["--set", "config.gc.leakGracePeriod=2s"],
    )
    .await;
    installed.pod("ipam-0").await;
    let mut running = installed.start("ipam-0", None).await;
    let address = running.address();
    let page = || get(&address, "/metrics").map_or_else(String::new, |(_, page)| page);
    until(
        "an audit has finished and addresses were released",
        async || {
            let page = page();
            [
                "ipam_findings_last_audit_timestamp_seconds ",
                "ipam_operator_pass_duration_seconds_count{phase=\"execute\"} ",
                "ipam_operator_clock_skew_seconds ",
                "ipam_used_unallocated{",
            ]
            .iter()
            .all(|s| page.lines().any(|l| l.starts_with(s)))
        },
    )
    .await;
    let page = page();
    running.stop("-TERM");
    // The limits that docs/reference/metrics.md states.
    let of_calico = |line: &str| {
        let mut names = ipam_metrics::ALL.iter();
        names.any(|(name, ..)| line.starts_with(&format!("{name}{{")))
    };
    let lines = page.lines().filter(|line| line.starts_with("ipam_"));
    let ours = lines.filter(|line| !of_calico(line)).count();
    let pools = page.matches("\nipam_ippool_size{").count();
    assert!(
        ours <= 33 * pools + 800,
        "{ours} time series of {pools} pools"
    );
    let mut exprs = Vec::new();
    for dashboard in dashboards::all() {
        for (title, query) in queries(&dashboard.json()) {
            let marks = title.starts_with("annotation");
            // An annotation query returns data only when something has changed.
            let query = if marks {
                query.replace(" > 0", " >= 0")
            } else {
                query
            };
            exprs.push(
                json!({ "expr": format!("count({query}) > bool 0"), "eval_time": "390m",
                    "exp_samples": [{ "labels": "{}", "value": 1 }] }),
            );
        }
    }
    let n = exprs.len();
    // promtool loads the series and evaluates all rules once for each test.
    let tests = [json!({ "name": "dashboards", "interval": "1m",
        "input_series": promtool_series(&page), "promql_expr_test": exprs })];
    let output = tokio::task::spawn_blocking(move || test_rules(&tests))
        .await
        .expect("done");
    say(format_args!("{n} queries return data: {}", output.trim()));
}

#[test]
#[ignore = "needs tests/tools"]
fn dashboards_link_to_the_configured_runbooks() {
    let values = "grafanaDashboard.enabled=true,prometheusRule.runbookUrl=https://example.org/ipam";
    let text = helm(&["template", "charts/ipam-operator", "--set", values]).expect("rendered");
    assert_eq!(
        text.matches(r#""url": "https://example.org/ipam""#).count(),
        4
    );
}

/// Every alert has a section in the runbooks, and every section belongs to an existing alert.
#[test]
fn every_alert_has_a_runbook() {
    let text = std::fs::read_to_string(Path::new(&repo("docs/runbooks.md"))).expect("found");
    let sections: BTreeSet<&str> = text
        .lines()
        .filter_map(|l| l.strip_prefix("## IPAM"))
        .collect();
    let alerts: BTreeSet<&str> = ALERTS
        .iter()
        .filter_map(|a| a.name.strip_prefix("IPAM"))
        .collect();
    assert_eq!(sections, alerts);
    for part in text.split("\n## ").skip(1) {
        let name = part.lines().next().unwrap_or_default();
        if let Some(alert) = ALERTS.iter().find(|alert| alert.name == name) {
            let (n, unit) = alert.lasts.split_at(alert.lasts.len() - 1);
            let unit = if unit == "h" { "hour" } else { "minute" };
            let plural = if n == "1" { "" } else { "s" };
            let line = format!("\n*{:?}, after {n} {unit}{plural}.*\n", alert.severity);
            assert!(part.contains(&line), "{name}: {line}");
        }
    }
}

/// Returns the thresholds in the query of an alert, as a runbook writes them.
fn thresholds(query: &str) -> Vec<String> {
    let words: Vec<&str> = query.split([' ', ')']).collect();
    let comparisons = words.windows(2).filter(|pair| pair[0].starts_with('>'));
    let numbers = comparisons.filter_map(|pair| pair[1].parse::<f64>().ok());
    numbers
        .filter(|number| *number != 0.0 && *number != 1.0)
        .map(|number| {
            if number < 1.0 {
                format!("{:.0} %", number * 100.0)
            } else if query.starts_with("time() - ") {
                format!("{} minutes", number / 60.0)
            } else {
                number.to_string()
            }
        })
        .collect()
}

#[test]
fn runbooks_state_the_thresholds_of_their_alerts() {
    assert_eq!(
        thresholds("(a > 0.9) and b >= 64 and c > 0"),
        ["90 %", "64"]
    );
    let text = std::fs::read_to_string(repo("docs/runbooks.md")).expect("found");
    let mut missing = Vec::new();
    for alert in ALERTS {
        let heading = format!("\n## {}\n\n", alert.name);
        let (_, runbook) = text.split_once(&heading).expect("a runbook");
        let summary = runbook.split("\n\n").next().unwrap_or_default();
        for threshold in thresholds(alert.query) {
            if !summary.contains(&format!(" {threshold}")) {
                missing.push(format!("{}: {threshold}", alert.name));
            }
        }
    }
    assert_eq!(missing, [""; 0]);
}
