//! What "Autoscalers, spot nodes and CI" in `docs/operations.md` says about the circuit breaker.
//!
//! The cluster has 60 pods, and Jobs that leak addresses at a steady rate. Every setting that a test
//! does not name has its default.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use chrono::TimeDelta;
use futures::executor::block_on;
use ipam::clock::SimClock;
use ipam::model::{BlockKind, Node, NodeKind};
use ipam::{AutoAssign, Ipam, Table, Use};
use ipam_accounting::Time;
use ipam_inspect::brake::proposed_permit;
use ipam_operator::state::brake::BrakeState;
use ipam_tests::repo;
use ipam_tests::script::World;

const PODS: usize = 60;
const GRACE_PERIOD: TimeDelta = TimeDelta::minutes(15);
/// An hour has 200 ticks.
const TICK_SECONDS: i64 = 18;

struct Cluster {
    world: World,
    leaks_per_tick: usize,
    /// The address of each running pod, by its name. A pod's name is also its handle.
    running: BTreeMap<String, IpAddr>,
    /// The start of each leak, by the name of its pod.
    leaked_at: BTreeMap<String, Time>,
}

impl Cluster {
    fn new(leaks_per_hour: usize) -> Self {
        let mut cluster = Self {
            world: World::default(),
            leaks_per_tick: leaks_per_hour / 200,
            running: BTreeMap::new(),
            leaked_at: BTreeMap::new(),
        };
        cluster.say("pool p 10.0.0.0/20\nnode a");
        let node = Node {
            labels: BTreeMap::new(),
        };
        let store = &cluster.world.store;
        block_on(Table::<NodeKind>::create(store, &"a".into(), node)).expect("created");
        for number in 0..PODS {
            let pod = format!("web-{number}");
            let ip = cluster.assign(&pod);
            cluster.say(&format!("pod ns/{pod} on a ips {ip}"));
            cluster.running.insert(pod, ip);
        }
        cluster
    }

    fn say(&mut self, commands: &str) {
        self.world.say(commands).expect("valid commands");
    }

    /// Replaces the keys under `brake`.
    fn configure(&mut self, keys: &str) {
        self.say(&format!("config-file brake: {{{keys}}}"));
    }

    fn assign(&self, pod: &str) -> IpAddr {
        let owner = [("namespace", "ns"), ("pod", pod), ("node", "a")];
        let request = AutoAssign::new("a", Use::Workload)
            .v4(1)
            .handle(pod)
            .attrs(owner.map(|(key, value)| (key.into(), value.into())).into());
        let ipam = Ipam::new(self.world.store.clone(), SimClock::new(self.world.now()));
        let assigned = block_on(ipam.auto_assign(&request)).expect("assigned");
        assigned.v4.expect("requested").ips[0].addr()
    }

    fn leak(&mut self, count: usize) {
        for _ in 0..count {
            let pod = format!("job-{}", self.leaked_at.len());
            self.assign(&pod);
            self.leaked_at.insert(pod, self.world.now());
        }
    }

    /// Lets the Jobs leak for this long. Returns whether the circuit breaker was ever engaged.
    fn run(&mut self, time: TimeDelta) -> bool {
        let mut was_engaged = false;
        for _ in 0..time.num_seconds() / TICK_SECONDS {
            self.leak(self.leaks_per_tick);
            self.say(&format!("step\nwait {TICK_SECONDS}s"));
            was_engaged |= self.is_engaged();
        }
        was_engaged
    }

    fn is_engaged(&self) -> bool {
        self.world.operator.ledger.brake.state() == BrakeState::Engaged
    }

    /// Returns the leaks that are still allocated after their grace period. Also checks that the
    /// running pods and all younger leaks have their addresses.
    fn backlog(&self) -> BTreeSet<String> {
        let mut allocated = BTreeMap::new();
        for row in self.world.store.rows::<BlockKind>() {
            for (ordinal, entry) in row.value.allocated() {
                let pod = entry.handle.as_deref().expect("a handle").to_owned();
                allocated.insert(pod, row.key.ip(ordinal).expect("in the block"));
            }
        }
        for (pod, ip) in &self.running {
            assert_eq!(allocated.remove(pod), Some(*ip), "{pod}");
        }
        for (pod, since) in &self.leaked_at {
            if self.world.now() - *since < GRACE_PERIOD {
                assert!(allocated.remove(pod).is_some(), "{pod} went too early");
            }
        }
        allocated.into_keys().collect()
    }

