//! The requests of narrow reads, round by round.

mod excerpts;

use std::time::Duration;

use ipam::Owner;
use ipam_accounting::Time;
use ipam_client::fake::{Server, absent, page, refusal, row};
use ipam_lab::objects::{self, block_spec, merge};
use ipam_objects::group::ApiGroup;
use ipam_objects::group::ApiGroup::{V1, V3};
use ipam_objects::names::{affinity_labels, cidr_name};
use ipnet::IpNet;
use percent_encoding::percent_decode_str;
use serde_json::json;
use tokio::time::timeout;

use super::*;

/// What a server has of an API group.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Has {
    Nothing,
    /// All kinds, and whether the datastore is ready.
    Objects(bool),
    /// What Calico's API server shows of v1, which is no blocks.
    View(bool),
    Down,
}

struct Cluster {
    groups: [Has; 2],
    may_get: bool,
    /// Objects, each with the plural name of its kind.
    objects: Vec<(&'static str, Value)>,
}

const CONTAINER: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

fn of_pod(name: &str, node: &str) -> Value {
    json!({"handle_id": name, "secondary": {"namespace": "ns", "pod": name, "node": node}})
}

impl Cluster {
    /// Creates a dual-stack cluster with the nodes `a` and `b`, and so many further ones.
    fn new(further: u8) -> Self {
        let mut cluster = Self {
            groups: [Has::Objects(true), Has::Nothing],
            may_get: true,
            objects: Vec::new(),
        };
        for (name, cidr, size) in [("v4", "10.0.0.0/16", 29), ("v6", "fd00::/64", 125)] {
            cluster.add("ippools", name, json!({"cidr": cidr, "blockSize": size}));
        }
        let tunnel = json!({"secondary": {"node": "a", "type": "ipipTunnelAddress"}});
        let vm = json!({"handle_id": "k8s-pod-network.vmi.ns.vm", "secondary": {"node": "a",
            "namespace": "ns", "pod": "launcher", "vmi-name": "vm", "vm-name": "vm"}});
        let service = json!({"secondary": {"namespace": "ns", "service": "lb"}});
        let web = of_pod("web", "a");
        let guest = of_pod("guest", "b");
        cluster.block("10.0.0.0/29", "a", &[web.clone(), tunnel, vm, guest]);
        cluster.block("fd00::/125", "a", &[web]);
        cluster.block("10.0.0.16/28", "b", &[of_pod("odd", "b"), service]);
        cluster.block("10.9.0.0/26", "b", &[of_pod("old", "b")]);
        let blocks = json!({"10.0.0.0/29": 1, "fd00::/125": 1});
        cluster.add(
            "ipamhandles",
            "web",
            json!({"handleID": "web", "block": blocks}),
        );
        cluster.pod("web", "a", &["10.0.0.0", "fd00::"]);
        cluster.pod("guest", "b", &["10.0.0.3"]);
        cluster.pod("odd", "b", &["10.0.0.16"]);
        cluster.pod("old", "b", &["10.9.0.0"]);
        cluster.add("virtualmachines", "vm", json!({}));
        cluster.add("services", "lb", json!({"type": "LoadBalancer"}));
        cluster.add("nodes", "a", json!({}));
        cluster.add("nodes", "b", json!({}));
        for n in 0..further {
            let node = format!("n{n}");
            let pod = format!("p{n}");
            let ip = format!("10.0.{}.0", n + 1);
            cluster.add("nodes", &node, json!({}));
            cluster.block(&format!("{ip}/29"), &node, &[of_pod(&pod, &node)]);
            cluster.pod(&pod, &node, &[&ip]);
        }
        cluster
    }

    fn add(&mut self, plural: &'static str, name: &str, spec: Value) -> &mut Value {
        let mut object = row(name, &spec);
        if ["pods", "services", "virtualmachines"].contains(&plural) {
            object["metadata"]["namespace"] = "ns".into();
        }
        self.objects.push((plural, object));
        &mut self.objects.last_mut().expect("added").1
    }

    fn pod(&mut self, name: &str, node: &str, ips: &[&str]) -> &mut Value {
        let pod = self.add("pods", name, json!({}));
        merge(pod, objects::pod("ns", name, node, ips));
        pod
    }

