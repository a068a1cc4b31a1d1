//! The formats of the objects of Calico and Kubernetes, and the facts that they state. Nothing here
//! does input or output.
//!
//! This crate has no stable interface. Other projects use `ipam-datastore`, which re-exports the
//! stable part.
//!
//! | module | content |
//! |---|---|
//! | [`group`] | the two API groups that store Calico's objects |
//! | [`migration`] | which group counts while both store objects |
//! | [`capabilities`] | what the cluster's version of Calico can do |
//! | [`resources`] | the API path of each kind |
//! | [`names`] | names and labels of objects |
//! | [`wire`] | conversion between stored objects and rows; unknown fields are preserved |
//! | [`facts`] | the facts extracted from pods, nodes, VMs and VM instances |
//! | [`services`] | the facts extracted from Services |
//! | [`requests`] | the pods that wait for an address, and what their annotations request |
//! | [`pod_events`] | the Events that show why a pod has not started |
//! | [`workloads`] | the controllers of pods, and what their templates request |
//! | [`networks`] | the pools and addresses that CNI configurations and secondary networks request |
//! | [`opt_out`] | the annotation that forbids releases |
//! | [`update`] | changes that watches and dumps report to a cache |
//! | [`bad`] | quarantine of objects that cannot be decoded |
//! | [`pseudonyms`] | replacement of names in dumps |
//! | [`label_filter`] | removal of the labels that nothing reads from dumps |
//! | [`text`] | parsers of what users type, and safe output of text from a cluster |
//! | [`program`] | the version and revision of the running program |

pub mod bad;
pub mod capabilities;
mod compat;
pub mod facts;
pub mod group;
pub mod label_filter;
pub mod migration;
pub mod names;
pub mod networks;
pub mod opt_out;
pub mod pod_events;
pub mod program;
pub mod pseudonyms;
pub mod requests;
pub mod resources;
pub mod services;
pub mod text;
pub mod update;
pub mod wire;
pub mod workloads;

pub use group::ApiGroup;
pub use update::Update;
