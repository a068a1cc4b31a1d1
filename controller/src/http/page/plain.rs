//! Pages that do not need the main loop: status, configuration and errors.

use axum::http::StatusCode;
use maud::{Markup, html};
use serde_json::Value;

use super::parts::{Frame, frame};
use crate::observe::status::{PassSummary, seconds};

fn page(path: &str, title: &str, report: &PassSummary, content: &Markup) -> String {
    let page = Frame {
        path,
        title,
        search_text: None,
        reload_url: path,
        lead: None,
        shows_permit: false,
    };
    frame(&page, None, report, content)
}

/// Renders the conditions of the operator, those that need attention first.
pub fn status(report: &PassSummary) -> String {
    let mut good = Vec::new();
    let mut bad = Vec::new();
    for (kind, condition) in report.conditions.all() {
        if condition.status == kind.normal() {
            good.push((kind, condition));
        } else {
            bad.push((kind, condition));
        }
    }
    let content = html! {
        h1 { "Status" }
        div.scroll tabindex="0" { table {
            thead { tr { th { "Condition" } th { "Status" } th { "Meaning" } th { "Since" } } }
            tbody { @for (kind, c) in bad.iter().chain(&good) { tr {
                td data-label="Condition" { (kind.as_str()) }
                td.leak[c.status != kind.normal()] data-label="Status" { (c.status) }
                td data-label="Meaning" { (c.text(*kind)) }
                td.mono data-label="Since" { (seconds(c.since)) }
            } } }
        } }
        p.note { "As JSON: " span.mono { "curl '…/status'" } }
    };
    page("/status", "Status", report, &content)
}

/// Renders the effective configuration.
pub fn configuration(report: &PassSummary) -> String {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), Into::into);
    let lines = report.config.as_array().map_or(&[][..], Vec::as_slice);
    let columns = [
        ("key", "Key"),
        ("value", "Value"),
        ("source", "Source"),
        ("note", "Note"),
    ];
    let content = html! {
        h1 { "Configuration" }
        div.scroll tabindex="0" { table {
            thead { tr { @for (_, title) in columns { th { (title) } } } }
            tbody { @for line in lines { tr { @for (name, title) in columns {
                td data-label=(title) { @if let Some(value) = line.get(name) { (text(value)) } }
            } } } }
        } }
        p.note { "As JSON: " span.mono { "curl '…/config'" } }
    };
    page("/config", "Configuration", report, &content)
}

/// Renders an error as a page.
pub fn error(code: StatusCode, text: &str, report: &PassSummary) -> String {
    let text = if code == StatusCode::NOT_FOUND && text.is_empty() {
        "There is no such page."
    } else {
        text
    };
    let content = html! { h1 { (code) } p { (text) } };
    page("/", "Error", report, &content)
}
