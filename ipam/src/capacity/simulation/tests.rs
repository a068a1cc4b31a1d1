use futures::executor::block_on;
use proptest::prelude::*;

use super::super::{AssignmentRows, pod_request};
use super::*;
use crate::TimeDelta;
use crate::mem::Verb;
use crate::model::{Allocatable, Config};

const NOW: Time = Time::UNIX_EPOCH;

fn pool(cidr: &str, block_size: u8, node_selector: &str) -> Pool {
    Pool {
        cidr: Ok(cidr.parse().expect("a CIDR")),
        block_size,
        node_selector: node_selector.into(),
        namespace_selector: String::new(),
        allowed_uses: vec!["Workload".into()],
        manual: false,
        disabled: false,
        deleting: false,
        allocatable: Allocatable::Unstated,
    }
}

fn empty() -> Capacity {
    Capacity::new(AssignmentRows::default(), Vec::new())
}

fn node(n: usize) -> (String, Labels) {
    let labels = [("odd".to_owned(), (n % 2).to_string())];
    (format!("node-{n}"), labels.into())
}

fn assign(simulation: &mut Simulation, n: usize, family: Family, count: usize) -> Placed {
    let (name, labels) = node(n);
    block_on(simulation.assign(&pod_request(&name, false), family, &labels, count))
}

proptest! {
    /// The blocks begin partly used and partly empty, and a selector changes, so that nodes also
    /// borrow, take over and give up blocks.
    #[test]
    fn a_simulation_assigns_what_single_assignments_do(
        before in prop::collection::vec((0..6usize, 0..12usize, any::<bool>()), 0..6),
        requests in prop::collection::vec((0..6usize, 1..24usize), 1..10),
        (v6, strict_affinity, takes_over, deselects) in any::<(bool, bool, bool, bool)>(),
        (limit, reserved) in (0..4u32, prop::option::of(0..16u32)),
    ) {
        let family = if v6 { Family::V6 } else { Family::V4 };
        let net = |n: u32, bits: u8| if v6 { format!("fd00::{n:x}/{}", 128 - bits) } else { format!("10.0.0.{n}/{}", 32 - bits) };
        let mut capacity = empty();
        capacity.put_pool("a", pool(&net(0, 5), family.bits() - 3, "all()"));
        capacity.put_pool("b", pool(&net(32, 5), family.bits() - 2, "all()"));
        let mut past = capacity.simulation(NOW);
        let mut freed = Vec::new();
        for (n, count, ends) in before {
            freed.extend(assign(&mut past, n, family, count).ips.into_iter().filter(|_| ends));
        }
        let max_blocks_per_host = if strict_affinity { limit } else { 0 };
        let config = Config { strict_affinity, max_blocks_per_host, ..Config::default() };
        let mut capacity = past.finish().with_config(config).with_take_over(takes_over);
        capacity.free(freed, NOW);
        capacity.reserve(&Vec::from_iter(reserved.and_then(|n| net(n * 4, 2).parse().ok())));
        if deselects {
            capacity.put_pool("a", pool(&net(0, 5), family.bits() - 3, "odd == '1'"));
        }

        let later = NOW + TimeDelta::hours(1);
        let nodes = (0..6).map(node).map(|(name, labels)| row(name, Node { labels }));
        let real = capacity.trial(nodes.collect(), later);
        let mut simulation = capacity.simulation(later);
        for (n, count) in requests {
            let one = pod_request(&node(n).0, false).v4(usize::from(!v6)).v6(usize::from(v6));
            let next = || {
                let got = block_on(real.auto_assign(&one)).ok()?;
                Some(got.v4.or(got.v6)?.ips.first()?.addr())
            };
            let mut want: Vec<IpAddr> = std::iter::from_fn(next).take(count).collect();
            let mut placed = assign(&mut simulation, n, family, count);
            want.sort();
            placed.ips.sort();
            prop_assert_eq!(placed.shortage.is_some(), want.len() < count);
            prop_assert_eq!(placed.ips, want);
        }
    }
}

#[test]
fn a_node_that_gets_no_address_still_gives_up_its_deselected_block() {
    let mut capacity = empty();
    capacity.put_pool("a", pool("10.0.0.0/29", 29, "all()"));
    capacity.put_pool("b", pool("10.0.0.8/29", 29, "odd == '0'"));
    let mut past = capacity.simulation(NOW);
    let ended = assign(&mut past, 0, Family::V4, 1).ips;
    assert_eq!(assign(&mut past, 2, Family::V4, 8).shortage, None);
    let config = Config {
        strict_affinity: true,
        ..Config::default()
    };
    let mut capacity = past.finish().with_config(config).with_take_over(false);
    capacity.free(ended, NOW);
    capacity.put_pool("a", pool("10.0.0.0/29", 29, "odd == '1'"));

    let mut simulation = capacity.simulation(NOW + TimeDelta::hours(1));
    assert!(assign(&mut simulation, 0, Family::V4, 1).shortage.is_some());
    assert_eq!(assign(&mut simulation, 1, Family::V4, 8).ips.len(), 8);
}

/// A list costs as much as the cluster is large, so one for each node would be quadratic.
#[test]
fn a_simulation_lists_nothing_however_many_blocks_a_node_needs() {
    let config = Config {
        strict_affinity: true,
        max_blocks_per_host: 100,
        ..Config::default()
    };
    let mut capacity = empty().with_config(config);
    capacity.put_pool("p", pool("10.0.0.0/20", 31, "all()"));
    let mut simulation = capacity.simulation(NOW);
    for n in 0..4 {
        assert_eq!(assign(&mut simulation, n, Family::V4, 110).ips.len(), 110);
    }
    let requests = simulation.ipam.store().requests();
    assert!(requests.keys().all(|(verb, _)| *verb != Verb::List));
    assert_eq!(simulation.finish().block_values().count(), 4 * 55);
}

#[test]
fn removed_blocks_can_be_claimed_again() {
    let mut capacity = empty();
    capacity.put_pool("p", pool("10.0.0.0/28", 29, "all()"));
    let mut simulation = capacity.simulation(NOW);
    let placed = assign(&mut simulation, 0, Family::V4, 17);
    assert_eq!(placed.shortage, Some(Shortage::Exhausted));
    let mut capacity = simulation.finish();
    capacity.remove_blocks(|block| block.cidr.net().contains(&placed.ips[0]));
    let tracker = capacity.tracker();
    let (_, id, _) = tracker.pools().next().expect("a pool");
    assert_eq!(tracker.pool_counts(id).available, 8);
    let placed = assign(&mut capacity.simulation(NOW), 1, Family::V4, 9);
    assert_eq!(placed.ips.len(), 8);
}
