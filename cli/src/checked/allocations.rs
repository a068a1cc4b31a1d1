//! Reads the blocks again, and gives their addresses the verdicts of the cache.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam::model::BlockKind;
use ipam::{Attribute, BlockCidr, Row};
use ipam_accounting::facts::Attrs;
use ipam_accounting::inventory::{AllocRef, BlockId, CachedBlock, Slot};
use ipam_accounting::schedule::GracePeriods;
use ipam_accounting::{Time, Verdict, VerdictKind};
use ipam_dump::{DumpRows, with_owners_only_of};

use super::{CheckSummary, CheckedAllocation};
use crate::Error;
use crate::progress::Progress;
use crate::releasable::UnitStates;
use crate::snapshot::Loaded;

/// Passes every allocated address of the loaded objects to `each`, with its block and ordinal.
///
/// # Errors
/// The files cannot be read again.
pub(crate) fn each_allocation(
    loaded: &Loaded,
    limits: &GracePeriods,
    now: Time,
    each: impl FnMut(&Row<BlockKind>, u32, CheckedAllocation),
) -> Result<(), Error> {
    each_allocation_of(loaded, &all_blocks(loaded), limits, now, each)
}

fn all_blocks(loaded: &Loaded) -> BTreeSet<BlockCidr> {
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
    let rows = loaded.rows();
    each_chosen(loaded, (&rows, blocks), |_, _| true, (limits, now), each)
}

/// Passes the addresses that are leaked or unknown to `each`, with their block and ordinal.
pub(crate) fn each_suspect(
    loaded: &Loaded,
    suspects: &Suspects,
    limits: &GracePeriods,
    now: Time,
    each: impl FnMut(&Row<BlockKind>, u32, CheckedAllocation),
) -> Result<(), Error> {
    let blocks = suspects.ordinals.keys().copied().collect();
    let rows = with_owners_only_of(loaded.rows(), suspects.addresses());
    let is_chosen = |cidr, ordinal| suspects.contains(cidr, ordinal);
    each_chosen(loaded, (&rows, &blocks), is_chosen, (limits, now), each)
}

/// Passes the ordinals of these blocks that `is_chosen` accepts to `each`.
fn each_chosen(
    loaded: &Loaded,
    (rows, blocks): (&DumpRows, &BTreeSet<BlockCidr>),
    is_chosen: impl Fn(BlockCidr, u32) -> bool,
    (limits, now): (&GracePeriods, Time),
    mut each: impl FnMut(&Row<BlockKind>, u32, CheckedAllocation),
) -> Result<(), Error> {
    let progress = Progress::new("allocations checked");
    let mut verdicts = Verdicts::new(loaded, limits, now);
    let scan = &mut |row: Row<BlockKind>| {
        let is_chosen = |ordinal| {
            progress.add();
            is_chosen(row.key, ordinal)
        };
        for (ordinal, entry, mut checked) in verdicts.of_block(&row, is_chosen) {
            checked.attributes.clone_from(&entry.active);
            checked.alternate.clone_from(&entry.alternate);
            each(&row, ordinal, checked);
        }
    };
    Ok(rows.some(blocks, scan)?)
}

/// Judges the allocations of blocks, and each release unit only once.
pub(crate) struct Verdicts<'a> {
    loaded: &'a Loaded,
    limits: &'a GracePeriods,
    now: Time,
    units: UnitStates,
}

impl<'a> Verdicts<'a> {
    pub(crate) fn new(loaded: &'a Loaded, limits: &'a GracePeriods, now: Time) -> Self {
        Self {
            loaded,
            limits,
            now,
            units: UnitStates::default(),
        }
    }

