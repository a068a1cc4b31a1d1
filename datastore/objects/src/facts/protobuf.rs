//! The fields of pods and nodes that are read, with their numbers in `k8s.io/api`.
//!
//! A message becomes a [`CoreObject`](super::CoreObject), so one piece of code extracts the facts
//! from both encodings. For dumps, it is serialised as the API server would send these fields in
//! JSON. A test fails if a field of `CoreObject` is missing in either.
//!
//! Texts that the API server does not validate are bytes, because they need not be UTF-8.

mod convert;

use chrono::{DateTime, SecondsFormat};
use prost::Message;
use serde::{Serialize, Serializer};

use super::volumes::DataVolumes;

/// The fields of a pod that are read.
#[derive(Message, Serialize)]
pub struct Pod {
    #[prost(message, required, tag = "1")]
    metadata: Metadata,
    #[prost(message, required, tag = "2")]
    spec: PodSpec,
    #[prost(message, required, tag = "3")]
    status: PodStatus,
}

/// The fields of a node that are read.
#[derive(Message, Serialize)]
pub struct Node {
    #[prost(message, required, tag = "1")]
    metadata: Metadata,
    #[prost(message, required, tag = "2")]
    spec: NodeSpec,
    #[prost(message, required, tag = "3")]
    status: NodeStatus,
}

impl Pod {
    /// Returns the namespace and the name.
    pub fn name(&self) -> (&str, &str) {
        (&self.metadata.namespace, &self.metadata.name)
    }
}

impl Node {
    /// Returns the namespace, which is empty, and the name.
    pub fn name(&self) -> (&str, &str) {
        (&self.metadata.namespace, &self.metadata.name)
    }
}

#[derive(Message, Serialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    #[prost(string, tag = "1")]
    #[serde(skip_serializing_if = "String::is_empty")]
    name: String,
    #[prost(string, tag = "3")]
    #[serde(skip_serializing_if = "String::is_empty")]
    namespace: String,
    #[prost(string, tag = "5")]
    #[serde(skip_serializing_if = "String::is_empty")]
    uid: String,
    #[prost(string, tag = "6")]
    #[serde(skip_serializing_if = "String::is_empty")]
    resource_version: String,
    #[prost(message, required, tag = "8")]
    #[serde(skip_serializing_if = "Time::is_unset")]
    creation_timestamp: Time,
    #[prost(message, required, tag = "9")]
    #[serde(skip_serializing_if = "Time::is_unset")]
    deletion_timestamp: Time,
    #[prost(message, repeated, tag = "11")]
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "map")]
    labels: Vec<Entry>,
    #[prost(message, repeated, tag = "12")]
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "map")]
    annotations: Vec<Entry>,
    #[prost(message, repeated, tag = "13")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    owner_references: Vec<OwnerReference>,
}

#[derive(Message)]
struct Entry {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Message)]
struct Time {
    #[prost(int64, optional, tag = "1")]
    seconds: Option<i64>,
}

#[derive(Message, Serialize)]
struct OwnerReference {
    #[prost(bytes = "vec", tag = "1")]
    #[serde(serialize_with = "text")]
    kind: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "text")]
    name: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "text")]
    #[serde(rename = "apiVersion")]
    api_version: Vec<u8>,
    #[prost(bool, optional, tag = "6")]
    #[serde(skip_serializing_if = "Option::is_none")]
    controller: Option<bool>,
}

#[derive(Message, Serialize)]
#[serde(rename_all = "camelCase")]
struct PodSpec {
    #[prost(string, tag = "10")]
    #[serde(skip_serializing_if = "String::is_empty")]
    node_name: String,
    #[prost(bool, tag = "11")]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    host_network: bool,
    #[prost(message, required, tag = "1")]
    #[serde(skip_serializing_if = "Volumes::is_empty")]
    volumes: Volumes,
}

/// All volumes of a pod. The field is repeated, but protobuf merges the occurrences of a field that
/// is declared as singular, which saves the memory for a list.
#[derive(Message)]
struct Volumes {
    #[prost(message, required, tag = "2")]
    sources: VolumeSources,
}

#[derive(Message)]
struct VolumeSources {
    #[prost(message, optional, tag = "1")]
    host_path: Option<Present>,
    #[prost(message, optional, tag = "10")]
    persistent_volume_claim: Option<Present>,
}

impl Volumes {
    fn with_data(&self) -> DataVolumes {
        DataVolumes {
            has_host_path: self.sources.host_path.is_some(),
            has_claim: self.sources.persistent_volume_claim.is_some(),
        }
    }

    fn is_empty(&self) -> bool {
        self.with_data().is_empty()
    }
}

impl Serialize for Volumes {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.with_data().serialize(to)
    }
}

