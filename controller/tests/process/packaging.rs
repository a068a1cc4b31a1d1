//! Tests what a release takes from the repository: its version, its address and its notes.

use std::process::Command;

use ipam_tests::tools::tool;
use tempfile::TempDir;

use super::repo;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Publishes as the workflow does, with `$2` as `REGISTRY`, and with only one package for macOS.
/// Nothing is compiled, and `skopeo` and `gh` only print their arguments. The image claims the
/// revision `$3`, or else that of the checkout.
const PUBLISH: &str = r#"
    mkdir -p bin target/macos
    PATH=$PWD/bin:$(dirname "$1"):$PATH
    for name in skopeo gh; do
      printf '#!/bin/sh\necho %s "$@"\n' $name > bin/$name && chmod +x bin/$name
    done
    sed -i "1a [ \$1 != inspect ] || exec echo ${3:-$(release/revision)}" bin/skopeo
    export GITHUB_SERVER_URL=https://github.com GITHUB_REPOSITORY=Net/IPAM GITHUB_ACTOR=me
    export GH_TOKEN=token REGISTRY=$2
    git config remote.origin.url https://git.example/net/ipam
    version=$(release/version)
    files=target/release-$version
    release/build --chart-only
    touch ipamctl && ln -sf ipamctl kubectl-ipam
    tar -czf $files/ipamctl-$version-linux-amd64.tar.gz LICENSE ipamctl kubectl-ipam
    cp $files/ipamctl-* target/macos/ipamctl-$version-darwin-arm64.tar.gz
    release/index https://git.example/net/ipam
    release/publish
    helm template $files/*.tgz | grep image:
    cd $files
    awk -F '[/"]' '/uri:/ { file = $NF } /sha256:/ { print $2 "  " file }' ipam.yaml | sha256sum -c
    echo "for krew:" $(tar -tf kubectl-ipam-*-linux-amd64.tar.gz)
    cat ipam.yaml"#;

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
            .env_remove("REGISTRY_USER")
            .env_remove("GITHUB_SERVER_URL")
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

#[test]
#[ignore = "needs tests/tools"]
fn a_tag_publishes_to_the_registry_of_the_repository_unless_another_is_set() {
    let checkout = Checkout::new();
    let helm = tool("helm").display().to_string();
    let tag = checkout.run("release/tag", &[]).expect("a tag");
    for (setting, registry) in [("", "ghcr.io/net/ipam"), ("r.example/", "r.example")] {
        let log = checkout.run(PUBLISH, &[&helm, setting]).expect("published");
        for text in [
            format!("image: \"{registry}/ipam-operator:{VERSION}\"\n"),
            format!("docker://{registry}/ipam-operator:{VERSION}\n"),
            format!("docker://{registry}/ipam-operator:{tag}"),
            format!("docker://{registry}/charts/ipam-operator:{VERSION}\n"),
            format!("--notes-file target/release-{VERSION}/NOTES.md "),
            format!("/ipamctl-{VERSION}-darwin-arm64.tar.gz "),
            format!("kubectl-ipam-{VERSION}-darwin-arm64.tar.gz: OK\n"),
            format!("kubectl-ipam-{VERSION}-linux-amd64.tar.gz: OK\n"),
            "{os: darwin, arch: arm64}".into(),
            "for krew: LICENSE ipamctl\n".into(),
        ] {
            assert!(log.contains(&text), "no {text} in {log}");
        }
        assert!(!log.contains("darwin-amd64"), "{log}");
        // No other registry may get the token of the workflow.
        assert_eq!(log.contains("skopeo login"), setting.is_empty(), "{log}");
    }
}

#[test]
#[ignore = "needs tests/tools"]
fn the_notes_are_the_section_of_the_version_with_absolute_links() {
    let checkout = Checkout::new();
    let helm = tool("helm").display().to_string();
    let script = r#"
        PATH=$(dirname "$1"):$PATH
        git config remote.origin.url https://git.example/ipam
        echo "$2" > CHANGELOG.md
        release/build --chart-only >&2
        cat target/release-*/NOTES.md"#;
    let other = format!("## {VERSION}0\n\nOther.\n\n");
    let refused = checkout.run(script, &[&helm, &other]);
    assert!(refused.expect_err("refused").contains("has no section"));

    let section = "### Added\n\n[a](docs/a.md#b), [c](https://c.example)\n";
    let changelog = format!("{other}## {VERSION} (2030-01-01)\n\n{section}\n{other}");
    let docs = format!("https://git.example/ipam/blob/v{VERSION}/docs");
    let notes = checkout.run(script, &[&helm, &changelog]);
    assert_eq!(notes, Ok(section.replace("docs", &docs)));
}

#[test]
#[ignore = "needs tests/tools"]
fn an_image_of_another_commit_is_not_published() {
    let helm = tool("helm").display().to_string();
    let refused = Checkout::new().run(PUBLISH, &[&helm, "", "abc"]);
    assert!(
        refused
            .expect_err("refused")
            .contains("the image was built from abc,")
    );
}
