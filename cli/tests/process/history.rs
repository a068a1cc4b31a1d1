//! The command `history` on exported logs and dumps.

mod pods;
mod speed;

use std::io::Write as _;
use std::process::{Command, Stdio};

use chrono::TimeDelta;
use ipam::Time;
use ipam_inspect::tenancy::{Ended, Event, Line, LineId, Marker, MarkerKind, Tenancy};
use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::shell::{dump, folder, golden, ipamctl, name, result, run, session};

const DUMPED: &str = "2026-12-22T15:00:00Z";

fn at(clock: &str) -> Time {
    format!("2026-12-22T{clock}:00Z").parse().expect("a time")
}

fn ended(ip: &str, owner: &str, from: Time, until: Time) -> Event {
    Event::Ended(Ended {
        tenancy: Tenancy {
            ip: ip.parse().expect("an address"),
            owner: owner.into(),
            node: "n1".into(),
            handle: format!("net.{}", from.timestamp()),
            seq: 1,
            from: Some(from),
        },
        pool: "default".into(),
        last_seen: until - TimeDelta::seconds(3),
        until,
    })
}

fn marker(at: Time) -> Event {
    Event::Marker(Marker {
        kind: MarkerKind::Observing,
        at,
        since: Time::UNIX_EPOCH,
        through: at,
        dropped: 0,
        unread: Vec::new(),
    })
}

fn line(observer: u64, number: u64, event: Event) -> String {
    let line = Line {
        event,
        cluster: "guid".into(),
        id: LineId { observer, number },
    };
    format!("2026-12-22T00:00:00.000000Z  INFO ipam_tenancy: {line}\n")
}

fn log(observer: u64, events: impl IntoIterator<Item = Event>) -> String {
    let lines = (1..).zip(events);
    lines.map(|(n, event)| line(observer, n, event)).collect()
}

/// Returns the logs of two processes, between which nobody observed for ten minutes.
fn logs() -> String {
    let first = [
        marker(at("10:00")),
        ended("10.0.0.1", "shop/web-1", at("09:00"), at("11:00")),
        marker(at("12:00")),
    ];
    let second = [
        marker(at("12:10")),
        ended("10.0.0.1", "batch/job-7", at("13:00"), at("13:30")),
        ended("10.0.0.10", "batch/job-7", at("13:00"), at("13:30")),
        ended("10.0.0.2", "shop/odd\n\u{1b}[2J", at("13:00"), at("13:40")),
        marker(at("14:00")),
        marker(at("15:01")),
    ];
    log(1, first) + &log(2, second)
}

/// Returns a dump in which a tunnel has the first address, and a pod the second.
fn state() -> tempfile::NamedTempFile {
    let tunnel = json!({"node": "n1", "type": "ipipTunnelAddress"});
    let pod = json!({"namespace": "shop", "pod": "db-0", "node": "n2",
        "timestamp": "2026-12-22 14:30:00.5 +0000 UTC"});
    let cluster = Cluster::new("v3.31.0")
        .change(
            "ClusterInformation",
            json!({"spec": {"clusterGUID": "guid"}}),
        )
        .pool("default", "10.0.0.0/24")
        .block("10.0.0.0/29", "n1", &[tunnel, pod])
        .core("Node", "n1")
        .waiting("p", "n1");
    dump(&cluster.0)
}

fn file(text: &str) -> tempfile::NamedTempFile {
    let mut file = tempfile::NamedTempFile::new().expect("a file");
    file.write_all(text.as_bytes()).expect("written");
    file
}

/// Returns the answer with its owners, and the reason.
fn answer(stdout: &str) -> (String, String) {
    let result: Value = serde_json::from_str(stdout).expect(stdout);
    crate::support::schema::assert_described(&result);
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let owners = result["items"].as_array().expect("a list").iter();
    let mut words = vec![text(&result["summary"]["answer"])];
    words.extend(owners.map(|item| text(&item["owner"])));
    (words.join(" "), text(&result["summary"]["reason"]))
}

