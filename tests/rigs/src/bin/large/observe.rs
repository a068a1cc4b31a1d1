//! Observes an operator process from its start to its end.

use std::process::{Child, ExitStatus};
use std::sync::mpsc;
use std::time::Duration;

use ipam::MonotonicClock;
use ipam_metrics::further::LAST_AUDIT;
use ipam_million::server::{Limits, Server};
use ipam_tests::control_plane::{ControlPlane, get};
use ipam_tests::large::probe::{Health, ask, sum, watch_health};
use ipam_tests::large::process::{Memory, cpu_seconds, limit_memory, memory, signal};
use ipam_tests::say;
use tokio::runtime::Runtime;
use tokio::time::{interval, timeout};

/// Maximum time until the operator is ready, and from then until the end of its first audit.
const GIVE_UP: Duration = Duration::from_secs(300);
/// Time after the first audit at which the memory of the operator counts as settled.
const SETTLE: Duration = Duration::from_secs(60);
/// Maximum time in which the operator must end after SIGTERM.
const END: Duration = Duration::from_secs(15);

/// Seconds and CPU seconds since the start of a process.
#[derive(Clone, Copy, Debug)]
pub struct Spent {
    /// Seconds.
    pub seconds: f64,
    /// CPU seconds, in user and kernel mode.
    pub cpu: f64,
    /// CPU seconds of the API server in this time.
    pub server: f64,
    /// CPU seconds of etcd in this time.
    pub etcd: f64,
}

/// The start of a measurement.
#[derive(Clone, Debug)]
pub struct Start {
    pub clock: MonotonicClock,
    /// Process ids of the API server and of etcd, each with its CPU seconds.
    servers: [(String, f64); 2],
}

impl Start {
    pub fn now(plane: &ControlPlane) -> Self {
        let servers = ["server.pid", "etcd.pid"].map(|file| {
            let pid = std::fs::read_to_string(plane.file(file)).expect("a process id");
            let cpu = cpu_seconds(pid.trim()).expect("the process runs");
            (pid.trim().to_owned(), cpu)
        });
        let clock = MonotonicClock::start();
        Self { clock, servers }
    }

    /// Returns what was spent since the start, with these CPU seconds of the client.
    pub fn spent(&self, cpu: f64) -> Spent {
        let since = |(pid, before): &(String, f64)| cpu_seconds(pid).expect("runs") - before;
        let [server, etcd] = self.servers.each_ref().map(since);
        Spent {
            seconds: self.clock.elapsed().as_secs_f64(),
            cpu,
            server,
            etcd,
        }
    }
}

/// Lets the API server collect its garbage now. A collection amid a run doubles its time.
pub async fn collect_garbage(plane: &ControlPlane) {
    let request = get("/debug/pprof/heap?gc=1&debug=1");
    let profile = plane.client().await.request_text(request).await;
    profile.expect("the API server serves profiles");
}

/// Measurements of an operator; stages that the operator did not reach are `None` or empty.
#[derive(Debug, Default)]
pub struct Measured {
    /// Time at which `/readyz` first answered 200.
    pub ready: Option<Spent>,
    /// Peak resident memory until then, in MiB.
    pub peak_until_ready: Option<f64>,
    /// Time at which the metrics first showed a completed audit.
    pub audited: Option<Spent>,
    /// Metrics page at that time.
    pub metrics: String,
    /// Memory one minute after the first audit.
    pub settled: Option<Memory>,
    /// Memory at the end.
    pub memory: Memory,
    /// Time at which the operator was killed because of its memory; `None` if it was not.
    pub killed: Option<Duration>,
    /// Results of the `/healthz` probes.
    pub health: Health,
    /// The longest of the same probes of an idle server, which shows the delays of the machine.
    pub idle_probe: Duration,
    /// Exit status after SIGTERM.
    pub ended: String,
}

impl Measured {
    /// Returns a summary in one line.
    pub fn brief(&self) -> String {
        let at = |spent: Option<Spent>| {
            spent.map_or_else(
                || "never".into(),
                |s| {
                    format!(
                        "{:.2} s, CPU {:.2} s, server {:.2} s",
                        s.seconds, s.cpu, s.server
                    )
                },
            )
        };
        let (took, when) = self.health.longest;
        format!(
            "ready {}; first audit {}; peak until ready {:.0} MiB, in total {:.0} MiB; \
             {} threads; {} probes of /healthz, longest {} ms (at {:.1} s)",
            at(self.ready),
            at(self.audited),
            self.peak_until_ready.unwrap_or_default(),
            self.memory.peak,
            self.memory.threads,
            self.health.asked,
            took.as_millis(),
            when.as_secs_f64()
        )
    }
}

