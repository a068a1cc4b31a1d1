//! Runs `release/build`, and with it all stages of the Dockerfile, for both architectures.
//!
//! Compiling the workspace twice more would take too long. Two small programs of the same names take
//! the place of the real ones. This test therefore does not show that the real programs compile in
//! the image, start there and are small enough; `release/build` checks this for each release.

use std::fs::File;
use std::net::UdpSocket;
use std::path::Path;
use std::process::Command;

use ipam_tests::control_plane::tool;

use super::repo;

/// Connects to its last argument, and prints the result and the revision.
const PROGRAM: &str = r#"
fn main() {
    let last = std::env::args().next_back().unwrap();
    let server = last.trim_start_matches("http://").trim_end_matches('/');
    match server {
        "--version" => println!(
            "{} {} ({})", env!("CARGO_PKG_NAME"), env!("CARGO_PKG_VERSION"), env!("IPAM_REVISION")
        ),
        server => println!("{} {:?}", env!("IPAM_REVISION"), std::net::TcpStream::connect(server)),
    }
}
"#;

/// Creates the image that takes the place of the base image, which comes from a registry. A proxy
/// between this machine and the registries may need certificates of its own.
const BASE_IMAGE: &str = r#"
buildah inspect --type image localhost/debian > /dev/null 2>&1 && exit
container=$(buildah from scratch)
root=$(buildah mount "$container")
mmdebstrap --quiet --variant=minbase bookworm "$root"
cp -r /usr/local/share/ca-certificates "$root/usr/local/share/"
buildah commit --quiet --rm "$container" localhost/debian
"#;

/// Starts a program in the image of an architecture, with the name server of this test. The image
/// must contain certificates: without them, `ipam-operator healthcheck` fails.
const CONNECT: &str = r#"
container=$(buildah from --pull=never "localhost/ipam-operator:0.1.0-$1")
root=$(buildah mount "$container")
grep --quiet "BEGIN CERTIFICATE" "$root/etc/ssl/certs/ca-certificates.crt"
echo "nameserver 127.0.0.153" > "$root/etc/resolv.conf"
cp "/usr/bin/qemu-$2-static" "$root/qemu"
chroot "$root" /qemu /usr/local/bin/ipamctl api.example:1 | grep "^$(git rev-parse HEAD) "
buildah inspect "$container" | grep "image.revision.*$(git rev-parse HEAD)" > /dev/null
buildah rm "$container" > /dev/null
"#;

/// Creates a workspace with two small programs and the files that a release needs.
fn small_workspace(folder: &Path) {
    let write = |path: &str, text: &str| std::fs::write(folder.join(path), text).expect("written");
    write(
        "Cargo.toml",
        "[workspace]\nresolver = \"3\"\nmembers = [\"ipam-operator\", \"ipamctl\"]\n\n\
         [workspace.package]\nversion = \"0.1.0\"\n\n[profile.dist]\ninherits = \"release\"\n",
    );
    write("main.rs", PROGRAM);
    for name in ["ipam-operator", "ipamctl"] {
        std::fs::create_dir(folder.join(name)).expect("made");
        write(
            &format!("{name}/Cargo.toml"),
            &format!(
                "[package]\nname = \"{name}\"\nversion.workspace = true\nedition = \"2024\"\n\n\
                 [[bin]]\nname = \"{name}\"\npath = \"../main.rs\"\n"
            ),
        );
    }
    // With equal times, buildah recognizes the layers of an earlier run.
    let script = "cp -r \"$0\"/{Dockerfile,.dockerignore,LICENSE,release,charts} . && \
                  cargo generate-lockfile --quiet && find . -exec touch --date=@0 {} + && \
                  git init --quiet && git add . && \
                  git -c user.name=x -c user.email=x commit --quiet --message x";
    let done = Command::new("bash")
        .args(["-c", script])
        .arg(repo(".").canonicalize().expect("found"))
        .envs(["GIT_AUTHOR_DATE", "GIT_COMMITTER_DATE"].map(|name| (name, "@1700000000 +0000")))
        .current_dir(folder)
        .status();
    assert!(done.expect("bash runs").success());
}

