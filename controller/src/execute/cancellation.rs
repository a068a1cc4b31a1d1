//! Cancels the requests of an action when the operator loses leadership, or learns of a change that
//! the plan did not allow for.
//!
//! The handles and affinities of a block that was already written are the exception, also at a
//! shutdown. They are finished for as long as the replica leads.

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ipam::{Clock, Datastore, Error, ErrorClass, Ipam};
use ipam_inspect::cancellation::{CancellableStore, Canceller, Phase};

use crate::execute::guard::{ExecutionGuard, Refusal};

/// Whether a [`CancellableStore`] is cancelled, and why. Clones share the state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cancellation(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    why: Option<Refusal>,
    /// Whether another replica may be the leader by now.
    is_deposed: bool,
}

impl Cancellation {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the reason of the cancellation, or `None` if the store is not cancelled.
    pub(crate) fn reason(&self) -> Option<Refusal> {
        self.state().why
    }

    /// Returns the reason of the cancellation if `error` was caused by the cancellation.
    pub(crate) fn stopped(&self, error: &Error) -> Option<Refusal> {
        self.reason()
            .filter(|_| error.class() == ErrorClass::Cancelled)
    }

    /// Returns a client for the same datastore whose requests this cancellation can stop.
    pub(crate) fn over<'a, S: Datastore, C: Clock>(
        &self,
        ipam: &'a Ipam<S, C>,
    ) -> Ipam<CancellableStore<S, Self>, &'a C> {
        ipam.with_store(CancellableStore::new(ipam.store().clone(), self.clone()))
    }

    /// Runs `work`, which uses a [`CancellableStore`] of this cancellation, and cancels the store
    /// as soon as `guard` returns a reason to halt for which `counts` is true. `guard` is checked
    /// before every poll of `work`, so that nothing is written after a reason was returned.
    pub(crate) async fn watch<T>(
        &self,
        guard: &impl ExecutionGuard,
        counts: impl Fn(Refusal) -> bool,
        work: impl Future<Output = T>,
    ) -> T {
        let mut work = pin!(work);
        std::future::poll_fn(|context| {
            let mut state = self.state();
            if state.why.is_none() {
                state.why = guard.halt().filter(|why| counts(*why));
            }
            state.is_deposed |= state.why.is_some() && !guard.leads();
            drop(state);
            work.as_mut().poll(context)
        })
        .await
    }
}

impl Canceller for Cancellation {
    fn phase(&self) -> Phase {
        let state = self.state();
        match state.why {
            None => Phase::Running,
            Some(_) if state.is_deposed => Phase::Stopped,
            Some(_) => Phase::Finishing,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;
    use ipam::model::{BlockKind, ConfigKind, HandleKind};
    use ipam::store::{Freshness, StoreError, Table};
    use ipam::{Block, Config, Handle, HandleId, MemStore};

    use super::*;
    use crate::execute::tests::Halting;

    fn stopped(
        why: Refusal,
    ) -> (
        MemStore,
        Cancellation,
        CancellableStore<MemStore, Cancellation>,
    ) {
        let store = MemStore::new();
        let stop = Cancellation::default();
        stop.state().why = Some(why);
        (
            store.clone(),
            stop.clone(),
            CancellableStore::new(store, stop),
        )
    }

    #[test]
    fn cancelled_store_refuses_reads_and_writes() {
        for why in [Refusal::NotLeader, Refusal::Outdated] {
            let (store, stop, stopped) = stopped(why);
            let refused = |error: StoreError| stop.stopped(&error.into()) == Some(why);
            assert!(block_on(Table::<ConfigKind>::get(&stopped, &())).is_err_and(refused));
            assert!(
                block_on(Table::<HandleKind>::list(&stopped, &(), Freshness::Latest))
                    .is_err_and(refused)
            );
            assert!(
                block_on(Table::<HandleKind>::get(&stopped, &HandleId::new("h")))
                    .is_err_and(refused)
            );
            assert!(
                block_on(Table::<ConfigKind>::create(
                    &stopped,
                    &(),
                    Config::default()
                ))
                .is_err_and(refused)
            );
            assert!(store.rows::<ConfigKind>().is_empty());
        }
    }

    #[test]
    fn half_deleted_rows_are_read_and_purged_unless_the_store_is_cancelled() {
        let (store, stop, stopped) = stopped(Refusal::Outdated);
        let id = HandleId::new("h");
        let handle = Handle {
            id: "h".into(),
            blocks: Default::default(),
        };
        let row = block_on(Table::<HandleKind>::create(&store, &id, handle)).expect("written");
        store.put(row.clone(), true);
        for (why, works) in [(Some(Refusal::Outdated), false), (None, true)] {
            stop.state().why = why;
            let listed = block_on(Table::<HandleKind>::half_deleted(&stopped));
            let read = block_on(Table::<HandleKind>::half_deleted_row(&stopped, &id));
            let purged = block_on(Table::<HandleKind>::purge(&stopped, &row));
            assert_eq!(listed.is_ok_and(|rows| rows.len() == 1), works);
            assert_eq!(read.is_ok_and(|row| row.is_some()), works);
            assert_eq!(purged.is_ok(), works);
            assert_eq!(store.peek::<HandleKind>(&id).is_none(), works);
        }
    }

    /// Handles must stop counting released addresses, unless another replica may be the leader by
    /// now.
    #[test]
    fn handles_of_a_written_block_are_updated_unless_leadership_is_lost() {
        for (why, follow) in [(Refusal::Outdated, true), (Refusal::NotLeader, false)] {
            let (_, stop, stopped) = stopped(why);
            stop.state().why = None;
            let cidr = "10.0.0.0/30".parse().expect("a block");
            block_on(Table::<BlockKind>::create(
                &stopped,
                &cidr,
                Block::new(cidr, None, 0).expect("a block"),
            ))
            .expect("written");
            let guard = Halting::new(why, || true);
            block_on(stop.watch(&guard, |_| true, async {}));
            assert_eq!(
                block_on(Table::<HandleKind>::get(&stopped, &HandleId::new("h"))).is_ok(),
                follow
            );
            assert!(block_on(Table::<BlockKind>::get(&stopped, &cidr)).is_err());
        }
    }
}
