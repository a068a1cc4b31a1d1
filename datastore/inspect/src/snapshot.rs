//! A cluster read once, as a dump.

use std::sync::{Mutex, MutexGuard, PoisonError};

use futures::future::BoxFuture;
use futures::stream::FuturesOrdered;
use futures::{FutureExt as _, TryStreamExt as _};
use ipam::model::{BlockKind, HandleKind};
use ipam::store::Kind as _;
use ipam::{MonotonicClock, StoreError};
use ipam_client::item::{Item, UnclearItem};
use ipam_client::managed_fields::decode_read_only;
use ipam_client::object::{fields, lean_row};
use ipam_client::reader::ObjectReader;
use ipam_client::response::unreadable;
use ipam_client::store::KubeStore;
use ipam_dump::{Dump, DumpError, Loader, Packed};
use ipam_objects::group::ApiGroup;
use ipam_objects::resources::place;
use ipam_objects::services;
use ipam_objects::text::one_line;
use ipam_objects::update::{ResourceKind, Update};
use ipam_objects::wire::{field_error, stored_kinds};
use serde_json::value::RawValue;

use crate::selection::{EVERY_SERVICE, Kinds};

/// Reads every kind with consistent lists. Blocks are read before pods, nodes and VMs: an address
/// assigned in the meantime is missing from the dump, but its pod is present, so the address of an
/// existing pod never looks leaked.
///
/// # Errors
/// A kind cannot be read. Blocks, affinities and pools must be served; other kinds of Calico and
/// KubeVirt may be missing.
pub async fn snapshot(
    store: &KubeStore,
    sink: &mut (dyn FnMut(Update) + Send),
) -> Result<Dump, DumpError> {
    let read = ClusterRead::of(Kinds::ALL).blocks_first().unpacked();
    read.run(store, sink).await
}

/// A read of a whole cluster, with consistent lists side by side.
///
/// Blocks and handles are kept in a compact form: the store of the dump does not contain them, and
/// [`Dump::rows`] reads them. A kind that is not read is incomplete.
#[derive(Clone, Copy, Debug)]
pub struct ClusterRead {
    kinds: Kinds,
    is_ordered: bool,
    is_packed: bool,
    /// Whether the server need not serve any kind.
    pub(crate) is_lenient: bool,
}

/// The list of all objects of a kind.
#[derive(Debug)]
pub(crate) struct KindList {
    pub kind: &'static str,
    /// `apiVersion`, which the items of a list lack.
    pub version: &'static str,
    pub path: String,
    pub is_row: bool,
    is_required: bool,
}

/// Returns the lists of a cluster, in the order of a dump: blocks first, Services last.
pub(crate) fn lists(group: ApiGroup) -> Vec<KindList> {
    let rows = stored_kinds(group).map(|(kind, plural)| KindList {
        kind,
        version: group.api_version(),
        path: format!("/apis/{}/{plural}", group.api_version()),
        is_row: true,
        is_required: ["IPAMBlock", "BlockAffinity", "IPPool"].contains(&kind),
    });
    let core = |(kind, path), is_optional: bool| KindList {
        kind,
        version: if is_optional { "kubevirt.io/v1" } else { "v1" },
        path,
        is_row: false,
        is_required: !is_optional,
    };
    use ResourceKind::{Namespace, Node, Pod, Vm, Vmi};
    let owners =
        [Namespace, Pod, Node, Vm, Vmi].map(|kind| core(place(kind, group), kind.optional()));
    let services = core((services::KIND, services::PATH.into()), false);
    rows.into_iter().chain(owners).chain([services]).collect()
}

/// Receives the text of every listed object.
pub(crate) type Tap<'a> = &'a (dyn Fn(&KindList, &RawValue) + Sync);

