//! The problems that the leaks of a cluster are, and which of them need a person.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam_accounting::plural::quantity;
use ipam_inspect::release_rules::Obstacle;

use super::{Fate, Forecast, Leak};
use crate::{Affected, Area, Command, Problem, ProblemKind, Severity, changes};

impl Forecast<'_> {
    /// Returns one problem for each fate, without the leaks that a step of the `others` releases.
    /// Such a problem then counts on the line of the leaks, and needs a person if they do.
    /// `is_missed` says whether pods lack room in the pool of a leak.
    pub(crate) fn problems(
        &self,
        others: &mut [Problem],
        is_missed: impl Fn(&Leak) -> bool,
    ) -> Vec<Problem> {
        let needs_person = |leak: &Leak| leak.needs_person(is_missed(leak));
        let mut are_released = false;
        let mut named = BTreeSet::new();
        for problem in others {
            let commands = problem.steps.iter().flat_map(|step| &step.command);
            let ips: Vec<_> = commands.clone().filter_map(released_address).collect();
            let releases_all = commands.clone().any(|c| *c == Self::release_all());
            if releases_all || !ips.is_empty() {
                problem.also.push(Area::Leaks);
            }
            if releases_all && !problem.needs_person {
                let mut released = self.leaks.iter().filter(|leak| leak.can_be_released());
                problem.needs_person = released.any(needs_person);
            }
            are_released |= releases_all;
            named.extend(ips);
        }
        let mut by_fate = BTreeMap::<Fate, Vec<&Leak>>::new();
        let is_left =
            |leak: &&Leak| !(named.contains(&leak.ip) || are_released && leak.can_be_released());
        for leak in self.leaks.iter().filter(is_left) {
            by_fate.entry(leak.fate).or_default().push(leak);
        }
        let mut problems = Vec::new();
        for (fate, mut leaks) in by_fate {
            leaks.sort_by_key(|leak| leak.ip);
            let mut problem = self.problem(fate, &leaks);
            problem.needs_person = leaks.iter().copied().any(needs_person);
            if matches!(fate, Fate::NodeNotReady | Fate::Calico)
                && leaks.iter().copied().any(&is_missed)
            {
                let why = "the pool that contains these addresses does not have enough free \
                    addresses for pods";
                problem.evidence.push(why.into());
            }
            problems.push(problem);
        }
        problems
    }

    fn problem(&self, fate: Fate, leaks: &[&Leak]) -> Problem {
        let are_leaked = quantity(leaks.len(), "address is leaked", "addresses are leaked");
        let despite_hold = leaks
            .iter()
            .filter(|leak| leak.is_released_despite_hold)
            .count();
        let reason = fate.reason();
        let detail = match despite_hold {
            0 => reason.to_owned(),
            count => {
                let which = match leaks.len() {
                    1 => "the address".to_owned(),
                    all if all == count => "the addresses".to_owned(),
                    _ => format!("{count} of the addresses"),
                };
                format!("{reason}. However, calico-kube-controllers will release {which} anyway")
            }
        };
        let severity = if despite_hold > 0 && fate == Fate::NodeNotReady {
            Severity::Risk
        } else {
            Severity::Leak
        };
        let evidence = if fate == Fate::NodeNotReady {
            let nodes = Affected::of(self.unready_nodes(leaks));
            vec![format!("nodes that are not ready: {}", nodes.phrase(3))]
        } else {
            let obstacles = leaks.iter().filter_map(|leak| leak.obstacle);
            let reasons: BTreeSet<_> = obstacles.map(Obstacle::reason).collect();
            reasons.into_iter().take(3).collect()
        };
        Problem {
            evidence,
            affected: Affected::of(leaks.iter().map(|leak| leak.ip)),
            steps: self.steps_for(fate, leaks),
            ..Problem::new(ProblemKind::Leaks, Area::Leaks, severity, are_leaked)
                .with_detail(detail)
        }
    }
}

impl Leak {
    fn needs_person(&self, is_missed: bool) -> bool {
        match self.fate {
            // An operator that could not be read is a gap, and no problem.
            Fate::Released | Fate::UnreadOperator => false,
            // An obstacle is an opt-out, ends with a pod, or has a finding of its own.
            Fate::Kept => self.is_released_despite_hold,
            Fate::Calico => is_missed,
            // Most nodes return by themselves.
            Fate::NodeNotReady => is_missed || self.is_released_despite_hold,
            _ => true,
        }
    }
}

/// Returns the address if a command releases a single one.
fn released_address(command: &Command) -> Option<IpAddr> {
    let release = changes::release().argv;
    match command.argv.strip_prefix(&release[..])? {
        [address] => address.parse().ok(),
        _ => None,
    }
}
