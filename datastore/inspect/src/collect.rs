//! Reads the objects of a cluster in the form that dumps have.

mod events;
mod settle;

use std::collections::BTreeMap;
use std::io;
use std::io::{BufRead as _, BufReader, Write as _};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use chrono::{SubsecRound as _, TimeDelta};
use flate2::Compression;
use flate2::bufread::DeflateDecoder;
use flate2::write::DeflateEncoder;
use ipam::{Clock as _, MonotonicClock, StoreError, SystemClock};
use ipam_accounting::{Inventory, Time};
use ipam_client::lookup::PodAccess;
use ipam_client::managed_fields::decode_read_only;
use ipam_client::networks::{networks, tigera_installation};
use ipam_client::object::fields;
use ipam_client::response::unreadable;
use ipam_client::store::KubeStore;
use ipam_client::templates::{collect_templates, is_drained};
use ipam_dump::{Collection, Mark};
use ipam_objects::facts::pruned;
use ipam_objects::group::ApiGroup;
use ipam_objects::networks::Networks;
use ipam_objects::pseudonyms::Pseudonyms;
use ipam_objects::services;
use ipam_objects::update::Update;
use ipam_objects::workloads::POD_TEMPLATE;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

pub use self::events::CollectedEvents;
use self::events::EventPolicy;
use self::settle::Settling;
use crate::hidden_pods::{caveat, mark_hidden_pods};
use crate::selection::{EVERY_SERVICE, Kinds};
use crate::snapshot::{ClusterRead, KindList, lists};

/// Passes every object that a dump needs to `each`. Pods, nodes and VMs contain only the fields that
/// are read. With `pseudonyms`, names of nodes, namespaces, pods and VMs are replaced.
///
/// The objects show only leaks and findings that a [second read](crate::confirm) has confirmed:
/// allocations that were being made or released during the read are left out.
///
/// # Errors
/// A kind cannot be read.
pub async fn collect(
    store: &KubeStore,
    pseudonyms: Option<&Pseudonyms>,
    each: &mut (dyn FnMut(Value) + Send),
) -> Result<(), StoreError> {
    let read = CollectedCluster::read(store, SystemClock.now(), &mut || {}).await?;
    read.objects(pseudonyms, each).map(drop)
}

/// Does the same as [`collect`], and returns the `metadata` for a list of these objects, by which a
/// reader knows of which kinds the list has all objects, and when they were read.
///
/// Without `pseudonyms`, the objects also include the sandbox Events of waiting and stopping pods,
/// if those can be listed. [`collect`] omits Events, because they mislead without that time.
///
/// # Errors
/// Those of [`collect`].
pub async fn collect_list(
    store: &KubeStore,
    pseudonyms: Option<&Pseudonyms>,
    each: &mut (dyn FnMut(Value) + Send),
) -> Result<Value, StoreError> {
    let read = read_for_dump(store, SystemClock.now(), pseudonyms, &mut || {}).await?;
    read.objects(pseudonyms, each)
}

/// Does the same as [`CollectedCluster::read`], and also reads Events unless the dump gets
/// pseudonyms. The names in the text of an Event cannot be replaced reliably.
///
/// # Errors
/// A kind other than Events cannot be read.
pub async fn read_for_dump(
    store: &KubeStore,
    now: Time,
    pseudonyms: Option<&Pseudonyms>,
    progress: &mut (dyn FnMut() + Send),
) -> Result<CollectedCluster, StoreError> {
    let policy = match pseudonyms {
        Some(_) => EventPolicy::Skip,
        None => EventPolicy::ReadIfNeeded,
    };
    CollectedCluster::read_with(store, now, policy, progress).await
}

/// Returns the Events of a cluster. A method would become part of the stable interface.
pub fn collected_events(cluster: &CollectedCluster) -> &CollectedEvents {
    &cluster.events
}

/// The texts of the objects of one kind, compressed: they wait in memory until the second read has
/// ended. Each ends with a zero byte, which JSON never contains.
type Texts = DeflateEncoder<Vec<u8>>;

/// The objects of a cluster, ready to be written as a dump.
#[derive(Debug)]
pub struct CollectedCluster {
    group: ApiGroup,
    /// The kinds that the server has listed, in the order of a dump.
    kinds: Vec<(KindList, Option<Texts>)>,
    edits: settle::Edits,
    /// The templates of workloads, if a pool is being drained and the user may list them.
    templates: Option<Vec<Value>>,
    networks: Networks,
    access: PodAccess,
    events: CollectedEvents,
    /// When the lists ended, by the clock of the API server.
    time: Option<Time>,
}

