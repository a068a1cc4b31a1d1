//! Rules that must hold at the end of a schedule.
//!
//! No address has two owners, every owner is stored, every allocation was reported to a client,
//! and no handle count is too low. Index repair must then correct everything that can be decoded,
//! without changing an allocation.

use std::collections::{BTreeMap, HashSet};
use std::net::IpAddr;

use chrono::TimeDelta;
use futures::executor::block_on;
use ipam::audit::{self, AuditSnapshot, Finding, FindingKind, MissingKinds};
use ipam::model::{AffinityKind, BlockKind, HandleKind};
use ipam::{HandleId, Ipam, MemStore};
use ipam_operator::clocks::SimClock;
use ipam_tests::lab::cidr;

use super::fixtures::{BLOCK, Bad, HELD, now};
use super::ops::Op;
use super::seeds::SeedRows;
use super::stored::{Stored, is_confirmed, is_reserved};
use super::world::{Client, World};

type Identity = (String, IpAddr);

/// Checks a schedule that has ended. `clean` caches the contents of stores that index repair is
/// known to repair.
pub(super) fn judge(world: &World<'_>, clean: &mut HashSet<u64>) -> Result<(), String> {
    let rows = world.rows;
    let stored = stored(&world.store);
    let owners = owners(rows, world);
    for (at, owner) in owners.iter().enumerate() {
        if let Some(other) = owners[at + 1..].iter().find(|o| o.1 == owner.1) {
            return Err(format!(
                "{} has two owners: {} and {}",
                owner.1, owner.0, other.0
            ));
        }
        if !stored.contains(owner) {
            return Err(format!(
                "{} owns {}, but the block allocates the address to {:?}",
                owner.0,
                owner.1,
                stored.iter().find(|s| s.1 == owner.1)
            ));
        }
    }
    releases(world, &stored)?;
    let mut states = rows.initial().affinities.values();
    if world.faulted.is_none() && states.all(|state| is_confirmed(*state)) {
        routed(&world.store)?;
    }
    unowned(rows, world, &stored, &owners)?;
    if clean.insert(world.gate.contents()) {
        // The plugin deletes the handle of a sandbox that has ended, if its block does not exist. It
        // cannot notice that an adoption relies on that row, whose caller must therefore undo it.
        let adopts = world.ops.iter().any(|op| op.adopts());
        if !(adopts && world.ops.contains(&Op::ReleaseHandle)) {
            counted(rows, &world.store)?;
        }
        untouched(rows, &world.store)?;
        repaired(rows, &world.store)?;
        untouched(rows, &world.store).map_err(|why| format!("after index repair, {why}"))?;
    }
    Ok(())
}

/// Checks that nothing was created where nothing may be: over a block that cannot be decoded, or
/// automatically although this is disabled. What refers to an undecodable block is kept.
fn untouched(rows: &SeedRows, store: &MemStore) -> Result<(), String> {
    let (before, after) = (rows.initial(), &Stored::of(store));
    for (at, block) in &after.blocks {
        let created = !before.blocks.contains_key(at);
        let over = match rows.bad {
            Some(Bad::Block(Some(bad))) => {
                at.net().contains(&bad.net()) || bad.net().contains(&at.net())
            }
            Some(Bad::Block(None)) => created,
            _ => false,
        };
        if over {
            return Err(format!("block {at} may lie over an undecodable one"));
        }
        if created && !rows.config.auto_allocate_blocks && *at != cidr(BLOCK) {
            return Err(format!("{:?} claimed block {at}", block.owner));
        }
    }
    let Some(Bad::Block(Some(bad))) = rows.bad else {
        return Ok(());
    };
    let references = |stored: &Stored| {
        let affinities = stored.affinities.clone().into_iter();
        let affinities: Vec<_> = affinities.filter(|(of, _)| of.1 == bad).collect();
        let counts = stored.counts.iter();
        let counts: Vec<_> = counts
            .filter_map(|(handle, blocks)| Some((handle.clone(), *blocks.get(&bad)?)))
            .collect();
        (affinities, counts)
    };
    if references(before) == references(after) {
        Ok(())
    } else {
        Err(format!(
            "{:?} became {:?}, although block {bad} cannot be decoded",
            references(before),
            references(after)
        ))
    }
}

