//! Tests the second read, and the dump of `collect`, with a server whose objects change between
//! its responses.

mod dumps;
mod nodes;
mod owners;

use futures::executor::block_on;
use ipam::audit::{AuditSnapshot, audit};
use ipam_client::fake;
use ipam_client::fake::{ReceivedRequest, Server, absent, page, refusal, row};
use ipam_lab::objects::block_spec;
use serde_json::{Value, json};

use super::*;
use crate::collect::CollectedCluster;
use crate::{ClusterRead, Kinds};

const NOW: &str = "2026-01-01T00:00:00Z";
/// The real problems of [`World::new`].
const PLANTED: [&str; 2] = ["leaked 10.0.0.1", "used-unallocated 10.0.0.200"];

fn now() -> Time {
    NOW.parse().expect("a time")
}

/// The objects of a cluster, by the plural name of their kind and their own name.
#[derive(Clone, Default)]
struct World(BTreeMap<(&'static str, String), Value>);

impl World {
    /// Returns a cluster with a running pod and the problems [`PLANTED`].
    fn new() -> Self {
        let pool = row("p", &json!({"cidr": "10.0.0.0/24", "blockSize": 30}));
        let world = Self::default().with("ippools", pool);
        (world.with("nodes", json!({"metadata": {"name": "n"}})))
            .affinity(0, "confirmed")
            .block(0, &["stable", "lost"])
            .handle("stable", 0)
            .handle("lost", 0)
            .pod("stable", "Running", "10.0.0.0")
            .pod("stray", "Running", "10.0.0.200")
    }

    fn with(mut self, plural: &'static str, object: Value) -> Self {
        let name = object["metadata"]["name"].as_str().expect("a name");
        self.0.insert((plural, name.into()), object.clone());
        self
    }

    fn without(mut self, plural: &'static str, name: &str) -> Self {
        self.0.remove(&(plural, name.into())).expect("exists");
        self
    }

    fn edit(mut self, plural: &'static str, name: &str, edit: impl FnOnce(&mut Value)) -> Self {
        edit(self.0.get_mut(&(plural, name.into())).expect("exists"));
        self
    }

    fn pod(self, name: &str, phase: &str, ip: &str) -> Self {
        let pod = json!({"metadata": {"name": name, "namespace": "ns"}, "spec": {"nodeName": "n"},
            "status": {"phase": phase, "podIP": ip}});
        self.with("pods", pod)
    }

    /// Sets the block that starts at 10.0.0.`at`, whose first addresses belong to these pods.
    fn block(self, at: u8, pods: &[&str]) -> Self {
        let entry = |pod| {
            let owner = json!({"namespace": "ns", "pod": pod, "node": "n"});
            json!({"handle_id": pod, "secondary": owner})
        };
        let spec = block_spec(&format!("10.0.0.{at}/30"), "n", pods.iter().map(entry));
        self.with("ipamblocks", row(&format!("10-0-0-{at}-30"), &spec))
    }

    fn affinity(self, at: u8, state: &str) -> Self {
        let spec = json!({"cidr": format!("10.0.0.{at}/30"), "node": "n", "state": state});
        self.with("blockaffinities", row(&format!("n-10-0-0-{at}-30"), &spec))
    }

    fn handle(self, id: &str, at: u8) -> Self {
        let spec = json!({"handleID": id, "block": {format!("10.0.0.{at}/30"): 1}});
        self.with("ipamhandles", row(id, &spec))
    }

    /// Sets the block at 10.0.0.4, whose first addresses have these owners and a handle each.
    fn owners(self, owners: &[Value]) -> Self {
        let handles = &["h0", "h1", "h2", "h3"][..owners.len()];
        let world = handles.iter().fold(self, |world, id| world.handle(id, 4));
        let world = world.affinity(4, "confirmed").block(4, handles);
        world.edit("ipamblocks", "10-0-0-4-30", |block| {
            for (n, owner) in owners.iter().enumerate() {
                block["spec"]["attributes"][n]["secondary"] = owner.clone();
            }
        })
    }

    /// Lets the running pod have got its address a moment ago.
    fn busy(self) -> Self {
        self.edit("ipamblocks", "10-0-0-0-30", |block| {
            block["spec"]["attributes"][0]["secondary"]["timestamp"] = NOW.into()
        })
    }
}

/// What a request asks for: the plural name of a kind, and a name unless it is a list.
fn target(request: &ReceivedRequest) -> (String, Option<String>) {
    assert!(
        !request.what.contains("resourceVersion"),
        "{}",
        request.what
    );
    let what = request.what.replace("%2D", "-");
    let mut parts = what.split('?').next().expect("a path").rsplit('/');
    let last = parts.next().expect("a path");
    let before = parts.next().expect("a path");
    if what.contains('?') {
        (last.into(), None)
    } else {
        (before.into(), Some(last.into()))
    }
}

/// A server that shows one world for each kind in its first list, and afterwards a world that
/// depends on the time.
struct Changing<'a> {
    first: &'a dyn Fn(&str) -> World,
    later: &'a dyn Fn(Duration) -> World,
    may_get: bool,
    is_patient: bool,
    /// Age of the first lists when the suspects are known.
    age: Duration,
}

/// What a user sees, and what it has cost.
#[derive(Debug)]
struct Outcome {
    problems: Vec<String>,
    changed: usize,
    /// Addresses that are allocated and in use.
    in_use: Vec<String>,
    /// Requests after the first lists, as `get pods` or `list pods`, each with its time.
    requests: Vec<(String, Duration)>,
}

fn findings(dump: &Dump, cache: &Inventory) -> Vec<Finding> {
    let rows = dump.rows();
    let bad = dump.bad.clone();
    let snapshot = block_on(AuditSnapshot::read_once(&rows, bad, dump.missing));
    audit(&snapshot.expect("read"), Some(cache), now())
}

fn problems(cache: &Inventory, findings: &[Finding]) -> Vec<String> {
    let leaks = suspected_leaks(cache).into_iter();
    let leaks = leaks.map(|leak| format!("leaked {}", leak.place.1));
    let findings = findings.iter();
    let findings = findings.map(|f| format!("{} {}", f.kind.name(), f.object.name));
    leaks.chain(findings).collect()
}

fn in_use(cache: &Inventory) -> Vec<String> {
    let mut found = Vec::new();
    for (_, block) in cache.blocks() {
        for slot in &block.slots {
            if let Verdict::InUse(_) = judge(&cache.allocation(block, slot), cache) {
                found.push(block.ip(slot).to_string());
            }
        }
    }
    found
}

impl<'a> Changing<'a> {
    fn new(first: &'a dyn Fn(&str) -> World, later: &'a dyn Fn(Duration) -> World) -> Self {
        Self {
            first,
            later,
            may_get: true,
            is_patient: false,
            age: Duration::ZERO,
        }
    }

    async fn serve<T>(
        &self,
        work: impl AsyncFnOnce(KubeStore) -> T,
    ) -> (T, Vec<(String, Duration)>) {
        let mut server = Server::new();
        let start = fake::now().await;
        let mut listed = BTreeSet::new();
        let mut requests = Vec::new();
        let answer = |request: &ReceivedRequest| {
            let (plural, name) = target(request);
            let time = request.at - start;
            let world = if name.is_none() && listed.insert(plural.clone()) {
                (self.first)(&plural)
            } else {
                let verb = if name.is_some() { "get" } else { "list" };
                requests.push((format!("{verb} {plural}"), time));
                (self.later)(time)
            };
            let mut objects = world.0.into_iter().filter(|(key, _)| key.0 == plural);
            match name {
                None => (200, page("9", "", &Vec::from_iter(objects.map(|(_, o)| o)))),
                Some(_) if !self.may_get => refusal(403),
                Some(name) => (objects.find(|(key, _)| key.1 == name))
                    .map_or_else(absent, |(_, object)| (200, object.to_string())),
            }
        };
        let work = work(server.store());
        let done = server.during(work, answer).await;
        (done, requests)
    }

    /// Reads the cluster as `check` does.
    async fn checked(&self) -> Outcome {
        let check = async |store: KubeStore| {
            let mut cache = Inventory::new();
            let sink = &mut |update: Update| update.apply(&mut cache);
            let read = ClusterRead::of(Kinds::ALL).run(&store, sink).await;
            let mut dump = read.expect("read");
            cache.set_time(Some(now()));
            cache.set_services(dump.services.clone());
            let suspects =
                Suspects::new(findings(&dump, &cache), &cache, &dump.store.rows(), now());
            let suspects = suspects.patient(self.is_patient);
            let objects = (&mut dump, &mut cache);
            let confirmed = suspects.confirm_with_leaks(&store, objects, self.age);
            let confirmed = confirmed.await.expect("read again");
            let problems = problems(&cache, &confirmed.findings);
            (problems, confirmed.changed, in_use(&cache))
        };
        let ((problems, changed, in_use), requests) = self.serve(check).await;
        Outcome {
            problems,
            changed,
            in_use,
            requests,
        }
    }

    /// Writes a dump as `collect` does, and returns its problems a day later.
    async fn collected(&self) -> Vec<String> {
        self.dumped().await.problems
    }

    /// Writes a dump as `collect` does, and returns what it shows a day later.
    async fn dumped(&self) -> Outcome {
        let read = async |store: KubeStore| CollectedCluster::read(&store, now(), &mut || {}).await;
        let (read, requests) = self.serve(read).await;
        let read = read.expect("read");
        let changed = read.changed();
        let mut items = Vec::new();
        let metadata = read.objects(None, &mut |object| items.push(object));
        let list = json!({"apiVersion": "v1", "kind": "List", "items": items,
            "metadata": metadata.expect("objects")});
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), list.to_string()).expect("written");
        let mut cache = Inventory::new();
        let sink = &mut |update: Update| update.apply(&mut cache);
        let dump = ipam_dump::load(&[file.path().into()], &[], sink, &mut |_| {}).expect("loads");
        assert!(dump.is_complete("Pod") && dump.is_complete("IPAMHandle"));
        cache.set_time(Some(now() + TimeDelta::days(1)));
        cache.set_services(dump.services.clone());
        Outcome {
            problems: problems(&cache, &findings(&dump, &cache)),
            changed,
            in_use: in_use(&cache),
            requests,
        }
    }
}

