//! Shows each update of the cache to the recorder of tenancies, if there is one.

use ipam_client::{Connection, continuity};
use ipam_inspect::tenancy::{Recorder, WatchState, clock_correction};
use ipam_objects::Update;
use ipam_objects::update::ResourceKind;

use super::{Ended, Operator};
use crate::clocks::RealClocks;
use crate::observe::tenancy_log::TenancyLog;
use crate::state::sources::UpdateSource;

/// The kinds from which a line is made.
const NEEDED: [ResourceKind; 3] = [
    ResourceKind::Block,
    ResourceKind::Pool,
    ResourceKind::Cluster,
];

/// A recorder, with its view of the time and of the watch of the blocks.
pub(super) struct Tenancies {
    pub recorder: Recorder,
    pub state: Box<dyn Fn() -> WatchState + Send + Sync>,
}

impl Tenancies {
    /// Creates the recorder for a new cache of a cluster.
    pub(super) fn new(log: &TenancyLog, connection: Connection, clocks: RealClocks) -> Self {
        let state = move || {
            let correction = clock_correction(connection.traffic().skew());
            let mut watch = continuity::of(&connection, "IPAMBlock");
            watch.heard = watch.heard.map(|heard| heard + correction);
            let now = clocks.both().wall + correction;
            WatchState { now, watch }
        };
        Self {
            recorder: Recorder::new(fastrand::u64(..), state().now, log.sink()),
            state: Box::new(state),
        }
    }
}

impl Operator {
    /// Applies an update to the view, and records the tenancies that it ends.
    pub(super) fn apply(&mut self, update: &Update) {
        let (Some(tenancies), Update::Block(_)) = (&mut self.tenancies, update) else {
            return self.view.apply(update);
        };
        let at_stake = Recorder::at_stake(&self.view.cache, update);
        self.view.apply(update);
        let state = (tenancies.state)();
        (tenancies.recorder).applied(at_stake, &self.view.cache, state);
    }

    /// Returns the state of the watch of the blocks, if tenancies are recorded.
    pub(super) fn watch_state(&self) -> Option<WatchState> {
        self.tenancies.as_ref().map(|tenancies| (tenancies.state)())
    }

    /// Tells the recorder that all updates are applied that were taken after the state `before`.
    pub(super) fn look(&mut self, before: Option<WatchState>, source: &impl UpdateSource) {
        let (Some(tenancies), Some(before)) = (&mut self.tenancies, before) else {
            return;
        };
        let view = &self.view;
        let (waiting, _) = source.queue();
        let is_current = waiting == 0 && NEEDED.iter().all(|kind| view.lacks(*kind).is_none());
        let cluster = view.guid().unwrap_or_default();
        (tenancies.recorder).look(&view.cache, cluster, before, is_current);
    }

    /// Writes the last lines of this cache.
    pub(super) fn stop_recording(&mut self, source: &mut impl UpdateSource, why: &Ended) {
        if *why == Ended::Stopped && self.tenancies.is_some() {
            drop(self.drain(source));
        }
        if let Some(Tenancies { recorder, state }) = self.tenancies.take() {
            recorder.stop(state());
        }
    }
}

#[cfg(test)]
mod tests;
