//! Compares handles with the blocks. To save memory no row is kept: each handle id is stored once,
//! and the counts are stored in large vectors.

use std::collections::BTreeSet;

use hashbrown::HashMap;
use ipam_accounting::facts::{is_windows_handle, sanitise};
use ipam_accounting::plural::quantity;

use super::finding::{Finding, FindingKind, ObjectName, SubjectRow};
use super::handle_ids::HandleIds;
use super::rows::BlockTable;
use super::unclear::Unclear;
use crate::ids::{BlockCidr, HandleId};
use crate::model::{BlockKind, Handle, HandleKind};
use crate::store::{Revision, Row};

/// End positions of a handle's data in the vectors of [`HandleTable`]. The data begins where that
/// of the previous row ends.
struct RowEnds {
    revision: u32,
    counts: u32,
}

/// Number of addresses that a handle counts in a block, and that the block has of the handle.
struct Count {
    block: u32,
    counted: i64,
    held: u32,
}

/// Addresses of a handle in a block that the handle does not name, or of a handle without a row.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Uncounted {
    handle: u32,
    block: u32,
    held: u32,
}

/// What a handle counts in a block, beside what the block has of the handle.
struct Comparison {
    cidr: BlockCidr,
    counted: i64,
    held: u32,
}

/// All handles. The rows of the handles must be added before the blocks.
#[derive(Default)]
pub(super) struct HandleTable {
    /// Handle ids by number. Handles with a row come first, in the order of `rows`.
    ids: HandleIds,
    rows: Vec<RowEnds>,
    revisions: String,
    counts: Vec<Count>,
    uncounted: Vec<Uncounted>,
    blocks: Vec<BlockCidr>,
    numbers: HashMap<BlockCidr, u32>,
}

/// Converts a length to a vector index of four bytes, which is enough for all handles of a store.
fn to_index(len: usize) -> u32 {
    u32::try_from(len).expect("a store has fewer than 2^32 handles and blocks")
}

impl HandleTable {
    /// Adds the row of a handle.
    pub(super) fn add_row(&mut self, row: &Row<HandleKind>) {
        let number = self.ids.number(row.key.as_str());
        if number as usize != self.rows.len() {
            // A duplicate, which a store never returns: it has one row per key.
            return;
        }
        let Handle { id: _, blocks } = &row.value;
        for (cidr, counted) in blocks {
            let block = self.block_number(*cidr);
            self.counts.push(Count {
                block,
                counted: *counted,
                held: 0,
            });
        }
        self.revisions.push_str(&row.revision.0);
        self.rows.push(RowEnds {
            revision: to_index(self.revisions.len()),
            counts: to_index(self.counts.len()),
        });
    }

    fn block_number(&mut self, cidr: BlockCidr) -> u32 {
        let blocks = &mut self.blocks;
        *self.numbers.entry(cidr).or_insert_with(|| {
            blocks.push(cidr);
            to_index(blocks.len() - 1)
        })
    }

    /// Adds the addresses of a block to the counts of their handles.
    pub(super) fn add_block(&mut self, row: &Row<BlockKind>) {
        let block = self.block_number(row.key);
        let handles = row
            .value
            .allocated()
            .filter(|(_, entry)| entry.released_at.is_none())
            .filter_map(|(_, entry)| entry.handle.as_deref())
            .filter(|h| !is_windows_handle(h));
        let mut held: Vec<u32> = handles.map(|h| self.ids.number(sanitise(h))).collect();
        held.sort_unstable();
        for same_handle in held.chunk_by(|a, b| a == b) {
            let handle = same_handle[0];
            let held = to_index(same_handle.len());
            let counts = self.counts_of(handle as usize);
            match self.counts[counts].iter_mut().find(|c| c.block == block) {
                Some(count) => count.held += held,
                None => self.uncounted.push(Uncounted {
                    handle,
                    block,
                    held,
                }),
            }
        }
    }

    /// Discards what was added from blocks.
    pub(super) fn forget_blocks(&mut self) {
        self.counts.iter_mut().for_each(|c| c.held = 0);
        self.uncounted.clear();
    }

    fn counts_of(&self, handle: usize) -> std::ops::Range<usize> {
        let end = |row: usize| self.rows.get(row).map_or(0, |r| r.counts as usize);
        if handle < self.rows.len() {
            handle.checked_sub(1).map_or(0, end)..end(handle)
        } else {
            0..0
        }
    }

