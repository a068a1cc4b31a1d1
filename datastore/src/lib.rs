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
//! This crate is a facade: it re-exports the stable part of `ipam-objects`, `ipam-dump`,
//! `ipam-client` and `ipam-inspect`. Their other items may change in any version.

// Whatever is named here must keep working for ever, including each public method of a type.
// So the items are listed one by one, and only those that users of the library need are added.

mod compat;
pub mod live;

pub use ipam_client::KubeStore;
pub use ipam_dump::{Dump, DumpError, load};
pub use ipam_inspect::{audit_cluster, brake_allowance, explained, restore_251a9ad, tunnel_pools};
pub use ipam_objects::{ApiGroup, Update};

pub use self::compat::advice::advice;
pub use self::compat::group::*;
pub use self::opt_outs::annotation as opt_out;

/// What the cluster's version of Calico can do.
pub mod capabilities {
    pub use ipam_objects::capabilities::{CalicoRelease, Capabilities, Feature};
}

/// The text of the operator's configuration file.
pub mod config_file {
    pub use ipam_dump::config_file::{parse, read, take_header};
}

/// The output of `kubectl get -o yaml` as a store, and back.
pub mod dump {
    pub use ipam_dump::{CompleteKind, Dump, DumpError, DumpRows, Input, load, load_facts, save};

    pub use crate::compat::dump::*;
}

/// The facts extracted from pods, nodes, VMs and VM instances.
pub mod facts {
    pub use ipam_objects::facts::{CoreObject, Metadata, TUNNELS, pruned};
}

/// Writing of files, so that a failure loses nothing.
pub mod files {
    pub use ipam_dump::files::{refuse_input, write_file};
}

/// The two API groups that store Calico's objects.
pub mod group {
    pub use ipam_objects::group::ApiGroup;

    pub use crate::compat::group::*;
}

/// Reading of JSON files in all encodings and packings that a dump may have.
pub mod input {
    pub use ipam_dump::input::{JsonText, read_json};
}

/// Which API group counts while both store objects.
pub mod migration {
    pub use ipam_objects::migration::Migration;
}

/// Names and labels of objects.
pub mod names {
    pub use ipam_objects::names::{
        LABEL_HASH, LABEL_TYPE, LABEL_VERSION, affinity_labels, affinity_name, affinity_selector,
        calico_uid, cidr_name, cidr_of_name, handle_name,
    };

    pub use crate::compat::names::*;
}

/// Pools, namespaces, nodes and CIDRs whose addresses must not be released.
pub mod opt_outs {
    pub use ipam_inspect::opt_outs::{
        ActiveOptOuts, OptOutAnnotations, OptOutKind, OptOutReview, OptOutSettings, OptOutWarning,
        OptOuts,
    };

    /// The annotation that forbids releasing the addresses of a pool, namespace or node.
    pub mod annotation {
        pub use ipam_objects::opt_out::{DO_NOT_RELEASE, OptOut, StrayKey};
    }
}

/// Replacement of names in dumps.
pub mod pseudonyms {
    pub use ipam_objects::pseudonyms::Pseudonyms;
}

/// The pods that wait for an address, and what their annotations request.
pub mod requests {
    pub use ipam_objects::requests::{
        ADDRESSES, FAMILIES, FLOATING, InvalidAnnotation, NO_IPAM, POOLS, PodGroup, PodRequest,
        PodRequests, RequestAnnotations,
    };
}

/// Parsers of what users type, and safe output of text from a cluster.
pub mod text {
    pub use ipam_objects::text::{
        BOOLEANS, DURATION_UNITS, ObjectKind, address, boolean, cidr, duration, escape_json,
        go_duration, integer, ip, is_unprintable, listen_address, namespace_name, network,
        node_name, one_line, pool_name, quoted, share, time, to_rfc3339, url,
    };

    pub use crate::compat::text::*;
}

/// Changes that watches and dumps report to a cache.
pub mod update {
    pub use ipam_objects::update::{ControllerSettings, ResourceKind, SyncState, Update};

    pub use crate::compat::update::*;
}

/// Conversion between stored objects and rows. Unknown fields are preserved.
pub mod wire {
    pub use ipam_objects::wire::{
        ClusterDetails, Decoded, FieldError, PoolControllers, Wire, WireObject, decode, encode,
        locked, part_of_pool, stored_kinds,
    };

    pub use crate::compat::wire::*;
}

/// The controllers of pods, and what their templates request.
pub mod workloads {
    pub use ipam_objects::workloads::{POD_TEMPLATE, Template, Workload};
}

#[cfg(doctest)]
#[doc = include_str!("../../docs/library.md")]
mod guide {}
