//! Components shared by several pages: frame, bars, grids, address tables.

use chrono::TimeDelta;
use ipam::pools::PoolState;
use ipam_accounting::Time;
use ipam_accounting::schedule::LeakState;
use ipam_accounting::tracker::Counts;
use ipam_objects::program::version_and_revision;
use maud::{DOCTYPE, Markup, html};

use super::banners::banners;
use super::kind::PageKind;
use super::rows::{AddressView, BlockView, PoolView, span};
use super::table::{Column, PageQuery, explain, link, table};
use crate::observe::snapshot::StateSnapshot;
use crate::observe::status::{PassSummary, seconds};
use crate::state::policy::Mode;

/// Frame around the content of a page.
pub struct Frame<'a> {
    /// Path of the page.
    pub path: &'a str,
    /// Title of the page.
    pub title: &'a str,
    /// Search text, if any.
    pub q: Option<&'a str>,
    /// URL that reloads the page.
    pub again: &'a str,
}

/// Renders a complete page. `state` is `None` if the main loop was not asked.
pub fn frame(
    of: &Frame<'_>,
    state: Option<&StateSnapshot<'_>>,
    report: &PassSummary,
    content: &Markup,
) -> String {
    let Frame {
        path,
        title,
        q,
        again,
    } = *of;
    let menu = PageKind::ALL
        .into_iter()
        .filter(|(kind, ..)| kind.in_menu());
    let cluster = report.cluster.title(&report.guid);
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title {
                    (title) " · " @if !cluster.is_empty() { (cluster) " · " } "ipam-operator"
                }
                link rel="stylesheet" href="/style.css";
                link rel="icon" href="data:,";
                script src="/refresh.js" defer {}
            }
            body {
                header {
                    span { strong { "ipam-operator" } " " span.soft { (cluster) } }
                    nav aria-label="Pages" {
                        @for (_, to, name) in menu {
                            a href=(to) aria-current=[(to == path).then_some("page")] { (name) }
                        }
                    }
                    (status_line(report))
                    form action="/search" {
                        input type="search" name="q" aria-label="Search"
                        placeholder="address, pod, node, pool or handle" value=[q]; }
                    small.soft {
                        @if !report.guid.is_empty() { "cluster " (report.guid) " · " }
                        @if let Some(at) = report.finished { "last pass " (seconds(at)) " · " }
                        "version " (version_and_revision())
                    }
                }
                main { (banners(state, report)) (content) }
                footer {
                    @if let Some(state) = state { "As of " (seconds(state.now.wall)) " · " }
                    @if !report.cluster.server.is_empty() {
                        "API server " (report.cluster.server) " · " }
                    a href=(again) { "reload" } " · " a href="/status" { "status" } " · "
                    a href="/config" { "configuration" }
                }
            }
        }
    };
    page.into_string()
}

fn status_line(report: &PassSummary) -> Markup {
    html! {
        span.state {
            span.tag { (report.mode.map_or("starting", Mode::as_str)) }
            span.tag { (if report.active { "leader" } else { "standby" }) }
            @if report.paused { span.tag.bad { "paused" } }
            @if report.unready.is_some() { span.tag.bad { "not ready" } }
        }
    }
}

/// Renders the usage of a pool or block as a bar. `c.in_use` does not include the leaks.
pub fn bar(c: &Counts, leaks: u128) -> Markup {
    let whole = (c.capacity as f64).max(1.0);
    let taken = c.in_use + leaks + c.cooling + c.available;
    let parts = [
        ("in-use", "in use", c.in_use),
        ("leaked", "leaked", leaks),
        ("cooling", "cooling", c.cooling),
        ("reserved", "reserved", c.capacity.saturating_sub(taken)),
        ("available", "available", c.available),
    ];
    let said: Vec<String> = parts
        .iter()
        .map(|(_, name, n)| format!("{n} {name}"))
        .collect();
    let widths = parts.map(|(_, _, n)| n as f64 / whole * 1000.0);
    html! {
        svg.bar viewBox="0 0 1000 10" preserveAspectRatio="none" role="img"
            aria-label=(said.join(", ")) {
            title { (said.join(", ")) }
            @for (i, (class, _, _)) in parts.iter().enumerate() {
                rect class=(class) x=(format!("{:.1}",
                    widths[..i].iter().sum::<f64>())) y="0" width=(format!("{:.1}",
                    widths[i])) height="10" {}
            }
        }
    }
}

/// Legend of the squares of blocks.
pub const SQUARES_KEY: &str =
    "darker squares have more addresses in use, framed squares have leaks";

