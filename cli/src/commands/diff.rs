//! The command `diff`: shows which addresses were allocated, released or moved between two states.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

use clap::Args;
use ipam_accounting::Inventory;
use ipam_accounting::facts::EntryFingerprint;
use ipam_inspect::Kinds;
use ipam_inspect::opt_outs::namespace_of;
use schemars::JsonSchema;
use serde::Serialize;

use crate::Error;
use crate::args::{ClusterArgs, InputArgs, NamespaceArgs};
use crate::output::{CommandResult, Item, OutputArgs, Screen, TextTable, text as column};
use crate::snapshot::{About, ClusterClient, Leaks, Loaded, Order, Read, Source};

/// Arguments of `diff`.
#[derive(Debug, Args)]
pub struct DiffArgs {
    /// The earlier dump.
    #[arg(value_name = "FILE")]
    pub before: PathBuf,

    /// The later dump. Default: the current state of the cluster.
    #[arg(value_name = "LATER_FILE", conflicts_with_all = ["kubeconfig", "context", "api_group"])]
    pub after: Option<PathBuf>,

    /// Which addresses to show.
    #[command(flatten)]
    pub scope: NamespaceArgs,

    /// The cluster to connect to.
    #[command(flatten)]
    pub cluster: ClusterArgs,

    /// Output options.
    #[command(flatten)]
    pub output: OutputArgs,
}

/// An address whose allocation differs between two states.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub(crate) struct ChangedAddress {
    /// The address.
    pub ip: IpAddr,
    /// `allocated`, `released`, `reallocated`, `moved` to another node, or `owner-changed`.
    pub change: &'static str,
    /// Owner and node before; missing if the address was not allocated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<Holder>,
    /// Owner and node after; missing if the address is not allocated any more.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<Holder>,
}

impl Item for ChangedAddress {
    const KIND: &'static str = "Change";

    fn name(&self) -> String {
        format!("ip/{}", self.ip)
    }
}

/// Who has an address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub(crate) struct Holder {
    /// Owner of the allocation; empty if it names none.
    pub owner: String,
    /// Node of the allocation; empty if it names none.
    pub node: String,
    /// Handle of the allocation; empty if it has none.
    pub handle: String,
    #[serde(skip)]
    namespace: Option<String>,
    #[serde(skip)]
    seq: i64,
    #[serde(skip)]
    entry: EntryFingerprint,
}

/// Returns who has each allocated address.
fn holders(cache: &Inventory) -> BTreeMap<IpAddr, Holder> {
    let blocks = cache.blocks();
    let slots = blocks.flat_map(|(_, block)| block.slots.iter().map(move |slot| (block, slot)));
    slots
        .map(|(block, slot)| {
            let text = |text: Option<&str>| text.unwrap_or_default().to_owned();
            let holder = Holder {
                owner: cache.owner_text(slot).unwrap_or_default(),
                node: text(slot.node().map(|node| cache.node_text(node))),
                handle: text(slot.handle().map(|handle| cache.handle_text(handle))),
                namespace: namespace_of(cache, slot).map(Into::into),
                seq: slot.seq,
                entry: slot.entry,
            };
            (block.ip(slot), holder)
        })
        .collect()
}

/// Returns the addresses whose allocation differs, in their order.
pub(crate) fn changes(before: &Inventory, after: &Inventory) -> Vec<ChangedAddress> {
    let mut old = holders(before);
    let new = holders(after);
    let mut found = Vec::new();
    for (ip, after) in new {
        let before = old.remove(&ip);
        let change = match &before {
            None => "allocated",
            Some(before) if *before == after => continue,
            Some(before) if before.node != after.node => "moved",
            Some(before) if before.owner != after.owner => "owner-changed",
            Some(_) => "reallocated",
        };
        found.push(ChangedAddress {
            ip,
            change,
            before,
            after: Some(after),
        });
    }
    found.extend(old.into_iter().map(|(ip, before)| ChangedAddress {
        ip,
        change: "released",
        before: Some(before),
        after: None,
    }));
    found.sort_by_key(|change| change.ip);
    found
}

fn text(rows: &[ChangedAddress], screen: &Screen) -> String {
    if rows.is_empty() {
        return "No differences in the allocations.\n".into();
    }
    let mut table = TextTable::new([
        column("ADDRESS", 0),
        column("CHANGE", 0),
        column("OWNER BEFORE", 1),
        column("OWNER AFTER", 1),
        column("NODE BEFORE", 2),
        column("NODE AFTER", 2),
    ]);
    let owner = |holder: Option<&Holder>| holder.map(|h| h.owner.clone()).unwrap_or_default();
    let node = |holder: Option<&Holder>| holder.map(|h| h.node.clone()).unwrap_or_default();
    for row in rows {
        let before = row.before.as_ref();
        let after = row.after.as_ref();
        table.row([
            row.ip.to_string(),
            row.change.into(),
            owner(before),
            owner(after),
            node(before),
            node(after),
        ]);
    }
    table.render(screen)
}

/// Runs the command.
///
/// # Errors
/// One of the states cannot be loaded.
pub(crate) fn run(args: &DiffArgs) -> Result<CommandResult, Error> {
    let read = Read {
        kinds: Kinds::BLOCKS.with(args.scope.kinds()),
        about: About::Everything,
        order: Order::Any,
        leaks: Leaks::Unconfirmed,
    };
    let read_file = |path: &PathBuf| {
        let input = InputArgs {
            from: vec![path.clone()],
            ..InputArgs::default()
        };
        Loaded::read(Source::input(&input, &[]), read)
    };
    let before = read_file(&args.before)?;
    let after = match &args.after {
        Some(path) => read_file(path)?,
        None => {
            let cluster = ClusterClient::connect(&args.cluster)?;
            Loaded::read(Source::connected(cluster), read)?
        }
    };
    after.note_unknown(&args.scope);
    let mut rows = changes(&before.cache, &after.cache);
    rows.retain(|row| {
        let mut holders = [&row.before, &row.after].into_iter().flatten();
        holders.any(|holder| args.scope.selects(holder.namespace.as_deref()))
    });
    let text = args.output.render(&rows, |screen| text(&rows, screen))?;
    let mut not_judged = before.not_judged(&["IPAMBlock"]);
    not_judged.0.extend(after.not_judged(&["IPAMBlock"]).0);
    not_judged.0.dedup();
    Ok(not_judged.append_to(CommandResult::done(text), &args.output))
}
