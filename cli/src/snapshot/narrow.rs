//! Reads a cluster in up to three steps, each only if the one before does not answer the question:
//! the objects of one subject, all blocks with the pods of one node, and the whole cluster.
//!
//! | question | reads |
//! |---|---|
//! | `show --ip` | the block of the address, and its owner and node, by name |
//! | `explain` of an address, handle or VM | also the handle, its blocks, and the node's pods |
//! | `explain` of a pod or node | also the affinities and blocks of the node |
//! | `show --node` | all blocks, affinities, reservations and namespaces; the node and its pods |
//!
//! `show --node` also reads, by name, the pods that borrow from the node's blocks. `explain` of a
//! pod or node reads as much as `show --node` if a pod waits or there is no address. So does
//! `room --node`, if the node has pods and its pools select it.
//!
//! A narrow read can only show that an address is in use. The whole cluster, except the list of
//! handles, is read in these cases:
//!
//! * An address to be shown is leaked, cooling, uncertain or not allocated, or has two users.
//! * A pod of the node in question uses an address without an allocation.
//! * For `explain`, the pod or node of an allocation does not exist.
//!
//! # Requests
//!
//! For an address in use, `show --ip` and `explain` take at most four round trips and twelve
//! requests, including the detection of the API group.
//!
//! * The name of a block follows from the address and the block size of its pool, or the default
//!   size if no pool contains the address. If the block has another size, finding it takes one more
//!   round trip with twelve requests.
//! * A locked cluster with Calico's API server takes a few more requests, to make sure of the API
//!   group.
//! * If the affinities of a node have no labels, as before Calico v3.31, `explain` of a pod or node
//!   lists all affinities.
//! * Objects are read by name with `get`, or without that permission with `list`.
//! * Before Kubernetes 1.31, the API server reads all pods from etcd to find those of one node.
//!   `show --ip` needs that list only if the owner does not use the address.

use std::net::IpAddr;

use clap::Args;
use ipam::audit::AssignerHints;
use ipam::store::RowEvent;
use ipam::{HandleId, StoreError};
use ipam_inspect::ClusterRead;
use ipam_inspect::narrow::{self, Excerpt, Subject, has_served_pod};
use ipam_objects::Update;

use super::read::why_nothing_is_released;
use super::{ClusterClient, Loaded, OF_ASSIGNMENTS, Read, list_objects};
use crate::Error;
use crate::args::{ClusterArgs, GracePeriodArgs};
use crate::output::note;

/// Option to read the whole cluster for a question about one object.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct FullArgs {
    /// Always read the whole cluster, instead of only the related objects. This also finds other
    /// pods that report the same address or are waiting for one.
    #[arg(long)]
    pub full: bool,
}

/// Number of reads after which an address that changes during each of them is an error.
const ATTEMPTS: usize = 3;

/// What must still be read to answer a question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    Nothing,
    /// All blocks, and what decides whether the pods of this node get addresses.
    Room(String),
    Everything,
}

/// A question about one address, pod, node or handle.
pub(crate) struct Question<'a> {
    pub subject: Subject,
    /// Says what the objects that were read so far still lack.
    pub need: &'a dyn Fn(&Loaded) -> Need,
    /// The option `--full`, if the command has it. A note then says what was left out without it.
    pub full: Option<FullArgs>,
    pub judging: &'a GracePeriodArgs,
}

/// Turns a failure that the lists of the whole cluster may not meet into `None`. A server that fails
/// small requests is spared the large ones.
fn none_if_lists_may_work<T>(result: Result<T, StoreError>) -> Result<Option<T>, Error> {
    match result {
        Err(e @ StoreError::Unavailable(_)) => Err(e.into()),
        other => Ok(other.ok()),
    }
}