/// Returns the live allocations, as handle and address.
fn stored(store: &MemStore) -> Vec<Identity> {
    let rows = store.rows::<BlockKind>();
    let of = |b: &ipam::Row<BlockKind>| {
        let live = b.value.allocated().filter(|(_, a)| a.released_at.is_none());
        live.filter_map(|(o, a)| Some((a.handle.clone().unwrap_or_default(), b.key.ip(o)?)))
            .collect::<Vec<_>>()
    };
    rows.iter().flat_map(of).collect()
}

/// Returns the allocations that clients were granted and that no client has released or renamed
/// since.
fn owners(rows: &SeedRows, world: &World<'_>) -> Vec<Identity> {
    let ended = |handle: &str, by: usize| {
        world
            .ops
            .iter()
            .enumerate()
            .any(|(at, op)| at != by && op.ends().contains(&handle))
    };
    let mut owners: Vec<Identity> = rows
        .held
        .iter()
        .filter(|(h, _)| !ended(h, usize::MAX))
        .cloned()
        .collect();
    for (at, client) in world.clients.iter().enumerate() {
        let Client::Done(result) = client else {
            continue;
        };
        // A release by an outdated sequence number does not affect a newer allocation.
        let exact_only = world.ops.iter().all(|op| *op != Op::ReleaseHandle);
        owners.extend(
            result
                .owns
                .iter()
                .filter(|(h, _)| exact_only || !ended(h, at))
                .cloned(),
        );
    }
    owners.sort();
    owners.dedup();
    owners
}

/// Checks that a block with addresses has a confirmed affinity if its owner has one at all: nodes
/// route only to such blocks.
fn routed(store: &MemStore) -> Result<(), String> {
    for block in store.rows::<BlockKind>() {
        let Some(owner) = block.value.owner().filter(|_| !block.value.is_empty()) else {
            continue;
        };
        if let Some((row, false)) = store.peek::<AffinityKind>(&(owner, block.key))
            && !is_confirmed(row.value.state)
        {
            return Err(format!(
                "block {} has addresses, but its affinity is {}",
                block.key,
                row.value.state.as_str()
            ));
        }
    }
    Ok(())
}

/// Checks that a released allocation does not exist any more, and that only one client released
/// it. If the address may have been allocated again, two clients may have released it one after the
/// other.
fn releases(world: &World<'_>, stored: &[Identity]) -> Result<(), String> {
    let reallocated = world
        .ops
        .iter()
        .any(|op| matches!(op, Op::Reuse | Op::AssignMore | Op::TwoOrNone));
    let mut all = Vec::new();
    for (op, client) in world.ops.iter().zip(&world.clients) {
        let Client::Done(result) = client else {
            continue;
        };
        let exact = !reallocated || *op == Op::Release;
        let twice = result.gone.iter().find(|gone| all.contains(*gone));
        if let Some(twice) = twice.filter(|_| exact) {
            return Err(format!("two clients released {} of {}", twice.1, twice.0));
        }
        all.extend(result.gone.iter().filter(|_| exact).cloned());
        let there = |gone: &Identity| {
            stored.contains(gone) && (!reallocated || is_the_first(&world.store, gone.1))
        };
        if let Some(gone) = result.gone.iter().find(|gone| there(gone)) {
            return Err(format!(
                "{} of {} was released, but is still allocated",
                gone.1, gone.0
            ));
        }
    }
    Ok(())
}

/// Returns whether an address still has its initial sequence number.
fn is_the_first(store: &MemStore, ip: IpAddr) -> bool {
    store.rows::<BlockKind>().iter().any(|row| {
        row.key
            .ordinal(ip)
            .is_some_and(|ordinal| row.value.seq_of(ordinal) == HELD.1)
    })
}

