//! The layer that notices a revision that goes backwards, as after a restore of etcd.
//!
//! A watch from a revision that the server has not reached reports no error and no change. So the
//! current revision is read after an outage, and from time to time while a kind is quiet.
//!
//! A restore can go unnoticed if the API server keeps running, or if etcd regains its old revision
//! before that read.

use std::sync::atomic::Ordering::Relaxed;

use futures::StreamExt as _;
use tower::ServiceExt as _;

use super::layers::{Call, Cause, Context, Failure, Link, Reply, Stack};
use crate::list::Part;
use crate::watch::Event;

pub(super) const WENT_BACK: &str = "the resource version of the API server has decreased";
/// Number of watches from the same revision after which the current one is read.
const QUIET_WATCHES: u32 = 6;

#[derive(Default)]
pub(super) struct Checks {
    /// Revision of the last watch.
    revision: String,
    /// Number of watches from this revision since the last check.
    watches: u32,
    /// Whether the server was unavailable since the last check.
    outage: bool,
}

/// Returns whether a revision is older than one seen before.
pub(super) fn went_back(link: &Link, revision: &str) -> bool {
    let highest = link.highest.load(Relaxed);
    revision.parse().is_ok_and(|found: u64| found < highest)
}

pub(super) async fn handle(
    context: Context<Checks>,
    inner: Stack,
    call: Call,
) -> Result<Reply, Failure> {
    if let Call::Watch { revision, .. } = &call
        && is_due(&context, revision)
    {
        if let Reply::Part(Part { revision, .. }) = inner.clone().oneshot(Call::Revision).await?
            && revision.is_some_and(|revision| went_back(&context.link, &revision))
        {
            return Err(Cause::WentBack.because(WENT_BACK));
        }
        *context.state() = Checks::default();
    }
    let reply = inner.oneshot(call).await;
    match reply.inspect_err(|failure| failed(&context, failure))? {
        Reply::Part(part) => {
            if let Some(revision) = &part.revision {
                context.link.reached(revision);
                *context.state() = Checks::default();
            }
            Ok(Reply::Part(part))
        }
        changes @ Reply::Changes(_) => Ok(changes),
        Reply::Events(events) => {
            let events = events.map(move |event| checked(&context, event));
            Ok(Reply::Events(events.boxed()))
        }
    }
}

/// Returns whether the current revision must be read before a watch from `revision`.
fn is_due(context: &Context<Checks>, revision: &str) -> bool {
    let mut checks = context.state();
    if checks.revision != revision {
        checks.revision = revision.into();
        checks.watches = 0;
    }
    checks.watches += 1;
    checks.outage || checks.watches > QUIET_WATCHES
}

fn failed(context: &Context<Checks>, failure: &Failure) {
    context.state().outage |= failure.cause == Cause::Unavailable;
}

fn checked(context: &Context<Checks>, event: Result<Event, Failure>) -> Result<Event, Failure> {
    match &event {
        Ok(Event::Bookmark(revision)) if went_back(&context.link, revision) => {
            return Err(Cause::WentBack.because(WENT_BACK));
        }
        Ok(Event::Bookmark(revision)) => context.link.reached(revision),
        Ok(_) => {}
        Err(failure) => failed(context, failure),
    }
    event
}
