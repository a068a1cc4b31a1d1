//! Interrupts a running pass when its plan is outdated: between writes, the configuration file and
//! the watches are checked for changes that the plan did not allow for.
//!
//! The executor stops before its next batch if leadership, the configuration, the state of the
//! datastore or an opt-out has changed, or if an address that is being released is reported as in
//! use. It still lowers the handles of the addresses that it has released, unless it has lost
//! leadership.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};

use ipam::ids::BlockCidr;
use ipam::model::{ClusterInfo, ClusterKind, Config};
use ipam::store::RowEvent;
use ipam_accounting::Time;
use ipam_accounting::facts::Lookup;
use ipam_accounting::inventory::Quarantine;
use ipam_inspect::client::has_cooldown;
use ipam_objects::Update;
use ipam_objects::capabilities::Capabilities;
use ipam_objects::opt_out::OptOut;
use ipam_objects::update::{ControllerSettings, SyncState};

use crate::clocks::agrees;
use crate::execute::guard::{ExecutionGuard, PendingRelease, Refusal};
use crate::state::opt_outs::OptOutAnnotations;
use crate::state::sources::UpdateSource;
use crate::state::view::{View, content};

/// Size in KiB of the updates buffered during a pass above which the watches are no longer drained.
/// The pass then ends, so this is far more than a busy cluster sends while a slow API server
/// answers a batch of rechecks.
const KEPT: usize = 256 * 1024;

/// The state on which a plan as a whole depends, besides the single objects that are rechecked
/// before each release.
#[derive(Clone, Debug)]
struct Premises {
    config: Option<Result<Config, String>>,
    cluster: Option<Result<ClusterInfo, String>>,
    calico: Capabilities,
    settings: Option<ControllerSettings>,
    annotated: OptOutAnnotations,
    /// Quarantined objects, without handles.
    holds: Quarantine,
}

impl Premises {
    fn from_view(view: &View) -> Self {
        let config = view.config().cloned();
        let cluster = view.cluster().cloned();
        Self {
            config,
            cluster,
            calico: view.capabilities().clone(),
            settings: view.settings(),
            annotated: view.annotated.clone(),
            holds: view.cache.holds.without_handles(),
        }
    }

    /// Returns whether Calico has gained or lost the cooldown.
    fn changes_cooldown(&self, event: &RowEvent<ClusterKind>) -> bool {
        let mut calico = self.calico.clone();
        calico.apply(event);
        has_cooldown(&calico) != has_cooldown(&self.calico)
    }

    /// Returns whether an update invalidates a plan that was made before it. `next` is the release
    /// that follows.
    fn upset_by(&self, update: &Update, next: &PendingRelease) -> bool {
        match update {
            Update::Config(Ok(RowEvent::Synced)) | Update::Cluster(Ok(RowEvent::Synced)) => false,
            Update::Config(update) => self.config != content(update),
            Update::Cluster(update) => {
                self.cluster != content(update)
                    || update.as_ref().is_ok_and(|e| self.changes_cooldown(e))
            }
            Update::Settings(settings) => self.settings != *settings,
            Update::OptOut(watched, name, says) => {
                says.as_ref().is_some_and(OptOut::holds)
                    && self.annotated.of(*watched, name) != says.as_ref()
            }
            Update::Sync(watched, SyncState::NotServed) => !watched.optional(),
            Update::Sync(_, sync) => matches!(sync, SyncState::NotSynced(_)),
            Update::OtherGroup(group) => group.is_some(),
            // An object that cannot be decoded may refer to anything in the plan. An undecodable
            // object that is written frequently, with other handles each time, interrupts only a
            // pass that releases one of those handles.
            Update::Quarantine(holds) => {
                holds.has_more_than(&self.holds)
                    || next.handles.iter().any(|handle| holds.handle(handle))
            }
            _ => false,
        }
    }
}

/// Buffered updates, in order, to be applied after the pass. Only the last state of a block and of
/// the quarantine is kept: both are large and may change often.
#[derive(Default)]
struct Kept {
    updates: Vec<Update>,
    /// Whether the earlier states of a block are kept, too.
    has_every_state: bool,
    /// Index of the last quarantine update.
    holds: Option<usize>,
    /// Index of the last state of each block that is not deleted.
    blocks: BTreeMap<BlockCidr, usize>,
    /// Approximate size in KiB.
    size: usize,
}

impl Kept {
    fn push(&mut self, update: Update) {
        match &update {
            Update::Block(RowEvent::Put(row)) => {
                // An allocated address is stored with its attributes.
                let size = row.value.allocations.iter().flatten().count();
                if !self.has_every_state
                    && let Some(known) = self
                        .blocks
                        .get(&row.key)
                        .and_then(|at| self.updates.get_mut(*at))
                {
                    *known = update;
                    return;
                }
                self.blocks.insert(row.key, self.updates.len());
                self.size += size;
            }
            Update::Block(RowEvent::Gone(cidr)) => drop(self.blocks.remove(cidr)),
            Update::Quarantine(_) => {
                if let Some(known) = self.holds.and_then(|at| self.updates.get_mut(at)) {
                    *known = update;
                    return;
                }
                self.holds = Some(self.updates.len());
            }
            _ => {}
        }
        self.size += 1;
        self.updates.push(update);
    }
}

