//! The keys `allocations` and `findings` of `check -o json`.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::BlockCidr;
use ipam::audit::AnyFinding;
use ipam_accounting::facts::Attrs;
use serde::Serialize;

use super::{reopened, when};
use crate::Error;
use crate::commands::check::{
    CheckArgs, Checked, CheckedAllocation, checked, each_allocation_of, run,
};
use crate::output::{CommandResult, OutputFormat, print};
use crate::snapshot::Loaded;

/// Number of allocations that are sorted and printed together. Files contain blocks in any order,
/// and the text of a million allocations should never be in memory as a whole.
const BATCH: usize = 20_000;

/// An entry of `allocations`.
#[derive(Serialize)]
struct Allocation {
    ip: IpAddr,
    block: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pool: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    handle: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
    #[serde(skip_serializing_if = "Attrs::is_empty")]
    attributes: Attrs,
    verdict: &'static str,
    why: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    when: Option<&'static str>,
}

impl Allocation {
    fn new(checked: &Checked, (block, ordinal): (BlockCidr, u32), a: CheckedAllocation) -> Self {
        let cache = &checked.loaded.cache;
        let when = a.state.and_then(|state| {
            let (_, block) = cache.block_of(block.net())?;
            let slot = block.slot(ordinal.try_into().ok()?)?;
            let wait = cache.member(block, slot, checked.now).wait;
            Some(when(state.is_held(), wait))
        });
        Self {
            ip: a.ip,
            block: a.block,
            pool: a.pool,
            node: a.node,
            handle: a.handle,
            owner: a.owner,
            attributes: a.attributes,
            verdict: a.verdict.as_str(),
            why: a.why,
            when,
        }
    }
}

/// Runs `check`. JSON is printed at once, with the old keys at its end, unless the command is
/// repeated.
///
/// # Errors
/// The command fails, or its output cannot be written.
pub(crate) fn check(args: &CheckArgs) -> Result<CommandResult, Error> {
    if args.output.output != OutputFormat::Json || args.watch.watch.is_some() {
        return run(args);
    }
    let (result, checked) = checked(args)?;
    if print(reopened(&result.text))? && print_allocations(args, &checked)? {
        let findings: Vec<_> = checked.findings.iter().map(AnyFinding::fields).collect();
        let findings = serde_json::to_string(&findings)?;
        print(&format!(",\n  \"findings\": {findings}\n}}\n"))?;
    }
    Ok(CommandResult {
        text: String::new(),
        ..result
    })
}

/// Prints the key `allocations`, with one line for each. Returns whether the output is still read.
fn print_allocations(args: &CheckArgs, checked: &Checked) -> Result<bool, Error> {
    let loaded = &checked.loaded;
    let limits = args.judging.limits();
    let mut text = String::from(",\n  \"allocations\": [");
    let mut separator = "";
    for blocks in batches(loaded) {
        let mut lines = Vec::new();
        each_allocation_of(loaded, &blocks, &limits, checked.now, |row, ordinal, a| {
            if args.filter.selects(loaded, &a) {
                let place = (row.key, ordinal);
                let allocation = Allocation::new(checked, place, a);
                lines.push((place, serde_json::to_string(&allocation)));
            }
        })?;
        lines.sort_unstable_by_key(|(place, _)| *place);
        for (_, line) in lines {
            text.extend([separator, "\n    ", &line?]);
            separator = ",";
        }
        if !print(&text)? {
            return Ok(false);
        }
        text.clear();
    }
    print(&(text + "\n  ]"))
}

/// Returns all blocks in their order, in sets with about [`BATCH`] allocations.
fn batches(loaded: &Loaded) -> Vec<BTreeSet<BlockCidr>> {
    let sized = loaded.cache.blocks().filter_map(|(_, block)| {
        let allocations = block.slots.len() + block.cooling as usize;
        Some((BlockCidr::new(block.cidr).ok()?, allocations))
    });
    let mut batches = Vec::new();
    let mut batch = BTreeSet::new();
    let mut size = 0;
    for (cidr, allocations) in sized.collect::<BTreeSet<_>>() {
        if size >= BATCH {
            batches.push(std::mem::take(&mut batch));
            size = 0;
        }
        batch.insert(cidr);
        size += allocations;
    }
    batches.push(batch);
    batches
}
