//! Consistent replacement of names, so that a dump can be given to others.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};

use ipam::block::Attribute;
use ipam::model::{AffinityKind, BlockKind, HandleKind};
use ipam::store::Extra;
use ipam::{Attrs, HandleId, Owner, Row, Selector};
use ipam_accounting::facts::{container_of_handle, is_windows_handle, sanitise, vm_of_handle};
use ipam_accounting::launchers::LAUNCHER;
use serde_json::{Map, Value, json};

use crate::facts::{
    NETWORK_STATUS, NETWORKS, NETWORKS_STATUS, NODE_LABELS, asks_for_networks, without_names,
};
use crate::group::ApiGroup;
use crate::networks::{ATTACHMENT, CONFIG_MAP, INSTALLATION, only_addresses};
use crate::opt_out::{DO_NOT_RELEASE, OptOut, StrayKey, stray_keys_of_pool};
use crate::requests::KEYS as REQUESTS;
use crate::wire::{MANAGED_BY, V3_METADATA, Wire, decode, encode, is_of_tigera_operator};
use crate::workloads::{POD_TEMPLATE, TEMPLATE_HASH};

/// Replaces the names of nodes, namespaces, pods and VMs. The same name always gets the same
/// replacement, which differs from one value of this type to the next.
#[derive(Clone, Debug, Default)]
pub struct Pseudonyms(RandomState);

/// Separates the type of a tunnel from the name of its node in a handle id.
const TUNNEL: &str = "-tunnel-addr-";
/// Labels that contain the name of their node or namespace.
const NAME_LABELS: [&str; 2] = ["kubernetes.io/hostname", "kubernetes.io/metadata.name"];
/// Metadata that is kept of pools, reservations and settings.
const METADATA: [&str; 5] = [
    "name",
    "uid",
    "resourceVersion",
    "creationTimestamp",
    "deletionTimestamp",
];

impl Pseudonyms {
    fn name(&self, kind: &str, name: &str) -> String {
        if name.is_empty() {
            return String::new();
        }
        let hash = self.0.hash_one((kind, name));
        // The name of a pod tells which VM it runs.
        if kind == "pod"
            && let Some(generated) = name.strip_prefix(LAUNCHER)
            && let Some((vm, _)) = generated.rsplit_once('-')
        {
            return format!("{LAUNCHER}{}-{hash:016x}", self.name("vm", vm));
        }
        format!("{kind}-{hash:016x}")
    }

    /// Replaces the names in a pod, node, namespace, Service, VM or VM instance.
    pub fn core(&self, mut object: Value) -> Value {
        let own = match object["kind"].as_str() {
            Some("Node") => "node",
            Some("Namespace") => "namespace",
            Some("Pod") => "pod",
            Some("Service") => "service",
            Some(POD_TEMPLATE) => "template",
            Some(ATTACHMENT) => "network",
            // A dump has only such objects whose names are the same in every cluster.
            Some(CONFIG_MAP | INSTALLATION) => return object,
            _ => "vm",
        };
        let old = object["metadata"]["name"]
            .as_str()
            .unwrap_or_default()
            .to_owned();
        for (path, kind) in [
            ("/metadata/name", own),
            ("/metadata/namespace", "namespace"),
            ("/spec/nodeName", "node"),
        ] {
            if let Some(Value::String(text)) = object.pointer_mut(path) {
                *text = self.name(kind, text);
            }
        }
        self.owners(&mut object);
        // Nodes and namespaces have labels with their own names.
        let hide = |labels: &mut Map<String, Value>| {
            for (label, value) in labels {
                if let Value::String(text) = value
                    && (*text == old || NAME_LABELS.contains(&label.as_str()))
                {
                    *text = self.name(own, text);
                }
            }
        };
        if let Some(Value::Object(labels)) = object.pointer_mut("/metadata/labels") {
            hide(labels);
        }
        let annotations = match own {
            "template" => "/template/metadata/annotations",
            _ => "/metadata/annotations",
        };
        if let Some(Value::Object(annotations)) = object.pointer_mut(annotations) {
            for (key, value) in annotations {
                let Value::String(text) = value else { continue };
                match key.as_str() {
                    NETWORK_STATUS | NETWORKS_STATUS => *text = without_names(text),
                    NETWORKS if asks_for_networks(text) => {
                        *text = only_addresses(text).unwrap_or_else(|| self.name("network", text));
                    }
                    // A valid request names only pools, families and addresses.
                    key if REQUESTS.contains(&key)
                        && !text.is_empty()
                        && serde_json::from_str::<Option<Vec<String>>>(text).is_err() =>
                    {
                        *text = "invalid".into();
                    }
                    NODE_LABELS => {
                        *text = match serde_json::from_str(text) {
                            Ok(mut labels) => {
                                hide(&mut labels);
                                Value::Object(labels).to_string()
                            }
                            Err(_) => "invalid".into(),
                        };
                    }
                    _ => {}
                }
            }
        }
        object
    }

