//! The backlog and the tally save work, and change no decision.

use std::fmt::Write as _;

use chrono::TimeDelta;
use futures::executor::block_on;
use ipam::mem::Verb;
use ipam::{Ipam, MemStore, SystemClock};
use ipam_accounting::facts::{Lookup, NodeFacts};
use ipam_tests::script::start;

use super::*;
use crate::execute::guard::NoopGuard;
use crate::execute::recheck::NoRecheck;
use crate::execute::report::PassReport;
use crate::operator::pass::Pass;
use crate::state::brake::{Allowance, BrakeState, Limit};
use crate::state::rate::Rate;
use crate::state::sources::{MemFeed, UpdateSource as _};
use crate::testing::cluster;

/// An operator on nodes `n0`, `n1` and so on. Each has two blocks, a tunnel and six pods with an
/// address in both blocks, of which two pods have leaked.
struct Run {
    store: MemStore,
    feed: MemFeed,
    view: View,
    ledger: Ledger,
    policy: Policy,
    now: Time,
}

impl Run {
    fn new(nodes: usize, policy: Policy) -> Self {
        let mut script = String::from("node other\npool p 10.0.0.0/8\n");
        for n in 0..nodes {
            let pods = (0..6).map(|i| format!(" .{i}=h{n}-{i}:ns/p{n}-{i}@n{n}"));
            let pods: String = pods.collect();
            let _ = writeln!(script, "node n{n} tunnels ipip=10.0.{n}.7");
            let _ = writeln!(script, "block 10.0.{n}.0/29 n{n}{pods} .7=t{n}:ipip@n{n}");
            let _ = writeln!(script, "block 10.1.{n}.0/29 n{n}{pods}");
            for i in 2..6 {
                let ips = format!("10.0.{n}.{i},10.1.{n}.{i}");
                let _ = writeln!(script, "pod ns/p{n}-{i} on n{n} ips {ips}");
            }
        }
        Self::of(&(script + "handles"), policy)
    }

    fn of(script: &str, policy: Policy) -> Self {
        let (store, feed, view) = cluster(script);
        let ledger = Ledger::default();
        let now = start();
        Self {
            store,
            feed,
            view,
            ledger,
            policy,
            now,
        }
    }

    /// Deletes a node with its pods.
    fn depart(&mut self, n: usize) {
        let cache = &mut self.view.cache;
        cache.put_node(&format!("n{n}"), Lookup::Absent);
        (2..6).for_each(|i| cache.put_pod("ns", &format!("p{n}-{i}"), Lookup::Absent));
    }

    fn drain(&mut self) {
        let drained = self.feed.drain(&mut |update| self.view.apply(&update));
        drained.expect("valid");
    }

    fn pass(&mut self) -> PassReport {
        let pass = Pass {
            view: &mut self.view,
            ledger: &mut self.ledger,
            ipam: &Ipam::new(self.store.clone(), SystemClock),
            recheck: &NoRecheck,
            guard: &NoopGuard,
        };
        block_on(pass.run(&self.policy, Now::both(self.now)))
    }

    /// Runs passes until nothing is due. Returns the number of released addresses.
    fn finish(&mut self) -> u64 {
        loop {
            self.drain();
            let done = self.pass();
            match done.next_due {
                _ if !done.events.is_empty() => {}
                Some(due) => self.now = self.now.max(due),
                None => return self.ledger.done.by_rule.values().sum(),
            }
        }
    }

    /// Returns the preview of a pass that checks and counts everything anew.
    fn anew(&self) -> (Plan, Ledger) {
        let cache = &self.view.cache;
        let mut ledger = self.ledger.clone();
        (ledger.backlog, ledger.tally) = Default::default();
        let all = Dirty {
            blocks: cache.blocks().map(|(id, _)| id).collect(),
            nodes: cache.concerned_nodes().collect(),
            removed: Vec::new(),
        };
        let now = Now::both(self.now);
        let config = self.view.gate().expect("open");
        plan(&self.view, &ledger, all, now, &self.policy, &config)
    }
}

fn limited(per_second: u64, burst: u64) -> Policy {
    Policy {
        rate: Rate {
            per_second,
            burst,
            ..Rate::default()
        },
        ..Policy::default()
    }
}

#[test]
fn work_of_a_mass_release_grows_with_the_cluster_and_not_with_its_square() {
    for case in ["pods", "nodes", "allowance"] {
        let work_per_node = |nodes: usize| {
            let mut run = Run::new(nodes, limited(8, 8));
            if case == "allowance" {
                let up_to = 1000;
                let until = start() + TimeDelta::hours(1);
                (run.policy.brake.share, run.policy.brake.addresses) = (0.01, 1);
                run.policy.allow = Some(Allowance { up_to, until });
            }
            run.pass();
            let departed = if case == "nodes" { nodes / 2 } else { 0 };
            (0..departed).for_each(|n| run.depart(n));
            assert_eq!(run.finish(), (4 * nodes + 9 * departed) as u64, "{case}");
            run.ledger.examined / nodes as u64
        };
        let small = work_per_node(20);
        let large = work_per_node(160);
        // Each of the 80 departed nodes may cause one look at the name of every node.
        let names = if case == "nodes" { 80 } else { 0 };
        assert!(
            large <= small + small / 4 + names,
            "{case}: {small}, then {large}"
        );
    }
}

