//! The links of the manual, and the links to it that released programs, alerts and charts print.

use std::path::{Path, PathBuf};

use ipam_tests::{files, repo};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

/// The pages that a release names. The section of each alert is checked with the alerts.
const RELEASED: [&str; 44] = [
    "README.md#install-it",
    "docs/capacity.md#ip-families-under-the-tigera-operator",
    "docs/configuration.md#large-clusters",
    "docs/dumps.md",
    "docs/icon.svg",
    "docs/install.md#build-the-image",
    "docs/ipamctl.md",
    "docs/ipamctl.schema.json",
    "docs/library.md",
    "docs/metrics.md",
    "docs/migration.md",
    "docs/migration.md#going-back",
    "docs/operations.md#large-clusters",
    "docs/operations.md#permit-a-mass-release",
    "docs/operations.md#starting-it-again",
    "docs/operations.md#stopping-the-operator",
    "docs/performance.md",
    "docs/reference/configuration.md#configuration-keys",
    "docs/reference/metrics.md#dashboards-and-alerts",
    "docs/reference/rules.md",
    "docs/reference/rules.md#filtered-lists-of-pods",
    "docs/rules.md",
    "docs/runbooks.md#a-pool-over-another-network",
    "docs/runbooks.md#a-requested-pool-is-full",
    "docs/runbooks.md#a-reserved-pool",
    "docs/runbooks.md#adding-a-pool",
    "docs/runbooks.md#after-a-restore-of-etcd",
    "docs/runbooks.md#after-a-wrong-release",
    "docs/runbooks.md#blocks-of-replaced-nodes",
    "docs/runbooks.md#during-the-migration-to-v3",
    "docs/runbooks.md#lowering-the-cooldown",
    "docs/runbooks.md#overlapping-blocks",
    "docs/runbooks.md#overlapping-pools",
    "docs/runbooks.md#pods-of-another-plugin",
    "docs/runbooks.md#pods-that-keep-data",
    "docs/runbooks.md#pods-without-an-address",
    "docs/runbooks.md#restarting-pods",
    "docs/runbooks.md#restoring-a-pool",
    "docs/runbooks.md#sandboxes-that-cannot-be-removed",
    "docs/runbooks.md#unknown-node-names",
    "docs/runbooks.md#virtual-machines",
    "docs/security.md",
    "docs/upgrading.md",
    "charts/ipam-operator/README.md",
];

pub(super) fn pages() -> Vec<(PathBuf, String)> {
    let mut pages = Vec::new();
    for name in [
        "README",
        "ARCHITECTURE",
        "CHANGELOG",
        "CONTRIBUTING",
        "SECURITY",
    ] {
        let page = repo(name).with_extension("md");
        let text = std::fs::read_to_string(&page).expect("found");
        pages.push((page, text));
    }
    for folder in [
        "docs",
        "charts",
        "controller/tests",
        "tests/cases",
        "tests/compat",
        "tests/data",
        "tests/rigs/nodes",
    ] {
        pages.extend(files(folder, &["md"]));
    }
    pages
}

/// Returns the targets of the links and images that lie in the repository.
fn links(text: &str) -> Vec<String> {
    let mut links = Vec::new();
    for event in Parser::new_ext(text, Options::ENABLE_TABLES) {
        if let Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) = event {
            links.push(dest_url.into_string());
        }
    }
    links.retain(|link| !link.contains("://"));
    links
}

/// Returns the anchors that GitHub gives to the headings, and those that the page sets itself.
fn anchors(text: &str) -> Vec<String> {
    let mut anchors = Vec::new();
    let mut heading = String::new();
    for event in Parser::new(text) {
        match event {
            Event::Start(Tag::Heading { .. }) => heading.clear(),
            Event::Text(part) | Event::Code(part) => heading += &part,
            Event::End(TagEnd::Heading(_)) => {
                let mut anchor = heading.to_lowercase().replace(' ', "-");
                anchor.retain(|c| c.is_alphanumeric() || c == '-' || c == '_');
                anchors.push(anchor);
            }
            Event::Html(html) | Event::InlineHtml(html) => {
                let id = html.split("<a id=\"").nth(1);
                anchors.extend(id.and_then(|id| id.split('"').next()).map(str::to_owned));
            }
            _ => {}
        }
    }
    anchors
}

/// Returns the file that a link on `page` names, if the file and the heading exist.
fn follow(page: &Path, link: &str) -> Option<PathBuf> {
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let file = match path {
        "" => page.to_owned(),
        _ => page.with_file_name(path),
    };
    if !anchor.is_empty() {
        let text = std::fs::read_to_string(&file).ok()?;
        anchors(&text).iter().find(|found| *found == anchor)?;
    }
    file.canonicalize().ok()
}

#[test]
fn links_and_headings_count_only_outside_of_code() {
    let text = "## The `gc.adopt` key, in short\n\n```sh\n# comment [a](b.md)\n```\n\n\
                [here](#x), ![image](i.png), `[code](c.md)`, [away](https://example.org)\n";
    assert_eq!(anchors(text), ["the-gcadopt-key-in-short"]);
    assert_eq!(links(text), ["#x", "i.png"]);
    for link in ["#no-such-heading", "docs/no-such-page.md"] {
        assert_eq!(follow(&repo("README.md"), link), None);
    }
}

#[test]
fn every_link_of_the_manual_leads_to_a_file_and_a_heading() {
    let mut broken = Vec::new();
    for (page, text) in pages() {
        for link in links(&text) {
            if follow(&page, &link).is_none() {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn released_links_keep_working() {
    for link in RELEASED {
        assert!(follow(&repo("README.md"), link).is_some(), "{link}");
    }
}

#[test]
fn every_page_of_the_manual_is_listed_in_the_readme() {
    let index = repo("README.md");
    let listed = links(&std::fs::read_to_string(&index).expect("found"));
    for (page, _) in files("docs", &["md"]) {
        let is_listed = listed.iter().any(|link| index.with_file_name(link) == page);
        // This page only forwards a released link.
        let is_stub = page == repo("docs/metrics.md");
        assert!(is_listed || is_stub, "{}", page.display());
    }
}