    /// Replaces the names of the owners of an object. That of a ReplicaSet still begins with the
    /// name of its Deployment.
    fn owners(&self, object: &mut Value) {
        let hash = object["metadata"]["labels"][TEMPLATE_HASH].as_str();
        let suffix = hash.map(|hash| format!("-{hash}")).unwrap_or_default();
        let owners = object.pointer_mut("/metadata/ownerReferences");
        for owner in owners.and_then(Value::as_array_mut).into_iter().flatten() {
            let kind = match owner["kind"].as_str() {
                Some("Node") => "node",
                Some("Pod") => "pod",
                Some("VirtualMachine" | "VirtualMachineInstance") => "vm",
                _ => "workload",
            };
            if let Some(Value::String(name)) = owner.get_mut("name") {
                *name = match name.strip_suffix(&suffix) {
                    Some(start) => self.name(kind, start) + &suffix,
                    None => self.name(kind, name),
                };
            }
        }
    }

    /// Replaces the names in an object of Calico. Returns `None` for an object that cannot be
    /// decoded, because it may contain names anywhere.
    pub fn row(&self, kind: &str, group: ApiGroup, object: Map<String, Value>) -> Option<Value> {
        match kind {
            "IPAMBlock" => decoded::<BlockKind>(object, group, |row| {
                let owner = row.value.owner().map(|owner| self.owner(owner));
                row.value.affinity = owner.map(|owner| owner.to_string());
                row.value
                    .attributes
                    .iter_mut()
                    .for_each(|entry| self.entry(entry));
            }),
            "BlockAffinity" => decoded::<AffinityKind>(object, group, |row| {
                row.key.0 = self.owner(row.key.0.clone());
            }),
            "IPAMHandle" => decoded::<HandleKind>(object, group, |row| {
                row.value.id = self.handle(&row.value.id);
                row.key = HandleId::new(&row.value.id);
            }),
            _ => Some(self.settings(group, object)),
        }
    }

