//! Runs the text cases on a real API server, in either API group. The commands write to the server;
//! the operator, with the clock of the script, watches, rechecks and writes there.
//!
//! Nothing waits for a fixed time. After each change, a *marker* object of every kind is changed,
//! too. Events of one kind arrive in order, so a view that shows all markers shows every earlier
//! change.

mod server;
mod settle;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::{Method, Request};
use ipam::audit::{AuditSnapshot, MissingKinds};
use ipam::ids::{BlockCidr, Owner};
use ipam::mem::StoredKind;
use ipam::model::{
    Affinity, AffinityKind, AffinityState, BlockKind, ClusterKind, ConfigKind, HandleKind,
    PoolKind, ReservationKind,
};
use ipam::store::{Freshness, Kind, Row, Table};
use ipam::{Block, Clock as _};
use ipam_accounting::Evidence as _;
use ipam_accounting::facts::{Finished, Lookup, NodeFacts, PodFacts, TunnelAddr, VmiFacts};
use ipam_client::{ClusterWatcher, KubeStore};
use ipam_inspect::client::like_calico;
use ipam_objects::facts::TUNNELS;
use ipam_objects::opt_out::DO_NOT_RELEASE;
use ipam_objects::update::ResourceKind;
use ipam_objects::{ApiGroup, Update};
use ipam_operator::execute::guard::NoopGuard;
use ipam_operator::execute::recheck::{ClusterRecheck, LiveNode, Recheck, WholeNode};
use ipam_operator::state::opt_outs::OptOutKind;
use ipam_operator::state::view::{Gate, View};
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::timeout;

use self::server::Server;
use super::{World, duration, lines, names};
use crate::control_plane::ControlPlane;

/// Namespace and name prefix of the markers; their addresses belong to no pod of a script.
const PLACE: &str = "zz";
const MARKER: &str = "zz-marker";
const BLOCK: &str = "203.0.113.0/30";
const ROW: &str = "203.0.113.4/30";
/// Maximum time until a view shows what was written.
const LAG: Duration = Duration::from_secs(60);

/// Returns whether a pod, given by namespace and name, is a marker.
pub(super) fn is_marker((namespace, name): &(String, String)) -> bool {
    (namespace.as_str(), name.as_str()) == (PLACE, MARKER)
}

type Writes = Vec<BoxFuture<'static, ()>>;

/// An object of the script as stored on the server, and the function that deletes it.
struct Mirrored {
    text: String,
    take: Box<dyn Fn() -> BoxFuture<'static, ()> + Send>,
}

impl Mirrored {
    fn new<K: StoredKind>(store: &KubeStore, key: K::Key, value: &K::Value) -> Self
    where
        KubeStore: Table<K>,
        K::Key: Clone + Send + Sync + 'static,
        K::Value: std::fmt::Debug,
    {
        let store = store.clone();
        Self {
            text: format!("{value:?}"),
            take: Box::new(move || take_row::<K>(store.clone(), key.clone()).boxed()),
        }
    }
}

/// State of a script that runs on a server.
struct OnServer {
    world: World,
    server: Server,
    store: KubeStore,
    follower: ClusterWatcher,
    /// Objects of the script that exist on the server, by kind and key.
    mirrored: BTreeMap<String, Mirrored>,
    meanwhile: Writes,
    tick: u32,
    pod_marker: bool,
}

/// Runs a script on a server, and removes everything but the definitions.
///
/// # Errors
/// The first command that does not hold, with its line number.
pub async fn run(plane: &ControlPlane, script: &str) -> Result<(), String> {
    let mut on = OnServer::new(plane).await;
    for (number, line) in lines(script) {
        on.line(line)
            .await
            .map_err(|e| format!("line {number}: {line}\n  {e}"))?;
    }
    if !on.meanwhile.is_empty() {
        return Err("never happened: no step follows the last `meanwhile`".into());
    }
    on.world.end()
}

async fn put_row<K: Kind>(store: KubeStore, key: K::Key, value: K::Value)
where
    KubeStore: Table<K>,
{
    let done = match Table::<K>::get(&store, &key).await.expect("read") {
        Some(row) => Table::<K>::update(&store, Row { value, ..row }).await,
        None => Table::<K>::create(&store, &key, value).await,
    };
    done.expect("written");
}

async fn take_row<K: Kind>(store: KubeStore, key: K::Key)
where
    KubeStore: Table<K>,
{
    if let Some(row) = Table::<K>::get(&store, &key).await.expect("read") {
        Table::<K>::delete(&store, &row).await.expect("deleted");
    }
}

