//! Pools that differ in what they mean for traffic, and affinities that a node should not have.

use fastrand::Rng;
use futures::executor::block_on;
use ipam::model::{Affinity, AffinityKind, AffinityState, BlockKind};
use ipam::{Family, Owner, Table};
use serde_json::json;

use super::effects::patch_pool;
use super::record::range;
use super::world::World;

/// The numbered part of the network for the second pool.
const SECOND: u8 = 80;

/// Usually adds a second IPv4 pool, with any encapsulation and any uses.
pub fn add_second_pool(world: &mut World, random: &mut Rng) {
    if random.u8(..5) == 0 {
        return;
    }
    // Calico tries the pools in the order of their names.
    let name = random.choice(["early", "spare"]).expect("a name");
    let bits = random.choice([3, 6, 6]).expect("a number");
    world.add_pool(name, range(Family::V4, SECOND, bits), false);
    let uses: [&[&str]; 4] = [
        &["Workload", "Tunnel"],
        &["Workload"],
        &["Workload"],
        &["Tunnel"],
    ];
    let spec = json!({"vxlanMode": random.choice(["Always", "Never"]), "ipipMode": "Never",
        "allowedUses": random.choice(uses)});
    patch_pool(world, name, &json!({ "spec": spec })).expect("exists");
    world.settle();
}

/// Sometimes closes a pool with its selector, or for tunnels.
pub fn restrict_pool(world: &World, name: &str, random: &mut Rng) {
    let spec = match random.u8(..6) {
        0 => json!({"nodeSelector": "!all()"}),
        1 => json!({"allowedUses": ["Workload"]}),
        _ => return,
    };
    // A fault may have deleted the pool.
    drop(patch_pool(world, name, &json!({ "spec": spec })));
}

/// Sometimes gives a node an affinity, in any state, for a block of another node.
pub fn leave_affinity(world: &World, random: &mut Rng) {
    let Some(block) = random.choice(world.store.rows::<BlockKind>()) else {
        return;
    };
    let node = random.choice(&world.record.nodes).expect("a node");
    let states = [
        AffinityState::Confirmed,
        AffinityState::PendingDeletion,
        AffinityState::Pending,
    ];
    let affinity = Affinity {
        state: random.choice(states).expect("a state"),
        indexed: true,
    };
    let key = (Owner::Host(node.name.clone()), block.key);
    // The owner of the block has its affinity already.
    drop(block_on(Table::<AffinityKind>::create(
        &world.store,
        &key,
        affinity,
    )));
}