impl Question<'_> {
    /// Reads as much of a cluster as the question needs, and confirms the leaks that the answer
    /// shows if `read` says so.
    pub(super) fn answer(&self, args: &ClusterArgs, read: Read<'_>) -> Result<Loaded, Error> {
        if !read.confirms_leaks() {
            return self.read_once(args, read);
        }
        if let Subject::Verdict(ip) | Subject::Address(ip) = self.subject {
            return self.read_confirmed_address(args, read, ip);
        }
        let mut loaded = self.read_once(args, read)?;
        if !loaded.is_narrow() {
            loaded.confirm_leaks()?;
        }
        Ok(loaded)
    }

    /// Reads until an address shows no leak, or a confirmed one.
    fn read_confirmed_address(
        &self,
        args: &ClusterArgs,
        read: Read<'_>,
        ip: IpAddr,
    ) -> Result<Loaded, Error> {
        for _ in 0..ATTEMPTS {
            let mut loaded = self.read_once(args, read)?;
            loaded.cache.set_time(Some(self.judging.now()));
            if loaded.is_narrow() || !shows_leak(&loaded, ip) {
                return Ok(loaded);
            }
            // The second read removes an allocation that has changed, although the address may be
            // in use again.
            loaded.confirm_leaks()?;
            if loaded.cache.allocations_at(ip).next().is_some() {
                return Ok(loaded);
            }
        }
        Err(Error::Refused(format!(
            "{ip} or its owner changed during each of {ATTEMPTS} attempts to read it. Run the \
             command again"
        )))
    }

    /// Returns what a narrow read lacks. Only all pods show who assigns the addresses, if the few
    /// leave a doubt.
    fn need_beyond(&self, loaded: &Loaded) -> Need {
        if AssignerHints::are_needed(&loaded.cache) {
            return Need::Everything;
        }
        (self.need)(loaded)
    }

    /// Connects to the cluster, and takes the steps until one answers the question.
    fn read_once(&self, args: &ClusterArgs, read: Read<'_>) -> Result<Loaded, Error> {
        let wants_all = self.full.is_some_and(|option| option.full);
        let (cluster, first) = if wants_all || matches!(self.subject, Subject::Room(_)) {
            (ClusterClient::connect(args)?, None)
        } else {
            self.connect_and_read_subject(args)?
        };
        let need = match (&first, &self.subject) {
            (Some(loaded), _) => self.need_beyond(loaded),
            (None, Subject::Room(node)) if !wants_all => Need::Room(node.clone()),
            (None, _) => Need::Everything,
        };
        let enough = match need {
            Need::Nothing => first.inspect(|l| self.note_narrow(l, &cluster, &self.subject)),
            Need::Room(node) => self.read_room(&cluster, &node)?,
            Need::Everything => None,
        };
        let mut loaded = match enough {
            Some(loaded) => loaded,
            None => self.read_everything(&cluster, read)?,
        };
        loaded.cluster = Some(cluster);
        Ok(loaded)
    }

    /// Connects to the cluster, and reads the objects of the subject if that is possible. The
    /// requests that find the API group are part of that read.
    fn connect_and_read_subject(
        &self,
        args: &ClusterArgs,
    ) -> Result<(ClusterClient, Option<Loaded>), Error> {
        let mut found = Err(StoreError::Cancelled);
        let cluster = ClusterClient::connect_with(args, async |connection| {
            let now = self.judging.now();
            let read = narrow::read(connection, args.api_group, &self.subject, now).await?;
            found = read.found;
            Ok(read.store.group())
        })?;
        let loaded = found.and_then(|(excerpt, cache)| {
            let mut loaded = Loaded::new(excerpt.dump(&mut |_| {})?, cache);
            loaded.by_name.excerpt = Some(excerpt);
            Ok(loaded)
        });
        Ok((cluster, none_if_lists_may_work(loaded)?))
    }

    /// Reads all blocks, and one node with its pods. Returns `None` if that is not enough.
    fn read_room(&self, cluster: &ClusterClient, node: &str) -> Result<Option<Loaded>, Error> {
        let subject = Subject::Room(node.into());
        let mut loaded = list_objects(cluster, ClusterRead::of(OF_ASSIGNMENTS))?;
        loaded.cache.set_time(Some(self.judging.now()));
        let added = none_if_lists_may_work(add_subject(&mut loaded, cluster, &subject))?;
        let is_enough = added.is_some()
            && stands_for_cluster(&loaded, node)
            && self.need_beyond(&loaded) == Need::Nothing;
        if !is_enough {
            return Ok(None);
        }
        self.note_narrow(&loaded, cluster, &subject);
        Ok(Some(loaded))
    }

    /// Reads the whole cluster, and the handle that the subject may name.
    fn read_everything(&self, cluster: &ClusterClient, read: Read<'_>) -> Result<Loaded, Error> {
        let id = match &self.subject {
            Subject::Handle(id) => Some(id.clone()),
            Subject::Name(name) => Some(HandleId::new(name)),
            _ => None,
        };
        let handle = id.map(|id| cluster.wait(narrow::handle(&cluster.store, &id)));
        let mut loaded = list_objects(cluster, read.lists())?;
        loaded.by_name.handle = match handle {
            None | Some(Err(StoreError::NotServed(_) | StoreError::Undecodable(_))) => None,
            Some(handle) => handle?,
        };
        Ok(loaded)
    }

    /// Prints the notes of a narrow read that answers the question.
    fn note_narrow(&self, loaded: &Loaded, cluster: &ClusterClient, subject: &Subject) {
        if self.full.is_none() {
            return;
        }
        if let Some(row) = loaded.information()
            && let Some(text) = why_nothing_is_released(&Update::Cluster(Ok(RowEvent::Put(row))))
        {
            cluster.note_once(format!("note: {text}"));
        }
        let unread = unread_objects(subject);
        note(format_args!(
            "note: only the related objects were read. Add --full to also check {unread}"
        ));
    }
}

