//! Tests what the operator offers to users of version 251a9ad.

use serde_json::{Value, json};

use super::chart::until;
use super::{Running, get, operator};

const RUN: &str = "run --load examples/leaky-cluster.yaml --now 2026-11-29T20:35:20Z \
                   --listen 127.0.0.1:0 --mode audit";

fn start(more: &[&str]) -> Running {
    let args: Vec<&str> = RUN.split_whitespace().collect();
    Running::start(operator(&args).args(more))
}

#[test]
fn audit_trail_has_the_old_message_as_a_field() {
    for (old, current) in [
        ("address would be released", "would release address"),
        ("block would be given back", "would release block affinity"),
        (
            "cooled addresses would be freed",
            "would free addresses after cooldown",
        ),
    ] {
        let line = start(&["--log-format", "json"]).wait_for(current);
        let line: Value = serde_json::from_str(&line).expect("JSON");
        assert_eq!([&line["message"], &line["legacy_message"]], [current, old]);
    }
}

#[tokio::test]
async fn setting_selects_the_old_label_values_and_explanations() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let configure = |body: &str| {
        let text = format!("apiVersion: ipam-operator/v1\nkind: OperatorConfig\n{body}");
        std::fs::write(file.path(), text).expect("written");
    };
    configure("compatibility: 251a9ad");
    let mut running = start(&["--config", file.path().to_str().expect("text")]);
    let (address, admin) = (running.address(), running.address());
    let page_with = async |part: &str| {
        let page = || get(&address, "/metrics").unwrap_or_default().1;
        until(part, async || page().contains(part)).await;
        page()
    };
    let explained = |ip: &str| {
        let (_, text) = get(&admin, &format!("/explain?ip={ip}")).expect("answers");
        let all: Value = serde_json::from_str(&text).expect("JSON");
        json!(["verdict", "rule", "state", "reportedBy"].map(|key| &all[key]))
    };

    let page = page_with("ipam_gc_leaks{ippool=\"tunnels\",state=\"with_node\"} 2\n").await;
    for line in [
        "ipam_departed_nodes{state=\"in_use\"} 0",
        "ipam_gc_failures_total{action=\"release-address\",class=\"refused\"} 0",
        "ipam_gc_held_handles{reason=\"in_use\"} 1",
        "ipam_gc_reclamations_total{ippool=\"tunnels\",reason=\"node_gone\"} 0",
        "ipam_gc_refusals_total{reason=\"not_leader\"} 0",
        "ipam_operator_passes_total{result=\"not_ready\"} 0",
    ] {
        assert!(page.lines().any(|l| l == line), "{line}: {page}");
    }
    assert!(!page.contains("\"with-node\""), "sums would count twice");
    assert_eq!(
        json!(["fd00:10:48::e89", "10.48.7.0", "10.48.7.16", "192.0.2.1"].map(explained)),
        json!([
            ["leaked", "GCC-16", "handle_held", null],
            ["in-use", "GCC-14", null, "shop/web-02"],
            ["not allocated, or cooling", null, null, null],
            ["in no block", null, null, null],
        ])
    );

    configure("");
    let page = page_with("ipam_gc_leaks{ippool=\"tunnels\",state=\"with-node\"} 2\n").await;
    assert!(!page.contains("\"with_node\""));
    assert_eq!(
        explained("fd00:10:48::e89"),
        json!(["leaked", "pod-has-other-address", "handle-held", []])
    );
}
