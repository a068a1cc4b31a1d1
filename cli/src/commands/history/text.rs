//! The result of `history` for people.

use std::net::IpAddr;

use chrono::SecondsFormat;
use ipam_accounting::Time;
use ipam_inspect::tenancy::{Answer, Cause, Doubt, Gap, History, Span, Tenancy};

use super::result::Period;
use crate::output::{Screen, TextTable, WIDE, text as column};

/// Number of gaps that are listed.
const GAPS: usize = 10;

const NOT_USE: &str = "The history shows allocations, not actual use. A pod can stop before its \
                       address is released, and can send traffic from an address that is not its \
                       own.";

/// What was read, as far as it decides what helps against an unknown answer.
#[derive(Clone, Copy)]
pub(super) struct Circumstances {
    pub has_lines: bool,
    pub has_state: bool,
    pub is_undated_dump: bool,
    pub is_live: bool,
}

fn shown(time: Time) -> String {
    time.to_rfc3339_opts(SecondsFormat::Secs, true)
}

/// Says why an answer is unknown or a list lacks all that has ended, and what helps.
pub(super) fn reason(answer: Option<Answer>, read: Circumstances) -> Option<String> {
    let doubt = match answer {
        None | Some(Answer::Unknown(_)) if !read.has_lines => return Some(no_lines(read)),
        Some(Answer::Unknown(doubt)) => doubt,
        _ => return None,
    };
    let date_it = "Say when the dump was taken with --dumped-at.";
    Some(match doubt {
        Doubt::Gap(gap) => {
            let remedy = match gap.cause {
                Cause::EndOfLogs if read.is_undated_dump && gap.from.is_some() => {
                    &format!("{date_it} The logs must end a minute after that.")
                }
                Cause::EndOfLogs if read.is_live && gap.from.is_some() => {
                    "Check that the operator runs and that its logs can be read."
                }
                Cause::EndOfLogs | Cause::LinesMissing => {
                    "Give all lines that contain \"tenancy=\" from then on with --logs."
                }
                Cause::NotObserved => {
                    "If another pod of the operator ran then, add its log with --logs."
                }
                Cause::Interrupted | Cause::Dropped | Cause::Undecodable => {
                    "If the log of another replica is missing, add it with --logs."
                }
            };
            format!(
                "A tenancy may have ended without a line {}. {remedy}",
                gap_text(&gap)
            )
        }
        Doubt::NoPresent if read.has_state => {
            "A tenancy that has not ended may be missing, because \
            blocks are missing or cannot be decoded: see `ipamctl check`."
                .into()
        }
        Doubt::NoPresent => "A tenancy that has not ended has no line yet. Add the present state: \
            the cluster, or a dump with --from."
            .into(),
        Doubt::PresentTooOld(_) if read.is_undated_dump => {
            format!("The dump may be older than that time. {date_it}")
        }
        Doubt::PresentTooOld(time) => format!(
            "The allocations are those of {}, and lack what began later. Use newer ones.",
            shown(time)
        ),
    })
}

fn no_lines(read: Circumstances) -> String {
    let give = if read.is_live {
        "If it is set, give exported logs with --logs."
    } else {
        "If it is set, give the logs of this cluster's operator with --logs."
    };
    format!(
        "No line of a tenancy was found. The operator writes them from the time at which \
         log.tenancies is true (in the chart: config.log.tenancies). {give}"
    )
}

fn gap_text(gap: &Gap) -> String {
    let when = match (gap.from.map(shown), gap.until.map(shown)) {
        (Some(from), Some(until)) => format!("between {from} and {until}"),
        (Some(from), None) => format!("after {from}"),
        (None, Some(until)) => format!("before {until}"),
        (None, None) => {
            return "at any time: the logs have no two markers with all lines between them".into();
        }
    };
    let why = match gap.cause {
        Cause::NotObserved => "the logs show no operator that observed",
        Cause::Interrupted => "the operator's watch had failed",
        Cause::Dropped => "the operator dropped lines",
        Cause::LinesMissing => "lines are missing, as after a rotation or a filter",
        Cause::Undecodable => "a block could not be decoded",
        Cause::EndOfLogs => "the logs cover nothing later",
    };
    format!("{when}: {why}")
}

fn owner(tenancy: &Tenancy) -> String {
    match (tenancy.owner.as_str(), tenancy.handle.as_str()) {
        ("", "") => "(no name)".into(),
        ("", handle) => format!("handle:{handle}"),
        (owner, _) => owner.into(),
    }
}

fn holder(span: &Span) -> String {
    match span.tenancy.node.as_str() {
        "" => owner(&span.tenancy),
        node => format!("{} on {node}", owner(&span.tenancy)),
    }
}

/// Returns the start and the end of a tenancy. The end is between two times, of which the second
/// has its date only if that differs.
fn times(span: &Span) -> [String; 2] {
    let from = span.tenancy.from.map_or("unknown".into(), shown);
    let last_seen = shown(span.last_seen);
    let end = match span.until {
        None => format!("not by {last_seen}"),
        Some(until) if until.date_naive() == span.last_seen.date_naive() => {
            format!("{last_seen} to {}", until.format("%H:%M:%SZ"))
        }
        Some(until) => format!("{last_seen} to {}", shown(until)),
    };
    [from, end]
}

