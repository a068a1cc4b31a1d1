//! What a failed test prints: the history of the pods, nodes and addresses that its message names,
//! the log lines about them, and the directory that keeps the full logs.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::time::Duration;
use std::{fs, io, panic};

use serde_json::Value;

use super::TestCluster;
use super::view::{ObservedAddress, Pod, tunnels};
use crate::crash::assert_no_crash_in_logs;
use crate::say;

/// Maximum number of lines that are printed from the history, and from each log.
const MAX_LINES: usize = 60;

thread_local! {
    static LAST_PANIC: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Lets a cluster that is dropped by a panic know the message, whichever assertion has failed.
pub fn remember_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            LAST_PANIC.set(panic.payload_as_str().unwrap_or_default().into());
            print(panic);
        }));
    });
}

/// A line for each change of a pod, node or address.
#[derive(Debug, Default)]
pub struct History {
    names: BTreeSet<String>,
    text: String,
}

impl History {
    pub fn pod(&mut self, at: Duration, name: &str, pod: Option<&Pod>) {
        self.add(at, name, &pod.map_or("deleted".into(), Pod::to_string));
    }

    pub fn node(&mut self, at: Duration, name: &str, node: Option<&Value>) {
        let describe = |node: &Value| {
            let uid = &node["metadata"]["uid"];
            format!("UID {uid}, tunnel {:?}, {}", tunnels(node), node["spec"])
        };
        self.add(at, name, &node.map_or("deleted".into(), describe));
    }

    pub fn address(&mut self, at: Duration, ip: IpAddr, slot: Option<&ObservedAddress>) {
        let state = slot.map_or("free".into(), ObservedAddress::to_string);
        self.add(at, &ip.to_string(), &state);
    }

    fn add(&mut self, at: Duration, name: &str, state: &str) {
        self.names.insert(name.into());
        self.text += &format!("{:.3} s  {name}  {state}\n", at.as_secs_f64());
    }

    /// Returns the objects that a message names. If it names none, these are the pods of the
    /// namespaces and workloads that it names.
    fn concerned(&self, message: &str) -> BTreeSet<&str> {
        let words: BTreeSet<&str> = words(message).collect();
        let names = || self.names.iter().map(String::as_str);
        let named: BTreeSet<&str> = names().filter(|name| words.contains(name)).collect();
        if !named.is_empty() {
            return named;
        }
        let is_below = |name: &str, word: &str| {
            name.strip_prefix(word)
                .is_some_and(|rest| word.contains('/') || rest.starts_with('/'))
        };
        names()
            .filter(|name| words.iter().any(|word| is_below(name, word)))
            .collect()
    }
}

/// Splits a text so that addresses and `namespace/name` stay whole.
fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && !"./:-".contains(c))
        .flat_map(|word| [word, word.trim_end_matches([':', '.'])])
}

/// Returns the last lines of a text that name one of the objects, below a heading.
fn excerpt(heading: &str, text: &str, objects: &BTreeSet<&str>) -> String {
    let is_relevant = |line: &&str| words(line).any(|word| objects.contains(word));
    let mut lines: Vec<&str> = text
        .lines()
        .rev()
        .filter(is_relevant)
        .take(MAX_LINES)
        .collect();
    if lines.is_empty() {
        return String::new();
    }
    lines.reverse();
    format!("\n== {heading}\n{}\n", lines.join("\n"))
}

/// Returns the name and the text of each log in a folder.
pub fn logs_in(folder: &Path) -> impl Iterator<Item = (PathBuf, String)> {
    let files = fs::read_dir(folder).expect("readable").flatten();
    files
        .filter(|file| file.path().extension().is_some_and(|e| e == "log"))
        .map(|file| {
            let text = fs::read_to_string(file.path()).unwrap_or_default();
            (file.file_name().into(), text)
        })
}

/// Writes logs to a new directory that outlasts the test.
fn keep(logs: &[(PathBuf, String)]) -> io::Result<PathBuf> {
    let folder = tempfile::TempDir::with_prefix("ipam-failure-")?.keep();
    for (name, text) in logs {
        fs::write(folder.join(name), text)?;
    }
    Ok(folder)
}

impl TestCluster {
    /// Keeps all logs, and returns what they say about the objects that a message names.
    pub fn describe_failure(&self, message: &str) -> String {
        let history = std::mem::take(&mut self.checker().history);
        // Later lines may list what other scenarios have not finished yet.
        let mut objects = history.concerned(message.lines().next().unwrap_or_default());
        if objects.is_empty() {
            objects = history.concerned(message);
        }
        // The operator logs the namespace and the name of a pod in separate fields.
        let pods = objects
            .clone()
            .into_iter()
            .filter_map(|name| name.split_once('/'));
        objects.extend(pods.map(|(_, pod)| pod));

        let mut logs = vec![("objects.log".into(), history.text.clone())];
        logs.extend(self.operators().read_logs());
        logs.extend(logs_in(&self.logs));
        let mut report: String = logs
            .iter()
            .filter(|(name, _)| name != Path::new("audit.log"))
            .map(|(name, text)| excerpt(&name.to_string_lossy(), text, &objects))
            .collect();
        report += &self.operators().logs();
        match keep(&logs) {
            Ok(folder) => format!("{report}\nThe full logs are in {}", folder.display()),
            Err(e) => format!("{report}\nThe full logs cannot be kept: {e}"),
        }
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            say(self.describe_failure(&LAST_PANIC.take()));
        }
        // A process can outlive the panic of a thread.
        assert_no_crash_in_logs(self.operators().read_logs());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_lines_about_the_named_objects_are_shown() {
        let mut history = History::default();
        for name in [
            "a/web-1",
            "a/web-12",
            "ab/db-1",
            "10.0.0.1",
            "10.0.0.12",
            "fd00::",
        ] {
            history.add(Duration::ZERO, name, "changed");
        }
        let shown = |message| {
            let text = excerpt("objects", &history.text, &history.concerned(message));
            let names = text.lines().filter_map(|line| line.split("  ").nth(1));
            names.collect::<Vec<_>>().join(" ")
        };
        assert_eq!(
            shown(r#"a: ["10.0.0.1 of a/web-1 is free"]"#),
            "a/web-1 10.0.0.1"
        );
        assert_eq!(shown("fd00:: is free"), "fd00::");
        assert_eq!(shown("a: 8 leaks are reclaimed"), "a/web-1 a/web-12");
        assert_eq!(shown("2 pods of ab/db run"), "ab/db-1");
        assert_eq!(shown("no replica leads"), "");
    }
}
