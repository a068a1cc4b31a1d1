//! Circumstances that a cluster may have in addition to its faults.

use fastrand::Rng;

use super::faults::parts;
use super::record::{Controller, Delay, Outage};
use super::world::{BLOCK_BITS, World};

/// Adds an enabled pool inside an unclaimed part of another one. Its blocks are usually smaller.
pub fn overlap_pools(world: &World, random: &mut Rng) {
    let blocks = world.blocks();
    let outer = random.choice(world.pools()).expect("a pool");
    let mut unclaimed = parts(outer, BLOCK_BITS);
    unclaimed.retain(|part| !blocks.contains(part));
    let Some(inner) = random.choice(unclaimed) else {
        return;
    };
    // Calico tries the pools in the order of their names.
    let name = random.choice(["inner", "small"]).expect("a name");
    let bits = BLOCK_BITS - u8::from(random.u8(..4) > 0);
    world.add_pool_with_blocks(name, inner, false, bits);
}

/// Lets the containers of some running pods crash. The pods keep their sandboxes and addresses.
pub fn crash_pods(world: &mut World, random: &mut Rng) {
    for pod in &mut world.record.pods {
        pod.is_crashing = pod.sandbox.is_some() && random.u8(..3) == 0;
    }
}

/// Keeps the network plugin of a node from setting up sandboxes, without an error that refers to
/// the plugin. IPAM has free addresses all the time.
pub fn break_plugin(world: &mut World, random: &mut Rng) {
    let node = random.choice(&world.record.nodes).expect("a node");
    let node = node.name.clone();
    let has_rebooted = random.bool();
    if has_rebooted {
        for pod in world.record.pods.iter_mut().filter(|pod| pod.node == node) {
            pod.dead_sandbox = pod.sandbox.take();
        }
    }
    if world.record.waiting().is_empty() {
        world.add_pod(&node);
    }
    world.record.outage = Some(Outage {
        node,
        since: world.now,
    });
    world.record.has_events = true;
    world.settle();
    world.settle();
}

/// Adds pods that wait for something other than their network, as far as they could get addresses.
pub fn delay_pods(world: &mut World, random: &mut Rng) {
    let unknown_reason = Delay::Event(format!("Reason{}", random.u16(..)));
    for delay in [Delay::EventsExpired, unknown_reason, Delay::RuntimeError] {
        let node = random
            .choice(&world.record.nodes)
            .expect("a node")
            .name
            .clone();
        let mut undelayed = world.clone();
        undelayed.record.delays.clear();
        undelayed.add_pod(&node);
        undelayed.settle();
        if undelayed.record.waiting().is_empty() {
            let name = world.add_pod(&node);
            world.record.delays.insert(name, delay);
        }
    }
    world.settle();
}

/// Gives the pods of about half of the Deployments a claim.
pub fn add_claims(world: &mut World, random: &mut Rng) {
    let record = &mut world.record;
    for pod in &record.pods {
        if let Some(Controller::Deployment(name)) = &pod.controller {
            record.with_data.insert(name.clone());
        }
    }
    record.with_data.retain(|_| random.bool());
}