/// Says what a narrow read of a subject leaves out.
fn unread_objects(subject: &Subject) -> &'static str {
    match subject {
        Subject::Verdict(_) => "whether other blocks, pods or nodes have the same address",
        Subject::Room(_) => {
            "whether other nodes or their pods use the same addresses, or addresses that appear \
             free"
        }
        _ => {
            "opt-outs, the owner's addresses in other blocks (including leaks), and other nodes or \
             pods that report the same address or are waiting for it"
        }
    }
}

/// Adds the objects of a subject to those that were read.
fn add_subject(
    loaded: &mut Loaded,
    cluster: &ClusterClient,
    subject: &Subject,
) -> Result<(), StoreError> {
    let mut excerpt = Excerpt::new(&cluster.store);
    cluster.wait(excerpt.follow(subject, &mut loaded.cache))?;
    excerpt.add_to(&mut loaded.dump)?;
    loaded.by_name.excerpt = Some(excerpt);
    Ok(())
}

/// Returns whether a node and its pods can stand for the cluster in the questions where pods get
/// their addresses from, and of which families.
fn stands_for_cluster(loaded: &Loaded, node: &str) -> bool {
    let is_gone = !loaded.cache.has_node(node);
    // A pod on another node may disprove that the Tigera operator requires both families.
    let has_families = match loaded.dump.requests.default_families() {
        Some([true, true]) => true,
        Some(_) => !loaded.scope().requires_dual_stack(),
        None => false,
    };
    is_gone || (has_served_pod(&loaded.cache) && has_families)
}

/// Returns whether an address is leaked, or one that is released with it.
fn shows_leak(loaded: &Loaded, ip: IpAddr) -> bool {
    loaded.explanation(ip).allocation.is_some_and(|a| {
        let mut others = a.others.iter().chain(&a.sandbox);
        a.verdict.leak().is_some() || others.any(|(_, verdict)| verdict.leak().is_some())
    })
}
