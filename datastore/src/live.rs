//! A live API server as a store.

pub use ipam_client::{
    Access, ClusterWatcher, ConnectError, Connection, Content, DISCOVERY_INTERVAL, Dependency,
    Endpoint, FeedEvent, Invalidated, KindWatcher, KubeStore, Liveness, Shape, Timings,
};
pub use ipam_inspect::Kinds;
pub use ipam_objects::resources::of_kind;

pub use self::lookup::{controllers_settings, lookup, uid};
pub use self::snapshot::{ClusterRead, snapshot};
pub use crate::compat::address_requests;
pub use crate::compat::live::*;

/// The admin port of the operator.
pub mod admin {
    pub use ipam_client::admin::{
        OPERATOR, OperatorPod, operator_pods, read_admin_address, read_admin_port,
    };
}

/// A cluster read once, as the objects of a dump.
pub mod collect {
    pub use ipam_inspect::collect::{CollectedCluster, collect, collect_list};
}

/// The second read, which confirms leaks and findings.
pub mod confirm {
    pub use ipam_inspect::confirm::{Confirmed, Suspects};
}

/// Access to the server, and a client that never repeats a write.
pub mod connection {
    pub use ipam_client::connection::{Access, ConnectError, Connection, Endpoint};
}

/// Detection of the API group that the cluster uses.
pub mod discovery {
    pub use ipam_client::discovery::{
        discover, initial_group, migration, served_group, with_served_schemas,
    };

    pub use crate::compat::discovery::*;
}

/// List and watch of one kind.
pub mod feed {
    pub use ipam_client::feed::{FeedEvent, KindWatcher, Timings};
    #[doc(hidden)]
    pub use ipam_client::object::Name;

    pub use crate::compat::feed::*;
}

/// Watches of all kinds, combined.
pub mod follow {
    pub use ipam_client::follow::{ClusterWatcher, DISCOVERY_INTERVAL, Invalidated};

    pub use crate::compat::follow::*;
}

/// The configuration files of installed operators.
pub mod installed {
    pub use ipam_inspect::installed::{InstalledConfigs, installed_configs};
}

/// How long each remote dependency has been silent, and its deadline.
pub mod liveness {
    pub use ipam_client::liveness::{Dependency, Liveness};
}

/// Reads of single objects.
pub mod lookup {
    pub use ipam_client::lookup::{controllers_settings, lookup, server_version, uid};
}

/// The objects that concern one address, pod, node or handle.
pub mod narrow {
    pub use ipam_inspect::narrow::{
        Excerpt, NarrowRead, Subject, handle, has_served_pod, is_in_use, read,
    };
}

/// Objects of lists and watches.
pub mod object {
    pub use ipam_client::object::{Content, ListedObject, Name, Shape};
}

/// Why a server has no IPAM objects.
pub mod presence {
    pub use ipam_client::presence::{Presence, presence};
}

/// The last read of owners and nodes before a release.
pub mod recheck {
    pub use ipam_inspect::recheck::{
        ClusterRecheck, LiveEvidence, LiveNode, NoRecheck, Objection, REPORTED_AFTER, Recheck,
        Terms, node_is_absent,
    };
}

/// Meaning of a response: written, not written, or outcome unknown.
pub mod response {
    pub use ipam_client::response::ApiResponse;
}

/// The events of pods without a network, and the addresses of Services.
pub mod sandboxes {
    pub use ipam_inspect::sandboxes::{SandboxFailure, sandbox_failures, service_addresses};
}

/// A cluster read once, as a dump.
pub mod snapshot {
    pub use ipam_inspect::snapshot::{ClusterRead, snapshot};
}

/// Rows by name and by list.
pub mod store {
    pub use ipam_client::store::KubeStore;
}

/// Pools and addresses that workloads request for future pods.
pub mod templates {
    pub use ipam_client::templates::templates;
}

/// When an object was created and changed.
pub mod times {
    pub use ipam_client::times::{ObjectTimes, object_times};
}

/// Request counters and clock skew.
pub mod traffic {
    pub use ipam_client::traffic::{BUCKETS, Durations, Relist, Traffic, TrafficCounts, class};

    pub use crate::compat::traffic::*;
}
