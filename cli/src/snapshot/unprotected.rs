//! Addresses that are in use although IPAM calls them free.

use ipam::StoreError;
use ipam_accounting::plural::quantity;
use ipam_inspect::adoption::{self, Case, Survey};
use ipam_inspect::diagnosis::{Affected, Command, Target};

use super::Loaded;

impl Loaded {
    /// Returns the reported addresses that are not allocated to their user, without a second read.
    pub(crate) fn survey_users(&self) -> Survey {
        let is_canal = self.dump.capabilities().is_canal();
        adoption::survey(&self.cache, self.dump.missing, is_canal)
    }

    /// Returns the addresses that are in use without an allocation. On a cluster, a second read
    /// leaves out those of pods that have just started or ended.
    ///
    /// # Errors
    /// The objects cannot be read again.
    pub(crate) fn unprotected(&self) -> Result<Vec<Case>, StoreError> {
        let mut survey = self.survey_users();
        survey.cases.retain(Case::is_unprotected);
        if let Some(cluster) = &self.cluster
            && !survey.cases.is_empty()
        {
            survey = cluster.wait(adoption::confirm(&cluster.store, &cluster.store, survey))?;
            survey.cases.retain(Case::is_unprotected);
        }
        Ok(survey.cases)
    }

    /// Returns the warning about these addresses; `None` if there are none.
    pub(crate) fn unprotected_sentence(cases: &[Case], target: &Target) -> Option<String> {
        if cases.is_empty() {
            return None;
        }
        let count = quantity(cases.len(), "address is", "addresses are");
        let named = Affected::of(cases.iter().map(|case| case.ip)).phrase(3);
        let adopt = Command::ipamctl("adopt").line(target);
        Some(format!(
            "Warning: {count} in use without an allocation ({named}). IPAM counts such an address \
             as free, and may give it to another pod: run `{adopt}`."
        ))
    }
}