/// Observes an operator that was started at `start`, and stops it after its first audit, or with
/// `settle` a minute later. The operator is killed if more than `limit` MiB are resident.
#[expect(
    clippy::disallowed_methods,
    reason = "measurements have threads of their own"
)]
pub fn observe(
    runtime: &Runtime,
    mut child: Child,
    port: u16,
    start: &Start,
    limit: f64,
    settle: bool,
) -> Measured {
    let (pid, clock) = (child.id(), start.clock);
    let mut measured = Measured::default();
    let idle = Server::start(0, 0, Limits::QUIET).expect("a server");
    let idle_port = idle.address().port();
    std::thread::scope(|scope| {
        let (stop_idle, idle_stops) = mpsc::channel();
        let idle_health = scope.spawn(move || watch_health(idle_port, clock, &idle_stops));
        let ((stop_health, health_stops), (stop_memory, memory_stops)) =
            (mpsc::channel(), mpsc::channel());
        let health = scope.spawn(move || watch_health(port, clock, &health_stops));
        let limited = scope.spawn(move || limit_memory(pid, limit, clock, &memory_stops));
        runtime.block_on(async {
            stages(&mut child, port, start, &mut measured).await;
            if settle && timeout(SETTLE, ended(&mut child)).await.is_err() {
                measured.settled = memory(pid);
            }
        });
        drop::<mpsc::Sender<()>>(stop_health);
        measured.health = health.join().expect("the probes end");
        drop::<mpsc::Sender<()>>(stop_idle);
        measured.idle_probe = idle_health.join().expect("the probes end").longest.0;
        drop::<mpsc::Sender<()>>(stop_memory);
        (measured.memory, measured.killed) = limited.join().expect("the limit ends");
    });
    measured.ended = runtime.block_on(end(&mut child));
    measured
}

/// Waits until the process has ended.
async fn ended(child: &mut Child) -> ExitStatus {
    let mut ticks = interval(Duration::from_millis(20));
    loop {
        ticks.tick().await;
        if let Ok(Some(status)) = child.try_wait() {
            return status;
        }
    }
}

/// Polls until there is a result; returns `None` if the process ends before, or after `limit`.
pub async fn wait<T>(
    what: &str,
    child: &mut Child,
    every: Duration,
    limit: Duration,
    look: impl AsyncFn() -> Option<T>,
) -> Option<T> {
    let found = async {
        let mut ticks = interval(every);
        loop {
            ticks.tick().await;
            if let Some(found) = look().await {
                return found;
            }
        }
    };
    let why = tokio::select! {
        found = timeout(limit, found) => match found {
            Ok(found) => return Some(found),
            Err(_) => format!("not within {} s", limit.as_secs()),
        },
        status = ended(child) => format!("the process ended before, with {status}"),
    };
    say(format!("waiting for {what}: {why}"));
    None
}

/// Waits until the operator is ready and has audited.
async fn stages(child: &mut Child, port: u16, start: &Start, measured: &mut Measured) {
    let (id, pid) = (child.id(), child.id().to_string());
    let spent = || Some(start.spent(cpu_seconds(&pid)?));
    let ready = async || matches!(ask(port, "/readyz"), Ok((200, _))).then_some(());
    if wait(
        "/readyz to answer 200",
        child,
        Duration::from_millis(50),
        GIVE_UP,
        ready,
    )
    .await
    .is_none()
    {
        return;
    }
    measured.ready = spent();
    measured.peak_until_ready = memory(id).map(|m| m.peak);
    let audited = async || {
        ask(port, "/metrics")
            .ok()
            .map(|(_, page)| page)
            .filter(|page| sum(page, LAST_AUDIT.name) > 0.0)
    };
    let Some(page) = wait(
        "the metrics of the first audit",
        child,
        Duration::from_millis(250),
        GIVE_UP,
        audited,
    )
    .await
    else {
        return;
    };
    (measured.audited, measured.metrics) = (spent(), page);
}

/// Stops a process with SIGTERM; returns its exit status.
pub async fn end(child: &mut Child) -> String {
    if let Ok(Some(status)) = child.try_wait() {
        return format!("{status}, before SIGTERM");
    }
    signal(child.id(), "-TERM");
    match timeout(END, ended(child)).await {
        Ok(status) => status.to_string(),
        Err(_) => {
            drop(child.kill());
            drop(child.wait());
            format!(
                "killed: it did not end within {} s of SIGTERM",
                END.as_secs()
            )
        }
    }
}
