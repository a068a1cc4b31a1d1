//! Compares the counts of a survey with what real assignments get.
//!
//! `ROOM_SEEDS=n` sets the number of random clusters.

mod rare;
mod shortcuts;

use std::collections::BTreeSet;

use fastrand::Rng;
use ipam_accounting::Inventory;
use ipam_accounting::inventory::{AffinityRow, RowState};
use ipnet::IpNet;

use super::*;
use crate::order::BlockOrder;
use crate::store::RowEvent;

const LATER: Time = Time::from_timestamp_nanos(1_000_000_000_000);

fn pool(cidr: IpNet, block_size: u8) -> Pool {
    Pool {
        cidr: Ok(cidr),
        block_size,
        node_selector: "all()".into(),
        namespace_selector: String::new(),
        allowed_uses: vec!["Workload".into()],
        manual: false,
        disabled: false,
        deleting: false,
        allocatable: Allocatable::Unstated,
    }
}

fn zone(name: &str) -> Labels {
    [("zone".to_owned(), name.to_owned())].into()
}

fn confirmed(owner: Owner, cidr: BlockCidr) -> Row<AffinityKind> {
    let state = AffinityState::Confirmed;
    let indexed = true;
    row((owner, cidr), Affinity { state, indexed })
}

/// A random cluster within 128 addresses.
#[derive(Debug)]
struct World {
    rng: Rng,
    family: Family,
    rows: AssignmentRows,
    config: Config,
    takes_over: bool,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let strict = rng.bool();
        let mut world = Self {
            family: if rng.bool() { Family::V4 } else { Family::V6 },
            rows: AssignmentRows::default(),
            config: Config {
                strict_affinity: strict,
                auto_allocate_blocks: !strict || rng.u8(..8) > 0,
                max_blocks_per_host: if strict { rng.u32(..6) } else { 0 },
                cooldown_seconds: 60 * rng.u32(..2),
                ..Config::default()
            },
            takes_over: rng.bool(),
            rng,
        };
        (0..world.rng.u8(1..4)).for_each(|n| world.add_pool(n));
        let entries = (0..world.rng.u8(..4)).map(|_| world.net(0..5).to_string());
        let reservation = Reservation {
            entries: entries.collect(),
        };
        world.rows.reservations.push(row("r".into(), reservation));
        world
    }

    /// Returns a CIDR with one of these numbers of host bits.
    fn net(&mut self, bits: std::ops::Range<u8>) -> IpNet {
        let at = self.rng.u8(..128);
        let prefix = self.family.bits() - self.rng.u8(bits);
        let text = match self.family {
            Family::V4 => format!("10.0.0.{at}/{prefix}"),
            Family::V6 => format!("fd00::{at:x}/{prefix}"),
        };
        text.parse::<IpNet>().expect("a CIDR").trunc()
    }

    fn add_pool(&mut self, n: u8) {
        let cidr = self.net(4..7);
        let rng = &mut self.rng;
        let size = self.family.bits() - [0, 1, 2, 3, 3, 3][rng.usize(..6)];
        let mut selector = || ["", "", "", "", "zone == 'a'", "zone == 'b'"][rng.usize(..6)].into();
        let mut value = Pool {
            node_selector: selector(),
            namespace_selector: selector(),
            ..pool(cidr, size)
        };
        (value.manual, value.disabled) = (rng.u8(..10) == 0, rng.u8(..10) == 0);
        let crowding = rng.u8(..12);
        self.rows.pools.push(row(format!("p{n}"), value));
        // A pool may have had another block size.
        let size = size - u8::from(self.rng.u8(..10) == 0);
        for cidr in BlockOrder::ascending(cidr, size) {
            let is_known = self.rows.affinities.iter().any(|a| a.key.1 == cidr);
            let mut blocks = self.rows.blocks.iter().map(|b| b.key.net());
            let overlaps = blocks.any(|b| ipam_accounting::set::overlap(b, cidr.net()));
            if !is_known && !overlaps && self.rng.u8(..8) < crowding {
                self.add_block(cidr);
            }
        }
    }

    fn add_block(&mut self, cidr: BlockCidr) {
        let rng = &mut self.rng;
        let owner = NODES.get(rng.usize(..4)).map(|n| Owner::Host((*n).into()));
        if let Some(owner) = owner.clone().filter(|_| rng.u8(..8) > 0) {
            self.rows.affinities.push(confirmed(owner, cidr));
        }
        match rng.u8(..24) {
            // An interrupted claim.
            0 => return,
            // A claim that another node has won.
            1 if owner != Some(Owner::Host("a".into())) => {
                let stale = confirmed(Owner::Host("a".into()), cidr);
                self.rows.affinities.push(stale);
            }
            _ => {}
        }
        let reserve = pod_request("w", rng.u8(..6) == 0).reserve.v4.clone();
        let block = Block::new(cidr, reserve.as_ref(), 1).or_else(|_| Block::new(cidr, None, 1));
        let mut block = block.expect("fits");
        block.affinity = owner.as_ref().map(ToString::to_string);
        block.claim_time = Some(LATER - TimeDelta::seconds(rng.i64(..).rem_euclid(300)));
        let used = [0, 0, 2, 4, 4][rng.usize(..5)];
        let cooling = rng.u8(..3);
        for ordinal in block.unallocated.clone() {
            let released_at = match rng.u8(..4) {
                n if n < used => None,
                _ if rng.u8(..4) < cooling => Some(LATER - TimeDelta::seconds(rng.i64(0..200))),
                _ => continue,
            };
            block.unallocated.retain(|free| *free != ordinal);
            block.allocations[ordinal as usize] = Some(block.attributes.len() as u32);
            block.attributes.push(Attribute {
                released_at,
                ..Attribute::default()
            });
        }
        self.rows.blocks.push(row(cidr, block));
    }

    fn request(&mut self, node: &str) -> AutoAssign {
        let rng = &mut self.rng;
        let windows = rng.u8(..if self.config.strict_affinity { 3 } else { 30 }) == 0;
        let pools = self.rows.pools.iter().rev().filter(|_| rng.u8(..8) == 0);
        let named: Vec<IpNet> = pools.filter_map(|p| p.value.cidr.clone().ok()).collect();
        let request = pod_request(node, windows).pools(self.family, &named);
        self.for_one(request)
            .namespace(zone(NODES[self.rng.usize(..2)]))
    }

    fn for_one(&self, request: AutoAssign) -> AutoAssign {
        let is_v6 = self.family == Family::V6;
        request.v4((!is_v6).into()).v6(is_v6.into())
    }

    fn capacity(&self) -> Capacity {
        let capacity = Capacity::new(self.rows.clone(), Vec::new());
        (capacity.with_config(self.config.clone())).with_take_over(self.takes_over)
    }

    /// Returns the survey that a watcher would make.
    fn watched(&self) -> Survey {
        let mut cache = RoomCache::default();
        let mut cluster = Inventory::new();
        for block in &self.rows.blocks {
            cache.apply_block(&RowEvent::Put(block.clone()));
        }
        cache.apply_reservation(&RowEvent::Put(self.rows.reservations[0].clone()));
        for (owner, cidr) in self.rows.affinities.iter().map(|a| &a.key) {
            let state = RowState::Confirmed;
            let revision = "1".into();
            let (Owner::Host(node) | Owner::Virtual(node)) = owner;
            cluster.put_row(node, cidr.net(), AffinityRow { state, revision });
        }
        let pools = self.rows.pools.clone();
        let config = self.config.clone();
        cache.survey(&cluster, pools, config, self.takes_over, LATER)
    }
}

