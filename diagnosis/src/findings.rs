//! Turns the findings of an audit into problems: one for each cause, with steps that name the
//! objects.

mod affinities;
mod cause;
mod overlaps;
mod reservations;
mod restarts;
mod room;
mod services;
mod steps;
mod wording;

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use ipam::audit::{AnyFinding, AnyFindingKind, FindingKind};
use ipam::pools::Family;

use self::cause::Cause;
use self::room::RoomRemedies;
use self::services::AllocationsByService;
use crate::cut_off::LostTunnels;
use crate::placement::FAMILIES;
use crate::restarts::Restarts;
use crate::room_advice::RoomAdvice;
use crate::trial::Trial;
use crate::{Affected, Facts, Problem, Step, runbooks};

/// Maximum number of findings that a problem quotes.
const QUOTED: usize = 3;

/// Findings that have one cause.
#[derive(Clone, Debug)]
pub struct FindingGroup<'f> {
    /// The findings, in their given order.
    pub findings: Vec<&'f AnyFinding>,
    /// What to do about them.
    pub steps: Vec<Step>,
}

/// The remedies for findings. That of one finding can depend on the others in [`Facts::findings`]:
/// the restart of a pod does not help while another plugin serves its node.
pub struct Remedies<'a> {
    facts: Facts<'a>,
    /// Names of the nodes that another plugin serves.
    foreign_nodes: BTreeSet<&'a str>,
    families_without_pool: BTreeSet<Family>,
    /// Names of the nodes that are not ready, and keep calico-node from starting on another one.
    twins: BTreeSet<&'a str>,
    /// Addresses that are in use without an allocation.
    unallocated: BTreeSet<&'a str>,
    /// Names of the pools that overlap a pool with another block size.
    overlapping_pools: BTreeSet<&'a str>,
    /// Whether a pod or tunnel uses the address of a node.
    is_node_hit: bool,
    /// Whether a pod or tunnel uses a cluster IP.
    is_service_hit: bool,
    restarts: OnceCell<Option<Restarts<'a>>>,
    /// The cluster as it is; `None` if the facts lack the objects for a trial.
    trial: Option<Trial<'a>>,
    advice: OnceCell<Option<RoomAdvice<'a>>>,
    room: OnceCell<RoomRemedies<'a>>,
    lost_tunnels: OnceCell<Vec<LostTunnels<'a>>>,
    services: OnceCell<AllocationsByService<'a>>,
    /// The blocks whose pods a stale affinity may cut off.
    blackholed: OnceCell<BTreeSet<ipnet::IpNet>>,
    /// The steps that restore the traffic for a cause. Thousands of findings may need the same.
    cures: RefCell<BTreeMap<Cause, Vec<Step>>>,
}

impl<'a> Remedies<'a> {
    /// Relates the findings of a cluster to each other.
    pub fn new(facts: &Facts<'a>) -> Self {
        let mut remedies = Self {
            facts: *facts,
            foreign_nodes: BTreeSet::new(),
            families_without_pool: BTreeSet::new(),
            twins: BTreeSet::new(),
            unallocated: BTreeSet::new(),
            overlapping_pools: BTreeSet::new(),
            is_node_hit: false,
            is_service_hit: false,
            restarts: OnceCell::new(),
            trial: Trial::new(facts),
            advice: OnceCell::new(),
            room: OnceCell::new(),
            lost_tunnels: OnceCell::new(),
            services: OnceCell::new(),
            blackholed: OnceCell::new(),
            cures: RefCell::default(),
        };
        for finding in facts.findings.unwrap_or_default() {
            let name = finding.object.name.as_str();
            match finding.kind {
                AnyFindingKind::OtherPlugin => remedies.foreign_nodes.extend([name]),
                AnyFindingKind::NoPool => remedies.families_without_pool.extend(finding.family),
                AnyFindingKind::TunnelMissing => {
                    let twins = finding.nodes.iter().map(String::as_str);
                    remedies.twins.extend(twins);
                }
                AnyFindingKind::Basic(FindingKind::NodeAddressUsed) => remedies.is_node_hit = true,
                AnyFindingKind::Basic(FindingKind::UsedUnallocated) => {
                    remedies.unallocated.extend([name])
                }
                AnyFindingKind::PoolsOverlap => {
                    remedies.overlapping_pools.extend(names_of(finding));
                }
                AnyFindingKind::ServiceAddressUsed => remedies.is_service_hit = true,
                _ => {}
            }
        }
        remedies
    }

