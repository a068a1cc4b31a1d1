//! Loads objects from a cluster or from files into the cache.

mod confirm;
mod group;
mod narrow;
mod not_judged;
mod scope;

use std::collections::BTreeSet;
use std::fs::File;
use std::future::Future;
use std::sync::{Mutex, OnceLock, PoisonError};

use ipam::audit::{AnyFinding, AnyFindingKind, IpamScope};
use ipam::model::{ClusterKind, Config, ConfigKind, PoolKind};
use ipam::{Row, RowEvent, Table};
use ipam_accounting::facts::OwnerClass;
use ipam_accounting::inventory::{AllocRef, Slot};
use ipam_accounting::schedule::{GracePeriods, LeakState, Wait};
use ipam_accounting::{Inventory, Time};
use ipam_client::discovery::{discover, with_served_schemas};
use ipam_client::{Access, ConnectError, Connection, Endpoint, KubeStore};
use ipam_dump::{CompleteKind, Dump, DumpRows, load_facts};
use ipam_inspect::opt_outs::{ActiveOptOuts, OptOutAnnotations, OptOutReview, OptOuts};
use ipam_inspect::release_rules::Obstacle;
use ipam_inspect::{ClusterRead, EVERY_SERVICE, Kinds};
use ipam_objects::capabilities::Capabilities;
use ipam_objects::wire::ClusterDetails;
use ipam_objects::{ApiGroup, Update};
use tokio::runtime::Runtime;

pub(crate) use self::confirm::{basic_findings, note_changed};
pub(crate) use self::group::{LEFT_BEHIND, is_our_lock};
pub use self::narrow::FullArgs;
pub(crate) use self::narrow::{LEAK_COUNTS, Need, OF_ASSIGNMENTS, Question, unjudged};
pub(crate) use self::not_judged::NotJudged;
pub(crate) use self::scope::without_calico;
use crate::Error;
use crate::args::{ClusterArgs, InputArgs, NamespaceArgs};
use crate::output::note;
use crate::progress::Progress;
use crate::releasable::UnitStates;

/// A connection to a cluster, with the runtime that drives it.
#[derive(Debug)]
pub struct ClusterClient {
    runtime: Runtime,
    /// Access to the objects of the cluster.
    pub store: KubeStore,
    /// Notes that were printed: some commands read the cluster several times.
    noted: Mutex<BTreeSet<String>>,
}

impl ClusterClient {
    /// Connects to a cluster.
    ///
    /// # Errors
    /// There is no usable kubeconfig, or the API server does not respond.
    pub fn connect(args: &ClusterArgs) -> Result<Self, Error> {
        Self::connect_with(args, async |connection| match args.api_group {
            Some(group) => Ok(group),
            None => discover(connection).await,
        })
    }

    /// Connects to a cluster, and lets `group` find its API group.
    fn connect_with(
        args: &ClusterArgs,
        group: impl AsyncFnOnce(&Connection) -> Result<ApiGroup, ConnectError>,
    ) -> Result<Self, Error> {
        match &args.kubeconfig {
            Some(path) => {
                drop(File::open(path).map_err(|e| Error::File(path.display().to_string(), e))?)
            }
            None => require_configuration()?,
        }
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(Error::Runtime)?;
        let store = runtime.block_on(async {
            let access = Access {
                kubeconfig: args.kubeconfig.clone(),
                context: args.context.clone(),
            };
            let connection = Connection::new(access).await?;
            let group = group(&connection).await;
            let group = group.map_err(|e| Error::Server(connection.endpoint().url.clone(), e))?;
            Ok::<_, Error>(KubeStore::new(connection, group))
        })?;
        Ok(Self {
            runtime,
            store,
            noted: Mutex::default(),
        })
    }

