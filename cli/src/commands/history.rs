//! The command `history`: shows who had an address at a past time, from the operator's log and the
//! present state.

mod logs;
mod result;
mod text;

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use chrono::Local;
use clap::Args;
use ipam::{Clock as _, SystemClock};
use ipam_accounting::{Inventory, Time};
use ipam_client::admin::OPERATOR;
use ipam_inspect::Kinds;
use ipam_inspect::tenancy::{
    Answer, Cause, Doubt, History, LogReader, Present, Subject, clock_correction,
};
use ipam_objects::text::{Moment, MomentError, ObjectKind, moment, namespace_name, to_rfc3339};
use ipnet::IpNet;

use self::logs::PodLogs;
use self::result::Period;
pub(crate) use self::result::{HistorySummary, TenancyRow};
use crate::Error;
use crate::args::InputArgs;
use crate::output::{CommandResult, OutputArgs, Screen, note};
use crate::snapshot::{About, Leaks, Loaded, Order, Read, Source};
use crate::target::TargetName;

/// Folders in which `chrono` looks for the zone that the variable `TZ` names.
const ZONE_FOLDERS: [&str; 4] = [
    "/usr/share/zoneinfo",
    "/share/zoneinfo",
    "/etc/zoneinfo",
    "/usr/share/lib/zoneinfo",
];

/// Arguments of `history`.
#[derive(Debug, Args)]
pub struct HistoryArgs {
    /// An IP address, a pod (`namespace/name`), a virtual machine (`vm:namespace/name`) or a node,
    /// even if it no longer exists. A plain name matches a node, or a pod in any namespace.
    #[arg(value_name = "ADDRESS|POD|NODE")]
    pub target: String,

    /// Namespace of the pod, if you specify only the pod's name.
    #[arg(short, long, value_name = "NAME", value_parser = namespace_name)]
    pub namespace: Option<String>,

    /// Time to look up, such as 2026-12-22T14:00:00Z, "2026-12-22 14:00 +01:00", "last tuesday
    /// 14:00" or "2h ago". The default time zone is the local one.
    #[arg(long, value_name = "TIME", value_parser = past_time, conflicts_with = "since")]
    pub at: Option<Moment>,

    /// Show only the allocation history since this time or day, such as 2026-12-22 or 7d.
    #[arg(long, value_name = "TIME", value_parser = past_time)]
    pub since: Option<Moment>,

    /// Read exported operator logs in addition to the logs of the operator's pods. Accepts files,
    /// directories and archives. `-` reads standard input.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    pub logs: Vec<PathBuf>,

    /// Read only --logs, without a cluster or dump. The result omits allocations that still exist.
    #[arg(long, requires = "logs", conflicts_with = "from")]
    pub logs_only: bool,

    /// When the --from dump was taken. Default: an unknown time after its newest allocation.
    #[arg(long, value_name = "TIME", value_parser = past_time, requires = "from")]
    pub dumped_at: Option<Moment>,

    /// Namespace of the operator. Required only if several namespaces contain operator pods.
    #[arg(long, value_name = "NAME", value_parser = namespace_name)]
    pub operator_namespace: Option<String>,

    /// Label selector for the operator's pods.
    #[arg(short = 'l', long, value_name = "SELECTOR", default_value = OPERATOR)]
    pub selector: String,

    /// Source of the present state.
    #[command(flatten)]
    pub source: InputArgs,

    /// Output options.
    #[command(flatten)]
    pub output: OutputArgs,
}

#[derive(Debug, thiserror::Error)]
enum TimeError {
    #[error(transparent)]
    Invalid(#[from] MomentError),
    #[error("{} is in the future. Check the date and the time zone", to_rfc3339(*.0))]
    Future(Time),
}

fn past_time(text: &str) -> Result<Moment, TimeError> {
    let now = SystemClock.now();
    let moment = moment(text, now, &Local)?;
    if moment.time > now {
        return Err(TimeError::Future(moment.time));
    }
    Ok(moment)
}

/// Returns the value of `TZ` if it names a zone that is not installed. `chrono` then takes another
/// one without a word.
fn unknown_zone() -> Option<String> {
    let value = std::env::var("TZ").ok()?;
    let name = value.trim_start_matches(':');
    let first = name.split(',').next()?;
    let is_rule = first.contains(|c: char| c.is_ascii_digit()) && !first.contains('/');
    let is_built_in = matches!(name, "" | "localtime" | "UTC" | "Etc/UTC" | "GMT");
    let is_installed = (ZONE_FOLDERS.iter()).any(|folder| Path::new(folder).join(name).is_file());
    (!is_rule && !is_built_in && !is_installed).then_some(value)
}

impl HistoryArgs {
    fn subject(&self) -> Result<Subject, Error> {
        let target = TargetName::parse(&self.target, self.namespace.as_deref());
        target.reject_malformed_address()?;
        if let Some(ip) = target.address {
            return Ok(Subject::Address(ip));
        }
        if target.name.is_empty() || target.text.parse::<IpNet>().is_ok() {
            return Err(Error::Address(target.text.into()));
        }
        let name = target.vm_name.unwrap_or(target.name);
        Ok(match (target.kind, target.with_namespace(name)) {
            (Some(ObjectKind::Node), _) => Subject::Node(name.into()),
            (Some(ObjectKind::Handle | ObjectKind::Pool | ObjectKind::Namespace), _) => {
                return Err(Error::Refused(format!(
                    "{} is not an address, pod or node. For a pod in a namespace with that name, \
                     add the prefix pod/",
                    target.text
                )));
            }
            (_, Some((namespace, name))) => Subject::Owner(format!("{namespace}/{name}")),
            (None, None) if target.vm_name.is_none() => Subject::Name(name.into()),
            (_, None) => Subject::Owner(name.into()),
        })
    }

