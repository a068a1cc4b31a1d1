//! Builds a working cluster from a seed, and breaks it.

use std::net::IpAddr;

use fastrand::Rng;
use futures::executor::block_on;
use ipam::block::Block;
use ipam::ids::BlockCidr;
use ipam::model::{AffinityKind, BlockKind, HandleKind, NodeKind, PoolKind, ReservationKind};
use ipam::{Config, Family};
use ipnet::IpNet;
use serde_json::json;

use super::complications::{crash_pods, overlap_pools};
use super::effects::patch_pool;
use super::mixing::{add_second_pool, leave_affinity, restrict_pool};
use super::record::{Controller, Record, Service, range};
use super::world::{BLOCK_BITS, GROUP, World};

/// The faults, in the order in which they happen to a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// The pool and the network of the nodes overlap.
    PoolOverNodes,
    /// The pool and the Service CIDR overlap.
    PoolOverServices,
    /// A disabled pool exempts the network of the nodes from NAT.
    NatExemption,
    /// A node has used up all blocks that it can get, and may not borrow.
    StrictAffinity,
    /// A node has filled as many blocks as it may have.
    BlockLimit,
    /// Deleted nodes have left empty blocks, and no other block is unclaimed.
    DeletedNodes,
    Leaks,
    FullPool,
    /// A part of the pool, or all of it, is reserved.
    Reservation,
    /// A second pool lies around the first, and one of them is disabled.
    NestedPool,
    /// The pool is created again with larger blocks than those that it has.
    OtherBlockSize,
    /// Beside the usual pool, there is one that selects no node.
    PoolWithSelector,
    DisabledPool,
    DeletedPool,
    /// The pool is deleted, and another one takes its place.
    ReplacedPool,
    /// One block or all blocks are lost, perhaps with their affinities and handles.
    LostBlocks,
    /// The datastore is locked, once further pods have started.
    Locked,
}

impl Fault {
    pub const ALL: [Self; 17] = [
        Self::PoolOverNodes,
        Self::PoolOverServices,
        Self::NatExemption,
        Self::StrictAffinity,
        Self::BlockLimit,
        Self::DeletedNodes,
        Self::Leaks,
        Self::FullPool,
        Self::Reservation,
        Self::NestedPool,
        Self::OtherBlockSize,
        Self::PoolWithSelector,
        Self::DisabledPool,
        Self::DeletedPool,
        Self::ReplacedPool,
        Self::LostBlocks,
        Self::Locked,
    ];
    /// So many consecutive seeds have each pair of faults twice.
    pub const PAIRS: u64 = (Self::ALL.len() * Self::ALL.len()) as u64;

    /// The faults that change which pools give addresses, or that take routes.
    const OF_POOLS: [Self; 7] = [
        Self::OtherBlockSize,
        Self::NestedPool,
        Self::DisabledPool,
        Self::DeletedPool,
        Self::ReplacedPool,
        Self::LostBlocks,
        Self::FullPool,
    ];

    /// Returns whether an earlier seed has the same pair of faults.
    pub fn repeats_pair(seed: u64) -> bool {
        let count = Self::ALL.len() as u64;
        let pair = seed % Self::PAIRS;
        pair / count > pair % count
    }
}

/// So many seeds with mixed pools follow those of all pairs of faults.
pub const MIXED: u64 = 96;

/// Returns whether the cluster of a seed has pools that differ, and stale affinities.
pub fn is_mixed(seed: u64) -> bool {
    seed % (Fault::PAIRS + MIXED) >= Fault::PAIRS
}

/// A fault, and the family that it hits if it concerns only one.
pub type Hit = (Fault, Family);

/// The numbered parts of the network.
const PODS: u8 = 48;
const TEAM: u8 = 60;
const NEXT: u8 = 70;
const SERVICES: u8 = 96;
const NODES: u8 = 200;

struct Builder {
    random: Rng,
    world: World,
    /// The range of the first pool of each family.
    pools: Vec<IpNet>,
}

