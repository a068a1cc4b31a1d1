//! Components shared by several pages: frame, bars, grids, address tables.

use chrono::TimeDelta;
use ipam::pools::PoolState;
use ipam_accounting::Time;
use ipam_accounting::tracker::Counts;
use ipam_inspect::release_rules::AnyLeakState;
use ipam_objects::program::version_and_revision;
use maud::{DOCTYPE, Markup, html};

use super::banners::{alerts, notes};
use super::kind::PageKind;
use super::rows::{AddressView, BlockView, PoolView, span};
use super::table::{Column, PageQuery, explain, link, table};
use crate::observe::room::ShortNodes;
use crate::observe::snapshot::StateSnapshot;
use crate::observe::status::{PassSummary, seconds};
use crate::state::policy::Mode;

/// Frame around the content of a page.
pub(super) struct Frame<'a> {
    /// Path of the page.
    pub path: &'a str,
    /// Title of the page.
    pub title: &'a str,
    /// Search text, if any.
    pub search_text: Option<&'a str>,
    /// URL that reloads the page.
    pub reload_url: &'a str,
    /// What comes before the alerts and the content.
    pub lead: Option<&'a Markup>,
    /// Whether `lead` shows the permit for the circuit breaker.
    pub shows_permit: bool,
}

/// Renders a complete page. `state` is `None` if the main loop was not asked.
pub(super) fn frame(
    page: &Frame<'_>,
    state: Option<&StateSnapshot<'_>>,
    report: &PassSummary,
    content: &Markup,
) -> String {
    let Frame {
        path,
        title,
        search_text,
        reload_url,
        lead,
        shows_permit,
    } = *page;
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
                        placeholder="address, pod, node, pool or handle" value=[search_text]; }
                    small.soft {
                        @if !report.guid.is_empty() { "cluster " (report.guid) " · " }
                        @if let Some(at) = report.finished {
                            "last reconciliation " (seconds(at)) " · " }
                        "version " (version_and_revision())
                    }
                }
                main {
                    (notes(report))
                    @if let Some(lead) = lead { (lead) }
                    (alerts(state, report, shows_permit))
                    (content)
                }
                footer {
                    @if let Some(state) = state { "As of " (seconds(state.now.wall)) " · " }
                    @if !report.cluster.server.is_empty() {
                        "API server " (report.cluster.server) " · " }
                    a href=(reload_url) { "reload" } " · " a href="/status" { "status" } " · "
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

/// A part of a usage bar.
struct Segment {
    /// CSS class, which gives the colour.
    class: &'static str,
    name: &'static str,
    addresses: u128,
}

/// Renders the usage of a pool or block as a bar. `counts.in_use` does not include the leaks.
pub(super) fn bar(counts: &Counts, leaks: u128) -> Markup {
    let whole = (counts.capacity as f64).max(1.0);
    let unreserved = counts.in_use + leaks + counts.cooling + counts.available;
    let segment = |class, name, addresses| Segment {
        class,
        name,
        addresses,
    };
    let segments = [
        segment("in-use", "in use", counts.in_use),
        segment("leaked", "leaked", leaks),
        segment("cooling", "in cooldown", counts.cooling),
        segment(
            "reserved",
            "reserved",
            counts.capacity.saturating_sub(unreserved),
        ),
        segment("available", "available", counts.available),
    ];
    let label = segments
        .each_ref()
        .map(|s| format!("{} {}", s.addresses, s.name))
        .join(", ");
    let widths = segments
        .each_ref()
        .map(|s| s.addresses as f64 / whole * 1000.0);
    html! {
        svg.bar viewBox="0 0 1000 10" preserveAspectRatio="none" role="img" aria-label=(label) {
            title { (label) }
            @for (i, segment) in segments.iter().enumerate() {
                @let x = format!("{:.1}", widths[..i].iter().sum::<f64>());
                @let width = format!("{:.1}", widths[i]);
                rect class=(segment.class) x=(x) y="0" width=(width) height="10" {}
            }
        }
    }
}

/// Legend of the squares of blocks.
pub(super) const SQUARES_KEY: &str =
    "darker squares have more addresses in use, and outlined squares contain leaks";

/// Renders the legend of the colours.
pub(super) fn legend() -> Markup {
    html! {
        div.key { @for (class, name) in [("in-use", "in use"), ("leaked", "leaked"),
            ("cooling", "in cooldown"), ("reserved", "reserved"), ("available", "available")] {
            span { svg viewBox="0 0 1 1" aria-hidden="true" {
                rect class=(class) width="1" height="1" {} } (name) }
        } }
    }
}

fn percent(share: f64) -> String {
    format!("{} %", ipam_objects::text::percent(share))
}

/// Formats a number; large ones, such as the capacity of an IPv6 pool, in scientific notation.
pub(super) fn number(n: u128) -> String {
    if n < 10_000_000 {
        n.to_string()
    } else {
        format!("{:.1e}", n as f64)
    }
}

/// Renders a table of pools with usage bars.
pub(super) fn pools(rows: Vec<PoolView>, query: &PageQuery, path: &str) -> Markup {
    let mut columns = vec![
        Column::text("pool", "Pool", pool_name_cell, |a, b| a.name.cmp(&b.name)),
        Column::text("fill", "Fill", fill_cell, |a, b| {
            a.fill().total_cmp(&b.fill())
        }),
    ];
    columns.extend(pool_address_columns());
    columns.extend(pool_block_columns());
    columns.push(Column::number(
        "room",
        "Nodes low on addresses",
        short_nodes_cell,
        |a, b| a.short.cmp(&b.short),
    ));
    table(&columns, rows, query, path)
}

fn pool_name_cell(pool: &PoolView) -> Markup {
    html! {
        a href=(link("/blocks", "pool", &pool.name)) { (pool.name) }
        @if pool.state != PoolState::Enabled { " " span.tag { (pool.state.as_str()) } }
        div.mono.soft { (pool.cidr) }
    }
}

fn fill_cell(pool: &PoolView) -> Markup {
    let is_full = pool.counts.available == 0;
    html! {
        span.full[is_full].nearly-full[pool.nearly_full && !is_full] { (percent(pool.fill())) }
        (bar(&pool.counts, pool.leaks.into()))
    }
}

fn short_nodes_cell(pool: &PoolView) -> Markup {
    let Some(ShortNodes { low, without_room }) = pool.short else {
        return html! { span.soft { "unknown" } };
    };
    html! {
        span.full[without_room > 0].leak[low > 0 && without_room == 0] { (low) }
        @if without_room > 0 { div.soft { (without_room) " with none left" } }
    }
}

/// Returns the columns that count the addresses of a pool.
fn pool_address_columns() -> [Column<PoolView>; 5] {
    [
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
            "In cooldown",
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
    ]
}

/// Returns the columns about the blocks of a pool.
fn pool_block_columns() -> [Column<PoolView>; 3] {
    [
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
    ]
}

/// Renders a table of blocks.
pub(super) fn blocks(rows: Vec<BlockView>, query: &PageQuery) -> Markup {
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
            "In cooldown",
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
pub(super) fn grid(rows: &[BlockView]) -> Markup {
    html! {
        div.grid { @for block in rows { (square(block)) } }
    }
}

fn square(block: &BlockView) -> Markup {
    let counts = &block.counts;
    let shade = if counts.in_use == 0 {
        0
    } else {
        1 + (block.share() * 4.0) as u32
    };
    let label = format!(
        "{} · {} · {} of {} in use, {} in cooldown, {} leaked",
        block.cidr,
        block.owner(),
        counts.in_use,
        number(counts.capacity),
        counts.cooling,
        block.leaks
    );
    let url = link("/block", "cidr", &block.cidr.to_string());
    html! {
        a class={ "u" (shade) @if block.leaks > 0 { " hot" } }
            href=(url) title=(label) aria-label=(label) {}
    }
}

/// A row of a table of addresses.
struct AddressRow {
    address: AddressView,
    /// When the address is released, or why it is not.
    release: String,
}

/// Renders a table of addresses, with timers relative to the current time.
pub(super) fn addresses(
    rows: Vec<AddressView>,
    state: &StateSnapshot<'_>,
    query: &PageQuery,
    path: &str,
) -> Markup {
    let rows = rows.into_iter().map(|address| AddressRow {
        release: release_text(&address, state.now.steady),
        address,
    });
    table(&address_columns(), rows.collect(), query, path)
}

/// Says when a leaked address is released, or why it is not; empty for other addresses.
fn release_text(address: &AddressView, now: Time) -> String {
    if let Some(why) = address.held {
        return format!("held back: {why}");
    }
    match (address.due, address.since) {
        (Some(due), _) if due > now => format!("due in {}", span(due - now)),
        (Some(_), _) => "due".into(),
        (None, Some(since)) => format!("leaked for {}", span(now - since)),
        (None, None) => String::new(),
    }
}

fn address_columns() -> [Column<AddressRow>; 7] {
    [
        Column::text(
            "ip",
            "Address",
            |r| html! { a.mono href=(explain(r.address.ip)) { (r.address.ip) } },
            |a, b| a.address.ip.cmp(&b.address.ip),
        ),
        Column::text(
            "owner",
            "Owner",
            |r| html! { (r.address.owner) },
            |a, b| a.address.owner.cmp(&b.address.owner),
        ),
        Column::text("node", "Node", node_cell, |a, b| {
            a.address.node.cmp(&b.address.node)
        }),
        Column::text(
            "pool",
            "Pool",
            |r| html! { (r.address.pool) },
            |a, b| a.address.pool.cmp(&b.address.pool),
        ),
        Column::text("verdict", "Verdict", verdict_cell, |a, b| {
            let key = |r: &AddressRow| (r.address.verdict.kind(), r.address.verdict.reason());
            key(a).cmp(&key(b))
        }),
        Column::text(
            "state",
            "State",
            |r| html! { (r.address.state.map_or("", AnyLeakState::as_str)) },
            |a, b| a.address.state.cmp(&b.address.state),
        ),
        Column::text(
            "due",
            "Release",
            |r| html! { span.wrapped[r.address.held.is_some()] { (r.release) } },
            |a, b| {
                // Addresses that are never due come last.
                let key = |r: &AddressRow| (r.address.due.is_none(), r.address.due);
                key(a).cmp(&key(b))
            },
        ),
    ]
}

fn node_cell(row: &AddressRow) -> Markup {
    let node = &row.address.node;
    html! { @if !node.is_empty() { a href=(link("/blocks", "node", node)) { (node) } } }
}

fn verdict_cell(row: &AddressRow) -> Markup {
    let verdict = &row.address.verdict;
    html! { span.leak[verdict.leak().is_some()] { (verdict.kind()) } ": " (verdict.reason()) }
}

/// Formats a time, also relative to the time of the page.
pub(super) fn time(state: &StateSnapshot<'_>, at: Time) -> String {
    let ago = state.now.wall - at;
    let relative = if ago < TimeDelta::zero() {
        format!("in {}", span(-ago))
    } else {
        format!("{} ago", span(ago))
    };
    format!("{} ({relative})", seconds(at))
}
