//! What a user sees: the alerts of Prometheus, and the dashboards of the chart as
//! `tests/rigs/panels/display.js` reports them.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};

use serde::Deserialize;
use serde_json::json;

use super::prometheus::Prometheus;
use crate::monitoring::FILES;
use crate::repo;

/// Time range of the graphs, in seconds.
const TIME_RANGE: u32 = 900;

/// What a panel displays. A coloured text ends with its colour, as in `0 (green)`.
#[derive(Debug, Deserialize)]
pub struct Panel {
    /// Title of the dashboard's row.
    pub section: String,
    pub title: String,
    /// The values of a tile, the header and rows of a table, or the rows of a legend.
    pub rows: Vec<Vec<String>>,
}

impl Panel {
    /// Returns each row as one text, with ` | ` between its cells.
    pub fn lines(&self) -> Vec<String> {
        self.rows.iter().map(|row| row.join(" | ")).collect()
    }
}

/// The running script.
struct Script {
    child: Child,
    answers: BufReader<ChildStdout>,
}

impl Drop for Script {
    fn drop(&mut self) {
        // The script ends with its input, which `wait` closes.
        drop(self.child.wait());
    }
}

pub struct Screens {
    pub prometheus: Prometheus,
    scrape_seconds: u32,
    script: RefCell<Script>,
}

impl Screens {
    /// Starts Prometheus for a chart with this scrape interval and these additional values.
    pub async fn start(scrape_seconds: u32, values: &[String]) -> Self {
        let monitored = format!(
            "serviceMonitor.enabled=true,serviceMonitor.interval={scrape_seconds}s,\
             prometheusRule.enabled=true"
        );
        let values = [&[monitored], values].concat().join(",");
        let prometheus = Prometheus::start(&values).await;
        let mut child = Command::new(repo("tests/rigs/panels/display.js"))
            .arg(prometheus.url())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("Node runs");
        let answers = BufReader::new(child.stdout.take().expect("piped"));
        Self {
            prometheus,
            scrape_seconds,
            script: RefCell::new(Script { child, answers }),
        }
    }

    /// Returns the panels of the dashboard `ipam-NAME` for a value of the label `cluster`, which is
    /// empty if the targets have no such label. The other variables have their initial values.
    pub fn dashboard(&self, name: &str, cluster: &str) -> Vec<Panel> {
        let request = json!({
            "file": repo(FILES).join(format!("dashboards/ipam-{name}.json")),
            "seconds": TIME_RANGE,
            "scrapeSeconds": self.scrape_seconds,
            "variables": { "cluster": cluster },
        });
        let mut script = self.script.borrow_mut();
        let input = script.child.stdin.as_mut().expect("piped");
        writeln!(input, "{request}").expect("the script runs");
        let mut answer = String::new();
        script.answers.read_line(&mut answer).expect("read");
        serde_json::from_str(&answer).expect("an answer; the script has printed its error above")
    }

    /// Returns the lines of a panel, or none if the dashboard has no such panel.
    pub fn lines(&self, dashboard: &str, cluster: &str, title: &str) -> Vec<String> {
        let panels = self.dashboard(dashboard, cluster);
        let found = panels.iter().find(|panel| panel.title == title);
        found.map(Panel::lines).unwrap_or_default()
    }

    pub fn top_row(&self, cluster: &str) -> TopRow {
        let tiles = self
            .dashboard("overview", cluster)
            .into_iter()
            .filter(|panel| panel.section == "Current state")
            .map(|panel| (panel.title.clone(), panel.lines().join(", ")));
        TopRow(tiles.collect())
    }

    /// Returns the names of the critical alerts that fire for a cluster.
    pub fn critical_alerts(&self, cluster: &str) -> BTreeSet<String> {
        let query =
            format!("ALERTS{{alertstate='firing', severity='critical', cluster='{cluster}'}}");
        self.prometheus.label_values(&query, "alertname")
    }
}

/// The text of each tile of the overview's top row, by title.
#[derive(Debug, PartialEq)]
pub struct TopRow(pub BTreeMap<String, String>);

impl TopRow {
    fn contains(&self, part: &str) -> bool {
        self.0.values().any(|text| text.contains(part))
    }

    pub fn has_red(&self) -> bool {
        self.contains("(red)")
    }

    /// Returns whether each tile has a value, and none is red or yellow.
    pub fn looks_healthy(&self) -> bool {
        let has_problem = self.has_red() || self.contains("(yellow)") || self.contains("No data");
        !self.0.is_empty() && !has_problem
    }
}
