//! The layer that limits the wait for events, and reports signs of life.
//!
//! Kubernetes promises no bookmarks. Instead, every watch asks the server to end it after a short
//! time. An end at that time is a sign of life; an earlier end, or none, is a failure. The watcher
//! of kube-runtime would reconnect in all three cases without a word, and without a pause.
//!
//! By default a watch lasts 30 s, and its end may be 4 s late. A kind stays synced for 15 s after a
//! failure, so a server that accepts connections and sends nothing is noticed after 49 s. If a load
//! balancer cuts idle connections after 10 s or more, the next watches end before that timeout.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use tokio::time::{Instant, interval, timeout};
use tower::ServiceExt as _;

use super::layers::{Call, Cause, Context, Failure, Reply, Signal, Stack};
use crate::watch::Event;

/// Time for which the end of a watch may be late.
pub(super) const LATE: Duration = Duration::from_secs(4);
/// Duration of a watch after a failure, so that a quiet kind soon shows that it works again.
const TRIAL_SECONDS: u32 = 1;
/// Shortest idle time after which a load balancer is assumed to cut connections.
const SHORTEST_IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of watches that are shortened after an idle one was cut.
const SHORTENED: u32 = 100;

/// A limit on the duration of the next watches.
#[derive(Default)]
pub(super) struct Shortened {
    max_seconds: u32,
    watches_left: u32,
}

/// A watch that the server has accepted.
struct Watch {
    context: Context<Shortened>,
    events: BoxStream<'static, Result<Event, Failure>>,
    duration: Duration,
    /// Whether the watch is shorter than usual because of a failure.
    is_trial: bool,
    /// Time before the request was sent.
    began: Instant,
}

/// Returns the time of the runtime, which tests can pause.
fn now() -> impl Future<Output = Instant> {
    let mut ticks = interval(LATE);
    async move { ticks.tick().await }
}

pub(super) async fn handle(
    context: Context<Shortened>,
    inner: Stack,
    call: Call,
) -> Result<Reply, Failure> {
    let (revision, mut seconds) = match call {
        Call::Watch { revision, seconds } => (revision, seconds),
        Call::List { .. } => return inner.oneshot(call).await,
        Call::Revision => {
            let limit = context.link.timings.start;
            let late = format!("no response to a list within {} s", limit.as_secs());
            let reply = timeout(limit, inner.oneshot(call)).await;
            return reply.unwrap_or_else(|_| Err(Cause::Unavailable.because(late)));
        }
    };
    let is_trial = context.link.doubted.load(Relaxed) && seconds > TRIAL_SECONDS;
    if is_trial {
        seconds = TRIAL_SECONDS;
    } else {
        let mut shortened = context.state();
        if shortened.watches_left > 0 {
            seconds = seconds.min(shortened.max_seconds);
            shortened.watches_left -= 1;
        }
    }
    let began = now().await;
    let events = match inner.oneshot(Call::Watch { revision, seconds }).await? {
        Reply::Events(events) => events,
        other => return Ok(other),
    };
    let watch = Watch {
        context,
        events,
        duration: Duration::from_secs(seconds.into()),
        is_trial,
        began,
    };
    let events = stream::unfold((watch, Duration::ZERO), |(mut watch, last)| async move {
        let event = watch.next(last).await?;
        let last = watch.began.elapsed();
        Some((event, (watch, last)))
    });
    Ok(Reply::Events(events.boxed()))
}

impl Watch {
    /// Returns the next event; `last` is the age of the watch at the previous one.
    async fn next(&mut self, last: Duration) -> Option<Result<Event, Failure>> {
        let link = self.context.link.clone();
        let limit = self.duration + LATE;
        let Ok(event) = timeout(limit, self.events.next()).await else {
            let why = format!("no event or bookmark received for {} s", limit.as_secs());
            return Some(Err(Cause::Unavailable.because(why)));
        };
        // The clocks of two machines may run at slightly different rates.
        let age = self.began.elapsed();
        let on_time = self.duration.mul_f32(0.95);
        let failure = match event {
            Some(Err(failure)) => failure,
            None if age < on_time => Cause::Unavailable.because("the watch ended early"),
            alive => {
                link.doubted.store(false, Relaxed);
                match alive {
                    None if self.is_trial => link.signal(Signal::TrialPassed),
                    None | Some(Ok(Event::Bookmark(_))) => link.signal(Signal::Alive),
                    Some(_) => {}
                }
                return alive;
            }
        };
        let idle = age.saturating_sub(last);
        if failure.cause == Cause::Unavailable && idle >= SHORTEST_IDLE_TIMEOUT {
            let seconds = u32::try_from(idle.as_secs() * 3 / 4).unwrap_or(u32::MAX);
            *self.context.state() = Shortened {
                max_seconds: seconds,
                watches_left: SHORTENED,
            };
        }
        Some(Err(failure))
    }
}
