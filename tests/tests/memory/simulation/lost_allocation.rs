//! Short-lived pods come and go on one address, while a pod or tunnel that has lost its allocation
//! keeps using it.
//!
//! The oracle is the test's own record of when the allocation was lost, and when that ended.

use std::collections::VecDeque;
use std::fmt::Write as _;

use ipam_operator::clocks::Now;
use ipam_operator::http::page::{PageKind, PageQuery};
use ipam_operator::observe::status::PassSummary;
use ipam_tests::script::World;

const SEEDS: u64 = 16;
const TICK_SECONDS: u32 = 5;
/// Time after the loss from which a gauge must report it.
const DETECTION_SECONDS: u32 = 30;
const ADDRESS: &str = "10.0.0.1";

/// The gauges of the critical alerts. A report may only move on in this order, because the timer of
/// an alert would otherwise restart again and again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Gauge {
    Unallocated,
    UsedByOther,
    UsedTwice,
}

const SERIES: [(Gauge, &str); 3] = [
    (Gauge::Unallocated, "ipam_used_unallocated{"),
    (Gauge::UsedByOther, "ipam_findings{kind=\"used-by-other\""),
    (Gauge::UsedTwice, "ipam_findings{kind=\"used-twice\""),
];

/// The next step in the life of a short-lived pod.
#[derive(Clone, Copy, PartialEq)]
enum Next {
    Allocate,
    Report,
    Release,
    Delete,
}

/// What has been reported since the allocation was lost.
#[derive(Default)]
struct Loss {
    seconds: u32,
    gauge: Option<Gauge>,
    was_on_page: bool,
}

struct Run {
    world: World,
    random: fastrand::Rng,
    /// All commands so far. As a text case, they reproduce a failure.
    script: String,
    job: u32,
    next: Next,
    loss: Option<Loss>,
    /// Whether the outdated status of another pod shows the address.
    has_stale_status: bool,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut run = Self {
            world: World::default(),
            random: fastrand::Rng::with_seed(seed),
            script: format!("# seed {seed}\n"),
            job: 0,
            next: Next::Allocate,
            loss: None,
            has_stale_status: false,
        };
        run.say("node a\npool p 10.0.0.0/24 size 29\npod ns/web on a ips 10.0.0.0");
        run.write_block("");
        run.say("audit\nnotice");
        run
    }

    fn say(&mut self, commands: &str) {
        let _ = writeln!(self.script, "{commands}");
        let done = self.world.say(commands);
        done.unwrap_or_else(|e| panic!("{e}\n{}", self.script));
    }

    fn write_block(&mut self, allocation: &str) {
        self.say(&format!(
            "block 10.0.0.0/29 a .0=-:ns/web@a {allocation}\nstep"
        ));
    }

    fn advance_job(&mut self) {
        let job = self.job;
        self.next = match self.next {
            Next::Allocate => {
                self.say(&format!("pod ns/job-{job} on a starting created 0s"));
                self.write_block(&format!(".1=-:ns/job-{job}@a#{job}"));
                Next::Report
            }
            Next::Report => {
                self.say(&format!("pod ns/job-{job} on a ips {ADDRESS}"));
                Next::Release
            }
            Next::Release => {
                self.write_block("");
                Next::Delete
            }
            Next::Delete => {
                self.say(&format!("pod ns/job-{job} gone"));
                self.job += 1;
                Next::Allocate
            }
        };
    }

    fn finish_job(&mut self) {
        while self.next != Next::Allocate {
            self.advance_job();
        }
    }

    /// Lets pods come and go. Some live between two reviews of the operator, and some outlast many.
    fn turn_over(&mut self, ticks: u32) {
        let ticks_per_change = self.random.u32(1..=5);
        for _ in 0..ticks {
            // The status of a pod lags behind its release by at most one tick.
            if self.next == Next::Delete || self.random.u32(..ticks_per_change) == 0 {
                for _ in 0..self.random.u32(1..=4) {
                    self.advance_job();
                }
                self.check_page();
            }
            // In memory, a consistency check has no second read that could excuse a late status.
            if self.next != Next::Delete && !self.has_stale_status && self.random.u32(..8) == 0 {
                self.say("audit");
                self.check_page();
            }
            self.tick();
        }
    }

    fn tick(&mut self) {
        self.say(&format!("wait {TICK_SECONDS}s"));
        if self.has_stale_status {
            self.refute_conflicts();
        }
        self.say("notice");
        let gauge = self.highest_gauge();
        if let Some(loss) = &mut self.loss {
            loss.seconds += TICK_SECONDS;
            let is_in_time = gauge.is_some() || loss.seconds < DETECTION_SECONDS;
            assert!(is_in_time, "no gauge reports the loss\n{}", self.script);
            assert!(gauge >= loss.gauge, "back to {gauge:?}\n{}", self.script);
            loss.gauge = gauge;
        } else {
            assert_eq!(gauge, None, "a false alarm\n{}", self.script);
        }
        self.check_page();
    }

    /// Does what a read of the pods would, because `notice` confirms every conflict.
    fn refute_conflicts(&mut self) {
        let now = self.world.now();
        let operator = &mut self.world.operator;
        let batch = operator.due_conflicts(now);
        operator.observe_conflicts(batch, Vec::new(), now, World::default().observer());
    }

    fn highest_gauge(&mut self) -> Option<Gauge> {
        let metrics = self.world.observer().page.text();
        let is_raised = |series: &str| {
            metrics
                .lines()
                .any(|line| line.starts_with(series) && !line.ends_with(" 0"))
        };
        SERIES
            .into_iter()
            .filter(|(_, series)| is_raised(series))
            .map(|(gauge, _)| gauge)
            .max()
    }

    fn check_page(&mut self) {
        let operator = &self.world.operator;
        let policy = operator.policy();
        let recent = VecDeque::new();
        let state = operator.snapshot(&policy, Now::both(self.world.now()), &recent);
        let page = PageKind::Overview
            .page(&state, &PageQuery::default(), &PassSummary::default())
            .expect("an overview");
        let has_problem = page.contains("verdict unhealthy");
        let must_have_problem = self.loss.as_mut().is_some_and(|loss| {
            loss.was_on_page |= has_problem;
            loss.was_on_page || loss.gauge.is_some()
        });
        assert_eq!(has_problem, must_have_problem, "{page}\n{}", self.script);
    }
}

