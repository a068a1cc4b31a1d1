//! Tests the built binary on dumps and on live clusters.

mod allocator;
mod assigner;
mod chart;
mod churn;
mod commands;
mod compat;
mod compatibility;
mod disruptions;
mod dump;
mod events;
mod exposure;
mod first_steps;
mod image;
mod interrupted;
mod limits;
mod live;
mod lost_events;
mod million;
mod monitoring;
mod named_pools;
mod objects;
mod opt_outs;
mod packaging;
mod page;
mod ports;
mod readme;
mod release;
mod repair_advice;
mod restarts;
mod settling;
mod stopping;
mod summary;
mod tasks;
mod tenancies;
mod upgrade;
mod values;
mod version;

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use ipam_tests::crash::has_crashed;

/// Timeout for expected log lines, long enough for a machine that is busy with other tests.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout for the end of the log of a process that has ended. Its children may keep the pipe open.
const LAST_LINE: Duration = Duration::from_secs(2);

fn repo(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

fn operator(args: &[&str]) -> Command {
    let mut command = Command::new(ipam_tests::program(env!("CARGO_BIN_EXE_ipam-operator")));
    command.args(args).current_dir(repo("."));
    command
        .env("IPAM_OPERATOR_ADMIN_LISTEN", "127.0.0.1:0")
        .env("IPAM_OPERATOR_LEADER_ELECT", "false");
    command
}

/// A running operator and its standard error. Dropping it fails the test if it has crashed.
struct Running {
    child: Child,
    lines: Receiver<String>,
    /// The lines that report a panic.
    panics: Receiver<String>,
    is_killed: bool,
}

impl Running {
    #[expect(
        clippy::disallowed_methods,
        reason = "the thread reads a pipe, and ends when the process closes it"
    )]
    fn start(command: &mut Command) -> Self {
        let mut child = command
            .env("NO_COLOR", "1")
            .stderr(Stdio::piped())
            .spawn()
            .expect("runs");
        let log = BufReader::new(child.stderr.take().expect("piped")).lines();
        let (out, lines) = channel();
        let (report, panics) = channel();
        std::thread::spawn(move || {
            log.map_while(Result::ok).try_for_each(|line| {
                if has_crashed(None, &line) {
                    report.send(line.clone())?;
                }
                out.send(line)
            })
        });
        Self {
            child,
            lines,
            panics,
            is_killed: false,
        }
    }

    /// Reads lines until one contains `part`, and returns that line.
    fn wait_for(&mut self, part: &str) -> String {
        let mut lines = Vec::new();
        loop {
            match self.lines.recv_timeout(TIMEOUT) {
                Ok(line) if line.contains(part) => return line,
                Ok(line) => lines.push(line),
                Err(why) => panic!("{why} while waiting for {part:?}: {lines:#?}"),
            }
        }
    }

    /// Returns the address of the port for metrics and probes; a second call returns that of the
    /// admin port.
    fn address(&mut self) -> String {
        let line = self.wait_for("address=");
        line.split("address=")
            .nth(1)
            .and_then(|a| a.split_whitespace().next())
            .expect("an address")
            .to_owned()
    }

    /// Kills the process, like a crash.
    fn kill(&mut self) {
        self.is_killed = true;
        self.child.kill().expect("killed");
        drop(self.child.wait());
    }

    fn stop(&mut self, signal: &str) {
        // Every shell has `kill`, but not every system has the program.
        let done = Command::new("sh")
            .args(["-c", &format!("kill {signal} {}", self.child.id())])
            .status()
            .expect("runs");
        assert!(
            done.success() && self.child.wait().expect("ends").success(),
            "{signal} leads to a clean exit"
        );
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let status = if self.is_killed {
            None
        } else {
            self.child.try_wait().unwrap_or_default()
        };
        drop(self.child.kill());
        drop(self.child.wait());
        // The channel closes when the thread has read the last line.
        let next_panic = || self.panics.recv_timeout(LAST_LINE).ok();
        let panics: String = std::iter::from_fn(next_panic).collect();
        assert!(
            std::thread::panicking() || !has_crashed(status, &panics),
            "the operator crashed ({status:?}): {panics}"
        );
    }
}

fn get(address: &str, path: &str) -> Option<(String, String)> {
    get_as(address, path, "*/*")
}

/// Sends a GET request with an `Accept` header; returns the status line and the body of the
/// response.
fn get_as(address: &str, path: &str, accept: &str) -> Option<(String, String)> {
    let (head, body) = request(address, "GET", path, accept, "localhost")?;
    Some((head.lines().next()?.to_owned(), body))
}

/// Sends a request with the given `Host` header; returns the head and the body of the response. The
/// request uses HTTP/1.0, so that a long body is not chunked.
fn request(
    address: &str,
    method: &str,
    path: &str,
    accept: &str,
    host: &str,
) -> Option<(String, String)> {
    let mut stream = TcpStream::connect(address).ok()?;
    write!(
        stream,
        "{method} {path} HTTP/1.0\r\nHost: {host}\r\nAccept: \
                    {accept}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
    )
    .ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    Some((head.to_owned(), body.to_owned()))
}
