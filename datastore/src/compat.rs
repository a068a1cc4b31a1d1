//! Names of version 251a9ad that have been renamed or removed since, and modules that only users of
//! the library still call.
//!
//! Each module is re-exported by the module of the same name. Nothing else in the crate uses these
//! names. `tests/compat/old-interfaces.md` lists what could not be kept.

#![expect(deprecated, reason = "the old names refer to each other")]

pub mod address_requests;
pub mod advice;

pub(crate) mod discovery {
    use super::group::Group;

    /// Chooses the API group from the names of the served groups; v1 if there is none.
    #[doc(hidden)]
    #[deprecated = "use `discover`"]
    pub fn choose<'a>(groups: impl IntoIterator<Item = &'a str>) -> Group {
        let listed = ipam_client::discovery::listed(groups);
        listed.first().copied().unwrap_or(Group::V1)
    }
}

pub(crate) mod dump {
    #[doc(hidden)]
    #[deprecated = "use `CompleteKind`"]
    pub type Kinds = crate::dump::CompleteKind;
}

pub(crate) mod feed {
    use futures::{Stream, StreamExt as _};
    use serde_json::{Map, Value};

    use crate::KubeStore;
    use crate::live::object::Name;
    use crate::live::{Content, FeedEvent, KindWatcher, Shape};

    #[doc(hidden)]
    #[deprecated = "use `FeedEvent`"]
    #[derive(Clone, Debug, PartialEq)]
    pub enum Told {
        Put(Name, Map<String, Value>),
        Gone(Name),
        Synced,
        Behind(String),
        NotServed,
        WentBack,
    }

    #[doc(hidden)]
    #[deprecated = "use `KindWatcher`"]
    pub struct Feed(KindWatcher);

    impl Feed {
        pub fn new(store: KubeStore, kind: &'static str, path: &str) -> Self {
            Self(KindWatcher::new(store, kind, path, Shape::Row))
        }

        pub fn told(self) -> impl Stream<Item = Told> + Send {
            self.0.events().map(|event| match event {
                FeedEvent::Put(name, Content::Row(object, _) | Content::Unclear(object, _)) => {
                    Told::Put(name, object)
                }
                FeedEvent::Put(_, Content::Core(_)) => unreachable!("the shape is `Row`"),
                FeedEvent::Gone(name) => Told::Gone(name),
                FeedEvent::Synced => Told::Synced,
                FeedEvent::NotSynced(why) => Told::Behind(why),
                FeedEvent::NotServed => Told::NotServed,
                FeedEvent::WentBack => Told::WentBack,
            })
        }
    }
}

pub(crate) mod follow {
    #[doc(hidden)]
    #[deprecated = "use `ClusterWatcher`"]
    pub type Follower = crate::live::ClusterWatcher;

    // Unlike a type alias, a re-export also names the constructor, as in the pattern `Anew(why)`.
    #[doc(hidden)]
    pub use crate::live::Invalidated as Anew;

    #[doc(hidden)]
    #[deprecated = "renamed to `DISCOVERY_INTERVAL`"]
    pub const DISCOVERY: std::time::Duration = crate::live::DISCOVERY_INTERVAL;
}

pub(crate) mod group {
    #[doc(hidden)]
    #[deprecated = "use `ApiGroup`"]
    pub type Group = crate::ApiGroup;
}

pub(crate) mod live {
    pub use self::look::look;
    pub use super::feed::{Feed, Told};
    pub use super::follow::{Anew, DISCOVERY, Follower};

    #[doc(hidden)]
    pub mod answer {
        #[doc(hidden)]
        #[deprecated = "use `ApiResponse`"]
        pub type Answer = crate::live::response::ApiResponse;
    }

    #[doc(hidden)]
    pub mod look {
        use ipam_accounting::facts::Lookup;

        use crate::facts::CoreObject;
        use crate::live::Connection;
        pub use crate::live::{controllers_settings, uid};
        use crate::update::ResourceKind;

        #[doc(hidden)]
        #[deprecated = "renamed to `lookup`"]
        pub async fn look(
            connection: &Connection,
            watched: ResourceKind,
            namespace: &str,
            name: &str,
        ) -> Lookup<CoreObject> {
            crate::live::lookup(connection, watched, namespace, name).await
        }
    }
}

pub(crate) mod names {
    #[doc(hidden)]
    #[deprecated = "use `NetworkTooLong`"]
    pub type NoRoom = ipam::handle_ids::NetworkTooLong;

    #[doc(hidden)]
    #[deprecated = "use `ipam::handle_ids::vm`"]
    pub fn vm_handle(network: &str, namespace: &str, vm: &str) -> Result<String, NoRoom> {
        ipam::handle_ids::vm(network, namespace, vm)
    }
}

pub(crate) mod text {
    #[doc(hidden)]
    #[deprecated = "renamed to `to_rfc3339`"]
    pub fn stamp(t: ipam::Time) -> String {
        crate::text::to_rfc3339(t)
    }
}

pub(crate) mod traffic {
    #[doc(hidden)]
    #[deprecated = "use `TrafficCounts`"]
    pub type Numbers = crate::live::traffic::TrafficCounts;
}

pub(crate) mod update {
    #[doc(hidden)]
    #[deprecated = "use `ControllerSettings`"]
    pub type Settings = crate::update::ControllerSettings;

    #[doc(hidden)]
    #[deprecated = "use `SyncState`"]
    pub type Sync = crate::update::SyncState;

    #[doc(hidden)]
    #[deprecated = "use `ResourceKind`"]
    pub type Watched = crate::update::ResourceKind;
}

pub(crate) mod wire {
    // Unlike a type alias, a re-export also names the constructor.
    #[doc(hidden)]
    pub use crate::wire::WireObject as Object;
}
