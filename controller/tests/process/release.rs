//! Runs `release/build` on this workspace, and with it all stages of the Dockerfile, for both
//! architectures. Only the base image is a stand-in. The files stay in `target/release-VERSION`.

use std::fs::File;
use std::net::UdpSocket;
use std::path::Path;
use std::process::Command;

use ipam_tests::control_plane::tool;
use ipam_tests::say;

use super::repo;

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

/// Builds the release. buildah keeps the caches of the Dockerfile in `$1`, so that a second run
/// need not compile the dependencies.
const BUILD: &str = r#"
mkdir -p "$1"
TMPDIR=$1 release/build --pull=never --from localhost/debian
"#;

/// Starts a program in the image of an architecture, with the name server of this test. The image
/// must contain certificates: without them, `ipam-operator healthcheck` fails.
const CONNECT: &str = r#"
container=$(buildah from --pull=never "localhost/ipam-operator:$(release/version)-$1")
root=$(buildah mount "$container")
grep --quiet "BEGIN CERTIFICATE" "$root/etc/ssl/certs/ca-certificates.crt"
echo "nameserver 127.0.0.153" > "$root/etc/resolv.conf"
cp "/usr/bin/qemu-$2-static" "$root/qemu"
chroot "$root" /qemu /usr/local/bin/ipam-operator healthcheck --url http://api.example:1/ 2>&1 ||
  true
buildah inspect "$container" | grep "image.revision.*$(git rev-parse HEAD)" > /dev/null
buildah rm "$container" > /dev/null
"#;

/// Uses the files of the release outside the clone.
const USE_THE_FILES: &str = r#"
version=$(release/version)
cp -r "target/release-$version" "$TMPDIR/files"
cp examples/full-pool.yaml "$TMPDIR"
skopeo inspect --format '{{index .Labels "org.opencontainers.image.revision"}}' \
  "oci-archive:$TMPDIR/files/ipam-operator-image-$version.tar" | grep -x "$(release/revision)"
cd "$TMPDIR/files"
sha256sum --check SHA256SUMS
diff <(ls -I SHA256SUMS | sort) <(cut -c 67- SHA256SUMS | sort)
test -s NOTES.md
for arch in amd64 arm64; do
  mkdir $arch
  tar -xzf "ipamctl-$version-linux-$arch.tar.gz" -C $arch
  grep "pkg:cargo/ipamctl@$version" "ipam-operator-$version-linux-$arch.cdx.json"
  grep pkg:deb/debian/libc6@ "ipam-operator-$version-linux-$arch.cdx.json"
done
PATH=$PWD/$(dpkg --print-architecture):$PATH
ipamctl doctor --from ../full-pool.yaml || [[ $? == 2 ]]
kubectl ipam doctor --from ../full-pool.yaml || [[ $? == 2 ]]
helm show chart "ipam-operator-$version.tgz"
skopeo copy --quiet --all "oci-archive:ipam-operator-image-$version.tar" dir:image
skopeo copy --quiet "oci-archive:ipam-operator-chart-$version.tar" dir:chart
tar -xOf "ipam-operator-image-$version.tar" index.json
tar -xOf "ipam-operator-chart-$version.tar" index.json
"#;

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
            .current_dir(repo("."))
            .env("CONTAINERS_STORAGE_CONF", storage)
            .env("BUILDAH_ISOLATION", "chroot")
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
#[ignore = "run by tests/long/image"]
fn release_contains_images_charts_and_packages_for_all_architectures() {
    let folder = tempfile::tempdir().expect("a folder");
    let buildah = Buildah {
        folder: folder.path(),
    };
    // Tests of other clones may use the same storage.
    let lock = File::create(tool("../containers.lock")).expect("created");
    lock.lock().expect("locked");
    buildah.run(BASE_IMAGE, &[]);
    let cache = tool("../containers-cache").display().to_string();
    let built = buildah.run(BUILD, &[&cache]);
    let sizes = built.lines().filter(|line| line.starts_with("linux/"));
    sizes.for_each(say);

    start_name_server();
    for (arch, cpu) in [("amd64", "x86_64"), ("arm64", "aarch64")] {
        let answer = buildah.run(CONNECT, &[arch, cpu]);
        assert!(
            answer.contains("refused"),
            "the image for {arch} resolves a name with DNS: {answer}"
        );
    }

    let found = buildah.run(USE_THE_FILES, &[]);
    assert_eq!(found.matches("3 pods cannot start").count(), 2, "{found}");
}
