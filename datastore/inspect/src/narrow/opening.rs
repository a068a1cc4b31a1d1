//! The first round of a narrow read, which also finds the API group.
//!
//! [`discover`] takes up to five round trips. Here the pools and the cluster information of both
//! groups are requested together with the list of groups, and the cluster information names the
//! group. A block in that group proves that the group serves blocks, which is all that `discover`
//! would ask besides. Without such a block, `discover` decides.

use std::pin::pin;

use futures::future::{Either, FutureExt as _, maybe_done, select, try_join};
use ipam::StoreError;
use ipam_accounting::{Inventory, Time};
use ipam_client::connection::{ConnectError, Connection};
use ipam_client::discovery::{discover, failed, groups};
use ipam_client::store::KubeStore;
use ipam_objects::group::ApiGroup;
use ipam_objects::migration::{Readiness, migration_state};
use ipam_objects::update::ResourceKind;

use super::query::{Kind, Query};
use super::{Excerpt, Subject};

/// The result of a narrow read.
#[derive(Debug)]
#[non_exhaustive]
pub struct NarrowRead {
    /// The API group that the cluster uses.
    pub store: KubeStore,
    /// The objects and the cache of them, or why they cannot be read.
    pub found: Result<(Excerpt, Inventory), StoreError>,
}

type Opened = Result<Excerpt, StoreError>;

/// Reads the objects of a subject as of `now`, from the API group `named` or else the one in use.
///
/// # Errors
/// The API group cannot be found out.
pub async fn read(
    connection: &Connection,
    named: Option<ApiGroup>,
    subject: &Subject,
    now: Time,
) -> Result<NarrowRead, ConnectError> {
    let follow = async |group: ApiGroup, opened: Opened| {
        let mut cache = Inventory::new();
        cache.set_time(Some(now));
        let found = match opened {
            Ok(mut excerpt) => {
                let done = excerpt.follow(subject, &mut cache).await;
                done.map(|()| (excerpt, cache))
            }
            Err(e) => Err(e),
        };
        let store = KubeStore::new(connection.clone(), group);
        NarrowRead { store, found }
    };
    if let Some(group) = named {
        return Ok(follow(group, open(connection, group).await).await);
    }
    let mut unproven = None;
    match guess(connection).await.map_err(failed)? {
        Guess::Certain(group, opened) => return Ok(follow(group, opened).await),
        Guess::IfServed(group, excerpt) => {
            let read = follow(group, Ok(excerpt)).await;
            if matches!(&read.found, Ok((_, cache)) if cache.blocks().next().is_some()) {
                return Ok(read);
            }
            unproven = Some(read);
        }
        Guess::Unknown => {}
    }
    let group = discover(connection).await?;
    Ok(match unproven.filter(|read| read.store.group() == group) {
        Some(read) => read,
        None => follow(group, open(connection, group).await).await,
    })
}

/// Reads what every subject needs.
async fn open(connection: &Connection, group: ApiGroup) -> Opened {
    let mut excerpt = Excerpt::new(&KubeStore::new(connection.clone(), group));
    let information = Query::of(ResourceKind::Cluster, "", "default");
    let queries = [Query::All(ResourceKind::Pool), information];
    excerpt.ask(queries.into()).await?;
    Ok(excerpt)
}

/// What the first round says about the API group.
enum Guess {
    Certain(ApiGroup, Opened),
    /// The cluster uses this group if it serves blocks.
    IfServed(ApiGroup, Excerpt),
    Unknown,
}

fn readiness(excerpt: &Excerpt) -> Readiness {
    let mut objects = excerpt.of_kind(Kind::Watched(ResourceKind::Cluster));
    let first = objects.next();
    first.map_or(Readiness::Missing, |(_, object)| Readiness::read(object))
}

async fn guess(connection: &Connection) -> Result<Guess, StoreError> {
    // The usual cluster does not wait for v3, which may be an aggregated server that is down.
    let mut v3 = pin!(maybe_done(open(connection, ApiGroup::V3)));
    let v1 = open(connection, ApiGroup::V1).map(Ok);
    let first = pin!(try_join(groups(connection), v1));
    let (listed, v1) = match select(first, v3.as_mut()).await {
        Either::Left((first, _)) => first?,
        Either::Right(((), first)) => first.await?,
    };
    let v1 = match v1 {
        v1 if !listed.contains(&ApiGroup::V3) => return Ok(Guess::Certain(ApiGroup::V1, v1)),
        Ok(v1) if readiness(&v1) == Readiness::Ready => {
            return Ok(Guess::IfServed(ApiGroup::V1, v1));
        }
        v1 => v1,
    };
    v3.as_mut().await;
    Ok(match (v1, v3.take_output()) {
        (_, Some(v3)) if listed == [ApiGroup::V3] => Guess::Certain(ApiGroup::V3, v3),
        (Ok(v1), Some(Ok(v3))) => match migration_state(readiness(&v1), readiness(&v3)).group() {
            ApiGroup::V1 => Guess::IfServed(ApiGroup::V1, v1),
            ApiGroup::V3 => Guess::IfServed(ApiGroup::V3, v3),
        },
        _ => Guess::Unknown,
    })
}
