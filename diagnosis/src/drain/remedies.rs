//! The name of each remedy, and what it tells the user to do.

use super::Remedy;

/// The words for a remedy.
pub(super) struct RemedyText {
    /// Name in outputs.
    pub name: &'static str,
    /// What to do, without a full stop.
    pub instruction: &'static str,
}

impl Remedy {
    /// Returns the name in outputs.
    pub fn name(self) -> &'static str {
        self.text().name
    }

    pub(super) fn text(self) -> RemedyText {
        match self {
            Self::CniConfiguration => requests::CNI_CONFIGURATION,
            Self::FixedAddress => requests::FIXED_ADDRESS,
            Self::PodAnnotation => requests::POD_ANNOTATION,
            Self::InvalidAnnotation => requests::INVALID_ANNOTATION,
            Self::SecondaryNetwork => requests::SECONDARY_NETWORK,
            Self::ServiceAnnotation => requests::SERVICE_ANNOTATION,
            Self::NamespaceAnnotation => requests::NAMESPACE_ANNOTATION,
            Self::TemplateAnnotation => requests::TEMPLATE_ANNOTATION,
            Self::Restart => pods::RESTART,
            Self::DeletePods => pods::DELETE_PODS,
            Self::Job => pods::JOB,
            Self::Terminating => pods::TERMINATING,
            Self::NoController => pods::NO_CONTROLLER,
            Self::UnknownController => pods::UNKNOWN_CONTROLLER,
            Self::StaticPod => pods::STATIC_POD,
            Self::NodeNotReady => nodes::NOT_READY,
            Self::Tunnel => nodes::TUNNEL,
            Self::WindowsBlock => nodes::WINDOWS_BLOCK,
            Self::VirtualMachine => addresses::VIRTUAL_MACHINE,
            Self::LoadBalancer => addresses::LOAD_BALANCER,
            Self::Leaked => addresses::LEAKED,
            Self::Kept => addresses::KEPT,
            Self::Unknown => addresses::UNKNOWN,
        }
    }
}

/// Configurations and annotations that request the pool.
mod requests {
    use super::RemedyText;

    pub(super) const CNI_CONFIGURATION: RemedyText = RemedyText {
        name: "cni-configuration",
        instruction: "Take the pool out of ipv4_pools or ipv6_pools in these CNI configurations, \
                      also where they are maintained: while one names a disabled pool, no pod of \
                      its network starts. Name another pool there, or remove the list. Nodes get \
                      a changed calico-config when calico-node restarts",
    };

    pub(super) const FIXED_ADDRESS: RemedyText = RemedyText {
        name: "fixed-address",
        instruction: "Give these pods and templates an address of another pool in the annotation \
                      ipAddrs, ipAddrsNoIpam, floatingIPs or k8s.v1.cni.cncf.io/networks. Until \
                      then, do not restart them",
    };

    pub(super) const POD_ANNOTATION: RemedyText = RemedyText {
        name: "pod-annotation",
        instruction: "Replace these pods, one at a time, by ones that do not name the pool. No \
                      template that can be changed has their annotation: it comes from an earlier \
                      revision, a Job, a webhook, another controller or the pod's own manifest",
    };

    pub(super) const INVALID_ANNOTATION: RemedyText = RemedyText {
        name: "invalid-annotation",
        instruction: "Correct the annotations of Calico on these pods or their namespaces: a new \
                      pod would not start, because one is invalid or names another pool that is \
                      not enabled",
    };

    pub(super) const SECONDARY_NETWORK: RemedyText = RemedyText {
        name: "secondary-network",
        instruction: "Change the NetworkAttachmentDefinitions of these pods so that they do not \
                      name the pool, and once it is disabled, replace the pods as \
                      docs/runbooks.md#restarting-pods describes",
    };

    pub(super) const SERVICE_ANNOTATION: RemedyText = RemedyText {
        name: "service-annotation",
        instruction: "Name another pool or address in the annotation \
                      projectcalico.org/ipv4pools, ipv6pools or loadBalancerIPs of these \
                      Services: Calico no longer manages a Service that names a deleted pool. If \
                      a Service has an address of the pool, this changes it, and its clients \
                      must follow",
    };

