//! The command `drain`: shows what still uses a pool, how to move it, and whether the pool can be
//! deleted. Nothing is written to the cluster.
//!
//! On a cluster, the verdict "safe" takes two reads. The second begins after the pool was seen
//! disabled, so it cannot miss an address that was assigned between two lists of the first. If a pod
//! waits for an address, it begins only after an assignment that saw the pool enabled has had time
//! to end.

mod text;

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use ipam::Time;
use ipam_diagnosis::drain::{Drain, DrainInput, Stage};
use ipam_diagnosis::placement::Shortfall;
use ipam_diagnosis::{Command, Target};
use ipam_objects::text::pool_or_cidr;
use schemars::JsonSchema;
use serde::Serialize;

use crate::Error;
use crate::args::CommonArgs;
use crate::checked::CheckItem;
use crate::known::Known;
use crate::opt_outs::OptOutArgs;
use crate::output::{CommandResult, Item};
use crate::pool_users::{KINDS, read_networks, read_templates};
use crate::progress::Progress;
use crate::snapshot::{About, ClusterClient, Leaks, Loaded, Order, Read, Source};
use crate::watch::{WatchArgs, pause, watched_until_solved};

pub(crate) use ipam_diagnosis::drain::{DrainVerdict, Remedy, Resident};

/// Time in which a call of the CNI plugin ends, even if it has to retry.
const ASSIGNMENT: Duration = Duration::from_secs(5);

/// Arguments of `drain`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
This command changes nothing; it prints the commands for you to run. The exit status is 0 if \
     the pool can be deleted, and 2 otherwise. --watch stops as soon as the pool can be deleted.")]
pub struct DrainArgs {
    /// Name or CIDR of the pool.
    #[arg(value_name = "POOL", value_parser = pool_or_cidr)]
    pub pool: String,

    /// Name or CIDR of the destination pool, which the suggested annotations then request. Default:
    /// any other pool.
    #[arg(long, value_name = "POOL", value_parser = pool_or_cidr)]
    pub to: Option<String>,

    /// Assume that no pod template requests the pool. Use this if the dump has no templates or you
    /// cannot list workloads.
    #[arg(long)]
    pub skip_templates: bool,

    /// What is read, how it is judged, and how the result is printed.
    #[command(flatten)]
    pub common: CommonArgs<OptOutArgs>,

    /// Repetition.
    #[command(flatten)]
    pub watch: WatchArgs,
}

impl Item for Resident {
    const KIND: &'static str = "Resident";

    fn name(&self) -> String {
        let kind = self.kind.to_lowercase();
        let name = &self.name;
        match self.namespace.as_str() {
            _ if name.is_empty() => String::new(),
            "" => format!("{kind}/{name}"),
            namespace => format!("{kind}/{namespace}/{name}"),
        }
    }
}

/// Whether the other pools have enough free addresses, assuming that every pod stays on its node.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RoomElsewhere {
    /// Number of pods that would move to each pool.
    pub pods: BTreeMap<String, usize>,
    /// The missing addresses. A node on which nothing moves is listed with one missing address if
    /// it has no other pool for a new pod.
    pub shortfalls: Vec<Shortfall>,
    /// What `check` would report about the destination pools.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<CheckItem>,
}

/// How far a pool is drained, and what is left to do.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DrainSummary {
    /// Name of the pool.
    pub pool: String,
    /// CIDR of the pool.
    pub cidr: String,
    /// `enabled`, `disabled`, `deleting`, or `masked` if an overlapping pool takes precedence.
    pub state: &'static str,
    /// Whether the Tigera operator manages the pool.
    pub tigera_operator: bool,
    /// Number of its addresses that are allocated or in use.
    pub addresses: usize,
    /// Whether the pool can be deleted.
    pub verdict: DrainVerdict,
    /// Why the pool cannot be deleted.
    pub reasons: Vec<String>,
    /// Whether the other pools have enough free addresses; missing if nothing has to move, or if
    /// that is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub room: Option<RoomElsewhere>,
    /// What to do, in order.
    pub steps: Vec<Step>,
}

