//! The name of each remedy, and what it tells the user to do.

use super::Remedy;

/// The words for a remedy.
pub(super) struct RemedyText {
    /// Name in outputs.
    pub name: &'static str,
    /// What to do, without a full stop.
    pub instruction: &'static str,
}

impl RemedyText {
    /// Returns the instruction with the name after its first sentence, which connects the step to
    /// the rows of the table.
    pub(super) fn labelled(&self) -> String {
        let Self { name, instruction } = self;
        match instruction.split_once(". ") {
            Some((first, rest)) => format!("{first} ({name}). {rest}"),
            None => format!("{instruction} ({name})"),
        }
    }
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
        instruction: "Remove the pool from ipv4_pools or ipv6_pools in these CNI configurations \
                      and in their source manifests. Specify another pool instead, or remove the \
                      list. While a configuration lists a disabled pool, no pod on that network \
                      can start. A change to calico-config takes effect on a node when calico-node \
                      restarts",
    };

    pub(super) const FIXED_ADDRESS: RemedyText = RemedyText {
        name: "fixed-address",
        instruction: "Change the fixed addresses of these pods and pod templates to addresses in \
                      another pool. The addresses are set in the ipAddrs, ipAddrsNoIpam, \
                      floatingIPs or k8s.v1.cni.cncf.io/networks annotation. Do not restart the \
                      pods until you have changed the addresses",
    };

    pub(super) const POD_ANNOTATION: RemedyText = RemedyText {
        name: "pod-annotation",
        instruction: "Replace these pods, one at a time, with pods that do not request the pool. \
                      Their annotation is not in a pod template that you can edit. It comes from \
                      an earlier revision, a Job, a webhook, another controller or the pod's own \
                      manifest. Deleting a pod bypasses disruption budgets (see \
                      docs/runbooks.md#restarting-pods)",
    };

    pub(super) const INVALID_ANNOTATION: RemedyText = RemedyText {
        name: "invalid-annotation",
        instruction: "Correct the Calico annotations on these pods or their namespaces. An \
                      annotation is invalid or requests another pool that is not enabled, so a \
                      replacement pod would not start",
    };

    pub(super) const SECONDARY_NETWORK: RemedyText = RemedyText {
        name: "secondary-network",
        instruction: "Remove the pool from the NetworkAttachmentDefinitions that these pods use. \
                      After you disable the pool, replace the pods as described in \
                      docs/runbooks.md#restarting-pods",
    };

    pub(super) const SERVICE_ANNOTATION: RemedyText = RemedyText {
        name: "service-annotation",
        instruction: "Specify another pool or address in the projectcalico.org/ipv4pools, \
                      ipv6pools or loadBalancerIPs annotation of these Services. Calico stops \
                      managing a Service that requests a deleted pool. If a Service has an address \
                      in the pool, its address changes, and you must update its clients",
    };

    pub(super) const NAMESPACE_ANNOTATION: RemedyText = RemedyText {
        name: "namespace-annotation",
        instruction: "Update the namespace annotations that request the pool. Otherwise, new \
                      pods in these namespaces cannot start after you disable the pool",
    };

    pub(super) const TEMPLATE_ANNOTATION: RemedyText = RemedyText {
        name: "template-annotation",
        instruction: "Update the pod templates that request the pool, and their sources, such as \
                      Helm values. Changing a template replaces the running pods",
    };
}

/// Pods that have an address of the pool.
mod pods {
    use super::RemedyText;

    pub(super) const RESTART: RemedyText = RemedyText {
        name: "restart",
        instruction: "Restart the workloads one at a time",
    };

    pub(super) const DELETE_PODS: RemedyText = RemedyText {
        name: "delete-pods",
        instruction: "Replace these pods one at a time, in the way that their controller requires. \
                      Deleting a pod bypasses disruption budgets, and the pod may not be \
                      recreated (see docs/runbooks.md#restarting-pods). Use `-o wide` to list the \
                      pods",
    };

    pub(super) const JOB: RemedyText = RemedyText {
        name: "job",
        instruction: "Wait until these Jobs have finished",
    };

    pub(super) const TERMINATING: RemedyText = RemedyText {
        name: "terminating",
        instruction: "Wait until the terminating pods are gone",
    };

    pub(super) const NO_CONTROLLER: RemedyText = RemedyText {
        name: "no-controller",
        instruction: "Save the manifests of these pods, then delete and recreate the pods one at \
                      a time. They have no controller that would recreate them (see \
                      docs/runbooks.md#restarting-pods)",
    };

    pub(super) const UNKNOWN_CONTROLLER: RemedyText = RemedyText {
        name: "unknown-controller",
        instruction: "Look up the controllers of these pods in the cluster",
    };

    pub(super) const STATIC_POD: RemedyText = RemedyText {
        name: "static-pod",
        instruction: "Restart these static pods one at a time. On each pod's node, move the \
                      manifest out of the kubelet's manifest directory and then back",
    };
}

/// Nodes that keep addresses of the pool.
mod nodes {
    use super::RemedyText;

    pub(super) const NOT_READY: RemedyText = RemedyText {
        name: "node-not-ready",
        instruction: "Repair the nodes that are not ready. Use `-o wide` to list them. Delete a \
                      Node object only if its machine is permanently shut down. Until a node is \
                      repaired or deleted, its pods and tunnels keep their addresses, and a \
                      StatefulSet or DaemonSet with a pod on that node cannot finish a rollout",
    };

    pub(super) const TUNNEL: RemedyText = RemedyText {
        name: "tunnel",
        instruction: "Wait for calico-node to move the tunnel addresses out of the disabled \
                      pool. The move briefly interrupts traffic. Restart calico-node only if the \
                      addresses do not move",
    };

    pub(super) const WINDOWS_BLOCK: RemedyText = RemedyText {
        name: "windows-block",
        instruction: "Move the pods on these Windows nodes out of the pool. Then wait for the \
                      operator to release the empty blocks, and restart Calico on the nodes. This \
                      is necessary because a Windows node keeps some addresses in each of its \
                      blocks for its own use",
    };
}

/// Addresses of other owners, or of none.
mod addresses {
    use super::RemedyText;

    pub(super) const VIRTUAL_MACHINE: RemedyText = RemedyText {
        name: "virtual-machine",
        instruction: "Move these virtual machines as described in \
                      docs/runbooks.md#virtual-machines. If a virtual machine with a persistent \
                      address stops while the pool is disabled, it cannot start again",
    };

    pub(super) const LOAD_BALANCER: RemedyText = RemedyText {
        name: "load-balancer",
        instruction: "Give these Services an address from another pool, for example with the \
                      projectcalico.org/loadBalancerIPs annotation. Then update their clients to \
                      use the new address",
    };

    pub(super) const LEAKED: RemedyText = RemedyText {
        name: "leaked",
        instruction: "release the leaked addresses, or wait for the operator to release them",
    };

    pub(super) const KEPT: RemedyText = RemedyText {
        name: "kept",
        instruction: "Find out what prevents the release of these leaked addresses, and remove \
                      the cause. Until then, neither the operator nor ipamctl releases them",
    };

    pub(super) const UNKNOWN: RemedyText = RemedyText {
        name: "unknown",
        instruction: "Find out what uses the addresses that have no known owner. If nothing uses \
                      them, release them with `ipamctl release --unowned ADDRESS...`",
    };
}
