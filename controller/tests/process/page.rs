//! Tests the pages of the admin port: every link works, names are escaped, ten thousand blocks are
//! rendered in reasonable time, and a browser displays the pages in light and dark mode.
//! Screenshots are written to `IPAM_SCREENSHOTS`, by default `ipam-screenshots` in the temporary
//! directory. `docs/page.png` and `docs/page-dark.png` show `examples/full-pool.yaml` in audit
//! mode, in a window of the same width.

mod accessibility;
mod verdict;

use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;

use chrono::TimeDelta;
use ipam::MonotonicClock;
use ipam::model::Config;
use ipam_operator::clocks::{Now, RealClocks};
use ipam_operator::execute::index_repair::IndexRepair;
use ipam_operator::http::page::{PageKind, PageQuery, STYLE};
use ipam_operator::http::ports::PortLimits;
use ipam_operator::leadership::Leadership;
use ipam_operator::observe::snapshot::StateSnapshot;
use ipam_operator::observe::status::{PassSummary, Status};
use ipam_operator::plan::plan;
use ipam_operator::state::ledger::Ledger;
use ipam_operator::state::policy::{Mode, Policy};
use ipam_tests::browser::{self, browse};
use ipam_tests::generated::{Generated, PER_BLOCK, now};
use ipam_tests::say;
use ipam_tests::script::World;

use super::tasks::TIMEOUT;
use super::{Running, operator};

fn screenshots() -> PathBuf {
    let folder = std::env::var_os("IPAM_SCREENSHOTS").map_or_else(
        || std::env::temp_dir().join("ipam-screenshots"),
        PathBuf::from,
    );
    std::fs::create_dir_all(&folder).expect("a folder");
    folder
}

/// Takes a screenshot of a page.
fn screenshot(url: &str, name: &str, dark: bool) -> Vec<u8> {
    let picture = browser::screenshot(url, [1280, 1400], dark);
    std::fs::write(screenshots().join(name), &picture).expect("written");
    picture
}

/// Takes a screenshot that shows a page in light and dark mode, each on a wide and a narrow screen.
fn screenshot_of_all_views(html: &str, name: &str) -> Vec<u8> {
    let style = format!("<style>{STYLE}</style>");
    let html = html
        .replace("<link rel=\"stylesheet\" href=\"/style.css\">", &style)
        .replace("<script src=\"/refresh.js\" defer></script>", "")
        .replace('&', "&amp;")
        .replace('"', "&quot;");
    let views = [
        ("light", 1280),
        ("light", 400),
        ("dark", 1280),
        ("dark", 400),
    ];
    // For the page, the colour scheme of its frame is the preference of the user.
    let frames = views.map(|(scheme, width)| {
        format!(
            "<iframe style=\"color-scheme: {scheme}; width: {width}px; height: 1400px; border: 0\" \
             srcdoc=\"{html}\"></iframe>"
        )
    });
    let file = tempfile::Builder::new().suffix(".html").tempfile();
    let file = file.expect("a file");
    let body = "<!DOCTYPE html><body style=\"margin: 0; white-space: nowrap\">";
    std::fs::write(file.path(), format!("{body}{}", frames.concat())).expect("written");
    let url = format!("file://{}", file.path().display());
    let picture = browser::screenshot(&url, [3380, 1400], false);
    std::fs::write(screenshots().join(name), &picture).expect("written");
    picture
}

/// Returns the HTML page that the server sends to a browser.
fn page(address: &str, path: &str) -> (String, String) {
    super::get_as(address, path, "text/html").expect("answers")
}

fn links(page: &str) -> BTreeSet<String> {
    page.split("href=\"")
        .skip(1)
        .filter_map(|rest| rest.split('"').next())
        .filter(|l| l.starts_with('/'))
        .map(|l| l.replace("&amp;", "&"))
        .collect()
}

/// Starts the operator on the example, and waits for the end of its first pass. Returns the
/// operator, and the addresses of its metrics and of its pages. Once the feed has delivered the
/// writes of that pass, the operator plans to free the addresses that it released.
pub(super) fn start_on_example() -> (Running, String, String) {
    let mut running = Running::start(&mut operator(&[
        "run",
        "--load",
        "examples/leaky-cluster.yaml",
        "--listen",
        "127.0.0.1:0",
    ]));
    let (metrics, admin) = (running.address(), running.address());
    running.wait_for("would release address");
    running.wait_for("became ready");
    let clock = MonotonicClock::start();
    while !page(&admin, "/")
        .1
        .contains("free addresses after cooldown")
    {
        assert!(
            clock.elapsed() < TIMEOUT,
            "no cleanup is planned: {}",
            page(&admin, "/").1
        );
    }
    (running, metrics, admin)
}

