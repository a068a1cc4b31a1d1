//! Sortable tables, and URLs of the pages.

use std::cmp::Ordering;

use maud::{Markup, html};
use serde::Deserialize;

/// Query parameters of a page; `None` where a parameter is absent.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct PageQuery {
    /// Column to sort by; a leading `-` sorts in descending order.
    pub sort: Option<String>,
    /// Search text.
    pub q: Option<String>,
    /// Name of a pool to show.
    pub pool: Option<String>,
    /// Name of a node to show.
    pub node: Option<String>,
    /// CIDR of a block to show.
    pub cidr: Option<String>,
    /// `table` shows blocks as a table instead of a grid.
    pub r#as: Option<String>,
    /// Part of a long list to show, counted from 1.
    pub part: Option<usize>,
}

impl PageQuery {
    /// Returns the URL of a page with the same parameters.
    pub fn link(&self, path: &str) -> String {
        let part = self.part.map(|p| p.to_string());
        let all = [
            ("sort", &self.sort),
            ("q", &self.q),
            ("pool", &self.pool),
            ("node", &self.node),
            ("cidr", &self.cidr),
            ("as", &self.r#as),
            ("part", &part),
        ];
        let mut query = form_urlencoded::Serializer::new(String::new());
        for (name, value) in all {
            if let Some(value) = value {
                query.append_pair(name, value);
            }
        }
        let query = query.finish();
        if query.is_empty() {
            path.into()
        } else {
            format!("{path}?{query}")
        }
    }
}

/// Returns the URL of the page that explains an address.
pub fn explain(ip: impl ToString) -> String {
    link("/explain", "ip", &ip.to_string())
}

/// Returns the URL of a page with one query parameter.
pub(super) fn link(path: &str, name: &str, value: &str) -> String {
    format!(
        "{path}?{}",
        form_urlencoded::Serializer::new(String::new())
            .append_pair(name, value)
            .finish()
    )
}

/// A table column for rows of type `R`.
pub(super) struct Column<R> {
    /// Name of the column in URLs.
    key: &'static str,
    /// Heading of the column.
    title: &'static str,
    /// Whether the column is right-aligned.
    number: bool,
    cell: fn(&R) -> Markup,
    compare: fn(&R, &R) -> Ordering,
}

impl<R> Column<R> {
    /// Creates a text column.
    pub(super) fn text(
        key: &'static str,
        title: &'static str,
        cell: fn(&R) -> Markup,
        compare: fn(&R, &R) -> Ordering,
    ) -> Self {
        Self {
            key,
            title,
            number: false,
            cell,
            compare,
        }
    }

    /// Creates a numeric column.
    pub(super) fn number(
        key: &'static str,
        title: &'static str,
        cell: fn(&R) -> Markup,
        compare: fn(&R, &R) -> Ordering,
    ) -> Self {
        Self {
            key,
            title,
            number: true,
            cell,
            compare,
        }
    }
}

/// Maximum number of rows in one part of a table.
pub(super) const ROWS: usize = 200;

/// Returns the requested part of a list, with links to the other parts.
pub(super) fn part<'r, R>(
    rows: &'r [R],
    size: usize,
    query: &PageQuery,
    path: &str,
) -> (&'r [R], Markup) {
    let parts = rows.len().div_ceil(size).max(1);
    let this = query.part.unwrap_or(1).clamp(1, parts);
    let shown = &rows[(this - 1) * size..(this * size).min(rows.len())];
    let to = |n: usize| {
        PageQuery {
            part: Some(n),
            ..query.clone()
        }
        .link(path)
    };
    let links = html! {
        @if parts > 1 {
            nav.parts aria-label="Parts of the list" {
                @if this > 1 { a rel="prev" href=(to(this - 1)) { "‹ previous" } }
                span { (this) " of " (parts) " (" (rows.len()) ")" }
                @if this < parts { a rel="next" href=(to(this + 1)) { "next ›" } }
            }
        }
    };
    (shown, links)
}

/// Renders a table, sorted and split into parts as requested.
pub(super) fn table<R>(
    columns: &[Column<R>],
    mut rows: Vec<R>,
    query: &PageQuery,
    path: &str,
) -> Markup {
    let sort = query.sort.as_deref().unwrap_or("");
    let descending = sort.starts_with('-');
    let key = sort.strip_prefix('-').unwrap_or(sort);
    let sorted = columns.iter().find(|c| c.key == key);
    if let Some(column) = sorted {
        rows.sort_by(|a, b| {
            if descending {
                (column.compare)(b, a)
            } else {
                (column.compare)(a, b)
            }
        });
    }
    let (shown, parts) = part(&rows, ROWS, query, path);
    let is_sorted_by = |key: &str| sorted.is_some_and(|c| c.key == key);
    let sort_link = |key: &str| {
        let reverses = is_sorted_by(key) && !descending;
        PageQuery {
            sort: Some(if reverses {
                format!("-{key}")
            } else {
                key.into()
            }),
            part: None,
            ..query.clone()
        }
        .link(path)
    };
    let direction = if descending {
        "descending"
    } else {
        "ascending"
    };
    let order = |key: &str| is_sorted_by(key).then_some(direction);
    html! {
        div.scroll tabindex="0" { table {
            thead { tr { @for c in columns { th.number[c.number] aria-sort=[order(c.key)] {
                a href=(sort_link(c.key)) { (c.title) } } } } }
            tbody { @for row in shown { tr { @for c in columns { td.number[c.number]
                data-label=(c.title) { ((c.cell)(row)) } } } } }
        } }
        (parts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_escape_query_parameters() {
        let query = PageQuery {
            q: Some("a&b=ü".into()),
            part: Some(2),
            ..PageQuery::default()
        };
        assert_eq!(query.link("/leaks"), "/leaks?q=a%26b%3D%C3%BC&part=2");
        assert_eq!(explain("fd00::1"), "/explain?ip=fd00%3A%3A1");
    }

    #[test]
    fn lists_are_paged_and_the_last_page_replaces_missing_ones() {
        let rows: Vec<u32> = (0..5).collect();
        let shown = |n| {
            part(
                &rows,
                2,
                &PageQuery {
                    part: Some(n),
                    ..PageQuery::default()
                },
                "/x",
            )
            .0
            .to_vec()
        };
        assert_eq!(
            [shown(0), shown(1), shown(2), shown(3), shown(9)],
            [vec![0, 1], vec![0, 1], vec![2, 3], vec![4], vec![4]]
        );
        assert!(
            part::<u32>(&[], 2, &PageQuery::default(), "/x")
                .0
                .is_empty()
        );
    }
}