/// Returns the states of a cluster in which a node claims a block, a pod starts and is deleted by
/// force, and a Job's pod gets the same address and ends. The flag marks states without a call of the
/// plugin under way.
fn timeline() -> Vec<(World, bool)> {
    type Step = fn(World) -> World;
    let steps: [(Step, bool); 17] = [
        (|w| w.pod("p", "Pending", ""), true),
        (|w| w.affinity(4, "pending"), false),
        (|w| w.block(4, &[]), false),
        (|w| w.affinity(4, "confirmed"), true),
        (|w| w.handle("p", 4), false),
        (|w| w.block(4, &["p"]), true),
        (|w| w.pod("p", "Running", "10.0.0.4"), true),
        (|w| w.without("pods", "p"), false),
        (|w| w.block(4, &[]), false),
        (|w| w.without("ipamhandles", "p"), true),
        (|w| w.pod("q", "Pending", ""), true),
        (|w| w.handle("q", 4), false),
        (|w| w.block(4, &["q"]), true),
        (|w| w.pod("q", "Running", "10.0.0.4"), true),
        (|w| w.block(4, &[]), false),
        (|w| w.without("ipamhandles", "q"), false),
        (|w| w.pod("q", "Succeeded", "10.0.0.4"), true),
    ];
    let mut states = vec![(World::new(), true)];
    for (step, is_at_rest) in steps {
        states.push((step(states[states.len() - 1].0.clone()), is_at_rest));
    }
    states
}