fn assign(ipam: &Ipam<MemStore, TrialClock>, request: &AutoAssign) -> Option<IpNet> {
    let assigned = block_on(ipam.auto_assign(request)).ok()?;
    assigned.v4.or(assigned.v6)?.ips.pop()
}

fn blocks_of(ipam: &Ipam<MemStore, TrialClock>, node: &str) -> BTreeSet<IpNet> {
    let blocks = ipam.store().rows::<BlockKind>().into_iter();
    let own = blocks.filter(|b| b.value.affinity == Some(format!("host:{node}")));
    own.map(|b| b.key.net()).collect()
}

fn node(name: &str) -> Row<NodeKind> {
    row(name.to_owned(), Node { labels: zone(name) })
}

/// Returns the number of random clusters.
fn seeds() -> u64 {
    let wanted = std::env::var("ROOM_SEEDS").ok();
    wanted.map_or(500, |n| n.parse().expect("a number"))
}

#[test]
#[ignore = "needs optimisation"]
fn the_room_of_a_node_is_what_it_gets_before_the_first_failure() {
    let mut limits = BTreeSet::new();
    for seed in 0..seeds() {
        let mut world = World::new(seed);
        let capacity = world.capacity();
        let mut watched = world.watched();
        let mut survey = capacity.survey(LATER);
        // The second node gets the results that the first has left behind.
        for name in ["b", "a"] {
            let request = world.request(name);
            let room = survey.node(&request, world.family, zone(name));
            let ipam = capacity.trial(vec![node(name)], LATER);
            let before = blocks_of(&ipam, name);
            let got: Vec<IpNet> = std::iter::from_fn(|| assign(&ipam, &request)).collect();
            let new: BTreeSet<IpNet> = &blocks_of(&ipam, name) - &before;
            let within = |blocks: &BTreeSet<IpNet>| {
                got.iter().filter(|ip| blocks.contains(&ip.trunc())).count() as u128
            };
            assert_eq!(
                (room.total(), room.own, room.claimable, room.new_blocks),
                (
                    got.len() as u128,
                    within(&before),
                    within(&new),
                    new.len() as u128
                ),
                "seed {seed}, node {name}: {room:?}\n{request:?}\n{world:?}"
            );
            assert_eq!(
                watched.node(&request, world.family, zone(name)),
                room,
                "seed {seed}"
            );
            limits.insert(room.limit);
        }
    }
    assert_eq!(limits.len(), 9, "all but an undecodable object: {limits:?}");
}

