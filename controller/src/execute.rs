//! Executes the actions of a plan. An action may be refused, but none is ever added.
//!
//! Before a release, the owner and the node are [rechecked](crate::execute::recheck) live. The
//! compare-and-swap of the library then detects any change of the allocation itself.

pub mod cancellation;
pub mod event;
pub mod guard;
pub(crate) mod handles;
pub mod index_repair;
pub mod recheck;
pub mod report;

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::ids::{BlockCidr, Owner};
use ipam::model::Config;
use ipam::release::{EarlierReleases, UnfinishedHandle};
use ipam::{Clock, Datastore, Error, Ipam, KnownHandles, Outcome, Release, StoreError};
use ipam_inspect::cancellation::CancellableStore;
use ipam_inspect::recheck::{LiveEvidence, node_is_absent};

use crate::execute::cancellation::Cancellation;
use crate::execute::guard::{ExecutionGuard, PendingRelease, Refusal};
use crate::execute::recheck::{Recheck, refusal};
use crate::plan::{Action, Leaked, Observed};
use crate::state::view::View;

/// The result of an action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ActionOutcome {
    /// The action was done. Contains the addresses that were released or collected.
    Completed(Vec<IpAddr>),
    /// There was nothing left to do.
    AlreadyDone,
    /// Nothing was done. The watch delivers the change that was the reason.
    Refused(Refusal),
    /// The action failed. If the outcome of a write is unknown, the action may have been done.
    Failed(Error),
    /// The action was left for the next pass.
    Deferred,
}

/// An action, or one address of a release, with its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActionResult {
    /// The action. A release names one address.
    pub action: Action,
    /// Result of the action.
    pub done: ActionOutcome,
    /// Observations of the recheck; empty if there was none.
    pub evidence: String,
}

/// The handles of the addresses that a plan releases.
pub struct Handles<'a> {
    /// Rows that were read in advance.
    pub known: &'a mut KnownHandles,
    /// The handles whose counts earlier passes have left too high.
    pub earlier: EarlierReleases<'a>,
    /// Receives the handles whose counts stay too high.
    pub unfinished: Vec<UnfinishedHandle>,
}

/// Addresses rechecked and released per batch: large enough to list handles once instead of reading
/// them one by one, small enough that a loss of leadership is noticed in between.
const RELEASE_BATCH: usize = 2048;

/// Time in seconds after which the collection of addresses and the release of blocks are
/// interrupted, so that the next pass can take new updates into account.
const CLEANUP_SECONDS: f64 = 5.0;

/// Executes the actions of a plan.
pub struct Executor<'a, S, C, L, P> {
    /// Cache of cluster objects.
    pub view: &'a View,
    /// Client for IPAM operations.
    pub ipam: &'a Ipam<S, C>,
    /// Live recheck before a release.
    pub recheck: &'a L,
    /// IPAM configuration of the cluster.
    pub config: &'a Config,
    /// Receives heartbeats, and can stop the execution.
    pub guard: &'a P,
}

