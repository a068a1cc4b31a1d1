//! What a request for objects asks for.

use std::collections::BTreeMap;
use std::str::FromStr;

use http::header::ACCEPT;
use http::request::Parts;
use percent_encoding::percent_decode_str;

use super::selector::Selector;
use crate::cluster::{BLOCKS, HANDLES, NODES, PODS};
use crate::objects::{CALICO, Format, Key, META, PARTIAL, protobuf};

/// The API groups that are served. Each of their resources is, if only as an empty list.
pub const GROUPS: [&str; 5] = [
    CALICO,
    "apps/v1",
    "batch/v1",
    "coordination.k8s.io/v1",
    "events.k8s.io/v1",
];

/// The resources of Calico, with their kinds.
pub const OF_CALICO: [(&str, &str); 8] = [
    (BLOCKS, "IPAMBlock"),
    (HANDLES, "IPAMHandle"),
    ("blockaffinities", "BlockAffinity"),
    ("ippools", "IPPool"),
    ("ipreservations", "IPReservation"),
    ("ipamconfigs", "IPAMConfig"),
    ("clusterinformations", "ClusterInformation"),
    (
        "kubecontrollersconfigurations",
        "KubeControllersConfiguration",
    ),
];
const OF_KUBERNETES: [(&str, &str); 3] =
    [(PODS, "Pod"), (NODES, "Node"), ("namespaces", "Namespace")];

pub const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";

pub struct Request {
    version: &'static str,
    pub resource: String,
    /// The name is empty for a list, and the namespace for all namespaces.
    pub key: Key,
    pub selector: Selector,
    pub format: Format,
    parameters: BTreeMap<String, String>,
}

impl Request {
    /// Returns `None` if the path is not served. Only generated objects are served as protobuf,
    /// because the schema has only their fields.
    pub fn parse(head: &Parts, is_generated: bool) -> Option<Self> {
        let path = percent_decode_str(head.uri.path()).decode_utf8_lossy();
        let (version, rest) = split_version(&path)?;
        let (resource, key) = match rest.split('/').collect::<Vec<_>>()[..] {
            [resource] => (resource, Key::default()),
            [resource, name] => (resource, Key::new("", name)),
            ["namespaces", namespace, resource] => (resource, Key::new(namespace, "")),
            ["namespaces", namespace, resource, name] => (resource, Key::new(namespace, name)),
            _ => return None,
        };
        let query = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
        let parameters = query.into_owned().collect();
        let accept = head
            .headers
            .get(ACCEPT)
            .and_then(|value| value.to_str().ok());
        let has_protobuf = is_generated && [PODS, NODES].contains(&resource);
        Some(Self {
            version,
            resource: resource.into(),
            selector: selector(&key, &parameters),
            key,
            format: negotiate(accept.unwrap_or_default(), has_protobuf),
            parameters,
        })
    }

    pub fn parameter<T: FromStr>(&self, name: &str) -> Option<T> {
        self.parameters
            .get(name)
            .filter(|text| !text.is_empty())?
            .parse()
            .ok()
    }

    pub fn has_flag(&self, name: &str) -> bool {
        self.parameter(name)
            .is_some_and(|value: String| value == "1" || value == "true")
    }

    /// Returns the `apiVersion` of the objects in the response.
    pub fn version(&self) -> &'static str {
        if self.format.is_metadata {
            META
        } else {
            self.version
        }
    }

    /// Returns the `kind` of the objects in the response; empty if it is not known.
    pub fn kind(&self) -> &'static str {
        if self.format.is_metadata {
            return PARTIAL;
        }
        let mut known = OF_CALICO.into_iter().chain(OF_KUBERNETES);
        known
            .find(|(resource, _)| *resource == self.resource)
            .map_or("", |(_, kind)| kind)
    }

    /// Returns an encoded object as it is sent on its own.
    pub fn enveloped(&self, kind: &str, object: Vec<u8>) -> Vec<u8> {
        if !self.format.is_protobuf {
            return object;
        }
        [
            protobuf::begin_envelope(self.version(), kind, object.len()),
            object,
        ]
        .concat()
    }
}

/// Returns the API version of a path, and the rest of the path.
fn split_version(path: &str) -> Option<(&'static str, &str)> {
    if let Some(rest) = path.strip_prefix("/api/v1/") {
        return Some(("v1", rest));
    }
    let path = path.strip_prefix("/apis/")?;
    GROUPS
        .into_iter()
        .find_map(|group| Some((group, path.strip_prefix(group)?.strip_prefix('/')?)))
}

fn selector(key: &Key, parameters: &BTreeMap<String, String>) -> Selector {
    let mut selector = Selector::default();
    for name in ["labelSelector", "fieldSelector"] {
        selector.add(parameters.get(name).map_or("", String::as_str));
    }
    if !key.namespace.is_empty() {
        selector.add(&format!("metadata.namespace={}", key.namespace));
    }
    selector
}

/// Returns the first format of an `Accept` header that the resource has.
fn negotiate(accept: &str, has_protobuf: bool) -> Format {
    let mut formats = accept.split(',').map(|media| Format {
        is_protobuf: media.trim().starts_with(PROTOBUF),
        is_metadata: media.contains(PARTIAL),
    });
    formats
        .find(|format| !format.is_protobuf || format.is_metadata || has_protobuf)
        .unwrap_or_default()
}
