//! A diagnosis as one screen.

use console::Color;
use ipam_accounting::plural::quantity;
use ipam_diagnosis::{Diagnosis, Line, Problem, Status, Step, Target, Verdict, with_short_ids};

use crate::output::Screen;

/// Width of the text, unless the terminal is narrower.
const WIDTH: usize = 80;
/// Number of lines after which no further problem is shown with its steps.
const HEIGHT: usize = 24;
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
        let text = details(&label(&diagnosis.problems, shown), problem, target, screen);
        let is_last = shown + 1 == diagnosis.problems.len();
        let reserved = if is_last { 0 } else { 3 };
        let fits = out.lines().count() + text.lines().count() + 1 + reserved <= HEIGHT;
        if shown > 0 && !fits && !screen.is_wide() {
            break;
        }
        out = out + "\n" + &text;
        shown += 1;
    }
    let mut commands = diagnosis.problems[..shown]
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
    out + &rest(&diagnosis.problems, shown, room, screen)
}

/// Returns what precedes the problem at an index: its number, unless it needs nobody.
fn label(all: &[Problem], index: usize) -> String {
    if !all[index].needs_person {
        return "Note: ".into();
    }
    let numbered = all[..=index].iter().filter(|problem| problem.needs_person);
    format!("{}. ", numbered.count())
}

/// Formats the cause of a problem after its label.
fn heading(label: &str, problem: &Problem, screen: &Screen) -> String {
    let cause = format!("{label}{}", sentence(&problem.cause, '.'));
    screen.fold(&cause, 3).trim_start_matches(' ').to_owned()
}

fn area(line: &Line, screen: &Screen) -> String {
    let word = line.status.word();
    let colour = match line.status {
        Status::Ok => Color::Green,
        Status::Attention | Status::NotChecked => Color::Yellow,
        Status::Problem => Color::Red,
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
    let mut out = heading(label, problem, screen);
    let (names, pieces) = if screen.is_wide() {
        (usize::MAX, usize::MAX)
    } else {
        (3, 2)
    };
    let fitted = |text: &str| {
        if screen.is_wide() {
            text.to_owned()
        } else {
            shortened(&with_short_ids(text))
        }
    };
    if problem.affected.count > 0 {
        let affected = fitted(&problem.affected.phrase(names));
        out += &screen.fold(&format!("Affected: {affected}"), 3);
    }
    for evidence in problem.evidence.iter().take(pieces) {
        out += &screen.fold(&sentence(&fitted(evidence), '.'), 3);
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

/// Names the problems after the first `shown`, as far as their causes fit into `room` lines.
fn rest(all: &[Problem], shown: usize, room: usize, screen: &Screen) -> String {
    if shown == all.len() {
        return String::new();
    }
    let mut named = String::new();
    for (index, problem) in all.iter().enumerate().skip(shown) {
        let text = heading(&label(all, index), problem, screen);
        if named.lines().count() + text.lines().count() > room {
            break;
        }
        named += &text;
    }
    let hint = format!("Add -o wide for the steps of {}.", Problem::counted(all));
    format!("\n{named}{}", screen.fold(&hint, 0))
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

/// Leaves out words in the middle of a long text.
fn shortened(text: &str) -> String {
    if text.chars().count() <= EVIDENCE {
        return text.into();
    }
    let words = Vec::from_iter(text.split(' '));
    let (start, later) = words.split_at(fitting(words.iter(), EVIDENCE / 4));
    let end = &later[later.len() - fitting(later.iter().rev(), EVIDENCE * 3 / 4)..];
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
