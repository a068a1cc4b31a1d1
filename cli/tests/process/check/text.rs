//! How `check` lays out its result, and whose remedies it gives.

use ipam_tests::lab::cluster::Cluster;
use serde_json::json;

use crate::support::diagnosed::Diagnosed;
use crate::support::shell::{GROUPS, NOW, dump, ipamctl, name, result};
use crate::support::wording::wording;

/// Returns standard output and standard error of a check, on a terminal if that has `columns`.
fn check(file: &str, args: &[&str], columns: Option<&str>) -> (String, String) {
    let mut command = ipamctl(&[&["check", "--from", file, "--now", NOW], args].concat());
    command.envs(columns.map(|width| ("COLUMNS", width)));
    let (text, notes, _) = result(&command.output().expect("runs"));
    (text, notes)
}

/// Writes a configuration file of the operator with these entries of a flow mapping.
fn config(settings: &str) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let text = format!("{{apiVersion: ipam-operator/v1, kind: OperatorConfig, {settings}}}");
    std::fs::write(file.path(), text).expect("written");
    file
}

/// Returns a cluster with one running pod, and so many blocks of eight leaks.
fn leaky(blocks: usize) -> Cluster {
    let mut cluster = Cluster::new("v3.30.0")
        .pool("p", "10.0.0.0/16")
        .node("worker");
    cluster = cluster.used("10.0.0.0/29", "worker", 1);
    for block in 1..=blocks {
        let owner =
            |n| json!({"namespace": "ns", "pod": format!("gone-{block}-{n}"), "node": "worker"});
        let owners = Vec::from_iter((0..8).map(owner));
        cluster = cluster.block(&format!("10.0.{block}.0/29"), "worker", &owners);
    }
    cluster
}

#[test]
fn a_terminal_gets_the_verdict_first_and_few_rows_and_a_pipe_gets_all() {
    let wording = wording!();
    let file = dump(&leaky(3).0);
    let rows = |args: &[&str], columns| {
        let (text, _) = check(name(&file), args, columns);
        text.lines().filter(|line| line.contains("ns/gone")).count()
    };
    assert_eq!(rows(&[], Some("80")), 10);
    assert_eq!(rows(&["--limit", "0"], Some("80")), 24);
    assert_eq!(rows(&[], None), 24);
    assert_eq!(rows(&["--limit", "2"], None), 2);
    let (text, notes) = check(name(&file), &[], Some("80"));
    wording.add(&text);
    assert!(!notes.contains("VirtualMachine"), "{notes}");
}

#[test]
fn the_example_shows_its_nodes_and_each_remedy_once_in_80_columns() {
    let (text, _) = check(GROUPS[0], &[], Some("80"));
    for once in ["ipamctl repair", "ipamctl release --all-leaked"] {
        assert_eq!(text.matches(once).count(), 1, "{text}");
    }
    let headers = Vec::from_iter(text.lines().filter(|line| line.starts_with("ADDRESS")));
    assert_eq!(headers.len(), 2, "{text}");
    assert!(headers.iter().all(|line| line.ends_with("NODE")), "{text}");
}

#[test]
fn a_release_that_also_makes_room_is_printed_once() {
    let wording = wording!();
    let mut full = leaky(1).change("IPPool", json!({"spec": {"cidr": "10.0.1.0/29"}}));
    full = full
        .pool("other", "10.0.0.0/29")
        .with(json!({"spec": {"nodeSelector": "!all()"}}));
    let file = dump(&full.0);
    let (text, _) = check(name(&file), &[], None);
    wording.add(&text);
    assert_eq!(text.matches("ipamctl release").count(), 1, "{text}");
}

#[test]
fn the_totals_count_all_verdicts_and_the_remedy_keeps_to_the_filters() {
    let file = dump(&leaky(1).0);
    let args = ["--only", "leaked", "--node", "worker", "-n", "ns"];
    let (text, _) = check(name(&file), &args, None);
    let totals = text.lines().nth(1).expect("totals").split_whitespace();
    assert_eq!(Vec::from_iter(totals), ["9", "1", "8", "0", "0"]);
    let command = "    ipamctl release --all-leaked --node worker --namespace ns\n";
    assert!(text.contains(command), "{text}");
}

