//! Compares blocks and affinities with each other. The blocks are the source of truth.

use std::collections::{BTreeMap, BTreeSet};

use ipam_accounting::facts::is_windows_handle;
use ipam_accounting::set::Ranges;

use super::confirm::contradicts;
use super::finding::{Finding, FindingKind, ObjectName, SubjectRow};
use super::unclear::Unclear;
use crate::clock::Time;
use crate::ids::{BlockCidr, Owner};
use crate::model::{AffinityKind, AffinityState, BlockKind};
use crate::store::{Revision, Row};

/// The part of a block that the checks need.
pub(super) struct Block {
    owner: Option<Owner>,
    /// Whether the block has allocated addresses, other than host reservations.
    occupied: bool,
    revision: Revision,
}

/// An attribute entry of a block whose addresses were released.
#[derive(Clone, Debug)]
pub(super) struct ReleasedEntry {
    pub(super) block: BlockCidr,
    pub(super) index: u32,
    pub(super) released_at: Time,
}

/// All blocks, with the findings about each block alone.
#[derive(Default)]
pub(super) struct BlockTable {
    blocks: BTreeMap<BlockCidr, Block>,
    /// When each attribute entry of a block was released.
    pub(super) released: Vec<ReleasedEntry>,
    findings: Vec<Finding>,
}

impl BlockTable {
    /// Adds a block and checks it.
    pub(super) fn add_row(&mut self, row: &Row<BlockKind>, reserved: &Ranges) {
        let name = ObjectName::of_block(row.key);
        for defect in row.value.structural_defects() {
            let kind = if defect.bad {
                FindingKind::BadObject
            } else {
                FindingKind::BlockInvalid
            };
            self.findings
                .push(Finding::new(kind, name.clone(), defect.message));
        }
        // An entry that no address uses does no harm, whatever it contains.
        let used = row.value.used_attributes();
        for (index, entry) in (0u32..).zip(&row.value.attributes) {
            if let Some(released_at) = entry.released_at
                && used.contains(&index)
            {
                self.released.push(ReleasedEntry {
                    block: row.key,
                    index,
                    released_at,
                });
            }
        }
        if row.value.affinity.is_none() && row.value.is_empty() {
            let finding = Finding::new(
                FindingKind::BlockUnownedEmpty,
                name.clone(),
                "the block is empty and has no owner",
            );
            self.findings
                .push(finding.about(SubjectRow::Block(row.key), Some(&row.revision)));
        }
        let live = row.value.allocated().filter(|(_, a)| {
            a.released_at.is_none() && !a.handle.as_deref().is_some_and(is_windows_handle)
        });
        let reserved: Vec<String> = live
            .filter_map(|(o, _)| row.key.ip(o))
            .filter(|ip| reserved.contains(*ip))
            .map(|ip| ip.to_string())
            .collect();
        if !reserved.is_empty() {
            let message = format!("reserved addresses are allocated: {}", reserved.join(", "));
            self.findings
                .push(Finding::new(FindingKind::ReservedAllocated, name, message));
        }
        self.blocks.insert(
            row.key,
            Block {
                owner: row.value.owner(),
                occupied: !row.value.is_empty(),
                revision: row.revision.clone(),
            },
        );
    }

    /// Returns whether a block was read.
    pub(super) fn has(&self, cidr: BlockCidr) -> bool {
        self.blocks.contains_key(&cidr)
    }

    /// Reports the findings about single blocks, and blocks that overlap, including undecodable
    /// ones.
    pub(super) fn report(&mut self, unclear: &Unclear, findings: &mut BTreeSet<Finding>) {
        findings.extend(std::mem::take(&mut self.findings));
        // In CIDR order, a block that contains others comes immediately before them.
        let mut enclosing: Option<BlockCidr> = None;
        let mut all = unclear.bad_blocks.clone();
        all.extend(self.blocks.keys());
        for cidr in all {
            match enclosing {
                Some(outer) if outer.net().contains(&cidr.net()) => {
                    findings.insert(Finding::new(
                        FindingKind::BlocksOverlap,
                        ObjectName::of_block(cidr),
                        format!("lies inside block {outer}"),
                    ));
                }
                _ => enclosing = Some(cidr),
            }
        }
    }
}

/// The part of an affinity that the checks need.
pub(super) struct Affinity {
    key: (Owner, BlockCidr),
    state: AffinityState,
    revision: Revision,
}

