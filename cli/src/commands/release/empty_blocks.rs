//! The option `--empty-blocks`: releases the empty blocks of deleted nodes, and the affinities that
//! interrupted releases have left of such blocks.
//!
//! # Guarantees
//!
//! * [`with_marked_affinities`] decides, by the rules of the operator.
//! * The node is read again immediately before each write, and must still be absent.
//! * The write takes effect only on a block that is unchanged since the user saw it.

use std::collections::BTreeMap;

use ipam::{BlockCidr, MonotonicClock, Owner};
use ipam_accounting::plural::quantity;
use ipam_inspect::empty_blocks::{EmptyBlock, Kept, Observed, with_marked_affinities};
use ipam_inspect::recheck::{ClusterRecheck, node_is_absent};
use ipam_objects::names::{affinity_name, cidr_name};
use ipnet::IpNet;

use super::events::Events;
use super::refresh::Refresher;
use super::results::table;
use super::{
    ReleaseArgs, ReleaseResult, ReleaseStatus, STALE_AFTER, cluster_of, failure, not_released,
    render_results, require_uninterrupted,
};
use crate::Error;
use crate::output::{CommandResult, Screen, note, note_lines};
use crate::signals::interruptible;
use crate::snapshot::{ClusterClient, Loaded};
use crate::user::confirmed;

/// Number of blocks after which all objects are brought up to date: any pod may have begun to report
/// an address of the next ones. Each block takes several requests.
const BATCH: usize = 50;

/// Runs the command on the objects that were read at `read_at`.
pub(super) fn run(
    args: &ReleaseArgs,
    loaded: Loaded,
    read_at: &MonotonicClock,
) -> Result<CommandResult, Error> {
    let not_judged = loaded.not_judged(&["Node", "IPAMBlock"]);
    let blocks = with_marked_affinities(&loaded.cache, loaded.active_opt_outs());
    if let Some(missing) = blocks.mass_departure() {
        note(format_args!(
            "note: {missing} nodes are missing, including most of the nodes that own blocks. This \
             may be a mistake, so --empty-blocks does not release their blocks. An operator in \
             enforce mode releases the blocks after its grace period"
        ));
    }
    let mut results = Vec::new();
    let mut candidates = Vec::new();
    for block in blocks.0 {
        match refusal(&loaded, &block) {
            Some(refused) => results.push(refused),
            None => candidates.push(block),
        }
    }
    if args.write.dry_run || candidates.is_empty() {
        results.extend(all_with(&candidates, ReleaseStatus::WouldRelease));
        return render_results(args, results, &not_judged);
    }
    if !args.write.yes && !ask_to_release(args, &candidates)? {
        return Ok(CommandResult::done("Nothing was released.\n"));
    }
    let kept = results.len();
    let is_recent = read_at.elapsed() < STALE_AFTER;
    if let Err(e) = release_all(args, loaded, is_recent, &candidates, &mut results) {
        // The results so far must not be lost.
        let rest = &candidates[results.len() - kept..];
        let why = not_released(&e);
        results.extend(
            rest.iter()
                .map(|block| result(block, ReleaseStatus::Failed, &why)),
        );
    }
    render_results(args, results, &not_judged)
}

fn result(block: &EmptyBlock, status: ReleaseStatus, reason: impl Into<String>) -> ReleaseResult {
    let object = match block.observed {
        Observed::EmptyBlock { .. } => format!("ipamblock/{}", cidr_name(block.cidr)),
        Observed::RowOnly { .. } => {
            format!("blockaffinity/{}", affinity_name(&block.node, block.cidr))
        }
    };
    ReleaseResult {
        owner: Some(block.node.clone()),
        node: Some(block.node.clone()),
        ..ReleaseResult::of_object(object, status, reason)
    }
}

/// Returns why a block or affinity is released.
fn reason(block: &EmptyBlock) -> &'static str {
    match block.observed {
        Observed::EmptyBlock { .. } => "it is empty, and its node does not exist",
        Observed::RowOnly { .. } => "its block was released, and its node does not exist",
    }
}

fn all_with(blocks: &[EmptyBlock], status: ReleaseStatus) -> Vec<ReleaseResult> {
    blocks
        .iter()
        .map(|block| result(block, status, reason(block)))
        .collect()
}

/// Returns the result for a block that has changed since it was judged, which needs no attention.
fn changed(block: &EmptyBlock) -> ReleaseResult {
    let reason = "the block or its node has changed in the meantime";
    ReleaseResult {
        is_routine: true,
        ..result(block, ReleaseStatus::Refused, reason)
    }
}

