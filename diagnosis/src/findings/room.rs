//! The steps for findings about a lack of room. They are those that the diagnosis gives for the
//! pods that lack it.

use std::collections::{BTreeMap, BTreeSet};

use ipam::audit::{AnyFinding, AnyFindingKind, FindingKind};
use ipam::capacity::Survey;
use ipam::pools::{Family, Use, enabled};
use ipam::selector::Labels;

use super::Remedies;
use crate::calico_node::restart_calico;
use crate::naming::{NamedBy, Naming, namespaces_of};
use crate::need::Need;
use crate::placement::Host;
use crate::room::Key;
use crate::room_advice::{RoomAdvice, Tight};
use crate::trial::Trial;
use crate::{Facts, Step};

/// The remedies for the shortages of a cluster. Each serves all who meet its shortage.
#[derive(Debug, Default)]
pub(super) struct RoomRemedies<'a> {
    steps: Vec<Vec<Step>>,
    /// Index into `steps`.
    by_finding: BTreeMap<&'a AnyFinding, usize>,
    /// Index into `steps` for each family without a pool.
    by_family: BTreeMap<Family, usize>,
    /// For the finding of a namespace, the steps of its shortage without the commands that concern
    /// only other namespaces.
    of_namespaces: BTreeMap<&'a AnyFinding, Vec<Step>>,
}

#[derive(Default)]
struct Shortage<'a> {
    findings: Vec<&'a AnyFinding>,
    needs: Vec<Tight>,
}

impl<'a> RoomRemedies<'a> {
    fn new(facts: &Facts<'a>, advice: &RoomAdvice<'_>, mut survey: Survey) -> Self {
        let mut shortages = BTreeMap::<Key, Shortage<'a>>::new();
        for finding in facts.findings.unwrap_or_default() {
            let mut needs = failing_needs(facts, &mut survey, finding);
            needs.retain(|tight| tight.need.unusable.is_some() || tight.room.total() == 0);
            if let Some(Tight { node, need, room }) = needs.first() {
                let shortage = shortages
                    .entry(Key::of(facts, *node, need, room))
                    .or_default();
                shortage.findings.push(finding);
                shortage.needs.extend(needs);
            }
        }
        let mut remedies = Self::default();
        for Shortage { findings, needs } in shortages.into_values() {
            let index = remedies.steps.len();
            let steps = advice.steps(&needs);
            remedies
                .of_namespaces
                .extend(by_namespace(&findings, &steps));
            remedies.steps.push(steps);
            for finding in findings {
                remedies.by_finding.insert(finding, index);
                if finding.kind == AnyFindingKind::NoPool {
                    remedies
                        .by_family
                        .extend(finding.family.map(|family| (family, index)));
                }
            }
        }
        remedies
    }

    pub(super) fn of_finding(&self, finding: &AnyFinding) -> Option<usize> {
        self.by_finding.get(finding).copied()
    }

    pub(super) fn of_namespace(&self, finding: &AnyFinding) -> Option<Vec<Step>> {
        self.of_namespaces.get(finding).cloned()
    }

    pub(super) fn of_family(&self, family: Family) -> Option<usize> {
        self.by_family.get(&family).copied()
    }

    /// Returns the steps of a shortage, or without an index the way to find them.
    pub(super) fn steps(&self, index: Option<usize>) -> Vec<Step> {
        let known = index.and_then(|index| self.steps.get(index)).cloned();
        known.unwrap_or_else(Trial::ask_doctor)
    }
}

/// Returns each finding of a namespace with those of the steps that it needs. With all of them, the
/// advice for the findings would grow with the square of their number.
fn by_namespace<'a>(
    findings: &[&'a AnyFinding],
    steps: &[Step],
) -> Vec<(&'a AnyFinding, Vec<Step>)> {
    let mut common = Vec::new();
    let mut own = BTreeMap::<&str, usize>::new();
    for (at, step) in steps.iter().enumerate() {
        match namespaces_of(step) {
            [] => common.push(at),
            names => own.extend(names.iter().map(|name| (name.as_str(), at))),
        }
    }
    let with_steps = |finding: &'a AnyFinding| {
        let mut needed: BTreeSet<_> = common.iter().collect();
        needed.insert(own.get(finding.object.name.as_str())?);
        Some((
            finding,
            needed.iter().map(|at| steps[**at].clone()).collect(),
        ))
    };
    let findings = findings.iter().copied();
    findings
        .filter(|finding| finding.kind == AnyFindingKind::NamespaceWithoutRoom)
        .filter_map(with_steps)
        .collect()
}

