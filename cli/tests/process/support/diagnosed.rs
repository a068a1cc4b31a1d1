//! What `doctor` says about the dump of a cluster.

use ipam_tests::lab::cluster::Cluster;
use serde_json::Value;

use crate::support::cluster::{Examined as _, text};

/// A diagnosis in JSON.
pub struct Diagnosed {
    pub item: Value,
    pub status: i32,
}

impl Diagnosed {
    pub fn of(cluster: &Cluster, options: &[&str]) -> Self {
        let (items, _, status) = cluster
            .complete()
            .run(&[&["doctor", "--complete", "Pod"], options].concat());
        let item = items[0].clone();
        Self { item, status }
    }

    pub fn problems(&self) -> &[Value] {
        self.item["problems"].as_array().expect("a list")
    }

    /// Asserts the kinds of the problems that need a person, and the exit status that follows.
    #[track_caller]
    pub fn needs(&self, kinds: &[&str]) -> &Self {
        let needed = self.problems().iter().filter(|p| p["needsPerson"] == true);
        let found = Vec::from_iter(needed.map(|problem| text(&problem["kind"])));
        assert_eq!(found, kinds, "{:#}", self.item);
        let status = if kinds.is_empty() { 0 } else { 2 };
        assert_eq!(self.status, status, "{:#}", self.item);
        self
    }

    /// Returns the commands of the first problem.
    pub fn commands(&self) -> Vec<&str> {
        let steps = self.problems()[0]["steps"].as_array().expect("a list");
        let commands = steps.iter().filter_map(|step| step["command"].as_str());
        commands.collect()
    }

    /// Asserts that the first problem contains a text.
    #[track_caller]
    pub fn says(&self, part: &str) -> &Self {
        let problem = &self.problems()[0];
        assert!(problem.to_string().contains(part), "{part}: {problem:#}");
        self
    }

    fn row(&self, name: &str) -> &Value {
        let areas = self.item["areas"].as_array().expect("a list");
        let area = areas.iter().find(|area| area["area"] == name);
        area.expect("exists")
    }

    pub fn area(&self, name: &str) -> &str {
        text(&self.row(name)["status"])
    }

    pub fn figures(&self, name: &str) -> &str {
        text(&self.row(name)["message"])
    }
}
