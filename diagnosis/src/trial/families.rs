//! The first pool of an IP family, for which the Tigera operator makes every new pod ask.

use std::collections::BTreeSet;

use ipam::pools::Family;
use ipam_inspect::tigera::active_pools;
use ipam_objects::capabilities::derives_families_from_pools;

use super::{Change, Harm, Trial};
use crate::need::{Need, usual_families};
use crate::placement::Host;

impl Trial<'_> {
    /// Returns the family that new pods need only after a change.
    pub(super) fn new_family(&self, change: &Change) -> Option<Family> {
        let facts = self.facts();
        if !derives_families_from_pools(facts.calico) || facts.scope.of_cluster().is_some() {
            return None;
        }
        let cidr = if let Change::AddPool(new) = change
            && !new.pool.disabled
        {
            new.cidr
        } else if let Change::Enable(name) | Change::Reopen(name) = change {
            self.cidr_of(name)?
        } else {
            return None;
        };
        let family = Family::of(cidr);
        let is_new = !usual_families(facts).contains(&family)
            && active_pools(self.copy().pool_rows(), family)
                .next()
                .is_none();
        is_new.then_some(family)
    }

    /// Returns the harm of a change that makes pods need a family in which they get no address.
    pub(super) fn harm_of_new_family(&self, change: &Change, after: &Self) -> Option<Harm> {
        let family = self.new_family(change)?;
        let facts = self.facts();
        let mut survey_before = self.survey();
        let mut survey_after = after.survey();
        let mut nodes = BTreeSet::new();
        for (need, of_need) in self.subject.needs() {
            let new_need = Need::new(facts.pools, family, need.namespace.clone(), &[]);
            for node in of_need {
                let host = Host::of(facts.cache, *node);
                if need.room(&mut survey_before, &host).total() > 0
                    && new_need.room(&mut survey_after, &host).total() == 0
                {
                    nodes.insert(host.name);
                }
            }
        }
        (!nodes.is_empty()).then_some(Harm::NewFamily { family, nodes })
    }
}