    /// Returns the allocations whose ordinal `is_chosen` accepts. Each comes with its entry instead
    /// of its attributes, because to copy those takes as long as all else.
    pub(crate) fn of_block<'r>(
        &mut self,
        row: &'r Row<BlockKind>,
        is_chosen: impl Fn(u32) -> bool,
    ) -> impl Iterator<Item = (u32, &'r Attribute, CheckedAllocation)> {
        let cached = self.loaded.cache.block_of(row.key.net());
        row.value.allocated().filter_map(move |(ordinal, entry)| {
            let (id, block) = cached.filter(|_| is_chosen(ordinal))?;
            let mut checked = allocation(self.loaded, row, block, ordinal, entry);
            self.judge(&mut checked, id, block, ordinal, entry);
            Some((ordinal, entry, checked))
        })
    }

    /// Adds the verdict to an allocation that is not cooling.
    fn judge(
        &mut self,
        out: &mut CheckedAllocation,
        id: BlockId,
        block: &CachedBlock,
        ordinal: u32,
        entry: &Attribute,
    ) {
        let slot = u16::try_from(ordinal).ok().and_then(|o| block.slot(o));
        let Some(slot) = slot else { return };
        let loaded = self.loaded;
        let cache = &loaded.cache;
        let member = cache.member(block, slot, self.now);
        out.node = slot.node().map(|n| cache.node_text(n).into());
        out.owner = cache
            .owner_text(slot)
            .or_else(|| entry.active.get("type").cloned());
        out.verdict = member.verdict.kind();
        out.judged = member.verdict;
        out.rule = member.verdict.rule();
        out.why = member.verdict.reason().into();
        if member.verdict.leak().is_some() {
            let at = AllocRef {
                block: id,
                ordinal: slot.ordinal,
            };
            let (state, held) =
                loaded.leak_state_with(&mut self.units, at, member.wait, self.limits, self.now);
            out.state = Some(state);
            out.is_kept = held.is_some();
            if let Some(by) = held {
                out.why = format!("{}; {}", out.why, by.reason());
            }
        }
    }
}

/// The allocations that are leaked or unknown. Nothing is shown of the others, so they need not be
/// read again.
pub(crate) struct Suspects {
    ordinals: BTreeMap<BlockCidr, BTreeSet<u32>>,
}

impl Suspects {
    /// Judges all allocations, and counts those in `summary` that are in use or cooling.
    pub(crate) fn find(loaded: &Loaded, now: Time, summary: &mut CheckSummary) -> Self {
        let cache = &loaded.cache;
        let mut ordinals = BTreeMap::new();
        for (_, block) in cache.blocks() {
            let is_suspect =
                |slot: &&Slot| cache.member(block, slot, now).verdict.kind() != VerdictKind::InUse;
            let suspects = block.slots.iter().filter(is_suspect);
            let suspects: BTreeSet<u32> = suspects.map(|slot| slot.ordinal.into()).collect();
            for (kind, n) in [
                (
                    VerdictKind::InUse,
                    (block.slots.len() - suspects.len()) as u64,
                ),
                (VerdictKind::Cooling, block.cooling.into()),
            ] {
                if n > 0 {
                    *summary.verdicts.entry(kind.as_str()).or_default() += n;
                }
            }
            if !suspects.is_empty()
                && let Ok(cidr) = BlockCidr::new(block.cidr)
            {
                ordinals.insert(cidr, suspects);
            }
        }
        Self { ordinals }
    }

    fn contains(&self, cidr: BlockCidr, ordinal: u32) -> bool {
        let ordinals = self.ordinals.get(&cidr);
        ordinals.is_some_and(|ordinals| ordinals.contains(&ordinal))
    }

    fn addresses(&self) -> BTreeSet<IpAddr> {
        let blocks = self.ordinals.iter();
        blocks
            .flat_map(|(cidr, ordinals)| ordinals.iter().filter_map(|ordinal| cidr.ip(*ordinal)))
            .collect()
    }
}

/// Returns an allocation without its attributes, as if it were cooling.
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
        attributes: Attrs::new(),
        alternate: Attrs::new(),
        verdict: VerdictKind::Cooling,
        rule: Verdict::Cooling.rule(),
        why: Verdict::Cooling.reason().into(),
        state: None,
        is_kept: false,
        judged: Verdict::Cooling,
    }
}
