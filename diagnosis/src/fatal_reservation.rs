//! A reservation with an entry on which Calico before v3.33 crashes.
//!
//! No new pod or tunnel gets an address then, and a calico-node that needs one cannot start. So no
//! step disables a pool or replaces a running pod until the entry is corrected.

use std::fmt;

use ipam_objects::capabilities::skips_invalid_reservations;

use crate::{Command, Facts, Step, changes};

/// How to correct a reservation.
pub(crate) const CORRECTION: &str =
    "write each entry as one address or CIDR, without leading zeros";

/// A reservation that may crash the cluster's Calico. It is displayed as a clause that says so.
#[derive(Clone, Debug)]
pub(crate) struct FatalReservation {
    name: String,
    edit: Command,
}

impl FatalReservation {
    /// Reads the reservations themselves, because only some commands have findings.
    pub(crate) fn find(facts: &Facts<'_>) -> Option<Self> {
        if skips_invalid_reservations(facts.calico) {
            return None;
        }
        let name = facts.capacity?.invalid_reservation()?;
        Some(Self {
            name: name.into(),
            edit: changes::edit()
                .value(facts.resource("ipreservations"))
                .value(name),
        })
    }

    /// Returns the step that takes the place of an action, such as "restart any pod".
    pub(crate) fn instead_of(&self, action: &str) -> Step {
        let text = format!(
            "do not {action} yet, because {self}. First {CORRECTION}, and then check again"
        );
        Step::run(text, self.edit.clone())
    }
}

/// Returns the link to a runbook that disables a pool or replaces pods, or else the correction that
/// must come first.
pub(crate) fn see_unless_fatal(facts: &Facts<'_>, text: &str, runbook: &str) -> Step {
    match FatalReservation::find(facts) {
        Some(reservation) => reservation.instead_of("disable a pool or restart any pod"),
        None => Step::see(text, runbook),
    }
}

impl fmt::Display for FatalReservation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "an invalid entry in IPReservation {} can crash Calico before v3.33",
            self.name
        )
    }
}
