//! Reads a cluster in up to three steps, each only if the one before does not answer the question:
//! the objects of one subject, all blocks with the pods of one node, and the whole cluster.

use std::net::IpAddr;

use clap::Args;
use ipam::model::HandleKind;
use ipam::store::RowEvent;
use ipam::{HandleId, Row, StoreError};
use ipam_accounting::explain::{Explanation, UNREPORTED};
use ipam_inspect::narrow::{self, Excerpt, Subject, has_served_pod};
use ipam_inspect::{ClusterRead, Kinds};
use ipam_objects::Update;

use super::{ClusterClient, Loaded, loaded_kinds, obstacle, read_kinds, read_with};
use crate::Error;
use crate::args::{GracePeriodArgs, InputArgs, NamespaceArgs};
use crate::output::note;

/// Option to read the whole cluster for a question about one object.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct FullArgs {
    /// Read the whole cluster, although the objects of one address, pod, node or handle show that
    /// it is in use. This also finds other pods that report the same address or wait for one.
    #[arg(long)]
    pub full: bool,
}

/// The kinds that show how many addresses of each pool and block are leaked. The address of a
/// Service never is.
pub(crate) const LEAK_COUNTS: Kinds = Kinds::BLOCKS
    .with(Kinds::POOLS)
    .with(Kinds::RESERVATIONS)
    .with(Kinds::PODS)
    .with(Kinds::NODES)
    .with(Kinds::VMS);

/// The kinds that assignments read.
pub(crate) const OF_ASSIGNMENTS: Kinds = Kinds::BLOCKS
    .with(Kinds::AFFINITIES)
    .with(Kinds::POOLS)
    .with(Kinds::RESERVATIONS);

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

/// What was read by name.
#[derive(Debug, Default)]
pub(crate) struct ByName {
    /// The objects of a narrow read; `None` if all pods were read.
    pub excerpt: Option<Excerpt>,
    /// The handle that a question is about, in place of the list of all handles.
    handle: Option<Row<HandleKind>>,
}

/// A question about one address, pod, node or handle.
pub(crate) struct Question<'a> {
    pub source: &'a InputArgs,
    pub judging: &'a GracePeriodArgs,
    pub full: FullArgs,
    /// What to start with; `None` if only the whole cluster can answer.
    pub subject: Option<Subject>,
    /// The kinds that are read of the whole cluster.
    pub kinds: Kinds,
}

/// Turns a failure that the lists of the whole cluster may not meet into `None`. A server that fails
/// small requests is spared the large ones.
fn optional<T>(result: Result<T, StoreError>) -> Result<Option<T>, Error> {
    match result {
        Err(e @ StoreError::Unavailable(_)) => Err(e.into()),
        other => Ok(other.ok()),
    }
}

