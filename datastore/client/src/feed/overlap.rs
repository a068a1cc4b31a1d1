//! The layer that watches a kind while its list is still being read, so that a list may take any
//! time.
//!
//! The server keeps changes for only 75 s. After a longer list, a watch from the revision of the
//! list would be refused, and the kind listed again for ever. So the changes are delivered between
//! the parts of the list, and the items that they have overtaken are skipped.
//!
//! The watch starts once the list has taken 10 s. Its changes are delivered at once, so only the
//! names of the changed objects are buffered.
//!
//! The list ends at the revision that the watch has reached, and its items and the changes add up
//! to exactly the state at that revision. After an expired continue token, the remaining pages have
//! a later revision than the first, and the list does not end before the watch has reached it.

use std::sync::Arc;
use std::time::Duration;

use backon::ExponentialBackoff;
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use tokio::time::timeout;
use tower::ServiceExt as _;

use super::adapter::Step;
use super::deadlines::LATE;
use super::layers::{Call, Cause, Context, Failure, Link, Reply, Signal, Stack};
use super::revisions::{WENT_BACK, went_back};
use super::{LONGEST_PAUSE, pause, pauses, source};
use crate::item::Item;
use crate::list::Part;
use crate::object::ListedObject;
use crate::watch::Event;

const LOG_TARGET: &str = "ipam_datastore::live::feed";

/// Time after which a list gets a watch. Most lists have ended by then.
const HEAD_START: Duration = Duration::from_secs(10);
/// Maximum number of changes in one reply.
const BATCH: usize = 64;

/// A list that is being read.
pub(super) struct Listing {
    link: Arc<Link>,
    parts: BoxStream<'static, Result<Reply, Failure>>,
    changes: BoxStream<'static, Vec<Result<Change, Failure>>>,
    /// Revision of the first part; `None` until the server has named it.
    start: Option<String>,
    /// Revision up to which the changes are delivered.
    reached: String,
    /// Revision of the last part, once that is delivered.
    end: Option<String>,
}

/// An event of the watch beside a list.
struct Change {
    revision: String,
    /// `None` for a bookmark.
    step: Option<Step>,
}

pub(super) async fn handle(
    context: Context<Option<Listing>>,
    inner: Stack,
    call: Call,
) -> Result<Reply, Failure> {
    let Call::List { first } = call else {
        return inner.oneshot(call).await;
    };
    let unfinished = context.state().take();
    let mut listing = match unfinished.filter(|_| !first) {
        Some(listing) => listing,
        None => Listing::new(context.link.clone(), inner),
    };
    if listing.is_complete() {
        return Ok(Reply::Part(Part::end(listing.reached)));
    }
    let reply = listing.next().await?;
    *context.state() = Some(listing);
    Ok(reply)
}

/// Returns whether it is certain that revision `a` is not before `b`.
fn has_reached(a: &str, b: &str) -> bool {
    matches!((a.parse::<u64>(), b.parse::<u64>()), (Ok(a), Ok(b)) if a >= b)
}

impl Listing {
    fn new(link: Arc<Link>, inner: Stack) -> Self {
        let parts = stream::unfold((inner, true), |(inner, first)| async move {
            let call = inner.clone().oneshot(Call::List { first });
            Some((call.await, (inner, false)))
        });
        Self {
            link,
            parts: parts.boxed(),
            changes: stream::pending().boxed(),
            start: None,
            reached: String::new(),
            end: None,
        }
    }

    /// Returns whether what was delivered is the state at one revision.
    fn is_complete(&self) -> bool {
        let Some(end) = &self.end else {
            return false;
        };
        self.end == self.start || has_reached(&self.reached, end)
    }

    /// Returns the next changes or items. Changes come first, because the server ends a watch whose
    /// client falls behind.
    async fn next(&mut self) -> Result<Reply, Failure> {
        tokio::select! {
            biased;
            Some(changes) = self.changes.next() => self.changed(changes),
            Some(reply) = self.parts.next(), if self.end.is_none() => match reply? {
                Reply::Part(part) => Ok(Reply::Part(self.listed(part))),
                other => Ok(other),
            },
            else => Err(Cause::Unavailable.because("the list has ended early")),
        }
    }

