//! On random clusters, `ipamctl` releases or advises to release only what the operator releases.

mod random;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;

use clap::Parser as _;
use ipam_accounting::Time;
use ipam_dump::CompleteKind;
use ipam_inspect::empty_blocks::of_deleted_nodes;
use ipam_inspect::opt_outs::OptOutSettings;
use ipam_inspect::recheck::LiveEvidence;
use ipam_operator::config::OperatorConfig;
use ipam_operator::execute::event::{ActionEvent, ActionKind};
use ipam_operator::operator::session::Session;
use tempfile::TempDir;

use self::random::RandomCluster;
use super::candidates::{Expected, decide};
use super::evidence::Circumstances;
use crate::command_line::{Cli, Command};
use crate::commands::{check, drain};

const SEEDS: u64 = 400;
const NOW: &str = "2026-11-29T20:00:00Z";

/// An allocation. Overlapping blocks have several of one address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Allocation {
    ip: IpAddr,
    handle: String,
}

/// The files of a cluster.
struct Files(TempDir);

impl Files {
    fn write(cluster: &RandomCluster) -> Self {
        let files = Self(tempfile::tempdir().expect("a folder"));
        std::fs::write(files.path("dump"), cluster.dump()).expect("written");
        std::fs::write(files.path("config"), cluster.config()).expect("written");
        files
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn command(&self, words: &[&str]) -> Command {
        let dump = self.path("dump");
        let config = self.path("config");
        let input = ["--from", &dump, "--config", &config];
        let judging = ["--complete", "Pod,Node", "--now", NOW];
        Cli::parse_from([&["ipamctl"], words, &input, &judging].concat()).command
    }

    fn check_args(&self, words: &[&str]) -> check::CheckArgs {
        match self.command(&[&["check"], words].concat()) {
            Command::Check(args) => args,
            other => panic!("{other:?}"),
        }
    }
}

fn now() -> Time {
    NOW.parse().expect("a time")
}

fn actions_of_operator(cluster: &RandomCluster, files: &Files) -> Vec<ActionEvent> {
    let settings = OptOutSettings::parse(&cluster.config()).expect("valid");
    let config = OperatorConfig {
        opt_outs: OptOutSettings::opt_outs(&[settings]),
        ..OperatorConfig::default()
    };
    let complete = [CompleteKind::Pod, CompleteKind::Node];
    let dump = [files.path("dump").into()];
    let mut session = Session::load(&dump, &complete, &config, &mut |_| {}).expect("loaded");
    session.fast_forward(now()).events
}

fn released_by_operator(cluster: &RandomCluster, files: &Files) -> BTreeSet<Allocation> {
    actions_of_operator(cluster, files)
        .into_iter()
        .filter(|event| event.action == ActionKind::ReleaseAddress)
        .map(|event| Allocation {
            ip: event.ip.expect("an address"),
            handle: event.handle.unwrap_or_default(),
        })
        .collect()
}

/// Returns what `release` accepts if it is given every allocated address.
fn accepted_by_release(files: &Files) -> BTreeSet<Allocation> {
    let checked = check::checked(&files.check_args(&[])).expect("checked");
    let cache = &checked.loaded.cache;
    let mut wanted = Vec::new();
    for (_, block) in cache.blocks() {
        wanted.extend(block.slots.iter().map(|slot| Expected::any(block.ip(slot))));
    }
    let decisions = decide(
        &checked.loaded,
        &LiveEvidence::cached(cache),
        &wanted,
        &Circumstances::default(),
    );
    let (candidates, _) = super::partition_decisions(decisions);
    let mut accepted = BTreeSet::new();
    for candidate in candidates {
        let identities = candidate.expected().allocations.expect("exact");
        accepted.extend(identities.into_iter().map(|identity| Allocation {
            ip: candidate.ip,
            handle: identity.handle.unwrap_or_default(),
        }));
    }
    accepted
}

fn unused_in_report(files: &Files) -> BTreeSet<Allocation> {
    let path = files.path("report");
    check::run(&files.check_args(&["--report", &path])).expect("checked");
    let report = check::read_report(Path::new(&path)).expect("a report");
    let entries = report.allocations.into_values().flatten();
    entries
        .filter(|entry| !entry.in_use && !entry.cooling_down)
        .map(|entry| Allocation {
            ip: entry.ip.parse().expect("an address"),
            handle: entry.handle,
        })
        .collect()
}

fn named_by_check(files: &Files) -> BTreeSet<IpAddr> {
    let args = files.check_args(&["--only", "leaked", "-o", "name"]);
    let names = check::run(&args).expect("checked").text;
    let address = |name: &str| name.trim_start_matches("ip/").parse().expect("an address");
    names.lines().map(address).collect()
}

fn advised_by_drain(files: &Files) -> BTreeSet<IpAddr> {
    let Command::Drain(args) = files.command(&["drain", "old", "--skip-templates", "-o", "json"])
    else {
        panic!("not drain");
    };
    let text = drain::run(&args).expect("planned").text;
    let commands = text.lines().filter(|l| l.contains("\"ipamctl release "));
    let words = commands.flat_map(|command| command.split([' ', '"']));
    words.filter_map(|word| word.parse().ok()).collect()
}

fn addresses(allocations: &BTreeSet<Allocation>) -> BTreeSet<IpAddr> {
    allocations.iter().map(|allocation| allocation.ip).collect()
}

#[test]
#[ignore = "needs optimisation"]
fn ipamctl_is_never_bolder_than_the_operator() {
    let mut released_tunnels = 0;
    let mut reported = 0;
    let mut advised = 0;
    for seed in 0..SEEDS {
        let cluster = RandomCluster::new(seed);
        let files = Files::write(&cluster);
        let of_operator = released_by_operator(&cluster, &files);
        let of_report = unused_in_report(&files);
        let of_release = accepted_by_release(&files);
        let bolder: Vec<_> = of_release.difference(&of_operator).collect();
        assert!(bolder.is_empty(), "seed {seed}: release: {bolder:?}");
        let bolder: Vec<_> = of_report.difference(&of_release).collect();
        assert!(bolder.is_empty(), "seed {seed}: report: {bolder:?}");
        if cluster.has_invalid_config {
            // Lists of addresses are still printed, and `release` names the cause.
            continue;
        }
        let accepted = addresses(&of_release);
        assert_eq!(named_by_check(&files), accepted, "seed {seed}: names");
        let of_drain = advised_by_drain(&files);
        let refused: Vec<_> = of_drain.difference(&accepted).collect();
        assert!(refused.is_empty(), "seed {seed}: drain: {refused:?}");

        let is_tunnel = |allocation: &&Allocation| allocation.handle.starts_with("tunnel");
        released_tunnels += of_release.iter().filter(is_tunnel).count();
        reported += of_report.len();
        advised += of_drain.len();
    }
    // A program that releases nothing is never bolder.
    assert!(released_tunnels > 40, "{released_tunnels} tunnels");
    assert!(reported > 400, "{reported} unused entries");
    assert!(advised > 200, "{advised} addresses in commands");
}

#[test]
#[ignore = "needs optimisation"]
fn ipamctl_releases_only_empty_blocks_that_the_operator_releases() {
    let mut released = 0;
    let mut kept = 0;
    for seed in 0..SEEDS {
        let cluster = RandomCluster::new(seed).with_empty_blocks();
        if cluster.has_invalid_config {
            continue;
        }
        let files = Files::write(&cluster);
        let of_operator: BTreeSet<_> = actions_of_operator(&cluster, &files)
            .into_iter()
            .filter(|event| event.action == ActionKind::ReleaseBlock)
            .filter_map(|event| event.block)
            .collect();
        let checked = check::checked(&files.check_args(&[])).expect("checked");
        let loaded = &checked.loaded;
        for block in of_deleted_nodes(&loaded.cache, loaded.active_opt_outs()).0 {
            if block.kept.is_none() {
                assert!(
                    of_operator.contains(&block.cidr.to_string()),
                    "seed {seed}: {block:?}"
                );
                released += 1;
            } else if !of_operator.contains(&block.cidr.to_string()) {
                kept += 1;
            }
        }
    }
    assert!(released > 20 && kept > 20, "{released} and {kept} blocks");
}