    /// Connects to a cluster for a command that writes, unless `dry_run` is set. Names the cluster
    /// on standard error, so that the user sees it before any question or write.
    ///
    /// # Errors
    /// Those of [`Self::connect`] and [`Self::require_known_group`].
    pub(crate) fn connect_to_write(args: &ClusterArgs, dry_run: bool) -> Result<Self, Error> {
        let cluster = Self::connect(args)?;
        if !dry_run {
            let name = cluster_name(cluster.store.connection().endpoint());
            note(format_args!("note: the cluster is {name}"));
            cluster.require_known_group(args)?;
        }
        Ok(cluster)
    }

    /// Prints a note, unless it was printed for this connection before.
    fn note_once(&self, text: String) {
        let mut noted = self.noted.lock().unwrap_or_else(PoisonError::into_inner);
        if !noted.contains(&text) {
            note(&text);
            noted.insert(text);
        }
    }

    /// Reads what the cluster's Calico can do. What cannot be read stays unknown.
    pub(crate) fn capabilities(&self) -> Capabilities {
        let row = self.wait(Table::<ClusterKind>::get(&self.store, &()));
        let known = row.ok().flatten().map(|row| Capabilities::of(&row));
        self.wait(with_served_schemas(&self.store, known.unwrap_or_default()))
    }

    /// Runs a request to its end.
    pub fn wait<T>(&self, work: impl Future<Output = T>) -> T {
        self.runtime.block_on(work)
    }
}

/// Requires something that may name a cluster. The connection decides what is used.
fn require_configuration() -> Result<(), Error> {
    let is_set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let has_default = std::env::home_dir().is_some_and(|home| home.join(".kube/config").exists());
    if has_default || is_set("KUBECONFIG") || is_set("KUBERNETES_SERVICE_HOST") {
        Ok(())
    } else {
        Err(Error::NoKubeconfig)
    }
}

/// Returns the server of a connection, and what has selected it.
fn cluster_name(Endpoint { context, url }: &Endpoint) -> String {
    let url = url.trim_end_matches('/');
    if context.is_empty() {
        format!("{url} (service account of this pod)")
    } else {
        format!("{url} (context {context})")
    }
}

/// Loaded objects, and the cache built from them.
#[derive(Debug)]
pub struct Loaded {
    /// Stored objects.
    pub dump: Dump,
    /// Cache of allocations and their owners.
    pub cache: Inventory,
    /// Annotations that exclude addresses from releases.
    pub opt_outs: OptOutAnnotations,
    /// Cluster from which the objects were read; `None` for files.
    pub cluster: Option<ClusterClient>,
    /// Opt-outs of the operator's configuration; empty until `OptOutArgs::apply` has read them.
    pub configured: OptOuts,
    /// Whether opt-outs of an installed operator may be missing in `configured`.
    pub(crate) configured_partly: bool,
    /// What is needed to find opt-outs without effect.
    pub review: OptOutReview,
    capabilities: OnceLock<Capabilities>,
    pub(crate) lock_remedy: OnceLock<&'static str>,
    pub(crate) by_name: narrow::ByName,
}

impl Loaded {
    /// Combines a dump with the cache that was built from it.
    pub fn new(dump: Dump, cache: Inventory) -> Self {
        Self {
            dump,
            cache,
            opt_outs: OptOutAnnotations::default(),
            cluster: None,
            configured: OptOuts::default(),
            configured_partly: false,
            review: OptOutReview::default(),
            capabilities: OnceLock::new(),
            lock_remedy: OnceLock::new(),
            by_name: narrow::ByName::default(),
        }
    }

