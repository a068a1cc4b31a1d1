//! Tests of the recheck.

use std::net::IpAddr;
use std::sync::Arc;

use axum::Router;
use axum::http::{StatusCode, Uri};
use axum::response::IntoResponse as _;
use futures::executor::block_on;
use ipam::ids::BlockCidr;
use ipam_accounting::Inventory;
use ipam_accounting::facts::{Lookup, PodFacts, VmiFacts};
use ipam_accounting::judge::Leak;
use ipam_accounting::schedule::Wait;
use serde_json::json;
use tokio::sync::Barrier;

use super::*;
use crate::testing::{Server, cluster};

/// Returns the same answers for every pod, node, VM and VM instance.
#[derive(Clone, Default)]
struct Answers {
    pod: Option<Lookup<PodFacts<String>>>,
    node: Option<Lookup<LiveNode>>,
    vm: Option<Lookup<()>>,
    vmi: Option<Lookup<VmiFacts>>,
}

impl Recheck for Answers {
    async fn pod(&self, _: &str, _: &str) -> Option<Lookup<PodFacts<String>>> {
        self.pod.clone()
    }
    async fn node(&self, _: &str) -> Option<Lookup<LiveNode>> {
        self.node.clone()
    }
    async fn vm(&self, _: &str, _: &str) -> Option<Lookup<()>> {
        self.vm
    }
    async fn vmi(&self, _: &str, _: &str) -> Option<Lookup<VmiFacts>> {
        self.vmi
    }
}

/// Returns an allocation of the view, to be released after a wait.
fn leaked(cache: &Inventory, last: u8, wait: Wait) -> Leaked {
    let ip = IpAddr::from([10, 0, 0, last]);
    let (at, block, slot) = cache.allocations_at(ip).next().expect("allocated");
    let block = BlockCidr::new(block.cidr).expect("a block");
    let seq = slot.seq;
    let entry = slot.entry;
    Leaked {
        at,
        block,
        ip,
        handle: None,
        seq,
        entry,
        wait,
        node: None,
        owner: None,
        leak: Leak::PodGone,
    }
}

/// By the last number of the address: a pod, a pod of a departed node, a VM, and a tunnel of the
/// departed node.
const ALLOCATED: &str = "node a\npool p 10.0.0.0/24\nblock 10.0.0.0/29 a .0=h0:ns/p@a \
                         .1=h1:ns/g@gone .2=h2:vm=ns/v@a .3=h3:ipip@gone";

#[test]
fn recheck_decides_by_live_answers_and_records_them() {
    let (_, _, view) = cluster(ALLOCATED);
    let pod = |last: u8| {
        let facts = PodFacts {
            ips: [IpAddr::from([10, 0, 0, last])].into_iter().collect(),
            reported: true,
            ..PodFacts::default()
        };
        Some(Lookup::Seen(facts))
    };
    let node = |opted_out, tunnels: &[u8]| {
        Some(Lookup::Seen(LiveNode {
            opted_out,
            tunnels: tunnels
                .iter()
                .map(|last| IpAddr::from([10, 0, 0, *last]))
                .collect(),
        }))
    };
    let here = node(false, &[]);
    let gone = Answers {
        pod: Some(Lookup::Absent),
        node: Some(Lookup::Absent),
        ..Answers::default()
    };
    let no_pod = Answers {
        node: here.clone(),
        ..gone.clone()
    };
    let vm = |vm, vmi| Answers {
        vm: Some(vm),
        vmi: Some(vmi),
        node: here.clone(),
        ..Answers::default()
    };
    let owned = Lookup::Seen(VmiFacts { owned_by_vm: true });
    let cases = [
        (
            0,
            Wait::Grace,
            Answers::default(),
            None,
            "pod ns/p: not rechecked; node a: not rechecked",
        ),
        (
            0,
            Wait::Grace,
            no_pod.clone(),
            None,
            "pod ns/p: does not exist; node a: exists",
        ),
        (
            0,
            Wait::Grace,
            Answers {
                pod: pod(9),
                ..no_pod.clone()
            },
            None,
            "pod ns/p: exists; node a: exists",
        ),
        (
            0,
            Wait::Grace,
            Answers {
                pod: pod(0),
                ..no_pod.clone()
            },
            Some(Refusal::InUse),
            "pod ns/p: exists; node a: exists",
        ),
        (
            0,
            Wait::Grace,
            Answers {
                pod: Some(Lookup::Unsure),
                ..gone.clone()
            },
            Some(Refusal::Unknown),
            "pod ns/p: unknown; node a: does not exist",
        ),
        (
            0,
            Wait::Grace,
            Answers {
                node: node(true, &[]),
                ..gone.clone()
            },
            Some(Refusal::OptedOut),
            "pod ns/p: does not exist; node a: exists",
        ),
        (
            0,
            Wait::Grace,
            Answers {
                node: node(false, &[0]),
                ..gone.clone()
            },
            Some(Refusal::InUse),
            "pod ns/p: does not exist; node a: exists",
        ),
        (
            1,
            Wait::Now,
            gone.clone(),
            None,
            "pod ns/g: does not exist; node gone: does not exist",
        ),
        (
            1,
            Wait::Now,
            no_pod.clone(),
            Some(Refusal::NodePresent),
            "pod ns/g: does not exist; node gone: exists",
        ),
        (
            1,
            Wait::Grace,
            no_pod,
            None,
            "pod ns/g: does not exist; node gone: exists",
        ),
        (
            2,
            Wait::VmGrace,
            vm(Lookup::Absent, owned),
            None,
            "VM ns/v: does not exist; VM instance ns/v: exists; node a: exists",
        ),
        (
            2,
            Wait::VmGrace,
            vm(Lookup::Seen(()), Lookup::Absent),
            Some(Refusal::InUse),
            "VM ns/v: exists; VM instance ns/v: does not exist; node a: exists",
        ),
        (
            3,
            Wait::WithNode,
            gone.clone(),
            None,
            "node gone: does not exist",
        ),
        (
            3,
            Wait::WithNode,
            Answers {
                node: Some(Lookup::Unsure),
                ..gone
            },
            Some(Refusal::Unknown),
            "node gone: unknown",
        ),
    ];
    for (last, wait, answers, refused, evidence) in cases {
        let leak = leaked(&view.cache, last, wait);
        let fresh = block_on(LiveEvidence::gather(
            &view.cache,
            &answers,
            [leak.at].into_iter(),
        ));
        assert_eq!(
            (
                refusal(&view.cache, &fresh, &leak, TimeDelta::zero()),
                fresh.describe(leak.at).as_str()
            ),
            (refused, evidence),
            "10.0.0.{last}"
        );
    }
}

