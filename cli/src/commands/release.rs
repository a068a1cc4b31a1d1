//! The command `release`: releases leaked addresses, handles without addresses, and the empty
//! blocks of deleted nodes.
//!
//! # Guarantees
//!
//! * An address is released only if the rules of `judge` prove that it is not used, with the same
//!   guards as in the operator. No option overrides this.
//! * The pods, nodes and virtual machines concerned are read again immediately before the write.
//! * Nothing is released while a proxy is known to hide the pods of a namespace.
//! * The write takes effect only on exactly the allocation that was judged.
//! * What `--all-leaked` has chosen is released only if a second read, two minutes later, finds the
//!   same allocation still leaked, and neither read shows its node in a mass departure.
//! * After SIGINT or SIGTERM, no further block is written, and what was released is recorded.
//!
//! # Batches
//!
//! Any pod may report any address, so each batch of 500 addresses needs the whole cluster anew.
//! Where a read is slow, `refresh` takes the changes from short watches instead.
//!
//! A handle may span several batches, and each of them rechecks all owners of the handle. One
//! owner that has returned keeps the whole handle, and an earlier recheck would not show that
//! owner.

mod all_leaked;
mod candidates;
mod empty_blocks;
mod events;
mod evidence;
mod refresh;
mod reports;
mod results;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::time::Duration;

use chrono::TimeDelta;
use clap::{ArgGroup, Args};
use ipam::error::chain;
use ipam::{ErrorClass, KnownHandles, MonotonicClock, Outcome as Released, Release};
use ipam_accounting::plural::quantity;
use ipam_inspect::recheck::LiveEvidence;
use ipam_objects::text::duration;

use self::candidates::{Candidate, Decision, Expected, decide};
use self::events::Events;
use self::evidence::Circumstances;
use self::refresh::{Refresher, read};
use self::results::{table, text};
use crate::Error;
use crate::args::{ClusterArgs, WriteArgs, addresses_of};
use crate::checked::FilterArgs;
use crate::checked::report::LeakedHandle;
use crate::opt_outs::OptOutArgs;
use crate::output::{CommandResult, OutputArgs, OutputFormat, Screen, note, note_lines};
use crate::signals::{interruptible, is_interrupted};
use crate::snapshot::{ClusterClient, Loaded, NotJudged};
use crate::user::confirmed;

pub(crate) use self::results::{ReleaseResult, ReleaseStatus};

/// Arguments of `release`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
An address is leaked if its owner no longer exists or no longer uses it. The command refuses \
addresses that are in use, have an uncertain status, or are protected by an opt-out. The \
operator's grace period, circuit breaker and rate limit do not apply. The command asks for \
confirmation, checks each owner again just before the release, and skips any allocation that has \
changed. Releases are recorded as Kubernetes Events.")]
#[command(mut_arg("only", |only| only.hide(true)))]
#[command(group(
    ArgGroup::new("selection")
        .args(["all_leaked", "node", "namespace", "all_namespaces", "pool", "kind", "only"])
        .multiple(true)
        .conflicts_with_all(["addresses", "ip", "from_report", "unowned"])
        .requires("all_leaked")
))]
pub struct ReleaseArgs {
    /// Addresses to release.
    #[arg(value_name = "ADDRESS", required_unless_present_any = ["ip", "from_report", "all_leaked", "empty_blocks"])]
    pub addresses: Vec<String>,

    /// Address to release, as in calicoctl.
    #[arg(long, value_name = "ADDRESS", hide = true)]
    pub ip: Vec<String>,

    /// Release all leaked addresses that match the filters and are still leaked two minutes later.
    /// If most nodes (and at least two) are missing, their addresses are not released.
    #[arg(long)]
    pub all_leaked: bool,

    /// Release the empty blocks of deleted nodes so that other nodes can claim them, and finish
    /// such releases that were interrupted. If most nodes (and at least two) are missing, their
    /// blocks are not released.
    #[arg(long, conflicts_with_all = ["addresses", "ip", "from_report", "unowned", "selection"])]
    pub empty_blocks: bool,