/// Renders the legend of the colours.
pub fn key() -> Markup {
    html! {
        div.key { @for (class, name) in [("in-use", "in use"), ("leaked", "leaked"),
            ("cooling", "cooling"), ("reserved", "reserved"), ("available", "available")] {
            span { svg viewBox="0 0 1 1" aria-hidden="true" {
                rect class=(class) width="1" height="1" {} } (name) }
        } }
    }
}

fn percent(share: f64) -> String {
    format!("{:.0} %", (share * 100.0).floor())
}

/// Formats a number; large ones, such as the capacity of an IPv6 pool, in scientific notation.
pub fn number(n: u128) -> String {
    if n < 10_000_000 {
        n.to_string()
    } else {
        format!("{:.1e}", n as f64)
    }
}

/// Renders a table of pools with usage bars.
pub fn pools(rows: Vec<PoolView>, query: &PageQuery, path: &str) -> Markup {
    let columns: [Column<PoolView>; 11] = [
        Column::text(
            "pool",
            "Pool",
            |r| {
                html! { a href=(link("/blocks", "pool", &r.name)) { (r.name) }
                @if r.state != PoolState::Enabled { " " span.tag { (r.state.as_str()) } }
                div.mono.soft { (r.cidr) } }
            },
            |a, b| a.name.cmp(&b.name),
        ),
        Column::text(
            "fill",
            "Fill",
            |r| {
                let full = r.counts.available == 0;
                html! { span.full[full].nearly-full[r.nearly_full && !full] {
                (percent(r.fill())) } (bar(&r.counts, r.leaks.into())) }
            },
            |a, b| a.fill().total_cmp(&b.fill()),
        ),
        Column::number(
            "used",
            "In use",
            |r| html! { (number(r.counts.in_use)) },
            |a, b| a.counts.in_use.cmp(&b.counts.in_use),
        ),
        Column::number(
            "leaks",
            "Leaked",
            |r| html! { span.leak[r.leaks > 0] { (r.leaks) } },
            |a, b| a.leaks.cmp(&b.leaks),
        ),
        Column::number(
            "cooling",
            "Cooling",
            |r| html! { (number(r.counts.cooling)) },
            |a, b| a.counts.cooling.cmp(&b.counts.cooling),
        ),
        Column::number(
            "reserved",
            "Reserved",
            |r| html! { (number(r.counts.reserved)) },
            |a, b| a.counts.reserved.cmp(&b.counts.reserved),
        ),
        Column::number(
            "available",
            "Available",
            |r| html! { (number(r.counts.available)) },
            |a, b| a.counts.available.cmp(&b.counts.available),
        ),
        Column::number(
            "blocks",
            "Blocks",
            |r| html! { (r.blocks) },
            |a, b| a.blocks.cmp(&b.blocks),
        ),
        Column::number(
            "unclaimed",
            "Unclaimed blocks",
            |r| html! { (number(r.unclaimed)) },
            |a, b| a.unclaimed.cmp(&b.unclaimed),
        ),
        Column::number(
            "fragmentation",
            "Fragmentation",
            |r| html! { (percent(r.fragmentation())) },
            |a, b| a.fragmentation().total_cmp(&b.fragmentation()),
        ),
        Column::number(
            "room",
            "Nodes low on room",
            |r| match r.short {
                Some((low, none)) => html! { span.full[none > 0].leak[low > 0 && none == 0] {
                (low) } @if none > 0 { div.soft { (none) " without" } } },
                None => html! { span.soft { "unknown" } },
            },
            |a, b| a.short.cmp(&b.short),
        ),
    ];
    table(&columns, rows, query, path)
}

