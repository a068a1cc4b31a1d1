//! The first round of a narrow read, which also finds the API group.
//!
//! [`discover`] takes up to five round trips. Here the pools and the cluster information of both
//! groups are requested together with the list of groups, and the cluster information names the
//! group. A block in that group proves that the group serves blocks, which is all that `discover`
//! would ask besides. Without such a block, `discover` decides.
//! Both ways leave the choice between two groups with blocks to [`migration_state`].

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
    if let Some(group) = named {
        let round = FirstRound::read(connection, group).await;
        return Ok(round.read_rest(subject, now).await);
    }
    let tentative = match choose_group(connection).await.map_err(failed)? {
        GroupChoice::Certain(round) => return Ok(round.read_rest(subject, now).await),
        GroupChoice::IfItServesBlocks(round) => {
            let read = round.read_rest(subject, now).await;
            if has_block(&read) {
                return Ok(read);
            }
            Some(read)
        }
        GroupChoice::Undecided => None,
    };
    let group = discover(connection).await?;
    if let Some(read) = tentative
        && read.store.group() == group
    {
        return Ok(read);
    }
    let round = FirstRound::read(connection, group).await;
    Ok(round.read_rest(subject, now).await)
}

fn has_block(read: &NarrowRead) -> bool {
    matches!(&read.found, Ok((_, cache)) if cache.blocks().next().is_some())
}

/// What every subject needs from an API group: the pools and the cluster information.
struct FirstRound {
    store: KubeStore,
    excerpt: Result<Excerpt, StoreError>,
}

impl FirstRound {
    async fn read(connection: &Connection, group: ApiGroup) -> Self {
        let store = KubeStore::new(connection.clone(), group);
        let mut excerpt = Excerpt::new(&store);
        let information = Query::object(ResourceKind::Cluster, "", "default");
        let queries = [Query::All(ResourceKind::Pool), information];
        let sent = excerpt.send_all(queries.into()).await;
        Self {
            store,
            excerpt: sent.map(|_| excerpt),
        }
    }

    /// Returns what the cluster information says; `None` if the round has failed.
    fn readiness(&self) -> Option<Readiness> {
        let excerpt = self.excerpt.as_ref().ok()?;
        let mut objects = excerpt.objects_of_kind(Kind::Watched(ResourceKind::Cluster));
        Some(match objects.next() {
            Some((_, information)) => Readiness::read(information),
            None => Readiness::Missing,
        })
    }

    /// Reads the other objects of a subject from the same group.
    async fn read_rest(self, subject: &Subject, now: Time) -> NarrowRead {
        let mut cache = Inventory::new();
        cache.set_time(Some(now));
        let found = match self.excerpt {
            Ok(mut excerpt) => {
                let done = excerpt.follow(subject, &mut cache).await;
                done.map(|()| (excerpt, cache))
            }
            Err(e) => Err(e),
        };
        NarrowRead {
            store: self.store,
            found,
        }
    }
}

/// The group that the cluster uses, as far as the first rounds show it.
enum GroupChoice {
    Certain(FirstRound),
    IfItServesBlocks(FirstRound),
    Undecided,
}

/// Reads the list of groups and the first round of both groups side by side.
async fn choose_group(connection: &Connection) -> Result<GroupChoice, StoreError> {
    // The usual cluster does not wait for v3, which may be an aggregated server that is down.
    let mut v3 = pin!(maybe_done(FirstRound::read(connection, ApiGroup::V3)));
    let v1 = FirstRound::read(connection, ApiGroup::V1).map(Ok);
    let groups_and_v1 = pin!(try_join(groups(connection), v1));
    let (listed, v1) = match select(groups_and_v1, v3.as_mut()).await {
        Either::Left((finished, _)) => finished?,
        Either::Right(((), unfinished)) => unfinished.await?,
    };
    if !listed.contains(&ApiGroup::V3) {
        return Ok(GroupChoice::Certain(v1));
    }
    if v1.readiness() == Some(Readiness::Ready) {
        return Ok(GroupChoice::IfItServesBlocks(v1));
    }
    v3.as_mut().await;
    let Some(v3) = v3.take_output() else {
        return Ok(GroupChoice::Undecided);
    };
    if listed == [ApiGroup::V3] {
        return Ok(GroupChoice::Certain(v3));
    }
    let Some((of_v1, of_v3)) = v1.readiness().zip(v3.readiness()) else {
        return Ok(GroupChoice::Undecided);
    };
    Ok(match migration_state(of_v1, of_v3).group() {
        ApiGroup::V1 => GroupChoice::IfItServesBlocks(v1),
        ApiGroup::V3 => GroupChoice::IfItServesBlocks(v3),
    })
}
