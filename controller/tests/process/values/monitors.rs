//! What is enabled exists and is valid, however the chart is rendered.

use super::render;

const ENABLED: &str = "serviceMonitor.enabled=true,prometheusRule.enabled=true";

#[test]
#[ignore = "needs tests/tools"]
fn monitors_are_left_out_only_if_the_cluster_is_known_to_lack_their_kinds() {
    for (kinds, exists) in [(&[][..], true), (&["-a", "apps/v1/Deployment"], false)] {
        let objects = render(&[&["--set", ENABLED], kinds].concat()).expect("valid");
        for kind in ["ServiceMonitor", "PrometheusRule"] {
            let name = format!("{kind} ops/ipam-operator");
            assert_eq!(objects.contains_key(&name), exists, "{kind} {kinds:?}");
        }
    }
}

#[test]
#[ignore = "needs tests/tools"]
fn a_scrape_timeout_never_exceeds_its_interval() {
    for (section, kind, endpoints) in [
        ("serviceMonitor", "ServiceMonitor", "endpoints"),
        ("podMonitor", "PodMonitor", "podMetricsEndpoints"),
    ] {
        for (value, timeout) in [
            ("interval=15s", "15s"),
            ("interval=1m", "25s"),
            ("interval=900ms", "900ms"),
            ("scrapeTimeout=1m", "30s"),
            ("endpoint.interval=10s", "10s"),
        ] {
            let values = format!("{section}.enabled=true,{section}.{value}");
            let objects = render(&["--set", &values]).expect("valid");
            let spec = &objects[&format!("{kind} ops/ipam-operator")]["spec"];
            assert_eq!(spec[endpoints][0]["scrapeTimeout"], timeout, "{values}");
        }
    }
}

/// Helm accepts a repeated key, but kustomize does not.
#[test]
#[ignore = "needs tests/tools"]
fn a_label_that_is_given_twice_is_rendered_once() {
    let own = [
        "podLabels",
        "deploymentLabels",
        "serviceAccount.labels",
        "metrics.service.labels",
        "serviceMonitor.additionalLabels",
        "prometheusRule.additionalLabels",
        "grafanaDashboard.extraLabels",
    ];
    let own = own.map(|map| format!("{map}.team=own")).join(",");
    let common = "commonLabels.team=all,commonLabels.helm\\.sh/chart=c";
    let values = format!("{ENABLED},grafanaDashboard.enabled=true,{common},{own}");
    let text = super::template(&["--set", &values]);
    for document in text.split("\n---\n") {
        yaml_serde::from_str::<yaml_serde::Value>(document).expect("no key is repeated");
    }
    // There are four dashboards.
    assert_eq!(text.matches("team: own").count(), 6 + 4);
}
