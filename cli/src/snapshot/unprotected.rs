//! Addresses that are in use although IPAM calls them free.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use futures::executor::block_on;
use ipam::StoreError;
use ipam::audit::{AnyFinding, AnyFindingKind, FindingKind, ObjectName};
use ipam_accounting::Time;
use ipam_accounting::facts::NodeId;
use ipam_accounting::plural::quantity;
use ipam_diagnosis::{Affected, Remedies, Step, Target, adopt_or_doctor};
use ipam_inspect::adoption::{self, Case, Survey, Unadoptable, User};

use super::Loaded;
use crate::known::Known;

/// An allocated address that somebody other than its owner uses.
pub(crate) struct SharedAddress {
    pub ip: IpAddr,
    /// The pods and nodes that use it without owning it.
    pub strangers: Vec<String>,
    /// What ends that, according to the diagnosis.
    pub steps: Vec<Step>,
}

/// Returns the users of an allocated address other than its owner.
fn strangers(case: &Case) -> Vec<String> {
    if case.obstacle != Some(Unadoptable::NoIpam) {
        return case.to_restart().map(ToString::to_string).collect();
    }
    // A restart does not move a pod that bypasses IPAM, so there the owner is among those to restart.
    let users = case.users.iter().map(ToString::to_string);
    users
        .filter(|user| Some(user) != case.holder.as_ref())
        .collect()
}

/// Returns the finding of a case, as far as its remedy depends on it.
fn finding_of(case: &Case) -> AnyFinding {
    let kind = AnyFindingKind::Basic(case.finding_kind());
    let mut finding = AnyFinding::new(kind, ObjectName::of_address(case.ip), String::new());
    finding.pods = case.pods();
    finding
}

impl Loaded {
    /// Returns the reported addresses that are not allocated to their user, without a second read.
    pub(crate) fn survey_users(&self) -> Survey {
        adoption::survey(&self.cache, self.dump.missing, &self.scope())
    }

    /// Does the same for some addresses.
    fn survey_users_of(&self, ips: impl IntoIterator<Item = IpAddr>) -> Survey {
        adoption::survey_of(&self.cache, self.dump.missing, &self.scope(), ips)
    }

    /// Returns the addresses that are in use without an allocation. On a cluster, a second read
    /// leaves out those of pods that have just started or ended.
    ///
    /// # Errors
    /// The objects cannot be read again.
    pub(crate) fn unprotected(&self) -> Result<Vec<Case>, StoreError> {
        self.unprotected_among(|_| true)
    }

    /// Does the same as [`Self::unprotected`] for the addresses that are wanted.
    pub(crate) fn unprotected_among(
        &self,
        is_wanted: impl Fn(&Case) -> bool,
    ) -> Result<Vec<Case>, StoreError> {
        let may_be_unprotected = |case: &Case| case.is_unprotected() || case.is_in_doubt();
        let mut cases =
            self.unallocated_among(|case| may_be_unprotected(case) && is_wanted(case))?;
        cases.retain(Case::is_unprotected);
        Ok(cases)
    }

    /// Does the same as [`Self::unprotected_among`], and includes the addresses that need no
    /// allocation, but something else.
    pub(crate) fn unallocated_among(
        &self,
        is_wanted: impl Fn(&Case) -> bool,
    ) -> Result<Vec<Case>, StoreError> {
        let mut survey = self.survey_users();
        survey
            .cases
            .retain(|case| case.holder.is_none() && is_wanted(case));
        let mut cases = self.confirmed_cases(survey)?;
        if self.cluster.is_none() && !cases.is_empty() {
            let ended = self.of_ended_sandboxes(cases.iter().map(|case| case.ip))?;
            cases.retain(|case| !ended.contains(&case.ip));
            cases = block_on(adoption::review(&self.rows(), &self.dump, cases))?;
        }
        cases.retain(|case| case.holder.is_none());
        Ok(cases)
    }