#[tokio::test(start_paused = true)]
#[ignore = "needs optimisation"]
async fn lists_of_any_moments_show_only_the_real_problems() {
    let states = timeline();
    let mut changed = 0;
    let last = states.len() - 1;
    let pairs = (0..=last).flat_map(|blocks| (0..=last).map(move |pods| (blocks, pods)));
    for (blocks, pods) in pairs.filter(|(blocks, pods)| blocks.abs_diff(*pods) <= 7) {
        let others = (blocks + (blocks + pods) % 5).saturating_sub(2).min(last);
        let first = |plural: &str| match plural {
            "ipamblocks" => states[blocks].0.clone(),
            "pods" => states[pods].0.clone(),
            _ => states[others].0.clone(),
        };
        let mut rest = states[blocks.max(pods).max(others)..].iter();
        let (at_rest, _) = rest.find(|(_, is_at_rest)| *is_at_rest).expect("the last");
        let later = |_| at_rest.clone();
        let server = Changing::new(&first, &later);
        let case = format!("blocks at {blocks}, pods at {pods}, others at {others}");
        let outcome = server.checked().await;
        assert_eq!(outcome.problems, PLANTED, "{case}");
        assert_eq!(server.collected().await, PLANTED, "dump: {case}");
        changed += outcome.changed;
    }
    assert!(changed > 100, "the lists contradict each other: {changed}");
}

