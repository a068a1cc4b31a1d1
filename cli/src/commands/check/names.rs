//! The list of leaked addresses that is meant as the arguments of `ipamctl release`.

use std::borrow::Cow;

use ipam_accounting::plural::quantity;

use super::{CheckArgs, CheckItem, Checked};
use crate::output::{OutputFormat, note};

/// Returns the problems to print. The names of `--only leaked -o name` have no column for the state,
/// so they leave out what must be kept.
pub(super) fn listed<'a>(args: &CheckArgs, checked: &'a Checked) -> Cow<'a, [CheckItem]> {
    let problems = checked.problems.as_slice();
    if args.common.output.output != OutputFormat::Name || !args.filter.selects_only_leaks() {
        return Cow::Borrowed(problems);
    }
    if let Some(sentence) = checked.not_judged.sentence() {
        note(format_args!("note: the list may be incomplete. {sentence}"));
    }
    let mut listed = problems.to_vec();
    listed.retain(|problem| !problem.allocation.as_ref().is_some_and(|a| a.is_kept));
    let kept = problems.len() - listed.len();
    if kept > 0 {
        note(format_args!(
            "note: omitted {} that must not be released. To see why, run the command without `-o \
             name`",
            quantity(kept, "leaked address", "leaked addresses")
        ));
    }
    Cow::Owned(listed)
}
