//! The text of each line of a diagnosis.

use ipam::audit::{AnyFinding, FindingKind};
use ipam::pools::{Family, enabled};
use ipam_accounting::plural::{quantity, readable};
use ipam_accounting::tracker::Counts;

use crate::room::Shortages;
use crate::waiting::Waiting;
use crate::{Area, Facts, Fate, Forecast, Lock, Problem, Severity};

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
}

impl<'a> Figures<'a> {
    pub fn new(facts: &'a Facts<'a>, forecast: &'a Forecast<'a>) -> Self {
        Self {
            facts,
            forecast,
            stuck_pods: 0,
            starting_pods: 0,
            full_nodes: 0,
        }
    }

    pub fn count(&mut self, waiting: &Waiting, shortages: &Shortages<'_>) {
        let stuck = waiting.pods.iter().filter(|pod| pod.is_stuck).count();
        self.stuck_pods = stuck + waiting.unexplained;
        self.starting_pods = waiting.pods.len() - stuck;
        self.full_nodes = shortages.full_nodes();
    }

    pub fn text(&self, area: Area, problems: &[Problem]) -> String {
        match area {
            Area::Pools => {
                // The figures show the others.
                let own = problems.iter().filter(|p| p.area == Area::Pools);
                let own = own
                    .filter(|p| !["pool-full", "pool-nearly-full", "no-pool"].contains(&&*p.kind));
                let kinds = own.map(|problem| format!("; {}", problem.kind.replace('-', " ")));
                self.pools() + &String::from_iter(kinds)
            }
            Area::Pods => or_problems(self.pods(), area, problems),
            Area::Conflicts => self.conflicts(problems),
            Area::Leaks => or_problems(self.leaks(), area, problems),
            Area::Nodes => self.nodes(problems),
            Area::Lock => match self.facts.lock {
                Lock::Locked { origin, .. } => format!("locked {origin}"),
                Lock::Open | Lock::Unknown => "not locked".into(),
            },
            Area::Operator => self.facts.operator.summary(),
        }
    }

    fn pools(&self) -> String {
        let facts = self.facts;
        if let Some(other) = facts.scope.of_cluster() {
            return format!("pods get their addresses from {}", other.name());
        }
        let usable = [Family::V4, Family::V6]
            .map(|family| enabled(facts.pools, family))
            .concat();
        let tracker = &facts.cache.tracker;
        let pools = tracker.pools();
        let pools = pools.filter(|(name, ..)| usable.iter().any(|pool| pool.name == *name));
        let counts = pools.map(|(name, pool, _)| (name, tracker.pool_counts(pool)));
        let fill = |counts: &Counts| counts.fill().unwrap_or_default();
        let Some((name, counts)) = counts.max_by(|a, b| fill(&a.1).total_cmp(&fill(&b.1))) else {
            return "none is enabled".into();
        };
        let free = format!(
            "{} of {} free",
            readable(counts.available),
            readable(counts.usable())
        );
        match usable.len() {
            1 => format!("pool {name} has {free}"),
            count => format!("{count} enabled; the fullest, {name}, has {free}"),
        }
    }

    fn pods(&self) -> String {
        let starting = format!("{} just starting", self.starting_pods);
        match (self.stuck_pods, self.starting_pods) {
            (0, 0) => "none".into(),
            (0, _) => starting,
            (stuck, 0) => format!("{stuck} stuck"),
            (stuck, _) => format!("{stuck} stuck, {starting}"),
        }
    }

    fn conflicts(&self, problems: &[Problem]) -> String {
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
        if let bare @ 1.. = count(&[FindingKind::UsedUnallocated, FindingKind::UsedByOther]) {
            parts.push(format!(
                "{} unprotected",
                quantity(bare, "address", "addresses")
            ));
        }
        let own = problems.iter().filter(|p| p.area == Area::Conflicts);
        let (untidy, harmful): (Vec<_>, Vec<_>) =
            own.partition(|p| p.severity == Severity::Bookkeeping);
        if parts.is_empty() {
            parts.extend(harmful.iter().map(|problem| in_words(problem)));
        }
        if let objects @ 1.. = untidy.iter().map(|p| p.affected.count).sum::<usize>() {
            parts.push(quantity(
                objects,
                "inconsistent object",
                "inconsistent objects",
            ));
        }
        if parts.is_empty() {
            return "none".into();
        }
        parts.join(", ")
    }

    fn leaks(&self) -> String {
        let leaks = self.forecast.leaks();
        let with = |fate| leaks.iter().filter(|leak| leak.fate == fate).count();
        let all = quantity(leaks.len(), "address", "addresses");
        match (with(Fate::Released), with(Fate::Kept)) {
            _ if leaks.is_empty() => "none".into(),
            (0, 0) => all,
            (released, 0) => format!("{all}; the operator will release {released}"),
            (0, kept) => format!("{all}; {kept} must be kept"),
            (released, kept) => {
                format!("{all}; the operator will release {released}, and keep {kept}")
            }
        }
    }

    fn nodes(&self, problems: &[Problem]) -> String {
        let mut parts = vec![quantity(
            self.facts.cache.live_nodes().count(),
            "node",
            "nodes",
        )];
        if self.full_nodes > 0 {
            parts.push(format!("{} without room", self.full_nodes));
        }
        let own = problems
            .iter()
            .filter(|p| p.area == Area::Nodes && p.also.is_empty());
        parts.extend(own.map(in_words));
        parts.join(", ")
    }
}

/// Returns the figures of an area, or its problems if the figures count none of them.
fn or_problems(figures: String, area: Area, problems: &[Problem]) -> String {
    let own = Vec::from_iter(problems.iter().filter(|p| p.area == area).map(in_words));
    if figures == "none" && !own.is_empty() {
        own.join(", ")
    } else {
        figures
    }
}

/// Returns the kind of a problem with the number of the affected: "tunnel missing (2)".
fn in_words(problem: &Problem) -> String {
    format!(
        "{} ({})",
        problem.kind.replace('-', " "),
        problem.affected.count
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_with_a_problem_does_not_say_none() {
        let mut problem = Problem::new("service-gone", Area::Leaks, Severity::Leak, "");
        problem.affected.count = 2;
        let problems = [problem];
        let line = |area: Area| or_problems("none".into(), area, &problems);
        assert_eq!(line(Area::Leaks), "service gone (2)");
        assert_eq!(line(Area::Pods), "none");
    }
}
