//! Read-only web pages, rendered on the server. The only script reloads them. Each page shows a
//! consistent snapshot of the operator's state.

mod banners;
mod kind;
mod overview;
mod parts;
mod plain;
mod rows;
mod table;
mod verdict;

use std::net::IpAddr;

use ipam::audit::Severity;
use ipam_accounting::VerdictKind;
use ipam_accounting::explain::{ExplainedAllocation, Explanation};
use ipam_accounting::inventory::Reporter;
use ipam_accounting::plural::quantity;
use ipam_accounting::set::overlap;
use ipam_diagnosis::{Remedies, Step};
use ipam_inspect::{MOST_RELATED, shortlist};
use ipam_objects::text::network;
use ipnet::IpNet;
use maud::{Markup, html};

pub use self::kind::PageKind;
use self::parts::Frame;
pub use self::plain::{configuration, error, status};
use self::rows::{BlockView, prefix};
pub use self::table::PageQuery;
pub use self::table::explain;
use self::table::{Column, link, part, table};
use crate::execute::event::ActionEvent;
use crate::observe::current_findings::current_findings;
use crate::observe::diagnosis::{Known, Outlook};
use crate::observe::snapshot::StateSnapshot;
use crate::observe::status::PassSummary;

/// Stylesheet of the pages.
pub const STYLE: &str = include_str!("page/style.css");
/// Script of the pages, which reloads them.
pub const REFRESH: &str = include_str!("page/refresh.js");

/// Maximum number of blocks in one part of the grid.
const SQUARES: usize = 2500;
/// Maximum number of search results.
const FOUND: usize = 1000;
/// Maximum number of leaks that can be sorted and browsed. The limit bounds the memory for a page.
const LEAKS: usize = 20_000;

impl PageKind {
    /// Renders the page from a snapshot; `None` if the requested object does not exist.
    pub fn page(
        self,
        state: &StateSnapshot<'_>,
        query: &PageQuery,
        report: &PassSummary,
    ) -> Option<String> {
        let (_, path, name) = Self::ALL.into_iter().find(|(place, ..)| *place == self)?;
        let cidr = if self == PageKind::Block {
            query.cidr.as_deref()
        } else {
            None
        };
        let mut lead = None;
        let mut shows_permit = false;
        let content = match self {
            PageKind::Overview => {
                let known = Known::of(state, report);
                let target = report.cluster.target();
                let forecast = known.facts().forecast();
                let diagnosis = known.diagnosis_with(&forecast);
                lead = Some(verdict::verdict(&diagnosis, state, &target));
                shows_permit = diagnosis.as_ref().is_ok_and(verdict::shows_permit);
                overview::overview(state, query, report, Outlook::of(&forecast))
            }
            PageKind::Blocks => blocks(state, query),
            PageKind::Block => block(state, query, network(cidr?)?)?,
            PageKind::Leaks => leaks(state, query),
            PageKind::Findings => findings(state, query, report),
            PageKind::Releases => releases(state, query),
            PageKind::Search => search(state, query),
        };
        let title = cidr.map_or_else(|| name.to_owned(), |cidr| format!("{name} {cidr}"));
        let frame = Frame {
            path,
            title: &title,
            search_text: query.q.as_deref(),
            reload_url: &query.link(path),
            lead: lead.as_ref(),
            shows_permit,
        };
        Some(parts::frame(&frame, Some(state), report, &content))
    }
}

/// Renders the page that explains an address.
pub fn explained(state: &StateSnapshot<'_>, ip: IpAddr, report: &PassSummary) -> String {
    let text = ip.to_string();
    let url = explain(ip);
    let frame = Frame {
        path: "/explain",
        title: &text,
        search_text: Some(&text),
        reload_url: &url,
        lead: None,
        shows_permit: false,
    };
    parts::frame(&frame, Some(state), report, &explanation(state, ip))
}

