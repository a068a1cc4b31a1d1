//! The census saves work, and changes no number.

use std::fmt::Write as _;

use chrono::TimeDelta;
use ipam::Ipam;
use ipam_accounting::facts::Lookup;

use super::*;
use crate::clocks::Now;
use crate::config::OperatorConfig;
use crate::execute::recheck::NoRecheck;
use crate::operator::tests::Loop;
use crate::state::ledger::tests::VISITS;

/// An operator on a node `a` with two leaks and two running pods, of which one holds a third leak,
/// and on nodes `n0`, `n1` and so on with eight leaks each.
struct Run {
    test: Loop,
    now: Now,
}

impl Run {
    fn new(nodes: usize, config: impl FnOnce(&mut OperatorConfig)) -> Self {
        let mut script = String::from(
            "node a\npool p 10.0.0.0/8\npod ns/p on a ips 10.1.0.0\npod ns/q on a ips 10.1.0.1\n\
             block 10.1.0.0/29 a .0=h:ns/p@a .1=i:ns/q@a .2=j:ns/r@a .3=k:ns/s@a .4=h:ns/t@a\n",
        );
        for n in 0..nodes {
            let leaks = (0..8).map(|i| format!(" .{i}=h{n}-{i}:ns/p{n}-{i}@n{n}"));
            let leaks: String = leaks.collect();
            let _ = writeln!(script, "node n{n}\nblock 10.0.{n}.0/29 n{n}{leaks}");
        }
        let test = Loop::new(&(script + "handles"), config);
        let now = test.context.clocks.both();
        Self { test, now }
    }

    fn depart(&mut self, n: usize) {
        let cache = &mut self.test.operator.view.cache;
        cache.put_node(&format!("n{n}"), Lookup::Absent);
    }

    /// Runs a pass after some seconds, and publishes its results.
    async fn pass_after(&mut self, seconds: i64) {
        self.now.steady += TimeDelta::seconds(seconds);
        self.now.wall += TimeDelta::seconds(seconds);
        let test = &mut self.test;
        let ipam = Ipam::new(test.store.clone(), test.context.clocks);
        let step = (test.operator).step(&ipam, &NoRecheck, &mut test.feed, self.now);
        let done = step.await.expect("an in-memory feed stays valid");
        (test.operator).report(&mut test.context, &test.feed, &done, self.now);
    }

    /// Returns the number of leaks in a state, as a scrape shows it.
    fn scraped(&self, state: LeakState) -> usize {
        let text = self.test.context.observer.page.text();
        let series = format!("{}{{", ipam_metrics::further::LEAKS.name);
        let label = format!("state=\"{state}\"");
        let mut lines = text.lines();
        let line = lines.find(|line| line.starts_with(&series) && line.contains(&label));
        let (_, number) = line.and_then(|line| line.rsplit_once(' ')).expect("a line");
        number.parse().expect("a number")
    }

    /// Returns how often leaks and allocations were looked at so far.
    fn work(&self) -> u64 {
        VISITS.get() + self.test.operator.ledger.examined
    }

    /// Checks that the census of the observer equals a new one.
    fn compare(&mut self) {
        let operator = &self.test.operator;
        let policy = operator.policy();
        let gauges = Gauges::new(&operator.view, &operator.ledger, &policy, self.now);
        let kept = &mut self.test.context.observer.census;
        let new = Census::of(&gauges);
        assert_eq!((&kept.pools, &kept.held), (&new.pools, &new.held));
        assert_eq!(kept.departed(&gauges), gauges.departed());
    }
}

#[tokio::test]
async fn pass_and_scrape_cost_the_same_with_ten_times_the_leaks() {
    for (mode, waited, have_departed, state) in [
        (Mode::Enforce, 0, false, LeakState::Grace),
        (Mode::Enforce, 0, true, LeakState::Grace),
        (Mode::Enforce, 1000, false, LeakState::Brake),
        (Mode::Audit, 1000, false, LeakState::Audit),
        (Mode::Audit, 1000, true, LeakState::Audit),
    ] {
        let mut work = Vec::new();
        for nodes in [20, 200] {
            let mut run = Run::new(nodes, |config| {
                config.mode = mode;
                config.brake.addresses = 1;
            });
            run.pass_after(0).await;
            if have_departed {
                (0..nodes).for_each(|n| run.depart(n));
            }
            run.pass_after(6).await;
            run.pass_after(waited).await;
            let before = run.work();
            let cache = &mut run.test.operator.view.cache;
            cache.put_pod("ns", "q", Lookup::Absent);
            // The gauges are computed after each of them.
            for _ in 0..3 {
                run.pass_after(6).await;
                assert!(run.scraped(state) >= 8 * nodes + 2, "{state}");
            }
            work.push(run.work() - before);
            run.compare();
        }
        assert!(work[0] > 0, "the block of the deleted pod is checked");
        assert_eq!(work[0], work[1], "{state}, departed: {have_departed}");
    }
}

#[tokio::test]
async fn census_equals_a_new_count_after_every_pass() {
    let mut config = OperatorConfig::default();
    let mut run = Run::new(6, |wanted| {
        wanted.rate.per_pass = 5;
        wanted.brake.share = 1.0;
        config = wanted.clone();
    });
    let mut seen = Vec::new();
    for minute in 0..40 {
        match minute {
            2 => run.depart(0),
            5 => (run.test.operator.view.cache).put_pod("ns", "q", Lookup::Absent),
            17 | 19 => {
                config.paused = minute == 17;
                run.test.operator.apply_config(&config);
            }
            18 => run.depart(5),
            _ => {}
        }
        run.pass_after(60).await;
        run.compare();
        seen.extend(LeakState::ALL.into_iter().filter(|s| run.scraped(*s) > 0));
    }
    for state in [LeakState::Grace, LeakState::Due, LeakState::Paused] {
        assert!(seen.contains(&state), "{state} in {seen:?}");
    }
    let left = LeakState::ALL.map(|state| run.scraped(state));
    assert_eq!(left.iter().sum::<usize>(), 1);
    assert_eq!(run.scraped(LeakState::HandleHeld), 1);
}
