//! The trial through which every step goes that changes pools, reservations or IPAM settings.
//!
//! Such a step is a [`Change`]. Its text and its command come only from [`Trial::take`], which first
//! applies it to a copy of the IPAM objects, after the changes that were taken before.
//!
//! # Guarantees
//!
//! * No step makes an address assignable that a pod, a tunnel, a node or a Service uses. If an
//!   adoption or a reservation protects the addresses, it is put first.
//! * No step takes the last room from a pod that had some. The exception is the reservation or
//!   adoption of addresses that are in use, whose text says so.
//! * No step takes the last address for the VXLAN tunnel of a node, while pods need tunnels.
//! * No step opens a pool that overlaps another pool, or a block of another size.
//! * No command that reaches a server has a placeholder. A range that a person must choose goes to
//!   `ipamctl simulate`, which tries it with [`creation_steps`].
//!
//! The copy is not audited: an audit reports what is wrong now, and these checks ask directly what
//! a change would add to that.
//!
//! | module | content |
//! |---|---|
//! | `change` | the changes, and what each does to the copy |
//! | `check` | the checks, and the [`Refusal`] |
//! | `families` | the check of the first pool of an IP family |
//! | `tunnels` | the check of the VXLAN tunnels |
//! | `users` | whom a change can harm |
//! | `steps`, `new_pool` | the one text of each kind of step |

mod change;
mod check;
mod families;
mod new_pool;
mod steps;
#[cfg(test)]
mod tests;
mod tunnels;
mod users;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::rc::Rc;

use ipam::Row;
use ipam::audit::{AnyFindingKind, audit_pools};
use ipam::model::PoolKind;
use ipnet::IpNet;

use self::users::{Protection, Subject, User};
use crate::pending::{nodes_of_waiting_pods, pods_of};
use crate::room::WaitingTunnels;
use crate::{Facts, Step, runbooks};

pub(crate) use self::change::{Change, Setting};
pub use self::check::Refusal;
pub(crate) use self::check::{Harm, Loser};
pub(crate) use self::new_pool::{NewPool, block_addresses};
pub use self::new_pool::{default_pool, model_of};
pub(crate) use self::steps::{POOL_LIST, check_reservation, despite, edit_installation, edit_pool};

/// Maximum number of pools that are added so that another change takes nobody's last room.
const MAX_ADDED_POOLS: usize = 4;

/// Maximum number of addresses of nodes and Services that are reserved one by one.
pub(crate) const MAX_RESERVED: usize = 256;

/// A cluster after some changes. A clone tries an alternative.
#[derive(Clone)]
pub(crate) struct Trial<'a> {
    subject: Rc<Subject<'a>>,
    changes: Vec<Change>,
}

impl<'a> Trial<'a> {
    /// Begins with the cluster as it is; `None` if the facts lack the objects for a copy.
    pub(crate) fn new(facts: &Facts<'a>) -> Option<Self> {
        Some(Self {
            subject: Rc::new(Subject::new(*facts, facts.capacity?)),
            changes: Vec::new(),
        })
    }

    /// Returns the step for a caller that cannot make a trial.
    pub(crate) fn ask_doctor() -> Vec<Step> {
        vec![Step::ask_doctor("get the suggested steps for this problem")]
    }