fn blocks(state: &StateSnapshot<'_>, query: &PageQuery) -> Markup {
    let mut rows = state.blocks(query.pool.as_deref(), query.node.as_deref());
    let as_table = query.r#as.as_deref() == Some("table");
    let shown_as = |how: Option<&str>| {
        PageQuery {
            r#as: how.map(Into::into),
            part: None,
            ..query.clone()
        }
        .link("/blocks")
    };
    let sorted_by = |sort: &str| {
        PageQuery {
            sort: Some(sort.into()),
            part: None,
            ..query.clone()
        }
        .link("/blocks")
    };
    if !as_table {
        sort_squares(&mut rows, query.sort.as_deref());
    }
    let (shown, links) = part(&rows, SQUARES, query, "/blocks");
    html! {
        h1 { (quantity(rows.len(), "block", "blocks")) @if let Some(pool) = &query.pool {
            " in pool " (pool) } @if let Some(node) = &query.node { " of node " (node) } }
        p.note {
            @if as_table { a href=(shown_as(None)) { "show as grid" } } @else {
                a href=(shown_as(Some("table"))) { "show as table" } " · sort by "
                a href=(sorted_by("block")) { "CIDR" } ", "
                a href=(sorted_by("-used")) { "usage" } ", "
                a href=(sorted_by("node")) { "node" } ", "
                a href=(sorted_by("-leaks")) { "leaks" }
                " · " (parts::SQUARES_KEY)
            }
            @if query.pool.is_some() || query.node.is_some() { " · " a href="/blocks" {
                "show all blocks" } }
        }
        @if as_table { (parts::blocks(rows, query)) } @else { (parts::grid(shown)) (links) }
        @if let Some(node) = &query.node {
            h2 { "Addresses on this node" }
            (parts::addresses(state.addresses_of_node(node), state, query, "/blocks"))
        }
    }
}

fn sort_squares(rows: &mut [BlockView], sort: Option<&str>) {
    match sort {
        Some("-used") => rows.sort_by(|a, b| b.share().total_cmp(&a.share())),
        Some("node") => rows.sort_by(|a, b| a.node.cmp(&b.node)),
        Some("-leaks") => rows.sort_by_key(|r| std::cmp::Reverse(r.leaks)),
        _ => {}
    }
}

fn block(state: &StateSnapshot<'_>, query: &PageQuery, cidr: IpNet) -> Option<Markup> {
    let (_, block) = state.view.cache.block_of(cidr)?;
    let row = state.block(block);
    Some(html! {
        h1 { "Block " span.mono { (cidr) } }
        dl {
            dt { "Pool" } dd { a href=(link("/blocks", "pool", &row.pool)) { (row.pool) } }
            dt { "Owner" }
            dd {
                @match &row.node {
                    Some(node) => a href=(link("/blocks", "node", node)) { (node) },
                    None => (row.owner()),
                }
            }
            dt { "Addresses" }
            dd {
                (parts::number(row.counts.capacity)) ": "
                (row.counts.in_use) " in use, " (row.leaks) " leaked, "
                (row.counts.cooling) " in cooldown, "
                (parts::number(row.counts.available)) " available"
            }
            dt { "Sequence number" }
            dd { (block.seq) }
            @if let Some(at) = block.cold_since {
                dt { "In cooldown since" }
                dd { (parts::time(state, at)) }
            }
        }
        (parts::bar(&row.counts, row.leaks as u128)) (parts::legend())
        h2 { "Addresses" }
        (parts::addresses(state.addresses(block), state, query, "/block"))
    })
}

fn leaks(state: &StateSnapshot<'_>, query: &PageQuery) -> Markup {
    let rows = state.leaks(LEAKS);
    let all = state.ledger.leaks().count();
    html! {
        h1 { (quantity(all, "leaked address", "leaked addresses")) }
        p.note {
            "Sorted by release time. Addresses that are held back are listed last."
            @if all > LEAKS { " Only the first " (LEAKS) " are shown." }
        }
        (parts::addresses(rows, state, query, "/leaks"))
    }
}

/// A row of the list of findings.
struct FindingRow {
    severity: Severity,
    kind: &'static str,
    object: String,
    message: String,
    advice: String,
}