/// Formats who had an address at a time.
pub(super) fn answer(
    ip: IpAddr,
    history: &History,
    time: Time,
    answer: Answer,
    reason: Option<&str>,
    screen: &Screen,
) -> String {
    let spans = &history.spans;
    let possible: Vec<&Span> = spans.iter().filter(|span| span.may_hold(time)).collect();
    let names = Vec::from_iter(possible.iter().map(|span| holder(span))).join(", or ");
    let who = match answer {
        Answer::Owner | Answer::Candidates { or_nobody: false } => names,
        Answer::Candidates { or_nobody: true } => format!("{names}, or nobody"),
        Answer::Nobody => "nobody".into(),
        Answer::Unknown(_) if possible.is_empty() => "unknown".into(),
        Answer::Unknown(_) => format!("unknown, possibly {names}"),
    };
    let mut text = screen.fold(&format!("{ip} at {}: {who}", shown(time)), 0);
    if let Answer::Candidates { .. } = answer {
        let why = if possible.iter().any(|span| span.tenancy.from.is_none()) {
            "An allocation has no timestamp, so its start time is unknown."
        } else {
            "The owner is uncertain because the time is too close to the start or end of an \
             allocation."
        };
        text += &screen.fold(why, 0);
    }
    text.extend(reason.map(|reason| screen.fold(reason, 0)));

    // The neighbours show how much depends on the exact time.
    let before = spans.iter().rfind(|span| span.is_before(time));
    let after = spans.iter().find(|span| span.is_after(time));
    let mut table = TextTable::new([
        column("HAD IT", 0),
        column("OWNER", 0),
        column("NODE", 3),
        column("FROM", 1),
        column("ENDED", 2),
        column("POOL", WIDE),
        column("HANDLE", WIDE),
    ]);
    let then = possible.into_iter().map(|span| {
        let is_certain = span.holds(time);
        (if is_certain { "then" } else { "possibly" }, span)
    });
    let rows = before.map(|span| ("earlier", span)).into_iter().chain(then);
    for (when, span) in rows.chain(after.map(|span| ("later", span))) {
        let Tenancy { node, handle, .. } = span.tenancy.clone();
        let [from, end] = times(span);
        let owner = owner(&span.tenancy);
        table.row([
            when.into(),
            owner,
            node,
            from,
            end,
            span.pool.clone(),
            handle,
        ]);
    }
    if !table.is_empty() {
        text += &format!("\n{}", table.render(screen));
    }
    text + "\n" + &screen.fold(NOT_USE, 0)
}

/// Formats the tenancies of a period, and the gaps in which others may have ended.
pub(super) fn list(
    target: &str,
    history: &History,
    period: Period,
    reason: Option<&str>,
    screen: &Screen,
) -> String {
    let mut table = TextTable::new([
        column("ADDRESS", 0),
        column("OWNER", 0),
        column("NODE", 3),
        column("FROM", 1),
        column("ENDED", 2),
        column("POOL", WIDE),
        column("HANDLE", WIDE),
    ]);
    let mut has_uncertain = false;
    for span in history.spans.iter().filter(|span| period.has(span)) {
        let Tenancy {
            ip, node, handle, ..
        } = span.tenancy.clone();
        let [from, end] = times(span);
        let is_uncertain = matches!(period, Period::At(time) if !span.holds(time));
        has_uncertain |= is_uncertain;
        let ip = format!("{ip}{}", if is_uncertain { " (?)" } else { "" });
        let owner = owner(&span.tenancy);
        table.row([ip, owner, node, from, end, span.pool.clone(), handle]);
    }
    let mut text = if table.is_empty() {
        let when = match period {
            Period::At(time) => format!(" at {}", shown(time)),
            Period::Since(Some(time)) => format!(" since {}", shown(time)),
            Period::Since(None) => String::new(),
        };
        screen.fold(&format!("No allocation was found for {target}{when}."), 0)
    } else {
        table.render(screen)
    };
    text += "\n";
    if has_uncertain {
        text += &screen.fold(
            "(?) marks an allocation that may not have existed at that time.",
            0,
        );
    }
    text += &match reason {
        Some(reason) => screen.fold(reason, 0),
        None => gaps(history, period, screen),
    };
    text + &screen.fold(NOT_USE, 0)
}

fn gaps(history: &History, period: Period, screen: &Screen) -> String {
    let mut gaps = history.coverage.gaps();
    gaps.retain(|gap| period.is_affected_by(gap));
    let mut text = screen.fold("Allocations may be missing from this list if they ended", 0);
    for gap in gaps.iter().take(GAPS) {
        text += &screen.fold(&gap_text(gap), 2);
    }
    if gaps.len() > GAPS {
        let more = gaps.len() - GAPS;
        text += &screen.fold(&format!("or in {more} later gaps, which -o yaml lists"), 2);
    }
    text
}
