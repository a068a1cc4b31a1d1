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
    let date_it = "Use --dumped-at to specify when the dump was taken.";
    Some(match doubt {
        Doubt::Gap(gap) => {
            let remedy = match gap.cause {
                Cause::EndOfLogs if read.is_undated_dump && gap.from.is_some() => {
                    &format!("{date_it} The logs must extend at least a minute past that time.")
                }
                Cause::EndOfLogs if read.is_live && gap.from.is_some() => {
                    "Check that the operator is running and that its logs can be read."
                }
                Cause::EndOfLogs | Cause::LinesMissing => {
                    "Use --logs to add the missing logs, including every line that contains \
                     \"tenancy=\"."
                }
                Cause::NotObserved => {
                    "If another operator pod was running at that time, use --logs to add its log."
                }
                Cause::Interrupted | Cause::Dropped | Cause::Undecodable => {
                    "If another replica's log is not included yet, use --logs to add it."
                }
            };
            format!(
                "The history may be missing an allocation that ended {}. {remedy}",
                gap_text(&gap)
            )
        }
        Doubt::NoPresent if read.has_state => {
            "The history may be missing a current allocation, because some blocks are missing or \
             cannot be decoded. Run `ipamctl check` for details."
                .into()
        }
        Doubt::NoPresent => {
            "The operator logs an allocation only when it ends, so the history may be missing a \
             current allocation. Run this command with access to the cluster, or use --from to add \
             a dump."
                .into()
        }
        Doubt::PresentTooOld(_) if read.is_undated_dump => {
            format!("The dump may have been taken before the requested time. {date_it}")
        }
        Doubt::PresentTooOld(time) => format!(
            "The allocations were read at {}, so later allocations may be missing. Use more recent \
             data.",
            shown(time)
        ),
    })
}

fn no_lines(read: Circumstances) -> String {
    let give = if read.is_live {
        "If the setting is already enabled, use --logs to add exported operator logs."
    } else {
        "If the setting is already enabled, use --logs to add this cluster's operator logs."
    };
    format!(
        "No allocation history was found. The operator records the history only while \
         log.tenancies is true (Helm value config.log.tenancies). {give}"
    )
}

fn gap_text(gap: &Gap) -> String {
    let when = match (gap.from.map(shown), gap.until.map(shown)) {
        (Some(from), Some(until)) => format!("between {from} and {until}"),
        (Some(from), None) => format!("after {from}"),
        (None, Some(until)) => format!("before {until}"),
        (None, None) => return "at any time (no part of the logs is known to be complete)".into(),
    };
    let why = match gap.cause {
        Cause::NotObserved => "the logs do not show that an operator was watching",
        Cause::Interrupted => "the operator's watch had failed",
        Cause::Dropped => "the operator dropped log lines",
        Cause::LinesMissing => "log lines are missing, possibly due to log rotation or filtering",
        Cause::Undecodable => "a block could not be decoded",
        Cause::EndOfLogs => "the logs do not cover any later time",
    };
    format!("{when} ({why})")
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
        None => format!("not as of {last_seen}"),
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
        Answer::Candidates { or_nobody: true } => format!("{names}, or not allocated"),
        Answer::Nobody => "not allocated".into(),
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
        column("WHEN", 0),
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
