//! The command `adopt`: records addresses again that pods and tunnels use without an allocation.
//!
//! The rules and their guarantees are those of [`ipam_inspect::adoption`].

mod result;

use std::collections::BTreeSet;
use std::net::IpAddr;

use clap::Args;
use futures::executor::block_on;
use ipam::Family;
use ipam::pools::{enabled, pool_for};
use ipam_accounting::plural::quantity;
use ipam_inspect::adoption::{Case, Outcome, SETTLED, Survey};
use ipam_inspect::client::like_calico;
use ipam_inspect::{Kinds, adoption};

use self::result::Results;
use crate::Error;
use crate::args::{InputArgs, WriteArgs};
use crate::assigner::AssignerArgs;
use crate::checked::FilterArgs;
use crate::output::{CommandResult, OutputArgs, Screen, note, note_lines};
use crate::snapshot::{About, ClusterClient, Leaks, Loaded, Order, Read, Source};
use crate::user::confirmed;
use crate::watch::pause;

pub(crate) use self::result::{AdoptionResult, AdoptionStatus, AdoptionSummary};

/// Arguments of `adopt`.
#[derive(Debug, Args)]
#[command(mut_arg("only", |a| a.hide(true)))]
#[command(after_long_help = "\
After an etcd restore, a block deletion or an incorrect release, pods and tunnels can be using \
addresses that Calico IPAM considers unallocated. The command asks for confirmation, reads all \
pods again, and allocates each address to the pod or tunnel that uses it. It never takes an \
address from another owner, and lists the pods to restart instead. A lost block is restored with \
all its addresses, regardless of filters. The command requires no lock and is safe to repeat.")]
pub struct AdoptArgs {
    /// Confirmation.
    #[command(flatten)]
    pub write: WriteArgs,

    /// Who assigns the addresses.
    #[command(flatten)]
    pub assigner: AssignerArgs,

    /// The cluster, or files for a dry run.
    #[command(flatten)]
    pub source: InputArgs,

    /// Selection of the addresses.
    #[command(flatten)]
    pub filter: FilterArgs,

    /// Output options.
    #[command(flatten)]
    pub output: OutputArgs,
}

/// The kinds that decide about an adoption. The second read lists the handles, if it needs them.
const KINDS: Kinds = Kinds::BLOCKS
    .with(Kinds::AFFINITIES)
    .with(Kinds::POOLS)
    .with(Kinds::PODS)
    .with(Kinds::NODES);

fn read(args: &AdoptArgs) -> Result<Loaded, Error> {
    let source = if args.source.from.is_empty() {
        let cluster = ClusterClient::connect_to_write(&args.source.cluster, args.write.dry_run)?;
        Source::connected(cluster)
    } else if args.write.dry_run {
        Source::input(&args.source, &[])
    } else {
        let why = "a dump cannot be modified. Add --dry-run, or remove --from";
        return Err(Error::Refused(why.into()));
    };
    let read = Read {
        kinds: KINDS.with(args.filter.scope.kinds()),
        about: About::Everything,
        order: Order::Any,
        leaks: Leaks::Unconfirmed,
    };
    let mut loaded = Loaded::read(source, read)?;
    loaded.state_assigner(args.assigner.assigned_by);
    Ok(loaded)
}

