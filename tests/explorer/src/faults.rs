//! The planted faults of `tests/data/faults.yaml`: wrong algorithms that the explorer or a test must
//! notice.
//!
//! All faults are applied to one copy of the sources, each behind a condition on the environment
//! variable [`VARIABLE`], so that the copy is compiled only once.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::fs;
use std::ops::Range;
use std::path::Path;

use serde::Deserialize;

use crate::operator::{self, Scenario};
use crate::ops::Op;
use crate::seeds::Seed;
use crate::{FaultLimit, explore, replay};

/// The environment variable that names the active fault of a patched copy.
pub const VARIABLE: &str = "IPAM_PLANTED_FAULT";

/// A wrong algorithm.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    /// Unique name.
    pub name: String,
    /// What must notice it.
    pub noticed_by: Noticer,
    changes: Vec<Change>,
}

/// What notices a fault.
#[derive(Debug, Deserialize)]
#[serde(untagged, deny_unknown_fields)]
pub enum Noticer {
    /// Schedules, among which one must break a rule.
    Explorer(Schedules),
    /// A test of the programs, which must fail.
    Test {
        /// Its name in the test binary `process` of `ipamctl`.
        test: String,
        /// For each failure that it must print, the words of one line.
        failures: Vec<Vec<String>>,
    },
}

/// A set of schedules.
#[derive(Debug, Deserialize)]
#[serde(untagged, deny_unknown_fields)]
pub enum Schedules {
    /// All orders of concurrent operations of the library.
    Library {
        /// Name of the [`Seed`].
        seed: String,
        /// Names of the [`Op`]s.
        operations: Vec<String>,
    },
    /// All schedules of a scenario of the operator.
    Operator {
        /// Name of the [`Scenario`].
        scenario: String,
        /// A part of the text of the rule that breaks.
        rule: String,
        /// Whether random schedules must notice the fault as well.
        #[serde(default)]
        random: bool,
    },
}

/// The replacement of one expression.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Change {
    file: String,
    old: String,
    new: String,
}

/// Returns all faults.
///
/// # Panics
/// The file is not valid.
pub fn all() -> Vec<Fault> {
    let text = fs::read_to_string(ipam_tests::repo("tests/data/faults.yaml")).expect("found");
    yaml_serde::from_str(&text).expect("tests/data/faults.yaml is valid")
}

impl Schedules {
    /// Returns the first schedule that breaks a rule, and the rule.
    pub fn violation(&self) -> Option<(String, String)> {
        match self {
            Self::Library { seed, operations } => {
                let ops: Vec<Op> = operations.iter().map(|op| named(Op::ALL, op)).collect();
                let limit = if ops.len() > 2 {
                    FaultLimit::None
                } else {
                    FaultLimit::One
                };
                explore(named(Seed::ALL, seed), &ops, limit).violation
            }
            Self::Operator { scenario, .. } => {
                operator::explore(named(Scenario::ALL, scenario)).violation
            }
        }
    }

    /// Runs one schedule again.
    ///
    /// # Errors
    /// A decision is not possible, or the schedule breaks a rule.
    pub fn replay(&self, schedule: &str) -> Result<(), String> {
        match self {
            Self::Library { .. } => replay(schedule),
            Self::Operator { scenario, .. } => {
                operator::replay(named(Scenario::ALL, scenario), schedule)
            }
        }
    }
}

fn named<T: Copy + Debug>(all: &[T], name: &str) -> T {
    let found = all.iter().find(|item| format!("{item:?}") == name);
    *found.unwrap_or_else(|| panic!("{name} is none of {all:?}"))
}