    /// Returns the opt-outs of annotations and of the operator's configuration.
    pub(crate) fn active_opt_outs(&self) -> ActiveOptOuts<'_> {
        ActiveOptOuts::new(&self.cache, &self.opt_outs, &self.configured)
    }

    /// Returns the IPAM configuration: the stored one, or the defaults if there is none.
    pub fn config(&self) -> Config {
        let row = self.dump.store.rows::<ConfigKind>().into_iter().next();
        row.map_or_else(Config::default, |row| row.value)
    }

    /// Returns the pools, sorted by name.
    pub fn pools(&self) -> Vec<Row<PoolKind>> {
        self.dump.store.rows()
    }

    /// Returns all rows, including those that are not in memory.
    pub fn rows(&self) -> DumpRows {
        self.dump.rows()
    }

    /// Returns the cluster information, if there is one.
    pub fn information(&self) -> Option<Row<ClusterKind>> {
        self.dump.store.rows::<ClusterKind>().into_iter().next()
    }

    /// Returns what the cluster's Calico can do. The first call reads the schemas of a live cluster.
    pub fn capabilities(&self) -> &Capabilities {
        self.capabilities.get_or_init(|| {
            let known = self.dump.capabilities();
            match &self.cluster {
                Some(cluster) => cluster.wait(with_served_schemas(&cluster.store, known)),
                None => known,
            }
        })
    }

    /// Prints a note if no object is in the selected namespace, whose name may be misspelled.
    pub fn note_unknown(&self, scope: &NamespaceArgs) {
        let Some(name) = scope.namespace.as_deref() else {
            return;
        };
        let cache = &self.cache;
        let of_pods = cache.live_pods().map(|(pod, _)| cache.pod_name(pod).0);
        let slots = cache.blocks().flat_map(|(_, block)| block.slots.iter());
        let of_slots = slots.filter_map(|slot| namespace_of(cache, slot));
        let mut used = of_pods.chain(of_slots);
        if !self.dump.namespaces.contains_key(name) && !used.any(|other| other == name) {
            note(format_args!("note: there is no namespace named {name}"));
        }
    }

    /// Returns the state of a leaked address and what holds it back, as if every leak had first
    /// been seen at `now`. `wait` is what the leak waits for.
    pub fn leak_state(
        &self,
        at: AllocRef,
        wait: Wait,
        limits: &GracePeriods,
        now: Time,
    ) -> (LeakState, Option<Obstacle>) {
        self.leak_state_with(&mut UnitStates::new(), at, wait, limits, now)
    }

    /// Does the same as [`Self::leak_state`], and judges the addresses of a handle only once for all
    /// calls with the same `units`: there may be thousands.
    pub(crate) fn leak_state_with(
        &self,
        units: &mut UnitStates,
        at: AllocRef,
        wait: Wait,
        limits: &GracePeriods,
        now: Time,
    ) -> (LeakState, Option<Obstacle>) {
        let obstacle = self.obstacle(units, at);
        let opt_outs = self.active_opt_outs();
        let is_opted_out = |(block, slot)| opt_outs.allocation(block, slot).is_some();
        let state = match obstacle {
            Some(Obstacle::Unit(_)) if self.cache.slot(at).is_some_and(is_opted_out) => {
                LeakState::OptedOut
            }
            Some(Obstacle::Unit(_)) => LeakState::HandleHeld,
            _ => limits.leak_state(wait, now, now),
        };
        (state, obstacle)
    }
}

/// Returns the namespace of the pod or VM that owns an allocation.
pub fn namespace_of<'a>(cache: &'a Inventory, slot: &Slot) -> Option<&'a str> {
    match slot.class() {
        OwnerClass::Pod(pod) => Some(cache.pod_name(pod).0),
        OwnerClass::Vm(Some(vm)) => Some(cache.vm_name(vm).0),
        _ => None,
    }
}

/// What the updates of a dump or cluster add up to.
#[derive(Default)]
struct Reading {
    cache: Inventory,
    opt_outs: OptOutAnnotations,
    review: OptOutReview,
    notes: Vec<String>,
}

impl Reading {
    fn take(&mut self, update: &Update) {
        self.notes.extend(obstacle(update));
        self.review.apply(update);
        match update {
            Update::OptOut(kind, name, says) => self.opt_outs.put(*kind, name, says.clone()),
            Update::Pool(RowEvent::Put(row)) => {
                if let Ok(cidr) = &row.value.cidr {
                    self.opt_outs.put_pool(&row.key, *cidr);
                }
            }
            _ => {}
        }
        update.apply(&mut self.cache);
    }