    fn block(&mut self, cidr: &str, node: &str, entries: &[Value]) {
        let net: IpNet = cidr.parse().expect("a CIDR");
        let spec = block_spec(cidr, node, entries.to_vec());
        self.add("ipamblocks", &cidr_name(net), spec);
        let spec = json!({"cidr": cidr, "node": node, "state": "confirmed"});
        let name = format!("{node}-{}", cidr_name(net));
        let labels = affinity_labels(&Owner::Host(node.into()), net);
        self.add("blockaffinities", &name, spec)["metadata"]["labels"] = json!(labels);
    }

    fn answer(&self, path: &str, query: &str) -> (u16, String) {
        let groups = [V1, V3].into_iter().zip(self.groups);
        if path == "/apis" {
            let listed = groups.filter(|(_, has)| *has != Has::Nothing);
            let names = listed.map(|(g, _)| json!({"name": g.api_version().split('/').next()}));
            return (200, json!({"groups": Value::from_iter(names)}).to_string());
        }
        let mut parts: Vec<&str> = path.split('/').collect();
        let mut objects = self.objects.clone();
        for (group, has) in groups {
            if !path.starts_with(&format!("/apis/{group}")) {
                continue;
            }
            let is_ready = match has {
                Has::Down => return refusal(503),
                Has::View(_) if path.contains("/ipam") => return refusal(404),
                Has::Nothing => return refusal(404),
                Has::Objects(is_ready) | Has::View(is_ready) => is_ready,
            };
            if parts.len() == 4 {
                let name = if has == Has::View(is_ready) {
                    "ippools"
                } else {
                    "ipamblocks"
                };
                return (200, json!({"resources": [{"name": name}]}).to_string());
            }
            let information = row("default", &json!({ "datastoreReady": is_ready }));
            objects.push(("clusterinformations", information));
        }
        let name = query.is_empty().then(|| parts.pop()).flatten();
        objects.retain(|(plural, _)| parts.last() == Some(plural));
        let mut objects = objects.into_iter().map(|(_, object)| object);
        match name {
            Some(_) if !self.may_get => refusal(403),
            Some(name) => objects
                .find(|object| object["metadata"]["name"] == name)
                .map_or_else(absent, |object| (200, object.to_string())),
            None => {
                let selected = objects.filter(|object| selects(query, object));
                (200, page("1", "", &Vec::from_iter(selected)))
            }
        }
    }

    /// Returns the requests of each round, the API group, and the cache.
    async fn read(&self, subject: &Subject) -> (Vec<Vec<String>>, ApiGroup, Inventory) {
        let mut server = Server::new();
        let mut rounds = Vec::new();
        let connection = server.connection.clone();
        let serve = async {
            loop {
                // Time passes only when the client can send nothing more without a response.
                let mut round = vec![server.request().await];
                while let Ok(next) = timeout(Duration::from_millis(1), server.request()).await {
                    round.push(next);
                }
                let mut texts = Vec::new();
                for request in round {
                    let what = percent_decode_str(&request.what["GET ".len()..]);
                    let what = what.decode_utf8_lossy().into_owned();
                    let (path, query) = what.split_once('?').unwrap_or((&what, ""));
                    let (code, body) = self.answer(path, query);
                    request.answer(code, &[], &body).await;
                    texts.push(short(&what));
                }
                texts.sort();
                rounds.push(texts);
            }
        };
        let done = tokio::select! {
            biased;
            done = read(&connection, None, subject, Time::UNIX_EPOCH) => done.expect("a group"),
            () = serve => unreachable!("never ends"),
        };
        (rounds, done.store.group(), done.found.expect("read").1)
    }

