//! A route by namespace receives every alert of the chart.

use ipam_monitoring::cases::cases;
use ipam_monitoring::promtool;
use ipam_monitoring::rules::ALERTS;
use ipam_tests::control_plane::tool;
use serde_json::{Value, json};

use super::render;

/// Returns the rules of an operator in the namespace `ops`, which are stored in another one.
fn rules(values: &[&str]) -> Vec<Value> {
    let enabled = [
        "--set",
        "prometheusRule.enabled=true,prometheusRule.namespace=monitoring",
    ];
    let objects = render(&[&enabled, values].concat()).expect("valid");
    let group = &objects["PrometheusRule monitoring/ipam-operator"]["spec"]["groups"][0];
    group["rules"].as_array().expect("rules").clone()
}

#[test]
#[ignore = "needs tests/tools"]
fn every_alert_fires_with_the_namespace_of_the_operator() {
    let rules = rules(&[]);
    let cases = cases();
    let mut failures = Vec::new();
    for alert in ALERTS {
        let case = cases
            .iter()
            .find(|case| case.alert == alert.name && case.fires);
        let case = case.expect("a case in which the alert fires");
        let series: Vec<Value> = case.series.iter().map(|s| promtool::scraped(s)).collect();
        let test = json!({
            "name": alert.name,
            "interval": "1m",
            "input_series": series,
            "promql_expr_test": [{
                "expr": "group by (namespace) (ALERTS{alertstate=\"firing\"})",
                "eval_time": format!("{}m", case.at),
                "exp_samples": [{"labels": "{namespace=\"ops\"}", "value": 1}],
            }],
        });
        let own: Vec<&Value> = rules
            .iter()
            .filter(|rule| rule["alert"].is_null() || rule["alert"] == alert.name)
            .collect();
        let groups = json!({"groups": [{"name": "own", "rules": own}]});
        let file = ipam_tests::dumps::file(&groups.to_string());
        failures.extend(promtool::run(tool("promtool").as_ref(), file.path(), &[test]).err());
    }
    assert!(failures.is_empty(), "{}", failures.concat());
}

#[test]
#[ignore = "needs tests/tools"]
fn alert_labels_override_the_namespace() {
    let rules = rules(&["--set", "prometheusRule.alertLabels.namespace=team"]);
    let overridden = rules
        .iter()
        .filter(|rule| rule["labels"]["namespace"] == "team");
    assert_eq!(overridden.count(), ALERTS.len());
}