/// Returns a broken cluster in which nothing changes any more by itself, and its faults.
pub fn broken_cluster(seed: u64) -> (World, Vec<Hit>) {
    if is_mixed(seed) {
        return mixed_cluster(seed);
    }
    let mut random = Rng::with_seed(seed);
    let families = choose_families(&mut random);
    let hits = choose_faults(seed, &mut random, &families);
    let mut builder = Builder::new(random, families);
    builder.install(&hits);
    if seed.is_multiple_of(8) {
        let node = builder.any_node();
        builder
            .world
            .add_pod_of(Some(Controller::Machine("vm".into())), &node);
        builder.world.settle();
    }
    // With a generator of their own, complications leave the faults of a seed as they are.
    let mut complications = Rng::with_seed(!seed);
    if complications.u8(..8) == 0 {
        overlap_pools(&builder.world, &mut complications);
    }
    for (fault, family) in &hits {
        builder.inflict(*fault, *family);
    }
    // A monitor must notice a fault before the next pod meets it.
    if builder.random.u8(..4) > 0 {
        builder.grow();
    }
    builder.world.settle();
    builder.world.record.is_locked = hits.iter().any(|hit| hit.0 == Fault::Locked);
    if builder.world.record.is_locked && complications.u8(..4) > 0 {
        let node = builder.any_node();
        builder.world.add_pod(&node);
        builder.world.settle();
    }
    if complications.bool() {
        crash_pods(&mut builder.world, &mut complications);
    }
    builder.world.record.has_events = complications.bool();
    (builder.world, hits)
}

/// Returns a cluster with mixed pools and up to two faults, most of which concern the pools.
fn mixed_cluster(seed: u64) -> (World, Vec<Hit>) {
    let mut random = Rng::with_seed(seed);
    let mut faults = Vec::new();
    faults.extend(Fault::OF_POOLS.get((seed % 9) as usize));
    if random.u8(..4) == 0 {
        faults.extend(random.choice(Fault::ALL));
    }
    faults.sort();
    faults.dedup();
    let hits: Vec<Hit> = faults.iter().map(|fault| (*fault, Family::V4)).collect();
    let mut builder = Builder::new(random, vec![Family::V4]);
    builder.world.record.has_overlay = builder.random.u8(..3) > 0;
    builder.world.record.is_mixed = true;
    builder.install(&hits);
    add_second_pool(&mut builder.world, &mut builder.random);
    if builder.random.u8(..4) == 0 {
        overlap_pools(&builder.world, &mut builder.random);
    }
    for fault in &faults {
        builder.inflict(*fault, Family::V4);
    }
    restrict_pool(&builder.world, &pool_name(Family::V4), &mut builder.random);
    builder.grow();
    builder.world.settle();
    if builder.random.bool() {
        leave_affinity(&builder.world, &mut builder.random);
    }
    builder.world.record.is_locked = faults.contains(&Fault::Locked);
    (builder.world, hits)
}

/// Returns a cluster that was migrated from flannel, and has just lost all its allocations. Its
/// objects look like those of host-local.
pub fn emptied_cluster(seed: u64) -> World {
    let mut random = Rng::with_seed(seed);
    let families = choose_families(&mut random);
    let mut builder = Builder::new(random, families);
    builder.install(&[]);
    builder.make_blocks_pod_cidrs();
    for block in builder.world.store.rows::<BlockKind>() {
        builder.world.store.take::<BlockKind>(&block.key);
        builder.lose_index_of(block.key, &block.value);
    }
    builder.world
}

/// Returns a cluster without a fault, in which some pods have been replaced.
pub fn sound_cluster(seed: u64) -> World {
    let mut random = Rng::with_seed(seed);
    let families = choose_families(&mut random);
    let mut builder = Builder::new(random, families);
    builder.install(&[]);
    for pod in builder.world.record.pods.clone() {
        if builder.random.bool() {
            builder.world.replace_pod(&pod.name);
        }
    }
    builder.grow();
    builder.world.settle();
    crash_pods(&mut builder.world, &mut builder.random);
    builder.world.record.has_events = builder.random.bool();
    builder.world
}

