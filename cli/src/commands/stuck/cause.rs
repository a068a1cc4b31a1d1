//! Reasons for which a pod waits, each with its remedy.

use ipam::Error as IpamError;
use ipam::audit::FindingKind;
use ipam::model::ConfigKind;
use ipam::pools::PoolError;
use ipam_inspect::advice;
use ipam_objects::ApiGroup;
use ipam_objects::requests::{InvalidAnnotation, POOLS};
use ipam_objects::text::quoted;
use ipam_objects::wire::Wire as _;

use super::trial::Waiting;

/// Why a pod waits, and what can be done.
pub(super) struct Cause {
    /// Whether IPAM has no address for the pod, or refuses its request.
    pub is_shortage: bool,
    pub reason: String,
    pub remedy: String,
}

impl Cause {
    pub fn shortage(reason: String, remedy: String) -> Self {
        Self {
            is_shortage: true,
            reason,
            remedy,
        }
    }

    /// Returns a cause that lies outside of IPAM, or is unknown.
    pub fn other(pod: &Waiting<'_>, reason: String) -> Self {
        Self {
            is_shortage: false,
            reason,
            remedy: format!("read the events of the pod with `{}`", describe(pod)),
        }
    }

    /// Adds the shortage, if any, that the pod meets under a condition.
    pub fn with_shortage_if(self, condition: &str, refusal: Option<Self>) -> Self {
        match refusal.filter(|refusal| refusal.is_shortage) {
            Some(refusal) => Self::shortage(
                format!("{}; {condition}: {}", self.reason, refusal.reason),
                format!("{}; for the address, {}", self.remedy, refusal.remedy),
            ),
            None => self,
        }
    }

    pub fn locked(origin: &str, remedy: &str) -> Self {
        Self {
            is_shortage: true,
            reason: format!("the datastore is locked ({origin}), so Calico assigns no addresses"),
            remedy: remedy.into(),
        }
    }

    pub fn invalid(pod: &Waiting<'_>, annotation: &InvalidAnnotation) -> Self {
        let remedy = if annotation.of_namespace {
            format!(
                "correct the annotation with `kubectl edit namespace {}`",
                quoted(pod.namespace)
            )
        } else {
            "correct the annotation of the pod, and of the template from which it was made".into()
        };
        Self::shortage(annotation.to_string(), remedy)
    }

    /// Returns the cause for a requested pool that cannot be used.
    pub fn unusable_pool(name: &str, why: &str) -> Self {
        let [v4, v6] = POOLS;
        Self::shortage(
            format!("the pod requests pool {name}, which {why}"),
            format!("correct the annotation {v4} or {v6} of the pod or its namespace"),
        )
    }
}

/// Returns the command that shows the events of a pod.
pub(super) fn describe(pod: &Waiting<'_>) -> String {
    let namespace = quoted(pod.namespace);
    let name = quoted(pod.name);
    format!("kubectl describe pod -n {namespace} {name}")
}

/// Returns what can be done about an error.
pub(super) fn remedy(e: &IpamError, node: &str, group: ApiGroup) -> String {
    let suffix = group.api_version().split('/').next().unwrap_or_default();
    let node = quoted(node);
    match e {
        IpamError::BlockLimit(_) => format!(
            "run `ipamctl check --only leaked --node {node}` to find addresses that can be \
             released, or raise the limit with `ipamctl configure --max-blocks-per-host`, which \
             requires strict affinity"
        ),
        IpamError::AutoAllocateDisabled => format!(
            "permit new blocks with `kubectl patch {}.{suffix} default --type merge -p \
             '{{\"spec\":{{\"autoAllocateBlocks\":true}}}}'`",
            ConfigKind::plural(group)
        ),
        IpamError::Pool(PoolError::NoneForNode(_)) => format!(
            "compare the labels of the node (`kubectl get node {node} --show-labels`) with the \
             selectors of the pools (`kubectl get ippools.{suffix} -o yaml`)"
        ),
        IpamError::Pool(PoolError::BadSelector(pool, _)) => {
            let pool = quoted(pool);
            format!("correct the selector with `kubectl edit ippools.{suffix} {pool}`")
        }
        IpamError::StrictAffinityRequired => advice(FindingKind::StrictAffinityRequired).into(),
        IpamError::Pool(_) => "run `ipamctl show` to see which pools are enabled".into(),
        IpamError::InvalidConfig(_) => {
            "correct the IPAM configuration with `ipamctl configure`".into()
        }
        IpamError::NodeNotFound(_) => format!(
            "run `kubectl get node {node}`; if the node does not return, delete the pod, so that \
             it is scheduled again"
        ),
        _ => "run `ipamctl check --only findings` to see which IPAM objects are damaged".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_remedy_names_a_command_with_quoted_names() {
        for error in [
            IpamError::BlockLimit(20),
            IpamError::AutoAllocateDisabled,
            IpamError::StrictAffinityRequired,
            IpamError::Pool(PoolError::NoneForNode("n".into())),
            IpamError::Pool(PoolError::BadSelector("a;b".into(), "x".into())),
            IpamError::Pool(PoolError::NoQualifiedPool("x".into())),
            IpamError::InvalidConfig("x".into()),
            IpamError::NodeNotFound("n".into()),
            IpamError::UnplacedBlock("IPAMBlock/x".into()),
        ] {
            for group in [ApiGroup::V1, ApiGroup::V3] {
                let text = remedy(&error, "a;b", group);
                assert!(!text.replace("'a;b'", "").contains("a;b"), "{text}");
                let command = text.split('`').nth(1).unwrap_or_default();
                let program = command.split(' ').next();
                assert!(matches!(program, Some("kubectl" | "ipamctl")), "{text}");
            }
        }
    }
}
