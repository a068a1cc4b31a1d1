//! The keys `allocations` and `findings` of `check -o json`.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::io::{self, BufWriter, ErrorKind, Write};
use std::iter::from_fn;
use std::net::IpAddr;
use std::thread;

use ipam::audit::AnyFinding;
use ipam::model::BlockKind;
use ipam::{Attribute, BlockCidr, Row};
use ipam_accounting::facts::Attrs;
use ipam_dump::Workers;
use serde::ser::{Error as _, SerializeSeq as _};
use serde::{Serialize, Serializer};
use serde_json::value::{RawValue, to_raw_value};

use super::{WithOldKeys, when};
use crate::Error;
use crate::checked::{CheckedAllocation, Verdicts};
use crate::commands::check::{CheckArgs, Checked, checked, run};
use crate::output::{CommandResult, List, OutputFormat, print};
use crate::progress::Progress;
use crate::snapshot::Loaded;

/// Number of allocations that are read and sorted together. Files contain blocks in any order, and
/// a million decoded allocations should never be in memory at once. A compressed file is unpacked
/// from its start for each batch.
const BATCH: usize = 20_000;

/// Number of parts into which a batch is split. Each thread holds several parts at a time, and a
/// decoded allocation with its text takes more than 1 KB.
const PARTS: usize = 5;

/// The JSON of some entries of `allocations`.
type Lines = Vec<Box<RawValue>>;

/// An entry of `allocations`.
#[derive(Serialize)]
struct Allocation<'a> {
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
    attributes: &'a Attrs,
    verdict: &'static str,
    why: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    when: Option<&'static str>,
}

impl<'a> Allocation<'a> {
    fn new(
        checked: &Checked,
        (block, ordinal): (BlockCidr, u32),
        entry: &'a Attribute,
        a: CheckedAllocation,
    ) -> Self {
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
            attributes: &entry.active,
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
    if args.common.output.output != OutputFormat::Json || args.watch.watch.is_some() {
        return run(args);
    }
    let checked = checked(args)?;
    let findings: Vec<_> = checked.findings.iter().map(AnyFinding::fields).collect();
    let document = WithOldKeys {
        list: List::new(&checked.problems, Some(&checked.summary)),
        old: OldKeys {
            allocations: Allocations {
                args,
                checked: &checked,
                failure: Cell::new(None),
            },
            findings: to_raw_value(&findings)?,
        },
    };
    let printed = print_json(&document);
    if let Some(e) = document.old.allocations.failure.take() {
        return Err(e);
    }
    match printed {
        Err(e) if e.kind() != ErrorKind::BrokenPipe => Err(Error::Output(e)),
        _ => Ok(CommandResult {
            text: String::new(),
            problems: checked.has_problems(),
        }),
    }
}

/// The old keys. A raw value stays on one line in indented JSON.
#[derive(Serialize)]
struct OldKeys<'a> {
    allocations: Allocations<'a>,
    findings: Box<RawValue>,
}

/// The selected allocations, which are read batch by batch while they are serialised.
struct Allocations<'a> {
    args: &'a CheckArgs,
    checked: &'a Checked,
    /// Why a batch could not be read. The error of a serialiser can carry only text.
    failure: Cell<Option<Error>>,
}

impl Allocations<'_> {
    /// Returns these blocks in the order of their addresses.
    fn read_batch(&self, blocks: &BTreeSet<BlockCidr>) -> Result<Vec<Row<BlockKind>>, Error> {
        let progress = Progress::new("blocks read");
        let mut rows = Vec::new();
        self.checked.loaded.rows().some(blocks, &mut |row| {
            progress.add();
            rows.push(row);
        })?;
        rows.sort_unstable_by_key(|row: &Row<BlockKind>| row.key);
        Ok(rows)
    }

    /// Serialises the lines of all batches as one list.
    fn write<S: Serializer>(
        &self,
        batches: impl Iterator<Item = Result<Lines, Error>>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let mut batches = batches
            .filter(|batch| !batch.as_ref().is_ok_and(Vec::is_empty))
            .peekable();
        if batches.peek().is_none() {
            // The closing bracket has a line of its own, also in an empty list.
            let empty = RawValue::from_string("[\n  ]".into()).map_err(S::Error::custom)?;
            return empty.serialize(serializer);
        }
        let mut list = serializer.serialize_seq(None)?;
        for batch in batches {
            let lines = batch.map_err(|e| {
                let error = S::Error::custom(&e);
                self.failure.set(Some(e));
                error
            })?;
            for line in lines {
                list.serialize_element(&line)?;
            }
        }
        list.end()
    }
}

