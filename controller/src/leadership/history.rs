//! Stores the [history](crate::state::history) of the safeguards in an annotation of the Lease.

use ipam_inspect::remembered::HISTORY;
use k8s_openapi::api::coordination::v1::Lease;
use kube::ResourceExt as _;

use crate::state::history::{History, Journal};

/// Takes over the history in a Lease. `before` is the Lease as it was last seen.
pub(super) fn inherit(journal: &Journal, lease: &Lease, before: Option<&Lease>) {
    let Some(text) = lease.annotations().get(HISTORY) else {
        return journal.inherit(History::default());
    };
    match serde_json::from_str(text) {
        Ok(history) => journal.inherit(history),
        Err(_) if before.is_some_and(|b| b.annotations().get(HISTORY) == Some(text)) => {}
        Err(e) => tracing::warn!(
            annotation = HISTORY,
            error = %e,
            "history in the lease cannot be read, earlier releases and departures are not counted"
        ),
    }
}

/// Writes a history into a Lease. A Lease that never had one gets no empty annotation.
pub(super) fn annotate(lease: &mut Lease, history: &History) {
    if *history != History::default() || lease.annotations().contains_key(HISTORY) {
        let text = serde_json::to_string(history).expect("a history is valid JSON");
        lease.annotations_mut().insert(HISTORY.into(), text);
    }
}