#[test]
#[ignore = "needs optimisation"]
fn an_address_is_reported_exactly_while_its_user_does_not_own_it() {
    for seed in 0..SEEDS {
        let mut run = Run::new(seed);
        run.turn_over(8);

        run.finish_job();
        let (user, allocation, departure) = if seed % 4 == 0 {
            ("node a tunnels ipip=", ".1=-:ipip@a", "node a")
        } else {
            ("pod ns/db on a ips ", ".1=-:ns/db@a", "pod ns/db gone")
        };
        run.write_block(allocation);
        run.say(&format!("{user}{ADDRESS}"));
        run.tick();
        run.write_block("");
        run.loss = Some(Loss::default());
        run.turn_over(30);

        run.finish_job();
        run.loss = None;
        if run.random.bool() {
            run.write_block(allocation);
            run.tick();
        } else {
            run.say(departure);
            run.tick();
            run.turn_over(8);
        }
    }
}

#[test]
#[ignore = "needs optimisation"]
fn a_stale_status_does_not_shorten_the_wait_of_other_pods() {
    for seed in 0..SEEDS {
        let mut run = Run::new(seed);
        run.has_stale_status = true;
        run.say(&format!("pod ns/rebooted on a ips {ADDRESS}"));
        run.say("live pod ns/rebooted on a ips 10.0.0.2");
        run.turn_over(30);
    }
}

#[test]
fn a_conflict_outlasts_its_owner_only_while_the_pool_is_enabled() {
    for seed in 0..SEEDS {
        let mut run = Run::new(seed);
        run.say(&format!(
            "pool new 10.1.0.0/24\npod ns/db on a ips {ADDRESS}"
        ));
        run.loss = Some(Loss::default());
        run.turn_over(8);
        run.advance_job();
        run.finish_job();
        run.tick();
        assert!(
            run.highest_gauge() > Some(Gauge::Unallocated),
            "{}",
            run.script
        );

        // The alert about unallocated addresses ignores a disabled pool.
        run.say("pool p 10.0.0.0/24 disabled\nnotice\nwait 5s");
        assert!(
            run.highest_gauge() <= Some(Gauge::Unallocated),
            "{}",
            run.script
        );
    }
}

#[test]
fn an_allocation_during_a_later_read_does_not_end_the_report() {
    let mut run = Run::new(0);
    run.say(&format!("pod ns/db on a ips {ADDRESS}"));
    run.loss = Some(Loss::default());
    for _ in 0..DETECTION_SECONDS / TICK_SECONDS {
        run.tick();
    }
    run.say("wait 20s");
    let now = run.world.now();
    let mut survey = run.world.operator.due_suspects(now).expect("a read");

    // The read meets the allocation of a short-lived pod, and therefore drops the case.
    run.advance_job();
    let read = [survey.cases.remove(0).ip];
    run.world
        .operator
        .observe_suspects(&read, &survey, World::default().observer());
    run.check_page();
}