impl<S: Datastore, C: Clock, L: Recheck, P: ExecutionGuard> Executor<'_, S, C, L, P> {
    /// Executes the actions of a plan in their order. Releases are batched, so that each block is
    /// written once per batch.
    pub async fn run(&self, actions: &[Action], rows: &mut Handles<'_>) -> Vec<ActionResult> {
        let handles: Vec<&Vec<Leaked>> = actions
            .iter()
            .filter_map(|a| {
                if let Action::Release(members) = a {
                    Some(members)
                } else {
                    None
                }
            })
            .collect();
        let mut results = Vec::new();
        let mut rest = &handles[..];
        while !rest.is_empty() {
            // Addresses of earlier batches are excluded: they may be in use again.
            self.guard.releasing(PendingRelease::from_groups(rest));
            let (batch, later) = rest.split_at(handles_in_next_batch(rest));
            rest = later;
            self.guard.beat();
            match self.guard.halt() {
                None => results.extend(self.release(batch, rows).await),
                Some(why) => results.extend(refused(batch, why)),
            }
        }
        self.guard.releasing(PendingRelease::default());
        results.extend(self.clean_up(actions).await);
        results
    }

    /// Collects cooled addresses, and releases blocks and affinities.
    async fn clean_up(&self, actions: &[Action]) -> Vec<ActionResult> {
        let mut results = Vec::new();
        let mut unfinished = BTreeSet::new();
        let start = self.guard.seconds();
        for action in actions
            .iter()
            .filter(|action| !matches!(action, Action::Release(_)))
        {
            self.guard.beat();
            let done = if let Some(why) = self.guard.halt() {
                ActionOutcome::Refused(why)
            } else if self.guard.seconds() - start >= CLEANUP_SECONDS {
                ActionOutcome::Deferred
            } else {
                match action {
                    Action::Release(_) => continue,
                    Action::CollectCold(block) | Action::ReleaseBlock { block, .. }
                        if self.is_used_by_now(*block) =>
                    {
                        ActionOutcome::Deferred
                    }
                    Action::CollectCold(block) => {
                        self.run_to_end(async |ipam| collect(ipam, *block, self.config).await)
                            .await
                    }
                    Action::ReleaseBlock {
                        node,
                        block,
                        observed,
                        departed,
                    } => match self.refusal_for_node(node, *departed).await {
                        None => {
                            self.run_to_end(async |ipam| {
                                release_block(ipam, node, *block, observed).await
                            })
                            .await
                        }
                        Some(why) => ActionOutcome::Refused(why),
                    },
                    // A node whose blocks could not all be released is not cleaned up yet.
                    Action::ReleaseHost(node) if unfinished.contains(node.as_str()) => continue,
                    Action::ReleaseHost(node) => match self.refusal_for_node(node, true).await {
                        None => release_host(self.ipam, node).await,
                        Some(why) => ActionOutcome::Refused(why),
                    },
                }
            };
            if let Action::ReleaseBlock { node, .. } = action
                && !matches!(
                    done,
                    ActionOutcome::Completed(_) | ActionOutcome::AlreadyDone
                )
            {
                unfinished.insert(node.as_str());
            }
            results.push(ActionResult {
                action: action.clone(),
                done,
                evidence: String::new(),
            });
        }
        results
    }

    /// Returns whether a pod or node has reported an address of a block since the pass was planned
    /// that is free, cooling or only reserved for a host. The next pass takes that into account.
    fn is_used_by_now(&self, block: BlockCidr) -> bool {
        let known = self.view.cache.block_of(block.net());
        let has_owner = |ip| known.is_some_and(|(_, block)| block.has_owner_at(ip));
        let reported = self.guard.reported(block);
        reported.into_iter().any(|ip| !has_owner(ip))
    }

    /// Returns whether the release of an address would also free another one that has come into use
    /// since the pass was planned. The planner applies the same rule to the cached state.
    fn frees_what_is_used(&self, block: BlockCidr) -> bool {
        let cooldown = self.config.cooldown();
        self.view.cache.frees_more(block.net(), cooldown) && self.is_used_by_now(block)
    }

    /// Returns why nothing may be released for a node. A departed node must still be absent, and
    /// the guard is asked again after that read.
    async fn refusal_for_node(&self, node: &str, departed: bool) -> Option<Refusal> {
        let may_have_returned =
            departed && !node_is_absent(&self.view.cache, self.recheck, node).await;
        if may_have_returned {
            return Some(Refusal::NodePresent);
        }
        self.guard.halt()
    }

    /// Rechecks the handles, and releases those of which every address is confirmed.
    async fn release(&self, handles: &[&Vec<Leaked>], rows: &mut Handles<'_>) -> Vec<ActionResult> {
        let fresh = LiveEvidence::gather(
            &self.view.cache,
            self.recheck,
            handles
                .iter()
                .flat_map(|members| members.iter())
                .map(|leak| leak.at),
        )
        .await;
        let mut results = Vec::new();
        let mut confirmed: Vec<&Leaked> = Vec::new();
        for members in handles {
            if members
                .iter()
                .any(|leak| self.frees_what_is_used(leak.block))
            {
                results.extend(members.iter().map(|leak| {
                    release_result(leak, ActionOutcome::Deferred, fresh.describe(leak.at))
                }));
                continue;
            }
            let refuses = |leak| refusal(&self.view.cache, &fresh, leak, self.config.cooldown());
            match members.iter().find_map(refuses) {
                None => confirmed.extend(members.iter()),
                Some(why) => results.extend(members.iter().map(|leak| {
                    release_result(leak, ActionOutcome::Refused(why), fresh.describe(leak.at))
                })),
            }
        }
        while !confirmed.is_empty() {
            // Results are returned by address, so an address that is allocated in two blocks is
            // released from one block after the other.
            let mut ips = BTreeSet::new();
            let (now, later): (Vec<&Leaked>, _) =
                confirmed.into_iter().partition(|leak| ips.insert(leak.ip));
            results.extend(self.release_confirmed(&now, &fresh, rows).await);
            confirmed = later;
        }
        results
    }

    /// Releases leaks that `fresh` has confirmed. No address may occur twice.
    async fn release_confirmed(
        &self,
        leaks: &[&Leaked],
        fresh: &LiveEvidence<'_>,
        rows: &mut Handles<'_>,
    ) -> Vec<ActionResult> {
        let exact: Vec<Release> = leaks.iter().map(|leak| leak.release()).collect();
        let (report, stop) = self
            .stoppable(
                |_| true,
                async |ipam| {
                    ipam.without_cleanup()
                        .release_ips_after(&exact, rows.known, &rows.earlier)
                        .await
                },
            )
            .await;
        let outcomes = report.map(|(report, unfinished)| {
            // A release that was stopped reports the reason itself.
            if stop.reason().is_none() {
                for (handle, error) in &report.handles_behind {
                    tracing::warn!(%handle, error, "count of the handle not lowered");
                }
            }
            rows.unfinished.extend(unfinished);
            report.outcomes
        });
        let mut results = Vec::new();
        for leak in leaks {
            let done = refusal_if_stopped(release_outcome(&outcomes, leak.ip), &stop);
            results.push(release_result(leak, done, fresh.describe(leak.at)));
        }
        results
    }

    /// Runs an action that takes several writes. Once begun, only the loss of leadership stops the
    /// action halfway, or a shutdown before its block is written.
    async fn run_to_end(
        &self,
        action: impl AsyncFnOnce(&Ipam<CancellableStore<S, Cancellation>, &C>) -> ActionOutcome,
    ) -> ActionOutcome {
        let (done, stop) = self
            .stoppable(|why| why == Refusal::NotLeader, action)
            .await;
        refusal_if_stopped(done, &stop)
    }

    /// Runs `work`, whose requests are cancelled as soon as the guard returns a reason for which
    /// `cancels` is true.
    async fn stoppable<T>(
        &self,
        cancels: impl Fn(Refusal) -> bool,
        work: impl AsyncFnOnce(&Ipam<CancellableStore<S, Cancellation>, &C>) -> T,
    ) -> (T, Cancellation) {
        let stop = Cancellation::default();
        let ipam = stop.over(self.ipam);
        (stop.watch(self.guard, cancels, work(&ipam)).await, stop)
    }
}

