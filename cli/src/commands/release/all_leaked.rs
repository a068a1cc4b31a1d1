//! The option `--all-leaked`: which addresses it stands for, and the wait before the second read.

use std::collections::BTreeSet;
use std::time::Duration;

use ipam::{BlockCidr, Clock as _, MonotonicClock};
use ipam_accounting::inventory::Slot;
use ipam_accounting::plural::quantity;
use ipam_accounting::schedule::GracePeriods;
use ipam_accounting::{Verdict, VerdictKind};

use super::candidates::Expected;
use super::evidence::Circumstances;
use crate::Error;
use crate::checked::{FilterArgs, UncertainOwners, each_allocation_of};
use crate::output::note;
use crate::progress::Countdown;
use crate::snapshot::{ClusterClient, Loaded, NotJudged};
use crate::watch::pause;

/// Time between the two reads that the command promises.
const PROMISED_INTERVAL: Duration = Duration::from_secs(120);

/// What the filters select.
pub(super) struct Selection {
    pub leaked: Vec<Expected>,
    /// What may hide further leaks.
    pub not_judged: NotJudged,
}

/// Returns the leaked addresses that the filters select.
pub(super) fn selected(loaded: &Loaded, filter: &FilterArgs) -> Result<Selection, Error> {
    filter.require_known(loaded)?;
    let cache = &loaded.cache;
    let now = loaded.clock().now();
    let mut blocks = BTreeSet::new();
    for (_, block) in cache.blocks() {
        let may_be_leaked = |slot: &Slot| {
            let verdict = cache.member(block, slot, now).verdict;
            matches!(verdict, Verdict::Leaked(_) | Verdict::Unknown(_))
        };
        if block.slots.iter().any(may_be_leaked) {
            blocks.extend(BlockCidr::new(block.cidr));
        }
    }
    let mut leaked = BTreeSet::new();
    let mut uncertain = UncertainOwners::new(filter);
    let limits = GracePeriods::default();
    each_allocation_of(loaded, &blocks, &limits, now, |_, _, allocation| {
        uncertain.count(loaded, &allocation);
        if allocation.verdict == VerdictKind::Leaked && filter.selects(loaded, &allocation) {
            leaked.insert(allocation.ip);
        }
    })?;
    let mut not_judged = loaded.not_judged(&["IPAMBlock"]);
    not_judged.0.extend(uncertain.phrase());
    Ok(Selection {
        leaked: leaked.into_iter().map(Expected::any).collect(),
        not_judged,
    })
}

/// Says how to release the addresses of a mass departure, if there is one.
pub(super) fn note_mass_departure(circumstances: &Circumstances) {
    let missing = circumstances.departed_together.len();
    if missing > 0 {
        note(format_args!(
            "note: {missing} nodes are missing, including most of the nodes that own blocks. This \
             may be a mistake, so --all-leaked does not release their addresses. If you have \
             verified that these machines are permanently shut down, pass the addresses as \
             arguments instead. To list them, run `ipamctl check --only departed -o name`"
        ));
    }
}

/// Warns if the wait was shortened, which a forgotten variable can do.
pub(super) fn warn_if_shortened(interval: Duration) {
    if interval < PROMISED_INTERVAL {
        note(format_args!(
            "warning: IPAMCTL_SECOND_READ_AFTER or --second-read-after shortens the wait from two \
             minutes to {} s. Use this setting only in tests",
            interval.as_secs()
        ));
    }
}

/// Waits until `interval` has passed since the end of the first read, and shows that.
pub(super) fn wait_for_second_read(
    cluster: &ClusterClient,
    first_read: &MonotonicClock,
    interval: Duration,
    addresses: usize,
) {
    let rest = interval.saturating_sub(first_read.elapsed());
    if rest.is_zero() {
        return;
    }
    note(format_args!(
        "note: waiting {} s to confirm that {} still leaked. Press Ctrl-C during the wait to \
         cancel the release",
        rest.as_secs_f64().ceil(),
        quantity(addresses, "address is", "addresses are"),
    ));
    let _countdown = Countdown::new("until the leaks are checked again", rest);
    cluster.wait(pause(rest));
}