    /// Time between the two reads of --all-leaked, which tests shorten.
    #[arg(long, hide = true, env = "IPAMCTL_SECOND_READ_AFTER", value_name = "DURATION",
        value_parser = duration, default_value = "2m")]
    pub second_read_after: TimeDelta,

    /// Time that the lists of a read count as having taken, by which tests pose as a large cluster.
    #[arg(long, hide = true, value_name = "DURATION", value_parser = duration)]
    pub assume_read_takes: Option<TimeDelta>,

    /// Release the leaked addresses and handles listed in a report from `ipamctl check --report
    /// FILE` or `calicoctl ipam check -o`. With several reports, an entry must be leaked in all of
    /// them. The datastore must be locked.
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["addresses", "ip"])]
    pub from_report: Vec<PathBuf>,

    /// Continue even if the operator's opt-outs are invalid or unreadable, a report is for another
    /// Calico version, or --from-report is used without a lock. Addresses that are in use or have a
    /// known opt-out are still refused.
    #[arg(long)]
    pub force: bool,

    /// Also release addresses that have no pod, tunnel or virtual machine recorded as their owner.
    /// ipamctl cannot prove that these addresses are unused, so verify that first. Addresses that a
    /// pod, node or Service reports are still refused.
    #[arg(long, conflicts_with = "from_report")]
    pub unowned: bool,

    /// Further opt-outs.
    #[command(flatten)]
    pub opt_outs: OptOutArgs,

    /// Confirmation.
    #[command(flatten)]
    pub write: WriteArgs,

    /// Which leaks `--all-leaked` releases.
    #[command(flatten)]
    pub filter: FilterArgs,

    /// The cluster to connect to.
    #[command(flatten)]
    pub cluster: ClusterArgs,

    /// Output options.
    #[command(flatten)]
    pub output: OutputArgs,
}

/// Number of addresses that are released together. All objects are brought up to date before each
/// batch but the first: a pod that has started since may report an address of the batch.
const BATCH: usize = 500;

/// Age from which the first read is not used for a release, for example because the confirmation
/// took long.
const STALE_AFTER: Duration = Duration::from_secs(10);

/// Sorts the decisions into what can be released and the results for everything else.
fn partition_decisions(decisions: Vec<Decision>) -> (Vec<Candidate>, Vec<ReleaseResult>) {
    let mut release = Vec::new();
    let mut kept = Vec::new();
    for decision in decisions {
        match decision {
            Decision::Release(candidate) => release.push(candidate),
            Decision::Keep(result) => kept.push(result),
        }
    }
    (release, kept)
}

/// What the user asks to release, before it is judged.
struct Wanted {
    addresses: Vec<Expected>,
    handles: Vec<LeakedHandle>,
}

