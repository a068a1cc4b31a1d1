//! Tests of the rivals that stand for all.

use chrono::TimeDelta;
use ipam::RowEvent;
use ipam::model::BlockKind;
use ipam_accounting::Time;
use ipam_accounting::judge::{Leak, Unknown};
use ipam_accounting::schedule::{HeldBy, ReleaseState};
use ipam_objects::wire::decode_item;
use ipam_objects::{ApiGroup, Update};
use serde_json::{Value, json};

use super::*;
use crate::opt_outs::{ActiveOptOuts, OptOutAnnotations, OptOutSettings};
use crate::release_rules::{Decision, Judged, ReleaseRules};

/// Adds a block at 10.0.0.0 whose first addresses have these handles, on three nodes in turn.
fn put_block(cache: &mut Inventory, length: u32, handles: &[Option<String>]) {
    let size = 1_usize << (32 - length);
    let attributes = handles.iter().enumerate().map(|(n, handle)| {
        let owner = json!({"namespace": "ns", "pod": "p", "node": format!("node-{}", n % 3)});
        json!({"handle_id": handle, "secondary": owner})
    });
    let allocations = (0..size).map(|n| (n < handles.len()).then_some(n));
    let spec = json!({"cidr": format!("10.0.0.0/{length}"), "deleted": false,
        "strictAffinity": false, "attributes": Value::from_iter(attributes),
        "allocations": Value::from_iter(allocations),
        "unallocated": Value::from_iter(handles.len()..size)});
    let name = format!("10-0-0-0-{length}");
    let object = json!({"apiVersion": "crd.projectcalico.org/v1", "kind": "IPAMBlock",
        "metadata": {"name": name, "uid": "u", "resourceVersion": "1"}, "spec": spec});
    let fields = object.as_object().expect("an object").clone();
    let decoded = decode_item::<BlockKind>(fields, ApiGroup::V1).expect("a block");
    Update::Block(RowEvent::Put(decoded.row)).apply(cache);
}

fn units(cache: &Inventory) -> BTreeSet<Vec<AllocRef>> {
    let mut units = BTreeSet::new();
    for (block, cached) in cache.blocks() {
        for slot in &cached.slots {
            let ordinal = slot.ordinal;
            units.insert(cache.release_unit(AllocRef { block, ordinal }));
        }
    }
    units
}

fn leak(wait: Wait, minute: i64) -> Member {
    Member {
        verdict: Verdict::Leaked(Leak::PodGone),
        wait,
        since: Time::UNIX_EPOCH + TimeDelta::minutes(minute),
        host_reserved: false,
    }
}

#[test]
fn a_large_rival_is_judged_once_and_still_delays_every_unit() {
    let mut cache = Inventory::default();
    let small = Vec::from_iter((0..100).map(|n| Some(format!("small-{n}"))));
    put_block(&mut cache, 25, &small);
    put_block(&mut cache, 24, &vec![Some("large".to_owned()); 100]);
    let annotated = OptOutAnnotations::default();
    let configured = OptOutSettings::opt_outs(&[]);
    let opt_outs = ActiveOptOuts::new(&cache, &annotated, &configured);
    let rules = ReleaseRules::new(&cache, opt_outs, TimeDelta::minutes(1));
    let mut judged = Judged::default();
    let mut calls = 0;
    let mut member = |_: &CachedBlock, slot: &Slot| {
        calls += 1;
        leak(Wait::Grace, slot.ordinal.into())
    };
    let open = Decision::Open {
        due: Some(Time::UNIX_EPOCH + TimeDelta::minutes(99 + 15)),
        nodes: BTreeSet::new(),
    };
    for unit in units(&cache).iter().filter(|unit| unit.len() == 1) {
        let decision = rules.decide(unit, &mut member, &GracePeriods::default(), &mut judged);
        assert_eq!(decision, open);
    }
    // The large handle once, and for each small one its own address and one rival.
    assert_eq!(calls, 100 + 100 * 2);
}

/// Returns three overlapping blocks with random handles, of which one may be in quarantine.
fn random_cache(random: &mut fastrand::Rng) -> Inventory {
    let mut cache = Inventory::default();
    for length in 27..30 {
        let count = random.usize(1..=8);
        let numbers = (0..count).map(|_| random.u8(..6));
        let handles = Vec::from_iter(numbers.map(|n| (n > 0).then(|| format!("h{n}"))));
        put_block(&mut cache, length, &handles);
    }
    cache.holds.hold_handle(&format!("h{}", random.u8(..30)));
    cache
}

/// Returns a judgement, and whether the allocation is opted out. Both depend only on the arguments.
fn random_facts(seed: u64, block: &CachedBlock, slot: &Slot) -> (Member, bool) {
    let place = u64::from(block.cidr.prefix_len()) * 8 + u64::from(slot.ordinal);
    let mut random = fastrand::Rng::with_seed(seed * 1000 + place);
    let waits = [Wait::Now, Wait::Grace, Wait::VmGrace, Wait::WithNode];
    let mut member = leak(waits[random.usize(..4)], random.i64(0..60));
    match random.u8(..30) {
        0 => member.verdict = Verdict::Unknown(Unknown::NoOwner),
        1..4 => member.verdict = Verdict::Cooling,
        _ => {}
    }
    (member, random.u8(..30) == 0)
}

#[test]
fn the_decisive_rivals_give_the_same_state_and_nodes_as_all() {
    let mut obstacles = BTreeSet::new();
    for seed in 0..500 {
        let cache = random_cache(&mut fastrand::Rng::with_seed(seed));
        let member = |block: &CachedBlock, slot: &Slot| random_facts(seed, block, slot).0;
        let opted_out = |block: &CachedBlock, slot: &Slot| random_facts(seed, block, slot).1;
        let awaited_nodes = |rivals: &[AllocRef]| -> BTreeSet<Option<NodeId>> {
            let slots = rivals.iter().filter_map(|at| cache.slot(*at));
            let tunnels = slots.filter(|(block, slot)| member(block, slot).wait == Wait::WithNode);
            tunnels.map(|(_, slot)| slot.node()).collect()
        };
        let limits = GracePeriods {
            grace: TimeDelta::minutes(if seed < 100 { 0 } else { 2 }),
            vm_floor: TimeDelta::minutes(20),
        };
        let mut decisive = DecisiveRivals::default();
        for unit in units(&cache) {
            let few = decisive.of(&cache, &unit, member, opted_out, &limits);
            let state = cache.unit_state_among(&unit, &few, member, opted_out, &limits);
            let want = cache.unit_state(&unit, member, opted_out, &limits);
            assert_eq!(state, want, "seed {seed}");
            let all = cache.rivals(&unit);
            assert_eq!(awaited_nodes(&few), awaited_nodes(&all), "seed {seed}");
            if let ReleaseState::Held(by) = state {
                obstacles.insert(by);
            }
        }
    }
    let of_rivals = [HeldBy::OtherBlock, HeldBy::BadObject, HeldBy::OptedOut];
    assert!(obstacles.is_superset(&of_rivals.into()), "{obstacles:?}");
}
