//! Alerts and dashboards, written in a short form. The test that checks them also generates the
//! files of the chart.
//!
//! In a query, `M(x)` and `m(x)` are the maximum and minimum of a gauge over all replicas. `C(x)`
//! is the rate of a counter on all replicas, and `H(x)` its increase in the past hour. `$sel` is the
//! selector of the operator's series, and `$replica` is the list of labels that only distinguish
//! replicas.
//!
//! | | In a rule | In a panel |
//! |---|---|---|
//! | Labels that stay | all but those of a replica, because users route alerts by their own labels | only the metric's own, so that two installations count an address once |
//! | A gauge that has vanished | keeps its value for two minutes, so that a failover ends no alert | has no value |

pub mod cases;
pub mod dashboards;
pub mod mutants;
pub mod panels;
pub mod promtool;
pub mod rules;

use ipam_metrics::ALL;
use ipam_metrics::further::{FINDINGS, FURTHER, Visibility};

/// Target labels that differ between replicas, or before and after an upgrade. The last three come
/// from configurations that copy all labels of a pod.
const REPLICA: [&str; 9] = [
    "instance",
    "pod",
    "container",
    "endpoint",
    "service",
    "node",
    "pod_template_hash",
    "app_kubernetes_io_version",
    "helm_sh_chart",
];

/// Selector of the operator's series in alerts; the chart replaces it.
pub const SELECTOR: &str = "job=\"ipam-operator\"";

/// Selector of the operator's series in dashboards.
const PANEL_SELECTOR: &str = "job=~\"$job\", cluster=\"$cluster\"";

/// Expands the short form of a rule.
pub fn rule_query(short: &str) -> String {
    bridge_gaps(&aggregated(short))
}

/// Expands the short form of a rule, except that `bridged(x)` stands for each gauge.
fn aggregated(short: &str) -> String {
    expand(short, SELECTOR, |operator, name, series| {
        let own = own_labels(name);
        let dropped = REPLICA.into_iter().filter(|label| !own.contains(label));
        let dropped = Vec::from_iter(dropped).join(", ");
        format!("{operator} without ({dropped}) (bridged({series}))")
    })
}

/// Expands each `bridged(x)`. Its first half serves scrapes that are more than two minutes apart.
fn bridge_gaps(query: &str) -> String {
    let mut parts = query.split("bridged(");
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (series, rest) = split_argument(part);
        // A new leader replaces the gauges of the old one at once, with two exceptions. A standby
        // has conditions too, and its own must not end those of a leader that has just vanished.
        // And a new leader may confirm one kind of conflict before the others.
        let name = series.split('{').next().unwrap_or_default();
        let is_of_all = FURTHER
            .iter()
            .any(|of| of.name == name && of.shown == Visibility::Always);
        let or = if is_of_all || name == FINDINGS.name {
            "or"
        } else {
            "or on (cluster, namespace)"
        };
        out += &format!("{series} {or} last_over_time({series}[2m]){rest}");
    }
    out
}

/// Expands the short form of a panel.
fn panel_query(short: &str) -> String {
    expand(short, PANEL_SELECTOR, |operator, name, series| {
        let own = own_labels(name).join(", ");
        format!("{operator} by ({own}) ({series})")
    })
}

/// Returns the labels with which the operator exports a metric.
fn own_labels(name: &str) -> Vec<&'static str> {
    if let Some(histogram) = name.strip_suffix("_bucket") {
        return [own_labels(histogram), vec!["le"]].concat();
    }
    let of_calico = ALL.iter().map(|(name, _, labels)| (*name, *labels));
    let mut all = of_calico.chain(FURTHER.iter().map(|series| (series.name, series.labels)));
    let found = all.find(|(known, _)| *known == name);
    found
        .unwrap_or_else(|| panic!("no metric {name}"))
        .1
        .to_vec()
}

/// Splits a text at the first closing parenthesis outside of quotes.
fn split_argument(text: &str) -> (&str, &str) {
    let is_quoted = |at: usize| text[..at].matches('"').count() % 2 == 1;
    let mut ends = text.match_indices(')').map(|(at, _)| at);
    let end = ends.find(|at| !is_quoted(*at)).expect("a parenthesis");
    (&text[..end], &text[end + 1..])
}

/// Expands a short form. `combine` gets an aggregation operator, the name of a metric and the
/// expression for its series, and combines the replicas.
fn expand(short: &str, selector: &str, combine: impl Fn(&str, &str, &str) -> String) -> String {
    let mut out = String::new();
    let mut rest = short;
    while let Some(at) = rest.find(['M', 'm', 'C', 'H']) {
        let (before, from) = rest.split_at(at);
        out.push_str(before);
        let inside_name =
            out.ends_with(|c: char| c.is_ascii_alphanumeric() || c == '_' || c == ':');
        let Some(inside) = from[1..].strip_prefix('(').filter(|_| !inside_name) else {
            out.push_str(&from[..1]);
            rest = &from[1..];
            continue;
        };
        let (argument, after) = split_argument(inside);
        let (name, series) = match argument.split_once('{') {
            Some((name, matchers)) => (name, format!("{name}{{$sel, {matchers}")),
            None => (argument, format!("{argument}{{$sel}}")),
        };
        out.push_str(&match &from[..1] {
            "M" => combine("max", name, &series),
            "m" => combine("min", name, &series),
            "H" => combine("sum", name, &format!("increase({series}[1h])")),
            _ => combine("sum", name, &format!("rate({series}[$__rate_interval])")),
        });
        rest = after;
    }
    out.push_str(rest);
    out.replace("$replica", &REPLICA.join(", "))
        .replace("$sel", selector)
}

/// Returns the names of the series in an expanded query.
pub fn series(query: &str) -> Vec<String> {
    let mut names = Vec::new();
    let mut text = String::new();
    // Quoted text contains no names.
    for (i, part) in query.split('"').enumerate() {
        text.push_str(if i % 2 == 0 { part } else { "" });
    }
    for word in text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_' || c == ':')) {
        if ["ipam_", "process_", "ippool:"]
            .iter()
            .any(|p| word.starts_with(p))
            || word == "up"
        {
            names.push(word.to_owned());
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_queries_are_expanded() {
        let all = REPLICA.join(", ");
        let leaks = r#"ipam_gc_leaks{job="ipam-operator", state=~"(b)?"}"#;
        assert_eq!(
            rule_query(r#"M(ipam_gc_leaks{state=~"(b)?"}) > 0"#),
            format!(
                "max without ({all}) \
                 ({leaks} or on (cluster, namespace) last_over_time({leaks}[2m])) > 0"
            )
        );
        assert!(
            !rule_query("M(ipam_blocks)").contains("node"),
            "its own label"
        );
        assert_eq!(
            panel_query("sum(m(ipam_blocks)) + max(up{$sel})").replace(PANEL_SELECTOR, "s"),
            "sum(min by (ippool, node) (ipam_blocks{s})) + max(up{s})"
        );
        assert_eq!(
            series("max(ipam_a{x=\"ipam_b\"}) and up == process_c + ippool:d:max"),
            ["ipam_a", "up", "process_c", "ippool:d:max"]
        );
    }
}