fn choose_families(random: &mut Rng) -> Vec<Family> {
    match random.u8(..8) {
        0..3 => vec![Family::V4],
        3 => vec![Family::V6],
        _ => vec![Family::V4, Family::V6],
    }
}

/// The seed counts through all pairs, because advice mostly goes wrong where two faults meet.
fn choose_faults(seed: u64, random: &mut Rng, families: &[Family]) -> Vec<Hit> {
    let count = Fault::ALL.len();
    let pair = (seed % Fault::PAIRS) as usize;
    let mut faults = vec![Fault::ALL[pair / count], Fault::ALL[pair % count]];
    if random.bool() {
        faults.extend(random.choice(Fault::ALL));
    }
    faults.sort();
    faults.dedup();
    let usual = *random.choice(families).expect("a family");
    let hit = |fault| match random.u8(..4) {
        0 => (fault, *random.choice(families).expect("a family")),
        _ => (fault, usual),
    };
    faults.into_iter().map(hit).collect()
}

fn pool_name(family: Family) -> String {
    format!("pods-v{}", family.number())
}

pub fn parts(net: IpNet, host_bits: u8) -> Vec<IpNet> {
    let parts = net.subnets(net.max_prefix_len() - host_bits);
    parts.expect("smaller").collect()
}

impl Builder {
    fn new(mut random: Rng, families: Vec<Family>) -> Self {
        let record = Record {
            has_overlay: families.contains(&Family::V4) && random.bool(),
            families,
            ..Record::default()
        };
        Self {
            world: World::new(record, random.bool()),
            random,
            pools: Vec::new(),
        }
    }

    fn pool(&self, family: Family) -> IpNet {
        let mut pools = self.pools.iter().copied();
        pools.find(|p| Family::of(*p) == family).expect("a pool")
    }

    /// Creates the pools, the Services, and nodes with a few pods.
    fn install(&mut self, hits: &[Hit]) {
        let usual_bits = self.random.u8(5..=6);
        for family in self.world.record.families.clone() {
            let bits = match self.random.u8(..4) {
                0 => self.random.u8(5..=6),
                _ => usual_bits,
            };
            let pool = range(family, PODS, bits);
            self.world.add_pool(&pool_name(family), pool, false);
            self.pools.push(pool);
            let mut of_nodes = range(family, NODES, 6);
            let mut of_services = range(family, SERVICES, 6);
            let parts = parts(pool, BLOCK_BITS);
            if hits.contains(&(Fault::PoolOverNodes, family)) {
                of_nodes = self.around_or(pool, parts[parts.len() - 1]);
            }
            if hits.contains(&(Fault::PoolOverServices, family)) {
                of_services = self.around_or(pool, parts[1]);
            }
            self.world.record.node_networks.push(of_nodes);
            self.world.record.service_networks.push(of_services);
        }
        for name in ["db", "web"] {
            let addresses = self.unused_in(self.world.record.service_networks.clone());
            let name = name.into();
            self.world.record.services.push(Service { name, addresses });
        }
        for _ in 0..self.random.u8(2..=3) {
            let node = self.join();
            for _ in 0..self.random.u8(1..=3) {
                let workload = self
                    .random
                    .choice([None, Some("db"), Some("web")])
                    .flatten();
                self.world.add_pod_of(
                    workload.map(|name| Controller::Deployment(name.into())),
                    &node,
                );
            }
        }
        self.world.settle();
        if self.random.bool() {
            self.make_blocks_pod_cidrs();
        }
    }

    /// Gives each node the ranges of its blocks as `podCIDR`s, as after a migration from flannel.
    fn make_blocks_pod_cidrs(&mut self) {
        let blocks = self.world.store.rows::<BlockKind>();
        for node in &mut self.world.record.nodes {
            node.pod_cidrs.clear();
            for block in &blocks {
                if block.value.owner().is_some_and(|o| o.name() == node.name) {
                    node.pod_cidrs.push(block.key.net());
                }
            }
        }
    }

