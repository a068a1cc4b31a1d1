//! Tests what a release takes from the repository: its version and its address.

use std::process::Command;

use ipam_tests::tools::tool;
use tempfile::TempDir;

use super::repo;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// A repository with the files of this one, and without a remote.
struct Checkout(TempDir);

impl Checkout {
    fn new() -> Self {
        let checkout = Self(tempfile::tempdir().expect("a folder"));
        let script = r#"
            (cd "$1" && git ls-files -z | tar --null --ignore-failed-read -cT -) | tar -x
            git init --quiet && git add .
            git -c user.name=x -c user.email=x commit --quiet --message x"#;
        let root = repo(".").canonicalize().expect("found");
        let root = root.to_str().expect("text");
        checkout.run(script, &[root]).expect("copied");
        checkout
    }

    /// Runs a script, and returns its output, or its errors if it fails.
    fn run(&self, script: &str, arguments: &[&str]) -> Result<String, String> {
        let done = Command::new("bash")
            .args(["-euo", "pipefail", "-c", script, "test"])
            .args(arguments)
            .current_dir(self.0.path())
            .env_remove("REGISTRY")
            .env("CARGO_NET_OFFLINE", "true")
            .output()
            .expect("bash runs");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        if done.status.success() {
            Ok(text(&done.stdout))
        } else {
            Err(text(&done.stderr))
        }
    }

    /// Builds the chart of a release, and returns its metadata and objects.
    fn released_chart(&self, remote: &str, registry: &str) -> String {
        let script = r#"
            PATH=$(dirname "$1"):$PATH
            [[ -z $2 ]] || git config remote.origin.url "$2"
            REGISTRY=$3 release/build --chart-only
            helm show chart target/release-*/*.tgz
            helm template target/release-*/*.tgz --set grafanaDashboard.enabled=true \
              --set prometheusRule.enabled=true,prometheusRule.renderMode=alwaysRender"#;
        let helm = tool("helm").display().to_string();
        self.run(script, &[&helm, remote, registry]).expect("built")
    }
}

#[test]
#[ignore = "needs tests/tools"]
fn released_chart_links_to_the_remote_and_uses_the_registry() {
    let checkout = Checkout::new();
    let commit = checkout.run("git rev-parse HEAD", &[]).expect("a commit");
    let home = "https://git.example/net/ipam";
    let runbooks = format!("{home}/blob/{}/docs/runbooks.md", commit.trim());
    for remote in [
        home,
        "https://me:hunter2@git.example/net/ipam.git",
        "git@git.example:net/ipam.git",
        "ssh://git@git.example:2222/net/ipam.git/",
    ] {
        let chart = checkout.released_chart(remote, "images.example/net/");
        for line in [
            format!("home: {home}\n"),
            format!("runbook_url: {runbooks}#ipampoolfull\n"),
            format!("image: \"images.example/net/ipam-operator:{VERSION}\"\n"),
        ] {
            assert!(chart.contains(&line), "{remote}: no {line}");
        }
        let links = chart.matches(&format!("\"url\": \"{runbooks}\"")).count();
        assert_eq!(links, 4, "{remote}: links of dashboards");
        assert!(!chart.contains("hunter2"), "the chart has the password");
    }
}

#[test]
#[ignore = "needs tests/tools"]
fn without_a_server_as_remote_the_chart_names_only_the_path_of_the_runbooks() {
    let checkout = Checkout::new();
    for remote in ["", "../ipam.git", "file:///srv/ipam", "alias:net/ipam"] {
        let chart = checkout.released_chart(remote, "");
        assert!(chart.contains("runbook_url: docs/runbooks.md#ipampoolfull\n"));
        assert!(!chart.contains("\"Runbooks\""), "a link leads nowhere");
        let is_foreign = |line: &&str| line.contains("https://");
        assert_eq!(chart.lines().find(is_foreign), None, "{remote}");
    }
}

#[test]
#[ignore = "needs tests/tools"]
fn one_command_changes_every_copy_of_the_version() {
    let checkout = Checkout::new();
    let copies = r#"
        release/version
        sed -nE 's/^(version|appVersion): //p' charts/ipam-operator/Chart.yaml
        sed -n 's/.*image: ipam-operator://p' examples/ipamctl/cronjob.yaml
        cargo metadata --locked --no-deps --format-version 1 |
          grep -oP '("version":"|"req":"=)\K[^"]+'
        grep -A1 '^name = .ipam' Cargo.lock | grep -oP '\d+\.[\w.-]+'"#;
    let assert_all_are = |version: &str| {
        let found = checkout.run(copies, &[]).expect("found");
        assert!(
            found.lines().count() > 3 && found.lines().all(|copy| copy == version),
            "run `release/version {version}`: {found}"
        );
    };
    assert_all_are(VERSION);

    let refused = checkout.run("release/version 98.7", &[]);
    assert!(refused.expect_err("refused").contains("is not a version"));
    let refused = checkout.run("release/build v98.7.6", &[]);
    assert!(refused.expect_err("refused").contains("not v98.7.6"));
    assert_all_are(VERSION);

    let changed = checkout.run("release/version 98.7.6-rc.1", &[]);
    changed.expect("changed");
    assert_all_are("98.7.6-rc.1");
}

#[test]
#[ignore = "needs tests/tools"]
fn other_sources_of_the_same_version_get_another_image_tag() {
    let checkout = Checkout::new();
    let run = |script: &str| checkout.run(script, &[]).expect("succeeds");
    let commit = run("git rev-parse HEAD");
    assert_eq!(run("release/revision"), commit);
    let mut tags = vec![run("release/tag")];
    assert_eq!(tags[0], format!("{VERSION}-{}\n", &commit[..12]));

    let edit = "echo >> controller/src/main.rs";
    for change in [
        edit,
        edit,
        "git -c user.name=x -c user.email=x commit --quiet --all --message x",
        &format!("rm -rf .git && {edit}"),
        edit,
    ] {
        run(change);
        let tag = run("release/tag");
        assert!(tag.starts_with(VERSION) && !tags.contains(&tag), "{tag}");
        let again = run("echo >> values.yaml && release/tag");
        assert_eq!(again, tag, "the build and the upgrade use the same tag");
        tags.push(tag);
    }
    assert_eq!(run("release/revision"), "unknown\n");
}
