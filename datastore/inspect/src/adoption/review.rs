//! Corrects cases and findings by the annotations and conditions of pods, which a cache lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam::audit::{
    AddressUser, AddressUsers, AnyFinding, AnyFindingKind, FindingKind, IpamScope, MissingKinds,
};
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
    let reviewed = review_survey(store, users, survey).await?;
    Ok(reviewed.cases.into_values().flatten().collect())
}

async fn review_survey(
    store: &(impl Table<ReservationKind> + Table<HandleKind>),
    users: &impl Users,
    mut survey: Survey,
) -> Result<Reviewed, StoreError> {
    if !survey.cases.iter().any(has_pod) {
        return Ok(survey.cases.into_iter().collect());
    }
    let wanted = Wanted::named(survey.cases.iter().flat_map(|case| &case.users));
    let found = users.read(&wanted).await?;
    let mut current = CurrentUsers::new(store, &survey, &found).await?;
    let mut reviewed = Reviewed::default();
    for mut before in std::mem::take(&mut survey.cases) {
        reviewed.cases.insert(before.ip, None);
        if before.holder.is_some() {
            reviewed.allocated.insert(before.ip);
        }
        if !before.users.iter().all(|user| found.has(user)) {
            for user in &mut before.users {
                user.is_read = true;
            }
            survey.cases.push(before);
            continue;
        }
        for user in &before.users {
            if let Some(pod) = user.pod()
                && !current.still_uses(before.ip, user)
            {
                let names = reviewed.former_pods.entry(before.ip).or_default();
                names.push(format!("{}/{}", pod.namespace, pod.name));
            }
        }
        let holder = before.owner.clone();
        survey.cases.extend(current.decide(before, holder));
    }
    refuse_fixed_addresses(store, &mut survey, &found).await?;
    for case in survey.cases {
        reviewed.cases.insert(case.ip, Some(case));
    }
    Ok(reviewed)
}

/// Returns whether the Pod objects of a case may show something else than the cache.
fn may_change(case: &Case) -> bool {
    has_pod(case)
        && (case.is_in_doubt() || case.is_only_secondary() || !case.needs_only_reservation())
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
        survey.cases.retain(may_change);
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
        review_survey(store, users, self.survey).await
    }
}

/// What a second read has found out about some addresses.
#[derive(Clone, Debug, Default)]
pub struct Reviewed {
    /// `None` if nothing is wrong with the address.
    cases: BTreeMap<IpAddr, Option<Case>>,
    /// Those that have an owner, who may still use them if their case has ended.
    allocated: BTreeSet<IpAddr>,
    /// The pods, as `namespace/name`, that report an address although their sandbox is gone.
    former_pods: BTreeMap<IpAddr, Vec<String>>,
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
    /// Reviews those of the unallocated addresses `ips` that are not reviewed yet. That includes
    /// addresses outside of all pools, because a suggested step may create their pool.
    ///
    /// # Errors
    /// The objects cannot be read.
    pub async fn include(
        &mut self,
        store: &(impl Table<ReservationKind> + Table<HandleKind>),
        users: &impl Users,
        cache: &Inventory,
        scope: &IpamScope,
        ips: impl Iterator<Item = IpAddr>,
    ) -> Result<(), StoreError> {
        let new = ips.filter(|ip| !self.cases.contains_key(ip));
        let mut survey = Survey::in_any_pool(cache, scope, new);
        survey.cases.retain(may_change);
        let more = review_survey(store, users, survey).await?;
        self.cases.extend(more.cases);
        self.former_pods.extend(more.former_pods);
        Ok(())
    }

    /// Returns the users of an address, without the pods whose sandbox is known to be gone.
    pub fn users_at<'a>(&self, all: &AddressUsers<'a>, ip: IpAddr) -> Vec<AddressUser<'a>> {
        let mut users = all.at(ip);
        for pod in self.former_pods.get(&ip).into_iter().flatten() {
            users.retain(|user| *user != AddressUser::Pod(pod));
        }
        users
    }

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
        Some(holder) if is_shared => format!("used by {users} (allocated to {holder})"),
        Some(holder) => format!("used by {users}, but allocated to {holder}"),
        None if case.needs_only_reservation() => {
            format!("used by {users}, which bypasses IPAM, but not reserved")
        }
        None => format!("used by {users}, but not allocated"),
    };
    finding.pods = pods;
    Some(finding)
}
