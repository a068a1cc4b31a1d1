//! Affinities that cut off the pods of another node's block.
//!
//! Nothing that is read shows whether Calico routes with BGP, so only a block in a VXLAN pool is known
//! to be unaffected.

use std::collections::BTreeSet;

use ipam::audit::{AnyFinding, FindingKind, SubjectRow};
use ipam_accounting::inventory::{BlockOwner, CachedBlock};
use ipam_objects::names::affinity_name;
use ipam_objects::wire::Encapsulation;

use super::Remedies;
use super::cause::address;
use crate::cut_off::{announced_affinity, pod_at};
use crate::step::first_steps;
use crate::{Step, changes, unprotected};

/// An affinity of an existing node for a block that another node owns.
pub(super) struct StaleAffinity<'a> {
    node: &'a str,
    block: &'a CachedBlock,
}

impl<'a> Remedies<'a> {
    /// Returns whether a finding is about an affinity that may cut pods off, or says that the block
    /// of such an affinity has several.
    pub(super) fn is_about_stale_affinity(&self, finding: &AnyFinding) -> bool {
        let row = finding.subject.as_ref().map(|subject| &subject.row);
        let (Some(FindingKind::DuplicateAffinity), Some(SubjectRow::Block(cidr))) =
            (finding.kind.basic(), row)
        else {
            return self.stale_affinity(finding).is_some();
        };
        let blackholed = self.blackholed.get_or_init(|| {
            let findings = self.facts.findings.unwrap_or_default().iter();
            findings
                .filter_map(|finding| self.stale_affinity(finding))
                .map(|stale| stale.block.cidr)
                .collect()
        });
        blackholed.contains(&cidr.net())
    }

    /// Returns the affinity of a finding, if it may cut pods off.
    fn stale_affinity(&self, finding: &AnyFinding) -> Option<StaleAffinity<'a>> {
        let cache = self.facts.cache;
        let (id, cidr) = announced_affinity(cache, finding)?;
        let (_, block) = cache.block_of(cidr)?;
        let node = cache.node_text(id);
        let is_harmful = matches!(block.owner, BlockOwner::Host(owner) if owner != id)
            && self.pods_in(block).next().is_some()
            && !self.is_in_vxlan_pool(block);
        is_harmful.then_some(StaleAffinity { node, block })
    }

    fn is_in_vxlan_pool(&self, block: &CachedBlock) -> bool {
        self.facts.pools.iter().any(|row| {
            let cidr = row.value.cidr.as_ref();
            cidr.is_ok_and(|cidr| cidr.contains(&block.cidr))
                && Encapsulation::read(row).is_some_and(|modes| modes.vxlan)
        })
    }

    fn pods_in(&self, block: &'a CachedBlock) -> impl Iterator<Item = &'a str> {
        let cache = self.facts.cache;
        block
            .slots
            .iter()
            .filter_map(move |slot| pod_at(cache, block, slot))
            .map(|pod| cache.pod_text(pod))
    }

    /// Returns the pods that the affinities of these findings may cut off, each once.
    pub(super) fn pods_behind_stale_affinities(&self, findings: &[&AnyFinding]) -> Vec<&'a str> {
        let pods: BTreeSet<_> = findings
            .iter()
            .filter_map(|finding| self.stale_affinity(finding))
            .flat_map(|stale| self.pods_in(stale.block))
            .collect();
        pods.into_iter().collect()
    }

    /// Returns the steps that delete the affinities of these findings, after the adoption of the
    /// addresses that their nodes still use in the blocks.
    pub(super) fn delete_stale_affinities(&self, findings: &[&AnyFinding]) -> Vec<Step> {
        let all: Vec<_> = findings
            .iter()
            .filter_map(|finding| self.stale_affinity(finding))
            .collect();
        let mut steps: Vec<_> = self.adoption_in(&all).into_iter().collect();
        let resource = self.facts.resource("blockaffinities");
        steps.extend(first_steps(all.iter().map(
            |StaleAffinity { node, block }| {
                let object = format!("{resource}/{}", affinity_name(node, block.cidr));
                let text = format!(
                    "delete the affinity of node {node} for block {}",
                    block.cidr
                );
                Step::run(text, changes::delete_affinity().value(object))
                    .with_effect("restores the routes, and changes no allocation")
            },
        )));
        steps
    }

    /// Returns the adoption, if addresses of these blocks are in use without an allocation.
    fn adoption_in(&self, all: &[StaleAffinity<'_>]) -> Option<Step> {
        let is_in_blocks = |ip| all.iter().any(|stale| stale.block.cidr.contains(&ip));
        let findings: Vec<_> = self
            .facts
            .findings?
            .iter()
            .filter(|finding| finding.kind.basic() == Some(FindingKind::UsedUnallocated))
            .filter(|finding| address(finding).is_some_and(is_in_blocks))
            .collect();
        if findings.is_empty() {
            return None;
        }
        unprotected::adoption(&unprotected::cases_of(&self.facts, &findings), None)
    }
}