/// Runs the command.
///
/// # Errors
/// The objects cannot be read, it is uncertain who assigns the addresses, or the adoption cannot be
/// confirmed.
pub(crate) fn run(args: &AdoptArgs) -> Result<CommandResult, Error> {
    let loaded = read(args)?;
    args.filter.require_known(&loaded)?;
    loaded.require_assigner()?;
    loaded.note_scope();
    if loaded.pools().is_empty() {
        note("note: there is no IP pool, and only addresses in a pool can be adopted");
    }
    let survey = loaded.survey_users();
    let is_selected = |case: &Case| args.filter.selects_case(&loaded, case);
    let results = match &loaded.cluster {
        None => {
            let plan = block_on(adoption::plan(&loaded.rows(), &loaded.dump, survey))?;
            Results::of_plan(&plan, is_selected, AdoptionStatus::WouldAdopt)
        }
        Some(cluster) => match on_cluster(args, &loaded, cluster, survey, is_selected)? {
            Some(results) => results,
            None => return Ok(CommandResult::done("Nothing was adopted.\n")),
        },
    };
    // Otherwise the warning has come before the question.
    if args.write.yes || args.write.dry_run {
        warn_of_other_sizes(&loaded, &results);
    }
    let not_judged = loaded.not_judged(&["Pod", "Node", "IPAMBlock", "IPPool"]);
    results.render(args, not_judged)
}

/// Plans or makes the adoption. Returns `None` if the user does not agree.
fn on_cluster(
    args: &AdoptArgs,
    loaded: &Loaded,
    cluster: &ClusterClient,
    survey: Survey,
    is_selected: impl Fn(&Case) -> bool,
) -> Result<Option<Results>, Error> {
    let store = &cluster.store;
    let mut cases = survey.cases.iter().filter(|case| is_selected(case));
    if cases.any(|case| case.obstacle.is_none() || case.is_in_doubt()) && !args.write.dry_run {
        cluster.wait(pause(SETTLED.saturating_sub(loaded.dump.age())));
    }
    let mut shown = BTreeSet::new();
    if !args.write.yes {
        let plan = cluster.wait(adoption::plan(store, store, survey.clone()))?;
        let status = if args.write.dry_run {
            AdoptionStatus::WouldAdopt
        } else {
            AdoptionStatus::Unallocated
        };
        let planned = Results::of_plan(&plan, &is_selected, status);
        if args.write.dry_run || !planned.has_writes() {
            return Ok(Some(planned));
        }
        warn_of_other_sizes(loaded, &planned);
        if !ask_to_adopt(args, &planned)? {
            return Ok(None);
        }
        shown.extend(planned.addresses());
    }
    let cases = survey.cases.iter();
    let wanted: BTreeSet<IpAddr> = if args.write.yes {
        let selected = cases.filter(|case| is_selected(case));
        selected.map(|case| case.ip).collect()
    } else {
        shown.clone()
    };
    let ipam = like_calico(store.clone(), loaded.clock());
    let is_wanted = |case: &Case| wanted.contains(&case.ip);
    let mut report = cluster.wait(adoption::adopt(&ipam, store, survey, &is_wanted))?;
    for text in &report.notes {
        note(format_args!("note: {text}"));
    }
    // On a busy cluster, the first read always shows some pods that were just starting or ending.
    report
        .addresses
        .retain(|row| row.outcome != Outcome::Changed || shown.contains(&row.case.ip));
    Ok(Some(Results::of_report(report)))
}

/// Warns of each restored block that its pool does not recognise, and thus does not protect.
fn warn_of_other_sizes(loaded: &Loaded, results: &Results) {
    for block in results.restored_blocks() {
        let pools = enabled(&loaded.pools(), Family::of(block));
        if let Some(pool) = pool_for(block.network(), &pools)
            && pool.pool.block_size != block.prefix_len()
        {
            note(format_args!(
                "warning: pool {} has blockSize {}, so it can still assign the addresses of block \
                 {block} a second time. Run `ipamctl doctor`",
                pool.name, pool.pool.block_size
            ));
        }
    }
}

/// Shows what is to be adopted, and returns whether the user agrees.
fn ask_to_adopt(args: &AdoptArgs, planned: &Results) -> Result<bool, Error> {
    note_lines(&planned.list(&Screen::of(&args.output)));
    confirmed(&match planned.count(AdoptionStatus::Unallocated) {
        0 => "Complete the interrupted adoption?".into(),
        count => format!("Adopt {}?", quantity(count, "address", "addresses")),
    })
}
