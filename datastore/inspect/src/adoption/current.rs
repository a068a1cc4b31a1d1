//! Decides a case by what its pods and nodes say, which is more than a cache keeps. Every second
//! read decides here, so no alarm asks for an adoption that would find nothing.
//!
//! After a sandbox is replaced, the pod's status shows the old address until the kubelet has pulled
//! the images. That address is not reported if Calico's annotations show another address and either
//! `PodReadyToStartContainers` is `False` or the annotated address was allocated after the pod's
//! last container exited. It is also not reported if no container is running and the annotations
//! show that the network was removed. Other cases look the same as a pod whose containers crashed
//! after an etcd restore. On a dump, the operator does not read pods again, so its findings include
//! these stale addresses.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipam::audit::FindingKind;
use ipam::model::ReservationKind;
use ipam::store::Freshness;
use ipam::{StoreError, Table};
use ipam_accounting::set::Ranges;

use super::case::{Case, Unadoptable, User};
use super::holder::Holder;
use super::survey::Survey;
use super::users::Found;

/// Who uses the addresses of a survey now.
pub(super) struct CurrentUsers {
    users: BTreeMap<IpAddr, Vec<User>>,
    /// Empty if no case depends on it.
    reserved: Ranges,
}

impl CurrentUsers {
    /// Reads the reservations, if they are needed.
    pub async fn new(
        store: &impl Table<ReservationKind>,
        survey: &Survey,
        found: &Found,
    ) -> Result<Self, StoreError> {
        let mut users = found.users();
        let awaits_sandbox = |user: &User| {
            found
                .pod_of(user)
                .is_some_and(|(_, pod)| pod.awaits_sandbox())
        };
        for (ip, users) in &mut users {
            users.retain(|user| !awaits_sandbox(user));
            for user in users {
                if let Some((name, pod)) = found.pod_of(user)
                    && pod.has_left(*ip, survey.handles.time_of_annotated(name, pod))
                {
                    user.obstacle = Some(Unadoptable::StaleStatus);
                }
            }
        }
        let has_other_plugin = (found.pods.values()).any(|pod| !pod.of_other_plugins.is_empty());
        let mut reserved = Ranges::default();
        let is_secondary = |user: &User| user.obstacle == Some(Unadoptable::SecondaryNetwork);
        let has_secondary = users.values().flatten().any(is_secondary);
        if has_other_plugin
            || has_secondary
            || survey.cases.iter().any(Case::needs_only_reservation)
        {
            let all = store.list(&(), Freshness::Latest).await?;
            let rows = all.iter();
            let nets = rows.flat_map(|row| Vec::from_iter(row.value.set().nets()));
            reserved = nets.collect();
        }
        Ok(Self { users, reserved })
    }

    /// Returns whether a pod or tunnel still uses an address. Call this before [`Self::decide`].
    pub fn still_uses(&self, ip: IpAddr, earlier: &User) -> bool {
        let mut users = self.users.get(&ip).into_iter().flatten();
        users.any(|user| user.is(earlier) && user.obstacle != Some(Unadoptable::StaleStatus))
    }

    /// Returns a case as it is now; `None` if it has ended, or none of its users is left.
    pub fn decide(&mut self, before: Case, holder: Option<Holder>) -> Option<Case> {
        let mut users = self.users.remove(&before.ip)?;
        // A sandbox that was replaced is in nobody's way.
        if holder.is_some() || users.len() > 1 {
            users.retain(|user| user.obstacle != Some(Unadoptable::StaleStatus));
        }
        let is_reserved = self.reserved.contains(before.ip);
        let mut has_same_user = false;
        for user in &mut users {
            if let Some(earlier) = before.users.iter().find(|earlier| earlier.is(user)) {
                user.inherit(earlier, is_reserved);
                has_same_user = true;
            }
        }
        let case = Case::decide(before.ip, before.pool, users, holder)?;
        let bypasses_ipam =
            case.finding_kind() == FindingKind::UsedUnreserved || case.is_only_secondary();
        let is_protected = is_reserved && bypasses_ipam;
        (has_same_user && !is_protected).then_some(case)
    }
}
