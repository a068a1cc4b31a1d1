//! Leader election with the permissions and timings of version 251a9ad.

use std::time::Duration;

use axum::http::StatusCode;
use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;
use kube::api::{Patch, PatchParams, PostParams};
use serde_json::{Value, json};

use crate::config::keys::go_text;

/// Shortest time that a leader must have to confirm a renewal of its Lease.
const SHORTEST_RENEWAL: Duration = Duration::from_secs(1);

/// Returns the value of `leaderElection.grace` that takes effect. Version 251a9ad accepted every
/// value below the duration of the Lease, even one that leaves no time for a renewal. Other values
/// are invalid, and are returned unchanged.
pub(crate) fn lease_grace(duration: Duration, grace: Duration) -> Duration {
    if grace < duration {
        grace.min(duration.saturating_sub(SHORTEST_RENEWAL))
    } else {
        grace
    }
}

/// Returns a warning if [`lease_grace`] shortens the configured value.
pub(crate) fn lease_grace_warning(duration: &Value, grace: &Value) -> Option<String> {
    let parse = |value: &Value| {
        let duration = ipam_objects::text::go_duration(value.as_str()?)?;
        duration.to_std().ok()
    };
    let grace = parse(grace)?;
    let used = lease_grace(parse(duration)?, grace);
    let text = go_text(chrono::TimeDelta::from_std(used).ok()?);
    (used != grace).then(|| format!("leaves less than 1s to renew the Lease, so {text} is used"))
}

/// Writes an existing Lease with the verb that the Role permits: `update`, or `patch` as in the
/// Role of version 251a9ad.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LeaseWriter {
    /// The verb that is tried first.
    preferred: Verb,
}

/// How an existing Lease is written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Verb {
    #[default]
    Update,
    Patch,
}

impl Verb {
    fn other(self) -> Self {
        match self {
            Self::Update => Self::Patch,
            Self::Patch => Self::Update,
        }
    }

    /// Writes `lease`. A Lease for which there is no [`merge_patch`] is always updated.
    async fn send(
        self,
        api: &Api<Lease>,
        name: &str,
        lease: &Lease,
        dry_run: bool,
    ) -> kube::Result<Lease> {
        if self == Self::Patch
            && let Some(patch) = merge_patch(lease)
        {
            let params = PatchParams {
                dry_run,
                ..PatchParams::default()
            };
            return api.patch(name, &params, &Patch::Merge(patch)).await;
        }
        let params = PostParams {
            dry_run,
            ..PostParams::default()
        };
        api.replace(name, &params, lease).await
    }
}

impl LeaseWriter {
    /// Stores `lease`, unless the stored Lease has another resource version.
    ///
    /// # Errors
    /// Status 403 means that both verbs are forbidden.
    pub(crate) async fn write(
        &mut self,
        api: &Api<Lease>,
        name: &str,
        lease: &Lease,
        dry_run: bool,
    ) -> kube::Result<Lease> {
        let first = self.preferred.send(api, name, lease, dry_run).await;
        if !is_forbidden(&first) {
            return first;
        }
        let other = self.preferred.other();
        let second = other.send(api, name, lease, dry_run).await;
        if is_forbidden(&second) {
            // The error of `update` names the permission to grant.
            return if other == Verb::Update { second } else { first };
        }
        self.preferred = other;
        second
    }
}

fn is_forbidden(result: &kube::Result<Lease>) -> bool {
    matches!(result, Err(kube::Error::Api(status)) if status.code == StatusCode::FORBIDDEN.as_u16())
}

/// Returns a patch that sets the fields of the election, and the history. The resource version
/// makes the patch a compare-and-swap, so there is no patch without one.
fn merge_patch(lease: &Lease) -> Option<Value> {
    let meta = &lease.metadata;
    let spec = lease.spec.as_ref()?;
    let version = meta.resource_version.as_ref().filter(|v| !v.is_empty())?;
    // A field without a value becomes `null`, which removes it.
    Some(json!({
        "metadata": { "resourceVersion": version, "uid": meta.uid,
            "annotations": meta.annotations },
        "spec": {
            "holderIdentity": spec.holder_identity,
            "leaseDurationSeconds": spec.lease_duration_seconds,
            "leaseTransitions": spec.lease_transitions,
            "acquireTime": spec.acquire_time,
            "renewTime": spec.renew_time,
        },
    }))
}