/// Answers every question for an IPv4 address with 127.0.0.1.
#[expect(
    clippy::disallowed_methods,
    reason = "the thread answers until the process ends"
)]
fn start_name_server() {
    let socket = UdpSocket::bind("127.0.0.153:53").expect("the port is free, and root may use it");
    std::thread::spawn(move || {
        let mut query = [0; 512];
        while let Ok((size, client)) = socket.recv_from(&mut query) {
            // The question ends with its type, 1 for an IPv4 address, and its class.
            let is_ipv4 = query[size - 3] == 1;
            let mut answer = query[..size].to_vec();
            answer[2..4].copy_from_slice(&[0x81, 0x80]);
            answer[7] = u8::from(is_ipv4);
            if is_ipv4 {
                answer.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 1, 0, 4, 127, 0, 0, 1]);
            }
            drop(socket.send_to(&answer, client));
        }
    });
}

struct Buildah<'a> {
    folder: &'a Path,
}

impl Buildah<'_> {
    /// Runs a script whose calls of `buildah` use the storage of this test. The storage is kept
    /// between runs, because it contains the compilers.
    fn run(&self, script: &str, arguments: &[&str]) -> String {
        let storage = self.folder.join("storage.conf");
        let text = format!(
            "[storage]\ndriver = \"overlay\"\ngraphroot = {:?}\nrunroot = {:?}\n",
            tool("../containers"),
            self.folder.join("run")
        );
        std::fs::write(&storage, text).expect("written");
        let path = std::env::var("PATH").expect("set");
        let done = Command::new("bash")
            .args(["-euo", "pipefail", "-c", script, "test"])
            .args(arguments)
            .current_dir(self.folder.join("workspace"))
            .env("CONTAINERS_STORAGE_CONF", storage)
            .env("BUILDAH_ISOLATION", "chroot")
            // Here buildah keeps the caches of the Dockerfile.
            .env("TMPDIR", self.folder)
            .env("PATH", format!("{}:{path}", tool(".").display()))
            .output()
            .expect("bash runs");
        let output = String::from_utf8_lossy(&done.stdout).into_owned();
        let errors = String::from_utf8_lossy(&done.stderr);
        assert!(done.status.success(), "{script}\n{output}\n{errors}");
        output
    }
}

#[test]
#[ignore = "needs root: tests/run long image"]
fn release_contains_images_charts_and_packages_for_all_architectures() {
    let folder = tempfile::tempdir().expect("a folder");
    let workspace = folder.path().join("workspace");
    std::fs::create_dir(&workspace).expect("made");
    small_workspace(&workspace);
    let buildah = Buildah {
        folder: folder.path(),
    };
    // Tests of other clones may use the same storage.
    let lock = File::create(tool("../containers.lock")).expect("created");
    lock.lock().expect("locked");
    buildah.run(BASE_IMAGE, &[]);
    buildah.run(
        "release/build 0.1.0 --pull=never --from localhost/debian",
        &[],
    );

    start_name_server();
    for (arch, cpu) in [("amd64", "x86_64"), ("arm64", "aarch64")] {
        let answer = buildah.run(CONNECT, &[arch, cpu]);
        assert!(
            answer.contains("ConnectionRefused"),
            "the image for {arch} resolves a name with DNS: {answer}"
        );
    }

    let checks = "
        cd target/release-0.1.0
        sha256sum --check SHA256SUMS
        tar -xzf ipamctl-0.1.0-linux-amd64.tar.gz && ./kubectl-ipam --version
        grep pkg:cargo/ipamctl@0.1.0 ipam-operator-0.1.0-linux-arm64.cdx.json
        grep pkg:deb/debian/libc6@ ipam-operator-0.1.0-linux-arm64.cdx.json
        helm show chart ipam-operator-0.1.0.tgz
        skopeo copy --quiet --all oci-archive:ipam-operator-image-0.1.0.tar dir:image
        skopeo copy --quiet oci-archive:ipam-operator-chart-0.1.0.tar dir:chart
        tar -xOf ipam-operator-image-0.1.0.tar index.json
        tar -xOf ipam-operator-chart-0.1.0.tar index.json";
    let found = buildah.run(checks, &[]);
    assert_eq!(found.matches(": OK\n").count(), 7, "{found}");
}