#[test]
fn status_page_links_to_every_page() {
    let (mut running, _, admin) = start_on_example();
    let (_, overview) = page(&admin, "/");
    for part in [
        "default-v4",
        "rack-east",
        "batch/leaked-2",
        "due in ",
        "free addresses after cooldown",
        "This is a simulation. No cluster is changed.",
        "<span class=\"soft\">examples/leaky-cluster.yaml</span>",
        "The simulation has released 3 addresses",
        "ipamctl doctor --from=examples/leaky-cluster.yaml",
        "10.48.7.0/26",
    ] {
        assert!(overview.contains(part), "{part}: {overview}");
    }
    let (_, actions) = page(&admin, "/releases");
    assert!(actions.contains("would release address"), "{actions}");
    let (mut seen, mut next) = (BTreeSet::new(), VecDeque::from(["/".to_owned()]));
    while let Some(path) = next.pop_front() {
        if seen.len() < 400 && seen.insert(path.clone()) {
            let (head, text) = page(&admin, &path);
            assert!(head.contains("200"), "{path}: {head}");
            next.extend(links(&text));
        }
    }
    for path in [
        "/blocks?pool=default-v4",
        "/explain?ip=10.48.7.10",
        "/leaks",
        "/findings",
        "/releases",
        "/config",
        "/status",
        "/style.css",
    ] {
        assert!(seen.contains(path), "no link to {path}: {seen:#?}");
    }
    assert!(page(&admin, "/refresh.js").0.contains("200"));
    running.stop("-TERM");
}

#[test]
fn status_page_sorts_searches_and_explains() {
    let (mut running, _, admin) = start_on_example();
    let order = |path: &str, names: &[&str]| {
        let (_, text) = page(&admin, path);
        let table = text.split("<tbody>").nth(1).expect("a table").to_owned();
        let at: Vec<usize> = names
            .iter()
            .map(|n| {
                table
                    .find(&format!(">{n}<"))
                    .unwrap_or_else(|| panic!("{n}: {text}"))
            })
            .collect();
        assert!(at.is_sorted(), "{path}: {at:?}");
    };
    order(
        "/?sort=pool",
        &["default-v4", "default-v6", "rack-east", "tunnels"],
    );
    order(
        "/?sort=-fill",
        &["rack-east", "services", "tunnels", "default-v6"],
    );
    order(
        "/leaks?sort=-ip",
        &["10.48.46.137", "10.48.7.14", "10.48.7.10"],
    );
    let (head, _) = page(&admin, "/search?q=10.48.7.10");
    assert!(
        head.contains("303"),
        "the search for an address leads to its explanation: {head}"
    );
    let (_, found) = page(&admin, "/search?q=web-02");
    assert!(
        found.contains("10.48.7.0<")
            && found.contains("fd00:10:48::700<")
            && !found.contains("leaked-2"),
        "{found}"
    );
    assert!(
        page(&admin, "/search?q=node-c")
            .1
            .contains("aria-label=\"10.48.7.0/26 · node-c"),
        "the search for a node shows its blocks"
    );
    for (q, part) in [
        ("10.48.7", "10.48.7.10<"),
        ("10.48.7.0%2F26", "10.48.7.10<"),
        ("rack-east", "/blocks?pool=rack-east"),
        ("leaked-2", "batch/leaked-2"),
    ] {
        let (_, found) = page(&admin, &format!("/search?q={q}"));
        assert!(found.contains(part), "{q}: {found}");
    }
    let (_, node) = page(&admin, "/blocks?node=node-c");
    assert!(node.contains("Addresses on this node") && node.contains("10.48.7.0<"));
    let (head, error) = page(&admin, "/explain");
    assert!(
        head.contains("400") && error.contains("<h1>") && error.contains("/explain?ip="),
        "{error}"
    );
    let (_, explained) = page(&admin, "/explain?ip=10.48.7.10");
    for part in [
        "its pod does not exist",
        "batch/leaked-2",
        "Changes if",
        "due in ",
    ] {
        assert!(explained.contains(part), "{part}: {explained}");
    }
    assert!(
        page(&admin, "/block?cidr=10.99.0.0/26").0.contains("404")
            && page(&admin, "/block?cidr=x").0.contains("404")
    );
    let (post, _) = super::request(&admin, "POST", "/", "*/*", "localhost").expect("answers");
    assert!(post.contains("405"), "POST is not permitted: {post}");
    running.stop("-TERM");
}

