//! The store as one client sees it.

use std::hash::Hash;
use std::task::Poll;

use futures::FutureExt;
use ipam::MemStore;
use ipam::mem::StoredKind;
use ipam::model::{AffinityKind, BlockKind, HandleKind};
use ipam::store::{Freshness, Kind as _, Listing, Row, Scanned, StoreError, Table};

use super::{Ending, Gate, Inner, Late, Parked, RowSet, rows_of, rows_of_list};
use crate::ledger::{Ledger, content, hash, name};

/// Removes a parked call when the call has ended, or when its client no longer waits for the reply:
/// of several joined reads, the first one that fails ends the others.
struct Place<'a> {
    gate: &'a Gate,
    actor: usize,
    id: u64,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.gate.lock().parked[self.actor].retain(|call| call.id != self.id);
    }
}

/// The store as one client sees it.
#[derive(Clone)]
pub struct Gated {
    gate: Gate,
    store: MemStore,
    actor: usize,
    touches: RowSet,
}

impl Gated {
    pub(crate) fn new(gate: Gate, store: MemStore, actor: usize, touches: RowSet) -> Self {
        Self {
            gate,
            store,
            actor,
            touches,
        }
    }

    /// Reads something that is not in the store. Returns `None` if the read fails.
    pub(crate) async fn ask<T: Hash + Send>(
        &self,
        rows: RowSet,
        answer: impl FnOnce() -> T + Send,
    ) -> Option<T> {
        self.read(rows, async { Ok(answer()) }, |_, answer| hash(answer))
            .await
            .ok()
    }

    /// Waits until the explorer decides how a call ends. Returns also a hash that identifies the
    /// call among those of its client. `cached` are affinities of which the reply may show an
    /// earlier state.
    async fn park(&self, writes: bool, rows: RowSet, cached: RowSet) -> (u64, Ending) {
        // Calls are treated as independent according to the rows that each operation declares.
        assert!(
            rows & !self.touches == 0,
            "client {} touches {rows:b}, beyond {:b}",
            self.actor,
            self.touches
        );
        let (id, key) = {
            let mut inner = self.gate.lock();
            inner.calls[self.actor] += 1;
            let id = inner.calls[self.actor];
            inner.parked[self.actor].push(Parked {
                id,
                ending: None,
                waker: None,
                writes,
                rows,
                cached,
            });
            // The number alone does not identify the call: if a client does several things at once,
            // the order of earlier replies decides which of them makes the next call.
            (id, hash((inner.replies[self.actor], id)))
        };
        let _place = Place {
            gate: &self.gate,
            actor: self.actor,
            id,
        };
        let ending = std::future::poll_fn(|context| {
            let mut inner = self.gate.lock();
            let mut parked = inner.parked[self.actor].iter_mut();
            let Some(call) = parked.find(|call| call.id == id) else {
                return Poll::Pending;
            };
            if call.ending.is_none() {
                call.waker = Some(context.waker().clone());
            }
            call.ending.map_or(Poll::Pending, Poll::Ready)
        });
        (key, ending.await)
    }

    /// Adds the reply to the call `key` to the state of its client. The order of replies matters
    /// only if the client makes another call in between, whose key then depends on the order:
    /// clients wait for all replies to concurrent calls, or give up the others after an error.
    fn record_reply(inner: &mut Inner, actor: usize, key: u64, what: impl Hash) {
        inner.replies[actor] = inner.replies[actor].wrapping_add(hash((key, what)) | 1);
    }

    fn earlier<K: StoredKind>(&self, select: &K::Select, at: usize) -> Vec<Row<K>> {
        let inner = self.gate.lock();
        let rows = inner.ledger.affinities().get(at);
        let rows = rows.map(|rows| rows as &dyn std::any::Any);
        let rows = rows.and_then(|rows| rows.downcast_ref::<Vec<Row<K>>>());
        rows.into_iter()
            .flatten()
            .filter(|r| K::selects(select, r))
            .cloned()
            .collect()
    }