impl CollectedCluster {
    /// Reads a cluster, and confirms its leaks and findings. `progress` is called for each object.
    /// Events are not read.
    ///
    /// # Errors
    /// A kind cannot be read.
    pub async fn read(
        store: &KubeStore,
        now: Time,
        progress: &mut (dyn FnMut() + Send),
    ) -> Result<Self, StoreError> {
        Self::read_with(store, now, EventPolicy::Skip, progress).await
    }

    async fn read_with(
        store: &KubeStore,
        now: Time,
        policy: EventPolicy,
        progress: &mut (dyn FnMut() + Send),
    ) -> Result<Self, StoreError> {
        let started = MonotonicClock::start();
        let mut cache = Inventory::new();
        let shared = Mutex::new((BTreeMap::<&str, Texts>::new(), progress));
        let needs_templates = AtomicBool::new(false);
        let tap = |list: &KindList, item: &RawValue| {
            if list.kind == "IPPool" && fields(item).is_ok_and(|pool| is_drained(list.kind, &pool))
            {
                needs_templates.store(true, Relaxed);
            }
            let (texts, progress) = &mut *shared.lock().unwrap_or_else(PoisonError::into_inner);
            let new = || Texts::new(Vec::new(), Compression::fast());
            let texts = texts.entry(list.kind).or_insert_with(new);
            let written = texts.write_all(&[item.get().as_bytes(), &[0]].concat());
            written.expect("writes to memory succeed");
            progress();
        };
        let mut read = ClusterRead::of(Kinds::ALL.with(EVERY_SERVICE));
        read.is_lenient = true;
        let sink = &mut |update: Update| update.apply(&mut cache);
        let dump = read.tapped(store, sink, Some(&tap)).await;
        let dump = dump.map_err(|(_, e)| e)?;
        cache.set_services(dump.services.clone());
        let (mut texts, _) = shared.into_inner().unwrap_or_else(PoisonError::into_inner);
        let group = store.group();
        let mut kinds = Vec::new();
        for list in lists(group) {
            let texts = texts.remove(list.kind);
            kinds.extend(dump.is_complete(list.kind).then_some((list, texts)));
        }
        let time = server_time(store, now, started.elapsed());
        let events = CollectedEvents::read(store, &dump.requests, policy).await;
        let has_services = dump.is_complete(services::KIND);
        let access = mark_hidden_pods(store.connection(), &mut cache).await;
        let calico = dump.capabilities();
        let objects = Settling {
            dump,
            cache,
            group,
            now,
        };
        let edits = objects.edits(store).await?;
        let templates = if needs_templates.into_inner() {
            collect_templates(store).await?
        } else {
            None
        };
        let mut networks = networks(store).await?;
        if calico.is_operator_managed() {
            networks.merge(tigera_installation(store).await?);
        }
        networks.may_lack_pods = access.is_doubtful();
        if !has_services {
            networks.unread.insert(services::KIND.into());
        }
        Ok(Self {
            group,
            kinds,
            edits,
            templates,
            networks,
            access,
            events,
            time,
        })
    }

    /// Says if the list of pods may have hidden some.
    pub fn caveat(&self) -> Option<String> {
        caveat(&self.access)
    }

    /// Returns the number of leaks and findings that the second read did not confirm.
    pub fn changed(&self) -> usize {
        self.edits.changed
    }

    /// Does the rest of [`collect_list`].
    ///
    /// # Errors
    /// An item of a list is not an object.
    pub fn objects(
        mut self,
        pseudonyms: Option<&Pseudonyms>,
        each: &mut dyn FnMut(Value),
    ) -> Result<Value, StoreError> {
        let mut mark = Mark::default();
        for (list, texts) in self.kinds {
            let mut objects = 0;
            let mut write = |object| {
                if let Some(object) = published(&list, self.group, pseudonyms, object) {
                    objects += 1;
                    each(object);
                }
            };
            let mut take = |object: Map<String, Value>| {
                if let Some(Value::Object(object)) = self.edits.apply(list.kind, object.into()) {
                    write(object);
                }
            };
            let done = texts.map_or(Ok(()), |texts| each_object(texts, &mut take));
            done.map_err(|e| unreadable(list.kind, &e))?;
            self.edits.added(list.kind).into_iter().for_each(write);
            mark.complete(list.kind, objects);
        }
        if let Some(templates) = self.templates {
            mark.complete(POD_TEMPLATE, templates.len() as u64);
            for object in templates {
                each(core(pseudonyms, object));
            }
        }
        for object in self.networks.to_objects() {
            each(core(pseudonyms, object));
        }
        if !self.access.hidden.is_empty() {
            mark.set_lacks_pods();
        }
        let mut collection = Collection {
            time: self.time,
            events: None,
        };
        if pseudonyms.is_none()
            && let CollectedEvents::Read(events) = &self.events
        {
            let objects = events.to_objects();
            collection.events = Some(objects.len());
            objects.into_iter().for_each(each);
        }
        let mut metadata = mark.metadata();
        collection.annotate(&mut metadata);
        Ok(metadata)
    }
}

