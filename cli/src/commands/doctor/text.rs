//! A diagnosis as one screen.

use console::Color;
use ipam_accounting::plural::quantity;
use ipam_diagnosis::{Diagnosis, Line, Problem, Status, Step, Target, Verdict};

use crate::output::Screen;

/// Width of the text, unless the terminal is narrower.
const WIDTH: usize = 80;
/// Number of lines after which no further problem is shown with its steps.
const HEIGHT: usize = 24;
/// Number of problems that are named without their steps.
const NAMED: usize = 3;
/// Number of the steps of a problem that are shown.
const STEPS: usize = 4;
/// Maximum number of characters of a piece of evidence. Events begin with a long preamble.
const EVIDENCE: usize = 220;
/// Column at which the text of an area begins.
const FIGURES_AT: usize = 27;
/// Indentation of commands.
const COMMANDS_AT: usize = 6;

/// Returns a screen that is at most [`WIDTH`] columns wide, also in a pipe.
pub(super) fn narrowed(screen: &Screen) -> Screen {
    let mut screen = *screen;
    if !screen.is_wide() {
        screen.width = Some(screen.width.map_or(WIDTH, |width| width.min(WIDTH)));
    }
    screen
}

/// Formats the verdict, the areas and the worst problems. The format `wide` has all problems.
pub(super) fn screen(diagnosis: &Diagnosis, target: &Target, screen: &Screen) -> String {
    let screen = &narrowed(screen);
    let colour = match diagnosis.verdict {
        Verdict::Healthy => Color::Green,
        Verdict::Incomplete => Color::Yellow,
        Verdict::Unhealthy => Color::Red,
    };
    let headline = screen.fold(&diagnosis.headline(), 0);
    let mut out = screen.paint(headline.trim_end(), colour) + "\n\n";
    out.extend(diagnosis.lines.iter().map(|line| area(line, screen)));
    let mut shown = 0;
    for problem in &diagnosis.problems {
        let text = details(&label(shown, problem), problem, target, screen);
        let is_last = shown + 1 == diagnosis.problems.len();
        let reserved = if is_last { 0 } else { 3 };
        let fits = out.lines().count() + text.lines().count() + 1 + reserved <= HEIGHT;
        if shown > 0 && !fits && !screen.is_wide() {
            break;
        }
        out = out + "\n" + &text;
        shown += 1;
    }
    let (detailed, others) = diagnosis.problems.split_at(shown);
    let mut commands = detailed
        .iter()
        .flat_map(|p| &p.steps)
        .flat_map(|s| &s.command);
    if !target.files.is_empty() && commands.any(|command| command.needs_cluster()) {
        out += &screen.fold(
            "Commands without --from are for the cluster of the dump.",
            3,
        );
    }
    let room = HEIGHT.saturating_sub(out.lines().count() + 2);
    out + &rest(shown, others, room.min(NAMED), screen)
}

/// Returns what precedes a problem: its number, unless it needs nobody.
fn label(index: usize, problem: &Problem) -> String {
    if problem.needs_person {
        format!("{}. ", index + 1)
    } else {
        "Note: ".into()
    }
}

fn area(line: &Line, screen: &Screen) -> String {
    let (word, colour) = match line.status {
        Status::Ok => ("ok", Color::Green),
        Status::Attention => ("attention", Color::Yellow),
        Status::Problem => ("PROBLEM", Color::Red),
        Status::NotChecked => ("not checked", Color::Yellow),
    };
    let status = screen.paint(&format!("{word:<11}"), colour);
    let text = screen.fold(&line.text, FIGURES_AT);
    format!(
        "{:<12}  {status}  {}",
        line.area.title(),
        text.trim_start_matches(' ')
    )
}

/// Formats a problem with its steps. `label`, such as a number, comes before its first line.
pub(crate) fn details(label: &str, problem: &Problem, target: &Target, screen: &Screen) -> String {
    let cause = format!("{label}{}", sentence(&problem.cause, '.'));
    let mut out = screen.fold(&cause, 3).trim_start_matches(' ').to_owned();
    let (names, pieces) = if screen.is_wide() {
        (usize::MAX, usize::MAX)
    } else {
        (3, 2)
    };
    if problem.affected.count > 0 {
        out += &screen.fold(&format!("Affected: {}", problem.affected.phrase(names)), 3);
    }
    for evidence in problem.evidence.iter().take(pieces) {
        let evidence = if screen.is_wide() {
            evidence.clone()
        } else {
            shortened(evidence)
        };
        out += &screen.fold(&sentence(&evidence, '.'), 3);
    }
    let most = if screen.is_wide() { usize::MAX } else { STEPS };
    let (shown, others) = problem.steps.split_at(most.min(problem.steps.len()));
    out += &steps(shown, target, 3, screen);
    if !others.is_empty() {
        let more = quantity(others.len(), "more step", "more steps");
        out += &screen.fold(&format!("Add -o wide for {more}."), 3);
    }
    out
}

/// Formats steps, each command on lines of its own, so that it can be pasted.
pub(crate) fn steps(steps: &[Step], target: &Target, indent: usize, screen: &Screen) -> String {
    let width = screen
        .width
        .map_or(usize::MAX, |w| w.saturating_sub(COMMANDS_AT));
    let mut out = String::new();
    for step in steps {
        let end = if step.command.is_some() { ':' } else { '.' };
        out += &screen.fold(&sentence(&step.instruction(), end), indent);
        for line in step.command.iter().flat_map(|c| c.lines(target, width)) {
            out += &format!("{}{line}\n", " ".repeat(COMMANDS_AT));
        }
    }
    out
}

/// Names the first of the problems whose steps are not shown, each in one line.
fn rest(shown: usize, others: &[Problem], named: usize, screen: &Screen) -> String {
    if others.is_empty() {
        return String::new();
    }
    let mut out = String::from("\n");
    for (at, problem) in others.iter().take(named).enumerate() {
        let line = label(shown + at, problem) + &sentence(&problem.cause, '.');
        let line = ipam_objects::text::one_line(&line);
        out += &console::truncate_str(&line, screen.width.unwrap_or(WIDTH), "…");
        out.push('\n');
    }
    let all = shown + others.len();
    out + &screen.fold(
        &format!("Add -o wide for all {all} problems and their steps."),
        0,
    )
}

/// Returns a clause as a sentence.
pub(super) fn sentence(clause: &str, end: char) -> String {
    let mut sentence = clause.trim_end_matches('.').to_owned();
    // A name, such as that of a pod or a setting, keeps its spelling.
    let first_word = clause.split(' ').next().unwrap_or_default();
    if first_word
        .chars()
        .all(|c| c.is_ascii_lowercase() || c == ',')
        && let Some(first) = sentence.get_mut(..1)
    {
        first.make_ascii_uppercase();
    }
    if !sentence.ends_with('?') {
        sentence.push(end);
    }
    sentence
}

/// Leaves out the middle of a long text.
fn shortened(text: &str) -> String {
    let chars = Vec::from_iter(text.chars());
    if chars.len() <= EVIDENCE {
        return text.into();
    }
    let start = String::from_iter(&chars[..EVIDENCE / 4]);
    let end = String::from_iter(&chars[chars.len() - EVIDENCE * 3 / 4..]);
    format!("{start} … {end}")
}