    /// Returns the `allow` key that `ipamctl status` suggests, with additional addresses.
    fn permit(&self, extra: u64) -> String {
        let due = self.world.operator.ledger.brake.counted.due;
        proposed_permit(due + extra, self.world.now())
    }
}

/// Returns the key that the section recommends, such as `window: 10m`.
fn recommended_window() -> String {
    let page = std::fs::read_to_string(repo("docs/operations.md")).expect("found");
    let (_, section) = page
        .split_once("## Autoscalers, spot nodes and CI")
        .expect("the section");
    let window = section.split('`').find(|span| span.starts_with("window: "));
    window.expect("a recommended window").to_owned()
}

/// Returns a cluster whose circuit breaker has been engaged for some time by 200 leaks an hour.
fn with_backlog() -> Cluster {
    let mut cluster = Cluster::new(200);
    cluster.run(TimeDelta::minutes(90));
    assert!(cluster.is_engaged());
    cluster
}

/// Returns a cluster that has had the recommended window for an hour.
fn with_recommended_window(leaks_per_hour: usize) -> Cluster {
    let mut cluster = Cluster::new(leaks_per_hour);
    cluster.configure(&recommended_window());
    assert!(!cluster.run(TimeDelta::hours(1)), "{leaks_per_hour}");
    cluster
}

#[test]
#[ignore = "needs optimisation"]
fn steady_leaks_keep_the_breaker_engaged_with_the_default_window() {
    let mut cluster = with_backlog();
    let held = cluster.backlog();
    cluster.run(TimeDelta::hours(2));
    assert!(cluster.is_engaged());
    assert_eq!(cluster.backlog().len(), held.len() + 400);

    // A permit helps only for a while.
    let held = cluster.backlog();
    cluster.configure(&cluster.permit(0));
    cluster.run(TimeDelta::hours(1));
    assert!(cluster.backlog().is_disjoint(&held));
    assert!(cluster.is_engaged());
}

#[test]
#[ignore = "needs optimisation"]
fn the_recommended_window_keeps_the_breaker_clear() {
    for leaks_per_hour in [200, 2000] {
        let mut cluster = with_recommended_window(leaks_per_hour);
        assert!(!cluster.run(TimeDelta::hours(3)), "{leaks_per_hour}");
        assert_eq!(cluster.leaked_at.len(), 4 * leaks_per_hour);
        assert_eq!(cluster.backlog(), BTreeSet::new(), "{leaks_per_hour}");
    }
}

#[test]
#[ignore = "needs optimisation"]
fn a_burst_still_engages_the_breaker_with_the_recommended_window() {
    let mut cluster = with_recommended_window(200);
    let burst_at = cluster.world.now();
    cluster.leak(150);
    cluster.run(TimeDelta::hours(1));
    assert!(cluster.is_engaged());
    let held_period = burst_at..=cluster.world.now() - GRACE_PERIOD;
    let held = cluster
        .leaked_at
        .iter()
        .filter(|(_, since)| held_period.contains(since))
        .map(|(pod, _)| pod.clone())
        .collect();
    assert_eq!(cluster.backlog(), held);
}

#[test]
#[ignore = "needs optimisation"]
fn the_sudden_end_of_many_leaks_needs_a_permit_with_the_recommended_window() {
    let mut cluster = with_recommended_window(1000);
    cluster.leaks_per_tick = 0;
    cluster.run(TimeDelta::hours(1));
    assert!(cluster.is_engaged());
    cluster.configure(&format!("{}, {}", recommended_window(), cluster.permit(0)));
    cluster.run(TimeDelta::minutes(3));
    assert_eq!(cluster.backlog(), BTreeSet::new());
}

#[test]
#[ignore = "needs optimisation"]
fn the_steps_clear_a_backlog_that_outgrows_the_suggested_permit() {
    // The reader needs some minutes to edit and apply the values file.
    let follow_steps = |extra: u64| {
        let mut cluster = with_backlog();
        let permit = cluster.permit(extra);
        cluster.run(TimeDelta::minutes(6));
        cluster.configure(&format!("{}, {permit}", recommended_window()));
        cluster.run(TimeDelta::minutes(3));
        cluster
    };
    assert!(follow_steps(0).is_engaged());

    let leaks_of_ten_minutes = 200 / 6;
    let mut cluster = follow_steps(leaks_of_ten_minutes);
    // The permit expires meanwhile.
    assert!(!cluster.run(TimeDelta::hours(2)));
    assert_eq!(cluster.backlog(), BTreeSet::new());
}