#[test]
fn a_pool_has_a_block_for_as_many_nodes_as_it_says() {
    for seed in 0..seeds() / 4 {
        let world = World::new(seed);
        let capacity = world.capacity();
        let mut named = BTreeSet::new();
        // A request names a pool by its CIDR, and gets the first that has it.
        let pools = capacity.survey(LATER).pools().into_iter();
        for room in pools.filter(|room| named.insert(room.cidr)) {
            let names: Vec<String> = (0..=room.nodes()).map(|n| format!("new-{n}")).collect();
            let ipam = capacity.trial(names.iter().map(|name| node(name)).collect(), LATER);
            let served = names.iter().filter(|name| {
                let request = pod_request(name, false).pools(world.family, &[room.cidr]);
                assign(&ipam, &world.for_one(request));
                !blocks_of(&ipam, name).is_empty()
            });
            assert_eq!(
                served.count() as u128,
                room.nodes(),
                "seed {seed}: {room:?}\n{world:?}"
            );
        }
    }
}

/// Returns the limit and the room of node `a` in the pool of [`rows`], after a change.
fn limit(
    used: [Option<u32>; 4],
    change: impl Fn(&mut AssignmentRows, &mut Config),
) -> (Limit, u128) {
    let places: Vec<Place> = (0..4)
        .map(|n| (n.min(1), used[n], used[n].is_some()))
        .collect();
    let mut rows = rows(false, &places, None);
    let mut config = Config::default();
    change(&mut rows, &mut config);
    let mut survey = Capacity::new(rows, Vec::new())
        .with_config(config)
        .survey(NOW);
    let room = survey.node(&pod_request("a", false), Family::V4, zone("a"));
    (room.limit, room.total())
}