#[test]
fn the_remedy_for_leaks_counts_in_the_mode_and_the_circuit_breaker() {
    let wording = wording!();
    for (mode, blocks, fix) in [
        ("audit", 1, Some("ipamctl release")),
        ("enforce", 1, None),
        ("enforce", 15, Some("allow: {upTo")),
    ] {
        let config = config(&format!("mode: {mode}"));
        let file = dump(&leaky(blocks).0);
        let (text, _) = check(
            name(&file),
            &["--limit", "1", "--config", name(&config)],
            None,
        );
        wording.add(&text);
        for command in ["ipamctl release", "allow: {upTo"] {
            assert_eq!(text.contains(command), fix == Some(command), "{text}");
        }
    }
}

#[test]
fn a_suggested_release_keeps_the_opt_outs_of_the_check() {
    let config = config("mode: audit, optOut: {cidrs: [10.0.1.0/32]}");
    let file = dump(&leaky(1).0);
    let (text, _) = check(name(&file), &["--config", name(&config)], None);
    let release = format!("ipamctl release --all-leaked --config={}\n", name(&config));
    assert!(text.contains(&release), "{text}");
}

#[test]
fn the_command_of_doctor_for_kept_leaks_shows_on_a_terminal_what_keeps_them() {
    let config = config("mode: enforce, optOut: {cidrs: [10.0.1.0/29, 10.0.2.0/29]}");
    let file = dump(&leaky(2).complete().0);
    let found = Diagnosed::of(&leaky(2), &["--config", name(&config)]);
    let mut problems = found.item["problems"].as_array().expect("a list").iter();
    let leaks = problems.find(|problem| problem["kind"] == "leaks");
    let command = leaks.expect("reported")["steps"][0]["command"].as_str();
    let words = Vec::from_iter(command.expect("a command").split(' '));
    assert_eq!(words[..2], ["ipamctl", "check"]);
    let is_wanted = |word: &&str| !word.starts_with("--from=");
    let args = Vec::from_iter(words[2..].iter().copied().filter(is_wanted));
    let (text, _) = check(name(&file), &args, Some("80"));
    let row = text.lines().find(|line| line.starts_with("10.0.2.7 "));
    assert!(row.is_some_and(|row| row.contains("opted-out")), "{text}");
}

#[test]
fn a_repair_is_left_only_to_an_operator_that_makes_it() {
    let affinity = json!({"cidr": "10.0.9.0/29", "node": "worker", "state": "confirmed"});
    let cluster = leaky(0).calico("BlockAffinity", "worker-10-0-9-0-29", affinity);
    let file = dump(&cluster.0);
    for (settings, is_for_the_user) in [
        ("mode: enforce", true),
        ("mode: audit, gc: {indexRepair: repair}", true),
        (
            "mode: enforce, gc: {indexRepair: repair, leakGracePeriod: 0s}",
            true,
        ),
        ("mode: enforce, gc: {indexRepair: repair}", false),
    ] {
        let config = config(settings);
        let (text, _) = check(name(&file), &["--config", name(&config)], None);
        assert!(text.contains("affinity-without-block"), "{text}");
        assert_eq!(
            text.contains("ipamctl repair"),
            is_for_the_user,
            "{settings}: {text}"
        );
    }
}

#[test]
fn the_names_of_leaks_come_with_a_note_if_a_block_cannot_be_decoded() {
    let wording = wording!();
    let notes = |cluster: Cluster| {
        let file = dump(&cluster.0);
        check(name(&file), &["--only", "leaked", "-o", "name"], None).1
    };
    let broken = json!({"cidr": "10.0.9.0/29", "allocations": "none"});
    wording.add(&notes(leaky(1).calico("IPAMBlock", "10-0-9-0-29", broken)));
    wording.add(&notes(leaky(1)));
}
