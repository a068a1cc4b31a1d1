//! All changes of a cluster between two moments, in place of a second read.
//!
//! # Guarantees
//!
//! An open watch may lag, so it proves nothing by itself. Each kind is therefore asked for the
//! revision of a consistent list, and watched until an event or a bookmark reaches that revision.
//! The changes then add up to what the list would have shown. Everything else is an error.

use std::time::Duration;

use futures::future::try_join_all;
use ipam::model::{AffinityKind, BlockKind};
use ipam::{RowEvent, StoreError};
use ipam_objects::resources::place;
use ipam_objects::update::{ResourceKind, Update};
use ipam_objects::wire::{Wire, decode_item};
use tokio::time::timeout;

use crate::connection::Target;
use crate::feed::FeedEvent;
use crate::kinds::{DecodedEvent, Decoder, shape};
use crate::list::current_revision;
use crate::object::{Content, ListedObject};
use crate::protobuf::Schema;
use crate::store::KubeStore;
use crate::watch::{Broken, Event, Events};

/// Duration of a watch. The server sends a bookmark two seconds before its end, so this is the
/// shortest that gets one.
pub const WATCH_TIME: Duration = Duration::from_secs(3);
/// Number of watches in which a kind must reach its revision. A busy server may omit a bookmark.
const WATCHES: usize = 2;

/// Why the changes cannot replace a read.
#[derive(Debug, thiserror::Error)]
pub enum Gap {
    /// The revision of a kind could not be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A watch was refused, or has failed.
    #[error("the watch of {0} has failed: {1}")]
    Watch(ResourceKind, String),
    /// A watch has ended before the revision, or the revisions cannot be compared or have decreased.
    #[error("the watch of {0} does not show that it has all changes")]
    Unproven(ResourceKind),
    /// An object has changed that only a read takes into account.
    #[error("the {0} changed")]
    Changed(ResourceKind),
    /// An object cannot be decoded, and only a read finds out what it may refer to.
    #[error("one of the {0} cannot be decoded")]
    Undecodable(ResourceKind),
    /// The time limit has passed.
    #[error("the watches are slower than a read")]
    Slow,
}

/// A moment in the history of a cluster.
#[derive(Debug)]
pub struct Position(Vec<KindPosition>);

#[derive(Clone, Copy, Debug)]
struct KindPosition {
    kind: ResourceKind,
    /// `None` if the server does not serve the kind.
    revision: Option<u64>,
}

impl Position {
    /// Returns the present. A read that begins afterwards is brought up to date by the changes
    /// since, whatever moments its lists show.
    ///
    /// # Errors
    /// The revision of a kind is unknown.
    pub async fn now(store: &KubeStore) -> Result<Self, Gap> {
        let kinds = ResourceKind::ALL.map(|kind| KindPosition::now(store, kind));
        Ok(Self(try_join_all(kinds).await?))
    }

    /// Moves on to the present within `limit`, and returns the changes of blocks, affinities, pods,
    /// nodes, namespaces and virtual machines on the way. They may lack the removal of opt-outs.
    ///
    /// # Errors
    /// A change may be missing, or is of another kind. The position is then unchanged.
    pub async fn advance(
        &mut self,
        store: &KubeStore,
        limit: Duration,
    ) -> Result<Vec<Update>, Gap> {
        let all = try_join_all(self.0.iter().map(|from| from.changes(store)));
        let all = timeout(limit, all).await.map_err(|_| Gap::Slow)??;
        let (positions, updates): (_, Vec<_>) = all.into_iter().unzip();
        self.0 = positions;
        Ok(updates.into_iter().flatten().collect())
    }
}

impl KindPosition {
    async fn now(store: &KubeStore, kind: ResourceKind) -> Result<Self, Gap> {
        let (name, path) = place(kind, store.group());
        let revision = match current_revision(store.connection(), name, &path).await {
            Ok(text) => Some(number(kind, &text)?),
            Err(StoreError::NotServed(_)) => None,
            Err(e) => return Err(e.into()),
        };
        Ok(Self { kind, revision })
    }