    pub(super) const NAMESPACE_ANNOTATION: RemedyText = RemedyText {
        name: "namespace-annotation",
        instruction: "Change the namespaces that name the pool: their new pods would hang once \
                      it is disabled",
    };

    pub(super) const TEMPLATE_ANNOTATION: RemedyText = RemedyText {
        name: "template-annotation",
        instruction: "Change the templates that name the pool, also where they are maintained, \
                      such as in Helm values. This replaces running pods",
    };
}

/// Pods that have an address of the pool.
mod pods {
    use super::RemedyText;

    pub(super) const RESTART: RemedyText = RemedyText {
        name: "restart",
        instruction: "Restart the workloads, one after the other",
    };

    pub(super) const DELETE_PODS: RemedyText = RemedyText {
        name: "delete-pods",
        instruction: "Delete the pods of these controllers one at a time, and wait until each is \
                      replaced; `-o wide` names them",
    };

    pub(super) const JOB: RemedyText = RemedyText {
        name: "job",
        instruction: "Wait until these Jobs have finished",
    };

    pub(super) const TERMINATING: RemedyText = RemedyText {
        name: "terminating",
        instruction: "Wait until the pods that are being deleted have ended",
    };

    pub(super) const NO_CONTROLLER: RemedyText = RemedyText {
        name: "no-controller",
        instruction: "Save the manifests of these pods, then delete and create them again one at a \
                      time: nothing else would",
    };

    pub(super) const UNKNOWN_CONTROLLER: RemedyText = RemedyText {
        name: "unknown-controller",
        instruction: "Find the controllers of these pods in the cluster",
    };

    pub(super) const STATIC_POD: RemedyText = RemedyText {
        name: "static-pod",
        instruction: "On the nodes of these static pods, move each manifest out of the kubelet's \
                      folder and back, one at a time",
    };
}

/// Nodes that keep addresses of the pool.
mod nodes {
    use super::RemedyText;

    pub(super) const NOT_READY: RemedyText = RemedyText {
        name: "node-not-ready",
        instruction: "Repair the nodes that are not ready; `-o wide` names them. Delete a Node \
                      only if its machine is switched off for good. Until then, their pods and \
                      tunnels keep their addresses, and rollouts of StatefulSets and DaemonSets \
                      with pods there cannot end",
    };

    pub(super) const TUNNEL: RemedyText = RemedyText {
        name: "tunnel",
        instruction: "calico-node moves tunnel addresses out of a disabled pool by itself, which \
                      interrupts traffic briefly. Only if they stay, restart it",
    };

    pub(super) const WINDOWS_BLOCK: RemedyText = RemedyText {
        name: "windows-block",
        instruction: "These Windows nodes use addresses of their blocks themselves. Move their \
                      pods, let the operator release the empty blocks, and restart Calico there",
    };
}

/// Addresses of other owners, or of none.
mod addresses {
    use super::RemedyText;

    pub(super) const VIRTUAL_MACHINE: RemedyText = RemedyText {
        name: "virtual-machine",
        instruction: "Move these virtual machines as docs/runbooks.md#virtual-machines describes. One \
                      whose address persists stays down if it stops while the pool is disabled",
    };

    pub(super) const LOAD_BALANCER: RemedyText = RemedyText {
        name: "load-balancer",
        instruction: "Give these Services an address of another pool, for example with the \
                      annotation projectcalico.org/loadBalancerIPs. Their clients must follow",
    };

    pub(super) const LEAKED: RemedyText = RemedyText {
        name: "leaked",
        instruction: "release the leaked addresses, or wait for the operator",
    };

    pub(super) const KEPT: RemedyText = RemedyText {
        name: "kept",
        instruction: "Neither the operator nor ipamctl releases these leaked addresses. \
                      Find out what keeps them, and remove the cause",
    };

    pub(super) const UNKNOWN: RemedyText = RemedyText {
        name: "unknown",
        instruction: "Find out what uses the addresses without a known owner. If nothing does, \
                      `ipamctl release --unowned ADDRESS...` releases them",
    };
}