/// Updates that arrived while the pass ran.
#[derive(Default)]
struct PendingUpdates {
    kept: Kept,
    upset: bool,
    next: PendingRelease,
    /// Every address that a pod or node reported since the pass was planned.
    reported: BTreeSet<IpAddr>,
}

/// Returns the addresses that a pod or node reports according to an update. `now` is the API
/// server's time, which determines whether a pod that is being deleted has finished.
fn reports(update: &Update, now: Option<Time>) -> Vec<IpAddr> {
    match update {
        Update::Pod(_, _, Lookup::Seen(facts)) => {
            let mut facts = facts.clone();
            facts.finish(now);
            if facts.vouches() {
                facts.ips.to_vec()
            } else {
                Vec::new()
            }
        }
        Update::Node(_, Lookup::Seen(facts)) => {
            facts.tunnels.iter().map(|tunnel| tunnel.ip).collect()
        }
        _ => Vec::new(),
    }
}

/// Guards a pass in addition to `inner`, and interrupts it when an update invalidates its plan.
pub(super) struct Interrupts<'a, P, S> {
    inner: &'a P,
    premises: Premises,
    now: Option<Time>,
    /// Whether the clocks were synchronised when the pass began.
    clocks_agree: bool,
    feeds: Mutex<(&'a mut S, PendingUpdates)>,
}

impl<'a, P: ExecutionGuard, S: UpdateSource> Interrupts<'a, P, S> {
    /// Creates a guard for a pass over `view`, which is updated from `source`.
    pub(super) fn new(inner: &'a P, view: &View, source: &'a mut S) -> Self {
        let clocks_agree = agrees(source.skew());
        Self {
            inner,
            premises: Premises::from_view(view),
            now: view.cache.time(),
            clocks_agree,
            feeds: Mutex::new((source, PendingUpdates::default())),
        }
    }

    /// Sets whether every state of a block is kept, because a whole tenancy may lie between two.
    pub(super) fn with_every_state(mut self, is_wanted: bool) -> Self {
        let (_, pending) = self.feeds.get_mut().unwrap_or_else(PoisonError::into_inner);
        pending.kept.has_every_state = is_wanted;
        self
    }

    /// Returns the updates that arrived during the pass. The caller must apply them in this order.
    pub(super) fn into_updates(self) -> Vec<Update> {
        self.feeds
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner)
            .1
            .kept
            .updates
    }

    fn upset(&self) -> bool {
        let (source, pending) = &mut *self.feeds.lock().unwrap_or_else(PoisonError::into_inner);
        // Updates that are not drained may contain anything.
        pending.upset |= pending.kept.size >= KEPT;
        // With a clock that has jumped, addresses in their cooldown would count as cooled.
        pending.upset |= self.clocks_agree && !agrees(source.skew());
        if !pending.upset {
            let PendingUpdates {
                kept,
                upset,
                next,
                reported,
            } = pending;
            let drained = source.drain(&mut |update| {
                let ips = reports(&update, self.now);
                // The recheck before a release only reads the recorded owner and node, so another
                // pod or node that reports the address must be noticed here.
                let released = |ip: &IpAddr| next.ips.contains(ip);
                *upset |= self.premises.upset_by(&update, next) || ips.iter().any(released);
                reported.extend(ips);
                kept.push(update);
            });
            // The cached state is invalid. The next drain reports that again, to the next pass.
            *upset |= drained.is_err();
        }
        pending.upset
    }
}

impl<P: ExecutionGuard, S: UpdateSource> ExecutionGuard for Interrupts<'_, P, S> {
    fn beat(&self) {
        self.inner.beat();
    }

    fn step(&self, name: &'static str) {
        self.inner.step(name);
    }

    fn seconds(&self) -> f64 {
        self.inner.seconds()
    }

    fn releasing(&self, next: PendingRelease) {
        self.feeds
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .1
            .next = next;
    }

    fn reported(&self, block: BlockCidr) -> Vec<IpAddr> {
        let range = block.net().network()..=block.net().broadcast();
        self.feeds
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .1
            .reported
            .range(range)
            .copied()
            .collect()
    }

    fn halt(&self) -> Option<Refusal> {
        self.inner
            .halt()
            .or_else(|| self.upset().then_some(Refusal::Outdated))
    }

    fn leads(&self) -> bool {
        self.inner.leads()
    }
}

#[cfg(test)]
mod tests;
