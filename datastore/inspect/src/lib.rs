//! What both programs find out about a cluster or a dump: snapshots, opt-outs, and the reads that
//! confirm a leak.
//!
//! This crate has no stable interface. Other projects use `ipam-datastore`, which re-exports the
//! stable part.
//!
//! | module | content |
//! |---|---|
//! | [`snapshot`](mod@snapshot) | a cluster read once; [`Kinds`] says what is left out |
//! | [`narrow`] | only the objects that concern one address, pod, node or handle |
//! | [`collect`] | a cluster read once, as the objects of a dump |
//! | [`confirm`] | the second read, which confirms leaks and findings |
//! | [`release_rules`] | what keeps a leaked address, for the operator and `ipamctl` alike |
//! | [`by_unit`] | what is worked out once for all addresses that are released together |
//! | [`brake`] | the rule of the circuit breaker, for the operator and for forecasts |
//! | [`departures`] | when the absent nodes are a mass departure |
//! | [`empty_blocks`] | what keeps an empty block, for the operator and `ipamctl` alike |
//! | [`recheck`] | the last read of owners and nodes before a release |
//! | [`cancellation`] | a store that stops between two writes |
//! | [`adoption`] | addresses that are in use without an allocation, and their adoption |
//! | [`opt_outs`] | objects whose addresses must not be released |
//! | [`installed`] | the configuration files of installed operators |
//! | [`remembered`] | the excluded pools that an operator has recorded in its Lease |
//! | [`named_pools`] | the room of namespaces that name their pools |
//! | [`pod_events`] | what Events say about the start of the waiting pods |
//! | [`sandboxes`] | the events of pods without a network |
//! | [`tenancy`] | who had an address when: the lines of the operator's log, and what they prove |
//! | [`tigera`] | the IP families that the Tigera operator makes pods ask for |
//! | `assigner` | what shows who assigns the addresses of pods |
//! | `audit` | the findings about a cluster |
//! | `explained` | the explanation of an address as JSON |

pub mod adoption;
mod assigner;
mod audit;
pub mod block_limit;
pub mod brake;
pub mod by_unit;
pub mod cancellation;
pub mod client;
pub mod collect;
pub mod confirm;
pub mod departures;
pub mod empty_blocks;
mod explained;
#[cfg(test)]
mod fixture;
pub mod hidden_pods;
pub mod installed;
pub mod named_pools;
pub mod narrow;
pub mod opt_outs;
pub mod pod_events;
pub mod recheck;
pub mod release_rules;
pub mod remembered;
pub mod sandboxes;
mod selection;
pub mod snapshot;
pub mod tenancy;
pub mod tigera;

pub use assigner::scope_of;
pub use audit::{all_findings, audit_cluster, tunnel_pools};
pub use brake::brake_allowance;
pub use explained::compat::restore_251a9ad;
pub use explained::{MOST_RELATED, explained, shortlist};
pub use selection::{EVERY_SERVICE, Kinds};
pub use snapshot::{ClusterRead, snapshot};
