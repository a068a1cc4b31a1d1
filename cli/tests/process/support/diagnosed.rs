//! What `doctor` says about the dump of a cluster.

use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::cluster::{Examined as _, text};
use crate::support::printed::Printed;
use crate::support::wording::Wording;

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

    /// Returns the kinds of the problems that need a person.
    pub fn needed(&self) -> Vec<&str> {
        self.problems()
            .iter()
            .filter(|problem| problem["needsPerson"] == true)
            .map(|problem| text(&problem["kind"]))
            .collect()
    }

    /// Asserts the kinds of the problems that need a person, and the exit status that follows.
    #[track_caller]
    pub fn needs(&self, kinds: &[&str]) -> &Self {
        assert_eq!(self.needed(), kinds, "{:#}", self.item);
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

    /// Asserts the kinds of all problems, including those that need nobody.
    #[track_caller]
    pub fn reports(&self, kinds: &[&str]) -> &Self {
        let found: Vec<&str> = self
            .problems()
            .iter()
            .map(|problem| text(&problem["kind"]))
            .collect();
        assert_eq!(found, kinds, "{:#}", self.item);
        self
    }

    /// Asserts the objects that the first problem affects.
    #[track_caller]
    pub fn affects(&self, names: &[&str]) -> &Self {
        assert_eq!(
            self.problems()[0]["examples"],
            json!(names),
            "{:#}",
            self.item
        );
        self.affects_count(names.len())
    }

    /// Asserts the number of objects that the first problem affects.
    #[track_caller]
    pub fn affects_count(&self, count: usize) -> &Self {
        assert_eq!(self.problems()[0]["affected"], count, "{:#}", self.item);
        self
    }

    /// Applies [`Printed::suggests`] to the first problem.
    #[track_caller]
    pub fn suggests(&self, parts: &[&str]) -> &Self {
        printed_problem(&self.problems()[0]).suggests(parts);
        self
    }

    /// Applies [`Printed::mentions`] to the first problem.
    #[track_caller]
    pub fn mentions(&self, identifiers: &[&str]) -> &Self {
        printed_problem(&self.problems()[0]).mentions(identifiers);
        self
    }

    /// Records the first problem in the golden file of the test.
    pub fn worded(&self, wording: &Wording) -> &Self {
        printed_problem(&self.problems()[0]).worded(wording);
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

/// Returns the sentences and the commands of a problem, one in each line.
pub fn printed_problem(problem: &Value) -> Printed {
    let mut lines = vec![format!(
        "{}: {}",
        text(&problem["kind"]),
        text(&problem["cause"])
    )];
    for evidence in problem["evidence"].as_array().expect("a list") {
        lines.push(format!("  evidence: {}", text(evidence)));
    }
    for step in problem["steps"].as_array().expect("a list") {
        lines.push(format!("  step: {}", text(&step["text"])));
        if let Some(conditions) = step["makeSure"].as_str() {
            lines.push(format!("    makeSure: {conditions}"));
        }
        if let Some(command) = step["command"].as_str() {
            lines.push(format!("    {command}"));
        }
    }
    Printed(lines.join("\n"))
}