/// One step of a drain.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Step {
    /// What to do, and why.
    pub description: String,
    /// Commands for a POSIX shell; none if the step needs a decision.
    pub commands: Vec<String>,
    /// Commands that re-enable the pool. Run them only under the condition in the description.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub way_back: Vec<String>,
    /// The same, with commands that can be folded.
    #[serde(skip)]
    stage: Stage,
}

impl Step {
    fn new(stage: Stage, target: &Target) -> Self {
        let lines = |commands: &[Command]| commands.iter().map(|c| c.line(target)).collect();
        Self {
            description: stage.description.clone(),
            commands: lines(&stage.commands),
            way_back: stage
                .way_back
                .as_ref()
                .map_or_else(Vec::new, |way_back| lines(&way_back.commands)),
            stage,
        }
    }
}

impl DrainArgs {
    /// Returns the options of the printed commands. All are for the cluster, because a dump never
    /// shows what an earlier step has changed.
    fn target(&self) -> Target {
        Target {
            files: Vec::new(),
            ..self.common.opt_outs.target(&self.common.source)
        }
    }
}

fn assess(
    args: &DrainArgs,
    loaded: &Loaded,
    now: Time,
) -> Result<(Vec<Resident>, DrainSummary), Error> {
    let _progress = Progress::new("simulating the drain");
    let known = Known::of(loaded, now).with_requests(None)?;
    let facts = known.facts();
    let drain = Drain::plan(&DrainInput {
        facts,
        dump: &loaded.dump,
        is_live: loaded.cluster.is_some(),
        pool: &args.pool,
        to: args.to.as_deref(),
        templates: &read_templates(loaded, args.skip_templates),
        skip_templates: args.skip_templates,
        networks: &read_networks(loaded)?,
    })?;
    let target = args.target();
    let steps = drain
        .stages
        .into_iter()
        .map(|stage| Step::new(stage, &target));
    let summary = DrainSummary {
        pool: drain.pool,
        cidr: drain.cidr.to_string(),
        state: drain.state.as_str(),
        tigera_operator: drain.is_managed,
        addresses: drain.addresses,
        verdict: drain.verdict,
        reasons: drain.reasons,
        room: drain.room.map(|room| RoomElsewhere {
            findings: CheckItem::of_planned(&facts, &room.findings),
            pods: room.pods,
            shortfalls: room.shortfalls,
        }),
        steps: steps.collect(),
    };
    Ok((drain.residents, summary))
}

/// Runs the command.
///
/// # Errors
/// The objects cannot be loaded, or a pool does not exist or cannot be the target.
pub(crate) fn run(args: &DrainArgs) -> Result<CommandResult, Error> {
    let look = |loaded: &mut Loaded| {
        let now = args.common.now();
        loaded.cache.set_time(Some(now));
        // `ipamctl release` reports the problems of opt-outs itself.
        drop(args.common.opt_outs.apply(loaded)?);
        loaded.prepare_advice()?;
        assess(args, loaded, now)
    };
    watched_until_solved(&args.watch, || {
        let read = Read {
            kinds: KINDS,
            about: About::Everything,
            order: Order::Any,
            leaks: Leaks::Confirmed,
        };
        let mut first = Loaded::read(args.common.input(), read)?;
        let (mut residents, mut summary) = look(&mut first)?;
        let is_live = args.common.source.from.is_empty();
        if summary.verdict == DrainVerdict::Safe && is_live {
            let waits = first.dump.requests.waiting().next().is_some();
            if waits && let Some(cluster) = &first.cluster {
                cluster.wait(pause(ASSIGNMENT));
            }
            drop(first);
            // A confirmation may drop an allocation, and this verdict must see every one.
            let read = Read {
                kinds: KINDS,
                about: About::Everything,
                order: Order::BlocksFirst,
                leaks: Leaks::Unconfirmed,
            };
            let cluster = ClusterClient::connect(&args.common.source.cluster)?;
            let mut second = Loaded::read(Source::connected(cluster), read)?;
            (residents, summary) = look(&mut second)?;
        }
        let text = |screen: &_| text::text(&residents, &summary, is_live, &args.target(), screen);
        Ok(CommandResult {
            text: args
                .common
                .output
                .render_with(&residents, Some(&summary), text)?,
            problems: summary.verdict != DrainVerdict::Safe,
        })
    })
}
