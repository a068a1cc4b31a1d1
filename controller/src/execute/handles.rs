//! Corrects the handles that releases have left [unfinished](crate::state::unfinished).

use futures::future::join_all;
use ipam::error::chain;
use ipam::release::HandleProgress;
use ipam::{Clock, Datastore, HandleId, Ipam};
use ipam_accounting::Time;

use crate::execute::CLEANUP_SECONDS;
use crate::execute::cancellation::Cancellation;
use crate::execute::guard::{ExecutionGuard, Refusal};
use crate::state::unfinished::UnfinishedHandles;

/// Number of handles that are corrected at once.
const BATCH: usize = 8;

/// Halts only when leadership is lost. The `halt` of a pass's guard takes updates from the watches,
/// and would overlook those about addresses whose release the executor has yet to announce.
struct WhileLeading<'a, G>(&'a G);

impl<G: ExecutionGuard> ExecutionGuard for WhileLeading<'_, G> {
    fn halt(&self) -> Option<Refusal> {
        (!self.0.leads()).then_some(Refusal::NotLeader)
    }
}

/// Corrects the handles that are due at `now`, for a few seconds and while this replica leads.
pub(crate) async fn finish_handles<S: Datastore, C: Clock>(
    unfinished: &mut UnfinishedHandles,
    ipam: &Ipam<S, C>,
    guard: &impl ExecutionGuard,
    now: Time,
) {
    let start = guard.seconds();
    while guard.leads() && guard.seconds() - start < CLEANUP_SECONDS {
        let mut batch = unfinished.take_due(now, BATCH);
        if batch.is_empty() {
            return;
        }
        guard.beat();
        let stop = Cancellation::default();
        let ipam = stop.over(ipam);
        let attempts = batch
            .iter_mut()
            .map(|correction| ipam.finish_handle(&mut correction.handle));
        let results = stop
            .watch(&WhileLeading(guard), |_| true, join_all(attempts))
            .await;
        for (correction, result) in batch.into_iter().zip(results) {
            let handle = correction.handle.id().clone();
            let error = match result {
                Ok(HandleProgress::Corrected) => {
                    tracing::info!(%handle, "lowered the count of the handle");
                    continue;
                }
                Ok(HandleProgress::Changed) => continue,
                Ok(HandleProgress::Waiting) => {
                    "a block still has its address, or is missing".to_owned()
                }
                Err(e) => chain(&e),
            };
            if !unfinished.retry(correction, now) {
                abandon(&handle, &error);
            }
        }
    }
}

/// Logs that a handle is not corrected.
pub(crate) fn abandon(handle: &HandleId, error: &str) {
    tracing::warn!(%handle, error, "leaving the handle to the consistency check");
}
