//! HTTP endpoints: metrics and probes on one port, the admin pages and API on another. Only GET is
//! served.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::IpAddr;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Query, Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::{Next, from_fn, from_fn_with_state, map_response};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::get;
use futures::stream;
use ipam_diagnosis::Diagnosis;
use ipam_metrics::MetricsPage;
use ipam_objects::text::{self, escape_json, is_unprintable};
use serde::Deserialize;
use serde_json::Value;
use tokio::time::timeout;
use tower_http::CompressionLevel;
use tower_http::compression::CompressionLayer;

use crate::http::page::{self, PageKind, PageQuery, REFRESH, STYLE};
use crate::observe::diagnosis::Known;
use crate::observe::leak_ages::leak_ages;
use crate::observe::status::Status;

/// Time for which `/status` waits for a diagnosis. `ipamctl` must get the rest of the status even
/// if the main loop hangs, and waits for ten seconds.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(4);

/// Returns the router for metrics and probes.
pub fn probes(page: MetricsPage, status: Status) -> Router {
    // The page of a large cluster has tens of megabytes of repetitive text, and is read often.
    let compression = CompressionLayer::new().quality(CompressionLevel::Fastest);
    Router::new()
        .route("/metrics", get(metrics).layer(compression))
        .route("/healthz", get(healthz))
        .route("/livez", get(healthz))
        .route("/readyz", get(readyz))
        .with_state((page, status))
}

/// Returns the router of the admin port: HTML pages, and JSON for programs. Unless `others` is set,
/// only requests whose `Host` is `localhost` or an IP address are answered.
pub fn admin(status: Status, others: bool) -> Router {
    let mut router = Router::new()
        .route(
            "/style.css",
            get(async || ([(header::CONTENT_TYPE, "text/css")], STYLE)),
        )
        .route(
            "/refresh.js",
            get(async || ([(header::CONTENT_TYPE, "text/javascript")], REFRESH)),
        )
        .route("/explain", get(explain))
        .route("/status", get(show_status))
        .route("/config", get(show_config));
    for (kind, path, _) in PageKind::ALL {
        let show = async move |State(status): State<Status>, Query(query): Query<PageQuery>| {
            show(status, kind, query).await
        };
        router = router.route(path, get(show));
    }
    // Inside the check of the host, because the frame of an error page shows the cluster's state.
    router = router.layer(from_fn_with_state(status.clone(), errors_as_pages));
    if !others {
        router = router.layer(from_fn(reject_foreign_hosts));
    }
    router
        .layer(map_response(add_security_headers))
        .with_state(status)
}

/// Rejects requests that name another host. This prevents DNS rebinding: a foreign web page whose
/// name resolves to this machine must not read the admin pages, and its requests carry its own host
/// name.
async fn reject_foreign_hosts(request: Request, next: Next) -> Response {
    let host = request
        .headers()
        .get(header::HOST)
        .and_then(|h| h.to_str().ok())
        .unwrap_or_default();
    let name = host
        .rsplit_once(':')
        .filter(|(_, port)| port.bytes().all(|b| b.is_ascii_digit()))
        .map_or(host, |(name, _)| name);
    let is_address = name
        .trim_start_matches('[')
        .trim_end_matches(']')
        .parse::<IpAddr>()
        .is_ok();
    if name.eq_ignore_ascii_case("localhost") || is_address {
        return next.run(request).await;
    }
    (
        StatusCode::FORBIDDEN,
        "the Host header must be localhost or an IP address\n",
    )
        .into_response()
}

/// Returns whether a client expects a page for people. Other clients receive JSON or text.
fn wants_html(headers: &HeaderMap) -> bool {
    headers
        .get(header::ACCEPT)
        .and_then(|accept| accept.to_str().ok())
        .is_some_and(|accept| accept.contains("text/html"))
}

/// Renders errors as pages for browsers.
async fn errors_as_pages(State(status): State<Status>, request: Request, next: Next) -> Response {
    let html = wants_html(request.headers());
    let response = next.run(request).await;
    let code = response.status();
    if !html || !(code.is_client_error() || code.is_server_error()) {
        return response;
    }
    let text = to_bytes(response.into_body(), usize::MAX).await;
    let text = String::from_utf8_lossy(&text.unwrap_or_default()).into_owned();
    (
        code,
        html_page(&page::error(code, &text, &status.summary())),
    )
        .into_response()
}