/// A kind that could not be listed, and why.
pub(crate) type ListError = (&'static str, StoreError);

impl ClusterRead {
    /// Creates a read of these kinds.
    pub fn of(kinds: Kinds) -> Self {
        Self {
            kinds,
            is_ordered: false,
            is_packed: true,
            is_lenient: false,
        }
    }

    /// Lists pods, nodes and VMs only after the blocks, as [`snapshot`] does. Otherwise the address
    /// of a pod that has just started may look leaked.
    #[must_use]
    pub fn blocks_first(self) -> Self {
        Self {
            is_ordered: true,
            ..self
        }
    }

    /// Keeps blocks and handles in the store of the dump, as [`snapshot`] does, at several times
    /// the memory.
    #[must_use]
    pub fn unpacked(self) -> Self {
        Self {
            is_packed: false,
            ..self
        }
    }

    /// Reads the cluster. Changes for a cache are passed to `sink`.
    ///
    /// # Errors
    /// Those of [`snapshot`].
    pub async fn run(
        self,
        store: &KubeStore,
        sink: &mut (dyn FnMut(Update) + Send),
    ) -> Result<Dump, DumpError> {
        let read = self.tapped(store, sink, None).await;
        read.map_err(|(kind, e)| DumpError {
            place: kind.into(),
            why: one_line(&e.to_string()).into(),
        })
    }

    /// Does the same as [`Self::run`], and also passes every object to `tap`, if there is one.
    pub(crate) async fn tapped(
        self,
        store: &KubeStore,
        sink: &mut (dyn FnMut(Update) + Send),
        tap: Option<Tap<'_>>,
    ) -> Result<Dump, ListError> {
        let mut loader = Loader::new(sink);
        loader.needs_services = self.kinds.has(EVERY_SERVICE);
        let mut first = Vec::new();
        let mut after_blocks = Vec::new();
        for list in lists(store.group()) {
            if !self.kinds.selects(list.kind) {
                loader.unread(list.kind);
            } else if list.kind == services::KIND || self.is_ordered && !list.is_row {
                after_blocks.push(list);
            } else {
                first.push(list);
            }
        }
        let packed = self.is_packed.then(Packed::default);
        let reader = Reader {
            store,
            kinds: self.kinds,
            is_lenient: self.is_lenient,
            tap,
            objects: Mutex::new(Objects {
                loader,
                packed,
                latest: None,
            }),
        };
        let reader_ref = &reader;
        let after_blocks = &after_blocks;
        let mut all = Vec::new();
        for list in &first {
            let read = async move {
                reader_ref.list(list).await?;
                if list.kind != BlockKind::NAME {
                    return Ok(());
                }
                reader_ref.all(after_blocks).await
            };
            all.push(read.boxed());
        }
        if !self.kinds.has(Kinds::BLOCKS) {
            all.push(reader.all(after_blocks).boxed());
        }
        side_by_side(all).await?;
        let objects = reader.objects.into_inner();
        let objects = objects.unwrap_or_else(PoisonError::into_inner);
        Ok(objects.loader.finish_live(objects.packed, objects.latest))
    }
}

/// Runs reads at the same time. Of several errors, that of the first read counts, so that the
/// message does not depend on which response comes first.
async fn side_by_side(reads: Vec<BoxFuture<'_, Result<(), ListError>>>) -> Result<(), ListError> {
    FuturesOrdered::from_iter(reads).try_collect().await
}

/// The lists of one read, which share a loader.
struct Reader<'a, 'sink> {
    store: &'a KubeStore,
    kinds: Kinds,
    is_lenient: bool,
    tap: Option<Tap<'a>>,
    objects: Mutex<Objects<'sink>>,
}

impl<'sink> Reader<'_, 'sink> {
    fn objects(&self) -> MutexGuard<'_, Objects<'sink>> {
        self.objects.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn all(&self, lists: &[KindList]) -> Result<(), ListError> {
        let mut reads = Vec::new();
        for list in lists {
            reads.push(self.list(list).boxed());
        }
        side_by_side(reads).await
    }

    fn take(&self, list: &KindList, item: Item) -> Result<(), ItemError> {
        if let Some(tap) = self.tap {
            tap(list, &item.json()?);
        }
        let mut objects = self.objects();
        if list.is_row {
            objects.take_row(list, self.store.group(), &item.json()?)
        } else if list.kind == services::KIND {
            let service = decode_read_only(item.json()?.get())?;
            objects.loader.service(&service);
            Ok(())
        } else {
            objects.take_core(list, item)
        }
    }

    async fn list(&self, list: &KindList) -> Result<(), ListError> {
        let kind = list.kind;
        let mut failed = None;
        if kind == services::KIND && !self.objects().loader.needs_services {
            return Ok(());
        }
        // A server that is overloaded lets a request wait, and then answers with its state of then.
        let mut has_begun = false;
        let mut begin = || {
            if !std::mem::replace(&mut has_begun, true) {
                self.objects().latest = Some(MonotonicClock::start());
            }
        };
        let mut take = |item: Item| {
            begin();
            if let Err(why) = self.take(list, item) {
                failed.get_or_insert(why);
            }
        };
        let listed = ObjectReader::new(self.store)
            .each_item(kind, &list.path, &mut take)
            .await;
        begin();
        match (listed, failed) {
            (Ok(_), None) => self.objects().loader.listed(kind),
            (Ok(_), Some(why)) => return Err((kind, unreadable(kind, &why))),
            (Err(StoreError::NotServed(_)), _) if self.is_lenient || !list.is_required => {}
            (Err(StoreError::Forbidden(_)), _) if kind == services::KIND => {
                let why =
                    "listing Services is forbidden, so load balancer addresses are not evaluated";
                let mut note = why.to_owned();
                if self.kinds.has(EVERY_SERVICE) {
                    note += ", and pools are not compared with cluster IPs";
                }
                self.objects().loader.notes.push(note);
            }
            (Err(e), _) => return Err((kind, e)),
        }
        Ok(())
    }
}

/// Why an item of a list cannot be loaded.
#[derive(Debug, thiserror::Error)]
enum ItemError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("{}", .0.why)]
    Row(DumpError),
}