fn findings(state: &StateSnapshot<'_>, query: &PageQuery, report: &PassSummary) -> Markup {
    let known = Known::of(state, report);
    let facts = known.facts();
    let remedies = Remedies::new(&facts);
    let target = report.cluster.target();
    let mut rows: Vec<FindingRow> = current_findings(state)
        .map(|f| FindingRow {
            severity: f.kind.severity(),
            kind: f.kind.name(),
            object: f.object.to_string(),
            message: f.message.clone(),
            advice: Step::joined(&remedies.steps_for(f), &target),
        })
        .collect();
    rows.sort_by_key(|row| std::cmp::Reverse(row.severity));
    let columns: [Column<FindingRow>; 5] = [
        Column::text(
            "severity",
            "Severity",
            |r| html! { span.(r.severity) { (r.severity) } },
            |a, b| a.severity.cmp(&b.severity),
        ),
        Column::text(
            "kind",
            "Kind",
            |r| html! { (r.kind) },
            |a, b| a.kind.cmp(b.kind),
        ),
        Column::text(
            "object",
            "Object",
            |r| html! { span.mono { (r.object) } },
            |a, b| a.object.cmp(&b.object),
        ),
        Column::text(
            "message",
            "Message",
            |r| html! { (r.message) },
            |a, b| a.message.cmp(&b.message),
        ),
        Column::text(
            "advice",
            "What to do",
            |r| verdict::with_code(&r.advice),
            |a, b| a.advice.cmp(&b.advice),
        ),
    ];
    html! {
        h1 { (quantity(rows.len(), "finding", "findings")) }
        p.note {
            @match state.index_repair.at {
                Some(at) => { "Last consistency check: " (parts::time(state, at)) },
                None => "No consistency check has finished yet.",
            }
        }
        @if !rows.is_empty() { (table(&columns, rows, query, "/findings")) }
    }
}

fn releases(state: &StateSnapshot<'_>, query: &PageQuery) -> Markup {
    html! {
        h1 { "Recent actions" }
        p.note { "Newest actions first. For a complete list, see the operator's log." }
        (events(state, usize::MAX, query))
    }
}

/// A row of the list of actions.
struct ActionRow<'a> {
    event: &'a ActionEvent,
    /// What was done, or what would be done.
    what: &'static str,
    /// Time of the action as text.
    at: String,
    /// Block of the action, if it still exists.
    block: Option<IpNet>,
}

fn events(state: &StateSnapshot<'_>, most: usize, query: &PageQuery) -> Markup {
    let simulated = !state.view.is_live();
    let rows: Vec<ActionRow<'_>> = state
        .recent
        .iter()
        .take(most)
        .map(|event| ActionRow {
            event,
            what: event.action.sentence(event.preview || simulated),
            at: parts::time(state, event.at),
            block: event
                .block
                .as_deref()
                .and_then(|b| b.parse().ok())
                .filter(|b| state.view.cache.block_of(*b).is_some()),
        })
        .collect();
    if rows.is_empty() {
        return html! { p.note { "No actions yet." } };
    }
    let columns: [Column<ActionRow<'_>>; 6] = [
        Column::text(
            "at",
            "Time",
            |r| html! { (r.at) },
            |a, b| a.event.at.cmp(&b.event.at),
        ),
        Column::text(
            "action",
            "Action",
            |r| html! { (r.what) },
            |a, b| a.event.action.cmp(&b.event.action),
        ),
        Column::text("of", "Object", object_cell, |a, b| {
            (a.event.ip, &a.event.block).cmp(&(b.event.ip, &b.event.block))
        }),
        Column::text(
            "owner",
            "Owner",
            |r| html! { (r.event.owner.as_deref().unwrap_or("")) },
            |a, b| a.event.owner.cmp(&b.event.owner),
        ),
        Column::text(
            "node",
            "Node",
            |r| html! { (r.event.node.as_deref().unwrap_or("")) },
            |a, b| a.event.node.cmp(&b.event.node),
        ),
        Column::text(
            "why",
            "Reason",
            |r| html! { (r.event.why) },
            |a, b| a.event.why.cmp(b.event.why),
        ),
    ];
    table(&columns, rows, query, "/releases")
}

fn object_cell(ActionRow { event, block, .. }: &ActionRow<'_>) -> Markup {
    html! {
        span.mono {
            @match (event.ip, block) {
                (Some(ip), _) => a href=(explain(ip)) { (ip) },
                (None, Some(block)) => a href=(link("/block", "cidr",
                    &block.to_string())) { (block) },
                (None, None) => (event.block.as_deref().unwrap_or("")),
            }
        }
    }
}

