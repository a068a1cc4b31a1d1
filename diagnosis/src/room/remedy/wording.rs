//! What the search for a remedy has found, and the sentences for it.

use std::net::IpAddr;

use ipam_accounting::plural::quantity;

use crate::{Command, Forecast, Step};

/// What a measure has achieved in the simulation.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Achievement {
    /// A pool is usable again, and the simulation cannot tell how much room it has for pods.
    RestoresPool,
    /// So many of the waiting pods start.
    StartsPods {
        started: usize,
        waiting: usize,
    },
    /// The next pods get addresses.
    MakesRoom,
    /// The tunnels get addresses.
    ServesTunnels,
    /// The measure helps only together with the next measure.
    PreparesNext,
    NotEnough,
}

impl Achievement {
    /// Returns a clause that follows "this". `is_sure` is false if the addresses were only counted.
    pub(crate) fn clause(self, is_sure: bool) -> String {
        let lets = if is_sure { "lets" } else { "should let" };
        let makes = if is_sure { "makes" } else { "should make" };
        match self {
            Self::RestoresPool => "lets new pods use the pool again".into(),
            Self::StartsPods { started, waiting } => {
                match (waiting, waiting.saturating_sub(started)) {
                    (1, _) => format!("{lets} the pod start"),
                    (2, 0) => format!("{lets} both pods start"),
                    (_, 0) => format!("{lets} all {waiting} pods start"),
                    _ => format!("{lets} {started} of the {waiting} pods start"),
                }
            }
            Self::MakesRoom => format!("{makes} addresses available for new pods"),
            Self::ServesTunnels => format!("{makes} addresses available for the tunnels"),
            Self::PreparesNext => "is required for the next step".into(),
            Self::NotEnough => "is not enough on its own".into(),
        }
    }
}

/// The evidence that borrowing would end a shortage.
pub(super) const BORROWING_HELPS: &str =
    "if nothing requires strict affinity, you can turn it off instead of adding a pool";

pub(super) const END_COOLDOWNS: &str =
    "free the addresses in cooldown, which this version of Calico never does";

pub(super) fn wait_for_cooldown(seconds: u32) -> Step {
    Step::say(format!(
        "wait up to {seconds} s for the cooldown of the released addresses to end"
    ))
}

/// Returns the steps that release so many leaks, with a permit first if the circuit breaker is
/// engaged. `achieves` is a clause that follows "this".
pub(super) fn release_leaks(
    forecast: &Forecast<'_>,
    count: usize,
    cooldown_seconds: u32,
    achieves: &str,
) -> Vec<Step> {
    let mut text = match count {
        1 => "release the leaked address".into(),
        count => format!("release the {count} leaked addresses"),
    };
    let effect = match cooldown_seconds {
        0 => achieves.into(),
        seconds => format!("{achieves} after a cooldown of {seconds} s"),
    };
    let permit = forecast.permit_if_engaged();
    if permit.is_some() {
        text = format!("if the pods cannot wait for the operator, {text} yourself");
    }
    let mut release = forecast.release(text, Forecast::release_all());
    // Without a command, the step only says why nothing may be released.
    if release.command.is_some() {
        release.effect = Some(effect);
    }
    permit.into_iter().chain([release]).collect()
}

/// Returns the step for so many addresses whose pods a dump lacks.
pub(super) fn ask_for_whole_dump(count: usize) -> Step {
    let addresses = quantity(count, "address has", "addresses have");
    let text = format!("check for leaks, because {addresses} no matching pod in the dump");
    Step::run(text, Command::ipamctl("doctor --complete Pod")).after_checking(
        "the dump contains every pod in the cluster. If it does not, check the cluster itself \
         instead of the dump",
    )
}

/// Returns the evidence on so many addresses that a deleted or disabled pool would assign again.
pub(super) fn unprotected_addresses(count: usize, example: IpAddr) -> String {
    let are = quantity(count, "address is", "addresses are");
    format!(
        "{are} in use without an allocation (for example, {example}). Keep the pool disabled \
         until every such address is protected"
    )
}