    /// Returns a network around the pool, or this part of it.
    fn around_or(&mut self, pool: IpNet, part: IpNet) -> IpNet {
        if self.random.bool() {
            range(Family::of(pool), PODS, 8)
        } else {
            part
        }
    }

    /// Returns an unused address of each network. It lies in the pool, if the network contains that.
    fn unused_in(&mut self, networks: Vec<IpNet>) -> Vec<IpAddr> {
        let users = self.world.record.users();
        let mut addresses = Vec::new();
        for network in networks {
            let pool = self.pool(Family::of(network));
            let within = if network.contains(&pool) {
                pool
            } else {
                network
            };
            let all = parts(within, 0).into_iter().map(|host| host.addr());
            let unused = Vec::from_iter(all.filter(|ip| !users.contains_key(ip)));
            addresses.extend(self.random.choice(unused));
        }
        addresses
    }

    /// Adds a node, and returns its name. It is the first node instead, if no address is left.
    fn join(&mut self) -> String {
        let addresses = self.unused_in(self.world.record.node_networks.clone());
        if addresses.len() < self.pools.len() {
            return self.world.record.nodes[0].name.clone();
        }
        let name = self.world.unique("node-");
        self.world.add_node(&name, addresses);
        self.world.start_calico_node(&name);
        name
    }

    fn any_node(&mut self) -> String {
        let node = self.random.choice(&self.world.record.nodes);
        node.expect("a node").name.clone()
    }

    /// Starts pods on a node until it has no room, but at most so many. Returns their names.
    fn fill(&mut self, node: &str, most: usize) -> Vec<String> {
        let mut names = Vec::new();
        while names.len() < most {
            let name = self
                .world
                .add_pod_of(Some(Controller::Deployment(format!("on-{node}"))), node);
            if !self.world.start(&name) {
                self.world.lose_pod(&name);
                break;
            }
            names.push(name);
        }
        names
    }

    fn make_strict(&self, max_blocks_per_host: u32) {
        let config = Config {
            strict_affinity: true,
            max_blocks_per_host,
            ..Config::default()
        };
        block_on(self.world.ipam().set_config(&config)).expect("valid");
    }

    fn inflict(&mut self, fault: Fault, family: Family) {
        let pool = self.pool(family);
        let node = self.any_node();
        match fault {
            // These are made at the installation, or at the end.
            Fault::PoolOverNodes | Fault::PoolOverServices | Fault::Locked => {}
            Fault::NatExemption => {
                let mut networks = self.world.record.node_networks.iter();
                let network = networks.find(|net| Family::of(**net) == family);
                let network = *network.expect("a network");
                self.world.add_pool("no-nat", network, true);
            }
            Fault::StrictAffinity => {
                self.make_strict(0);
                self.fill(&node, usize::MAX);
            }
            Fault::BlockLimit => {
                let limit = self.random.u32(1..=2);
                self.make_strict(limit);
                self.fill(&node, usize::MAX);
            }
            Fault::DeletedNodes => self.leave_empty_blocks(),
            Fault::Leaks => {
                let most = self.random.choice([1, 4, usize::MAX]).expect("a number");
                for name in self.fill(&node, most) {
                    self.world.lose_pod(&name);
                }
            }
            Fault::FullPool => {
                for node in self.world.record.nodes.clone() {
                    self.fill(&node.name, 5);
                }
                for node in self.world.record.nodes.clone() {
                    self.fill(&node.name, usize::MAX);
                }
            }
            Fault::Reservation => self.reserve_part_of(pool),
            Fault::NestedPool => {
                let is_replaced = self.random.bool();
                let outer = pool.supernet().expect("a network");
                self.world.add_pool("outer", outer, !is_replaced);
                self.world.add_pool(&pool_name(family), pool, is_replaced);
            }
            Fault::OtherBlockSize => {
                let name = pool_name(family);
                self.world
                    .add_pool_with_blocks(&name, pool, false, BLOCK_BITS + 1);
            }
            Fault::DisabledPool => self.world.add_pool(&pool_name(family), pool, true),
            Fault::PoolWithSelector => {
                self.world.add_pool("team", range(family, TEAM, 5), false);
                patch_pool(
                    &self.world,
                    "team",
                    &json!({"spec": {"nodeSelector": "!all()"}}),
                )
                .expect("exists");
            }
            Fault::DeletedPool | Fault::ReplacedPool => {
                self.world.store.take::<PoolKind>(&pool_name(family));
                self.world.record.deleted_pools.push(pool);
                if fault == Fault::ReplacedPool {
                    self.world.add_pool("next", range(family, NEXT, 7), false);
                }
                // calico-node gives up a tunnel address that lies in no pool.
                for node in self.world.record.nodes.clone() {
                    self.world.start_calico_node(&node.name);
                }
            }
            Fault::LostBlocks => self.lose_blocks(pool),
        }
    }