#[derive(Message, Serialize)]
#[serde(rename_all = "camelCase")]
struct PodStatus {
    #[prost(bytes = "vec", tag = "1")]
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "text")]
    phase: Vec<u8>,
    #[prost(string, tag = "6")]
    #[serde(skip_serializing_if = "String::is_empty", rename = "podIP")]
    pod_ip: String,
    #[prost(message, repeated, tag = "12")]
    #[serde(skip_serializing_if = "Vec::is_empty", rename = "podIPs")]
    pod_ips: Vec<PodIp>,
    #[prost(message, repeated, tag = "8")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    container_statuses: Vec<ContainerStatus>,
    #[prost(message, repeated, tag = "10")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    init_container_statuses: Vec<ContainerStatus>,
    #[prost(message, repeated, tag = "13")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ephemeral_container_statuses: Vec<ContainerStatus>,
    #[prost(message, repeated, tag = "2")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    conditions: Vec<Condition>,
}

#[derive(Message, Serialize)]
struct PodIp {
    #[prost(string, tag = "1")]
    ip: String,
}

#[derive(Message, Serialize)]
struct ContainerStatus {
    #[prost(message, required, tag = "2")]
    state: ContainerState,
    #[prost(message, required, tag = "3")]
    #[serde(skip_serializing_if = "LastState::is_empty", rename = "lastState")]
    last_state: LastState,
}

#[derive(Message, Serialize)]
struct ContainerState {
    #[prost(message, optional, tag = "2")]
    #[serde(skip_serializing_if = "Option::is_none")]
    running: Option<Present>,
    #[prost(message, optional, tag = "3")]
    #[serde(skip_serializing_if = "Option::is_none")]
    terminated: Option<Terminated>,
}

#[derive(Message, Serialize)]
struct LastState {
    #[prost(message, optional, tag = "3")]
    terminated: Option<Terminated>,
}

impl LastState {
    fn is_empty(&self) -> bool {
        self.terminated.is_none()
    }
}

#[derive(Message, Serialize)]
struct Terminated {
    #[prost(message, required, tag = "6")]
    #[serde(skip_serializing_if = "Time::is_unset", rename = "finishedAt")]
    finished_at: Time,
}

/// A message of which only the presence is read.
#[derive(Message, Serialize)]
struct Present {}

#[derive(Message, Serialize)]
struct NodeSpec {
    #[prost(string, tag = "1")]
    #[serde(skip_serializing_if = "String::is_empty", rename = "podCIDR")]
    pod_cidr: String,
    #[prost(string, repeated, tag = "7")]
    #[serde(skip_serializing_if = "Vec::is_empty", rename = "podCIDRs")]
    pod_cidrs: Vec<String>,
    #[prost(message, repeated, tag = "5")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    taints: Vec<Taint>,
}

#[derive(Message, Serialize)]
struct Taint {
    #[prost(string, tag = "1")]
    #[serde(skip_serializing_if = "String::is_empty")]
    key: String,
    #[prost(string, tag = "3")]
    #[serde(skip_serializing_if = "String::is_empty")]
    effect: String,
}

#[derive(Message, Serialize)]
struct NodeStatus {
    #[prost(message, repeated, tag = "5")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    addresses: Vec<NodeAddress>,
    #[prost(message, repeated, tag = "2")]
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "resources")]
    allocatable: Vec<Resource>,
    #[prost(message, repeated, tag = "4")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    conditions: Vec<Condition>,
}

#[derive(Message, Serialize)]
struct Condition {
    #[prost(bytes = "vec", tag = "1")]
    #[serde(serialize_with = "text", rename = "type")]
    kind: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    #[serde(serialize_with = "text")]
    status: Vec<u8>,
}

#[derive(Message)]
struct Resource {
    #[prost(bytes = "vec", tag = "1")]
    name: Vec<u8>,
    #[prost(message, required, tag = "2")]
    quantity: Quantity,
}

#[derive(Message)]
struct Quantity {
    #[prost(string, tag = "1")]
    text: String,
}

#[derive(Message, Serialize)]
struct NodeAddress {
    #[prost(bytes = "vec", tag = "1")]
    #[serde(serialize_with = "text", rename = "type")]
    kind: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    #[serde(serialize_with = "text")]
    address: Vec<u8>,
}

impl Time {
    fn is_unset(&self) -> bool {
        self.seconds.is_none()
    }

    /// A time that is out of range becomes a text that is no time, as in JSON.
    fn to_text(&self) -> Option<String> {
        let seconds = self.seconds?;
        Some(match DateTime::from_timestamp(seconds, 0) {
            Some(time) => time.to_rfc3339_opts(SecondsFormat::Secs, true),
            None => seconds.to_string(),
        })
    }
}

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.to_text().serialize(to)
    }
}

fn text<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(&String::from_utf8_lossy(bytes))
}

fn map<S: Serializer>(entries: &[Entry], to: S) -> Result<S::Ok, S::Error> {
    let entries = entries.iter();
    to.collect_map(entries.map(|entry| (&entry.key, String::from_utf8_lossy(&entry.value))))
}

fn resources<S: Serializer>(resources: &[Resource], to: S) -> Result<S::Ok, S::Error> {
    let resources = resources.iter();
    to.collect_map(resources.map(|r| (String::from_utf8_lossy(&r.name), &r.quantity.text)))
}
