//! The read-modify-write loop through which contended rows are changed.

use crate::error::ErrorClass;
use crate::store::{Kind, Row, StoreError, Table};

/// Maximum number of attempts to change a row while other clients keep changing it.
pub const RETRIES: usize = 100;

/// Decision about a row, with the value that [`modify()`] returns.
#[derive(Debug)]
pub enum Change<V, T> {
    /// Leave the row unchanged.
    Keep(T),
    /// Store this content, creating the row if necessary.
    Write(V, T),
    /// Delete the row.
    Delete(T),
}

/// Reason why a row was not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ModifyError<E> {
    /// The closure of the caller returned an error. Nothing was written.
    #[error(transparent)]
    Own(E),
    /// The row could not be read. Nothing was written.
    #[error("failed to read the object")]
    Read(#[source] StoreError),
    /// The datastore rejected the write. Nothing was written.
    #[error("failed to write the object")]
    Refused(#[source] StoreError),
    /// Other clients changed the row during every attempt. Nothing was written.
    #[error("other clients changed the object in each of {RETRIES} attempts")]
    TooManyRetries,
    /// The datastore gave no definite response to a write, which may have taken effect. The write
    /// is neither retried nor undone, because either could destroy the change of another client.
    #[error("the outcome of the write is unknown")]
    Unknown(#[source] StoreError),
}

impl<E> ModifyError<E> {
    /// Returns what a caller can do about the error. `own` gives the class of the closure's error.
    pub fn class(&self, own: impl FnOnce(&E) -> ErrorClass) -> ErrorClass {
        match self {
            Self::Own(e) => own(e),
            Self::Read(e) | Self::Refused(e) => e.class(),
            Self::TooManyRetries => ErrorClass::Conflict,
            Self::Unknown(_) => ErrorClass::UnknownOutcome,
        }
    }
}

/// Reads a row, lets `f` decide what to do with it, and writes the result.
///
/// Returns the value from the last call of `f`.
///
/// # Guarantees
///
/// * A write takes effect only if the row has not changed since `f` saw it. Otherwise the row is
///   read again and `f` is called again, immediately and at most [`RETRIES`] times in total.
/// * A half-deleted row that prevents the creation of a new one is purged.
///
/// # Assumptions
///
/// `f` may be called several times. It must decide from its argument alone, and not reuse anything
/// that it derived from the row of an earlier call.
///
/// # Errors
/// See [`ModifyError`].
pub async fn modify<K, S, T, E, F>(store: &S, key: &K::Key, f: F) -> Result<T, ModifyError<E>>
where
    K: Kind,
    S: Table<K>,
    F: FnMut(Option<&Row<K>>) -> Result<Change<K::Value, T>, E>,
{
    modify_from(store, key, None, f).await
}

/// Works like [`modify()`], but starts with a row that the caller has already read. With `None`,
/// the row is read first.
///
/// # Errors
/// See [`ModifyError`].
pub async fn modify_from<K, S, T, E, F>(
    store: &S,
    key: &K::Key,
    mut known: Option<Row<K>>,
    mut f: F,
) -> Result<T, ModifyError<E>>
where
    K: Kind,
    S: Table<K>,
    F: FnMut(Option<&Row<K>>) -> Result<Change<K::Value, T>, E>,
{
    for _ in 0..RETRIES {
        let row = match known.take() {
            Some(row) => Some(row),
            None => store.get(key).await.map_err(ModifyError::Read)?,
        };
        let (written, answer) = match (f(row.as_ref()).map_err(ModifyError::Own)?, row) {
            (Change::Keep(answer), _) | (Change::Delete(answer), None) => return Ok(answer),
            (Change::Write(value, answer), Some(row)) => {
                (store.update(Row { value, ..row }).await.map(drop), answer)
            }
            (Change::Write(value, answer), None) => match create_over(store, key, value).await {
                Ok(_) => return Ok(answer),
                Err(CreateError::Read(e)) => return Err(ModifyError::Read(e)),
                Err(CreateError::Write(e)) => (Err(e), answer),
            },
            // If another client has deleted the row in the meantime, `f` is called again without a
            // row and decides what that means.
            (Change::Delete(answer), Some(row)) => (store.delete(&row).await, answer),
        };
        match written {
            Ok(()) => return Ok(answer),
            Err(StoreError::Conflict | StoreError::Absent | StoreError::Exists) => {}
            Err(e @ StoreError::Unavailable(_)) => return Err(ModifyError::Unknown(e)),
            Err(e) => return Err(ModifyError::Refused(e)),
        }
    }
    Err(ModifyError::TooManyRetries)
}

/// Reason why [`create_over`] did not create a row.
#[derive(Debug)]
pub(crate) enum CreateError {
    /// A row is in the way and could not be read. Nothing was written.
    Read(StoreError),
    /// A write failed. [`StoreError::Exists`] means that another client has created the row.
    Write(StoreError),
}

/// Creates a row. If a half-deleted row is in the way, its deletion is finished first. Another client
/// may do the same concurrently.
pub(crate) async fn create_over<K: Kind, S: Table<K>>(
    store: &S,
    key: &K::Key,
    value: K::Value,
) -> Result<Row<K>, CreateError> {
    match store.create(key, value.clone()).await {
        Err(StoreError::Exists) => {}
        done => return done.map_err(CreateError::Write),
    }
    // Other reads do not show a half-deleted row. Without this error, a claim would take the block
    // for lost, and report a full pool.
    let read = store.half_deleted_row(key).await;
    let Some(row) = read.map_err(CreateError::Read)? else {
        return Err(CreateError::Write(StoreError::Exists));
    };
    match store.purge(&row).await {
        Ok(()) | Err(StoreError::Absent | StoreError::Conflict) => {}
        Err(e) => return Err(CreateError::Write(e)),
    }
    store.create(key, value).await.map_err(CreateError::Write)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mem::{MemStore, Verb};
    use crate::model::{Reservation, ReservationKind};
    use crate::store::{Extra, Revision, Uid};
    use futures::executor::block_on;

    fn value(entry: &str) -> Reservation {
        Reservation {
            entries: vec![entry.into()],
        }
    }

    async fn set(store: &MemStore, entry: &str) -> Result<(), ModifyError<()>> {
        modify::<ReservationKind, _, _, _, _>(store, &"r".into(), |_| {
            Ok(Change::Write(value(entry), ()))
        })
        .await
    }

    #[test]
    fn a_half_deleted_row_in_the_way_is_purged() {
        let store = MemStore::new();
        let old = Row {
            key: "r".into(),
            value: value("old"),
            revision: Revision("7".into()),
            uid: Uid("u".into()),
            extra: Extra::NONE,
        };
        store.put::<ReservationKind>(old, true);
        block_on(async {
            assert_eq!(
                Table::<ReservationKind>::get(&store, &"r".into()).await,
                Ok(None),
                "readers do not see it"
            );
            set(&store, "new").await.expect("written");
            let row = Table::<ReservationKind>::get(&store, &"r".into())
                .await
                .expect("readable")
                .expect("there");
            assert_eq!(row.value, value("new"));
        });
    }

    #[test]
    fn a_lost_race_is_read_again_and_an_equal_write_keeps_the_revision() {
        let store = MemStore::new();
        block_on(async {
            set(&store, "a").await.expect("written");
            let mut calls = 0;
            let raced = store.clone();
            modify::<ReservationKind, _, _, (), _>(&store, &"r".into(), |row| {
                calls += 1;
                if calls == 1 {
                    let row = row.expect("there").clone();
                    raced.put(
                        Row {
                            value: value("b"),
                            revision: Revision("raced".into()),
                            ..row
                        },
                        false,
                    );
                }
                Ok(Change::Write(value("c"), ()))
            })
            .await
            .expect("written");
            assert_eq!(calls, 2);
            let before = Table::<ReservationKind>::get(&store, &"r".into()).await;
            set(&store, "c").await.expect("written");
            assert_eq!(
                Table::<ReservationKind>::get(&store, &"r".into()).await,
                before
            );
            assert_eq!(store.requests()[&(Verb::Update, "IPReservation")], 3);
        });
    }
}
