//! The command `show`: shows the utilization of pools, blocks and nodes, the owner of an address,
//! borrowed addresses, or the IPAM configuration.

mod address;
mod borrowed;
mod counts;
mod node;
mod pools;
mod reading;

use std::net::IpAddr;

use clap::Args;
use ipam::pools::{Family, enabled};
use ipam_diagnosis::Step;
use ipam_inspect::adoption::Case;
use ipam_objects::text::node_name;

pub(crate) use self::address::AssignmentState;
pub use self::address::{AddressAssignment, assignment};
pub use self::borrowed::BorrowedAddress;
pub use self::counts::{PoolCounts, RangeCounts};
pub use self::node::NodeBlocks;
pub(crate) use self::pools::AddressCounts;
pub use self::pools::{BlockRow, ORPHANS, PoolRow, utilization};
use crate::Error;
use crate::args::{CommonArgs, NamespaceArgs, address_of};
use crate::output::{CommandResult, OutputFormat, Screen, TextTable, note, text};
pub use crate::settings::Setting;
use crate::settings::{feature_of, settings};
use crate::snapshot::{FullArgs, Loaded};
use crate::steps::steps_text;
use crate::watch::{WatchArgs, watched};
use crate::{as_of, compat};

/// Arguments of `show`. If several views are selected, the first in this order is shown.
#[derive(Debug, Args)]
pub struct ShowArgs {
    /// Show the state and owner of this address.
    #[arg(long, value_name = "ADDRESS")]
    pub ip: Option<String>,

    /// Also show the blocks of each pool, with owner, affinity and age.
    #[arg(long, visible_alias = "show-blocks")]
    pub blocks: bool,

    /// Show the addresses that nodes have borrowed from other nodes' blocks. This is the only view
    /// that accepts --namespace.
    #[arg(long, visible_alias = "show-borrowed")]
    pub borrowed: bool,

    /// Which borrowed addresses to show.
    #[command(flatten)]
    pub scope: NamespaceArgs,

    /// Show the IPAM configuration.
    #[arg(long, visible_alias = "show-configuration")]
    pub configuration: bool,

    /// Show this node's blocks, and how many more it can claim.
    #[arg(long, value_name = "NAME", value_parser = node_name)]
    pub node: Option<String>,

    /// Skip reading pods, and show the same columns as calicoctl. Leaked addresses and addresses in
    /// cooldown then count as in use.
    #[arg(long, conflicts_with_all = ["ip", "borrowed", "configuration", "node", "full"])]
    pub no_pods: bool,

    /// How much of a cluster is read.
    #[command(flatten)]
    pub full: FullArgs,

    /// What is read, how it is judged, and how the result is printed.
    #[command(flatten)]
    pub common: CommonArgs,

    /// Repetition.
    #[command(flatten)]
    pub watch: WatchArgs,
}

fn settings_text(settings: &[Setting], screen: &Screen) -> String {
    let mut table = TextTable::new([text("PROPERTY", 0), text("VALUE", 0)]);
    for setting in settings {
        table.row([setting.property.into(), setting.value.clone()]);
    }
    table.render(screen)
}

/// Runs the command.
///
/// # Errors
/// An argument is invalid, or the objects cannot be loaded.
pub fn run(args: &ShowArgs) -> Result<CommandResult, Error> {
    let ip = args.ip.as_deref().map(address_of).transpose()?;
    if args.scope.namespace.is_some() && !args.borrowed {
        let why = "pools and blocks are not namespaced. Use -n with --borrowed, or run `ipamctl \
                   top pools -n NAME`";
        return Err(Error::Refused(why.into()));
    }
    watched(&args.watch, || {
        let loaded = reading::load(args, ip)?;
        loaded.note_unknown(&args.scope);
        loaded.note_scope();
        Ok(CommandResult::done(match ip {
            Some(ip) => address_view(args, &loaded, ip)?,
            None => {
                loaded.note_undecodable_blocks();
                view(args, &loaded)?
            }
        }))
    })
}

