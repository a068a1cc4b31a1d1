//! What each line of a diagnosis shows.
//!
//! A [`Figure`] is worded and judged from the same numbers, so that a line is never "ok" beside one
//! that is not, whether or not there is a problem for it.

mod mention;

use ipam::audit::{AnyFinding, FindingKind};
use ipam::pools::{Family, enabled};
use ipam_accounting::plural::{quantity, readable};
use ipam_accounting::tracker::Counts;

use self::mention::Mention;
use crate::problem::Figure;
use crate::room::{Shortages, Usage};
use crate::waiting::Waiting;
use crate::{Area, Facts, Fate, Forecast, Lock, Problem};

/// What a line shows if it counts nothing and has no problem.
const NONE: &str = "none";
/// Number of problems that a line names.
const FAULTS: usize = 2;

/// What the lines say beside the problems.
pub(crate) struct Figures<'a> {
    facts: &'a Facts<'a>,
    forecast: &'a Forecast<'a>,
    /// Pods that have waited for longer than a start takes.
    stuck_pods: usize,
    /// The other waiting pods.
    starting_pods: usize,
    /// Nodes on which some next pod gets no address.
    full_nodes: usize,
    /// Nodes on which only a few more pods get one.
    low_nodes: usize,
}

impl<'a> Figures<'a> {
    pub(crate) fn new(facts: &'a Facts<'a>, forecast: &'a Forecast<'a>) -> Self {
        Self {
            facts,
            forecast,
            stuck_pods: 0,
            starting_pods: 0,
            full_nodes: 0,
            low_nodes: 0,
        }
    }

    pub(crate) fn count(&mut self, waiting: &Waiting, shortages: &Shortages<'_>) {
        let stuck = waiting.pods.iter().filter(|pod| pod.is_stuck).count();
        self.stuck_pods = stuck + waiting.unexplained;
        self.starting_pods = waiting.pods.len() - stuck;
        self.full_nodes = shortages.full_nodes();
        self.low_nodes = shortages.low_nodes().map_or(0, |low| low.affected.count);
    }

    /// Returns the figures of an area, and what is wrong with it as far as they do not show that.
    pub(crate) fn of_area(&self, area: Area, problems: &[Problem]) -> Figure {
        let figure = match area {
            Area::Pools => Some(self.pools()),
            Area::Pods => self.pods(),
            Area::Conflicts => self.conflicts(),
            Area::Leaks => self.leaks(),
            Area::Nodes => Some(self.nodes()),
            Area::Lock => Some(match self.facts.lock {
                Lock::Locked { origin, .. } => Figure::bad(format!("locked {origin}")),
                Lock::Open | Lock::Unknown => Figure::fine("not locked"),
            }),
            Area::Operator => Some(self.facts.operator.summary()),
        };
        Figure {
            is_fine: figure.as_ref().is_none_or(|figure| figure.is_fine),
            text: with_faults(figure.map(|figure| figure.text), area, problems),
        }
    }

    fn pools(&self) -> Figure {
        let facts = self.facts;
        if facts.scope.assigner().is_none() {
            return Figure::bad("it is unclear whether pods use Calico's pools");
        }
        if let Some(other) = facts.scope.of_cluster() {
            return Figure::fine(format!("pods get their addresses from {}", other.name()));
        }
        let usable = [Family::V4, Family::V6]
            .map(|family| enabled(facts.pools, family))
            .concat();
        let pools = facts.cache.tracker.pools();
        let pools = pools.filter(|(name, ..)| usable.iter().any(|pool| pool.name == *name));
        let counts = pools.map(|(name, pool, _)| (name, facts.pool_counts(pool)));
        let fill = |counts: &Counts| counts.fill().unwrap_or_default();
        let Some((name, counts)) = counts.max_by(|a, b| fill(&a.1).total_cmp(&fill(&b.1))) else {
            return Figure::bad("no pool is enabled");
        };
        let usage = Usage {
            reserved: counts.reserved,
            free: counts.available,
            usable: counts.usable(),
            cooling: counts.cooling,
        };
        let free = format!(
            "{} of {} addresses free",
            readable(usage.free),
            readable(usage.usable)
        );
        Figure {
            text: match usable.len() {
                1 => format!("pool {name} has {free}"),
                count => format!("{count} enabled; the fullest, {name}, has {free}"),
            },
            is_fine: usage.free > 0 && !usage.is_nearly_full(),
        }
    }

    fn pods(&self) -> Option<Figure> {
        let starting = format!("{} just starting", self.starting_pods);
        match (self.stuck_pods, self.starting_pods) {
            (0, 0) => None,
            (0, _) => Some(Figure::fine(starting)),
            (stuck, 0) => Some(Figure::bad(format!("{stuck} stuck"))),
            (stuck, _) => Some(Figure::bad(format!("{stuck} stuck, {starting}"))),
        }
    }