/// The attributes of an allocation may contain any text as the name of a pod.
#[test]
fn names_are_escaped_and_foreign_hosts_are_refused() {
    let script = "<script>alert(1)</script>\"'&";
    let text = std::fs::read_to_string(super::repo("examples/leaky-cluster.yaml")).expect("found");
    let text = text.replace(
        "pod: leaked-2",
        &format!("pod: '{}'", script.replace('\'', "''")),
    );
    assert!(text.contains("<script>"), "the example contains this pod");
    let file = tempfile::Builder::new()
        .suffix(".yaml")
        .tempfile()
        .expect("a file");
    std::fs::write(file.path(), text).expect("written");
    let mut running =
        Running::start(operator(&["run", "--listen", "127.0.0.1:0", "--load"]).arg(file.path()));
    let (_, admin) = (running.address(), running.address());
    running.wait_for("became ready");
    for path in [
        "/",
        "/leaks",
        "/explain?ip=10.48.7.10",
        "/search?q=script",
        "/search?q=%3Cscript%3E",
        "/?sort=%3Cscript%3E",
        "/blocks?pool=%22%3E%3Cscript%3E",
    ] {
        let (_, text) = page(&admin, path);
        assert!(
            !text.contains("<script>") && text.contains("<h1>"),
            "{path}: {text}"
        );
    }
    assert!(
        page(&admin, "/leaks")
            .1
            .contains("&lt;script&gt;alert(1)&lt;/script&gt;")
    );
    let (headers, _) =
        super::request(&admin, "GET", "/", "text/html", "127.0.0.1:9095").expect("answers");
    for (host, code) in [
        ("other.example", "403"),
        ("other.example:9095", "403"),
        ("", "403"),
        ("[::1]:9095", "200"),
        ("localhost:9095", "200"),
    ] {
        let (head, _) =
            super::request(&admin, "GET", "/explain?ip=10.48.7.10", "*/*", host).expect("answers");
        assert!(head.contains(code), "DNS rebinding: {host:?} {head}");
    }
    for header in [
        "content-security-policy: default-src 'self'",
        "x-content-type-options: nosniff",
    ] {
        assert!(headers.to_lowercase().contains(header), "{headers}");
    }
    running.stop("-TERM");
}

/// Returns the overview of an operator on a live cluster after a script.
fn overview_after(script: &str, report: &PassSummary) -> String {
    page_after(PageKind::Overview, script, report)
}

fn page_after(kind: PageKind, script: &str, report: &PassSummary) -> String {
    let mut world = World::default();
    world.say(script).unwrap_or_else(|e| panic!("{e}"));
    let (policy, recent) = (world.operator.policy(), VecDeque::new());
    let now = Now::both(world.now());
    let state = world.operator.snapshot(&policy, now, &recent);
    let page = kind.page(&state, &PageQuery::default(), report);
    page.expect("exists")
}

#[test]
fn pools_are_marked_as_nearly_full_from_the_configured_share() {
    // Three of four addresses are assigned.
    let pool =
        "node a\npool p 10.0.0.0/30\nblock 10.0.0.0/30 a .0=g:ns/x@a .1=h:ns/y@a .2=i:ns/z@a\nstep";
    for (share, marked) in [("0.75", true), ("0.76", false)] {
        let config = format!("config-file events: {{poolNearlyFull: {share}}}\n{pool}");
        let page = overview_after(&config, &PassSummary::default());
        assert_eq!(page.contains("nearly-full"), marked, "{share}");
    }
}

#[test]
fn pools_show_how_many_nodes_are_low_on_room() {
    let script = "blocks-per-node 1\npool p 10.0.0.0/24\nnode a\nnode b\nnode c\n\
                  block 10.0.0.0/32 a .0=g:ns/x@a\nblock 10.0.0.4/30 b\nstep";
    let page = overview_after(script, &PassSummary::default());
    let cell = r#"<span class="full">2</span><div class="soft">1 with none left</div>"#;
    assert!(
        page.contains("Nodes low on addresses") && page.contains(cell),
        "{page}"
    );
}