/// Returns the files below `root` that the faults change, with their new text.
///
/// # Errors
/// A file cannot be read, or a change does not apply to it.
pub fn patched(root: &Path, faults: &[Fault]) -> Result<BTreeMap<String, String>, String> {
    let read = |file: &str| fs::read_to_string(root.join(file)).map_err(|e| format!("{file}: {e}"));
    // For each file and expression, the conditional replacements that precede the expression.
    let mut branches = BTreeMap::<&str, BTreeMap<(usize, usize), String>>::new();
    for Fault { name, changes, .. } in faults {
        for Change { file, old, new } in changes {
            let at = locate(&read(file)?, old).map_err(|why| format!("{name}: {file}: {why}"))?;
            let of_file = branches.entry(file).or_default();
            let branch = format!("if {} {{ {new} }} else ", is_active(name));
            of_file
                .entry((at.start, at.end))
                .or_default()
                .push_str(&branch);
        }
    }
    let mut files = BTreeMap::new();
    for (file, branches) in branches {
        let mut text = read(file)?;
        let mut unchanged = text.len();
        for ((start, end), branches) in branches.into_iter().rev() {
            if end > unchanged {
                return Err(format!("{file}: two changes overlap"));
            }
            text.insert_str(end, " })");
            text.insert_str(start, &format!("({branches}{{ "));
            unchanged = start;
        }
        files.insert(file.to_owned(), text);
    }
    Ok(files)
}

/// Returns an expression that tells whether a fault is active. It needs no other crate.
fn is_active(name: &str) -> String {
    format!(
        "({{ static IS_ACTIVE: std::sync::LazyLock<bool> = std::sync::LazyLock::new(||
            std::env::var({VARIABLE:?}).is_ok_and(|active| active == {name:?})); *IS_ACTIVE }})"
    )
}

/// Returns the place of the expression that `old` marks. White space is ignored, so that
/// reformatted code still matches.
fn locate(text: &str, old: &str) -> Result<Range<usize>, String> {
    let old: String = old.split_whitespace().collect();
    let [before, expression, after] = old.split(['«', '»']).collect::<Vec<_>>()[..] else {
        return Err(format!("no expression is marked in {old}"));
    };
    let visible = text.char_indices().filter(|(_, c)| !c.is_whitespace());
    let offsets: Vec<usize> = visible.flat_map(|(at, c)| at..at + c.len_utf8()).collect();
    let text: String = text.split_whitespace().collect();
    let pattern = [before, expression, after].concat();
    match text.match_indices(&pattern).collect::<Vec<_>>()[..] {
        [(at, _)] => {
            let start = at + before.len();
            Ok(offsets[start]..offsets[start + expression.len() - 1] + 1)
        }
        ref found => Err(format!("{old} has {} matches, not one", found.len())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fault_applies() {
        let faults = all();
        let files = patched(&ipam_tests::repo("."), &faults).unwrap_or_else(|e| panic!("{e}"));
        for Fault { name, changes, .. } in &faults {
            let condition = format!("active == {name:?})");
            let found = files.values().map(|text| text.matches(&condition).count());
            assert_eq!(found.sum::<usize>(), changes.len(), "{name}");
        }
    }

    /// The scenarios of the operator are all explored by tests of their own.
    #[test]
    #[ignore = "run by tests/long/explorer"]
    fn the_schedules_of_the_library_break_no_rule_without_their_fault() {
        for fault in all() {
            if let Noticer::Explorer(schedules @ Schedules::Library { .. }) = &fault.noticed_by {
                assert_eq!(schedules.violation(), None, "{}", fault.name);
            }
        }
    }

    #[test]
    fn every_fault_names_schedules_that_exist() {
        for fault in all() {
            match &fault.noticed_by {
                Noticer::Explorer(Schedules::Operator { scenario, .. }) => {
                    named(Scenario::ALL, scenario);
                }
                Noticer::Explorer(Schedules::Library { seed, operations }) => {
                    named(Seed::ALL, seed);
                    for operation in operations {
                        named(Op::ALL, operation);
                    }
                }
                Noticer::Test { .. } => {}
            }
        }
    }

    #[test]
    fn an_expression_is_found_once_whatever_its_white_space() {
        let text = "// é\nlet a = b\n    .c();\nlet d = b.c();";
        assert_eq!(
            locate(text, "a = «b.c()»").map(|at| &text[at]),
            Ok("b\n    .c()")
        );
        assert_eq!(
            locate(text, "«b.c()»"),
            Err("«b.c()» has 2 matches, not one".into())
        );
        assert_eq!(
            locate(text, "«e»x"),
            Err("«e»x has 0 matches, not one".into())
        );
    }
}