    fn conflicts(&self) -> Option<Figure> {
        let findings = self.facts.findings.unwrap_or_default();
        let count = |kinds: &[FindingKind]| {
            let is_of = |f: &&AnyFinding| f.kind.basic().is_some_and(|kind| kinds.contains(&kind));
            findings.iter().filter(is_of).count()
        };
        let mut parts = Vec::new();
        if let twice @ 1.. = count(&[FindingKind::UsedTwice]) {
            parts.push(format!(
                "{} used twice",
                quantity(twice, "address", "addresses")
            ));
        }
        if let free @ 1.. = count(&[FindingKind::UsedUnallocated]) {
            parts.push(quantity(
                free,
                "address in use counts as free",
                "addresses in use count as free",
            ));
        }
        if let foreign @ 1.. = count(&[FindingKind::UsedByOther]) {
            parts.push(quantity(
                foreign,
                "address in use is allocated to another owner",
                "addresses in use are allocated to another owner",
            ));
        }
        if parts.is_empty() {
            return None;
        }
        Some(Figure::bad(parts.join(", ")))
    }

    fn leaks(&self) -> Option<Figure> {
        let leaks = self.forecast.leaks();
        if leaks.is_empty() {
            return None;
        }
        let with = |fate| leaks.iter().filter(|leak| leak.fate == fate).count();
        let all = quantity(leaks.len(), "address", "addresses");
        let text = match (
            with(Fate::Released),
            with(Fate::NodeNotReady) + with(Fate::Kept),
        ) {
            (0, 0) => format!("{all} leaked"),
            (released, 0) => format!("{all} leaked; the operator will release {released}"),
            (0, kept) => format!("{all} leaked; {kept} must not be released"),
            (released, kept) => {
                format!("{all} leaked; the operator will release {released} and keep {kept}")
            }
        };
        Some(Figure::bad(text))
    }

    fn nodes(&self) -> Figure {
        let all = quantity(self.facts.cache.live_nodes().count(), "node", "nodes");
        let mut parts = Vec::new();
        if let full @ 1.. = self.full_nodes {
            parts.push(format!("{full} with no address left for a new pod"));
        }
        if let low @ 1.. = self.low_nodes {
            parts.push(format!("{low} running out of addresses"));
        }
        Figure::fine(all).with_bad(&parts)
    }
}

/// Adds to the figures of an area the worst of its problems that they do not show. `figures` is
/// `None` if the area counts nothing.
fn with_faults(figures: Option<String>, area: Area, problems: &[Problem]) -> String {
    let has_figures = figures.is_some();
    let mut faults = Vec::new();
    for problem in problems.iter().filter(|problem| problem.concerns(area)) {
        let fault = fault(area, problem);
        let is_shown = has_figures && is_shown_by_figures(area, problem);
        if !is_shown && !faults.contains(&fault) {
            faults.push(fault);
        }
    }
    if faults.len() > FAULTS {
        faults.truncate(FAULTS);
        faults.push("and other problems");
    }
    if has_figures || faults.is_empty() {
        faults.insert(0, figures.as_deref().unwrap_or(NONE));
    }
    faults.join("; ")
}

/// Returns whether the figures of an area already say what a problem is.
fn is_shown_by_figures(area: Area, problem: &Problem) -> bool {
    // Of a problem of another area, the figures count the symptoms.
    if problem.area != area {
        return true;
    }
    match area {
        Area::Pods | Area::Lock => true,
        Area::Pools | Area::Conflicts | Area::Leaks | Area::Nodes | Area::Operator => {
            problem.kind.mention() == Mention::InFigures
        }
    }
}

/// Returns what is wrong in few words.
fn fault(area: Area, problem: &Problem) -> &str {
    // A shortage counts here only if a deleted or disabled pool has such addresses.
    if area == Area::Conflicts && problem.area != area {
        return "addresses in use have no allocation";
    }
    match problem.kind.mention() {
        Mention::Text(text) => text,
        Mention::InFigures | Mention::ShortCause => &problem.short_cause,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ProblemKind, Severity};

    #[test]
    fn a_line_says_what_its_figures_do_not() {
        let problem = |kind, area, cause| Problem::new(kind, area, Severity::Risk, cause);
        let problems = [
            problem(
                ProblemKind::ServiceGone,
                Area::Leaks,
                "2 addresses are unused",
            ),
            problem(ProblemKind::PoolFull, Area::Pools, "1 pod cannot start")
                .with_detail("p is full"),
            problem(ProblemKind::OtherPlugin, Area::Nodes, "a is down").with_detail("details"),
            problem(ProblemKind::TunnelMissing, Area::Nodes, "b is down"),
            problem(ProblemKind::NodeNotReady, Area::Nodes, "c is down"),
        ];
        let line =
            |figures: Option<&str>, area| with_faults(figures.map(Into::into), area, &problems);
        assert_eq!(line(None, Area::Leaks), "2 addresses are unused");
        assert_eq!(line(None, Area::Pods), NONE);
        assert_eq!(line(Some("0 free"), Area::Pools), "0 free");
        let nodes = line(Some("3 nodes"), Area::Nodes);
        assert!(
            nodes.starts_with("3 nodes; a is down; b is down; "),
            "{nodes}"
        );
        assert!(!nodes.contains("c is down"), "{nodes}");
    }
}
