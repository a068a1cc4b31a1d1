//! What the program says about the dumps of small clusters.

use std::ops::Deref;

use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::printed::Printed;
use crate::support::shell::{NOW, dump, name, run};
use crate::support::wording::Wording;

/// The entries of the result of `check`.
#[derive(Debug)]
pub struct Findings(Vec<Value>);

impl Findings {
    /// Records their messages in the golden file of the test.
    pub fn worded(&self, wording: &Wording) -> &Self {
        wording.add_field(self, "message");
        self
    }
}

impl Deref for Findings {
    type Target = [Value];

    fn deref(&self) -> &[Value] {
        &self.0
    }
}

/// Commands on the dump of a cluster.
pub trait Examined {
    /// Runs a command, and returns the items of its result, its notes and its exit status.
    fn run(&self, command: &[&str]) -> (Vec<Value>, String, i32);
    /// Asserts the exit status of `check`, and all that it finds: each entry is `kind object`, or
    /// only the kind. Returns the entries of the result.
    fn finds(&self, status: i32, want: &[&str]) -> Findings;
    /// Asserts the exit status of `stuck`, that it lists one pod, and the kind of the problem that
    /// `doctor` reports for that pod. Returns the reason that `stuck` gives.
    fn waits(&self, status: i32, kind: &str) -> Printed;
}

impl Examined for Cluster {
    fn run(&self, command: &[&str]) -> (Vec<Value>, String, i32) {
        let file = dump(&self.0);
        let further = ["-o", "json", "--from", name(&file), "--now", NOW];
        let (text, notes, code) = run(&[command, &further].concat());
        let list: Value = serde_json::from_str(&text).unwrap_or_else(|_| panic!("{notes}"));
        let items = list["items"].as_array().expect("a list").clone();
        (items, notes, code.expect("not killed"))
    }

    #[track_caller]
    fn finds(&self, status: i32, want: &[&str]) -> Findings {
        let (items, _, code) = self.run(&["check"]);
        let line = |item: &Value| format!("{} {}", text(&item["kind"]), text(&item["object"]));
        let found: Vec<String> = items.iter().map(line).collect();
        let fits = found
            .iter()
            .zip(want)
            .all(|(line, want)| line == want || line.starts_with(&format!("{want} ")));
        assert!(fits && found.len() == want.len(), "{found:#?}");
        assert_eq!(code, status, "{found:#?}");
        Findings(items)
    }

    #[track_caller]
    fn waits(&self, status: i32, kind: &str) -> Printed {
        let (items, _, code) = self.run(&["stuck"]);
        assert_eq!((items.len(), code), (1, status), "{items:#?}");
        let pod = &items[0];
        let name = json!(format!("{}/{}", text(&pod["namespace"]), text(&pod["pod"])));
        let (diagnoses, ..) = self.run(&["doctor"]);
        let problems = diagnoses[0]["problems"].as_array().expect("a list");
        let is_of_pod = |problem: &Value| {
            problem["kind"] == kind
                && problem["examples"]
                    .as_array()
                    .expect("a list")
                    .contains(&name)
        };
        assert!(
            problems.iter().any(is_of_pod),
            "no {kind} for {name}: {problems:#?}"
        );
        Printed(text(&pod["reason"]).into())
    }
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Runs a command on the dump of a cluster, and returns its standard output and error.
pub fn on_dump(cluster: &Cluster, command: &[&str]) -> (String, String) {
    let file = dump(&cluster.0);
    let input = [
        "--from",
        name(&file),
        "--now",
        NOW,
        "--complete",
        "Pod,Node",
    ];
    let (out, err, _) = run(&[command, &input].concat());
    (out, err)
}

/// Returns the items of a command's result. Unlike [`Cluster::run`], it passes no time.
pub fn items(cluster: &Cluster, command: &[&str]) -> Vec<Value> {
    let file = dump(&cluster.0);
    let (json, notes, _) = run(&[command, &["-o", "json", "--from", name(&file)]].concat());
    let result: Value = serde_json::from_str(&json).unwrap_or_else(|_| panic!("{notes}"));
    result["items"].as_array().expect("a list").clone()
}

/// Runs a command on the complete dump of a cluster, in the wide format.
pub fn printed(cluster: &Cluster, command: &str) -> Printed {
    let command = Vec::from_iter(command.split(' ').chain(["-o", "wide"]));
    let objects = cluster.complete().0;
    // As in a dump of `collect`, a mark says that a kind without objects has none.
    let counts = [
        "BlockAffinity",
        "IPAMBlock",
        "IPAMHandle",
        "IPPool",
        "Namespace",
        "Node",
        "Pod",
    ]
    .map(|kind| {
        let count = objects
            .iter()
            .filter(|object| object["kind"] == kind)
            .count();
        format!("{kind}={count}")
    });
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects,
        "metadata": {"annotations": {"ipam-operator/objects": counts.join(",")}}});
    let file = ipam_tests::dumps::file(&list.to_string());
    let printed = Printed::by(&[&command[..], &["--from", name(&file), "--now", NOW]].concat());
    // A usage error would pass every assertion that something is not printed.
    printed.omits(&["try '--help'"]);
    printed
}