    fn facts(&self) -> &Facts<'a> {
        &self.subject.facts
    }

    pub(crate) fn waiting_tunnels(&self) -> &WaitingTunnels<'a> {
        &self.subject.tunnels
    }

    /// Returns the cluster after a change that has not been checked, and so has no steps.
    pub(crate) fn after(&self, change: Change) -> Self {
        let mut after = self.clone();
        after.changes.push(change);
        after
    }

    /// Makes a change unless it does harm. Returns its steps, after those that it needs first. A
    /// change that is worded elsewhere, such as a release, has none.
    ///
    /// # Errors
    /// The change is refused, and the trial is as it was.
    pub(crate) fn take(&mut self, change: Change) -> Result<Vec<Step>, Refusal> {
        let harm = self.harm_of(&change);
        self.conclude(change, harm)
    }

    /// Does the same as [`Self::take`], and first adds pools for the pods and tunnels that would
    /// lose their last room.
    pub(crate) fn take_with_room(&mut self, change: Change) -> Result<Vec<Step>, Refusal> {
        let harm = self.harm_of(&change);
        let mut trial = self.clone();
        let mut steps = Vec::new();
        let mut left = harm.clone();
        // The pools for the pods may not serve the tunnels.
        for _ in 0..2 {
            let Some(added) = left.and_then(|harm| trial.add_room(&harm)) else {
                break;
            };
            steps.extend(added);
            left = trial.harm_of(&change);
            if left.is_none() {
                steps.extend(trial.record(change));
                *self = trial;
                return Ok(steps);
            }
        }
        self.conclude(change, harm)
    }

    /// Returns the steps of [`Self::take_with_room`], of which the last `achieves` something, or else
    /// the step that says why not.
    pub(crate) fn advise(&mut self, change: Change, achieves: &str) -> Vec<Step> {
        match self.take_with_room(change) {
            Ok(steps) => Step::achieving(steps, achieves),
            Err(refusal) => vec![Step::say(refusal.to_string())],
        }
    }

    fn conclude(&mut self, change: Change, harm: Option<Harm>) -> Result<Vec<Step>, Refusal> {
        match harm {
            None => Ok(self.record(change)),
            Some(Harm::Exposes(users)) if can_protect(self.facts(), &change, &users) => {
                self.protect_and_take(change, &users)
            }
            Some(harm @ Harm::LastRoom(_)) if self.only_protects(&change) => {
                Ok(self.record_despite(change, Some(&harm)))
            }
            Some(harm) => Err(Refusal::new(&change, harm)),
        }
    }

    fn record(&mut self, change: Change) -> Vec<Step> {
        self.record_despite(change, None)
    }

    /// Makes a protective change that is worth its `cost`.
    fn record_despite(&mut self, change: Change, cost: Option<&Harm>) -> Vec<Step> {
        let mut steps = self.steps_of(&change, cost);
        if let Some(family) = self.new_family(&change)
            && let Some(step) = steps.last_mut()
        {
            step.conditions.push(format!(
                "every node has an IPv{0} address. The Tigera operator will restart calico-node, \
                 which requires that address, and every new pod will then get an IPv{0} address",
                family.number()
            ));
        }
        self.changes.push(change);
        steps
    }

    /// Adopts or reserves the addresses that a change would make assignable, and then makes it.
    fn protect_and_take(
        &mut self,
        change: Change,
        users: &BTreeMap<IpAddr, User>,
    ) -> Result<Vec<Step>, Refusal> {
        let mut trial = self.clone();
        let mut steps = Vec::new();
        let mut users = users.clone();
        // Only the addresses of a pool can be adopted, so a new one begins disabled.
        let change = match change {
            Change::AddPool(pool) => {
                let name = pool.name.clone();
                // Calico routes whole blocks, so none may be claimed that has the address of a node.
                let nodes = users.extract_if(.., |_, user| user.is_node);
                let blocks = nodes.filter_map(|(ip, _)| IpNet::new(ip, pool.pool.block_size).ok());
                let nets = IpNet::aggregate(&blocks.collect());
                steps.extend(trial.take(Change::AddPool(pool.disabled()))?);
                if !nets.is_empty() {
                    steps.extend(trial.take(Change::Reserve {
                        prefix: "nodes",
                        nets,
                    })?);
                }
                Change::Reopen(name)
            }
            other => other,
        };
        steps.extend(trial.protect(users)?);
        if let Some(harm) = trial.harm_of(&change) {
            return Err(Refusal::new(&change, harm));
        }
        steps.extend(trial.record(change));
        *self = trial;
        Ok(steps)
    }

    fn protect(&mut self, users: BTreeMap<IpAddr, User>) -> Result<Vec<Step>, Refusal> {
        let mut steps = Vec::new();
        for change in protective_changes(users) {
            if matches!(change, Change::Adopt) {
                let cost = self.cost_of_adoption();
                steps.extend(self.record_despite(change, cost.as_ref()));
            } else {
                steps.extend(self.take(change)?);
            }
        }
        Ok(steps)
    }

    /// Returns the cluster after the protection with which [`creation_steps`] begin while pods wait.
    pub(crate) fn protected(&self) -> Self {
        let protection = self.subject.protection.get_or_init(|| {
            let unchanged = Self {
                subject: self.subject.clone(),
                changes: Vec::new(),
            };
            protective_changes(unchanged.to_protect())
        });
        let mut after = self.clone();
        after.changes.extend_from_slice(protection);
        after
    }

    /// Keeps a new pod from getting any address that is in use; `None` if no steps achieve that.
    pub(crate) fn protect_all(&mut self) -> Option<Vec<Step>> {
        let facts = self.facts();
        let findings = audit_pools(self.subject.capacity, facts.cache, facts.scope);
        let can_assign_twice = findings.iter().any(|finding| {
            matches!(
                finding.kind,
                AnyFindingKind::BlockSizeMismatch | AnyFindingKind::PoolsOverlap
            )
        });
        if can_assign_twice {
            return None;
        }
        self.protect_unallocated()
    }

    /// Returns the addresses that need an adoption or a reservation before pods start.
    fn to_protect(&self) -> BTreeMap<IpAddr, User> {
        let mut users = self.endangered();
        // The status of a pod that waits for a new sandbox still has the address of its last one.
        let cache = self.facts().cache;
        let waiting = self
            .facts()
            .requests
            .iter()
            .flat_map(|requests| pods_of(cache, requests.dump));
        let waiting: BTreeSet<_> = waiting.map(|pod| pod.id).collect();
        users.retain(|ip, user| {
            !user.can_be_protected()
                || !cache.node_reporters(*ip).is_empty()
                || cache.reporters(*ip).any(|pod| !waiting.contains(&pod))
        });
        users
    }

    /// Protects the addresses that are in use without an allocation; `None` if no steps achieve that.
    fn protect_unallocated(&mut self) -> Option<Vec<Step>> {
        let users = self.to_protect();
        let to_reserve = users
            .values()
            .filter(|user| !matches!(user.protection, Protection::Adoption(_)));
        if to_reserve.count() > MAX_RESERVED {
            return None;
        }
        let achieves = "prevents new pods from getting an address that is already in use";
        Some(Step::achieving(self.protect(users).ok()?, achieves))
    }

    /// Adds a pool like each one in which pods or tunnels would lose their last room. Whoever waits
    /// for an address takes from it first, so it has blocks for them too.
    fn add_room(&mut self, harm: &Harm) -> Option<Vec<Step>> {
        let (Harm::LastRoom(losers) | Harm::LastTunnel(losers)) = harm else {
            return None;
        };
        let mut nodes_by_pools = BTreeMap::<_, BTreeSet<&str>>::new();
        for loser in losers {
            let nodes = nodes_by_pools.entry((loser.family, &loser.pools));
            nodes.or_default().insert(&loser.shortfall.node);
        }
        if nodes_by_pools.len() > MAX_ADDED_POOLS {
            return None;
        }
        let mut steps = Vec::new();
        for ((family, pools), nodes) in nodes_by_pools {
            let mut waiting = self.subject.waiting_by_node(family);
            for node in nodes {
                waiting.entry(node).or_default();
            }
            let pool = NewPool::like(self, family, pools).for_nodes(waiting.into_values(), 0);
            steps.extend(self.take(Change::AddPool(pool)).ok()?);
        }
        let purpose = format!("is needed first, because otherwise the next step {harm}");
        Some(Step::achieving(steps, &purpose))
    }
}