    fn finish(mut self, dump: Dump, cluster: Option<ClusterClient>) -> Loaded {
        self.cache.set_services(dump.services.clone());
        self.notes
            .extend(not_judged::notes_on_empty_lists(&self.cache));
        for text in dump.notes.iter().chain(&self.notes) {
            let text = format!("note: {text}");
            match &cluster {
                Some(cluster) => cluster.note_once(text),
                None => note(text),
            }
        }
        Loaded {
            opt_outs: self.opt_outs,
            cluster,
            review: self.review,
            ..Loaded::new(dump, self.cache)
        }
    }
}

/// Returns why the operator releases nothing in a cluster, if an update shows that.
fn obstacle(update: &Update) -> Option<String> {
    match update {
        Update::Cluster(Err(e)) => Some(format!("ClusterInformation cannot be decoded: {e}")),
        Update::Config(Err(e)) => Some(format!("the IPAM configuration cannot be decoded: {e}")),
        Update::Config(Ok(RowEvent::Put(row))) => row.value.validate().err().map(|e| {
            format!(
                "the IPAM configuration is invalid, so the operator releases nothing: {e}; \
                 correct the configuration with `ipamctl configure`"
            )
        }),
        Update::Cluster(Ok(RowEvent::Put(row))) if row.value.ready == Some(false) => Some(format!(
            "the datastore is locked ({}), so pods that need an address do not start, and the \
             operator releases nothing",
            origin(&ClusterDetails::of(row).lock_reason)
        )),
        _ => None,
    }
}

/// Loads the objects from the cluster or from files. Prints notes to standard error, and also the
/// progress if that is a terminal. Blocks and handles stay in the files: [`Loaded::rows`] reads
/// them.
///
/// # Errors
/// The cluster cannot be reached, or the files cannot be used or contain no IPAM objects.
pub fn loaded(source: &InputArgs, complete: &[CompleteKind]) -> Result<Loaded, Error> {
    if source.from.is_empty() {
        read(connect(source)?)
    } else {
        loaded_kinds(source, complete, Kinds::ALL)
    }
}

/// Does the same as [`loaded`] for files, and as [`read_kinds`] for a cluster.
///
/// # Errors
/// Those of [`loaded`].
pub fn loaded_kinds(
    source: &InputArgs,
    complete: &[CompleteKind],
    kinds: Kinds,
) -> Result<Loaded, Error> {
    if source.from.is_empty() {
        return read_kinds(connect(source)?, kinds);
    }
    let mut reading = Reading::default();
    let progress = Progress::new("objects read");
    let dump = load_facts(
        &source.from,
        complete,
        &mut |update| reading.take(&update),
        &mut |n| progress.set(n),
    )?;
    drop(progress);
    let kinds = ["IPAMBlock", "BlockAffinity", "IPAMHandle", "IPPool"];
    let has = |kind: &str| dump.counts.contains_key(kind);
    // Calico may be installed, and leave the addresses to another plugin.
    let is_canal = dump.capabilities().is_canal();
    let needs_none = || {
        IpamScope::of(&reading.cache, dump.missing, is_canal)
            .of_cluster()
            .is_some()
    };
    if !(kinds.into_iter().any(has) || has("ClusterInformation") && needs_none()) {
        return Err(Error::NoIpam);
    }
    Ok(reading.finish(dump, None))
}

fn connect(source: &InputArgs) -> Result<ClusterClient, Error> {
    ClusterClient::connect(&source.cluster).map_err(|e| match e {
        Error::NoKubeconfig => Error::NoInput,
        e => e,
    })
}

