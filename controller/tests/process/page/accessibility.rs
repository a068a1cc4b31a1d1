//! Checks every page with axe-core in a browser: in light and dark mode, on a wide and on a narrow
//! screen.

use std::collections::{BTreeSet, VecDeque};

use ipam_operator::http::page::{PageKind, STYLE};
use ipam_operator::observe::conditions::{ConditionType, Conditions};
use ipam_operator::observe::status::PassSummary;
use ipam_operator::state::policy::Mode;
use ipam_tests::browser::browse;
use ipam_tests::control_plane::tool;
use ipam_tests::generated::now;

use super::{links, page, page_after, start_on_example};

/// A page with three violations everywhere, one only in dark mode, and two only on narrow screens.
const FLAWED: &str = r#"<!DOCTYPE html>
<html lang="en">
  <head>
    <title>Flawed</title>
    <style>
      :root { color-scheme: light dark; }
      body { background: white; color: black; }
      #dark { color: light-dark(black, #ddd); }
      @media (max-width: 40rem) { #narrow { color: #ddd; width: 500px; } }
    </style>
    <script src="/refresh.js"></script>
  </head>
  <body>
    <h1>Flawed</h1><input><p id="dark">Dark</p><p id="narrow">Narrow</p>
    <div class="scroll" style="overflow: auto; width: 9px">Cut</div>
  </body>
</html>"#;

/// Returns the names and the HTML of all pages. Of pages whose addresses differ only in the values
/// of parameters, in the order of rows or in the part of a list, only the first is returned.
fn pages(admin: &str) -> Vec<(String, String)> {
    let kind = |path: &str| {
        let names = path.split(['?', '&']).filter_map(|p| p.split('=').next());
        let lasting = names.filter(|name| !["sort", "part"].contains(name));
        lasting.collect::<Vec<_>>().join(" ")
    };
    let (mut kinds, mut pages) = (BTreeSet::new(), Vec::new());
    let mut next = VecDeque::from(["/".to_owned()]);
    while let Some(path) = next.pop_front() {
        if !kinds.insert(kind(&path)) {
            continue;
        }
        let (_, html) = page(admin, &path);
        if html.starts_with("<!DOCTYPE html>") {
            next.extend(links(&html));
            pages.push((path, html));
        }
    }
    let unlinked = [
        "/search",
        "/search?q=node-c",
        "/explain?ip=10.99.0.1",
        "/none",
    ];
    pages.extend(unlinked.map(|path| (path.to_owned(), page(admin, path).1)));
    pages
}

/// Returns a page of an operator that needs attention, with all kinds of banners.
fn page_with_banners(kind: PageKind) -> String {
    let mut conditions = Conditions::default();
    let message = "1 of 1 addresses are due for release";
    conditions.set(ConditionType::BrakeEngaged, true, message, now());
    let report = PassSummary {
        mode: Some(Mode::Audit),
        paused: true,
        leader: "ipam-operator-0".into(),
        namespace: "kube-system".into(),
        unready: Some("caches not synced: Pod".into()),
        conditions,
        brake: serde_json::json!({ "due": 1 }),
        ..PassSummary::default()
    };
    let script = "brake 0.1 1 1h\nnode a\npool p 10.0.0.0/24\n\
                  block 10.0.0.0/29 a .0=g:ns/gone@a\nstep\nwait 15m\nexpect nothing";
    page_after(kind, script, &report)
}

#[test]
fn each_page_shows_the_permit_once() {
    let overview = page_with_banners(PageKind::Overview);
    let leaks = page_with_banners(PageKind::Leaks);
    assert!(
        leaks.contains("1 in pool p: its pod does not exist"),
        "{leaks}"
    );
    for page in [overview, leaks] {
        assert_eq!(page.matches("<pre>allow: ").count(), 1, "{page}");
    }
}

/// Returns the violations on each page, one per line.
fn violations(pages: &[(String, String)]) -> Vec<String> {
    let folder = tempfile::tempdir().expect("a folder");
    let write = |name: &str, text: &str| {
        std::fs::write(folder.path().join(name), text).expect("written");
    };
    let style = format!("<style>{STYLE}</style>");
    let local = |(name, html): &(String, String)| {
        let html = html.replace("<link rel=\"stylesheet\" href=\"/style.css\">", &style);
        (name.clone(), html.replace("/refresh.js", "axe.min.js"))
    };
    let pages: Vec<_> = pages.iter().map(local).collect();
    let json = serde_json::to_string(&pages).expect("JSON");
    write("pages.js", &format!("const pages = {json};"));
    write("check.html", include_str!("accessibility.html"));
    std::fs::copy(tool("axe.min.js"), folder.path().join("axe.min.js")).expect("copied");
    // The budget is used up only while the browser is idle.
    let args = ["--dump-dom", "--virtual-time-budget=600000"];
    let url = format!("file://{}/check.html", folder.path().display());
    let (dom, log) = browse(&args, &url);
    let result = dom.split("<pre id=\"result\">").nth(1);
    let result = result.and_then(|rest| rest.split("</pre>").next());
    let mut lines: Vec<String> = result.expect("a result").lines().map(Into::into).collect();
    let last = lines.pop();
    let complete = format!("checked {} pages", pages.len());
    assert_eq!(last, Some(complete), "{log}");
    lines
}

#[test]
#[ignore = "needs tests/tools"]
fn pages_have_no_accessibility_violations() {
    let (mut running, _, admin) = start_on_example();
    let mut pages = pages(&admin);
    running.stop("-TERM");
    for (_, path, _) in PageKind::ALL {
        let found = pages
            .iter()
            .any(|(name, _)| name.split('?').next() == Some(path));
        assert!(found, "{path} is not checked");
    }
    pages.push(("banners".into(), page_with_banners(PageKind::Overview)));
    pages.push(("circuit breaker".into(), page_with_banners(PageKind::Leaks)));
    pages.push(("flawed".into(), FLAWED.into()));

    let (flawed, found): (Vec<_>, Vec<_>) = violations(&pages)
        .into_iter()
        .partition(|line| line.starts_with("flawed "));
    assert!(found.is_empty(), "{}", found.join("\n"));
    let has = |view: &str, rule: &str| {
        let start = format!("flawed ({view}): {rule}");
        flawed.iter().any(|line| line.starts_with(&start))
    };
    for (view, dark, narrow) in [
        ("light, 1280 px", false, false),
        ("light, 400 px", false, true),
        ("dark, 1280 px", true, false),
        ("dark, 400 px", true, true),
    ] {
        let seen = [
            has(view, "label: input")
                && has(view, "landmark-one-main: html")
                && has(view, "overflow: .scroll"),
            has(view, "color-contrast: #dark"),
            has(view, "color-contrast: #narrow") && has(view, "overflow: html"),
        ];
        assert_eq!(seen, [true, dark, narrow], "{view}: {flawed:#?}");
    }
}