/// Returns the time of the API server, which has stamped the pods. `start` is a local time.
fn server_time(store: &KubeStore, start: Time, elapsed: Duration) -> Option<Time> {
    let skew = store.connection().traffic().skew().unwrap_or_default();
    let elapsed = TimeDelta::from_std(elapsed).ok()?;
    Some(start.checked_add_signed(elapsed + skew)?.trunc_subsecs(0))
}

fn each_object(texts: Texts, each: &mut dyn FnMut(Map<String, Value>)) -> io::Result<()> {
    let bytes = texts.finish()?;
    for text in BufReader::new(DeflateDecoder::new(&bytes[..])).split(0) {
        each(decode_read_only(text?)?);
    }
    Ok(())
}

/// Returns an item of a list as a dump has it.
fn published(
    list: &KindList,
    group: ApiGroup,
    pseudonyms: Option<&Pseudonyms>,
    mut object: Map<String, Value>,
) -> Option<Value> {
    object.insert("apiVersion".into(), list.version.into());
    object.insert("kind".into(), list.kind.into());
    if list.is_row {
        if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
            metadata.remove("managedFields");
        }
        return match pseudonyms {
            None => Some(object.into()),
            Some(names) => names.row(list.kind, group, object),
        };
    }
    let object = match list.kind {
        services::KIND => services::pruned(&object.into()),
        _ => pruned(&object.into()),
    };
    Some(core(pseudonyms, object))
}

fn core(pseudonyms: Option<&Pseudonyms>, object: Value) -> Value {
    match pseudonyms {
        None => object,
        Some(names) => names.core(object),
    }
}

#[cfg(test)]
mod tests {
    use ipam_client::fake::{ReceivedRequest, Server, empty_block, page, refusal, row};
    use serde_json::json;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn objects_of_every_served_kind_are_collected_without_private_fields() {
        let mut server = Server::new();
        let store = server.store();
        let answer = |request: &ReceivedRequest| {
            let items = if request.what.contains("/ipamblocks?") {
                let metadata = json!({"name": "10-0-0-0-30", "managedFields": []});
                vec![json!({"metadata": metadata, "spec": empty_block()})]
            } else if request.what.contains("/pods?") {
                vec![json!({"metadata": {"name": "p"}, "spec": {"nodeName": "n", "volumes": []}})]
            } else if request.what.contains("/kubevirt.io/") {
                return refusal(404);
            } else {
                Vec::new()
            };
            (200, page("1", "", &items))
        };
        let mut objects = Vec::new();
        let each = &mut |object: Value| objects.push(object);
        let done = server
            .during(collect_list(&store, None, each), answer)
            .await;
        let mark = "BlockAffinity=0,IPAMBlock=1,IPAMHandle=0,IPPool=0,Namespace=0,Node=0,Pod=1,\
                    Service=0";
        let metadata = done.expect("collected");
        let annotations = &metadata["annotations"];
        assert_eq!(
            annotations["ipam-operator/objects"], mark,
            "virtual machines are not served"
        );
        assert!(annotations["ipam-operator/collected-at"].is_string());
        let block = json!({"apiVersion": "projectcalico.org/v3", "kind": "IPAMBlock",
            "metadata": {"name": "10-0-0-0-30"}, "spec": empty_block()});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"},
            "spec": {"nodeName": "n"}, "status": {}});
        assert_eq!(objects, [block, pod]);
    }

    #[tokio::test(start_paused = true)]
    async fn workloads_are_listed_only_while_a_pool_is_closed() {
        for is_disabled in [false, true] {
            let spec = json!({"cidr": "10.0.0.0/24", "disabled": is_disabled});
            let mut server = Server::new();
            let store = server.store();
            let mut lists_workloads = false;
            let answer = |request: &ReceivedRequest| {
                lists_workloads |= request.what.contains("/deployments?");
                let pool = request.what.contains("/ippools?").then(|| row("p", &spec));
                (200, page("1", "", pool.as_slice()))
            };
            let mut kinds = Vec::new();
            let each = &mut |object: Value| kinds.push(object["kind"].clone());
            let done = server.during(collect(&store, None, each), answer).await;
            assert_eq!(done, Ok(()));
            assert_eq!(kinds, ["IPPool"]);
            assert_eq!(lists_workloads, is_disabled);
        }
    }
}