/// Returns the adoption of those addresses that can be adopted, and the reservation of the others.
fn protective_changes(mut users: BTreeMap<IpAddr, User>) -> Vec<Change> {
    let all = users.len();
    users.retain(|_, user| !matches!(user.protection, Protection::Adoption(_)));
    let mut changes = Vec::new();
    if users.len() < all {
        changes.push(Change::Adopt);
    }
    if !users.is_empty() {
        changes.push(Change::reserve("in-use", users.into_keys()));
    }
    changes
}

/// Returns whether steps before a change can protect the addresses that it would make assignable.
/// Those of nodes and Services are reserved only if their pool is open anyway, or is a deleted one
/// that pods still use.
fn can_protect(facts: &Facts<'_>, change: &Change, users: &BTreeMap<IpAddr, User>) -> bool {
    let is_needed = match change {
        Change::Release(_) | Change::FreeBlocks(_) | Change::Configure(_) => true,
        Change::AddPool(pool) => {
            facts.has_blocks(pool.cidr)
                || facts
                    .cache
                    .reported()
                    .any(|(ip, _)| pool.cidr.contains(&ip))
        }
        _ => false,
    };
    users.values().all(User::can_be_protected) || (is_needed && users.len() <= MAX_RESERVED)
}

/// Returns the steps that create these pools and this reservation, whose ranges a person has chosen.
///
/// # Errors
/// They would do harm, in whichever order they are created.
pub fn creation_steps(
    facts: &Facts<'_>,
    pools: &[Row<PoolKind>],
    reserved: &[IpNet],
) -> Result<Vec<Step>, Refusal> {
    let Some(trial) = Trial::new(facts) else {
        return Ok(Trial::ask_doctor());
    };
    // A new pool may start pods that take an address of their other IP family from an old pool.
    let starts_pods = !pools.is_empty() && !nodes_of_waiting_pods(facts).is_empty();
    let take_all = |changes: &[Change]| {
        let mut trial = trial.clone();
        let mut steps = Vec::new();
        if starts_pods {
            // A referral to `doctor` could loop, because its steps may begin with this pool.
            steps = trial.protect_unallocated().unwrap_or_else(|| {
                let text = "first adopt or reserve the addresses that are in use but not allocated";
                vec![Step::see(text, runbooks::RESTORE)]
            });
        }
        for change in changes {
            steps.extend(trial.take(change.clone())?);
        }
        Ok(steps)
    };
    let mut changes = Vec::new();
    for Row { key, value, .. } in pools {
        if let Ok(cidr) = value.cidr {
            changes.push(Change::AddPool(NewPool::chosen(key, cidr, value.clone())));
        }
    }
    if reserved.is_empty() {
        return take_all(&changes);
    }
    changes.push(Change::Reserve {
        prefix: "reserved",
        nets: reserved.to_vec(),
    });
    // A pool may give the room that the reservation takes, or need the protection that it gives.
    take_all(&changes).or_else(|refusal| {
        changes.rotate_right(1);
        take_all(&changes).map_err(|_| refusal)
    })
}
