//! A diagnosis as one screen.

use console::Color;
use ipam_diagnosis::{ClusterVerdict, Diagnosis, Line, Problem, Status, Target};

use crate::output::Screen;
use crate::steps::{heading, problem_text};

/// Width of the text, unless the terminal is narrower.
const WIDTH: usize = 80;
/// Number of lines after which no further problem is shown with its steps.
const HEIGHT: usize = 24;
/// Number of further problems that are named even if the screen is full.
const NAMED: usize = 3;
/// Column at which the text of an area begins.
const FIGURES_AT: usize = 27;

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
        ClusterVerdict::Healthy => Color::Green,
        ClusterVerdict::Incomplete => Color::Yellow,
        ClusterVerdict::Unhealthy => Color::Red,
    };
    let headline = screen.fold(&diagnosis.headline(), 0);
    let mut out = screen.paint(headline.trim_end(), colour) + "\n\n";
    out.extend(diagnosis.lines.iter().map(|line| area(line, screen)));
    let mut shown = 0;
    for problem in &diagnosis.problems {
        let text = problem_text(&label(&diagnosis.problems, shown), problem, target, screen);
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
            "Run commands without --from against the cluster that the dump came from.",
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
    format!("Problem {}: ", numbered.count())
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

/// Names the problems after the first `shown`: the worst, and others as far as their causes fit
/// into `room` lines.
fn rest(all: &[Problem], shown: usize, room: usize, screen: &Screen) -> String {
    if shown == all.len() {
        return String::new();
    }
    let mut named = String::new();
    for (index, problem) in all.iter().enumerate().skip(shown) {
        let text = heading(&label(all, index), problem, screen);
        let is_always_named = problem.needs_person && index < shown + NAMED;
        if !is_always_named && named.lines().count() + text.lines().count() > room {
            break;
        }
        named += &text;
    }
    let hint = format!(
        "Add -o wide to see the remaining details ({}).",
        Problem::counted(&all[shown..])
    );
    format!("\n{named}{}", screen.fold(&hint, 0))
}
