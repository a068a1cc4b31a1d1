//! The connection to a cluster.

use std::collections::BTreeSet;
use std::fs::File;
use std::future::Future;
use std::sync::{Mutex, PoisonError};

use futures::FutureExt as _;
use ipam::Table;
use ipam::model::ClusterKind;
use ipam_client::discovery::{discover, with_served_schemas};
use ipam_client::{Access, ConnectError, Connection, Endpoint, KubeStore};
use ipam_objects::ApiGroup;
use ipam_objects::capabilities::Capabilities;
use tokio::runtime::Runtime;

use crate::Error;
use crate::args::ClusterArgs;
use crate::output::note;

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
    pub(super) fn connect_with(
        args: &ClusterArgs,
        group: impl AsyncFnOnce(&Connection) -> Result<ApiGroup, ConnectError>,
    ) -> Result<Self, Error> {
        match &args.kubeconfig {
            Some(path) => {
                drop(File::open(path).map_err(|e| Error::File(path.display().to_string(), e))?)
            }
            None if has_configuration() => {}
            None => return Err(Error::NoKubeconfig),
        }
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(Error::Runtime)?;
        let store = block_on(&runtime, async {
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
    pub(crate) fn note_once(&self, text: String) {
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
        block_on(&self.runtime, work)
    }
}

/// Runs a future on a runtime. The future's type is erased, because tokio's loop would otherwise be
/// compiled for each type, with several copies of the future in each loop.
fn block_on<T>(runtime: &Runtime, work: impl Future<Output = T>) -> T {
    let mut result = None;
    let work = Box::pin(work);
    runtime.block_on(async { result = Some(work.await) }.boxed_local());
    result.expect("the future has completed")
}

/// Returns whether something may name a cluster. The connection decides what is used.
pub(crate) fn has_configuration() -> bool {
    let is_set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let has_default = std::env::home_dir().is_some_and(|home| home.join(".kube/config").exists());
    has_default || is_set("KUBECONFIG") || is_set("KUBERNETES_SERVICE_HOST")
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