/// Returns how many of these handles make up the next batch. A handle is never split.
fn handles_in_next_batch(handles: &[&Vec<Leaked>]) -> usize {
    let mut taken = 0;
    let mut addresses = 0;
    while taken < handles.len() && addresses < RELEASE_BATCH {
        addresses += handles[taken].len();
        taken += 1;
    }
    taken
}

/// Returns a refusal for every address of these handles.
fn refused(handles: &[&Vec<Leaked>], why: Refusal) -> Vec<ActionResult> {
    handles
        .iter()
        .flat_map(|members| members.iter())
        .map(|leak| release_result(leak, ActionOutcome::Refused(why), String::new()))
        .collect()
}

/// Turns the error of a cancelled write into a refusal.
fn refusal_if_stopped(done: ActionOutcome, stop: &Cancellation) -> ActionOutcome {
    match &done {
        ActionOutcome::Failed(why) => stop.stopped(why).map_or(done, ActionOutcome::Refused),
        _ => done,
    }
}

/// Returns the result for one address.
fn release_outcome(
    outcomes: &std::result::Result<BTreeMap<IpAddr, Outcome>, Error>,
    ip: IpAddr,
) -> ActionOutcome {
    match outcomes {
        Err(e) => ActionOutcome::Failed(e.clone()),
        Ok(outcomes) => match outcomes.get(&ip) {
            Some(Outcome::Released) => ActionOutcome::Completed(vec![ip]),
            Some(Outcome::AlreadyFree) | None => ActionOutcome::AlreadyDone,
            Some(Outcome::Stale(_)) => ActionOutcome::Refused(Refusal::Stale),
            Some(Outcome::Failed(why)) => ActionOutcome::Failed(why.clone()),
            Some(Outcome::Unknown(why)) => {
                ActionOutcome::Failed(Error::UnknownOutcome(why.clone()))
            }
        },
    }
}

fn release_result(leaked: &Leaked, done: ActionOutcome, evidence: String) -> ActionResult {
    ActionResult {
        action: Action::Release(vec![leaked.clone()]),
        done,
        evidence,
    }
}

async fn collect<S: Datastore, C: Clock>(
    ipam: &Ipam<S, C>,
    block: BlockCidr,
    config: &Config,
) -> ActionOutcome {
    match ipam.collect_cold(config, block).await {
        Ok(collected) if collected.ips.is_empty() && !collected.block_deleted => {
            ActionOutcome::AlreadyDone
        }
        Ok(collected) => ActionOutcome::Completed(collected.ips),
        Err(e) => ActionOutcome::Failed(e),
    }
}

async fn release_block<S: Datastore, C: Clock>(
    ipam: &Ipam<S, C>,
    node: &str,
    block: BlockCidr,
    observed: &Observed,
) -> ActionOutcome {
    match ipam
        .release_block_affinity(&Owner::Host(node.into()), block, observed.conditions())
        .await
    {
        Ok(done) if observed.is_removed_by(done) => ActionOutcome::Completed(Vec::new()),
        Ok(_) => ActionOutcome::AlreadyDone,
        Err(Error::NotEmpty(_) | Error::Conflict) => ActionOutcome::Refused(Refusal::Conflict),
        Err(e) => ActionOutcome::Failed(e),
    }
}

/// Verifies that a node has no affinities left. An affinity that still exists was created or
/// changed after the plan was made, and is planned again when the watch shows it.
async fn release_host<S: Datastore, C: Clock>(ipam: &Ipam<S, C>, node: &str) -> ActionOutcome {
    let left = match ipam.affinities_of_host(node).await {
        Ok(left) => left,
        Err(e) => return ActionOutcome::Failed(e),
    };
    if !left.rows.is_empty() {
        return ActionOutcome::Refused(Refusal::Conflict);
    }
    match left.undecodable.into_iter().next() {
        Some(object) => ActionOutcome::Failed(StoreError::Undecodable(object.into()).into()),
        None => ActionOutcome::Completed(Vec::new()),
    }
}

#[cfg(test)]
mod tests;
