//! Log lines, metrics and events about addresses that are in use without an allocation.

use std::collections::BTreeMap;

use ipam::ErrorClass;
use ipam::error::chain;
use ipam_inspect::adoption::{Adopted, Case, Outcome, Report, User};
use ipam_metrics::Samples;
use ipam_metrics::further as series;

use super::Observer;
use crate::execute::event::ActionKind;
use crate::execute::report::Failure;
use crate::observe::events::{self, EventReason, Regarding};
use crate::observe::log;
use crate::state::view::View;
use crate::threads::ThreadError;

impl Observer {
    /// Reports addresses that a second read has confirmed for the first time.
    pub(crate) fn observe_unallocated(&mut self, new: &[&Case]) {
        if new.is_empty() {
            return;
        }
        let examples: Vec<String> = new.iter().copied().take(log::EXAMPLES).map(name).collect();
        tracing::warn!(
            count = new.len(),
            ?examples,
            "addresses are in use without an allocation"
        );
        if self.was_active == Some(true) {
            self.announce_unallocated(new.iter().copied());
        }
    }

    /// Sends events about the users of these addresses, as many as the event budget allows.
    pub(super) fn announce_unallocated<'a>(&mut self, cases: impl Iterator<Item = &'a Case>) {
        for (regarding, cases) in by_user(cases) {
            let remedy = match cases.iter().find_map(|case| case.obstacle) {
                None => "Run `ipamctl adopt`".to_owned(),
                Some(obstacle) => format!("Cannot be adopted: {obstacle}. Run `ipamctl doctor`"),
            };
            let text = format!(
                "In use, but not allocated, so another pod may get the same address: {}. {remedy}",
                join_addresses(&cases)
            );
            let reason = EventReason::AddressNotAllocated;
            self.events.say(regarding, reason, true, text);
        }
    }

    /// Reports the results of an adoption.
    pub fn observe_adoptions(&mut self, report: &Report) {
        let action = ActionKind::Adopt;
        let mut adopted = Vec::new();
        let mut left = Vec::new();
        let mut failures = Vec::new();
        for Adopted { case, outcome } in &report.addresses {
            match outcome {
                Outcome::Adopted => {
                    log_adoption(case, "adopted address");
                    adopted.push(case);
                }
                Outcome::Undone => log_adoption(case, "undid adoption, the sandbox has ended"),
                Outcome::Failed(e) => failures.push(failure(&name(case), e)),
                Outcome::NotAdopted | Outcome::Changed => {
                    let why = case.reason().unwrap_or("it has changed meanwhile".into());
                    left.push(format!("{}: {why}", name(case)));
                }
            }
        }
        log_remarks(&left, "addresses were not adopted");
        for block in &report.blocks {
            match &block.error {
                None => tracing::info!(action = action.as_str(), block = %block.cidr,
                    node = block.node, "restored block"),
                Some(e) => failures.push(failure(&format!("affinity of {}", block.cidr), e)),
            }
        }
        log_remarks(&report.notes, "adoption left objects behind");
        if !adopted.is_empty() {
            self.refused_writes.record_success(action);
        }
        self.counters.adopted += adopted.len() as u64;
        for (regarding, cases) in by_user(adopted.into_iter()) {
            let text = format!("Recorded again as allocated: {}", join_addresses(&cases));
            let reason = EventReason::AddressAdopted;
            self.events.say(regarding, reason, false, text);
        }
        self.observe_failures(&failures);
    }

    /// Reports that the thread of adoptions has not started or has panicked.
    pub(crate) fn observe_failed_adoption(&mut self, error: &ThreadError) {
        self.observe_failures(&[Failure {
            action: ActionKind::Adopt,
            class: ErrorClass::Unavailable,
            text: chain(error),
        }]);
    }
}

/// Returns the number of confirmed addresses of each pool. A 0 is exported only once it has been
/// checked.
pub(super) fn samples(view: &View) -> Samples {
    let mut out = Samples::default();
    let is_checked = view.unallocated.is_checked();
    for pool in view.pools() {
        let count = view.unallocated.in_pool(&pool.key);
        if count > 0 || is_checked {
            out.count(&series::USED_UNALLOCATED, &[&pool.key], count);
        }
    }
    out
}

/// Groups addresses by the first pods and nodes that use them, so that each gets one event.
fn by_user<'a>(cases: impl Iterator<Item = &'a Case>) -> BTreeMap<Regarding, Vec<&'a Case>> {
    let mut groups = BTreeMap::<Regarding, Vec<&Case>>::new();
    for case in cases {
        for regarding in case.users.iter().map(regarding) {
            if groups.len() < events::AT_ONCE || groups.contains_key(&regarding) {
                groups.entry(regarding).or_default().push(case);
            }
        }
    }
    groups
}

fn regarding(user: &User) -> Regarding {
    match user.pod() {
        Some(pod) => Regarding::Pod(pod.namespace.clone(), pod.name.clone()),
        None => Regarding::Node(user.node.clone()),
    }
}

fn join_addresses(cases: &[&Case]) -> String {
    let ips: Vec<String> = cases.iter().map(|case| case.ip.to_string()).collect();
    ips.join(", ")
}

fn join_users(case: &Case) -> String {
    let users: Vec<String> = case.users.iter().map(ToString::to_string).collect();
    users.join(" and ")
}

fn name(case: &Case) -> String {
    format!("{} of {}", case.ip, join_users(case))
}

fn failure(subject: &str, error: &ipam::Error) -> Failure {
    Failure {
        action: ActionKind::Adopt,
        class: error.class(),
        text: format!("{subject}: {}", chain(error)),
    }
}

fn log_remarks(remarks: &[String], message: &str) {
    if !remarks.is_empty() {
        let examples = &remarks[..remarks.len().min(log::EXAMPLES)];
        tracing::warn!(count = remarks.len(), ?examples, "{message}");
    }
}

fn log_adoption(case: &Case, message: &str) {
    tracing::info!(
        action = ActionKind::Adopt.as_str(),
        ip = %case.ip,
        handle = case.handle.as_deref(),
        node = case.users.first().map(|user| user.node.as_str()),
        owner = join_users(case),
        "{message}"
    );
}