    /// Asserts the requests after the first round, and returns the cache.
    async fn asks(&self, subject: Subject, want: &[&str]) -> Inventory {
        let (rounds, _, cache) = self.read(&subject).await;
        let rounds: Vec<String> = rounds.iter().map(|round| round.join(" ")).collect();
        assert_eq!(rounds[0], FIRST_ROUND);
        assert_eq!(rounds[1..], *want, "{subject:?}");
        cache
    }
}

fn selects(query: &str, object: &Value) -> bool {
    let holds = |condition: &str, is_label: bool| {
        let (key, value) = condition.split_once('=').expect("an equation");
        match key.split_once('.') {
            Some((part, field)) if !is_label => object[part][field] == value,
            _ => object["metadata"]["labels"][key] == value,
        }
    };
    query.split('&').all(|part| match part.split_once('=') {
        Some(("fieldSelector", all)) => all.split(',').all(|c| holds(c, false)),
        Some(("labelSelector", all)) => all.split(',').all(|c| holds(c, true)),
        // Any other parameter, such as `resourceVersion`, may make a read inconsistent.
        other => other.is_some_and(|(key, _)| key == "limit") || panic!("{query}"),
    })
}

fn short(request: &str) -> String {
    let request = request.split("projectcalico.org/affinity-type").next();
    let request = request.unwrap_or_default().split("=projectcalico").next();
    [
        ("/apis/crd.projectcalico.org/v1/", ""),
        ("/apis/projectcalico.org/", ""),
        ("/apis/kubevirt.io/v1/", ""),
        ("/api/v1/", ""),
        ("namespaces/ns/", ""),
        ("?limit=500&", "?"),
        ("?limit=500", ""),
        ("fieldSelector=", ""),
    ]
    .iter()
    .fold(
        request.unwrap_or_default().into(),
        |text: String, (a, b)| text.replace(a, b),
    )
}

const FIRST_ROUND: &str =
    "/apis clusterinformations/default ippools v3/clusterinformations/default v3/ippools";

fn ip(text: &str) -> IpAddr {
    text.parse().expect("an address")
}

fn is_used(cache: &Inventory, address: &str) -> bool {
    let mut found = cache.allocations_at(ip(address));
    found
        .next()
        .is_some_and(|(_, block, slot)| is_in_use(cache, block, slot))
}

#[tokio::test(start_paused = true)]
async fn requests_for_an_address_do_not_depend_on_the_size_of_the_cluster() {
    let v4 = "ipamblocks/10-0-0-0-29";
    let v6 = "ipamblocks/fd00---125";
    let vm = "virtualmachineinstances/vm virtualmachines/vm";
    let of_web = "ipamhandles/web nodes/a pods/web pods?spec.nodeName=a";
    let of_vm = format!("ipamhandles/k8s-pod-network.vmi.ns.vm nodes/a pods?spec.nodeName=a {vm}");
    let of_guest = "ipamhandles/guest nodes/b pods/guest pods?spec.nodeName=b";
    let outside = "ipamblocks/10-9-0-0-26";
    let of_old = of_guest.replace("guest", "old");
    let cases: [(&str, &[&str], &[&str]); 6] = [
        ("10.0.0.0", &[v4, "nodes/a pods/web"], &[v4, of_web, v6]),
        ("fd00::", &[v6, "nodes/a pods/web"], &[v6, of_web, v4]),
        (
            "10.0.0.1",
            &[v4, "nodes/a"],
            &[v4, "nodes/a pods?spec.nodeName=a"],
        ),
        ("10.0.0.2", &[v4, &format!("nodes/a {vm}")], &[v4, &of_vm]),
        ("10.0.0.3", &[v4, "nodes/b pods/guest"], &[v4, of_guest]),
        (
            "10.9.0.0",
            &[outside, "nodes/b pods/old"],
            &[outside, &of_old],
        ),
    ];
    for cluster in [Cluster::new(0), Cluster::new(200)] {
        for (address, of_verdict, of_explanation) in cases {
            let cache = cluster
                .asks(Subject::Verdict(ip(address)), of_verdict)
                .await;
            assert!(is_used(&cache, address), "{address}");
            let subject = Subject::Address(ip(address));
            assert!(is_used(
                &cluster.asks(subject, of_explanation).await,
                address
            ));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn requests_for_other_subjects_do_not_depend_on_the_size_of_the_cluster() {
    let blocks = "ipamblocks/10-0-0-0-29 ipamblocks/fd00---125";
    let labels = "blockaffinities?labelSelector";
    let pods = "pods?spec.nodeName=a";
    let of_pod = format!("{labels} {blocks} nodes/a {pods}");
    let users = "nodes/b pods/guest virtualmachineinstances/vm virtualmachines/vm";
    for mut cluster in [Cluster::new(0), Cluster::new(200)] {
        // A finished pod on the same node leads to no further request.
        cluster.pod("done", "a", &["10.0.255.0"])["status"]["phase"] = "Succeeded".into();
        let subject = Subject::Pod(Some("ns".into()), "web".into());
        cluster
            .asks(subject, &["pods/web", &of_pod, "ipamhandles/web"])
            .await;
        let want = ["pods?metadata.name=web", &of_pod, "ipamhandles/web"];
        cluster.asks(Subject::Pod(None, "web".into()), &want).await;
        let want = [
            "ipamhandles/web",
            blocks,
            &format!("nodes/a pods/web {pods}"),
        ];
        cluster
            .asks(Subject::Handle(HandleId::new("web")), &want)
            .await;
        let want = [&format!("{labels} nodes/a {pods}"), blocks, users];
        let cache = cluster.asks(Subject::Node("a".into()), &want).await;
        assert!(
            ["10.0.0.0", "10.0.0.1", "10.0.0.2", "10.0.0.3"]
                .iter()
                .all(|ip| is_used(&cache, ip))
        );
        let want = [
            "ipamhandles/a nodes/a",
            &format!("{labels} {pods}"),
            blocks,
            users,
        ];
        cluster.asks(Subject::Name("a".into()), &want).await;
    }
}

#[tokio::test(start_paused = true)]
async fn discovery_costs_no_round_trip() {
    let ready = Has::Objects(true);
    let locked = Has::Objects(false);
    for (groups, want) in [
        ([ready, Has::Nothing], V1),
        ([locked, Has::Nothing], V1),
        ([Has::Nothing, ready], V3),
        ([ready, Has::View(true)], V1),
        ([ready, Has::Down], V1),
        ([ready, ready], V1),
        ([locked, ready], V3),
        ([locked, locked], V3),
    ] {
        let cluster = Cluster {
            groups,
            ..Cluster::new(0)
        };
        let (rounds, group, cache) = cluster.read(&Subject::Address(ip("10.0.0.0"))).await;
        assert_eq!(
            (group, rounds.len(), rounds.concat().len()),
            (want, 4, 11),
            "{groups:?}"
        );
        assert!(is_used(&cache, "10.0.0.0") && is_used(&cache, "fd00::"));
    }
    // The first round cannot tell these from a migration.
    for v3 in [Has::View(false), Has::Down] {
        let cluster = Cluster {
            groups: [locked, v3],
            ..Cluster::new(0)
        };
        let (_, group, cache) = cluster.read(&Subject::Verdict(ip("10.0.0.0"))).await;
        assert!(group == V1 && is_used(&cache, "10.0.0.0"), "{v3:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_block_of_another_size_than_its_pool_takes_one_more_round() {
    let cluster = Cluster::new(0);
    for (address, last) in [
        ("10.0.0.16", "nodes/b pods/odd"),
        ("10.0.0.17", "services/lb"),
    ] {
        let (rounds, _, cache) = cluster.read(&Subject::Verdict(ip(address))).await;
        assert_eq!(Vec::from_iter(rounds.iter().map(Vec::len))[..3], [5, 1, 12]);
        assert_eq!((rounds.len(), rounds[3].join(" ")), (4, last.into()));
        assert!(is_used(&cache, address));
    }
}

#[tokio::test(start_paused = true)]
async fn what_was_not_read_is_uncertain() {
    let mut cluster = Cluster::new(0);
    let other = json!({"handle_id": "k8s-pod-network.vmi.ns.other",
        "secondary": {"namespace": "ns", "pod": "l", "vmi-name": "other", "vm-name": "other"}});
    let stopped = other
        .to_string()
        .replace("other", "vm")
        .parse()
        .expect("JSON");
    cluster.block(
        "10.0.0.8/29",
        "a",
        &[stopped, other, of_pod("gone", "departed")],
    );
    let (_, _, cache) = cluster.read(&Subject::Address(ip("10.0.0.8"))).await;
    let [vm, other] = ["vm", "other"].map(|name| cache.vm_id("ns", name).expect("named"));
    assert!(cache.vmi(vm).is_absent());
    assert_eq!(
        (cache.vm(other), cache.vmi(other)),
        (Lookup::Unsure, Lookup::Unsure)
    );
    let (_, _, cache) = cluster.read(&Subject::Address(ip("10.0.0.9"))).await;
    let other = cache.vm_id("ns", "other").expect("named");
    assert!(cache.vm(other).is_absent());

    // Although the server has said that these do not exist, a pod elsewhere may report the address.
    let (_, _, cache) = cluster.read(&Subject::Address(ip("10.0.0.10"))).await;
    let (_, block, slot) = cache
        .allocations_at(ip("10.0.0.10"))
        .next()
        .expect("allocated");
    let verdict = judge(&cache.allocation(block, slot), &cache);
    assert!(matches!(verdict, Verdict::Unknown(_)) && !is_used(&cache, "10.0.0.10"));
}

#[tokio::test(start_paused = true)]
async fn a_starting_pod_uses_only_the_address_of_its_current_sandbox() {
    let earlier = CONTAINER.replace('0', "f");
    for (recorded, node, is_certain) in [
        (None, "a", true),
        (Some(CONTAINER), "a", true),
        (Some(earlier.as_str()), "a", false),
        (None, "departed", false),
    ] {
        let mut cluster = Cluster::new(0);
        let mut entry = of_pod("new", node);
        entry["handle_id"] = format!("k8s-pod-network.{CONTAINER}").into();
        cluster.block("10.0.0.8/29", "a", &[entry]);
        let pod = cluster.pod("new", "a", &[]);
        if let Some(id) = recorded {
            pod["metadata"]["annotations"] = json!({ "cni.projectcalico.org/containerID": id });
        }
        let (_, _, cache) = cluster.read(&Subject::Verdict(ip("10.0.0.8"))).await;
        assert_eq!(
            is_used(&cache, "10.0.0.8"),
            is_certain,
            "{recorded:?} {node}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn other_pods_of_the_node_that_report_an_address_are_found() {
    let mut cluster = Cluster::new(0);
    cluster.block("10.0.0.8/29", "a", &[of_pod("gone", "a")]);
    cluster.pod("twin", "a", &["10.0.0.0"]);
    cluster.pod("squatter", "a", &["10.0.0.8"]);
    let (_, _, cache) = cluster.read(&Subject::Address(ip("10.0.0.0"))).await;
    assert_eq!(cache.reporters(ip("10.0.0.0")).count(), 2);
    let want = [
        "ipamblocks/10-0-0-8-29",
        "nodes/a pods/gone",
        "pods?spec.nodeName=a",
    ];
    let cache = cluster.asks(Subject::Verdict(ip("10.0.0.8")), &want).await;
    assert!(is_used(&cache, "10.0.0.8"));
}

#[tokio::test(start_paused = true)]
async fn an_address_that_names_no_node_is_looked_for_on_the_node_of_its_block() {
    let mut cluster = Cluster::new(0);
    cluster.block("10.0.0.8/29", "a", &[json!({"handle_id": "nameless"})]);
    cluster.pod("user", "a", &["10.0.0.8"]);
    let want = ["ipamblocks/10-0-0-8-29", "pods?spec.nodeName=a"];
    let cache = cluster.asks(Subject::Verdict(ip("10.0.0.8")), &want).await;
    assert!(is_used(&cache, "10.0.0.8"));
}

#[tokio::test(start_paused = true)]
async fn affinities_without_labels_and_borrowed_addresses_are_found() {
    let mut cluster = Cluster::new(0);
    cluster.block("10.0.0.8/29", "b", &[]);
    cluster.add("nodes", "idle", json!({}));
    cluster.block("10.0.1.0/29", "idle", &[]);
    for (_, object) in &mut cluster.objects {
        object["metadata"]["labels"] = json!({});
    }
    let (_, _, cache) = cluster.read(&Subject::Node("b".into())).await;
    let blocks = Vec::from_iter(cache.blocks().map(|(_, block)| block.cidr.to_string()));
    assert_eq!(
        blocks,
        ["10.0.0.0/29", "10.0.0.8/29", "10.0.0.16/28", "10.9.0.0/26"]
    );
    assert!(is_used(&cache, "10.0.0.3"));
    let (_, _, cache) = cluster.read(&Subject::Node("idle".into())).await;
    assert_eq!(cache.blocks_with(ip("10.0.1.0")).count(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_user_who_may_not_get_objects_lists_them_by_name() {
    let cluster = Cluster {
        may_get: false,
        ..Cluster::new(200)
    };
    let (rounds, _, cache) = cluster.read(&Subject::Verdict(ip("10.0.0.0"))).await;
    assert!(is_used(&cache, "10.0.0.0"));
    assert_eq!(
        rounds.last().expect("a round"),
        &["nodes?metadata.name=a", "pods?metadata.name=web"]
    );
    assert_eq!((cache.blocks().count(), cache.live_pods().count()), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn a_text_that_is_no_name_is_not_put_into_a_request() {
    let cluster = Cluster::new(0);
    for text in ["", "..", "a/log", "a,b=c", "a?watch=1", "a b"] {
        cluster.asks(Subject::Name(text.into()), &[]).await;
    }
    cluster
        .asks(Subject::Pod(Some("a/b".into()), "web".into()), &[])
        .await;
}
