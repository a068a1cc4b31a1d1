//! The top of the overview: whether IPAM is healthy, and what to do next.

use ipam_diagnosis::{
    Command, Diagnosis, Line, Problem, Step, Target, capitalized, with_short_ids,
};
use maud::{Markup, html};

use super::rows::span;
use crate::observe::snapshot::StateSnapshot;
use crate::state::view::NotReady;

/// Maximum number of problems that are listed.
const PROBLEMS: usize = 6;
/// Maximum number of names of those whom a problem affects.
const NAMES: usize = 5;

/// Renders a diagnosis, or why there is none.
pub(super) fn verdict(
    diagnosis: &Result<Diagnosis, NotReady>,
    state: &StateSnapshot<'_>,
    target: &Target,
) -> Markup {
    let doctor = html! { code { (Command::ipamctl("doctor").line(target)) } };
    let Ok(diagnosis) = diagnosis else {
        return html! { section.verdict.incomplete {
            h1 { "IPAM health is unknown, because the operator cannot see the whole cluster." }
            p.note { "Run " (doctor) " to check the cluster directly." }
        } };
    };
    let problems = &diagnosis.problems;
    let mut shown = problems.iter().take(PROBLEMS).peekable();
    let worst = shown.next_if(|problem| problem.needs_person);
    html! {
        section.verdict.(diagnosis.verdict.as_str()) {
            h1 { (diagnosis.headline()) }
            div.sides {
                @if !problems.is_empty() { div {
                    @if let Some(worst) = worst {
                        h2 { (sentence(&worst.cause)) }
                        (details(worst, target))
                    }
                    @for problem in shown { (folded(problem, target)) }
                    @if problems.len() > PROBLEMS { p.note {
                        "Not shown: " (Problem::counted(&problems[PROBLEMS..])) "."
                    } }
                } }
                ul.lines { @for line in &diagnosis.lines { (area(line)) } }
            }
            p.note {
                @if let Some(at) = state.index_repair.at {
                    "This summary uses the " a href="/findings" { "findings" }
                    " of the last consistency check, which ran "
                    (span(state.now.wall - at)) " ago. "
                    "Address conflicts are checked continuously. "
                }
                "Run " (doctor) " for an up-to-date check that also covers each pod that is "
                "waiting for an IP address."
            }
        }
    }
}

/// Returns whether the problem that [`verdict`] shows unfolded has a permit, the only step with YAML.
pub(super) fn shows_permit(diagnosis: &Diagnosis) -> bool {
    diagnosis.problems.first().is_some_and(|worst| {
        worst.needs_person && worst.steps.iter().any(|step| step.yaml.is_some())
    })
}

/// Renders the line of an area. Its mark says in a word what its colour does.
fn area(line: &Line) -> Markup {
    html! {
        li {
            span.mark.(line.status.as_str()) { (line.status.word()) }
            span { strong { (line.area.title()) ": " } (with_code(&line.text)) }
        }
    }
}

/// Renders a problem of which only the cause shows at first.
fn folded(problem: &Problem, target: &Target) -> Markup {
    html! {
        details {
            summary {
                (sentence(&problem.cause))
                @if !problem.needs_person { span.soft { " No action is needed." } }
            }
            (details(problem, target))
        }
    }
}

fn details(problem: &Problem, target: &Target) -> Markup {
    html! {
        @if !problem.affected.names.is_empty() {
            p.note { "Affected: " (with_short_ids(&problem.affected.phrase(NAMES))) }
        }
        @for clause in &problem.evidence { p.note { (sentence(&with_short_ids(clause))) } }
        @if !problem.steps.is_empty() {
            ol { @for one in &problem.steps { li { (step(one, target)) } } }
        }
    }
}

fn step(step: &Step, target: &Target) -> Markup {
    html! {
        (sentence(&step.text))
        @for remark in step.remarks() { br; (sentence(&remark)) }
        @if let Some(command) = &step.command {
            @if !command.placeholders.is_empty() {
                " Replace " (command.placeholders.join(" and ")) "."
            }
            pre { (command.line(target)) }
        }
        @if let Some(yaml) = &step.yaml { pre { (yaml) } }
    }
}

/// Renders a clause as a sentence. A name at its start keeps its spelling.
pub(super) fn sentence(clause: &str) -> Markup {
    html! { (with_code(&capitalized(clause))) "." }
}

/// Renders a text, with the parts between backticks as code.
pub(super) fn with_code(text: &str) -> Markup {
    html! {
        @for (at, part) in text.split('`').enumerate() {
            @if at % 2 == 0 { (part) } @else { code { (part) } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clause_becomes_a_sentence_and_stays_text() {
        for (clause, want) in [
            ("set `mode` to <b>", "Set <code>mode</code> to &lt;b&gt;."),
            ("calico-node is down", "calico-node is down."),
            ("ü `<i>", "ü <code>&lt;i&gt;</code>."),
        ] {
            assert_eq!(sentence(clause).into_string(), want);
        }
    }
}