    /// Checks what the parser cannot, and says which zone the times are taken to have.
    fn check(&self) -> Result<(), Error> {
        let has_stdin = |paths: &[PathBuf]| paths.iter().any(|path| path == Path::new("-"));
        if has_stdin(&self.logs) && has_stdin(&self.source.from) {
            let why = "only one of --logs and --from can read standard input";
            return Err(Error::Refused(why.into()));
        }
        let times = [
            ("--at", self.at),
            ("--since", self.since),
            ("--dumped-at", self.dumped_at),
        ];
        for (option, moment) in times {
            let Some(moment) = moment else { continue };
            if moment.is_day && option != "--since" {
                return Err(Error::Refused(format!(
                    "{option} needs a time of day, as in \"2026-12-22 14:00\". To specify a whole \
                     day, use --since"
                )));
            }
            if let Some(zone) = moment.assumed_zone {
                if let Some(name) = unknown_zone() {
                    return Err(Error::Refused(format!(
                        "{option} has no time zone, and TZ={name} is not an installed time zone. \
                         Add an offset such as +01:00 to the time"
                    )));
                }
                let time = to_rfc3339(moment.time);
                note(format_args!(
                    "note: {option} has no time zone, so it is read as local time (UTC{zone}), \
                     which is {time}"
                ));
            }
        }
        Ok(())
    }
}

/// The present state, which is that of some time between two.
struct State {
    loaded: Loaded,
    earliest: Time,
    latest: Time,
}

impl State {
    /// Returns `None` if only logs are to be read, or there is nothing else.
    fn read(args: &HistoryArgs) -> Result<Option<Self>, Error> {
        if args.logs_only {
            return Ok(None);
        }
        let read = Read {
            kinds: Kinds::BLOCKS.with(Kinds::POOLS),
            about: About::Everything,
            order: Order::Any,
            leaks: Leaks::Unconfirmed,
        };
        let before = SystemClock.now();
        let loaded = match Loaded::read(Source::Allocations(&args.source), read) {
            Err(Error::NoInput) if !args.logs.is_empty() => {
                note(
                    "note: no kubeconfig was found, so the result omits allocations that still \
                     exist",
                );
                return Ok(None);
            }
            loaded => loaded?,
        };
        let after = SystemClock.now();
        let newest = newest_allocation(&loaded.cache, after);
        let (earliest, latest) = match (&loaded.cluster, args.dumped_at) {
            (Some(cluster), _) => {
                let correction = clock_correction(cluster.store.connection().traffic().skew());
                (before + correction, after + correction)
            }
            (None, Some(dumped)) if dumped.time < newest => {
                return Err(Error::Refused(format!(
                    "--dumped-at is too early: the dump contains an allocation made at {}",
                    to_rfc3339(newest)
                )));
            }
            (None, Some(dumped)) => (dumped.time, dumped.time),
            (None, None) => (newest, after),
        };
        Ok(Some(Self {
            loaded,
            earliest,
            latest,
        }))
    }

    fn present(&self, subject: &Subject) -> Present<'_> {
        let Loaded { dump, cache, .. } = &self.loaded;
        let is_undecodable = match subject {
            Subject::Address(ip) => cache.undecodable_block_with(*ip).is_some(),
            _ => !cache.holds.blocks.is_empty(),
        };
        let may_lack = dump.missing.blocks || dump.gaps().contains(&"IPAMBlock");
        Present {
            cache,
            earliest: self.earliest,
            latest: self.latest,
            is_complete: !is_undecodable && !may_lack && !cache.holds.all_blocks,
        }
    }

