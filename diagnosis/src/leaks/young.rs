//! Leaks that `ipamctl` refuses to release for now, because their pods may still report them.

use ipam_accounting::Time;
use ipam_accounting::plural::quantity;
use ipam_objects::text::to_rfc3339;

use super::Leak;

/// The young ones among the leaks of a step.
#[derive(Clone, Copy, Debug)]
pub(super) struct Young {
    count: usize,
    are_all: bool,
    /// The time from which all of them can be released.
    until: Time,
}

impl Young {
    /// Returns `None` if none of the leaks is young.
    pub(super) fn among<'a>(leaks: impl Iterator<Item = &'a Leak> + Clone) -> Option<Self> {
        let times = leaks.clone().filter_map(|leak| leak.young_until);
        let count = times.clone().count();
        Some(Self {
            count,
            are_all: count == leaks.count(),
            until: times.max()?,
        })
    }

    /// Adds to the text of a step from when it works.
    pub(super) fn qualify(self, text: &str) -> String {
        let until = to_rfc3339(self.until);
        if self.are_all {
            return format!(
                "wait until {until}, in case a pod is still starting with a newly allocated \
                 address. Then {text}"
            );
        }
        let count = quantity(
            self.count,
            "recently allocated address",
            "recently allocated addresses",
        );
        format!(
            "{text}. Run the command again after {until} to release {count} that a starting pod \
             may still report"
        )
    }
}