fn search(state: &StateSnapshot<'_>, query: &PageQuery) -> Markup {
    let q = query.q.as_deref().unwrap_or("").trim();
    if q.is_empty() {
        return html! {
            h1 { "Search" }
            p.note { "Enter an IP address, a CIDR, or the name of a pod, node, pool or handle." }
        };
    }
    let net = prefix(q);
    let mut pools = state.pools();
    let mut blocks = state.blocks(None, None);
    pools.retain(|pool| pool.name.contains(q) || pool.cidr == q);
    let names_node = blocks.iter().any(|b| b.node.as_deref() == Some(q));
    blocks.retain(|block| match (net, &block.node) {
        (Some(net), _) => overlap(net, block.cidr),
        (None, Some(name)) => name == q || (!names_node && name.contains(q)),
        (None, None) => false,
    });
    let found = state.search(q, FOUND);
    let n = found.len();
    html! {
        h1 { "“" (q) "”" }
        @if pools.is_empty() && blocks.is_empty() && n == 0 { p.note { "No matches." } }
        @if !pools.is_empty() { h2 { "Pools" } (parts::pools(pools, query, "/search")) }
        @if !blocks.is_empty() { h2 {
            (quantity(blocks.len(), "block", "blocks")) } (parts::grid(&blocks[..blocks.len().min(SQUARES)])) }
        @if n > 0 { h2 { @if n == FOUND {
            "The first " } (quantity(n, "address", "addresses")) } (parts::addresses(found, state, query, "/search")) }
    }
}

/// Renders everything that is known about an address.
fn explanation(state: &StateSnapshot<'_>, ip: IpAddr) -> Markup {
    let e = Explanation::of(&state.view.cache, ip);
    let row = e.allocation.as_ref().and_then(|a| state.one(a.at));
    let (verdict, why) = e.verdict();
    html! {
        h1 { span.mono { (ip) } }
        dl {
            dt { "Block" }
            dd {
                @if let Some(block) = e.block {
                    a.mono href=(link("/block", "cidr", &block.to_string())) { (block) }
                    " (owner: " (e.block_owner.as_deref().unwrap_or("none")) ")"
                } @else { "none" }
            }
            @if let Some(pool) = &e.pool {
                dt { "Pool" }
                dd { a href=(link("/blocks", "pool", pool)) { (pool) } }
            }
            @if !e.reported_by.is_empty() {
                dt { "Reported by" }
                dd { (Reporter::join(&e.reported_by, ", ")) }
            }
            dt { "Verdict" }
            dd { span.leak[verdict == VerdictKind::Leaked] { (verdict) } ": " (why) }
            @if let Some(allocation) = &e.allocation { (explained_allocation(allocation)) }
        }
        @if let Some(row) = row.filter(|r| r.state.is_some()) {
            h2 { "Release" }
            (parts::addresses(vec![row], state, &PageQuery::default(), "/leaks"))
        }
        p.note {
            a href=(explain(ip)) { "Reload" }
            " · as JSON: " span.mono { "curl '…" (explain(ip)) "'" }
        }
    }
}

/// Renders the entries of an allocation in the list of facts about an address.
fn explained_allocation(a: &ExplainedAllocation) -> Markup {
    let related = [("Same handle", &a.others), ("Same pod sandbox", &a.sandbox)];
    html! {
        dt { "Rule" }
        dd { (a.verdict.rule()) }
        dt { "Owner" }
        dd { (a.owner.as_deref().unwrap_or("none")) }
        @if let Some(node) = &a.node {
            dt { "Node" }
            dd { a href=(link("/blocks", "node", node)) { (node) } }
        }
        dt { "Handle" }
        dd {
            span.mono { (a.handle.as_deref().unwrap_or("none")) } ", sequence number " (a.seq)
        }
        dt { "Evidence" }
        dd { ul { @for line in &a.evidence { li { (line) } } } }
        dt { "Changes if" }
        dd { (a.verdict.changes()) }
        @for (what, list) in related.into_iter().filter(|(_, list)| !list.is_empty()) {
            dt { (what) }
            dd {
                ul {
                    @for (ip, v) in shortlist(list) {
                        li { a.mono href=(explain(ip)) { (ip) } " " (v.kind()) ": " (v.reason()) }
                    }
                    @if list.len() > MOST_RELATED { li { (list.len() - MOST_RELATED) " more" } }
                }
            }
        }
    }
}