#[test]
fn the_limit_names_what_would_give_more_room() {
    let full = Some(8);
    let half = Some(4);
    assert_eq!(
        limit([half, full, full, None], |_, _| {}),
        (Limit::PoolFull, 12)
    );
    assert_eq!(
        limit([full, half, full, full], |_, _| {}),
        (Limit::NoFreeBlock, 4)
    );
    let strict = |most| {
        move |_: &mut AssignmentRows, config: &mut Config| {
            (config.strict_affinity, config.max_blocks_per_host) = (true, most);
        }
    };
    assert_eq!(
        limit([full, half, full, full], strict(0)),
        (Limit::StrictAffinity, 0)
    );
    assert_eq!(
        limit([half, half, None, None], strict(2)),
        (Limit::BlockLimit, 12)
    );
    // A higher limit would give nothing.
    assert_eq!(
        limit([full, full, full, full], strict(1)),
        (Limit::PoolFull, 0)
    );
    let manual = |_: &mut AssignmentRows, config: &mut Config| {
        (config.strict_affinity, config.auto_allocate_blocks) = (true, false);
    };
    assert_eq!(
        limit([half, None, None, None], manual),
        (Limit::NoNewBlocks, 4)
    );
    for (entry, want) in [
        ("10.0.0.16/28", (Limit::Reservation, 0)),
        ("10.0.0.16/32", (Limit::PoolFull, 15)),
        // Allocated addresses do not become free without their reservation.
        ("10.0.0.0/28", (Limit::PoolFull, 16)),
    ] {
        let reserve = |rows: &mut AssignmentRows, _: &mut Config| {
            rows.reservations[0].value.entries = vec![entry.into()];
        };
        assert_eq!(limit([full, full, None, None], reserve), want, "{entry}");
    }
    for (manual, want) in [(false, Limit::Selector), (true, Limit::PoolFull)] {
        let add = |rows: &mut AssignmentRows, _: &mut Config| {
            let mut other = pool("10.1.0.0/24".parse().expect("a CIDR"), 26);
            (other.node_selector, other.manual) = ("zone == 'b'".into(), manual);
            rows.pools.push(row("other".into(), other));
        };
        assert_eq!(limit([full; 4], add), (want, 0));
    }
}

#[test]
fn huge_pools_are_counted_once_for_all_nodes() {
    let mut rows = AssignmentRows::default();
    for (name, cidr) in [("a", "::/1"), ("b", "8000::/1")] {
        let mut value = pool(cidr.parse().expect("a CIDR"), 122);
        value.node_selector = format!("zone == '{name}'");
        rows.pools.push(row(name.into(), value));
    }
    let entries = vec![
        "::/2".into(),
        "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff".into(),
    ];
    rows.reservations
        .push(row("r".into(), Reservation { entries }));
    let config = Config {
        strict_affinity: true,
        max_blocks_per_host: u32::MAX,
        ..Config::default()
    };
    let mut survey = Capacity::new(rows, Vec::new())
        .with_config(config)
        .survey(NOW);
    for n in 0..1000 {
        let name = format!("node-{n}");
        let mut labels = zone(NODES[n % 2]);
        labels.insert("kubernetes.io/hostname".into(), name.clone());
        let room = survey.node(&pod_request(&name, false), Family::V6, labels);
        assert_eq!(
            (room.total(), room.limit),
            (64 * u128::from(u32::MAX), Limit::BlockLimit)
        );
    }
    assert_eq!(survey.shared.work(), (2, 2));
    let pools = Vec::from_iter(survey.pools().iter().map(|pool| (pool.nodes(), pool.free)));
    assert_eq!(pools, [(1 << 120, 1 << 126), (1 << 121, (1 << 127) - 1)]);
}