/// A recheck that first runs the commands of `meanwhile`.
struct Meanwhile {
    live: ClusterRecheck,
    writes: Mutex<Writes>,
}

impl Meanwhile {
    async fn happens(&self) {
        // Rechecks run concurrently: none may answer before all writes are done.
        let mut writes = self.writes.lock().await;
        for write in std::mem::take(&mut *writes) {
            write.await;
        }
    }
}

impl Recheck for Meanwhile {
    async fn pod(&self, namespace: &str, name: &str) -> Option<Lookup<PodFacts<String>>> {
        self.happens().await;
        self.live.pod(namespace, name).await
    }
    async fn node(&self, name: &str) -> Option<Lookup<LiveNode>> {
        self.happens().await;
        self.live.node(name).await
    }
    async fn whole_node(&self, name: &str) -> Option<Lookup<WholeNode>> {
        self.happens().await;
        self.live.whole_node(name).await
    }
    async fn vm(&self, namespace: &str, name: &str) -> Option<Lookup<()>> {
        self.happens().await;
        self.live.vm(namespace, name).await
    }
    async fn vmi(&self, namespace: &str, name: &str) -> Option<Lookup<VmiFacts>> {
        self.happens().await;
        self.live.vmi(namespace, name).await
    }
    fn at_once(&self) -> usize {
        1
    }
}

impl OnServer {
    async fn new(plane: &ControlPlane) -> Self {
        let connection = plane.connection().await;
        let server = Server {
            client: connection.client(),
        };
        let store = KubeStore::new(connection, plane.group);
        plane.clear().await;
        for all in [
            "/api/v1/nodes",
            "/apis/kubevirt.io/v1/virtualmachines",
            "/apis/kubevirt.io/v1/virtualmachineinstances",
            "/api/v1/pods",
            "/api/v1/namespaces",
        ] {
            let list = server
                .ask(Method::GET, all, "application/json", None)
                .await
                .unwrap_or_default();
            for object in list["items"].as_array().into_iter().flatten() {
                let (name, plural) = (
                    object["metadata"]["name"].as_str().unwrap_or_default(),
                    all.rsplit('/').next().unwrap_or_default(),
                );
                match object["metadata"]["namespace"].as_str() {
                    Some(ns) => {
                        server
                            .delete(&format!(
                                "{}/namespaces/{ns}/{plural}/{name}",
                                all.trim_end_matches(&format!("/{plural}"))
                            ))
                            .await
                    }
                    // Namespaces are never fully deleted here, so only their annotation is removed.
                    None if plural == "namespaces" => {
                        server
                            .patch(
                                &format!("{all}/{name}"),
                                json!({ "metadata": { "annotations": { DO_NOT_RELEASE: null } } }),
                            )
                            .await;
                    }
                    None => server.delete(&format!("{all}/{name}")).await,
                }
            }
        }
        let mut world = World {
            outbox: Some(Vec::new()),
            ..World::default()
        };
        // The view starts empty, because everything is read from the server.
        world.operator.view = View::live();
        let follower = ClusterWatcher::new(&store, None, true);
        Self {
            world,
            server,
            store,
            follower,
            mirrored: BTreeMap::new(),
            meanwhile: Vec::new(),
            tick: 0,
            pod_marker: true,
        }
    }

    async fn line(&mut self, line: &str) -> Result<(), String> {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words.as_slice() {
            ["step"] => self.step().await,
            ["wait", d] => {
                let now = self.world.clock.now() + duration(d)?;
                self.world.clock.set(now);
                self.step().await;
            }
            ["audit"] => self.audit().await,
            // A watch may or may not report a change before the pass ends.
            ["tolerate", "outdated", subject] => {
                let tolerated = |text: &str| text.starts_with("outdated: ") && names(text, subject);
                self.world.failures.retain(|text| !tolerated(text));
            }
            ["without-marker"] => self.pod_marker = false,
            ["meanwhile", rest @ ..] => {
                self.world.given(rest)?;
                let writes = self.changes();
                self.meanwhile.extend(writes);
            }
            ["full-scan"] => self.world.operator.view.cache.mark_all(),
            ["expect", rest @ ..] => return self.world.expect(rest),
            _ => {
                self.world.given(&words)?;
                for write in self.changes() {
                    write.await;
                }
            }
        }
        Ok(())
    }