/// Returns the requests of which a finding says that they fail.
fn failing_needs(facts: &Facts<'_>, survey: &mut Survey, finding: &AnyFinding) -> Vec<Tight> {
    let Some(family) = finding.family else {
        return Vec::new();
    };
    let cache = facts.cache;
    let name = &finding.object.name;
    let (nodes, naming) = match finding.kind {
        AnyFindingKind::NoPool => (cache.live_nodes().collect::<Vec<_>>(), None),
        AnyFindingKind::NamespaceWithoutRoom => {
            let naming = Naming {
                by: NamedBy::Namespace(name.clone()),
                entries: finding.pools.clone(),
            };
            let nodes = finding.nodes.iter().filter_map(|node| cache.node_id(node));
            (nodes.collect(), Some(naming))
        }
        AnyFindingKind::Basic(FindingKind::NodeWithoutRoom | FindingKind::TunnelWithoutRoom) => {
            (Vec::from_iter(cache.node_id(name)), None)
        }
        _ => return Vec::new(),
    };
    let need = Need::named_in(facts.pools, family, Labels::new(), naming);
    let tight = |node| Tight {
        room: need.room(survey, &Host::of(cache, node)),
        need: need.clone(),
        node,
    };
    nodes.into_iter().map(tight).collect()
}

impl<'a> Remedies<'a> {
    fn advice(&self) -> Option<&RoomAdvice<'a>> {
        let advice = self.advice.get_or_init(|| RoomAdvice::new(&self.facts));
        advice.as_ref()
    }

    /// Returns the remedies for a lack of room, which are tried when the first is needed.
    pub(super) fn room(&self) -> &RoomRemedies<'a> {
        self.room
            .get_or_init(|| match (self.advice(), self.facts.capacity) {
                (Some(advice), Some(capacity)) => RoomRemedies::new(
                    &self.facts,
                    advice,
                    capacity.survey(self.facts.observed_at()),
                ),
                _ => RoomRemedies::default(),
            })
    }

    pub(super) fn end_borrowing(&self, family: Family, findings: &[&AnyFinding]) -> Vec<Step> {
        let Some(advice) = self.advice() else {
            return Trial::ask_doctor();
        };
        let cache = self.facts.cache;
        let nodes = findings
            .iter()
            .filter_map(|f| cache.node_id(&f.object.name));
        let blocks = nodes.flat_map(|node| cache.allocations_of(node));
        let blocks = blocks
            .filter(|(_, block, slot)| slot.tunnel().is_none() && Family::of(block.cidr) == family);
        let pools: BTreeSet<_> = blocks
            .map(|(_, block, _)| cache.pool_text(block.cidr))
            .collect();
        let pools: Vec<_> = pools.into_iter().map(String::from).collect();
        advice.end_borrowing(family, &pools, findings.len())
    }

    /// Returns the steps for tunnels without room. `shortage` is that of the pods of their nodes.
    pub(super) fn make_room_for_tunnels(
        &self,
        family: Family,
        shortage: Option<usize>,
        findings: &[&AnyFinding],
    ) -> Vec<Step> {
        let mut steps = match (shortage, self.advice()) {
            (Some(_), _) => self.room().steps(shortage),
            (None, None) => Trial::ask_doctor(),
            (None, Some(advice)) => {
                let mut pools = enabled(self.facts.pools, family);
                pools.retain(|p| p.pool.allows(Use::Tunnel));
                let like: Vec<_> = pools.into_iter().map(|pool| pool.name).collect();
                advice.add_pool(
                    family,
                    &like,
                    findings.len(),
                    "provides addresses for the tunnels",
                )
            }
        };
        let nodes = findings.iter().map(|finding| finding.object.name.as_str());
        steps.extend(restart_calico(nodes, "assigns the node's tunnel address"));
        steps
    }
}