/// Renders a table of blocks.
pub fn blocks(rows: Vec<BlockView>, query: &PageQuery) -> Markup {
    let columns: [Column<BlockView>; 7] = [
        Column::text(
            "block",
            "Block",
            |r| html! { a.mono href=(link("/block", "cidr", &r.cidr.to_string())) { (r.cidr) } },
            |a, b| a.cidr.cmp(&b.cidr),
        ),
        Column::text(
            "pool",
            "Pool",
            |r| html! { (r.pool) },
            |a, b| a.pool.cmp(&b.pool),
        ),
        Column::text(
            "node",
            "Node",
            |r| {
                html! { @match &r.node { Some(n) => a href=(link("/blocks", "node", n)) { (n) },
                None => span.soft { (r.owner()) } } }
            },
            |a, b| a.node.cmp(&b.node),
        ),
        Column::number(
            "used",
            "In use",
            |r| html! { (r.counts.in_use) },
            |a, b| a.counts.in_use.cmp(&b.counts.in_use),
        ),
        Column::number(
            "cooling",
            "Cooling",
            |r| html! { (r.counts.cooling) },
            |a, b| a.counts.cooling.cmp(&b.counts.cooling),
        ),
        Column::number(
            "available",
            "Available",
            |r| html! { (number(r.counts.available)) },
            |a, b| a.counts.available.cmp(&b.counts.available),
        ),
        Column::number(
            "leaks",
            "Leaks",
            |r| html! { span.leak[r.leaks > 0] { (r.leaks) } },
            |a, b| a.leaks.cmp(&b.leaks),
        ),
    ];
    table(&columns, rows, query, "/blocks")
}

/// Renders a grid with one square per block.
pub fn grid(rows: &[BlockView]) -> Markup {
    html! {
        div.grid { @for r in rows {
            @let level = if r.counts.in_use == 0 { 0 } else { 1 + (r.share() * 4.0) as u32 };
            @let said = format!("{} · {} · {} of {} in use, {} cooling, {} leaked", r.cidr,
                r.owner(), r.counts.in_use, number(r.counts.capacity), r.counts.cooling, r.leaks);
            a class={ "u" (level) @if r.leaks > 0 { " hot" } } href=(link("/block", "cidr",
                &r.cidr.to_string())) title=(said) aria-label=(said) {}
        } }
    }
}

/// Renders a table of addresses, with timers relative to the current time.
pub fn addresses(
    rows: Vec<AddressView>,
    state: &StateSnapshot<'_>,
    query: &PageQuery,
    path: &str,
) -> Markup {
    let now = state.now;
    let rows: Vec<(AddressView, String)> = rows
        .into_iter()
        .map(|r| {
            let waits = match (r.held, r.due, r.since) {
                (Some(why), _, _) => format!("held back: {why}"),
                (_, Some(due), _) if due > now.steady => {
                    format!("due in {}", span(due - now.steady))
                }
                (_, Some(_), _) => "due".into(),
                (_, None, Some(since)) => format!("leaked for {}", span(now.steady - since)),
                _ => String::new(),
            };
            (r, waits)
        })
        .collect();
    type Row = (AddressView, String);
    let columns: [Column<Row>; 7] = [
        Column::text(
            "ip",
            "Address",
            |(r, _)| html! { a.mono href=(explain(r.ip)) { (r.ip) } },
            |a, b| a.0.ip.cmp(&b.0.ip),
        ),
        Column::text(
            "owner",
            "Owner",
            |(r, _)| html! { (r.owner) },
            |a, b| a.0.owner.cmp(&b.0.owner),
        ),
        Column::text(
            "node",
            "Node",
            |(r, _)| {
                html! { @if !r.node.is_empty() { a href=(link("/blocks", "node", &r.node)) {
                (r.node) } } }
            },
            |a, b| a.0.node.cmp(&b.0.node),
        ),
        Column::text(
            "pool",
            "Pool",
            |(r, _)| html! { (r.pool) },
            |a, b| a.0.pool.cmp(&b.0.pool),
        ),
        Column::text(
            "verdict",
            "Verdict",
            |(r, _)| {
                html! { span.leak[r.verdict.leak().is_some()] { (r.verdict.kind()) } ": "
                (r.verdict.reason()) }
            },
            |a, b| {
                let key = |r: &AddressView| (r.verdict.kind(), r.verdict.reason());
                key(&a.0).cmp(&key(&b.0))
            },
        ),
        Column::text(
            "state",
            "State",
            |(r, _)| html! { (r.state.map_or("", LeakState::as_str)) },
            |a, b| a.0.state.cmp(&b.0.state),
        ),
        Column::text(
            "due",
            "Release",
            |(r, waits)| html! { span.wrapped[r.held.is_some()] { (waits) } },
            |a, b| (a.0.due.is_none(), a.0.due).cmp(&(b.0.due.is_none(), b.0.due)),
        ),
    ];
    table(&columns, rows, query, path)
}

/// Formats a time, also relative to the time of the page.
pub fn time(state: &StateSnapshot<'_>, at: Time) -> String {
    let ago = state.now.wall - at;
    let relative = if ago < TimeDelta::zero() {
        format!("in {}", span(-ago))
    } else {
        format!("{} ago", span(ago))
    };
    format!("{} ({relative})", seconds(at))
}
