//! Reads the steps that the commands print.
//!
//! The wording of a step may change at any time. The test therefore takes only values from the text:
//! commands, addresses, prefix lengths and the paths of runbooks.

use std::net::IpAddr;

use ipnet::IpNet;
use serde_json::Value;

use super::commands::Command;
use super::dump::list;
use super::record::NAMESPACE;
use crate::support::cluster::text;

/// The word that a person replaces with a range of addresses.
pub const PLACEHOLDER: &str = "CIDR";
const PROGRAMS: [&str; 3] = ["ipamctl ", "kubectl ", "echo "];
pub const RUNBOOKS: &str = "docs/runbooks.md";
pub const DATA_RUNBOOK: &str = "#pods-that-keep-data";

#[derive(Clone, Debug, Default)]
pub struct Step {
    /// The instruction and its conditions.
    pub text: String,
    pub command: Option<String>,
    pub has_placeholder: bool,
    /// The number of waiting pods that the step promises to start.
    pub starts_pods: Option<usize>,
}

fn has_placeholder(command: &str) -> bool {
    command.contains(&format!("={PLACEHOLDER}"))
}

impl Step {
    /// Reads the `steps` in the JSON of `doctor` or `simulate`.
    pub fn from_json(steps: &Value) -> Vec<Self> {
        let read = |step: &Value| Self {
            text: format!("{} [{}]", text(&step["text"]), text(&step["makeSure"])),
            command: step["command"].as_str().map(Into::into),
            has_placeholder: !list(&step["placeholders"]).is_empty(),
            starts_pods: step["startsPods"].as_u64().map(|count| count as usize),
        };
        list(steps).iter().map(read).collect()
    }

    /// Reads a list of commands in the JSON of `drain`, which share one description.
    pub fn from_commands(description: &str, commands: &Value) -> Vec<Self> {
        let read = |command: &Value| Self {
            text: description.into(),
            command: Some(text(command).into()),
            has_placeholder: has_placeholder(text(command)),
            starts_pods: None,
        };
        list(commands).iter().map(read).collect()
    }

    /// Reads a remedy of `stuck` or `explain`, which has its commands between backticks. The steps
    /// end where the remedy refers to a runbook, unless that is an aside in parentheses.
    pub fn from_remedy(remedy: &str) -> Vec<Self> {
        let mut steps = Vec::new();
        let mut next = Self::default();
        for (at, part) in remedy.split('`').enumerate() {
            let is_command = at % 2 == 1 && PROGRAMS.iter().any(|name| part.starts_with(name));
            if is_command {
                next.command = Some(part.into());
                next.has_placeholder = has_placeholder(part);
                steps.push(std::mem::take(&mut next));
                continue;
            }
            next.text += part;
            let is_link = |word: &str| word.contains(RUNBOOKS) && !word.contains(')');
            if part.split(' ').any(is_link) {
                steps.push(next);
                break;
            }
        }
        steps
    }

    /// Returns the meaning of the command, if there is one that the test knows.
    pub fn parsed(&self) -> Option<Command> {
        Command::parse(self.command.as_ref()?)
    }

    fn words(&self) -> impl Iterator<Item = &str> {
        self.text
            .split([' ', ',', ';', '(', ')', '[', ']'])
            .map(|word| word.trim_end_matches('.'))
    }

    /// Returns the pod that a step without a command leaves to the runbook for pods that keep data.
    pub fn pod_with_data(&self) -> Option<&str> {
        if self.command.is_some() || !self.text.contains(DATA_RUNBOOK) {
            return None;
        }
        self.words()
            .find_map(|word| word.strip_prefix(NAMESPACE)?.strip_prefix('/'))
    }

    /// Returns the first prefix length that stands by itself, such as `/27`.
    pub fn prefix_length(&self) -> Option<u8> {
        self.words()
            .find_map(|word| word.strip_prefix('/')?.parse().ok())
    }

    /// Returns the ranges and single addresses in the text.
    pub fn ranges(&self) -> impl Iterator<Item = IpNet> {
        self.words().filter_map(|word| {
            let single = word.parse::<IpAddr>().map(IpNet::from);
            single.or_else(|_| word.parse()).ok()
        })
    }
}
