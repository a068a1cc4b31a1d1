//! Memory and CPU usage of a process, and a memory limit.

use std::fs::DirEntry;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use ipam::MonotonicClock;

/// Clock ticks per second in `/proc`; Linux uses this value for all programs.
const TICKS: f64 = 100.0;
/// Pause between two memory checks.
const EVERY: Duration = Duration::from_millis(20);

/// Returns the CPU seconds of a process, in user and kernel mode; `pid` may be `self`.
pub fn cpu_seconds(pid: &str) -> Option<f64> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name of the program is in parentheses and may contain any character.
    let fields: Vec<&str> = text.rsplit_once(')')?.1.split_whitespace().collect();
    let ticks = |n: usize| fields.get(n)?.parse::<f64>().ok();
    Some((ticks(11)? + ticks(12)?) / TICKS)
}

/// Returns the ID and the CPU seconds of each running thread of a process that has this name.
pub fn cpu_of_threads(pid: u32, name: &str) -> Vec<(String, f64)> {
    let of_thread = |entry: DirEntry| {
        let id = entry.file_name().into_string().ok()?;
        let own_name = std::fs::read_to_string(entry.path().join("comm")).ok()?;
        if own_name.trim_end() != name {
            return None;
        }
        let seconds = cpu_seconds(&format!("{pid}/task/{id}"))?;
        Some((id, seconds))
    };
    let Ok(threads) = std::fs::read_dir(format!("/proc/{pid}/task")) else {
        return Vec::new();
    };
    threads.flatten().filter_map(of_thread).collect()
}

/// Memory of a process in MiB.
#[derive(Clone, Copy, Debug, Default)]
pub struct Memory {
    /// Current resident memory.
    pub resident: f64,
    /// Peak resident memory, as counted by the kernel.
    pub peak: f64,
    /// Number of threads.
    pub threads: u64,
}

/// Returns the memory of a process.
pub fn memory(pid: u32) -> Option<Memory> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let number = |name: &str| {
        let line = text.lines().find_map(|line| line.strip_prefix(name))?;
        line.trim_start_matches(':')
            .split_whitespace()
            .next()?
            .parse::<u64>()
            .ok()
    };
    let mib = |name: &str| Some(number(name)? as f64 / 1024.0);
    Some(Memory {
        resident: mib("VmRSS")?,
        peak: mib("VmHWM")?,
        threads: number("Threads")?,
    })
}

/// Returns the number of open file descriptors of a process.
pub fn descriptors(pid: u32) -> Option<usize> {
    Some(std::fs::read_dir(format!("/proc/{pid}/fd")).ok()?.count())
}

/// Checks the memory of a process until `stop` ends, and kills the process if more than `limit` MiB
/// are resident, as the out-of-memory killer would. Returns the last measurement, and the time of
/// the kill.
pub fn limit_memory(
    pid: u32,
    limit: f64,
    clock: MonotonicClock,
    stop: &Receiver<()>,
) -> (Memory, Option<Duration>) {
    let mut last = Memory::default();
    while stop.recv_timeout(EVERY) == Err(RecvTimeoutError::Timeout) {
        let Some(now) = memory(pid) else { continue };
        last = now;
        if now.peak > limit {
            signal(pid, "-KILL");
            return (last, Some(clock.elapsed()));
        }
    }
    (last, None)
}

/// Sends a signal to a process.
pub fn signal(pid: u32, signal: &str) {
    // A minimal system has `kill` only in the shell.
    let done = std::process::Command::new("sh")
        .args(["-c", &format!("kill {signal} {pid}")])
        .status();
    drop(done);
}