    /// Returns the present position, and the changes up to it.
    async fn changes(self, store: &KubeStore) -> Result<(Self, Vec<Update>), Gap> {
        let kind = self.kind;
        let now = Self::now(store, kind).await?;
        let (reached, goal) = match (self.revision, now.revision) {
            (None, None) => return Ok((now, Vec::new())),
            (Some(reached), Some(goal)) if reached <= goal => (reached, goal),
            _ => return Err(Gap::Unproven(kind)),
        };
        let mut reader = ChangeReader {
            store,
            kind,
            decoder: Decoder::new(kind, store.group()),
            reached,
            updates: Vec::new(),
        };
        for _ in 0..WATCHES {
            if reader.reached < goal {
                reader.watch_until(goal).await?;
            }
        }
        if reader.reached < goal {
            return Err(Gap::Unproven(kind));
        }
        // What the last event has beyond the goal comes again, which does no harm.
        Ok((now, reader.updates))
    }
}

fn number(kind: ResourceKind, revision: &str) -> Result<u64, Gap> {
    revision.parse().map_err(|_| Gap::Unproven(kind))
}

/// Collects the changes of one kind.
struct ChangeReader<'a> {
    store: &'a KubeStore,
    kind: ResourceKind,
    decoder: Decoder,
    /// The revision up to which `updates` has all changes.
    reached: u64,
    updates: Vec<Update>,
}

impl ChangeReader<'_> {
    /// Reads the events of one watch, until it ends or reaches a revision.
    async fn watch_until(&mut self, goal: u64) -> Result<(), Gap> {
        let mut events = self.open().await?;
        while self.reached < goal
            && let Some(event) = events.next().await
        {
            self.take(event.map_err(|broken| self.failure(broken))?)?;
        }
        Ok(())
    }

    async fn open(&self) -> Result<Events, Gap> {
        let (_, all) = place(self.kind, self.store.group());
        let schema = Schema::at(&all, shape(self.kind));
        let path = &format!(
            "{all}?timeoutSeconds={}&watch=1&allowWatchBookmarks=true&resourceVersion={}",
            WATCH_TIME.as_secs(),
            self.reached
        );
        let target = Target {
            path,
            accept: Schema::accept(schema),
            transfer: None,
        };
        match self.store.connection().open(target).await {
            Ok(body) => Ok(Events::new(body, schema)),
            Err(refusal) => Err(Gap::Watch(self.kind, refusal.describe())),
        }
    }

    fn failure(&self, broken: Broken) -> Gap {
        let (Broken::Connection(why) | Broken::NotAnEvent(why) | Broken::Error(_, why)) = broken;
        Gap::Watch(self.kind, why)
    }

    fn take(&mut self, event: Event) -> Result<(), Gap> {
        use ResourceKind::{Affinity, Block, Namespace, Node, Pod, Vm, Vmi};
        let kind = self.kind;
        let (item, exists) = match event {
            Event::Put(item) => (item, true),
            Event::Gone(item) => (item, false),
            Event::Bookmark(revision) => {
                self.reached = self.reached.max(number(kind, &revision)?);
                return Ok(());
            }
        };
        let object = item.into_object(shape(kind));
        let object = object.map_err(|_| Gap::Undecodable(kind))?;
        self.reached = self.reached.max(number(kind, &object.revision)?);
        match kind {
            Block => self.take_row::<BlockKind>(object, exists, Update::Block),
            Affinity => self.take_row::<AffinityKind>(object, exists, Update::Affinity),
            Pod | Node | Namespace | Vm | Vmi => self.take_core(object, exists),
            _ => Err(Gap::Changed(kind)),
        }
    }

    /// The decoder would miss the deletion of a row that it has not seen before.
    fn take_row<K: Wire>(
        &mut self,
        object: ListedObject,
        exists: bool,
        update: fn(RowEvent<K>) -> Update,
    ) -> Result<(), Gap> {
        let Content::Row(fields, _) = object.content else {
            return Err(Gap::Undecodable(self.kind));
        };
        let decoded = decode_item::<K>(fields, self.store.group());
        let decoded = decoded.map_err(|_| Gap::Undecodable(self.kind))?;
        let event = if exists && !decoded.half_deleted {
            RowEvent::Put(decoded.row)
        } else {
            RowEvent::Gone(decoded.row.key)
        };
        self.updates.push(update(event));
        Ok(())
    }

    fn take_core(&mut self, object: ListedObject, exists: bool) -> Result<(), Gap> {
        let event = if exists {
            FeedEvent::Put(object.name, object.content)
        } else {
            FeedEvent::Gone(object.name)
        };
        for decoded in self.decoder.decode(event) {
            let DecodedEvent::Update(update) = decoded else {
                return Err(Gap::Undecodable(self.kind));
            };
            self.updates.push(update);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