    fn listed(&mut self, mut part: Part) -> Part {
        if self.start.is_none()
            && let Some(revision) = &part.snapshot
        {
            // By the end of the list, the watch may have made up for the decrease.
            if went_back(&self.link, revision) {
                self.link.signal(Signal::WentBack);
            }
            self.changes = SideWatch::changes(self.link.clone(), revision.clone());
            self.start = Some(revision.clone());
            self.reached.clone_from(revision);
        }
        self.end = part.revision.take();
        part
    }

    fn changed(&mut self, changes: Vec<Result<Change, Failure>>) -> Result<Reply, Failure> {
        let mut steps = Vec::new();
        for change in changes {
            let Change { revision, step } = change?;
            self.reached = revision;
            steps.extend(step);
        }
        Ok(Reply::Changes(steps))
    }
}

/// The watch beside a list. It bypasses the layer `deadlines`, whose signs of life would make the
/// kind count as synced.
struct SideWatch {
    link: Arc<Link>,
    /// Revision of the last event.
    revision: String,
    /// `None` between two requests.
    events: Option<BoxStream<'static, Result<Event, Failure>>>,
    pauses: ExponentialBackoff,
}

impl SideWatch {
    /// Returns the changes after a revision, in batches. They end with the first failure that only
    /// another list can repair.
    fn changes(
        link: Arc<Link>,
        revision: String,
    ) -> BoxStream<'static, Vec<Result<Change, Failure>>> {
        let watch = Self {
            pauses: pauses(link.timings),
            link,
            revision,
            events: None,
        };
        let changes = stream::unfold(Some(watch), |watch| async move {
            let mut watch = watch?;
            let change = watch.next().await;
            let rest = change.is_ok().then_some(watch);
            Some((change, rest))
        });
        let late = stream::once(async move {
            pause(HEAD_START).await;
            changes
        });
        late.flatten().ready_chunks(BATCH).boxed()
    }

    /// Returns the next change, with as many requests as that takes.
    async fn next(&mut self) -> Result<Change, Failure> {
        loop {
            let asked = match self.event().await {
                Ok(Some(event)) => {
                    self.pauses = pauses(self.link.timings);
                    let change = self.decode(event)?;
                    self.revision.clone_from(&change.revision);
                    return Ok(change);
                }
                Ok(None) => Duration::ZERO,
                Err(failure) if matches!(failure.cause, Cause::Expired | Cause::Invalid) => {
                    return Err(failure);
                }
                Err(Failure { why, after, .. }) => {
                    let kind = self.link.kind;
                    tracing::warn!(target: LOG_TARGET, kind, error = why, "watch failed");
                    after
                }
            };
            self.events = None;
            let backoff = self.pauses.next().unwrap_or(LONGEST_PAUSE);
            pause(backoff.saturating_add(asked).min(LONGEST_PAUSE)).await;
        }
    }

    /// Returns the next event of the current request; `None` if that has ended or stalled.
    async fn event(&mut self) -> Result<Option<Event>, Failure> {
        let seconds = self.link.timings.watch_seconds();
        let events = match self.events.take() {
            Some(events) => events,
            None => source::watch(&self.link, None, &self.revision, seconds).await?,
        };
        let limit = Duration::from_secs(seconds.into()) + LATE;
        let event = timeout(limit, self.events.insert(events).next()).await;
        event.ok().flatten().transpose()
    }

    fn decode(&self, event: Event) -> Result<Change, Failure> {
        let change = |item: Item, step: fn(ListedObject) -> Step| {
            let object = item.into_object(self.link.shape);
            let object = object.map_err(|why| Cause::Invalid.because(why.to_string()))?;
            if object.revision.is_empty() {
                return Err(Cause::Invalid.because("a watch event has no revision"));
            }
            Ok(Change {
                revision: object.revision.clone(),
                step: Some(step(object)),
            })
        };
        match event {
            Event::Put(item) => change(item, Step::ChangedDuringList),
            Event::Gone(item) => change(item, Step::DeletedDuringList),
            Event::Bookmark(revision)
                if revision != self.revision && has_reached(&self.revision, &revision) =>
            {
                Err(Cause::WentBack.because(WENT_BACK))
            }
            Event::Bookmark(revision) => Ok(Change {
                revision,
                step: None,
            }),
        }
    }
}

#[cfg(test)]
mod tests;