    /// Returns the input for remedies. Without all that a trial needs, they leave that to `doctor`.
    fn for_remedies(&self, now: Time) -> Result<Known<'_>, StoreError> {
        let known = Known::of(self, now);
        let is_whole = self.cluster.is_none() || self.operator.is_some() && !self.is_narrow();
        if is_whole {
            known.with_requests(self.pod_events().unwrap_or_default())
        } else {
            Ok(known)
        }
    }

    /// Returns what the diagnosis advises for each of these unallocated addresses.
    pub(crate) fn steps_by_address(
        &self,
        cases: &[Case],
        now: Time,
    ) -> Result<BTreeMap<IpAddr, Vec<Step>>, StoreError> {
        if cases.is_empty() {
            return Ok(BTreeMap::new());
        }
        let known = self.for_remedies(now)?;
        let remedies = Remedies::new(&known.facts());
        let steps = |case: &Case| match case.finding_kind() {
            FindingKind::UsedUnreserved => remedies.steps_for(&finding_of(case)),
            _ => remedies.protect(std::slice::from_ref(case)),
        };
        Ok(cases.iter().map(|case| (case.ip, steps(case))).collect())
    }

    /// Returns those of the free addresses that a dump shows only in the status of pods whose network
    /// the plugin has removed. On a cluster, the second read leaves them out.
    pub(super) fn of_ended_sandboxes(
        &self,
        ips: impl IntoIterator<Item = IpAddr>,
    ) -> Result<BTreeSet<IpAddr>, StoreError> {
        let waiting = self.dump.requests.waiting();
        let waiting = BTreeSet::from_iter(waiting.map(|(ns, name)| format!("{ns}/{name}")));
        if self.cluster.is_some() || waiting.is_empty() {
            return Ok(BTreeSet::new());
        }
        let waits = |user: &User| {
            user.pod()
                .is_some_and(|pod| waiting.contains(&format!("{}/{}", pod.namespace, pod.name)))
        };
        let mut survey = self.survey_users_of(ips);
        survey
            .cases
            .retain(|case| case.is_unprotected() && case.users.iter().all(waits));
        let mut ended = BTreeSet::from_iter(survey.cases.iter().map(|case| case.ip));
        if !ended.is_empty() {
            let confirmed = block_on(adoption::plan(&self.rows(), &self.dump, survey))?;
            for case in &confirmed.cases {
                ended.remove(&case.ip);
            }
        }
        Ok(ended)
    }

    /// Returns those of the allocated addresses that somebody other than their owner uses, sorted.
    pub(crate) fn used_by_others(
        &self,
        ips: impl IntoIterator<Item = IpAddr>,
        now: Time,
    ) -> Result<Vec<SharedAddress>, StoreError> {
        let is_allocated = |case: &Case| case.holder.is_some();
        let mut survey = self.survey_users_of(ips);
        survey.cases.retain(is_allocated);
        let mut cases = self.confirmed_cases(survey)?;
        if self.cluster.is_none() {
            cases = block_on(adoption::review(&self.rows(), &self.dump, cases))?;
        }
        cases.retain(is_allocated);
        if cases.is_empty() {
            return Ok(Vec::new());
        }
        let known = self.for_remedies(now)?;
        let remedies = Remedies::new(&known.facts());
        let shared = |case: &Case| SharedAddress {
            ip: case.ip,
            strangers: strangers(case),
            steps: remedies.steps_for(&finding_of(case)),
        };
        Ok(cases.iter().map(shared).collect())
    }

    /// Returns the cases that a second read of a cluster confirms, and all those of a dump.
    fn confirmed_cases(&self, survey: Survey) -> Result<Vec<Case>, StoreError> {
        if let Some(cluster) = &self.cluster
            && !survey.cases.is_empty()
        {
            let store = &cluster.store;
            match cluster.wait(adoption::confirm(store, store, survey.clone())) {
                Ok(confirmed) => return Ok(confirmed.cases),
                // A user who may only list objects is told what the lists show.
                Err(StoreError::Forbidden(_)) => {}
                Err(e) => return Err(e),
            }
        }
        Ok(survey.cases)
    }

    /// Returns whether an address is used on a node, or lies in one of its blocks.
    pub(crate) fn concerns_node(&self, case: &Case, name: &str) -> bool {
        let node = self.cache.node_id(name);
        let mut blocks = node.into_iter().flat_map(|n| self.cache.owned_blocks(n));
        case.users.iter().any(|user| user.node == name)
            || blocks.any(|(cidr, _)| cidr.contains(&case.ip))
    }

    /// Returns whether several pods or nodes report an address. Its remedy needs a full read.
    pub(crate) fn is_used_twice(&self, ip: IpAddr) -> bool {
        self.cache.reporters(ip).count() + self.cache.node_reporters(ip).len() > 1
    }

    /// Returns whether a node or one of its pods reports an address of a pool for which no
    /// allocation was read. A narrow read cannot tell what that means.
    pub(crate) fn may_lack_allocation(&self, node: NodeId) -> bool {
        let cache = &self.cache;
        let pods = cache.live_pods().map(|(_, pod)| pod);
        let pods = pods.filter(|pod| pod.node == Some(node) && pod.vouches());
        let tunnels = cache
            .node_facts(node)
            .into_iter()
            .flat_map(|n| n.tunnels.iter());
        let mut reported = pods
            .flat_map(|pod| pod.ips.iter().copied())
            .chain(tunnels.map(|tunnel| tunnel.ip));
        reported.any(|ip| {
            let mut pools = cache.tracker.pools().filter_map(|(_, _, cidr)| cidr);
            cache.allocations_at(ip).next().is_none() && pools.any(|cidr| cidr.contains(&ip))
        })
    }

    /// Returns the warning about these addresses; `None` if there are none.
    pub(crate) fn unprotected_sentence(cases: &[Case], target: &Target) -> Option<String> {
        if cases.is_empty() {
            return None;
        }
        let count = quantity(cases.len(), "address is", "addresses are");
        let named = Affected::of(cases.iter().map(|case| case.ip)).phrase(3);
        let remedy = adopt_or_doctor(cases).line(target);
        Some(format!(
            "Warning: {count} in use without an allocation ({named}). Calico IPAM considers such \
             addresses unallocated and may assign them to other pods. Run `{remedy}`."
        ))
    }
}