/// Returns the result for a block that must be kept.
fn refusal(loaded: &Loaded, block: &EmptyBlock) -> Option<ReleaseResult> {
    if loaded.has_invalid_config() {
        let reason = "the IPAM configuration is invalid";
        return Some(result(block, ReleaseStatus::Refused, reason));
    }
    let kept = block.kept?;
    let needs_attention = matches!(
        kept,
        Kept::Reported | Kept::Quarantine | Kept::PodsUnknown | Kept::MassDeparture(_)
    );
    Some(ReleaseResult {
        is_routine: !needs_attention,
        ..result(block, ReleaseStatus::Refused, kept.to_string())
    })
}

/// Shows what is to be released, and returns whether the user agrees.
fn ask_to_release(args: &ReleaseArgs, candidates: &[EmptyBlock]) -> Result<bool, Error> {
    let rows = all_with(candidates, ReleaseStatus::Leaked);
    note_lines(&table(&rows, &Screen::of(&args.output)));
    let is_block = |block: &EmptyBlock| matches!(block.observed, Observed::EmptyBlock { .. });
    let blocks = if candidates.iter().all(is_block) {
        quantity(rows.len(), "block", "blocks")
    } else {
        quantity(rows.len(), "block affinity", "block affinities")
    };
    confirmed(&format!("Release {blocks}?"))
}

/// Releases the candidates in batches, and adds the result of each. `is_recent` tells whether the
/// objects need not be read again before the first batch.
fn release_all(
    args: &ReleaseArgs,
    mut loaded: Loaded,
    mut is_recent: bool,
    candidates: &[EmptyBlock],
    results: &mut Vec<ReleaseResult>,
) -> Result<(), Error> {
    let mut events = Events::default();
    let mut refresher = Refresher::new(args);
    let mut batches = candidates.chunks(BATCH).peekable();
    while let Some(batch) = batches.next() {
        require_uninterrupted()?;
        if !is_recent {
            loaded = refresher.refresh(loaded, batches.peek().is_none())?;
            let problems = args.opt_outs.apply(&mut loaded)?;
            problems.require_complete(args.force)?;
            require_uninterrupted()?;
        }
        is_recent = false;
        let cluster = cluster_of(&loaded)?;
        let of_batch = release_batch(&loaded, cluster, batch);
        events.record(cluster, &of_batch);
        results.extend(of_batch);
    }
    Ok(())
}

/// Judges the blocks again, and releases those that are unchanged and still free.
fn release_batch(
    loaded: &Loaded,
    cluster: &ClusterClient,
    batch: &[EmptyBlock],
) -> Vec<ReleaseResult> {
    let judged = with_marked_affinities(&loaded.cache, loaded.active_opt_outs());
    let current: BTreeMap<(IpNet, &String), &EmptyBlock> = judged
        .0
        .iter()
        .map(|block| ((block.cidr, &block.node), block))
        .collect();
    let release_if_free = |seen: &EmptyBlock| match current.get(&(seen.cidr, &seen.node)) {
        Some(block) if block.observed == seen.observed => {
            refusal(loaded, block).unwrap_or_else(|| release(loaded, cluster, block))
        }
        _ => changed(seen),
    };
    batch.iter().map(release_if_free).collect()
}

/// Reads the node of a block again, and releases the block if the node is still absent.
fn release(loaded: &Loaded, cluster: &ClusterClient, block: &EmptyBlock) -> ReleaseResult {
    if let Err(e) = require_uninterrupted() {
        return result(block, ReleaseStatus::Failed, not_released(&e));
    }
    let cidr = match BlockCidr::new(block.cidr) {
        Ok(cidr) => cidr,
        Err(e) => return result(block, ReleaseStatus::Refused, e.to_string()),
    };
    let recheck = ClusterRecheck {
        connection: cluster.store.connection().clone(),
        at_once: 1,
    };
    if !cluster.wait(node_is_absent(&loaded.cache, &recheck, &block.node)) {
        let reason = "the node has returned, or could not be read again";
        return result(block, ReleaseStatus::Refused, reason);
    }
    let conditions = block.observed.conditions();
    let ipam = loaded.releasing_client(interruptible(cluster.store.clone()));
    let owner = Owner::Host(block.node.clone());
    match cluster.wait(ipam.release_block_affinity(&owner, cidr, conditions)) {
        Ok(done) if block.observed.is_removed_by(done) => {
            result(block, ReleaseStatus::Released, reason(block))
        }
        Ok(_) | Err(ipam::Error::NotEmpty(_) | ipam::Error::Conflict) => changed(block),
        Err(e) => result(block, ReleaseStatus::Failed, failure(&e)),
    }
}