fn ask(ip: &str, clock: &str, further: &[&str]) -> (String, String) {
    let time = at(clock).to_rfc3339();
    let (stdout, ..) = run(&[&["history", ip, "--at", &time, "-o", "json"], further].concat());
    answer(&stdout)
}

#[test]
fn every_kind_of_answer_and_list() {
    let (logs, state) = (file(&logs()), state());
    let commands = [
        "history 10.0.0.1 --at 2026-12-22T10:30:00Z",
        "history 10.0.0.1 --at 2026-12-22T15:45+01:00 -o wide",
        "history 10.0.0.1 --at 2026-12-22T12:30:00Z",
        "history 10.0.0.1 --at 2026-12-22T13:29:59Z",
        "history 10.0.0.1 --at 2026-12-22T13:29:59Z -o json",
        "history 10.0.0.1 --at 2026-12-22T11:30:00Z",
        "history 10.0.0.1 --at 2026-12-22T08:00:00Z",
        "history 10.0.0.0 --at 2026-12-22T13:00:00Z",
        "history 10.0.0.3 --at 2026-12-22T15:00:30Z",
        "history 10.0.0.1",
        "history 10.0.0.1 --since 2026-12-22T12:30Z",
        "history job-7",
        "history pod/job-7 -n batch --at 2026-12-22T13:00:00Z",
        "history job-7 -n shop",
        "history node/n1",
        "history n2 -o name",
        "history 10.0.0.0/24",
        "history 10.0.0.1 --at 2026-12-22",
        "history 10.0.0.1 --at 2999-01-01T00:00Z",
        "history 10.0.0.1 --at noon",
    ];
    let further = [
        "--logs",
        name(&logs),
        "--from",
        name(&state),
        "--dumped-at",
        DUMPED,
    ];
    golden("history.txt", session(&commands, &further, Some("100")));
}

#[test]
fn following_the_reason_of_an_unknown_answer_makes_it_known() {
    let state = state();
    let whole = file(&logs());
    let keep = |line: &&str| !line.contains("address=") || line.contains("=10.0.0.3 ");
    let filtered = file(
        &logs()
            .split_inclusive('\n')
            .filter(keep)
            .collect::<String>(),
    );
    let mut args = Vec::new();
    for (further, advice) in [
        (
            &["--logs", name(&filtered)][..],
            "every line that contains \"tenancy=\"",
        ),
        (&["--logs", name(&whole)], "use --from to add a dump"),
        (&["--from", name(&state)], "--dumped-at"),
    ] {
        args.extend(further);
        let (answer, reason) = ask("10.0.0.3", "13:00", &args);
        assert!(answer == "unknown" && reason.contains(advice), "{reason}");
    }
    let too_early = ["history", "n1", "--dumped-at", "2026-12-22T14:00Z"];
    let (_, error, code) = run(&[&too_early, &args[..]].concat());
    assert!(
        code == Some(1) && error.contains("made at 2026-12-22T14:30:00Z"),
        "{error}"
    );
    args.extend(["--dumped-at", DUMPED]);
    assert_eq!(ask("10.0.0.3", "13:00", &args).0, "nobody");

    let (answer, reason) = ask("10.0.0.3", "13:00", &["--from", name(&state)]);
    assert!(
        answer == "unknown" && reason.contains("log.tenancies"),
        "{reason}"
    );
}

