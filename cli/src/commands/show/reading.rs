//! How much of a cluster each view needs.

use std::net::IpAddr;

use ipam_accounting::judge::Unknown;
use ipam_accounting::{Verdict, judge};
use ipam_inspect::Kinds;
use ipam_inspect::narrow::{Subject, is_in_use};

use super::ShowArgs;
use crate::Error;
use crate::output::OutputFormat;
use crate::snapshot::{LEAK_COUNTS, Loaded, Need, Question, loaded_kinds};

/// Loads what the selected view shows. `ip` is the address of `--ip`.
pub(super) fn load(args: &ShowArgs, ip: Option<IpAddr>) -> Result<Loaded, Error> {
    let question = |subject, kinds| Question {
        source: &args.source,
        judging: &args.judging,
        full: args.full,
        subject: Some(subject),
        kinds,
    };
    let with_affinities = LEAK_COUNTS.with(Kinds::AFFINITIES);
    let is_data = matches!(args.output.output, OutputFormat::Json | OutputFormat::Yaml);
    let kinds = match (ip, &args.node) {
        (Some(ip), _) => {
            let kinds = LEAK_COUNTS.without(Kinds::RESERVATIONS);
            return question(Subject::Verdict(ip), kinds).load(|loaded| for_address(loaded, ip));
        }
        _ if args.no_pods => Kinds::BLOCKS.with(Kinds::POOLS).with(Kinds::RESERVATIONS),
        _ if args.blocks => with_affinities,
        _ if args.borrowed => Kinds::BLOCKS.with(args.scope.kinds()),
        // The pools show that Calico is there, so that a missing configuration is the default one.
        _ if args.configuration => Kinds::POOLS,
        (_, Some(name)) => {
            let kinds = with_affinities.with(Kinds::NAMESPACES);
            let question = question(Subject::Room(name.clone()), kinds);
            return question.load(|loaded| for_node(loaded, name));
        }
        _ if is_data => with_affinities,
        _ => LEAK_COUNTS,
    };
    let mut loaded = loaded_kinds(&args.source, &args.judging.complete, kinds)?;
    loaded.cache.set_time(Some(args.judging.now()));
    Ok(loaded)
}

fn for_address(loaded: &Loaded, ip: IpAddr) -> Need {
    match loaded.cache.allocations_at(ip).next() {
        Some((_, block, slot)) if is_in_use(&loaded.cache, block, slot) => Need::Nothing,
        _ => Need::Everything,
    }
}

/// The view counts leaks, so it is enough that no address of the node's blocks can be one.
fn for_node(loaded: &Loaded, name: &str) -> Need {
    let cache = &loaded.cache;
    let node = cache.node_id(name);
    // The note that says why such a node can claim nothing needs all pods.
    if node.is_some_and(|node| loaded.scope().of_node(node).is_some()) {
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
    if has_no_leak {
        Need::Nothing
    } else {
        Need::Everything
    }
}
