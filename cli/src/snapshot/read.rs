//! The one way to read the objects of a cluster or dump.
//!
//! Each command reads only what its question needs, and asks only for consistent lists. Most also
//! read the pools and Calico's settings, and `-n` adds the namespaces. The module `narrow` describes
//! the questions about one address, pod, node or handle.
//!
//! | command | lists |
//! |---|---|
//! | `show`, `top` | blocks, reservations, pods, nodes and VMs; `show --blocks` also affinities |
//! | `show --no-pods` | blocks and reservations |
//! | `show --borrowed`, `diff`, `history` | blocks |
//! | `room` | blocks, affinities, reservations, pods and nodes, and if permitted namespaces |
//! | `stuck` | blocks, affinities, reservations, pods, nodes and namespaces |
//! | `adopt` | blocks, affinities, pods and nodes |
//!
//! Beyond the objects that `check` judges, `doctor` reads the stored CNI configurations and the
//! state of the operator, and if a pod waits, the Events of failed sandboxes. `stuck` reads these
//! three only if a pod waits. If `adopt` finds anything, it reads its lists again with the handles,
//! before its question and before its writes.

use std::path::PathBuf;

use ipam::RowEvent;
use ipam::audit::IpamScope;
use ipam_accounting::Inventory;
use ipam_client::lookup::PodAccess;
use ipam_diagnosis::Lock;
use ipam_dump::{CompleteKind, Dump, Topic, load_facts, notes_with_topics};
use ipam_inspect::hidden_pods::mark_hidden_pods;
use ipam_inspect::opt_outs::{OptOutAnnotations, OptOutReview};
use ipam_inspect::{ClusterRead, Kinds, hidden_pods};
use ipam_objects::Update;
use ipam_objects::networks::networks_in_files;
use ipam_objects::wire::ClusterDetails;

use super::{ClusterClient, Loaded, Question, not_judged, scope};
use crate::Error;
use crate::args::{InputArgs, NamespaceArgs};
use crate::output::note;
use crate::progress::Progress;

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

impl NamespaceArgs {
    /// Returns the kinds that show whether the selected namespace exists.
    pub(crate) fn kinds(&self) -> Kinds {
        match self.namespace {
            Some(_) => Kinds::NAMESPACES,
            None => Kinds::NONE,
        }
    }
}

/// Where the objects come from.
pub(crate) enum Source<'a> {
    /// The files of `--from`, or else the cluster that the options name.
    Input {
        args: &'a InputArgs,
        complete: &'a [CompleteKind],
    },
    /// The same for a command that judges no owner, and so has no use for `--complete`.
    Allocations(&'a InputArgs),
    /// A cluster to which the command has connected. It is never read narrowly.
    Connected(Box<ClusterClient>),
}

impl<'a> Source<'a> {
    /// Returns the source that the options name. Files count as complete for the kinds `complete`.
    pub(crate) fn input(args: &'a InputArgs, complete: &'a [CompleteKind]) -> Self {
        Self::Input { args, complete }
    }

    /// Returns the cluster behind a connection.
    pub(crate) fn connected(cluster: ClusterClient) -> Self {
        Self::Connected(Box::new(cluster))
    }
}

/// What is read of a cluster. Files are always read whole, and once.
///
/// There is no default: whether a leak is confirmed decides whether it may be shown as one.
#[derive(Clone, Copy)]
pub(crate) struct Read<'a> {
    /// The kinds that are listed if the whole cluster is read.
    pub kinds: Kinds,
    pub about: About<'a>,
    pub order: Order,
    pub leaks: Leaks,
}

/// What a read is about.
#[derive(Clone, Copy)]
pub(crate) enum About<'a> {
    Everything,
    /// One address, pod, node or handle, for which a few objects may be enough.
    One(&'a Question<'a>),
}

/// The order in which the kinds are listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    /// The fastest. The address of a pod that has just started may look leaked.
    Any,
    /// Blocks before their owners, so that a new allocation does not look leaked.
    BlocksFirst,
}