    fn revision(&self, handle: usize) -> Revision {
        let start = handle
            .checked_sub(1)
            .map_or(0, |before| self.rows[before].revision as usize);
        Revision(self.revisions[start..self.rows[handle].revision as usize].into())
    }

    /// Compares every handle with the blocks. `half_deleted` holds the handles whose rows are
    /// half-deleted.
    pub(super) fn report(
        mut self,
        blocks: &BlockTable,
        unclear: &Unclear,
        half_deleted: &BTreeSet<HandleId>,
        findings: &mut BTreeSet<Finding>,
    ) {
        self.uncounted.sort_unstable();
        let mut uncounted = self
            .uncounted
            .chunk_by(|a, b| a.handle == b.handle)
            .peekable();
        for handle in 0..to_index(self.rows.len()) {
            let more = uncounted
                .next_if(|same_handle| same_handle[0].handle == handle)
                .unwrap_or_default();
            self.check_row(handle, more, blocks, unclear, findings);
        }
        for same_handle in uncounted {
            let handle = self.ids.id(same_handle[0].handle);
            if unclear.all_handles
                || unclear.handles.contains(handle.as_str())
                || half_deleted.contains(&handle)
            {
                continue;
            }
            let blocks: BTreeSet<BlockCidr> = same_handle
                .iter()
                .map(|u| self.blocks[u.block as usize])
                .collect();
            let message = format!(
                "does not exist, although addresses in {} are allocated to it",
                join_blocks(&blocks)
            );
            let finding = Finding::new(
                FindingKind::HandleMissing,
                ObjectName::of_handle(&handle),
                message,
            );
            findings.insert(finding.about(
                SubjectRow::Handle(handle, blocks.into_iter().collect()),
                None,
            ));
        }
    }

    fn check_row(
        &self,
        handle: u32,
        uncounted: &[Uncounted],
        blocks: &BlockTable,
        unclear: &Unclear,
        findings: &mut BTreeSet<Finding>,
    ) {
        let counts = &self.counts[self.counts_of(handle as usize)];
        let held = !uncounted.is_empty() || counts.iter().any(|c| c.held > 0);
        if held && uncounted.is_empty() && counts.iter().all(|c| c.counted == i64::from(c.held)) {
            return;
        }
        let named: BTreeSet<BlockCidr> = counts
            .iter()
            .map(|c| self.blocks[c.block as usize])
            .collect();
        // A block that cannot be decoded may have addresses of the handle.
        let is_known = |cidr: BlockCidr| {
            !unclear.bad_blocks.contains(&cidr) && (!unclear.all_blocks || blocks.has(cidr))
        };
        let mut known = self.comparisons(counts, uncounted);
        known.retain(|comparison| is_known(comparison.cidr));
        let cidrs: BTreeSet<BlockCidr> = known.iter().map(|comparison| comparison.cidr).collect();
        let id = self.ids.id(handle);
        let seen = self.revision(handle as usize);
        let name = ObjectName::of_handle(&id);
        let subject = || SubjectRow::Handle(id.clone(), cidrs.iter().copied().collect());
        if !held && !unclear.all_blocks && named.iter().all(|c| is_known(*c)) {
            let message = format!(
                "refers to {}, but no address is allocated to this handle",
                join_blocks(&named)
            );
            findings.insert(
                Finding::new(FindingKind::HandleOrphan, name, message)
                    .about(subject(), Some(&seen)),
            );
            return;
        }
        for Comparison {
            cidr,
            counted,
            held,
        } in known
        {
            if counted == i64::from(held) {
                continue;
            }
            let message = format!(
                "counts {} in block {cidr}, but the block has {held}",
                quantity(counted, "address", "addresses")
            );
            findings.insert(
                Finding::new(FindingKind::HandleCount, name.clone(), message)
                    .about(subject(), Some(&seen)),
            );
        }
    }

    /// Returns the numbers of each block that a handle names, or that has addresses of it.
    fn comparisons(&self, counts: &[Count], uncounted: &[Uncounted]) -> Vec<Comparison> {
        let named = counts.iter().map(|count| Comparison {
            cidr: self.blocks[count.block as usize],
            counted: count.counted,
            held: count.held,
        });
        let unnamed = uncounted.iter().map(|uncounted| Comparison {
            cidr: self.blocks[uncounted.block as usize],
            counted: 0,
            held: uncounted.held,
        });
        named.chain(unnamed).collect()
    }
}

fn join_blocks(blocks: &BTreeSet<BlockCidr>) -> String {
    blocks
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(", ")
}
