//! Tests the last stage of the Dockerfile. It is filled with the operator as the other tests run it,
//! and with the libraries that it loads; the tests in `release.rs` run the stage before. Two builds
//! must be identical, and the operator must start as an unprivileged user on a read-only root file
//! system.

use std::path::Path;
use std::process::Command;

use ipam_tests::control_plane::tool;
use serde_json::Value;

use super::tasks::until;
use super::{Running, repo};

const OPERATOR: &str = env!("CARGO_BIN_EXE_ipam-operator");

/// Returns the files of the libraries that the operator loads.
fn libraries() -> Vec<String> {
    let done = Command::new("ldd")
        .arg(OPERATOR)
        .output()
        .expect("ldd runs");
    let text = String::from_utf8_lossy(&done.stdout).into_owned();
    let paths = text.split_whitespace().filter(|word| word.starts_with('/'));
    paths.map(Into::into).collect()
}

struct Buildah {
    folder: tempfile::TempDir,
}

impl Buildah {
    fn run(&self, args: &[&str]) -> String {
        let at = |name: &str| self.folder.path().join(name).display().to_string();
        let store = [
            "--root",
            &at("root"),
            "--runroot",
            &at("run"),
            "--storage-driver",
            "vfs",
        ];
        let done = Command::new("buildah")
            .args(store)
            .args(args)
            .env("BUILDAH_ISOLATION", "chroot")
            .output()
            .expect("buildah runs (tests/tools/install --image-packages)");
        assert!(
            done.status.success(),
            "buildah {args:?}: {}",
            String::from_utf8_lossy(&done.stderr)
        );
        String::from_utf8_lossy(&done.stdout).trim().to_owned()
    }
}

/// Prepares the build context for the last stage of the Dockerfile, including the output of the
/// stage before.
fn last_stage(context: &Path) {
    let text = std::fs::read_to_string(repo("Dockerfile")).expect("found");
    let last = text.rsplit("\nFROM ").next().expect("a stage");
    assert!(
        last.starts_with("scratch\n") && last.contains("COPY --from=build /out/ "),
        "{last}"
    );
    let last = last.replace("--from=build /out/", "out/");
    std::fs::write(context.join("Dockerfile"), format!("FROM {last}")).expect("written");
    let programs = context.join("out/usr/local/bin");
    std::fs::create_dir_all(&programs).expect("made");
    let done = Command::new("strip")
        .arg("-o")
        .arg(programs.join("ipam-operator"))
        .arg(OPERATOR)
        .status()
        .expect("strip runs");
    assert!(done.success());
    for library in libraries() {
        let to = context.join("out").join(library.trim_start_matches('/'));
        std::fs::create_dir_all(to.parent().expect("a folder")).expect("made");
        std::fs::copy(library, to).expect("copied");
    }
}

#[test]
#[ignore = "run by tests/long/image"]
fn image_runs_unprivileged_on_a_read_only_root() {
    let context = tempfile::tempdir().expect("a folder");
    last_stage(context.path());
    let buildah = Buildah {
        folder: tempfile::tempdir().expect("a folder"),
    };
    let path = context.path().display().to_string();
    let build = |tag: &str| {
        buildah.run(&[
            "build",
            "--quiet",
            "--timestamp",
            "1700000000",
            "--build-arg",
            "REVISION=abc",
            "-t",
            tag,
            &path,
        ])
    };
    assert_eq!(
        build("localhost/first"),
        build("localhost/second"),
        "builds are reproducible"
    );
    let inspected: Value =
        serde_json::from_str(&buildah.run(&["inspect", "--type", "image", "localhost/first"]))
            .expect("JSON");
    let config = &inspected["OCIv1"]["config"];
    assert_eq!(config["User"], "65532:65532", "{config:#}");
    assert_eq!(config["Entrypoint"][0], "/usr/local/bin/ipam-operator");
    for (label, value) in [
        ("title", "ipam-operator"),
        ("revision", "abc"),
        ("licenses", "Apache-2.0"),
    ] {
        assert_eq!(
            config["Labels"][format!("org.opencontainers.image.{label}")],
            value
        );
    }

    let container = buildah.run(&["from", "localhost/first"]);
    let root = buildah.run(&["mount", &container]);
    std::fs::create_dir(Path::new(&root).join("examples")).expect("made");
    // As a kubelet starts the container: read-only root file system, the image's user, no new
    // privileges.
    let script = "mount --bind \"$0\" \"$0\" && mount --bind \"$1\" \"$0/examples\" && mount -o remount,bind,ro \"$0\" && shift && \
                  exec setpriv --no-new-privs chroot --userspec=65532:65532 \"$0\" /usr/local/bin/ipam-operator \"$@\"";
    let mut command = Command::new("unshare");
    command
        .args(["--mount", "sh", "-c", script, &root])
        .arg(repo("examples").canonicalize().expect("found"));
    command.args([
        "run",
        "--load",
        "/examples/leaky-cluster.yaml",
        "--save",
        "/saved.yaml",
    ]);
    command.args([
        "--listen",
        "127.0.0.1:0",
        "--admin-listen",
        "127.0.0.1:0",
        "--leader-elect=false",
    ]);
    let mut running = Running::start(&mut command);
    let address = running.address();
    until(&address, "/readyz", |line| line == "ok");
    let of = |file: &str| {
        std::fs::read_to_string(format!("/proc/{}/{file}", running.child.id())).expect("it runs")
    };
    let status = of("status");
    for line in [
        "Uid:\t65532\t65532\t65532\t65532",
        "Gid:\t65532\t65532\t65532\t65532",
        "CapEff:\t0000000000000000",
        "NoNewPrivs:\t1",
    ] {
        assert!(status.contains(line), "{line}: {status}");
    }
    assert!(
        of("mountinfo").lines().any(|l| l.contains(" / ro,")),
        "{}",
        of("mountinfo")
    );
    let done = Command::new("kill")
        .args(["-TERM", &running.child.id().to_string()])
        .status()
        .expect("runs");
    assert!(done.success());
    running.wait_for("Read-only file system");
    assert_eq!(
        running.child.wait().expect("ends").code(),
        Some(1),
        "the file system is read-only"
    );
}

#[test]
#[ignore = "needs tests/tools"]
fn dockerfile_passes_lint_and_sets_an_unprivileged_user() {
    let file = repo("Dockerfile");
    let done = Command::new(tool("hadolint"))
        .arg(&file)
        .output()
        .expect("hadolint runs");
    assert!(
        done.status.success(),
        "{}",
        String::from_utf8_lossy(&done.stdout)
    );
    let text = std::fs::read_to_string(file).expect("found");
    let last = text.rsplit("\nFROM ").next().expect("a stage");
    assert!(
        last.starts_with("scratch") && last.contains("USER 65532:65532"),
        "{last}"
    );
    assert!(
        text.contains("--mount=type=cache") && text.contains("SOURCE_DATE_EPOCH"),
        "cached and reproducible build"
    );
    let mut bases = text.lines().filter(|line| line.starts_with("FROM "));
    assert!(
        bases.all(|base| base == "FROM scratch" || base.contains("@sha256:")),
        "base images are pinned by digest"
    );
}