/// Whether a second read confirms the leaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leaks {
    /// Every leak is confirmed. An allocation that has changed meanwhile may be left out.
    Confirmed,
    /// Every allocation is kept. For a command that shows no leak, must see every allocation, or
    /// confirms leaks itself.
    Unconfirmed,
}

impl Read<'_> {
    /// For a command that rechecks each of its writes.
    pub(crate) const ALL_UNCONFIRMED: Self = Self {
        kinds: Kinds::ALL,
        about: About::Everything,
        order: Order::BlocksFirst,
        leaks: Leaks::Unconfirmed,
    };

    /// Returns whether a second read follows. Without pods, nothing counts as leaked.
    pub(super) fn confirms_leaks(&self) -> bool {
        self.leaks == Leaks::Confirmed && self.kinds.has(Kinds::PODS)
    }

    /// Returns the lists that make up the whole cluster.
    pub(super) fn lists(&self) -> ClusterRead {
        match self.order {
            Order::Any => ClusterRead::of(self.kinds),
            Order::BlocksFirst => ClusterRead::of(self.kinds).blocks_first(),
        }
    }
}

impl Loaded {
    /// Reads the objects of a cluster or of files. Prints notes to standard error, and also the
    /// progress if that is a terminal.
    ///
    /// # Errors
    /// The cluster cannot be read, or the files cannot be used or contain no IPAM objects.
    pub(crate) fn read(source: Source<'_>, read: Read<'_>) -> Result<Self, Error> {
        let args = match source {
            Source::Connected(cluster) => return read_whole_cluster(*cluster, read),
            Source::Input { args, complete } if !args.from.is_empty() => {
                return read_files(&args.from, complete, |_| true);
            }
            Source::Allocations(args) if !args.from.is_empty() => {
                return read_files(&args.from, &[], |topic| !topic.is_about_owners());
            }
            Source::Input { args, .. } | Source::Allocations(args) => &args.cluster,
        };
        let loaded = match read.about {
            About::One(question) => question.answer(args, read),
            About::Everything => {
                ClusterClient::connect(args).and_then(|cluster| read_whole_cluster(cluster, read))
            }
        };
        // Files would have done as well, and the message says so.
        loaded.map_err(|e| match e {
            Error::NoKubeconfig => Error::NoInput,
            e => e,
        })
    }
}

/// Reads all objects without a second read, for callers that judge them without a command.
///
/// # Errors
/// The cluster cannot be read, or the files cannot be used or contain no IPAM objects.
pub fn loaded(source: &InputArgs, complete: &[CompleteKind]) -> Result<Loaded, Error> {
    Loaded::read(Source::input(source, complete), Read::ALL_UNCONFIRMED)
}

fn read_whole_cluster(cluster: ClusterClient, read: Read<'_>) -> Result<Loaded, Error> {
    let mut loaded = list_objects(&cluster, read.lists())?;
    loaded.cluster = Some(cluster);
    if read.confirms_leaks() {
        loaded.confirm_leaks()?;
    }
    Ok(loaded)
}

/// Lists objects of a cluster once. The connection stays with the caller.
pub(crate) fn list_objects(cluster: &ClusterClient, lists: ClusterRead) -> Result<Loaded, Error> {
    let mut builder = Builder::default();
    let progress = Progress::new("objects read");
    let mut sink = |update: Update| {
        progress.add();
        builder.apply(&update);
    };
    let dump = cluster.wait(lists.run(&cluster.store, &mut sink));
    drop(progress);
    let dump = dump.map_err(|e| scope::unserved(cluster, e))?;
    let connection = cluster.store.connection();
    let access = cluster.wait(mark_hidden_pods(connection, &mut builder.cache));
    builder.notes.extend(hidden_pods::caveat(&access));
    let mut loaded = builder.finish(dump, |_| true, |text| cluster.note_once(text));
    loaded.pod_access = access;
    Ok(loaded)
}