impl Question<'_> {
    /// Loads objects until `need` is content with them, and says what a narrow read has left out.
    ///
    /// # Errors
    /// Those of [`loaded_kinds`].
    pub fn load(&self, need: impl Fn(&Loaded) -> Need) -> Result<Loaded, Error> {
        let mut loaded = if self.source.from.is_empty() {
            self.read_confirmed(need).map_err(|e| match e {
                Error::NoKubeconfig => Error::NoInput,
                e => e,
            })?
        } else {
            loaded_kinds(self.source, &self.judging.complete, self.kinds)?
        };
        loaded.cache.set_time(Some(self.judging.now()));
        Ok(loaded)
    }

    /// Reads a cluster, and confirms the leaks that the answer shows.
    fn read_confirmed(&self, need: impl Fn(&Loaded) -> Need) -> Result<Loaded, Error> {
        let Some(Subject::Verdict(ip) | Subject::Address(ip)) = self.subject else {
            let mut loaded = self.read(need)?;
            if !loaded.is_narrow() {
                loaded.confirm(Vec::new())?;
            }
            return Ok(loaded);
        };
        for _ in 0..ATTEMPTS {
            let mut loaded = self.read(&need)?;
            loaded.cache.set_time(Some(self.judging.now()));
            if loaded.is_narrow() || !shows_leak(&loaded, ip) {
                return Ok(loaded);
            }
            // The second look removes an allocation that has changed, although the address may be
            // in use again.
            loaded.confirm(Vec::new())?;
            if loaded.cache.allocations_at(ip).next().is_some() {
                return Ok(loaded);
            }
        }
        Err(Error::Refused(format!(
            "{ip} or its owner has changed during each of {ATTEMPTS} reads: run the command again"
        )))
    }

    fn read(&self, need: impl Fn(&Loaded) -> Need) -> Result<Loaded, Error> {
        let args = &self.source.cluster;
        let (mut cluster, next) = match self.subject.as_ref().filter(|_| !self.full.full) {
            None => (ClusterClient::connect(args)?, Need::Everything),
            Some(Subject::Room(node)) => (ClusterClient::connect(args)?, Need::Room(node.clone())),
            Some(subject) => match self.of_subject(subject)? {
                (cluster, None) => (cluster, Need::Everything),
                (cluster, Some(loaded)) => match need(&loaded) {
                    Need::Nothing => return Ok(answer(loaded, cluster, subject)),
                    next => (cluster, next),
                },
            },
        };
        if let Need::Room(node) = next {
            let subject = Subject::Room(node);
            let mut loaded = read_kinds(cluster, OF_ASSIGNMENTS)?;
            cluster = loaded.cluster.take().expect("read from a cluster");
            let is_read =
                optional(extend(&mut loaded, &cluster, &subject, self.judging))? == Some(true);
            if is_read && need(&loaded) == Need::Nothing {
                return Ok(answer(loaded, cluster, &subject));
            }
        }
        let id = match &self.subject {
            Some(Subject::Handle(id)) => Some(id.clone()),
            Some(Subject::Name(name)) => Some(HandleId::new(name)),
            _ => None,
        };
        let handle = id.map(|id| cluster.wait(narrow::handle(&cluster.store, &id)));
        let mut loaded = read_with(cluster, ClusterRead::of(self.kinds))?;
        loaded.by_name.handle = match handle {
            None | Some(Err(StoreError::NotServed(_) | StoreError::Undecodable(_))) => None,
            Some(handle) => handle?,
        };
        Ok(loaded)
    }

    /// Connects to the cluster, and reads the objects of a subject if that is possible.
    fn of_subject(&self, subject: &Subject) -> Result<(ClusterClient, Option<Loaded>), Error> {
        let args = &self.source.cluster;
        let mut found = Err(StoreError::Cancelled);
        let cluster = ClusterClient::connect_with(args, async |connection| {
            let now = self.judging.now();
            let read = narrow::read(connection, args.api_group, subject, now).await?;
            found = read.found;
            Ok(read.store.group())
        })?;
        let loaded = found.and_then(|(excerpt, cache)| {
            let mut loaded = Loaded::new(excerpt.dump(&mut |_| {})?, cache);
            loaded.by_name.excerpt = Some(excerpt);
            Ok(loaded)
        });
        Ok((cluster, optional(loaded)?))
    }
}

/// Adds a node and its pods to all blocks. Returns whether these can stand for the cluster in
/// the questions where pods get their addresses from, and of which families.
fn extend(
    loaded: &mut Loaded,
    cluster: &ClusterClient,
    subject: &Subject,
    judging: &GracePeriodArgs,
) -> Result<bool, StoreError> {
    let mut excerpt = Excerpt::new(&cluster.store);
    loaded.cache.set_time(Some(judging.now()));
    cluster.wait(excerpt.follow(subject, &mut loaded.cache))?;
    excerpt.add_to(&mut loaded.dump)?;
    loaded.by_name.excerpt = Some(excerpt);
    let is_gone = matches!(subject, Subject::Room(node) if !loaded.cache.has_node(node));
    let has_families = loaded.dump.requests.default_families().is_some();
    Ok(is_gone || has_served_pod(&loaded.cache) && has_families)
}

