//! How much of a cluster each view needs.

use std::net::IpAddr;

use ipam::model::PoolKind;
use ipam_accounting::judge::Unknown;
use ipam_accounting::{Verdict, judge};
use ipam_inspect::Kinds;
use ipam_inspect::narrow::{Subject, is_in_use};

use super::ShowArgs;
use crate::Error;
use crate::output::OutputFormat;
use crate::snapshot::{About, LEAK_COUNTS, Leaks, Loaded, Need, Order, Question, Read};

/// Loads what the selected view shows. `ip` is the address of `--ip`.
pub(super) fn load(args: &ShowArgs, ip: Option<IpAddr>) -> Result<Loaded, Error> {
    let subject = match (ip, node_view(args)) {
        (Some(ip), _) => Some(Subject::Verdict(ip)),
        (None, Some(name)) => Some(Subject::Room(name.into())),
        (None, None) => None,
    };
    let need = |loaded: &Loaded| match (ip, node_view(args)) {
        (Some(ip), _) => for_address(loaded, ip),
        (None, Some(name)) => for_node(loaded, name),
        (None, None) => Need::Everything,
    };
    let question = subject.map(|subject| Question {
        subject,
        need: &need,
        full: Some(args.full),
        judging: &args.common.judging,
    });
    let read = Read {
        kinds: kinds_shown(args),
        about: question.as_ref().map_or(About::Everything, About::One),
        order: Order::Any,
        leaks: Leaks::Confirmed,
    };
    let mut loaded = Loaded::read(args.common.input(), read)?;
    loaded.cache.set_time(Some(args.common.now()));
    Ok(loaded)
}

/// Returns the node of `--node`, unless the view of another option takes precedence.
fn node_view(args: &ShowArgs) -> Option<&str> {
    if args.no_pods || args.blocks || args.borrowed || args.configuration {
        return None;
    }
    args.node.as_deref()
}

/// Returns the kinds that the selected view needs of the whole cluster.
fn kinds_shown(args: &ShowArgs) -> Kinds {
    let with_affinities = LEAK_COUNTS.with(Kinds::AFFINITIES);
    if args.ip.is_some() {
        LEAK_COUNTS.without(Kinds::RESERVATIONS)
    } else if args.no_pods {
        Kinds::BLOCKS.with(Kinds::POOLS).with(Kinds::RESERVATIONS)
    } else if args.blocks {
        with_affinities
    } else if args.borrowed {
        Kinds::BLOCKS.with(args.scope.kinds())
    } else if args.configuration {
        // The pools show that Calico is there, so that a missing configuration is the default one.
        Kinds::POOLS
    } else if args.node.is_some() {
        with_affinities.with(Kinds::NAMESPACES)
    } else if matches!(
        args.common.output.output,
        OutputFormat::Json | OutputFormat::Yaml
    ) {
        with_affinities
    } else {
        LEAK_COUNTS
    }
}

fn for_address(loaded: &Loaded, ip: IpAddr) -> Need {
    match loaded.cache.allocations_at(ip).next() {
        _ if loaded.is_used_twice(ip) => Need::Everything,
        Some((_, block, slot)) if is_in_use(&loaded.cache, block, slot) => Need::Nothing,
        _ => Need::Everything,
    }
}

/// The view counts leaks, so it is enough that no address of the node's blocks can be one, and that
/// its pods use none that it counts as free.
fn for_node(loaded: &Loaded, name: &str) -> Need {
    let cache = &loaded.cache;
    let node = cache.node_id(name);
    // The note that says why such a node can claim nothing needs all pods.
    if node.is_some_and(|node| loaded.scope().of_node(node).is_some()) {
        return Need::Everything;
    }
    // A narrow read lacks the labels of namespaces.
    let pools = loaded.dump.store.rows::<PoolKind>();
    if pools
        .iter()
        .any(|pool| !pool.value.namespace_selector.is_empty())
    {
        return Need::Everything;
    }
    let owned = node.into_iter().flat_map(|node| cache.owned_blocks(node));
    let mut blocks = owned.filter_map(|(_, id)| cache.block(id));
    let has_no_leak = blocks.all(|block| {
        block.slots.iter().all(|slot| {
            is_in_use(cache, block, slot)
                || judge(&cache.allocation(block, slot), cache)
                    == Verdict::Unknown(Unknown::NoOwner)
        })
    });
    if has_no_leak && !node.is_some_and(|node| loaded.may_lack_allocation(node)) {
        Need::Nothing
    } else {
        Need::Everything
    }
}
