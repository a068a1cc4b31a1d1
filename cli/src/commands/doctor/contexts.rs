//! The diagnoses of several clusters, side by side.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use clap::{ArgMatches, Args, FromArgMatches};
use console::measure_text_width;
use ipam_client::Access;
use ipam_client::connection::context_names;
use ipam_diagnosis::{Area, Command, Status, Step, Target};

use super::text::narrowed;
use super::{DiagnosedCluster, DoctorArgs, examine};
use crate::Error;
use crate::output::{CommandResult, Screen, TextTable, name_notes_of_thread, text as column};
use crate::progress::Progress;
use crate::steps::{sentence, steps_text};

/// Number of clusters that are read at once. Each needs the memory of a `check`.
const AT_ONCE: usize = 8;

/// All values of `--context`. It must come before the options of the cluster, which take the first.
#[derive(Clone, Debug, Default)]
pub struct Contexts(Vec<String>);

impl Contexts {
    pub(super) fn are_several(&self) -> bool {
        self.0.len() > 1
    }
}

impl FromArgMatches for Contexts {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut names = Vec::new();
        for name in matches.get_many::<String>("context").into_iter().flatten() {
            if !names.contains(name) {
                names.push(name.clone());
            }
        }
        Ok(Self(names))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for Contexts {
    fn augment_args(command: clap::Command) -> clap::Command {
        command
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        command
    }
}

/// Diagnoses each cluster. One that cannot be read is a row like the others.
pub(super) fn run(args: &DoctorArgs) -> Result<CommandResult, Error> {
    let names = if args.all_contexts {
        context_names(&Access {
            kubeconfig: args.source.cluster.kubeconfig.clone(),
            context: None,
        })?
    } else {
        args.contexts.0.clone()
    };
    if names.is_empty() {
        return Err(Error::Refused("the kubeconfig has no context".into()));
    }
    let clusters = examine_all(args, &names);
    let target = args.target(&args.source);
    Ok(CommandResult {
        text: args
            .output
            .render(&clusters, |screen| text(&clusters, &target, screen))?,
        problems: !clusters.iter().all(DiagnosedCluster::is_healthy),
    })
}

#[expect(
    clippy::disallowed_methods,
    reason = "each cluster has its own runtime, and decoding keeps a thread busy"
)]
fn examine_all(args: &DoctorArgs, names: &[String]) -> Vec<DiagnosedCluster> {
    let progress = Progress::new("clusters checked");
    let next = AtomicUsize::new(0);
    let done = Mutex::new(Vec::new());
    let work = || {
        loop {
            let at = next.fetch_add(1, Ordering::Relaxed);
            let Some(name) = names.get(at) else { break };
            let cluster = examine_one(args, name);
            progress.add();
            if let Ok(mut done) = done.lock() {
                done.push((at, cluster));
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..AT_ONCE.min(names.len()) {
            scope.spawn(work);
        }
    });
    let mut done = done.into_inner().unwrap_or_default();
    done.sort_by_key(|(at, _)| *at);
    done.into_iter().map(|(_, cluster)| cluster).collect()
}

fn examine_one(args: &DoctorArgs, context: &str) -> DiagnosedCluster {
    name_notes_of_thread(context);
    let mut source = args.source.clone();
    source.cluster.context = Some(context.into());
    match examine(args, &source) {
        Ok((_, diagnosis)) => {
            DiagnosedCluster::new(context.into(), &diagnosis, &args.target(&source))
        }
        Err(e) => DiagnosedCluster::unreadable(context.into(), ipam::error::chain(&e)),
    }
}

fn text(clusters: &[DiagnosedCluster], target: &Target, screen: &Screen) -> String {
    // No name is cut short, and no column is left out.
    let mut unlimited = *screen;
    unlimited.width = None;
    let mut out = areas_table(clusters).render(&unlimited);
    let width = out.lines().map(measure_text_width).max().unwrap_or(0);
    let shows_areas = screen.width.is_none_or(|room| width <= room);
    if !shows_areas {
        out = verdicts_table(clusters).render(&unlimited);
    }
    let screen = &narrowed(screen);
    let mut details = String::new();
    for cluster in clusters {
        let mut sentences = Vec::new();
        if !cluster.is_healthy() {
            let worst = cluster.problems.iter().find(|problem| problem.needs_person);
            let what = worst.map_or(&cluster.message, |problem| &problem.cause);
            sentences.push(sentence(what, '.'));
        }
        if !shows_areas {
            sentences.extend(states(cluster));
        }
        if !sentences.is_empty() {
            let text = format!("{}: {}", cluster.context, sentences.join(" "));
            details += screen.fold(&text, 2).trim_start_matches(' ');
        }
    }
    if !details.is_empty() {
        out += &format!("\n{details}");
    }
    let mut unwell = clusters.iter().filter(|cluster| !cluster.is_healthy());
    if let Some(first) = unwell.find(|cluster| !cluster.areas.is_empty()) {
        let target = Target {
            context: Some(first.context.clone()),
            ..target.clone()
        };
        let step = Step::run(
            "to see the suggested steps, check one cluster at a time",
            Command::ipamctl("doctor"),
        );
        out += &steps_text(&[step], &target, 0, screen);
    }
    out
}

fn areas_table(clusters: &[DiagnosedCluster]) -> TextTable<9> {
    let headers = [
        "CONTEXT",
        "VERDICT",
        "POOLS",
        "PODS",
        "CONFLICTS",
        "LEAKS",
        "NODES",
        "LOCK",
        "OPERATOR",
    ];
    let mut table = TextTable::new(headers.map(|header| column(header, 0)));
    for cluster in clusters {
        let [pools, pods, conflicts, leaks, nodes, lock, operator] =
            Area::ALL.map(|area| status(cluster, area).map_or("-", Status::word).to_owned());
        let name = cluster.context.clone();
        let verdict = cluster.verdict.to_owned();
        table.row([
            name, verdict, pools, pods, conflicts, leaks, nodes, lock, operator,
        ]);
    }
    table
}

fn verdicts_table(clusters: &[DiagnosedCluster]) -> TextTable<2> {
    let mut table = TextTable::new([column("CONTEXT", 0), column("VERDICT", 0)]);
    for cluster in clusters {
        table.row([cluster.context.clone(), cluster.verdict.to_owned()]);
    }
    table
}

/// The states of an area other than `ok`, the worst first.
const NOT_OK: [Status; 3] = [Status::Problem, Status::NotChecked, Status::Attention];

/// Returns a sentence for each state other than `ok`, with its areas: "PROBLEM: pools, leaks."
fn states(cluster: &DiagnosedCluster) -> Vec<String> {
    let mut sentences = Vec::new();
    for state in NOT_OK {
        let areas = Area::ALL.into_iter();
        let areas = areas.filter(|area| status(cluster, *area) == Some(state));
        let names = Vec::from_iter(areas.map(Area::as_str)).join(", ");
        if !names.is_empty() {
            sentences.push(sentence(&format!("{}: {names}", state.word()), '.'));
        }
    }
    sentences
}

/// Returns the state of an area; `None` if the cluster could not be read.
fn status(cluster: &DiagnosedCluster, area: Area) -> Option<Status> {
    let mut lines = cluster.areas.iter();
    let line = lines.find(|line| line.area == area.as_str())?;
    let mut states = NOT_OK.into_iter().chain([Status::Ok]);
    states.find(|state| state.as_str() == line.status)
}
