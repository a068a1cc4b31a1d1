//! The pods, nodes and virtual machines of a case, as objects of the API server.

use super::*;

/// Client that writes cluster objects.
#[derive(Clone)]
pub(super) struct Server {
    pub(super) client: kube::Client,
}

impl Server {
    pub(super) async fn ask(
        &self,
        method: Method,
        path: &str,
        kind: &str,
        body: Option<Value>,
    ) -> Option<Value> {
        let body = body.map_or_else(Vec::new, |b| b.to_string().into_bytes());
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("content-type", kind)
            .body(body)
            .expect("a request");
        match self.client.request::<Value>(request).await {
            Ok(object) => Some(object),
            Err(kube::Error::Api(status)) if status.code == 404 || status.code == 409 => None,
            Err(e) => panic!("{path}: {e}"),
        }
    }

    pub(super) async fn create(&self, path: &str, object: Value) {
        self.ask(Method::POST, path, "application/json", Some(object))
            .await;
    }

    pub(super) async fn patch(&self, path: &str, change: Value) -> bool {
        self.ask(
            Method::PATCH,
            path,
            "application/merge-patch+json",
            Some(change),
        )
        .await
        .is_some()
    }

    pub(super) async fn delete(&self, path: &str) {
        self.ask(
            Method::DELETE,
            path,
            "application/json",
            Some(json!({ "gracePeriodSeconds": 0 })),
        )
        .await;
    }

    pub(super) async fn namespace(&self, name: &str) {
        self.create(
            "/api/v1/namespaces",
            json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name } }),
        )
        .await;
    }

    /// Creates, changes or deletes the object of an update.
    pub(super) async fn say(&self, update: Update, group: ApiGroup) {
        match update {
            Update::Pod(ns, name, facts) => self.pod(&ns, &name, facts).await,
            Update::Node(name, facts) => self.node(&name, facts).await,
            Update::Vm(ns, name, facts) => {
                self.vm(
                    &ns,
                    &name,
                    "VirtualMachine",
                    facts.map(|()| VmiFacts::default()),
                )
                .await
            }
            Update::Vmi(ns, name, facts) => {
                self.vm(&ns, &name, "VirtualMachineInstance", facts).await
            }
            Update::OptOut(watched, name, says) => {
                let path = match watched {
                    ResourceKind::Pool => format!("/apis/{}/ippools/{name}", group.api_version()),
                    ResourceKind::Node => format!("/api/v1/nodes/{name}"),
                    _ => {
                        self.namespace(&name).await;
                        format!("/api/v1/namespaces/{name}")
                    }
                };
                self.patch(
                    &path,
                    json!({ "metadata": { "annotations": {
                    DO_NOT_RELEASE: says.map(|s| s.value) } } }),
                )
                .await;
            }
            other => panic!("cannot be said to a server: {other:?}"),
        }
    }

    pub(super) async fn pod(&self, ns: &str, name: &str, facts: Lookup<PodFacts<String>>) {
        let path = format!("/api/v1/namespaces/{ns}/pods");
        let Lookup::Seen(facts) = facts else {
            return self.delete(&format!("{path}/{name}")).await;
        };
        assert!(
            facts.finished_from.is_none(),
            "a deletion time cannot be said to a server"
        );
        self.namespace(ns).await;
        let there = self
            .ask(
                Method::GET,
                &format!("{path}/{name}"),
                "application/json",
                None,
            )
            .await;
        let mut spec = json!({ "containers": [{ "name": "x", "image": "x" }],
            "automountServiceAccountToken": false });
        if let Some(node) = &facts.node {
            spec["nodeName"] = node.as_str().into();
        }
        if facts.host_network {
            spec["hostNetwork"] = true.into();
        }
        // A pod cannot change its node: it is replaced by another one of the same name.
        if there
            .as_ref()
            .is_some_and(|there| there["spec"]["nodeName"] != spec["nodeName"])
        {
            self.delete(&format!("{path}/{name}")).await;
        }
        self.create(
            &path,
            json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name,
            "namespace": ns }, "spec": spec }),
        )
        .await;
        let ips: Vec<Value> = facts.ips.iter().map(|ip| json!({ "ip": ip })).collect();
        let phase = match facts.finished {
            None if facts.ips.is_empty() => "Pending",
            None => "Running",
            Some(Finished::Succeeded) => "Succeeded",
            Some(_) => "Failed",
        };
        let status =
            json!({ "status": { "phase": phase, "podIP": facts.ips.first(), "podIPs": ips } });
        self.patch(&format!("{path}/{name}/status"), status).await;
    }

    pub(super) async fn node(&self, name: &str, facts: Lookup<NodeFacts>) {
        let path = format!("/api/v1/nodes/{name}");
        let Lookup::Seen(facts) = facts else {
            return self.delete(&path).await;
        };
        let labels = if facts.migrating {
            json!({ "projectcalico.org/node-network-during-migration": "flannel" })
        } else {
            json!({})
        };
        let reported = |tunnel: usize| {
            facts
                .tunnels
                .iter()
                .find(|t| usize::from(t.tunnel) == tunnel)
                .map(|t| t.ip)
        };
        let annotations: BTreeMap<&str, Option<IpAddr>> = TUNNELS
            .into_iter()
            .enumerate()
            .map(|(at, key)| (key, reported(at)))
            .collect();
        let metadata = json!({ "metadata": { "name": name, "labels": labels } });
        self.create(
            "/api/v1/nodes",
            json!({ "apiVersion": "v1", "kind": "Node", "metadata": metadata["metadata"] }),
        )
        .await;
        self.patch(
            &path,
            json!({ "metadata": { "labels": labels, "annotations": annotations } }),
        )
        .await;
    }

    pub(super) async fn vm(&self, ns: &str, name: &str, kind: &str, facts: Lookup<VmiFacts>) {
        let path = format!(
            "/apis/kubevirt.io/v1/namespaces/{ns}/{}s",
            kind.to_lowercase()
        );
        let Lookup::Seen(facts) = facts else {
            return self.delete(&format!("{path}/{name}")).await;
        };
        self.namespace(ns).await;
        let mut object = json!({ "apiVersion": "kubevirt.io/v1", "kind": kind, "metadata": {
            "name": name, "namespace": ns }, "spec": {} });
        if facts.owned_by_vm {
            let owner = json!({ "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachine",
                "name": name, "uid": "00000000-0000-0000-0000-000000000001" });
            object["metadata"]["ownerReferences"] = json!([owner]);
        }
        self.create(&path, object).await;
    }
}