/// Reads files. Blocks and handles stay in them: [`Loaded::rows`] reads those. `is_relevant`
/// chooses the notes about the dump that are printed.
fn read_files(
    paths: &[PathBuf],
    complete: &[CompleteKind],
    is_relevant: impl Fn(Topic) -> bool,
) -> Result<Loaded, Error> {
    let mut builder = Builder::default();
    let progress = Progress::new("objects read");
    let dump = load_facts(
        paths,
        complete,
        &mut |update| builder.apply(&update),
        &mut |n| progress.set(n),
    )?;
    drop(progress);
    if !shows_ipam(&dump, &builder.cache) {
        // The objects may be in a file that could not be read, which a note names.
        for (topic, text) in notes_with_topics(&dump) {
            if !topic.is_about_absence() {
                note(format!("note: {text}"));
            }
        }
        return Err(Error::NoIpam);
    }
    let is_unconfirmed = networks_in_files(&dump.requests).may_lack_pods;
    let access = PodAccess {
        is_unconfirmed,
        ..PodAccess::default()
    };
    builder.notes.extend(hidden_pods::caveat(&access));
    let mut loaded = builder.finish(dump, is_relevant, note);
    loaded.pod_access = access;
    Ok(loaded)
}

/// Returns whether a dump has IPAM objects, or shows that its cluster has or needs none.
fn shows_ipam(dump: &Dump, cache: &Inventory) -> bool {
    let has = |kind: &str| dump.counts.contains_key(kind);
    let ipam_kinds = ["IPAMBlock", "BlockAffinity", "IPAMHandle", "IPPool"];
    if ipam_kinds
        .into_iter()
        .any(|kind| has(kind) || dump.is_complete(kind))
    {
        return true;
    }
    // Calico may be installed, and leave the addresses to another plugin.
    let scope = IpamScope::of(cache, dump.missing, dump.capabilities().is_canal());
    has("ClusterInformation") && scope.of_cluster().is_some()
}

/// What the updates of a dump or cluster add up to.
#[derive(Default)]
struct Builder {
    cache: Inventory,
    opt_outs: OptOutAnnotations,
    review: OptOutReview,
    notes: Vec<String>,
}

impl Builder {
    fn apply(&mut self, update: &Update) {
        self.notes.extend(why_nothing_is_released(update));
        self.review.apply(update);
        match update {
            Update::OptOut(kind, name, says) => self.opt_outs.put(*kind, name, says.clone()),
            Update::Pool(RowEvent::Put(row)) => {
                self.opt_outs.put_pool_row(row);
            }
            _ => {}
        }
        update.apply(&mut self.cache);
    }

    fn finish(
        mut self,
        dump: Dump,
        is_relevant: impl Fn(Topic) -> bool,
        print_note: impl Fn(String),
    ) -> Loaded {
        self.cache.set_services(dump.services.clone());
        self.notes
            .extend(not_judged::notes_on_empty_lists(&self.cache));
        let of_dump = notes_with_topics(&dump)
            .filter(|(topic, _)| is_relevant(*topic))
            .map(|(_, text)| text);
        for text in of_dump.chain(self.notes.iter().map(String::as_str)) {
            print_note(format!("note: {text}"));
        }
        let mut loaded = Loaded::new(dump, self.cache);
        loaded.opt_outs = self.opt_outs;
        loaded.review = self.review;
        loaded
    }
}

/// Returns why the operator releases nothing in a cluster, if an update shows that.
pub(super) fn why_nothing_is_released(update: &Update) -> Option<String> {
    match update {
        Update::Cluster(Err(e)) => Some(format!("ClusterInformation cannot be decoded: {e}")),
        Update::Config(Err(e)) => Some(format!("the IPAM configuration cannot be decoded: {e}")),
        Update::Config(Ok(RowEvent::Put(row))) => row.value.validate_stored().err().map(|e| {
            format!(
                "the IPAM configuration is invalid, so the operator does not release addresses: \
                 {e}. To correct it, see `ipamctl configure --help`"
            )
        }),
        Update::Cluster(Ok(RowEvent::Put(row))) if row.value.ready == Some(false) => Some(format!(
            "the datastore is locked ({}), so pods that need an address cannot start, and the \
             operator does not release addresses",
            Lock::origin(&ClusterDetails::of(row).lock_reason)
        )),
        _ => None,
    }
}