    async fn read<T>(
        &self,
        rows: RowSet,
        run: impl Future<Output = Result<T, StoreError>>,
        seen: impl FnOnce(&Ledger, &T) -> u64,
    ) -> Result<T, StoreError> {
        let (key, ending) = self.park(false, rows, 0).await;
        let answer = if ending == Ending::Done {
            run.await
        } else {
            lost()
        };
        let mut inner = self.gate.lock();
        let reply = answer
            .as_ref()
            .map(|a| seen(&inner.ledger, a))
            .map_err(ToString::to_string);
        Self::record_reply(&mut inner, self.actor, key, reply);
        answer
    }

    /// Makes a write of a row. `what` describes the request, and `run` executes it and returns also
    /// a hash of the reply.
    async fn write<K: StoredKind, T>(
        &self,
        row: &K::Key,
        what: impl Hash + Send,
        run: impl FnOnce(&MemStore, &mut Ledger) -> Result<(u64, T), StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let (what, rows) = (hash((name::<K>(row), what)), rows_of(row));
        let (key, ending) = self.park(true, rows, 0).await;
        let mut inner = self.gate.lock();
        let done = match ending {
            Ending::Done | Ending::LostAfter => Some(run(&self.store, &mut inner.ledger)),
            Ending::LandsLate => {
                let land = Box::new(move |store: &_, ledger: &mut _| run(store, ledger).is_ok());
                inner.late.push(Late { what, rows, land });
                None
            }
            _ => None,
        };
        if matches!(done, Some(Ok(_))) {
            inner.written.push((self.actor, rows));
        }
        // The client never learns the result of a write whose reply is lost.
        let answer = done.filter(|_| ending == Ending::Done);
        let answer = answer.unwrap_or_else(lost);
        if matches!(answer, Err(StoreError::Conflict | StoreError::Absent)) {
            inner.lost_races += 1;
        }
        let reply = answer
            .as_ref()
            .map(|(seen, _)| *seen)
            .map_err(ToString::to_string);
        Self::record_reply(&mut inner, self.actor, key, reply);
        answer.map(|(_, reply)| reply)
    }
}

fn lost<T>() -> Result<T, StoreError> {
    Err(StoreError::Unavailable("lost".into()))
}

/// Returns the result of a call to the in-memory store, which never waits.
fn at_once<T>(call: impl Future<Output = Result<T, StoreError>>) -> Result<T, StoreError> {
    call.now_or_never().unwrap_or_else(lost)
}

/// Returns whether calls for a kind can interleave. No client writes the other kinds here.
fn matters<K: StoredKind>() -> bool {
    [BlockKind::NAME, AffinityKind::NAME, HandleKind::NAME].contains(&K::NAME)
}

impl<K: StoredKind> Table<K> for Gated {
    async fn get(&self, key: &K::Key) -> Result<Option<Row<K>>, StoreError> {
        let call = Table::<K>::get(&self.store, key);
        if !matters::<K>() {
            return call.await;
        }
        self.read(rows_of(key), call, |ledger, row| {
            row.as_ref().map_or(0, |r| ledger.of(r))
        })
        .await
    }

    async fn list(&self, select: &K::Select, fresh: Freshness) -> Result<Listing<K>, StoreError> {
        if !matters::<K>() {
            return Table::<K>::list(&self.store, select, fresh).await;
        }
        let rows = rows_of_list::<K>(select, self.touches);
        let lags = fresh == Freshness::Cached
            && K::NAME == AffinityKind::NAME
            && self.gate.lock().caches_lag;
        // The state of a schedule contains earlier affinities only while such a list is parked.
        assert!(
            !lags || !self.gate.began(self.actor),
            "only the first call of a client lists cached affinities"
        );
        let cached = if lags { rows } else { 0 };
        let (key, ending) = self.park(false, rows, cached).await;
        let answer = match ending {
            Ending::Done => Table::<K>::list(&self.store, select, fresh).await,
            Ending::Old(at) => {
                let now = Table::<K>::list(&self.store, select, fresh).await;
                now.map(|now| Listing {
                    rows: self.earlier::<K>(select, at),
                    ..now
                })
            }
            _ => lost(),
        };
        let mut inner = self.gate.lock();
        let reply = answer
            .as_ref()
            .map(|rows| rows.iter().map(|r| inner.ledger.of(r)).collect::<Vec<_>>())
            .map_err(ToString::to_string);
        Self::record_reply(&mut inner, self.actor, key, reply);
        answer
    }

