//! The overview below its verdict: totals, pools, blocks, and the first rows of the other pages.

use chrono::TimeDelta;
use ipam::audit::Severity;
use ipam_accounting::plural::quantity;
use maud::{Markup, html};

use super::rows::{BlockView, describe, span};
use super::table::PageQuery;
use super::{SQUARES, events, parts};
use crate::observe::current_findings::current_findings;
use crate::observe::diagnosis::Outlook;
use crate::observe::snapshot::StateSnapshot;
use crate::observe::status::PassSummary;
use crate::state::policy::Mode;

/// Maximum number of rows of each list.
const FEW: usize = 5;
/// Number of blocks that the stylesheet shows on a narrow screen.
const FEW_SQUARES: usize = 200;

/// Renders the overview.
pub(super) fn overview(
    state: &StateSnapshot<'_>,
    query: &PageQuery,
    report: &PassSummary,
    outlook: Outlook,
) -> Markup {
    let pools = state.pools();
    let blocks = state.blocks(None, None);
    // A block may have no pool.
    let sum = |f: fn(&BlockView) -> u128| parts::number(blocks.iter().map(f).sum());
    let leaks = state.ledger.leaks().count();
    html! {
        div.sums {
            div { b { (sum(|r| r.counts.in_use)) } span { "in use" } }
            div { b { (sum(|r| r.counts.cooling)) } span { "in cooldown" } }
            div { b { (blocks.len()) } span { "block" @if blocks.len() != 1 { "s" } } }
            div { b.leak[leaks > 0] { (leaks) } span { a href="/leaks" { "leaked" } } }
            (releases_tile(state, outlook))
            (findings_tile(state))
        }
        (audit_record(state))
        h2 { "Pools" }
        (parts::legend())
        (parts::pools(pools, query, "/"))
        h2 { a href="/blocks" { "Blocks" } }
        p.note { "Each square represents a block: " (parts::SQUARES_KEY) "." }
        div.first-blocks { (parts::grid(&blocks[..blocks.len().min(SQUARES)])) }
        (show_all("/blocks", blocks.len(), FEW_SQUARES))
        h2 { "Next reconciliation" }
        (next_pass(state, report, outlook))
        h2 { a href="/leaks" { "Leaks" } }
        @if leaks == 0 { p.note { "None." } } @else {
            (parts::addresses(state.leaks(FEW), state, &PageQuery::default(), "/leaks"))
        }
        (show_all("/leaks", leaks, FEW))
        h2 { a href="/releases" { "Recent actions" } }
        (released(state))
        (events(state, FEW, &PageQuery::default()))
        (show_all("/releases", state.recent.len(), FEW))
    }
}

/// Links to the whole of a list of which only some items are shown.
fn show_all(path: &str, all: usize, shown: usize) -> Markup {
    html! { @if all > shown { p.note { a href=(path) { "Show all " (all) } } } }
}

/// Renders the number of leaks that nothing keeps but their wait, the mode or a pause, and of
/// those that also need a permit.
fn releases_tile(state: &StateSnapshot<'_>, outlook: Outlook) -> Markup {
    let when = if state.policy.mode == Mode::Audit {
        " in enforce mode"
    } else if state.policy.paused {
        " after the pause"
    } else {
        ""
    };
    html! {
        div { b { (outlook.released) } span { "to be released" (when) } }
        @if outlook.braked > 0 {
            div { b.leak { (outlook.braked) } span { "held back by the circuit breaker" (when) } }
        }
    }
}

/// Renders the number of errors if there are any, and otherwise that of all findings.
fn findings_tile(state: &StateSnapshot<'_>) -> Markup {
    let audit = state.index_repair;
    let count = |severity| {
        current_findings(state)
            .filter(|f| f.kind.severity() == severity)
            .count()
    };
    let all = current_findings(state).count();
    let errors = count(Severity::Error);
    let link = |text: &str| html! { span { a href="/findings" { (text) } } };
    html! {
        @if audit.at.is_none() && all == 0 {
            div { b.soft { "?" } (link("not checked yet")) }
        } @else if errors > 0 {
            div.bad {
                b { (quantity(errors, "error", "errors")) }
                (link(&format!("in {}", quantity(all, "finding", "findings"))))
            }
        } @else {
            div {
                b.leak[count(Severity::Warning) > 0] { (all) }
                (link(if all == 1 { "finding" } else { "findings" }))
            }
        }
    }
}

/// Renders what became of the addresses that the operator would have released in audit mode.
fn audit_record(state: &StateSnapshot<'_>) -> Markup {
    let counts = state.ledger.decisions.counts;
    let Some(since) = counts.since else {
        return html! {};
    };
    html! {
        h2 { "Audit mode results" }
        div.sums {
            div { b { (counts.decided) } span { "would have been released" } }
            div {
                b { (counts.released_elsewhere) } span { "of these released by another component" }
            }
            div.bad[counts.contradicted > 0] {
                b { (counts.contradicted) } span { "of these found in use while still allocated" }
            }
        }
        p.note {
            "This replica has been counting since " (parts::time(state, since)) ". "
            @if counts.contradicted > 0 {
                "In enforce mode, the operator would have released an address that was in use. "
                "To find the address, search the log for "
                code { "audit decision contradicted" } "."
            } @else if counts.decided == 0 {
                "The operator has not selected any address for release yet, so these results do "
                "not show whether enforce mode is safe."
            }
        }
    }
}

/// Renders the number of addresses that this process has released.
fn released(state: &StateSnapshot<'_>) -> Markup {
    let count: u64 = state.ledger.reclaimed.values().sum();
    let who = if state.view.is_live() {
        "This replica"
    } else {
        "The simulation"
    };
    html! {
        @if count > 0 { p.note {
            (who) " has released " (quantity(count, "address", "addresses")) " since it started."
        } }
    }
}

/// Renders the actions planned for the next pass.
fn next_pass(state: &StateSnapshot<'_>, report: &PassSummary, outlook: Outlook) -> Markup {
    let idle = if report.paused {
        "paused"
    } else if !report.active {
        "standby"
    } else {
        state.policy.mode.as_str()
    };
    let why_idle = html! {
        "This replica is not making changes (" (idle) "). "
        @if outlook.braked > 0 {
            "Otherwise, the circuit breaker would hold back "
            (quantity(outlook.braked, "release", "releases"))
            ", because an unusually large share of the addresses is leaked. "
        }
    };
    let Some((at, plan)) = state.next_plan() else {
        let are_leaks_kept = !state.policy.writes() && outlook.released + outlook.braked > 0;
        return html! { p.note { @if are_leaks_kept { (why_idle) } @else { "No action is due." } } };
    };
    html! {
        p.note {
            "The next reconciliation is in "
            (span((at - state.now.steady).max(TimeDelta::zero()))) ". "
            @if !state.policy.writes() { (why_idle) }
            @if plan.actions.is_empty() { "No actions are planned." }
        }
        @if !plan.actions.is_empty() {
            div.scroll tabindex="0" { table {
                thead { tr { th { "Action" } th { "Object" } th { "Reason" } } }
                tbody { @for action in plan.actions.iter().take(FEW).map(describe) { tr {
                    td data-label="Action" { (action.what) }
                    td data-label="Object" { span.mono { (action.object) } }
                    td data-label="Reason" { (action.why) }
                } } }
            } }
        }
        @if plan.actions.len() > FEW { p.note { "… and " (plan.actions.len() - FEW) " more." } }
        @if plan.waiting > 0 { p.note {
            "Addresses held back by the circuit breaker or the rate limit: " (plan.waiting)
        } }
    }
}