/// All affinities.
#[derive(Default)]
pub(super) struct AffinityTable(Vec<Affinity>);

impl AffinityTable {
    /// Adds an affinity.
    pub(super) fn add_row(&mut self, row: Row<AffinityKind>) {
        self.0.push(Affinity {
            key: row.key,
            state: row.value.state,
            revision: row.revision,
        });
    }

    /// Compares the affinities with the blocks. `half_deleted` holds the affinities whose rows
    /// are half-deleted.
    pub(super) fn report(
        &self,
        BlockTable { blocks, .. }: &BlockTable,
        unclear: &Unclear,
        half_deleted: &BTreeSet<(Owner, BlockCidr)>,
        findings: &mut BTreeSet<Finding>,
    ) {
        let mut owners = OwnersByBlock::new();
        for Affinity {
            key,
            state,
            revision,
        } in self.0.iter().filter(|a| !unclear.blocks.contains(&a.key.1))
        {
            let (owner, cidr) = key;
            owners.entry(*cidr).or_default().insert(owner);
            let (kind, message) = match blocks.get(cidr) {
                // The block may be one that cannot be decoded and whose CIDR is unknown.
                None if unclear.all_blocks => continue,
                None if *state == AffinityState::Pending => (
                    FindingKind::AffinityPendingWithoutBlock,
                    "the affinity is pending, and its block does not exist".into(),
                ),
                None => (
                    FindingKind::AffinityWithoutBlock,
                    "the affinity's block does not exist".into(),
                ),
                Some(block) if block.owner.as_ref() != Some(owner) => {
                    let actual_owner = block
                        .owner
                        .as_ref()
                        .map_or_else(|| "no owner".into(), ToString::to_string);
                    (
                        FindingKind::AffinityStale,
                        format!("the block belongs to {actual_owner}"),
                    )
                }
                Some(block) if contradicts(*state, block.occupied) => (
                    FindingKind::AffinityState,
                    format!("{}, although the block has addresses", state.as_str()),
                ),
                Some(_) => continue,
            };
            let subject = SubjectRow::Affinity(owner.clone(), *cidr);
            findings.insert(
                Finding::new(kind, ObjectName::of_affinity(key), message)
                    .about(subject, Some(revision)),
            );
        }
        report_duplicate_affinities(&owners, blocks, findings);
        report_blocks_without_affinity(&owners, blocks, unclear, half_deleted, findings);
    }
}

/// The owners that have an affinity for each block.
type OwnersByBlock<'a> = BTreeMap<BlockCidr, BTreeSet<&'a Owner>>;

fn report_duplicate_affinities(
    owners: &OwnersByBlock<'_>,
    blocks: &BTreeMap<BlockCidr, Block>,
    findings: &mut BTreeSet<Finding>,
) {
    for (cidr, claimants) in owners.iter().filter(|(_, claimants)| claimants.len() > 1) {
        let names = claimants
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(", ");
        let finding = Finding::new(
            FindingKind::DuplicateAffinity,
            ObjectName::of_block(*cidr),
            format!("has affinities for several owners ({names})"),
        );
        findings.insert(finding.about(
            SubjectRow::Block(*cidr),
            blocks.get(cidr).map(|block| &block.revision),
        ));
    }
}

fn report_blocks_without_affinity(
    owners: &OwnersByBlock<'_>,
    blocks: &BTreeMap<BlockCidr, Block>,
    unclear: &Unclear,
    half_deleted: &BTreeSet<(Owner, BlockCidr)>,
    findings: &mut BTreeSet<Finding>,
) {
    for (&cidr, block) in blocks {
        let Some(owner) = &block.owner else {
            continue;
        };
        let has_row = owners.get(&cidr).is_some_and(|o| o.contains(owner));
        let excused = unclear.all_affinities
            || unclear.blocks.contains(&cidr)
            || half_deleted.contains(&(owner.clone(), cidr));
        if !has_row && !excused {
            let message = format!("belongs to {owner}, which has no affinity for the block");
            let finding = Finding::new(
                FindingKind::BlockWithoutAffinity,
                ObjectName::of_block(cidr),
                message,
            );
            findings.insert(finding.about(SubjectRow::Block(cidr), Some(&block.revision)));
        }
    }
}