#[test]
#[ignore = "needs tests/tools"]
fn browser_renders_light_and_dark_mode() {
    let (mut running, _, admin) = start_on_example();
    let url = |path: &str| format!("http://{admin}{path}");
    let (dom, _) = browse(&["--dump-dom"], &url("/leaks?sort=ip"));
    assert!(
        dom.contains("aria-sort=\"ascending\"") && dom.contains("batch/leaked-2"),
        "{dom}"
    );
    let light = screenshot(&url("/"), "overview.png", false);
    let dark = screenshot(&url("/"), "overview-dark.png", true);
    assert!(
        light.len() > 50_000 && dark.len() > 50_000 && light != dark,
        "{} and {} bytes",
        light.len(),
        dark.len()
    );
    for (path, name) in [
        ("/", "overview"),
        ("/blocks?as=table", "blocks"),
        ("/block?cidr=10.48.7.0/26", "block"),
        ("/leaks", "leaks"),
        ("/findings", "findings"),
        ("/releases", "releases"),
        ("/search?q=node-c", "search"),
        ("/explain?ip=10.48.7.10", "explain"),
        ("/config", "config"),
        ("/status", "status"),
    ] {
        let (head, html) = page(&admin, path);
        assert!(head.contains("200"), "{path}: {head}");
        let views = screenshot_of_all_views(&html, &format!("{name}-views.png"));
        assert!(views.len() > 20_000, "{name}: {} bytes", views.len());
    }
    running.stop("-TERM");
}

/// Ten thousand blocks with 500 000 addresses, of which one in 50 is leaked.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "run by tests/long/variants"]
async fn pages_with_ten_thousand_blocks_are_fast_and_small() {
    let clocks = RealClocks::starting_at(None);
    let (status, mut questions) = Status::new(clocks, Leadership::alone(clocks));
    status.set(PassSummary {
        mode: Some(Mode::Enforce),
        active: true,
        ..PassSummary::default()
    });
    let generate = || Generated::new(10_000 * PER_BLOCK, 10_000).view;
    let mut view = tokio::task::spawn_blocking(generate).await.expect("a view");
    let answers = async {
        let policy = Policy::default();
        let dirty = view.take_dirty();
        let (_, ledger) = plan(
            &view,
            &Ledger::default(),
            dirty,
            Now::both(now()),
            &policy,
            &Config::default(),
        );
        let (index_repair, recent) = (IndexRepair::default(), VecDeque::new());
        while let Some(look) = questions.recv().await {
            let now = Now::both(now() + TimeDelta::seconds(30));
            look(&StateSnapshot {
                skew: None,
                view: &view,
                ledger: &ledger,
                policy: &policy,
                inherits_zero_grace: false,
                repairs_index: false,
                adopts: false,
                nearly_full: 0.9,
                low_room: 10,
                now,
                index_repair: &index_repair,
                recent: &recent,
            });
        }
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a port");
    let admin = listener.local_addr().expect("an address").to_string();
    let server = ipam_operator::http::ports::serve(
        listener,
        ipam_operator::http::admin::admin(status, false),
        None,
        PortLimits::default(),
    );
    let looks = tokio::task::spawn_blocking(move || {
        // On a busy machine, the first requests time out while the state is still being built.
        while !page(&admin, "/").0.contains("200") {}
        for (path, most) in [
            ("/", 1_500_000),
            ("/blocks", 1_000_000),
            ("/blocks?part=4&sort=-used", 1_000_000),
            ("/blocks?as=table", 200_000),
            ("/leaks", 300_000),
            ("/search?q=ip-172-16-100", 1_500_000),
        ] {
            let clock = MonotonicClock::start();
            let (head, text) = page(&admin, path);
            let took = clock.elapsed();
            say(format_args!("{path}: {} bytes in {took:?}", text.len()));
            assert!(
                // The status is 503 if the main loop takes more than ten seconds.
                head.contains("200") && text.len() < most,
                "{path}: {} bytes",
                text.len()
            );
        }
        assert_eq!(
            page(&admin, "/blocks").1.matches("class=\"u").count(),
            2500,
            "one quarter per page"
        );
        assert!(
            page(&admin, "/leaks").1.contains("1 of 50 (10000)"),
            "all leaks"
        );
        let (_, found) = page(&admin, "/search?q=ip-172-16-100");
        assert!(found.contains("ip-172-16-100-100."), "the first node");
        let (dom, _) = browse(&["--dump-dom"], &format!("http://{admin}/blocks"));
        assert!(
            dom.contains("1 of 4 (10000)"),
            "the browser renders the page"
        );
        assert!(
            screenshot(
                &format!("http://{admin}/blocks"),
                "ten-thousand-blocks.png",
                false
            )
            .len()
                > 20_000
        );
    });
    tokio::select! {
        done = looks => done.expect("done"),
        never = server => match never {},
        () = answers => panic!("the server has stopped"),
    }
}