    /// Returns whether there are pools, and neither they nor a block contain an address.
    fn is_foreign(&self, ip: IpAddr) -> bool {
        let cache = &self.loaded.cache;
        let pools: Vec<IpNet> = cache.tracker.pools().filter_map(|pool| pool.2).collect();
        !pools.is_empty()
            && !pools.iter().any(|cidr| cidr.contains(&ip))
            && cache.blocks_with(ip).next().is_none()
    }

    fn guid(&self) -> Option<String> {
        let guid = self.loaded.information()?.value.guid;
        (!guid.is_empty()).then_some(guid)
    }
}

/// Returns a time that a dump is not older than.
fn newest_allocation(cache: &Inventory, now: Time) -> Time {
    let slots = cache.blocks().flat_map(|(_, block)| block.slots.iter());
    let times = slots.filter_map(|slot| slot.recorded());
    let newest = times.filter(|time| *time <= now).max();
    newest.unwrap_or(Time::UNIX_EPOCH)
}

/// Refuses the logs of several clusters, unless the `own` one is known.
fn check_clusters(reader: &LogReader, own: Option<&str>) -> Result<(), Error> {
    let all = reader.clusters().iter().map(String::as_str);
    let others: Vec<&str> = all.filter(|guid| Some(*guid) != own).collect();
    let list = others.join(", ");
    match own {
        Some(own) if !others.is_empty() => note(format_args!(
            "note: ignoring log lines from other clusters ({list}), because this cluster has the \
             GUID {own}. To read the logs without a cluster, use --logs-only"
        )),
        None if others.len() > 1 => {
            return Err(Error::Refused(format!(
                "the logs come from several clusters ({list}). Pass the logs of only one cluster, \
                 or select a cluster with --context or --from"
            )));
        }
        _ => {}
    }
    Ok(())
}

/// Runs the command.
///
/// # Errors
/// The arguments are invalid, or the present state or a named log cannot be read.
pub(crate) fn run(args: &HistoryArgs) -> Result<CommandResult, Error> {
    let subject = args.subject()?;
    args.check()?;
    // The state comes first: the logs must reach up to it.
    let state = State::read(args)?;
    if let (Subject::Address(ip), Some(state)) = (&subject, &state)
        && state.is_foreign(*ip)
    {
        note(format_args!(
            "note: {ip} is not in any current pool. The allocation history does not cover node \
             addresses, which pods use with hostNetwork or natOutgoing"
        ));
    }
    let guid = state.as_ref().and_then(State::guid);
    let mut reader = LogReader::new(subject.clone(), guid.as_deref());
    let cluster = state.as_ref().and_then(|s| s.loaded.cluster.as_ref());
    let pods = cluster.map(|cluster| PodLogs::read(cluster, args, &mut reader));
    let pods = pods.transpose()?;
    logs::read_files(&args.logs, &mut reader)?;
    check_clusters(&reader, guid.as_deref())?;

    let present = state.as_ref().map(|state| state.present(&subject));
    let mut history = History::join(&reader, present);
    let period = match (args.at, args.since) {
        (Some(at), _) => Period::At(at.time),
        (None, since) => Period::Since(since.map(|since| since.time)),
    };
    let answer = |history: &History| match (&subject, period) {
        (Subject::Address(_), Period::At(time)) => Some(history.answer(time)),
        _ => None,
    };
    if let Some(pods) = pods
        && let Some(end) = awaited_end(answer(&history))
    {
        pods.follow(end, &mut reader, |reader| {
            history = History::join(reader, present);
            awaited_end(answer(&history)).is_none()
        });
    }

    let circumstances = text::Circumstances {
        has_lines: reader.has_lines(),
        has_state: state.is_some(),
        is_undated_dump: !args.source.from.is_empty() && args.dumped_at.is_none(),
        is_live: cluster.is_some(),
    };
    let answer = answer(&history);
    let rows = result::rows(&history, period);
    let mut summary = HistorySummary::new(&history, period, answer, circumstances);
    let zone = args.at.or(args.since).and_then(|time| time.assumed_zone);
    summary.assumed_zone = zone.map(|zone| zone.to_string());
    let reason = summary.reason.as_deref();
    let for_people = |screen: &Screen| match (&subject, period, answer) {
        (Subject::Address(ip), Period::At(time), Some(answer)) => {
            text::answer(*ip, &history, time, answer, reason, screen)
        }
        _ => text::list(&args.target, &history, period, reason, screen),
    };
    Ok(CommandResult {
        text: args.output.render_with(&rows, Some(&summary), for_people)?,
        problems: reason.is_some(),
    })
}

/// Returns the end of the logs, if only that keeps the answer unknown.
fn awaited_end(answer: Option<Answer>) -> Option<Time> {
    match answer? {
        Answer::Unknown(Doubt::Gap(gap)) if gap.cause == Cause::EndOfLogs => gap.from,
        _ => None,
    }
}