/// Does the same as [`loaded_kinds`] without the second look, for a command that shows no verdicts.
pub(crate) fn unconfirmed(
    source: &InputArgs,
    complete: &[CompleteKind],
    kinds: Kinds,
) -> Result<Loaded, Error> {
    if source.from.is_empty() {
        read_with(connect(source)?, ClusterRead::of(kinds))
    } else {
        loaded(source, complete)
    }
}

/// Does the same as [`loaded`], and audits the objects as of the time that `now` then returns. One
/// second look confirms both the leaks and the findings of a cluster. It takes its full time
/// `for_report`, because calicoctl releases what a report lists without another check.
pub(crate) fn audited(
    source: &InputArgs,
    complete: &[CompleteKind],
    now: impl FnOnce(&Loaded) -> Time,
    for_report: bool,
) -> Result<(Loaded, Vec<AnyFinding>, Time), Error> {
    let kinds = Kinds::ALL.with(EVERY_SERVICE);
    let mut loaded = if source.from.is_empty() {
        read_with(connect(source)?, ClusterRead::of(kinds))?
    } else {
        loaded(source, complete)?
    };
    let now = now(&loaded);
    loaded.cache.set_time(Some(now));
    let mut findings = loaded.audit(now)?;
    let confirmed = loaded.confirm_with(basic_findings(&findings), for_report)?;
    // A pool that overlaps the Services is no passing state, so these findings need no second read.
    findings.retain(|finding| !matches!(finding.kind, AnyFindingKind::Basic(_)));
    findings.extend(confirmed.into_iter().map(AnyFinding::from));
    findings.sort();
    Ok((loaded, findings, now))
}

/// Reads all objects of a cluster into the store of the dump: blocks before their owners, and
/// without a second look. Prints notes to standard error, and also the progress if that is a
/// terminal.
///
/// # Errors
/// The objects cannot be read.
pub fn read(cluster: ClusterClient) -> Result<Loaded, Error> {
    let read = ClusterRead::of(Kinds::ALL).blocks_first().unpacked();
    read_with(cluster, read)
}

/// Does the same as [`read`] with packed blocks and handles, for a command that rechecks each of
/// its writes.
pub(crate) fn read_to_write(cluster: ClusterClient) -> Result<Loaded, Error> {
    read_with(cluster, ClusterRead::of(Kinds::ALL).blocks_first())
}

/// Reads these kinds of a cluster. With pods, every leak is confirmed by a second look.
///
/// # Errors
/// Those of [`read`].
pub fn read_kinds(cluster: ClusterClient, kinds: Kinds) -> Result<Loaded, Error> {
    let mut loaded = read_with(cluster, ClusterRead::of(kinds))?;
    if kinds.has(Kinds::PODS) {
        loaded.confirm(Vec::new())?;
    }
    Ok(loaded)
}

fn read_with(cluster: ClusterClient, read: ClusterRead) -> Result<Loaded, Error> {
    let mut reading = Reading::default();
    let progress = Progress::new("objects read");
    let mut sink = |update: Update| {
        progress.add();
        reading.take(&update);
    };
    let dump = cluster.wait(read.run(&cluster.store, &mut sink));
    drop(progress);
    let dump = dump.map_err(|e| scope::unserved(&cluster, e))?;
    Ok(reading.finish(dump, Some(cluster)))
}

/// Reads these kinds of a cluster without a second look, which may drop an allocation. For a command
/// that must see every one. Blocks come first, so that a new allocation does not look leaked.
///
/// # Errors
/// Those of [`read`].
pub(crate) fn read_every_allocation(args: &ClusterArgs, kinds: Kinds) -> Result<Loaded, Error> {
    read_with(
        ClusterClient::connect(args)?,
        ClusterRead::of(kinds).blocks_first(),
    )
}

/// Describes who has locked the datastore, and why.
pub fn origin(of: &Option<String>) -> String {
    of.as_ref().map_or_else(
        || "by a program that gave no reason".into(),
        |origin| format!("by {origin}"),
    )
}
