//! What the program says about the dumps of small clusters.

use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::shell::{NOW, assert_says, dump, name, run};

/// Commands on the dump of a cluster.
pub trait Examined {
    /// Runs a command, and returns the items of its result, its notes and its exit status.
    fn run(&self, command: &[&str]) -> (Vec<Value>, String, i32);
    /// Asserts the exit status of `check`, and all that it finds: each entry is the start of `kind
    /// object: message`. Returns the entries of the result.
    fn finds(&self, status: i32, want: &[&str]) -> Vec<Value>;
    /// Asserts the exit status of `stuck`, and that it lists one pod, with this text in its reason.
    fn waits(&self, status: i32, reason: &str);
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
    fn finds(&self, status: i32, want: &[&str]) -> Vec<Value> {
        let (items, _, code) = self.run(&["check"]);
        let line = |item: &Value| {
            let [kind, object, message] = ["kind", "object", "message"].map(|f| text(&item[f]));
            format!("{kind} {object}: {message}")
        };
        let found: Vec<String> = items.iter().map(line).collect();
        let fits = found
            .iter()
            .zip(want)
            .all(|(line, want)| line.starts_with(want));
        assert!(fits && found.len() == want.len(), "{found:#?}");
        assert_eq!(code, status, "{found:#?}");
        items
    }

    #[track_caller]
    fn waits(&self, status: i32, reason: &str) {
        let (items, _, code) = self.run(&["stuck"]);
        let fits = matches!(&items[..], [pod] if text(&pod["reason"]).contains(reason));
        assert!(fits && code == status, "{reason}: {code}: {items:#?}");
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

/// Runs a command on the complete dump of a cluster, and applies [`assert_says`] to all it prints.
#[track_caller]
pub fn says(cluster: &Cluster, command: &str, parts: &[&str]) {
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
    let (out, notes, _) = run(&[&command[..], &["--from", name(&file), "--now", NOW]].concat());
    assert_says(&(out + &notes), parts);
}
