//! Asks the diagnosis what to do about the addresses and findings that a check shows.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use ipam::audit::AnyFinding;
use ipam_accounting::VerdictKind;
use ipam_diagnosis::{Command, Facts, Fate, Forecast, Leak, Remedies, Step, Target};

use super::{CheckItem, FilterArgs};

/// What to do about some of the shown addresses.
pub(super) struct AddressRemedy {
    pub addresses: Vec<IpAddr>,
    /// What happens if nobody acts.
    pub outlook: &'static str,
    pub steps: Vec<Step>,
}

/// Findings that have one cause, and what to do about them.
pub(super) struct FindingRemedy {
    pub findings: Vec<AnyFinding>,
    pub steps: Vec<Step>,
}

/// Addresses of one class have the same remedy.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    Leaked(Fate),
    Unknown,
}

impl Class {
    fn outlook(self) -> &'static str {
        match self {
            Self::Leaked(fate) => fate.reason(),
            Self::Unknown => {
                "an address with an uncertain status is treated as in use and is never released"
            }
        }
    }
}

/// Gives advice for the result of one check.
pub(super) struct Adviser<'a> {
    pub facts: Facts<'a>,
    pub filter: &'a FilterArgs,
    pub target: &'a Target,
}

impl Adviser<'_> {
    /// Fills in the advice of the problems, which are addresses. Returns each remedy once, the most
    /// frequent first.
    pub(super) fn advise_addresses(&self, problems: &mut [CheckItem]) -> Vec<AddressRemedy> {
        if !problems
            .iter()
            .flat_map(|p| &p.allocation)
            .any(super::is_shown)
        {
            return Vec::new();
        }
        let forecast = self.facts.forecast();
        let mut classes = BTreeMap::<Class, Vec<(IpAddr, &mut CheckItem)>>::new();
        let mut leaks = BTreeMap::<Class, Vec<&Leak>>::new();
        for problem in problems {
            if let Some((ip, leak)) = self.classify(problem, &forecast) {
                let class = leak.map_or(Class::Unknown, |leak| Class::Leaked(leak.fate));
                leaks.entry(class).or_default().extend(leak);
                classes.entry(class).or_default().push((ip, problem));
            }
        }
        let mut remedies = Vec::new();
        for (class, members) in classes {
            let addresses: Vec<IpAddr> = members.iter().map(|(ip, _)| *ip).collect();
            let steps = |ip| self.steps(class, ip, &leaks[&class], &forecast);
            let first_steps = steps(addresses[0]);
            let shared = self.advice(class, &first_steps);
            for (ip, problem) in members {
                problem.advice = match class {
                    Class::Unknown | Class::Leaked(Fate::Kept) => self.advice(class, &steps(ip)),
                    Class::Leaked(_) => shared.clone(),
                };
            }
            remedies.push(AddressRemedy {
                addresses,
                outlook: class.outlook(),
                steps: first_steps,
            });
        }
        remedies.sort_by_key(|remedy| std::cmp::Reverse(remedy.addresses.len()));
        remedies
    }

    /// Returns the address of a problem with its leak, or without one if its verdict is unknown.
    fn classify<'f>(
        &self,
        problem: &CheckItem,
        forecast: &'f Forecast<'_>,
    ) -> Option<(IpAddr, Option<&'f Leak>)> {
        let allocation = problem.allocation.as_ref()?;
        let ip = allocation.ip;
        match allocation.verdict {
            VerdictKind::Unknown => Some((ip, None)),
            VerdictKind::Leaked => {
                let mut slots = self.facts.cache.allocations_at(ip);
                // An address has several allocations if blocks overlap.
                let cidr: ipnet::IpNet = allocation.block.parse().ok()?;
                let (at, _, _) = slots.find(|(_, block, _)| block.cidr == cidr)?;
                Some((ip, Some(forecast.leak(at)?)))
            }
            _ => None,
        }
    }

    fn steps(
        &self,
        class: Class,
        ip: IpAddr,
        leaks: &[&Leak],
        forecast: &Forecast<'_>,
    ) -> Vec<Step> {
        let explain = |text| vec![Step::run(text, Command::ipamctl("explain").value(ip))];
        match class {
            Class::Unknown => explain("find out why the status is uncertain"),
            Class::Leaked(Fate::Kept) => explain("find out what prevents the release"),
            Class::Leaked(fate) => {
                let release = self.filter.append_to(Forecast::release_all());
                forecast.steps_with(fate, leaks, &release)
            }
        }
    }

    fn advice(&self, class: Class, steps: &[Step]) -> Arc<str> {
        match Step::joined(steps, self.target).as_str() {
            "" => class.outlook().into(),
            steps => format!("{}; {steps}", class.outlook()).into(),
        }
    }

    /// Appends a problem for each finding. Returns each remedy once, the most urgent first.
    pub(super) fn advise_findings(
        &self,
        findings: &[AnyFinding],
        problems: &mut Vec<CheckItem>,
    ) -> Vec<FindingRemedy> {
        let remedies = Remedies::new(&self.facts);
        for finding in findings {
            let advice = Step::joined(&remedies.steps_for(finding), self.target);
            problems.push(CheckItem::of_finding(finding, &advice));
        }
        let groups = remedies.groups(findings).into_iter();
        let groups = groups.map(|group| FindingRemedy {
            findings: group.findings.into_iter().cloned().collect(),
            steps: group.steps,
        });
        groups.collect()
    }
}
