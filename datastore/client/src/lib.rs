//! The API server: the connection, lists, watches, and the store of the IPAM library.
//!
//! This crate has no stable interface. Other projects use `ipam-datastore`, which re-exports the
//! stable part.
//! Users filter the log by that name, so each module that logs has a `LOG_TARGET` below it.
//!
//! | module | content |
//! |---|---|
//! | [`connection`] | access to the server, and a client that never repeats a write |
//! | [`response`] | meaning of a response: written, not written, or outcome unknown |
//! | [`discovery`], [`presence`] | which API group the cluster uses, or why it has no IPAM objects |
//! | [`store`] | [`KubeStore`]: rows by name and by list |
//! | `strict` | writes with fields that older CRDs would drop |
//! | [`reader`] | objects of any kind |
//! | [`lookup`](mod@lookup) | single pods, nodes and virtual machines, as facts |
//! | [`list`], `page` | one list, read in the cheapest way, and the parser of its responses |
//! | `watch` | the events of the response to a watch request |
//! | `protobuf` | pods and nodes in protobuf |
//! | [`item`], [`object`] | objects of lists and watches, as they arrive and decoded |
//! | [`managed_fields`] | objects whose `managedFields` are too deep to decode |
//! | `malformed` | why the response to a list or a watch cannot be read |
//! | [`feed`] | list and watch of one kind |
//! | [`direct_reads`] | what reads of single objects tell the watches |
//! | [`continuity`] | whether a watch delivers each change as it happens |
//! | [`kinds`] | decoding of the events of one kind |
//! | [`follow`] | watches of all kinds, combined |
//! | [`changes`] | all changes between two moments, in place of a second read |
//! | `quarantine` | objects that cannot be decoded, and what must not be released because of them |
//! | [`liveness`] | how long each remote dependency has been silent, and its deadline |
//! | [`traffic`] | request counters and clock skew |
//! | [`admin`] | the admin port of the operator |
//! | [`pod_logs`] | the logs of its pods |
//! | [`events`] | creation of Kubernetes Events |
//! | [`templates`] | pools and addresses that workloads request for future pods |
//! | [`networks`] | pools that CNI configurations name |
//! | [`times`] | when an object was created and changed |
//! | `fake` | an in-memory API server for tests |

pub mod admin;
pub mod changes;
mod compat;
pub mod connection;
pub mod continuity;
pub mod direct_reads;
pub mod discovery;
pub mod events;
#[cfg(any(test, feature = "fake"))]
pub mod fake;
pub mod feed;
pub mod follow;
pub mod item;
pub mod kinds;
pub mod list;
pub mod liveness;
pub mod lookup;
mod malformed;
pub mod managed_fields;
pub mod networks;
pub mod object;
mod page;
pub mod pod_logs;
pub mod presence;
mod protobuf;
mod quarantine;
pub mod reader;
pub mod response;
pub mod store;
mod strict;
pub mod templates;
pub mod times;
pub mod traffic;
mod watch;

pub use connection::{Access, ConnectError, Connection, Endpoint};
pub use feed::{FeedEvent, KindWatcher, Timings};
pub use follow::{ClusterWatcher, DISCOVERY_INTERVAL, Invalidated};
pub use liveness::{Dependency, Liveness};
pub use lookup::{controllers_settings, lookup, uid};
pub use object::{Content, Shape};
pub use store::KubeStore;