/// Runs the command.
///
/// # Errors
/// An argument or report is invalid, the cluster cannot be read, or the release cannot be
/// confirmed.
pub(crate) fn run(args: &ReleaseArgs) -> Result<CommandResult, Error> {
    let named = addresses_of(args.addresses.iter().chain(&args.ip))?;
    let cluster = ClusterClient::connect_to_write(&args.cluster, args.write.dry_run)?;
    let mut loaded = read(cluster)?;
    let read_at = MonotonicClock::start();
    args.opt_outs.apply(&mut loaded)?.accept(args.force)?;
    if args.empty_blocks {
        return empty_blocks::run(args, loaded, &read_at);
    }
    let mut results = Vec::new();
    let mut not_judged = NotJudged::default();
    let wanted = if args.all_leaked {
        let selection = all_leaked::selected(&loaded, &args.filter)?;
        not_judged = selection.not_judged;
        Wanted {
            addresses: selection.leaked,
            handles: Vec::new(),
        }
    } else if args.from_report.is_empty() {
        Wanted {
            addresses: named.into_iter().map(Expected::any).collect(),
            handles: Vec::new(),
        }
    } else {
        reports::leaked_in_all(&loaded, &args.from_report, args.force, &mut results)?
    };
    let circumstances = Circumstances::read(args, &loaded)?;
    let decisions = decide(
        &loaded,
        &LiveEvidence::cached(&loaded.cache),
        &wanted.addresses,
        &circumstances,
    );
    let (candidates, kept) = partition_decisions(decisions);
    all_leaked::note_mass_departure(&circumstances);
    results.extend(kept);
    let handles = reports::not_opted_out(&loaded, wanted.handles, &mut results);
    if args.write.dry_run {
        let status = ReleaseStatus::WouldRelease;
        for candidate in &candidates {
            results.push(ReleaseResult::for_candidate(
                candidate,
                status,
                &candidate.why,
            ));
        }
        results.extend(handles.iter().map(|handle| handle.result(status, "")));
        return render_results(args, results, &not_judged);
    }
    let has_work = !candidates.is_empty() || !handles.is_empty();
    let interval = args.second_read_after.to_std().unwrap_or_default();
    if args.all_leaked && has_work {
        all_leaked::warn_if_shortened(interval);
    }
    if !args.write.yes && has_work && !ask_to_release(args, &candidates, &handles)? {
        return Ok(CommandResult::done("Nothing was released.\n"));
    }
    let mut is_recent = read_at.elapsed() < STALE_AFTER;
    if args.all_leaked && has_work {
        all_leaked::wait_for_second_read(
            cluster_of(&loaded)?,
            &read_at,
            interval,
            candidates.len(),
        );
        is_recent = false;
    }
    let kept = results.len();
    if let Err(e) = release_all(
        args,
        loaded,
        is_recent,
        circumstances,
        &candidates,
        &handles,
        &mut results,
    ) {
        // The results so far must not be lost.
        let done = results.len() - kept;
        let why = not_released(&e);
        let rest = candidates.iter().skip(done);
        results.extend(rest.map(|c| ReleaseResult::for_candidate(c, ReleaseStatus::Failed, &why)));
        results.extend(
            handles
                .iter()
                .map(|handle| handle.result(ReleaseStatus::Failed, &why)),
        );
    }
    render_results(args, results, &not_judged)
}

/// Shows what is to be released, and returns whether the user agrees.
fn ask_to_release(
    args: &ReleaseArgs,
    candidates: &[Candidate],
    handles: &[LeakedHandle],
) -> Result<bool, Error> {
    let address_rows = candidates.iter().map(|c| {
        // The evidence takes several lines, and all leaks may be thousands.
        let reason = if args.all_leaked { &c.why } else { &c.evidence };
        ReleaseResult::for_candidate(c, ReleaseStatus::Leaked, reason)
    });
    let handle_rows = handles
        .iter()
        .map(|handle| handle.result(ReleaseStatus::Leaked, "has no address"));
    let rows: Vec<ReleaseResult> = address_rows.chain(handle_rows).collect();
    note_lines(&table(&rows, &Screen::of(&args.output)));
    let objects = if handles.is_empty() {
        quantity(rows.len(), "address", "addresses")
    } else {
        quantity(rows.len(), "object", "objects")
    };
    confirmed(&format!("Release {objects}?"))
}

/// Releases the candidates in batches, then the handles, and adds the result of each. `is_recent`
/// tells whether the objects need not be read again before the first batch.
fn release_all(
    args: &ReleaseArgs,
    mut loaded: Loaded,
    mut is_recent: bool,
    mut circumstances: Circumstances,
    candidates: &[Candidate],
    handles: &[LeakedHandle],
    results: &mut Vec<ReleaseResult>,
) -> Result<(), Error> {
    let mut events = Events::default();
    let mut refresher = Refresher::new(args);
    let mut known = KnownHandles::default();
    let mut batches = candidates.chunks(BATCH).peekable();
    while let Some(batch) = batches.next() {
        require_uninterrupted()?;
        if !is_recent {
            let is_last = batches.peek().is_none();
            // The handles come after the last batch, and are judged by the stored rows.
            loaded = if is_last && !handles.is_empty() {
                refresher.read(loaded)?
            } else {
                refresher.refresh(loaded, is_last)?
            };
            let problems = args.opt_outs.apply(&mut loaded)?;
            problems.require_complete(args.force)?;
            circumstances = Circumstances::read(args, &loaded)?;
            require_uninterrupted()?;
        }
        is_recent = false;
        let of_batch = release_batch(&loaded, batch, &circumstances, &mut known)?;
        events.record(cluster_of(&loaded)?, &of_batch);
        results.extend(of_batch);
    }
    require_uninterrupted()?;
    let of_handles = reports::release_handles(&loaded, handles)?;
    events.record(cluster_of(&loaded)?, &of_handles);
    results.extend(of_handles);
    Ok(())
}