    /// Replaces the names in the selectors of a pool, and removes metadata that is not read. For
    /// example, an annotation may contain the whole object as a user has written it.
    fn settings(&self, group: ApiGroup, object: Map<String, Value>) -> Value {
        let opt_out = OptOut::read(&object);
        let stray = stray_keys_of_pool(&object);
        let mut object = Value::Object(object);
        let is_managed = is_of_tigera_operator(&object["metadata"]);
        let hidden = object["metadata"]["annotations"][V3_METADATA].as_str();
        let hidden: Option<Value> = hidden.and_then(|text| serde_json::from_str(text).ok());
        if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
            metadata.retain(|field, _| METADATA.contains(&field.as_str()));
            // Calico sees only the deletion timestamp in the annotation, which is dropped here.
            if group == ApiGroup::V1 && hidden.as_ref().is_some_and(Value::is_object) {
                metadata.remove("deletionTimestamp");
            }
            if let Some(at) = hidden.as_ref().and_then(|h| h.get("deletionTimestamp")) {
                metadata.insert("deletionTimestamp".into(), at.clone());
            }
            if let Some(opt_out) = opt_out {
                let annotations = json!({ DO_NOT_RELEASE: opt_out.value });
                metadata.insert("annotations".into(), annotations);
            }
        }
        if is_managed {
            object["metadata"]["labels"][MANAGED_BY.0] = MANAGED_BY.1.into();
        }
        for key in stray {
            let (field, key) = match key {
                StrayKey::Label(key) => ("labels", key),
                StrayKey::Annotation(key) => ("annotations", key),
            };
            object["metadata"][field][key] = "".into();
        }
        for (path, kind) in [
            ("/spec/nodeSelector", "node"),
            ("/spec/namespaceSelector", "namespace"),
        ] {
            if let Some(Value::String(text)) = object.pointer_mut(path)
                && !text.is_empty()
            {
                let selector = text.parse().map(|s| self.selector(s, kind).to_string());
                *text = selector.unwrap_or_else(|_| "invalid".into());
            }
        }
        object
    }

    /// Replaces the names of nodes or namespaces with which a selector compares.
    fn selector(&self, selector: Selector, kind: &str) -> Selector {
        use Selector::{And, Compare, In, Not, NotIn, Or};
        let is_name = |label: &String| NAME_LABELS.contains(&label.as_str());
        let names = |names: BTreeSet<String>| names.iter().map(|n| self.name(kind, n)).collect();
        let each = |parts: Vec<Selector>| {
            let parts = parts.into_iter();
            parts.map(|part| self.selector(part, kind)).collect()
        };
        match selector {
            Compare(label, how, name) if is_name(&label) => {
                Compare(label, how, self.name(kind, &name))
            }
            In(label, values) if is_name(&label) => In(label, names(values)),
            NotIn(label, values) if is_name(&label) => NotIn(label, names(values)),
            Not(part) => Not(Box::new(self.selector(*part, kind))),
            And(parts) => And(each(parts)),
            Or(parts) => Or(each(parts)),
            other => other,
        }
    }

    fn owner(&self, owner: Owner) -> Owner {
        match owner {
            Owner::Host(node) => Owner::Host(self.name("node", &node)),
            owner @ Owner::Virtual(_) => owner,
        }
    }

    fn handle(&self, id: &str) -> String {
        let id = sanitise(id);
        if let Some((namespace, vm)) = vm_of_handle(id) {
            let network = id.split(".vmi.").next().unwrap_or_default();
            let namespace = self.name("namespace", namespace);
            let vm = self.name("vm", vm);
            return format!("{network}.vmi.{namespace}.{vm}");
        }
        if let Some((tunnel, node)) = id.split_once(TUNNEL) {
            return format!("{tunnel}{TUNNEL}{}", self.name("node", node));
        }
        // Handles of old versions and other programs may contain the name of a pod.
        let is_load_balancer = id.starts_with("lb-") && !id.contains('.');
        let is_hash = is_load_balancer || id.contains(".vmi._");
        if is_hash || is_windows_handle(id) || container_of_handle(id).is_some() {
            id.into()
        } else if let Some((network, _)) = id.split_once(".vmi.") {
            // The handle stays that of a VM whose name is unknown.
            format!("{network}.vmi.{}", self.name("handle", id))
        } else {
            self.name("handle", id)
        }
    }

    fn entry(&self, entry: &mut Attribute) {
        entry.handle = entry.handle.as_deref().map(|handle| self.handle(handle));
        entry.extra = Extra::NONE;
        let replace = |attrs: &mut Attrs| {
            for (key, value) in attrs {
                let kind = match key.as_str() {
                    "type" | "timestamp" => continue,
                    "vmi-name" => "vm",
                    // Attributes of other programs may contain any name.
                    other => other,
                };
                *value = self.name(kind, value);
            }
        };
        replace(&mut entry.active);
        replace(&mut entry.alternate);
    }
}

/// Decodes an object, changes its row and encodes the row as a new object.
fn decoded<K: Wire>(
    object: Map<String, Value>,
    group: ApiGroup,
    change: impl FnOnce(&mut Row<K>),
) -> Option<Value> {
    let decoded = decode::<K>(object, group).ok()?;
    let mut row = decoded.row;
    row.extra = Extra::NONE;
    change(&mut row);
    let mut object = Value::Object(encode(&row, group));
    object["metadata"]["resourceVersion"] = row.revision.0.into();
    if decoded.half_deleted {
        object["spec"]["deleted"] = true.into();
    }
    Some(object)
}

#[cfg(test)]
mod tests {
    use serde::Deserialize as _;

    use super::*;
    use crate::facts::CoreObject;

    fn row(names: &Pseudonyms, object: &Value) -> Value {
        let kind = object["kind"].as_str().expect("a kind");
        let fields = object.as_object();
        let row = names.row(kind, ApiGroup::V1, fields.expect("an object").clone());
        row.expect("can be decoded")
    }

    #[test]
    fn a_deletion_that_calico_does_not_see_is_left_out() {
        let is_deleting = |annotations: Value| {
            let pool = json!({"kind": "IPPool", "spec": {"cidr": "10.0.0.0/24"},
                "metadata": {"name": "p", "deletionTimestamp": "2026-11-29T19:00:00Z",
                    "annotations": annotations}});
            row(&Pseudonyms::default(), &pool)["metadata"]["deletionTimestamp"].is_string()
        };
        assert!(is_deleting(json!({})));
        assert!(!is_deleting(json!({ V3_METADATA: "{}" })));
    }