#[test]
fn logs_may_be_compressed_piped_split_and_reversed() {
    let (_folder, path) = folder();
    let text = logs();
    let lines: Vec<&str> = text.split_inclusive('\n').rev().collect();
    std::fs::write(path.join("0.log"), lines[..4].concat()).expect("written");
    std::fs::write(path.join("1.log"), lines[3..].concat().trim_end()).expect("written");
    let packed = Command::new("gzip").arg(path.join("0.log")).status();
    assert!(packed.expect("gzip runs").success());
    let gzip = std::fs::read(path.join("0.log.gz")).expect("read");
    std::fs::write(path.join("cut.gz"), &gzip[..20]).expect("written");
    let folder = path.to_str().expect("text");
    assert_eq!(ask("10.0.0.1", "12:30", &["--logs", folder]).0, "nobody");

    let question = "history 10.0.0.1 --at 2026-12-22T12:30Z -o json --logs-only --logs -";
    let mut command = ipamctl(&Vec::from_iter(question.split(' ')));
    command.arg(path.join("1.log")).arg(path.join("cut.gz"));
    let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = piped.stderr(Stdio::piped()).spawn().expect("runs");
    let mut stdin = child.stdin.take().expect("piped");
    stdin.write_all(&gzip).expect("written");
    drop(stdin);
    let (stdout, notes, code) = result(&child.wait_with_output().expect("ends"));
    assert_eq!((answer(&stdout).0.as_str(), code), ("nobody", Some(0)));
    assert!(
        notes.contains("cut.gz could only be read in part"),
        "{notes}"
    );

    let (_, error, code) = run(&["history", "10.0.0.1", "--logs", "missing.log"]);
    assert!(
        code == Some(1) && error.contains("ipamctl: missing.log: "),
        "{error}"
    );
}

#[test]
fn lines_of_another_cluster_name_no_owner() {
    let foreign = ended("10.0.0.1", "other/pod", at("12:20"), at("12:40"));
    let foreign = line(3, 1, foreign).replace("cluster=guid", "cluster=other");
    let (logs, state) = (file(&(logs() + &foreign)), state());
    let with_state = ["--logs", name(&logs), "--from", name(&state)];
    assert_eq!(ask("10.0.0.1", "12:30", &with_state).0, "nobody");
    let (_, error, code) = run(&["history", "10.0.0.1", "--logs", name(&logs)]);
    assert!(
        code == Some(1) && error.contains("several clusters (guid, other)"),
        "{error}"
    );
}

#[test]
fn a_time_without_a_zone_says_which_was_assumed() {
    let logs = file(&logs());
    let ask = |time: &str| {
        let mut command = ipamctl(&["history", "10.0.0.1", "--at", time, "-o", "json"]);
        command.args(["--logs-only", "--logs", name(&logs)]);
        result(
            &command
                .env("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
                .output()
                .expect("runs"),
        )
    };
    let (stdout, notes, _) = ask("2026-12-22 14:15");
    assert_eq!(answer(&stdout).0, "owner batch/job-7");
    assert!(stdout.contains(r#""assumedZone": "+01:00""#), "{stdout}");
    assert!(
        notes.contains("(UTC+01:00), which is 2026-12-22T13:15:00Z"),
        "{notes}"
    );
    let (_, error, code) = ask("2025-10-26 02:30");
    assert!(
        code == Some(1) && error.contains("twice or never"),
        "{error}"
    );
}

#[test]
fn a_zone_that_is_not_installed_is_not_taken_for_another() {
    let logs = file(&logs());
    let ask = |time: &str| {
        let mut command = ipamctl(&["history", "10.0.0.1", "--at", time, "-o", "json"]);
        command.args(["--logs-only", "--logs", name(&logs)]);
        result(&command.env("TZ", "Europe/Berln").output().expect("runs"))
    };
    let (_, error, code) = ask("2026-12-22 14:15");
    assert!(
        code == Some(1) && error.contains("TZ=Europe/Berln"),
        "{error}"
    );
    let (stdout, ..) = ask("2026-12-22 14:15 +01:00");
    assert_eq!(answer(&stdout).0, "owner batch/job-7");
}

#[test]
fn an_address_outside_the_pools_is_said_to_be() {
    let (logs, state) = (file(&logs()), state());
    for (ip, is_outside) in [("192.0.2.1", true), ("10.0.0.200", false)] {
        let (_, notes, _) = run(&["history", ip, "--logs", name(&logs), "--from", name(&state)]);
        let is_said = notes.contains("not in any current pool");
        assert_eq!(is_said, is_outside, "{notes}");
    }
}
