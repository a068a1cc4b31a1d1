//! Tells a watch that has lost an event from one that lags.
//!
//! An object is in doubt from a direct read that differs from what the watch has delivered, until
//! the next event of that object. On a busy cluster, this event usually follows at once. Otherwise
//! the object is read again. If it still differs, a short watch of only this object asks the server
//! for its events after the last delivered revision. If there is one, the watch lags. If there is
//! none, the watch has passed the change without delivering it, and only a list repairs that.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use tokio::sync::Notify;
use tokio::time::timeout;

use super::known::Version;
use super::layers::Link;
use super::{pause, source};
use crate::direct_reads::Found;
use crate::object::Name;
use crate::watch::Event;

/// Time that an event has to arrive before its object is read again.
const SETTLING: Duration = Duration::from_secs(5);
/// Duration of the watch of one object in seconds. The server sends past events at once.
const PROBE_SECONDS: u32 = 3;
/// Shortest time between two lost events that are reported. A server whose lists and single reads
/// always disagree would otherwise be asked for one list after the other.
const REST: Duration = Duration::from_secs(300);

/// The objects in doubt, each in the version that the watch has delivered last.
#[derive(Default)]
pub(super) struct Doubts {
    objects: Mutex<BTreeMap<Name, Version>>,
    added: Notify,
}

/// The result of examining a doubt.
enum Outcome {
    /// The watch has delivered the current state.
    Agrees,
    /// The event is still to come.
    Lags,
    /// A request has failed.
    Unknown,
    /// The event will never come.
    Lost,
}

impl Doubts {
    fn objects(&self) -> MutexGuard<'_, BTreeMap<Name, Version>> {
        self.objects.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn add(&self, name: Name, delivered: Version) {
        self.objects().insert(name, delivered);
        self.added.notify_one();
    }

    pub fn remove(&self, name: &Name) {
        self.objects().remove(name);
    }

    pub fn clear(&self) {
        self.objects().clear();
    }

    fn contains(&self, name: &Name, delivered: Version) -> bool {
        self.objects().get(name) == Some(&delivered)
    }

    /// Returns the names of objects whose events were lost. The stream never ends.
    pub fn losses(self: Arc<Self>, link: Arc<Link>) -> BoxStream<'static, Name> {
        let losses = stream::unfold(Duration::ZERO, move |rest| {
            let doubts = self.clone();
            let link = link.clone();
            async move {
                pause(rest).await;
                Some((doubts.next_loss(&link).await, REST))
            }
        });
        losses.boxed()
    }

    /// Examines the doubts in rounds. A round ends at the first sign of a slow or failing server,
    /// so that such a server gets few additional requests.
    async fn next_loss(&self, link: &Link) -> Name {
        loop {
            let round = self.objects().clone();
            if round.is_empty() {
                self.added.notified().await;
                continue;
            }
            pause(SETTLING).await;
            for (name, delivered) in round {
                if !self.contains(&name, delivered) {
                    continue;
                }
                let outcome = examine(link, &name, delivered).await;
                // The event may have arrived in the meantime.
                if !self.contains(&name, delivered) {
                    continue;
                }
                match outcome {
                    Outcome::Lost => return name,
                    Outcome::Agrees => self.remove(&name),
                    Outcome::Lags => break,
                    Outcome::Unknown => {
                        self.remove(&name);
                        break;
                    }
                }
            }
        }
    }
}

async fn examine(link: &Link, name: &Name, delivered: Version) -> Outcome {
    let Some(found) = Found::in_response(&source::get(link, name).await) else {
        return Outcome::Unknown;
    };
    if Version::from(&found) == delivered {
        return Outcome::Agrees;
    }
    let limit = link.timings.start + Duration::from_secs(PROBE_SECONDS.into());
    let outcome = timeout(limit, probe(link, name)).await;
    outcome.unwrap_or(Outcome::Unknown)
}

/// Asks the server whether an object has an event after the last delivered revision.
async fn probe(link: &Link, name: &Name) -> Outcome {
    let revision = link.highest.load(Relaxed).to_string();
    let watch = source::watch(link, Some(name), &revision, PROBE_SECONDS);
    let Ok(mut events) = watch.await else {
        return Outcome::Unknown;
    };
    while let Some(event) = events.next().await {
        match event {
            Ok(Event::Bookmark(_)) => {}
            Ok(Event::Put(_) | Event::Gone(_)) => return Outcome::Lags,
            Err(_) => return Outcome::Unknown,
        }
    }
    Outcome::Lost
}

#[cfg(test)]
mod tests;
