//! A cluster read once, as a dump.

use ipam::StoreError;
use ipam::store::Freshness;
use serde::Deserialize as _;
use serde_json::{Map, Value};

use super::kinds::place;
use super::sandboxes::permitted_services;
use super::store::KubeStore;
use crate::dump::{CompleteKind, Dump, DumpError, Loader};
use crate::facts::CoreObject;
use crate::update::{ResourceKind, Update};
use crate::wire::{FieldError, stored_kinds};

/// Core and KubeVirt kinds, with the kind that a full list proves to be complete.
const CORE: [(ResourceKind, Option<CompleteKind>); 5] = [
    (ResourceKind::Namespace, None),
    (ResourceKind::Pod, Some(CompleteKind::Pod)),
    (ResourceKind::Node, Some(CompleteKind::Node)),
    (ResourceKind::Vm, Some(CompleteKind::VirtualMachine)),
    (
        ResourceKind::Vmi,
        Some(CompleteKind::VirtualMachineInstance),
    ),
];

/// Reads every kind with consistent lists. Calico's objects are read before pods, nodes and VMs: an
/// address assigned in the meantime is missing from the dump, but its pod is present, so the
/// address of an existing pod never looks leaked.
///
/// # Errors
/// A kind cannot be read. Blocks, affinities and pools must be served; other kinds of Calico and
/// KubeVirt may be missing.
pub async fn snapshot(
    store: &KubeStore,
    sink: &mut (dyn FnMut(Update) + Send),
) -> Result<Dump, DumpError> {
    let mut loader = Loader::new(sink);
    let mut complete = Vec::new();
    for (kind, plural) in stored_kinds(store.group()) {
        let mut objects: Vec<Map<String, Value>> = Vec::new();
        let path = format!("/apis/{}/{plural}", store.group().api_version());
        match store
            .each(kind, &path, "", Freshness::Latest, &mut |item| {
                objects.push(item)
            })
            .await
        {
            Err(StoreError::NotServed(_))
                if !["IPAMBlock", "BlockAffinity", "IPPool"].contains(&kind) => {}
            done => {
                done.map_err(|e| DumpError::new(kind, e.to_string()))?;
                loader.listed(kind);
            }
        }
        for mut object in objects {
            object.insert("apiVersion".into(), store.group().api_version().into());
            object.insert("kind".into(), kind.into());
            loader.row(kind, store.group(), object)?;
        }
    }
    for (watched, proves) in CORE {
        let (kind, path) = place(watched, store.group());
        let version = if watched.optional() {
            "kubevirt.io/v1"
        } else {
            "v1"
        };
        let mut take = |item: Value| match CoreObject::deserialize(&item) {
            Ok(mut core) => {
                // Items of a list do not name their kind.
                (core.api_version, core.kind) = (Some(version.into()), Some(kind.into()));
                loader.core(&core);
            }
            Err(e) => loader.bad_core(kind, &item, &FieldError::new("object", e.to_string())),
        };
        match store.each_trimmed(kind, &path, &mut take).await {
            Ok(_) => {
                loader.listed(kind);
                complete.extend(proves);
            }
            Err(StoreError::NotServed(_)) if watched.optional() => {}
            Err(e) => return Err(DumpError::new(kind, e.to_string())),
        }
    }
    if loader.needs_services {
        let listed = permitted_services(store, &mut |service| loader.service(&service)).await;
        if listed.map_err(|e| DumpError::new("Service", e.to_string()))? {
            loader.listed("Service");
        } else {
            let why = "listing Services is forbidden, so the addresses of load balancers are not \
                       judged";
            loader.notes.push(why.into());
        }
    }
    Ok(loader.finish(Vec::new(), &complete))
}

#[cfg(test)]
mod tests {
    use ipam_accounting::inventory::Trust;
    use serde_json::json;

    use super::*;
    use crate::live::fake::{ReceivedRequest, Server, empty_block, page, refusal, row};

    /// Reads a cluster with a block, an empty configuration, a pod and a node, whose server does
    /// not serve the kind with this plural name.
    async fn without(plural: &str) -> Result<Dump, String> {
        let mut server = Server::new();
        let store = server.store();
        let answer = |request: &ReceivedRequest| {
            let path = request.what.split(['/', '?']).rev().nth(1).expect("a path");
            let items = match path {
                path if path == plural => return refusal(404),
                "ipamblocks" => vec![row("10-0-0-0-30", &empty_block())],
                "pods" => vec![
                    json!({"metadata": {"name": "p", "namespace": "ns"}}),
                    json!({"metadata": {"name": "bad"}, "spec": 7}),
                ],
                "nodes" => vec![json!({"metadata": {"name": "n"}})],
                _ => Vec::new(),
            };
            (200, page("9", "", &items))
        };
        server
            .during(snapshot(&store, &mut |_| {}), answer)
            .await
            .map_err(|e| e.to_string())
    }

    #[tokio::test(start_paused = true)]
    async fn snapshot_reads_every_kind_completely() {
        let dump = without("nothing").await.expect("read");
        let counts: Vec<(&str, u64)> = dump
            .counts
            .iter()
            .map(|(kind, n)| (kind.as_str(), *n))
            .collect();
        assert_eq!(counts, [("IPAMBlock", 1), ("Node", 1), ("Pod", 2)]);
        assert_eq!(
            dump.bad.iter().map(ToString::to_string).collect::<Vec<_>>(),
            ["Pod/bad"]
        );
        let completeness = &dump.completeness;
        assert!(
            completeness.pods == Trust::Full
                && completeness.nodes
                && completeness.vms
                && completeness.vmis
                && completeness.affinities
                && !dump.missing.handles
        );
    }

    #[tokio::test(start_paused = true)]
    async fn only_optional_kinds_may_be_missing() {
        for (plural, kind) in [
            ("ipamblocks", "IPAMBlock"),
            ("blockaffinities", "BlockAffinity"),
            ("ippools", "IPPool"),
            ("pods", "Pod"),
            ("nodes", "Node"),
        ] {
            assert_eq!(
                without(plural).await.map(drop),
                Err(format!("{kind}: the datastore does not serve {kind}"))
            );
        }
        for plural in [
            "ipamhandles",
            "ipreservations",
            "virtualmachines",
            "virtualmachineinstances",
        ] {
            let dump = without(plural).await.expect("read");
            let lacking = (
                dump.missing.handles,
                !dump.completeness.vms,
                !dump.completeness.vmis,
            );
            let want = (
                plural == "ipamhandles",
                plural == "virtualmachines",
                plural == "virtualmachineinstances",
            );
            assert_eq!(lacking, want, "{plural} are unknown");
        }
    }
}
