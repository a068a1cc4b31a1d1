//! A live API server as a store.
//!
//! | module | content |
//! |---|---|
//! | [`connection`] | access to the server, and a client that never repeats a write |
//! | [`response`] | meaning of a response: written, not written, or outcome unknown |
//! | [`store`] | [`KubeStore`]: rows by name and by list |
//! | `strict` | writes with fields that older CRDs would drop |
//! | [`discovery`] | detection of the API group that the cluster uses |
//! | `list`, `page` | one list, read in the cheapest way, and the parser of its responses |
//! | `watch` | the events of the response to a watch request |
//! | `malformed` | why the response to a list or a watch cannot be read |
//! | `protobuf` | pods and nodes in protobuf |
//! | `item`, [`object`] | objects of lists and watches, as they arrive and decoded |
//! | [`feed`] | list and watch of one kind |
//! | [`direct_reads`] | what reads of single objects tell the watches |
//! | `kinds` | decoding of the events of one kind |
//! | [`follow`] | watches of all kinds, combined |
//! | `quarantine` | objects that cannot be decoded, and what must not be released because of them |
//! | [`liveness`] | how long each remote dependency has been silent, and its deadline |
//! | [`lookup`](mod@lookup) | reads of single objects, such as the recheck before a release |
//! | [`narrow`] | the objects that concern one address, pod, node or handle, for `ipamctl` |
//! | [`traffic`] | request counters and clock skew |
//! | [`admin`], [`sandboxes`], [`times`] | the operator's admin port, pods without a network, and times of objects, for `ipamctl` |
//! | [`installed`] | the configuration files of installed operators, for `ipamctl` |
//! | [`address_requests`] | pools and addresses that pending pods request in annotations |
//! | [`templates`] | pools and addresses that workloads request for future pods |
//! | [`networks`] | pools that CNI configurations name |
//! | [`presence`] | why a server has no IPAM objects, for `ipamctl` |
//! | [`recheck`] | the last reading of owners and nodes before a release |
//! | [`confirm`] | the second look that confirms leaks and findings |
//! | [`collect`](mod@collect) | a cluster read once, as the objects of a dump |
//! | [`snapshot`](mod@snapshot) | a cluster read once, as a dump; `selection` has the kinds that can be left out |

pub mod address_requests;
pub mod admin;
pub mod collect;
pub mod confirm;
pub mod connection;
pub mod direct_reads;
pub mod discovery;
#[cfg(test)]
mod fake;
pub mod feed;
pub mod follow;
pub mod installed;
mod item;
mod kinds;
mod list;
pub mod liveness;
pub mod lookup;
mod malformed;
pub mod narrow;
pub mod networks;
pub mod object;
mod page;
pub mod presence;
mod protobuf;
mod quarantine;
mod reader;
pub mod recheck;
pub mod remembered;
pub mod response;
pub mod sandboxes;
mod selection;
pub mod snapshot;
pub mod store;
mod strict;
pub mod templates;
pub mod times;
pub mod traffic;
mod watch;

pub use crate::compat::live::*;
pub use crate::resources::of_kind;
pub use connection::{Access, ConnectError, Connection, Endpoint};
pub use feed::{FeedEvent, KindWatcher, Timings};
pub use follow::{ClusterWatcher, DISCOVERY_INTERVAL, Invalidated};
pub use liveness::{Dependency, Liveness};
pub use lookup::{controllers_settings, lookup, uid};
pub use object::{Content, Shape};
pub use selection::{EVERY_SERVICE, Kinds};
pub use snapshot::{ClusterRead, snapshot};
pub use store::KubeStore;
