//! Warns if `--now` is taken for a look into the past. It only sets the clock for judging the
//! objects that there are.

use chrono::TimeDelta;
use ipam::Clock as _;
use ipam_accounting::Time;
use ipam_diagnosis::{Command, Target};
use ipam_objects::text::to_rfc3339;

use crate::args::GracePeriodArgs;
use crate::output::note;
use crate::snapshot::Loaded;

/// Time that may pass between `--now "$(date …)"` and the end of the read of a cluster.
const READING: TimeDelta = TimeDelta::minutes(1);

/// Prints a warning if the objects are newer than `--now`. `subject` is the argument for `history`;
/// `None` if the user has to choose an address.
pub(crate) fn warn_if_newer(
    loaded: &Loaded,
    judging: &GracePeriodArgs,
    subject: Option<String>,
    target: &Target,
) {
    let Some(now) = judging.now else { return };
    let state = if loaded.cluster.is_some() {
        if now >= loaded.clock().now() - READING {
            return;
        }
        "the current state".into()
    } else {
        match last_change(loaded) {
            Some(last) if last > now => format!("the state at {} or later", to_rfc3339(last)),
            _ => return,
        }
    };
    let now = to_rfc3339(now);
    let history = Command::ipamctl("history").value(subject.as_deref().unwrap_or("ADDRESS"));
    note(format_args!(
        "warning: --now does not look up past data, so this output shows {state} instead of the \
         state at {now}. To see the owner at that time, run `{}`",
        history.words("--at").value(&now).line(target)
    ));
}

/// Returns the latest time at which a block was claimed or an address allocated.
fn last_change(loaded: &Loaded) -> Option<Time> {
    let times = loaded.cache.blocks().flat_map(|(_, block)| {
        let allocated = block.slots.iter().filter_map(|slot| slot.recorded());
        allocated.chain(block.claim_time)
    });
    times.max()
}