/// Checks that every allocation is known to a client. Any other one is a leak, unless a fault
/// explains it.
fn unowned(
    rows: &SeedRows,
    world: &World<'_>,
    stored: &[Identity],
    owners: &[Identity],
) -> Result<(), String> {
    for held in stored
        .iter()
        .filter(|s| !owners.contains(s) && !rows.held.contains(s))
    {
        let result = world
            .clients
            .iter()
            .any(|c| matches!(c, Client::Done(t) if t.owns.contains(held)));
        let explained = world.ops.iter().enumerate().any(|(at, op)| {
            let interfered = world.faulted.is_some_and(|(by, _)| by == at)
                || matches!(&world.clients[at], Client::Done(t) if t.unknown);
            interfered && op.may_leave().contains(&held.0.as_str())
        });
        let by_host = is_reserved(&held.0);
        if !result && !explained && !by_host {
            return Err(format!(
                "{} is allocated to {}, but no client knows it",
                held.1, held.0
            ));
        }
    }
    Ok(())
}

/// Checks that every handle in use has an object, and that none counts too few addresses.
fn counted(rows: &SeedRows, store: &MemStore) -> Result<(), String> {
    let s_was_missing = !rows.held.is_empty() && !rows.initial().counts.contains_key("s");
    let mut held: BTreeMap<HandleId, i64> = BTreeMap::new();
    for (handle, _) in Stored::of(store).held() {
        if !(is_reserved(&handle) || s_was_missing && handle == "s") {
            *held.entry(HandleId::new(&handle)).or_default() += 1;
        }
    }
    for (handle, n) in held {
        match store.peek::<HandleKind>(&handle) {
            None | Some((_, true)) => {
                return Err(format!("handle {handle} has addresses, but no row"));
            }
            Some((row, false)) => {
                let counts: i64 = row.value.blocks.values().sum();
                if counts < n {
                    return Err(format!(
                        "handle {handle} counts {counts} addresses, but has {n}"
                    ));
                }
            }
        }
    }
    Ok(())
}

/// Checks that index repair removes every inconsistency, except undecodable objects, and changes no
/// allocation.
fn repaired(rows: &SeedRows, store: &MemStore) -> Result<(), String> {
    let before = stored(store);
    let now = now() + TimeDelta::hours(1);
    let ipam = Ipam::new(store.clone(), SimClock::new(now));
    let mut findings = Vec::new();
    for _ in 0..8 {
        let snapshot = AuditSnapshot::read(store, Vec::new(), MissingKinds::default());
        let snapshot = block_on(snapshot).map_err(|e| e.to_string())?;
        if snapshot.bad != rows.bad.iter().map(Bad::object).collect::<Vec<_>>() {
            return Err(format!("undecodable objects: {:?}", snapshot.bad));
        }
        findings = audit::audit(&snapshot, None, now);
        let is_known = |f: &Finding| {
            f.kind == FindingKind::BadObject && snapshot.bad.iter().any(|b| f.object == b.into())
        };
        findings.retain(|f| !is_known(f));
        if let Some(wrong) = findings.iter().find(|f| {
            matches!(
                f.kind,
                FindingKind::BlocksOverlap | FindingKind::BlockInvalid | FindingKind::BadObject
            )
        }) {
            return Err(format!(
                "cannot be repaired: {}: {}",
                wrong.object, wrong.message
            ));
        }
        if findings.is_empty() {
            let after = self::stored(store);
            if before != after {
                return Err(format!("repair changed {before:?} to {after:?}"));
            }
            return Stored::of(store)
                .consistent(rows.bad.as_ref())
                .map_err(|why| format!("index repair finds nothing more, but {why}"));
        }
        for finding in &findings {
            block_on(ipam.repair(finding)).map_err(|e| e.to_string())?;
        }
    }
    Err(format!("index repair does not end: {findings:?}"))
}