    /// Each name contains the word `secret`.
    #[test]
    fn names_are_replaced_wherever_they_occur() {
        let names = Pseudonyms::default();
        let entry = json!({"handle_id": "secret.web-secret\r\neth0", "secondary": {"container": "secret",
            "type": "other"}});
        let block = json!({"kind": "IPAMBlock", "metadata": {"name": "10-0-0-0-32"}, "spec": {
            "cidr": "10.0.0.0/32", "affinity": "cluster:secret", "allocations": [0],
            "unallocated": [], "attributes": [entry]}});
        let handle = json!({"kind": "IPAMHandle", "metadata": {"name": "secret.web-secret"},
            "spec": {"handleID": "secret.web-secret", "block": {"10.0.0.0/32": 1}}});
        let block = row(&names, &block);
        let handle = row(&names, &handle);
        let id = &block["spec"]["attributes"][0]["handle_id"];
        assert_eq!(*id, handle["spec"]["handleID"]);
        assert_eq!(block["spec"]["attributes"][0]["secondary"]["type"], "other");

        let selector = "kubernetes.io/hostname in { 'secret-1' } && zone == 'a'";
        let labels = json!({MANAGED_BY.0: MANAGED_BY.1, "team": "secret"});
        let hidden = json!({"deletionTimestamp": "2026-11-29T19:00:00Z", "labels": labels, "annotations": {
            "kubectl.kubernetes.io/last-applied-configuration": selector}});
        let pool = json!({"kind": "IPPool", "metadata": {"name": "p", "annotations": {
            "projectcalico.org/metadata": hidden.to_string(), "ipam-operator/do-not-release": "true"}},
            "spec": {"cidr": "10.0.0.0/24", "nodeSelector": selector, "namespaceSelector": ""}});
        let pool = row(&names, &pool);
        let annotations = json!({"ipam-operator/do-not-release": "true"});
        assert_eq!(pool["metadata"]["annotations"], annotations);
        assert!(pool["metadata"]["deletionTimestamp"].is_string());
        assert!(is_of_tigera_operator(&pool["metadata"]));

        let status = json!([{"name": "secret/net", "ips": ["10.0.0.9"]}]).to_string();
        let pod = names.core(json!({"kind": "Pod", "metadata": {"name": "secret-0",
            "annotations": {"k8s.v1.cni.cncf.io/network-status": status}}, "spec": {"nodeName": "n"}}));
        let facts = CoreObject::deserialize(&pod).expect("a pod").pod();
        assert_eq!(facts.ips[0].to_string(), "10.0.0.9");

        let labels = json!({"kubernetes.io/hostname": "secret-1", "zone": "a"});
        let node = names.core(
            json!({"kind": "Node", "metadata": {"name": "secret-1.example",
            "annotations": {"projectcalico.org/labels": labels.to_string()}, "labels": labels}}),
        );
        let selector = pool["spec"]["nodeSelector"].as_str().expect("a text");
        let selector: Selector = selector.parse().expect("a selector");
        let labels = CoreObject::deserialize(&node)
            .expect("a node")
            .node_labels();
        assert!(selector.matches(&labels), "{selector} {labels:?}");

        for object in [block, handle, pool, pod, node] {
            assert!(!object.to_string().contains("secret"), "{object}");
        }
    }

    #[test]
    fn an_ambiguous_handle_stays_that_of_an_unknown_vm() {
        let id = Pseudonyms::default().handle("a.vmi.vmi.secret.db");
        assert!(id.starts_with("a.vmi.") && !id.contains("secret"), "{id}");
        assert_eq!(vm_of_handle(&id), None);
    }

    #[test]
    fn a_launcher_keeps_its_pseudonym_as_the_owner_of_a_pod() {
        let names = Pseudonyms::default();
        let name = "virt-launcher-secret-x7k2p";
        let launcher = names.core(json!({"kind": "Pod", "metadata": {"name": name}}));
        let disk = names.core(
            json!({"kind": "Pod", "metadata": {"name": "hp-volume-q4w8z",
            "ownerReferences": [{"kind": "Pod", "name": name}]}}),
        );
        let owner = &disk["metadata"]["ownerReferences"][0];
        assert_eq!(owner["name"], launcher["metadata"]["name"]);
        assert!(!disk.to_string().contains("secret"), "{disk}");
    }
}