    /// Returns the writes that bring the server to the state of the script.
    fn changes(&mut self) -> Writes {
        let mut writes: Writes = Vec::new();
        let group = self.store.group();
        self.rows::<PoolKind>(&mut writes);
        self.rows::<ReservationKind>(&mut writes);
        self.rows::<BlockKind>(&mut writes);
        self.rows::<AffinityKind>(&mut writes);
        self.rows::<HandleKind>(&mut writes);
        self.rows::<ConfigKind>(&mut writes);
        self.rows::<ClusterKind>(&mut writes);
        for update in self.world.outbox.iter_mut().flat_map(std::mem::take) {
            let server = self.server.clone();
            writes.push(async move { server.say(update, group).await }.boxed());
        }
        writes
    }

    fn rows<K: StoredKind>(&mut self, writes: &mut Writes)
    where
        KubeStore: Table<K>,
        K::Key: std::fmt::Debug + Clone + Send + Sync + 'static,
        K::Value: Clone + std::fmt::Debug + Send + 'static,
    {
        let kind = format!("{} ", K::NAME);
        let mut left: std::collections::BTreeSet<String> = self
            .mirrored
            .keys()
            .filter(|k| k.starts_with(&kind))
            .cloned()
            .collect();
        for row in self.world.store.rows::<K>() {
            let name = format!("{kind}{:?}", row.key);
            let new = Mirrored::new::<K>(&self.store, row.key.clone(), &row.value);
            left.remove(&name);
            if self.mirrored.get(&name).is_none_or(|m| m.text != new.text) {
                self.mirrored.insert(name, new);
                writes.push(put_row::<K>(self.store.clone(), row.key, row.value).boxed());
            }
        }
        writes.extend(
            left.iter()
                .filter_map(|name| self.mirrored.remove(name))
                .map(|m| (m.take)()),
        );
    }

    /// Runs passes without moving the clock until one does nothing.
    async fn step(&mut self) {
        self.settle().await;
        let ipam = like_calico(self.store.clone(), self.world.wall());
        let recheck = Meanwhile {
            live: ClusterRecheck {
                connection: self.store.connection().clone(),
                at_once: 16,
            },
            writes: Mutex::new(std::mem::take(&mut self.meanwhile)),
        };
        for _ in 0..100 {
            let now = self.world.both();
            let world = &mut self.world;
            let done = world
                .operator
                .step(&ipam, &recheck, &mut self.follower, now)
                .await
                .expect("the watch continues");
            self.settle().await;
            if self.world.passed(done, now) {
                assert!(
                    recheck.writes.lock().await.is_empty(),
                    "writes were staged for a recheck, but nothing was rechecked"
                );
                self.pull().await;
                return;
            }
        }
        panic!("a hundred passes at one moment");
    }

    /// Copies the objects that the operator changed back into the script's store.
    async fn pull(&mut self) {
        self.pull_kind::<BlockKind>(|key| key.to_string() == BLOCK)
            .await;
        self.pull_kind::<AffinityKind>(|(_, cidr)| cidr.to_string() == ROW)
            .await;
        self.pull_kind::<HandleKind>(|_| false).await;
    }

    async fn pull_kind<K: StoredKind>(&mut self, marker: impl Fn(&K::Key) -> bool)
    where
        KubeStore: Table<K>,
        K::Key: std::fmt::Debug + Clone + Send + Sync + 'static,
        K::Value: Clone + std::fmt::Debug + Send + 'static,
        K::Select: Default,
    {
        let mut there = Table::<K>::list(&self.store, &K::Select::default(), Freshness::Latest)
            .await
            .expect("listed");
        there.rows.retain(|row| !marker(&row.key));
        for row in self.world.store.rows::<K>() {
            drop(self.world.take::<K>(&row.key));
            self.mirrored.remove(&format!("{} {:?}", K::NAME, row.key));
        }
        for row in there {
            self.mirrored.insert(
                format!("{} {:?}", K::NAME, row.key),
                Mirrored::new::<K>(&self.store, row.key.clone(), &row.value),
            );
            self.world.store.put::<K>(row, false);
        }
    }

    async fn audit(&mut self) {
        self.settle().await;
        let ipam = like_calico(self.store.clone(), self.world.wall());
        let mut snapshot = AuditSnapshot::read(&self.store, Vec::new(), MissingKinds::default())
            .await
            .expect("read");
        snapshot
            .findings
            .retain(|f| !f.object.name.ends_with(BLOCK) && !f.object.name.ends_with(ROW));
        let now = self.world.both();
        let World {
            operator, observed, ..
        } = &mut self.world;
        operator.observe_audit(&snapshot, now, &mut observed.context.observer);
        let repairs = operator
            .repair_findings(&ipam, &mut self.follower, &NoopGuard, now.steady)
            .await;
        self.world.record_repairs(&repairs);
        self.pull().await;
    }
}
