//! Corrects cases and findings by the annotations and conditions of pods, which a cache lacks.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipam::audit::{AnyFinding, AnyFindingKind, FindingKind, IpamScope, MissingKinds};
use ipam::model::ReservationKind;
use ipam::{StoreError, Table};
use ipam_accounting::Inventory;

use super::case::{Case, Obstacle, User};
use super::second_read::reserved_for;
use super::survey::case_of;
use super::users::{Found, Users, Wanted};

/// Reads the pods of these cases to find out who has assigned their addresses, and whether they have
/// left them. Unlike [`confirm`](super::confirm), it drops only the cases that a reservation has ended.
///
/// # Errors
/// The objects cannot be read.
pub async fn review(
    store: &impl Table<ReservationKind>,
    users: &impl Users,
    mut cases: Vec<Case>,
) -> Result<Vec<Case>, StoreError> {
    if cases.iter().all(|case| only_pod(case).is_none()) {
        return Ok(cases);
    }
    let wanted = Wanted::named(cases.iter().filter_map(only_pod));
    let found = users.read(&wanted).await?;
    let reserved = reserved_for(store, &cases, &found).await?;
    for case in &mut cases {
        if let Some(user) = corrected_user(case, &found, reserved.contains(case.ip)) {
            case.obstacle = user.obstacle;
            case.users = vec![user];
        }
    }
    cases.retain(|case| {
        case.finding_kind() != FindingKind::UsedUnreserved || !reserved.contains(case.ip)
    });
    Ok(cases)
}

/// Returns the pod that alone reports a free address.
fn only_pod(case: &Case) -> Option<&User> {
    match case.users.as_slice() {
        [user] if case.holder.is_none() && user.pod().is_some() => Some(user),
        _ => None,
    }
}

/// Returns the user of a case as its pod shows it, if the cache could not know that.
fn corrected_user(case: &Case, found: &Found, is_reserved: bool) -> Option<User> {
    let earlier = only_pod(case)?;
    let ((namespace, name), pod) = found.pod_of(earlier)?;
    let mut user = User::of_pod(case.ip, (namespace, name), pod);
    user.inherit(earlier, is_reserved);
    let is_news = earlier.is_in_doubt
        || matches!(
            user.obstacle,
            Some(Obstacle::OtherPlugin | Obstacle::StaleStatus)
        );
    (is_news && user.is(earlier)).then_some(user)
}

/// The findings of an audit that a [`review`] may correct.
#[derive(Debug, Default)]
pub struct FindingReview {
    cases: Vec<Case>,
}

/// Returns the address of a finding that says that IPAM may assign it again.
fn assignable_address(finding: &AnyFinding) -> Option<IpAddr> {
    match finding.kind.basic()? {
        FindingKind::UsedUnallocated | FindingKind::UsedUnreserved => {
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
        is_canal: bool,
    ) -> Self {
        let ips = Vec::from_iter(findings.iter().filter_map(assignable_address));
        if ips.is_empty() {
            return Self::default();
        }
        let scope = IpamScope::of(cache, missing, is_canal);
        let mut cases = Vec::from_iter(ips.into_iter().filter_map(|ip| case_of(cache, &scope, ip)));
        cases.retain(|case| {
            only_pod(case).is_some() && (case.is_in_doubt() || !case.needs_only_reservation())
        });
        Self { cases }
    }

    /// Returns the corrected findings, of which a second read may have dropped some before.
    ///
    /// # Errors
    /// The objects cannot be read.
    pub async fn correct(
        self,
        store: &impl Table<ReservationKind>,
        users: &impl Users,
        findings: Vec<AnyFinding>,
    ) -> Result<Vec<AnyFinding>, StoreError> {
        let mut selected = BTreeMap::from_iter(self.cases.into_iter().map(|case| (case.ip, case)));
        let ips = findings.iter().filter_map(assignable_address);
        let cases = Vec::from_iter(ips.filter_map(|ip| selected.remove(&ip)));
        if cases.is_empty() {
            return Ok(findings);
        }
        let mut reviewed = BTreeMap::from_iter(cases.iter().map(|case| (case.ip, None)));
        for case in review(store, users, cases).await? {
            reviewed.insert(case.ip, Some(case));
        }
        let correct = |finding: AnyFinding| match assignable_address(&finding)
            .and_then(|ip| reviewed.get(&ip))
        {
            Some(case) => finding_of(case.as_ref()?, finding),
            None => Some(finding),
        };
        let mut findings = Vec::from_iter(findings.into_iter().filter_map(correct));
        findings.sort();
        Ok(findings)
    }
}

/// Returns a finding as its reviewed case has it; `None` if nobody uses the address.
fn finding_of(case: &Case, mut finding: AnyFinding) -> Option<AnyFinding> {
    if case.obstacle == Some(Obstacle::StaleStatus) {
        return None;
    }
    let kind = AnyFindingKind::Basic(case.finding_kind());
    if kind != finding.kind {
        let user = case.users.first()?;
        finding.kind = kind;
        finding.message = if case.needs_only_reservation() {
            format!("reported by {user}, which bypasses IPAM, and not reserved")
        } else {
            format!("reported by {user}, not allocated")
        };
    }
    Some(finding)
}