    fn leave_empty_blocks(&mut self) {
        if self.random.bool() {
            let config = block_on(self.world.ipam().get_config()).expect("read");
            self.make_strict(config.max_blocks_per_host);
        }
        let count = self.random.u8(1..=2);
        let names = Vec::from_iter((0..count).map(|_| self.world.unique("spot-")));
        let blocks = self.pools.iter().flat_map(|pool| parts(*pool, BLOCK_BITS));
        let claimed = self.world.store.rows::<BlockKind>();
        let unclaimed = blocks.filter(|cidr| claimed.iter().all(|row| row.key.net() != *cidr));
        for (cidr, name) in Vec::from_iter(unclaimed.zip(names.iter().cycle())) {
            self.world.add_node(name, Vec::new());
            block_on(self.world.ipam().claim_affinity(cidr, name)).expect("claimed");
            self.world.store.take::<NodeKind>(name);
            self.world.record.nodes.pop();
        }
        if self.random.bool() {
            let node = self.join();
            self.world.add_pod(&node);
        }
    }

    fn reserve_part_of(&mut self, pool: IpNet) {
        let bits = pool.max_prefix_len() - pool.prefix_len() - self.random.u8(..=2);
        let part = self.random.choice(parts(pool, bits));
        let reservation = json!({"apiVersion": GROUP.api_version(), "kind": "IPReservation",
            "metadata": {"name": "appliances"}, "spec": {"reservedCIDRs": [part]}});
        let stored = self.world.put::<ReservationKind>(&reservation);
        stored.expect("a reservation");
    }

    fn lose_blocks(&mut self, pool: IpNet) {
        let mut lost = self.world.store.rows::<BlockKind>();
        lost.retain(|row| pool.contains(&row.key.net()) && !row.value.is_empty());
        if self.random.bool() {
            self.random.shuffle(&mut lost);
            lost.truncate(1);
        }
        let is_index_lost = self.random.u8(..3) == 0;
        for block in lost {
            self.world.store.take::<BlockKind>(&block.key);
            if is_index_lost {
                self.lose_index_of(block.key, &block.value);
            }
        }
    }

    /// Removes the affinity and the handles of a block.
    fn lose_index_of(&self, cidr: BlockCidr, block: &Block) {
        let store = &self.world.store;
        if let Some(owner) = block.owner() {
            store.take::<AffinityKind>(&(owner, cidr));
        }
        for handle in store.rows::<HandleKind>() {
            if handle.value.blocks.contains_key(&cidr) {
                store.take::<HandleKind>(&handle.key);
            }
        }
    }

    /// Schedules further pods, and perhaps adds a node. They may get addresses that are in use.
    fn grow(&mut self) {
        if self.random.u8(..5) == 0 {
            self.join();
        }
        for _ in 0..self.random.u8(1..=7) {
            let node = self.any_node();
            self.world.add_pod(&node);
        }
    }
}
