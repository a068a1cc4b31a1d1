//! The time and the memory that `history` needs for a large log.

use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use chrono::TimeDelta;
use ipam::{MonotonicClock, Time};
use ipam_inspect::tenancy::Event;
use ipam_tests::large::process::memory;
use ipam_tests::{say, speed};

use super::{answer, at, ended, line, marker};
use crate::support::shell::{ipamctl, result};

const ADDRESS: &str = "10.48.0.10";
const ADDRESSES: u64 = 1 << 16;
/// Growth of the memory from the first tenth of the log to its end, in MiB.
const GROWTH: f64 = 8.0;

/// Returns the time of a line. There are ten in a second.
fn time_of(number: u64) -> Time {
    at("00:00") - TimeDelta::days(30) + TimeDelta::milliseconds(100 * number as i64)
}

/// Writes a log in which every line is one of a tenancy or a marker, which is the slowest case.
fn write_log(path: &Path, lines: u64) {
    let mut log = BufWriter::new(File::create(path).expect("a file"));
    for number in 1..=lines {
        let now = time_of(number);
        let ip = Ipv4Addr::from_bits(0x0a30_0000 + (number % ADDRESSES) as u32);
        let owner = format!("shop/checkout-7d9c5b6f4-{number}");
        let mut event = ended(&ip.to_string(), &owner, now - TimeDelta::minutes(1), now);
        if let Event::Ended(ended) = &mut event {
            ended.tenancy.handle = format!("k8s-pod-network.{number:064x}");
        }
        if number % 100 == 1 {
            event = marker(now);
        }
        log.write_all(line(1, number, event).as_bytes())
            .expect("written");
    }
    log.flush().expect("written");
}

/// Returns the shortest of three runs, and the output.
fn fastest(command: &mut Command) -> (Duration, String) {
    let runs = (0..3).map(|_| {
        let clock = MonotonicClock::start();
        let (stdout, ..) = result(&command.output().expect("runs"));
        (clock.elapsed(), stdout)
    });
    runs.min().expect("three runs")
}

/// Pipes a log into the program. Returns its peak memory in MiB after a tenth, and at the end.
fn peaks(path: &Path) -> [f64; 2] {
    let mut command = ipamctl(&["history", ADDRESS, "--logs-only", "--logs", "-"]);
    let piped = command.stdin(Stdio::piped()).stdout(Stdio::null());
    let mut child = piped.spawn().expect("runs");
    let mut stdin = child.stdin.take().expect("piped");
    let log = File::open(path).expect("a file");
    let tenth = log.metadata().expect("a file").len() / 10;
    let peaks = [tenth, u64::MAX].map(|length| {
        std::io::copy(&mut std::io::Read::take(&log, length), &mut stdin).expect("piped");
        memory(child.id()).expect("runs").peak
    });
    drop(stdin);
    assert!(child.wait().expect("ends").success());
    peaks
}

#[test]
fn ten_million_lines_are_read_in_time_and_in_constant_memory() {
    let lines = if speed::is_checked() {
        10_000_000
    } else {
        20_000
    };
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a folder");
    let path = folder.path().join("operator.log");
    write_log(&path, lines);

    let time = (time_of(10) - TimeDelta::seconds(30)).to_rfc3339();
    let mut history = ipamctl(&["history", ADDRESS, "--at", &time, "-o", "json"]);
    let (own, stdout) = fastest(history.args(["--logs-only", "--logs"]).arg(&path));
    assert_eq!(answer(&stdout).0, "owner shop/checkout-7d9c5b6f4-10");
    let mut grep = Command::new("grep");
    let (of_grep, found) = fastest(grep.env("LC_ALL", "C").args(["-F", ADDRESS]).arg(&path));
    assert!(found.contains("checkout-7d9c5b6f4-10 "));
    let [early, late] = peaks(&path);
    say(format!(
        "{lines} lines: history {own:.2?}, grep {of_grep:.2?}; {early:.1} MiB after a tenth, \
         {late:.1} MiB at the end"
    ));
    speed::assert_within("history", own, 3 * of_grep);
    assert!(late - early < GROWTH, "{early} MiB, then {late} MiB");
}
