//! Problems and their steps as text, and steps as JSON.

use std::cell::RefCell;

use ipam_diagnosis::{Command, Problem, Step, Target, capitalized, quotes_event, with_short_ids};
use schemars::JsonSchema;
use serde::Serialize;

use crate::output::Screen;

/// Maximum number of characters of a quoted Event. Events begin with a long preamble.
const EVIDENCE: usize = 220;
/// Number of words that say what a piece of evidence is about, as in `Event of shop/web-1:`.
const LABEL_WORDS: usize = 3;
/// Indentation of commands.
const COMMANDS_AT: usize = 6;

/// One thing to do.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DiagnosedStep {
    /// What to do, and what it achieves.
    pub text: String,
    /// What a person must make sure of first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub make_sure: Option<String>,
    /// The command for a POSIX shell.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// Words of the command that a person must replace, such as `CIDR`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub placeholders: Vec<String>,
    /// Number of the problem's waiting pods that have addresses after this step, according to its
    /// simulation; missing if the step starts none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub starts_pods: Option<usize>,
}

impl DiagnosedStep {
    pub(crate) fn new(step: &Step, target: &Target) -> Self {
        let command = step.command.as_ref();
        Self {
            text: Step {
                conditions: Vec::new(),
                ..step.clone()
            }
            .instruction(),
            make_sure: step.joined_conditions(),
            command: command.map(|command| command.line(target)),
            placeholders: command.map(|c| c.placeholders.clone()).unwrap_or_default(),
            starts_pods: step.starts_pods,
        }
    }
}

/// Formats the steps of several remedies, and each command only once:
/// a second `kubectl create` would fail.
#[derive(Default)]
pub(crate) struct StepPrinter {
    printed: RefCell<Vec<Command>>,
    remedies: RefCell<Vec<Vec<Step>>>,
}

impl StepPrinter {
    /// Formats the steps of the next remedy.
    pub(crate) fn text(&self, steps: &[Step], target: &Target, screen: &Screen) -> String {
        let mut remedies = self.remedies.borrow_mut();
        if !steps.is_empty() && remedies.iter().any(|earlier| earlier == steps) {
            return screen.fold("The steps above also fix this problem.", 3);
        }
        remedies.push(steps.to_vec());
        let mut printed = self.printed.borrow_mut();
        let mut steps = steps.to_vec();
        for step in &mut steps {
            match step.command.take() {
                Some(command) if printed.contains(&command) => {
                    step.text = format!("as above, {}", step.text);
                    // What a placeholder must be can differ, such as the size of a pool.
                    if command.placeholders.is_empty() {
                        step.conditions.clear();
                    }
                }
                command => {
                    printed.extend(command.clone());
                    step.command = command;
                }
            }
        }
        steps_text(&steps, target, 3, screen)
    }
}

/// Formats a problem with its steps. `label`, such as a number, comes before its first line.
pub(crate) fn problem_text(
    label: &str,
    problem: &Problem,
    target: &Target,
    screen: &Screen,
) -> String {
    let mut out = heading(label, problem, screen);
    let (names, pieces) = if screen.is_wide() {
        (usize::MAX, usize::MAX)
    } else {
        (3, 2)
    };
    let fitted = |text: &str| {
        if screen.is_wide() {
            text.to_owned()
        } else if quotes_event(text) {
            shortened(&with_short_ids(text))
        } else {
            with_short_ids(text).to_string()
        }
    };
    if problem.affected.count > 0 {
        let affected = fitted(&problem.affected.phrase(names));
        out += &screen.fold(&format!("Affected: {affected}"), 3);
    }
    for evidence in problem.evidence.iter().take(pieces) {
        out += &screen.fold(&sentence(&fitted(evidence), '.'), 3);
    }
    // No step is left out: half a remedy may do harm.
    out + &steps_text(&problem.steps, target, 3, screen)
}

/// Formats the cause of a problem after its label.
pub(crate) fn heading(label: &str, problem: &Problem, screen: &Screen) -> String {
    let cause = format!("{label}{}", sentence(&problem.cause, '.'));
    screen.fold(&cause, 3).trim_start_matches(' ').to_owned()
}

/// Formats steps, each command on lines of its own, so that it can be pasted.
pub(crate) fn steps_text(
    steps: &[Step],
    target: &Target,
    indent: usize,
    screen: &Screen,
) -> String {
    let width = screen
        .width
        .map_or(usize::MAX, |w| w.saturating_sub(COMMANDS_AT));
    let mut out = String::new();
    for step in steps {
        let remarks = step.remarks();
        let end = if step.command.is_some() && remarks.is_empty() {
            ':'
        } else {
            '.'
        };
        out += &screen.fold(&sentence(&step.text, end), indent);
        for remark in remarks {
            out += &screen.fold(&sentence(&remark, '.'), indent);
        }
        let command = step.command.iter().flat_map(|c| c.lines(target, width));
        for line in command.chain(step.yaml.clone()) {
            out += &format!("{}{line}\n", " ".repeat(COMMANDS_AT));
        }
    }
    out
}

/// Returns a clause as a sentence.
pub(crate) fn sentence(clause: &str, end: char) -> String {
    let mut sentence = capitalized(clause.trim_end_matches('.'));
    if !sentence.ends_with('?') {
        sentence.push(end);
    }
    sentence
}

/// Leaves out words in the middle of a long text.
fn shortened(text: &str) -> String {
    if text.chars().count() <= EVIDENCE {
        return text.into();
    }
    let words: Vec<_> = text.split(' ').collect();
    let label = fitting(words.iter().take(LABEL_WORDS), EVIDENCE / 2);
    let (start, later) = words.split_at(fitting(words.iter(), EVIDENCE / 4).max(label));
    let end = &later[later.len() - fitting(later.iter().rev(), EVIDENCE * 3 / 4)..];
    if end.len() == later.len() {
        return text.into();
    }
    [start, &["…"], end].concat().join(" ")
}

/// Returns how many of the words fit into so many characters.
fn fitting<'a>(words: impl Iterator<Item = &'a &'a str>, room: usize) -> usize {
    let mut used = 0;
    let fits = |word: &&&str| {
        used += word.chars().count() + 1;
        used <= room
    };
    words.take_while(fits).count()
}
