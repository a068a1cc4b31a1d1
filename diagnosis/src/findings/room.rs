//! The steps for findings about a lack of room. They are those that the diagnosis gives for the
//! pods that lack it.

use std::collections::{BTreeMap, BTreeSet};

use ipam::audit::{AnyFinding, AnyFindingKind, FindingKind};
use ipam::capacity::Survey;
use ipam::pools::Family;
use ipam::selector::Labels;

use super::Remedies;
use crate::calico_node::restart_calico;
use crate::fatal_reservation::FatalReservation;
use crate::naming::{NamedBy, Naming, namespaces_of};
use crate::need::{Need, Tight};
use crate::placement::Host;
use crate::room::Key;
use crate::room_advice::RoomAdvice;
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
    fn new(
        facts: &Facts<'a>,
        advice: &RoomAdvice<'_>,
        mut survey: Survey,
        findings: impl IntoIterator<Item = &'a AnyFinding>,
    ) -> Self {
        let mut shortages = BTreeMap::<Key, Shortage<'a>>::new();
        for finding in findings {
            let mut needs = failing_needs(facts, &mut survey, finding);
            needs.retain(|tight| tight.is_short_of(1));
            let helps_tunnel = |pods: &Tight| advice.tunnels().can_use(finding, &pods.room.pools);
            if let Some(tunnel) = advice.tunnels().get(finding)
                && !needs.iter().any(helps_tunnel)
            {
                needs = vec![tunnel.clone()];
            }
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

/// Returns the requests of pods that fail according to a finding, or may fail beside its tunnel.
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
            .get_or_init(|| self.plan_room(self.facts.findings.unwrap_or_default()))
    }

    /// Leaves out the remedies for pods without room, for which the diagnosis has its own problems.
    pub(super) fn plan_room_only_for_tunnels(&mut self) {
        let findings = self.facts.findings.unwrap_or_default().iter();
        let of_tunnels: Vec<_> = findings
            .filter(|f| f.kind.basic() == Some(FindingKind::TunnelWithoutRoom))
            .collect();
        let room = if of_tunnels.is_empty() {
            RoomRemedies::default()
        } else {
            self.plan_room(of_tunnels)
        };
        self.room = room.into();
    }

    fn plan_room(&self, findings: impl IntoIterator<Item = &'a AnyFinding>) -> RoomRemedies<'a> {
        let (Some(advice), Some(capacity)) = (self.advice(), self.facts.capacity) else {
            return RoomRemedies::default();
        };
        let survey = capacity.survey(self.facts.observed_at());
        RoomRemedies::new(&self.facts, advice, survey, findings)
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

    /// Returns the steps for the tunnels that meet a shortage.
    pub(super) fn make_room_for_tunnels(
        &self,
        shortage: Option<usize>,
        findings: &[&AnyFinding],
    ) -> Vec<Step> {
        if shortage.is_none() {
            return Trial::ask_doctor();
        }
        let nodes = findings.iter().map(|finding| finding.object.name.as_str());
        let mut restarts = restart_calico(&self.facts, nodes, "assigns the node's tunnel address");
        if let Some(first) = restarts.first_mut()
            && FatalReservation::find(&self.facts).is_none()
        {
            first
                .conditions
                .push("the steps above have made an address available".into());
        }
        [self.room().steps(shortage), restarts].concat()
    }
}