fn require_uninterrupted() -> Result<(), Error> {
    if is_interrupted() {
        return Err(Error::Interrupted);
    }
    Ok(())
}

fn not_released(why: &Error) -> String {
    format!("not released: {}", chain(why))
}

/// Returns the reason for a call of the library that has failed.
fn failure(e: &ipam::Error) -> String {
    if e.class() == ErrorClass::Cancelled {
        not_released(&Error::Interrupted)
    } else {
        chain(e)
    }
}

fn cluster_of(loaded: &Loaded) -> Result<&ClusterClient, Error> {
    loaded.cluster.as_ref().ok_or(Error::NoKubeconfig)
}

fn render_results(
    args: &ReleaseArgs,
    mut results: Vec<ReleaseResult>,
    not_judged: &NotJudged,
) -> Result<CommandResult, Error> {
    results.sort_by(|a, b| a.object.cmp(&b.object));
    let was_named = !args.all_leaked && !args.empty_blocks;
    let has_problem = results.iter().any(|row| row.is_problem(was_named));
    if let Some(sentence) = not_judged.sentence()
        && !matches!(args.output.output, OutputFormat::Table | OutputFormat::Wide)
    {
        note(format_args!("note: {sentence}"));
    }
    let result = CommandResult {
        text: args.output.render(&results, |screen| {
            if was_named || !results.is_empty() {
                text(&results, screen)
            } else if args.empty_blocks {
                "Found no empty blocks on deleted nodes.\n".into()
            } else {
                "Found no leaked addresses to release.\n".into()
            }
        })?,
        problems: has_problem || !not_judged.0.is_empty(),
    };
    Ok(not_judged.append_to(result, &args.output))
}

/// Reads the owners of these allocations again, judges them again, and releases exactly those that
/// are still leaked.
fn release_batch(
    loaded: &Loaded,
    batch: &[Candidate],
    circumstances: &Circumstances,
    known: &mut KnownHandles,
) -> Result<Vec<ReleaseResult>, Error> {
    let cluster = cluster_of(loaded)?;
    let fresh = evidence::recheck(loaded, cluster, batch.iter().map(|candidate| candidate.ip));
    let wanted: Vec<Expected> = batch.iter().map(Candidate::expected).collect();
    let (candidates, mut results) =
        partition_decisions(decide(loaded, &fresh, &wanted, circumstances));
    let exact: Vec<Release> = candidates.iter().map(Candidate::release).collect();
    let ipam = loaded.releasing_client(interruptible(cluster.store.clone()));
    let ipam = ipam.without_cleanup();
    let report = match cluster.wait(ipam.release_ips_with_handles(&exact, known)) {
        Err(e) if e.class() == ErrorClass::Cancelled => return Err(Error::Interrupted),
        report => report?,
    };
    for (handle, error) in &report.handles_behind {
        note(format_args!(
            "note: the address count of handle {handle} could not be updated ({error})"
        ));
    }
    results.extend(candidates.iter().map(|c| {
        let (result, reason) = match report.outcomes.get(&c.ip) {
            Some(Released::Released) => (ReleaseStatus::Released, c.why.clone()),
            Some(Released::AlreadyFree) | None => (
                ReleaseStatus::NotAssigned,
                "the address was released by another client".into(),
            ),
            Some(Released::Stale(_)) => (
                ReleaseStatus::Refused,
                "the address was allocated again in the meantime".into(),
            ),
            Some(Released::Failed(e)) => (ReleaseStatus::Failed, failure(e)),
            Some(Released::Unknown(e)) => (
                ReleaseStatus::Failed,
                format!("the address may have been released: {}", chain(e)),
            ),
        };
        ReleaseResult {
            // The only refusal here is that of an address with a new allocation.
            is_routine: true,
            ..ReleaseResult::for_candidate(c, result, reason)
        }
    }));
    Ok(results)
}
