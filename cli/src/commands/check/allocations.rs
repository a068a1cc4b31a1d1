//! Reads the blocks again, and gives their addresses the verdicts of the cache.

use std::collections::BTreeSet;

use ipam::model::BlockKind;
use ipam::{Attribute, BlockCidr, Row};
use ipam_accounting::inventory::{AllocRef, BlockId, CachedBlock, Slot};
use ipam_accounting::schedule::GracePeriods;
use ipam_accounting::{Time, Verdict, VerdictKind};

use super::{CheckSummary, CheckedAllocation};
use crate::Error;
use crate::progress::Progress;
use crate::releasable::UnitStates;
use crate::snapshot::Loaded;

/// Passes every allocated address of the loaded objects to `each`, with its block and ordinal.
///
/// # Errors
/// The files cannot be read again.
pub fn each_allocation(
    loaded: &Loaded,
    limits: &GracePeriods,
    now: Time,
    each: impl FnMut(&Row<BlockKind>, u32, CheckedAllocation),
) -> Result<(), Error> {
    each_allocation_of(loaded, &all_blocks(loaded), limits, now, each)
}

pub(super) fn all_blocks(loaded: &Loaded) -> BTreeSet<BlockCidr> {
    let blocks = loaded.cache.blocks().map(|(_, block)| block.cidr);
    blocks
        .filter_map(|cidr| BlockCidr::new(cidr).ok())
        .collect()
}

/// Passes every allocated address of these blocks to `each`, with its block and ordinal.
pub(crate) fn each_allocation_of(
    loaded: &Loaded,
    blocks: &BTreeSet<BlockCidr>,
    limits: &GracePeriods,
    now: Time,
    each: impl FnMut(&Row<BlockKind>, u32, CheckedAllocation),
) -> Result<(), Error> {
    each_chosen_allocation(loaded, blocks, |_, _| true, (limits, now), each)
}

/// Does the same for the ordinals of these blocks that `is_chosen` accepts.
pub(super) fn each_chosen_allocation(
    loaded: &Loaded,
    blocks: &BTreeSet<BlockCidr>,
    is_chosen: impl Fn(&CachedBlock, u32) -> bool,
    (limits, now): (&GracePeriods, Time),
    mut each: impl FnMut(&Row<BlockKind>, u32, CheckedAllocation),
) -> Result<(), Error> {
    let progress = Progress::new("allocations judged");
    let mut units = UnitStates::default();
    let scan = &mut |row: Row<BlockKind>| {
        let Some((id, block)) = loaded.cache.block_of(row.key.net()) else {
            return;
        };
        for (ordinal, entry) in row.value.allocated() {
            progress.add();
            if !is_chosen(block, ordinal) {
                continue;
            }
            let mut checked = allocation(loaded, &row, block, ordinal, entry);
            let at = (id, block, ordinal);
            judge(loaded, &mut units, &mut checked, at, limits, now);
            each(&row, ordinal, checked);
        }
    };
    Ok(loaded.rows().some(blocks, scan)?)
}

/// Returns whether an allocation that is not cooling is leaked or unknown.
pub(super) fn is_suspect(loaded: &Loaded, block: &CachedBlock, slot: &Slot, now: Time) -> bool {
    loaded.cache.member(block, slot, now).verdict.kind() != VerdictKind::InUse
}

/// Counts the addresses that are in use or cooling, and returns the blocks that have others. Nothing
/// is shown of the former, so they need not be read again.
pub(super) fn with_problems(
    loaded: &Loaded,
    now: Time,
    summary: &mut CheckSummary,
) -> BTreeSet<BlockCidr> {
    let mut others = BTreeSet::new();
    for (_, block) in loaded.cache.blocks() {
        let slots = block.slots.iter();
        let suspects = slots.filter(|slot| is_suspect(loaded, block, slot, now));
        let suspects = suspects.count();
        for (kind, n) in [
            (VerdictKind::InUse, (block.slots.len() - suspects) as u64),
            (VerdictKind::Cooling, block.cooling.into()),
        ] {
            if n > 0 {
                *summary.verdicts.entry(kind.as_str()).or_default() += n;
            }
        }
        if suspects > 0 {
            others.extend(BlockCidr::new(block.cidr));
        }
    }
    others
}

/// Returns an allocation as if it were cooling.
fn allocation(
    loaded: &Loaded,
    row: &Row<BlockKind>,
    block: &CachedBlock,
    ordinal: u32,
    entry: &Attribute,
) -> CheckedAllocation {
    let tracker = &loaded.cache.tracker;
    CheckedAllocation {
        ip: row.key.ip(ordinal).unwrap_or(row.key.net().network()),
        block: row.key.to_string(),
        pool: tracker
            .pool_of(block.cidr)
            .map(|p| tracker.pool_name(p).into()),
        node: None,
        handle: entry.handle.clone(),
        owner: None,
        attributes: entry.active.clone(),
        alternate: entry.alternate.clone(),
        verdict: VerdictKind::Cooling,
        rule: Verdict::Cooling.rule(),
        why: Verdict::Cooling.reason().into(),
        state: None,
        is_kept: false,
    }
}

/// Adds the verdict to an allocation that is not cooling.
fn judge(
    loaded: &Loaded,
    units: &mut UnitStates,
    out: &mut CheckedAllocation,
    (id, block, ordinal): (BlockId, &CachedBlock, u32),
    limits: &GracePeriods,
    now: Time,
) {
    let slot = u16::try_from(ordinal).ok().and_then(|o| block.slot(o));
    let Some(slot) = slot else { return };
    let cache = &loaded.cache;
    let member = cache.member(block, slot, now);
    out.node = slot.node().map(|n| cache.node_text(n).into());
    out.owner = cache
        .owner_text(slot)
        .or_else(|| out.attributes.get("type").cloned());
    out.verdict = member.verdict.kind();
    out.rule = member.verdict.rule();
    out.why = member.verdict.reason().into();
    if member.verdict.leak().is_some() {
        let at = AllocRef {
            block: id,
            ordinal: slot.ordinal,
        };
        let (state, held) = loaded.leak_state_with(units, at, member.wait, limits, now);
        out.state = Some(state);
        out.is_kept = held.is_some();
        if let Some(by) = held {
            out.why = format!("{}; {}", out.why, by.reason());
        }
    }
}