    async fn create(&self, key: &K::Key, value: K::Value) -> Result<Row<K>, StoreError> {
        let (what, new) = (("create", content::<K>(&value)), key.clone());
        self.write::<K, _>(key, what, move |store, ledger| {
            let row = at_once(Table::<K>::create(store, &new, value))?;
            Ok((ledger.note(&row, store), row))
        })
        .await
    }

    async fn update(&self, row: Row<K>) -> Result<Row<K>, StoreError> {
        let seen = self.gate.lock().ledger.of(&row);
        let (what, key) = (("update", content::<K>(&row.value), seen), row.key.clone());
        self.write::<K, _>(&key, what, move |store, ledger| {
            let before = row.revision.clone();
            let row = at_once(Table::<K>::update(store, row))?;
            // An update that changes nothing keeps the revision.
            let version = if row.revision == before {
                seen
            } else {
                ledger.note(&row, store)
            };
            Ok((version, row))
        })
        .await
    }

    async fn delete(&self, row: &Row<K>) -> Result<(), StoreError> {
        let (seen, old) = (self.gate.lock().ledger.of(row), row.clone());
        self.write::<K, _>(&row.key, ("delete", seen), move |store, ledger| {
            at_once(Table::<K>::delete(store, &old))?;
            ledger.remove::<K>(&old.key, store);
            Ok((1, ()))
        })
        .await
    }

    async fn scan(&self, each: &mut (dyn FnMut(Scanned<K>) + Send)) -> Result<(), StoreError> {
        let call = async {
            let mut all = Vec::new();
            Table::<K>::scan(&self.store, &mut |scanned| all.push(scanned))
                .await
                .map(|()| all)
        };
        let seen = |ledger: &Ledger, all: &Vec<Scanned<K>>| {
            let rows = all.iter().filter_map(|s| {
                if let Scanned::Row(row) | Scanned::HalfDeleted(row) = s {
                    Some(row)
                } else {
                    None
                }
            });
            hash(rows.map(|r| ledger.of(r)).collect::<Vec<_>>())
        };
        let rows = rows_of_list::<K>(&K::Select::default(), self.touches);
        let all = self.read(rows, call, seen).await?;
        all.into_iter().for_each(each);
        Ok(())
    }

    /// Returns only rows that the client may touch, because it ignores all others.
    async fn half_deleted(&self) -> Result<Vec<Row<K>>, StoreError> {
        let (touches, all) = (self.touches, Table::<K>::half_deleted(&self.store));
        let mine = async move {
            Ok(all
                .await?
                .into_iter()
                .filter(|r| rows_of(&r.key) & !touches == 0)
                .collect::<Vec<Row<K>>>())
        };
        let rows = rows_of_list::<K>(&K::Select::default(), touches) & touches;
        self.read(rows, mine, |ledger, rows| {
            hash(rows.iter().map(|r| ledger.of(r)).collect::<Vec<_>>())
        })
        .await
    }

    async fn purge(&self, row: &Row<K>) -> Result<(), StoreError> {
        let old = row.clone();
        self.write::<K, _>(&row.key, "purge", move |store, ledger| {
            at_once(Table::<K>::purge(store, &old))?;
            ledger.remove::<K>(&old.key, store);
            Ok((2, ()))
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use ipam_tests::lab::cidr;

    use super::*;
    use crate::fixtures::BLOCK;
    use crate::seeds::{Seed, rows};

    /// Returns the state after a purge of a half-deleted block, whose reply is lost.
    fn state_after_purge(ending: Ending) -> u64 {
        let store = rows(Seed::HalfDeletedBlock).store();
        let gate = Gate::new(&store, 1, false);
        let client = Gated::new(gate.clone(), store.clone(), 0, RowSet::MAX);
        let (block, _) = store.peek::<BlockKind>(&cidr(BLOCK)).expect("a block");
        let mut purge = pin!(Table::<BlockKind>::purge(&client, &block));
        assert_eq!(purge.as_mut().now_or_never(), None);
        gate.grant(0, 0, ending);
        assert_eq!(purge.now_or_never(), Some(lost()));
        gate.state()
    }

    #[test]
    fn a_purge_changes_the_state_even_if_the_client_learns_nothing() {
        assert_ne!(
            state_after_purge(Ending::LostBefore),
            state_after_purge(Ending::LostAfter)
        );
    }
}