#[tokio::test(start_paused = true)]
async fn a_busy_cluster_gets_five_seconds_to_finish_a_change() {
    let states = timeline();
    for (at, (state, _)) in states.iter().enumerate().filter(|(_, state)| !state.1) {
        let (at_rest, _) = states[at..].iter().find(|s| s.1).expect("the last");
        let first = |_: &str| state.clone().busy();
        let later = |time| if time < SETTLED { state } else { at_rest }.clone().busy();
        let outcome = Changing::new(&first, &later).checked().await;
        assert_eq!(outcome.problems, PLANTED, "state {at}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_suspects_cost_requests_and_only_a_busy_cluster_is_waited_for() {
    let healthy = World::new().without("pods", "stray");
    let healthy = healthy.pod("lost", "Running", "10.0.0.1").busy();
    for (world, requests, end) in [
        (healthy, 0, Duration::ZERO),
        (World::new().without("pods", "stray"), 2, SOON),
        (World::new(), 4, SOON),
        (World::new().busy(), 8, SETTLED),
    ] {
        let first = |_: &str| world.clone();
        let later = |_| world.clone();
        let start = fake::now().await;
        let outcome = Changing::new(&first, &later).checked().await;
        let waited = fake::now().await - start;
        assert_eq!(waited.as_millis() / 100, end.as_millis() / 100);
        let last = outcome
            .requests
            .last()
            .map(|(_, time)| time.as_millis() / 100);
        let found = (outcome.requests.len(), last.unwrap_or(0), outcome.changed);
        assert_eq!(found, (requests, end.as_millis() / 100, 0), "{outcome:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn many_suspects_cost_one_list_of_each_kind_and_all_are_looked_at() {
    let mut before = World::new();
    let mut after = World::new();
    for at in (4..200).step_by(4) {
        let gone = format!("gone-{at}");
        let orphan = format!("orphan-{at}");
        before = before.affinity(at, "confirmed").block(at, &[&gone]);
        before = before.handle(&gone, at).handle(&orphan, at);
        after = after.affinity(at, "confirmed").block(at, &[]);
    }
    let first = |_: &str| before.clone();
    let later = |_| after.clone();
    let outcome = Changing::new(&first, &later).checked().await;
    assert_eq!(outcome.problems, PLANTED);
    assert_eq!(outcome.changed, 2 * 49);
    let mut requests: Vec<&str> = outcome.requests.iter().map(|r| r.0.as_str()).collect();
    requests.sort_unstable();
    assert_eq!(
        requests,
        [
            "get pods",
            "list ipamblocks",
            "list ipamhandles",
            "list pods"
        ]
    );
}

#[test]
fn the_reads_by_name_grow_with_the_cluster_without_a_cap() {
    let allocations = [0, 6_599, 6_600, 200_200, 1_000_000, 3_000_000];
    let reads = [32, 32, 33, 1_001, 5_000, 15_000];
    assert_eq!(allocations.map(max_reads_by_name), reads);
}

#[tokio::test(start_paused = true)]
async fn many_pods_in_few_blocks_are_listed_only_once() {
    let mut world = World::new().busy();
    for at in (4..=32).step_by(4) {
        let pods = [at, at + 1, at + 2, at + 3].map(|n| format!("gone-{n}"));
        let pods = pods.each_ref().map(String::as_str);
        world = pods.iter().fold(world, |world, pod| world.handle(pod, at));
        world = world.affinity(at, "confirmed").block(at, &pods);
    }
    let first = |_: &str| world.clone();
    let later = |_| world.clone();
    let requests = Changing::new(&first, &later).checked().await.requests;
    let lists = requests.iter().filter(|(what, _)| what == "list pods");
    assert_eq!(lists.count(), 1, "{requests:?}");
}

#[tokio::test(start_paused = true)]
async fn lists_that_are_five_seconds_old_need_only_one_more_read() {
    let first = |_: &str| World::new().busy();
    let later = |_| World::new().busy();
    let mut server = Changing::new(&first, &later);
    server.age = Duration::from_secs(5);
    let outcome = server.checked().await;
    assert_eq!(outcome.problems, PLANTED);
    assert_eq!(outcome.requests.len(), 4, "two pods and their blocks");
}

#[tokio::test(start_paused = true)]
async fn a_user_who_may_only_list_gets_the_same_result() {
    let states = timeline();
    let first = |_: &str| states[8].0.clone();
    let later = |_| states[10].0.clone();
    let mut server = Changing::new(&first, &later);
    server.may_get = false;
    let outcome = server.checked().await;
    assert_eq!(outcome.problems, PLANTED);
    assert_eq!(outcome.changed, 1);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_confirmed_by_a_server_that_fails() {
    let mut cache = Inventory::new();
    let facts = serde_json::from_value(World::new().0[&("pods", "stray".into())].clone());
    let pod = ipam_objects::facts::CoreObject::pod(&facts.expect("a pod"));
    Update::Pod(
        "ns".into(),
        "stray".into(),
        ipam_accounting::facts::Lookup::Seen(pod),
    )
    .apply(&mut cache);
    let finding = Finding {
        kind: ipam::audit::FindingKind::UsedUnallocated,
        object: ipam::audit::ObjectName::of_address([10, 0, 0, 200].into()),
        message: String::new(),
        subject: None,
        pods: vec![("ns".into(), "stray".into())],
    };
    let mut server = Server::new();
    let store = server.store();
    let look = Suspects::new(vec![finding], &cache, &[], now()).confirm(&store, Duration::ZERO);
    let failed = server.during(look, |_| refusal(500)).await;
    assert!(
        matches!(failed, Err(StoreError::Unavailable(_))),
        "{failed:?}"
    );
}

/// The kubelet may take long to report that the containers have ended.
#[tokio::test(start_paused = true)]
async fn a_pod_without_a_network_may_report_its_address_until_its_deletion_is_overdue() {
    for (deleted, problems) in [("2025-12-31T23:59:01Z", 1), ("2025-12-31T23:59:00Z", 2)] {
        let world = World::new().edit("pods", "stray", |pod| {
            pod["metadata"]["deletionTimestamp"] = deleted.into();
            pod["metadata"]["annotations"] = json!({"cni.projectcalico.org/podIP": ""});
            pod["status"]["containerStatuses"] = json!([{"state": {"running": {}}}]);
        });
        let first = |_: &str| world.clone();
        let later = |_| world.clone();
        let server = Changing::new(&first, &later);
        assert_eq!(server.checked().await.problems, PLANTED[..problems]);
        assert_eq!(server.collected().await, PLANTED[..problems]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_kubelet_gets_five_seconds_to_report_the_end_of_a_sandbox() {
    let ending = World::new().edit("pods", "stray", |pod| {
        pod["metadata"]["annotations"] = json!({"cni.projectcalico.org/podIP": ""});
    });
    let ended = World::new().pod("stray", "Succeeded", "10.0.0.200");
    let later = |time| if time < SETTLED { &ending } else { &ended }.clone();
    let outcome = Changing::new(&|_| World::new(), &later).checked().await;
    assert_eq!(outcome.problems, PLANTED[..1]);
}

/// The pod counts as finished a minute after its deletion, when the dump may be read.
#[tokio::test(start_paused = true)]
async fn a_release_that_is_under_way_does_not_become_a_leak_of_the_dump() {
    let states = timeline();
    let ending = states[7].0.clone().edit("pods", "p", |pod| {
        pod["metadata"]["deletionTimestamp"] = NOW.into();
        pod["metadata"]["annotations"] = json!({"cni.projectcalico.org/podIP": ""});
    });
    let first = |_: &str| ending.clone();
    let later = |_| states[10].0.clone();
    assert_eq!(Changing::new(&first, &later).collected().await, PLANTED);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_joins_during_the_read_causes_no_problem() {
    let annotations = json!({ ipam_objects::facts::TUNNELS[0]: "10.0.0.4" });
    let node = json!({"metadata": {"name": "new", "annotations": annotations}});
    let joined = World::new().with("nodes", node).affinity(4, "confirmed");
    let joined = joined.block(4, &["t"]).handle("t", 4);
    let joined = joined.edit("ipamblocks", "10-0-0-4-30", |block| {
        let owner = json!({"node": "new", "type": "ipipTunnelAddress"});
        block["spec"]["attributes"][0]["secondary"] = owner;
    });
    for late in ["nodes", "ipamblocks"] {
        let first = |plural: &str| {
            if plural == late {
                joined.clone()
            } else {
                World::new()
            }
        };
        let later = |_| joined.clone();
        let server = Changing::new(&first, &later);
        let outcome = server.checked().await;
        let is_in_use = outcome.in_use.contains(&"10.0.0.4".into());
        assert_eq!(is_in_use, late == "ipamblocks", "{outcome:?}");
        assert!(
            outcome.problems == PLANTED && outcome.changed > 0,
            "{outcome:?}"
        );
        assert_eq!(server.collected().await, PLANTED, "{late}");
    }
}

/// Such a pod leaks an address every few seconds, and never looks the same twice.
#[tokio::test(start_paused = true)]
async fn the_leaks_of_a_pod_whose_sandbox_keeps_failing_are_confirmed() {
    let container = |n: usize| n.to_string().repeat(64);
    let attempts = |count: usize| {
        let ids: Vec<String> = (0..count)
            .map(|n| format!("net.{}", container(n)))
            .collect();
        let world = ids
            .iter()
            .fold(World::new(), |world, id| world.handle(id, 4));
        let world = world.affinity(4, "confirmed").block(4, &vec!["p"; count]);
        let world = world.edit("ipamblocks", "10-0-0-4-30", |block| {
            for (n, id) in ids.iter().enumerate() {
                let spec = &mut block["spec"];
                spec["attributes"][n]["handle_id"] = id.as_str().into();
                spec["attributes"][n]["secondary"]["timestamp"] =
                    format!("2025-12-31T23:0{n}:00Z").into();
                spec["sequenceNumberForAllocation"][n.to_string()] = (n + 1).into();
            }
        });
        world.pod("p", "Pending", "").edit("pods", "p", |pod| {
            let current = container(count - 1);
            pod["metadata"]["annotations"] = json!({"cni.projectcalico.org/containerID": current});
        })
    };
    let first = |_: &str| attempts(2);
    let later = |_| attempts(3);
    let outcome = Changing::new(&first, &later).checked().await;
    assert_eq!(
        outcome.problems,
        [PLANTED[0], "leaked 10.0.0.4", PLANTED[1]]
    );
}

#[tokio::test(start_paused = true)]
async fn an_address_whose_owner_turns_up_is_in_use_and_not_free() {
    let later = |_| World::new().pod("lost", "Running", "10.0.0.1");
    let outcome = Changing::new(&|_| World::new(), &later).checked().await;
    assert_eq!(outcome.problems, PLANTED[1..]);
    assert_eq!(outcome.in_use, ["10.0.0.0", "10.0.0.1"]);
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_has_started_and_finished_since_the_first_read_confirms_no_leak() {
    let later = |_| World::new().pod("lost", "Succeeded", "10.0.0.1");
    let outcome = Changing::new(&|_| World::new(), &later).checked().await;
    assert_eq!(outcome.problems, PLANTED[1..]);
}

#[tokio::test(start_paused = true)]
async fn a_conflict_is_confirmed_although_its_address_goes_from_pod_to_pod() {
    let free = World::new().pod("old", "Running", "10.0.0.4");
    let free = free.affinity(4, "confirmed").block(4, &[]);
    let given = |to: &str, ip: &str| {
        let world = free.clone().block(4, &[to]).handle(to, 4);
        world.pod(to, "Pending", ip)
    };
    for (before, kind) in [
        (free.clone(), "used-unallocated"),
        (given("p", ""), "used-by-other"),
        (given("p", "10.0.0.4"), "used-twice"),
    ] {
        let first = |_: &str| before.clone();
        let later = |_| given("q", "");
        let server = Changing::new(&first, &later);
        let want = format!("{kind} 10.0.0.4");
        assert!(server.checked().await.problems.contains(&want), "{want}");
        assert!(server.collected().await.contains(&want), "dump: {want}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_block_that_cannot_be_decoded_hides_no_conflict_and_confirms_no_leak() {
    let spoil = |block: &mut Value| block["spec"]["allocations"] = "none".into();
    let world = World::new().affinity(4, "confirmed").block(4, &[]);
    let world = world.edit("ipamblocks", "10-0-0-4-30", spoil);
    let world = world.pod("p", "Running", "10.0.0.4");
    let world = world.pod("q", "Running", "10.0.0.4");
    let first = |_: &str| world.clone();
    let later = |_| world.clone().edit("ipamblocks", "10-0-0-0-30", spoil);
    let found = Changing::new(&first, &later).checked().await.problems;
    assert!(found.contains(&"used-twice 10.0.0.4".into()), "{found:?}");
    assert!(!found.contains(&PLANTED[0].into()), "{found:?}");
}

#[tokio::test(start_paused = true)]
async fn a_patient_look_waits_for_a_forced_deletion_on_a_quiet_cluster() {
    let states = timeline();
    let first = |_: &str| states[8].0.clone();
    let later = |time| states[if time < SETTLED { 8 } else { 10 }].0.clone();
    let mut server = Changing::new(&first, &later);
    server.is_patient = true;
    assert_eq!(server.checked().await.problems, PLANTED);
}

/// The watches have lost the end of the pod `stray`, and the allocation for the pod `new`.
#[tokio::test(start_paused = true)]
async fn watches_are_told_of_objects_that_were_read_by_name_or_with_a_list() {
    let first = |_: &str| World::new().pod("new", "Running", "10.0.0.2");
    let later = |_| {
        let world = first("").without("pods", "stray");
        let world = world.block(0, &["stable", "lost", "new"]);
        world.edit("ipamblocks", "10-0-0-0-30", |block| {
            block["metadata"]["resourceVersion"] = "6".into()
        })
    };
    // Without the permission to get objects, they are listed.
    for may_get in [true, false] {
        let mut changing = Changing::new(&first, &later);
        changing.may_get = may_get;
        let audit = async |store: KubeStore| {
            let mut cache = Inventory::new();
            let sink = &mut |update: Update| update.apply(&mut cache);
            let read = ClusterRead::of(Kinds::ALL).run(&store, sink).await;
            let dump = read.expect("read");
            let mut watches = [ResourceKind::Pod, ResourceKind::Block].map(|kind| {
                let (kind, path) = place(kind, store.group());
                direct_reads::subscribe(store.connection(), kind, &path)
            });
            let found = findings(&dump, &cache);
            let suspects = Suspects::new(found, &cache, &dump.store.rows(), now());
            let confirmed = suspects.confirm(&store, Duration::ZERO).await;
            confirmed.expect("read again");
            let mut told = BTreeSet::new();
            for watch in &mut watches {
                while let Ok(read) = watch.try_recv() {
                    told.insert(format!("{} {:?}", read.name.1, read.found));
                }
            }
            told
        };
        let (told, _) = changing.serve(audit).await;
        for read in ["stray Absent", "10-0-0-0-30 Revision(\"6\")"] {
            assert!(told.contains(read), "{may_get}: {told:?}");
        }
    }
}