/// Adds security headers. Pod names and other displayed values are untrusted, so a page may load
/// only its own stylesheet and its own script.
async fn add_security_headers(mut response: Response) -> Response {
    let headers = response.headers_mut();
    headers.insert(
        header::X_CONTENT_TYPE_OPTIONS,
        HeaderValue::from_static("nosniff"),
    );
    headers.insert(
        header::CONTENT_SECURITY_POLICY,
        HeaderValue::from_static("default-src 'self'; img-src data:; frame-ancestors 'none'"),
    );
    headers.insert(
        header::REFERRER_POLICY,
        HeaderValue::from_static("no-referrer"),
    );
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

async fn metrics(State((page, _)): State<(MetricsPage, Status)>) -> Response {
    let pieces = page
        .pieces()
        .map(escape_labels)
        .chain(std::iter::once_with(process_metrics))
        .map(Ok::<_, Infallible>);
    (
        [(
            header::CONTENT_TYPE,
            "text/plain; version=0.0.4; charset=utf-8",
        )],
        Body::from_stream(stream::iter(pieces)),
    )
        .into_response()
}

/// Responses are also read with curl in a terminal, which would obey these characters of a name.
fn is_control(c: char) -> bool {
    c != '\n' && is_unprintable(c)
}

/// Spells out control characters, which only labels can contain. The text format has no escape for
/// them, and one replacement for all would give two names the same series.
fn escape_labels(piece: String) -> String {
    if !piece.contains(is_control) {
        return piece;
    }
    let spelled = |c: char| {
        if is_control(c) {
            format!("\\{}", c.escape_unicode())
        } else {
            c.into()
        }
    };
    piece.chars().map(spelled).collect()
}

/// Returns the metrics of the process itself, such as CPU time and memory.
#[cfg(target_os = "linux")]
fn process_metrics() -> String {
    use prometheus::TextEncoder;
    use prometheus::core::Collector as _;
    use prometheus::process_collector::ProcessCollector;

    let families = ProcessCollector::for_self().collect();
    TextEncoder::new()
        .encode_to_string(&families)
        .unwrap_or_default()
}

/// The collector reads `/proc`, and exists only on Linux.
#[cfg(not(target_os = "linux"))]
fn process_metrics() -> String {
    String::new()
}

async fn healthz(State((_, status)): State<(MetricsPage, Status)>) -> Response {
    probe(status.health())
}

async fn readyz(State((_, status)): State<(MetricsPage, Status)>) -> Response {
    probe(status.ready())
}

fn probe((good, text): (bool, String)) -> Response {
    let code = if good {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (code, text.replace(is_control, "\u{fffd}")).into_response()
}

/// Returns the response for a query that the main loop did not answer: the loop is restarting, is
/// busy for longer than the query timeout, or has a full query queue.
fn busy(status: &Status) -> Response {
    let why = status
        .report()
        .and_then(|r| Some(r.unready.as_ref()?.replace(is_control, "\u{fffd}")))
        .unwrap_or_default();
    (
        StatusCode::SERVICE_UNAVAILABLE,
        format!(
            "the main loop did not respond in time\n{}{why}\n",
            status.current_step()
        ),
    )
        .into_response()
}

async fn show(status: Status, kind: PageKind, query: PageQuery) -> Response {
    // A search for an IP address leads directly to its explanation.
    if kind == PageKind::Search
        && let Some(search_text) = &query.q
        && let Ok(ip) = text::ip(search_text)
    {
        return Redirect::to(&page::explain(ip)).into_response();
    }
    let report = status.summary();
    match status
        .ask(move |state| kind.page(state, &query, &report))
        .await
    {
        Some(Some(page)) => html_page(&page),
        Some(None) => (StatusCode::NOT_FOUND, "block not found\n").into_response(),
        None => busy(&status),
    }
}

/// Query parameters of a request about one address.
#[derive(Deserialize)]
struct AddressQuery {
    ip: Option<String>,
}

/// Query parameters of `/status`.
#[derive(Deserialize)]
struct StatusQuery {
    #[serde(default)]
    diagnosis: bool,
    #[serde(default)]
    leaks: bool,
}

async fn show_status(
    State(status): State<Status>,
    headers: HeaderMap,
    Query(query): Query<StatusQuery>,
) -> Response {
    if wants_html(&headers) {
        return html_page(&page::status(&status.summary()));
    }
    let mut answer = status.json();
    if query.diagnosis {
        answer["diagnosis"] = serde_json::json!(diagnosis(&status).await);
    }
    if query.leaks {
        answer["leakAgeSeconds"] = serde_json::json!(leak_age_seconds(&status).await);
    }
    json(&answer)
}

/// Returns the age of each leak that the leader knows; `None` if its main loop is busy.
async fn leak_age_seconds(status: &Status) -> Option<BTreeMap<IpAddr, i64>> {
    if !status.is_leader() {
        return None;
    }
    let ages = timeout(DIAGNOSIS_TIMEOUT, status.ask(leak_ages)).await;
    let ages = ages.ok()??.into_iter();
    Some(ages.map(|(ip, age)| (ip, age.num_seconds())).collect())
}

/// Returns the diagnosis of the leader; `None` if its main loop is busy or lacks objects.
async fn diagnosis(status: &Status) -> Option<Diagnosis> {
    if !status.is_leader() {
        return None;
    }
    let report = status.summary();
    let answer = status.ask(move |state| Known::of(state, &report).diagnosis().ok());
    timeout(DIAGNOSIS_TIMEOUT, answer).await.ok()??
}

async fn show_config(State(status): State<Status>, headers: HeaderMap) -> Response {
    let summary = status.summary();
    if wants_html(&headers) {
        html_page(&page::configuration(&summary))
    } else {
        json(&summary.config)
    }
}

/// Explains an address: as an HTML page for browsers, as JSON for other clients.
async fn explain(
    State(status): State<Status>,
    headers: HeaderMap,
    Query(parameters): Query<AddressQuery>,
) -> Response {
    let query = parameters.ip.unwrap_or_default();
    let Ok(ip) = text::ip(&query) else {
        let text = "the parameter `ip` must be an IP address, as in /explain?ip=10.0.0.1\n";
        return (StatusCode::BAD_REQUEST, text).into_response();
    };
    if wants_html(&headers) {
        let report = status.summary();
        let page = status
            .ask(move |state| page::explained(state, ip, &report))
            .await;
        return page.map_or_else(|| busy(&status), |page| html_page(&page));
    }
    let compatibility = status.compatibility();
    let answer = status
        .ask(move |state| {
            let current = crate::http::explain::explain(state, ip);
            compatibility.explanation(&state.view.cache, ip, current)
        })
        .await;
    answer.map_or_else(|| busy(&status), |answer| json(&answer))
}

fn html_page(page: &str) -> Response {
    Html(page.replace(is_control, "\u{fffd}")).into_response()
}

fn json(value: &Value) -> Response {
    (
        [(header::CONTENT_TYPE, "application/json")],
        escape_json(&format!("{value:#}\n")).into_owned(),
    )
        .into_response()
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use flate2::read::GzDecoder;
    use hyper::service::Service as _;
    use hyper_util::service::TowerToHyperService;
    use ipam_metrics::UsageReport;

    use super::*;
    use crate::clocks::RealClocks;
    use crate::leadership::Leadership;

    /// Returns the encoding and the body of the metrics page, as a client receives them.
    async fn scrape(app: &Router, accepts: &'static str) -> (Option<HeaderValue>, Vec<u8>) {
        let mut request = Request::new(Body::empty());
        *request.uri_mut() = "/metrics".parse().expect("a path");
        let value = HeaderValue::from_static(accepts);
        request.headers_mut().insert(header::ACCEPT_ENCODING, value);
        let service = TowerToHyperService::new(app.clone());
        let response = service.call(request).await.expect("answers");
        assert_eq!(response.status(), StatusCode::OK);
        let encoding = response.headers().get(header::CONTENT_ENCODING).cloned();
        let body = to_bytes(response.into_body(), usize::MAX).await;
        (encoding, body.expect("complete").to_vec())
    }

    #[tokio::test]
    async fn metrics_and_probes_have_no_control_characters() {
        let page = MetricsPage::default();
        let nodes = ["a\u{1b}[2J", "a\u{9b}[2J", "a\r\n"].map(|name| (name.to_owned(), 1));
        page.publish(UsageReport {
            blocks_per_node: nodes.into_iter().collect(),
            ..UsageReport::default()
        });
        let clocks = RealClocks::starting_at(None);
        let (status, _questions) = Status::new(clocks, Leadership::alone(clocks));
        let (_, text) = scrape(&probes(page, status), "identity").await;
        let text = String::from_utf8(text).expect("text");
        for label in [r"a\\u{1b}[2J", r"a\\u{9b}[2J", r"a\\u{d}\n"] {
            assert!(text.contains(&format!("node=\"{label}\"")), "{text}");
        }
        assert!(!text.contains(is_control), "{text:?}");
        let body = probe((false, "a\u{1b}\n".into())).into_body();
        let body = to_bytes(body, usize::MAX).await.expect("complete");
        assert_eq!(body, "a\u{fffd}\n");
    }

    #[tokio::test]
    async fn metrics_are_compressed_for_clients_that_accept_gzip() {
        let page = MetricsPage::default();
        let nodes = (0..10_000).map(|n| (format!("node-{n}"), n)).collect();
        page.publish(UsageReport {
            blocks_per_node: nodes,
            ..UsageReport::default()
        });
        let clocks = RealClocks::starting_at(None);
        let (status, _questions) = Status::new(clocks, Leadership::alone(clocks));
        let app = probes(page, status);
        // The metrics of the process itself change between two requests.
        let lasting = |page: &str| -> Vec<String> {
            let lines = page.lines().filter(|line| !line.contains("process_"));
            lines.map(Into::into).collect()
        };

        let (encoding, plain) = scrape(&app, "identity").await;
        assert_eq!(encoding, None);
        let plain = lasting(std::str::from_utf8(&plain).expect("text"));
        assert!(plain.len() > 10_000, "{}", plain.len());

        let (encoding, compressed) = scrape(&app, "gzip").await;
        assert_eq!(encoding, Some(HeaderValue::from_static("gzip")));
        let mut text = String::new();
        GzDecoder::new(&*compressed)
            .read_to_string(&mut text)
            .expect("gzip");
        assert!(compressed.len() * 5 < text.len(), "{}", compressed.len());
        assert!(lasting(&text) == plain, "the pages differ");
    }
}