fn address_view(args: &ShowArgs, loaded: &Loaded, ip: IpAddr) -> Result<String, Error> {
    let target = args.common.source.target();
    as_of::warn_if_newer(loaded, &args.common.judging, Some(ip.to_string()), &target);
    let mut found = assignment(loaded, ip);
    let mut steps = Vec::new();
    if !found.used_by.is_empty() {
        let users = loaded.users_of(std::iter::once(ip))?;
        let users: Vec<String> = users.values().flatten().map(ToString::to_string).collect();
        found.used_by.retain(|reporter| users.contains(reporter));
        let cases = loaded.unallocated_among(|case| case.ip == ip)?;
        let mut by_address = loaded.steps_by_address(&cases, args.common.now())?;
        steps = by_address.remove(&ip).unwrap_or_default();
    } else if found.state == AssignmentState::InUse
        && let Some(shared) = loaded.used_by_others([ip], args.common.now())?.pop()
    {
        found.used_by = shared.strangers;
        steps = shared.steps;
    }
    found.remedy = (!steps.is_empty()).then(|| Step::joined(&steps, &target));
    let found = &found;
    if args.common.output.output == OutputFormat::Json {
        return compat::assignment(found);
    }
    let items = std::slice::from_ref(found);
    args.common.output.render(items, |screen| {
        address::text(found) + &steps_text(&steps, &target, 2, screen)
    })
}

fn view(args: &ShowArgs, loaded: &Loaded) -> Result<String, Error> {
    let out = &args.common.output;
    if args.blocks {
        return pool_view(args, loaded);
    }
    if args.borrowed {
        let mut found = borrowed::find(loaded);
        found.addresses.retain(|row| {
            let owner = row.allocated_to.split_once('/');
            args.scope.selects(owner.map(|(namespace, _)| namespace))
        });
        return out.render(&found.addresses, |screen| borrowed::text(&found, screen));
    }
    if args.configuration {
        let rows = settings(&loaded.config());
        for row in &rows {
            if let Some(needs) = feature_of(row).and_then(|f| loaded.capabilities().requirement(f))
            {
                note(format_args!(
                    "note: {} has no effect because it {needs}",
                    row.property
                ));
            }
        }
        return out.render(&rows, |screen| settings_text(&rows, screen));
    }
    if let Some(name) = &args.node {
        let mut node = node::blocks_of(loaded, name, args.common.now())?;
        let unprotected = loaded.unprotected_among(|case| loaded.concerns_node(case, name))?;
        node.used_unallocated = unprotected.len();
        let items = std::slice::from_ref(&node);
        let now = args.common.now();
        let text = out.render(items, |screen| node::text(&node, now, screen))?;
        return Ok(with_warning(args, text, &unprotected));
    }
    pool_view(args, loaded)
}

fn pool_view(args: &ShowArgs, loaded: &Loaded) -> Result<String, Error> {
    let mut rows = utilization(loaded);
    if let Some(text) = compat::utilization(&args.common.output, &rows)? {
        return Ok(text);
    }
    if args.no_pods {
        let rows: Vec<PoolCounts> = rows.iter().map(PoolCounts::new).collect();
        let text = |screen: &Screen| counts::text(&rows, args.blocks, screen);
        return args.common.output.render(&rows, text);
    }
    let unprotected = loaded.unprotected()?;
    let pools = loaded.pools();
    let assigning = [Family::V4, Family::V6]
        .map(|family| enabled(&pools, family))
        .concat();
    for row in &mut rows {
        let is_its = |case: &&Case| case.pool_at_risk(&assigning) == Some(row.name.as_str());
        row.used_unallocated = unprotected.iter().filter(is_its).count();
    }
    let text = args.common.output.render(&rows, |screen| {
        pools::text(&rows, args.blocks, args.common.now(), screen)
    })?;
    Ok(with_warning(args, text, &unprotected))
}

/// Adds a warning to a table that counts addresses in use as free.
fn with_warning(args: &ShowArgs, text: String, unprotected: &[Case]) -> String {
    let warning = Loaded::unprotected_sentence(unprotected, &args.common.source.target());
    CommandResult::done(text)
        .with_warning(warning, &args.common.output)
        .text
}