#[test]
fn changed_allocation_is_refused_as_stale() {
    let (_, _, view) = cluster(ALLOCATED);
    let leak = leaked(&view.cache, 0, Wait::Grace);
    let other = leaked(&view.cache, 1, Wait::Grace);
    let fresh = LiveEvidence::cached(&view.cache);
    let refuses = |leak: Leaked| refusal(&view.cache, &fresh, &leak, TimeDelta::zero());
    assert_eq!(refuses(leak.clone()), None);
    assert_eq!(
        refuses(Leaked {
            seq: leak.seq + 1,
            ..leak.clone()
        }),
        Some(Refusal::Stale)
    );
    assert_eq!(
        refuses(Leaked {
            entry: other.entry,
            ..leak.clone()
        }),
        Some(Refusal::Stale)
    );
    assert_eq!(
        refuses(Leaked {
            ip: other.ip,
            ..leak
        }),
        Some(Refusal::Stale)
    );
}

/// A server with one object of each kind. It answers requests for nodes only when two of them are
/// in progress at the same time.
#[tokio::test]
async fn objects_are_rechecked_concurrently() {
    let both = Arc::new(Barrier::new(2));
    let answer = move |uri: Uri| async move {
        if uri.path().contains("/nodes/") {
            both.wait().await;
        }
        let annotations = json!({ "projectcalico.org/IPv4IPIPTunnelAddr": "10.0.0.1",
            ipam_objects::opt_out::DO_NOT_RELEASE: "true" });
        let (metadata, more) = match uri.path() {
            "/api/v1/namespaces/ns/pods/p" => {
                (json!({ "name": "p" }), json!({ "podIP": "10.0.0.7" }))
            }
            "/api/v1/nodes/a" => (
                json!({ "name": "a", "annotations": annotations }),
                json!({}),
            ),
            "/apis/kubevirt.io/v1/namespaces/ns/virtualmachines/v" => {
                (json!({ "name": "v" }), json!({}))
            }
            "/apis/kubevirt.io/v1/namespaces/ns/virtualmachineinstances/v" => (
                json!({ "name": "v", "ownerReferences": [{ "kind": "VirtualMachine" }] }),
                json!({}),
            ),
            _ => {
                let name = uri.path().rsplit('/').next().unwrap_or_default();
                let status = json!({ "kind": "Status", "reason": "NotFound", "details": {
                    "name": name }, "code": 404 });
                return (StatusCode::NOT_FOUND, status.to_string()).into_response();
            }
        };
        json!({ "metadata": metadata, "status": more })
            .to_string()
            .into_response()
    };
    let server = Server::start(Router::new().fallback(answer)).await;
    let live = ClusterRecheck {
        connection: server.connection().await,
        at_once: 2,
    };
    let (_, _, view) = cluster("block 10.0.0.0/30 a .0=t:ipip@a .1=u:ipip@b");
    let tunnels = [0, 1].map(|last| leaked(&view.cache, last, Wait::WithNode).at);
    let fresh = LiveEvidence::gather(&view.cache, &live, tunnels.into_iter()).await;
    assert_eq!(
        tunnels.map(|at| fresh.describe(at)),
        ["node a: exists", "node b: does not exist"]
    );
    let nodes = futures::join!(live.node("a"), live.node("b"));
    let seen = LiveNode {
        opted_out: true,
        tunnels: vec![IpAddr::from([10, 0, 0, 1])],
    };
    assert_eq!(nodes, (Some(Lookup::Seen(seen)), Some(Lookup::Absent)));
    let ips = |facts: PodFacts<String>| facts.ips.to_vec();
    assert_eq!(
        live.pod("ns", "p").await.map(|pod| pod.map(ips)),
        Some(Lookup::Seen(vec![IpAddr::from([10, 0, 0, 7])]))
    );
    assert_eq!(live.vm("ns", "v").await, Some(Lookup::Seen(())));
    assert_eq!(
        live.vmi("ns", "v").await,
        Some(Lookup::Seen(VmiFacts { owned_by_vm: true }))
    );
    assert_eq!(live.vm("ns", "other").await, Some(Lookup::Absent));
}