/// The objects that have arrived.
struct Objects<'sink> {
    loader: Loader<'sink>,
    packed: Option<Packed>,
    latest: Option<MonotonicClock>,
}

impl Objects<'_> {
    fn take_row(
        &mut self,
        list: &KindList,
        group: ApiGroup,
        item: &RawValue,
    ) -> Result<(), ItemError> {
        let kind = list.kind;
        let loader = &mut self.loader;
        if let Some(packed) = &mut self.packed {
            if kind == BlockKind::NAME
                && let Some(row) = lean_row(item, group)
            {
                loader.pack_block(group, row, packed);
                return Ok(());
            }
            if kind == HandleKind::NAME
                && let Some(row) = lean_row(item, group)
            {
                loader.pack_handle(group, row, packed);
                return Ok(());
            }
        }
        // The store must decode a row whole. A row that only this read can decode would seem to
        // have changed at every confirmation, which hides its findings.
        let mut object = fields(item)?;
        object.insert("apiVersion".into(), list.version.into());
        object.insert("kind".into(), kind.into());
        loader.row(kind, group, object).map_err(ItemError::Row)
    }

    fn take_core(&mut self, list: &KindList, item: Item) -> Result<(), ItemError> {
        match item.into_core() {
            Ok(mut core) => {
                core.api_version = Some(list.version.into());
                core.kind = Some(list.kind.into());
                self.loader.core(&core);
            }
            Err(UnclearItem { text, why }) => {
                let whole = decode_read_only(text.get())?;
                let error = field_error("object", why.to_string());
                self.loader.bad_core(list.kind, &whole, &error);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ipam_accounting::inventory::Trust;
    use ipam_client::fake::{ReceivedRequest, Server, empty_block, page, refusal, row};
    use serde_json::json;

    use super::*;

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

    /// Returns the plural name of the kind that a request lists.
    fn listed(request: &ReceivedRequest) -> String {
        assert!(
            !request.what.contains("resourceVersion"),
            "{}",
            request.what
        );
        let plural = request.what.split(['/', '?']).rev().nth(1);
        plural.expect("a path").into()
    }

    #[tokio::test(start_paused = true)]
    async fn kinds_that_are_not_read_are_incomplete_without_a_note() {
        let mut server = Server::new();
        let store = server.store();
        let mut asked = Vec::new();
        let mut block = empty_block();
        block["allocations"][0] = 0.into();
        block["unallocated"] = json!([1, 2, 3]);
        let owner = json!({"namespace": "ns", "pod": "p", "vmi-name": "v", "vm-name": "v"});
        block["attributes"] = json!([{"handle_id": "h", "secondary": owner}]);
        let answer = |request: &ReceivedRequest| {
            asked.push(listed(request));
            let blocks = (listed(request) == "ipamblocks").then(|| row("10-0-0-0-30", &block));
            (200, page("9", "", blocks.as_slice()))
        };
        let sink = &mut |_| {};
        let read = ClusterRead::of(Kinds::BLOCKS).run(&store, sink);
        let dump = server.during(read, answer).await.expect("read");
        asked.sort();
        let want =
            "clusterinformations ipamblocks ipamconfigurations kubecontrollersconfigurations";
        assert_eq!(asked.join(" "), want);
        assert_eq!(dump.notes, [""; 0]);
        let missing = dump.missing;
        let known = &dump.completeness;
        assert!(!missing.blocks && missing.handles && missing.affinities && missing.pools);
        assert!(known.pods == Trust::Nothing && !known.nodes && !known.vms && !known.affinities);
        let cidr = "10.0.0.0/30".parse().expect("a block");
        let stored = dump.rows().find::<BlockKind>(&cidr).expect("kept");
        assert_eq!(stored.value.in_use().len(), 1);
    }

    /// Reads a cluster with the handle and the block of a Service. Also returns the listed kinds.
    async fn with_service(kinds: Kinds) -> (Dump, Vec<String>) {
        let mut server = Server::new();
        let store = server.store();
        let mut asked = Vec::new();
        let mut block = empty_block();
        block["allocations"][0] = 0.into();
        block["unallocated"] = json!([1, 2, 3]);
        block["attributes"] = json!([{"secondary": {"namespace": "ns", "service": "lb"}}]);
        let handle = json!({"handleID": "h", "block": {"10.0.0.0/30": 1}});
        let answer = |request: &ReceivedRequest| {
            asked.push(listed(request));
            let items = match listed(request).as_str() {
                "ipamblocks" => vec![row("10-0-0-0-30", &block)],
                "ipamhandles" => vec![row("h", &handle)],
                _ => Vec::new(),
            };
            (200, page("9", "", &items))
        };
        let sink = &mut |_| {};
        let read = ClusterRead::of(kinds).run(&store, sink);
        let dump = server.during(read, answer).await.expect("read");
        (dump, asked)
    }

    #[tokio::test(start_paused = true)]
    async fn blocks_and_services_are_listed_only_on_request() {
        for (kind, plural) in [(Kinds::BLOCKS, "ipamblocks"), (Kinds::SERVICES, "services")] {
            assert!(with_service(Kinds::ALL).await.1.contains(&plural.into()));
            let (_, asked) = with_service(Kinds::ALL.without(kind)).await;
            assert!(!asked.contains(&plural.into()), "{asked:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn blocks_and_handles_are_kept_outside_of_the_store() {
        let (dump, _) = with_service(Kinds::ALL).await;
        assert!(dump.store.rows::<BlockKind>().is_empty());
        assert!(dump.store.rows::<HandleKind>().is_empty());
        let id = ipam::HandleId::new("h");
        assert!(dump.rows().find::<HandleKind>(&id).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn lists_run_side_by_side_except_that_owners_may_wait_for_the_blocks() {
        let all = ClusterRead::of(Kinds::ALL);
        for (read, at_once) in [(all, 13), (all.blocks_first(), 8)] {
            let mut server = Server::new();
            let store = server.store();
            let serve = async {
                let mut open = Vec::new();
                let second = std::time::Duration::from_secs(1);
                while let Ok(request) = tokio::time::timeout(second, server.request()).await {
                    open.push(request);
                }
                open.iter().map(listed).collect::<Vec<_>>()
            };
            let sink = &mut |_| {};
            let open = tokio::select! {
                _ = read.run(&store, sink) => panic!("nothing was answered"),
                open = serve => open,
            };
            assert_eq!(open.len(), at_once, "{open:?}");
            assert_eq!(open.contains(&"pods".into()), at_once == 13);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn objects_are_as_old_as_the_list_that_was_answered_last() {
        let mut server = Server::new();
        let store = server.store();
        let mut last = MonotonicClock::start();
        let answer = |_: &ReceivedRequest| {
            last = MonotonicClock::start();
            (200, page("9", "", &[]))
        };
        let sink = &mut |_| {};
        let read = ClusterRead::of(Kinds::ALL).run(&store, sink);
        let dump = server.during(read, answer).await.expect("read");
        assert!(!dump.age().is_zero() && dump.age() <= last.elapsed());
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
