//! What `simulate` and `drain` plan for a cluster.

use std::collections::BTreeSet;
use std::process::Command;

use ipam_tests::lab::cluster::Cluster;
use ipam_tests::lab::objects::merge;
use serde_json::{Value, json};

use crate::support::cluster::text;
use crate::support::diagnosed::Diagnosed;
use crate::support::printed::Printed;
use crate::support::shell::{NOW, dump, name, run};

/// Returns the result of a command as JSON, and its exit status.
pub fn listed(cluster: Option<&Cluster>, command: &str) -> (Value, i32) {
    let (out, err, code) = ran(cluster, &format!("{command} -o json"));
    let list = serde_json::from_str(&out).unwrap_or_else(|_| panic!("{command}: {err}"));
    crate::support::schema::assert_described(&list);
    (list, code)
}

pub fn ran(cluster: Option<&Cluster>, command: &str) -> (String, String, i32) {
    let file = cluster.map(|cluster| dump(&cluster.0));
    let mut args: Vec<&str> = command.split_whitespace().collect();
    args.extend(
        file.iter()
            .flat_map(|file| ["--from", name(file), "--now", NOW]),
    );
    let (out, err, code) = run(&args);
    (out, err, code.expect("not killed"))
}

/// Asserts that each command fails with an error that contains a text.
pub fn refuses(cluster: Option<&Cluster>, cases: &[(&str, &str)]) {
    for (command, why) in cases {
        let (out, err, code) = ran(cluster, command);
        assert!(
            code == 1 && out.is_empty() && err.contains(why),
            "{command}: {code}: {out}{err}"
        );
    }
}

/// What `simulate` answers to a printed command.
pub struct Simulated {
    pub commands: Vec<String>,
    refusal: String,
    status: i32,
}

impl Simulated {
    /// Runs a command of `simulate` on the dump of a cluster, with a range for its placeholder.
    pub fn of(cluster: &Cluster, command: &str, range: &str) -> Self {
        let file = dump(&cluster.complete().0);
        let command = command.replace("CIDR", range);
        let words = command.split(' ').skip(1);
        let mut words = Vec::from_iter(words.filter(|word| !word.starts_with("--from")));
        words.extend(["-o", "json", "--now", NOW, "--from", name(&file)]);
        let (output, notes, status) = run(&words);
        let result: Value = serde_json::from_str(&output).unwrap_or_else(|_| panic!("{notes}"));
        let steps = result["summary"]["steps"].as_array().into_iter().flatten();
        Self {
            commands: steps.map(|step| text(&step["command"]).into()).collect(),
            refusal: text(&result["summary"]["refusal"]).into(),
            status: status.expect("not killed"),
        }
    }

    /// Asserts that there is a refusal instead of commands, and returns the refusal.
    #[track_caller]
    pub fn refused(&self) -> Printed {
        assert_ne!(self.refusal, "");
        assert_eq!(self.commands, [""; 0]);
        assert_eq!(self.status, 2);
        Printed(self.refusal.clone())
    }
}

/// Returns the object that a command would send to the server.
pub fn created(command: &str) -> Value {
    assert!(command.ends_with("| kubectl create -f -"), "{command}");
    let script = command.replace("kubectl create -f -", "cat");
    let output = Command::new("sh").args(["-c", &script]).output();
    serde_json::from_slice(&output.expect("runs").stdout).expect("JSON")
}

/// Returns a cluster after a printed command has patched one of its pools.
pub fn patched(mut cluster: Cluster, command: &str) -> Cluster {
    let words = shlex::split(command).expect("a command");
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let ["kubectl", "patch", object, "--type", "merge", "-p", patch] = words[..] else {
        panic!("not a patch: {command}");
    };
    let name = object.strip_prefix("ippools.crd.projectcalico.org/");
    let pool = cluster
        .0
        .iter_mut()
        .find(|o| o["kind"] == "IPPool" && o["metadata"]["name"].as_str() == name);
    merge(
        pool.expect("a pool"),
        serde_json::from_str(patch).expect("JSON"),
    );
    cluster
}

/// Returns the prefix lengths that a text has without an address, such as `/24`.
pub fn prefix_lengths(text: &str) -> BTreeSet<u8> {
    text.split_whitespace()
        .filter_map(|word| {
            word.strip_prefix('/')?
                .trim_end_matches([',', '.'])
                .parse()
                .ok()
        })
        .collect()
}

/// Returns the pool that a command would create, with the smallest range from `start` that its
/// step permits.
pub fn pool_of(cluster: &Cluster, found: &Diagnosed, start: &str) -> Value {
    let steps = found.item["problems"][0]["steps"]
        .as_array()
        .expect("a list");
    let step = steps.iter().find(|s| s["placeholders"] == json!(["CIDR"]));
    let step = step.unwrap_or_else(|| panic!("{:#}", found.item));
    let prefix = prefix_lengths(text(&step["makeSure"]))
        .pop_first()
        .expect("a prefix length");
    let cidr = format!("{start}/{prefix}");
    created(&Simulated::of(cluster, text(&step["command"]), &cidr).commands[0])
}

/// Adds the pool of [`pool_of`].
pub fn with_pool_at(mut cluster: Cluster, found: &Diagnosed, start: &str) -> Cluster {
    let pool = pool_of(&cluster, found, start);
    cluster.0.push(pool);
    cluster
}