/// Returns the JSON of the selected allocations of these blocks.
fn lines(
    args: &CheckArgs,
    checked: &Checked,
    rows: &[Row<BlockKind>],
) -> serde_json::Result<Lines> {
    let loaded = &checked.loaded;
    let limits = args.common.judging.limits();
    let mut verdicts = Verdicts::new(loaded, &limits, checked.now);
    let mut lines = Vec::new();
    for row in rows {
        for (ordinal, entry, a) in verdicts.of_block(row, |_| true) {
            if args.filter.selects_with(loaded, &a, &entry.active) {
                let allocation = Allocation::new(checked, (row.key, ordinal), entry, a);
                lines.push(to_raw_value(&allocation)?);
            }
        }
    }
    Ok(lines)
}

impl Serialize for Allocations<'_> {
    /// Other threads produce the lines, while this one reads the next blocks and prints.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let work = |rows: &Vec<Row<BlockKind>>| lines(self.args, self.checked, rows);
        let mut unread = batches(&self.checked.loaded).into_iter();
        let mut waiting = parts(Vec::new());
        thread::scope(|scope| {
            let mut workers = Workers::new(scope, work);
            let mut next = || -> Result<Option<Lines>, Error> {
                loop {
                    for rows in waiting.by_ref() {
                        if let Some((_, lines)) = workers.start(rows) {
                            return Ok(Some(lines?));
                        }
                    }
                    let Some(blocks) = unread.next() else {
                        return Ok(workers.oldest().map(|(_, lines)| lines).transpose()?);
                    };
                    waiting = parts(self.read_batch(&blocks)?);
                }
            };
            self.write(from_fn(|| next().transpose()), serializer)
        })
    }
}

/// Splits the blocks of a batch into at most [`PARTS`] parts, in their order.
fn parts(rows: Vec<Row<BlockKind>>) -> impl Iterator<Item = Vec<Row<BlockKind>>> {
    let length = rows.len().div_ceil(PARTS);
    let mut rest = rows.into_iter();
    from_fn(move || {
        let part: Vec<_> = rest.by_ref().take(length).collect();
        (!part.is_empty()).then_some(part)
    })
}

/// Prints indented JSON while it is serialised.
fn print_json(document: &impl Serialize) -> io::Result<()> {
    let mut out = BufWriter::with_capacity(1 << 16, Printer);
    serde_json::to_writer_pretty(&mut out, document)?;
    out.write_all(b"\n")?;
    out.flush()
}

/// Standard output behind [`print()`], which escapes control characters. Each write must consist of
/// whole characters, as those of `serde_json` do.
struct Printer;

impl Write for Printer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let text = std::str::from_utf8(bytes).map_err(io::Error::other)?;
        match print(text) {
            Ok(true) => Ok(bytes.len()),
            Ok(false) => Err(ErrorKind::BrokenPipe.into()),
            Err(Error::Output(e)) => Err(e),
            Err(e) => Err(io::Error::other(e.to_string())),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns all blocks in their order, in sets with about [`BATCH`] allocations.
fn batches(loaded: &Loaded) -> Vec<BTreeSet<BlockCidr>> {
    let sized = loaded.cache.blocks().filter_map(|(_, block)| {
        let cidr = BlockCidr::new(block.cidr).ok()?;
        // In a decoded block, 64 addresses need about as much memory as one owner.
        let for_addresses = cidr.size().div_ceil(64) as usize;
        let allocations = block.slots.len() + block.cooling as usize;
        Some((cidr, allocations + for_addresses))
    });
    let mut batches = Vec::new();
    let mut batch = BTreeSet::new();
    let mut size = 0;
    for (cidr, weight) in sized.collect::<BTreeSet<_>>() {
        if size >= BATCH {
            batches.push(std::mem::take(&mut batch));
            size = 0;
        }
        batch.insert(cidr);
        size += weight;
    }
    batches.push(batch);
    batches
}
