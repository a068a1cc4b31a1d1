//! A real Prometheus on loopback, configured from the chart's ServiceMonitor and PrometheusRule.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use ipam_tests::control_plane::{Process, free_ports, helm};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::chart::until;
use crate::get;
use crate::objects::objects;

pub struct Prometheus {
    _process: Process,
    folder: TempDir,
    address: String,
}

fn items(list: &Value) -> &[Value] {
    list.as_array().expect("a list")
}

impl Prometheus {
    /// Starts the program that `PROMETHEUS` names, for a chart with these values.
    pub async fn start(values: &str) -> Self {
        let chart = "charts/ipam-operator";
        let rendered = helm(&[
            "template",
            "ipam-operator",
            chart,
            "-n",
            "ops",
            "--set",
            values,
        ]);
        let rendered = objects(&rendered.expect("valid"));
        let endpoint = &rendered["ServiceMonitor ops/ipam-operator"]["spec"]["endpoints"][0];
        let relabelings = items(&endpoint["relabelings"]).iter().map(
            |rule| json!({"target_label": rule["targetLabel"], "replacement": rule["replacement"]}),
        );
        let config = json!({
            "global": {"evaluation_interval": endpoint["interval"]},
            "rule_files": ["rules.json"],
            "scrape_configs": [{
                "job_name": "serviceMonitor/ops/ipam-operator/0",
                "metrics_path": endpoint["path"],
                "honor_labels": endpoint["honorLabels"],
                "scrape_interval": endpoint["interval"],
                "scrape_timeout": endpoint["scrapeTimeout"],
                "relabel_configs": Value::from_iter(relabelings),
                "file_sd_configs": [{"files": ["targets.json"], "refresh_interval": "1s"}],
            }],
        });
        let folder = tempfile::tempdir().expect("a folder");
        let file = |name: &str| folder.path().join(name);
        let rules = &rendered["PrometheusRule ops/ipam-operator"]["spec"];
        std::fs::write(file("rules.json"), rules.to_string()).expect("written");
        std::fs::write(file("config.json"), config.to_string()).expect("written");
        let address = format!("127.0.0.1:{}", free_ports()[0]);
        let args = [
            format!("--config.file={}", file("config.json").display()),
            format!("--storage.tsdb.path={}", file("data").display()),
            format!("--web.listen-address={address}"),
        ];
        let program = std::env::var("PROMETHEUS").expect("set by tests/long/monitoring");
        let process = Process::start(Path::new(&program), &args, &file("log"));
        until("Prometheus is ready", async || {
            assert!(
                !process.has_ended(),
                "{:?}",
                std::fs::read_to_string(file("log"))
            );
            get(&address, "/-/ready").is_some_and(|(head, _)| head.contains("200"))
        })
        .await;
        Self {
            _process: process,
            folder,
            address,
        }
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Sets the targets: the name and address of each pod. They get the labels that the Prometheus
    /// operator gives, and the labels `node` and `team` of a user.
    pub fn scrape(&self, pods: &[(&str, &str)]) {
        let targets = pods.iter().map(|(pod, address)| {
            json!({"targets": [address], "labels": {"namespace": "ops", "service": "ipam-operator",
                "endpoint": "metrics", "container": "ipam-operator", "pod": pod,
                "node": format!("node-of-{pod}"), "team": "network"}})
        });
        self.set_targets(&targets.collect());
    }

    /// Sets the targets: the name of each cluster, and the address of its only replica.
    pub fn scrape_clusters(&self, clusters: &[(&str, &str)]) {
        let targets = clusters.iter().map(|(cluster, address)| {
            let labels = json!({ "cluster": cluster, "namespace": "ops", "pod": "pod-0" });
            json!({ "targets": [address], "labels": labels })
        });
        self.set_targets(&targets.collect());
    }

    fn set_targets(&self, targets: &Value) {
        let file = self.folder.path().join("targets.json");
        std::fs::write(file, targets.to_string()).expect("written");
    }

    fn ask(&self, path: &str) -> Value {
        let (head, body) = get(&self.address, &format!("/api/v1/{path}")).expect("answers");
        assert!(head.contains("200"), "{path}: {body}");
        serde_json::from_str::<Value>(&body).expect("JSON")["data"].take()
    }

    /// Runs a query, which must succeed.
    fn query(&self, query: &str) -> Value {
        let query: String = form_urlencoded::byte_serialize(query.as_bytes()).collect();
        self.ask(&format!("query?query={query}"))
    }

    /// Returns the values of a label in the result of a query.
    pub fn label_values(&self, query: &str, label: &str) -> BTreeSet<String> {
        items(&self.query(query)["result"])
            .iter()
            .map(|sample| sample["metric"][label].as_str().expect("a label").into())
            .collect()
    }

    /// Returns the values of a query.
    pub fn values(&self, query: &str) -> Vec<f64> {
        let answer = self.query(query);
        let value = |sample: &Value| sample["value"][1].as_str()?.parse().ok();
        let samples = items(&answer["result"]).iter();
        samples
            .map(|sample| value(sample).expect("a number"))
            .collect()
    }

    /// Returns the firing alerts by name, each with its labels and the time since which it is active.
    /// No rule may have failed.
    pub fn firing(&self) -> BTreeMap<String, Value> {
        let mut firing = BTreeMap::new();
        for rule in items(&self.ask("rules")["groups"][0]["rules"]) {
            assert_ne!(rule["health"], "err", "{rule}");
            if rule["state"] == "firing" {
                let [alert] = items(&rule["alerts"]) else {
                    panic!("one cause has several alerts: {rule}");
                };
                let name = rule["name"].as_str().expect("a name");
                firing.insert(
                    name.into(),
                    json!({"labels": alert["labels"], "since": alert["activeAt"]}),
                );
            }
        }
        firing
    }
}