    /// Groups findings by their cause, the worst first.
    pub fn groups<'f>(&self, findings: &'f [AnyFinding]) -> Vec<FindingGroup<'f>> {
        let group = |(cause, findings): (Cause, Vec<&'f AnyFinding>)| FindingGroup {
            steps: self.steps(&cause, &findings),
            findings,
        };
        self.by_cause(findings).into_iter().map(group).collect()
    }

    /// Returns what to do about one finding.
    pub fn steps_for(&self, finding: &AnyFinding) -> Vec<Step> {
        let cause = self.cause(finding);
        if let Cause::Room(Some(_)) = cause
            && let Some(steps) = self.room().of_namespace(finding)
        {
            return steps;
        }
        self.steps(&cause, &[finding])
    }

    /// Returns the pods that have lost their tunnels because a pool is closed, if there are any.
    fn tunnels_lost_with(&self, pool: &str) -> Option<&LostTunnels<'a>> {
        let all = self.lost_tunnels.get_or_init(|| {
            FAMILIES
                .into_iter()
                .flat_map(|family| LostTunnels::find(&self.facts, family))
                .collect()
        });
        all.iter().find(|lost| lost.pool() == Some(pool))
    }

    fn by_cause<'f>(&self, findings: &'f [AnyFinding]) -> BTreeMap<Cause, Vec<&'f AnyFinding>> {
        let mut groups = BTreeMap::<Cause, Vec<&AnyFinding>>::new();
        for finding in findings {
            groups.entry(self.cause(finding)).or_default().push(finding);
        }
        groups
    }

    fn problem(&self, cause: &Cause, findings: &[&AnyFinding]) -> Option<Problem> {
        // `LostTunnels` reports such a pool, with all pods that depend on it.
        if let Cause::DisabledPool(pool) | Cause::DeletingPool(pool) = cause
            && self.tunnels_lost_with(pool).is_some()
        {
            return None;
        }
        let objects = match cause {
            Cause::StaleAffinity => self.pods_behind_stale_affinities(findings),
            _ => self.affected(cause, findings),
        };
        let quote = |finding: &&AnyFinding| format!("{}: {}", finding.object, finding.message);
        // Findings about nodes and pairs of pools show the cause, and the others only its symptoms.
        let mut quoted = findings.to_vec();
        quoted.sort_by_key(|finding| {
            let shows_cause =
                finding.object.kind == "Node" || finding.kind == AnyFindingKind::PoolsOverlap;
            (!shows_cause, !is_problem(finding))
        });
        let mut evidence: Vec<_> = quoted.iter().take(QUOTED).map(quote).collect();
        if matches!(cause, Cause::NodeNetwork { .. } | Cause::NodeBlock) {
            let nat = "until you replace this pool, traffic from pods to the node network is not \
                source-NATed";
            evidence.insert(1, nat.into());
        }
        if *cause == Cause::OutsidePools {
            let routes = "if a pool was deleted, its pods may have lost their routes";
            evidence.insert(1, format!("{routes}. See {}", runbooks::LOST_POOL));
        }
        Some(Problem {
            affected: Affected::of(&objects),
            evidence,
            steps: self.steps(cause, findings),
            ..self.summary(cause, objects.len())?
        })
    }

    /// Returns the names of the objects that the summary of a cause counts, each once.
    fn affected<'f>(&self, cause: &Cause, findings: &[&'f AnyFinding]) -> Vec<&'f str> {
        let counted_kind = match cause {
            Cause::OtherPlugin => Some(AnyFindingKind::OtherPlugin),
            Cause::NodeAddressTaken => Some(AnyFindingKind::TunnelMissing),
            Cause::NodeNetwork { is_hit: true } => {
                Some(AnyFindingKind::Basic(FindingKind::NodeAddressUsed))
            }
            Cause::ServiceNetwork { is_hit: true } => Some(AnyFindingKind::ServiceAddressUsed),
            _ => None,
        };
        let mut seen = BTreeSet::new();
        let counted = findings
            .iter()
            .filter(|f| counted_kind.is_none_or(|kind| f.kind == kind));
        let names = counted.flat_map(|finding| names_of(finding));
        names.filter(|name| seen.insert(*name)).collect()
    }
}

/// Returns the name of the object of a finding, and for overlapping pools also the other pool.
fn names_of(finding: &AnyFinding) -> Vec<&str> {
    let mut names = vec![finding.object.name.as_str()];
    if let AnyFindingKind::PoolsOverlap | AnyFindingKind::PoolsShareBlocks = finding.kind {
        names.extend(finding.pools.iter().map(String::as_str));
    }
    names
}

fn is_problem(finding: &AnyFinding) -> bool {
    finding.kind.severity() > ipam::audit::Severity::Info
}

/// Returns the problems that the findings show, except those that other parts of the diagnosis
/// report with more knowledge.
pub(crate) fn problems(facts: &Facts<'_>) -> Vec<Problem> {
    let mut remedies = Remedies::new(facts);
    remedies.plan_room_only_for_tunnels();
    let groups = remedies.by_cause(facts.findings.unwrap_or_default());
    let mut problems = Vec::from_iter(crate::unprotected::problems(facts, |cases, cost| {
        remedies.protect_despite(cases, cost)
    }));
    problems.extend(
        groups
            .iter()
            .filter_map(|(cause, findings)| remedies.problem(cause, findings)),
    );
    problems.extend(remedies.pools_in_service_cidr());
    problems
}

#[cfg(test)]
mod tests;
