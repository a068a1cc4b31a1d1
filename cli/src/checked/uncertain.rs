//! What a check could not find out.

use ipam_accounting::inventory::Trust;
use ipam_accounting::judge::Unknown;
use ipam_accounting::plural::quantity;
use ipam_accounting::{Verdict, VerdictKind};
use ipam_diagnosis::LACKS_OWNER;

use super::{CheckedAllocation, FilterArgs};
use crate::snapshot::{Loaded, NotJudged};

/// Counts the addresses whose owner could not be read.
pub(crate) struct UncertainOwners {
    /// Selects by place, but not by verdict: each of these addresses may be leaked.
    filter: FilterArgs,
    addresses: usize,
    of_services: usize,
}

impl UncertainOwners {
    pub(crate) fn new(filter: &FilterArgs) -> Self {
        Self {
            filter: filter.by_place(),
            addresses: 0,
            of_services: 0,
        }
    }

    pub(crate) fn count(&mut self, loaded: &Loaded, allocation: &CheckedAllocation) {
        if allocation.verdict != VerdictKind::Unknown || !self.filter.selects(loaded, allocation) {
            return;
        }
        let has_rule = |why: &Unknown| Verdict::Unknown(*why).rule() == allocation.rule;
        let owner = allocation.owner.as_deref().unwrap_or_default();
        if LACKS_OWNER.iter().any(has_rule) {
            self.addresses += 1;
        } else if is_unread_service(loaded, owner) {
            self.of_services += 1;
        }
    }

    /// Returns the addresses of pods, nodes and virtual machines as a noun phrase, if there are any.
    pub(crate) fn phrase(&self) -> Option<String> {
        let addresses = quantity(self.addresses, "address", "addresses");
        (self.addresses > 0).then(|| format!("{addresses} with an uncertain owner"))
    }

    /// Returns these addresses, and all else that the check could not judge.
    pub(crate) fn not_judged(&self, loaded: &Loaded) -> NotJudged {
        let mut not_judged = loaded.not_judged_with_config(NotJudged::AUDITED);
        if loaded.were_services_refused() {
            not_judged.add_cluster_ips();
        }
        if self.of_services > 0 {
            let addresses = quantity(self.of_services, "address", "addresses");
            not_judged.0.insert(
                0,
                format!("{addresses} allocated to Services, which were not read"),
            );
        }
        if let Some(phrase) = self.phrase() {
            not_judged.0.insert(0, phrase);
        }
        not_judged
    }
}

/// Returns whether an owner is a Service of a namespace whose Services were not all read.
fn is_unread_service(loaded: &Loaded, owner: &str) -> bool {
    let Some(service) = owner.strip_prefix("service:") else {
        return false;
    };
    match &loaded.dump.services.trust {
        Trust::Full => false,
        Trust::Namespace(only) => service.split('/').next() != Some(only),
        Trust::Nothing => true,
    }
}
