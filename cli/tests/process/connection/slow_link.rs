//! Commands beside kubectl, through a throttled link on loopback.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ipam::MonotonicClock;
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{ControlPlane, tool};
use ipam_tests::large::{Detail, fixture};
use ipam_tests::{say, speed};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use crate::support::shell::{ipamctl, result};

/// What all connections through the link share.
struct Link {
    bits_per_second: u64,
    /// Held while bytes are under way.
    wire: Mutex<()>,
    received: AtomicU64,
}

impl Link {
    /// Forwards connections to a server, and throttles its responses.
    async fn serve(self: Arc<Self>, listener: TcpListener, server: SocketAddr) {
        let mut connections = JoinSet::new();
        while let Ok((client, _)) = listener.accept().await {
            connections.spawn(self.clone().forward(client, server));
        }
    }

    async fn forward(self: Arc<Self>, client: TcpStream, to: SocketAddr) -> std::io::Result<()> {
        let (mut from_client, mut to_client) = client.into_split();
        let (mut from_server, mut to_server) = TcpStream::connect(to).await?.into_split();
        let responses = async {
            let mut bytes = vec![0; 16 << 10];
            while let length @ 1.. = from_server.read(&mut bytes).await? {
                self.carry(length as u64).await;
                to_client.write_all(&bytes[..length]).await?;
            }
            Ok(())
        };
        tokio::select! {
            done = copy(&mut from_client, &mut to_server) => done.map(drop),
            done = responses => done,
        }
    }

    #[expect(clippy::disallowed_methods, reason = "the link is slow on purpose")]
    async fn carry(&self, bytes: u64) {
        let _wire = self.wire.lock().await;
        let time = Duration::from_micros(8_000_000 * bytes / self.bits_per_second);
        tokio::time::sleep(time).await;
        self.received.fetch_add(bytes, Ordering::Relaxed);
    }

    fn measure(&self, name: &str, mut command: Command, kubeconfig: &Path) -> Cost {
        self.received.store(0, Ordering::Relaxed);
        let clock = MonotonicClock::start();
        let output = command.arg("--kubeconfig").arg(kubeconfig).output();
        let cost = Cost {
            seconds: clock.elapsed().as_secs_f64(),
            megabytes: self.received.load(Ordering::Relaxed) as f64 / 1e6,
        };
        let (_, error, status) = result(&output.expect("runs"));
        assert!(matches!(status, Some(0 | 2)), "{name}: {error}");
        say(format!("{name}: {cost:.2?}"));
        cost
    }
}

#[derive(Debug)]
struct Cost {
    seconds: f64,
    megabytes: f64,
}

/// Returns the numbers of objects that a command shows as read on a terminal, which `script` of
/// util-linux provides.
fn progress_of(name: &str, kubeconfig: &Path) -> BTreeSet<u32> {
    let command = ipamctl(&[name, "--kubeconfig"]);
    let words = [command.get_program()]
        .into_iter()
        .chain(command.get_args());
    let words = words.chain([kubeconfig.as_os_str()]);
    let line = shlex::try_join(words.map(|word| word.to_str().expect("text")));
    let mut script = Command::new("script");
    script.args(["--quiet", "--return", "--command", &line.expect("words")]);
    let output = script.arg("/dev/null").env("TERM", "xterm").output();
    let (screen, _, status) = result(&output.expect("runs"));
    assert!(matches!(status, Some(0 | 2)), "{name}: {screen}");
    let before_text = screen.split(" objects read (");
    let counts = before_text.filter_map(|text| text.rsplit(|c: char| !c.is_numeric()).next());
    counts.filter_map(|count| count.parse().ok()).collect()
}

/// With limits on speed, the cluster has 4 750 pods and the link 2 Mbit/s.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn commands_end_in_time_on_a_slow_link() {
    let (nodes, bits_per_second) = if speed::is_checked() {
        (76, 2_000_000)
    } else {
        (20, 50_000_000)
    };
    let data = fixture(ApiGroup::V1, nodes, Detail::Full).await;
    let plane = ControlPlane::over(ApiGroup::V1, &data, &[]).await;
    let text = std::fs::read_to_string(plane.file("kubeconfig")).expect("readable");
    let mut config: Value = serde_json::from_str(&text).expect("JSON");
    let cluster = &mut config["clusters"][0]["cluster"];
    let server = cluster["server"].as_str().expect("a URL");
    let server = server.trim_start_matches("https://").parse();
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound");
    *cluster = json!({ "server": format!("https://{address}"), "insecure-skip-tls-verify": true });
    let kubeconfig = plane.file("slow");
    std::fs::write(&kubeconfig, config.to_string()).expect("written");
    let link = Arc::new(Link {
        bits_per_second,
        wire: Mutex::default(),
        received: AtomicU64::default(),
    });
    let mut task = JoinSet::new();
    task.spawn(link.clone().serve(listener, server.expect("an address")));

    let kubectl = || {
        let mut command = Command::new(tool("kubectl"));
        command.args(["get", "pods", "-A", "-o", "json"]);
        command.env("HOME", plane.file("home"));
        command
    };
    // The first call fills kubectl's cache of the API groups.
    link.measure("kubectl, first call", kubectl(), &kubeconfig);
    let theirs = link.measure("kubectl", kubectl(), &kubeconfig);
    // Beside the pods, `show` reads blocks and nodes, and `doctor` the handles as well.
    // kubectl leaves the link idle while it decodes a page.
    for (name, most_bytes) in [("show", 2.0), ("doctor", 3.0)] {
        let ours = link.measure(name, ipamctl(&[name]), &kubeconfig);
        assert!(ours.megabytes <= most_bytes * theirs.megabytes, "{name}");
        if speed::is_checked() {
            // With a fast processor, kubectl needs little more than the time of its bytes.
            let on_the_wire = theirs.megabytes * 8e6 / bits_per_second as f64;
            let most = theirs.seconds.max(1.6 * on_the_wire);
            assert!(ours.seconds <= most, "{name}");
            let counts = progress_of(name, &kubeconfig);
            assert!(counts.len() >= 3, "{name}: {counts:?}");
        }
    }
}