#[test]
fn a_pass_releases_and_counts_the_same_as_one_that_checks_everything() {
    let mut compared = 0;
    let mut engaged = 0;
    for seed in 0..12 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut run = Run::new(12, limited(1, random.u64(1..6)));
        run.policy.limits.grace = TimeDelta::seconds(10);
        run.policy.brake = Limit {
            share: [1.0, 0.4][seed as usize % 2],
            addresses: 1,
            ..Limit::default()
        };
        // What the circuit breaker has held back is checked again only after a minute.
        let mut has_engaged = false;
        for step in 0..80 {
            let n = random.usize(0..12);
            let i = random.usize(0..6);
            let cache = &mut run.view.cache;
            let pod = format!("p{n}-{i}");
            match random.u8(0..16) {
                0 => run.depart(n),
                1 => cache.put_node(&format!("n{n}"), Lookup::Seen(NodeFacts::default())),
                2..5 => cache.put_pod("ns", &pod, Lookup::Absent),
                5 => cache.put_pod("ns", &pod, Lookup::Unsure),
                _ => {}
            }
            run.policy.paused = random.u8(0..20) == 0;
            if run.policy.paused || step % 30 == 0 {
                run.pass();
                // As a change of the configuration does.
                run.policy.paused = false;
                run.view.cache.mark_all();
            }
            run.now += TimeDelta::milliseconds(random.i64(0..2500));
            // Sometimes the watch lags behind the writes.
            if random.u8(0..4) > 0 {
                run.drain();
            }
            let (plan, ledger) = run.anew();
            let done = run.pass();
            let at = format!("seed {seed}, step {step}");
            assert_eq!(run.ledger.brake.counted, ledger.brake.counted, "{at}");
            has_engaged |= ledger.brake.state() == BrakeState::Engaged;
            let planned = plan.actions.iter().flat_map(|action| match action {
                Action::Release(members) => members.as_slice(),
                _ => &[],
            });
            let planned: BTreeSet<_> = planned.map(|leak| leak.ip).collect();
            let released: BTreeSet<_> = done.events.iter().filter_map(|e| e.ip).collect();
            if !has_engaged {
                assert_eq!(released, planned, "{at}");
                compared += usize::from(!released.is_empty() && done.waiting > 0);
            }
        }
        engaged += usize::from(has_engaged);
    }
    assert!(compared > 100 && engaged > 0, "{compared}, {engaged}");
}

#[test]
fn the_backlog_of_a_node_waits_once_the_node_turns_out_to_be_an_alias() {
    let script = "node a\nnode x\npool p 10.0.0.0/16\nblock 10.0.0.0/30 x .0=h0:ns/p0@x\n\
                  block 10.0.0.4/30 x .0=h1:ns/p1@x\nblock 10.0.1.0/30 a .1=h2:ns/web@x\n\
                  pod ns/web on a ips 10.0.1.1\nhandles";
    for (is_proven, released) in [(false, 1), (true, 0)] {
        let mut run = Run::of(script, limited(1, 1));
        run.view.cache.put_node("a", Lookup::Unsure);
        run.pass();
        run.view.cache.put_node("x", Lookup::Absent);
        let done = run.pass();
        assert_eq!((done.events.len(), done.waiting), (1, 1));
        if is_proven {
            // This changes no block of `x`.
            let exists = Lookup::Seen(NodeFacts::default());
            run.view.cache.put_node("a", exists);
        }
        run.now += TimeDelta::seconds(1);
        assert_eq!(run.pass().events.len(), released, "{is_proven}");
    }
}

#[test]
fn without_a_rate_the_rest_of_the_releases_is_due_at_once() {
    let mut run = Run::new(1, limited(0, 1));
    run.policy.rate.per_pass = 2;
    run.pass();
    run.now += TimeDelta::minutes(15);
    let done = run.pass();
    assert_eq!((done.events.len(), done.waiting), (2, 2));
    assert_eq!(done.next_due, Some(run.now));
}

#[test]
fn one_list_serves_all_passes_if_500_handles_wait_for_the_rate_limit() {
    // Two handles of each node have leaked.
    for (nodes, lists) in [(200, 0), (250, 1)] {
        let mut run = Run::new(nodes, limited(100, 100));
        let listed = |run: &Run| {
            let requests = run.store.requests();
            let of_handles = requests.get(&(Verb::List, "IPAMHandle"));
            of_handles.copied().unwrap_or(0)
        };
        let before = listed(&run);
        assert_eq!(run.finish(), 4 * nodes as u64);
        assert_eq!(listed(&run) - before, lists, "{nodes} nodes");
    }
}
