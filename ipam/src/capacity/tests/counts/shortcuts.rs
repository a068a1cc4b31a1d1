//! What is remembered or left out for speed changes no result.

use super::*;

/// Returns the addresses that a node gets in a simulation, and why it gets no more.
fn place(
    simulation: &mut Simulation,
    request: &AutoAssign,
    family: Family,
    count: usize,
) -> Placed {
    block_on(simulation.assign(request, family, &zone(&request.host), count))
}

/// The pods of two nodes take turns, and some give their addresses back.
#[test]
fn a_simulation_that_continues_assigns_what_a_new_one_does() {
    for seed in 0..seeds() / 4 {
        let mut world = World::new(seed);
        let family = world.family;
        let requests = ["a", "a", "b"].map(|name| world.request(name));
        let mut continued = world.capacity().simulation(LATER);
        let mut objects = world.capacity();
        let mut assigned = Vec::new();
        for step in 0..40 {
            let request = &requests[[0, 0, 0, 1, 2, 2][world.rng.usize(..6)]];
            objects.forget_rooms();
            let mut new = objects.simulation(LATER);
            let placed = place(&mut new, request, family, 1);
            assert_eq!(
                place(&mut continued, request, family, 1),
                placed,
                "seed {seed}, step {step}"
            );
            assigned.extend(placed.ips);
            if !assigned.is_empty() && world.rng.u8(..5) == 0 {
                let freed = [assigned.swap_remove(world.rng.usize(..assigned.len()))];
                new.free(&freed);
                continued.free(&freed);
            }
            objects = new.finish();
        }
    }
}

#[test]
fn a_room_is_not_remembered_beyond_a_change() {
    let request = pod_request("a", false);
    let shortage = |capacity: &mut Capacity| {
        let room = capacity.room(&request, Family::V4, zone("a"), 1, NOW);
        room.shortage
    };
    let net = |text: &str| text.parse::<IpNet>().expect("a CIDR");
    let full = Some(Shortage::Exhausted);
    let mut capacity = Capacity::new(rows(false, &[(1, Some(8), true); 4], None), Vec::new());
    assert_eq!(shortage(&mut capacity), full);
    capacity.free([net("10.0.0.0/32").addr()], NOW);
    assert_eq!(shortage(&mut capacity), None);
    capacity = capacity.with_config(Config {
        strict_affinity: true,
        ..Config::default()
    });
    assert_eq!(shortage(&mut capacity), Some(Shortage::StrictAffinity));
    capacity.reserve(&[net("10.0.0.0/29")]);
    assert_eq!(shortage(&mut capacity), full);
    capacity.remove_blocks(|block| block.cidr.net() == net("10.0.0.8/29"));
    assert_eq!(shortage(&mut capacity), None);
    capacity.put_pool("p", pool(net("10.0.0.16/28"), 29));
    assert_eq!(shortage(&mut capacity), full);
}

/// Pools overlap each other, the planned pool and the blocks of others.
#[test]
fn requests_get_as_much_in_an_excerpt_as_in_a_complete_copy() {
    let mut smaller = 0;
    for seed in 0..seeds() {
        let mut world = World::new(seed);
        let family = world.family;
        for row in &mut world.rows.pools {
            match world.rng.u8(..16) {
                0 => row.value.deleting = true,
                1 => row.value.node_selector = "(".into(),
                2..6 => row.value.allocatable = Allocatable::True,
                _ => {}
            }
        }
        let requests = ["a", "b"].map(|name| (world.request(name), family, zone(name)));
        let planned = (seed % 2 == 0).then_some(world.net(3..5));
        let complete = world.capacity();
        let excerpt = complete.excerpt(&requests, planned.as_slice());
        smaller += u64::from(excerpt.block_values().count() < complete.block_values().count());
        let [got, want] = [excerpt, complete].map(|mut capacity| {
            if let Some(cidr) = planned {
                let mut pool = pool(cidr, family.bits() - 2);
                pool.allocatable = Allocatable::True;
                capacity.put_pool("planned", pool);
            }
            let mut simulation = capacity.simulation(LATER);
            let count = |request| place(&mut simulation, request, family, 24).ips.len();
            [&requests[0].0, &requests[1].0].map(count)
        });
        assert_eq!(got, want, "seed {seed}: {requests:?}\n{world:?}");
    }
    assert!(smaller > seeds() / 10, "{smaller}");
}

/// There are so many selectors and blocks that their results are kept.
#[test]
fn each_namespace_has_the_room_of_the_pool_that_selects_it() {
    let mut rows = AssignmentRows::default();
    for n in 0..12 {
        let cidr: BlockCidr = format!("10.0.{n}.0/29").parse().expect("a block");
        let mut pool = pool(cidr.net(), 29);
        pool.namespace_selector = format!("zone == '{n}'");
        rows.pools.push(row(format!("p{n}"), pool));
        rows.affinities
            .push(confirmed(Owner::Host("a".into()), cidr));
    }
    let mut survey = Capacity::new(rows, Vec::new()).survey(NOW);
    for n in (0..12).chain(0..12) {
        let request = pod_request("a", false).namespace(zone(&n.to_string()));
        let room = survey.node(&request, Family::V4, Labels::new());
        assert_eq!((room.total(), room.pools), (8, vec![format!("p{n}")]));
    }
    for name in NODES {
        let room = survey.node(&pod_request(name, false), Family::V4, Labels::new());
        let refusal = crate::pools::PoolError::NoneForNode(name.into());
        assert_eq!(room.refusal, Some(refusal.into()));
    }
}
