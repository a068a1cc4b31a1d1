//! Converts the messages into the [`CoreObject`] that the same object gives in JSON.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use serde_json::Value;

use super::{
    Condition, ContainerStatus, Entry, Metadata, Node, NodeAddress, OwnerReference, Pod, PodIp,
    Resource, Taint, Terminated,
};
use crate::facts::{self, CoreObject};

impl From<Pod> for CoreObject {
    fn from(pod: Pod) -> Self {
        let spec = facts::Spec {
            node_name: optional(pod.spec.node_name),
            host_network: optional(pod.spec.host_network),
            volumes: pod.spec.volumes.with_data(),
            ..facts::Spec::default()
        };
        let status = facts::Status {
            phase: optional(lossy(pod.status.phase)),
            pod_ip: optional(pod.status.pod_ip),
            pod_ips: list(pod.status.pod_ips),
            container_statuses: list(pod.status.container_statuses),
            init_container_statuses: list(pod.status.init_container_statuses),
            ephemeral_container_statuses: list(pod.status.ephemeral_container_statuses),
            conditions: list(pod.status.conditions),
            ..facts::Status::default()
        };
        Self {
            metadata: Some(pod.metadata.into()),
            spec: Some(spec),
            status: Some(status),
            ..Self::default()
        }
    }
}

impl From<Node> for CoreObject {
    fn from(node: Node) -> Self {
        let spec = facts::Spec {
            pod_cidr: optional(node.spec.pod_cidr),
            pod_cidrs: list(node.spec.pod_cidrs),
            taints: list(node.spec.taints),
            ..facts::Spec::default()
        };
        let status = facts::Status {
            addresses: list(node.status.addresses),
            allocatable: resources(node.status.allocatable),
            conditions: list(node.status.conditions),
            ..facts::Status::default()
        };
        Self {
            metadata: Some(node.metadata.into()),
            spec: Some(spec),
            status: Some(status),
            ..Self::default()
        }
    }
}

impl From<Metadata> for facts::Metadata {
    fn from(metadata: Metadata) -> Self {
        Self {
            name: optional(metadata.name),
            namespace: optional(metadata.namespace),
            uid: optional(metadata.uid),
            resource_version: optional(metadata.resource_version),
            labels: map(metadata.labels),
            annotations: map(metadata.annotations),
            creation_timestamp: metadata.creation_timestamp.to_text(),
            deletion_timestamp: metadata.deletion_timestamp.to_text(),
            owner_references: list(metadata.owner_references),
        }
    }
}

impl From<OwnerReference> for facts::OwnerReference {
    fn from(owner: OwnerReference) -> Self {
        Self {
            api_version: optional(lossy(owner.api_version)),
            kind: Some(lossy(owner.kind)),
            name: optional(lossy(owner.name)),
            controller: owner.controller,
        }
    }
}

impl From<PodIp> for facts::PodIp {
    fn from(entry: PodIp) -> Self {
        Self { ip: Some(entry.ip) }
    }
}

impl From<ContainerStatus> for facts::ContainerStatus {
    fn from(status: ContainerStatus) -> Self {
        let running = status.state.running.map(|_| IgnoredAny);
        let terminated = status.state.terminated.map(Into::into);
        let last_state = status.last_state.terminated.map(|end| facts::LastState {
            terminated: Some(end.into()),
        });
        Self {
            state: Some(facts::ContainerState {
                running,
                terminated,
            }),
            last_state,
        }
    }
}

impl From<Terminated> for facts::Terminated {
    fn from(end: Terminated) -> Self {
        Self {
            finished_at: end.finished_at.to_text(),
        }
    }
}

impl From<NodeAddress> for facts::NodeAddress {
    fn from(entry: NodeAddress) -> Self {
        Self {
            kind: Some(lossy(entry.kind)),
            address: Some(lossy(entry.address)),
        }
    }
}

impl From<Taint> for facts::Taint {
    fn from(taint: Taint) -> Self {
        Self {
            key: optional(taint.key),
        }
    }
}

impl From<Condition> for facts::Condition {
    fn from(condition: Condition) -> Self {
        Self {
            kind: lossy(condition.kind).into(),
            status: lossy(condition.status).into(),
        }
    }
}

/// Returns `None` for a zero value, which protobuf has where JSON omits the field.
fn optional<T: Default + PartialEq>(value: T) -> Option<T> {
    (value != T::default()).then_some(value)
}

fn lossy(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).unwrap_or_else(|e| String::from_utf8_lossy(e.as_bytes()).into_owned())
}

fn list<T: Into<U>, U>(items: Vec<T>) -> Option<Vec<U>> {
    (!items.is_empty()).then(|| items.into_iter().map(Into::into).collect())
}

fn map(entries: Vec<Entry>) -> Option<BTreeMap<String, String>> {
    let pairs = entries.into_iter().map(|e| (e.key, lossy(e.value)));
    optional(pairs.collect())
}

fn resources(resources: Vec<Resource>) -> Option<Value> {
    let pairs = resources
        .into_iter()
        .map(|resource| (lossy(resource.name), Value::String(resource.quantity.text)));
    optional(pairs.collect()).map(Value::Object)
}
