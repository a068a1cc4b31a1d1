//! Follows who assigns the addresses of pods.
//!
//! No watch reports `calico-config` or the handles, so each audit reads them. A step of its own
//! does that before the first audit, which may take long, and in place of audits that are off.

use ipam::StoreError;
use ipam::audit::AssignerHints;
use ipam_accounting::Time;
use ipam_client::KubeStore;
use ipam_client::networks::default_network;

use crate::config::IndexRepairMode;
use crate::operator::Operator;
use crate::operator::audits::AuditStep;

impl Operator {
    /// Notes that the hints of a cluster have yet to be read. Until then, only a statement
    /// permits an adoption.
    pub(super) fn await_hints(&mut self) {
        self.awaits_hints = true;
        self.view.hints.is_config_unread = true;
    }

    /// Returns the step that reads the hints. It leaves the handles to an audit, if one follows.
    pub(super) fn read_hints(
        &self,
        cluster: KubeStore,
    ) -> impl Future<Output = Result<AuditStep, StoreError>> + use<> {
        let calico = self.view.capabilities().clone();
        let needs_handles = self.config.index_repair == IndexRepairMode::Off
            && self.config.assigned_by.is_none()
            && AssignerHints::are_needed(&self.view.cache);
        async move {
            let mut hints = AssignerHints::default();
            let networks = default_network(&cluster, &calico).await?;
            networks.inform(&calico, &mut hints);
            if needs_handles {
                match hints.read_handles(&cluster).await {
                    // Without audits, the operator need not have that permission.
                    Ok(()) | Err(StoreError::Forbidden(_)) => {}
                    Err(e) => return Err(e),
                }
            }
            Ok(AuditStep::Hints(hints))
        }
    }

    /// Takes the result of [`Self::read_hints`].
    pub(super) fn learn_hints(&mut self, mut hints: AssignerHints, now: Time) {
        hints.stated = self.config.assigned_by;
        self.view.hints = hints;
        self.awaits_hints = false;
        self.audit_backoff = None;
        self.index_repair.has_failed = false;
        let (interval, mode) = (self.config.audit_interval, self.config.index_repair);
        if mode == IndexRepairMode::Off {
            self.index_repair
                .schedule(interval, mode, &self.policy(), now);
        }
        self.follow_assigner();
    }

    /// Looks at all addresses again if the decision about who assigns them has changed, and has the
    /// hints read again.
    pub(super) fn follow_assigner(&mut self) {
        let assigner = self.view.scope().assigner();
        if std::mem::replace(&mut self.assigner, assigner) != assigner {
            self.view.unallocated.mark_all();
            self.view.unallocated.expire();
            self.index_repair.expire();
        }
    }
}
