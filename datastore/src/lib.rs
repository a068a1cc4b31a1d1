//! Kubernetes access for IP address management: wire types of both API groups, object names and
//! labels, live API servers and dumps.
//!
//! ```
//! // Loads the output of `kubectl get -o yaml` into an in-memory store.
//! let files = ["../examples/leaky-cluster.yaml".into()];
//! let dump = ipam_datastore::load(&files, &[], &mut |_| {}, &mut |_| {})?;
//! let ipam = ipam::Ipam::new(dump.store, ipam::SystemClock);
//! let pools = futures::executor::block_on(ipam.utilization(&["default-v4"]))?;
//! assert!(pools[0].counts.in_use > 0);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! | module | content |
//! |---|---|
//! | [`group`] | the two API groups that store Calico's objects |
//! | [`migration`] | which group counts while both store objects |
//! | [`capabilities`] | what the cluster's release of Calico can do |
//! | [`names`] | object names, labels, handle ids |
//! | [`wire`] | conversion between stored objects and rows; unknown fields are preserved |
//! | [`facts`] | the facts extracted from pods, nodes, VMs and VM instances |
//! | [`requests`] | the pods that wait for an address, and what their annotations request |
//! | [`workloads`] | the controllers of pods, and what their templates request |
//! | [`networks`] | the pools and addresses that CNI configurations and secondary networks request |
//! | [`update`] | changes that watches and dumps report to a cache |
//! | `bad` | quarantine of objects that cannot be decoded |
//! | [`opt_outs`] | objects whose addresses must not be released |
//! | [`input`] | folders, archives, encodings and syntax of all files that are read |
//! | [`config_file`] | the text of the operator's configuration file |
//! | [`text`] | parsers of what users type, and safe output of text from a cluster |
//! | [`live`] | a live API server as a store |
//! | [`pseudonyms`] | replacement of names in dumps |
//! | [`dump`] | the output of `kubectl get -o yaml` as a store, and back |
//! | [`files`] | writing of files through a temporary name |

mod advice;
mod audit;
mod bad;
pub mod capabilities;
mod compat;
pub mod config_file;
pub mod dump;
mod explained;
pub mod facts;
pub mod files;
pub mod group;
pub mod input;
pub mod live;
pub mod migration;
pub mod names;
pub mod networks;

pub mod opt_outs;
#[doc(hidden)]
pub mod program;
pub mod pseudonyms;
pub mod release_rules;
pub mod requests;
mod resources;
mod services;
pub mod text;
pub mod update;
pub mod wire;
pub mod workloads;

pub use advice::{advice, advice_for_any, brake_allowance};
pub use audit::{all_findings, audit_cluster, tunnel_pools};
pub use compat::group::*;
pub use dump::{Dump, DumpError, load};
pub use explained::compat::restore_251a9ad;
pub use explained::explained;
pub use group::ApiGroup;
pub use live::KubeStore;
pub use opt_outs::annotation as opt_out;
pub use update::Update;

#[cfg(doctest)]
#[doc = include_str!("../../docs/library.md")]
mod guide {}
