//! Corrects cases and findings by the annotations and conditions of pods, which a cache lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam::audit::{AnyFinding, AnyFindingKind, FindingKind, IpamScope, MissingKinds};
use ipam::model::{HandleKind, ReservationKind};
use ipam::{StoreError, Table};
use ipam_accounting::Inventory;

use super::case::{Case, Unadoptable};
use super::current::CurrentUsers;
use super::second_read::refuse_fixed_addresses;
use super::survey::{Survey, survey_of};
use super::users::{Users, Wanted};

/// Decides cases as an adoption would. Unlike [`confirm`](super::confirm), it
/// reads no block, and keeps a case whose user it does not find.
///
/// # Errors
/// The objects cannot be read.
pub async fn review(
    store: &(impl Table<ReservationKind> + Table<HandleKind>),
    users: &impl Users,
    cases: Vec<Case>,
) -> Result<Vec<Case>, StoreError> {
    let survey = Survey {
        cases,
        ..Survey::default()
    };
    review_survey(store, users, survey).await
}

async fn review_survey(
    store: &(impl Table<ReservationKind> + Table<HandleKind>),
    users: &impl Users,
    mut survey: Survey,
) -> Result<Vec<Case>, StoreError> {
    if !survey.cases.iter().any(has_pod) {
        return Ok(survey.cases);
    }
    let wanted = Wanted::named(survey.cases.iter().flat_map(|case| &case.users));
    let found = users.read(&wanted).await?;
    let mut current = CurrentUsers::new(store, &survey, &found).await?;
    for before in std::mem::take(&mut survey.cases) {
        if before.users.iter().all(|user| found.has(user)) {
            let holder = before.owner.clone();
            survey.cases.extend(current.decide(before, holder));
        } else {
            survey.cases.push(before);
        }
    }
    refuse_fixed_addresses(store, &mut survey, &found).await?;
    Ok(survey.cases)
}

fn has_pod(case: &Case) -> bool {
    case.users.iter().any(|user| user.pod().is_some())
}

/// The findings of an audit that a [`review`] may correct.
#[derive(Debug, Default)]
pub struct FindingReview {
    survey: Survey,
}

/// Returns the address of a finding that depends on who really uses it.
fn used_address(finding: &AnyFinding) -> Option<IpAddr> {
    use FindingKind::{OutsidePools, UsedByOther, UsedTwice, UsedUnallocated, UsedUnreserved};
    match finding.kind.basic()? {
        UsedUnallocated | UsedUnreserved | UsedTwice | UsedByOther | OutsidePools => {
            finding.object.name.parse().ok()
        }
        _ => None,
    }
}

impl FindingReview {
    /// Selects them among the findings about `cache`. The other arguments are those of
    /// [`survey`](super::survey()).
    pub fn new(
        findings: &[AnyFinding],
        cache: &Inventory,
        missing: MissingKinds,
        scope: &IpamScope,
    ) -> Self {
        let ips = Vec::from_iter(findings.iter().filter_map(used_address));
        if ips.is_empty() {
            return Self::default();
        }
        let mut survey = survey_of(cache, missing, scope, ips);
        survey.cases.retain(|case| {
            let may_change =
                case.is_in_doubt() || case.is_only_secondary() || !case.needs_only_reservation();
            has_pod(case) && may_change
        });
        Self { survey }
    }

    /// Reviews the addresses of the findings, of which a second read may have dropped some before.
    ///
    /// # Errors
    /// The objects cannot be read.
    pub async fn read(
        mut self,
        store: &(impl Table<ReservationKind> + Table<HandleKind>),
        users: &impl Users,
        findings: &[AnyFinding],
    ) -> Result<Reviewed, StoreError> {
        let left = BTreeSet::from_iter(findings.iter().filter_map(used_address));
        self.survey.cases.retain(|case| left.contains(&case.ip));
        let mut cases = BTreeMap::from_iter(self.survey.cases.iter().map(|case| (case.ip, None)));
        let held = self
            .survey
            .cases
            .iter()
            .filter(|case| case.holder.is_some());
        let allocated = held.map(|case| case.ip).collect();
        for case in review_survey(store, users, self.survey).await? {
            cases.insert(case.ip, Some(case));
        }
        Ok(Reviewed { cases, allocated })
    }
}

/// What a second read has found out about some addresses.
#[derive(Clone, Debug, Default)]
pub struct Reviewed {
    /// `None` if nothing is wrong with the address.
    cases: BTreeMap<IpAddr, Option<Case>>,
    /// Those that have an owner, who may still use them if their case has ended.
    allocated: BTreeSet<IpAddr>,
}

impl FromIterator<Case> for Reviewed {
    fn from_iter<I: IntoIterator<Item = Case>>(cases: I) -> Self {
        let cases = cases.into_iter().map(|case| (case.ip, Some(case)));
        Self {
            cases: cases.collect(),
            ..Self::default()
        }
    }
}

impl Reviewed {
    /// Returns the case of an address, if it has one. `of_cache` decides if it was not read again.
    pub fn case_or(&self, ip: IpAddr, of_cache: impl FnOnce() -> Option<Case>) -> Option<Case> {
        self.cases.get(&ip).cloned().unwrap_or_else(of_cache)
    }

    /// Returns the findings as the cases have them.
    pub fn correct(&self, findings: Vec<AnyFinding>) -> Vec<AnyFinding> {
        if self.cases.is_empty() {
            return findings;
        }
        let correct = |finding: AnyFinding| {
            let Some(ip) = used_address(&finding) else {
                return Some(finding);
            };
            let is_about_pool = finding.kind.basic() == Some(FindingKind::OutsidePools);
            match self.cases.get(&ip) {
                Some(_) if is_about_pool && self.allocated.contains(&ip) => Some(finding),
                Some(case) => finding_of(case.as_ref()?, finding),
                None => Some(finding),
            }
        };
        let mut findings = Vec::from_iter(findings.into_iter().filter_map(correct));
        findings.sort();
        findings
    }
}

/// Returns a finding as its reviewed case has it; `None` if that disproves it.
fn finding_of(case: &Case, mut finding: AnyFinding) -> Option<AnyFinding> {
    if case.obstacle == Some(Unadoptable::StaleStatus) {
        return None;
    }
    let is_shared = case.users.len() > 1;
    let pods = case.pods();
    let has_lost_pods = pods.len() < finding.pods.len();
    match finding.kind.basic()? {
        FindingKind::OutsidePools | FindingKind::UsedByOther => return Some(finding),
        _ if is_shared && !has_lost_pods => return Some(finding),
        _ if is_shared => {}
        // A free address has a second finding.
        FindingKind::UsedTwice if case.holder.is_none() => return None,
        _ => finding.kind = AnyFindingKind::Basic(case.finding_kind()),
    }
    let users = Vec::from_iter(case.users.iter().map(ToString::to_string)).join(" and ");
    finding.message = match &case.holder {
        Some(holder) => format!("reported by {users}, allocated to {holder}"),
        None if case.needs_only_reservation() => {
            format!("reported by {users}, which bypasses IPAM, and not reserved")
        }
        None => format!("reported by {users}, not allocated"),
    };
    finding.pods = pods;
    Some(finding)
}