/// Loads these kinds for a command that shows no verdict, and so needs no second look at leaks. With
/// `node`, the other nodes of a cluster and their pods are read only if `needs_others`.
///
/// # Errors
/// Those of [`loaded_kinds`].
pub(crate) fn unjudged(
    (source, judging): (&InputArgs, &GracePeriodArgs),
    kinds: Kinds,
    node: Option<&str>,
    needs_others: impl Fn(&Loaded) -> bool,
) -> Result<Loaded, Error> {
    if !source.from.is_empty() {
        return loaded_kinds(source, &judging.complete, kinds);
    }
    let mut cluster = super::connect(source)?;
    if let Some(subject) = node.map(|node| Subject::Room(node.into())) {
        let mut loaded = read_kinds(cluster, OF_ASSIGNMENTS)?;
        cluster = loaded.cluster.take().expect("read from a cluster");
        let is_read = optional(extend(&mut loaded, &cluster, &subject, judging))? == Some(true);
        if is_read && !needs_others(&loaded) {
            loaded.cluster = Some(cluster);
            return Ok(loaded);
        }
    }
    read_with(cluster, ClusterRead::of(kinds))
}

/// Returns whether an address is leaked, or one that is released with it.
fn shows_leak(loaded: &Loaded, ip: IpAddr) -> bool {
    loaded.explanation(ip).allocation.is_some_and(|a| {
        let mut others = a.others.iter().chain(&a.sandbox);
        a.verdict.leak().is_some() || others.any(|(_, verdict)| verdict.leak().is_some())
    })
}

/// Accepts a narrow read as the answer, and prints its notes.
fn answer(mut loaded: Loaded, cluster: ClusterClient, subject: &Subject) -> Loaded {
    let information = loaded.information().map(RowEvent::Put);
    if let Some(text) = information.and_then(|event| obstacle(&Update::Cluster(Ok(event)))) {
        cluster.note_once(format!("note: {text}"));
    }
    let unread = match subject {
        Subject::Verdict(_) => "other blocks, pods and nodes, which may have the same address",
        Subject::Room(_) => "other nodes and their pods, which may report the same addresses",
        _ => {
            "other blocks, which may have further addresses of the same owner, also leaked ones; \
             other nodes and their pods, which may report the same address or wait for it; opt-outs"
        }
    };
    note(format_args!("note: not read without --full: {unread}"));
    loaded.cluster = Some(cluster);
    loaded
}

impl NamespaceArgs {
    /// Returns the kinds that show whether the selected namespace exists.
    pub(crate) fn kinds(&self) -> Kinds {
        match self.namespace {
            Some(_) => Kinds::NAMESPACES,
            None => Kinds::NONE,
        }
    }
}

impl Loaded {
    /// Returns whether only some pods and nodes of a cluster were read.
    pub(crate) fn is_narrow(&self) -> bool {
        self.by_name.excerpt.is_some()
    }

    /// Explains an address, with evidence that claims nothing about objects that were not read.
    pub(crate) fn explanation(&self, ip: IpAddr) -> Explanation {
        let mut explanation = Explanation::of(&self.cache, ip);
        if let Some(allocation) = explanation.allocation.as_mut().filter(|_| self.is_narrow()) {
            let facts = allocation.evidence.iter_mut();
            let unreported = facts.filter(|fact| *fact == UNREPORTED);
            unreported.for_each(|fact| fact.push_str(" that was read"));
        }
        explanation
    }

    /// Returns a handle. Of a cluster, only those are known that the question is about.
    pub(crate) fn handle(&self, id: &HandleId) -> Option<Row<HandleKind>> {
        let named = self.by_name.handle.clone().filter(|row| row.key == *id);
        named.or_else(|| self.rows().find(id))
    }
}
