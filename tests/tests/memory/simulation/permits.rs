//! A permit of the circuit breaker is never exceeded, whatever happens to its backlog.
//!
//! The oracle counts the addresses that have left the store, and knows nothing of the breaker.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use ipam::model::BlockKind;
use ipam_tests::script::World;

const NODES: usize = 3;
const PODS_PER_NODE: usize = 16;
const PODS: usize = NODES * PODS_PER_NODE;

/// A cluster in which pod `pN` of namespace `nsM` has the address 10.0.0.N on node `nM`.
struct Run {
    world: World,
    random: fastrand::Rng,
    /// All commands so far. As a text case, they reproduce a failure.
    script: String,
    running: Vec<usize>,
    leaked: BTreeSet<usize>,
}

fn pod_name(pod: usize) -> String {
    format!("ns{}/p{pod}", pod / PODS_PER_NODE)
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut run = Self {
            world: World::default(),
            random: fastrand::Rng::with_seed(seed),
            script: format!("# seed {seed}\n"),
            running: (0..PODS).collect(),
            leaked: BTreeSet::new(),
        };
        run.random.shuffle(&mut run.running);
        run.say("pool p 10.0.0.0/24 size 28\ngrace 1m\nbrake 0.4 8 24h");
        for node in 0..NODES {
            run.say(&format!("node n{node}"));
            let first = node * PODS_PER_NODE;
            let mut block = format!("block 10.0.0.{first}/28 n{node}");
            for pod in first..first + PODS_PER_NODE {
                let name = pod_name(pod);
                run.say(&format!("pod {name} on n{node} ips 10.0.0.{pod}"));
                let _ = write!(block, " .{}=h{pod}:{name}@n{node}", pod - first);
            }
            run.say(&block);
        }
        run.say("handles\nstep");
        run
    }

    fn say(&mut self, commands: &str) {
        let _ = writeln!(self.script, "{commands}");
        let done = self.world.say(commands);
        done.unwrap_or_else(|e| panic!("{e}\n{}", self.script));
    }

    /// Returns the pods whose addresses are allocated.
    fn allocated(&self) -> BTreeSet<usize> {
        let rows = self.world.store.rows::<BlockKind>();
        let entries = rows.iter().flat_map(|row| row.value.allocated());
        entries
            .filter_map(|(_, entry)| entry.handle.as_deref()?.strip_prefix('h')?.parse().ok())
            .collect()
    }

    /// Deletes pods without releasing their addresses. Two pods always survive.
    fn leak(&mut self, count: usize) {
        let first = self.running.len().saturating_sub(count).max(2);
        for pod in self.running.split_off(first) {
            self.leaked.insert(pod);
            self.say(&format!("pod {} gone", pod_name(pod)));
        }
    }

    /// Lets something happen that may keep leaks from being due, or that ends such a state.
    fn disturb(&mut self) {
        let node = self.random.usize(..NODES);
        let begins = self.random.bool();
        let pick = |begin: &str, end: &str| String::from(if begins { begin } else { end });
        let commands = match self.random.u8(..12) {
            0 => format!("node n{node} {}", pick("not-ready", "")),
            1 => (0..NODES)
                .map(|node| format!("node n{node} {}\n", pick("not-ready", "")))
                .collect(),
            2 => format!("opt-out node n{node} {}", pick("", "gone")),
            3 => format!("opt-out namespace ns{node} {}", pick("", "gone")),
            4 => format!("opt-out pool p {}", pick("", "gone")),
            5 => format!("trust pods {}", pick("no", "yes")),
            6 => self.change_leaked_pods(node, &pick("unsure", "gone")),
            7 => self.change_leaked_pods(node, &pick(&format!("on n{node}"), "gone")),
            8 => format!("paused {}", pick("yes", "no")),
            9 => pick("restart", "active no\nstep\nactive yes"),
            10 => format!("grace {}", pick("10m", "1m")),
            _ => return self.leak(2),
        };
        self.say(&commands);
    }

    fn change_leaked_pods(&self, node: usize, state: &str) -> String {
        self.leaked
            .iter()
            .filter(|pod| *pod / PODS_PER_NODE == node)
            .map(|pod| format!("pod {} {state}\n", pod_name(*pod)))
            .collect()
    }

    fn end_all_disturbances(&mut self) {
        for node in 0..NODES {
            self.say(&format!("node n{node}\nopt-out node n{node} gone"));
            self.say(&format!("opt-out namespace ns{node} gone"));
            self.say(&self.change_leaked_pods(node, "gone"));
        }
        self.say("opt-out pool p gone\ntrust pods yes\npaused no\ngrace 1m\nrate 100 100");
    }

    /// Gives a new permit. Returns the least number of addresses that must stay allocated.
    fn permit(&mut self, max: usize) -> usize {
        let count = self.random.usize(1..=max);
        let least = self.allocated().len().saturating_sub(count);
        // The end of each permit differs, so that none is taken for the one before.
        self.say(&format!("allow {count} {}s", 86_400 + self.script.len()));
        least
    }
}

#[test]
#[ignore = "needs optimisation"]
fn no_more_addresses_are_released_than_permitted_until_the_backlog_has_ended() {
    let mut checked = 0;
    for seed in 0..100 {
        let mut run = Run::new(seed);
        // These are too few for the breaker, but count in its window.
        let earlier = run.random.usize(..8);
        run.leak(earlier);
        run.say("step\nwait 2m");
        assert_eq!(run.allocated().len(), PODS - earlier, "{}", run.script);

        let mass = run.random.usize(20..28);
        run.leak(mass);
        let backlog = &run.leaked & &run.allocated();
        run.say("step\nwait 2m");
        assert_eq!(run.allocated().len(), PODS - earlier, "{}", run.script);

        if run.random.bool() {
            run.say("rate 1 2");
        }
        let mut least = run.permit(mass - 1);
        run.say("step");
        // The permitted releases may leave the window before the backlog has ended.
        if run.random.bool() {
            run.say("brake 0.4 8 2m");
        }
        for _ in 0..25 {
            if run.random.u8(..12) == 0 {
                least = run.permit(4);
            } else {
                run.disturb();
            }
            let pause = run.random.choice(["1s", "10s", "70s", "2m"]);
            run.say(&format!("step\nwait {}", pause.expect("not empty")));
            let allocated = run.allocated();
            assert!(
                allocated.len() >= least || backlog.len() <= PODS - earlier - least,
                "{} more than permitted:\n{}",
                least - allocated.len(),
                run.script
            );
            if allocated.is_disjoint(&backlog) {
                break;
            }
            checked += 1;
        }

        // A sufficient permit releases every leak, and ends the matter.
        run.end_all_disturbances();
        run.say("allow 100 10m\nstep\nwait 2m\nwait 2m\nwait 20m");
        let running = run.running.iter().copied().collect();
        assert_eq!(run.allocated(), running, "{}", run.script);
    }
    assert!(checked > 1500, "{checked}");
}
